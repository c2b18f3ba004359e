//! DescribeBalance, an API of Coreline: the brokers with their loads, the moves in progress, and a plan.

use super::replica_loads::window;
use crate::driver::{Balancer, BalancerCall, BalancerReply};
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::balance::{DescribeBalanceRequest, DescribeBalanceResponse, Scope};
use coreline_security::Rights;
use coreline_security::acl_binding::Operation;

/// Handles the request.
pub(crate) async fn handle(
    balancer: &Balancer,
    rights: &Rights,
    request: DescribeBalanceRequest,
) -> DescribeBalanceResponse {
    describe(balancer, rights, request).await.unwrap_or_else(|CommandError { code, message }| DescribeBalanceResponse {
        error_code: code.code(),
        error_message: Some(message),
        ..Default::default()
    })
}

async fn describe(
    balancer: &Balancer,
    rights: &Rights,
    DescribeBalanceRequest { scope, broker, window_ms }: DescribeBalanceRequest,
) -> Result<DescribeBalanceResponse, CommandError> {
    rights.check_cluster(Operation::Describe)?;
    let unknown = || CommandError::new(ErrorCode::InvalidRequest, format!("scope {scope} is unknown"));
    let (scope, window) = ((Scope::from_wire(scope).ok_or_else(unknown)?, BrokerId(broker)), window(window_ms)?);
    let (shard, call) = (&balancer.shard, BalancerCall::Describe(scope, window));
    let reply = match shard.last_shard() {
        here if here == shard.id => balancer.serve(call).await,
        other => shard.call_feature(other, call).await.ok_or_else(CommandError::stopping)?,
    };
    match reply {
        BalancerReply::Describe(described) => *described,
        other => unreachable!("expected the state of the balancer, got {other:?}"),
    }
}
