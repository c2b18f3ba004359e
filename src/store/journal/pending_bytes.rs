//! Counts acknowledged bytes that are not durable in segments yet: how many a restart after a crash would read from the
//! journal, and how many a power loss would destroy.

use std::cell::Cell;

#[derive(Debug, Default)]
pub(crate) struct PendingBytes {
    /// Committed through the journal, but not in segments.
    unflushed: Cell<usize>,
    /// In the journal, but not synced (`durability=written`).
    unsynced_in_journal: Cell<u64>,
    /// Written directly to a segment, but not synced.
    unsynced_in_segments: Cell<u64>,
}

impl PendingBytes {
    pub(crate) fn unflushed(&self) -> usize {
        self.unflushed.get()
    }

    pub(crate) fn add_unflushed(&self, bytes: usize) {
        self.unflushed.set(self.unflushed.get() + bytes);
    }

    pub(crate) fn flushed(&self, bytes: usize) {
        self.unflushed.set(self.unflushed.get() - bytes);
    }

    pub(crate) fn add_unsynced_in_journal(&self, bytes: usize) {
        self.unsynced_in_journal.set(self.unsynced_in_journal.get() + bytes as u64);
    }

    pub(crate) fn journal_synced(&self) {
        self.unsynced_in_journal.set(0);
    }

    pub(crate) fn add_unsynced_in_segments(&self, bytes: usize) {
        self.unsynced_in_segments.set(self.unsynced_in_segments.get() + bytes as u64);
    }

    pub(crate) fn segments_synced(&self, bytes: u64) {
        self.unsynced_in_segments.set(self.unsynced_in_segments.get() - bytes);
    }

    /// Returns the number of bytes that a power loss would destroy.
    pub(crate) fn unsynced(&self) -> u64 {
        self.unsynced_in_journal.get() + self.unsynced_in_segments.get()
    }
}
