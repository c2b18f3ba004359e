//! The settings of the delivery of records to share groups.

use super::group::group_value;
use super::keys::{group, topic};
use super::{BrokerConfig, ConfigError};
use std::collections::BTreeMap;

const RESET: &str = group::SHARE_AUTO_OFFSET_RESET.name;
/// The setting of a share group that names its dead-letter topic.
pub const DEAD_LETTER_TOPIC: &str = group::ERRORS_DEADLETTERQUEUE_TOPIC_NAME.name;
/// The topic key that makes a topic a dead-letter topic.
pub const DEAD_LETTER_ENABLE: &str = topic::ERRORS_DEADLETTERQUEUE_GROUP_ENABLE.name;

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
        Self {
            reset: OffsetReset::parse(&group_value(broker, own, group::SHARE_AUTO_OFFSET_RESET))
                .unwrap_or(OffsetReset::Latest),
            lock_duration_ms: group_value(broker, own, group::SHARE_RECORD_LOCK_DURATION_MS),
            delivery_limit: group_value(broker, own, group::SHARE_DELIVERY_COUNT_LIMIT) as i16,
            record_locks: group_value(broker, own, group::SHARE_PARTITION_MAX_RECORD_LOCKS),
            reads_committed: group_value(broker, own, group::SHARE_ISOLATION_LEVEL) == "read_committed",
            may_renew: group_value(broker, own, group::SHARE_RENEW_ACKNOWLEDGE_ENABLE),
            dead_letter_topic: Some(group_value(broker, own, group::ERRORS_DEADLETTERQUEUE_TOPIC_NAME))
                .filter(|name| !name.is_empty()),
            copies_records: group_value(broker, own, group::ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE),
            backoff_first_ms: group_value(broker, own, group::SHARE_REDELIVERY_BACKOFF_MS),
            backoff_max_ms: group_value(broker, own, group::SHARE_REDELIVERY_BACKOFF_MAX_MS),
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
