//! Explains the settings of a node that need not run: the effective value of each key, and where it comes from.

use super::describe::Source;
use super::key_definition::Kind;
use super::keys::BROKER_KEYS;
use super::topic::in_effect;
use super::unknown_key_checks::key_of_one;
use super::unsupported_kafka_keys::is_secret;
use super::value::HIDDEN;
use super::{BrokerConfig, keys};
use coreline_formats::cold::Gather;
use std::collections::BTreeMap;

/// Where a value comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// This line of the configuration file.
    File(usize),
    /// An environment variable.
    Variable,
    /// The command line.
    Override,
    /// The other brokers, when this one joined.
    Inherited,
    /// The metadata, for all brokers.
    Cluster,
    /// The metadata, for this broker.
    Broker,
    /// Another key.
    Synonym(&'static str),
    /// The key is not set.
    Default,
}

/// A setting that somebody has made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    /// The key.
    pub key: String,
    /// The value.
    pub value: String,
    /// Where it was set.
    pub origin: Origin,
}

/// The effective value of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explained {
    /// The key.
    pub key: String,
    /// The value; `None` if the key is not set and has no default.
    pub value: Option<String>,
    /// Where the value comes from.
    pub origin: Origin,
    /// Why the setting has no effect; `None` if it has one.
    pub without_effect: Option<String>,
}

/// Returns the effective value of every key of a broker, then the other settings. `settings` are those from which `config`
/// was read, and after them those of the metadata. Of two for one key, the later one counts. Secrets are hidden.
pub fn explain(config: &BrokerConfig, settings: &[Setting]) -> Vec<Explained> {
    let last: BTreeMap<&str, &Setting> = settings.iter().map(|setting| (setting.key.as_str(), setting)).gather();
    let without_effect =
        |key: &str| config.unused.iter().find(|unused| unused.key == key).map(|unused| unused.why.clone());
    let find = |source: Source, name: &str| {
        let is_at = |setting: &&&Setting| match setting.origin {
            Origin::Broker => source == Source::DynamicBroker,
            Origin::Cluster => source == Source::DynamicDefaultBroker,
            _ => false,
        };
        let stored = last.get(name).filter(is_at).map(|setting| setting.value.as_str());
        stored.or_else(|| config.explicit(name).filter(|_| source == Source::StaticBroker))
    };
    let obeyed = BROKER_KEYS.iter().map(|d| {
        let sources = [Source::DynamicBroker, Source::DynamicDefaultBroker, Source::StaticBroker];
        let own = sources.into_iter().find_map(|source| find(source, d.name));
        let (value, origin) = match (in_effect(d.name, find), own, last.get(d.name)) {
            (Some(other), ..) => (Some(other.value), Origin::Synonym(other.key)),
            (None, Some(value), Some(setting)) => (Some(value.to_owned()), setting.origin),
            _ => match by_synonym(config, d.name) {
                Some((synonym, value)) => (Some(value), Origin::Synonym(synonym)),
                None => (d.default.map(str::to_owned), Origin::Default),
            },
        };
        let value = value.map(|value| if d.kind == Kind::Password { HIDDEN.to_owned() } else { value });
        Explained { key: d.name.to_owned(), value, origin, without_effect: without_effect(d.name) }
    });
    let is_listed = |key: &str| BROKER_KEYS.iter().any(|d| d.name == key);
    let others = last.values().filter(|setting| !is_listed(&setting.key)).map(|setting| {
        let Setting { key, value, origin } = setting;
        let is_hidden = key_of_one(key).map_or_else(|| is_secret(key), |d| d.kind == Kind::Password);
        let shown = if is_hidden { HIDDEN.to_owned() } else { value.trim().to_owned() };
        Explained { key: key.clone(), value: Some(shown), origin: *origin, without_effect: without_effect(key) }
    });
    obeyed.chain(others).collect()
}

/// Returns the value of a key that is not set, if another key gives it, and that key.
fn by_synonym(config: &BrokerConfig, key: &str) -> Option<(&'static str, String)> {
    match key {
        "node.id" => config.explicit(keys::BROKER_ID.name).map(|id| ("broker.id", id.to_owned())),
        "broker.id" => Some(("node.id", config.node_id.to_string())),
        "log.dirs" => config.explicit(keys::LOG_DIR.name).map(|dir| ("log.dir", dir.to_owned())),
        "log.dir" => Some(("log.dirs", config.log_dirs()[0].display().to_string())),
        "advertised.listeners" => {
            let told = config.listeners.iter().chain(&config.quorum.listener).map(|listener| {
                format!("{}://{}", listener.name, config.advertised_at(listener, listener.address.port))
            });
            Some(("listeners", told.collect::<Vec<_>>().join(",")))
        }
        "inter.broker.listener.name" => {
            // A controller alone has no listener for other brokers.
            config.listeners.get(config.registered_listener.0).map(|listener| ("listeners", listener.name.clone()))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_value_has_an_origin() {
        let setting = |key: &str, value: &str, origin| Setting { key: key.to_owned(), value: value.to_owned(), origin };
        let settings = [
            setting("num.partitions", "3", Origin::File(1)),
            setting("broker.id", "7", Origin::File(2)),
            setting("log.retention.hours", "2", Origin::File(3)),
            setting("num.io.threads", "8", Origin::File(4)),
            setting("ssl.keystore.password", "secret", Origin::File(5)),
            setting("confluent.license", "secret", Origin::File(6)),
            setting("listener.name.x.plain.sasl.jaas.config", "secret", Origin::File(7)),
            setting("config.providers.env.class", "C", Origin::File(8)),
            setting("authorizer.class.name", "", Origin::File(9)),
            setting("num.partitions", "4", Origin::Override),
        ];
        let pairs = settings.iter().map(|s| (s.key.clone(), s.value.clone()));
        let config = BrokerConfig::from_settings(pairs).expect("valid");
        let all = explain(&config, &settings);
        let of = |key: &str| {
            let found = all.iter().find(|e| e.key == key).expect(key);
            (found.value.as_deref().unwrap_or("none"), found.origin, found.without_effect.is_some())
        };
        let table = [
            ("num.partitions", ("4", Origin::Override, false)),
            ("node.id", ("7", Origin::Synonym("broker.id"), false)),
            ("broker.id", ("7", Origin::File(2), false)),
            ("log.retention.hours", ("2", Origin::File(3), false)),
            ("log.retention.ms", ("7200000", Origin::Synonym("log.retention.hours"), false)),
            ("log.roll.ms", ("604800000", Origin::Synonym("log.roll.hours"), false)),
            ("log.dir", ("./data", Origin::Synonym("log.dirs"), false)),
            ("advertised.listeners", ("PLAINTEXT://127.0.0.1:9092", Origin::Synonym("listeners"), false)),
            ("message.max.bytes", ("1048588", Origin::Default, false)),
            ("broker.rack", ("none", Origin::Default, false)),
            ("num.io.threads", ("8", Origin::File(4), true)),
            ("ssl.keystore.password", (HIDDEN, Origin::File(5), true)),
            ("confluent.license", (HIDDEN, Origin::File(6), true)),
            ("listener.name.x.plain.sasl.jaas.config", (HIDDEN, Origin::File(7), true)),
            ("config.providers.env.class", ("C", Origin::File(8), false)),
            ("authorizer.class.name", ("", Origin::File(9), false)),
        ];
        for (key, expected) in table {
            assert_eq!(of(key), expected, "{key}");
        }
        assert_eq!(all.len(), BROKER_KEYS.len() + 4);
    }

    #[test]
    fn a_controller_has_only_the_listener_for_other_nodes() {
        let settings = [
            ("process.roles", "controller"),
            ("listeners", "C://c:9093"),
            ("controller.listener.names", "C"),
            ("controller.quorum.bootstrap.servers", "a:9093"),
        ];
        let settings = settings.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let all = explain(&BrokerConfig::from_settings(settings).expect("valid"), &[]);
        let of = |key: &str| all.iter().find(|e| e.key == key).and_then(|e| e.value.as_deref());
        assert_eq!((of("advertised.listeners"), of("inter.broker.listener.name")), (Some("C://c:9093"), None));
    }
}
