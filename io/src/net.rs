//! Listeners and byte streams.

use crate::error::IoResult;
use bytes::{Bytes, BytesMut};
use std::collections::VecDeque;
use std::net::SocketAddr;

/// Options of a listening socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListenOptions {
    /// Let several shards listen on one address; the kernel spreads the connections (`SO_REUSEPORT`).
    pub reuse_port: bool,
    /// Connections that the kernel queues before `accept`.
    pub backlog: u32,
}

impl Default for ListenOptions {
    fn default() -> Self {
        Self { reuse_port: true, backlog: 1024 }
    }
}

/// Accepts connections for one shard.
pub trait Listener: 'static {
    /// The backend's stream.
    type Stream: Stream;
    /// Returns the bound address, with the actual port if port 0 was requested.
    fn local_addr(&self) -> SocketAddr;
    /// Waits for the next connection. Skips connections that failed before they were accepted. If the process is out of
    /// descriptors, the error has kind `Other`: wait and try again.
    fn accept(&self) -> impl Future<Output = IoResult<Self::Stream>>;
}

/// A connected byte stream. At most one task reads and one task writes; they may share the stream in an `Rc`.
pub trait Stream: 'static {
    /// Returns the address of the peer.
    fn peer_addr(&self) -> SocketAddr;

    /// Waits for bytes and appends as many as fit into `buf`'s spare capacity, which must not be empty (asserted).
    /// Returns the number of bytes; 0 means the end of the stream.
    fn read(&self, buf: &mut BytesMut) -> impl Future<Output = IoResult<usize>> {
        self.read_at_least(buf, 1)
    }

    /// Reads like [`Stream::read`], for callers that cannot use fewer than `least` bytes (at least 1, at most the spare
    /// capacity: asserted). The call may still return fewer bytes, but it wakes a waiting task only once for all
    /// `least` bytes, not for each packet (`SO_RCVLOWAT`). If the peer sends fewer, the call waits until the stream
    /// ends.
    fn read_at_least(&self, buf: &mut BytesMut, least: usize) -> impl Future<Output = IoResult<usize>>;

    /// Waits like [`Stream::read_at_least`] but reads nothing, so that a waiting caller needs no buffer. May return
    /// early if some bytes arrived before the call.
    fn readable(&self, least: usize) -> impl Future<Output = IoResult<()>>;

    /// Waits until the kernel holds `least` unread bytes. Returns false if that cannot happen: the stream has ended, or
    /// the kernel does not buffer that many. Costs two system calls even if the bytes are there.
    fn buffered(&self, least: usize) -> impl Future<Output = IoResult<bool>>;

    /// Sends all parts in order and removes sent bytes from `parts`; copies nothing in user space where the backend can
    /// avoid it. After an error an unknown number of bytes was sent: only closing the stream makes sense.
    fn write_all(&self, parts: &mut VecDeque<Bytes>) -> impl Future<Output = IoResult<()>>;

    /// Sends as [`Stream::write_all`] does, but may lend large parts to the kernel instead of having them copied. The stream
    /// then holds references to them after the call, and even after it is dropped.
    fn lend_all(&self, parts: &mut VecDeque<Bytes>) -> impl Future<Output = IoResult<()>> {
        self.write_all(parts)
    }

    /// Closes both directions now; a pending read returns 0 or an error.
    fn shutdown(&self);

    /// Closes both directions as [`Stream::shutdown`] does. Once the stream is dropped, what has not reached the peer
    /// is forgotten. After a shutdown alone, the kernel goes on sending it for minutes, and the peer gets it when the
    /// network works again.
    fn abort(&self);
}

/// The network of one shard.
pub trait Net {
    /// The backend's stream.
    type Stream: Stream;
    /// The backend's listener.
    type Listener: Listener<Stream = Self::Stream>;
    /// A connection that is being moved to another shard of the same process.
    type Parcel: Send + 'static;

    /// Binds an address and listens on it.
    fn listen(&self, address: SocketAddr, options: ListenOptions) -> impl Future<Output = IoResult<Self::Listener>>;
    /// Connects to an address.
    fn connect(&self, address: SocketAddr) -> impl Future<Output = IoResult<Self::Stream>>;
    /// Detaches a stream from this shard. No read or write may be in progress (asserted).
    fn pack(&self, stream: Self::Stream) -> Self::Parcel;
    /// Attaches a stream that another shard detached.
    fn unpack(&self, parcel: Self::Parcel) -> IoResult<Self::Stream>;
}
