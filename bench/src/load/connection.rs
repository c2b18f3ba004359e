//! Connections of the load generator. They pipeline requests, and use fixed versions instead of negotiating them.

use super::LoadError;
use bytes::Bytes;
use coreline_connection::{ConnectOptions, Socket, decode_response, read_frame};
use coreline_formats::protocol::client_frame::encode_request;
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request, StrBytes};
use std::io::{self, BufReader, Read, Write};
use std::sync::atomic::{AtomicI32, Ordering};

/// A connection that two threads may share: one sends, the other receives. Responses come in the order of the requests.
#[derive(Debug)]
pub(super) struct Connection {
    socket: Socket,
    pub(super) address: String,
    client_id: StrBytes,
    /// The correlation ids of the next request and of the next response.
    sent: AtomicI32,
    received: AtomicI32,
}

impl Connection {
    /// Opens a connection to `host:port`, and logs in if the options say so.
    pub(super) fn open(address: &str, options: &ConnectOptions) -> Result<Self, LoadError> {
        let socket = Socket::open(address, options)?;
        socket.log_in(address, options)?;
        let (address, client_id) = (address.to_owned(), options.client_id.clone().into());
        Ok(Self { socket, address, client_id, sent: 1.into(), received: 1.into() })
    }

    fn failed(&self, cause: io::Error) -> LoadError {
        LoadError::Connection { address: self.address.clone(), cause }
    }

    /// Encodes the next request, which [`Connection::send_frames`] must send.
    pub(super) fn frame<Q: Request>(&self, request: &Q, version: i16) -> Result<Bytes, LoadError> {
        encode_request(&self.client_id, self.sent.fetch_add(1, Ordering::Relaxed), version, request)
            .map_err(|what| self.failed(io::Error::new(io::ErrorKind::InvalidInput, what)))
    }

    /// Sends several requests with one system call.
    pub(super) fn send_frames(&self, frames: &[u8]) -> Result<(), LoadError> {
        (&self.socket).write_all(frames).map_err(|e| self.failed(e))
    }

    /// Returns a buffered reader of the responses. Nothing else may receive from this connection while the reader exists.
    pub(super) fn buffered(&self) -> BufReader<&Socket> {
        BufReader::with_capacity(64 << 10, &self.socket)
    }

    /// Sends a request.
    pub(super) fn send<Q: Request>(&self, request: &Q, version: i16) -> Result<(), LoadError> {
        self.send_frames(&self.frame(request, version)?)
    }

    /// Receives the next response.
    pub(super) fn receive<P: Decodable + HeaderVersion>(&self, version: i16) -> Result<P, LoadError> {
        self.receive_from(&mut &self.socket, version)
    }

    /// Receives the next response from the [buffer](Connection::buffered).
    pub(super) fn receive_from<P: Decodable + HeaderVersion>(
        &self,
        reader: &mut impl Read,
        version: i16,
    ) -> Result<P, LoadError> {
        let frame = read_frame(reader).map_err(|e| self.failed(e))?;
        decode_response(frame, version, self.received.fetch_add(1, Ordering::Relaxed))
            .map_err(|what| self.failed(io::Error::new(io::ErrorKind::InvalidData, what)))
    }

    /// Closes both directions, so that a thread that receives gets an error.
    pub(super) fn shutdown(&self) {
        self.socket.shutdown();
    }
}
