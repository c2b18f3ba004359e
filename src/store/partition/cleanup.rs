//! What retention and compaction change in a log: old segments are removed, or replaced by a compacted one.

use super::flushing::Freed;
use super::segments_lock::SegmentsLock;
use super::tail::RemovedRuns;
use super::{Log, Segment};

impl Log {
    /// Returns true if segments are wholly before the log start offset.
    pub(crate) fn has_dead_segments(&self) -> bool {
        self.segments.get(1).is_some_and(|next| next.base <= self.log_start)
    }

    /// Removes sealed segments that are wholly before the log start offset. Returns their base offsets and sizes. The
    /// caller removes the files.
    pub(crate) fn take_dead_segments(&mut self, generation: u64) -> Vec<(i64, u64)> {
        // No segment may be removed during a swap: the next pass does it.
        if self.is_swapping() { Vec::new() } else { self.segments.remove_before(self.log_start, generation) }
    }

    /// Returns true if all records of the first segment are deleted, but it would have to be flushed and sealed before it can go.
    pub(crate) fn has_dead_unsealed(&self) -> bool {
        let first = &self.segments[0];
        !first.is_sealed() && first.size > 0 && self.end_of_segment(0) <= self.log_start && self.files.has_directory()
    }

    /// Closes the active segment if all its records are deleted. Returns the offset and the bytes of the snapshot that must be written
    /// before [`Self::discard_dead`], unless that is done.
    pub(crate) fn prepare_discard(&mut self) -> Option<(i64, Vec<u8>)> {
        self.assert_segments_locked();
        if self.log_start == self.log_end && self.segments.active().size > 0 {
            self.snapshots.take_if_new(self.log_end, self.producers.states());
            self.segments.roll(self.log_end);
        }
        let first = self.segments.holding(self.log_start).base;
        // Without producers, there is nothing to lose, and the snapshot can follow when there is space.
        let snapshot = self.snapshots.pending_at(first).filter(|_| !self.producers.states().is_empty())?;
        Some((first, snapshot.to_vec()))
    }

    /// Removes all segments before the log start offset, and lets their batches count as flushed. Returns their base offsets and sizes.
    pub(crate) fn discard_dead(&mut self, generation: u64) -> (Vec<(i64, u64)>, Freed) {
        self.assert_segments_locked();
        let dead = self.segments.remove_first(self.segments.index_of(self.log_start), generation);
        dead.iter().for_each(|(base, _)| self.files.truncated(*base));
        let from = self.flushed_end;
        let first = self.segments[0].base;
        assert!(from <= first && first <= self.log_start, "nothing is flushed after a segment that is not sealed");
        self.snapshots.skip_pending(first);
        let unflushed = if from < first { self.tail.between(from, first) } else { None };
        let journaled = unflushed.map_or(0, |(_, bytes)| bytes).min(self.journaled_bytes);
        self.journaled_bytes -= journaled;
        self.flushed_end = first;
        self.assert_invariants();
        (dead, Freed { journaled, runs: self.newly_cached(from) })
    }

    /// Ends the renaming of files that put a compacted segment in the place of those with these base offsets. Returns
    /// whether one of them had a transaction index, and the batches that were in memory: their positions in the file
    /// have changed.
    pub(crate) fn replace_segments(&mut self, bases: &[i64], new: Segment, generation: u64) -> (bool, RemovedRuns) {
        let (end, had_index) = self.segments.replace(bases, new, generation);
        self.swap_segments(SegmentsLock::Swapping);
        (had_index, self.tail.forget_before(end))
    }

    /// Returns the end of the compacted part of the log; `None` until the checkpoint is read.
    pub(crate) fn compacted_end(&self) -> Option<i64> {
        self.cleaner_checkpoint.as_ref().map(|checkpoint| checkpoint.compacted_end)
    }
}
