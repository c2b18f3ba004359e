//! Releases the journal's copy of flushed records, after a [state checkpoint](crate::checkpoints::states) covers them.

use crate::partition::Partition;
use crate::segments::SegmentWriter;
use coreline_io::{IoErrorKind, IoResult};
use std::rc::Rc;
use std::time::Duration;

/// Number of idle partitions whose states are written together, and the pause afterwards.
const CHECKPOINTS_AT_A_TIME: usize = 256;
const CHECKPOINT_PAUSE: Duration = Duration::from_millis(10);

impl SegmentWriter {
    /// Writes the states of partitions, then lets the journal free their synced records. The caller must hold their
    /// segments locks. `writes_new` is false if other changes of the files will follow: then no state is
    /// written.
    ///
    /// If a full disk has no space for the states, the journal keeps the records. But once the journal's writer or a
    /// truncation waits for this, all states are invalidated instead: without them, a restart after a crash takes longer,
    /// but nobody need wait until others free space on the disk.
    pub(crate) async fn release_synced(
        self: &Rc<Self>,
        partitions: &[&Rc<Partition>],
        writes_new: bool,
    ) -> IoResult<()> {
        let is_awaited = || self.journal.needs_free_file() || partitions.iter().any(|p| is_about_to_change(p));
        match self.states.update(partitions, writes_new).await {
            Err(error) if error.kind == IoErrorKind::StorageFull && is_awaited() => {
                // The whole file goes, because a state that the disk has refused may be in it nevertheless.
                self.states.remove_all().await?;
            }
            updated => updated?,
        }
        partitions.iter().for_each(|partition| self.journal.free_synced(partition));
        Ok(())
    }

    /// Writes the states of idle partitions that had a direct write, or whose directory a load has read.
    pub(crate) async fn checkpoint_idle(self: &Rc<Self>) {
        let mut ids = self.states.take_outdated().into_entries().peekable();
        while ids.peek().is_some() {
            let some = ids.by_ref().take(CHECKPOINTS_AT_A_TIME);
            let partitions: Vec<_> = some.filter_map(|(id, ())| self.common.partitions.get_active(id)).collect();
            let idle = |p: &&Rc<Partition>| {
                let taken = p.with(|log| !log.is_held() && log.flushed_end() == log.end() && log.take_segments());
                taken == Some(true)
            };
            let (taken, busy): (Vec<_>, Vec<_>) = partitions.iter().partition(idle);
            busy.iter().filter(|p| !p.is_gone()).for_each(|p| self.states.needs_checkpoint(p));
            // After an error, the next flush tries again.
            let _ = self.release_synced(&taken, true).await;
            taken.into_iter().for_each(|partition| self.locks.unlock(partition));
            if !self.common.lifecycle.is_running() {
                return;
            }
            self.common.rt.sleep(CHECKPOINT_PAUSE).await;
        }
        self.lists.write_if_due().await;
    }
}

/// Returns true if a log is held for a change of its files, such as a truncation, which may be what frees the disk.
fn is_about_to_change(partition: &Partition) -> bool {
    !partition.leaving.get() && partition.with(|log| log.is_held()) == Some(true)
}
