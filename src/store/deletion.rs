//! Deletes partitions. The deletion is in the journal before the directory is renamed.
//!
//! If a full disk refuses either step even after the reserve is freed, the deletion is retried. A replica that is
//! assigned to the node again meanwhile, on any core, waits until the deletion is complete.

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
use crate::types::{Role, StoreError, StoreOptions};
use coreline_formats::ids::PartitionId;
use coreline_io::{Runtime, TaskGroup};
use std::rc::Rc;

/// Deletes the partitions of a shard.
pub(crate) struct Deletion<R: Runtime> {
    rt: R,
    options: Rc<StoreOptions>,
    lifecycle: Rc<Lifecycle<R>>,
    partitions: Rc<Partitions>,
    turns: Rc<Turns>,
    damage: Rc<Damage<R>>,
    cleaner_queue: Rc<CleanerQueue>,
    cache: Rc<BatchCache<R>>,
    journal: Rc<Journal<R>>,
    high_watermarks: Rc<HighWatermarks<R>>,
    lists: Rc<SegmentLists<R>>,
    states: Rc<StateCheckpoints<R>>,
    files: Rc<PartitionFiles<R>>,
    directories: Rc<Directories<R>>,
    commits: Rc<Committer<R>>,
    contents: Rc<JournalContents>,
    refused: Rc<RefusedRecords<R>>,
    loader: Rc<Loader<R>>,
}

impl<R: Runtime> Deletion<R> {
    #[expect(clippy::too_many_arguments, reason = "one for each part that this one calls")]
    pub(crate) fn new(
        common: &Common<R>,
        turns: &Rc<Turns>,
        damage: &Rc<Damage<R>>,
        cleaner_queue: &Rc<CleanerQueue>,
        cache: &Rc<BatchCache<R>>,
        journal: &Rc<Journal<R>>,
        high_watermarks: &Rc<HighWatermarks<R>>,
        lists: &Rc<SegmentLists<R>>,
        states: &Rc<StateCheckpoints<R>>,
        files: &Rc<PartitionFiles<R>>,
        directories: &Rc<Directories<R>>,
        commits: &Rc<Committer<R>>,
        contents: &Rc<JournalContents>,
        refused: &Rc<RefusedRecords<R>>,
        loader: &Rc<Loader<R>>,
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
        self.flush_if_kept(id).await;
        let Some(partition) = self.take_out(id).await else { return Ok(()) };
        self.cleaner_queue.forget(id);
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
        } else if partition.is_kept_aside()
            && let Err(error) = self.refused.move_into(&partition).await
        {
            // The new replica must not begin with these records.
            tracing::error!(partition = %partition.dir_name(), %error, "failed to keep the journal records of an earlier replica");
            self.refused.remove(id).await;
        }
        let invalidated = match journaled {
            Ok(invalidated) => invalidated,
            Err(code) => {
                self.delete_later(partition);
                return Err(StoreError::Refused(code));
            }
        };
        if self.options.late_deletions.contains(id) {
            // The deletion of an earlier replica removes the directory, once no journal needs it any more.
            return Ok(());
        }
        self.directories.remove_dir_of(&partition, &invalidated).await
    }

    /// Writes the records that only the journal has into a directory that stays. One that moves to another shard or disk is
    /// flushed by that move.
    async fn flush_if_kept(&self, id: PartitionId) {
        let has_records = |partition: &Partition| partition.is_ready() || self.contents.holds(id);
        let kept = self.partitions.get_active(id).filter(|found| found.keeps_directory.get() && has_records(found));
        // The journal must be released in any case: on a full disk, all other partitions would wait for this one.
        if let Some(partition) = kept
            && let Err(error) = self.loader.flush_partition(&partition).await
        {
            tracing::error!(partition = %partition.dir_name(), %error, "the directory of a replica that has moved away lacks its newest records");
        }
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
