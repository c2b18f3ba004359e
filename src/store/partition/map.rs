//! The partitions of a shard: those that it owns, and those that move from or to another shard.

use crate::partition::carried_state::Handed;
use crate::partition::{Log, Partition, prefetch};
use crate::types::{AppendError, ReadError};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::id_map::{IdMap, walk};
use coreline_formats::ids::{LeaderEpoch, PartitionId, PartitionIndex, TopicId};
use coreline_io::Monotonic;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// How long a partition that has moved away is remembered. By then, all cores have the metadata without it, and requests
/// that were under way are answered.
pub(crate) const MOVED_KEPT: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub(crate) struct Partitions {
    here: RefCell<IdMap<Rc<Partition>>>,
    /// Partitions that were handed over to another shard, until the metadata confirms the move.
    departed: RefCell<IdMap<Rc<Partition>>>,
    /// State that was handed over with partitions, until they are loaded.
    arriving: RefCell<IdMap<Handed>>,
    /// Partitions that were here, and that only other brokers have by now, with the time when they left.
    moved_away: RefCell<BTreeMap<PartitionId, Monotonic>>,
    generation: Cell<u64>,
}

impl Partitions {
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

    pub(crate) fn departed(&self, id: PartitionId) -> Option<Rc<Partition>> {
        self.departed.borrow().get(&id).cloned()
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

    /// Returns the error for a partition that this shard does not have, or no longer has as a request has found it.
    pub(crate) fn unknown_partition(&self, id: PartitionId) -> AppendError {
        if self.get_active(id).is_some() {
            // The request has waited. Meanwhile a move has failed, or a follower has begun its log again.
            return AppendError::new(ErrorCode::NotLeaderOrFollower, format!("partition {id} is being loaded again"));
        }
        if self.has_moved_away(id) || self.has_left(id) {
            return AppendError::new(ErrorCode::NotLeaderOrFollower, format!("partition {id} has left this shard"));
        }
        AppendError::new(ErrorCode::UnknownTopicOrPartition, format!("partition {id} is not on this shard"))
    }

    /// Returns a partition for requests: `None` while the partition moves to another shard.
    pub(crate) fn get_active(&self, id: PartitionId) -> Option<Rc<Partition>> {
        self.get(id).filter(|partition| !partition.leaving.get())
    }

    /// Returns a partition for the journal and for flushes: also while it moves to another shard, until it has left.
    /// Without this, the move could wait for the journal, and the journal for a flush of the partition.
    pub(crate) fn get(&self, id: PartitionId) -> Option<Rc<Partition>> {
        self.here.borrow().get(&id).cloned()
    }

    /// Runs `f` on a loaded log, with the partition's current leader epoch.
    pub(crate) fn with_log<T>(
        &self,
        partition: &Partition,
        f: impl FnOnce(&mut Log, LeaderEpoch) -> T,
    ) -> Result<T, ReadError> {
        let epoch = partition.spec.borrow().leader_epoch;
        partition.with(|log| f(log, epoch)).ok_or_else(|| self.unknown_partition(partition.id).into())
    }

    pub(crate) fn moves_away(&self, id: PartitionId, now: Monotonic) {
        self.moved_away.borrow_mut().insert(id, now);
    }

    /// Forgets the partitions that moved away [long ago](MOVED_KEPT).
    pub(crate) fn forget_moved(&self, now: Monotonic) {
        self.moved_away.borrow_mut().retain(|_, left| now.since(*left) < MOVED_KEPT);
    }

    pub(crate) fn comes_back(&self, id: PartitionId) {
        self.moved_away.borrow_mut().remove(&id);
    }

    pub(crate) fn has_moved_away(&self, id: PartitionId) -> bool {
        self.moved_away.borrow().contains_key(&id)
    }

    /// Forgets the partitions of a deleted topic: no broker has them any more.
    pub(crate) fn forget_topic(&self, topic: TopicId) {
        let end = |index| PartitionId { topic, index: PartitionIndex(index) };
        let mut all = self.moved_away.borrow_mut();
        // Not a look at every partition: thousands of topics may be deleted at once.
        while let Some(id) = all.range(end(0)..=end(i32::MAX)).next().map(|(id, _)| *id) {
            all.remove(&id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deleted_topic_leaves_the_partitions_of_others() {
        let partitions = Partitions::default();
        let all = [1, 2, 3].map(|topic| [0, 7].map(|index| id(topic, index)));
        all.iter().flatten().for_each(|id| partitions.moves_away(*id, Monotonic::default()));
        partitions.forget_topic(all[1][0].topic);
        let left = all.map(|ids| ids.map(|id| partitions.has_moved_away(id)));
        assert_eq!(left, [[true; 2], [false; 2], [true; 2]]);
    }

    fn id(topic: u128, index: i32) -> PartitionId {
        PartitionId { topic: TopicId(uuid::Uuid::from_u128(topic)), index: PartitionIndex(index) }
    }
}
