//! Adds up the producers that the shards remember, and switches their [throttles](coreline_node::producer_id_throttle). The first shard decides.

use coreline_monitoring::metrics::{Family, Page};
use coreline_node::Shard;
use coreline_node::cores::messages::{FeatureMessage, ShardCall};
use coreline_node::feature::Feature;
use coreline_node::metrics::{FeatureReport, Metrics, ShardReport, Steps};
use coreline_node::net::request_memory::RequestMemory;
use coreline_node::producer_id_throttle::Askers;
use coreline_shards::ShardId;
use futures_util::future::LocalBoxFuture;
use std::rc::Rc;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(10);

/// Switches the throttle of a shard. Returns its number of producers, and who has asked for IDs since the last call.
struct Throttle(bool);

impl ShardCall for Throttle {
    type Reply = (u64, Askers);

    fn is_long(&self) -> bool {
        false
    }
}

#[derive(Debug)]
struct Counts {
    producers: u64,
    delayed: u64,
}

impl Metrics for Counts {
    fn write(page: &mut Page, shards: &[&Self]) {
        page.whole(Family::ProducerStates, &[], shards.iter().map(|counts| counts.producers).sum());
        page.whole(Family::ThrottledProducerIds, &[], shards.iter().map(|counts| counts.delayed).sum());
    }
}

struct ProducerLimit(Rc<Shard>);

pub(super) fn plug(shard: &Rc<Shard>) -> Rc<dyn Feature> {
    Rc::new(ProducerLimit(Rc::clone(shard)))
}

impl Feature for ProducerLimit {
    fn begin_serving(self: Rc<Self>, _: &RequestMemory) {
        if self.0.id.0 == 0 {
            self.0.spawn_until_shutdown("count producers", watch(Rc::clone(&self.0)));
        }
    }

    fn takes(&self, message: &FeatureMessage) -> bool {
        message.is::<Throttle>()
    }

    fn on_call(self: Rc<Self>, call: FeatureMessage) -> LocalBoxFuture<'static, FeatureMessage> {
        call.answer(async move |Throttle(is_on)| {
            self.0.producer_ids.is_on.set(is_on);
            (self.0.store.producer_count(), self.0.producer_ids.askers.take())
        })
    }

    fn report<'a>(&'a self, report: &'a mut ShardReport, _: &'a Steps<'a>) -> LocalBoxFuture<'a, ()> {
        let counts = Counts { producers: self.0.store.producer_count(), delayed: self.0.producer_ids.delayed.get() };
        report.features.push(FeatureReport::new(counts));
        Box::pin(std::future::ready(()))
    }
}

async fn watch(shard: Rc<Shard>) {
    let (limit, mut is_on, mut busiest) = (shard.config.producer_states_max(shard.shards), false, String::new());
    loop {
        shard.runtime.sleep(INTERVAL).await;
        let (count, askers) = tell_all(&shard, is_on).await;
        if is_on != (count > limit) {
            is_on = !is_on;
            tell_all(&shard, is_on).await;
        }
        let most =
            askers.into_iter().filter(|(_, (requests, _))| *requests > 1).max_by_key(|(_, (requests, _))| *requests);
        if let Some((host, (_, client))) = most {
            let host = host.trim_start_matches('/');
            busiest = format!("; most recent ones went to {host}, the last to client {client:?}");
        }
        let warning = is_on.then(|| {
            format!(
                "new producer IDs are throttled, because its partitions remember {count}, and coreline.producer.states.max is \
                 {limit}{busiest}. Have applications reuse their producers, or lower producer.id.expiration.ms"
            )
        });
        shard.jobs.set_warnings("producer_ids", Vec::from_iter(warning));
    }
}

async fn tell_all(shard: &Shard, is_on: bool) -> (u64, Askers) {
    let (mut total, mut all) = (0, Askers::new());
    for to in ShardId::all(shard.shards) {
        let (count, askers) = shard.call_feature(to, Throttle(is_on)).await.unwrap_or_default();
        total += count;
        for (host, (requests, client)) in askers {
            let known = all.entry(host).or_default();
            *known = (known.0 + requests, client);
        }
    }
    (total, all)
}
