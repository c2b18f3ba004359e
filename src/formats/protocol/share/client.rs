//! The client's side of the versions that the codec crate lacks, for the command line and the console.

use super::fetch::{FetchLimits, ShareRequest};
use super::offsets::{BACKLOG_TAG, GroupOffsets, PartitionOffset, TopicOffsets};
use crate::error_code::{CommandError, ErrorCode};
use crate::ids::TopicId;
use crate::protocol::ApiKey;
use crate::protocol::wire::{
    DecodeError, Reader, put_length, put_no_tags, put_nullable_string, put_string, put_varint,
};
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::ShareFetchResponse;
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, Request, VersionRange};

/// The body of a request or response of one flexible version of an API, as bytes.
#[derive(Clone, Debug)]
pub struct Body<const KEY: i16, const VERSION: i16, const HEADER: i16>(Bytes);

/// A ShareFetch request of version 2.
pub type FetchRequest = Body<{ ApiKey::ShareFetch as i16 }, 2, 2>;
/// A DescribeShareGroupOffsets request of version 1.
pub type OffsetsRequest = Body<{ ApiKey::DescribeShareGroupOffsets as i16 }, 1, 2>;

impl<const KEY: i16, const VERSION: i16, const HEADER: i16> Message for Body<KEY, VERSION, HEADER> {
    const VERSIONS: VersionRange = VersionRange { min: VERSION, max: VERSION };
    const DEPRECATED_VERSIONS: Option<VersionRange> = None;
}

impl<const KEY: i16, const VERSION: i16, const HEADER: i16> HeaderVersion for Body<KEY, VERSION, HEADER> {
    fn header_version(_version: i16) -> i16 {
        HEADER
    }
}

impl<const KEY: i16, const VERSION: i16, const HEADER: i16> Encodable for Body<KEY, VERSION, HEADER> {
    fn encode<B: ByteBufMut>(&self, buf: &mut B, _version: i16) -> anyhow::Result<()> {
        buf.put_slice(&self.0);
        Ok(())
    }

    fn compute_size(&self, _version: i16) -> anyhow::Result<usize> {
        Ok(self.0.len())
    }
}

impl<const KEY: i16, const VERSION: i16, const HEADER: i16> Decodable for Body<KEY, VERSION, HEADER> {
    fn decode<B: ByteBuf>(buf: &mut B, _version: i16) -> anyhow::Result<Self> {
        Ok(Self(buf.get_bytes(buf.remaining())))
    }
}

impl<const KEY: i16, const VERSION: i16> Request for Body<KEY, VERSION, 2> {
    const KEY: i16 = KEY;
    type Response = Body<KEY, VERSION, 1>;
}

impl<const KEY: i16, const VERSION: i16> Body<KEY, VERSION, 2> {
    /// Encodes a request whose version has the layout of the newest one that the codec crate has.
    ///
    /// # Errors
    /// A field does not fit that version.
    pub fn of<Q: Request>(request: &Q) -> Result<Self, String> {
        let mut buf = BytesMut::new();
        request.encode(&mut buf, Q::VERSIONS.max).map_err(|error| error.to_string())?;
        Ok(Self(buf.freeze()))
    }

    /// Decodes the response to such a request.
    ///
    /// # Errors
    /// The bytes are no such response.
    pub fn response_to<Q: Request>(mut response: Body<KEY, VERSION, 1>) -> Result<Q::Response, String> {
        Decodable::decode(&mut response.0, Q::VERSIONS.max).map_err(|error| format!("invalid response: {error}"))
    }
}

impl FetchRequest {
    /// Encodes a request. Its partitions without valid acknowledgements get none.
    pub fn new(request: &ShareRequest) -> Self {
        let FetchLimits { max_wait_ms, min_bytes, max_bytes, max_records, acquire_mode } =
            request.fetch.unwrap_or_default();
        let buf = &mut BytesMut::new();
        put_nullable_string(buf, true, request.group.as_deref());
        put_nullable_string(buf, true, request.member.as_deref());
        for number in [request.epoch, max_wait_ms, min_bytes, max_bytes, max_records, max_records] {
            buf.put_i32(number);
        }
        buf.put_i8(acquire_mode);
        buf.put_i8(i8::from(request.renews));
        let partitions: Vec<_> = request.partitions.iter().collect();
        let topics = || partitions.chunk_by(|(a, _), (b, _)| a.topic == b.topic);
        put_length(buf, true, topics().count());
        for partitions in topics() {
            buf.put_slice(partitions[0].0.topic.0.as_bytes());
            put_length(buf, true, partitions.len());
            for (id, all) in partitions {
                buf.put_i32(id.index.0);
                put_length(buf, true, all.as_ref().map_or(0, Vec::len));
                for each in all.iter().flatten() {
                    buf.put_i64(each.first);
                    buf.put_i64(each.last);
                    put_length(buf, true, 1);
                    buf.put_u8(each.kind as u8);
                    put_no_tags(buf, true);
                }
                put_no_tags(buf, true);
            }
            put_no_tags(buf, true);
        }
        let topics = || request.forgotten.chunk_by(|a, b| a.topic == b.topic);
        put_length(buf, true, topics().count());
        for partitions in topics() {
            buf.put_slice(partitions[0].topic.0.as_bytes());
            put_length(buf, true, partitions.len());
            partitions.iter().for_each(|id| buf.put_i32(id.index.0));
            put_no_tags(buf, true);
        }
        put_no_tags(buf, true);
        Self(buf.split().freeze())
    }

    /// Decodes the response, which has the layout of version 1.
    ///
    /// # Errors
    /// The bytes are no such response.
    pub fn read(mut response: <Self as Request>::Response) -> Result<ShareFetchResponse, DecodeError> {
        ShareFetchResponse::decode(&mut response.0, 1).map_err(|error| DecodeError::Codec(error.to_string()))
    }
}

impl OffsetsRequest {
    /// Asks for all share-partitions of a group.
    pub fn new(group: &str) -> Self {
        Self::of_group(group, false)
    }

    /// Also asks for the age of the oldest unfinished record of each.
    pub fn with_backlog(group: &str) -> Self {
        Self::of_group(group, true)
    }

    fn of_group(group: &str, with_backlog: bool) -> Self {
        let buf = &mut BytesMut::new();
        put_length(buf, true, 1);
        put_string(buf, true, group);
        // No list of topics, and no tagged fields of the group.
        buf.put_slice(&[0, 0, u8::from(with_backlog)]);
        if with_backlog {
            put_varint(buf, BACKLOG_TAG);
            put_varint(buf, 0);
        }
        Self(buf.split().freeze())
    }

    /// Decodes the response.
    ///
    /// # Errors
    /// The bytes are no such response.
    pub fn read(response: &<Self as Request>::Response) -> Result<Vec<GroupOffsets>, DecodeError> {
        fn error(r: &mut Reader<'_>) -> Result<Option<CommandError>, DecodeError> {
            let (code, message) = (ErrorCode::from(r.i16("error code")?), r.nullable_string(true, "error message")?);
            Ok((code != ErrorCode::None).then(|| CommandError::new(code, message.unwrap_or(code.text()))))
        }
        let partition = |r: &mut Reader<'_>| {
            let (index, start_offset, leader_epoch) =
                (r.i32("partition")?, r.i64("start offset")?, r.i32("leader epoch")?);
            let (lag, error, mut age_ms) = (r.i64("lag")?, error(r)?, None);
            r.tags(|tag, bytes| {
                if tag == BACKLOG_TAG {
                    age_ms = Some(Reader::new(bytes).i64("age")?);
                }
                Ok(())
            })?;
            Ok(PartitionOffset { index, start_offset, leader_epoch, lag, age_ms, error })
        };
        let topic = |r: &mut Reader<'_>| {
            let (name, id) = (r.string(true, "topic name")?.to_owned(), TopicId(r.uuid("topic id")?));
            let partitions =
                (0..r.array(true, "partitions")?).map(|_| partition(r)).collect::<Result<_, DecodeError>>()?;
            Ok(TopicOffsets { name, id, partitions })
        };
        let r = &mut Reader::new(&response.0);
        r.i32("throttle time")?;
        r.structs("groups", |r| {
            let (id, topics) = (r.string(true, "group id")?.to_owned(), r.structs("topics", topic)?);
            Ok((id, error(r)?.map_or(Ok(topics), Err)))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::{AcknowledgeType, Acknowledgement, offsets, parse};
    use super::*;
    use crate::ids::{PartitionId, PartitionIndex};
    use crate::protocol::{Api, RequestHeader, frame};
    use proptest::prelude::*;
    use uuid::Uuid;

    fn header(key: ApiKey, api_version: i16) -> frame::Request {
        let header = RequestHeader { api_key: key as i16, api_version, correlation_id: 1, client_id: None };
        frame::Request { api: Api::of(key), header, fallback: false }
    }

    proptest! {
        #[test]
        fn the_broker_reads_the_fetch_that_the_client_writes(
            group: Option<String>,
            numbers: [i32; 5],
            partitions in prop::collection::vec((0..3_u128, 0..4_i32, 0..1_i64 << 50, 0..9_i64), 0..8),
        ) {
            let [epoch, max_wait_ms, min_bytes, max_bytes, max_records] = numbers;
            let fetch = Some(FetchLimits { max_wait_ms, min_bytes, max_bytes, max_records, acquire_mode: 1 });
            let mut request = ShareRequest { group, member: Some("m".into()), epoch, fetch, ..ShareRequest::default() };
            for (topic, index, first, length) in partitions {
                let id = PartitionId { topic: TopicId(Uuid::from_u128(topic)), index: PartitionIndex(index) };
                request.partitions.insert(id, Some(vec![Acknowledgement { first, last: first + length, kind: AcknowledgeType::Reject }]));
                request.forgotten.push(id);
            }
            prop_assert_eq!(parse(&header(ApiKey::ShareFetch, 2), &FetchRequest::new(&request).0), Ok(request));
        }

        #[test]
        fn the_client_reads_the_offsets_that_the_broker_writes(name: String, index: i32, start_offset: i64, lag: i64, age_ms: Option<i64>, noise: Vec<u8>) {
            let request = header(ApiKey::DescribeShareGroupOffsets, 1);
            let wanted = offsets::WantedGroup { id: name.clone(), topics: None, with_backlog: age_ms.is_some() };
            let sent = if age_ms.is_some() { OffsetsRequest::with_backlog(&name) } else { OffsetsRequest::new(&name) };
            prop_assert_eq!(offsets::parse(&request, &sent.0), Ok(vec![wanted]));
            let partitions = vec![PartitionOffset { index, start_offset, leader_epoch: 3, lag, age_ms, error: None }];
            let topics = vec![TopicOffsets { name: name.clone(), id: TopicId::default(), partitions }];
            let groups = vec![(name, Ok(topics)), (String::new(), Err(CommandError::new(ErrorCode::InvalidGroupId, "why")))];
            // After the size, the correlation id and the tagged fields of the header.
            prop_assert_eq!(OffsetsRequest::read(&Body(offsets::encode(&request, &groups).into_bytes().slice(9..))), Ok(groups));
            let _ = OffsetsRequest::read(&Body(noise.into()));
        }
    }
}
