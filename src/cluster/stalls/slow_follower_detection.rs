//! A leader compares its followers, on one core and for all partitions together.
//!
//! A follower tells its new positions as soon as it has committed the records of a response. So the time from new
//! records to the next acknowledgement measures its network, core and disk, and does not grow with a backlog. A follower is
//! stalled if that time exceeds both the threshold and 3 times what the leader and the other followers have needed lately:
//!
//! ```text
//! leader's write   follower 2   follower 3, so far
//! 1 ms             2 ms         260 ms               3 is stalled
//! 1 ms             150 ms       260 ms               not before 450 ms
//! 1 ms             2 s          2 s                  neither: they are slow alike
//! ```
//!
//! The stall of one follower is no excuse for the next: what it has needed counts only for a follower that has also stalled
//! lately. Then both are slow alike.

use super::isr_rejoin_probation::Probation;
use super::slowest::{COUNTS_FOR_MAX, Slowest};
use super::{Standing, Thresholds, lower_median};
use coreline_formats::ids::BrokerId;
use std::collections::BTreeMap;
use std::time::Duration;

/// A stalled follower takes this many times as long as the other replicas.
const FACTOR: u32 = 3;

/// A follower's process: its broker, and the epoch of its registration. A restart ends a probation.
pub type Process = (BrokerId, i64);

/// The acknowledgements on one connection of a follower. Times are those of the leader's monotonic clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Acknowledgements {
    owed_since: Option<Duration>,
    slowest: Slowest,
}

impl Acknowledgements {
    /// Notes that there are records for the follower.
    pub fn owe(&mut self, now: Duration) {
        self.owed_since.get_or_insert(now);
    }

    /// Notes that the follower's next acknowledgement has arrived.
    pub fn arrived(&mut self, now: Duration) {
        if let Some(since) = self.owed_since.take() {
            self.slowest.record(now.saturating_sub(since), now);
        }
    }

    /// Notes that no partition waits for this connection any more.
    pub fn cancel(&mut self) {
        self.owed_since = None;
    }

    /// Returns since when the follower owes an acknowledgement, if it does.
    pub const fn owed_since(&self) -> Option<Duration> {
        self.owed_since
    }

    fn waited(&self, now: Duration) -> Duration {
        self.owed_since.map_or(Duration::ZERO, |since| now.saturating_sub(since))
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Record {
    epoch: i64,
    is_stalled: bool,
    /// When it was last found stalled.
    stalled_at: Option<Duration>,
    probation: Probation,
}

/// What the leaders of one core hold against their followers.
#[derive(Clone, Debug)]
pub struct FollowerStandings {
    thresholds: Thresholds,
    /// The delays of the leader itself.
    own: Slowest,
    /// Only followers that have stalled are here.
    records: BTreeMap<BrokerId, Record>,
}

impl FollowerStandings {
    /// Creates the state of a core whose followers are all healthy.
    pub fn new(thresholds: Thresholds) -> Self {
        Self { thresholds, own: Slowest::default(), records: BTreeMap::new() }
    }

    /// Notes a delay of the leader: a write, or a timer that fired late. After a pause of its process, acknowledgements
    /// may wait unread in its sockets.
    pub fn leader_took(&mut self, time: Duration, now: Duration) {
        self.own.record(time, now);
    }

    /// Returns true if the connection `of` of a follower is overdue, compared with `all` connections of this core.
    pub fn is_overdue(
        &self,
        (follower, of): (BrokerId, Acknowledgements),
        all: impl Iterator<Item = (BrokerId, Acknowledgements)>,
        now: Duration,
    ) -> bool {
        if of.waited(now) < self.thresholds.slow() {
            return false;
        }
        let (mut others, is_relapse) = (BTreeMap::<BrokerId, Duration>::new(), self.has_just_recovered(follower, now));
        for (other, connection) in all.filter(|(other, _)| *other != follower) {
            let slowest = others.entry(other).or_default();
            *slowest = connection.waited(now).max(*slowest);
            if is_relapse || !self.has_just_recovered(other, now) {
                *slowest = connection.slowest.get(now).max(*slowest);
            }
        }
        of.waited(now) > lower_median(others.into_values().collect()).max(self.own.get(now)) * FACTOR
    }

    /// Returns true if a follower is no longer stalled, but its last stall is still among its measurements.
    fn has_just_recovered(&self, follower: BrokerId, now: Duration) -> bool {
        let stalled_at = self.records.get(&follower).filter(|record| !record.is_stalled).and_then(|it| it.stalled_at);
        stalled_at.is_some_and(|at| now < at + COUNTS_FOR_MAX)
    }

    /// Replaces the set of stalled followers. Returns those that were not stalled before.
    pub fn set_stalled(&mut self, stalled: &[Process], now: Duration) -> Vec<BrokerId> {
        let was_stalled = |(id, _): &&Process| self.records.get(id).is_some_and(|record| record.is_stalled);
        let mut new: Vec<BrokerId> = stalled.iter().filter(|process| !was_stalled(process)).map(|p| p.0).collect();
        new.dedup();
        self.records.values_mut().for_each(|record| record.is_stalled = false);
        for process in stalled {
            let record = self.begin_probation(*process, now);
            (record.is_stalled, record.stalled_at) = (true, Some(now));
        }
        new
    }

    /// Notes that the active controller keeps a follower out of the ISR.
    pub fn refused_by_controller(&mut self, process: Process, now: Duration) {
        self.begin_probation(process, now).probation.removed(now);
    }

    /// Notes that a stalled follower is being removed from an ISR.
    pub fn removed(&mut self, follower: BrokerId, now: Duration) {
        self.records.entry(follower).and_modify(|record| record.probation.removed(now));
    }

    /// Returns true if a follower on probation has been out for as long as it may be. It then joins wherever it has all
    /// records. Producers still do not wait for it to get them, because it may be slow for good.
    pub fn has_served(&self, follower: BrokerId, now: Duration) -> bool {
        self.records.get(&follower).is_some_and(|record| record.probation.is_served(now))
    }

    /// Returns true if nothing keeps a follower that has all records out of the ISR.
    pub fn may_return(&self, process: Process, now: Duration) -> bool {
        match self.of(process, now) {
            Standing::Healthy => true,
            Standing::OnProbation => self.has_served(process.0, now),
            Standing::Slow | Standing::Stalled => false,
        }
    }

    fn begin_probation(&mut self, (id, epoch): Process, now: Duration) -> &mut Record {
        let record = self.records.entry(id).or_default();
        if record.epoch != epoch {
            *record = Record { epoch, ..Record::default() };
        }
        record.probation.stalled(now);
        record
    }

    /// Returns the standing of a follower.
    pub fn of(&self, (id, epoch): Process, now: Duration) -> Standing {
        match self.records.get(&id).filter(|record| record.epoch == epoch) {
            Some(record) if record.is_stalled => Standing::Stalled,
            Some(record) if record.probation.lasts(now) => Standing::OnProbation,
            _ => Standing::Healthy,
        }
    }

    /// Returns the followers that are stalled.
    pub fn stalled(&self) -> impl Iterator<Item = BrokerId> {
        self.records.iter().filter(|(_, record)| record.is_stalled).map(|(id, _)| *id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stalls::{DEFAULT, ms};

    const NOW: Duration = ms(4_000);

    fn owing(for_ms: u64) -> Acknowledgements {
        Acknowledgements { owed_since: Some(NOW - ms(for_ms)), ..Acknowledgements::default() }
    }

    fn answered_after(took_ms: u64) -> Acknowledgements {
        let mut connection = owing(took_ms);
        connection.arrived(NOW);
        connection
    }

    #[test]
    fn a_follower_is_judged_against_the_other_replicas() {
        // The leader's slowest write, the other followers, how long the follower has owed, and whether it is overdue.
        let cases = [
            (1, vec![answered_after(2)], 249, false),
            (1, vec![answered_after(2)], 260, true),
            (1, vec![answered_after(150)], 450, false),
            (1, vec![answered_after(150)], 460, true),
            (150, vec![answered_after(2)], 450, false),
            (1, vec![owing(2000)], 2000, false),
            (1, vec![owing(2000), answered_after(2)], 2000, true),
            (1, vec![owing(2000), owing(2000), answered_after(2)], 2000, false),
        ];
        for (own, others, owed, expected) in cases {
            let mut standings = FollowerStandings::new(DEFAULT);
            standings.leader_took(ms(own), NOW);
            let judged = (BrokerId(1), owing(owed));
            let all = (2..).map(BrokerId).zip(others.iter().copied()).chain([judged]);
            assert_eq!(standings.is_overdue(judged, all, NOW), expected, "{own} ms, {others:?}, {owed} ms");
        }
    }

    #[test]
    fn the_stall_of_one_follower_excuses_the_other_only_if_both_have_stalled() {
        let (judged, other) = ((BrokerId(1), owing(300)), (BrokerId(2), answered_after(3000)));
        for (stalled, expected) in [(&[][..], false), (&[2], true), (&[1, 2], false)] {
            let mut standings = FollowerStandings::new(DEFAULT);
            standings.set_stalled(&stalled.iter().map(|id| (BrokerId(*id), 7)).collect::<Vec<_>>(), ms(3000));
            standings.set_stalled(&[], ms(3050));
            assert_eq!(standings.is_overdue(judged, [judged, other].into_iter(), NOW), expected, "{stalled:?}");
        }
    }

    #[test]
    fn a_probation_follows_a_stall_and_ends_with_the_process() {
        let (mut standings, process) = (FollowerStandings::new(DEFAULT), (BrokerId(3), 7));
        assert_eq!(standings.set_stalled(&[process, process], ms(0)), [BrokerId(3)]);
        assert_eq!(standings.set_stalled(&[process], ms(1000)), []);
        assert_eq!(standings.of(process, ms(1000)), Standing::Stalled);
        standings.set_stalled(&[], ms(1050));
        assert_eq!(standings.of(process, ms(5999)), Standing::OnProbation);
        assert_eq!(standings.of((BrokerId(3), 8), ms(5999)), Standing::Healthy);
        assert_eq!(standings.of(process, ms(6000)), Standing::Healthy);
    }
}
