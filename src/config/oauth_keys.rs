//! The configuration keys of the mechanism OAUTHBEARER. As those of TLS and SASL, each can also be set for one listener,
//! and for the mechanism: `listener.name.NAME.oauthbearer.KEY`.

use super::key_definition::{Definition, Kind, Rule, key, text};
use super::unsupported_kafka_keys::key_of_listener;

const PACKAGE_DOC: &str = "Only Kafka's built-in classes are supported.";

const fn long(name: &'static str, default: &'static str, min: i64, doc: &'static str) -> Definition {
    key(name, Kind::Long, Some(default), Rule::AtLeast(min), doc)
}

/// The keys: first those of listeners, then those of this node's own logins.
pub(super) const OAUTH_KEYS: &[Definition] = &[
    text(
        "sasl.oauthbearer.jwks.endpoint.url",
        None,
        "The URL of the identity provider's JSON Web Key Set (JWKS), used to verify OAuth 2.0 access tokens: https://HOST/PATH or file:/PATH. A file may be replaced at any time.",
    ),
    long(
        "sasl.oauthbearer.jwks.endpoint.refresh.ms",
        "3600000",
        1,
        "The interval between refreshes of the JWKS. A token with an unknown key also triggers a refresh, at most once every 10 seconds.",
    ),
    long(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
        "100",
        0,
        "The initial backoff after a failed JWKS request. It doubles with each failure.",
    ),
    long(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms",
        "10000",
        0,
        "The maximum backoff after a failed JWKS request.",
    ),
    key(
        "sasl.oauthbearer.expected.audience",
        Kind::List,
        Some(""),
        Rule::Any,
        "The accepted audiences (aud claim) of a JWT. If empty, tokens that have an audience are rejected, as in \
         Kafka.",
    ),
    text(
        "sasl.oauthbearer.expected.issuer",
        None,
        "The required issuer (iss claim) of a JWT. A listener with a JWKS needs it, unless sasl.oauthbearer.allow.unverified.issuer is true.",
    ),
    key(
        "sasl.oauthbearer.allow.unverified.audience",
        Kind::Boolean,
        None,
        Rule::Any,
        "Applies if sasl.oauthbearer.expected.audience is empty. true: tokens for any audience are accepted. false: startup fails, as by default in Kafka 4.4.",
    ),
    key(
        "sasl.oauthbearer.allow.unverified.issuer",
        Kind::Boolean,
        None,
        Rule::Any,
        "Applies if sasl.oauthbearer.expected.issuer is not set. true: tokens of any issuer are accepted. Otherwise startup fails, as in Kafka 4.4.",
    ),
    text("sasl.oauthbearer.sub.claim.name", Some("sub"), "The JWT claim that contains the principal name."),
    text("sasl.oauthbearer.scope.claim.name", Some("scope"), "The JWT claim that contains the scopes."),
    key(
        "sasl.oauthbearer.clock.skew.seconds",
        Kind::Int,
        Some("30"),
        Rule::AtLeast(0),
        "The allowed clock skew between this node and the identity provider.",
    ),
    text(
        "sasl.server.callback.handler.class",
        None,
        "The server callback handler that validates OAUTHBEARER tokens. Only Kafka's built-in classes are supported. \
         If not set, it is inferred from the other settings.",
    ),
    text(
        "sasl.oauthbearer.jwt.validator.class",
        Some("org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator"),
        PACKAGE_DOC,
    ),
    text(
        "sasl.oauthbearer.token.endpoint.url",
        None,
        "The OAuth 2.0 token endpoint from which this node obtains its access token for connections to other nodes: https://HOST/PATH, or file:/PATH for a token that is renewed externally.",
    ),
    text("sasl.oauthbearer.client.credentials.client.id", None, "The OAuth client ID of this node."),
    key(
        "sasl.oauthbearer.client.credentials.client.secret",
        Kind::Password,
        None,
        Rule::Any,
        "The OAuth client secret of this node.",
    ),
    text("sasl.oauthbearer.scope", None, "The scopes to request from the token endpoint."),
    key(
        "sasl.oauthbearer.header.urlencode",
        Kind::Boolean,
        Some("false"),
        Rule::Any,
        "Whether the client ID, client secret and scopes are URL-encoded as RFC 6749 specifies. Some identity providers require this, and others reject it.",
    ),
    key(
        "sasl.login.connect.timeout.ms",
        Kind::Int,
        None,
        Rule::AtLeast(1),
        "The timeout for connecting to the identity provider. If not set, it is 10 seconds.",
    ),
    key(
        "sasl.login.read.timeout.ms",
        Kind::Int,
        None,
        Rule::AtLeast(1),
        "The timeout for reading a response from the identity provider. If not set, it is 10 seconds.",
    ),
    key(
        "coreline.oauthbearer.proxy.url",
        Kind::Password,
        None,
        Rule::Any,
        "The HTTP proxy for JWKS and token requests to the identity provider, as http://HOST:PORT or http://USER:PASSWORD@HOST:PORT. If not set, the node connects directly; HTTPS_PROXY is ignored.",
    ),
    text(
        "sasl.login.callback.handler.class",
        None,
        "The login callback handler that obtains this node's OAUTHBEARER tokens. If not set, it is inferred from the \
         other settings.",
    ),
    text(
        "sasl.oauthbearer.jwt.retriever.class",
        Some("org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever"),
        PACKAGE_DOC,
    ),
];

/// Returns the definition of a key of OAUTHBEARER; `None` for other keys.
pub(super) fn oauth_key(name: &str) -> Option<&'static Definition> {
    OAUTH_KEYS.iter().find(|d| d.name == name)
}

/// Returns true if a key is one of these, and nothing uses it: `is_used` tells if anything uses OAUTHBEARER. Each may be
/// that of one listener, and of any mechanism.
pub(super) fn is_useless(key: &str, is_used: bool) -> bool {
    let of_listener = key_of_listener(key).unwrap_or(key);
    let of_mechanism = of_listener.split_once('.').filter(|(_, rest)| oauth_key(rest).is_some());
    match of_mechanism {
        Some((mechanism, _)) => !is_used || mechanism != "oauthbearer",
        None => !is_used && oauth_key(of_listener).is_some(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_may_be_of_a_listener_and_of_a_mechanism() {
        let table = [
            ("sasl.oauthbearer.scope", [true, false]),
            ("listener.name.x.sasl.oauthbearer.scope", [true, false]),
            ("listener.name.x.oauthbearer.sasl.oauthbearer.scope", [true, false]),
            ("listener.name.x.plain.sasl.server.callback.handler.class", [true, true]),
            ("listener.name.x.plain.sasl.jaas.config", [false, false]),
            ("ssl.client.auth", [false, false]),
        ];
        for (key, useless) in table {
            assert_eq!([false, true].map(|is_used| is_useless(key, is_used)), useless, "{key}");
        }
    }
}
