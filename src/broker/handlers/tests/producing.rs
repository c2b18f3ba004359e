use super::harness::*;
use bytes::Bytes;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::batch::{BatchBuilder, Compression};
use coreline_formats::protocol::codec::text;
use coreline_io::sim::DiskOp;
use futures_util::future::join;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{FetchRequest, ProduceRequest};
use std::time::Duration;
use uuid::Uuid;

pub(super) fn topic_data(version: i16, name: &str, id: Uuid, parts: Vec<(i32, Option<Bytes>)>) -> TopicProduceData {
    let data = parts
        .into_iter()
        .map(|(index, records)| PartitionProduceData::default().with_index(index).with_records(records))
        .collect();
    let topic = TopicProduceData::default().with_partition_data(data);
    if version >= 13 { topic.with_topic_id(id) } else { topic.with_name(text(name).into()) }
}

pub(super) fn produce(acks: i16, topics: Vec<TopicProduceData>) -> ProduceRequest {
    ProduceRequest::default().with_acks(acks).with_timeout_ms(1000).with_topic_data(topics)
}

async fn produce_one(
    client: &mut Client,
    acks: i16,
    name: &str,
    index: i32,
    records: Option<Bytes>,
) -> PartitionProduceResponse {
    let request = produce(acks, vec![topic_data(9, name, Uuid::nil(), vec![(index, records)])]);
    let mut response = client.ask(9, &request).await;
    response.responses.remove(0).partition_responses.remove(0)
}

#[test]
fn records_of_every_version_are_fetched_in_every_version() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 6, &[]).await;
        let id = node.image().topic("t").unwrap().id.0;
        let shards: std::collections::BTreeSet<u16> =
            node.image().topic("t").unwrap().partitions.iter().map(|p| p.shard).collect();
        assert_eq!(shards.len(), SHARDS);
        let mut client = node.connect().await;
        for version in 3..=13 {
            let value = format!("v{version}");
            let parts = (0..6).map(|p| (p, Some(batch(&[&value, "more"])))).collect();
            let response = client.ask(version, &produce(-1, vec![topic_data(version, "t", id, parts)])).await;
            assert_eq!(response.responses.len(), 1);
            let expected = i64::from(version - 3) * 2;
            for (p, partition) in response.responses[0].partition_responses.iter().enumerate() {
                assert_eq!((partition.index, partition.error_code), (p as i32, 0));
                assert_eq!((partition.base_offset, partition.log_append_time_ms), (expected, -1));
            }
        }
        let all: Vec<String> = (3..=13).flat_map(|v| [format!("v{v}"), "more".into()]).collect();
        for version in 4..=17 {
            let partition = |p| FetchPartition::default().with_partition(p).with_partition_max_bytes(1 << 20);
            let topic = FetchTopic::default().with_partitions((0..6).map(partition).collect());
            let topic = if version >= 13 { topic.with_topic_id(id) } else { topic.with_topic(text("t").into()) };
            let request = FetchRequest::default().with_max_bytes(1 << 24).with_min_bytes(1).with_topics(vec![topic]);
            let response = client.ask(version, &request).await;
            let topic = &response.responses[0];
            assert_eq!((response.error_code, topic.partitions.len()), (0, 6), "version {version}");
            for partition in &topic.partitions {
                assert_eq!((partition.error_code, partition.high_watermark), (0, 22));
                assert_eq!(values(partition.records.as_ref().unwrap()), all);
            }
        }
    });
}

#[test]
fn requests_of_one_connection_stay_in_order_on_all_shards() {
    for seed in 0..10 {
        let node = Node::start(seed, &[]);
        node.world.block_on(async {
            node.create("t", 3, &[]).await;
            let mut client = node.connect().await;
            for i in 0..60 {
                let value = i.to_string();
                let parts = vec![(i % 3, Some(batch(&[&value])))];
                client.send(9, &produce(1, vec![topic_data(9, "t", Uuid::nil(), parts)])).await;
            }
            for i in 0..60 {
                let (id, response) = client.receive::<ProduceRequest>(9).await.unwrap();
                let partition = &response.responses[0].partition_responses[0];
                assert_eq!((id, partition.error_code), (i + 1, 0));
                assert_eq!((partition.index, partition.base_offset), (i % 3, i64::from(i / 3)), "seed {seed}");
            }
        });
    }
}

#[test]
fn large_and_small_batches_are_stored_unchanged() {
    let node = Node::start(3, &[]);
    node.world.block_on(async {
        node.create("t", 3, &[]).await;
        let mut client = node.connect().await;
        let large = "x".repeat(300_000);
        for round in 0..4 {
            let parts = (0..3).map(|p| (p, Some(batch(&[if (p + round) % 2 == 0 { "small" } else { &large }]))));
            let request = produce(-1, vec![topic_data(9, "t", Uuid::nil(), parts.collect())]);
            let response = client.ask(9, &request).await;
            for partition in &response.responses[0].partition_responses {
                assert_eq!((partition.error_code, partition.base_offset), (0, i64::from(round)));
            }
        }
        let partition = |p| FetchPartition::default().with_partition(p).with_partition_max_bytes(1 << 20);
        let topic = FetchTopic::default().with_topic(text("t").into());
        let topics = vec![topic.with_partitions((0..3).map(partition).collect())];
        let request = FetchRequest::default().with_max_bytes(1 << 24).with_min_bytes(1).with_topics(topics);
        let response = client.ask(12, &request).await;
        for partition in &response.responses[0].partitions {
            let lens: Vec<usize> = values(partition.records.as_ref().unwrap()).iter().map(String::len).collect();
            let odd = if partition.partition_index % 2 == 0 { 0 } else { 1 };
            let expected = (0..4).map(|round| if (round + odd) % 2 == 0 { 5 } else { 300_000 });
            assert_eq!(lens, expected.collect::<Vec<_>>());
        }
    });
}

#[test]
fn invalid_requests_are_refused() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 3, &[]).await;
        // More than the number of replicas. As in Kafka, all existing replicas are then enough.
        node.create("strict", 1, &[("min.insync.replicas", "2")]).await;
        let mut client = node.connect().await;
        let good = || Some(batch(&["v"]));
        let two = [batch(&["v"]), batch(&["w"])].concat();
        let mut bad_crc = batch(&["v"]).to_vec();
        bad_crc[20] ^= 1;
        let mut transactional = batch(&["v"]).to_vec();
        transactional[22] |= 0x10;
        let cut = batch(&["v"]);
        // A batch with changed bytes and a valid checksum.
        let with = |at: usize, bytes: &[u8]| {
            let mut batch = batch(&["v"]).to_vec();
            batch[at..at + bytes.len()].copy_from_slice(bytes);
            if at == 23 {
                batch[57..61].copy_from_slice(&[0, 0, 0, 2]);
            }
            let crc = crc32c::crc32c(&batch[21..]);
            batch[17..21].copy_from_slice(&crc.to_be_bytes());
            Some(Bytes::from(batch))
        };
        let cases: Vec<(i16, &str, i32, Option<Bytes>, ErrorCode)> = vec![
            (7, "t", 0, good(), ErrorCode::InvalidRequiredAcks),
            (1, "t", 0, None, ErrorCode::InvalidRecord),
            (1, "t", 0, Some(Bytes::new()), ErrorCode::InvalidRecord),
            (1, "t", 0, Some(two.into()), ErrorCode::InvalidRecord),
            (1, "t", 0, Some(cut.slice(..cut.len() - 1)), ErrorCode::InvalidRecord),
            (1, "t", 1, Some(bad_crc.clone().into()), ErrorCode::CorruptMessage),
            (1, "t", 2, Some(transactional.into()), ErrorCode::TransactionalIdAuthorizationFailed),
            (1, "t", 3, good(), ErrorCode::UnknownTopicOrPartition),
            (1, "t", -1, good(), ErrorCode::UnknownTopicOrPartition),
            (1, "none", 0, good(), ErrorCode::UnknownTopicOrPartition),
            (-1, "strict", 0, good(), ErrorCode::None),
            (1, "t", 0, good(), ErrorCode::None),
            (7, "none", 0, good(), ErrorCode::UnknownTopicOrPartition),
            (7, "t", 0, None, ErrorCode::InvalidRecord),
            (1, "t", 0, with(16, &[1]), ErrorCode::InvalidRecord),
            (1, "t", 0, with(16, &[3]), ErrorCode::CorruptMessage),
            (1, "t", 0, with(7, &[1]), ErrorCode::InvalidRecord),
            (1, "t", 0, with(8, &[0, 0, 0, 13]), ErrorCode::CorruptMessage),
            // The header announces two records, but there is one.
            (1, "t", 0, with(23, &[0, 0, 0, 1]), ErrorCode::InvalidRecord),
        ];
        for (acks, name, index, records, expected) in cases {
            let partition = produce_one(&mut client, acks, name, index, records).await;
            assert_eq!(partition.error_code, expected.code(), "{name}-{index}: {partition:?}");
            let offset = if expected.is_error() { -1 } else { 0 };
            assert_eq!((partition.index, partition.base_offset), (index, offset));
        }
        let by_id = topic_data(13, "", Uuid::from_u128(77), vec![(0, good())]);
        let response = client.ask(13, &produce(1, vec![by_id])).await;
        assert_eq!(response.responses[0].topic_id, Uuid::from_u128(77));
        assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::UnknownTopicId.code());
        let topics = vec![topic_data(9, "t", Uuid::nil(), vec![(0, good())])];
        let request = produce(1, topics).with_transactional_id(Some(text("tx").into()));
        let response = client.ask(9, &request).await;
        assert_eq!(
            response.responses[0].partition_responses[0].error_code,
            ErrorCode::None.code(),
            "the batch is not part of a transaction"
        );
        // With acks=0 there is no response, and an error closes the connection.
        let zero = |records: Bytes| produce(0, vec![topic_data(9, "t", Uuid::nil(), vec![(0, Some(records))])]);
        client.send(9, &zero(batch(&["silent"]))).await;
        assert_eq!(produce_one(&mut client, 1, "t", 0, good()).await.base_offset, 3);
        client.send(9, &zero(bad_crc.into())).await;
        assert!(client.receive_frame().await.is_none());
    });
}

/// Otherwise a client that sends faster than the disk writes would fill the memory.
#[test]
fn records_without_a_response_wait_for_the_disk_too() {
    const SENT: i64 = 1_000;
    let node = Node::start(5, &[]);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let id = node.image().topic("t").unwrap().partition_id(0);
        let mut client = node.connect().await;
        node.node.disk_faults(|faults| faults.stuck(DiskOp::Write, "journal"));
        let request = produce(0, vec![topic_data(9, "t", Uuid::nil(), vec![(0, Some(batch(&["v"])))])]);
        let sending = async {
            for _ in 0..SENT {
                client.send(9, &request).await;
            }
        };
        let watching = async {
            node.runtime().sleep(Duration::from_secs(5)).await;
            let taken = node.end_offsets(id).expect("loaded").log_end;
            assert!((1..SENT).contains(&taken.0), "{taken} records are in memory");
            node.node.disk_faults(|faults| faults.clear());
        };
        join(sending, watching).await;
        assert_eq!(produce_one(&mut client, 1, "t", 0, Some(batch(&["last"]))).await.base_offset, SENT);
    });
}

#[test]
fn zstd_is_refused_before_version_7() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 1, &[]).await;
        let mut client = node.connect().await;
        let mut zstd = BatchBuilder::default().compression(Compression::Zstd);
        let zstd: Bytes = zstd.push(1000, None, Some(b"v")).build(Offset(0), LeaderEpoch(-1)).into();
        for version in 3..=9 {
            let topics = vec![topic_data(version, "t", Uuid::nil(), vec![(0, Some(zstd.clone()))])];
            let response = client.ask(version, &produce(1, topics)).await;
            let expected = if version < 7 { ErrorCode::UnsupportedCompressionType } else { ErrorCode::None };
            assert_eq!(response.responses[0].partition_responses[0].error_code, expected.code(), "version {version}");
        }
    });
}

#[test]
fn a_transactional_batch_without_transactional_id_refuses_the_whole_request() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 3, &[]).await;
        let mut client = node.connect().await;
        let mut transactional = batch(&["v"]).to_vec();
        transactional[22] |= 0x10;
        let parts = vec![(0, Some(batch(&["v"]))), (1, Some(transactional.into())), (9, None)];
        let response = client.ask(9, &produce(1, vec![topic_data(9, "t", Uuid::nil(), parts)])).await;
        let codes: Vec<i16> = response.responses[0].partition_responses.iter().map(|p| p.error_code).collect();
        assert_eq!(codes, [ErrorCode::TransactionalIdAuthorizationFailed.code(); 3]);
        assert_eq!(produce_one(&mut client, 1, "t", 0, Some(batch(&["v"]))).await.base_offset, 0);
    });
}

#[test]
fn the_response_to_a_duplicate_has_the_time_of_the_original() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("own", 1, &[]).await;
        node.create("stamped", 1, &[("message.timestamp.type", "LogAppendTime")]).await;
        let mut client = node.connect().await;
        let send = || Some(produced_batch(&["a", "b"], 9, 0, 0));
        let first = produce_one(&mut client, 1, "stamped", 0, send()).await;
        assert_eq!(produce_one(&mut client, 1, "own", 0, send()).await.log_append_time_ms, -1);
        node.runtime().sleep(Duration::from_secs(5)).await;
        let again = produce_one(&mut client, 1, "stamped", 0, send()).await;
        assert!(first.log_append_time_ms > 0);
        assert_eq!((again.base_offset, again.log_append_time_ms), (0, first.log_append_time_ms));
        assert_eq!(produce_one(&mut client, 1, "own", 0, send()).await.log_append_time_ms, 1001, "as in Kafka");
    });
}

#[test]
fn duplicates_get_their_first_offset_and_gaps_are_refused() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 3, &[]).await;
        let mut client = node.connect().await;
        for p in 0..3 {
            let send = |sequence| Some(produced_batch(&["a", "b"], 9, 0, sequence));
            for (sequence, error, offset) in
                [(0, 0, 0), (2, 0, 2), (0, 0, 0), (2, 0, 2), (9, 6, -1), (9, 45, -1), (4, 0, 4)]
            {
                let partition = produce_one(&mut client, -1, "t", p, send(sequence)).await;
                assert_eq!((partition.error_code, partition.base_offset), (error, offset), "sequence {sequence}");
            }
        }
    });
}

/// Otherwise a quiet partition would keep the records of a busy one in memory, which no limit counts.
#[test]
fn a_batch_does_not_keep_a_much_larger_request_in_memory() {
    let node = Node::start(1, &[]);
    node.world.block_on(async {
        node.create("t", 2, &[]).await;
        let (large, small) = (batch(&[&"x".repeat(100_000)]), batch(&[&"y".repeat(9_000)]));
        let parts = vec![(0, Some(large)), (1, Some(small.clone()))];
        let response = node.connect().await.ask(9, &produce(-1, vec![topic_data(9, "t", Uuid::nil(), parts)])).await;
        assert!(response.responses[0].partition_responses.iter().all(|partition| partition.error_code == 0));
        let copied: u64 = node.handlers.borrow().iter().map(|of| of.shard().meters.batch_copied_bytes.get()).sum();
        assert_eq!(copied, small.len() as u64);
    });
}
