//! Ends the waits of a shard for a disk that has failed or hangs. Responses on a connection keep their order, so a request
//! that waited for ever would also hold up those for partitions on other disks.

use super::log_dir::Trouble;
use coreline_formats::error_code::ErrorCode;
use coreline_io::sync::Notify;
use coreline_store::ReadError;
use std::cell::Cell;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;

/// For how long a call waits for its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Patience {
    /// A client waits, and can retry.
    UntilHung,
    /// The caller must learn the outcome if the disk recovers.
    UntilOffline,
}

/// What one shard knows of the trouble of one disk.
#[derive(Debug)]
pub(super) struct Alarm {
    name: String,
    trouble: Cell<Option<Trouble>>,
    changed: Notify,
}

impl Alarm {
    pub(super) fn new(name: String) -> Self {
        Self { name, trouble: Cell::new(None), changed: Notify::default() }
    }

    pub(super) fn trouble(&self) -> Option<Trouble> {
        self.trouble.get()
    }

    /// Returns true if the trouble is a new one.
    pub(super) fn set(&self, trouble: Option<Trouble>) -> bool {
        let has_changed = self.trouble.replace(trouble) != trouble;
        if has_changed {
            self.changed.notify_all();
        }
        has_changed
    }

    /// Fails if a caller with this patience gives up.
    pub(super) fn check(&self, patience: Patience) -> Result<(), ReadError> {
        let what = match self.trouble.get() {
            Some(Trouble::Offline) => "is offline",
            Some(Trouble::Hung) if patience == Patience::UntilHung => "is not responding",
            _ => return Ok(()),
        };
        Err(ReadError::new(ErrorCode::KafkaStorageError, format!("the log directory {} {what}", self.name)))
    }

    /// Waits for work, unless the caller gives up first. A disk that hangs still serves what is in memory.
    pub(super) async fn watch<T>(
        &self,
        patience: Patience,
        mut work: Pin<&mut (dyn Future<Output = T> + '_)>,
    ) -> Result<T, ReadError> {
        let mut changed = pin!(self.changed.notified());
        poll_fn(|cx| {
            self.check(Patience::UntilOffline)?;
            if let Poll::Ready(output) = work.as_mut().poll(cx) {
                return Poll::Ready(Ok(output));
            }
            self.check(patience)?;
            while changed.as_mut().poll(cx).is_ready() {
                changed.set(self.changed.notified());
            }
            Poll::Pending
        })
        .await
    }
}
