//! What the planner does in particular clusters.

use super::*;
use crate::{Memory, report};
use coreline_cluster::controller::balancing::Reason;
use coreline_cluster::controller::commands::Reassignment;
use coreline_config::{BrokerConfig, DynamicValues};
use coreline_formats::protocol::balance::Scope;
use std::time::Duration;

fn gone(brokers: &[i32]) -> Goal {
    Goal { gone: brokers.iter().copied().map(BrokerId).collect(), ..balance() }
}

#[test]
fn a_new_broker_gets_its_share_and_no_more_is_copied() {
    for bytes in [0, GIB] {
        let mut cluster = Cluster::new("aaa");
        [50, 6, 1].into_iter().for_each(|partitions| cluster.create(partitions, 3, |_| (bytes, 0)));
        cluster.add_brokers("a");
        let plan = cluster.reach(&balance());
        assert_eq!(plan.moves.iter().flat_map(Move::receivers).collect::<Vec<_>>(), [BrokerId(4); 42]);
        assert_eq!((cluster.counts(), cluster.leaders().iter().min()), (vec![43, 43, 43, 42], Some(&14)));
        let of_small = cluster.each(|_, id, _| i64::from(id.topic == cluster.image.topic("t1").expect("created").id));
        assert!(of_small[3] >= 2, "the new broker has a part of each topic: {of_small:?}");
        assert_eq!(cluster.plan(&balance()), Plan::default());
    }
}

#[test]
fn hot_partitions_are_spread_although_bytes_and_counts_are_even() {
    let mut cluster = Cluster::new("aaa");
    cluster.create(30, 1, |index| (GIB, if index % 3 == 0 { 20 * MIB } else { 0 }));
    let writes = |cluster: &Cluster| cluster.each(|_, id, _| cluster.sizes[&id].1 / MIB).into_iter().max();
    assert_eq!(writes(&cluster), Some(200));
    assert_eq!(cluster.reach(&balance()).reason().map(Reason::is_optional), Some(true));
    assert_eq!((writes(&cluster), cluster.counts()), (Some(80), vec![10; 3]));
}

#[test]
fn hot_leaders_are_spread_without_copying() {
    let mut cluster = Cluster::new("aaa");
    cluster.create(30, 3, |index| (GIB, if index % 3 == 0 { 20 * MIB } else { 0 }));
    assert_eq!(copied_bytes(&cluster.reach(&balance())), 0);
    let served = cluster.each(|broker, id, p| i64::from(p.leader == broker) * cluster.sizes[&id].1 / MIB);
    assert_eq!((served.iter().max(), cluster.leaders()), (Some(&80), vec![10; 3]));
}

#[test]
fn a_larger_broker_stores_more() {
    let mut cluster = Cluster::new("aa");
    cluster.disks.insert(BrokerId(2), vec![200_000 * GIB]);
    cluster.create(60, 1, |_| (GIB, 0));
    cluster.reach(&balance());
    assert_eq!(cluster.counts(), [20, 40]);
}

#[test]
fn replicas_spread_to_a_new_rack() {
    let mut cluster = Cluster::new("aab");
    cluster.create(12, 3, |_| (GIB, 0));
    cluster.add_brokers("c");
    assert_eq!(cluster.reach(&balance()).reason(), Some(Reason::Racks));
    assert!(cluster.partitions().all(|(_, partition)| cluster.racks_of(partition.target()) == 3));
    assert_eq!(cluster.counts(), [6, 6, 12, 12]);
}

#[test]
fn a_disk_that_fills_up_is_relieved_even_while_the_cluster_is_unhealthy() {
    let mut cluster = Cluster::new("aaaa");
    cluster.create(40, 2, |_| (GIB, 0));
    cluster.disks.insert(BrokerId(1), vec![24 * GIB]);
    cluster.set_active(4, false);
    let plan = cluster.plan(&balance());
    assert_eq!(plan.paused.as_deref(), Some("broker 4 is fenced"));
    assert!(plan.moves.iter().all(|planned| planned.reason == Reason::DiskUsage(BrokerId(1))));
    assert_eq!(copied_bytes(&plan), 4 * GIB, "from 83 % to below 70 %");
    cluster.disks.values_mut().for_each(|disks| *disks = vec![24 * GIB]);
    let plan = cluster.plan(&balance());
    assert!(plan.moves.is_empty() && plan.obstacles[0].contains("broker 1 is more than 80 % full"), "{plan:?}");
}

#[test]
fn the_disks_of_a_broker_are_relieved_and_evened_out_among_themselves() {
    let mut cluster = Cluster::new("aa");
    cluster.create(20, 2, |_| (GIB, 0));
    cluster.disks.values_mut().for_each(|disks| *disks = vec![24 * GIB, 24 * GIB]);
    let relief = cluster.reach(&goal(None));
    assert_eq!((relief.moves.len(), relief.disk_moves.len()), (0, 2 * 4));
    assert_eq!(cluster.reach(&balance()).disk_moves.len(), 2 * 6);
    assert_eq!(cluster.plan(&balance()), Plan::default());
}

#[test]
fn repair_goes_on_until_a_majority_is_away() {
    let mut cluster = Cluster::new("aaaaa");
    cluster.create(20, 3, |_| (GIB, 0));
    cluster.set_active(5, false);
    assert_eq!(cluster.plan(&balance()).moves, [], "it may come back");
    cluster.set_active(4, false);
    let plan = cluster.plan(&gone(&[5]));
    assert!(plan.moves.len() == 12 && plan.moves.iter().all(|planned| planned.reason == Reason::Repair(BrokerId(5))));
    let mut worse = cluster.clone();
    worse.set_active(3, false);
    let plan = worse.plan(&gone(&[5]));
    assert!(plan.moves.is_empty() && plan.obstacles[0].contains("3 of 5 brokers are fenced"), "{plan:?}");
    // Moves that keep a replica on broker 4 do not wait for it.
    cluster.reach(&gone(&[5]));
    assert_eq!((cluster.image.balancing.moves.len(), cluster.image.replica_count(BrokerId(5))), (0, 0));
    cluster.reach(&gone(&[4, 5]));
    assert!(cluster.partitions().all(|(_, partition)| partition.isr.len() == 3 && partition.replicas.len() == 3));
    assert_eq!(cluster.image.balancing.moves.len(), 0);
}

#[test]
fn a_rack_is_waited_for_unless_all_its_brokers_are_gone() {
    let mut cluster = Cluster::new("aabbcc");
    cluster.create(12, 3, |_| (GIB, 0));
    [5, 6].into_iter().for_each(|broker| cluster.set_active(broker, false));
    let plan = cluster.plan(&gone(&[6]));
    assert!(plan.moves.is_empty() && plan.obstacles[0].contains("cannot move off broker 6"), "{plan:?}");
    assert_eq!(cluster.plan(&gone(&[5, 6])).moves.len(), 12);
}

#[test]
fn the_reassignment_of_an_operator_is_left_alone() {
    let mut cluster = Cluster::new("aaaa");
    cluster.create(4, 1, |_| (GIB, 0));
    let to_first = |partition| Reassignment { topic: "t0".to_owned(), partition, replicas: Some(vec![1]) };
    let reassignments = (0..4).map(to_first).collect();
    cluster.run(&Command::AlterReassignments { reassignments, factor_may_change: false, unclean: false });
    let plan = cluster.plan(&Goal { decommission: Some(BrokerId(1)), ..balance() });
    assert_eq!((plan.moves.len(), plan.of_operators.len()), (1, 3));
    assert!(
        plan.obstacles[0].ends_with("and 2 more cannot move off broker 1: an operator's reassignment is in progress")
    );
    assert!(plan.moves.iter().all(|planned| !plan.of_operators.contains(&planned.partition)));
}

#[test]
fn a_broker_copies_a_few_replicas_at_a_time_and_the_report_adds_up() {
    let mut cluster = Cluster::new("aaa");
    cluster.create(40, 3, |_| (300 * MIB, 0));
    cluster.add_brokers("a");
    cluster.command(BalanceCommand::Start(None)).expect("accepted");
    let mut schedule = Schedule::new(cluster.plan(&balance()).moves);
    let moves = schedule.next(&cluster.image);
    assert_eq!(moves.iter().flat_map(Move::receivers).count(), 4, "until 1 GiB is reached");
    cluster.start(moves);
    assert_eq!(schedule.next(&cluster.image), []);
    let state = report(&cluster.image, &cluster.loads(), cluster.plan(&balance()), false);
    assert_eq!((state.moving.bytes, state.planned.bytes), (4 * 300 * MIB, 26 * 300 * MIB));
    assert_eq!(state.brokers.iter().map(|broker| broker.replicas).collect::<Vec<_>>(), [40, 40, 40, 4]);
}

#[test]
fn shifting_load_moves_no_partition_twice() {
    let (mut cluster, mut memory, mut moved) = (Cluster::new("aaa"), Memory::default(), BTreeSet::new());
    let settings = BrokerConfig::default().balance_settings(DynamicValues::default());
    cluster.create(30, 1, |_| (GIB, 0));
    for minute in 0..30 {
        let (now, hot) = (Duration::from_secs(60 * minute), BrokerId(minute as i32 % 3 + 1));
        let rates: Vec<_> =
            cluster.partitions().map(|(id, p)| (id, (GIB, i64::from(p.leader == hot) * 20 * MIB))).collect();
        cluster.sizes.extend(rates);
        memory.observe(&cluster.image, now);
        let goal = memory.goal(&cluster.image, settings, (Scope::Automatic, BrokerId(-1)), now);
        let partitions: Vec<_> = cluster.reach(&goal).moves.iter().map(|planned| planned.partition).collect();
        assert!(partitions.iter().all(|id| moved.insert(*id)), "in minute {minute}");
        memory.hold(partitions, now);
    }
    assert!(!moved.is_empty());
}

#[test]
fn a_broker_is_gone_after_the_set_time_unless_it_is_in_maintenance() {
    let (mut cluster, mut memory) = (Cluster::new("aaaaa"), Memory::default());
    let settings = BrokerConfig::default().balance_settings(DynamicValues::default());
    cluster.command(BalanceCommand::Maintenance(BrokerId(4), true)).expect("it has no replicas");
    [4, 5].into_iter().for_each(|broker| cluster.set_active(broker, false));
    memory.observe(&cluster.image, Duration::from_secs(100));
    let mut gone = |scope, seconds| {
        let goal = memory.goal(&cluster.image, settings, (scope, BrokerId(-1)), Duration::from_secs(seconds));
        goal.gone.into_iter().map(|id| id.0).collect::<Vec<_>>()
    };
    assert_eq!(
        [gone(Scope::Automatic, 999), gone(Scope::Automatic, 1000), gone(Scope::Current, 1000)],
        [vec![], vec![5], vec![]]
    );
}

#[test]
fn partitions_stay_after_a_restart_but_not_after_the_return_of_a_replaced_broker() {
    let settings = BrokerConfig::default().balance_settings(DynamicValues::default());
    for (away, held) in [(Duration::from_secs(10), 6), (settings.repair_after, 0)] {
        let (mut cluster, mut memory) = (Cluster::new("aaaa"), Memory::default());
        cluster.create(6, 3, |_| (GIB, 0));
        cluster.set_active(4, false);
        memory.observe(&cluster.image, Duration::ZERO);
        memory.goal(&cluster.image, settings, (Scope::Automatic, BrokerId(-1)), away);
        memory.hold(cluster.partitions().map(|(id, _)| id), away);
        cluster.set_active(4, true);
        memory.observe(&cluster.image, away);
        assert_eq!(memory.goal(&cluster.image, settings, (Scope::Automatic, BrokerId(-1)), away).held.len(), held);
    }
}

/// `CORELINE_BROKERS=100 CORELINE_PARTITIONS=500000`, with an optimised build, prints the time that the manual states.
#[test]
fn a_cluster_doubles_and_shrinks_again() {
    let number = |name, default: usize| std::env::var(name).map_or(default, |text| text.parse().expect("a number"));
    let (brokers, partitions) = (number("CORELINE_BROKERS", 12), number("CORELINE_PARTITIONS", 2000));
    let racks: String = "abc".chars().cycle().take(brokers / 2).collect();
    let mut cluster = Cluster::new(&racks);
    for topic in 0..partitions as u64 / 250 {
        let size = |index| (MIB << (mix(topic) % 10)) + (mix(topic << 20 | index as u64) % (1 << 20)) as i64;
        cluster.create(250, 3, |index| (size(index), size(index) / 5000));
    }
    let timed = |cluster: &Cluster, what: &str, goal: &Goal| {
        let (loads, begun) = (cluster.loads(), std::time::Instant::now());
        let plan = plan(&cluster.image, &loads, goal);
        println!("{what}: {} moves planned in {:?}", plan.moves.len(), begun.elapsed());
        copied_bytes(&plan) as f64 / cluster.sizes.values().map(|(bytes, _)| 3 * bytes).sum::<i64>() as f64
    };
    cluster.add_brokers(&racks);
    let part = timed(&cluster, "twice the brokers", &balance());
    assert!((0.45..0.55).contains(&part), "half of the bytes move, not {part}");
    let half = (1..=brokers as i32 / 4).map(BrokerId);
    half.for_each(|broker| drop(cluster.command(BalanceCommand::Decommission(broker)).expect("others remain")));
    assert!(timed(&cluster, "half of the old ones leave", &goal(None)) > 0.4);
}
