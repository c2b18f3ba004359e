//! Partitions with several replicas: what leaders and followers answer, also while the leader changes.

use super::fetching::{fetch, partitions_of, wanted};
use super::groups::{commit, commit_codes, fetch_one};
use super::harness::*;
use super::latency::{SLOW, latencies, nanos, slow, spent};
use super::producing::{produce, topic_data};
use super::transactions::{Kind, Producer, complete, txn_id};
use coreline_cluster::controller::{ConfigResource, MetadataRecord, PartitionImage};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId};
use coreline_formats::protocol::ApiKey;
use coreline_formats::protocol::codec::text;
use coreline_io::sim::DiskOp;
use coreline_monitoring::latency::Stage;
use coreline_node::coordinator::groups::offsets_topic::OFFSETS_TOPIC;
use coreline_node::coordinator::transactions::state_topic::STATE_TOPIC;
use coreline_store::EndOffsets;
use futures_util::future::{Either, select};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    DescribeTransactionsRequest, FetchRequest, GroupId, HeartbeatRequest, ListOffsetsRequest, ListTransactionsRequest,
    ProduceRequest, SyncGroupRequest,
};
use std::pin::pin;
use std::time::Duration;
use uuid::Uuid;

pub(super) const NODES: i32 = 3;
/// Enough time for followers to connect again after a cut.
pub(super) const LONG_MS: i32 = 60_000;

/// Returns a partition with a replica on each of these nodes, all in sync.
pub(super) fn partition_on(nodes: &[i32], leader: i32, leader_epoch: i32) -> PartitionImage {
    let replicas: Vec<BrokerId> = nodes.iter().copied().map(BrokerId).collect();
    PartitionImage {
        leader: BrokerId(leader),
        leader_epoch: LeaderEpoch(leader_epoch),
        partition_epoch: leader_epoch,
        isr: replicas.clone().into(),
        replicas: replicas.into(),
        ..PartitionImage::default()
    }
}

/// Returns the partitions of a topic that all nodes have, one on each core.
pub(super) fn partitions(leader: i32, leader_epoch: i32) -> Vec<PartitionImage> {
    let nodes: Vec<i32> = (1..=NODES).collect();
    let partition = |shard| PartitionImage { shard, ..partition_on(&nodes, leader, leader_epoch) };
    (0..SHARDS as u16).map(partition).collect()
}

/// Starts nodes with these topics, which the first node leads. Returns a client of each node.
pub(super) async fn start(nodes: &[Node], topics: &[&str]) -> Vec<Client> {
    start_with(nodes, topics.iter().map(|name| (*name, partitions(1, 0)))).await
}

/// Starts nodes with topics that have these partitions. Returns a client of each node.
pub(super) async fn start_with<'a>(
    nodes: &[Node],
    topics: impl IntoIterator<Item = (&'a str, Vec<PartitionImage>)>,
) -> Vec<Client> {
    let mut clients = Vec::new();
    for node in nodes {
        clients.push(node.connect().await);
    }
    let shards = SHARDS as u16;
    let mut records: Vec<MetadataRecord> =
        (1..=NODES).map(|id| MetadataRecord::ShardsChanged { broker: Some(BrokerId(id)), shards }).collect();
    for (number, (name, partitions)) in (1..).zip(topics) {
        let id = TopicId(Uuid::from_u128(number));
        records.push(MetadataRecord::TopicCreated { id, name: name.into() });
        records.push(MetadataRecord::PartitionsCreated { topic: id, first: PartitionIndex(0), partitions });
    }
    Node::decide(nodes, &records);
    clients
}

/// Cuts a node off from all others, or ends that. Clients still reach it.
pub(super) fn cut_off(nodes: &[Node], at: usize, is_cut: bool) {
    let Node { world, node, .. } = &nodes[at];
    for (_, other) in nodes.iter().enumerate().filter(|(other, _)| *other != at) {
        if is_cut { world.partition(node, &other.node) } else { world.heal(node, &other.node) }
    }
}

/// Starts nodes where each partition of `t` has the record `first`, and then cuts off the first node, which leads.
pub(super) async fn start_and_cut_off(nodes: &[Node]) -> Vec<Client> {
    let mut clients = start(nodes, &["t"]).await;
    assert_eq!(write(&mut clients[0], &to_all(-1, LONG_MS, "first")).await, [0; SHARDS]);
    cut_off(nodes, 0, true);
    clients
}

/// Starts nodes where the group `g` has committed offset 70 of `t`. The first node is its coordinator.
pub(super) async fn start_with_group(nodes: &[Node]) -> Vec<Client> {
    let mut clients = start(nodes, &["t", OFFSETS_TOPIC]).await;
    while commit_codes(&mut clients[0], 8, &commit("g", &[("t", 0, 70, "")])).await != [0] {
        nodes[0].runtime().sleep(Duration::from_millis(1)).await;
    }
    clients
}

/// Begins the second leader epoch of all partitions of a topic, with this leader.
fn begin_epoch(nodes: &[Node], topic: &str, leader: i32) {
    let topic = nodes[0].image().topic(topic).expect("the topic exists").id;
    let partitions = (0..).map(PartitionIndex).zip(partitions(leader, 1)).collect();
    Node::decide(nodes, &[MetadataRecord::PartitionsChanged { topic, partitions }]);
}

/// Makes the second node the leader of all partitions of a topic.
pub(super) fn elect_second(nodes: &[Node], topic: &str) {
    begin_epoch(nodes, topic, 2);
}

/// Writes a value to all partitions of `t`.
pub(super) fn to_all(acks: i16, timeout_ms: i32, value: &str) -> ProduceRequest {
    let batches = (0..SHARDS as i32).map(|index| (index, Some(batch(&[value])))).collect();
    produce(acks, vec![topic_data(12, "t", Uuid::nil(), batches)]).with_timeout_ms(timeout_ms)
}

/// Writes a value to the first partition of `t`.
pub(super) fn to_first(acks: i16, timeout_ms: i32, value: &str) -> ProduceRequest {
    let batches = vec![(0, Some(batch(&[value])))];
    produce(acks, vec![topic_data(12, "t", Uuid::nil(), batches)]).with_timeout_ms(timeout_ms)
}

pub(super) async fn write(client: &mut Client, request: &ProduceRequest) -> Vec<i16> {
    let response = client.ask(12, request).await;
    response.responses[0].partition_responses.iter().map(|partition| partition.error_code).collect()
}

/// Returns true if the log of a node has this many records in each partition of `t`, committed or not.
fn has_records(node: &Node, count: i64) -> bool {
    let topic = node.image().topic("t").expect("the topic exists").id;
    (0..SHARDS as i32).map(PartitionIndex).all(|index| {
        let ends = node.end_offsets(PartitionId { topic, index });
        ends.is_some_and(|ends| ends.log_end == Offset(count))
    })
}

#[test]
fn consumers_may_read_from_every_replica() {
    let nodes = Node::start_cluster(1, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        let mut clients = start(&nodes, &["t"]).await;
        assert_eq!(write(&mut clients[0], &to_all(-1, LONG_MS, "v")).await, [0; SHARDS]);
        let wrong = ErrorCode::NotLeaderOrFollower.code();
        for (node, client) in (1..).zip(&mut clients) {
            let leader_only = if node == 1 { 0 } else { wrong };
            // Version, replica id of the client, expected code. The second one is that of tools that compare replicas,
            // the last one is another broker, which has an API of its own.
            for (version, replica, code) in [(12, -1, 0), (12, -2, 0), (10, -1, leader_only), (12, 2, wrong)] {
                for index in 0..SHARDS as i32 {
                    // A follower learns the high watermark a little later: the fetch waits for it.
                    let request = fetch(LONG_MS, vec![wanted(index, 0)]).with_replica_id(replica.into());
                    let values = if code == 0 { vec!["v".to_owned()] } else { Vec::new() };
                    let response = client.ask(version, &request).await;
                    let found = (version, replica, partitions_of(&response));
                    assert_eq!(found, (version, replica, vec![(index, code, values)]), "node {node}");
                }
            }
            for (replica, expected) in [(-1, if node == 1 { (0, 1) } else { (wrong, -1) }), (-2, (0, 1))] {
                let latest = ListOffsetsPartition::default().with_timestamp(-1);
                let topic = ListOffsetsTopic::default().with_name(text("t").into());
                let request = ListOffsetsRequest::default().with_replica_id(replica.into());
                let request = request.with_topics(vec![topic.with_partitions(vec![latest])]);
                let found = client.ask(7, &request).await.topics.remove(0).partitions.remove(0);
                assert_eq!((found.error_code, found.offset), expected, "node {node}, replica {replica}");
            }
        }
    });
}

/// A follower learns the high watermark from its leader, and would wait for the next records.
#[test]
fn consumers_of_a_follower_see_new_records_at_once() {
    const SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
    let nodes = Node::start_cluster(7, NODES as usize, &[("replica.selector.class", SELECTOR)]);
    nodes[0].world.block_on(async {
        let mut clients = start(&nodes, &["t"]).await;
        let clock = nodes[0].runtime();
        for offset in 0..5 {
            // The first write waits until the followers have connected.
            assert_eq!(write(&mut clients[0], &to_all(-1, LONG_MS, "v")).await, [0; SHARDS]);
            let begun = clock.now();
            for client in &mut clients[1..] {
                let response = client.ask(12, &fetch(LONG_MS, vec![wanted(0, offset)])).await;
                assert_eq!(partitions_of(&response), [(0, 0, vec!["v".to_owned()])], "offset {offset}");
            }
            let waited = clock.now().since(begun);
            assert!(waited < Duration::from_millis(100), "offset {offset}: {waited:?}");
        }
    });
}

#[test]
fn acks_all_waits_for_the_other_replicas_up_to_the_timeout() {
    let nodes = Node::start_cluster(2, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        let mut clients = start_and_cut_off(&nodes).await;
        let (clock, client) = (nodes[0].runtime(), &mut clients[0]);
        let begun = clock.now();
        let late = ErrorCode::RequestTimedOut.code();
        assert_eq!(write(client, &to_all(-1, 300, "late")).await, [late; SHARDS]);
        let waited = clock.now().since(begun);
        assert!(waited >= Duration::from_millis(300) && waited < Duration::from_secs(1), "{waited:?}");
        assert_eq!(write(client, &to_all(1, 300, "local")).await, [0; SHARDS], "acks=1 does not wait");
        let unseen = client.ask(12, &fetch(0, vec![wanted(0, 0)])).await;
        assert_eq!(partitions_of(&unseen), [(0, 0, vec!["first".to_owned()])], "others are not committed yet");
        let beyond = client.ask(12, &fetch(0, vec![wanted(0, 2)])).await;
        assert_eq!(partitions_of(&beyond), [(0, 0, Vec::new())], "below the log end a consumer waits");
        cut_off(&nodes, 0, false);
        assert_eq!(write(client, &to_all(-1, LONG_MS, "last")).await, [0; SHARDS]);
        let all = client.ask(12, &fetch(0, vec![wanted(0, 0)])).await;
        let expected = ["first", "late", "local", "last"].map(str::to_owned).to_vec();
        assert_eq!(partitions_of(&all), [(0, 0, expected)], "what timed out is in the log");
    });
}

#[test]
fn the_time_of_other_replicas_is_a_stage_of_its_own() {
    let nodes = Node::start_cluster(18, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        let mut clients = start(&nodes, &["t"]).await;
        nodes[1].node.disk_faults(|faults| faults.slow(DiskOp::Sync, "journal", SLOW));
        assert_eq!(write(&mut clients[0], &to_first(-1, LONG_MS, "v")).await, [0]);
        let found = latencies(&nodes[0], false).await;
        let written = slow(&found, ApiKey::Produce)[0];
        let [device, replicas] = [Stage::Device, Stage::Replicas].map(|stage| spent(written, stage));
        assert!(device < nanos(SLOW) && replicas >= nanos(SLOW), "{written:?}");
    });
}

/// Three partitions on one core.
#[test]
fn a_follower_makes_all_records_of_an_answer_durable_at_once() {
    const WRITES: u64 = 5;
    let nodes = Node::start_cluster(19, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        let mut clients = start_with(&nodes, [("t", vec![partition_on(&[1, 2], 1, 0); SHARDS])]).await;
        assert_eq!(write(&mut clients[0], &to_all(-1, LONG_MS, "first")).await, [0; SHARDS]);
        let group_commits =
            || -> u64 { nodes[1].handlers.borrow().iter().map(|handlers| handlers.shard().store.stats().groups).sum() };
        let before = group_commits();
        for _ in 0..WRITES {
            assert_eq!(write(&mut clients[0], &to_all(-1, LONG_MS, "v")).await, [0; SHARDS]);
        }
        // One for each partition would be three times as many. The first high watermark may need another one.
        assert!(group_commits() - before <= WRITES + 1, "{}", group_commits() - before);
    });
}

/// Leaders do not look at quiet partitions for late followers.
#[test]
fn a_follower_of_a_quiet_partition_leaves_the_isr_after_its_next_record() {
    let nodes = Node::start_cluster(17, NODES as usize, &[("replica.lag.time.max.ms", "2000")]);
    nodes[0].world.block_on(async {
        let mut clients = start(&nodes, &["t"]).await;
        assert_eq!(write(&mut clients[0], &to_all(-1, LONG_MS, "first")).await, [0; SHARDS]);
        cut_off(&nodes, 2, true);
        nodes[0].runtime().sleep(Duration::from_secs(10)).await;
        let in_sync = || -> Vec<usize> {
            let image = nodes[0].image();
            image.topic("t").expect("the topic exists").partitions.iter().map(|partition| partition.isr.len()).collect()
        };
        assert_eq!(in_sync(), [3; SHARDS], "it lacks nothing");
        assert_eq!(write(&mut clients[0], &to_all(-1, LONG_MS, "second")).await, [0; SHARDS]);
        assert_eq!(in_sync(), [2; SHARDS]);
    });
}

/// The controllers may know a higher `min.insync.replicas` than the leader. The high watermark stands still then.
#[test]
fn acks_all_is_refused_while_replicas_that_are_not_in_sync_may_lead() {
    let nodes = Node::start_cluster(12, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        // Otherwise the second node would get in sync.
        cut_off(&nodes, 1, true);
        let (isr, eligible) = (vec![BrokerId(1)], vec![BrokerId(2)]);
        let partition = PartitionImage { isr: isr.into(), eligible: eligible.into(), ..partition_on(&[1, 2], 1, 0) };
        let mut clients = start_with(&nodes, [("t", vec![partition])]).await;
        for (acks, expected) in [(-1, ErrorCode::NotEnoughReplicas), (1, ErrorCode::None)] {
            assert_eq!(write(&mut clients[0], &to_first(acks, 1000, "v")).await, [expected.code()], "acks={acks}");
        }
    });
}

/// Otherwise, a silent replica would keep all clients of a core waiting, also those that do not write to it.
#[test]
fn records_that_wait_for_a_replica_take_no_memory_for_requests() {
    let nodes = Node::start_cluster(7, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        let mut clients = start_and_cut_off(&nodes).await;
        let client = &mut clients[0];
        client.send(12, &to_all(-1, LONG_MS, &"v".repeat(10_000))).await;
        // What is left are headers, and requests of followers.
        nodes[0].until(|| has_records(&nodes[0], 2) && nodes[0].request_bytes() < 2_000).await;
        let in_sync = nodes[0].image().topic("t").expect("the topic exists").partitions[0].isr.len();
        assert_eq!(in_sync, NODES as usize, "the records still wait for the other replicas");
        cut_off(&nodes, 0, false);
        let (_, written) = client.receive::<ProduceRequest>(12).await.expect("a response");
        assert!(written.responses[0].partition_responses.iter().all(|partition| partition.error_code == 0));
    });
}

#[test]
fn clients_that_wait_are_told_of_a_new_leader_at_once() {
    let nodes = Node::start_cluster(3, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        let mut clients = start_and_cut_off(&nodes).await;
        let clock = nodes[0].runtime();
        let (mut knowing, mut old) = (nodes[0].connect().await, nodes[0].connect().await);
        clients[0].send(12, &to_all(-1, LONG_MS, "lost")).await;
        knowing.send(12, &fetch(LONG_MS, vec![wanted(1, 1).with_current_leader_epoch(0)])).await;
        old.send(10, &fetch(LONG_MS, vec![wanted(2, 1)])).await;
        nodes[0].until(|| has_records(&nodes[0], 2) && nodes[0].waiting_fetches() == 2).await;
        let begun = clock.now();
        elect_second(&nodes, "t");
        let (_, refused) = clients[0].receive::<ProduceRequest>(12).await.expect("a response");
        for partition in &refused.responses[0].partition_responses {
            let leader = (partition.current_leader.leader_id.0, partition.current_leader.leader_epoch);
            assert_eq!((partition.error_code, leader), (ErrorCode::NotLeaderOrFollower.code(), (2, 1)));
        }
        let (_, fenced) = knowing.receive::<FetchRequest>(12).await.expect("a response");
        assert_eq!(partitions_of(&fenced), [(1, ErrorCode::FencedLeaderEpoch.code(), Vec::new())]);
        let (_, wrong) = old.receive::<FetchRequest>(10).await.expect("a response");
        assert_eq!(partitions_of(&wrong), [(2, ErrorCode::NotLeaderOrFollower.code(), Vec::new())]);
        assert!(clock.now().since(begun) < Duration::from_secs(1));
    });
}

/// The answer to an idempotent producer was lost with the leader. The new one has the records, but does not know that
/// the others have them, too.
#[test]
fn a_new_leader_recognizes_what_a_producer_sends_again() {
    let nodes = Node::start_cluster(6, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        let mut clients = start(&nodes, &["t"]).await;
        let again = |timeout_ms: i32| {
            let one = |index| (index, Some(produced_batch(&["v"], 7, 0, 0)));
            let batches = (0..SHARDS as i32).map(one).collect();
            produce(-1, vec![topic_data(12, "t", Uuid::nil(), batches)]).with_timeout_ms(timeout_ms)
        };
        assert_eq!(write(&mut clients[0], &again(LONG_MS)).await, [0; SHARDS]);
        cut_off(&nodes, 1, true);
        elect_second(&nodes, "t");
        let late = ErrorCode::RequestTimedOut.code();
        assert_eq!(write(&mut clients[1], &again(300)).await, [late; SHARDS]);
        cut_off(&nodes, 1, false);
        assert_eq!(write(&mut clients[1], &again(LONG_MS)).await, [0; SHARDS]);
        let all = clients[1].ask(12, &fetch(0, vec![wanted(0, 0)])).await;
        assert_eq!(partitions_of(&all), [(0, 0, vec!["v".to_owned()])], "there is one copy");
    });
}

/// The new leader has the committed offset in its log, but does not know that the others have it, too.
#[test]
fn a_new_coordinator_answers_once_the_other_replicas_have_what_it_knows() {
    let nodes = Node::start_cluster(4, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        let mut clients = start_with_group(&nodes).await;
        let clock = nodes[0].runtime();
        let loading = ErrorCode::CoordinatorLoadInProgress.code();
        // The followers learn the new high watermark with the next answer, which waits for records.
        cut_off(&nodes, 1, true);
        elect_second(&nodes, OFFSETS_TOPIC);
        for _ in 0..3 {
            assert_eq!(fetch_one(&mut clients[1], "g", "t", 0).await, (-1, loading));
            clock.sleep(Duration::from_secs(1)).await;
        }
        // Members stay, or join again. Their clients know no other answer.
        let heartbeat = HeartbeatRequest::default().with_group_id(GroupId(text("g")));
        assert_eq!(clients[1].ask(3, &heartbeat).await.error_code, 0);
        let sync = SyncGroupRequest::default().with_group_id(GroupId(text("g")));
        assert_eq!(clients[1].ask(3, &sync).await.error_code, ErrorCode::RebalanceInProgress.code());
        assert_eq!(fetch_one(&mut clients[0], "g", "t", 0).await, (-1, ErrorCode::NotCoordinator.code()));
        cut_off(&nodes, 1, false);
        let found = loop {
            match fetch_one(&mut clients[1], "g", "t", 0).await {
                (-1, code) if code == loading => clock.sleep(Duration::from_millis(10)).await,
                found => break found,
            }
        };
        assert_eq!(found, (70, 0));
    });
}

#[test]
fn clients_of_a_coordinator_do_not_wait_for_replicas_that_are_away() {
    let nodes = Node::start_cluster(5, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        let mut clients = start_with_group(&nodes).await;
        let (clock, client) = (nodes[0].runtime(), &mut clients[0]);
        cut_off(&nodes, 0, true);
        let begun = clock.now();
        let away = ErrorCode::CoordinatorNotAvailable.code();
        assert_eq!(commit_codes(client, 8, &commit("g", &[("t", 0, 80, "")])).await, [away]);
        assert_eq!(fetch_one(client, "g", "t", 0).await, (-1, ErrorCode::NotCoordinator.code()));
        let waited = clock.now().since(begun);
        assert!(waited >= Duration::from_secs(5) && waited < Duration::from_secs(11), "{waited:?}");
        cut_off(&nodes, 0, false);
        while commit_codes(client, 8, &commit("g", &[("t", 0, 90, "")])).await != [0] {
            clock.sleep(Duration::from_millis(10)).await;
        }
        assert_eq!(fetch_one(client, "g", "t", 0).await, (90, 0));
    });
}

/// In between, another broker may have led the partition.
#[test]
fn a_coordinator_is_loaded_again_in_each_leader_epoch() {
    let nodes = Node::start_cluster(13, NODES as usize, &[]);
    nodes[0].world.block_on(async {
        let mut clients = start_with_group(&nodes).await;
        let client = &mut clients[0];
        cut_off(&nodes, 0, true);
        let away = ErrorCode::CoordinatorNotAvailable.code();
        assert_eq!(commit_codes(client, 8, &commit("g", &[("t", 0, 80, "")])).await, [away]);
        begin_epoch(&nodes, OFFSETS_TOPIC, 1);
        let loading = ErrorCode::CoordinatorLoadInProgress.code();
        assert_eq!(fetch_one(client, "g", "t", 0).await, (-1, loading), "nobody knows yet whether 80 stays");
    });
}

/// Makes one of the first two nodes the coordinator of all transactions, and waits until it is loaded.
async fn coordinate(nodes: &[Node], client: &mut Client, node: i32, leader_epoch: i32) {
    let topic = nodes[0].image().topic(STATE_TOPIC).expect("the topic exists").id;
    let partitions = vec![(PartitionIndex(0), partition_on(&[1, 2], node, leader_epoch))];
    Node::decide(nodes, &[MetadataRecord::PartitionsChanged { topic, partitions }]);
    let loading = ErrorCode::CoordinatorLoadInProgress.code();
    while client.ask(0, &ListTransactionsRequest::default()).await.error_code == loading {
        nodes[0].runtime().sleep(Duration::from_millis(1)).await;
    }
}

/// Returns the offsets of a topic's first partition on a node. They are zero while it is not loaded.
pub(super) fn ends_of(node: &Node, topic: &str) -> EndOffsets {
    let topic = node.image().topic(topic).expect("the topic exists").id;
    node.end_offsets(PartitionId { topic, index: PartitionIndex(0) }).unwrap_or_default()
}

/// Older producers have the same epoch in all transactions. While the first node waits for an answer about the markers of
/// one, the second node completes that transaction, and the first one becomes the coordinator again.
#[test]
fn a_late_answer_about_markers_does_not_complete_the_next_transaction() {
    let nodes = Node::start_cluster(15, NODES as usize, &[]);
    let world = &nodes[0].world;
    world.block_on(async {
        let topics = [("t", vec![partition_on(&[3], 3, 0)]), (STATE_TOPIC, vec![partition_on(&[1, 2], 1, 0)])];
        let mut clients = start_with(&nodes, topics).await;
        let [first, second, third] = [0, 1, 2].map(|at: usize| &nodes[at].node);
        coordinate(&nodes, &mut clients[0], 1, 1).await;

        let mut me = Producer::init(&nodes[0], Kind::Old, "x").await;
        // This opens the connection on which the marker of the second transaction gets stuck.
        assert_eq!((me.add("x", vec![0]).await, me.end("x", true).await), (vec![0], 0));
        complete(&nodes[0], &mut clients[0], "x", "CompleteCommit").await;
        assert_eq!(me.add("x", vec![0]).await, [0]);
        world.partition(first, third);
        assert_eq!(me.end("x", true).await, 0);
        coordinate(&nodes, &mut clients[1], 2, 2).await;
        complete(&nodes[1], &mut clients[1], "x", "CompleteCommit").await;
        coordinate(&nodes, &mut clients[0], 1, 3).await;

        // The marker of another producer follows on the same connection: once it is there, the answer has come, too.
        let mut other = Producer::init(&nodes[0], Kind::Old, "y").await;
        assert_eq!((other.add("y", vec![0]).await, other.end("y", true).await), (vec![0], 0));
        assert_eq!(me.add("x", vec![0]).await, [0]);
        let end_of = |at: usize, topic: &str| ends_of(&nodes[at], topic).log_end;
        let (written, markers) = (end_of(0, STATE_TOPIC), end_of(2, "t"));
        // The third transaction is decided, but the second node does not have the decision yet.
        world.partition(first, second);
        let answer = async {
            nodes[0].until(|| end_of(0, STATE_TOPIC) > written).await;
            world.heal(first, third);
            nodes[0].until(|| end_of(2, "t") > markers).await;
            world.partition(first, third);
            world.heal(first, second);
        };
        let (ended, ()) = futures_util::future::join(me.end("x", true), answer).await;
        assert_eq!(ended, 0);
        let request = DescribeTransactionsRequest::default().with_transactional_ids(vec![txn_id("x")]);
        let found = clients[0].ask(0, &request).await.transaction_states.remove(0);
        assert_eq!(found.transaction_state.as_str(), "PrepareCommit", "its marker is not written");
    });
}

/// The second node has each marker later than the coordinator waits for it.
#[test]
fn transactions_are_completed_while_a_replica_is_slow() {
    for kind in [Kind::Old, Kind::New] {
        let nodes = Node::start_cluster(20, NODES as usize, &[]);
        nodes[0].world.block_on(async {
            let topics = ["t", STATE_TOPIC].map(|topic| (topic, vec![partition_on(&[1, 2], 1, 0)]));
            let (mut clients, clock) = (start_with(&nodes, topics).await, nodes[0].runtime());
            coordinate(&nodes, &mut clients[0], 1, 1).await;
            let mut me = Producer::init(&nodes[0], kind, "x").await;
            assert_eq!(me.add("x", vec![0]).await, [0]);
            nodes[1].node.disk_faults(|faults| faults.slow(DiskOp::Sync, "journal", Duration::from_millis(1500)));
            assert_eq!(me.end("x", true).await, 0);
            let completed = complete(&nodes[0], &mut clients[0], "x", "CompleteCommit");
            let too_late = clock.sleep(Duration::from_secs(20));
            let is_completed = matches!(select(pin!(completed), pin!(too_late)).await, Either::Left(_));
            assert!(is_completed, "{kind:?}: it waits for its marker for ever");
        });
    }
}

/// With this setting, a few records are more than the connection for new ones takes.
pub(super) const SMALL_PARTS: &[(&str, &str)] = &[("replica.fetch.max.bytes", "2000")];

/// Cuts the third node off while 60 records are written to each partition of `t`.
pub(super) async fn leave_behind(nodes: &[Node], client: &mut Client, is_in_sync: bool, value: &str) {
    assert_eq!(write(client, &to_all(-1, LONG_MS, "first")).await, [0; SHARDS]);
    cut_off(nodes, 2, true);
    for _ in 0..60 {
        assert_eq!(write(client, &to_all(1, LONG_MS, value)).await, [0; SHARDS]);
    }
    if !is_in_sync {
        // Not earlier: the leader takes it back while the second node lacks the same records.
        let topic = nodes[0].image().topic("t").expect("the topic exists").id;
        let mut without_third = partitions(1, 0);
        for partition in &mut without_third {
            partition.isr = [partition.isr[0], partition.isr[1]].into();
            partition.partition_epoch += 1;
        }
        let partitions = (0..).map(PartitionIndex).zip(without_third).collect();
        Node::decide(nodes, &[MetadataRecord::PartitionsChanged { topic, partitions }]);
    }
}

/// Lets the third node come back. Returns how long it takes to be in sync.
pub(super) async fn come_back(nodes: &[Node]) -> Duration {
    cut_off(nodes, 2, false);
    until_in_sync(nodes).await
}

/// Waits until all replicas of `t` are in sync. Returns how long that takes.
pub(super) async fn until_in_sync(nodes: &[Node]) -> Duration {
    let clock = nodes[0].runtime();
    let begun = clock.now();
    while nodes[0].image().topic("t").expect("it exists").partitions.iter().any(|partition| partition.isr.len() < 3) {
        assert!(clock.now().since(begun) < Duration::from_secs(60), "they do not get in sync");
        clock.sleep(Duration::from_millis(10)).await;
    }
    clock.now().since(begun)
}

#[test]
fn a_follower_that_is_far_behind_gets_in_sync_again() {
    for is_in_sync in [true, false] {
        let nodes = Node::start_cluster(9, NODES as usize, SMALL_PARTS);
        nodes[0].world.block_on(async {
            let mut clients = start(&nodes, &["t"]).await;
            let value = "v".repeat(1000);
            leave_behind(&nodes, &mut clients[0], is_in_sync, &value).await;
            come_back(&nodes).await;
            assert_eq!(write(&mut clients[0], &to_all(-1, LONG_MS, "last")).await, [0; SHARDS]);
            for index in 0..SHARDS as i32 {
                let mut found = Vec::new();
                while found.last().is_none_or(|value| value != "last") {
                    let request = fetch(LONG_MS, vec![wanted(index, found.len() as i64)]);
                    let (_, code, values) = partitions_of(&clients[2].ask(12, &request).await).remove(0);
                    assert!(code == 0 && !values.is_empty(), "partition {index}: code {code} after {}", found.len());
                    found.extend(values);
                }
                assert!(found.len() == 62 && found[1..61].iter().all(|found| *found == value), "partition {index}");
            }
        });
    }
}

/// 190 kB for three partitions, at 30 kB/s for all cores of a broker.
#[test]
fn throttles_hold_for_replicas_that_are_not_in_sync() {
    for side in ["leader", "follower"] {
        let nodes = Node::start_cluster(11, NODES as usize, SMALL_PARTS);
        nodes[0].world.block_on(async {
            let mut clients = start(&nodes, &["t"]).await;
            let topic = nodes[0].image().topic("t").expect("the topic exists").id;
            let set = |resource, name: &str, value: &str| MetadataRecord::ConfigChanged {
                resource,
                name: format!("{side}.replication.throttled.{name}"),
                value: Some(value.to_owned()),
            };
            let replicas = set(ConfigResource::Topic(topic), "replicas", "*");
            Node::decide(&nodes, &[replicas, set(ConfigResource::Broker(None), "rate", "30000")]);
            leave_behind(&nodes, &mut clients[0], false, &"v".repeat(1000)).await;
            let clock = nodes[0].runtime();
            let begun = clock.now();
            let in_sync = async {
                for _ in 0..20 {
                    assert_eq!(write(&mut clients[0], &to_all(-1, LONG_MS, "v")).await, [0; SHARDS]);
                }
                clock.now().since(begun)
            };
            let (took, written) = futures_util::future::join(come_back(&nodes), in_sync).await;
            assert!(took > Duration::from_secs(5), "the {side} does not limit anything: {took:?}");
            assert!(written < Duration::from_secs(2), "the {side} also limits in-sync replicas: {written:?}");
        });
    }
}
