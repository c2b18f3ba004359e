//! Deletion of records that have other replicas: nobody reads them again, whoever leads next.

use super::fetching::{fetch, partitions_of, wanted};
use super::harness::*;
use super::producing::{produce, topic_data};
use super::replicas::{
    LONG_MS, NODES, SMALL_PARTS, cut_off, elect_second, ends_of, partition_on, partitions, start, start_and_cut_off,
    start_with, to_all, to_first, write,
};
use coreline_cluster::controller::{Command, MetadataRecord, PartitionImage, Registration};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, Offset, PartitionId, PartitionIndex};
use coreline_formats::protocol::codec::text;
use coreline_node::controller_handle::CONTROLLER_SHARD;
use coreline_node::cores::messages::{PartitionReply, PartitionRequest};
use coreline_node::cores::partition_requests::{scatter, stopping};
use coreline_shards::mesh::CALL_CREDITS;
use futures_util::future::{Either, join, join_all, select};
use kafka_protocol::messages::DeleteRecordsRequest;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;
use uuid::Uuid;

/// Deletes the first two records of partition 0 of `t`. Returns the error code and the low watermark.
async fn delete_two(client: &mut Client, timeout_ms: i32) -> (i16, i64) {
    let partition = DeleteRecordsPartition::default().with_offset(2);
    let topic = DeleteRecordsTopic::default().with_name(text("t").into()).with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(timeout_ms);
    let response = client.ask(2, &request).await;
    (response.topics[0].partitions[0].error_code, response.topics[0].partitions[0].low_watermark)
}

#[test]
fn deleted_records_stay_away_whoever_leads_next() {
    let nodes = Node::start_cluster(11, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        let mut clients = start(&nodes, &["t"]).await;
        for _ in 0..3 {
            assert_eq!(write(&mut clients[0], &to_all(-1, LONG_MS, "v")).await, [0; SHARDS]);
        }
        // The other replicas learn it with their next answer.
        assert_eq!(delete_two(&mut clients[0], 1).await, (ErrorCode::RequestTimedOut.code(), -1));
        assert_eq!(delete_two(&mut clients[0], LONG_MS).await, (0, 2));
        elect_second(&nodes, "t");
        let response = clients[1].ask(12, &fetch(LONG_MS, vec![wanted(0, 0)])).await;
        assert_eq!(partitions_of(&response), [(0, ErrorCode::OffsetOutOfRange.code(), Vec::new())]);
    });
}

/// Otherwise each partition that a broker has ever led would leave one behind until the next start.
#[test]
fn low_watermarks_are_forgotten_when_a_broker_stops_leading() {
    let nodes = Node::start_cluster(17, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        let mut clients = start(&nodes, &["t"]).await;
        assert_eq!(write(&mut clients[0], &to_all(-1, LONG_MS, "v")).await, [0; SHARDS]);
        let known = |node: &Node| -> usize {
            node.handlers.borrow().iter().map(|handlers| handlers.shard().store.low_watermarks()).sum()
        };
        nodes[0].until(|| known(&nodes[0]) == SHARDS).await;
        elect_second(&nodes, "t");
        nodes[0].until(|| (known(&nodes[0]), known(&nodes[1])) == (0, SHARDS)).await;
        let id = nodes[0].image().topic("t").expect("the topic exists").id;
        Node::decide(&nodes, &[MetadataRecord::TopicDeleted { id }]);
        nodes[0].until(|| known(&nodes[1]) == 0).await;
    });
}

/// The leader dies before the second node has learned of a deletion, and the second node leads next. The third one knows
/// of it. A consumer in its rack that wants the deleted records would be sent back and forth between the two.
#[test]
fn consumers_are_not_sent_to_a_follower_that_has_deleted_what_they_want() {
    const SETTINGS: &[(&str, &str)] = &[
        ("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector"),
        ("log.retention.ms", "-1"),
    ];
    let nodes = Node::start_cluster(16, NODES as usize, SETTINGS);
    nodes[0].world.block_on(async {
        let mut clients = start(&nodes, &["t"]).await;
        let (id, rack) = (BrokerId(3), Some("b".to_owned()));
        let Registration { host, port, epoch, member, .. } = nodes[0].image().brokers[&id].clone();
        let registered = MetadataRecord::BrokerRegistered { id, host, port, rack, epoch, member };
        Node::decide(&nodes, &[registered, MetadataRecord::BrokerFenced { id, fenced: false }]);
        for _ in 0..3 {
            assert_eq!(write(&mut clients[0], &to_all(-1, LONG_MS, "v")).await, [0; SHARDS]);
        }
        cut_off(&nodes, 1, true);
        assert_eq!(delete_two(&mut clients[0], 1).await, (ErrorCode::RequestTimedOut.code(), -1));
        nodes[0].until(|| ends_of(&nodes[2], "t").log_start == Offset(2)).await;
        elect_second(&nodes, "t");
        cut_off(&nodes, 1, false);
        let mut ask = async |offset: i64| {
            let request = fetch(LONG_MS, vec![wanted(0, offset)]).with_rack_id(text("b"));
            let response = clients[1].ask(12, &request).await;
            let preferred = response.responses[0].partitions[0].preferred_read_replica.0;
            (preferred, partitions_of(&response).remove(0).2)
        };
        // The leader answers by itself until the followers have told where they begin.
        while ask(2).await != (id.0, Vec::new()) {
            nodes[0].runtime().sleep(Duration::from_millis(10)).await;
        }
        assert_eq!(ask(0).await, (-1, vec!["v".to_owned(); 3]));
    });
}

/// The client does not wait for replicas that cannot lead, and these learn it late.
#[test]
fn deleted_records_stay_away_from_replicas_that_get_in_sync() {
    let long_waits = &[("replica.fetch.wait.max.ms", "5000"), ("broker.session.timeout.ms", "20000")];
    let nodes = Node::start_cluster(11, NODES as usize, long_waits);
    nodes[0].world.block_on(async {
        let mut clients = start(&nodes, &["t"]).await;
        for _ in 0..3 {
            assert_eq!(write(&mut clients[0], &to_all(-1, LONG_MS, "v")).await, [0; SHARDS]);
        }
        let topic = nodes[0].image().topic("t").expect("the topic exists").id;
        let mut alone = partitions(1, 0);
        for partition in &mut alone {
            partition.isr = [partition.isr[0]].into();
            partition.partition_epoch += 1;
        }
        let partitions = (0..).map(PartitionIndex).zip(alone).collect();
        Node::decide(&nodes, &[MetadataRecord::PartitionsChanged { topic, partitions }]);
        assert_eq!(delete_two(&mut clients[0], LONG_MS).await, (0, 2));
        let in_sync = || nodes[0].image().topic("t").expect("the topic exists").partitions[0].isr.clone();
        nodes[0].until(|| in_sync().contains(&BrokerId(2))).await;
        elect_second(&nodes, "t");
        let response = clients[1].ask(12, &fetch(LONG_MS, vec![wanted(0, 0)])).await;
        assert_eq!(partitions_of(&response), [(0, ErrorCode::OffsetOutOfRange.code(), Vec::new())]);
    });
}

/// It may lead as soon as its broker is back. To see it fail, leave `eligible` out of `Leading::low_watermark`.
#[test]
fn deletions_wait_for_an_eligible_replica_even_if_its_broker_is_down() {
    let nodes = Node::start_cluster(11, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        let both = partition_on(&[1, 2], 1, 0);
        let mut clients = start_with(&nodes, [("t", vec![both.clone()])]).await;
        let client = &mut clients[0];
        for _ in 0..3 {
            assert_eq!(write(client, &to_first(-1, LONG_MS, "v")).await, [0]);
        }
        cut_off(&nodes, 1, true);
        let late = (ErrorCode::RequestTimedOut.code(), -1);
        // While it lacks the deletion, the leader does not ask for it to be in sync again.
        assert_eq!(delete_two(client, 1).await, late);
        let topic = nodes[0].image().topic("t").expect("the topic exists").id;
        let (isr, eligible) = (vec![BrokerId(1)], vec![BrokerId(2)]);
        let partitions = vec![(
            PartitionIndex(0),
            PartitionImage { partition_epoch: 1, isr: isr.into(), eligible: eligible.into(), ..both },
        )];
        Node::decide(&nodes, &[MetadataRecord::PartitionsChanged { topic, partitions }]);
        assert_eq!(delete_two(client, 1000).await, late);
        Node::decide(&nodes, &[MetadataRecord::BrokerFenced { id: BrokerId(2), fenced: true }]);
        assert_eq!(delete_two(client, 1000).await, late);
        cut_off(&nodes, 1, false);
        assert_eq!(delete_two(client, LONG_MS).await, (0, 2));
    });
}

/// With small parts, the follower is far behind, and hears where its leader begins before it gets records.
/// ```text
/// leader      [ first ][ v v v ]     begins at the second v
/// follower    [ first ][ lost ]      it has led before
/// ```
#[test]
fn a_follower_with_other_records_up_to_where_its_leader_begins_gets_in_sync() {
    let settings: [&'static [(&'static str, &'static str)]; 2] = [&[], SMALL_PARTS];
    for settings in settings {
        let nodes = Node::start_cluster(20, NODES as usize, settings);
        nodes[0].world.block_on(async {
            let mut clients = start_and_cut_off(&nodes).await;
            assert_eq!(write(&mut clients[0], &to_first(1, LONG_MS, "lost")).await, [0]);
            let topic = nodes[0].image().topic("t").expect("the topic exists").id;
            let mut others = partitions(2, 1);
            others.iter_mut().for_each(|partition| partition.isr.retain(|id| *id != BrokerId(1)));
            let partitions = (0..).map(PartitionIndex).zip(others).collect();
            Node::decide(&nodes, &[MetadataRecord::PartitionsChanged { topic, partitions }]);
            let value = "v".repeat(6000);
            let batches = vec![(0, Some(batch(&[value.as_str(); 3])))];
            let request = produce(-1, vec![topic_data(12, "t", Uuid::nil(), batches)]).with_timeout_ms(LONG_MS);
            assert_eq!(write(&mut clients[1], &request).await, [0]);
            assert_eq!(delete_two(&mut clients[1], LONG_MS).await, (0, 2));
            cut_off(&nodes, 0, false);
            let clock = nodes[0].runtime();
            let begun = clock.now();
            while !nodes[0].image().topic("t").expect("the topic exists").partitions[0].isr.contains(&BrokerId(1)) {
                assert!(clock.now().since(begun) < Duration::from_secs(60), "it does not get in sync");
                clock.sleep(Duration::from_millis(10)).await;
            }
            let ends = ends_of(&nodes[0], "t");
            assert_eq!((ends.log_start, ends.log_end), (Offset(2), Offset(4)));
        });
    }
}

/// Otherwise, neither a leader's request to take the silent replica out of the ISR could go, nor the new metadata come.
#[test]
fn deletions_that_wait_for_a_replica_leave_room_for_other_calls_between_cores() {
    let nodes = Node::start_cluster(14, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        let _clients = start_and_cut_off(&nodes).await;
        let (clock, within) = (nodes[0].runtime(), Duration::from_secs(10));
        let core = CONTROLLER_SHARD;
        let mut shards = nodes[0].handlers.borrow().clone().into_iter().map(|handlers| Rc::clone(handlers.shard()));
        let here = shards.find(|shard| shard.id != core).expect("there are several cores");
        let image = here.image();
        let topic = image.topic("t").expect("the topic exists");
        let index = topic.partitions.iter().position(|partition| here.core_of(partition) == core);
        let index = index.expect("each core has a partition");
        let deletion = (core, (topic.partition_id(index), Offset(1)));
        let starts = |reply| match reply {
            PartitionReply::RecordsDeleted(starts) => starts,
            other => unreachable!("expected log start offsets, got {other:?}"),
        };
        let request = PartitionRequest::DeleteRecords;
        let deleted = scatter(&here, vec![deletion], request, starts, || Err(stopping())).await;
        assert_eq!(deleted, [Ok(Offset(1))], "it is done here");
        let wait = |_| {
            let request = move |items| PartitionRequest::AwaitDeletions { items, within };
            scatter(&here, vec![deletion], request, starts, || Err(stopping()))
        };
        let later = async {
            let (leader, changes) = (here.node_id(), Vec::new());
            let epoch = image.brokers[&leader].epoch;
            here.controller.submit(Command::AlterIsr { leader, epoch, changes }).await.expect("there is a controller");
            let producers = |reply| match reply {
                PartitionReply::Producers(producers) => producers,
                other => unreachable!("expected producers, got {other:?}"),
            };
            let (core, (id, _)) = deletion;
            scatter(&here, vec![(core, id)], PartitionRequest::ListProducers, producers, || Err(stopping())).await
        };
        let begun = clock.now();
        match select(pin!(join_all((0..CALL_CREDITS).map(wait))), pin!(later)).await {
            Either::Right((answer, _)) if clock.now().since(begun) < within => assert!(answer[0].is_ok()),
            _ => panic!("the other call had to wait for the replica, too"),
        }
    });
}

/// A move to another core waits for earlier requests, and the clients of the partition that moves wait for the move.
/// These partitions are on all cores, also on others than the client's.
#[test]
fn deletions_that_wait_for_a_replica_hold_up_no_move() {
    let nodes = Node::start_cluster(15, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        let mut clients = start_and_cut_off(&nodes).await;
        let first = |index| DeleteRecordsPartition::default().with_partition_index(index).with_offset(1);
        let topic = DeleteRecordsTopic::default().with_name(text("t").into());
        let topic = topic.with_partitions((0..SHARDS as i32).map(first).collect());
        let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
        clients[0].send(2, &request).await;
        let topic = nodes[0].image().topic("t").expect("the topic exists").id;
        let is_done_here = |index| {
            let ends = nodes[0].end_offsets(PartitionId { topic, index });
            ends.is_some_and(|ends| ends.log_start == Offset(1))
        };
        nodes[0].until(|| (0..SHARDS as i32).map(PartitionIndex).all(is_done_here)).await;
        let (clock, cores) = (nodes[0].runtime(), nodes[0].handlers.borrow().clone());
        for core in &cores {
            let gate = &core.shard().gate;
            let finished = join(gate.requests_finished(), gate.remote_requests_finished());
            let second = clock.sleep(Duration::from_secs(1));
            let has_finished = matches!(select(pin!(finished), pin!(second)).await, Either::Left(_));
            assert!(has_finished, "a move would wait for the replicas on {}", core.shard().id);
        }
        let (_, response) = clients[0].receive::<DeleteRecordsRequest>(2).await.expect("a response");
        let late = ErrorCode::RequestTimedOut.code();
        assert!(response.topics[0].partitions.iter().all(|partition| partition.error_code == late), "{response:?}");
    });
}
