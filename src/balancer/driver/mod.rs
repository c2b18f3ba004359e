//! Drives the balancer. Any broker answers questions about it, and one of them
//! [runs](coreline_cluster::singleton_tasks) it, so the active controller only checks and commits moves. Both happen on the last
//! shard, and plans are computed on a helper thread. While the balancer has no task, nothing is measured.
//!
//! | file | job |
//! | --- | --- |
//! | `loads` | measures the replicas of this broker, and collects the loads of all brokers |
//! | `messages` | requests between the shards |
//! | `pacer` | adapts the rate of moves to the latency of producers |
//! | `planner` | computes plans |
//! | `runner` | carries plans out |
//! | `job_progress` | reports whether the task advances |

mod job_progress;
mod loads;
mod messages;
mod pacer;
mod planner;
mod runner;

pub(crate) use loads::measure;
pub use messages::{BalancerCall, BalancerReply};

use crate::host::BalancerHost;
use coreline_io::{TaskGroup, Tasks};
use futures_util::future::{join, select};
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
    #[must_use]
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
            let balancing = join(pacer::run(&*host), runner::run(Rc::clone(&host), planner));
            select(pin!(balancing), pin!(host.shutdown().requested())).await;
        });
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
