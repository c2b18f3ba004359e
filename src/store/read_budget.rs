//! Shares the disk between commits and bulk reads: those of consumers, followers, uploads and compaction.
//!
//! Reads wait in one line for room in the [window](ReadWindow). Each reader has only a few of them in the line, so none starves.

use coreline_io::sync::{Notify, Semaphore};
use coreline_io::{Monotonic, Runtime};
use coreline_pacing::read_window::ReadWindow;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

/// A smaller read costs the device about as much as one of this size.
const COST_MIN: usize = 32 << 10;

/// The reads of one shard on one disk.
pub(crate) struct ReadBudget {
    rt: Runtime,
    window: RefCell<ReadWindow>,
    in_flight: Cell<usize>,
    /// The most bytes in flight since the last commit ended, and when the last read ended.
    peak: Cell<usize>,
    last_read: Cell<Monotonic>,
    /// The first read of the line holds the only permit.
    line: Rc<Semaphore>,
    freed: Notify,
}

/// The right to have [`Self::bytes`] in flight, until this is dropped.
pub(crate) struct Grant {
    budget: Rc<ReadBudget>,
    pub(crate) bytes: usize,
}

impl ReadBudget {
    pub(crate) fn new(rt: Runtime) -> Rc<Self> {
        let (window, in_flight, peak, last_read, freed) = Default::default();
        Rc::new(Self { rt, window, in_flight, peak, last_read, line: Semaphore::new(1), freed })
    }

    pub(crate) fn window(&self) -> usize {
        self.window.borrow().bytes(self.rt.now().since_start())
    }

    /// Waits for room for `bytes`, or for the whole window if that is less.
    pub(crate) async fn acquire(self: &Rc<Self>, bytes: usize) -> Grant {
        let _first = self.line.acquire(1).await;
        loop {
            let window = self.window();
            let bytes = bytes.max(COST_MIN).min(window);
            let in_flight = self.in_flight.get() + bytes;
            if in_flight <= window {
                self.in_flight.set(in_flight);
                self.peak.set(self.peak.get().max(in_flight));
                return Grant { budget: Rc::clone(self), bytes };
            }
            self.freed.notified().await;
        }
    }

    /// Adapts the window to a write that producers have waited for.
    pub(crate) fn committed(&self, began: Monotonic, done: Monotonic) {
        let peak = self.peak.replace(self.in_flight.get());
        let was_alone = self.in_flight.get() == 0 && self.last_read.get() <= began;
        self.window.borrow_mut().committed(done.since_start(), done.since(began), if was_alone { 0 } else { peak });
    }
}

impl Drop for Grant {
    fn drop(&mut self) {
        let budget = &self.budget;
        budget.in_flight.set(budget.in_flight.get() - self.bytes);
        budget.last_read.set(budget.rt.now());
        budget.freed.notify_all();
    }
}
