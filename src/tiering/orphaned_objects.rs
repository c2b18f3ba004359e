//! Finds and deletes the objects in a partition's folder that its manifest does not name.
//!
//! An orphan is deleted after `file.delete.delay.ms` at the earliest, and only if the present manifest does not name it
//! either. Objects with foreign names stay. So do those with offsets that the log lacks, and all objects of a partition
//! whose manifest is missing or corrupt.

use crate::TierError;
use crate::bucket::Bucket;
use crate::manifest::{Manifest, Name, Walk};
use crate::shard::{Led, Orphans, Sweep, Tiers};
use coreline_formats::ids::PartitionId;
use coreline_io::objects::Version;
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::BTreeSet;
use std::time::Duration;

const DELETIONS_AT_ONCE: usize = 8;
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
    let (mut has_records, mut covered, mut gaps) = (false, manifest.held_start(), Vec::new());
    for (entries, start, is_log) in [(&manifest.entries, covered, true), (&manifest.set_aside, i64::MIN, false)] {
        let mut walk = Walk::after(entries, start);
        while let Some(entry) = walk.next_entry() {
            has_records |= orphans.remove(&entry.name) && is_log && !entry.name.is_page;
            let first = orphans.range(Name { base: entry.name.base, ..Name::default() }..).next();
            let descends = entry.name.is_page && first.is_some_and(|name| name.base < entry.end);
            if is_log {
                gaps.extend((covered < entry.name.base).then_some(covered..entry.name.base));
                covered = covered.max(if descends || entry.name.is_lost() { entry.name.base } else { entry.end });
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

impl Tiers {
    /// Deletes the orphans of a manifest. If there is a `later` one, they must be orphans of that, too.
    pub(crate) async fn delete_orphans(
        &self,
        id: PartitionId,
        manifest: &Manifest,
        later: Option<&Manifest>,
        scope: Orphans,
    ) -> Result<(), TierError> {
        for subfolder in self.bucket.subfolders(id).await? {
            let names = self.bucket.names(id, subfolder).await?;
            if names.is_empty() {
                self.bucket.remove_if_empty(&self.bucket.key(id, subfolder)).await;
            }
            let Survey { mut orphans, has_records } = compare(&self.bucket, id, manifest, names).await?;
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

    pub(crate) async fn sweep_if_due(&self, led: &Led) -> Result<(), TierError> {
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
}
