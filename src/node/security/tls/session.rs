//! What TLS knows of a connection, as a state machine without I/O: encrypted bytes go in and plain text comes out, and
//! the other way round.
//!
//! ```text
//! network ─▶ received ─▶ decrypted in place ─▶ the reader's buffer, and `text` for what has no room there
//! parts of a response ─▶ records, encrypted in place ─▶ unsent ─▶ network
//! ```

use super::established_session::{PIECE, Traffic};
use super::negotiation::Negotiation;
use super::records::{ADDED_MAX, ADDED_MIN, HEADER, RECORD_TEXT, record_len, whole_record_len};
use bytes::{Buf, Bytes, BytesMut};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, Error, ServerConfig};
use std::collections::VecDeque;
use std::sync::Arc;

/// The least room for received bytes: a full record, and what follows it in a request whose batch fills one. Kafka's
/// producers send such requests by default (`batch.size`), and one read takes them.
pub(super) const RECEIVED_ROOM: usize = wire_len(RECORD_TEXT + (4 << 10), ADDED_MAX);

/// How far a connection is.
enum State {
    /// rustls agrees with the peer on keys.
    Handshake(Box<Negotiation>),
    /// The handshake is complete.
    Open(Box<Traffic>),
    /// An error has ended the session.
    Failed(Error),
}

/// What TLS knows of a connection: keys, and bytes on their way. It moves with the connection to another core.
///
/// Invariant: between two calls, `received` holds less than one record, or the beginning of a message of a handshake.
pub struct TlsSession {
    state: State,
    /// Bytes that were received and not decrypted.
    received: BytesMut,
    /// Plain text that the reader had no room for.
    text: BytesMut,
    /// Encrypted bytes that were not sent.
    unsent: VecDeque<Bytes>,
}

impl std::fmt::Debug for TlsSession {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TlsSession")
            .field("received", &self.received.len())
            .field("text", &self.text.len())
            .field("is_resumed", &self.is_resumed())
            .field("has_ended", &self.has_ended())
            .finish_non_exhaustive()
    }
}

impl TlsSession {
    fn new(negotiation: Negotiation) -> Self {
        let state = State::Handshake(Box::new(negotiation));
        Self { state, received: BytesMut::new(), text: BytesMut::new(), unsent: VecDeque::new() }
    }

    /// Creates the server's side of a connection. The client begins.
    pub(super) fn server(config: Arc<ServerConfig>) -> Result<Self, Error> {
        Negotiation::server(config).map(Self::new)
    }

    /// Creates the client's side of a connection to a server whose certificate must be for `name`.
    pub(super) fn client(config: Arc<ClientConfig>, name: ServerName<'static>) -> Result<Self, Error> {
        Negotiation::client(config, name).map(Self::new)
    }

    /// Returns the connection if its handshake is complete, and where it puts encrypted bytes.
    pub(super) fn traffic(&mut self) -> Option<(&mut Traffic, &mut VecDeque<Bytes>)> {
        match &mut self.state {
            State::Open(traffic) => Some((&mut **traffic, &mut self.unsent)),
            State::Handshake(_) | State::Failed(_) => None,
        }
    }

    /// Returns true for the side that sends the first bytes.
    pub(super) fn begins(&self) -> bool {
        matches!(&self.state, State::Handshake(negotiation) if negotiation.begins())
    }

    /// Returns true for a client that does not know yet whether the server accepts its certificate: in TLS 1.3 the
    /// client's part of the handshake ends before the server has looked at it. A ticket, or any text, says yes.
    pub(super) fn awaits_verdict(&self) -> bool {
        matches!(&self.state, State::Open(traffic) if traffic.awaits_ticket()) && self.text.is_empty()
    }

    /// Returns the peer's own certificate in DER, if it has shown one. That is known once the handshake is complete.
    pub(super) fn peer_certificate(&self) -> Option<&[u8]> {
        match &self.state {
            State::Open(traffic) => traffic.certificate.as_deref(),
            State::Handshake(_) | State::Failed(_) => None,
        }
    }

    /// Returns true if the handshake was a short one, with a ticket of an earlier connection.
    pub(super) fn is_resumed(&self) -> bool {
        matches!(&self.state, State::Open(traffic) if traffic.is_resumed)
    }

    /// Returns true once the peer has said that it sends nothing more.
    ///
    /// # Errors
    /// What has ended the session.
    pub(super) fn has_ended(&self) -> Result<bool, Error> {
        match &self.state {
            State::Handshake(_) => Ok(false),
            State::Open(traffic) => Ok(traffic.has_ended),
            State::Failed(error) => Err(error.clone()),
        }
    }

    /// Returns the number of bytes of plain text that were not read.
    pub(super) fn text_len(&self) -> usize {
        self.text.len()
    }

    /// Moves plain text that was not read to `target`, as much as it has room for.
    pub(super) fn take_text(&mut self, target: &mut BytesMut) {
        let len = self.text.len().min(target.capacity() - target.len());
        target.extend_from_slice(&self.text[..len]);
        self.text.advance(len);
        if self.text.is_empty() {
            self.text = BytesMut::new();
        }
    }

    /// Returns how many bytes must still arrive before there can be `least` bytes of plain text that were not decrypted
    /// yet. Never too many, or the caller might wait for ever.
    pub(super) fn missing(&self, least: usize) -> usize {
        let new = self.unseen();
        let record = record_len(new).unwrap_or(HEADER);
        record.max(wire_len(least, ADDED_MIN)).saturating_sub(new.len()).max(1)
    }

    /// Returns what was received after the records that rustls has seen, and needs for a message that spans records.
    fn unseen(&self) -> &[u8] {
        let seen = if let State::Handshake(negotiation) = &self.state { negotiation.seen } else { 0 };
        &self.received[seen..]
    }

    /// Returns true if a whole record was received that is not decrypted.
    pub(super) fn has_record(&self) -> bool {
        whole_record_len(self.unseen()).is_some()
    }

    /// Returns true if the first received byte is that of a TLS record.
    pub(super) fn begins_as_tls(&self) -> bool {
        matches!(self.received.first(), Some(20..=23))
    }

    /// Returns an empty buffer for the next bytes off the network, which [`TlsSession::add`] takes. It has room for
    /// what holds `text` bytes of plain text, for the rest of a record that has begun to arrive, and for at least
    /// [`RECEIVED_ROOM`] bytes together with those that have arrived.
    pub(super) fn room(&mut self, text: usize) -> BytesMut {
        self.room_in(BytesMut::new(), text)
    }

    /// As [`TlsSession::room`]. The buffer is in `memory`, which must be empty, or in new memory if that is too small.
    /// [`TlsSession::take_memory`] gives it back.
    pub(super) fn room_in(&mut self, mut memory: BytesMut, text: usize) -> BytesMut {
        let least = self.missing(0).max(RECEIVED_ROOM.saturating_sub(self.received.len()));
        let more = wire_len(text.min(PIECE), ADDED_MAX).max(least);
        memory.reserve(self.received.len() + more);
        // A part of a record is copied.
        memory.extend_from_slice(&self.received);
        let mut room = memory.split_off(self.received.len());
        // Whatever the size of the memory: what is read is decrypted, and must not fill the session.
        drop(room.split_off(more));
        self.received = memory;
        room
    }

    /// Takes bytes off the network.
    pub(super) fn add(&mut self, bytes: BytesMut) {
        // They are neighbours in one allocation, so this copies nothing.
        self.received.unsplit(bytes);
    }

    /// Takes bytes off the network and decrypts them. Plain text goes to `target`, and what has no room there is kept.
    ///
    /// # Errors
    /// The peer breaks the protocol, or has ended the session. The alert about it is ready to be sent.
    pub(super) fn receive(&mut self, bytes: BytesMut, target: &mut BytesMut) -> Result<(), Error> {
        self.add(bytes);
        self.advance(target)
    }

    /// Takes the handshake as far as it goes with what was received. Returns true once it is complete.
    ///
    /// # Errors
    /// The handshake has failed. The alert about it is ready to be sent.
    pub(super) fn handshake(&mut self) -> Result<bool, Error> {
        self.advance(&mut BytesMut::new())?;
        self.take_memory();
        Ok(matches!(self.state, State::Open(_)))
    }

    /// Keeps no more memory than the received bytes need, because the next ones may take long. Returns the memory in
    /// which they were, empty.
    pub(super) fn take_memory(&mut self) -> BytesMut {
        let rest = BytesMut::from(&self.received[..]);
        let mut memory = std::mem::replace(&mut self.received, rest);
        memory.clear();
        memory
    }

    /// Encrypts the beginning of `parts`, at most [`PIECE`] bytes, and removes it.
    ///
    /// # Errors
    /// The session has ended, or its handshake is not complete.
    pub(super) fn encrypt(&mut self, parts: &mut VecDeque<Bytes>) -> Result<(), Error> {
        let result = match &mut self.state {
            State::Handshake(_) => Err(Error::HandshakeNotComplete),
            State::Open(traffic) => traffic.encrypt(parts, &mut self.unsent),
            State::Failed(error) => Err(error.clone()),
        };
        result.inspect_err(|error| self.fail(error))
    }

    /// Makes ready what tells the peer that nothing follows. After an error, the alert about it says so.
    pub(super) fn close(&mut self) {
        if let Some((traffic, unsent)) = self.traffic() {
            traffic.close(unsent);
        }
    }

    /// Takes the encrypted bytes that were not sent.
    pub(super) fn take_unsent(&mut self) -> VecDeque<Bytes> {
        std::mem::take(&mut self.unsent)
    }

    /// Gives bytes back that could not be sent. They come before everything else.
    pub(super) fn put_back(&mut self, mut bytes: VecDeque<Bytes>) {
        bytes.append(&mut self.unsent);
        self.unsent = bytes;
    }

    /// Takes the connection as far as it goes with what was received. Plain text goes to `target`.
    fn advance(&mut self, target: &mut BytesMut) -> Result<(), Error> {
        let result = self.try_advance(target);
        result.inspect_err(|error| self.fail(error))
    }

    fn try_advance(&mut self, target: &mut BytesMut) -> Result<(), Error> {
        let Self { state, received, text, unsent } = self;
        if let State::Handshake(negotiation) = state
            && negotiation.advance(received, unsent)?
        {
            // If rustls does not hand the connection over, the error takes the place of this one.
            let complete = std::mem::replace(state, State::Failed(Error::HandshakeNotComplete));
            if let State::Handshake(negotiation) = complete {
                *state = State::Open(Box::new(negotiation.finish()?));
            }
        }
        match state {
            State::Handshake(_) => Ok(()),
            State::Open(traffic) => traffic.decrypt(received, unsent, |new| take(new, target, text)),
            State::Failed(error) => Err(error.clone()),
        }
    }

    /// Ends the session. The alert about the error is the last thing that the peer gets.
    fn fail(&mut self, error: &Error) {
        match &mut self.state {
            State::Handshake(negotiation) => negotiation.take_alert(&mut self.received, &mut self.unsent),
            State::Open(traffic) => traffic.report(error, &mut self.unsent),
            State::Failed(_) => {}
        }
        self.state = State::Failed(error.clone());
        // Nothing counts after the error.
        self.received.clear();
    }
}

/// Copies plain text to `target`, and to `rest` what has no room there.
fn take(text: &[u8], target: &mut BytesMut, rest: &mut BytesMut) {
    let room = target.capacity() - target.len();
    let (first, last) = text.split_at(text.len().min(room));
    target.extend_from_slice(first);
    rest.extend_from_slice(last);
}

/// Returns the bytes on the network for some plain text, if each record has `added` bytes besides its text.
const fn wire_len(text: usize, added: usize) -> usize {
    text + text.div_ceil(RECORD_TEXT) * added
}
