//! When each topic was last used, as far as one broker knows. Times only advance, so brokers can merge them in any order.
//!
//! A change is passed on within a minute. One that moves a time by more than a minute is *urgent*, and is passed on at once. So a
//! busy topic costs one write a minute, and a crash loses at most a minute of precision, or the uses of its last seconds.
//!
//! ```text
//! file:  "CTU1", saved ms, watched since ms, [topic id, watched since ms, written ms, read ms, polled ms], CRC-32C
//! ```

use bytes::{Buf, BufMut};
use coreline_formats::cold::Gather;
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::usage::UseTimes;
use coreline_formats::sealed;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use uuid::Uuid;

pub(crate) const MAGIC: &[u8; 4] = b"CTU1";
pub(crate) const PRECISION_MS: i64 = 60_000;
/// A node that has not saved its ledger for longer has not been watching. It may have run an older version.
const GAP_MS_MAX: i64 = 24 * 3_600_000;
const HEAD_LEN: usize = 16;
const ENTRY_LEN: usize = 48;

#[derive(Clone, Copy, Debug, Default)]
struct Entry {
    times: UseTimes,
    /// The value of [`Ledger::changes`] after this broker last saw a use itself.
    change: u64,
}

/// The times of all topics. It belongs to one shard of the node.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    topics: BTreeMap<TopicId, Entry>,
    /// Uses before this time may be missing, whatever the topics say.
    pub(crate) complete_since_ms: i64,
    /// Counts the changes.
    pub(crate) changes: u64,
    /// The value of `changes` after the last urgent one.
    pub(crate) urgent: u64,
}

impl Ledger {
    pub(crate) fn len(&self) -> usize {
        self.topics.len()
    }

    pub(crate) fn get(&self, id: TopicId) -> Option<UseTimes> {
        self.topics.get(&id).map(|entry| self.times_of(entry))
    }

    fn times_of(&self, entry: &Entry) -> UseTimes {
        let since_ms = entry.times.watched_since_ms;
        UseTimes {
            watched_since_ms: if since_ms > 0 { since_ms.max(self.complete_since_ms) } else { 0 },
            ..entry.times
        }
    }

    /// Adds what this broker has seen itself, or what another one has told.
    pub(crate) fn merge(&mut self, id: TopicId, times: UseTimes, is_own: bool) {
        let entry = self.topics.entry(id).or_default();
        let (old, new) = (entry.times, entry.times.merged(times));
        if new == old {
            return;
        }
        self.changes += 1;
        *entry = Entry { times: new, change: if is_own { self.changes } else { entry.change } };
        let moves = [(old.written_ms, new.written_ms), (old.read_ms, new.read_ms), (old.polled_ms, new.polled_ms)];
        if moves.iter().any(|(old_ms, new_ms)| new_ms.saturating_sub(*old_ms) > PRECISION_MS) {
            self.urgent = self.changes;
        }
    }

    pub(crate) fn remove(&mut self, id: TopicId) {
        self.topics.remove(&id);
    }

    /// Looks at the next `count` topics after `last`, and moves that to the last of them, or to `None` at the end. Returns those
    /// that this broker has seen used after a change, or all of them.
    pub(crate) fn page(
        &self,
        last: &mut Option<TopicId>,
        count: usize,
        since: Option<u64>,
    ) -> Vec<(TopicId, UseTimes)> {
        let next: Vec<_> = self.topics.range((last.map_or(Unbounded, Excluded), Unbounded)).take(count).collect();
        *last = next.last().filter(|_| next.len() == count).map(|(id, _)| **id);
        let changed = next.into_iter().filter(|(_, entry)| since.is_none_or(|since| entry.change > since));
        changed.map(|(id, entry)| (*id, self.times_of(entry))).collect()
    }

    /// Returns the beginning of the body of a file. [`put`] adds the topics.
    pub(crate) fn head(&self, now_ms: i64) -> Vec<u8> {
        [now_ms, self.complete_since_ms].map(i64::to_be_bytes).concat()
    }

    /// Reads a file; `None` if it is corrupt.
    pub(crate) fn decode(file: &[u8], now_ms: i64) -> Option<Self> {
        let mut body = sealed::unseal(MAGIC, file).ok().filter(|body| body.len() % ENTRY_LEN == HEAD_LEN)?;
        let (saved_ms, since_ms) = (body.get_i64(), body.get_i64());
        let entry = |mut bytes: &[u8]| {
            let id = TopicId(Uuid::from_u128(bytes.get_u128()));
            let [watched_since_ms, written_ms, read_ms, polled_ms] = [(); 4].map(|()| bytes.get_i64());
            (id, Entry { times: UseTimes { watched_since_ms, written_ms, read_ms, polled_ms }, change: 0 })
        };
        let complete_since_ms = if now_ms.saturating_sub(saved_ms) > GAP_MS_MAX { now_ms } else { since_ms };
        let topics = body.as_chunks::<ENTRY_LEN>().0.iter().map(|bytes| entry(bytes)).gather();
        Some(Self { topics, complete_since_ms, ..Self::default() })
    }
}

/// Adds a topic to the body of a file.
pub(crate) fn put(body: &mut Vec<u8>, id: TopicId, times: UseTimes) {
    body.put_u128(id.0.as_u128());
    [times.watched_since_ms, times.written_ms, times.read_ms, times.polled_ms]
        .into_iter()
        .for_each(|ms| body.put_i64(ms));
}

/// Decodes arbitrary bytes as the body of the file with the times of topics.
pub fn fuzz(bytes: &[u8]) {
    let _ = Ledger::decode(&sealed::seal(MAGIC, |body| body.extend(bytes)), 0)
        .map(|ledger| ledger.page(&mut None, 9, None));
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn topic(number: u128) -> TopicId {
        TopicId(Uuid::from_u128(number))
    }

    fn written(written_ms: i64) -> UseTimes {
        UseTimes { watched_since_ms: 1, written_ms, ..UseTimes::default() }
    }

    #[test]
    fn only_own_uses_are_passed_on_and_only_those_after_a_pause_at_once() {
        let mut ledger = Ledger::default();
        ledger.merge(topic(1), written(100_000), true);
        ledger.merge(topic(1), written(105_000), true);
        ledger.merge(topic(1), written(7), false);
        assert_eq!((ledger.urgent, ledger.changes), (1, 2));
        ledger.merge(topic(2), written(100_000), false);
        assert_eq!(ledger.page(&mut None, 9, Some(1)), [(topic(1), written(105_000))]);
        assert_eq!((ledger.page(&mut None, 9, Some(2)).len(), ledger.page(&mut None, 9, None).len()), (0, 2));
        let mut last = None;
        assert_eq!(
            [(); 3].map(|()| (ledger.page(&mut last, 1, None).len(), last.is_some())),
            [(1, true), (1, true), (0, false)]
        );
    }

    proptest! {
        #[test]
        fn a_file_keeps_the_times_but_a_gap_ends_the_watch(all: BTreeMap<u128, i64>, damage: prop::sample::Index) {
            let mut body = Ledger::default().head(5);
            all.iter().for_each(|(id, ms)| put(&mut body, topic(*id), written(*ms)));
            let mut file = sealed::seal(MAGIC, |out| out.extend(&body)).to_vec();
            for (now_ms, watched_since_ms) in [(GAP_MS_MAX, 1), (2 * GAP_MS_MAX, 2 * GAP_MS_MAX)] {
                let ledger = Ledger::decode(&file, now_ms).expect("it is whole");
                for (id, ms) in &all {
                    prop_assert_eq!(ledger.get(topic(*id)), Some(UseTimes { watched_since_ms, ..written(*ms) }));
                }
            }
            *damage.get_mut(&mut file) ^= 1;
            prop_assert!(Ledger::decode(&file, 0).is_none());
            fuzz(&file);
        }
    }
}
