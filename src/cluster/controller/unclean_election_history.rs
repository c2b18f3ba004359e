//! Records unclean elections in the metadata, so that a follower can tell a loss that somebody has accepted from a leader
//! that came back with less than it acknowledged.
//!
//! From level 1 of [`REPLICATION_VERSION`] on, each partition has an [`unclean_epoch`](PartitionImage::unclean_epoch):
//!
//! ```text
//! leader epoch   3        4        5 (unclean)   6
//! unclean epoch  0        0        5             5
//!                └── may be lost ──┘└─ committed records of these epochs are protected
//! ```
//!
//! An unclean election also empties the ISR and the eligible replicas, at any level. So the
//! committed records of a replica that is still in one of these lists are always protected.

use super::features::REPLICATION_VERSION;
use super::image::{ClusterImage, PartitionImage, TopicImage};
use super::records::MetadataRecord;
use coreline_formats::ids::{BrokerId, LEADER_EPOCHS_OF_LOST_SCHEMAS, LeaderEpoch, PartitionIndex};
use coreline_formats::log::schema_ids::is_registry_topic;

/// Returns true if a broker must not remove committed records of a partition. The newest of them is of `epoch`.
pub(crate) fn is_protected(partition: &PartitionImage, broker: BrokerId, epoch: LeaderEpoch) -> bool {
    // A replica that is being added may have files from an earlier assignment, of which the metadata say nothing.
    let is_recorded = !partition.adding.contains(&broker);
    partition.is_candidate(broker) || is_recorded && epoch >= partition.unclean_epoch
}

/// Returns true if the cluster has the feature level from which unclean elections are recorded.
pub(crate) fn are_recorded(image: &ClusterImage) -> bool {
    image.features.level(REPLICATION_VERSION) >= 1
}

/// Completes the records of a command that changes `image`: marks its unclean elections, or, if it raises the feature level,
/// the partitions that may have had one before.
pub(super) fn record(image: &ClusterImage, records: &mut Vec<MetadataRecord>) {
    if !are_recorded(image) {
        let raises = |r: &MetadataRecord| matches!(r, MetadataRecord::FeatureLevelChanged { name, .. } if name == REPLICATION_VERSION);
        if records.iter().any(raises) {
            records.extend(image.topics().filter_map(|topic| mark_unknown_past(topic)));
        }
        return;
    }
    for record in records {
        let MetadataRecord::PartitionsChanged { topic, partitions } = record else { continue };
        let Some(topic) = image.topic_by_id(*topic) else { continue };
        for (index, after) in partitions {
            let was_candidate = topic.partition(index.0).is_none_or(|before| before.is_candidate(after.leader));
            if after.is_on(after.leader) && !was_candidate {
                if is_registry_topic(&topic.name) {
                    after.leader_epoch.0 = after.leader_epoch.0.saturating_add(LEADER_EPOCHS_OF_LOST_SCHEMAS);
                }
                after.unclean_epoch = after.leader_epoch;
            }
        }
    }
}

/// Marks the partitions with a replica that is out of sync. It may have missed an unclean election that was not recorded, and
/// would take the leader for one that has lost records.
fn mark_unknown_past(topic: &TopicImage) -> Option<MetadataRecord> {
    let mark = |(index, before): (PartitionIndex, &PartitionImage)| {
        let (unclean_epoch, partition_epoch) = (before.leader_epoch, before.partition_epoch.wrapping_add(1));
        let has_outsider = before.replicas.iter().any(|broker| !before.is_candidate(*broker));
        has_outsider.then(|| (index, PartitionImage { unclean_epoch, partition_epoch, ..before.clone() }))
    };
    let partitions: Vec<_> = (0..).map(PartitionIndex).zip(&topic.partitions).filter_map(mark).collect();
    (!partitions.is_empty()).then_some(MetadataRecord::PartitionsChanged { topic: topic.id, partitions })
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::TopicId;

    #[test]
    fn only_an_unclean_election_of_the_registry_skips_leader_epochs() {
        for (name, leader, expected) in [("_schemas", 2, (4, 0)), ("_schemas", 3, (1004, 1004)), ("t", 3, (4, 4))] {
            let (topic, first) = (TopicId(uuid::Uuid::from_u128(7)), PartitionIndex(0));
            let led_by = |leader, epoch| PartitionImage {
                leader: BrokerId(leader),
                leader_epoch: LeaderEpoch(epoch),
                replicas: (1..=3).map(BrokerId).collect(),
                isr: (1..=2).map(BrokerId).collect(),
                ..PartitionImage::default()
            };
            let before = vec![
                MetadataRecord::FeatureLevelChanged { name: REPLICATION_VERSION.to_owned(), level: 1 },
                MetadataRecord::TopicCreated { id: topic, name: name.to_owned() },
                MetadataRecord::PartitionsCreated { topic, first, partitions: vec![led_by(1, 3)] },
            ];
            let mut records =
                vec![MetadataRecord::PartitionsChanged { topic, partitions: vec![(first, led_by(leader, 4))] }];
            record(&ClusterImage::from_snapshot(1, before), &mut records);
            let [MetadataRecord::PartitionsChanged { partitions, .. }] = &records[..] else { panic!("{records:?}") };
            let (_, after) = &partitions[0];
            assert_eq!((after.leader_epoch.0, after.unclean_epoch.0), expected, "{name}, led by {leader}");
        }
    }
}
