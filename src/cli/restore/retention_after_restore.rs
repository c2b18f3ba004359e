//! Keeps a restored cluster from deleting what it has restored.
//!
//! Records keep their timestamps, so those of a backup are older by its age. The oldest would have expired meanwhile in any
//! case. But if that is a considerable part of a topic, the operator must choose between keeping and losing it.

use coreline_cluster::controller::{ClusterImage, ConfigResource, MetadataRecord};
use coreline_cluster::settings::topic_config;
use coreline_config::BrokerConfig;
use coreline_formats::ids::TopicId;

/// The age of a backup may be this percentage of a topic's `retention.ms`.
pub(super) const AGE_PERCENT_MAX: i64 = 10;

pub(super) const fn is_too_old(age_ms: i64, retention_ms: i64) -> bool {
    age_ms.saturating_mul(100) > retention_ms.saturating_mul(AGE_PERCENT_MAX)
}

/// Returns the topics for whose `retention.ms` a backup of this age is too old.
pub(super) fn endangered(image: &ClusterImage, config: &BrokerConfig, age_ms: i64) -> Vec<TopicId> {
    let topics = image.topics().filter(|topic| {
        let (log, _) = topic_config(config, image, topic);
        log.deletes && log.retention_ms >= 0 && is_too_old(age_ms, log.retention_ms)
    });
    topics.map(|topic| topic.id).collect()
}

/// Sets `retention.ms=-1` for these topics.
pub(super) fn lift(image: &mut ClusterImage, topics: &[TopicId]) {
    for id in topics {
        let (name, value) = ("retention.ms".to_owned(), Some("-1".to_owned()));
        image.apply(&MetadataRecord::ConfigChanged { resource: ConfigResource::Topic(*id), name, value });
    }
}
