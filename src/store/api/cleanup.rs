//! Removal of records: DeleteRecords, truncation and compaction.

use super::disk_failure_alarm::Patience;
use super::log::PartitionLog;
use crate::LogStore;
use crate::types::{CleanerOptions, CompactionState, DoubtHook, EndOffsets, ReadError};
use coreline_formats::ids::Offset;
use coreline_formats::log::retention::Policy;
use coreline_formats::protocol::compact_topic::JournalErasure;
use futures_util::future::LocalBoxFuture;
use std::time::Duration;

impl<'a> PartitionLog<'a> {
    /// Answers DeleteRecords: moves the log start offset to `to` (`-1`: the high watermark). The new start is durable
    /// when the future resolves. Returns the log start offset, which is larger than `to` if it was before.
    ///
    /// # Errors
    /// As [`Self::read_local`]; `POLICY_VIOLATION` for a topic that is only compacted; `NOT_LEADER_OR_FOLLOWER`.
    pub fn delete_local_records(self, to: Offset) -> LocalBoxFuture<'a, Result<Offset, ReadError>> {
        Box::pin(self.wait(Patience::UntilOffline, move |store, id| store.retention.delete_records(id, to)))
    }

    /// Returns the offset before which `policy` would delete the records now. It may be before the log start.
    ///
    /// # Errors
    /// As [`Self::read_local`].
    pub async fn local_expired_before(self, policy: Policy) -> Result<Offset, ReadError> {
        self.wait(Patience::UntilHung, |store, id| store.retention.expired_before(id, policy)).await
    }

    /// Truncates the log to `to`. A batch that holds `to` is removed as a whole, so the log may end before `to`. The
    /// truncation is durable when the future resolves. Returns the new offsets.
    ///
    /// # Errors
    /// As [`Self::read_local`]; `OFFSET_OUT_OF_RANGE` if the log would end before its start.
    pub fn truncate(self, to: Offset) -> LocalBoxFuture<'a, Result<EndOffsets, ReadError>> {
        Box::pin(self.wait(Patience::UntilOffline, move |store, id| store.truncation.truncate(id, to)))
    }

    /// Returns the offset up to which a partition was compacted, if that is known in memory.
    pub fn compacted_end(self) -> Option<Offset> {
        self.with(|store, id| {
            store.common.partitions.get_active(id)?.with(|log| log.compacted_end()).flatten().map(Offset)
        })
    }

    /// Requests the compaction of a partition. Returns before the compaction is done: [`PartitionLog::compaction_state`]
    /// tells how far it is.
    ///
    /// # Errors
    /// As [`Self::read_local`]; `POLICY_VIOLATION` if the topic is not compacted.
    pub fn compact_now(self) -> LocalBoxFuture<'a, Result<CompactionState, ReadError>> {
        Box::pin(self.wait(Patience::UntilOffline, move |store, id| store.compactor.compact_now(id)))
    }

    /// Returns how far the compaction of a partition is.
    ///
    /// # Errors
    /// As [`Self::read_local`].
    pub async fn compaction_state(self) -> Result<CompactionState, ReadError> {
        self.wait(Patience::UntilOffline, |store, id| store.compactor.compaction_state(id)).await
    }
}

impl LogStore {
    /// Pauses the retention of partitions whose leadership is in doubt. Their settings may be outdated, and the other replicas
    /// would take over their log start if they led again. Only the first call has an effect.
    pub fn pause_retention_in_doubt(&self, hook: DoubtHook) {
        self.retention.pause_in_doubt(hook);
    }

    /// Begins to overwrite all that the journal holds now. Its records are flushed to segments first.
    pub fn erase_journal(&self) {
        self.commits.erase_journal();
    }

    /// Returns how far the last [`Self::erase_journal`] is.
    pub fn journal_erasure(&self) -> JournalErasure {
        self.commits.journal_erasure()
    }

    /// From now on, overwrites the journal soon after a partition is deleted or has left. It does so once for the
    /// deletions of earlier processes, too.
    pub fn erase_journal_after_deletions(&self) {
        self.commits.erase_journal_after_deletions();
    }

    /// Refuses records from now on while the disk has less free space than `reserve_of` returns for its size.
    pub fn keep_free(&self, reserve_of: impl Fn(u64) -> u64 + 'static) {
        self.storage.space.start(Box::new(reserve_of));
    }

    /// Sets `producer.id.expiration.check.interval.ms`.
    pub fn expire_producers_every(&self, interval: Duration) {
        self.retention.producer_check_interval.set(interval);
    }

    /// Changes how this shard compacts, from the next cleaning on.
    pub fn configure_cleaner(&self, options: CleanerOptions) {
        self.compactor.configure(options);
    }
}
