//! The configuration keys about TLS and SASL. Each can also be set for one listener, as `listener.name.NAME.KEY`, and
//! some for one mechanism of it, as `listener.name.NAME.MECHANISM.KEY`. Delegation tokens are for all listeners.

use super::key_definition::{Definition, Kind, Rule, key, text};
use super::oauth_keys::{OAUTH_KEYS, oauth_key};
use super::unsupported_kafka_keys::key_of_listener;

const MECHANISM_DOC: &str = "The SASL mechanism for connections to other nodes. The credentials are the username and password options in sasl.jaas.config of the same listener.";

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
        "The key store file with this node's certificate and private key. Replace the file to renew the certificate; \
         existing connections stay open. With a listener prefix, the settings of both stores are dynamic: see secrets.md.",
    ),
    key(
        "ssl.keystore.type",
        Kind::String,
        Some("JKS"),
        Rule::Any,
        "The format of ssl.keystore.location: JKS, JCEKS, PKCS12 or PEM. The format of a file is detected from its content.",
    ),
    secret("ssl.keystore.password", "The password of the key store file."),
    secret("ssl.key.password", "The password of the private key, if it differs from the key store password."),
    secret("ssl.keystore.key", "The private key in PEM format, as an alternative to a key store file."),
    secret(
        "ssl.keystore.certificate.chain",
        "The certificate chain in PEM format, as an alternative to a key store file.",
    ),
    text(
        "ssl.truststore.location",
        None,
        "The trust store file with the trusted CA certificates. If not set, the system's CA certificates are used.",
    ),
    key(
        "ssl.truststore.type",
        Kind::String,
        Some("JKS"),
        Rule::Any,
        "The format of ssl.truststore.location: JKS, JCEKS, PKCS12 or PEM. The format of a file is detected from its content.",
    ),
    secret("ssl.truststore.password", "The password of the trust store file."),
    secret(
        "ssl.truststore.certificates",
        "The trusted CA certificates in PEM format, as an alternative to a trust store file.",
    ),
    key(
        "ssl.client.auth",
        Kind::String,
        Some("none"),
        Rule::Any,
        "Whether clients authenticate with a certificate (mTLS): required, requested or none. SASL_SSL listeners use only the value set with their listener prefix.",
    ),
    key(
        "ssl.enabled.protocols",
        Kind::List,
        Some("TLSv1.2,TLSv1.3"),
        Rule::Any,
        "The enabled TLS versions: TLSv1.2, TLSv1.3 or both. Older versions in the list are ignored with a warning.",
    ),
    key(
        "ssl.cipher.suites",
        Kind::List,
        Some(""),
        Rule::Any,
        "The enabled cipher suites, in order of preference. If empty, all secure cipher suites are enabled and the client's preference applies.",
    ),
    text(
        "ssl.endpoint.identification.algorithm",
        Some("https"),
        "Enables host name verification of certificates on connections to other nodes. An empty value disables it.",
    ),
    text(
        "ssl.principal.mapping.rules",
        Some("DEFAULT"),
        "Rules that map the distinguished name of a client certificate to a principal name, as a comma-separated list of `RULE:pattern/replacement/[LU]`.",
    ),
    key(
        "sasl.enabled.mechanisms",
        Kind::List,
        Some("GSSAPI"),
        Rule::Any,
        "The enabled SASL mechanisms: any of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER and, in builds with Kerberos support, GSSAPI.",
    ),
    secret(
        "sasl.jaas.config",
        "The JAAS login module and its options. username and password are this node's credentials for connections to other nodes. For PLAIN, user_NAME=\"PASSWORD\" defines a user, but only in listener.name.NAME.plain.sasl.jaas.config. For GSSAPI, principal and keyTab identify this node's key.",
    ),
    key(
        "sasl.kerberos.principal.to.local.rules",
        Kind::List,
        Some("DEFAULT"),
        Rule::Any,
        "Rules that map Kerberos principals to user names, in Kafka's format. DEFAULT uses the first component of a principal in the machine's default realm.",
    ),
    text(
        "sasl.kerberos.service.name",
        None,
        "The Kerberos service name of the other nodes (the first component of their principals), if serviceName is not set in sasl.jaas.config.",
    ),
    text("sasl.mechanism.inter.broker.protocol", Some("GSSAPI"), MECHANISM_DOC),
    text("sasl.mechanism.controller.protocol", Some("GSSAPI"), MECHANISM_DOC),
    number(
        "sasl.server.max.receive.size",
        "524288",
        "The maximum size in bytes of a request before the client has authenticated.",
    ),
    key(
        "connections.max.reauth.ms",
        Kind::Long,
        Some("0"),
        Rule::AtLeast(0),
        "The maximum session lifetime. Clients must re-authenticate after this time, or earlier if their credentials \
         expire (KIP-368). With 0, only the expiry of credentials ends a session.",
    ),
    number("connection.failed.authentication.delay.ms", "100", "The delay of the response to a failed authentication."),
    number(
        coreline_security::wrong_passwords::INTERVAL_KEY,
        "1000",
        "After 20 wrong passwords from one address, its responses are slowed so that it can try one password in this time. 0 disables the limit. See secrets.md.",
    ),
];

/// The keys about delegation tokens.
pub(super) const TOKEN_KEYS: &[Definition] = &[
    secret(
        "delegation.token.secret.key",
        "The secret key for delegation tokens (KIP-48). Setting it allows authenticated clients to create tokens. Use the same key on all nodes; changing it invalidates all tokens.",
    ),
    duration(
        "delegation.token.max.lifetime.ms",
        "604800000",
        "The maximum lifetime of a delegation token, regardless of renewals.",
    ),
    duration(
        "delegation.token.expiry.time.ms",
        "86400000",
        "How long a delegation token is valid before it must be renewed.",
    ),
    duration(
        "delegation.token.expiry.check.interval.ms",
        "3600000",
        "The interval at which expired delegation tokens are removed. An expired token is rejected even before it is \
         removed.",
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
