//! Listeners and streams: non-blocking system calls; `sockets.rs` says when to make them.
//!
//! The two calls that every request makes bypass the C library's `recv` and `send`. These are points at which a thread can be
//! cancelled, which costs 2 atomic operations a call, and no thread here ever is.

use super::runtime::LinuxRuntime;
use super::sockets::{Registered, Sockets};
use super::splice;
use super::turns::{SHORT_TURN_BYTES, turn_bytes};
use super::zero_copy::Loans;
use crate::counters::add;
use crate::error::{IoError, IoErrorKind, IoResult};
use crate::keepalive;
use crate::net::{ListenOptions, Stream};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use std::cell::{Cell, LazyCell};
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::mem::MaybeUninit;
use std::net::{Shutdown, SocketAddr};
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::time::Duration;

/// The most parts of one `sendmsg`: `IOV_MAX` of Linux.
const PARTS_MAX: usize = 1024;
/// The address and its length in `recvfrom` and `sendto`, which a connected socket does not need.
const NO_PEER: usize = 0;

/// A connection over TCP.
#[derive(Debug)]
pub(crate) struct LinuxStream {
    socket: Registered,
    peer: SocketAddr,
    /// The current value of `SO_RCVLOWAT`.
    low_water: Cell<usize>,
    /// True once the socket is known to be non-blocking, which only a splice needs.
    is_nonblocking: Cell<bool>,
}

/// A listening socket.
#[derive(Debug)]
pub(crate) struct LinuxListener {
    socket: Registered,
    address: SocketAddr,
}

/// A connection that is being moved between two shards.
#[derive(Debug)]
pub(crate) struct LinuxParcel {
    fd: OwnedFd,
    loans: Loans,
    peer: SocketAddr,
}

impl LinuxStream {
    fn new(sockets: &Rc<Sockets>, fd: OwnedFd, peer: SocketAddr) -> IoResult<Self> {
        Self::attach(sockets, LinuxParcel { fd, loans: Loans::default(), peer })
    }

    fn attach(sockets: &Rc<Sockets>, LinuxParcel { fd, loans, peer }: LinuxParcel) -> IoResult<Self> {
        Ok(Self {
            socket: sockets.register(fd, loans)?,
            peer,
            low_water: Cell::new(1),
            is_nonblocking: Cell::new(false),
        })
    }

    /// Makes the socket readable once the kernel holds `bytes` unread bytes; at once if it already does.
    #[inline]
    fn set_low_water(&self, bytes: usize) -> IoResult<()> {
        if self.low_water.get() == bytes { Ok(()) } else { self.change_low_water(bytes) }
    }

    fn change_low_water(&self, bytes: usize) -> IoResult<()> {
        let value = libc::c_int::try_from(bytes).unwrap_or(libc::c_int::MAX);
        let (pointer, len) = ((&raw const value).cast(), size_of::<libc::c_int>() as libc::socklen_t);
        // SAFETY: pointer and length describe a live integer, which the kernel only reads.
        #[allow(unsafe_code)]
        let set = unsafe { libc::setsockopt(self.socket.raw_fd(), libc::SOL_SOCKET, libc::SO_RCVLOWAT, pointer, len) };
        if set != 0 {
            return Err(IoError::new("set SO_RCVLOWAT", io::Error::last_os_error()));
        }
        self.low_water.set(bytes);
        Ok(())
    }

    /// Returns the number of unread bytes in the kernel's buffer.
    fn unread(&self) -> IoResult<usize> {
        let mut bytes: libc::c_int = 0;
        // SAFETY: the call writes one integer, which is live.
        #[allow(unsafe_code)]
        let asked = unsafe { libc::ioctl(self.socket.raw_fd(), libc::FIONREAD, &raw mut bytes) };
        if asked != 0 {
            return Err(IoError::new("read FIONREAD", io::Error::last_os_error()));
        }
        Ok(usize::try_from(bytes).unwrap_or(0))
    }

    /// Receives into the spare capacity of `buf`.
    #[inline]
    fn receive(&self, buf: &mut BytesMut) -> io::Result<usize> {
        let counters = self.socket.counters();
        let room = buf.capacity() - buf.len();
        let target = buf.spare_capacity_mut().as_mut_ptr();
        let fd = self.socket.raw_fd();
        // SAFETY: the kernel writes at most `room` bytes, to spare capacity of `buf` that nothing else refers to.
        #[allow(unsafe_code)]
        let got = unsafe { libc::syscall(libc::SYS_recvfrom, fd, target, room, libc::MSG_DONTWAIT, NO_PEER, NO_PEER) };
        add(&counters.recv_calls, 1);
        let Ok(got) = usize::try_from(got) else { return Err(io::Error::last_os_error()) };
        // SAFETY: the kernel wrote `got` bytes, and `got` is at most `room`.
        #[allow(unsafe_code)]
        unsafe {
            buf.advance_mut(got);
        }
        add(&counters.recv_bytes, got);
        self.socket.sockets().transferred(got);
        if got > 0 && got < room {
            self.socket.drained();
        }
        Ok(got)
    }

    /// Sends all parts. With `may_lend`, large ones may be lent to the kernel.
    async fn send_all(&self, parts: &mut VecDeque<Bytes>, may_lend: bool) -> IoResult<()> {
        advance(parts, 0);
        // The number of parts at the last splice. While it stays, the first one is the rest of the spliced part.
        let mut spliced_at = 0;
        while !parts.is_empty() {
            self.socket.writable().await;
            let (bytes, count) = next_send(parts);
            self.socket.sockets().wait_for_turn(bytes).await;
            let is_large = may_lend && bytes >= SHORT_TURN_BYTES;
            let lent = is_large.then(|| self.lend(parts, bytes, count)).flatten();
            let lent = lent.or_else(|| is_large.then(|| self.splice(parts, bytes, count, &mut spliced_at)).flatten());
            match lent.unwrap_or_else(|| self.send(parts, bytes, 0)) {
                Ok(sent) => {
                    advance(parts, sent);
                    if !parts.is_empty() {
                        self.socket.sockets().yield_if_slice_is_over().await;
                    }
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.socket.not_writable(),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(IoError::new("sendmsg", error)),
            }
        }
        Ok(())
    }

    /// As [`Self::send`], with `MSG_ZEROCOPY`. Returns `None` if that does not pay for `count` parts, or the kernel refuses.
    fn lend(&self, parts: &VecDeque<Bytes>, bytes: usize, count: usize) -> Option<io::Result<usize>> {
        if !self.socket.should_lend(bytes, count) {
            return None;
        }
        match self.send(parts, bytes, libc::MSG_ZEROCOPY) {
            // The limit on locked memory, or that on the socket's pending completions (`net.core.optmem_max`).
            Err(error) if error.raw_os_error() == Some(libc::ENOBUFS) => None,
            sent => Some(sent.inspect(|sent| self.socket.lent(parts, *sent))),
        }
    }

    /// Splices the first part, or copies those before the next one that can be spliced. Returns `None` if none of `count` can.
    fn splice(
        &self,
        parts: &VecDeque<Bytes>,
        bytes: usize,
        count: usize,
        spliced_at: &mut usize,
    ) -> Option<io::Result<usize>> {
        let splicer = self.socket.splicer()?;
        if *spliced_at != parts.len() {
            let before = parts.iter().take(count).position(|part| splice::is_suitable(part))?;
            if before > 0 {
                return Some(self.send(parts, parts.iter().take(before).map(Bytes::len).sum(), libc::MSG_MORE));
            }
        }
        if !self.is_nonblocking.get() {
            SockRef::from(&self.socket.fd()).set_nonblocking(true).ok()?;
            self.is_nonblocking.set(true);
        }
        *spliced_at = parts.len();
        let sent = splicer.send(self.socket.raw_fd(), &parts[0][..bytes.min(parts[0].len())])?;
        Some(sent.and_then(|sent| {
            add(&self.socket.counters().spliced_bytes, sent);
            self.sent(sent.cast_signed())
        }))
    }

    /// Sends up to `bytes` of the first parts with one call; returns the number of bytes sent.
    #[inline]
    fn send(&self, parts: &VecDeque<Bytes>, bytes: usize, flags: libc::c_int) -> io::Result<usize> {
        let flags = flags | libc::MSG_NOSIGNAL | libc::MSG_DONTWAIT;
        if parts.len() != 1 {
            return self.send_vectored(parts, bytes, flags);
        }
        let only = &parts[0];
        let len = only.len().min(bytes);
        let fd = self.socket.raw_fd();
        // SAFETY: pointer and length are within a live part, which the kernel only reads.
        #[allow(unsafe_code)]
        let sent = unsafe { libc::syscall(libc::SYS_sendto, fd, only.as_ptr(), len, flags, NO_PEER, NO_PEER) };
        self.sent(sent as isize)
    }

    /// As [`Self::send`], for several parts. It is never inlined, because each call probes the 16 KiB of its stack frame.
    #[inline(never)]
    fn send_vectored(&self, parts: &VecDeque<Bytes>, bytes: usize, flags: libc::c_int) -> io::Result<usize> {
        let mut vectors = [const { MaybeUninit::<libc::iovec>::uninit() }; PARTS_MAX];
        let (mut count, mut total) = (0, 0);
        for part in parts.iter().take(PARTS_MAX) {
            let len = part.len().min(bytes - total);
            // A `*mut` pointer by type only: the kernel reads the part and does not write.
            vectors[count].write(libc::iovec { iov_base: part.as_ptr().cast_mut().cast(), iov_len: len });
            count += 1;
            total += len;
            if total == bytes {
                break;
            }
        }
        // SAFETY: an all-zero `msghdr` is valid: no address, no control data.
        #[allow(unsafe_code)]
        let mut message: libc::msghdr = unsafe { std::mem::zeroed() };
        message.msg_iov = vectors.as_mut_ptr().cast();
        message.msg_iovlen = count as _;
        // SAFETY: the first `count` vectors are initialised and describe live parts.
        #[allow(unsafe_code)]
        let sent = unsafe { libc::sendmsg(self.socket.raw_fd(), &raw const message, flags) };
        self.sent(sent)
    }

    /// Counts a system call that sends, and converts its result.
    #[inline]
    fn sent(&self, sent: isize) -> io::Result<usize> {
        let counters = self.socket.counters();
        add(&counters.send_calls, 1);
        let Ok(sent) = usize::try_from(sent) else { return Err(io::Error::last_os_error()) };
        add(&counters.send_bytes, sent);
        self.socket.sockets().transferred(sent);
        Ok(sent)
    }

    /// Resets the connection now. Unlike a close, this keeps the descriptor, which reports the completions of lent buffers.
    fn disconnect(&self) {
        let nowhere = libc::sockaddr { sa_family: libc::AF_UNSPEC as libc::sa_family_t, sa_data: [0; 14] };
        // SAFETY: pointer and length describe a live address, which the kernel only reads. If the call fails, the connection
        // ends as after a shutdown.
        #[allow(unsafe_code)]
        unsafe {
            libc::connect(self.socket.raw_fd(), &raw const nowhere, size_of_val(&nowhere) as libc::socklen_t);
        }
    }
}

/// Returns the bytes and the number of parts that the next send offers to the kernel: at most those of one turn.
#[inline]
fn next_send(parts: &VecDeque<Bytes>) -> (usize, usize) {
    let (mut bytes, mut count) = (0, 0);
    // A small response needs no look at the clock.
    let most = LazyCell::new(turn_bytes);
    for part in parts.iter().take(PARTS_MAX) {
        (bytes, count) = (bytes + part.len(), count + 1);
        if bytes >= SHORT_TURN_BYTES && bytes >= *most {
            return (*most, count);
        }
    }
    (bytes, count)
}

/// Removes the first `count` bytes, and parts that were sent completely.
#[inline]
fn advance(parts: &mut VecDeque<Bytes>, mut count: usize) {
    while let Some(first) = parts.front_mut() {
        if count < first.len() {
            first.advance(count);
            return;
        }
        count -= first.len();
        parts.pop_front();
    }
    assert_eq!(count, 0, "more bytes were sent than there are");
}

impl Stream for LinuxStream {
    fn peer_addr(&self) -> SocketAddr {
        self.peer
    }

    async fn read_at_least(&self, buf: &mut BytesMut, least: usize) -> IoResult<usize> {
        assert!((1..=buf.capacity() - buf.len()).contains(&least), "a read needs room for {least} bytes");
        // A read that waits for the peer yields the core anyway.
        if self.socket.is_readable() {
            self.socket.sockets().yield_if_slice_is_over().await;
        }
        loop {
            if !self.socket.is_readable() {
                self.set_low_water(least)?;
            }
            self.socket.readable().await;
            self.socket.sockets().wait_for_turn(least).await;
            match self.receive(buf) {
                Ok(got) => return Ok(got),
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.socket.not_readable(),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(IoError::new("recv", error)),
            }
        }
    }

    async fn readable(&self, least: usize) -> IoResult<()> {
        if !self.socket.is_readable() {
            self.set_low_water(least)?;
        }
        self.socket.readable().await;
        Ok(())
    }

    async fn buffered(&self, least: usize) -> IoResult<bool> {
        if !self.socket.has_hung_up() {
            // The recorded readiness refers to the previous low-water mark. Setting a new one raises an event at once
            // if that many bytes are there.
            self.socket.not_readable();
            self.low_water.set(0);
            self.set_low_water(least)?;
        }
        self.socket.readable().await;
        Ok(self.unread()? >= least)
    }

    fn write_all(&self, parts: &mut VecDeque<Bytes>) -> impl Future<Output = IoResult<()>> {
        self.send_all(parts, false)
    }

    fn lend_all(&self, parts: &mut VecDeque<Bytes>) -> impl Future<Output = IoResult<()>> {
        self.send_all(parts, true)
    }

    fn shutdown(&self) {
        // Fails only if the peer has already disconnected.
        let _ = SockRef::from(&self.socket.fd()).shutdown(Shutdown::Both);
        self.socket.wake();
    }

    fn abort(&self) {
        // When a socket with this option is closed, the kernel drops what it has not delivered.
        let _ = SockRef::from(&self.socket.fd()).set_linger(Some(Duration::ZERO));
        if self.socket.has_loans() {
            self.disconnect();
        }
        self.shutdown();
    }
}

impl LinuxListener {
    pub(crate) fn local_addr(&self) -> SocketAddr {
        self.address
    }

    pub(crate) async fn accept(&self) -> IoResult<LinuxStream> {
        loop {
            self.socket.sockets().yield_if_slice_is_over().await;
            self.socket.readable().await;
            // The accepted socket is close-on-exec. It may block, but each call on it passes `MSG_DONTWAIT`.
            let error = match SockRef::from(&self.socket.fd()).accept() {
                Ok((socket, peer)) => {
                    add(&self.socket.counters().accepted, 1);
                    let Some(peer) = peer.as_socket() else { continue };
                    // If the connection was reset in the meantime, its first read reports that.
                    let _ = socket.set_tcp_nodelay(true);
                    return LinuxStream::new(self.socket.sockets(), socket.into(), peer);
                }
                Err(error) => error,
            };
            match error.raw_os_error() {
                Some(libc::EAGAIN) => self.socket.not_readable(),
                Some(code) if is_of_connection(code) => {}
                _ => return Err(IoError::new("accept", error)),
            }
        }
    }
}

impl LinuxRuntime {
    pub(crate) async fn listen(&self, address: SocketAddr, options: ListenOptions) -> IoResult<LinuxListener> {
        let (socket, bound) = bind(address, options).map_err(|cause| on_address("listen", address, &cause))?;
        Ok(LinuxListener { socket: self.sockets()?.register(socket.into(), Loans::default())?, address: bound })
    }

    pub(crate) async fn connect(&self, address: SocketAddr) -> IoResult<LinuxStream> {
        let fail = |cause: io::Error| on_address("connect", address, &cause);
        let sockets = self.sockets()?;
        let socket = new_socket(address).map_err(fail)?;
        socket.set_tcp_nodelay(true).map_err(fail)?;
        keepalive::for_peer(&socket).map_err(fail)?;
        match socket.connect(&address.into()) {
            Ok(()) => return LinuxStream::new(&sockets, socket.into(), address),
            Err(error) if error.raw_os_error() == Some(libc::EINPROGRESS) => {}
            Err(error) => return Err(fail(error)),
        }
        let stream = LinuxStream::new(&sockets, socket.into(), address)?;
        loop {
            stream.socket.not_writable();
            stream.socket.writable().await;
            let fd = stream.socket.fd();
            let socket = SockRef::from(&fd);
            if let Some(error) = socket.take_error().map_err(fail)? {
                return Err(fail(error));
            }
            match socket.peer_addr() {
                Ok(_) => break,
                // An old event: the socket is not connected yet.
                Err(error) if error.kind() == ErrorKind::NotConnected => {}
                Err(error) => return Err(fail(error)),
            }
        }
        Ok(stream)
    }

    pub(crate) fn pack(&self, stream: LinuxStream) -> LinuxParcel {
        // No read or write can be in progress: they borrow the stream, and this takes it by value.
        if stream.set_low_water(1).is_err() {
            // With the wrong low-water mark the next owner might wait for ever.
            stream.shutdown();
        }
        let (fd, loans) = stream.socket.into_parts();
        LinuxParcel { fd, loans, peer: stream.peer }
    }

    pub(crate) fn unpack(&self, parcel: LinuxParcel) -> IoResult<LinuxStream> {
        LinuxStream::attach(&self.sockets()?, parcel)
    }
}

/// Returns true for an error of `accept` that concerns only one connection, which is gone: the next one may be accepted.
/// After any other error, the same connection would fail again at once.
const fn is_of_connection(code: i32) -> bool {
    use libc::{ECONNABORTED, EHOSTUNREACH, EINTR, ENETDOWN, ENETUNREACH, EPROTO, ETIMEDOUT};
    matches!(code, ECONNABORTED | EHOSTUNREACH | EINTR | ENETDOWN | ENETUNREACH | EPROTO | ETIMEDOUT)
}

fn new_socket(address: SocketAddr) -> io::Result<Socket> {
    Socket::new(Domain::for_address(address), Type::STREAM.nonblocking(), Some(Protocol::TCP))
}

/// Creates a listening socket. Returns its address, too.
fn bind(address: SocketAddr, options: ListenOptions) -> io::Result<(Socket, SocketAddr)> {
    let socket = new_socket(address)?;
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(options.reuse_port)?;
    // Accepted sockets inherit it. Otherwise, a connection whose peer has crashed would stay until something is sent.
    keepalive::for_incoming(&socket)?;
    socket.bind(&address.into())?;
    socket.listen(i32::try_from(options.backlog).unwrap_or(i32::MAX))?;
    let bound = socket.local_addr()?.as_socket().ok_or_else(|| io::Error::from(ErrorKind::InvalidInput))?;
    Ok((socket, bound))
}

/// Creates an error that names the address and keeps the kind of `cause`.
fn on_address(operation: &'static str, address: SocketAddr, cause: &io::Error) -> IoError {
    let kind = IoErrorKind::of(cause);
    let mut error = IoError::new(operation, io::Error::new(cause.kind(), format!("{address}: {cause}")));
    error.kind = kind;
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_errors_of_one_connection_are_passed_over() {
        for code in [libc::ECONNABORTED, libc::EINTR, libc::EPROTO, libc::EHOSTUNREACH] {
            assert!(is_of_connection(code), "{}", io::Error::from_raw_os_error(code));
        }
        // A security module refuses with EACCES, and leaves the connection in the queue.
        for code in [libc::EACCES, libc::EMFILE, libc::ENFILE, libc::ENOBUFS, libc::ENOMEM, libc::EINVAL] {
            assert!(!is_of_connection(code), "{}", io::Error::from_raw_os_error(code));
        }
    }

    #[test]
    fn the_kernel_looks_after_quiet_peers() {
        let anywhere = "127.0.0.1:0".parse().expect("an address");
        let (listener, address) = bind(anywhere, ListenOptions::default()).expect("it listens");
        listener.set_nonblocking(false).expect("it may block");
        let _client = std::net::TcpStream::connect(address).expect("it connects");
        let (accepted, _) = listener.accept().expect("a connection");
        assert!(accepted.keepalive().expect("an option"));
        assert_eq!(accepted.tcp_keepalive_time().expect("an option").as_secs(), 60);
    }
}
