//! The state of each followed partition, and all changes of it.
//!
//! ```text
//!             follow                       stop_following, from every state
//!               │
//!               ▼         an error, a divergence, a gap, or removed tombstones
//!            Joining ◀──────────────────────────────────────────────────────────┐
//!             │   │                                                             │
//!             │   └────────── throttled, or after a gap ───────────┐            │
//!             │ the log end is known                               │            │
//!  ┌ Fetched ─┼────────────────────────────────────────────────────┼────────────┴─┐
//!  │          ▼      ───────── far behind, out of sync ────────▶   ▼              │
//!  │        KeepUp   ◀─────────────── caught up ────────────────  CatchUp         │
//!  │         │  ▲                                                  ▲  │           │
//!  │    far  │  │ calm, or                            out of sync, │  │ in sync,  │
//!  │ behind, │  │ out of sync                        and throttled │  │ or caught │
//!  │ in sync │  └───────────────────── Backlog ────────────────────┘  │ up with a │
//!  │         └────────────────────────▶       ◀───────────────────────┘ busy log  │
//!  └──────────────────────────────────────────────────────────────────────────────┘
//! ```
//!
//! A fetched partition may also enter its state again, with a new position. The invariants:
//!
//! - A partition that is `Joining` has exactly one task in its leader epoch, and no fetcher has it. So nothing is fetched while a
//!   log is truncated.
//! - A partition that is `Fetched` has no task in its leader epoch. Only the fetcher for its leader and purpose has it, at a
//!   position of that epoch.
//! - A partition with a gap is not in `Backlog`.
//!
//! The queues of a [`Fetcher`] are an index of these states, so that a request costs only as much as has changed. Partitions enter
//! and leave a fetcher only here.

use super::{Fetcher, Follower, Purpose};
use crate::replication::common::LeaderCore;
use coreline_cluster::replication::catching_up::Behind;
use coreline_cluster::replication::following::LogEnd;
use coreline_formats::ids::{LeaderEpoch, PartitionId};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// See the [module](self).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FollowState {
    /// A task aligns the log with that of the leader, or finds its end.
    Joining,
    /// The connection for this purpose fetches it.
    Fetched(Purpose),
}

/// A partition that another broker leads.
#[derive(Clone, Copy, Debug)]
pub(super) struct Followed {
    pub(super) leader: LeaderCore,
    pub(super) epoch: LeaderEpoch,
    pub(super) state: FollowState,
    /// Streamed records did not continue the log, and the partition has not caught up since.
    pub(super) has_gap: bool,
}

/// The partitions that one shard follows.
#[derive(Default)]
pub(super) struct FollowedPartitions {
    partitions: BTreeMap<PartitionId, Followed>,
    /// The tasks that still run although their partition is no longer followed in their epoch. If it is followed in that epoch
    /// again, it gets the same task: a second one could truncate what was fetched after the first.
    orphaned_tasks: BTreeSet<(PartitionId, LeaderEpoch)>,
}

impl FollowedPartitions {
    pub(super) fn get(&self, id: PartitionId) -> Option<Followed> {
        self.partitions.get(&id).copied()
    }

    /// Returns the partitions, in order.
    pub(super) fn ids(&self) -> Vec<PartitionId> {
        self.partitions.keys().copied().collect()
    }

    /// Adds a partition as [`FollowState::Joining`]. Returns true if the caller must spawn its task.
    #[must_use]
    pub(super) fn add(&mut self, id: PartitionId, leader: LeaderCore, epoch: LeaderEpoch) -> bool {
        let before =
            self.partitions.insert(id, Followed { leader, epoch, state: FollowState::Joining, has_gap: false });
        assert!(before.is_none(), "{id}: a partition follows one leader at a time");
        !self.orphaned_tasks.remove(&(id, epoch))
    }

    /// Notes the end of a task whose partition is no longer followed in its epoch.
    pub(super) fn end_orphaned_task(&mut self, id: PartitionId, epoch: LeaderEpoch) {
        let was_known = self.orphaned_tasks.remove(&(id, epoch));
        assert!(was_known, "{id}: a partition that joins keeps its task");
    }

    /// Sets [`Followed::has_gap`].
    pub(super) fn set_gap(&mut self, id: PartitionId, has_gap: bool) {
        let followed = self.partitions.get_mut(&id).expect("a partition that gets a response is followed");
        followed.has_gap = has_gap;
    }

    fn remove(&mut self, id: PartitionId) -> Option<Followed> {
        let followed = self.partitions.remove(&id)?;
        if followed.state == FollowState::Joining {
            let is_first = self.orphaned_tasks.insert((id, followed.epoch));
            assert!(is_first, "{id}: a partition has one task in a leader epoch");
        }
        Some(followed)
    }

    /// Changes the state of a partition, and returns its leader.
    fn change(&mut self, id: PartitionId, epoch: LeaderEpoch, from: FollowState, to: FollowState) -> LeaderCore {
        let followed = self.partitions.get_mut(&id).expect("a partition that changes its state is followed");
        assert_eq!(followed.epoch, epoch, "{id}: only work of the current leader epoch changes the state");
        assert_eq!(followed.state, from, "{id}: only the task or the fetcher that has a partition changes its state");
        let is_allowed = match to {
            FollowState::Joining => from != FollowState::Joining,
            FollowState::Fetched(Purpose::Backlog) => from != FollowState::Joining && !followed.has_gap,
            FollowState::Fetched(Purpose::KeepUp | Purpose::CatchUp) => true,
        };
        assert!(is_allowed, "{id}: {followed:?} cannot change to {to:?}");
        followed.state = to;
        followed.leader
    }
}

impl Follower {
    /// Forgets a partition. Returns false if it was not followed.
    pub(super) fn remove(&self, id: PartitionId) -> bool {
        let Some(followed) = self.followed.borrow_mut().remove(id) else { return false };
        self.leave_fetcher(id, followed.leader, followed.state);
        true
    }

    /// Stops fetching a partition. The caller spawns the task that joins it again.
    pub(super) fn suspend_fetching(&self, fetcher: &Fetcher, id: PartitionId, epoch: LeaderEpoch) {
        self.change_state(id, epoch, FollowState::Fetched(fetcher.purpose), FollowState::Joining);
    }

    /// Fetches a partition from this position on, as one that is near the end of the leader's log. If it is not, the
    /// leader says so.
    pub(super) fn keep_up(self: &Rc<Self>, id: PartitionId, from: FollowState, end: LogEnd) {
        let fetcher = self.change_fetcher(id, end.leader_epoch, from, Purpose::KeepUp);
        fetcher.following.borrow_mut().put(id, end);
        fetcher.joined.notify_all();
    }

    /// Fetches a partition from this position on, on the connection for backlogs.
    pub(super) fn stream_backlog(self: &Rc<Self>, id: PartitionId, from: FollowState, end: LogEnd) {
        let fetcher = self.change_fetcher(id, end.leader_epoch, from, Purpose::Backlog);
        fetcher.following.borrow_mut().put(id, end);
        fetcher.backlog.borrow_mut().put(id, self.now());
        fetcher.joined.notify_all();
    }

    /// Lets a partition that is far behind wait for its turn.
    pub(super) fn catch_up(self: &Rc<Self>, id: PartitionId, from: FollowState, behind: Behind) {
        let fetcher = self.change_fetcher(id, behind.end.leader_epoch, from, Purpose::CatchUp);
        fetcher.behind.borrow_mut().put(id, behind);
        if from != FollowState::Fetched(Purpose::CatchUp) {
            fetcher.joined.notify_all();
        }
    }

    /// Changes the state to [`FollowState::Fetched`]. Returns the fetcher to whose queues the caller adds the partition.
    fn change_fetcher(
        self: &Rc<Self>,
        id: PartitionId,
        epoch: LeaderEpoch,
        from: FollowState,
        purpose: Purpose,
    ) -> Rc<Fetcher> {
        let leader = self.change_state(id, epoch, from, FollowState::Fetched(purpose));
        let fetcher = self.fetcher(leader, purpose);
        assert!(fetcher.following.borrow().get(id).is_none(), "{id}: one connection at a time fetches a partition");
        fetcher
    }

    /// Changes the state, and takes the partition from the fetcher that had it. Returns its leader.
    fn change_state(&self, id: PartitionId, epoch: LeaderEpoch, from: FollowState, to: FollowState) -> LeaderCore {
        let leader = self.followed.borrow_mut().change(id, epoch, from, to);
        self.leave_fetcher(id, leader, from);
        leader
    }

    fn leave_fetcher(&self, id: PartitionId, leader: LeaderCore, state: FollowState) {
        let FollowState::Fetched(purpose) = state else { return };
        let fetchers = self.fetchers.borrow();
        let fetcher = fetchers.get(&(leader, purpose)).expect("a fetched partition has a fetcher");
        let was_asked_for = fetcher.following.borrow_mut().remove(id);
        assert!(was_asked_for || purpose == Purpose::CatchUp, "{id}: only a partition that catches up waits for turns");
        match purpose {
            Purpose::KeepUp => {}
            Purpose::Backlog => fetcher.backlog.borrow_mut().remove(id),
            Purpose::CatchUp => fetcher.behind.borrow_mut().remove(id),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::BrokerId;

    const LEADER: LeaderCore = LeaderCore { broker: BrokerId(1), core: 0, disk: 0 };
    const EPOCH: LeaderEpoch = LeaderEpoch(3);

    #[test]
    fn a_partition_has_one_task_in_a_leader_epoch() {
        let id = PartitionId::default();
        let mut followed = FollowedPartitions::default();
        assert!(followed.add(id, LEADER, EPOCH));
        followed.remove(id);
        assert!(!followed.add(id, LEADER, EPOCH), "the first task still runs");
        followed.remove(id);
        followed.end_orphaned_task(id, EPOCH);
        assert!(followed.add(id, LEADER, EPOCH), "the first task has given up");
        followed.change(id, EPOCH, FollowState::Joining, FollowState::Fetched(Purpose::KeepUp));
        followed.remove(id);
        assert!(followed.add(id, LEADER, EPOCH), "the second task has finished");
        followed.remove(id);
        assert!(followed.add(id, LEADER, LeaderEpoch(4)), "the third task belongs to another epoch");
    }

    #[test]
    #[should_panic(expected = "cannot change to Fetched(Backlog)")]
    fn a_partition_with_a_gap_is_not_streamed_as_a_backlog() {
        let id = PartitionId::default();
        let catching_up = FollowState::Fetched(Purpose::CatchUp);
        let mut followed = FollowedPartitions::default();
        assert!(followed.add(id, LEADER, EPOCH));
        followed.set_gap(id, true);
        followed.change(id, EPOCH, FollowState::Joining, catching_up);
        followed.change(id, EPOCH, catching_up, FollowState::Fetched(Purpose::Backlog));
    }
}
