//! The file system: each backend opens files itself, and runs all other calls on its helper threads.

use super::file::LinuxFile;
use super::file_calls::{self, LinuxLock};
use super::other_disks::{OtherDisks, unless_fenced};
use super::runtime::{LinuxRuntime, with_backend};
use crate::counters::add;
use crate::disk::{DirContents, DirEntry, OpenOptions, PickFiles};
use crate::error::{IoError, IoResult};
use bytes::Bytes;
use std::io;
use std::path::{Path, PathBuf};

/// Bytes that are copied for a helper thread before other tasks may run. Files about all partitions have many megabytes.
const COPIED_AT_ONCE: usize = 128 << 10;

impl LinuxRuntime {
    fn other_disks(&self) -> &OtherDisks {
        with_backend!(self, runtime => runtime.other_disks())
    }

    /// Runs `job` on a helper thread for the disk of `path`, while other tasks run.
    async fn run_blocking<T: Send + 'static>(&self, path: &Path, job: impl FnOnce() -> T + Send + 'static) -> T {
        let disk = self.other_disks().of(path);
        unless_fenced(disk).await;
        with_backend!(self, runtime => runtime.run_blocking_for(disk, job).await)
    }

    /// Runs a file-system call on a helper thread. Errors name `operation` and `path`.
    async fn call<T: Send + 'static>(
        &self,
        operation: &'static str,
        path: &Path,
        call: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> IoResult<T> {
        let owned = path.to_path_buf();
        let result = self.run_blocking(path, move || call(&owned)).await;
        result.map_err(|cause| IoError::new(operation, cause).on(path))
    }

    pub(crate) async fn open(&self, path: &Path, options: OpenOptions) -> IoResult<LinuxFile> {
        let makes = options.create || options.create_new || options.truncate;
        assert!(!(options.read_only && makes), "a file opened read-only cannot be created or truncated");
        unless_fenced(self.other_disks().of(path)).await;
        match self {
            Self::Uring(runtime) => runtime.open(path, options).await.map(LinuxFile::Uring),
            Self::Epoll(runtime) => runtime.open(path, options).await.map(LinuxFile::Epoll),
        }
    }

    pub(crate) async fn read_file(&self, path: &Path) -> IoResult<Vec<u8>> {
        self.call("read", path, |path| std::fs::read(path)).await
    }

    pub(crate) async fn write_file_atomic(&self, path: &Path, contents: &[u8]) -> IoResult<()> {
        let mut copy = Vec::with_capacity(contents.len());
        for piece in contents.chunks(COPIED_AT_ONCE) {
            if !copy.is_empty() && self.should_yield() {
                self.yield_now().await;
            }
            copy.extend_from_slice(piece);
        }
        self.write_large_file_atomic(path, copy.into()).await
    }

    pub(crate) async fn write_large_file_atomic(&self, path: &Path, contents: Bytes) -> IoResult<()> {
        self.call("write", path, move |path| file_calls::write_file_atomic(path, &contents)).await
    }

    pub(crate) async fn create_dir_all(&self, path: &Path) -> IoResult<()> {
        self.call("create directory", path, |path| std::fs::create_dir_all(path)).await
    }

    pub(crate) async fn list_dir(&self, path: &Path) -> IoResult<Vec<DirEntry>> {
        self.call("list", path, file_calls::list_dir).await
    }

    pub(crate) async fn read_dirs(&self, dirs: Vec<PathBuf>, pick: PickFiles) -> Vec<IoResult<DirContents>> {
        let first = dirs.first().cloned().unwrap_or_default();
        self.run_blocking(&first, move || file_calls::read_dirs(&dirs, pick)).await
    }

    pub(crate) async fn file_lens(&self, paths: Vec<PathBuf>) -> Vec<IoResult<u64>> {
        let first = paths.first().cloned().unwrap_or_default();
        self.run_blocking(&first, move || file_calls::file_lens(&paths)).await
    }

    pub(crate) async fn rename(&self, from: &Path, to: &Path) -> IoResult<()> {
        let to = to.to_path_buf();
        self.call("rename", from, move |from| std::fs::rename(from, &to)).await
    }

    pub(crate) async fn modified_ms(&self, path: &Path) -> IoResult<i64> {
        self.call("stat", path, file_calls::modified_ms).await
    }

    pub(crate) async fn set_modified_ms(&self, path: &Path, modified_ms: i64) -> IoResult<()> {
        self.call("set the time of", path, move |path| file_calls::set_modified_ms(path, modified_ms)).await
    }

    pub(crate) async fn remove_file(&self, path: &Path) -> IoResult<()> {
        self.call("remove", path, |path| std::fs::remove_file(path)).await
    }

    pub(crate) async fn remove_dir_all(&self, path: &Path) -> IoResult<()> {
        self.call("remove", path, |path| std::fs::remove_dir_all(path)).await
    }

    pub(crate) async fn sync_dir(&self, path: &Path) -> IoResult<()> {
        self.call("fsync", path, file_calls::sync_dir).await
    }

    pub(crate) async fn write_new_files(&self, files: Vec<(PathBuf, Vec<u8>)>) -> IoResult<()> {
        let Some(first) = files.first().map(|(path, _)| path.clone()) else { return Ok(()) };
        self.call("create files", &first, move |_| file_calls::write_new_files(&files)).await
    }

    pub(crate) async fn sync_file_system(&self, path: &Path) -> IoResult<()> {
        add(&self.cells().syncs, 1);
        self.call("syncfs", path, file_calls::sync_file_system).await
    }

    pub(crate) async fn watch_file_system(&self, dir: &Path) -> IoResult<()> {
        self.call("open", dir, file_calls::watch_file_system).await
    }

    pub(crate) fn dirty_bytes(&self) -> u64 {
        // The kernel answers from counters, without a disk or a lock.
        let text = std::fs::read_to_string("/proc/meminfo").unwrap_or_default();
        let kib = text.lines().find_map(|line| line.strip_prefix("Dirty:")?.split_whitespace().next()?.parse().ok());
        kib.map_or(0, |kib: u64| kib << 10)
    }

    pub(crate) fn try_lock(&self, path: &Path) -> IoResult<LinuxLock> {
        file_calls::try_lock(path)
    }

    pub(crate) fn fence(&self, dir: &Path) {
        self.other_disks().fence(dir);
    }

    pub(crate) async fn free_bytes(&self, path: &Path) -> IoResult<u64> {
        self.call("statvfs", path, file_calls::free_bytes).await
    }

    pub(crate) async fn total_bytes(&self, path: &Path) -> IoResult<u64> {
        self.call("statvfs", path, file_calls::total_bytes).await
    }

    pub(crate) fn boot_id(&self) -> String {
        crate::kernel::boot_id()
    }

    pub(crate) fn buffer_bytes(&self) -> usize {
        with_backend!(self, runtime => runtime.buffer_bytes())
    }
}
