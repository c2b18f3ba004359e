//! What a backup needs of a log.

use crate::LogStore;
use coreline_formats::ids::PartitionId;
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_io::Runtime;
use std::rc::Rc;

impl<R: Runtime> LogStore<R> {
    /// Prepares a log for being copied. Returns a token during whose life no compaction of it begins, if it is compacted; the
    /// same one while it lives. Also returns the leader epochs of its records, if it is loaded.
    #[must_use]
    pub fn hold_for_backup(&self, id: PartitionId) -> (Option<Rc<()>>, Option<LeaderEpochs>) {
        let Some(partition) = self.partitions.get(id) else { return (None, None) };
        let is_compacted = partition.spec.borrow().config.compacted;
        (is_compacted.then(|| self.cleaner_queue.defer(id)), partition.with(|log| log.epochs().clone()))
    }
}
