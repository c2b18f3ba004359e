//! Holds deleted records in the object store while a kept backup needs them.
//!
//! Retention and DeleteRecords move the log start as always, but the manifest goes on naming the objects before it, so no sweep
//! deletes them. A deleted topic keeps its manifests. Neither costs a request. If tiered storage is disabled and enabled again, the
//! old manifest is saved, and the new one has its records set aside.
//!
//! ```text
//!                held.start       start                 end
//! entries            [──────────────[────────────────────)
//! oldest backup      [─────────────────────)
//! clients                           [────────────────────)
//! ```

use crate::TierError;
use crate::manifest::{Entry, Manifest};
use crate::shard::{Tiers, report};
use coreline_cluster::backup_holds::Holds;
use coreline_cluster::controller::object_store::restore_of;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_jobs::{Job, Kind};
use std::ops::Range;

/// The records of a manifest before its log start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Held {
    pub(crate) start: i64,
    pub(crate) epochs: LeaderEpochs,
}

/// Says which of the records that are set aside were given up with their generation, and which backups may need them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GivenUp {
    /// Their objects have lower sequence numbers.
    pub(crate) sequence: u64,
    /// The backups that have them have metadata before this index.
    pub(crate) metadata_index: u64,
}

impl Manifest {
    /// Returns the first offset that the entries stand for.
    pub(crate) fn held_start(&self) -> i64 {
        self.held.as_ref().map_or(self.start, |held| held.start)
    }

    /// Returns the entries with records of the log.
    pub(crate) fn live_entries(&self) -> &[Entry] {
        &self.entries[self.entries.partition_point(|entry| entry.end <= self.start)..]
    }

    /// Returns the leader epochs from [`Self::held_start`] on.
    pub(crate) fn all_epochs(&self) -> LeaderEpochs {
        let Some(Held { mut epochs, .. }) = self.held.clone() else { return self.epochs.clone() };
        for began in self.epochs.entries() {
            epochs.note(began.epoch, began.start);
        }
        epochs
    }

    /// Drops the entries before `from`, and holds those between it and the log start. `epochs` covers them.
    pub(crate) fn hold_from(&mut self, from: i64, mut epochs: LeaderEpochs) {
        let from = from.min(self.start);
        self.entries.retain(|entry| entry.end > from);
        epochs.truncate_from_start(Offset(from));
        epochs.truncate_from_end(Offset(self.start));
        let has_any = from < self.start && self.entries.first().is_some_and(|first| first.name.base < self.start);
        self.held = has_any.then_some(Held { start: from, epochs });
    }

    /// Moves the log start offset forward, and holds the records from `needed_from` on.
    pub(crate) fn expire(&mut self, start: i64, needed_from: i64) {
        let (from, epochs) = (self.held_start().max(needed_from), self.all_epochs());
        if self.live_entries().first().is_some_and(|first| first.end <= start) {
            self.expired_bytes = 0;
        }
        self.start = self.start.max(start);
        self.end = self.end.max(self.start);
        self.epochs.truncate_from_start(Offset(self.start));
        self.epochs.truncate_from_end(Offset(self.end));
        self.hold_from(from, epochs);
    }

    /// Moves the log start offset back to `start`, as far as the records are held.
    pub fn revive(&mut self, start: i64) {
        let (from, epochs) = (self.held_start(), self.all_epochs());
        if start.max(from) < self.start {
            (self.start, self.epochs, self.expired_bytes) = (start.max(from), epochs.clone(), 0);
            self.epochs.truncate_from_start(Offset(self.start));
            self.hold_from(from, epochs);
        }
    }

    /// Returns true if the log has these offsets, and the last one is still that of the leader epoch `last_epoch`.
    pub fn has(&self, offsets: &Range<i64>, last_epoch: Option<LeaderEpoch>) -> bool {
        offsets.is_empty() || self.start <= offsets.start && self.reaches(offsets.end, last_epoch)
    }

    /// Returns true if the log ends at `end` or later, and the offset before `end` has no other leader epoch than `last_epoch`.
    pub fn reaches(&self, end: i64, last_epoch: Option<LeaderEpoch>) -> bool {
        end <= self.end && self.epochs.epoch_of(Offset(end - 1)).zip(last_epoch).is_none_or(|(now, then)| now == then)
    }
}

impl Tiers {
    /// Tells this shard what the kept backups need.
    pub fn hold(&self, holds: Holds) {
        self.holds.replace(holds);
    }

    /// Returns true if a kept backup is known to have a partition as tiered.
    pub(crate) fn is_in_kept_backup(&self, id: PartitionId) -> bool {
        self.holds.borrow().start_of(id).is_some()
    }

    /// Returns the first offset that kept backups need of a partition that was tiered at `metadata_index`; `i64::MAX` for none.
    pub(crate) fn needed_from(&self, id: PartitionId, metadata_index: u64) -> i64 {
        let (holds, me) = (self.holds.borrow(), self.logs.identity());
        let is_own = restore_of(metadata_index) == me.incarnation.restore;
        // Until it is told, a shard does not know what the backups of other incarnations have either.
        let is_unknown = *holds == Holds::ALL;
        let is_new = is_own && holds.all_after.is_some_and(|index| metadata_index > index);
        holds.start_of(id).unwrap_or(if is_new || is_unknown { i64::MIN } else { i64::MAX })
    }

    /// Returns true if kept backups may need records that are set aside, and perhaps `given_up`.
    pub(crate) fn holds_set_aside(&self, given_up: Option<GivenUp>) -> bool {
        let holds = self.holds.borrow();
        let has_earlier = holds.oldest_index.zip(given_up).is_some_and(|(oldest, it)| oldest < it.metadata_index);
        holds.has_set_aside || has_earlier
    }

    /// Takes the place of the backup task on a broker that has none. A missing setting does not prove that no backups are kept, so
    /// the shard holds all records until the store shows that. Then this returns.
    pub async fn release_without_backups(&self) {
        let job = self.jobs.track(Kind::Tiering, "kept backups");
        while !self.try_release(&job).await {
            self.rt.sleep(self.options.interval).await;
        }
    }

    /// Releases all records if no kept backup has a tiered partition, and returns true then.
    pub(crate) async fn try_release(&self, job: &Job) -> bool {
        if !self.options.watches_store && self.all_led().is_empty() {
            return false;
        }
        let kept = self.logs.kept_backups().await;
        // A store that is not mounted has no backups either. Another job reports it.
        if self.check().await.is_err() {
            return false;
        }
        let obstacle = match kept {
            Ok(0) => None,
            Ok(count) => Some(TierError::Blocked {
                cause: format!(
                    "this broker takes no backups, so it deletes no tiered records while the object store has kept \
                     backups: {count}"
                ),
                next_step: "set coreline.backup.interval.ms, or give them up with `coreline backup purge --config \
                            server.properties --all`"
                    .to_owned(),
            }),
            Err(error) => Some(error),
        };
        report(job, obstacle.as_ref().filter(|_| self.options.watches_store));
        if obstacle.is_none() {
            self.hold(Holds::default());
        }
        obstacle.is_none()
    }
}
