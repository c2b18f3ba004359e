//! Requests that name something again. A million answers to one request would fill the memory.

use super::groups::ready;
use super::harness::*;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_formats::protocol::compact_topic::CompactTopicRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::describe_producers_response::TopicResponse;
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeConfigsRequest, DescribeGroupsRequest, DescribeProducersRequest,
    DescribeTransactionsRequest, GroupId, OffsetFetchRequest, TransactionalId,
};

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const GROUP: i8 = 32;

#[test]
fn resources_and_partitions_are_described_once() {
    let node = Node::start(2, &[]);
    node.world.block_on(async {
        node.create("t", 3, &[]).await;
        let mut client = node.connect().await;
        let named = [(TOPIC, "t"), (BROKER, "1"), (TOPIC, "t"), (BROKER, "01"), (GROUP, "t")];
        let resources = named.map(|(kind, name)| {
            DescribeConfigsResource::default().with_resource_type(kind).with_resource_name(text(name))
        });
        let request = DescribeConfigsRequest::default().with_resources(resources.to_vec());
        let response = client.ask(4, &request).await;
        let found = response.results.iter().map(|found| (found.resource_type, found.resource_name.as_str()));
        assert_eq!(found.collect::<Vec<_>>(), [(TOPIC, "t"), (BROKER, "1"), (GROUP, "t")]);

        let topic = |partitions: &[i32]| {
            TopicRequest::default().with_name(text("t").into()).with_partition_indexes(partitions.to_vec())
        };
        let topics = vec![topic(&[0, 1, 0]), topic(&[1]), topic(&[1, 2])];
        let response = client.ask(0, &DescribeProducersRequest::default().with_topics(topics)).await;
        let indexes = |topic: &TopicResponse| topic.partitions.iter().map(|p| p.partition_index).collect::<Vec<_>>();
        assert_eq!(response.topics.iter().map(indexes).collect::<Vec<_>>(), [vec![0, 1], vec![2]]);
    });
}

#[test]
fn the_settings_of_too_many_groups_are_refused() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        let group = DescribeConfigsResource::default().with_resource_type(GROUP);
        let groups = (0..=50_000).map(|n| group.clone().with_resource_name(text(&n.to_string())));
        let request = DescribeConfigsRequest::default().with_resources(groups.collect());
        let results = node.connect().await.ask(4, &request).await.results;
        assert_eq!(results.iter().filter(|found| found.error_code == ErrorCode::InvalidRequest.code()).count(), 50_001);
    });
}

#[test]
fn groups_their_offsets_and_transactional_ids_are_described_once() {
    let node = Node::start(2, &[]);
    node.world.block_on(async {
        node.create("t", 2, &[]).await;
        let mut client = ready(&node).await;
        let groups = ["g", "h", "g"].map(|id| GroupId(text(id))).to_vec();
        let request = DescribeGroupsRequest::default().with_groups(groups.clone());
        assert_eq!(client.ask(5, &request).await.groups.len(), 2);
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(groups);
        assert_eq!(client.ask(0, &request).await.groups.len(), 2);
        let ids = ["x", "x"].map(|id| TransactionalId(text(id))).to_vec();
        let request = DescribeTransactionsRequest::default().with_transactional_ids(ids);
        assert_eq!(client.ask(0, &request).await.transaction_states.len(), 1);

        let topics = [[0, 0], [1, 0]].map(|partitions| {
            OffsetFetchRequestTopics::default().with_name(text("t").into()).with_partition_indexes(partitions.to_vec())
        });
        let group = OffsetFetchRequestGroup::default().with_group_id(GroupId(text("g"))).with_member_epoch(-1);
        let group = group.with_topics(Some(topics.to_vec()));
        let response = client.ask(9, &OffsetFetchRequest::default().with_groups(vec![group.clone(), group])).await;
        let topics = response.groups.iter().flat_map(|group| &group.topics);
        let found = topics.flat_map(|topic| topic.partitions.iter().map(|partition| partition.partition_index));
        assert_eq!(found.collect::<Vec<_>>(), [0, 1]);
    });
}

#[test]
fn a_compaction_request_handles_each_partition_once() {
    let node = Node::start(2, &[]);
    node.world.block_on(async {
        node.create("t", 2, &[("cleanup.policy", "compact")]).await;
        let request = CompactTopicRequest { topic: "t".to_owned(), partitions: vec![1, 0, 1, 7, 0], begin: true };
        let response = node.connect().await.ask(0, &request).await;
        assert_eq!(response.partitions.iter().map(|partition| partition.index).collect::<Vec<_>>(), [1, 0, 7]);
    });
}
