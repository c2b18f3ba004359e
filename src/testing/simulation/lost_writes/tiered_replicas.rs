//! The replicas of a tiered partition.

use super::{Order, leave};
use crate::client::Connection;
use crate::cluster::ClusterPlan;
use crate::features::with_object_store;
use crate::groups::text;
use crate::nemesis::ms;
use crate::producer::REQUEST_TIMEOUT;
use crate::replicas::{self, EARLIEST_LOCAL, TOOL};
use crate::scenario::Scenario;
use crate::small_cluster::{Cluster, TOPIC, lost, scenario, with_cluster_of};
use crate::stuck_jobs::reports;
use crate::topics::ServerNumber;
use crate::world::World;
use coreline_formats::error_code::ErrorCode;
use coreline_io::sim::{ObjectFaults, SimRng};
use coreline_jobs::PATIENCE;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::{DeleteRecordsRequest, TopicName};

fn with_tiered_topic(local_retention_ms: &str, test: impl AsyncFnOnce(&mut Cluster, Order)) {
    let plan = ClusterPlan::of_three_with_a_controller(&SimRng::new(1));
    let mut scenario = with_object_store(Scenario { cluster: Some(plan), ..scenario() });
    scenario.features.backups = false;
    let settings =
        [("remote.storage.enable", "true"), ("segment.ms", "50"), ("local.retention.ms", local_retention_ms)];
    with_cluster_of(scenario, &settings, async |cluster| {
        let partition = cluster.all_in_sync().await;
        let order = Order::try_from(partition.replicas).expect("three replicas");
        assert_eq!(partition.leader, Some(order[0]));
        test(cluster, order).await;
    });
}

/// Waits until the local log of a replica begins at this offset.
async fn begins_at(cluster: &mut Cluster, server: ServerNumber, start: i64) {
    let partition = cluster.partition("the partition", |_| true).await;
    let ask = async |world: &World| {
        let connection = Connection::open_to(world, "reader", server).await.map_err(lost)?;
        let found = replicas::offset_for(TOOL, &connection, &partition, EARLIEST_LOCAL).await.map_err(lost)?;
        if found == Ok(start) { Ok(()) } else { Err(format!("expected {start}, found {found:?}")) }
    };
    cluster.until("the start of a local log", ask).await;
}

fn refuse_requests(cluster: &Cluster, server: ServerNumber, refused: u64) {
    cluster.world.object_clients[server].faults.update(|faults| ObjectFaults { refused, ..faults });
}

const KEEPS: Option<(&str, &str)> = Some(("replication", "keeps the records that its leader has uploaded"));

#[test]
fn a_follower_that_does_not_see_the_store_replicates_and_keeps_its_records() {
    with_tiered_topic("50", async |cluster, [leader, next, last]| {
        refuse_requests(cluster, last, 100);
        for _ in 0..8 {
            cluster.write(1).await;
            cluster.hosts.pass(PATIENCE / 7).await;
        }
        reports(cluster, last, KEEPS).await;
        for (server, start) in [(leader, 8), (next, 8), (last, 0)] {
            begins_at(cluster, server, start).await;
        }
        cluster.all_in_sync().await;
        refuse_requests(cluster, last, 0);
        begins_at(cluster, last, 8).await;
    });
}

#[test]
fn a_follower_that_ends_before_its_leader_begins_keeps_its_records_until_it_sees_the_store() {
    with_tiered_topic("50", async |cluster, [leader, _, last]| {
        refuse_requests(cluster, last, 100);
        cluster.write(3).await;
        leave(cluster, last).await;
        cluster.write(3).await;
        begins_at(cluster, leader, 6).await;
        cluster.start(&[last]);
        cluster.hosts.pass(PATIENCE + ms(12_000)).await;
        begins_at(cluster, last, 0).await;
        reports(cluster, last, KEEPS).await;
        refuse_requests(cluster, last, 0);
        begins_at(cluster, last, 6).await;
        cluster.all_in_sync().await;
    });
}

#[test]
fn an_empty_follower_needs_no_store_to_get_in_sync() {
    with_tiered_topic("50", async |cluster, [leader, _, last]| {
        refuse_requests(cluster, last, 100);
        leave(cluster, last).await;
        cluster.write(3).await;
        begins_at(cluster, leader, 3).await;
        cluster.start(&[last]);
        begins_at(cluster, last, 3).await;
        cluster.all_in_sync().await;
    });
}

/// Asks a broker once to delete all records. Returns the new log start offset.
async fn delete_all(world: &World, leader: ServerNumber) -> Result<i64, Option<ErrorCode>> {
    let wanted = DeleteRecordsPartition::default().with_partition_index(0).with_offset(-1);
    let topic = DeleteRecordsTopic::default().with_name(TopicName(text(TOPIC))).with_partitions(vec![wanted]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(1000);
    let connection = Connection::open_to(world, "admin", leader).await.map_err(|_| None::<ErrorCode>)?;
    let answer = connection.call(2, &request, REQUEST_TIMEOUT).await.map_err(|_| None::<ErrorCode>)?;
    let found = &answer.topics[0].partitions[0];
    if found.error_code == 0 { Ok(found.low_watermark) } else { Err(ErrorCode::from_code(found.error_code)) }
}

#[test]
fn a_new_leader_deletes_all_records_only_once_it_knows_the_high_watermark() {
    with_tiered_topic("3600000", async |cluster, [leader, next, last]| {
        cluster.write(3).await;
        // The next leader gets one more record, and cannot learn whether that is committed.
        cluster.cut(leader, last);
        cluster.cut(next, last);
        assert!(cluster.try_write(leader, 1).await);
        cluster.hosts.pass(ms(100)).await;
        cluster.kill(&[leader]);
        assert_eq!(cluster.next_leader(leader).await, next);
        let unknown = Err(Some(ErrorCode::OffsetNotAvailable));
        assert_eq!(cluster.latest(next).await, unknown);
        assert_eq!(delete_all(&cluster.world, next).await, unknown);
        cluster.heal(next, last);
        let delete = async |world: &World| delete_all(world, next).await.map_err(|code| format!("{code:?}"));
        assert_eq!(cluster.until("delete all records", delete).await, 4);
    });
}
