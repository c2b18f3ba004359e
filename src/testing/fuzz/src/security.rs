//! Targets and seeds for what strangers send before they have proved who they are, and for texts and files about security.

use coreline_cluster::controller::MetadataRecord;
use coreline_cluster::controller::commands::{QuotaAlteration, ScramAlteration, SecurityCommand};
use coreline_cluster::controller::security::SecurityChange;
use coreline_config::topic_policies;
use coreline_node::security::tls::fuzz_client_hello;
use coreline_security::acl_binding::{Acl, AclFilter, Operation, PatternFilter, PatternKind, Permission, ResourceKind};
use coreline_security::certificate_authority::Authority;
use coreline_security::delegation_token::DelegationToken;
use coreline_security::fuzz::{certificates_in, fuzz_peer_certificate};
use coreline_security::jaas::JaasEntry;
use coreline_security::keyring::{Keyring, Place};
use coreline_security::oauth::claims::{SignedRules, UnsecuredRules};
use coreline_security::oauth::token_request::read_answer;
use coreline_security::oauth::{KeySet, expiry_ms};
use coreline_security::principal_mapping::PrincipalMapping;
use coreline_security::protocol::ScramHash;
use coreline_security::quota::{EntityPart, QuotaEntity, QuotaKey, QuotaLimit};
use coreline_security::roles::Roles;
use coreline_security::scram::ScramCredential;
use coreline_security::settings::TlsSettings;
use coreline_security::tls_config::{StoreFiles, client_config};
use coreline_security::{Groups, Principal, Secret};
use std::time::{Duration, SystemTime};

/// Reads `sasl.jaas.config`, a principal, and `ssl.principal.mapping.rules` with the subject of a certificate on the next
/// line. Also reads the text as a rule of a policy, and as an encrypted credential.
pub(crate) fn texts(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    if let Ok(entry) = JaasEntry::parse(text) {
        let escaped = |text: &str| text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        let quoted = |text: &str| format!("\"{}\"", escaped(text));
        let value = |name: &str| quoted(entry.text(name).expect("a text has texts"));
        let options = entry.options.keys().map(|name| format!(" {}={}", quoted(name), value(name)));
        let written = format!("{} required{};", quoted(&entry.module), options.collect::<String>());
        assert_eq!(JaasEntry::parse(&written), Ok(entry));
    }
    let (key, value) = text.split_once('=').unwrap_or(("coreline.policy.p.retention.ms", text));
    if topic_policies::check(key, value).is_ok() {
        let settings =
            [("coreline.policy.p.prefixes", "*"), (key, value)].map(|(key, value)| (key.into(), value.into())).into();
        let topic = topic_policies::Shape { name: "t", partitions: 1, replicas: 1, settings: &settings };
        let is_content = |one: &topic_policies::Policy| one.violations(Some(topic), topic, &settings).is_empty();
        assert!(topic_policies::read(&settings).iter().all(is_content), "a topic may stay as it is");
    }
    let opened = Keyring::read(&|_| Some("a".repeat(32))).expect("a key").decrypt(&Place::of_setting(2, "s"), data);
    assert!(opened.is_err() || opened.is_ok_and(|plain| plain.is(data)), "nobody can make up an encrypted value");
    if let Some(principal) = Principal::parse(text) {
        assert_eq!(principal.to_string(), text);
    }
    let (rules, subject) = text.split_once('\n').unwrap_or((text, "CN=Duke,OU=Sales,C=US"));
    if let Ok(mapping) = PrincipalMapping::parse(rules) {
        let _ = mapping.name(subject);
    }
}

pub(crate) fn text_seeds() -> Vec<Vec<u8>> {
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required";
    [
        &format!("{module} username=\"admin\" password='a;b' user_alice=x;")[..],
        "/* a */ M required // b\n keyTab=/etc/key url=/* c */'d';",
        "User:CN=Duke,OU=Sales",
        "DEFAULT",
        "coreline.policy.p.partitions=1..12",
        "coreline.policy.p.cleanup.policy=delete,compact",
        "coreline-encrypted:a70f2d756f2430ff:AAAAAAAAAAcAAAAAICC4V+wUNz+vR4lf8QV0UTP0vSGAumg=",
        "RULE:^CN=(.*?),OU=(.*?),.*$/$2-$1/L,RULE:^cn=(\\w+).*$/\\$$1/U,DEFAULT\nCN=Duke,OU=Sales,C=US",
    ]
    .map(|text| text.as_bytes().to_vec())
    .to_vec()
}

/// The keys of an identity provider, and access tokens that it has signed.
const SIGNED: &str = include_str!("../../../security/oauth/testdata/signed-by-openssl.json");
/// A time at which these tokens are valid, in milliseconds since the Unix epoch.
const SIGNED_MS: i64 = 1_700_000_060_000;

fn signed_tokens() -> impl Iterator<Item = &'static str> {
    SIGNED.split('"').filter(|text| text.starts_with("eyJ"))
}

/// Returns a token without its signature.
fn signed_part(token: &str) -> &str {
    token.rsplit_once('.').map_or(token, |(signed, _)| signed)
}

/// Reads an access token, a key set, and the answer of an identity provider.
///
/// # Panics
/// If a token is accepted that nobody has signed.
pub(crate) fn access_tokens(data: &[u8]) {
    let _ = KeySet::parse(data);
    let _ = read_answer(200, data);
    coreline_web::fuzz_single_sign_on(data);
    let Ok(token) = std::str::from_utf8(data) else { return };
    let _ = expiry_ms(token);
    let [user_claim, scope_claim] = ["sub", "scope"].map(str::to_owned);
    let unsecured = UnsecuredRules {
        user_claim: user_claim.clone(),
        scope_claim: scope_claim.clone(),
        scopes: Vec::new(),
        clock_skew_ms: 0,
    };
    let _ = unsecured.check(token, SIGNED_MS).map(|token| Roles::default().groups_in(&token.claims));
    let _ = Groups::decode(data);
    let rules = SignedRules {
        audiences: Vec::new(),
        any_audience: false,
        issuer: None,
        user_claim,
        scope_claim,
        clock_skew_ms: 0,
    };
    let keys = KeySet::parse(SIGNED.as_bytes()).expect("valid keys");
    if rules.check(token, &keys, SIGNED_MS).is_ok() {
        let is_known = signed_tokens().any(|known| signed_part(known) == signed_part(token));
        assert!(is_known, "nobody has signed this token");
    }
}

pub(crate) fn access_token_seeds() -> Vec<Vec<u8>> {
    let answers = signed_tokens().take(1).map(|token| format!("{{\"access_token\":\"{token}\"}}").into_bytes());
    let metadata = r#"{"issuer":"https://idp","authorization_endpoint":"https://idp/a","token_endpoint":"https://idp/t",
        "jwks_uri":"https://idp/k","id_token":"&code=c&iss=https://idp&"}"#;
    let others = [SIGNED, metadata, "1.900000.AAAA.L2NvbnNvbGUv.AAAA"].map(|text| text.as_bytes().to_vec());
    signed_tokens().map(|token| token.as_bytes().to_vec()).chain(answers).chain(others).collect()
}

/// A CA, and a version 1 certificate that it has issued.
const CHAIN: &str = concat!(
    include_str!("../../../security/key_store/testdata/ca.pem"),
    include_str!("../../../security/key_store/testdata/node.pem")
);

/// Reads the file of a key store and of a trust store, and the certificate of a peer.
pub(crate) fn stores(data: &[u8]) {
    let files = StoreFiles { key_store: Some(data.to_vec()), trust_store: Some(data.to_vec()) };
    // Without a password, no integrity check keeps changed bytes from the parsers.
    for password in ["", "hunter2"] {
        let find = |key: &str| match key {
            "ssl.keystore.location" | "ssl.truststore.location" => Some("store".to_owned()),
            "ssl.keystore.password" | "ssl.truststore.password" => Some(password.to_owned()),
            "ssl.key.password" => Some("hunter2".to_owned()),
            _ => None,
        };
        let settings = TlsSettings::read(&find).expect("valid settings");
        let _ = client_config(&settings, &files);
    }
    fuzz_peer_certificate(data, &certificates_in(CHAIN));
}

/// Returns stores of each format, and certificates. The first two differ with each run.
pub(crate) fn store_seeds() -> Vec<Vec<u8>> {
    let now = SystemTime::now();
    let valid = || now..now + Duration::from_secs(86_400);
    let (authority, _) = Authority::create("fuzz", valid()).expect("an authority");
    let identity = authority.issue("node", vec!["localhost".to_owned()], valid()).expect("a certificate");
    let stores: [&[u8]; 4] = [
        include_bytes!("../../../security/key_store/testdata/trust.jks"),
        include_bytes!("../../../security/key_store/testdata/node.jks"),
        include_bytes!("../../../security/key_store/testdata/trust.p12"),
        include_bytes!("../../../security/key_store/testdata/legacy.p12"),
    ];
    let pem = [[&identity, authority.certificate()].concat().into_bytes(), authority.certificate().into()];
    pem.into_iter().chain(stores.map(Vec::from)).chain(certificates_in(CHAIN)).collect()
}

pub(crate) fn hello_seeds() -> Vec<Vec<u8>> {
    vec![fuzz_client_hello()]
}

/// Records of a client and of a server: each has its type, its length and its text.
pub(crate) fn record_seeds() -> Vec<Vec<u8>> {
    let text = [23, 4, b't', b'e', b'x', b't'];
    let ticket = [22, 19, 4, 0, 0, 15, 0, 0, 0, 9, 0, 0, 0, 0, 1, 7, 0, 1, 7, 0, 0_u8];
    let new_key = [22, 5, 24, 0, 0, 1, 1_u8];
    let (warning, end) = ([21, 2, 1, 90_u8], [21, 2, 1, 0_u8]);
    vec![
        [&[0_u8][..], &text, &warning, &new_key].concat(),
        [&[0_u8][..], &text, &end].concat(),
        [&[1_u8][..], &text, &ticket, &new_key].concat(),
    ]
}

fn acl() -> Acl {
    Acl {
        resource: ResourceKind::Topic,
        pattern: PatternKind::Prefixed,
        name: "a".to_owned(),
        principal: Principal::user("alice"),
        host: "*".to_owned(),
        operation: Operation::Read,
        permission: Permission::Allow,
    }
}

fn credential() -> ScramCredential {
    ScramCredential::from_salted(ScramHash::Sha256, &Secret::new("salted"), b"salt".to_vec(), 4096)
}

fn entity() -> QuotaEntity {
    let (user, client_id) = (Some(EntityPart::Named("alice".to_owned())), Some(EntityPart::Default));
    QuotaEntity { user, client_id, ip: None }
}

/// Returns a record of each kind that is about security.
pub(crate) fn records() -> Vec<MetadataRecord> {
    let (key, limit) = (QuotaKey::ProducerByteRate, QuotaLimit::new(1e6));
    let token = DelegationToken {
        id: "t".to_owned(),
        owner: Principal::user("alice"),
        requester: Principal::user("bob"),
        renewers: vec![Principal::user("carol")],
        issued_ms: 1,
        expires_ms: 2,
        max_ms: 3,
        groups: ["staff"].iter().collect(),
    };
    let changes = [
        SecurityChange::Acl { acl: acl(), exists: true },
        SecurityChange::Scram { user: "alice".to_owned(), hash: ScramHash::Sha256, credential: Some(credential()) },
        SecurityChange::Quota { entity: entity(), key, limit },
        SecurityChange::Token(DelegationToken { groups: Groups::unknown(), ..token.clone() }),
        SecurityChange::Token(token),
        SecurityChange::Membership { role: "staff".to_owned(), user: "alice".to_owned(), exists: true },
        SecurityChange::TokenRemoved { id: "u".to_owned() },
        SecurityChange::UnknownUsersSecret(Secret::new("s")),
    ];
    changes.map(MetadataRecord::Security).to_vec()
}

/// Returns commands about security, which nodes send to the active controller.
pub(crate) fn commands() -> Vec<SecurityCommand> {
    let filter = AclFilter {
        resource: None,
        pattern: PatternFilter::Match,
        name: Some("a".to_owned()),
        principal: None,
        host: None,
        operation: Some(Operation::Read),
        permission: None,
    };
    let scram = ScramAlteration { user: "alice".to_owned(), hash: ScramHash::Sha512, credential: Some(credential()) };
    let quota = QuotaAlteration { entity: entity(), limits: vec![(QuotaKey::RequestPercentage, None)] };
    vec![
        SecurityCommand::CreateAcls(vec![acl()]),
        SecurityCommand::DeleteAcls(vec![filter]),
        SecurityCommand::AlterScram(vec![scram]),
        SecurityCommand::AlterQuotas(vec![quota]),
    ]
}
