//! Lets a group commit wait for more appends, as [`crate::log::commit_pace`] decides.

use crate::broker::store::LogStore;
use coreline_io::{Monotonic, Runtime};
use futures_util::future::select;
use std::pin::pin;
use std::time::Duration;

impl<R: Runtime> LogStore<R> {
    /// Counts an append for the next group.
    pub(in crate::broker::store) fn gathered(&self, bytes: usize) {
        if self.commits.pace.borrow_mut().appended(bytes) {
            self.commits.pause_ends.notify_all();
        }
    }

    /// Lets the next group commit begin without a pause.
    pub(in crate::broker::store) fn hurry_commit(&self) {
        self.commits.pace.borrow_mut().hurry();
        self.commits.pause_ends.notify_all();
    }

    /// Waits for more appends, if that is worth it.
    pub(super) async fn pause_before_commit(&self) {
        let pace = &self.commits.pace;
        let Some(pause) = pace.borrow().pause_left(since_start(self.rt.now())) else { return };
        select(pin!(self.commits.pause_ends.notified()), pin!(self.rt.sleep(pause))).await;
        pace.borrow_mut().pause_ended(since_start(self.rt.now()));
    }

    /// Tells the pace when a group commit was written.
    pub(super) fn note_commit_time(&self, began: Monotonic, done: Monotonic) {
        self.commits.pace.borrow_mut().committed(since_start(began), since_start(done));
    }
}

fn since_start(time: Monotonic) -> Duration {
    Duration::from_nanos(time.nanos)
}
