//! Repairs of dead disks, crash loops and lost racks, and what the balancer does afterwards.

use super::*;
use crate::crash_loops::CrashLoops;
use crate::{Memory, Situation};
use coreline_cluster::controller::balancing::Reason;
use coreline_config::{BalanceSettings, BrokerConfig, DynamicValues};
use coreline_formats::protocol::balance::Scope;
use std::time::Duration;

const AUTOMATIC: (Scope, BrokerId) = (Scope::Automatic, BrokerId(-1));

fn settings() -> BalanceSettings {
    BrokerConfig::default().balance_settings(DynamicValues::default())
}

/// Takes a broker out of the ISR of the partitions with an even index. Returns the loads with its disk offline.
fn lose_disk(cluster: &mut Cluster, broker: BrokerId) -> Loads {
    let lost = cluster.partitions().filter(|(id, partition)| partition.is_on(broker) && id.index.0 % 2 == 0);
    let (partitions, epoch) = (lost.map(|(id, _)| id).collect(), cluster.image.brokers[&broker].epoch);
    cluster.run(&Command::LoseRecords { broker, epoch, partitions, log_ends: Vec::new() });
    let mut loads = cluster.loads();
    loads.get_mut(&broker).expect("it is active").disks.push(DiskRow::default());
    loads
}

#[test]
fn the_replicas_of_a_dead_disk_are_replaced_after_the_set_time() {
    let (mut cluster, broker, mut memory) = (Cluster::filled("aaaa"), BrokerId(3), Memory::default());
    let loads = lose_disk(&mut cluster, broker);
    let lost: BTreeSet<PartitionId> =
        cluster.partitions().filter(|(_, p)| !p.all_in_sync()).map(|(id, _)| id).collect();
    let mut plan_at = |cluster: &Cluster, seconds| {
        let now = Duration::from_secs(seconds);
        memory.observe_disks(&cluster.image, &loads, settings(), now);
        plan(&cluster.image, &loads, &memory.goal(&cluster.image, settings(), AUTOMATIC, now))
    };
    assert_eq!([0, 899].map(|seconds| plan_at(&cluster, seconds).moves.len()), [0, 0]);
    let mut restarted = cluster.clone();
    restarted.register(3);
    restarted.set_active(3, true);
    let moves = plan_at(&restarted, 900).moves;
    assert_eq!(moves.iter().map(|planned| planned.partition).collect::<BTreeSet<_>>(), lost, "others only catch up");
    assert!(!lost.is_empty() && moves.iter().all(|planned| planned.reason == Reason::OfflineDisk(broker)));
    assert_eq!(restarted.start(moves), lost.len());
    restarted.catch_up();
    assert!(restarted.partitions().all(|(id, p)| p.isr.len() == 3 && !(lost.contains(&id) && p.is_on(broker))));
    cluster.command(BalanceCommand::Maintenance(broker, true)).expect("2 are left");
    assert_eq!(plan_at(&cluster, 2000).moves, []);
}

#[test]
fn a_dead_disk_that_cannot_be_repaired_is_explained() {
    let dead = Goal { with_dead_disks: [BrokerId(3)].into(), ..goal(None) };
    let mut racks = Cluster::filled("abca");
    racks.configure("min.insync.racks", "3");
    for (mut cluster, why) in [
        (Cluster::filled("aaa"), "every other broker has a replica already"),
        (racks, "fewer racks than min.insync.racks"),
    ] {
        let loads = lose_disk(&mut cluster, BrokerId(3));
        let plan = plan(&cluster.image, &loads, &dead);
        let expected = format!("cannot move off the offline disk of broker 3: {why}");
        assert!(plan.moves.is_empty() && plan.obstacles[0].contains(&expected), "{plan:?}");
    }
}

#[test]
fn the_only_copy_stays_on_a_dead_disk() {
    let mut cluster = Cluster::new("aaa");
    cluster.create(6, 1, |_| (GIB, 0));
    let mut loads = cluster.loads();
    loads.get_mut(&BrokerId(3)).expect("it is active").replicas.clear();
    assert_eq!(plan(&cluster.image, &loads, &Goal { with_dead_disks: [BrokerId(3)].into(), ..goal(None) }).moves, []);
}

/// Restarts the brokers that `restarts` returns for each minute of an hour. Returns each decision with its minute.
fn decisions(mut cluster: Cluster, restarts: fn(u64) -> Vec<i32>) -> Vec<(u64, i32, bool)> {
    let (mut loops, mut decisions) = (CrashLoops::default(), Vec::new());
    loops.observe(&cluster.image, settings().repair_after, Duration::ZERO);
    for minute in 0..60 {
        for broker in restarts(minute) {
            cluster.register(broker);
            cluster.set_active(broker, true);
        }
        for (id, is_unstable) in
            loops.observe(&cluster.image, settings().repair_after, Duration::from_secs(60 * minute))
        {
            assert_eq!(cluster.command(BalanceCommand::Unstable(id, is_unstable)).map(|decided| decided.len()), Ok(1));
            decisions.push((minute, id.0, is_unstable));
        }
    }
    decisions
}

#[test]
fn only_a_broker_that_keeps_restarting_by_itself_is_unstable() {
    let of = |restarts| decisions(Cluster::filled("aaaa"), restarts);
    assert_eq!(of(|minute| Vec::from_iter((minute <= 30).then_some(2))), [(15, 2, true), (35, 2, false)]);
    assert_eq!(of(|minute| Vec::from_iter((minute % 4 == 0).then_some(2))), [(16, 2, true)]);
    assert_eq!(of(|minute| Vec::from_iter((minute < 10).then_some(2))), [], "it has recovered in time");
    assert_eq!(of(|minute| Vec::from_iter((minute % 6 == 0).then_some(2))), [], "it serves for long enough");
    assert_eq!(of(|minute| vec![minute as i32 % 4 + 1]), [], "rolling restarts");
    assert_eq!(of(|_| vec![1, 2, 3]), [], "most brokers crash");
    let mut rebooting = Cluster::filled("aaaa");
    rebooting.command(BalanceCommand::Maintenance(BrokerId(2), true)).expect("2 are left");
    assert_eq!(decisions(rebooting, |_| vec![2]), []);
}

#[test]
fn an_unstable_broker_is_emptied_whether_or_not_it_runs() {
    let (mut cluster, broker) = (Cluster::filled("aaaa"), BrokerId(1));
    cluster.command(BalanceCommand::Unstable(broker, true)).expect("accepted");
    assert_eq!(coreline_cluster::singleton_tasks::runner(&cluster.image), Some(BrokerId(2)));
    let mut down = cluster.clone();
    down.set_active(1, false);
    assert_eq!(Situation::of(&down.image, settings()), Situation::of(&cluster.image, settings()));
    for mut cluster in [cluster, down] {
        assert_eq!(cluster.reach(&balance()).reason(), Some(Reason::Restarts(broker)));
        assert_eq!((cluster.image.replica_count(broker), cluster.plan(&balance()).moves), (0, vec![]));
    }
}

#[test]
fn a_broker_that_crashes_before_it_serves_is_away_all_the_time() {
    let (mut cluster, mut memory) = (Cluster::filled("aaaa"), Memory::default());
    for seconds in [0, 450, 900] {
        cluster.register(4);
        memory.observe(&cluster.image, Duration::from_secs(seconds));
    }
    assert_eq!(memory.goal(&cluster.image, settings(), AUTOMATIC, Duration::from_secs(900)).gone, [BrokerId(4)].into());
}

#[test]
fn a_rack_that_returns_gets_its_replicas_back() {
    let (mut cluster, mut memory, now) = (Cluster::filled("abca"), Memory::default(), Duration::ZERO);
    memory.observe(&cluster.image, now);
    memory.hold(cluster.partitions().map(|(id, _)| id), now);
    cluster.set_active(3, false);
    let lost = Goal { gone: [BrokerId(3)].into(), ..goal(None) };
    let mut promised = cluster.clone();
    promised.configure("min.insync.racks", "3");
    let refused = promised.plan(&lost);
    assert!(refused.moves.is_empty() && refused.obstacles[0].contains("min.insync.racks"), "{refused:?}");
    memory.note_moves(&cluster.reach(&lost).moves, now);
    assert_eq!(cluster.image.replica_count(BrokerId(3)), 0);
    cluster.set_active(3, true);
    let goal = memory.goal(&cluster.image, settings(), AUTOMATIC, now);
    assert_eq!(cluster.reach(&goal).reason(), Some(Reason::Racks));
    assert!(cluster.partitions().all(|(_, partition)| cluster.racks_of(partition.target()) == 3));
}

#[test]
fn an_excluded_topic_moves_only_if_it_must() {
    let mut cluster = Cluster::filled("aaa");
    cluster.create(12, 3, |_| (GIB, 0));
    cluster.add_brokers("a");
    let moved = |entry: &str, goal: Goal| {
        let moves = cluster.plan(&Goal { excluded: vec![entry.to_owned()], ..goal }).moves;
        let names = moves.iter().filter_map(|planned| cluster.image.topic_by_id(planned.partition.topic));
        names.map(|topic| topic.name.to_string()).collect::<BTreeSet<_>>().into_iter().collect::<String>()
    };
    assert_eq!(["t", "t0", "t*", "*"].map(|entry| moved(entry, balance())), ["t0t1", "t1", "", ""]);
    assert_eq!(moved("*", Goal { decommission: Some(BrokerId(1)), ..balance() }), "t0t1");
}
