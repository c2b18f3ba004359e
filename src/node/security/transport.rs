//! A connection, encrypted or not. Everything above it reads and writes plain text.

use super::tls::{TlsSession, TlsStream};
use bytes::{Bytes, BytesMut};
use coreline_io::{IoResult, Stream};
use std::collections::VecDeque;
use std::net::SocketAddr;

/// See the [module](self). A plain connection costs one comparison a call.
#[derive(Debug)]
pub enum Transport<S> {
    /// The stream itself.
    Plain(S),
    /// Encrypted by TLS.
    Tls(Box<TlsStream<S>>),
}

impl<S: Stream> Transport<S> {
    /// Takes a connection apart, so that it can move to another core: the stream, and what TLS knows of it. No read or
    /// write may be under way.
    pub fn into_parts(self) -> (S, Option<Box<TlsSession>>) {
        match self {
            Self::Plain(stream) => (stream, None),
            Self::Tls(tls) => {
                let (stream, session) = tls.into_parts();
                (stream, Some(session))
            }
        }
    }

    /// Puts the parts of a connection together again.
    pub(crate) fn from_parts(stream: S, session: Option<Box<TlsSession>>) -> Self {
        match session {
            None => Self::Plain(stream),
            Some(session) => Self::Tls(Box::new(TlsStream::from_parts(stream, session))),
        }
    }
}

// The futures of TLS are boxed: most connections are idle, and plain ones must not keep room for them.
impl<S: Stream> Stream for Transport<S> {
    fn peer_addr(&self) -> SocketAddr {
        match self {
            Self::Plain(stream) => stream.peer_addr(),
            Self::Tls(tls) => tls.peer_addr(),
        }
    }

    async fn read_at_least(&self, buf: &mut BytesMut, least: usize) -> IoResult<usize> {
        match self {
            Self::Plain(stream) => stream.read_at_least(buf, least).await,
            Self::Tls(tls) => Box::pin(tls.read_at_least(buf, least)).await,
        }
    }

    async fn readable(&self, least: usize) -> IoResult<()> {
        match self {
            Self::Plain(stream) => stream.readable(least).await,
            Self::Tls(tls) => Box::pin(tls.readable(least)).await,
        }
    }

    async fn buffered(&self, least: usize) -> IoResult<bool> {
        match self {
            Self::Plain(stream) => stream.buffered(least).await,
            Self::Tls(tls) => Box::pin(tls.buffered(least)).await,
        }
    }

    async fn write_all(&self, parts: &mut VecDeque<Bytes>) -> IoResult<()> {
        match self {
            Self::Plain(stream) => stream.write_all(parts).await,
            Self::Tls(tls) => Box::pin(tls.write_all(parts)).await,
        }
    }

    async fn lend_all(&self, parts: &mut VecDeque<Bytes>) -> IoResult<()> {
        match self {
            Self::Plain(stream) => stream.lend_all(parts).await,
            // Encrypted records are in the processor's cache, and their buffer is used again at once.
            Self::Tls(tls) => Box::pin(tls.write_all(parts)).await,
        }
    }

    fn shutdown(&self) {
        match self {
            Self::Plain(stream) => stream.shutdown(),
            Self::Tls(tls) => tls.shutdown(),
        }
    }

    fn abort(&self) {
        match self {
            Self::Plain(stream) => stream.abort(),
            Self::Tls(tls) => tls.abort(),
        }
    }
}
