//! Recognises an old version of a manifest, as when one is put back, or a bucket was copied while it was in use.
//!
//! A sweep deletes the objects with lower sequence numbers that a manifest does not name. That proves something only if each
//! writer knew all uploads before its own. So whoever continues a manifest first looks for [newer](Newer) objects:
//!
//! | who finds some | what becomes of them |
//! | --- | --- |
//! | a leader that continues the manifest's log | a rebuild adds them |
//! | a restore | they are set aside |
//! | a leader that would begin anew, or return to its own saved manifest | they stay, and the manifest is refused |
//!
//! A manifest from before the partition last changed incarnations is always refused, because the newer uploads need not continue
//! its history:
//!
//! ```text
//!              manifest       manifest-0   objects
//! production   #6: 0..300
//! restore      #7: 0..200     #6
//! its upload   #8: 0..300'    #6           #7: 200..300'
//! put back     #6: 0..300     #6           #7: 200..300'     is refused
//! ```

use crate::TierError;
use crate::bucket::Bucket;
use crate::manifest::{Manifest, Name};
use crate::manifest_rebuild::{stub, summarise};
use crate::saved_start::{DISOWNED, START};
use coreline_cluster::controller::object_store::restore_of;
use coreline_formats::ids::PartitionId;

/// What was written for the later versions of an outdated manifest.
pub(crate) struct Newer {
    /// The highest sequence number among them.
    sequence: u64,
    uploads: Vec<Name>,
    /// The log start offset, if it has risen within the manifest's incarnation and generation.
    pub(crate) start: Option<i64>,
}

impl Bucket {
    /// Returns `None` unless the store shows that there was a later manifest than the `stored` one. An object with its own
    /// sequence number does not show that, because any interrupted upload leaves one.
    pub(crate) async fn newer_than(&self, id: PartitionId, stored: &Manifest) -> Result<Option<Newer>, TierError> {
        let uploads = self.uploads_from(id, stored.sequence).await?;
        let saved = match self.read_manifest(id, START).await {
            // It must not stop reads. The leader reports it when it saves its start.
            Err(TierError::Corrupt(_)) => None,
            saved => saved?.map(|(saved, _)| saved),
        };
        let saved = saved
            .filter(|saved| saved.sequence > stored.sequence && saved.start > stored.start && saved.start != DISOWNED);
        let sequences = uploads.iter().map(|name| name.sequence);
        let sequence = sequences.fold(saved.as_ref().map_or(0, |saved| saved.sequence), u64::max);
        let origin = |manifest: &Manifest| (restore_of(manifest.metadata_index), manifest.generation);
        let start = saved.filter(|saved| origin(saved) == origin(stored)).map(|saved| saved.start);
        let is_outdated = sequence > stored.sequence && self.still_has(id, stored).await?;
        Ok(is_outdated.then_some(Newer { sequence, uploads, start }))
    }

    /// Sets the uploads that an outdated manifest does not know aside in the `next` one.
    pub(crate) async fn keep_newer(&self, id: PartitionId, newer: Newer, next: &mut Manifest) -> Result<(), TierError> {
        // For records without timestamps. There is no clock here, and what has no known age must not expire.
        let newest_ms = next.all_entries().map(|entry| entry.newest_ms).max().unwrap_or(i64::MAX);
        for name in newer.uploads {
            if let Some((object, _)) = self.store.get(&self.key(id, name), None).await? {
                let summary = summarise(name, &object, newest_ms, &async || {}).await;
                next.set_aside.push(summary.map_or_else(|_| stub(name, newest_ms), |(entry, _)| entry));
            }
        }
        next.sequence = next.sequence.max(newer.sequence);
        Ok(())
    }

    /// Compares the `stored` manifest with the one that was saved when its incarnation lost the partition.
    ///
    /// # Errors
    /// [`TierError::Blocked`] if it is outdated; any other error if that is not known.
    pub(crate) async fn refuse_outdated(&self, id: PartitionId, stored: &Manifest) -> Result<(), TierError> {
        let is_outdated = match self.saved_manifest(id, restore_of(stored.metadata_index)).await {
            Ok(None) => false,
            // One that release 0.5.0 has rebuilt may have a lower sequence number, but then it has newer metadata: a takeover
            // changes them.
            Ok(Some((saved, _))) if saved != *stored => {
                saved.sequence > stored.sequence
                    && saved.metadata_index >= stored.metadata_index
                    && self.still_has(id, stored).await?
            }
            // It is saved before it is replaced, and that write may have failed. A corrupt copy must not stop a healthy partition.
            Ok(Some(_)) | Err(TierError::Corrupt(_)) => self.newer_than(id, stored).await?.is_some(),
            Err(error) => return Err(error),
        };
        if is_outdated { Err(self.outdated(id)) } else { Ok(()) }
    }

    /// Returns the refusal of an outdated manifest.
    pub(crate) fn outdated(&self, id: PartitionId) -> TierError {
        TierError::Blocked {
            cause: "the manifest is outdated: the object store shows that there was a later one".to_owned(),
            next_step: format!(
                "put the newest copy of {} back. If there is none, delete it to have it rebuilt",
                self.key(id, "manifest")
            ),
        }
    }

    /// Returns false if a writer has replaced a manifest since it was read. That explains anything newer, and makes a write that
    /// is based on it fail.
    async fn still_has(&self, id: PartitionId, stored: &Manifest) -> Result<bool, TierError> {
        Ok(self.manifest(id).await?.is_some_and(|(now, _)| now == *stored))
    }
}
