//! `coreline.http.listener`: where a node serves the console and the schema registry, and who may use them.

use super::listeners::{Endpoint, Listener};
use super::oidc::OidcSettings;
use super::value::ConfigError;
use super::{BrokerConfig, keys};
use coreline_security::acl_hosts::Hosts;
use coreline_security::settings::{ClientAuth, Find, ListenerSecurity, SettingError, TlsSettings};
use std::net::IpAddr;

/// The setting.
pub(super) const KEY: &str = keys::HTTP_LISTENER.name;
/// The setting that enables the REST proxy.
const PROXY_KEY: &str = keys::HTTP_PROXY.name;
const TRUSTED_PROXIES: &str = keys::HTTP_TRUSTED_PROXIES.name;
const PLAIN_LISTENERS: &str = keys::HTTP_PLAIN_LISTENERS.name;
/// The name of this listener in settings of its own: `listener.name.http.ssl.keystore.location`, for example.
pub(super) const NAME: &str = "http";

/// The address of the console and the schema registry, and who may use them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpListener {
    /// Where to accept connections.
    pub address: Endpoint,
    /// Present if connections are encrypted.
    pub tls: Option<TlsSettings>,
    /// Whether users must log in: they must if the broker asks any of its clients who they are, has an authorizer, or
    /// has [`Self::oidc`].
    pub needs_login: bool,
    /// The reverse proxies that may tell the address of a client.
    pub trusted_proxies: Vec<Hosts>,
    /// The host names that are accepted besides those of the node's listeners.
    pub allowed_hosts: Vec<String>,
    /// The names of the listeners whose PLAIN users are accepted.
    pub plain_listeners: Vec<String>,
    /// Present if users can log in to the console by OpenID Connect.
    pub oidc: Option<Box<OidcSettings>>,
}

impl HttpListener {
    /// Returns true if only programs on this machine reach the address.
    pub fn is_loopback(&self) -> bool {
        is_loopback(&self.address)
    }
}

fn is_loopback(address: &Endpoint) -> bool {
    address.host == "localhost" || address.host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// Reads the address, and whether connections are encrypted; `None` for an empty text.
pub(super) fn parse(text: &str) -> Result<Option<(Endpoint, bool)>, ConfigError> {
    let text = text.trim();
    if text.is_empty() {
        return Ok(None);
    }
    let (address, is_encrypted) = match text.strip_prefix("https://") {
        Some(address) => (address, true),
        None => (text.strip_prefix("http://").unwrap_or(text), false),
    };
    let address = address.strip_suffix('/').unwrap_or(address);
    let expected = "expected http://host:port or https://host:port, with a port from 0 to 65535".to_owned();
    let invalid = || ConfigError::Invalid { key: KEY.to_owned(), value: text.to_owned(), expected };
    let is_address = !address.contains('/');
    let parsed = Endpoint::parse(address).filter(|_| is_address).ok_or_else(invalid)?;
    Ok(Some((parsed, is_encrypted)))
}

/// Reads the certificate of the listener, and which certificates of clients it accepts.
pub(super) fn read_certificate(find: Find<'_>) -> Result<TlsSettings, SettingError> {
    let settings = TlsSettings::read(find)?;
    if settings.key_store.is_none() {
        let expected = format!("expected a key store file with the node's certificate, because {KEY} uses https");
        return Err(SettingError { key: "ssl.keystore.location".to_owned(), expected });
    }
    // The system's CAs would let anybody who owns a domain name in.
    if settings.client_auth != ClientAuth::None && settings.trust_store.is_none() {
        let expected = format!("expected the CAs of clients, because listener.name.{NAME}.ssl.client.auth is set");
        return Err(SettingError { key: "ssl.truststore.location".to_owned(), expected });
    }
    Ok(settings)
}

fn invalid(key: &str, value: &str, expected: impl Into<String>) -> ConfigError {
    ConfigError::Invalid { key: key.to_owned(), value: value.to_owned(), expected: expected.into() }
}

pub(super) fn trusted_proxies(items: &[String]) -> Result<Vec<Hosts>, ConfigError> {
    let parse = |item: &String| match Hosts::parse(item) {
        Hosts::All | Hosts::One(None) => {
            Err(invalid(TRUSTED_PROXIES, item, "expected an IP address, or a range such as 10.0.0.0/8"))
        }
        hosts => Ok(hosts),
    };
    items.iter().map(parse).collect()
}

/// Returns the listeners whose PLAIN users are accepted: those that are `named`, or else those that are meant for clients. A
/// firewall usually guards the inter-broker listener, whose users have all permissions.
pub(super) fn plain_listeners(
    named: &[String],
    open: &[Listener],
    inter_broker: Option<&String>,
) -> Result<Vec<String>, ConfigError> {
    let mut names: Vec<String> = open.iter().map(|listener| listener.name.clone()).collect();
    // Controllers without the broker role often share the file of the brokers.
    if let Some(unknown) = named.iter().find(|name| !names.is_empty() && !names.contains(&name.to_uppercase())) {
        return Err(invalid(PLAIN_LISTENERS, unknown, format!("expected some of the listeners {}", names.join(", "))));
    }
    if !named.is_empty() {
        names.retain(|name| named.iter().any(|named| named.eq_ignore_ascii_case(name)));
    } else if let Some(internal) = inter_broker.filter(|_| names.len() > 1) {
        names.retain(|name| !name.eq_ignore_ascii_case(internal.trim()));
    }
    Ok(names)
}

/// Returns true if the clients of a listener say who they are, and prove it.
pub(super) fn knows_clients(security: &ListenerSecurity) -> bool {
    security.sasl.is_some() || security.tls.as_ref().is_some_and(|tls| tls.client_auth == ClientAuth::Required)
}

impl BrokerConfig {
    /// Returns true if the settings have this name for the node.
    pub fn is_host_called(&self, name: &str) -> bool {
        let listeners = self.listeners.iter().map(|listener| &listener.address);
        let advertised = self.listeners.iter().filter_map(|listener| listener.advertised.as_ref());
        let addresses = listeners.chain(advertised).chain(self.http_listener.iter().map(|http| &http.address));
        let allowed = self.http_listener.iter().flat_map(|http| &http.allowed_hosts);
        let mut hosts = addresses.map(|address| &address.host).chain([&self.host]).chain(allowed);
        hosts.any(|host| host.eq_ignore_ascii_case(name))
    }

    /// Returns the listeners whose PLAIN users may authenticate at the HTTP listener.
    pub fn http_plain_listeners(&self) -> impl Iterator<Item = &Listener> {
        let names = self.http_listener.as_ref().map_or(&[][..], |http| &http.plain_listeners[..]);
        self.listeners.iter().filter(move |listener| names.contains(&listener.name))
    }

    /// Returns true if the HTTP listener asks its clients for certificates.
    pub(crate) fn has_http_client_certificates(&self) -> bool {
        let tls = self.http_listener.as_ref().and_then(|http| http.tls.as_ref());
        tls.is_some_and(|tls| tls.client_auth != ClientAuth::None)
    }

    /// Returns true if the REST proxy is enabled.
    pub fn has_http_proxy(&self) -> bool {
        self.get(keys::HTTP_PROXY)
    }

    /// Tells if the HTTP side is open to more people than it seems to be, or if the REST proxy cannot be reached.
    pub(super) fn http_notice(&self) -> Option<String> {
        if self.http_listener.is_none() && self.has_http_proxy() {
            return Some(format!("{PROXY_KEY}=true has no effect without an HTTP listener: set {KEY}"));
        }
        let http = self.http_listener.as_ref().filter(|http| !http.is_loopback())?;
        if http.needs_login {
            return http.tls.is_none().then(|| {
                format!(
                    "console passwords are sent in plain text: use https:// in {KEY}, or put a TLS proxy in front of \
                     it"
                )
            });
        }
        let is_closed = self.listeners.iter().all(|listener| is_loopback(&listener.address));
        is_closed.then(|| {
            format!(
                "the console at {} is reachable from other machines without authentication, and gives them the same \
                 access as local clients",
                http.address
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::map;

    #[test]
    fn the_address_says_whether_connections_are_encrypted() {
        let endpoint = |host: &str, port| Endpoint { host: host.to_owned(), port };
        for (text, expected) in [
            ("", None),
            ("127.0.0.1:8081", Some((endpoint("127.0.0.1", 8081), false))),
            ("http://:0/", Some((endpoint("", 0), false))),
            ("https://[::1]:443", Some((endpoint("::1", 443), true))),
        ] {
            assert_eq!(parse(text), Ok(expected), "{text:?}");
        }
        for wrong in ["8081", "http://a", "ftp://a:1", "a:99999", "http://a:1/console"] {
            let error = parse(wrong).expect_err(wrong).to_string();
            assert!(error.contains(wrong) && error.contains("expected http://host:port"), "{error}");
        }
    }

    #[test]
    fn users_log_in_where_clients_do() {
        let needs_login = |settings: &[(&str, &str)]| {
            let config = BrokerConfig::of(&[&[(KEY, "127.0.0.1:0")], settings].concat());
            config.http_listener.expect("it is set").needs_login
        };
        let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
        assert!(!needs_login(&[]));
        assert!(needs_login(&[("authorizer.class.name", authorizer)]));
        let store = ("ssl.keystore.location", "/k");
        assert!(!needs_login(&[("listeners", "SSL://:9093"), store]), "clients prove nothing");
        assert!(needs_login(&[("listeners", "SSL://:9093"), store, ("ssl.client.auth", "required")]));
        let plain = ("sasl.enabled.mechanisms", "PLAIN");
        assert!(needs_login(&[("listeners", "SASL_PLAINTEXT://:9093,PLAINTEXT://:9092"), plain]));
    }

    #[test]
    fn an_encrypted_listener_has_a_certificate() {
        let https = (KEY, "https://:8443");
        let errors = BrokerConfig::from_settings(map(&[https])).expect_err("it has none");
        assert!(errors[0].to_string().starts_with("ssl.keystore.location: expected"), "{errors:?}");
        for key in ["ssl.keystore.location", "listener.name.http.ssl.keystore.location"] {
            let config = BrokerConfig::of(&[https, (key, "/k"), ("ssl.client.auth", "required")]);
            let tls = config.http_listener.as_ref().and_then(|http| http.tls.as_ref()).expect("TLS");
            assert_eq!(
                (tls.client_auth, config.unused.iter().any(|unused| unused.key == key)),
                (ClientAuth::None, false)
            );
        }
    }

    #[test]
    fn client_certificates_need_a_setting_of_this_listener_and_a_trust_store() {
        let own =
            [(KEY, "https://:1"), ("ssl.keystore.location", "/k"), ("listener.name.http.ssl.client.auth", "required")];
        let errors = BrokerConfig::from_settings(map(&own)).expect_err("it would trust the CAs of the system");
        assert!(errors[0].to_string().starts_with("ssl.truststore.location: expected"), "{errors:?}");
        let more = [("ssl.truststore.location", "/t"), ("ssl.principal.mapping.rules", "DEFAULT")];
        let config = BrokerConfig::of(&[&own[..], &more].concat());
        assert!(config.has_http_client_certificates() && config.unused.is_empty(), "{:?}", config.unused);
        assert!(config.http_listener.is_some_and(|http| http.needs_login));
    }

    #[test]
    fn plain_users_of_the_inter_broker_listener_count_only_if_it_is_named_or_alone() {
        let accepted = |listeners: &str, named: &str| {
            let config = BrokerConfig::from_settings(map(&[
                (KEY, "127.0.0.1:0"),
                ("listeners", listeners),
                ("listener.security.protocol.map", "INNER:PLAINTEXT,OUTER:PLAINTEXT"),
                ("inter.broker.listener.name", "inner"),
                (PLAIN_LISTENERS, named),
            ]));
            config.ok().map(|config| Vec::from_iter(config.http_plain_listeners().map(|each| &*each.name)).join(","))
        };
        let both = ["", "inner,OUTER", "INNER", "other"].map(|named| accepted("INNER://:1,OUTER://:2", named));
        assert_eq!(both.each_ref().map(Option::as_deref), [Some("OUTER"), Some("INNER,OUTER"), Some("INNER"), None]);
        assert_eq!(accepted("INNER://:1", "").as_deref(), Some("INNER"));
    }

    #[test]
    fn a_trusted_proxy_is_an_address_or_a_range() {
        let is_valid = |text| BrokerConfig::from_settings(map(&[(KEY, ":0"), (TRUSTED_PROXIES, text)])).is_ok();
        assert_eq!(["10.0.0.0/8, ::1", "nginx", "*", "10.0.0.0/33"].map(is_valid), [true, false, false, false]);
    }

    #[test]
    fn the_names_of_a_node_are_in_its_settings() {
        let (listener, told) = ("PLAINTEXT://one.example.org:1", "PLAINTEXT://two.example.org:1");
        let settings = [("listeners", listener), ("advertised.listeners", told), (KEY, "three.example.org:0")];
        let config = BrokerConfig::of(&settings);
        for name in ["one", "Two", "three"].map(|name| format!("{name}.example.org")) {
            assert!(config.is_host_called(&name), "{name}");
        }
        assert!(!config.is_host_called("example.org"));
    }

    #[test]
    fn who_may_be_surprised_is_told() {
        let notice = |settings: &[(&str, &str)]| BrokerConfig::of(settings).http_notice();
        let (everywhere, plain) = ((KEY, "0.0.0.0:1"), ("sasl.enabled.mechanisms", "SCRAM-SHA-256"));
        assert_eq!(notice(&[(KEY, "127.0.0.1:1"), (PROXY_KEY, "true")]), None);
        assert!(notice(&[(PROXY_KEY, "true")]).is_some_and(|notice| notice.ends_with("set coreline.http.listener")));
        assert!(notice(&[everywhere]).is_some_and(|notice| notice.contains("0.0.0.0:1 is reachable from other")));
        assert_eq!(notice(&[everywhere, ("listeners", "PLAINTEXT://0.0.0.0:9092")]), None);
        let sasl = ("listeners", "SASL_PLAINTEXT://0.0.0.0:9092");
        assert!(notice(&[everywhere, sasl, plain]).is_some_and(|notice| notice.contains("https://")));
    }
}
