//! DescribeHealth, an API of Coreline: the problems that the health checks of this broker find.

use crate::Shard;
use crate::metrics::{Problem, problems_of_broker};
use crate::net::RequestContext;
use coreline_io::Runtime;
use coreline_pure::protocol::describe_health::{DescribeHealthRequest, DescribeHealthResponse, ProblemRow};
use coreline_pure::security::Resource;
use coreline_pure::security::acl::Operation;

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
