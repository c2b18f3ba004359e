//! Removal of records: DeleteRecords, truncation and compaction.

use crate::LogStore;
use crate::types::{CleanerOptions, CompactionState, EndOffsets, ReadError};
use coreline_formats::ids::{Offset, PartitionId};
use coreline_io::Runtime;
use std::rc::Rc;

impl<R: Runtime> LogStore<R> {
    /// Changes how this shard compacts, from the next cleaning on.
    pub fn configure_cleaner(&self, options: CleanerOptions) {
        self.compactor.configure(options);
    }

    /// Answers DeleteRecords: moves the log start offset to `to` (`-1`: the high watermark). The new start is durable
    /// when the future resolves. Returns the log start offset, which is larger than `to` if it was before.
    ///
    /// # Errors
    /// As [`LogStore::read`]; `POLICY_VIOLATION` for a topic that is only compacted; `NOT_LEADER_OR_FOLLOWER`.
    pub async fn delete_records(self: &Rc<Self>, id: PartitionId, to: Offset) -> Result<Offset, ReadError> {
        self.retention.delete_records(id, to).await
    }

    /// Truncates the log to `to`. A batch that holds `to` is removed as a whole, so the log may end before `to`. The
    /// truncation is durable when the future resolves. Returns the new offsets.
    ///
    /// # Errors
    /// As [`LogStore::read`]; `OFFSET_OUT_OF_RANGE` if the log would end before its start.
    pub async fn truncate(self: &Rc<Self>, id: PartitionId, to: Offset) -> Result<EndOffsets, ReadError> {
        self.truncation.truncate(id, to).await
    }

    /// Returns the offset up to which a partition was compacted, if that is known in memory.
    #[must_use]
    pub fn compacted_end(&self, id: PartitionId) -> Option<Offset> {
        self.partitions.get_active(id)?.with(|log| log.compacted_end()).flatten().map(Offset)
    }

    /// Requests the compaction of a partition. Returns before the compaction is done: [`LogStore::compaction_state`]
    /// tells how far it is.
    ///
    /// # Errors
    /// As [`LogStore::read`]; `POLICY_VIOLATION` if the topic is not compacted.
    pub async fn compact_now(self: &Rc<Self>, id: PartitionId) -> Result<CompactionState, ReadError> {
        self.compactor.compact_now(id).await
    }

    /// Returns how far the compaction of a partition is.
    ///
    /// # Errors
    /// As [`LogStore::read`].
    pub async fn compaction_state(self: &Rc<Self>, id: PartitionId) -> Result<CompactionState, ReadError> {
        self.compactor.compaction_state(id).await
    }
}
