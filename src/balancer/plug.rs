//! Plugs the balancer into the broker.

use crate::driver::{Balancer, BalancerCall};
use crate::handlers::{alter_balance, describe_balance, pace_moves, replica_loads};
use coreline_formats::protocol::ApiKey;
use coreline_monitoring::metrics::{Family, Value};
use coreline_node::Shard;
use coreline_node::cores::messages::FeatureMessage;
use coreline_node::feature::{Call, Feature, Waits};
use coreline_node::metrics::{ShardReport, Steps};
use coreline_node::net::Close;
use coreline_node::net::request_memory::RequestMemory;
use coreline_node::requests::codec::Response;
use futures_util::future::LocalBoxFuture;
use std::rc::Rc;

/// Creates the balancer of a shard.
pub fn plug(shard: &Rc<Shard>) -> Rc<dyn Feature> {
    Rc::new(Balancer::new(Rc::clone(shard)))
}

impl Feature for Balancer {
    fn apis(&self) -> &'static [(ApiKey, Waits)] {
        &[
            (ApiKey::DescribeBalance, Waits::Seconds),
            (ApiKey::AlterBalance, Waits::No),
            (ApiKey::PaceMoves, Waits::No),
            (ApiKey::ReplicaLoads, Waits::Seconds),
        ]
    }

    fn begin_serving(self: Rc<Self>, _: &RequestMemory) {
        self.start();
    }

    fn handle<'a>(
        self: Rc<Self>,
        Call { codec, context, .. }: Call<'a>,
    ) -> LocalBoxFuture<'a, Result<Response, Close>> {
        Box::pin(async move {
            let (shard, rights) = (&self.shard, &context.rights);
            match context.request.api.key {
                ApiKey::DescribeBalance => {
                    codec.respond(describe_balance::handle(&self, rights, codec.decode().await?).await)
                }
                ApiKey::AlterBalance => {
                    codec.respond(alter_balance::handle(shard, rights, codec.decode().await?).await)
                }
                ApiKey::PaceMoves => codec.respond(pace_moves::handle(shard, rights, codec.decode().await?)),
                _ => codec.respond(replica_loads::handle(shard, rights, codec.decode().await?).await),
            }
        })
    }

    fn takes(&self, message: &FeatureMessage) -> bool {
        message.is::<BalancerCall>()
    }

    fn on_call(self: Rc<Self>, call: FeatureMessage) -> LocalBoxFuture<'static, FeatureMessage> {
        call.answer(async move |call: BalancerCall| self.serve(call).await)
    }

    fn report<'a>(&'a self, report: &'a mut ShardReport, _: &'a Steps<'a>) -> LocalBoxFuture<'a, ()> {
        if let Some(figures) = self.figures() {
            let samples = &mut report.samples;
            for (state, count) in figures.moves {
                samples.put(Family::BalancerMoves, &[("state", state)], Value::Whole(count));
            }
            for (mode, count) in figures.brokers {
                samples.put(Family::BalancerBrokers, &[("mode", mode)], Value::Whole(count));
            }
            samples.whole(Family::BalancerPlannedBytes, figures.planned_bytes);
            samples.whole(Family::BalancerStartedMoves, figures.started);
            samples.whole(Family::BalancerObstacles, figures.obstacles);
            samples.whole(Family::BalancerPaused, figures.is_paused.into());
        }
        Box::pin(std::future::ready(()))
    }
}
