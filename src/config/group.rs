//! Settings of single groups: their keys, defaults, limits and effective values.

use super::all_broker_keys::BROKER_KEYS;
use super::broker::BrokerConfig;
use super::describe::{Described, Source, Synonym};
use super::key_definition::{Definition, Kind, Rule};
use super::membership_keys::{SessionSettings, StreamsSettings};
use super::value::{ConfigError, Value, parse_value};
use super::{membership_keys, share_keys};
use std::collections::BTreeMap;

/// Effective settings of one group; `None` where the broker's setting holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupConfig {
    /// `consumer.session.timeout.ms`.
    pub consumer_session_timeout_ms: Option<i32>,
    /// `consumer.heartbeat.interval.ms`.
    pub consumer_heartbeat_interval_ms: Option<i32>,
    /// `share.session.timeout.ms` and `share.heartbeat.interval.ms`.
    pub share: Option<SessionSettings>,
    /// `streams.*`.
    pub streams: Option<StreamsSettings>,
}

/// A key of a group. Unless it is changed with the methods below, a key `TYPE.PART` takes its default from the broker key
/// `group.TYPE.PART` and its limits from `group.TYPE.min.PART` and `group.TYPE.max.PART`, as far as these exist.
#[derive(Clone, Copy, Debug)]
pub(super) struct GroupDefinition {
    key: Definition,
    max: Option<&'static str>,
}

/// Defines a key of a group.
pub(super) const fn group_setting(
    name: &'static str,
    kind: Kind,
    default: &'static str,
    rule: Rule,
    doc: &'static str,
) -> GroupDefinition {
    GroupDefinition { key: Definition { name, kind, default: Some(default), rule, dynamic: true, doc }, max: None }
}

impl GroupDefinition {
    /// Names the broker key with the upper limit, where it does not follow the pattern.
    pub(super) const fn at_most(self, broker_key: &'static str) -> Self {
        Self { max: Some(broker_key), ..self }
    }

    /// Makes the key null unless a group sets it.
    pub(super) const fn without_default(self) -> Self {
        Self { key: Definition { default: None, ..self.key }, ..self }
    }

    /// Returns the broker key with the default (`infix` is empty) or a limit (`min.` or `max.`), if there is one.
    fn broker_key(&self, infix: &str) -> Option<&'static str> {
        if infix == "max." && self.max.is_some() {
            return self.max;
        }
        let (kind, part) = self.key.name.split_once('.')?;
        let name = format!("group.{kind}.{infix}{part}");
        BROKER_KEYS.iter().map(|key| key.name).find(|known| *known == name)
    }

    /// Returns the value of a group that has none of its own.
    fn default(&self, broker: &BrokerConfig) -> String {
        let set = self.broker_key("").and_then(|key| broker.explicit(key));
        set.or(self.key.default).unwrap_or_default().trim().to_owned()
    }

    fn parse(&self, text: &str) -> Option<Value> {
        parse_value(self.key.name, self.key.kind, self.key.rule, text).ok()
    }

    /// Returns the group's own value. An integer is clamped: the broker's limits may have changed since it was set.
    fn own(&self, broker: &BrokerConfig, own: &BTreeMap<String, String>) -> Option<Value> {
        let limit = |infix| self.broker_key(infix).map(|key| broker.integer(key));
        Some(match self.parse(own.get(self.key.name)?)? {
            Value::Integer(n) => {
                Value::Integer(n.max(limit("min.").unwrap_or(n)).min(limit("max.").unwrap_or(i64::MAX)))
            }
            other => other,
        })
    }
}

/// The description of `consumer.assignment.interval.ms` and `share.assignment.interval.ms`.
pub(super) const ASSIGNED_AT_ONCE: &str =
    "Accepted for compatibility, and has no effect: partitions are assigned as soon as the members change.";

const CONSUMER_KEYS: &[GroupDefinition] = &[
    group_setting(
        "consumer.heartbeat.interval.ms",
        Kind::Int,
        "5000",
        Rule::AtLeast(1),
        "The heartbeat interval of the members of this consumer group.",
    ),
    group_setting(
        "consumer.session.timeout.ms",
        Kind::Int,
        "45000",
        Rule::AtLeast(1),
        "The session timeout of this consumer group. A member that sends no heartbeat for this long is removed.",
    ),
    group_setting("consumer.assignment.interval.ms", Kind::Int, "1000", Rule::AtLeast(0), ASSIGNED_AT_ONCE),
];

/// The types of groups whose members send heartbeats.
const TYPES: [&str; 3] = ["consumer", "share", "streams"];

fn definitions() -> impl Iterator<Item = &'static GroupDefinition> {
    [CONSUMER_KEYS, membership_keys::GROUP_KEYS, share_keys::GROUP_KEYS].into_iter().flatten()
}

fn definition(name: &str) -> Option<&'static GroupDefinition> {
    definitions().find(|g| g.key.name == name)
}

/// Returns all keys of a group, each with the broker key that gives its default.
pub(super) fn group_keys() -> impl Iterator<Item = (&'static Definition, Option<&'static str>)> {
    definitions().map(|g| (&g.key, g.broker_key("")))
}

/// Returns the definition of a group's key.
///
/// # Errors
/// [`ConfigError::UnknownGroupKey`].
pub(super) fn group_key(name: &str) -> Result<&'static Definition, ConfigError> {
    definition(name).map(|g| &g.key).ok_or_else(|| ConfigError::UnknownGroupKey { key: name.to_owned() })
}

/// Returns the effective value of a key for a group with these settings of its own.
///
/// # Panics
/// If groups have no such key.
pub fn group_value(broker: &BrokerConfig, own: &BTreeMap<String, String>, name: &str) -> Value {
    let g = definition(name).expect("a key of groups");
    g.own(broker, own).or_else(|| g.parse(&g.default(broker))).expect("the broker's settings were checked at startup")
}

/// Returns a group's own value of an integer key, within the broker's limits.
pub(super) fn own_integer(broker: &BrokerConfig, own: &BTreeMap<String, String>, name: &str) -> Option<i32> {
    match definition(name)?.own(broker, own)? {
        Value::Integer(n) => i32::try_from(n).ok(),
        _ => None,
    }
}

/// Describes all keys of a group.
pub fn describe_group(broker: &BrokerConfig, own: &BTreeMap<String, String>) -> Vec<Described> {
    let entry = |g: &'static GroupDefinition| {
        let inherited = g.broker_key("");
        let values = [
            (Source::Group, g.key.name, own.get(g.key.name).map(String::as_str)),
            (Source::StaticBroker, inherited.unwrap_or_default(), inherited.and_then(|key| broker.explicit(key))),
            (Source::Default, inherited.unwrap_or(g.key.name), g.key.default),
        ];
        let synonym = |(source, name, value): (Source, &str, Option<&str>)| {
            Some(Synonym { name: name.to_owned(), value: Some(value?.to_owned()), source })
        };
        let synonyms: Vec<Synonym> = values.into_iter().filter_map(synonym).collect();
        Described {
            name: g.key.name.into(),
            value: synonyms.first().and_then(|first| first.value.clone()),
            source: synonyms.first().map_or(Source::Default, |first| first.source),
            read_only: false,
            kind: g.key.kind,
            doc: g.key.doc,
            synonyms,
        }
    };
    definitions().map(entry).collect()
}

/// Checks a group's own settings: each must be within the broker's limits, and the session timeout longer than the
/// heartbeat interval.
///
/// # Errors
/// The first invalid setting, in Kafka's words.
pub fn validate_group(broker: &BrokerConfig, own: &BTreeMap<String, String>) -> Result<(), ConfigError> {
    let conflict = |text: String| Err(ConfigError::Conflict(text));
    for g in definitions() {
        let Some(Value::Integer(value)) = own.get(g.key.name).and_then(|text| g.parse(text)) else { continue };
        if let Some(min) = g.broker_key("min.").filter(|min| value < broker.integer(min)) {
            return conflict(format!("{} must be greater than or equal to {min}", g.key.name));
        }
        if let Some(max) = g.broker_key("max.").filter(|max| value > broker.integer(max)) {
            return conflict(format!("{} must be less than or equal to {max}", g.key.name));
        }
    }
    for kind in TYPES {
        let keys = [format!("{kind}.session.timeout.ms"), format!("{kind}.heartbeat.interval.ms")];
        let value = |key: &String| definition(key).map(|_| group_value(broker, own, key));
        if let [Some(Value::Integer(session)), Some(Value::Integer(interval))] = keys.each_ref().map(value)
            && session <= interval
        {
            return conflict(format!("{} must be greater than {}", keys[0], keys[1]));
        }
    }
    share_keys::validate_group(broker, own)
}

/// Returns the settings with which a group overrides those of the broker.
pub fn resolve_group(broker: &BrokerConfig, own: &BTreeMap<String, String>) -> GroupConfig {
    let value = |name| own_integer(broker, own, name);
    let has = |prefix| own.keys().any(|key| key.starts_with(prefix));
    GroupConfig {
        share: has("share.").then(|| SessionSettings::resolve(broker, own, "share")),
        streams: has("streams.").then(|| StreamsSettings::resolve(broker, own)),
        consumer_session_timeout_ms: value("consumer.session.timeout.ms"),
        consumer_heartbeat_interval_ms: value("consumer.heartbeat.interval.ms"),
    }
}

/// Checks that the broker's settings for groups do not contradict each other, as Kafka does.
///
/// # Errors
/// The first contradiction.
pub(super) fn validate_broker(integer: &dyn Fn(&str) -> i64) -> Result<(), ConfigError> {
    let ordered = |less: Option<&str>, more: Option<&str>| match less.zip(more) {
        Some((less, more)) if integer(less) > integer(more) => {
            let (a, b) = (integer(less), integer(more));
            Err(ConfigError::Conflict(format!("{less} is {a} and {more} is {b}: the first must not exceed the second")))
        }
        _ => Ok(()),
    };
    ordered(Some("group.min.session.timeout.ms"), Some("group.max.session.timeout.ms"))?;
    for g in definitions() {
        ordered(g.broker_key("min."), g.broker_key(""))?;
        ordered(g.broker_key(""), g.broker_key("max."))?;
    }
    TYPES.iter().try_for_each(|kind| {
        let key = |part| definition(&format!("{kind}.{part}"))?.broker_key("");
        ordered(key("heartbeat.interval.ms"), key("session.timeout.ms"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::map;

    #[test]
    fn settings_outside_the_brokers_limits_are_refused() {
        let broker = BrokerConfig::default();
        let table = [
            (&[("consumer.session.timeout.ms", "60000")][..], None),
            (&[("consumer.session.timeout.ms", "44999")], Some("min.session.timeout.ms")),
            (&[("consumer.session.timeout.ms", "60001")], Some("max.session.timeout.ms")),
            (&[("consumer.heartbeat.interval.ms", "4999")], Some("min.heartbeat.interval.ms")),
            (&[("consumer.heartbeat.interval.ms", "15001")], Some("max.heartbeat.interval.ms")),
        ];
        for (own, wrong) in table {
            let judged = validate_group(&broker, &map(own)).map_err(|e| e.to_string());
            assert!(judged.as_ref().err().map(String::as_str).map_or(wrong.is_none(), |e| e.contains(wrong.expect(e))));
            assert_eq!(judged.is_ok(), wrong.is_none(), "{own:?}");
        }
        let wide =
            [("group.consumer.min.session.timeout.ms", "1"), ("group.consumer.max.heartbeat.interval.ms", "50000")];
        let broker = BrokerConfig::of(&wide);
        let own = map(&[("consumer.session.timeout.ms", "9000"), ("consumer.heartbeat.interval.ms", "9000")]);
        let error = validate_group(&broker, &own).expect_err("the session would end before the heartbeat").to_string();
        assert_eq!(error, "consumer.session.timeout.ms must be greater than consumer.heartbeat.interval.ms");
    }

    #[test]
    fn values_are_clamped_to_changed_limits() {
        let own = map(&[("consumer.session.timeout.ms", "60000")]);
        let broker = BrokerConfig::of(&[("group.consumer.max.session.timeout.ms", "50000")]);
        let resolved = resolve_group(&broker, &own);
        assert_eq!(resolved.consumer_session_timeout_ms, Some(50000));
        assert_eq!(resolved.consumer_heartbeat_interval_ms, None);
        assert_eq!(resolve_group(&BrokerConfig::default(), &own).consumer_session_timeout_ms, Some(60000));
    }

    #[test]
    fn a_described_value_is_the_groups_own_or_the_brokers() {
        let broker = BrokerConfig::of(&[("group.consumer.session.timeout.ms", "50000")]);
        let all = describe_group(&broker, &map(&[("consumer.heartbeat.interval.ms", "6000")]));
        let shown: Vec<_> = all.iter().map(|d| (&*d.name, d.value.as_deref(), d.source, d.synonyms.len())).collect();
        let expected = [
            ("consumer.heartbeat.interval.ms", Some("6000"), Source::Group, 2),
            ("consumer.session.timeout.ms", Some("50000"), Source::StaticBroker, 2),
        ];
        assert_eq!(shown[..2], expected);
    }

    #[test]
    fn contradicting_broker_settings_are_refused() {
        for wrong in [
            ("group.consumer.session.timeout.ms", "44999"),
            ("group.consumer.max.session.timeout.ms", "44999"),
            ("group.consumer.heartbeat.interval.ms", "15001"),
            ("group.max.session.timeout.ms", "5999"),
        ] {
            assert!(BrokerConfig::from_settings(map(&[wrong])).is_err(), "{wrong:?}");
        }
    }
}
