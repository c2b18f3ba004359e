//! How the commands connect to a secure cluster: Kafka's settings `security.protocol`, `ssl.…` and `sasl.…`, the files
//! that they name, and the login.

use super::kerberos_environment;
use crate::client_config::{ClientConfig, options_of_file};
use coreline_client::now_ms;
use coreline_client::users::fill_randomly;
use coreline_connection::{ConnectOptions, Login, NextToken, Security, Tls};
use coreline_formats::{Error, failure};
use coreline_node::security::own_login::OwnLogin;
use coreline_security::server_login::Nonce;
use coreline_security::settings::{ClientSecurity, Find, Store, StoreSource, TlsSettings};
use coreline_security::tls_config::{SYSTEM_AUTHORITIES, StoreFiles, client_config};
use coreline_security::tls_errors::in_words;
use coreline_security::{Mechanism, SecurityProtocol};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The default of Kafka's clients.
const DEFAULT_MECHANISM: &str = "GSSAPI";

/// The flag of all commands that connect to a cluster.
#[derive(Clone, Debug, Default, clap::Args)]
pub(super) struct ConfigArgs {
    /// A properties file with Kafka client settings, by their names in Java or librdkafka: bootstrap.servers,
    /// security.protocol, ssl.truststore.location, sasl.mechanism, sasl.jaas.config, …
    #[arg(long, global = true, env = "CORELINE_COMMAND_CONFIG", value_name = "FILE")]
    command_config: Option<PathBuf>,
}

impl ConfigArgs {
    /// Returns true if there is a file.
    pub(super) const fn has_file(&self) -> bool {
        self.command_config.is_some()
    }

    /// Returns the file's settings, for a command that takes more of them than those of connections.
    pub(super) fn read(&self) -> Result<ClientConfig, Error> {
        ClientConfig::read(self.command_config.as_deref(), &[])
    }

    /// Returns the settings of all connections of a command. `timeout` is for the connection and for each response,
    /// unless the file says something else.
    pub(super) fn options(&self, timeout: Duration) -> Result<ConnectOptions, Error> {
        options_of_file(self.command_config.as_deref(), timeout.into())
    }
}

/// Reads the settings of a client.
///
/// # Errors
/// A setting or a file that cannot be used. The message has no secret.
pub(super) fn read_security(find: Find<'_>) -> Result<Security, Error> {
    let protocol = find("security.protocol").filter(|text| !text.trim().is_empty());
    let protocol = match &protocol {
        None => SecurityProtocol::Plaintext,
        Some(text) => SecurityProtocol::parse(text).ok_or_else(|| {
            let names = SecurityProtocol::ALL.map(SecurityProtocol::name).join(", ");
            failure!("Invalid value {text} for configuration security.protocol: expected one of {names}")
        })?,
    };
    let find: Find<'_> = &|key| match (key, find(key)) {
        ("sasl.mechanism", None) => Some(DEFAULT_MECHANISM.to_owned()),
        (_, found) => found,
    };
    connect_as(ClientSecurity::read(protocol, "sasl.mechanism", find).map_err(|error| error.to_string())?)
}

/// Makes what a client with these settings needs to connect.
///
/// # Errors
/// As [`read_security`].
pub(super) fn connect_as(settings: ClientSecurity) -> Result<Security, Error> {
    let tls = match &settings.tls {
        None => None,
        Some(tls) => {
            let config = client_config(tls, &read_stores(tls)?).map_err(|error| error.to_string())?;
            Some(Tls { config, explain: in_words })
        }
    };
    if let Some(login) = &settings.login {
        kerberos_environment::check_client(login)?;
    }
    let login = settings.login.map(|login| Arc::new(UserLogin(OwnLogin::new(login))) as Arc<dyn Login>);
    Ok(Security { tls, login })
}

/// Reads the files that the settings name.
fn read_stores(settings: &TlsSettings) -> Result<StoreFiles, Error> {
    let read = |store: &Option<Store>, key: &str| match store.as_ref().map(|store| &store.source) {
        Some(StoreSource::File(path)) => {
            std::fs::read(path).map(Some).map_err(|error| failure!("{key}: {}: {error}", path.display()))
        }
        _ => Ok(None),
    };
    let key_store = read(&settings.key_store, "ssl.keystore.location")?;
    let trust_store = match &settings.trust_store {
        None => Some(read_system_authorities(&SYSTEM_AUTHORITIES.map(Path::new))?),
        own => read(own, "ssl.truststore.location")?,
    };
    Ok(StoreFiles { key_store, trust_store })
}

fn read_system_authorities(places: &[&Path]) -> Result<Vec<u8>, Error> {
    places.iter().find_map(|path| std::fs::read(path).ok()).ok_or_else(|| {
        failure!(
            "ssl.truststore.location: expected a file with trusted CA certificates, because the system trust store is \
         empty"
        )
    })
}

/// Logs in as the user of the settings.
#[derive(Debug)]
struct UserLogin(OwnLogin);

impl Login for UserLogin {
    fn mechanism(&self) -> &str {
        self.0.settings().mechanism.name()
    }

    fn advice(&self) -> &str {
        match self.0.settings().mechanism {
            Mechanism::Oauthbearer => "check the broker's log for why the OAuth token was rejected",
            Mechanism::Gssapi => "check the broker's log for why the Kerberos ticket was rejected",
            Mechanism::Plain | Mechanism::Scram(_) => "check username and password in sasl.jaas.config",
        }
    }

    fn begin(&self, host: &str) -> Result<(Vec<u8>, NextToken), Error> {
        let mut nonce = Nonce::default();
        fill_randomly(&mut nonce)?;
        let (mut exchange, token) = self.0.begin(host, nonce, now_ms())?;
        Ok((token, Box::new(move |answer: &[u8]| exchange.next(answer).map_err(|error| failure!("{error}")))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(pairs: &[(&str, &str)]) -> Result<Security, Error> {
        read_security(&|key| pairs.iter().find(|(known, _)| *known == key).map(|(_, value)| (*value).to_owned()))
    }

    #[test]
    fn a_user_logs_in_with_the_mechanism_of_the_settings() {
        let jaas =
            "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"alice\" password=\"a\";";
        let settings =
            [("security.protocol", "SASL_PLAINTEXT"), ("sasl.mechanism", "PLAIN"), ("sasl.jaas.config", jaas)];
        let security = read(&settings).expect("valid");
        let login = security.login.expect("SASL");
        assert!(security.tls.is_none() && login.mechanism() == "PLAIN");
        let (token, mut next) = login.begin("localhost").expect("begins");
        assert_eq!((token.as_slice(), next(b"")), (&b"\0alice\0a"[..], Ok(None)));
        assert!(next(b"more").is_err());
        assert!(format!("{login:?}").contains("(hidden)"));
    }

    #[test]
    fn a_user_logs_in_with_the_token_in_a_file() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let url = format!("file:{}", file.path().display());
        let settings = [
            ("security.protocol", "SASL_PLAINTEXT"),
            ("sasl.mechanism", "OAUTHBEARER"),
            ("sasl.oauthbearer.token.endpoint.url", url.as_str()),
        ];
        let login = read(&settings).expect("valid").login.expect("SASL");
        // Whoever renews the token writes the file again.
        for token in ["a.b.c", "d.e.f"] {
            std::fs::write(file.path(), format!("\u{feff}{token}\r\n")).expect("written");
            let (first, mut next) = login.begin("localhost").expect("begins");
            assert_eq!(first, format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}").into_bytes());
            assert_eq!(next(b""), Ok(None));
        }
        std::fs::write(file.path(), " ").expect("written");
        let error = login.begin("localhost").err().expect("no token");
        assert!(
            error.message().starts_with("sasl.oauthbearer.token.endpoint.url: ")
                && error.message().ends_with("it is empty"),
            "{error}"
        );
    }

    #[test]
    fn errors_name_the_setting_and_no_secret() {
        let sasl = ("security.protocol", "sasl_plaintext");
        let module = ("sasl.jaas.config", "M required username=\"alice\" password=\"hunter2\"");
        for (settings, expected) in [
            (
                &[("security.protocol", "TLS")][..],
                "Invalid value TLS for configuration security.protocol: expected one of",
            ),
            (&[sasl][..], "sasl.mechanism: GSSAPI"),
            (&[sasl, ("sasl.mechanism", "PLAIN")][..], "sasl.jaas.config: expected a login module"),
            (&[sasl, ("sasl.mechanism", "PLAIN"), module][..], "sasl.jaas.config: "),
            (
                &[("security.protocol", "SSL"), ("ssl.truststore.location", "/no/such")][..],
                "ssl.truststore.location: /no",
            ),
            (&[("security.protocol", "SSL"), ("ssl.keystore.location", "/no/such")][..], "ssl.keystore.location: /no"),
        ] {
            let error = read(settings).expect_err(expected);
            assert!(
                error.message().starts_with(expected) && !error.message().contains("hunter2"),
                "{settings:?}: {error}"
            );
        }
        assert!(read(&[("security.protocol", " ")]).is_ok_and(|security| security.login.is_none()));
    }

    #[test]
    fn the_authorities_of_the_system_are_in_one_of_its_files() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), "pem").expect("written");
        assert_eq!(read_system_authorities(&[Path::new("/no/such"), file.path()]), Ok(b"pem".to_vec()));
        assert!(
            read_system_authorities(&[]).is_err_and(|error| error.message().starts_with("ssl.truststore.location: "))
        );
    }
}
