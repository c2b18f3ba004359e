//! Moves of a partition, or of one of its replicas, to another core of a broker.

use super::reassignments::is_reassigning;
use super::{CommandError, Evaluated, Outcome};
use crate::controller::image::{ClusterImage, PartitionImage};
use crate::controller::records::MetadataRecord;
use crate::controller::topic_cores;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, LeaderEpoch, PartitionId};

fn moved(result: Result<Vec<MetadataRecord>, CommandError>) -> Evaluated {
    match result {
        Ok(records) => (records, Outcome::Moved(Ok(()))),
        Err(refusal) => (Vec::new(), Outcome::Moved(Err(refusal))),
    }
}

/// Returns the record of a move, and after it the one that ends the spreading of the topic on that broker, if it is due.
fn records_of(
    image: &ClusterImage,
    (id, found): (PartitionId, &PartitionImage),
    (broker, to): (BrokerId, u16),
    record: MetadataRecord,
) -> Vec<MetadataRecord> {
    let topic = image.topic_by_id(id.topic);
    let spread = topic.and_then(|topic| topic_cores::after_move(image, topic, broker, (found.slot_on(broker), to)));
    [record].into_iter().chain(spread).collect()
}

fn has_changed(image: &ClusterImage, id: PartitionId) -> CommandError {
    let message = format!("{} has changed since its move began: try again", image.partition_name(id));
    CommandError::new(ErrorCode::InvalidRequest, message)
}

/// Moves a partition with one replica to core `to` of its broker. `known` is the partition epoch that the broker has closed;
/// `None` from older versions. Every start of the broker begins another one, and so does every move.
pub(super) fn move_partition(image: &ClusterImage, id: PartitionId, known: Option<i32>, to: u16) -> Evaluated {
    if image.partition(id).is_some_and(|found| is_on_core(image, found, found.leader, to)) {
        // The answer to an earlier attempt was lost.
        return moved(Ok(Vec::new()));
    }
    moved(may_move(image, id, to).and_then(|found| {
        if found.replicas.len() != 1 || known.is_some_and(|epoch| epoch != found.partition_epoch) {
            return Err(has_changed(image, id));
        }
        let record = MetadataRecord::PartitionPlaced { topic: id.topic, index: id.index, shard: to };
        Ok(records_of(image, (id, found), (found.replicas[0], to), record))
    }))
}

/// Moves the replica of one broker to its core `to`. `known` is the partition epoch that the broker has closed, and `epoch`
/// that of its registration: a follower's start need not change the partition.
///
/// The move begins a new leader epoch. So what the old core has sent, as a leader or as a follower, counts no more, and all
/// replicas compare their logs again.
pub(super) fn move_replica(
    image: &ClusterImage,
    (id, known): (PartitionId, i32),
    (broker, epoch): (BrokerId, i64),
    to: u16,
) -> Evaluated {
    if image.partition(id).is_some_and(|found| is_on_core(image, found, broker, to)) {
        // The answer to an earlier attempt was lost.
        return moved(Ok(Vec::new()));
    }
    moved(may_move_replica(image, id, broker, to).and_then(|found| {
        let is_registered = image.brokers.get(&broker).is_some_and(|registered| registered.epoch == epoch);
        if !is_registered || found.partition_epoch != known || found.replicas.len() == 1 {
            return Err(has_changed(image, id));
        }
        let after = PartitionImage {
            leader_epoch: LeaderEpoch(found.leader_epoch.0.saturating_add(1)),
            partition_epoch: found.partition_epoch.wrapping_add(1),
            moved: found.moved.iter().chain([(broker, to)]).collect(),
            ..found.clone()
        };
        let record = MetadataRecord::PartitionsChanged { topic: id.topic, partitions: vec![(id.index, after)] };
        Ok(records_of(image, (id, found), (broker, to), record))
    }))
}

fn is_on_core(image: &ClusterImage, partition: &PartitionImage, broker: BrokerId, core: u16) -> bool {
    partition.core_on(broker, image.shards_of(broker)) == core
}

/// Checks whether the leader of a partition may move it to its core `to`, and returns the partition.
///
/// # Errors
/// As [`may_move_replica`].
pub fn may_move(image: &ClusterImage, partition: PartitionId, to: u16) -> Result<&PartitionImage, CommandError> {
    let leader = image.partition(partition).map(|found| found.leader);
    may_move_replica(image, partition, leader.unwrap_or_default(), to)
}

/// Checks whether a broker may move its replica of a partition to its core `to`, and returns the partition.
///
/// Partitions of internal topics must not move: their coordinators would have to be loaded again.
///
/// # Errors
/// `UNKNOWN_TOPIC_OR_PARTITION`, `INVALID_TOPIC_EXCEPTION` (an internal topic), `INVALID_REQUEST` (see [`obstacle_to_move`];
/// the broker has no such core, or the replica is already there).
pub fn may_move_replica(
    image: &ClusterImage,
    partition: PartitionId,
    broker: BrokerId,
    to: u16,
) -> Result<&PartitionImage, CommandError> {
    let topic = image.topic_by_id(partition.topic);
    let Some((topic, found)) = topic.and_then(|topic| Some((topic, topic.partition(partition.index.0)?))) else {
        let message = format!("partition {partition} does not exist");
        return Err(CommandError::new(ErrorCode::UnknownTopicOrPartition, message));
    };
    if topic.internal {
        let message =
            format!("{} is an internal topic: its partitions cannot be moved away from their coordinators", topic.name);
        return Err(CommandError::new(ErrorCode::InvalidTopicException, message));
    }
    let refuse = |message: String| Err(CommandError::new(ErrorCode::InvalidRequest, message));
    if let Some(obstacle) = obstacle_to_move(image, found, broker) {
        return refuse(format!("{}-{} cannot be moved: {obstacle}", topic.name, partition.index));
    }
    let cores = image.shards_of(broker);
    if to >= cores {
        return refuse(format!("core {to} does not exist: expected 0 to {}", cores.saturating_sub(1)));
    }
    if found.core_on(broker, cores) == to {
        return refuse(format!("{}-{} is already on core {to}", topic.name, partition.index));
    }
    Ok(found)
}

/// Returns why a broker's replica of a partition with several replicas must stay on its core for now. While replicas are
/// elected, added or caught up, a move would be outdated before it is committed.
pub fn obstacle_to_move(image: &ClusterImage, partition: &PartitionImage, broker: BrokerId) -> Option<&'static str> {
    if partition.replicas.len() <= 1 {
        None
    } else if image.leader_of(partition).is_none() {
        Some("it has no leader")
    } else if is_reassigning(partition) {
        Some("it is being reassigned")
    } else if !partition.isr.contains(&broker) {
        Some("the replica of this broker is not in sync")
    } else {
        None
    }
}
