//! The way of a stranger's bytes into a connection, for the fuzz targets.

use super::session::TlsSession;
use bytes::{Bytes, BytesMut};
use coreline_security::certificate_authority::Authority;
use coreline_security::settings::TlsSettings;
use coreline_security::tls_config::{StoreFiles, client_config, server_config};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ContentType, ServerConfig};
use std::collections::VecDeque;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, SystemTime};

/// The name of the server.
pub(super) const HOST: &str = "localhost";

/// The configurations of both sides of a connection.
pub(super) type Configs = (Arc<ServerConfig>, Arc<ClientConfig>);

/// Those of a connection with all versions of TLS.
pub(super) static CONFIGS: LazyLock<Configs> = LazyLock::new(|| configs(&[]));

/// Makes both configurations, with certificates that were just made, and with these settings.
pub(super) fn configs(more: &[(&str, &str)]) -> Configs {
    let now = SystemTime::now();
    let (authority, _) = Authority::create("fuzz", now..now + Duration::from_secs(86_400)).expect("an authority");
    let identity = authority.issue(HOST, vec![HOST.to_owned()], now..now + Duration::from_secs(86_400));
    let (identity, authorities) = (identity.expect("a certificate"), authority.certificate().to_owned());
    let settings = TlsSettings::read(&|key| match key {
        "ssl.keystore.type" | "ssl.truststore.type" => Some("PEM".to_owned()),
        "ssl.keystore.certificate.chain" => Some(identity.clone()),
        "ssl.truststore.certificates" => Some(authorities.clone()),
        _ => more.iter().find(|(known, _)| *known == key).map(|(_, value)| (*value).to_owned()),
    });
    let settings = settings.expect("valid settings");
    let files = StoreFiles::default();
    (server_config(&settings, &files).expect("a server"), client_config(&settings, &files).expect("a client"))
}

/// Gives one side what the other has for it.
pub(super) fn pass(from: &mut TlsSession, to: &mut TlsSession) {
    let bytes = from.take_unsent();
    let mut room = to.room(bytes.iter().map(Bytes::len).sum());
    for part in bytes {
        room.extend_from_slice(&part);
    }
    to.add(room);
}

/// Returns server and client after their handshake.
pub(super) fn connected((server, client): &Configs) -> (TlsSession, TlsSession) {
    let mut server = TlsSession::server(Arc::clone(server)).expect("a server");
    let name = ServerName::try_from(HOST).expect("a name");
    let mut client = TlsSession::client(Arc::clone(client), name).expect("a client");
    let mut are_done = false;
    while !are_done {
        let is_done = client.handshake().expect("the client agrees");
        pass(&mut client, &mut server);
        are_done = server.handshake().expect("the server agrees") && is_done;
        pass(&mut server, &mut client);
    }
    assert!(client.handshake().expect("tickets come last"));
    (server, client)
}

/// Gives bytes to the server's side of a connection before any handshake, as any stranger may. It must not panic.
///
/// # Panics
/// If the system has no random numbers for keys.
pub fn fuzz_tls_server(data: &[u8]) {
    let mut session = TlsSession::server(Arc::clone(&CONFIGS.0)).expect("a valid configuration");
    // The first byte says in which pieces the others come.
    let Some((piece, data)) = data.split_first() else { return };
    for bytes in data.chunks(usize::from(*piece).max(1)) {
        let mut room = session.room(bytes.len());
        room.extend_from_slice(bytes);
        session.add(room);
        if session.handshake().is_err() {
            assert!(session.handshake().is_err(), "an error ends the session");
            return;
        }
    }
}

/// Returns what a client sends first, for [`fuzz_tls_server`] to begin with.
///
/// # Panics
/// As [`fuzz_tls_server`].
pub fn fuzz_client_hello() -> Vec<u8> {
    let name = ServerName::try_from(HOST).expect("a host name");
    let mut session = TlsSession::client(Arc::clone(&CONFIGS.1), name).expect("a valid configuration");
    assert!(!session.handshake().expect("a client begins"), "the server has not answered");
    std::iter::once(u8::MAX).chain(session.take_unsent().into_iter().flatten()).collect()
}

/// Gives records of any type to one side of a connection after its handshake. It must not panic. The first byte says
/// which side that is; then each record has its type, its length and its text.
///
/// # Panics
/// As [`fuzz_tls_server`].
pub fn fuzz_tls_records(data: &[u8]) {
    let Some((side, mut rest)) = data.split_first() else { return };
    let (server, client) = connected(&CONFIGS);
    let (mut from, mut to) = if side % 2 == 0 { (client, server) } else { (server, client) };
    while let [kind, len, more @ ..] = rest {
        let (text, next) = more.split_at(more.len().min(usize::from(*len)));
        let (traffic, unsent) = from.traffic().expect("nobody has ended the connection");
        traffic.send(ContentType::from(*kind), text, unsent);
        rest = next;
    }
    pass(&mut from, &mut to);
    let received = to.receive(BytesMut::new(), &mut BytesMut::new());
    let answered = to.encrypt(&mut VecDeque::from([Bytes::from_static(b"answer")]));
    assert_eq!(answered, received, "an error ends the session, and nothing else does");
    pass(&mut to, &mut from);
    let heard = from.receive(BytesMut::new(), &mut BytesMut::new());
    assert!(answered.is_err() || heard.is_ok(), "the answer cannot be read: {heard:?}");
}
