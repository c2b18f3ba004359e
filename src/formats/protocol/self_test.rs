//! SelfTest, an API of Coreline's own: a broker measures one of its disks, or its network path to another broker.
//! `coreline self-test` sends one request for each measurement, so a broker keeps no state between them.
//!
//! ```text
//! request  v0:  step int8, target int32, duration in milliseconds int32, payload bytes
//! response v0:  error code int16, error message nullable string, directories [string],
//!               operations, bytes, nanoseconds: int64, latency in nanoseconds (p50, p99, maximum): int64
//! ```

use super::own_api_codec::{encoded_as_fields, own_api};
use bytes::Bytes;

/// The longest measurement, in milliseconds.
pub const DURATION_MAX_MS: i32 = 10_000;
/// How much longer a measurement may take before the broker gives it up, in milliseconds.
pub const GRACE_MS: i32 = 10_000;

/// What a request asks for. The numbers are those on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Lists the directories that can be measured.
    Plan = 0,
    /// Drops the payload and responds at once. Brokers send it to each other.
    Receive = 1,
    /// Small durable writes, one at a time. The target is the index of a directory.
    Fsync = 2,
    /// Large durable writes, several at a time. The target is the index of a directory.
    Write = 3,
    /// Empty requests, one at a time. The target is the id of a broker.
    RoundTrip = 4,
    /// Large requests, several at a time. The target is the id of a broker.
    Send = 5,
}

impl Step {
    /// Returns the step with this number.
    pub fn from_wire(number: i8) -> Option<Self> {
        let all = [Self::Plan, Self::Receive, Self::Fsync, Self::Write, Self::RoundTrip, Self::Send];
        all.into_iter().find(|step| *step as i8 == number)
    }
}

/// Asks for one step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SelfTestRequest {
    /// The number of a [`Step`].
    pub step: i8,
    /// What to measure; see [`Step`].
    pub target: i32,
    /// How long to measure, from 1 to [`DURATION_MAX_MS`].
    pub duration_ms: i32,
    /// For [`Step::Receive`].
    pub payload: Bytes,
}

/// The result of one step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SelfTestResponse {
    /// Kafka's error code, or 0.
    pub error_code: i16,
    /// The cause of the error.
    pub error_message: Option<String>,
    /// For [`Step::Plan`].
    pub directories: Vec<String>,
    /// For the steps that measure.
    pub measurement: Measurement,
}

/// What was done, and how long it took.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Measurement {
    /// Completed writes or requests.
    pub operations: i64,
    /// Their bytes.
    pub bytes: i64,
    /// The time from the start of the first to the end of the last.
    pub nanos: i64,
    /// The median, the 99th percentile and the maximum of their latencies.
    pub latency_nanos: [i64; 3],
}

encoded_as_fields!(SelfTestRequest { step, target, duration_ms, payload });
encoded_as_fields!(SelfTestResponse { error_code, error_message, directories, measurement });
encoded_as_fields!(Measurement { operations, bytes, nanos, latency_nanos });
own_api!(SelfTest: SelfTestRequest => SelfTestResponse);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::own_api_codec::tests::{encoded, round_trip};
    use kafka_protocol::protocol::Decodable;
    use proptest::prelude::*;

    #[test]
    fn bytes_on_the_wire() {
        let request = SelfTestRequest { step: Step::Send as i8, target: 2, duration_ms: 3, payload: "p".into() };
        assert_eq!(encoded(&request)[..], *b"\x05\0\0\0\x02\0\0\0\x03\0\0\0\x01p");
        let measurement = Measurement { operations: 1, bytes: 2, nanos: 3, latency_nanos: [4, 5, 6] };
        let response = SelfTestResponse { directories: vec!["d".into()], measurement, ..SelfTestResponse::default() };
        let expected = [&b"\0\0\xff\xff\0\0\0\x01\0\x01d"[..], &[1, 2, 3, 4, 5, 6].map(i64::to_be_bytes).concat()];
        assert_eq!(encoded(&response)[..], expected.concat());
        assert_eq!((round_trip(&request), round_trip(&response)), (request, response));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = SelfTestRequest::decode(&mut Bytes::from(bytes.clone()), 0);
            let _ = SelfTestResponse::decode(&mut Bytes::from(bytes), 0);
        }
    }
}
