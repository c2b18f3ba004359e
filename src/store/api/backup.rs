//! What a backup needs of a log.

use super::log::PartitionLog;
use coreline_formats::log::leader_epochs::LeaderEpochs;
use std::rc::Rc;

impl PartitionLog<'_> {
    /// Returns a token during whose life no compaction of the log begins; the same one while it lives. Returns `None` if the
    /// log is not compacted.
    #[must_use]
    pub fn defer_compaction(self) -> Option<Rc<()>> {
        self.with(|store, id| {
            let is_compacted = store.common.partitions.get(id)?.spec.borrow().config.compacted;
            is_compacted.then(|| store.storage.cleaner_queue.defer(id))
        })
    }

    /// Returns the leader epochs of the records, if the log is loaded.
    pub fn leader_epochs(self) -> Option<LeaderEpochs> {
        self.with(|store, id| store.common.partitions.get(id)?.with(|log| log.epochs().clone()))
    }
}
