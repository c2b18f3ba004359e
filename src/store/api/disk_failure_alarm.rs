//! Ends the waits of a shard for a disk that has failed or hangs. Responses on a connection keep their order, so a request
//! that waited for ever would also hold up those for partitions on other disks.

use crate::types::ReadError;
use coreline_formats::error_code::ErrorCode;
use coreline_io::sync::Notify;
use std::cell::Cell;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::Poll;

/// What is wrong with a disk, from the most severe to the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trouble {
    /// It has failed, or is missing. It is not used again before a restart.
    Offline,
    /// A write has not finished for seconds.
    Hung,
    /// It refuses writes for lack of space.
    Full,
    /// Several writes were slow.
    Slow,
}

impl Trouble {
    /// Returns the state of a disk in a word, for metrics.
    pub const fn state(trouble: Option<Self>) -> &'static str {
        match trouble {
            None => "online",
            Some(Self::Offline) => "offline",
            Some(Self::Hung) => "hung",
            Some(Self::Full) => "full",
            Some(Self::Slow) => "slow",
        }
    }
}

/// For how long a call waits for its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Patience {
    /// A client waits, and can retry.
    UntilHung,
    /// The caller must learn the outcome if the disk recovers.
    UntilOffline,
}

/// What one shard knows of the trouble of one disk.
#[derive(Debug)]
pub struct Alarm {
    name: String,
    trouble: Cell<Option<Trouble>>,
    changed: Notify,
}

impl Alarm {
    /// Creates the alarm of the log directory with this name.
    pub fn new(name: String) -> Self {
        Self { name, trouble: Cell::new(None), changed: Notify::default() }
    }

    /// Returns what is wrong with the disk.
    pub fn trouble(&self) -> Option<Trouble> {
        self.trouble.get()
    }

    /// Sets the trouble. Returns true if it is a new one.
    pub fn set(&self, trouble: Option<Trouble>) -> bool {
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
    ///
    /// # Errors
    /// `KAFKA_STORAGE_ERROR` if the caller gives up.
    pub async fn watch<T>(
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
