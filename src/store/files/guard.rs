//! The only way to change a file of a partition.
//!
//! After a crash, a load trusts the partition's [state checkpoint](crate::checkpoints::states) without reading its
//! directory. So a change that would make the checkpoint wrong must durably invalidate it first. Other modules know
//! a partition's files only by [`PartitionPath`], and need a [`WriteGuard`] to change them. Its scope says what it allows:
//!
//! | scope | obtained from | the checkpoint | allows |
//! | --- | --- | --- | --- |
//! | [`Invalidated`] | [`PartitionFiles::invalidate`] | is invalid | every change |
//! | [`Flush`] | [`PartitionFiles::prepare_flush`] | stays valid if the journal has the batches durably | appends to segments, and side files |
//! | [`SideFiles`] | [`PartitionFiles::side_files`] | stays valid | files other than the log's segments |
//!
//! Renaming a whole [directory](super::directories) also takes the proof [`Invalidated`].

use crate::checkpoints::states::Invalidated;
use crate::file_names::{DELETED_FILE_SUFFIX, METADATA_FILE, REWRITTEN_FILE};
use crate::files::{PartitionFiles, PartitionPath};
use crate::partition::{Partition, Piece, Segment};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::log::known_gaps::{GAPS_FILE, KnownGaps};
use coreline_formats::log::log_config::Durability;
use coreline_formats::log::segment::{FileKind, parse_file_name};
use coreline_formats::log::{partition_metadata, rewrite_number};
use coreline_io::{File, IoErrorKind, IoResult, OpenOptions};
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// Permission to change the files of one partition, within the scope `S`.
pub(crate) struct WriteGuard<'a, S> {
    files: &'a PartitionFiles,
    partition: &'a Partition,
    scope: S,
}

/// What a [`WriteGuard`] allows.
pub(crate) trait Scope {
    /// True if the segments of the log may be replaced, renamed, truncated or removed.
    const CHANGES_SEGMENTS: bool = false;
}

/// Indexes, producer snapshots, small files, and files that the log does not use.
pub(crate) struct SideFiles;

/// Side files, and appends to segments.
pub(crate) struct Flush;

impl Scope for SideFiles {}

impl Scope for Flush {}

impl Scope for Invalidated {
    const CHANGES_SEGMENTS: bool = true;
}

/// New side files of many partitions, which are written and synced together.
#[derive(Default)]
pub(crate) struct StagedFiles(Vec<(PathBuf, Vec<u8>)>);

impl StagedFiles {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl PartitionFiles {
    /// Invalidates the partition's state checkpoint, which takes no I/O if it has none. If the log is loaded, the caller
    /// must hold its segments lock as long as the guard: a new checkpoint is written only under that lock.
    pub(crate) async fn invalidate<'a>(
        &'a self,
        partition: &'a Rc<Partition>,
    ) -> IoResult<WriteGuard<'a, Invalidated>> {
        // A swap holds the segments lock, so only the compaction itself can be here.
        if partition.with(|log| log.is_swapping()) == Some(true) {
            self.side_files(partition).mark_rewritten().await?;
        }
        let scope = self.states.invalidate(partition).await?;
        Ok(WriteGuard { files: self, partition, scope })
    }

    /// As [`Self::invalidate`], for a change that frees disk space. If the disk is full, invalidates all checkpoints.
    pub(crate) async fn invalidate_to_free_space<'a>(
        &'a self,
        partition: &'a Rc<Partition>,
    ) -> Result<WriteGuard<'a, Invalidated>, ErrorCode> {
        match self.invalidate(partition).await {
            Ok(guard) => Ok(guard),
            Err(error) => {
                Ok(WriteGuard { files: self, partition, scope: self.states.remove_if_disk_full(&error).await? })
            }
        }
    }

    /// Prepares one write of batches. Usually the journal has them durably, and the checkpoint stays valid. Otherwise
    /// this invalidates it.
    pub(crate) async fn prepare_flush<'a>(&'a self, partition: &'a Rc<Partition>) -> IoResult<WriteGuard<'a, Flush>> {
        let durable = partition.spec.borrow().config.durability == Durability::Durable;
        if !durable || partition.with(|log| log.has_unsynced()) != Some(false) {
            self.invalidate(partition).await?;
        }
        Ok(WriteGuard { files: self, partition, scope: Flush })
    }

    /// Returns a guard for changes that leave the partition's checkpoint valid.
    pub(crate) fn side_files<'a>(&'a self, partition: &'a Partition) -> WriteGuard<'a, SideFiles> {
        WriteGuard { files: self, partition, scope: SideFiles }
    }

    /// Creates the staged files and their directories, and makes them durable with one sync of the file system.
    pub(crate) async fn write_staged(&self, StagedFiles(files): StagedFiles) -> IoResult<()> {
        let Some((first, _)) = files.first().cloned() else { return Ok(()) };
        self.common.rt.write_new_files(files).await?;
        self.common.rt.sync_file_system(&first).await
    }
}

impl<S: Scope> WriteGuard<'_, S> {
    /// Returns the real path of a file, after it has asserted that this guard may change it.
    fn check<'p>(&self, PartitionPath(path): &'p PartitionPath) -> &'p Path {
        debug_assert_eq!(path.parent(), Some(&*self.files.dir(self.partition).0), "a file of another partition");
        if S::CHANGES_SEGMENTS {
            let has_checkpoint = self.files.states.is_valid(self.partition);
            assert!(!has_checkpoint, "{}: a state checkpoint was written during a change", path.display());
        } else if let Some((base, FileKind::Log)) = path.file_name().and_then(|name| parse_file_name(name.to_str()?)) {
            let is_used = self.partition.with(|log| log.segments.at(base).is_some_and(Segment::is_on_disk));
            assert_eq!(is_used, Some(false), "{}: the state checkpoint must be invalidated first", path.display());
        }
        path
    }

    /// Returns the partition's directory.
    pub(crate) fn dir(&self) -> PartitionPath {
        self.files.dir(self.partition)
    }

    /// Creates the partition's directory, and makes its name durable.
    pub(crate) async fn create_dir(&self) -> IoResult<()> {
        self.files.common.rt.create_dir_all(&self.dir().0).await?;
        self.files.common.rt.sync_dir(&self.files.common.options.data_dir).await
    }

    /// Returns a file for writing, from the cache of open files. With `create`, creates it if it is missing.
    pub(crate) async fn open(&self, path: &PartitionPath, create: bool) -> IoResult<Rc<File>> {
        self.files.open.get(&self.files.common.rt, self.check(path), create).await
    }

    /// Returns the segment in which a failed write may have left bytes, so that the caller can truncate them. No
    /// checkpoint covers these bytes.
    pub(crate) async fn open_with_surplus(&self, base: i64) -> IoResult<Rc<File>> {
        let surplus = self.partition.with(|log| log.files.surplus()).flatten();
        assert_eq!(surplus.map(|(segment, _)| segment), Some(base), "no write to this segment has failed");
        self.files.open_segment(self.partition, base).await.map(|file| file.0)
    }

    /// Opens the segment that a flush may have extended before a crash, to sync it and to read its size.
    pub(crate) async fn open_unseen(&self, base: i64) -> IoResult<Rc<File>> {
        assert_eq!(self.partition.with(|log| log.unseen_segment()).flatten(), Some(base), "its end is known");
        self.files.open_segment(self.partition, base).await.map(|file| file.0)
    }

    /// Creates an empty file, or empties an existing one. It is not cached.
    pub(crate) async fn create(&self, path: &PartitionPath) -> IoResult<File> {
        let options = OpenOptions { create: true, truncate: true, ..OpenOptions::default() };
        self.files.common.rt.open(self.check(path), options).await
    }

    /// Replaces a file durably. A crash leaves either the old or the new contents.
    pub(crate) async fn write_atomic(&self, path: &PartitionPath, contents: &[u8]) -> IoResult<()> {
        self.files.common.rt.write_file_atomic(self.check(path), contents).await
    }

    /// Adds a new file to those that [`Self::write_staged`] will write.
    pub(crate) fn stage(&self, staged: &mut StagedFiles, path: PartitionPath, contents: Vec<u8>) {
        self.check(&path);
        staged.0.push((path.0, contents));
    }

    pub(crate) async fn set_modified_ms(&self, path: &PartitionPath, modified_ms: i64) -> IoResult<()> {
        self.files.common.rt.set_modified_ms(self.check(path), modified_ms).await
    }

    pub(crate) async fn rename(&self, from: &PartitionPath, to: &PartitionPath) -> IoResult<()> {
        self.files.common.rt.rename(self.check(from), self.check(to)).await
    }

    /// Moves a file from elsewhere into the partition's directory.
    pub(crate) async fn move_in(&self, from: &Path, to: &PartitionPath) -> IoResult<()> {
        self.files.common.rt.rename(from, self.check(to)).await
    }

    pub(crate) async fn remove(&self, path: &PartitionPath) -> IoResult<()> {
        self.files.common.rt.remove_file(self.check(path)).await
    }

    /// Renames a file of a deleted segment; it keeps the new name until its removal. Returns `None` if the file does
    /// not exist, or cannot be renamed: then it is removed at once.
    pub(crate) async fn rename_deleted(&self, path: &PartitionPath) -> Option<PartitionPath> {
        self.files.forget(path);
        let target = deleted_name(path);
        match self.rename(path, &target).await {
            Ok(()) => return Some(target),
            Err(error) if error.kind == IoErrorKind::NotFound => {}
            // A full disk may have no space for the longer name. Nobody would look for the file again, and once all
            // later segments are deleted, too, a load would take it for the rest of the log.
            Err(_) => {
                if let Err(error) = self.remove(path).await {
                    tracing::warn!(%error, "failed to remove a file of a deleted segment");
                    self.files.common.lifecycle.check_device(&error);
                }
            }
        }
        None
    }

    /// Gives the directory a new rewrite number. Must be called before segments are joined or truncated: of older
    /// segment lists, only the first segment can be checked afterwards.
    pub(crate) async fn mark_rewritten(&self) -> IoResult<()> {
        self.write_rewrite_number(self.files.common.rt.next_u64().clamp(1, u64::MAX - 1)).await
    }

    pub(crate) async fn write_rewrite_number(&self, number: u64) -> IoResult<()> {
        let text = rewrite_number::encode(number);
        let written = self.write_atomic(&self.dir().join(REWRITTEN_FILE), text.as_bytes()).await;
        written.map_err(|error| self.files.common.lifecycle.partition_file_failed(error))?;
        self.files.lists.set_rewrite(self.partition.id, number);
        Ok(())
    }

    /// Records that the log may have holes between the segments `bases`, also once the segments `joined` have become one.
    pub(crate) async fn record_gaps(&self, bases: Vec<i64>, joined: Vec<i64>) -> IoResult<()> {
        let gaps = KnownGaps { rewrite: self.files.lists.rewrite_of(self.partition.id), bases, joined };
        let written = self.write_atomic(&self.dir().join(GAPS_FILE), gaps.encode().as_bytes()).await;
        written.map_err(|error| self.files.common.lifecycle.partition_file_failed(error))
    }

    /// Returns the names and contents of the files with which the partition's directory begins.
    pub(crate) fn first_files(&self) -> impl Iterator<Item = (PartitionPath, String)> {
        let topic_id = (self.dir().join(METADATA_FILE), partition_metadata::encode(self.partition.id.topic));
        // Without it, a load would take any hole for one that an earlier release has compacted.
        let is_compacted = self.partition.spec.borrow().config.compacted;
        let no_gaps = is_compacted.then(|| (self.dir().join(GAPS_FILE), KnownGaps::default().encode()));
        [topic_id].into_iter().chain(no_gaps)
    }
}

impl WriteGuard<'_, Flush> {
    /// Returns the segment that `piece` is written to, and creates it if the piece is its first.
    pub(crate) async fn open_for(&self, piece: &Piece) -> IoResult<Rc<File>> {
        let is_journaled = self.partition.with(|log| piece.end <= log.ends().committed.0) == Some(true);
        assert!(
            is_journaled || !self.files.states.is_valid(self.partition),
            "{}: a direct write must invalidate the state checkpoint first",
            self.partition.dir_name()
        );
        let path = self.files.segment_path(self.partition, piece.segment_base, FileKind::Log);
        self.files.open.get(&self.files.common.rt, &path.0, piece.create).await
    }
}

impl WriteGuard<'_, Invalidated> {
    pub(crate) fn proof(&self) -> &Invalidated {
        &self.scope
    }
}

/// `00000000000000000042.log.deleted`
fn deleted_name(path: &PartitionPath) -> PartitionPath {
    let mut name = path.0.as_os_str().to_owned();
    name.push(DELETED_FILE_SUFFIX);
    PartitionPath(name.into())
}
