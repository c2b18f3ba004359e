//! Keeps the journal's part of partitions that cannot be loaded.
//!
//! These records cannot go to segments, and the ring of the journal is freed only in order: one such partition would
//! block the appends of all others for ever. So its part moves to a separate file,
//! `journal/refused/<topic id>-<partition>`, with frames in the journal's format. The next successful load adds it to
//! the log. If a replica begins anew instead, the file is kept with the other damaged ones of the partition. If the
//! partition leaves the node and comes back, the file is removed.
//!
//! The file also has the journal's last note of a flush, which may be the only proof that the segments lack records.
//!
//! After a crash, the journal may still have some of what is in the file. That must not replace a damaged file, which
//! gets another name instead. The partition is refused until somebody removes the damaged file.

use super::frame_reader::FrameReader;
use super::journal_contents::Recovered;
use crate::LogStore;
use crate::partition::Partition;
use crate::segments::flush::RETRY_AFTER;
use crate::types::StoreError;
use coreline_io::{File, IoErrorKind, IoResult, OpenOptions, Runtime, TaskGroup};
use coreline_pure::ids::{Offset, PartitionId};
use coreline_pure::log::batch;
use coreline_pure::log::journal::{Entry, FileBuilder, Lap};
use coreline_pure::log::partition_metadata;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// The file is not a ring: all frames have the same lap.
const LAP: Lap = Lap(1);

const DIRECTORY: &str = "refused";
/// The name of such a file among other damaged files of its partition.
const SET_ASIDE: &str = "journal-part";
/// The ending of a file that is damaged itself.
const DAMAGED: &str = ".damaged";

fn file_name(id: PartitionId) -> String {
    format!("{}-{}", partition_metadata::encode_id(id.topic), id.index)
}

/// Lists the files of refused partitions, for all shards. `journal` is the journal directory of any shard.
pub(crate) async fn list_refused<R: Runtime>(rt: &R, journal: &Path) -> Result<BTreeSet<String>, StoreError> {
    match rt.list_dir(&journal.with_file_name(DIRECTORY)).await {
        Ok(entries) => Ok(entries.into_iter().map(|e| e.name).collect()),
        Err(error) if error.kind == IoErrorKind::NotFound => Ok(BTreeSet::new()),
        Err(error) => Err(StoreError::io("list what refused partitions have")(error)),
    }
}

/// Encodes the journal's part of a partition as frames, with the offset up to which it was `flushed`.
fn encode(id: PartitionId, recovered: &Recovered, flushed: Option<i64>) -> Vec<u8> {
    let flushed = flushed.map(|to| Entry::Flushed { partition: id, to: Offset(to), mark: None });
    let start = recovered.log_start.map(|start| Entry::LogStart { partition: id, start: Offset(start) });
    let batches = recovered.batches.iter().map(|(base, _, bytes)| Entry::Batches {
        partition: id,
        base_offset: Offset(*base),
        bytes: bytes.clone(),
    });
    let mut file = FileBuilder::new(LAP, 0);
    flushed.into_iter().chain(start).chain(batches).for_each(|entry| file.push(&entry));
    file.finish().0
}

impl<R: Runtime> LogStore<R> {
    fn refused_dir(&self) -> PathBuf {
        self.options.data_dir.join("journal").join(DIRECTORY)
    }

    pub(super) fn refused_path(&self, id: PartitionId) -> PathBuf {
        self.refused_dir().join(file_name(id))
    }

    /// Moves the journal's part of a partition that cannot be loaded to a separate file. If that fails, the part stays
    /// in the journal.
    pub(crate) async fn keep_refused(&self, partition: &Partition) {
        let id = partition.id;
        let flushed = self.contents.flushed_to(id);
        let Some(bytes) = self.contents.with(id, |recovered| encode(id, recovered, flushed)) else { return };
        let written: IoResult<()> = async {
            self.rt.create_dir_all(&self.refused_dir()).await?;
            self.rt.sync_dir(&self.options.data_dir.join("journal")).await?;
            // Not later: if the write fails, the file may be there nevertheless.
            self.states.refused.borrow_mut().insert(file_name(id));
            self.rt.write_file_atomic(&self.refused_path(id), &bytes).await
        }
        .await;
        match written {
            Ok(()) => {
                self.contents.take(id);
                self.journal.release_all(id);
            }
            Err(error) => {
                tracing::warn!(
                    partition = %partition.dir_name(),
                    %error,
                    "the journal's records of this partition could not be moved to a file: other partitions may have to \
                     wait for room in the journal"
                )
            }
        }
    }

    /// Returns the names of the partition's files.
    fn refused_names(&self, id: PartitionId) -> Vec<String> {
        let refused = self.states.refused.borrow();
        if refused.is_empty() {
            return Vec::new();
        }
        let name = file_name(id);
        [format!("{name}{DAMAGED}"), name].into_iter().filter(|name| refused.contains(name)).collect()
    }

    /// Returns true if there is a file for the partition.
    pub(crate) fn is_refused(&self, id: PartitionId) -> bool {
        !self.refused_names(id).is_empty()
    }

    /// Adds the contents of the partition's file to its part of the journal, for the load that follows. Returns true if
    /// the journal had nothing besides. A damaged file only gets its new name: see [`Self::check_refused`].
    pub(crate) async fn bring_back(&self, id: PartitionId) -> Result<bool, StoreError> {
        if self.refused_names(id).iter().all(|name| name.ends_with(DAMAGED)) {
            return Ok(false);
        }
        let found = match self.read_refused(id).await {
            Err(StoreError::Io { source, .. }) if source.kind == IoErrorKind::Device => None,
            // It could not be written, or the partition was on another shard, which has removed it since the start.
            Err(StoreError::Io { source, .. }) if source.kind == IoErrorKind::NotFound => {
                self.states.refused.borrow_mut().remove(&file_name(id));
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

    /// Reads the partition's file. Returns `None` if it is damaged.
    async fn read_refused(&self, id: PartitionId) -> Result<Option<Recovered>, StoreError> {
        let unreadable = || StoreError::io("read the partition's part of the journal");
        let file = self.rt.open(&self.refused_path(id), OpenOptions::default()).await.map_err(unreadable())?;
        let (mut reader, mut found) = (FrameReader::<R>::new(&file), Recovered::default());
        let (mut sequence, mut end) = (0, 0);
        while let Some((_, entries)) = reader.next(Some((LAP, sequence))).await? {
            sequence += 1;
            // Not after the loop: the reader may be behind a damaged frame then.
            end = reader.position();
            for entry in entries {
                match entry {
                    Entry::LogStart { start, .. } => found.log_start = found.log_start.max(Some(start.0)),
                    Entry::Flushed { to, .. } => self.contents.was_flushed(id, to.0),
                    Entry::Batches { base_offset, bytes, .. } => {
                        let header = batch::parse_header(&bytes).map_err(|e| StoreError::Corrupt(e.to_string()))?;
                        found.batches.push((base_offset.0, header.last_offset().0, bytes));
                    }
                    _ => {}
                }
            }
        }
        let is_whole = end >= file.size().await.map_err(unreadable())?;
        Ok(is_whole.then_some(found))
    }

    async fn rename_damaged(&self, id: PartitionId) -> IoResult<()> {
        let (name, dir) = (file_name(id), self.refused_dir());
        let damaged = format!("{name}{DAMAGED}");
        self.rt.rename(&dir.join(&name), &dir.join(&damaged)).await?;
        self.rt.sync_dir(&dir).await?;
        let mut refused = self.states.refused.borrow_mut();
        refused.remove(&name);
        refused.insert(damaged);
        Ok(())
    }

    /// Fails if the partition has a damaged file: its records may be nowhere else.
    pub(crate) fn check_refused(&self, id: PartitionId) -> Result<(), StoreError> {
        let Some(name) = self.refused_names(id).into_iter().find(|name| name.ends_with(DAMAGED)) else { return Ok(()) };
        Err(StoreError::Corrupt(format!(
            "{}: damaged, and the newest records of the partition were in it. To go on without those that are nowhere \
             else, stop the node and remove the file",
            self.refused_dir().join(name).display()
        )))
    }

    /// As [`Self::remove_refused`], in the background, and again while the disk is full. If the file stayed until all
    /// records have expired, the next start would find no segments, and the log would seem to have lost later records.
    pub(crate) fn remove_refused_later(self: &Rc<Self>, partition: &Rc<Partition>) {
        let (store, partition) = (Rc::clone(self), Rc::clone(partition));
        drop(self.rt.spawn(TaskGroup::Flush, "flush what was refused", async move {
            while store.lifecycle.is_running() && !partition.is_gone() {
                let turn = store.replicas.turn(partition.id).await;
                if store.remove_refused(&partition).await.is_ok() {
                    return;
                }
                drop(turn);
                store.rt.sleep(RETRY_AFTER).await;
            }
        }));
    }

    /// Flushes a loaded partition, then removes its file, if it has one. If it has other replicas, the caller has the
    /// [turn](crate::replicas::state::Turn). Before a truncation this must be done: the next load would
    /// add the removed records again, also in the place of newer ones.
    pub(crate) async fn remove_refused(self: &Rc<Self>, partition: &Rc<Partition>) -> IoResult<()> {
        if !self.is_refused(partition.id) {
            return Ok(());
        }
        self.flush_partition(partition).await?;
        if partition.is_ready() {
            self.forget_refused(partition.id).await;
        }
        Ok(())
    }

    /// Moves the partition's files into a directory, where no load looks for them. Removes them if the directory is
    /// missing.
    pub(crate) async fn set_refused_aside(&self, id: PartitionId, dir: &Path) -> IoResult<()> {
        for name in self.refused_names(id) {
            let path = self.refused_dir().join(&name);
            let ending = if name.ends_with(DAMAGED) { DAMAGED } else { "" };
            match self.rt.rename(&path, &dir.join(format!("{SET_ASIDE}{ending}"))).await {
                Ok(()) => self.rt.sync_dir(dir).await?,
                Err(error) if error.kind == IoErrorKind::NotFound => match self.rt.remove_file(&path).await {
                    Err(error) if error.kind != IoErrorKind::NotFound => return Err(error),
                    _ => {}
                },
                Err(error) => return Err(error),
            }
            self.rt.sync_dir(&self.refused_dir()).await?;
            self.states.refused.borrow_mut().remove(&name);
        }
        Ok(())
    }

    /// Removes the partition's files. Their records are in segments, or do not count any more.
    pub(crate) async fn forget_refused(&self, id: PartitionId) {
        for name in self.refused_names(id) {
            self.states.refused.borrow_mut().remove(&name);
            match self.rt.remove_file(&self.refused_dir().join(name)).await {
                Err(error) if error.kind != IoErrorKind::NotFound => {
                    tracing::warn!(%error, "a file with old records of a partition could not be removed");
                }
                _ => {}
            }
            if let Err(error) = self.rt.sync_dir(&self.refused_dir()).await {
                self.sync_failed(error);
            }
        }
    }
}
