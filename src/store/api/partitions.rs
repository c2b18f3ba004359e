//! Assignment, settings and deletion of partitions.

use super::log::PartitionLog;
use crate::LogStore;
use crate::partition::Partition;
use crate::partition::sequence_gaps::SequenceGaps;
use crate::types::{PartitionSpec, Role, StoreError};
use coreline_formats::ids::{LeaderEpoch, PartitionId, TopicId};
use coreline_formats::log::log_config::LogConfig;
use coreline_formats::log::partition_metadata;
use futures_util::future::LocalBoxFuture;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

impl PartitionLog<'_> {
    /// Returns true if requests can find the partition in this store.
    pub fn is_here(self) -> bool {
        self.with(|store, id| store.common.partitions.get_active(id).is_some())
    }

    /// Records that other brokers continue with a partition whose replica here is about to be deleted, or another shard
    /// does. Requests that found it here get `NOT_LEADER_OR_FOLLOWER`, and their clients look for the others.
    pub fn moves_away(self) {
        self.with(|store, id| store.common.partitions.moves_away(id, store.common.rt.now()));
    }

    /// Starts to load a partition that will be needed soon, unless it is loaded or loading.
    pub fn start_load(self) {
        self.with(|store, id| store.loader.start_load(id));
    }

    /// Returns true if the disk of the partition [is full](LogStore::disk_is_full).
    pub fn disk_is_full(self) -> bool {
        self.with(|store, _| store.disk_is_full())
    }
}

impl LogStore {
    /// Assigns a partition to this shard. Cheap: the partition is loaded from disk at its first use. A repeated call
    /// replaces the spec, for example when a new leadership begins with a newer leader epoch.
    ///
    /// Once a log is a [follower](Role::Follower), it refuses appends and markers with `NOT_LEADER_OR_FOLLOWER`, also
    /// those that wait. What it has taken before is committed here, until the new leader says
    /// otherwise.
    pub fn assign(&self, spec: PartitionSpec) {
        let id = spec.id;
        self.storage.cleaner_queue.configured(id, spec.config.compacted);
        if let Some(known) = self.common.partitions.get(id) {
            self.reassign(&known, spec);
            return self.commits.sync_if_durable(id);
        }
        self.common.partitions.comes_back(id);
        let partition = Rc::new(Partition::new(spec));
        partition.has_checkpoint.set(self.storage.states.contains(id));
        self.common.partitions.insert(partition.clone());
        if self.contents.holds(id) {
            // Flush the partition's records from the journal in the background, so that the journal's files can be
            // reused.
            self.storage.flush_queue.push(&partition);
        }
    }

    /// Replaces the spec of a partition. With another role or leader epoch, its log begins a new epoch.
    fn reassign(&self, partition: &Partition, spec: PartitionSpec) {
        let (role, epoch) = (spec.role, spec.leader_epoch);
        let before = partition.spec.replace(spec);
        let is_alone = role == Role::Alone;
        if (before.role, before.leader_epoch) == (role, epoch) || is_alone && before.role == Role::Alone {
            return;
        }
        let now = self.common.rt.now();
        let begun = partition.with(|log| log.begin_epoch(role, now));
        if begun.is_none() && before.role == Role::Alone && self.storage.high_watermarks.known(partition.id).is_none() {
            // What the log has committed alone counts as committed. It is read at the next load.
            self.storage.high_watermarks.keep(partition.id, i64::MAX);
        }
        self.storage.high_watermarks.note_change();
        partition.retention_due_ms.set(i64::MIN);
        partition.changed.notify_all();
        self.commits.report(partition, &begun.unwrap_or_default());
    }

    /// Returns the partitions whose records [`Self::assignments_complete`] would drop.
    pub fn unassigned_with_records(&self) -> Vec<PartitionId> {
        self.contents.ids_with_records(|id| !self.common.partitions.contains(id))
    }

    /// Ends the assignment of partitions at startup. Drops what the journal and the file of states had of other
    /// partitions, and returns these: their topics were deleted, or [other shards have them](Self::disown) now.
    pub fn assignments_complete(self: &Rc<Self>) -> BTreeSet<PartitionId> {
        let is_here = |id: PartitionId| self.common.partitions.contains(id);
        let mut others = self.contents.keep_only(is_here);
        others.extend(self.storage.states.keep_only(is_here));
        self.storage.high_watermarks.keep_only(is_here);
        self.storage.lists.keep_only(is_here);
        self.storage.states.invalidate_unassigned_checkpoints();
        others.iter().for_each(|id| self.storage.journal.release_all(*id));
        self.storage.journal.plan_recovery();
        others
    }

    /// Changes a partition's settings from the next append on. If it becomes `durable`, its earlier records are synced.
    pub fn reconfigure(&self, id: PartitionId, config: Arc<LogConfig>) {
        if let Some(partition) = self.common.partitions.get(id) {
            self.storage.cleaner_queue.configured(id, config.compacted);
            let before = std::mem::replace(&mut partition.spec.borrow_mut().config, Arc::clone(&config));
            let limits = |config: &LogConfig| (config.retention_ms, config.retention_bytes, config.tiering);
            if limits(&before) != limits(&config) {
                self.retention.limits_changed();
                if !partition.spec.borrow().all_in_sync {
                    self.retention.replica_is_missing();
                }
            }
            partition.retention_due_ms.set(i64::MIN);
            self.commits.sync_if_durable(id);
        } else if let Some(departed) = self.common.partitions.departed(id) {
            // It may be taken back.
            departed.spec.borrow_mut().config = config;
        }
    }

    /// Notes that a partition's topic has returned from the trash, before the first leader epoch after that is assigned. Its
    /// producers may have used further sequence numbers in another topic of that name.
    pub fn returns_from_trash(&self, id: PartitionId, epoch: LeaderEpoch) {
        if let Some(partition) = self.common.partitions.get(id) {
            partition.sequence_gaps.replace(Some(SequenceGaps::after_return(epoch)));
        }
    }

    /// Changes [`PartitionSpec::all_in_sync`].
    pub fn set_all_in_sync(&self, id: PartitionId, all_in_sync: bool) {
        // One that has departed may be taken back.
        if let Some(partition) = self.common.partitions.get(id).or_else(|| self.common.partitions.departed(id)) {
            partition.spec.borrow_mut().all_in_sync = all_in_sync;
            if !all_in_sync {
                self.retention.replica_is_missing();
            }
        }
    }

    /// Records that this node gets a replica of a partition that other brokers have had until now. If it was here
    /// before, on any shard, its old segments are not expected. Sets aside the records that the journal had of it if it
    /// could not be loaded: its directory may be gone since, and the log would begin with them. Nor does a high
    /// watermark count that a checkpoint still has of it. Call this before the partition is assigned.
    pub fn begins_anew(&self, id: PartitionId) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            // A partition that another shard has handed over brings its files along.
            if !self.common.partitions.is_arriving(id) {
                self.refused.set_aside(id).await;
                // Nothing may wait between this and the assignment: a write of the lists would pass over the partition, and
                // count as done for it.
                self.storage.lists.forget(id);
                self.storage.damage.begins_anew(id);
                self.storage.high_watermarks.keep(id, 0);
                self.storage.high_watermarks.note_change();
            }
        })
    }

    /// Records at startup that a reassignment is adding this replica, which is not in sync. If neither the journal nor a
    /// checkpoint knows it, the last process may have ended before it dealt with the files of an earlier replica.
    pub fn continues_first_copy(&self, id: PartitionId) {
        if !self.contents.holds(id) && !self.storage.states.contains(id) {
            self.storage.damage.may_be_new(id);
        }
    }

    /// Makes the [deletion](Self::delete) that follows write a partition's records to its directory, and leave that as a
    /// [leftover](Self::leftovers).
    pub fn keep_directory(&self, id: PartitionId) {
        if let Some(partition) = self.common.partitions.get(id).or_else(|| self.common.partitions.departed(id)) {
            partition.keeps_directory.set(true);
        }
    }

    /// Deletes a partition: its appends fail, its directory is renamed, and then removed in the background.
    ///
    /// # Errors
    /// The journal refuses the entry, or an I/O error. The partition is removed from the store in any case.
    pub fn delete(self: &Rc<Self>, id: PartitionId) -> LocalBoxFuture<'_, Result<(), StoreError>> {
        Box::pin(self.deletion.delete(id))
    }

    /// Records that these topics were deleted: if one of their directories has the name that a newer topic needs, it
    /// may be removed. Call this before the newer topic is assigned.
    pub fn topics_deleted(&self, topics: impl IntoIterator<Item = TopicId>) {
        let topics = topics.into_iter().inspect(|topic| {
            // Nobody may ever ask for the metrics, which also drop what is gone.
            self.common.counters.forget_topic(*topic);
            self.common.partitions.forget_topic(*topic);
            self.commits.topic_deleted(*topic);
        });
        self.storage.directories.topics_deleted(topics);
    }

    /// Tells the store which partitions this node has according to the metadata, at startup. The store logs the
    /// directories of other partitions once.
    pub fn partitions_known(&self, is_known: impl Fn(&str, i32) -> bool + 'static) {
        if self.common.options.tidies_directory {
            self.storage.directories.set_known(Box::new(is_known));
        }
    }

    /// Assigns partitions that have records in the journal, but that this node does not have according to the metadata.
    /// Their records go into directories named after the topic ID, so that they are not lost with the journal. Call
    /// this before [`LogStore::assignments_complete`].
    pub fn keep_unknown(&self, is_known: impl Fn(PartitionId) -> bool) {
        for id in self.contents.ids_with_records(|id| !is_known(id)) {
            let topic: Arc<str> = partition_metadata::encode_id(id.topic).into();
            tracing::warn!(
                topic_id = %topic,
                partition = id.index.0,
                "the journal has records of a partition that is not assigned to this node; they are kept in the \
                 directory {topic}-{}",
                id.index
            );
            self.storage.directories.keep_aside(id);
            self.storage.states.ignore(id);
            self.contents.keep_last_run(id);
            // Retention must not remove them before an operator has decided what they are.
            let config = Arc::new(LogConfig { retention_ms: -1, ..LogConfig::default() });
            let (leader_epoch, role) = (LeaderEpoch(0), Role::Alone);
            self.assign(PartitionSpec { id, topic, leader_epoch, config, role, all_in_sync: true });
        }
    }

    /// Removes from the store what [`LogStore::keep_unknown`] has kept of partitions of which this node gets a replica
    /// again. The records stay in a `…-stray` directory, because no other broker may have them. The replica has another
    /// directory, and fetches from its leader what it lacks. Call this before it is assigned, also if another shard gets
    /// it: that one cannot remove the old records from the journal of this shard.
    pub async fn remove_kept_aside(self: &Rc<Self>, is_known: impl Fn(PartitionId) -> bool) {
        let kept = self.storage.directories.kept_aside();
        for id in kept.into_iter().filter(|id| is_known(*id)) {
            self.storage.directories.forget_kept_aside(id);
            self.keep_directory(id);
            if let Err(error) = self.delete(id).await {
                tracing::warn!(partition = %id, %error, "failed to set aside the old records of a partition that was assigned to this node again");
            }
        }
    }

    /// Creates the disk reserve in the background. Waits until there is disk space for it.
    pub fn keep_reserve(self: &Rc<Self>) {
        self.storage.reserve.keep(&self.common.rt, &self.common.lifecycle);
    }
}
