//! Finds the NUMA nodes of the log directories, so that `start` and `tune` choose the same cores.

use coreline_config::BrokerConfig;
use coreline_shards::Topology;

/// Returns the NUMA nodes whose cores a node prefers.
pub(crate) fn numa_nodes_of_disks(config: &BrokerConfig) -> Vec<u32> {
    let topology = Topology::of_machine();
    config.log_dirs().iter().filter_map(|dir| topology.numa_node_of_directory(dir)).collect()
}
