//! The configuration keys of the delivery of records to share groups.

use super::group::{GroupDefinition, group_setting, group_value};
use super::key_definition::{Definition, Kind, Rule, key, text};
use super::{BrokerConfig, ConfigError, Value};
use std::collections::BTreeMap;

const fn between(name: &'static str, default: &'static str, (min, max): (i64, i64), doc: &'static str) -> Definition {
    key(name, Kind::Int, Some(default), Rule::Between(min, max), doc)
}

const HOUR_MS: i64 = 3_600_000;
const RESET: &str = "share.auto.offset.reset";
/// The setting of a share group that names its dead-letter topic.
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
/// The broker key with the prefix that the names of dead-letter topics must have.
pub const DEAD_LETTER_PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";
/// The broker key that lets brokers create dead-letter topics.
pub const DEAD_LETTER_AUTO_CREATE: &str = "errors.deadletterqueue.auto.create.topics.enable";
/// The topic key that makes a topic a dead-letter topic.
pub const DEAD_LETTER_ENABLE: &str = "errors.deadletterqueue.group.enable";

/// The keys of the broker.
pub(super) const KEYS: &[Definition] = &[
    between(
        "group.share.record.lock.duration.ms",
        "30000",
        (1000, HOUR_MS),
        "The default of share.record.lock.duration.ms for share groups.",
    ),
    between(
        "group.share.min.record.lock.duration.ms",
        "15000",
        (1000, 30_000),
        "The minimum share.record.lock.duration.ms of a share group.",
    ),
    between(
        "group.share.max.record.lock.duration.ms",
        "60000",
        (30_000, HOUR_MS),
        "The maximum share.record.lock.duration.ms of a share group.",
    ),
    between(
        "group.share.delivery.count.limit",
        "5",
        (2, 10),
        "The default of share.delivery.count.limit for share groups.",
    ),
    between(
        "group.share.min.delivery.count.limit",
        "2",
        (2, 5),
        "The minimum share.delivery.count.limit of a share group.",
    ),
    between(
        "group.share.max.delivery.count.limit",
        "10",
        (5, 25),
        "The maximum share.delivery.count.limit of a share group.",
    ),
    between(
        "group.share.partition.max.record.locks",
        "2000",
        (100, 10_000),
        "The default of share.partition.max.record.locks for share groups.",
    ),
    between(
        "group.share.min.partition.max.record.locks",
        "100",
        (100, 2000),
        "The minimum share.partition.max.record.locks of a share group.",
    ),
    between(
        "group.share.max.partition.max.record.locks",
        "4000",
        (2000, 10_000),
        "The maximum share.partition.max.record.locks of a share group.",
    ),
    key(
        "group.share.max.share.sessions",
        Kind::Int,
        Some("2000"),
        Rule::AtLeast(1),
        "The maximum number of share sessions on this broker. A share consumer has one on each broker that it fetches from.",
    ),
    Definition {
        dynamic: true,
        ..key(
            DEAD_LETTER_AUTO_CREATE,
            Kind::Boolean,
            Some("false"),
            Rule::Any,
            "Whether to create the dead-letter topic of a share group if it does not exist.",
        )
    },
    text(
        DEAD_LETTER_PREFIX,
        Some("dlq."),
        "The prefix that the names of dead-letter topics must have; empty to allow any name.",
    ),
];

/// The keys of a group.
pub(super) const GROUP_KEYS: &[GroupDefinition] = &[
    group_setting(
        RESET,
        Kind::String,
        "latest",
        Rule::Any,
        "Where a share group begins in a partition for which it has no start offset: latest, earliest, or by_duration:PnDTnHnMn.nS for the records of that period.",
    ),
    group_setting(
        "share.record.lock.duration.ms",
        Kind::Int,
        "30000",
        Rule::AtLeast(1000),
        "How long a consumer holds an acquired record. After that, the record is delivered again.",
    ),
    group_setting(
        "share.delivery.count.limit",
        Kind::Int,
        "5",
        Rule::AtLeast(2),
        "The maximum number of deliveries of a record.",
    ),
    group_setting(
        "share.partition.max.record.locks",
        Kind::Int,
        "2000",
        Rule::AtLeast(100),
        "The number of delivered but unfinished records in a partition from which no new records are delivered.",
    ),
    group_setting(
        "share.isolation.level",
        Kind::String,
        "read_uncommitted",
        Rule::OneOf(&["read_committed", "read_uncommitted"]),
        "With read_committed, the records of open and aborted transactions are not delivered.",
    ),
    group_setting(
        "share.renew.acknowledge.enable",
        Kind::Boolean,
        "true",
        Rule::Any,
        "Whether consumers may renew the locks of records.",
    ),
    group_setting(
        DEAD_LETTER_TOPIC,
        Kind::String,
        "",
        Rule::Any,
        "The topic that gets a dead letter for each record that is rejected or reaches the delivery limit; empty for none.",
    ),
    group_setting(
        "errors.deadletterqueue.copy.record.enable",
        Kind::Boolean,
        "false",
        Rule::Any,
        "Whether a dead letter has the key, value and headers of its record. Otherwise it only has headers that identify the record.",
    ),
    group_setting(
        "coreline.share.redelivery.backoff.ms",
        Kind::Int,
        "0",
        Rule::AtLeast(0),
        "The delay before a record is delivered again after a release or an expired lock. It doubles with each further delivery.",
    ),
    group_setting(
        "coreline.share.redelivery.backoff.max.ms",
        Kind::Int,
        "60000",
        Rule::AtLeast(0),
        "The limit up to which coreline.share.redelivery.backoff.ms doubles.",
    ),
];

/// Kafka's keys that are accepted without effect.
pub(super) const UNUSED: &[&str] = &[
    "group.share.dlq.manager.class.name",
    "group.share.initialize.retry.interval.ms",
    "group.share.persister.class.name",
    "share.coordinator.append.linger.ms",
    "share.coordinator.cached.buffer.max.bytes",
    "share.coordinator.cold.partition.snapshot.interval.ms",
    "share.coordinator.load.buffer.size",
    "share.coordinator.snapshot.update.records.per.snapshot",
    "share.coordinator.state.topic.compression.codec",
    "share.coordinator.state.topic.min.isr",
    "share.coordinator.state.topic.num.partitions",
    "share.coordinator.state.topic.prune.interval.ms",
    "share.coordinator.state.topic.replication.factor",
    "share.coordinator.state.topic.segment.bytes",
    "share.coordinator.threads",
    "share.coordinator.write.timeout.ms",
    "share.fetch.purgatory.purge.interval.requests",
];

/// Where a share group begins in a partition: `share.auto.offset.reset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    /// At the high watermark.
    Latest,
    /// At the log start offset.
    Earliest,
    /// At the first record that is at most this many milliseconds old.
    ByDuration(i64),
}

impl OffsetReset {
    /// Parses the value of the setting. Durations are those of ISO 8601, with days as the largest unit.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "latest" => return Some(Self::Latest),
            "earliest" => return Some(Self::Earliest),
            _ => {}
        }
        let duration = text.strip_prefix("by_duration:")?.to_ascii_uppercase();
        let duration = duration.strip_prefix('P').filter(|rest| !rest.is_empty() && !rest.ends_with('T'))?;
        let (days, time) = duration.split_once('T').unwrap_or((duration, ""));
        let (mut parts, mut ms) = ([days, time], 0.0);
        for (part, unit, unit_ms) in
            [(0, 'D', 86_400_000.0), (1, 'H', 3_600_000.0), (1, 'M', 60_000.0), (1, 'S', 1000.0)]
        {
            if let Some((number, rest)) = parts[part].split_once(unit) {
                let is_plain = number.bytes().all(|b| b.is_ascii_digit() || b == b'.' && unit == 'S');
                ms += number.parse::<f64>().ok().filter(|_| is_plain)? * unit_ms;
                parts[part] = rest;
            }
        }
        (parts == ["", ""]).then_some(Self::ByDuration(ms as i64))
    }
}

/// The effective settings of a share group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareSettings {
    /// `share.auto.offset.reset`.
    pub reset: OffsetReset,
    /// `share.record.lock.duration.ms`.
    pub lock_duration_ms: i64,
    /// `share.delivery.count.limit`.
    pub delivery_limit: i16,
    /// `share.partition.max.record.locks`.
    pub record_locks: i64,
    /// True if `share.isolation.level` is `read_committed`.
    pub reads_committed: bool,
    /// `share.renew.acknowledge.enable`.
    pub may_renew: bool,
    /// `errors.deadletterqueue.topic.name`.
    pub dead_letter_topic: Option<String>,
    /// `errors.deadletterqueue.copy.record.enable`.
    pub copies_records: bool,
    /// `coreline.share.redelivery.backoff.ms`.
    pub backoff_first_ms: i64,
    /// `coreline.share.redelivery.backoff.max.ms`.
    pub backoff_max_ms: i64,
}

impl ShareSettings {
    /// Returns the settings of a group that has these settings of its own.
    pub fn resolve(broker: &BrokerConfig, own: &BTreeMap<String, String>) -> Self {
        let value = |name| group_value(broker, own, name);
        let integer =
            |name| if let Value::Integer(number) = value(name) { number } else { unreachable!("{name} is a number") };
        let text = |name| if let Value::Text(text) = value(name) { text } else { unreachable!("{name} is a text") };
        Self {
            reset: OffsetReset::parse(&text(RESET)).unwrap_or(OffsetReset::Latest),
            lock_duration_ms: integer("share.record.lock.duration.ms"),
            delivery_limit: integer("share.delivery.count.limit") as i16,
            record_locks: integer("share.partition.max.record.locks"),
            reads_committed: text("share.isolation.level") == "read_committed",
            may_renew: value("share.renew.acknowledge.enable") == Value::Boolean(true),
            dead_letter_topic: Some(text(DEAD_LETTER_TOPIC)).filter(|name| !name.is_empty()),
            copies_records: value("errors.deadletterqueue.copy.record.enable") == Value::Boolean(true),
            backoff_first_ms: integer("coreline.share.redelivery.backoff.ms"),
            backoff_max_ms: integer("coreline.share.redelivery.backoff.max.ms"),
        }
    }

    /// Returns the delay after the failure of delivery number `deliveries`. The first delay may exceed the limit.
    pub fn backoff_ms(&self, deliveries: i16) -> i64 {
        (self.backoff_first_ms << (deliveries - 1).clamp(0, 31)).min(self.backoff_max_ms.max(self.backoff_first_ms))
    }
}

/// Checks what the rules of single keys cannot express.
pub(super) fn validate_group(_broker: &BrokerConfig, own: &BTreeMap<String, String>) -> Result<(), ConfigError> {
    let check = |key: &str, is_valid: fn(&str) -> bool, expected: &str| match own.get(key) {
        Some(value) if !is_valid(value.trim()) => {
            Err(ConfigError::Invalid { key: key.to_owned(), value: value.clone(), expected: expected.to_owned() })
        }
        _ => Ok(()),
    };
    check(RESET, |text| OffsetReset::parse(text).is_some(), "must be latest, earliest or by_duration:PnDTnHnMn.nS")?;
    check(DEAD_LETTER_TOPIC, |name| !name.starts_with("__"), "must not begin with __, which marks internal topics")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn durations_are_those_of_iso_8601() {
        for (text, ms) in [("PT1H", 3_600_000), ("P1DT2M", 86_520_000), ("pt0.5s", 500), ("P2D", 172_800_000)] {
            assert_eq!(OffsetReset::parse(&format!("by_duration:{text}")), Some(OffsetReset::ByDuration(ms)), "{text}");
        }
        for text in ["", "P", "PT", "P1DT", "P1H", "PT1S1M", "PT-1S", "PT1.5H", "PTS", "1H", "PT1e3S"] {
            assert_eq!(OffsetReset::parse(&format!("by_duration:{text}")), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn no_duration_is_negative(text in "P[0-9DTHMS.é-]{0,30}") {
            let parsed = OffsetReset::parse(&format!("by_duration:{text}"));
            prop_assert!(matches!(parsed, None | Some(OffsetReset::ByDuration(0..))));
        }
    }
}
