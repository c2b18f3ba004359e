//! Lets other tasks run during a loop whose length a client chooses.

use coreline_io::Runtime;
use std::cell::Cell;

/// The items between two looks at the clock. Most requests have fewer, and never pause.
const ITEMS_MAX: usize = 128;

/// Counts the items of all loops of one request, so that many short lists count as much as a long one.
pub struct Pauses<'a> {
    tasks: &'a Runtime,
    items: Cell<usize>,
}

impl<'a> Pauses<'a> {
    /// Begins to count the items of one request.
    pub const fn new(tasks: &'a Runtime) -> Self {
        Self { tasks, items: Cell::new(0) }
    }

    /// Counts an item, and lets other tasks run if that is due.
    pub async fn step(&self) {
        self.items.set(self.items.get() + 1);
        if self.items.get().is_multiple_of(ITEMS_MAX) {
            self.tasks.yield_if_due().await;
        }
    }

    /// Lets other tasks run if that is due, after a loop over `count` items that is too quick to pause within.
    pub(crate) async fn after(&self, count: usize) {
        if count >= ITEMS_MAX {
            self.tasks.yield_if_due().await;
        }
    }

    /// Returns false if [`Self::step`] has not let other tasks run so far.
    pub(crate) fn may_have_paused(&self) -> bool {
        self.items.get() >= ITEMS_MAX
    }

    /// Collects items. The list counts as one more, because a request may have a million empty ones.
    pub async fn collect<I: IntoIterator>(&self, items: I) -> Vec<I::Item> {
        let items = items.into_iter();
        let mut all = Vec::with_capacity(items.size_hint().0);
        for item in items {
            all.push(item);
            self.step().await;
        }
        self.step().await;
        all
    }
}
