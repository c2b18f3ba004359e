//! What clients get from a cluster that has no active controller for a while.

use super::fetching::put;
use super::harness::*;
use coreline_cluster::controller::commands::PRODUCER_ID_BLOCK;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_shards::ShardId;
use coreline_shards::mesh::CALL_CREDITS;
use futures_util::future::{Either, select};
use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, ElectLeadersRequest, IncrementalAlterConfigsRequest,
    InitProducerIdRequest, MetadataRequest,
};
use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

#[test]
fn new_producers_get_ids() {
    let node = Node::start(1, MEMBER);
    node.world.block_on(async {
        let mut client = node.connect().await;
        let blocks = |count: i64| node.image().next_producer_id == count * PRODUCER_ID_BLOCK;
        assert!(blocks(0));
        let shards = node.handlers.borrow().clone();
        shards.iter().for_each(|handlers| {
            handlers.begin_serving(&coreline_node::net::request_memory::RequestMemory::new(1 << 20))
        });
        node.until(|| blocks(SHARDS as i64)).await;

        let mut given = BTreeSet::new();
        let mut ask = async || {
            let response = client.ask(4, &InitProducerIdRequest::default().with_transactional_id(None)).await;
            assert!(response.error_code != 0 || given.insert(response.producer_id.0), "an id was given twice");
            response.error_code
        };
        for _ in 0..PRODUCER_ID_BLOCK * 9 / 10 {
            assert_eq!(ask().await, 0);
        }
        node.until(|| blocks(SHARDS as i64 + 1)).await;
        node.active_controller.is_away.set(true);
        for left in (0..PRODUCER_ID_BLOCK * 11 / 10).rev() {
            assert_eq!(ask().await, 0, "{left} ids should be left");
        }
        assert_eq!(ask().await, ErrorCode::CoordinatorLoadInProgress.code());
        node.active_controller.is_away.set(false);
        assert_eq!(ask().await, 0);
    });
}

/// Asks for topics. Returns their error codes.
async fn describe(client: &mut Client, names: &[&str]) -> Vec<i16> {
    let topic = |name: &&str| MetadataRequestTopic::default().with_name(Some(text(name).into()));
    let request = MetadataRequest::default().with_topics(Some(names.iter().map(topic).collect()));
    client.ask(12, &request).await.topics.iter().map(|topic| topic.error_code).collect()
}

#[test]
fn a_missing_topic_does_not_keep_a_connection_waiting() {
    let node = Node::start(1, MEMBER);
    node.world.block_on(async {
        node.create("there", 1, &[]).await;
        let mut client = node.connect().await;
        assert_eq!(describe(&mut client, &["at-once"]).await, [0], "a new topic is in the response");
        node.active_controller.is_away.set(true);
        let (begun, not_yet) = (node.runtime().now(), ErrorCode::LeaderNotAvailable.code());
        assert_eq!(describe(&mut client, &["new", "there"]).await, [not_yet, 0]);
        for other in ["a", "b", "c", "d", "e", "new"] {
            assert_eq!(describe(&mut client, &[other]).await, [not_yet]);
        }
        let took = node.runtime().now().since(begun);
        assert!(took < Duration::from_millis(500), "seven answers took {took:?}");
        node.active_controller.is_away.set(false);
        // Nobody asks for them again.
        node.until(|| ["new", "a", "e"].iter().all(|name| node.image().topic(name).is_some())).await;
        while describe(&mut client, &["new"]).await != [0] {
            node.runtime().sleep(Duration::from_millis(1)).await;
        }
    });
}

/// The first core keeps the commands that create them until there is a controller.
#[test]
fn missing_topics_do_not_keep_others_from_partitions_of_the_first_core() {
    let node = Node::start(1, MEMBER);
    node.world.block_on(async {
        node.create("t", SHARDS as i32, &[]).await;
        let mut clients = Vec::new();
        for _ in 0..5 {
            clients.push(node.connect().await);
        }
        node.active_controller.is_away.set(true);
        for (number, client) in clients.iter_mut().enumerate() {
            for topic in 0..=CALL_CREDITS {
                let name = format!("missing-{number}-{topic}");
                assert_eq!(describe(client, &[name.as_str()]).await, [ErrorCode::LeaderNotAvailable.code()]);
            }
        }
        let shards = node.handlers.borrow().clone();
        let mut others = shards.iter().map(|handlers| handlers.shard()).filter(|shard| shard.id != ShardId(0));
        assert!(others.any(|shard| shard.meters.connections.get() > 0), "choose another seed");
        for client in &mut clients {
            let writing = async {
                for index in 0..SHARDS as i32 {
                    put(client, index, "v").await;
                }
            };
            let too_long = node.runtime().sleep(Duration::from_secs(10));
            assert!(matches!(select(pin!(writing), pin!(too_long)).await, Either::Left(_)), "a write has to wait");
        }
    });
}

#[test]
fn two_nodes_may_add_to_one_list_at_once() {
    const KEY: &str = "leader.replication.throttled.replicas";
    let nodes = Node::start_cluster(1, 2, MEMBER);
    nodes[0].world.block_on(async {
        let mut clients = [nodes[0].connect().await, nodes[1].connect().await];
        nodes[0].create("t", 1, &[]).await;
        nodes[0].active_controller.is_away.set(true);
        for (client, item) in clients.iter_mut().zip(["0:1", "0:2"]) {
            let append = AlterableConfig::default().with_name(text(KEY)).with_config_operation(2);
            let resource = AlterConfigsResource::default().with_resource_type(2).with_resource_name(text("t"));
            let resource = resource.with_configs(vec![append.with_value(Some(text(item)))]);
            client.send(1, &IncrementalAlterConfigsRequest::default().with_resources(vec![resource])).await;
        }
        // Both nodes have handled the request as far as they can.
        nodes[0].until(|| nodes[0].active_controller.waited.get() == 2).await;
        nodes[0].active_controller.is_away.set(false);
        for client in &mut clients {
            let (_, response) = client.receive::<IncrementalAlterConfigsRequest>(1).await.expect("a response");
            assert_eq!(response.responses[0].error_code, 0);
        }
        let image = nodes[0].image();
        let list = &image.topic("t").expect("created").configs[KEY];
        assert_eq!(list.split(',').collect::<BTreeSet<_>>(), BTreeSet::from(["0:1", "0:2"]));
    });
}

#[test]
fn elections_and_reassignments_need_the_controller() {
    let node = Node::start(1, MEMBER);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let mut client = node.connect().await;
        let (late, not_needed) = (ErrorCode::RequestTimedOut.code(), ErrorCode::ElectionNotNeeded.code());
        for is_away in [true, false] {
            node.active_controller.is_away.set(is_away);
            for version in 0..=2 {
                let topic = TopicPartitions::default().with_topic(text("t").into()).with_partitions(vec![0]);
                let request = ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic]));
                let response = client.ask(version, &request.with_timeout_ms(1000)).await;
                let partition = &response.replica_election_results[0].partition_result[0];
                let expected = if is_away { (if version == 0 { 0 } else { late }, late) } else { (0, not_needed) };
                assert_eq!((response.error_code, partition.error_code), expected, "version {version}");
            }
            for version in 0..=1 {
                let partition = ReassignablePartition::default().with_replicas(Some(vec![BrokerId(1)]));
                let topic = ReassignableTopic::default().with_name(text("t").into()).with_partitions(vec![partition]);
                let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
                let response = client.ask(version, &request.with_timeout_ms(1000)).await;
                let expected = if is_away { late } else { 0 };
                let found = (response.error_code, response.responses[0].partitions[0].error_code);
                assert_eq!(found, (expected, expected), "version {version}");
            }
        }
    });
}
