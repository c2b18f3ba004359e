//! What clients may do with topics, and what they learn about others.

use super::harness::*;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_security::acl_binding::{CLUSTER_NAME, Operation, ResourceKind};
use coreline_security::authorizer::AuthorizerRules;
use kafka_protocol::messages as m;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use uuid::Uuid;

const REFUSED: i16 = ErrorCode::TopicAuthorizationFailed as i16;

/// Allows all clients something.
fn allow(node: &Node, operation: Operation, resource: ResourceKind, name: &str) {
    super::rights::allow(node, resource, name, operation, true);
}

#[test]
fn only_who_may_read_a_topic_learns_that_it_exists() {
    let node = Node::start_guarded(1, AuthorizerRules::default());
    node.world.block_on(async {
        node.create("hidden", 1, &[]).await;
        node.create("open", 1, &[]).await;
        allow(&node, Operation::Read, ResourceKind::Topic, "open");
        let mut client = node.connect().await;
        let partition = FetchPartition::default().with_partition_max_bytes(1000);
        let topic = FetchTopic::default().with_partitions(vec![partition]);
        let codes = |response: m::FetchResponse| -> Vec<i16> {
            response.responses.iter().map(|topic| topic.partitions[0].error_code).collect()
        };
        let request = |topics: Vec<FetchTopic>| m::FetchRequest::default().with_session_epoch(-1).with_topics(topics);
        let by_name = ["open", "hidden", "missing"].map(|name| topic.clone().with_topic(text(name).into()));
        assert_eq!(codes(client.ask(12, &request(by_name.to_vec())).await), [0, REFUSED, REFUSED]);
        let id = |name| node.image().topic(name).expect("created").id.0;
        let by_id = [id("open"), id("hidden"), Uuid::from_u128(1)].map(|id| topic.clone().with_topic_id(id));
        let unknown = ErrorCode::UnknownTopicId.code();
        assert_eq!(codes(client.ask(13, &request(by_id.to_vec())).await), [0, REFUSED, unknown]);
    });
}

#[test]
fn records_are_deleted_only_with_the_right_to_do_it() {
    let node = Node::start_guarded(1, AuthorizerRules::default());
    node.world.block_on(async {
        node.create("orders", 1, &[]).await;
        let mut client = node.connect().await;
        let topic = DeleteRecordsTopic::default().with_name(text("orders").into());
        let topic = topic.with_partitions(vec![DeleteRecordsPartition::default()]);
        let request = m::DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(10_000);
        for operation in [Operation::Read, Operation::Write, Operation::Alter, Operation::Delete] {
            allow(&node, operation, ResourceKind::Topic, "orders");
            let expected = if operation == Operation::Delete { 0 } else { REFUSED };
            assert_eq!(client.ask(2, &request).await.topics[0].partitions[0].error_code, expected, "{operation:?}");
        }
    });
}

#[test]
fn topics_are_deleted_only_with_the_right_to_do_it() {
    let node = Node::start_guarded(1, AuthorizerRules::default());
    node.world.block_on(async {
        for name in ["hidden", "shown", "own", "own-too"] {
            node.create(name, 1, &[]).await;
        }
        allow(&node, Operation::Describe, ResourceKind::Topic, "shown");
        allow(&node, Operation::Describe, ResourceKind::Topic, "missing-shown");
        allow(&node, Operation::Delete, ResourceKind::Topic, "own");
        allow(&node, Operation::Delete, ResourceKind::Topic, "own-too");
        let mut client = node.connect().await;
        let id = |name| node.image().topic(name).expect("created").id.0;
        let states = [id("hidden"), id("shown"), id("own-too"), Uuid::from_u128(1)];
        let states = states.map(|id| DeleteTopicState::default().with_name(None).with_topic_id(id)).to_vec();
        let request = m::DeleteTopicsRequest::default().with_timeout_ms(10_000);
        let response = client.ask(6, &request.clone().with_topics(states)).await;
        let mut found: Vec<_> = response
            .responses
            .iter()
            .map(|topic| (topic.name.as_ref().map(|name| name.0.to_string()), topic.error_code))
            .collect();
        found.sort();
        let named = |name: &str| Some(name.to_owned());
        let unknown = ErrorCode::UnknownTopicId.code();
        let expected = [(None, REFUSED), (None, unknown), (named("own-too"), 0), (named("shown"), REFUSED)];
        assert_eq!(found, expected, "the name of a hidden topic is not told");

        let names = ["hidden", "missing", "missing-shown", "own", "shown"];
        let request = request.with_topic_names(names.map(|name| text(name).into()).to_vec());
        let response = client.ask(5, &request).await;
        let code = |name: &str| {
            let of_topic = |topic: &&DeletableTopicResult| topic.name.as_ref().is_some_and(|n| n.0.as_str() == name);
            response.responses.iter().find(of_topic).expect("a result").error_code
        };
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        assert_eq!(names.map(code), [REFUSED, REFUSED, unknown, 0, REFUSED]);
        let left: Vec<String> = node.image().topics().map(|topic| topic.name.to_string()).collect();
        assert_eq!(left, ["hidden", "shown"]);
    });
}

#[test]
fn topics_and_partitions_are_created_only_with_the_right_to_do_it() {
    let node = Node::start_guarded(1, AuthorizerRules::default());
    node.world.block_on(async {
        node.create("hidden", 1, &[]).await;
        allow(&node, Operation::Create, ResourceKind::Topic, "own");
        allow(&node, Operation::Alter, ResourceKind::Topic, "own");
        let mut client = node.connect().await;
        let create = |names: &[&str]| {
            let topic = |name: &&str| CreatableTopic::default().with_name(text(name).into()).with_num_partitions(1);
            let topics = names.iter().map(|name| topic(name).with_replication_factor(1)).collect();
            m::CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(10_000)
        };
        let response = client.ask(7, &create(&["own", "hidden", "new"])).await;
        let found = |name: &str| {
            let topic = response.topics.iter().find(|topic| topic.name.0.as_str() == name).expect("a result");
            (topic.error_code, topic.topic_config_error_code, topic.num_partitions)
        };
        // Settings are told only to who may describe them.
        assert_eq!(["own", "hidden", "new"].map(found), [(0, REFUSED, -1), (REFUSED, 0, -1), (REFUSED, 0, -1)]);
        allow(&node, Operation::Create, ResourceKind::Cluster, CLUSTER_NAME);
        assert_eq!(client.ask(7, &create(&["new"])).await.topics[0].error_code, 0);

        let names = ["own", "hidden", "missing"];
        let more = |name| {
            let more = CreatePartitionsTopic::default().with_name(text(name).into()).with_count(2);
            more.with_assignments(None)
        };
        let request = m::CreatePartitionsRequest::default().with_topics(names.map(more).to_vec());
        let response = client.ask(3, &request.with_timeout_ms(10_000)).await;
        let codes: Vec<i16> = response.results.iter().map(|result| result.error_code).collect();
        assert_eq!(codes, [0, REFUSED, REFUSED]);
        let partitions = |name| node.image().topic(name).expect("created").partitions.len();
        assert_eq!(["own", "hidden", "new"].map(partitions), [2, 1, 1]);
    });
}

#[test]
fn quotas_are_part_of_the_clusters_settings() {
    use m::alter_client_quotas_request::{EntityData, EntryData};
    let node = Node::start_guarded(1, AuthorizerRules::default());
    node.world.block_on(async {
        let mut client = node.connect().await;
        let entity = EntityData::default().with_entity_type(text("user")).with_entity_name(None);
        let entry = EntryData::default().with_entity(vec![entity]);
        let alter = m::AlterClientQuotasRequest::default().with_entries(vec![entry]);
        let describe = m::DescribeClientQuotasRequest::default();
        let refused = ErrorCode::ClusterAuthorizationFailed.code();
        for (right, expected) in [
            (None, [refused, refused]),
            (Some(Operation::DescribeConfigs), [refused, 0]),
            (Some(Operation::AlterConfigs), [0, 0]),
        ] {
            right.into_iter().for_each(|right| allow(&node, right, ResourceKind::Cluster, CLUSTER_NAME));
            let altered = client.ask(1, &alter).await.entries[0].error_code;
            assert_eq!([altered, client.ask(1, &describe).await.error_code], expected, "{right:?}");
        }
    });
}
