//! Decides which brokers get the replicas of new partitions, with the aims of Kafka's striped placement: leaders spread
//! evenly over all active brokers, and the replicas of a partition over racks. Another number of replicas for
//! partitions that exist is the job of `replication_factor`.
//!
//! The active brokers form a ring in which neighbours are in different racks, as far as possible. The leaders of a
//! topic's partitions follow each other around the ring. The other replicas follow their leader, one place later in
//! each round, so that the partitions of a broker that fails get their next leaders on all others.
//!
//! ```text
//! racks       a: brokers 1, 2   b: brokers 3, 4          ring  1 3 2 4
//! partition   0     1     2     3     4     5     6     7
//! replicas    1 3   3 2   2 4   4 1   1 4   3 1   2 3   4 2
//! ```
//!
//! With [preferred racks](super::leader_racks), leaders come only from the best one that has an active broker.

use super::image::{ClusterImage, PartitionImage};
use super::leader_racks::LeaderRacks;
use super::rack_spread::RackSpread;
use coreline_formats::cold::Order;
use coreline_formats::ids::{BrokerId, mix};
use coreline_formats::{Error, failure};
use std::collections::BTreeMap;

/// A broker that may get replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Candidate<'a> {
    /// Its node id.
    pub id: BrokerId,
    /// Its rack; see [`RackSpread`] for brokers without one.
    pub rack: Option<&'a str>,
    /// True if clients are not sent to it. Such a broker never leads a new partition, and gets other replicas last.
    pub fenced: bool,
}

/// Returns the brokers of a cluster that may get replicas, ordered by id. One in maintenance counts as fenced.
pub fn candidates(image: &ClusterImage) -> Vec<Candidate<'_>> {
    let brokers = image.brokers.iter().filter(|(id, _)| !image.balancing.is_leaving(**id));
    let candidates = brokers.map(|(id, broker)| {
        let fenced = broker.fenced || image.balancing.is_in_maintenance(*id);
        Candidate { id: *id, rack: broker.rack.as_deref(), fenced }
    });
    candidates.collect()
}

/// Returns the replicas of `count` new partitions of a topic, the preferred leader first. `existing` are the topic's
/// other partitions: the new ones continue their order.
///
/// # Errors
/// There are too few brokers for `factor` replicas, in Kafka's words.
pub fn place_replicas(
    brokers: &[Candidate<'_>],
    topic: &str,
    existing: &[PartitionImage],
    count: usize,
    factor: usize,
) -> Result<Vec<Vec<BrokerId>>, Error> {
    place_preferring(brokers, (topic, LeaderRacks::default()), existing, count, factor)
}

/// As [`place_replicas`], for a topic whose leaders should be in these racks.
///
/// # Errors
/// There are too few brokers for `factor` replicas, in Kafka's words.
pub(crate) fn place_preferring(
    brokers: &[Candidate<'_>],
    (topic, racks): (&str, LeaderRacks<'_>),
    existing: &[PartitionImage],
    count: usize,
    factor: usize,
) -> Result<Vec<Vec<BrokerId>>, Error> {
    let spread = RackSpread::of(brokers.iter().map(|broker| broker.rack));
    let (active, fenced) = (ring(brokers, spread, false), ring(brokers, spread, true));
    if active.is_empty() {
        return Err("All brokers are currently fenced.".into());
    }
    check_factor(factor, brokers.len())?;
    // A leader without a rack would cost the partition one, unless it has more replicas than there are racks.
    let rank =
        |at: &usize| (racks.rank(active[*at].rack), spread.is_outside(active[*at].rack) && factor <= spread.racks);
    let best = (0..active.len()).map(|at| rank(&at)).min();
    let leaders: Vec<usize> = (0..active.len()).filter(|at| Some(rank(at)) == best).collect();
    let last = existing.last().and_then(|last| last.replicas.first());
    let last = last.and_then(|last| leaders.iter().position(|at| active[*at].id == *last));
    let start = last.map_or_else(|| (hash_name(topic) % leaders.len() as u64) as usize, |last| last + 1);
    let replicas = |partition: usize| {
        let round = (existing.len() + partition) / leaders.len();
        replicas_of((&active, &fenced), spread, leaders[(start + partition) % leaders.len()], round, factor)
    };
    Ok((0..count).map(replicas).collect())
}

/// Checks that there are enough brokers for this number of replicas.
///
/// # Errors
/// There are fewer, in Kafka's words.
pub fn check_factor(factor: usize, brokers: usize) -> Result<(), Error> {
    if factor <= brokers {
        return Ok(());
    }
    Err(failure!(
        "The target replication factor of {factor} cannot be reached because only {brokers} broker(s) are registered."
    ))
}

/// Orders the brokers that are fenced, or those that are not, so that neighbours are in different racks.
fn ring<'a>(brokers: &[Candidate<'a>], spread: RackSpread, fenced: bool) -> Vec<Candidate<'a>> {
    let mut racks: BTreeMap<Option<&str>, Vec<Candidate<'a>>> = BTreeMap::new();
    for broker in brokers.iter().filter(|broker| broker.fenced == fenced) {
        racks.entry(spread.rack(broker.rack)).or_default().push(*broker);
    }
    let mut ring: Vec<_> = racks.into_values().flat_map(|brokers| brokers.into_iter().enumerate()).collect();
    // Stable: within a turn, the racks keep their order.
    ring.order_by_key(|(turn, _)| *turn);
    ring.into_iter().map(|(_, broker)| broker).collect()
}

/// Returns the replicas of the partition whose leader is at `position` in the ring. The others go to the racks that the
/// partition uses least, and there to active brokers first.
fn replicas_of(
    (active, fenced): (&[Candidate<'_>], &[Candidate<'_>]),
    spread: RackSpread,
    position: usize,
    round: usize,
    factor: usize,
) -> Vec<BrokerId> {
    let brokers = active.len();
    let leader = active[position % brokers];
    let others = (0..brokers - 1).map(|next| active[(position + 1 + (round + next) % (brokers - 1)) % brokers]);
    let mut left: Vec<Candidate<'_>> = others.chain(fenced.iter().copied()).collect();
    let mut chosen = vec![leader];
    while chosen.len() < factor {
        let uses = |broker: &Candidate<'_>| spread.sharing(broker.rack, chosen.iter().map(|other| other.rack));
        let next = (0..left.len()).min_by_key(|at| (uses(&left[*at]), left[*at].fenced));
        chosen.push(left.remove(next.expect("there are at least as many brokers as replicas")));
    }
    chosen.into_iter().map(|broker| broker.id).collect()
}

/// Hashes a topic's name: the first partitions of many small topics must not all go to the same broker.
fn hash_name(topic: &str) -> u64 {
    topic.bytes().fold(0, |hash, byte| mix(hash ^ u64::from(byte)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::{Member, MetadataRecord};
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    /// Registers brokers 1, 2, …, each with its rack, and whether it is fenced.
    fn cluster(brokers: &[(Option<&str>, bool)]) -> ClusterImage {
        let mut image = ClusterImage::default();
        for (id, (rack, fenced)) in (1..).map(BrokerId).zip(brokers) {
            let (host, rack, member) = ("h".to_owned(), rack.map(str::to_owned), Some(Member::default()));
            image.apply(&MetadataRecord::BrokerRegistered { id, host, port: 1, rack, epoch: 0, member });
            image.apply(&MetadataRecord::BrokerFenced { id, fenced: *fenced });
        }
        image
    }

    fn led_by(leader: BrokerId) -> PartitionImage {
        PartitionImage { leader, replicas: [leader].into(), ..PartitionImage::default() }
    }

    fn numbers(placed: &[Vec<BrokerId>]) -> Vec<Vec<i32>> {
        placed.iter().map(|replicas| replicas.iter().map(|id| id.0).collect()).collect()
    }

    #[test]
    fn neighbours_are_in_different_racks() {
        let (a, b) = ((Some("a"), false), (Some("b"), false));
        let image = cluster(&[a, a, b, b]);
        // The first partition of the example follows one on the last broker of the ring.
        let placed = place_replicas(&candidates(&image), "t", &[led_by(BrokerId(4))], 8, 2).expect("enough brokers");
        let leaders: Vec<i32> = placed.iter().map(|replicas| replicas[0].0).collect();
        assert_eq!(leaders, [1, 3, 2, 4, 1, 3, 2, 4]);
        let brokers = candidates(&image);
        let spread = RackSpread { racks: 2 };
        let ring = ring(&brokers, spread, false);
        let example: Vec<Vec<BrokerId>> = (0..8).map(|at| replicas_of((&ring, &[]), spread, at, at / 4, 2)).collect();
        assert_eq!(numbers(&example), [[1, 3], [3, 2], [2, 4], [4, 1], [1, 4], [3, 1], [2, 3], [4, 2]]);
    }

    #[test]
    fn fenced_brokers_never_lead_and_are_used_last() {
        let image = cluster(&[(None, false), (None, true), (None, false)]);
        let placed = place_replicas(&candidates(&image), "t", &[], 20, 2).expect("enough brokers");
        assert!(placed.iter().flatten().all(|broker| *broker != BrokerId(2)), "{placed:?}");
        let placed = place_replicas(&candidates(&image), "t", &[], 20, 3).expect("enough brokers");
        assert!(placed.iter().all(|replicas| replicas[2] == BrokerId(2)), "{placed:?}");
        // A rack of its own is worth more than a broker that is there.
        let image = cluster(&[(Some("a"), false), (Some("b"), true), (Some("a"), false)]);
        let placed = place_replicas(&candidates(&image), "t", &[], 20, 2).expect("enough brokers");
        assert!(placed.iter().all(|replicas| replicas[1] == BrokerId(2)), "{placed:?}");
    }

    /// Returns how many of 60 new partitions each broker leads, and how many replicas it has.
    fn shares(brokers: &[(Option<&str>, bool)], racks: &str, factor: usize) -> (Vec<usize>, Vec<usize>) {
        let image = cluster(brokers);
        let placed = place_preferring(&candidates(&image), ("t", LeaderRacks::new(racks)), &[], 60, factor);
        let placed = placed.expect("enough brokers");
        let led = |id: &BrokerId| placed.iter().filter(|replicas| replicas[0] == *id).count();
        let held = |id: &BrokerId| placed.iter().filter(|replicas| replicas.contains(id)).count();
        (image.brokers.keys().map(led).collect(), image.brokers.keys().map(held).collect())
    }

    #[test]
    fn leaders_are_in_the_best_rack_that_has_an_active_broker() {
        let (a, b, c, b_is_down) = ((Some("a"), false), (Some("b"), false), (Some("c"), false), (Some("b"), true));
        assert_eq!(shares(&[a, b, b, c], "b,c", 1).0, [0, 30, 30, 0]);
        assert_eq!(shares(&[a, b, b, c], "b,c", 2), (vec![0, 30, 30, 0], vec![30; 4]));
        assert_eq!(shares(&[a, b_is_down, c], "b, c", 3), (vec![0, 0, 60], vec![60; 3]));
        assert_eq!(shares(&[a, b, c], "unknown", 2).0, [20; 3]);
    }

    #[test]
    fn a_broker_without_a_rack_is_no_further_rack() {
        let (a, b, c, none) = ((Some("a"), false), (Some("b"), false), (Some("c"), false), (None, false));
        assert_eq!(shares(&[a, b, c, none], "", 3).1, [60, 60, 60, 0]);
        assert_eq!(shares(&[a, a, a, none], "", 2).1, [30; 4]);
        assert_eq!(shares(&[a, b, none], "", 3), (vec![20; 3], vec![60; 3]));
        let (_, held) = shares(&[a, a, b, b, none], "", 3);
        assert!(held.iter().all(|count| (24..=42).contains(count)), "{held:?}");
    }

    /// The messages are those of Kafka 4.2.
    #[test]
    fn too_few_brokers_are_an_error() {
        let refused = |image: &ClusterImage, factor| {
            place_replicas(&candidates(image), "t", &[], 1, factor).expect_err("refused").into_message()
        };
        for image in [cluster(&[]), cluster(&[(None, true), (None, true)])] {
            assert_eq!(refused(&image, 1), "All brokers are currently fenced.");
        }
        assert_eq!(
            refused(&cluster(&[(None, false), (None, true)]), 3),
            "The target replication factor of 3 cannot be reached because only 2 broker(s) are registered."
        );
    }

    #[test]
    fn small_topics_begin_on_all_brokers() {
        let image = cluster(&[(None, false); 3]);
        let mut first = [0; 3];
        for n in 0..3000 {
            let placed = place_replicas(&candidates(&image), &format!("topic-{n}"), &[], 1, 1).expect("enough brokers");
            first[placed[0][0].0 as usize - 1] += 1;
        }
        assert!(first.iter().all(|count| (900..1100).contains(count)), "{first:?}");
    }

    proptest! {
        #[test]
        fn leaders_are_spread_over_brokers_and_replicas_over_racks(
            brokers in prop::collection::vec((0..4_usize, prop::bool::weighted(0.2)), 1..9),
            steps in prop::collection::vec(1..20_usize, 1..5),
            factor in 1..5_usize,
        ) {
            const RACKS: [Option<&str>; 4] = [None, Some("a"), Some("b"), Some("c")];
            let brokers: Vec<_> = brokers.into_iter().map(|(rack, fenced)| (RACKS[rack], fenced)).collect();
            let image = cluster(&brokers);
            let active = brokers.iter().filter(|(_, fenced)| !fenced).count();
            let racks = RackSpread::of(brokers.iter().map(|(rack, _)| *rack)).racks;
            let with_rack = brokers.iter().filter(|(rack, fenced)| rack.is_some() && !fenced).count();
            // Brokers without a rack lead only if that costs no rack, or if no other one can.
            let leading = if racks > 1 && factor <= racks && with_rack > 0 { with_rack } else { active };
            prop_assume!(active > 0 && factor <= brokers.len());
            let (mut partitions, mut leads) = (Vec::new(), BTreeMap::<BrokerId, usize>::new());
            // A topic that grows continues where it ended.
            for step in steps {
                let placed = place_replicas(&candidates(&image), "t", &partitions, step, factor);
                let placed = placed.expect("enough brokers");
                prop_assert_eq!(placed.len(), step);
                for replicas in placed {
                    let distinct: BTreeSet<_> = replicas.iter().collect();
                    let used: BTreeSet<_> = replicas.iter().filter_map(|id| image.brokers[id].rack.as_deref()).collect();
                    prop_assert_eq!((replicas.len(), distinct.len()), (factor, factor));
                    prop_assert!(racks < 2 || used.len() == (factor - usize::from(with_rack == 0)).min(racks));
                    prop_assert!(image.is_active(replicas[0]));
                    *leads.entry(replicas[0]).or_default() += 1;
                    partitions.push(led_by(replicas[0]));
                }
                let most = leads.values().max().expect("some");
                let least = if leads.len() == leading { *leads.values().min().expect("some") } else { 0 };
                prop_assert!(most - least <= 1, "{:?}", leads);
            }
        }

        /// When a broker fails, each of the others leads the same number of its partitions.
        #[test]
        fn followers_of_a_broker_are_on_all_others(brokers in 2..9_usize) {
            let image = cluster(&vec![(None, false); brokers]);
            let count = brokers * (brokers - 1);
            let placed = place_replicas(&candidates(&image), "t", &[], count, 2).expect("enough brokers");
            prop_assert_eq!(placed.iter().collect::<BTreeSet<_>>().len(), placed.len(), "{:?}", placed);
        }
    }
}
