//! Sends parts of [huge pages](super::pages) without a copy where [`MSG_ZEROCOPY`](super::zero_copy) does not help: to peers on
//! the same machine, and beyond the limit on locked memory. `vmsplice` puts references to the memory into a pipe, and `splice`
//! moves them to the socket.

use super::pages;
use std::cell::{Cell, RefCell};
use std::fs::File;
use std::io::{self, PipeReader, PipeWriter};
use std::os::fd::{AsRawFd, RawFd};
use std::ptr::null_mut;

/// A part in a socket's buffer keeps its whole page in memory. Smaller parts are copied, so that this is at most 16 times as much.
const PART_BYTES_MIN: usize = 128 << 10;
/// Enough for the bytes of a turn at any alignment.
const PIPE_BYTES: libc::c_int = 512 << 10;

/// Returns true if a part can be spliced, and is large enough.
pub(super) fn is_suitable(part: &[u8]) -> bool {
    part.len() >= PART_BYTES_MIN && pages::is_in_page(part)
}

/// The pipe of a shard. It is empty between two calls, so all connections share it.
#[derive(Debug, Default)]
pub(super) struct Splicer {
    pipe: RefCell<Option<Pipe>>,
    /// The seccomp profiles of some container engines forbid `vmsplice`.
    is_forbidden: Cell<bool>,
}

#[derive(Debug)]
struct Pipe {
    reader: PipeReader,
    writer: PipeWriter,
    /// Takes what the socket has refused.
    sink: File,
}

impl Splicer {
    /// Sends as much of `bytes` as `socket` takes, which must be non-blocking. Returns `None` if the caller must copy them.
    pub(super) fn send(&self, socket: RawFd, bytes: &[u8]) -> Option<io::Result<usize>> {
        if self.is_forbidden.get() {
            return None;
        }
        let forbids = |error: &io::Error| {
            self.is_forbidden.set(matches!(error.raw_os_error(), Some(libc::EPERM | libc::ENOSYS | libc::EINVAL)));
            self.is_forbidden.get()
        };
        let pipe = self.pipe.take().or_else(|| Pipe::new().ok())?;
        pages::retire(bytes);
        let queued = pipe.fill(bytes).map_err(|error| forbids(&error)).ok()?;
        let sent = pipe.drain(socket, queued);
        let left = queued - sent.as_ref().map_or(0, |sent| *sent);
        // A pipe that is not provably empty is closed: its bytes would go to the next connection.
        if left == 0 || pipe.drain(pipe.sink.as_raw_fd(), left).is_ok_and(|dropped| dropped == left) {
            self.pipe.replace(Some(pipe));
        }
        (!sent.as_ref().is_err_and(forbids)).then_some(sent)
    }
}

impl Pipe {
    fn new() -> io::Result<Self> {
        let sink = File::options().write(true).open("/dev/null")?;
        let (reader, writer) = io::pipe()?;
        // SAFETY: a call without pointers, on an open descriptor. If it fails, a send takes more calls.
        #[allow(unsafe_code)]
        unsafe {
            libc::fcntl(writer.as_raw_fd(), libc::F_SETPIPE_SZ, PIPE_BYTES);
        }
        Ok(Self { reader, writer, sink })
    }

    fn fill(&self, bytes: &[u8]) -> io::Result<usize> {
        let vector = libc::iovec { iov_base: bytes.as_ptr().cast_mut().cast(), iov_len: bytes.len() };
        // SAFETY: the vector describes live memory, which the kernel only reads. It takes references of its own to the pages.
        #[allow(unsafe_code)]
        let queued = unsafe { libc::vmsplice(self.writer.as_raw_fd(), &raw const vector, 1, libc::SPLICE_F_NONBLOCK) };
        usize::try_from(queued).map_err(|_| io::Error::last_os_error())
    }

    fn drain(&self, target: RawFd, len: usize) -> io::Result<usize> {
        let source = self.reader.as_raw_fd();
        // SAFETY: both descriptors are open, and null pointers stand for no offsets.
        #[allow(unsafe_code)]
        let moved = unsafe { libc::splice(source, null_mut(), target, null_mut(), len, libc::SPLICE_F_NONBLOCK) };
        usize::try_from(moved).map_err(|_| io::Error::last_os_error())
    }
}
