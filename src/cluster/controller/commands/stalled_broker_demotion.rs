//! What the [standing](crate::stalls::slow_broker_verdicts) of a broker means for its partitions. Unlike fencing, a demotion never
//! takes a partition offline and never leaves too few replicas in sync, or [too few racks](InSyncRule::may_evict):
//!
//! ```text
//! broker 1 is   leader   ISR          leader   ISR
//! slow          1        1 2 3   ──▶  2        1 2 3
//! stalled       1        1 2 3   ──▶  2        2 3
//! stalled       1        1 2     ──▶  2        1 2
//! stalled       1        1       ──▶  1        1
//! ```

use super::alter_partition::refuse_stale;
use super::elect_leaders::ChangedPartitions;
use super::partition_sweep::Sweep;
use super::{CommandError, Context, Evaluated};
use crate::controller::InSyncRule;
use crate::controller::broker_sessions::DiskState;
use crate::controller::elections::{ElectionRules, ElectionSettings};
use crate::controller::image::{ClusterImage, PartitionImage, TopicImage};
use crate::controller::leader_racks::LeaderRacks;
use crate::stalls::Standing;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, LeaderEpoch, PartitionId, PartitionIndex};

/// Returns the sweep that takes leadership away from slow and stalled brokers, and the latter out of the ISR.
pub(super) fn demote(image: &ClusterImage, context: &Context<'_>) -> Sweep {
    Sweep::Demote(image.brokers.keys().copied().filter(|id| (context.standing_of)(*id) >= Standing::Slow).collect())
}

/// Returns the partitions of a topic that change when these brokers are demoted.
pub(super) fn demote_topic(
    image: &ClusterImage,
    topic: &TopicImage,
    demoted: &[BrokerId],
    context: &Context<'_>,
) -> Vec<(PartitionIndex, PartitionImage)> {
    let settings = (context.elections.of_topic(image, topic), LeaderRacks::of_topic(image, topic));
    let numbered = (0..).map(PartitionIndex).zip(&topic.partitions);
    let affected = numbered.filter(|(_, partition)| partition.isr.iter().any(|id| demoted.contains(id)));
    let changed = affected
        .filter_map(|(index, before)| Some((index, demote_in(image, before, settings, context.standing_of, context)?)));
    changed.collect()
}

/// Demotes a broker in single partitions. Each change begins a leader epoch, so that the leader forgets how far the broker was.
pub(super) fn demote_replicas(
    image: &ClusterImage,
    (broker, epoch): (BrokerId, i64),
    partitions: &[PartitionId],
    context: &Context<'_>,
) -> Evaluated {
    if let Some(refused) = refuse_stale(image, (broker, epoch), partitions.len()) {
        return refused;
    }
    let standing_of = |id| if id == broker { Standing::Stalled } else { (context.standing_of)(id) };
    ChangedPartitions::one_by_one(partitions, |changed, id| {
        let after = changed.find(image, *id).and_then(|(topic, before)| {
            let settings = (context.elections.of_topic(image, topic), LeaderRacks::of_topic(image, topic));
            let after = demote_in(image, before, settings, &standing_of, context)?;
            let leader_epoch = after.leader_epoch.max(LeaderEpoch(before.leader_epoch.0.saturating_add(1)));
            Some(PartitionImage { leader_epoch, ..after })
        });
        let is_needed =
            || CommandError::new(ErrorCode::ElectionNotNeeded, "the partition needs this replica".to_owned());
        (*id, after.ok_or_else(is_needed))
    })
}

/// Returns what becomes of one partition, or `None` if it stays as it is.
fn demote_in(
    image: &ClusterImage,
    partition: &PartitionImage,
    (settings, leader_racks): (ElectionSettings, LeaderRacks<'_>),
    standing_of: &dyn Fn(BrokerId) -> Standing,
    context: &Context<'_>,
) -> Option<PartitionImage> {
    let (leader, Context { may_have_ended, disk_of, .. }) = (image.leader_of(partition)?, context);
    let is_active = |id| image.is_active(id);
    let works = |id: &BrokerId| {
        partition.isr.contains(id) && is_active(*id) && !may_have_ended(*id) && standing_of(*id) < Standing::Slow
    };
    let order = leader_racks.in_order(image, partition);
    let working = || order.iter().copied().filter(works);
    let successor = || working().filter(|id| disk_of(*id) != DiskState::Full).min_by_key(|id| standing_of(*id));
    let preferred = if standing_of(leader) >= Standing::Slow { successor() } else { None };
    let stays = |id: &BrokerId| standing_of(*id) < Standing::Stalled || *id == preferred.unwrap_or(leader);
    let left: Vec<BrokerId> = partition.isr.iter().copied().filter(stays).collect();
    let rule = settings.rule(image, partition);
    let may_shrink =
        rule.is_enough_after_eviction(&working().collect::<Vec<_>>()) && rule.may_evict(&partition.isr, &left);
    let isr: &[BrokerId] = if may_shrink { &left } else { &partition.isr };
    let compares_logs = context.comparison.is_some();
    let rules = ElectionRules {
        image,
        is_active: &is_active,
        emptied: None,
        may_have_ended,
        standing_of,
        settings,
        leader_racks,
        preferred,
        compares_logs,
    };
    rules.settle(partition, isr)
}

/// Removes the stalled brokers from those that a leader wants to add to the ISR, unless the partition needs them. Returns
/// true if it has removed one. Probations are left to the leader, which knows whether its writes are held up.
pub(super) fn keep_out(
    partition: &PartitionImage,
    isr: &mut Vec<BrokerId>,
    rule: &InSyncRule,
    context: &Context<'_>,
) -> bool {
    let may_join = |id: &BrokerId| partition.isr.contains(id) || (context.standing_of)(*id) < Standing::Stalled;
    let left: Vec<BrokerId> = isr.iter().copied().filter(may_join).collect();
    let keeps_out = left.len() < isr.len() && rule.may_evict(isr, &left);
    if keeps_out {
        *isr = left;
    }
    keeps_out
}
