//! Replicas whose files are corrupt: they are set aside, and an empty log follows the leader.
//!
//! ```text
//! orders-3 cannot be loaded ─▶ given up: nothing loads it ─▶ orders-3.<random>-damaged ─▶ an empty log
//! ```
//! The caller makes sure in between that another replica leads, and that this one cannot. Until the directory has its
//! new name, a load after a crash finds the same corruption, or a log that only lacks what the journal had.
//!
//! The files are kept: they may be the last copy if all others turn out to be corrupt, too. A node keeps few of them,
//! and removes only those whose partition is in sync again.
//!
//! The leftovers of an earlier assignment go the same way if they are no whole log, but become a stray directory: nothing is
//! wrong with the disk.

use crate::partition::{Partition, Phase};
use crate::replicas::{IsInSync, Replicas, check_follows};
use crate::types::{ReadError, not_leader, read_failed, store_failed};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, PartitionId};
use coreline_formats::protocol::topic_name::{DAMAGED_SUFFIX, STRAY_SUFFIX};
use coreline_io::TaskGroup;
use futures_util::future::LocalBoxFuture;
use std::rc::Rc;

impl Replicas {
    /// See [`crate::PartitionLog::give_up_damaged`].
    pub(crate) fn give_up_damaged(&self, id: PartitionId, is_given_up: bool) {
        if !is_given_up && self.common.partitions.get_active(id).is_some_and(|partition| partition.is_ready()) {
            // The next read that fails finds the corruption again.
            return self.storage.damage.forget_damage(id);
        }
        self.storage.damage.give_up(id, is_given_up);
    }

    /// See [`crate::LogStore::set_damaged_aside`].
    pub(crate) fn set_damaged_aside(
        self: &Rc<Self>,
        id: PartitionId,
        is_in_sync: IsInSync,
    ) -> LocalBoxFuture<'_, Result<(), ReadError>> {
        Box::pin(async move {
            let Some(partition) = self.common.partitions.get_active(id) else { return Ok(()) };
            let leader_epoch = partition.spec.borrow().leader_epoch;
            let this = Rc::clone(self);
            let setting_aside = async move {
                let _turn = this.common.turns.turn(id).await;
                if partition.is_ready() && this.storage.damage.is_given_up(id) {
                    return this.replace_in_use(&partition, leader_epoch, &is_in_sync).await;
                }
                this.replace_unloaded(&partition, leader_epoch, &is_in_sync).await
            };
            // It must not end halfway, as in `truncate_to`.
            self.common.rt.spawn(TaskGroup::Replication, "set corrupt files aside", setting_aside).await
        })
    }

    /// Lets an empty log take the place of one that is given up and not loaded. It must still follow the leader of
    /// `leader_epoch`. The caller has the turn.
    pub(super) async fn replace_unloaded(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        leader_epoch: LeaderEpoch,
        is_in_sync: &impl Fn(&str, i32) -> bool,
    ) -> Result<(), ReadError> {
        if !self.keep_from_loading(partition).await {
            return Ok(());
        }
        let begun = match check_follows(partition, leader_epoch) {
            Ok(()) => self.begin_without_files(partition, is_in_sync).await,
            Err(error) => Err(error),
        };
        let queued = partition.with_phase(|phase| match std::mem::replace(phase, Phase::Unloaded) {
            Phase::Loading(queued) => queued,
            other => unreachable!("only this task changes the phase, which is {other:?}"),
        });
        for append in queued {
            append.sender.send(Err(not_leader()));
        }
        partition.changed.notify_all();
        begun
    }

    /// Waits for a load that is under way, and lets no other one begin. Returns false if the partition is not given up
    /// any more: that load has succeeded, or the partition was deleted.
    async fn keep_from_loading(&self, partition: &Partition) -> bool {
        loop {
            let changed = partition.changed.notified();
            let is_given_up = self.storage.damage.is_given_up(partition.id);
            let is_kept = partition.with_phase(|phase| match phase {
                Phase::Unloaded if is_given_up => {
                    *phase = Phase::Loading(Vec::new());
                    Some(true)
                }
                Phase::Loading(_) => None,
                Phase::Unloaded | Phase::Ready(_) | Phase::Deleted => Some(false),
            });
            match is_kept {
                Some(is_kept) => return is_kept,
                None => changed.await,
            }
        }
    }

    async fn begin_without_files(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        is_in_sync: impl Fn(&str, i32) -> bool,
    ) -> Result<(), ReadError> {
        let (id, dir, name) = (partition.id, self.storage.files.dir(partition), partition.dir_name());
        let is_leftover = self.storage.damage.has_leftovers(id);
        if !is_leftover {
            self.storage.directories.make_room_for_damaged(&dir, is_in_sync).await?;
        } else if let Some(bytes) = self.storage.directories.bytes_in(&dir).await {
            self.storage.directories.check_space_to_keep(&dir, bytes).await?;
        }
        let not_journaled = |code| ReadError::new(code, "the new start of the log could not be journaled");
        let invalidated = self.commits.journal_deletion(id).await.map_err(not_journaled)?;
        self.contents.take(id);
        self.contents.forget_flushes(id);
        self.refused.move_into(partition).await.map_err(read_failed)?;
        let suffix = if is_leftover { STRAY_SUFFIX } else { DAMAGED_SUFFIX };
        let aside = self
            .storage
            .directories
            .rename_away(partition, id.topic, suffix, &invalidated)
            .await
            .map_err(store_failed)?;
        self.storage.files.forget_dir(&dir);
        if aside.is_none() && self.storage.files.list(&dir).await.is_ok_and(|left| !left.is_empty()) {
            let dir = dir.display();
            return Err(refused(format!(
                "{dir}: cannot determine which topic the files belong to. Move the directory elsewhere"
            )));
        }
        self.storage.files.sync_names().await.map_err(store_failed)?;
        // Not earlier: without its list, a log that lacks a segment would count as whole.
        self.storage.states.forget(id);
        self.storage.lists.forget(id);
        self.storage.journal.release_all(id);
        self.storage.damage.forget(id);
        self.storage.high_watermarks.take(id);
        self.storage.high_watermarks.keep(id, 0);
        self.storage.high_watermarks.note_change();
        self.storage.high_watermarks.write().await;
        if !is_leftover {
            self.storage.damage.was_replaced(id);
        }
        // The cleaner may have found the corruption.
        self.storage.cleaner_queue.try_again(id);
        match aside {
            Some(aside) if is_leftover => tracing::info!(partition = %name,
                "the files of an earlier replica are incomplete; fetching all records. They are kept in {}",
                aside.display()
            ),
            Some(aside) => tracing::warn!(partition = %name,
                "the replica is corrupt; fetching all records again. The old files are kept in {}",
                aside.display()
            ),
            None => {
                tracing::warn!(partition = %name, "the partition directory is missing; fetching all records again")
            }
        }
        Ok(())
    }
}

fn refused(message: String) -> ReadError {
    ReadError::new(ErrorCode::KafkaStorageError, message)
}
