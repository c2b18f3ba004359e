//! The state of a store (open, closing, stopped or dead), and the handling of failed writes: on a full disk, appends are
//! refused until there is free space again; any other failure ends the store, and with one disk the process.
//!
//! All parts of the store report failures here. This module calls none of them: their tasks subscribe to notifications.

use crate::types::{FatalReason, StoreOptions};
use coreline_formats::error_code::ErrorCode;
use coreline_io::sync::{Notified, Notify};
use coreline_io::{IoError, IoErrorKind, IoResult, Monotonic, Runtime};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

/// How long the disk counts as full after a write that found no space, whatever succeeds meanwhile.
const FULL_AFTER_REFUSAL: Duration = Duration::from_secs(10);
/// Error code for appends that find no disk space, as in Kafka.
pub(crate) const DISK_FULL_CODE: ErrorCode = ErrorCode::KafkaStorageError;
/// Delay before a write that failed, for example because the disk is full, is tried again.
pub(crate) const RETRY_AFTER: Duration = Duration::from_millis(500);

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

/// The state of a store, and what is known about free space on its disk.
pub(crate) struct Lifecycle {
    rt: Runtime,
    options: Rc<StoreOptions>,
    state: Cell<StoreState>,
    /// The last write found no disk space.
    disk_is_full: Cell<bool>,
    /// When a write last found no disk space.
    disk_was_full: Cell<Option<Monotonic>>,
    /// Notified when a group commit, a flush or a direct write ends, when disk space runs out, when a log may commit
    /// again, and when a partition is deleted, leaves or comes back.
    progress: Notify,
    /// The store was opened only to drain its journal. It does not have all partitions of the shard, so it must not
    /// write the checkpoints that list them all.
    is_draining: Cell<bool>,
    /// Notified when the store stops or dies.
    on_stop: RefCell<Vec<Rc<Notify>>>,
    /// Notified when a write finds no free space.
    on_disk_full: RefCell<Vec<Rc<Notify>>>,
}

impl Lifecycle {
    pub(crate) fn new(rt: Runtime, options: Rc<StoreOptions>) -> Self {
        Self {
            rt,
            options,
            state: Cell::new(StoreState::Open),
            disk_is_full: Cell::default(),
            disk_was_full: Cell::default(),
            progress: Notify::default(),
            is_draining: Cell::default(),
            on_stop: RefCell::default(),
            on_disk_full: RefCell::default(),
        }
    }

    pub(crate) fn state(&self) -> StoreState {
        self.state.get()
    }

    pub(crate) fn is_open(&self) -> bool {
        self.state.get() == StoreState::Open
    }

    /// True until the store has stopped or died.
    pub(crate) fn is_running(&self) -> bool {
        matches!(self.state.get(), StoreState::Open | StoreState::Closing)
    }

    /// Fails once the store is dead. Flushes ask before they sync: the kernel reports a lost write only once, so a
    /// second sync would succeed without the data, and the journal would free its copy.
    pub(crate) fn check_alive(&self) -> IoResult<()> {
        match self.state.get() {
            StoreState::Dead => Err(IoError::new("flush", std::io::Error::other("the store has failed"))),
            _ => Ok(()),
        }
    }

    /// Refuses further appends. Earlier ones are still committed and flushed.
    pub(crate) fn begin_closing(&self) {
        assert_eq!(self.state.replace(StoreState::Closing), StoreState::Open, "only an open store is closed");
    }

    /// Stops the store, and wakes its tasks so that they end.
    pub(crate) fn stop(&self) {
        self.state.set(StoreState::Stopped);
        notify(&self.on_stop);
    }

    /// Subscribes a notification to the end of the store, so that a task which waits for work notices it.
    pub(crate) fn notify_on_stop(&self, wakeup: Rc<Notify>) {
        self.on_stop.borrow_mut().push(wakeup);
    }

    /// Subscribes a notification to writes that find no free space.
    pub(crate) fn notify_on_disk_full(&self, wakeup: Rc<Notify>) {
        self.on_disk_full.borrow_mut().push(wakeup);
    }

    /// Marks the store as one that only drains its journal.
    pub(crate) fn set_draining(&self) {
        self.is_draining.set(true);
    }

    pub(crate) fn is_draining(&self) -> bool {
        self.is_draining.get()
    }

    pub(crate) fn disk_is_full(&self) -> bool {
        self.disk_is_full.get()
    }

    pub(crate) fn disk_has_space(&self) {
        self.disk_is_full.set(false);
    }

    /// Waits for the next [`Self::progressed`].
    pub(crate) fn next_progress(&self) -> Notified<'_> {
        self.progress.notified()
    }

    pub(crate) fn progressed(&self) {
        self.progress.notify_all();
    }

    /// Stops the store because durability is in doubt, and calls the fatal hook. Only the first call has an effect.
    pub(crate) fn die(&self, reason: FatalReason, error: &IoError) {
        if self.state.replace(StoreState::Dead) == StoreState::Dead {
            return;
        }
        tracing::error!(?reason, %error, "durability can no longer be guaranteed");
        (self.options.fatal)(reason, error.to_string());
        notify(&self.on_stop);
    }

    /// See [`crate::LogStore::abandon`].
    pub(crate) fn abandon(&self) {
        self.state.set(StoreState::Dead);
        notify(&self.on_stop);
    }

    /// Records that a write found no disk space, for [`Self::disk_was_full_recently`] only.
    pub(crate) fn note_lack_of_space(&self) {
        self.disk_was_full.set(Some(self.rt.now()));
    }

    /// Records that a write found no disk space. Appends are refused until a write succeeds again.
    pub(crate) fn space_ran_out(&self, what: &str, error: &IoError) {
        self.note_lack_of_space();
        if !self.disk_is_full.replace(true) {
            tracing::warn!(shard = self.options.shard, %error, "no disk space for the {what}: rejecting appends; reads continue");
        }
        self.progressed();
        notify(&self.on_disk_full);
    }

    /// Returns true if the last write found no free space, or one within [`FULL_AFTER_REFUSAL`].
    pub(crate) fn disk_was_full_recently(&self) -> bool {
        let is_recent = |last| self.rt.now().since(last) < FULL_AFTER_REFUSAL;
        self.disk_is_full() || self.disk_was_full.get().is_some_and(is_recent)
    }

    /// Returns true if the disk was full recently, or has reached its reserve.
    pub(crate) fn needs_space(&self) -> bool {
        self.disk_was_full_recently() || self.options.disk.is_below_reserve()
    }

    /// Stops the store after a failed write to a segment or index, unless the disk is full. Returns the error.
    pub(crate) fn write_failed(&self, error: IoError) -> IoError {
        if error.kind != IoErrorKind::StorageFull {
            self.die(FatalReason::SegmentWrite, &error);
        }
        error
    }

    /// As [`Self::write_failed`], for a directory or a small file.
    pub(crate) fn directory_failed(&self, error: IoError) -> IoError {
        if error.kind != IoErrorKind::StorageFull {
            self.die(FatalReason::Directory, &error);
        }
        error
    }

    /// As [`Self::directory_failed`], but a missing directory is a fault of its partition, not of the device.
    pub(crate) fn partition_file_failed(&self, error: IoError) -> IoError {
        if error.kind == IoErrorKind::NotFound { error } else { self.directory_failed(error) }
    }

    /// Stops the store if the device has failed a change that could otherwise be left out or tried again.
    pub(crate) fn check_device(&self, error: &IoError) {
        if error.kind == IoErrorKind::Device {
            self.die(FatalReason::Directory, error);
        }
    }

    /// Stops the store after a failed sync: any of the writes that it covered may be lost. Returns the error.
    pub(crate) fn sync_failed(&self, error: IoError) -> IoError {
        self.die(FatalReason::SegmentSync, &error);
        error
    }
}

/// Returns the error of a write that is refused because the disk is full.
pub(crate) fn storage_full() -> IoError {
    IoError::new("write", std::io::Error::from(std::io::ErrorKind::StorageFull))
}

fn notify(subscribers: &RefCell<Vec<Rc<Notify>>>) {
    subscribers.borrow().iter().for_each(|wakeup| wakeup.notify_all());
}
