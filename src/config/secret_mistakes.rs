//! Warns of secrets that are valid, and probably not what their author meant. No warning shows a secret.

use super::BrokerConfig;
use super::shell_syntax_mistakes::QUOTES;
use super::unknown_key_checks::is_password;
use coreline_security::keyring::{KEY, OLD_KEYS};

impl BrokerConfig {
    /// Names the secrets that are in quotes.
    pub(super) fn quoted_secrets_notice(&self) -> Option<String> {
        let is_quoted = |text: &str| text.strip_prefix(QUOTES).is_some_and(|rest| rest.ends_with(QUOTES));
        let quoted = self.texts().iter().filter(|(key, text)| is_quoted(text.trim()) && is_password(key));
        let keys: Vec<&str> = quoted.map(|(key, _)| key.as_str()).collect();
        let advice = match keys.contains(&KEY) {
            true => format!("remove them, but keep a key that was used with its quotes in {OLD_KEYS}"),
            false => "remove them unless they belong to it".to_owned(),
        };
        (!keys.is_empty()).then(|| format!("the quotes around {} are part of the secret: {advice}", keys.join(", ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys;

    #[test]
    fn an_empty_key_is_refused() {
        let errors = BrokerConfig::from_settings(crate::tests::map(&[(KEY, " ")])).expect_err("it is empty");
        assert!(errors[0].to_string().contains("got an empty value"), "{errors:?}");
    }

    #[test]
    fn quotes_are_named_without_the_secret() {
        let quoted = format!("\"{}\"", "hidden".repeat(6));
        for (key, value, expected) in [
            (KEY, quoted.as_str(), Some("keep a key that was used with its quotes")),
            (
                keys::REMOTE_STORAGE_SECRET_ACCESS_KEY.name,
                "'hidden'",
                Some("the quotes around coreline.remote.storage.secret.access.key"),
            ),
            (keys::REMOTE_STORAGE_SECRET_ACCESS_KEY.name, "\"hidden", None),
            (keys::REMOTE_STORAGE_SECRET_ACCESS_KEY.name, "\"", None),
        ] {
            let notices = BrokerConfig::of(&[(key, value)]).notices();
            assert_eq!(notices.len(), usize::from(expected.is_some()), "{notices:?}");
            assert!(notices.iter().zip(expected).all(|(said, part)| said.contains(part) && !said.contains("hidden")));
        }
    }

    #[test]
    fn a_variable_without_a_provider_never_becomes_a_secret() {
        let login = "M required user_a=\"${file:/a:b}\";";
        let sasl = [("listeners", "SASL_PLAINTEXT://:1"), ("sasl.enabled.mechanisms", "PLAIN")];
        for secret in [
            ("listener.name.sasl_plaintext.plain.sasl.jaas.config", login),
            ("delegation.token.secret.key", "${env:A}"),
            (keys::REMOTE_STORAGE_SECRET_ACCESS_KEY.name, "${env:A}"),
        ] {
            let errors =
                BrokerConfig::from_settings(crate::tests::map(&[sasl[0], sasl[1], secret])).expect_err(secret.0);
            assert!(errors[0].to_string().contains("which has no provider"), "{errors:?}");
        }
    }
}
