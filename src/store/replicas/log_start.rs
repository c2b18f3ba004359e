//! Moves the start of a follower's log to that of its leader. A log that has nothing in common with it is reset.
//!
//! ```text
//! leader      [ 300 ‥ 900 )
//! follower    [ 100 ‥ 500 )     → [ 300 ‥ 500 )    as retention does on the leader
//! follower    [ 100 ‥ 250 )     → [ 300 )          emptied: the leader has deleted what comes next
//!
//! leader      [ 0 ‥ 200 )       elected though it lacked records
//! follower    [ 300 ‥ 500 )     → [ 0 )            everything is fetched again
//! ```

use crate::checkpoints::states::Invalidated;
use crate::partition::Partition;
use crate::recovery::journal_contents::Recovered;
use crate::replicas::{Replicas, check_follows};
use crate::truncation::Flush;
use crate::types::{ReadError, Role, StoreError, not_leader, read_failed, store_failed};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::journal::Entry;
use coreline_formats::log::segment::FileKind;
use coreline_formats::protocol::topic_name::OUTDATED_SUFFIX;
use coreline_io::TaskGroup;
use std::path::PathBuf;
use std::rc::Rc;

/// What becomes of the files of a log that is emptied.
#[derive(Clone, Copy, Debug)]
pub(super) enum OldFiles {
    Remove,
    /// They are kept like those of a [corrupt replica](super::corrupt_replica_replacement), but with a suffix of their own.
    SetAside,
}

impl Replicas {
    /// See [`crate::PartitionLog::follow_log_start`].
    pub(crate) async fn follow_log_start(
        self: &Rc<Self>,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        start: Offset,
    ) -> Result<(), ReadError> {
        let partition = self.loader.loaded(id).await?;
        let this = Rc::clone(self);
        // It must not end halfway, as in `truncate_to`.
        let moving = async move { this.move_start_of_follower(&partition, leader_epoch, start).await };
        self.common.rt.spawn(TaskGroup::Replication, "move a log start", moving).await
    }

    /// See [`Self::follow_log_start`].
    async fn move_start_of_follower(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        leader_epoch: LeaderEpoch,
        start: Offset,
    ) -> Result<(), ReadError> {
        let _turn = self.common.turns.turn(partition.id).await;
        self.loader.load(partition).await?;
        loop {
            let changed = partition.changed.notified();
            check_follows(partition, leader_epoch)?;
            let ends = self.common.partitions.with_log(partition, |log, _| log.ends())?;
            if start <= ends.committed {
                return self.take_over_start(partition, start.0).await;
            }
            if ends.log_end < start {
                return self.begin_after_end(partition, start).await;
            }
            changed.await;
        }
    }

    /// See [`crate::PartitionLog::set_low_watermark`].
    pub(crate) fn set_low_watermark(&self, id: PartitionId, leader_epoch: LeaderEpoch, to: Offset) {
        self.low_watermarks.borrow_mut().insert(id, (leader_epoch, to.0));
        if let Some(partition) = self.common.partitions.get_active(id) {
            partition.changed.notify_all();
        }
    }

    /// See [`crate::LogStore::forget_low_watermark`].
    pub(crate) fn forget_low_watermark(&self, id: PartitionId) {
        self.low_watermarks.borrow_mut().remove(&id);
    }

    /// See [`crate::LogStore::low_watermarks`].
    pub(crate) fn low_watermarks(&self) -> usize {
        self.low_watermarks.borrow().len()
    }

    /// See [`crate::PartitionLog::set_followers_begin`].
    pub(crate) fn set_followers_begin(&self, id: PartitionId, leader_epoch: LeaderEpoch, begin: Offset) {
        let partition = self
            .common
            .partitions
            .get_active(id)
            .filter(|partition| partition.spec.borrow().leader_epoch == leader_epoch);
        if let Some(partition) = partition {
            partition.with(|log| log.set_followers_begin(begin.0));
        }
    }

    /// See [`crate::PartitionLog::deleted_by_all`].
    pub(crate) async fn deleted_by_all(&self, id: PartitionId, start: Offset) -> Result<(), ReadError> {
        loop {
            let partition = self.common.partitions.get_active(id).ok_or_else(not_leader)?;
            let changed = partition.changed.notified();
            let (role, epoch) = {
                let spec = partition.spec.borrow();
                (spec.role, spec.leader_epoch)
            };
            match role {
                Role::Alone => return Ok(()),
                Role::Follower => return Err(not_leader().into()),
                Role::Leader if self.low_watermark(id, epoch).is_some_and(|to| to >= start.0) => return Ok(()),
                Role::Leader => changed.await,
            }
        }
    }

    /// Moves the log start to an offset that the log has reached.
    pub(super) async fn take_over_start(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        start: i64,
    ) -> Result<(), ReadError> {
        // A leader deletes only what is committed on all in-sync replicas.
        self.commits.replicated_to(partition, start);
        if partition.with(|log| log.start() < start && log.end() == start && log.segments.active().size > 0)
            == Some(true)
        {
            // Otherwise the active segment would stay until the next record.
            self.storage.segments.roll_if_possible(partition, start).await.map_err(read_failed)?;
        }
        self.retention.begin_at(partition, start).await.map_err(store_failed)
    }

    /// Empties a log that ends before `start`, and continues it there.
    async fn begin_after_end(self: &Rc<Self>, partition: &Rc<Partition>, start: Offset) -> Result<(), ReadError> {
        self.truncation
            .change_after(Flush::IfSpace, partition, async || {
                let guard = self.storage.files.invalidate_to_free_space(partition).await.map_err(not_journaled)?;
                // From here on, each load empties the log, however many of its files are left.
                let entry = Entry::LogStart { partition: partition.id, start };
                self.commits.journal_entry(entry).await.map_err(not_journaled)?;
                let bases = partition.with(|log| {
                    log.undo_uncommitted(ErrorCode::NotLeaderOrFollower, "the log is being reset");
                    // A write that found no space may have created one that does not count as written.
                    log.segments.iter().rev().map(|s| s.base).collect::<Vec<_>>()
                });
                for base in bases.unwrap_or_default() {
                    for kind in FileKind::SEGMENT.into_iter().rev() {
                        guard.rename_deleted(&self.storage.files.segment_path(partition, base, kind)).await;
                    }
                }
                self.contents.put(partition.id, Recovered { log_start: Some(start.0), ..Recovered::default() });
                self.truncation.unload(partition, start.0);
                Ok(())
            })
            .await
    }

    /// Removes everything that this follower has of a partition, unless `may_empty` fails.
    pub(super) async fn reset_log(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        may_empty: impl Fn() -> Result<(), ReadError>,
    ) -> Result<(), ReadError> {
        if partition.with(|log| log.start() < log.end()) == Some(true) {
            let name = partition.dir_name();
            tracing::warn!(partition = %name, "the log has no record in common with the leader's log; fetching all records again");
        }
        self.empty_log(partition, OldFiles::Remove, may_empty).await.map(drop)
    }

    /// Lets an empty log take the place of a follower's, unless `may_empty` fails. Returns where the old files are kept.
    pub(super) async fn empty_log(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        old_files: OldFiles,
        may_empty: impl Fn() -> Result<(), ReadError>,
    ) -> Result<Option<PathBuf>, ReadError> {
        let flush = match old_files {
            OldFiles::Remove => Flush::IfSpace,
            OldFiles::SetAside => Flush::Required,
        };
        self.truncation
            .change_after(flush, partition, async || {
                may_empty()?;
                // A log that is held is not in the lists. With its old list, a load after a crash would miss its segments.
                self.storage.lists.write().await;
                self.storage.high_watermarks.expect_shorter_log(partition, 0).await;
                let invalidated = self.commits.journal_deletion(partition.id).await.map_err(not_journaled)?;
                let removed = match old_files {
                    OldFiles::Remove => {
                        self.storage.directories.remove_dir_of(partition, &invalidated).await.map(|()| None)
                    }
                    OldFiles::SetAside => self.set_dir_aside(partition, &invalidated).await,
                };
                self.truncation.unload(partition, 0);
                self.storage.states.forget(partition.id);
                self.storage.lists.forget(partition.id);
                self.storage.journal.release_all(partition.id);
                removed.map_err(store_failed)
            })
            .await
    }

    async fn set_dir_aside(&self, partition: &Partition, proof: &Invalidated) -> Result<Option<PathBuf>, StoreError> {
        let aside = self.storage.directories.rename_away(partition, partition.id.topic, OUTDATED_SUFFIX, proof).await;
        self.storage.files.forget_dir(&self.storage.files.dir(partition));
        self.storage.files.sync_names().await?;
        aside
    }

    /// Returns the low watermark of a partition, if it became known in this leader epoch.
    fn low_watermark(&self, id: PartitionId, epoch: LeaderEpoch) -> Option<i64> {
        self.low_watermarks.borrow().get(&id).filter(|(told_in, _)| *told_in == epoch).map(|(_, to)| *to)
    }
}

fn not_journaled(code: ErrorCode) -> ReadError {
    ReadError::new(code, "the new start of the log could not be journaled")
}
