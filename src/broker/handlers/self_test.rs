//! SelfTest, an API of Coreline: measures a disk of this broker, or the network path to another broker.

use crate::self_test::{SelfTests, directories};
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::protocol::self_test::{DURATION_MAX_MS, SelfTestRequest, SelfTestResponse, Step};
use coreline_node::Shard;
use coreline_node::cores::messages::{Reply, Request};
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_shards::ShardId;
use std::time::Duration;

pub(super) async fn handle(
    shard: &Shard,
    tests: &SelfTests,
    context: &RequestContext,
    request: SelfTestRequest,
) -> SelfTestResponse {
    run(shard, tests, context, request).await.unwrap_or_else(|CommandError { code, message }| SelfTestResponse {
        error_code: code.code(),
        error_message: Some(message),
        ..SelfTestResponse::default()
    })
}

async fn run(
    shard: &Shard,
    tests: &SelfTests,
    context: &RequestContext,
    SelfTestRequest { step: number, target, duration_ms, .. }: SelfTestRequest,
) -> Result<SelfTestResponse, CommandError> {
    let step = Step::from_wire(number);
    let needed = if step == Some(Step::Receive) { Operation::ClusterAction } else { Operation::Alter };
    let refused =
        |code| CommandError::new(code, format!("the {} permission on the cluster is required", needed.name()));
    context.rights.check(needed, Resource::Cluster).map_err(refused)?;
    let invalid = |why: String| CommandError::new(ErrorCode::InvalidRequest, why);
    let step = match step.ok_or_else(|| invalid(format!("step {number} is unknown")))? {
        Step::Receive => return Ok(SelfTestResponse::default()),
        Step::Plan => {
            let directories = directories(&shard.config).iter().map(|path| path.display().to_string()).collect();
            return Ok(SelfTestResponse { directories, ..SelfTestResponse::default() });
        }
        step => step,
    };
    if !(1..=DURATION_MAX_MS).contains(&duration_ms) {
        return Err(invalid(format!("a duration of {duration_ms} ms: expected 1 to {DURATION_MAX_MS} ms")));
    }
    let duration = Duration::from_millis(duration_ms.unsigned_abs().into());
    // Always the same core, which can then refuse a second test. Not the first one, which runs the controller.
    let tester = ShardId::last(shard.shards);
    let measurement = if tester == shard.id {
        tests.measure(shard, step, target, duration).await?
    } else {
        match shard.mesh.call(tester, Request::SelfTest { step, target, duration }).await {
            Ok(Reply::SelfTest(measured)) => measured?,
            Ok(other) => unreachable!("expected a measurement, got {other:?}"),
            Err(_) => return Err(CommandError::new(ErrorCode::BrokerNotAvailable, "the broker is shutting down")),
        }
    };
    Ok(SelfTestResponse { measurement, ..SelfTestResponse::default() })
}
