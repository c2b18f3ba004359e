use super::harness::*;
use super::producing::{produce, topic_data};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{Offset, PartitionId, PartitionIndex};
use coreline_formats::protocol::codec::text;
use coreline_io::TaskGroup;
use coreline_store::{Isolation, ReadRequest};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use std::rc::Rc;
use std::time::Duration;
use uuid::Uuid;

pub(super) fn wanted(index: i32, offset: i64) -> FetchPartition {
    FetchPartition::default().with_partition(index).with_fetch_offset(offset).with_partition_max_bytes(1 << 20)
}

pub(super) fn fetch(wait_ms: i32, partitions: Vec<FetchPartition>) -> FetchRequest {
    let topics = if partitions.is_empty() {
        Vec::new()
    } else {
        vec![FetchTopic::default().with_topic(text("t").into()).with_partitions(partitions)]
    };
    FetchRequest::default()
        .with_max_wait_ms(wait_ms)
        .with_min_bytes(1)
        .with_max_bytes(50 << 20)
        .with_session_epoch(-1)
        .with_topics(topics)
}

pub(super) async fn put(client: &mut Client, index: i32, value: &str) {
    let topics = vec![topic_data(9, "t", Uuid::nil(), vec![(index, Some(batch(&[value])))])];
    let response = client.ask(9, &produce(1, topics)).await;
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

/// Returns the partitions of a response: index, error code and values.
pub(super) fn partitions_of(response: &FetchResponse) -> Vec<(i32, i16, Vec<String>)> {
    let partitions = response.responses.iter().flat_map(|t| &t.partitions);
    partitions.map(|p| (p.partition_index, p.error_code, values(p.records.as_ref().unwrap()))).collect()
}

#[test]
fn a_fetch_waits_until_any_shard_has_new_records() {
    for seed in 0..12 {
        let node = Node::start(seed, &[]);
        node.world.block_on(async {
            node.create("t", 3, &[]).await;
            let (mut reader, mut writer) = (node.connect().await, node.connect().await);
            for index in 0..3 {
                let runtime = node.runtime();
                let start = runtime.now();
                reader.send(12, &fetch(60_000, (0..3).map(|p| wanted(p, 0)).skip(index as usize).collect())).await;
                node.until(|| node.waiting_fetches() == 1).await;
                put(&mut writer, index, "news").await;
                let (_, response) = reader.receive::<FetchRequest>(12).await.unwrap();
                let waited = runtime.now().since(start);
                assert!(waited < Duration::from_secs(2), "{waited:?}");
                let new_records: Vec<_> =
                    partitions_of(&response).into_iter().filter(|(.., values)| !values.is_empty()).collect();
                assert_eq!(new_records, [(index, 0, vec!["news".to_owned()])], "seed {seed}");
            }
        });
    }
}

#[test]
fn an_empty_fetch_ends_after_its_time() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 3, &[]).await;
        let mut client = node.connect().await;
        let start = node.runtime().now();
        let response = client.ask(12, &fetch(5000, (0..3).map(|p| wanted(p, 0)).collect())).await;
        let waited = node.runtime().now().since(start);
        assert!(waited >= Duration::from_secs(5) && waited < Duration::from_millis(5100), "{waited:?}");
        assert_eq!(partitions_of(&response).len(), 3);
        // Errors of a log are sent at once.
        let start = node.runtime().now();
        let response = client.ask(12, &fetch(5000, vec![wanted(0, 0), wanted(1, 77)])).await;
        assert!(node.runtime().now().since(start) < Duration::from_secs(1));
        let errors: Vec<i16> = partitions_of(&response).iter().map(|(_, error, _)| *error).collect();
        assert_eq!(errors, [0, ErrorCode::OffsetOutOfRange.code()]);
    });
}

/// The client may have gone, and the connection is closed only after the fetch.
#[test]
fn a_fetch_keeps_its_connection_no_longer_than_an_idle_one_stays() {
    let node = Node::start(1, &[("connections.max.idle.ms", "2000")]);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let mut client = node.connect().await;
        let start = node.runtime().now();
        client.ask(12, &fetch(60_000, vec![wanted(0, 0)])).await;
        let waited = node.runtime().now().since(start);
        assert!(waited >= Duration::from_secs(2) && waited < Duration::from_secs(3), "{waited:?}");
    });
}

/// A broker of a cluster serves clients until they are sent to others. If fetches did not wait then, each consumer would
/// ask again at once, all the time.
#[test]
fn a_fetch_waits_at_a_broker_that_is_about_to_stop() {
    let node = Node::start(1, MEMBER);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let mut client = node.connect().await;
        node.handlers.borrow()[0].shard().shutdown.request();
        let start = node.runtime().now();
        client.ask(12, &fetch(1000, vec![wanted(0, 0)])).await;
        let waited = node.runtime().now().since(start);
        assert!(waited >= Duration::from_secs(1), "{waited:?}");
    });
}

/// Otherwise consumers without news would delay each stop by half a second.
#[test]
fn a_fetch_is_answered_when_its_broker_stops() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let mut client = node.connect().await;
        client.send(12, &fetch(60_000, vec![wanted(0, 0)])).await;
        node.until(|| node.waiting_fetches() == 1).await;
        node.handlers.borrow()[0].shard().shutdown.request();
        let (_, response) =
            client.receive::<FetchRequest>(12).await.expect("a response before the connection is closed");
        assert_eq!(partitions_of(&response).len(), 1);
    });
}

#[test]
fn min_bytes_waits_for_several_commits() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 3, &[]).await;
        let (mut reader, mut writer) = (node.connect().await, node.connect().await);
        let runtime = node.runtime();
        let request = fetch(60_000, (0..3).map(|p| wanted(p, 0)).collect()).with_min_bytes(600);
        reader.send(12, &request).await;
        let clock = runtime.clone();
        let writing = runtime.spawn(TaskGroup::Requests, "writer", async move {
            for i in 0..8 {
                clock.sleep(Duration::from_millis(100)).await;
                put(&mut writer, i % 3, &"v".repeat(40)).await;
            }
        });
        let (_, response) = reader.receive::<FetchRequest>(12).await.unwrap();
        let bytes: usize =
            response.responses[0].partitions.iter().map(|p| p.records.as_ref().map_or(0, |r| r.len())).sum();
        assert!((600..800).contains(&bytes), "{bytes}");
        writing.await;
    });
}

/// Sends a fetch that may wait for a minute. Returns whether it did, and the number of values by partition.
async fn fetch_for_a_minute(node: &Node, client: &mut Client, request: FetchRequest) -> (bool, Vec<usize>) {
    let start = node.runtime().now();
    let response = client.ask(12, &request.with_max_wait_ms(60_000)).await;
    let waited = node.runtime().now().since(start) >= Duration::from_secs(60);
    let partitions = partitions_of(&response);
    assert!(partitions.iter().all(|(_, error, _)| *error == 0), "{partitions:?}");
    (waited, partitions.iter().map(|(.., values)| values.len()).collect())
}

#[test]
fn min_bytes_counts_records_beyond_the_size_limits() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        // The records have timestamps of 1970: retention would delete them during the test.
        node.create("t", 3, &[("retention.ms", "-1")]).await;
        let mut client = node.connect().await;
        // Two batches of about 1,070 bytes in each partition.
        for p in [0, 0, 1, 1, 2, 2] {
            put(&mut client, p, &"v".repeat(1000)).await;
        }
        let all = |bytes| (0..3).map(|p| wanted(p, 0).with_partition_max_bytes(bytes)).collect::<Vec<_>>();
        let huge = i32::MAX;
        let request = |bytes, min| fetch(0, all(bytes)).with_min_bytes(min);
        assert_eq!(fetch_for_a_minute(&node, &mut client, request(1500, 4500)).await, (false, vec![1, 1, 1]));
        assert_eq!(fetch_for_a_minute(&node, &mut client, request(1500, 4501)).await, (true, vec![1, 1, 1]));
        assert_eq!(
            fetch_for_a_minute(&node, &mut client, request(1 << 20, huge).with_max_bytes(5000)).await,
            (false, vec![2, 2, 0])
        );
        assert_eq!(
            fetch_for_a_minute(&node, &mut client, request(1 << 20, huge).with_max_bytes(1)).await,
            (false, vec![1, 0, 0])
        );
        assert_eq!(
            fetch_for_a_minute(&node, &mut client, request(1 << 20, 7000)).await,
            (true, vec![2, 2, 2]),
            "there are no more records"
        );
    });
}

/// Returns the first partition of the topic, and the store that has it.
fn first_partition(node: &Node) -> (PartitionId, Rc<coreline_node::disks::Stores>) {
    let id = node.image().topic("t").unwrap().partition_id(0);
    let cores = node.handlers.borrow();
    let mut stores = cores.iter().map(|core| &core.shard().store);
    (id, stores.find(|store| store.log(id).is_here()).cloned().unwrap())
}

/// Returns the partitions of a topic with nine that are on the core of the first one.
fn three_on_one_core(node: &Node) -> Vec<i32> {
    let (first, store) = first_partition(node);
    let is_here = |index: &i32| store.log(PartitionId { index: PartitionIndex(*index), ..first }).is_here();
    let here: Vec<i32> = (0..9).filter(is_here).collect();
    assert_eq!(here.len(), 3);
    here
}

/// The client may wait for minutes, and the log may need the memory.
#[test]
fn a_fetch_that_waits_for_more_holds_no_records() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 1, &[("retention.ms", "-1")]).await;
        let (mut reader, mut writer) = (node.connect().await, node.connect().await);
        for _ in 0..2 {
            put(&mut writer, 0, &"v".repeat(100_000)).await;
        }
        reader.send(12, &fetch(60_000, vec![wanted(0, 0)]).with_min_bytes(1 << 20)).await;
        node.until(|| node.waiting_fetches() == 1).await;
        let (id, store) = first_partition(&node);
        let (isolation, current_leader_epoch) = (Isolation::ReadUncommitted, None);
        let all =
            ReadRequest { offset: Offset(0), max_bytes: 1 << 20, at_least_one: true, isolation, current_leader_epoch };
        let records = store.log(id).read(all).await.unwrap().records;
        // The log frees what it has in memory.
        store.log(id).truncate(Offset(1)).await.unwrap();
        let free = records.iter().filter(|records| records.is_unique()).count();
        assert_eq!((free, records.len()), (2, 2), "only this test holds them");
        assert_eq!(node.waiting_fetches(), 1);
    });
}

/// Otherwise a consumer that waits for a megabyte would have nearly as much read again after each small record.
#[test]
fn a_fetch_that_waits_for_more_reads_only_what_is_new() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 1, &[("retention.ms", "-1")]).await;
        let (mut reader, mut writer) = (node.connect().await, node.connect().await);
        put(&mut writer, 0, &"v".repeat(100_000)).await;
        let (_, store) = first_partition(&node);
        store.set_up(|store| store.count_activity(true));
        reader.send(12, &fetch(10_000, vec![wanted(0, 0)]).with_min_bytes(1 << 20)).await;
        node.until(|| node.waiting_fetches() == 1).await;
        for _ in 0..10 {
            put(&mut writer, 0, "news").await;
        }
        let (_, response) = reader.receive::<FetchRequest>(12).await.unwrap();
        assert_eq!(partitions_of(&response)[0].2.len(), 11);
        let read: u64 = store.take_activity().iter().map(|(_, load)| load.bytes_out).sum();
        assert!(
            (200_000..210_000).contains(&read),
            "{read} bytes, but the large record is read at the start and the end"
        );
    });
}

/// A consumer may have thousands of partitions, and a look for batches that fit could take a read from the disk for each.
#[test]
fn a_response_ends_with_the_first_batch_that_finds_no_room() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 9, &[("retention.ms", "-1")]).await;
        let mut client = node.connect().await;
        let here = three_on_one_core(&node);
        // Two batches of about 1,070 bytes, and small ones in the other partitions.
        for (index, size) in [(here[0], 1000), (here[0], 1000), (here[1], 1), (here[2], 1)] {
            put(&mut client, index, &"v".repeat(size)).await;
        }
        for (max_bytes, expected) in [(2000, [1, 0, 0]), (3000, [2, 1, 1])] {
            let all = here.iter().map(|index| wanted(*index, 0)).collect();
            let response = client.ask(12, &fetch(0, all).with_max_bytes(max_bytes)).await;
            let found: Vec<usize> = partitions_of(&response).iter().map(|(.., values)| values.len()).collect();
            assert_eq!(found, expected, "at most {max_bytes} bytes");
        }
    });
}

/// After a restart, all consumers may be behind, and each of them may ask for 50 MiB.
#[test]
fn fetches_read_little_while_others_hold_much_of_what_they_read() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 9, &[("retention.ms", "-1")]).await;
        let mut client = node.connect().await;
        let here = three_on_one_core(&node);
        for index in here.iter().chain(&here) {
            put(&mut client, *index, &"v".repeat(200_000)).await;
        }
        for (others, expected) in [(0, vec![2, 2, 2]), (1 << 40, vec![1, 0, 0]), (0, vec![2, 2, 2])] {
            let cores = node.handlers.borrow().clone();
            cores.iter().for_each(|core| core.shard().meters.gathered_bytes.set(others));
            let all = here.iter().map(|index| wanted(*index, 0)).collect();
            // There is enough to send, so it does not wait.
            let request = fetch(0, all).with_min_bytes(1 << 20);
            assert_eq!(fetch_for_a_minute(&node, &mut client, request).await, (false, expected));
            assert!(cores.iter().all(|core| core.shard().meters.gathered_bytes.get() == others));
        }
    });
}

#[test]
fn a_reader_of_an_older_segment_does_not_wait_for_min_bytes() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 1, &[("segment.bytes", "1048576"), ("retention.ms", "-1")]).await;
        let mut client = node.connect().await;
        for _ in 0..5 {
            put(&mut client, 0, &"v".repeat(300_000)).await;
        }
        // The first segment has three records.
        for (offset, expected) in [(0, (false, vec![5])), (2, (false, vec![3])), (3, (true, vec![2]))] {
            let partition = wanted(0, offset).with_partition_max_bytes(i32::MAX);
            let request = fetch(0, vec![partition]).with_min_bytes(40 << 20);
            assert_eq!(fetch_for_a_minute(&node, &mut client, request).await, expected, "from {offset}");
        }
    });
}

#[test]
fn size_limits_apply_across_shards_except_to_the_first_batch() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 3, &[]).await;
        let mut client = node.connect().await;
        for _ in 0..3 {
            for p in 0..3 {
                put(&mut client, p, &"v".repeat(1000)).await;
            }
        }
        let sizes = |response: &FetchResponse| -> Vec<usize> {
            partitions_of(response).iter().map(|(.., values)| values.len()).collect()
        };
        let all = || (0..3).map(|p| wanted(p, 0)).collect::<Vec<_>>();
        assert_eq!(sizes(&client.ask(12, &fetch(0, all())).await), [3, 3, 3]);
        assert_eq!(sizes(&client.ask(12, &fetch(0, all()).with_max_bytes(1)).await), [1, 0, 0]);
        assert_eq!(sizes(&client.ask(12, &fetch(0, all()).with_max_bytes(3600)).await), [3, 0, 0]);
        let small = all().into_iter().map(|p| p.with_partition_max_bytes(1200)).collect();
        assert_eq!(sizes(&client.ask(12, &fetch(0, small)).await), [1, 1, 1]);
        let tiny = all().into_iter().map(|p| p.with_partition_max_bytes(10)).collect();
        assert_eq!(sizes(&client.ask(12, &fetch(0, tiny)).await), [1, 0, 0]);
    });
}

/// Otherwise each of many cores would read a whole response, and only one could be sent.
#[test]
fn each_core_reads_its_part_of_a_response() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 9, &[("retention.ms", "-1")]).await;
        let mut client = node.connect().await;
        for index in 0..9 {
            put(&mut client, index, &"v".repeat(50_000)).await;
        }
        let all = (0..9).map(|index| wanted(index, 0).with_partition_max_bytes(60_000)).collect();
        let response = client.ask(12, &fetch(0, all).with_max_bytes(360_000)).await;
        let found: Vec<usize> = partitions_of(&response).iter().map(|(.., values)| values.len()).collect();
        // The response has room for 7 batches, but each of the 3 cores only for 2.
        assert_eq!(found.iter().sum::<usize>(), 6, "{found:?}");
    });
}

#[test]
fn unknown_names_and_epochs_are_refused() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 3, &[]).await;
        let id = node.image().topic("t").unwrap().id.0;
        let mut client = node.connect().await;
        let error = |response: &FetchResponse| response.responses[0].partitions[0].error_code;
        let unknown = client.ask(12, &fetch(0, vec![wanted(9, 0)])).await;
        assert_eq!(error(&unknown), ErrorCode::UnknownTopicOrPartition.code());
        let future = client.ask(12, &fetch(0, vec![wanted(2, 0).with_current_leader_epoch(50)])).await;
        assert_eq!(error(&future), ErrorCode::UnknownLeaderEpoch.code());
        let by_id = |id| {
            let topic = FetchTopic::default().with_topic_id(id).with_partitions(vec![wanted(0, 0)]);
            fetch(0, Vec::new()).with_topics(vec![topic])
        };
        assert_eq!(error(&client.ask(13, &by_id(id)).await), 0);
        let unknown = client.ask(18, &by_id(Uuid::from_u128(5))).await;
        assert_eq!((error(&unknown), unknown.error_code), (ErrorCode::UnknownTopicId.code(), 0));
        // Another broker: this version has no replication between nodes.
        let follower = client.ask(12, &fetch(0, vec![wanted(0, 0)]).with_replica_id(2.into())).await;
        assert_eq!(error(&follower), ErrorCode::NotLeaderOrFollower.code());
    });
}

#[test]
fn a_session_sends_changes_of_all_shards() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 4, &[]).await;
        let (mut reader, mut writer) = (node.connect().await, node.connect().await);
        let partitions = (0..3).map(|p| wanted(p, 0)).collect();
        let response = reader.ask(12, &fetch(0, partitions).with_session_epoch(0)).await;
        let session = response.session_id;
        assert!(session > 0);
        assert_eq!(partitions_of(&response).len(), 3);
        let next = |epoch, wait| fetch(wait, Vec::new()).with_session_id(session).with_session_epoch(epoch);
        let response = reader.ask(12, &next(1, 0)).await;
        assert_eq!((response.session_id, partitions_of(&response)), (session, vec![]));
        reader.send(12, &next(2, 60_000)).await;
        put(&mut writer, 1, "a").await;
        let (_, response) = reader.receive::<FetchRequest>(12).await.unwrap();
        assert_eq!(partitions_of(&response), [(1, 0, vec!["a".to_owned()])]);
        // One partition has a new offset, one is added, one is removed.
        put(&mut writer, 0, "b").await;
        put(&mut writer, 3, "c").await;
        let forgotten = ForgottenTopic::default().with_topic(text("t").into()).with_partitions(vec![2]);
        let request = fetch(0, vec![wanted(1, 1), wanted(3, 0)]).with_session_id(session).with_session_epoch(3);
        let response = reader.ask(12, &request.with_forgotten_topics_data(vec![forgotten])).await;
        assert_eq!(partitions_of(&response), [(0, 0, vec!["b".to_owned()]), (3, 0, vec!["c".to_owned()])]);
        let response = reader.ask(12, &next(3, 0)).await;
        assert_eq!(response.error_code, ErrorCode::InvalidFetchSessionEpoch.code());
        let response = reader.ask(12, &next(7, 0).with_session_id(session ^ 1)).await;
        assert_eq!(response.error_code, ErrorCode::FetchSessionIdNotFound.code());
    });
}
