//! Finds the partition that a request names, and the shard that owns it.

use crate::Shard;
use crate::cores::partition_gate::GatePermit;
use coreline_cluster::controller::{ClusterImage, PartitionImage, TopicImage};
use coreline_cluster::settings::is_restoring;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, PartitionId, PartitionIndex};
use coreline_shards::ShardId;

/// A partition that this node has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resolved {
    /// The key of its log in the store.
    pub id: PartitionId,
    /// The shard that owns the partition.
    pub shard: ShardId,
}

/// Returns partition `index` of `topic`, or an error if this node does not lead it.
pub fn led_partition<'a>(
    shard: &Shard,
    topic: &'a TopicImage,
    index: i32,
) -> Result<(Resolved, &'a PartitionImage), ErrorCode> {
    find(shard, topic, index, |partition| partition.leader == shard.node_id())
}

/// Returns partition `index` of `topic`, or an error if this node has no replica of it.
pub fn replica_of<'a>(
    shard: &Shard,
    topic: &'a TopicImage,
    index: i32,
) -> Result<(Resolved, &'a PartitionImage), ErrorCode> {
    find(shard, topic, index, |partition| partition.is_on(shard.node_id()))
}

fn find<'a>(
    shard: &Shard,
    topic: &'a TopicImage,
    index: i32,
    answers: impl Fn(&PartitionImage) -> bool,
) -> Result<(Resolved, &'a PartitionImage), ErrorCode> {
    let partition = topic.partition(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if !answers(partition) {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    let id = PartitionId { topic: topic.id, index: PartitionIndex(index) };
    Ok((Resolved { id, shard: shard.core_of(partition) }, partition))
}

/// Finds a partition of a topic: [`led_partition`] or [`replica_of`].
pub type Find = for<'a> fn(&Shard, &'a TopicImage, i32) -> Result<(Resolved, &'a PartitionImage), ErrorCode>;

/// Looks up a topic by name, and its partition with `find`.
pub fn by_name(shard: &Shard, image: &ClusterImage, name: &str, index: i32, find: Find) -> Result<Resolved, ErrorCode> {
    let topic = image.topic(name).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    find(shard, topic, index).map(|(resolved, _)| resolved)
}

/// Keeps the offsets of a topic that is being restored from a consumer, which would take the part for all of it, and reset its
/// position. Consumers try again after this error.
pub fn check_complete(image: &ClusterImage, name: &str) -> Result<(), ErrorCode> {
    let is_incomplete = image.topic(name).is_some_and(|topic| is_restoring(topic));
    if is_incomplete { Err(ErrorCode::ReplicaNotAvailable) } else { Ok(()) }
}

/// Returns the partition if this shard owns it and no other broker has a replica. Only this shard's journal then
/// decides what is committed in the partition.
pub(crate) fn owned_without_replicas(shard: &Shard, topic: &TopicImage, index: i32) -> Option<PartitionId> {
    let (resolved, partition) = led_partition(shard, topic, index).ok()?;
    (resolved.shard == shard.id && partition.replicas.len() == 1).then_some(resolved.id)
}

/// Gives a permit to a request that `names` partitions by topic and index. Waits while one of them moves. Look up the
/// partitions afterwards, in the image that is current then.
pub async fn enter_named(shard: &Shard, names: impl Fn(&str, i32) -> bool) -> GatePermit {
    let needs = |moving: PartitionId| {
        // A topic that was deleted meanwhile has no name, and no request finds its partitions.
        shard.image().topic_by_id(moving.topic).is_some_and(|topic| names(&topic.name, moving.index.0))
    };
    shard.gate.enter_unless_closed(needs).await
}

/// Converts the leader epoch that a client knows. Returns `None` for -1.
pub fn known_epoch(epoch: i32) -> Option<LeaderEpoch> {
    (epoch >= 0).then_some(LeaderEpoch(epoch))
}
