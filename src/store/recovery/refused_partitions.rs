//! Keeps the journal's part of partitions that cannot be loaded.
//!
//! These records cannot go to segments, and the ring of the journal is freed only in order: one such partition would
//! block the appends of all others for ever. So its part moves to a separate file,
//! `journal/refused/<topic id>-<partition>`, with frames in the journal's format. The next successful load adds it to
//! the log. If a replica is reset instead, the file is kept with the other corrupt ones of the partition. If the
//! partition leaves the node and comes back, the file is renamed to `….<random>-stray`, which no load reads.
//!
//! The file also has the journal's last note of a flush, which may be the only proof that the segments lack records.
//!
//! It begins and ends with a `LiveFrom` entry, which earlier releases lack and ignore, so that a truncation shows.
//!
//! After a crash, the journal may still have some of what is in the file. That must not replace a corrupt file, which
//! gets another name instead. The partition is refused until somebody removes the corrupt file.

use crate::common::Common;
use crate::files::PartitionFiles;
use crate::frame_reader::FrameReader;
use crate::partition::Partition;
use crate::recovery::journal_contents::{JournalContents, Keep, Recovered};
use crate::types::StoreError;
use bytes::Bytes;
use coreline_formats::cold::Gather;
use coreline_formats::ids::{Offset, PartitionId};
use coreline_formats::log::journal::{Entry, FileBuilder, Lap};
use coreline_formats::log::partition_metadata;
use coreline_formats::protocol::topic_name::STRAY_SUFFIX;
use coreline_io::{File, IoError, IoErrorKind, IoResult, OpenOptions, Runtime};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// The file is not a ring: all frames have the same lap.
const LAP: Lap = Lap(1);
const DIRECTORY: &str = "refused";
/// The name of such a file among other corrupt files of its partition.
const SET_ASIDE: &str = "journal-part";
/// The ending of a file that is corrupt itself.
const DAMAGED: &str = ".damaged";

/// The first and the last entry.
const BORDER: Entry = Entry::LiveFrom { lap: LAP, frames_before: None };

/// The file of a partition while it is written, under another name.
pub(super) struct NewFile {
    id: PartitionId,
    file: File,
    frames: FileBuilder,
    /// The bytes that are written.
    len: u64,
}

impl NewFile {
    /// Adds a batch that takes the offsets from `base_offset` on.
    pub(super) async fn push(&mut self, base_offset: Offset, bytes: Bytes) -> Result<(), StoreError> {
        self.frames.push(&Entry::Batches { partition: self.id, base_offset, bytes });
        let complete = Bytes::from(self.frames.take_complete());
        if complete.is_empty() {
            return Ok(());
        }
        let at = self.len;
        self.len += complete.len() as u64;
        self.file.write_at(at, &[complete]).await.map_err(unwritable())
    }
}

fn unwritable() -> impl FnOnce(IoError) -> StoreError {
    StoreError::io("write the partition's part of the journal")
}

/// The files with the journal records of partitions that cannot be loaded.
pub(crate) struct RefusedRecords {
    common: Rc<Common>,
    files: Rc<PartitionFiles>,
    contents: Rc<JournalContents>,
    /// The names of the files, of all shards.
    names: RefCell<BTreeSet<String>>,
    /// Partitions whose files are of an earlier replica, and could not be renamed yet.
    earlier: RefCell<BTreeSet<PartitionId>>,
}

impl RefusedRecords {
    pub(crate) fn new(
        common: &Rc<Common>,
        files: &Rc<PartitionFiles>,
        contents: &Rc<JournalContents>,
        names: BTreeSet<String>,
    ) -> Rc<Self> {
        Rc::new(Self {
            common: Rc::clone(common),
            files: Rc::clone(files),
            contents: Rc::clone(contents),
            names: RefCell::new(names),
            earlier: RefCell::default(),
        })
    }

    fn dir(&self) -> PathBuf {
        self.common.options.data_dir.join("journal").join(DIRECTORY)
    }

    pub(super) fn path(&self, id: PartitionId) -> PathBuf {
        self.dir().join(file_name(id))
    }

    fn unfinished_path(&self, id: PartitionId) -> PathBuf {
        self.dir().join(format!("{}.tmp", file_name(id)))
    }

    /// Begins a new file for a partition. It counts once it is [kept](Self::keep).
    pub(super) async fn create(&self, id: PartitionId, log_start: Option<i64>) -> Result<NewFile, StoreError> {
        let created = async {
            self.common.rt.create_dir_all(&self.dir()).await?;
            self.common.rt.sync_dir(&self.common.options.data_dir.join("journal")).await?;
            let options = OpenOptions { create: true, truncate: true, ..OpenOptions::default() };
            self.common.rt.open(&self.unfinished_path(id), options).await
        };
        let file = created.await.inspect_err(|error| self.common.lifecycle.check_device(error)).map_err(unwritable())?;
        let flushed =
            self.contents.flushed_to(id).map(|to| Entry::Flushed { partition: id, to: Offset(to), mark: None });
        let start = log_start.map(|start| Entry::LogStart { partition: id, start: Offset(start) });
        let mut frames = FileBuilder::new(LAP, 0);
        [BORDER].into_iter().chain(flushed).chain(start).for_each(|entry| frames.push(&entry));
        Ok(NewFile { id, file, frames, len: 0 })
    }

    /// Makes a file durable, in the place of the partition's earlier one.
    pub(super) async fn keep(&self, new: NewFile) -> Result<(), StoreError> {
        let NewFile { id, file, mut frames, len } = new;
        frames.push(&BORDER);
        let (rest, _) = frames.finish();
        let kept = async {
            file.write_at(len, &[Bytes::from(rest)]).await?;
            file.sync_data().await?;
            // Not later: if the rename fails, the file may be there nevertheless.
            self.names.borrow_mut().insert(file_name(id));
            self.common.rt.rename(&self.unfinished_path(id), &self.path(id)).await?;
            self.common.rt.sync_dir(&self.dir()).await
        };
        let Err(error) = kept.await else { return Ok(()) };
        self.common.lifecycle.check_device(&error);
        self.discard(id).await;
        Err(unwritable()(error))
    }

    /// Frees the space of a file that could not be completed. One that stays is overwritten by the next attempt.
    pub(super) async fn discard(&self, id: PartitionId) {
        drop(self.common.rt.remove_file(&self.unfinished_path(id)).await);
    }

    /// Returns the names of the partition's files.
    fn names_of(&self, id: PartitionId) -> Vec<String> {
        let refused = self.names.borrow();
        if refused.is_empty() {
            return Vec::new();
        }
        let name = file_name(id);
        [format!("{name}{DAMAGED}"), name].into_iter().filter(|name| refused.contains(name)).collect()
    }

    /// Returns true if there is a file for the partition.
    pub(crate) fn contains(&self, id: PartitionId) -> bool {
        !self.names_of(id).is_empty()
    }

    /// Returns true if the partition has a file that is not known to be corrupt.
    pub(super) fn has_readable_file(&self, id: PartitionId) -> bool {
        self.names.borrow().contains(&file_name(id))
    }

    /// Adds the headers of the batches in the partition's file to its part of the journal, for the load that follows. Returns true if
    /// the journal had nothing besides. A corrupt file only gets its new name: see [`Self::check`].
    pub(super) async fn restore(&self, id: PartitionId) -> Result<bool, StoreError> {
        if !self.has_readable_file(id) {
            return Ok(false);
        }
        let found = match self.read(id).await {
            // A read error may pass, so the next load tries again. But records that are still in the journal cannot stay there.
            Err(StoreError::Io { source, .. })
                if source.kind == IoErrorKind::Device && self.contents.with(id, |_| ()).is_some() =>
            {
                None
            }
            // It could not be written, or the partition was on another shard, which has removed it since startup.
            Err(StoreError::Io { source, .. }) if source.kind == IoErrorKind::NotFound => {
                self.names.borrow_mut().remove(&file_name(id));
                return Ok(false);
            }
            found => found?,
        };
        let Some(mut found) = found else {
            self.rename_damaged(id).await.map_err(StoreError::io("rename a damaged file"))?;
            return Ok(false);
        };
        let journal = self.contents.take(id);
        let is_all = journal.is_none();
        let journal = journal.unwrap_or_default();
        // If a process died right after it had written the file, the journal still contains some of the same batches.
        let end = found.batches.last().map_or(0, |last| last.1 + 1);
        found.batches.extend(journal.batches.into_iter().filter(|batch| batch.0 >= end));
        found.log_start = found.log_start.max(journal.log_start);
        self.contents.put(id, found);
        Ok(is_all)
    }

    /// Reads the partition's file, and keeps only the headers of its batches. Returns `None` if it is corrupt.
    async fn read(&self, id: PartitionId) -> Result<Option<Recovered>, StoreError> {
        let mut found = Recovered::default();
        let add = async |entry: Entry| {
            match entry {
                Entry::LogStart { start, .. } => found.log_start = found.log_start.max(Some(start.0)),
                Entry::Flushed { to, .. } => self.contents.was_flushed(id, to.0),
                Entry::Batches { base_offset, bytes, .. } => {
                    found.add(base_offset.0, &bytes, Keep::Headers).map_err(|e| StoreError::Corrupt(e.to_string()))?;
                }
                _ => {}
            }
            Ok(())
        };
        let is_whole = self.read_entries(id, add).await?;
        Ok(is_whole.then_some(found))
    }

    /// Calls `found` with each entry of the partition's file. Returns false if the file is corrupt or truncated.
    pub(super) async fn read_entries(
        &self,
        id: PartitionId,
        mut found: impl AsyncFnMut(Entry) -> Result<(), StoreError>,
    ) -> Result<bool, StoreError> {
        let unreadable = || StoreError::io("read the partition's part of the journal");
        let file = self.common.rt.open(&self.path(id), OpenOptions::default()).await.map_err(unreadable())?;
        let mut reader = FrameReader::new(&file);
        let (mut sequence, mut end, mut borders) = (0, 0, 0);
        while let Some((_, entries)) = reader.next(Some((LAP, sequence))).await? {
            sequence += 1;
            // Not after the loop: the reader may be behind a corrupt frame then.
            end = reader.position();
            for entry in entries {
                borders += usize::from(matches!(entry, Entry::LiveFrom { .. }));
                found(entry).await?;
            }
        }
        Ok(sequence > 0 && borders != 1 && end >= file.size().await.map_err(unreadable())?)
    }

    async fn rename_damaged(&self, id: PartitionId) -> IoResult<()> {
        let (name, dir) = (file_name(id), self.dir());
        let damaged = format!("{name}{DAMAGED}");
        self.common.rt.rename(&dir.join(&name), &dir.join(&damaged)).await?;
        self.common.rt.sync_dir(&dir).await?;
        let mut refused = self.names.borrow_mut();
        refused.remove(&name);
        refused.insert(damaged);
        Ok(())
    }

    /// Fails if the partition has a corrupt file: its records may be nowhere else.
    pub(super) fn check(&self, id: PartitionId) -> Result<(), StoreError> {
        let Some(name) = self.names_of(id).into_iter().find(|name| name.ends_with(DAMAGED)) else { return Ok(()) };
        Err(StoreError::Corrupt(format!(
            "{}: corrupt, and it held the newest records of the partition. To continue without the records that have \
             no other copy, stop the node and remove the file",
            self.dir().join(name).display()
        )))
    }

    /// Moves the partition's files into its directory, where no load looks for them. Removes them if the directory is
    /// missing.
    pub(crate) async fn move_into(&self, partition: &Partition) -> IoResult<()> {
        let dir = self.files.dir(partition);
        for name in self.names_of(partition.id) {
            let path = self.dir().join(&name);
            let ending = if name.ends_with(DAMAGED) { DAMAGED } else { "" };
            match self.files.side_files(partition).move_in(&path, &dir.join(format!("{SET_ASIDE}{ending}"))).await {
                Ok(()) => self.files.sync_dir(&dir).await?,
                Err(error) if error.kind == IoErrorKind::NotFound => match self.common.rt.remove_file(&path).await {
                    Err(error) if error.kind != IoErrorKind::NotFound => return Err(error),
                    _ => {}
                },
                Err(error) => return Err(error),
            }
            self.common.rt.sync_dir(&self.dir()).await?;
            self.names.borrow_mut().remove(&name);
        }
        Ok(())
    }

    /// Renames the files of an earlier replica, whose records may have no other copy. The new replica must not begin with them, so
    /// on a full disk it cannot be loaded until that has succeeded.
    pub(crate) async fn set_aside(&self, id: PartitionId) {
        if self.contains(id) {
            self.earlier.borrow_mut().insert(id);
            // The load reports the error.
            drop(self.finish_setting_aside(id).await);
        }
    }

    /// Completes [`Self::set_aside`], if that is due. After any error but a full disk, the store has stopped.
    pub(super) async fn finish_setting_aside(&self, id: PartitionId) -> IoResult<()> {
        if !self.earlier.borrow().contains(&id) {
            return Ok(());
        }
        for name in self.names_of(id) {
            let target = self.dir().join(format!("{name}.{:016x}{STRAY_SUFFIX}", self.common.rt.next_u64()));
            match self.common.rt.rename(&self.dir().join(&name), &target).await {
                Ok(()) => tracing::warn!(
                    partition = %id,
                    "the journal records of an earlier replica were moved to {}. Remove that file if the partition \
                     lacks no records",
                    target.display()
                ),
                Err(error) if error.kind == IoErrorKind::NotFound => {}
                Err(error) => return Err(self.common.lifecycle.directory_failed(error)),
            }
            self.common.rt.sync_dir(&self.dir()).await.map_err(|error| self.common.lifecycle.sync_failed(error))?;
            self.names.borrow_mut().remove(&name);
        }
        self.earlier.borrow_mut().remove(&id);
        Ok(())
    }

    /// Removes the partition's files. Their records are in segments, or do not count any more.
    pub(crate) async fn remove(&self, id: PartitionId) {
        if self.earlier.borrow().contains(&id) {
            return self.set_aside(id).await;
        }
        for name in self.names_of(id) {
            self.names.borrow_mut().remove(&name);
            match self.common.rt.remove_file(&self.dir().join(name)).await {
                Err(error) if error.kind != IoErrorKind::NotFound => {
                    tracing::warn!(%error, "failed to remove a file with old records of a partition");
                    self.common.lifecycle.check_device(&error);
                }
                _ => {}
            }
            if let Err(error) = self.common.rt.sync_dir(&self.dir()).await {
                self.common.lifecycle.sync_failed(error);
            }
        }
    }
}

fn file_name(id: PartitionId) -> String {
    format!("{}-{}", partition_metadata::encode_id(id.topic), id.index)
}

/// Lists the files of refused partitions, for all shards. `journal` is the journal directory of any shard.
pub(crate) async fn list_refused(rt: &Runtime, journal: &Path) -> Result<BTreeSet<String>, StoreError> {
    match rt.list_dir(&journal.with_file_name(DIRECTORY)).await {
        Ok(entries) => Ok(entries.into_iter().map(|e| e.name).gather()),
        Err(error) if error.kind == IoErrorKind::NotFound => Ok(BTreeSet::new()),
        Err(error) => Err(StoreError::io("list what refused partitions have")(error)),
    }
}
