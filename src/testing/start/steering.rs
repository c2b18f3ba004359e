//! Steering: the broker moves a client's connection to the core of its partition while requests are in flight.

use super::{Node, directory};
use bytes::{BufMut, Bytes, BytesMut};
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::batch::BatchBuilder;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ApiKey, ProduceRequest, ProduceResponse, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use std::collections::VecDeque;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant, SystemTime};

const VERSION: i16 = 9;
/// Requests in flight.
const REQUESTS_IN_FLIGHT: usize = 5;
/// After this many requests to one partition, the broker moves the connection, whatever it did before.
const REQUESTS_MIN: i64 = 1500;
/// After this time, a connection may move again.
const TIME_MIN: Duration = Duration::from_millis(250);

pub(super) fn request(id: i32, partition: i32, value: &str) -> Bytes {
    let mut batch = BatchBuilder::default();
    // Retention would delete older records while a slow machine is still running the test.
    let now_ms = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).expect("after 1970").as_millis() as i64;
    batch.push(now_ms, None, Some(value.as_bytes()));
    let batch = batch.build(Offset(0), LeaderEpoch(-1)).into();
    let partition = PartitionProduceData::default().with_index(partition).with_records(Some(batch));
    let topic = TopicProduceData::default().with_name(StrBytes::from_static_str("t").into());
    let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000);
    let request = request.with_topic_data(vec![topic.with_partition_data(vec![partition])]);
    let header = RequestHeader::default().with_request_api_key(ApiKey::Produce as i16);
    let header = header.with_request_api_version(VERSION).with_correlation_id(id);
    let mut frame = BytesMut::new();
    frame.put_i32(0);
    header.encode(&mut frame, ApiKey::Produce.request_header_version(VERSION)).expect("a header");
    request.encode(&mut frame, VERSION).expect("a request");
    let size = frame.len() as u32 - 4;
    frame[..4].copy_from_slice(&size.to_be_bytes());
    frame.freeze()
}

/// Reads the next answer. Returns its correlation id, error code and base offset.
pub(super) fn answer(stream: &mut TcpStream) -> (i32, i16, i64) {
    let mut size = [0; 4];
    stream.read_exact(&mut size).expect("an answer");
    let mut frame = vec![0; u32::from_be_bytes(size) as usize];
    stream.read_exact(&mut frame).expect("a complete answer");
    let mut frame = Bytes::from(frame);
    let header =
        ResponseHeader::decode(&mut frame, ApiKey::Produce.response_header_version(VERSION)).expect("a header");
    let response = ProduceResponse::decode(&mut frame, VERSION).expect("a response");
    let partition = &response.responses[0].partition_responses[0];
    (header.correlation_id, partition.error_code, partition.base_offset)
}

/// Returns the number of connections that each shard moved to another core, from its last log line.
fn moves(log: &str) -> Vec<u64> {
    let after = log.split("moved to another core: ").skip(1);
    after.map(|rest| rest.split(',').next().and_then(|n| n.parse().ok()).expect("a number")).collect()
}

#[test]
fn a_connection_moves_to_the_core_of_its_partition() {
    for steering in ["on", "off"] {
        let dir = directory();
        let node = Node::start(dir.path(), &["coreline.cores=2", &format!("coreline.steering={steering}")]);
        node.ok(&["topic", "create", "t", "--partitions", "2"], "");
        let mut stream = TcpStream::connect(&node.address).expect("the node listens");
        stream.set_nodelay(true).expect("a socket");
        let mut next_id = 0;
        // Whichever core accepted the connection, one of the partitions is on the other core.
        for partition in [0, 1] {
            let begun = Instant::now();
            let mut in_flight = VecDeque::new();
            let (mut sent, mut offset) = (0, 0);
            while sent < REQUESTS_MIN || begun.elapsed() < TIME_MIN || !in_flight.is_empty() {
                let more = sent < REQUESTS_MIN || begun.elapsed() < TIME_MIN;
                if more && in_flight.len() < REQUESTS_IN_FLIGHT {
                    // Send two pieces: when the connection moves, the broker may have read only a part of a request.
                    let frame = request(next_id, partition, &format!("value {next_id}"));
                    let (first, second) = frame.split_at(frame.len() / 2);
                    stream.write_all(first).expect("sent");
                    stream.write_all(second).expect("sent");
                    in_flight.push_back(next_id);
                    (next_id, sent) = (next_id + 1, sent + 1);
                    continue;
                }
                let expected = (in_flight.pop_front().expect("a request in flight"), 0, offset);
                assert_eq!(answer(&mut stream), expected, "partition {partition}");
                offset += 1;
            }
        }
        let values = node.values("t").len();
        assert_eq!(values as i32, next_id);
        let log = node.log.clone();
        node.stop();
        let log = std::fs::read_to_string(log).expect("the node's log");
        match steering {
            "off" => assert_eq!(moves(&log), [0u64; 0], "{log}"),
            _ => assert!(moves(&log).len() == 2 && moves(&log).iter().sum::<u64>() >= 1, "{log}"),
        }
    }
}
