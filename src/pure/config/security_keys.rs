//! The configuration keys about TLS and SASL. Each can also be set for one listener, as `listener.name.NAME.KEY`, and
//! some for one mechanism of it, as `listener.name.NAME.MECHANISM.KEY`. Delegation tokens are for all listeners.

use super::kafka_keys::key_of_listener;
use super::key_definition::{Definition, Kind, Rule, key, text};
use super::oauth_keys::{OAUTH_KEYS, oauth_key};

const MECHANISM_DOC: &str = "For connections to other nodes: the SASL mechanism. User and password are username and password in sasl.jaas.config of the same listener.";

const fn secret(name: &'static str, doc: &'static str) -> Definition {
    key(name, Kind::Password, None, Rule::Any, doc)
}

const fn number(name: &'static str, default: &'static str, doc: &'static str) -> Definition {
    key(name, Kind::Int, Some(default), Rule::AtLeast(0), doc)
}

const fn duration(name: &'static str, default: &'static str, doc: &'static str) -> Definition {
    key(name, Kind::Long, Some(default), Rule::AtLeast(1), doc)
}

/// The keys. Texts and lists are checked where a listener uses them: files of nodes without TLS may have values from
/// older versions of Java.
pub(super) const SECURITY_KEYS: &[Definition] = &[
    text(
        "ssl.keystore.location",
        None,
        "The file with the node's certificate and its key. Replace it to renew the certificate: open connections stay.",
    ),
    key(
        "ssl.keystore.type",
        Kind::String,
        Some("JKS"),
        Rule::Any,
        "The format of ssl.keystore.location: JKS, JCEKS, PKCS12 or PEM. The format of a file is detected from its content.",
    ),
    secret("ssl.keystore.password", "The password of ssl.keystore.location."),
    secret("ssl.key.password", "The password of the key in it, if that has another one."),
    secret("ssl.keystore.key", "The key itself, in PEM, instead of a file."),
    secret("ssl.keystore.certificate.chain", "The certificate itself, in PEM, instead of a file."),
    text(
        "ssl.truststore.location",
        None,
        "The file with the authorities whose certificates are trusted. Not set: those that the system trusts.",
    ),
    key(
        "ssl.truststore.type",
        Kind::String,
        Some("JKS"),
        Rule::Any,
        "The format of ssl.truststore.location: JKS, JCEKS, PKCS12 or PEM. The format of a file is detected from its content.",
    ),
    secret("ssl.truststore.password", "The password of ssl.truststore.location."),
    secret("ssl.truststore.certificates", "The authorities themselves, in PEM, instead of a file."),
    key(
        "ssl.client.auth",
        Kind::String,
        Some("none"),
        Rule::Any,
        "Whether clients must have a certificate: required, requested or none. For listeners with SASL_SSL, only their own setting counts.",
    ),
    key(
        "ssl.enabled.protocols",
        Kind::List,
        Some("TLSv1.2,TLSv1.3"),
        Rule::Any,
        "The versions of TLS that clients may use: TLSv1.2, TLSv1.3 or both. Older versions in the list are ignored, with a warning.",
    ),
    key(
        "ssl.cipher.suites",
        Kind::List,
        Some(""),
        Rule::Any,
        "The cipher suites that clients may use, the preferred one first. Empty: all safe ones, and the client chooses.",
    ),
    text(
        "ssl.endpoint.identification.algorithm",
        Some("https"),
        "For connections to other nodes: whether their certificates must be for the host that is connected to. Empty: no.",
    ),
    text(
        "ssl.principal.mapping.rules",
        Some("DEFAULT"),
        "How the subject of a client's certificate becomes the name of its principal, as `RULE:pattern/replacement/[LU]`, …",
    ),
    key(
        "sasl.enabled.mechanisms",
        Kind::List,
        Some("GSSAPI"),
        Rule::Any,
        "The SASL mechanisms that clients may use: some of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER and, if this build has Kerberos, GSSAPI.",
    ),
    secret(
        "sasl.jaas.config",
        "A login module with its options. username and password are the node's own, for connections to others. For PLAIN, user_NAME=\"PASSWORD\" is a user, but only in the setting of a listener: listener.name.NAME.plain.sasl.jaas.config. For GSSAPI, principal and keyTab are the node's key.",
    ),
    key(
        "sasl.kerberos.principal.to.local.rules",
        Kind::List,
        Some("DEFAULT"),
        Rule::Any,
        "Kafka's rules for how the Kerberos principal of a client becomes the name of a user. DEFAULT takes the first part, if the realm is the default one of the machine.",
    ),
    text(
        "sasl.kerberos.service.name",
        None,
        "For connections to other nodes by Kerberos: the first part of their principals, if serviceName in sasl.jaas.config does not say it.",
    ),
    text("sasl.mechanism.inter.broker.protocol", Some("GSSAPI"), MECHANISM_DOC),
    text("sasl.mechanism.controller.protocol", Some("GSSAPI"), MECHANISM_DOC),
    number(
        "sasl.server.max.receive.size",
        "524288",
        "Largest request in bytes of a client that has not authenticated.",
    ),
    key(
        "connections.max.reauth.ms",
        Kind::Long,
        Some("0"),
        Rule::AtLeast(0),
        "Clients must authenticate again after this time, or when their credentials end (KIP-368). 0: only then.",
    ),
    number(
        "connection.failed.authentication.delay.ms",
        "100",
        "How long a client that has not authenticated waits for the answer.",
    ),
];

/// The keys about delegation tokens.
pub(super) const TOKEN_KEYS: &[Definition] = &[
    secret(
        "delegation.token.secret.key",
        "With it, clients that have authenticated can create delegation tokens (KIP-48). Use the same one on all nodes; another one ends all tokens.",
    ),
    duration(
        "delegation.token.max.lifetime.ms",
        "604800000",
        "How long a delegation token lives at most, however often it is renewed.",
    ),
    duration(
        "delegation.token.expiry.time.ms",
        "86400000",
        "How long a delegation token can be used before it must be renewed.",
    ),
    duration(
        "delegation.token.expiry.check.interval.ms",
        "3600000",
        "Time between two removals of delegation tokens that have ended. Nobody can use them meanwhile.",
    ),
];

/// The keys that can be set for one SASL mechanism of a listener.
const OF_MECHANISMS: [&str; 2] = ["sasl.jaas.config", "connections.max.reauth.ms"];

/// Returns the definition of a key about TLS or SASL, which may be that of one listener; `None` for other keys.
pub(super) fn security_key(key: &str) -> Option<&'static Definition> {
    let of_listener = key_of_listener(key).unwrap_or(key);
    let is_of_mechanism = |rest: &&str| OF_MECHANISMS.contains(rest) || oauth_key(rest).is_some();
    let of_mechanism = of_listener.split_once('.').map(|(_, rest)| rest).filter(is_of_mechanism);
    let name = of_mechanism.unwrap_or(of_listener);
    SECURITY_KEYS.iter().find(|d| d.name == name).or_else(|| oauth_key(name))
}

/// Returns the default of a key about TLS or SASL. The keys of single listeners and mechanisms have none.
pub(super) fn security_default(key: &str) -> Option<&'static str> {
    SECURITY_KEYS.iter().chain(OAUTH_KEYS).find(|d| d.name == key)?.default
}

/// Returns true if a key has no effect on a node whose listeners are all PLAINTEXT.
pub(super) fn needs_secure_listener(key: &str) -> bool {
    security_key(key).is_some() || TOKEN_KEYS.iter().any(|d| d.name == key)
}
