//! Brings a cluster to the [levels that this version requires](required_levels), and says which nodes it waits for.

use super::node::Node;
use super::submit::Submitter;
use coreline_cluster::controller::required_levels::{self, Blocker, RELEASE};
use coreline_cluster::controller::{ClusterImage, Command, Outcome};
use coreline_formats::Error;
use coreline_io::within;
use std::time::Duration;

/// The longest pause between two looks at the metadata, and the pause after a refusal.
const RETRY: Duration = Duration::from_millis(500);
/// Nodes that start together take about this long to register.
const SILENT_FOR: Duration = Duration::from_secs(3);
/// How often the log repeats what is missing.
const REMINDER: Duration = Duration::from_secs(30);

/// Runs on each node, and never returns: a single node needs another level when it gets a controller listener.
pub(super) async fn keep(node: &Node, submitter: &Submitter) {
    loop {
        // A node that joins has no metadata yet.
        if node.image().cluster_id.is_empty() || required_levels::are_reached(&node.image()) {
            node.replica().changed().await;
        } else {
            raise(node, submitter).await;
        }
    }
}

/// Returns when the cluster has the levels.
async fn raise(node: &Node, submitter: &Submitter) {
    let mut remind_at = node.now() + SILENT_FOR;
    while !required_levels::are_reached(&node.image()) {
        let blockers = blockers(node, &node.image());
        let obstacle = if blockers.is_empty() {
            let Err(why) = request(node, submitter).await else { continue };
            node.runtime.sleep(RETRY).await;
            format!("The request for them has failed, and is repeated: {why}")
        } else {
            Vec::from_iter(blockers.iter().map(Blocker::to_string)).join(" ")
        };
        if node.now() >= remind_at {
            remind_at = node.now() + REMINDER;
            tracing::warn!(
                "this node serves no clients until the cluster has the feature levels of {RELEASE}, which it gets by itself \
                 once all nodes run that release or a later one. {obstacle} To upgrade without downtime, first install \
                 {RELEASE} on all nodes, also on this one"
            );
        }
        if !blockers.is_empty() {
            within(&node.runtime, RETRY, node.replica().changed()).await;
        }
    }
}

fn blockers(node: &Node, image: &ClusterImage) -> Vec<Blocker> {
    let mut blockers = required_levels::blockers(image);
    // A node without a controller listener is its only voter, and does not tell its levels.
    if node.config.quorum.is_alone() {
        blockers.retain(|blocker| matches!(blocker, Blocker::OldBroker(_)));
    }
    blockers
}

async fn request(node: &Node, submitter: &Submitter) -> Result<(), Error> {
    let updates = required_levels::updates(&node.image());
    let levels = Vec::from_iter(updates.iter().map(|update| format!("{}={}", update.name, update.level))).join(", ");
    let command = Command::UpdateFeatures { controller: node.node_id(), updates, validate_only: false };
    match submitter.submit(command).await {
        Ok(Outcome::Features(Ok(()))) if required_levels::are_reached(&node.image()) => {
            tracing::info!("raised the feature levels to those of {RELEASE}, which this version requires: {levels}");
            Ok(())
        }
        Ok(Outcome::Features(Ok(()))) => Err("this node has not received the new metadata yet".into()),
        Ok(Outcome::Features(Err(error))) | Err(error) => Err(error.message.into()),
        Ok(other) => unreachable!("expected the outcome of an update of features, got {other:?}"),
    }
}

/// Waits until this node's metadata have the levels.
pub(super) async fn reached(node: &Node) {
    while !required_levels::are_reached(&node.image()) {
        node.replica().changed().await;
    }
}
