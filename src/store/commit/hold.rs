//! Blocks the commits of a partition while it is truncated, deleted or moved to another shard.

use crate::commit::Committer;
use crate::partition::Partition;
use std::rc::Rc;

impl Committer {
    /// Blocks commits, flushes and direct writes of a partition, and waits for those in progress. [`Self::unhold`]
    /// ends this.
    pub(crate) async fn hold(&self, partition: &Rc<Partition>) {
        let _waiting = self.storage.flush_queue.suspend_pacing();
        loop {
            let changed = partition.changed.notified();
            let idle = partition.with(|log| {
                log.hold();
                log.is_idle() && log.take_segments()
            });
            if idle.unwrap_or(true) {
                return;
            }
            changed.await;
        }
    }

    pub(crate) fn unhold(&self, partition: &Rc<Partition>) {
        partition.with(|log| log.free_segments());
        self.resume_commits(partition);
    }

    /// Allows commits again after [`Self::hold`]. The caller has already released the segments lock.
    pub(crate) fn resume_commits(&self, partition: &Rc<Partition>) {
        partition.with(|log| log.let_commit());
        partition.changed.notify_all();
        self.queue_commit(partition);
        // A store that closes waits for batches that may have been removed instead of committed.
        self.common.lifecycle.progressed();
    }
}
