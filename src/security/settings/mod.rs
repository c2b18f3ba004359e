//! Kafka's settings about TLS and SASL, with Kafka's names. The same ones describe listeners, the connections of a node
//! to others, and the clients of command line tools. Only the function that looks up their texts differs.

mod allowed_paths;
mod kerberos;
mod oauth;
mod sasl;
mod tls;

pub use allowed_paths::AllowedPaths;
pub use kerberos::{KerberosLogin, KerberosService, KerberosVariable};
pub use oauth::{Address, HttpProxy, KeySource, TokenCheck, TokenEndpoint, TokenLogin, TokenSource};
pub use sasl::{ClientLogin, SaslSettings};
pub use tls::{ClientAuth, DynamicStores, Store, StoreFormat, StoreSource, Stores, TlsSettings, TlsVersion};

/// Returns the text of a setting; `None` if it is neither set nor has a default.
pub type Find<'a> = &'a dyn Fn(&str) -> Option<String>;

/// A setting that cannot be used. The message has nothing of its value, which may be a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {expected}")]
pub struct SettingError {
    /// The key.
    pub key: String,
    /// What was expected.
    pub expected: String,
}

impl SettingError {
    pub(super) fn new(key: &str, expected: impl Into<String>) -> Self {
        Self { key: key.to_owned(), expected: expected.into() }
    }
}

/// What a listener, or a connection to another node, does to be secure. Without either part it is PLAINTEXT.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListenerSecurity {
    /// The protocol.
    pub protocol: super::SecurityProtocol,
    /// Present if the protocol uses TLS.
    pub tls: Option<TlsSettings>,
    /// Present if the protocol uses SASL.
    pub sasl: Option<SaslSettings>,
}

impl ListenerSecurity {
    /// Reads the settings of a listener.
    ///
    /// # Errors
    /// The protocol needs something that the settings lack, or that this version does not support.
    pub fn read(protocol: super::SecurityProtocol, find: Find<'_>) -> Result<Self, SettingError> {
        let mut tls = protocol.uses_tls().then(|| TlsSettings::read(find)).transpose()?;
        if let Some(tls) = tls.as_mut().filter(|_| protocol.uses_sasl()) {
            // As in Kafka, the login says who the client is, and a certificate that no rule names keeps nobody out.
            tls.mapping_rules = "DEFAULT".to_owned();
        }
        if tls.as_ref().is_some_and(|tls| tls.key_store.is_none()) {
            return Err(SettingError::new("ssl.keystore.location", "expected the file with the node's certificate"));
        }
        let sasl = protocol.uses_sasl().then(|| SaslSettings::read(find)).transpose()?;
        Ok(Self { protocol, tls, sasl })
    }
}

/// How a client connects: a command line tool, or a node to another one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientSecurity {
    /// Present if the protocol uses TLS.
    pub tls: Option<TlsSettings>,
    /// Present if the protocol uses SASL.
    pub login: Option<ClientLogin>,
}

impl ClientSecurity {
    /// Reads the settings of a client. `mechanism` is the key that names the SASL mechanism: `sasl.mechanism`, or that for
    /// connections between nodes.
    ///
    /// # Errors
    /// As [`ListenerSecurity::read`].
    pub fn read(protocol: super::SecurityProtocol, mechanism: &str, find: Find<'_>) -> Result<Self, SettingError> {
        let tls = protocol.uses_tls().then(|| TlsSettings::read(find)).transpose()?;
        let login = protocol.uses_sasl().then(|| ClientLogin::read(mechanism, find)).transpose()?;
        Ok(Self { tls, login })
    }
}

/// Returns the items of a list that are not empty.
fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Mechanism, SecurityProtocol};

    /// Returns a function that looks up settings in one line, where they are separated by blanks.
    fn settings(text: &str) -> impl Fn(&str) -> Option<String> {
        let pairs: Vec<(String, String)> = text
            .split(' ')
            .filter_map(|pair| pair.split_once('='))
            .map(|(key, value)| (key.to_owned(), value.replace('_', " ")))
            .collect();
        move |key| pairs.iter().find(|(known, _)| known == key).map(|(_, value)| value.clone())
    }

    #[test]
    fn a_plaintext_listener_needs_nothing() {
        let wrong = settings("ssl.client.auth=perhaps sasl.enabled.mechanisms=GSSAPI");
        assert_eq!(ListenerSecurity::read(SecurityProtocol::Plaintext, &wrong), Ok(ListenerSecurity::default()));
        assert_eq!(
            ClientSecurity::read(SecurityProtocol::Plaintext, "sasl.mechanism", &wrong),
            Ok(ClientSecurity::default())
        );
    }

    #[test]
    fn what_a_protocol_needs_is_named() {
        let table = [
            (SecurityProtocol::Ssl, "", "ssl.keystore.location: "),
            (
                SecurityProtocol::Ssl,
                "ssl.keystore.location=/k ssl.client.auth=perhaps",
                "ssl.client.auth: expected none",
            ),
            (
                SecurityProtocol::Ssl,
                "ssl.keystore.location=/k ssl.keystore.type=BKS",
                "ssl.keystore.type: expected JKS",
            ),
            (SecurityProtocol::Ssl, "ssl.keystore.location=/k ssl.enabled.protocols=SSLv3", "TLSv1.2"),
            (SecurityProtocol::SaslPlaintext, "sasl.enabled.mechanisms=GSSAPI", "GSSAPI"),
            (SecurityProtocol::SaslPlaintext, "sasl.enabled.mechanisms=PLAIN sasl.jaas.config=secret", "semicolon"),
        ];
        for (protocol, text, expected) in table {
            let error = ListenerSecurity::read(protocol, &settings(text)).expect_err(expected).to_string();
            assert!(error.contains(expected) && !error.contains("secret"), "{text}: {error}");
        }
    }

    #[test]
    fn rules_for_certificates_do_not_count_where_clients_log_in() {
        let rules = |protocol| {
            let text = "ssl.keystore.location=/k sasl.enabled.mechanisms=PLAIN ssl.principal.mapping.rules=RULE:a/b/";
            ListenerSecurity::read(protocol, &settings(text)).expect("valid").tls.expect("TLS").mapping_rules
        };
        assert_eq!([SecurityProtocol::Ssl, SecurityProtocol::SaslSsl].map(rules), ["RULE:a/b/", "DEFAULT"]);
    }

    #[test]
    fn users_and_the_own_login_are_in_one_text() {
        let text = "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-512 sasl.mechanism=SCRAM-SHA-512 \
                    sasl.jaas.config=M_required_username=n_password=p_user.alice=a;";
        let found = settings(text);
        let find = |key: &str| found(key).map(|value| value.replace("user.", "user_"));
        let listener = ListenerSecurity::read(SecurityProtocol::SaslPlaintext, &find).expect("valid");
        let sasl = listener.sasl.expect("SASL");
        assert_eq!(sasl.mechanisms, [Mechanism::Plain, Mechanism::parse("SCRAM-SHA-512").expect("known")]);
        assert!(sasl.plain_users["alice"].is(b"a") && sasl.plain_users.len() == 1);
        let client = ClientSecurity::read(SecurityProtocol::SaslPlaintext, "sasl.mechanism", &find).expect("valid");
        let login = client.login.expect("SASL");
        assert!(login.user == "n" && login.password.is(b"p") && !login.by_token && client.tls.is_none());
    }
}
