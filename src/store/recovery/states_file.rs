//! The file with the states of partitions. For when a state is used, see [`super::partition_states`].

use super::frame_reader::{FrameReader, write_again};
use super::listed_segments::SegmentLists;
use super::request_line::Line;
use crate::partition::Partition;
use crate::types::StoreError;
use bytes::Bytes;
use coreline_io::{BLOCK, File, IoErrorKind, IoResult, OpenOptions, Runtime};
use coreline_pure::id_map::IdMap;
use coreline_pure::ids::{Offset, PartitionId};
use coreline_pure::log::journal::{Entry, FRAME_BYTES, FRAME_HEADER_LEN, FileBuilder, FrameHeader, Lap};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::rc::Rc;

pub(crate) const STATES_FILE: &str = "states";
/// The file is not a ring: all frames have the same lap.
pub(super) const LAP: Lap = Lap(1);
/// A crash leaves each sector of a write old or new.
const SECTOR: usize = 512;

/// A note about one partition.
#[derive(Debug)]
pub(super) struct Note {
    pub(super) partition: Rc<Partition>,
    /// The partition's state up to an offset; `None` if its files were touched.
    pub(super) state: Option<(i64, Bytes)>,
}

/// A request to the task that writes the file.
#[derive(Debug)]
pub(super) enum Ask {
    Write(Vec<Note>),
    /// A partition leaves this shard, or is deleted: its state ends.
    Gone(PartitionId),
    /// All states end: the file is removed, and nothing is written any more.
    Remove,
}

/// The states file of a shard, and what it held when the store was opened.
#[derive(Debug)]
pub(crate) struct States<R: Runtime> {
    pub(super) path: PathBuf,
    /// The open file; `None` until something is written.
    pub(super) file: RefCell<Option<R::File>>,
    pub(super) position: Cell<u64>,
    pub(crate) sequence: Cell<u64>,
    /// The length of the current states when the file was last read or compacted.
    pub(super) compact_len: Cell<u64>,
    pub(super) line: Line<Ask, IoResult<()>>,
    /// States from before the start, for partitions that are not loaded yet.
    pub(crate) found: RefCell<IdMap<(i64, Bytes)>>,
    /// Producer state at the ends of flushes that are under way.
    pub(super) producers: RefCell<IdMap<(i64, Vec<u8>)>>,
    /// Partitions that have a state in the file that must not be used: this shard does not have them, or they have
    /// another directory.
    pub(super) strangers: RefCell<BTreeSet<PartitionId>>,
    /// True once the file was removed: nothing is written any more.
    pub(super) closed: Cell<bool>,
    /// Partitions without a state that may get one when they are idle.
    pub(super) not_noted: RefCell<IdMap<()>>,
    /// Partitions that were loaded without a look at their directories, which may contain files of segments that were
    /// deleted before a crash.
    pub(super) unswept: RefCell<BTreeSet<PartitionId>>,
    /// True while a task removes such files.
    pub(super) is_sweeping: Cell<bool>,
    /// The lists of the partitions' segments, which do not depend on the states.
    pub(crate) lists: SegmentLists,
    /// Names of the files with the journal's part of partitions that could not be loaded.
    pub(crate) refused: RefCell<BTreeSet<String>>,
}

impl<R: Runtime> States<R> {
    /// Reads the states after an unclean stop, if the file exists (`is_there`). After a `clean` stop the states are not
    /// valid, and the file is removed.
    pub(crate) async fn open(
        rt: &R,
        dir: &Path,
        is_there: bool,
        clean: bool,
        refused: BTreeSet<String>,
    ) -> Result<Self, StoreError> {
        let path = dir.join(STATES_FILE);
        let states = Self {
            path,
            file: RefCell::default(),
            position: Cell::new(0),
            sequence: Cell::new(0),
            compact_len: Cell::new(0),
            line: Line::default(),
            found: RefCell::default(),
            producers: RefCell::default(),
            strangers: RefCell::default(),
            closed: Cell::new(false),
            not_noted: RefCell::default(),
            unswept: RefCell::default(),
            is_sweeping: Cell::new(false),
            lists: SegmentLists::default(),
            refused: RefCell::new(refused),
        };
        if is_there && clean {
            states.remove(rt).await?;
        } else if is_there {
            states.read_again(rt).await?;
        }
        Ok(states)
    }

    /// Removes the file, because its states must not be used.
    pub(super) async fn remove(&self, rt: &R) -> Result<(), StoreError> {
        rt.remove_file(&self.path).await.map_err(StoreError::io("remove the partitions' states"))?;
        let dir = self.path.parent().expect("a file in a directory");
        rt.sync_dir(dir).await.map_err(StoreError::io("remove the partitions' states"))
    }

    /// Reads the file, and makes the last frame durable, whose sync may have failed. Each frame before it was synced
    /// before the next one was written. Removes the file if it is damaged, or if the device cannot read it.
    pub(super) async fn read_again(&self, rt: &R) -> Result<(), StoreError> {
        let file = rt.open(&self.path, OpenOptions::default()).await;
        let file = file.map_err(StoreError::io("read the partitions' states"))?;
        let read = async {
            let words = read_states::<R>(rt, &file).await?;
            let damaged = words.damaged || was_whole::<R>(&file, words.position).await?;
            Ok::<_, StoreError>(Words { damaged, ..words })
        };
        let why = match read.await {
            Ok(words) if !words.damaged => return self.take_over(rt, &file, words).await,
            Ok(words) => format!("the frame at byte {} is not whole", words.position),
            Err(StoreError::Io { source, .. }) if source.kind == IoErrorKind::Device => source.to_string(),
            Err(error) => return Err(error),
        };
        tracing::warn!(path = %self.path.display(), why, "damaged: the directory of each partition is read instead");
        self.remove(rt).await
    }

    async fn take_over(&self, rt: &R, file: &R::File, words: Words) -> Result<(), StoreError> {
        let Words { states: found, last, position, sequence, .. } = words;
        // Written in place, because this needs no free disk space.
        write_again(rt, file, last, position).await.map_err(StoreError::io("write the partitions' states again"))?;
        // A frame that the crash has torn may be longer than the next one. If it stays, the next start may only take
        // the file for damaged.
        let _ = file.truncate(position).await;
        file.sync_data().await.map_err(StoreError::io("write the partitions' states again"))?;
        tracing::debug!(partitions = found.len(), bytes = position, "states read");
        self.position.set(position);
        self.sequence.set(sequence);
        self.compact_len.set(found.values().map(|(_, state)| state.len() as u64).sum());
        self.found.replace(found);
        Ok(())
    }

    /// Returns true if the file has a state of this partition, even if that state must not be used.
    pub(crate) fn names(&self, id: PartitionId) -> bool {
        self.found.borrow().contains_key(&id) || self.strangers.borrow().contains(&id)
    }

    /// Ignores the states of partitions that this shard does not have, and returns these.
    pub(crate) fn keep_only(&self, is_here: impl Fn(PartitionId) -> bool) -> Vec<PartitionId> {
        let mut found = self.found.borrow_mut();
        let others: Vec<PartitionId> = found.keys().filter(|id| !is_here(*id)).collect();
        others.iter().for_each(|id| drop(found.remove(id)));
        self.strangers.borrow_mut().extend(&others);
        others
    }

    /// Ignores the state of a partition that has another directory than the state describes.
    pub(crate) fn is_elsewhere(&self, id: PartitionId) {
        if self.found.borrow_mut().remove(&id).is_some() {
            self.strangers.borrow_mut().insert(id);
        }
    }

    pub(crate) fn forget(&self, id: PartitionId) {
        self.found.borrow_mut().remove(&id);
        self.producers.borrow_mut().remove(&id);
        self.lists.forget(id);
    }

    /// Remembers a partition that needs a new state: its files have changed or were read by a load, and no flush may
    /// follow.
    pub(crate) fn not_noted(&self, partition: &Partition) {
        if !partition.stated.get() {
            self.not_noted.borrow_mut().insert(partition.id, ());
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

    /// Replaces the file by one with these states, as far as their partitions are still on this shard.
    pub(super) async fn write_anew(
        &self,
        rt: &R,
        states: IdMap<(i64, Bytes)>,
        is_here: impl Fn(PartitionId) -> bool,
    ) -> IoResult<()> {
        let mut file = FileBuilder::new(LAP, usize::try_from(self.position.get()).unwrap_or(0));
        for (partition, (to, state)) in states.into_entries() {
            if is_here(partition) {
                file.push(&Entry::State { partition, to: Offset(to), state });
            }
            rt.yield_if_due().await;
        }
        // Not before the pauses: a stranger that came back in one would keep its state, and nobody would end it.
        self.strangers.borrow_mut().retain(|id| is_here(*id));
        let (bytes, sequence) = file.finish();
        let len = bytes.len() as u64;
        rt.write_large_file_atomic(&self.path, bytes.into()).await?;
        self.file.take();
        self.position.set(len);
        self.sequence.set(sequence);
        self.compact_len.set(len);
        Ok(())
    }

    /// Opens the file. Creates it if it is missing, and makes its name durable.
    pub(super) async fn open_file(&self, rt: &R) -> IoResult<()> {
        if self.file.borrow().is_none() {
            let file = rt.open(&self.path, OpenOptions { create: true, ..OpenOptions::default() }).await?;
            rt.sync_dir(self.path.parent().expect("a file in a directory")).await?;
            self.file.replace(Some(file));
        }
        Ok(())
    }
}

/// The contents of the file.
pub(super) struct Words {
    /// The newest state of each partition, without partitions that were touched after it.
    pub(super) states: IdMap<(i64, Bytes)>,
    /// The position of the last frame.
    pub(super) last: u64,
    /// The position of the next frame.
    pub(super) position: u64,
    /// The number of the next frame.
    pub(super) sequence: u64,
    /// True if a valid frame follows an invalid one: the invalid one may have ended any of the states.
    pub(super) damaged: bool,
}

/// Reads the file.
pub(super) async fn read_states<R: Runtime>(rt: &R, file: &R::File) -> Result<Words, StoreError> {
    let mut reader = FrameReader::<R>::new(file);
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
    let damaged = goes_on::<R>(file, position, sequence).await?;
    Ok(Words { states, last, position, sequence, damaged })
}

/// Returns true if something else than a torn frame begins at `at`: a frame within one sector is there or not. It was
/// durable then, and may have ended a state.
async fn was_whole<R: Runtime>(file: &R::File, at: u64) -> Result<bool, StoreError> {
    let bytes = file.read_at(at, SECTOR).await.map_err(StoreError::io("read the partitions' states"))?;
    let is_longer = |header: FrameHeader| FRAME_HEADER_LEN + header.length as usize > SECTOR;
    let may_be_torn = FrameHeader::parse(&bytes).is_some_and(is_longer);
    Ok(!may_be_torn && bytes.iter().any(|byte| *byte != 0))
}

/// Returns true if there is a valid frame with a later number at `from` or after it. A crash leaves none, because each
/// frame is synced before the next one is written.
async fn goes_on<R: Runtime>(file: &R::File, from: u64, sequence: u64) -> Result<bool, StoreError> {
    let size = file.size().await.map_err(StoreError::io("read the partitions' states"))?;
    let mut at = from;
    while at < size {
        let bytes = file.read_at(at, FRAME_BYTES).await.map_err(StoreError::io("read the partitions' states"))?;
        for block in (0..bytes.len()).step_by(BLOCK) {
            let header = FrameHeader::parse(&bytes[block..]);
            if header.is_none_or(|header| header.lap != LAP || header.sequence <= sequence) {
                continue;
            }
            let mut reader = FrameReader::<R>::at(file, at + block as u64);
            if reader.next(None).await?.is_some() {
                return Ok(true);
            }
        }
        at += FRAME_BYTES as u64;
    }
    Ok(false)
}
