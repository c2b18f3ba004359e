//! Decides what becomes of each setting that a node is started with: it is obeyed, accepted without effect, or refused.
//!
//! Kafka ignores keys that it does not know, and passes them on to its plugins. Here an unknown key is an error, because it
//! is most likely misspelled; but what a plugin may read is accepted, so that the file of a running Kafka can be used.

use super::acls::acl_key_of_listener;
use super::config_providers::PROVIDERS;
use super::connection_settings::listener_limit;
use super::find_key::{broker_row, nearest, unknown};
use super::key_definition::{Definition, Kind};
use super::keys::topic::TOPIC_KEYS;
use super::security_keys::security_key;
use super::unsupported_kafka_keys::{
    OF_IMAGES, OF_PLUGINS, RefusedKey, key_of_listener, refused_key, why_without_effect,
};
use super::value::{ConfigError, parse_value};
use coreline_formats::cold::Gather;
use std::collections::{BTreeMap, BTreeSet};

/// A misspelled key differs from the right one by at most this many characters.
const TYPING_ERRORS_MAX: usize = 2;

/// A setting that was accepted and has no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unused {
    /// The key.
    pub key: String,
    /// Why it has no effect.
    pub why: String,
}

/// What becomes of a valid setting.
#[derive(Clone, Copy, Debug)]
enum Recognized {
    /// The broker obeys it.
    Obeyed(&'static Definition),
    /// The broker does what the setting says, without reading it.
    Anyway,
    /// It has no effect, for this reason.
    Unused(&'static str),
    /// It is the setting of a topic, which has no effect at a broker. The broker has another key for the default.
    OfTopics(Option<&'static str>),
}

impl Recognized {
    /// Returns the note about a setting without effect.
    fn unused(self, key: &str) -> Option<Unused> {
        let why = match self {
            Self::Obeyed(_) | Self::Anyway => return None,
            Self::Unused(why) => why.to_owned(),
            Self::OfTopics(Some(default)) => format!("it is a topic setting; {default} sets the default for topics"),
            Self::OfTopics(None) => "it is a topic setting".to_owned(),
        };
        Some(Unused { key: key.to_owned(), why })
    }
}

/// The settings of a node, sorted by what becomes of them.
#[derive(Debug, Default)]
pub(super) struct Recognition {
    /// The text of each key that the broker obeys.
    pub(super) obeyed: BTreeMap<String, String>,
    /// The others that are accepted, in their order.
    pub(super) unused: Vec<Unused>,
    /// What is wrong with the rest, in their order.
    pub(super) errors: Vec<ConfigError>,
}

/// Recognizes all settings and checks their values. Of several values for a key the last one counts.
pub(super) fn recognize_all(settings: &[(String, String)]) -> Recognition {
    let last: BTreeMap<String, String> = settings.iter().cloned().gather();
    let has_plugins = names_plugin(&last);
    let (mut found, mut seen) = (Recognition::default(), BTreeSet::new());
    for key in settings.iter().map(|(key, _)| key).filter(|key| seen.insert(*key)) {
        let text = last[key].trim();
        let checked = recognize(key, text, has_plugins).and_then(|recognized| {
            if let Recognized::Obeyed(d) = recognized {
                parse_value(d.name, d.kind, d.rule, text)?;
            }
            Ok(recognized)
        });
        match checked {
            Ok(Recognized::Obeyed(_)) => drop(found.obeyed.insert(key.clone(), text.to_owned())),
            Ok(recognized) => found.unused.extend(recognized.unused(key)),
            Err(e) => found.errors.push(e),
        }
    }
    found
}

/// Returns the settings that are accepted and have no effect, whether the others are valid or not.
pub fn unused_settings(settings: &[(String, String)]) -> Vec<Unused> {
    recognize_all(settings).unused
}

/// Returns true if a configuration file could have this setting, although the broker does not read it.
pub(super) fn is_accepted_unread(key: &str, value: &str) -> bool {
    match recognize(key, value, false) {
        Ok(Recognized::Unused(_) | Recognized::OfTopics(_)) => true,
        // The settings of providers are read, but only at startup.
        Ok(Recognized::Anyway) => refused_key(key).is_some(),
        Ok(Recognized::Obeyed(_)) | Err(_) => false,
    }
}

/// Returns true if the value of a key decides about anything, so that variables in it must be replaced.
pub fn is_value_used(key: &str) -> bool {
    obeyed_key(key).is_some() || refused_key(key).is_some()
}

/// Returns true if the value of a key is a password or a private key. Certificates are none, although nobody is shown them.
pub fn is_password(key: &str) -> bool {
    obeyed_key(key).is_some_and(|d| d.kind == Kind::Password) && !key.contains("certificate")
}

/// Returns true if somebody who sets this key means a broker, whether the setting has an effect here or not.
pub(super) fn is_setting(key: &str) -> bool {
    match recognize(key, "", false) {
        Ok(Recognized::Unused(why)) => why != OF_IMAGES,
        Err(ConfigError::Unknown { .. }) => false,
        Ok(_) | Err(_) => true,
    }
}

/// Returns the definition of a key that the broker obeys.
pub(super) fn obeyed_key(key: &str) -> Option<&'static Definition> {
    broker_row(key).or_else(|| key_of_one(key))
}

/// Returns the definition of a key that only one listener has: `listener.name.NAME.KEY`.
pub(super) fn key_of_one(key: &str) -> Option<&'static Definition> {
    security_key(key).or_else(|| listener_limit(key)).or_else(|| acl_key_of_listener(key))
}

/// Recognizes a setting by its key, and for some keys by its value. `has_plugins` is the result of [`names_plugin`].
///
/// # Errors
/// `Unknown` with the nearest known key, or `Refused`.
fn recognize(key: &str, value: &str, has_plugins: bool) -> Result<Recognized, ConfigError> {
    if let Some(definition) = obeyed_key(key) {
        return Ok(Recognized::Obeyed(definition));
    }
    if super::topic_policies::is_key(key) {
        let why = "a policy belongs to the cluster, not to the file of one node; set it with `coreline setting set`";
        return Err(ConfigError::Unsupported { key: key.to_owned(), why });
    }
    if let Some(RefusedKey { accepted, why, .. }) = refused_key(key) {
        return accept_only(accepted, key, value, why);
    }
    if let Some(of_listener) = key_of_listener(key) {
        return recognize_of_listener(key, of_listener);
    }
    if key.strip_prefix(PROVIDERS).is_some_and(|rest| rest.starts_with('.')) {
        // It describes a provider, whose variables are replaced already.
        return Ok(Recognized::Anyway);
    }
    if let Some(why) = why_without_effect(key) {
        return Ok(Recognized::Unused(why));
    }
    if let Some(topic) = TOPIC_KEYS.iter().find(|topic| topic.key.name == key) {
        return Ok(Recognized::OfTopics(topic.synonyms.first().map(|(name, _)| *name)));
    }
    if has_plugins && key.contains('.') && nearest(key, TYPING_ERRORS_MAX).is_none() {
        return Ok(Recognized::Unused(OF_PLUGINS));
    }
    Err(unknown(key))
}

/// Recognizes `listener.name.NAME.KEY` and `listener.name.NAME.MECHANISM.KEY`.
fn recognize_of_listener(key: &str, of_listener: &str) -> Result<Recognized, ConfigError> {
    let of_mechanism = of_listener.split_once('.').map_or("", |(_, rest)| rest);
    if let Some(why) = why_without_effect(of_listener).or_else(|| why_without_effect(of_mechanism)) {
        return Ok(Recognized::Unused(why));
    }
    let meant = [of_listener, of_mechanism].into_iter().find_map(|name| {
        let right = nearest(name, TYPING_ERRORS_MAX).filter(|right| *right != name)?;
        Some(key.strip_suffix(name)?.to_owned() + right)
    });
    match meant {
        Some(meant) => Err(ConfigError::Unknown { key: key.to_owned(), nearest: Some(meant) }),
        None => Ok(Recognized::Unused(OF_PLUGINS)),
    }
}

fn accept_only(accepted: &str, key: &str, value: &str, why: &'static str) -> Result<Recognized, ConfigError> {
    if value.trim().eq_ignore_ascii_case(accepted) {
        return Ok(Recognized::Anyway);
    }
    Err(ConfigError::Refused { key: key.to_owned(), value: value.trim().to_owned(), why })
}

/// Returns true if the settings name a class that does not come with Kafka: then keys that nobody knows are probably its
/// own.
fn names_plugin(settings: &BTreeMap<String, String>) -> bool {
    let names_class =
        |key: &str| key.ends_with(".class") || key.ends_with(".class.name") || key.ends_with(".reporters");
    let is_foreign = |class: &str| !class.trim().is_empty() && !class.trim().starts_with("org.apache.kafka.");
    settings.iter().any(|(key, value)| names_class(key) && value.split(',').any(is_foreign))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns `fine`, the reason why a setting has no effect, or the error.
    fn verdict(key: &str, value: &str, has_plugins: bool) -> String {
        match recognize(key, value, has_plugins) {
            Ok(recognized) => recognized.unused(key).map_or("fine".to_owned(), |unused| unused.why),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn settings_are_obeyed_accepted_or_refused() {
        let table = [
            ("num.partitions", "3", "fine"),
            ("num.io.threads", "8", "each core runs one thread, and coreline.cores sets the number of cores"),
            ("zookeeper.connect", "localhost:2181", "it was removed in Kafka 4 or earlier"),
            ("offsets.commit.required.acks", "-1", "it was removed in Kafka 4 or earlier"),
            ("ssl.keystore.location", "/x", "fine"),
            ("sasl.kerberos.service.name", "x", "fine"),
            ("listener.name.external.gssapi.sasl.jaas.config", "x", "fine"),
            ("sasl.oauthbearer.scope", "x", "fine"),
            ("confluent.license.topic.replication.factor", "1", OF_PLUGINS),
            ("retention.ms", "5", "it is a topic setting; log.retention.ms sets the default for topics"),
            ("remote.storage.enable", "false", "it is a topic setting"),
            ("authorizer.class.name", " ", "fine"),
            ("listener.name.external.principal.builder.class", "x", "fine"),
            ("remote.log.storage.system.enable", "False", "fine"),
            ("max.connections.per.ip", "10", "fine"),
            ("listener.name.external.max.connections", "100", "fine"),
            ("listener.name.external.ssl.client.auth", "required", "fine"),
            ("listener.name.external.scram-sha-512.sasl.jaas.config", "x", "fine"),
            ("listener.name.external.oauthbearer.sasl.oauthbearer.scope", "x", "fine"),
            ("listener.name.external.acme.url", "x", OF_PLUGINS),
            ("num.partition", "3", "unknown configuration key \"num.partition\": did you mean \"num.partitions\"?"),
            ("num.io.thread", "3", "unknown configuration key \"num.io.thread\": did you mean \"num.io.threads\"?"),
            ("config.providers.env.class", "x", "fine"),
            ("acme.url", "x", "unknown configuration key \"acme.url\""),
            (
                "listener.name.external.ssl.keystore.locatoin",
                "x",
                "unknown configuration key \"listener.name.external.ssl.keystore.locatoin\": did you mean \
                 \"listener.name.external.ssl.keystore.location\"?",
            ),
        ];
        for (key, value, expected) in table {
            assert_eq!(verdict(key, value, false), expected, "{key}={value}");
        }
    }

    #[test]
    fn values_that_would_lose_something_are_refused_with_the_reason() {
        for (key, value, reason) in [
            ("log.cleaner.enable", "false", "always compacted"),
            ("client.quota.callback.class", "com.acme.Quotas", "those from the callback"),
        ] {
            let said = verdict(key, value, true);
            assert!(said.starts_with(&format!("{key}={value} is not supported")) && said.contains(reason), "{said}");
        }
    }

    #[test]
    fn keys_for_a_broker_are_known() {
        for key in
            ["num.partitions", "num.io.threads", "log.cleaner.enable", "jmx.port", "listener.name.a.ssl.protocol"]
        {
            assert!(is_setting(key), "{key}");
        }
        for key in ["heap.opts", "home", "num.partition", "listener.name.a.ssl.protocl"] {
            assert!(!is_setting(key), "{key}");
        }
    }

    #[test]
    fn unknown_keys_are_accepted_beside_a_plugin_unless_they_are_misspelled() {
        let plugin = |key: &str, value: &str| names_plugin(&BTreeMap::from([(key.to_owned(), value.to_owned())]));
        assert!(plugin("metric.reporters", "org.apache.kafka.common.metrics.JmxReporter, com.acme.Reporter"));
        assert!(plugin("principal.builder.class", "com.acme.Builder"));
        assert!(!plugin("metric.reporters", "org.apache.kafka.common.metrics.JmxReporter"));
        assert!(!plugin("authorizer.class.name", "") && !plugin("log.dirs", "x"));
        assert_eq!(verdict("acme.url", "x", true), OF_PLUGINS);
        assert!(verdict("log.segment.byte", "5", true).contains("did you mean \"log.segment.bytes\"?"));
        assert!(verdict("xyzzy", "5", true).contains("unknown"), "a plugin's keys have a prefix");
    }
}
