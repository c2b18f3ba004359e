//! The memory of the share-partitions of one core, and which groups are held back when it is short.
//!
//! ```text
//! 0 ───────────── 50 % ──────────────────────── 87.5 % ───────────────── 100 % of the plan
//!                 large groups get few          all groups get few       no group gets new
//!                 new records                   new records; large ones  sessions or queues
//!                                               no sessions or queues
//! ```
//!
//! Acknowledgements can split a range into one for each record, and to refuse them would count deliveries that have succeeded.
//! So each unfinished record reserves a range, and only the acquisition of new records is held back.
//!
//! A group is *large* if it has more than an equal part of the first half. So a group whose consumers never finish their
//! records holds back only itself. Partitions that get no queue take [turns](super::turns) with those that have one.

use crate::snapshot::UNFINISHED_MAX;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// The memory of a queue with its task and [`RECORDS_FREE`] ranges, of each further range, of one span of redriven letters, and
/// of one session that uses it.
const QUEUE_BYTES: usize = 8 << 10;
const RANGE_BYTES: usize = 128;
const SPAN_BYTES: usize = 32;
const SESSION_BYTES: usize = 128;
/// The number of unfinished records that a queue may always have, so that a large group is slowed down, but never stopped.
const RECORDS_FREE: i64 = 16;
/// The groups divide this part of the plan for their records at any level below 100 %. Otherwise, a group that is large for its
/// many idle partitions would have only [`RECORDS_FREE`] records in flight in a busy one.
const RECORDS_PART: usize = 16;

/// The accounts of all queues of a shard.
#[derive(Debug)]
pub(super) struct Memory {
    planned: usize,
    used: Cell<usize>,
    /// The sum of each group that has an open account.
    groups: RefCell<BTreeMap<Arc<str>, Rc<Cell<Size>>>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Size {
    bytes: usize,
    /// The ranges within `bytes` that are reserved for records beyond the free ones.
    ranges: usize,
}

/// What one queue takes. It is open while that is not 0.
#[derive(Debug)]
pub(super) struct Account {
    size: Cell<Size>,
    of_group: Rc<Cell<Size>>,
}

impl Account {
    /// Returns the size of all queues of the same group.
    pub(super) fn bytes_of_group(&self) -> usize {
        self.of_group.get().bytes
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
        self.groups.borrow().get(group).map_or(0, |size| size.get().bytes)
    }

    /// Opens the account of a new queue.
    pub(super) fn open(&self, group: &Arc<str>) -> Account {
        let of_group = Rc::clone(self.groups.borrow_mut().entry(Arc::clone(group)).or_default());
        let account = Account { size: Cell::default(), of_group };
        self.update(&account, 0, 0, 0);
        account
    }

    /// Notes the size of a queue: its unfinished records, its spans of redriven letters, and its sessions.
    pub(super) fn update(&self, account: &Account, unfinished: i64, spans: usize, sessions: usize) {
        let ranges = (unfinished - RECORDS_FREE).max(0) as usize;
        let bytes = QUEUE_BYTES + ranges * RANGE_BYTES + spans * SPAN_BYTES + sessions * SESSION_BYTES;
        self.set(account, Size { bytes, ranges });
    }

    /// Closes the account of a queue that has ended, unless it is closed already.
    pub(super) fn close(&self, group: &str, account: &Account) {
        if self.set(account, Size::default()) > 0 && account.bytes_of_group() == 0 {
            self.groups.borrow_mut().remove(group);
        }
    }

    /// Returns the previous number of bytes.
    fn set(&self, account: &Account, size: Size) -> usize {
        let (before, sum) = (account.size.replace(size), account.of_group.get());
        let (bytes, ranges) = (sum.bytes + size.bytes - before.bytes, sum.ranges + size.ranges - before.ranges);
        account.of_group.set(Size { bytes, ranges });
        self.used.set(self.used() + size.bytes - before.bytes);
        before.bytes
    }

    /// Returns the part of one group if all divide these bytes equally.
    fn part_of(&self, bytes: usize) -> usize {
        bytes / self.groups.borrow().len().max(1)
    }

    /// Returns the number of unfinished records up to which a queue may grow now.
    pub(super) fn unfinished_max(&self, account: &Account) -> i64 {
        let (group, below) = (account.of_group.get(), |limit: usize| limit.saturating_sub(self.used()));
        let while_small = self.part_of(self.planned / 2).saturating_sub(group.bytes).min(below(self.planned / 8 * 7));
        let own_part = self.part_of(self.planned / RECORDS_PART).saturating_sub(group.ranges * RANGE_BYTES);
        let room = below(self.planned / 2).max(while_small).max(own_part.min(below(self.planned)));
        (RECORDS_FREE + (account.size.get().ranges + room / RANGE_BYTES) as i64).min(UNFINISHED_MAX)
    }

    /// Returns true if a group may have another queue, or another session at a queue.
    pub(super) fn admits(&self, group: &str) -> bool {
        let is_large = self.bytes_of(group) > self.part_of(self.planned / 2);
        self.used() + QUEUE_BYTES <= if is_large { self.planned / 8 * 7 } else { self.planned }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLANNED: usize = 4 << 20;

    fn fill(memory: &Memory, group: &Arc<str>) -> Vec<Account> {
        std::iter::from_fn(|| memory.admits(group).then(|| memory.open(group))).collect()
    }

    #[test]
    fn a_large_group_leaves_memory_to_others() {
        let (memory, large, small) = (Memory::new(PLANNED), Arc::from("large"), Arc::from("small"));
        let (many, few) = (fill(&memory, &large), fill(&memory, &small));
        assert_eq!((many.len(), few.len(), memory.used()), (448, 64, PLANNED));
        assert_eq!([&many[0], &few[0]].map(|account| memory.unfinished_max(account)), [16, 16]);
        many.iter().for_each(|account| memory.close(&large, account));
        let again = memory.open(&large);
        memory.close(&large, &many[0]);
        assert_eq!((memory.groups.borrow().len(), memory.used()), (2, 65 * QUEUE_BYTES));
        assert!((10_000..15_000).contains(&memory.unfinished_max(&again)));
    }

    #[test]
    fn a_range_for_each_record_that_may_be_acquired_fits_the_plan() {
        for (groups, queues) in [(1, 1), (1, 300), (1, 448), (4, 100), (100, 1), (500, 1)] {
            let (memory, mut ranges) = (Memory::new(PLANNED), 0);
            let mut accounts = Vec::new();
            for group in (0..groups).map(|number| Arc::from(number.to_string())) {
                let first = accounts.len();
                accounts.extend((0..queues).map_while(|_| memory.admits(&group).then(|| memory.open(&group))));
                for account in &accounts[first..] {
                    let records = memory.unfinished_max(account);
                    assert!(records >= RECORDS_FREE);
                    memory.update(account, records, 0, 0);
                    ranges += (records - RECORDS_FREE) as usize;
                }
            }
            assert!(accounts.len() * QUEUE_BYTES + ranges * RANGE_BYTES <= PLANNED, "{groups} groups of {queues}");
        }
    }

    #[test]
    fn neither_idle_partitions_nor_redriven_letters_stop_a_busy_partition() {
        let memory = Memory::new(PLANNED);
        let accounts = fill(&memory, &Arc::from("large"));
        memory.update(&accounts[0], 0, 1000, 1);
        assert_eq!(memory.unfinished_max(&accounts[0]), 2064);
        memory.update(&accounts[1], 2064, 0, 1);
        assert_eq!([0, 1].map(|index| memory.unfinished_max(&accounts[index])), [16, 2064]);
    }
}
