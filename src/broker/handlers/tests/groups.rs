//! Groups through connections: on every shard, in every version, and with a log that refuses records.

use super::harness::*;
use super::producing::{produce, topic_data};
use bytes::Bytes;
use coreline_cluster::controller::MetadataRecord;
use coreline_coordinators::groups::Request;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::PartitionIndex;
use coreline_formats::log::log_config::LogConfig;
use coreline_formats::protocol::codec::text;
use coreline_io::sim::DiskOp;
use coreline_node::coordinator::groups::offsets_topic::OFFSETS_TOPIC;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, DeleteGroupsRequest, DeleteTopicsRequest,
    DescribeGroupsRequest, FindCoordinatorRequest, GroupId, HeartbeatRequest, IncrementalAlterConfigsRequest,
    JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, ListGroupsRequest, MetadataRequest, OffsetCommitRequest,
    OffsetDeleteRequest, OffsetFetchRequest, SyncGroupRequest, SyncGroupResponse,
};
use std::rc::Rc;
use std::slice::from_ref;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

const NO_DELAY: &[(&str, &str)] = &[("group.initial.rebalance.delay.ms", "0")];

/// Creates the internal topic of groups, and waits until every coordinator is loaded.
pub(super) async fn ready(node: &Node) -> Client {
    let mut client = node.connect().await;
    let request = FindCoordinatorRequest::default().with_key(text("g"));
    assert_eq!(client.ask(0, &request).await.error_code, 0);
    while client.ask(0, &ListGroupsRequest::default()).await.error_code == ErrorCode::CoordinatorLoadInProgress.code() {
        node.runtime().sleep(Duration::from_millis(1)).await;
    }
    client
}

fn group(name: &str) -> GroupId {
    GroupId(text(name))
}

pub(super) fn commit(group_name: &str, partitions: &[(&str, i32, i64, &str)]) -> OffsetCommitRequest {
    let topics = partitions.iter().map(|(topic, index, offset, metadata)| {
        let partition = OffsetCommitRequestPartition::default().with_partition_index(*index);
        let partition = partition.with_committed_offset(*offset).with_committed_metadata(Some(text(metadata)));
        OffsetCommitRequestTopic::default().with_name(text(topic).into()).with_partitions(vec![partition])
    });
    let request = OffsetCommitRequest::default().with_group_id(group(group_name)).with_topics(topics.collect());
    request.with_generation_id_or_member_epoch(-1)
}

pub(super) async fn commit_codes(client: &mut Client, version: i16, request: &OffsetCommitRequest) -> Vec<i16> {
    let response = client.ask(version, request).await;
    response.topics.iter().flat_map(|t| t.partitions.iter().map(|p| p.error_code)).collect()
}

/// Fetches a committed offset. Returns -1 and the error code if there is an error.
pub(super) async fn fetch_one(client: &mut Client, group_name: &str, topic: &str, index: i32) -> (i64, i16) {
    let asked = OffsetFetchRequestTopic::default().with_name(text(topic).into()).with_partition_indexes(vec![index]);
    let request = OffsetFetchRequest::default().with_group_id(group(group_name)).with_topics(Some(vec![asked]));
    let response = client.ask(5, &request).await;
    match response.topics.first() {
        Some(topic) => (topic.partitions[0].committed_offset, topic.partitions[0].error_code),
        None => (-1, response.error_code),
    }
}

#[test]
fn coordinators_are_found_and_their_topic_has_kafkas_settings() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        let mut client = node.connect().await;
        for version in 0..=6 {
            // Only the newest version may ask for share groups.
            let share = if version < 6 { ErrorCode::InvalidRequest } else { ErrorCode::CoordinatorNotAvailable };
            let table = [(0, ErrorCode::None), (1, ErrorCode::None), (2, share), (9, ErrorCode::InvalidRequest)];
            for (key_type, error) in table {
                if version == 0 && key_type != 0 {
                    continue;
                }
                let request = FindCoordinatorRequest::default().with_key_type(key_type);
                let request = if version >= 4 {
                    request.with_coordinator_keys(vec![text("g"), text(""), text("g")])
                } else {
                    request.with_key(text("g"))
                };
                let response = client.ask(version, &request).await;
                let found: Vec<(i16, i32, i32)> = if version >= 4 {
                    response.coordinators.iter().map(|c| (c.error_code, c.node_id.0, c.port)).collect()
                } else {
                    vec![(response.error_code, response.node_id.0, response.port); 3]
                };
                let node = if key_type <= 1 { (1, 9092) } else { (-1, -1) };
                assert_eq!(found, [(error.code(), node.0, node.1); 3], "version {version}, type {key_type}");
            }
        }
        let asked = MetadataRequestTopic::default().with_name(Some(text(OFFSETS_TOPIC).into()));
        let response = client.ask(9, &MetadataRequest::default().with_topics(Some(vec![asked]))).await;
        assert_eq!((response.topics[0].is_internal, response.topics[0].partitions.len()), (true, 50));
        let image = node.image();
        assert_eq!(image.topic(OFFSETS_TOPIC).unwrap().configs["segment.bytes"], "104857600");
        // Only the coordinator may write there.
        let parts = vec![(0, Some(batch(&["x"])))];
        let request = produce(-1, vec![topic_data(9, OFFSETS_TOPIC, Uuid::nil(), parts)]);
        let refused = client.ask(9, &request).await.responses.remove(0).partition_responses.remove(0);
        assert_eq!(refused.error_code, ErrorCode::InvalidTopicException.code());
    });
}

#[test]
fn commits_in_every_version_are_fetched_in_every_version_on_every_shard() {
    let node = Node::start(2, &[]);
    node.world.block_on(async {
        node.create("t", 2, &[]).await;
        let mut client = ready(&node).await;
        let groups: Vec<String> = (0..12).map(|n| format!("group-{n}")).collect();
        for version in 2..=9 {
            for (n, name) in groups.iter().enumerate() {
                let offset = i64::from(version) * 100 + n as i64;
                let request = commit(name, &[("t", 0, offset, "m"), ("t", 7, 1, ""), ("none", 0, 1, "")]);
                let codes = commit_codes(&mut client, version, &request).await;
                let unknown = ErrorCode::UnknownTopicOrPartition.code();
                assert_eq!(codes, [0, unknown, unknown], "version {version}");
            }
            for (n, name) in groups.iter().enumerate() {
                assert_eq!(fetch_one(&mut client, name, "t", 0).await, (i64::from(version) * 100 + n as i64, 0));
            }
        }
        for version in 1..=7 {
            let asked =
                OffsetFetchRequestTopic::default().with_name(text("t").into()).with_partition_indexes(vec![0, 1]);
            let topics = if version >= 2 { None } else { Some(vec![asked]) };
            let request = OffsetFetchRequest::default().with_group_id(group("group-3")).with_topics(topics);
            let response = client.ask(version, &request).await;
            let partition = &response.topics[0].partitions[0];
            assert_eq!((partition.committed_offset, partition.metadata.as_deref()), (903, Some("m")), "{version}");
        }
        for version in 8..=9 {
            let one = |(n, name): (usize, &String)| {
                let topics = OffsetFetchRequestTopics::default().with_name(text("t").into());
                let topics = (n % 2 == 0).then(|| vec![topics.with_partition_indexes(vec![0])]);
                OffsetFetchRequestGroup::default().with_group_id(group(name)).with_topics(topics).with_member_epoch(-1)
            };
            let asked: Vec<_> = groups.iter().enumerate().map(one).collect();
            let response = client.ask(version, &OffsetFetchRequest::default().with_groups(asked)).await;
            let found: Vec<_> = response.groups.iter().map(|g| g.topics[0].partitions[0].committed_offset).collect();
            assert_eq!(found, (900..912).collect::<Vec<i64>>());
        }
        let listed = client.ask(5, &ListGroupsRequest::default()).await;
        assert_eq!((listed.error_code, listed.groups.len()), (0, 12));
        for (filters, expected) in [(100, (0, 12)), (101, (ErrorCode::InvalidRequest.code(), 0))] {
            let filtered = ListGroupsRequest::default().with_states_filter(vec![text(" empty "); filters]);
            let listed = client.ask(5, &filtered).await;
            assert_eq!((listed.error_code, listed.groups.len()), expected);
        }
        let names = (0..12).map(|n| group(&format!("group-{n}"))).chain([group("none"), group("none")]);
        let deleted = client.ask(2, &DeleteGroupsRequest::default().with_groups_names(names.collect())).await;
        let codes: Vec<i16> = deleted.results.iter().map(|r| r.error_code).collect();
        assert_eq!(codes, [vec![0; 12], vec![ErrorCode::GroupIdNotFound.code()]].concat());
        assert_eq!(client.ask(5, &ListGroupsRequest::default()).await.groups.len(), 0);
    });
}

#[test]
fn commits_of_one_connection_are_pipelined() {
    let node = Node::start(3, NO_DELAY);
    node.world.block_on(async {
        node.create("t", 2, &[]).await;
        let mut client = ready(&node).await;
        let mut sent = Vec::new();
        for offset in 0..60 {
            // Several groups on all shards, and every seventh commit for an unknown topic.
            let topic = if offset % 7 == 6 { "none" } else { "t" };
            let request = commit(&format!("g{}", offset % 4), &[(topic, 0, offset, "m")]);
            sent.push((client.send(9, &request).await, offset));
        }
        for (id, offset) in sent {
            let (answered, response) = client.receive::<OffsetCommitRequest>(9).await.expect("a response");
            let code = if offset % 7 == 6 { ErrorCode::UnknownTopicOrPartition.code() } else { 0 };
            assert_eq!((answered, response.topics[0].partitions[0].error_code), (id, code));
        }
        for (group, last) in [("g0", 56), ("g1", 57), ("g2", 58), ("g3", 59)] {
            assert_eq!(fetch_one(&mut client, group, "t", 0).await, (last, 0), "{group}");
        }
    });
}

async fn id_of(client: &mut Client, topic: &str) -> Uuid {
    let asked = MetadataRequestTopic::default().with_name(Some(text(topic).into()));
    client.ask(12, &MetadataRequest::default().with_topics(Some(vec![asked]))).await.topics[0].topic_id
}

/// Fetches offsets in version 10. Returns the topic id, offset and error code of each partition.
async fn fetched_by_id(client: &mut Client, group_name: &str, topics: Option<&[Uuid]>) -> Vec<(Uuid, i64, i16)> {
    let asked = |id: &Uuid| OffsetFetchRequestTopics::default().with_topic_id(*id).with_partition_indexes(vec![0]);
    let of_group = OffsetFetchRequestGroup::default().with_group_id(group(group_name)).with_member_epoch(-1);
    let of_group = of_group.with_topics(topics.map(|topics| topics.iter().map(asked).collect()));
    let response = client.ask(10, &OffsetFetchRequest::default().with_groups(vec![of_group])).await;
    let topics = response.groups[0].topics.iter();
    topics.map(|t| (t.topic_id, t.partitions[0].committed_offset, t.partitions[0].error_code)).collect()
}

#[test]
fn version_10_names_topics_by_id() {
    let node = Node::start(3, NO_DELAY);
    node.world.block_on(async {
        node.create("t", 2, &[]).await;
        node.create("u", 2, &[]).await;
        let mut client = ready(&node).await;
        let (t, u, none) = (id_of(&mut client, "t").await, id_of(&mut client, "u").await, Uuid::from_u128(7));
        let mut request = commit("g", &[("", 0, 5, "m"), ("", 0, 6, ""), ("", 0, 7, ""), ("", 9, 8, "")]);
        for (topic, id) in request.topics.iter_mut().zip([t, none, u, t]) {
            topic.topic_id = id;
        }
        let response = client.ask(10, &request).await;
        let codes: Vec<_> = response.topics.iter().map(|t| (t.topic_id, t.partitions[0].error_code)).collect();
        let unknown = ErrorCode::UnknownTopicId.code();
        let no_partition = ErrorCode::UnknownTopicOrPartition.code();
        assert_eq!(codes, [(t, 0), (none, unknown), (u, 0), (t, no_partition)]);
        assert_eq!(fetch_one(&mut client, "g", "t", 0).await, (5, 0));

        let asked = [none, u, t];
        let found = fetched_by_id(&mut client, "g", Some(&asked)).await;
        assert_eq!(found, [(u, 7, 0), (t, 5, 0), (none, -1, unknown)]);
        assert_eq!(fetched_by_id(&mut client, "g", None).await, [(t, 5, 0), (u, 7, 0)]);

        // A new topic with the same name has no committed offsets.
        let gone = DeleteTopicsRequest::default().with_topic_names(vec![text("t").into()]).with_timeout_ms(10_000);
        assert_eq!(client.ask(4, &gone).await.responses[0].error_code, 0);
        node.create("t", 2, &[]).await;
        let again = id_of(&mut client, "t").await;
        let found = fetched_by_id(&mut client, "g", Some(&[t, again])).await;
        assert_eq!(found, [(again, -1, 0), (t, -1, unknown)]);
    });
}

/// The cores learn one after another that a topic is deleted.
#[test]
fn a_commit_for_a_deleted_topic_does_not_count_for_the_next_one_with_its_name() {
    let node = Node::start(3, NO_DELAY);
    node.world.block_on(async {
        node.create("t", 2, &[]).await;
        drop(ready(&node).await);
        let cores = node.handlers.borrow().clone();
        let coordinator = |name: &str| cores[0].apis.groups.find(name).expect("there is one node").1;
        // The first core stands for the controller, and is not the first to know.
        let name = (0..).map(|n| format!("g{n}")).find(|name| coordinator(name).0 > 0).expect("there are more cores");
        let mut image = (*node.image()).clone();
        let id = image.topic("t").expect("the topic exists").id;
        image.apply(&MetadataRecord::TopicDeleted { id });
        image.index += 1;
        let core = cores.iter().find(|core| core.shard().id == coordinator(&name)).expect("all cores serve");
        core.shard().controller.publish(Arc::new(image));
        // Connections of that core get an error.
        let mut client = node.connect().await;
        while commit_codes(&mut client, 8, &commit(&name, &[("t", 0, 5, "")])).await != [0] {
            client = node.connect().await;
        }
        let gone = DeleteTopicsRequest::default().with_topic_names(vec![text("t").into()]).with_timeout_ms(10_000);
        assert_eq!(client.ask(4, &gone).await.responses[0].error_code, 0);
        node.create("t", 2, &[]).await;
        assert_eq!(fetch_one(&mut client, &name, "t", 0).await, (-1, 0));
    });
}

/// Returns a commit of this many partitions with 30 kB each. A batch has room for 34.
pub(super) fn large_commit(group_name: &str, partitions: i32) -> OffsetCommitRequest {
    let metadata = "x".repeat(30_000);
    let all: Vec<_> = (0..partitions).map(|index| ("t", index, 6, metadata.as_str())).collect();
    commit(group_name, &all)
}

/// Starts a node with one coordinator, a group `g` with offset 5, and a member whose join waits for others.
pub(super) async fn with_waiting_member(node: &Node) -> (Client, Client) {
    node.create("t", 40, &[]).await;
    let (mut client, mut member) = (ready(node).await, node.connect().await);
    assert_eq!(commit_codes(&mut client, 8, &commit("g", &[("t", 0, 5, "")])).await, [0]);
    member.send(3, &join("other", "")).await;
    while client.ask(0, &ListGroupsRequest::default()).await.groups.len() < 2 {
        node.runtime().sleep(Duration::from_millis(1)).await;
    }
    (client, member)
}

#[test]
fn a_commit_that_is_too_large_disturbs_nobody() {
    let node = Node::start(3, &[("offset.metadata.max.bytes", "32000"), ("offsets.topic.num.partitions", "1")]);
    node.world.block_on(async {
        let (mut client, mut member) = with_waiting_member(&node).await;
        let refused = commit_codes(&mut client, 8, &large_commit("g", 40)).await;
        assert_eq!(refused, [ErrorCode::UnknownServerError.code(); 40]);
        assert_eq!(fetch_one(&mut client, "g", "t", 0).await, (5, 0), "the coordinator need not be loaded again");
        let (_, joined) = member.receive::<JoinGroupRequest>(3).await.expect("a response");
        assert_eq!(joined.error_code, 0);
    });
}

/// Lets the logs of all coordinators take batches of at most this many bytes. The coordinators do not know of it.
fn limit_logs(node: &Node, max_message_bytes: usize) {
    let (image, config) = (node.image(), Arc::new(LogConfig { max_message_bytes, ..LogConfig::default() }));
    let topic = image.topic(OFFSETS_TOPIC).expect("the topic exists");
    for handlers in node.handlers.borrow().iter() {
        for index in 0..topic.partitions.len() {
            handlers.shard().store.reconfigure(topic.partition_id(index), Arc::clone(&config));
        }
    }
}

/// Only the client of these records gets an error after which consumers end. The others look for the coordinator again.
#[test]
fn records_that_the_log_refuses_change_nothing() {
    let node = Node::start(3, &[("offset.metadata.max.bytes", "32000"), ("offsets.topic.num.partitions", "1")]);
    node.world.block_on(async {
        let (mut client, mut member) = with_waiting_member(&node).await;
        limit_logs(&node, 500_000);
        let refused = commit_codes(&mut client, 8, &large_commit("g", 20)).await;
        assert_eq!(refused, [ErrorCode::UnknownServerError.code(); 20]);
        let (_, joined) = member.receive::<JoinGroupRequest>(3).await.expect("a response");
        assert_eq!(joined.error_code, ErrorCode::NotCoordinator.code());
        limit_logs(&node, 1 << 20);
        let found = loop {
            let found = fetch_one(&mut client, "g", "t", 0).await;
            if found.1 != ErrorCode::CoordinatorLoadInProgress.code() {
                break found;
            }
            node.runtime().sleep(Duration::from_millis(1)).await;
        };
        assert_eq!(found, (5, 0));
        assert_eq!(commit_codes(&mut client, 8, &commit("g", &[("t", 0, 7, "")])).await, [0]);
        assert_eq!(fetch_one(&mut client, "g", "t", 0).await, (7, 0));
    });
}

/// A leader epoch also ends when the other replicas leave. What is being written at that moment stays in the log.
#[test]
fn a_coordinator_of_the_next_leader_epoch_knows_the_last_commit() {
    let node = Node::start(8, &[("offsets.topic.num.partitions", "1")]);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let mut client = ready(&node).await;
        assert_eq!(commit_codes(&mut client, 8, &commit("g", &[("t", 0, 5, "")])).await, [0]);
        let image = node.image();
        let topic = image.topic(OFFSETS_TOPIC).expect("the topic exists");
        let ends = || node.end_offsets(topic.partition_id(0)).expect("the log is loaded");
        node.node.disk_faults(|faults| faults.slow(DiskOp::Sync, "journal", Duration::from_secs(1)));
        client.send(8, &commit("g", &[("t", 0, 6, "")])).await;
        node.until(|| ends().high_watermark < ends().log_end).await;
        let mut partition = topic.partitions[0].clone();
        partition.leader_epoch.0 += 1;
        let partitions = vec![(PartitionIndex(0), partition)];
        Node::decide(from_ref(&node), &[MetadataRecord::PartitionsChanged { topic: topic.id, partitions }]);
        let (_, refused) = client.receive::<OffsetCommitRequest>(8).await.expect("a response");
        assert_eq!(refused.topics[0].partitions[0].error_code, ErrorCode::NotCoordinator.code());
        let found = loop {
            let found = fetch_one(&mut client, "g", "t", 0).await;
            if found.1 != ErrorCode::CoordinatorLoadInProgress.code() {
                break found;
            }
            node.runtime().sleep(Duration::from_millis(1)).await;
        };
        assert_eq!(found, (6, 0));
    });
}

fn join(name: &str, member: &str) -> JoinGroupRequest {
    let protocol = JoinGroupRequestProtocol::default().with_name(text("range"));
    JoinGroupRequest::default()
        .with_group_id(group(name))
        .with_session_timeout_ms(10_000)
        .with_rebalance_timeout_ms(10_000)
        .with_member_id(text(member))
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol.with_metadata(Bytes::from_static(b"meta"))])
}

/// Joins a group. If the coordinator requires a member id first, joins again with the id that it has given.
pub(super) async fn joined(client: &mut Client, version: i16, name: &str) -> JoinGroupResponse {
    let mut request = join(name, "");
    if version == 0 {
        request.rebalance_timeout_ms = -1;
    }
    let response = client.ask(version, &request).await;
    if response.error_code != ErrorCode::MemberIdRequired.code() {
        return response;
    }
    request.member_id = response.member_id;
    client.ask(version, &request).await
}

pub(super) fn sync(name: &str, joined: &JoinGroupResponse, assignments: &[(&str, &'static [u8])]) -> SyncGroupRequest {
    let assignments = assignments.iter().map(|(member, bytes)| {
        let assignment = SyncGroupRequestAssignment::default().with_member_id(text(member));
        assignment.with_assignment(Bytes::from_static(bytes))
    });
    SyncGroupRequest::default()
        .with_group_id(group(name))
        .with_generation_id(joined.generation_id)
        .with_member_id(joined.member_id.clone())
        .with_assignments(assignments.collect())
}

#[test]
fn a_member_joins_commits_and_leaves_in_every_version() {
    let node = Node::start(4, NO_DELAY);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let mut client = ready(&node).await;
        for version in 0..=9i16 {
            let name = format!("members-{version}");
            let member = joined(&mut client, version, &name).await;
            assert_eq!((member.error_code, member.generation_id), (0, 1), "version {version}");
            assert_eq!((&member.leader, member.members.len()), (&member.member_id, 1));
            let request = sync(&name, &member, &[(&member.member_id, b"part")]);
            let synced: SyncGroupResponse = client.ask(version.min(4), &request).await;
            assert_eq!((synced.error_code, &synced.assignment[..]), (0, &b"part"[..]));
            let heartbeat = HeartbeatRequest::default().with_group_id(group(&name)).with_generation_id(1);
            let heartbeat = heartbeat.with_member_id(member.member_id.clone());
            assert_eq!(client.ask(version.min(4), &heartbeat).await.error_code, 0);
            let commit = commit(&name, &[("t", 0, 3, "")]);
            let of_member =
                commit.clone().with_member_id(member.member_id.clone()).with_generation_id_or_member_epoch(1);
            assert_eq!(commit_codes(&mut client, version.max(2), &of_member).await, [0]);
            let no_member = commit_codes(&mut client, version.max(2), &commit).await;
            assert_eq!(no_member, [ErrorCode::UnknownMemberId.code()]);
            let described = DescribeGroupsRequest::default().with_groups(vec![group(&name), group("none")]);
            let described = client.ask(version.min(6), &described).await;
            assert_eq!((&*described.groups[0].group_state, described.groups[0].members.len()), ("Stable", 1));
            assert!(described.groups[0].members[0].client_host.starts_with('/'));
            let leave = LeaveGroupRequest::default().with_group_id(group(&name));
            let leave = if version < 3 {
                leave.with_member_id(member.member_id.clone())
            } else {
                leave.with_members(vec![MemberIdentity::default().with_member_id(member.member_id.clone())])
            };
            assert_eq!(client.ask(version.min(5), &leave).await.error_code, 0);
            let gone = client.ask(version.min(4), &heartbeat).await.error_code;
            assert_eq!(gone, ErrorCode::UnknownMemberId.code());
            let asked = OffsetDeleteRequestPartition::default().with_partition_index(0);
            let topic = |name| OffsetDeleteRequestTopic::default().with_name(text(name).into());
            let topics = ["t", "none"].map(|name| topic(name).with_partitions(vec![asked.clone()]));
            let delete = OffsetDeleteRequest::default().with_group_id(group(&name)).with_topics(topics.to_vec());
            let deleted = client.ask(0, &delete).await;
            let codes: Vec<i16> = deleted.topics.iter().map(|t| t.partitions[0].error_code).collect();
            assert_eq!((deleted.error_code, codes), (0, vec![0, ErrorCode::UnknownTopicOrPartition.code()]));
            assert_eq!(fetch_one(&mut client, &name, "t", 0).await, (-1, 0));
        }
    });
}

/// A search of the response for each of these topics would take a billion steps.
#[test]
fn offset_delete_refuses_50_000_unknown_topics() {
    let node = Node::start(1, NO_DELAY);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let mut client = ready(&node).await;
        assert_eq!(commit_codes(&mut client, 8, &commit("g", &[("t", 0, 1, "")])).await, [0]);
        let topic = OffsetDeleteRequestTopic::default().with_partitions(vec![OffsetDeleteRequestPartition::default()]);
        let topics = (0..50_000).map(|n| topic.clone().with_name(text(&format!("t{n:05}")).into()));
        let delete = OffsetDeleteRequest::default().with_group_id(group("g")).with_topics(topics.collect());
        let deleted = client.ask(0, &delete).await;
        let codes: Vec<i16> = deleted.topics.iter().flat_map(|t| &t.partitions).map(|p| p.error_code).collect();
        assert_eq!(codes, [ErrorCode::UnknownTopicOrPartition.code(); 50_000]);
    });
}

#[test]
fn a_join_waits_for_the_others_on_other_connections() {
    let node = Node::start(5, NO_DELAY);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let mut first = ready(&node).await;
        // Groups on every shard, so that some replies cross the mesh.
        for n in 0..6 {
            let name = format!("pair-{n}");
            let mut second = node.connect().await;
            let leader = joined(&mut first, 9, &name).await;
            let id = second.ask(9, &join(&name, "")).await.member_id;
            let waiting = second.send(9, &join(&name, &id)).await;
            // The first member learns of the rebalance and joins again. Only then the second gets its response.
            let heartbeat = HeartbeatRequest::default().with_group_id(group(&name)).with_generation_id(1);
            let heartbeat = heartbeat.with_member_id(leader.member_id.clone());
            while first.ask(4, &heartbeat).await.error_code != ErrorCode::RebalanceInProgress.code() {
                node.runtime().sleep(Duration::from_millis(1)).await;
            }
            let again = first.ask(9, &join(&name, &leader.member_id)).await;
            let (answered, other) = second.receive::<JoinGroupRequest>(9).await.unwrap();
            assert_eq!((answered, other.error_code, other.generation_id), (waiting, 0, 2));
            assert_eq!((again.members.len(), other.members.len(), again.generation_id), (2, 0, 2));
            // The follower syncs first and waits for the leader's assignment.
            second.send(5, &sync_v5(&name, &other, &[])).await;
            let parts: [(&str, &'static [u8]); 2] = [(&again.member_id, b"1"), (&other.member_id, b"2")];
            assert_eq!(&first.ask(5, &sync_v5(&name, &again, &parts)).await.assignment[..], b"1");
            let (_, synced) = second.receive::<SyncGroupRequest>(5).await.unwrap();
            assert_eq!(&synced.assignment[..], b"2");
        }
    });
}

fn sync_v5(name: &str, joined: &JoinGroupResponse, parts: &[(&str, &'static [u8])]) -> SyncGroupRequest {
    sync(name, joined, parts).with_protocol_type(Some(text("consumer"))).with_protocol_name(Some(text("range")))
}

#[test]
fn a_member_without_heartbeats_is_removed_after_its_session_timeout() {
    let node = Node::start(6, NO_DELAY);
    node.world.block_on(async {
        let mut client = ready(&node).await;
        let member = joined(&mut client, 9, "silent").await;
        client.ask(5, &sync_v5("silent", &member, &[])).await;
        node.runtime().sleep(Duration::from_millis(9_000)).await;
        let describe = DescribeGroupsRequest::default().with_groups(vec![group("silent")]);
        assert_eq!(&*client.ask(5, &describe).await.groups[0].group_state, "Stable");
        node.runtime().sleep(Duration::from_millis(1_100)).await;
        assert_eq!(&*client.ask(5, &describe).await.groups[0].group_state, "Empty");
    });
}

#[test]
fn offsets_of_a_deleted_topic_are_deleted() {
    let node = Node::start(7, &[]);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        node.create("stays", 1, &[]).await;
        let mut client = ready(&node).await;
        let both = commit("g", &[("t", 0, 5, ""), ("stays", 0, 6, "")]);
        assert_eq!(commit_codes(&mut client, 8, &both).await, [0, 0]);
        let delete = DeleteTopicsRequest::default().with_topic_names(vec![text("t").into()]).with_timeout_ms(10_000);
        assert_eq!(client.ask(5, &delete).await.responses[0].error_code, 0);
        node.create("t", 1, &[]).await;
        assert_eq!(fetch_one(&mut client, "g", "t", 0).await, (-1, 0));
        assert_eq!(fetch_one(&mut client, "g", "stays", 0).await, (6, 0));
    });
}

#[test]
fn a_member_of_a_consumer_group_gets_its_partitions_and_is_described() {
    let node = Node::start(8, &[]);
    node.world.block_on(async {
        node.create("t", 2, &[]).await;
        let mut client = ready(&node).await;
        for version in 0..=1 {
            let name = format!("new-{version}");
            let id = text("0000000000000000000000");
            let mut heartbeat = ConsumerGroupHeartbeatRequest::default()
                .with_group_id(group(&name))
                .with_member_id(id.clone())
                .with_rebalance_timeout_ms(10_000)
                .with_subscribed_topic_names(Some(vec![text("t").into()]))
                .with_topic_partitions(Some(Vec::new()));
            let joined = client.ask(version, &heartbeat).await;
            assert_eq!((joined.error_code, joined.heartbeat_interval_ms), (0, 5000), "{:?}", joined.error_message);
            let assigned = joined.assignment.expect("an assignment").topic_partitions;
            assert_eq!(assigned.iter().map(|t| t.partitions.len()).sum::<usize>(), 2);
            let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![group(&name), group("none")]);
            let described = client.ask(version, &request).await;
            let found: Vec<_> = described.groups.iter().map(|g| (g.error_code, g.members.len())).collect();
            assert_eq!(found, [(0, 1), (ErrorCode::GroupIdNotFound.code(), 0)]);
            heartbeat.member_epoch = -1;
            heartbeat.member_id = joined.member_id.unwrap_or(id);
            assert_eq!(client.ask(version, &heartbeat).await.error_code, 0);
        }
    });
}

#[test]
fn a_client_that_leaves_during_a_rebalance_does_not_keep_its_connection() {
    let node = Node::start(1, &[("group.initial.rebalance.delay.ms", "9000")]);
    node.world.block_on(async {
        let mut client = ready(&node).await;
        client.send(3, &join("g", "")).await;
        node.runtime().sleep(Duration::from_secs(1)).await;
        assert_eq!(node.slots.open(), 1);
        drop(client);
        node.runtime().sleep(Duration::from_secs(1)).await;
        assert_eq!(node.slots.open(), 0);
    });
}

/// Until its clients are sent to other brokers, a broker that stops still answers them.
#[test]
fn a_broker_that_stops_does_not_say_that_it_has_no_groups() {
    let node = Node::start(10, &[]);
    node.world.block_on(async {
        drop(ready(&node).await);
        let handlers = Rc::clone(&node.handlers.borrow()[0]);
        handlers.shard().shutdown.request();
        node.until(|| handlers.apis.groups.hosted().is_empty()).await;
        let request = |after| Request::ListGroups { request: ListGroupsRequest::default(), after };
        let client = coreline_coordinators::coordinator::Client::default();
        let listed = handlers.apis.groups.list(|_| true, &client, request, |_| None).await;
        assert_eq!(listed, Err(ErrorCode::CoordinatorLoadInProgress));
    });
}

/// The rebalances and the description are long steps, and the commit behind them has to wait.
#[test]
fn the_long_steps_of_a_large_group_leave_the_core_free() {
    const PARTITIONS: usize = coreline_coordinators::groups::LONG_STEP_ELEMENTS;
    let node = Node::start(8, &[("offsets.topic.num.partitions", "1")]);
    node.world.block_on(async {
        node.create("t", PARTITIONS as i32, &[]).await;
        let (mut first, mut second, mut other) = (ready(&node).await, node.connect().await, node.connect().await);
        let join = |member: &str| {
            ConsumerGroupHeartbeatRequest::default()
                .with_group_id(group("large"))
                .with_member_id(text(member))
                .with_rebalance_timeout_ms(10_000)
                .with_subscribed_topic_names(Some(vec![text("t").into()]))
                .with_topic_partitions(Some(Vec::new()))
        };
        assert_eq!(first.ask(1, &join("a")).await.error_code, 0);
        // While the coordinators' turns for long work are taken, the second member's step cannot begin.
        let shards: Vec<_> = node.handlers.borrow().iter().map(|handlers| Rc::clone(handlers.shard())).collect();
        let turns: Vec<_> = shards.iter().map(|shard| shard.coordinator_work.occupy()).collect();
        second.send(1, &join("b")).await;
        node.runtime().sleep(Duration::from_millis(100)).await;
        let offset = commit("small", &[("t", 0, 7, "")]);
        let began = node.runtime().now();
        let committed = async { (commit_codes(&mut other, 8, &offset).await, node.runtime().now().since(began)) };
        let meanwhile = async {
            assert_eq!(first.ask(12, &MetadataRequest::default()).await.brokers.len(), 1);
            node.runtime().sleep(Duration::from_secs(1)).await;
            drop(turns);
        };
        let ((codes, waited), ()) = futures_util::future::join(committed, meanwhile).await;
        assert!(codes == [0] && waited >= Duration::from_secs(1), "{codes:?} after {waited:?}");
        let (_, joined) = second.receive::<ConsumerGroupHeartbeatRequest>(1).await.expect("a response");
        assert_eq!(joined.error_code, 0);
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![group("large")]);
        let members = first.ask(1, &request).await.groups.remove(0).members;
        let targets = members.iter().map(|member| member.target_assignment.topic_partitions[0].partitions.len());
        assert_eq!(targets.collect::<Vec<_>>(), [PARTITIONS / 2; 2]);
        // The tombstones of so many offsets are added to batches in several steps.
        let offsets: Vec<_> = (0..PARTITIONS as i32).map(|index| ("t", index, 7, "")).collect();
        assert_eq!(commit_codes(&mut other, 8, &commit("small", &offsets)).await, vec![0; PARTITIONS]);
        let topic = node.image().topic(OFFSETS_TOPIC).expect("it exists").partition_id(0);
        let committed = || {
            shards
                .iter()
                .filter_map(|shard| shard.store.log(topic).end_offsets())
                .map(|ends| ends.high_watermark.0)
                .sum::<i64>()
        };
        let before = committed();
        let request = DeleteGroupsRequest::default().with_groups_names(vec![group("small")]);
        assert_eq!(other.ask(2, &request).await.results[0].error_code, 0);
        assert_eq!(committed() - before, PARTITIONS as i64 + 1);
        // A backlog that lasts is reported.
        let turns: Vec<_> = shards.iter().map(|shard| shard.coordinator_work.occupy()).collect();
        let stuck = || shards.iter().flat_map(|shard| shard.jobs.stuck()).map(|job| job.kind).collect::<Vec<_>>();
        let meanwhile = async {
            node.runtime().sleep(coreline_jobs::PATIENCE + Duration::from_secs(1)).await;
            assert_eq!(stuck(), [coreline_jobs::Kind::Coordinator]);
            drop(turns);
        };
        futures_util::future::join(first.ask(1, &join("c")), meanwhile).await;
        node.until(|| stuck().is_empty()).await;
    });
}

#[test]
fn group_settings_apply_at_once_and_invalid_ones_are_refused() {
    let node = Node::start(9, &[]);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let mut client = ready(&node).await;
        let heartbeat = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group("slow"))
            .with_member_id(text("0000000000000000000000"))
            .with_rebalance_timeout_ms(10_000)
            .with_subscribed_topic_names(Some(vec![text("t").into()]))
            .with_topic_partitions(Some(Vec::new()));
        assert_eq!(client.ask(1, &heartbeat).await.heartbeat_interval_ms, 5000);
        let mut set = async |name: &str, value: &str| {
            let config = AlterableConfig::default().with_name(text(name)).with_value(Some(text(value)));
            let resource = AlterConfigsResource::default().with_resource_type(32).with_resource_name(text("slow"));
            let resource = resource.with_configs(vec![config]);
            let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
            client.ask(1, &request).await.responses.remove(0).error_code
        };
        let invalid = ErrorCode::InvalidConfig.code();
        for (name, value, code) in [
            ("consumer.heartbeat.interval.ms", "15001", invalid),
            ("consumer.heartbeat.interval.ms", "0", invalid),
            ("segment.bytes", "2097152", invalid),
            ("consumer.session.timeout.ms", "60000", 0),
            ("consumer.heartbeat.interval.ms", "7000", 0),
        ] {
            assert_eq!(set(name, value).await, code, "{name}={value}");
        }
        // Each shard applies new metadata at its own time.
        while client.ask(1, &heartbeat).await.heartbeat_interval_ms != 7000 {
            node.runtime().sleep(Duration::from_millis(1)).await;
        }
        // The default session timeout of 45 s would have removed the member.
        node.runtime().sleep(Duration::from_secs(50)).await;
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![group("slow")]);
        assert_eq!(client.ask(1, &request).await.groups[0].members.len(), 1);
        node.runtime().sleep(Duration::from_secs(15)).await;
        assert_eq!(client.ask(1, &request).await.groups[0].members.len(), 0);
    });
}
