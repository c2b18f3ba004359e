//! DescribeConnections, an API of Coreline: the open connections of this broker.

use crate::metrics::core_connections;
use coreline_formats::protocol::describe_connections::{
    DescribeConnectionsRequest, DescribeConnectionsResponse, LISTED_MAX,
};
use coreline_node::Shard;
use coreline_node::cores::messages::{Reply, Request};
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_shards::ShardId;

pub(super) async fn handle(
    shard: &Shard,
    context: &RequestContext,
    DescribeConnectionsRequest { filter }: DescribeConnectionsRequest,
) -> DescribeConnectionsResponse {
    let mut response = DescribeConnectionsResponse::default();
    if let Err(error) = context.rights.check(Operation::Describe, Resource::Cluster) {
        return DescribeConnectionsResponse { error_code: error.code(), ..response };
    }
    for id in ShardId::all(shard.shards) {
        // A core that does not answer is stopping, as the whole node is.
        let Some(of_core) = connections_of(shard, id, &filter).await else { continue };
        response.matching += of_core.matching;
        let free = LISTED_MAX - response.connections.len();
        response.connections.extend(of_core.connections.into_iter().take(free));
    }
    response
}

async fn connections_of(shard: &Shard, of: ShardId, filter: &str) -> Option<DescribeConnectionsResponse> {
    if of == shard.id {
        return Some(core_connections(shard, filter).await);
    }
    match shard.mesh.call(of, Request::Connections { filter: filter.to_owned() }).await {
        Ok(Reply::Connections(found)) => Some(found),
        Ok(other) => unreachable!("expected the connections of a core, got {other:?}"),
        Err(_) => None,
    }
}
