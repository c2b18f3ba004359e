//! Decides where the high watermark of a partition with several replicas stands.
//!
//! It is the least end over the in-sync replicas, and over those that the leader has asked the controller to add: the
//! controller may have added one before the leader knows. A replica that the leader wants to remove counts until the
//! controller has removed it, because it may be elected until then. While the in-sync replicas are not
//! [enough](crate::controller::InSyncRule), the high watermark stands still: so replicas that have left keep everything below it, and may
//! lead (KIP-966).
//!
//! The high watermark of a leader that is alone in sync is the end of its log. While producers write all the time, no
//! follower would ever reach it and get in sync. So it waits now and then for one that keeps up, as in Kafka.

use super::{IsrRules, Leading, UNKNOWN};
use crate::stalls::Standing;
use std::time::Duration;

/// A follower that has told nothing for this time may have ended: the high watermark does not begin to wait for it.
const HEARD_WITHIN: Duration = Duration::from_millis(500);

impl Leading {
    /// Returns the high watermark, or `None` if it must stand still. `end` is the end of what the leader has committed.
    pub fn high_watermark(&self, end: i64) -> Option<i64> {
        if !self.may_commit {
            return None;
        }
        let ends = self.in_sync().map(|follower| follower.end);
        let awaited = self.followers.iter().filter_map(|follower| Some(follower.end.max(follower.awaited_at?)));
        Some(ends.chain(awaited).fold(end, i64::min)).filter(|end| *end != UNKNOWN)
    }

    /// Lets the high watermark wait for followers that keep up with the leader, but never reach it. Ends the waits that
    /// an earlier call has begun: their followers are in sync by now, or may have ended.
    pub(super) fn await_followers(&mut self, high_watermark: i64, now: Duration, rules: IsrRules<'_>) {
        for at in 0..self.followers.len() {
            let follower = &self.followers[at];
            let is_needed = || !self.may_do_without(&[&self.isr[..], &[follower.id]].concat(), &self.isr);
            let begins = follower.awaited_at.is_none()
                && follower.end < high_watermark
                && follower.keeps_up
                && now.saturating_sub(follower.seen.1) < HEARD_WITHIN
                && !self.isr.contains(&follower.id)
                && (rules.active_epoch)(follower.id) == Some(follower.epoch)
                && ((rules.standing_of)(follower.id) == Standing::Healthy || is_needed());
            self.followers[at].awaited_at = begins.then_some(high_watermark);
        }
    }
}
