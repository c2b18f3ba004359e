//! DescribeHealth, an API of Coreline: the problems that the health checks of this broker find.

use crate::broker::Shard;
use crate::broker::metrics::{Problem, problems_of_broker};
use crate::broker::net::RequestContext;
use crate::protocol::describe_health::{DescribeHealthRequest, DescribeHealthResponse, ProblemRow};
use crate::security::Resource;
use crate::security::acl::Operation;
use coreline_io::Runtime;

pub(super) async fn handle<R: Runtime>(
    shard: &Shard<R>,
    context: &RequestContext,
    _request: DescribeHealthRequest,
) -> DescribeHealthResponse {
    if let Err(error) = context.rights.check(Operation::Describe, Resource::Cluster) {
        return DescribeHealthResponse { error_code: error.code(), problems: Vec::new() };
    }
    let row = |problem: &Problem| ProblemRow {
        cause: problem.cause().to_owned(),
        message: problem.message(&shard.config.data_dir),
    };
    DescribeHealthResponse { error_code: 0, problems: problems_of_broker(shard).await.iter().map(row).collect() }
}
