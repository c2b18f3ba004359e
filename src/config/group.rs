//! Settings of single groups: their limits and effective values.

use super::broker::BrokerConfig;
use super::describe::{Described, Source, Synonym};
use super::key_definition::Definition;
use super::keys::group::{self, GROUP_KEYS};
use super::membership::{SessionSettings, StreamsSettings};
use super::typed_key::{FromText, GroupDefinition, GroupKey};
use super::value::{ConfigError, Value, parse_value};
use super::{keys, share_keys};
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

impl GroupDefinition {
    /// Returns the text that the broker has for groups without a value of their own.
    fn of_broker<'a>(&self, broker: &'a BrokerConfig) -> Option<&'a str> {
        broker.explicit(self.inherited?.name)
    }

    fn parse(&self, text: &str) -> Option<Value> {
        parse_value(self.key.name, self.key.kind, self.key.rule, text).ok()
    }

    /// Returns the group's own value. An integer is clamped: the broker's limits may have changed since it was set.
    fn own(&self, broker: &BrokerConfig, own: &BTreeMap<String, String>) -> Option<String> {
        let text = own.get(self.key.name)?;
        let Value::Integer(number) = self.parse(text)? else { return Some(text.clone()) };
        let min = self.min.map_or(i64::MIN, |key| broker.get(key));
        let max = self.max.map_or(i64::MAX, |key| broker.get(key));
        Some(number.max(min).min(max).to_string())
    }
}

/// The session timeout and the heartbeat interval of each type of group whose members send heartbeats.
const SESSIONS: [[GroupKey<i64>; 2]; 3] = [
    [group::CONSUMER_SESSION_TIMEOUT_MS, group::CONSUMER_HEARTBEAT_INTERVAL_MS],
    [group::SHARE_SESSION_TIMEOUT_MS, group::SHARE_HEARTBEAT_INTERVAL_MS],
    [group::STREAMS_SESSION_TIMEOUT_MS, group::STREAMS_HEARTBEAT_INTERVAL_MS],
];

/// Returns the definition of a group's key.
///
/// # Errors
/// [`ConfigError::UnknownGroupKey`].
pub(super) fn group_key(name: &str) -> Result<&'static Definition, ConfigError> {
    let found = GROUP_KEYS.iter().map(|g| &g.key).find(|key| key.name == name);
    found.ok_or_else(|| ConfigError::UnknownGroupKey { key: name.to_owned() })
}

/// Returns the effective value of a key for a group with these settings of its own.
pub(super) fn group_value<T: FromText>(broker: &BrokerConfig, own: &BTreeMap<String, String>, key: GroupKey<T>) -> T {
    let g = key.definition;
    let text = g.own(broker, own);
    g.key.read(text.as_deref().or_else(|| g.of_broker(broker)))
}

/// Describes all keys of a group.
pub fn describe_group(broker: &BrokerConfig, own: &BTreeMap<String, String>) -> Vec<Described> {
    let entry = |g: &'static GroupDefinition| {
        let inherited = g.inherited.map(|key| key.name);
        let values = [
            (Source::Group, g.key.name, own.get(g.key.name).map(String::as_str)),
            (Source::StaticBroker, inherited.unwrap_or_default(), g.of_broker(broker)),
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
    GROUP_KEYS.iter().map(entry).collect()
}

/// Checks a group's own settings: each must be within the broker's limits, and the session timeout longer than the
/// heartbeat interval.
///
/// # Errors
/// The first invalid setting, in Kafka's words.
pub fn validate_group(broker: &BrokerConfig, own: &BTreeMap<String, String>) -> Result<(), ConfigError> {
    let conflict = |text: String| Err(ConfigError::Conflict(text));
    for g in GROUP_KEYS {
        let Some(Value::Integer(value)) = own.get(g.key.name).and_then(|text| g.parse(text)) else { continue };
        if let Some(min) = g.min.filter(|min| value < broker.get(*min)) {
            return conflict(format!("{} must be greater than or equal to {min}", g.key.name));
        }
        if let Some(max) = g.max.filter(|max| value > broker.get(*max)) {
            return conflict(format!("{} must be less than or equal to {max}", g.key.name));
        }
    }
    for [session, heartbeat] in SESSIONS {
        if group_value(broker, own, session) <= group_value(broker, own, heartbeat) {
            return conflict(format!("{session} must be greater than {heartbeat}"));
        }
    }
    share_keys::validate_group(broker, own)
}

/// Returns the settings with which a group overrides those of the broker.
pub fn resolve_group(broker: &BrokerConfig, own: &BTreeMap<String, String>) -> GroupConfig {
    let value = |key: GroupKey<i64>| key.definition.own(broker, own).and_then(|text| text.parse::<i32>().ok());
    let has = |prefix| own.keys().any(|key| key.starts_with(prefix));
    GroupConfig {
        share: has("share.").then(|| SessionSettings::of_share_group(broker, own)),
        streams: has("streams.").then(|| StreamsSettings::resolve(broker, own)),
        consumer_session_timeout_ms: value(group::CONSUMER_SESSION_TIMEOUT_MS),
        consumer_heartbeat_interval_ms: value(group::CONSUMER_HEARTBEAT_INTERVAL_MS),
    }
}

/// Checks that the broker's settings for groups do not contradict each other, as Kafka does.
///
/// # Errors
/// The first contradiction.
pub(super) fn validate_broker(settings: &BTreeMap<String, String>) -> Result<(), ConfigError> {
    let ordered = |less: Option<&Definition>, more: Option<&Definition>| {
        let (Some(less), Some(more)) = (less, more) else { return Ok(()) };
        let a: i64 = less.value_in(settings);
        let b: i64 = more.value_in(settings);
        if a <= b {
            return Ok(());
        }
        let (less, more) = (less.name, more.name);
        Err(ConfigError::Conflict(format!("{less} is {a} and {more} is {b}: the first must not exceed the second")))
    };
    ordered(Some(keys::GROUP_MIN_SESSION_TIMEOUT_MS.definition), Some(keys::GROUP_MAX_SESSION_TIMEOUT_MS.definition))?;
    for g in GROUP_KEYS {
        ordered(g.min.map(|key| key.definition), g.inherited)?;
        ordered(g.inherited, g.max.map(|key| key.definition))?;
    }
    for [session, heartbeat] in SESSIONS {
        ordered(heartbeat.definition.inherited, session.definition.inherited)?;
    }
    Ok(())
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
