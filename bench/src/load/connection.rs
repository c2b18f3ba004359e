//! Connections of the load generator. They pipeline requests, and use fixed versions instead of negotiating them.

use super::LoadError;
use coreline_connection::{ConnectOptions, Socket, encode_request};
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request};
use std::io::{self, BufReader, Read, Write};

/// A connection that two threads may share: one sends, the other receives.
#[derive(Debug)]
pub(super) struct Connection {
    socket: Socket,
    pub(super) address: String,
    client_id: String,
}

impl Connection {
    /// Opens a connection to `host:port`, and logs in if the options say so.
    pub(super) fn open(address: &str, options: &ConnectOptions) -> Result<Self, LoadError> {
        let socket = Socket::open(address, options)?;
        socket.log_in(address, options)?;
        Ok(Self { socket, address: address.to_owned(), client_id: options.client_id.clone() })
    }

    fn failed(&self, cause: io::Error) -> LoadError {
        LoadError::Connection { address: self.address.clone(), cause }
    }

    /// Appends a request to `frames`, which [`Connection::send_frames`] sends.
    pub(super) fn frame<Q: Request>(
        &self,
        frames: &mut Vec<u8>,
        request: &Q,
        version: i16,
        correlation_id: i32,
    ) -> Result<(), LoadError> {
        let invalid = |what: String| self.failed(io::Error::new(io::ErrorKind::InvalidInput, what));
        let frame = encode_request(request, version, correlation_id, &self.client_id).map_err(invalid)?;
        frames.extend_from_slice(&frame);
        Ok(())
    }

    /// Sends several requests with one system call.
    pub(super) fn send_frames(&self, frames: &[u8]) -> Result<(), LoadError> {
        (&self.socket).write_all(frames).map_err(|e| self.failed(e))
    }

    /// Returns a buffered reader of the responses. Nothing else may receive from this connection while the reader exists.
    pub(super) fn responses(&self) -> Responses<'_> {
        Responses { connection: self, reader: BufReader::with_capacity(64 << 10, &self.socket) }
    }

    /// Sends a request.
    pub(super) fn send<Q: Request>(&self, request: &Q, version: i16, correlation_id: i32) -> Result<(), LoadError> {
        let invalid = |what: String| self.failed(io::Error::new(io::ErrorKind::InvalidInput, what));
        let frame = encode_request(request, version, correlation_id, &self.client_id).map_err(invalid)?;
        (&self.socket).write_all(&frame).map_err(|e| self.failed(e))
    }

    /// Receives the next response, which must have this correlation id.
    pub(super) fn receive<P: Decodable + HeaderVersion>(
        &self,
        version: i16,
        correlation_id: i32,
    ) -> Result<P, LoadError> {
        self.receive_from(&mut &self.socket, version, correlation_id)
    }

    fn receive_from<P: Decodable + HeaderVersion>(
        &self,
        reader: &mut impl Read,
        version: i16,
        correlation_id: i32,
    ) -> Result<P, LoadError> {
        let frame = coreline_connection::read_frame(reader).map_err(|e| self.failed(e))?;
        let invalid = |what: String| self.failed(io::Error::new(io::ErrorKind::InvalidData, what));
        coreline_connection::decode_response(frame, version, correlation_id).map_err(invalid)
    }

    /// Closes both directions, so that a thread that receives gets an error.
    pub(super) fn shutdown(&self) {
        self.socket.shutdown();
    }
}

/// Reads the responses of a connection with few system calls.
#[derive(Debug)]
pub(super) struct Responses<'a> {
    connection: &'a Connection,
    reader: BufReader<&'a Socket>,
}

impl Responses<'_> {
    /// Receives the next response, which must have this correlation id.
    pub(super) fn receive<P: Decodable + HeaderVersion>(
        &mut self,
        version: i16,
        correlation_id: i32,
    ) -> Result<P, LoadError> {
        self.connection.receive_from(&mut self.reader, version, correlation_id)
    }

    /// True if at least a part of another response is buffered.
    pub(super) fn has_more(&self) -> bool {
        !self.reader.buffer().is_empty()
    }
}
