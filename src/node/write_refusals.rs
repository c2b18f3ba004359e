//! Remembers which partitions refuse writes with `acks=all`, so that a request neither resolves settings nor looks up racks.

use coreline_cluster::controller::elections::ElectionSettings;
use coreline_cluster::controller::{ClusterImage, PartitionImage, Shortfall, TopicImage};
use coreline_cluster::settings::in_sync_settings;
use coreline_config::BrokerConfig;
use coreline_formats::id_map::TopicMap;
use coreline_formats::ids::PartitionId;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

/// What one shard has found out with one metadata image, and since the settings in the node's file last changed.
#[derive(Debug, Default)]
pub struct WriteRefusals {
    /// The index of the image, and how often the settings had changed.
    version: Cell<(u64, usize)>,
    by_topic: RefCell<TopicMap<OfTopic>>,
}

#[derive(Debug)]
struct OfTopic {
    settings: ElectionSettings,
    /// By partition index. Empty unless racks count: to count replicas is faster than a lookup.
    refusals: BTreeMap<i32, Option<Shortfall>>,
}

impl WriteRefusals {
    /// Returns what [`Self::of`] does, or `None` if the partition does not exist.
    pub fn of_id(&self, config: &BrokerConfig, image: &ClusterImage, id: PartitionId) -> Option<Shortfall> {
        let topic = image.topic_by_id(id.topic)?;
        self.of(config, image, topic, id.index.0, topic.partition(id.index.0)?)
    }

    /// Returns why a partition of this image refuses writes with `acks=all`, or `None` if it accepts them.
    pub(crate) fn of(
        &self,
        config: &BrokerConfig,
        image: &ClusterImage,
        topic: &TopicImage,
        index: i32,
        partition: &PartitionImage,
    ) -> Option<Shortfall> {
        let version = (image.index, config.changes());
        let mut by_topic = self.by_topic.borrow_mut();
        if self.version.replace(version) != version {
            by_topic.clear();
        }
        let new = || OfTopic { settings: in_sync_settings(config, image, topic), refusals: BTreeMap::new() };
        let OfTopic { settings, refusals } = by_topic.entry(topic.id).or_insert_with(new);
        if settings.racks.effective() == 1 {
            return settings.refusal(image, partition);
        }
        *refusals.entry(index).or_insert_with(|| settings.refusal(image, partition))
    }
}
