//! Checkpoints of high watermarks. After a restart, a replicated log shows no records above its checkpoint until the
//! other replicas have confirmed them: they may have been truncated there meanwhile.
//!
//! ```text
//! journal/high-watermarks/high-watermarks-0003      by shard 3: every 5 s if something has changed, when a high
//!                                                   watermark was lowered, before a replica that has come back
//!                                                   takes records, and when the store is closed
//! ```
//! Each file has frames in the journal's format, and the number of the checkpoint instead of a lap. Each shard uses
//! all files, because a partition may have been on another shard; the newest number counts. Without a checkpoint, the
//! high watermark is the log start.
//!
//! A checkpoint also proves that a replica had the records below the high watermark: a load refuses a log that ends
//! before it. Where they may be lost without a fault (`durability=written`, or a truncation that is about to begin), a
//! `Flushed` entry follows the high watermark, and limits the proof. Older versions ignore that entry.

use crate::common::Common;
use crate::partition::Partition;
use crate::shared::startup_reads::Unclaimed;
use crate::types::{Role, StoreError, StoreOptions};
use bytes::{Buf, Bytes};
use coreline_formats::id_map::IdMap;
use coreline_formats::ids::{Offset, PartitionId};
use coreline_formats::log::journal::{ENTRY_HEADER_LEN, Entry, FileBuilder, FrameBuilder, Lap, decode_frame};
use coreline_formats::log::log_config::Durability;
use coreline_io::sync::{Notify, Semaphore};
use coreline_io::{BLOCK, IoErrorKind, IoResult, Runtime};
use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

const DIRECTORY: &str = "high-watermarks";
/// The start of a file's name. The number of the shard follows.
const FILE_PREFIX: &str = "high-watermarks-";
/// Time from a change to the checkpoint that has it.
const WRITTEN_AFTER: Duration = Duration::from_secs(5);

/// What a checkpoint says of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Checkpoint {
    high_watermark: i64,
    /// The offset up to which the log is certain to have the records, unless it is certain to have all.
    proof_limit: Option<i64>,
}

impl Checkpoint {
    fn write(self, partition: PartitionId, file: &mut FileBuilder) {
        file.push(&Entry::HighWatermark { partition, offset: Offset(self.high_watermark) });
        if let Some(to) = self.proof_limit {
            file.push(&Entry::Flushed { partition, to: Offset(to), mark: None });
        }
    }
}

/// The high watermarks of replicated partitions that are not loaded, and the task that writes the checkpoint of all.
pub(crate) struct HighWatermarks {
    common: Rc<Common>,
    /// What the files said at startup, until all partitions of the shard are assigned.
    saved: RefCell<Option<Unclaimed<SavedHighWatermarks>>>,
    /// High watermarks of partitions that are not loaded; `i64::MAX` if the log was the only one until then.
    unloaded: RefCell<IdMap<i64>>,
    /// Offsets from which on a high watermark does not prove that the log must have the records: they were not synced, or
    /// a truncation is about to remove them. The next load ends the limit.
    proof_limits: RefCell<IdMap<i64>>,
    /// A high watermark has changed since the last checkpoint.
    has_changed: Cell<bool>,
    /// Notified when `has_changed` becomes true, and when the store stops.
    wake: Rc<Notify>,
    /// Held while a checkpoint is written.
    writing: Rc<Semaphore>,
    /// The directory of the checkpoints exists durably.
    has_directory: Cell<bool>,
    /// The last checkpoint could not be written.
    has_failed: Cell<bool>,
}

impl HighWatermarks {
    pub(crate) fn new(common: &Rc<Common>, saved: Arc<SavedHighWatermarks>) -> Rc<Self> {
        Rc::new(Self {
            common: Rc::clone(common),
            saved: RefCell::new(Some(Unclaimed::new(saved))),
            unloaded: RefCell::default(),
            proof_limits: RefCell::default(),
            has_changed: Cell::default(),
            wake: Rc::default(),
            writing: Semaphore::new(1),
            has_directory: Cell::default(),
            has_failed: Cell::default(),
        })
    }

    pub(crate) fn dir(&self) -> PathBuf {
        self.common.options.data_dir.join("journal").join(DIRECTORY)
    }

    /// Returns the offset that the log of a replica which is being loaded must reach according to its high watermark.
    pub(crate) fn synced_high_watermark(&self, partition: &Partition) -> Option<i64> {
        let spec = partition.spec.borrow();
        // Checkpoints leave out a sole replica, so an old file of another shard would count for ever.
        let known = self.known(partition.id).filter(|known| *known < i64::MAX && spec.role != Role::Alone)?;
        match self.proof_limit(partition.id) {
            Some(limit) => Some(known.min(limit)),
            // Older versions write no limit for unsynced logs.
            None => (spec.config.durability == Durability::Durable).then_some(known),
        }
    }

    /// Must be called before the records from `to` on are removed from the files of a loaded log. If they are below the
    /// high watermark, a load after a crash would otherwise take the shorter log for corrupt.
    pub(crate) async fn expect_shorter_log(&self, partition: &Partition, to: i64) {
        if partition.spec.borrow().role == Role::Alone {
            return;
        }
        self.limit_proof(partition.id, to);
        if partition.with(|log| log.ends().high_watermark.0 > to) == Some(true) {
            self.note_change();
            // A full disk must not prevent the truncation. At worst, the replica is fetched again after a crash.
            self.write().await;
        }
    }

    /// Writes checkpoints while high watermarks change, until the store has stopped.
    pub(crate) async fn run(self: Rc<Self>) {
        while self.common.lifecycle.is_running() {
            let woken = self.wake.notified();
            if self.has_changed.get() {
                self.common.rt.sleep(WRITTEN_AFTER).await;
                self.write().await;
            } else {
                woken.await;
            }
        }
    }

    /// Writes the high watermarks of this shard's replicated partitions, if any has changed. Returns false if that failed:
    /// the error is logged, and the next checkpoint tries again.
    pub(crate) async fn write(&self) -> bool {
        let _turn = self.writing.acquire(1).await;
        if self.common.lifecycle.is_draining()
            || !self.common.lifecycle.is_running()
            || !self.has_changed.replace(false)
        {
            return true;
        }
        let number = self.common.options.checkpoint_numbers.next();
        let bytes = finish(number, self.encode(number).await);
        let written: IoResult<()> = async {
            let dir = self.dir();
            if !self.has_directory.get() {
                self.common.rt.create_dir_all(&dir).await?;
                self.common.rt.sync_dir(&self.common.options.data_dir.join("journal")).await?;
                self.has_directory.set(true);
            }
            let path = dir.join(format!("{FILE_PREFIX}{:04}", self.common.options.shard));
            self.common.rt.write_large_file_atomic(&path, bytes.into()).await
        }
        .await;
        let had_failed = self.has_failed.replace(written.is_err());
        if let Err(error) = written {
            self.common.lifecycle.check_device(&error);
            self.note_change();
            if !had_failed {
                tracing::warn!(%error, "failed to write the high watermark checkpoint; the previous one remains in use");
            }
        }
        !self.has_failed.get()
    }

    async fn encode(&self, number: u64) -> FileBuilder {
        // With space for the headers and the padding of frames.
        let mut found = FileBuilder::new(Lap(number), self.common.partitions.len() * (ENTRY_HEADER_LEN + 1) + BLOCK);
        for partition in self.common.partitions.ids().filter_map(|id| self.common.partitions.get(id)) {
            if let Some(checkpoint) = self.entry_of(&partition) {
                checkpoint.write(partition.id, &mut found);
            }
            self.common.rt.yield_if_due().await;
        }
        found
    }

    /// Returns what the next checkpoint is to say of a partition.
    fn entry_of(&self, partition: &Partition) -> Option<Checkpoint> {
        if partition.spec.borrow().role == Role::Alone {
            return None;
        }
        let is_durable = partition.spec.borrow().config.durability == Durability::Durable;
        let loaded = partition.with(|log| {
            let synced = (!is_durable || log.has_unsynced()).then(|| log.synced_end());
            (log.ends().high_watermark.0, synced)
        });
        let (high_watermark, synced) = loaded.or_else(|| Some((self.known(partition.id)?, None)))?;
        // Of an unsynced log that is not loaded, nothing is known if an older version has written the checkpoint.
        let unknown = (!is_durable && loaded.is_none()).then_some(0);
        let proof_limit = synced.into_iter().chain(self.proof_limit(partition.id)).min().or(unknown);
        // Without a high watermark of its own, the log may have grown by the next startup.
        (high_watermark < i64::MAX).then_some(Checkpoint { high_watermark, proof_limit })
    }

    /// Returns the offset below which the records of a partition that is being loaded are committed on all in-sync
    /// replicas. A transaction counts as open until the high watermark has passed its marker.
    pub(crate) fn committed_before(&self, partition: &Partition) -> Offset {
        let is_alone = partition.spec.borrow().role == Role::Alone;
        Offset(if is_alone { i64::MAX } else { self.known(partition.id).unwrap_or(0) })
    }

    /// Copies what the files said of a partition, before its entries are first read or changed.
    fn claim(&self, id: PartitionId) {
        let mut saved = self.saved.borrow_mut();
        let Some(saved) = saved.as_mut().and_then(|saved| saved.claim(id)) else { return };
        for (from, to) in [(&saved.high_watermarks, &self.unloaded), (&saved.proof_limits, &self.proof_limits)] {
            from.get(&id).into_iter().for_each(|offset| to.borrow_mut().insert(id, *offset));
        }
    }

    /// Returns the high watermark of a partition that is not loaded, if it is known.
    pub(crate) fn known(&self, id: PartitionId) -> Option<i64> {
        self.claim(id);
        self.unloaded.borrow().get(&id).copied()
    }

    /// Returns the offset from which on the high watermark of a partition proves nothing, if there is one.
    fn proof_limit(&self, id: PartitionId) -> Option<i64> {
        self.claim(id);
        self.proof_limits.borrow().get(&id).copied()
    }

    fn limit_proof(&self, id: PartitionId, to: i64) {
        self.claim(id);
        self.proof_limits.borrow_mut().insert(id, to);
    }

    /// Returns what is known of a partition that has been loaded or deleted, and forgets it.
    pub(crate) fn take(&self, id: PartitionId) -> Option<i64> {
        self.claim(id);
        self.proof_limits.borrow_mut().remove(&id);
        self.unloaded.borrow_mut().remove(&id)
    }

    /// Remembers the high watermark of a partition that is not loaded any more.
    pub(crate) fn keep(&self, id: PartitionId, high_watermark: i64) {
        self.claim(id);
        self.unloaded.borrow_mut().insert(id, high_watermark);
    }

    /// Forgets the partitions that this shard does not have.
    pub(crate) fn keep_only(&self, is_here: impl Fn(PartitionId) -> bool) {
        self.common.partitions.ids().for_each(|id| self.claim(id));
        self.saved.take();
        self.unloaded.borrow_mut().retain(|id, _| is_here(id));
        self.proof_limits.borrow_mut().retain(|id, _| is_here(id));
    }

    /// Records that a high watermark has changed, or counts no more. The next checkpoint is written accordingly.
    pub(crate) fn note_change(&self) {
        if !self.has_changed.replace(true) {
            self.wake.notify_all();
        }
    }

    /// Returns the notification that [`Self::run`] waits for.
    pub(crate) fn wakeup(&self) -> Rc<Notify> {
        Rc::clone(&self.wake)
    }
}

/// Returns the file of the checkpoint with this number.
fn finish(number: u64, high_watermarks: FileBuilder) -> Vec<u8> {
    let (mut bytes, frames) = high_watermarks.finish();
    if frames == 0 {
        // The number counts even so.
        bytes.extend_from_slice(&FrameBuilder::default().finish(Lap(number), 0).bytes);
    }
    bytes
}

/// Decodes a file; `None` if it is corrupt.
fn decode(mut file: Bytes) -> Option<(u64, Vec<(PartitionId, Checkpoint)>)> {
    let (mut number, mut sequence, mut found) = (None, 0, Vec::<(PartitionId, Checkpoint)>::new());
    while !file.is_empty() {
        let (header, entries) = decode_frame(&file)?;
        if *number.get_or_insert(header.lap.0) != header.lap.0 || header.sequence != sequence {
            return None;
        }
        sequence += 1;
        file.advance(header.encoded_len().min(file.len()));
        for entry in entries {
            match (entry, found.last_mut()) {
                (Entry::HighWatermark { partition, offset }, _) => {
                    found.push((partition, Checkpoint { high_watermark: offset.0, proof_limit: None }));
                }
                (Entry::Flushed { partition, to, .. }, Some((last, checkpoint))) if *last == partition => {
                    checkpoint.proof_limit = Some(to.0);
                }
                _ => {}
            }
        }
    }
    Some((number?, found))
}

/// What the checkpoint files said at startup.
#[derive(Debug)]
pub(crate) struct SavedHighWatermarks {
    high_watermarks: IdMap<i64>,
    proof_limits: IdMap<i64>,
    /// The largest number of a checkpoint.
    last_number: u64,
}

#[cfg(test)]
impl SavedHighWatermarks {
    pub(crate) fn of(&self, id: PartitionId) -> Option<i64> {
        self.high_watermarks.get(&id).copied()
    }
}

/// Returns the checkpoints of all shards, which the stores of a node read once for all of them.
pub(crate) async fn saved_checkpoints(
    rt: &Runtime,
    options: &StoreOptions,
) -> Result<Arc<SavedHighWatermarks>, StoreError> {
    let dir = options.data_dir.join("journal").join(DIRECTORY);
    let read = async { read_checkpoints(rt, &options.data_dir).await.ok().map(Arc::new) };
    let saved = match &*options.startup_reads.get(rt, (&dir, options.shard), read).await {
        Some(saved) => Arc::clone(saved),
        // An error cannot be shared, and may have passed.
        None => {
            let context = "read the high watermark checkpoints (remove a file that stays unreadable)";
            Arc::new(read_checkpoints(rt, &options.data_dir).await.map_err(StoreError::io(context))?)
        }
    };
    options.checkpoint_numbers.continue_after(saved.last_number);
    Ok(saved)
}

/// Reads the checkpoints of all shards. Ignores corrupt files, but not errors that may pass: without its high watermark, a follower
/// would truncate committed records and keep no copy.
pub(crate) async fn read_checkpoints(rt: &Runtime, data_dir: &Path) -> IoResult<SavedHighWatermarks> {
    let dir = data_dir.join("journal").join(DIRECTORY);
    let entries = match rt.list_dir(&dir).await {
        Err(error) if error.kind == IoErrorKind::NotFound => Vec::new(),
        entries => entries?,
    };
    let (mut newest, mut limits) = (IdMap::<(u64, i64)>::default(), IdMap::default());
    let mut last_number = 0;
    // Ignores an unfinished file that a crash left behind.
    let is_checkpoint =
        |name: &str| name.strip_prefix(FILE_PREFIX).is_some_and(|n| n.bytes().all(|b| b.is_ascii_digit()));
    for entry in entries.iter().filter(|entry| is_checkpoint(&entry.name)) {
        let path = dir.join(&entry.name);
        let file = rt.read_file(&path).await?;
        let Some((number, found)) = decode(Bytes::copy_from_slice(&file)) else {
            tracing::warn!(path = %path.display(), why = "it is corrupt", "failed to read the high watermark checkpoint; consumers will see records once the other replicas have confirmed them again");
            continue;
        };
        last_number = last_number.max(number);
        for (id, Checkpoint { high_watermark, proof_limit }) in found {
            let known = newest.get_or_insert_with(id, || (number, high_watermark));
            if known.0 <= number {
                *known = (number, high_watermark);
                match proof_limit {
                    Some(limit) => limits.insert(id, limit),
                    None => drop(limits.remove(&id)),
                }
            }
        }
    }
    let high_watermarks = newest.into_entries().map(|(id, (_, high_watermark))| (id, high_watermark)).collect();
    Ok(SavedHighWatermarks { high_watermarks, proof_limits: limits, last_number })
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::PartitionIndex;
    use coreline_formats::log::journal::FRAME_BYTES;
    use proptest::prelude::*;

    fn partition(index: i32) -> PartitionId {
        PartitionId { index: PartitionIndex(index), ..PartitionId::default() }
    }

    /// Returns a high watermark. Odd ones have a limit.
    fn at(high_watermark: i64) -> Checkpoint {
        Checkpoint { high_watermark, proof_limit: (high_watermark % 2 == 1).then_some(high_watermark / 2) }
    }

    fn encode(number: u64, high_watermarks: &[(PartitionId, Checkpoint)]) -> Vec<u8> {
        let mut file = FileBuilder::new(Lap(number), 0);
        high_watermarks.iter().for_each(|(partition, checkpoint)| checkpoint.write(*partition, &mut file));
        finish(number, file)
    }

    #[test]
    fn damage_is_found() {
        let two = [(partition(3), at(7)), (partition(4), at(1 << 40))];
        let file = encode(12, &two);
        assert_eq!(decode(file.clone().into()), Some((12, two.to_vec())));
        assert_eq!(decode(encode(1, &[]).into()), Some((1, Vec::new())));
        assert_eq!(decode(Bytes::new()), None);
        for byte in 0..150 {
            let mut damaged = file.clone();
            damaged[byte] ^= 1;
            // The padding is not checked.
            assert!(decode(damaged.into()).is_none_or(|found| found == (12, two.to_vec())), "byte {byte}");
        }
        assert_eq!(decode([file, encode(13, &two)].concat().into()), None, "frames of two checkpoints");
    }

    #[test]
    fn many_partitions_take_several_frames() {
        let many: Vec<(PartitionId, Checkpoint)> = (0..40_000).map(|n| (partition(n), at(i64::from(n) * 3))).collect();
        let file = encode(5, &many);
        assert!(file.len() > FRAME_BYTES);
        assert_eq!(decode(file.into()), Some((5, many)));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            decode(Bytes::copy_from_slice(&bytes));
            let mut file = encode(1, &[(partition(0), at(5))]);
            file[32..32 + bytes.len()].copy_from_slice(&bytes);
            decode(file.into());
        }
    }
}
