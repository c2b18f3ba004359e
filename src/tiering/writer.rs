//! What a leader writes: it claims the manifest, uploads objects, applies retention, and deletes local records.
//!
//! After any failure of a manifest write, the leader does not know whether it took effect. It reads the manifest and writes it
//! again, after which a write that is still under way cannot succeed.
//!
//! Stores bill each write. So while backups upload a partition, retention shares their write of the manifest, and the passes leave
//! the partition alone unless it has at least an object's worth of work.

use crate::TierError;
use crate::host::Leadership;
use crate::manifest::{Entry, Manifest, Name, Walk, bytes_of};
use crate::object::{BLOCKS_MAX, ObjectBuilder};
use crate::owner::restore_of;
use crate::ownership_check::Standing;
use crate::request_timeouts_and_quotas::admit;
use crate::shard::{Led, Orphans, Tiers};
use crate::view::View;
use coreline_formats::ids::{Offset, PartitionId};
use coreline_formats::log::retention::{LocalFacts, Policy};
use coreline_io::Runtime;
use coreline_io::objects::{Condition, Version};
use std::rc::Rc;

/// How many objects of one partition are uploaded before the others get their turn.
const OBJECTS_IN_A_TURN: usize = 8;

/// For so many intervals after a backup has uploaded records, the next one is expected.
const BACKUP_WITHIN_INTERVALS: u32 = 10;

/// Has a partition searched for orphans if it is dropped, which is when an upload fails or its future is dropped.
struct Unnamed<'a>(&'a Led);

impl Drop for Unnamed<'_> {
    fn drop(&mut self) {
        self.0.may_have(Orphans::Anywhere);
    }
}

/// Returns what should stay on the local disk.
fn local_policy(leadership: &Leadership) -> Policy {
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

fn copies(leadership: &Leadership) -> bool {
    leadership.config.tiering.is_some_and(|tiering| tiering.copies)
}

/// Returns a policy that would delete just the segments that `remote.copy.lag.*` no longer delays; `None` if it delays none.
fn lag_policy(leadership: &Leadership) -> Option<Policy> {
    let tiering = leadership.config.tiering?;
    let (retention_ms, retention_bytes) = (tiering.copy_lag_ms, tiering.copy_lag_bytes);
    let delays = retention_ms != 0 && retention_bytes != 0 && retention_ms.max(retention_bytes) > 0;
    delays.then_some(Policy { deletes: true, retention_ms, retention_bytes })
}

/// Returns the number and size of the closed segments that end after `offset`.
fn lag(local: &LocalFacts, offset: i64) -> (u64, u64) {
    let waiting = local.segments.windows(2).filter(|pair| pair[1].0 > offset);
    waiting.fold((0, 0), |(segments, bytes), pair| (segments + 1, bytes + pair[0].1))
}

impl<R: Runtime> Tiers<R> {
    pub(crate) fn leadership(&self, led: &Led) -> Result<Leadership, TierError> {
        self.logs.leadership(led.id).filter(|now| now.term() == led.term).ok_or(TierError::NotLeader)
    }

    pub(crate) async fn local(&self, led: &Led) -> Result<LocalFacts, TierError> {
        self.logs.facts(led.id, led.term.epoch, local_policy(&self.leadership(led)?)).await
    }

    /// Returns the offset up to which records are due for upload: closed segments unless they are delayed, and all that is due
    /// for local deletion.
    async fn upload_limit(&self, led: &Led, local: &LocalFacts) -> Result<i64, TierError> {
        let mut closed = local.segments.last().map_or(local.start, |(base, _)| *base);
        if let Some(policy) = lag_policy(&self.leadership(led)?) {
            closed = closed.min(self.logs.facts(led.id, led.term.epoch, policy).await?.due);
        }
        Ok(closed.max(local.due))
    }

    /// Uploads a few objects. Returns true if there may be more.
    async fn upload_some(&self, led: &Led, wanted: i64, advanced: impl Fn()) -> Result<bool, TierError> {
        for _ in 0..OBJECTS_IN_A_TURN {
            if !self.upload_next(led, wanted).await? {
                return Ok(false);
            }
            advanced();
        }
        Ok(true)
    }

    /// Uploads a few objects of what is due or before `offset`, even from the active segment, and returns the manifest. Nothing
    /// is uploaded from the last stable offset on, or with `remote.log.copy.disable`.
    ///
    /// # Errors
    /// This shard does not lead the partition, or a request has failed.
    pub async fn upload_to(&self, id: PartitionId, offset: i64) -> Result<Rc<Manifest>, TierError> {
        let led = self.led(id)?;
        self.upload_some(&led, offset, || {}).await?;
        led.manifest.borrow().clone().ok_or(TierError::NotLeader)
    }

    /// Does what is due for a partition. Returns true if it has more to upload.
    pub(crate) async fn work_on(&self, led: &Led) -> Result<bool, TierError> {
        if self.may_wait_for_backup(led).await? {
            return Ok(false);
        }
        led.sweep_expired();
        let uploaded = self.upload_some(led, 0, || led.job.advanced()).await;
        // Retention must also work if an upload cannot: the bucket may be full, or a local batch corrupt.
        if led.version.borrow().is_some() {
            self.apply_retention(led).await?;
        }
        uploaded
    }

    /// Returns true if a backup is expected soon, and little is due for upload or for local deletion.
    async fn may_wait_for_backup(&self, led: &Led) -> Result<bool, TierError> {
        let within = self.options.interval.saturating_mul(BACKUP_WITHIN_INTERVALS);
        if led.backed_up.get().is_none_or(|at| self.rt.now().since(at) >= within) {
            return Ok(false);
        }
        let local = self.local(led).await?;
        let Some(manifest) = self.claimed(led, &local) else { return Ok(false) };
        let due: u64 = local.segments.iter().filter(|(base, _)| *base < local.due).map(|(_, size)| size).sum();
        Ok(due.max(lag(&local, manifest.end).1) < self.options.object_bytes as u64)
    }

    /// Returns the manifest if this leader has claimed it, and it still fits the local log.
    fn claimed(&self, led: &Led, local: &LocalFacts) -> Option<Rc<Manifest>> {
        led.manifest_for(local.start).filter(|_| led.version.borrow().is_some() && self.proof.holds.get())
    }

    /// Returns the manifest, claimed by this leader, and the local log. The caller holds the lock.
    async fn current(&self, led: &Led) -> Result<(Manifest, LocalFacts), TierError> {
        let local = self.local(led).await?;
        if let Some(manifest) = self.claimed(led, &local) {
            return Ok(((*manifest).clone(), local));
        }
        led.version.take();
        led.lag.set(lag(&local, led.manifest.borrow().as_ref().map_or(0, |manifest| manifest.end)));
        let view = self.view(led).await?;
        led.publish(view.manifest.clone(), None);
        self.claim(led, view).await
    }

    /// Writes a view as the manifest of this leader.
    async fn claim(&self, led: &Led, view: View) -> Result<(Manifest, LocalFacts), TierError> {
        let View { manifest: mut next, version, local, standing, superseded, is_fenced, diverged_at, gap } = view;
        let (owner, me) = (self.prove(standing).await?, self.logs.identity().incarnation);
        if is_fenced {
            return Err(TierError::NotLeader);
        }
        if let Some(other) = &superseded {
            // A restore by release b1b18319 writes no owner.
            if restore_of(other.metadata_index) > owner.map_or(me.restore, |owner| owner.last_restore) {
                return Err(Standing::Taken(None).refusal(me, self.bucket.cluster_id()).expect("a refusal"));
            }
            self.bucket.save_manifest(led.id, other).await?;
        }
        let leadership = self.leadership(led)?;
        (next.leader_epoch, next.generation) = (led.term.epoch, led.term.generation);
        next.topic = leadership.topic.to_string();
        led.may_have(Orphans::Anywhere);
        self.make_pages(led, &mut next).await?;
        self.commit(led, &mut next, version).await?;
        let partition = leadership.partition_name(led.id);
        if let objects @ 1.. = led.summaries.take().len() {
            tracing::warn!(partition, objects, "the manifest was missing or outdated, and is rebuilt from the objects");
        }
        if let Some(offset) = diverged_at {
            tracing::warn!(
                partition,
                offset,
                "the leader's log differs from the uploaded records, as after an unclean election; those from this offset \
                 on are set aside in the object store, where `coreline tier set-aside` reads them"
            );
        }
        if let Some(gap) = gap.filter(|_| next.has_records()) {
            let (first, last) = (gap.start, gap.end - 1);
            tracing::error!(partition, first, last, "neither the object store nor the leader has these offsets");
        }
        Ok((next, local))
    }

    /// Moves entries of one level to pages, wherever there are enough of them.
    async fn make_pages(&self, led: &Led, next: &mut Manifest) -> Result<(), TierError> {
        for level in 0..u8::MAX {
            let end = next.entries.iter().rposition(|entry| entry.level == level).map_or(0, |last| last + 1);
            let first = next.entries[..end].iter().rposition(|entry| entry.level != level).map_or(0, |at| at + 1);
            let mut pages = Vec::new();
            for entries in next.entries[first..end].chunks_exact(self.options.page_entries) {
                let (page, bytes) = Entry::page_of(entries, next.sequence, self.rt.next_u64());
                self.bucket.store.put(&self.bucket.key(led.id, page.name), vec![bytes], Condition::Unique).await?;
                pages.push(page);
            }
            if pages.is_empty() {
                break;
            }
            next.entries.splice(first..first + pages.len() * self.options.page_entries, pages);
        }
        Ok(())
    }

    /// Replaces the manifest that has the version `before`. The caller holds the lock.
    async fn commit(&self, led: &Led, next: &mut Manifest, before: Option<Version>) -> Result<(), TierError> {
        assert_eq!(next.leader_epoch, led.term.epoch, "only a manifest that this leader claims is written");
        next.metadata_index = next.metadata_index.max(self.leadership(led)?.metadata_index);
        let version = self.bucket.put_manifest(led.id, next, before).await?;
        led.publish(next.clone(), Some(version));
        Ok(())
    }

    /// Replaces the manifest that [`Self::current`] has returned.
    async fn update(&self, led: &Led, next: &mut Manifest) -> Result<(), TierError> {
        // Taken, because it is unknown from here on if the write fails or its future is dropped.
        let before = led.version.take().ok_or(TierError::NotLeader)?;
        self.commit(led, next, Some(before)).await
    }

    /// Uploads one object of what is due or before the offset `wanted`. Returns false if there is nothing to upload.
    pub(crate) async fn upload_next(&self, led: &Led, wanted: i64) -> Result<bool, TierError> {
        let lock = led.lock.acquire(1).await;
        let (mut next, local) = self.current(led).await?;
        let (base, limit) = (next.end, self.upload_limit(led, &local).await?.max(wanted).min(local.last_stable));
        let copies = copies(&self.leadership(led)?);
        led.lag.set(if copies { lag(&local, base) } else { (0, 0) });
        let (mut object, mut offset) = (ObjectBuilder::default(), base);
        while copies
            && offset < limit
            && object.len < self.options.object_bytes as u64
            && object.blocks.len() < BLOCKS_MAX
        {
            let read = self.logs.read(led.id, led.term.epoch, offset, self.options.block_bytes).await?;
            self.rt.yield_if_due().await;
            match object.add(&read, limit).map_err(TierError::Local)? {
                Some(end) => offset = end,
                None => break,
            }
            self.rt.yield_if_due().await;
        }
        let name = Name { base, sequence: next.sequence, random: self.rt.next_u64(), is_page: false };
        for entry in object.epochs.entries() {
            next.epochs.note(entry.epoch, entry.start.max(Offset(base)));
        }
        let Some((entry, parts)) = object.finish(name, self.rt.wall_ms()) else { return Ok(false) };
        // Until the manifest names it, the object is an orphan.
        let unnamed = Unnamed(led);
        self.bucket.store.put(&self.bucket.key(led.id, name), parts, Condition::Unique).await?;
        next.entries.push(entry);
        next.end = entry.end;
        self.make_pages(led, &mut next).await?;
        // A failure of retention must not fail the backup. The next pass repeats it, and reports it.
        let mut retained = None;
        if wanted > base {
            retained = self.retain(led, &next).await.ok();
            led.backed_up.set(retained.as_ref().map(|_| self.rt.now()));
        }
        let (mut retained, local_start) = retained.unwrap_or_else(|| (next.clone(), None));
        self.update(led, &mut retained).await?;
        std::mem::forget(unnamed);
        if retained.set_aside != next.set_aside {
            led.may_have(Orphans::Anywhere);
        }
        if retained.start > next.start {
            let (since, bytes) = led.expired.get().unwrap_or((self.rt.now(), 0));
            led.expired.set(Some((since, bytes + next.bytes().saturating_sub(retained.bytes()))));
        }
        self.delete_local(led, local_start).await?;
        drop(lock);
        admit(&self.copy_pace, &self.rt, entry.bytes).await;
        Ok(true)
    }

    /// Returns where the whole log begins after retention. Only whole objects expire, oldest first.
    async fn retained_start(&self, led: &Led, manifest: &Manifest, local: &LocalFacts) -> Result<i64, TierError> {
        let (config, now_ms) = (self.leadership(led)?.config, self.rt.wall_ms());
        let mut start = manifest.start;
        if !config.deletes || config.retention_ms < 0 && config.retention_bytes < 0 {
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
                let entries = self.entries_of(led.id, &entry).await?;
                left += bytes_of(&entries);
                walk.descend(entries);
                continue;
            }
            let is_old = config.retention_ms >= 0 && now_ms.saturating_sub(entry.newest_ms) > config.retention_ms;
            let is_surplus = u64::try_from(config.retention_bytes).is_ok_and(|limit| left >= limit);
            if !is_old && !is_surplus {
                break;
            }
            start = entry.end;
        }
        Ok(start)
    }

    /// Returns the size of the objects that a manifest's first page still lists, although they are before the log start.
    async fn expired_bytes(&self, id: PartitionId, manifest: &Manifest) -> Result<u64, TierError> {
        let (mut first, mut bytes) = (manifest.entries.first().copied(), 0);
        while let Some(page) = first.filter(|e| e.name.is_page && e.name.base < manifest.start && e.bytes > 0) {
            let entries = self.entries_of(id, &page).await?;
            let (expired, kept) = entries.split_at(entries.partition_point(|entry| entry.end <= manifest.start));
            (first, bytes) = (kept.first().copied(), bytes + bytes_of(expired));
        }
        Ok(bytes)
    }

    /// Returns a manifest after retention, and the offset before which local records may be deleted once it is written.
    async fn retain(&self, led: &Led, manifest: &Manifest) -> Result<(Manifest, Option<i64>), TierError> {
        // The settings must be those that `local` was made with, since they decide whether it may delete what is not uploaded.
        let leadership = self.leadership(led)?;
        let local = self.logs.facts(led.id, led.term.epoch, local_policy(&leadership)).await?;
        let mut next = manifest.clone();
        next.begin_at(self.retained_start(led, manifest, &local).await?);
        if !copies(&leadership) && !next.has_records() {
            next.begin_at(local.due);
        }
        next.expired_bytes = self.expired_bytes(led.id, &next).await?;
        let (config, now_ms) = (&leadership.config, self.rt.wall_ms());
        if config.deletes && config.retention_ms >= 0 {
            next.set_aside.retain(|entry| now_ms.saturating_sub(entry.newest_ms) <= config.retention_ms);
        }
        let boundaries = local.segments.iter().map(|(base, _)| *base).chain([local.due]);
        let uploaded = boundaries.filter(|offset| *offset <= local.due.min(next.end)).max();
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
    async fn delete_local(&self, led: &Led, start: Option<i64>) -> Result<(), TierError> {
        let Some(start) = start else { return Ok(()) };
        // If the generation has changed meanwhile, the objects do not count.
        self.logs.advance_start(led.id, self.leadership(led)?.epoch, start).await
    }

    async fn apply_retention(&self, led: &Led) -> Result<(), TierError> {
        let _lock = led.lock.acquire(1).await;
        let (manifest, _) = self.current(led).await?;
        let (mut next, local_start) = self.retain(led, &manifest).await?;
        if next != manifest || local_start.is_some() {
            if next.set_aside != manifest.set_aside {
                led.may_have(Orphans::Anywhere);
            } else if next.start > manifest.start {
                led.may_have(Orphans::Expired);
            }
            // Even if nothing has changed: the write proves that the objects are still part of the log.
            self.update(led, &mut next).await?;
        }
        self.delete_local(led, local_start).await
    }

    /// Deletes the records before `to`, which is not above the high watermark, from the whole log. Returns its start.
    ///
    /// # Errors
    /// The deletion may or may not have happened.
    pub async fn delete_records(&self, id: PartitionId, to: i64) -> Result<i64, TierError> {
        let led = self.led(id)?;
        let _lock = led.lock.acquire(1).await;
        let (mut next, local) = self.current(&led).await?;
        next.begin_at(to);
        led.may_have(Orphans::Expired);
        self.update(&led, &mut next).await?;
        let local_start = next.start.min(local.high_watermark.max(to));
        if local_start > local.start {
            self.logs.advance_start(id, led.term.epoch, local_start).await?;
        }
        Ok(next.start)
    }
}
