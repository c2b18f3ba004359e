//! The configuration keys of the membership of share groups and of Streams groups.

use super::broker::BrokerConfig;
use super::group::{ASSIGNED_AT_ONCE, GroupDefinition, group_setting, group_value};
use super::key_definition::{Definition, Kind, Rule, key};
use super::value::Value;
use std::collections::BTreeMap;
use std::sync::Arc;

const fn int(name: &'static str, default: &'static str, min: i64, doc: &'static str) -> Definition {
    key(name, Kind::Int, Some(default), Rule::AtLeast(min), doc)
}

const SHARE_SESSION: &str =
    "The session timeout of a share group. A member that sends no heartbeat for this long is removed.";
const SHARE_HEARTBEAT: &str = "The heartbeat interval of the members of a share group.";
const STREAMS_SESSION: &str =
    "The session timeout of a Streams group. A member that sends no heartbeat for this long is removed.";
const STREAMS_HEARTBEAT: &str = "The heartbeat interval of the members of a Streams group.";
const STANDBYS: &str = "The number of standby replicas of each stateful task of a Streams group.";
const INITIAL_DELAY: &str = "How long an empty Streams group waits for further members before it assigns tasks.";
const ASSIGNMENT_INTERVAL: &str = "The minimum time between two assignments of a Streams group.";
const RACK_TAGS: &str = "The client tags, such as zone, whose values should differ between the replicas of a task of \
                         a Streams group.";

/// The keys of the broker.
pub(super) const KEYS: &[Definition] = &[
    int("group.share.session.timeout.ms", "45000", 1, SHARE_SESSION),
    int("group.share.min.session.timeout.ms", "45000", 1, "The minimum of share.session.timeout.ms."),
    int("group.share.max.session.timeout.ms", "60000", 1, "The maximum of share.session.timeout.ms."),
    int("group.share.heartbeat.interval.ms", "5000", 1, SHARE_HEARTBEAT),
    int("group.share.min.heartbeat.interval.ms", "5000", 1, "The minimum of share.heartbeat.interval.ms."),
    int("group.share.max.heartbeat.interval.ms", "15000", 1, "The maximum of share.heartbeat.interval.ms."),
    key(
        "group.share.max.size",
        Kind::Int,
        Some("200"),
        Rule::Between(1, 1000),
        "The maximum number of members of a share group.",
    ),
    int("group.streams.session.timeout.ms", "45000", 1, STREAMS_SESSION),
    int("group.streams.min.session.timeout.ms", "45000", 1, "The minimum of streams.session.timeout.ms."),
    int("group.streams.max.session.timeout.ms", "60000", 1, "The maximum of streams.session.timeout.ms."),
    int("group.streams.heartbeat.interval.ms", "5000", 1, STREAMS_HEARTBEAT),
    int("group.streams.min.heartbeat.interval.ms", "5000", 1, "The minimum of streams.heartbeat.interval.ms."),
    int("group.streams.max.heartbeat.interval.ms", "15000", 1, "The maximum of streams.heartbeat.interval.ms."),
    int("group.streams.max.size", "2147483647", 1, "The maximum number of members of a Streams group."),
    int("group.streams.num.standby.replicas", "0", 0, STANDBYS),
    int("group.streams.max.standby.replicas", "2", 0, "The maximum of streams.num.standby.replicas."),
    int("group.streams.initial.rebalance.delay.ms", "3000", 0, INITIAL_DELAY),
    int("group.streams.assignment.interval.ms", "1000", 0, ASSIGNMENT_INTERVAL),
    int("group.streams.min.assignment.interval.ms", "0", 0, "The minimum of streams.assignment.interval.ms."),
    int("group.streams.max.assignment.interval.ms", "15000", 0, "The maximum of streams.assignment.interval.ms."),
    key("group.streams.rack.aware.assignment.tags", Kind::List, Some(""), Rule::Any, RACK_TAGS),
];

/// The keys of a group.
pub(super) const GROUP_KEYS: &[GroupDefinition] = &[
    group_setting("share.assignment.interval.ms", Kind::Int, "1000", Rule::AtLeast(0), ASSIGNED_AT_ONCE),
    group_setting("share.heartbeat.interval.ms", Kind::Int, "5000", Rule::AtLeast(1), SHARE_HEARTBEAT),
    group_setting("share.session.timeout.ms", Kind::Int, "45000", Rule::AtLeast(1), SHARE_SESSION),
    group_setting("streams.assignment.interval.ms", Kind::Int, "1000", Rule::AtLeast(0), ASSIGNMENT_INTERVAL),
    group_setting(
        "streams.assignor.name",
        Kind::String,
        "sticky",
        Rule::OneOf(&["sticky"]),
        "The task assignor of a Streams group. There is only one.",
    )
    .without_default(),
    group_setting("streams.heartbeat.interval.ms", Kind::Int, "5000", Rule::AtLeast(1), STREAMS_HEARTBEAT),
    group_setting("streams.initial.rebalance.delay.ms", Kind::Int, "3000", Rule::AtLeast(0), INITIAL_DELAY),
    group_setting("streams.num.standby.replicas", Kind::Int, "0", Rule::AtLeast(0), STANDBYS)
        .at_most("group.streams.max.standby.replicas"),
    group_setting("streams.rack.aware.assignment.tags", Kind::List, "", Rule::Any, RACK_TAGS),
    group_setting("streams.session.timeout.ms", Kind::Int, "45000", Rule::AtLeast(1), STREAMS_SESSION),
];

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

fn integer(broker: &BrokerConfig, own: &BTreeMap<String, String>, name: &str) -> i32 {
    match group_value(broker, own, name) {
        Value::Integer(value) => i32::try_from(value).unwrap_or(i32::MAX),
        other => unreachable!("expected an integer for {name}, got {other:?}"),
    }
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
    /// Returns the effective settings of a group of the type `share` or `streams` with these settings of its own.
    pub fn resolve(broker: &BrokerConfig, own: &BTreeMap<String, String>, kind: &str) -> Self {
        Self {
            session_timeout_ms: integer(broker, own, &format!("{kind}.session.timeout.ms")),
            heartbeat_interval_ms: integer(broker, own, &format!("{kind}.heartbeat.interval.ms")),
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
        let Value::List(tags) = group_value(broker, own, "streams.rack.aware.assignment.tags") else {
            unreachable!("the key is a list")
        };
        Self {
            sessions: SessionSettings::resolve(broker, own, "streams"),
            num_standby_replicas: integer(broker, own, "streams.num.standby.replicas"),
            initial_rebalance_delay_ms: integer(broker, own, "streams.initial.rebalance.delay.ms"),
            assignment_interval_ms: integer(broker, own, "streams.assignment.interval.ms"),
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
