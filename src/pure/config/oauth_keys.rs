//! The configuration keys of the mechanism OAUTHBEARER. As those of TLS and SASL, each can also be set for one listener,
//! and for the mechanism: `listener.name.NAME.oauthbearer.KEY`.

use super::kafka_keys::key_of_listener;
use super::key_definition::{Definition, Kind, Rule, key, text};

const PACKAGE_DOC: &str = "Classes other than Kafka's own cannot be loaded.";

const fn long(name: &'static str, default: &'static str, min: i64, doc: &'static str) -> Definition {
    key(name, Kind::Long, Some(default), Rule::AtLeast(min), doc)
}

/// The keys: first those of listeners, then those of this node's own logins.
pub(super) const OAUTH_KEYS: &[Definition] = &[
    text(
        "sasl.oauthbearer.jwks.endpoint.url",
        None,
        "Where the keys are that check access tokens, as https://HOST/PATH or file:/PATH. A file may be replaced at any time.",
    ),
    long(
        "sasl.oauthbearer.jwks.endpoint.refresh.ms",
        "3600000",
        1,
        "Time between two requests for the keys. A token with an unknown key causes one, too, at most every ten seconds.",
    ),
    long(
        "sasl.oauthbearer.jwks.endpoint.retry.backoff.ms",
        "100",
        0,
        "Pause after such a request has failed. It doubles with each failure.",
    ),
    long("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "10000", 0, "The longest of these pauses."),
    key(
        "sasl.oauthbearer.expected.audience",
        Kind::List,
        Some(""),
        Rule::Any,
        "Access tokens must be for one of these audiences (aud). Empty: as in Kafka, they must not be for any.",
    ),
    text(
        "sasl.oauthbearer.expected.issuer",
        None,
        "Who must have issued access tokens (iss). Not set: anybody whose key is known.",
    ),
    text("sasl.oauthbearer.sub.claim.name", Some("sub"), "Which claim of an access token is the name of the client."),
    text("sasl.oauthbearer.scope.claim.name", Some("scope"), "Which claim of an access token has its scopes."),
    key(
        "sasl.oauthbearer.clock.skew.seconds",
        Kind::Int,
        Some("30"),
        Rule::AtLeast(0),
        "How much the clock of the identity provider may differ.",
    ),
    text(
        "sasl.server.callback.handler.class",
        None,
        "For OAUTHBEARER: Kafka's validator of access tokens. Not set: the one that the other settings are for.",
    ),
    text(
        "sasl.oauthbearer.jwt.validator.class",
        Some("org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator"),
        PACKAGE_DOC,
    ),
    text(
        "sasl.oauthbearer.token.endpoint.url",
        None,
        "For connections to other nodes: where this node gets its access token, as https://HOST/PATH, or file:/PATH with a token that somebody else renews.",
    ),
    text(
        "sasl.oauthbearer.client.credentials.client.id",
        None,
        "The name under which the identity provider knows this node.",
    ),
    key("sasl.oauthbearer.client.credentials.client.secret", Kind::Password, None, Rule::Any, "The password for that."),
    text("sasl.oauthbearer.scope", None, "The scopes to ask for."),
    key(
        "sasl.oauthbearer.header.urlencode",
        Kind::Boolean,
        Some("false"),
        Rule::Any,
        "Whether name, password and scopes are encoded as RFC 6749 wants it. Some identity providers need it, others refuse it.",
    ),
    key(
        "sasl.login.connect.timeout.ms",
        Kind::Int,
        None,
        Rule::AtLeast(1),
        "How long the connection to the identity provider may take to open. Not set: 10 seconds.",
    ),
    key(
        "sasl.login.read.timeout.ms",
        Kind::Int,
        None,
        Rule::AtLeast(1),
        "How long its answer may take. Not set: 10 seconds.",
    ),
    key(
        "coreline.oauthbearer.proxy.url",
        Kind::Password,
        None,
        Rule::Any,
        "The HTTP proxy for requests to the identity provider (keys and tokens), as http://HOST:PORT or http://USER:PASSWORD@HOST:PORT. Not set: the node connects directly, whatever HTTPS_PROXY says.",
    ),
    text(
        "sasl.login.callback.handler.class",
        None,
        "For OAUTHBEARER: how this node gets access tokens. Not set: as the other settings say.",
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
