//! Decides which replicas are in sync (the ISR): when a follower that is behind leaves, and when one may join.
//!
//! A follower leaves if it has lacked a record for longer than `replica.lag.time.max.ms`. It joins once it has all records
//! that may have been acknowledged, and those that were there when a replica last left. The controller makes the change.
//!
//! A [stalled](crate::stalls::slow_follower_detection) follower leaves as soon as it lacks a record, and does not join during its
//! probation. Neither applies where the partition [needs it](crate::controller::InSyncRule::may_evict). If it needs
//! only one of two such followers, the one on probation takes the place of the stalled one.

use super::{Follower, Leading, UNKNOWN};
use crate::controller::commands::IsrChange;
use crate::stalls::Standing;
use coreline_formats::ids::BrokerId;
use std::time::Duration;

/// An answer of the controller that is not there after this time may be lost.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// The pause between two requests to the controller while the partition stays as it is.
const ASK_AGAIN: Duration = Duration::from_millis(200);

/// What decides about the in-sync replicas of a partition.
#[derive(Clone, Copy)]
pub struct IsrRules<'a> {
    /// `replica.lag.time.max.ms`.
    pub lag_max: Duration,
    /// Returns the epoch of a broker's registration, if clients may be sent to the broker.
    pub active_epoch: &'a dyn Fn(BrokerId) -> Option<i64>,
    /// Returns whether a follower is stalled, or was a short time ago.
    pub standing_of: &'a dyn Fn(BrokerId) -> Standing,
}

impl std::fmt::Debug for IsrRules<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("IsrRules").field("lag_max", &self.lag_max).finish_non_exhaustive()
    }
}

impl Leading {
    /// Returns true if a follower that is not in sync could be. Cheap, for each new position.
    pub fn has_candidate(&self, high_watermark: i64) -> bool {
        self.asked.is_none() && self.candidates(high_watermark).next().is_some()
    }

    /// Returns the followers that are not in sync, but have the records for it.
    pub fn candidates(&self, high_watermark: i64) -> impl Iterator<Item = BrokerId> {
        let may_join =
            move |follower: &&Follower| !self.isr.contains(&follower.id) && self.has_enough(follower, high_watermark);
        self.followers.iter().filter(may_join).map(|follower| follower.id)
    }

    /// Returns true if an in-sync follower has never told its position, although this leader has waited since this time.
    pub fn has_missed_a_follower(&self, since: Duration) -> bool {
        self.in_sync().any(|follower| follower.end == UNKNOWN && follower.seen.1 <= since)
    }

    /// Returns true if a follower has all records that may have been acknowledged: those below the high watermark, and
    /// those from before this leader epoch, because a new leader does not know how far they were. It must also have those
    /// from before a replica last left, and none that the leader has deleted.
    fn has_enough(&self, follower: &Follower, high_watermark: i64) -> bool {
        let brings_back = (0..self.log_start).contains(&follower.log_start);
        self.joins_with != UNKNOWN && follower.end >= high_watermark.max(self.joins_with) && !brings_back
    }

    /// Returns true if a follower is in the ISR.
    pub fn is_in_sync(&self, follower: BrokerId) -> bool {
        self.isr.contains(&follower)
    }

    /// Returns true if the controller may have elected a follower without the knowledge of this leader. A follower that
    /// still `fetches` has not been elected. `elects_uncleanly` tells `unclean.leader.election.enable`.
    ///
    /// Only the leader's own requests add replicas to the ISR, and only members of the ISR become eligible. So a leader that
    /// is cut off knows all of its possible successors.
    pub fn may_be_replaced(&self, fetches: impl Fn(BrokerId) -> bool, elects_uncleanly: impl FnOnce() -> bool) -> bool {
        let is_silent = |follower: &Follower| !fetches(follower.id);
        // An operator can hold an unclean election whatever the setting is, once the last member of the ISR is fenced.
        let any_may_lead = || self.isr.len() == 1 || elects_uncleanly();
        self.next_leaders().any(is_silent) || self.followers.iter().any(is_silent) && any_may_lead()
    }

    /// Returns true if this process of a follower has told a later position than `end`.
    pub fn has_passed(&self, (id, epoch): (BrokerId, i64), end: i64) -> bool {
        self.followers.iter().any(|follower| (follower.id, follower.epoch) == (id, epoch) && follower.end > end)
    }

    /// Returns true if a follower lacks records, and has not told its position after `since`.
    pub fn has_waited_for(&self, id: BrokerId, leader_end: i64, since: Duration) -> bool {
        self.followers.iter().any(|follower| follower.id == id && follower.end < leader_end && follower.seen.1 <= since)
    }

    /// Returns true if the ISR may be `chosen` although `all` could be in sync.
    pub(super) fn may_do_without(&self, all: &[BrokerId], chosen: &[BrokerId]) -> bool {
        self.eligible.is_empty() && self.rule.may_evict(all, chosen)
    }

    /// Removes the followers that are stalled or on probation from those that belong in the ISR, unless they are needed.
    /// Returns true if it has removed one.
    fn keep_out(&self, belonging: &mut Vec<&Follower>, leader_end: i64, rules: IsrRules<'_>) -> bool {
        let is_welcome = |follower: &&Follower| match (rules.standing_of)(follower.id) {
            Standing::Healthy => true,
            Standing::Stalled => self.isr.contains(&follower.id) && follower.end >= leader_end,
            Standing::OnProbation | Standing::Slow => self.isr.contains(&follower.id),
        };
        if belonging.iter().all(is_welcome) {
            return false;
        }
        let all: Vec<BrokerId> = belonging.iter().map(|follower| follower.id).chain([self.me]).collect();
        let works = |follower: &&Follower| is_welcome(follower) || (rules.standing_of)(follower.id) < Standing::Stalled;
        let choices: [&dyn Fn(&&Follower) -> bool; 2] = [&is_welcome, &works];
        let is_enough = |stays: &&dyn Fn(&&Follower) -> bool| {
            let chosen = belonging.iter().copied().filter(stays).map(|follower| follower.id);
            self.may_do_without(&all, &chosen.chain([self.me]).collect::<Vec<_>>())
        };
        if let Some(stays) = choices.into_iter().find(is_enough) {
            belonging.retain(stays);
        }
        belonging.len() + 1 < all.len()
    }

    /// Returns true if the leader may ask the controller now.
    fn may_ask(&mut self, now: Duration) -> bool {
        let waited = self.asked_at.map_or(Duration::MAX, |at| now.saturating_sub(at));
        let unanswered = self.asked.take_if(|_| waited > ANSWER_WITHIN);
        for id in unanswered.into_iter().flatten() {
            if !self.isr.contains(&id) && !self.in_doubt.contains(&id) {
                self.in_doubt.push(id);
            }
        }
        self.asked.is_none() && waited > ASK_AGAIN
    }

    /// Returns the change of the in-sync replicas to ask the controller for, if one is due. The set may be the one that
    /// the partition has: then an earlier request has had no answer, and this one settles what became of it. The high
    /// watermark may move afterwards.
    pub fn due_change(
        &mut self,
        leader_end: i64,
        high_watermark: i64,
        now: Duration,
        rules: IsrRules<'_>,
    ) -> Option<IsrChange> {
        self.notice(leader_end, now);
        self.await_followers(high_watermark, now, rules);
        self.is_at_rest = false;
        if !self.may_ask(now) {
            return None;
        }
        let is_late =
            |follower: &Follower| follower.lacks_since.is_some_and(|since| now.saturating_sub(since) > rules.lag_max);
        let belongs = |follower: &&Follower| {
            if self.isr.contains(&follower.id) {
                return !is_late(follower);
            }
            let is_same_process = (rules.active_epoch)(follower.id) == Some(follower.epoch);
            is_same_process && !is_late(follower) && self.has_enough(follower, high_watermark)
        };
        // One that stays in sync may have a new process that has not told its position yet: -1 stands for any.
        let with_epoch = |follower: &Follower| {
            let is_new = self.isr.contains(&follower.id) && (rules.active_epoch)(follower.id) != Some(follower.epoch);
            (follower.id, if is_new { -1 } else { follower.epoch })
        };
        let mut belonging: Vec<&Follower> = self.followers.iter().filter(belongs).collect();
        // A probation ends with time alone.
        let keeps_out = self.keep_out(&mut belonging, leader_end, rules);
        let belonging: Vec<(BrokerId, i64)> = belonging.into_iter().map(with_epoch).collect();
        let is_same = belonging.len() + 1 == self.isr.len()
            && belonging.iter().all(|(id, _)| self.isr.contains(id))
            && self.isr.contains(&self.me);
        if is_same && self.in_doubt.is_empty() {
            let is_awaited = |follower: &Follower| {
                follower.awaited_at.is_some() || (self.isr.contains(&follower.id) && follower.lacks_since.is_some())
            };
            self.is_at_rest = !keeps_out && high_watermark >= leader_end && !self.followers.iter().any(is_awaited);
            return None;
        }
        let me = (self.me, (rules.active_epoch)(self.me).unwrap_or(-1));
        let isr: Vec<(BrokerId, i64)> = std::iter::once(me).chain(belonging).collect();
        (self.asked, self.asked_at) = (Some(isr.iter().map(|(id, _)| *id).collect()), Some(now));
        self.assert_invariants();
        let (partition, leader_epoch, partition_epoch) = (self.id, self.epoch, self.partition_epoch);
        Some(IsrChange { partition, leader_epoch, partition_epoch, isr })
    }

    /// Returns true if [`Self::due_change`] need not be called again until something happens to the partition: until a
    /// record is committed, a follower tells its position, or the metadata change.
    pub const fn is_at_rest(&self) -> bool {
        self.is_at_rest
    }

    /// Notes that the controller has refused the change, and will not make it. Returns the followers that were to join.
    pub fn refused(&mut self) -> Vec<(BrokerId, i64)> {
        let asked = self.asked.take().unwrap_or_default();
        let joining = self.followers.iter().filter(|f| asked.contains(&f.id) && !self.isr.contains(&f.id));
        joining.map(|follower| (follower.id, follower.epoch)).collect()
    }
}
