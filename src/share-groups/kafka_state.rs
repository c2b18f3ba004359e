//! Translates Kafka's topic `__share_group_state` into records of [`progress`](super::progress), for `coreline import`.
//!
//! Kafka stores a snapshot of each share-partition, followed by updates. Both have a start offset and ranges that may overlap:
//!
//! ```text
//! snapshot  start 0    0–9 available (1 delivery)
//! update    start 2    4–5 acknowledged, 12–12 archived        unfinished: 2–3, 6–9 (1 delivery), 10–11 (0); end 13
//! ```

use super::progress::Stored;
use super::snapshot::{Snapshot, UNFINISHED_MAX, Unfinished};
use bytes::Bytes;
use coreline_formats::cold::Gather;
use coreline_formats::ids::{PartitionId, PartitionIndex, TopicId};
use coreline_formats::protocol::wire::{DecodeError, Reader};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The types of Kafka's records.
const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;
/// Kafka's states of finished records. One that waits for its dead letter is not finished, and is delivered again.
const ACKNOWLEDGED: i8 = 2;
const ARCHIVED: i8 = 4;

#[derive(Clone, Copy, Debug)]
struct Range {
    first: i64,
    last: i64,
    is_finished: bool,
    deliveries: i16,
}

#[derive(Debug)]
struct State {
    /// Negative until a consumer has chosen it.
    start: i64,
    ranges: Vec<Range>,
}

/// The share-partitions in the records that were replayed.
#[derive(Debug, Default)]
pub struct KafkaState(BTreeMap<(Arc<str>, PartitionId), State>);

/// The state of one share-partition as the value of a record of `__consumer_offsets`.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the parts of a record")]
pub struct Translated {
    pub group: Arc<str>,
    pub partition: PartitionId,
    pub value: Bytes,
}

impl KafkaState {
    /// Applies the next record; `None` is a tombstone.
    ///
    /// # Errors
    /// The record is invalid, or has a type or version that Kafka 4.4 does not write.
    pub fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), DecodeError> {
        let r = &mut Reader::new(key);
        let unknown = |what: &str, found: i16| {
            DecodeError::Codec(format!("the state of a share group has the unknown {what} {found}"))
        };
        let kind = r.i16("type")?;
        if !matches!(kind, SNAPSHOT | UPDATE) {
            return Err(unknown("type", kind));
        }
        let group = Arc::from(r.string(false, "group")?);
        let key =
            (group, PartitionId { topic: TopicId(r.uuid("topic id")?), index: PartitionIndex(r.i32("partition")?) });
        let Some(value) = value else {
            self.0.remove(&key);
            return Ok(());
        };
        let r = &mut Reader::new(value);
        let version = r.i16("version")?;
        if version != 0 {
            return Err(unknown("version", version));
        }
        r.take(if kind == SNAPSHOT { 12 } else { 8 }, "epochs")?;
        let start = r.i64("start offset")?;
        r.take(if kind == SNAPSHOT { 16 } else { 0 }, "timestamps")?;
        let mut ranges = Vec::new();
        for _ in 0..r.array(true, "state batches")? {
            let (first, last) = (r.i64("first offset")?, r.i64("last offset")?);
            let is_finished = matches!(r.i8("delivery state")?, ACKNOWLEDGED | ARCHIVED);
            ranges.push(Range {
                first,
                last: last.min(i64::MAX - 1),
                is_finished,
                deliveries: r.i16("delivery count")?.max(0),
            });
            r.skip_tags(true)?;
        }
        if kind == SNAPSHOT {
            self.0.remove(&key);
        }
        let state = self.0.entry(key).or_insert(State { start, ranges: Vec::new() });
        // An update that leaves the start offset as it is has -1.
        state.start = state.start.max(start);
        state.ranges.append(&mut ranges);
        state.ranges.retain(|range| range.last >= state.start.max(range.first));
        Ok(())
    }

    /// Returns a record for each share-partition that has a start offset.
    pub fn records(&self) -> impl Iterator<Item = Translated> {
        self.0.iter().filter(|(_, state)| state.start >= 0).map(|((group, partition), state)| Translated {
            group: Arc::clone(group),
            partition: *partition,
            value: Stored { snapshot: state.snapshot().encode(), ..Stored::default() }.encode(),
        })
    }
}

impl State {
    /// If there are more unfinished records than a snapshot takes, it ends early, and later records are delivered again.
    fn snapshot(&self) -> Snapshot {
        let edges = self.ranges.iter().flat_map(|range| [range.first, range.last + 1]);
        let (mut snapshot, mut count) = (Snapshot::at(self.start), 0);
        for next in edges.filter(|edge| *edge > self.start).gather::<BTreeSet<_>>() {
            let first = snapshot.end;
            let covering = || self.ranges.iter().filter(|range| (range.first..=range.last).contains(&first));
            if !covering().any(|range| range.is_finished) {
                if next - first > UNFINISHED_MAX - count {
                    break;
                }
                count += next - first;
                let deliveries = covering().map(|range| range.deliveries).max().unwrap_or(0);
                snapshot.unfinished.push(Unfinished { first, last: next - 1, deliveries, dead: None });
            }
            snapshot.end = next;
        }
        snapshot
    }
}

/// The fuzz target: replays the bytes as the value of a snapshot, and as that of an update.
///
/// # Panics
/// If the coordinator could not read the result.
pub fn fuzz(value: &[u8]) {
    let mut state = KafkaState::default();
    for kind in [SNAPSHOT, UPDATE] {
        let _ = state.replay(value, Some(value));
        let _ = state.replay(&[&kind.to_be_bytes()[..], &[0; 22]].concat(), Some(value));
        state.records().for_each(|record| drop(Stored::decode(&record.value).expect("a valid state")));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    type Batch = (i64, i64, i8, i16);

    fn value(kind: i16, start: i64, batches: &[Batch]) -> Vec<u8> {
        let (epochs, timestamps) = if kind == SNAPSHOT { (12, 16) } else { (8, 0) };
        let mut bytes =
            [&vec![0; 2 + epochs], &start.to_be_bytes()[..], &vec![0; timestamps], &[batches.len() as u8 + 1]].concat();
        for (first, last, state, count) in batches {
            bytes.extend(
                [&first.to_be_bytes()[..], &last.to_be_bytes(), &state.to_be_bytes(), &count.to_be_bytes(), &[0]]
                    .concat(),
            );
        }
        bytes
    }

    fn apply(state: &mut KafkaState, kind: i16, value: Option<Vec<u8>>) -> Option<Snapshot> {
        state.replay(&[&kind.to_be_bytes()[..], &[0; 22]].concat(), value.as_deref()).expect("valid");
        state
            .records()
            .next()
            .map(|record| Snapshot::decode(&Stored::decode(&record.value).expect("valid").snapshot).expect("valid"))
    }

    #[test]
    fn updates_change_a_snapshot_and_the_next_one_replaces_it() {
        let state = &mut KafkaState::default();
        assert_eq!(apply(state, SNAPSHOT, Some(value(SNAPSHOT, -1, &[]))), None);
        apply(state, UPDATE, Some(value(UPDATE, 2, &[(0, 9, 0, 1)])));
        let found = apply(state, UPDATE, Some(value(UPDATE, -1, &[(4, 5, ACKNOWLEDGED, 1), (12, 12, ARCHIVED, 1)])));
        let unfinished = [(2, 3, 1), (6, 9, 1), (10, 11, 0)].map(|(first, last, deliveries)| Unfinished {
            first,
            last,
            deliveries,
            dead: None,
        });
        assert_eq!(found, Some(Snapshot { unfinished: unfinished.into(), ..Snapshot::at(13) }));
        assert_eq!(apply(state, SNAPSHOT, Some(value(SNAPSHOT, 1, &[]))), Some(Snapshot::at(1)));
        assert_eq!(apply(state, SNAPSHOT, None), None);
    }

    proptest! {
        #[test]
        fn any_ranges_give_a_valid_state(
            start in prop_oneof![-1..50_i64, any::<i64>()],
            batches in prop::collection::vec((prop_oneof![0..50_i64, any::<i64>()], prop_oneof![0..50_i64, any::<i64>()], 0..5_i8, any::<i16>()), 0..8),
            cut: prop::sample::Index,
        ) {
            let bytes = value(SNAPSHOT, start, &batches);
            fuzz(&bytes);
            fuzz(&bytes[..cut.index(bytes.len())]);
        }
    }
}
