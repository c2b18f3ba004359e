//! CloseConnections, an API of Coreline: closes the connections of a user to this broker.

use crate::Shard;
use crate::cores::messages::{Disconnect, Reply, Request};
use crate::metrics::disconnect_on_core;
use crate::net::RequestContext;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::close_connections::{CloseConnectionsRequest, CloseConnectionsResponse};
use coreline_io::Runtime;
use coreline_security::acl_binding::Operation;
use coreline_security::{Principal, Resource};
use coreline_shards::ShardId;

pub(super) async fn handle<R: Runtime>(
    shard: &Shard<R>,
    context: &RequestContext,
    request: CloseConnectionsRequest,
) -> CloseConnectionsResponse {
    let mut response = CloseConnectionsResponse::default();
    match close(shard, context, request).await {
        Ok(connections) => response.connections = connections,
        Err(error) => response.error_code = error.code(),
    }
    response
}

async fn close<R: Runtime>(
    shard: &Shard<R>,
    context: &RequestContext,
    request: CloseConnectionsRequest,
) -> Result<i64, ErrorCode> {
    context.rights.check(Operation::Alter, Resource::Cluster)?;
    let principal = Principal::parse(&request.principal).ok_or(ErrorCode::InvalidRequest)?;
    let spared = context.session.borrow().peer;
    let disconnect = Disconnect { principal, spared, only_counts: request.validate_only };
    // A connection may move to a core that has had its turn, so a second round follows.
    let rounds = if request.validate_only { 1 } else { 2 };
    let mut connections = 0;
    for _ in 0..rounds {
        for id in ShardId::all(shard.shards) {
            connections += on_core(shard, id, &disconnect).await;
        }
    }
    Ok(connections)
}

async fn on_core<R: Runtime>(shard: &Shard<R>, core: ShardId, disconnect: &Disconnect) -> i64 {
    if core == shard.id {
        return disconnect_on_core(shard, disconnect).await;
    }
    match shard.mesh.call(core, Request::Disconnect(Box::new(disconnect.clone()))).await {
        Ok(Reply::Disconnected(count)) => count,
        Ok(other) => unreachable!("expected the number of closed connections, got {other:?}"),
        // A core that does not answer is stopping, which closes its connections.
        Err(_) => 0,
    }
}
