//! Checks a segment together with its indexes.

use super::super::batch_reader::{BatchReader, Next};
use super::super::data_dir::read_if_there;
use super::Unit;
use super::files::Checked;
use coreline_formats::cold::Gather;
use coreline_formats::ids::Offset;
use coreline_formats::log::batch::{self, RecordBatchHeader};
use coreline_formats::log::compression::DECOMPRESSED_BYTES_MAX;
use coreline_formats::log::index::{OFFSET_ENTRY_LEN, OffsetEntry, TIME_ENTRY_LEN, TimeEntry};
use coreline_formats::log::index::{valid_offset_index, valid_time_index};
use coreline_formats::log::segment::{FileKind, file_name};
use coreline_formats::log::txn_index::{self, AbortedTxn};
use coreline_formats::log::txn_marker::read_marker;
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read, Seek};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

/// The number of bytes after damage that are searched for an intact batch.
const SEARCH_BYTES: u64 = 64 << 20;
/// The position of the magic byte in a batch.
const MAGIC_POSITION: usize = 16;

/// Checks the entries of an offset index or time index while the segment is read.
struct IndexCheck {
    path: PathBuf,
    bytes: Vec<u8>,
    /// The number of the next entry.
    at: usize,
    /// Byte and offset of the last entry, if that is of an offset index, and no batch has had the offset yet.
    awaited: Option<(u64, i64)>,
}

impl IndexCheck {
    /// Returns `None` if the index does not exist: the broker rebuilds it when it loads the partition.
    fn open(segment: &Path, base: i64, kind: FileKind) -> io::Result<Option<Self>> {
        let path = segment.with_file_name(file_name(base, kind));
        Ok(read_if_there(&path)?.map(|bytes| Self { path, bytes, at: 0, awaited: None }))
    }

    /// Drops everything after the first `valid` bytes, and reports it unless it is padding.
    fn keep(&mut self, valid: usize, checked: &mut Checked) {
        if self.bytes[valid..].iter().any(|b| *b != 0) {
            checked.report(
                &self.path,
                valid as u64,
                false,
                "the entry is invalid or out of order; the index will be rebuilt",
            );
        }
        self.bytes.truncate(valid);
    }

    /// Checks the entries up to the batch at `position`. Kafka 2 and 3 write one entry for batches that were appended
    /// together, as followers and compaction do: with the position of the first one, and the offset of the last record
    /// of all.
    fn offset_entry(
        &mut self,
        base: i64,
        header: &RecordBatchHeader,
        position: u64,
        bytes: &[u8],
        checked: &mut Checked,
    ) {
        while let Some(entry) =
            OffsetEntry::get(&self.bytes, base, self.at).filter(|e| u64::from(e.position) <= position)
        {
            self.end_awaited(checked);
            let byte = (self.at * OFFSET_ENTRY_LEN) as u64;
            self.at += 1;
            if u64::from(entry.position) < position {
                checked.report(&self.path, byte, true, format!("position {} is within a batch", entry.position));
            } else {
                self.awaited = Some((byte, entry.offset));
            }
        }
        let last = header.last_offset().0;
        let Some((byte, offset)) = self.awaited.take_if(|(_, offset)| *offset <= last) else { return };
        if offset != last && last_record(header, bytes) != Some(offset) {
            let what = format!("the entry has offset {offset}, but the batch at byte {position} ends at {last}");
            checked.report(&self.path, byte, true, what);
        }
    }

    /// Reports the last entry if its batches have ended before its offset.
    fn end_awaited(&mut self, checked: &mut Checked) {
        if let Some((byte, offset)) = self.awaited.take() {
            checked.report(&self.path, byte, true, format!("offset {offset} is past the last batch of the segment"));
        }
    }

    fn time_entry(&mut self, base: i64, header: &RecordBatchHeader, checked: &mut Checked) {
        let last = header.last_offset().0;
        while let Some(entry) = TimeEntry::get(&self.bytes, base, self.at).filter(|e| e.offset <= last) {
            let byte = (self.at * TIME_ENTRY_LEN) as u64;
            self.at += 1;
            let time = header.max_timestamp;
            if entry.offset < last && entry.offset < header.base_offset.0 {
                checked.report(&self.path, byte, false, format!("offset {} is not in any batch", entry.offset));
            } else if entry.timestamp != time {
                let what = format!(
                    "the entry has timestamp {}, but the batch of offset {} has {time}",
                    entry.timestamp, entry.offset
                );
                checked.report(&self.path, byte, true, what);
            }
        }
    }

    fn end(mut self, entry_len: usize, checked: &mut Checked) {
        self.end_awaited(checked);
        if self.at * entry_len < self.bytes.len() {
            let byte = (self.at * entry_len) as u64;
            checked.report(&self.path, byte, true, "an entry points past the last batch of the segment");
        }
    }
}

/// Returns the offset of the last record in a batch. Compaction may have removed the ones after it, and the header does
/// not tell.
fn last_record(header: &RecordBatchHeader, bytes: &[u8]) -> Option<i64> {
    let mut last = None;
    let read = batch::for_each_record(header, bytes, DECOMPRESSED_BYTES_MAX, |record| last = Some(record.offset.0));
    read.ok().and(last)
}

/// Checks the transaction index while the segment is read: each aborted transaction must have its control batch.
struct AbortedCheck {
    path: PathBuf,
    /// Number and content of the entries whose control batch was not read yet, by the offset of that batch.
    waiting: BTreeMap<i64, (usize, AbortedTxn)>,
}

impl AbortedCheck {
    fn open(segment: &Path, base: i64) -> io::Result<Option<Self>> {
        let path = segment.with_file_name(file_name(base, FileKind::TxnIndex));
        let Some(bytes) = read_if_there(&path)? else { return Ok(None) };
        let (entries, _) = txn_index::decode(&bytes, Offset(base));
        let waiting = entries.into_iter().enumerate().map(|(n, e)| (e.last_offset.0, (n, e))).gather();
        Ok(Some(Self { path, waiting }))
    }

    fn batch(&mut self, header: &RecordBatchHeader, bytes: &[u8]) {
        if read_marker(header, bytes).is_some_and(|marker| !marker.commit) {
            let offset = header.base_offset.0;
            if self.waiting.get(&offset).is_some_and(|(_, e)| e.producer_id == header.producer_id) {
                self.waiting.remove(&offset);
            }
        }
    }

    fn end(&self, checked: &mut Checked) {
        for (n, entry) in self.waiting.values() {
            let what = format!("no abort marker for producer {} at offset {}", entry.producer_id, entry.last_offset);
            checked.report(&self.path, (n * txn_index::ENTRY_LEN) as u64, true, what);
        }
    }
}

/// The indexes of a segment that can be checked.
#[derive(Default)]
struct Indexes {
    offsets: Option<IndexCheck>,
    times: Option<IndexCheck>,
    aborted: Option<AbortedCheck>,
}

impl Indexes {
    /// Opens those of a segment with `length` bytes.
    fn open(segment: &Path, base: i64, length: u64, checked: &mut Checked) -> io::Result<Self> {
        let mut offsets = IndexCheck::open(segment, base, FileKind::OffsetIndex)?;
        if let Some(index) = &mut offsets {
            let valid = valid_offset_index(&index.bytes, base, length);
            index.keep(valid, checked);
        }
        let mut times = IndexCheck::open(segment, base, FileKind::TimeIndex)?;
        if let Some(index) = &mut times {
            let valid = valid_time_index(&index.bytes, base);
            index.keep(valid, checked);
        }
        Ok(Self { offsets, times, aborted: AbortedCheck::open(segment, base)? })
    }

    fn batch(&mut self, base: i64, header: &RecordBatchHeader, position: u64, bytes: &[u8], checked: &mut Checked) {
        if let Some(index) = &mut self.offsets {
            index.offset_entry(base, header, position, bytes, checked);
        }
        if let Some(index) = &mut self.times {
            index.time_entry(base, header, checked);
        }
        if let Some(index) = &mut self.aborted {
            index.batch(header, bytes);
        }
    }

    fn end(self, is_last_segment: bool, checked: &mut Checked) {
        if let Some(index) = self.offsets {
            index.end(OFFSET_ENTRY_LEN, checked);
        }
        if let Some(index) = self.times {
            index.end(TIME_ENTRY_LEN, checked);
        }
        // The index of the last segment may have entries for batches of a torn end. The next start drops such entries.
        if let Some(index) = self.aborted.filter(|_| !is_last_segment) {
            index.end(checked);
        }
    }
}

pub(super) fn check(unit: &Unit, base: i64, done: &AtomicU64, checked: &mut Checked) -> io::Result<()> {
    let path = unit.path.as_path();
    let length = fs::metadata(path)?.len();
    let mut indexes = if unit.in_swap { Indexes::default() } else { Indexes::open(path, base, length, checked)? };
    let mut reader = BatchReader::open(path)?;
    let mut expected = base;
    // The first finding after the last intact batch: these findings may be the torn end of the segment.
    let mut end_begins = checked.findings.len();
    loop {
        match reader.next()? {
            Next::Batch { header, position, bytes } => {
                done.fetch_add(bytes.len() as u64, Ordering::Relaxed);
                checked.batches += 1;
                checked.records += u64::try_from(header.record_count).unwrap_or(0);
                if check_batch(unit, &header, position, &bytes, expected, checked) {
                    end_begins = checked.findings.len();
                }
                indexes.batch(base, &header, position, &bytes, checked);
                expected = header.next_offset().0;
            }
            Next::End => break,
            Next::Padding { position, bytes } => {
                if !unit.is_last_segment {
                    checked.report(path, position, true, format!("{bytes} bytes of zeros in a closed segment"));
                }
                break;
            }
            Next::Invalid { position, bytes, why } => {
                checked.report(path, position, true, format!("{bytes} bytes that are not a valid batch: {why}"));
                if let Some(later) = batch_after(path, position, expected)? {
                    let what = format!("a valid batch follows at byte {later}, so the data before it is corrupt");
                    checked.report(path, position, true, what);
                    end_begins = checked.findings.len();
                }
                // Index entries for the unreadable rest cannot be checked.
                indexes = Indexes::default();
                break;
            }
        }
    }
    if unit.is_last_segment && !unit.clean_shutdown {
        for torn in checked.findings.iter_mut().skip(end_begins).filter(|f| f.file == path) {
            torn.damage = false;
            torn.what = format!("a torn write at the end, which is truncated at the next startup: {}", torn.what);
        }
    }
    checked.next_offset = Some(expected);
    indexes.end(unit.is_last_segment, checked);
    Ok(())
}

/// Checks checksum and offset of a batch; true if both are right.
fn check_batch(
    unit: &Unit,
    header: &RecordBatchHeader,
    at: u64,
    bytes: &[u8],
    expected: i64,
    checked: &mut Checked,
) -> bool {
    if let Err(e) = batch::check_crc(header, bytes) {
        checked.report(&unit.path, at, true, e.to_string());
        return false;
    }
    if header.base_offset.0 < expected {
        let what = format!("the batch starts at offset {}, expected at least {expected}", header.base_offset);
        checked.report(&unit.path, at, true, what);
        return false;
    }
    true
}

/// Finds the first intact batch after `position` that could continue the log. If there is one, the bytes at `position`
/// are damaged, and not the torn end of the segment.
pub(in crate::log) fn batch_after(path: &Path, position: u64, expected: i64) -> io::Result<Option<u64>> {
    let mut file = fs::File::open(path)?;
    file.seek(io::SeekFrom::Start(position))?;
    let mut rest = Vec::new();
    file.take(SEARCH_BYTES).read_to_end(&mut rest)?;
    let whole = |at: usize| {
        let header = batch::parse_header(&rest[at..]).ok()?;
        let near = (expected..expected.saturating_add(1 << 31)).contains(&header.base_offset.0);
        (near && batch::check_crc(&header, &rest[at..]).is_ok()).then_some(position + at as u64)
    };
    let last = rest.len().saturating_sub(batch::HEADER_LEN);
    Ok((1..last).filter(|at| rest[at + MAGIC_POSITION] == 2).find_map(whole))
}
