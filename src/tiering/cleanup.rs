//! Deletes what no manifest names, and gives up the records of topics that were deleted or are no longer tiered.
//!
//! Nothing is deleted without a readable manifest, and only objects with names that this program gives.

use crate::TierError;
use crate::bucket::Bucket;
use crate::manifest::{Manifest, Name, Walk};
use crate::shard::{Led, Orphans, Sweep, Tiers};
use coreline_io::Runtime;
use coreline_pure::ids::PartitionId;
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::BTreeSet;
use std::time::Duration;

const DELETIONS_AT_ONCE: usize = 8;
/// The manifest of a deleted topic stays for this many intervals. Without it, an upload that arrives late is never cleaned up.
const CLOSED_INTERVALS: i64 = 20;
/// A search of all subfolders waits one more interval for this many writes of the manifest, up to [`INTERVALS_MAX`].
const WRITES_PER_INTERVAL: u64 = 16_384;
const INTERVALS_MAX: u64 = 120;

/// What a subfolder holds.
pub(crate) struct Survey {
    /// The objects and pages that neither the manifest nor any later one names.
    pub(crate) orphans: BTreeSet<Name>,
    /// True if it has an object of the log. Later subfolders then have nothing that has expired.
    has_records: bool,
}

/// Compares one subfolder with a manifest. It downloads only the pages that may name one of its objects.
pub(crate) async fn survey(
    bucket: &Bucket,
    id: PartitionId,
    manifest: &Manifest,
    subfolder: u64,
) -> Result<Survey, TierError> {
    let listed = bucket.names(id, subfolder).await?;
    let mut orphans: BTreeSet<Name> = listed.into_iter().filter(|name| name.sequence < manifest.sequence).collect();
    let mut has_records = false;
    for (entries, start, is_log) in [(&manifest.entries, manifest.start, true), (&manifest.set_aside, i64::MIN, false)]
    {
        let mut walk = Walk::after(entries, start);
        while let Some(entry) = walk.next_entry() {
            has_records |= orphans.remove(&entry.name) && is_log && !entry.name.is_page;
            let first = orphans.range(Name { base: entry.name.base, ..Name::default() }..).next();
            if entry.name.is_page && first.is_some_and(|name| name.base < entry.end) {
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
    Ok(Survey { orphans, has_records })
}

impl<R: Runtime> Tiers<R> {
    /// Makes one round of cleanup.
    pub(crate) async fn clean_up(&self) {
        self.forget_deleted_topics();
        for led in self.all_led() {
            if let Err(error) = self.sweep_if_due(&led).await {
                tracing::debug!(partition = %led.id, "failed to delete orphaned objects; will retry: {error}");
            }
            self.rt.yield_if_due().await;
        }
        let result = if self.logs.cleans_up() { self.remove_untiered().await } else { Ok(()) };
        if let (false, Err(error)) = (self.cleanup_fails.replace(result.is_err()), result) {
            tracing::warn!("failed to look for or delete the objects of deleted topics; will retry: {error}");
        }
    }

    async fn delete_orphans(&self, id: PartitionId, manifest: &Manifest, scope: Orphans) -> Result<(), TierError> {
        for subfolder in self.bucket.subfolders(id).await? {
            let Survey { orphans, has_records } = survey(&self.bucket, id, manifest, subfolder).await?;
            let deletions = stream::iter(orphans).map(|name| self.bucket.store.delete(&self.bucket.key(id, name)));
            deletions.buffer_unordered(DELETIONS_AT_ONCE).try_collect::<()>().await?;
            if has_records && scope == Orphans::Expired {
                break;
            }
        }
        Ok(())
    }

    async fn sweep_if_due(&self, led: &Led) -> Result<(), TierError> {
        let now = self.rt.now();
        let due = led.sweep.borrow_mut().take_if(|sweep| sweep.due <= now);
        if let Some(Sweep { manifest, scope, .. }) = due {
            // A page may be gone because another leader has moved on. The next sweep then uses a newer manifest.
            self.delete_orphans(led.id, &manifest, scope).await.inspect_err(|_| led.may_have(scope))?;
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

    /// Removes the records of all partitions that are not tiered. One failure does not stop the others.
    async fn remove_untiered(&self) -> Result<(), TierError> {
        self.check().await?;
        let mut result = Ok(());
        for id in self.bucket.partitions().await? {
            if self.logs.untiered_at(id).is_none() {
                self.cleaned.borrow_mut().remove(&id);
            } else {
                result = result.and(self.remove(id).await);
            }
            self.rt.yield_if_due().await;
        }
        result
    }

    async fn remove(&self, id: PartitionId) -> Result<(), TierError> {
        let Some((manifest, version)) = self.bucket.manifest(id).await? else { return Ok(()) };
        let Some(index) = self.logs.untiered_at(id) else { return Ok(()) };
        let now_ms = self.rt.wall_ms();
        let Some(closed_ms) = manifest.closed_ms else {
            // With older metadata than the last writer, this broker may not know yet that the topic was created or is tiered.
            if manifest.metadata_index <= index {
                let Manifest { sequence, leader_epoch, topic, .. } = manifest;
                tracing::info!(partition = format!("{topic}-{}", id.index), "deleting the records in the object store");
                let closed_ms = Some(now_ms.max(0));
                let mut closed =
                    Manifest { sequence, leader_epoch, topic, metadata_index: index, closed_ms, ..Manifest::default() };
                self.bucket.put_manifest(id, &mut closed, Some(version)).await?;
            }
            self.cleaned.borrow_mut().remove(&id);
            return Ok(());
        };
        let interval_ms = i64::try_from(self.options.interval.as_millis()).unwrap_or(i64::MAX);
        let is_settled = now_ms.saturating_sub(closed_ms) >= interval_ms.saturating_mul(CLOSED_INTERVALS);
        if !self.cleaned.borrow().contains(&id) {
            self.delete_orphans(id, &manifest, Orphans::Anywhere).await?;
        }
        // A topic that exists may be tiered again at any time, and a deletion cannot be conditional. A topic id is never reused.
        if is_settled && manifest.metadata_index <= index && !self.logs.exists(id.topic) {
            self.bucket.store.delete(&self.bucket.key(id, "manifest")).await?;
            self.cleaned.borrow_mut().remove(&id);
        } else if is_settled {
            self.cleaned.borrow_mut().insert(id);
        }
        Ok(())
    }
}
