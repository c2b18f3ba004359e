//! CloseConnections, an API of Coreline: closes the connections of a user to this node.

use crate::metrics::{disconnect_among, disconnect_on_core};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::close_connections::{CloseConnectionsRequest, CloseConnectionsResponse};
use coreline_io::Runtime;
use coreline_node::Shard;
use coreline_node::cores::messages::{Disconnect, Reply, Request};
use coreline_node::metrics::Meters;
use coreline_node::net::RequestContext;
use coreline_security::acl_binding::Operation;
use coreline_security::{Principal, Resource};
use coreline_shards::ShardId;

/// Handles the request at a broker: for all its listeners, and its HTTP side.
pub(super) async fn handle(
    shard: &Shard,
    context: &RequestContext,
    request: CloseConnectionsRequest,
) -> CloseConnectionsResponse {
    let disconnect = match check(context, &request) {
        Ok(disconnect) => disconnect,
        Err(error) => return refused(error),
    };
    if !request.validate_only {
        let http_sides = shard.security.iter().filter_map(|security| security.http_logins.get());
        http_sides.for_each(|logins| logins.add(&disconnect.principal));
    }
    // A connection may move to a core that has had its turn, so a second round follows.
    let rounds = if request.validate_only { 1 } else { 2 };
    let mut connections = 0;
    for _ in 0..rounds {
        for id in ShardId::all(shard.shards) {
            connections += on_core(shard, id, &disconnect).await;
        }
    }
    CloseConnectionsResponse { error_code: 0, connections }
}

/// Handles the request at a controller listener, which has these meters.
pub(crate) async fn handle_by_controller(
    runtime: &Runtime,
    meters: &Meters,
    context: &RequestContext,
    request: CloseConnectionsRequest,
) -> CloseConnectionsResponse {
    match check(context, &request) {
        Ok(disconnect) => CloseConnectionsResponse {
            error_code: 0,
            connections: disconnect_among(runtime, meters, &disconnect).await,
        },
        Err(error) => refused(error),
    }
}

fn refused(error: ErrorCode) -> CloseConnectionsResponse {
    CloseConnectionsResponse { error_code: error.code(), connections: 0 }
}

fn check(context: &RequestContext, request: &CloseConnectionsRequest) -> Result<Disconnect, ErrorCode> {
    context.rights.check(Operation::Alter, Resource::Cluster)?;
    let principal = Principal::parse(&request.principal).ok_or(ErrorCode::InvalidRequest)?;
    Ok(Disconnect { principal, spared: context.session.borrow().peer, only_counts: request.validate_only })
}

async fn on_core(shard: &Shard, core: ShardId, disconnect: &Disconnect) -> i64 {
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
