//! The cleaner's queue: which partitions it must check and when, which it cannot clean, and for which a compaction was
//! requested. Commits and flushes add to it; [`crate::compaction`] serves it.

use crate::failing_partitions::FailingPartitions;
use coreline_formats::ids::PartitionId;
use coreline_io::sync::Notify;
use coreline_jobs::{Jobs, Kind};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};

/// A requested compaction.
#[derive(Debug, Default)]
struct Request {
    /// The offset that it must reach.
    target: i64,
    /// Why it has found no space.
    obstacle: Option<String>,
    /// A cleaning has begun since the request.
    has_begun: bool,
    /// Such a cleaning has succeeded.
    has_run: bool,
}

/// The work of a shard's cleaner.
#[derive(Debug)]
pub(crate) struct CleanerQueue {
    /// Partitions to check, with the earliest time of the check: wall clock, milliseconds.
    due: RefCell<BTreeMap<PartitionId, i64>>,
    /// Partitions that cannot be cleaned, and why.
    uncleanable: RefCell<BTreeMap<PartitionId, String>>,
    requested: RefCell<BTreeMap<PartitionId, Request>>,
    /// When the cleaner last rolled the active segment of a partition for its deadline.
    pub(crate) rolled_ms: RefCell<BTreeMap<PartitionId, i64>>,
    wake: Rc<Notify>,
    /// The partition that is being cleaned.
    cleaning: Cell<Option<PartitionId>>,
    cleaned: Notify,
    /// The partition that is not scheduled, because its files are being copied.
    paused: Cell<Option<PartitionId>>,
    /// Partitions whose cleaning must not begin while their token lives.
    deferred: RefCell<BTreeMap<PartitionId, Weak<()>>>,
    /// The swap of a cleaned segment waits for free space on the disk, possibly forever.
    waits_for_space: Cell<bool>,
    /// The partitions whose last cleaning has failed.
    pub(crate) failing: FailingPartitions,
}

impl CleanerQueue {
    pub(crate) fn new(jobs: &Jobs) -> Self {
        Self {
            due: RefCell::default(),
            uncleanable: RefCell::default(),
            requested: RefCell::default(),
            rolled_ms: RefCell::default(),
            wake: Rc::default(),
            cleaning: Cell::default(),
            cleaned: Notify::default(),
            paused: Cell::default(),
            deferred: RefCell::default(),
            waits_for_space: Cell::default(),
            failing: FailingPartitions::new(jobs, Kind::Compaction),
        }
    }

    /// Schedules a check of a partition for the next round.
    pub(crate) fn mark(&self, id: PartitionId) {
        self.mark_at(id, i64::MIN);
    }

    pub(crate) fn mark_at(&self, id: PartitionId, not_before_ms: i64) {
        if self.uncleanable.borrow().contains_key(&id) || self.paused.get() == Some(id) {
            return;
        }
        let mut due = self.due.borrow_mut();
        let at = due.entry(id).or_insert(i64::MAX);
        *at = not_before_ms.min(*at);
        drop(due);
        self.wake.notify_all();
    }

    /// Schedules the next check of a partition for this time, even if an earlier one was scheduled.
    pub(crate) fn postpone(&self, id: PartitionId, not_before_ms: i64) {
        self.due.borrow_mut().remove(&id);
        self.mark_at(id, not_before_ms);
    }

    /// See [`crate::LogStore::pause_compaction`]. Returns the partition that was paused until now.
    pub(crate) fn pause(&self, id: Option<PartitionId>) -> Option<PartitionId> {
        if let Some(id) = id {
            self.due.borrow_mut().remove(&id);
        }
        self.paused.replace(id)
    }

    /// See [`crate::PartitionLog::defer_compaction`].
    pub(crate) fn defer(&self, id: PartitionId) -> Rc<()> {
        let mut deferred = self.deferred.borrow_mut();
        let token = deferred.get(&id).and_then(Weak::upgrade).unwrap_or_default();
        deferred.insert(id, Rc::downgrade(&token));
        token
    }

    pub(crate) fn is_deferred(&self, id: PartitionId) -> bool {
        self.deferred.borrow().get(&id).is_some_and(|token| token.strong_count() > 0)
    }

    /// Forgets that a partition could not be cleaned, and schedules a check for the next round.
    pub(crate) fn try_again(&self, id: PartitionId) {
        self.uncleanable.borrow_mut().remove(&id);
        self.failing.forget(id);
        self.mark(id);
    }

    /// Removes a compaction request that is fulfilled up to `target`. A newer request with a higher target stays.
    pub(crate) fn complete_request(&self, id: PartitionId, target: i64) {
        let mut requested = self.requested.borrow_mut();
        if requested.get(&id).is_some_and(|request| request.target <= target) {
            requested.remove(&id);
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
        self.uncleanable.borrow_mut().remove(&id);
        self.requested.borrow_mut().remove(&id);
        self.rolled_ms.borrow_mut().remove(&id);
        self.deferred.borrow_mut().remove(&id);
        self.failing.forget(id);
    }

    /// Schedules a check of a partition with new settings. It may have been set aside under the old ones.
    pub(crate) fn configured(&self, id: PartitionId, compacted: bool) {
        if compacted { self.try_again(id) } else { self.forget(id) }
    }

    pub(crate) fn uncleanable_len(&self) -> usize {
        self.uncleanable.borrow().len()
    }

    /// Returns at most `most` of the partitions that cannot be cleaned.
    pub(crate) fn uncleanable_ids(&self, most: usize) -> Vec<PartitionId> {
        self.uncleanable.borrow().keys().take(most).copied().collect()
    }

    /// Returns the number of partitions that are scheduled for a check.
    pub(crate) fn waiting_len(&self) -> usize {
        self.due.borrow().len()
    }

    /// Removes the partitions that are due from the schedule and returns them.
    pub(crate) fn take_due(&self, now_ms: i64) -> Vec<PartitionId> {
        let mut due = self.due.borrow_mut();
        let ids: Vec<PartitionId> = due.iter().filter(|(_, at)| **at <= now_ms).map(|(id, _)| *id).collect();
        due.retain(|_, at| *at > now_ms);
        ids
    }

    pub(crate) fn next_due(&self) -> Option<i64> {
        self.due.borrow().values().copied().min()
    }

    /// Wakes the cleaner, so that it checks what is due and whether the store is closing.
    pub(crate) fn wake(&self) {
        self.wake.notify_all();
    }

    /// Returns the notification that the cleaner waits for.
    pub(crate) fn wakeup(&self) -> &Rc<Notify> {
        &self.wake
    }

    /// Requests a compaction that reaches `target`.
    pub(crate) fn request(&self, id: PartitionId, target: i64) {
        self.requested.borrow_mut().insert(id, Request { target, ..Request::default() });
        self.try_again(id);
    }

    /// Returns the offset that a requested compaction must reach.
    pub(crate) fn request_of(&self, id: PartitionId) -> Option<i64> {
        self.requested.borrow().get(&id).map(|request| request.target)
    }

    /// Returns true if a request has had no cleaning of its own yet.
    pub(crate) fn owes_cleaning(&self, id: PartitionId) -> bool {
        self.requested.borrow().get(&id).is_some_and(|request| !request.has_run)
    }

    /// Notes that a cleaning has succeeded.
    pub(crate) fn has_cleaned(&self, id: PartitionId) {
        self.requested.borrow_mut().entry(id).and_modify(|request| request.has_run = request.has_begun);
        self.failing.forget(id);
    }

    /// Lets a request count as failed until a retry succeeds.
    pub(crate) fn obstruct_request(&self, id: PartitionId, why: &str) {
        self.requested.borrow_mut().entry(id).and_modify(|request| request.obstacle = Some(why.to_owned()));
    }

    pub(crate) fn cancel_request(&self, id: PartitionId) {
        self.requested.borrow_mut().remove(&id);
    }

    /// Returns when the first requested compaction is due: wall clock, milliseconds.
    pub(crate) fn next_request_due(&self) -> Option<i64> {
        let due = self.due.borrow();
        self.requested.borrow().keys().filter_map(|id| due.get(id)).min().copied()
    }

    /// Takes a partition off the schedule until [`Self::try_again`].
    pub(crate) fn mark_uncleanable(&self, id: PartitionId, why: String) {
        self.due.borrow_mut().remove(&id);
        self.uncleanable.borrow_mut().insert(id, why);
    }

    /// Returns why a partition cannot be cleaned.
    pub(crate) fn failure_of(&self, id: PartitionId) -> Option<String> {
        self.uncleanable.borrow().get(&id).cloned().or_else(|| self.requested.borrow().get(&id)?.obstacle.clone())
    }

    pub(crate) fn begin_cleaning(&self, id: PartitionId) {
        assert_eq!(self.cleaning.replace(Some(id)), None, "one partition is cleaned at a time");
        self.requested.borrow_mut().entry(id).and_modify(|request| request.has_begun = true);
    }

    pub(crate) fn end_cleaning(&self) {
        self.cleaning.set(None);
        self.cleaned.notify_all();
    }

    /// Returns true while the swap of a cleaned segment waits for free space.
    pub(crate) fn is_stuck(&self) -> bool {
        self.waits_for_space.get()
    }

    pub(crate) fn set_stuck(&self, is_stuck: bool) {
        self.waits_for_space.set(is_stuck);
    }
}
