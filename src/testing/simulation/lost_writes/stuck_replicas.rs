//! A replica that cannot get its records says so, with the cause.

use super::{CONTROLLER, Order, leave};
use crate::cluster::ClusterPlan;
use crate::nemesis::ms;
use crate::scenario::Scenario;
use crate::small_cluster::{Cluster, scenario, with_cluster_of};
use crate::stuck_jobs::reports;
use coreline_io::sim::SimRng;
use coreline_jobs::PATIENCE;

fn with_records(min_in_sync: &str, test: impl AsyncFnOnce(&mut Cluster, Order)) {
    let plan = ClusterPlan::of_three_with_a_controller(&SimRng::new(1));
    let settings = [("min.insync.replicas", min_in_sync)];
    with_cluster_of(Scenario { cluster: Some(plan), ..scenario() }, &settings, async |cluster| {
        cluster.write(3).await;
        let order = Order::try_from(cluster.all_in_sync().await.replicas).expect("three replicas");
        test(cluster, order).await;
    });
}

#[test]
fn a_follower_cannot_reach_its_leader() {
    with_records("2", async |cluster, [leader, _, last]| {
        cluster.cut(leader, last);
        cluster.hosts.pass(PATIENCE + ms(12_000)).await;
        reports(cluster, last, Some(("replication", "the connection to the leader fails"))).await;
        cluster.heal(leader, last);
        reports(cluster, last, None).await;
    });
}

#[test]
fn a_follower_refuses_to_truncate_and_cannot_tell_the_controller() {
    with_records("2", async |cluster, [short, next, last]| {
        let copy = cluster.hosts.all[short].copy_directory();
        cluster.write(3).await;
        // The high watermarks reach their checkpoints.
        cluster.hosts.pass(ms(6000)).await;
        cluster.kill(&[short, next, last, CONTROLLER]);
        cluster.hosts.all.iter_mut().for_each(|host| host.tune = |config| config.compares_logs = false);
        cluster.hosts.all[short].replace_directory(copy);
        cluster.start(&[CONTROLLER, short]);
        cluster.hosts.pass(ms(12_000)).await;
        cluster.cut(short, next);
        cluster.start(&[next]);
        cluster.hosts.wait_for(|host| host.server == next).await;
        cluster.knows(short, next).await;
        cluster.cut(next, CONTROLLER);
        cluster.heal(short, next);
        cluster.hosts.pass(PATIENCE + ms(3000)).await;
        reports(cluster, next, Some(("replication", "refuses to truncate"))).await;
    });
}

#[test]
fn no_other_replica_can_replace_a_corrupt_one() {
    with_records("1", async |cluster, [leader, next, last]| {
        leave(cluster, last).await;
        leave(cluster, next).await;
        cluster.write(1).await;
        cluster.hosts.all[leader].stop().await;
        cluster.hosts.all[leader].lose_partition("t-0");
        cluster.hosts.wait_for(|host| host.server == leader).await;
        assert!(!cluster.try_write(leader, 1).await);
        cluster.hosts.pass(PATIENCE + ms(1000)).await;
        reports(cluster, leader, Some(("repair", "no other replica with all records"))).await;
    });
}
