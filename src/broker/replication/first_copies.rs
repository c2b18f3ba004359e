//! The replicas that this process has begun to copy from nothing, as on a replaced disk, and that have not been in sync since.
//! Such a log may have any part of the records, so it must not win an automatic unclean election.

use coreline_cluster::controller::PartitionImage;
use coreline_formats::ids::{BrokerId, Offset, PartitionId};
use std::cell::RefCell;
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct FirstCopies(RefCell<BTreeSet<PartitionId>>);

impl FirstCopies {
    /// Notes where the log of `me` ends when it begins to follow a leader.
    pub(super) fn follows_from(&self, id: PartitionId, end: Offset, (me, partition): (BrokerId, &PartitionImage)) {
        if end == Offset(0) && !partition.is_candidate(me) {
            self.0.borrow_mut().insert(id);
        }
    }

    /// Forgets a replica that is in sync, or has left this shard.
    pub(super) fn forget(&self, id: PartitionId) {
        self.0.borrow_mut().remove(&id);
    }

    pub(super) fn has(&self, id: PartitionId) -> bool {
        self.0.borrow().contains(&id)
    }
}
