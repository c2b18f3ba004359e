//! Plugs in the collector of [client metrics](crate::telemetry).

use crate::telemetry::{Telemetry, describe_client_metrics, get_telemetry_subscriptions, push_telemetry};
use coreline_cluster::controller::ClusterImage;
use coreline_formats::protocol::ApiKey;
use coreline_node::Shard;
use coreline_node::cores::messages::{FeatureMessage, TelemetryCall};
use coreline_node::feature::{Call, Feature, Waits};
use coreline_node::metrics::{ShardReport, Steps};
use coreline_node::net::Close;
use coreline_node::requests::codec::Response;
use futures_util::future::LocalBoxFuture;
use std::rc::Rc;

pub(super) fn plug(shard: &Rc<Shard>) -> Rc<dyn Feature> {
    Rc::new(Telemetry::new(shard))
}

impl Feature for Telemetry {
    fn apis(&self) -> &'static [(ApiKey, Waits)] {
        &[
            (ApiKey::GetTelemetrySubscriptions, Waits::No),
            (ApiKey::PushTelemetry, Waits::No),
            (ApiKey::DescribeClientMetrics, Waits::No),
        ]
    }

    /// While there is no subscription, clients then send no requests.
    fn lists(&self, _: ApiKey, image: &ClusterImage) -> bool {
        !image.client_metrics_configs.is_empty()
    }

    fn handle<'a>(
        self: Rc<Self>,
        Call { codec, context, .. }: Call<'a>,
    ) -> LocalBoxFuture<'a, Result<Response, Close>> {
        Box::pin(async move {
            match context.request.api.key {
                ApiKey::GetTelemetrySubscriptions => {
                    codec.respond(get_telemetry_subscriptions::handle(&self, context, codec.decode().await?).await)
                }
                ApiKey::PushTelemetry => {
                    codec.respond(push_telemetry::handle(&self, context, codec.decode().await?).await)
                }
                _ => codec.respond(describe_client_metrics::handle(&self, context, codec.decode().await?).await),
            }
        })
    }

    fn takes(&self, message: &FeatureMessage) -> bool {
        message.is::<TelemetryCall>()
    }

    fn on_call(self: Rc<Self>, call: FeatureMessage) -> LocalBoxFuture<'static, FeatureMessage> {
        call.answer(async move |call: TelemetryCall| self.call(call).await)
    }

    fn report<'a>(&'a self, report: &'a mut ShardReport, _: &'a Steps<'a>) -> LocalBoxFuture<'a, ()> {
        Box::pin(async { self.report(&mut report.samples) })
    }
}
