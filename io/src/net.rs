//! Listeners and byte streams.

use crate::backend::{backend, backend_future, backends};
use crate::error::IoResult;
use crate::runtime::{AnyRuntime, Runtime};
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
#[derive(Debug)]
pub struct Listener(AnyListener);

backends!(#[derive(Debug)] Listener(AnyListener): LinuxListener, SimListener);

impl Listener {
    /// Returns the bound address, with the actual port if port 0 was requested.
    pub fn local_addr(&self) -> SocketAddr {
        backend!(AnyListener, &self.0, inner => inner.local_addr())
    }

    /// Waits for the next connection. Skips connections that failed before they were accepted. If the process is out of
    /// descriptors, the error has kind `Other`: wait and try again.
    pub async fn accept(&self) -> IoResult<Socket> {
        backend!(AnyListener, &self.0, inner => inner.accept().await.map(Socket::from))
    }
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

/// A TCP connection.
#[derive(Debug)]
pub struct Socket(AnySocket);

backends!(#[derive(Debug)] Socket(AnySocket): LinuxStream, SimStream);

impl Stream for Socket {
    fn peer_addr(&self) -> SocketAddr {
        backend!(AnySocket, &self.0, inner => inner.peer_addr())
    }

    fn read_at_least(&self, buf: &mut BytesMut, least: usize) -> impl Future<Output = IoResult<usize>> {
        backend_future!(AnySocket, &self.0, inner => inner.read_at_least(buf, least))
    }

    fn readable(&self, least: usize) -> impl Future<Output = IoResult<()>> {
        backend_future!(AnySocket, &self.0, inner => inner.readable(least))
    }

    fn buffered(&self, least: usize) -> impl Future<Output = IoResult<bool>> {
        backend_future!(AnySocket, &self.0, inner => inner.buffered(least))
    }

    fn write_all(&self, parts: &mut VecDeque<Bytes>) -> impl Future<Output = IoResult<()>> {
        backend_future!(AnySocket, &self.0, inner => inner.write_all(parts))
    }

    fn lend_all(&self, parts: &mut VecDeque<Bytes>) -> impl Future<Output = IoResult<()>> {
        backend_future!(AnySocket, &self.0, inner => inner.lend_all(parts))
    }

    fn shutdown(&self) {
        backend!(AnySocket, &self.0, inner => inner.shutdown())
    }

    fn abort(&self) {
        backend!(AnySocket, &self.0, inner => inner.abort())
    }
}

/// A connection that is being moved to another shard of the same process. Dropping it closes the connection.
#[derive(Debug)]
pub struct Parcel(AnyParcel);

backends!(#[derive(Debug)] Parcel(AnyParcel): LinuxParcel, SimParcel);

/// Evaluates an expression with a runtime and a value that it has made.
macro_rules! same_backend {
    ($runtime:expr, $kind:ident, $value:expr, ($inner:ident, $made:ident) => $result:expr) => {
        match ($runtime, $value) {
            #[cfg(feature = "uring")]
            (AnyRuntime::Linux($inner), $kind::Linux($made)) => $result,
            #[cfg(any(feature = "sim", not(feature = "uring")))]
            (AnyRuntime::Sim($inner), $kind::Sim($made)) => $result,
            #[cfg(all(feature = "uring", feature = "sim"))]
            _ => unreachable!("all shards of a node run on the same backend"),
        }
    };
}

/// The network of one shard.
impl Runtime {
    /// Binds an address and listens on it.
    pub async fn listen(&self, address: SocketAddr, options: ListenOptions) -> IoResult<Listener> {
        backend!(AnyRuntime, &self.0, inner => inner.listen(address, options).await.map(Listener::from))
    }

    /// Connects to an address.
    pub async fn connect(&self, address: SocketAddr) -> IoResult<Socket> {
        backend!(AnyRuntime, &self.0, inner => inner.connect(address).await.map(Socket::from))
    }

    /// Detaches a stream from this shard. No read or write may be in progress (asserted).
    pub fn pack(&self, socket: Socket) -> Parcel {
        same_backend!(&self.0, AnySocket, socket.0, (inner, socket) => inner.pack(socket).into())
    }

    /// Attaches a stream that another shard detached.
    pub fn unpack(&self, parcel: Parcel) -> IoResult<Socket> {
        same_backend!(&self.0, AnyParcel, parcel.0, (inner, parcel) => inner.unpack(parcel).map(Socket::from))
    }
}
