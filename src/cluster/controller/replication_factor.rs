//! Changes the number of replicas of partitions that exist. What can stay stays, and so does its order: each replica
//! that moves is copied as a whole.
//!
//! ```text
//! racks                 a: brokers 1, 2   b: broker 3
//! one replica           1       2       3
//! two                   1 3     2 3     3 1         a rack of its own first, then the broker with the fewest
//! one again             1       2       3
//! ```

use super::leader_racks::LeaderRacks;
use super::rack_spread::RackSpread;
use super::replica_placement::Candidate;
use coreline_formats::cold::Gather;
use coreline_formats::ids::BrokerId;
use std::collections::BTreeMap;

/// Chooses replicas for the partitions of one topic, one after the other.
#[derive(Clone, Debug)]
pub struct ReplicaChooser<'a> {
    /// The rack of each broker that serves. Others get no replicas, and lose theirs first.
    racks: BTreeMap<BrokerId, Option<&'a str>>,
    spread: RackSpread,
    leader_racks: LeaderRacks<'a>,
    /// The number of the topic's replicas on each broker that has one.
    replicas: BTreeMap<BrokerId, usize>,
}

impl<'a> ReplicaChooser<'a> {
    /// Creates a chooser for a topic whose partitions have these replicas. Only brokers that are not fenced get more.
    pub fn new<'p>(brokers: &[Candidate<'a>], partitions: impl IntoIterator<Item = &'p [BrokerId]>) -> Self {
        let serving = brokers.iter().filter(|broker| !broker.fenced);
        let racks = serving.map(|broker| (broker.id, broker.rack)).gather();
        let mut replicas = BTreeMap::new();
        partitions.into_iter().flatten().for_each(|id| *replicas.entry(*id).or_default() += 1);
        let spread = RackSpread::of(brokers.iter().map(|broker| broker.rack));
        Self { racks, spread, leader_racks: LeaderRacks::default(), replicas }
    }

    /// Lets each partition get, or keep, a replica in the best of these racks.
    #[must_use]
    pub fn preferring(self, leader_racks: LeaderRacks<'a>) -> Self {
        Self { leader_racks, ..self }
    }

    /// Returns the replicas of a partition with this replication factor, the preferred leader first. There are fewer if
    /// not enough brokers serve.
    pub fn choose(&mut self, partition: &[BrokerId], factor: usize) -> Vec<BrokerId> {
        let mut chosen = partition.to_vec();
        while chosen.len() < factor
            && let Some(next) = self.next_broker(&chosen)
        {
            chosen.push(next);
            *self.replicas.entry(next).or_default() += 1;
        }
        while chosen.len() > factor {
            let gone = chosen.remove(self.most_dispensable(&chosen));
            if let Some(count) = self.replicas.get_mut(&gone) {
                *count -= 1;
            }
        }
        chosen
    }

    /// Returns the broker for one more replica: in the rack that the partition uses least, and there the one with the
    /// fewest replicas of the topic.
    fn next_broker(&self, chosen: &[BrokerId]) -> Option<BrokerId> {
        let free = self.racks.keys().copied().filter(|id| !chosen.contains(id));
        let best = chosen.iter().map(|id| self.rank(*id)).min().unwrap_or(LeaderRacks::UNLISTED);
        free.min_by_key(|id| (self.in_rack_of(*id, chosen), self.rank(*id).min(best), self.count(*id)))
    }

    /// Returns the position of the replica that the partition can do without: one that does not serve, else one in the
    /// rack that it uses most. The preferred leader stays if it serves.
    fn most_dispensable(&self, chosen: &[BrokerId]) -> usize {
        let preferred = (0..chosen.len()).min_by_key(|at| self.rank(chosen[*at]));
        let rank = |at: &usize| {
            let id = chosen[*at];
            (!self.racks.contains_key(&id), Some(*at) != preferred, self.in_rack_of(id, chosen), self.count(id), *at)
        };
        (0..chosen.len()).max_by_key(rank).expect("a partition with too many replicas has some")
    }

    /// Returns how many replicas of a partition are in the rack of a broker.
    fn in_rack_of(&self, broker: BrokerId, chosen: &[BrokerId]) -> usize {
        let Some(rack) = self.racks.get(&broker) else { return 0 };
        self.spread.sharing(*rack, chosen.iter().filter_map(|other| self.racks.get(other).copied()))
    }

    fn rank(&self, broker: BrokerId) -> usize {
        self.leader_racks.rank(self.racks.get(&broker).copied().flatten())
    }

    fn count(&self, broker: BrokerId) -> usize {
        self.replicas.get(&broker).copied().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    fn ids(partition: &[i32]) -> Vec<BrokerId> {
        partition.iter().copied().map(BrokerId).collect()
    }

    /// Returns brokers 1, 2, …, each with its rack, and whether it is fenced.
    fn brokers(all: &[(Option<&'static str>, bool)]) -> Vec<Candidate<'static>> {
        let candidate = |(id, (rack, fenced)): (i32, &(Option<&'static str>, bool))| Candidate {
            id: BrokerId(id),
            rack: *rack,
            fenced: *fenced,
        };
        (1..).zip(all).map(candidate).collect()
    }

    /// Gives all partitions of a topic this factor, one after the other.
    fn change(brokers: &[Candidate<'_>], partitions: &[&[i32]], factor: usize) -> Vec<Vec<i32>> {
        let before: Vec<Vec<BrokerId>> = partitions.iter().map(|partition| ids(partition)).collect();
        let mut chooser = ReplicaChooser::new(brokers, before.iter().map(Vec::as_slice));
        let after = before.iter().map(|partition| chooser.choose(partition, factor));
        after.map(|replicas| replicas.iter().map(|id| id.0).collect()).collect()
    }

    #[test]
    fn what_can_stay_stays() {
        let (a, b, gone) = ((Some("a"), false), (Some("b"), false), (Some("b"), true));
        let racks = brokers(&[a, a, b]);
        assert_eq!(change(&racks, &[&[1], &[2], &[3]], 2), [[1, 3], [2, 3], [3, 1]]);
        assert_eq!(change(&racks, &[&[1, 3], &[2, 3], &[3, 1]], 1), [[1], [2], [3]]);
        assert_eq!(change(&racks, &[&[1, 2, 3]], 2), [[1, 3]], "two racks are worth more than the order");
        assert_eq!(change(&racks, &[&[3, 2]], 4), [[3, 2, 1]], "there are no more brokers");
        let one_is_gone = brokers(&[a, a, gone]);
        assert_eq!(change(&one_is_gone, &[&[1]], 3), [[1, 2]], "nothing can be copied to it");
        assert_eq!(change(&one_is_gone, &[&[3, 2, 1]], 2), [[2, 1]], "it lacks what is new");
    }

    #[test]
    fn a_preferred_rack_gets_and_keeps_a_replica_and_a_broker_without_a_rack_is_none() {
        let all = brokers(&[(Some("a"), false), (None, false), (Some("b"), false), (Some("c"), false)]);
        let choose = |racks, partition: &[i32], factor| {
            ReplicaChooser::new(&all, []).preferring(LeaderRacks::new(racks)).choose(&ids(partition), factor)
        };
        assert_eq!([choose("", &[1], 2), choose("c", &[1], 2)], [ids(&[1, 3]), ids(&[1, 4])]);
        assert_eq!([choose("", &[1, 2, 4], 2), choose("c", &[1, 3, 4], 1)], [ids(&[1, 4]), ids(&[4])]);
    }

    #[test]
    fn new_replicas_are_spread_over_brokers() {
        let after = change(&brokers(&[(None, false); 3]), &[&[1], &[2], &[3], &[1], &[2], &[3]], 2);
        let on = |id: i32| after.iter().flatten().filter(|replica| **replica == id).count();
        assert_eq!([on(1), on(2), on(3)], [4, 4, 4], "{after:?}");
    }

    proptest! {
        #[test]
        fn any_factor_is_reached_with_few_copies(
            fenced in prop::collection::vec(any::<bool>(), 1..8),
            partition in prop::sample::subsequence((1..8).collect::<Vec<i32>>(), 1..7).prop_shuffle(),
            factor in 1..9_usize,
        ) {
            let all: Vec<_> = fenced.iter().map(|fenced| (None, *fenced)).collect();
            let brokers = brokers(&all);
            let serving: BTreeSet<i32> = brokers.iter().filter(|b| !b.fenced).map(|b| b.id.0).collect();
            let after = change(&brokers, &[&partition], factor).remove(0);
            let there: BTreeSet<i32> = partition.iter().copied().collect();
            prop_assert_eq!(after.iter().collect::<BTreeSet<_>>().len(), after.len(), "each broker once");
            if factor >= partition.len() {
                prop_assert_eq!(after.len(), factor.min(there.union(&serving).count()));
                prop_assert_eq!(&after[..partition.len()], &partition[..]);
                prop_assert!(after[partition.len()..].iter().all(|id| serving.contains(id)));
            } else {
                prop_assert_eq!(after.len(), factor);
                let kept: Vec<i32> = partition.iter().copied().filter(|id| after.contains(id)).collect();
                prop_assert_eq!(&kept, &after, "nothing is new, and the order is the same");
                prop_assert!(!serving.contains(&partition[0]) || after[0] == partition[0]);
                let lost_one = there.iter().any(|id| serving.contains(id) && !after.contains(id));
                prop_assert!(!lost_one || after.iter().all(|id| serving.contains(id)));
            }
        }
    }
}
