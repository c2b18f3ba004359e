//! Drives the balancer. Any broker answers questions about it, and one of them
//! [runs](coreline_cluster::singleton_tasks) it, so the active controller only checks and commits moves. Both happen on the last
//! shard, and plans are computed on a helper thread. While the balancer has no task, nothing is measured.
//!
//! | file | job |
//! | --- | --- |
//! | `crash_watch` | records which brokers keep restarting |
//! | `loads` | measures the replicas of this broker, and collects the loads of all brokers |
//! | `messages` | requests between the shards |
//! | `metrics` | the figures for the metrics page |
//! | `pacer` | adapts the rate of moves to the latency of producers |
//! | `planner` | computes plans |
//! | `runner` | carries plans out |
//! | `job_progress` | reports whether the task advances |

mod crash_watch;
mod job_progress;
mod loads;
mod messages;
mod metrics;
mod pacer;
mod planner;
mod runner;

pub(crate) use loads::measure;
pub use messages::{BalancerCall, BalancerReply};
pub use metrics::Figures;

use crate::host::BalancerHost;
use coreline_cluster::controller::commands::check_is_cluster;
use coreline_io::TaskGroup;
use futures_util::future::{join3, select};
use planner::Planner;
use std::pin::pin;
use std::rc::Rc;

/// The balancer of one shard. Lives as long as the shard.
#[derive(Debug)]
pub struct Balancer<H> {
    host: Rc<H>,
    /// Only that of the last shard is used.
    planner: Rc<Planner>,
}

impl<H: BalancerHost> Balancer<H> {
    /// Creates the balancer of a shard, which does nothing yet.
    pub fn new(host: Rc<H>) -> Self {
        Self { host, planner: Rc::default() }
    }

    /// Returns the shard.
    pub fn host(&self) -> &H {
        &self.host
    }

    /// Starts its task, if this is the shard for that. Call this once.
    pub fn start(&self) {
        if self.host.id() != self.host.last_shard() {
            return;
        }
        let (host, planner) = (Rc::clone(&self.host), Rc::clone(&self.planner));
        self.host.runtime().spawn(TaskGroup::Background, "balancer", async move {
            let balancing = join3(crash_watch::run(&*host), pacer::run(&*host), runner::run(Rc::clone(&host), planner));
            select(pin!(balancing), pin!(host.shutdown().requested())).await;
        });
    }

    /// Returns the state of the balancer in numbers, if this shard is the one that runs it.
    pub fn figures(&self) -> Option<Figures> {
        let (host, image) = (self.host(), self.host.image());
        let runs_it =
            host.id() == host.last_shard() && coreline_cluster::singleton_tasks::runner(&image) == Some(host.node_id());
        (runs_it && check_is_cluster(&image).is_ok())
            .then(|| Figures::new(&image, self.planner.figures.get(), self.planner.started.get()))
    }

    /// Handles a request of this shard or of another.
    pub async fn serve(&self, call: BalancerCall) -> BalancerReply {
        match call {
            BalancerCall::Sample => BalancerReply::Sample(self.host.sample().await),
            BalancerCall::Describe(scope, window) => {
                BalancerReply::Describe(Box::new(self.planner.describe(self.host(), scope, window).await))
            }
        }
    }
}
