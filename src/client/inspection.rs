//! The requests with which a node tells about itself. Only Coreline knows them. Kafka closes the connection at an
//! unknown API: [`NodeClient::ask`](crate::each_node::NodeClient::ask) explains that.

use super::Admin;
use coreline_connection::ClientResult;
use coreline_formats::protocol::{
    describe_client_metrics::{DescribeClientMetricsRequest, DescribeClientMetricsResponse},
    describe_connections::{DescribeConnectionsRequest, DescribeConnectionsResponse},
    describe_diagnostics::{DescribeDiagnosticsRequest, DescribeDiagnosticsResponse},
    describe_health::{DescribeHealthRequest, ProblemRow},
    describe_latency::{DescribeLatencyRequest, DescribeLatencyResponse},
    describe_load::{DescribeLoadRequest, DescribeLoadResponse},
    describe_node::{DescribeNodeRequest, DescribeNodeResponse},
    describe_objective::{DescribeObjectiveRequest, DescribeObjectiveResponse},
    describe_racks::{DescribeRacksRequest, DescribeRacksResponse},
    describe_traffic::{DescribeTrafficRequest, DescribeTrafficResponse},
};
use uuid::Uuid;

impl Admin<'_> {
    pub fn describe_node(&mut self) -> ClientResult<DescribeNodeResponse> {
        self.client.call_version(&DescribeNodeRequest, 0)
    }

    /// Returns the node's problems and stuck jobs. Version 1 adds the warnings.
    pub fn describe_health(&mut self, with_warnings: bool) -> ClientResult<Vec<ProblemRow>> {
        Ok(self.client.call_version(&DescribeHealthRequest, i16::from(with_warnings))?.problems)
    }

    pub fn describe_diagnostics(&mut self) -> ClientResult<DescribeDiagnosticsResponse> {
        self.client.call_version(&DescribeDiagnosticsRequest, 0)
    }

    /// Asks for the latencies of all requests, or of the recent ones, and for this many of the slowest requests.
    pub fn describe_latency(
        &mut self,
        since_start: bool,
        by_shard: bool,
        slowest: i32,
    ) -> ClientResult<DescribeLatencyResponse> {
        self.client.call_version(&DescribeLatencyRequest { since_start, by_shard, slowest }, 0)
    }

    pub fn describe_objective(&mut self) -> ClientResult<DescribeObjectiveResponse> {
        self.client.call_version(&DescribeObjectiveRequest, 0)
    }

    /// Asks for the totals of each core and topic.
    pub fn describe_load(&mut self) -> ClientResult<DescribeLoadResponse> {
        self.client.call_version(&DescribeLoadRequest { with_topics: true }, 0)
    }

    pub fn describe_traffic(&mut self, with_topics: bool) -> ClientResult<DescribeTrafficResponse> {
        self.client.call_version(&DescribeTrafficRequest { with_topics }, 0)
    }

    /// Asks for the racks. Each set of partitions in the response names at most `named_max` of them.
    pub fn describe_racks(&mut self, named_max: i32) -> ClientResult<DescribeRacksResponse> {
        self.client.call_version(&DescribeRacksRequest { named_max }, 0)
    }

    /// Lists the connections whose address, principal, client id or software contains `filter`.
    pub fn describe_connections(&mut self, filter: &str) -> ClientResult<DescribeConnectionsResponse> {
        self.client.call_version(&DescribeConnectionsRequest { filter: filter.to_owned() }, 0)
    }

    /// Lists the clients that push metrics, filtered likewise. An `instance` that is not nil selects one, with its metrics.
    pub fn describe_pushes(&mut self, filter: &str, instance: Uuid) -> ClientResult<DescribeClientMetricsResponse> {
        self.client.call_version(&DescribeClientMetricsRequest { filter: filter.to_owned(), instance }, 0)
    }
}
