//! Brings the stuck jobs of dedicated controllers to `coreline status`. Clients often cannot reach a controller listener, so one
//! broker asks, and reports these jobs like its own.

use super::Controller;
use coreline_cluster::controller::node_messages::{NodeRequest, NodeResponse, StuckJob};
use coreline_cluster::singleton_tasks::runner;
use coreline_formats::ids::BrokerId;
use coreline_jobs::{Job, Jobs, Kind, Stuck};
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// The time between two questions, and how long a controller may take for its response.
const INTERVAL: Duration = Duration::from_secs(5);

impl Controller {
    /// Returns the stuck jobs of this node, if it is no broker.
    pub(super) fn stuck_jobs(&self) -> Vec<StuckJob> {
        let told = |Stuck { kind, cause, next_step, .. }| StuckJob { kind: kind.name().to_owned(), cause, next_step };
        self.jobs.stuck().into_iter().map(told).collect()
    }

    /// Keeps a job in `jobs` for each one that is stuck on a dedicated controller. Runs on each broker, and never returns.
    pub async fn relay_stuck_jobs(self: Rc<Self>, jobs: Jobs) {
        let mut relayed: BTreeMap<(BrokerId, Kind), Job> = BTreeMap::new();
        loop {
            self.node.runtime.sleep(INTERVAL).await;
            let found = join_all(self.controllers_to_ask().into_iter().map(|voter| self.ask_for_jobs(voter))).await;
            let mut before = std::mem::take(&mut relayed);
            for (node, stuck) in found {
                for StuckJob { kind, cause, next_step } in stuck {
                    // A newer version may have other kinds.
                    let Some(kind) = Kind::ALL.into_iter().find(|known| known.name() == kind) else { continue };
                    let job = before.remove(&(node, kind));
                    let job = job.unwrap_or_else(|| jobs.track(kind, format!("controller {node}")));
                    job.blocked(cause, next_step);
                    relayed.insert((node, kind), job);
                }
            }
        }
    }

    /// Returns the voters that are no brokers, each with its number in Raft; none if another broker asks them.
    fn controllers_to_ask(&self) -> Vec<(u64, BrokerId)> {
        let image = self.node.image();
        if runner(&image) != Some(self.node.node_id()) {
            return Vec::new();
        }
        let dedicated = image.voters.values().filter(|voter| !image.brokers.contains_key(&voter.node));
        dedicated.map(|voter| (voter.id, voter.node)).collect()
    }

    /// Finds no jobs on a controller of an older version, or on one that does not respond. The status names that one anyway.
    async fn ask_for_jobs(&self, (id, node): (u64, BrokerId)) -> (BrokerId, Vec<StuckJob>) {
        let Some(address) = self.contacts.address_of(id) else { return (node, Vec::new()) };
        let request = NodeRequest::StuckJobs { cluster_id: self.node.directory.cluster_id() };
        match self.contacts.ask(&address, &request, &[], INTERVAL).await {
            Ok((NodeResponse::Stuck(stuck), _)) => (node, stuck),
            _ => (node, Vec::new()),
        }
    }
}
