//! The settings that a broker was started with, typed and as text.

mod parsing_and_validation;

use super::acls::{authorizer, unused_acl_keys};
use super::connection_settings::listener_limit;
use super::describe::DynamicValues;
use super::http_listener::{self, HttpListener};
use super::keys;
use super::listeners::{Endpoint, Listener, ListenerId};
use super::quorum::QuorumConfig;
use super::reload::Reloads;
use super::security_keys::{is_useless, needs_secure_listener};
use super::typed_key::{FromText, Key};
use super::unknown_key_checks::{Recognition, Unused, recognize_all};
use super::unsupported_kafka_keys::key_of_listener;
use super::value::ConfigError;
use coreline_formats::log::log_config::Durability;
use coreline_formats::{Error, failure};
use coreline_security::authorizer::AuthorizerRules;
use coreline_security::delegation_token::TokenRules;
use coreline_security::keyring::Keyring;
use coreline_security::settings::{ClientLogin, ClientSecurity, ListenerSecurity, SaslSettings};
use coreline_security::{Secret, SecurityProtocol};
use parsing_and_validation::Reader;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

/// The only value of `replica.selector.class` that has an effect.
pub(super) const RACK_AWARE: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

const CLIENT_AUTH: &str = keys::SSL_CLIENT_AUTH.name;
const MAPPING_RULES: &str = keys::SSL_PRINCIPAL_MAPPING_RULES.name;

/// What an idle core does (`coreline.poll`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PollChoice {
    /// Sleeps at once.
    #[default]
    Never,
    /// Polls for a moment before it sleeps, if recent waits were short.
    Adaptive,
    /// Polls all the time.
    Dedicated,
}

/// Whether large responses are sent without a copy (`coreline.socket.zerocopy`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ZeroCopyChoice {
    /// On each connection until the kernel reports that it had to copy.
    #[default]
    Auto,
    /// Also after such a report.
    Always,
    /// Never.
    Off,
}

/// How files are read and written (`coreline.io.backend`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IoChoice {
    /// By io_uring where it is available, otherwise by helper threads.
    #[default]
    Auto,
    /// By io_uring.
    IoUring,
    /// By helper threads.
    Epoll,
}

/// The cores to run on (`coreline.cores`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CoreChoice {
    /// All cores that the process may use.
    All,
    /// This number of cores.
    Count(usize),
    /// The cores with these numbers.
    List(Vec<usize>),
}

impl CoreChoice {
    /// Returns the choice of one core: the first of these.
    fn first(self) -> Self {
        match self {
            Self::All | Self::Count(_) => Self::Count(1),
            Self::List(cores) => Self::List(cores.into_iter().take(1).collect()),
        }
    }
}

/// A key and its value from the command line.
pub type Override = (String, String);

/// What settings depend on besides their text: the machine's name and address, which the caller looks up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ThisHost {
    /// The host name.
    pub name: Option<String>,
    /// An address at which other machines reach this one.
    pub address: Option<String>,
}

impl ThisHost {
    /// Returns true if `host` is a name or address of this machine. A name may be written with or without its domain.
    fn is_called(&self, host: &str) -> bool {
        let within = |long: &str, short: &str| {
            let (long, short) = (long.to_lowercase(), short.to_lowercase());
            long.strip_prefix(&short).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        };
        let is_loopback = host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback() || address.is_unspecified());
        let is_name = self.name.as_deref().is_some_and(|name| within(name, host) || within(host, name));
        is_loopback || is_name || host.eq_ignore_ascii_case("localhost") || self.address.as_deref() == Some(host)
    }
}

/// The settings of a node, shared by all shards. The fields are fixed at start. What the methods read may change with
/// the file: see [`BrokerConfig::reload`].
#[derive(Clone, Debug, PartialEq)]
pub struct BrokerConfig {
    /// `node.id`.
    pub node_id: i32,
    /// The listeners for clients, in the order of `listeners`; at least one, unless the node is only a controller.
    pub listeners: Vec<Listener>,
    /// The listener whose address the metadata holds: `inter.broker.listener.name`, or its default.
    pub registered_listener: ListenerId,
    /// The node's part in the metadata quorum.
    pub quorum: QuorumConfig,
    /// Listeners for other nodes that are not opened. The key is the name.
    pub closed_listeners: Vec<Unused>,
    /// How this node connects to other brokers.
    pub to_brokers: ClientSecurity,
    /// How it connects to controllers.
    pub to_controllers: ClientSecurity,
    /// The keys that encrypt the credentials in the metadata.
    pub credential_keys: Keyring,
    /// The host that clients are told to connect to where a listener accepts connections at all interfaces and
    /// `advertised.listeners` has no host for it.
    pub host: String,
    /// `broker.rack`.
    pub rack: Option<String>,
    /// The directory of the metadata: `metadata.log.dir`, or the first one of `log.dirs` or `log.dir`.
    pub data_dir: PathBuf,
    /// See [`Self::log_dirs`]. Empty if `data_dir` is the only one.
    pub(super) several_dirs: Vec<PathBuf>,
    /// `num.partitions`.
    pub num_partitions: i32,
    /// `auto.create.topics.enable` at startup. [`Self::effective`] has the value that counts.
    pub auto_create_topics: bool,
    /// `delete.topic.enable`.
    pub delete_topics: bool,
    /// `socket.request.max.bytes`.
    pub request_bytes_max: usize,
    /// `socket.listen.backlog.size`.
    pub listen_backlog: u32,
    /// `max.connections`.
    pub connections_max: usize,
    /// How many connections to the listeners for clients and brokers the process can have; no limit until descriptors
    /// are planned.
    pub connections_possible: usize,
    /// The largest number of connections to the controller listener; no limit until descriptors are planned.
    pub controller_connections_max: usize,
    /// The largest number of connections that each shard opens to other brokers; no limit until descriptors are planned.
    pub peer_connections_max: usize,
    /// `connections.max.idle.ms`; `None` for no limit.
    pub connection_idle_ms: Option<u64>,
    /// `queued.max.request.bytes`; `None` until memory is planned.
    pub queued_request_bytes: Option<usize>,
    /// `fetch.max.bytes`.
    pub fetch_bytes_max: usize,
    /// `max.incremental.fetch.session.cache.slots`.
    pub fetch_session_slots: usize,
    /// `producer.id.expiration.ms`.
    pub producer_id_expiration_ms: i64,
    /// `log.retention.check.interval.ms`.
    pub retention_check_interval: Duration,
    /// `coreline.cores`. A node that is only a controller has one core.
    pub cores: CoreChoice,
    /// `coreline.test.shards`; `None` for one shard per core.
    pub test_shards: Option<usize>,
    /// `coreline.core.port`; `None` if clients do not see each core as a broker.
    pub core_port: Option<u16>,
    /// `coreline.steering`.
    pub steering: bool,
    /// `coreline.balance.interval.ms`; `None` with `coreline.balance=off`.
    pub balance: Option<Duration>,
    /// True with `coreline.balance=on`, which also relieves cores that are hardly busy.
    pub balances_eagerly: bool,
    /// `coreline.io.backend`.
    pub io_backend: IoChoice,
    /// `coreline.poll`.
    pub poll: PollChoice,
    /// `coreline.socket.zerocopy`.
    pub zero_copy: ZeroCopyChoice,
    /// `coreline.durability`, the default for topics.
    pub durability: Durability,
    /// `coreline.journal.bytes`.
    pub journal_bytes: u64,
    /// `coreline.recovery.max.ms`.
    pub recovery_max: Duration,
    /// `coreline.commit.pause.max.us`.
    pub commit_pause_max: Duration,
    /// `coreline.latency.objective.ms`; `None` if it is 0.
    pub latency_objective: Option<Duration>,
    /// `coreline.journal.preallocate`.
    pub preallocates_journal: bool,
    /// `coreline.cache.bytes`.
    pub cache_bytes: usize,
    /// The size to which the cache may grow by itself. It does not if this is less than `cache_bytes`.
    pub cache_bytes_grown: usize,
    /// The controller compares logs before it elects a replica that has restarted. No setting changes it: only tests do.
    pub compares_logs: bool,
    /// Followers refuse to truncate below their high watermark. No setting changes it: only tests do.
    pub refuses_truncation: bool,
    /// `coreline.unflushed.bytes`.
    pub unflushed_bytes: usize,
    /// What the memory plan allows the schema registry for large parsed schemas; `None` without a plan.
    pub large_schema_bytes: Option<usize>,
    /// Default of `log.cleaner.dedupe.buffer.size` from the memory plan.
    pub dedupe_bytes_planned: Option<u64>,
    /// How many such buffers the memory plan allows.
    pub dedupe_buffers_planned: usize,
    /// The memory of each shard for the records that it fetches from leaders. It has as much for those that it sends.
    pub replica_fetch_bytes: usize,
    /// `coreline.open.files`.
    pub open_files: usize,
    /// `coreline.huge.code`, which only causes a warning.
    pub huge_code: bool,
    /// `coreline.latency`.
    pub latency: bool,
    /// `coreline.metrics.listener`; `None` if not set.
    pub metrics_listener: Option<Endpoint>,
    /// `coreline.http.listener`; `None` if not set.
    pub http_listener: Option<HttpListener>,
    /// Settings that were accepted and have no effect.
    pub unused: Vec<Unused>,
    /// The text of each key that was set.
    explicit: Texts,
    /// What replaces these texts.
    pub(super) reloads: Reloads,
}

/// The texts of settings by key. Some are secret, so none is shown.
#[derive(Clone, Default, PartialEq)]
struct Texts(BTreeMap<String, String>);

impl std::fmt::Debug for Texts {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Default for BrokerConfig {
    fn default() -> Self {
        Self::from_settings([]).expect("the defaults are valid")
    }
}

/// Parses `key=value` from the command line.
///
/// # Errors
/// A text without `=` or without a key.
pub fn parse_override(text: &str) -> Result<Override, Error> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => Ok((key.trim().to_owned(), value.to_owned())),
        _ => Err(failure!("{text:?}: expected key=value")),
    }
}

impl BrokerConfig {
    /// Reads settings, on a machine without name and address: see [`BrokerConfig::from_settings_on`].
    ///
    /// # Errors
    /// All invalid settings, not only the first.
    pub fn from_settings(settings: impl IntoIterator<Item = (String, String)>) -> Result<Self, Vec<ConfigError>> {
        Self::from_settings_on(&ThisHost::default(), settings)
    }

    /// Reads settings. Of several values for a key the last one counts, so overrides come after the file.
    ///
    /// # Errors
    /// All invalid settings, not only the first.
    pub fn from_settings_on(
        host: &ThisHost,
        settings: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, Vec<ConfigError>> {
        let settings: Vec<(String, String)> = settings.into_iter().collect();
        let Recognition { mut obeyed, unused, mut errors } = recognize_all(&settings);
        // Kafka's default, which stands for no id.
        obeyed.retain(|key, value| (key.as_str(), value.trim()) != ("broker.id", "-1"));
        match (Reader { explicit: &obeyed }).typed(host) {
            Ok(config) if errors.is_empty() => {
                config.check_cordoned(config.explicit(super::CORDONED_KEY).unwrap_or_default()).map_err(|e| vec![e])?;
                let of_security = config.unused_security().into_iter().chain(unused_acl_keys(&config.explicit.0));
                let unused = unused.into_iter().chain(of_security).chain(config.unused_limits()).collect();
                Ok(Self { unused, ..config })
            }
            Ok(_) => Err(errors),
            Err(e) => {
                errors.push(e);
                Err(errors)
            }
        }
    }

    /// Returns the text that a key is set to, in the file or on the command line; `None` if it is not set.
    pub fn explicit(&self, key: &str) -> Option<&str> {
        self.texts().get(key).map(String::as_str)
    }

    /// Returns the text of each key that is set.
    pub(super) fn texts(&self) -> &BTreeMap<String, String> {
        self.reloads.newest().unwrap_or(&self.explicit.0)
    }

    /// Returns the settings of the authorizer; `None` if there is none.
    pub fn authorizer(&self) -> Option<AuthorizerRules> {
        authorizer(&self.explicit.0).expect("the settings were checked when they were read")
    }

    /// Returns the settings of delegation tokens; `None` if there are no tokens.
    pub fn tokens(&self) -> Option<TokenRules> {
        let secret_key = Secret::new(self.get(keys::DELEGATION_TOKEN_SECRET_KEY).unwrap_or_default());
        let lifetime_ms_max = self.get(keys::DELEGATION_TOKEN_MAX_LIFETIME_MS);
        let renewed_for_ms = self.get(keys::DELEGATION_TOKEN_EXPIRY_TIME_MS);
        (!secret_key.expose().is_empty()).then_some(TokenRules { secret_key, lifetime_ms_max, renewed_for_ms })
    }

    /// Returns the settings about TLS and SASL that nothing uses.
    fn unused_security(&self) -> Vec<Unused> {
        let listeners = || self.listeners.iter().chain(&self.quorum.listener).map(|listener| &listener.security);
        let to_others = [&self.to_brokers, &self.to_controllers];
        let serves_https = self.http_listener.as_ref().is_some_and(|http| http.tls.is_some());
        let is_plain = !serves_https
            && listeners().all(|security| *security == ListenerSecurity::default())
            && to_others.iter().all(|to| **to == ClientSecurity::default());
        let uses_tls = serves_https
            || listeners().any(|security| security.tls.is_some())
            || to_others.iter().any(|to| to.tls.is_some());
        let lets_in =
            |how: fn(&SaslSettings) -> bool| listeners().any(|security| security.sasl.as_ref().is_some_and(how));
        let logs_in = |how: fn(&ClientLogin) -> bool| to_others.iter().any(|to| to.login.as_ref().is_some_and(how));
        let uses_tokens = lets_in(|sasl| sasl.access_tokens.is_some()) || logs_in(|login| login.tokens.is_some());
        let uses_tickets = lets_in(|sasl| sasl.kerberos.is_some()) || logs_in(|login| login.kerberos.is_some());
        let has_ssl = listeners().any(|security| security.protocol == SecurityProtocol::Ssl);
        let maps_subjects = has_ssl || self.has_http_client_certificates();
        let controllers = self.get(keys::CONTROLLER_LISTENER_NAMES);
        let open = self.listeners.iter().chain(&self.quorum.listener).map(|listener| &listener.name);
        let names = open.chain(self.closed_listeners.iter().map(|closed| &closed.key)).chain(&controllers);
        let names = names.map(|name| name.to_lowercase()).chain(serves_https.then(|| http_listener::NAME.to_owned()));
        let names: Vec<String> = names.collect();
        let is_of_none = |key: &str| {
            let of_one = key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
            of_one.is_some_and(|(name, _)| !names.iter().any(|known| known == name))
        };
        let why = |key: &str| match key {
            crate::oidc::PROXY_URL if self.oidc().is_some() => None,
            _ if is_plain => Some("no listener uses TLS or SASL"),
            _ if is_of_none(key) => Some("no listener has this name (the name must be in lower case)"),
            _ if !uses_tls && key_of_listener(key).unwrap_or(key).starts_with("ssl.") => Some("no listener uses TLS"),
            _ if is_useless(key, uses_tokens) => Some("only OAUTHBEARER uses it"),
            _ if !uses_tickets && key_of_listener(key).unwrap_or(key).starts_with("sasl.kerberos.") => {
                Some("only GSSAPI uses it")
            }
            CLIENT_AUTH if !has_ssl => {
                Some("it applies to SSL listeners; for SASL_SSL listeners, set listener.name.NAME.ssl.client.auth")
            }
            _ if !maps_subjects && key_of_listener(key).unwrap_or(key) == MAPPING_RULES => {
                Some("it applies to SSL listeners; with SASL, the principal comes from SASL authentication")
            }
            _ => None,
        };
        let keys = self.explicit.0.keys().filter(|key| needs_secure_listener(key));
        keys.filter_map(|key| Some(Unused { key: key.clone(), why: why(key)?.to_owned() })).collect()
    }

    /// Returns the limits on connections that are for listeners which this node does not have.
    fn unused_limits(&self) -> Vec<Unused> {
        let open = self.listeners.iter().chain(&self.quorum.listener);
        let of_open: Vec<String> = open.map(|l| format!("listener.name.{}.", l.name.to_lowercase())).collect();
        let is_open = |key: &str| of_open.iter().any(|prefix| key.starts_with(prefix.as_str()));
        let unused = self.explicit.0.keys().filter(|key| listener_limit(key).is_some() && !is_open(key));
        let why = "no listener of this node has this name (the name must be in lower case)";
        unused.map(|key| Unused { key: key.clone(), why: why.to_owned() }).collect()
    }

    /// Returns true if consumers are sent to a replica in their own rack (`replica.selector.class`, KIP-392).
    pub fn selects_nearest_replica(&self) -> bool {
        self.explicit(keys::REPLICA_SELECTOR_CLASS.name) == Some(RACK_AWARE)
    }

    /// Returns the value of a key without settings made at run time: as set, or the default. Keys that only one place uses
    /// have no field here and are read with this method.
    pub fn get<T: FromText>(&self, key: Key<T>) -> T {
        key.definition.value_in(self.texts())
    }

    /// Returns the value of a key: as set at run time, else as set in the file, else the default.
    pub fn effective<T: FromText>(&self, dynamic: DynamicValues<'_>, key: Key<T>) -> T {
        dynamic.get(key.name).and_then(T::from_text).unwrap_or_else(|| self.get(key))
    }

    /// Returns the text of a key as it is set at run time, or else in the file.
    pub(super) fn newest<'a>(&'a self, dynamic: DynamicValues<'a>, key: &str) -> Option<&'a str> {
        dynamic.get(key).or_else(|| self.explicit(key))
    }

    /// Returns `coreline.audit.enable`.
    pub fn has_audit_log(&self) -> bool {
        self.get(keys::AUDIT_ENABLE)
    }

    /// Returns the address that clients of a listener are told to connect to. `bound_port` is the port on which the broker
    /// listens.
    pub fn advertised(&self, listener: ListenerId, bound_port: u16) -> Endpoint {
        self.advertised_at(&self.listeners[listener.0], bound_port)
    }

    /// Returns the address that others are told for a listener, of clients or of controllers.
    pub fn advertised_at(&self, listener: &Listener, bound_port: u16) -> Endpoint {
        let told = listener.with_host();
        let host = if told.is_wildcard() { &self.host } else { &told.host };
        let port = listener.advertised.as_ref().map(|a| a.port).filter(|port| *port != 0);
        Endpoint { host: host.clone(), port: port.unwrap_or(bound_port) }
    }
}

pub(super) fn parse_durability(text: &str) -> Durability {
    if text == "written" { Durability::Written } else { Durability::Durable }
}

#[doc(hidden)] // For the tests of other crates.
impl BrokerConfig {
    /// Reads settings that are valid.
    pub fn of(settings: &[(&str, &str)]) -> Self {
        let settings = settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        Self::from_settings(settings).expect("valid settings")
    }
}

#[cfg(test)]
mod tests {
    use super::parsing_and_validation::{LOGIN, TOKEN_LOGIN};
    use super::*;
    use coreline_security::settings::ClientAuth;

    fn with(settings: &[(&str, &str)]) -> Result<BrokerConfig, Vec<ConfigError>> {
        BrokerConfig::from_settings(settings.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())))
    }

    #[test]
    fn the_defaults_listen_on_localhost() {
        let config = BrokerConfig::default();
        assert_eq!(config.advertised(ListenerId(0), 9092), Endpoint { host: "127.0.0.1".into(), port: 9092 });
        assert_eq!((config.listeners.len(), config.unused_notice()), (1, None));
        assert_eq!((&config.quorum, config.notices()), (&QuorumConfig::default(), Vec::new()));
        assert_eq!(config.data_dir, PathBuf::from("./data"));
        assert_eq!(config.durability, Durability::Durable);
        assert_eq!((&config.cores, config.io_backend), (&CoreChoice::All, IoChoice::Auto));
        assert_eq!(config.connection_idle_ms, Some(600_000));
        assert_eq!(config.metrics_listener, None);
        assert_eq!((config.get(keys::REPLICA_SELECTOR_CLASS), config.get(keys::POLL).as_str()), (None, "never"));
    }

    #[test]
    fn settings_are_typed_and_the_last_one_wins() {
        let config = with(&[
            ("listeners", "PLAINTEXT://[::1]:0"),
            ("log.dir", "/x"),
            ("coreline.cores", "1,3"),
            ("num.partitions", "4"),
            ("num.partitions", "5"),
            ("broker.id", "9"),
            ("coreline.metrics.listener", "[::1]:9644"),
        ])
        .expect("valid");
        assert_eq!(config.listeners[0].address, Endpoint { host: "::1".into(), port: 0 });
        assert_eq!(config.advertised(ListenerId(0), 77), Endpoint { host: "::1".into(), port: 77 });
        assert_eq!(config.data_dir, PathBuf::from("/x"));
        assert_eq!(config.cores, CoreChoice::List(vec![1, 3]));
        assert_eq!(config.metrics_listener, Some(Endpoint { host: "::1".into(), port: 9644 }));
        assert_eq!((config.num_partitions, config.node_id), (5, 9));
        assert_eq!(config.explicit("num.partitions"), Some("5"));
        assert_eq!(with(&[("coreline.cores", "2")]).expect("valid").cores, CoreChoice::Count(2));
        assert_eq!(with(&[("coreline.cores", "0,")]).expect("valid").cores, CoreChoice::List(vec![0]));
        assert_eq!(with(&[("coreline.cores", "2-4")]).expect("valid").cores, CoreChoice::List(vec![2, 3, 4]));
        for (text, choice) in [("auto", IoChoice::Auto), ("io_uring", IoChoice::IoUring), ("epoll", IoChoice::Epoll)] {
            assert_eq!(with(&[("coreline.io.backend", text)]).expect("valid").io_backend, choice);
        }
        with(&[("coreline.io.backend", "uring")]).expect_err("not one of them");
    }

    #[test]
    fn clients_with_sasl_need_a_certificate_only_if_their_listener_says_so() {
        let listener = |more: &[(&str, &str)]| {
            let common = [
                ("listeners", "SASL_SSL://:9093"),
                ("ssl.keystore.location", "/k"),
                ("sasl.enabled.mechanisms", "PLAIN"),
                ("ssl.client.auth", "required"),
            ];
            let config = with(&[&common[..], more].concat()).expect("valid");
            let wanted = config.listeners[0].security.tls.as_ref().expect("TLS").client_auth;
            (wanted, config.unused.iter().map(|unused| unused.key.clone()).collect::<Vec<_>>())
        };
        let own = ("listener.name.sasl_ssl.ssl.client.auth", "requested");
        assert_eq!(listener(&[]), (ClientAuth::None, vec!["ssl.client.auth".to_owned()]));
        assert_eq!(listener(&[own]).0, ClientAuth::Requested);
    }

    #[test]
    fn users_of_plain_get_in_only_where_a_setting_of_the_listener_names_them() {
        let (one, other) = ("listener.name.a.plain.", "listener.name.b.");
        let module = |user: i32| format!("M required username=\"me\" password=\"p\" user_{user}=\"p\";");
        let users = |prefixes: &[&str]| {
            let set = [
                ("listeners", "A://:1,B://:2"),
                ("listener.security.protocol.map", "A:SASL_PLAINTEXT,B:SASL_PLAINTEXT"),
                ("sasl.enabled.mechanisms", "PLAIN"),
            ];
            let set = set.map(|(key, value)| (key.to_owned(), value.to_owned())).into_iter();
            // Each setting has a user of its own: its number.
            let logins = prefixes.iter().zip(0..).map(|(prefix, n)| (format!("{prefix}{LOGIN}"), module(n)));
            let config = BrokerConfig::from_settings(set.chain(logins)).expect("valid");
            let users = config.listeners.into_iter().map(|listener| listener.security.sasl.expect("SASL").plain_users);
            users.map(|users| users.into_keys().collect::<String>()).collect::<Vec<_>>()
        };
        assert_eq!(users(&["", "plain."]), ["", ""]);
        assert_eq!(users(&["", one, other]), ["1", "2"]);
        assert_eq!(users(&["plain.", one, other]), ["1", "2"]);
    }

    #[test]
    fn access_tokens_are_believed_only_where_a_setting_of_the_listener_asks_for_it() {
        let read = |login: &str| {
            let options = "M required unsecuredValidatorScopeClaimName=s;";
            with(&[("listeners", "SASL_PLAINTEXT://:1"), ("sasl.enabled.mechanisms", "OAUTHBEARER"), (login, options)])
        };
        for own in [TOKEN_LOGIN, LOGIN] {
            assert!(read(&format!("listener.name.sasl_plaintext.{own}")).is_ok(), "{own}");
            let errors = read(own).expect_err("it is for all listeners");
            assert!(errors[0].to_string().contains("sasl.oauthbearer.jwks.endpoint.url: expected"), "{errors:?}");
        }
    }

    #[test]
    fn settings_of_tls_are_named_where_nothing_uses_them() {
        let unused = |listener: &str, more: &[(&str, &str)]| {
            let settings = [("listeners", listener), ("sasl.enabled.mechanisms", "PLAIN"), (MAPPING_RULES, "DEFAULT")];
            let unused = with(&[&settings[..], more].concat()).expect("valid").unused;
            unused.into_iter().map(|unused| unused.key).collect::<Vec<_>>()
        };
        let store = ("ssl.keystore.location", "/k");
        let own = "listener.name.sasl_ssl.ssl.principal.mapping.rules";
        assert_eq!(unused("SASL_PLAINTEXT://:9093", &[store]), [store.0, MAPPING_RULES]);
        assert_eq!(unused("SASL_SSL://:9093", &[store, (own, "DEFAULT")]), [own, MAPPING_RULES]);
        assert_eq!(unused("SSL://:9093", &[store]), [""; 0]);
    }

    #[test]
    fn settings_of_listeners_that_do_not_exist_are_named() {
        let wrong = "listener.name.SSL.ssl.client.auth";
        let settings = [("listeners", "SSL://:9093"), ("ssl.keystore.location", "/k"), (wrong, "required")];
        let unused = with(&settings).expect("valid").unused;
        assert_eq!(unused.iter().map(|unused| unused.key.as_str()).collect::<Vec<_>>(), [wrong]);
    }

    #[test]
    fn variables_in_settings_of_tls_matter_only_where_they_are_used() {
        let plain = [("config.providers", "vault"), ("ssl.keystore.location", "${vault:a:b}")];
        assert!(with(&plain).is_ok(), "no listener uses TLS");
        let errors = with(&[plain[0], plain[1], ("listeners", "SSL://:9093")]).expect_err("one does");
        let expected = "ssl.keystore.location: expected a value, got ${vault:a:b}";
        assert!(errors[0].to_string().contains(expected), "{errors:?}");

        let token = ("delegation.token.secret.key", "${vault:a:b}");
        let others = [plain[0], ("super.users", "User:${vault:a:b}"), token];
        assert!(with(&others).is_ok(), "there is neither an authorizer nor a login");
        let tls = [plain[0], token, ("listeners", "SSL://:9093"), ("ssl.keystore.location", "/k")];
        let errors = with(&tls).expect_err("clients with certificates can ask for tokens");
        assert!(errors[0].to_string().starts_with("delegation.token.secret.key: expected a value"), "{errors:?}");
    }

    #[test]
    fn all_invalid_settings_are_reported() {
        let errors =
            with(&[("num.partition", "1"), ("log.segment.bytes", "many"), ("log.dirs", "a,a/b")]).expect_err("wrong");
        let text: Vec<String> = errors.iter().map(ToString::to_string).collect();
        assert_eq!(text.len(), 3, "{text:?}");
        assert!(text[0].contains("num.partitions") && text[1].contains("many") && text[2].contains("inside"));
        for wrong in [
            ("listeners", "SSL://a:1"),
            ("listeners", "PLAINTEXT://a"),
            ("listeners", "PLAINTEXT://a:99999"),
            ("coreline.cores", "0"),
            ("coreline.cores", "1,1"),
            ("coreline.cores", "3-1"),
            ("coreline.metrics.listener", "9644"),
            ("coreline.metrics.listener", "a:99999"),
        ] {
            assert!(with(&[wrong]).is_err(), "{wrong:?}");
        }
        assert!(with(&[("node.id", "1"), ("broker.id", "2")]).is_err());
        assert_eq!(with(&[("node.id", "7"), ("broker.id", "-1")]).map(|config| config.node_id).ok(), Some(7));
        let lag = |ms| with(&[("replica.fetch.wait.max.ms", "700"), ("replica.lag.time.max.ms", ms)]);
        assert!(lag("700").is_ok() && lag("699").is_err_and(|errors| errors[0].to_string().contains("is 699")));
        assert!(with(&[("num.partitions", "many"), ("num.partitions", "2")]).is_ok(), "only the last value counts");
        let (nobody, overrides) = (("max.connections.per.ip", "0"), "max.connections.per.ip.overrides");
        assert!(with(&[nobody, (overrides, "10.0.0.1:5")]).is_ok());
        for none in [&[nobody][..], &[nobody, (overrides, " , ")]] {
            assert!(with(none).is_err_and(|errors| errors[0].to_string().contains("to zero only if")), "{none:?}");
        }
    }
}
