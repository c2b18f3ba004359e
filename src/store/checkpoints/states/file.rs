//! The file with the states of partitions. For when a state is used, see [`super`].

use crate::checkpoints::states::StateCheckpoints;
use crate::frame_reader::{FrameReader, write_again};
use crate::partition::Partition;
use crate::types::StoreError;
use bytes::Bytes;
use coreline_formats::id_map::IdMap;
use coreline_formats::ids::{Offset, PartitionId};
use coreline_formats::log::journal::{Entry, FRAME_BYTES, FRAME_HEADER_LEN, FileBuilder, FrameHeader, Lap};
use coreline_io::{BLOCK, File, IoErrorKind, IoResult, OpenOptions, Runtime};
use std::path::Path;
use std::rc::Rc;

pub(crate) const STATES_FILE: &str = "states";
/// The file is not a ring: all frames have the same lap.
pub(super) const LAP: Lap = Lap(1);
/// A crash leaves each sector of a write old or new.
const SECTOR: usize = 512;

/// A note about one partition.
#[derive(Debug)]
pub(super) struct Update {
    pub(super) partition: Rc<Partition>,
    /// The partition's state up to an offset; `None` invalidates it.
    pub(super) state: Option<(i64, Bytes)>,
}

/// A request to the task that writes the file.
#[derive(Debug)]
pub(super) enum Request {
    Write(Vec<Update>),
    /// A partition leaves this shard, or is deleted: its state is invalidated.
    Gone(PartitionId),
    /// All states are invalidated: the file is removed, and nothing is written any more.
    Remove,
}

/// The file as a startup finds it. It is read before the journal, and changed only after that has turned out to be whole.
pub(crate) struct SavedStates(Result<(File, Result<FileContents, StoreError>), StoreError>);

impl SavedStates {
    /// Reads the file in `journal_dir`. Returns `None` if there is none.
    pub(crate) async fn read(rt: &Runtime, journal_dir: &Path) -> Option<Self> {
        let file = match rt.open(&journal_dir.join(STATES_FILE), OpenOptions::default()).await {
            Ok(file) => file,
            Err(error) if error.kind == IoErrorKind::NotFound => return None,
            Err(error) => return Some(Self(Err(StoreError::io("read the partitions' states")(error)))),
        };
        let read = async {
            let contents = read_states(rt, &file).await?;
            let damaged = contents.damaged || is_corrupt_frame(&file, contents.position).await?;
            Ok(FileContents { damaged, ..contents })
        };
        let contents = read.await;
        Some(Self(Ok((file, contents))))
    }

    /// Returns the offset at which the state of a partition ends.
    pub(crate) fn end_of(&self, id: PartitionId) -> Option<i64> {
        let Ok((_, Ok(FileContents { states, damaged: false, .. }))) = &self.0 else { return None };
        states.get(&id).map(|(to, _)| *to)
    }
}

impl StateCheckpoints {
    /// Takes over the file. After a clean shutdown its states are not valid, and it is removed instead.
    pub(crate) async fn recover(&self, saved: SavedStates, is_clean: bool) -> Result<(), StoreError> {
        if is_clean { self.remove().await } else { self.use_unless_corrupt(saved).await }
    }

    /// Removes the file, because its states must not be used.
    async fn remove(&self) -> Result<(), StoreError> {
        self.common.rt.remove_file(&self.path).await.map_err(StoreError::io("remove the partitions' states"))?;
        let dir = self.path.parent().expect("a file in a directory");
        self.common.rt.sync_dir(dir).await.map_err(StoreError::io("remove the partitions' states"))
    }

    /// Makes the last frame durable, whose sync may have failed. Each frame before it was synced
    /// before the next one was written. Removes the file if it is corrupt, or if the device cannot read it.
    async fn use_unless_corrupt(&self, saved: SavedStates) -> Result<(), StoreError> {
        let (file, read) = saved.0?;
        let why = match read {
            Ok(contents) if !contents.damaged => return self.take_over(&file, contents).await,
            Ok(contents) => format!("the frame at byte {} is invalid", contents.position),
            Err(StoreError::Io { source, .. }) if source.kind == IoErrorKind::Device => source.to_string(),
            Err(error) => return Err(error),
        };
        tracing::warn!(path = %self.path.display(), why, "the partition state file is corrupt; reading each partition directory instead");
        self.remove().await
    }

    async fn take_over(&self, file: &File, contents: FileContents) -> Result<(), StoreError> {
        let FileContents { states: recovered, last, position, sequence, .. } = contents;
        // Written in place, because this needs no free disk space.
        write_again(&self.common.rt, file, last, position)
            .await
            .map_err(StoreError::io("write the partitions' states again"))?;
        // A frame that the crash has torn may be longer than the next one. If it stays, the next startup may only take
        // the file for corrupt.
        let _ = file.truncate(position).await;
        file.sync_data().await.map_err(StoreError::io("write the partitions' states again"))?;
        tracing::debug!(partitions = recovered.len(), bytes = position, "states read");
        self.position.set(position);
        self.sequence.set(sequence);
        self.compact_len.set(recovered.values().map(|(_, state)| state.len() as u64).sum());
        self.recovered.replace(recovered);
        Ok(())
    }

    /// Replaces the file by one with these states, as far as their partitions are still on this shard.
    pub(super) async fn rewrite(
        &self,
        states: IdMap<(i64, Bytes)>,
        is_here: impl Fn(PartitionId) -> bool,
    ) -> IoResult<()> {
        let mut file = FileBuilder::new(LAP, usize::try_from(self.position.get()).unwrap_or(0));
        for (partition, (to, state)) in states.into_entries() {
            if is_here(partition) {
                file.push(&Entry::State { partition, to: Offset(to), state });
            }
            self.common.rt.yield_if_due().await;
        }
        // Not before the pauses: an unassigned partition that came back in one would keep its state, and nobody would
        // invalidate it.
        self.unassigned.borrow_mut().retain(|id| is_here(*id));
        let (bytes, sequence) = file.finish();
        let len = bytes.len() as u64;
        self.common.rt.write_large_file_atomic(&self.path, bytes.into()).await?;
        self.file.take();
        self.position.set(len);
        self.sequence.set(sequence);
        self.compact_len.set(len);
        Ok(())
    }

    /// Opens the file. Creates it if it is missing, and makes its name durable.
    pub(super) async fn open_file(&self) -> IoResult<()> {
        if self.file.borrow().is_none() {
            let file = self.common.rt.open(&self.path, OpenOptions { create: true, ..OpenOptions::default() }).await?;
            self.common.rt.sync_dir(self.path.parent().expect("a file in a directory")).await?;
            self.file.replace(Some(file));
        }
        Ok(())
    }
}

/// The contents of the file.
pub(super) struct FileContents {
    /// The newest state of each partition, without partitions whose state was invalidated after it.
    pub(super) states: IdMap<(i64, Bytes)>,
    /// The position of the last frame.
    pub(super) last: u64,
    /// The position of the next frame.
    pub(super) position: u64,
    /// The number of the next frame.
    pub(super) sequence: u64,
    /// True if a valid frame follows an invalid one: the invalid one may have invalidated any of the states.
    pub(super) damaged: bool,
}

/// Reads the file.
pub(super) async fn read_states(rt: &Runtime, file: &File) -> Result<FileContents, StoreError> {
    let mut reader = FrameReader::new(file);
    let (mut sequence, mut last, mut position, mut states) = (0, 0, 0, IdMap::default());
    while let Some((_, entries)) = reader.next(Some((LAP, sequence))).await? {
        sequence += 1;
        last = position;
        // The next frame must directly follow the last valid one. The reader may already be after a torn frame, and a
        // frame written there would never be found. A crash may have cut the padding, hence the rounding.
        position = reader.position().next_multiple_of(BLOCK as u64);
        for entry in entries {
            match entry {
                Entry::State { partition, to, state } => states.insert(partition, (to.0, state)),
                Entry::Touched { partition } => drop(states.remove(&partition)),
                _ => {}
            }
            rt.yield_if_due().await;
        }
    }
    let damaged = has_later_frame(file, position, sequence).await?;
    Ok(FileContents { states, last, position, sequence, damaged })
}

/// Returns true if something else than a torn frame begins at `at`: a frame within one sector is there or not. It was
/// durable then, and may have invalidated a state.
async fn is_corrupt_frame(file: &File, at: u64) -> Result<bool, StoreError> {
    let bytes = file.read_at(at, SECTOR).await.map_err(StoreError::io("read the partitions' states"))?;
    let is_longer = |header: FrameHeader| FRAME_HEADER_LEN + header.length as usize > SECTOR;
    let may_be_torn = FrameHeader::parse(&bytes).is_some_and(is_longer);
    Ok(!may_be_torn && bytes.iter().any(|byte| *byte != 0))
}

/// Returns true if there is a valid frame with a later number at `from` or after it. A crash leaves none, because each
/// frame is synced before the next one is written.
async fn has_later_frame(file: &File, from: u64, sequence: u64) -> Result<bool, StoreError> {
    let size = file.size().await.map_err(StoreError::io("read the partitions' states"))?;
    let mut at = from;
    while at < size {
        let bytes = file.read_at(at, FRAME_BYTES).await.map_err(StoreError::io("read the partitions' states"))?;
        for block in (0..bytes.len()).step_by(BLOCK) {
            let header = FrameHeader::parse(&bytes[block..]);
            if header.is_none_or(|header| header.lap != LAP || header.sequence <= sequence) {
                continue;
            }
            let mut reader = FrameReader::at(file, at + block as u64);
            if reader.next(None).await?.is_some() {
                return Ok(true);
            }
        }
        at += FRAME_BYTES as u64;
    }
    Ok(false)
}
