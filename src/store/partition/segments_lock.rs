//! The lock on a log's segments. Only its holder may write to the segments, remove some, or replace them.

use super::Log;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SegmentsLock {
    #[default]
    Free,
    /// Held, for example by a flush, a direct write, a deletion, or the sealing of a segment.
    Taken,
    /// Held by a compaction that replaces segments. None may be removed.
    Swapping,
    /// As `Swapping`, while files are being renamed. Reads from disk wait.
    Renaming,
}

impl Log {
    /// Takes the lock. Returns false if it is already held.
    pub(crate) fn take_segments(&mut self) -> bool {
        let is_free = self.segments_lock == SegmentsLock::Free;
        if is_free {
            self.segments_lock = SegmentsLock::Taken;
        }
        is_free
    }

    pub(crate) fn assert_segments_locked(&self) {
        assert_ne!(self.segments_lock, SegmentsLock::Free, "only the holder of the segments lock may change files");
    }

    /// Releases the lock.
    pub(crate) fn free_segments(&mut self) {
        self.segments_lock = SegmentsLock::Free;
    }

    /// Switches the held lock to the next stage of a swap, or back.
    pub(crate) fn swap_segments(&mut self, stage: SegmentsLock) {
        assert_ne!(self.segments_lock, SegmentsLock::Free, "a swap takes the segments first");
        self.segments_lock = stage;
    }

    pub(crate) fn is_swapping(&self) -> bool {
        matches!(self.segments_lock, SegmentsLock::Swapping | SegmentsLock::Renaming)
    }

    pub(crate) fn is_renaming(&self) -> bool {
        self.segments_lock == SegmentsLock::Renaming
    }
}
