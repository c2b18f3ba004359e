//! The segments of a log: which ones there are, and when the next one begins.

use super::segment::{Segment, TxnFile};
use super::tail::TailBatch;
use coreline_formats::log::batch::RecordBatchHeader;
use coreline_formats::log::log_config::LogConfig;
use coreline_formats::log::segment_roll::{ActiveSegment, roll_jitter_ms};
use serde::{Deserialize, Serialize};
use std::ops::Deref;

/// The segments of a log, oldest first. There is at least one: the last one is active.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Segments {
    list: Vec<Segment>,
    /// Changes when bytes that a reader may be using are removed or replaced.
    generation: u64,
    /// The last generation that began otherwise than with the removal of the oldest segments.
    version: u64,
    /// Differs between partitions, so that their segments do not all roll at once (`segment.jitter.ms`).
    jitter_salt: u32,
    /// True if the active segment must be closed before the next batch, whatever its size and age.
    close_active: bool,
}

impl Deref for Segments {
    type Target = [Segment];

    fn deref(&self) -> &[Segment] {
        &self.list
    }
}

impl Segments {
    pub(super) fn new(list: Vec<Segment>) -> Self {
        assert!(!list.is_empty(), "a log has a segment");
        Self { list, generation: 0, version: 0, jitter_salt: 0, close_active: false }
    }

    /// Ends the load of the log. No log of this shard has had `generation`.
    pub(crate) fn loaded(&mut self, generation: u64) {
        self.reads_outdated(generation);
    }

    /// Sets what makes the segments of this log roll at other times than those of others (`segment.jitter.ms`).
    pub(crate) fn set_jitter_salt(&mut self, salt: u32) {
        self.jitter_salt = salt;
    }

    /// Returns the index of the segment that holds `offset`.
    pub(crate) fn index_of(&self, offset: i64) -> usize {
        self.list.partition_point(|s| s.base <= offset).saturating_sub(1)
    }

    /// Returns the segment that holds `offset`.
    pub(crate) fn holding(&self, offset: i64) -> &Segment {
        &self.list[self.index_of(offset)]
    }

    /// Returns the segment that begins at `base`.
    pub(crate) fn at(&self, base: i64) -> Option<&Segment> {
        self.list.binary_search_by_key(&base, |s| s.base).ok().map(|at| &self.list[at])
    }

    pub(crate) fn at_mut(&mut self, base: i64) -> Option<&mut Segment> {
        self.list.binary_search_by_key(&base, |s| s.base).ok().map(|at| &mut self.list[at])
    }

    pub(crate) fn active(&self) -> &Segment {
        self.list.last().expect("a log has a segment")
    }

    pub(super) fn active_mut(&mut self) -> &mut Segment {
        self.list.last_mut().expect("a log has a segment")
    }

    /// Returns the size of all segments in bytes.
    pub(crate) fn size(&self) -> u64 {
        self.list.iter().map(|s| s.size).sum()
    }

    /// Returns the size of the segments before the one at `base`.
    pub(super) fn bytes_before(&self, base: i64) -> u64 {
        self.list[..self.index_of(base)].iter().map(|s| s.size).sum()
    }

    /// Returns true if a batch of `len` bytes must begin the next segment. With `postpones`, the limits of the topic do not count.
    pub(super) fn must_roll(&self, config: &LogConfig, header: &RecordBatchHeader, len: u64, postpones: bool) -> bool {
        let active = self.active();
        let facts = ActiveSegment { base: active.base, size: active.size, first_timestamp: active.first_timestamp };
        let is_full = match postpones {
            true => facts.overflows(header, len),
            false => facts.is_full(config, u64::from(self.jitter_salt), header, len),
        };
        self.close_active && active.size > 0 || is_full
    }

    /// Begins the next segment at `base`, the log end.
    pub(super) fn roll(&mut self, base: i64) {
        self.list.push(Segment::new(base));
        self.close_active = false;
    }

    /// Adds a batch of `len` bytes to the active segment. Returns the batch's position in it.
    pub(super) fn add_batch(&mut self, max_timestamp: i64, len: u64) -> u64 {
        let active = self.active_mut();
        let position = active.size;
        active.size += len;
        active.first_timestamp.get_or_insert(max_timestamp);
        active.max_timestamp = active.max_timestamp.map(|max| max.max(max_timestamp));
        position
    }

    /// Rolls the active segment before the next batch if it has offsets below `end`. Returns false if it has none.
    pub(crate) fn close_before(&mut self, end: i64) -> bool {
        let active = self.active();
        let is_before = active.base < end && active.size > 0;
        self.close_active |= is_before;
        is_before
    }

    /// Rolls the active segment before the next batch if `segment.ms` is over. It was begun `waited_ms` ago.
    pub(crate) fn close_after(&mut self, waited_ms: i64, config: &LogConfig) {
        let salt = u64::from(self.jitter_salt);
        let base = self.active().base;
        let jitter_ms = roll_jitter_ms(salt, base, config.segment_jitter_ms, config.roll_ms());
        self.close_active |= waited_ms > config.roll_ms() - jitter_ms;
    }

    /// Removes `first` and all later batches, which no segment has on disk. The log ends at `end` then.
    pub(super) fn take_back(&mut self, first: &TailBatch, end: i64, flushed_end: i64) {
        self.list.truncate(self.index_of(first.base) + 1);
        let active = self.active_mut();
        active.size = first.position;
        active.aborted.retain(|txn| txn.last_offset.0 < end);
        if first.position > 0 {
            return;
        }
        active.first_timestamp = None;
        active.max_timestamp = Some(-1);
        // If the first removed batch began a new segment that has no file yet, undo the roll, too. But if everything
        // before the batch is flushed, the previous segment may be in the process of being sealed, and must not get new
        // batches.
        let is_new = !active.is_on_disk();
        let before = self.list.len().checked_sub(2).map(|at| &self.list[at]);
        if is_new && flushed_end < first.base && before.is_some_and(|s| !s.is_sealed()) {
            self.list.pop();
        }
    }

    /// Lets a log without batches begin at `base`.
    pub(super) fn begin_at(&mut self, base: i64) {
        self.list = vec![Segment::new(base)];
    }

    /// Removes the sealed segments that are wholly before `start`. Returns their base offsets and sizes.
    pub(super) fn remove_before(&mut self, start: i64, generation: u64) -> Vec<(i64, u64)> {
        let dead = self.list.windows(2).take_while(|pair| pair[1].base <= start && pair[0].is_sealed()).count();
        self.remove_first(dead, generation)
    }

    /// Removes this many of the oldest segments. Returns their base offsets and sizes.
    pub(super) fn remove_first(&mut self, dead: usize, generation: u64) -> Vec<(i64, u64)> {
        if dead > 0 {
            self.generation = generation;
        }
        self.list.drain(..dead).map(|s| (s.base, s.size)).collect()
    }

    /// Puts a compacted segment in the place of those with these base offsets. Returns the end of its offsets, and
    /// whether one of them had a transaction index.
    pub(super) fn replace(&mut self, bases: &[i64], new: Segment, generation: u64) -> (i64, bool) {
        let first = self.list.partition_point(|s| s.base < bases[0]);
        let old = &self.list[first..first + bases.len()];
        assert!(
            old.iter().map(|s| s.base).eq(bases.iter().copied()),
            "segments {bases:?} are there while they are swapped"
        );
        assert!(old.iter().all(Segment::is_sealed), "only complete segments are cleaned");
        let had_index = old.iter().any(|s| s.txn_file != TxnFile::Missing);
        self.list.splice(first..first + bases.len(), [new]);
        self.reads_outdated(generation);
        (self.list[first + 1].base, had_index)
    }

    /// Returns a number that changes when bytes which a reader may be using are removed or replaced.
    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    /// Notes that files are about to change: reads in progress may get outdated bytes.
    pub(crate) fn reads_outdated(&mut self, generation: u64) {
        (self.generation, self.version) = (generation, generation);
    }

    /// Returns a number that changes when flushed bytes of a segment that stays are replaced.
    pub(crate) fn version(&self) -> u64 {
        self.version
    }
}
