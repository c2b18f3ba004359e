//! Adapts the rate of moves to the latency of producers, in all brokers at once: a copy also delays the producers of brokers that
//! take no part in it, because they wait for their followers.

use super::planner::settings;
use crate::Shard;
use coreline_balancer::pace::{Counts, PERIOD, Pace, RATE_MAX};
use coreline_balancer::runner;
use coreline_cluster::controller::ClusterImage;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::pace_moves::PaceMovesRequest;
use coreline_io::Runtime;
use futures_util::future::{join, join_all};

/// Paces moves whenever there is a task with such moves, and this broker runs the balancer. Never returns.
pub(super) async fn run<R: Runtime>(shard: &Shard<R>) {
    let now = || shard.runtime.now().since_start();
    loop {
        while !has_task(shard, &shard.image()) {
            shard.controller.changed().await;
        }
        let mut pace = Pace::new(now());
        while has_task(shard, &shard.image()) {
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
fn has_task<R: Runtime>(shard: &Shard<R>, image: &ClusterImage) -> bool {
    image.balancing.has_paced_task() && runner(image) == Some(shard.node_id())
}

/// Tells all active brokers the rate, and returns the requests of those that respond in time.
async fn exchange<R: Runtime>(shard: &Shard<R>, rate: u64) -> Counts {
    let request = PaceMovesRequest { bytes_per_second: rate.cast_signed() };
    let of_broker = async |broker: BrokerId| {
        if broker == shard.node_id() {
            return Some(shard.move_pace.renew(rate, shard.runtime.now()));
        }
        let response = shard.peers.call_alone(&shard.address_of(broker)?, 0, &request, 4 * PERIOD).await.ok()?;
        Some(response.requests.into_iter().map(i32::cast_unsigned).collect())
    };
    let image = shard.image();
    let active = image.brokers.keys().copied().filter(|id| image.is_active(*id));
    let mut sum = Counts::default();
    join_all(active.map(of_broker)).await.into_iter().flatten().for_each(|requests| sum.add(requests));
    sum
}
