//! How mirrors and restores change a log that this shard leads.

use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{Offset, PartitionId};
use coreline_node::Shard;
use coreline_node::leader_lease::IN_DOUBT;
use coreline_store::{Acks, Append, AppendError, AppendOrigin, Appended, MirroredBatches, ReadError};
use futures_util::future::TryFutureExt;

/// Appends batches with their own offsets, before it returns. The result waits until they are durable on this broker.
///
/// The caller checks the shard's gate first: nothing may be written to a partition that moves to another shard.
pub(crate) fn append(
    shard: &Shard,
    id: PartitionId,
    batches: MirroredBatches,
    now_ms: i64,
) -> impl Future<Output = Result<Appended, AppendError>> + use<> {
    let append = Append::mirrored(batches, AppendOrigin { acks: Acks::Local, now_ms });
    shard.store.log(id).append(append).map_ok(|(appended, _)| appended)
}

/// Moves the start of a log, and returns the new one.
pub(crate) async fn delete_records(shard: &Shard, id: PartitionId, to: Offset) -> Result<Offset, ReadError> {
    // The mirror may have been paused or promoted since, to keep these records.
    if shard.is_in_doubt(id) {
        return Err(ReadError::new(ErrorCode::NotLeaderOrFollower, IN_DOUBT));
    }
    shard.store.log(id).delete_records(to).await
}
