//! The configuration in the form that the state machine of groups takes.

use coreline_cluster::controller::ClusterImage;
use coreline_config::{BrokerConfig, SessionSettings, StreamsSettings, resolve_group};
use coreline_coordinators::groups::config::{GroupConfigs, GroupsConfig, MigrationPolicy};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Returns the broker's settings for all groups.
pub(super) fn groups_config(config: &BrokerConfig) -> GroupsConfig {
    let int = |key: &str| config.integer(key) as i32;
    GroupsConfig {
        initial_rebalance_delay_ms: int("group.initial.rebalance.delay.ms"),
        min_session_timeout_ms: int("group.min.session.timeout.ms"),
        max_session_timeout_ms: int("group.max.session.timeout.ms"),
        max_size: int("group.max.size"),
        offset_metadata_max_bytes: int("offset.metadata.max.bytes"),
        offsets_retention_ms: config.integer("offsets.retention.minutes") * 60_000,
        offsets_retention_check_interval_ms: config.integer("offsets.retention.check.interval.ms"),
        consumer_session_timeout_ms: int("group.consumer.session.timeout.ms"),
        consumer_heartbeat_interval_ms: int("group.consumer.heartbeat.interval.ms"),
        consumer_max_size: int("group.consumer.max.size"),
        consumer_assignors: config
            .items("group.consumer.assignors")
            .iter()
            .map(|name| Arc::from(assignor(name)))
            .collect(),
        consumer_regex_refresh_interval_ms: int("group.consumer.regex.refresh.interval.ms"),
        consumer_migration_policy: match &*config.text("group.consumer.migration.policy") {
            "upgrade" => MigrationPolicy::Upgrade,
            "downgrade" => MigrationPolicy::Downgrade,
            "disabled" => MigrationPolicy::Disabled,
            _ => MigrationPolicy::Bidirectional,
        },
        share_sessions: SessionSettings::resolve(config, &BTreeMap::new(), "share"),
        share_max_size: int("group.share.max.size"),
        streams: StreamsSettings::resolve(config, &BTreeMap::new()),
        streams_max_size: int("group.streams.max.size"),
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
    Arc::new(image.group_configs.iter().map(one).collect())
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
