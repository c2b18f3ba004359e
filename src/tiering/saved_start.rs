//! The object `start` beside a manifest, a second record of the log start offset. Deleted records stay in their objects while
//! a backup or a later record needs those, so a [rebuilt](crate::manifest_rebuild) manifest would serve them again.
//!
//! It has the format of a manifest without entries. Release 0.5.0 ignores it.

use crate::TierError;
use crate::bucket::Bucket;
use crate::manifest::Manifest;
use crate::shard::{Led, Tiers};
use coreline_cluster::controller::object_store::restore_of;
use coreline_formats::ids::PartitionId;

pub(crate) const START: &str = "start";
/// In the place of an offset: no object with a lower sequence number has records of this incarnation's log.
pub(crate) const DISOWNED: i64 = i64::MAX;

/// What the object says.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SavedStart {
    /// The sequence number of the manifest that had this start.
    pub(crate) sequence: u64,
    /// The records before this offset were deleted from the objects with lower sequence numbers.
    pub(crate) offset: i64,
    /// False if another incarnation or an earlier generation has saved it. A restore may have brought the records back on purpose.
    pub(crate) is_own: bool,
}

impl Bucket {
    /// Records that the objects of a partition are not the past of the cluster that is being restored with `metadata_index`.
    pub(crate) async fn disown(&self, id: PartitionId, metadata_index: u64) -> Result<(), TierError> {
        let before = match self.read_manifest(id, START).await {
            // It stops a rebuild as well.
            Err(TierError::Corrupt(_)) => return Ok(()),
            before => before?.map(|(before, _)| before).unwrap_or_default(),
        };
        // Another node of the restore has been here, and its cluster may have uploaded since.
        if before.metadata_index >= metadata_index {
            return Ok(());
        }
        let last_upload = self.uploads_from(id, 0).await?.iter().map(|name| name.sequence).max();
        let Some(last_upload) = last_upload else { return Ok(()) };
        let saved = Manifest {
            sequence: last_upload.max(before.sequence).saturating_add(1),
            metadata_index,
            // It holds for every generation.
            generation: u32::MAX,
            start: DISOWNED,
            end: DISOWNED,
            ..Manifest::default()
        };
        self.save_as(id, START, &saved).await
    }
}

impl Tiers {
    /// Saves the log start offset of a manifest that this leader has written, if it has risen.
    pub(crate) async fn save_start(&self, led: &Led, written: &Manifest) -> Result<(), TierError> {
        let Manifest { sequence, metadata_index, generation, start, .. } = *written;
        if start > led.saved_start.get() {
            let saved = Manifest { sequence, metadata_index, generation, start, end: start, ..Manifest::default() };
            self.bucket.save_as(led.id, START, &saved).await?;
            led.saved_start.set(start);
        }
        Ok(())
    }

    /// Reads the last log start offset that was saved. There is none while the log begins at offset 0.
    pub(crate) async fn saved_start(&self, led: &Led) -> Result<Option<SavedStart>, TierError> {
        let Some((saved, _)) = self.bucket.read_manifest(led.id, START).await? else { return Ok(None) };
        // Its generation is a later one if the metadata were recovered from an older state. The records are still in use then.
        let is_own = restore_of(saved.metadata_index) == self.logs.identity().incarnation.restore
            && saved.generation >= led.term.generation;
        Ok(Some(SavedStart { sequence: saved.sequence, offset: saved.start, is_own }))
    }
}
