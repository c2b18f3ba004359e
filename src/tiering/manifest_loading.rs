//! Reads the manifest of a partition, and adapts it to the leader's log, without a write. Readers use the result at once, so
//! they need no claim, and the writer claims it.
//!
//! | the manifest | the leader |
//! | --- | --- |
//! | is from before the partition last changed incarnations | [refuses](crate::outdated_manifests) it |
//! | has newer objects beside it | adds them, or [refuses](crate::outdated_manifests) it if it would not continue its log |
//! | is that of another incarnation | returns to the one that its own incarnation last had, or begins anew if it had none |
//! | is that of an earlier incarnation, and its own has none saved | rebuilds it before it serves records from it |
//! | is that of a later incarnation, and whether its own had one is unknown | takes the offsets before its log for lost |
//! | is that of an earlier generation | begins anew, and sets the records aside while kept backups need them |
//! | is missing, or older than the local log start | adds the objects that it does not name, and marks the offsets that none has as lost |
//! | has more of the same records than the log | continues its log after them |
//! | has other records than the log | sets those aside |
//!
//! The generation counts, in the cluster metadata, how often tiered storage was disabled for the topic.

use crate::TierError;
use crate::host::Leadership;
use crate::manifest::Manifest;
use crate::ownership_check::Standing;
use crate::records_held_for_backups::GivenUp;
use crate::shard::{Led, Tiers};
use coreline_cluster::controller::object_store::restore_of;
use coreline_formats::ids::Offset;
use coreline_formats::log::retention::LocalFacts;
use coreline_io::objects::Version;
use std::ops::Range;

/// The uploaded part of a leader's log. Invariant: `manifest` covers `local`.
pub(crate) struct View {
    pub(crate) manifest: Manifest,
    /// The version of the stored manifest.
    pub(crate) version: Option<Version>,
    pub(crate) local: LocalFacts,
    /// What the store was after the manifest was read. A conditional write is thus either before a takeover, or fails.
    pub(crate) standing: Standing,
    /// The stored manifest, if it is that of another incarnation.
    pub(crate) superseded: Option<Manifest>,
    /// The manifest of an earlier generation, if kept backups may need it.
    pub(crate) given_up: Option<Manifest>,
    /// The stored manifest has a later leader.
    pub(crate) is_fenced: bool,
    /// The offset from which records were set aside.
    pub(crate) diverged_at: Option<i64>,
    /// Offsets that an unclean election or a restore has given up.
    pub(crate) gap: Option<Range<i64>>,
}

/// Returns true if the records of a manifest belong to the present generation of the topic.
///
/// # Errors
/// Tiered storage was disabled, and this broker does not know that yet.
fn is_in_use(stored: &Manifest, leadership: &Leadership) -> Result<bool, TierError> {
    let generation = leadership.term().generation;
    let is_later = stored.closed_ms.is_some() || stored.generation > generation;
    if is_later && stored.metadata_index > leadership.metadata_index {
        return Err(TierError::NotLeader);
    }
    // Its generation is a later one only if the metadata were recovered from an older state.
    Ok(stored.closed_ms.is_none() && stored.generation >= generation)
}

impl Tiers {
    /// See the [module](self). The caller holds the lock.
    pub(crate) async fn view(&self, led: &Led) -> Result<View, TierError> {
        if self.is_rehearsal() {
            return self.rehearsed_view(led).await;
        }
        let (stored, version) = self.bucket.manifest(led.id).await?.unzip();
        let (standing, me) = (self.standing().await?, self.logs.identity().incarnation);
        if standing == Standing::Elsewhere {
            // Without the manifest, the log would silently begin at its local start.
            return Err(standing.refusal(me, self.bucket.cluster_id()).expect("it is not the cluster's store"));
        }
        let was_never_restored = matches!(standing, Standing::Owned(owner) if owner.last_restore == 0);
        if let Some(stored) = stored.as_ref().filter(|_| !was_never_restored) {
            self.bucket.refuse_outdated(led.id, stored).await?;
        }
        let is_outdated = match &stored {
            Some(stored) => Box::pin(self.bucket.newer_than(led.id, stored)).await?.is_some(),
            None => false,
        };
        // Read after the manifest, so that the log has all that another shard has uploaded in this epoch.
        let (mut local, leadership, epoch) = (self.local(led).await?, self.leadership(led)?, led.term.epoch);
        let superseded = stored.clone().filter(|stored| restore_of(stored.metadata_index) != me.restore);
        let is_of_earlier = superseded.as_ref().is_some_and(|other| restore_of(other.metadata_index) < me.restore);
        let known = led.manifest.borrow().as_ref().map_or(0, |known| known.sequence);
        let sequence = stored.as_ref().map_or(0, |stored| stored.sequence).max(known);
        // The objects from this sequence number on may be missing from the manifest.
        let (mut unnamed_from, mut is_inherited) = (stored.as_ref().map_or(0, |stored| stored.sequence), false);
        let stored = match &superseded {
            None => stored,
            Some(other) => Some(match self.bucket.saved_manifest(led.id, me.restore).await? {
                Some(_) if is_outdated => return Err(self.bucket.outdated(led.id)),
                Some((own, _)) if own == Manifest::default() => Manifest {
                    leader_epoch: epoch,
                    generation: led.term.generation,
                    start: local.start,
                    end: local.start,
                    set_aside: other.all_entries().copied().collect(),
                    ..own
                },
                Some((own, _)) => {
                    unnamed_from = own.sequence;
                    self.bucket.resume(led.id, own, other).await?
                }
                None => {
                    (unnamed_from, is_inherited) = (0, true);
                    other.clone().inherited_in(epoch, local.start)
                }
            }),
        };
        let mut view = View {
            manifest: Manifest { leader_epoch: epoch, start: local.start, end: local.start, ..Manifest::default() },
            local: LocalFacts::default(),
            is_fenced: stored.as_ref().is_some_and(|stored| stored.leader_epoch > epoch),
            diverged_at: None,
            gap: None,
            given_up: None,
            version,
            standing,
            superseded,
        };
        match stored {
            Some(stored) if view.is_fenced => {
                // A later leader has the same records before the local start, unless it was elected uncleanly.
                let is_own = stored.epochs.epoch_of(Offset(local.start - 1)).is_none_or(|last| last <= epoch);
                if !is_own || stored.end < local.start || !is_in_use(&stored, &leadership)? {
                    return Err(TierError::NotLeader);
                }
                return Ok(View { manifest: stored, local, ..view });
            }
            Some(stored) if is_in_use(&stored, &leadership)? => {
                view.manifest = stored;
                // This incarnation need not descend from that one. A rebuild from all objects is refused if that matters.
                let may_be_other_history = is_of_earlier && view.manifest.start < local.start;
                let needs_all =
                    is_inherited && (is_outdated || view.manifest.end < local.start || may_be_other_history);
                if needs_all || is_outdated || !view.manifest.covers(local.start) || local.end < view.manifest.end {
                    let from = if is_inherited && !needs_all { sequence } else { unnamed_from };
                    self.rebuild(led, &mut view, &local, from).await?;
                    local = self.local(led).await?;
                }
                if is_inherited && self.may_be_foreign(&view).await? {
                    view.manifest.lose_all_before(local.start, self.rt.wall_ms());
                }
            }
            Some(_) if is_outdated => return Err(self.bucket.outdated(led.id)),
            Some(old) => {
                let given_up = Some(GivenUp { sequence, metadata_index: leadership.metadata_index });
                if old.closed_ms.is_none() && self.holds_set_aside(given_up) {
                    (view.manifest.set_aside, view.manifest.given_up) =
                        (old.all_entries().copied().collect(), given_up);
                    // An inherited one is saved for its own incarnation.
                    view.given_up = (!is_inherited).then_some(old);
                }
            }
            None => {
                // With a lower number than the saved one, it would look outdated, and would never be saved itself.
                if !was_never_restored && let Some((own, _)) = self.bucket.saved_manifest(led.id, me.restore).await? {
                    view.manifest.sequence = own.sequence;
                }
                self.rebuild(led, &mut view, &local, 0).await?;
                local = self.local(led).await?;
            }
        }
        let next = &mut view.manifest;
        // If the store has gone back, a number must not be used again: a planned sweep would delete its object.
        next.sequence = next.sequence.max(sequence);
        if next.leader_epoch < epoch {
            // The log of a mirror may have been cut on purpose, and so was that of a restored cluster.
            let is_own = view.superseded.is_none() && !matches!(view.standing, Standing::Taken(_));
            let may_be_restored = me.restore > 0 && view.version.is_none();
            let may_skip = is_own && !may_be_restored && !leadership.config.is_mirrored;
            if may_skip && next.continues(&local) && self.logs.skip(led.id, epoch, local.end..next.end).await? {
                tracing::warn!(
                    partition = leadership.partition_name(led.id),
                    "the leader has lost offsets {} to {}, which the object store has; the log continues after them",
                    local.end,
                    next.end - 1
                );
                local = self.local(led).await?;
            }
            view.diverged_at = next.adopt(&local);
        }
        view.gap = next.follow(&local);
        assert!(next.covers(local.start), "{next:?} does not cover a log from {}", local.start);
        Ok(View { local, ..view })
    }

    /// Returns true if this incarnation, for which no manifest is saved, may never have tiered the partition. The records before
    /// its local log are then those that it has deleted. Release 0.4.0 did not note that it was the first to tier a partition,
    /// but a manifest that was missing at a restore leaves the same traces. Only release b1b18319, which wrote no owner, replaced
    /// a manifest without saving it.
    async fn may_be_foreign(&self, view: &View) -> Result<bool, TierError> {
        let me = self.logs.identity().incarnation.restore;
        let is_later = view.superseded.as_ref().is_some_and(|other| restore_of(other.metadata_index) > me);
        Ok(is_later && self.bucket.owner().await?.is_some_and(|(owner, _)| owner.previous.is_some()))
    }

    /// Reads the manifest again, and lets readers use it.
    pub(crate) async fn reload(&self, led: &Led) -> Result<(), TierError> {
        let _lock = led.lock.acquire(1).await;
        let view = self.view(led).await?;
        let is_claimed = view.version.is_some() && *led.version.borrow() == view.version;
        if !is_claimed || led.manifest_for(view.local.start).is_none() {
            led.publish(view.manifest, None);
        }
        Ok(())
    }
}
