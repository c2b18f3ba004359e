//! Builds the offset index and the time index (`.index`, `.timeindex`) of a segment that is not sealed yet.
//!
//! While the segment grows, the offset index is written in whole blocks, and the time index along with it. The rest
//! follows when the segment is sealed or the store is closed. After a crash, a scan from the last written entry
//! restores the rest.

use coreline_formats::log::index::{OFFSET_ENTRY_LEN, OffsetEntry, TIME_ENTRY_LEN, TimeEntry};
use coreline_formats::log::segment_mark::SegmentMark;
use coreline_io::BLOCK;
use serde::{Deserialize, Serialize};

/// The final part of a time index grows by this many bytes, which are both whole blocks and whole entries. So the pending bytes
/// begin with an entry, and a mark can leave entries out.
const TIME_UNIT: usize = 3 * BLOCK;
const _: () = assert!(TIME_UNIT.is_multiple_of(TIME_ENTRY_LEN) && BLOCK.is_multiple_of(OFFSET_ENTRY_LEN));

/// An index file that grows: whole blocks that are written, and the entries after them.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct GrowingIndex {
    /// Length of the final part of the file; whole blocks and whole entries.
    pub(crate) written: u64,
    pub(crate) pending: Vec<u8>,
}

impl GrowingIndex {
    /// Creates the index from the valid bytes of a file, whose final part grows by `unit` bytes.
    fn from_bytes(bytes: &[u8], unit: usize) -> Self {
        let written = bytes.len() / unit * unit;
        Self { written: written as u64, pending: bytes[written..].to_vec() }
    }

    pub(crate) fn len(&self) -> u64 {
        self.written + self.pending.len() as u64
    }

    /// Returns the whole blocks to write, and their position in the file.
    pub(crate) fn blocks(&self) -> Option<(u64, Vec<u8>)> {
        let whole = self.pending.len() / BLOCK * BLOCK;
        (whole > 0).then(|| (self.written, self.pending[..whole].to_vec()))
    }

    /// Returns all pending entries, padded with zeros to whole blocks, and their position in the file.
    pub(crate) fn rest(&self) -> Option<(u64, Vec<u8>)> {
        if self.pending.is_empty() {
            return None;
        }
        let mut bytes = self.pending.clone();
        bytes.resize(bytes.len().next_multiple_of(BLOCK), 0);
        Some((self.written, bytes))
    }

    /// Records that the file has the first `len` bytes of the index. Whole multiples of `unit` become final.
    fn written_to(&mut self, len: u64, unit: usize) {
        let bytes = (len - self.written) as usize / unit * unit;
        self.pending.drain(..bytes);
        self.pending.shrink_to_fit();
        self.written += bytes as u64;
    }
}

/// Both indexes of one segment.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct IndexBuilder {
    base: i64,
    pub(crate) offsets: GrowingIndex,
    pub(crate) times: GrowingIndex,
    /// Bytes from the start of the batch that the last offset entry names, or from the segment's start, to the
    /// segment's end.
    bytes_since_entry: u32,
    /// Position of the newest batch.
    newest: u32,
    last_offset_entry: Option<OffsetEntry>,
    last_time_entry: Option<TimeEntry>,
    /// The largest timestamp so far and the last offset of the first batch that has it.
    pub(crate) max: Option<TimeEntry>,
}

impl IndexBuilder {
    pub(crate) fn new(base: i64) -> Self {
        Self {
            base,
            offsets: GrowingIndex::default(),
            times: GrowingIndex::default(),
            bytes_since_entry: 0,
            last_offset_entry: None,
            last_time_entry: None,
            max: None,
            newest: 0,
        }
    }

    /// Creates the builder from the valid bytes of both index files.
    pub(crate) fn from_files(base: i64, offsets: &[u8], times: &[u8]) -> Self {
        let last_offset = (offsets.len() / 8).checked_sub(1).and_then(|n| OffsetEntry::get(offsets, base, n));
        let last_time = (times.len() / 12).checked_sub(1).and_then(|n| TimeEntry::get(times, base, n));
        Self {
            base,
            offsets: GrowingIndex::from_bytes(offsets, BLOCK),
            times: GrowingIndex::from_bytes(times, TIME_UNIT),
            bytes_since_entry: 0,
            last_offset_entry: last_offset,
            last_time_entry: last_time,
            max: last_time,
            newest: 0,
        }
    }

    /// Records that the files have the first `offsets` and `times` bytes of the indexes.
    pub(crate) fn written_to(&mut self, offsets: u64, times: u64) {
        self.offsets.written_to(offsets, BLOCK);
        self.times.written_to(times, TIME_UNIT);
    }

    /// Returns the position of the newest batch that has an offset entry; 0 if there is none.
    pub(crate) fn last_position(&self) -> u64 {
        self.last_offset_entry.map_or(0, |e| u64::from(e.position))
    }

    /// Adds a batch, with index entries if more than `interval` bytes precede it since the last ones. Batches that the
    /// index already covers get no new entries, so a scan may begin before the last entry.
    pub(crate) fn on_batch(
        &mut self,
        base: i64,
        last: i64,
        max_timestamp: i64,
        position: u64,
        len: u32,
        interval: u64,
    ) {
        assert!(base >= self.base, "batch {base} in segment {}", self.base);
        if self.max.is_none_or(|m| max_timestamp > m.timestamp) {
            self.max = Some(TimeEntry { timestamp: max_timestamp, offset: last });
        }
        let position = u32::try_from(position).expect("a segment is smaller than 4 GiB");
        if self.last_offset_entry.is_some_and(|e| position <= e.position) {
            self.bytes_since_entry = 0;
        }
        let covered = self.last_offset_entry.is_some_and(|e| position <= e.position);
        if !covered && u64::from(self.bytes_since_entry) > interval && position > 0 {
            self.push_offset(OffsetEntry { offset: last, position });
            self.push_time();
            self.bytes_since_entry = 0;
        }
        self.bytes_since_entry = self.bytes_since_entry.saturating_add(len);
        self.newest = position;
    }

    /// Returns a [`SegmentMark`] of this state, so that a load after a crash need not scan the whole segment. The
    /// caller supplies the segment's first timestamp and the bytes since the last producer snapshot. `None` if nothing
    /// is flushed.
    pub(crate) fn mark(&self, first_timestamp: i64, bytes_since_snapshot: u64) -> Option<SegmentMark> {
        let max = self.max.filter(|_| self.bytes_since_entry > 0)?;
        let position = u32::try_from(self.last_position()).ok()?.checked_add(self.bytes_since_entry)?;
        let written =
            |index: &GrowingIndex| u32::try_from(index.written).expect("an index is smaller than its segment");
        Some(SegmentMark {
            base: self.base,
            position,
            last_batch: self.newest,
            first_timestamp,
            max,
            bytes_since_snapshot,
            index_bytes: (written(&self.offsets), written(&self.times)),
            offsets: SegmentMark::thinned(&self.offsets.pending, OFFSET_ENTRY_LEN),
            times: SegmentMark::thinned(&self.times.pending, TIME_ENTRY_LEN),
        })
    }

    /// True if a load may resume at this mark: the index files hold at least what they held when the mark was made, and
    /// no entries of later batches. The index then lacks only a few entries, which the mark omits.
    pub(crate) fn fits(&self, mark: &SegmentMark) -> bool {
        mark.has_whole_entries()
            && self.offsets.len() >= u64::from(mark.index_bytes.0)
            && self.times.len() >= u64::from(mark.index_bytes.1)
            && self.last_position() <= u64::from(mark.last_batch)
    }

    /// Resumes at a mark of this segment. The caller then scans from the mark's last batch on.
    pub(crate) fn resume(&mut self, mark: &SegmentMark) {
        let base = self.base;
        let entries = mark.offsets.len() / OFFSET_ENTRY_LEN;
        for entry in (0..entries).filter_map(|n| OffsetEntry::get(&mark.offsets, base, n)) {
            if self.last_offset_entry.is_none_or(|last| entry.offset > last.offset && entry.position > last.position) {
                self.push_offset(entry);
            }
        }
        let entries = mark.times.len() / TIME_ENTRY_LEN;
        for entry in (0..entries).filter_map(|n| TimeEntry::get(&mark.times, base, n)) {
            self.max = Some(entry);
            self.push_time();
        }
        self.max = Some(mark.max);
        // Count from the batch that the last entry names. The scan adds the last batch again, so its bytes are left out
        // here.
        let entry = self.last_offset_entry.map_or(0, |entry| entry.position);
        self.bytes_since_entry = mark.last_batch.saturating_sub(entry);
    }

    /// Returns the newest entry of each index, whether written or not.
    pub(crate) fn last_entries(&self) -> (Option<OffsetEntry>, Option<TimeEntry>) {
        (self.last_offset_entry, self.last_time_entry)
    }

    /// Restores the builder as it was when the mark was made, without reading the index files. `last_offset` and
    /// `last_time` are the newest entries at that time. `None` if the mark cannot be used.
    pub(crate) fn at(
        mark: &SegmentMark,
        last_offset: Option<OffsetEntry>,
        last_time: Option<TimeEntry>,
    ) -> Option<Self> {
        let growing =
            |written: u32, pending: &[u8]| GrowingIndex { written: written.into(), pending: pending.to_vec() };
        mark.has_whole_entries().then(|| Self {
            base: mark.base,
            offsets: growing(mark.index_bytes.0, &mark.offsets),
            times: growing(mark.index_bytes.1, &mark.times),
            bytes_since_entry: mark.position.saturating_sub(last_offset.map_or(0, |entry| entry.position)),
            newest: mark.last_batch,
            last_offset_entry: last_offset,
            last_time_entry: last_time,
            max: Some(mark.max),
        })
    }

    fn push_offset(&mut self, entry: OffsetEntry) {
        let Some(bytes) = entry.encode(self.base) else { return };
        self.offsets.pending.extend_from_slice(&bytes);
        self.last_offset_entry = Some(entry);
    }

    /// Adds an entry for the largest timestamp so far, if it is larger than that of the last entry.
    pub(crate) fn push_time(&mut self) {
        let Some(max) = self.max else { return };
        let is_larger = self.last_time_entry.is_none_or(|l| max.timestamp > l.timestamp && max.offset > l.offset);
        if !is_larger || max.timestamp < 0 {
            return;
        }
        let Some(bytes) = max.encode(self.base) else { return };
        self.times.pending.extend_from_slice(&bytes);
        self.last_time_entry = Some(max);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn build(batches: i64) -> IndexBuilder {
        let mut index = IndexBuilder::new(100);
        for i in 0..batches {
            index.on_batch(100 + i * 10, 109 + i * 10, 5000 + i, i as u64 * 3000, 3000, 4096);
        }
        index
    }

    #[test]
    fn an_entry_each_interval() {
        let index = build(6);
        // 6000 bytes before batch 2, and 6000 more before batch 4.
        let entry = |n| OffsetEntry::get(&index.offsets.pending, 100, n);
        assert_eq!(entry(0), Some(OffsetEntry { offset: 129, position: 6000 }));
        assert_eq!(entry(1), Some(OffsetEntry { offset: 149, position: 12_000 }));
        assert_eq!(entry(2), None);
        assert_eq!(TimeEntry::get(&index.times.pending, 100, 0), Some(TimeEntry { timestamp: 5002, offset: 129 }));
    }

    /// Compares the entries up to offset 24. Kafka 4.2 was restarted there and lost its count of bytes since the last
    /// entry.
    #[test]
    fn indexes_are_kafkas() {
        let log = include_bytes!("../../formats/log/testdata/kafka-4.2/00000000000000000000.log");
        let mut built = IndexBuilder::new(0);
        let _ = coreline_formats::log::segment::scan(log, 0, |header, position| {
            if header.base_offset.0 == 24 {
                built.push_time();
                return std::ops::ControlFlow::Break(());
            }
            let (base, last) = (header.base_offset.0, header.last_offset().0);
            built.on_batch(base, last, header.max_timestamp, position as u64, header.size_in_bytes() as u32, 300);
            std::ops::ControlFlow::Continue(())
        });
        let offsets = include_bytes!("../../formats/log/testdata/kafka-4.2/00000000000000000000.index");
        let times = include_bytes!("../../formats/log/testdata/kafka-4.2/00000000000000000000.timeindex");
        assert_eq!(built.offsets.pending, offsets[..5 * 8]);
        assert_eq!(built.times.pending, times[..5 * 12]);
    }

    /// A builder that resumes at a mark continues as if it had seen all batches. It lacks only the entries that the
    /// mark omits.
    #[test]
    fn a_mark_goes_on_where_it_was_made() {
        for batches in [1_i64, 2, 7, 300, 2000] {
            let mut whole = build(batches);
            whole.written_to(whole.offsets.len(), whole.times.len());
            let mark = whole.mark(5000, 77).expect("something is flushed");
            assert_eq!((mark.position, mark.last_batch), (batches as u32 * 3000, (batches as u32 - 1) * 3000));
            let all = build(batches);
            let (offsets, times) = (&all.offsets.pending, &all.times.pending);
            let (written, times_written) = (whole.offsets.written as usize, whole.times.written as usize);
            let mut again = IndexBuilder::from_files(100, &offsets[..written], &times[..times_written]);
            assert!(again.fits(&mark));
            again.resume(&mark);
            let more = |index: &mut IndexBuilder, from: i64| {
                for i in from..batches + 9 {
                    index.on_batch(100 + i * 10, 109 + i * 10, 5000 + i, i as u64 * 3000, 3000, 4096);
                }
            };
            more(&mut again, batches - 1);
            more(&mut whole, batches);
            assert_eq!(
                (again.max, again.newest, again.bytes_since_entry),
                (whole.max, whole.newest, whole.bytes_since_entry)
            );
            let kept = |index: &GrowingIndex| index.pending.chunks(8).map(<[u8]>::to_vec).collect::<Vec<_>>();
            let (thin, full) = (kept(&again.offsets), kept(&whole.offsets));
            assert!(thin.iter().all(|entry| full.contains(entry)), "{batches}");
            assert!(thin.len() + 1 >= full.len().min(16), "{batches}: {} of {}", thin.len(), full.len());
            let short = IndexBuilder::from_files(100, &offsets[..written.saturating_sub(BLOCK)], &[]);
            assert_eq!(short.fits(&mark), written == 0, "{batches}: entries that the file lost are made again");
        }
    }

    /// A time entry has 12 bytes, so most blocks of the file end within one.
    #[test]
    fn a_mark_has_only_entries_of_the_time_index() {
        let entries = |bytes: &[u8]| bytes.chunks(TIME_ENTRY_LEN).map(<[u8]>::to_vec).collect::<Vec<_>>();
        for batches in [1100, 1500, 2100, 3000, 5000] {
            let (all, mut whole) = (build(batches), build(batches));
            whole.written_to(whole.offsets.len(), whole.times.len());
            let mark = whole.mark(5000, 0).expect("something is flushed");
            let offsets = &all.offsets.pending[..whole.offsets.written as usize];
            let times = &all.times.pending[..whole.times.written as usize];
            let mut resumed = IndexBuilder::from_files(100, offsets, times);
            resumed.resume(&mark);
            let (last_offset, last_time) = whole.last_entries();
            for again in [resumed, IndexBuilder::at(&mark, last_offset, last_time).expect("a new mark")] {
                let found = entries(&[&times[..again.times.written as usize], &again.times.pending].concat());
                let known = entries(&all.times.pending);
                assert!(found.iter().all(|entry| known.contains(entry)), "{batches}");
                assert_eq!(found.last(), known.last(), "{batches}");
            }
        }
    }

    #[test]
    fn a_mark_that_begins_within_a_time_entry_is_not_used() {
        let whole = build(1100);
        let mark = whole.mark(5000, 0).expect("something is flushed");
        for (bytes, is_used) in [(BLOCK, false), (0, true)] {
            let mark = SegmentMark { index_bytes: (0, bytes as u32), ..mark.clone() };
            assert_eq!((whole.fits(&mark), IndexBuilder::at(&mark, None, None).is_some()), (is_used, is_used));
        }
    }

    #[test]
    fn a_scan_over_known_entries_adds_none() {
        let whole = build(2000);
        assert!(whole.offsets.pending.len() > BLOCK);
        let (at, blocks) = whole.offsets.blocks().expect("a whole block");
        assert_eq!((at, blocks.len()), (0, BLOCK));
        // After a crash, the file holds one block. A scan that begins a little earlier restores the rest.
        let mut again = IndexBuilder::from_files(100, &whole.offsets.pending[..BLOCK], &[]);
        let from = OffsetEntry::get(&whole.offsets.pending, 100, BLOCK / 8 - 1).expect("an entry").position / 3000 - 4;
        for i in i64::from(from)..2000 {
            again.on_batch(100 + i * 10, 109 + i * 10, 5000 + i, i as u64 * 3000, 3000, 4096);
        }
        assert_eq!(again.offsets.written, BLOCK as u64);
        assert_eq!(again.offsets.pending, whole.offsets.pending[BLOCK..]);
    }
}
