//! Moves the start of a follower's log to that of its leader. A log that has nothing in common with it begins anew.
//!
//! ```text
//! leader      [ 300 ‥ 900 )
//! follower    [ 100 ‥ 500 )     → [ 300 ‥ 500 )    as retention does on the leader
//! follower    [ 100 ‥ 250 )     → [ 300 )          emptied: the leader has deleted what comes next
//!
//! leader      [ 0 ‥ 200 )       elected though it lacked records
//! follower    [ 300 ‥ 500 )     → [ 0 )            everything is fetched again
//! ```

use super::check_follows;
use crate::LogStore;
use crate::append::not_leader;
use crate::deletion::failed;
use crate::partition::Partition;
use crate::reads::read::read_failed;
use crate::recovery::journal_contents::Recovered;
use crate::types::{ReadError, Role};
use coreline_io::{Runtime, TaskGroup};
use coreline_pure::error_code::ErrorCode;
use coreline_pure::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_pure::log::journal::Entry;
use coreline_pure::log::segment::FileKind;
use std::rc::Rc;

impl<R: Runtime> LogStore<R> {
    /// Moves the start of a follower's log to that of its leader, the one of `leader_epoch`. A log that ends before `start`
    /// is emptied, and goes on at `start`.
    ///
    /// # Errors
    /// As [`LogStore::read`]; `NOT_LEADER_OR_FOLLOWER` in another leader epoch.
    pub async fn follow_log_start(
        self: &Rc<Self>,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        start: Offset,
    ) -> Result<(), ReadError> {
        let partition = self.loaded(id).await?;
        let store = Rc::clone(self);
        // It must not end halfway, as in `truncate_to`.
        let moving = async move { store.move_start_of_follower(&partition, leader_epoch, start).await };
        self.rt.spawn(TaskGroup::Replication, "move a log start", moving).await
    }

    /// See [`Self::follow_log_start`].
    async fn move_start_of_follower(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        leader_epoch: LeaderEpoch,
        start: Offset,
    ) -> Result<(), ReadError> {
        let _turn = self.replicas.turn(partition.id).await;
        self.load(partition).await?;
        loop {
            let changed = partition.changed.notified();
            check_follows(partition, leader_epoch)?;
            let ends = self.with_log(partition, |log, _| log.ends())?;
            if start <= ends.committed {
                return self.take_over_start(partition, start.0).await;
            }
            if ends.log_end < start {
                return self.begin_after_end(partition, start).await;
            }
            changed.await;
        }
    }

    /// Notes that all replicas that may lead next have deleted the records before `to`.
    pub fn set_low_watermark(&self, id: PartitionId, leader_epoch: LeaderEpoch, to: Offset) {
        self.replicas.low_watermarks.borrow_mut().insert(id, (leader_epoch, to.0));
        if let Some(partition) = self.partition(id) {
            partition.changed.notify_all();
        }
    }

    /// Forgets what [`Self::set_low_watermark`] has noted, because this broker does not lead the partition any more.
    pub fn forget_low_watermark(&self, id: PartitionId) {
        self.replicas.low_watermarks.borrow_mut().remove(&id);
    }

    /// Returns the number of partitions with a low watermark.
    #[cfg(any(test, feature = "testing"))]
    pub fn low_watermarks(&self) -> usize {
        self.replicas.low_watermarks.borrow().len()
    }

    /// Notes that all in-sync followers have the records from `begin` on. Whoever reads from the leader is told.
    pub fn set_followers_begin(&self, id: PartitionId, leader_epoch: LeaderEpoch, begin: Offset) {
        let partition = self.partition(id).filter(|partition| partition.spec.borrow().leader_epoch == leader_epoch);
        if let Some(partition) = partition {
            partition.with(|log| log.set_followers_begin(begin.0));
        }
    }

    /// Waits until all replicas that may lead next have deleted the records before `start`.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER` if another broker leads by then, or the partition leaves this shard.
    pub async fn deleted_by_all(&self, id: PartitionId, start: Offset) -> Result<(), ReadError> {
        loop {
            let partition = self.partition(id).ok_or_else(not_leader)?;
            let changed = partition.changed.notified();
            let (role, epoch) = {
                let spec = partition.spec.borrow();
                (spec.role, spec.leader_epoch)
            };
            match role {
                Role::Alone => return Ok(()),
                Role::Follower => return Err(not_leader().into()),
                Role::Leader if self.replicas.low_watermark(id, epoch).is_some_and(|to| to >= start.0) => return Ok(()),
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
        self.replicated_to(partition, start);
        if partition.with(|log| log.start() < start && log.end() == start && log.segments.active().size > 0)
            == Some(true)
        {
            // Otherwise the active segment would stay until the next record.
            self.roll_if_possible(partition, start).await.map_err(read_failed)?;
        }
        self.begin_at(partition, start).await.map_err(failed)
    }

    /// Empties a log that ends before `start`, and continues it there.
    async fn begin_after_end(self: &Rc<Self>, partition: &Rc<Partition>, start: Offset) -> Result<(), ReadError> {
        self.change_files(partition, async || {
            self.touch(partition).await.map_err(read_failed)?;
            // From here on, each load empties the log, however many of its files are left.
            let entry = Entry::LogStart { partition: partition.id, start };
            self.journal_entry(entry).await.map_err(not_journaled)?;
            let on_disk = partition.with(|log| {
                log.undo_uncommitted(ErrorCode::NotLeaderOrFollower, "the log begins anew");
                log.segments.iter().rev().filter(|s| s.is_on_disk()).map(|s| s.base).collect::<Vec<_>>()
            });
            for base in on_disk.unwrap_or_default() {
                for kind in FileKind::SEGMENT.into_iter().rev() {
                    self.rename_deleted(&self.segment_path(partition, base, kind)).await;
                }
            }
            self.contents.put(partition.id, Recovered { log_start: Some(start.0), ..Recovered::default() });
            self.unload(partition, start.0);
            Ok(())
        })
        .await
    }

    /// Removes everything that this follower has of a partition.
    pub(super) async fn begin_from_scratch(self: &Rc<Self>, partition: &Rc<Partition>) -> Result<(), ReadError> {
        if partition.with(|log| log.start() < log.end()) == Some(true) {
            let name = partition.dir_name();
            tracing::warn!(partition = %name, "the log begins after the end of its leader's: all its records are fetched again");
        }
        self.change_files(partition, async || {
            // A log that is held is not in the lists. With its old list, a load after a crash would miss its segments.
            self.write_segment_lists().await;
            self.expect_shorter_log(partition, 0).await;
            self.journal_entry(Entry::Deleted { partition: partition.id }).await.map_err(not_journaled)?;
            let removed = self.remove_dir_of(partition).await;
            self.unload(partition, 0);
            self.states.forget(partition.id);
            self.journal.release_all(partition.id);
            removed.map_err(failed)
        })
        .await
    }
}

fn not_journaled(code: ErrorCode) -> ReadError {
    ReadError::new(code, "the new start of the log could not be journaled")
}
