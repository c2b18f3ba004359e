//! Compaction on request: compacts one partition as soon as possible, whatever its dirty ratio, up to the high
//! watermark at the time of the request.
//!
//! The active segment is rolled for this: at once if no appends are in progress, else before the next batch. As in
//! every cleaning, records that are younger than `min.compaction.lag.ms` or belong to an open transaction stay
//! unchanged.

use crate::compaction::{CleanError, Compactor};
use crate::partition::{Log, Partition, Segment};
use crate::reads::list_offsets::check_end_is_known;
use crate::types::{CompactionState, EndOffsets, ReadError, Role};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{Offset, PartitionId};
use coreline_formats::log::compaction::Assessment;
use coreline_formats::log::log_config::LogConfig;
use std::rc::Rc;
use std::time::Duration;

/// If appends or other replicas keep the cleaner from taking the active segment: milliseconds until it checks the partition
/// again.
const RECHECK_MS: i64 = 100;

impl Compactor {
    /// See [`crate::PartitionLog::compact_now`].
    pub(crate) async fn compact_now(self: &Rc<Self>, id: PartitionId) -> Result<CompactionState, ReadError> {
        let partition = self.loader.loaded(id).await?;
        if !partition.spec.borrow().config.compacted {
            let message = format!("{}: cleanup.policy does not include compact", partition.dir_name());
            return Err(ReadError::new(ErrorCode::PolicyViolation, message));
        }
        let _ = self.checkpoint(&partition).await;
        if partition.spec.borrow().role != Role::Follower {
            self.common.partitions.with_log(&partition, |log, _| check_end_is_known(log))??;
        }
        let high_watermark = self.common.partitions.with_log(&partition, |log, _| log.ends().high_watermark.0)?;
        self.storage.cleaner_queue.request(id, high_watermark);
        // There is no `await` since the request was stored. So the caller learns the end offset that the compaction
        // will reach, not a later one.
        self.compaction_state_now(&partition)
    }

    /// See [`crate::PartitionLog::compaction_state`].
    pub(crate) async fn compaction_state(self: &Rc<Self>, id: PartitionId) -> Result<CompactionState, ReadError> {
        let partition = self.loader.loaded(id).await?;
        // Read the checkpoint file into memory, because `compaction_state_now` reads no files.
        let _ = self.checkpoint(&partition).await;
        self.compaction_state_now(&partition)
    }

    fn compaction_state_now(&self, partition: &Partition) -> Result<CompactionState, ReadError> {
        let pending = self.storage.cleaner_queue.request_of(partition.id).is_some();
        let failure = self.storage.cleaner_queue.failure_of(partition.id);
        self.common.partitions.with_log(partition, |log, _| {
            let EndOffsets { log_start, high_watermark, .. } = log.ends();
            let compacted_end = Offset(log.compacted_end().unwrap_or(0)).max(log_start);
            CompactionState { pending, log_start, compacted_end, high_watermark, failure }
        })
    }

    /// Returns the time until the first requested compaction is due.
    pub(super) fn until_next_request(&self) -> Option<Duration> {
        let first = self.storage.cleaner_queue.next_request_due()?;
        Some(Duration::from_millis(u64::try_from(first.saturating_sub(self.common.rt.wall_ms())).unwrap_or(0)))
    }

    /// Determines what can be cleaned in a partition. If a compaction was requested, it is cleaned at least once, even
    /// without dirty bytes.
    pub(super) async fn assess_with_request(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        config: &LogConfig,
    ) -> Result<(Assessment, u64), CleanError> {
        let asked = self.storage.cleaner_queue.request_of(partition.id);
        let Some(target) = asked else { return self.assess_with_deadline(partition, config).await };
        if !partition.is_ready() {
            self.loader.load(partition).await.map_err(|e| CleanError::Later(e.message))?;
        }
        let closed = self.close_before(partition, target).await?;
        let (mut found, generation) = self.assess_partition(partition, config).await?;
        let reached = found.first_dirty >= target || found.dirty_bytes == 0;
        // Tombstones may have expired in the clean part. But a cleaning must not end before the last one did.
        let has_clean_part = found.clean_bytes > 0 && found.first_uncleanable >= found.first_dirty;
        if !reached || closed && has_clean_part && self.storage.cleaner_queue.owes_cleaning(partition.id) {
            found.wanted = true;
        } else if closed {
            self.storage.cleaner_queue.complete_request(partition.id, target);
        } else {
            let again = self.common.rt.wall_ms() + RECHECK_MS;
            found.look_again_ms = Some(found.look_again_ms.map_or(again, |at| at.min(again)));
        }
        Ok((found, generation))
    }

    /// Rolls the active segment if it holds offsets below `target`. Returns false if the cleaner cannot take all segments
    /// with such offsets yet: one of them ends with the next batch, or in-sync replicas lack its last records.
    async fn close_before(self: &Rc<Self>, partition: &Rc<Partition>, target: i64) -> Result<bool, CleanError> {
        let open = partition.with(|log| log.segments.close_before(target).then_some(log.end()));
        if let Some(end) = open.ok_or(CleanError::Changed)? {
            self.storage.segments.roll_at(partition, end).await.map_err(|e| self.clean_failed(&e))?;
        }
        let is_closed = |log: &mut Log| {
            let EndOffsets { high_watermark, log_end, .. } = log.ends();
            // The log may have been truncated since the request.
            let target = target.min(log_end.0);
            let (before, after) = log.segments.split_at(log.segments.partition_point(|s| s.base < target));
            before.iter().all(Segment::is_sealed) && after.first().is_some_and(|next| next.base <= high_watermark.0)
        };
        partition.with(is_closed).ok_or(CleanError::Changed)
    }
}
