//! A leader is shut down while followers lack a record that it has acknowledged with `acks=1`.

use super::{CONTROLLER, Order};
use crate::cluster::ClusterPlan;
use crate::nemesis::ms;
use crate::scenario::Scenario;
use crate::small_cluster::{ALL, Cluster, scenario, with_cluster_of};
use coreline_io::sim::SimRng;

#[test]
fn a_shutdown_leaves_a_partition_only_to_a_replica_with_all_records() {
    // The followers that are cut off, `replica.lag.time.max.ms`, and whether they are only eligible at the shutdown.
    for (cut, lag_ms, have_left) in [(1, 30_000, false), (2, 30_000, false), (2, 1000, true)] {
        let mut plan = ClusterPlan::of_three_with_a_controller(&SimRng::new(1));
        plan.replication.as_mut().expect("3 replicas").lag_ms = lag_ms;
        // The session is shorter than the wait for the followers.
        let scenario = Scenario { cluster: Some(ClusterPlan { session_ms: 3000, ..plan }), ..scenario() };
        with_cluster_of(scenario, &[("min.insync.replicas", "3")], async |cluster| {
            cluster.write(2).await;
            let [leader, next, last] = Order::try_from(cluster.all_in_sync().await.replicas).expect("three replicas");
            [next, last][..cut].iter().for_each(|other| cluster.cut(leader, *other));
            assert!(cluster.try_write(leader, 1).await);
            if have_left {
                cluster.partition("the followers leave the ISR", |partition| partition.in_sync.len() == 1).await;
            }
            cluster.hosts.all[leader].stop().await;
            cluster.hosts.all[leader].stay_down();
            cluster.hosts.pass(ms(15_000)).await;
            let successor = cluster.partition("any metadata", |_| true).await.leader;
            assert_eq!(successor, (cut == 1).then_some(last), "{cut} followers are cut off, {lag_ms} ms");
            [next, last].into_iter().for_each(|other| cluster.heal(leader, other));
            cluster.start(&[leader]);
            cluster.all_in_sync().await;
            cluster.write(1).await;
            cluster.check_all().await;
            assert_eq!(cluster.records(leader).await.len(), 4, "{cut} followers are cut off, {lag_ms} ms");
        });
    }
}

#[test]
fn a_record_that_was_never_acknowledged_keeps_no_follower_from_leading() {
    let mut plan = ClusterPlan::of_three_with_a_controller(&SimRng::new(1));
    plan.replication.as_mut().expect("3 replicas").lag_ms = 300_000;
    with_cluster_of(Scenario { cluster: Some(plan), ..scenario() }, &[], async |cluster| {
        cluster.write(2).await;
        let [leader, next, last] = Order::try_from(cluster.all_in_sync().await.replicas).expect("three replicas");
        [next, last].into_iter().for_each(|other| cluster.cut(leader, other));
        assert!(!cluster.try_write(leader, ALL).await);
        cluster.hosts.all[leader].stop().await;
        cluster.hosts.all[leader].stay_down();
        assert_eq!(cluster.next_leader(leader).await, next);
        cluster.write(1).await;
        cluster.check(next).await;
    });
}

#[test]
fn the_last_node_of_a_cluster_that_shuts_down_acknowledges_nothing_that_only_it_has() {
    with_cluster_of(scenario(), &[("min.insync.replicas", "2")], async |cluster| {
        cluster.write(2).await;
        let [leader, next, last] = Order::try_from(cluster.all_in_sync().await.replicas).expect("three replicas");
        for server in [next, last] {
            assert!(cluster.try_write(leader, 1).await);
            cluster.hosts.all[server].stop().await;
            cluster.hosts.all[server].stay_down();
        }
        // Its lease still holds. But the others may return without it, and one of them is eligible.
        assert!(!cluster.try_write(leader, 1).await);
        cluster.hosts.all[leader].stop().await;
        cluster.hosts.all[leader].stay_down();
        cluster.start(&[next, last]);
        assert_eq!(cluster.next_leader(leader).await, last, "nothing is gained by waiting for the last node");
    });
}

#[test]
fn a_broker_that_returns_first_does_not_lead_without_the_records_of_one_that_stopped_later() {
    let plan = ClusterPlan::of_three_with_a_controller(&SimRng::new(1));
    with_cluster_of(Scenario { cluster: Some(plan), ..scenario() }, &[("min.insync.replicas", "2")], async |cluster| {
        cluster.write(2).await;
        let [leader, next, last] = Order::try_from(cluster.all_in_sync().await.replicas).expect("three replicas");
        for server in [next, last, leader] {
            assert!(cluster.try_write(leader, 1).await);
            cluster.hosts.all[server].stop().await;
            cluster.hosts.all[server].stay_down();
        }
        cluster.start(&[next, last]);
        cluster.hosts.pass(ms(30_000)).await;
        cluster.start(&[leader]);
        cluster.all_in_sync().await;
        cluster.write(1).await;
        cluster.check_all().await;
        assert_eq!(cluster.records(leader).await.len(), 6);
    });
}

#[test]
fn a_follower_that_shuts_down_after_the_controller_has_all_that_is_acknowledged() {
    // With the longer `replica.fetch.wait.max.ms`, the follower exits before its last fetch would end.
    for wait_ms in [500, 2000] {
        let mut plan = ClusterPlan::of_three_with_a_controller(&SimRng::new(1));
        let replication = plan.replication.as_mut().expect("3 replicas");
        replication.wait_ms = wait_ms;
        replication.lag_ms = replication.lag_ms.max(wait_ms);
        with_cluster_of(Scenario { cluster: Some(plan), ..scenario() }, &[], async |cluster| {
            cluster.write(2).await;
            let [leader, next, last] = Order::try_from(cluster.all_in_sync().await.replicas).expect("three replicas");
            let mut acknowledged = Vec::new();
            for server in [CONTROLLER, next, last, leader] {
                acknowledged.push(cluster.try_write(leader, 1).await);
                cluster.hosts.all[server].stop().await;
                cluster.hosts.all[server].stay_down();
            }
            assert_eq!(acknowledged, [true, true, false, false], "{wait_ms} ms");
            cluster.start(&[CONTROLLER, next]);
            cluster.hosts.pass(ms(30_000)).await;
            cluster.start(&[last, leader]);
            cluster.all_in_sync().await;
            cluster.write(1).await;
            cluster.check_all().await;
            let numbers = Vec::from_iter(cluster.records(leader).await.iter().map(|id| id.number));
            assert!(numbers.starts_with(&[0, 1, 2, 3]), "{wait_ms} ms: {numbers:?}");
        });
    }
}

#[test]
fn followers_that_lag_in_a_shutdown_without_a_controller_catch_up_or_lose_the_election() {
    for catches_up in [true, false] {
        let mut plan = ClusterPlan::of_three_with_a_controller(&SimRng::new(1));
        plan.replication.as_mut().expect("3 replicas").lag_ms = 30_000;
        with_cluster_of(Scenario { cluster: Some(plan), ..scenario() }, &[], async |cluster| {
            cluster.write(2).await;
            let order @ [leader, next, last] =
                Order::try_from(cluster.all_in_sync().await.replicas).expect("three replicas");
            [next, last].into_iter().for_each(|other| cluster.cut(leader, other));
            assert!(cluster.try_write(leader, 1).await);
            cluster.hosts.all[CONTROLLER].stop().await;
            cluster.hosts.all[CONTROLLER].stay_down();

            order.into_iter().for_each(|server| cluster.hosts.all[server].ask_to_stop());
            cluster.hosts.pass(ms(700)).await;
            if catches_up {
                cluster.heal(leader, next);
            }
            for server in order {
                cluster.hosts.all[server].stop().await;
                cluster.hosts.all[server].stay_down();
            }

            [next, last].into_iter().for_each(|other| cluster.heal(leader, other));
            cluster.start(&[CONTROLLER, next, last]);
            // The old leader returns long after its session has ended, or within it.
            cluster.hosts.pass(ms(if catches_up { 30_000 } else { 3000 })).await;
            cluster.start(&[leader]);
            cluster.all_in_sync().await;
            cluster.write(1).await;
            cluster.check_all().await;
            let numbers = Vec::from_iter(cluster.records(leader).await.iter().map(|id| id.number));
            assert!(numbers.starts_with(&[0, 1, 2, 3]), "catches up: {catches_up}: {numbers:?}");
        });
    }
}

/// Carries out a test after both followers have shut down, and the leader has acknowledged a third record alone. `last` is
/// eligible.
fn with_a_lone_leader(test: impl AsyncFnOnce(&mut Cluster, Order)) {
    let plan = ClusterPlan::of_three_with_a_controller(&SimRng::new(1));
    with_cluster_of(Scenario { cluster: Some(plan), ..scenario() }, &[("min.insync.replicas", "2")], async |cluster| {
        cluster.write(2).await;
        let order @ [leader, next, last] =
            Order::try_from(cluster.all_in_sync().await.replicas).expect("three replicas");
        for server in [next, last] {
            cluster.hosts.all[server].stop().await;
            cluster.hosts.all[server].stay_down();
        }
        assert!(cluster.try_write(leader, 1).await);
        test(cluster, order).await;
    });
}

#[test]
fn an_eligible_replica_waits_for_a_leader_that_shut_down_without_a_controller() {
    for is_at_once in [false, true] {
        with_a_lone_leader(async |cluster, [leader, next, last]| {
            if is_at_once {
                cluster.hosts.all[leader].ask_to_stop();
            }
            for server in [CONTROLLER, leader] {
                cluster.hosts.all[server].stop().await;
                cluster.hosts.all[server].stay_down();
            }
            // In the second round, the controller finds the leader fenced.
            for _ in 0..2 {
                cluster.kill(&[CONTROLLER]);
                cluster.start(&[CONTROLLER, next, last]);
                cluster.hosts.pass(ms(30_000)).await;
                assert_eq!(cluster.partition("any metadata", |_| true).await.leader, None, "at once: {is_at_once}");
            }
            cluster.start(&[leader]);
            cluster.all_in_sync().await;
            cluster.write(1).await;
            cluster.check_all().await;
            assert_eq!(cluster.records(leader).await.len(), 4, "at once: {is_at_once}");
        });
    }
}

#[test]
fn an_eligible_replica_replaces_a_leader_that_the_next_controller_sees_crash_or_lose_its_disk() {
    for is_watched in [true, false] {
        with_a_lone_leader(async |cluster, [leader, next, last]| {
            cluster.hosts.all[CONTROLLER].stop().await;
            cluster.hosts.all[CONTROLLER].stay_down();
            if is_watched {
                cluster.start(&[CONTROLLER]);
                cluster.hosts.pass(ms(10_000)).await;
                cluster.kill(&[leader]);
            } else {
                cluster.hosts.all[leader].lose_disk(&cluster.rng, ms(100));
            }
            cluster.start(&[CONTROLLER, next, last]);
            assert_eq!(cluster.next_leader(leader).await, last, "watched: {is_watched}");
            cluster.write(1).await;
            cluster.check(last).await;
        });
    }
}
