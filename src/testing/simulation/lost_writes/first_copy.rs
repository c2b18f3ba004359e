//! A broker with a new disk has copied a part of a partition when the other replicas fail.

use super::{Order, leave};
use crate::client::Connection;
use crate::cluster::{ClusterPlan, later_directory};
use crate::nemesis::ms;
use crate::producer::REQUEST_TIMEOUT;
use crate::scenario::Scenario;
use crate::small_cluster::{Cluster, scenario, with_cluster_of};
use crate::topics::ServerNumber;
use coreline_io::sim::SimRng;
use kafka_protocol::messages::ElectLeadersRequest;

const RECORDS: u32 = 100;

/// `then` gets the brokers, of which only the last one runs. With `has_caught_up`, it was in sync for a while.
fn after_a_new_disk(has_caught_up: bool, then: impl AsyncFnOnce(&mut Cluster, Order)) {
    let plan = ClusterPlan::of_three_with_a_controller(&SimRng::new(1)).with_fetch_bytes(1);
    let settings = [("min.insync.replicas", "1"), ("unclean.leader.election.enable", "true")];
    with_cluster_of(Scenario { cluster: Some(plan), ..scenario() }, &settings, async |cluster| {
        cluster.write(RECORDS).await;
        let order @ [leader, next, last] = Order::try_from(cluster.all_in_sync().await.replicas).expect("3 replicas");
        leave(cluster, last).await;
        let host = &cluster.hosts.all[last];
        host.replace_metadata(later_directory(last, &host.cluster_id(), &cluster.rng));
        // Each batch takes a round trip.
        cluster.delay(leader, last, ms(200));
        cluster.start(&[last]);
        cluster.hosts.wait_until_ready().await;
        cluster.hosts.pass(ms(5000)).await;
        if has_caught_up {
            cluster.heal(leader, last);
            cluster.all_in_sync().await;
            cluster.cut(leader, last);
            cluster.write(1).await;
            cluster.all_tell("a follower leaves", |partition| !partition.in_sync.contains(&last)).await;
        }
        cluster.kill(&[leader, next]);
        cluster.heal(leader, last);
        cluster.hosts.pass(ms(120_000)).await;
        then(cluster, order).await;
    });
}

async fn leads(cluster: &mut Cluster, server: ServerNumber) {
    cluster.partition("an unclean election", |partition| partition.leader == Some(server)).await;
}

#[test]
fn it_is_not_elected_automatically() {
    after_a_new_disk(false, async |cluster, order| {
        assert_eq!(cluster.partition("the partition", |_| true).await.leader, None);
        cluster.start(&order);
        cluster.write(5).await;
        cluster.check_all().await;
    });
}

#[test]
fn a_restart_does_not_make_it_look_complete() {
    after_a_new_disk(false, async |cluster, [_, _, last]| {
        cluster.kill(&[last]);
        cluster.start(&[last]);
        cluster.hosts.pass(ms(120_000)).await;
        assert_eq!(cluster.partition("the partition", |_| true).await.leader, None);
    });
}

#[test]
fn an_operator_can_elect_it() {
    after_a_new_disk(false, async |cluster, [_, _, last]| {
        let unclean = ElectLeadersRequest::default().with_election_type(1).with_topic_partitions(None);
        let connection = Connection::open_to(&cluster.world, "admin", last).await.expect("it runs");
        connection.call(2, &unclean.with_timeout_ms(1000), REQUEST_TIMEOUT).await.expect("a response");
        leads(cluster, last).await;
        let end = cluster.latest(last).await.expect("an offset");
        assert!((1..RECORDS.into()).contains(&end), "expected a part of the records, got {end}");
    });
}

#[test]
fn it_is_elected_once_it_has_been_in_sync() {
    after_a_new_disk(true, async |cluster, [_, _, last]| leads(cluster, last).await);
}
