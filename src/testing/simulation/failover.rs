//! Replication step by step, one test for each, from the smallest on. Seeds combine such events at random; whoever
//! changes replication begins here:
//!
//! ```text
//! cargo test -p coreline-simulation failover                         all of them
//! cargo test -p coreline-simulation failover::a_leader_stops         one of them
//! CORELINE_LOG=debug cargo test … failover::a_leader_stops -- --nocapture             with the log of the servers
//! ```

use crate::client::Connection;
use crate::groups::text;
use crate::producer::REQUEST_TIMEOUT;
use crate::records::{self, Codec, RecordId, Sequence};
use crate::scenario::Scenario;
use crate::small_cluster::{ALL, TOPIC, lost, produce, scenario, with_cluster, with_cluster_of};
use crate::topics::ServerNumber;
use crate::world::World;
use coreline_formats::error_code::ErrorCode;
use kafka_protocol::messages::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, TopicName};
use std::time::Duration;

#[test]
fn a_leader_stops() {
    with_cluster(async |cluster| {
        cluster.write(20).await;
        let leader = cluster.leader().await;
        cluster.hosts.all[leader].stay_down();
        cluster.hosts.all[leader].stop().await;
        let next = cluster.next_leader(leader).await;
        cluster.check(next).await;
    });
}

#[test]
fn records_reach_all_replicas() {
    with_cluster(async |cluster| {
        cluster.write(20).await;
        cluster.check_all().await;
    });
}

#[test]
fn a_killed_leader_is_replaced_and_comes_back() {
    with_cluster(async |cluster| {
        for power in [false, true] {
            cluster.write(10).await;
            let leader = cluster.leader().await;
            cluster.hosts.all[leader].stay_down();
            cluster.hosts.all[leader].crash(power, Duration::from_millis(1)).await;
            let next = cluster.next_leader(leader).await;
            cluster.check(next).await;
            // The other two are enough for acknowledgements.
            cluster.write(10).await;
            cluster.hosts.all[leader].start_after(Duration::ZERO);
            cluster.check_all().await;
        }
    });
}

#[test]
fn nothing_is_acknowledged_by_one_of_three() {
    with_cluster(async |cluster| {
        cluster.write(10).await;
        let leader = cluster.leader().await;
        let others: Vec<_> = cluster.world.brokers().into_iter().filter(|other| *other != leader).collect();
        cluster.kill(&others);
        let id = RecordId { producer: 9, number: 0 };
        let batch = records::encode(0, id, &[100], false, cluster.world.client.wall_ms(), Codec::None, None);
        for _ in 0..3 {
            let answer = produce(&cluster.world, leader, ALL, batch.clone()).await;
            assert!(answer.is_err(), "acknowledged at offset {answer:?}, but two of three replicas are down");
        }
        cluster.start(&others);
        cluster.write(10).await;
        cluster.check_all().await;
    });
}

#[test]
fn a_leader_that_was_replaced_does_not_blame_a_producer_for_a_gap() {
    with_cluster(async |cluster| {
        let now_ms = cluster.world.client.wall_ms();
        let batch = |number: u32| {
            let sequence = Sequence { producer_id: 5, epoch: 0, base: number as i32 };
            records::encode(0, RecordId { producer: 0, number }, &[100], false, now_ms, Codec::None, Some(sequence))
        };
        let is_refused = |answer: &Result<i64, String>, code: ErrorCode| {
            answer.as_ref().is_err_and(|answer| answer.contains(&format!("error_code: {},", code.code())))
        };
        let old = cluster.leader().await;
        cluster.until("write the first record", async |world| produce(world, old, ALL, batch(0)).await).await;
        for other in cluster.world.brokers().into_iter().filter(|other| *other != old) {
            cluster.cut(old, other);
        }
        let new = cluster.next_leader(old).await;
        cluster.until("write the second record", async |world| produce(world, new, ALL, batch(1)).await).await;
        for _ in 0..2 {
            let answer = produce(&cluster.world, old, ALL, batch(2)).await;
            assert!(is_refused(&answer, ErrorCode::NotLeaderOrFollower), "{answer:?}");
        }
        let is_named = async |world: &World| {
            let answer = produce(world, new, ALL, batch(7)).await;
            if is_refused(&answer, ErrorCode::OutOfOrderSequenceNumber) { Ok(()) } else { Err(format!("{answer:?}")) }
        };
        cluster.until("a real gap is named", is_named).await;
    });
}

/// Asks a server where an epoch ends that it does not know. Returns the error code and the offset.
async fn end_of_later_epoch(world: &World, server: ServerNumber) -> Result<(i16, i64), String> {
    let partition = OffsetForLeaderPartition::default().with_current_leader_epoch(-1).with_leader_epoch(1000);
    let topic = OffsetForLeaderTopic::default().with_topic(TopicName(text(TOPIC))).with_partitions(vec![partition]);
    let request = OffsetForLeaderEpochRequest::default().with_topics(vec![topic]);
    let connection = Connection::open_to(world, "consumer", server).await.map_err(lost)?;
    let answer = connection.call(4, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
    Ok((answer.topics[0].partitions[0].error_code, answer.topics[0].partitions[0].end_offset))
}

#[test]
fn a_leader_that_was_replaced_does_not_report_a_truncation() {
    with_cluster(async |cluster| {
        let old = cluster.leader().await;
        for other in cluster.world.brokers().into_iter().filter(|other| *other != old) {
            cluster.cut(old, other);
        }
        let new = cluster.next_leader(old).await;
        assert_eq!(end_of_later_epoch(&cluster.world, old).await, Ok((ErrorCode::UnknownLeaderEpoch.code(), -1)));
        let is_unknown = async |world: &World| match end_of_later_epoch(world, new).await? {
            (0, -1) => Ok(()),
            other => Err(format!("{other:?}")),
        };
        cluster.until("the current leader reports an epoch that never existed", is_unknown).await;
    });
}

#[test]
fn all_servers_lose_power_at_once() {
    with_cluster(async |cluster| {
        cluster.write(20).await;
        cluster.hosts.restart_all(Some(true)).await;
        cluster.write(10).await;
        cluster.check_all().await;
    });
}

#[test]
fn an_empty_disk_is_filled_again() {
    with_cluster(async |cluster| {
        cluster.write(20).await;
        let frail = 2;
        cluster.hosts.all[frail].lose_disk(&cluster.rng, Duration::from_millis(100));
        cluster.write(10).await;
        cluster.check_all().await;
        // It has everything, and may lead.
        for other in [0, 1] {
            cluster.hosts.all[other].stop().await;
            cluster.hosts.all[other].start_after(Duration::from_secs(1));
            cluster.write(10).await;
            cluster.check_all().await;
        }
    });
}

/// Otherwise no write would be accepted for as long as the disk is full.
#[test]
fn a_leader_whose_disk_is_full_is_replaced() {
    with_cluster(async |cluster| {
        cluster.write(10).await;
        let full = cluster.leader().await;
        let machine = cluster.world.servers[full].machine.clone();
        let used: u64 = machine.files().iter().map(|(_, len)| len.next_multiple_of(4096)).sum();
        machine.set_disk_capacity(Some(used));
        // The journal was filled ahead, and takes some more records.
        while cluster.leader().await == full {
            cluster.write(1).await;
        }
        cluster.write(10).await;
        machine.set_disk_capacity(None);
        cluster.check_all().await;
    });
}

/// With `coreline.durability=written`, the leader may lack records that it has acknowledged.
#[test]
fn a_leader_that_loses_unsynced_records_gets_them_back() {
    with_cluster_of(Scenario { written: true, ..scenario() }, &[], async |cluster| {
        for _ in 0..3 {
            cluster.write(10).await;
            let leader = cluster.leader().await;
            cluster.hosts.all[leader].stay_down();
            cluster.hosts.all[leader].crash(true, Duration::from_millis(1)).await;
            let next = cluster.next_leader(leader).await;
            cluster.check(next).await;
            cluster.hosts.all[leader].start_after(Duration::ZERO);
            cluster.check_all().await;
        }
    });
}

#[test]
fn a_partition_that_is_missing_on_one_disk_is_fetched_again() {
    with_cluster(async |cluster| {
        cluster.write(20).await;
        let damaged = cluster.leader().await;
        cluster.hosts.all[damaged].stop().await;
        cluster.hosts.all[damaged].lose_partition("t-0");
        cluster.write(10).await;
        cluster.check_all().await;
        // It has everything, and may lead.
        for other in (0..3).filter(|other| *other != damaged) {
            cluster.hosts.all[other].stop().await;
            cluster.hosts.all[other].start_after(Duration::from_secs(1));
            cluster.write(10).await;
            cluster.check_all().await;
        }
    });
}

#[test]
fn a_key_stays_deleted_although_a_replica_was_away_for_longer_than_tombstones_stay() {
    let compacted = [
        ("cleanup.policy", "compact"),
        ("min.cleanable.dirty.ratio", "0"),
        ("delete.retention.ms", "0"),
        ("segment.ms", "10"),
    ];
    with_cluster_of(scenario(), &compacted, async |cluster| {
        let value = cluster.write_such(|id| !records::is_tombstone(id)).await;
        let key = records::key(value);
        let has_key = |id: RecordId| records::key(id) == key;
        let leader = cluster.leader().await;
        let away = cluster.world.brokers().into_iter().find(|other| *other != leader).expect("three brokers");
        cluster.hosts.all[away].stay_down();
        cluster.hosts.all[away].stop().await;
        let tombstone = cluster.write_such(|id| has_key(id) && records::is_tombstone(id)).await;
        // The first compaction gives the tombstone its delete horizon. The one that removes a later record is after that.
        let leader = cluster.leader().await;
        cluster.compact_away(value, leader, key).await;
        let replaced = cluster.write_such(|id| !has_key(id)).await;
        cluster.write_such(|id| records::key(id) == records::key(replaced)).await;
        cluster.compact_away(replaced, leader, key).await;

        cluster.hosts.all[away].start_after(Duration::ZERO);
        let partition = cluster.all_in_sync().await;
        let last = cluster.records(away).await.into_iter().rfind(|id| has_key(*id));
        assert_ne!(last, Some(value), "the deleted key is back");
        for server in partition.replicas {
            cluster.compact_away(tombstone, server, key).await;
        }
    });
}
