//! The store's part in moving a partition to another disk of the same shard. The caller copies the files, and records the
//! switch.
//!
//! ```text
//! source        pause_compaction → flushed_segments        may_depart → depart
//! destination   prepare_arrival               hold_arrival                     expect_arrival → complete_arrival
//! ```
//! From `hold_arrival` on, appends go to the destination, where the partition counts as loading, and queue up in their order.
//! From `depart` on, reads wait there, too.

use crate::LogStore;
use crate::hand_over::Departed;
use crate::partition::{Partition, Phase};
use crate::types::{AppendError, PartitionSpec, ReadError, Role, StoreError};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::PartitionId;
use futures_util::future::LocalBoxFuture;
use std::rc::Rc;

/// The bytes in the segment files of a log that do not change any more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FlushedSegments {
    /// They may have changed if this number has: the log was compacted, truncated or loaded again.
    pub version: u64,
    /// The segments, oldest first.
    pub segments: Vec<FlushedSegment>,
}

/// One of [`FlushedSegments`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FlushedSegment {
    /// The offset that names its files.
    pub base: i64,
    /// The first so many bytes of its `.log` file are final.
    pub bytes: u64,
    /// All its files are complete.
    pub is_sealed: bool,
}

impl LogStore {
    /// Returns what a partition was assigned with.
    pub fn spec(&self, id: PartitionId) -> Option<PartitionSpec> {
        self.common.partitions.get(id).map(|partition| partition.spec.borrow().clone())
    }

    /// Returns the partitions of this store. The caller may pause between them.
    pub fn partition_ids(&self) -> impl Iterator<Item = PartitionId> {
        self.common.partitions.ids()
    }

    /// Returns true if a partition has [left](crate::PartitionLog::moves_away) this store lately.
    pub fn has_moved_away(&self, id: PartitionId) -> bool {
        self.common.partitions.has_moved_away(id)
    }

    /// Stops the store for good, because its disk has failed under another shard.
    pub fn abandon(&self) {
        self.common.lifecycle.abandon();
    }

    /// Keeps the cleaner away from a partition whose files are being copied; `None` ends that. One partition at a time.
    pub fn pause_compaction(&self, id: Option<PartitionId>) {
        if let Some(resumed) = self.storage.cleaner_queue.pause(id).and_then(|before| self.spec(before)) {
            self.storage.cleaner_queue.configured(resumed.id, resumed.config.compacted);
        }
    }

    /// Returns what can be copied of a partition while it is in use. Loads the partition if necessary.
    ///
    /// # Errors
    /// As [`crate::PartitionLog::read_local`].
    pub async fn flushed_segments(self: &Rc<Self>, id: PartitionId) -> Result<FlushedSegments, ReadError> {
        let partition = self.loader.loaded(id).await?;
        self.common.partitions.with_log(&partition, |log, _| {
            let flushed =
                log.segments.iter().filter(|segment| segment.is_on_disk() && segment.base < log.flushed_end());
            let segments = flushed.map(|segment| FlushedSegment {
                base: segment.base,
                bytes: log.flushed_size_of(segment.base).unwrap_or(0),
                is_sealed: segment.is_sealed() && !segment.is_rebuilding(),
            });
            FlushedSegments { version: log.segments.version(), segments: segments.collect() }
        })
    }

    /// Sets aside what an earlier replica of a partition has left in this store. Call this before [`Self::hold_arrival`].
    pub fn prepare_arrival(&self, id: PartitionId) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            self.refused.set_aside(id).await;
        })
    }

    /// Assigns a partition whose files are not here yet. It counts as loading until [`Self::complete_arrival`].
    ///
    /// # Panics
    /// If the store has the partition.
    pub fn hold_arrival(&self, spec: PartitionSpec) {
        assert!(!self.common.partitions.contains(spec.id), "{} arrives only once", spec.id);
        self.common.partitions.comes_back(spec.id);
        self.common.partitions.take_departed(spec.id);
        let partition = Rc::new(Partition::new(spec));
        partition.with_phase(|phase| *phase = Phase::Loading(Vec::new()));
        self.common.partitions.insert(partition);
    }

    /// Returns false while a leader has appends that the other replicas have not confirmed. Their producers and the hooks for
    /// their markers wait in this store.
    pub fn may_depart(&self, id: PartitionId) -> bool {
        self.common.partitions.get_active(id).is_some_and(|partition| {
            let is_replicated = partition.with(|log| log.ends().high_watermark == log.ends().log_end) == Some(true);
            partition.spec.borrow().role == Role::Follower || is_replicated && partition.pending_appends.is_empty()
        })
    }

    /// Writes all records of a partition to its segments, and removes it from this store. Requests that are under way get
    /// `NOT_LEADER_OR_FOLLOWER`, unless the log has accepted them.
    ///
    /// # Errors
    /// As [`Self::hand_over`]. The partition then stays in this store.
    pub fn depart(self: &Rc<Self>, id: PartitionId) -> LocalBoxFuture<'_, Result<Departed, StoreError>> {
        Box::pin(async move {
            let withdrawn = self.moves.withdraw(id).ok_or(StoreError::Refused(ErrorCode::UnknownTopicOrPartition))?;
            self.common.partitions.moves_away(id, self.common.rt.now());
            let departed = self.moves.hand_over(withdrawn).await;
            if departed.is_err() {
                self.common.partitions.comes_back(id);
            }
            departed
        })
    }

    /// Takes over the state of a [held](Self::hold_arrival) partition that its files do not have.
    pub fn expect_arrival(&self, departed: &Departed) {
        let id = departed.partition.id;
        self.moves.expect(id, departed.handed.clone());
        self.storage.high_watermarks.take(id);
        self.storage.high_watermarks.keep(id, departed.handed.high_watermark().unwrap_or(i64::MAX));
        self.storage.high_watermarks.note_change();
    }

    /// Makes that state durable, so that a load after a crash does not use that of an earlier replica on this disk. Returns
    /// false if the disk is full.
    pub fn checkpoint_arrival(&self) -> LocalBoxFuture<'_, bool> {
        Box::pin(async move { self.storage.high_watermarks.write().await && self.storage.lists.try_write().await })
    }

    /// Loads a held partition, whose directory is in place now.
    pub fn complete_arrival(self: &Rc<Self>, id: PartitionId) {
        if let Some(partition) = self.common.partitions.get(id) {
            self.storage.cleaner_queue.configured(id, partition.spec.borrow().config.compacted);
            self.loader.spawn_load(partition);
        }
    }

    /// Removes a held partition, whose move has failed. Returns its newest spec.
    pub fn cancel_arrival(&self, id: PartitionId) -> Option<PartitionSpec> {
        let partition = self.common.partitions.remove(id)?;
        self.common.partitions.moves_away(id, self.common.rt.now());
        self.forget_state(id);
        // Not `NOT_LEADER_OR_FOLLOWER`, after which the records may be in the log.
        let refusal = AppendError::new(ErrorCode::KafkaStorageError, "the move to another disk has failed");
        if let Phase::Loading(queued) = partition.with_phase(|phase| std::mem::replace(phase, Phase::Deleted)) {
            queued.into_iter().for_each(|append| append.sender.send(Err(refusal.clone())));
        }
        partition.changed.notify_all();
        Some(partition.spec.borrow().clone())
    }

    /// Removes the directory of a partition that another disk has now.
    ///
    /// # Errors
    /// An I/O error.
    pub fn remove_departed<'a>(
        self: &'a Rc<Self>,
        departed: &'a Departed,
    ) -> LocalBoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            self.forget_state(departed.partition.id);
            self.storage.directories.remove_dir_of(&departed.partition, &departed.invalidated).await
        })
    }

    fn forget_state(&self, id: PartitionId) {
        self.moves.move_is_over(id);
        self.storage.cleaner_queue.forget(id);
        self.contents.forget_flushes(id);
        self.storage.states.forget(id);
        self.storage.lists.forget(id);
        self.storage.damage.forget(id);
        self.storage.high_watermarks.take(id);
        self.storage.high_watermarks.note_change();
    }
}
