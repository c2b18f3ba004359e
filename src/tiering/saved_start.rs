//! The object `start` beside a manifest, a second record of the log start offset. Deleted records stay in their objects while
//! a backup or a later record needs those, so a [rebuilt](crate::manifest_rebuild) manifest would serve them again.
//!
//! It has the format of a manifest without entries. Release 0.5.0 ignores it.

use crate::TierError;
use crate::manifest::Manifest;
use crate::shard::{Led, Tiers};
use coreline_cluster::controller::object_store::restore_of;
use coreline_io::Runtime;

pub(crate) const START: &str = "start";

impl<R: Runtime> Tiers<R> {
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

    /// Returns the sequence number of the last save, and the offset before which the records of earlier objects are deleted.
    pub(crate) async fn saved_start(&self, led: &Led) -> Result<Option<(u64, i64)>, TierError> {
        let Some((saved, _)) = self.bucket.read_manifest(led.id, START).await? else { return Ok(None) };
        // A restore may have brought the records back on purpose.
        let is_own = restore_of(saved.metadata_index) == self.logs.identity().incarnation.restore
            && saved.generation == led.term.generation;
        // Local records are never deleted for it: an unclean election may have used their offsets again.
        let start = if is_own { saved.start.min(self.local(led).await?.start) } else { 0 };
        Ok(Some((saved.sequence, start)))
    }
}
