//! What holds for the plans of all clusters.

use super::*;
use proptest::prelude::*;

/// The partitions of a topic, its replication factor, and a seed for its sizes and rates.
type Topic = (i32, i16, u64);

fn racks(count: std::ops::Range<usize>) -> impl Strategy<Value = String> {
    prop::collection::vec(prop::sample::select(vec!['a', 'a', 'b', 'c']), count).prop_map(String::from_iter)
}

fn topics(partitions: std::ops::Range<i32>) -> impl Strategy<Value = Vec<Topic>> {
    prop::collection::vec((partitions, 1..4_i16, any::<u64>()), 1..6)
}

/// Sizes differ by a factor of up to 256 between topics and 4 within one. Some topics are empty, and some are idle.
fn cluster(racks: &str, topics: &[Topic], has_load: bool) -> Cluster {
    let mut cluster = Cluster::new(racks);
    for (partitions, factor, seed) in topics.iter().copied() {
        let (size, rate) =
            (((32 * MIB) << (seed % 9)) * i64::from(seed % 7 > 0), (seed % 5) as i64 * MIB * i64::from(has_load));
        let times = |index: usize, salt: u64| 1 + (mix(seed ^ salt ^ index as u64) % 4) as i64;
        cluster.create(partitions, factor, |index| (size * times(index, 0), rate * times(index, 1 << 40)));
    }
    cluster
}

/// Returns the bytes that the brokers have beyond the mean, which is the least that must move, and that mean.
fn minimum_and_mean(cluster: &Cluster) -> (i64, i64) {
    let bytes = cluster.bytes();
    let mean = bytes.iter().sum::<i64>() / bytes.len() as i64;
    (bytes.iter().map(|bytes| (bytes - mean).max(0)).sum(), mean)
}

/// A single new broker is the hardest case. The minimum ignores the load, which may itself require more moves.
#[test]
fn evening_out_the_load_adds_few_bytes() {
    let ratio = |seed: u64| {
        let mut cluster = cluster("aaaaaa", &[(200 + (mix(seed) % 40) as i32, 1 + (seed % 2) as i16, seed)], true);
        cluster.add_brokers("a");
        copied_bytes(&cluster.plan(&balance())) as f64 / minimum_and_mean(&cluster).0 as f64
    };
    let with_bytes_and_load = (1..).filter(|seed| seed % 5 > 0 && seed % 7 > 0).take(100);
    let misses: Vec<f64> = with_bytes_and_load.map(ratio).filter(|ratio| *ratio > 1.2).collect();
    assert!(misses.len() <= 1 && misses.iter().all(|ratio| *ratio < 1.3), "{misses:?}");
}

proptest! {
    #[test]
    fn plans_keep_replicas_and_racks_and_converge(
        (old, new) in (racks(3..7), racks(0..4)),
        topics in topics(1..30),
        leaving in prop::option::of(1..4),
    ) {
        let mut cluster = cluster(&old, &topics, true);
        cluster.add_brokers(&new);
        let leaving = leaving.map(BrokerId).filter(|id| cluster.command(BalanceCommand::Decommission(*id)).is_ok());
        let plan = cluster.plan(&balance());
        for planned in &plan.moves {
            prop_assert_eq!(planned.to.iter().collect::<BTreeSet<_>>().len(), planned.from.len());
            prop_assert!(cluster.racks_of(planned.to.clone()) >= cluster.racks_of(planned.from.clone()), "{:?}", planned);
        }
        cluster.carry_out(&plan);
        prop_assert_eq!(leaving.map_or(0, |id| cluster.image.replica_count(id)), 0);
        prop_assert_eq!(cluster.plan(&balance()), Plan::default());
    }

    #[test]
    fn hardly_more_bytes_move_than_necessary((old, new) in (3..7_usize, 1..5_usize), topics in topics(60..150)) {
        let mut cluster = cluster(&"a".repeat(old), &topics, false);
        cluster.add_brokers(&"a".repeat(new));
        let (minimum, mean) = minimum_and_mean(&cluster);
        let copied = copied_bytes(&cluster.reach(&balance()));
        prop_assert!(copied <= minimum / 5 * 6, "{} for {}", copied, minimum);
        let largest = cluster.sizes.values().map(|(bytes, _)| *bytes).max().unwrap_or(0);
        let after = cluster.bytes();
        prop_assert!(after.iter().all(|bytes| (bytes - mean).abs() <= mean / 25 + largest), "{:?}", after);
    }

    #[test]
    fn a_decommissioning_copies_only_what_the_broker_has(racks in racks(4..8), topics in topics(1..30)) {
        let mut cluster = cluster(&racks, &topics, true);
        if cluster.command(BalanceCommand::Decommission(BrokerId(1))).is_ok() {
            let own = cluster.bytes()[0];
            prop_assert_eq!(copied_bytes(&cluster.reach(&goal(None))), own);
            prop_assert_eq!(cluster.counts()[0], 0);
        }
    }

    /// The balancer plans again while it moves replicas, and another broker may take over after any step.
    #[test]
    fn new_plans_continue_one_that_is_in_progress(new in 1..4_usize, topics in topics(10..40), failover in 1..40) {
        let mut cluster = cluster("aaa", &topics, true);
        cluster.add_brokers(&"a".repeat(new));
        cluster.command(BalanceCommand::Start(None)).expect("accepted");
        let (mut allowed, mut copied) = (copied_bytes(&cluster.plan(&balance())), 0);
        let (mut schedule, mut goal) = (Schedule::default(), balance());
        for round in 0.. {
            let plan = cluster.plan(&goal);
            if round == failover {
                (schedule, allowed) = (Schedule::default(), copied + copied_bytes(&plan));
            }
            schedule.update(plan);
            let moves = schedule.next(&cluster.image);
            if moves.is_empty() {
                break;
            }
            goal.held.extend(moves.iter().map(|planned| planned.partition));
            copied += copied_bytes(&Plan { moves: moves.clone(), ..Plan::default() });
            cluster.start(moves);
            cluster.catch_up();
        }
        prop_assert!(copied <= allowed, "{} for {}", copied, allowed);
        prop_assert!(cluster.image.balancing.moves.is_empty() && cluster.plan(&goal).moves.is_empty());
    }
}
