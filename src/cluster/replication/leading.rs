//! One partition as its leader sees it: how far the followers are. Who of them is in sync is decided in `leading/isr.rs`.
//!
//! A client that deletes records waits for the replicas that may lead next, because these could bring them back: those
//! in sync, and eligible ones. Unlike in Kafka, the latter count while their brokers are down, too: they may lead as soon
//! as they are back, and a leader that is cut off would not even know. Any other replica gets in sync only once it has
//! deleted them, too.
//!
//! An answer of the controller may be lost, and the change be made all the same, even later. So the replicas that the
//! leader has asked for count until the partition's metadata change. They do with the next request that the controller
//! accepts, because it raises the partition epoch, and refuses all requests with an older one.

mod high_watermark;
mod isr;
pub mod lag_metrics;

use crate::controller::{BrokerList, InSyncRule, PartitionImage};
use coreline_formats::ids::{BrokerId, LeaderEpoch, PartitionId};
use std::time::Duration;

pub use isr::IsrRules;

/// An end that is not known yet: of a follower without a position, or of a log that is not loaded.
const UNKNOWN: i64 = -1;

/// How far one follower is.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Follower {
    id: BrokerId,
    /// The epoch of the registration under which it follows; -1 before its first position.
    epoch: i64,
    /// The end of what it has committed.
    end: i64,
    /// Its log start offset.
    log_start: i64,
    /// Since when it lacks a record that the leader has committed; `None` if it lacks none.
    lacks_since: Option<Duration>,
    /// The leader's end when the follower last told its position, and when that was.
    seen: (i64, Duration),
    /// It has everything that was there when it told its position before that.
    keeps_up: bool,
    /// The high watermark when it began to wait for this follower to get in sync, if it does.
    awaited_at: Option<i64>,
}

impl Follower {
    fn new(id: BrokerId, now: Duration) -> Self {
        let (lacks_since, seen) = (Some(now), (i64::MAX, now));
        Self { id, epoch: -1, end: UNKNOWN, log_start: UNKNOWN, lacks_since, seen, keeps_up: false, awaited_at: None }
    }
}

/// See the [module](self). Times are those of the leader's monotonic clock.
///
/// Invariants: `followers` are the replicas other than `me`; `isr` and `eligible` hold only replicas; `asked` contains `me`.
#[derive(Clone, Debug)]
pub struct Leading {
    id: PartitionId,
    pub(crate) me: BrokerId,
    /// The leader epoch.
    epoch: LeaderEpoch,
    /// What a replica must have to join: the end of the log when the epoch began, or when a replica last left the ISR. -1
    /// until the leader looks at its log.
    joins_with: i64,
    /// The leader's log start offset.
    log_start: i64,
    partition_epoch: i32,
    pub(crate) isr: BrokerList,
    /// Which in-sync replicas are enough.
    rule: InSyncRule,
    /// Records may be committed: `isr` is enough, and no other replica is eligible.
    may_commit: bool,
    /// The replicas outside of the ISR that may lead: they must keep all that is acknowledged.
    eligible: BrokerList,
    /// The in-sync replicas that the leader has asked for, until it knows what became of that.
    asked: Option<Vec<BrokerId>>,
    /// When it last asked for a change of the partition as it is.
    asked_at: Option<Duration>,
    /// Replicas that it has asked for without an answer: the controller may have added them, or may do so later.
    in_doubt: Vec<BrokerId>,
    followers: Vec<Follower>,
    /// The last look has found nothing to do, and time alone changes nothing.
    is_at_rest: bool,
}

impl Leading {
    /// Creates the state of a partition whose leader epoch has just begun. `end` is the end of the leader's log, or -1
    /// if the log is not loaded.
    pub fn new(id: PartitionId, partition: &PartitionImage, rule: InSyncRule, end: i64, now: Duration) -> Self {
        let mut leading = Self {
            id,
            me: partition.leader,
            epoch: partition.leader_epoch,
            joins_with: end,
            log_start: UNKNOWN,
            partition_epoch: partition.partition_epoch,
            isr: BrokerList::default(),
            rule: rule.clone(),
            may_commit: false,
            eligible: BrokerList::default(),
            asked: None,
            asked_at: None,
            in_doubt: Vec::new(),
            followers: Vec::new(),
            is_at_rest: false,
        };
        leading.update(partition, rule, now);
        leading
    }

    /// Returns the leader epoch.
    pub const fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Takes over newer metadata of the same leader epoch, and the rule that follows from them.
    pub fn update(&mut self, partition: &PartitionImage, rule: InSyncRule, now: Duration) {
        assert_eq!((partition.leader, partition.leader_epoch), (self.me, self.epoch), "an epoch has one leader");
        if partition.partition_epoch != self.partition_epoch {
            // The controller has made the changes that this leader has asked for, or will refuse them.
            (self.asked, self.asked_at) = (None, None);
            self.in_doubt.clear();
            self.partition_epoch = partition.partition_epoch;
        }
        if self.isr.iter().any(|id| !partition.isr.contains(id)) {
            // While the high watermark stands still, one that has left has enough for it. It would join at once, and leave
            // again, for example because its disk is full.
            self.joins_with = UNKNOWN;
        }
        self.isr.clone_from(&partition.isr);
        (self.may_commit, self.rule) = (rule.refusal(partition).is_none(), rule);
        self.eligible.clone_from(&partition.eligible);
        self.followers.retain(|follower| partition.is_on(follower.id));
        self.followers.iter_mut().for_each(|follower| follower.awaited_at = None);
        for id in partition.replicas.iter().filter(|id| **id != self.me) {
            if !self.followers.iter().any(|follower| follower.id == *id) {
                self.followers.push(Follower::new(*id, now));
            }
        }
        self.assert_invariants();
    }

    fn assert_invariants(&self) {
        let is_follower = |id: &BrokerId| self.followers.iter().any(|follower| follower.id == *id);
        // The high watermark waits only for known followers, and any of these replicas may be elected.
        let mut candidates = self.isr.iter().chain(&self.eligible);
        assert!(candidates.all(|id| *id == self.me || is_follower(id)), "a candidate has no replica: {self:?}");
        assert!(!is_follower(&self.me), "the leader follows itself: {self:?}");
        assert!(
            self.asked.as_ref().is_none_or(|asked| asked.contains(&self.me)),
            "the leader leaves the ISR: {self:?}"
        );
    }

    /// Notes the position of a follower. `leader_end` is the end of what the leader has committed. Returns false if the
    /// broker has no replica.
    pub fn followed(&mut self, (id, epoch): (BrokerId, i64), end: i64, leader_end: i64, now: Duration) -> bool {
        self.know_end(leader_end);
        let Some(follower) = self.followers.iter_mut().find(|follower| follower.id == id) else { return false };
        if epoch < follower.epoch {
            // An earlier process has told it, perhaps of a disk that is gone.
            return true;
        }
        let ((end_then, then), since) = (follower.seen, follower.lacks_since.unwrap_or(now));
        // While producers go on, no follower ever has everything. One that has what was there when it last told its
        // position has lacked nothing until then.
        follower.keeps_up = end >= end_then;
        let since = if follower.keeps_up { since.max(then) } else { since };
        follower.lacks_since = (end < leader_end).then_some(since);
        (follower.epoch, follower.end, follower.seen) = (epoch, end, (leader_end, now));
        true
    }

    /// Notes the log start offset of a follower that has just told its position.
    pub fn begins_at(&mut self, (id, epoch): (BrokerId, i64), log_start: i64) {
        let follower = self.followers.iter_mut().find(|follower| follower.id == id && follower.epoch == epoch);
        follower.into_iter().for_each(|follower| follower.log_start = log_start);
    }

    /// Notes the log start offset of the leader.
    pub fn leads_from(&mut self, log_start: i64) {
        self.log_start = log_start;
    }

    /// Notes what a replica must have to join, unless that is known.
    fn know_end(&mut self, leader_end: i64) {
        if self.joins_with == UNKNOWN {
            self.joins_with = leader_end;
        }
    }

    /// Returns the followers that are in sync, or may be by now.
    fn in_sync(&self) -> impl Iterator<Item = &Follower> {
        let ids = || self.isr.iter().chain(&self.in_doubt).chain(self.asked.iter().flatten());
        self.followers.iter().filter(move |follower| ids().any(|id| *id == follower.id))
    }

    /// Returns the followers that may lead next: they have all that was acknowledged.
    fn next_leaders(&self) -> impl Iterator<Item = &Follower> {
        let eligible = self.followers.iter().filter(|follower| self.eligible.contains(&follower.id));
        self.in_sync().chain(eligible)
    }

    /// Returns true if a follower has committed all records below `end`.
    pub fn has_reached(&self, id: BrokerId, end: i64) -> bool {
        self.followers.iter().any(|follower| follower.id == id && follower.end >= end)
    }

    /// Returns true if a follower may lead next.
    pub fn may_lead(&self, id: BrokerId) -> bool {
        self.next_leaders().any(|follower| follower.id == id)
    }

    /// Returns the offset before which all followers that may lead next have deleted the records.
    pub fn low_watermark(&self) -> i64 {
        self.next_leaders().map(|follower| follower.log_start).min().unwrap_or(i64::MAX)
    }

    /// Returns the offset from which on all in-sync followers have the records; `i64::MAX` while that is not known. It may
    /// be after the leader's log start: the last leader may have ended before it had told all of a deletion.
    pub fn followers_begin(&self) -> i64 {
        let begins = self.in_sync().map(|follower| if follower.log_start < 0 { i64::MAX } else { follower.log_start });
        begins.max().unwrap_or(i64::MAX)
    }

    /// Notes that time passes: a follower that lacks a record is behind from now on.
    fn notice(&mut self, leader_end: i64, now: Duration) {
        self.know_end(leader_end);
        for follower in &mut self.followers {
            if follower.end < leader_end && follower.lacks_since.is_none() {
                follower.lacks_since = Some(now);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::RackSettings;
    use crate::controller::elections::ElectionSettings;
    use crate::stalls::Standing;

    const LAG_MAX: Duration = Duration::from_secs(1);
    const LEADER: BrokerId = BrokerId(1);

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// The epoch of the current registration of each broker: ten times its id.
    fn epoch_of(id: BrokerId) -> Option<i64> {
        Some(i64::from(id.0) * 10)
    }

    fn rules() -> IsrRules<'static> {
        IsrRules { lag_max: LAG_MAX, active_epoch: &epoch_of, standing_of: &|_| Standing::Healthy }
    }

    /// The ISR, `min.insync.replicas`, the standings and ends of followers 2 and 3, and the ISR that is asked for.
    type Stall = (&'static [i32], usize, [(Standing, i64); 2], Option<&'static [i32]>);

    #[test]
    fn a_stalled_follower_stays_out_only_while_enough_others_are_in_sync() {
        use Standing::{Healthy, OnProbation, Stalled};
        let cases: [Stall; 11] = [
            (&[1, 2, 3], 2, [(Healthy, 9), (Stalled, 5)], Some(&[1, 2])),
            (&[1, 2, 3], 2, [(Healthy, 9), (Stalled, 9)], None),
            (&[1, 2, 3], 2, [(Healthy, 9), (OnProbation, 5)], None),
            (&[1, 2, 3], 3, [(Healthy, 9), (Stalled, 5)], None),
            (&[1, 2, 3], 1, [(Stalled, 5), (Stalled, 5)], None),
            (&[1, 3], 1, [(Healthy, 1), (Stalled, 5)], None),
            (&[1, 3], 2, [(Healthy, 9), (Stalled, 5)], Some(&[1, 2])),
            (&[1, 2], 2, [(Healthy, 9), (OnProbation, 9)], None),
            (&[1, 2], 2, [(Stalled, 5), (OnProbation, 9)], Some(&[1, 3])),
            (&[1, 2], 2, [(Stalled, 5), (OnProbation, 1)], None),
            (&[1], 1, [(Healthy, 1), (OnProbation, 9)], Some(&[1, 3])),
        ];
        for (isr, min_in_sync, followers, expected) in cases {
            let mut leading = leading_with(isr, rule(min_in_sync));
            (2..).zip(followers).for_each(|(id, (_, end))| tell(&mut leading, id, end, 9, ms(1)));
            let standing_of = |id: BrokerId| followers[id.0 as usize - 2].0;
            let change = leading.due_change(9, 5, ms(2), IsrRules { standing_of: &standing_of, ..rules() });
            let asked: Option<Vec<i32>> = change.map(|change| change.isr.iter().map(|(id, _)| id.0).collect());
            assert_eq!(asked.as_deref(), expected, "{isr:?}, at least {min_in_sync}, {followers:?}");
        }
    }

    #[test]
    fn the_high_watermark_does_not_wait_for_a_follower_on_probation() {
        for (standing, expected) in [(Standing::Healthy, 8), (Standing::OnProbation, 9)] {
            let mut leading = leading(&[1, 2], 0);
            tell(&mut leading, 3, 4, 5, ms(1));
            tell(&mut leading, 3, 5, 9, ms(2));
            tell(&mut leading, 2, 9, 9, ms(2));
            assert_eq!(leading.due_change(9, 8, ms(3), IsrRules { standing_of: &|_| standing, ..rules() }), None);
            assert_eq!(leading.high_watermark(9), Some(expected), "{standing:?}");
        }
    }

    fn partition(isr: &[i32], partition_epoch: i32) -> PartitionImage {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        let (replicas, isr) = (ids(&[1, 2, 3]), ids(isr));
        PartitionImage {
            leader: LEADER,
            replicas: replicas.into(),
            isr: isr.into(),
            partition_epoch,
            ..PartitionImage::default()
        }
    }

    /// Returns the rule for brokers without racks.
    fn rule(min_in_sync: usize) -> InSyncRule {
        InSyncRule::new(ElectionSettings { min_in_sync, ..ElectionSettings::default() }, &partition(&[], 0), |_| None)
    }

    /// Returns the rule for brokers 1 and 2 in one rack, and broker 3 in another.
    fn two_racks(min: usize, keeps: bool) -> InSyncRule {
        let settings =
            ElectionSettings { racks: RackSettings { min, cap: None, keeps }, ..ElectionSettings::default() };
        InSyncRule::new(settings, &partition(&[], 0), |id| Some(if id.0 < 3 { "a" } else { "b" }))
    }

    #[test]
    fn the_last_follower_in_another_rack_stays_during_a_stall_and_joins_during_its_probation() {
        use Standing::{Healthy, OnProbation, Stalled};
        // The ISR, the follower that is not healthy and its end, and the change with `coreline.stall.keep.racks` on and off.
        let cases = [
            (vec![1, 2, 3], (3, Stalled, 5), [None, Some(vec![1, 2])]),
            (vec![1, 2, 3], (2, Stalled, 5), [Some(vec![1, 3]), Some(vec![1, 3])]),
            (vec![1, 2], (3, OnProbation, 9), [Some(vec![1, 2, 3]), None]),
            (vec![1, 3], (2, OnProbation, 9), [None, None]),
        ];
        for (isr, (sick, standing, end), expected) in cases {
            let asked = [true, false].map(|keeps| {
                let mut leading = leading_with(&isr, two_racks(1, keeps));
                (2..=3).for_each(|id| tell(&mut leading, id, if id == sick { end } else { 9 }, 9, ms(1)));
                let standing_of = |id: BrokerId| if id.0 == sick { standing } else { Healthy };
                let change = leading.due_change(9, 5, ms(2), IsrRules { standing_of: &standing_of, ..rules() });
                change.map(|change| change.isr.iter().map(|(id, _)| id.0).collect::<Vec<_>>())
            });
            assert_eq!(asked, expected, "{isr:?} while {sick} is {standing:?}");
        }
    }

    #[test]
    fn the_high_watermark_stands_still_while_too_few_racks_are_in_sync() {
        let mut leading = leading_with(&[1, 2], two_racks(2, true));
        (2..=3).for_each(|id| tell(&mut leading, id, 9, 9, ms(1)));
        assert_eq!(leading.high_watermark(9), None);
        leading.update(&partition(&[1, 2], 0), two_racks(1, true), ms(2));
        assert_eq!(leading.high_watermark(9), Some(9), "the setting was lowered");
        leading.update(&partition(&[1, 3], 1), two_racks(2, true), ms(3));
        assert_eq!(leading.high_watermark(9), Some(9));
    }

    fn leading_with(isr: &[i32], rule: InSyncRule) -> Leading {
        Leading::new(PartitionId::default(), &partition(isr, 0), rule, 0, Duration::ZERO)
    }

    fn leading(isr: &[i32], end: i64) -> Leading {
        Leading::new(PartitionId::default(), &partition(isr, 0), rule(1), end, Duration::ZERO)
    }

    /// Notes the position of a follower whose process is the current one.
    fn tell(leading: &mut Leading, id: i32, end: i64, leader_end: i64, now: Duration) {
        let id = BrokerId(id);
        assert!(leading.followed((id, epoch_of(id).expect("registered")), end, leader_end, now));
    }

    /// Returns the members of the in-sync replicas that are asked for, without their epochs.
    fn due(leading: &mut Leading, leader_end: i64, high_watermark: i64, now: Duration) -> Option<Vec<i32>> {
        let change = leading.due_change(leader_end, high_watermark, now, rules());
        change.map(|change| change.isr.iter().map(|(id, _)| id.0).collect())
    }

    /// Notes where the log of a follower begins that has just told its position.
    fn begin_at(leading: &mut Leading, id: i32, log_start: i64) {
        let id = BrokerId(id);
        leading.begins_at((id, epoch_of(id).expect("registered")), log_start);
    }

    /// The in-sync replicas, the ends of leader and followers, `min.insync.replicas`, and the high watermark.
    type Ends = (&'static [i32], [i64; 3], usize, Option<i64>);

    #[test]
    fn the_high_watermark_is_what_all_in_sync_replicas_have() {
        let cases: [Ends; 10] = [
            (&[1, 2, 3], [9, 5, 7], 2, Some(5)),
            (&[1, 2, 3], [4, 5, 7], 2, Some(4)),
            (&[1, 2], [9, 5, 1], 2, Some(5)),
            (&[1], [9, 5, 7], 1, Some(9)),
            (&[1], [9, 5, 7], 2, None),
            (&[1, 2], [9, 5, 7], 3, None),
            // More than there are replicas.
            (&[1, 2, 3], [9, 5, 7], 4, Some(5)),
            // Nothing is known of a follower, or of the leader's own log.
            (&[1, 2, 3], [9, 5, UNKNOWN], 2, None),
            (&[1, 2], [9, 5, UNKNOWN], 2, Some(5)),
            (&[1], [UNKNOWN, 5, 7], 1, None),
        ];
        for (isr, [end, second, third], min_in_sync, expected) in cases {
            let mut leading = leading_with(isr, rule(min_in_sync));
            for (id, end) in [(2, second), (3, third)] {
                if end != UNKNOWN {
                    tell(&mut leading, id, end, 9, Duration::ZERO);
                }
            }
            assert_eq!(leading.high_watermark(end), expected, "{isr:?} with a minimum of {min_in_sync}");
        }
        assert!(!leading(&[1], 0).followed((BrokerId(4), 1), 0, 0, Duration::ZERO), "it has no replica");
    }

    #[test]
    fn a_requested_replica_counts_until_it_is_certain_that_it_is_not_added() {
        let joins = || {
            let mut leading = leading(&[1, 2], 5);
            tell(&mut leading, 2, 5, 5, ms(1));
            tell(&mut leading, 3, 5, 5, ms(1));
            assert_eq!(due(&mut leading, 5, 5, ms(1)), Some(vec![1, 2, 3]));
            tell(&mut leading, 2, 9, 9, ms(2));
            assert_eq!(leading.high_watermark(9), Some(5), "the controller may have added it already");
            assert_eq!(due(&mut leading, 9, 5, ms(4000)), None, "the answer may still come");
            leading
        };
        let mut refused = joins();
        refused.refused();
        assert_eq!(refused.high_watermark(9), Some(9));

        let mut unanswered = joins();
        tell(&mut unanswered, 3, 5, 9, ms(5000));
        // The third one is late by now, and need not be removed. The same set again settles whether it was added.
        assert_eq!(due(&mut unanswered, 9, 5, ms(6000)), Some(vec![1, 2]));
        assert_eq!(unanswered.high_watermark(9), Some(5));
        unanswered.refused();
        assert_eq!(unanswered.high_watermark(9), Some(5), "the first request may still arrive");
        unanswered.update(&partition(&[1, 2], 1), rule(1), ms(6001));
        assert_eq!(unanswered.high_watermark(9), Some(9), "and would be refused from now on");
        assert_eq!(due(&mut unanswered, 9, 9, ms(6002)), None);
    }

    /// It may lead as long as the controller has not removed it.
    #[test]
    fn a_replica_that_leaves_counts_until_it_is_removed() {
        let mut leading = leading(&[1, 2, 3], 5);
        tell(&mut leading, 2, 9, 9, ms(1));
        tell(&mut leading, 3, 5, 9, ms(1));
        assert_eq!(due(&mut leading, 9, 5, ms(1100)), Some(vec![1, 2]));
        assert_eq!(leading.high_watermark(9), Some(5));
        leading.update(&partition(&[1, 2], 1), rule(1), ms(1101));
        assert_eq!(leading.high_watermark(9), Some(9));
    }

    /// The controller may know a higher `min.insync.replicas` than the leader.
    #[test]
    fn the_high_watermark_stands_still_while_replicas_that_have_left_may_lead() {
        let eligible = PartitionImage { eligible: [BrokerId(2)].into(), ..partition(&[1], 0) };
        let mut leading = Leading::new(PartitionId::default(), &eligible, rule(1), 5, Duration::ZERO);
        assert_eq!(leading.high_watermark(9), None);
        leading.update(&partition(&[1], 1), rule(1), ms(1));
        assert_eq!(leading.high_watermark(9), Some(9));
    }

    #[test]
    fn a_leader_may_be_replaced_by_each_silent_replica_that_can_be_elected() {
        // The ISR, the eligible replica, the followers that fetch, and the results without and with unclean elections.
        type Case = (&'static [i32], Option<i32>, &'static [i32], [bool; 2]);
        let cases: [Case; 7] = [
            (&[1, 2, 3], None, &[2, 3], [false, false]),
            (&[1, 2, 3], None, &[2], [true, true]),
            (&[1, 2], None, &[2], [false, true]),
            (&[1], None, &[], [true, true]),
            (&[1], Some(2), &[], [true, true]),
            (&[1], Some(2), &[2, 3], [false, false]),
            (&[1, 2], Some(3), &[2], [true, true]),
        ];
        for (isr, eligible, fetching, expected) in cases {
            let partition =
                PartitionImage { eligible: eligible.into_iter().map(BrokerId).collect(), ..partition(isr, 0) };
            let leading = Leading::new(PartitionId::default(), &partition, rule(1), 0, Duration::ZERO);
            let found = [false, true].map(|unclean| leading.may_be_replaced(|id| fetching.contains(&id.0), || unclean));
            assert_eq!(found, expected, "{isr:?}, {eligible:?}, {fetching:?}");
        }
        let mut asking = leading(&[1], 0);
        tell(&mut asking, 2, 0, 0, ms(1));
        assert_eq!(due(&mut asking, 0, 0, ms(1)), Some(vec![1, 2]));
        assert!(asking.may_be_replaced(|_| false, || false), "the controller may have added the follower");
    }

    #[test]
    fn a_refused_change_is_not_asked_for_again_at_once() {
        let mut leading = leading(&[1], 0);
        tell(&mut leading, 2, 0, 0, ms(1));
        assert_eq!(due(&mut leading, 0, 0, ms(1)), Some(vec![1, 2]));
        leading.refused();
        assert_eq!(due(&mut leading, 0, 0, ms(100)), None);
        assert_eq!(due(&mut leading, 0, 0, ms(300)), Some(vec![1, 2]));
        leading.update(&partition(&[1, 2], 1), rule(1), ms(301));
        tell(&mut leading, 3, 0, 0, ms(302));
        assert_eq!(due(&mut leading, 0, 0, ms(302)), Some(vec![1, 2, 3]), "the partition has changed since");
    }

    #[test]
    fn a_quiet_partition_stays_in_sync_at_its_next_record() {
        let hour = Duration::from_secs(3600);
        let mut leading = leading(&[1, 2, 3], 10);
        for id in [2, 3] {
            tell(&mut leading, id, 10, 10, ms(1));
        }
        assert_eq!(due(&mut leading, 10, 10, hour), None);
        // Two records follow each other, and a follower has the first one.
        tell(&mut leading, 2, 11, 12, hour + ms(1));
        assert_eq!(due(&mut leading, 12, 10, hour + ms(2)), None);
        assert_eq!(due(&mut leading, 12, 10, hour + ms(900)), None);
        tell(&mut leading, 2, 12, 12, hour + ms(950));
        assert_eq!(due(&mut leading, 12, 10, hour + ms(1100)), Some(vec![1, 2]), "the third one does not follow");
    }

    #[test]
    fn a_partition_is_at_rest_while_nothing_happens_to_it() {
        let mut leading = leading(&[1, 2], 10);
        let mut look = |told: Option<(i32, i64)>, leader_end: i64, high_watermark: i64, at: u64| {
            told.into_iter().for_each(|(id, end)| tell(&mut leading, id, end, leader_end, ms(at)));
            let is_due = due(&mut leading, leader_end, high_watermark, ms(at)).is_some();
            (is_due, leading.is_at_rest())
        };
        assert_eq!(look(None, 10, 10, 1), (false, false), "it is not known what the second one has");
        assert_eq!(look(Some((2, 10)), 10, 10, 2), (false, true), "the third one is away");
        assert_eq!(look(None, 11, 10, 3), (false, false), "the second one may be late soon");
        assert_eq!(look(Some((2, 11)), 11, 10, 4), (false, false), "the high watermark may have waited");
        assert_eq!(look(None, 11, 11, 5), (false, true));
        assert_eq!(look(Some((3, 11)), 11, 11, 6), (true, false));
        assert_eq!(look(None, 11, 11, 7), (false, false), "the controller has not answered");
    }

    #[test]
    fn a_follower_is_late_if_it_falls_behind_not_if_it_never_has_everything() {
        let mut leading = leading(&[1, 2, 3], 0);
        let mut left = None;
        for round in 1..=50 {
            let now = ms(100 * round);
            let leader_end = 100 * i64::try_from(round).expect("small");
            // One has what was there at the round before, the other gets half as much as there is.
            tell(&mut leading, 2, leader_end - 100, leader_end, now);
            tell(&mut leading, 3, leader_end / 2, leader_end, now);
            if left.is_none() {
                left = due(&mut leading, leader_end, 0, now).map(|isr| (round, isr));
            }
        }
        let (round, isr) = left.expect("one falls behind");
        assert_eq!(isr, [1, 2]);
        assert!((11..=13).contains(&round), "it leaves after `replica.lag.time.max.ms`, not in round {round}");
    }

    #[test]
    fn a_replica_joins_once_it_has_what_may_be_acknowledged() {
        let cases = [
            // The leader's end when its epoch began; the high watermark that it knows; end and process of the follower.
            (10, 5, 10, 30, true),
            (10, 5, 9, 30, false),
            (10, 12, 11, 30, false),
            (10, 12, 12, 30, true),
            // Another process than the registered one.
            (10, 5, 12, 29, false),
            // The log was loaded when the follower asked. It had twelve records then.
            (UNKNOWN, 5, 11, 30, false),
            (UNKNOWN, 5, 12, 30, true),
        ];
        for (epoch_start, high_watermark, end, process, joins) in cases {
            let mut leading = leading(&[1, 2], epoch_start);
            assert!(leading.followed((BrokerId(3), process), end, 12, ms(1)));
            assert_eq!(leading.has_candidate(high_watermark), joins || process != 30, "{end} of {epoch_start}");
            let isr = due(&mut leading, 12, high_watermark, ms(2));
            assert_eq!(isr, joins.then(|| vec![1, 2, 3]), "{end} of {epoch_start} and {high_watermark}");
        }
    }

    #[test]
    fn a_replica_that_has_left_joins_once_it_has_what_was_there() {
        let mut leading = leading(&[1, 2, 3], 5);
        for id in [2, 3] {
            tell(&mut leading, id, 5, 9, ms(1));
        }
        leading.update(&partition(&[1, 2], 1), rule(1), ms(2));
        assert_eq!(due(&mut leading, 9, 5, ms(2)), None, "the high watermark waits for the second one");
        // It need not have what came later.
        for (end, expected) in [(8, None), (9, Some(vec![1, 2, 3]))] {
            tell(&mut leading, 3, end, 12, ms(3));
            assert_eq!(leading.has_candidate(5), expected.is_some(), "it has {end}");
            assert_eq!(due(&mut leading, 12, 5, ms(3)), expected, "it has {end}");
        }
    }

    #[test]
    fn a_follower_gets_in_sync_while_producers_write_all_the_time() {
        let mut alone = leading(&[1], 0);
        let (mut end, mut high_watermark) = (0, 0);
        let joined = (1..=100).find_map(|round| {
            // It has what was there before the last commit, never everything.
            tell(&mut alone, 2, end, end + 10, ms(20 * round));
            end += 10;
            high_watermark = alone.high_watermark(end).expect("one is enough").max(high_watermark);
            due(&mut alone, end, high_watermark, ms(20 * round))
        });
        assert_eq!(joined, Some(vec![1, 2]));
    }

    #[test]
    fn the_high_watermark_does_not_wait_long_for_a_follower_that_is_not_in_sync() {
        let mut alone = leading(&[1], 0);
        tell(&mut alone, 2, 0, 10, ms(10));
        tell(&mut alone, 2, 10, 20, ms(20));
        // Its next position could bring it in sync, but it has ended.
        for (now, before, end, after) in [(30, 20, 30, 20), (530, 20, 30, 30), (1030, 30, 40, 40)] {
            assert_eq!(due(&mut alone, end, before, ms(now)), None);
            assert_eq!(alone.high_watermark(end), Some(after), "after {now} ms");
        }
    }

    #[test]
    fn positions_of_an_earlier_process_do_not_count() {
        let mut leading = leading(&[1, 2], 0);
        assert!(leading.followed((BrokerId(2), 20), 3, 9, ms(1)));
        assert!(leading.followed((BrokerId(2), 19), 9, 9, ms(2)));
        assert_eq!(leading.high_watermark(9), Some(3));
    }

    #[test]
    fn the_low_watermark_is_where_all_in_sync_replicas_begin() {
        let mut leading = leading(&[1, 2, 3], 0);
        let cases = [
            (2, 7, (UNKNOWN, i64::MAX)),
            (3, 4, (4, 7)),
            (3, 9, (7, 9)),
            (2, UNKNOWN, (UNKNOWN, i64::MAX)),
            (2, 7, (7, 9)),
        ];
        for (id, log_start, expected) in cases {
            tell(&mut leading, id, 9, 9, ms(1));
            begin_at(&mut leading, id, log_start);
            assert_eq!((leading.low_watermark(), leading.followers_begin()), expected);
        }
        leading.begins_at((BrokerId(2), 19), 2);
        assert_eq!(leading.low_watermark(), 7, "an earlier process has told it");
        leading.update(&partition(&[1, 3], 1), rule(1), ms(2));
        assert_eq!(leading.low_watermark(), 9);
        leading.update(&partition(&[1], 2), rule(1), ms(2));
        assert_eq!(leading.low_watermark(), i64::MAX, "no other replica is in sync");
    }

    #[test]
    fn the_low_watermark_waits_for_eligible_replicas() {
        let eligible = PartitionImage { eligible: [BrokerId(2)].into(), ..partition(&[1], 0) };
        let mut leading = Leading::new(PartitionId::default(), &eligible, rule(1), 9, Duration::ZERO);
        assert_eq!(leading.low_watermark(), UNKNOWN);
        for (id, log_start) in [(2, 4), (3, 0)] {
            tell(&mut leading, id, 9, 9, ms(1));
            begin_at(&mut leading, id, log_start);
        }
        assert_eq!(leading.low_watermark(), 4, "the third one cannot lead");
        assert_eq!([2, 3].map(|id| leading.may_lead(BrokerId(id))), [true, false]);
    }

    #[test]
    fn a_replica_joins_once_it_has_deleted_what_the_leader_has() {
        let mut leading = leading(&[1, 2], 0);
        leading.leads_from(7);
        tell(&mut leading, 2, 9, 9, ms(1));
        leading.begins_at((BrokerId(2), 20), 8);
        for (log_start, expected) in [(0, None), (6, None), (7, Some(vec![1, 2, 3]))] {
            tell(&mut leading, 3, 9, 9, ms(1));
            leading.begins_at((BrokerId(3), 30), log_start);
            assert_eq!(leading.has_candidate(9), expected.is_some());
            assert_eq!(due(&mut leading, 9, 9, ms(1)), expected, "it begins at {log_start}");
        }
        assert_eq!(leading.low_watermark(), 7, "the controller may have added it already");
    }

    #[test]
    fn a_change_names_the_processes_that_have_followed() {
        let mut leading = leading(&[1, 2], 0);
        assert!(leading.followed((BrokerId(2), 19), 0, 0, ms(1)));
        tell(&mut leading, 3, 0, 0, ms(1));
        let change = leading.due_change(0, 0, ms(1), rules()).expect("the third one joins");
        // The second one stays in sync with its new process, which has told nothing yet.
        assert_eq!(change.isr, [(LEADER, 10), (BrokerId(2), -1), (BrokerId(3), 30)]);
        assert_eq!((change.leader_epoch, change.partition_epoch), (LeaderEpoch(0), 0));
    }
}
