//! PaceMoves, an API of Coreline's own between brokers: the balancer tells a broker how fast it may copy, and learns the latency of
//! its producers.
//!
//! ```text
//! request  v0:  bytes per second int64
//! response v0:  error code int16, requests [int32]
//! ```

use super::own_api_codec::{encoded_as_fields, own_api};

/// Sets the rate for the next 10 seconds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PaceMovesRequest {
    /// How fast the broker may copy the replicas that the balancer moves to it. 0 pauses the copies.
    pub bytes_per_second: i64,
}

/// The Produce requests since the previous PaceMoves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PaceMovesResponse {
    /// Kafka's error code.
    pub error_code: i16,
    /// Their numbers by the class of their latency, as the balancer defines it.
    pub requests: Vec<i32>,
}

encoded_as_fields!(PaceMovesRequest { bytes_per_second });
encoded_as_fields!(PaceMovesResponse { error_code, requests });
own_api!(PaceMoves: PaceMovesRequest => PaceMovesResponse);
