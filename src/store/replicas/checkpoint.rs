//! Checkpoints of high watermarks. After a start, a replicated log shows no records above its checkpoint until the
//! other replicas have confirmed them: they may have been truncated there meanwhile.
//!
//! ```text
//! journal/high-watermarks/high-watermarks-0003      by shard 3: every 5 s if something has changed, when a high
//!                                                   watermark was lowered, before a replica that has come back
//!                                                   takes records, and when the store is closed
//! ```
//! Each file has frames in the journal's format, and the number of the checkpoint instead of a lap. Each shard reads
//! all files, because a partition may have been on another shard; the newest number counts. Without a checkpoint, the
//! high watermark is the log start.
//!
//! A checkpoint also proves that a replica had the records below the high watermark: a load refuses a log that ends
//! before it. Where they may be lost without a fault (`durability=written`, or a truncation that is about to begin), a
//! `Flushed` entry follows the high watermark, and limits the proof. Older versions ignore that entry.

use super::checkpoint_numbers::CheckpointNumbers;
use super::state::Replicas;
use crate::LogStore;
use crate::partition::Partition;
use crate::types::Role;
use bytes::{Buf, Bytes};
use coreline_io::{BLOCK, IoErrorKind, IoResult, Runtime};
use coreline_pure::id_map::IdMap;
use coreline_pure::ids::{Offset, PartitionId};
use coreline_pure::log::journal::{ENTRY_HEADER_LEN, Entry, FileBuilder, FrameBuilder, Lap, decode_frame};
use coreline_pure::log::log_config::Durability;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

const DIRECTORY: &str = "high-watermarks";
/// The start of a file's name. The number of the shard follows.
const FILE_PREFIX: &str = "high-watermarks-";
/// Time from a change to the checkpoint that has it.
const WRITTEN_AFTER: Duration = Duration::from_secs(5);

/// What a checkpoint says of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Noted {
    high_watermark: i64,
    /// The offset up to which the log is certain to have the records, unless it is certain to have all.
    proof_limit: Option<i64>,
}

impl Noted {
    fn write(self, partition: PartitionId, file: &mut FileBuilder) {
        file.push(&Entry::HighWatermark { partition, offset: Offset(self.high_watermark) });
        if let Some(to) = self.proof_limit {
            file.push(&Entry::Flushed { partition, to: Offset(to), mark: None });
        }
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

/// Decodes a file; `None` if it is damaged.
fn decode(mut file: Bytes) -> Option<(u64, Vec<(PartitionId, Noted)>)> {
    let (mut number, mut sequence, mut found) = (None, 0, Vec::<(PartitionId, Noted)>::new());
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
                    found.push((partition, Noted { high_watermark: offset.0, proof_limit: None }));
                }
                (Entry::Flushed { partition, to, .. }, Some((last, noted))) if *last == partition => {
                    noted.proof_limit = Some(to.0);
                }
                _ => {}
            }
        }
    }
    Some((number?, found))
}

/// Reads the checkpoints of all shards. Ignores files that cannot be read. Later checkpoints get larger `numbers`.
pub(crate) async fn read_checkpoints<R: Runtime>(rt: &R, data_dir: &Path, numbers: &CheckpointNumbers) -> Replicas {
    let dir = data_dir.join("journal").join(DIRECTORY);
    let entries = rt.list_dir(&dir).await.unwrap_or_else(|error| {
        if error.kind != IoErrorKind::NotFound {
            tracing::warn!(%error, "high watermarks cannot be read: consumers see records once the other replicas have confirmed them again");
        }
        Vec::new()
    });
    let (mut newest, mut limits) = (IdMap::<(u64, i64)>::default(), IdMap::default());
    // Ignores an unfinished file that a crash left behind.
    let is_checkpoint =
        |name: &str| name.strip_prefix(FILE_PREFIX).is_some_and(|n| n.bytes().all(|b| b.is_ascii_digit()));
    for entry in entries.iter().filter(|entry| is_checkpoint(&entry.name)) {
        let path = dir.join(&entry.name);
        let file = rt.read_file(&path).await;
        let Some((number, found)) = file.as_ref().ok().and_then(|file| decode(Bytes::copy_from_slice(file))) else {
            let why = file.err().map_or_else(|| "it is damaged".to_owned(), |error| error.to_string());
            tracing::warn!(path = %path.display(), why, "high watermarks cannot be read: consumers see records once the other replicas have confirmed them again");
            continue;
        };
        numbers.continue_after(number);
        for (id, Noted { high_watermark, proof_limit }) in found {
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
    Replicas::new(newest.into_entries().map(|(id, (_, high_watermark))| (id, high_watermark)).collect(), limits)
}

impl<R: Runtime> LogStore<R> {
    pub(crate) fn checkpoints_dir(&self) -> PathBuf {
        self.options.data_dir.join("journal").join(DIRECTORY)
    }

    /// Returns the offset that the log of a replica which is being loaded must reach according to its high watermark.
    pub(crate) fn synced_high_watermark(&self, partition: &Partition) -> Option<i64> {
        let spec = partition.spec.borrow();
        // Checkpoints leave out a sole replica, so an old file of another shard would count for ever.
        let known = self.replicas.known(partition.id).filter(|known| *known < i64::MAX && spec.role != Role::Alone)?;
        match self.replicas.proof_limit(partition.id) {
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
        self.replicas.limit_proof(partition.id, to);
        if partition.with(|log| log.ends().high_watermark.0 > to) == Some(true) {
            self.replicas.note_change();
            // A full disk must not prevent the truncation. At worst, the replica is fetched again after a crash.
            self.write_high_watermarks().await;
        }
    }

    /// Writes checkpoints while high watermarks change, until the store has stopped.
    pub(crate) async fn run_checkpoints(self: Rc<Self>) {
        while self.lifecycle.is_running() {
            let woken = self.replicas.wake.notified();
            if self.replicas.has_changed.get() {
                self.rt.sleep(WRITTEN_AFTER).await;
                self.write_high_watermarks().await;
            } else {
                woken.await;
            }
        }
    }

    /// Writes the high watermarks of this shard's replicated partitions, if any has changed. Returns false if that failed:
    /// the error is logged, and the next checkpoint tries again.
    pub(crate) async fn write_high_watermarks(&self) -> bool {
        let replicas = &self.replicas;
        let _turn = replicas.writing.acquire(1).await;
        // A store that only drains a journal does not have all partitions of the shard.
        let is_partial = self.states.lists.is_partial.get();
        if is_partial || !self.lifecycle.is_running() || !replicas.has_changed.replace(false) {
            return true;
        }
        let number = self.options.checkpoint_numbers.next();
        let bytes = finish(number, self.high_watermarks(number).await);
        let written: IoResult<()> = async {
            let dir = self.checkpoints_dir();
            if !replicas.has_directory.get() {
                self.rt.create_dir_all(&dir).await?;
                self.rt.sync_dir(&self.options.data_dir.join("journal")).await?;
                replicas.has_directory.set(true);
            }
            let path = dir.join(format!("{FILE_PREFIX}{:04}", self.options.shard));
            self.rt.write_large_file_atomic(&path, bytes.into()).await
        }
        .await;
        let had_failed = replicas.has_failed.replace(written.is_err());
        if let Err(error) = written {
            replicas.note_change();
            if !had_failed {
                tracing::warn!(%error, "high watermarks could not be saved: the older ones stay");
            }
        }
        !replicas.has_failed.get()
    }

    async fn high_watermarks(&self, number: u64) -> FileBuilder {
        // With room for the headers and the padding of frames.
        let mut found = FileBuilder::new(Lap(number), self.partitions.len() * (ENTRY_HEADER_LEN + 1) + BLOCK);
        for partition in self.partitions.ids().filter_map(|id| self.resident(id)) {
            if let Some(noted) = self.to_note(&partition) {
                noted.write(partition.id, &mut found);
            }
            self.rt.yield_if_due().await;
        }
        found
    }

    /// Returns what the next checkpoint is to say of a partition.
    fn to_note(&self, partition: &Partition) -> Option<Noted> {
        if partition.spec.borrow().role == Role::Alone {
            return None;
        }
        let is_durable = partition.spec.borrow().config.durability == Durability::Durable;
        let loaded = partition.with(|log| {
            let synced = (!is_durable || log.has_unsynced()).then(|| log.synced_end());
            (log.ends().high_watermark.0, synced)
        });
        let (high_watermark, synced) = loaded.or_else(|| Some((self.replicas.known(partition.id)?, None)))?;
        // Of an unsynced log that is not loaded, nothing is known if an older version has written the checkpoint.
        let unknown = (!is_durable && loaded.is_none()).then_some(0);
        let proof_limit = synced.into_iter().chain(self.replicas.proof_limit(partition.id)).min().or(unknown);
        // Without a high watermark of its own, the log may have grown by the next start.
        (high_watermark < i64::MAX).then_some(Noted { high_watermark, proof_limit })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_pure::ids::PartitionIndex;
    use coreline_pure::log::journal::FRAME_BYTES;
    use proptest::prelude::*;

    fn partition(index: i32) -> PartitionId {
        PartitionId { index: PartitionIndex(index), ..PartitionId::default() }
    }

    /// Returns a high watermark. Odd ones have a limit.
    fn at(high_watermark: i64) -> Noted {
        Noted { high_watermark, proof_limit: (high_watermark % 2 == 1).then_some(high_watermark / 2) }
    }

    fn encode(number: u64, high_watermarks: &[(PartitionId, Noted)]) -> Vec<u8> {
        let mut file = FileBuilder::new(Lap(number), 0);
        high_watermarks.iter().for_each(|(partition, noted)| noted.write(*partition, &mut file));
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
        let many: Vec<(PartitionId, Noted)> = (0..40_000).map(|n| (partition(n), at(i64::from(n) * 3))).collect();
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
