//! The dead letters that a share-partition has redriven. They stay in their topic, so this is what keeps a second run from
//! delivering their records once more. It is part of the snapshot, so it becomes durable together with the reopened records.
//!
//! ```text
//! dead-letter partition   0     1       2     3     4       5
//! letter of               this  other   this  this  other   this
//! redriven                yes           yes   no            yes       2 spans: 0..3 and 4..6
//! ```
//!
//! ```text
//! number of partitions varint,
//! partitions [topic uuid, index int32, number of spans varint, spans [first position, end position]]
//! position: leader epoch, high and low 32 bits of the offset        varints
//! ```

use bytes::{BufMut, BytesMut};
use coreline_formats::ids::{PartitionId, PartitionIndex, TopicId};
use coreline_formats::protocol::share::redrive::Position;
use coreline_formats::protocol::wire::{DecodeError, Reader, put_varint};
use std::collections::BTreeMap;
use std::ops::Range;

/// The largest number of spans of one share-partition. Each snapshot has them all, at about 10 bytes each.
pub(crate) const SPANS_MAX: usize = 1000;

/// Spans of positions, by partition of a dead-letter topic. They ascend, are not empty, and do not touch each other.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Redriven(BTreeMap<PartitionId, Vec<Range<Position>>>);

impl Redriven {
    /// Returns the number of spans.
    pub fn spans(&self) -> usize {
        self.0.values().map(Vec::len).sum()
    }

    /// Returns true if the letter at a position was redriven.
    pub fn contains(&self, letters_in: PartitionId, position: Position) -> bool {
        let spans = self.0.get(&letters_in).map_or(&[][..], Vec::as_slice);
        spans.get(spans.partition_point(|span| span.end <= position)).is_some_and(|span| span.start <= position)
    }

    /// Adds a span. Returns false, and changes nothing, if there would be more than [`SPANS_MAX`].
    pub fn add(&mut self, letters_in: PartitionId, new: Range<Position>) -> bool {
        if new.is_empty() {
            return true;
        }
        let spans = self.0.get(&letters_in).map_or(&[][..], Vec::as_slice);
        let touched =
            spans.partition_point(|span| span.end < new.start)..spans.partition_point(|span| span.start <= new.end);
        if touched.is_empty() && self.spans() >= SPANS_MAX {
            return false;
        }
        let merged =
            spans[touched.clone()].iter().fold(new, |all, span| all.start.min(span.start)..all.end.max(span.end));
        self.0.entry(letters_in).or_default().splice(touched, [merged]);
        true
    }

    /// Forgets the letters of the topics that `select` chooses.
    pub fn remove_topics(&mut self, select: impl Fn(TopicId) -> bool) {
        self.0.retain(|id, _| !select(id.topic));
    }

    pub(super) fn encode(&self, buf: &mut BytesMut) {
        put_varint(buf, self.0.len() as u32);
        for (id, spans) in &self.0 {
            buf.put_slice(id.topic.0.as_bytes());
            buf.put_i32(id.index.0);
            put_varint(buf, spans.len() as u32);
            for Position { epoch, offset } in spans.iter().flat_map(|span| [span.start, span.end]) {
                [epoch as u32, (offset >> 32) as u32, offset as u32].into_iter().for_each(|part| put_varint(buf, part));
            }
        }
    }

    /// Reads the rest of a snapshot, which may be empty.
    pub(super) fn decode(r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let position = |r: &mut Reader<'_>| -> Result<Position, DecodeError> {
            let epoch = r.varint("leader epoch of a letter")? as i32;
            let (high, low) = (r.varint("offset of a letter")?, r.varint("offset of a letter")?);
            Ok(Position { epoch, offset: i64::from(high as i32) << 32 | i64::from(low) })
        };
        let mut redriven = Self::default();
        for _ in 0..if r.left() == 0 { 0 } else { r.varint("number of dead-letter partitions")? } {
            let id = PartitionId { topic: TopicId(r.uuid("topic")?), index: PartitionIndex(r.i32("partition")?) };
            for _ in 0..r.varint("number of spans")? {
                let span = position(r)?..position(r)?;
                if !span.start.is_valid() || span.end.offset < 0 || span.is_empty() || !redriven.add(id, span.clone()) {
                    let message = format!("the state of a share-partition has too many spans, or the invalid {span:?}");
                    return Err(DecodeError::Codec(message));
                }
            }
        }
        Ok(redriven)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn at(offset: i64) -> Position {
        Position { epoch: 0, offset }
    }

    #[test]
    fn the_number_of_gaps_is_limited_and_filling_one_makes_room() {
        let (mut redriven, id) = (Redriven::default(), PartitionId::default());
        assert!((0..SPANS_MAX as i64).all(|number| redriven.add(id, at(2 * number)..at(2 * number + 1))));
        assert!(!redriven.add(id, at(5000)..at(5001)) && !redriven.contains(id, at(5000)));
        assert!(redriven.add(id, at(1)..at(2)) && redriven.add(id, at(5000)..at(5001)));
        assert!(!redriven.contains(id, Position { epoch: 1, offset: 0 }), "the offset was reused");
    }

    proptest! {
        #[test]
        fn spans_hold_what_was_added(added in prop::collection::vec((0..2_i32, 0..60_i64, 0..6_i64), 0..30), base in 0..1_i64 << 40) {
            let id = |index| PartitionId { index: PartitionIndex(index), ..PartitionId::default() };
            let (mut redriven, mut model) = (Redriven::default(), std::collections::BTreeSet::new());
            for (index, first, length) in added {
                prop_assert!(redriven.add(id(index), at(base + first)..at(base + first + length)));
                model.extend((first..first + length).map(|offset| (index, offset)));
            }
            for (index, offset) in (0..2).flat_map(|index| (0..70).map(move |offset| (index, offset))) {
                prop_assert_eq!(redriven.contains(id(index), at(base + offset)), model.contains(&(index, offset)));
            }
            prop_assert_eq!(redriven.spans(), model.iter().filter(|(index, offset)| !model.contains(&(*index, offset + 1))).count());
            let mut buf = BytesMut::new();
            redriven.encode(&mut buf);
            prop_assert_eq!(Redriven::decode(&mut Reader::new(&buf)), Ok(redriven));
        }
    }
}
