//! Refuses a manifest from before the partition last changed incarnations, as when an old version of the object is put back.
//!
//! ```text
//!              manifest       manifest-0   objects
//! production   #6: 0..300
//! restore      #7: 0..200     #6
//! its upload   #8: 0..300'    #6           #7: 200..300'
//! put back     #6: 0..300     #6           #7: 200..300'     is refused
//! ```
//! It may have the records of another incarnation at the same offsets, and the uploads that it does not name would be deleted as
//! orphans. Adding those is not safe either, because they need not continue its history.

use crate::TierError;
use crate::bucket::Bucket;
use crate::manifest::{Manifest, subfolder_of};
use coreline_cluster::controller::object_store::restore_of;
use coreline_formats::ids::PartitionId;

impl Bucket {
    /// Compares the `stored` manifest with the one that was saved when its incarnation lost the partition.
    ///
    /// # Errors
    /// [`TierError::Blocked`] if it is outdated; any other error if that is not known.
    pub(crate) async fn refuse_outdated(&self, id: PartitionId, stored: &Manifest) -> Result<(), TierError> {
        let Some((saved, _)) = self.saved_manifest(id, restore_of(stored.metadata_index)).await? else { return Ok(()) };
        let is_outdated = if saved == *stored {
            // It is saved before it is replaced, and that write may have failed.
            self.has_upload_after(id, stored.sequence).await?
        } else {
            // A rebuilt manifest may have a lower sequence number, but then it has newer metadata: a takeover changes them.
            saved.sequence > stored.sequence && saved.metadata_index >= stored.metadata_index
        };
        // A writer may have replaced it since it was read.
        if !is_outdated || self.manifest(id).await?.is_none_or(|(now, _)| now != *stored) {
            return Ok(());
        }
        Err(TierError::Blocked {
            cause: "the manifest is outdated: another incarnation has had the object store since it was written"
                .to_owned(),
            next_step: format!(
                "put the newest copy of {} back. If there is none, delete it to have it rebuilt",
                self.key(id, "manifest")
            ),
        })
    }

    /// Returns true if an object was uploaded for a later manifest. Pages do not count, because a claim that fails leaves some.
    async fn has_upload_after(&self, id: PartitionId, sequence: u64) -> Result<bool, TierError> {
        for subfolder in self.subfolders(id).await?.into_iter().filter(|n| *n >= subfolder_of(sequence)) {
            if self.names(id, subfolder).await?.iter().any(|name| !name.is_page && name.sequence > sequence) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
