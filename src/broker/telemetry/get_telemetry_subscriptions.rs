//! GetTelemetrySubscriptions: which of its metrics a client is to push, and how often (KIP-714).

use super::{Telemetry, sender};
use coreline_node::cores::messages::{TelemetryCall, TelemetryReply};
use coreline_node::net::RequestContext;
use kafka_protocol::messages::{GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse};

pub(crate) async fn handle(
    telemetry: &Telemetry,
    context: &RequestContext,
    request: GetTelemetrySubscriptionsRequest,
) -> GetTelemetrySubscriptionsResponse {
    match telemetry.call(TelemetryCall::Subscribe(request.client_instance_id, sender(context))).await {
        TelemetryReply::Subscribed(response) => response,
        failed => GetTelemetrySubscriptionsResponse::default().with_error_code(failed.code()),
    }
}
