//! Limits the memory of waiting fetches with many partitions. A fetch of some thousand partitions holds megabytes for as long
//! as the client likes.
//!
//! A fetch that finds no room reads once and does not wait. If its response is empty, the response is delayed a little without
//! holding the memory, so that the client does not ask again at once.

use coreline_io::Runtime;
use kafka_protocol::messages::FetchRequest;
use std::cell::Cell;
use std::time::Duration;

/// The memory of one partition of a waiting fetch: its entry in the request, its read result, and its watch.
const PARTITION_BYTES: usize = 400;
/// A fetch that needs no more than this is not counted.
const UNCOUNTED_BYTES: usize = 32 << 10;
/// The longest delay of an empty response: the default of `fetch.max.wait.ms`.
const DELAY_MS: i32 = 500;

/// The memory of the waiting fetches of one shard.
#[derive(Debug)]
pub(super) struct LongPolls {
    max: usize,
    held: Cell<usize>,
}

/// Whether a fetch may wait for records.
pub(super) enum LongPoll<'a> {
    /// The fetch may wait as long as the client allows. Its memory is counted if it is large.
    Wait(Option<CountedBytes<'a>>),
    /// The fetch reads once. An empty response is delayed by this time.
    ReadOnce(Duration),
}

/// The counted memory of a waiting fetch. Dropping the value returns the bytes.
pub(super) struct CountedBytes<'a> {
    polls: &'a LongPolls,
    bytes: usize,
}

impl Drop for CountedBytes<'_> {
    fn drop(&mut self) {
        self.polls.held.set(self.polls.held.get() - self.bytes);
    }
}

impl LongPolls {
    pub(super) fn new(max: usize) -> Self {
        Self { max, held: Cell::default() }
    }

    /// Decides whether a fetch may wait. `in_session` is the number of partitions in its fetch session. If it may not wait, its
    /// `max_wait_ms` becomes 0.
    pub(super) fn begin(&self, fetch: &mut FetchRequest, in_session: usize) -> LongPoll<'_> {
        let named: usize = fetch.topics.iter().map(|topic| topic.partitions.len()).sum();
        let bytes = (named + in_session) * PARTITION_BYTES;
        if bytes <= UNCOUNTED_BYTES {
            return LongPoll::Wait(None);
        }
        if self.held.get() + bytes <= self.max {
            self.held.set(self.held.get() + bytes);
            return LongPoll::Wait(Some(CountedBytes { polls: self, bytes }));
        }
        let wait_ms = std::mem::take(&mut fetch.max_wait_ms).clamp(0, DELAY_MS);
        LongPoll::ReadOnce(Duration::from_millis(wait_ms.unsigned_abs().into()))
    }
}

impl LongPoll<'_> {
    /// Frees the memory of a fetch that was allowed to wait, or delays the empty response of a fetch that was not. Call
    /// this before the response is sent.
    pub(super) async fn end(self, clock: &Runtime, is_empty: bool) {
        match self {
            Self::Wait(counted) => drop(counted),
            Self::ReadOnce(delay) if is_empty => clock.sleep(delay).await,
            Self::ReadOnce(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};

    fn fetch_of(partitions: usize) -> FetchRequest {
        let topic = FetchTopic::default().with_partitions(vec![FetchPartition::default(); partitions]);
        FetchRequest::default().with_topics(vec![topic]).with_max_wait_ms(10_000)
    }

    #[test]
    fn only_large_fetches_are_counted_and_without_room_they_read_once() {
        let polls = LongPolls::new(1_000_000);
        let (mut large, mut second, mut small) = (fetch_of(2000), fetch_of(1), fetch_of(80));
        let waits = polls.begin(&mut large, 0);
        assert!(matches!(waits, LongPoll::Wait(Some(_))) && polls.held.get() == 800_000);
        assert!(matches!(polls.begin(&mut small, 0), LongPoll::Wait(None)));
        let once = polls.begin(&mut second, 999);
        assert!(
            matches!(once, LongPoll::ReadOnce(delay) if delay == Duration::from_millis(500)),
            "its session has 999 partitions"
        );
        assert_eq!((large.max_wait_ms, second.max_wait_ms, small.max_wait_ms), (10_000, 0, 10_000));
        drop(waits);
        assert!(matches!(polls.begin(&mut fetch_of(1), 999), LongPoll::Wait(Some(_))));
        assert_eq!(polls.held.get(), 0);
    }
}
