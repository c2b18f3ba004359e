//! DescribeLatency, an API of Coreline's own: `coreline latency` asks how long requests spend in each stage.
//!
//! ```text
//! request  v0:  since start bool, by shard bool, slowest int32
//! response v0:  shards int32 (0, and nothing else, for a client that may not describe the cluster),
//!               rows [shard int32 (-1: all), api int16, stage int8 (-1: the whole request), count int64, then in
//!                     nanoseconds mean, p50, p90, p99, p99.9, max: int64],
//!               slowest [shard int32, api int16, version int16, correlation id int32, client id string, peer string,
//!                     nanoseconds between its end and this response int64, stages [stage int8, nanoseconds int64],
//!                     has flush bool, flush: shard int32, group int64 (-1: written directly to the segment),
//!                     partitions int32, bytes int64, nanoseconds int64,
//!                     stall: task nullable string, nanoseconds int64]
//! ```
//! Stages have the numbers of `coreline_monitoring::latency::Stage`.

use super::own_api_codec::{Field, Result, encoded_as_fields, own_api};
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};

/// Asks for latencies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribeLatencyRequest {
    /// True for all requests since the start, false for those of the last seconds.
    pub since_start: bool,
    /// Adds rows for each shard.
    pub by_shard: bool,
    /// How many of the slowest requests to return. With `by_shard`, the slowest one of each other shard comes in addition.
    pub slowest: i32,
}

/// Latencies by API and stage, and the slowest requests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribeLatencyResponse {
    /// Number of shards; 0 if the client may not describe the cluster.
    pub shards: i32,
    /// Sorted by shard, API, stage.
    pub rows: Vec<LatencyRow>,
    /// Slowest first.
    pub slowest: Vec<SlowRow>,
}

/// Latency of one stage of one API.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LatencyRow {
    /// The shard that owns the connections; -1 for all shards.
    pub shard: i32,
    /// The API key.
    pub api: i16,
    /// The number of the stage; -1 for the whole request.
    pub stage: i8,
    /// Number of requests that passed the stage.
    pub count: i64,
    /// Mean, p50, p90, p99, p99.9 and maximum in nanoseconds.
    pub nanos: [i64; 6],
}

/// A slow request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SlowRow {
    /// The shard that owned the connection.
    pub shard: i32,
    /// The API key.
    pub api: i16,
    /// The API version.
    pub version: i16,
    /// The request's correlation id.
    pub correlation_id: i32,
    /// The `client.id` of the client.
    pub client_id: String,
    /// The client's address.
    pub peer: String,
    /// Nanoseconds between the end of the slow request and this response.
    pub ended_ago: i64,
    /// Number and nanoseconds of each stage, in the order of `coreline_monitoring::latency::Stage::ALL`.
    pub stages: Vec<(i8, i64)>,
    /// The flush that the request waited for.
    pub flush: Option<FlushRow>,
    /// The task that blocked the connection's core longest during the request, and the nanoseconds it did.
    pub stall: Option<(String, i64)>,
}

/// A flush that a request waited for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FlushRow {
    /// The shard that flushed.
    pub shard: i32,
    /// The number of the shard's group commit; -1 for a write directly to a segment.
    pub group: i64,
    /// Number of partitions in the group commit.
    pub partitions: i32,
    /// Bytes written.
    pub bytes: i64,
    /// Nanoseconds of the write and the flush.
    pub nanos: i64,
}

encoded_as_fields!(DescribeLatencyRequest { since_start, by_shard, slowest });
encoded_as_fields!(DescribeLatencyResponse { shards, rows, slowest });
encoded_as_fields!(LatencyRow { shard, api, stage, count, nanos });
encoded_as_fields!(SlowRow { shard, api, version, correlation_id, client_id, peer, ended_ago, stages, flush, stall });
encoded_as_fields!(FlushRow { shard, group, partitions, bytes, nanos });
own_api!(DescribeLatency: DescribeLatencyRequest => DescribeLatencyResponse);

/// Encoded as a boolean and, if it is true, the flush.
impl Field for Option<FlushRow> {
    fn size(&self) -> usize {
        1 + self.as_ref().map_or(0, Field::size)
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B) -> Result<()> {
        self.is_some().put(buf)?;
        self.iter().try_for_each(|flush| flush.put(buf))
    }

    fn get<B: ByteBuf>(buf: &mut B) -> Result<Self> {
        if bool::get(buf)? { FlushRow::get(buf).map(Some) } else { Ok(None) }
    }
}

/// Encoded as the task's name, which is null without a stall, and the nanoseconds, which are always present.
impl Field for Option<(String, i64)> {
    fn size(&self) -> usize {
        2 + self.as_ref().map_or(0, |(task, _)| task.len()) + 8
    }

    fn put<B: ByteBufMut>(&self, buf: &mut B) -> Result<()> {
        let (task, nanos) = self.clone().unzip();
        task.put(buf)?;
        nanos.unwrap_or(0).put(buf)
    }

    fn get<B: ByteBuf>(buf: &mut B) -> Result<Self> {
        let (task, nanos) = <(Option<String>, i64)>::get(buf)?;
        Ok(task.map(|task| (task, nanos)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::own_api_codec::tests::{encoded, round_trip};
    use bytes::Bytes;
    use kafka_protocol::protocol::Decodable;
    use proptest::prelude::*;

    #[test]
    fn bytes_on_the_wire() {
        let request = DescribeLatencyRequest { since_start: true, by_shard: false, slowest: 5 };
        assert_eq!(encoded(&request)[..], [1, 0, 0, 0, 0, 5]);
        let row = LatencyRow { shard: -1, api: 1, stage: 2, count: 3, nanos: [4, 5, 6, 7, 8, 9] };
        let slow = SlowRow {
            shard: 1,
            api: 2,
            version: 3,
            correlation_id: 4,
            client_id: "c".into(),
            peer: "p".into(),
            ended_ago: 5,
            stages: vec![(6, 7)],
            ..SlowRow::default()
        };
        let flush = FlushRow { shard: 1, group: 2, partitions: 3, bytes: 4, nanos: 5 };
        let flushed = SlowRow { flush: Some(flush), stall: Some(("t".into(), 6)), ..slow.clone() };
        let response = DescribeLatencyResponse { shards: 2, rows: vec![row], slowest: vec![slow, flushed] };
        let long = |numbers: &[i64]| numbers.iter().flat_map(|n| n.to_be_bytes()).collect::<Vec<u8>>();
        let slow = [&b"\0\0\0\x01\0\x02\0\x03\0\0\0\x04\0\x01c\0\x01p"[..], &long(&[5]), &[0, 0, 0, 1, 6], &long(&[7])];
        let slow = slow.concat();
        let expected = [
            &b"\0\0\0\x02\0\0\0\x01\xff\xff\xff\xff\0\x01\x02"[..],
            &long(&[3, 4, 5, 6, 7, 8, 9]),
            &[0, 0, 0, 2],
            &slow,
            b"\0\xff\xff",
            &long(&[0]),
            &slow,
            &[1, 0, 0, 0, 1],
            &long(&[2]),
            &[0, 0, 0, 3],
            &long(&[4, 5]),
            b"\0\x01t",
            &long(&[6]),
        ];
        assert_eq!(encoded(&response)[..], expected.concat());
    }

    proptest! {
        #[test]
        fn messages_survive_a_round_trip(
            since_start: bool, by_shard: bool, slowest: i32, nanos: [i64; 6], text in ".{0,20}",
            stages in prop::collection::vec(any::<(i8, i64)>(), 0..9), number: i64,
        ) {
            let request = DescribeLatencyRequest { since_start, by_shard, slowest };
            prop_assert_eq!(round_trip(&request), request);
            let row = LatencyRow { shard: slowest, api: 1, stage: -1, count: number, nanos };
            let flush = FlushRow { shard: 1, group: number, partitions: slowest, bytes: number, nanos: number };
            let slow = SlowRow {
                shard: 1, api: 2, version: 3, correlation_id: slowest, client_id: text.clone(), peer: text.clone(),
                ended_ago: number, stages, flush: by_shard.then_some(flush),
                stall: since_start.then(|| (text.clone(), number)),
            };
            let response = DescribeLatencyResponse { shards: slowest, rows: vec![row; 2], slowest: vec![slow; 3] };
            prop_assert_eq!(round_trip(&response), response);
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = DescribeLatencyRequest::decode(&mut Bytes::from(bytes.clone()), 0);
            let _ = DescribeLatencyResponse::decode(&mut Bytes::from(bytes), 0);
        }
    }
}
