//! Takes a manifest back to the state of a backup, and forward again if the store is given back.
//!
//! Before an incarnation replaces the manifest of another one, it saves that beside it, as `manifest-<number of the restore>`.
//!
//! ```text
//!              manifest                                manifest-0   manifest-1
//! production   0..300
//! restore      0..200, aside 200..300                  0..300
//! its uploads  0..250', aside 200..300                 0..300
//! given back   0..300, aside 200'..250'                0..300       0..250'
//! ```

use crate::TierError;
use crate::bucket::Bucket;
use crate::manifest::{Entry, Manifest};
use coreline_cluster::controller::object_store::restore_of;
use coreline_formats::ids::{LeaderEpoch, PartitionId};
use coreline_io::objects::{Condition, ObjectError, Version};

/// The beginning of the names of saved manifests.
pub(crate) const SAVED: &str = "manifest-";

impl Manifest {
    fn all_entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().chain(&self.set_aside)
    }

    fn names(&self, entry: &Entry) -> bool {
        self.all_entries().any(|own| own.name == entry.name)
    }

    /// Adapts the manifest of another incarnation for a leader in `epoch`, whose own incarnation has none.
    pub(crate) fn inherited_in(mut self, epoch: LeaderEpoch) -> Self {
        if let Some(later) = self.epochs.entries().iter().find(|began| began.epoch > epoch) {
            self.cut_at(later.start.0);
        }
        Self { leader_epoch: self.leader_epoch.min(LeaderEpoch(epoch.0 - 1)), metadata_index: 0, ..self }
    }
}

impl Bucket {
    /// Returns the manifest that belongs to a backup whose metadata have the index `backup_index`. That is the `stored` one,
    /// unless another restore has rewound it since.
    ///
    /// # Errors
    /// The store cannot be read.
    pub async fn manifest_of_backup(
        &self,
        id: PartitionId,
        stored: Manifest,
        backup_index: u64,
    ) -> Result<Manifest, TierError> {
        let restore = restore_of(backup_index);
        if restore_of(stored.metadata_index) == restore || stored.closed_ms.is_some() {
            return Ok(stored);
        }
        let Some((saved, _)) = self.saved_manifest(id, restore).await? else { return Ok(stored) };
        let sequence = saved.sequence.max(stored.sequence);
        Ok(Manifest { sequence, ..self.resume(id, saved, &stored).await? })
    }

    /// Sets the records from offset `at` on aside, where the local log of a cluster begins that is restored from the backup with
    /// `backup_index`. Leaders and cleaners of the old cluster are fenced by `epoch` and `metadata_index`. A manifest that has
    /// this index already is left alone.
    ///
    /// # Errors
    /// The manifest cannot be read or written.
    pub async fn rewind(
        &self,
        id: PartitionId,
        backup: (u64, i64),
        epoch: LeaderEpoch,
        metadata_index: u64,
    ) -> Result<(), TierError> {
        self.rewind_and_revive(id, backup, None, epoch, metadata_index).await
    }

    /// As [`Self::rewind`], and [moves the log start back](Manifest::revive) to `start`, if there is one.
    ///
    /// # Errors
    /// The manifest cannot be read or written.
    pub async fn rewind_and_revive(
        &self,
        id: PartitionId,
        (backup_index, at): (u64, i64),
        start: Option<i64>,
        epoch: LeaderEpoch,
        metadata_index: u64,
    ) -> Result<(), TierError> {
        loop {
            let Some((stored, version)) = self.manifest(id).await? else { return Ok(()) };
            if stored.metadata_index >= metadata_index {
                return Ok(());
            }
            let is_of_backup = restore_of(stored.metadata_index) == restore_of(backup_index);
            if is_of_backup && stored.closed_ms.is_none() && stored.end < at {
                // The leader rebuilds an outdated manifest. It would take a rewound one for proof that the records are lost.
                return Ok(());
            }
            if !stored.set_aside.is_empty() {
                self.withdraw_discard(id).await?;
            }
            self.save_manifest(id, &stored).await?;
            let mut manifest = self.manifest_of_backup(id, stored, backup_index).await?;
            manifest.revive(start.unwrap_or(i64::MAX));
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

    /// Reads the manifest that the incarnation with this number of a restore had when it lost the partition.
    pub(crate) async fn saved_manifest(
        &self,
        id: PartitionId,
        restore: u32,
    ) -> Result<Option<(Manifest, Version)>, TierError> {
        self.read_manifest(id, &format!("{SAVED}{restore}")).await
    }

    /// Saves a manifest for its incarnation, unless a later one is saved.
    pub(crate) async fn save_manifest(&self, id: PartitionId, manifest: &Manifest) -> Result<(), TierError> {
        let restore = restore_of(manifest.metadata_index);
        loop {
            let condition = match self.saved_manifest(id, restore).await? {
                Some((saved, _)) if saved.sequence >= manifest.sequence => return Ok(()),
                Some((_, version)) => Condition::Matches(version),
                None => Condition::Absent,
            };
            match self.store.put(&self.key(id, format!("{SAVED}{restore}")), vec![manifest.encode()], condition).await {
                Err(ObjectError::Conflict) => {}
                written => return Ok(written.map(drop)?),
            }
        }
    }

    /// Returns a saved manifest without what the `other` incarnation has deleted since. Its uploads are set aside.
    pub(crate) async fn resume(
        &self,
        id: PartitionId,
        mut own: Manifest,
        other: &Manifest,
    ) -> Result<Manifest, TierError> {
        let uploads: Vec<Entry> = other.all_entries().filter(|entry| !own.names(entry)).copied().collect();
        let is_aside = |entry: &&Entry| other.set_aside.iter().any(|aside| aside.name == entry.name);
        let kept_from = own.entries.iter().find(is_aside).map_or(own.end, |entry| entry.name.base);
        match other.closed_ms {
            Some(_) => own.begin_at(own.end),
            None => own.expire(other.start.min(kept_from), other.held_start().min(kept_from)),
        }
        // What the other one had set aside may have expired there.
        while let Some(first) = own.entries.first().copied().filter(|first| !other.names(first)) {
            if self.store.get(&self.key(id, first.name), Some(0..1)).await?.is_some() {
                break;
            }
            own.begin_at(first.end);
        }
        own.set_aside.extend(uploads);
        Ok(own)
    }
}
