//! The balancer: decides which replicas move to other brokers or disks, and which replicas should lead. [`driver`]
//! runs it on a shard, which it reaches through [`host`], and [`handlers`] has its APIs.
//! [`core_balancing`](coreline_cluster::controller::core_balancing) does the same for the cores of one broker.
//!
//! [`plan`] is a function of the metadata, the loads that brokers report, and a [`Goal`]. It works on a model in which every
//! reassignment in progress is complete, so a plan that is computed halfway continues the earlier one.
//!
//! | file | job |
//! | --- | --- |
//! | `model` | the cluster as the planner sees and changes it |
//! | `pause_conditions` | when the balancer must wait |
//! | `broker_fair_shares` | the fair share of each broker, as far as racks allow it |
//! | `imbalance_penalty` | how far each broker is from its share, and whether a move helps |
//! | `placement` | the tallies of all replicas, and the rules that every move obeys |
//! | `evacuation` | moves that are necessary: off brokers that leave, and off disks that are filling up |
//! | `replica_balancing` | moves that even out racks, writes, bytes and replica counts |
//! | `leaders` | preferred leaders |
//! | `disks` | moves between the disks of a broker |
//! | `concurrent_move_limits` | which planned moves start now |
//! | `move_rate_controller` | how fast they are copied |
//! | `broker_move_throttle` | keeps the copies of one broker to that rate |
//! | `plan_history` | what the balancer remembers between plans |
//! | `rates` | the loads of a broker's replicas, from two samples |
//! | `report` | the response to DescribeBalance |

mod broker_fair_shares;
pub mod broker_move_throttle;
mod concurrent_move_limits;
mod disks;
pub mod driver;
mod evacuation;
pub mod handlers;
pub mod host;
mod imbalance_penalty;
mod leaders;
mod model;
pub mod move_rate_controller;
mod pause_conditions;
mod placement;
mod plan_history;
pub mod rates;
mod replica_balancing;
mod report;
#[cfg(test)]
mod tests;

pub use concurrent_move_limits::Schedule;
pub use coreline_cluster::singleton_tasks::staying_broker as runner;
pub use plan_history::{Memory, Situation};
pub use report::report;

use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::balancing::Reason;
use coreline_cluster::controller::commands::Move;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_formats::protocol::replica_loads::ReplicaLoadsResponse;
use model::Model;
use placement::Placement;
use std::collections::{BTreeMap, BTreeSet};

/// What the brokers that have responded report.
pub type Loads = BTreeMap<BrokerId, ReplicaLoadsResponse>;

/// How far a broker may be from its share, in percent of that share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tolerance {
    /// For bytes and counts.
    pub stored_percent: i64,
    /// For rates, which vary from one measurement to the next.
    pub rate_percent: i64,
}

impl Tolerance {
    /// A balancing run ends within this tolerance.
    pub const TARGET: Self = Self { stored_percent: 2, rate_percent: 15 };
    /// An automatic run starts only beyond this one. The gap between the two prevents oscillation.
    pub const TRIGGER: Self = Self { stored_percent: 15, rate_percent: 40 };
}

/// What a plan is to achieve, besides emptying the brokers that are being decommissioned.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Goal {
    /// A further broker to empty, for a dry run.
    pub decommission: Option<BrokerId>,
    /// Brokers whose replicas are re-created elsewhere.
    pub gone: BTreeSet<BrokerId>,
    /// Whether to move replicas off disks that are filling up.
    pub relieves_disks: bool,
    /// `coreline.cluster.balance.disk.percent`.
    pub disk_percent: i64,
    /// Present if the cluster is to be evened out.
    pub tolerance: Option<Tolerance>,
    /// Partitions that move only if they must.
    pub held: BTreeSet<PartitionId>,
}

/// A move of a replica between the disks of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskMove {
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
pub struct Plan {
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
}

impl Plan {
    /// Returns the reason of the first move; `None` if there is nothing to do.
    #[must_use]
    pub fn reason(&self) -> Option<Reason> {
        self.moves.first().map(|first| first.reason).or_else(|| Some(self.disk_moves.first()?.reason))
    }
}

/// Returns the moves that reach a goal. This may take seconds in a large cluster: do not call it on a shard.
#[must_use]
pub fn plan(image: &ClusterImage, loads: &Loads, goal: &Goal) -> Plan {
    let mut plan = Plan { paused: pause_conditions::pause(image, loads), ..Plan::default() };
    if let Some(outage) = pause_conditions::outage(image) {
        plan.obstacles.push(outage);
        return plan;
    }
    let tolerance = goal.tolerance.filter(|_| plan.paused.is_none());
    let mut placement = Placement::new(Model::new(image, loads, goal), tolerance.unwrap_or(Tolerance::TARGET));
    plan.obstacles = evacuation::empty_brokers(&mut placement, image);
    if goal.relieves_disks {
        plan.obstacles.extend(evacuation::relieve_disks(&mut placement, &mut plan.disk_moves));
    }
    if tolerance.is_some() {
        replica_balancing::even_out(&mut placement);
    }
    let mut model = placement.into_model();
    // Without a tolerance, only partitions that move anyway get another preferred leader.
    leaders::even_out(&mut model, tolerance);
    if let Some(tolerance) = tolerance {
        disks::even_out(&mut model, tolerance, &mut plan.disk_moves);
    }
    Plan { moves: model.moves(), of_operators: model.of_operators(), ..plan }
}

// The names that they were released with.
pub use move_rate_controller as pace;
