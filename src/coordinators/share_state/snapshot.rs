//! The durable form of a share-partition: where delivery goes on, and which records before that are unfinished.
//!
//! ```text
//! end int64, number of ranges varint,
//! ranges [distance to the range behind it or to `end`, length − 1, deliveries, cause]   varints, from the last to the first
//! number of epochs varint, epochs [leader epoch int32, start int64]                     absent if there are none and nothing follows
//! the redriven dead letters, see `redriven`                                          absent if there are none
//! ```
//!
//! Release b1b18319 neither writes nor reads the last two parts.
//!
//! Finished records take no space, so the size depends on the lock limit alone, not on how far apart the records are.

use super::offset_reuse_detection::Lineage;
use super::redriven::Redriven;
use bytes::{BufMut, Bytes, BytesMut};
use coreline_formats::protocol::wire::{DecodeError, Reader, put_varint};

/// The largest number of unfinished records of one share-partition, whatever the settings and the sizes of batches are.
pub const UNFINISHED_MAX: i64 = 20_000;

/// Why a record is not delivered again although no consumer has accepted it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A consumer has rejected it.
    Rejected = 1,
    /// It has reached `share.delivery.count.limit`.
    DeliveryLimit = 2,
}

/// Consecutive unfinished records with the same history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Unfinished {
    /// The first offset.
    pub first: i64,
    /// The last offset.
    pub last: i64,
    /// The number of deliveries that have ended.
    pub deliveries: i16,
    /// Set if the records wait to be written to the dead-letter topic.
    pub dead: Option<Cause>,
}

/// The durable state of a share-partition. Locks are not part of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// No record from this offset on was delivered.
    pub end: i64,
    /// The unfinished records before `end`, in ascending order. All others before `end` are finished.
    pub unfinished: Vec<Unfinished>,
    /// The leader epochs of the records before `end`, as far as they are known.
    pub lineage: Lineage,
    /// The dead letters whose records were made available again.
    pub redriven: Redriven,
}

impl Snapshot {
    /// Creates the state of a share-partition that begins at `offset`.
    pub fn at(offset: i64) -> Self {
        Self { end: offset, ..Self::default() }
    }

    /// Returns the share-partition start offset: all records before it are finished.
    pub fn start(&self) -> i64 {
        self.unfinished.first().map_or(self.end, |range| range.first)
    }

    /// Returns the number of offsets before `log_end` that are not finished (KIP-1226).
    pub fn lag(&self, log_end: i64) -> i64 {
        let unfinished: i64 = self.unfinished.iter().map(|range| range.last - range.first + 1).sum();
        unfinished.saturating_add((log_end - self.end).max(0))
    }

    /// Encodes the state.
    pub fn encode(&self) -> Bytes {
        let mut buf = BytesMut::with_capacity(16 + 6 * self.unfinished.len());
        buf.put_i64(self.end);
        put_varint(&mut buf, self.unfinished.len() as u32);
        let mut next = self.end;
        for range in self.unfinished.iter().rev() {
            let distance = next - range.last - 1;
            // One slow record may be billions of offsets behind the others.
            let numbers = [(distance >> 32) as u32, distance as u32, (range.last - range.first) as u32];
            let history = [range.deliveries as u32, range.dead.map_or(0, |cause| cause as u32)];
            numbers.into_iter().chain(history).for_each(|number| put_varint(&mut buf, number));
            next = range.first;
        }
        let has_redriven = self.redriven.spans() > 0;
        if has_redriven || self.lineage.newest().is_some() {
            self.lineage.encode(&mut buf);
        }
        if has_redriven {
            self.redriven.encode(&mut buf);
        }
        buf.freeze()
    }

    /// Decodes a state.
    ///
    /// # Errors
    /// The bytes are truncated, or describe negative offsets or more than [`UNFINISHED_MAX`] records.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let invalid = |what: &str| DecodeError::Codec(format!("the state of a share-partition has {what}"));
        let r = &mut Reader::new(bytes);
        let end = r.i64("end offset")?;
        if end < 0 {
            return Err(invalid("a negative end offset"));
        }
        let (mut unfinished, mut next, mut records) = (Vec::new(), end, 0);
        for _ in 0..r.varint("number of ranges")? {
            let distance = i128::from(r.varint("distance")?) << 32 | i128::from(r.varint("distance")?);
            let length = i64::from(r.varint("length")?) + 1;
            let first =
                i64::try_from(i128::from(next) - distance - i128::from(length)).ok().filter(|first| *first >= 0);
            next = first.ok_or_else(|| invalid("a negative offset"))?;
            records += length;
            if records > UNFINISHED_MAX {
                return Err(invalid("too many unfinished records"));
            }
            let deliveries = i16::try_from(r.varint("deliveries")?).map_err(|_| invalid("too many deliveries"))?;
            let dead = match r.varint("cause")? {
                0 => None,
                1 => Some(Cause::Rejected),
                2 => Some(Cause::DeliveryLimit),
                other => return Err(invalid(&format!("the unknown cause {other}"))),
            };
            unfinished.push(Unfinished { first: next, last: next + length - 1, deliveries, dead });
        }
        unfinished.reverse();
        Ok(Self { end, unfinished, lineage: Lineage::decode(r)?, redriven: Redriven::decode(r)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
    use coreline_formats::protocol::share::redrive::Position;
    use proptest::prelude::*;

    #[test]
    fn the_format_is_stable() {
        let range = |first, last, deliveries, dead| Unfinished { first, last, deliveries, dead };
        let unfinished = vec![range(3, 3, 2, None), range(10, 14, 1, Some(Cause::Rejected))];
        let mut snapshot = Snapshot { unfinished, ..Snapshot::at(20) };
        let of_b1b18319 = [0, 0, 0, 0, 0, 0, 0, 20, 2, 0, 5, 4, 1, 1, 0, 6, 0, 2, 0];
        assert_eq!(&snapshot.encode()[..], of_b1b18319);
        assert_eq!(Snapshot::decode(&of_b1b18319).as_ref(), Ok(&snapshot));
        snapshot.lineage.note(LeaderEpoch(7), Offset(3));
        assert_eq!(snapshot.encode(), [&of_b1b18319[..], &[1, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 3]].concat());
        assert_eq!((snapshot.start(), snapshot.lag(25), snapshot.lag(0)), (3, 11, 6));
        snapshot.lineage = Lineage::default();
        snapshot.redriven.add(PartitionId::default(), Position::default()..Position { epoch: 2, offset: 9 });
        let with_letters = [&of_b1b18319[..], &[0, 1], &[0; 20], &[1, 0, 0, 0, 2, 0, 9]].concat();
        assert_eq!((snapshot.encode(), Snapshot::decode(&with_letters)), (with_letters.clone().into(), Ok(snapshot)));
    }

    proptest! {
        #[test]
        fn snapshots_survive_a_round_trip(ranges in prop::collection::vec((0..1_i64 << 40, 0..100_i64, 0..30_i16, 0..3_usize), 0..50)) {
            let mut snapshot = Snapshot::at(0);
            for (distance, length, deliveries, cause) in ranges {
                let (first, dead) = (snapshot.end + distance, [None, Some(Cause::Rejected), Some(Cause::DeliveryLimit)][cause]);
                snapshot.unfinished.push(Unfinished { first, last: first + length, deliveries, dead });
                snapshot.end = first + length + 1;
                snapshot.lineage.note(LeaderEpoch(snapshot.unfinished.len() as i32 + i32::from(deliveries % 3)), Offset(first));
            }
            prop_assert_eq!(Snapshot::decode(&snapshot.encode()), Ok(snapshot));
        }

        #[test]
        fn arbitrary_bytes_are_refused_or_valid(end: i64, rest in prop::collection::vec(prop_oneof![0..3_u8, any::<u8>()], 0..40)) {
            if let Ok(snapshot) = Snapshot::decode(&[&end.to_be_bytes()[..], &rest].concat()) {
                prop_assert!(snapshot.start() >= 0 && snapshot.lag(0) <= UNFINISHED_MAX);
                prop_assert_eq!(Snapshot::decode(&snapshot.encode()), Ok(snapshot));
            }
        }
    }
}
