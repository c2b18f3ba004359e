//! Partitions that the metadata give to another broker: this node has nothing of them, and says who has.

use super::harness::*;
use super::replicas::{LONG_MS, to_first, write};
use crate::handlers::move_partition;
use coreline_cluster::controller::{Command, Member, NamedAddress, NewTopic};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::codec::text;
use coreline_formats::protocol::move_partition::MovePartitionRequest;
use coreline_io::TaskGroup;
use coreline_node::Shard;
use coreline_node::cores::messages::MoveStep;
use coreline_node::cores::partition_moves::{carry_out, run_move};
use coreline_shards::ShardId;
use kafka_protocol::messages::alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
use kafka_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId as CodecId, DescribeLogDirsRequest, ListPartitionReassignmentsRequest,
    MetadataRequest,
};
use std::rc::Rc;

/// Registers broker 2, and creates the topic `t` with a partition on each broker. Returns the shards of this node.
async fn with_another_broker(node: &Node) -> Vec<Rc<Shard>> {
    drop(node.connect().await);
    let shards: Vec<_> = node.handlers.borrow().iter().map(|handlers| Rc::clone(handlers.shard())).collect();
    let listeners = vec![NamedAddress { name: "PLAINTEXT".into(), host: "other".into(), port: 9 }];
    let member = Some(Member { listeners, ..Member::default() });
    let (id, host, assignments) = (BrokerId(2), "inner".to_owned(), vec![(0, vec![1]), (1, vec![2])]);
    let topic =
        NewTopic { name: "t".into(), partitions: -1, replication_factor: -1, assignments, ..NewTopic::default() };
    for command in [
        Command::RegisterBroker { id, host, port: 1, rack: None, served: None, member },
        Command::Heartbeat { id, epoch: 0, serves: true, disk: Default::default() },
        Command::CreateTopics { topics: vec![topic], validate_only: false },
    ] {
        shards[0].controller.submit(command).await.expect("it is carried out");
    }
    shards
}

#[test]
fn a_node_has_only_its_own_partitions() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        let shards = with_another_broker(&node).await;
        let image = node.image();
        let topic = image.topic("t").expect("created");
        let owners = [0, 1]
            .map(|index| shards.iter().filter(|shard| shard.store.log(topic.partition_id(index)).is_here()).count());
        assert_eq!(owners, [1, 0]);
        let mut client = node.connect().await;
        let dirs = client.ask(1, &DescribeLogDirsRequest::default().with_topics(None)).await;
        let listed = dirs.results[0].topics.iter().flat_map(|topic| topic.partitions.iter().map(|p| p.partition_index));
        assert_eq!(listed.collect::<Vec<_>>(), [0]);
        let all = MovePartitionRequest { topic: Some("t".into()), partition: -1, to_core: -1 };
        let listed = move_partition::move_or_list(&shards[0], all.clone()).await;
        assert_eq!(listed.partitions.iter().map(|placed| placed.index).collect::<Vec<_>>(), [0]);
        assert_eq!((listed.error_code, listed.cores), (0, SHARDS as i32));
        let other = move_partition::move_or_list(&shards[0], MovePartitionRequest { partition: 1, ..all }).await;
        let refusal = (ErrorCode::NotLeaderOrFollower.code(), 0);
        assert_eq!((other.error_code, other.partitions.len()), refusal, "it exists, but not here");
        let controller = shards.iter().find(|shard| shard.id == ShardId(0)).expect("the first shard");
        let refused = run_move(controller, topic.partition_id(1), 1).await.expect_err("it is not here");
        assert_eq!(refused.code, ErrorCode::NotLeaderOrFollower);
        assert!(refused.message.contains("t-1 is on broker 2"), "{}", refused.message);
    });
}

#[test]
fn clients_are_told_where_the_other_broker_listens() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        with_another_broker(&node).await;
        let mut client = node.connect().await;
        let metadata = client.ask(12, &MetadataRequest::default().with_topics(None)).await;
        let brokers = metadata.brokers.iter().map(|b| (b.node_id.0, b.host.to_string(), b.port));
        let here = (1, node.node.ip().to_string(), 9092);
        assert_eq!(brokers.collect::<Vec<_>>(), [here, (2, "other".to_owned(), 9)]);
        let leaders = metadata.topics[0].partitions.iter().map(|partition| partition.leader_id.0);
        assert_eq!(leaders.collect::<Vec<_>>(), [1, 2]);
    });
}

/// Asks for other replicas of partition 0 of `t`, or cancels that. Returns the error code.
async fn reassign(client: &mut Client, version: i16, replicas: Option<&[i32]>) -> i16 {
    let replicas = replicas.map(|ids| ids.iter().copied().map(CodecId).collect());
    let partition = ReassignablePartition::default().with_partition_index(0).with_replicas(replicas);
    let topic = ReassignableTopic::default().with_name(text("t").into()).with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    client.ask(version, &request).await.responses[0].partitions[0].error_code
}

/// Returns the partitions of `t` that are getting other replicas: index, replicas, those that are added, and removed.
async fn going_on(client: &mut Client, partitions: Option<Vec<i32>>) -> Vec<(i32, [Vec<i32>; 3])> {
    let topic = |indexes| {
        let name = |name: &str| ListPartitionReassignmentsTopics::default().with_name(text(name).into());
        vec![name("unknown").with_partition_indexes(vec![0]), name("t").with_partition_indexes(indexes)]
    };
    let request = ListPartitionReassignmentsRequest::default().with_topics(partitions.map(topic));
    let response = client.ask(0, &request).await;
    assert_eq!(response.error_code, 0);
    let ids = |ids: &Vec<CodecId>| ids.iter().map(|id| id.0).collect();
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let all = partitions.map(|p| (p.partition_index, [&p.replicas, &p.adding_replicas, &p.removing_replicas].map(ids)));
    all.collect()
}

/// Nobody copies the partition, because there is no broker 2.
#[test]
fn a_reassignment_is_listed_until_it_is_cancelled() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        with_another_broker(&node).await;
        let mut client = node.connect().await;
        for version in 0..=1 {
            assert!(going_on(&mut client, None).await.is_empty());
            assert_eq!(reassign(&mut client, version, Some(&[2])).await, 0);
            let expected = [(0, [vec![2, 1], vec![2], vec![1]])];
            assert_eq!(going_on(&mut client, None).await, expected, "version {version}");
            assert_eq!(going_on(&mut client, Some(vec![1, 0, 9])).await, expected);
            assert!(going_on(&mut client, Some(vec![1])).await.is_empty());
            assert_eq!(reassign(&mut client, version, None).await, 0);
            assert_eq!(reassign(&mut client, version, None).await, ErrorCode::NoReassignmentInProgress.code());
        }
        let partition = node.image().topic("t").expect("created").partitions[0].clone();
        assert_eq!((partition.replicas, partition.leader), ([BrokerId(1)].into(), BrokerId(1)));
    });
}

/// When a node stops during a move, its shards do not get the metadata with the new owner.
#[test]
fn a_partition_that_was_handed_over_does_not_count_as_unknown() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let mut client = node.connect().await;
        let id = node.image().topic("t").expect("the topic exists").partition_id(0);
        let shards: Vec<_> = node.handlers.borrow().iter().map(|handlers| Rc::clone(handlers.shard())).collect();
        let owner = shards.into_iter().find(|shard| shard.store.log(id).is_here()).expect("a shard has the partition");
        let moved = owner.runtime.clone().spawn(TaskGroup::Requests, "move", async move {
            for step in [MoveStep::HandOver(id), MoveStep::Open(id)] {
                assert!(carry_out(&owner, step, drop, drop).await.is_ok());
            }
        });
        moved.await;
        assert_eq!(write(&mut client, &to_first(-1, LONG_MS, "v")).await, [ErrorCode::NotLeaderOrFollower.code()]);
    });
}
