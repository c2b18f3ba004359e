//! Makes a plan: the order in which its kinds of moves are chosen.

use crate::model::Model;
use crate::move_constraints::Placement;
use crate::tolerance::Tolerance;
use crate::{Loads, disk_balancing, evacuation, leader_balancing, pause_conditions, replica_balancing};
use coreline_cluster::controller::balancing::Reason;
use coreline_cluster::controller::balancing::reassignment_completion::Wait;
use coreline_cluster::controller::commands::Move;
use coreline_cluster::controller::elections::ElectionSettings;
use coreline_cluster::controller::{ClusterImage, TopicImage};
use coreline_formats::ids::{BrokerId, PartitionId};
use std::collections::{BTreeMap, BTreeSet};

/// What a plan is to achieve, besides emptying the brokers that are being decommissioned.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Goal {
    /// A further broker to empty, for a dry run.
    pub decommission: Option<BrokerId>,
    /// Brokers whose replicas are re-created elsewhere.
    pub gone: BTreeSet<BrokerId>,
    /// Brokers with a disk that has been offline for too long. The replicas on it are re-created elsewhere.
    pub with_dead_disks: BTreeSet<BrokerId>,
    /// Whether to move replicas off disks that are filling up.
    pub relieves_disks: bool,
    /// `coreline.cluster.balance.disk.percent`.
    pub disk_percent: i64,
    /// Present if the cluster is to be evened out.
    pub tolerance: Option<Tolerance>,
    /// Partitions that move only if they must.
    pub held: BTreeSet<PartitionId>,
    /// Topics that move only if they must: names, and prefixes that end in `*`.
    pub excluded: Vec<String>,
    /// The settings for topics of which the metadata has none.
    pub elections: ElectionSettings,
}

impl Goal {
    /// Returns true if a topic is excluded. One in the trash counts under the name that it had.
    pub(crate) fn excludes(&self, topic: &TopicImage) -> bool {
        let name: &str = topic.trashed.as_ref().map_or(&*topic.name, |trashed| &*trashed.name);
        let matches = |entry: &String| entry.strip_suffix('*').map_or(entry == name, |prefix| name.starts_with(prefix));
        self.excluded.iter().any(matches)
    }
}

/// A move of a replica between the disks of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DiskMove {
    /// The partition.
    pub partition: PartitionId,
    /// The broker.
    pub broker: BrokerId,
    /// The position of the new directory in `log.dirs`.
    pub disk: i16,
    /// Why.
    pub reason: Reason,
    /// The size of the replica.
    pub bytes: i64,
}

/// What remains to be done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Plan {
    /// At most one for each partition. The necessary ones come first.
    pub moves: Vec<Move>,
    /// Moves between disks.
    pub disk_moves: Vec<DiskMove>,
    /// Why the cluster is not evened out now.
    pub paused: Option<String>,
    /// Why replicas that have to move cannot.
    pub obstacles: Vec<String>,
    /// The partitions that operators are reassigning.
    pub of_operators: Vec<PartitionId>,
    /// What each reassignment in progress waits for.
    pub waits: BTreeMap<PartitionId, Wait>,
}

impl Plan {
    /// Returns the reason of the first move; `None` if there is nothing to do.
    pub(crate) fn reason(&self) -> Option<Reason> {
        self.moves.first().map(|first| first.reason).or_else(|| Some(self.disk_moves.first()?.reason))
    }
}

fn waits(image: &ClusterImage, goal: &Goal) -> BTreeMap<PartitionId, Wait> {
    let mut waits = BTreeMap::new();
    for topic in image.topics() {
        for (index, partition) in topic.partitions.iter().enumerate().filter(|(_, p)| p.is_reassigning()) {
            let wait = match image.leader_of(partition) {
                None => Some(Wait::Leader),
                Some(_) => Wait::of(image, goal.elections.of_topic(image, topic), partition, |id| image.is_active(id)),
            };
            waits.extend(wait.map(|wait| (topic.partition_id(index), wait)));
        }
    }
    waits
}

/// Returns the moves that reach a goal. This may take seconds in a large cluster: do not call it on a shard.
pub(crate) fn plan(image: &ClusterImage, loads: &Loads, goal: &Goal) -> Plan {
    let mut plan = Plan { paused: pause_conditions::pause(image, loads), waits: waits(image, goal), ..Plan::default() };
    if let Some(outage) = pause_conditions::outage(image) {
        plan.obstacles.push(outage);
        return plan;
    }
    let tolerance = goal.tolerance.filter(|_| plan.paused.is_none());
    let mut placement = Placement::new(Model::new(image, loads, goal), tolerance.unwrap_or(Tolerance::TARGET));
    plan.obstacles = evacuation::replace_replicas(&mut placement, image, loads, goal);
    if goal.relieves_disks {
        plan.obstacles.extend(evacuation::relieve_disks(&mut placement, &mut plan.disk_moves));
    }
    if tolerance.is_some() {
        replica_balancing::even_out(&mut placement);
    }
    let mut model = placement.into_model();
    // Without a tolerance, only partitions that move anyway get another preferred leader.
    leader_balancing::even_out(&mut model, tolerance);
    if let Some(tolerance) = tolerance {
        disk_balancing::even_out(&mut model, tolerance, &mut plan.disk_moves);
    }
    Plan { moves: model.moves(), of_operators: model.of_operators(), ..plan }
}
