//! Changes of the in-sync replicas, as leaders ask for them, with the checks of Kafka's AlterPartition (KIP-497,
//! KIP-841, KIP-903).

use super::elect_leaders::ChangedPartitions;
use super::stalled_broker_demotion::keep_out;
use super::{CommandError, Context, Evaluated, IsrChange, Outcome};
use crate::controller::image::{ClusterImage, PartitionImage};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use std::collections::BTreeSet;

/// Changes the in-sync replicas of partitions, one by one: a refused change does not fail the others.
pub(super) fn alter(
    image: &ClusterImage,
    (leader, epoch): (BrokerId, i64),
    changes: &[IsrChange],
    context: &Context<'_>,
) -> Evaluated {
    if let Some(refused) = refuse_stale(image, (leader, epoch), changes.len()) {
        return refused;
    }
    ChangedPartitions::one_by_one(changes, |changed, change| {
        (change.partition, alter_one(image, changed, leader, change, context))
    })
}

/// Refuses all items of a command, unless its sender is the process that is registered with this epoch.
pub(super) fn refuse_stale(image: &ClusterImage, (broker, epoch): (BrokerId, i64), items: usize) -> Option<Evaluated> {
    if image.brokers.get(&broker).is_some_and(|known| known.epoch == epoch) {
        return None;
    }
    let message = format!("broker {broker} is not registered with epoch {epoch}");
    let refused = CommandError::new(ErrorCode::StaleBrokerEpoch, message);
    Some((Vec::new(), Outcome::Partitions(vec![Err(refused); items])))
}

pub(super) fn refuse<T>(code: ErrorCode, message: String) -> Result<T, CommandError> {
    Err(CommandError::new(code, message))
}

/// Returns a partition with the in-sync replicas that its leader asks for.
fn alter_one(
    image: &ClusterImage,
    changed: &ChangedPartitions,
    leader: BrokerId,
    change: &IsrChange,
    context: &Context<'_>,
) -> Result<PartitionImage, CommandError> {
    let Some((topic, partition)) = changed.find(image, change.partition) else {
        return refuse(ErrorCode::UnknownTopicOrPartition, format!("partition {} does not exist", change.partition));
    };
    check_epochs(partition, leader, change)?;
    check_replicas(image, partition, change)?;
    let mut isr: Vec<BrokerId> = change.isr.iter().map(|(id, _)| *id).collect();
    let is_active = |id| image.is_active(id);
    let rule = context.elections.of_topic(image, topic).rule(image, partition);
    let is_unchanged =
        |isr: &[BrokerId]| isr.len() == partition.isr.len() && isr.iter().all(|id| partition.isr.contains(id));
    if keep_out(partition, &mut isr, &rule, context) && is_unchanged(&isr) {
        return refuse(ErrorCode::ReplicaNotAvailable, "the joining replicas are stalled".to_owned());
    }
    let rules = context.election_rules(image, topic, &is_active);
    // The leader waits for metadata with another epoch, also if it has asked for what is there.
    let partition_epoch = partition.partition_epoch.wrapping_add(1);
    Ok(rules.settle(partition, &isr).unwrap_or_else(|| PartitionImage { partition_epoch, ..partition.clone() }))
}

/// Checks that the broker leads the partition, and knows its newest metadata.
fn check_epochs(partition: &PartitionImage, leader: BrokerId, change: &IsrChange) -> Result<(), CommandError> {
    let (told, known) = (change.leader_epoch, partition.leader_epoch);
    let (told_version, version) = (change.partition_epoch, partition.partition_epoch);
    if told > known || told_version > version {
        // The leader has newer metadata than this node, which cannot be the active controller any more.
        let message = format!(
            "the controller has leader epoch {known} and partition epoch {version}, not {told} and {told_version}"
        );
        return refuse(ErrorCode::NotController, message);
    }
    if told < known {
        return refuse(ErrorCode::FencedLeaderEpoch, format!("the leader epoch is {known}, not {told}"));
    }
    if partition.leader != leader {
        return refuse(ErrorCode::InvalidRequest, format!("the leader is broker {}, not {leader}", partition.leader));
    }
    if told_version < version {
        return refuse(
            ErrorCode::InvalidUpdateVersion,
            format!("the partition epoch is {version}, not {told_version}"),
        );
    }
    Ok(())
}

/// Checks that each broker that is to be in sync has a replica, serves clients, and is the process that has followed.
fn check_replicas(image: &ClusterImage, partition: &PartitionImage, change: &IsrChange) -> Result<(), CommandError> {
    let mut seen = BTreeSet::new();
    if let Some((id, _)) = change.isr.iter().find(|(id, _)| !partition.is_on(*id) || !seen.insert(*id)) {
        return refuse(ErrorCode::InvalidRequest, format!("broker {id} has no replica, or is listed twice"));
    }
    if !seen.contains(&partition.leader) {
        return refuse(ErrorCode::InvalidRequest, "the leader must be in sync".to_owned());
    }
    for (id, epoch) in &change.isr {
        let why = match image.brokers.get(id) {
            None => "is not registered".to_owned(),
            Some(broker) if broker.fenced => "is fenced".to_owned(),
            // The leader has not heard of this replica since its own start.
            Some(_) if *epoch == -1 && partition.isr.contains(id) => continue,
            Some(broker) if broker.epoch == *epoch => continue,
            Some(broker) => format!("has broker epoch {}, but fetched with epoch {epoch}", broker.epoch),
        };
        return refuse(ErrorCode::IneligibleReplica, format!("broker {id} cannot join the ISR: it {why}"));
    }
    Ok(())
}
