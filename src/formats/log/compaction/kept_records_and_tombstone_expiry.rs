//! Decides which records and which empty batches a cleaning keeps, and how long tombstones stay.

use super::OffsetMap;
use super::batch_cleaner::RawRecord;
use crate::ids::ProducerId;
use crate::log::batch::RecordBatchHeader;
use crate::log::leader_epochs::LeaderEpochs;
use std::collections::HashMap;

/// Decides which records stay. The same for all batches of a cleaning.
#[derive(Debug)]
pub struct Retention<'a> {
    /// The last offset of each key in the dirty part.
    pub map: &'a OffsetMap,
    /// The map covers offsets below this one; later records stay.
    pub mapped_end: i64,
    /// The first uncleanable offset. The batch that ends directly before it stays, without records if necessary.
    pub upper_bound: i64,
    /// Wall-clock time in milliseconds when the cleaning began.
    pub now_ms: i64,
    /// `delete.retention.ms`.
    pub delete_retention_ms: i64,
    /// True if all replicas of the partition are in sync. Otherwise tombstones and markers stay beyond their delete
    /// horizon: a replica that never gets them keeps the deleted keys, and takes the next marker of a producer for the
    /// outcome of its earlier transaction.
    pub all_in_sync: bool,
    /// The last offset of the newest batch of each active producer. That batch stays, without records if necessary, so
    /// that a load can read the producer's sequence and epoch from the log.
    ///
    /// Markers tell a load nothing once they have no record. Coordinators write batches without sequences, and a group that
    /// commits offsets in transactions goes on with one producer epoch for months: its markers must not stay for that.
    pub last_records: &'a HashMap<ProducerId, i64>,
    /// The leader epochs of the log. The first batch of each stays, without records if necessary: a new replica learns
    /// from the batches where an epoch began, and shows others where their logs part from it.
    ///
    /// ```text
    /// leader        epoch 1: 0..=49   epoch 2: 50..=79, of which compaction has removed 51..=69
    /// new replica   without batch 50, it would take 70 for the start of epoch 2
    /// old leader    epoch 1: 0..=59, the last ten of which nobody else has: it would keep them if the new one led next
    /// ```
    pub epochs: &'a LeaderEpochs,
}

impl Retention<'_> {
    /// True if the record stays: the last one of its key, and no tombstone whose delete horizon has passed.
    pub(super) fn retains(&self, header: &RecordBatchHeader, record: &RawRecord<'_>) -> bool {
        if header.is_control() || record.offset >= self.mapped_end {
            return true;
        }
        let Some(key) = record.key else { return false };
        let latest = self.map.get(key).is_none_or(|last| record.offset >= last);
        latest && (record.has_value || !self.is_past_horizon(header))
    }

    /// True if the batch's tombstones or marker may go.
    pub fn is_past_horizon(&self, header: &RecordBatchHeader) -> bool {
        self.all_in_sync && header.delete_horizon_ms().is_some_and(|horizon| horizon <= self.now_ms)
    }

    /// Returns the time from which on the batch's tombstones or marker may go: `delete.retention.ms` after this cleaning.
    /// `None` if the batch needs no such time, or has one already.
    pub(super) fn new_horizon_ms(
        &self,
        header: &RecordBatchHeader,
        has_tombstones: bool,
        is_idle_marker: bool,
    ) -> Option<i64> {
        // After the end of the map an earlier value of the deleted key may survive this cleaning, so the delete horizon
        // is not set yet.
        let deletes = has_tombstones && header.next_offset().0 <= self.mapped_end;
        let is_due = (deletes || is_idle_marker) && header.delete_horizon_ms().is_none();
        is_due.then(|| self.now_ms.saturating_add(self.delete_retention_ms))
    }

    /// True if the batch is the newest one of an active producer.
    pub(super) fn is_last_of_producer(&self, header: &RecordBatchHeader) -> bool {
        header.is_idempotent() && self.last_records.get(&header.producer_id) == Some(&header.last_offset().0)
    }

    /// True if the batch stays even without records.
    pub(super) fn retains_empty(&self, header: &RecordBatchHeader) -> bool {
        let begins_epoch = self.epochs.entries().binary_search_by_key(&header.base_offset, |epoch| epoch.start).is_ok();
        begins_epoch || header.next_offset().0 == self.upper_bound || self.is_last_of_producer(header)
    }
}
