//! Lists of each partition's segments, kept outside its directory: a load and `coreline log verify` find lost files and
//! lost directories by them.
//!
//! ```text
//! file    magic "CLSL" u32 | crc32c u32 of what follows | entries u32 | entry …
//! entry   topic id 16 | partition i32 | end i64 | rewrite u64 | segments u32 | base offset i64 …
//! ```
//! Integers are big-endian. The file is written from time to time, and an old list stays usable. A log grows at its
//! end; it loses segments at its beginning only if its start moves, which is recorded elsewhere. Everything else that
//! removes segments (compaction, truncation) first gives the directory a new *rewrite number*. If the directory has
//! another rewrite number than the list, only the list's first segment can be checked.
//!
//! A replica may leave the node and come back on another shard, while the file of the first shard still has its list. A
//! new leader epoch begins whenever a replica leaves, so of several lists, the one with the highest epoch counts. The
//! epoch is in an entry of its own before the list: end 0, rewrite number 2⁶⁴ − 1, and the epoch as the first base offset.
//! Older versions take it for an empty list.
//!
//! A replica can also be recreated within a leader epoch, as after the loss of its disk. So among lists of one epoch, the one
//! that was written last counts: it has the highest *generation*. That is the second base offset of the same entry, or 0 if
//! there is none. The third is the log start offset, if that is after the first segment's base offset. Older versions ignore both.

use crate::ids::{LeaderEpoch, PartitionId, PartitionIndex, TopicId};
use crate::log::crc_combine;
use bytes::{Buf, BufMut};
use crc32c::{crc32c, crc32c_append};
use uuid::Uuid;

const MAGIC: u32 = u32::from_be_bytes(*b"CLSL");
const HEADER_LEN: usize = 12;
const ENTRY_LEN: usize = 40;
/// End and rewrite number of an entry with a leader epoch.
const EPOCH: (i64, u64) = (0, u64::MAX);
/// The first entries of this kind had no epoch. They stood before the lists of replicas that had come back.
const UNKNOWN_EPOCH: LeaderEpoch = LeaderEpoch(-1);

/// The segments of a partition's directory, all of them durable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SegmentList {
    /// The partition's leader epoch when the list was written; `None` if an older version has written it.
    pub epoch: Option<LeaderEpoch>,
    /// The log start offset, if records in the segments are deleted; otherwise 0.
    pub start: i64,
    /// The offset after the last record in the segments.
    pub end: i64,
    /// The directory's rewrite number; 0 if it had none.
    pub rewrite: u64,
    /// Base offsets, ascending.
    pub bases: Vec<i64>,
}

/// The state of a partition's directory, as a load finds it.
#[derive(Clone, Copy, Debug)]
pub struct Found<'a> {
    /// The log start offset, from all sources.
    pub start: i64,
    /// The rewrite number.
    pub rewrite: u64,
    /// Base offsets of the segments, ascending.
    pub bases: &'a [i64],
}

impl SegmentList {
    /// Of several lists of a partition, the one with the highest rank counts.
    pub fn rank_in(&self, generation: i64) -> (Option<LeaderEpoch>, i64, i64) {
        (self.epoch, generation, self.end)
    }

    /// The [rank](Self::rank_in) among lists of one generation.
    pub fn rank(&self) -> (Option<LeaderEpoch>, i64) {
        (self.epoch, self.end)
    }

    /// The base offset of the first missing segment.
    ///
    /// ```text
    /// listed  0 100 200 | end 250    found  100 200    start 120 → nothing is missing: 0..100 is before the start
    ///                                                  start 0   → 0
    /// ```
    pub fn missing(&self, found: Found<'_>) -> Option<i64> {
        if found.rewrite != self.rewrite {
            // Compaction joins segments, and the joined segment has the base offset of its first: the oldest segment
            // must still exist.
            let first = *self.bases.first()?;
            let begins = found.bases.first().is_some_and(|base| *base <= found.start.max(first));
            return (self.end > found.start && !begins).then_some(first);
        }
        let ends = self.bases.iter().skip(1).copied().chain([self.end]);
        let live = self.bases.iter().zip(ends).filter(|(base, end)| *end > found.start && end > *base);
        live.map(|(base, _)| *base).find(|base| found.bases.binary_search(base).is_err())
    }

    /// The minimum end offset of the log; `None` if the list is too old to tell.
    pub fn end_at_least(&self, start: i64, rewrite: u64) -> Option<i64> {
        (rewrite == self.rewrite && self.end > start).then_some(self.end)
    }
}

/// Encodes the file one list at a time: its caller may pause in between.
#[derive(Debug)]
pub struct Encoder {
    out: Vec<u8>,
    entries: u32,
    /// The checksum of the entries.
    crc: u32,
}

impl Encoder {
    /// Creates an encoder with room for this many lists of a few segments. A longer file is copied when it grows.
    pub fn with_capacity(lists: usize) -> Self {
        let mut out = Vec::with_capacity(HEADER_LEN + lists * 3 * ENTRY_LEN);
        out.put_bytes(0, HEADER_LEN);
        Self { out, entries: 0, crc: 0 }
    }

    /// Adds the list of a partition. Only a list with a leader epoch can have a generation.
    pub fn push(&mut self, generation: i64, id: PartitionId, list: &SegmentList) {
        match list.epoch.map(|epoch| i64::from(epoch.0)) {
            Some(epoch) if list.start > 0 => self.put(id, EPOCH, &[epoch, generation, list.start]),
            Some(epoch) if generation == 0 => self.put(id, EPOCH, &[epoch]),
            Some(epoch) => self.put(id, EPOCH, &[epoch, generation]),
            None => {}
        }
        self.put(id, (list.end, list.rewrite), &list.bases);
    }

    fn put(&mut self, id: PartitionId, (end, rewrite): (i64, u64), bases: &[i64]) {
        let (start, out) = (self.out.len(), &mut self.out);
        out.put_u128(id.topic.0.as_u128());
        out.put_i32(id.index.0);
        out.put_i64(end);
        out.put_u64(rewrite);
        out.put_u32(u32::try_from(bases.len()).expect("segments are counted in 32 bits"));
        bases.iter().for_each(|base| out.put_i64(*base));
        self.crc = crc32c_append(self.crc, &out[start..]);
        self.entries += 1;
    }

    /// Returns the file.
    pub fn finish(self) -> Vec<u8> {
        let (mut out, entries) = (self.out, self.entries.to_be_bytes());
        let len = u32::try_from(out.len() - HEADER_LEN).expect("the lists of a shard take less than 4 GiB");
        let crc = crc_combine::combine(crc32c(&entries), self.crc, len);
        out[..HEADER_LEN].copy_from_slice([MAGIC.to_be_bytes(), crc.to_be_bytes(), entries].as_flattened());
        out
    }
}

/// Encodes the file at once.
#[doc(hidden)] // For the tests of other crates.
pub fn encode<'a>(lists: impl Iterator<Item = (PartitionId, &'a SegmentList)>) -> Vec<u8> {
    let mut file = Encoder::with_capacity(0);
    lists.for_each(|(id, list)| file.push(0, id, list));
    file.finish()
}

/// Decodes the file into its lists, each with its generation; `None` if it is damaged. An entry with a leader epoch counts as an
/// empty list.
pub fn decode(mut file: &[u8]) -> Option<impl Iterator<Item = (i64, PartitionId, SegmentList)>> {
    if file.len() < HEADER_LEN || file.get_u32() != MAGIC || file.get_u32() != crc32c(file) {
        return None;
    }
    let count = file.get_u32();
    let mut epoch_before = None;
    let entry = move |_| {
        if file.len() < ENTRY_LEN {
            return None;
        }
        let topic = TopicId(Uuid::from_u128(file.get_u128()));
        let id = PartitionId { topic, index: PartitionIndex(file.get_i32()) };
        let (end, rewrite, segments) = (file.get_i64(), file.get_u64(), file.get_u32() as usize);
        let bytes = segments.checked_mul(8).filter(|bytes| *bytes <= file.len())?;
        let (bases, rest) = file.split_at(bytes);
        file = rest;
        let mut bases = bases.as_chunks().0.iter().map(|base| i64::from_be_bytes(*base));
        if (end, rewrite) == EPOCH {
            let epoch = bases.next().and_then(|epoch| i32::try_from(epoch).ok()).map_or(UNKNOWN_EPOCH, LeaderEpoch);
            let generation = bases.next().unwrap_or(0);
            epoch_before = Some((id, epoch, generation, bases.next().unwrap_or(0)));
            return Some((generation, id, SegmentList { epoch: Some(epoch), ..SegmentList::default() }));
        }
        let (epoch, generation, start) = match epoch_before.take() {
            Some((of, epoch, generation, start)) if of == id => (Some(epoch), generation, start),
            _ => (None, 0, 0),
        };
        Some((generation, id, SegmentList { epoch, start, end, rewrite, bases: bases.collect() }))
    };
    Some((0..count).map_while(entry))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn list(bases: &[i64], end: i64) -> SegmentList {
        SegmentList { epoch: None, start: 0, end, rewrite: 7, bases: bases.to_vec() }
    }

    #[test]
    fn missing_segments_table() {
        let three = list(&[0, 100, 200], 250);
        for (start, rewrite, bases, missing) in [
            (0, 7, &[0, 100, 200, 300][..], None),
            (0, 7, &[100, 200], Some(0)),
            (0, 7, &[0, 200], Some(100)),
            (0, 7, &[0, 100], Some(200)),
            (0, 7, &[], Some(0)),
            // Deleted: all records are before the log start.
            (100, 7, &[100, 200], None),
            (99, 7, &[100, 200], Some(0)),
            (120, 7, &[200], Some(100)),
            (250, 7, &[], None),
            // Compacted since the list was written.
            (0, 8, &[0, 300], None),
            (0, 8, &[100, 200], Some(0)),
            (150, 8, &[100], None),
            (150, 8, &[200], Some(0)),
            (0, 8, &[], Some(0)),
            (250, 8, &[], None),
        ] {
            assert_eq!(three.missing(Found { start, rewrite, bases }), missing, "{start} {rewrite} {bases:?}");
        }
        // An empty active segment may be created again with another base offset.
        assert_eq!(list(&[0, 100], 100).missing(Found { start: 0, rewrite: 7, bases: &[0] }), None);
    }

    #[test]
    fn older_versions_take_a_leader_epoch_for_an_empty_list() {
        let (id, list) = (PartitionId::default(), list(&[0, 100], 150));
        let epoch = SegmentList { rewrite: u64::MAX, bases: vec![9], ..SegmentList::default() };
        let as_written = encode([(id, &epoch), (id, &list)].into_iter());
        assert_eq!(encode([(id, &SegmentList { epoch: Some(LeaderEpoch(9)), ..list })].into_iter()), as_written);
        for rewrite in [0, 7, u64::MAX] {
            let found = Found { start: 0, rewrite, bases: &[] };
            assert_eq!((epoch.missing(found), epoch.end_at_least(0, rewrite)), (None, None), "nothing is expected");
        }
    }

    #[test]
    fn a_generation_follows_the_leader_epoch_in_its_entry() {
        let (id, list, mut file) = (PartitionId::default(), list(&[0, 100], 150), Encoder::with_capacity(1));
        let epoch = SegmentList { rewrite: u64::MAX, bases: vec![9, 4], ..SegmentList::default() };
        let as_written = encode([(id, &epoch), (id, &list)].into_iter());
        file.push(4, id, &SegmentList { epoch: Some(LeaderEpoch(9)), ..list });
        assert_eq!(file.finish(), as_written);
        let found = decode(&as_written).expect("whole");
        let ranks: Vec<_> = found.map(|(generation, _, list)| list.rank_in(generation)).collect();
        assert_eq!(ranks, [(Some(LeaderEpoch(9)), 4, 0), (Some(LeaderEpoch(9)), 4, 150)]);
    }

    /// They had no epochs. Later, an entry without one stood before the lists of replicas that had come back.
    #[test]
    fn lists_of_older_versions_have_the_lowest_ranks() {
        let [first, second] = [1, 2].map(|n| PartitionId { index: PartitionIndex(n), ..PartitionId::default() });
        let came_back = SegmentList { rewrite: u64::MAX, ..SegmentList::default() };
        let list = list(&[0, 100], 150);
        let file = encode([(first, &came_back), (first, &list), (second, &list)].into_iter());
        let ranks: Vec<_> = decode(&file).expect("whole").map(|(_, _, list)| list.rank()).collect();
        assert_eq!(ranks, [(Some(UNKNOWN_EPOCH), 0), (Some(UNKNOWN_EPOCH), 150), (None, 150)]);
    }

    proptest! {
        #[test]
        fn lists_come_back(
            lists in proptest::collection::vec((any::<u128>(), any::<Option<i32>>(), 1..99_i64, any::<u64>(), proptest::collection::vec(0..99_i64, 0..5)), 0..5),
            at in any::<usize>(),
        ) {
            let lists: Vec<_> = lists.into_iter().map(|(topic, epoch, end, rewrite, bases)| {
                let id = PartitionId { topic: TopicId(Uuid::from_u128(topic)), index: PartitionIndex(3) };
                (id, SegmentList { epoch: epoch.map(LeaderEpoch), start: epoch.map_or(0, |_| end.max(0) / 2), end, rewrite, bases })
            }).collect();
            let mut file = encode(lists.iter().map(|(id, list)| (*id, list)));
            let found = decode(&file).expect("whole").map(|(_, id, list)| (id, list)).filter(|(_, list)| list.end > 0);
            prop_assert_eq!(found.collect::<Vec<_>>(), lists);
            let at = at % file.len();
            file[at] ^= 1;
            prop_assert!(decode(&file).is_none(), "damage is noticed");
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(mut file in proptest::collection::vec(any::<u8>(), 12..200)) {
            file[..4].copy_from_slice(&MAGIC.to_be_bytes());
            let crc = crc32c(&file[8..]);
            file[4..8].copy_from_slice(&crc.to_be_bytes());
            let _ = decode(&file).expect("the checksum is right").count();
        }
    }
}
