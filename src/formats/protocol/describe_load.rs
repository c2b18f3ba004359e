//! DescribeLoad, an API of Coreline's own: what the cores of a broker have done since its start, and what came into its
//! topics. Whoever asks twice sees from the difference which core works most, and which topic grows.
//!
//! ```text
//! request  v0:  with topics bool
//! response v0:  nanoseconds since the start int64 (0, and nothing else, for a client that may not describe the cluster),
//!               cores [core int32, busy nanoseconds int64 (-1: the core polls all the time), requests, received bytes,
//!                     sent bytes, written bytes, read bytes, stalls, nanoseconds of the longest stall,
//!                     connections, partitions: int64],
//!               topics [name string, bytes int64, records int64]
//! ```

use super::own_api_codec::{encoded_as_fields, own_api};

/// Asks for the load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DescribeLoadRequest {
    /// Adds the topics.
    pub with_topics: bool,
}

/// Totals since the broker's start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribeLoadResponse {
    /// The time since the start, in nanoseconds; 0 if the client may not describe the cluster.
    pub nanos: i64,
    /// In the order of their numbers.
    pub cores: Vec<CoreRow>,
    /// The topics into which clients have written, by name.
    pub topics: Vec<TopicRow>,
}

/// The load of one core.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CoreRow {
    /// The core, counted from 0 among those that the broker runs on.
    pub core: i32,
    /// How long its thread has worked, in nanoseconds; -1 if that is not known, because the core polls all the time.
    pub busy_nanos: i64,
    /// Answered requests.
    pub requests: i64,
    /// Bytes from clients and other brokers.
    pub received_bytes: i64,
    /// Bytes to them.
    pub sent_bytes: i64,
    /// Bytes written to files.
    pub written_bytes: i64,
    /// Bytes read from files.
    pub read_bytes: i64,
    /// How often a task has held the core for too long.
    pub stalls: i64,
    /// The longest of these times, in nanoseconds.
    pub longest_stall_nanos: i64,
    /// Open connections.
    pub connections: i64,
    /// The partitions that the core owns.
    pub partitions: i64,
}

/// What came into a topic on one broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicRow {
    /// The topic.
    pub name: String,
    /// Bytes of accepted batches.
    pub bytes: i64,
    /// Their records.
    pub records: i64,
}

encoded_as_fields!(DescribeLoadRequest { with_topics });
encoded_as_fields!(DescribeLoadResponse { nanos, cores, topics });
encoded_as_fields!(CoreRow {
    core,
    busy_nanos,
    requests,
    received_bytes,
    sent_bytes,
    written_bytes,
    read_bytes,
    stalls,
    longest_stall_nanos,
    connections,
    partitions
});
encoded_as_fields!(TopicRow { name, bytes, records });
own_api!(DescribeLoad: DescribeLoadRequest => DescribeLoadResponse);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::own_api_codec::tests::{encoded, round_trip};
    use bytes::Bytes;
    use kafka_protocol::protocol::Decodable;
    use proptest::prelude::*;

    #[test]
    fn bytes_on_the_wire() {
        assert_eq!(encoded(&DescribeLoadRequest { with_topics: true })[..], [1]);
        let core = CoreRow { core: 1, busy_nanos: 2, requests: 3, partitions: 4, ..CoreRow::default() };
        let topic = TopicRow { name: "t".into(), bytes: 5, records: 6 };
        let response = DescribeLoadResponse { nanos: 7, cores: vec![core], topics: vec![topic] };
        let long = |numbers: &[i64]| numbers.iter().flat_map(|n| n.to_be_bytes()).collect::<Vec<u8>>();
        let expected = [
            &long(&[7])[..],
            &[0, 0, 0, 1, 0, 0, 0, 1],
            &long(&[2, 3, 0, 0, 0, 0, 0, 0, 0, 4]),
            b"\0\0\0\x01\0\x01t",
            &long(&[5, 6]),
        ];
        assert_eq!(encoded(&response)[..], expected.concat());
        assert_eq!(round_trip(&response), response);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = DescribeLoadRequest::decode(&mut Bytes::from(bytes.clone()), 0);
            let _ = DescribeLoadResponse::decode(&mut Bytes::from(bytes), 0);
        }
    }
}
