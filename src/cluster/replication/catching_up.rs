//! The partitions in which a follower is far behind one core of a leader. They have a connection of their own, so that
//! producers of the others do not wait for old records.
//!
//! The follower decides how much it takes: a few partitions at a time, the most urgent ones first. Beside light clients,
//! it rests after each answer for as long as that has taken, so that they have half of the time to themselves.
//! It does not rest while producers wait for it, nor while the logs of the leader grow by more than half of what it
//! takes in: otherwise it would never be done.

use super::following::LogEnd;
use coreline_formats::ids::PartitionId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The largest number of partitions that the leader is asked for at a time.
const ASKED_MAX: usize = 16;
/// How many of these may be throttled by the leader. Their answers may take days, and others must not wait for that.
const HELD_MAX: usize = ASKED_MAX / 2;
/// The longest rest. A slow answer may have other reasons than clients.
const REST_MAX: Duration = Duration::from_millis(500);
/// What `replica.fetch.max.bytes` counts as if it is less.
const PART_BYTES_MIN: u64 = 1 << 10;
/// How far ahead of the leader's growth the follower counts as, at most: growth may begin later.
const LEAD_MAX: i64 = 64 << 20;
/// How far behind it counts as, at most: sizes may be estimates.
const ARREARS_MAX: i64 = 1 << 30;

/// Why a partition is fetched before others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// The replica is in sync, so producers with `acks=all` wait for it.
    InSync,
    /// Coordinators and other services keep their state in the topic.
    Internal,
    /// Nothing.
    Other,
    /// The balancer is moving the replica here, at the rate that the latency of producers allows.
    Paced,
}

/// Returns how many bytes of a partition a follower may lack before it needs the connection for those that are far
/// behind. `part` is `replica.fetch.max.bytes`: what an answer has of one partition.
pub fn lag_bytes_max(part: u64) -> u64 {
    part.max(PART_BYTES_MIN).saturating_mul(8)
}

/// Returns true if a follower that is far behind in a partition, or was before the last answer, still is. The limit is
/// less than [`lag_bytes_max`], so that a busy partition does not go back and forth. Throttled partitions count as far
/// behind until nothing is left, because nobody limits what the other connection brings.
pub fn is_behind(lag_bytes: u64, part: u64, is_throttled: bool) -> bool {
    lag_bytes > if is_throttled { 0 } else { part.max(PART_BYTES_MIN) }
}

/// A partition in which a follower is far behind.
#[derive(Clone, Copy, Debug)]
pub struct Behind {
    /// The follower's position.
    pub end: LogEnd,
    /// Why it is fetched before others.
    pub urgency: Urgency,
    /// The follower limits the bytes that it takes in for it.
    pub is_throttled: bool,
    /// The leader limits the bytes that it sends for it, and waits before it answers.
    pub is_throttled_by_leader: bool,
    /// How many bytes the follower lacks. The largest number if that is not known yet.
    pub lag_bytes: u64,
}

/// The order of turns: partitions that the leader throttles come last, and urgent ones before others.
type Turn = (bool, Urgency, PartitionId);

impl Behind {
    fn turn(&self, id: PartitionId) -> Turn {
        (self.is_throttled_by_leader, self.urgency, id)
    }
}

/// See the [module](self).
#[derive(Debug, Default)]
pub struct CatchingUp {
    partitions: BTreeMap<PartitionId, Behind>,
    /// Those that wait for their turn. Each partition is in one of the three sets.
    waiting: BTreeSet<Turn>,
    /// Those that wait for their turn, and are throttled.
    throttled: BTreeSet<Turn>,
    /// Those that the leader is asked for.
    asked: BTreeSet<Turn>,
    /// By how many bytes the follower is ahead of twice the growth of the leader's logs.
    lead: i64,
    /// There was an answer since the last rest that has made work, not only waited for the leader's throttle.
    has_worked: bool,
    /// See [`Self::take_bytes`].
    bytes: u64,
}

impl CatchingUp {
    /// Returns true if there are no partitions.
    pub fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Returns true if producers wait for this follower.
    pub fn is_in_sync(&self) -> bool {
        // No leader throttles these, so they come first.
        let first = |set: &BTreeSet<Turn>| set.first().map(|(_, urgency, _)| *urgency);
        [&self.waiting, &self.asked].into_iter().any(|set| first(set) == Some(Urgency::InSync))
    }

    /// Returns true if the balancer's rate applies: it moves all these partitions, and the follower outruns their growth.
    pub fn is_paced(&self) -> bool {
        let is_paced = |(_, urgency, _): &Turn| *urgency == Urgency::Paced;
        let are_paced = |set: &BTreeSet<Turn>| set.iter().all(is_paced);
        self.lead >= 0 && [&self.asked, &self.waiting, &self.throttled].into_iter().all(are_paced)
    }

    /// Returns true if a throttle or the balancer's rate applies to a partition that the leader is asked for.
    pub fn is_limited(&self) -> bool {
        self.is_paced() || self.asked.iter().any(|(is_held, _, id)| *is_held || self.partitions[id].is_throttled)
    }

    /// Returns the bytes that have arrived since the last call.
    pub fn take_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.bytes)
    }

    /// Adds a partition, or notes its position after an answer. It waits for its next turn.
    pub fn put(&mut self, id: PartitionId, behind: Behind) {
        self.remove(id);
        self.partitions.insert(id, behind);
        let turns = if behind.is_throttled { &mut self.throttled } else { &mut self.waiting };
        turns.insert(behind.turn(id));
    }

    /// Removes a partition.
    pub fn remove(&mut self, id: PartitionId) {
        if let Some(behind) = self.partitions.remove(&id) {
            for turns in [&mut self.waiting, &mut self.throttled, &mut self.asked] {
                turns.remove(&behind.turn(id));
            }
        }
    }

    /// Notes that an answer had `taken` bytes of a partition, and that `lag_bytes` are left. Call this before the
    /// partition is put back or removed.
    pub fn answered(&mut self, id: PartitionId, taken: u64, lag_bytes: u64) {
        let Some(before) = self.partitions.get(&id) else { return };
        self.bytes = self.bytes.saturating_add(taken);
        self.has_worked |= taken > 0 && !before.is_throttled_by_leader;
        let bytes = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
        let grown = bytes(lag_bytes.saturating_add(taken).saturating_sub(before.lag_bytes));
        let lead = self.lead.saturating_add(bytes(taken)).saturating_sub(grown.saturating_mul(2));
        self.lead = lead.clamp(-ARREARS_MAX, LEAD_MAX);
    }

    /// Returns a partition to ask the leader for, with its position. `None` if it is asked for enough.
    /// `with_throttled`: the throttle has room.
    pub fn next_turn(&mut self, with_throttled: bool) -> Option<(PartitionId, LogEnd)> {
        if self.asked.len() >= ASKED_MAX {
            return None;
        }
        let throttled = self.throttled.first().filter(|_| with_throttled);
        let turn = self.waiting.first().into_iter().chain(throttled).min().copied()?;
        let (is_held, _, id) = turn;
        if is_held && self.asked.iter().filter(|(is_held, ..)| *is_held).count() >= HELD_MAX {
            return None;
        }
        self.waiting.remove(&turn);
        self.throttled.remove(&turn);
        self.asked.insert(turn);
        Some((id, self.partitions[&id].end))
    }

    /// Ends the turns of throttled partitions, because the throttle has no room any more. Returns the partitions.
    pub fn hold_back(&mut self) -> Vec<PartitionId> {
        let is_throttled = |(.., id): &Turn| self.partitions[id].is_throttled;
        let held: Vec<Turn> = self.asked.iter().copied().filter(is_throttled).collect();
        for turn in &held {
            self.asked.remove(turn);
            self.throttled.insert(*turn);
        }
        held.into_iter().map(|(.., id)| id).collect()
    }

    /// Returns how long to rest after an answer that has taken this long, if the follower catches up with this number
    /// of leaders at the same time.
    pub fn rest_after(&mut self, took: Duration, leaders: u32) -> Duration {
        let has_worked = std::mem::take(&mut self.has_worked);
        let may_rest = has_worked && self.lead >= 0 && !self.is_in_sync();
        if may_rest { took.saturating_mul(leaders).min(REST_MAX) } else { Duration::ZERO }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::{LeaderEpoch, PartitionIndex};
    use proptest::prelude::*;

    fn partition(index: usize) -> PartitionId {
        let index = PartitionIndex(i32::try_from(index).expect("small"));
        PartitionId { index, ..PartitionId::default() }
    }

    fn log_end(end: i64) -> LogEnd {
        LogEnd { leader_epoch: LeaderEpoch(1), end, last_epoch: LeaderEpoch(0) }
    }

    fn behind(end: i64, urgency: Urgency, lag_bytes: u64) -> Behind {
        let end = log_end(end);
        Behind { end, urgency, is_throttled: false, is_throttled_by_leader: false, lag_bytes }
    }

    fn turns(catching_up: &mut CatchingUp, with_throttled: bool) -> Vec<i32> {
        std::iter::from_fn(|| catching_up.next_turn(with_throttled)).map(|(id, _)| id.index.0).collect()
    }

    #[test]
    fn few_partitions_are_fetched_at_a_time_and_the_urgent_ones_first() {
        let mut all = CatchingUp::default();
        (0..100).for_each(|index| all.put(partition(index), behind(7, Urgency::Other, 1)));
        assert_eq!(turns(&mut all, false), (0..16).collect::<Vec<_>>());
        all.put(partition(70), behind(7, Urgency::Internal, 1));
        all.put(partition(80), behind(7, Urgency::InSync, 1));
        assert_eq!(turns(&mut all, false), [0; 0], "enough are asked for");
        // Three are answered: two are done, and one goes on.
        all.remove(partition(3));
        all.put(partition(5), behind(9, Urgency::Other, 1));
        all.remove(partition(4));
        assert_eq!(all.next_turn(false), Some((partition(80), log_end(7))));
        assert_eq!(turns(&mut all, false), [70, 5]);
    }

    #[test]
    fn throttled_partitions_wait_for_room() {
        let mut all = CatchingUp::default();
        for (index, urgency) in [(0, Urgency::Internal), (1, Urgency::Other), (2, Urgency::Other)] {
            all.put(partition(index), Behind { is_throttled: index < 2, ..behind(0, urgency, 1) });
        }
        assert_eq!((turns(&mut all, false), all.is_limited()), (vec![2], false));
        assert_eq!((turns(&mut all, true), all.is_limited()), (vec![0, 1], true));
        assert_eq!(all.hold_back(), [partition(0), partition(1)]);
        assert_eq!((turns(&mut all, false), turns(&mut all, true)), (vec![], vec![0, 1]));
        assert!(is_behind(1, 1 << 20, true) && !is_behind(0, 1 << 20, true), "all of it is throttled");
    }

    #[test]
    fn partitions_that_the_leader_throttles_leave_turns_to_others() {
        let mut all = CatchingUp::default();
        let held = Behind { is_throttled_by_leader: true, ..behind(0, Urgency::Internal, 1) };
        (0..20).for_each(|index| all.put(partition(index), held));
        assert_eq!(turns(&mut all, false), (0..8).collect::<Vec<_>>());
        (20..30).for_each(|index| all.put(partition(index), behind(0, Urgency::Other, 1)));
        assert_eq!(turns(&mut all, false), (20..28).collect::<Vec<_>>());
        (0..4).for_each(|index| all.remove(partition(index)));
        assert_eq!(turns(&mut all, false), [28, 29, 8, 9]);
    }

    #[test]
    fn the_pace_of_the_balancer_holds_up_neither_other_partitions_nor_one_that_grows_faster() {
        let mut all = CatchingUp::default();
        all.put(partition(0), behind(0, Urgency::Paced, 10_000));
        all.put(partition(1), behind(0, Urgency::Other, 10_000));
        assert_eq!((all.is_paced(), turns(&mut all, false)), (false, vec![1, 0]));
        all.remove(partition(1));
        assert!(all.is_paced());
        all.answered(partition(0), 1000, 10_000);
        assert_eq!((all.is_paced(), all.take_bytes(), all.take_bytes()), (false, 1000, 0));
    }

    #[test]
    fn a_busy_partition_does_not_go_back_and_forth() {
        for part in [0, 1, 1000, 1 << 20, u64::from(u32::MAX)] {
            let (most, lag) = (lag_bytes_max(part), lag_bytes_max(part) / 4);
            let is_behind = |lag_bytes| is_behind(lag_bytes, part, false);
            assert!(is_behind(most + 1) && is_behind(lag) && !is_behind(lag / 4), "{part}");
        }
        assert_eq!(lag_bytes_max(1 << 20), 8 << 20);
    }

    #[test]
    fn it_rests_as_long_as_it_works_unless_somebody_waits() {
        let ms = Duration::from_millis;
        let mut all = CatchingUp::default();
        let first = behind(0, Urgency::Other, 10_000);
        all.put(partition(0), first);
        assert_eq!(all.rest_after(ms(5), 1), ms(0), "the answer was empty");
        let rest = |all: &mut CatchingUp, took, leaders| {
            all.answered(partition(0), 100, 9_900);
            all.rest_after(took, leaders)
        };
        assert_eq!([1, 3].map(|leaders| rest(&mut all, ms(5), leaders)), [ms(5), ms(15)]);
        assert_eq!(rest(&mut all, ms(9000), 1), REST_MAX);
        all.put(partition(1), behind(0, Urgency::InSync, 1000));
        for when in ["it waits for its turn", "it is asked for"] {
            assert_eq!(rest(&mut all, ms(5), 1), ms(0), "{when}");
            turns(&mut all, true);
        }
        all.remove(partition(1));
        // The log has grown by 1000 bytes while 1000 were taken.
        all.answered(partition(0), 1000, 10_000);
        assert_eq!(all.rest_after(ms(5), 1), ms(0));
        all.answered(partition(0), 1000, 9_000);
        assert_eq!(all.rest_after(ms(5), 1), ms(5));
        all.put(partition(0), Behind { is_throttled_by_leader: true, ..first });
        assert_eq!(rest(&mut all, ms(5), 1), ms(0), "the leader has waited");
    }

    /// Catches up in `partitions` that producers write to with this share of the bytes that the follower can take in.
    /// Returns how often it has rested, and the number of answers; `None` if it does not get done.
    fn catch_up(partitions: usize, load: f64) -> Option<(usize, usize)> {
        const PART: u64 = 1000;
        let took = Duration::from_millis(1);
        let mut all = CatchingUp::default();
        let mut lags = vec![50.0 * PART as f64; partitions];
        for (index, lag) in lags.iter().enumerate() {
            all.put(partition(index), behind(0, Urgency::Other, *lag as u64));
        }
        let mut rests = 0;
        for answers in 0..100_000 {
            if all.is_empty() {
                return Some((rests, answers));
            }
            while all.next_turn(true).is_some() {}
            let (.., id) = *all.asked.first().expect("some are left");
            let lag = &mut lags[usize::try_from(id.index.0).expect("not negative")];
            let taken = (*lag).min(PART as f64);
            *lag -= taken;
            let (taken, left) = (taken as u64, *lag as u64);
            all.answered(id, taken, left);
            match is_behind(left, PART, false) {
                true => all.put(id, behind(0, Urgency::Other, left)),
                false => all.remove(id),
            }
            let rest = all.rest_after(took, 1);
            rests += usize::from(!rest.is_zero());
            // Those that are done are followed by the other connection, for which the rest of the capacity is enough.
            let grown = load * PART as f64 * (took + rest).as_secs_f64() / took.as_secs_f64() / partitions as f64;
            lags.iter_mut().for_each(|lag| *lag += grown);
        }
        None
    }

    #[test]
    fn it_gets_done_whatever_producers_write() {
        for partitions in [1, 5, 100] {
            let (rests, answers) = catch_up(partitions, 0.0).expect("nobody writes");
            assert_eq!(rests, answers, "{partitions} partitions: it rests after each answer");
            let (rests, answers) = catch_up(partitions, 0.1).expect("few write");
            assert!(rests * 2 > answers, "{partitions} partitions: {rests} rests after {answers} answers");
            for load in [0.3, 0.6, 0.8] {
                assert!(catch_up(partitions, load).is_some(), "{partitions} partitions, a load of {load}");
            }
        }
    }

    proptest! {
        #[test]
        fn each_partition_gets_its_turn(steps in prop::collection::vec((0..40_usize, 0..8), 0..200)) {
            let mut all = CatchingUp::default();
            for (index, what) in steps {
                let id = partition(index);
                match what {
                    0 => all.put(id, behind(0, Urgency::Other, 1)),
                    1 => all.put(id, behind(0, Urgency::Internal, 1)),
                    2 => all.put(id, Behind { is_throttled: true, ..behind(0, Urgency::Other, 1) }),
                    3 => all.remove(id),
                    4 => all.put(id, Behind { is_throttled_by_leader: true, ..behind(0, Urgency::Other, 1) }),
                    5 => assert!(all.hold_back().into_iter().all(|id| all.partitions[&id].is_throttled)),
                    _ => {
                        all.next_turn(what == 6);
                    }
                }
                let CatchingUp { partitions, waiting, throttled, asked, .. } = &all;
                prop_assert!(asked.len() <= ASKED_MAX);
                prop_assert_eq!(waiting.len() + throttled.len() + asked.len(), partitions.len());
                let mut turns = waiting.iter().chain(throttled).chain(asked);
                prop_assert!(turns.all(|turn| partitions[&turn.2].turn(turn.2) == *turn));
            }
            while !all.is_empty() {
                while all.next_turn(true).is_some() {}
                let (.., id) = *all.asked.first().expect("somebody has a turn");
                all.remove(id);
            }
        }
    }
}
