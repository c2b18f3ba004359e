//! The flushed batches of all partitions that stay in memory for readers. The oldest flush is evicted first.
//!
//! Reads from the disk never enter it, so no replay evicts what the consumers at the end of a log need.

use crate::partition::Partition;
use crate::partition::tail::RunRef;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

/// Above [`CACHE_SMALL`], at most this many batches stay. A partition's list of batches is copied when it grows, which
/// takes a millisecond at this length.
const BATCHES_MAX: usize = 128 << 10;
/// A cache up to this size needs no care: it is small beside everything else that a shard keeps in memory. Less in
/// tests, which fill smaller caches.
pub(crate) const CACHE_SMALL: usize = if cfg!(test) { 64 << 10 } else { 64 << 20 };
/// While a task adapts the limit: the most runs that one flush evicts beyond the number that it adds, so that a lower
/// limit does not hold the core.
const EVICTED_AT_ONCE: usize = 16;

pub(crate) type Cached = (Rc<Partition>, RunRef);

#[derive(Debug)]
pub(crate) struct FlushedBatches {
    runs: RefCell<VecDeque<Cached>>,
    /// Memory of all these runs. Runs of deleted or compacted batches are freed, but count until their turn comes.
    bytes: Cell<usize>,
    batches: Cell<usize>,
    /// The limit in bytes that the machine's free memory sets.
    allowed: Cell<usize>,
    /// The limit while there is enough memory.
    most: usize,
    /// A task adapts the limit to the free memory.
    pub(super) adapting: Cell<bool>,
    /// Bytes of removed batches that were freed since freed memory was given back to the operating system.
    pub(super) freed: Cell<usize>,
}

impl FlushedBatches {
    /// Creates a cache of at most `limit` bytes.
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            runs: RefCell::default(),
            bytes: Cell::new(0),
            batches: Cell::new(0),
            allowed: Cell::new(usize::MAX),
            most: limit,
            adapting: Cell::new(false),
            freed: Cell::new(0),
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.get()
    }

    /// Returns the limit while there is enough memory.
    pub(crate) fn most(&self) -> usize {
        self.most
    }

    /// Sets how many bytes the machine has for the cache. [`Self::evict_some`] then brings it below that.
    pub(super) fn allow(&self, bytes: usize) {
        self.allowed.set(bytes);
    }

    /// Adds runs of a partition, then evicts the oldest runs while there are too many. While a task adapts the limit, it
    /// evicts what is left.
    pub(crate) fn keep(&self, partition: &Rc<Partition>, runs: Vec<RunRef>) {
        let most = if self.adapting.get() { runs.len() + EVICTED_AT_ONCE } else { usize::MAX };
        for run in runs {
            self.bytes.set(self.bytes.get() + run.memory);
            self.batches.set(self.batches.get() + run.batches);
            self.runs.borrow_mut().push_back((partition.clone(), run));
        }
        self.evict_some(most);
    }

    /// Evicts the oldest runs while there are too many, at most `most`. Returns true if there are still too many.
    pub(super) fn evict_some(&self, most: usize) -> bool {
        for _ in 0..most {
            if !self.is_too_large() || !self.evict_oldest() {
                return false;
            }
        }
        self.is_too_large()
    }

    /// Returns false if there is no run.
    fn evict_oldest(&self) -> bool {
        let Some((partition, run)) = self.runs.borrow_mut().pop_front() else { return false };
        self.bytes.set(self.bytes.get() - run.memory);
        self.batches.set(self.batches.get() - run.batches);
        partition.with(|log| log.evict(run));
        true
    }

    /// Returns the present limit in bytes.
    fn limit(&self) -> usize {
        self.most.min(self.allowed.get())
    }

    fn is_too_large(&self) -> bool {
        let bytes = self.bytes.get();
        bytes > self.limit() || bytes > CACHE_SMALL && self.batches.get() > BATCHES_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_memory_lowers_the_limit_but_does_not_raise_it() {
        let cache = FlushedBatches::new(100);
        for (allowed, expected) in [(40, 40), (100, 100), (500, 100), (usize::MAX, 100)] {
            cache.allow(allowed);
            assert_eq!(cache.limit(), expected, "{allowed} bytes allowed");
        }
    }
}
