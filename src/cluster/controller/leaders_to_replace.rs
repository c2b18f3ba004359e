//! Finds working leaders that should hand over: to the preferred replica, because their broker is in maintenance, or
//! because their disk is full.

use super::broker_sessions::DiskState;
use super::image::{ClusterImage, PartitionImage, TopicImage};
use super::leader_racks::LeaderRacks;
use coreline_formats::ids::{BrokerId, PartitionId};

/// Returns partitions whose leader should hand over to the preferred leader, or to a replica in a better rack: `max` at most.
pub fn displaced(image: &ClusterImage, disk_of: &dyn Fn(BrokerId) -> DiskState, max: usize) -> Vec<PartitionId> {
    let all = image.topics().flat_map(|topic| better_leaders(image, topic, disk_of));
    all.map(|(id, _)| id).take(max).collect()
}

/// Returns the [displaced] partitions of a topic, each with its next leader, which is in sync and has room on its disk.
pub(super) fn better_leaders<'a>(
    image: &'a ClusterImage,
    topic: &'a TopicImage,
    disk_of: &'a dyn Fn(BrokerId) -> DiskState,
) -> impl Iterator<Item = (PartitionId, BrokerId)> {
    let racks = LeaderRacks::of_topic(image, topic);
    topic.partitions.iter().enumerate().filter_map(move |(index, partition)| {
        let can_lead = |id| is_ready(image, partition, id) && disk_of(id) == DiskState::HasRoom;
        let next = racks.better_leader(image, partition, can_lead).filter(|_| image.is_active(partition.leader))?;
        Some((topic.partition_id(index), next))
    })
}

/// Returns true if a broker is in sync, serves clients, and is not in maintenance.
pub(super) fn is_ready(image: &ClusterImage, partition: &PartitionImage, id: BrokerId) -> bool {
    partition.isr.contains(&id) && image.is_active(id) && !image.balancing.is_in_maintenance(id)
}

/// Returns partitions that a broker in maintenance leads, although a healthy one that is not in maintenance could: `max` at
/// most.
pub fn led_in_maintenance(
    image: &ClusterImage,
    broker: BrokerId,
    disk_of: &dyn Fn(BrokerId) -> DiskState,
    max: usize,
) -> Vec<PartitionId> {
    let can_lead = |id: &BrokerId| {
        image.is_active(*id) && !image.balancing.is_in_maintenance(*id) && disk_of(*id) == DiskState::HasRoom
    };
    find(image, max, |partition| image.leader_of(partition) == Some(broker) && partition.isr.iter().any(can_lead))
}

/// Returns partitions whose leader has a full disk, while another replica can lead: `max` at most.
pub fn without_room(image: &ClusterImage, disk_of: &dyn Fn(BrokerId) -> DiskState, max: usize) -> Vec<PartitionId> {
    if !image.brokers.keys().any(|id| image.is_active(*id) && disk_of(*id) == DiskState::Full) {
        return Vec::new();
    }
    find(image, max, |partition| successor_with_room(image, partition, LeaderRacks::default(), disk_of).is_some())
}

/// Returns who should lead a partition because the disk of its leader is full: the first in-sync replica with room. If the
/// disks of all are full, the leader stays: another one could not do more, and each election takes up room for metadata.
pub(crate) fn successor_with_room(
    image: &ClusterImage,
    partition: &PartitionImage,
    racks: LeaderRacks<'_>,
    disk_of: &dyn Fn(BrokerId) -> DiskState,
) -> Option<BrokerId> {
    if disk_of(partition.leader) != DiskState::Full {
        return None;
    }
    let can_lead =
        |id: &BrokerId| partition.isr.contains(id) && image.is_active(*id) && disk_of(*id) == DiskState::HasRoom;
    racks.in_order(image, partition).iter().copied().find(can_lead)
}

/// Returns the partitions that are `wanted`: `max` at most.
fn find(image: &ClusterImage, max: usize, wanted: impl Fn(&PartitionImage) -> bool) -> Vec<PartitionId> {
    let of_topic = |topic: &TopicImage| {
        let found = topic.partitions.iter().enumerate().filter(|(_, partition)| wanted(partition));
        found.map(|(index, _)| topic.partition_id(index)).collect::<Vec<_>>()
    };
    image.topics().flat_map(|topic| of_topic(topic)).take(max).collect()
}
