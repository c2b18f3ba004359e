//! What a leader does for a tiered partition in each pass, and how it claims and writes the manifest.
//!
//! After any failure of a manifest write, the leader does not know whether it took effect. It reads the manifest and writes it
//! again, after which a write that is still under way cannot succeed.

use crate::TierError;
use crate::host::Leadership;
use crate::manifest::{Entry, Manifest};
use crate::manifest_loading::View;
use crate::ownership_check::Standing;
use crate::retention::local_policy;
use crate::shard::{Led, Orphans, Tiers};
use crate::upload::lag;
use coreline_cluster::controller::object_store::restore_of;
use coreline_formats::log::retention::LocalFacts;
use coreline_io::objects::{Condition, Version};
use std::rc::Rc;

impl Tiers {
    pub(crate) fn leadership(&self, led: &Led) -> Result<Leadership, TierError> {
        self.logs.leadership(led.id).filter(|now| now.term() == led.term).ok_or(TierError::NotLeader)
    }

    pub(crate) async fn local(&self, led: &Led) -> Result<LocalFacts, TierError> {
        self.logs.facts(led.id, led.term.epoch, local_policy(&self.leadership(led)?)).await
    }

    /// Does what is due for a partition. Returns true if it has more to upload.
    pub(crate) async fn work_on(&self, led: &Led) -> Result<bool, TierError> {
        let uploaded = self.upload_some(led, 0, || led.job.advanced()).await;
        // Retention must also work if an upload cannot: the bucket may be full, or a local batch corrupt.
        if led.version.borrow().is_some() {
            self.apply_retention(led).await?;
            self.report_lost(led).await?;
        }
        uploaded
    }

    /// Returns the manifest if this leader has claimed it, and it still fits the local log.
    fn claimed(&self, led: &Led, local: &LocalFacts) -> Option<Rc<Manifest>> {
        led.manifest_for(local.start).filter(|_| led.version.borrow().is_some() && self.proof.holds.get())
    }

    /// Returns the manifest, claimed by this leader, and the local log. The caller holds the lock.
    pub(crate) async fn current(&self, led: &Led) -> Result<(Manifest, LocalFacts), TierError> {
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
        let View { manifest: mut next, version, local, standing, superseded, given_up, is_fenced, diverged_at, gap } =
            view;
        let (owner, me) = (self.prove(standing).await?, self.logs.identity().incarnation);
        if is_fenced {
            return Err(TierError::NotLeader);
        }
        if let Some(other) = &superseded {
            // A restore by release b1b18319 writes no owner.
            if restore_of(other.metadata_index) > owner.last_restore {
                return Err(Standing::Taken(None).refusal(me, self.bucket.cluster_id()).expect("a refusal"));
            }
            self.bucket.save_manifest(led.id, other).await?;
        }
        if version.is_none() && led.summaries.borrow().is_empty() {
            // The folder is empty, so no other incarnation has tiered the partition.
            let last_restore = owner.last_restore;
            for restore in (0..=last_restore).filter(|restore| *restore != me.restore) {
                self.bucket.save_absence(led.id, restore).await?;
            }
        }
        if let Some(old) = &given_up {
            self.bucket.save_generation(led.id, old).await?;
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
            tracing::error!(partition, first, last, "an unclean election or a restore has given up these offsets");
        }
        Ok((next, local))
    }

    /// Moves entries of one level to pages, wherever there are enough of them.
    pub(crate) async fn make_pages(&self, led: &Led, next: &mut Manifest) -> Result<(), TierError> {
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
    pub(crate) async fn update(&self, led: &Led, next: &mut Manifest) -> Result<(), TierError> {
        // Taken, because it is unknown from here on if the write fails or its future is dropped.
        let before = led.version.take().ok_or(TierError::NotLeader)?;
        self.commit(led, next, Some(before)).await
    }
}
