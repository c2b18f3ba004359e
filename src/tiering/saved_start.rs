//! The object `start` beside a manifest, a second record of the log start offset. Deleted records stay in their objects while
//! a backup or a later record needs those, so a [rebuilt](crate::manifest_rebuild) manifest would serve them again.
//!
//! It has the format of a manifest without entries. Release 0.5.0 ignores it.

use crate::TierError;
use crate::manifest::Manifest;
use crate::shard::{Led, Tiers};
use coreline_cluster::controller::object_store::restore_of;

pub(crate) const START: &str = "start";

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
