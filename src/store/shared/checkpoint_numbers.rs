//! The numbers of the checkpoints of high watermarks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Numbers the checkpoints. All shards of a node share it: a partition may leave one of them and come back to another one,
/// and of two checkpoints that name it, the one with the larger number must be the newer one.
#[derive(Clone, Debug, Default)]
pub struct CheckpointNumbers(Arc<AtomicU64>);

impl CheckpointNumbers {
    /// Continues after a checkpoint of an earlier process.
    pub(crate) fn continue_after(&self, number: u64) {
        self.0.fetch_max(number, Ordering::Relaxed);
    }

    /// Returns the number of a checkpoint. Call this before the high watermarks are read.
    pub(crate) fn next(&self) -> u64 {
        self.0.fetch_add(1, Ordering::Relaxed) + 1
    }
}
