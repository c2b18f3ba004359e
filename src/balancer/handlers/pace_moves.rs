//! PaceMoves, an API of Coreline between brokers: the rate of this broker's copies, and the latency of its producers.

use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::pace_moves::{PaceMovesRequest, PaceMovesResponse};
use coreline_node::Shard;
use coreline_security::Rights;
use coreline_security::acl_binding::Operation;

/// Handles the request.
pub(crate) fn handle(
    shard: &Shard,
    rights: &Rights,
    PaceMovesRequest { bytes_per_second }: PaceMovesRequest,
) -> PaceMovesResponse {
    let allowed = rights.check_cluster(Operation::ClusterAction).map_err(|error| error.code);
    match allowed.and_then(|()| u64::try_from(bytes_per_second).map_err(|_| ErrorCode::InvalidRequest)) {
        Ok(rate) => {
            let requests = shard.move_pace.renew(rate, shard.runtime.now());
            PaceMovesResponse { error_code: 0, requests: requests.into_iter().map(u32::cast_signed).collect() }
        }
        Err(code) => PaceMovesResponse { error_code: code.code(), requests: Vec::new() },
    }
}
