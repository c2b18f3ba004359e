//! Adapts the rate of moves to the latency of producers, in all brokers at once: a copy also delays the producers of brokers that
//! take no part in it, because they wait for their followers.

use super::planner::settings;
use coreline_cluster::controller::default_replicas::GrowthWatch;
use coreline_cluster::singleton_tasks;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::pace_moves::PaceMovesRequest;
use coreline_node::Shard;
use coreline_pacing::move_rate::{Counts, PERIOD, Pace, RATE_MAX};
use futures_util::future::{join, join_all};

/// Paces moves whenever there is a task with such moves, and this broker runs the balancer. Never returns.
pub(super) async fn run(shard: &Shard) {
    let now = || shard.runtime.now().since_start();
    let mut growth = GrowthWatch::default();
    loop {
        while !has_task(shard, &mut growth) {
            shard.controller.changed().await;
        }
        let mut pace = Pace::new(now());
        while has_task(shard, &mut growth) {
            // Boxed, because most nodes never need it.
            let (requests, ()) = Box::pin(join(exchange(shard, pace.rate()), shard.runtime.sleep(PERIOD))).await;
            let (percent, had_baseline) = (settings(shard, &shard.image()).latency_percent, pace.baseline().is_some());
            pace.decide(now(), &requests, percent);
            if let Some(baseline) = pace.baseline().filter(|_| !had_baseline) {
                let p99 = baseline.p99;
                tracing::info!(
                    "balancer: without moves, the p99 of producers is {p99:.1?}; moves may raise it to {percent} %"
                );
            }
            if pace.rate() < RATE_MAX {
                tracing::debug!("balancer: each broker may copy {} bytes per second", pace.rate());
            }
        }
    }
}

/// The task begins before the first move, which leaves time for the baseline.
fn has_task(shard: &Shard, growth: &mut GrowthWatch) -> bool {
    let image = shard.image();
    singleton_tasks::runner(&image) == Some(shard.node_id())
        && (image.balancing.has_paced_task() || growth.finds_growth(&image))
}

/// Tells all active brokers the rate, and returns the requests of those that respond in time.
async fn exchange(shard: &Shard, rate: u64) -> Counts {
    let request = PaceMovesRequest { bytes_per_second: rate.cast_signed() };
    let of_broker = async |broker: BrokerId| {
        if broker == shard.node_id() {
            return Some(shard.move_pace.renew(rate, shard.runtime.now()));
        }
        let response = shard.call_broker(broker, 0, &request, 4 * PERIOD).await.ok()?;
        Some(response.requests.into_iter().map(i32::cast_unsigned).collect())
    };
    let mut sum = Counts::default();
    join_all(shard.active_brokers().into_iter().map(of_broker))
        .await
        .into_iter()
        .flatten()
        .for_each(|requests| sum.add(requests));
    sum
}
