//! The positions that a follower tells a leader on one connection: all of them at first, then only those that change.

use super::session::number_after;
use coreline_formats::cold::Gather;
use coreline_formats::id_map::IdMap;
use coreline_formats::ids::{LeaderEpoch, PartitionId};
use std::collections::BTreeSet;

/// How far the follower is in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEnd {
    /// The leader epoch in which it follows.
    pub leader_epoch: LeaderEpoch,
    /// The end of what it has committed.
    pub end: i64,
    /// The leader epoch of the last record before it. If there is none, -1 or the protocol's `LACKS_PRODUCERS`.
    pub last_epoch: LeaderEpoch,
}

/// What a request tells the leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// The number of the request in its session.
    pub number: i32,
    /// New positions.
    pub positions: Vec<(PartitionId, LogEnd)>,
    /// Partitions that are not fetched any more.
    pub dropped: Vec<PartitionId>,
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct Following {
    number: i32,
    partitions: IdMap<LogEnd>,
    changed: BTreeSet<PartitionId>,
    /// Partitions that the leader knows of.
    told: BTreeSet<PartitionId>,
    /// Partitions that are no longer fetched, and that the next request must drop.
    dropped: Vec<PartitionId>,
}

impl Following {
    /// Returns true if nothing is fetched.
    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Returns the position in a partition, if it is fetched.
    pub fn get(&self, id: PartitionId) -> Option<LogEnd> {
        self.partitions.get(&id).copied()
    }

    /// Fetches a partition from this position on, or tells a new position. The leader waits for it after each answer
    /// about the partition, even if it is the same.
    pub fn put(&mut self, id: PartitionId, end: LogEnd) {
        self.partitions.insert(id, end);
        self.changed.insert(id);
    }

    /// Stops fetching a partition. Returns true if it was fetched.
    pub fn remove(&mut self, id: PartitionId) -> bool {
        self.changed.remove(&id);
        if self.told.remove(&id) {
            self.dropped.push(id);
        }
        self.partitions.remove(&id).is_some()
    }

    /// Returns true if the leader does not know all positions.
    pub fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Begins a new session: the leader is told everything again.
    pub fn begin(&mut self) {
        self.number = 0;
        self.told.clear();
        self.dropped.clear();
        self.changed = self.partitions.keys().gather();
    }

    /// Returns what the next request tells the leader.
    pub fn next_request(&mut self) -> Changes {
        let number = self.number;
        self.number = number_after(self.number);
        let changed = std::mem::take(&mut self.changed);
        let positions: Vec<(PartitionId, LogEnd)> =
            changed.into_iter().filter_map(|id| Some((id, *self.partitions.get(&id)?))).collect();
        self.told.extend(positions.iter().map(|(id, _)| *id));
        Changes { number, positions, dropped: std::mem::take(&mut self.dropped) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::PartitionIndex;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    #[derive(Clone, Copy, Debug)]
    enum Step {
        Put(i32, i64),
        Remove(i32),
        Ask,
        Begin,
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            4 => (0..4, 0..100_i64).prop_map(|(index, end)| Step::Put(index, end)),
            2 => (0..4).prop_map(Step::Remove),
            4 => Just(Step::Ask),
            1 => Just(Step::Begin),
        ]
    }

    fn partition(index: i32) -> PartitionId {
        PartitionId { index: PartitionIndex(index), ..PartitionId::default() }
    }

    fn log_end(end: i64) -> LogEnd {
        LogEnd { leader_epoch: LeaderEpoch(1), end, last_epoch: LeaderEpoch(0) }
    }

    proptest! {
        #[test]
        fn after_each_request_the_leader_knows_all_positions(steps in prop::collection::vec(step(), 0..60)) {
            let (mut following, mut here, mut leader) = (Following::default(), BTreeMap::new(), BTreeMap::new());
            let mut number = 0;
            for step in steps.into_iter().chain([Step::Ask]) {
                match step {
                    Step::Put(index, end) => {
                        following.put(partition(index), log_end(end));
                        here.insert(partition(index), log_end(end));
                    }
                    Step::Remove(index) => {
                        let was_there = here.remove(&partition(index)).is_some();
                        prop_assert_eq!(following.remove(partition(index)), was_there);
                    }
                    Step::Ask => {
                        let told = following.next_request();
                        prop_assert_eq!(told.number, number);
                        prop_assert!(told.positions.len() <= here.len() && told.dropped.len() <= 4);
                        // As the leader does it: it forgets first.
                        leader.retain(|id, _| !told.dropped.contains(id));
                        leader.extend(told.positions);
                        prop_assert_eq!(&leader, &here);
                        prop_assert!(!following.has_changes());
                        number += 1;
                    }
                    Step::Begin => {
                        following.begin();
                        leader.clear();
                        number = 0;
                    }
                }
                prop_assert_eq!(following.is_empty(), here.is_empty());
            }
        }
    }

    #[test]
    fn only_changes_are_told() {
        let mut following = Following::default();
        (0..3).for_each(|index| following.put(partition(index), log_end(7)));
        assert_eq!(following.next_request().positions.len(), 3);
        assert_eq!(following.next_request(), Changes { number: 1, ..Changes::default() });
        // The leader waits for a position after each answer, even if it is the same.
        following.put(partition(1), log_end(7));
        assert_eq!(following.next_request().positions, [(partition(1), log_end(7))]);
        assert_eq!(following.get(partition(1)), Some(log_end(7)));
    }
}
