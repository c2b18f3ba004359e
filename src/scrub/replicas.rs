//! Reaches the replicas of this broker from the driver. Each shard verifies its own logs.

use crate::DRIVER;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::PartitionId;
use coreline_io::TaskGroup;
use coreline_node::Shard;
use coreline_node::cores::messages::ShardCall;
use coreline_shards::ShardId;
use coreline_store::{ReadError, Verified, VerifyFrom};
use std::rc::Rc;

/// A request for the owner of a log.
pub(crate) enum Step {
    Verify(PartitionId, VerifyFrom),
    Report(PartitionId, i64),
}

impl ShardCall for Step {
    type Reply = Result<Verified, ReadError>;

    fn is_long(&self) -> bool {
        true
    }
}

/// Handles a request on the shard that owns the log.
pub(crate) async fn serve(shard: Rc<Shard>, step: Step) -> Result<Verified, ReadError> {
    match step {
        Step::Verify(id, from) => {
            let runtime = shard.runtime.clone();
            runtime.spawn(TaskGroup::Background, "verify", async move { shard.store.log(id).verify(from).await }).await
        }
        Step::Report(id, offset) => {
            shard.store.log(id).report_corruption(offset);
            Ok(Verified::default())
        }
    }
}

fn owner(shard: &Shard, id: PartitionId) -> ShardId {
    shard.image().partition(id).map_or(DRIVER, |partition| shard.core_of(partition))
}

/// See [`coreline_store::PartitionLog::verify`].
pub(crate) async fn verify(shard: &Shard, id: PartitionId, from: VerifyFrom) -> Result<Verified, ReadError> {
    let reply = shard.call_feature(owner(shard, id), Step::Verify(id, from)).await;
    reply.unwrap_or_else(|| Err(ReadError::new(ErrorCode::NotLeaderOrFollower, "the node is stopping")))
}

/// See [`coreline_store::PartitionLog::report_corruption`].
pub(crate) async fn report_corruption(shard: &Shard, id: PartitionId, offset: i64) {
    shard.call_feature(owner(shard, id), Step::Report(id, offset)).await;
}

/// Returns true if the disk of a replica is offline.
pub(crate) fn is_offline(shard: &Shard, id: PartitionId) -> bool {
    let disks = shard.store.several().map(|own| &own.disks);
    disks.is_some_and(|disks| disks.disk_of(id).is_some_and(|disk| !disks.dir(disk).is_online()))
}

/// Returns the bytes of a replica on the disk; 0 if they are unknown.
pub(crate) async fn local_bytes(shard: &Shard, id: PartitionId) -> u64 {
    shard.log_sizes_on(owner(shard, id), vec![id]).await.first().map_or(0, |(_, local, _)| *local)
}
