//! DescribeUsage: how late groups are, and who uses topics. On the wire, it is version 1 of DescribeTraffic. Each operation uses
//! some of the fields, and leaves the others empty.
//!
//! | operation | receiver | request | response |
//! | --- | --- | --- | --- |
//! | [`GROUP`] | coordinator | `group` | `lags`, measured now, with their partitions |
//! | [`GROUPS`] | any broker | `topics` (empty: all), `core`, `group` | a page of `lags` of the groups that it coordinates; `next_core` |
//! | [`TOPICS`] | any broker | `topics` | `topics` |
//! | [`CLIENTS`] | any broker | `topics` | `topics`, with their clients |
//! | [`MEASURE`], [`MEASURE_ALL`] | leader, from a coordinator | `positions` | one of `measurements` for each |
//! | [`SHARE_TIMES`] | any broker, from another | `times` | |

use super::own_api_codec::{encoded_as_fields, own_api};
use bytes::Bytes;
use uuid::Uuid;

/// The API's only version.
pub const VERSION: i16 = 1;

/// Asks for the lag of one group.
pub const GROUP: i8 = 0;
/// Asks for the lags of all groups.
pub const GROUPS: i8 = 1;
/// Asks when topics were last used.
pub const TOPICS: i8 = 2;
/// As [`TOPICS`], and asks for the connected clients.
pub const CLIENTS: i8 = 3;
/// Compares positions with the logs, without a read of the object store.
pub const MEASURE: i8 = 4;
/// As [`MEASURE`], but may download records.
pub const MEASURE_ALL: i8 = 5;
/// Passes on when topics were last used, so that the times outlive the sender.
pub const SHARE_TIMES: i8 = 6;

/// The most `topics`, `positions` or `times` of a request.
pub const ITEMS_MAX: usize = 1000;
/// The most `topics` of a [`CLIENTS`] request, and the most clients that a broker names for each.
pub const CLIENTS_MAX: usize = 100;
/// From this value of [`Lag::retention_used`] on, retention is about to overtake a group.
pub const RETENTION_WARNED: f64 = 0.75;

/// A request of a tool, or of another broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UsageRequest {
    /// What is asked.
    pub operation: i8,
    /// For [`GROUPS`], the last group of the page before.
    pub group: Option<String>,
    /// For [`GROUPS`], the `next_core` of the page before, or 0.
    pub core: i32,
    /// Names of topics.
    pub topics: Vec<String>,
    /// Where groups are.
    pub positions: Vec<Position>,
    /// What the sender knows.
    pub times: Vec<(Uuid, UseTimes)>,
}

/// The response. It leaves out what the client may not describe.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UsageResponse {
    /// Kafka's error code.
    pub error_code: i16,
    /// For [`GROUPS`], the core on which the next page continues after the last group of this one; -1 after the last page.
    pub next_core: i32,
    /// By group and topic.
    pub lags: Vec<Lag>,
    /// In the order of the request.
    pub measurements: Vec<Measurement>,
    /// The topics that exist.
    pub topics: Vec<TopicUse>,
}

/// How far a group has come in a partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The id of the topic.
    pub topic: Uuid,
    /// The index of the partition.
    pub partition: i32,
    /// The group.
    pub group: String,
    /// The committed offset; -1 if there is none.
    pub offset: i64,
    /// True for a share group.
    pub is_shared: bool,
    /// The stored state of a share group; empty if it has none yet.
    pub snapshot: Bytes,
    /// The committed offset at the last survey; -1 if it is unknown.
    pub previous_offset: i64,
    /// The offsets before this one were read, or are counted as expired already.
    pub counted_until: i64,
}

/// What a leader has found at a [`Position`].
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Measurement {
    /// False if it has found nothing, and the other fields are meaningless.
    pub is_known: bool,
    /// The log start offset, or a lower bound of it.
    pub log_start: i64,
    /// The high watermark.
    pub end: i64,
    /// No deliverable record before this offset is unread.
    pub first: i64,
    /// The unread offsets; 0 if none of them has a deliverable record.
    pub records: i64,
    /// The timestamp of the first unread record; negative if there is none, or it is unknown.
    pub oldest_ms: i64,
    /// See [`Lag::retention_used`].
    pub retention_used: f64,
    /// See [`Lag::expires_in_ms`].
    pub expires_in_ms: i64,
    /// The number of offsets from `counted_until` on that were deleted unread, and that the group has passed since.
    pub skipped: i64,
    /// The end of those offsets.
    pub skipped_until: i64,
}

/// Whether a group gains or loses, from the best to the worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trend {
    /// Nothing is unread.
    CaughtUp,
    /// Its lag shrinks.
    Gaining,
    /// It reads as fast as the records arrive.
    Steady,
    /// It has not been measured for long enough.
    #[default]
    Unknown,
    /// Its lag grows, although it reads.
    Losing,
    /// It does not advance.
    Stalled,
}

/// How late a group is in a topic.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Lag {
    /// The group.
    pub group: String,
    /// The topic.
    pub topic: String,
    /// The unread records.
    pub records: i64,
    /// The age of the oldest of them: 0 without one, and -1 if it is unknown.
    pub age_ms: i64,
    /// The partitions whose leaders have not responded. Their last figures count.
    pub unmeasured: i32,
    /// The partitions without a committed offset. All their records count.
    pub uncommitted: i32,
    /// The number of a [`Trend`].
    pub trend: i8,
    /// The time until it has caught up; -1 unless it gains.
    pub catch_up_ms: i64,
    /// The part of `retention.ms` or `retention.bytes` that the oldest unread record has used up. From 1 on, it may be deleted.
    pub retention_used: f64,
    /// The time until then; -1 if it is unknown, or will never come.
    pub expires_in_ms: i64,
    /// The records that were deleted unread, since this core became the coordinator.
    pub expired: i64,
    /// The time since the last of them was noticed.
    pub expired_ago_ms: i64,
    /// Only for [`GROUP`]: those that could be measured.
    pub partitions: Vec<PartitionLag>,
}

impl Lag {
    /// Returns the trend. That of a later version is unknown.
    pub fn trend(&self) -> Trend {
        let all = [Trend::CaughtUp, Trend::Gaining, Trend::Steady, Trend::Losing, Trend::Stalled];
        all.into_iter().find(|trend| *trend as i8 == self.trend).unwrap_or_default()
    }
}

/// How late a group is in a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionLag {
    /// The index.
    pub partition: i32,
    /// The committed offset; -1 if there is none.
    pub offset: i64,
    /// The high watermark.
    pub end: i64,
    /// As [`Lag::records`].
    pub records: i64,
    /// As [`Lag::age_ms`].
    pub age_ms: i64,
}

/// When a topic was last used, in milliseconds since the Unix epoch; 0 for never.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UseTimes {
    /// Nothing is known about the time before this one; 0 if nothing is known at all.
    pub watched_since_ms: i64,
    /// When a batch was appended.
    pub written_ms: i64,
    /// When a consumer got records.
    pub read_ms: i64,
    /// When a consumer asked for records, also if there were none.
    pub polled_ms: i64,
}

impl UseTimes {
    /// Returns what two observers know together.
    #[must_use]
    pub fn merged(self, other: Self) -> Self {
        let watches = [self.watched_since_ms, other.watched_since_ms].into_iter().filter(|since_ms| *since_ms > 0);
        Self {
            watched_since_ms: watches.min().unwrap_or(0),
            written_ms: self.written_ms.max(other.written_ms),
            read_ms: self.read_ms.max(other.read_ms),
            polled_ms: self.polled_ms.max(other.polled_ms),
        }
    }

    /// Returns the time of the last use of any kind.
    pub fn used_ms(self) -> i64 {
        self.written_ms.max(self.read_ms).max(self.polled_ms)
    }
}

/// The use of a topic, as one broker knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicUse {
    /// The topic.
    pub name: String,
    /// The times of the whole cluster. Those of other brokers may be a minute old.
    pub times: UseTimes,
    /// The clients whose open connections to this broker have used it.
    pub clients: Vec<TopicClient>,
}

/// The connections of one `client.id` and user from one host that write to a topic, or that read it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TopicClient {
    /// False for a consumer.
    pub writes: bool,
    /// The `client.id`.
    pub client_id: String,
    /// The user, such as `User:alice`.
    pub principal: String,
    /// The IP address.
    pub host: String,
}

encoded_as_fields!(UsageRequest { operation, group, core, topics, positions, times });
encoded_as_fields!(UsageResponse { error_code, next_core, lags, measurements, topics });
encoded_as_fields!(Position { topic, partition, group, offset, is_shared, snapshot, previous_offset, counted_until });
encoded_as_fields!(Measurement {
    is_known,
    log_start,
    end,
    first,
    records,
    oldest_ms,
    retention_used,
    expires_in_ms,
    skipped,
    skipped_until
});
encoded_as_fields!(Lag {
    group,
    topic,
    records,
    age_ms,
    unmeasured,
    uncommitted,
    trend,
    catch_up_ms,
    retention_used,
    expires_in_ms,
    expired,
    expired_ago_ms,
    partitions
});
encoded_as_fields!(PartitionLag { partition, offset, end, records, age_ms });
encoded_as_fields!(UseTimes { watched_since_ms, written_ms, read_ms, polled_ms });
encoded_as_fields!(TopicUse { name, times, clients });
encoded_as_fields!(TopicClient { writes, client_id, principal, host });
own_api!(DescribeUsage: UsageRequest => UsageResponse);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::own_api_codec::tests::{encoded, round_trip};
    use crate::protocol::schema;
    use kafka_protocol::protocol::Decodable;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_request_follows_its_schema(group: Option<String>, name: String, snapshot: Vec<u8>, number: i64) {
            let position = Position { group: name.clone(), snapshot: snapshot.into(), counted_until: number, ..Position::default() };
            let times = vec![(Uuid::max(), UseTimes { polled_ms: number, ..UseTimes::default() })];
            let request = UsageRequest { operation: MEASURE, group, core: 1, topics: vec![name], positions: vec![position], times };
            let bytes = encoded(&request);
            prop_assert!(schema::check(schema::DESCRIBE_USAGE, VERSION, false, &bytes).is_ok());
            prop_assert!(schema::check(schema::DESCRIBE_USAGE, VERSION, false, &bytes[..bytes.len() - 1]).is_err());
            prop_assert_eq!(round_trip(&request), request);
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes: Vec<u8>) {
            let _ = UsageRequest::decode(&mut Bytes::from(bytes.clone()), VERSION);
            let _ = UsageResponse::decode(&mut Bytes::from(bytes), VERSION);
        }
    }
}
