//! Reads the settings of a broker from their texts, and checks those that depend on each other.

use super::{
    BrokerConfig, CLIENT_AUTH, CoreChoice, IoChoice, PollChoice, Texts, ThisHost, ZeroCopyChoice, parse_durability,
};
use crate::acls::authorizer;
use crate::config_providers::why_unresolved;
use crate::find_key::broker_row;
use crate::group::validate_broker;
use crate::http_listener::{self, HttpListener, knows_clients, read_certificate};
use crate::keys;
use crate::listeners::{Endpoint, Listener, ListenerSettings, Listeners, read_listeners};
use crate::memory_plan::REPLICA_FETCH_DEFAULT;
use crate::oidc::OidcSettings;
use crate::quorum::{QuorumConfig, QuorumSettings, read_quorum};
use crate::reload::Reloads;
use crate::security_keys::security_default;
use crate::typed_key::{FromText, Key};
use crate::value::{ConfigError, items};
use coreline_formats::cold::Gather;
use coreline_security::SecurityProtocol;
use coreline_security::keyring::Keyring;
use coreline_security::settings::{ClientSecurity, Find, ListenerSecurity, SettingError, TokenCheck};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// The login modules with the users of PLAIN and the options of OAUTHBEARER, and the one that counts if they are not set.
const PLAIN_LOGIN: &str = "plain.sasl.jaas.config";
pub(super) const TOKEN_LOGIN: &str = "oauthbearer.sasl.jaas.config";
pub(super) const LOGIN: &str = keys::SASL_JAAS_CONFIG.name;
/// These choose a validator of access tokens by its name.
const TOKEN_HANDLERS: [&str; 2] =
    ["oauthbearer.sasl.server.callback.handler.class", keys::SASL_SERVER_CALLBACK_HANDLER_CLASS.name];

/// Returns values as they are set, or their defaults.
pub(super) struct Reader<'a> {
    /// The text of each key that is set.
    pub(super) explicit: &'a BTreeMap<String, String>,
}

impl Reader<'_> {
    /// Returns the value as set, or the default. Set values are valid, because they were checked before.
    fn get<T: FromText>(&self, key: Key<T>) -> T {
        key.definition.value_in(self.explicit)
    }

    fn size(&self, key: Key<i64>) -> usize {
        usize::try_from(self.get(key)).expect("the rule keeps it positive")
    }

    /// Reads all settings, which were recognized before.
    ///
    /// # Errors
    /// The first value or combination that does not work.
    pub(super) fn typed(&self, host: &ThisHost) -> Result<BrokerConfig, ConfigError> {
        let positive = |n: i64| u64::try_from(n).ok();
        let node_id = self.node_id()?;
        let (listeners, quorum) = self.listeners(host, node_id)?;
        let (to_brokers, to_controllers) = (self.to_brokers(&listeners, &quorum)?, self.to_controllers(&quorum)?);
        self.check_token_key(listeners.open.iter().chain(&quorum.listener))?;
        self.check_secrets()?;
        validate_broker(self.explicit)?;
        self.check_replica_times()?;
        self.check_addresses()?;
        authorizer(self.explicit)?;
        let http_listener = self.http_listener(&listeners)?;
        let queued = positive(self.get(keys::QUEUED_MAX_REQUEST_BYTES)).and_then(|n| usize::try_from(n).ok());
        let (data_dir, several_dirs) = self.directories()?;
        Ok(BrokerConfig {
            node_id,
            listeners: listeners.open,
            registered_listener: listeners.registered,
            closed_listeners: listeners.closed,
            to_brokers,
            to_controllers,
            credential_keys: Keyring::read(&|key| self.explicit.get(key).cloned())?,
            cores: if quorum.is_broker { self.cores()? } else { self.cores()?.first() },
            test_shards: self.get(keys::TEST_SHARDS).filter(|_| quorum.is_broker).map(|shards| shards as usize),
            quorum,
            host: host.address.clone().unwrap_or_else(|| "localhost".to_owned()),
            rack: self.get(keys::BROKER_RACK).filter(|rack| !rack.is_empty()),
            data_dir,
            several_dirs,
            num_partitions: self.get(keys::NUM_PARTITIONS) as i32,
            auto_create_topics: self.get(keys::AUTO_CREATE_TOPICS_ENABLE),
            delete_topics: self.get(keys::DELETE_TOPIC_ENABLE),
            request_bytes_max: self.size(keys::SOCKET_REQUEST_MAX_BYTES),
            listen_backlog: self.get(keys::SOCKET_LISTEN_BACKLOG_SIZE) as u32,
            connections_max: self.size(keys::MAX_CONNECTIONS),
            connections_possible: usize::MAX,
            controller_connections_max: usize::MAX,
            peer_connections_max: usize::MAX,
            connection_idle_ms: positive(self.get(keys::CONNECTIONS_MAX_IDLE_MS)),
            queued_request_bytes: queued,
            fetch_bytes_max: self.size(keys::FETCH_MAX_BYTES),
            fetch_session_slots: self.size(keys::MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS),
            producer_id_expiration_ms: self.get(keys::PRODUCER_ID_EXPIRATION_MS),
            retention_check_interval: Duration::from_millis(
                self.get(keys::LOG_RETENTION_CHECK_INTERVAL_MS).unsigned_abs(),
            ),
            core_port: self.get(keys::CORE_PORT).map(|port| port as u16),
            steering: self.get(keys::STEERING) == "on",
            balance: (self.get(keys::BALANCE) != "off")
                .then(|| Duration::from_millis(self.get(keys::BALANCE_INTERVAL_MS).unsigned_abs())),
            balances_eagerly: self.get(keys::BALANCE) == "on",
            io_backend: match self.get(keys::IO_BACKEND).as_str() {
                "io_uring" => IoChoice::IoUring,
                "epoll" => IoChoice::Epoll,
                _ => IoChoice::Auto,
            },
            poll: match self.get(keys::POLL).as_str() {
                "adaptive" => PollChoice::Adaptive,
                "dedicated" => PollChoice::Dedicated,
                _ => PollChoice::Never,
            },
            durability: parse_durability(&self.get(keys::DURABILITY)),
            journal_bytes: self.get(keys::JOURNAL_BYTES) as u64,
            commit_pause_max: Duration::from_micros(self.get(keys::COMMIT_PAUSE_MAX_US) as u64),
            latency_objective: Some(Duration::from_millis(self.get(keys::LATENCY_OBJECTIVE_MS) as u64))
                .filter(|objective| !objective.is_zero()),
            preallocates_journal: self.get(keys::JOURNAL_PREALLOCATE) == "on",
            zero_copy: match self.get(keys::SOCKET_ZEROCOPY).as_str() {
                "always" => ZeroCopyChoice::Always,
                "off" => ZeroCopyChoice::Off,
                _ => ZeroCopyChoice::Auto,
            },
            recovery_max: Duration::from_millis(self.get(keys::RECOVERY_MAX_MS) as u64),
            cache_bytes: self.size(keys::CACHE_BYTES),
            cache_bytes_grown: 0,
            compares_logs: true,
            refuses_truncation: true,
            unflushed_bytes: self.size(keys::UNFLUSHED_BYTES),
            large_schema_bytes: None,
            dedupe_bytes_planned: None,
            dedupe_buffers_planned: 1,
            replica_fetch_bytes: REPLICA_FETCH_DEFAULT as usize,
            open_files: self.size(keys::OPEN_FILES),
            huge_code: self.get(keys::HUGE_CODE) == "on",
            latency: self.get(keys::LATENCY) == "on",
            metrics_listener: self.metrics_listener()?,
            http_listener,
            unused: Vec::new(),
            explicit: Texts(self.explicit.clone()),
            reloads: Reloads::default(),
        })
    }

    fn node_id(&self) -> Result<i32, ConfigError> {
        match (self.explicit.get(keys::NODE_ID.name), self.explicit.get(keys::BROKER_ID.name)) {
            (Some(node), Some(broker)) if node.trim() != broker.trim() => {
                Err(ConfigError::Conflict(format!("node.id is {node} and broker.id is {broker}: set one of them")))
            }
            // If both are set, they are equal.
            _ => Ok(self.get(keys::BROKER_ID).unwrap_or_else(|| self.get(keys::NODE_ID)) as i32),
        }
    }

    /// Checks that a follower is not taken for late while its leader lets it wait, as Kafka does.
    fn check_replica_times(&self) -> Result<(), ConfigError> {
        let (wait_key, lag_key) = (keys::REPLICA_FETCH_WAIT_MAX_MS, keys::REPLICA_LAG_TIME_MAX_MS);
        let (wait, lag) = (self.get(wait_key), self.get(lag_key));
        if wait <= lag {
            return Ok(());
        }
        Err(ConfigError::Conflict(format!(
            "{wait_key} is {wait} and {lag_key} is {lag}: the first must not exceed the second, or followers that \
             wait for new records would be removed from the ISR"
        )))
    }

    /// Refuses a node to which nobody can connect, as Kafka does.
    fn check_addresses(&self) -> Result<(), ConfigError> {
        let (key, overrides) = (keys::MAX_CONNECTIONS_PER_IP, keys::MAX_CONNECTIONS_PER_IP_OVERRIDES);
        if self.get(key) > 0 || items(&self.get(overrides)).next().is_some() {
            return Ok(());
        }
        Err(ConfigError::Conflict(format!(
            "{key} can be set to zero only if {overrides} property is set: otherwise no client could connect"
        )))
    }

    fn directories(&self) -> Result<(PathBuf, Vec<PathBuf>), ConfigError> {
        let named = match (self.explicit.get(keys::LOG_DIRS.name), self.get(keys::LOG_DIR)) {
            (None, Some(dir)) => vec![dir],
            _ => self.get(keys::LOG_DIRS),
        };
        crate::log_dirs::read(&named, self.get(keys::METADATA_LOG_DIR))
    }

    /// Reads the settings about listeners and controllers.
    fn listeners(&self, host: &ThisHost, node_id: i32) -> Result<(Listeners, QuorumConfig), ConfigError> {
        let (name, protocol) = (keys::INTER_BROKER_LISTENER_NAME.name, keys::SECURITY_INTER_BROKER_PROTOCOL.name);
        if self.explicit.contains_key(name) && self.explicit.contains_key(protocol) {
            return Err(ConfigError::Conflict(format!("only one of {name} and {protocol} may be set")));
        }
        let (roles, listener_names) = (self.get(keys::PROCESS_ROLES), self.get(keys::CONTROLLER_LISTENER_NAMES));
        let protocols = keys::LISTENER_SECURITY_PROTOCOL_MAP;
        let secure = |name: &str, protocol: SecurityProtocol| {
            // As in Kafka, clients of SASL_SSL need a certificate only if a setting of their own listener says so.
            let is_own_only =
                |key: &str| key == PLAIN_LOGIN || protocol == SecurityProtocol::SaslSsl && key == CLIENT_AUTH;
            let find = |key: &str| match is_own_only(key) {
                true => self.of_one_listener(name, key),
                false => self.of_listener(name, key),
            };
            let read = self.read_security(&find, |find| ListenerSecurity::read(protocol, find));
            read.and_then(|security| self.with_own_logins(name, security))
        };
        let settings = ListenerSettings {
            is_broker: roles.iter().any(|role| role == "broker"),
            listeners: self.get(keys::LISTENERS),
            advertised: self.get(keys::ADVERTISED_LISTENERS).unwrap_or_default(),
            protocols: items(&self.get(protocols)).map(str::to_owned).collect(),
            are_protocols_set: self.explicit.contains_key(protocols.name),
            controllers: listener_names.clone(),
            inter_broker: self.explicit.get(name).or_else(|| self.explicit.get(protocol)).cloned(),
        };
        let mut listeners = read_listeners(&settings, &secure)?;
        let settings = QuorumSettings {
            node_id,
            roles,
            listener_names,
            voters: self.get(keys::CONTROLLER_QUORUM_VOTERS),
            bootstrap_servers: self.get(keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS),
            joins: self.get(keys::CONTROLLER_QUORUM_AUTO_JOIN_ENABLE),
            election_timeout: Duration::from_millis(
                self.get(keys::CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS).unsigned_abs(),
            ),
            has_core_port: self.explicit.contains_key(keys::CORE_PORT.name),
        };
        let advertised = listeners.open.iter().filter_map(|listener| listener.advertised.as_ref());
        let own = listeners.open.iter().map(|listener| &listener.address).chain(advertised);
        let own: Vec<String> = own.chain(&listeners.controller_addresses).map(|own| own.host.clone()).collect();
        let is_own = |name: &str| own.iter().any(|host| host.eq_ignore_ascii_case(name));
        let quorum = read_quorum(&settings, &mut listeners, |name| host.is_called(name) || is_own(name))?;
        Ok((listeners, quorum))
    }

    /// Returns the text of a setting about TLS or SASL for a listener: its own, or the one for all, or the default.
    fn of_listener(&self, listener: &str, key: &str) -> Option<String> {
        let set = self.of_one_listener(listener, key).or_else(|| self.explicit.get(key).cloned());
        set.or_else(|| security_default(key).map(str::to_owned))
    }

    /// Returns the text of a setting that was set for one listener only.
    fn of_one_listener(&self, listener: &str, key: &str) -> Option<String> {
        self.explicit.get(&format!("listener.name.{}.{key}", listener.to_lowercase())).cloned()
    }

    /// Leaves out users of PLAIN that are not in a setting of their listener, as Kafka does. `sasl.jaas.config` for all
    /// listeners is the node's own login: who is named there as well must not get in everywhere.
    ///
    /// # Errors
    /// Only that setting asks to believe access tokens without a signature.
    fn with_own_logins(
        &self,
        listener: &str,
        mut security: ListenerSecurity,
    ) -> Result<ListenerSecurity, SettingError> {
        let has_own = |login| [login, LOGIN].into_iter().any(|key| self.of_one_listener(listener, key).is_some());
        if let Some(sasl) = security.sasl.as_mut() {
            if !has_own(PLAIN_LOGIN) {
                sasl.plain_users.clear();
            }
            let is_believed = matches!(sasl.access_tokens, Some(TokenCheck::Unsecured(_)));
            let is_chosen = TOKEN_HANDLERS.into_iter().any(|key| self.of_listener(listener, key).is_some());
            if is_believed && !is_chosen && !has_own(TOKEN_LOGIN) {
                let key = keys::SASL_OAUTHBEARER_JWKS_ENDPOINT_URL.name.to_owned();
                let own = format!("listener.name.{}.{TOKEN_LOGIN}", listener.to_lowercase());
                let expected = format!("expected a URL: unsecuredValidator… options take effect only in {own}");
                return Err(SettingError { key, expected });
            }
        }
        Ok(security)
    }

    /// Reads settings about TLS or SASL with `read`, which looks them up.
    ///
    /// # Errors
    /// The error of `read`, or a variable without a value.
    fn read_security<T>(
        &self,
        find: Find<'_>,
        read: impl FnOnce(Find<'_>) -> Result<T, SettingError>,
    ) -> Result<T, SettingError> {
        let missing = Cell::new(None);
        let find_value = |key: &str| -> Option<String> {
            let text = find(key)?;
            if let Some(error) = self.without_value(key, &text) {
                missing.set(Some(error));
            }
            Some(text)
        };
        let found = read(&find_value);
        match missing.take() {
            Some(error) => Err(error),
            None => found,
        }
    }

    /// Returns the error about a text with a variable that has no value; `None` if there is none.
    fn without_value(&self, key: &str, text: &str) -> Option<SettingError> {
        let expected = why_unresolved(text, self.explicit.get(keys::CONFIG_PROVIDERS.name).map_or("", String::as_str))?;
        Some(SettingError { key: key.to_owned(), expected })
    }

    /// Checks that the secrets of the object store and of telemetry have values. The others are checked where they are used.
    fn check_secrets(&self) -> Result<(), ConfigError> {
        let secrets = [
            keys::REMOTE_STORAGE_SECRET_ACCESS_KEY,
            keys::REMOTE_STORAGE_SESSION_TOKEN,
            keys::TELEMETRY_OTLP_AUTHORIZATION,
        ];
        let error = secrets.into_iter().find_map(|key| self.without_value(key.name, self.explicit.get(key.name)?));
        error.map_or(Ok(()), |error| Err(error.into()))
    }

    /// Checks that the key of delegation tokens has a value. Clients can ask for tokens wherever they authenticate, also
    /// by a certificate.
    fn check_token_key<'a>(&self, mut listeners: impl Iterator<Item = &'a Listener>) -> Result<(), ConfigError> {
        let key = keys::DELEGATION_TOKEN_SECRET_KEY.name;
        let error = self.explicit.get(key).and_then(|text| self.without_value(key, text));
        match error.filter(|_| listeners.any(|listener| listener.security != ListenerSecurity::default())) {
            Some(error) => Err(error.into()),
            None => Ok(()),
        }
    }

    /// Returns how this node connects to other brokers: they have the same listener for that.
    fn to_brokers(&self, listeners: &Listeners, quorum: &QuorumConfig) -> Result<ClientSecurity, ConfigError> {
        if !quorum.is_broker && self.get(keys::AUDIT_ENABLE) {
            // A dedicated controller has no such listener, and connects to brokers only to write its audit events.
            return match self.get(keys::INTER_BROKER_LISTENER_NAME) {
                Some(name) => self.to_listener(&name, keys::SASL_MECHANISM_INTER_BROKER_PROTOCOL.name),
                None => self.to_controllers(quorum),
            };
        }
        let registered = listeners.open.get(listeners.registered.0).filter(|_| !quorum.is_alone());
        let Some(listener) = registered else { return Ok(ClientSecurity::default()) };
        let find: Find<'_> = &|key| self.of_listener(&listener.name, key);
        let (protocol, mechanism) = (listener.security.protocol, keys::SASL_MECHANISM_INTER_BROKER_PROTOCOL.name);
        Ok(self.read_security(find, |find| ClientSecurity::read(protocol, mechanism, find))?)
    }

    /// Returns how this node connects to controllers: they have the first listener in `controller.listener.names`.
    fn to_controllers(&self, quorum: &QuorumConfig) -> Result<ClientSecurity, ConfigError> {
        let names = self.get(keys::CONTROLLER_LISTENER_NAMES);
        let Some(name) = names.first().filter(|_| !quorum.is_alone()) else { return Ok(ClientSecurity::default()) };
        self.to_listener(name, keys::SASL_MECHANISM_CONTROLLER_PROTOCOL.name)
    }

    /// Returns how this node connects to the listener of other nodes with this name. `mechanism` is the key of its SASL mechanism.
    fn to_listener(&self, name: &str, mechanism: &'static str) -> Result<ClientSecurity, ConfigError> {
        let protocols = self.get(keys::LISTENER_SECURITY_PROTOCOL_MAP);
        let mut protocols = items(&protocols).filter_map(|item| item.split_once(':'));
        let protocol = protocols.find(|(listener, _)| listener.trim().eq_ignore_ascii_case(name));
        let protocol = protocol.and_then(|(_, protocol)| SecurityProtocol::parse(protocol)).unwrap_or_default();
        let find: Find<'_> = &|key| self.of_listener(name, key);
        Ok(self.read_security(find, |find| ClientSecurity::read(protocol, mechanism, find))?)
    }

    fn metrics_listener(&self) -> Result<Option<Endpoint>, ConfigError> {
        crate::metrics_access::check_token(self.explicit.get(crate::METRICS_TOKEN).map_or("", String::as_str))?;
        let key = keys::METRICS_LISTENER;
        let text = self.get(key);
        if text.is_empty() {
            return Ok(None);
        }
        let parsed = Endpoint::parse(&text);
        let expected = "expected host:port, with a port from 0 to 65535".to_owned();
        let invalid = ConfigError::Invalid { key: key.name.to_owned(), value: text.clone(), expected };
        parsed.map(Some).ok_or(invalid)
    }

    fn http_listener(&self, listeners: &Listeners) -> Result<Option<HttpListener>, ConfigError> {
        let text = self.get(keys::HTTP_LISTENER);
        let Some((address, is_encrypted)) = http_listener::parse(&text)? else { return Ok(None) };
        // Browsers seldom have certificates, so the setting for all listeners does not ask for them.
        let find: Find<'_> = &|key| match key {
            CLIENT_AUTH => self.of_one_listener(http_listener::NAME, key),
            _ => self.of_listener(http_listener::NAME, key),
        };
        let tls = if is_encrypted { Some(self.read_security(find, read_certificate)?) } else { None };
        let has_authorizer = authorizer(self.explicit)?.is_some();
        let own = ListenerSecurity { tls, ..ListenerSecurity::default() };
        let default = |key: &str| broker_row(key)?.default.map(str::to_owned);
        let read_oidc = |find: Find<'_>| OidcSettings::read(find, self.explicit.contains_key(crate::AUTHORIZER_KEY));
        let oidc = self.read_security(&|key| self.explicit.get(key).cloned().or_else(|| default(key)), read_oidc)?;
        let needs_login = has_authorizer
            || oidc.is_some()
            || listeners.open.iter().map(|listener| &listener.security).chain([&own]).any(knows_clients);
        let inter_broker = [keys::INTER_BROKER_LISTENER_NAME.name, keys::SECURITY_INTER_BROKER_PROTOCOL.name];
        let inter_broker = inter_broker.into_iter().find_map(|key| self.explicit.get(key));
        let named = self.get(keys::HTTP_PLAIN_LISTENERS);
        Ok(Some(HttpListener {
            address,
            tls: own.tls,
            needs_login,
            trusted_proxies: http_listener::trusted_proxies(&self.get(keys::HTTP_TRUSTED_PROXIES))?,
            allowed_hosts: self.get(keys::HTTP_ALLOWED_HOSTS),
            plain_listeners: http_listener::plain_listeners(&named, &listeners.open, inter_broker)?,
            oidc: oidc.map(Box::new),
        }))
    }

    fn cores(&self) -> Result<CoreChoice, ConfigError> {
        let text = self.get(keys::CORES);
        let invalid = || ConfigError::Invalid {
            key: keys::CORES.name.to_owned(),
            value: text.clone(),
            expected: "expected all, a count of at least 1, or a list such as 0,2,4-7".to_owned(),
        };
        if text == "all" {
            return Ok(CoreChoice::All);
        }
        if !text.contains([',', '-']) {
            let count = text.parse().ok().filter(|n| *n > 0);
            return count.map(CoreChoice::Count).ok_or_else(invalid);
        }
        let range = |item: &str| {
            let (first, last) = item.split_once('-').unwrap_or((item, item));
            let (first, last) = (first.trim().parse::<u16>().ok()?, last.trim().parse::<u16>().ok()?);
            (first <= last).then(|| usize::from(first)..=usize::from(last))
        };
        let ranges: Vec<_> = items(&text).map(range).collect::<Option<_>>().ok_or_else(invalid)?;
        let cores: Vec<usize> = ranges.into_iter().flatten().collect();
        let twice = cores.iter().copied().gather::<std::collections::BTreeSet<usize>>().len() < cores.len();
        if cores.is_empty() || twice { Err(invalid()) } else { Ok(CoreChoice::List(cores)) }
    }
}
