//! Adapts the memory for flushed batches to what the machine has left, so that other programs never lack it.
//!
//! It matters only if `coreline.cache.bytes` is set above its default.
//!
//! ```text
//! cache above 64 MiB ─▶ ask for the spare memory ─┬─ some: the cache may grow by it ─▶ ask again in a second
//!                                                 └─ too little: 32 MiB are freed ───▶ ask again at once
//! ```
//! This ends when the cache is small and memory is not short. The cache may then grow again, and above 64 MiB the
//! checks begin again.

use crate::cache::BatchCache;
use crate::cache::flushed_batches::CACHE_SMALL;
use crate::cache::freed_memory::{FREED_AT_ONCE, GIVEN_BACK_AT_ONCE};
use crate::partition::Partition;
use crate::partition::tail::RunRef;
use crate::types::SpareMemory;
use coreline_io::TaskGroup;
use std::rc::Rc;
use std::time::Duration;

/// Interval of the checks.
const INTERVAL: Duration = Duration::from_secs(1);

impl BatchCache {
    /// Keeps flushed batches in memory for readers, until others need the space.
    pub(crate) fn keep_in_memory(self: &Rc<Self>, partition: &Rc<Partition>, runs: Vec<RunRef>) {
        let cache = &self.batches;
        cache.keep(partition, runs);
        let Some(spare_memory) = &self.common.options.spare_memory else { return };
        if cache.bytes() <= CACHE_SMALL || cache.adapting.replace(true) {
            return;
        }
        let this = self.clone();
        let spare_memory = spare_memory.clone();
        drop(self.common.rt.spawn(TaskGroup::Background, "cache limit", async move {
            this.adapt_cache(spare_memory).await;
            this.batches.allow(usize::MAX);
            this.batches.adapting.set(false);
        }));
    }

    /// Adapts the limit until the cache is small and memory is not short.
    async fn adapt_cache(&self, spare_memory: SpareMemory) {
        let cache = &self.batches;
        // The largest size since freed memory was given back.
        let mut highest = 0;
        while self.common.lifecycle.is_open() {
            let ask = spare_memory.clone();
            let Ok(spare) = self.common.options.helpers.run(move || ask()).await else { return };
            highest = highest.max(cache.bytes());
            cache.allow(next_limit(cache.bytes(), spare));
            while cache.evict_some(FREED_AT_ONCE) {
                self.common.rt.yield_if_due().await;
            }
            // The cache may also have shrunk by itself: the number of its batches is limited, and they became smaller.
            if cache.bytes() + GIVEN_BACK_AT_ONCE <= highest {
                self.give_back_memory().await;
                highest = cache.bytes();
            }
            let is_short = spare < 0;
            let is_small = cache.bytes() <= CACHE_SMALL;
            if is_small && !is_short {
                return;
            }
            if is_small || !is_short {
                self.common.rt.sleep(INTERVAL).await;
            }
        }
    }
}

/// Returns the new limit of a cache that holds `held` bytes, if it may take `spare` more bytes. If `spare` is negative,
/// memory is short, and the limit is one step below `held`. It is at least [`CACHE_SMALL`].
fn next_limit(held: usize, spare: i64) -> usize {
    let wanted = if spare < 0 {
        held.saturating_sub(GIVEN_BACK_AT_ONCE)
    } else {
        held.saturating_add(usize::try_from(spare).unwrap_or(usize::MAX))
    };
    wanted.max(CACHE_SMALL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_follows_the_spare_memory() {
        const STEP: usize = GIVEN_BACK_AT_ONCE;
        const SMALL: usize = CACHE_SMALL;
        // held and spare bytes → limit
        let table = [
            (2 * SMALL, 50, 2 * SMALL + 50),
            (9 * SMALL, 0, 9 * SMALL),
            (9 * SMALL, -1, 9 * SMALL - STEP),
            (9 * SMALL, i64::MIN, 9 * SMALL - STEP),
            (SMALL + 1, -1, SMALL),
            (0, -1, SMALL),
            (0, i64::MAX, i64::MAX as usize),
            (usize::MAX, i64::MAX, usize::MAX),
        ];
        for (held, spare, expected) in table {
            assert_eq!(next_limit(held, spare), expected, "{held} held, {spare} spare");
        }
    }
}
