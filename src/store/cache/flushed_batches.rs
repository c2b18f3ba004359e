//! The flushed batches of all partitions that stay in memory for readers. The oldest flush is evicted first.
//!
//! The cache takes more memory only where that saves reads: a record that is kept costs its producer more, because memory
//! that was not in use lately is slow. It grows by what a consumer has yet to read when its turn to be evicted comes, and by
//! what readers had to get from the disk. It does so in [steps](STEP), and each step needs another read. So it stops growing
//! when its readers leave.

use crate::partition::Partition;
use crate::partition::tail::RunRef;
use crate::types::Role;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

/// Above [`CACHE_SMALL`], at most this many batches stay. A partition's list of batches is copied when it grows, which
/// takes a millisecond at this length.
const BATCHES_MAX: usize = 128 << 10;
/// A cache up to this size needs no care: it is small beside everything else that a shard keeps in memory. Less in
/// tests, which fill smaller caches.
pub(crate) const CACHE_SMALL: usize = if cfg!(test) { 64 << 10 } else { 64 << 20 };
/// The limit of the cache is at most 2 of these steps above its size. 8 of them fit into a heap of the allocator. Less in tests.
pub(crate) const STEP: usize = if cfg!(test) { 64 << 10 } else { (8 << 20) - (64 << 10) };
/// While a task adapts the limit: the most runs that one flush evicts beyond the number that it adds, so that a lower
/// limit does not hold the core.
const EVICTED_AT_ONCE: usize = 16;

pub(crate) type Cached = (Rc<Partition>, RunRef);

#[derive(Debug)]
pub(crate) struct FlushedBatches {
    runs: RefCell<VecDeque<Cached>>,
    /// Older runs, which have stayed for their consumers.
    awaited: RefCell<VecDeque<Cached>>,
    /// Memory of all these runs. Runs of deleted or compacted batches are freed, but count until their turn comes.
    bytes: Cell<usize>,
    batches: Cell<usize>,
    /// The limit in bytes that the machine's free memory sets.
    allowed: Cell<usize>,
    /// The limit while there is enough memory. Readers that are behind raise it: `initial ≤ most ≤ min(ceiling, grown)`.
    most: Cell<usize>,
    initial: usize,
    /// The end of the current step.
    ceiling: Cell<usize>,
    grown: usize,
    /// True if the cache has had a hit or a miss since the last step.
    has_readers: Cell<bool>,
    /// A task adapts the limit to the free memory.
    pub(super) adapting: Cell<bool>,
    /// Bytes of removed batches that were freed since freed memory was given back to the operating system.
    pub(super) freed: Cell<usize>,
}

impl FlushedBatches {
    /// Creates a cache of at most `limit` bytes that may grow to `grown` bytes when it proves too small.
    pub(crate) fn new(limit: usize, grown: usize) -> Self {
        Self {
            runs: RefCell::default(),
            awaited: RefCell::default(),
            bytes: Cell::new(0),
            batches: Cell::new(0),
            allowed: Cell::new(usize::MAX),
            most: Cell::new(limit),
            initial: limit,
            ceiling: Cell::new(limit.saturating_add(STEP)),
            grown: grown.max(limit),
            has_readers: Cell::new(false),
            adapting: Cell::new(false),
            freed: Cell::new(0),
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.get()
    }

    /// Returns the limit while there is enough memory.
    pub(crate) fn most(&self) -> usize {
        self.most.get()
    }

    /// Returns true if readers may raise the limit.
    pub(crate) fn may_grow(&self) -> bool {
        self.most.get() < self.grown
    }

    fn grow(&self, bytes: usize) {
        self.most.set(self.most.get().saturating_add(bytes).min(self.ceiling.get()).min(self.grown));
    }

    /// Returns true if the cache is being read, and has begun to fill its current step.
    pub(super) fn wants_step(&self) -> bool {
        let ceiling = self.ceiling.get();
        self.has_readers.get() && self.bytes.get() > ceiling - STEP && ceiling < self.grown.min(self.allowed.get())
    }

    /// Returns how much of the next step is within the size to which the cache may grow.
    pub(super) fn next_step_bytes(&self) -> usize {
        self.grown.saturating_sub(self.ceiling.get()).min(STEP)
    }

    pub(super) fn take_step(&self) {
        self.ceiling.set(self.ceiling.get().saturating_add(STEP));
        self.has_readers.set(false);
    }

    /// Lowers the limit to the present size, so that the cache needs readers to grow again.
    pub(super) fn forget_growth(&self) {
        self.most.set(self.bytes.get().clamp(self.initial, self.most.get()));
        self.ceiling.set(self.most.get().saturating_add(STEP));
    }

    /// Records that a consumer has found its next batch in memory.
    pub(crate) fn hit(&self) {
        self.has_readers.set(true);
    }

    /// Records that a reader got `bytes` from the disk, `behind` bytes before the end of their log. If a larger cache
    /// could have had them, it may grow by as much.
    pub(crate) fn missed(&self, bytes: usize, behind: u64) {
        if behind < self.grown as u64 {
            self.has_readers.set(true);
            self.grow(bytes);
        }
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
            if !self.is_too_large() || !self.take_turn() {
                return false;
            }
        }
        self.is_too_large()
    }

    /// Evicts the next run, or grows by it. Returns false if there is none.
    fn take_turn(&self) -> bool {
        let room = self.allowed.get().min(self.ceiling.get()).min(self.grown);
        let has_room = self.most.get() < room && self.batches.get() <= BATCHES_MAX;
        let stays = |cached: &Cached| has_room && is_awaited(cached);
        let (mut runs, mut awaited) = (self.runs.borrow_mut(), self.awaited.borrow_mut());
        let older = awaited.pop_front_if(|oldest| runs.is_empty() || !stays(oldest));
        if older.is_none()
            && let Some(next) = runs.pop_front_if(|next| stays(next))
        {
            self.grow(next.1.memory);
            awaited.push_back(next);
            return true;
        }
        let Some((partition, run)) = older.or_else(|| runs.pop_front()) else { return false };
        self.bytes.set(self.bytes.get() - run.memory);
        self.batches.set(self.batches.get() - run.batches);
        partition.with(|log| log.evict(run));
        true
    }

    /// Returns the present limit in bytes.
    fn limit(&self) -> usize {
        self.most.get().min(self.allowed.get())
    }

    fn is_too_large(&self) -> bool {
        let bytes = self.bytes.get();
        bytes > self.limit() || bytes > CACHE_SMALL && self.batches.get() > BATCHES_MAX
    }
}

/// Returns true if a consumer is expected to read a run. Those of a follower have usually gone to its leader. A compacted
/// topic is often read only once, as when a coordinator loads its state.
fn is_awaited((partition, run): &Cached) -> bool {
    let spec = partition.spec.borrow();
    spec.role != Role::Follower
        && !spec.config.compacted
        && partition.with_unless_packed(|log| log.is_unread(*run)) == Some(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_grows_by_what_a_larger_one_would_have_had() {
        let cache = FlushedBatches::new(100, 1000);
        // Bytes that were read from the disk, and how far they were from the end of the log → limit
        for (bytes, behind, expected) in [(50, 1000, 100), (50, 999, 150), (300, 0, 450), (5000, 0, 1000), (1, 0, 1000)]
        {
            cache.missed(bytes, behind);
            assert_eq!((cache.most(), cache.limit()), (expected, expected), "{bytes} bytes, {behind} behind");
        }
        let fixed = FlushedBatches::new(100, 0);
        fixed.missed(50, 0);
        assert_eq!(fixed.most(), 100);
    }

    #[test]
    fn misses_raise_the_limit_by_one_step_until_that_is_used() {
        let cache = FlushedBatches::new(100, 10 * STEP);
        cache.missed(5 * STEP, 0);
        assert_eq!((cache.most(), cache.wants_step()), (100 + STEP, false));
        cache.bytes.set(101);
        assert!(cache.wants_step());
        cache.take_step();
        cache.bytes.set(101 + STEP);
        assert!(!cache.wants_step(), "nobody has read since");
        cache.missed(5 * STEP, 0);
        assert_eq!((cache.most(), cache.wants_step()), (100 + 2 * STEP, true));
        cache.bytes.set(0);
        cache.forget_growth();
        assert_eq!(cache.most(), 100);
    }

    #[test]
    fn no_step_reaches_beyond_the_largest_size() {
        let cache = FlushedBatches::new(100, 100 + 2 * STEP + 7);
        for expected in [STEP, 7, 0] {
            assert_eq!(cache.next_step_bytes(), expected);
            cache.take_step();
        }
    }

    #[test]
    fn free_memory_lowers_the_limit_but_does_not_raise_it() {
        let cache = FlushedBatches::new(100, 1000);
        for (allowed, expected) in [(40, 40), (100, 100), (500, 100), (usize::MAX, 100)] {
            cache.allow(allowed);
            assert_eq!(cache.limit(), expected, "{allowed} bytes allowed");
        }
    }
}
