//! ReplicaFetch, an API of Coreline's own: a broker gets the new records of the partitions that another one leads.
//!
//! ```text
//! request  v0:  replica int32, replica epoch int64, core int32, session int32, number int32, max wait ms int32,
//!               max bytes int32, lag bytes max int64,
//!               positions [topic uuid, index int32, leader epoch int32, end int64, last epoch int32,
//!                          log start int64],
//!               dropped [topic uuid, index int32]
//! response v0:  error int16, partitions [topic uuid, index int32, leader epoch int32, error int16,
//!               high watermark int64, log start int64, diverged epoch int32, diverged end int64, lag bytes int64,
//!               records bytes]
//! ```
//!
//! A session lasts as long as its connection. Its first request has number 0 and names all partitions; each later one
//! has the next number, and names only those whose position has changed. A position is the end of what the follower has
//! committed on its disk, so it is an acknowledgement, too. The response has only partitions with news.
//!
//! Version 1 has the same fields, but [streams](STREAMING). In version 0, a partition gets no more records until its next
//! position arrives. In version 1, each response continues where the previous one ended, so a follower can receive while it
//! syncs. If such records do not continue its log, it cannot tell a gap of compaction from a lost response, and fetches
//! them with version 0. Version 1 also sends the records of light clients first, and marks them as [`LIGHT`]. A follower that
//! is busy with other records can ask for [only those](ONLY_LIGHT).
//!
//! A follower may have two sessions with a core of a leader. One is for partitions near the end of the leader's log,
//! and says so by `lag bytes max`. The other one is for those that are far behind.
//!
//! A log that begins after offset 0 lacks the producers of the deleted batches, and says so by [`LACKS_PRODUCERS`]. If the
//! leader knows any, it answers with `UNKNOWN_PRODUCER_ID`, and with a snapshot of them instead of records.
//!
//! Records from a part of the log in which tombstones or transaction markers have expired come with the
//! [end of that part](ReplicaFetchPartition::removed_end). It is a negative `diverged end`, which older followers ignore.
//!
//! A leader whose core 0 has stopped ends its responses with a [notice](ReplicaFetchPartition::stall_notice). Older followers ignore that, too.
//! A follower that is about to exit says so by [`SHUTDOWN_NOTICE`], which older leaders ignore.

use super::frame::{Request, ResponseFrame, begin_response, finish_response, insert_records};
use super::own_api_codec::{encoded_as_fields, own_api};
use crate::error_code::ErrorCode;
use crate::ids::Offset;
use bytes::{BufMut, Bytes};
use uuid::Uuid;

/// The last epoch of an empty log that asks for the producers. Leaders that cannot tell them take it for -1.
pub const LACKS_PRODUCERS: i32 = -2;

/// The version from which records are sent without waiting for the acknowledgement of earlier ones. The first request of a
/// session decides.
pub const STREAMING: i16 = 1;

/// The `lag_bytes` of records that light clients have written. The follower lacks nothing else of their partition.
pub const LIGHT: i64 = -2;

/// The `max_bytes` of a request that asks only for [`LIGHT`] records.
pub const ONLY_LIGHT: i32 = -1;

/// The last entry of `dropped` if the follower shuts down, and no controller has fenced it. No partition has this id.
pub const SHUTDOWN_NOTICE: (Uuid, i32) = (Uuid::nil(), -1);

/// Asks for new records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaFetchRequest {
    /// The node id of the follower.
    pub replica: i32,
    /// The epoch of its registration.
    pub replica_epoch: i64,
    /// The core of the leader that owns the partitions.
    pub core: i32,
    /// Tells the sessions of one follower apart.
    pub session: i32,
    /// The number of the request in its session.
    pub number: i32,
    /// How long the leader may wait for new records.
    pub max_wait_ms: i32,
    /// The largest size of all records, or [`ONLY_LIGHT`]. The first batch is sent whatever its size.
    pub max_bytes: i32,
    /// A partition in which the follower lacks more bytes than this gets no records, only `lag_bytes`. -1: each gets
    /// records, or is told that the follower has all of them.
    pub lag_bytes_max: i64,
    /// New positions.
    pub positions: Vec<Position>,
    /// Partitions that the follower does not fetch in this session any more.
    pub dropped: Vec<(Uuid, i32)>,
}

/// How far a follower is in one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The topic's id.
    pub topic: Uuid,
    /// The partition's index.
    pub index: i32,
    /// The leader epoch that the follower knows.
    pub leader_epoch: i32,
    /// The end of what is committed on the follower's disk.
    pub end: i64,
    /// The leader epoch of the last record before it; -1 or [`LACKS_PRODUCERS`] if there is none.
    pub last_epoch: i32,
    /// The log start offset of the follower.
    pub log_start: i64,
}

/// Partitions with news.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaFetchResponse {
    /// The error of the whole request.
    pub error_code: i16,
    /// The partitions.
    pub partitions: Vec<ReplicaFetchPartition>,
}

/// What is new in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaFetchPartition {
    /// The topic's id.
    pub topic: Uuid,
    /// The partition's index.
    pub index: i32,
    /// The leader epoch of the position that this answers.
    pub leader_epoch: i32,
    /// Kafka's error code.
    pub error_code: i16,
    /// The leader's high watermark.
    pub high_watermark: i64,
    /// The leader's log start offset.
    pub log_start: i64,
    /// Where the follower's log parts from the leader's, if it does: the newest common leader epoch, and its end.
    pub diverged_epoch: i32,
    /// See `diverged_epoch`; negative if the follower's log is the beginning of the leader's. Below -1, it stands for
    /// [`Self::removed_end`].
    pub diverged_end: i64,
    /// About how many bytes the follower lacks besides `records`; -1 if there are only new offsets, or an error; or [`LIGHT`].
    pub lag_bytes: i64,
    /// Whole batches from the follower's position on, or from the end of those that were streamed before.
    pub records: Bytes,
}

impl ReplicaFetchPartition {
    /// Returns the entry by which a leader asks to be reported as stalled. No partition has its id.
    pub fn stall_notice() -> Self {
        Self { index: -1, ..Self::default() }
    }

    /// Returns true for a [`Self::stall_notice`].
    pub fn is_stall_notice(&self) -> bool {
        self.index == -1 && self.topic.is_nil()
    }

    /// Returns the offset before which the leader may lack tombstones and transaction markers, if `records` begin before it.
    pub fn removed_end(&self) -> Option<Offset> {
        (self.diverged_end < -1).then_some(Offset(!self.diverged_end))
    }

    /// Sets [`Self::removed_end`].
    ///
    /// # Panics
    /// If the offset is not positive, or the logs have diverged.
    pub fn set_removed_end(&mut self, end: Offset) {
        assert!(end.0 > 0 && self.diverged_end < 0, "removed end {end} with diverged end {}", self.diverged_end);
        self.diverged_end = !end.0;
    }
}

impl Default for ReplicaFetchPartition {
    fn default() -> Self {
        Self {
            topic: Uuid::nil(),
            index: 0,
            leader_epoch: 0,
            error_code: 0,
            high_watermark: -1,
            log_start: -1,
            diverged_epoch: -1,
            diverged_end: -1,
            lag_bytes: -1,
            records: Bytes::new(),
        }
    }
}

/// Encodes the response to `request`, without a copy of the records: those of each partition are the pieces beside it.
pub fn encode(
    request: &Request,
    error: ErrorCode,
    partitions: Vec<(ReplicaFetchPartition, Vec<Bytes>)>,
) -> ResponseFrame {
    let capacity = 6 + partitions.len() * 70;
    let mut buf = begin_response(request.api, 0, request.header.correlation_id, capacity);
    buf.put_i16(error.code());
    buf.put_i32(i32::try_from(partitions.len()).expect("partitions are counted in 31 bits"));
    let (mut pieces, mut elsewhere) = (Vec::with_capacity(partitions.len()), 0);
    for (news, records) in partitions {
        let len: usize = records.iter().map(Bytes::len).sum();
        buf.put_slice(news.topic.as_bytes());
        buf.put_i32(news.index);
        buf.put_i32(news.leader_epoch);
        buf.put_i16(news.error_code);
        buf.put_i64(news.high_watermark);
        buf.put_i64(news.log_start);
        buf.put_i32(news.diverged_epoch);
        buf.put_i64(news.diverged_end);
        buf.put_i64(news.lag_bytes);
        buf.put_i32(i32::try_from(len).expect("limits keep an answer far below 2 GiB"));
        let at = buf.len();
        pieces.extend(records.into_iter().filter(|piece| !piece.is_empty()).map(|piece| (at, piece)));
        elsewhere += len;
    }
    finish_response(&mut buf, elsewhere);
    insert_records(buf, pieces)
}

encoded_as_fields!(ReplicaFetchRequest {
    replica,
    replica_epoch,
    core,
    session,
    number,
    max_wait_ms,
    max_bytes,
    lag_bytes_max,
    positions,
    dropped
});
encoded_as_fields!(Position { topic, index, leader_epoch, end, last_epoch, log_start });
encoded_as_fields!(ReplicaFetchResponse { error_code, partitions });
encoded_as_fields!(ReplicaFetchPartition {
    topic,
    index,
    leader_epoch,
    error_code,
    high_watermark,
    log_start,
    diverged_epoch,
    diverged_end,
    lag_bytes,
    records
});
own_api!(ReplicaFetch: ReplicaFetchRequest => ReplicaFetchResponse);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::frame::RequestHeader;
    use crate::protocol::own_api_codec::tests::round_trip;
    use crate::protocol::{Api, ApiKey, codec};
    use kafka_protocol::protocol::Decodable;
    use proptest::prelude::*;

    fn news() -> impl Strategy<Value = ReplicaFetchPartition> {
        let records = prop::collection::vec(any::<u8>(), 0..40);
        (any::<u128>(), any::<[i32; 3]>(), any::<i16>(), any::<[i64; 4]>(), records).prop_map(
            |(topic, numbers, error_code, offsets, records)| ReplicaFetchPartition {
                topic: Uuid::from_u128(topic),
                index: numbers[0],
                leader_epoch: numbers[1],
                error_code,
                high_watermark: offsets[0],
                log_start: offsets[1],
                diverged_epoch: numbers[2],
                diverged_end: offsets[2],
                lag_bytes: offsets[3],
                records: records.into(),
            },
        )
    }

    proptest! {
        #[test]
        fn older_followers_do_not_take_a_removed_end_for_a_divergence(end in 1..=i64::MAX) {
            let mut news = ReplicaFetchPartition::default();
            prop_assert_eq!(news.removed_end(), None);
            news.set_removed_end(Offset(end));
            prop_assert!(news.diverged_end < 0);
            prop_assert_eq!(news.removed_end(), Some(Offset(end)));
        }

        #[test]
        fn records_are_inserted_where_the_codec_expects_them(partitions in prop::collection::vec(news(), 0..5)) {
            let header = RequestHeader { api_key: 0, api_version: 0, correlation_id: 3, client_id: None };
            let request = Request { api: Api::of(ApiKey::ReplicaFetch), header, fallback: false };
            let response = ReplicaFetchResponse { error_code: ErrorCode::None.code(), partitions: partitions.clone() };
            let halves = |news: ReplicaFetchPartition| {
                let middle = news.records.len() / 2;
                let pieces = vec![news.records.slice(..middle), news.records.slice(middle..)];
                (ReplicaFetchPartition { records: Bytes::new(), ..news }, pieces)
            };
            let ours = encode(&request, ErrorCode::None, partitions.into_iter().map(halves).collect());
            prop_assert_eq!(ours.parts.concat(), codec::encode(&request, &response).parts.concat());
            prop_assert_eq!(round_trip(&response), response);
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..100)) {
            let _ = ReplicaFetchRequest::decode(&mut Bytes::from(bytes.clone()), 0);
            let _ = ReplicaFetchResponse::decode(&mut Bytes::from(bytes), 0);
        }
    }
}
