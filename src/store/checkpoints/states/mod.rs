//! State checkpoints, or *states* for short: summaries of the files of partitions, in the file `states` beside the journal.
//! Recovery after a crash reads the states and the journal, but no partition's directory.
//!
//! ```text
//! flush of a partition    batches ─▶ sync ─▶ the state up to there, durable in this file ─▶ the journal frees its copy
//! load after a crash      the state, then the journal's batches after it: no file is opened, and one length is checked
//! ```
//! A load uses a state without reading the files. So the state must cover everything that the journal has freed, and
//! nothing that is not synced. Two rules ensure this:
//!
//! 1. If a partition has a state, the journal keeps all records after it.
//! 2. Before any other change of the partition's files, its state is durably invalidated. The guard in
//!    `files/guard.rs` enforces this. Such changes are a direct write, the sealing of a segment, a truncation, a
//!    deletion of segments, compaction, a load that did not use the state, and the completion of the files when the
//!    store is closed.
//!
//! A partition may also have another shard after a restart. Then the first shard invalidates its state at once: it does
//! not see what becomes of the files.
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
//! The journal, snapshots and segment lists tell how far the segments are, too, and may be ahead of the state: after
//! the sync of a flush, a crash may come first, or a full disk may refuse the state. Then the next process writes
//! batches again that these notes count as complete. So each of its writes fills the last block with the beginning of
//! the next batch. Zeros there would replace it until that batch is written. If another crash came then, after the
//! state was invalidated, a load by the notes would pass over this gap, or refuse the partition.
//!
//! Only the last frame of the file may be torn, and only between two sectors. If a valid frame follows an invalid one,
//! or the last one is within a sector, the file is corrupt, and none of its states is used. If a store finds that while
//! it runs, it removes the file, which invalidates all states.
//!
//! The file has frames in the journal's format ([`coreline_formats::log::journal`]), but it is not a ring: it is compacted when
//! half of it is outdated. A store that opens the file writes its last frame again, because the sync of that one may
//! have failed. A store that was closed in time leaves no file.
//!
//! If a full disk has no space for a new state, the old state remains valid, and the batches after it stay in the
//! journal. When the journal needs to reuse their file, or a truncation waits for the flush, `states` is deleted, and
//! the next startup reads the directories.

pub(crate) mod file;

use crate::checkpoints::states::file::{LAP, Request, STATES_FILE, Update, read_states};
use crate::common::Common;
use crate::partition::Partition;
use crate::request_queue::RequestQueue;
use crate::types::FatalReason;
use bytes::Bytes;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::id_map::IdMap;
use coreline_formats::ids::{Offset, PartitionId};
use coreline_formats::log::journal::{Entry, FrameBuilder};
use coreline_formats::log::log_config::Durability;
use coreline_formats::log::partition_state::PartitionState;
use coreline_io::sync::oneshot;
use coreline_io::{BLOCK, File, IoError, IoErrorKind, IoResult, OpenOptions, TaskGroup, WriteSyncError};
use futures_util::future::join_all;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// Limit on requests that are served with one frame. Most requests come from a flush round.
const REQUESTS_MAX: usize = 256;
/// The file grows by at least this much before it is compacted. Simulated files are small.
const GROWS_BYTES_MIN: u64 = if cfg!(test) { 64 << 10 } else { 4 << 20 };

/// Proof that no usable state checkpoint describes a partition. Only this module can create one.
#[derive(Debug)]
pub(crate) struct Invalidated {
    /// `None` if the file was removed, which invalidates the checkpoints of all partitions.
    partition: Option<PartitionId>,
}

impl Invalidated {
    pub(crate) fn assert_covers(&self, id: PartitionId) {
        assert!(self.partition.is_none_or(|partition| partition == id), "{self:?} is not about partition {id}");
    }
}

/// The state checkpoints of a shard: their file, and what it held at startup.
pub(crate) struct StateCheckpoints {
    common: Rc<Common>,
    path: PathBuf,
    /// The open file; `None` until something is written.
    file: RefCell<Option<File>>,
    position: Cell<u64>,
    sequence: Cell<u64>,
    /// The length of the current states when the file was last read or compacted.
    compact_len: Cell<u64>,
    requests: RequestQueue<Request, IoResult<()>>,
    /// States from before startup, for partitions that are not loaded yet.
    recovered: RefCell<IdMap<(i64, Bytes)>>,
    /// Producer state at the ends of flushes that are under way.
    producers: RefCell<IdMap<(i64, Vec<u8>)>>,
    /// Partitions that have a state in the file that must not be used: this shard does not have them, or they have
    /// another directory.
    unassigned: RefCell<BTreeSet<PartitionId>>,
    /// True once the file was removed: nothing is written any more.
    closed: Cell<bool>,
    /// Partitions without a state that may get one when they are idle.
    needs_checkpoint: RefCell<IdMap<()>>,
}

impl StateCheckpoints {
    pub(crate) fn new(common: &Rc<Common>, journal_dir: &Path) -> Rc<Self> {
        Rc::new(Self {
            common: Rc::clone(common),
            path: journal_dir.join(STATES_FILE),
            file: RefCell::default(),
            position: Cell::default(),
            sequence: Cell::default(),
            compact_len: Cell::default(),
            requests: RequestQueue::default(),
            recovered: RefCell::default(),
            producers: RefCell::default(),
            unassigned: RefCell::default(),
            closed: Cell::default(),
            needs_checkpoint: RefCell::default(),
        })
    }

    /// Returns the largest timestamp of the first batch of a log that is not loaded, if its state shows that it has only
    /// one segment, and never had another one.
    pub(crate) fn known_first_timestamp(&self, id: PartitionId) -> Option<i64> {
        let recovered = self.recovered.borrow();
        let (_, state) = recovered.get(&id)?;
        let state = PartitionState::decode(state)?;
        let is_first = state.mark.base == 0 && state.sealed.is_empty() && state.log_start == 0;
        Some(state.mark.first_timestamp).filter(|timestamp| is_first && *timestamp >= 0)
    }

    /// Durably invalidates the partition's checkpoint. Does no I/O if it has none.
    pub(crate) async fn invalidate(self: &Rc<Self>, partition: &Rc<Partition>) -> IoResult<Invalidated> {
        if self.is_valid(partition) {
            self.request(Request::Write(vec![Update { partition: partition.clone(), state: None }])).await?;
        }
        Ok(Invalidated { partition: Some(partition.id) })
    }

    /// Returns true if a load after a crash may use a checkpoint of the partition instead of its directory.
    pub(crate) fn is_valid(&self, partition: &Partition) -> bool {
        partition.has_checkpoint.get() && !self.closed.get()
    }

    /// Durably invalidates the state of a partition that is deleted or has left this shard.
    pub(crate) async fn invalidate_removed(self: &Rc<Self>, id: PartitionId) -> IoResult<Invalidated> {
        // Once the file is open, it may have a state although it seems to be empty: that of a write that was refused.
        let is_empty = self.position.get() == 0 && self.file.borrow().is_none();
        if !is_empty && !self.closed.get() {
            self.request(Request::Gone(id)).await?;
        }
        Ok(Invalidated { partition: Some(id) })
    }

    /// Invalidates the states of partitions that were not assigned to this shard at startup: they may come back with other
    /// files.
    pub(crate) fn invalidate_unassigned_checkpoints(self: &Rc<Self>) {
        let ids: Vec<PartitionId> = self.unassigned.borrow().iter().copied().collect();
        if ids.is_empty() {
            return;
        }
        let this = self.clone();
        drop(self.common.rt.spawn(TaskGroup::Background, "end states", async move {
            for some in ids.chunks(REQUESTS_MAX) {
                let ended = join_all(some.iter().map(|id| this.invalidate_removed(*id))).await;
                if let Some(error) = ended.into_iter().find_map(Result::err) {
                    // If one of them comes back here only after another startup, that one would use its state.
                    let _ = this.remove_if_disk_full(&error).await;
                    return;
                }
            }
        }));
    }

    /// Removes the file if `error` says that the disk is too full to invalidate one state. This invalidates all states, and
    /// none is written until the next startup.
    pub(crate) async fn remove_if_disk_full(self: &Rc<Self>, error: &IoError) -> Result<Invalidated, ErrorCode> {
        if error.kind != IoErrorKind::StorageFull {
            return Err(ErrorCode::KafkaStorageError);
        }
        self.remove_all().await.map_err(|_| ErrorCode::KafkaStorageError)?;
        Ok(Invalidated { partition: None })
    }

    /// Sends a request to the task that writes the states file, and waits until it is served. Requests that arrive
    /// during a write form the next group.
    async fn request(self: &Rc<Self>, request: Request) -> IoResult<()> {
        let (sender, receiver) = oneshot();
        self.requests.push(request, sender);
        if self.requests.may_serve(1) {
            let this = self.clone();
            drop(self.common.rt.spawn(TaskGroup::Replication, "note states", async move {
                while let Some((requests, senders)) = this.requests.next_group(REQUESTS_MAX) {
                    let done = this.serve(requests).await;
                    for sender in senders {
                        sender.send(done.as_ref().copied().map_err(copy_error));
                    }
                }
            }));
        }
        let stopped = || IoError::new("note the partitions' states", std::io::Error::other("the store has stopped"));
        receiver.await.unwrap_or_else(|| Err(stopped()))
    }

    async fn serve(&self, requests: Vec<Request>) -> IoResult<()> {
        let (mut updates, mut gone, mut remove) = (Vec::new(), Vec::new(), false);
        for request in requests {
            match request {
                Request::Write(more) => updates.extend(more),
                Request::Gone(id) => gone.push(id),
                Request::Remove => remove = true,
            }
        }
        // The removal invalidates all states, also those that the notes are about. A full disk may have no space for
        // notes.
        if remove { self.remove_file().await } else { self.write_updates(&updates, &gone).await }
    }

    /// Writes the updates to the file and syncs it. Also invalidates the states of the partitions that are `gone`.
    async fn write_updates(&self, updates: &[Update], gone: &[PartitionId]) -> IoResult<()> {
        if self.closed.get() {
            return Ok(());
        }
        let failed = |error: IoError, reason| {
            if error.kind != IoErrorKind::StorageFull {
                self.common.lifecycle.die(reason, &error);
            }
            error
        };
        if self.position.get() > self.compact_len.get() * 2 + GROWS_BYTES_MIN {
            match self.compact().await {
                // The disk may still have space for a few notes.
                Err(error) if error.kind == IoErrorKind::StorageFull => {}
                compacted => compacted.map_err(|e| failed(e, FatalReason::JournalWrite))?,
            }
            if self.closed.get() {
                return Ok(());
            }
        }
        self.open_file().await.map_err(|e| failed(e, FatalReason::JournalWrite))?;
        let mut frame = FrameBuilder::default();
        for Update { partition, state } in updates {
            frame.push(&match state {
                Some((to, state)) => {
                    // Set before the write: if the write fails, the state may be in the file nevertheless.
                    partition.has_checkpoint.set(true);
                    Entry::State { partition: partition.id, to: Offset(*to), state: state.clone() }
                }
                None => Entry::Touched { partition: partition.id },
            });
        }
        gone.iter().for_each(|id| frame.push(&Entry::Touched { partition: *id }));
        let frame = frame.finish(LAP, self.sequence.get()).bytes;
        assert!(
            self.position.get().is_multiple_of(BLOCK as u64),
            "a torn frame must not share a block with an earlier one"
        );
        let file = self.file.take().expect("it was opened");
        let written = file.write_and_sync(self.position.get(), std::slice::from_ref(&frame)).await;
        self.file.replace(Some(file));
        written.map_err(|error| match error {
            WriteSyncError::Write(error) => failed(error, FatalReason::JournalWrite),
            WriteSyncError::Sync(error) => failed(error, FatalReason::JournalSync),
        })?;
        self.position.set(self.position.get() + frame.len() as u64);
        self.sequence.set(self.sequence.get() + 1);
        for Update { partition, state } in updates {
            partition.has_checkpoint.set(state.is_some());
        }
        Ok(())
    }

    /// Writes the file again, without outdated states. Removes it if it is corrupt.
    async fn compact(&self) -> IoResult<()> {
        let file = self.common.rt.open(&self.path, OpenOptions::default()).await?;
        let contents = match read_states(&self.common.rt, &file).await {
            // The last frame must be whole, too: it was synced, and may have invalidated a state.
            Ok(contents) if !contents.damaged && contents.sequence >= self.sequence.get() => contents,
            damaged => {
                let why = damaged.err().map_or_else(|| "a frame is invalid".to_owned(), |error| error.to_string());
                let path = self.path.display();
                tracing::warn!(%path, why, "the partition state file is corrupt; crash recovery will read each partition directory instead");
                return self.remove_file().await;
            }
        };
        let written = self.rewrite(contents.states, |id| self.common.partitions.contains(id)).await;
        if written.is_err() {
            // Either the old or the new file may be in place, and the open file may have been replaced.
            self.file.take();
            let file = self.common.rt.open(&self.path, OpenOptions::default()).await?;
            let contents = read_states(&self.common.rt, &file).await.map_err(unreadable)?;
            self.position.set(contents.position);
            self.sequence.set(contents.sequence);
        }
        written
    }

    /// Removes the states file. This invalidates all states, and none is written until the next startup.
    pub(crate) async fn remove_all(self: &Rc<Self>) -> IoResult<()> {
        self.request(Request::Remove).await
    }

    async fn remove_file(&self) -> IoResult<()> {
        match self.common.rt.remove_file(&self.path).await {
            Err(error) if error.kind == IoErrorKind::NotFound => {}
            // The file may be gone nevertheless. Then the next attempt would not sync the directory.
            Err(error) => return Err(self.common.lifecycle.directory_failed(error)),
            Ok(()) => {
                let dir = self.path.parent().expect("a file in a directory");
                // Without the sync a power loss could bring the file back, and later changes would not invalidate its
                // states.
                self.common.rt.sync_dir(dir).await.map_err(|e| self.common.lifecycle.sync_failed(e))?;
            }
        }
        self.closed.set(true);
        Ok(())
    }

    /// Returns true if the file has a state of this partition, even if that state must not be used.
    pub(crate) fn contains(&self, id: PartitionId) -> bool {
        self.recovered.borrow().contains_key(&id) || self.unassigned.borrow().contains(&id)
    }

    /// Ignores the states of partitions that this shard does not have, and returns these.
    pub(crate) fn keep_only(&self, is_here: impl Fn(PartitionId) -> bool) -> Vec<PartitionId> {
        let mut recovered = self.recovered.borrow_mut();
        let others: Vec<PartitionId> = recovered.keys().filter(|id| !is_here(*id)).collect();
        others.iter().for_each(|id| drop(recovered.remove(id)));
        self.unassigned.borrow_mut().extend(&others);
        others
    }

    /// Ignores the state of a partition that has another directory than the state describes.
    pub(crate) fn ignore(&self, id: PartitionId) {
        if self.recovered.borrow_mut().remove(&id).is_some() {
            self.unassigned.borrow_mut().insert(id);
        }
    }

    pub(crate) fn forget(&self, id: PartitionId) {
        self.recovered.borrow_mut().remove(&id);
        self.producers.borrow_mut().remove(&id);
    }

    /// Remembers a partition that needs a new state: its files have changed or were read by a load, and no flush may
    /// follow.
    pub(crate) fn needs_checkpoint(&self, partition: &Partition) {
        if !partition.has_checkpoint.get() {
            self.needs_checkpoint.borrow_mut().insert(partition.id, ());
        }
    }

    /// Remembers producer state for the state that is written when the flush under way has ended. `None` replaces what
    /// an earlier flush that failed has left: the log may have been truncated since.
    pub(crate) fn remember_producers(&self, id: PartitionId, at: Option<(i64, Vec<u8>)>) {
        let mut producers = self.producers.borrow_mut();
        match at {
            Some(at) => producers.insert(id, at),
            None => drop(producers.remove(&id)),
        }
    }

    /// Writes a new checkpoint of each partition that can have one, and invalidates those of the others. With `writes_new`
    /// false, it only invalidates.
    pub(crate) async fn update(self: &Rc<Self>, partitions: &[&Rc<Partition>], writes_new: bool) -> IoResult<()> {
        let mut updates = Vec::new();
        for partition in partitions {
            let is_eligible = writes_new && {
                let config = &partition.spec.borrow().config;
                // A partition that is leaving must not get a new state after its state was invalidated: its files will
                // belong to another shard. What is kept aside must not get one, because it would count for the
                // directory with the topic's name if the partition came back.
                let stays = !partition.leaving.get() && !self.closed.get() && !partition.is_kept_aside();
                config.durability == Durability::Durable && !config.compacted && stays
            };
            let producers = self.producers.borrow_mut().remove(&partition.id);
            let state = partition.with(|log| {
                log.assert_segments_locked();
                let is_eligible = is_eligible && !log.has_unsynced();
                is_eligible.then(|| Some((log.synced_end(), Bytes::from(log.state(producers)?.encode()?)))).flatten()
            });
            let Some(state) = state else { continue };
            if state.is_some() || partition.has_checkpoint.get() {
                updates.push(Update { partition: Rc::clone(partition), state });
            }
        }
        if updates.is_empty() || self.closed.get() {
            return Ok(());
        }
        self.request(Request::Write(updates)).await
    }

    /// Removes and returns the state that the file had of a partition at startup, with the offset that it reaches.
    pub(crate) fn take(&self, id: PartitionId) -> Option<(i64, Bytes)> {
        self.recovered.borrow_mut().remove(&id)
    }

    /// Removes and returns the partitions that need a new checkpoint once they are idle.
    pub(crate) fn take_outdated(&self) -> IdMap<()> {
        self.needs_checkpoint.take()
    }

    /// Returns the offsets that the unused states from startup reach.
    #[cfg(test)]
    pub(crate) fn recovered_ends(&self) -> std::collections::BTreeMap<PartitionId, i64> {
        self.recovered.borrow().entries().map(|(id, (to, _))| (id, *to)).collect()
    }

    /// Returns the number of frames in the file.
    #[cfg(test)]
    pub(crate) fn frames(&self) -> u64 {
        self.sequence.get()
    }
}

fn unreadable(why: impl ToString) -> IoError {
    IoError::new("read the partitions' states", std::io::Error::other(why.to_string()))
}

/// Copies the error for each request that waits.
fn copy_error(error: &IoError) -> IoError {
    let cause = match error.kind {
        IoErrorKind::StorageFull => std::io::Error::from(std::io::ErrorKind::StorageFull),
        _ => std::io::Error::other(error.to_string()),
    };
    IoError::new("note the partitions' states", cause)
}
