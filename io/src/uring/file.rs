//! One file: reads of any alignment, gathered writes, syncs.

use super::UringRuntime;
use super::duplicate::Duplicate;
use super::idle::CheckRingsOnDrop;
use crate::BLOCK;
use crate::counters::add;
use crate::error::{IoError, IoResult, WriteSyncError};
use crate::linux::{OtherDisk, Parts, checked_len};
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use glommio::GlommioError;
use glommio::io::{BufferedFile, DmaFile, ReadResult};
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::path::Path;
use std::rc::Rc;

/// The most bytes of one read operation. A longer read is split into several operations, [`READS_IN_FLIGHT`] at a time,
/// and their bytes are copied into one buffer.
const READ_BYTES_MAX: usize = 8 << 20;
const READS_IN_FLIGHT: usize = 2;
/// The most bytes of one write operation. A longer write is split into several operations, one after the other.
const WRITE_BYTES_MAX: usize = 4 << 20;

const _: () = assert!(READ_BYTES_MAX.is_multiple_of(BLOCK) && WRITE_BYTES_MAX.is_multiple_of(BLOCK));

/// A file of the glommio backend.
#[derive(Debug)]
pub struct UringFile {
    runtime: UringRuntime,
    /// Dropped before the handle: closing the last descriptor of a deleted file frees its blocks, which must not stop the shard.
    kept: Duplicate,
    handle: Handle,
    path: Rc<Path>,
    /// `None` on the disk of the data directory.
    pub(crate) disk: Option<Rc<OtherDisk>>,
    /// Dropped after the handle: glommio closes the handle's descriptor when it next checks its rings.
    _check_rings: CheckRingsOnDrop,
}

/// The open file. Each operation that may go on without its caller has a clone.
#[derive(Clone, Debug)]
pub(super) enum Handle {
    Direct(Rc<DmaFile>),
    Buffered(Rc<BufferedFile>),
}

/// Returns the error of the operating system, with its number if it has one.
pub(super) fn cause_of(error: GlommioError<()>) -> io::Error {
    match error {
        GlommioError::IoError(cause) | GlommioError::EnhancedIoError { source: cause, .. } => cause,
        other => io::Error::from(other),
    }
}

impl Handle {
    async fn read_blocks(self, offset: u64, len: usize) -> io::Result<ReadResult> {
        match self {
            Self::Direct(file) => file.read_at_aligned(offset, len).await,
            Self::Buffered(file) => file.read_at(offset, len).await,
        }
        .map_err(cause_of)
    }

    async fn truncate(self, len: u64) -> io::Result<()> {
        match self {
            Self::Direct(file) => file.truncate(len).await,
            Self::Buffered(file) => file.truncate(len).await,
        }
        .map_err(cause_of)
    }

    /// Closes the file, unless an operation still uses it: then the file is closed after that.
    async fn close(self) -> io::Result<()> {
        let closed = match self {
            Self::Direct(file) => match Rc::into_inner(file) {
                Some(file) => file.close().await,
                None => Ok(()),
            },
            Self::Buffered(file) => match Rc::into_inner(file) {
                Some(file) => file.close().await,
                None => Ok(()),
            },
        };
        closed.map_err(cause_of)
    }

    fn raw_fd(&self) -> i32 {
        match self {
            Self::Direct(file) => file.as_raw_fd(),
            Self::Buffered(file) => file.as_raw_fd(),
        }
    }
}

impl UringFile {
    pub(super) fn new(runtime: UringRuntime, handle: Handle, path: &Path) -> Self {
        let _check_rings = runtime.check_rings_on_drop();
        let disk = runtime.0.other_disks.of(path).cloned();
        Self { runtime, kept: Duplicate::default(), handle, path: Rc::from(path), disk, _check_rings }
    }

    /// Returns the file for a helper thread: a duplicate of the descriptor.
    fn duplicate(&self) -> io::Result<std::fs::File> {
        // SAFETY: the descriptor is open as long as `self`, and the next call is the only use of the borrow.
        #[allow(unsafe_code)]
        let borrowed = unsafe { BorrowedFd::borrow_raw(self.handle.raw_fd()) };
        Ok(std::fs::File::from(borrowed.try_clone_to_owned()?))
    }

    fn error(&self, operation: &'static str, cause: io::Error) -> IoError {
        IoError::new(operation, cause).on(&self.path)
    }

    /// Returns the length in bytes.
    fn stat_len(&self) -> IoResult<u64> {
        Ok(u64::try_from(self.stat()?.st_size).unwrap_or(0))
    }

    /// Returns the metadata of the file. The kernel has the metadata of an open file in memory, so a direct call is cheaper
    /// than the ring. glommio's own method uses the path, which is wrong after a rename.
    fn stat(&self) -> IoResult<libc::stat> {
        let mut stat = std::mem::MaybeUninit::<libc::stat>::uninit();
        // SAFETY: the descriptor is open as long as the handle; the kernel fills the struct if it returns 0.
        #[allow(unsafe_code)]
        let stat = unsafe {
            if libc::fstat(self.handle.raw_fd(), stat.as_mut_ptr()) != 0 {
                return Err(self.error("fstat", io::Error::last_os_error()));
            }
            stat.assume_init()
        };
        Ok(stat)
    }

    /// Reads at most [`READ_BYTES_MAX`] bytes with one operation, without a copy.
    ///
    /// ```text
    ///        start      offset               offset + len        aligned end
    ///          |--- skip --|------- len ---------|------------------|
    ///          |------------- read from the disk: n bytes ----|        n may be too small, even before the file ends
    /// ```
    async fn read_once(&self, offset: u64, len: usize) -> IoResult<Bytes> {
        let skip = (offset % BLOCK as u64) as usize;
        let start = offset - skip as u64;
        let wanted = skip + len;
        let reading = self.handle.clone().read_blocks(start, wanted.next_multiple_of(BLOCK));
        let buffer = self.runtime.0.abandoned.run(reading).await;
        let buffer = buffer.map_err(|cause| self.error("read", cause).at(offset))?;
        let end = buffer.len().min(wanted);
        Ok(self.runtime.0.lender.lend(buffer, skip.min(end), end))
    }

    /// Reads until `len` bytes are there or the file ends, and copies them into one buffer.
    async fn read_rest(&self, first: Bytes, offset: u64, len: usize) -> IoResult<Bytes> {
        let mut whole = BytesMut::with_capacity(len);
        whole.extend_from_slice(&first);
        drop(first);
        while whole.len() < len {
            let at = offset + whole.len() as u64;
            let known_end = self.stat_len()?;
            let piece = self.read_once(at, (len - whole.len()).min(READ_BYTES_MAX - BLOCK)).await?;
            if piece.is_empty() {
                // The read returned nothing before the end of the file: an error of the device, unless the file was
                // shorter when the read began, or is now.
                if at < known_end.min(self.stat_len()?) {
                    return Err(self.error("read", io::Error::from(io::ErrorKind::UnexpectedEof)).at(at));
                }
                break;
            }
            whole.extend_from_slice(&piece);
        }
        add(&self.runtime.0.counters.read_copied_bytes, whole.len());
        Ok(whole.freeze())
    }

    /// Reads one piece of `len` bytes; fewer only if the file ends in it.
    async fn read_piece(&self, offset: u64, len: usize) -> IoResult<Bytes> {
        let bytes = self.read_once(offset, len).await?;
        if bytes.len() == len || offset + bytes.len() as u64 >= self.stat_len()? {
            return Ok(bytes);
        }
        self.read_rest(bytes, offset, len).await
    }

    async fn read_large(&self, offset: u64, len: usize) -> IoResult<Bytes> {
        const PIECE: usize = READ_BYTES_MAX / 4;
        let pieces = (0..len.div_ceil(PIECE)).map(|index| {
            let at = index * PIECE;
            self.read_piece(offset + at as u64, PIECE.min(len - at))
        });
        let mut pieces = futures_util::stream::iter(pieces).buffered(READS_IN_FLIGHT);
        let mut whole = BytesMut::with_capacity(len);
        let mut complete = true;
        while let Some(piece) = pieces.next().await {
            let piece = piece?;
            if complete {
                whole.extend_from_slice(&piece);
            }
            complete &= piece.len() == PIECE;
        }
        add(&self.runtime.0.counters.read_copied_bytes, whole.len());
        Ok(whole.freeze())
    }

    /// Writes the next `len` bytes of `parts` at `offset`.
    async fn write_piece(&self, offset: u64, parts: &mut Parts<'_>, len: usize) -> IoResult<()> {
        let _held = self.runtime.0.lender.count_held(len);
        match &self.handle {
            Handle::Direct(file) => self.write_direct(file, offset, parts, len).await,
            Handle::Buffered(file) => self.write_buffered(file, offset, parts, len).await,
        }
    }

    async fn write_direct(&self, file: &Rc<DmaFile>, offset: u64, parts: &mut Parts<'_>, len: usize) -> IoResult<()> {
        let mut buffer = glommio::allocate_dma_buffer(len);
        parts.copy_to(buffer.as_bytes_mut());
        let mut buffer = Rc::new(buffer);
        let mut done = 0;
        loop {
            let at = offset + done as u64;
            let (target, blocks) = (Rc::clone(file), Rc::clone(&buffer));
            let wrote = self.runtime.0.abandoned.run(async move { target.write_rc_at(blocks, at).await }).await;
            let wrote = wrote.map_err(|error| self.error("write", cause_of(error)).at(at))?;
            if wrote >= buffer.len() {
                return Ok(());
            }
            // After a short write, keep the whole blocks and write the rest again.
            let whole = wrote / BLOCK * BLOCK;
            if whole == 0 {
                return Err(self.error("write", io::Error::from(io::ErrorKind::WriteZero)).at(at));
            }
            done += whole;
            let mut rest = glommio::allocate_dma_buffer(buffer.len() - whole);
            rest.as_bytes_mut().copy_from_slice(&buffer.as_bytes()[whole..]);
            buffer = Rc::new(rest);
        }
    }

    async fn write_buffered(
        &self,
        file: &Rc<BufferedFile>,
        offset: u64,
        parts: &mut Parts<'_>,
        len: usize,
    ) -> IoResult<()> {
        let mut done = 0;
        while done < len {
            let at = offset + done as u64;
            // glommio takes the memory, so after a short write the rest is copied again.
            let (target, rest) = (Rc::clone(file), parts.peek(len - done));
            let wrote = self.runtime.0.abandoned.run(async move { target.write_at(rest, at).await }).await;
            let wrote = wrote.map_err(|error| self.error("write", cause_of(error)).at(at))?;
            if wrote == 0 {
                return Err(self.error("write", io::Error::from(io::ErrorKind::WriteZero)).at(at));
            }
            parts.skip(wrote);
            done += wrote;
        }
        Ok(())
    }

    pub(crate) async fn read_at(&self, offset: u64, len: usize) -> IoResult<Bytes> {
        let _under_way = self.runtime.0.idle.in_ring();
        self.runtime.0.lender.free_returned();
        let counters = &self.runtime.0.counters;
        let bytes = if len == 0 {
            Bytes::new()
        } else if len > READ_BYTES_MAX - BLOCK {
            self.read_large(offset, len).await?
        } else {
            self.read_piece(offset, len).await?
        };
        add(&counters.reads, 1);
        add(&counters.read_bytes, bytes.len());
        Ok(bytes)
    }

    pub(crate) async fn read_large_at(&self, offset: u64, len: usize, step: usize) -> IoResult<Bytes> {
        // Without a free descriptor, the ring does it.
        let Ok(file) = self.duplicate() else { return self.read_at(offset, len).await };
        let runtime = &self.runtime.0;
        let helped = runtime.idle.in_helper();
        let read = runtime.other_disks.large_reads(self.disk.as_ref()).read(file.into(), offset, len, step).await;
        drop(helped);
        let Some(read) = read else { return self.read_at(offset, len).await };
        let bytes = read.map_err(|cause| IoError::new("read", cause).on(&self.path).at(offset))?;
        add(&runtime.counters.reads, 1);
        add(&runtime.counters.read_bytes, bytes.len());
        Ok(bytes)
    }

    pub(crate) async fn write_at(&self, offset: u64, parts: &[Bytes]) -> IoResult<()> {
        let _under_way = self.runtime.0.idle.in_ring();
        let total = checked_len(offset, parts);
        self.runtime.0.lender.free_returned();
        let mut parts = Parts::new(parts);
        let mut done = 0;
        while done < total {
            let len = (total - done).min(WRITE_BYTES_MAX);
            self.write_piece(offset + done as u64, &mut parts, len).await?;
            done += len;
        }
        add(&self.runtime.0.counters.writes, 1);
        add(&self.runtime.0.counters.write_bytes, total);
        Ok(())
    }

    pub(crate) async fn write_and_sync(&self, offset: u64, parts: &[Bytes]) -> Result<(), WriteSyncError> {
        // Without a free descriptor, the ring does it.
        let Ok(file) = self.runtime.0.last_written.of(&self.kept, || self.duplicate()) else {
            self.write_at(offset, parts).await.map_err(WriteSyncError::Write)?;
            return self.sync_data().await.map_err(WriteSyncError::Sync);
        };
        let runtime = &self.runtime.0;
        runtime.lender.free_returned();
        let len = checked_len(offset, parts);
        let _held = runtime.lender.count_held(len);
        let _helped = runtime.idle.in_helper();
        let threads = self.disk.as_ref().and_then(|disk| disk.threads());
        let durable = threads.map_or(&runtime.durable, |threads| &threads.durable);
        let written = durable.write(file, offset, parts, len).await;
        runtime.counters.count_durable_write(len);
        written.map_err(|failure| failure.at(&self.path, offset))
    }

    pub(crate) async fn sync_data(&self) -> IoResult<()> {
        let _under_way = self.runtime.0.idle.in_ring();
        add(&self.runtime.0.counters.syncs, 1);
        match &self.handle {
            Handle::Direct(file) => file.fdatasync().await,
            Handle::Buffered(file) => file.fdatasync().await,
        }
        .map_err(|error| self.error("fdatasync", cause_of(error)))
    }

    pub(crate) async fn truncate(&self, len: u64) -> IoResult<()> {
        // glommio truncates on its one thread, which a disk that hangs must not occupy.
        if let Some(Ok(file)) = self.disk.as_ref().map(|_| self.duplicate()) {
            let truncated = self.runtime.run_blocking_for(self.disk.as_ref(), move || file.set_len(len)).await;
            return truncated.map_err(|cause| self.error("truncate", cause).at(len));
        }
        let _under_way = self.runtime.0.idle.in_ring();
        let truncated = self.runtime.0.abandoned.run(self.handle.clone().truncate(len)).await;
        truncated.map_err(|cause| self.error("truncate", cause).at(len))
    }

    pub(crate) async fn reserve(&self, len: u64) -> IoResult<()> {
        let _under_way = self.runtime.0.idle.in_ring();
        match &self.handle {
            Handle::Direct(file) => file.pre_allocate(len, true).await,
            Handle::Buffered(file) => file.pre_allocate(len, true).await,
        }
        .map_err(|error| self.error("fallocate", cause_of(error)).at(len))
    }

    pub(crate) async fn has_other_names(&self) -> IoResult<bool> {
        Ok(self.stat()?.st_nlink > 1)
    }

    pub(crate) async fn size(&self) -> IoResult<u64> {
        self.stat_len()
    }

    pub(crate) async fn close(self) -> IoResult<()> {
        let Self { kept, handle, path, runtime, .. } = self;
        drop(kept);
        let _under_way = runtime.0.idle.in_ring();
        let closed = runtime.0.abandoned.run(handle.close()).await;
        closed.map_err(|cause| IoError::new("close", cause).on(&path))
    }
}
