//! Delegation tokens in the wrong hands.

use super::wire::{Wire, text};
use super::{Client, SCRAM_MODULE, password, start, with_users};
use crate::directory;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use coreline_formats::error_code::ErrorCode;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{
    CreateAclsRequest, CreateDelegationTokenRequest, CreateDelegationTokenResponse, ExpireDelegationTokenRequest,
};
use std::path::Path;

/// Returns a client whose password for SCRAM is the token's HMAC in base64.
fn by_token(dir: &Path, name: &str, id: &str, hmac: &[u8]) -> Client {
    let login = format!("{SCRAM_MODULE} username=\"{id}\" password=\"{}\" tokenauth=\"true\";", STANDARD.encode(hmac));
    let settings =
        format!("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={login}\n");
    Client::new(dir, name, &settings)
}

fn new_token(client: &mut Wire, owner: Option<&str>) -> CreateDelegationTokenResponse {
    let asked = CreateDelegationTokenRequest::default()
        .with_owner_principal_type(owner.map(|_| text("User")))
        .with_owner_principal_name(owner.map(text))
        .with_max_lifetime_ms(-1);
    client.ask(3, &asked).expect("the node answers")
}

/// Allows somebody to see a topic.
fn show(admin: &mut Wire, user: &str, topic: &str) {
    let acl = AclCreation::default()
        .with_resource_type(2)
        .with_resource_name(text(topic))
        .with_resource_pattern_type(3)
        .with_principal(text(&format!("User:{user}")))
        .with_host(text("*"))
        .with_operation(8)
        .with_permission_type(3);
    let made = admin.ask(3, &CreateAclsRequest::default().with_creations(vec![acl])).expect("the node answers");
    assert_eq!(made.results[0].error_code, 0, "{made:?}");
}

/// Watches `Users::token` (`node/security/sasl_gate.rs`), which finds the token, its owner and its end, and the
/// questions of `handlers/{create,expire}_delegation_token.rs`.
#[test]
fn a_token_is_for_its_owner_until_it_ends() {
    let dir = directory();
    let node = start(dir.path(), &with_users(), &["delegation.token.secret.key=a-key"]);
    let mut admin = Wire::of(&node.address, "admin", &password("admin"));
    Client::of(dir.path(), "admin").ok(&node, &["topic", "create", "hers", "his"]);
    show(&mut admin, "alice", "hers");
    show(&mut admin, "bob", "his");
    let [mut alice, mut bob] = ["alice", "bob"].map(|user| Wire::of(&node.address, user, &password(user)));
    let (hers, his) = (new_token(&mut alice, None), new_token(&mut bob, None));
    assert_eq!((hers.error_code, his.error_code), (0, 0), "{hers:?}");

    // It gives the rights of its owner, whoever has it.
    let by_hers = by_token(dir.path(), "hers", &hers.token_id, &hers.hmac);
    assert_eq!(by_hers.ok(&node, &["topic", "list"]), "hers\n");
    let mut changed = hers.hmac.to_vec();
    changed[0] ^= 1;
    for (name, id, hmac) in [
        ("of-another", &*hers.token_id, &his.hmac[..]),
        ("changed", &hers.token_id, &changed[..]),
        ("unknown", "no-such-token", &hers.hmac[..]),
    ] {
        let said = by_token(dir.path(), name, id, hmac).fails(&node, &["topic", "list"]);
        assert!(!said.contains(&STANDARD.encode(hmac)), "{name}: {said}");
    }

    // Nobody makes a token for somebody else, nor ends one.
    let stolen = new_token(&mut bob, Some("admin"));
    assert_eq!(stolen.error_code, ErrorCode::DelegationTokenAuthorizationFailed.code(), "{stolen:?}");
    assert!(stolen.hmac.is_empty() && stolen.token_id.is_empty());
    let end = ExpireDelegationTokenRequest::default().with_hmac(hers.hmac.clone()).with_expiry_time_period_ms(-1);
    let refused = bob.ask(2, &end).expect("the node answers");
    assert_eq!(refused.error_code, ErrorCode::DelegationTokenOwnerMismatch.code());
    assert_eq!(by_hers.ok(&node, &["topic", "list"]), "hers\n");

    let ended = alice.ask(2, &end).expect("the node answers");
    assert_eq!(ended.error_code, 0, "{ended:?}");
    by_hers.fails(&node, &["topic", "list"]);
    assert_eq!(by_token(dir.path(), "his", &his.token_id, &his.hmac).ok(&node, &["topic", "list"]), "his\n");
    node.stop();
}
