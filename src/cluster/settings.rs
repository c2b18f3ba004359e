//! The settings that hold for this node and its topics: static configuration combined with the cluster's metadata.

use crate::controller::commands::{TopicRef, TrashRule};
use crate::controller::elections::ElectionSettings;
use crate::controller::{ClusterImage, Command, TopicImage};
use coreline_config::backup::RESTORING_FROM;
use coreline_config::{BrokerConfig, DynamicValues, resolve_topic};
use coreline_formats::ids::BrokerId;
use coreline_formats::log::log_config::{Durability, LogConfig};
use coreline_formats::log::schema_ids;
use coreline_formats::protocol::topic_name::STATE_TOPIC;

/// Returns the broker settings made at run time that hold for `node`.
pub fn dynamic_values(image: &ClusterImage, node: BrokerId) -> DynamicValues<'_> {
    DynamicValues { broker: image.broker_configs.get(&Some(node)), default: image.broker_configs.get(&None) }
}

/// Returns the broker settings that are stored for all brokers.
pub fn cluster_values(image: &ClusterImage) -> DynamicValues<'_> {
    DynamicValues { broker: None, default: image.broker_configs.get(&None) }
}

/// Returns the log settings of a topic on this node, and the topic's `min.insync.replicas`.
pub fn topic_config(config: &BrokerConfig, image: &ClusterImage, topic: &TopicImage) -> (LogConfig, i32) {
    let (mut log, min_in_sync) = resolve_topic(config, dynamic_values(image, BrokerId(config.node_id)), &topic.configs);
    // Retention must not delete a coordinator's records, whatever the broker's default `cleanup.policy` is.
    log.deletes &= !topic.internal || topic.configs.contains_key("cleanup.policy");
    if topic.internal {
        // Coordinators decide themselves whether their records are compressed.
        log.compression = None;
    }
    if &*topic.name == STATE_TOPIC && !topic.configs.contains_key("coreline.durability") {
        // Markers are synced, too. A power loss must not leave some whose transaction the coordinator then aborts
        // elsewhere, nor records of a transaction that it does not know, and never ends.
        log.durability = Durability::Durable;
    }
    if topic.internal || schema_ids::is_registry_topic(&topic.name) {
        // Their records have formats of their own, whatever the broker's defaults are.
        (log.validate_key_schemas, log.validate_value_schemas) = (false, false);
    }
    if image.mirrors.read_only(topic.id).is_some() {
        // Only the source decides what expires: the mirror moves the log start when the source does.
        (log.is_mirrored, log.deletes, log.retention_ms, log.retention_bytes) = (true, true, -1, -1);
    }
    if is_restoring(topic) {
        // Like a mirror, it takes only batches that have their offsets, and nothing expires.
        (log.is_mirrored, log.deletes, log.retention_ms, log.retention_bytes) = (true, true, -1, -1);
    }
    if topic.is_trashed() {
        // It must come back with the records that it had.
        (log.retention_ms, log.retention_bytes) = (-1, -1);
    }
    log.trashed_ms = topic.former_names.last().map(|(_, at_ms)| *at_ms);
    log.topic_name = (topic.name != topic.directory).then(|| topic.name.clone());
    (log, min_in_sync)
}

/// Returns the settings by which this node decides whether a topic's partitions have enough in-sync replicas.
pub fn in_sync_settings(config: &BrokerConfig, image: &ClusterImage, topic: &TopicImage) -> ElectionSettings {
    ElectionSettings::of_node(config).of_topic_on(BrokerId(config.node_id), image, topic)
}

/// Returns true while `coreline restore --topic` has not completed a topic.
#[inline]
pub fn is_restoring(topic: &TopicImage) -> bool {
    topic.has_restore_mark && !topic.internal
}

/// Ends the value of a [restoring](is_restoring) topic's mark until the restore has set the positions of its groups.
pub const AWAITS_POSITIONS: &str = "/positions";

/// Returns true while the mark of a topic ends with [`AWAITS_POSITIONS`].
pub fn awaits_positions(topic: &TopicImage) -> bool {
    is_restoring(topic) && topic.configs.get(RESTORING_FROM).is_some_and(|mark| mark.ends_with(AWAITS_POSITIONS))
}

/// Returns the command with which a node deletes topics.
pub fn deletion_command(
    (config, image): (&BrokerConfig, &ClusterImage),
    topics: Vec<TopicRef>,
    now_ms: i64,
) -> Command {
    let default_ms = config.trash_ms(dynamic_values(image, BrokerId(config.node_id)));
    Command::TrashTopics { topics, rule: TrashRule { now_ms, default_ms } }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::trash::Trashed;
    use crate::controller::{ConfigResource, MetadataRecord};

    #[test]
    fn a_topic_is_restoring_while_its_mark_has_a_value_also_after_a_snapshot() {
        let created = MetadataRecord::TopicCreated { id: Default::default(), name: "t".into() };
        let mut image = ClusterImage::from_records(1, &[created]);
        for (name, value, expected) in [
            (RESTORING_FROM, Some("a backup"), true),
            ("retention.ms", None, true),
            (RESTORING_FROM, Some(""), false),
            (RESTORING_FROM, Some("a backup"), true),
            (RESTORING_FROM, None, false),
        ] {
            let (resource, value) = (ConfigResource::Topic(Default::default()), value.map(str::to_owned));
            image.apply(&MetadataRecord::ConfigChanged { resource, name: name.to_owned(), value });
            for image in [&image, &ClusterImage::from_snapshot(1, image.to_records())] {
                assert_eq!(is_restoring(image.topic("t").expect("created")), expected);
            }
        }
    }

    #[test]
    fn retention_stands_still_in_the_trash() {
        let created = MetadataRecord::TopicCreated { id: Default::default(), name: "t".into() };
        let image = ClusterImage::from_records(1, &[created]);
        let mut topic = (**image.topic("t").expect("created")).clone();
        topic.configs.extend(["retention.ms", "retention.bytes"].map(|key| (key.to_owned(), "7".to_owned())));
        let trashed = Trashed { name: "t".into(), at_ms: 0, until_ms: 1, has_lost_records: false, was_mirrored: false };
        for (trashed, limit) in [(None, 7), (Some(trashed), -1)] {
            topic.trashed = trashed;
            let (log, _) = topic_config(&BrokerConfig::default(), &image, &topic);
            assert_eq!((log.retention_ms, log.retention_bytes), (limit, limit));
        }
    }
}
