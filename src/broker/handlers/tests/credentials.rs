//! Passwords for SCRAM and delegation tokens: clients get them by requests, and log in with them.

use super::harness::*;
use crate::handlers::alter_user_scram_credentials::keep_own_login;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use coreline_cluster::controller::commands::ScramAlteration;
use coreline_config::BrokerConfig;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_security::client_login::ClientExchange;
use coreline_security::protocol::ScramHash;
use coreline_security::scram::salted_password;
use coreline_security::settings::ClientLogin;
use coreline_security::{Mechanism, Secret};
use kafka_protocol::messages as m;
use m::alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion};
use m::create_delegation_token_request::CreatableRenewers;
use std::num::NonZeroU32;

/// The second listener has no authentication.
const SECURE: &[(&str, &str)] = &[
    ("listeners", "SASL_PLAINTEXT://localhost:9092,PLAINTEXT://localhost:9050"),
    ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"),
    (
        "listener.name.sasl_plaintext.plain.sasl.jaas.config",
        "PlainLoginModule required user_admin=\"a\" user_bob=\"b\";",
    ),
    ("delegation.token.secret.key", "a key of the cluster"),
];
const SHA_256: Mechanism = Mechanism::Scram(ScramHash::Sha256);
const SHA_512: Mechanism = Mechanism::Scram(ScramHash::Sha512);

fn login(mechanism: Mechanism, user: &str, password: &str) -> ClientLogin {
    let (user, password) = (user.to_owned(), Secret::new(password));
    ClientLogin { mechanism, user, password, by_token: false, tokens: None, kerberos: None }
}

/// Connects and authenticates. Returns the server's message if it refuses the client.
async fn log_in(node: &Node, login: &ClientLogin) -> Result<Client, String> {
    let mut client = node.connect().await;
    let handshake = m::SaslHandshakeRequest::default().with_mechanism(text(login.mechanism.name()));
    assert_eq!(client.ask(1, &handshake).await.error_code, 0);
    let (mut exchange, mut token) = ClientExchange::begin(login, [5; 24]).expect("a valid user");
    loop {
        let request = m::SaslAuthenticateRequest::default().with_auth_bytes(token.into());
        let response = client.ask(2, &request).await;
        if response.error_code != 0 {
            assert_eq!(response.error_code, ErrorCode::SaslAuthenticationFailed.code());
            return Err(response.error_message.expect("a message").to_string());
        }
        match exchange.next(&response.auth_bytes).expect("the server knows the password") {
            Some(next) => token = next,
            None => return Ok(client),
        }
    }
}

/// Gives a user a password for SCRAM, as Kafka's tools do: they hash it first.
fn password(user: &str, hash: ScramHash, password: &str) -> m::AlterUserScramCredentialsRequest {
    let iterations = NonZeroU32::new(4096).expect("not zero");
    let salted = salted_password(hash, &Secret::new(password), b"salt", iterations);
    let upsertion = ScramCredentialUpsertion::default().with_name(text(user)).with_mechanism(hash.code());
    let upsertion = upsertion.with_iterations(4096).with_salt("salt".into());
    let upsertion = upsertion.with_salted_password(Bytes::copy_from_slice(salted.expose()));
    m::AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion])
}

#[test]
fn a_user_logs_in_with_its_password_until_that_is_removed() {
    let node = Node::start(1, SECURE);
    node.world.block_on(async {
        let mut admin = log_in(&node, &login(Mechanism::Plain, "admin", "a")).await.expect("the password is right");
        assert!(log_in(&node, &login(Mechanism::Plain, "admin", "b")).await.is_err());
        for (hash, secret) in [(ScramHash::Sha256, "one"), (ScramHash::Sha512, "two")] {
            let response = admin.ask(0, &password("ali,ce=", hash, secret)).await;
            assert_eq!((response.results.len(), response.results[0].error_code), (1, 0));
        }
        for (mechanism, secret, is_right) in
            [(SHA_256, "one", true), (SHA_512, "two", true), (SHA_256, "two", false), (Mechanism::Plain, "one", false)]
        {
            let done = log_in(&node, &login(mechanism, "ali,ce=", secret)).await;
            assert_eq!(done.is_ok(), is_right, "{mechanism:?} with {secret}");
        }
        let refused = |user: &str| login(SHA_256, user, "two");
        let (known, unknown) = (log_in(&node, &refused("ali,ce=")).await, log_in(&node, &refused("eve")).await);
        assert_eq!(known.err(), unknown.err(), "nobody learns who exists");

        let described = admin.ask(0, &m::DescribeUserScramCredentialsRequest::default().with_users(None)).await;
        let infos = described.results[0].credential_infos.iter().map(|info| (info.mechanism, info.iterations));
        assert_eq!(infos.collect::<Vec<_>>(), [(1, 4096), (2, 4096)]);
        assert_eq!(admin.ask(0, &deletion("ali,ce=", ScramHash::Sha256)).await.results[0].error_code, 0);
        assert!(log_in(&node, &login(SHA_256, "ali,ce=", "one")).await.is_err());
        assert!(log_in(&node, &login(SHA_512, "ali,ce=", "two")).await.is_ok(), "the other one stays");
    });
}

#[test]
fn the_connections_of_a_user_end_with_its_credential() {
    let node = Node::start(1, SECURE);
    node.world.block_on(async {
        let mut admin = log_in(&node, &login(Mechanism::Plain, "admin", "a")).await.expect("the password is right");
        for hash in [ScramHash::Sha256, ScramHash::Sha512] {
            admin.ask(0, &password("alice", hash, "one")).await;
        }
        let connect = async |mechanism| log_in(&node, &login(mechanism, "alice", "one")).await.expect("it exists");
        let (mut busy, mut idle, mut other) = (connect(SHA_256).await, connect(SHA_256).await, connect(SHA_512).await);
        let metadata = m::MetadataRequest::default();
        busy.ask(12, &metadata).await;
        admin.ask(0, &password("alice", ScramHash::Sha512, "two")).await;
        assert_eq!(admin.ask(0, &deletion("alice", ScramHash::Sha256)).await.results[0].error_code, 0);
        let deleted = node.runtime().now();
        busy.send(12, &metadata).await;
        assert!(busy.receive::<m::MetadataRequest>(12).await.is_none());
        assert!(idle.receive::<m::MetadataRequest>(12).await.is_none());
        assert!(node.runtime().now().since(deleted).as_secs() < 2, "it was closed only for being idle");
        // Its credential has only got another password.
        other.ask(12, &metadata).await;
    });
}

#[test]
fn the_credential_of_the_nodes_cannot_be_deleted() {
    let own = [
        ("inter.broker.listener.name", "SASL_PLAINTEXT"),
        ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-256"),
        (
            "listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config",
            "ScramLoginModule required username=\"node\" password=\"one\";",
        ),
        ("process.roles", "broker"),
        ("controller.listener.names", "C"),
        ("listener.security.protocol.map", "SASL_PLAINTEXT:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT,C:PLAINTEXT"),
        ("controller.quorum.bootstrap.servers", "localhost:9093"),
    ];
    let config = BrokerConfig::of(&[SECURE, &own[..]].concat());
    let is_refused = |user: &str, hash| {
        keep_own_login(ScramAlteration { user: user.to_owned(), hash, credential: None }, &config).is_err()
    };
    assert!(is_refused("node", ScramHash::Sha256));
    assert!(!is_refused("node", ScramHash::Sha512) && !is_refused("alice", ScramHash::Sha256));
}

fn deletion(user: &str, hash: ScramHash) -> m::AlterUserScramCredentialsRequest {
    let deletion = ScramCredentialDeletion::default().with_name(text(user)).with_mechanism(hash.code());
    m::AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion])
}

fn new_token(owner: Option<&str>, renewer: (&str, &str)) -> m::CreateDelegationTokenRequest {
    let renewer =
        CreatableRenewers::default().with_principal_type(text(renewer.0)).with_principal_name(text(renewer.1));
    let request = m::CreateDelegationTokenRequest::default().with_renewers(vec![renewer]).with_max_lifetime_ms(-1);
    request.with_owner_principal_type(owner.map(|_| text("User"))).with_owner_principal_name(owner.map(text))
}

#[test]
fn a_delegation_token_is_a_password_until_it_ends() {
    const DAY: i64 = 86_400_000;
    const NOT_ALLOWED: i16 = ErrorCode::DelegationTokenRequestNotAllowed as i16;
    let node = Node::start(1, SECURE);
    node.world.block_on(async {
        let mut bob = log_in(&node, &login(Mechanism::Plain, "bob", "b")).await.expect("the password is right");
        let wrong = bob.ask(3, &new_token(None, ("Group", "admins"))).await;
        assert_eq!((wrong.error_code, wrong.max_timestamp_ms), (ErrorCode::InvalidPrincipalType.code(), -1));
        let created = bob.ask(3, &new_token(None, ("User", "admin"))).await;
        assert_eq!((created.error_code, created.principal_name.as_str(), created.token_id.len()), (0, "bob", 22));
        let times = [created.expiry_timestamp_ms, created.max_timestamp_ms].map(|ms| ms - created.issue_timestamp_ms);
        assert_eq!((times, created.hmac.len()), ([DAY, 7 * DAY], 64));

        let token = |mechanism| {
            let login = login(mechanism, &created.token_id, &STANDARD.encode(&created.hmac));
            ClientLogin { by_token: true, ..login }
        };
        assert!(log_in(&node, &ClientLogin { by_token: false, ..token(SHA_256) }).await.is_err(), "it is no user");
        for mechanism in [SHA_256, SHA_512, SHA_256] {
            let mut client = log_in(&node, &token(mechanism)).await.expect("the token is right");
            assert_eq!(client.ask(3, &new_token(None, ("User", "bob"))).await.error_code, NOT_ALLOWED);
            let all = m::DescribeDelegationTokenRequest::default().with_owners(None);
            assert_eq!(client.ask(3, &all).await.error_code, NOT_ALLOWED);
        }

        let mut admin = log_in(&node, &login(Mechanism::Plain, "admin", "a")).await.expect("the password is right");
        for version in 1..=3 {
            let all = m::DescribeDelegationTokenRequest::default().with_owners(None);
            let tokens = admin.ask(version, &all).await.tokens;
            let found = tokens.iter().map(|token| (token.token_id.as_str(), &token.hmac, token.renewers.len()));
            assert_eq!(found.collect::<Vec<_>>(), [(created.token_id.as_str(), &created.hmac, 1)]);
            assert_eq!(tokens[0].token_requester_principal_name.as_str(), if version < 3 { "" } else { "bob" });
        }
        let renewal = m::RenewDelegationTokenRequest::default().with_hmac(created.hmac.clone());
        let renewed = admin.ask(2, &renewal.clone().with_renew_period_ms(1000)).await;
        assert!(renewed.error_code == 0 && renewed.expiry_timestamp_ms < created.expiry_timestamp_ms, "{renewed:?}");
        let end = m::ExpireDelegationTokenRequest::default().with_hmac(created.hmac.clone());
        assert_eq!(admin.ask(2, &end.with_expiry_time_period_ms(-1)).await.error_code, 0);
        assert_eq!(admin.ask(2, &renewal).await.error_code, ErrorCode::DelegationTokenNotFound.code());
        assert!(log_in(&node, &token(SHA_256)).await.is_err(), "the token has ended");

        let mut stranger = node.connect_to(SECOND_PORT).await;
        assert_eq!(stranger.ask(3, &new_token(None, ("User", "bob"))).await.error_code, NOT_ALLOWED);
    });
}

#[test]
fn somebody_else_may_own_a_token() {
    let node = Node::start(1, SECURE);
    node.world.block_on(async {
        let mut bob = log_in(&node, &login(Mechanism::Plain, "bob", "b")).await.expect("the password is right");
        let created = bob.ask(3, &new_token(Some("carol"), ("User", "carol"))).await;
        let names = [created.principal_name.as_str(), created.token_requester_principal_name.as_str()];
        assert_eq!((created.error_code, names), (0, ["carol", "bob"]));
        let renewal = m::RenewDelegationTokenRequest::default().with_hmac(created.hmac.clone());
        assert_eq!(bob.ask(2, &renewal).await.error_code, ErrorCode::DelegationTokenOwnerMismatch.code());
    });
}

#[test]
fn there_are_no_tokens_without_a_secret_key() {
    const WITHOUT_KEY: &[(&str, &str)] = &[SECURE[0], SECURE[1], SECURE[2]];
    let node = Node::start(1, WITHOUT_KEY);
    node.world.block_on(async {
        let mut bob = log_in(&node, &login(Mechanism::Plain, "bob", "b")).await.expect("the password is right");
        let disabled = ErrorCode::DelegationTokenAuthDisabled.code();
        let created = bob.ask(3, &new_token(None, ("User", "bob"))).await;
        assert_eq!((created.error_code, created.expiry_timestamp_ms), (disabled, 0));
        assert_eq!(bob.ask(3, &m::DescribeDelegationTokenRequest::default()).await.error_code, disabled);
        assert_eq!(bob.ask(2, &m::RenewDelegationTokenRequest::default()).await.error_code, disabled);
        assert_eq!(bob.ask(2, &m::ExpireDelegationTokenRequest::default()).await.error_code, disabled);
    });
}
