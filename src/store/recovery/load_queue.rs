//! The queue of partitions that wait to be loaded. They have no task each, because thousands may arrive at once.

use crate::partition::Partition;
use coreline_io::sync::Semaphore;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

/// Limit on concurrent scans of long segments.
const SCANS_MAX: usize = 16;

/// Partitions that wait to be loaded, and the number of tasks that load them.
#[derive(Debug)]
pub(super) struct Loads {
    pub(super) waiting: RefCell<VecDeque<Rc<Partition>>>,
    pub(super) tasks: Cell<usize>,
    /// Limits concurrent scans. Loads acquire it for segments that are too long to be read with the directory.
    pub(super) scans: Rc<Semaphore>,
}

impl Default for Loads {
    fn default() -> Self {
        Self { waiting: RefCell::default(), tasks: Cell::new(0), scans: Semaphore::new(SCANS_MAX) }
    }
}

impl Loads {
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
