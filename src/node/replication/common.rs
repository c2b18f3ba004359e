//! What several parts of replication ask of their shard and its metadata.

use crate::Shard;
use coreline_cluster::controller::{PartitionImage, TopicImage};
use coreline_config::{Key, keys};
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_io::TaskGroup;
use futures_util::future::{LocalBoxFuture, select};
use std::pin::pin;
use std::rc::Rc;

/// The largest number of partitions whose in-sync replicas one command changes.
pub(super) const CHANGES_MAX: usize = 10_000;

/// A core of a leader, as one disk of this broker follows it. Each disk has connections of its own, because responses are
/// committed in their order: a slow disk would hold up the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LeaderCore {
    pub(super) broker: BrokerId,
    pub(super) core: u16,
    pub(super) disk: u16,
}

impl LeaderCore {
    /// In the number of a session, the follower's disk stands above its core and the purpose.
    pub(super) const DISK_SHIFT: u32 = 17;

    pub(super) fn session(self, of_core: i32) -> i32 {
        i32::from(self.disk) << Self::DISK_SHIFT | of_core
    }
}

/// Runs a task until the node stops.
pub(super) fn spawn(shard: &Rc<Shard>, name: &'static str, task: impl Future<Output = ()> + 'static) {
    let own = Rc::clone(shard);
    let until_stopped: LocalBoxFuture<'static, ()> = Box::pin(async move {
        select(pin!(task), pin!(own.has_left())).await;
    });
    drop(shard.runtime.spawn(TaskGroup::Replication, name, until_stopped));
}

/// The settings that each request of a follower needs. They do not change while a node runs.
#[derive(Clone, Copy, Debug)]
pub(super) struct FetchSettings {
    /// `replica.fetch.wait.max.ms`, but at most a quarter of a session. A fetch [proves leadership](crate::leader_lease) for at most half
    /// a session, and the next one of an idle follower must arrive before then.
    pub(super) wait_ms: i32,
    /// `replica.fetch.max.bytes`.
    pub(super) partition_bytes: i32,
    /// `replica.fetch.response.max.bytes`.
    pub(super) response_bytes: i32,
}

impl FetchSettings {
    pub(super) fn of(shard: &Shard) -> Self {
        let setting = |key: Key<i64>| i32::try_from(shard.config.get(key)).unwrap_or(i32::MAX);
        Self {
            wait_ms: setting(keys::REPLICA_FETCH_WAIT_MAX_MS).min(setting(keys::BROKER_SESSION_TIMEOUT_MS) / 4).max(1),
            partition_bytes: setting(keys::REPLICA_FETCH_MAX_BYTES),
            response_bytes: setting(keys::REPLICA_FETCH_RESPONSE_MAX_BYTES),
        }
    }
}

/// Returns the partitions of a topic that this shard owns.
pub(super) fn own_partitions<'a>(
    shard: &Shard,
    topic: &'a TopicImage,
) -> impl Iterator<Item = (PartitionId, &'a PartitionImage)> + use<'a> {
    let cores = u16::try_from(shard.shards).expect("shards are counted in 16 bits");
    topic.partitions_on(shard.node_id(), shard.id.0, cores)
}

/// Returns true if a broker's replica is in sync.
pub(super) fn is_in_sync(shard: &Shard, id: PartitionId, broker: BrokerId) -> bool {
    shard.image().partition(id).is_some_and(|partition| partition.isr.contains(&broker))
}

/// Returns a function that is true for a partition of which this broker has all records, or that does not exist any
/// more.
pub(super) fn is_in_sync_again(shard: &Shard) -> impl Fn(&str, i32) -> bool + 'static {
    let image = shard.image();
    let me = shard.node_id();
    move |topic: &str, index: i32| {
        image
            .topic_in_directory(topic)
            .and_then(|topic| topic.partition(index))
            .is_none_or(|found| found.isr.contains(&me))
    }
}
