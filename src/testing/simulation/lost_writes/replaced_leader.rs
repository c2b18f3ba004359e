//! A leader that is alone in sync loses contact with the controller. It must refuse writes, because it can be replaced.

use super::{CONTROLLER, Order, leave};
use crate::cluster::ClusterPlan;
use crate::nemesis::ms;
use crate::scenario::Scenario;
use crate::small_cluster::{scenario, with_cluster_of};
use coreline_io::sim::SimRng;

/// Returns whether the leader has been replaced, and whether it still acknowledges a write with `acks=1`.
fn after_a_cut(topic_settings: &[(&str, &str)]) -> (bool, bool) {
    let plan = ClusterPlan { session_ms: 3000, ..ClusterPlan::of_three_with_a_controller(&SimRng::new(1)) };
    let mut found = None;
    with_cluster_of(Scenario { cluster: Some(plan), ..scenario() }, topic_settings, async |cluster| {
        cluster.write(2).await;
        let [leader, next, last] = Order::try_from(cluster.all_in_sync().await.replicas).expect("three replicas");
        leave(cluster, last).await;
        leave(cluster, next).await;
        assert!(cluster.try_write(leader, 1).await);
        [next, last, CONTROLLER].into_iter().for_each(|other| cluster.cut(leader, other));
        cluster.start(&[next]);
        cluster.hosts.pass(ms(10_000)).await;
        found = Some((cluster.try_write(next, 1).await, cluster.try_write(leader, 1).await));
    });
    found.expect("the test has run")
}

#[test]
fn it_refuses_writes_if_an_eligible_replica_may_lead() {
    assert_eq!(after_a_cut(&[("min.insync.replicas", "2")]), (true, false));
}

#[test]
fn it_refuses_writes_if_an_unclean_election_may_replace_it() {
    assert_eq!(after_a_cut(&[("min.insync.replicas", "1"), ("unclean.leader.election.enable", "true")]), (true, false));
}

#[test]
fn it_refuses_writes_if_only_an_operator_can_replace_it() {
    assert_eq!(after_a_cut(&[("min.insync.replicas", "1")]), (false, false));
}
