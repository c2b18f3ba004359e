//! Adapts the rate of moves to the latency of producers, in all brokers at once: a copy also delays the producers of brokers that
//! take no part in it, because they wait for their followers.

use super::planner::settings;
use crate::host::BalancerHost;
use crate::move_rate_controller::{Counts, PERIOD, Pace, RATE_MAX};
use coreline_cluster::controller::default_replicas::GrowthWatch;
use coreline_cluster::singleton_tasks;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::pace_moves::PaceMovesRequest;
use futures_util::future::{join, join_all};

/// Paces moves whenever there is a task with such moves, and this broker runs the balancer. Never returns.
pub(super) async fn run<H: BalancerHost>(host: &H) {
    let now = || host.runtime().now().since_start();
    let mut growth = GrowthWatch::default();
    loop {
        while !has_task(host, &mut growth) {
            host.image_changed().await;
        }
        let mut pace = Pace::new(now());
        while has_task(host, &mut growth) {
            // Boxed, because most nodes never need it.
            let (requests, ()) = Box::pin(join(exchange(host, pace.rate()), host.runtime().sleep(PERIOD))).await;
            let (percent, had_baseline) = (settings(host, &host.image()).latency_percent, pace.baseline().is_some());
            pace.decide(now(), &requests, percent);
            if let Some(baseline) = pace.baseline().filter(|_| !had_baseline) {
                let p99 = baseline.p99;
                tracing::info!(target: "coreline_broker::balancer::pacer",
                    "balancer: without moves, the p99 of producers is {p99:.1?}; moves may raise it to {percent} %"
                );
            }
            if pace.rate() < RATE_MAX {
                tracing::debug!(target: "coreline_broker::balancer::pacer", "balancer: each broker may copy {} bytes per second", pace.rate());
            }
        }
    }
}

/// The task begins before the first move, which leaves time for the baseline.
fn has_task<H: BalancerHost>(host: &H, growth: &mut GrowthWatch) -> bool {
    let image = host.image();
    singleton_tasks::runner(&image) == Some(host.node_id())
        && (image.balancing.has_paced_task() || growth.finds_growth(&image))
}

/// Tells all active brokers the rate, and returns the requests of those that respond in time.
async fn exchange<H: BalancerHost>(host: &H, rate: u64) -> Counts {
    let request = PaceMovesRequest { bytes_per_second: rate.cast_signed() };
    let of_broker = async |broker: BrokerId| {
        if broker == host.node_id() {
            return Some(host.move_pace().renew(rate, host.runtime().now()));
        }
        let response = host.call_broker(broker, 0, &request, 4 * PERIOD).await.ok()?;
        Some(response.requests.into_iter().map(i32::cast_unsigned).collect())
    };
    let mut sum = Counts::default();
    join_all(host.active_brokers().into_iter().map(of_broker))
        .await
        .into_iter()
        .flatten()
        .for_each(|requests| sum.add(requests));
    sum
}
