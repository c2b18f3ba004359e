//! Deletes what no manifest names, and gives up the records of topics that were deleted or are no longer tiered.
//!
//! Only the incarnation that owns the store deletes, only objects with names that this program gives, and only by a decision
//! that a manifest or the metadata record. The records of a topic that the cluster does not know are kept and reported.

use crate::TierError;
use crate::bucket::Bucket;
use crate::host::Fate;
use crate::manifest::{Manifest, Name, Walk};
use crate::rewind::SAVED;
use crate::shard::{Led, Orphans, Sweep, Tiers, report};
use coreline_formats::ids::PartitionId;
use coreline_io::Runtime;
use coreline_io::objects::{Condition, ObjectError, Version};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::BTreeSet;
use std::time::Duration;

const DISCARD: &str = "discard";
const DELETIONS_AT_ONCE: usize = 8;
/// The manifest of a deleted topic stays for this many intervals. It fences leaders that do not know of the deletion yet.
const CLOSED_INTERVALS: i64 = 20;
/// A search of all subfolders waits one more interval for this many writes of the manifest, up to [`INTERVALS_MAX`].
const WRITES_PER_INTERVAL: u64 = 16_384;
const INTERVALS_MAX: u64 = 120;
/// Small objects that expire with each backup are deleted together, because a sweep makes 4 requests: after [`INTERVALS_MAX`], or
/// once they are as large as this many full objects.
const EXPIRED_OBJECTS_MAX: u64 = 8;

/// What a subfolder holds.
pub(crate) struct Survey {
    /// The objects and pages that neither the manifest nor any later one names.
    pub(crate) orphans: BTreeSet<Name>,
    /// True if it has an object of the log. Later subfolders then have nothing that has expired.
    has_records: bool,
}

/// Compares one subfolder with a manifest.
pub(crate) async fn survey(
    bucket: &Bucket,
    id: PartitionId,
    manifest: &Manifest,
    subfolder: u64,
) -> Result<Survey, TierError> {
    compare(bucket, id, manifest, bucket.names(id, subfolder).await?).await
}

/// Compares some names with a manifest. It downloads only the pages that may have one of them.
async fn compare(
    bucket: &Bucket,
    id: PartitionId,
    manifest: &Manifest,
    names: impl IntoIterator<Item = Name>,
) -> Result<Survey, TierError> {
    let mut orphans: BTreeSet<Name> = names.into_iter().filter(|name| name.sequence < manifest.sequence).collect();
    let (mut has_records, mut covered, mut gaps) = (false, manifest.start, Vec::new());
    for (entries, start, is_log) in [(&manifest.entries, manifest.start, true), (&manifest.set_aside, i64::MIN, false)]
    {
        let mut walk = Walk::after(entries, start);
        while let Some(entry) = walk.next_entry() {
            has_records |= orphans.remove(&entry.name) && is_log && !entry.name.is_page;
            let first = orphans.range(Name { base: entry.name.base, ..Name::default() }..).next();
            let descends = entry.name.is_page && first.is_some_and(|name| name.base < entry.end);
            if is_log {
                gaps.extend((covered < entry.name.base).then_some(covered..entry.name.base));
                covered = covered.max(if descends { entry.name.base } else { entry.end });
            }
            if descends {
                match bucket.entries_of(id, &entry).await {
                    Ok(entries) => walk.descend(entries),
                    // It may have expired before the page above it was set aside. All that it might name is kept.
                    Err(TierError::Corrupt(_)) if !is_log => orphans.retain(|name| {
                        name.sequence > entry.name.sequence || !(entry.name.base..entry.end).contains(&name.base)
                    }),
                    Err(error) => return Err(error),
                }
            }
        }
    }
    // An object in a gap of the log may be the only copy of its offsets: its page was lost, or it has come back to the store.
    gaps.push(covered..manifest.end);
    orphans.retain(|name| !gaps.iter().any(|gap| gap.contains(&name.base)));
    Ok(Survey { orphans, has_records })
}

impl Bucket {
    /// Asks the cluster to delete the objects of a partition, if it has no tiered topic with that id.
    ///
    /// # Errors
    /// The store cannot be written.
    pub async fn discard(&self, id: PartitionId) -> Result<(), TierError> {
        match self.store.put(&self.key(id, DISCARD), vec![DISCARD.into()], Condition::Absent).await {
            Ok(_) | Err(ObjectError::Conflict) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

impl<R: Runtime> Tiers<R> {
    /// Makes one round of cleanup.
    pub(crate) async fn clean_up(&self) {
        self.forget_deleted_topics();
        let (mut result, mut unknown) = (Ok(()), BTreeSet::new());
        for led in self.all_led() {
            result = result.and(self.sweep_if_due(&led).await);
            self.rt.yield_if_due().await;
        }
        if self.logs.cleans_up() {
            result = result.and(self.remove_untiered(&mut unknown).await);
        }
        if let (false, Err(error)) = (self.cleanup_fails.replace(result.is_err()), &result) {
            tracing::warn!("failed to look for or delete objects that are no longer needed; will retry: {error}");
        }
        report(&self.cleanup_job, result.as_ref().err());
        // At first sight, this broker may only be late to learn of a new topic.
        let before = self.unknown.replace(unknown.clone());
        if let Some(first) = unknown.intersection(&before).next() {
            let (count, topic) = (unknown.intersection(&before).count(), first.topic);
            self.cleanup_job.blocked(
                format_args!("the object store keeps partitions that the cluster does not know as tiered: {count}"),
                format_args!(
                    "`coreline tier status --json` names their topics. To delete one, run `coreline tier discard \
                     server.properties --topic-id {topic}`"
                ),
            );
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

    /// Deletes the orphans of a manifest. If there is a `later` one, they must be orphans of that, too.
    async fn delete_orphans(
        &self,
        id: PartitionId,
        manifest: &Manifest,
        later: Option<&Manifest>,
        scope: Orphans,
    ) -> Result<(), TierError> {
        for subfolder in self.bucket.subfolders(id).await? {
            let Survey { mut orphans, has_records } = survey(&self.bucket, id, manifest, subfolder).await?;
            if let Some(later) = later {
                orphans = compare(&self.bucket, id, later, orphans).await?.orphans;
            }
            let deletions = stream::iter(orphans).map(|name| self.bucket.store.delete(&self.bucket.key(id, name)));
            deletions.buffer_unordered(DELETIONS_AT_ONCE).try_collect::<()>().await?;
            self.cleanup_job.advanced();
            if has_records && scope == Orphans::Expired {
                break;
            }
        }
        Ok(())
    }

    async fn sweep(&self, led: &Led, Sweep { manifest, scope, .. }: &Sweep) -> Result<(), TierError> {
        // A manifest that went back, or was rebuilt by another leader, may name what this one does not.
        let is_successor = |(stored, _): &(Manifest, Version)| {
            stored.leader_epoch == manifest.leader_epoch && stored.sequence >= manifest.sequence
        };
        let (stored, _) = self.bucket.manifest(led.id).await?.filter(is_successor).ok_or(TierError::NotLeader)?;
        self.check().await?;
        // This leader may have rebuilt the manifest since the sweep was planned, or may have been given another store.
        self.delete_orphans(led.id, manifest, Some(&stored), *scope).await
    }

    async fn sweep_if_due(&self, led: &Led) -> Result<(), TierError> {
        let now = self.rt.now();
        let due = led.sweep.borrow_mut().take_if(|sweep| sweep.due <= now);
        if let Some(sweep) = due {
            match self.sweep(led, &sweep).await {
                Ok(()) => {}
                // A page may be gone because another leader has moved on. The next sweep then uses a newer manifest.
                Err(TierError::Corrupt(_) | TierError::NotLeader) => led.may_have(sweep.scope),
                Err(error) => {
                    led.sweep.replace(Some(sweep));
                    return Err(error);
                }
            }
        }
        if let Some((since, bytes)) = led.expired.get()
            && (now.since(since) >= self.options.interval.saturating_mul(INTERVALS_MAX as u32)
                || bytes >= EXPIRED_OBJECTS_MAX * self.options.object_bytes as u64)
        {
            led.sweep_expired();
        }
        if led.orphans.get() == Orphans::None || led.sweep.borrow().is_some() {
            return Ok(());
        }
        // During an upload, the manifest is about to change.
        let _lock = led.lock.acquire(1).await;
        let (Some(manifest), Some(leadership)) = (led.manifest.borrow().clone(), self.logs.leadership(led.id)) else {
            return Ok(());
        };
        if led.version.borrow().is_some() && led.orphans.get() != Orphans::None {
            let scope = led.orphans.replace(Orphans::None);
            // A search of all subfolders makes several requests for each, so those of a long log are rarer.
            let writes =
                manifest.entries.first().map_or(0, |first| manifest.sequence.saturating_sub(first.name.sequence));
            let intervals =
                if scope == Orphans::Anywhere { (writes / WRITES_PER_INTERVAL).min(INTERVALS_MAX) } else { 0 };
            let delay = Duration::from_millis(leadership.config.file_delete_delay_ms.unsigned_abs());
            let due = self.rt.now().plus(delay.saturating_add(self.options.interval.saturating_mul(intervals as u32)));
            led.sweep.replace(Some(Sweep { due, manifest, scope }));
        }
        Ok(())
    }

    /// Removes the records of all partitions that were given up, and notes those that are `unknown`. One failure does not stop
    /// the others.
    async fn remove_untiered(&self, unknown: &mut BTreeSet<PartitionId>) -> Result<(), TierError> {
        self.check().await?;
        let mut result = Ok(());
        for id in self.bucket.partitions().await? {
            if self.logs.fate(id.topic) == Fate::Tiered {
                self.cleaned.borrow_mut().remove(&id);
            } else {
                result = result.and(self.remove(id, unknown).await);
            }
            self.rt.yield_if_due().await;
        }
        result
    }

    async fn remove(&self, id: PartitionId, unknown: &mut BTreeSet<PartitionId>) -> Result<(), TierError> {
        let stored = match self.bucket.manifest(id).await {
            Err(TierError::Corrupt(_)) => None,
            stored => stored?,
        };
        if let Some((closed, _)) = stored.as_ref().filter(|(manifest, _)| manifest.closed_ms.is_some()) {
            return self.remove_closed(id, closed).await;
        }
        self.cleaned.borrow_mut().remove(&id);
        let is_discarded = self.bucket.store.get(&self.bucket.key(id, DISCARD), None).await?.is_some();
        let (fate, index) = (self.logs.fate(id.topic), self.logs.metadata_index());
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
        let is_gone = match self.logs.fate(id.topic) {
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
        names.retain(|name| name == DISCARD || name.strip_prefix(SAVED).is_some_and(|n| n.parse::<u32>().is_ok()));
        for name in names.iter().map(String::as_str).chain(["manifest"]) {
            self.bucket.store.delete(&self.bucket.key(id, name)).await?;
        }
        Ok(())
    }
}
