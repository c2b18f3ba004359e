//! DescribeClientMetrics, an API of Coreline: the clients that push metrics to this broker.

use super::Telemetry;
use coreline_formats::protocol::describe_client_metrics::{
    DescribeClientMetricsRequest, DescribeClientMetricsResponse,
};
use coreline_node::cores::messages::{TelemetryCall, TelemetryReply};
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;

pub(crate) async fn handle(
    telemetry: &Telemetry,
    context: &RequestContext,
    request: DescribeClientMetricsRequest,
) -> DescribeClientMetricsResponse {
    let reply = match context.rights.check(Operation::Describe, Resource::Cluster) {
        Ok(()) => telemetry.call(TelemetryCall::Describe(request)).await,
        Err(code) => TelemetryReply::Code(code),
    };
    match reply {
        TelemetryReply::Described(response) => response,
        failed => DescribeClientMetricsResponse { error_code: failed.code(), ..Default::default() },
    }
}
