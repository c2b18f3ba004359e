//! Formats the empty data directory of a new node for the cluster that its controllers belong to.
//!
//! ```text
//! new node ── Join(node.id) ──▶ a controller of its settings ── not the active one ──▶ ask the one that it names
//!          ◀── the cluster's id, and whether the node.id has been in use ── active controller
//! ```
//!
//! A node whose id has been in use is refused: its directory may be a mount point without its disk, and only the operator
//! knows whether the records are lost for good. The directory is always formatted to join, never to bootstrap a cluster.

use super::service_manager;
use crate::config::founding_marker;
use crate::storage::{format_new, is_empty};
use crate::tls_and_sasl_options::connect_as;
use coreline_cluster::controller::node_messages::{self, NodeRequest, NodeResponse};
use coreline_config::{BrokerConfig, Endpoint};
use coreline_connection::{Client, ConnectOptions};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::node_call::NodeCallRequest;
use coreline_formats::{Error, failure};
use coreline_shards::ShutdownHandle;
use kafka_protocol::messages::MetadataRequest;
use std::path::Path;
use std::time::Duration;

/// The timeout of a connection attempt, and of a response.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two rounds of requests.
const RETRY: Duration = Duration::from_millis(500);

/// What the active controller has responded.
struct Cluster {
    id: String,
    knows_node: bool,
}

/// Why one controller has not provided the cluster's id.
enum Obstacle {
    /// It does not respond, or has no metadata: there may be no cluster yet.
    NoCluster(String),
    /// It belongs to a cluster, which may accept the node later.
    NotYet(String),
    /// Retrying cannot help.
    Permanent(String),
}

/// Formats the directories of a new node of an existing cluster. In all other cases it leaves them unchanged, and the node
/// checks them when it opens them. Returns early if a shutdown is requested.
///
/// # Errors
/// The node must be formatted by the operator. `advice` says how, if the cluster's id is unknown.
pub(super) fn format_if_new(
    config: &BrokerConfig,
    file: Option<&Path>,
    advice: &str,
    shutdown: &ShutdownHandle,
) -> Result<(), Error> {
    let is_new = std::iter::once(&config.data_dir).chain(config.other_dirs()).all(|dir| is_empty(dir));
    let founded = config.founded_cluster();
    let consume_marker = || founded.is_some() && founding_marker::consume(file);
    if !is_new || !may_join(config) && founded.is_none() {
        consume_marker();
        return Ok(());
    }
    let (directory, node) = (config.data_dir.display(), config.node_id);
    let found = wait_for_cluster(config, shutdown);
    let may_found = !matches!(found, Ok(None)) && consume_marker();
    match (&found, founded) {
        // This founds nothing yet: that needs all initial voters to say that they are new.
        (Err(_), Some(id)) if may_found => return format_new(config, id, ""),
        (Err(problem), Some(id)) => {
            return Err(failure!(
                "data directory {directory} is not formatted, and no controller of cluster {id} responds: {problem}. If \
                 the node's disk is not mounted, mount it. If all controllers have lost their disks, recover the quorum or \
                 restore a backup. Only for a new cluster, or a replaced disk, run `coreline storage format --config {} \
                 --cluster-id={id}` as the user of the node",
                file.unwrap_or(Path::new("FILE")).display()
            ));
        }
        _ => {}
    }
    let found = found.map_err(|problem| {
        failure!("data directory {directory} is not formatted, and the node cannot join a cluster: {problem}. {advice}")
    })?;
    let Some(Cluster { id, knows_node }) = found else { return Ok(()) };
    if knows_node {
        let is_dynamic_voter = config.quorum.is_controller && config.quorum.voters.is_empty();
        let flag = if is_dynamic_voter { " --no-initial-controllers" } else { "" };
        return Err(failure!(
            "data directory {directory} is not formatted, but node.id={node} has been registered in cluster {id} before. \
             If the node's disk is not mounted, mount it. If the disk was replaced, run `coreline storage format --config \
             FILE --cluster-id={id}{flag}`. If this is a new node, use another node.id"
        ));
    }
    tracing::info!(cluster_id = id, "joining the cluster as a new node");
    format_new(config, &id, "--no-initial-controllers")
}

/// Returns false for a node that would bootstrap a cluster if it found none: one that names no other controller, and the one
/// with the lowest id in `controller.quorum.voters`.
pub(super) fn may_join(config: &BrokerConfig) -> bool {
    let quorum = &config.quorum;
    quorum.names_others && quorum.voters.iter().map(|voter| voter.node).min() != Some(config.node_id)
}

/// Asks all controllers of the settings until one of them leads to the active controller. Returns `None` after a shutdown
/// request. A controller does not wait for a cluster to appear, because that cluster may be waiting for it.
fn wait_for_cluster(config: &BrokerConfig, shutdown: &ShutdownHandle) -> Result<Option<Cluster>, Error> {
    let options = ConnectOptions { security: connect_as(config.to_controllers.clone())?, ..TIMEOUT.into() };
    let others = config.quorum.voters.iter().filter(|voter| voter.node != config.node_id);
    let addresses: Vec<&Endpoint> = others.map(|voter| &voter.address).chain(&config.quorum.servers).collect();
    let mut logged = String::new();
    while !shutdown.is_requested() {
        let (mut problems, mut has_cluster) = (Vec::new(), false);
        for address in &addresses {
            match ask(address, BrokerId(config.node_id), &options, true) {
                Ok(cluster) => return Ok(Some(cluster)),
                Err(Obstacle::Permanent(problem)) => return Err(problem.into()),
                Err(Obstacle::NoCluster(problem)) => problems.push(problem),
                Err(Obstacle::NotYet(problem)) => {
                    problems.push(problem);
                    has_cluster = true;
                }
            }
        }
        let problems = problems.join("; ");
        if config.quorum.is_controller && !has_cluster {
            return Err(problems.into());
        }
        if problems != logged {
            tracing::warn!("the data directory is not formatted; waiting to join the cluster: {problems}");
            service_manager::tell_ready("waiting to join the cluster");
            logged = problems;
        }
        std::thread::sleep(RETRY);
    }
    Ok(None)
}

/// Asks one controller and, if `follows` is true, the active controller that it names.
fn ask(address: &Endpoint, node: BrokerId, options: &ConnectOptions, follows: bool) -> Result<Cluster, Obstacle> {
    let failed = |error: coreline_connection::ClientError| Obstacle::NoCluster(error.to_string());
    let mut client = Client::connect(&address.to_string(), options.clone()).map_err(failed)?;
    if client.version_of::<MetadataRequest>().is_ok() {
        return Err(Obstacle::Permanent(format!(
            "{address} is a client listener: expected a controller listener, as `coreline quorum describe` prints them"
        )));
    }
    let request = NodeCallRequest { message: node_messages::encode(&NodeRequest::Join { node }, &[]) };
    let response = client.call_version(&request, 0).map_err(failed)?;
    let (response, _) = node_messages::decode::<NodeResponse>(response.message)
        .map_err(|error| Obstacle::Permanent(format!("cannot decode the response from {address}: {error}")))?;
    match response {
        NodeResponse::Cluster { cluster_id, knows_node } => Ok(Cluster { id: cluster_id, knows_node }),
        NodeResponse::NotLeader(view) if view.voters.is_empty() => {
            Err(Obstacle::NoCluster(format!("{address} is waiting for the initial controllers of its cluster")))
        }
        NodeResponse::NotLeader(view) => {
            let Some(leader) = view.leading().filter(|_| follows) else {
                return Err(Obstacle::NotYet(format!("{address} knows of no active controller")));
            };
            match ask(&Endpoint { host: leader.host.clone(), port: leader.port }, node, options, false) {
                Err(Obstacle::NoCluster(problem)) => Err(Obstacle::NotYet(problem)),
                outcome => outcome,
            }
        }
        NodeResponse::Refused(error) if error.code == ErrorCode::UnsupportedVersion => {
            Err(Obstacle::Permanent(error.message))
        }
        NodeResponse::Refused(error) => Err(Obstacle::NotYet(format!("{address}: {}", error.message))),
        other => Err(Obstacle::Permanent(format!("expected the cluster's id from {address}, got {other:?}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_could_bootstrap_a_cluster_does_not_join() {
        let table = [
            ("controller.quorum.voters", "2@b:9093", false),
            ("controller.quorum.voters", "2@b:9093,3@c:9093,4@d:9093", false),
            ("controller.quorum.voters", "3@c:9093,2@b:9093,1@a:9093", true),
            ("controller.quorum.bootstrap.servers", "b:9093", false),
            ("controller.quorum.bootstrap.servers", "a:9093", true),
        ];
        for (key, value, expected) in table {
            let listeners = ("listeners", "PLAINTEXT://b:9092,C://b:9093");
            let config =
                BrokerConfig::of(&[("node.id", "2"), listeners, ("controller.listener.names", "C"), (key, value)]);
            assert_eq!(may_join(&config), expected, "{key}={value}");
        }
    }
}
