//! What tiered storage needs of its broker: the local logs of a shard, and the cluster metadata.

use crate::TierError;
use crate::object_format::Batches;
use crate::owner::Incarnation;
use coreline_formats::ids::{BrokerId, LeaderEpoch, PartitionId, TopicId};
use coreline_formats::log::log_config::LogConfig;
use coreline_formats::log::retention::{LocalFacts, Policy};
use futures_util::future::LocalBoxFuture;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

/// What a shard knows of a tiered partition that it leads.
#[derive(Clone, Debug)]
pub struct Leadership {
    /// The leader epoch.
    pub epoch: LeaderEpoch,
    /// An index of the cluster metadata at which the topic is tiered.
    pub metadata_index: u64,
    /// The topic's name.
    pub topic: Arc<str>,
    /// The topic's settings.
    pub config: Arc<LogConfig>,
}

/// A leader epoch and a [generation](coreline_formats::log::log_config::Tiering::generation). When either changes, the manifest in
/// memory is outdated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Term {
    pub(crate) epoch: LeaderEpoch,
    pub(crate) generation: u32,
}

impl Term {
    pub(crate) fn new(epoch: LeaderEpoch, config: &LogConfig) -> Self {
        Self { epoch, generation: config.tiering.map_or(0, |tiering| tiering.generation) }
    }
}

impl Leadership {
    pub(crate) fn term(&self) -> Term {
        Term::new(self.epoch, &self.config)
    }

    pub(crate) fn partition_name(&self, id: PartitionId) -> String {
        format!("{}-{}", self.topic, id.index)
    }
}

/// What the metadata say about the cluster's object store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// This incarnation of the cluster.
    pub incarnation: Incarnation,
    /// See [`location`](coreline_cluster::controller::object_store::ObjectStoreImage::location).
    pub location: Option<u64>,
}

/// What the cluster has decided about the objects of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The topic is tiered.
    Tiered,
    /// The topic is not tiered. The objects of generations before this one are to be deleted.
    Untiered(u32),
    /// The topic was deleted, and its objects are to be.
    Deleted,
    /// Nothing: the metadata are older than the topic, or have forgotten it.
    Unknown,
}

/// What the backup in the object store has. It is empty if there is none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupFacts {
    /// The newest index of the cluster metadata that a writer had.
    pub metadata_index: u64,
    /// Its topics, without those that were deleted since.
    pub topics: BTreeSet<TopicId>,
}

/// The local logs of a shard, and the cluster metadata.
pub trait LocalLogs {
    /// Returns the tiered partitions that this shard leads.
    fn led(&self) -> Vec<PartitionId>;
    /// Returns `None` unless the partition is tiered, and this shard leads it.
    fn leadership(&self, id: PartitionId) -> Option<Leadership>;
    /// Returns true if another broker may lead a partition in the place of this one, and its settings may be outdated.
    fn is_in_doubt(&self, _id: PartitionId) -> bool {
        false
    }
    /// Returns the index of the metadata.
    fn metadata_index(&self) -> u64;
    /// Returns what the metadata say about the object store.
    fn identity(&self) -> Identity;
    /// Gives the cluster a lineage unless it has one, and proposes a location. Returns once this shard has the result.
    fn identify(&self, location: Option<u64>) -> LocalBoxFuture<'_, Result<(), TierError>>;
    /// Returns this broker, and the number of brokers of which most must see a store before it becomes the cluster's. `None` if
    /// this one decides alone.
    fn electorate(&self) -> Option<(BrokerId, usize)> {
        None
    }
    /// Reads the backup in the object store.
    fn backup(&self) -> LocalBoxFuture<'_, Result<BackupFacts, TierError>>;
    /// Reads how many kept backups in the object store have a tiered partition.
    fn kept_backups(&self) -> LocalBoxFuture<'_, Result<usize, TierError>>;
    /// Returns what is decided about the objects of a topic.
    fn fate(&self, topic: TopicId) -> Fate;
    /// Returns true if a topic exists.
    fn exists(&self, topic: TopicId) -> bool;
    /// Returns true if a partition exists.
    fn has_partition(&self, id: PartitionId) -> bool;
    /// Returns true if this shard should clean up after deleted topics. It is safe if several do.
    fn cleans_up(&self) -> bool;
    /// Returns the log start offset that a partition of a rehearsal has in the backup.
    fn start_in_backup(&self, _id: PartitionId) -> Option<i64> {
        None
    }
    /// Describes a log, and what `policy` would delete of it.
    fn facts(
        &self,
        id: PartitionId,
        epoch: LeaderEpoch,
        policy: Policy,
    ) -> LocalBoxFuture<'_, Result<LocalFacts, TierError>>;
    /// Reads at least one batch from `offset` on, if there is one below the last stable offset.
    fn read(
        &self,
        id: PartitionId,
        epoch: LeaderEpoch,
        offset: i64,
        max_bytes: usize,
    ) -> LocalBoxFuture<'_, Result<Batches, TierError>>;
    /// Waits a moment if light producers wait for a commit on the disk of a partition.
    fn yield_to_producers(&self, _id: PartitionId) -> LocalBoxFuture<'_, ()> {
        Box::pin(async {})
    }
    /// Returns true if a disk of this broker is nearly full.
    fn is_short_of_space(&self) -> LocalBoxFuture<'_, bool> {
        Box::pin(async { false })
    }
    /// Deletes the local records before `start`.
    fn advance_start(
        &self,
        id: PartitionId,
        epoch: LeaderEpoch,
        start: i64,
    ) -> LocalBoxFuture<'_, Result<(), TierError>>;
    /// Empties a log that ends where `offsets` begin, and continues it after them. Returns false if it has taken an append.
    fn skip(
        &self,
        id: PartitionId,
        epoch: LeaderEpoch,
        offsets: Range<i64>,
    ) -> LocalBoxFuture<'_, Result<bool, TierError>>;
}
