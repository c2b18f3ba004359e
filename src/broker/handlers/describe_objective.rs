//! DescribeObjective, an API of Coreline: whether this broker meets its latency objective, and which clients it throttles.

use coreline_formats::protocol::describe_objective::{DescribeObjectiveRequest, DescribeObjectiveResponse};
use coreline_node::Shard;
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;

pub(super) fn handle(
    shard: &Shard,
    context: &RequestContext,
    _request: DescribeObjectiveRequest,
) -> DescribeObjectiveResponse {
    match context.rights.check(Operation::Describe, Resource::Cluster) {
        Ok(()) => shard.describe_objective(),
        Err(error) => DescribeObjectiveResponse { error_code: error.code(), ..DescribeObjectiveResponse::default() },
    }
}
