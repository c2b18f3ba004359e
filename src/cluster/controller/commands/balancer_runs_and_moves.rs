//! Commands of operators and of the balancer. All of them can be repeated: one that finds its result in
//! place succeeds, and changes nothing.

use super::decommission_and_maintenance::{
    cancel_decommission, decommission, finish_decommission, maintenance, set_unstable,
};
use super::reassignments::{ReassignmentRules, alter};
use super::{CommandError, Context, Evaluated, Outcome, Reassignment};
use crate::controller::balancing::{BalancingChange, Decision, OwnMove, Reason};
use crate::controller::image::{ClusterImage, PartitionImage};
use crate::controller::records::MetadataRecord;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, PartitionId};
use serde::{Deserialize, Serialize};

/// A reassignment that the balancer has planned.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    /// The partition.
    pub partition: PartitionId,
    /// The replicas that the plan has assumed. The move is refused if the partition has, or is getting, others.
    pub from: Vec<BrokerId>,
    /// The replicas afterwards, the preferred leader first.
    pub to: Vec<BrokerId>,
    /// Why.
    pub reason: Reason,
    /// The size of one replica.
    pub bytes: i64,
}

impl Move {
    /// Returns the brokers that have to copy the partition.
    pub fn receivers(&self) -> impl Iterator<Item = BrokerId> {
        self.to.iter().copied().filter(|id| !self.from.contains(id))
    }

    /// Returns true if the controller would accept the move.
    pub fn is_possible(&self, image: &ClusterImage) -> bool {
        let (state, Some(partition)) = (&image.balancing, image.partition(self.partition)) else { return false };
        // The command may have waited while an operator cancelled its cause.
        let is_wanted = match self.reason {
            Reason::Decommission(broker) => state.is_leaving(broker),
            Reason::Repair(broker) => !image.is_active(broker),
            Reason::OfflineDisk(broker) => {
                let is_waited_for = partition.isr.contains(&broker) || state.is_in_maintenance(broker);
                !is_waited_for
            }
            Reason::Restarts(broker) => state.is_unstable(broker),
            Reason::DiskUsage(_) => true,
            _ => state.is_running && !partition.is_reassigning() && partition.all_in_sync(),
        };
        is_wanted
            && (!partition.is_reassigning() || state.moves.contains_key(&self.partition))
            && partition.target().eq(self.from.iter().copied())
            && image.leader_of(partition).is_some()
            && self.receivers().all(|id| image.is_active(id) && state.mode(id).is_none())
    }

    /// Returns the move and its reason in words.
    pub fn describe(&self, image: &ClusterImage) -> String {
        let list = |ids: &[BrokerId]| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let (name, from, to) = (image.partition_name(self.partition), list(&self.from), list(&self.to));
        format!("reassigning {name} from brokers {from} to {to}, because {}", self.reason)
    }
}

/// See the comment at the top of this file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BalanceCommand {
    /// Begin or end the maintenance of a broker.
    Maintenance(BrokerId, bool),
    /// Begin to move all replicas off a broker.
    Decommission(BrokerId),
    /// Keep a broker that is being decommissioned, and cancel the moves in progress; or let a decommissioned one join again.
    CancelDecommission(BrokerId),
    /// Unregister a broker that is being decommissioned, and has neither replicas nor a vote.
    FinishDecommission(BrokerId),
    /// Begin a balancing run: because of an imbalance, or because an operator asks for it.
    Start(Option<Reason>),
    /// End the balancing run, and cancel the moves in progress.
    Cancel,
    /// End the balancing run, because nothing is left to improve.
    Finish,
    /// Start reassignments. Those that are no longer [possible](Move::is_possible) are left out.
    Move(Vec<Move>),
    /// Cancel reassignments of the balancer, because a new replica's broker is away.
    Abandon(Vec<PartitionId>),
    /// Record decisions that need no change of the metadata.
    Note(Vec<String>),
    /// Decommission a node id, even if no broker has ever registered with it.
    DecommissionUnknown(BrokerId),
    /// Record that a broker keeps restarting, or no longer does.
    Unstable(BrokerId, bool),
}

/// What a command changes.
#[derive(Debug, Default)]
pub(super) struct Changes {
    pub(super) records: Vec<MetadataRecord>,
    decisions: Vec<String>,
}

impl Changes {
    pub(super) fn of(change: BalancingChange, decision: String) -> Self {
        Self { records: vec![MetadataRecord::Balancing(change)], decisions: vec![decision] }
    }

    /// Adds the cancellation of the balancer's moves that are `wanted`. One that would need an unclean election goes on.
    pub(super) fn cancelling(
        mut self,
        image: &ClusterImage,
        context: &Context<'_>,
        wanted: impl Fn(PartitionId, &OwnMove) -> bool,
    ) -> Self {
        let moves = image.balancing.moves.iter().filter(|(id, own)| wanted(**id, own));
        self.records.extend(reassign(image, moves.map(|(id, _)| (*id, None)), context));
        self
    }
}

pub(super) fn evaluate(
    image: &ClusterImage,
    command: &BalanceCommand,
    (at_ms, validate_only): (i64, bool),
    context: &Context<'_>,
) -> Evaluated {
    match changes(image, command, context) {
        Ok(Changes { mut records, decisions }) if !validate_only => {
            let decided = |text: &String| BalancingChange::Decided(Decision { at_ms, text: text.clone() });
            records.extend(decisions.iter().map(decided).map(MetadataRecord::Balancing));
            (records, Outcome::Decisions(Ok(decisions)))
        }
        checked => (Vec::new(), Outcome::Decisions(checked.map(|_| Vec::new()))),
    }
}

/// Checks that other nodes can join this one, so that there can be anything to balance.
///
/// # Errors
/// `UNSUPPORTED_VERSION`.
pub fn check_is_cluster(image: &ClusterImage) -> Result<(), CommandError> {
    if image.voters.is_empty() {
        return Err(CommandError::new(ErrorCode::UnsupportedVersion, "this node is not part of a multi-node cluster"));
    }
    Ok(())
}

fn changes(image: &ClusterImage, command: &BalanceCommand, context: &Context<'_>) -> Result<Changes, CommandError> {
    let is_running = image.balancing.is_running;
    let running = |is_running, text: &str| Changes::of(BalancingChange::Running(is_running), text.to_owned());
    Ok(match command {
        BalanceCommand::Maintenance(broker, is_on) => maintenance(image, *broker, *is_on, context)?,
        BalanceCommand::Decommission(broker) => decommission(image, *broker, false)?,
        BalanceCommand::DecommissionUnknown(broker) => decommission(image, *broker, true)?,
        BalanceCommand::Unstable(broker, is_unstable) => set_unstable(image, *broker, *is_unstable)?,
        BalanceCommand::CancelDecommission(broker) => cancel_decommission(image, *broker, context)?,
        BalanceCommand::FinishDecommission(broker) => finish_decommission(image, *broker)?,
        BalanceCommand::Start(_) if is_running => Changes::default(),
        BalanceCommand::Start(None) => running(true, "balancing started at an operator's request"),
        BalanceCommand::Start(Some(reason)) => running(true, &format!("balancing started, because {reason}")),
        BalanceCommand::Cancel | BalanceCommand::Finish if !is_running => Changes::default(),
        BalanceCommand::Cancel => {
            running(false, "balancing cancelled at an operator's request")
                .cancelling(image, context, |_, own| own.reason.is_optional())
        }
        BalanceCommand::Finish => running(false, "balancing finished"),
        BalanceCommand::Move(moves) => start_moves(image, moves, context),
        BalanceCommand::Abandon(partitions) => {
            let mut changes = Changes::default().cancelling(image, context, |id, _| partitions.contains(&id));
            let cancelled = changes.records.iter().flat_map(changed_partitions).map(|id| image.partition_name(id));
            let text = |name| format!("cancelled the reassignment of {name}, because its new broker is away");
            changes.decisions = cancelled.map(text).collect();
            changes
        }
        BalanceCommand::Note(decisions) => Changes { records: Vec::new(), decisions: decisions.clone() },
    })
}

fn changed_partitions(record: &MetadataRecord) -> Vec<PartitionId> {
    let MetadataRecord::PartitionsChanged { topic, partitions } = record else { return Vec::new() };
    partitions.iter().map(|(index, _)| PartitionId { topic: *topic, index: *index }).collect()
}

pub(super) fn refuse<T>(message: String) -> Result<T, CommandError> {
    Err(CommandError::new(ErrorCode::InvalidRequest, message))
}

fn start_moves(image: &ClusterImage, moves: &[Move], context: &Context<'_>) -> Changes {
    let possible: Vec<&Move> = moves.iter().filter(|planned| planned.is_possible(image)).collect();
    let reassignments = reassign(image, possible.iter().map(|planned| (planned.partition, Some(&planned.to))), context);
    let accepted: Vec<PartitionId> = reassignments.iter().flat_map(changed_partitions).collect();
    let mut changes = Changes::default();
    for planned in possible.into_iter().filter(|planned| accepted.contains(&planned.partition)) {
        let own = OwnMove { target: planned.to.clone().into(), reason: planned.reason, bytes: planned.bytes };
        changes.records.push(MetadataRecord::Balancing(BalancingChange::Moving(planned.partition, own)));
        changes.decisions.push(planned.describe(image));
    }
    changes.records.extend(reassignments);
    changes
}

/// Returns the records of ordinary reassignments, so that Kafka's tools list and cancel them.
fn reassign<'a>(
    image: &ClusterImage,
    targets: impl Iterator<Item = (PartitionId, Option<&'a Vec<BrokerId>>)>,
    context: &Context<'_>,
) -> Vec<MetadataRecord> {
    let reassignment = |(id, target): (PartitionId, Option<&Vec<BrokerId>>)| {
        let (topic, replicas) = (image.topic_by_id(id.topic)?, target.map(|ids| ids.iter().map(|id| id.0).collect()));
        let is_safe = |partition: &PartitionImage| target.is_some() || may_cancel(image, partition);
        image.partition(id).filter(|partition| is_safe(partition))?;
        Some(Reassignment { topic: topic.name.to_string(), partition: id.index.0, replicas })
    };
    let asked: Vec<Reassignment> = targets.filter_map(reassignment).collect();
    alter(image, &asked, ReassignmentRules { factor_may_change: false, unclean: false }, context).0
}

/// Returns true if one of the old replicas is in sync and running. Otherwise a cancellation could lose records, which the
/// balancer must not do even where a topic allows unclean elections.
fn may_cancel(image: &ClusterImage, partition: &PartitionImage) -> bool {
    partition.isr.iter().any(|id| !partition.adding.contains(id) && image.is_active(*id))
}
