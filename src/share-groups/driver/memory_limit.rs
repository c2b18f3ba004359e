//! The memory of the share-partitions of one core, and which groups are held back when it is short.
//!
//! ```text
//! 0 ───────────── 50 % ──────────────────────── 87.5 % ───────────────── 100 % of the plan
//!                 large groups get no           no group gets further    no group gets new
//!                 further ranges                ranges; large groups     sessions or queues
//!                                               no sessions or queues
//! ```
//!
//! A group is *large* if it has more than an equal part of the first half. So a group whose consumers never finish their
//! records holds back only itself. Partitions that get no queue take [turns](super::turns) with those that have one.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// The memory of a queue with its task and [`RANGES_FREE`] ranges, of each further range, and of one session that uses it.
const QUEUE_BYTES: usize = 8 << 10;
const RANGE_BYTES: usize = 128;
const SESSION_BYTES: usize = 128;
/// The number of ranges that a queue may always have, so that a large group is slowed down, but never stopped.
const RANGES_FREE: usize = 16;

/// The accounts of all queues of a shard.
#[derive(Debug)]
pub(super) struct Memory {
    planned: usize,
    used: Cell<usize>,
    /// The bytes of each group that has an open account.
    groups: RefCell<BTreeMap<Arc<str>, Rc<Cell<usize>>>>,
}

/// What one queue takes. It is open while `bytes` is not 0.
#[derive(Debug)]
pub(super) struct Account {
    bytes: Cell<usize>,
    ranges: Cell<usize>,
    of_group: Rc<Cell<usize>>,
}

impl Account {
    /// Returns the size of all queues of the same group.
    pub(super) fn bytes_of_group(&self) -> usize {
        self.of_group.get()
    }
}

impl Memory {
    pub(super) fn new(planned: usize) -> Self {
        Self { planned, used: Cell::new(0), groups: RefCell::default() }
    }

    pub(super) fn used(&self) -> usize {
        self.used.get()
    }

    pub(super) fn bytes_of(&self, group: &str) -> usize {
        self.groups.borrow().get(group).map_or(0, |bytes| bytes.get())
    }

    /// Opens the account of a new queue.
    pub(super) fn open(&self, group: &Arc<str>) -> Account {
        let of_group = Rc::clone(self.groups.borrow_mut().entry(Arc::clone(group)).or_default());
        let account = Account { bytes: Cell::new(0), ranges: Cell::new(0), of_group };
        self.update(&account, 0, 0);
        account
    }

    /// Notes the size of a queue.
    pub(super) fn update(&self, account: &Account, ranges: usize, sessions: usize) {
        account.ranges.set(ranges);
        self.set(account, QUEUE_BYTES + ranges.saturating_sub(RANGES_FREE) * RANGE_BYTES + sessions * SESSION_BYTES);
    }

    /// Closes the account of a queue that has ended, unless it is closed already.
    pub(super) fn close(&self, group: &str, account: &Account) {
        if self.set(account, 0) > 0 && account.of_group.get() == 0 {
            self.groups.borrow_mut().remove(group);
        }
    }

    /// Returns the previous size.
    fn set(&self, account: &Account, bytes: usize) -> usize {
        let before = account.bytes.replace(bytes);
        [&self.used, &account.of_group].into_iter().for_each(|sum| sum.set(sum.get() + bytes - before));
        before
    }

    fn is_large(&self, group_bytes: usize) -> bool {
        group_bytes * self.groups.borrow().len() > self.planned / 2
    }

    /// Returns true if a queue may grow to this number of ranges.
    pub(super) fn allows(&self, account: &Account, ranges: usize) -> bool {
        let more = ranges.saturating_sub(account.ranges.get().max(RANGES_FREE)) * RANGE_BYTES;
        let limit =
            || if self.is_large(account.of_group.get() + more) { self.planned / 2 } else { self.planned / 8 * 7 };
        more == 0 || self.used() + more <= limit()
    }

    /// Returns true if a group may have another queue, or another session at a queue.
    pub(super) fn admits(&self, group: &str) -> bool {
        let is_large = self.groups.borrow().get(group).is_some_and(|bytes| self.is_large(bytes.get()));
        self.used() + QUEUE_BYTES <= if is_large { self.planned / 8 * 7 } else { self.planned }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_group_leaves_memory_to_others() {
        let (memory, large, small) = (Memory::new(4 << 20), Arc::from("large"), Arc::from("small"));
        let fill = |group: &Arc<str>| -> Vec<Account> {
            std::iter::from_fn(|| memory.admits(group).then(|| memory.open(group))).collect()
        };
        let (many, few) = (fill(&large), fill(&small));
        assert_eq!((many.len(), few.len(), memory.used()), (448, 64, 4 << 20));
        assert!(memory.allows(&many[0], 16) && !memory.allows(&many[0], 17) && !memory.allows(&few[0], 17));
        many.iter().for_each(|account| memory.close(&large, account));
        let again = memory.open(&large);
        memory.close(&large, &many[0]);
        assert_eq!((memory.groups.borrow().len(), memory.used()), (2, 65 * QUEUE_BYTES));
        assert!(memory.allows(&again, 10_000) && !memory.allows(&again, 15_000));
    }
}
