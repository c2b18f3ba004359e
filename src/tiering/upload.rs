//! Decides which records of a tiered partition are due for upload, and uploads them.

use crate::TierError;
use crate::host::Leadership;
use crate::manifest::{Manifest, Name};
use crate::object_format::{BLOCKS_MAX, ObjectBuilder};
use crate::request_timeouts_and_quotas::admit;
use crate::shard::{Led, Orphans, Tiers};
use crate::turns::end_turn_if_due;
use coreline_formats::ids::{Offset, PartitionId};
use coreline_formats::log::retention::{LocalFacts, Policy};
use coreline_io::objects::Condition;
use std::rc::Rc;

/// How many objects of one partition are uploaded before the others get their turn.
const OBJECTS_IN_A_TURN: usize = 8;

/// Has a partition searched for orphans if it is dropped, which is when an upload fails or its future is dropped.
struct Unnamed<'a>(&'a Led);

impl Drop for Unnamed<'_> {
    fn drop(&mut self) {
        self.0.may_have(Orphans::Anywhere);
    }
}

pub(crate) fn copies(leadership: &Leadership) -> bool {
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
pub(crate) fn lag(local: &LocalFacts, offset: i64) -> (u64, u64) {
    let waiting = local.segments.windows(2).filter(|pair| pair[1].0 > offset);
    waiting.fold((0, 0), |(segments, bytes), pair| (segments + 1, bytes + pair[0].1))
}

impl Tiers {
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
    pub(crate) async fn upload_some(&self, led: &Led, wanted: i64, advanced: impl Fn()) -> Result<bool, TierError> {
        for _ in 0..OBJECTS_IN_A_TURN {
            if !self.upload_next(led, wanted).await? {
                return Ok(false);
            }
            advanced();
        }
        Ok(true)
    }

    /// Returns the manifest as this leader has written it, without uploading or waiting for the quota.
    ///
    /// # Errors
    /// This shard does not lead the partition, or the manifest cannot be claimed.
    pub async fn uploaded(&self, id: PartitionId) -> Result<Rc<Manifest>, TierError> {
        let led = self.led(id)?;
        let _lock = led.lock.acquire(1).await;
        Ok(self.current(&led).await?.0.into())
    }

    /// Uploads one object of what is due or before the offset `wanted`. Returns false if there is nothing to upload.
    pub(crate) async fn upload_next(&self, led: &Led, wanted: i64) -> Result<bool, TierError> {
        let lock = led.lock.acquire(1).await;
        let (mut next, local) = self.current(led).await?;
        let (base, limit) = (next.end, self.upload_limit(led, &local).await?.max(wanted).min(local.last_stable));
        let copies = copies(&self.leadership(led)?);
        led.lag.set(if copies { lag(&local, base) } else { (0, 0) });
        let (mut object, mut offset) = (ObjectBuilder::default(), base);
        let pause = async || end_turn_if_due(&self.rt, &*self.logs, led.id).await;
        while copies
            && offset < limit
            && object.len < self.options.object_bytes as u64
            && object.blocks.len() < BLOCKS_MAX
        {
            let read = self.logs.read(led.id, led.term.epoch, offset, self.options.block_bytes).await?;
            match object.add(&read, limit, &pause).await.map_err(|error| TierError::Local(error.into_message()))? {
                Some(end) => offset = end,
                None => break,
            }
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
        self.update(led, &mut next).await?;
        std::mem::forget(unnamed);
        drop(lock);
        admit(&self.copy_pace, &self.rt, entry.bytes).await;
        Ok(true)
    }
}
