//! Scrub: a broker verifies its stored records. On the wire, it is version 1 of SelfTest.
//!
//! ```text
//! request  v1:  topic string (empty: all), partition int32 (-1: all), begin bool
//! response v1:  error code int16, broker epoch int64, replicas int64, pending int64,
//!               findings [topic string, partition int32, message string]
//! ```

use super::own_api_codec::{encoded_as_fields, own_api};

/// The API's only version.
pub const VERSION: i16 = 1;

/// Starts a scrub, or asks for its progress.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScrubRequest {
    /// The topic; empty for all.
    pub topic: String,
    /// The partition; -1 for all.
    pub partition: i32,
    /// False to only ask for the progress.
    pub begin: bool,
}

impl ScrubRequest {
    /// Creates a request.
    pub fn new(topic: &str, partition: i32, begin: bool) -> Self {
        Self { topic: topic.to_owned(), partition, begin }
    }
}

/// The state of the replicas that a request names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScrubResponse {
    /// Kafka's error code.
    pub error_code: i16,
    /// The epoch of the broker's registration. If it changes, the broker has restarted and forgotten the request.
    pub broker_epoch: i64,
    /// How many of them this broker has.
    pub replicas: i64,
    /// How many of them are still to be verified on request.
    pub pending: i64,
    /// The topic and the partition of each one that is not whole, and what is wrong.
    pub findings: Vec<((String, i32), String)>,
}

encoded_as_fields!(ScrubRequest { topic, partition, begin });
encoded_as_fields!(ScrubResponse { error_code, broker_epoch, replicas, pending, findings });
own_api!(Scrub: ScrubRequest => ScrubResponse);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::own_api_codec::tests::{encoded, round_trip};

    #[test]
    fn bytes_on_the_wire() {
        assert_eq!(encoded(&ScrubRequest::new("t", 3, true))[..], *b"\0\x01t\0\0\0\x03\x01");
        let findings = vec![(("t".to_owned(), 3), "why".to_owned())];
        let response = ScrubResponse { error_code: 0, broker_epoch: 7, replicas: 2, pending: 1, findings };
        assert_eq!(round_trip(&response), response);
    }
}
