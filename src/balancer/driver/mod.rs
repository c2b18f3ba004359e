//! Drives the balancer. Any broker answers questions about it, and one of them
//! [runs](coreline_cluster::singleton_tasks) it, so the active controller only checks and commits moves. Both happen on the last
//! shard, and plans are computed on a helper thread. While the balancer has no task, nothing is measured.
//!
//! | file | job |
//! | --- | --- |
//! | `crash_watch` | records which brokers keep restarting |
//! | `loads` | measures the replicas of this broker, and collects the loads of all brokers |
//! | `local_storage` | samples the replicas and disks of this broker, and moves replicas between the disks |
//! | `messages` | requests between the shards |
//! | `metrics` | the figures for the metrics page |
//! | `pacer` | adapts the rate of moves to the latency of producers |
//! | `planner` | computes plans |
//! | `runner` | carries plans out |
//! | `job_progress` | reports whether the task advances |

mod crash_watch;
mod job_progress;
mod loads;
mod local_storage;
mod messages;
mod metrics;
mod pacer;
mod planner;
mod runner;

pub(crate) use loads::measure;
pub(crate) use local_storage::move_between_disks;
pub(crate) use messages::{BalancerCall, BalancerReply};

use coreline_cluster::controller::commands::check_is_cluster;
use coreline_node::Shard;
use futures_util::future::join3;
use metrics::Figures;
use planner::Planner;
use std::rc::Rc;

/// The balancer of one shard. Lives as long as the shard.
#[derive(Debug)]
pub(crate) struct Balancer {
    pub(crate) shard: Rc<Shard>,
    /// Only that of the last shard is used.
    planner: Rc<Planner>,
}

impl Balancer {
    /// Creates the balancer of a shard, which does nothing yet.
    pub(crate) fn new(shard: Rc<Shard>) -> Self {
        Self { shard, planner: Rc::default() }
    }

    /// Starts its task, if this is the shard for that. Call this once.
    pub(crate) fn start(&self) {
        if self.shard.id != self.shard.last_shard() {
            return;
        }
        let (shard, planner) = (Rc::clone(&self.shard), Rc::clone(&self.planner));
        self.shard.spawn_until_shutdown("balancer", async move {
            Box::pin(join3(crash_watch::run(&shard), pacer::run(&shard), runner::run(Rc::clone(&shard), planner)))
                .await;
        });
    }

    /// Returns the state of the balancer in numbers, if this shard is the one that runs it.
    pub(crate) fn figures(&self) -> Option<Figures> {
        let (shard, image) = (&self.shard, self.shard.image());
        let runs_it = shard.id == shard.last_shard()
            && coreline_cluster::singleton_tasks::runner(&image) == Some(shard.node_id());
        (runs_it && check_is_cluster(&image).is_ok())
            .then(|| Figures::new(&image, self.planner.figures.get(), self.planner.started.get()))
    }

    /// Handles a request of this shard or of another.
    pub(crate) async fn serve(&self, call: BalancerCall) -> BalancerReply {
        match call {
            BalancerCall::Sample => BalancerReply::Sample(local_storage::sample(&self.shard).await),
            BalancerCall::Describe(scope, window) => {
                BalancerReply::Describe(Box::new(self.planner.describe(&self.shard, scope, window).await))
            }
        }
    }
}
