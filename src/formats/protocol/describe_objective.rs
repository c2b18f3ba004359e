//! DescribeObjective, an API of Coreline's own: whether a broker meets `coreline.latency.objective.ms`, and which clients it
//! throttles for that.
//!
//! ```text
//! request  v0:  empty
//! response v0:  error code int16, objective in nanoseconds int64 (0: none), state int8, limit in bytes per second int64,
//!               light requests int64, late requests int64, fixed time of a disk write in nanoseconds int64,
//!               disk bandwidth in bytes per second int64,
//!               throttled [principal string, client id string, host string, bytes per second int64]
//! ```

use super::own_api_codec::{encoded_as_fields, own_api};

/// Asks for the state of the objective.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DescribeObjectiveRequest;

/// The state of one broker's objective.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribeObjectiveResponse {
    /// Kafka's error code.
    pub error_code: i16,
    /// The objective; 0 if the broker has none.
    pub objective_nanos: i64,
    /// The number of the state.
    pub state: i8,
    /// The limit of each heavy connection; 0 if there is none.
    pub limit_bytes_per_second: i64,
    /// Produce requests of light clients since startup.
    pub requests: i64,
    /// Those among them that took longer than the objective.
    pub late_requests: i64,
    /// The duration of a durable write without any bytes; 0 if it is not known.
    pub disk_fixed_nanos: i64,
    /// The bandwidth of the disk; 0 if it is not known.
    pub disk_bytes_per_second: i64,
    /// The heaviest clients that were throttled lately, heaviest first.
    pub throttled: Vec<ThrottledRow>,
}

/// A throttled client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ThrottledRow {
    /// The authenticated user.
    pub principal: String,
    /// Its `client.id`.
    pub client_id: String,
    /// Its IP address.
    pub host: String,
    /// The recent rate of one of its connections.
    pub bytes_per_second: i64,
}

encoded_as_fields!(DescribeObjectiveRequest {});
encoded_as_fields!(DescribeObjectiveResponse {
    error_code,
    objective_nanos,
    state,
    limit_bytes_per_second,
    requests,
    late_requests,
    disk_fixed_nanos,
    disk_bytes_per_second,
    throttled
});
encoded_as_fields!(ThrottledRow { principal, client_id, host, bytes_per_second });
own_api!(DescribeObjective: DescribeObjectiveRequest => DescribeObjectiveResponse);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::own_api_codec::tests::round_trip;
    use bytes::Bytes;
    use kafka_protocol::protocol::Decodable;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn responses_survive_their_encoding(name in ".{0,20}", number: i64, state: i8) {
            let row = ThrottledRow { client_id: name, bytes_per_second: number, ..ThrottledRow::default() };
            let response = DescribeObjectiveResponse { state, requests: number, throttled: vec![row], ..Default::default() };
            prop_assert_eq!(round_trip(&response), response);
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = DescribeObjectiveResponse::decode(&mut Bytes::from(bytes), 0);
        }
    }
}
