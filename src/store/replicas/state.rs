//! What a shard remembers of replicated partitions besides their logs: the high watermarks of those that are not
//! loaded, which logs are being truncated, and which are damaged.

use coreline_io::Monotonic;
use coreline_io::sync::{Notify, Semaphore};
use coreline_pure::id_map::IdMap;
use coreline_pure::ids::{LeaderEpoch, PartitionId, PartitionIndex, TopicId};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// How long a partition that has moved away is remembered. By then, all cores have the metadata without it, and requests
/// that were under way are answered.
const MOVED_KEPT: Duration = Duration::from_secs(600);

#[derive(Debug)]
pub(crate) struct Replicas {
    /// High watermarks of partitions that are not loaded; `i64::MAX` if the log was the only one until then.
    unloaded: RefCell<IdMap<i64>>,
    /// Offsets from which on a high watermark does not prove that the log must have the records: they were not synced, or
    /// a truncation is about to remove them. The next load ends the limit.
    proof_limits: RefCell<IdMap<i64>>,
    /// Before which offsets all replicas that may lead next have deleted the records, and the leader epoch in which
    /// that became known. Only of partitions that this broker leads.
    pub(super) low_watermarks: RefCell<IdMap<(LeaderEpoch, i64)>>,
    /// A high watermark has changed since the last checkpoint.
    pub(super) has_changed: Cell<bool>,
    /// Notified when `has_changed` becomes true, and when the store stops.
    pub(super) wake: Notify,
    /// Held while a checkpoint is written.
    pub(super) writing: Rc<Semaphore>,
    /// The directory of the checkpoints exists durably.
    pub(super) has_directory: Cell<bool>,
    /// The last checkpoint could not be written.
    pub(super) has_failed: Cell<bool>,
    /// Partitions with a [`Turn`].
    taken: RefCell<BTreeSet<PartitionId>>,
    given_back: Notify,
    /// Partitions whose files are damaged. True if nothing may load them until the files are set aside, and no leader may
    /// count on those that are in use.
    damaged: RefCell<BTreeMap<PartitionId, bool>>,
    /// Notified when there is a new one, or a read of another partition has failed.
    pub(super) damage: Notify,
    /// Loaded partitions of which a read has failed.
    pub(super) failed_reads: RefCell<BTreeMap<PartitionId, FailedRead>>,
    /// Partitions whose files were set aside since the start.
    pub(super) replaced: RefCell<BTreeSet<PartitionId>>,
    /// Partitions that were here, and that only other brokers have by now, with the time when they left.
    moved_away: RefCell<BTreeMap<PartitionId, Monotonic>>,
}

/// A failed read of a log in use.
#[derive(Clone, Copy, Debug)]
pub(super) struct FailedRead {
    /// An offset in the segment.
    pub(super) offset: i64,
    pub(super) at: Monotonic,
    /// Since when a follower has been stuck here.
    pub(super) stuck_since: Option<Monotonic>,
}

/// The right to remove batches from the end of a log, or all of them. Only one task at a time has it.
#[derive(Debug)]
#[must_use = "it ends when it is dropped"]
pub(crate) struct Turn<'a> {
    replicas: &'a Replicas,
    id: PartitionId,
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.replicas.taken.borrow_mut().remove(&self.id);
        self.replicas.given_back.notify_all();
    }
}

impl Replicas {
    /// Takes over the high watermarks of the checkpoints, and how far those of unsynced logs were synced.
    pub(super) fn new(found: IdMap<i64>, synced: IdMap<i64>) -> Self {
        Self {
            unloaded: RefCell::new(found),
            proof_limits: RefCell::new(synced),
            low_watermarks: RefCell::default(),
            has_changed: Cell::new(false),
            wake: Notify::default(),
            writing: Semaphore::new(1),
            has_directory: Cell::new(false),
            has_failed: Cell::new(false),
            taken: RefCell::default(),
            given_back: Notify::default(),
            damaged: RefCell::default(),
            damage: Notify::default(),
            failed_reads: RefCell::default(),
            replaced: RefCell::default(),
            moved_away: RefCell::default(),
        }
    }

    /// Returns the high watermark of a partition that is not loaded, if it is known.
    pub(super) fn known(&self, id: PartitionId) -> Option<i64> {
        self.unloaded.borrow().get(&id).copied()
    }

    /// Returns the offset from which on the high watermark of a partition proves nothing, if there is one.
    pub(super) fn proof_limit(&self, id: PartitionId) -> Option<i64> {
        self.proof_limits.borrow().get(&id).copied()
    }

    pub(super) fn limit_proof(&self, id: PartitionId, to: i64) {
        self.proof_limits.borrow_mut().insert(id, to);
    }

    /// Returns what is known of a partition that has been loaded or deleted, and forgets it.
    pub(crate) fn take(&self, id: PartitionId) -> Option<i64> {
        self.forget_damage(id);
        self.failed_reads.borrow_mut().remove(&id);
        self.proof_limits.borrow_mut().remove(&id);
        self.unloaded.borrow_mut().remove(&id)
    }

    /// Remembers the high watermark of a partition that is not loaded any more.
    pub(crate) fn keep(&self, id: PartitionId, high_watermark: i64) {
        self.unloaded.borrow_mut().insert(id, high_watermark);
    }

    /// Returns the low watermark of a partition, if it became known in this leader epoch.
    pub(super) fn low_watermark(&self, id: PartitionId, epoch: LeaderEpoch) -> Option<i64> {
        self.low_watermarks.borrow().get(&id).filter(|(told_in, _)| *told_in == epoch).map(|(_, to)| *to)
    }

    /// Forgets the partitions that this shard does not have.
    pub(crate) fn keep_only(&self, is_here: impl Fn(PartitionId) -> bool) {
        self.unloaded.borrow_mut().retain(|id, _| is_here(id));
        self.proof_limits.borrow_mut().retain(|id, _| is_here(id));
    }

    /// Notes that a high watermark has changed, or counts no more. The next checkpoint is written accordingly.
    pub(crate) fn note_change(&self) {
        if !self.has_changed.replace(true) {
            self.wake.notify_all();
        }
    }

    /// Notes that the files of a partition are damaged.
    pub(crate) fn found_damage(&self, id: PartitionId) {
        let is_new = !self.damaged.borrow().contains_key(&id);
        if is_new {
            self.damaged.borrow_mut().insert(id, false);
            self.damage.notify_all();
        }
    }

    pub(super) fn forget_damage(&self, id: PartitionId) {
        self.damaged.borrow_mut().remove(&id);
    }

    pub(super) fn damaged(&self) -> Vec<PartitionId> {
        self.damaged.borrow().keys().copied().collect()
    }

    pub(super) fn give_up(&self, id: PartitionId, is_given_up: bool) {
        if let Some(known) = self.damaged.borrow_mut().get_mut(&id) {
            *known = is_given_up;
        }
    }

    /// Returns true if a damaged partition must not be loaded.
    pub(crate) fn is_given_up(&self, id: PartitionId) -> bool {
        self.damaged.borrow().get(&id) == Some(&true)
    }

    pub(crate) fn moves_away(&self, id: PartitionId, now: Monotonic) {
        self.moved_away.borrow_mut().insert(id, now);
    }

    /// Forgets the partitions that moved away [long ago](MOVED_KEPT).
    pub(crate) fn forget_moved(&self, now: Monotonic) {
        self.moved_away.borrow_mut().retain(|_, left| now.since(*left) < MOVED_KEPT);
    }

    pub(crate) fn comes_back(&self, id: PartitionId) {
        self.moved_away.borrow_mut().remove(&id);
    }

    pub(crate) fn has_moved_away(&self, id: PartitionId) -> bool {
        self.moved_away.borrow().contains_key(&id)
    }

    /// Forgets the partitions of a deleted topic: no broker has them any more.
    pub(crate) fn forget_topic(&self, topic: TopicId) {
        let end = |index| PartitionId { topic, index: PartitionIndex(index) };
        let mut all = self.moved_away.borrow_mut();
        // Not a look at every partition: thousands of topics may be deleted at once.
        while let Some(id) = all.range(end(0)..=end(i32::MAX)).next().map(|(id, _)| *id) {
            all.remove(&id);
        }
    }

    /// Wakes the task that writes checkpoints, so that it notices that the store has stopped.
    pub(crate) fn wake(&self) {
        self.wake.notify_all();
    }

    /// Returns true while a task may remove batches of this partition.
    pub(crate) fn has_turn(&self, id: PartitionId) -> bool {
        self.taken.borrow().contains(&id)
    }

    /// Waits until no other task removes batches of this partition.
    pub(crate) async fn turn(&self, id: PartitionId) -> Turn<'_> {
        loop {
            let given_back = self.given_back.notified();
            if self.taken.borrow_mut().insert(id) {
                return Turn { replicas: self, id };
            }
            given_back.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn a_partition_has_one_turn_at_a_time() {
        let replicas = Replicas::new(IdMap::default(), IdMap::default());
        let other = PartitionId { index: PartitionIndex(1), ..PartitionId::default() };
        let first = replicas.turn(PartitionId::default()).now_or_never().expect("free");
        assert!(replicas.turn(other).now_or_never().is_some());
        let mut second = Box::pin(replicas.turn(PartitionId::default()));
        assert!((&mut second).now_or_never().is_none());
        drop(first);
        assert!((&mut second).now_or_never().is_some());
    }

    #[test]
    fn a_deleted_topic_leaves_the_partitions_of_others() {
        let replicas = Replicas::new(IdMap::default(), IdMap::default());
        let all = [1, 2, 3].map(|topic| [0, 7].map(|index| id(topic, index)));
        all.iter().flatten().for_each(|id| replicas.moves_away(*id, Monotonic::default()));
        replicas.forget_topic(all[1][0].topic);
        let left = all.map(|ids| ids.map(|id| replicas.has_moved_away(id)));
        assert_eq!(left, [[true; 2], [false; 2], [true; 2]]);
    }

    fn id(topic: u128, index: i32) -> PartitionId {
        PartitionId { topic: TopicId(uuid::Uuid::from_u128(topic)), index: PartitionIndex(index) }
    }
}
