//! The commands that take a topic through the state `Rewinding`. `coreline_mirror::reversal` describes the steps.

use super::mirror_lifecycle::Changes;
use super::mirrored_topics::new_leader_epochs;
use crate::controller::image::{ClusterImage, PartitionImage, TopicImage};
use crate::controller::mirrors::{MirroredTopic, Rewind, SetAside, TopicState};
use crate::controller::records::MetadataRecord;
use coreline_config::topic_protection_and_trash::is_protected;
use coreline_formats::ids::{LeaderEpoch, PartitionId, TopicId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use uuid::Uuid;

/// A topic of this cluster that another one has mirrored and promoted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReversedTopic {
    /// Its id here.
    pub id: TopicId,
    /// Its id in the other cluster.
    pub source_id: Uuid,
    /// When it was promoted there.
    pub promoted_ms: i64,
    /// The offset up to which each partition was mirrored.
    pub ends: Vec<i64>,
}

impl ReversedTopic {
    /// Returns true if this cluster has reversed this promotion before. Its ends say nothing about the logs then.
    pub fn is_outdated(&self, image: &ClusterImage) -> bool {
        image.mirrors.topic(self.id).is_some_and(|t| t.source_id == self.source_id && t.since_ms == self.promoted_ms)
    }
}

/// What the leader of a partition has done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RewindStep {
    /// The partition.
    pub partition: PartitionId,
    /// The leader's epoch. The step is ignored in any other.
    pub leader_epoch: LeaderEpoch,
    /// The copy that it has made; `None` if its log has nothing left to remove.
    pub copy: Option<SetAside>,
}

/// Returns the names of the topics that it takes over.
pub(super) fn begin(
    image: &ClusterImage,
    link: &str,
    topics: &[ReversedTopic],
    changes: &mut Changes,
) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for topic in topics.iter().filter(|topic| image.mirrors.read_only(topic.id).is_none() && !topic.is_outdated(image))
    {
        let local = image.visible_topic_by_id(topic.id);
        let Some(local) = local.filter(|local| !local.internal && !is_protected(&local.configs)) else { continue };
        // Nothing was mirrored of a partition that was added after the promotion.
        let ends = topic.ends.iter().chain(std::iter::repeat(&0)).take(local.partitions.len());
        let mirrored = MirroredTopic {
            link: link.to_owned(),
            source_id: topic.source_id,
            since_ms: topic.promoted_ms,
            state: TopicState::Rewinding,
            rewinds: ends.map(|end| Rewind { common_end: *end, ..Rewind::default() }).collect(),
            marks_copies: true,
            ..MirroredTopic::default()
        };
        changes.topic(topic.id, mirrored);
        changes.records.push(new_leader_epochs(local, LeaderEpoch(0)));
        changes.texts.push(format!("{link} rewinds topic {}", local.name));
        names.insert(local.name.to_string());
    }
    names
}

fn rewinding<'a>(image: &'a ClusterImage, link: &str, id: TopicId) -> Option<(&'a TopicImage, MirroredTopic)> {
    let topic = image.mirrors.topic(id).filter(|topic| topic.link == link && topic.state == TopicState::Rewinding)?;
    Some((image.topic_by_id(id)?, (**topic).clone()))
}

pub(super) fn rewind(image: &ClusterImage, link: &str, steps: &[RewindStep], changes: &mut Changes) {
    for steps in steps.chunk_by(|a, b| a.partition.topic == b.partition.topic) {
        let Some((local, mut topic)) = rewinding(image, link, steps[0].partition.topic) else { continue };
        let mut partitions = Vec::new();
        for RewindStep { partition: PartitionId { index, .. }, leader_epoch, copy } in steps {
            let partition = local.partition(index.0).filter(|partition| partition.leader_epoch == *leader_epoch);
            let partition = partition.filter(|partition| partition.isr.contains(&partition.leader));
            let rewind = usize::try_from(index.0).ok().and_then(|at| topic.rewinds.get_mut(at));
            let Some((partition, rewind)) = partition.zip(rewind.filter(|rewind| !rewind.is_done)) else { continue };
            if let Some(copy) = copy {
                rewind.copies.retain(|known| known.broker != copy.broker);
                rewind.copies.push(copy.clone());
            } else {
                rewind.is_done = true;
                partitions.extend((!rewind.copies.is_empty()).then(|| (*index, led_alone(partition))));
            }
        }
        changes.topic(local.id, topic);
        if !partitions.is_empty() {
            changes.records.push(MetadataRecord::PartitionsChanged { topic: local.id, partitions });
        }
    }
}

/// Makes the leader's log the only valid one, as an unclean election does. The followers then set their surplus aside,
/// truncate, and rejoin the ISR, however long they have been offline.
fn led_alone(before: &PartitionImage) -> PartitionImage {
    let leader_epoch = LeaderEpoch(before.leader_epoch.0.saturating_add(1));
    PartitionImage {
        leader_epoch,
        partition_epoch: before.partition_epoch.wrapping_add(1),
        unclean_epoch: leader_epoch,
        isr: [before.leader].into(),
        eligible: Default::default(),
        ..before.clone()
    }
}

/// Begins new leader epochs, so that a truncation that is still under way cannot remove what is mirrored from now on.
pub(super) fn end(image: &ClusterImage, link: &str, ids: &[TopicId], changes: &mut Changes) {
    for (local, topic) in ids.iter().filter_map(|id| rewinding(image, link, *id)) {
        if topic.rewinds.iter().all(|rewind| rewind.is_done) {
            changes.topic(local.id, MirroredTopic { state: TopicState::Mirroring, ..topic });
            changes.records.push(new_leader_epochs(local, LeaderEpoch(0)));
            changes.texts.push(format!("{link} has rewound topic {}", local.name));
        }
    }
}

pub(super) fn note_reversed(image: &ClusterImage, link: &str, topics: &[(TopicId, i64)], changes: &mut Changes) {
    for (id, promoted_ms) in topics {
        let promoted = image.mirrors.topic(*id).filter(|t| t.link == link && t.state == TopicState::Promoted);
        if let Some(topic) = promoted.filter(|topic| topic.promoted_ms == *promoted_ms) {
            changes.topic(*id, MirroredTopic { is_reversed: true, ..(**topic).clone() });
        }
    }
}
