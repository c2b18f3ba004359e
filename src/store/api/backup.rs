//! What a backup needs of a log.

use crate::LogStore;
use coreline_io::Runtime;
use coreline_pure::ids::PartitionId;
use std::rc::Rc;

impl<R: Runtime> LogStore<R> {
    /// Returns a token during whose life no compaction of a partition begins; the same one while it lives. Returns `None` if
    /// the partition is not compacted.
    #[must_use]
    pub fn defer_compaction(&self, id: PartitionId) -> Option<Rc<()>> {
        let is_compacted = self.partitions.get(id)?.spec.borrow().config.compacted;
        is_compacted.then(|| self.cleaner_queue.defer(id))
    }
}
