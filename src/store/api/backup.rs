//! What a backup needs of a log.

use crate::{LogStore, Role};
use coreline_io::Runtime;
use coreline_pure::ids::{LeaderEpoch, PartitionId};
use coreline_pure::log::leader_epochs::LeaderEpochs;
use std::rc::Rc;

impl<R: Runtime> LogStore<R> {
    /// Returns the leader epochs of the records of a log, if it is loaded and leads in `epoch`.
    #[must_use]
    pub fn leader_epochs(&self, id: PartitionId, epoch: LeaderEpoch) -> Option<LeaderEpochs> {
        let partition = self.partitions.get_active(id)?;
        let spec = partition.spec.borrow().clone();
        let leads = spec.role != Role::Follower && spec.leader_epoch == epoch && partition.unpack();
        partition.with(|log| log.epochs().clone()).filter(|_| leads)
    }

    /// Returns a token during whose life no compaction of a partition begins; the same one while it lives. Returns `None` if
    /// the partition is not compacted.
    #[must_use]
    pub fn defer_compaction(&self, id: PartitionId) -> Option<Rc<()>> {
        let is_compacted = self.partitions.get(id)?.spec.borrow().config.compacted;
        is_compacted.then(|| self.cleaner_queue.defer(id))
    }
}
