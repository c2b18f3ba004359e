//! Keeps flushed batches in memory for readers near the end of a log.
//!
//! | module | purpose |
//! | --- | --- |
//! | `flushed_batches` | which batches stay, and which are evicted |
//! | `adaptive_size` | adapts the size to the machine's free memory |
//! | `freed_memory` | frees batches in the background, and returns memory to the operating system |

mod adaptive_size;
pub(crate) mod flushed_batches;
mod freed_memory;

use crate::cache::flushed_batches::FlushedBatches;
use crate::common::Common;
use std::rc::Rc;

/// The cache of flushed batches of a shard, with the tasks that adapt its size and free its memory.
pub(crate) struct BatchCache {
    common: Rc<Common>,
    batches: FlushedBatches,
}

impl BatchCache {
    pub(crate) fn new(common: &Rc<Common>) -> Rc<Self> {
        Rc::new(Self { common: Rc::clone(common), batches: FlushedBatches::new(common.options.cache_bytes_max) })
    }

    pub(crate) fn batches(&self) -> &FlushedBatches {
        &self.batches
    }
}
