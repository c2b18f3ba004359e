//! Writes standard error on a thread of its own. It is often a pipe whose reader may stop, and no shard must wait for that.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::os::fd::RawFd;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Beyond this many waiting bytes, messages are dropped.
const QUEUED_BYTES_MAX: usize = 512 << 10;
/// The size that Linux lets any user give a pipe. It has room for the whole queue.
const LAST_PIPE_BYTES: libc::c_int = 1 << 20;
/// How long a process that exits waits for its last messages.
const EXIT_WAIT: Duration = Duration::from_secs(3);
/// How long a process that has failed waits for them while standard error accepts nothing. Its other cores serve meanwhile.
const BLOCKED_WAIT: Duration = Duration::from_millis(100);

struct Queue {
    has_thread: bool,
    is_exiting: bool,
    messages: VecDeque<Vec<u8>>,
    /// Also counts the message that is being written.
    bytes: usize,
    dropped: u64,
}

static QUEUE: Mutex<Queue> =
    Mutex::new(Queue { has_thread: false, is_exiting: false, messages: VecDeque::new(), bytes: 0, dropped: 0 });
static CHANGED: Condvar = Condvar::new();

fn queue() -> MutexGuard<'static, Queue> {
    QUEUE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Starts the thread. From now on, the process must call [`finish`] before it exits.
///
/// # Errors
/// The thread cannot be created.
pub fn write_in_background() -> io::Result<()> {
    let mut queue = queue();
    if !queue.has_thread {
        std::thread::Builder::new().name("coreline-log".into()).spawn(write_queued)?;
        queue.has_thread = true;
    }
    Ok(())
}

/// Writes a message of whole lines. After [`write_in_background`], it never waits.
pub fn write(message: &[u8]) {
    let mut queue = queue();
    if !queue.has_thread {
        drop(queue);
        // Standard error may be on a failed disk, and there is no other place to report that.
        let _ = io::stderr().write_all(message);
    } else if queue.bytes >= QUEUED_BYTES_MAX && !queue.is_exiting {
        queue.dropped += 1;
    } else {
        queue.bytes += message.len();
        queue.messages.push_back(message.to_vec());
        drop(queue);
        CHANGED.notify_all();
    }
}

/// Writes a message of a process that is about to exit. It is not dropped, however many others wait.
pub fn write_last(message: &[u8]) {
    queue().is_exiting = true;
    write(message);
}

/// Returns the number of messages that were dropped, or could not be written.
pub fn dropped() -> u64 {
    queue().dropped
}

/// Waits until all messages are written, but no longer than `limit`.
pub fn flush(limit: Duration) {
    drop(CHANGED.wait_timeout_while(queue(), limit, |queue| queue.bytes > 0));
}

/// Writes the waiting messages of a process that is about to exit. A full pipe is enlarged for them.
pub fn finish() {
    if begin_exit(|| ()) {
        flush(EXIT_WAIT);
    }
}

/// As [`finish`], for a process that has failed and must stop serving. It also writes the messages of `last_words`, and does not wait for
/// a reader that has stopped.
pub fn finish_at_once(last_words: impl FnOnce()) {
    if begin_exit(last_words) {
        for _ in 0..EXIT_WAIT.as_millis() / BLOCKED_WAIT.as_millis() {
            flush(BLOCKED_WAIT);
            if queue().bytes == 0 || is_blocked(libc::STDERR_FILENO) {
                return;
            }
        }
    }
}

/// Returns true if messages wait.
fn begin_exit(last_words: impl FnOnce()) -> bool {
    queue().is_exiting = true;
    last_words();
    let has_messages = queue().bytes > 0;
    if has_messages {
        // SAFETY: the call takes no pointer. It fails without effect if the descriptor is no pipe.
        #[allow(unsafe_code)]
        unsafe {
            libc::fcntl(libc::STDERR_FILENO, libc::F_SETPIPE_SZ, LAST_PIPE_BYTES);
        }
    }
    has_messages
}

/// Returns true if a write to a descriptor would wait.
fn is_blocked(fd: RawFd) -> bool {
    let mut asked = libc::pollfd { fd, events: libc::POLLOUT, revents: 0 };
    // SAFETY: the pointer is valid for 1 element during the call.
    #[allow(unsafe_code)]
    let ready = unsafe { libc::poll(&raw mut asked, 1, 0) };
    ready == 0
}

fn write_queued() {
    let mut reported = 0;
    loop {
        let waited = CHANGED.wait_while(queue(), |queue| queue.messages.is_empty());
        let Some(message) = waited.unwrap_or_else(PoisonError::into_inner).messages.pop_front() else { continue };
        let is_written = io::stderr().write_all(&message).is_ok();
        let mut queue = queue();
        queue.bytes -= message.len();
        queue.dropped += u64::from(!is_written);
        let count = if is_written && queue.bytes == 0 { queue.dropped - reported } else { 0 };
        drop(queue);
        CHANGED.notify_all();
        if count > 0 {
            reported += count;
            tracing::warn!(count, "dropped log messages, because standard error did not accept them in time");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::fd::AsRawFd;
    use std::os::unix::net::UnixStream;

    #[test]
    fn a_socket_whose_reader_has_stopped_is_blocked() {
        let (mut socket, _reader) = UnixStream::pair().expect("a pair of sockets");
        assert!(!is_blocked(socket.as_raw_fd()));
        socket.set_nonblocking(true).expect("a socket");
        while socket.write(&[0; 4096]).is_ok() {}
        assert!(is_blocked(socket.as_raw_fd()));
    }
}
