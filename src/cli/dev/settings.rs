//! The settings of the nodes of `coreline dev`. They remove waits and disk writes that only pay off in production. Durability
//! keeps its default, so that a test sees the same behaviour after a kill as production does.

use super::node::Node;
use crate::table::joined;
use coreline_config::Override;
use coreline_formats::{Error, failure};
use coreline_shards::CoreSelection;

const OF_ALL: [(&str, &str); 16] = [
    // A journal is otherwise written once in full after startup.
    ("coreline.journal.preallocate", "off"),
    ("coreline.journal.bytes", "16777216"),
    // Each node would plan with the memory of the whole machine.
    ("coreline.unflushed.bytes", "67108864"),
    ("coreline.cache.bytes", "67108864"),
    ("queued.max.request.bytes", "134217728"),
    ("coreline.http.console.actions", "on"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    // With these protocols, members learn of a new assignment from their next heartbeat.
    ("group.consumer.heartbeat.interval.ms", "200"),
    ("group.consumer.min.heartbeat.interval.ms", "200"),
    ("group.share.heartbeat.interval.ms", "200"),
    ("group.share.min.heartbeat.interval.ms", "200"),
    ("group.streams.heartbeat.interval.ms", "200"),
    ("group.streams.min.heartbeat.interval.ms", "200"),
];
/// With 3 or more nodes.
const OF_CLUSTERS: [(&str, &str); 2] = [("default.replication.factor", "3"), ("min.insync.replicas", "2")];
/// Keys that would contradict those of [`identity`].
const ALSO_FIXED: [&str; 6] = [
    "advertised.listeners",
    "broker.id",
    "controller.quorum.bootstrap.servers",
    "listener.security.protocol.map",
    "log.dir",
    "metadata.log.dir",
];

/// Returns the settings of one of `nodes`. Of several values for a key, the last one counts.
///
/// # Errors
/// One of the user's `overrides` would change the addresses, the roles or the directory of the node.
pub(super) fn of_node(node: &Node, nodes: &[Node], overrides: &[Override]) -> Result<Vec<Override>, Error> {
    let identity = identity(node, nodes);
    let is_fixed = |key: &str| ALSO_FIXED.contains(&key) || identity.iter().any(|(fixed, _)| *fixed == key);
    if let Some((key, _)) = overrides.iter().find(|(key, _)| is_fixed(key)) {
        return Err(failure!(
            "--override {key}: `coreline dev` chooses the addresses, roles and directories of its nodes; use `coreline \
             start` to set them"
        ));
    }
    let of_clusters = OF_CLUSTERS.into_iter().filter(|_| nodes.len() >= 3);
    let defaults = OF_ALL.into_iter().chain(of_clusters).map(|(key, value)| (key, value.to_owned()));
    let own = defaults.chain([("coreline.cores", core_of(node.id)?)]).chain(identity);
    Ok(own.map(|(key, value)| (key.to_owned(), value)).chain(overrides.iter().cloned()).collect())
}

fn identity(node: &Node, nodes: &[Node]) -> [(&'static str, String); 7] {
    let voters = nodes.iter().map(|voter| format!("{}@{}", voter.id, voter.controller.address));
    [
        ("node.id", node.id.to_string()),
        ("process.roles", "broker,controller".to_owned()),
        ("listeners", format!("PLAINTEXT://{},CONTROLLER://{}", node.clients.address, node.controller.address)),
        ("controller.listener.names", "CONTROLLER".to_owned()),
        ("controller.quorum.voters", joined(voters, ",")),
        ("coreline.http.listener", node.http.address.to_string()),
        ("log.dirs", node.directory.join("data").display().to_string()),
    ]
}

/// Selects one core. A shard is pinned to its core, so the nodes of tests that run in parallel should not all take the first.
fn core_of(id: u8) -> Result<String, Error> {
    let cores = CoreSelection::All.resolve().map_err(|error| failure!("coreline.cores: {error}"))?;
    Ok(format!("{},", cores[(std::process::id() as usize + usize::from(id)) % cores.len()]))
}
