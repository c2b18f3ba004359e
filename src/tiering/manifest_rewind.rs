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
//! A restore also takes back the manifests of partitions that are not tiered in its backup, to nothing. Otherwise, their records
//! and their log start would become those of the restored partition once that is tiered. For the same reason, an incarnation that
//! is the first to tier a partition saves an empty manifest for each of the others.

use crate::TierError;
use crate::bucket::Bucket;
use crate::cleanup_round::DISCARD;
use crate::manifest::{Entry, Manifest};
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::object_store::restore_of;
use coreline_config::tiering::generation;
use coreline_formats::ids::{LeaderEpoch, PartitionId, TopicId};
use coreline_io::objects::{Condition, ObjectError, Version};
use futures_util::{StreamExt, TryStreamExt, stream};

/// The beginning of the names of saved manifests.
pub(crate) const SAVED: &str = "manifest-";
const MANIFESTS_AT_ONCE: usize = 16;

/// Tells which of the manifests of a partition a backup refers to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Origin {
    pub(crate) restore: u32,
    pub(crate) generation: u32,
}

impl Origin {
    /// Returns the origin of a topic in the metadata of a backup, which the incarnation with this metadata index has taken.
    pub fn new(backup_index: u64, image: &ClusterImage, topic: TopicId) -> Self {
        let generation = image.topic_by_id(topic).map_or(u32::MAX, |topic| generation(&topic.configs));
        Self { restore: restore_of(backup_index), generation }
    }

    fn saved_name(self) -> String {
        format!("{SAVED}{}-{}", self.restore, self.generation)
    }
}

impl Manifest {
    pub(crate) fn all_entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().chain(&self.set_aside)
    }

    fn names(&self, entry: &Entry) -> bool {
        self.all_entries().any(|own| own.name == entry.name)
    }

    /// Adapts the manifest of another incarnation for a leader in `epoch`, whose own incarnation has none. What the other
    /// one has deleted is not deleted from this log, which begins at `local_start`.
    pub(crate) fn inherited_in(mut self, epoch: LeaderEpoch, local_start: i64) -> Self {
        if local_start < self.start {
            self.cut_at(local_start);
        }
        if let Some(later) = self.epochs.entries().iter().find(|began| began.epoch > epoch) {
            self.cut_at(later.start.0);
        }
        Self { leader_epoch: self.leader_epoch.min(LeaderEpoch(epoch.0 - 1)), metadata_index: 0, ..self }
    }
}

impl Bucket {
    /// Returns the manifest that belongs to a backup. That is the `stored` one, unless another restore has rewound it since, or
    /// tiered storage was disabled and enabled again.
    ///
    /// # Errors
    /// The store cannot be read, or `stored` is from before the partition last changed incarnations.
    pub async fn manifest_of_backup(
        &self,
        id: PartitionId,
        stored: Manifest,
        origin: Origin,
    ) -> Result<Manifest, TierError> {
        if stored.closed_ms.is_some() {
            return Ok(stored);
        }
        self.refuse_outdated(id, &stored).await?;
        let mut saved = None;
        if restore_of(stored.metadata_index) != origin.restore {
            saved = self.saved_manifest(id, origin.restore).await?;
        }
        let last = saved.as_ref().map_or(&stored, |(saved, _)| saved);
        if last.generation > origin.generation && last.given_up.is_some() {
            saved = self.read_manifest(id, &origin.saved_name()).await?.or(saved);
        }
        let Some((saved, _)) = saved else { return Ok(stored) };
        let sequence = saved.sequence.max(stored.sequence);
        Ok(Manifest { sequence, ..self.resume(id, saved, &stored).await? })
    }

    /// Sets the records from offset `at` on aside, where the local log of a cluster begins that is restored from a backup of
    /// this origin. Leaders and cleaners of the old cluster are fenced by `epoch` and `metadata_index`. A manifest that has
    /// this index already is left alone. With a `start`, the [log start moves back](Manifest::revive) to it.
    ///
    /// # Errors
    /// The manifest cannot be read or written.
    pub async fn rewind(
        &self,
        id: PartitionId,
        (origin, at): (Origin, i64),
        start: Option<i64>,
        epoch: LeaderEpoch,
        metadata_index: u64,
    ) -> Result<(), TierError> {
        loop {
            let Some((stored, version)) = self.manifest(id).await? else { return Ok(()) };
            if stored.metadata_index >= metadata_index {
                return Ok(());
            }
            let mut manifest = self.manifest_of_backup(id, stored.clone(), origin).await?;
            let is_of_backup = restore_of(stored.metadata_index) == origin.restore && manifest == stored;
            if is_of_backup && stored.closed_ms.is_none() && stored.end < at {
                // The leader rebuilds an outdated manifest. It would take a rewound one for proof that the records are lost.
                return Ok(());
            }
            if let Some(newer) = self.newer_than(id, &stored).await? {
                // The leader would begin anew, and keep nothing of what is set aside here.
                if stored.closed_ms.is_some() || manifest.generation < origin.generation {
                    return Err(self.outdated(id));
                }
                if let Some(deleted_before) = newer.start.filter(|_| is_of_backup) {
                    manifest.expire(deleted_before.min(manifest.end), i64::MIN);
                }
                self.keep_newer(id, newer, &mut manifest).await?;
            }
            if !stored.set_aside.is_empty() {
                self.withdraw_discard(id).await?;
            }
            self.save_manifest(id, &stored).await?;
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

    /// Sets all records aside of the partitions that were not tiered in the backup, or did not exist, but whose topics the restored
    /// cluster has. `new` are its metadata, with the index `metadata_index`.
    ///
    /// # Errors
    /// The store cannot be read or written.
    pub async fn rewind_untiered(
        &self,
        (new, metadata_index): (&ClusterImage, u64),
        was_tiered: impl Fn(PartitionId) -> bool,
    ) -> Result<(), TierError> {
        let mut ids = self.partitions().await?;
        ids.retain(|id| new.topic_by_id(id.topic).is_some() && !was_tiered(*id));
        // A partition that is added later may begin with any epoch.
        let epoch_of = |id| new.partition(id).map_or(LeaderEpoch(-1), |partition| partition.leader_epoch);
        let rewinds = stream::iter(ids).map(|id| self.set_all_aside(id, epoch_of(id), metadata_index));
        rewinds.buffer_unordered(MANIFESTS_AT_ONCE).try_collect().await
    }

    /// Replaces a manifest with one that has no log, so that a leader begins at its local start.
    pub(crate) async fn set_all_aside(
        &self,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        metadata_index: u64,
    ) -> Result<(), TierError> {
        loop {
            let found = match self.manifest(id).await {
                // The restore does not need it, and no leader adopts it.
                Err(TierError::Corrupt(_)) => None,
                found => found?,
            };
            if found.as_ref().is_none_or(|(stored, _)| stored.metadata_index < metadata_index) {
                // The manifest may be missing, now or later.
                self.disown(id, metadata_index).await?;
            }
            let is_old = |stored: &Manifest| stored.closed_ms.is_none() && stored.metadata_index < metadata_index;
            let Some((stored, version)) = found.filter(|(stored, _)| is_old(stored)) else { return Ok(()) };
            if !stored.set_aside.is_empty() {
                self.withdraw_discard(id).await?;
            }
            // A request for the whole topic is also left in the partitions that were tiered then.
            self.store.delete(&self.key(id, DISCARD)).await?;
            self.save_manifest(id, &stored).await?;
            let newer = self.newer_than(id, &stored).await?;
            let set_aside = stored.all_entries().copied().collect();
            let Manifest { sequence, generation, topic, .. } = stored;
            let mut empty = Manifest {
                sequence,
                leader_epoch,
                metadata_index,
                generation,
                topic,
                set_aside,
                ..Manifest::default()
            };
            if let Some(newer) = newer {
                self.keep_newer(id, newer, &mut empty).await?;
            }
            match self.put_manifest(id, &mut empty, Some(version)).await {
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
        self.save_as(id, &format!("{SAVED}{}", restore_of(manifest.metadata_index)), manifest).await
    }

    /// Records that the incarnation with this number of a restore has uploaded nothing.
    pub(crate) async fn save_absence(&self, id: PartitionId, restore: u32) -> Result<(), TierError> {
        self.put_if_absent(&self.key(id, format!("{SAVED}{restore}")), Manifest::default().encode()).await
    }

    /// Saves the last manifest of a generation, unless a later one is saved.
    pub(crate) async fn save_generation(&self, id: PartitionId, manifest: &Manifest) -> Result<(), TierError> {
        let origin = Origin { restore: restore_of(manifest.metadata_index), generation: manifest.generation };
        self.save_as(id, &origin.saved_name(), manifest).await
    }

    pub(crate) async fn save_as(&self, id: PartitionId, name: &str, manifest: &Manifest) -> Result<(), TierError> {
        loop {
            let condition = match self.read_manifest(id, name).await? {
                Some((saved, _)) if saved.sequence >= manifest.sequence => return Ok(()),
                Some((_, version)) => Condition::Matches(version),
                None => Condition::Absent,
            };
            match self.store.put(&self.key(id, name), vec![manifest.encode()], condition).await {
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
