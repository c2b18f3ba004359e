//! DescribeBalance, an API of Coreline: the brokers with their loads, the moves in progress, and a plan.

use super::replica_loads::window;
use super::support::cluster_rights::check_cluster;
use crate::Shard;
use crate::balancer::{Planner, planning_shard};
use crate::cores::messages::{Reply, Request};
use crate::net::RequestContext;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::balance::{DescribeBalanceRequest, DescribeBalanceResponse, Scope};
use coreline_io::Runtime;
use coreline_security::acl::Operation;

pub(super) async fn handle<R: Runtime>(
    shard: &Shard<R>,
    planner: &Planner,
    context: &RequestContext,
    request: DescribeBalanceRequest,
) -> DescribeBalanceResponse {
    describe(shard, planner, context, request).await.unwrap_or_else(|CommandError { code, message }| {
        DescribeBalanceResponse { error_code: code.code(), error_message: Some(message), ..Default::default() }
    })
}

async fn describe<R: Runtime>(
    shard: &Shard<R>,
    planner: &Planner,
    context: &RequestContext,
    DescribeBalanceRequest { scope, broker, window_ms }: DescribeBalanceRequest,
) -> Result<DescribeBalanceResponse, CommandError> {
    check_cluster(&context.rights, Operation::Describe)?;
    let unknown = || CommandError::new(ErrorCode::InvalidRequest, format!("scope {scope} is unknown"));
    let (scope, window) = ((Scope::from_wire(scope).ok_or_else(unknown)?, BrokerId(broker)), window(window_ms)?);
    if planning_shard(shard) == shard.id {
        return planner.describe(shard, scope, window).await;
    }
    match shard.mesh.call_long(planning_shard(shard), Request::DescribeBalance { scope, window }).await {
        Ok(Reply::Balance(described)) => *described,
        Ok(other) => unreachable!("expected the state of the balancer, got {other:?}"),
        Err(_) => Err(CommandError::stopping()),
    }
}
