//! PushTelemetry: the metrics of a client (KIP-714).

use super::{Telemetry, sender};
use bytes::Bytes;
use coreline_monitoring::telemetry::PUSH_BYTES_MAX;
use coreline_node::cores::messages::TelemetryCall;
use coreline_node::net::RequestContext;
use kafka_protocol::messages::{PushTelemetryRequest, PushTelemetryResponse};

pub(crate) async fn handle(
    telemetry: &Telemetry,
    context: &RequestContext,
    mut request: PushTelemetryRequest,
) -> PushTelemetryResponse {
    // What is kept must not keep the buffer of the connection allocated. A larger push is refused.
    if request.metrics.len() <= PUSH_BYTES_MAX {
        request.metrics = Bytes::copy_from_slice(&request.metrics);
    }
    request.unknown_tagged_fields.clear();
    PushTelemetryResponse::default()
        .with_error_code(telemetry.call(TelemetryCall::Push(request, sender(context))).await.code())
}
