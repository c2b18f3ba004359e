//! Frees the [pieces](super::piece_cache) of readers that have left, and adapts their limit to the machine's free memory. The task
//! runs only while there are pieces or cursors.

use crate::reads::Reader;
use crate::reads::piece_cache::Key;
use crate::types::StoreOptions;
use coreline_io::TaskGroup;
use std::rc::Rc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);
/// The allocator keeps the memory of small pieces. It is asked to return that after the cache has shrunk by this much.
const GIVEN_BACK_AT_ONCE: usize = 32 << 20;

/// Returns the limit that holds even if memory is short. Like the limit on unflushed records, it follows the memory plan.
pub(super) fn limit_min(options: &StoreOptions) -> usize {
    (options.unflushed_bytes_max / 2).clamp(256 << 10, 64 << 20)
}

impl Reader {
    pub(super) fn start_upkeep(self: &Rc<Self>) {
        if self.has_upkeep.replace(true) {
            return;
        }
        let reader = Rc::downgrade(self);
        let rt = self.common.rt.clone();
        drop(self.common.rt.spawn(TaskGroup::Background, "read cache", async move {
            while let Some(this) = reader.upgrade() {
                let is_short = this.adapt_limit().await;
                this.expire(is_short).await;
                if this.pieces.borrow().is_empty() || !this.common.lifecycle.is_open() {
                    return this.has_upkeep.set(false);
                }
                drop(this);
                rt.sleep(INTERVAL).await;
            }
        }));
    }

    /// Gives pieces the part of the cache that flushed batches leave, as far as the machine has it. Returns true if memory is short.
    async fn adapt_limit(&self) -> bool {
        let options = &self.common.options;
        let whole = options.cache_bytes_grown.max(options.cache_bytes_max);
        let least = limit_min(options);
        let most = whole.saturating_sub(self.storage.cache.batches().bytes());
        let spare = match options.spare_memory.clone().filter(|_| most > least) {
            Some(ask) => options.helpers.run(move || ask()).await.unwrap_or(0),
            None => i64::MAX,
        };
        let available = self.cached_bytes().saturating_add_signed(spare as isize);
        self.pieces.borrow_mut().limit = most.min(available).max(least);
        spare < 0
    }

    async fn expire(&self, is_short: bool) {
        let now = self.common.rt.now();
        let mut generation = Some(0);
        let mut key = Some(Key::default());
        while let Some(from) = generation {
            generation = self.pieces.borrow_mut().cursors.expire_next(from, now);
            self.common.rt.yield_if_due().await;
        }
        while let Some(from) = key {
            key = self.pieces.borrow_mut().expire_next(from, is_short, now);
            self.common.rt.yield_if_due().await;
        }
        let is_over = is_short || self.pieces.borrow().is_empty();
        let held = self.cached_bytes();
        self.most_held.set(self.most_held.get().max(held));
        if is_over && held + GIVEN_BACK_AT_ONCE <= self.most_held.get() {
            self.most_held.set(held);
            if let Some(give_back) = self.common.options.give_back_memory {
                // It fails only if it panics, and a panic ends the process.
                let _ = self.common.options.helpers.run(give_back).await;
            }
        }
    }
}
