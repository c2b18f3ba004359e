//! Deletes partitions. The deletion is in the journal before the directory is renamed.
//!
//! If a full disk refuses either step even after the reserve is freed, the deletion is retried. A replica that is
//! assigned to the node again meanwhile, on any core, waits until the deletion is complete.
//!
//! The directory of a replica that has moved away may be kept, because it may have the only copy of some records. Then the journal
//! keeps its newest records until the disk has space for them.

use crate::cache::BatchCache;
use crate::checkpoints::high_watermarks::HighWatermarks;
use crate::checkpoints::segment_lists::SegmentLists;
use crate::checkpoints::states::StateCheckpoints;
use crate::cleaner_queue::CleanerQueue;
use crate::commit::Committer;
use crate::common::Common;
use crate::corrupt_replicas::Damage;
use crate::files::PartitionFiles;
use crate::files::directories::Directories;
use crate::journal::Journal;
use crate::lifecycle::{Lifecycle, RETRY_AFTER};
use crate::partition::map::Partitions;
use crate::partition::tail::RemovedRuns;
use crate::partition::truncation_lock::Turns;
use crate::partition::{Partition, Phase};
use crate::recovery::Loader;
use crate::recovery::journal_contents::JournalContents;
use crate::recovery::refused_partitions::RefusedRecords;
use crate::shared::late_deletions::LoadHold;
use crate::types::{Role, StoreError, StoreOptions};
use coreline_formats::ids::PartitionId;
use coreline_io::{Runtime, TaskGroup};
use coreline_jobs::Kind;
use std::rc::Rc;

/// Deletes the partitions of a shard.
pub(crate) struct Deletion {
    rt: Runtime,
    options: Rc<StoreOptions>,
    lifecycle: Rc<Lifecycle>,
    partitions: Rc<Partitions>,
    turns: Rc<Turns>,
    damage: Rc<Damage>,
    cleaner_queue: Rc<CleanerQueue>,
    cache: Rc<BatchCache>,
    journal: Rc<Journal>,
    high_watermarks: Rc<HighWatermarks>,
    lists: Rc<SegmentLists>,
    states: Rc<StateCheckpoints>,
    files: Rc<PartitionFiles>,
    directories: Rc<Directories>,
    commits: Rc<Committer>,
    contents: Rc<JournalContents>,
    refused: Rc<RefusedRecords>,
    loader: Rc<Loader>,
}

impl Deletion {
    #[expect(clippy::too_many_arguments, reason = "one for each part that this one calls")]
    pub(crate) fn new(
        common: &Common,
        turns: &Rc<Turns>,
        damage: &Rc<Damage>,
        cleaner_queue: &Rc<CleanerQueue>,
        cache: &Rc<BatchCache>,
        journal: &Rc<Journal>,
        high_watermarks: &Rc<HighWatermarks>,
        lists: &Rc<SegmentLists>,
        states: &Rc<StateCheckpoints>,
        files: &Rc<PartitionFiles>,
        directories: &Rc<Directories>,
        commits: &Rc<Committer>,
        contents: &Rc<JournalContents>,
        refused: &Rc<RefusedRecords>,
        loader: &Rc<Loader>,
    ) -> Rc<Self> {
        Rc::new(Self {
            rt: common.rt.clone(),
            options: Rc::clone(&common.options),
            lifecycle: Rc::clone(&common.lifecycle),
            partitions: Rc::clone(&common.partitions),
            turns: Rc::clone(turns),
            damage: Rc::clone(damage),
            cleaner_queue: Rc::clone(cleaner_queue),
            cache: Rc::clone(cache),
            journal: Rc::clone(journal),
            high_watermarks: Rc::clone(high_watermarks),
            lists: Rc::clone(lists),
            states: Rc::clone(states),
            files: Rc::clone(files),
            directories: Rc::clone(directories),
            commits: Rc::clone(commits),
            contents: Rc::clone(contents),
            refused: Rc::clone(refused),
            loader: Rc::clone(loader),
        })
    }

    pub(crate) async fn delete(self: &Rc<Self>, id: PartitionId) -> Result<(), StoreError> {
        // One that moves to another shard or disk is flushed by that move.
        let is_saved = match self.partitions.get_active(id).filter(|found| found.keeps_directory.get()) {
            Some(kept) => self.save_records(&kept).await.is_ok(),
            None => true,
        };
        let Some(partition) = self.take_out(id).await else { return Ok(()) };
        self.cleaner_queue.forget(id);
        // While the deletion of an earlier replica waits, this one has not been loaded.
        if !is_saved && let Some(hold) = self.options.late_deletions.hold(id) {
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
        self.journal.release_all(id);
        // A truncation loads the log again. The directory must not be renamed meanwhile.
        let _turn = self.turns.turn(id).await;
        if partition.with_phase(|phase| matches!(phase, Phase::Loading(_))) {
            // The directory must not be renamed during the load. Whether the load succeeds does not matter.
            let _ = self.loader.load(&partition).await;
        }
        self.commits.hold(&partition).await;
        self.journal.release_all(id);
        let (unflushed, runs) = partition.with_phase(|phase| match std::mem::replace(phase, Phase::Deleted) {
            Phase::Ready(log) => {
                let mut log = log.into_log();
                let unknown = self.partitions.unknown_partition(id);
                log.refuse_acks_all(unknown.code, &unknown.message);
                log.undo_uncommitted(unknown.code, &unknown.message);
                self.journal.pending().segments_synced(log.unsynced_in_segments());
                (log.journaled_bytes(), log.take_runs())
            }
            Phase::Loading(queued) => {
                for append in queued {
                    append.sender.send(Err(self.partitions.unknown_partition(id)));
                }
                (0, RemovedRuns::default())
            }
            Phase::Unloaded | Phase::Deleted => (0, RemovedRuns::default()),
        });
        self.cache.free_runs(runs);
        // Not earlier: a load in progress needs these batches. Without them, a task that waits for the load would see a
        // log without its end.
        self.contents.take(id);
        self.contents.forget_flushes(id);
        self.states.forget(id);
        self.lists.forget(id);
        self.damage.forget(id);
        self.high_watermarks.take(id);
        if partition.spec.borrow().role != Role::Alone {
            // The node may get the partition back, on any shard, after others have lost records of it.
            self.high_watermarks.note_change();
        }
        self.journal.pending().flushed(unflushed);
        partition.changed.notify_all();
        // The journal writer may be waiting for these bytes to be flushed, and no other flush may be due that would
        // wake it.
        self.lifecycle.progressed();
        let journaled = self.commits.journal_deletion(id).await;
        self.journal.release_all(id);
        self.files.forget_dir(&self.files.dir(&partition));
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
        if self.options.late_deletions.contains(id) {
            // The deletion of an earlier replica removes the directory, once no journal needs it any more.
            return Ok(());
        }
        self.directories.remove_dir_of(&partition, &invalidated).await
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
        let gone = self.partitions.unknown_partition(partition.id);
        partition.with(|log| log.refuse_acks_all(gone.code, &gone.message));
        let job = self.options.jobs.track(Kind::Move, partition.dir_name());
        let this = self.clone();
        drop(self.rt.spawn(TaskGroup::Flush, "flush what is kept", async move {
            while this.lifecycle.is_running() {
                let Err(error) = this.save_records(&partition).await else {
                    // A deletion for which the journal has no space is repeated by itself.
                    return drop(this.remove(partition, Some(hold)).await);
                };
                job.waits_for(
                    format_args!("the replica has moved away, and its files may be the only copy: {error}"),
                    "free some space on its disk",
                );
                this.rt.sleep(RETRY_AFTER).await;
            }
        }));
    }

    /// Repeats a deletion for which the journal had no space, and removes the directory only after that. If the
    /// directory were removed earlier, a restart would find records in the journal without the segments before them. If
    /// this node gets a replica of the partition again, on any shard, that one is loaded only when the deletion is over:
    /// otherwise the journal entry would remove its new records, or this task its directory, and without the entry, old
    /// records could follow them after a crash.
    fn delete_later(self: &Rc<Self>, partition: Rc<Partition>) {
        if !self.options.late_deletions.begin(partition.id, self.options.shard) {
            return;
        }
        let this = self.clone();
        drop(self.rt.spawn(TaskGroup::Background, "delete again", async move {
            while this.lifecycle.is_running() {
                this.rt.sleep(RETRY_AFTER).await;
                let Ok(invalidated) = this.commits.journal_deletion(partition.id).await else { continue };
                let (late, shard) = (&this.options.late_deletions, this.options.shard);
                if late.journaled(partition.id, shard) {
                    if let Err(error) = this.directories.remove_dir_of(&partition, &invalidated).await {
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
            let progress = self.lifecycle.next_progress();
            match self.partitions.get(id) {
                None => return self.partitions.take_departed(id),
                Some(here) if !here.leaving.get() => return self.partitions.remove(id),
                Some(_) => progress.await,
            }
        }
    }
}
