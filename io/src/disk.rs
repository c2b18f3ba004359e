//! Files and directories. All file I/O is direct and aligned; one write can take its bytes from several buffers.

use crate::backend::{backend, backend_future, backends};
use crate::error::{IoResult, WriteSyncError};
use crate::runtime::{AnyRuntime, Runtime};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The memory that the result of [`File::read_large_at`] takes: a huge page.
pub const LARGE_READ_BYTES: usize = 2 << 20;

/// How to open a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OpenOptions {
    /// Create the file if it is missing.
    pub create: bool,
    /// Create the file, or fail with `AlreadyExists`.
    pub create_new: bool,
    /// Truncate the file to length 0.
    pub truncate: bool,
    /// Open for reading only; writes then fail.
    pub read_only: bool,
}

/// An entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirEntry {
    /// The last component of the path.
    pub name: String,
    /// True for a directory.
    pub is_dir: bool,
    /// Length in bytes (0 for a directory).
    pub len: u64,
}

/// The entries of a directory, and the contents of some of its files.
#[derive(Clone, Debug, Default)]
pub struct DirContents {
    /// The entries, in no particular order.
    pub entries: Vec<DirEntry>,
    /// The contents of the requested files, by name. Files that were removed in the meantime are missing.
    pub files: BTreeMap<String, Bytes>,
}

impl DirContents {
    /// Returns true if the directory has an entry with this name.
    pub fn has(&self, name: &str) -> bool {
        self.entries.iter().any(|entry| entry.name == name)
    }
}

/// Chooses which entries of a directory to read; returns their indexes.
pub type PickFiles = fn(&[DirEntry]) -> Vec<usize>;

/// A direct-I/O file. To share it, put it in an `Rc`.
///
/// Two operations in flight may complete in any order. Dropping the future of a write does not cancel the write: it may
/// still change its range later.
#[derive(Debug)]
pub struct File(AnyFile);

backends!(#[derive(Debug)] File(AnyFile): LinuxFile, SimFile);

impl File {
    /// Reads `len` bytes at `offset`; neither needs alignment. Returns fewer bytes only at the end of the file.
    ///
    /// The bytes may be sent to another core. A small slice keeps its whole buffer in memory: copy what you keep for
    /// long.
    pub fn read_at(&self, offset: u64, len: usize) -> impl Future<Output = IoResult<Bytes>> {
        backend_future!(AnyFile, &self.0, inner => inner.read_at(offset, len))
    }

    /// Reads like [`File::read_at`], into memory that [`Stream::lend_all`](crate::Stream::lend_all) sends without a copy. The
    /// blocks of the range must fit into [`LARGE_READ_BYTES`]. The device gets one request of about `step` bytes at a time.
    pub fn read_large_at(&self, offset: u64, len: usize, step: usize) -> impl Future<Output = IoResult<Bytes>> {
        backend_future!(AnyFile, &self.0, inner => inner.read_large_at(offset, len, step))
    }

    /// Writes `parts` back to back at `offset`. Offset and total length must be multiples of [`crate::BLOCK`] (asserted).
    ///
    /// Neither atomic nor durable: until [`File::sync_data`] returns, a crash may keep any subset of its 512-byte
    /// sectors.
    pub fn write_at(&self, offset: u64, parts: &[Bytes]) -> impl Future<Output = IoResult<()>> {
        backend_future!(AnyFile, &self.0, inner => inner.write_at(offset, parts))
    }

    /// Writes like [`File::write_at`], then syncs like [`File::sync_data`]: when the call returns, this write and all
    /// writes that completed before it are durable. Meant for a file with one write at a time. The error tells which of
    /// the two steps failed. A single part whose memory is aligned to a block is written without a copy.
    pub fn write_and_sync(&self, offset: u64, parts: &[Bytes]) -> impl Future<Output = Result<(), WriteSyncError>> {
        backend_future!(AnyFile, &self.0, inner => inner.write_and_sync(offset, parts))
    }

    /// Makes all writes that completed before the call durable, and also the file size that is needed to read them
    /// (`fdatasync`).
    ///
    /// After an error, any of those writes may be lost: do not retry, stop the process.
    pub fn sync_data(&self) -> impl Future<Output = IoResult<()>> {
        backend_future!(AnyFile, &self.0, inner => inner.sync_data())
    }

    /// Sets the length in bytes; bytes past the old end read as zero. Not durable before [`File::sync_data`].
    pub fn truncate(&self, len: u64) -> impl Future<Output = IoResult<()>> {
        backend_future!(AnyFile, &self.0, inner => inner.truncate(len))
    }

    /// Reserves disk space for a length of `len` bytes, so that writes below `len` do not fail with a full disk. The
    /// file's length stays the same. [`File::truncate`] frees the space past the new length. Not durable before
    /// [`File::sync_data`].
    pub fn reserve(&self, len: u64) -> impl Future<Output = IoResult<()>> {
        backend_future!(AnyFile, &self.0, inner => inner.reserve(len))
    }

    /// Returns the length of the file in bytes.
    pub fn size(&self) -> impl Future<Output = IoResult<u64>> {
        backend_future!(AnyFile, &self.0, inner => inner.size())
    }

    /// Returns true if the file has more than one name, through hard links.
    pub fn has_other_names(&self) -> impl Future<Output = IoResult<bool>> {
        backend_future!(AnyFile, &self.0, inner => inner.has_other_names())
    }

    /// Closes the file and reports errors that a drop would hide.
    pub async fn close(self) -> IoResult<()> {
        backend!(AnyFile, self.0, inner => inner.close().await)
    }
}

/// A held lock. Dropping it releases the lock, and so does the end of the process.
#[derive(Debug)]
pub struct FileLock(#[expect(dead_code, reason = "it is held until it is dropped")] AnyLock);

backends!(
    #[derive(Debug)]
    #[expect(dead_code, reason = "it is held until it is dropped")]
    FileLock(AnyLock): LinuxLock, SimLock
);

/// The file system under the data directory.
impl Runtime {
    /// Opens a direct-I/O file. Fails with `Unsupported` if the file system has no O_DIRECT and the options do not
    /// allow the page cache.
    pub async fn open(&self, path: &Path, options: OpenOptions) -> IoResult<File> {
        backend!(AnyRuntime, &self.0, inner => inner.open(path, options).await.map(File::from))
    }

    /// Reads a whole small file.
    pub fn read_file(&self, path: &Path) -> impl Future<Output = IoResult<Vec<u8>>> {
        backend_future!(AnyRuntime, &self.0, inner => inner.read_file(path))
    }

    /// Replaces a small file: temporary file, fsync, rename, fsync of the directory. A crash leaves either the old or
    /// the new contents. So does an error, and the temporary file is removed then, because others may need the room.
    pub fn write_file_atomic(&self, path: &Path, contents: &[u8]) -> impl Future<Output = IoResult<()>> {
        backend_future!(AnyRuntime, &self.0, inner => inner.write_file_atomic(path, contents))
    }

    /// As [`Runtime::write_file_atomic`], for a file that may be large: its contents are not copied.
    pub fn write_large_file_atomic(&self, path: &Path, contents: Bytes) -> impl Future<Output = IoResult<()>> {
        backend_future!(AnyRuntime, &self.0, inner => inner.write_large_file_atomic(path, contents))
    }

    /// Creates a directory and its missing parents; succeeds if it exists. Durable after [`Runtime::sync_dir`] of the
    /// parent.
    pub fn create_dir_all(&self, path: &Path) -> impl Future<Output = IoResult<()>> {
        backend_future!(AnyRuntime, &self.0, inner => inner.create_dir_all(path))
    }

    /// Returns the entries of a directory, in no particular order.
    pub fn list_dir(&self, path: &Path) -> impl Future<Output = IoResult<Vec<DirEntry>>> {
        backend_future!(AnyRuntime, &self.0, inner => inner.list_dir(path))
    }

    /// Lists directories and reads the small files in them that `pick` chooses. Many directories in one call cost
    /// little more than one. Results are in the order of `dirs`; each fails as [`Runtime::list_dir`] or
    /// [`Runtime::read_file`] would.
    pub fn read_dirs(&self, dirs: Vec<PathBuf>, pick: PickFiles) -> impl Future<Output = Vec<IoResult<DirContents>>> {
        backend_future!(AnyRuntime, &self.0, inner => inner.read_dirs(dirs, pick))
    }

    /// Returns the lengths of files in bytes, in the order of `paths`. Many files in one call cost little more than one.
    pub fn file_lens(&self, paths: Vec<PathBuf>) -> impl Future<Output = Vec<IoResult<u64>>> {
        backend_future!(AnyRuntime, &self.0, inner => inner.file_lens(paths))
    }

    /// Renames within the file system and replaces an existing target. Durable after [`Runtime::sync_dir`].
    pub fn rename(&self, from: &Path, to: &Path) -> impl Future<Output = IoResult<()>> {
        backend_future!(AnyRuntime, &self.0, inner => inner.rename(from, to))
    }

    /// Returns the time of the last write to a file, by the file system's wall clock, in milliseconds since the Unix
    /// epoch.
    pub fn modified_ms(&self, path: &Path) -> impl Future<Output = IoResult<i64>> {
        backend_future!(AnyRuntime, &self.0, inner => inner.modified_ms(path))
    }

    /// Sets the time of the last write. The next write changes it again, and a crash may undo it.
    pub fn set_modified_ms(&self, path: &Path, modified_ms: i64) -> impl Future<Output = IoResult<()>> {
        backend_future!(AnyRuntime, &self.0, inner => inner.set_modified_ms(path, modified_ms))
    }

    /// Removes a file. Durable after [`Runtime::sync_dir`].
    pub fn remove_file(&self, path: &Path) -> impl Future<Output = IoResult<()>> {
        backend_future!(AnyRuntime, &self.0, inner => inner.remove_file(path))
    }

    /// Removes a directory and everything in it.
    pub fn remove_dir_all(&self, path: &Path) -> impl Future<Output = IoResult<()>> {
        backend_future!(AnyRuntime, &self.0, inner => inner.remove_dir_all(path))
    }

    /// Makes the creations, renames and removals in a directory durable that completed before the call.
    pub fn sync_dir(&self, path: &Path) -> impl Future<Output = IoResult<()>> {
        backend_future!(AnyRuntime, &self.0, inner => inner.sync_dir(path))
    }

    /// Creates small files and their directories without making them durable: call [`Runtime::sync_file_system`]
    /// afterwards. Until then a crash may keep any of the names and any part of the contents.
    pub fn write_new_files(&self, files: Vec<(PathBuf, Vec<u8>)>) -> impl Future<Output = IoResult<()>> {
        backend_future!(AnyRuntime, &self.0, inner => inner.write_new_files(files))
    }

    /// Makes everything durable that completed before the call on the whole file system of `path`: data, sizes, names.
    /// `path` must be a readable file; a directory is an error, because some file systems flush nothing for one. One
    /// call can replace many syncs, but it also waits for data of other processes. After an error, act as for
    /// [`File::sync_data`].
    pub fn sync_file_system(&self, path: &Path) -> impl Future<Output = IoResult<()>> {
        backend_future!(AnyRuntime, &self.0, inner => inner.sync_file_system(path))
    }

    /// Makes [`Runtime::sync_file_system`] report all writes that fail from now on on the file system of the directory `dir`.
    /// Otherwise its first call misses those of which another program has been told.
    pub fn watch_file_system(&self, dir: &Path) -> impl Future<Output = IoResult<()>> {
        backend_future!(AnyRuntime, &self.0, inner => inner.watch_file_system(dir))
    }

    /// Returns an upper bound for the bytes in the page cache that [`Runtime::sync_file_system`] would write; 0 if it is unknown.
    pub fn dirty_bytes(&self) -> u64 {
        backend!(AnyRuntime, &self.0, inner => inner.dirty_bytes())
    }

    /// Takes an exclusive lock on the file `path`, or fails with `Locked`.
    pub fn try_lock(&self, path: &Path) -> IoResult<FileLock> {
        backend!(AnyRuntime, &self.0, inner => inner.try_lock(path).map(FileLock::from))
    }

    /// Keeps this shard away from a failed disk, while the process goes on with others: operations below `dir` that begin
    /// from now on never end. Its tasks thus stop as in a crash, and nothing is written whose durability is in doubt. On a
    /// real machine, `dir` must be one of the runtime's other directories.
    pub fn fence(&self, dir: &Path) {
        backend!(AnyRuntime, &self.0, inner => inner.fence(dir))
    }

    /// Returns how many bytes this process may still write on the file system of `path`.
    pub fn free_bytes(&self, path: &Path) -> impl Future<Output = IoResult<u64>> {
        backend_future!(AnyRuntime, &self.0, inner => inner.free_bytes(path))
    }

    /// Returns the size in bytes of the file system of `path`.
    pub fn total_bytes(&self, path: &Path) -> impl Future<Output = IoResult<u64>> {
        backend_future!(AnyRuntime, &self.0, inner => inner.total_bytes(path))
    }

    /// Returns the id of the machine's current start; empty if it is not known. After another start, writes without a
    /// sync may be gone.
    pub fn boot_id(&self) -> String {
        backend!(AnyRuntime, &self.0, inner => inner.boot_id())
    }

    /// Returns how many bytes this shard's I/O buffers take, in use or waiting to be freed. This is a metric.
    pub fn buffer_bytes(&self) -> usize {
        backend!(AnyRuntime, &self.0, inner => inner.buffer_bytes())
    }
}
