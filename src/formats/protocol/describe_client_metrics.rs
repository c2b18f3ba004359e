//! DescribeClientMetrics, an API of Coreline's own: the clients that push metrics to a broker (KIP-714), for the console.

use super::own_api_codec::{encoded_as_fields, own_api};
use bytes::Bytes;
use uuid::Uuid;

/// The most clients in a response.
pub const LISTED_MAX: usize = 1000;

/// Asks for a list of clients, or for the last metrics of one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribeClientMetricsRequest {
    /// Selects the clients whose id, user, address or software contains this text.
    pub filter: String,
    /// Unless it is nil, selects this client instance, and asks for its metrics.
    pub instance: Uuid,
}

/// The clients that have pushed metrics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DescribeClientMetricsResponse {
    /// The error.
    pub error_code: i16,
    /// The number of subscriptions of the cluster.
    pub subscriptions: i32,
    /// The number of selected clients, of which at most [`LISTED_MAX`] are listed.
    pub matching: i64,
    /// The clients.
    pub clients: Vec<PushingClient>,
}

/// One client instance.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PushingClient {
    /// The id that a broker has given to this instance.
    pub instance: Uuid,
    /// Its `client.id`.
    pub client_id: String,
    /// Its user.
    pub principal: String,
    /// Its IP address.
    pub host: String,
    /// The name and version of its software.
    pub software: String,
    /// Its push interval.
    pub interval_ms: i32,
    /// The time since its last push.
    pub age_ms: i64,
    /// True if it has announced its shutdown.
    pub is_terminated: bool,
    /// The compression type of `metrics`.
    pub compression: i8,
    /// Its last push, if the request has named the instance.
    pub metrics: Bytes,
}

encoded_as_fields!(DescribeClientMetricsRequest { filter, instance });
encoded_as_fields!(DescribeClientMetricsResponse { error_code, subscriptions, matching, clients });
encoded_as_fields!(PushingClient {
    instance,
    client_id,
    principal,
    host,
    software,
    interval_ms,
    age_ms,
    is_terminated,
    compression,
    metrics
});
own_api!(DescribeClientMetrics: DescribeClientMetricsRequest => DescribeClientMetricsResponse);
