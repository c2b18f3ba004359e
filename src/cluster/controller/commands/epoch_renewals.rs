//! New leader epochs for a leader that has retracted batches from its followers. Nothing else of the partition changes.

use super::alter_partition::refuse_stale;
use super::elect_leaders::ChangedPartitions;
use super::{CommandError, Evaluated};
use crate::controller::image::{ClusterImage, PartitionImage};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, LeaderEpoch, PartitionId};

/// Ends the given leader epochs, one by one. A repeated or late command changes nothing.
pub(super) fn renew(
    image: &ClusterImage,
    (leader, epoch): (BrokerId, i64),
    partitions: &[(PartitionId, LeaderEpoch)],
) -> Evaluated {
    if let Some(refused) = refuse_stale(image, (leader, epoch), partitions.len()) {
        return refused;
    }
    ChangedPartitions::one_by_one(partitions, |changed, &(id, ending)| {
        let led = changed.find(image, id).map(|(_, partition)| partition);
        let led = led.filter(|partition| partition.leader == leader && partition.leader_epoch == ending);
        let renewed = led.map(|partition| PartitionImage {
            leader_epoch: LeaderEpoch(ending.0.saturating_add(1)),
            partition_epoch: partition.partition_epoch.wrapping_add(1),
            ..partition.clone()
        });
        let refusal = || {
            let message = format!("broker {leader} does not lead partition {id} in leader epoch {ending}");
            CommandError::new(ErrorCode::FencedLeaderEpoch, message)
        };
        (id, renewed.ok_or_else(refusal))
    })
}
