//! Share groups: locks across leader epochs, quotas and outages of the object store, records that are given up, backlogs, and
//! the memory limit.

use super::harness::*;
use super::producing::{produce, topic_data};
use super::replicas::{NODES, partitions, start_with_group, to_first, write};
use bytes::Bytes;
use coreline_cluster::controller::MetadataRecord;
use coreline_cluster::controller::features::{METADATA_VERSION, RELEASE_4_4, SHARE_VERSION};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId, PartitionIndex};
use coreline_formats::log::batch::BatchBuilder;
use coreline_formats::protocol::codec::text;
use coreline_formats::protocol::share::{AcknowledgeType, Acknowledgement, FetchLimits, ShareRequest};
use coreline_io::objects::{Condition, ObjectStore, Response, Version};
use coreline_io::sim::{ObjectFaults, SimObjects};
use coreline_jobs::Stuck;
use coreline_node::cores::resolve::led_partition;
use coreline_node::metrics::FeatureReport;
use coreline_share_groups::metrics::ShareReport;
use futures_util::future::join_all;
use kafka_protocol::messages as m;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Acknowledges offset 0, or else fetches. Returns the error of the acknowledgement, and the number of acquired ranges.
async fn send(
    client: &mut Client,
    (member, epoch): (&str, i32),
    id: PartitionId,
    kind: Option<AcknowledgeType>,
) -> (i16, usize) {
    let limits = FetchLimits {
        max_wait_ms: 1000,
        max_bytes: 1 << 20,
        max_records: i32::from(kind.is_none()),
        ..FetchLimits::default()
    };
    let acks = kind.map(|kind| Acknowledgement { first: 0, last: 0, kind }).into_iter().collect();
    let (group, member, partitions) = (Some("queue".to_owned()), Some(member.to_owned()), [(id, Some(acks))].into());
    let request = ShareRequest { group, member, epoch, fetch: Some(limits), partitions, ..ShareRequest::default() };
    let response = client.ask(2, &request.to_fetch()).await;
    let found = &response.responses[0].partitions[0];
    assert_eq!(found.error_code, 0, "{found:?}");
    (found.acknowledge_error_code, found.acquired_records.len())
}

#[test]
fn a_lock_survives_a_new_epoch_of_the_same_leader_only() {
    for (leaders, expected) in [(&[1][..], (0, ErrorCode::None)), (&[2, 1], (1, ErrorCode::InvalidRecordState))] {
        let nodes = Node::start_cluster(1, NODES as usize, &[]);
        nodes[0].world.block_on(async {
            let holder = &mut start_with_group(&nodes).await.remove(0);
            Node::decide(&nodes, &[MetadataRecord::FeatureLevelChanged { name: SHARE_VERSION.to_owned(), level: 1 }]);
            let (id, rival) =
                (nodes[0].image().topic("t").expect("exists").partition_id(0), &mut nodes[0].connect().await);
            let start = m::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic::default();
            let start = start.with_topic_name(m::TopicName(text("t"))).with_partitions(vec![Default::default()]);
            let create = m::AlterShareGroupOffsetsRequest::default().with_group_id(m::GroupId(text("queue")));
            assert_eq!(holder.ask(0, &create.with_topics(vec![start])).await.error_code, 0);
            assert_eq!(write(holder, &to_first(-1, 10_000, "job")).await, [0]);
            assert_eq!(send(holder, ("holder", 0), id, None).await, (0, 1));
            for (epoch, leader) in (1..).zip(leaders) {
                let partitions = (0..).map(PartitionIndex).zip(partitions(*leader, epoch)).collect();
                Node::decide(&nodes, &[MetadataRecord::PartitionsChanged { topic: id.topic, partitions }]);
            }
            let (_, delivered) = send(rival, ("rival", 0), id, None).await;
            let (code, _) = send(holder, ("holder", 1), id, Some(AcknowledgeType::Accept)).await;
            assert_eq!((delivered, ErrorCode::from(code)), expected, "leaders {leaders:?}");
        });
    }
}

const DEAD_LETTERS: (&str, &str) = ("errors.deadletterqueue.topic.name", "dlq.t");
const TAKES_LETTERS: (&str, &str) = ("errors.deadletterqueue.group.enable", "true");
const FEW_OFFSETS_PARTITIONS: &[(&str, &str)] = &[("offsets.topic.num.partitions", "1")];

async fn configure(client: &mut Client, settings: &[(&str, &str)]) {
    configure_resource(client, (32, "queue"), settings).await;
}

async fn configure_resource(client: &mut Client, (kind, name): (i8, &str), settings: &[(&str, &str)]) {
    use m::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
    let set =
        |(key, value): &(&str, &str)| AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)));
    let resource = AlterConfigsResource::default().with_resource_type(kind).with_resource_name(text(name));
    let request = m::IncrementalAlterConfigsRequest::default()
        .with_resources(vec![resource.with_configs(settings.iter().map(set).collect())]);
    let response = client.ask(1, &request).await;
    assert_eq!(response.responses[0].error_code, 0, "{response:?}");
}

/// Creates the topic `t` with records of 1 kB in batches of one, and a group with these settings that begins at the first.
async fn start_queue(node: &Node, records: usize, settings: &[(&str, &str)]) -> Client {
    // The records of these tests have old timestamps.
    node.create("t", 1, &[("retention.ms", "-1")]).await;
    let raise = |(name, level): (&str, i16)| MetadataRecord::FeatureLevelChanged { name: name.to_owned(), level };
    Node::decide(std::slice::from_ref(node), &[(SHARE_VERSION, 2), (METADATA_VERSION, RELEASE_4_4)].map(raise));
    let mut client = node.connect().await;
    configure(&mut client, settings).await;
    let start = m::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic::default();
    let start = start.with_topic_name(m::TopicName(text("t"))).with_partitions(vec![Default::default()]);
    let create = m::AlterShareGroupOffsetsRequest::default().with_group_id(m::GroupId(text("queue")));
    let create = create.with_topics(vec![start]);
    while client.ask(0, &create).await.error_code != 0 {
        client.ask(3, &m::FindCoordinatorRequest::default().with_key(text("queue"))).await;
    }
    for _ in 0..records {
        let data = topic_data(12, "t", uuid::Uuid::nil(), vec![(0, Some(batch(&[&"x".repeat(1000)])))]);
        assert_eq!(write(&mut client, &produce(-1, vec![data])).await, [0]);
    }
    client
}

/// A consumer of `t`.
struct Worker {
    client: Client,
    id: PartitionId,
    request: ShareRequest,
}

impl Worker {
    async fn new(node: &Node, member: usize) -> Self {
        let (group, member) = (Some("queue".to_owned()), Some(member.to_string()));
        let (id, request) = (
            node.image().topic("t").expect("exists").partition_id(0),
            ShareRequest { group, member, ..Default::default() },
        );
        Self { client: node.connect().await, id, request }
    }

    /// Acknowledges records, which must succeed, and fetches. Returns the offsets, and the throttle time in milliseconds.
    async fn send(&mut self, (offsets, kind): (&[i64], AcknowledgeType), max_records: i32) -> (Vec<i64>, i32) {
        let acks = offsets.iter().map(|at| Acknowledgement { first: *at, last: *at, kind });
        self.request.partitions.insert(self.id, Some(acks.collect()));
        self.request.fetch =
            Some(FetchLimits { max_wait_ms: 1000, min_bytes: 1, max_bytes: 1 << 20, max_records, acquire_mode: 1 });
        let response = self.client.ask(2, &self.request.to_fetch()).await;
        self.request.epoch += 1;
        let found = || response.responses.iter().flat_map(|topic| &topic.partitions);
        assert!(
            response.error_code == 0 && found().all(|each| (each.error_code, each.acknowledge_error_code) == (0, 0)),
            "{response:?}"
        );
        let ranges = found().flat_map(|each| &each.acquired_records);
        (ranges.flat_map(|range| range.first_offset..=range.last_offset).collect(), response.throttle_time_ms)
    }

    /// Takes records, and gives them all this acknowledgement.
    async fn handle(&mut self, records: usize, kind: AcknowledgeType) {
        let (offsets, _) = self.send((&[], kind), records as i32).await;
        assert_eq!(offsets.len(), records);
        self.send((&offsets, kind), 0).await;
    }
}

/// Lets the node work for a while. Returns the numbers of unfinished records, of dead letters and of dropped records, and the
/// jobs that are stuck.
async fn observe(node: &Node) -> ([u64; 3], Vec<Stuck>) {
    node.runtime().sleep(Duration::from_secs(5)).await;
    let (mut sums, mut stuck, all) = ([0; 3], Vec::new(), node.handlers.borrow().clone());
    for handlers in all {
        let features = handlers.report().await.features;
        let report: &ShareReport = features.iter().find_map(FeatureReport::get).expect("share groups report");
        let unfinished = report.partitions.iter().map(|each| each.unfinished as u64).sum::<u64>();
        sums = [sums[0] + unfinished, sums[1] + report.dead_letters, sums[2] + report.outcomes.dropped];
        stuck.extend(handlers.shard().jobs.stuck());
    }
    (sums, stuck)
}

async fn limit_fetches(client: &mut Client, bytes_per_second: f64) {
    use m::alter_client_quotas_request::{EntityData, EntryData, OpData};
    let everybody = EntityData::default().with_entity_type(text("client-id")).with_entity_name(None);
    let rate = OpData::default().with_key(text("consumer_byte_rate")).with_value(bytes_per_second);
    let quota = EntryData::default().with_entity(vec![everybody]).with_ops(vec![rate]);
    assert_eq!(
        client.ask(1, &m::AlterClientQuotasRequest::default().with_entries(vec![quota])).await.entries[0].error_code,
        0
    );
}

/// The worker has enough to do, so a fetch may end before it has reached all cores.
#[test]
fn partitions_that_a_session_adds_begin_with_that_fetch() {
    let node = Node::start(4, FEW_OFFSETS_PARTITIONS);
    node.world.block_on(async {
        let mut admin = start_queue(&node, 2, &[]).await;
        node.create("new", 8, &[("retention.ms", "-1")]).await;
        let mut worker = Worker::new(&node, 0).await;
        worker.handle(1, AcknowledgeType::Accept).await;
        let added = (0..8).map(|index| node.image().topic("new").expect("exists").partition_id(index));
        worker.request.partitions.extend(added.map(|id| (id, Some(Vec::new()))));
        worker.handle(1, AcknowledgeType::Accept).await;
        observe(&node).await;
        let batches = (0..8).map(|index| (index, Some(batch(&["job"])))).collect();
        write(&mut admin, &produce(-1, vec![topic_data(12, "new", uuid::Uuid::nil(), batches)])).await;
        let mut taken = 0;
        for _ in 0..8 {
            taken += worker.send((&[], AcknowledgeType::Accept), 8).await.0.len();
        }
        assert_eq!(taken, 8);
    });
}

#[test]
fn a_lock_does_not_run_out_while_its_holder_is_muted() {
    let node = Node::start(1, FEW_OFFSETS_PARTITIONS);
    node.world.block_on(async {
        limit_fetches(&mut start_queue(&node, 1, &[]).await, 10.0).await;
        let mut worker = Worker::new(&node, 0).await;
        let (offsets, throttle_ms) = worker.send((&[], AcknowledgeType::Accept), 1).await;
        assert!(offsets == [0] && throttle_ms > 60_000, "{offsets:?} {throttle_ms}");
        // It fails if the lock of 30 seconds has expired.
        assert_eq!(worker.send((&offsets, AcknowledgeType::Accept), 1).await.0, [0; 0]);
    });
}

#[test]
fn workers_that_share_a_quota_get_each_record_once_and_wait_for_one_response_at_most() {
    let node = Node::start(1, FEW_OFFSETS_PARTITIONS);
    node.world.block_on(async {
        limit_fetches(&mut start_queue(&node, 60, &[("share.delivery.count.limit", "2")]).await, 500.0).await;
        let until = node.runtime().now().plus(Duration::from_secs(150));
        let work = async |member| {
            let (mut worker, mut held, mut all, mut throttle_ms) =
                (Worker::new(&node, member).await, Vec::new(), Vec::new(), 0);
            while node.runtime().now() < until && (throttle_ms > 0 || !held.is_empty() || worker.request.epoch < 3) {
                (held, throttle_ms) = worker.send((&held, AcknowledgeType::Accept), 500).await;
                assert!(throttle_ms < 15_000, "{throttle_ms}");
                all.extend(&held);
            }
            all
        };
        let mut all: Vec<i64> = join_all((0..8).map(work)).await.concat();
        all.sort_unstable();
        assert_eq!(all, Vec::from_iter(0..60));
    });
}

#[test]
fn records_that_are_dropped_at_the_delivery_limit_are_counted() {
    let node = Node::start(1, FEW_OFFSETS_PARTITIONS);
    node.world.block_on(async {
        start_queue(&node, 3, &[("share.delivery.count.limit", "2")]).await;
        let mut worker = Worker::new(&node, 0).await;
        worker.handle(1, AcknowledgeType::Reject).await;
        worker.handle(2, AcknowledgeType::Release).await;
        assert_eq!(observe(&node).await.0, [2, 0, 0]);
        worker.handle(2, AcknowledgeType::Release).await;
        assert_eq!(observe(&node).await, ([0, 0, 2], Vec::new()));
    });
}

#[test]
fn a_dead_letter_that_its_topic_refuses_loses_its_copy_or_waits() {
    // The setting of the topic, whether letters are copies, and the numbers of letters and of records that wait.
    let table = [
        (("cleanup.policy", "compact"), "false", 3, 0),
        (("cleanup.policy", "compact"), "true", 3, 0),
        (("max.message.bytes", "600"), "true", 3, 0),
        (("max.message.bytes", "100"), "true", 0, 3),
    ];
    for (setting, copies, letters, waiting) in table {
        let node = Node::start(1, FEW_OFFSETS_PARTITIONS);
        node.world.block_on(async {
            node.create("dlq.t", 1, &[TAKES_LETTERS, setting]).await;
            start_queue(&node, 3, &[DEAD_LETTERS, ("errors.deadletterqueue.copy.record.enable", copies)]).await;
            Worker::new(&node, 0).await.handle(3, AcknowledgeType::Reject).await;
            let (counts, stuck) = observe(&node).await;
            assert_eq!(counts, [waiting, letters, 0], "{setting:?}");
            let says_so = stuck.iter().any(|job| job.cause.contains("refuses even a letter without a copy"));
            assert_eq!((stuck.len(), says_so), (usize::from(waiting > 0), waiting > 0), "{stuck:?}");
        });
    }
}

#[test]
fn a_leader_that_is_cut_off_from_the_controllers_drops_no_record() {
    for (has_topic_by_now, expected) in [(true, [0, 3, 0]), (false, [0, 0, 3])] {
        let node = Node::start(1, FEW_OFFSETS_PARTITIONS);
        node.world.block_on(async {
            node.create("dlq.t", 1, &[TAKES_LETTERS]).await;
            let mut admin = start_queue(&node, 3, &[]).await;
            let renew = |seconds| {
                let until = node.runtime().now().plus(Duration::from_secs(seconds));
                node.handlers.borrow().iter().for_each(|handlers| handlers.shard().lease.renew(until));
            };
            renew(0);
            Worker::new(&node, 0).await.handle(3, AcknowledgeType::Reject).await;
            assert_eq!(observe(&node).await.0, [3, 0, 0]);
            renew(3600);
            if has_topic_by_now {
                configure(&mut admin, &[DEAD_LETTERS]).await;
            }
            observe(&node).await;
            assert_eq!(observe(&node).await, (expected, Vec::new()));
        });
    }
}

#[test]
fn a_dead_letter_topic_is_confirmed_only_when_the_leases_of_other_brokers_have_ended() {
    let lease = Duration::from_millis(4500);
    for (brokers, setting, waits) in
        [(3, DEAD_LETTERS, true), (3, (DEAD_LETTERS.0, ""), false), (1, DEAD_LETTERS, false)]
    {
        let nodes = Node::start_cluster(1, brokers, &[]);
        nodes[0].world.block_on(async {
            let raise =
                |(name, level): (&str, i16)| MetadataRecord::FeatureLevelChanged { name: name.to_owned(), level };
            for node in &nodes {
                drop(node.connect().await);
            }
            let mut admin = nodes[0].connect().await;
            Node::decide(&nodes, &[(SHARE_VERSION, 2), (METADATA_VERSION, RELEASE_4_4)].map(raise));
            let began = nodes[0].runtime().now();
            configure(&mut admin, &[setting]).await;
            assert_eq!(nodes[0].runtime().now().since(began) >= lease, waits, "{brokers} brokers, {setting:?}");
        });
    }
}

#[test]
fn dead_letters_without_their_topic_are_reported_until_they_are_written_or_given_up() {
    for is_repaired in [true, false] {
        let node = Node::start(1, FEW_OFFSETS_PARTITIONS);
        node.world.block_on(async {
            let mut admin = start_queue(&node, 3, &[DEAD_LETTERS]).await;
            Worker::new(&node, 0).await.handle(3, AcknowledgeType::Reject).await;
            let (counts, stuck) = observe(&node).await;
            assert_eq!((counts, stuck.len(), stuck[0].subject.as_str()), ([3, 0, 0], 1, "t-0 of group queue"));
            assert!(stuck[0].cause.contains("topic dlq.t does not exist"), "{stuck:?}");
            if is_repaired {
                node.create("dlq.t", 1, &[TAKES_LETTERS]).await;
            } else {
                configure(&mut admin, &[(DEAD_LETTERS.0, "")]).await;
            }
            assert_eq!(observe(&node).await, (if is_repaired { [0, 3, 0] } else { [0, 0, 3] }, Vec::new()));
        });
    }
}

#[test]
fn a_running_broker_can_be_told_to_create_dead_letter_topics() {
    let node = Node::start(1, FEW_OFFSETS_PARTITIONS);
    node.world.block_on(async {
        let mut admin = start_queue(&node, 3, &[DEAD_LETTERS]).await;
        Worker::new(&node, 0).await.handle(3, AcknowledgeType::Reject).await;
        assert_eq!(observe(&node).await.0, [3, 0, 0]);
        configure_resource(&mut admin, (4, ""), &[("errors.deadletterqueue.auto.create.topics.enable", "true")]).await;
        assert_eq!(observe(&node).await, ([0, 3, 0], Vec::new()));
    });
}

/// Scrapes the node after a second. Returns the memory of its queues, and the lag and the age of each backlog.
async fn backlogs(node: &Node) -> (usize, Vec<(i64, Option<i64>)>) {
    node.runtime().sleep(Duration::from_secs(1)).await;
    let (mut bytes, mut found, all) = (0, Vec::new(), node.handlers.borrow().clone());
    for handlers in all {
        let features = handlers.report().await.features;
        let report: &ShareReport = features.iter().find_map(FeatureReport::get).expect("share groups report");
        bytes += report.bytes;
        found.extend(report.backlogs.iter().map(|each| (each.lag, each.age_ms.map(|age_ms| age_ms / 60_000))));
    }
    (bytes, found)
}

#[test]
fn the_backlog_is_reported_before_and_after_a_group_has_consumers() {
    let node = Node::start(1, FEW_OFFSETS_PARTITIONS);
    node.world.block_on(async {
        let mut client = start_queue(&node, 0, &[]).await;
        assert_eq!(backlogs(&node).await, (0, vec![(0, Some(0))]));
        for minutes in [30, 20, 10] {
            let mut job = BatchBuilder::with_capacity(100);
            job.push(node.runtime().wall_ms() - minutes * 60_000, None, Some(b"job"));
            let batch = job.finish(Offset(0), LeaderEpoch(0)).into();
            let data = topic_data(12, "t", uuid::Uuid::nil(), vec![(0, Some(batch))]);
            assert_eq!(write(&mut client, &produce(-1, vec![data])).await, [0]);
        }
        assert_eq!(backlogs(&node).await, (0, vec![(3, Some(30))]));
        Worker::new(&node, 0).await.handle(1, AcknowledgeType::Accept).await;
        assert_eq!(backlogs(&node).await.1, [(2, Some(20))]);
        node.runtime().sleep(Duration::from_secs(250)).await;
        assert_eq!(backlogs(&node).await, (0, vec![(2, Some(24))]), "the idle queue has ended");
        Worker::new(&node, 1).await.handle(2, AcknowledgeType::Accept).await;
        assert_eq!(backlogs(&node).await.1, [(0, Some(0))]);
    });
}

#[test]
fn partitions_beyond_the_memory_limit_take_turns() {
    // The group may have 448 queues on a core, and fetches only partitions of the first.
    const PARTITIONS: i32 = 460;
    for accepts in [true, false] {
        let node = Node::start(1, &[("offsets.topic.num.partitions", "1"), ("queued.max.request.bytes", "8388608")]);
        node.world.block_on(async {
            let mut admin = start_queue(&node, 0, &[("share.delivery.count.limit", "10")]).await;
            node.create("many", (PARTITIONS + 20) * SHARDS as i32, &[("retention.ms", "-1")]).await;
            let (image, handlers) = (node.image(), node.handlers.borrow()[0].clone());
            let many = image.topic("many").expect("exists");
            let is_on_first =
                |index: &i32| led_partition(handlers.shard(), many, *index).is_ok_and(|(at, _)| at.shard.0 == 0);
            let indexes: Vec<i32> =
                (0..many.partitions.len() as i32).filter(is_on_first).take(PARTITIONS as usize).collect();
            let Worker { mut client, mut request, .. } = Worker::new(&node, 0).await;
            let id = |index| PartitionId { topic: many.id, index: PartitionIndex(index) };
            request.partitions.extend(indexes.iter().map(|index| (id(*index), Some(Vec::new()))));
            request.fetch = Some(FetchLimits { max_bytes: 1 << 20, max_records: 500, ..FetchLimits::default() });
            // The group begins at the latest offsets of this fetch, also in the partitions that are refused.
            client.ask(2, &request.to_fetch()).await;
            request.epoch += 1;
            node.runtime().sleep(Duration::from_secs(1)).await;
            let batches = indexes.iter().map(|index| (*index, Some(batch(&["job"])))).collect();
            write(&mut admin, &produce(-1, vec![topic_data(12, "many", uuid::Uuid::nil(), batches)])).await;
            assert_eq!(backlogs(&node).await.1.iter().map(|(lag, _)| lag).sum::<i64>(), i64::from(PARTITIONS));
            let (mut served, mut refusals) = (BTreeSet::new(), 0);
            while served.len() < PARTITIONS as usize {
                // No record reaches the delivery limit in so few fetches.
                assert!(request.epoch < 11, "only {} partitions were served", served.len());
                let response = client.ask(2, &request.to_fetch()).await;
                request.epoch += 1;
                request.partitions.clear();
                for each in response.responses.iter().flat_map(|topic| &topic.partitions) {
                    assert_eq!(each.acknowledge_error_code, 0, "a queue with a lock has ended");
                    refusals += usize::from(each.error_code != 0);
                    if !each.acquired_records.is_empty() {
                        assert!(served.insert(each.partition_index) || !accepts, "a finished record is delivered");
                        let kind = if accepts { AcknowledgeType::Accept } else { AcknowledgeType::Release };
                        let ack = Acknowledgement { first: 0, last: 0, kind };
                        request.partitions.insert(id(each.partition_index), Some(vec![ack]));
                    }
                }
                // Records that are released come back in the same response, so these queues are never at rest unless they pause.
                node.runtime().sleep(Duration::from_secs(if accepts { 1 } else { 11 })).await;
            }
            let (bytes, _) = backlogs(&node).await;
            assert!(refusals > 0 && bytes < PARTITIONS as usize * 8192, "{refusals} refusals, {bytes} bytes");
        });
    }
}

thread_local! {
    static OBJECTS: RefCell<Option<SimObjects>> = const { RefCell::new(None) };
}

/// The store in [`OBJECTS`]. Shards take a store that threads can share, but simulated ones all run on the test's thread.
struct ThreadObjects;

fn objects() -> SimObjects {
    OBJECTS.with_borrow(Clone::clone).expect("the test has set it")
}

impl ObjectStore for ThreadObjects {
    fn get(&self, key: &str, range: Option<Range<u64>>) -> Response<Option<(Bytes, Version)>> {
        objects().get(key, range)
    }

    fn put(&self, key: &str, parts: Vec<Bytes>, condition: Condition) -> Response<Version> {
        objects().put(key, parts, condition)
    }

    fn list(&self, folder: &str) -> Response<Vec<String>> {
        objects().list(folder)
    }

    fn delete(&self, key: &str) -> Response<()> {
        objects().delete(key)
    }
}

#[test]
fn local_records_do_not_wait_for_an_object_store_that_hangs() {
    const ARCHIVES: i32 = 4;
    let settings = &[
        ("offsets.topic.num.partitions", "1"),
        ("coreline.remote.storage.url", "file:///unused"),
        ("remote.log.manager.task.interval.ms", "500"),
    ];
    let node = Node::start(1, settings);
    OBJECTS.set(Some(SimObjects::new(node.node.runtime(), &Rc::default())));
    node.world.block_on(async {
        let (mut admin, runtime) =
            (start_queue(&node, 3, &[("share.auto.offset.reset", "earliest")]).await, node.runtime());
        let all = node.handlers.borrow().clone();
        for handlers in &all {
            crate::features::tiering::start(handlers.shard(), Some(Arc::new(ThreadObjects))).expect("it starts");
        }
        let tiered = [("remote.storage.enable", "true"), ("local.retention.ms", "1000"), ("retention.ms", "-1")];
        node.create("archive", ARCHIVES, &tiered).await;
        let batches = (0..ARCHIVES).map(|index| (index, Some(batch(&["old"])))).collect();
        write(&mut admin, &produce(-1, vec![topic_data(12, "archive", uuid::Uuid::nil(), batches)])).await;
        let ids: Vec<_> = (0..ARCHIVES as usize)
            .map(|index| node.image().topic("archive").expect("exists").partition_id(index))
            .collect();
        runtime.sleep(Duration::from_secs(20)).await;
        let is_remote = |id| {
            all.iter()
                .any(|each| each.shard().store.log(id).local_end_offsets().is_some_and(|ends| ends.log_start.0 == 1))
        };
        assert!(ids.iter().copied().all(is_remote), "the archive is only in the object store");

        objects().faults.set(ObjectFaults { delay: Duration::from_secs(20), ..ObjectFaults::default() });
        let (mut worker, mut taken) = (Worker::new(&node, 0).await, Vec::new());
        worker.request.partitions.extend(ids.iter().map(|id| (*id, Some(Vec::new()))));
        for expected in 0..3 {
            let asked = runtime.now();
            (taken, _) = worker.send((&taken, AcknowledgeType::Accept), 1).await;
            let took = runtime.now().since(asked);
            assert!(taken == [expected] && took < Duration::from_secs(1), "{taken:?} after {took:?}");
        }
        worker.send((&taken, AcknowledgeType::Accept), 0).await;
        objects().faults.set(ObjectFaults::default());
        let (mut archived, until) = (0, runtime.now().plus(Duration::from_secs(25)));
        while archived < ids.len() && runtime.now() < until {
            archived += worker.send((&[], AcknowledgeType::Accept), 10).await.0.len();
        }
        assert_eq!(archived, ids.len(), "the downloads continue");
    });
    OBJECTS.take();
}

#[test]
fn the_offsets_of_a_repeated_group_are_read_once_and_too_many_groups_are_refused() {
    use m::describe_share_group_offsets_request::{
        DescribeShareGroupOffsetsRequestGroup as Group, DescribeShareGroupOffsetsRequestTopic as Topic,
    };
    let node = Node::start(1, FEW_OFFSETS_PARTITIONS);
    node.world.block_on(async {
        let mut client = start_queue(&node, 0, &[]).await;
        let group = |index| {
            let topic = Topic::default().with_topic_name(m::TopicName(text("t"))).with_partitions(vec![index]);
            Group::default().with_group_id(m::GroupId(text("queue"))).with_topics(Some(vec![topic]))
        };
        let request = |groups| m::DescribeShareGroupOffsetsRequest::default().with_groups(groups);
        let groups = client.ask(0, &request(vec![group(0), group(1)])).await.groups;
        let found = groups[0].topics.iter().flat_map(|topic| &topic.partitions).map(|each| each.partition_index);
        assert_eq!((groups.len(), found.collect::<Vec<_>>()), (1, vec![0, 1]));
        let groups = client.ask(0, &request(vec![group(0); 10_001])).await.groups;
        assert_eq!(groups.iter().filter(|found| found.error_code == ErrorCode::InvalidRequest.code()).count(), 10_001);
    });
}
