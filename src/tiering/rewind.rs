//! Takes a manifest back to the state of a backup.

use crate::TierError;
use crate::bucket::Bucket;
use coreline_io::objects::ObjectError;
use coreline_pure::ids::{LeaderEpoch, PartitionId};

impl Bucket {
    /// Sets the records from offset `at` on aside, where the local log of a restored cluster begins. Leaders and cleaners of the
    /// old cluster are fenced by `epoch` and `metadata_index`. A manifest that has this index already is left alone.
    ///
    /// # Errors
    /// The manifest cannot be read or written.
    pub async fn rewind(
        &self,
        id: PartitionId,
        at: i64,
        epoch: LeaderEpoch,
        metadata_index: u64,
    ) -> Result<(), TierError> {
        loop {
            let Some((mut manifest, version)) = self.manifest(id).await? else { return Ok(()) };
            if manifest.metadata_index >= metadata_index {
                return Ok(());
            }
            if at < manifest.end {
                manifest.cut_at(at);
            }
            (manifest.leader_epoch, manifest.metadata_index, manifest.local_start) = (epoch, metadata_index, at);
            match self.put_manifest(id, &mut manifest, Some(version)).await {
                Err(TierError::Store(ObjectError::Conflict)) => {}
                written => return written.map(drop),
            }
        }
    }
}
