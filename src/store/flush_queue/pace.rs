//! Paces the writes of flushers, so that group commits stay fast.
//!
//! The sync of a group commit waits until the device has made everything durable that was written before, also by
//! flushers: some milliseconds for each MiB. So flushers write little between two of them.
//!
//! ```text
//! group commits    ██     ██        ██     ██     ██
//! flushers           ░░░     ░░░      ░░░    ░░░     ░░░    each at most `flush_pace_bytes`
//! ```
//! Beside large group commits they write more: up to twice as much as these, so that the flush of a busy partition ends
//! and the journal can free its files.
//!
//! The pace holds while nobody waits for the flushers. Otherwise they write as fast as they can, or, beside light clients, one
//! [window](coreline_pacing::fair_share::disk_window) at a time.

use crate::flush_queue::FlushScheduler;
use crate::flush_queue::queue::Limit;
use crate::partition::PIECE_BYTES_MAX;
use bytes::Bytes;
use coreline_io::{BLOCK, Monotonic, WriteSyncError};
use futures_util::future::select;
use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

/// The pace holds for this time after a group commit, because the next one may come soon.
const NEXT_COMMIT_WITHIN: Duration = Duration::from_millis(20);
/// The time for which a window is assumed to occupy a device that has not been measured yet.
const WINDOW_TIME_MIN: Duration = Duration::from_millis(1);

/// A task that waits for the flushers, until this is dropped.
#[derive(Debug)]
#[must_use = "the pace holds again once this is dropped"]
pub(crate) struct Waiting<'a>(&'a Cell<usize>);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

impl FlushScheduler {
    /// Lets the flushers write as fast as they can until the result is dropped.
    pub(crate) fn suspend_pacing(&self) -> Waiting<'_> {
        let pace = &self.queue.pace;
        pace.waiting.set(pace.waiting.get() + 1);
        pace.changed.notify_all();
        Waiting(&pace.waiting)
    }

    /// Writes the frame of a group commit. Only one may be under way.
    pub(crate) async fn write_frame(&self, frame: &Bytes, sync: bool) -> Result<(), WriteSyncError> {
        let pace = &self.queue.pace;
        let covered = pace.unsynced.get();
        if sync {
            pace.holds_until.set(Monotonic { nanos: u64::MAX });
        }
        let written = self.journal.write(frame, sync).await;
        // What was committed without a sync since the last one counts in full.
        let earlier = pace.beside_large.get() / if sync { 2 } else { 1 };
        // Small frames are mostly padding.
        let bytes = frame.len().saturating_sub(BLOCK);
        pace.beside_large.set((earlier + bytes).min(PIECE_BYTES_MAX));
        if sync {
            let now = self.common.rt.now();
            pace.unsynced.set(pace.unsynced.get().saturating_sub(covered));
            pace.caught_up.set(now);
            pace.holds_until.set(now.plus(NEXT_COMMIT_WITHIN));
            pace.changed.notify_all();
        }
        written
    }

    /// Returns the number of bytes that flushers may write between two group commits.
    fn paced_bytes(&self) -> usize {
        let (pace, now) = (&self.queue.pace, self.common.rt.now());
        if now >= pace.holds_until.get() || !self.common.lifecycle.is_open() {
            usize::MAX
        } else if self.is_awaited() {
            self.common.options.disk.window(now).unwrap_or(usize::MAX)
        } else {
            pace.beside_large.get().max(self.common.options.flush_pace_bytes)
        }
    }

    fn is_awaited(&self) -> bool {
        self.queue.pace.waiting.get() > 0 || self.is_urgent()
    }

    /// Returns the limit on the bytes of the next write to a segment.
    pub(crate) fn piece_bytes(&self, limit: Limit) -> usize {
        match limit {
            Limit::Committed => self.paced_bytes().min(PIECE_BYTES_MAX),
            Limit::To(_) => PIECE_BYTES_MAX,
        }
    }

    /// Waits until a flusher may write `bytes` more, and counts them.
    pub(crate) async fn wait_for_group_commit(&self, bytes: usize) {
        let pace = &self.queue.pace;
        // A batch that is larger than the pace allows is written alone.
        while pace.unsynced.get() > 0 && pace.unsynced.get() + bytes > self.paced_bytes() {
            // Look again after a while: nothing notifies when flushes must hurry, or when no group commit comes.
            let mut wait = NEXT_COMMIT_WITHIN;
            if self.is_awaited() {
                // Group commits may be rare, and the device does not wait for them.
                let (now, window_time) = (self.common.rt.now(), self.common.options.disk.model().write_time);
                wait = pace.caught_up.get().plus(window_time.clamp(WINDOW_TIME_MIN, wait)).since(now);
                if wait.is_zero() {
                    pace.unsynced.set(0);
                    pace.caught_up.set(now);
                    break;
                }
            }
            select(pin!(pace.changed.notified()), pin!(self.common.rt.sleep(wait))).await;
        }
        pace.unsynced.set(pace.unsynced.get() + bytes);
    }
}
