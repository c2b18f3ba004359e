//! Failed writes: on a full disk, appends are refused until there is space again; any other failure ends the process.

use super::LogStore;
use super::lifecycle::StoreState;
use super::segments::flush::RETRY_AFTER;
use super::types::FatalReason;
use coreline_io::{IoError, IoErrorKind, Runtime, TaskGroup, WriteSyncError};
use coreline_pure::error_code::ErrorCode;
use std::rc::Rc;
use std::time::Duration;

/// How long the disk counts as full after a write that found no space, whatever succeeds meanwhile.
const FULL_AFTER_REFUSAL: Duration = Duration::from_secs(10);

/// Error code for appends that find no disk space, as in Kafka.
pub(super) const DISK_FULL_CODE: ErrorCode = ErrorCode::KafkaStorageError;

/// Returns the error of a write that is refused because the disk is full.
pub(super) fn storage_full() -> IoError {
    IoError::new("write", std::io::Error::from(std::io::ErrorKind::StorageFull))
}

impl<R: Runtime> LogStore<R> {
    /// Stops the store because durability is in doubt, and calls the fatal hook. Only the first call has an effect.
    pub(super) fn die(&self, reason: FatalReason, error: &IoError) {
        if self.lifecycle.enter(StoreState::Dead) == StoreState::Dead {
            return;
        }
        tracing::error!(?reason, %error, "durability is in doubt, the process must stop");
        (self.options.fatal)(reason, error.to_string());
        self.commits.wake.notify_all();
        self.flushes.wake();
        self.cleaner.wake();
        self.replicas.wake();
    }

    /// Notes that a write found no disk space. Appends are refused until a write succeeds again.
    pub(super) fn space_ran_out(&self, what: &str, error: &IoError) {
        if self.lifecycle.disk_became_full(self.rt.now()) {
            tracing::warn!(shard = self.options.shard, %error, "no space for the {what}: appends are refused, reads go on");
        }
        self.lifecycle.progressed();
        self.journal.changed.notify_all();
    }

    /// Returns true if the last write found no disk space, or one in the last seconds: on a full disk, small writes
    /// still succeed now and then.
    #[must_use]
    pub fn disk_is_full(&self) -> bool {
        let is_recent = |last| self.rt.now().since(last) < FULL_AFTER_REFUSAL;
        self.lifecycle.disk_is_full() || self.lifecycle.disk_was_full().is_some_and(is_recent)
    }

    /// Handles a failure to fill the journal with zeros. If the disk has no room for them, the journal does without: its
    /// file then grows with each frame. Any other error is fatal, and so is any error of the sync, which covers frames, too.
    pub(super) fn fill_failed(&self, error: &WriteSyncError) {
        match error {
            WriteSyncError::Write(error) if error.kind == IoErrorKind::StorageFull => {
                tracing::warn!(%error, "no space to fill the journal ahead");
            }
            WriteSyncError::Write(error) => self.die(FatalReason::JournalWrite, error),
            WriteSyncError::Sync(error) => self.die(FatalReason::JournalSync, error),
        }
    }

    /// Creates the disk reserve in the background. Waits until there is disk space for it.
    pub fn keep_reserve(self: &Rc<Self>) {
        if !self.reserve.begin() {
            return;
        }
        let store = self.clone();
        drop(self.rt.spawn(TaskGroup::Background, "reserve", async move {
            while store.lifecycle.is_running() {
                match store.reserve.make(&store.rt).await {
                    Ok(()) => break,
                    Err(error) if error.kind == IoErrorKind::StorageFull => store.rt.sleep(RETRY_AFTER).await,
                    Err(error) => {
                        tracing::warn!(%error, "no disk space could be reserved for deletions on a full disk");
                        break;
                    }
                }
            }
            store.reserve.end();
        }));
    }

    /// Frees the disk reserve for an operation that will free more space, and creates a new one in the background.
    /// Returns false if there was no reserve.
    pub(super) async fn spend_reserve(self: &Rc<Self>) -> bool {
        let spent = self.reserve.spend(&self.rt).await;
        self.keep_reserve();
        spent
    }
}
