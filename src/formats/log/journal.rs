//! The journal's format: each frame holds one group commit, with entries of all partitions of a shard.
//!
//! A frame begins and ends on a block boundary; padding fills its last block:
//!
//! ```text
//! frame  0 magic u32   4 crc u32 (CRC-32C of 8..32+length)   8 lap u64   16 sequence u64   24 length u32   28 entries u32   32 entries…   padding
//! entry  0 kind u8     1 note [3]   4 length u32   8 topic id [16]   24 partition i32   28 offset i64   36 data (`length` bytes)
//! ```
//! Integers are big-endian, as in Kafka's own formats. The note of a frame's first entry encodes
//! [`FrameHeader::unsynced`]; all other notes are 0.
//!
//! Journal files form a ring and are reused. Each use is a *lap*, whose number is larger than all earlier ones of the
//! shard. The low half of the number is random, so a client cannot craft record bytes that look like a frame of a later
//! lap. Frames of a lap are numbered from 0. A frame with another lap or an unexpected number is stale and marks the
//! end.
//!
//! A crash can tear the end of a lap. Later frames tell which earlier ones were complete: each frame says how many
//! frames before it were not synced yet, and the first frame of a lap says how many frames the lap before it has
//! ([`salvage`] uses this to read past damage).
//!
//! ```text
//! kind              offset field                        data
//! 1 Batches         first offset                        whole batches
//! 2 Truncate        new log end offset
//! 3 LogStart        new log start offset
//! 4 HighWatermark   high watermark (checkpoints only)
//! 5 Flushed         end of the records in segments      nothing, or a segment mark
//! 6 Deleted         0
//! 7 LiveFrom        first live lap                      frames of the previous lap u64, if known
//! 8 State           end of the records in segments      a partition state (file `states` only, with lap 1)
//! 9 Touched         0 (file `states` only)
//! ```
//!
//! A follower's `Batches` can begin before their first batch, where compaction on the leader has removed records.

pub mod salvage;

use super::segment_mark::SegmentMark;
use super::{batch, crc_combine};
use crate::ids::{Offset, PartitionId, PartitionIndex, TopicId};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use uuid::Uuid;

/// Alignment of frames in a file; a frame's length is a multiple of it.
pub const BLOCK: usize = 4096;
/// Bytes before the first entry.
pub const FRAME_HEADER_LEN: usize = 32;
/// Bytes of an entry before its data.
pub const ENTRY_HEADER_LEN: usize = 36;
/// Largest frame. Longer ones are never written, and are treated as damage when read.
pub const FRAME_BYTES_MAX: usize = 64 << 20;
/// Bytes of entries in a frame of a [`FileBuilder`]. The last entry may exceed them.
pub const FRAME_BYTES: usize = 128 << 10;
/// The first bytes of a frame: "CLJ1".
pub const MAGIC: u32 = 0x434c_4a31;
const CRC_START: usize = 8;
/// Position of the note of a frame's first entry.
const NOTE_START: usize = FRAME_HEADER_LEN + 1;
/// The largest value that a note can hold.
const NOTE_MAX: u32 = 0xff_ffff;
const _: () = assert!(FRAME_BYTES_MAX.is_multiple_of(BLOCK) && FRAME_BYTES_MAX <= u32::MAX as usize);
/// From this size on, the checksum in a batch's header is combined into the frame's checksum. For smaller batches it is
/// faster to read the bytes.
const KNOWN_CRC_MIN: usize = 4096;

/// Identifies one use of a journal file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Lap(pub u64);

impl Lap {
    /// The lap after this one. `salt` must be random.
    #[must_use]
    pub const fn next(self, salt: u32) -> Self {
        Self(((self.number() + 1) << 32) | salt as u64)
    }

    /// The lap's ordinal number on this shard, from 1.
    pub const fn number(self) -> u64 {
        self.0 >> 32
    }
}

/// One entry of a frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// Batches with contiguous offsets from `base_offset` on.
    Batches {
        /// The partition.
        partition: PartitionId,
        /// Offset of the first record.
        base_offset: Offset,
        /// Whole batches, back to back.
        bytes: Bytes,
    },
    /// The log was truncated: `to` is its new end.
    Truncate {
        /// The partition.
        partition: PartitionId,
        /// The new log end offset.
        to: Offset,
    },
    /// The log start offset moved.
    LogStart {
        /// The partition.
        partition: PartitionId,
        /// The new start.
        start: Offset,
    },
    /// The high watermark was at least `offset`.
    HighWatermark {
        /// The partition.
        partition: PartitionId,
        /// The offset.
        offset: Offset,
    },
    /// All records below `to` are durable in segments.
    Flushed {
        /// The partition.
        partition: PartitionId,
        /// The offset.
        to: Offset,
        /// The state of the active segment, so that a load need not scan it, if known.
        mark: Option<SegmentMark>,
    },
    /// The partition was deleted or moved to another shard: ignore all earlier entries of it.
    Deleted {
        /// The partition.
        partition: PartitionId,
    },
    /// All that a load of the partition would find in its files, up to an offset. Written to a file beside the journal.
    State {
        /// The partition.
        partition: PartitionId,
        /// The offset.
        to: Offset,
        /// A [`super::partition_state::PartitionState`].
        state: Bytes,
    },
    /// The partition's files may have changed: ignore earlier states. Written to a file beside the journal.
    Touched {
        /// The partition.
        partition: PartitionId,
    },
    /// A replay needs no lap before `lap`. The first frame of each lap has this entry.
    LiveFrom {
        /// The first lap to replay.
        lap: Lap,
        /// Number of frames of the lap before the one that contains this entry, all of them durable; `None` if unknown.
        frames_before: Option<u64>,
    },
}

const BATCHES: u8 = 1;
const TRUNCATE: u8 = 2;
const LOG_START: u8 = 3;
const HIGH_WATERMARK: u8 = 4;
const FLUSHED: u8 = 5;
const DELETED: u8 = 6;
const LIVE_FROM: u8 = 7;
const STATE: u8 = 8;
const TOUCHED: u8 = 9;
const KIND_MAX: u8 = TOUCHED;

/// Builds the frame of one group commit in block-aligned memory, so that direct I/O can write it in place: record bytes
/// are copied once.
///
/// Invariant: `frame` is empty, or `FRAME_HEADER_LEN ≤ summed ≤ frame.len()`.
#[derive(Debug, Default)]
pub struct FrameBuilder {
    /// The frame so far, with room for its header; empty before the first entry.
    frame: BytesMut,
    entries: u32,
    /// The checksum of the entries' bytes before position `summed`.
    crc: u32,
    summed: usize,
    /// The note of the first entry.
    note: u32,
}

/// Receives the batches of one entry; see [`FrameBuilder::batches`].
#[derive(Debug)]
pub struct Pieces<'a>(&'a mut FrameBuilder);

impl Pieces<'_> {
    /// Adds one or more whole batches. Their checksums must be correct: that of a large batch is used for the frame's
    /// own checksum.
    pub fn put(&mut self, batches: &[u8]) {
        let builder = &mut *self.0;
        let at = builder.frame.len();
        builder.frame.put_slice(batches);
        if batches.len() >= KNOWN_CRC_MIN
            && let Some((known, under)) = batch::crc_of_one(batches)
        {
            let (from, to) = (at + under.start, at + under.end);
            let before = crc32c::crc32c_append(builder.crc, &builder.frame[builder.summed..from]);
            builder.crc = crc_combine::combine(before, known, (to - from) as u32);
            builder.summed = to;
        }
    }
}

/// A frame ready to write.
#[derive(Debug)]
pub struct EncodedFrame {
    /// The whole frame with its padding: a multiple of [`BLOCK`], in block-aligned memory.
    pub bytes: Bytes,
}

/// Allocates `capacity` bytes of block-aligned memory.
fn block_memory(capacity: usize) -> BytesMut {
    let mut memory = BytesMut::with_capacity(capacity + BLOCK);
    let skip = memory.as_ptr().align_offset(BLOCK);
    memory.put_bytes(0, skip);
    memory.advance(skip);
    memory
}

impl EncodedFrame {
    /// The frame's memory, for reuse by the next frame; `None` while other references exist.
    pub fn into_memory(self) -> Option<BytesMut> {
        let mut memory = self.bytes.try_into_mut().ok()?;
        memory.clear();
        Some(memory)
    }
}

impl FrameBuilder {
    /// A builder that reuses the memory of an earlier frame.
    pub fn reusing(memory: BytesMut) -> Self {
        Self { frame: memory, ..Self::default() }
    }

    /// Records that only the last `unsynced` frames before this one may not be durable yet. Must be called before the
    /// first entry.
    #[must_use]
    pub fn after_unsynced(mut self, unsynced: u32) -> Self {
        assert_eq!(self.entries, 0, "the first entry has it");
        // 0 means unknown: the number does not fit.
        self.note = if unsynced < NOTE_MAX { unsynced + 1 } else { 0 };
        self
    }

    /// Bytes of all entries so far.
    pub fn bytes(&self) -> usize {
        self.frame.len().saturating_sub(FRAME_HEADER_LEN)
    }

    /// True before the first entry.
    pub const fn is_empty(&self) -> bool {
        self.entries == 0
    }

    /// Adds an entry of batches: `fill` writes exactly `length` bytes (asserted).
    pub fn batches(
        &mut self,
        partition: PartitionId,
        base_offset: Offset,
        length: usize,
        fill: impl FnOnce(&mut Pieces<'_>),
    ) {
        self.entry(BATCHES, partition, base_offset.0, length, |builder| fill(&mut Pieces(builder)));
    }

    /// Adds an entry of any kind. Bytes of batches are not checked.
    pub fn push(&mut self, entry: &Entry) {
        let mut put = |kind, partition: &PartitionId, offset, data: &[u8]| {
            self.entry(kind, *partition, offset, data.len(), |builder| builder.frame.put_slice(data));
        };
        match entry {
            Entry::Batches { partition, base_offset, bytes } => put(BATCHES, partition, base_offset.0, bytes),
            Entry::Truncate { partition, to } => put(TRUNCATE, partition, to.0, &[]),
            Entry::LogStart { partition, start } => put(LOG_START, partition, start.0, &[]),
            Entry::HighWatermark { partition, offset } => put(HIGH_WATERMARK, partition, offset.0, &[]),
            Entry::Flushed { partition, to, mark } => {
                let data = mark.as_ref().map(SegmentMark::encode).unwrap_or_default();
                put(FLUSHED, partition, to.0, &data);
            }
            Entry::Deleted { partition } => put(DELETED, partition, 0, &[]),
            Entry::State { partition, to, state } => put(STATE, partition, to.0, state),
            Entry::Touched { partition } => put(TOUCHED, partition, 0, &[]),
            Entry::LiveFrom { lap, frames_before } => {
                let data = frames_before.map(u64::to_be_bytes);
                put(LIVE_FROM, &PartitionId::default(), lap.0 as i64, data.as_ref().map_or(&[], |data| &data[..]));
            }
        }
    }

    fn entry(&mut self, kind: u8, partition: PartitionId, offset: i64, length: usize, fill: impl FnOnce(&mut Self)) {
        self.make_room(ENTRY_HEADER_LEN + length);
        let note = if self.entries == 0 { self.note } else { 0 };
        let frame = &mut self.frame;
        frame.put_u8(kind);
        frame.put_slice(&note.to_be_bytes()[1..]);
        frame.put_u32(u32::try_from(length).expect("an entry is smaller than a frame"));
        frame.put_slice(partition.topic.0.as_bytes());
        frame.put_i32(partition.index.0);
        frame.put_i64(offset);
        let end = frame.len() + length;
        fill(self);
        assert_eq!(self.frame.len(), end, "an entry is as long as it says");
        self.entries += 1;
    }

    /// Reserves memory for an entry of `length` bytes and the padding after it.
    fn make_room(&mut self, length: usize) {
        let used = self.frame.len().max(FRAME_HEADER_LEN);
        let needed = (used + length).next_multiple_of(BLOCK);
        if self.frame.capacity() < needed || !self.frame.as_ptr().addr().is_multiple_of(BLOCK) {
            let mut larger = block_memory(needed.next_power_of_two());
            larger.put_slice(&self.frame);
            self.frame = larger;
        }
        if self.frame.is_empty() {
            self.frame.put_bytes(0, FRAME_HEADER_LEN);
            self.summed = FRAME_HEADER_LEN;
        }
    }

    /// Bytes of the finished frame, padding included.
    pub fn encoded_len(&self) -> usize {
        (FRAME_HEADER_LEN + self.bytes()).next_multiple_of(BLOCK)
    }

    /// The finished frame, as frame `sequence` of `lap`.
    pub fn finish(mut self, lap: Lap, sequence: u64) -> EncodedFrame {
        self.make_room(0);
        let (len, bytes) = (self.encoded_len(), self.bytes());
        assert!(len <= FRAME_BYTES_MAX, "a frame of {len} bytes");
        let (mut frame, summed) = (self.frame, self.summed);
        let mut header = &mut frame[CRC_START..FRAME_HEADER_LEN];
        header.put_u64(lap.0);
        header.put_u64(sequence);
        header.put_u32(bytes as u32);
        header.put_u32(self.entries);
        let crc = if summed == FRAME_HEADER_LEN {
            crc32c::crc32c(&frame[CRC_START..])
        } else {
            let entries = crc32c::crc32c_append(self.crc, &frame[summed..]);
            crc_combine::combine(crc32c::crc32c(&frame[CRC_START..FRAME_HEADER_LEN]), entries, bytes as u32)
        };
        debug_assert_eq!(crc, crc32c::crc32c(&frame[CRC_START..]), "a batch's checksum is the one of its bytes");
        let mut header = &mut frame[..CRC_START];
        header.put_u32(MAGIC);
        header.put_u32(crc);
        frame.put_bytes(0, len - frame.len());
        EncodedFrame { bytes: frame.freeze() }
    }
}

/// Builds the frames of a file that is written as a whole, one entry at a time: its caller may pause in between.
#[derive(Debug)]
pub struct FileBuilder {
    lap: Lap,
    /// The complete frames, and their number.
    bytes: Vec<u8>,
    frames: u64,
    frame: FrameBuilder,
}

impl FileBuilder {
    /// Creates a builder with room for `capacity` bytes. A longer file is copied when it grows.
    pub fn new(lap: Lap, capacity: usize) -> Self {
        Self { lap, bytes: Vec::with_capacity(capacity), frames: 0, frame: FrameBuilder::default() }
    }

    /// Adds an entry.
    pub fn push(&mut self, entry: &Entry) {
        self.frame.push(entry);
        if self.frame.bytes() >= FRAME_BYTES {
            self.end_frame();
        }
    }

    fn end_frame(&mut self) {
        let frame = std::mem::take(&mut self.frame).finish(self.lap, self.frames);
        self.bytes.extend_from_slice(&frame.bytes);
        self.frames += 1;
        self.frame = FrameBuilder::reusing(frame.into_memory().unwrap_or_default());
    }

    /// Removes and returns the frames that are complete, for a file that is too large for memory.
    pub fn take_complete(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.bytes)
    }

    /// Returns the file, without what was taken, and the number of its frames: none without entries.
    pub fn finish(mut self) -> (Vec<u8>, u64) {
        if !self.frame.is_empty() {
            self.end_frame();
        }
        (self.bytes, self.frames)
    }
}

/// The header of a frame. Only its shape has been checked, not the checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameHeader {
    /// The lap that the frame belongs to.
    pub lap: Lap,
    /// The frame's number in the lap.
    pub sequence: u64,
    /// Bytes of entries.
    pub length: u32,
    /// Number of entries.
    pub entries: u32,
    /// At most this many frames directly before this one were not durable when it was written. `None` if the frame does
    /// not say so, as in earlier versions.
    pub unsynced: Option<u64>,
    crc: u32,
}

impl FrameHeader {
    /// Reads a header; `None` if no frame begins here.
    pub fn parse(mut bytes: &[u8]) -> Option<Self> {
        let note = bytes.get(NOTE_START..NOTE_START + 3).map_or(0, |n| u32::from_be_bytes([0, n[0], n[1], n[2]]));
        if bytes.len() < FRAME_HEADER_LEN || bytes.get_u32() != MAGIC {
            return None;
        }
        let crc = bytes.get_u32();
        let (lap, sequence) = (Lap(bytes.get_u64()), bytes.get_u64());
        let (length, entries) = (bytes.get_u32(), bytes.get_u32());
        let unsynced = u64::from(note).checked_sub(1).filter(|_| entries > 0);
        let header = Self { lap, sequence, length, entries, unsynced, crc };
        let fits =
            (length as usize) <= FRAME_BYTES_MAX - BLOCK && entries as usize <= length as usize / ENTRY_HEADER_LEN;
        fits.then_some(header)
    }

    /// Bytes of the frame, padding included.
    pub const fn encoded_len(&self) -> usize {
        (FRAME_HEADER_LEN + self.length as usize).next_multiple_of(BLOCK)
    }

    /// True if frame `sequence` of the same lap was durable before this frame was written.
    pub fn vouches_for(&self, sequence: u64) -> bool {
        self.unsynced.is_some_and(|unsynced| sequence < self.sequence.saturating_sub(unsynced))
    }
}

/// Returns the header and the entries' bytes of the frame at the start of `bytes`, if its checksum is right.
fn checked_frame(bytes: &Bytes) -> Option<(FrameHeader, Bytes)> {
    let header = FrameHeader::parse(bytes)?;
    let end = FRAME_HEADER_LEN + header.length as usize;
    let is_whole = bytes.len() >= end && crc32c::crc32c(&bytes[CRC_START..end]) == header.crc;
    is_whole.then(|| (header, bytes.slice(FRAME_HEADER_LEN..end)))
}

/// Returns the kind of the first entry that this version does not know, if the frame at the start of `bytes` is whole.
/// Such a frame was written by a newer version, and must not be taken for the end of the journal.
pub fn unknown_kind(bytes: &Bytes) -> Option<u8> {
    let (header, mut rest) = checked_frame(bytes)?;
    for _ in 0..header.entries {
        let kind = *rest.first()?;
        if !(BATCHES..=KIND_MAX).contains(&kind) {
            return Some(kind);
        }
        decode_entry(&mut rest)?;
    }
    None
}

/// Decodes the frame at the start of `bytes`, which must hold all of it. `None` if the checksum or the shape is wrong, or
/// if it has an entry of an [unknown kind](unknown_kind).
pub fn decode_frame(bytes: &Bytes) -> Option<(FrameHeader, Vec<Entry>)> {
    let (header, mut rest) = checked_frame(bytes)?;
    let mut entries = Vec::with_capacity(header.entries as usize);
    for _ in 0..header.entries {
        entries.push(decode_entry(&mut rest)?);
    }
    rest.is_empty().then_some((header, entries))
}

fn decode_entry(rest: &mut Bytes) -> Option<Entry> {
    if rest.len() < ENTRY_HEADER_LEN {
        return None;
    }
    let kind = rest.get_u8();
    rest.advance(3);
    let length = rest.get_u32() as usize;
    let mut topic = [0; 16];
    rest.copy_to_slice(&mut topic);
    let partition = PartitionId { topic: TopicId(Uuid::from_bytes(topic)), index: PartitionIndex(rest.get_i32()) };
    let offset = Offset(rest.get_i64());
    if length > rest.len() {
        return None;
    }
    let bytes = rest.split_to(length);
    Some(match kind {
        BATCHES => Entry::Batches { partition, base_offset: offset, bytes },
        TRUNCATE => Entry::Truncate { partition, to: offset },
        LOG_START => Entry::LogStart { partition, start: offset },
        HIGH_WATERMARK => Entry::HighWatermark { partition, offset },
        // An unreadable mark comes from another version; a load works without it.
        FLUSHED => Entry::Flushed { partition, to: offset, mark: SegmentMark::decode(&bytes) },
        DELETED => Entry::Deleted { partition },
        LIVE_FROM => {
            let frames_before = bytes.as_ref().try_into().ok().map(u64::from_be_bytes);
            Entry::LiveFrom { lap: Lap(offset.0 as u64), frames_before }
        }
        STATE => Entry::State { partition, to: offset, state: bytes },
        TOUCHED => Entry::Touched { partition },
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::LeaderEpoch;
    use crate::log::batch::BatchBuilder;
    use proptest::prelude::*;

    fn partition(n: u128) -> PartitionId {
        PartitionId { topic: TopicId(Uuid::from_u128(n)), index: PartitionIndex(n as i32) }
    }

    fn sample() -> Vec<Entry> {
        vec![
            Entry::Batches {
                partition: partition(1),
                base_offset: Offset(7),
                bytes: Bytes::from_static(b"batch bytes"),
            },
            Entry::Truncate { partition: partition(2), to: Offset(3) },
            Entry::LogStart { partition: partition(3), start: Offset(9) },
            Entry::HighWatermark { partition: partition(4), offset: Offset(10) },
            Entry::Flushed { partition: partition(5), to: Offset(11), mark: None },
            Entry::Flushed { partition: partition(5), to: Offset(12), mark: Some(SegmentMark::example(4)) },
            Entry::State { partition: partition(6), to: Offset(12), state: Bytes::from_static(b"a state") },
            Entry::Touched { partition: partition(6) },
            Entry::Deleted { partition: partition(6) },
            Entry::LiveFrom { lap: Lap(77), frames_before: None },
            Entry::LiveFrom { lap: Lap(77), frames_before: Some(1 << 40) },
        ]
    }

    fn encode(entries: &[Entry], lap: Lap, sequence: u64) -> Bytes {
        let mut builder = FrameBuilder::default();
        entries.iter().for_each(|e| builder.push(e));
        let frame = builder.finish(lap, sequence);
        assert!(frame.bytes.as_ptr().addr().is_multiple_of(BLOCK) && frame.bytes.len().is_multiple_of(BLOCK));
        frame.bytes
    }

    #[test]
    fn reused_memory_does_not_change_a_frame() {
        let batches = |size: u8| Entry::Batches {
            partition: partition(1),
            base_offset: Offset(0),
            bytes: Bytes::from(vec![size; usize::from(size) * 100]),
        };
        let mut memory = BytesMut::new();
        // Sizes that are smaller than, equal to and larger than the memory that is reused.
        for size in [100, 3, 3, 255] {
            let mut builder = FrameBuilder::reusing(memory);
            let (entry, fits) = (batches(size), size == 3);
            let held = builder.frame.as_ptr();
            builder.push(&entry);
            assert!(!fits || builder.frame.as_ptr() == held, "what fits stays where it is");
            let frame = builder.finish(Lap(1), 5);
            assert_eq!(frame.bytes, encode(&[entry], Lap(1), 5), "size {size}");
            assert!(frame.bytes.as_ptr().addr().is_multiple_of(BLOCK));
            memory = frame.into_memory().expect("nobody else holds it");
        }
        let mut builder = FrameBuilder::reusing(memory);
        builder.push(&batches(1));
        let frame = builder.finish(Lap(1), 6);
        let held = frame.bytes.clone();
        assert!(frame.into_memory().is_none(), "somebody still reads it: {} bytes", held.len());
    }

    fn one_batch(value: &[u8]) -> Vec<u8> {
        let mut builder = BatchBuilder::default();
        builder.push(7, None, Some(value));
        let mut batch = builder.build(Offset(0), LeaderEpoch(0));
        batch::assign(&mut batch, Offset(77), LeaderEpoch(3), None);
        batch
    }

    /// Frames of the same batches: one built from pieces with known checksums, one without them.
    fn in_pieces(entries: &[Vec<Vec<u8>>]) -> [Bytes; 2] {
        let (mut known, mut plain) = (FrameBuilder::default(), FrameBuilder::default());
        for pieces in entries {
            let bytes = Bytes::from(pieces.concat());
            let put = |to: &mut Pieces<'_>| pieces.iter().for_each(|piece| to.put(piece));
            known.batches(partition(1), Offset(5), bytes.len(), put);
            plain.push(&Entry::Batches { partition: partition(1), base_offset: Offset(5), bytes });
        }
        [known, plain].map(|builder| builder.finish(Lap(3), 9).bytes)
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "a batch's checksum is the one of its bytes")]
    fn the_checksum_of_a_large_batch_is_taken_from_its_header() {
        let mut batch = one_batch(&[1; KNOWN_CRC_MIN]);
        *batch.last_mut().expect("bytes") ^= 1;
        in_pieces(&[vec![batch]]);
    }

    #[test]
    fn entries_come_back() {
        let lap = Lap::default().next(0xabcd);
        let (header, entries) = decode_frame(&encode(&sample(), lap, 42)).expect("a whole frame");
        assert_eq!((header.lap, header.sequence, entries), (lap, 42, sample()));
        assert!(lap.next(0) > lap, "a later lap is larger whatever the salt");
    }

    #[test]
    fn a_frame_tells_which_earlier_frames_are_durable() {
        let frame = |unsynced: Option<u32>| {
            let mut builder = FrameBuilder::default();
            if let Some(unsynced) = unsynced {
                builder = builder.after_unsynced(unsynced);
            }
            sample().iter().for_each(|e| builder.push(e));
            let (header, entries) = decode_frame(&builder.finish(Lap(1), 10).bytes).expect("a whole frame");
            assert_eq!(entries, sample(), "the note is no part of an entry");
            (header.unsynced, (0..12).filter(|n| header.vouches_for(*n)).count())
        };
        assert_eq!(frame(None), (None, 0), "as frames were written before there was a note");
        assert_eq!(frame(Some(0)), (Some(0), 10));
        assert_eq!(frame(Some(3)), (Some(3), 7));
        assert_eq!(frame(Some(20)), (Some(20), 0));
        assert_eq!(frame(Some(u32::MAX)), (None, 0));
    }

    #[test]
    fn entries_of_a_newer_version_are_named() {
        let mut bytes = encode(&sample(), Lap(1), 0).to_vec();
        assert_eq!(unknown_kind(&bytes.clone().into()), None);
        bytes[FRAME_HEADER_LEN] = KIND_MAX + 1;
        assert_eq!(unknown_kind(&bytes.clone().into()), None, "damage: the checksum is wrong");
        let end = FRAME_HEADER_LEN + FrameHeader::parse(&bytes).expect("a header").length as usize;
        let crc = crc32c::crc32c(&bytes[CRC_START..end]);
        bytes[4..8].copy_from_slice(&crc.to_be_bytes());
        assert_eq!(unknown_kind(&bytes.clone().into()), Some(KIND_MAX + 1));
        assert!(decode_frame(&bytes.into()).is_none());
    }

    #[test]
    fn any_flipped_bit_is_seen() {
        let bytes = encode(&sample(), Lap(1), 0);
        let used = FRAME_HEADER_LEN + FrameHeader::parse(&bytes).expect("a header").length as usize;
        for bit in 0..used * 8 {
            let mut broken = bytes.to_vec();
            broken[bit / 8] ^= 1 << (bit % 8);
            assert!(decode_frame(&Bytes::from(broken)).is_none(), "bit {bit}");
        }
    }

    proptest! {
        #[test]
        fn combined_checksums_equal_the_checksum_of_the_bytes(
            // Each entry is a list of pieces, each piece a list of batch sizes.
            sizes in prop::collection::vec(
                prop::collection::vec(prop::collection::vec(0..3 * KNOWN_CRC_MIN, 1..4), 1..4), 0..5),
            seed: u8,
        ) {
            let batch = |size: usize| one_batch(&(0..size).map(|at| (at * at) as u8 ^ seed).collect::<Vec<_>>());
            let piece = |sizes: &Vec<usize>| sizes.iter().flat_map(|size| batch(*size)).collect();
            let entries: Vec<Vec<Vec<u8>>> = sizes.iter().map(|pieces| pieces.iter().map(piece).collect()).collect();
            let [known, plain] = in_pieces(&entries);
            prop_assert_eq!(&known, &plain);
            let (_, decoded) = decode_frame(&known).expect("a whole frame");
            prop_assert_eq!(decoded.len(), entries.len());
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300), frame in any::<bool>()) {
            let mut bytes = bytes;
            if frame && bytes.len() >= 4 {
                bytes[..4].copy_from_slice(&MAGIC.to_be_bytes());
            }
            prop_assert!(decode_frame(&Bytes::from(bytes)).is_none());
        }
    }
}
