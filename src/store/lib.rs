//! The log of one shard: appends with group commit, reads, recovery. There is one [`LogStore`] per shard.
//!
//! | folder or file | purpose |
//! | --- | --- |
//! | `append` | validation (slow ones on a helper thread), idempotence, assignment of offsets |
//! | `partition` | the state of one log, and everything that changes it: nobody else knows its fields; no I/O |
//! | `journal` | group commit, the ring of journal files, appends that are committed together, limits of the journal's size |
//! | `segments` | flushes from memory to segment files, their indexes, open files |
//! | `reads` | reads of batches and offsets, from memory or the device; reads of one range that several readers share |
//! | `producers` | transaction markers, verification of transactions, expiry of idle producers |
//! | `recovery` | reading the journal at the start, loading partitions at first use, telling damage from the effects of a crash |
//! | `replicas` | what followers append, where two logs part, the high watermark of several replicas and its checkpoints |
//! | `retention`, `deletion`, `compaction` | removal of old segments; deletion of partitions, truncation; compaction by key |
//! | `hand_over`, `shutdown` | moving a partition to another core; closing the store, changing the number of cores |
//! | `lifecycle`, `disk_full` | the store's state: open, closing, stopped; a full disk |
//! | `counters`, `partition_metrics` | metrics |
//! | `partition_load` | recent load of each partition |
//! | `commit_hooks` | hooks for new records and markers |
//!
//! `src/docs/durability.md` describes what an acknowledgement promises and the order of writes that this relies on.

mod append;
mod commit_hooks;
mod compaction;
mod counters;
mod deletion;
mod disk_full;
mod hand_over;
mod journal;
mod lifecycle;
mod open;
mod partition;
mod partition_load;
mod partition_metrics;
mod producers;
mod reads;
mod recovery;
mod replicas;
mod retention;
mod segments;
mod shutdown;
mod types;

#[cfg(test)]
mod tests;

use append::registered_schemas::RegisteredSchemas;
use bytes::BytesMut;
use commit_hooks::CommitHooks;
use compaction::cleaner::Cleaner;
use coreline_io::sync::{Gathering, oneshot};
use coreline_io::{Runtime, TaskGroup};
use coreline_pure::controller::core_balancing::PartitionLoad;
use coreline_pure::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_pure::log::log_config::LogConfig;
use coreline_pure::stalls::write_times::WriteTimes;
use counters::Counters;
use deletion::directories::Directories;
pub use deletion::late_deletions::LateDeletions;
use futures_util::future::{Either, select};
pub use hand_over::Withdrawn;
use journal::commit_queue::CommitQueue;
use journal::disk_reserve::Reserve;
use journal::files::JournalFiles;
use journal::pending_bytes::PendingBytes;
use journal::size_limit::SizeLimit;
use lifecycle::Lifecycle;
use partition::Partition;
pub use partition::carried_state::Handed;
use partition::map::Partitions;
use partition::pending_appends::{AnswerSender, Payload};
pub use partition::tail::OWNED_BYTES_MIN;
use partition_load::Activity;
pub use partition_metrics::{LogFacts, LogsById, Survey};
use reads::disk_read_cache::SharedReads;
use reads::flushed_batches::FlushedBatches;
use recovery::journal_contents::JournalContents;
use recovery::load_queue::Loads;
pub use recovery::older_version::remove_outdated_notes;
pub use recovery::power_loss::{may_lack_unsynced, note_start_of_machine};
use recovery::request_line::Gather;
use recovery::states_file::States;
pub use replicas::Diverged;
pub use replicas::checkpoint_numbers::CheckpointNumbers;
use replicas::state::Replicas;
use retention::waiting::{Removals, UntimedSegments};
use segments::flush_queue::FlushQueue;
use segments::segment_files::SegmentFiles;
use std::collections::BTreeSet;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
pub use types::*;

/// Maximum number of partitions that load at the same time.
const LOADS_MAX: usize = 256;
/// The partitions of one shard and their journal. Owned by the shard, and lives as long as the shard.
pub struct LogStore<R: Runtime> {
    rt: R,
    options: StoreOptions,
    lifecycle: Lifecycle,
    partitions: Partitions,
    pending: PendingBytes,
    flushed_batches: FlushedBatches,
    hooks: CommitHooks,
    counters: Counters,
    journal: Rc<JournalFiles<R>>,
    commits: CommitQueue,
    flushes: FlushQueue,
    cleaner: Cleaner,
    files: SegmentFiles<R>,
    reserve: Reserve,
    contents: JournalContents,
    loads: Loads,
    gather: Gather<R>,
    size_limit: SizeLimit,
    states: States<R>,
    directories: Directories,
    removals: Removals,
    untimed: UntimedSegments,
    shared_reads: SharedReads,
    activity: Activity,
    replicas: Replicas,
    schemas: RegisteredSchemas,
    write_times: WriteTimes,
}

impl<R: Runtime> std::fmt::Debug for LogStore<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LogStore").field("options", &self.options).finish_non_exhaustive()
    }
}

impl<R: Runtime> LogStore<R> {
    /// Assigns a partition to this shard. Cheap: the partition is loaded from disk at its first use. A repeated call
    /// replaces the spec, for example when a new leadership begins with a newer leader epoch.
    ///
    /// Once a log is a [follower](Role::Follower), it refuses appends and markers with `NOT_LEADER_OR_FOLLOWER`, also
    /// those that wait. What it has taken before is committed here, until the new leader says
    /// otherwise.
    pub fn assign(&self, spec: PartitionSpec) {
        let id = spec.id;
        self.cleaner.configured(id, spec.config.compacted);
        if let Some(known) = self.resident(id) {
            self.reassign(&known, spec);
            return self.sync_if_durable(id);
        }
        self.replicas.comes_back(id);
        let partition = Rc::new(Partition::new(spec));
        partition.stated.set(self.states.names(id));
        self.partitions.insert(partition.clone());
        if self.contents.holds(id) {
            // Flush the partition's records from the journal in the background, so that the journal's files can be
            // reused.
            self.queue_flush(&partition);
        }
    }

    /// Ends the assignment of partitions at the start. Drops what the journal and the file of states had of other
    /// partitions, and returns these: their topics were deleted, or [other shards have them](Self::disown) now.
    pub fn assignments_complete(self: &Rc<Self>) -> BTreeSet<PartitionId> {
        let is_here = |id: PartitionId| self.partitions.contains(id);
        let mut others = self.contents.keep_only(is_here);
        others.extend(self.states.keep_only(is_here));
        self.replicas.keep_only(is_here);
        self.states.lists.keep_only(is_here);
        self.end_states_of_strangers();
        others.iter().for_each(|id| self.journal.release_all(*id));
        self.plan_recovery();
        others
    }

    /// Changes a partition's settings from the next append on. If it becomes `durable`, its earlier records are synced.
    pub fn reconfigure(&self, id: PartitionId, config: Arc<LogConfig>) {
        if let Some(partition) = self.resident(id) {
            self.cleaner.configured(id, config.compacted);
            partition.spec.borrow_mut().config = config;
            partition.retention_due_ms.set(i64::MIN);
            self.sync_if_durable(id);
        }
    }

    /// Changes how this shard compacts, from the next cleaning on.
    pub fn configure_cleaner(&self, options: CleanerOptions) {
        self.cleaner.configure(options);
    }

    /// Notes that other brokers go on with a partition whose replica here is about to be deleted, or another shard does.
    /// Requests that found it here get `NOT_LEADER_OR_FOLLOWER`, and their clients look for the others.
    pub fn moves_away(&self, id: PartitionId) {
        self.replicas.moves_away(id, self.rt.now());
    }

    /// Deletes a partition: its appends fail, its directory is renamed, and then removed in the background.
    ///
    /// # Errors
    /// The journal refuses the entry, or an I/O error. The partition is removed from the store in any case.
    pub async fn delete(self: &Rc<Self>, id: PartitionId) -> Result<(), StoreError> {
        self.delete_partition(id).await
    }

    /// Appends one record batch (format v2). Batches enter the log in the order of calls, usually in the call itself,
    /// before the future is polled. They enter it later, in the same order, while the partition loads, or while a
    /// helper thread works on this batch or an earlier one. The future resolves when `origin.acks` is met.
    ///
    /// `records` is changed in place (base offset, leader epoch, timestamp) and may stay in memory, so it should not be
    /// part of a larger buffer.
    pub fn append(
        self: &Rc<Self>,
        id: PartitionId,
        records: BytesMut,
        origin: AppendOrigin,
    ) -> impl Future<Output = Result<Appended, AppendError>> + 'static {
        self.append_transactional(id, records, origin, TxnAppend::default())
    }

    /// As [`Self::append`], for a transactional batch. The first batch of a transaction needs the guard from
    /// [`Self::txn_state`], which becomes invalid when a marker ends the transaction.
    pub fn append_transactional(
        self: &Rc<Self>,
        id: PartitionId,
        records: BytesMut,
        origin: AppendOrigin,
        txn: TxnAppend,
    ) -> impl Future<Output = Result<Appended, AppendError>> + 'static {
        let appending = self.append_timed(id, records, origin, txn);
        async move { appending.await.map(|(appended, _)| appended) }
    }

    /// As [`Self::append_transactional`]; also returns the commit times of the append.
    pub fn append_timed(
        self: &Rc<Self>,
        id: PartitionId,
        records: BytesMut,
        origin: AppendOrigin,
        txn: TxnAppend,
    ) -> impl Future<Output = Result<(Appended, CommitTimes), AppendError>> + 'static {
        self.append_counted(id, records, origin, txn, None)
    }

    /// As [`Self::append_timed`]. Drops `until_committed` once the batch is committed here, or refused, which may be
    /// long before or after the future resolves.
    pub fn append_counted(
        self: &Rc<Self>,
        id: PartitionId,
        records: BytesMut,
        origin: AppendOrigin,
        txn: TxnAppend,
        until_committed: Option<UntilCommitted>,
    ) -> impl Future<Output = Result<(Appended, CommitTimes), AppendError>> + 'static {
        let (sender, receiver) = oneshot();
        let sender = AnswerSender::new(sender, until_committed);
        self.submit_with(sender, id, Payload::Batch(records, txn), origin);
        async move { receiver.await.unwrap_or_else(|| Err(AppendError::stopped())) }
    }

    /// Makes appends to many partitions cheaper. Call this before each: `done` of them were made, and `next` are the
    /// partitions of the others.
    #[inline]
    pub fn prefetch(&self, done: usize, next: impl ExactSizeIterator<Item = PartitionId>) {
        if partition::prefetch::is_due(done, next.len()) {
            self.partitions.prefetch(next);
        }
    }

    /// Appends to many partitions, in this order. Each append is as [`Self::append_timed`].
    pub fn append_each(
        self: &Rc<Self>,
        appends: impl ExactSizeIterator<Item = (PartitionId, BytesMut, TxnAppend)>,
        origin: AppendOrigin,
    ) -> impl Future<Output = Vec<Result<(Appended, CommitTimes), AppendError>>> + 'static {
        let mut outcomes = Gathering::with_capacity(appends.len());
        for (id, records, txn) in appends {
            self.submit_with(AnswerSender::new(outcomes.sender(), None), id, Payload::Batch(records, txn), origin);
        }
        async move {
            let outcomes = outcomes.await.into_iter();
            outcomes.map(|outcome| outcome.unwrap_or_else(|| Err(AppendError::stopped()))).collect()
        }
    }

    /// Writes transaction markers and returns the offset of each. Like batches of [`Self::append`], they enter the log
    /// in the order of `markers`, usually in the call itself. They are durable on all in-sync replicas when the future
    /// resolves. A marker that would change nothing may be left out: if the partition has other replicas, or an equal
    /// marker is not committed yet. Its offset is then that of another record.
    ///
    /// Errors: `INVALID_PRODUCER_EPOCH`, `TRANSACTION_COORDINATOR_FENCED`, `NOT_LEADER_OR_FOLLOWER`,
    /// `UNKNOWN_TOPIC_OR_PARTITION`, `KAFKA_STORAGE_ERROR`.
    pub fn write_txn_markers(
        self: &Rc<Self>,
        markers: Vec<TxnMarker>,
        now_ms: i64,
    ) -> impl Future<Output = Vec<Result<Offset, AppendError>>> + 'static {
        self.submit_markers(markers, now_ms)
    }

    /// Returns the state of a producer's transaction in a partition: whether the coordinator must be asked before the
    /// producer's next batch is appended.
    ///
    /// # Errors
    /// As [`LogStore::read`].
    pub async fn txn_state(
        self: &Rc<Self>,
        id: PartitionId,
        producer: TxnProducer,
        now_ms: i64,
    ) -> Result<TxnState, ReadError> {
        self.find_txn_state(id, producer, now_ms).await
    }

    /// Adds a hook that is called for each committed marker, in log order, before the future of the marker's writer
    /// resolves. The hook is not called for markers that are read at a start.
    pub fn on_marker(&self, hook: MarkerHook) {
        self.hooks.add_for_markers(hook);
    }

    /// Reads whole batches, starting with the one that holds `request.offset`. Does not wait for new records: the
    /// result is empty at the end of the log, and where the other replicas have not confirmed the records yet.
    ///
    /// # Errors
    /// `OFFSET_OUT_OF_RANGE`, `FENCED_LEADER_EPOCH`, `UNKNOWN_LEADER_EPOCH`, `UNKNOWN_TOPIC_OR_PARTITION`,
    /// `NOT_LEADER_OR_FOLLOWER`, `KAFKA_STORAGE_ERROR`.
    pub async fn read(self: &Rc<Self>, id: PartitionId, request: ReadRequest) -> Result<ReadResult, ReadError> {
        let result = self.read_partition(id, &request).await?;
        self.activity.was_read(id, &result);
        Ok(result)
    }

    /// Returns the start and end offsets of a partition; `None` if the partition is not loaded.
    #[must_use]
    pub fn end_offsets(&self, id: PartitionId) -> Option<EndOffsets> {
        self.partition(id)?.with(|log| log.ends())
    }

    /// Returns the start and end offsets of a partition. Loads the partition if necessary.
    ///
    /// # Errors
    /// As [`LogStore::read`].
    pub async fn load_end_offsets(self: &Rc<Self>, id: PartitionId) -> Result<EndOffsets, ReadError> {
        let partition = self.loaded(id).await?;
        self.with_log(&partition, |log, _| log.ends())
    }

    /// Returns how many appends wait until their records, or those of an earlier append, are validated.
    #[cfg(any(test, feature = "testing"))]
    pub fn pending_appends(&self, id: PartitionId) -> usize {
        self.partition(id).map_or(0, |partition| partition.pending_appends.len())
    }

    /// Adds a hook that is called whenever a high watermark moves, so that fetches can wait without polling. The hook
    /// must not call the store's `append`.
    pub fn on_high_watermark(&self, hook: HighWatermarkHook) {
        self.hooks.add_for_high_watermark(hook);
    }

    /// Answers ListOffsets. Returns `None` if no record qualifies. A search by timestamp finds the exact record, also
    /// in compressed batches. For a batch whose records cannot be read, it returns the first offset and the largest
    /// timestamp.
    ///
    /// # Errors
    /// As [`LogStore::read`]; `OFFSET_NOT_AVAILABLE` while a new leader does not know how far its predecessor's high
    /// watermark was.
    pub async fn list_offset(
        self: &Rc<Self>,
        id: PartitionId,
        query: OffsetQuery,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<Option<OffsetFound>, ReadError> {
        self.find_offset(id, query, current_leader_epoch).await
    }

    /// Answers OffsetForLeaderEpoch.
    ///
    /// # Errors
    /// As [`LogStore::read`].
    pub async fn offset_for_leader_epoch(
        self: &Rc<Self>,
        id: PartitionId,
        epoch: LeaderEpoch,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<EpochEnd, ReadError> {
        self.epoch_end(id, epoch, current_leader_epoch).await
    }

    /// Returns the active idempotent producers (DescribeProducers).
    ///
    /// # Errors
    /// As [`LogStore::read`].
    pub async fn producers(self: &Rc<Self>, id: PartitionId) -> Result<Vec<ProducerInfo>, ReadError> {
        self.active_producers(id).await
    }

    /// Returns the size of a partition's segments in bytes (DescribeLogDirs).
    ///
    /// # Errors
    /// As [`LogStore::read`].
    pub async fn log_size(self: &Rc<Self>, id: PartitionId) -> Result<u64, ReadError> {
        let partition = self.loaded(id).await?;
        self.with_log(&partition, |log, _| log.segments.size())
    }

    /// Answers DeleteRecords: moves the log start offset to `to` (`-1`: the high watermark). The new start is durable
    /// when the future resolves. Returns the log start offset, which is larger than `to` if it was before.
    ///
    /// # Errors
    /// As [`LogStore::read`]; `POLICY_VIOLATION` for a topic that is only compacted; `NOT_LEADER_OR_FOLLOWER`.
    pub async fn delete_records(self: &Rc<Self>, id: PartitionId, to: Offset) -> Result<Offset, ReadError> {
        self.move_log_start(id, to).await
    }

    /// Truncates the log to `to`. A batch that holds `to` is removed as a whole, so the log may end before `to`. The
    /// truncation is durable when the future resolves. Returns the new offsets.
    ///
    /// # Errors
    /// As [`LogStore::read`]; `OFFSET_OUT_OF_RANGE` if the log would end before its start.
    pub async fn truncate(self: &Rc<Self>, id: PartitionId, to: Offset) -> Result<EndOffsets, ReadError> {
        self.cut_log(id, to).await
    }

    /// Switches the counting of partition loads on or off.
    pub fn count_activity(&self, counted: bool) {
        self.activity.count(counted);
    }

    /// Returns the load of each partition since the last call. Partitions without load are left out.
    #[must_use]
    pub fn take_activity(&self) -> Vec<(PartitionId, PartitionLoad)> {
        self.activity.take()
    }

    /// Returns the times of the writes that appends wait for: group commits and direct writes.
    #[must_use]
    pub const fn write_times(&self) -> &WriteTimes {
        &self.write_times
    }

    /// Returns the store's counters.
    #[must_use]
    pub fn stats(&self) -> StoreStats {
        StoreStats {
            not_durable_bytes: self.pending.unsynced(),
            unflushed_bytes: self.pending.unflushed() as u64,
            cache_bytes: self.flushed_batches.bytes() as u64,
            open_files: self.files.open_len() as u64,
            uncleanable_partitions: self.cleaner.aside_len() as u64,
            ..self.counters.stats()
        }
    }

    /// Closes the store: refuses new appends, flushes everything, writes producer snapshots, cuts padding, and marks
    /// the journal as clean.
    ///
    /// # Errors
    /// The store is closed already, or an I/O error.
    pub async fn shutdown(self: &Rc<Self>) -> Result<(), StoreError> {
        self.close(None).await
    }

    /// As [`Self::shutdown`], but returns after `time` at the latest. Records that are not flushed by then stay in the
    /// journal, durable, and the next start reads them there. No flush begins in the last quarter of `time`. The
    /// process must end afterwards: writes in progress on a slow disk may be cut off, as by a crash.
    ///
    /// # Errors
    /// As [`Self::shutdown`].
    pub async fn shutdown_within(self: &Rc<Self>, time: Duration) -> Result<(), StoreError> {
        let store = self.clone();
        // This needs a task of its own: a timeout must not drop it halfway, because others may be waiting for
        // partitions that it has locked.
        let closing =
            self.rt.spawn(TaskGroup::Requests, "close the store", async move { store.close(Some(time / 4 * 3)).await });
        match select(pin!(closing), pin!(self.rt.sleep(time))).await {
            Either::Left((closed, _)) => closed,
            Either::Right(_) => self.stop_now(),
        }
    }

    /// Returns a partition for requests: `None` while the partition moves to another shard.
    fn partition(&self, id: PartitionId) -> Option<Rc<Partition>> {
        self.resident(id).filter(|partition| !partition.leaving.get())
    }

    /// Returns a partition for the journal and for flushes: also while it moves to another shard, until it has left.
    /// Without this, the move could wait for the journal, and the journal for a flush of the partition.
    fn resident(&self, id: PartitionId) -> Option<Rc<Partition>> {
        self.partitions.get(id)
    }
}
