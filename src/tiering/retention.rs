//! Retention and DeleteRecords of a tiered partition, in the object store and on the local disk.

use crate::TierError;
use crate::host::Leadership;
use crate::manifest::{Manifest, Walk, bytes_of};
use crate::shard::{Led, Orphans, Tiers};
use crate::upload::copies;
use coreline_formats::ids::PartitionId;
use coreline_formats::log::retention::{LocalFacts, Policy};
use std::rc::Rc;

/// Returns what should stay on the local disk.
pub(crate) fn local_policy(leadership: &Leadership) -> Policy {
    let config = &leadership.config;
    let (retention_ms, retention_bytes) = match config.tiering.filter(|tiering| tiering.copies) {
        Some(tiering) => (tiering.local_retention_ms, tiering.local_retention_bytes),
        None => (config.retention_ms, config.retention_bytes),
    };
    // The broker's defaults may have changed since the topic's settings were validated.
    let tighter = |local: i64, total: i64| [local, total].into_iter().filter(|limit| *limit >= 0).min().unwrap_or(-1);
    Policy {
        // An empty `cleanup.policy` keeps records for ever, but not on the local disk.
        deletes: config.deletes || copies(leadership),
        retention_ms: tighter(retention_ms, config.retention_ms),
        retention_bytes: tighter(retention_bytes, config.retention_bytes),
    }
}

impl Tiers {
    /// Returns where the whole log begins after retention. Only whole objects expire, oldest first.
    async fn retained_start(
        &self,
        id: PartitionId,
        policy: Policy,
        manifest: &Manifest,
        local: &LocalFacts,
    ) -> Result<i64, TierError> {
        let now_ms = self.rt.wall_ms();
        let mut start = manifest.start;
        if !policy.deletes || policy.retention_ms < 0 && policy.retention_bytes < 0 {
            return Ok(start);
        }
        // A segment that is partly uploaded is left out: no byte may count twice.
        let only_local: u64 =
            local.segments.iter().filter(|(base, _)| *base >= manifest.end).map(|(_, size)| size).sum();
        let mut left = bytes_of(&manifest.entries) + only_local.saturating_sub(local.waiting_bytes);
        let mut walk = Walk::after(&manifest.entries, i64::MIN);
        while let Some(entry) = walk.next_entry() {
            left -= entry.bytes;
            if entry.end <= start {
                continue;
            }
            if entry.name.is_page {
                let entries = self.entries_of(id, &entry).await?;
                left += bytes_of(&entries);
                walk.descend(entries);
                continue;
            }
            let is_old = policy.retention_ms >= 0 && now_ms.saturating_sub(entry.newest_ms) > policy.retention_ms;
            let is_surplus = u64::try_from(policy.retention_bytes).is_ok_and(|limit| left >= limit);
            if !is_old && !is_surplus {
                break;
            }
            start = entry.end;
        }
        Ok(start)
    }

    /// Returns the offset before which `policy` would delete the records of the whole log now.
    ///
    /// # Errors
    /// This shard does not lead the partition, or cannot read its manifest.
    pub async fn expired_before(self: &Rc<Self>, id: PartitionId, policy: Policy) -> Result<i64, TierError> {
        let led = self.led(id)?;
        let local = self.logs.facts(id, led.term.epoch, policy).await?;
        let manifest = self.manifest(id, local.start).await?;
        if !copies(&self.leadership(&led)?) && !manifest.has_records() {
            return Ok(local.due);
        }
        self.retained_start(id, policy, &manifest, &local).await
    }

    /// Returns the size of the objects that a manifest's first page still lists, although they are before the log start.
    async fn expired_bytes(&self, id: PartitionId, manifest: &Manifest) -> Result<u64, TierError> {
        let (mut first, mut bytes) = (manifest.live_entries().first().copied(), 0);
        while let Some(page) = first.filter(|e| e.name.is_page && e.name.base < manifest.start && e.bytes > 0) {
            let entries = self.entries_of(id, &page).await?;
            let (expired, kept) = entries.split_at(entries.partition_point(|entry| entry.end <= manifest.start));
            (first, bytes) = (kept.first().copied(), bytes + bytes_of(expired));
        }
        Ok(bytes)
    }

    /// Returns a manifest after retention, and the offset before which local records may be deleted once it is written.
    pub(crate) async fn retain(&self, led: &Led, manifest: &Manifest) -> Result<(Manifest, Option<i64>), TierError> {
        // The manifest's condition protects the objects only once another leader has written it.
        if self.logs.is_in_doubt(led.id) {
            return Ok((manifest.clone(), None));
        }
        // The settings must be those that `local` was made with, since they decide whether it may delete what is not uploaded.
        let leadership = self.leadership(led)?;
        let local = self.logs.facts(led.id, led.term.epoch, local_policy(&leadership)).await?;
        let mut next = manifest.clone();
        let needed_from = self.needed_from(led.id, leadership.metadata_index);
        let policy = Policy::of(&self.leadership(led)?.config);
        next.expire(self.retained_start(led.id, policy, manifest, &local).await?, needed_from);
        if !copies(&leadership) && !next.has_records() {
            next.expire(local.due, needed_from);
        }
        next.expired_bytes = self.expired_bytes(led.id, &next).await?;
        let (config, now_ms) = (&leadership.config, self.rt.wall_ms());
        if !self.holds_set_aside(next.given_up) {
            if let Some(given_up) = next.given_up.take() {
                next.set_aside.retain(|entry| entry.name.sequence >= given_up.sequence);
            }
            if config.deletes && config.retention_ms >= 0 {
                next.set_aside.retain(|entry| now_ms.saturating_sub(entry.newest_ms) <= config.retention_ms);
            }
            self.bucket.drop_discarded(led.id, &mut next.set_aside).await;
        }
        let boundaries = local.segments.iter().map(|(base, _)| *base).chain([local.due]);
        // After an unclean election, an uploaded record may have lost its marker. The last stable offset is never before the
        // local start, so deleting that record would let readers of committed records pass it.
        let open = if local.last_stable < local.high_watermark { local.last_stable } else { i64::MAX };
        let uploaded = boundaries.filter(|offset| *offset <= local.due.min(next.end).min(open)).max();
        let local_start = uploaded.unwrap_or(0).max(next.start.min(local.high_watermark));
        let deletes = local_start > local.start;
        assert!(
            !deletes || local_start <= next.end,
            "offsets up to {local_start} would be deleted before their upload"
        );
        if deletes || next != *manifest {
            next.local_start = next.local_start.max(local_start);
        }
        Ok((next, deletes.then_some(local_start)))
    }

    /// Deletes the local records before the offset that [`Self::retain`] has returned.
    pub(crate) async fn delete_local(&self, led: &Led, start: Option<i64>) -> Result<(), TierError> {
        let Some(start) = start else { return Ok(()) };
        // If the generation has changed meanwhile, the objects do not count.
        self.logs.advance_start(led.id, self.leadership(led)?.epoch, start).await
    }

    pub(crate) async fn apply_retention(&self, led: &Led) -> Result<(), TierError> {
        let _lock = led.lock.acquire(1).await;
        let (manifest, _) = self.current(led).await?;
        let (mut next, local_start) = self.retain(led, &manifest).await?;
        if next != manifest || local_start.is_some() {
            if next.set_aside != manifest.set_aside {
                led.may_have(Orphans::Anywhere);
            } else if next.held_start() > manifest.held_start() {
                led.may_have(Orphans::Expired);
            }
            // Even if nothing has changed: the write proves that the objects are still part of the log.
            self.update(led, &mut next).await?;
        }
        self.delete_local(led, local_start).await?;
        self.save_start(led, &next).await
    }

    /// Deletes the records before `to`, which is not above the high watermark, from the whole log. Returns its start.
    ///
    /// # Errors
    /// The deletion may or may not have happened.
    pub async fn delete_records(&self, id: PartitionId, to: i64) -> Result<i64, TierError> {
        let led = self.led(id)?;
        let _lock = led.lock.acquire(1).await;
        let (mut next, local) = self.current(&led).await?;
        next.expire(to, self.needed_from(id, self.leadership(&led)?.metadata_index));
        led.may_have(Orphans::Expired);
        self.update(&led, &mut next).await?;
        // A successor may have read the manifest before this write, and would serve the records until its own first write.
        if self.logs.is_in_doubt(id) {
            return Err(TierError::NotLeader);
        }
        self.leadership(&led)?;
        let local_start = next.start.min(local.high_watermark.max(to));
        if local_start > local.start {
            self.logs.advance_start(id, led.term.epoch, local_start).await?;
        }
        self.save_start(&led, &next).await?;
        Ok(next.start)
    }
}
