//! Writes and uses the *states* of partitions: summaries of their files, in a file beside the journal. A start after a
//! crash reads the states and the journal, but no partition's directory.
//!
//! ```text
//! flush of a partition    batches ─▶ sync ─▶ the state up to there, durable in this file ─▶ the journal frees its copy
//! load after a crash      the state, then the journal's batches after it: no file is opened, read or written
//! ```
//! A load uses a state without a look at the files. So the state must cover everything that the journal has freed, and
//! nothing that is not synced. Two rules ensure this:
//!
//! 1. If a partition has a state, the journal keeps all records after it.
//! 2. Before any other change of the partition's files, a durable note says that they were touched, which ends the
//!    state. Such changes are a direct write, the end of a segment, a truncation, a deletion of segments, compaction,
//!    a load that did not use the state, and the completion of the files when the store is closed.
//!
//! A partition may also have another shard after a start. Then the first shard ends its state at once: it does not see what
//! becomes of the files.
//!
//! A flush that a crash interrupted may leave bytes after the state. They do no harm: the journal has the same bytes,
//! because they were durable there first, and they are written again at the same place. With `durability=written` this
//! is not so, and the partition has no state. A failed sync does no harm either: data after the state is written again,
//! and data before it was synced. Only the index files of the active segment may not be synced. They are written again
//! when the segment is full.
//!
//! But if the log is truncated first, the journal drops batches that such a flush may have left in the files. So the
//! log is flushed before, and then truncated with its files.
//!
//! The journal, snapshots and segment lists tell how far the segments are, too, and may be ahead of the state: after the
//! sync of a flush, a crash may come first, or a full disk may refuse the state. Then the next process writes batches again
//! that these notes count as complete. So each of its writes fills the last block with the beginning of the next batch.
//! Zeros there would replace it until that batch is written. If another crash came then, after the state has ended, a load
//! by the notes would pass over this gap, or refuse the partition.
//!
//! Only the last frame of the file may be torn, and only between two sectors. If a valid frame follows an invalid one, or
//! the last one is within a sector, the file is damaged, and none of its states is used. If a store finds that while it
//! runs, it removes the file, which ends all states.
//!
//! The file has frames in the journal's format ([`coreline_pure::log::journal`]), but it is not a ring: it is compacted when
//! half of it is outdated. A store that opens the file writes its last frame again, because the sync of that one may
//! have failed. A store that was closed in time leaves no file.

use super::load::OnDisk;
use super::states_file::{Ask, LAP, Note, read_states};
use crate::LogStore;
use crate::partition::{Log, Partition};
use crate::segments::file_names::DELETED_FILE_SUFFIX;
use crate::types::{FatalReason, Role};
use bytes::Bytes;
use coreline_io::sync::oneshot;
use coreline_io::{DirContents, File, IoError, IoErrorKind, IoResult, OpenOptions, Runtime, TaskGroup, WriteSyncError};
use coreline_pure::error_code::ErrorCode;
use coreline_pure::ids::{Offset, PartitionId};
use coreline_pure::log::journal::{Entry, FrameBuilder};
use coreline_pure::log::log_config::Durability;
use coreline_pure::log::partition_state::PartitionState;
use coreline_pure::log::segment::{FileKind, parse_file_name};
use futures_util::future::join_all;
use std::rc::Rc;
use std::time::Duration;

/// Limit on requests that are served with one frame. Most requests come from a flush round.
const ASKED_MAX: usize = 256;
/// The file grows by at least this much before it is compacted. Simulated files are small.
const GROWS_BYTES_MIN: u64 = if cfg!(test) { 64 << 10 } else { 4 << 20 };
/// Number of idle partitions whose states are written together, and the pause afterwards.
const NOTED_AT_A_TIME: usize = 256;
const NOTED_PAUSE: Duration = Duration::from_millis(10);
/// Time from a load that did not read the directory to the removal of files that retention had renamed before a crash.
const SWEEP_AFTER: Duration = Duration::from_secs(10);

impl<R: Runtime> LogStore<R> {
    /// Returns the log according to its state. `None` if there is no state, or if the journal does not continue where
    /// the state ends. A state can be used only once.
    pub(crate) fn known_log(self: &Rc<Self>, partition: &Partition) -> Option<OnDisk> {
        let (to, bytes) = self.states.found.borrow_mut().remove(&partition.id)?;
        let known = self.log_of_state(partition, to, &bytes);
        if known.is_none() {
            // The state still proves how far the segments must reach.
            self.contents.was_flushed(partition.id, to);
        }
        known
    }

    /// See [`Self::known_log`]. The encoded state describes the log up to offset `to`.
    fn log_of_state(self: &Rc<Self>, partition: &Partition, to: i64, bytes: &Bytes) -> Option<OnDisk> {
        let config = partition.spec.borrow().config.clone();
        let state = PartitionState::decode(bytes).filter(|_| !config.compacted)?;
        let start = state.log_start;
        if self.contents.with(partition.id, |recovered| recovered.goes_on_from(to)) == Some(false) {
            return None;
        }
        let mut log = Log::from_state(state, to).filter(|log| start <= log.end())?;
        if partition.spec.borrow().role != Role::Alone {
            // The file may have later epochs, from a flush that a crash has interrupted, and their records may be gone.
            // So the next flush writes it again.
            log.files.epochs_outdated();
        }
        self.states.lists.keep_rewrite(partition.id);
        if start > 0 {
            self.sweep_later(partition.id);
        }
        Some(OnDisk { log, start, settle: false, synced: 0, contents: DirContents::default(), producers_to: to })
    }

    /// Returns the largest timestamp of the first batch of a log that is not loaded, if its state shows that it has only
    /// one segment, and never had another one.
    pub(crate) fn known_first_timestamp(&self, id: PartitionId) -> Option<i64> {
        let found = self.states.found.borrow();
        let (_, state) = found.get(&id)?;
        let state = PartitionState::decode(state)?;
        let is_first = state.mark.base == 0 && state.sealed.is_empty() && state.log_start == 0;
        Some(state.mark.first_timestamp).filter(|timestamp| is_first && *timestamp >= 0)
    }

    /// Ends the partition's state. Must be called before its files change in any other way than by a flush from the
    /// journal.
    pub(crate) async fn touch(self: &Rc<Self>, partition: &Rc<Partition>) -> IoResult<()> {
        // A swap holds the segments lock, so only the compaction itself can be here.
        if partition.with(|log| log.is_swapping()) == Some(true) {
            self.segments_are_rewritten(partition).await?;
        }
        if !partition.stated.get() || self.states.closed.get() {
            return Ok(());
        }
        self.ask_states(Ask::Write(vec![Note { partition: partition.clone(), state: None }])).await
    }

    /// Ends the state of a partition before the journal marks it as deleted: if the partition comes back, its files are
    /// different.
    pub(crate) async fn state_ends(self: &Rc<Self>, id: PartitionId) -> IoResult<()> {
        // Once the file is open, it may have a state although it seems to be empty: that of a write that was refused.
        let is_empty = self.states.position.get() == 0 && self.states.file.borrow().is_none();
        if is_empty || self.states.closed.get() {
            return Ok(());
        }
        self.ask_states(Ask::Gone(id)).await
    }

    /// Ends the states of partitions that this shard does not have at its start: they may come back with other files.
    pub(crate) fn end_states_of_strangers(self: &Rc<Self>) {
        let ids: Vec<PartitionId> = self.states.strangers.borrow().iter().copied().collect();
        if ids.is_empty() {
            return;
        }
        let store = self.clone();
        drop(self.rt.spawn(TaskGroup::Background, "end states", async move {
            for some in ids.chunks(ASKED_MAX) {
                let ended = join_all(some.iter().map(|id| store.state_ends(*id))).await;
                if let Some(error) = ended.into_iter().find_map(Result::err) {
                    // If one of them comes back here only after another start, that one would use its state.
                    let _ = store.states_end_without_room(&error).await;
                    return;
                }
            }
        }));
    }

    /// Removes the file, if the disk is too full to note the end of one partition's state. This ends all states until
    /// the next start.
    pub(crate) async fn states_end_without_room(self: &Rc<Self>, error: &IoError) -> Result<(), ErrorCode> {
        if error.kind != IoErrorKind::StorageFull {
            return Err(ErrorCode::KafkaStorageError);
        }
        self.remove_states().await.map_err(|_| ErrorCode::KafkaStorageError)
    }

    /// Does the same as [`Self::touch`] before a flush, but only where it is needed: usually the journal has everything
    /// that a flush writes, durably, and the state stays valid.
    pub(crate) async fn touch_to_flush(self: &Rc<Self>, partition: &Rc<Partition>) -> IoResult<()> {
        let durable = partition.spec.borrow().config.durability == Durability::Durable;
        if durable && partition.with(|log| log.has_unsynced()) == Some(false) {
            return Ok(());
        }
        self.touch(partition).await
    }

    /// Returns true if the journal may let go of a partition's synced records after a flush, which perhaps has `failed`.
    ///
    /// If the disk was full, these records are durable all the same. A load can do without a snapshot of the producers or
    /// index entries that found no room: it goes by older ones, and reads more batches. But the state that is noted first
    /// takes room, too. So this is only worth it if a lap does not need the partition any more then.
    pub(crate) fn may_let_go(&self, partition: &Partition, failed: Option<IoErrorKind>) -> bool {
        let Some(kind) = failed else { return true };
        let synced = partition.with(|log| (log.synced_end(), log.files.has_start()));
        let is_worth_it = synced.is_some_and(|(end, start)| self.journal.can_release(partition.id, end, start));
        kind == IoErrorKind::StorageFull && is_worth_it
    }

    /// Writes the states of partitions, then lets the journal free their synced records. The caller must hold their
    /// segments locks. `note` is false if the partitions were touched and will soon be touched again: then no state is
    /// written.
    ///
    /// If a full disk has no room for the states, the journal keeps the records. But once its writer needs a free file, all
    /// states end instead: without them, a start after a crash takes longer, but appends need not wait until others make
    /// room on the disk.
    pub(crate) async fn release_synced(self: &Rc<Self>, partitions: &[&Rc<Partition>], note: bool) -> IoResult<()> {
        let mut notes = Vec::new();
        for partition in partitions {
            let plain = note && {
                let config = &partition.spec.borrow().config;
                // A partition that is leaving must not get a new state after its state has ended: its files will belong
                // to another shard. What is kept aside must not get one, because it would count for the directory with the
                // topic's name if the partition came back.
                let stays = !partition.leaving.get() && !self.states.closed.get() && !partition.is_kept_aside();
                config.durability == Durability::Durable && !config.compacted && stays
            };
            let producers = self.states.producers.borrow_mut().remove(&partition.id);
            let state = partition.with(|log| {
                let plain = plain && !log.has_unsynced();
                plain.then(|| Some((log.synced_end(), Bytes::from(log.state(producers)?.encode()?)))).flatten()
            });
            let Some(state) = state else { continue };
            if state.is_some() || partition.stated.get() {
                notes.push(Note { partition: Rc::clone(partition), state });
            }
        }
        if !notes.is_empty() && !self.states.closed.get() {
            match self.ask_states(Ask::Write(notes)).await {
                Err(error) if error.kind == IoErrorKind::StorageFull && self.journal.needs_free_file() => {
                    self.remove_states().await?;
                }
                noted => noted?,
            }
        }
        partitions.iter().for_each(|partition| self.free_synced(partition));
        Ok(())
    }

    /// Lets the journal free the synced records of a partition. Its state must cover them, or have ended.
    pub(crate) fn free_synced(&self, partition: &Partition) {
        if let Some((end, start)) = partition.with(|log| (log.synced_end(), log.files.has_start())) {
            self.journal.release(partition.id, end, start);
        }
    }

    /// Writes the states of idle partitions that had a direct write, or whose directory a load has read.
    pub(crate) async fn note_idle(self: &Rc<Self>) {
        let mut ids = self.states.not_noted.take().into_entries().peekable();
        while ids.peek().is_some() {
            let some = ids.by_ref().take(NOTED_AT_A_TIME);
            let partitions: Vec<_> = some.filter_map(|(id, ())| self.partition(id)).collect();
            let idle = |p: &&Rc<Partition>| {
                let taken = p.with(|log| !log.is_held() && log.flushed_end() == log.end() && log.take_segments());
                taken == Some(true)
            };
            let (taken, busy): (Vec<_>, Vec<_>) = partitions.iter().partition(idle);
            busy.iter().filter(|p| !p.is_gone()).for_each(|p| self.states.not_noted(p));
            // After an error, the next flush tries again.
            let _ = self.release_synced(&taken, true).await;
            taken.into_iter().for_each(|partition| self.leave_segments(partition));
            if !self.lifecycle.is_running() {
                return;
            }
            self.rt.sleep(NOTED_PAUSE).await;
        }
        self.write_segment_lists_sometimes().await;
    }

    /// Sends a request to the task that writes the states file, and waits until it is served. Requests that arrive
    /// during a write form the next group.
    async fn ask_states(self: &Rc<Self>, ask: Ask) -> IoResult<()> {
        let (sender, receiver) = oneshot();
        self.states.line.push(ask, sender);
        if self.states.line.may_serve(1) {
            let store = self.clone();
            drop(self.rt.spawn(TaskGroup::Replication, "note states", async move {
                while let Some((asked, senders)) = store.states.line.next_group(ASKED_MAX) {
                    let done = store.serve_states(asked).await;
                    for sender in senders {
                        sender.send(done.as_ref().copied().map_err(again));
                    }
                }
            }));
        }
        let stopped = || IoError::new("note the partitions' states", std::io::Error::other("the store has stopped"));
        receiver.await.unwrap_or_else(|| Err(stopped()))
    }

    async fn serve_states(&self, asked: Vec<Ask>) -> IoResult<()> {
        let (mut notes, mut gone, mut remove) = (Vec::new(), Vec::new(), false);
        for ask in asked {
            match ask {
                Ask::Write(more) => notes.extend(more),
                Ask::Gone(id) => gone.push(id),
                Ask::Remove => remove = true,
            }
        }
        // The removal ends all states, also those that the notes are about. A full disk may have no room for notes.
        if remove { self.remove_file_of_states().await } else { self.write_notes(&notes, &gone).await }
    }

    /// Writes the notes to the file and syncs it. `gone` are partitions that left or were deleted, and whose states
    /// end.
    async fn write_notes(&self, notes: &[Note], gone: &[PartitionId]) -> IoResult<()> {
        let states = &self.states;
        if states.closed.get() {
            return Ok(());
        }
        let failed = |error: IoError, reason| {
            if error.kind != IoErrorKind::StorageFull {
                self.die(reason, &error);
            }
            error
        };
        if states.position.get() > states.compact_len.get() * 2 + GROWS_BYTES_MIN {
            match self.compact_states().await {
                // The disk may still have room for a few notes.
                Err(error) if error.kind == IoErrorKind::StorageFull => {}
                compacted => compacted.map_err(|e| failed(e, FatalReason::JournalWrite))?,
            }
            if states.closed.get() {
                return Ok(());
            }
        }
        states.open_file(&self.rt).await.map_err(|e| failed(e, FatalReason::JournalWrite))?;
        let mut frame = FrameBuilder::default();
        for Note { partition, state } in notes {
            frame.push(&match state {
                Some((to, state)) => {
                    // Set before the write: if the write fails, the state may be in the file nevertheless.
                    partition.stated.set(true);
                    Entry::State { partition: partition.id, to: Offset(*to), state: state.clone() }
                }
                None => Entry::Touched { partition: partition.id },
            });
        }
        gone.iter().for_each(|id| frame.push(&Entry::Touched { partition: *id }));
        let frame = frame.finish(LAP, states.sequence.get()).bytes;
        let file = states.file.take().expect("it was opened");
        let written = file.write_and_sync(states.position.get(), std::slice::from_ref(&frame)).await;
        states.file.replace(Some(file));
        written.map_err(|error| match error {
            WriteSyncError::Write(error) => failed(error, FatalReason::JournalWrite),
            WriteSyncError::Sync(error) => failed(error, FatalReason::JournalSync),
        })?;
        states.position.set(states.position.get() + frame.len() as u64);
        states.sequence.set(states.sequence.get() + 1);
        for Note { partition, state } in notes {
            partition.stated.set(state.is_some());
        }
        Ok(())
    }

    /// Writes the file again, without outdated states. Removes it if it is damaged.
    async fn compact_states(&self) -> IoResult<()> {
        let file = self.rt.open(&self.states.path, OpenOptions::default()).await?;
        let words = match read_states::<R>(&self.rt, &file).await {
            // The last frame must be whole, too: it was synced, and may have ended a state.
            Ok(words) if !words.damaged && words.sequence >= self.states.sequence.get() => words,
            damaged => {
                let why = damaged.err().map_or_else(|| "a frame is not whole".to_owned(), |error| error.to_string());
                let path = self.states.path.display();
                tracing::warn!(%path, why, "damaged: after a crash, the directory of each partition is read instead");
                return self.remove_file_of_states().await;
            }
        };
        let written = self.states.write_anew(&self.rt, words.states, |id| self.partitions.contains(id)).await;
        if written.is_err() {
            // Either the old or the new file may be in place, and the open file may have been replaced.
            self.states.file.take();
            let file = self.rt.open(&self.states.path, OpenOptions::default()).await?;
            let words = read_states::<R>(&self.rt, &file).await.map_err(unreadable)?;
            self.states.position.set(words.position);
            self.states.sequence.set(words.sequence);
        }
        written
    }

    /// Removes the states file. This ends all states, and none is written until the next start.
    pub(crate) async fn remove_states(self: &Rc<Self>) -> IoResult<()> {
        self.ask_states(Ask::Remove).await
    }

    async fn remove_file_of_states(&self) -> IoResult<()> {
        let states = &self.states;
        match self.rt.remove_file(&states.path).await {
            Err(error) if error.kind == IoErrorKind::NotFound => {}
            Err(error) => return Err(error),
            Ok(()) => {
                let dir = states.path.parent().expect("a file in a directory");
                // Without the sync a power loss could bring the file back, and later changes would not end its states.
                self.rt.sync_dir(dir).await.map_err(|e| self.sync_failed(e))?;
            }
        }
        states.closed.set(true);
        Ok(())
    }

    /// Schedules the removal of deleted segments' files. A load that reads the directory removes them itself; a load
    /// from a state does not.
    fn sweep_later(self: &Rc<Self>, id: PartitionId) {
        self.states.unswept.borrow_mut().insert(id);
        if self.states.is_sweeping.replace(true) {
            return;
        }
        let store = self.clone();
        drop(self.rt.spawn(TaskGroup::Background, "sweep", async move {
            while !store.states.unswept.borrow().is_empty() {
                store.rt.sleep(SWEEP_AFTER).await;
                // Once the store has stopped, the directories may belong to new topics.
                if !store.lifecycle.is_running() {
                    return;
                }
                store.sweep_all().await;
            }
            store.states.is_sweeping.set(false);
        }));
    }

    /// Sweeps the scheduled partitions. Those that are loading or leaving, or whose directories cannot be read, stay
    /// for the next round.
    async fn sweep_all(self: &Rc<Self>) {
        let ids: Vec<PartitionId> = self.states.unswept.borrow().iter().copied().collect();
        for id in ids {
            match self.resident(id) {
                None => drop(self.states.unswept.borrow_mut().remove(&id)),
                Some(partition) if !partition.leaving.get() && self.take_segments(&partition).await => {
                    if let Err(error) = self.sweep(&partition).await {
                        tracing::warn!(%error, "files of deleted segments stay until the next check");
                    }
                    self.leave_segments(&partition);
                }
                Some(_) => {}
            }
            self.rt.sleep(Duration::from_millis(1)).await;
        }
    }

    /// Removes files of segments that were deleted before a crash, or were about to be, unless a load has read the
    /// directory since. The caller must hold the segments lock. Must be called before other segments are deleted: if
    /// the log had no segments left, such a file would look like its only one.
    pub(crate) async fn sweep(self: &Rc<Self>, partition: &Rc<Partition>) -> IoResult<()> {
        if !self.states.unswept.borrow().contains(&partition.id) {
            return Ok(());
        }
        let Some(first) = partition.with(|log| log.segments[0].base) else { return Ok(()) };
        let dir = self.dir(partition);
        let entries = self.rt.list_dir(&dir).await?;
        let mut deleted = Vec::new();
        for name in entries.into_iter().map(|entry| entry.name) {
            if !self.lifecycle.is_running() {
                return Ok(());
            }
            if name.ends_with(DELETED_FILE_SUFFIX) {
                deleted.push(dir.join(name));
            } else if parse_file_name(&name)
                .is_some_and(|(base, kind)| base < first && FileKind::SEGMENT.contains(&kind))
            {
                deleted.extend(self.rename_deleted(&dir.join(name)).await);
            }
        }
        self.states.unswept.borrow_mut().remove(&partition.id);
        self.remove_files_after(deleted, Duration::ZERO);
        Ok(())
    }
}

fn unreadable(why: impl ToString) -> IoError {
    IoError::new("read the partitions' states", std::io::Error::other(why.to_string()))
}

/// Copies the error for each request that waits.
fn again(error: &IoError) -> IoError {
    let cause = match error.kind {
        IoErrorKind::StorageFull => std::io::Error::from(std::io::ErrorKind::StorageFull),
        _ => std::io::Error::other(error.to_string()),
    };
    IoError::new("note the partitions' states", cause)
}
