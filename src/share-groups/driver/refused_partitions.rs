//! Fixes the start offsets of partitions that the memory limit refuses.
//!
//! A group begins at the `latest` offset of its first fetch. If that were chosen only at a partition's first [turn](super::turns), the
//! records that arrive until then would be skipped. So it is chosen at the first refusal, and stored without a queue.

use super::Shares;
use crate::snapshot::Snapshot;
use coreline_config::share_keys::OffsetReset;
use coreline_formats::error_code::CommandError;
use coreline_formats::ids::{LeaderEpoch, PartitionId};
use coreline_formats::protocol::share::call::{CLAIM, ShareCallRequest, WRITE};
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The number of start offsets that are stored at once.
const AT_ONCE: usize = 64;
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// The refused partitions of each group since one of its sessions last ended, with their start offsets until these are stored.
pub(super) type Refused = BTreeMap<Arc<str>, BTreeMap<PartitionId, Option<i64>>>;

impl Shares {
    /// Has the start offsets of these partitions fixed, unless they were refused before.
    pub(super) fn begin_refused(self: &Rc<Self>, group: &Arc<str>, mut ids: Vec<PartitionId>) {
        if ids.is_empty() || matches!(self.settings(group).reset, OffsetReset::Earliest) {
            return;
        }
        let mut refused = self.refused.borrow_mut();
        let known = refused.entry(Arc::clone(group)).or_default();
        ids.retain(|id| !known.contains_key(id));
        known.extend(ids.iter().map(|id| (*id, None)));
        drop(refused);
        if !ids.is_empty() {
            self.spawn("share start offsets", Box::pin(Rc::clone(self).fix_starts(Arc::clone(group), ids)));
        }
    }

    /// Returns the start offset that was chosen at a refusal, and is not stored yet.
    pub(super) fn start_at_refusal(&self, group: &str, id: PartitionId) -> Option<i64> {
        *self.refused.borrow().get(group)?.get(&id)?
    }

    fn note_start(&self, group: &str, id: PartitionId, start: Option<i64>) {
        if let Some(known) = self.refused.borrow_mut().get_mut(group).and_then(|known| known.get_mut(&id)) {
            *known = start;
        }
    }

    async fn fix_starts(self: Rc<Self>, group: Arc<str>, ids: Vec<PartitionId>) {
        // All are chosen before the first is stored, which takes much longer.
        let mut starts = Vec::with_capacity(ids.len());
        for id in ids {
            let epoch = self.shard.controller.look(|image| self.leader_epoch(image, id)).ok();
            let start = async { self.first_start_offset(&group, id, LeaderEpoch(epoch?)).await.ok() };
            match start.await {
                Some(start) => {
                    self.note_start(&group, id, Some(start));
                    starts.push((id, start));
                }
                // The next refusal tries again.
                None => self.refused.borrow_mut().get_mut(&group).into_iter().for_each(|known| {
                    known.remove(&id);
                }),
            }
            self.shard.runtime.yield_if_due().await;
        }
        for part in starts.chunks(AT_ONCE) {
            let store = async |&(id, start): &(PartitionId, i64)| {
                while self.store_start(&group, id, start).await.is_err() && self.start_at_refusal(&group, id).is_some()
                {
                    self.shard.runtime.sleep(RETRY_AFTER).await;
                }
            };
            join_all(part.iter().map(store)).await;
        }
    }

    /// Stores a start offset if the partition has none. A queue or another leader does that by itself.
    async fn store_start(self: &Rc<Self>, group: &str, id: PartitionId, start: i64) -> Result<(), CommandError> {
        let epoch = self.shard.controller.look(|image| self.leader_epoch(image, id)).ok();
        let Some(epoch) = epoch.filter(|_| self.find(group, id).is_none()) else { return Ok(()) };
        let about = |operation, epoch| ShareCallRequest {
            group: group.to_owned(),
            epoch,
            ..ShareCallRequest::about(operation, &[id])
        };
        let claimed = self.ask_coordinator(about(CLAIM, i64::from(epoch))).await?;
        if let Some(owner_epoch) = claimed.numbers.first().filter(|_| claimed.payload.is_empty()) {
            let payload = Snapshot::at(start).encode();
            self.ask_coordinator(ShareCallRequest { sequence: 1, payload, ..about(WRITE, *owner_epoch) }).await?;
        }
        self.note_start(group, id, None);
        Ok(())
    }
}
