//! Logins at other nodes, and at what is none.

use super::*;
use crate::security::tls::TlsServer;
use bytes::BufMut;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_io::{Runtime, Socket};
use coreline_security::certificate_authority::Authority;
use coreline_security::settings::{ClientLogin, TlsSettings};
use coreline_security::{Mechanism, Secret};
use futures_util::future::join;
use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable};
use std::time::SystemTime;

/// How long the node takes for each answer after the login.
const ANSWER_AFTER: Duration = Duration::from_millis(300);

/// What listens at an address.
#[derive(Clone, Copy, Debug)]
enum Listens {
    /// A node that lets the user `node` in with the password `right`, for this many milliseconds, or for ever if that
    /// is 0.
    Node(i64),
    /// Something else, which answers the first request with these bytes and closes the connection.
    Other(&'static [u8]),
    /// Something that never answers.
    Silence,
}

/// Starts to listen. Returns the number of connections so far.
fn listen(node: &SimNode, listens: Listens) -> Rc<Cell<u32>> {
    let (runtime, connections) = (node.runtime(), Rc::new(Cell::new(0)));
    let count = Rc::clone(&connections);
    drop(node.runtime().spawn(TaskGroup::Requests, "server", async move {
        let address = SocketAddr::new(runtime.ip(), PORT);
        let listener = runtime.listen(address, ListenOptions::default()).await.expect("the port is free");
        while let Ok(stream) = listener.accept().await {
            count.set(count.get() + 1);
            drop(runtime.spawn(TaskGroup::Requests, "connection", serve(runtime.clone(), stream, listens)));
        }
    }));
    connections
}

async fn serve(runtime: Runtime, stream: Socket, listens: Listens) {
    let received = &mut BytesMut::new();
    match listens {
        Listens::Node(lifetime_ms) => {
            if log_in(&stream, received, lifetime_ms).await.is_none() {
                return;
            }
            while let Some((id, body)) = request(&stream, received).await {
                runtime.sleep(ANSWER_AFTER).await;
                send(&stream, id, &body).await;
            }
        }
        Listens::Other(bytes) => {
            request(&stream, received).await;
            let _ = stream.write_all(&mut VecDeque::from([Bytes::from_static(bytes)])).await;
            stream.shutdown();
        }
        Listens::Silence => std::future::pending().await,
    }
}

/// Answers the two requests of a login by PLAIN. Returns `None` if it fails.
async fn log_in(stream: &Socket, received: &mut BytesMut, lifetime_ms: i64) -> Option<()> {
    let (id, mut body) = request(stream, received).await?;
    let asked = SaslHandshakeRequest::decode(&mut body, 1).expect("a request");
    assert_eq!(asked.mechanism.as_str(), "PLAIN");
    send(stream, id, &encoded(&SaslHandshakeResponse::default().with_mechanisms(vec![text("PLAIN")]))).await;
    let (id, mut body) = request(stream, received).await?;
    let asked = SaslAuthenticateRequest::decode(&mut body, 1).expect("a request");
    let answer = SaslAuthenticateResponse::default();
    if asked.auth_bytes[..] == *b"\0node\0right" {
        send(stream, id, &encoded(&answer.with_session_lifetime_ms(lifetime_ms))).await;
        return Some(());
    }
    let code = ErrorCode::SaslAuthenticationFailed.code();
    send(stream, id, &encoded(&answer.with_error_code(code).with_error_message(Some(text("who?"))))).await;
    None
}

/// Reads the next request: its correlation id, and its body.
async fn request(stream: &Socket, received: &mut BytesMut) -> Option<(i32, Bytes)> {
    while received.len() < 4 || received.len() < 4 + (&received[..4]).get_i32() as usize {
        received.reserve(1 << 10);
        stream.read(received).await.ok().filter(|read| *read > 0)?;
    }
    let size = received.get_i32() as usize;
    let mut frame = received.split_to(size).freeze();
    frame.advance(4);
    let id = frame.get_i32();
    let client_len = frame.get_i16() as usize;
    frame.advance(client_len);
    Some((id, frame))
}

fn encoded(response: &impl Encodable) -> BytesMut {
    let mut body = BytesMut::new();
    response.encode(&mut body, 1).expect("it can be written");
    body
}

async fn send(stream: &Socket, id: i32, body: &[u8]) {
    let mut frame = BytesMut::new();
    frame.put_i32(4 + body.len() as i32);
    frame.put_i32(id);
    frame.put_slice(body);
    // The other side may have gone.
    let _ = stream.write_all(&mut VecDeque::from([frame.freeze()])).await;
}

/// Returns connections that log in by PLAIN.
fn peers(client: &SimNode, password: &str) -> Rc<Peers> {
    let (user, password) = ("node".to_owned(), Secret::new(password));
    let mechanism = Mechanism::Plain;
    let login = ClientLogin { mechanism, user, password, by_token: false, tokens: None, kerberos: None };
    let security = Outgoing::new(ClientSecurity { tls: None, login: Some(login) }, Blocking::inline());
    Peers::secure(client.runtime(), NameLookups::new(Blocking::inline()), security, "test", TaskGroup::Replication)
}

async fn call(peers: &Peers, to: &SimNode, message: &'static str) -> Result<Bytes, PeerError> {
    let request = NodeCallRequest { message: Bytes::from_static(message.as_bytes()) };
    let to = Endpoint { host: to.ip().to_string(), port: PORT };
    peers.call(&to, 0, &request, Duration::from_secs(1)).await.map(|answer| answer.message)
}

#[test]
fn a_node_logs_in_before_its_first_request() {
    let world = SimWorld::new(1, SimOptions::default());
    let (server, client) = (world.node("server"), world.node("client"));
    let connections = listen(&server, Listens::Node(0));
    let (right, wrong) = (peers(&client, "right"), peers(&client, "hunter2"));
    world.block_on(async {
        assert_eq!(call(&right, &server, "a").await, Ok(Bytes::from_static(b"a")));
        let Err(PeerError::Distrust(why)) = call(&wrong, &server, "a").await else { panic!("it is let in") };
        assert!(why.contains("user node") && why.contains("who?") && why.contains("sasl.jaas.config"), "{why}");
        assert!(!why.contains("hunter2"), "{why}");
        // Many tasks would ask again and again.
        assert_eq!(call(&wrong, &server, "b").await, Err(PeerError::Distrust(why.clone())));
        assert_eq!(connections.get(), 2);
        client.runtime().sleep(Duration::from_millis(600)).await;
        assert_eq!(call(&wrong, &server, "c").await, Err(PeerError::Distrust(why)));
        assert_eq!(connections.get(), 3);
        client.runtime().sleep(Duration::from_secs(3600)).await;
        assert_eq!(call(&right, &server, "d").await, Ok(Bytes::from_static(b"d")));
        assert_eq!(connections.get(), 3, "this login is good for ever");
    });
}

/// Whoever accepts the connection runs: controllers must not take it for a process that has ended.
#[test]
fn a_listener_without_logins_is_no_dead_node() {
    for (listens, expected) in [
        (Listens::Other(b"HTTP/1.1 400 Bad Request\r\n\r\n"), "unexpected response during authentication"),
        (Listens::Other(b"\0\0\0\x05\0\0\0\x07\0"), "unexpected response during authentication"),
        (Listens::Other(b"\0\0\0\x06\0\0\0\0\0\0"), "failed to decode the authentication response"),
        (Listens::Other(b""), "closed the connection during authentication"),
        (Listens::Silence, "authentication did not complete within 1000 ms"),
    ] {
        let world = SimWorld::new(1, SimOptions::default());
        let (server, client) = (world.node("server"), world.node("client"));
        listen(&server, listens);
        let answer = world.block_on(call(&peers(&client, "right"), &server, "a"));
        let Err(PeerError::Distrust(why)) = &answer else { panic!("{listens:?}: {answer:?}") };
        assert!(why.contains(expected), "{listens:?}: {why}");
    }
}

#[test]
fn another_login_comes_before_the_first_one_ends() {
    let world = SimWorld::new(1, SimOptions::default());
    let (server, client) = (world.node("server"), world.node("client"));
    let connections = listen(&server, Listens::Node(1000));
    let peers = peers(&client, "right");
    world.block_on(async {
        let pause = async |ms| client.runtime().sleep(Duration::from_millis(ms)).await;
        assert_eq!(call(&peers, &server, "a").await, Ok(Bytes::from_static(b"a")));
        pause(400).await;
        // The first call begins after 0.7 s, and is under way when the second one needs another connection.
        let second = async {
            pause(200).await;
            call(&peers, &server, "c").await
        };
        let answers = join(call(&peers, &server, "b"), second).await;
        assert_eq!(answers, (Ok(Bytes::from_static(b"b")), Ok(Bytes::from_static(b"c"))));
        assert_eq!(connections.get(), 2);
    });
}

/// With TLS 1.3, the other node asks for the certificate of this one, and does not wait with the end of the handshake.
#[test]
fn a_node_without_a_certificate_is_no_lost_connection() {
    let (now, hour) = (SystemTime::now(), Duration::from_secs(3600));
    let (authority, _) = Authority::create("authority", now - hour..now + hour).expect("an authority");
    let world = SimWorld::new(1, SimOptions::default());
    let (server, client) = (world.node("server"), world.node("client"));
    let own = authority.issue("server", vec![server.ip().to_string()], now - hour..now + hour).expect("a certificate");
    let find = |key: &str| match key {
        "ssl.keystore.type" | "ssl.truststore.type" => Some("PEM".to_owned()),
        "ssl.keystore.certificate.chain" => Some(own.clone()),
        "ssl.truststore.certificates" => Some(authority.certificate().to_owned()),
        "ssl.client.auth" => Some("required".to_owned()),
        _ => None,
    };
    let settings = TlsSettings::read(&find).expect("valid settings");
    let without = ClientSecurity { tls: Some(TlsSettings { key_store: None, ..settings.clone() }), login: None };
    let (runtime, connections) = (server.runtime(), Rc::new(Cell::new(0)));
    let count = Rc::clone(&connections);
    drop(server.runtime().spawn(TaskGroup::Requests, "server", async move {
        let tls = TlsServer::load(&settings, &Blocking::inline()).await.expect("a server");
        let address = SocketAddr::new(runtime.ip(), PORT);
        let listener = runtime.listen(address, ListenOptions::default()).await.expect("the port is free");
        while let Ok(stream) = listener.accept().await {
            count.set(count.get() + 1);
            assert!(tls.accept(&runtime, &Blocking::inline(), stream).await.is_err(), "it is let in");
        }
    }));
    let security = Outgoing::new(without, Blocking::inline());
    let peers =
        Peers::secure(client.runtime(), NameLookups::new(Blocking::inline()), security, "test", TaskGroup::Replication);
    world.block_on(async {
        // The end of the connection may overtake the reason.
        let mut answer = call(&peers, &server, "a").await;
        for _ in 0..20 {
            if matches!(answer, Err(PeerError::Lost(_))) {
                answer = call(&peers, &server, "a").await;
            }
        }
        let Err(PeerError::Distrust(why)) = &answer else { panic!("{answer:?}") };
        assert!(why.contains("ssl.keystore.location"), "{why}");
        // Many tasks would ask again and again.
        let before = connections.get();
        assert_eq!(call(&peers, &server, "b").await, answer);
        assert_eq!(connections.get(), before);
    });
}
