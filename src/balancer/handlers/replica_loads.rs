//! ReplicaLoads, an API of Coreline between brokers: the disks and replicas of this broker, for the balancer.

use crate::driver::{measure, move_between_disks};
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::protocol::replica_loads::{ReplicaLoadsRequest, ReplicaLoadsResponse, WINDOW_MAX_MS};
use coreline_node::Shard;
use coreline_security::Rights;
use coreline_security::acl_binding::Operation;
use std::time::Duration;

/// Handles the request.
pub(crate) async fn handle(
    shard: &Shard,
    rights: &Rights,
    ReplicaLoadsRequest { window_ms, disk_moves }: ReplicaLoadsRequest,
) -> ReplicaLoadsResponse {
    match rights.check_cluster(Operation::ClusterAction).and_then(|()| window(window_ms)) {
        Err(error) => ReplicaLoadsResponse { error_code: error.code.code(), ..ReplicaLoadsResponse::default() },
        Ok(window) if disk_moves.is_empty() => measure(shard, window).await,
        Ok(_) => {
            move_between_disks(shard, &disk_moves);
            ReplicaLoadsResponse::default()
        }
    }
}

/// Checks the duration of a measurement.
pub(super) fn window(window_ms: i32) -> Result<Duration, CommandError> {
    if (0..=WINDOW_MAX_MS).contains(&window_ms) {
        return Ok(Duration::from_millis(window_ms.unsigned_abs().into()));
    }
    let message = format!("a window of {window_ms} ms: expected 0 to {WINDOW_MAX_MS} ms");
    Err(CommandError::new(ErrorCode::InvalidRequest, message))
}
