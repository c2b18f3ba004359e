//! What the controller accepts and refuses.

use super::*;
use BalanceCommand::{Cancel, CancelDecommission, Decommission, FinishDecommission, Maintenance, Start};
use coreline_cluster::controller::balancing::Mode;
use coreline_cluster::controller::commands::{Reassignment, TopicRef, TrashRule};
use coreline_cluster::controller::elections::led_in_maintenance;
use coreline_cluster::controller::preferred_leader_return::LeaderReturn;
use coreline_cluster::controller::records::{decode_records, encode_image};
use std::time::Duration;

fn with_topic(racks: &str, factor: i16) -> Cluster {
    let mut cluster = Cluster::new(racks);
    cluster.create(12, factor, |_| (MIB, 0));
    cluster
}

#[track_caller]
fn assert_refused(result: Result<Vec<String>, String>, part: &str) {
    assert!(result.as_ref().is_err_and(|why| why.contains(part)), "expected {part:?}, got {result:?}");
}

fn reassign(cluster: &mut Cluster, partition: PartitionId, replicas: Option<Vec<i32>>) -> Outcome {
    let reassignments = vec![Reassignment { topic: "t0".to_owned(), partition: partition.index.0, replicas }];
    cluster.run(&Command::AlterReassignments { reassignments, factor_may_change: true, unclean: false })
}

#[test]
fn a_decommissioning_is_refused_with_its_reason() {
    let second = || Decommission(BrokerId(2));
    assert_refused(
        with_topic("aaa", 3).command(second()),
        "t0-0 has replication factor 3, but only 2 brokers would remain",
    );
    assert_refused(with_topic("abcc", 3).command(second()), "is spread over 3 racks, but only 2 would remain");
    assert_refused(with_topic("a", 1).command(second()), "broker 2 is not registered: the brokers are 1");
    assert_refused(with_topic("a", 1).command(Decommission(BrokerId(1))), "it is the last broker");
    let mut cluster = with_topic("aaa", 1);
    cluster.set_active(2, false);
    assert_refused(cluster.command(second()), "has no other replica to copy from");
    let mut cluster = with_topic("aaaa", 3);
    assert_eq!(cluster.command(Decommission(BrokerId(1))).map(|decided| decided.len()), Ok(1));
    assert_eq!(cluster.command(Decommission(BrokerId(1))), Ok(Vec::new()), "it may be repeated");
    assert_refused(cluster.command(second()), "only 2 brokers would remain");
}

#[test]
fn a_broker_that_leaves_gets_nothing_new_and_may_join_again() {
    let (mut cluster, leaving) = (with_topic("aaaa", 3), BrokerId(4));
    cluster.command(Decommission(leaving)).expect("3 remain");
    cluster.create(12, 3, |_| (MIB, 0));
    assert_eq!(cluster.image.replica_count(leaving), 9);
    let (elsewhere, _) = cluster.partitions().find(|(_, partition)| !partition.is_on(leaving)).expect("of t0");
    let refused = reassign(&mut cluster, elsewhere, Some(vec![4, 1, 2]));
    assert!(format!("{refused:?}").contains("which is being decommissioned"), "{refused:?}");
    assert_refused(cluster.command(FinishDecommission(leaving)), "still has replicas");
    cluster.reach(&goal(None));
    cluster.command(FinishDecommission(leaving)).expect("it is empty");
    assert!(!cluster.image.brokers.contains_key(&leaving));
    let heartbeat = Command::Heartbeat { id: leaving, epoch: 0, serves: true, disk: DiskState::HasRoom };
    assert_eq!(cluster.run(&heartbeat), Outcome::Broker(Ok(())), "its process goes on");
    let placement = Command::ChangeShards { broker: Some(leaving), epoch: Some(0), shards: 3 };
    assert_eq!(cluster.run(&placement), Outcome::Done, "also if it is still starting");
    assert_eq!(cluster.image.shards_of(leaving), 3);
    cluster.command(CancelDecommission(leaving)).expect("it may join again");
    assert_refused(cluster.command(CancelDecommission(leaving)), "already decommissioned");
    cluster.disks.remove(&leaving);
    cluster.add_brokers("a");
    assert_eq!((cluster.image.is_active(leaving), cluster.image.balancing.mode(leaving)), (true, None));
}

#[test]
fn a_decommissioning_moves_a_topic_in_the_trash_or_says_how_to_purge_it() {
    let with_trashed = |racks| {
        let mut cluster = with_topic(racks, 3);
        let (topics, rule) = (vec![TopicRef::Name("t0".into())], TrashRule { now_ms: 0, default_ms: 100 });
        cluster.run(&Command::TrashTopics { topics, rule });
        assert_eq!(cluster.image.trash_len(), 1);
        cluster
    };
    let (mut cluster, leaving) = (with_trashed("aaaa"), BrokerId(3));
    cluster.command(Decommission(leaving)).expect("3 remain");
    assert_refused(cluster.command(FinishDecommission(leaving)), "still has replicas");
    cluster.reach(&goal(None));
    cluster.command(FinishDecommission(leaving)).expect("it is empty");
    assert_eq!([1, 2, 4].map(|id| cluster.image.replica_count(BrokerId(id))), [12; 3]);
    assert_refused(with_trashed("aaa").command(Decommission(leaving)), "`coreline topic purge t0`");
}

#[test]
fn a_cancellation_ends_the_moves_of_the_balancer_and_no_others() {
    let mut cluster = with_topic("aaa", 2);
    cluster.add_brokers("a");
    cluster.command(Start(None)).expect("accepted");
    let mut moves = cluster.plan(&balance()).moves;
    moves.retain(|planned| planned.receivers().count() > 0);
    let (late, taken_over) = (moves.split_off(3), moves[0].clone());
    assert_eq!(cluster.start(moves), 3);
    reassign(&mut cluster, taken_over.partition, Some(vec![4]));
    assert_eq!(cluster.image.balancing.moves.len(), 2);
    assert_eq!(cluster.start(vec![Move { from: vec![BrokerId(4)], ..taken_over.clone() }]), 0);
    let snapshot = decode_records(encode_image(&cluster.image)).expect("ours");
    assert_eq!(ClusterImage::from_snapshot(0, snapshot).balancing, cluster.image.balancing);
    cluster.command(Cancel).expect("accepted");
    assert_eq!(cluster.start(late), 0, "a command that was under way starts nothing");
    let going_on: Vec<_> = cluster.partitions().filter(|(_, p)| p.is_reassigning()).map(|(id, _)| id).collect();
    assert_eq!((going_on, cluster.image.balancing.moves.len()), (vec![taken_over.partition], 0));
}

#[test]
fn maintenance_is_refused_while_writes_need_the_broker() {
    let on = |broker| Maintenance(BrokerId(broker), true);
    assert_refused(with_topic("aaa", 1).command(on(1)), "Increase its replication factor first");
    let mut cluster = with_topic("aaa", 3);
    cluster.set_active(3, false);
    assert_refused(cluster.command(on(1)), "t0-0 would be left with 1 in-sync replicas, but min.insync.replicas is 2");
    cluster.set_active(3, true);
    cluster.catch_up();
    cluster.command(on(1)).expect("2 are left");
    assert_eq!(cluster.image.balancing.mode(BrokerId(1)), Some(Mode::Maintenance));
    assert_refused(cluster.command(on(2)), "(11 more partitions are affected)");
}

#[test]
fn a_broker_in_maintenance_leads_only_as_a_last_resort() {
    let (mut cluster, broker) = (with_topic("aaa", 3), BrokerId(1));
    cluster.command(Maintenance(broker, true)).expect("2 are left");
    let partitions = led_in_maintenance(&cluster.image, broker, &|_| DiskState::HasRoom, usize::MAX);
    cluster.run(&Command::ElectLeaders { election: Election::InPlaceOf(broker), partitions });
    cluster.create(6, 3, |_| (MIB, 0));
    let partitions = cluster.partitions().map(|(id, _)| id).collect();
    cluster.run(&Command::ElectLeaders { election: Election::Preferred, partitions });
    assert_eq!(cluster.leaders()[0], 0);
    cluster.set_active(2, false);
    assert_eq!(cluster.leaders(), [0, 18]);
    cluster.set_active(3, false);
    assert_eq!(cluster.leaders(), [18]);
}

#[test]
fn leaders_return_promptly_and_in_steps_only_with_the_balancer_on() {
    for (is_automatic, expected) in [(true, [100, 50, 0, 100]), (false, [0, 0, 0, 100])] {
        let (mut cluster, interval) = (Cluster::new("aaa"), Duration::from_secs(300));
        cluster.create(450, 3, |_| (MIB, 0));
        let mut returns = LeaderReturn::new(Some(interval), Duration::ZERO);
        cluster.set_active(1, false);
        cluster.set_active(1, true);
        cluster.catch_up();
        // No election takes place, as if each leader handed over again at once.
        let next = |seconds| {
            returns.next(&cluster.image, &|_| DiskState::HasRoom, is_automatic, Duration::from_secs(seconds)).len()
        };
        assert_eq!([10, 11, 12, 300].map(next), expected);
    }
}

#[test]
fn tasks_leave_a_broker_in_maintenance() {
    use coreline_cluster::singleton_tasks::runner;
    let mut cluster = Cluster::new("abc");
    cluster.command(BalanceCommand::Maintenance(BrokerId(1), true)).expect("it has no replicas");
    assert_eq!(runner(&cluster.image), Some(BrokerId(2)));
}
