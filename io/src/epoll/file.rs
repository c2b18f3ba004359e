//! One file. Helper threads make all calls that may wait for the disk.

use super::EpollRuntime;
use super::buffer::{AlignedBuffer, Held};
use crate::BLOCK;
use crate::counters::add;
use crate::disk::OpenOptions;
use crate::error::{IoError, IoResult, WriteSyncError};
use crate::linux::{OtherDisk, Parts, check_directory, checked_len, parent_of};
use bytes::Bytes;
use std::io;
use std::os::fd::{AsRawFd, IntoRawFd};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The most bytes that are copied for one write call. A longer write is split into several calls, one after the other.
const WRITE_BYTES_MAX: usize = 4 << 20;

const _: () = assert!(WRITE_BYTES_MAX.is_multiple_of(BLOCK));

/// A file of the epoll backend.
#[derive(Debug)]
pub struct EpollFile {
    runtime: EpollRuntime,
    /// Shared with the calls in progress. `None` only at the end.
    file: Option<Arc<std::fs::File>>,
    path: Rc<Path>,
    /// `None` on the disk of the data directory.
    pub(crate) disk: Option<Rc<OtherDisk>>,
}

/// Opens a file, with O_DIRECT if `direct`.
fn open(path: &Path, options: OpenOptions, direct: bool) -> io::Result<std::fs::File> {
    std::fs::OpenOptions::new()
        .read(true)
        .write(!options.read_only)
        .create(options.create)
        .create_new(options.create_new)
        .truncate(options.truncate)
        .custom_flags(if direct { libc::O_DIRECT } else { 0 })
        .open(path)
}

/// Reserves disk space for a length of `len` bytes, without changing the length.
fn reserve(file: &std::fs::File, len: u64) -> io::Result<()> {
    // SAFETY: a call without pointers, on an open descriptor.
    #[allow(unsafe_code)]
    let reserved = unsafe { libc::fallocate(file.as_raw_fd(), libc::FALLOC_FL_KEEP_SIZE, 0, len as libc::off_t) };
    if reserved == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

/// Closes a file and reports errors, unless a call is still in progress: then the file is closed after that.
fn close(file: Arc<std::fs::File>) -> io::Result<()> {
    let Some(file) = Arc::into_inner(file) else { return Ok(()) };
    // SAFETY: the descriptor was owned by `file`, which has given it away.
    #[allow(unsafe_code)]
    let closed = unsafe { libc::close(file.into_raw_fd()) };
    if closed == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

impl EpollRuntime {
    /// Implements [`crate::Runtime::open`].
    pub(crate) async fn open(&self, path: &Path, options: OpenOptions) -> IoResult<EpollFile> {
        let direct = self.is_direct(parent_of(path)).await?;
        let (owned, disk) = (path.to_path_buf(), self.0.other_disks.of(path).cloned());
        let opened = self.run_blocking_for(disk.as_ref(), move || open(&owned, options, direct)).await;
        let file = opened.map_err(|cause| IoError::new("open", cause).on(path))?;
        Ok(EpollFile { runtime: self.clone(), file: Some(Arc::new(file)), path: Rc::from(path), disk })
    }

    /// Returns whether files in `directory` are opened with O_DIRECT. The first call for a file system checks it, by a
    /// write to an unnamed file.
    async fn is_direct(&self, directory: &Path) -> IoResult<bool> {
        let known =
            self.0.prepared.borrow().iter().find(|(path, _)| directory.starts_with(path)).map(|(_, direct)| *direct);
        if let Some(direct) = known {
            return Ok(direct);
        }
        let root = self.0.options.root_of(directory);
        let checked = root.clone();
        let checked = self.run_blocking_for(self.0.other_disks.of(&root), move || check_directory(&checked)).await;
        let direct = self.0.options.is_direct(&root, checked)?;
        self.0.prepared.borrow_mut().push((root, direct));
        Ok(direct)
    }

    /// Returns how many bytes this shard's buffers take.
    pub(crate) fn buffer_bytes(&self) -> usize {
        self.0.held.load(Ordering::Relaxed)
    }
}

impl EpollFile {
    fn shared(&self) -> Arc<std::fs::File> {
        Arc::clone(self.file.as_ref().expect("there until the end"))
    }

    /// Runs a call on the file on a helper thread.
    async fn call<T: Send + 'static>(
        &self,
        operation: &'static str,
        call: impl FnOnce(&std::fs::File) -> io::Result<T> + Send + 'static,
    ) -> IoResult<T> {
        let file = self.shared();
        let called = self.runtime.run_blocking_for(self.disk.as_ref(), move || call(&file)).await;
        called.map_err(|cause| IoError::new(operation, cause).on(&self.path))
    }

    /// Writes the next `len` bytes of `parts` at `offset`.
    async fn write_piece(&self, offset: u64, parts: &mut Parts<'_>, len: usize) -> IoResult<()> {
        let mut buffer = AlignedBuffer::with_capacity(len, &self.runtime.0.held);
        while buffer.as_ref().len() < len {
            buffer.append(parts.take(len - buffer.as_ref().len()));
        }
        let written = self.call("write", move |file| file.write_all_at(buffer.as_ref(), offset)).await;
        written.map_err(|error| error.at(offset))
    }

    /// ```text
    ///        start      offset               offset + len
    ///          |--- skip --|------- len ---------|
    ///          |------------- wanted ------------|------| to the end of the block
    /// ```
    pub(crate) async fn read_at(&self, offset: u64, len: usize) -> IoResult<Bytes> {
        let skip = (offset % BLOCK as u64) as usize;
        let (start, wanted) = (offset - skip as u64, skip + len);
        let mut bytes = Bytes::new();
        if len > 0 {
            let buffer = AlignedBuffer::with_capacity(wanted, &self.runtime.0.held);
            let read = self.call("read", move |file| buffer.read(file, start, wanted)).await;
            let read = read.map_err(|error| error.at(offset))?;
            let end = read.as_ref().len().min(wanted);
            if skip < end {
                bytes = Bytes::from_owner(read).slice(skip..end);
            }
        }
        add(&self.runtime.0.counters.reads, 1);
        add(&self.runtime.0.counters.read_bytes, bytes.len());
        Ok(bytes)
    }

    pub(crate) async fn read_large_at(&self, offset: u64, len: usize, step: usize) -> IoResult<Bytes> {
        let runtime = &self.runtime.0;
        let helped = self.runtime.helped();
        let read = runtime.other_disks.large_reads(self.disk.as_ref()).read(self.shared(), offset, len, step).await;
        drop(helped);
        let Some(read) = read else { return self.read_at(offset, len).await };
        let bytes = read.map_err(|cause| IoError::new("read", cause).on(&self.path).at(offset))?;
        add(&runtime.counters.reads, 1);
        add(&runtime.counters.read_bytes, bytes.len());
        Ok(bytes)
    }

    pub(crate) async fn write_at(&self, offset: u64, parts: &[Bytes]) -> IoResult<()> {
        let total = checked_len(offset, parts);
        if let [whole] = parts
            && whole.as_ptr().addr().is_multiple_of(BLOCK)
        {
            let whole = whole.clone();
            let written = self.call("write", move |file| file.write_all_at(&whole, offset)).await;
            written.map_err(|error| error.at(offset))?;
        } else {
            let (mut parts, mut done) = (Parts::new(parts), 0);
            while done < total {
                let len = (total - done).min(WRITE_BYTES_MAX);
                self.write_piece(offset + done as u64, &mut parts, len).await?;
                done += len;
            }
        }
        add(&self.runtime.0.counters.writes, 1);
        add(&self.runtime.0.counters.write_bytes, total);
        Ok(())
    }

    pub(crate) async fn write_and_sync(&self, offset: u64, parts: &[Bytes]) -> Result<(), WriteSyncError> {
        let runtime = &self.runtime.0;
        let len = checked_len(offset, parts);
        let (_held, _helped) = (Held::new(len, &runtime.held), self.runtime.helped());
        let threads = self.disk.as_ref().and_then(|disk| disk.threads());
        let durable = threads.map_or(&runtime.durable, |threads| &threads.durable);
        let written = durable.write(self.shared(), offset, parts, len).await;
        runtime.counters.count_durable_write(len);
        written.map_err(|failure| failure.at(&self.path, offset))
    }

    pub(crate) async fn sync_data(&self) -> IoResult<()> {
        add(&self.runtime.0.counters.syncs, 1);
        self.call("fdatasync", std::fs::File::sync_data).await
    }

    pub(crate) async fn truncate(&self, len: u64) -> IoResult<()> {
        self.call("truncate", move |file| file.set_len(len)).await.map_err(|error| error.at(len))
    }

    pub(crate) async fn reserve(&self, len: u64) -> IoResult<()> {
        self.call("fallocate", move |file| reserve(file, len)).await.map_err(|error| error.at(len))
    }

    pub(crate) async fn has_other_names(&self) -> IoResult<bool> {
        let metadata = self.shared().metadata();
        metadata.map(|metadata| metadata.nlink() > 1).map_err(|cause| IoError::new("fstat", cause).on(&self.path))
    }

    pub(crate) async fn size(&self) -> IoResult<u64> {
        // The kernel has the metadata of an open file in memory, so this does not wait for the disk.
        let metadata = self.shared().metadata();
        metadata.map(|metadata| metadata.len()).map_err(|cause| IoError::new("fstat", cause).on(&self.path))
    }

    pub(crate) async fn close(mut self) -> IoResult<()> {
        let Some(file) = self.file.take() else { return Ok(()) };
        let closed = self.runtime.run_blocking_for(self.disk.as_ref(), move || close(file)).await;
        closed.map_err(|cause| IoError::new("close", cause).on(&self.path))
    }
}

impl Drop for EpollFile {
    fn drop(&mut self) {
        // The last close of a file that was removed frees its blocks, which takes long if there are many.
        if let Some(file) = self.file.take() {
            self.runtime.helpers_for(self.disk.as_ref()).start(move || drop(file));
        }
    }
}
