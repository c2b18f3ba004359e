//! A stream that is encrypted by TLS.
//!
//! One task may read while another writes. They share the [`TlsSession`], but never across a wait. What the session has
//! to tell the peer by itself, an alert for example, is sent at once if that needs no waiting, and otherwise before the
//! next write.

use super::established_session::PIECE;
use super::session::TlsSession;
use bytes::{Bytes, BytesMut};
use coreline_io::{IoError, IoResult, Stream};
use coreline_security::tls_errors::ConnectionError;
use futures_util::FutureExt;
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::task::Poll;

thread_local! {
    /// Memory for encrypted bytes, in which the connections of a core receive in turn: it stays in the processor's cache.
    static MEMORY: Cell<BytesMut> = Cell::default();
}

/// A stream that is encrypted by TLS. Whoever uses it reads and writes plain text.
#[derive(Debug)]
pub struct TlsStream<S> {
    stream: S,
    session: RefCell<Box<TlsSession>>,
    /// A task writes to `stream`.
    is_writing: Cell<bool>,
}

/// Encrypted bytes on their way to the network. What is left when the write ends, or is given up, is sent by the next
/// one: the peer cannot decrypt what follows a gap.
struct Sending<'a, S> {
    to: &'a TlsStream<S>,
    bytes: VecDeque<Bytes>,
}

impl<S> Drop for Sending<'_, S> {
    fn drop(&mut self) {
        self.to.session.borrow_mut().put_back(std::mem::take(&mut self.bytes));
        self.to.is_writing.set(false);
    }
}

/// Returns the error of a connection whose peer breaks the protocol, or has ended the session.
fn broken(error: rustls::Error) -> IoError {
    IoError::new("TLS", std::io::Error::new(ErrorKind::InvalidData, ConnectionError(error)))
}

/// Lets other tasks run.
async fn pause() {
    let mut has_paused = false;
    std::future::poll_fn(|context| {
        if std::mem::replace(&mut has_paused, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

impl<S: Stream> TlsStream<S> {
    pub(in crate::security) fn into_parts(self) -> (S, Box<TlsSession>) {
        (self.stream, self.session.into_inner())
    }

    pub(in crate::security) fn from_parts(stream: S, session: Box<TlsSession>) -> Self {
        Self { stream, session: RefCell::new(session), is_writing: Cell::new(false) }
    }

    /// Returns what `read` finds in the peer's own certificate; `None` if the peer has shown none.
    pub(super) fn peer_certificate<T>(&self, read: impl FnOnce(&[u8]) -> T) -> Option<T> {
        self.session.borrow().peer_certificate().map(read)
    }

    /// Begins a write. No other may be under way.
    fn begin(&self) -> Sending<'_, S> {
        assert!(!self.is_writing.replace(true), "one task writes at a time");
        Sending { to: self, bytes: VecDeque::new() }
    }

    /// Sends what the session has for the peer, as far as that needs no waiting.
    fn send_now(&self) {
        // The write that is under way, or the next one, sends it.
        if self.is_writing.get() {
            return;
        }
        let bytes = self.session.borrow_mut().take_unsent();
        if !bytes.is_empty() {
            let mut sending = self.begin();
            sending.bytes = bytes;
            // An error means that nobody is there to be told.
            let _ = self.stream.write_all(&mut sending.bytes).now_or_never();
        }
    }
}

impl<S: Stream> Stream for TlsStream<S> {
    fn peer_addr(&self) -> SocketAddr {
        self.stream.peer_addr()
    }

    async fn read_at_least(&self, buf: &mut BytesMut, least: usize) -> IoResult<usize> {
        let before = buf.len();
        let room = buf.capacity() - buf.len();
        assert!((1..=room).contains(&least), "a read needs room for {least} bytes");
        self.session.borrow_mut().take_text(buf);
        while buf.len() == before {
            let missing = {
                let session = self.session.borrow();
                if session.has_ended().map_err(broken)? {
                    break;
                }
                session.missing(least.min(PIECE))
            };
            self.stream.readable(missing).await?;
            let (read, received) = {
                let mut session = self.session.borrow_mut();
                let mut bytes = session.room_in(MEMORY.take(), room);
                let read = self.stream.read(&mut bytes).now_or_never();
                let received = session.receive(bytes, buf);
                MEMORY.set(session.take_memory());
                (read, received)
            };
            // There was nothing, or it is the turn of another task. A connection that waits must have no buffer.
            let Some(read) = read else {
                pause().await;
                continue;
            };
            if read? == 0 {
                break;
            }
            self.send_now();
            // What came before the error is good. The next call returns the error.
            if buf.len() == before {
                received.map_err(broken)?;
            }
        }
        Ok(buf.len() - before)
    }

    async fn readable(&self, least: usize) -> IoResult<()> {
        let missing = {
            let session = self.session.borrow();
            // The next read returns an error, too.
            if session.text_len() > 0 || session.has_ended().unwrap_or(true) {
                return Ok(());
            }
            session.missing(least.min(PIECE))
        };
        self.stream.readable(missing).await
    }

    async fn buffered(&self, least: usize) -> IoResult<bool> {
        let missing = {
            let session = self.session.borrow();
            let text = session.text_len();
            if text >= least || session.has_ended().unwrap_or(true) {
                return Ok(text >= least);
            }
            session.missing(least - text)
        };
        self.stream.buffered(missing).await
    }

    async fn write_all(&self, parts: &mut VecDeque<Bytes>) -> IoResult<()> {
        let mut sending = self.begin();
        loop {
            {
                let mut session = self.session.borrow_mut();
                if !parts.is_empty() {
                    session.encrypt(parts).map_err(broken)?;
                }
                sending.bytes = session.take_unsent();
            }
            if sending.bytes.is_empty() {
                return Ok(());
            }
            self.stream.write_all(&mut sending.bytes).await?;
            if !parts.is_empty() {
                pause().await;
            }
        }
    }

    fn shutdown(&self) {
        if !self.is_writing.get() {
            self.session.borrow_mut().close();
            self.send_now();
        }
        self.stream.shutdown();
    }

    fn abort(&self) {
        self.stream.abort();
    }
}

#[cfg(test)]
mod tests {
    use super::super::fuzz::CONFIGS;
    use super::*;
    use std::pin::pin;
    use std::sync::Arc;

    /// A stream that seems to have bytes, and has none.
    struct Empty;

    impl Stream for Empty {
        fn peer_addr(&self) -> SocketAddr {
            ([127, 0, 0, 1], 1).into()
        }

        async fn read_at_least(&self, _buf: &mut BytesMut, _least: usize) -> IoResult<usize> {
            std::future::pending().await
        }

        async fn readable(&self, _least: usize) -> IoResult<()> {
            Ok(())
        }

        async fn buffered(&self, _least: usize) -> IoResult<bool> {
            Ok(false)
        }

        async fn write_all(&self, _parts: &mut VecDeque<Bytes>) -> IoResult<()> {
            Ok(())
        }

        fn shutdown(&self) {}

        fn abort(&self) {}
    }

    #[test]
    fn a_connection_that_waits_has_no_buffer() {
        let session = TlsSession::server(Arc::clone(&CONFIGS.0)).expect("a server");
        let stream = TlsStream::from_parts(Empty, Box::new(session));
        let mut buf = BytesMut::with_capacity(100);
        let mut reading = pin!(stream.read(&mut buf));
        assert!(reading.as_mut().now_or_never().is_none());
        assert!(MEMORY.take().capacity() > 0, "it is there for other connections");
    }
}
