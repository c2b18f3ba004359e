//! Drives the [balancer](coreline_balancer). Any broker answers questions about it, and one of them
//! [runs](coreline_balancer::runner) it, so the active controller only checks and commits moves. Both happen on the last
//! shard, and plans are computed on a helper thread. While the balancer has no task, nothing is measured.
//!
//! | file | job |
//! | --- | --- |
//! | `loads` | measures the replicas of this broker, and collects the loads of all brokers |
//! | `pacer` | adapts the rate of moves to the latency of producers |
//! | `planner` | computes plans |
//! | `runner` | carries plans out |
//! | `task` | reports whether the task advances |

mod loads;
mod pacer;
mod planner;
mod runner;
mod task;

pub(crate) use loads::{measure, move_between_disks, sample};
pub(crate) use planner::{Planner, planning_shard};
pub(crate) use runner::run;
