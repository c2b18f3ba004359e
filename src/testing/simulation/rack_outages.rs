//! Two brokers in one rack, one in another, and a controller that survives both: a short stall of the second rack, and the
//! loss of the first.

use crate::client::Connection;
use crate::cluster::ClusterPlan;
use crate::groups::text;
use crate::links::{Coordinates, find_coordinator};
use crate::nemesis::ms;
use crate::producer::REQUEST_TIMEOUT;
use crate::racks::{MIN_RACKS, set};
use crate::records::{self, Codec, RecordId};
use crate::scenario::Scenario;
use crate::small_cluster::{ALL, Cluster, TOPIC, lost, produce, scenario, with_cluster_of};
use crate::stuck_jobs::reports;
use crate::topics::ServerNumber;
use crate::world::World;
use coreline_formats::error_code::ErrorCode;
use coreline_io::sim::SimRng;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::{GroupId, OffsetCommitRequest, TopicName};

const RACK_A: [ServerNumber; 2] = [0, 2];
/// The only broker of the second rack.
const B: ServerNumber = 1;
const CAP: &str = "coreline.min.insync.racks.cap";

fn plan() -> ClusterPlan {
    ClusterPlan::of_three_with_a_controller(&SimRng::new(1))
}

fn with_two_racks(plan: ClusterPlan, test: impl AsyncFnOnce(&mut Cluster)) {
    let mut scenario = Scenario { cluster: Some(plan), ..scenario() };
    scenario.features.racks = 2;
    with_cluster_of(scenario, &[("min.insync.replicas", "1")], async |cluster| {
        cluster.write(2).await;
        test(cluster).await;
    });
}

/// Puts `min.insync.racks=2` into the file of one broker. The other nodes must get it from there.
async fn promise_two_racks(cluster: &mut Cluster) {
    cluster.hosts.all[B].set(MIN_RACKS, "2");
    cluster.hosts.pass(ms(1500)).await;
}

/// Returns true if a broker of the first rack acknowledges a write with `acks=all`. Each attempt waits for up to 2 s.
async fn first_rack_acknowledges(cluster: &mut Cluster) -> bool {
    cluster.try_write(RACK_A[0], ALL).await || cluster.try_write(RACK_A[1], ALL).await
}

#[test]
fn the_second_rack_stays_in_sync_through_a_short_pause_unless_latency_is_chosen() {
    with_two_racks(plan().with_default_timeouts(), async |cluster| {
        // If it leads, it is demoted in the first round, and follows in the second.
        for _ in 0..2 {
            cluster.machine(B).pause();
            assert!(!first_rack_acknowledges(cluster).await, "acknowledged in one rack");
            cluster.hosts.pass(ms(2000)).await;
            assert!(!first_rack_acknowledges(cluster).await, "acknowledged in one rack");
            cluster.machine(B).resume();
            cluster.write(1).await;
        }
        cluster.kill(&RACK_A);
        cluster.partition("the second rack leads", |partition| partition.leader == Some(B)).await;
        cluster.check(B).await;

        cluster.start(&RACK_A);
        cluster.all_in_sync().await;
        cluster
            .until("choose latency", async |world| set(world, None, "coreline.stall.keep.racks", "false").await)
            .await;
        cluster.machine(B).pause();
        let paused = cluster.world.handle.now();
        while !first_rack_acknowledges(cluster).await {
            assert!(cluster.world.handle.now().since(paused) < ms(5000), "writes wait until the broker is fenced");
            cluster.hosts.pass(ms(100)).await;
        }
    });
}

#[test]
fn a_rack_that_left_the_isr_has_everything_when_the_other_is_lost_and_writes_once_the_minimum_is_lowered() {
    with_two_racks(plan(), async |cluster| {
        // After a restart it follows. A new leader would not tell its latest offset while the high watermark stands still.
        cluster.kill(&[B]);
        cluster.all_tell("it has left the ISR", |partition| !partition.in_sync.contains(&B)).await;
        cluster.start(&[B]);
        cluster.all_in_sync().await;
        promise_two_racks(cluster).await;
        cluster.write(2).await;
        cluster.kill(&[B]);
        cluster.all_tell("one rack is in sync", |partition| !partition.in_sync.contains(&B)).await;
        assert!(!first_rack_acknowledges(cluster).await, "acknowledged in one rack");
        let leader = cluster.leader().await;
        assert!(cluster.try_write(leader, 1).await);
        assert_eq!(cluster.latest(leader).await, Ok(cluster.end()), "a record in one rack is committed");

        cluster.kill(&RACK_A);
        cluster.start(&[B]);
        cluster.partition("the second rack leads", |partition| partition.leader == Some(B)).await;
        assert!(!cluster.try_write(B, ALL).await, "acknowledged in one rack");
        cluster.until("lower the minimum", async |world| set(world, None, CAP, "1").await).await;
        cluster.write(1).await;
        cluster.check(B).await;

        cluster.until("restore the minimum", async |world| set(world, None, CAP, "2").await).await;
        cluster.hosts.pass(ms(100)).await;
        assert!(!cluster.try_write(B, ALL).await, "acknowledged in one rack");
        cluster.start(&RACK_A);
        cluster.write(1).await;
        cluster.check_all().await;
    });
}

/// As in Kafka 4.4, where the high watermark stands still, too. `NOT_ENOUGH_REPLICAS_AFTER_APPEND` is its error for a write that
/// the high watermark has passed before the ISR shrank, and such a write is acknowledged here.
#[test]
fn a_write_that_waits_while_the_isr_becomes_too_small_times_out() {
    for (key, minimum) in [(MIN_RACKS, "2"), ("min.insync.replicas", "3")] {
        with_two_racks(plan(), async |cluster| {
            cluster.kill(&[B]);
            cluster.all_tell("it has left the ISR", |partition| !partition.in_sync.contains(&B)).await;
            cluster.start(&[B]);
            cluster.all_in_sync().await;
            cluster.until("raise the minimum", async |world| set(world, Some(TOPIC), key, minimum).await).await;
            cluster.write(1).await;
            let leader = cluster.leader().await;
            cluster.machine(B).pause();
            // The first write waits for 2 s, and the follower leaves the ISR after 1 s.
            for expected in [ErrorCode::RequestTimedOut, ErrorCode::NotEnoughReplicas] {
                let (id, now_ms) = (RecordId { producer: 1, number: 0 }, cluster.world.client.wall_ms());
                let batch = records::encode(0, id, &[100], false, now_ms, Codec::None, None);
                let response = produce(&cluster.world, leader, ALL, batch).await.expect_err("too few replicas have it");
                assert!(response.contains(&format!("error_code: {},", expected.code())), "{key}: {response}");
            }
            assert_eq!(cluster.latest(leader).await, Ok(cluster.end()), "{key}: the record is committed");
        });
    }
}

#[test]
fn an_internal_topic_that_cannot_be_created_is_stuck_until_it_can() {
    with_two_racks(plan(), async |cluster| {
        cluster.hosts.all.iter_mut().for_each(|host| host.set(MIN_RACKS, "3"));
        let connection = Connection::open_to(&cluster.world, "group", B).await.map_err(lost).expect("it runs");
        let found = find_coordinator(&cluster.world, &connection, Coordinates::Group, "group").await.map_err(lost);
        assert!(matches!(found, Ok(Err(_))), "{found:?}");
        reports(cluster, B, Some(("coordinator", "min.insync.racks is 3"))).await;
        // No client asks again.
        cluster.hosts.all.iter_mut().for_each(|host| host.set(MIN_RACKS, "2"));
        reports(cluster, B, None).await;
        cluster.until("commit an offset", commit_offset).await;
    });
}

async fn commit_offset(world: &World) -> Result<(), String> {
    let connection = Connection::open(world, "group").await.map_err(lost)?;
    let found = find_coordinator(world, &connection, Coordinates::Group, "group").await.map_err(lost)?;
    let coordinator = found.map_err(|code| format!("no coordinator: {code}"))?;
    let topic = OffsetCommitRequestTopic::default().with_name(TopicName(text(TOPIC)));
    let topic = topic.with_partitions(vec![OffsetCommitRequestPartition::default()]);
    let request = OffsetCommitRequest::default().with_group_id(GroupId(text("group"))).with_topics(vec![topic]);
    let connection = Connection::open_to(world, "group", coordinator).await.map_err(lost)?;
    let response = connection.call(8, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    if response.topics[0].partitions[0].error_code == 0 { Ok(()) } else { Err(format!("{response:?}")) }
}

/// No follower holds the high watermark back there.
#[test]
fn an_internal_topic_with_one_replica_does_not_escape_the_default() {
    with_two_racks(ClusterPlan { replication: None, ..plan() }, async |cluster| {
        cluster.until("commit an offset", commit_offset).await;
        // The controller would refuse to raise the default above what this topic has.
        cluster.hosts.all.iter_mut().for_each(|host| host.set(MIN_RACKS, "2"));
        cluster.hosts.pass(ms(100)).await;
        assert!(commit_offset(&cluster.world).await.is_err(), "acknowledged in one rack");
        cluster.until("lower the minimum", async |world| set(world, None, CAP, "1").await).await;
        cluster.until("commit an offset again", commit_offset).await;
    });
}

#[test]
fn an_internal_topic_is_created_with_as_many_replicas_as_racks_are_promised() {
    with_two_racks(ClusterPlan { replication: None, ..plan() }, async |cluster| {
        cluster.hosts.all.iter_mut().for_each(|host| host.set(MIN_RACKS, "2"));
        cluster.hosts.pass(ms(100)).await;
        cluster.until("commit an offset", commit_offset).await;
    });
}
