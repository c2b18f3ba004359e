//! The partitions of a shard: those that it owns, and those that move from or to another shard.

use super::carried_state::Handed;
use super::{Partition, prefetch};
use coreline_pure::id_map::{IdMap, walk};
use coreline_pure::ids::PartitionId;
use std::cell::{Cell, RefCell};
use std::rc::Rc;

#[derive(Debug, Default)]
pub(crate) struct Partitions {
    here: RefCell<IdMap<Rc<Partition>>>,
    /// Partitions that were handed over to another shard, until the metadata confirms the move.
    departed: RefCell<IdMap<Rc<Partition>>>,
    /// State that was handed over with partitions, until they are loaded.
    arriving: RefCell<IdMap<Handed>>,
    generation: Cell<u64>,
}

impl Partitions {
    pub(crate) fn get(&self, id: PartitionId) -> Option<Rc<Partition>> {
        self.here.borrow().get(&id).cloned()
    }

    /// Prefetches the first of these partitions.
    pub(crate) fn prefetch(&self, ids: impl Iterator<Item = PartitionId>) {
        let here = self.here.borrow();
        prefetch::first_of(ids.map_while(|id| here.get(&id)).map(Rc::as_ref));
    }

    pub(crate) fn contains(&self, id: PartitionId) -> bool {
        self.here.borrow().contains_key(&id)
    }

    pub(crate) fn insert(&self, partition: Rc<Partition>) {
        self.here.borrow_mut().insert(partition.id, partition);
    }

    pub(crate) fn remove(&self, id: PartitionId) -> Option<Rc<Partition>> {
        self.here.borrow_mut().remove(&id)
    }

    pub(crate) fn len(&self) -> usize {
        self.here.borrow().len()
    }

    /// Returns all partitions. To count the references to each takes a core tens of milliseconds if there are half a
    /// million: what happens while clients are served uses [`Self::ids`].
    pub(crate) fn all(&self) -> Vec<Rc<Partition>> {
        self.here.borrow().values().cloned().collect()
    }

    /// [Walks](walk) through the partitions: the caller may pause between them.
    pub(crate) fn ids(&self) -> impl Iterator<Item = PartitionId> {
        walk(|last| self.after(last))
    }

    /// See [`IdMap::after`].
    pub(crate) fn after(&self, last: Option<PartitionId>) -> Option<PartitionId> {
        self.here.borrow().after(last)
    }

    /// Calls `f` for each partition, without copying the list. `f` must not call back into the store.
    pub(crate) fn for_each(&self, mut f: impl FnMut(&Partition)) {
        self.here.borrow().values().for_each(|partition| f(partition));
    }

    /// Returns for about how many partitions `f` returns true. It is asked about at most `asked_max`, which are evenly
    /// spread. `f` must not call back into the store.
    pub(crate) fn estimate_count(&self, asked_max: usize, f: impl Fn(&Partition) -> bool) -> usize {
        let here = self.here.borrow();
        let step = here.len().div_ceil(asked_max).max(1);
        (here.values().step_by(step).filter(|partition| f(partition)).count() * step).min(here.len())
    }

    /// Returns true if `f` returns true for some partition. `f` must not call back into the store.
    pub(crate) fn any(&self, f: impl Fn(&Partition) -> bool) -> bool {
        self.here.borrow().values().any(|partition| f(partition))
    }

    /// Records that a partition was handed over to another shard.
    pub(crate) fn has_departed(&self, partition: Rc<Partition>) {
        self.remove(partition.id);
        self.departed.borrow_mut().insert(partition.id, partition);
    }

    /// Returns true if a partition was handed over, and the metadata has not confirmed that yet.
    pub(crate) fn has_left(&self, id: PartitionId) -> bool {
        self.departed.borrow().contains_key(&id)
    }

    pub(crate) fn take_departed(&self, id: PartitionId) -> Option<Rc<Partition>> {
        self.departed.borrow_mut().remove(&id)
    }

    /// Keeps the state that was handed over with a partition for its next load.
    pub(crate) fn arrives(&self, id: PartitionId, handed: Handed) {
        self.arriving.borrow_mut().insert(id, handed);
    }

    pub(crate) fn is_arriving(&self, id: PartitionId) -> bool {
        self.arriving.borrow().contains_key(&id)
    }

    pub(crate) fn take_arriving(&self, id: PartitionId) -> Option<Handed> {
        self.arriving.borrow_mut().remove(&id)
    }

    /// Returns a generation number that no log of this shard has had. If a log's generation changes during a read, the
    /// bytes that were read may have been removed or replaced.
    pub(crate) fn next_generation(&self) -> u64 {
        self.generation.set(self.generation.get() + 1);
        self.generation.get()
    }
}
