//! Why a write is refused before it reaches the log.
//!
//! A whole topic may refuse a writer: see `refusal_of_topic`. A partition refuses writes with `acks=all` while too few
//! replicas are in sync. [`WriteRefusals`] remembers that, so that a request neither resolves settings nor looks up racks.

use coreline_cluster::controller::elections::ElectionSettings;
use coreline_cluster::controller::mirrors::{TopicState, read_only_message};
use coreline_cluster::controller::{ClusterImage, PartitionImage, Shortfall, TopicImage};
use coreline_cluster::settings::{in_sync_settings, is_restoring};
use coreline_config::BrokerConfig;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::id_map::TopicMap;
use coreline_formats::ids::PartitionId;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

/// Who sends a Produce request, as far as topics make a difference.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Writer {
    /// A node writes in its own name. Only nodes may write to the audit log.
    pub(crate) is_node: bool,
    /// The client may write to the other internal topics.
    pub(crate) is_admin_client: bool,
}

/// Returns the error and its message if no partition of a topic accepts records from `writer`.
pub(crate) fn refusal_of_topic(
    image: &ClusterImage,
    topic: &TopicImage,
    writer: Writer,
) -> Option<(ErrorCode, String)> {
    let name = &topic.name;
    if topic.is_audit_log() {
        if !writer.is_node {
            return Some((ErrorCode::InvalidTopicException, format!("Only the cluster writes to {name}.")));
        }
    } else if topic.internal && !writer.is_admin_client {
        return Some((ErrorCode::InvalidTopicException, format!("{name} is an internal topic.")));
    }
    if let Some(mirrored) = image.mirrors.read_only(topic.id) {
        // The end of a promotion is moments away, so producers get an error after which they try again.
        let is_promoting = mirrored.state == TopicState::Promoting;
        let code = if is_promoting { ErrorCode::NotEnoughReplicas } else { ErrorCode::PolicyViolation };
        return Some((code, read_only_message(name, &mirrored.link)));
    }
    if is_restoring(topic) {
        let message =
            format!("Topic {name} is not completely restored. Wait for `coreline restore --topic`, or run it again.");
        return Some((ErrorCode::PolicyViolation, message));
    }
    None
}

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
