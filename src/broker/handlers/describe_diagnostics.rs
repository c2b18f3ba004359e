//! DescribeDiagnostics, an API of Coreline: the files of this node for `coreline debug-bundle`.

use super::support::metadata_access::MetadataAccess;
use crate::diagnostics::{process_files, settings_file};
use crate::metrics::PageSource;
use bytes::Bytes;
use coreline_cluster::settings::dynamic_values;
use coreline_formats::protocol::describe_diagnostics::{DescribeDiagnosticsRequest, DescribeDiagnosticsResponse};
use coreline_io::within;
use coreline_node::Shard;
use coreline_node::cores::messages::{Reply, Request};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_shards::ShardId;
use std::time::Duration;

/// How long each part may take. A node with a stopped core or a hung disk must still return the other parts.
const PART_WITHIN: Duration = Duration::from_secs(10);

/// `metrics` is polled only for a client that has the permissions.
pub(crate) async fn handle(
    node: &MetadataAccess<'_>,
    metrics: impl Future<Output = Option<Bytes>>,
    _request: DescribeDiagnosticsRequest,
) -> DescribeDiagnosticsResponse {
    let mut response = DescribeDiagnosticsResponse::default();
    // The log names users, groups and topics regardless of their ACLs, so it is for those who may change ACLs anyway.
    for operation in [Operation::Alter, Operation::DescribeConfigs] {
        if let Err(error) = node.rights.check(operation, Resource::Cluster) {
            return DescribeDiagnosticsResponse { error_code: error.code(), ..response };
        }
    }
    let settings = settings_file(node.config, dynamic_values(&node.image(), node.node_id()));
    response.files.push(("settings.properties".to_owned(), settings.into()));
    let late = || format!("not ready within {} s", PART_WITHIN.as_secs());
    match within(node.runtime, PART_WITHIN, metrics).await {
        Some(Some(page)) => response.files.push(("metrics.txt".to_owned(), page)),
        Some(None) => response.errors.push("metrics: the node is starting or shutting down".to_owned()),
        None => response.errors.push(format!("metrics: {}", late())),
    }
    match within(node.runtime, PART_WITHIN, process_files(node.config)).await.unwrap_or_else(|| Err(late().into())) {
        Ok(files) => response.files.extend(files),
        Err(why) => response.errors.push(format!("log and host facts: {why}")),
    }
    response
}

/// Returns the page of metrics, on any core of a broker. `own` is the source of this core.
pub(super) async fn metrics_page(shard: &Shard, own: &PageSource) -> Option<Bytes> {
    if shard.id == ShardId(0) {
        return own.read().await;
    }
    match shard.mesh.call(ShardId(0), Request::MetricsPage).await {
        Ok(Reply::MetricsPage(page)) => page,
        Ok(other) => unreachable!("expected a page of metrics, got {other:?}"),
        Err(_) => None,
    }
}
