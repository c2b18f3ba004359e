//! Deletes partitions. The deletion is in the journal before the directory is renamed.
//!
//! If a full disk refuses either step even after the reserve is freed, the deletion is retried. A replica that is
//! assigned to the node again meanwhile, on any core, waits until the deletion is complete.
//!
//! The directory of a replica that has moved away may be kept, because it may have the only copy of some records. Then the journal
//! keeps its newest records until the disk has space for them.

use crate::commit::Committer;
use crate::common::Common;
use crate::lifecycle::RETRY_AFTER;
use crate::partition::tail::RemovedRuns;
use crate::partition::{Partition, Phase};
use crate::recovery::Loader;
use crate::recovery::journal_contents::JournalContents;
use crate::recovery::refused_partitions::RefusedRecords;
use crate::shared::late_deletions::LoadHold;
use crate::storage::Storage;
use crate::types::{Role, StoreError};
use coreline_formats::ids::PartitionId;
use coreline_io::TaskGroup;
use coreline_jobs::Kind;
use std::rc::Rc;

/// Deletes the partitions of a shard.
pub(crate) struct Deletion {
    common: Rc<Common>,
    storage: Rc<Storage>,
    commits: Rc<Committer>,
    contents: Rc<JournalContents>,
    refused: Rc<RefusedRecords>,
    loader: Rc<Loader>,
}

impl Deletion {
    pub(crate) fn new(
        common: &Rc<Common>,
        storage: &Rc<Storage>,
        commits: &Rc<Committer>,
        contents: &Rc<JournalContents>,
        refused: &Rc<RefusedRecords>,
        loader: &Rc<Loader>,
    ) -> Rc<Self> {
        Rc::new(Self {
            common: Rc::clone(common),
            storage: Rc::clone(storage),
            commits: Rc::clone(commits),
            contents: Rc::clone(contents),
            refused: Rc::clone(refused),
            loader: Rc::clone(loader),
        })
    }

    pub(crate) async fn delete(self: &Rc<Self>, id: PartitionId) -> Result<(), StoreError> {
        // One that moves to another shard or disk is flushed by that move.
        let is_saved = match self.common.partitions.get_active(id).filter(|found| found.keeps_directory.get()) {
            Some(kept) => self.save_records(&kept).await.is_ok(),
            None => true,
        };
        let Some(partition) = self.take_out(id).await else { return Ok(()) };
        self.storage.cleaner_queue.forget(id);
        // While the deletion of an earlier replica waits, this one has not been loaded.
        if !is_saved && let Some(hold) = self.common.options.late_deletions.hold(id) {
            self.delete_when_saved(partition, hold);
            return Ok(());
        }
        self.remove(partition, None).await
    }

    /// Deletes a partition that the store no longer lists. `hold` ends once the journal has the deletion.
    async fn remove(self: &Rc<Self>, partition: Rc<Partition>, hold: Option<LoadHold>) -> Result<(), StoreError> {
        let id = partition.id;
        // Nobody will flush this partition, so a commit that waits for space in the journal must not wait for its
        // flush.
        self.storage.journal.release_all(id);
        // A truncation loads the log again. The directory must not be renamed meanwhile.
        let _turn = self.common.turns.turn(id).await;
        if partition.with_phase(|phase| matches!(phase, Phase::Loading(_))) {
            // The directory must not be renamed during the load. Whether the load succeeds does not matter.
            let _ = self.loader.load(&partition).await;
        }
        self.commits.hold(&partition).await;
        self.storage.journal.release_all(id);
        let (unflushed, runs) = partition.with_phase(|phase| match std::mem::replace(phase, Phase::Deleted) {
            Phase::Ready(log) => {
                let mut log = log.into_log();
                let unknown = self.common.partitions.unknown_partition(id);
                log.refuse_acks_all(unknown.code, &unknown.message);
                log.undo_uncommitted(unknown.code, &unknown.message);
                self.storage.journal.pending().segments_synced(log.unsynced_in_segments());
                (log.journaled_bytes(), log.take_runs())
            }
            Phase::Loading(queued) => {
                for append in queued {
                    append.sender.send(Err(self.common.partitions.unknown_partition(id)));
                }
                (0, RemovedRuns::default())
            }
            Phase::Unloaded | Phase::Deleted => (0, RemovedRuns::default()),
        });
        self.storage.cache.free_runs(runs);
        // Not earlier: a load in progress needs these batches. Without them, a task that waits for the load would see a
        // log without its end.
        self.contents.take(id);
        self.contents.forget_flushes(id);
        self.storage.states.forget(id);
        self.storage.lists.forget(id);
        self.storage.damage.forget(id);
        self.storage.high_watermarks.take(id);
        if partition.spec.borrow().role != Role::Alone {
            // The node may get the partition back, on any shard, after others have lost records of it.
            self.storage.high_watermarks.note_change();
        }
        self.storage.journal.pending().flushed(unflushed);
        partition.changed.notify_all();
        // The journal writer may be waiting for these bytes to be flushed, and no other flush may be due that would
        // wake it.
        self.common.lifecycle.progressed();
        let journaled = self.commits.journal_deletion(id).await;
        self.storage.journal.release_all(id);
        self.storage.files.forget_dir(&self.storage.files.dir(&partition));
        if !partition.keeps_directory.get() {
            self.refused.remove(id).await;
        } else if partition.is_kept_aside() && self.refused.move_into(&partition).await.is_err() {
            self.refused.set_aside(id).await;
        }
        let invalidated = match journaled {
            Ok(invalidated) => invalidated,
            Err(code) => {
                self.delete_later(partition);
                return Err(StoreError::Refused(code));
            }
        };
        drop(hold);
        if self.common.options.late_deletions.contains(id) {
            // The deletion of an earlier replica removes the directory, once no journal needs it any more.
            return Ok(());
        }
        self.storage.directories.remove_dir_of(&partition, &invalidated).await
    }

    /// Writes the records that only the journal has into the partition's directory, or into a file if it cannot be loaded.
    async fn save_records(&self, partition: &Rc<Partition>) -> Result<(), StoreError> {
        if partition.is_ready() || self.contents.holds(partition.id) && self.loader.load(partition).await.is_ok() {
            return self.loader.flush_partition(partition).await.map_err(StoreError::io("write the newest records"));
        }
        self.loader.save_refused(partition).await
    }

    /// Completes the deletion of a replica whose directory stays, once that has all its records.
    fn delete_when_saved(self: &Rc<Self>, partition: Rc<Partition>, hold: LoadHold) {
        let gone = self.common.partitions.unknown_partition(partition.id);
        partition.with(|log| log.refuse_acks_all(gone.code, &gone.message));
        let job = self.common.options.jobs.track(Kind::Move, partition.dir_name());
        let this = self.clone();
        drop(self.common.rt.spawn(TaskGroup::Flush, "flush what is kept", async move {
            while this.common.lifecycle.is_running() {
                let Err(error) = this.save_records(&partition).await else {
                    // A deletion for which the journal has no space is repeated by itself.
                    return drop(this.remove(partition, Some(hold)).await);
                };
                job.waits_for(
                    format_args!("the replica has moved away, and its files may be the only copy: {error}"),
                    "free some space on its disk",
                );
                this.common.rt.sleep(RETRY_AFTER).await;
            }
        }));
    }

    /// Repeats a deletion for which the journal had no space, and removes the directory only after that. If the
    /// directory were removed earlier, a restart would find records in the journal without the segments before them. If
    /// this node gets a replica of the partition again, on any shard, that one is loaded only when the deletion is over:
    /// otherwise the journal entry would remove its new records, or this task its directory, and without the entry, old
    /// records could follow them after a crash.
    fn delete_later(self: &Rc<Self>, partition: Rc<Partition>) {
        if !self.common.options.late_deletions.begin(partition.id, self.common.options.shard) {
            return;
        }
        let this = self.clone();
        drop(self.common.rt.spawn(TaskGroup::Background, "delete again", async move {
            while this.common.lifecycle.is_running() {
                this.common.rt.sleep(RETRY_AFTER).await;
                let Ok(invalidated) = this.commits.journal_deletion(partition.id).await else { continue };
                let (late, shard) = (&this.common.options.late_deletions, this.common.options.shard);
                if late.journaled(partition.id, shard) {
                    if let Err(error) = this.storage.directories.remove_dir_of(&partition, &invalidated).await {
                        tracing::warn!(partition = %partition.dir_name(), %error, "failed to remove the directory of a deleted partition");
                    }
                    late.end(partition.id, shard);
                }
                return;
            }
        }));
    }

    /// Removes a partition from the store for its deletion. If the partition is moving to another shard, waits until
    /// the move has succeeded or failed.
    async fn take_out(&self, id: PartitionId) -> Option<Rc<Partition>> {
        loop {
            let progress = self.common.lifecycle.next_progress();
            match self.common.partitions.get(id) {
                None => return self.common.partitions.take_departed(id),
                Some(here) if !here.leaving.get() => return self.common.partitions.remove(id),
                Some(_) => progress.await,
            }
        }
    }
}
