//! Who gets the metrics that name topics, groups, users and clients.

use super::http_listener::knows_clients;
use super::value::{ConfigError, HIDDEN};
use super::{BrokerConfig, keys};
use coreline_security::Secret;

/// The setting with the token of scrapes.
pub const METRICS_TOKEN: &str = keys::METRICS_TOKEN.name;
/// Nothing slows a client that guesses the token.
const TOKEN_CHARS_MIN: usize = 16;

/// Checks the value of [`METRICS_TOKEN`].
pub(super) fn check_token(text: &str) -> Result<(), ConfigError> {
    let text = text.trim();
    if text.is_empty() || text.len() >= TOKEN_CHARS_MIN && text.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Ok(());
    }
    let expected = format!(
        "expected at least {TOKEN_CHARS_MIN} ASCII characters without spaces, such as the output of `openssl rand -hex 32`"
    );
    Err(ConfigError::Invalid { key: METRICS_TOKEN.to_owned(), value: HIDDEN.to_owned(), expected })
}

impl BrokerConfig {
    /// Returns the token with which a scrape gets all series; `None` if there is none.
    pub fn metrics_token(&self) -> Option<Secret> {
        self.explicit(METRICS_TOKEN).map(str::trim).filter(|token| !token.is_empty()).map(Secret::new)
    }

    /// Returns true if a scrape without that token gets no names.
    pub fn hides_names_in_metrics(&self) -> bool {
        self.metrics_token().is_some()
            || self.authorizer().is_some()
            || self.listeners.iter().any(|listener| knows_clients(&listener.security))
            || self.http_listener.as_ref().is_some_and(|http| http.needs_login)
    }

    /// Tells if no scrape of the metrics listener can get all series.
    pub(super) fn metrics_notice(&self) -> Option<String> {
        let is_closed = self.metrics_listener.is_some() && self.quorum.is_broker && self.hides_names_in_metrics();
        (is_closed && self.metrics_token().is_none()).then(|| {
            format!(
                "the metrics listener withholds the series of topics and groups, because clients must authenticate: set \
                 {METRICS_TOKEN}, and give it to Prometheus as a bearer token"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_hidden_where_clients_authenticate_or_a_token_is_set() {
        let listener = ("coreline.metrics.listener", "127.0.0.1:0");
        let authorizer = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
        let sasl = [("listeners", "SASL_PLAINTEXT://:9093"), ("sasl.enabled.mechanisms", "SCRAM-SHA-256")];
        let token = (METRICS_TOKEN, "0123456789abcdef");
        for (settings, hides, has_notice) in [
            (&[listener][..], false, false),
            (&[listener, (METRICS_TOKEN, "")][..], false, false),
            (&[listener, token][..], true, false),
            (&[listener, authorizer][..], true, true),
            (&[listener, sasl[0], sasl[1]][..], true, true),
            (&[listener, authorizer, token][..], true, false),
        ] {
            let config = BrokerConfig::of(settings);
            let found = (config.hides_names_in_metrics(), config.metrics_notice().is_some());
            assert_eq!(found, (hides, has_notice), "{settings:?}");
        }
    }

    #[test]
    fn a_token_that_can_be_guessed_or_not_be_sent_is_refused() {
        for wrong in ["hunter2", "hunter2 hunter2 hunter2", "hunter2hunter2hünter2"] {
            assert!(check_token(wrong).is_err_and(|why| !why.to_string().contains("hunter2")), "{wrong}");
        }
    }
}
