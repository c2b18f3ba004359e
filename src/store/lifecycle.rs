//! The store's state (open, closing, stopped or dead), and a notification for tasks that wait for progress.

use coreline_io::Monotonic;
use coreline_io::sync::{Notified, Notify};
use std::cell::Cell;

/// State of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StoreState {
    Open,
    /// Appends are refused; earlier ones are flushed.
    Closing,
    Stopped,
    /// A write or a sync has failed: durability is in doubt.
    Dead,
}

#[derive(Debug)]
pub(super) struct Lifecycle {
    state: Cell<StoreState>,
    /// The last write found no disk space.
    disk_is_full: Cell<bool>,
    /// When a write last found no disk space.
    disk_was_full: Cell<Option<Monotonic>>,
    /// Notified when a group commit, a flush or a direct write ends, when disk space runs out, when a log may commit
    /// again, and when a partition is deleted, leaves or comes back.
    progress: Notify,
}

impl Default for Lifecycle {
    fn default() -> Self {
        let (state, disk_is_full, disk_was_full) = (Cell::new(StoreState::Open), Cell::new(false), Cell::new(None));
        Self { state, disk_is_full, disk_was_full, progress: Notify::default() }
    }
}

impl Lifecycle {
    pub(super) fn state(&self) -> StoreState {
        self.state.get()
    }

    pub(super) fn is_open(&self) -> bool {
        self.state.get() == StoreState::Open
    }

    /// True until the store has stopped or died.
    pub(super) fn is_running(&self) -> bool {
        matches!(self.state.get(), StoreState::Open | StoreState::Closing)
    }

    /// Enters a state and returns the previous one.
    pub(super) fn enter(&self, state: StoreState) -> StoreState {
        self.state.replace(state)
    }

    pub(super) fn disk_is_full(&self) -> bool {
        self.disk_is_full.get()
    }

    /// Returns the time at which a write last found no disk space.
    pub(super) fn disk_was_full(&self) -> Option<Monotonic> {
        self.disk_was_full.get()
    }

    /// Notes that a write found no disk space at `now`. Returns true if the disk was not known to be full.
    pub(super) fn disk_became_full(&self, now: Monotonic) -> bool {
        self.disk_was_full.set(Some(now));
        !self.disk_is_full.replace(true)
    }

    pub(super) fn disk_has_room(&self) {
        self.disk_is_full.set(false);
    }

    /// Waits for the next [`Self::progressed`].
    pub(super) fn next_progress(&self) -> Notified<'_> {
        self.progress.notified()
    }

    pub(super) fn progressed(&self) {
        self.progress.notify_all();
    }
}
