//! The queue of partitions that wait to be loaded. They have no task each, because thousands may arrive at once.

use crate::partition::Partition;
use coreline_io::sync::{Permit, Semaphore};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

/// Loads may use at least this much memory to read files, so that one slow read does not hold up all others.
const BUFFER_BYTES_MIN: usize = 8 << 20;

/// Partitions that wait to be loaded, and the number of tasks that load them.
#[derive(Debug)]
pub(super) struct Loads {
    pub(super) waiting: RefCell<VecDeque<Rc<Partition>>>,
    pub(super) tasks: Cell<usize>,
    /// The bytes that loads may have in memory of files that are too long to be read with the directory.
    buffers: Rc<Semaphore>,
    buffer_bytes: usize,
}

impl Loads {
    pub(super) fn new(buffer_bytes: usize) -> Self {
        let buffer_bytes = buffer_bytes.max(BUFFER_BYTES_MIN);
        Self { waiting: RefCell::default(), tasks: Cell::new(0), buffers: Semaphore::new(buffer_bytes), buffer_bytes }
    }

    /// Waits until a load may read `bytes` into memory. One that needs more than all may use runs alone. A load has one
    /// reservation at a time.
    pub(super) async fn reserve(&self, bytes: usize) -> Option<Permit> {
        if bytes == 0 { None } else { Some(self.buffers.acquire(bytes.min(self.buffer_bytes)).await) }
    }

    pub(super) fn next(&self) -> Option<Rc<Partition>> {
        let mut waiting = self.waiting.borrow_mut();
        let next = waiting.pop_front();
        if next.is_none() {
            // Frees the memory of a queue that was long.
            *waiting = VecDeque::new();
        }
        next
    }
}
