//! The handshake, as a state machine without I/O: rustls agrees with the peer on keys.
//!
//! rustls sees one record at a time, and refuses the last message of a handshake if it does not end its record. So
//! whatever follows the handshake, text, tickets or new keys, is left for [`Traffic`].

use super::established_session::{Rustls, Traffic};
use super::records::whole_record_len;
use bytes::{Buf, Bytes, BytesMut};
use rustls::client::UnbufferedClientConnection;
use rustls::pki_types::ServerName;
use rustls::server::UnbufferedServerConnection;
use rustls::unbuffered::{ConnectionState, EncodeError, UnbufferedStatus};
use rustls::{ClientConfig, CommonState, Error, HandshakeKind, ServerConfig};
use std::collections::VecDeque;
use std::sync::Arc;

/// The most records that one side sends for a handshake; usually there are about ten. With each further record, rustls
/// looks again at all early data that it has refused. So without a limit, a client could keep a helper thread busy for
/// seconds with 128 KiB of empty records.
const RECORDS_MAX: u16 = 1000;

/// The server's or the client's side of a connection.
enum Side {
    Server(UnbufferedServerConnection),
    Client(UnbufferedClientConnection),
}

/// A connection until the end of its handshake.
pub(super) struct Negotiation {
    side: Side,
    /// How many of the received bytes rustls has seen and still needs: whole records, at whose end a message is not
    /// complete.
    pub(super) seen: usize,
    /// How many records rustls has seen.
    records: u16,
}

impl Negotiation {
    fn new(side: Side) -> Self {
        Self { side, seen: 0, records: 0 }
    }

    /// Creates the server's side of a connection.
    pub(super) fn server(config: Arc<ServerConfig>) -> Result<Self, Error> {
        UnbufferedServerConnection::new(config).map(|server| Self::new(Side::Server(server)))
    }

    /// Creates the client's side of a connection.
    pub(super) fn client(config: Arc<ClientConfig>, name: ServerName<'static>) -> Result<Self, Error> {
        UnbufferedClientConnection::new(config, name).map(|client| Self::new(Side::Client(client)))
    }

    /// Returns true for the side that sends the first bytes.
    pub(super) fn begins(&self) -> bool {
        matches!(self.side, Side::Client(_))
    }

    fn common(&self) -> &CommonState {
        match &self.side {
            Side::Server(server) => server,
            Side::Client(client) => client,
        }
    }

    /// Takes the handshake as far as it goes with what was received. Messages for the peer are appended to `unsent`.
    /// Returns true once the handshake is complete: then `received` begins with the first record after it.
    ///
    /// # Errors
    /// The handshake has failed: see [`Negotiation::take_alert`].
    pub(super) fn advance(&mut self, received: &mut BytesMut, unsent: &mut VecDeque<Bytes>) -> Result<bool, Error> {
        loop {
            while !self.step(received, unsent)? {}
            if !self.common().is_handshaking() {
                return Ok(true);
            }
            let Some(len) = whole_record_len(&received[self.seen..]) else { return Ok(false) };
            if self.records == RECORDS_MAX {
                return Err(Error::General(format!("the handshake has more than {RECORDS_MAX} records")));
            }
            self.records += 1;
            self.seen += len;
        }
    }

    /// Takes out the alert about the error that has ended the handshake.
    pub(super) fn take_alert(&mut self, received: &mut BytesMut, unsent: &mut VecDeque<Bytes>) {
        // After it, rustls fails again.
        while self.common().wants_write() && self.step(received, unsent).is_ok() {}
    }

    /// Handles one state of the handshake. Returns true if rustls needs more bytes, or none any more.
    fn step(&mut self, received: &mut BytesMut, unsent: &mut VecDeque<Bytes>) -> Result<bool, Error> {
        let seen = &mut received[..self.seen];
        let (used, result) = match &mut self.side {
            Side::Server(server) => handle(server.process_tls_records(seen), unsent),
            Side::Client(client) => handle(client.process_tls_records(seen), unsent),
        };
        received.advance(used);
        self.seen -= used;
        result
    }

    /// Takes the connection over from rustls, once the handshake is complete.
    ///
    /// # Errors
    /// The configuration does not allow it.
    pub(super) fn finish(self) -> Result<Traffic, Error> {
        let common = self.common();
        let certificate = common.peer_certificates().and_then(|chain| chain.first()).cloned();
        let is_resumed = common.handshake_kind() == Some(HandshakeKind::Resumed);
        let (secrets, rustls) = match self.side {
            Side::Server(server) => {
                let (secrets, server) = server.dangerous_into_kernel_connection()?;
                (secrets, Rustls::Server(server))
            }
            Side::Client(client) => {
                let (secrets, client) = client.dangerous_into_kernel_connection()?;
                (secrets, Rustls::Client(client))
            }
        };
        Traffic::new(rustls, secrets, certificate, is_resumed)
    }
}

/// Handles one state. Returns the number of received bytes that rustls needs no more, and the result of
/// [`Negotiation::step`].
fn handle<D>(status: UnbufferedStatus<'_, '_, D>, unsent: &mut VecDeque<Bytes>) -> (usize, Result<bool, Error>) {
    let UnbufferedStatus { discard, state } = status;
    let result = match state {
        Ok(ConnectionState::EncodeTlsData(mut message)) => {
            // Without room, the call tells how much is needed.
            if let Err(EncodeError::InsufficientSize(needed)) = message.encode(&mut []) {
                let mut bytes = BytesMut::zeroed(needed.required_size);
                message.encode(&mut bytes).expect("the room is what was asked for");
                unsent.push_back(bytes.freeze());
            }
            Ok(false)
        }
        Ok(ConnectionState::TransmitTlsData(transmit)) => {
            transmit.done();
            Ok(false)
        }
        // rustls would let a server send text before the client's last message.
        Ok(ConnectionState::BlockedHandshake | ConnectionState::WriteTraffic(_)) => Ok(true),
        // Early data, which no configuration allows, or what comes only after a handshake.
        Ok(_) => Err(Error::General("the handshake is in an unknown state".to_owned())),
        Err(error) => Err(error),
    };
    (discard, result)
}
