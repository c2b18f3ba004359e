//! Moves partitions from busy cores to less busy ones, one at a time. Runs on the controller's shard: it collects the load
//! of all partitions and carries out the moves that the [planner](coreline_cluster::controller::core_balancing) proposes.

use super::messages::{Reply, Request};
use super::partition_moves::run_move;
use crate::Shard;
use coreline_cluster::controller::commands::obstacle_to_move;
use coreline_cluster::controller::core_balancing::{BalanceRules, Balancer, Placed};
use coreline_cluster::controller::core_placement::spares_first_core;
use coreline_io::Runtime;
use coreline_shards::ShardId;
use futures_util::future::join_all;
use std::rc::Rc;

/// Balances until the node stops.
pub async fn run<R: Runtime>(shard: Rc<Shard<R>>, rules: BalanceRules) {
    let Ok(shards) = u16::try_from(shard.shards) else { return };
    if shards < 2 {
        return;
    }
    let interval = rules.interval;
    let mut balancer = Balancer::new(rules, shards);
    if spares_first_core(&shard.image(), shard.node_id(), shard.shards) {
        balancer.spare_first_core();
    }
    loop {
        shard.runtime.sleep(interval).await;
        let Some(placed) = partition_loads(&shard).await else { return };
        let Some(planned) = balancer.plan(shard.runtime.now().since_start(), &placed) else { continue };
        tracing::info!(
            partition = %planned.partition,
            from = planned.from,
            to = planned.to,
            "moving a partition from a busy core to another core"
        );
        // `run_move` logs the outcome. If the move fails, the next plan takes the new loads into account.
        drop(run_move(&shard, planned.partition, planned.to).await);
    }
}

/// Returns the load of each shard's heaviest partitions since the last call, and that of its others. Returns `None` if the node stops.
async fn partition_loads<R: Runtime>(shard: &Rc<Shard<R>>) -> Option<Vec<Placed>> {
    let replies = join_all(ShardId::all(shard.shards).map(|to| shard.mesh.call(to, Request::PartitionLoads))).await;
    let (mut loads, mut placed) = (Vec::new(), Vec::new());
    for (core, reply) in (0..).zip(replies) {
        match reply {
            Ok(Reply::PartitionLoads(part)) => {
                loads.extend(part.heaviest);
                placed.push(Placed::rest_of(core, part.rest));
            }
            Ok(other) => unreachable!("expected partition loads, got {other:?}"),
            Err(_) => return None,
        }
    }
    // A partition that moved in this interval has load on two shards.
    loads.sort_unstable_by_key(|(partition, _)| *partition);
    loads.dedup_by(|(later, more), (partition, load)| {
        let same = later == partition;
        if same {
            load.add(*more);
        }
        same
    });
    let image = shard.image();
    for (partition, load) in loads {
        if let Some(topic) = image.topic_by_id(partition.topic)
            && let Some(found) = topic.partition(partition.index.0)
            && found.is_on(shard.node_id())
        {
            let may_move = !topic.internal && obstacle_to_move(&image, found, shard.node_id()).is_none();
            placed.push(Placed { partition, shard: shard.core_of(found).0, may_move, load });
        }
    }
    Some(placed)
}
