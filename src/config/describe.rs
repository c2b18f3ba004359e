//! Describes the settings of topics and brokers for DescribeConfigs: values, their sources and synonyms.

use super::BrokerConfig;
use super::find_key::{broker_row, named_key};
use super::key_definition::{Definition, Kind, TopicDefinition};
use super::keys::BROKER_KEYS;
use super::keys::topic::TOPIC_KEYS;
use super::topic::{effective, sources};
use super::unsupported_kafka_keys;
use coreline_formats::cold::Gather;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// The source of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Set for the topic.
    Topic,
    /// Set at run time for this broker.
    DynamicBroker,
    /// Set at run time for all brokers.
    DynamicDefaultBroker,
    /// Set at start, in the file or on the command line.
    StaticBroker,
    /// Not set anywhere.
    Default,
    /// Set for the group.
    Group,
    /// Set on the subscription to client metrics.
    ClientMetrics,
}

impl Source {
    /// Returns the source's number in DescribeConfigs.
    pub const fn wire(self) -> i8 {
        match self {
            Self::Topic => 1,
            Self::DynamicBroker => 2,
            Self::DynamicDefaultBroker => 3,
            Self::StaticBroker => 4,
            Self::Default => 5,
            Self::ClientMetrics => 7,
            Self::Group => 8,
        }
    }
}

/// Broker settings that were changed at run time.
#[derive(Clone, Copy, Debug, Default)]
pub struct DynamicValues<'a> {
    /// Values for this broker.
    pub broker: Option<&'a BTreeMap<String, String>>,
    /// Values for all brokers.
    pub default: Option<&'a BTreeMap<String, String>>,
}

impl<'a> DynamicValues<'a> {
    /// Returns the text of a key for this broker, or else for all brokers.
    pub(super) fn get(self, key: &str) -> Option<&'a str> {
        [self.broker, self.default].into_iter().flatten().find_map(|values| values.get(key)).map(String::as_str)
    }
}

/// A value for a key from one source. The first synonym of a key is the effective value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Synonym {
    /// The key's name at the source.
    pub name: String,
    /// The value at the source.
    pub value: Option<String>,
    /// The source.
    pub source: Source,
}

/// The description of one key in DescribeConfigs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Described {
    /// The key.
    pub name: Cow<'static, str>,
    /// The effective value; `None` if it is not set and has no default.
    pub value: Option<String>,
    /// The source of the effective value.
    pub source: Source,
    /// True if the key cannot change while the broker runs.
    pub read_only: bool,
    /// The key's type.
    pub kind: Kind,
    /// The key's description.
    pub doc: &'static str,
    /// The values from all sources, in order of precedence.
    pub synonyms: Vec<Synonym>,
}

/// Describes all keys of a topic.
pub fn describe_topic(
    broker: &BrokerConfig,
    dynamic: DynamicValues<'_>,
    own: &BTreeMap<String, String>,
) -> Vec<Described> {
    let entry = |t: &'static TopicDefinition| {
        let found = sources(t, broker, dynamic, own);
        let source = found.first().map_or(Source::Default, |(source, ..)| *source);
        let mut synonyms: Vec<Synonym> = found
            .into_iter()
            .map(|(source, name, value, _)| Synonym { name: name.to_owned(), value: Some(value), source })
            .collect();
        // As in Kafka, the list ends with the default of the broker's key. If only a key of lower precedence has a default,
        // it is listed only after values of the broker.
        let with_default = t.synonyms.iter().position(|(n, _)| default_of(n).is_some());
        let of_broker = synonyms.iter().any(|s| s.source != Source::Topic);
        if let Some((name, _)) = with_default.filter(|i| *i == 0 || of_broker).map(|i| &t.synonyms[i]) {
            let value = default_of(name).map(str::to_owned);
            synonyms.push(Synonym { name: (*name).to_owned(), value, source: Source::Default });
        }
        Described {
            name: t.key.name.into(),
            value: Some(effective(t, broker, dynamic, own)),
            source,
            read_only: false,
            kind: t.key.kind,
            doc: t.key.doc,
            synonyms,
        }
    };
    TOPIC_KEYS.iter().map(entry).collect()
}

fn default_of(name: &str) -> Option<&'static str> {
    broker_row(name)?.default
}

/// Returns the text that a key was set to at the start. Some keys have an older name, which may have been used instead.
fn set_at_start<'a>(broker: &'a BrokerConfig, name: &str) -> Option<&'a str> {
    let other = match name {
        "node.id" => Some("broker.id"),
        "broker.id" => Some("node.id"),
        "log.dirs" => Some("log.dir"),
        _ => None,
    };
    broker.explicit(name).or_else(|| broker.explicit(other?))
}

/// Describes all keys that a broker obeys, and the others that were set at run time.
pub fn describe_broker(broker: &BrokerConfig, dynamic: DynamicValues<'_>) -> Vec<Described> {
    let entry = |name: Cow<'static, str>, d: &Definition| {
        let dynamic_of = |values: Option<&BTreeMap<String, String>>| values.and_then(|v| v.get(&*name)).cloned();
        let all = [
            (Source::DynamicBroker, dynamic_of(dynamic.broker)),
            (Source::DynamicDefaultBroker, dynamic_of(dynamic.default)),
            (Source::StaticBroker, set_at_start(broker, &name).map(str::to_owned)),
            (Source::Default, d.default.map(str::to_owned)),
        ];
        // As in Kafka, secrets have no value.
        let shown = |value: Option<String>| value.filter(|_| d.kind != Kind::Password);
        let synonyms: Vec<Synonym> = all
            .into_iter()
            .filter(|(_, value)| value.is_some())
            .map(|(source, value)| Synonym { name: name.to_string(), value: shown(value), source })
            .collect();
        Described {
            name,
            value: synonyms.first().and_then(|s| s.value.clone()),
            source: synonyms.first().map_or(Source::Default, |s| s.source),
            read_only: !d.dynamic,
            kind: d.kind,
            doc: d.doc,
            synonyms,
        }
    };
    let is_set = |name: &&str| [dynamic.broker, dynamic.default].iter().flatten().any(|set| set.contains_key(*name));
    let unread = unsupported_kafka_keys::names().filter(is_set).map(|name| {
        let doc = "Accepted, but has no effect in Coreline.";
        entry(name.into(), &Definition::new(name, Kind::String).with_doc(doc).dynamic())
    });
    let set: BTreeSet<&String> =
        [dynamic.broker, dynamic.default].into_iter().flatten().flat_map(BTreeMap::keys).gather();
    let named = set.into_iter().filter_map(|name| {
        Some(entry(name.clone().into(), &Definition { dynamic: true, default: None, ..*named_key(name)? }))
    });
    BROKER_KEYS.iter().map(|d| entry(d.name.into(), d)).chain(unread).chain(named).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::map;

    #[test]
    fn synonyms_of_a_topic_key_are_in_order_of_precedence() {
        let broker = BrokerConfig::of(&[("log.segment.bytes", "2097152")]);
        let own = map(&[("segment.bytes", "3145728")]);
        let all = describe_topic(&broker, DynamicValues::default(), &own);
        let entry = all.iter().find(|d| d.name == "segment.bytes").expect("there");
        assert_eq!((entry.value.as_deref(), entry.source), (Some("3145728"), Source::Topic));
        let names: Vec<_> = entry.synonyms.iter().map(|s| (s.name.as_str(), s.source)).collect();
        let expected = [
            ("segment.bytes", Source::Topic),
            ("log.segment.bytes", Source::StaticBroker),
            ("log.segment.bytes", Source::Default),
        ];
        assert_eq!(names, expected);
        let entry = all.iter().find(|d| d.name == "segment.ms").expect("there");
        assert_eq!((entry.value.as_deref(), entry.source), (Some("604800000"), Source::Default));
        assert_eq!(entry.synonyms, [], "log.roll.ms has no default");
    }

    #[test]
    fn keys_that_were_set_by_their_older_names_have_their_values() {
        let described = |settings: &[(&str, &str)], key: &str| {
            let all = describe_broker(&BrokerConfig::of(settings), DynamicValues::default());
            let entry = all.into_iter().find(|d| d.name == key).expect("there");
            (entry.value, entry.source)
        };
        let set = |value: &str| (Some(value.to_owned()), Source::StaticBroker);
        assert_eq!(described(&[("broker.id", "7")], "node.id"), set("7"));
        assert_eq!(described(&[("node.id", "7")], "broker.id"), set("7"), "as in Kafka, for older tools");
        assert_eq!(described(&[("log.dir", "/old")], "log.dirs"), set("/old"));
        assert_eq!(described(&[("log.dir", "/old"), ("log.dirs", "/new")], "log.dirs"), set("/new"));
    }

    #[test]
    fn secrets_have_a_source_and_no_value() {
        let broker = BrokerConfig::of(&[("ssl.key.password", "x")]);
        let all = describe_broker(&broker, DynamicValues::default());
        let entry = all.iter().find(|d| d.name == "ssl.key.password").expect("there");
        assert_eq!((&entry.value, entry.source, &entry.synonyms[0].value), (&None, Source::StaticBroker, &None));
        assert!(!format!("{broker:?}").contains("\"x\""), "{broker:?}");
    }

    #[test]
    fn broker_keys_tell_whether_they_can_change_at_run_time() {
        let dynamic = map(&[("message.max.bytes", "5")]);
        let all = describe_broker(&BrokerConfig::default(), DynamicValues { broker: Some(&dynamic), default: None });
        let entry = all.iter().find(|d| d.name == "message.max.bytes").expect("there");
        assert_eq!((entry.value.as_deref(), entry.source, entry.read_only), (Some("5"), Source::DynamicBroker, false));
        let entry = all.iter().find(|d| d.name == "node.id").expect("there");
        assert_eq!((entry.source, entry.read_only), (Source::Default, true));
        let entry = all.iter().find(|d| d.name == "log.roll.ms").expect("there");
        assert_eq!(entry.value, None);
    }
}
