//! Encrypted connections in the simulated network. Only certificates and keys are real, and they are made here.

mod faults;
mod real_core;
mod sessions;
mod with_rustls;

use super::*;
use crate::security::ServerSecurity;
use bytes::{Bytes, BytesMut};
use coreline_config::ListenerId;
use coreline_io::sim::{SimOptions, SimWorld};
use coreline_io::{ListenOptions, Runtime, Socket};
use coreline_security::SecurityProtocol;
use coreline_security::certificate_authority::Authority;
use coreline_security::settings::ListenerSecurity;
use coreline_security::tls_config::StoreFiles;
use futures_util::future::{Either, join, join4, select};
use rustls::client::Resumption;
use std::collections::VecDeque;
use std::fs;
use std::net::SocketAddr;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

type Accepted = IoResult<(TlsStream<Socket>, Option<Principal>)>;
type Connected = IoResult<TlsStream<Socket>>;

const HOUR: Duration = Duration::from_secs(3600);
/// The server of most tests.
const HOST: &str = "node.example.org";

fn today() -> Range<SystemTime> {
    SystemTime::now() - HOUR..SystemTime::now() + HOUR
}

fn new_authority() -> Authority {
    Authority::create("authority", today()).expect("an authority").0
}

/// Makes the certificate of a host, and its key.
fn identity(authority: &Authority, host: &str) -> String {
    authority.issue(host, vec![host.to_owned()], today()).expect("a certificate")
}

/// Returns settings with these stores, in PEM, and others that count first.
fn settings(own: Option<&str>, trusted: Option<&str>, others: &[(&str, &str)]) -> TlsSettings {
    let find = |key: &str| {
        let other = others.iter().find(|(known, _)| *known == key).map(|(_, value)| (*value).to_owned());
        other.or_else(|| match key {
            "ssl.keystore.type" | "ssl.truststore.type" => Some("PEM".to_owned()),
            "ssl.keystore.certificate.chain" => own.map(str::to_owned),
            "ssl.truststore.certificates" => trusted.map(str::to_owned),
            _ => None,
        })
    };
    TlsSettings::read(&find).expect("valid settings")
}

/// Connects two nodes of a world.
async fn connect(world: &SimWorld, server: &TlsServer, client: &TlsClient, host: &str) -> (Accepted, Connected) {
    let (at, from, helpers) = (world.node("server").runtime(), world.node("client").runtime(), Blocking::inline());
    let listener = at.listen(SocketAddr::new(at.ip(), 0), ListenOptions::default()).await.expect("a port");
    let address = listener.local_addr();
    let accepting = async { server.accept(&at, &helpers, listener.accept().await.expect("a client")).await };
    let connecting = async { client.connect(&from, &helpers, from.connect(address).await.expect("open"), host).await };
    join(accepting, connecting).await
}

async fn load(server: &TlsSettings, client: &TlsSettings) -> (TlsServer, TlsClient) {
    let helpers = Blocking::inline();
    let server = TlsServer::load(server, &helpers).await.expect("a server");
    (server, TlsClient::load(client, &helpers).await.expect("a client"))
}

/// Returns the server's and the client's end of a new connection.
fn pair(world: &SimWorld) -> (TlsStream<Socket>, TlsStream<Socket>) {
    let authority = new_authority();
    let server = settings(Some(&identity(&authority, HOST)), None, &[]);
    let client = settings(None, Some(authority.certificate()), &[]);
    world.block_on(async {
        let (server, client) = load(&server, &client).await;
        let (accepted, connected) = connect(world, &server, &client, HOST).await;
        let (accepted, principal) = accepted.expect("the server agrees");
        assert_eq!(principal, None);
        let connected = connected.expect("the client agrees");
        // Behind a text, nothing of the handshake is left: a client that closes with unread bytes resets the connection.
        send(&accepted, text(1), 1).await;
        assert_eq!(receive(&connected, 1, 1).await, text(1));
        (accepted, connected)
    })
}

fn text(len: usize) -> Bytes {
    (0..len).map(|at| (at % 251) as u8).collect()
}

/// Sends a text, in parts of these sizes.
async fn send(stream: &TlsStream<Socket>, mut text: Bytes, part: usize) {
    let mut parts = VecDeque::new();
    while !text.is_empty() {
        parts.push_back(text.split_to(text.len().min(part)));
    }
    stream.write_all(&mut parts).await.expect("the other side reads");
    assert!(parts.is_empty());
}

/// Reads this many bytes, with room for `room` at a time.
async fn receive(stream: &TlsStream<Socket>, len: usize, room: usize) -> Vec<u8> {
    let mut received = Vec::new();
    while received.len() < len {
        let mut buf = BytesMut::with_capacity(room);
        let least = buf.capacity().min(len - received.len());
        let read = stream.read_at_least(&mut buf, least).await.expect("the other side sends");
        assert!(read == buf.len() && read > 0, "the stream has ended after {} of {len} bytes", received.len());
        received.extend_from_slice(&buf);
    }
    received
}

#[test]
fn texts_of_any_size_pass_in_both_directions_at_once() {
    let sizes = [1, 2, 16_383, 16_384, 16_385, 32_768, 100_000, 600_000];
    for (seed, size) in sizes.into_iter().enumerate() {
        let world = SimWorld::new(seed as u64, SimOptions::default());
        let (server, client) = pair(&world);
        let (question, answer) = (text(size), text(size / 2 + 1));
        let (parts, room) = ([size, 1000, 16_384][seed % 3], [3000, 70_000][seed % 2]);
        let (_, got, _, returned) = world.block_on(join4(
            send(&client, question.clone(), parts),
            receive(&server, question.len(), room),
            send(&server, answer.clone(), 5000),
            receive(&client, answer.len(), 20_000),
        ));
        assert!(got == question && returned == answer, "{size}");
    }
}

#[test]
fn what_was_decrypted_counts_as_buffered() {
    let world = SimWorld::new(1, SimOptions::default());
    let (server, client) = pair(&world);
    world.block_on(async {
        send(&client, text(50_000), 50_000).await;
        assert!(server.buffered(50_000).await.expect("open"), "all of it is in the kernel");
        server.readable(50_000).await.expect("open");
        // The rest of the record stays with the session.
        assert_eq!(receive(&server, 10, 10).await, text(10));
        assert!(server.buffered(16_000).await.expect("open") && server.buffered(49_990).await.expect("open"));
        assert_eq!(receive(&server, 49_990, 60_000).await, text(50_000)[10..]);
        client.shutdown();
        assert!(!server.buffered(100).await.expect("ended"));
        server.readable(100).await.expect("ended");
    });
}

#[test]
fn a_connection_moves_in_the_middle_of_a_text() {
    fn sent<T: Send>(value: T) -> T {
        value
    }
    let world = SimWorld::new(2, SimOptions::default());
    let (server, client) = pair(&world);
    let runtime = world.node("server").runtime();
    let all = text(60_000);
    world.block_on(async {
        send(&client, all.clone(), 60_000).await;
        assert_eq!(receive(&server, 1000, 1000).await, all[..1000]);
        let (stream, session) = server.into_parts();
        let (parcel, session) = sent((runtime.pack(stream), session));
        let server = TlsStream::from_parts(runtime.unpack(parcel).expect("the same process"), session);
        assert_eq!(receive(&server, 59_000, 9000).await, all[1000..]);
        send(&server, text(100), 100).await;
        assert_eq!(receive(&client, 100, 100).await, text(100));
    });
}

#[test]
fn a_read_that_is_given_up_loses_nothing() {
    let world = SimWorld::new(3, SimOptions::default());
    let (server, client) = pair(&world);
    let runtime = world.node("server").runtime();
    let all = text(200_000);
    let reading = async {
        let mut received = Vec::new();
        while received.len() < all.len() {
            let mut buf = BytesMut::with_capacity(30_000);
            {
                let (read, patience) = (pin!(server.read(&mut buf)), pin!(runtime.sleep(Duration::from_millis(1))));
                drop(select(read, patience).await);
            }
            received.extend_from_slice(&buf);
        }
        received
    };
    let (_, received) = world.block_on(join(send(&client, all.clone(), 7000), reading));
    assert!(received == all);
}

#[test]
fn every_end_is_the_end_of_the_stream_or_an_error() {
    let end = |seed: u64, finish: fn(TlsStream<Socket>)| {
        let world = SimWorld::new(seed, SimOptions::default());
        let (server, client) = pair(&world);
        world.block_on(async {
            send(&client, text(20_000), 20_000).await;
            assert!(server.buffered(20_000).await.expect("open"));
            finish(client);
            assert_eq!(receive(&server, 20_000, 20_000).await, text(20_000));
            let mut buf = BytesMut::with_capacity(100);
            let (first, second) = (server.read(&mut buf).await, server.read(&mut buf).await);
            server.shutdown();
            (first.ok(), second.ok(), buf.len())
        })
    };
    let closed = end(1, |client| client.shutdown());
    let without_notice = end(2, |client| drop(client.into_parts()));
    assert_eq!([closed, without_notice], [(Some(0), Some(0), 0); 2]);

    let world = SimWorld::new(3, SimOptions::default());
    let (server, client) = pair(&world);
    world.block_on(async {
        // A record that nobody has encrypted.
        let (stream, _) = client.into_parts();
        let damaged = Bytes::from([&[23_u8, 3, 3, 0, 40][..], &[0; 40]].concat());
        stream.write_all(&mut VecDeque::from([damaged])).await.expect("open");
        let error = server.read(&mut BytesMut::with_capacity(100)).await.expect_err("damaged").to_string();
        assert!(error.starts_with("TLS: cannot decrypt"), "{error}");
        let mut alert = BytesMut::with_capacity(100);
        assert!(stream.read(&mut alert).await.expect("open") > 0, "the peer is told");
        server.abort();
        assert!(server.write_all(&mut VecDeque::from([text(1)])).await.is_err());
    });
}

#[test]
fn both_sides_decide_whom_they_trust() {
    let (authority, other) = (new_authority(), new_authority());
    let (own, alice) = (identity(&authority, HOST), identity(&authority, "alice"));
    let stranger = identity(&other, "mallory");
    let old = authority.issue(HOST, vec![HOST.to_owned()], today().start - HOUR..today().start);
    let old = old.expect("a certificate");
    let (itself, key) = Authority::create("itself", today()).expect("an authority");
    let itself_with_key = format!("{key}{}", itself.certificate());
    let trusted = Some(authority.certificate());
    let plain = settings(Some(&own), None, &[]);
    let mutual = |others: &[(&str, &str)]| {
        let required = [others, &[("ssl.client.auth", "required")][..]].concat();
        settings(Some(&own), trusted, &required)
    };
    let requested = mutual(&[("ssl.client.auth", "requested")]);
    let of_host = settings(None, trusted, &[]);
    let any_host = settings(None, trusted, &[("ssl.endpoint.identification.algorithm", "")]);
    let with = |own: &str| settings(Some(own), trusted, &[]);
    let rules = ("ssl.principal.mapping.rules", "RULE:^CN=(a.*)$/$1/U");
    let only_itself = settings(None, Some(itself.certificate()), &[("ssl.endpoint.identification.algorithm", "")]);

    // What the server says, and what the client says: a principal, or a part of an error.
    let table = [
        ("usual", plain.clone(), of_host.clone(), HOST, "nobody", ""),
        ("another host", plain.clone(), of_host.clone(), "else.example.org", "refused", "is for"),
        ("any host", plain.clone(), any_host, "else.example.org", "nobody", ""),
        ("expired", settings(Some(&old), None, &[]), of_host.clone(), HOST, "refused", "expired"),
        (
            "unknown authority",
            settings(Some(&stranger), None, &[]),
            of_host.clone(),
            "mallory",
            "refused",
            "a CA that is not trusted",
        ),
        ("trusted itself", settings(Some(&itself_with_key), None, &[]), only_itself, HOST, "nobody", ""),
        ("trusted without its authority", plain, settings(None, Some(&own), &[]), HOST, "nobody", ""),
        ("no certificate", mutual(&[]), of_host.clone(), HOST, "no certificate", "see ssl.keystore.location"),
        ("a certificate", mutual(&[]), with(&alice), HOST, "User:CN=alice", ""),
        ("a wrong certificate", mutual(&[]), with(&stranger), HOST, "not accepted", "in ssl.keystore.location"),
        ("a rule", mutual(&[rules]), with(&alice), HOST, "User:ALICE", ""),
        ("no rule", mutual(&[rules]), with(&own), HOST, "no rule", ""),
        ("requested", requested.clone(), of_host.clone(), HOST, "nobody", ""),
        (
            "old version",
            settings(Some(&own), None, &[("ssl.enabled.protocols", "TLSv1.2")]),
            of_host,
            HOST,
            "nobody",
            "",
        ),
        ("requested and there", requested.clone(), with(&alice), HOST, "User:CN=alice", ""),
        ("requested and wrong", requested, with(&stranger), HOST, "not accepted", "in ssl.keystore.location"),
    ];
    for (seed, (name, server, client, host, expected, client_expects)) in table.into_iter().enumerate() {
        let world = SimWorld::new(seed as u64, SimOptions::default());
        let (accepted, connected) = world.block_on(async {
            let (server, client) = load(&server, &client).await;
            let (accepted, connected) = connect(&world, &server, &client, host).await;
            let accepted = accepted.map(|(_, principal)| principal.map_or("nobody".to_owned(), |who| who.to_string()));
            (accepted.unwrap_or_else(|error| error.to_string()), connected.err().map(|error| error.to_string()))
        });
        assert!(accepted.contains(expected), "{name}: {accepted}");
        assert_eq!(connected.is_some(), !client_expects.is_empty(), "{name}: {connected:?}");
        let told = connected.unwrap_or_default();
        assert!(told.contains(client_expects), "{name}: {told}");
    }
}

/// Connects a client with a configuration of its own.
async fn open(
    from: &Runtime,
    to: SocketAddr,
    config: &Arc<ClientConfig>,
    host: &'static str,
) -> Result<TlsStream<Socket>, HandshakeError> {
    let session = TlsSession::client(Arc::clone(config), ServerName::try_from(host).expect("a name"));
    let stream = from.connect(to).await.expect("open");
    handshake::complete(from, &Blocking::inline(), stream, session.expect("a client")).await
}

/// Returns the configuration of a client that keeps the tickets of its connections, as others do.
fn with_tickets(settings: &TlsSettings) -> Arc<ClientConfig> {
    let config = client_config(settings, &StoreFiles::default()).expect("a client");
    let mut config = ClientConfig::clone(&config);
    config.resumption = Resumption::default();
    Arc::new(config)
}

#[test]
fn a_client_that_comes_back_keeps_its_name_until_its_certificate_ends() {
    let authority = new_authority();
    let trusted = Some(authority.certificate());
    let server = settings(Some(&identity(&authority, HOST)), trusted, &[("ssl.client.auth", "required")]);
    let client = with_tickets(&settings(Some(&identity(&authority, "alice")), trusted, &[]));
    let seconds = |time: SystemTime| time.duration_since(SystemTime::UNIX_EPOCH).expect("after 1970").as_secs();
    let world = SimWorld::new(1, SimOptions::default());
    let (at, from, helpers) = (world.node("server").runtime(), world.node("client").runtime(), Blocking::inline());
    world.block_on(async {
        let server = TlsServer::load(&server, &helpers).await.expect("a server");
        let listener = at.listen(SocketAddr::new(at.ip(), 0), ListenOptions::default()).await.expect("a port");
        // The second connection begins with a ticket of the first one.
        for has_ticket in [false, true] {
            let accepting = async { server.accept(&at, &helpers, listener.accept().await.expect("a client")).await };
            let (accepted, connected) = join(accepting, open(&from, listener.local_addr(), &client, HOST)).await;
            let (stream, principal) = accepted.expect("the server agrees");
            assert!(connected.is_ok());
            assert_eq!(principal.map(|who| who.to_string()).as_deref(), Some("User:CN=alice"));
            let later = server.principal(&stream, seconds(SystemTime::now() + 2 * HOUR));
            assert!(later.is_err_and(|why| why.message().contains("has expired")));
            assert_eq!(stream.into_parts().1.is_resumed(), has_ticket);
        }
    });
}

/// A client waits for a ticket, which tells that its certificate is accepted. Not all servers send one.
#[test]
fn a_server_without_tickets_is_good_after_a_moment() {
    let (server, client) = &*fuzz::CONFIGS;
    let mut silent = ServerConfig::clone(server);
    silent.send_tls13_tickets = 0;
    let session = TlsSession::server(Arc::new(silent)).expect("a server");
    let world = SimWorld::new(1, SimOptions::default());
    let (at, from, helpers) = (world.node("server").runtime(), world.node("client").runtime(), Blocking::inline());
    world.block_on(async {
        let listener = at.listen(SocketAddr::new(at.ip(), 0), ListenOptions::default()).await.expect("a port");
        let accepting = async {
            let stream = listener.accept().await.expect("a client");
            handshake::complete(&at, &helpers, stream, session).await
        };
        let (accepted, connected) = join(accepting, open(&from, listener.local_addr(), client, fuzz::HOST)).await;
        let (accepted, connected) = (accepted.expect("the server agrees"), connected.expect("the client agrees"));
        send(&connected, text(10), 10).await;
        assert_eq!(receive(&accepted, 10, 10).await, text(10));
    });
}

#[test]
fn clients_without_tls_and_silent_ones_are_refused() {
    let authority = new_authority();
    let server = settings(Some(&identity(&authority, HOST)), None, &[]);
    let sends = |bytes: &'static [u8], closes: bool| {
        let world = SimWorld::new(1, SimOptions::default());
        world.block_on(async {
            let server = TlsServer::load(&server, &Blocking::inline()).await.expect("a server");
            let (at, from) = (world.node("server").runtime(), world.node("client").runtime());
            let listener = at.listen(SocketAddr::new(at.ip(), 0), ListenOptions::default()).await.expect("a port");
            let client = from.connect(listener.local_addr()).await.expect("open");
            if !bytes.is_empty() {
                client.write_all(&mut VecDeque::from([Bytes::from_static(bytes)])).await.expect("open");
            }
            if closes {
                client.shutdown();
            }
            let (begun, accepted) = (at.now(), listener.accept().await.expect("a client"));
            let refused = server.accept(&at, &Blocking::inline(), accepted).await.expect_err("no handshake");
            (refused.to_string(), at.now().since(begun).as_secs())
        })
    };
    // The first request of a client with PLAINTEXT: ApiVersions.
    let (why, took) = sends(&[0, 0, 0, 20, 0, 18, 0, 3], false);
    assert!(why.contains("plain text") && why.contains("security.protocol=SSL") && took == 0, "{why}");
    let (why, took) = sends(b"", true);
    assert!(why.contains("closed") && took == 0, "{why}");
    for beginning in [&b""[..], &[22, 3, 1, 2, 0, 1]] {
        let (why, took) = sends(beginning, false);
        assert!(why.contains("longer than 10 seconds") && took == 10, "{why} after {took} s");
    }
}

#[test]
fn new_certificates_are_taken_without_a_restart() {
    let authority = new_authority();
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("node.pem");
    let replace = |content: &str| {
        let new = directory.path().join("new");
        fs::write(&new, content).and_then(|()| fs::rename(&new, &file)).expect("written");
    };
    replace(&identity(&authority, "first"));
    let location = [("ssl.keystore.location", file.to_str().expect("a readable path"))];
    let (server, client) = (settings(None, None, &location), settings(None, Some(authority.certificate()), &[]));
    let world = SimWorld::new(1, SimOptions::default());
    world.block_on(async {
        let (server, client) = load(&server, &client).await;
        let is_for = async |host| connect(&world, &server, &client, host).await.1.is_ok();
        let wait = async || world.node("server").runtime().sleep(Duration::from_secs(11)).await;
        assert!(is_for("first").await);
        replace(&identity(&authority, "second"));
        wait().await;
        assert!(is_for("second").await && !is_for("first").await);
        replace("no certificate");
        wait().await;
        assert!(is_for("second").await, "the last good one stays");
        fs::remove_file(&file).expect("removed");
        wait().await;
        assert!(is_for("second").await);
        replace(&identity(&authority, "third"));
        wait().await;
        assert!(is_for("third").await);
    });
    fs::remove_file(&file).expect("removed");
    let missing = world.block_on(TlsServer::load(&server, &Blocking::inline())).expect_err("no file");
    assert!(
        missing.message().starts_with("ssl.keystore.location: ")
            && missing.message().contains("node.pem cannot be read"),
        "{missing}"
    );
}

/// A ticket of an earlier connection would spare the client another look at its certificate.
#[test]
fn who_is_trusted_no_more_is_refused_without_a_restart() {
    let (authority, other) = (new_authority(), new_authority());
    let directory = tempfile::tempdir().expect("a directory");
    let file = directory.path().join("trusted.pem");
    let trust = |authority: &Authority| {
        let new = directory.path().join("new");
        fs::write(&new, authority.certificate()).and_then(|()| fs::rename(&new, &file)).expect("written");
    };
    trust(&authority);
    let location = ("ssl.truststore.location", file.to_str().expect("a readable path"));
    let server = settings(Some(&identity(&authority, HOST)), None, &[location, ("ssl.client.auth", "required")]);
    let client = settings(Some(&identity(&authority, "alice")), Some(authority.certificate()), &[]);
    let client = with_tickets(&client);
    let world = SimWorld::new(1, SimOptions::default());
    let (at, from, helpers) = (world.node("server").runtime(), world.node("client").runtime(), Blocking::inline());
    world.block_on(async {
        let server = TlsServer::load(&server, &helpers).await.expect("a server");
        let listener = at.listen(SocketAddr::new(at.ip(), 0), ListenOptions::default()).await.expect("a port");
        let accepted = async || {
            let accepting = async { server.accept(&at, &helpers, listener.accept().await.expect("a client")).await };
            join(accepting, open(&from, listener.local_addr(), &client, HOST)).await.0
        };
        assert!(accepted().await.is_ok());
        let (stream, _) = accepted().await.expect("still trusted");
        assert!(stream.into_parts().1.is_resumed());
        trust(&other);
        at.sleep(Duration::from_secs(11)).await;
        let why = accepted().await.expect_err("the ticket is worth nothing").to_string();
        assert!(why.contains("certificate is not accepted"), "{why}");
    });
}

#[test]
fn a_handshake_waits_while_too_many_are_under_way() {
    let world = SimWorld::new(1, SimOptions::default());
    let (runtime, places) = (world.node("server").runtime(), HandshakePlaces::default());
    world.block_on(async {
        let mut taken = Vec::new();
        while !places.are_taken() {
            taken.push(places.take(&runtime).await);
        }
        let count = taken.len();
        let free_one = async {
            runtime.sleep(HOUR).await;
            drop(taken.pop());
        };
        let (_place, ()) = join(places.take(&runtime), free_one).await;
        assert!((count, places.are_taken()) == (1000, true) && runtime.now().nanos >= HOUR.as_nanos() as u64);
    });
}

/// A thousand of them would otherwise keep all others out.
#[test]
fn a_silent_client_takes_no_place() {
    let authority = new_authority();
    let server = settings(Some(&identity(&authority, HOST)), None, &[]);
    let client = settings(None, Some(authority.certificate()), &[]);
    let world = SimWorld::new(1, SimOptions::default());
    let (at, from, helpers) = (world.node("server").runtime(), world.node("client").runtime(), Blocking::inline());
    world.block_on(async {
        let (server, client) = load(&server, &client).await;
        let listener = at.listen(SocketAddr::new(at.ip(), 0), ListenOptions::default()).await.expect("a port");
        let _silent = from.connect(listener.local_addr()).await.expect("open");
        let silent = listener.accept().await.expect("a client");
        let mut taken = Vec::new();
        while !server.has_no_place() {
            taken.push(server.places.take(&at).await);
        }
        // The last place is for the client that comes second.
        drop(taken.pop());
        let (first, second) = (server.accept(&at, &helpers, silent), connect(&world, &server, &client, HOST));
        let Either::Right(((accepted, connected), _)) = select(pin!(first), pin!(second)).await else {
            panic!("the others wait for the silent client");
        };
        assert!(accepted.is_ok() && connected.is_ok());
    });
}

/// Silent connections to the listener for clients do not keep other brokers out.
#[test]
fn each_listener_has_places_for_handshakes_of_its_own() {
    let authority = new_authority();
    let tls = Some(settings(Some(&identity(&authority, HOST)), None, &[]));
    let listener = ListenerSecurity { protocol: SecurityProtocol::Ssl, tls, sasl: None };
    let (guard, [clients, brokers]) = (ServerSecurity::new(vec![listener; 2], None), [0, 1].map(ListenerId));
    let client = settings(None, Some(authority.certificate()), &[]);
    let world = SimWorld::new(1, SimOptions::default());
    let (at, from, helpers) = (world.node("server").runtime(), world.node("client").runtime(), Blocking::inline());
    world.block_on(async {
        guard.load(&helpers).await.expect("a certificate");
        let loaded = guard.loaded.get().expect("just loaded");
        let places = &loaded.tls[clients.0].as_ref().expect("it uses TLS").places;
        let mut taken = Vec::new();
        while !guard.has_no_place(clients) {
            taken.push(places.take(&at).await);
        }
        assert!(!guard.has_no_place(brokers));
        let client = TlsClient::load(&client, &helpers).await.expect("a client");
        let listener = at.listen(SocketAddr::new(at.ip(), 0), ListenOptions::default()).await.expect("a port");
        let address = listener.local_addr();
        let accepting = async { guard.accept(&at, listener.accept().await.expect("a client"), brokers).await };
        let connecting =
            async { client.connect(&from, &helpers, from.connect(address).await.expect("open"), HOST).await };
        let (accepted, connected) = join(accepting, connecting).await;
        assert!(accepted.is_ok() && connected.is_ok());
    });
}
