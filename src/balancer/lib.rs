//! The balancer: decides which replicas move to other brokers or disks, and which replicas should lead. `driver`
//! runs it on a shard, `handlers` has its APIs, and [`plug()`] connects both to the broker.
//! [`core_balancing`](coreline_cluster::controller::core_balancing) does the same for the cores of one broker.
//!
//! `plan` is a function of the metadata, the loads that brokers report, and a `Goal`. It works on a model in which every
//! reassignment in progress is complete, so a plan that is computed halfway continues the earlier one.
//!
//! Plans are not stored. The metadata holds the task, the modes of brokers and the moves in progress, and the rest can
//! be planned again, so a task survives the loss of any node.
//!
//! | file | job |
//! | --- | --- |
//! | `model` | the cluster as the planner sees and changes it |
//! | `pause_conditions` | when the balancer must wait |
//! | `broker_fair_shares` | the fair share of each broker, as far as racks allow it |
//! | `imbalance_penalty` | how far each broker is from its share, and whether a move helps |
//! | `move_constraints` | the tallies of all replicas, and the rules that every move obeys |
//! | `rack_rules` | preferred racks, and brokers without a rack |
//! | `evacuation` | moves that are necessary: off brokers that leave, and off disks that are offline or filling up |
//! | `replica_balancing` | moves that even out racks, writes, bytes and replica counts |
//! | `leader_balancing` | preferred leaders |
//! | `disk_balancing` | moves between the disks of a broker |
//! | `concurrent_move_limits` | which planned moves start now |
//! | `crash_loops` | which brokers keep restarting |
//! | `plan_history` | what the balancer remembers between plans |
//! | `rates` | the loads of a broker's replicas, from two samples |
//! | `report` | the response to DescribeBalance |
//! | `tolerance` | when an automatic run starts, and when a run ends |
//! | `plan_steps` | the order of the steps of a plan |

mod broker_fair_shares;
mod concurrent_move_limits;
mod crash_loops;
mod disk_balancing;
mod driver;
mod evacuation;
mod handlers;
mod imbalance_penalty;
mod leader_balancing;
mod model;
mod move_constraints;
mod pause_conditions;
mod plan_history;
mod plan_steps;
mod plug;
mod rack_rules;
mod rates;
mod replica_balancing;
mod report;
#[cfg(test)]
mod tests;
mod tolerance;

pub(crate) use concurrent_move_limits::Schedule;
pub(crate) use plan_history::{Memory, Situation};
pub(crate) use plan_steps::{DiskMove, Goal, Plan, plan};
pub use plug::plug;
pub(crate) use report::report;
pub(crate) use tolerance::Tolerance;

use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::replica_loads::ReplicaLoadsResponse;
use std::collections::BTreeMap;

/// What the brokers that have responded report.
pub(crate) type Loads = BTreeMap<BrokerId, ReplicaLoadsResponse>;
