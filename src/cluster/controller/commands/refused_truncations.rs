//! Decides between a leader and a follower that refuses to truncate below its high watermark.
//!
//! | the follower | result |
//! | --- | --- |
//! | is in sync or eligible | it leads. The leader cannot have committed anything without it |
//! | is neither, and has the higher high watermark | it leads, unless an eligible replica can |
//! | is neither, and the leader has committed as much or more | the leader stays, and its election is recorded as unclean |
//!
//! In the last two cases, both may have committed different records at the same offsets, if the short leader had enough
//! in-sync replicas to accept writes. Then the side with fewer committed records sets them aside:
//!
//! ```text
//! follower   epoch 3: 0..1000                  leads from now on
//! leader     epoch 3: 0..100   epoch 5: ..130  follows, refuses in turn, is overruled, and sets 100..130 aside
//! ```
//! Each change of the leader removes a candidate or raises the high watermark, so the exchange ends.

use super::alter_partition::refuse_stale;
use super::elect_leaders::ChangedPartitions;
use super::{CommandError, Context, Evaluated};
use crate::controller::BrokerList;
use crate::controller::elections::ElectionRules;
use crate::controller::image::{ClusterImage, PartitionImage};
use crate::controller::unclean_election_history::is_protected;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, LeaderEpoch, Offset, PartitionId};
use serde::{Deserialize, Serialize};

/// A follower has committed records that its leader lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusedTruncation {
    /// The partition.
    pub partition: PartitionId,
    /// The epoch of the leader. Another one is refused.
    pub leader_epoch: LeaderEpoch,
    /// The follower's high watermark.
    pub high_watermark: Offset,
    /// The leader epoch of the follower's last committed record; -1 if it is not known.
    pub committed_epoch: LeaderEpoch,
    /// The leader's high watermark, as it has told the follower.
    pub leader_high_watermark: Offset,
}

/// Decides the refusals of a follower, one by one.
pub(super) fn decide(
    image: &ClusterImage,
    (follower, epoch): (BrokerId, i64),
    refusals: &[RefusedTruncation],
    context: &Context<'_>,
) -> Evaluated {
    if let Some(refused) = refuse_stale(image, (follower, epoch), refusals.len()) {
        return refused;
    }
    ChangedPartitions::one_by_one(refusals, |changed, refusal| {
        (refusal.partition, decide_one(image, changed, follower, refusal, context))
    })
}

fn decide_one(
    image: &ClusterImage,
    changed: &ChangedPartitions,
    follower: BrokerId,
    refusal: &RefusedTruncation,
    context: &Context<'_>,
) -> Result<PartitionImage, CommandError> {
    let refuse = |code, message: String| Err(CommandError::new(code, message));
    let id = refusal.partition;
    let found = changed.find(image, id).filter(|(_, found)| found.is_on(follower) && found.leader != follower);
    let Some((topic, partition)) = found else {
        return refuse(ErrorCode::UnknownTopicOrPartition, format!("broker {follower} does not follow partition {id}"));
    };
    let (told, known) = (refusal.leader_epoch, partition.leader_epoch);
    if told != known {
        return refuse(ErrorCode::FencedLeaderEpoch, format!("the leader epoch is {known}, not {told}"));
    }
    if !is_protected(partition, follower, refusal.committed_epoch) {
        return refuse(ErrorCode::ElectionNotNeeded, "an unclean election may have discarded these records".to_owned());
    }
    if !partition.is_candidate(follower) && refusal.high_watermark <= refusal.leader_high_watermark {
        let unclean_epoch = LeaderEpoch(refusal.committed_epoch.0.saturating_add(1));
        let (leader_epoch, partition_epoch) = (known.max(unclean_epoch), partition.partition_epoch.wrapping_add(1));
        return Ok(PartitionImage { unclean_epoch, leader_epoch, partition_epoch, ..partition.clone() });
    }
    if !image.is_active(follower) {
        return refuse(ErrorCode::IneligibleReplica, format!("broker {follower} is fenced, and cannot lead yet"));
    }
    let is_active = |broker| image.is_active(broker);
    let isr = if partition.isr.contains(&follower) {
        partition.isr.clone()
    } else if !partition.is_candidate(follower) && partition.eligible.iter().copied().any(is_active) {
        BrokerList::default()
    } else {
        // The in-sync replicas have the log of the short leader.
        [follower].into()
    };
    let (emptied, preferred) = (Some(partition.leader), Some(follower));
    let rules = ElectionRules { emptied, preferred, ..context.election_rules(image, topic, &is_active) };
    let before = PartitionImage { isr, ..partition.clone() };
    Ok(rules.settle(&before, &before.isr).unwrap_or_else(|| partition.clone()))
}
