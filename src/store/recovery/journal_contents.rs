//! The contents of the journal when the store was opened, by partition. The load of a partition takes the partition's
//! part.
//!
//! Most of a journal was flushed long before the crash. Such batches are left out, so that a recovery needs about as much memory
//! as the unflushed records took before, however long the journal is:
//!
//! ```text
//! journal     [0 ‥ 40)  [40 ‥ 70)  flushed to 70  [70 ‥ 90)
//! in memory   left out: 0 ‥ 70                    [70 ‥ 90)
//! ```
//! If the segments turn out to lack them, the load [reads them again](super::left_out_batches).

use bytes::Bytes;
use coreline_formats::cold::Gather;
use coreline_formats::id_map::IdMap;
use coreline_formats::ids::PartitionId;
use coreline_formats::log::batch;
use coreline_formats::log::journal::Lap;
use coreline_formats::log::segment_mark::SegmentMark;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Range;

/// The journal's part of a partition.
#[derive(Debug, Default)]
pub(crate) struct Recovered {
    /// First offset, last offset and bytes of each batch, in order. A batch of a follower also takes the offsets before
    /// it that compaction has removed on the leader. Between the others there may be gaps: segments have the missing
    /// records. Each batch has a buffer of its own: a slice would keep a large piece of the journal in memory. Of those that
    /// were [read again](super::left_out_batches), it may hold only the header.
    pub(crate) batches: Vec<(i64, i64, Bytes)>,
    /// The offsets of the earlier batches that the journal has, too. Empty if there are none.
    pub(crate) left_out: Range<i64>,
    /// The new log start offset, if the start moved.
    pub(crate) log_start: Option<i64>,
}

/// The journal's newest notes about flushes of a partition.
#[derive(Debug, Default)]
pub(crate) struct FlushNote {
    /// All records below this offset were in segments and synced.
    pub(crate) flushed: i64,
    /// The newest segment mark, and the offset up to which it describes the log.
    pub(crate) mark: Option<(i64, SegmentMark)>,
}

impl FlushNote {
    pub(crate) fn flushed(&mut self, to: i64, mark: Option<SegmentMark>) {
        self.flushed = self.flushed.max(to);
        // Without a new mark the older one stays valid.
        self.mark = mark.map(|mark| (to, mark)).or(self.mark.take());
    }

    /// Adapts the notes to a truncation of the log: notes about offsets after `to`, its new end, are not valid any
    /// more.
    pub(crate) fn cut(&mut self, to: i64) {
        self.flushed = self.flushed.min(to);
        self.mark = self.mark.take().filter(|(end, _)| *end <= to);
    }
}

/// The contents of the frames that were read, by partition.
#[derive(Debug, Default)]
pub(super) struct ReplayedEntries {
    pub(super) recovered: IdMap<Recovered>,
    pub(super) flushed: IdMap<FlushNote>,
    /// The size of the batches in memory, and of those that were truncated or deleted.
    pub(super) batch_bytes: usize,
    /// Oldest first.
    pub(super) laps: Vec<ReplayedLap>,
}

/// A lap that was read at startup.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReplayedLap {
    pub(super) lap: Lap,
    pub(super) file: usize,
    pub(super) frames: u64,
}

/// What [`Recovered::add`] has added.
#[derive(Debug)]
pub(super) struct Added {
    /// The offset after the last batch.
    pub(super) end: i64,
    /// The size of the batches that were not left out.
    pub(super) bytes: usize,
}

/// What stays in memory of the batches that are read.
#[derive(Clone, Copy, Debug)]
pub(super) enum Keep {
    /// The whole batches from this offset on. Earlier ones are left out.
    From(i64),
    Headers,
}

/// Returns true if `bytes` are the header of a batch without its records.
pub(super) fn is_header_only(bytes: &[u8]) -> bool {
    batch::parse_header(bytes).is_ok_and(|header| header.size_in_bytes() > bytes.len())
}

impl Recovered {
    /// Adds batches at the end, and drops earlier batches with the same or later offsets.
    pub(super) fn add(&mut self, base_offset: i64, bytes: &[u8], keep: Keep) -> Result<Added, batch::BatchError> {
        self.cut(base_offset);
        let mut added = Added { end: base_offset, bytes: 0 };
        for found in batch::batches(bytes) {
            let (header, range) = found?;
            let last = header.last_offset().0;
            if matches!(keep, Keep::From(flushed) if last < flushed) && self.batches.is_empty() {
                self.extend_left_out(added.end..last + 1);
            } else {
                if self.batches.is_empty() {
                    // Of very many partitions, most have one batch. A vector would begin with space for four.
                    self.batches.reserve_exact(1);
                }
                let kept = match keep {
                    Keep::From(_) => &bytes[range],
                    Keep::Headers => &bytes[range][..batch::HEADER_LEN],
                };
                added.bytes += kept.len();
                self.batches.push((added.end, last, Bytes::copy_from_slice(kept)));
            }
            added.end = last + 1;
        }
        Ok(added)
    }

    /// Leaves out the batches below `flushed`, and returns their size.
    pub(super) fn leave_out(&mut self, flushed: i64) -> usize {
        let count = self.batches.partition_point(|batch| batch.1 < flushed);
        let Some(last) = count.checked_sub(1) else { return 0 };
        self.extend_left_out(self.batches[0].0..self.batches[last].1 + 1);
        let bytes = self.batches.drain(..count).map(|batch| batch.2.len()).sum();
        self.batches.shrink_to_fit();
        bytes
    }

    fn extend_left_out(&mut self, offsets: Range<i64>) {
        let start = if self.left_out.is_empty() { offsets.start } else { self.left_out.start };
        self.left_out = start..offsets.end;
    }

    /// Returns the offset after the batches that were left out.
    pub(super) fn left_out_end(&self) -> Option<i64> {
        (!self.left_out.is_empty()).then_some(self.left_out.end)
    }

    /// Returns true if the batches continue a log that ends at `end`, without a gap, and reach the log start offset if
    /// that moved.
    pub(super) fn continues_from(&self, end: i64) -> bool {
        let mut expected = end;
        for (base, last, _) in self.batches.iter().filter(|batch| batch.1 >= end) {
            if *base != expected {
                return false;
            }
            expected = last + 1;
        }
        self.left_out_end().is_none_or(|left_out| left_out <= end)
            && self.log_start.is_none_or(|start| start <= expected)
    }

    /// Returns the first offset after a gap in a log that ends at `end` in the segments. Gaps before `start`, the log
    /// start, do not count: their records were deleted.
    pub(super) fn gap_after(&self, end: i64, start: i64) -> Option<i64> {
        let mut expected = end;
        for (base, last, _) in self.batches.iter().filter(|batch| batch.1 >= end) {
            if *base > expected.max(start) {
                return Some(*base);
            }
            expected = last + 1;
        }
        None
    }

    /// Returns where a log ends that ends at `end` in the segments.
    pub(super) fn end_after(&self, end: i64) -> i64 {
        let own = self.batches.last().map(|batch| batch.1 + 1).or(self.left_out_end());
        own.map_or(end, |own| own.max(end))
    }

    /// Returns the offset where the batches after the last gap begin.
    pub(super) fn last_run(&self) -> Option<i64> {
        let hole = self.batches.windows(2).rposition(|pair| pair[0].1 + 1 != pair[1].0);
        self.batches.get(hole.map_or(0, |i| i + 1)).map(|batch| batch.0)
    }

    /// Drops the batches whose last offset is `to` or later.
    pub(crate) fn cut(&mut self, to: i64) {
        while self.batches.pop_if(|(_, last, _)| *last >= to).is_some() {}
        self.left_out.end = self.left_out.end.min(to);
    }
}

/// Partitions whose segments may contain readable data that no sync covers. A load settles them: it makes the data
/// durable (see [`super::unsynced_files`]).
#[derive(Clone, Debug)]
pub(crate) enum Unsettled {
    /// All partitions, because the store was not closed cleanly.
    All,
    /// The partitions whose directories have these names.
    Only(BTreeSet<String>),
}

impl Unsettled {
    pub(crate) fn holds(&self, dir_name: &str) -> bool {
        match self {
            Self::All => true,
            Self::Only(names) => names.contains(dir_name),
        }
    }
}

/// The contents of the journal for partitions that are not loaded yet.
#[derive(Debug)]
pub(crate) struct JournalContents {
    recovered: RefCell<IdMap<Recovered>>,
    flushed: RefCell<IdMap<FlushNote>>,
    laps: Vec<ReplayedLap>,
    /// Partitions whose segments cannot be trusted before their first load.
    unsettled: Unsettled,
}

impl JournalContents {
    pub(super) fn new(found: ReplayedEntries, unsettled: Unsettled) -> Self {
        let ReplayedEntries { recovered, flushed, laps, .. } = found;
        Self { recovered: RefCell::new(recovered), flushed: RefCell::new(flushed), laps, unsettled }
    }

    /// Returns the laps that were read at startup, oldest first. Their files may have been reused since.
    pub(super) fn laps(&self) -> &[ReplayedLap] {
        &self.laps
    }

    /// Returns the size of all batches that are in memory.
    #[cfg(test)]
    pub(crate) fn batch_bytes(&self) -> usize {
        self.recovered.borrow().values().flat_map(|found| &found.batches).map(|batch| batch.2.len()).sum()
    }

    /// Returns true if the partition's segments may contain data that no sync covers.
    pub(crate) fn is_unsettled(&self, dir_name: &str) -> bool {
        self.unsettled.holds(dir_name)
    }

    pub(crate) fn holds(&self, id: PartitionId) -> bool {
        self.recovered.borrow().contains_key(&id)
    }

    pub(crate) fn ids(&self) -> Vec<PartitionId> {
        self.recovered.borrow().keys().collect()
    }

    /// Returns those of the `wanted` partitions that have batches in the journal, and perhaps not in their segments.
    pub(crate) fn ids_with_records(&self, wanted: impl Fn(PartitionId) -> bool) -> Vec<PartitionId> {
        let recovered = self.recovered.borrow();
        recovered.entries().filter(|(id, found)| !found.batches.is_empty() && wanted(*id)).map(|(id, _)| id).collect()
    }

    /// Runs `f` on the partition's part. `f` must not call back into the store.
    pub(super) fn with<T>(&self, id: PartitionId, f: impl FnOnce(&Recovered) -> T) -> Option<T> {
        self.recovered.borrow().get(&id).map(f)
    }

    pub(crate) fn take(&self, id: PartitionId) -> Option<Recovered> {
        self.recovered.borrow_mut().remove(&id)
    }

    pub(crate) fn put(&self, id: PartitionId, recovered: Recovered) {
        self.recovered.borrow_mut().insert(id, recovered);
    }

    /// Puts `batch`, whose last offset is `last`, in the place of its header, if the partition's part has that.
    pub(super) fn fill(&self, id: PartitionId, last: i64, batch: &[u8]) {
        if let Some(part) = self.recovered.borrow_mut().get_mut(&id)
            && let Ok(at) = part.batches.binary_search_by_key(&last, |known| known.1)
            && part.batches[at].2.len() < batch.len()
            && batch.starts_with(&part.batches[at].2)
        {
            part.batches[at].2 = Bytes::copy_from_slice(batch);
        }
    }

    /// Gives the partition an empty part, unless it has one.
    pub(super) fn hold(&self, id: PartitionId) {
        self.recovered.borrow_mut().get_or_default(id);
    }

    /// Adds what another file than the journal says: all records of the partition below `to` were synced in segments.
    pub(super) fn was_flushed(&self, id: PartitionId, to: i64) {
        self.flushed.borrow_mut().get_or_default(id).flushed(to, None);
    }

    /// Drops the batches of a partition that are left out or before the last gap: the segments have them, in the directory
    /// with the topic's name. Another directory could not hold both sides of the gap.
    pub(crate) fn keep_last_run(&self, id: PartitionId) {
        if let Some(recovered) = self.recovered.borrow_mut().get_mut(&id)
            && let Some(start) = recovered.last_run()
        {
            recovered.batches.retain(|batch| batch.0 >= start);
            recovered.left_out = Range::default();
        }
    }

    /// Returns the offset up to which the partition was flushed and synced, according to the journal.
    pub(super) fn flushed_to(&self, id: PartitionId) -> Option<i64> {
        self.flushed.borrow().get(&id).map(|note| note.flushed)
    }

    /// Returns the newest mark of a partition's flushed part, and the offset up to which it describes the log.
    pub(super) fn flush_mark(&self, id: PartitionId) -> Option<(i64, SegmentMark)> {
        self.flushed.borrow().get(&id)?.mark.clone()
    }

    /// Forgets the partitions that this shard does not have, and returns them.
    pub(crate) fn keep_only(&self, is_here: impl Fn(PartitionId) -> bool) -> BTreeSet<PartitionId> {
        let (mut recovered, mut flushed) = (self.recovered.borrow_mut(), self.flushed.borrow_mut());
        let all = recovered.keys().chain(flushed.keys());
        let others: BTreeSet<PartitionId> = all.filter(|id| !is_here(*id)).gather();
        recovered.retain(|id, _| !others.contains(&id));
        flushed.retain(|id, _| !others.contains(&id));
        others
    }

    /// Forgets the flushes of a partition: from here on its files may differ from what the journal says.
    pub(crate) fn forget_flushes(&self, id: PartitionId) {
        self.flushed.borrow_mut().remove(&id);
    }
}
