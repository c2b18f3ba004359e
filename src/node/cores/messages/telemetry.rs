//! The messages about client metrics, which the last shard collects for the whole node.

use super::feature::ShardCall;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::describe_client_metrics::{
    DescribeClientMetricsRequest, DescribeClientMetricsResponse,
};
use coreline_monitoring::telemetry::Sender;
use kafka_protocol::messages::{GetTelemetrySubscriptionsResponse, PushTelemetryRequest};
use uuid::Uuid;

/// A request to the collector.
#[derive(Debug)]
pub enum TelemetryCall {
    /// GetTelemetrySubscriptions for this instance, or for a new one if the id is nil.
    Subscribe(Uuid, Sender),
    /// PushTelemetry.
    Push(PushTelemetryRequest, Sender),
    /// DescribeClientMetrics.
    Describe(DescribeClientMetricsRequest),
}

impl ShardCall for TelemetryCall {
    type Reply = TelemetryReply;

    fn is_long(&self) -> bool {
        false
    }
}

/// The response to a [`TelemetryCall`].
#[derive(Debug)]
pub enum TelemetryReply {
    /// To `Subscribe`.
    Subscribed(GetTelemetrySubscriptionsResponse),
    /// To `Describe`.
    Described(DescribeClientMetricsResponse),
    /// To `Push`, and to any call that has failed.
    Code(ErrorCode),
}

impl TelemetryReply {
    /// Returns the error code of the response.
    pub const fn code(&self) -> i16 {
        if let Self::Code(code) = self { code.code() } else { 0 }
    }
}
