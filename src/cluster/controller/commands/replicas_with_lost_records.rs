//! Takes a broker out of the replicas that may lead a partition, because it may lack records: after a power loss, a
//! salvaged journal or corrupt files.

use super::alter_partition::{refuse, refuse_stale};
use super::elect_leaders::ChangedPartitions;
use super::{CommandError, Context, Evaluated};
use crate::controller::elections::ElectionRules;
use crate::controller::image::{ClusterImage, PartitionImage};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, LeaderEpoch, PartitionId};
use std::cmp::Reverse;

/// How sure a broker is that it lacks records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loss {
    /// It may be the best that is left, so it stays where no other replica can lead.
    Possible,
    /// It has none of them.
    Certain,
}

/// Takes a broker out of the replicas that may lead partitions, one by one, because it may lack records of them.
pub(super) fn lose_records(
    image: &ClusterImage,
    (broker, epoch): (BrokerId, i64),
    partitions: &[PartitionId],
    loss: Loss,
    context: &Context<'_>,
) -> Evaluated {
    if let Some(refused) = refuse_stale(image, (broker, epoch), partitions.len()) {
        return refused;
    }
    ChangedPartitions::one_by_one(partitions, |changed, id| {
        (*id, lose_one(image, changed, (broker, loss), *id, context))
    })
}

/// Returns a partition without a broker among the replicas that may lead. It begins another leader epoch also if the
/// leader stays: that must forget how far the broker was, or would ask for it again.
fn lose_one(
    image: &ClusterImage,
    changed: &ChangedPartitions,
    (broker, loss): (BrokerId, Loss),
    id: PartitionId,
    context: &Context<'_>,
) -> Result<PartitionImage, CommandError> {
    let Some((topic, partition)) = changed.find(image, id).filter(|(_, partition)| partition.is_on(broker)) else {
        return refuse(ErrorCode::UnknownTopicOrPartition, format!("broker {broker} has no replica of partition {id}"));
    };
    let is_active = |other| other != broker && image.is_active(other);
    let others = || partition.isr.iter().chain(&partition.eligible).filter(|other| **other != broker);
    let is_there = others().any(|other| is_active(*other) && !(context.may_have_ended)(*other));
    if loss == Loss::Possible && !is_there && !is_behind_salvaged(partition, (broker, id), context) {
        return if others().any(|other| (context.may_serve_soon)(*other, id)) {
            let message = "another replica with all records may become available soon".to_owned();
            refuse(ErrorCode::LeaderNotAvailable, message)
        } else {
            let message = "no other replica with all records is available".to_owned();
            refuse(ErrorCode::EligibleLeadersNotAvailable, message)
        };
    }
    let rules = ElectionRules { emptied: Some(broker), ..context.election_rules(image, topic, &is_active) };
    let partition_epoch = partition.partition_epoch.wrapping_add(1);
    let after = rules.settle(partition, &partition.isr);
    let mut after = after.unwrap_or_else(|| PartitionImage { partition_epoch, ..partition.clone() });
    after.leader_epoch = after.leader_epoch.max(LeaderEpoch(partition.leader_epoch.0.saturating_add(1)));
    Ok(after)
}

/// Returns true if all brokers that may lead a partition wait with salvaged journals, and the log of another one than
/// `broker` reaches further. Nobody else may have what that one lacks, so it need not wait for them. Of equal logs, that
/// of the first replica counts.
fn is_behind_salvaged(
    partition: &PartitionImage,
    (broker, id): (BrokerId, PartitionId),
    context: &Context<'_>,
) -> bool {
    let end = |replica: &BrokerId| {
        let place = partition.replicas.iter().position(|other| other == replica);
        Some(((context.salvaged_end)(*replica, id)?, Reverse(place)))
    };
    let may_lead = partition.isr.iter().chain(&partition.eligible);
    let ends: Option<Vec<_>> = may_lead.map(end).collect();
    end(&broker).zip(ends).is_some_and(|(own, ends)| ends.iter().any(|other| *other > own))
}
