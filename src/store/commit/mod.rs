//! Makes appended batches durable and answers their producers: by group commits to the journal, or by direct writes.
//!
//! | module | purpose |
//! | --- | --- |
//! | `append` | adds a validated batch to a loaded log |
//! | `replicate_before_fsync` | lets followers fetch batches that are still being committed |
//! | `queue`, `group_commit`, `pause` | the task that writes the journal, its work, and its pace |
//! | `direct_write` | large writes that bypass the journal |
//! | `fair_share` | how light and heavy clients share the disk |
//! | `joint_commit` | appends to several partitions that are committed together |
//! | `unsynced_records` | timers for records that are not synced or not flushed yet |
//! | `journal_erasure` | when the journal's old files are overwritten |
//! | `hold` | blocks the commits of a partition |
//! | `hooks` | callbacks for new records and transaction markers |
//!
//! After a write has failed for lack of space, the segment is truncated to its previous length, or the header of the
//! journal frame is overwritten, before the next write. Otherwise rejected batches could follow accepted ones.

mod append;
mod direct_write;
mod fair_share;
mod group_commit;
mod hold;
mod hooks;
mod joint_commit;
mod journal_erasure;
mod pause;
mod queue;
pub(crate) mod replicate_before_fsync;
mod unsynced_records;

use crate::commit::hooks::CommitHooks;
use crate::commit::journal_erasure::Erasures;
use crate::commit::queue::CommitQueue;
use crate::common::Common;
use crate::storage::Storage;
use crate::types::OfferHook;
use coreline_cluster::stalls::write_times::WriteTimes;
use coreline_formats::ids::PartitionId;
use coreline_io::Monotonic;
use coreline_io::sync::Notify;
use std::cell::{Cell, OnceCell};
use std::rc::Rc;

/// Commits the appends of a shard. It is the only writer of the journal.
pub(crate) struct Committer {
    common: Rc<Common>,
    storage: Rc<Storage>,
    queue: CommitQueue,
    erasures: Erasures,
    hooks: CommitHooks,
    /// Set once leaders [offer](offers) uncommitted batches.
    on_offer: OnceCell<OfferHook>,
    write_times: WriteTimes,
    /// When the last group commit ended.
    last_commit: Cell<Option<Monotonic>>,
    /// A timer for the flush of quiet partitions is running.
    age_armed: Cell<bool>,
    /// The log has said that the journal could not be preallocated.
    has_warned_of_fill: Cell<bool>,
}

impl Committer {
    pub(crate) fn new(common: &Rc<Common>, storage: &Rc<Storage>) -> Rc<Self> {
        Rc::new(Self {
            common: Rc::clone(common),
            storage: Rc::clone(storage),
            queue: CommitQueue::new(common.options.commit_pause_max),
            erasures: Erasures::default(),
            hooks: CommitHooks::default(),
            on_offer: OnceCell::new(),
            write_times: WriteTimes::default(),
            last_commit: Cell::default(),
            age_armed: Cell::default(),
            has_warned_of_fill: Cell::default(),
        })
    }

    pub(crate) fn hooks(&self) -> &CommitHooks {
        &self.hooks
    }

    pub(crate) fn write_times(&self) -> &WriteTimes {
        &self.write_times
    }

    /// Returns the notification that [`Self::run`] waits for.
    pub(crate) fn wakeup(&self) -> Rc<Notify> {
        Rc::clone(&self.queue.wake)
    }

    /// Returns true while a group commit is in progress.
    pub(crate) fn is_busy(&self) -> bool {
        self.queue.busy.get()
    }

    /// Returns when the last group commit ended.
    pub(crate) fn last_commit(&self) -> Option<Monotonic> {
        self.last_commit.get()
    }

    /// Returns true while a new log start offset of the partition waits for its commit.
    pub(crate) fn moves_log_start(&self, id: PartitionId) -> bool {
        self.queue.starts.borrow().contains(&id)
    }

    /// Returns the number of partitions with acknowledged records that may not be synced.
    #[cfg(test)]
    pub(crate) fn unsynced_partitions(&self) -> usize {
        self.queue.unsynced.borrow().len()
    }
}
