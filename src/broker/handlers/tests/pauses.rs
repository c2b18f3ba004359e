//! Requests about thousands of topics or groups let others run in between. Each test fails if the handler no longer gives
//! the core to others after each of them.

use super::fetching::{fetch, wanted};
use super::groups::{commit, commit_codes, ready};
use super::harness::*;
use super::transactions::load_coordinators;
use crate::features::topic_cores;
use crate::handlers::support::metadata_access::MetadataAccess;
use crate::handlers::{
    alter_configs, describe_configs, describe_producers, describe_topic_partitions, find_coordinator,
    incremental_alter_configs, list_groups, list_offsets, list_partition_reassignments, list_transactions, metadata,
    offset_fetch,
};
use coreline_cluster::controller::topic_cores::MAX_CORES;
use coreline_cluster::controller::{ConfigResource, MetadataRecord};
use coreline_config::ListenerId;
use coreline_formats::ids::PartitionId;
use coreline_formats::protocol::client_frame::decode_answer;
use coreline_formats::protocol::codec::text;
use coreline_formats::protocol::{Api, ApiKey, Request, RequestHeader};
use coreline_monitoring::latency::{Stage, Timeline};
use coreline_node::long_work::ENTRIES_ON_CORE_MAX;
use coreline_node::net::request_memory::RequestMemory;
use coreline_node::net::timeline::RequestTimeline;
use coreline_node::net::{Presence, RequestContext, Session};
use coreline_node::security::quota_usage::Usage;
use coreline_security::{Identity, Rights, SecurityProtocol};
use coreline_shards::ShardId;
use coreline_shards::mesh::CALL_CREDITS;
use futures_util::FutureExt;
use futures_util::future::{Either, join_all, select};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_producers_request::TopicRequest as TopicOfProducers;
use kafka_protocol::messages::describe_topic_partitions_request::TopicRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{
    AlterConfigsRequest, DescribeConfigsRequest, DescribeConfigsResponse, DescribeProducersRequest,
    DescribeTopicPartitionsRequest, FindCoordinatorRequest, GroupId, IncrementalAlterConfigsRequest, ListGroupsRequest,
    ListOffsetsRequest, ListPartitionReassignmentsRequest, ListTransactionsRequest, MetadataRequest, MetadataResponse,
    OffsetFetchRequest, alter_configs_request as old,
};
use std::cell::RefCell;
use std::future::poll_fn;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The types of a topic and of a group in requests about settings.
const TOPIC: i8 = 2;
const GROUP: i8 = 32;
/// The simulated runtime asks for a pause one time in eight.
const TOPICS: usize = 200;

/// Returns the context of a request that came through no connection, and whose client may do everything.
fn context(key: ApiKey, api_version: i16) -> RequestContext {
    let header = RequestHeader { api_key: key as i16, api_version, correlation_id: 1, client_id: None };
    let (address, identity) = ((Ipv4Addr::LOCALHOST, 1), Identity::anonymous(SecurityProtocol::Plaintext));
    RequestContext {
        request: Request { api: Api::of(key), header, fallback: false },
        session: Rc::new(RefCell::new(Session::new(SocketAddr::from(address), identity, ListenerId(0), None))),
        timeline: Box::new(Timeline::unstamped()),
        rights: Rights::unlimited(),
        usage: Usage::default(),
        presence: Presence::default(),
    }
}

/// Waits for a response, and counts how often the handler lets others run.
async fn count_pauses<T>(handling: impl Future<Output = T>) -> (T, usize) {
    let (mut handling, mut pauses) = (pin!(handling), 0);
    let response = poll_fn(|cx| {
        let polled = handling.as_mut().poll(cx);
        pauses += usize::from(polled.is_pending());
        polled
    });
    (response.await, pauses)
}

#[test]
fn others_are_served_while_many_coordinators_and_partitions_are_looked_up() {
    const COUNT: i32 = 20_000;
    let node = Node::start(4, &[]);
    node.world.block_on(async {
        drop(ready(&node).await);
        let handlers = Rc::clone(&node.handlers.borrow()[0]);
        let (shard, coordinators) = (handlers.shard(), (&*handlers.apis.groups, &*handlers.apis.transactions));
        let request = FindCoordinatorRequest::default().with_coordinator_keys(vec![text("g"); COUNT as usize]);
        let finding = context(ApiKey::FindCoordinator, 4);
        let (response, pauses) = count_pauses(find_coordinator::handle(shard, coordinators, &finding, request)).await;
        assert!(response.coordinators.len() == COUNT as usize && pauses > 0);

        // The topic is unknown, so there is no other reason to wait.
        let topic =
            TopicOfProducers::default().with_name(text("t").into()).with_partition_indexes((0..COUNT).collect());
        let request = DescribeProducersRequest::default().with_topics(vec![topic]);
        let describing = context(ApiKey::DescribeProducers, 0);
        let (response, pauses) = count_pauses(describe_producers::handle(shard, &describing, request)).await;
        assert!(response.topics[0].partitions.len() == COUNT as usize && pauses > 0);
    });
}

#[test]
fn a_huge_request_waits_for_a_helper_thread_and_a_small_one_does_not() {
    let node = Node::start(4, &[]);
    node.world.block_on(async {
        let (mut large, mut small) = (ready(&node).await, node.connect().await);
        let shards: Vec<_> = node.handlers.borrow().iter().map(|handlers| Rc::clone(handlers.shard())).collect();
        let turns: Vec<_> = shards.iter().map(|shard| shard.long_work.occupy()).collect();
        let find = |count| FindCoordinatorRequest::default().with_coordinator_keys(vec![text(&"g".repeat(200)); count]);
        let huge = find(1000);
        let mut asking = pin!(large.ask(4, &huge));
        let patience = pin!(node.runtime().sleep(Duration::from_secs(2)));
        assert!(matches!(select(asking.as_mut(), patience).await, Either::Right(_)));
        assert_eq!(small.ask(4, &find(1)).await.coordinators.len(), 1);
        drop(turns);
        assert_eq!(asking.await.coordinators.len(), 1000);
    });
}

#[test]
fn the_moves_of_a_large_topic_are_planned_on_a_helper_thread() {
    let node = Node::start(4, &[]);
    node.world.block_on(async {
        drop(node.connect().await);
        let shard = Rc::clone(node.handlers.borrow()[0].shard());
        for (name, partitions) in [("small", 6), ("large", ENTRIES_ON_CORE_MAX)] {
            node.create(name, partitions as i32, &[]).await;
            let mut image = (*node.image()).clone();
            let id = image.topic(name).expect("created").id;
            let (resource, value) = (ConfigResource::Topic(id), Some("1".to_owned()));
            image.apply(&MetadataRecord::ConfigChanged { resource, name: MAX_CORES.to_owned(), value });
            let image = Arc::new(image);
            let plan = || topic_cores::plan(&shard, &image, id, Default::default());
            let turn = shard.long_work.occupy();
            assert_eq!(plan().now_or_never().is_some(), name == "small");
            drop(turn);
            assert!(plan().await.is_some(), "{name} is on more than 1 core");
        }
    });
}

#[test]
fn others_are_served_while_the_settings_of_many_groups_are_described() {
    let node = Node::start(4, &[]);
    node.world.block_on(async {
        drop(node.connect().await);
        let context = context(ApiKey::DescribeConfigs, 4);
        let handlers = Rc::clone(&node.handlers.borrow()[0]);
        let access = MetadataAccess::of(handlers.shard(), &context);
        let group = DescribeConfigsResource::default().with_resource_type(GROUP);
        let groups = (0..TOPICS).map(|n| group.clone().with_resource_name(text(&n.to_string())));
        let request = DescribeConfigsRequest::default().with_resources(groups.collect());
        let (frame, pauses) = count_pauses(describe_configs::handle(&access, &context.request, request)).await;
        let response: DescribeConfigsResponse = decode_answer(&mut frame.into_bytes().slice(4..), 4).expect("decodes");
        assert!(response.results.iter().all(|group| !group.configs.is_empty()));
        assert!(response.results.len() == TOPICS && pauses > 0);
    });
}

/// All changes are refused, so nothing is sent to the controller: there is no other reason to wait.
#[test]
fn others_are_served_while_new_settings_of_many_topics_are_checked() {
    let node = Node::start(4, &[]);
    node.world.block_on(async {
        drop(node.connect().await);
        let handlers = Rc::clone(&node.handlers.borrow()[0]);
        let names = || (0..TOPICS).map(|n| text(&n.to_string()));
        let (key, value) = (text("segment.ms"), Some(text("many")));

        let config = AlterableConfig::default().with_name(key.clone()).with_value(value.clone());
        let topic = AlterConfigsResource::default().with_resource_type(TOPIC).with_configs(vec![config]);
        let topics = names().map(|name| topic.clone().with_resource_name(name)).collect();
        let request = IncrementalAlterConfigsRequest::default().with_resources(topics);
        let changing = context(ApiKey::IncrementalAlterConfigs, 1);
        let access = MetadataAccess::of(handlers.shard(), &changing);
        let (response, pauses) = count_pauses(incremental_alter_configs::handle(&access, request)).await;
        assert!(response.responses.iter().all(|refused| refused.error_code != 0));
        assert!(response.responses.len() == TOPICS && pauses > 0);

        let config = old::AlterableConfig::default().with_name(key).with_value(value);
        let topic = old::AlterConfigsResource::default().with_resource_type(TOPIC).with_configs(vec![config]);
        let topics = names().map(|name| topic.clone().with_resource_name(name)).collect();
        let request = AlterConfigsRequest::default().with_resources(topics);
        let (response, pauses) = count_pauses(alter_configs::handle(&access, request)).await;
        assert!(response.responses.iter().all(|refused| refused.error_code != 0));
        assert!(response.responses.len() == TOPICS && pauses > 0);
    });
}

#[test]
fn others_are_served_while_reassignments_of_many_topics_are_listed() {
    let node = Node::start(4, &[]);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let context = context(ApiKey::ListPartitionReassignments, 0);
        let handlers = Rc::clone(&node.handlers.borrow()[0]);
        let access = MetadataAccess::of(handlers.shard(), &context);
        let topic = ListPartitionReassignmentsTopics::default().with_name(text("t").into());
        let topics = vec![topic.with_partition_indexes(vec![0]); TOPICS];
        let request = ListPartitionReassignmentsRequest::default().with_topics(Some(topics));
        let (response, pauses) = count_pauses(list_partition_reassignments::handle(&access, request)).await;
        assert_eq!((response.error_code, response.topics.len()), (0, 0));
        assert!(pauses > 0);
    });
}

/// Also fails if the topics are encoded in one go afterwards.
#[test]
fn others_are_served_while_many_named_topics_are_looked_up() {
    let node = Node::start(4, &[]);
    node.world.block_on(async {
        drop(node.connect().await);
        let handlers = Rc::clone(&node.handlers.borrow()[0]);
        // With the longest names, the response is larger than one part of it.
        let topic = |n: usize| MetadataRequestTopic::default().with_name(Some(text(&format!("{n:0>249}")).into()));
        let names: Vec<MetadataRequestTopic> = (0..2 * TOPICS).map(topic).collect();
        for version in 0..=13 {
            let with_operations = (8..=10).contains(&version);
            let request = MetadataRequest::default().with_topics(Some(names.clone()));
            let request = request.with_allow_auto_topic_creation(false);
            let request = request.with_include_cluster_authorized_operations(with_operations);
            let context = context(ApiKey::Metadata, version);
            let found = metadata::handle(handlers.shard(), &handlers.apis.missing_topics, &context, request);
            let (frame, pauses) = count_pauses(found).await;
            let frame = frame.expect("a response");
            assert!(pauses > 0 && frame.parts.len() > 1, "{pauses} pauses in version {version}");
            let mut bytes = frame.into_bytes().slice(4..);
            let response: MetadataResponse = decode_answer(&mut bytes, version).expect("decodes");
            assert_eq!((response.topics.len(), bytes.len()), (names.len(), 0), "version {version}");
            assert_eq!(response.cluster_authorized_operations != metadata::NO_OPERATIONS, with_operations);
        }
    });
}

#[test]
fn others_are_served_while_the_topics_of_a_page_are_looked_up() {
    let node = Node::start(4, &[]);
    node.world.block_on(async {
        drop(node.connect().await);
        let handlers = Rc::clone(&node.handlers.borrow()[0]);
        let context = context(ApiKey::DescribeTopicPartitions, 0);
        let topics = (0..TOPICS).map(|n| TopicRequest::default().with_name(text(&n.to_string()).into()));
        let request = DescribeTopicPartitionsRequest::default().with_topics(topics.collect());
        let page = describe_topic_partitions::handle(handlers.shard(), &context, request);
        let (response, pauses) = count_pauses(page).await;
        assert_eq!(response.topics.len(), TOPICS);
        assert!(pauses > 0);
    });
}

/// The first page after a start asks for partitions that nobody has used yet. Fails if they are all loaded at once.
#[test]
fn a_page_loads_partitions_a_few_at_a_time() {
    let node = Node::start(4, &[]);
    node.world.block_on(async {
        node.create("t", TOPICS as i32, &[]).await;
        let handlers = Rc::clone(&node.handlers.borrow()[0]);
        let (shard, image) = (handlers.shard(), node.image());
        let topic = image.topic("t").expect("created");
        let here = topic.partitions.iter().enumerate().filter(|(_, partition)| shard.owns(partition));
        let here: Vec<PartitionId> = here.map(|(index, _)| topic.partition_id(index)).collect();
        let is_loaded = |id: &&PartitionId| shard.store.log(**id).end_offsets().is_some();
        assert!(here.len() > TOPICS / 6 && !here.iter().any(|id| is_loaded(&id)));

        let latest =
            |id: &PartitionId| ListOffsetsPartition::default().with_partition_index(id.index.0).with_timestamp(-1);
        let asked = ListOffsetsTopic::default().with_name(text("t").into());
        let asked = asked.with_partitions(here.iter().map(latest).collect());
        let (context, request) = (context(ApiKey::ListOffsets, 7), ListOffsetsRequest::default());
        context.session.borrow_mut().gives_way = true;
        let mut finding = pin!(list_offsets::handle(shard, &context, request.with_topics(vec![asked])));
        let finding = poll_fn(|cx| {
            let polled = finding.as_mut().poll(cx);
            let (loaded, in_order) = (here.iter().filter(is_loaded).count(), here.iter().take_while(is_loaded).count());
            assert!(loaded < in_order + 4, "{loaded} are loaded, but only the first {in_order} without a gap");
            polled
        });
        let response = finding.await;
        let found = &response.topics[0].partitions;
        assert!(found.len() == here.len() && found.iter().all(|found| (found.error_code, found.offset) == (0, 0)));
    });
}

/// The partitions are in memory, on the core that handles the request: there is no other reason to wait.
#[test]
fn others_are_served_while_many_partitions_are_fetched() {
    let node = Node::start(4, &[]);
    node.world.block_on(async {
        node.create("t", TOPICS as i32, &[]).await;
        let handlers = Rc::clone(&node.handlers.borrow()[0]);
        let (shard, image) = (handlers.shard(), node.image());
        let partitions = image.topic("t").expect("created").partitions.iter().zip(0..);
        let here: Vec<i32> = partitions.filter(|(found, _)| shard.owns(found)).map(|(_, index)| index).collect();
        assert!(here.len() > TOPICS / 6);
        let context = context(ApiKey::Fetch, 12);
        let timeline = RequestTimeline::new(Timeline::unstamped(), Stage::Parse, context.client());
        let memory = RequestMemory::new(1 << 20).reserve_small(0);
        let fetching = || {
            let request = fetch(0, here.iter().map(|index| wanted(*index, 0)).collect());
            count_pauses(Box::pin(handlers.dispatcher.fetch.handle(&context, request, &memory, &timeline)))
        };
        // This loads them.
        assert!(fetching().await.0.is_ok());
        let mut pauses = 0;
        for _ in 0..10 {
            let (response, paused) = fetching().await;
            assert!(response.is_ok());
            pauses += paused;
        }
        assert!(pauses > 0);
    });
}

/// Reads of old records may take long. Meanwhile producers write to the same core, and it gets new metadata.
#[test]
fn fetches_leave_room_for_other_calls_to_a_core() {
    let node = Node::start(4, &[]);
    node.world.block_on(async {
        node.create("t", 3, &[]).await;
        let handlers = Rc::clone(&node.handlers.borrow()[0]);
        let (shard, image) = (handlers.shard(), node.image());
        let mut partitions = image.topic("t").expect("created").partitions.iter().zip(0..);
        let (found, index) = partitions.find(|(found, _)| !shard.owns(found)).expect("each core has one");
        let context = context(ApiKey::Fetch, 12);
        let timeline = RequestTimeline::new(Timeline::unstamped(), Stage::Parse, context.client());
        let memory = RequestMemory::new(1 << 20).reserve_small(0);
        let begin = |_| {
            let request = fetch(0, vec![wanted(index, 0)]);
            Box::pin(handlers.dispatcher.fetch.handle(&context, request, &memory, &timeline))
        };
        let mut fetches: Vec<_> = (0..CALL_CREDITS).map(begin).collect();
        // The first poll sends the reads.
        assert!(fetches.iter_mut().all(|fetch| fetch.now_or_never().is_none()));
        assert!(shard.mesh.reserve(shard.core_of(found)).now_or_never().is_some());
        assert!(join_all(fetches).await.iter().all(Result::is_ok));
    });
}

/// Otherwise the producers of a partition that moves would wait for all consumers that read old records, or these
/// consumers for the move.
#[test]
fn fetches_that_wait_for_their_turn_hold_up_no_move_and_no_other_fetch() {
    let node = Node::start(4, &[]);
    node.world.block_on(async {
        node.create("t", 3, &[]).await;
        let handlers = Rc::clone(&node.handlers.borrow()[0]);
        let (shard, image) = (handlers.shard(), node.image());
        let topic = image.topic("t").expect("created");
        let elsewhere = topic.partitions.iter().zip(0..).filter(|(found, _)| !shard.owns(found));
        let elsewhere: Vec<i32> = elsewhere.map(|(_, index)| index).collect();
        let [moving, other] = elsewhere[..] else { panic!("each core has one") };
        let context = context(ApiKey::Fetch, 12);
        let timeline = RequestTimeline::new(Timeline::unstamped(), Stage::Parse, context.client());
        let memory = RequestMemory::new(1 << 20).reserve_small(0);
        let begin = |index| {
            let request = fetch(0, vec![wanted(index, 0)]);
            Box::pin(handlers.dispatcher.fetch.handle(&context, request, &memory, &timeline))
        };
        let mut fetches: Vec<_> = (0..CALL_CREDITS).map(|_| begin(moving)).collect();
        assert!(fetches.iter_mut().all(|fetch| fetch.now_or_never().is_none()));
        // The first half reads. The others get their turns then, but do not go on yet.
        let mut waiting = fetches.split_off(CALL_CREDITS / 2);
        assert!(join_all(fetches).await.iter().all(Result::is_ok));
        let id = topic.partition_id(moving as usize);
        shard.gate.close(id);
        assert!(shard.gate.requests_finished().now_or_never().is_some(), "the partition can move");
        assert!(waiting.iter_mut().all(|fetch| fetch.now_or_never().is_none()));
        assert!(begin(other).await.is_ok());
        assert!(shard.gate.open(id));
        assert!(join_all(waiting).await.iter().all(Result::is_ok));
    });
}

/// The coordinators are on the core that handles the requests: there is no other reason to wait.
#[test]
fn others_are_served_while_many_groups_are_listed_and_asked_for_their_offsets() {
    let node = Node::start(4, &[]);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let (mut client, here) = (ready(&node).await, ShardId(0));
        let handlers = Rc::clone(&node.handlers.borrow()[0]);
        let is_here = |id: &String| handlers.apis.groups.find(id).is_ok_and(|(_, shard)| shard == here);
        let ids: Vec<String> = (0..).map(|n| format!("g{n}")).filter(is_here).take(TOPICS).collect();
        for id in &ids {
            assert_eq!(commit_codes(&mut client, 8, &commit(id, &[("t", 0, 1, "")])).await, [0]);
        }

        let listing = context(ApiKey::ListGroups, 5);
        listing.session.borrow_mut().core = Some(here);
        let mut pauses = 0;
        for _ in 0..10 {
            let list = list_groups::handle(&handlers.apis.groups, &listing, ListGroupsRequest::default());
            let (listed, paused) = count_pauses(list).await;
            assert!(listed.len() > 3 * TOPICS, "{} bytes", listed.len());
            pauses += paused;
        }
        assert!(pauses > 0);

        let group = |id: &String| OffsetFetchRequestGroup::default().with_group_id(GroupId(text(id))).with_topics(None);
        let groups = ids.iter().map(|id| group(id).with_member_epoch(-1)).collect();
        let (image, request) = (node.image(), OffsetFetchRequest::default().with_groups(groups));
        let fetching = context(ApiKey::OffsetFetch, 9);
        let (fetched, pauses) =
            count_pauses(offset_fetch::handle(&handlers.apis.groups, &fetching, &image, request)).await;
        assert!(fetched.groups.iter().all(|group| group.topics.len() == 1) && fetched.groups.len() == TOPICS);
        assert!(pauses > 0);
    });
}

#[test]
fn others_are_served_while_transactional_ids_are_listed() {
    let node = Node::start(4, &[]);
    node.world.block_on(async {
        let mut client = node.connect().await;
        load_coordinators(&node, &mut client).await;
        let handlers = Rc::clone(&node.handlers.borrow()[0]);
        let listing = context(ApiKey::ListTransactions, 2);
        listing.session.borrow_mut().core = Some(handlers.shard().id);
        let mut pauses = 0;
        for _ in 0..10 {
            let request = ListTransactionsRequest::default().with_duration_filter(-1);
            let (_, paused) =
                count_pauses(list_transactions::handle(&handlers.apis.transactions, &listing, request)).await;
            pauses += paused;
        }
        assert!(pauses > 0);
    });
}
