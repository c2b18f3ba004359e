//! Lets a group commit wait for more appends, as [`coreline_formats::log::group_commit_delay`] decides.

use crate::commit::Committer;
use coreline_io::Monotonic;
use futures_util::future::select;
use std::pin::pin;

impl Committer {
    /// Counts an append for the next group.
    pub(super) fn count_for_next_group(&self, bytes: usize) {
        if self.queue.pace.borrow_mut().appended(bytes) {
            self.queue.pause_ends.notify_all();
        }
    }

    /// Lets the next group commit begin without a pause.
    pub(crate) fn hurry_commit(&self) {
        self.queue.pace.borrow_mut().hurry();
        self.queue.pause_ends.notify_all();
    }

    /// Waits for more appends, if that is worth it.
    pub(super) async fn pause_before_commit(&self) {
        let pace = &self.queue.pace;
        let Some(pause) = pace.borrow().pause_left(self.common.rt.now().since_start()) else { return };
        select(pin!(self.queue.pause_ends.notified()), pin!(self.common.rt.sleep(pause))).await;
        pace.borrow_mut().pause_ended(self.common.rt.now().since_start());
    }

    /// Tells the pace when a group commit was written.
    pub(super) fn note_commit_time(&self, began: Monotonic, done: Monotonic) {
        self.queue.pace.borrow_mut().committed(began.since_start(), done.since_start());
    }
}
