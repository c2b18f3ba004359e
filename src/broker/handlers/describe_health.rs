//! DescribeHealth, an API of Coreline: the problems that the health checks of this broker find, and its stuck jobs.

use crate::metrics::{Problem, problems_of_broker, stuck_jobs};
use coreline_formats::protocol::describe_health::{
    DescribeHealthRequest, DescribeHealthResponse, ProblemRow, STUCK, WARNING,
};
use coreline_node::Shard;
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use futures_util::future::join;

pub(super) async fn handle(
    shard: &Shard,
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
    let (problems, jobs) = join(problems_of_broker(shard), stuck_jobs(shard)).await;
    let stuck = jobs.messages().map(|(kind, message)| ProblemRow { cause: format!("{STUCK}{}", kind.name()), message });
    let warnings = jobs.warnings().iter().filter(|_| context.request.header.api_version > 0);
    let warnings =
        warnings.map(|(kind, message)| ProblemRow { cause: format!("{WARNING}{kind}"), message: message.clone() });
    DescribeHealthResponse { error_code: 0, problems: problems.iter().map(row).chain(stuck).chain(warnings).collect() }
}
