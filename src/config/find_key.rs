//! Finds the definition of a key by its name, or an error that helps to correct the name.

use super::key_definition::{Definition, KeyScope, TopicDefinition};
use super::keys::BROKER_KEYS;
use super::keys::topic::TOPIC_KEYS;
use super::unsupported_kafka_keys;
use super::value::ConfigError;
use strsim::levenshtein;

/// A longer name is not compared with known ones: no key is as long.
const NAME_LEN_MAX: usize = 200;

/// Returns the definition of a broker's key.
///
/// # Errors
/// `Unsupported` for a key that only Kafka obeys, otherwise `Unknown` with the nearest known key.
pub fn broker_key(name: &str) -> Result<&'static Definition, ConfigError> {
    let missing = || match unsupported_kafka_keys::why_not_obeyed(name) {
        Some(why) => ConfigError::Unsupported { key: name.to_owned(), why },
        None => unknown(name),
    };
    broker_row(name).ok_or_else(missing)
}

/// As [`broker_key`], without the search for a similar name.
pub(super) fn broker_row(name: &str) -> Option<&'static Definition> {
    BROKER_KEYS.iter().find(|d| d.name == name)
}

/// Returns true for a dynamic key that can be stored only for all brokers, and that AlterConfigs keeps.
pub fn is_only_for_all_brokers(name: &str) -> bool {
    broker_row(name).is_some_and(|key| key.is_only_for_all_brokers)
}

impl KeyScope {
    /// Returns the scope of a key of [`BROKER_KEYS`]; `None` for any other name.
    pub fn of(name: &str) -> Option<Self> {
        broker_row(name).map(|key| key.scope)
    }
}

/// Returns the definition of a dynamic key of brokers that contains a name: that of a listener, or of a policy.
pub(super) fn named_key(name: &str) -> Option<&'static Definition> {
    let of_store = super::dynamic_key_stores::listener_of(name).and_then(|_| super::security_keys::security_key(name));
    of_store.or_else(|| super::topic_policies::definition(name))
}

/// Returns the definition of a topic's key.
///
/// # Errors
/// `Unknown` with the nearest known key.
pub fn topic_key(name: &str) -> Result<&'static TopicDefinition, ConfigError> {
    let missing = || unknown_among(name, TOPIC_KEYS.iter().map(|d| d.key.name));
    TOPIC_KEYS.iter().find(|d| d.key.name == name).ok_or_else(missing)
}

/// Returns the error for a broker's key that does not exist.
pub(super) fn unknown(name: &str) -> ConfigError {
    unknown_among(name, broker_names())
}

fn unknown_among(name: &str, known: impl Iterator<Item = &'static str>) -> ConfigError {
    let similar = nearest_of(name, known, is_similar);
    ConfigError::Unknown { key: name.to_owned(), nearest: similar.map(str::to_owned) }
}

/// Returns the broker's key that differs least from `name`, if it differs by at most `changes` characters.
pub(super) fn nearest(name: &str, changes: usize) -> Option<&'static str> {
    nearest_of(name, broker_names(), |distance, _| distance <= changes)
}

/// Returns the names of all keys that a broker obeys or accepts.
fn broker_names() -> impl Iterator<Item = &'static str> {
    BROKER_KEYS.iter().map(|d| d.name).chain(unsupported_kafka_keys::names())
}

/// Returns true if somebody who wrote a name may have meant `known`, from which it differs by `distance` characters.
fn is_similar(distance: usize, known: &str) -> bool {
    distance <= 2 + known.len() / 4
}

fn nearest_of(
    name: &str,
    known: impl Iterator<Item = &'static str>,
    is_near: impl Fn(usize, &str) -> bool,
) -> Option<&'static str> {
    if name.len() > NAME_LEN_MAX {
        return None;
    }
    known.map(|k| (levenshtein(name, k), k)).min().filter(|(d, k)| is_near(*d, k)).map(|(_, k)| k)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Kind, parse_value};
    use coreline_security::roles;
    use std::collections::BTreeSet;

    #[test]
    fn defaults_are_valid_and_names_unique() {
        let topics = TOPIC_KEYS.iter().map(|t| &t.key);
        for table in [BROKER_KEYS.iter().collect::<Vec<_>>(), topics.collect()] {
            for (i, d) in table.iter().enumerate() {
                assert!(table[..i].iter().all(|other| other.name != d.name), "{} twice", d.name);
                if let Some(default) = d.default {
                    parse_value(d.name, d.kind, d.rule, default).expect("a valid default");
                }
            }
        }
        let mut seen = BTreeSet::new();
        assert_eq!(broker_names().find(|name| !seen.insert(*name)), None, "a key is in two tables");
        for t in TOPIC_KEYS {
            assert!(t.key.default.is_some() && !t.key.doc.is_empty(), "{} needs a default and a text", t.key.name);
            for (synonym, _) in t.synonyms {
                broker_key(synonym).expect("a synonym is a broker's key");
            }
        }
    }

    #[test]
    fn all_units_of_a_setting_have_one_scope() {
        for topic in TOPIC_KEYS {
            let same = |pair: &[(&str, i64)]| KeyScope::of(pair[0].0) == KeyScope::of(pair[1].0);
            assert!(topic.synonyms.windows(2).all(same), "{}", topic.key.name);
        }
    }

    #[test]
    fn the_api_neither_changes_security_nor_moves_the_store() {
        for key in BROKER_KEYS.iter().filter(|key| key.dynamic) {
            // These 2 need the permission that ACLs need.
            let is_security = key.scope == KeyScope::Security && !roles::SETTINGS.contains(&key.name);
            let is_of_store = key.name.starts_with("coreline.remote.storage.");
            assert!(!is_security && !is_of_store && key.kind != Kind::Password, "{}", key.name);
        }
        for key in BROKER_KEYS.iter().filter(|key| key.is_only_for_all_brokers) {
            assert!(key.dynamic && key.scope != KeyScope::Node, "{}", key.name);
        }
    }

    #[test]
    fn all_broker_keys_of_kafka_are_known() {
        let known: BTreeSet<&str> = broker_names().collect();
        let of_kafka = include_str!("testdata/kafka-4.4-broker-keys.txt");
        let missing: Vec<&str> = of_kafka.lines().filter(|name| !known.contains(name)).collect();
        assert_eq!(missing, Vec::<&str>::new());
        assert_eq!(of_kafka.lines().count(), 376);
    }

    #[test]
    fn errors_suggest_the_nearest_key() {
        let error = broker_key("log.segment.byte").expect_err("unknown").to_string();
        assert_eq!(error, "unknown configuration key \"log.segment.byte\": did you mean \"log.segment.bytes\"?");
        for (key, why) in [
            ("num.io.threads", "each core runs one thread, and coreline.cores sets the number of cores"),
            ("log.cleaner.enable", "topics with cleanup.policy=compact are always compacted"),
            ("zookeeper.connect", "it was removed in Kafka 4 or earlier"),
        ] {
            let error = broker_key(key).expect_err("unsupported").to_string();
            assert_eq!(error, format!("configuration key \"{key}\" is not supported: {why}"));
        }
        assert_eq!(broker_key("xyzzy").expect_err("unknown").to_string(), "unknown configuration key \"xyzzy\"");
        assert!(topic_key("local.retention.m").is_err());
        assert_eq!((nearest("num.io.thread", 2), nearest("num.io.thread", 0)), (Some("num.io.threads"), None));
        assert_eq!(nearest(&"log.dirs".repeat(1000), usize::MAX), None, "too long for any key");
    }
}
