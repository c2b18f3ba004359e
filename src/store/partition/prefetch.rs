//! Brings the logs of many partitions into the processor's cache together, before they are used one after another.
//!
//! With thousands of busy partitions, a log has left the cache when its next batch comes, and again when that is committed.
//! Each time the processor would wait for a dozen places in memory, one after another. Here it waits for all at once.

use super::{Log, Partition};
use coreline_io::prefetch;
use smallvec::SmallVec;

/// Partitions that are prefetched together. Their logs must fit into the cache, beside their batches.
const AT_ONCE: usize = 32;
/// Fewer partitions are not worth the extra work.
const LEAST: usize = 4;

/// Returns true if it is time to prefetch: `done` partitions of a list were used, and `left` follow.
#[inline]
pub(crate) fn is_due(done: usize, left: usize) -> bool {
    left >= LEAST && done.is_multiple_of(AT_ONCE)
}

/// Prefetches the first of these partitions. Each pass follows the pointers that the one before has asked for.
#[inline(never)]
pub(crate) fn first_of<'a>(partitions: impl Iterator<Item = &'a Partition>) {
    let partitions: SmallVec<&Partition, AT_ONCE> = partitions.take(AT_ONCE).collect();
    partitions.iter().for_each(|partition| prefetch::<Partition>(*partition));
    let passes: [fn(&mut Log); 3] = [|log| prefetch::<Log>(log), |log| log.prefetch_parts(), |log| log.prefetch_ends()];
    for pass in passes {
        for partition in &partitions {
            partition.with_unless_packed(pass);
        }
    }
}

impl Log {
    fn prefetch_parts(&self) {
        prefetch(self.segments.active());
        prefetch(self.epochs.entries().as_ptr_range().end.wrapping_sub(1));
        prefetch(self.waiters.as_slices().0.as_ptr());
        self.tail.prefetch_lists();
    }

    fn prefetch_ends(&self) {
        self.tail.prefetch_chunk();
        self.producers.prefetch();
    }
}
