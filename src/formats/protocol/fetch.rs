//! Fetch responses, versions 4 to 18. Records are passed on as they are in the log, without a copy.
//!
//! ```text
//! parts   [size, header, topic, partition 0 …, length of records] [records] [records] [partition 1 …, length] [records] [tags]
//!         one small buffer, split where records belong             ^ memory of the log
//! ```

use super::current_leader::{NodeEndpoint, put_current_leader, put_node_endpoints};
use super::frame::{Request, ResponseFrame, begin_response, finish_response, insert_records};
use super::wire::{put_length, put_no_tags, put_string};
use crate::error_code::ErrorCode;
use crate::ids::TopicId;
use bytes::{BufMut, Bytes, BytesMut};

/// The response for one topic.
#[derive(Clone, Debug, Default)]
pub struct FetchedTopic {
    /// The topic's name, up to version 12.
    pub name: String,
    /// The topic's id, from version 13 on.
    pub id: TopicId,
    /// The topic's partitions.
    pub partitions: Vec<FetchedPartition>,
}

/// The response for one partition.
#[derive(Clone, Debug)]
pub struct FetchedPartition {
    /// The partition's index.
    pub index: i32,
    /// The error, or `None`.
    pub error: ErrorCode,
    /// The high watermark; -1 if unknown.
    pub high_watermark: i64,
    /// The last stable offset; -1 if unknown.
    pub last_stable_offset: i64,
    /// The log start offset; -1 if unknown.
    pub log_start_offset: i64,
    /// Aborted transactions as (producer id, first offset). `None` if the consumer reads uncommitted records.
    pub aborted: Option<Vec<(i64, i64)>>,
    /// The broker id of the follower that the consumer should read from (from version 11 on).
    pub preferred_replica: Option<i32>,
    /// The leader's broker id and epoch, for errors that a wrong leader causes (from version 12 on).
    pub current_leader: Option<(i32, i32)>,
    /// Complete batches, back to back.
    pub records: Vec<Bytes>,
}

impl FetchedPartition {
    /// Creates a response that carries only an error.
    pub fn error(index: i32, error: ErrorCode) -> Self {
        Self {
            index,
            error,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            aborted: Some(Vec::new()),
            preferred_replica: None,
            current_leader: None,
            records: Vec::new(),
        }
    }

    /// Returns the total size of the records in bytes.
    pub fn records_len(&self) -> usize {
        self.records.iter().map(Bytes::len).sum()
    }
}

/// The tag of a partition's leader.
const CURRENT_LEADER: u32 = 1;
/// The first version with the addresses of leaders.
pub const NODE_ENDPOINTS: i16 = 16;

/// Encodes the response to `request`; `error` is that of the whole response. `leaders` are the brokers that partitions
/// name as their current leaders, from version 16 on.
pub fn encode(
    request: &Request,
    error: ErrorCode,
    session_id: i32,
    topics: Vec<FetchedTopic>,
    leaders: &[NodeEndpoint],
) -> ResponseFrame {
    let mut encoder = Encoder::new(request, error, session_id, &topics);
    for topic in topics {
        encoder.begin_topic(&topic);
        topic.partitions.into_iter().for_each(|partition| encoder.partition(partition));
        encoder.end_topic();
    }
    encoder.finish(leaders)
}

/// The steps of [`encode`], for a caller that pauses in between.
#[derive(Debug)]
pub struct Encoder {
    version: i16,
    flexible: bool,
    /// The response without its records.
    buf: BytesMut,
    /// Pieces of records, each with the position in `buf` where it belongs.
    records: Vec<(usize, Bytes)>,
    records_len: usize,
}

impl Encoder {
    /// Begins the response with these topics.
    pub fn new(request: &Request, error: ErrorCode, session_id: i32, topics: &[FetchedTopic]) -> Self {
        let (version, flexible) = (request.response_version(), request.flexible());
        let partitions: usize = topics.iter().map(|t| t.partitions.len()).sum();
        let capacity = 32 + topics.iter().map(|t| 28 + t.name.len()).sum::<usize>() + partitions * 56;
        let mut buf = begin_response(request.api, version, request.header.correlation_id, capacity);
        buf.put_i32(0); // throttle time
        if version >= 7 {
            buf.put_i16(error.code());
            buf.put_i32(session_id);
        }
        put_length(&mut buf, flexible, topics.len());
        Self { version, flexible, buf, records: Vec::with_capacity(partitions), records_len: 0 }
    }

    /// Begins the next topic. Each of its partitions must follow.
    pub fn begin_topic(&mut self, topic: &FetchedTopic) {
        if self.version >= 13 {
            self.buf.put_slice(topic.id.0.as_bytes());
        } else {
            put_string(&mut self.buf, self.flexible, &topic.name);
        }
        put_length(&mut self.buf, self.flexible, topic.partitions.len());
    }

    /// Ends a topic after its last partition.
    pub fn end_topic(&mut self) {
        put_no_tags(&mut self.buf, self.flexible);
    }

    /// Adds the next partition.
    pub fn partition(&mut self, partition: FetchedPartition) {
        let len = partition.records_len();
        let buf = &mut self.buf;
        buf.put_i32(partition.index);
        buf.put_i16(partition.error.code());
        buf.put_i64(partition.high_watermark);
        buf.put_i64(partition.last_stable_offset);
        if self.version >= 5 {
            buf.put_i64(partition.log_start_offset);
        }
        put_aborted(buf, self.flexible, partition.aborted.as_deref());
        if self.version >= 11 {
            buf.put_i32(partition.preferred_replica.unwrap_or(-1));
        }
        put_length(buf, self.flexible, len);
        self.records_len += len;
        let at = buf.len();
        self.records.extend(partition.records.into_iter().filter(|r| !r.is_empty()).map(|r| (at, r)));
        if self.flexible {
            put_current_leader(&mut self.buf, CURRENT_LEADER, partition.current_leader);
        }
    }

    /// Ends the response after its last topic.
    pub fn finish(mut self, leaders: &[NodeEndpoint]) -> ResponseFrame {
        if self.version >= NODE_ENDPOINTS {
            put_node_endpoints(&mut self.buf, leaders);
        } else {
            put_no_tags(&mut self.buf, self.flexible);
        }
        finish_response(&mut self.buf, self.records_len);
        insert_records(self.buf, self.records)
    }
}

fn put_aborted(buf: &mut BytesMut, flexible: bool, aborted: Option<&[(i64, i64)]>) {
    let Some(aborted) = aborted else {
        return if flexible { buf.put_u8(0) } else { buf.put_i32(-1) };
    };
    put_length(buf, flexible, aborted.len());
    for (producer_id, first_offset) in aborted {
        buf.put_i64(*producer_id);
        buf.put_i64(*first_offset);
        put_no_tags(buf, flexible);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::api_versions::{Api, ApiKey};
    use crate::protocol::codec::{self, text};
    use crate::protocol::frame::RequestHeader;
    use kafka_protocol::messages::fetch_response::{
        AbortedTransaction, FetchableTopicResponse, LeaderIdAndEpoch, PartitionData,
    };
    use kafka_protocol::messages::{FetchResponse, fetch_response};
    use proptest::prelude::*;
    use uuid::Uuid;

    fn request(version: i16) -> Request {
        let header = RequestHeader { api_key: 1, api_version: version, correlation_id: 3, client_id: None };
        Request { api: Api::of(ApiKey::Fetch), header, fallback: false }
    }

    fn partition() -> impl Strategy<Value = FetchedPartition> {
        let error = prop_oneof![Just(ErrorCode::None), Just(ErrorCode::OffsetOutOfRange)];
        let aborted = proptest::option::of(proptest::collection::vec(any::<(i64, i64)>(), 0..3));
        let records =
            proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..200).prop_map(Bytes::from), 0..4);
        let brokers = (proptest::option::of(0..9i32), proptest::option::of((0..9i32, 0..9i32)));
        (any::<i32>(), error, any::<[i64; 3]>(), aborted, brokers, records).prop_map(
            |(index, error, offsets, aborted, (preferred_replica, current_leader), records)| FetchedPartition {
                index,
                error,
                high_watermark: offsets[0],
                last_stable_offset: offsets[1],
                log_start_offset: offsets[2],
                aborted,
                preferred_replica,
                current_leader,
                records,
            },
        )
    }

    fn topic() -> impl Strategy<Value = FetchedTopic> {
        ("[a-z]{1,9}", any::<u128>(), proptest::collection::vec(partition(), 0..5))
            .prop_map(|(name, id, partitions)| FetchedTopic { name, id: TopicId(Uuid::from_u128(id)), partitions })
    }

    fn codec_partition(version: i16, p: &FetchedPartition) -> PartitionData {
        let aborted = p.aborted.as_ref().map(|list| {
            let codec = |(producer, first): &(i64, i64)| {
                AbortedTransaction::default().with_producer_id((*producer).into()).with_first_offset(*first)
            };
            list.iter().map(codec).collect()
        });
        let data = PartitionData::default()
            .with_partition_index(p.index)
            .with_error_code(p.error.code())
            .with_high_watermark(p.high_watermark)
            .with_last_stable_offset(p.last_stable_offset)
            .with_aborted_transactions(aborted)
            .with_records(Some(p.records.concat().into()));
        let data = if version >= 5 { data.with_log_start_offset(p.log_start_offset) } else { data };
        let data = match p.preferred_replica {
            Some(id) if version >= 11 => data.with_preferred_read_replica(id.into()),
            _ => data,
        };
        match p.current_leader {
            Some((id, epoch)) if version >= 12 => {
                data.with_current_leader(LeaderIdAndEpoch::default().with_leader_id(id.into()).with_leader_epoch(epoch))
            }
            _ => data,
        }
    }

    fn leader(id: i32) -> NodeEndpoint {
        let rack = (id % 2 == 0).then(|| format!("rack {id}"));
        NodeEndpoint { id, host: format!("broker-{id}"), port: 9092, rack }
    }

    fn codec_leader(leader: &NodeEndpoint) -> fetch_response::NodeEndpoint {
        let endpoint =
            fetch_response::NodeEndpoint::default().with_node_id(leader.id.into()).with_host(text(&leader.host));
        endpoint.with_port(leader.port.into()).with_rack(leader.rack.as_deref().map(text))
    }

    fn codec_response(version: i16, session: i32, topics: &[FetchedTopic], leaders: &[NodeEndpoint]) -> FetchResponse {
        let topics = topics.iter().map(|t| {
            let partitions = t.partitions.iter().map(|p| codec_partition(version, p)).collect();
            let topic = FetchableTopicResponse::default().with_partitions(partitions);
            if version >= 13 { topic.with_topic_id(t.id.0) } else { topic.with_topic(text(&t.name).into()) }
        });
        let response = FetchResponse::default().with_responses(topics.collect());
        let response = if version >= 7 { response.with_session_id(session) } else { response };
        if version < NODE_ENDPOINTS {
            return response;
        }
        response.with_node_endpoints(leaders.iter().map(codec_leader).collect())
    }

    proptest! {
        #[test]
        fn responses_match_the_codec(
            version in 4i16..=18,
            session: i32,
            topics in proptest::collection::vec(topic(), 0..4),
            leaders in 0..3i32,
        ) {
            let leaders: Vec<NodeEndpoint> = (0..leaders).map(leader).collect();
            let codec = codec::encode(&request(version), &codec_response(version, session, &topics, &leaders));
            let ours = encode(&request(version), ErrorCode::None, session, topics, &leaders);
            prop_assert_eq!(Bytes::from(ours.parts.concat()), Bytes::from(codec.parts.concat()));
        }
    }

    #[test]
    fn record_bytes_are_not_copied() {
        let records = Bytes::from(vec![5; 1000]);
        let mut partition = FetchedPartition::error(0, ErrorCode::None);
        partition.records = vec![records.slice(..400), Bytes::new(), records.slice(400..)];
        let topic = FetchedTopic { partitions: vec![partition], ..FetchedTopic::default() };
        let frame = encode(&request(12), ErrorCode::None, 0, vec![topic], &[]);
        assert_eq!(frame.parts.len(), 4);
        assert_eq!(frame.parts[1].as_ptr(), records.as_ptr());
        assert_eq!(frame.parts[2].as_ptr(), records[400..].as_ptr());
    }
}
