//! Removes the objects of topics that were deleted or are no longer tiered.
//! They stay while a kept backup needs them. The records of a partition that the cluster does not know are kept and reported.

use crate::TierError;
use crate::cleanup_round::DISCARD;
use crate::host::Fate;
use crate::manifest::Manifest;
use crate::manifest_rewind::SAVED;
use crate::saved_start::START;
use crate::set_aside::{DISCARD_SET_ASIDE, RESTORED};
use crate::shard::{Orphans, Tiers};
use coreline_formats::ids::PartitionId;
use coreline_io::objects::ObjectError;
use std::collections::BTreeSet;

/// The manifest of a deleted topic stays for this many intervals. It fences leaders that do not know of the deletion yet.
const CLOSED_INTERVALS: i64 = 20;

impl Tiers {
    /// Nothing is decided about a partition that its topic lacks, as after a restore. Unlike an unknown topic, it may be added
    /// and tiered at any time.
    fn fate_of(&self, id: PartitionId) -> Fate {
        match self.logs.fate(id.topic) {
            Fate::Tiered | Fate::Untiered(_) if !self.logs.has_partition(id) => Fate::Untiered(0),
            fate => fate,
        }
    }

    /// Returns true if the folder of a partition has records that were not given up.
    pub(crate) async fn has_contents(&self, id: PartitionId) -> Result<bool, TierError> {
        match self.bucket.manifest(id).await {
            Ok(Some((manifest, _))) => Ok(manifest.closed_ms.is_none()),
            Ok(None) | Err(TierError::Corrupt(_)) => self.bucket.has_objects(id).await,
            Err(error) => Err(error),
        }
    }

    /// Removes the records of all partitions that were given up, and notes those that are `unknown`. One failure does not stop
    /// the others.
    pub(crate) async fn remove_untiered(&self, unknown: &mut BTreeSet<PartitionId>) -> Result<(), TierError> {
        self.check().await?;
        let mut result = Ok(());
        for id in self.bucket.partitions().await? {
            if self.fate_of(id) == Fate::Tiered {
                self.cleaned.borrow_mut().remove(&id);
            } else {
                result = result.and(self.remove(id, unknown).await);
            }
            self.rt.yield_if_due().await;
        }
        result
    }

    pub(crate) async fn remove(&self, id: PartitionId, unknown: &mut BTreeSet<PartitionId>) -> Result<(), TierError> {
        if self.is_in_kept_backup(id) && self.fate_of(id) == Fate::Deleted {
            return Ok(());
        }
        let stored = match self.bucket.manifest(id).await {
            Err(TierError::Corrupt(_)) => None,
            stored => stored?,
        };
        if let Some((closed, _)) = stored.as_ref().filter(|(manifest, _)| manifest.closed_ms.is_some()) {
            return self.remove_closed(id, closed).await;
        }
        self.cleaned.borrow_mut().remove(&id);
        let is_discarded = self.bucket.store.get(&self.bucket.key(id, DISCARD), None).await?.is_some();
        let (fate, index) = (self.fate_of(id), self.logs.metadata_index());
        let is_decided = match fate {
            Fate::Tiered => return Ok(()),
            Fate::Deleted => true,
            Fate::Untiered(now) => is_discarded || stored.as_ref().is_some_and(|(old, _)| old.generation < now),
            Fate::Unknown => is_discarded,
        };
        if !is_decided {
            unknown.extend((stored.is_some() || self.bucket.has_objects(id).await?).then_some(id));
            return Ok(());
        }
        if self.needed_from(id, stored.as_ref().map_or(0, |(manifest, _)| manifest.metadata_index)) < i64::MAX {
            return Ok(());
        }
        self.check().await?;
        let Some((manifest, version)) = stored else {
            // Without a manifest, nothing fences the uploads of a topic that is tiered again meanwhile.
            if matches!(fate, Fate::Untiered(_)) {
                unknown.extend(self.bucket.has_objects(id).await?.then_some(id));
                return Ok(());
            }
            return self.remove_folder(id).await;
        };
        let Manifest { sequence, leader_epoch, topic, .. } = manifest;
        let (closed_ms, metadata_index) = (Some(self.rt.wall_ms().max(0)), index);
        let mut closed = Manifest { sequence, leader_epoch, topic, metadata_index, closed_ms, ..Manifest::default() };
        match self.bucket.put_manifest(id, &mut closed, Some(version)).await {
            Ok(_) => {
                let partition = format!("{}-{}", closed.topic, id.index);
                tracing::info!(partition, "deleting the records in the object store");
                // The request must not outlive the records that it was for.
                if is_discarded {
                    self.bucket.store.delete(&self.bucket.key(id, DISCARD)).await?;
                }
                Ok(())
            }
            Err(TierError::Store(ObjectError::Conflict)) => Ok(()),
            Err(error) => {
                // A full store takes no write until something is deleted. The metadata have the decision, and a later
                // generation names no object of this one.
                if fate == Fate::Deleted || matches!(fate, Fate::Untiered(now) if manifest.generation < now) {
                    self.delete_orphans(id, &closed, None, Orphans::Anywhere).await?;
                }
                Err(error)
            }
        }
    }

    async fn remove_closed(&self, id: PartitionId, closed: &Manifest) -> Result<(), TierError> {
        let interval_ms = i64::try_from(self.options.interval.as_millis()).unwrap_or(i64::MAX);
        let closed_for_ms = self.rt.wall_ms().saturating_sub(closed.closed_ms.expect("it is closed"));
        let is_settled = closed_for_ms >= interval_ms.saturating_mul(CLOSED_INTERVALS);
        if !self.cleaned.borrow().contains(&id) {
            self.delete_orphans(id, closed, None, Orphans::Anywhere).await?;
        }
        // A topic that exists may be tiered again at any time, and a deletion cannot be conditional. A topic id is never reused.
        let is_gone = match self.fate_of(id) {
            Fate::Deleted => true,
            Fate::Unknown => closed.metadata_index <= self.logs.metadata_index(),
            Fate::Tiered | Fate::Untiered(_) => false,
        };
        if is_settled && is_gone {
            self.cleaned.borrow_mut().remove(&id);
            self.remove_manifests(id).await?;
        } else if is_settled {
            self.cleaned.borrow_mut().insert(id);
        }
        Ok(())
    }

    /// Deletes all objects of a partition whose topic is gone, and which has no readable manifest.
    async fn remove_folder(&self, id: PartitionId) -> Result<(), TierError> {
        self.delete_orphans(id, &Manifest { sequence: u64::MAX, ..Manifest::default() }, None, Orphans::Anywhere)
            .await?;
        self.remove_manifests(id).await
    }

    async fn remove_manifests(&self, id: PartitionId) -> Result<(), TierError> {
        let mut names = self.bucket.store.list(&self.bucket.folder_of(id)).await?;
        let are_numbers = |text: &str| text.splitn(2, '-').all(|n| n.parse::<u32>().is_ok());
        let is_saved = |name: &str| name.strip_prefix(SAVED).is_some_and(are_numbers);
        names.retain(|name| [DISCARD, DISCARD_SET_ASIDE, RESTORED, START].contains(&name.as_str()) || is_saved(name));
        for name in names.iter().map(String::as_str).chain(["manifest"]) {
            self.bucket.store.delete(&self.bucket.key(id, name)).await?;
        }
        self.bucket.remove_if_empty(&self.bucket.folder_of(id)).await;
        Ok(())
    }
}
