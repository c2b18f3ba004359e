//! Clients of listeners with TLS that are not trusted, or speak something else.

use super::certificates::{authority, connect_tls, issue, over, replace, settings_of_node, valid};
use super::wire::{Wire, new_topic, request};
use super::{AUTHORIZER, start};
use crate::directory;
use crate::harness::eventually;
use coreline_formats::error_code::ErrorCode;
use kafka_protocol::messages::{ApiVersionsRequest, MetadataRequest};
use std::cell::RefCell;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, SystemTime};

/// The first byte of a record of TLS that belongs to a handshake.
const HANDSHAKE: u8 = 22;

fn all_topics() -> MetadataRequest {
    MetadataRequest::default().with_topics(None)
}

/// Watches the verifier of clients in `certificates::server_config` (`security/tls_config.rs`), and the principal
/// that `ServerSecurity::accept` (`node/security/mod.rs`) makes of a certificate.
#[test]
fn a_certificate_must_be_there_valid_and_trusted() {
    let dir = directory();
    let (own, other) = (authority("own"), authority("other"));
    let (settings, _) = settings_of_node(dir.path(), &own);
    let more = ["listeners=SSL://127.0.0.1:0", "ssl.client.auth=required", AUTHORIZER, "super.users=User:CN=admin"];
    let node = start(dir.path(), &settings, &more);
    let create = |certificate: Option<&str>| {
        let mut client = Wire::over(connect_tls(&node.address, &own, certificate));
        Some(client.ask(7, &new_topic("t"))?.topics[0].error_code)
    };
    let admin = issue(&own, "admin", valid());
    let topics = || {
        let mut client = Wire::over(connect_tls(&node.address, &own, Some(&admin)));
        client.ask(1, &all_topics()).expect("who is trusted is served").topics.len()
    };
    for (case, certificate) in [
        ("without one", None),
        ("one that is over", Some(issue(&own, "admin", over()))),
        ("one of another authority", Some(issue(&other, "admin", valid()))),
    ] {
        assert_eq!(create(certificate.as_deref()), None, "{case}");
        assert_eq!(topics(), 0, "{case}");
    }
    // Who is trusted may still not do everything.
    let refused = ErrorCode::TopicAuthorizationFailed.code();
    assert_eq!((create(Some(&issue(&own, "alice", valid()))), topics()), (Some(refused), 0));
    assert_eq!((create(Some(&admin)), topics()), (Some(0), 1));
    let nearly_over = SystemTime::now() - Duration::from_secs(100 * 86_400)..valid().end;
    assert_eq!(create(Some(&issue(&own, "bob", nearly_over))), Some(refused));
    let is_named =
        |name: &str| node.log().contains(&format!("renew the certificate of a client: \"CN={name}\" expires"));
    eventually("the expiry is not logged", || is_named("bob").then_some(()));
    assert!(!is_named("alice"), "a short-lived certificate has half of its time left");
    node.stop();
}

/// Returns the hello of a client that knows nothing newer than TLS 1.1: two cipher suites, and no extensions.
fn old_hello() -> Vec<u8> {
    let mut hello = vec![3, 2];
    hello.extend([7; 32]);
    hello.extend([0, 0, 4, 0, 0x2f, 0, 0x35, 1, 0]);
    let size = |bytes: &[u8]| u8::try_from(bytes.len()).expect("a short message");
    let message = [&[1, 0, 0, size(&hello)][..], &hello].concat();
    [&[HANDSHAKE, 3, 1, 0, size(&message)][..], &message].concat()
}

/// Watches the versions in `certificates::server_config`, and `ServerSecurity::accept`, which lets nobody by without a
/// handshake.
#[test]
fn a_listener_with_tls_answers_only_tls() {
    let dir = directory();
    let own = authority("own");
    let (settings, _) = settings_of_node(dir.path(), &own);
    let node = start(dir.path(), &settings, &["listeners=SSL://127.0.0.1:0"]);
    for (case, bytes) in [
        ("old versions only", old_hello()),
        ("plain text", request(0, &ApiVersionsRequest::default()).to_vec()),
        ("another protocol", b"GET / HTTP/1.1\r\n\r\n".to_vec()),
    ] {
        let mut client = Wire::open(&node.address);
        client.send(&bytes);
        let answer = client.rest();
        // At most an alert: neither the node's part of a handshake, nor a response.
        assert!(answer.len() < 20 && answer.first() != Some(&HANDSHAKE), "{case}: {answer:02x?}");
        let mut good = Wire::over(connect_tls(&node.address, &own, None));
        assert!(good.ask(1, &all_topics()).is_some(), "{case}: the next client is served");
    }
    node.stop();
}

/// Watches `CertificateFiles::current` (`node/security/tls/certificate_files.rs`), which looks at the files again,
/// and that connections keep what they have agreed on.
#[test]
fn a_renewed_certificate_closes_no_connection() {
    let dir = directory();
    let own = authority("own");
    let (settings, file) = settings_of_node(dir.path(), &own);
    let node = start(dir.path(), &settings, &["listeners=SSL://127.0.0.1:0"]);
    let shown = || {
        let mut client = connect_tls(&node.address, &own, None);
        while client.conn.is_handshaking() {
            client.conn.complete_io(&mut client.sock).expect("the node is trusted");
        }
        client.conn.peer_certificates().expect("the node has one")[0].to_vec()
    };
    let open = || Wire::over(connect_tls(&node.address, &own, None));
    let busy = RefCell::new((0..20).map(|_| open()).collect::<Vec<Wire>>());
    let work = || {
        let answered = busy.borrow_mut().iter_mut().all(|client| client.ask(1, &all_topics()).is_some());
        assert!(answered, "a connection was closed\n{}", node.log());
    };
    work();
    let before = shown();
    replace(&file, &issue(&own, "node", valid()));
    eventually("new clients do not see the new certificate", || {
        work();
        (shown() != before).then_some(())
    });
    work();
    node.stop();
}

/// Watches the warning in `read_files` (`node/security/tls/certificate_files.rs`).
#[test]
fn a_key_that_every_user_may_read_is_named() {
    let dir = directory();
    let (settings, file) = settings_of_node(dir.path(), &authority("own"));
    let warning = format!("{} contains a private key and is world-readable", file.display());
    for (mode, is_named) in [(0o644, true), (0o640, false)] {
        fs::set_permissions(&file, Permissions::from_mode(mode)).expect("the owner may change it");
        let node = start(dir.path(), &settings, &["listeners=SSL://127.0.0.1:0"]);
        assert_eq!(node.log().contains(&warning), is_named, "{mode:o}: {}", node.log());
        node.stop();
    }
}
