//! Reads whole requests off a socket. Small frames are slices of one shared buffer; a large frame gets a buffer of exactly
//! its size.

use super::request_memory::{COUNTED_WHOLE, RequestMemory, Reservation};
use bytes::{Buf, BytesMut};
use coreline_formats::protocol::ApiKey;
use coreline_formats::protocol::frame::{FrameSizeError, SIZE_LEN, frame_size, token_size};
use coreline_io::{FRESH_BUFFER, IoError, IoResult, Monotonic, Runtime, Stream};
use coreline_security::server_login::Expected;
use futures_util::future::{Either, select};
use std::cell::Cell;
use std::pin::pin;
use std::time::Duration;

/// A frame larger than this gets a buffer of its own. Its records stay in the buffer until they are in a segment, and must
/// not keep other requests' bytes in memory that long.
pub(crate) const LARGE_FRAME: usize = 16 << 10;
/// Up to this size, requests of followers never wait for memory: enough for the positions of 7,000 partitions.
const FOLLOWER_FRAME: usize = 256 << 10;
/// The read buffer of a quiet connection.
const QUIET_BUFFER: usize = 4 << 10;
/// The read buffer of a connection that receives many small frames.
const BUSY_BUFFER: usize = 64 << 10;

/// A large frame gets its buffer once this many of its bytes have arrived. One read gives at least as much, unless the
/// client has sent less.
const FIRST_BYTES: usize = 1 << 10;

/// The socket wakes the core after this many bytes of a large frame, not at every packet: one wake-up costs as much as
/// copying about 50 KiB.
const WAKE_BYTES_MAX: usize = 256 << 10;

/// While other requests wait for memory, a client that has sent a part of a request must send at least this many more
/// bytes within [`PROGRESS_TIME`].
const PROGRESS_BYTES: usize = 64 << 10;
/// The time limit for [`PROGRESS_BYTES`].
const PROGRESS_TIME: Duration = Duration::from_secs(10);
/// The time limit for [`PROGRESS_BYTES`] if the request uses memory that is reserved for complete requests.
const PROGRESS_TIME_COMPLETE: Duration = Duration::from_secs(1);
/// How long a request that exceeds the memory limit may take to complete. Kafka's producers give up after the same time
/// (`delivery.timeout.ms`).
const OVER_LIMIT_TIME: Duration = Duration::from_secs(120);

/// A complete request without its size prefix.
#[derive(Debug)]
pub(crate) struct Frame {
    /// Header and body. No other frame shares this memory.
    pub bytes: BytesMut,
    /// Keep the reservation as long as the request is handled.
    pub memory: Reservation,
}

/// Why no further frame can be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    /// The client closed between two frames.
    #[error("closed by the client")]
    Closed,
    /// The client closed inside a frame.
    #[error("closed by the client after {read} of the {size} bytes of a frame")]
    Cut {
        /// Bytes that arrived.
        read: usize,
        /// Bytes that the client announced.
        size: usize,
    },
    /// The client stopped inside a frame, and other requests need the memory.
    #[error(
        "timed out after receiving {read} of the {size} bytes of a request, while other requests were waiting for its \
         memory; the client may retry. For clients this slow, increase queued.max.request.bytes"
    )]
    Stopped {
        /// Bytes that arrived.
        read: usize,
        /// Bytes that the client announced.
        size: usize,
    },
    /// The announced size is not allowed.
    #[error("{0}")]
    Size(#[from] FrameSizeError),
    /// An error of the socket.
    #[error("{0}")]
    Io(#[from] IoError),
}

/// The client that sends frames, and the shard's clock.
#[derive(Debug)]
pub(crate) struct Peer<'a, S> {
    /// The shard's runtime.
    pub runtime: &'a Runtime,
    /// The client's stream.
    pub stream: &'a S,
    /// When bytes of a large frame arrived last. A large frame may take longer than a connection may be idle.
    pub last_active: &'a Cell<Monotonic>,
}

/// Reads the frames of one connection.
#[derive(Debug)]
pub(crate) struct FrameReader {
    /// Bytes that were read and are not part of a returned frame.
    buf: BytesMut,
    size_max: usize,
    /// What the client must send next.
    expected: Expected,
    memory: RequestMemory,
    /// The size of the next read buffer.
    room: usize,
    /// The number of reads so far.
    reads: u64,
    /// Bytes that were copied because a frame came in pieces, since the last [`FrameReader::take_copied`].
    copied: usize,
}

impl FrameReader {
    /// Creates a reader for frames of up to `size_max` bytes. `unread` are bytes that were read before.
    pub(crate) fn new(unread: BytesMut, size_max: usize, memory: RequestMemory) -> Self {
        Self { buf: unread, size_max, expected: Expected::Requests, memory, room: QUIET_BUFFER, reads: 0, copied: 0 }
    }

    /// Returns the bytes that were read and are not part of a returned frame.
    pub(crate) fn into_unread(self) -> BytesMut {
        self.buf
    }

    /// Changes the largest size of the next frame, and what it must be.
    pub(crate) fn limit(&mut self, size_max: usize, expected: Expected) {
        self.size_max = size_max;
        self.expected = expected;
    }

    /// Returns the size of the next frame; `None` until that has arrived.
    fn next_size(&self) -> Result<Option<usize>, FrameSizeError> {
        let read = if self.expected == Expected::BareToken { token_size } else { frame_size };
        read(&self.buf, self.size_max)
    }

    /// Returns the number of reads off the stream. If it does not change, the next frame arrived together with the one
    /// before.
    pub(crate) fn reads(&self) -> u64 {
        self.reads
    }

    /// Returns the number of bytes that were copied since the last call.
    pub(crate) fn take_copied(&mut self) -> usize {
        std::mem::take(&mut self.copied)
    }

    /// Returns true if the next frame has been read completely.
    pub(crate) fn has_frame(&self) -> bool {
        matches!(self.next_size(), Ok(Some(size)) if self.buf.len() >= SIZE_LEN + size)
    }

    /// Reads the next frame. Waits for the client, and for memory if the frame is large.
    ///
    /// # Errors
    /// The client closed the connection, announced an invalid size, or stopped while others waited for memory; or the
    /// socket failed.
    pub(crate) async fn next<S: Stream>(&mut self, peer: Peer<'_, S>) -> Result<Frame, FrameError> {
        let stream = peer.stream;
        let size = loop {
            if let Some(size) = self.next_size()? {
                break size;
            }
            if self.fill(stream).await? == 0 {
                let read = self.buf.len();
                return Err(if read == 0 { FrameError::Closed } else { FrameError::Cut { read, size: SIZE_LEN } });
            }
        };
        if size > LARGE_FRAME {
            // An announced size alone reserves no memory.
            while self.buf.len() < SIZE_LEN + FIRST_BYTES {
                if self.fill(stream).await? == 0 {
                    return Err(FrameError::Cut { read: self.buf.len() - SIZE_LEN, size });
                }
            }
            // The requests that use up the memory may wait for what a follower tells.
            if size > FOLLOWER_FRAME || !self.is_of_follower() {
                // Boxed, because most connections never receive a large frame.
                return Box::pin(self.large(&peer, size)).await;
            }
        }
        let bytes = self.small(stream, size).await?;
        Ok(Frame { bytes, memory: self.memory.reserve_small(size) })
    }

    /// Waits until the client has closed the connection after its last frame, or the connection breaks. If another frame
    /// comes first, only its beginning is read, and the call waits for ever.
    pub(crate) async fn ended<S: Stream>(&mut self, stream: &S) -> FrameError {
        if self.buf.is_empty() {
            match self.fill(stream).await {
                Ok(0) => return FrameError::Closed,
                Ok(_) => {}
                Err(error) => return error,
            }
        }
        std::future::pending().await
    }

    /// Waits until the client sends no more, whatever frames come before that: they are kept for [`Self::next`]. Behind more
    /// than [`LARGE_FRAME`] bytes, the end is not seen, and the call waits for ever.
    ///
    /// # Errors
    /// The socket failed.
    pub(crate) async fn read_to_end<S: Stream>(&mut self, stream: &S) -> Result<(), FrameError> {
        while self.buf.len() <= LARGE_FRAME {
            if self.fill(stream).await? == 0 {
                return Ok(());
            }
        }
        std::future::pending().await
    }

    /// Returns true if the next frame is a request of a follower. Its first bytes must have arrived.
    fn is_of_follower(&self) -> bool {
        self.expected == Expected::Requests
            && self.buf.get(SIZE_LEN..SIZE_LEN + 2) == Some(&(ApiKey::ReplicaFetch as i16).to_be_bytes()[..])
    }

    async fn small<S: Stream>(&mut self, stream: &S, size: usize) -> Result<BytesMut, FrameError> {
        while self.buf.len() < SIZE_LEN + size {
            if self.fill(stream).await? == 0 {
                return Err(FrameError::Cut { read: self.buf.len() - SIZE_LEN, size });
            }
        }
        self.buf.advance(SIZE_LEN);
        Ok(self.buf.split_to(size))
    }

    async fn large<S: Stream>(&mut self, peer: &Peer<'_, S>, size: usize) -> Result<Frame, FrameError> {
        self.buf.advance(SIZE_LEN);
        let ahead = self.buf.len().min(size);
        if ahead < size {
            peer.stream.readable((size - ahead).min(WAKE_BYTES_MAX)).await?;
        }
        let reserved = self.memory.begin_large();
        let mut reading = Reading { size, reserved, progress_time: PROGRESS_TIME, over_limit_until: None };
        reading.make_room(&self.memory, peer, ahead).await?;
        let (mut frame, mut rest) = reading.buffer(ahead);
        frame.extend_from_slice(&self.buf[..ahead]);
        self.copied += ahead;
        self.buf.advance(ahead);
        // Another large frame probably follows. Its first bytes are copied out of the shared buffer, so keep that small.
        self.room = QUIET_BUFFER;
        while frame.len() < size {
            let received = frame.len();
            let memory = &self.memory;
            if received == frame.capacity() {
                let least = (size - received).min(WAKE_BYTES_MAX);
                reading.wait(memory, peer, received, least, async |least| peer.stream.readable(least).await).await?;
                reading.make_room(memory, peer, received).await?;
                let after = rest.split_off(reading.next_end(received) - received);
                // Both buffers are neighbours in one allocation, so `unsplit` copies nothing.
                frame.unsplit(std::mem::replace(&mut rest, after));
            }
            self.reads += 1;
            let least = (frame.capacity() - received).min(WAKE_BYTES_MAX);
            let read = async |least| peer.stream.read_at_least(&mut frame, least).await;
            if reading.wait(memory, peer, received, least, read).await? == 0 {
                return Err(FrameError::Cut { read: received, size });
            }
            peer.last_active.set(peer.runtime.now());
        }
        Ok(Frame { bytes: frame, memory: reading.reserved })
    }

    async fn fill<S: Stream>(&mut self, stream: &S) -> Result<usize, FrameError> {
        if self.buf.capacity() - self.buf.len() < QUIET_BUFFER / 2 {
            // `reserve` copies the beginning of the frame that is in the buffer.
            self.copied += self.buf.len();
            self.buf.reserve(self.room);
        }
        let room = self.buf.capacity() - self.buf.len();
        self.reads += 1;
        let read = stream.read(&mut self.buf).await?;
        self.room = if read == room { BUSY_BUFFER } else { QUIET_BUFFER };
        Ok(read)
    }
}

/// A large frame that is being read.
struct Reading {
    size: usize,
    reserved: Reservation,
    /// How long the client may take for [`PROGRESS_BYTES`] while other requests wait for memory.
    progress_time: Duration,
    /// The deadline of a request that exceeds the memory limit.
    over_limit_until: Option<Monotonic>,
}

impl Reading {
    /// Reserves memory for the bytes after the first `received`: for all of them, or for the next piece. Waits for room.
    async fn make_room<S: Stream>(
        &mut self,
        memory: &RequestMemory,
        peer: &Peer<'_, S>,
        received: usize,
    ) -> Result<(), FrameError> {
        let more = self.next_end(received).saturating_sub(self.reserved.bytes());
        if self.reserved.try_grow(more) {
            return Ok(());
        }
        let rest = self.size - received;
        if self.size <= COUNTED_WHOLE {
            // The request stays in the kernel until it is complete: no other request then waits for this client. If the
            // kernel's buffer is too small for it, a client that has filled the buffer sends fast: either the rest arrives
            // as fast as it is read, or the client runs into the short time limit.
            if rest > 0 && !peer.stream.buffered(rest).await? {
                self.progress_time = PROGRESS_TIME_COMPLETE;
            }
            self.reserved.grow_complete(more).await;
            return Ok(());
        }
        // A client that has stopped sending must not take a place in the queue.
        let sent = async |least| peer.stream.buffered(least).await.map(drop);
        self.wait(memory, peer, received, rest.min(WAKE_BYTES_MAX), sent).await?;
        self.reserved.grow_half_read(peer.runtime, more).await;
        if self.reserved.is_over_limit() {
            self.over_limit_until = Some(peer.runtime.now().plus(OVER_LIMIT_TIME));
        }
        Ok(())
    }

    /// Returns the end of the piece that begins after `received` bytes.
    fn next_end(&self, received: usize) -> usize {
        if self.size > COUNTED_WHOLE { self.size.min(received + WAKE_BYTES_MAX) } else { self.size }
    }

    /// Returns an empty buffer with room for `ahead` bytes and the first piece, and the rest of the same allocation.
    fn buffer(&self, ahead: usize) -> (BytesMut, BytesMut) {
        // Memory that is counted in pieces must be unused before. The allocator guarantees that for buffers of at least
        // `FRESH_BUFFER` bytes.
        let least = if self.size > COUNTED_WHOLE { FRESH_BUFFER } else { 0 };
        let mut frame = BytesMut::with_capacity(self.size.max(least));
        if frame.capacity() > self.size {
            drop(frame.split_off(self.size));
        }
        let end = self.next_end(ahead);
        let rest = if end < self.size { frame.split_off(end) } else { BytesMut::new() };
        (frame, rest)
    }

    /// Waits until the client has sent more, after the first `received` bytes. A client that stops keeps its memory as long
    /// as no other request needs it.
    async fn wait<S: Stream, T>(
        &self,
        memory: &RequestMemory,
        peer: &Peer<'_, S>,
        received: usize,
        least: usize,
        mut sent: impl AsyncFnMut(usize) -> IoResult<T>,
    ) -> Result<T, FrameError> {
        if self.over_limit_until.is_none() && self.reserved.bytes() == 0 {
            return Ok(sent(least).await?);
        }
        if self.over_limit_until.is_none() && !memory.is_wanted() {
            let sent = pin!(sent(least));
            let wanted = pin!(memory.wanted());
            if let Either::Left((result, _)) = select(sent, wanted).await {
                return Ok(result?);
            }
        }
        loop {
            let now = peer.runtime.now();
            let time =
                self.over_limit_until.map_or(self.progress_time, |until| until.since(now).min(self.progress_time));
            let sent = pin!(sent(least.min(PROGRESS_BYTES)));
            let too_long = pin!(peer.runtime.sleep(time));
            match select(sent, too_long).await {
                Either::Left((result, _)) => return Ok(result?),
                Either::Right(_) if self.over_limit_until.is_some() || memory.is_wanted() => {
                    return Err(FrameError::Stopped { read: received, size: self.size });
                }
                Either::Right(_) => {}
            }
        }
    }
}
