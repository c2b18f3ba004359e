//! What a backup needs of the shard that serves its calls.

use crate::messages::{Ends, Quiet};
use bytes::Bytes;
use coreline_cluster::backup_holds::Holds;
use coreline_cluster::controller::ClusterImage;
use coreline_formats::Error;
use coreline_formats::ids::{LeaderEpoch, PartitionId};
use coreline_formats::log::leader_epochs::LeaderEpochs;
use futures_util::future::LocalBoxFuture;
use std::rc::Rc;
use std::sync::Arc;

/// What a backup must know about a log besides its [`Ends`].
#[derive(Clone, Debug, Default)]
pub struct LogFacts {
    /// The log start offset.
    pub start: i64,
    /// The offset after its last record.
    pub end: i64,
    /// Its size.
    pub bytes: u64,
    /// The leader epochs of its records.
    pub epochs: LeaderEpochs,
}

/// The logs and transaction coordinators of a shard. Methods with an epoch fail unless the shard leads in that epoch.
pub trait Local {
    /// Returns the newest metadata.
    fn image(&self) -> Arc<ClusterImage>;
    /// Checks that this broker sees the object store of the cluster.
    fn check_store(&self) -> LocalBoxFuture<'_, Result<(), Error>>;
    /// Returns the partitions that this shard leads according to `image`.
    fn led(&self, image: &ClusterImage) -> Vec<(PartitionId, LeaderEpoch)>;
    /// Describes the transaction coordinators. Returns `None` while a commit is under way, or one of them is being loaded.
    fn coordinators(&self) -> LocalBoxFuture<'_, Result<Option<Vec<Quiet>>, Error>>;
    /// Returns the offsets of a log. Fails unless they cover all that any consumer has seen.
    fn ends(&self, id: PartitionId, epoch: LeaderEpoch) -> LocalBoxFuture<'_, Result<Ends, Error>>;
    /// Returns a token during whose life no compaction of the log begins; the same one while it lives. `None` if the log is not
    /// compacted.
    fn pause_compaction(&self, id: PartitionId) -> Option<Rc<()>>;
    /// Describes the local part of a log.
    fn facts(&self, id: PartitionId, epoch: LeaderEpoch) -> LocalBoxFuture<'_, Result<LogFacts, Error>>;
    /// Reads some batches below the high watermark, from `offset` on.
    fn read(&self, id: PartitionId, epoch: LeaderEpoch, offset: i64) -> LocalBoxFuture<'_, Result<Bytes, Error>>;
    /// Returns the offset before which compaction may have removed tombstones or markers. It covers all finished reads.
    fn removed_end(&self, _id: PartitionId) -> LocalBoxFuture<'_, Result<i64, Error>> {
        Box::pin(async { Ok(i64::MAX) })
    }
    /// Describes what tiered storage has, after it has uploaded some of the records before `offset`. Backups pass 0, and must
    /// then not wait for any upload that is due.
    fn upload_tiered(&self, id: PartitionId, offset: i64) -> LocalBoxFuture<'_, Result<LogFacts, Error>>;
    /// Tells tiered storage which deleted records it must hold.
    fn hold_tiered(&self, holds: Holds);
    /// Waits until the quota for uploads allows for these bytes.
    fn admit_upload(&self, bytes: u64) -> LocalBoxFuture<'_, ()>;
}
