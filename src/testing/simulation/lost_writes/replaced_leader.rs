//! A leader loses contact with the controller. It must refuse writes and delete nothing, because it
//! can be replaced.

use super::{CONTROLLER, Order, fetch, leave};
use crate::client::Connection;
use crate::cluster::ClusterPlan;
use crate::nemesis::ms;
use crate::producer::REQUEST_TIMEOUT;
use crate::scenario::Scenario;
use crate::small_cluster::{ALL, Cluster, TOPIC, lost, scenario, with_cluster_of};
use crate::topics::ServerNumber;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_io::sim::SimRng;
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};

/// The resource type of a topic's settings.
const OF_TOPIC: i8 = 2;

/// A consumer may have got that far at another leader.
async fn fetch_beyond_the_end(cluster: &Cluster, server: ServerNumber) -> ErrorCode {
    fetch(cluster, server, 12, 100).await.error_code.into()
}

/// The leader is alone in sync. Returns whether it has been replaced, and whether it still acknowledges a write with `acks=1`.
fn after_a_cut(topic_settings: &[(&str, &str)]) -> (bool, bool) {
    let plan = ClusterPlan { session_ms: 3000, ..ClusterPlan::of_three_with_a_controller(&SimRng::new(1)) };
    let mut found = None;
    with_cluster_of(Scenario { cluster: Some(plan), ..scenario() }, topic_settings, async |cluster| {
        cluster.write(2).await;
        let [leader, next, last] = Order::try_from(cluster.all_in_sync().await.replicas).expect("three replicas");
        leave(cluster, last).await;
        leave(cluster, next).await;
        assert!(cluster.try_write(leader, 1).await);
        assert_eq!(fetch_beyond_the_end(cluster, leader).await, ErrorCode::OffsetOutOfRange);
        [next, last, CONTROLLER].into_iter().for_each(|other| cluster.cut(leader, other));
        cluster.start(&[next]);
        cluster.hosts.pass(ms(10_000)).await;
        assert_eq!(fetch_beyond_the_end(cluster, leader).await, ErrorCode::NotLeaderOrFollower);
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

/// A follower can be elected right after its last fetch, if the session of the leader has expired by then.
#[test]
fn a_fetch_proves_its_leadership_for_at_most_half_a_session() {
    let plan = ClusterPlan { session_ms: 3000, ..ClusterPlan::of_three_with_a_controller(&SimRng::new(1)) };
    with_cluster_of(Scenario { cluster: Some(plan), ..scenario() }, &[], async |cluster| {
        cluster.write(2).await;
        let [leader, next, last] = Order::try_from(cluster.all_in_sync().await.replicas).expect("three replicas");
        cluster.kill(&[CONTROLLER]);
        cluster.hosts.pass(ms(5000)).await;
        assert!(cluster.try_write(leader, ALL).await, "its followers vouch for it");
        [next, last].into_iter().for_each(|other| cluster.cut(leader, other));
        cluster.hosts.pass(ms(1510)).await;
        assert!(!cluster.try_write(leader, 1).await);
    });
}

/// `replica.fetch.wait.max.ms` is 500. Each write comes after half a session without records, and before that wait would end.
#[test]
fn idle_followers_prove_its_leadership_although_the_fetch_wait_exceeds_half_a_session() {
    let plan = ClusterPlan { session_ms: 800, ..ClusterPlan::of_three_with_a_controller(&SimRng::new(1)) };
    with_cluster_of(Scenario { cluster: Some(plan), ..scenario() }, &[], async |cluster| {
        cluster.write(2).await;
        let leader = cluster.all_in_sync().await.leader.expect("it has a leader");
        cluster.kill(&[CONTROLLER]);
        for write in 0..10 {
            assert!(cluster.try_write(leader, ALL).await, "write {write}");
            cluster.hosts.pass(ms(450)).await;
        }
    });
}

/// The other replicas would take over its log start when it leads again.
#[test]
fn it_deletes_nothing_by_a_retention_time_that_may_be_outdated() {
    let plan = ClusterPlan { session_ms: 3000, ..ClusterPlan::of_three_with_a_controller(&SimRng::new(1)) };
    let settings = [("retention.ms", "20000"), ("segment.ms", "1000")];
    with_cluster_of(Scenario { cluster: Some(plan), ..scenario() }, &settings, async |cluster| {
        cluster.write(5).await;
        // This record stays in any case. A replica without any would be fetched again.
        cluster.hosts.pass(ms(15_000)).await;
        cluster.write(1).await;
        let [leader, next, last] = Order::try_from(cluster.all_in_sync().await.replicas).expect("three replicas");
        [next, last, CONTROLLER].into_iter().for_each(|other| cluster.cut(leader, other));
        let change = AlterableConfig::default().with_name(text("retention.ms")).with_value(Some(text("-1")));
        let topic = AlterConfigsResource::default().with_resource_type(OF_TOPIC).with_resource_name(text(TOPIC));
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![topic.with_configs(vec![change])]);
        let keep = async |world: &_| {
            let connection = Connection::open_to(world, "operator", next).await.map_err(lost)?;
            let response = connection.call(1, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
            if response.responses[0].error_code == 0 { Ok(()) } else { Err(format!("{response:?}")) }
        };
        cluster.until("keep the records for ever", keep).await;
        cluster.hosts.pass(ms(10_000)).await;
        [next, last, CONTROLLER].into_iter().for_each(|other| cluster.heal(leader, other));
        cluster.write(1).await;
        cluster.check_all().await;
    });
}
