//! Deletion protection and the trash, as clients see them.

use super::fetching::{fetch, partitions_of, put, wanted};
use super::groups::{commit, commit_codes, fetch_one};
use super::harness::*;
use super::producing::{produce, topic_data};
use super::rights::allow;
use super::transactions::{Kind, Producer, complete, load_coordinators, read, stable_offset};
use coreline_cluster::controller::MetadataRecord;
use coreline_config::topic_protection_and_trash::{PROTECTION, TRASH_MS};
use coreline_formats::error_code::ErrorCode as E;
use coreline_formats::protocol::codec::text;
use coreline_formats::protocol::manage_trash::{LIST, ManageTrashRequest, PURGE, UNDELETE};
use coreline_formats::protocol::topic_name::hidden;
use coreline_node::net::request_memory::RequestMemory;
use coreline_security::acl_binding::{Operation, ResourceKind};
use kafka_protocol::messages::alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    AlterConfigsRequest, DeleteRecordsRequest, DeleteTopicsRequest, GroupId, MetadataRequest, OffsetFetchRequest,
};
use std::time::Duration;

const WITH_TRASH: &[(&str, &str)] = &[(TRASH_MS, "86400000"), ("coreline.topic.trash.min.free.percent", "0")];

/// Creates topic `t` .
async fn ready(node: &Node, settings: &[(&str, &str)]) -> Client {
    let client = node.connect().await;
    node.create("t", 2, settings).await;
    client
}

async fn delete(client: &mut Client) -> E {
    let request = DeleteTopicsRequest::default().with_topic_names(vec![text("t").into()]).with_timeout_ms(1000);
    client.ask(5, &request).await.responses[0].error_code.into()
}

fn about_t(action: i8, new_name: &str) -> ManageTrashRequest {
    ManageTrashRequest { action, names: vec!["t".into()], new_name: new_name.into(), ..ManageTrashRequest::default() }
}

async fn undelete(client: &mut Client, new_name: &str) -> E {
    client.ask(0, &about_t(UNDELETE, new_name)).await.error_code.into()
}

async fn values(client: &mut Client, topic: &str) -> (E, Vec<String>) {
    let mut request = fetch(0, vec![wanted(0, 0)]);
    request.topics[0].topic = text(topic).into();
    let (_, code, values) = partitions_of(&client.ask(12, &request).await).remove(0);
    (code.into(), values)
}

async fn topics_with_offsets(client: &mut Client) -> Vec<String> {
    let request = OffsetFetchRequest::default().with_group_id(GroupId(text("g"))).with_topics(None);
    client.ask(5, &request).await.topics.iter().map(|topic| topic.name.to_string()).collect()
}

#[test]
fn no_client_finds_a_topic_in_the_trash() {
    let node = Node::start(1, WITH_TRASH);
    node.world.block_on(async {
        let (mut client, mut consumer) = (ready(&node, &[]).await, node.connect().await);
        put(&mut client, 0, "a").await;
        let id = node.image().topic("t").expect("created").id;
        consumer.send(12, &fetch(3_600_000, vec![wanted(0, 1)])).await;
        node.until(|| node.waiting_fetches() > 0).await;
        assert_eq!(delete(&mut client).await, E::None);
        let (_, waited) = consumer.receive::<kafka_protocol::messages::FetchRequest>(12).await.expect("a response");
        assert_ne!(partitions_of(&waited)[0].1, 0);

        assert!(client.ask(12, &MetadataRequest::default().with_topics(None)).await.topics.is_empty());
        let by_id = MetadataRequestTopic::default().with_name(None).with_topic_id(id.0);
        let found = client.ask(12, &MetadataRequest::default().with_topics(Some(vec![by_id]))).await;
        assert_eq!(found.topics[0].error_code, E::UnknownTopicId.code());
        for name in ["t", &hidden("t", id)] {
            assert_eq!(values(&mut client, name).await.0, E::UnknownTopicOrPartition);
        }
        let mut request = fetch(0, vec![wanted(0, 0)]);
        request.topics[0].topic_id = id.0;
        assert_eq!(partitions_of(&client.ask(13, &request).await)[0].1, E::UnknownTopicId.code());
        let request = produce(1, vec![topic_data(13, "t", id.0, vec![(0, Some(batch(&["b"])))])]);
        let produced = client.ask(13, &request).await;
        assert_eq!(produced.responses[0].partition_responses[0].error_code, E::UnknownTopicId.code());
        assert_eq!(delete(&mut client).await, E::UnknownTopicOrPartition);

        assert_eq!(undelete(&mut client, "").await, E::None);
        assert_eq!(values(&mut client, "t").await, (E::None, vec!["a".to_owned()]));
    });
}

#[test]
fn committed_offsets_do_not_expire_right_after_the_trash() {
    const SETTINGS: &[(&str, &str)] = &[
        WITH_TRASH[0],
        WITH_TRASH[1],
        ("offsets.retention.minutes", "1"),
        ("offsets.retention.check.interval.ms", "5000"),
    ];
    let node = Node::start(1, SETTINGS);
    node.world.block_on(async {
        let (mut client, runtime) = (ready(&node, &[]).await, node.runtime());
        load_coordinators(&node, &mut client).await;
        assert_eq!(commit_codes(&mut client, 8, &commit("g", &[("t", 0, 5, "")])).await, [0]);
        assert_eq!(delete(&mut client).await, E::None);
        runtime.sleep(Duration::from_secs(90)).await;
        assert_eq!(undelete(&mut client, "").await, E::None);
        for expected in [5, -1] {
            runtime.sleep(Duration::from_secs(45)).await;
            assert_eq!(fetch_one(&mut client, "g", "t", 0).await, (expected, 0));
        }
    });
}

#[test]
fn records_and_committed_offsets_stay_apart_from_those_of_a_new_topic() {
    let node = Node::start(1, WITH_TRASH);
    node.world.block_on(async {
        let mut client = ready(&node, &[]).await;
        load_coordinators(&node, &mut client).await;
        put(&mut client, 0, "old").await;
        assert_eq!(commit_codes(&mut client, 8, &commit("g", &[("t", 0, 5, "")])).await, [0]);
        assert_eq!(delete(&mut client).await, E::None);
        assert_eq!(topics_with_offsets(&mut client).await, [""; 0]);

        node.create("t", 1, &[]).await;
        put(&mut client, 0, "new").await;
        assert_eq!(fetch_one(&mut client, "g", "t", 0).await, (-1, 0));
        assert_eq!(commit_codes(&mut client, 8, &commit("g", &[("t", 0, 9, "")])).await, [0]);
        assert_eq!(undelete(&mut client, "").await, E::TopicAlreadyExists);
        assert_eq!(undelete(&mut client, "back").await, E::None);
        for (topic, value, offset) in [("t", "new", 9), ("back", "old", 5)] {
            assert_eq!(values(&mut client, topic).await, (E::None, vec![value.to_owned()]));
            assert_eq!(fetch_one(&mut client, "g", topic, 0).await, (offset, 0));
        }
        assert_eq!(topics_with_offsets(&mut client).await, ["back", "t"]);
    });
}

/// As a coordinator sees it that has missed both changes.
#[test]
fn offsets_follow_two_topics_that_exchange_their_names_at_once() {
    let node = Node::start(1, WITH_TRASH);
    node.world.block_on(async {
        let mut client = ready(&node, &[]).await;
        load_coordinators(&node, &mut client).await;
        node.create("u", 1, &[]).await;
        assert_eq!(commit_codes(&mut client, 8, &commit("g", &[("t", 0, 5, ""), ("u", 0, 9, "")])).await, [0, 0]);
        let image = node.image();
        let rename = |(from, to): (&str, &str)| {
            let topic = image.topic(from).expect("created");
            let (id, directory, former_names) = (topic.id, topic.directory.clone(), vec![(from.into(), 0)]);
            let naming = coreline_cluster::controller::trash::Naming {
                id,
                name: to.into(),
                directory,
                trashed: None,
                former_names,
            };
            MetadataRecord::TopicRenamed(Box::new(naming))
        };
        Node::decide(std::slice::from_ref(&node), &[("t", "x"), ("u", "t"), ("t", "u")].map(rename));
        assert_eq!(
            [fetch_one(&mut client, "g", "t", 0).await, fetch_one(&mut client, "g", "u", 0).await],
            [(9, 0), (5, 0)]
        );
    });
}

#[test]
fn a_transaction_ends_in_the_trash_with_its_own_outcome() {
    for (commits, is_name_taken) in [(true, false), (true, true), (false, true)] {
        let node = Node::start(1, WITH_TRASH);
        node.world.block_on(async {
            let mut client = ready(&node, &[]).await;
            load_coordinators(&node, &mut client).await;
            assert_eq!(commit_codes(&mut client, 8, &commit("g", &[("t", 0, 5, "")])).await, [0]);
            let mut producer = Producer::init(&node, Kind::New, "x").await;
            assert_eq!([producer.produce("x", 0, "v").await, producer.commit_added("x", "g", 7).await], [0, 0]);
            assert_eq!(delete(&mut client).await, E::None);
            if is_name_taken {
                node.create("t", 1, &[(TRASH_MS, "0")]).await;
                assert_eq!(commit_codes(&mut client, 8, &commit("g", &[("t", 0, 1, "")])).await, [0]);
            }
            assert_eq!(producer.end("x", commits).await, 0);
            complete(&node, &mut client, "x", if commits { "CompleteCommit" } else { "CompleteAbort" }).await;
            if is_name_taken {
                assert_eq!(stable_offset(&mut client, "g").await, (1, 0));
                assert_eq!(delete(&mut client).await, E::None);
            }
            assert_eq!(undelete(&mut client, "").await, E::None);
            assert_eq!(read(&mut client, 0).await, (2, 2, usize::from(!commits)));
            assert_eq!(stable_offset(&mut client, "g").await, (if commits { 7 } else { 5 }, 0));
        });
    }
}

#[test]
fn a_transaction_ends_in_the_trash_if_it_began_while_the_deletion_waited() {
    let node = Node::start(1, WITH_TRASH);
    node.world.block_on(async {
        let (mut client, mut deleter) = (ready(&node, &[]).await, node.connect().await);
        load_coordinators(&node, &mut client).await;
        let mut producer = Producer::init(&node, Kind::New, "x").await;
        node.active_controller.is_away.set(true);
        let request = DeleteTopicsRequest::default().with_topic_names(vec![text("t").into()]).with_timeout_ms(60_000);
        deleter.send(5, &request).await;
        node.runtime().sleep(Duration::from_secs(40)).await;
        assert_eq!(producer.produce("x", 0, "v").await, 0);
        node.active_controller.is_away.set(false);
        let (_, deleted) = deleter.receive::<DeleteTopicsRequest>(5).await.expect("a response");
        assert_eq!(deleted.responses[0].error_code, 0);
        assert_eq!(producer.end("x", true).await, 0);
        complete(&node, &mut client, "x", "CompleteCommit").await;
        assert_eq!(undelete(&mut client, "").await, E::None);
        assert_eq!(read(&mut client, 0).await, (2, 2, 0));
    });
}

#[test]
fn a_clock_that_is_ahead_after_startup_purges_nothing() {
    let node = Node::start(1, WITH_TRASH);
    node.world.block_on(async {
        let mut client = ready(&node, &[]).await;
        assert_eq!(delete(&mut client).await, E::None);
        node.node.jump_clock_ms(2 * 86_400_000);
        let shards = node.handlers.borrow().clone();
        shards.iter().for_each(|handlers| handlers.begin_serving(&RequestMemory::new(1 << 20)));
        node.runtime().sleep(Duration::from_secs(14 * 60)).await;
        assert_eq!(node.image().trash_len(), 1);
        node.runtime().sleep(Duration::from_secs(2 * 60)).await;
        assert_eq!(node.image().trash_len(), 0, "by now the clock counts as right");
    });
}

#[test]
fn a_topic_does_not_come_back_only_to_expire() {
    let node = Node::start(1, WITH_TRASH);
    node.world.block_on(async {
        let mut client = ready(&node, &[("retention.ms", "0")]).await;
        assert_eq!(delete(&mut client).await, E::None);
        assert_eq!(undelete(&mut client, "").await, E::PolicyViolation);
        for (value, expected) in [("soon", E::InvalidConfig), ("-1", E::None)] {
            let settings = vec![("retention.ms".to_owned(), value.to_owned())];
            let request = ManageTrashRequest { settings, ..about_t(UNDELETE, "") };
            assert_eq!(client.ask(0, &request).await.error_code, expected.code());
        }
        assert_eq!(node.image().topic("t").expect("it is back").configs["retention.ms"], "-1");
    });
}

#[test]
fn one_of_several_topics_with_a_name_is_chosen_by_its_id() {
    let node = Node::start(1, WITH_TRASH);
    node.world.block_on(async {
        let mut client = ready(&node, &[]).await;
        let first = node.image().topic("t").expect("created").id;
        assert_eq!(delete(&mut client).await, E::None);
        node.create("t", 1, &[]).await;
        assert_eq!(delete(&mut client).await, E::None);
        assert_eq!(undelete(&mut client, "").await, E::InvalidRequest);
        let chosen = ManageTrashRequest { id: first.0, ..about_t(UNDELETE, "") };
        assert_eq!(client.ask(0, &chosen).await.error_code, 0);
        assert_eq!(client.ask(0, &about_t(PURGE, "")).await.topics.len(), 1);
        assert_eq!(node.image().topics().map(|topic| topic.id).collect::<Vec<_>>(), [first]);
        assert_eq!(undelete(&mut client, "again").await, E::UnknownTopicOrPartition);
    });
}

#[test]
fn records_get_another_name_only_from_a_client_that_may_read_them() {
    let node = Node::start(
        1,
        &[(TRASH_MS, "86400000"), ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")],
    );
    node.world.block_on(async {
        let mut client = ready(&node, &[]).await;
        let set = |name, operation, exists| allow(&node, ResourceKind::Topic, name, operation, exists);
        set("t", Operation::Delete, true);
        assert_eq!(delete(&mut client).await, E::None);
        assert_eq!(client.ask(0, &about_t(LIST, "")).await.topics.len(), 1);
        set("t", Operation::Delete, false);
        assert!(client.ask(0, &about_t(LIST, "")).await.topics.is_empty());
        assert_eq!(client.ask(0, &about_t(PURGE, "")).await.error_code, E::TopicAuthorizationFailed.code());
        let needed = [("t", Operation::Delete), ("t", Operation::Read), ("mine", Operation::Create)];
        needed.into_iter().for_each(|(name, operation)| set(name, operation, true));
        for (name, operation) in needed {
            set(name, operation, false);
            assert_eq!(undelete(&mut client, "mine").await, E::TopicAuthorizationFailed, "{operation:?}");
            set(name, operation, true);
        }
        assert_eq!(undelete(&mut client, "mine").await, E::None);
    });
}

#[test]
fn protection_survives_a_request_that_replaces_all_settings() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        let mut client = ready(&node, &[(PROTECTION, "true"), ("retention.ms", "5000")]).await;
        let resource = AlterConfigsResource::default().with_resource_type(2).with_resource_name(text("t"));
        let replaced = client.ask(2, &AlterConfigsRequest::default().with_resources(vec![resource])).await;
        assert_eq!(replaced.responses[0].error_code, 0);
        assert_eq!(node.image().topic("t").expect("created").configs.keys().collect::<Vec<_>>(), [PROTECTION]);
        assert_eq!(delete(&mut client).await, E::PolicyViolation);
        let partitions = vec![DeleteRecordsPartition::default().with_offset(-1)];
        let topic = DeleteRecordsTopic::default().with_name(text("t").into()).with_partitions(partitions);
        let deleted = client.ask(2, &DeleteRecordsRequest::default().with_topics(vec![topic])).await;
        assert_eq!(deleted.topics[0].partitions[0].error_code, E::PolicyViolation.code());
    });
}

#[test]
fn a_repeated_setting_is_refused_before_any_topic_is_looked_up() {
    let node = Node::start(1, WITH_TRASH);
    node.world.block_on(async {
        let settings = vec![("retention.ms".to_owned(), "-1".to_owned()); 2];
        let request = ManageTrashRequest { settings, ..about_t(UNDELETE, "") };
        assert_eq!(ready(&node, &[]).await.ask(0, &request).await.error_code, E::InvalidRequest.code());
    });
}
