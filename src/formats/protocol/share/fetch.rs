//! ShareFetch and ShareAcknowledge, versions 1 and 2. The second is the first without the fetch, so they share their types.

use crate::error_code::{CommandError, ErrorCode};
use crate::ids::{PartitionId, PartitionIndex, TopicId};
use crate::protocol::current_leader::NodeEndpoint;
use crate::protocol::frame::{Request, ResponseFrame, begin_response, finish_response, insert_records};
use crate::protocol::wire::{DecodeError, Reader, put_length, put_no_tags, put_nullable_string, put_string};
use crate::protocol::{ApiKey, schema};
use bytes::{BufMut, Bytes, BytesMut};
use std::collections::BTreeMap;

/// What a consumer says about a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AcknowledgeType {
    /// The offset has no record.
    Gap,
    /// The record was processed.
    Accept,
    /// The record is to be delivered again.
    Release,
    /// The record cannot be processed.
    Reject,
    /// The consumer needs more time (KIP-1222).
    Renew,
}

/// The same acknowledgement for the offsets `first..=last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the type explains them")]
pub struct Acknowledgement {
    pub first: i64,
    pub last: i64,
    pub kind: AcknowledgeType,
}

/// The offsets `first..=last`, which a consumer now holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the type explains them")]
pub struct Acquired {
    pub first: i64,
    pub last: i64,
    /// The delivery count, including this delivery.
    pub deliveries: i16,
}

/// The fields that only ShareFetch has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "Kafka's own names")]
pub struct FetchLimits {
    pub max_wait_ms: i32,
    pub min_bytes: i32,
    pub max_bytes: i32,
    pub max_records: i32,
    /// 0 for `batch_optimized`, 1 for `record_limit`.
    pub acquire_mode: i8,
}

/// A ShareFetch or ShareAcknowledge request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareRequest {
    /// The group's id.
    pub group: Option<String>,
    /// The member's id.
    pub member: Option<String>,
    /// The epoch of the share session.
    pub epoch: i32,
    /// `None` for ShareAcknowledge.
    pub fetch: Option<FetchLimits>,
    /// True if the request may renew locks. It then fetches nothing.
    pub renews: bool,
    /// The partitions, each with its acknowledgements in ascending order; `None` if they are invalid.
    pub partitions: BTreeMap<PartitionId, Option<Vec<Acknowledgement>>>,
    /// The partitions to remove from the session.
    pub forgotten: Vec<PartitionId>,
}

/// Reads a ShareFetch or ShareAcknowledge request.
///
/// # Errors
/// A body that does not match the schema.
pub fn parse(request: &Request, body: &[u8]) -> Result<ShareRequest, DecodeError> {
    let version = request.header.api_version;
    schema::check(request.api.schema, version, true, body)?;
    let r = &mut Reader::new(body);
    let group = r.nullable_string(true, "group id")?.map(str::to_owned);
    let member = r.nullable_string(true, "member id")?.map(str::to_owned);
    let mut parsed = ShareRequest { group, member, epoch: r.i32("session epoch")?, ..ShareRequest::default() };
    if request.api.key == ApiKey::ShareFetch {
        let (max_wait_ms, min_bytes, max_bytes) = (r.i32("max wait")?, r.i32("min bytes")?, r.i32("max bytes")?);
        // The batch size is a hint for Kafka's own bookkeeping, which has one entry for each batch.
        let (max_records, _batch_size) = (r.i32("max records")?, r.i32("batch size")?);
        let acquire_mode = if version >= 2 { r.i8("acquire mode")? } else { 0 };
        parsed.fetch = Some(FetchLimits { max_wait_ms, min_bytes, max_bytes, max_records, acquire_mode });
    }
    parsed.renews = version >= 2 && r.i8("is renew")? != 0;
    r.structs("topics", |r| {
        let topic = TopicId(r.uuid("topic id")?);
        r.structs("partitions", |r| {
            let id = PartitionId { topic, index: PartitionIndex(r.i32("partition")?) };
            let all = parsed.partitions.entry(id).or_insert_with(|| Some(Vec::new()));
            r.structs("acknowledgement batches", |r| {
                let (first, last) = (r.i64("first offset")?, r.i64("last offset")?);
                let count = r.array(true, "acknowledge types")?;
                let types = r.take(count, "acknowledge types")?;
                *all = all.take().and_then(|all| add_batch(all, (first, last), types, parsed.renews));
                Ok(())
            })
        })
    })?;
    if parsed.fetch.is_some() {
        r.structs("forgotten topics", |r| {
            let topic = TopicId(r.uuid("topic id")?);
            let indexes = r.i32s(true, "partitions")?.into_iter();
            parsed.forgotten.extend(indexes.map(|index| PartitionId { topic, index: PartitionIndex(index) }));
            Ok(())
        })?;
    }
    Ok(parsed)
}

/// Adds a batch that has one type for all its offsets, or one for each. Returns `None` if it is invalid.
fn add_batch(
    mut all: Vec<Acknowledgement>,
    (first, last): (i64, i64),
    types: &[u8],
    renews: bool,
) -> Option<Vec<Acknowledgement>> {
    let is_ordered = first <= last && all.last().map_or(-1, |before| before.last) < first;
    if !is_ordered || types.len() != 1 && last - first != types.len() as i64 - 1 {
        return None;
    }
    let mut done = 0;
    for run in types.chunk_by(|a, b| a == b) {
        let kind = match run[0] {
            0 => AcknowledgeType::Gap,
            1 => AcknowledgeType::Accept,
            2 => AcknowledgeType::Release,
            3 => AcknowledgeType::Reject,
            4 if renews => AcknowledgeType::Renew,
            _ => return None,
        };
        let begin = first + done;
        done += run.len() as i64;
        all.push(Acknowledgement {
            first: begin,
            last: if types.len() == 1 { last } else { first + (done - 1) },
            kind,
        });
    }
    Some(all)
}

/// The response for one partition.
#[derive(Clone, Debug, Default)]
pub struct PartitionResponse {
    /// Why nothing was fetched.
    pub fetch_error: Option<CommandError>,
    /// Why the acknowledgements are not confirmed.
    pub acknowledge_error: Option<CommandError>,
    /// The leader's id and epoch, for errors that a wrong leader causes.
    pub current_leader: Option<(i32, i32)>,
    /// Whole batches, back to back.
    pub records: Vec<Bytes>,
    /// The records of these batches that the consumer now holds.
    pub acquired: Vec<Acquired>,
}

/// A ShareFetch or ShareAcknowledge response.
#[derive(Clone, Debug, Default)]
pub struct ShareResponse {
    /// The error of the whole request.
    pub error: Option<CommandError>,
    /// How long locks last.
    pub lock_duration_ms: i32,
    /// The partitions.
    pub partitions: Vec<(PartitionId, PartitionResponse)>,
    /// The brokers that partitions name as their leaders.
    pub leaders: Vec<NodeEndpoint>,
}

fn put_error(buf: &mut BytesMut, error: Option<&CommandError>) {
    buf.put_i16(error.map_or(ErrorCode::None, |error| error.code).code());
    put_nullable_string(buf, true, error.map(|error| error.message.as_str()));
}

impl ShareResponse {
    /// Encodes the response to `request`, without a copy of the records. Partitions of one topic must follow each other.
    pub fn encode(&self, request: &Request) -> ResponseFrame {
        let (version, is_fetch) = (request.response_version(), request.api.key == ApiKey::ShareFetch);
        let capacity = 64 + 64 * self.partitions.len();
        let mut response = begin_response(request.api, version, request.header.correlation_id, capacity);
        let (buf, mut records) = (&mut response, Vec::new());
        buf.put_i32(0); // throttle time
        put_error(buf, self.error.as_ref());
        if is_fetch || version >= 2 {
            buf.put_i32(self.lock_duration_ms);
        }
        let topics = || self.partitions.chunk_by(|(a, _), (b, _)| a.topic == b.topic);
        put_length(buf, true, topics().count());
        for partitions in topics() {
            buf.put_slice(partitions[0].0.topic.0.as_bytes());
            put_length(buf, true, partitions.len());
            for (id, partition) in partitions {
                buf.put_i32(id.index.0);
                if is_fetch {
                    put_error(buf, partition.fetch_error.as_ref());
                }
                put_error(buf, partition.acknowledge_error.as_ref());
                let (leader, epoch) = partition.current_leader.unwrap_or_default();
                buf.put_i32(leader);
                buf.put_i32(epoch);
                put_no_tags(buf, true);
                if is_fetch {
                    put_length(buf, true, partition.records.iter().map(Bytes::len).sum());
                    records.extend(partition.records.iter().map(|piece| (buf.len(), piece.clone())));
                    put_length(buf, true, partition.acquired.len());
                    for range in &partition.acquired {
                        buf.put_i64(range.first);
                        buf.put_i64(range.last);
                        buf.put_i16(range.deliveries);
                        put_no_tags(buf, true);
                    }
                }
                put_no_tags(buf, true);
            }
            put_no_tags(buf, true);
        }
        put_length(buf, true, self.leaders.len());
        for leader in &self.leaders {
            buf.put_i32(leader.id);
            put_string(buf, true, &leader.host);
            buf.put_i32(i32::from(leader.port));
            put_nullable_string(buf, true, leader.rack.as_deref());
            put_no_tags(buf, true);
        }
        put_no_tags(buf, true);
        finish_response(buf, records.iter().map(|(_, piece)| piece.len()).sum());
        insert_records(response, records)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn invalid_batches_are_refused() {
        let add = |range, types: &[u8]| add_batch(Vec::new(), range, types, false);
        for (range, types) in
            [((3, 2), &[1][..]), ((-1, 2), &[1]), ((0, 0), &[]), ((0, 2), &[1, 1]), ((0, 0), &[4]), ((0, 0), &[5])]
        {
            assert_eq!(add(range, types), None, "{range:?} {types:?}");
        }
        assert_eq!(add_batch(add((0, 5), &[1]).expect("valid"), (5, 6), &[1], false), None);
    }

    proptest! {
        #[test]
        fn each_offset_keeps_its_type(first in prop_oneof![0..100_i64, Just(i64::MAX - 39)], types in prop::collection::vec(0..5_u8, 1..=40)) {
            let all = add_batch(Vec::new(), (first, first + (types.len() as i64 - 1)), &types, true).expect("valid");
            let read = all.iter().flat_map(|each| (each.first..=each.last).map(|at| (at - first, each.kind as u8)));
            prop_assert_eq!(read.collect::<Vec<_>>(), (0..).zip(types).collect::<Vec<_>>());
        }
    }
}
