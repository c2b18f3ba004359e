//! Produce requests and responses, versions 3 to 13. The records of each partition are split off the frame without a copy.
//!
//! ```text
//! frame   [header][transactional id, acks, timeout]{topic{partition [records……]}{partition [records…]}}
//! after parsing                                              ^ a BytesMut of their own, in the frame's memory
//! ```

use super::current_leader::{NodeEndpoint, put_current_leader, put_node_endpoints};
use super::frame::{Request, ResponseFrame, begin_response, finish_response};
use super::schema::ELEMENTS_MAX;
use super::wire::{DecodeError, Reader, put_length, put_no_tags, put_nullable_string, put_string};
use crate::error_code::ErrorCode;
use crate::ids::TopicId;
use bytes::{Buf, BufMut, BytesMut};
use smallvec::SmallVec;
use std::ops::Range;

/// A Produce request.
#[derive(Debug, Default, PartialEq)]
pub struct ProduceRequest {
    /// The transactional id, if the producer has one.
    pub transactional_id: Option<String>,
    /// `acks`: 0, 1, or -1 for all in-sync replicas. The handler refuses other values.
    pub acks: i16,
    /// Time in milliseconds that the client allows for replication.
    pub timeout_ms: i32,
    /// The topics.
    pub topics: Vec<ProduceTopic>,
}

/// Records for one topic.
#[derive(Debug, Default, PartialEq)]
pub struct ProduceTopic {
    /// The topic's name, up to version 12.
    pub name: String,
    /// The topic's id, from version 13 on.
    pub id: TopicId,
    /// The topic's partitions.
    pub partitions: SmallVec<ProducePartition, 1>,
}

/// Records for one partition.
#[derive(Debug, Default, PartialEq)]
pub struct ProducePartition {
    /// The partition's index.
    pub index: i32,
    /// The record batches, not validated yet. They can be changed in place: no other buffer covers this part of the frame's
    /// memory.
    pub records: Option<BytesMut>,
}

/// Decodes the body of a Produce request.
///
/// # Errors
/// A body that does not follow the version's schema.
pub fn parse(request: &Request, mut body: BytesMut) -> Result<ProduceRequest, DecodeError> {
    let version = request.header.api_version;
    let (mut produce, ranges) = skeleton(&mut Reader::new(&body), version, request.api.flexible(version))?;
    // Split the records off from front to back.
    let mut ranges = ranges.into_iter();
    let mut consumed = 0;
    for partition in produce.topics.iter_mut().flat_map(|t| &mut t.partitions) {
        let range = ranges.next().expect("one range for each partition");
        partition.records = range.map(|range| {
            body.advance(range.start - consumed);
            consumed = range.end;
            body.split_to(range.len())
        });
    }
    Ok(produce)
}

type RecordRanges = SmallVec<Option<Range<usize>>, 1>;

/// Reads the request without its records, and finds the position of the records of each partition.
fn skeleton(
    reader: &mut Reader<'_>,
    version: i16,
    flexible: bool,
) -> Result<(ProduceRequest, RecordRanges), DecodeError> {
    let transactional_id = reader.nullable_string(flexible, "transactional_id")?.map(str::to_owned);
    let acks = reader.i16("acks")?;
    let timeout_ms = reader.i32("timeout_ms")?;
    let mut ranges = RecordRanges::new();
    // As in other requests: each element takes more memory here than in the frame.
    let mut elements_left = ELEMENTS_MAX;
    let mut limited = |count: usize| {
        elements_left = elements_left.checked_sub(count).ok_or(DecodeError::Elements { max: ELEMENTS_MAX })?;
        Ok::<_, DecodeError>(count)
    };
    let topic_count = limited(reader.array(flexible, "topic_data")?)?;
    let mut topics = Vec::with_capacity(topic_count);
    for _ in 0..topic_count {
        let mut topic = ProduceTopic::default();
        if version >= 13 {
            topic.id = TopicId(reader.uuid("topic_id")?);
        } else {
            topic.name = reader.string(flexible, "topic name")?.to_owned();
        }
        let partition_count = limited(reader.array(flexible, "partition_data")?)?;
        topic.partitions.reserve(partition_count);
        ranges.reserve(partition_count);
        for _ in 0..partition_count {
            topic.partitions.push(ProducePartition { index: reader.i32("partition index")?, records: None });
            ranges.push(reader.nullable_bytes(flexible, "records")?);
            reader.skip_tags(flexible)?;
        }
        reader.skip_tags(flexible)?;
        topics.push(topic);
    }
    reader.skip_tags(flexible)?;
    Ok((ProduceRequest { transactional_id, acks, timeout_ms, topics }, ranges))
}

/// The response for one topic.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicOutcome {
    /// The name from the request.
    pub name: String,
    /// The id from the request.
    pub id: TopicId,
    /// The partitions in the order of the request.
    pub partitions: Vec<PartitionOutcome>,
}

/// The response for one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct PartitionOutcome {
    /// The partition's index.
    pub index: i32,
    /// The error, or `None`.
    pub error: ErrorCode,
    /// The offset of the first appended record; -1 with an error.
    pub base_offset: i64,
    /// The log append time for topics with `message.timestamp.type=LogAppendTime`, else -1.
    pub log_append_time_ms: i64,
    /// The log start offset; -1 if unknown.
    pub log_start_offset: i64,
    /// Index in the batch and error message of each faulty record (from version 8 on).
    pub record_errors: Vec<(i32, String)>,
    /// The error in words (from version 8 on).
    pub error_message: Option<String>,
    /// The leader's broker id and epoch, for errors that a wrong leader causes (from version 10 on).
    pub current_leader: Option<(i32, i32)>,
}

impl PartitionOutcome {
    /// Creates a response that carries only an error.
    pub fn error(index: i32, error: ErrorCode, message: impl Into<Option<String>>) -> Self {
        Self {
            index,
            error,
            base_offset: -1,
            log_append_time_ms: -1,
            log_start_offset: -1,
            record_errors: Vec::new(),
            error_message: message.into(),
            current_leader: None,
        }
    }
}

/// The first version with the leaders of partitions and their addresses.
pub const CURRENT_LEADERS: i16 = 10;

/// Encodes the response to `request`. `leaders` are the brokers that partitions name as their current leaders, from
/// version 10 on.
pub fn encode(request: &Request, topics: &[TopicOutcome], leaders: &[NodeEndpoint]) -> ResponseFrame {
    let (version, flexible) = (request.response_version(), request.flexible());
    let partitions: usize = topics.iter().map(|t| t.partitions.len()).sum();
    let capacity = 16 + topics.iter().map(|t| 24 + t.name.len()).sum::<usize>() + partitions * 40;
    let mut buf = begin_response(request.api, version, request.header.correlation_id, capacity);
    put_length(&mut buf, flexible, topics.len());
    for topic in topics {
        if version >= 13 {
            buf.put_slice(topic.id.0.as_bytes());
        } else {
            put_string(&mut buf, flexible, &topic.name);
        }
        put_length(&mut buf, flexible, topic.partitions.len());
        for partition in &topic.partitions {
            put_partition(&mut buf, version, flexible, partition);
        }
        put_no_tags(&mut buf, flexible);
    }
    buf.put_i32(0); // throttle time
    if version >= CURRENT_LEADERS {
        put_node_endpoints(&mut buf, leaders);
    } else {
        put_no_tags(&mut buf, flexible);
    }
    finish_response(&mut buf, 0);
    ResponseFrame::single(buf.freeze())
}

fn put_partition(buf: &mut BytesMut, version: i16, flexible: bool, partition: &PartitionOutcome) {
    buf.put_i32(partition.index);
    buf.put_i16(partition.error.code());
    buf.put_i64(partition.base_offset);
    buf.put_i64(partition.log_append_time_ms);
    if version >= 5 {
        buf.put_i64(partition.log_start_offset);
    }
    if version >= 8 {
        put_length(buf, flexible, partition.record_errors.len());
        for (index, message) in &partition.record_errors {
            buf.put_i32(*index);
            put_string(buf, flexible, message);
            put_no_tags(buf, flexible);
        }
        put_nullable_string(buf, flexible, partition.error_message.as_deref());
    }
    if version >= CURRENT_LEADERS {
        put_current_leader(buf, 0, partition.current_leader);
    } else {
        put_no_tags(buf, flexible);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::api_versions::{Api, ApiKey};
    use crate::protocol::codec::{self, text};
    use crate::protocol::frame::RequestHeader;
    use bytes::Bytes;
    use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
    use kafka_protocol::messages::produce_response::{
        BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint as CodecEndpoint, PartitionProduceResponse,
        TopicProduceResponse,
    };
    use kafka_protocol::messages::{ProduceRequest as CodecRequest, ProduceResponse};
    use kafka_protocol::protocol::Encodable;
    use proptest::prelude::*;
    use uuid::Uuid;

    fn request(version: i16) -> Request {
        let header = RequestHeader { api_key: 0, api_version: version, correlation_id: 3, client_id: None };
        Request { api: Api::of(ApiKey::Produce), header, fallback: false }
    }

    fn generated(version: i16) -> impl Strategy<Value = CodecRequest> {
        let records = proptest::option::of(proptest::collection::vec(any::<u8>(), 0..300));
        let tags = proptest::collection::btree_map(0..5i32, proptest::collection::vec(any::<u8>(), 0..4), 0..2);
        let partition = (any::<i32>(), records, tags);
        let topic = ("[a-z]{0,12}", any::<u128>(), proptest::collection::vec(partition, 0..4));
        let parts =
            (proptest::option::of("[a-z]{0,5}"), any::<i16>(), any::<i32>(), proptest::collection::vec(topic, 0..4));
        parts.prop_map(move |(transactional_id, acks, timeout_ms, topics)| {
            CodecRequest::default()
                .with_transactional_id(transactional_id.map(|id| text(&id).into()))
                .with_acks(acks)
                .with_timeout_ms(timeout_ms)
                .with_topic_data(topics.into_iter().map(|t| codec_topic(version, t)).collect())
        })
    }

    type Tags = std::collections::BTreeMap<i32, Vec<u8>>;
    type GeneratedTopic = (String, u128, Vec<(i32, Option<Vec<u8>>, Tags)>);

    fn codec_topic(version: i16, (name, id, partitions): GeneratedTopic) -> TopicProduceData {
        let topic = TopicProduceData::default().with_partition_data(
            partitions
                .into_iter()
                .map(|(index, records, tags)| {
                    let data = PartitionProduceData::default().with_index(index).with_records(records.map(Bytes::from));
                    if version < 9 {
                        return data;
                    }
                    data.with_unknown_tagged_fields(tags.into_iter().map(|(k, v)| (k, Bytes::from(v))).collect())
                })
                .collect(),
        );
        if version >= 13 { topic.with_topic_id(Uuid::from_u128(id)) } else { topic.with_name(text(&name).into()) }
    }

    fn same(ours: &ProduceRequest, codec: &CodecRequest) {
        assert_eq!(ours.transactional_id.as_deref(), codec.transactional_id.as_ref().map(|id| id.0.as_str()));
        assert_eq!((ours.acks, ours.timeout_ms), (codec.acks, codec.timeout_ms));
        assert_eq!(ours.topics.len(), codec.topic_data.len());
        for (topic, codec) in ours.topics.iter().zip(&codec.topic_data) {
            assert_eq!((topic.name.as_str(), topic.id.0), (codec.name.0.as_str(), codec.topic_id));
            let ours: Vec<_> = topic.partitions.iter().map(|p| (p.index, p.records.as_deref())).collect();
            let codec: Vec<_> = codec.partition_data.iter().map(|p| (p.index, p.records.as_deref())).collect();
            assert_eq!(ours, codec);
        }
    }

    proptest! {
        #[test]
        fn parsed_requests_match_the_codec(
            (version, codec) in (3i16..=13).prop_flat_map(|v| (Just(v), generated(v))),
        ) {
            let mut body = BytesMut::new();
            codec.encode(&mut body, version).unwrap();
            same(&parse(&request(version), body.clone()).unwrap(), &codec);
            let decoded: CodecRequest = codec::decode(&request(version), body.freeze()).unwrap();
            prop_assert_eq!(decoded, codec);
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(version in 3i16..=13, bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let _ = parse(&request(version), BytesMut::from(&bytes[..]));
        }

        #[test]
        fn a_truncated_body_is_an_error((version, codec, cut) in (3i16..=13).prop_flat_map(|v| (Just(v), generated(v), any::<u16>()))) {
            let mut body = BytesMut::new();
            codec.encode(&mut body, version).unwrap();
            body.truncate(usize::from(cut) % body.len());
            prop_assert!(parse(&request(version), body).is_err());
        }
    }

    #[test]
    fn very_many_partitions_are_refused() {
        let parsed = |partitions: usize| {
            let mut body = BytesMut::new();
            body.put_slice(&[0xff, 0xff, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0]);
            body.put_u32(u32::try_from(partitions).unwrap());
            // Each has the index -1, and no records.
            body.put_bytes(0xff, 8 * partitions);
            parse(&request(3), body).map(|produce| produce.topics[0].partitions.len())
        };
        assert_eq!(parsed(ELEMENTS_MAX - 1), Ok(ELEMENTS_MAX - 1));
        assert_eq!(parsed(ELEMENTS_MAX), Err(DecodeError::Elements { max: ELEMENTS_MAX }), "the topic counts, too");
    }

    #[test]
    fn records_are_writable_parts_of_the_frame() {
        let codec = CodecRequest::default().with_topic_data(vec![codec_topic(
            9,
            ("t".into(), 0, vec![(0, Some(vec![1; 100]), Tags::new()), (1, Some(vec![2; 50]), Tags::new())]),
        )]);
        let mut body = BytesMut::new();
        codec.encode(&mut body, 9).unwrap();
        let memory = body.as_ptr_range();
        let mut produce = parse(&request(9), body).unwrap();
        for partition in &mut produce.topics[0].partitions {
            let records = partition.records.as_mut().unwrap();
            assert!(memory.contains(&records.as_ptr()), "copied");
            records[0] = 9;
        }
    }

    #[test]
    fn responses_match_the_codec_in_every_version() {
        let ok = PartitionOutcome {
            base_offset: 42,
            log_append_time_ms: 5,
            log_start_offset: 3,
            ..PartitionOutcome::error(7, ErrorCode::None, None)
        };
        let mut bad = PartitionOutcome::error(8, ErrorCode::InvalidRecord, Some("no key".to_owned()));
        bad.record_errors.push((2, "record 2 has no key".to_owned()));
        let mut elsewhere = PartitionOutcome::error(9, ErrorCode::NotLeaderOrFollower, None);
        elsewhere.current_leader = Some((2, 5));
        let leader = NodeEndpoint { id: 2, host: "b".to_owned(), port: 9092, rack: None };
        for version in 3..=13 {
            let (name, id) = if version >= 13 { ("", 9) } else { ("orders", 0) };
            let id = TopicId(Uuid::from_u128(id));
            let partitions = vec![ok.clone(), bad.clone(), elsewhere.clone()];
            let outcome = TopicOutcome { name: name.to_owned(), id, partitions };
            let codec_partition = |p: &PartitionOutcome| {
                let response = PartitionProduceResponse::default()
                    .with_index(p.index)
                    .with_error_code(p.error.code())
                    .with_base_offset(p.base_offset)
                    .with_log_append_time_ms(p.log_append_time_ms);
                let response = if version >= 5 { response.with_log_start_offset(p.log_start_offset) } else { response };
                if version < 8 {
                    return response;
                }
                let errors = p.record_errors.iter().map(|(index, message)| {
                    BatchIndexAndErrorMessage::default()
                        .with_batch_index(*index)
                        .with_batch_index_error_message(Some(text(message)))
                });
                let response = response.with_record_errors(errors.collect());
                let response = response.with_error_message(p.error_message.as_deref().map(text));
                match p.current_leader.filter(|_| version >= CURRENT_LEADERS) {
                    Some((id, epoch)) => response.with_current_leader(
                        LeaderIdAndEpoch::default().with_leader_id(id.into()).with_leader_epoch(epoch),
                    ),
                    None => response,
                }
            };
            let topic = TopicProduceResponse::default()
                .with_name(text(name).into())
                .with_topic_id(id.0)
                .with_partition_responses(outcome.partitions.iter().map(codec_partition).collect());
            let mut response = ProduceResponse::default().with_responses(vec![topic]);
            if version >= CURRENT_LEADERS {
                let endpoint = CodecEndpoint::default().with_node_id(2.into()).with_host(text("b")).with_port(9092);
                response = response.with_node_endpoints(vec![endpoint]);
            }
            let codec = codec::encode(&request(version), &response);
            let ours = encode(&request(version), &[outcome], std::slice::from_ref(&leader));
            assert_eq!(ours.parts, codec.parts, "version {version}");
        }
    }
}
