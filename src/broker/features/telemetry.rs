//! Plugs in the collector of [client metrics](crate::telemetry).

use super::feature_trait::{Call, Feature, Waits};
use super::host::ShardHost;
use crate::cores::messages::{FeatureMessage, TelemetryCall};
use crate::handlers::support::request_codec::Response;
use crate::metrics::{ShardReport, Steps};
use crate::net::Close;
use crate::telemetry::{Telemetry, describe_client_metrics, get_telemetry_subscriptions, push_telemetry};
use coreline_cluster::controller::ClusterImage;
use coreline_formats::protocol::ApiKey;
use futures_util::future::LocalBoxFuture;
use std::rc::Rc;

pub(super) fn plug(host: &Rc<ShardHost>) -> Rc<dyn Feature> {
    Rc::new(Telemetry::new(&host.shard))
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
