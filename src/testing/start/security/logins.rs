//! Clients that do not log in, or not as they must.

use super::wire::{Wire, frame, handshake, new_topic, plain, request, token};
use super::{Client, password, start, with_users};
use crate::directory;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::{Api, ApiKey};
use kafka_protocol::messages::{
    ApiVersionsRequest, CreateTopicsRequest, MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
};

const FAILED: i16 = ErrorCode::SaslAuthenticationFailed.code();

/// Watches `Gate::turn` (`node/security/sasl_gate.rs`): without it, the handler of each request would answer. After a login
/// that has failed, `Connection::log_in` (`node/net/connection.rs`) must end the connection, too.
#[test]
fn no_api_is_answered_without_a_login() {
    let dir = directory();
    let node = start(dir.path(), &with_users(), &[]);
    let admin = Client::of(dir.path(), "admin");
    admin.ok(&node, &["topic", "create", "kept"]);
    let is_of_login =
        |api: &Api| matches!(api.key, ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate);
    for api in Api::all().iter().filter(|api| !is_of_login(api)) {
        for version in [api.min, api.max] {
            let header_version = if api.flexible(version) { 2 } else { 1 };
            let asked = frame(api.key.code(), version, header_version, &[0; 64]);
            let (mut stranger, mut refused) = (Wire::open(&node.address), Wire::open(&node.address));
            let code = refused.log_in("admin", &password("alice")).map(|told| told.error_code);
            assert_eq!(code, Some(FAILED));
            for (client, when) in [(&mut stranger, "before a login"), (&mut refused, "after one that has failed")] {
                client.send(&asked);
                assert_eq!(client.answer(), None, "{} version {version} {when}", api.key.name());
            }
        }
    }
    // Well-formed requests, also between the steps of a login.
    assert_eq!(Wire::open(&node.address).ask(7, &new_topic("stolen")), None);
    let mut client = Wire::open(&node.address);
    assert!(client.ask(1, &handshake("PLAIN")).is_some_and(|begun| begun.error_code == 0));
    assert_eq!(client.ask(7, &new_topic("stolen")), None);
    assert!(Wire::open(&node.address).ask(0, &ApiVersionsRequest::default()).is_some_and(|told| told.error_code == 0));
    assert_eq!(admin.ok(&node, &["topic", "list"]), "kept\n");
    node.stop();
}

/// Watches `Login::token` (`security/server_login.rs`), after whose error nothing is expected, and the end of the connection
/// in `Connection::log_in` (`node/net/connection.rs`).
#[test]
fn a_failed_login_is_the_last_answer() {
    let dir = directory();
    let node = start(dir.path(), &with_users(), &[]);
    let right = plain("admin", &password("admin"));
    let wrong = [
        plain("admin", &password("alice")),
        plain("nobody", &password("admin")),
        plain("admin", ""),
        // Proves to be one user, and wants to be another.
        token(format!("admin\0alice\0{}", password("alice"))),
        token(format!("\0admin\0{}\0", password("admin"))),
        token("admin"),
    ];
    for token in wrong {
        let mut client = Wire::open(&node.address);
        // All at once: what comes after the token must not be served, and there is no second attempt.
        let after = [request(1, &right), request(7, &new_topic("stolen"))].concat();
        client.send(&[&request(1, &handshake("PLAIN"))[..], &request(1, &token), &after].concat());
        assert!(client.response::<SaslHandshakeRequest>(1).is_some_and(|begun| begun.error_code == 0));
        let refused = client.response::<SaslAuthenticateRequest>(1).expect("the client is told");
        assert_eq!(refused.error_code, FAILED, "{token:?}");
        assert_eq!(client.answer(), None, "{token:?}");
    }
    // The messages do not tell whether a user exists.
    let told = |user: &str| {
        let mut client = Wire::open(&node.address);
        client.log_in(user, "wrong").and_then(|refused| refused.error_message).expect("a message")
    };
    assert_eq!(told("admin"), told("nobody"));
    let admin = Client::of(dir.path(), "admin");
    assert_eq!(admin.ok(&node, &["topic", "list"]), "");
    node.stop();
}

/// Watches `FrameReader::limit` (`node/net/frames.rs`), which `serve_requests` calls with the gate's
/// `request_bytes_max`.
#[test]
fn a_client_must_log_in_before_it_sends_much() {
    let dir = directory();
    let node = start(dir.path(), &with_users(), &["sasl.server.max.receive.size=10000"]);
    for announced in [10_001, i32::MAX, -1] {
        let mut client = Wire::open(&node.address);
        // Only the size: the node must not wait for the rest, nor keep room for it.
        client.send(&announced.to_be_bytes());
        assert_eq!(client.answer(), None, "{announced} bytes");
    }
    let large = CreateTopicsRequest::default().with_topics((0..2000).map(|n| topic(&format!("t-{n}"))).collect());
    let large = large.with_validate_only(true).with_timeout_ms(10_000);
    assert!(request(7, &large).len() > 10_000);
    let mut admin = Wire::of(&node.address, "admin", &password("admin"));
    let answer = admin.ask(7, &large).expect("it has logged in");
    assert_eq!(answer.topics.len(), 2000);
    node.stop();
}

fn topic(name: &str) -> kafka_protocol::messages::create_topics_request::CreatableTopic {
    new_topic(name).topics.remove(0)
}

/// Watches `Gate::is_over` (`node/security/sasl_gate.rs`): without it, a session would never end.
#[test]
fn a_session_ends_unless_the_client_logs_in_again() {
    let dir = directory();
    let node = start(dir.path(), &with_users(), &["connections.max.reauth.ms=1500"]);
    let mut client = Wire::open(&node.address);
    let begun = client.log_in("alice", &password("alice")).expect("the node answers");
    assert!(begun.error_code == 0 && (1..=1500).contains(&begun.session_lifetime_ms), "{begun:?}");
    // It logs in again at once, and gets new time. Requests before and after are served.
    let ask = |client: &mut Wire| client.ask(1, &MetadataRequest::default().with_topics(None)).is_some();
    assert!(ask(&mut client));
    let again = client.log_in("alice", &password("alice")).expect("the node answers");
    assert!(again.error_code == 0 && (1..=1500).contains(&again.session_lifetime_ms), "{again:?}");
    assert!(ask(&mut client));
    // Sooner or later the session is over, however busy the client is.
    while ask(&mut client) {}
    // Nobody else can go on with the connection of somebody.
    let mut client = Wire::of(&node.address, "alice", &password("alice"));
    let other = client.log_in("bob", &password("bob"));
    assert!(other.is_none_or(|refused| refused.error_code == FAILED));
    assert!(!ask(&mut client));
    assert!(ask(&mut Wire::of(&node.address, "alice", &password("alice"))));
    node.stop();
}
