//! Moves partitions from busy cores to less busy ones, one at a time. Runs on the controller's shard: it collects the load
//! of all partitions and carries out the moves that the [planner](coreline_cluster::controller::core_balancing) proposes.
//! From the same loads it keeps the [peak of each topic](coreline_cluster::controller::topic_peaks).

use super::messages::{Reply, Request};
use super::partition_moves::run_move;
use crate::Shard;
use coreline_cluster::controller::commands::obstacle_to_move;
use coreline_cluster::controller::core_balancing::{BalanceRules, Balancer, LoadSummary, Placed};
use coreline_cluster::controller::core_placement::spares_first_core;
use coreline_cluster::controller::topic_cores::{TopicCores, has_rules};
use coreline_cluster::controller::topic_peaks::TopicLoads;
use coreline_config::PollChoice;
use coreline_formats::cold::Order;
use coreline_shards::ShardId;
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::rc::Rc;

/// Balances until the node stops.
pub async fn run(shard: Rc<Shard>, rules: BalanceRules) {
    let Ok(shards) = u16::try_from(shard.shards) else { return };
    if shards < 2 {
        return;
    }
    let interval = rules.interval;
    let mut balancer = Balancer::new(rules, shards);
    if spares_first_core(&shard.image(), shard.node_id(), shard.shards) {
        balancer.spare_first_core();
    }
    let mut cpu_nanos = vec![0; shard.shards];
    let mut measured_at = shard.runtime.now();
    loop {
        shard.runtime.sleep(interval).await;
        let Some((placed, topics)) = partition_loads(&shard, &mut cpu_nanos).await else { return };
        let now = shard.runtime.now();
        shard.meters.topic_peaks.borrow_mut().note(now.since(std::mem::replace(&mut measured_at, now)), topics);
        let Some(planned) = balancer.plan_within(now.since_start(), &placed, within_limits(&shard)) else { continue };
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

/// Returns the check whether `coreline.max.cores` lets a partition go to a core. Topics that are moving for it are left alone.
fn within_limits(shard: &Shard) -> impl FnMut(&Placed, u16) -> bool + use<> {
    let image = shard.image();
    let node = shard.node_id();
    let mut known = BTreeMap::new();
    move |one: &Placed, to: u16| {
        let topic = image.topic_by_id(one.partition.topic).filter(|topic| has_rules(&topic.configs));
        topic.is_none_or(|topic| {
            let (is_settled, cores) = known.entry(topic.id).or_insert_with(|| {
                let cores = TopicCores::of(&image, topic, node);
                (cores.is_settled(), cores)
            });
            *is_settled && cores.allows(one.shard, to)
        })
    }
}

/// Returns the load of this shard since the last call.
pub fn loads_of_core(shard: &Shard) -> LoadSummary {
    let polls_always = shard.config.poll == PollChoice::Dedicated;
    let cpu_nanos = if polls_always { 0 } else { shard.runtime.counters().cpu_nanos };
    LoadSummary { cpu_nanos, ..LoadSummary::of(shard.store.take_activity()) }
}

/// Returns the load of each shard's heaviest partitions since the last call and that of its others, and the load of each topic.
/// `cpu_nanos` has the CPU time of each shard at the last call. Returns `None` if the node stops.
async fn partition_loads(shard: &Rc<Shard>, cpu_nanos: &mut [u64]) -> Option<(Vec<Placed>, TopicLoads)> {
    let replies = join_all(ShardId::all(shard.shards).map(|to| shard.mesh.call(to, Request::PartitionLoads))).await;
    let mut loads = Vec::new();
    let mut placed = Vec::new();
    let mut topics = TopicLoads::default();
    for (core, reply) in (0_u16..).zip(replies) {
        match reply {
            Ok(Reply::PartitionLoads(part)) => {
                let before = std::mem::replace(&mut cpu_nanos[usize::from(core)], part.cpu_nanos);
                topics.add_core(&part.topics, part.cpu_nanos.saturating_sub(before));
                loads.extend(part.heaviest);
                placed.push(Placed::rest_of(core, part.rest));
            }
            Ok(other) => unreachable!("expected partition loads, got {other:?}"),
            Err(_) => return None,
        }
        shard.runtime.yield_if_due().await;
    }
    // A partition that moved in this interval has load on two shards.
    loads.order_by_key(|(partition, _)| *partition);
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
    Some((placed, topics))
}
