//! Runs a node on the threads of a real machine.

use super::{Node, ServerError, run_shard};
use crate::metrics::liveness_of_busy_cores;
use coreline_formats::cold::Gather;
use coreline_node::cores::messages::BrokerMesh;
use coreline_shards::activity::{Activity, CpuClock};
use coreline_shards::threads::{self, ShardsError, ShardsOptions};
use coreline_shards::{ShardContext, Topology};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Runs one shard per selected core until the node shuts down.
///
/// # Errors
/// A thread or its executor cannot start, or a shard has failed.
#[inline(never)]
pub fn run(options: ShardsOptions, mut node: Node) -> Result<(), ShardsError<ServerError>> {
    let (cores, topology) = (options.core_of_each_shard()?, Topology::of_machine());
    node.numa_nodes = cores.iter().map(|core| topology.numa_node_of_core(*core)).collect();
    node.numa_nodes_of_disks = node.config.log_dirs().iter().map(|dir| topology.numa_node_of_directory(dir)).collect();
    let numa_nodes: BTreeSet<u32> = node.numa_nodes.iter().flatten().copied().gather();
    tracing::info!(?cores, ?numa_nodes, "starting the shards");
    threads::run(options, move |ctx: ShardContext<BrokerMesh>| {
        Activity::own().set_cpu_clock(own_cpu_clock());
        liveness_of_busy_cores::register(ctx.shard, Activity::own());
        run_shard(ctx, node.clone())
    })
}

/// Returns a clock by which other threads read the processor time of the calling one; `None` without `/proc`.
fn own_cpu_clock() -> Option<CpuClock> {
    let path = Path::new("/proc").join(std::fs::read_link("/proc/thread-self").ok()?).join("stat");
    Some(Arc::new(move || cpu_time(&std::fs::read_to_string(&path).ok()?)))
}

/// Adds up `utime` and `stime`, the fields 14 and 15 of a thread's `stat`. They count hundredths of a second.
fn cpu_time(stat: &str) -> Option<Duration> {
    // Field 2 is the name, which may contain anything.
    let fields = stat.rsplit_once(") ")?.1.split(' ');
    let ticks: u64 = fields.skip(11).take(2).map(|field| field.parse::<u64>().ok()).sum::<Option<_>>()?;
    Some(Duration::from_millis(10 * ticks))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_processor_time_of_a_thread_is_read_from_proc() {
        let stat = "7 (a) b) R 1 7 7 0 -1 4194304 85 0 0 0 120 3 9 9 20 0 1 0";
        assert_eq!(cpu_time(stat), Some(Duration::from_millis(1230)));
        assert!(own_cpu_clock().and_then(|read| read()).is_some());
    }
}
