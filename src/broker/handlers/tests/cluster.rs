//! Several nodes that share their metadata: what a client is told by a node that does not lead a partition, and
//! transactions over partitions of several nodes.

use super::fetching::wanted;
use super::groups::{commit, commit_codes};
use super::harness::*;
use super::producing::{produce, topic_data};
use super::transactions::{Kind, Producer, complete, load_coordinators, read, stable_offset, txn_id};
use bytes::BytesMut;
use coreline_cluster::controller::{Command, NewTopic, Outcome};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::ApiKey;
use coreline_formats::protocol::codec::text;
use coreline_formats::protocol::move_partition::{MovePartitionRequest, MovePartitionResponse};
use coreline_node::coordinator::groups::offsets_topic::OFFSETS_TOPIC;
use coreline_node::coordinator::partition_of_id::partition_of;
use coreline_node::coordinator::transactions::state_topic::STATE_TOPIC;
use kafka_protocol::messages::fetch_request::FetchTopic;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    DescribeClusterRequest, DescribeLogDirsRequest, DescribeTopicPartitionsRequest, DescribeTransactionsRequest,
    FetchRequest, FindCoordinatorRequest, InitProducerIdRequest, ListGroupsRequest, ListTransactionsRequest,
    MetadataRequest,
};
use kafka_protocol::protocol::{Decodable, Encodable};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// Starts nodes with the ids 1, 2, …, which keep one replica of each partition.
fn start(nodes: usize) -> Vec<Node> {
    let settings = &[("offsets.topic.replication.factor", "1"), ("transaction.state.log.replication.factor", "1")];
    Node::start_cluster(1, nodes, settings)
}

async fn submit(node: &Node, command: Command) -> Outcome {
    let handlers = Rc::clone(&node.handlers.borrow()[0]);
    handlers.shard().controller.submit(command).await.expect("the controller answers")
}

/// Creates topic `t`, whose partition n is on node n + 1, and waits until all coordinators are loaded. Returns a client
/// of each node.
async fn ready(nodes: &[Node]) -> Vec<Client> {
    let mut clients = Vec::new();
    for node in nodes {
        clients.push(node.connect().await);
    }
    let assignments = (0..).zip(nodes).map(|(index, _)| (index, vec![index + 1])).collect();
    let (name, configs) = ("t".to_owned(), BTreeMap::new());
    let topic = NewTopic { name, partitions: -1, replication_factor: -1, assignments, configs };
    let created = submit(&nodes[0], Command::CreateTopics { topics: vec![topic], validate_only: false }).await;
    assert!(matches!(&created, Outcome::Topics(topics) if topics[0].result.is_ok()), "{created:?}");
    for (node, client) in nodes.iter().zip(&mut clients) {
        load_coordinators(node, client).await;
    }
    clients
}

/// Returns ids whose coordinators are all in the same partition of an internal topic, which this node leads.
fn ids_at(node: &Node, topic: &str) -> Vec<String> {
    let (image, here) = (node.image(), node.handlers.borrow()[0].shard().node_id());
    let partitions = &image.topic(topic).expect("the topic exists").partitions;
    let led = partitions.iter().position(|p| p.leader == here).expect("every node leads partitions") as i32;
    let ids = (0..1000).map(|n| format!("id-{n}"));
    ids.filter(|id| partition_of(id, partitions.len() as i32) == led).collect()
}

impl Producer {
    /// Sends the next requests to this node.
    async fn at(&mut self, node: &Node) -> &mut Self {
        self.client = node.connect().await;
        self
    }
}

#[test]
fn every_node_names_the_coordinator_and_no_other_node_answers_for_it() {
    let nodes = start(2);
    nodes[0].world.block_on(async {
        let mut clients = ready(&nodes).await;
        for (key_type, topic) in [(0, OFFSETS_TOPIC), (1, STATE_TOPIC)] {
            for (leader, node) in (1..).zip(&nodes) {
                let id = ids_at(node, topic).remove(0);
                for client in &mut clients {
                    let request = FindCoordinatorRequest::default().with_key(text(&id)).with_key_type(key_type);
                    let found = client.ask(2, &request).await;
                    let address = (found.host.as_str(), found.port);
                    assert_eq!((found.error_code, found.node_id.0), (0, leader));
                    assert_eq!(address, (&*node.node.ip().to_string(), 9092));
                }
            }
        }
        let group = ids_at(&nodes[1], OFFSETS_TOPIC).remove(0);
        let transaction = ids_at(&nodes[1], STATE_TOPIC).remove(0);
        for (client, code) in clients.iter_mut().zip([ErrorCode::NotCoordinator, ErrorCode::None]) {
            assert_eq!(commit_codes(client, 8, &commit(&group, &[("t", 0, 5, "")])).await, [code.code()]);
            let request = InitProducerIdRequest::default().with_transactional_id(Some(txn_id(&transaction)));
            let request = request.with_transaction_timeout_ms(1000);
            assert_eq!(client.ask(4, &request).await.error_code, code.code());
        }
    });
}

#[test]
fn a_transaction_spans_partitions_and_groups_of_several_nodes() {
    for (kind, coordinator) in [(Kind::Old, 0), (Kind::Old, 1), (Kind::New, 0), (Kind::New, 1)] {
        let nodes = start(2);
        nodes[0].world.block_on(async {
            let mut clients = ready(&nodes).await;
            let (home, away) = (&nodes[coordinator], &nodes[1 - coordinator]);
            let id = ids_at(home, STATE_TOPIC).remove(0);
            let groups: Vec<String> = nodes.iter().map(|node| ids_at(node, OFFSETS_TOPIC).remove(0)).collect();
            let mut me = Producer::init(home, kind, &id).await;
            for (round, commit) in (0..).zip([true, false]) {
                if kind == Kind::Old {
                    let early = me.at(away).await.produce(&id, 1 - coordinator as i32, "early").await;
                    assert_eq!(early, ErrorCode::InvalidTxnState.code(), "the partition is not in the transaction");
                    assert_eq!(me.at(home).await.add(&id, vec![0, 1]).await, [0, 0]);
                }
                for ((index, node), group) in (0..).zip(&nodes).zip(&groups) {
                    assert_eq!(me.at(node).await.produce(&id, index, "v").await, 0, "{kind:?} {round}: {index}");
                    if kind == Kind::Old {
                        assert_eq!(me.at(home).await.add_group(&id, group).await, 0);
                    }
                    assert_eq!(me.at(node).await.commit_added(&id, group, 10 + round).await, 0);
                }
                for ((index, client), group) in (0..).zip(&mut clients).zip(&groups) {
                    assert_eq!(read(client, index).await, (2 * round, 2 * round + 1, 0), "{kind:?} {round}: {index}");
                    assert_eq!(stable_offset(client, group).await, (-1, ErrorCode::UnstableOffsetCommit.code()));
                }
                assert_eq!(me.at(away).await.end(&id, commit).await, ErrorCode::NotCoordinator.code());
                assert_eq!(me.at(home).await.end(&id, commit).await, 0);
                let state = if commit { "CompleteCommit" } else { "CompleteAbort" };
                complete(home, &mut clients[coordinator], &id, state).await;
                for ((index, client), group) in (0..).zip(&mut clients).zip(&groups) {
                    let (end, aborted) = (2 * round + 2, usize::from(!commit));
                    assert_eq!(read(client, index).await, (end, end, aborted), "{kind:?} {round}: {index}");
                    assert_eq!(stable_offset(client, group).await, (10, 0), "only the first offset is committed");
                }
            }
        });
    }
}

#[test]
fn a_node_that_is_away_holds_up_only_transactions_with_partitions_there() {
    let nodes = start(3);
    let world = Rc::clone(&nodes[0].world);
    world.block_on(async {
        let mut clients = ready(&nodes).await;
        let ids = ids_at(&nodes[0], STATE_TOPIC);
        let mut producers = Vec::new();
        for (id, partitions) in ids.iter().zip([[1, 2], [0, 1]]) {
            let mut producer = Producer::init(&nodes[0], Kind::Old, id).await;
            assert_eq!(producer.add(id, partitions.to_vec()).await, [0, 0]);
            for index in partitions {
                assert_eq!(producer.at(&nodes[index as usize]).await.produce(id, index, "v").await, 0);
            }
            producers.push(producer);
        }
        world.partition(&nodes[0].node, &nodes[2].node);
        for (id, producer) in ids.iter().zip(&mut producers) {
            assert_eq!(producer.at(&nodes[0]).await.end(id, true).await, 0);
        }
        complete(&nodes[0], &mut clients[0], &ids[1], "CompleteCommit").await;
        assert_eq!(read(&mut clients[0], 0).await, (2, 2, 0));
        assert_eq!(read(&mut clients[1], 1).await, (4, 4, 0), "both transactions have ended there");
        assert_eq!(read(&mut clients[2], 2).await, (0, 1, 0));
        let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![txn_id(&ids[0])]);
        let waiting = clients[0].ask(0, &request).await.transaction_states.remove(0);
        assert_eq!(waiting.transaction_state.as_str(), "PrepareCommit");
        // The coordinator gives up waiting for the node, and tries again.
        nodes[0].runtime().sleep(Duration::from_secs(11)).await;
        world.heal(&nodes[0].node, &nodes[2].node);
        complete(&nodes[0], &mut clients[0], &ids[0], "CompleteCommit").await;
        assert_eq!(read(&mut clients[2], 2).await, (2, 2, 0));
        assert_eq!(read(&mut clients[1], 1).await, (4, 4, 0), "no marker is written twice");
    });
}

/// The markers of older producers have the same epoch in all transactions: a late one would end the next transaction.
#[test]
fn a_marker_that_is_sent_again_does_not_arrive_twice_after_a_partition() {
    let nodes = start(2);
    let world = Rc::clone(&nodes[0].world);
    world.block_on(async {
        let mut clients = ready(&nodes).await;
        let id = ids_at(&nodes[0], STATE_TOPIC).remove(0);
        let mut me = Producer::init(&nodes[0], Kind::Old, &id).await;
        // The first transaction opens the connection on which the marker of the second one gets stuck.
        for is_cut in [false, true] {
            assert_eq!(me.at(&nodes[0]).await.add(&id, vec![1]).await, [0]);
            assert_eq!(me.at(&nodes[1]).await.produce(&id, 1, "v").await, 0);
            if is_cut {
                world.partition(&nodes[0].node, &nodes[1].node);
            }
            assert_eq!(me.at(&nodes[0]).await.end(&id, true).await, 0);
            if is_cut {
                // The coordinator gives up waiting for the node, and opens another connection.
                nodes[0].runtime().sleep(Duration::from_secs(11)).await;
                world.heal(&nodes[0].node, &nodes[1].node);
            }
            complete(&nodes[0], &mut clients[0], &id, "CompleteCommit").await;
        }
        assert_eq!(read(&mut clients[1], 1).await, (4, 4, 0), "two records with one marker each");
    });
}

#[test]
fn a_client_at_the_wrong_node_is_told_the_leader() {
    let nodes = start(2);
    nodes[0].world.block_on(async {
        let mut clients = ready(&nodes).await;
        let id = nodes[0].image().topic("t").expect("the topic exists").id.0;
        let address = nodes[1].node.ip().to_string();
        let wrong = ErrorCode::NotLeaderOrFollower.code();
        for version in [9, 12, 13] {
            let data = (0..2).map(|index| (index, Some(batch(&["v"])))).collect();
            let request = produce(-1, vec![topic_data(version, "t", id, data)]);
            let response = clients[0].ask(version, &request).await;
            let partitions = response.responses[0].partition_responses.iter();
            let told = partitions.map(|p| (p.index, p.error_code, p.current_leader.leader_id.0));
            let leader = if version == 9 { -1 } else { 2 };
            assert_eq!(told.collect::<Vec<_>>(), [(0, 0, -1), (1, wrong, leader)], "version {version}");
            let named = response.node_endpoints.iter().map(|n| (n.node_id.0, n.host.to_string(), n.port));
            let expected = if version == 9 { Vec::new() } else { vec![(2, address.clone(), 9092)] };
            assert_eq!(named.collect::<Vec<_>>(), expected, "version {version}");
        }
        let topic = FetchTopic::default().with_topic_id(id).with_partitions(vec![wanted(0, 0), wanted(1, 0)]);
        let request = FetchRequest::default().with_max_bytes(1 << 20).with_session_epoch(-1).with_topics(vec![topic]);
        let response = clients[0].ask(17, &request).await;
        let partitions = response.responses[0].partitions.iter();
        let told = partitions.map(|p| (p.partition_index, p.error_code, p.current_leader.leader_id.0));
        assert_eq!(told.collect::<Vec<_>>(), [(0, 0, -1), (1, wrong, 2)]);
        let named = response.node_endpoints.iter().map(|n| (n.node_id.0, n.host.to_string(), n.port));
        assert_eq!(named.collect::<Vec<_>>(), [(2, address, 9092)]);
    });
}

#[test]
fn no_client_is_sent_to_a_fenced_broker() {
    let nodes = start(2);
    nodes[0].world.block_on(async {
        let mut clients = ready(&nodes).await;
        let group = ids_at(&nodes[1], OFFSETS_TOPIC).remove(0);
        let topic = MetadataRequestTopic::default().with_name(Some(text("t").into()));
        let asked = MetadataRequest::default().with_topics(Some(vec![topic]));
        for (client, controller) in clients.iter_mut().zip([1, 2]) {
            let metadata = client.ask(12, &asked).await;
            assert_eq!((metadata.brokers.len(), metadata.controller_id.0), (2, controller));
        }
        submit(&nodes[0], Command::FenceBrokers { brokers: vec![(BrokerId(2), 0)] }).await;
        for client in &mut clients {
            let metadata = client.ask(12, &asked).await;
            assert_eq!(metadata.brokers.iter().map(|broker| broker.node_id.0).collect::<Vec<_>>(), [1]);
            assert_eq!(metadata.controller_id.0, 1, "every active broker passes changes on");
            let partitions = metadata.topics[0].partitions.iter();
            let told = partitions.map(|p| (p.error_code, p.leader_id.0, p.offline_replicas.len()));
            assert_eq!(told.collect::<Vec<_>>(), [(0, 1, 0), (ErrorCode::LeaderNotAvailable.code(), -1, 1)]);

            let described = client.ask(0, &DescribeTopicPartitionsRequest::default()).await;
            let topic = described.topics.iter().find(|topic| topic.name.as_ref().is_some_and(|n| n.as_str() == "t"));
            let partitions = topic.expect("the topic is described").partitions.iter();
            let told = partitions.map(|p| (p.error_code, p.leader_id.0));
            assert_eq!(told.collect::<Vec<_>>(), [(0, 1), (0, -1)]);

            let found = client.ask(2, &FindCoordinatorRequest::default().with_key(text(&group))).await;
            assert_eq!((found.error_code, found.node_id.0), (ErrorCode::CoordinatorNotAvailable.code(), -1));

            for (with_fenced, expected) in [(false, vec![(1, false)]), (true, vec![(1, false), (2, true)])] {
                let request = DescribeClusterRequest::default().with_include_fenced_brokers(with_fenced);
                let cluster = client.ask(2, &request).await;
                let brokers = cluster.brokers.iter().map(|broker| (broker.broker_id.0, broker.is_fenced));
                assert_eq!(brokers.collect::<Vec<_>>(), expected);
            }
        }
    });
}

#[test]
fn clients_keep_the_addresses_of_brokers_that_all_stop() {
    let nodes = start(2);
    nodes[0].world.block_on(async {
        let mut clients = ready(&nodes).await;
        submit(&nodes[0], Command::FenceBrokers { brokers: vec![(BrokerId(1), 0), (BrokerId(2), 0)] }).await;
        for client in &mut clients {
            let metadata = client.ask(12, &MetadataRequest::default().with_topics(None)).await;
            let told = metadata.brokers.iter().map(|broker| (broker.node_id.0, broker.host.to_string(), broker.port));
            let address = |id: usize| nodes[id - 1].node.ip().to_string();
            assert_eq!(told.collect::<Vec<_>>(), [(1, address(1), 9092), (2, address(2), 9092)]);
            assert_eq!(metadata.controller_id.0, -1);
        }
    });
}

#[test]
fn every_node_reports_only_what_it_has() {
    let nodes = start(2);
    nodes[0].world.block_on(async {
        let mut clients = ready(&nodes).await;
        let mut reported = Vec::new();
        for (node, client) in nodes.iter().zip(&mut clients) {
            let (group, id) = (ids_at(node, OFFSETS_TOPIC).remove(0), ids_at(node, STATE_TOPIC).remove(0));
            assert_eq!(commit_codes(client, 8, &commit(&group, &[("t", 0, 5, "")])).await, [0]);
            Producer::init(node, Kind::New, &id).await;
            reported.push((group, id));
        }
        for ((index, client), (group, id)) in (0..).zip(&mut clients).zip(reported) {
            let groups = client.ask(4, &ListGroupsRequest::default()).await.groups;
            assert_eq!(groups.iter().map(|g| g.group_id.0.as_str()).collect::<Vec<_>>(), [&*group]);
            let transactions = client.ask(1, &ListTransactionsRequest::default().with_duration_filter(-1)).await;
            let ids = transactions.transaction_states.iter().map(|t| t.transactional_id.0.as_str());
            assert_eq!(ids.collect::<Vec<_>>(), [&*id]);

            let directories = client.ask(4, &DescribeLogDirsRequest::default().with_topics(None)).await;
            let topics = directories.results[0].topics.iter().filter(|topic| topic.name.as_str() == "t");
            let partitions = topics.flat_map(|topic| &topic.partitions).map(|p| p.partition_index);
            assert_eq!(partitions.collect::<Vec<_>>(), [index]);

            for (partition, code) in [(index, ErrorCode::None), (1 - index, ErrorCode::NotLeaderOrFollower)] {
                let request = MovePartitionRequest { topic: Some("t".to_owned()), partition, to_core: -1 };
                let mut body = BytesMut::new();
                request.encode(&mut body, 0).expect("a valid request");
                let mut answer = client.ask_bytes(ApiKey::MovePartition, 0, &body).await.expect("a response");
                let placed = MovePartitionResponse::decode(&mut answer, 0).expect("a valid response");
                let indexes: Vec<i32> = placed.partitions.iter().map(|partition| partition.index).collect();
                let expected = if code == ErrorCode::None { vec![index] } else { Vec::new() };
                assert_eq!((placed.error_code, indexes), (code.code(), expected));
            }
        }
    });
}
