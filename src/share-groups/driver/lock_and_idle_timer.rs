//! Ends locks and backoffs whose time is over, and share-partitions from which nobody fetches.

use super::Shares;
use super::active_share_partition::Queue;
use crate::record_delivery_state::SharePartition;
use coreline_io::within;
use std::time::Duration;

/// A queue ends when nobody has fetched from it for this long and it has nothing left to do.
const IDLE_MS: i64 = 120_000;
/// The least time between two passes over the locks.
const TICK_MS: i64 = 10;

impl Queue {
    /// Has the timer fire at `at_ms` or earlier.
    pub(super) fn arm(&self, at_ms: i64) {
        if at_ms < self.armed_ms.get() {
            self.armed_ms.set(at_ms);
            self.rearmed.notify_all();
        }
    }
}

impl Shares {
    /// Ends locks and backoffs. Returns when the queue is idle.
    pub(super) async fn run_timer(&self, queue: &Queue) {
        loop {
            let now_ms = self.now_ms();
            if now_ms < queue.armed_ms.get() {
                let left = Duration::from_millis(now_ms.abs_diff(queue.armed_ms.get()));
                within(&self.shard.runtime, left, queue.rearmed.notified()).await;
                continue;
            }
            let pass = |state: &mut SharePartition| (state.expire(now_ms), state.next_deadline());
            let Some((has_expired, deadline)) = self.update(queue, pass) else { return };
            if has_expired {
                queue.request_write();
                self.wake_next(queue);
            }
            if now_ms - queue.used_ms.get() >= IDLE_MS && queue.is_all_stored() && queue.rivals() == 0 {
                return;
            }
            queue.armed_ms.set(deadline.unwrap_or(now_ms + IDLE_MS).max(now_ms + TICK_MS));
        }
    }
}
