//! Plans for topics with preferred racks, and for brokers without a rack.

use super::*;
use coreline_cluster::controller::balancing::Reason;
use coreline_config::racks::LEADER_RACKS;
use proptest::prelude::*;

fn prefer(cluster: &mut Cluster, racks: &str) {
    cluster.image.broker_configs.entry(None).or_default().insert(LEADER_RACKS.to_owned(), racks.to_owned());
}

/// As [`Cluster::add_brokers`], where `-` stands for no rack.
fn add(cluster: &mut Cluster, racks: &str) {
    cluster.add_brokers(racks);
    cluster.image.brokers.values_mut().for_each(|broker| drop(broker.rack.take_if(|rack| rack == "-")));
}

fn cluster(racks: &str, partitions: i32, factor: i16) -> Cluster {
    let mut cluster = Cluster::new("");
    add(&mut cluster, racks);
    cluster.create(partitions, factor, |_| (MIB, 0));
    cluster
}

#[test]
fn a_run_brings_the_leaders_into_the_preferred_rack_and_evens_them_out_there() {
    for factor in 1..=3 {
        let mut cluster = cluster("aabbc", 40, factor);
        prefer(&mut cluster, "b");
        cluster.reach(&balance());
        let leaders = cluster.leaders();
        assert!(leaders[2] + leaders[3] == 40 && (leaders[2] - leaders[3]).abs() <= 2, "{factor}: {leaders:?}");
        assert_eq!(cluster.plan(&balance()), Plan::default(), "{factor}");
    }
}

#[test]
fn a_new_broker_in_the_preferred_rack_gets_its_share() {
    let mut cluster = Cluster::new("abc");
    prefer(&mut cluster, "a");
    cluster.create(40, 1, |_| (MIB, 0));
    assert_eq!(cluster.plan(&balance()), Plan::default());
    cluster.add_brokers("a");
    cluster.reach(&balance());
    assert_eq!(cluster.leaders(), [20, 0, 0, 20]);
}

#[test]
fn a_decommissioning_keeps_a_replica_in_the_preferred_rack() {
    let mut cluster = Cluster::new("aabc");
    prefer(&mut cluster, "a");
    cluster.create(12, 2, |_| (MIB, 0));
    cluster.command(BalanceCommand::Decommission(BrokerId(1))).expect("accepted");
    cluster.reach(&goal(None));
    assert_eq!(cluster.leaders(), [0, 12, 0, 0]);
}

#[test]
fn a_broker_without_a_rack_gets_no_copy_of_everything_and_can_leave() {
    for racks in ["aabb", "aaaa"] {
        let mut cluster = cluster(racks, 40, 3);
        add(&mut cluster, "-");
        assert!(cluster.reach(&balance()).moves.iter().all(|planned| planned.reason != Reason::Racks));
        assert!((22..=26).contains(&cluster.counts()[4]), "{racks}: {:?}", cluster.counts());
        cluster.command(BalanceCommand::Decommission(BrokerId(5))).expect("no rack is lost");
        cluster.reach(&goal(None));
        assert_eq!(cluster.counts()[4], 0);
    }
}

#[test]
fn a_broker_without_a_rack_takes_replicas_that_have_no_other_place() {
    let mut cluster = cluster("aab", 6, 3);
    add(&mut cluster, "-");
    cluster.command(BalanceCommand::Decommission(BrokerId(1))).expect("accepted");
    cluster.reach(&goal(None));
    assert_eq!(cluster.counts(), [0, 6, 6, 6]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases / 4))]

    #[test]
    fn plans_converge_with_any_racks(
        racks in "[abc-]{3,6}",
        preferred in prop::sample::subsequence(vec!["a", "b", "x"], 0..3).prop_shuffle(),
        (partitions, factor) in (1..20, 1..4_i16),
    ) {
        let mut cluster = cluster(&racks, partitions, factor);
        prefer(&mut cluster, &preferred.join(","));
        cluster.reach(&balance());
        prop_assert_eq!(cluster.plan(&balance()), Plan::default());
        if let Some(best) = preferred.iter().find(|rack| racks.contains(**rack)) {
            let rack_of = |id: BrokerId| cluster.image.brokers[&id].rack.as_deref();
            prop_assert!(cluster.partitions().all(|(_, partition)| rack_of(partition.leader) == Some(*best)));
        }
    }
}
