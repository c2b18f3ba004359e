//! Replicas whose files are damaged: they are set aside, and an empty log follows the leader.
//!
//! ```text
//! orders-3 cannot be loaded ─▶ given up: nothing loads it ─▶ orders-3.<random>-damaged ─▶ an empty log
//! ```
//! The caller makes sure in between that another replica leads, and that this one cannot. Until the directory has its
//! new name, a load after a crash finds the same damage, or a log that only lacks what the journal had.
//!
//! The files are kept: they may be the last copy if all others turn out to be damaged, too. A node keeps few of them,
//! and removes only those whose partition is in sync again.

use super::check_follows;
use crate::LogStore;
use crate::append::not_leader;
use crate::deletion::failed;
use crate::partition::{Partition, Phase};
use crate::reads::read::read_failed;
use crate::types::ReadError;
use coreline_io::sync::Notified;
use coreline_io::{Runtime, TaskGroup};
use coreline_pure::error_code::ErrorCode;
use coreline_pure::ids::{LeaderEpoch, PartitionId};
use coreline_pure::log::journal::Entry;
use coreline_pure::protocol::topic_name::{DAMAGED_SUFFIX, DELETED_SUFFIX, parse_directory_aside};
use futures_util::future::{Either, select};
use std::path::Path;
use std::pin::pin;
use std::rc::Rc;

/// The largest number of directories with damaged files that a node keeps.
const KEPT_MAX: usize = 16;

impl<R: Runtime> LogStore<R> {
    /// Returns the partitions with other replicas whose files are damaged: they cannot be loaded, or some of their old
    /// records cannot be read.
    #[must_use]
    pub fn damaged(&self) -> Vec<PartitionId> {
        self.replicas.damaged()
    }

    /// Waits until another partition is found damaged, or cannot be read, after this call.
    pub fn damage_found(&self) -> Notified<'_> {
        self.replicas.damage.notified()
    }

    /// Keeps a damaged partition from being loaded until its files are set aside, or until this is called with `false`.
    /// So nobody can take it for a replica with all records while others replace it. One that is loaded stays in use, but
    /// no leader learns where its log ends.
    pub fn give_up_damaged(&self, id: PartitionId, is_given_up: bool) {
        if !is_given_up && self.partition(id).is_some_and(|partition| partition.is_ready()) {
            // The next read that fails finds the damage again.
            return self.replicas.forget_damage(id);
        }
        self.replicas.give_up(id, is_given_up);
    }

    /// Returns true if a damaged partition is [given up](Self::give_up_damaged).
    #[must_use]
    pub fn is_given_up(&self, id: PartitionId) -> bool {
        self.replicas.is_given_up(id)
    }

    /// Sets aside the files of a follower that was given up, also if it is in use. Its log is empty then. `is_in_sync`
    /// returns true for a partition of which this broker has all records again.
    ///
    /// # Errors
    /// The log leads, or follows another leader by now; there is no room for the damaged files beside the new ones; the
    /// store is stopping; or an I/O error. The partition stays given up.
    pub async fn set_damaged_aside(
        self: &Rc<Self>,
        id: PartitionId,
        is_in_sync: impl Fn(&str, i32) -> bool + 'static,
    ) -> Result<(), ReadError> {
        let Some(partition) = self.partition(id) else { return Ok(()) };
        let leader_epoch = partition.spec.borrow().leader_epoch;
        let store = Rc::clone(self);
        let setting_aside = async move {
            let _turn = store.replicas.turn(id).await;
            if partition.is_ready() && store.replicas.is_given_up(id) {
                return store.replace_in_use(&partition, leader_epoch, &is_in_sync).await;
            }
            store.begin_again(&partition, leader_epoch, &is_in_sync).await
        };
        // It must not end halfway, as in `truncate_to`.
        self.rt.spawn(TaskGroup::Replication, "set damaged files aside", setting_aside).await
    }

    /// Awaits the load of a partition for a flush round. Returns `None` once its files are being set aside instead. That needs
    /// the journal, whose writer may be waiting for the round.
    pub(crate) async fn unless_set_aside<T>(&self, partition: &Partition, load: impl Future<Output = T>) -> Option<T> {
        let is_loading = || partition.with_phase(|phase| matches!(phase, Phase::Loading(_)));
        let set_aside = async {
            while !(self.replicas.is_given_up(partition.id) && self.replicas.has_turn(partition.id) && is_loading()) {
                partition.changed.notified().await;
            }
        };
        match select(pin!(load), pin!(set_aside)).await {
            Either::Left((loaded, _)) => Some(loaded),
            Either::Right(_) => None,
        }
    }

    /// Lets an empty log take the place of one that is given up and not loaded. It must still follow the leader of
    /// `leader_epoch`. The caller has the turn.
    pub(super) async fn begin_again(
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
            let is_given_up = self.replicas.is_given_up(partition.id);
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
        let (id, dir, name) = (partition.id, self.dir(partition), partition.dir_name());
        self.make_room_aside(&dir, is_in_sync).await?;
        let not_journaled = |code| ReadError::new(code, "the new start of the log could not be journaled");
        self.journal_entry(Entry::Deleted { partition: id }).await.map_err(not_journaled)?;
        self.contents.take(id);
        self.contents.forget_flushes(id);
        self.set_refused_aside(id, &dir).await.map_err(read_failed)?;
        let aside = self.rename_away(partition, id.topic, DAMAGED_SUFFIX).await.map_err(failed)?;
        self.forget_files(&dir);
        if aside.is_none() && self.rt.list_dir(&dir).await.is_ok_and(|left| !left.is_empty()) {
            let dir = dir.display();
            return Err(refused(format!(
                "{dir}: the files do not say to which topic they belong. Move the directory away"
            )));
        }
        self.sync_names().await.map_err(failed)?;
        // Not earlier: without its list, a log that lacks a segment would count as whole.
        self.states.forget(id);
        self.journal.release_all(id);
        // This also ends the note that the partition is damaged.
        self.replicas.take(id);
        self.replicas.keep(id, 0);
        self.replicas.note_change();
        self.write_high_watermarks().await;
        self.replicas.replaced.borrow_mut().insert(id);
        // The cleaner may have found the damage.
        self.cleaner.try_again(id);
        match aside {
            Some(aside) => tracing::warn!(
                partition = %name,
                "damaged: all records are fetched again, and what was there is kept in {}",
                aside.display()
            ),
            None => tracing::warn!(partition = %name, "its directory is missing: all records are fetched again"),
        }
        Ok(())
    }

    /// Fails unless there is room for the damaged files in `dir` beside the log that takes their place. Removes older
    /// damaged files that are not needed, if there are too many.
    pub(super) async fn make_room_aside(
        self: &Rc<Self>,
        dir: &Path,
        is_in_sync: impl Fn(&str, i32) -> bool,
    ) -> Result<(), ReadError> {
        let files = self.rt.list_dir(dir).await.unwrap_or_default();
        if files.is_empty() {
            return Ok(());
        }
        let data_dir = &self.options.data_dir;
        let bytes: u64 = files.iter().map(|file| file.len).sum();
        let free = self.rt.free_bytes(data_dir).await.map_err(read_failed)?;
        // A part stays free: on a full disk, all partitions would refuse writes.
        if free / 5 * 4 < bytes {
            return Err(refused(format!(
                "there is no room to fetch the partition again beside the damaged files in {}: make room, or move them \
                 away",
                dir.display()
            )));
        }
        let entries = self.rt.list_dir(data_dir).await.map_err(read_failed)?;
        let kept: Vec<(&str, (&str, i32))> =
            entries.iter().filter_map(|e| Some((&*e.name, parse_directory_aside(&e.name, DAMAGED_SUFFIX)?))).collect();
        if kept.len() < KEPT_MAX {
            return Ok(());
        }
        let Some((name, _)) = kept.iter().find(|(_, (topic, index))| is_in_sync(topic, *index)) else {
            return Err(refused(format!(
                "{} directories in {} have damaged files, and their names end with {DAMAGED_SUFFIX}: remove those that \
                 you do not need",
                kept.len(),
                data_dir.display()
            )));
        };
        let renamed = format!("{}{DELETED_SUFFIX}", name.trim_end_matches(DAMAGED_SUFFIX));
        let target = data_dir.join(renamed);
        self.rt.rename(&data_dir.join(name), &target).await.map_err(read_failed)?;
        self.remove_later(target);
        Ok(())
    }
}

fn refused(message: String) -> ReadError {
    ReadError::new(ErrorCode::KafkaStorageError, message)
}
