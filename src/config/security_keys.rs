//! Recognizes the keys about TLS and SASL. Each can also be set for one listener, as `listener.name.NAME.KEY`, and
//! some for one mechanism of it, as `listener.name.NAME.MECHANISM.KEY`. Delegation tokens are for all listeners.

use super::key_definition::Definition;
use super::keys::{OAUTH_KEYS, SECURITY_KEYS, TOKEN_KEYS};
use super::unsupported_kafka_keys::key_of_listener;

/// Returns the definition of a key about TLS or SASL, which may be that of one listener; `None` for other keys.
pub(super) fn security_key(key: &str) -> Option<&'static Definition> {
    let of_listener = key_of_listener(key).unwrap_or(key);
    let is_of_mechanism =
        |rest: &&str| SECURITY_KEYS.iter().any(|d| d.is_per_mechanism && d.name == *rest) || oauth_key(rest).is_some();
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

/// Returns the definition of a key of OAUTHBEARER; `None` for other keys.
fn oauth_key(name: &str) -> Option<&'static Definition> {
    OAUTH_KEYS.iter().find(|d| d.name == name)
}

/// Returns true if a key is of OAUTHBEARER, and nothing uses it: `is_used` tells if anything uses that mechanism. Each may be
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
