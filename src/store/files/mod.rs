//! The files in the directories of partitions.
//!
//! | module | purpose |
//! | --- | --- |
//! | `guard` | the only way to change a file of a partition |
//! | `scan` | reads the batches of a segment |
//! | `swap` | the steps that replace segments with a compacted one |
//! | `cleaner_checkpoint` | how far a log is compacted |
//! | `shared_io` | reads of directories and syncs that many loads share |
//! | `directories` | renames and removes whole directories |
//! | `open_files`, `index_cache` | caches of open files and of the indexes of sealed segments |

mod cleaner_checkpoint;
pub(crate) mod directories;
pub(crate) mod guard;
mod index_cache;
mod open_files;
pub(crate) mod scan;
pub(crate) mod shared_io;
mod shrinking;
pub(crate) mod swap;

use crate::checkpoints::segment_lists::SegmentLists;
use crate::checkpoints::states::StateCheckpoints;
use crate::common::Common;
use crate::file_names::{DELETED_FILE_SUFFIX, LOG_START_FILE, REWRITTEN_FILE};
use crate::files::index_cache::IndexCache;
use crate::files::open_files::FileCache;
use crate::files::shared_io::SharedIo;
use crate::partition::Partition;
use crate::types::StoreError;
use bytes::Bytes;
use coreline_formats::log::known_gaps::{GAPS_FILE, KnownGaps};
use coreline_formats::log::segment::{FileKind, file_name};
use coreline_formats::log::{log_start, rewrite_number};
use coreline_io::{DirContents, DirEntry, File, IoError, IoErrorKind, IoResult};
use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// Maximum bytes of cached indexes.
const INDEX_CACHE_BYTES: usize = 16 << 20;

/// The path of a partition's directory, or of a file in it. It cannot be passed to the runtime: [`PartitionFiles`] reads
/// from it, and only a [`WriteGuard`](guard::WriteGuard) changes what is there.
#[derive(Clone, Debug)]
pub(crate) struct PartitionPath(PathBuf);

impl PartitionPath {
    pub(crate) fn join(&self, name: impl AsRef<Path>) -> Self {
        Self(self.0.join(name))
    }

    pub(crate) fn display(&self) -> std::path::Display<'_> {
        self.0.display()
    }

    /// Adds this path to an error.
    pub(crate) fn annotate(&self, error: IoError) -> IoError {
        error.on(&self.0)
    }
}

/// An open file of a partition that cannot be changed through this handle. The methods are those of [`File`].
#[derive(Clone)]
pub(crate) struct ReadOnlyFile(Rc<File>);

impl ReadOnlyFile {
    pub(crate) fn read_at(&self, offset: u64, len: usize) -> impl Future<Output = IoResult<Bytes>> {
        self.0.read_at(offset, len)
    }

    pub(crate) fn read_large_at(&self, offset: u64, len: usize, step: usize) -> impl Future<Output = IoResult<Bytes>> {
        self.0.read_large_at(offset, len, step)
    }

    pub(crate) fn size(&self) -> impl Future<Output = IoResult<u64>> {
        self.0.size()
    }

    pub(crate) fn sync_data(&self) -> impl Future<Output = IoResult<()>> {
        self.0.sync_data()
    }
}

/// Access to the files of all partitions of a shard, with caches of open files and of indexes.
pub(crate) struct PartitionFiles {
    common: Rc<Common>,
    lists: Rc<SegmentLists>,
    states: Rc<StateCheckpoints>,
    open: FileCache,
    index_cache: RefCell<IndexCache>,
    shared_io: SharedIo,
}

impl PartitionFiles {
    pub(crate) fn new(common: &Rc<Common>, lists: &Rc<SegmentLists>, states: &Rc<StateCheckpoints>) -> Rc<Self> {
        Rc::new(Self {
            common: Rc::clone(common),
            lists: Rc::clone(lists),
            states: Rc::clone(states),
            open: FileCache::new(common.options.open_files_max),
            index_cache: RefCell::new(IndexCache::new(INDEX_CACHE_BYTES)),
            shared_io: SharedIo::default(),
        })
    }

    /// Returns the file at `path`, and opens it if necessary.
    pub(crate) async fn open(&self, path: &PartitionPath) -> IoResult<ReadOnlyFile> {
        self.open.get(&self.common.rt, &path.0, false).await.map(ReadOnlyFile)
    }

    /// Reads a whole file.
    pub(crate) async fn read(&self, path: &PartitionPath) -> IoResult<Vec<u8>> {
        self.common.rt.read_file(&path.0).await
    }

    pub(crate) async fn list(&self, dir: &PartitionPath) -> IoResult<Vec<DirEntry>> {
        self.common.rt.list_dir(&dir.0).await
    }

    pub(crate) async fn modified_ms(&self, path: &PartitionPath) -> IoResult<i64> {
        self.common.rt.modified_ms(&path.0).await
    }

    pub(crate) async fn sync_dir(&self, dir: &PartitionPath) -> IoResult<()> {
        self.common.rt.sync_dir(&dir.0).await
    }

    /// Syncs the file system that has the file at `path`.
    pub(crate) async fn sync_file_system(&self, path: &PartitionPath) -> IoResult<()> {
        self.common.rt.sync_file_system(&path.0).await
    }

    /// Removes a file that no longer belongs to its partition: a guard has renamed it for its deletion.
    pub(crate) async fn remove_deleted(&self, PartitionPath(path): &PartitionPath) -> IoResult<()> {
        assert!(path.to_string_lossy().ends_with(DELETED_FILE_SUFFIX), "{} is in use", path.display());
        shrinking::shrink(&self.common.rt, &self.common.options, path).await;
        self.common.rt.remove_file(path).await
    }

    pub(crate) fn index(&self, PartitionPath(path): &PartitionPath) -> Option<Bytes> {
        self.index_cache.borrow_mut().get(path)
    }

    pub(crate) fn keep_index(&self, PartitionPath(path): PartitionPath, index: Bytes) {
        self.index_cache.borrow_mut().put(path, index);
    }

    /// Removes a file from both caches. Call this before and after the file is renamed, removed or replaced.
    pub(crate) fn forget(&self, PartitionPath(path): &PartitionPath) {
        self.open.forget(path);
        self.index_cache.borrow_mut().forget(path);
    }

    /// Removes all files below `dir` from both caches: a new topic must not write to the files of a deleted one with
    /// the same name.
    pub(crate) fn forget_dir(&self, PartitionPath(dir): &PartitionPath) {
        self.open.forget_dir(dir);
        self.index_cache.borrow_mut().forget_dir(dir);
    }

    /// Returns the number of open files in the cache.
    pub(crate) fn open_len(&self) -> usize {
        self.open.len()
    }

    /// Returns the contents of a file in a partition's directory. Reads the file only if it was not read together with
    /// the directory.
    pub(crate) async fn small_file(&self, dir: &PartitionPath, name: &str, contents: &DirContents) -> IoResult<Bytes> {
        match contents.files.get(name) {
            Some(bytes) => Ok(bytes.clone()),
            None => self.read(&dir.join(name)).await.map(Bytes::from),
        }
    }

    /// Returns the log start offset in its file, or `None` without one. A corrupt file is an error: as a leader, this replica would
    /// have all others delete the records before a wrong offset.
    pub(crate) async fn read_log_start(
        &self,
        dir: &PartitionPath,
        contents: &DirContents,
    ) -> Result<Option<i64>, StoreError> {
        let corrupt = || {
            StoreError::Corrupt(format!(
                "{} is corrupt: expected the lines \"0\", \"1\" and \"TOPIC PARTITION OFFSET\", and their checksum or \
                 no further line. Restore it from a backup; or stop the broker and remove it, after which deleted \
                 records may reappear",
                dir.join(LOG_START_FILE).display()
            ))
        };
        match self.small_file(dir, LOG_START_FILE, contents).await {
            Ok(text) => log_start::decode(&String::from_utf8_lossy(&text)).map(Some).ok_or_else(corrupt),
            Err(error) if error.kind == IoErrorKind::NotFound => Ok(None),
            Err(error) => Err(StoreError::io("read the log's start")(error)),
        }
    }

    /// Returns the rewrite number of a directory, or 0 if it has none.
    pub(crate) async fn rewrite_number(&self, dir: &PartitionPath, contents: &DirContents) -> Result<u64, StoreError> {
        if !contents.has(REWRITTEN_FILE) {
            return Ok(0);
        }
        let text =
            self.small_file(dir, REWRITTEN_FILE, contents).await.map_err(StoreError::io("read the rewrite number"))?;
        rewrite_number::decode(&text).ok_or_else(|| {
            StoreError::Corrupt(format!(
                "{} is corrupt, so lost segments could go unnoticed. To accept the segments as they are, stop the broker \
                 and remove the file",
                dir.join(REWRITTEN_FILE).display()
            ))
        })
    }

    /// Returns the recorded holes of a log; `None` if their file is missing or empty.
    pub(crate) async fn known_gaps(
        &self,
        dir: &PartitionPath,
        contents: &DirContents,
    ) -> Result<Option<KnownGaps>, StoreError> {
        if !contents.entries.iter().any(|file| file.name == GAPS_FILE && file.len > 0) {
            return Ok(None);
        }
        let text = self.small_file(dir, GAPS_FILE, contents).await.map_err(StoreError::io("read the known gaps"))?;
        KnownGaps::decode(&String::from_utf8_lossy(&text)).map(Some).ok_or_else(|| {
            StoreError::Corrupt(format!(
                "{} is corrupt, so lost segments could go unnoticed. To accept the segments as they are, stop the broker \
                 and make the file empty",
                dir.join(GAPS_FILE).display()
            ))
        })
    }

    /// Returns the modification time of a segment's file, or `None` if the file does not exist.
    pub(crate) async fn file_time(&self, partition: &Partition, base: i64) -> Result<Option<i64>, StoreError> {
        match self.modified_ms(&self.segment_path(partition, base, FileKind::Log)).await {
            Ok(modified_ms) => Ok(Some(modified_ms)),
            Err(error) if error.kind == IoErrorKind::NotFound => Ok(None),
            Err(error) => Err(StoreError::io("read the age of a segment")(error)),
        }
    }

    pub(crate) fn dir(&self, partition: &Partition) -> PartitionPath {
        PartitionPath(self.common.options.data_dir.join(partition.dir_name()))
    }

    pub(crate) fn segment_path(&self, partition: &Partition, base: i64, kind: FileKind) -> PartitionPath {
        self.dir(partition).join(file_name(base, kind))
    }

    /// Returns the file with the batches of a segment, and opens it if necessary.
    pub(crate) async fn open_segment(&self, partition: &Partition, base: i64) -> IoResult<ReadOnlyFile> {
        self.open(&self.segment_path(partition, base, FileKind::Log)).await
    }
}
