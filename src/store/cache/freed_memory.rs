//! Frees the memory of recent batches without holding the core, and gives it back to the operating system.
//!
//! A partition may have a hundred thousand buffers in memory, and gigabytes in them. The allocator keeps what is freed.
//! While it gives that back, this shard waits for each allocation, so it gives back little at a time, with pauses. A
//! shard with a small cache gives nothing back: the next batches need the memory, and new memory costs more.

use crate::cache::BatchCache;
use crate::cache::flushed_batches::CACHE_SMALL;
use crate::partition::tail::RemovedRuns;
use coreline_io::TaskGroup;
use std::rc::Rc;
use std::time::Duration;

/// Runs that are freed between two checks of the time slice.
pub(super) const FREED_AT_ONCE: usize = 8;
/// Freed bytes that are given back at once. Less in tests, which fill smaller caches.
pub(super) const GIVEN_BACK_AT_ONCE: usize = if cfg!(test) { 32 << 10 } else { 32 << 20 };
/// The pause after that.
const PAUSE: Duration = Duration::from_millis(5);

impl BatchCache {
    /// Frees runs that were taken out of a partition's tail: a few at once, many in the background. Must not be called
    /// while the partition is borrowed, because the background task may run at once.
    pub(crate) fn free_runs(self: &Rc<Self>, mut runs: RemovedRuns) {
        if runs.len() <= FREED_AT_ONCE {
            return;
        }
        let this = self.clone();
        drop(self.common.rt.spawn(TaskGroup::Background, "free memory", async move {
            let freed = &this.batches.freed;
            while runs.len() > 0 {
                freed.set(freed.get() + runs.free_some(FREED_AT_ONCE));
                if freed.get() >= GIVEN_BACK_AT_ONCE {
                    this.give_back_memory().await;
                } else {
                    this.common.rt.yield_if_due().await;
                }
            }
        }));
    }

    /// Gives all freed memory back to the operating system, then pauses. Does nothing while the cache must be small.
    pub(super) async fn give_back_memory(&self) {
        self.batches.freed.set(0);
        if self.batches.most() <= CACHE_SMALL {
            return;
        }
        let Some(give_back) = self.common.options.give_back_memory else { return };
        // It fails only if it panics, and a panic ends the process.
        let _ = self.common.options.helpers.run(give_back).await;
        self.common.rt.sleep(PAUSE).await;
    }
}
