//! Runs a node on the threads of a real machine.

use super::{Node, ServerError, run_shard};
use crate::cores::messages::BrokerMesh;
use coreline_io::linux::LinuxRuntime;
use coreline_shards::threads::{self, ShardsError, ShardsOptions};
use coreline_shards::{ShardContext, Topology};
use std::collections::BTreeSet;

/// Runs one shard per selected core until the node shuts down.
///
/// Code that is generic over its runtime is compiled in the crate that names the runtime. That is this function, so the
/// request path gets this crate's optimisation level, and compiles in parallel with the command line.
///
/// # Errors
/// A thread or its executor cannot start, or a shard has failed.
#[inline(never)]
pub fn run(options: ShardsOptions, mut node: Node) -> Result<(), ShardsError<ServerError>> {
    let (cores, topology) = (options.core_of_each_shard()?, Topology::of_machine());
    node.numa_nodes = cores.iter().map(|core| topology.numa_node_of_core(*core)).collect();
    node.numa_nodes_of_disks = node.config.log_dirs().iter().map(|dir| topology.numa_node_of_directory(dir)).collect();
    let numa_nodes: BTreeSet<u32> = node.numa_nodes.iter().flatten().copied().collect();
    tracing::info!(?cores, ?numa_nodes, "starting the shards");
    threads::run(options, move |ctx: ShardContext<LinuxRuntime, BrokerMesh>| run_shard(ctx, node.clone()))
}
