//! Reads and searches in the uploaded part of a log. The caller may drop any of these futures: the downloads continue, and the
//! next call finds them in the cache.

use crate::TierError;
use crate::bucket::Part;
use crate::manifest::{Entry, Manifest, Walk};
use crate::object_format::{Batches, Block, decode_index, records_by_time, select};
use crate::shard::Tiers;
use bytes::Bytes;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_io::Monotonic;
use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

/// How many entries are looked at ahead of a reader.
const ENTRIES_AHEAD_MAX: usize = 64;
/// How many sequential readers of one partition are told apart.
const READERS_MAX: usize = 32;
/// No more is downloaded ahead of a reader than it reads in this time, so that slow readers leave the memory to others.
const PERIOD: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct Reader {
    /// From the offset of its last read to the end of that.
    last: RangeInclusive<i64>,
    bytes: u64,
    period_began: Monotonic,
    /// The bytes in the last period and in this one.
    recent_bytes: [u64; 2],
}

/// The sequential readers of a partition, least recent first. They are recognised by their offsets.
#[derive(Debug, Default)]
pub(crate) struct Readers(VecDeque<Reader>);

impl Readers {
    /// Notes a read, and returns how many bytes to download ahead of it. These are at most 1/6 of what the reader has got, so
    /// that little is wasted wherever it stops.
    fn note(&mut self, now: Monotonic, offset: i64, batches: &Batches) -> u64 {
        let continued = self.0.iter().position(|reader| *reader.last.end() == offset);
        // A share group may continue in the middle of what it has read.
        let found = continued.or_else(|| self.0.iter().position(|reader| reader.last.contains(&offset)));
        let new = || Reader { last: offset..=offset, bytes: 0, period_began: now, recent_bytes: [0; 2] };
        let mut reader = found.and_then(|at| self.0.remove(at)).unwrap_or_else(new);
        if now.since(reader.period_began) >= PERIOD {
            (reader.period_began, reader.recent_bytes) = (now, [reader.recent_bytes[1], 0]);
        }
        if batches.end > *reader.last.end() {
            reader.bytes += batches.records.len() as u64;
            reader.recent_bytes[1] += batches.records.len() as u64;
        }
        reader.last = offset..=batches.end;
        let ahead = (reader.bytes / 6).min(reader.recent_bytes[0].max(reader.recent_bytes[1]));
        if self.0.len() == READERS_MAX {
            self.0.pop_front();
        }
        self.0.push_back(reader);
        ahead
    }
}

impl Tiers {
    async fn index(&self, id: PartitionId, entry: &Entry) -> Result<Bytes, TierError> {
        let part = Part::index(id, entry);
        let (led, kind) = (self.led(id)?, usize::from(entry.level.min(3)));
        if let Some((_, bytes)) = led.last_indexes.borrow()[kind].as_ref().filter(|(last, _)| *last == part) {
            return Ok(bytes.clone());
        }
        let bytes = self.indexes.get(part).await?;
        self.indexes.finish(part);
        led.last_indexes.borrow_mut()[kind] = Some((part, bytes.clone()));
        Ok(bytes)
    }

    /// Returns the entries of a page.
    pub(crate) async fn entries_of(&self, id: PartitionId, entry: &Entry) -> Result<Vec<Entry>, TierError> {
        entry.decode_page(&self.index(id, entry).await?).map_err(|why| self.bucket.corrupt(id, entry.name, why))
    }

    async fn blocks_of(&self, id: PartitionId, object: &Entry) -> Result<Vec<Block>, TierError> {
        decode_index(object, &self.index(id, object).await?).map_err(|why| self.bucket.corrupt(id, object.name, why))
    }

    /// Returns the first block that ends after `offset`, and that end.
    async fn locate(
        &self,
        id: PartitionId,
        manifest: &Manifest,
        offset: i64,
    ) -> Result<Option<(Part, i64)>, TierError> {
        let mut walk = Walk::after(&manifest.entries, offset);
        while let Some(entry) = walk.next_entry() {
            if entry.name.is_page {
                walk.descend(self.entries_of(id, &entry).await?);
            } else if let Some(block) = self.blocks_of(id, &entry).await?.iter().find(|block| block.end > offset) {
                return Ok(Some((Part::block(id, &entry, block), block.end)));
            }
        }
        Ok(None)
    }

    /// Reads batches of one block, beginning with the one that has `offset` or, in a gap, the next one. Returns `None` if the
    /// object store has no later records.
    ///
    /// # Errors
    /// A download has failed, or is corrupt.
    pub async fn read(
        self: &Rc<Self>,
        id: PartitionId,
        manifest: &Manifest,
        offset: i64,
        size: (usize, bool),
    ) -> Result<Option<Batches>, TierError> {
        self.read_within(id, manifest, (offset, i64::MAX), size).await
    }

    /// As [`Self::read`], but no batch ends after `limit`.
    ///
    /// # Errors
    /// As there.
    pub async fn read_within(
        self: &Rc<Self>,
        id: PartitionId,
        manifest: &Manifest,
        (mut offset, limit): (i64, i64),
        (max_bytes, at_least_one): (usize, bool),
    ) -> Result<Option<Batches>, TierError> {
        while let Some((part, end)) = self.locate(id, manifest, offset).await.inspect_err(|e| self.suspect(id, e))? {
            let block = self.blocks.get(part).await.inspect_err(|error| self.suspect(id, error))?;
            let corrupt = |why| self.bucket.corrupt(id, part.name, why);
            let batches = select(&block, (offset, end.min(limit)), max_bytes, at_least_one).map_err(corrupt)?;
            if batches.records.is_empty() && select(&block, (offset, end), 0, true).map_err(corrupt)?.records.is_empty()
            {
                // The block was cut short within a batch.
                self.blocks.finish(part);
                offset = end;
                continue;
            }
            if batches.end >= end {
                self.blocks.finish(part);
            }
            if !batches.records.is_empty() {
                let bytes = self.led(id)?.readers.borrow_mut().note(self.rt.now(), offset, &batches);
                self.read_ahead(id, manifest, end, bytes);
            }
            return Ok(Some(batches));
        }
        Ok(None)
    }

    /// An object may be missing because the manifest in memory is outdated.
    fn suspect(self: &Rc<Self>, id: PartitionId, error: &TierError) {
        if let (TierError::Corrupt(_), Ok(led)) = (error, self.led(id)) {
            self.load_soon(&led);
        }
    }

    /// Begins to download up to `bytes` of blocks from `offset` on, and indexes for twice as far.
    fn read_ahead(&self, id: PartitionId, manifest: &Manifest, offset: i64, bytes: u64) -> Option<()> {
        let (mut walk, mut for_blocks, mut for_indexes) = (Walk::after(&manifest.entries, offset), bytes, 2 * bytes);
        for _ in 0..ENTRIES_AHEAD_MAX {
            let entry = walk.next_entry().filter(|_| for_indexes > 0)?;
            let part = Part::index(id, &entry);
            let index = self.indexes.read_ahead(part).then(|| self.indexes.peek(part))?;
            if entry.name.is_page {
                walk.descend(entry.decode_page(&index?).ok()?);
                continue;
            }
            if entry.name.base >= offset {
                for_indexes = for_indexes.saturating_sub(entry.bytes);
            }
            let Some(index) = index.filter(|_| for_blocks > 0) else {
                for_blocks = 0;
                continue;
            };
            for block in decode_index(&entry, &index).ok()?.iter().filter(|block| block.end > offset) {
                let len = u64::from(block.len);
                let has_begun = len <= for_blocks && self.blocks.read_ahead(Part::block(id, &entry, block));
                for_blocks = if has_begun { for_blocks - len } else { 0 };
            }
        }
        None
    }

    async fn search_block(
        &self,
        part: Part,
        offsets: (i64, i64),
        pick: impl FnMut(i64) -> bool,
    ) -> Result<Option<(Offset, i64, LeaderEpoch)>, TierError> {
        let block = self.blocks.get(part).await?;
        self.blocks.finish(part);
        self.rt.yield_if_due().await;
        records_by_time(&block, offsets, pick).map_err(|why| self.bucket.corrupt(part.id, part.name, why))
    }

    /// Returns the offset, timestamp and leader epoch of the first uploaded record with a timestamp of at least `time`. Objects
    /// that begin at or after `limit` are not searched.
    ///
    /// # Errors
    /// A download has failed, or is corrupt.
    pub async fn first_at_or_after(
        &self,
        id: PartitionId,
        manifest: &Manifest,
        time: i64,
        limit: i64,
    ) -> Result<Option<(Offset, i64, LeaderEpoch)>, TierError> {
        let mut walk = Walk::after(&manifest.entries, manifest.start);
        while let Some(entry) = walk.next_entry().filter(|entry| entry.name.base < limit) {
            if entry.max_timestamp < time {
                continue;
            }
            if entry.name.is_page {
                walk.descend(self.entries_of(id, &entry).await?);
                continue;
            }
            let blocks = self.blocks_of(id, &entry).await?;
            for block in blocks.iter().filter(|block| block.max_timestamp >= time && block.end > manifest.start) {
                let (part, offsets) = (Part::block(id, &entry, block), (manifest.start, block.end));
                if let Some(found) = self.search_block(part, offsets, |found| found >= time).await? {
                    return Ok(Some(found));
                }
            }
        }
        Ok(None)
    }

    /// Finds the first uploaded record with the largest timestamp of the whole log. `local` is the largest one of the local part.
    ///
    /// # Errors
    /// A download has failed, or is corrupt.
    pub async fn first_with_max_timestamp(
        &self,
        id: PartitionId,
        manifest: &Manifest,
        local: Option<i64>,
        local_start: i64,
    ) -> Result<Option<(Offset, i64, LeaderEpoch)>, TierError> {
        let time = self.max_timestamp(id, manifest).await?.max(local.unwrap_or(0));
        // The local part may lack the record, even if it is after its start: another leader may have uploaded it.
        let limit = if local == Some(time) { local_start } else { i64::MAX };
        self.first_at_or_after(id, manifest, time, limit).await
    }

    /// Returns the largest timestamp of the uploaded records; negative if there is none.
    ///
    /// # Errors
    /// A download has failed, or is corrupt.
    pub async fn max_timestamp(&self, id: PartitionId, manifest: &Manifest) -> Result<i64, TierError> {
        // The summary of an entry also covers its records that were deleted or cut off.
        let is_whole = |entry: &Entry| entry.name.base > manifest.start && entry.bytes > 0;
        let largest_of = |entries: &[Entry]| entries.iter().filter(|e| is_whole(e)).map(|e| e.max_timestamp).max();
        let mut largest = largest_of(&manifest.entries).unwrap_or(-1);
        let mut walk = Walk::after(&manifest.entries, manifest.start);
        while let Some(entry) = walk.next_entry() {
            if entry.max_timestamp <= largest {
                continue;
            }
            if entry.name.is_page {
                let entries = self.entries_of(id, &entry).await?;
                largest = largest.max(largest_of(&entries).unwrap_or(-1));
                walk.descend(entries);
                continue;
            }
            for block in self.blocks_of(id, &entry).await?.iter().rev().filter(|block| block.end > manifest.start) {
                if block.max_timestamp > largest {
                    let note = |time| {
                        largest = largest.max(time);
                        false
                    };
                    self.search_block(Part::block(id, &entry, block), (manifest.start, block.end), note).await?;
                }
            }
        }
        Ok(largest)
    }
}
