//! Offers a leader's batches to its followers while it is still committing them, so that the fsyncs of all replicas overlap.
//!
//! Followers can therefore hold batches that the leader never commits. An offset and a leader epoch must still identify one
//! record, or a comparison of logs would miss the difference:
//!
//! | the leader loses offered batches | why their offsets are not reused in the same leader epoch |
//! | --- | --- |
//! | in a crash | Every startup begins a new leader epoch. |
//! | because its disk is full | It has *retracted* them, and rejects appends until the controller has raised the epoch. |

use crate::commit::Committer;
use crate::lifecycle::DISK_FULL_CODE;
use crate::partition::Log;
use crate::types::{AppendError, Offer, OfferHook};
use coreline_formats::ids::{LeaderEpoch, PartitionId};

impl Committer {
    /// See [`crate::LogStore::offer_uncommitted`].
    pub(crate) fn offer_uncommitted(&self, hook: OfferHook) {
        self.on_offer.get_or_init(|| hook);
    }

    /// Offers all batches of a leader's log. Returns what to announce, if anything.
    pub(super) fn offer(&self, log: &mut Log, is_light: bool) -> Option<Offer> {
        let end = log.end();
        let replica = log.replica.as_mut().filter(|_| self.on_offer.get().is_some())?;
        // On a nearly full disk, each rejected write would cost a leader epoch.
        (!self.common.lifecycle.disk_was_full_recently()).then(|| {
            replica.offer(end);
            Offer::Extended { is_light }
        })
    }

    /// Calls the hook. The log must not be borrowed.
    pub(crate) fn announce(&self, id: PartitionId, offer: Option<Offer>) {
        if let Some((hook, offer)) = self.on_offer.get().zip(offer) {
            hook(id, offer);
        }
    }
}

/// Returns the error for an append, and what to announce, if a log has retracted batches in this leader epoch.
pub(super) fn refusal_after_retraction(log: &Log, epoch: LeaderEpoch) -> Option<(AppendError, Offer)> {
    log.replica.as_ref().filter(|replica| replica.has_retracted())?;
    let message = "an earlier write failed for lack of disk space; the partition is waiting for a new leader epoch";
    Some((AppendError::new(DISK_FULL_CODE, message), Offer::Retracted(epoch)))
}
