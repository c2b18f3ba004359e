//! DescribeTraffic, an API of Coreline's own: the load of a broker by client, user, topic, core and disk, for
//! `coreline top` and the console.
//!
//! Clients and users have rates of the last 5 to 10 seconds. Topics, cores and disks have totals since startup, so their
//! rates are the difference between two responses.
//!
//! ```text
//! request  v0:  with topics bool
//! response v0:  error code int16, nanoseconds since startup int64, total rates,
//!               clients [client id, principal, host: string, rates], users [principal string, rates],
//!               topics [name string, records in, bytes in, bytes out: int64],
//!               cores [as in DescribeLoad], disks [directory string, commits, written bytes, read bytes: int64],
//!               peaks [topic string, limit, cores, widest: int32, load float64, measured seconds int64]
//! rates:        requests, received bytes, sent bytes: float64, per second
//! ```

use super::describe_load::CoreRow;
pub use super::own_api_codec::Appended;
use super::own_api_codec::{encoded_as_fields, own_api};

/// Asks for the load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DescribeTrafficRequest {
    /// Adds the topics, of which there may be many.
    pub with_topics: bool,
}

/// The load of one broker.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DescribeTrafficResponse {
    /// `CLUSTER_AUTHORIZATION_FAILED`, or 0.
    pub error_code: i16,
    /// The time since startup, in nanoseconds.
    pub nanos: i64,
    /// The rates of all clients, listed or not.
    pub total: RatesRow,
    /// The heaviest clients.
    pub clients: Vec<ClientRow>,
    /// The heaviest users, by principal.
    pub users: Vec<(String, RatesRow)>,
    /// The topics that were written or read.
    pub topics: Vec<TopicTotals>,
    /// The cores, in the order of their numbers.
    pub cores: Vec<CoreRow>,
    /// The log directories.
    pub disks: Vec<DiskTotals>,
    /// The topics that have been busy. Empty from release b1b18319, and with `coreline.balance=off`.
    pub peaks: Appended<Vec<TopicPeak>>,
}

/// The cores that a topic uses on one broker, and those that it has needed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TopicPeak {
    /// The topic.
    pub name: String,
    /// Its `coreline.max.cores`; 0 if it has none.
    pub limit: i32,
    /// The number of cores that have a replica of it.
    pub cores: i32,
    /// The number of cores that its replicas could use.
    pub widest: i32,
    /// Its highest load, in cores: 0.5 is half of the time of one core.
    pub load: f64,
    /// The time in which that was the highest.
    pub measured_seconds: i64,
}

/// Traffic per second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct RatesRow {
    /// Completed requests.
    pub requests: f64,
    /// Bytes of these requests.
    pub received_bytes: f64,
    /// Bytes of their responses.
    pub sent_bytes: f64,
}

/// The connections of one `client.id` and user from one host.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClientRow {
    /// The `client.id`.
    pub client_id: String,
    /// The user, such as `User:alice`.
    pub principal: String,
    /// The IP address.
    pub host: String,
    /// Its traffic.
    pub rates: RatesRow,
}

/// What clients have written to a topic and read from it, on one broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicTotals {
    /// The topic.
    pub name: String,
    /// Appended records.
    pub records_in: i64,
    /// Their bytes.
    pub bytes_in: i64,
    /// Bytes of records sent to consumers.
    pub bytes_out: i64,
}

/// The I/O for the records in one log directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiskTotals {
    /// The absolute path, as in DescribeLogDirs.
    pub directory: String,
    /// Group commits and direct writes.
    pub commits: i64,
    /// Bytes written to journals and segments, also by compaction.
    pub written_bytes: i64,
    /// Bytes read for consumers, followers and compaction.
    pub read_bytes: i64,
}

encoded_as_fields!(DescribeTrafficRequest { with_topics });
encoded_as_fields!(DescribeTrafficResponse { error_code, nanos, total, clients, users, topics, cores, disks, peaks });
encoded_as_fields!(TopicPeak { name, limit, cores, widest, load, measured_seconds });
encoded_as_fields!(RatesRow { requests, received_bytes, sent_bytes });
encoded_as_fields!(ClientRow { client_id, principal, host, rates });
encoded_as_fields!(TopicTotals { name, records_in, bytes_in, bytes_out });
encoded_as_fields!(DiskTotals { directory, commits, written_bytes, read_bytes });
own_api!(DescribeTraffic: DescribeTrafficRequest => DescribeTrafficResponse);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::own_api_codec::tests::{encoded, round_trip};
    use bytes::Bytes;
    use kafka_protocol::protocol::Decodable;
    use proptest::prelude::*;

    #[test]
    fn bytes_on_the_wire() {
        let rates = RatesRow { requests: 0.5, received_bytes: 2.0, sent_bytes: 3.0 };
        let response = DescribeTrafficResponse {
            nanos: 7,
            clients: vec![ClientRow { client_id: "c".into(), principal: "p".into(), host: "h".into(), rates }],
            topics: vec![TopicTotals { name: "t".into(), records_in: 1, bytes_in: 2, bytes_out: 3 }],
            disks: vec![DiskTotals { directory: "d".into(), commits: 4, written_bytes: 5, read_bytes: 6 }],
            ..DescribeTrafficResponse::default()
        };
        let expected = [
            &[0, 0, 0, 0, 0, 0, 0, 0, 0, 7][..],
            &[0; 24],
            b"\0\0\0\x01\0\x01c\0\x01p\0\x01h",
            &[0.5, 2.0, 3.0].map(f64::to_be_bytes).concat(),
            b"\0\0\0\0\0\0\0\x01\0\x01t",
            &[1, 2, 3].map(i64::to_be_bytes).concat(),
            b"\0\0\0\0\0\0\0\x01\0\x01d",
            &[4, 5, 6].map(i64::to_be_bytes).concat(),
        ];
        assert_eq!(encoded(&response)[..], [expected.concat(), vec![0; 4]].concat());
        let released = DescribeTrafficResponse::decode(&mut Bytes::from(expected.concat()), 0);
        assert_eq!(released.ok().as_ref(), Some(&response));
        let peak = TopicPeak { name: "t".into(), limit: 1, cores: 2, widest: 3, load: 0.5, measured_seconds: 4 };
        let response = DescribeTrafficResponse { peaks: Appended(vec![peak]), ..response };
        assert_eq!(round_trip(&response), response);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = DescribeTrafficResponse::decode(&mut Bytes::from(bytes), 0);
        }
    }
}
