//! The configuration in the form that the state machine of groups takes.

use coreline_cluster::controller::ClusterImage;
use coreline_config::{BrokerConfig, Key, SessionSettings, StreamsSettings, keys, resolve_group};
use coreline_coordinators::groups::config::{GroupConfigs, GroupsConfig, MigrationPolicy};
use coreline_formats::cold::Gather;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Returns the broker's settings for all groups.
pub(super) fn groups_config(config: &BrokerConfig) -> GroupsConfig {
    let int = |key: Key<i64>| config.get(key) as i32;
    GroupsConfig {
        initial_rebalance_delay_ms: int(keys::GROUP_INITIAL_REBALANCE_DELAY_MS),
        min_session_timeout_ms: int(keys::GROUP_MIN_SESSION_TIMEOUT_MS),
        max_session_timeout_ms: int(keys::GROUP_MAX_SESSION_TIMEOUT_MS),
        max_size: int(keys::GROUP_MAX_SIZE),
        offset_metadata_max_bytes: int(keys::OFFSET_METADATA_MAX_BYTES),
        offsets_retention_ms: config.get(keys::OFFSETS_RETENTION_MINUTES) * 60_000,
        offsets_retention_check_interval_ms: config.get(keys::OFFSETS_RETENTION_CHECK_INTERVAL_MS),
        consumer_session_timeout_ms: int(keys::GROUP_CONSUMER_SESSION_TIMEOUT_MS),
        consumer_heartbeat_interval_ms: int(keys::GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS),
        consumer_max_size: int(keys::GROUP_CONSUMER_MAX_SIZE),
        consumer_assignors: config
            .get(keys::GROUP_CONSUMER_ASSIGNORS)
            .iter()
            .map(|name| Arc::from(assignor(name)))
            .collect(),
        consumer_regex_refresh_interval_ms: int(keys::GROUP_CONSUMER_REGEX_REFRESH_INTERVAL_MS),
        consumer_migration_policy: match &*config.get(keys::GROUP_CONSUMER_MIGRATION_POLICY) {
            "upgrade" => MigrationPolicy::Upgrade,
            "downgrade" => MigrationPolicy::Downgrade,
            "disabled" => MigrationPolicy::Disabled,
            _ => MigrationPolicy::Bidirectional,
        },
        share_sessions: SessionSettings::of_share_group(config, &BTreeMap::new()),
        share_max_size: int(keys::GROUP_SHARE_MAX_SIZE),
        streams: StreamsSettings::resolve(config, &BTreeMap::new()),
        streams_max_size: int(keys::GROUP_STREAMS_MAX_SIZE),
    }
}

/// Returns the name by which members ask for an assignor. Before Kafka 4, settings had the name of its class.
fn assignor(setting: &str) -> &str {
    match setting.rsplit('.').next() {
        Some("UniformAssignor") => "uniform",
        Some("RangeAssignor") => "range",
        _ => setting,
    }
}

/// Returns the settings of single groups, within the broker's limits.
pub(super) fn group_configs(config: &BrokerConfig, image: &ClusterImage) -> Arc<GroupConfigs> {
    let one = |(id, own): (&Arc<str>, &_)| (Arc::clone(id), resolve_group(config, own));
    Arc::new(image.group_configs.iter().map(one).gather())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignors_may_have_the_names_of_kafkas_classes() {
        let setting = "org.apache.kafka.coordinator.group.assignor.RangeAssignor,uniform";
        let config = BrokerConfig::from_settings([("group.consumer.assignors".to_owned(), setting.to_owned())]);
        let found = groups_config(&config.expect("Kafka takes it, too")).consumer_assignors;
        assert_eq!(found.iter().map(|name| &**name).collect::<Vec<_>>(), ["range", "uniform"]);
    }
}
