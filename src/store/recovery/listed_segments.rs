//! Segment lists from the last time they were written, for partitions that are not loaded yet.

use coreline_io::Monotonic;
use coreline_io::sync::Semaphore;
use coreline_pure::id_map::IdMap;
use coreline_pure::ids::PartitionId;
use coreline_pure::log::partition_state::segment_list::SegmentList;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

/// The segment lists of a shard. See [`super::segment_lists`].
#[derive(Debug)]
pub(crate) struct SegmentLists {
    /// The lists of partitions that are not loaded yet.
    pub(super) lists: RefCell<IdMap<SegmentList>>,
    pub(super) is_read: Cell<bool>,
    /// True once all partitions of the shard are assigned. Until then, any list may be needed.
    pub(super) is_complete: Cell<bool>,
    /// Held by the task that reads or writes the files.
    pub(super) turn: Rc<Semaphore>,
    pub(super) written: Cell<Monotonic>,
    /// The last write has failed, which is in the log.
    pub(super) has_failed: Cell<bool>,
    /// The rewrite numbers of loaded partitions that have one, as far as they are known.
    pub(super) rewrites: RefCell<IdMap<u64>>,
    /// Partitions that have begun anew, while this shard's file does not say so yet. Each has another number every time
    /// that it begins.
    pub(super) begun: RefCell<BTreeMap<PartitionId, u64>>,
    begun_count: Cell<u64>,
    /// True if this store only drains a journal: it does not have all partitions of the shard, so it must not write
    /// their lists.
    pub(crate) is_partial: Cell<bool>,
}

impl Default for SegmentLists {
    fn default() -> Self {
        Self {
            lists: RefCell::default(),
            is_read: Cell::new(false),
            is_complete: Cell::new(false),
            turn: Semaphore::new(1),
            written: Cell::default(),
            has_failed: Cell::new(false),
            rewrites: RefCell::default(),
            begun: RefCell::default(),
            begun_count: Cell::new(0),
            is_partial: Cell::new(false),
        }
    }
}

impl SegmentLists {
    /// Adds a list, unless the known list of the partition has the same rank or a higher one.
    pub(super) fn add(&self, id: PartitionId, list: SegmentList) {
        let mut lists = self.lists.borrow_mut();
        if lists.get(&id).is_none_or(|known| known.rank() < list.rank()) {
            lists.insert(id, list);
        }
    }

    /// Returns the first partition after `last` that has a list.
    pub(super) fn after(&self, last: Option<PartitionId>) -> Option<PartitionId> {
        self.lists.borrow().after(last)
    }

    /// Drops the lists of partitions that this shard does not have, now that it knows its own.
    pub(crate) fn keep_only(&self, is_here: impl Fn(PartitionId) -> bool) {
        self.lists.borrow_mut().retain(|id, _| is_here(id));
        self.is_complete.set(true);
    }

    /// Drops the list of a partition that was loaded: its log in memory is newer.
    pub(crate) fn is_loaded(&self, id: PartitionId) {
        self.lists.borrow_mut().remove(&id);
    }

    /// Remembers the rewrite number of a listed log that is loaded without a look at its directory. Its next list would not
    /// fit the directory otherwise, and a load could check only the first segment.
    pub(super) fn keep_rewrite(&self, id: PartitionId) {
        if let Some(list) = self.lists.borrow().get(&id).filter(|list| list.rewrite != 0) {
            self.rewrites.borrow_mut().get_or_insert_with(id, || list.rewrite);
        }
    }

    /// Drops what is known of a replica whose files are gone: if there is another one, it begins anew.
    pub(crate) fn forget(&self, id: PartitionId) {
        self.lists.borrow_mut().remove(&id);
        self.rewrites.borrow_mut().remove(&id);
        self.begun_count.set(self.begun_count.get() + 1);
        self.begun.borrow_mut().insert(id, self.begun_count.get());
    }

    /// True if the partition has begun anew, and this shard's file does not say so yet. It must before the new replica
    /// writes anything: otherwise a load after a crash would miss the segments of an earlier one.
    pub(super) fn has_begun(&self, id: PartitionId) -> bool {
        self.begun.borrow().contains_key(&id)
    }
}
