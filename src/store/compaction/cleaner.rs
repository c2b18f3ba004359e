//! The cleaner's state: which partitions it must check and when, which it cannot clean, and for which a compaction was
//! requested.

use crate::types::CleanerOptions;
use coreline_io::Monotonic;
use coreline_io::sync::Notify;
use coreline_pure::ids::PartitionId;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

/// The state of a shard's cleaner.
#[derive(Debug)]
pub(crate) struct Cleaner {
    pub(super) options: RefCell<CleanerOptions>,
    /// Partitions to check, with the earliest time of the check: wall clock, milliseconds.
    pub(super) due: RefCell<BTreeMap<PartitionId, i64>>,
    /// Partitions that cannot be cleaned, and why.
    pub(super) aside: RefCell<BTreeMap<PartitionId, String>>,
    /// Partitions for which a compaction was requested, with the offset that it must reach.
    pub(super) asked: RefCell<BTreeMap<PartitionId, i64>>,
    pub(super) wake: Notify,
    /// The partition that is being cleaned.
    pub(super) cleaning: Cell<Option<PartitionId>>,
    pub(super) cleaned: Notify,
    /// The swap of a cleaned segment waits for free space on the disk, possibly forever.
    pub(super) waits_for_room: Cell<bool>,
    /// When the throttle allows the next read or write.
    pub(super) free_at: Cell<Monotonic>,
}

impl Cleaner {
    pub(crate) fn new(options: CleanerOptions) -> Self {
        Self {
            options: RefCell::new(options),
            due: RefCell::default(),
            aside: RefCell::default(),
            asked: RefCell::default(),
            wake: Notify::default(),
            cleaning: Cell::new(None),
            cleaned: Notify::default(),
            waits_for_room: Cell::new(false),
            free_at: Cell::default(),
        }
    }

    /// Schedules a check of a partition for the next round.
    pub(crate) fn mark(&self, id: PartitionId) {
        self.mark_at(id, i64::MIN);
    }

    pub(super) fn mark_at(&self, id: PartitionId, not_before_ms: i64) {
        if self.aside.borrow().contains_key(&id) {
            return;
        }
        let mut due = self.due.borrow_mut();
        let at = due.entry(id).or_insert(i64::MAX);
        *at = not_before_ms.min(*at);
        drop(due);
        self.wake.notify_all();
    }

    /// Schedules the next check of a partition for this time, even if an earlier one was scheduled.
    pub(super) fn put_off(&self, id: PartitionId, not_before_ms: i64) {
        self.due.borrow_mut().remove(&id);
        self.mark_at(id, not_before_ms);
    }

    /// Forgets that a partition could not be cleaned, and schedules a check for the next round.
    pub(crate) fn try_again(&self, id: PartitionId) {
        self.aside.borrow_mut().remove(&id);
        self.mark(id);
    }

    /// Removes a compaction request that is fulfilled up to `target`. A newer request with a higher target stays.
    pub(super) fn forget_wish(&self, id: PartitionId, target: i64) {
        let mut asked = self.asked.borrow_mut();
        if asked.get(&id).is_some_and(|wanted| *wanted <= target) {
            asked.remove(&id);
        }
    }

    /// Returns true while a partition is being cleaned.
    pub(crate) fn is_cleaning(&self, id: PartitionId) -> bool {
        self.cleaning.get() == Some(id)
    }

    /// Waits until the cleaner writes no more files of a partition that left this shard, then forgets the partition.
    pub(crate) async fn has_left(&self, id: PartitionId) {
        while self.is_cleaning(id) {
            self.cleaned.notified().await;
        }
        self.forget(id);
    }

    /// Forgets a partition that is deleted, has left this shard, or is not compacted any more.
    pub(crate) fn forget(&self, id: PartitionId) {
        self.due.borrow_mut().remove(&id);
        self.aside.borrow_mut().remove(&id);
        self.asked.borrow_mut().remove(&id);
    }

    /// Schedules a check of a partition with new settings. It may have been set aside under the old ones.
    pub(crate) fn configured(&self, id: PartitionId, compacted: bool) {
        if compacted { self.try_again(id) } else { self.forget(id) }
    }

    pub(crate) fn aside_len(&self) -> usize {
        self.aside.borrow().len()
    }

    /// Returns at most `most` of the partitions that cannot be cleaned.
    pub(crate) fn aside_ids(&self, most: usize) -> Vec<PartitionId> {
        self.aside.borrow().keys().take(most).copied().collect()
    }

    /// Returns the number of partitions that are scheduled for a check.
    pub(crate) fn waiting_len(&self) -> usize {
        self.due.borrow().len()
    }

    /// Removes the partitions that are due from the schedule and returns them.
    pub(super) fn take_due(&self, now_ms: i64) -> Vec<PartitionId> {
        let mut due = self.due.borrow_mut();
        let ids: Vec<PartitionId> = due.iter().filter(|(_, at)| **at <= now_ms).map(|(id, _)| *id).collect();
        due.retain(|_, at| *at > now_ms);
        ids
    }

    pub(super) fn next_due(&self) -> Option<i64> {
        self.due.borrow().values().copied().min()
    }

    /// Changes the cleaner's options. Rate and backoff apply at once, buffer sizes from the next cleaning on.
    pub(crate) fn configure(&self, options: CleanerOptions) {
        self.options.replace(options);
        self.wake.notify_all();
    }

    /// Wakes the cleaner, so that it checks what is due and whether the store is closing.
    pub(crate) fn wake(&self) {
        self.wake.notify_all();
    }
}
