//! The settings of the membership of share groups and of Streams groups.

use super::broker::BrokerConfig;
use super::group::group_value;
use super::keys::group;
use super::typed_key::GroupKey;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Kafka's keys that are accepted without effect.
pub(super) const UNUSED: &[&str] = &[
    "group.share.assignment.interval.ms",
    "group.share.assignor.offload.enable",
    "group.share.assignors",
    "group.share.enable",
    "group.share.max.assignment.interval.ms",
    "group.share.min.assignment.interval.ms",
    "group.streams.acceptable.recovery.lag",
    "group.streams.assignor.offload.enable",
    "group.streams.assignors",
    "group.streams.max.warmup.replicas",
    "group.streams.min.task.offset.interval.ms",
    "group.streams.num.warmup.replicas",
    "group.streams.task.offset.interval.ms",
    "group.streams.topology.description.plugin.class",
];

fn integer(broker: &BrokerConfig, own: &BTreeMap<String, String>, key: GroupKey<i64>) -> i32 {
    i32::try_from(group_value(broker, own, key)).unwrap_or(i32::MAX)
}

/// How long a member may be silent, and how often it is told to send a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "Kafka's own names")]
pub struct SessionSettings {
    pub session_timeout_ms: i32,
    pub heartbeat_interval_ms: i32,
}

impl Default for SessionSettings {
    fn default() -> Self {
        Self { session_timeout_ms: 45_000, heartbeat_interval_ms: 5000 }
    }
}

impl SessionSettings {
    /// Returns the effective settings of a share group with these settings of its own.
    pub fn of_share_group(broker: &BrokerConfig, own: &BTreeMap<String, String>) -> Self {
        Self {
            session_timeout_ms: integer(broker, own, group::SHARE_SESSION_TIMEOUT_MS),
            heartbeat_interval_ms: integer(broker, own, group::SHARE_HEARTBEAT_INTERVAL_MS),
        }
    }
}

/// The effective `streams.*` settings of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "Kafka's own names")]
pub struct StreamsSettings {
    pub sessions: SessionSettings,
    pub num_standby_replicas: i32,
    pub initial_rebalance_delay_ms: i32,
    pub assignment_interval_ms: i32,
    pub rack_aware_assignment_tags: Vec<Arc<str>>,
}

impl Default for StreamsSettings {
    fn default() -> Self {
        Self {
            sessions: SessionSettings::default(),
            num_standby_replicas: 0,
            initial_rebalance_delay_ms: 3000,
            assignment_interval_ms: 1000,
            rack_aware_assignment_tags: Vec::new(),
        }
    }
}

impl StreamsSettings {
    /// Returns the effective settings of a group with these settings of its own.
    pub fn resolve(broker: &BrokerConfig, own: &BTreeMap<String, String>) -> Self {
        let tags = group_value(broker, own, group::STREAMS_RACK_AWARE_ASSIGNMENT_TAGS);
        Self {
            sessions: SessionSettings {
                session_timeout_ms: integer(broker, own, group::STREAMS_SESSION_TIMEOUT_MS),
                heartbeat_interval_ms: integer(broker, own, group::STREAMS_HEARTBEAT_INTERVAL_MS),
            },
            num_standby_replicas: integer(broker, own, group::STREAMS_NUM_STANDBY_REPLICAS),
            initial_rebalance_delay_ms: integer(broker, own, group::STREAMS_INITIAL_REBALANCE_DELAY_MS),
            assignment_interval_ms: integer(broker, own, group::STREAMS_ASSIGNMENT_INTERVAL_MS),
            rack_aware_assignment_tags: tags.into_iter().filter(|tag| !tag.is_empty()).map(Arc::from).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::map;
    use crate::{resolve_group, validate_group};

    #[test]
    fn a_group_overrides_the_broker_within_its_limits() {
        assert_eq!(StreamsSettings::resolve(&BrokerConfig::default(), &map(&[])), StreamsSettings::default());
        let broker = BrokerConfig::of(&[("group.streams.rack.aware.assignment.tags", "zone,rack")]);
        let own = map(&[("streams.num.standby.replicas", "2"), ("share.session.timeout.ms", "50000")]);
        let resolved = resolve_group(&broker, &own);
        let streams = resolved.streams.expect("the group has such a setting");
        assert_eq!(
            (streams.num_standby_replicas, streams.rack_aware_assignment_tags.join("+")),
            (2, "zone+rack".into())
        );
        assert_eq!(resolved.share, Some(SessionSettings { session_timeout_ms: 50_000, heartbeat_interval_ms: 5000 }));
        for wrong in [("streams.num.standby.replicas", "3"), ("share.heartbeat.interval.ms", "4999")] {
            assert!(validate_group(&broker, &map(&[wrong])).is_err(), "{wrong:?}");
        }
        for wrong in [("group.streams.num.standby.replicas", "3"), ("group.share.max.size", "1001")] {
            assert!(BrokerConfig::from_settings(map(&[wrong])).is_err(), "{wrong:?}");
        }
    }
}
