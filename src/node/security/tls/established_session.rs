//! A connection after its handshake, as a state machine without I/O: text, and messages about the connection itself.
//!
//! rustls only derives new keys and keeps tickets. It would copy each record several times, so they are encrypted and
//! decrypted here. What a peer may do, and how often, is as in rustls; but it is told of each fault.

use super::records::{RECORD_TEXT, RecordKey, unexpected};
use super::send_buffers;
use bytes::{Buf, Bytes, BytesMut};
use rustls::client::ClientConnectionData;
use rustls::kernel::KernelConnection;
use rustls::pki_types::CertificateDer;
use rustls::server::ServerConnectionData;
use rustls::{
    AlertDescription, ConnectionTrafficSecrets, ContentType, Error, ExtractedSecrets, HandshakeType, InvalidMessage,
    PeerMisbehaved, SupportedCipherSuite,
};
use std::collections::VecDeque;

/// The most plain text that is encrypted or decrypted before the core may do other work.
pub(super) const PIECE: usize = 256 << 10;
/// The level of an alert after which the connection may go on, or ends in order.
const WARNING: u8 = 1;
/// The level of an alert that ends the connection.
const FATAL: u8 = 2;
/// The header of a message of the handshake protocol: its type, and the length of the rest.
const MESSAGE_HEADER: usize = 4;
/// The most bytes of such a message after its header.
const MESSAGE_MAX: usize = 0xffff;
/// The most records without text that may come one after the other.
const EMPTY_RECORDS_MAX: u8 = 32;
/// The most new keys between two texts.
const NEW_KEYS_MAX: u8 = 32;
/// The most warnings of a connection.
const WARNINGS_MAX: u8 = 4;
/// The most requests for another handshake of a connection.
const RENEGOTIATIONS_MAX: u8 = 1;

/// What rustls still does for a connection.
pub(super) enum Rustls {
    Server(KernelConnection<ServerConnectionData>),
    Client(KernelConnection<ClientConnectionData>),
}

impl Rustls {
    fn suite(&self) -> SupportedCipherSuite {
        match self {
            Self::Server(server) => server.negotiated_cipher_suite(),
            Self::Client(client) => client.negotiated_cipher_suite(),
        }
    }

    fn is_tls13(&self) -> bool {
        self.suite().tls13().is_some()
    }

    /// Derives the next secrets for what this side sends.
    fn next_outgoing(&mut self) -> Result<(u64, ConnectionTrafficSecrets), Error> {
        match self {
            Self::Server(server) => server.update_tx_secret(),
            Self::Client(client) => client.update_tx_secret(),
        }
    }

    /// Derives the next secrets for what the peer sends.
    fn next_incoming(&mut self) -> Result<(u64, ConnectionTrafficSecrets), Error> {
        match self {
            Self::Server(server) => server.update_rx_secret(),
            Self::Client(client) => client.update_rx_secret(),
        }
    }
}

/// A connection after its handshake. An error in one of its methods ends it: see [`Traffic::report`].
pub(super) struct Traffic {
    rustls: Rustls,
    incoming: RecordKey,
    outgoing: RecordKey,
    /// How many records one key may encrypt.
    pub(super) records_max: u64,
    /// The peer has asked for a new key. It must be there before the next text.
    owes_new_key: bool,
    /// The beginning of a message of the handshake protocol: these may span records.
    message: BytesMut,
    /// Records without text since the last one with text.
    empty_records: u8,
    /// New keys of the peer since the last text.
    new_keys: u8,
    warnings: u8,
    renegotiations: u8,
    /// The server has sent a ticket.
    has_ticket: bool,
    /// The peer has said that it sends nothing more.
    pub(super) has_ended: bool,
    /// This side has said so.
    has_closed: bool,
    /// The peer's own certificate, if it has shown one.
    pub(super) certificate: Option<CertificateDer<'static>>,
    /// The handshake was a short one, with a ticket of an earlier connection.
    pub(super) is_resumed: bool,
}

impl Traffic {
    /// Takes a connection over from rustls.
    ///
    /// # Errors
    /// The cipher suite is unknown.
    pub(super) fn new(
        rustls: Rustls,
        secrets: ExtractedSecrets,
        certificate: Option<CertificateDer<'static>>,
        is_resumed: bool,
    ) -> Result<Self, Error> {
        let records_max = match rustls.suite() {
            SupportedCipherSuite::Tls12(suite) => suite.common.confidentiality_limit,
            SupportedCipherSuite::Tls13(suite) => suite.common.confidentiality_limit,
        };
        let (next_incoming, incoming_secrets) = secrets.rx;
        let (next_outgoing, outgoing_secrets) = secrets.tx;
        Ok(Self {
            incoming: RecordKey::new(rustls.is_tls13(), next_incoming, incoming_secrets)?,
            outgoing: RecordKey::new(rustls.is_tls13(), next_outgoing, outgoing_secrets)?,
            rustls,
            records_max,
            owes_new_key: false,
            message: BytesMut::new(),
            empty_records: 0,
            new_keys: 0,
            warnings: 0,
            renegotiations: 0,
            has_ticket: false,
            has_ended: false,
            has_closed: false,
            certificate,
            is_resumed,
        })
    }

    /// Returns true for a client of TLS 1.3 that has no ticket yet.
    pub(super) fn awaits_ticket(&self) -> bool {
        matches!(self.rustls, Rustls::Client(_)) && self.rustls.is_tls13() && !self.has_ticket
    }

    /// Decrypts all whole records that were received, and removes them. `take` gets their text. What this side has to
    /// answer by itself is appended to `unsent`.
    ///
    /// # Errors
    /// The peer breaks the protocol, or has ended the connection with an error.
    pub(super) fn decrypt(
        &mut self,
        received: &mut BytesMut,
        unsent: &mut VecDeque<Bytes>,
        mut take: impl FnMut(&[u8]),
    ) -> Result<(), Error> {
        while !self.has_ended
            && let Some(len) = self.incoming.next_len(received)?
            && len <= received.len()
        {
            let (kind, content) = self.incoming.open(&mut received[..len])?;
            if !self.message.is_empty() && kind != ContentType::Handshake {
                return Err(PeerMisbehaved::MessageInterleavedWithHandshakeMessage.into());
            }
            match kind {
                ContentType::ApplicationData if content.is_empty() => {
                    count(&mut self.empty_records, EMPTY_RECORDS_MAX, PeerMisbehaved::TooManyEmptyFragments)?;
                }
                ContentType::ApplicationData => {
                    self.empty_records = 0;
                    self.new_keys = 0;
                    take(content);
                }
                ContentType::Alert | ContentType::Handshake if content.is_empty() => {
                    return Err(InvalidMessage::InvalidEmptyPayload.into());
                }
                ContentType::Alert => self.take_alert(content)?,
                ContentType::Handshake => self.take_messages(content, unsent)?,
                _ => return Err(unexpected(kind)),
            }
            received.advance(len);
        }
        // Nothing counts after the end.
        if self.has_ended {
            received.clear();
        }
        Ok(())
    }

    fn take_alert(&mut self, content: &[u8]) -> Result<(), Error> {
        let &[level, description] = content else { return Err(InvalidMessage::TrailingData("Alert").into()) };
        let description = AlertDescription::from(description);
        if description == AlertDescription::CloseNotify {
            self.has_ended = true;
            return Ok(());
        }
        // TLS 1.3 knows only one other warning. Java sends it before it closes.
        let may_warn = !self.rustls.is_tls13() || description == AlertDescription::UserCanceled;
        if level != WARNING || !may_warn {
            return Err(Error::AlertReceived(description));
        }
        count(&mut self.warnings, WARNINGS_MAX, PeerMisbehaved::TooManyWarningAlertsReceived)
    }

    /// Takes the content of a record of the handshake protocol: parts of messages, or several.
    fn take_messages(&mut self, content: &[u8], unsent: &mut VecDeque<Bytes>) -> Result<(), Error> {
        let mut messages = std::mem::take(&mut self.message);
        messages.extend_from_slice(content);
        while let Some(&[kind, a, b, c]) = messages.first_chunk::<MESSAGE_HEADER>() {
            let len = u32::from_be_bytes([0, a, b, c]) as usize;
            if len > MESSAGE_MAX {
                return Err(InvalidMessage::HandshakePayloadTooLarge.into());
            }
            if messages.len() < MESSAGE_HEADER + len {
                break;
            }
            let message = messages.split_to(MESSAGE_HEADER + len);
            let kind = HandshakeType::from(kind);
            let body = &message[MESSAGE_HEADER..];
            if self.rustls.is_tls13() {
                self.take_message(kind, body, messages.is_empty())?;
            } else {
                self.refuse_handshake(kind, unsent)?;
            }
        }
        if !messages.is_empty() {
            self.message = messages;
        }
        Ok(())
    }

    /// Takes a message of TLS 1.3. `ends_record` tells that none follows in the same record.
    fn take_message(&mut self, kind: HandshakeType, body: &[u8], ends_record: bool) -> Result<(), Error> {
        if let (HandshakeType::NewSessionTicket, Rustls::Client(client)) = (kind, &mut self.rustls) {
            client.handle_new_session_ticket(body)?;
            self.has_ticket = true;
            return Ok(());
        }
        if kind != HandshakeType::KeyUpdate {
            let expect_types = vec![HandshakeType::KeyUpdate];
            return Err(Error::InappropriateHandshakeMessage { expect_types, got_type: kind });
        }
        // Otherwise one message could be encrypted by two keys.
        if !ends_record {
            return Err(PeerMisbehaved::KeyEpochWithPendingFragment.into());
        }
        count(&mut self.new_keys, NEW_KEYS_MAX, PeerMisbehaved::TooManyKeyUpdateRequests)?;
        match body {
            [0] => {}
            // The answer waits for the next text. So several requests have one answer, and a peer that does not read
            // cannot make this side keep more and more.
            [1] => self.owes_new_key = true,
            _ => return Err(InvalidMessage::InvalidKeyUpdate.into()),
        }
        let (number, secrets) = self.rustls.next_incoming()?;
        self.incoming = RecordKey::new(true, number, secrets)?;
        Ok(())
    }

    /// Takes a message of TLS 1.2. It can only ask for another handshake, which nobody gets.
    fn refuse_handshake(&mut self, kind: HandshakeType, unsent: &mut VecDeque<Bytes>) -> Result<(), Error> {
        let request = match self.rustls {
            Rustls::Server(_) => HandshakeType::ClientHello,
            Rustls::Client(_) => HandshakeType::HelloRequest,
        };
        if kind != request {
            return Err(unexpected(ContentType::Handshake));
        }
        count(&mut self.renegotiations, RENEGOTIATIONS_MAX, PeerMisbehaved::TooManyRenegotiationRequests)?;
        self.send_alert(WARNING, AlertDescription::NoRenegotiation, unsent);
        Ok(())
    }

    /// Encrypts the beginning of `parts`, at most [`PIECE`] bytes, and removes it. Every record but the last is full.
    ///
    /// # Errors
    /// The connection was closed, or its key is used up and cannot be changed.
    pub(super) fn encrypt(&mut self, parts: &mut VecDeque<Bytes>, unsent: &mut VecDeque<Bytes>) -> Result<(), Error> {
        if self.has_closed {
            return Err(Error::General("the connection is closed".to_owned()));
        }
        let mut left = PIECE.min(parts.iter().map(Bytes::len).sum());
        if left == 0 {
            parts.clear();
            return Ok(());
        }
        let records = left.div_ceil(RECORD_TEXT);
        self.prepare_key(records as u64, unsent)?;
        unsent.push_back(send_buffers::write(left + records * self.outgoing.added(), |out| {
            while left > 0 {
                let len = left.min(RECORD_TEXT);
                self.outgoing.seal(ContentType::ApplicationData, out, |out| move_text(parts, len, out));
                left -= len;
            }
        }));
        Ok(())
    }

    /// Makes sure that the key may encrypt this many records more.
    fn prepare_key(&mut self, records: u64, unsent: &mut VecDeque<Bytes>) -> Result<(), Error> {
        let used = self.outgoing.used();
        if !self.rustls.is_tls13() {
            if used + records > self.records_max {
                self.close(unsent);
                return Err(Error::EncryptError);
            }
            return Ok(());
        }
        // The message about a new key is the last one with the old key. One that was not used is as good as a new one.
        let is_used_up = used > 0 && used + records >= self.records_max;
        if is_used_up || self.owes_new_key { self.change_key(unsent) } else { Ok(()) }
    }

    /// Changes the key of this side, in TLS 1.3. If the peer has not asked for that, it must change its own, too.
    ///
    /// # Errors
    /// The cipher suite is unknown.
    pub(super) fn change_key(&mut self, unsent: &mut VecDeque<Bytes>) -> Result<(), Error> {
        let is_request = !std::mem::take(&mut self.owes_new_key);
        let message = [u8::from(HandshakeType::KeyUpdate), 0, 0, 1, u8::from(is_request)];
        self.send(ContentType::Handshake, &message, unsent);
        let (number, secrets) = self.rustls.next_outgoing()?;
        self.outgoing = RecordKey::new(true, number, secrets)?;
        Ok(())
    }

    /// Tells the peer that nothing follows.
    pub(super) fn close(&mut self, unsent: &mut VecDeque<Bytes>) {
        if !std::mem::replace(&mut self.has_closed, true) {
            self.send_alert(WARNING, AlertDescription::CloseNotify, unsent);
        }
    }

    /// Tells the peer which error ends the connection.
    pub(super) fn report(&mut self, error: &Error, unsent: &mut VecDeque<Bytes>) {
        if !self.has_closed
            && let Some(description) = alert_about(error)
        {
            self.send_alert(FATAL, description, unsent);
        }
    }

    fn send_alert(&mut self, level: u8, description: AlertDescription, unsent: &mut VecDeque<Bytes>) {
        self.send(ContentType::Alert, &[level, u8::from(description)], unsent);
    }

    /// Encrypts a message of any type. It must fit into one record.
    pub(super) fn send(&mut self, kind: ContentType, message: &[u8], unsent: &mut VecDeque<Bytes>) {
        let len = message.len() + self.outgoing.added();
        unsent.push_back(send_buffers::write(len, |out| {
            self.outgoing.seal(kind, out, |out| out.extend_from_slice(message));
        }));
    }
}

/// Counts what costs this side more than the peer, and may therefore not happen without end.
fn count(counter: &mut u8, max: u8, error: PeerMisbehaved) -> Result<(), Error> {
    if *counter == max {
        return Err(error.into());
    }
    *counter += 1;
    Ok(())
}

/// Returns the alert about an error; `None` if the peer has told it itself.
fn alert_about(error: &Error) -> Option<AlertDescription> {
    Some(match error {
        Error::AlertReceived(_) => return None,
        Error::DecryptError => AlertDescription::BadRecordMac,
        Error::PeerSentOversizedRecord => AlertDescription::RecordOverflow,
        Error::InvalidMessage(InvalidMessage::InvalidKeyUpdate) => AlertDescription::IllegalParameter,
        Error::InvalidMessage(InvalidMessage::InvalidEmptyPayload)
        | Error::PeerMisbehaved(_)
        | Error::InappropriateMessage { .. }
        | Error::InappropriateHandshakeMessage { .. } => AlertDescription::UnexpectedMessage,
        Error::InvalidMessage(why) => AlertDescription::from(*why),
        _ => AlertDescription::InternalError,
    })
}

/// Takes `len` bytes off the beginning of `parts`, and appends them to `out`.
fn move_text(parts: &mut VecDeque<Bytes>, mut len: usize, out: &mut BytesMut) {
    while let Some(part) = parts.front_mut()
        && (len > 0 || part.is_empty())
    {
        let moved = len.min(part.len());
        out.extend_from_slice(&part[..moved]);
        part.advance(moved);
        len -= moved;
        if part.is_empty() {
            parts.pop_front();
        }
    }
}
