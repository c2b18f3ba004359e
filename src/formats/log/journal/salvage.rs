//! Reads a damaged journal: collects all intact frames, finds the offsets that are missing, and writes a new lap with
//! the rest.
//!
//! ```text
//! frames   [ 0: a 0–9 ][ 1: a 10–19 ][ 2: damaged ][ 3: a 30–39, b 0–4 ]
//! missing  frame 2; a 20–29, unless the segment of `a` has them
//! new lap  [ a 0–9 ][ a 10–19 ][ a 20–29: a batch without records; a 30–39, b 0–4 ]
//! ```
//! A partition's log must have no gap in its offsets. A batch without records covers the lost range, as after
//! compaction, so that later records stay readable.

use super::{BLOCK, Entry, FrameBuilder, FrameHeader, Lap, decode_frame, unknown_kind};
use crate::cold::Order;
use crate::ids::PartitionIndex;
use crate::ids::{LeaderEpoch, Offset, PartitionId};
use crate::log::batch::{self, HEADER_LEN, RecordBatchHeader};
use crate::log::checked_lines::{checked, has_checksum, with_checksum};
use crate::log::partition_metadata::{decode_id, encode_id};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A file beside the journals. It says that records are missing which other brokers may have: at its next start, the
/// broker waits until these can lead. Contains the [`LogEnds`] of the partitions that others have, too, as lines of text with
/// a checksum. If a broker cannot read them, it waits for all others.
pub const LEFT_FILE: &str = "left-to-others";

/// How far the log of a partition reaches. Salvaged logs have lost only their ends. So of the replicas that had all
/// acknowledged records, the one with the greatest end has everything that any of them has left.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogEnd {
    /// The leader epoch of the last batch.
    pub epoch: LeaderEpoch,
    /// The offset after it.
    pub offset: Offset,
}

impl LogEnd {
    /// Returns the end of a log whose last batch has this header.
    pub fn after(batch: &RecordBatchHeader) -> Self {
        Self { epoch: batch.partition_leader_epoch, offset: batch.next_offset() }
    }
}

/// The ends of logs, by partition.
pub type LogEnds = Vec<(PartitionId, LogEnd)>;

/// Returns a line `TOPIC-ID PARTITION EPOCH OFFSET` for each log, and their checksum.
pub fn encode_log_ends(ends: &LogEnds) -> String {
    let line = |(id, end): &(PartitionId, LogEnd)| {
        format!("{} {} {} {}\n", encode_id(id.topic), id.index, end.epoch, end.offset)
    };
    with_checksum(ends.iter().map(line).collect())
}

/// Parses that text; `None` if it is corrupt, or has no checksum.
pub fn decode_log_ends(file: &[u8]) -> Option<LogEnds> {
    let text = std::str::from_utf8(file).ok().filter(|text| has_checksum(text))?;
    let entry = |line: &str| {
        let [topic, index, epoch, offset] = line.split(' ').collect::<Vec<_>>()[..] else { return None };
        let id = PartitionId { topic: decode_id(topic)?, index: PartitionIndex(index.parse().ok()?) };
        Some((id, LogEnd { epoch: LeaderEpoch(epoch.parse().ok()?), offset: Offset(offset.parse().ok()?) }))
    };
    checked(text)?.into_iter().map(entry).collect()
}

/// Limit on the partitions named in a message.
const NAMED_MAX: usize = 8;

/// The readable frames of one lap.
#[derive(Debug)]
pub struct LapPart {
    lap: Lap,
    /// By frame number; numbers may be missing.
    frames: Vec<(u64, Vec<Entry>)>,
    /// The kind of an entry that this version does not know, if a frame has one.
    newer: Option<u8>,
}

/// The journal has an entry that this version does not know. It is not damaged: a newer version has written it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "it has an entry of kind {kind}, which this version does not know. A newer Coreline has written it: use that \
     version, or a later one. Nothing was changed"
)]
pub struct NewerEntry {
    /// The kind.
    pub kind: u8,
}

/// Returns the frame at the start of `bytes`: its header, and its entries or the first kind of entry that this version
/// does not know. `None` if no intact frame begins there.
fn frame_at(bytes: &Bytes) -> Option<(FrameHeader, Result<Vec<Entry>, u8>)> {
    if let Some((header, entries)) = decode_frame(bytes) {
        return Some((header, Ok(entries)));
    }
    let kind = unknown_kind(bytes)?;
    Some((FrameHeader::parse(bytes)?, Err(kind)))
}

impl LapPart {
    /// Reads the newest lap of a journal file; `None` if no frame is intact.
    pub fn read(file: &Bytes) -> Option<Self> {
        let begin = |lap| Self { lap, frames: Vec::new(), newer: None };
        let mut part = begin(Lap::default());
        let mut at = 0;
        while at < file.len() {
            let Some((header, entries)) = frame_at(&file.slice(at..)) else {
                at += BLOCK;
                continue;
            };
            at += header.encoded_len();
            if header.lap > part.lap {
                part = begin(header.lap);
            }
            let follows = part.frames.last().is_none_or(|(last, _)| header.sequence > *last);
            if header.lap == part.lap && follows {
                match entries {
                    Ok(entries) => part.frames.push((header.sequence, entries)),
                    Err(kind) => part.newer = part.newer.or(Some(kind)),
                }
            }
        }
        (!part.frames.is_empty() || part.newer.is_some()).then_some(part)
    }

    /// The lap.
    pub const fn lap(&self) -> Lap {
        self.lap
    }

    /// Returns the content of the lap's first frame: the first lap to replay, and the number of frames of the previous
    /// lap.
    fn start(&self) -> Option<(Lap, Option<u64>)> {
        let (_, entries) = self.frames.first().filter(|(sequence, _)| *sequence == 0)?;
        entries.iter().find_map(|entry| match entry {
            Entry::LiveFrom { lap, frames_before } => Some((*lap, *frames_before)),
            _ => None,
        })
    }
}

/// Offsets `from..to` of a partition are neither in an intact frame nor in the partition's segments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Missing {
    /// The partition.
    pub partition: PartitionId,
    /// The first offset that is missing.
    pub from: i64,
    /// The first offset after the gap.
    pub to: i64,
}

/// The readable content of a shard's damaged journal.
#[derive(Debug)]
pub struct Salvage {
    /// The newest lap with an intact frame.
    pub newest: Lap,
    /// Number of intact frames.
    pub whole: u64,
    /// Number of frames known to be lost. More may be lost at the end, or in laps without any intact frame.
    pub lost: u64,
    /// The missing offset ranges.
    pub missing: Vec<Missing>,
    frames: Vec<Vec<Entry>>,
}

impl Salvage {
    /// Joins the laps of a shard. `segments_end` returns the offset after the last record in a partition's segments, if
    /// it has any.
    ///
    /// # Errors
    /// A lap that a start would replay has an entry of a newer version.
    pub fn of(mut laps: Vec<LapPart>, segments_end: impl Fn(PartitionId) -> Option<i64>) -> Result<Self, NewerEntry> {
        laps.order_by_key(|part| part.lap);
        let live_from = laps.iter().rev().find_map(LapPart::start).map_or(Lap::default(), |(lap, _)| lap);
        laps.retain(|part| part.lap >= live_from);
        if let Some(kind) = laps.iter().find_map(|part| part.newer) {
            return Err(NewerEntry { kind });
        }
        let mut all = Self {
            newest: laps.last().map_or(Lap::default(), |part| part.lap),
            whole: laps.iter().map(|part| part.frames.len() as u64).sum(),
            lost: 0,
            missing: Vec::new(),
            frames: Vec::new(),
        };
        for (n, part) in laps.iter().enumerate() {
            let next = laps.get(n + 1).filter(|next| next.lap.number() == part.lap.number() + 1);
            let told = next.and_then(|next| next.start()?.1);
            let last = part.frames.last().map_or(0, |(sequence, _)| sequence + 1);
            all.lost += told.unwrap_or(last).max(last) - part.frames.len() as u64;
        }
        let mut ends = BTreeMap::new();
        for (_, entries) in laps.into_iter().flat_map(|part| part.frames) {
            let mut kept = Vec::with_capacity(entries.len());
            for entry in entries {
                all.missing.extend(follow(&mut ends, &segments_end, &entry).inspect(|missing| {
                    kept.extend(stand_ins(*missing, &entry));
                }));
                if !matches!(entry, Entry::LiveFrom { .. }) {
                    kept.push(entry);
                }
            }
            all.frames.push(kept);
        }
        Ok(all)
    }

    /// Ends the logs of partitions that other brokers have, too, before the lowest offset that is missing. Returns their
    /// number. This broker fetches the rest again: what stands for lost records would otherwise pass for them, and be all
    /// that clients see once this broker leads.
    pub fn leave_to_others(&mut self, is_elsewhere: impl Fn(PartitionId) -> bool) -> usize {
        let mut ends = BTreeMap::new();
        self.missing.retain(|missing| {
            let is_left = is_elsewhere(missing.partition);
            if is_left {
                // After a truncation, lower offsets may be missing than before it.
                let end = ends.entry(missing.partition).or_insert(missing.from);
                *end = missing.from.min(*end);
            }
            !is_left
        });
        let is_kept = |entry: &Entry| match entry {
            Entry::Batches { partition, base_offset, .. } => ends.get(partition).is_none_or(|end| base_offset.0 < *end),
            _ => true,
        };
        self.frames.iter_mut().for_each(|frame| frame.retain(is_kept));
        ends.len()
    }

    /// Returns the ends of the logs that the remaining entries have records of. Their segments may reach further.
    pub fn log_ends(&self) -> BTreeMap<PartitionId, LogEnd> {
        let mut ends = BTreeMap::<PartitionId, LogEnd>::new();
        for entry in self.frames.iter().flatten() {
            match entry {
                Entry::Batches { partition, bytes, .. } => {
                    let last = batch::batches(bytes).map_while(Result::ok).last();
                    ends.extend(last.map(|(header, _)| (*partition, LogEnd::after(&header))));
                }
                Entry::Truncate { partition, to } => {
                    ends.entry(*partition).and_modify(|end| end.offset = end.offset.min(*to));
                }
                Entry::Deleted { partition } => {
                    ends.remove(partition);
                }
                _ => {}
            }
        }
        ends
    }

    /// The remaining entries as frames of a new lap, which replaces all others.
    pub fn encode(&self, lap: Lap) -> impl Iterator<Item = Bytes> {
        let start = vec![Entry::LiveFrom { lap, frames_before: None }];
        std::iter::once(start).chain(self.frames.iter().cloned()).zip(0..).map(move |(entries, sequence)| {
            let mut frame = FrameBuilder::default().after_unsynced(0);
            entries.iter().for_each(|entry| frame.push(entry));
            frame.finish(lap, sequence).bytes
        })
    }

    /// The missing offsets as text; `name` returns a partition's name. `None` if nothing is missing.
    pub fn missing_in_words(&self, name: impl Fn(PartitionId) -> String) -> Option<String> {
        let one = |m: &Missing| format!("{} offsets {} to {}", name(m.partition), m.from, m.to - 1);
        let mut words: Vec<String> = self.missing.iter().take(NAMED_MAX).map(one).collect();
        if self.missing.len() > NAMED_MAX {
            words.push(format!("and {} more", self.missing.len() - NAMED_MAX));
        }
        (!words.is_empty()).then(|| words.join(", "))
    }
}

/// Tracks the log end of the entry's partition, and returns the gap before the entry, if any.
fn follow(
    ends: &mut BTreeMap<PartitionId, i64>,
    segments_end: &impl Fn(PartitionId) -> Option<i64>,
    entry: &Entry,
) -> Option<Missing> {
    match entry {
        Entry::Batches { partition, base_offset, bytes } => {
            let last = batch::batches(bytes).map_while(Result::ok).last();
            let next = last.map_or(*base_offset, |(header, _)| header.next_offset());
            let end = ends.insert(*partition, next.0);
            if end.is_some_and(|end| end >= base_offset.0) {
                return None;
            }
            // Batches written directly to a segment are not in the journal, so the segments may cover the range. If no
            // end of the partition is known, a gap cannot be determined.
            let from = end.max(segments_end(*partition))?;
            (from < base_offset.0).then_some(Missing { partition: *partition, from, to: base_offset.0 })
        }
        Entry::Truncate { partition, to } => {
            ends.entry(*partition).and_modify(|end| *end = to.0.min(*end));
            None
        }
        Entry::LogStart { partition, start } => {
            // A follower that lacks what comes next goes on at the start of its leader's log.
            ends.entry(*partition).and_modify(|end| *end = start.0.max(*end));
            None
        }
        Entry::Deleted { partition } => {
            ends.remove(partition);
            None
        }
        _ => None,
    }
}

/// Batches without records that cover `missing`. They take leader epoch and timestamp from the first batch of `next`,
/// which follows the gap.
fn stand_ins(missing: Missing, next: &Entry) -> Vec<Entry> {
    let Entry::Batches { partition, bytes, .. } = next else { return Vec::new() };
    let Some(header) = bytes.get(..HEADER_LEN) else { return Vec::new() };
    let mut all = Vec::new();
    let mut from = missing.from;
    while from < missing.to {
        let count = i32::try_from(missing.to - from).unwrap_or(i32::MAX);
        let mut batch = header.to_vec();
        batch[..8].copy_from_slice(&from.to_be_bytes());
        batch[8..12].copy_from_slice(&((HEADER_LEN - batch::LENGTH_END) as i32).to_be_bytes());
        // No compression, transaction, producer or records.
        batch[21..23].copy_from_slice(&0_i16.to_be_bytes());
        batch[23..27].copy_from_slice(&(count - 1).to_be_bytes());
        batch[27..35].copy_from_slice(&(-1_i64).to_be_bytes());
        batch[43..57].fill(0xff);
        batch[57..61].copy_from_slice(&0_i32.to_be_bytes());
        batch::write_crc(&mut batch);
        all.push(Entry::Batches { partition: *partition, base_offset: Offset(from), bytes: batch.into() });
        from += i64::from(count);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{PartitionIndex, TopicId};
    use crate::log::batch::BatchBuilder;
    use crate::log::journal::FRAME_HEADER_LEN;
    use uuid::Uuid;

    fn partition(n: u128) -> PartitionId {
        PartitionId { topic: TopicId(Uuid::from_u128(n)), index: PartitionIndex(0) }
    }

    fn batch(n: u128, base: i64, records: i64) -> Entry {
        let mut builder = BatchBuilder::default();
        for time in 0..records {
            builder.push(time, None, Some(b"value"));
        }
        let (partition, base_offset) = (partition(n), Offset(base));
        Entry::Batches { partition, base_offset, bytes: builder.build(base_offset, LeaderEpoch(4)).into() }
    }

    /// Returns where a log ends that consists of such batches.
    fn end(n: u128, offset: i64) -> (PartitionId, LogEnd) {
        (partition(n), LogEnd { epoch: LeaderEpoch(4), offset: Offset(offset) })
    }

    fn file(lap: Lap, frames: &[Vec<Entry>]) -> Vec<Bytes> {
        let frame = |(sequence, entries): (u64, &Vec<Entry>)| {
            let mut builder = FrameBuilder::default();
            entries.iter().for_each(|entry| builder.push(entry));
            builder.finish(lap, sequence).bytes
        };
        (0..).zip(frames).map(frame).collect()
    }

    fn read(frames: &[Bytes]) -> Option<LapPart> {
        LapPart::read(&frames.concat().into())
    }

    /// Partition, base offset, end offset and record count of each batch.
    fn batches(salvage: &Salvage) -> Vec<(PartitionId, i64, i64, i32)> {
        let lap = Lap::default().next(7);
        let part = read(&salvage.encode(lap).collect::<Vec<_>>()).expect("frames");
        assert_eq!((part.lap, part.start()), (lap, Some((lap, None))));
        let mut found = Vec::new();
        for entry in part.frames.into_iter().flat_map(|(_, entries)| entries) {
            let Entry::Batches { partition, bytes, .. } = entry else { continue };
            for batch in batch::batches(&bytes) {
                let (header, range) = batch.expect("whole");
                batch::check_crc(&header, &bytes[range]).expect("a good batch");
                found.push((partition, header.base_offset.0, header.next_offset().0, header.record_count));
            }
        }
        found
    }

    fn two_laps() -> (Vec<Bytes>, Vec<Bytes>) {
        let first = Lap::default().next(1);
        let start = |lap, frames_before| Entry::LiveFrom { lap, frames_before };
        let old = [
            vec![batch(1, 0, 10), start(first, None)],
            vec![batch(1, 10, 10)],
            vec![batch(1, 20, 10)],
            vec![batch(1, 30, 10), batch(2, 0, 5)],
        ];
        let new = [vec![batch(2, 5, 1), start(first, Some(4))], vec![batch(1, 40, 1)]];
        (file(first, &old), file(first.next(2), &new))
    }

    proptest::proptest! {
        #[test]
        fn log_ends_come_back_unless_they_are_corrupt(topic: u128, index: i32, epoch: i32, offset: i64) {
            let id = PartitionId { topic: crate::ids::TopicId(uuid::Uuid::from_u128(topic)), index: PartitionIndex(index) };
            let ends = vec![(id, LogEnd { epoch: LeaderEpoch(epoch), offset: Offset(offset) })];
            let text = encode_log_ends(&ends);
            assert_eq!(decode_log_ends(text.as_bytes()), Some(ends));
            assert!(crate::log::checked_lines::corruptions(&text).all(|text| decode_log_ends(text.as_bytes()).is_none()));
        }
    }

    #[test]
    fn frames_after_damage_are_kept_and_gaps_are_reported() {
        let (old, new) = two_laps();
        for (damaged, missing) in [(0, None), (1, Some((10, 20))), (2, Some((20, 30)))] {
            let mut old = old.clone();
            let mut bytes = old[damaged].to_vec();
            bytes[50] ^= 1;
            old[damaged] = bytes.into();
            let laps = || vec![read(&new).expect("whole"), read(&old).expect("some is whole")];
            let salvage = |end: &dyn Fn(PartitionId) -> Option<i64>| Salvage::of(laps(), end).expect("known entries");
            let found = salvage(&|_| None);
            assert_eq!((found.whole, found.lost), (5, 1));
            let expected = missing.map(|(from, to)| Missing { partition: partition(1), from, to });
            assert_eq!(found.missing, Vec::from_iter(expected));
            let found = batches(&found);
            let ends: Vec<_> = found.iter().filter(|b| b.0 == partition(1)).map(|b| (b.1, b.2)).collect();
            assert!(ends.windows(2).all(|pair| pair[0].1 == pair[1].0), "no hole: {ends:?}");
            assert_eq!(found.iter().filter(|b| b.3 == 0).count(), usize::from(missing.is_some()), "one stands for it");
            // The segment holds the lost records: nothing is missing.
            assert_eq!(salvage(&|_| Some(30)).missing, []);
            // The segment holds some of the lost records.
            let some = missing.map(|(from, to)| Missing { partition: partition(1), from: from + 5, to });
            assert_eq!(salvage(&|id| (id == partition(1)).then_some(damaged as i64 * 10 + 5)).missing, {
                let first = Missing { partition: partition(1), from: 5, to: 10 };
                if damaged == 0 { vec![first] } else { Vec::from_iter(some) }
            });
        }
    }

    #[test]
    fn the_next_lap_reveals_a_lost_last_frame() {
        let (old, new) = two_laps();
        let laps = vec![read(&old[..3]).expect("whole"), read(&new).expect("whole")];
        let salvage = Salvage::of(laps, |_| None).expect("known entries");
        assert_eq!((salvage.whole, salvage.lost), (5, 1));
        let all = [(1, 30, 40), (2, 0, 5)].map(|(n, from, to)| Missing { partition: partition(n), from, to });
        assert_eq!(salvage.missing, all[..1], "nothing says that the second partition began at 0");
        let name = |id: PartitionId| format!("t{}", id.topic.0.as_u128());
        assert_eq!(salvage.missing_in_words(name).as_deref(), Some("t1 offsets 30 to 39"));
    }

    #[test]
    fn logs_that_others_have_end_before_the_first_missing_record() {
        let (mut old, new) = two_laps();
        let mut damaged = old[1].to_vec();
        damaged[50] ^= 1;
        old[1] = damaged.into();
        let laps = vec![read(&old).expect("some is whole"), read(&new).expect("whole")];
        let mut salvage = Salvage::of(laps, |_| None).expect("known entries");
        assert_eq!(salvage.leave_to_others(|id| id == partition(2)), 0, "it lacks nothing");
        assert_eq!((salvage.leave_to_others(|id| id == partition(1)), salvage.missing.len()), (1, 0));
        let kept =
            [(1, 0, 10, 10), (2, 0, 5, 5), (2, 5, 6, 1)].map(|(n, from, to, count)| (partition(n), from, to, count));
        assert_eq!(batches(&salvage), kept);
        assert_eq!(salvage.log_ends(), BTreeMap::from([end(1, 10), end(2, 6)]));
    }

    #[test]
    fn nothing_stands_for_what_is_missing_after_a_truncation_and_others_have() {
        let cut = Entry::Truncate { partition: partition(1), to: Offset(3) };
        let mut frames = file(
            Lap::default().next(1),
            &[
                vec![batch(1, 0, 3), batch(1, 3, 2)],
                vec![batch(1, 5, 15)],
                vec![batch(1, 20, 10), cut],
                vec![batch(1, 3, 7)],
                vec![batch(1, 10, 5)],
            ],
        );
        // The second and the fourth one are lost.
        frames.remove(3);
        frames.remove(1);
        let mut salvage = Salvage::of(vec![read(&frames).expect("frames")], |_| None).expect("known entries");
        let from: Vec<i64> = salvage.missing.iter().map(|missing| missing.from).collect();
        assert_eq!((from, salvage.leave_to_others(|_| true)), (vec![5, 3], 1));
        assert_eq!(batches(&salvage), [(partition(1), 0, 3, 3)]);
        assert_eq!(salvage.log_ends(), BTreeMap::from([end(1, 3)]));
    }

    #[test]
    fn stale_frames_are_ignored() {
        let (old, new) = two_laps();
        assert!(read(&[vec![0; 3 * BLOCK].into()]).is_none());
        // A reused file: frames of the earlier lap remain behind those of the newer one.
        let part = read(&[&new[..], &old[2..]].concat()).expect("whole");
        assert_eq!((part.lap.number(), part.frames.len()), (2, 2));
        let salvage = Salvage::of(Vec::new(), |_| None).expect("no entries");
        assert_eq!((salvage.newest, salvage.whole, batches(&salvage)), (Lap::default(), 0, vec![]));
    }

    /// Changes the first entry of a frame to a kind of tomorrow.
    fn of_tomorrow(frame: &Bytes) -> Bytes {
        let mut bytes = frame.to_vec();
        let end = FRAME_HEADER_LEN + FrameHeader::parse(&bytes).expect("a frame").length as usize;
        bytes[FRAME_HEADER_LEN] = 200;
        let crc = crc32c::crc32c(&bytes[8..end]);
        bytes[4..8].copy_from_slice(&crc.to_be_bytes());
        bytes.into()
    }

    #[test]
    fn entries_of_a_newer_version_are_refused_where_they_count() {
        let (old, new) = two_laps();
        let with = |frames: &[Bytes], at: usize| {
            let mut frames = frames.to_vec();
            frames[at] = of_tomorrow(&frames[at]);
            frames
        };
        let salvage = |old: &[Bytes], new: &[Bytes]| {
            Salvage::of([old, new].into_iter().filter_map(read).collect(), |_| None).map(|salvage| salvage.whole)
        };
        assert_eq!(salvage(&old, &new), Ok(6));
        let refused = Err(NewerEntry { kind: 200 });
        for at in 0..new.len() {
            assert_eq!(salvage(&old, &with(&new, at)), refused, "frame {at} of the newest lap");
        }
        assert_eq!(salvage(&with(&old, 2), &new), refused, "the first lap counts, too");
        // The journal goes on at a lap after the one with the entry.
        let lap = Lap::default().next(1).next(2).next(3);
        let later = file(lap, &[vec![batch(2, 6, 1), Entry::LiveFrom { lap, frames_before: None }]]);
        assert_eq!(salvage(&with(&old, 2), &later), Ok(1));
        // The file was used again: frames of the earlier lap remain behind those of the newer one.
        let reused = [&later[..], &with(&old, 2)[2..]].concat();
        assert_eq!(salvage(&[], &reused), Ok(1));
    }
}
