//! What retention and compaction change in a log: old segments are removed, or replaced by a compacted one.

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
