//! Incremental Fetch requests (KIP-227) to one broker of the source: a request names only the partitions whose position has
//! changed, so idle partitions cost the source nothing.

use coreline_formats::protocol::codec::text;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::{FetchRequest, TopicName};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How long the source may wait for records. A partition that joins the session waits as long.
pub(crate) const WAIT_MS: i32 = 500;
/// The most bytes of one partition in a response, unless its first batch is larger.
const PARTITION_BYTES_MAX: i32 = 1 << 20;
/// Only up to the last stable offset.
const READ_COMMITTED: i8 = 1;

/// The name of a topic, and the index of a partition.
pub(crate) type Key = (Arc<str>, i32);

/// Where to fetch a partition from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// The fetch offset.
    pub offset: i64,
    /// The leader epoch at the source. The fetch fails in any other, so that no truncation goes unnoticed.
    pub leader_epoch: i32,
}

/// The client's side of a fetch session.
#[derive(Debug, Default)]
pub(crate) struct FetchSession {
    /// 0 without a session.
    id: i32,
    epoch: i32,
    /// What the source knows.
    sent: BTreeMap<Key, Position>,
    /// The last partition that had records. A full request begins after it, so that each partition gets its turn.
    served: Option<Key>,
}

impl FetchSession {
    /// Returns the next request.
    pub(crate) fn request(&mut self, wanted: BTreeMap<Key, Position>, max_bytes: i32) -> FetchRequest {
        let mut changed: Vec<_> =
            wanted.iter().filter(|(key, at)| self.id == 0 || self.sent.get(*key) != Some(at)).collect();
        let first = changed.partition_point(|(key, _)| Some(*key) <= self.served.as_ref());
        changed.rotate_left(first);
        let topics = changed.chunk_by(|a, b| a.0.0 == b.0.0).map(|partitions| {
            let one = |((_, index), at): &(&Key, &Position)| {
                FetchPartition::default()
                    .with_partition(*index)
                    .with_current_leader_epoch(at.leader_epoch)
                    .with_fetch_offset(at.offset)
                    .with_partition_max_bytes(PARTITION_BYTES_MAX)
            };
            FetchTopic::default()
                .with_topic(TopicName(text(&partitions[0].0.0)))
                .with_partitions(partitions.iter().map(one).collect())
        });
        let gone: Vec<&Key> = self.sent.keys().filter(|key| self.id != 0 && !wanted.contains_key(key)).collect();
        let forgotten = gone.chunk_by(|a, b| a.0 == b.0).map(|keys| {
            ForgottenTopic::default()
                .with_topic(TopicName(text(&keys[0].0)))
                .with_partitions(keys.iter().map(|key| key.1).collect())
        });
        let request = FetchRequest::default()
            .with_max_wait_ms(WAIT_MS)
            .with_min_bytes(1)
            .with_max_bytes(max_bytes)
            .with_isolation_level(READ_COMMITTED)
            .with_session_id(self.id)
            .with_session_epoch(self.epoch)
            .with_topics(topics.collect())
            .with_forgotten_topics_data(forgotten.collect());
        self.sent = wanted;
        request
    }

    /// Notes a response without an error. `served` is its last partition with records.
    pub(crate) fn responded(&mut self, session_id: i32, served: Option<Key>) {
        let continues = session_id != 0 && (self.id == 0 || self.id == session_id);
        (self.id, self.epoch) = if continues { (session_id, self.epoch.checked_add(1).unwrap_or(1)) } else { (0, 0) };
        self.served = served.or(self.served.take());
    }

    /// Begins a new session with the next request.
    pub(crate) fn reset(&mut self) {
        (self.id, self.epoch) = (0, 0);
    }
}
