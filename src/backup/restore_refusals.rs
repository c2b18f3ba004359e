//! Decides when a restore must not begin, because the old cluster may still run or another restore is under way, and
//! which nodes may join one.

use crate::format::Head;
use crate::restore_plan::{INDEX_STEP, Nodes, Plan};
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::voters::Voter;
use coreline_formats::ids::BrokerId;

/// A cluster counts as dead once it has missed this many backups.
const SILENT_INTERVALS: i64 = 3;

impl Head {
    /// Returns the plan that `node` can take part in, if a restore to these nodes has begun. A node that has lost its restored
    /// disk must not: it would vote and lead as if it had forgotten nothing.
    pub fn plan_to_join(&self, nodes: &Nodes, node: BrokerId) -> Option<&Plan> {
        self.restore
            .as_ref()
            .filter(|plan| plan.nodes == *nodes && !(plan.has_started && plan.finished.contains(&node)))
    }

    /// Returns why a new restore should not begin, if there is a reason.
    pub fn obstacle(&self, now_ms: i64) -> Option<String> {
        let silent_ms = now_ms.saturating_sub(self.written_ms);
        let needed_ms = self.interval_ms.saturating_mul(SILENT_INTERVALS);
        match &self.restore {
            Some(plan) if !plan.has_started => Some("a restore to other nodes has begun".to_owned()),
            _ if silent_ms < needed_ms => Some(format!(
                "the cluster wrote to its backup {} s ago, and may still be running; it counts as dead after {} s",
                silent_ms.max(0) / 1000,
                needed_ms.unsigned_abs().div_ceil(1000)
            )),
            _ => None,
        }
    }

    /// Returns true if the backup with these metadata is that of a restored cluster which runs, and in which `node` has a place
    /// that it has never taken. The node is then late for that restore, and another one would fence the cluster.
    pub fn awaits(&self, image: &ClusterImage, node: BrokerId, now_ms: i64) -> bool {
        let is_unseen = |voter: &Voter| voter.node == node && !image.controllers.contains_key(&voter.id);
        let mut partitions = image.topics().flat_map(|topic| &topic.partitions);
        let has_place = image.voters.values().any(is_unseen) || partitions.any(|partition| partition.is_on(node));
        let is_running = self.restore.is_none() && self.obstacle(now_ms).is_some();
        self.metadata_index >= INDEX_STEP && is_running && has_place && !image.brokers.contains_key(&node)
    }
}
