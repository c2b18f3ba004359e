//! Decides whether a follower may remove the records that its leader does not have.
//!
//! ```text
//! follower   [ 0 ‥ 180 committed ‥ 200 )
//! leader     parts at 190                   truncate: nobody was promised these records
//! leader     parts at 100                   refuse; after an unclean election, set 100..200 aside and truncate
//! leader     parts at 100, begins at 180    truncate: the committed records were deleted there
//! ```

use crate::controller::PartitionImage;
use crate::controller::unclean_election_history::is_protected;
use coreline_formats::ids::{BrokerId, LeaderEpoch, Offset};

/// What a truncation would do to the log of a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedTruncation {
    /// The log would end here.
    pub to: Offset,
    /// The log start offset.
    pub log_start: Offset,
    /// The high watermark.
    pub high_watermark: Offset,
    /// The leader epoch of the last committed record; -1 if it is not known.
    pub committed_epoch: LeaderEpoch,
    /// True if the topic is compacted.
    pub is_compacted: bool,
}

/// What a leader has told of its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderLog {
    /// The log start offset; -1 if the leader has not told it.
    pub log_start: Offset,
    /// Where the records end that are not newer than the follower's last one.
    pub diverged_end: Offset,
}

/// What a follower does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It truncates: no committed record is lost.
    Truncate,
    /// It keeps its log, and tells the controller.
    Refuse,
    /// It keeps a copy of the records from this offset on, and truncates.
    SetAside(Offset),
}

/// How a follower frees a full disk for a truncation, which needs space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relief {
    /// It first deletes the records before this offset, which the leader has deleted.
    FollowLogStart(Offset),
    /// It drops its whole log, which needs no space. No record would stay anyway.
    DropLog,
}

impl PlannedTruncation {
    /// Returns how a follower that may [truncate](Verdict::Truncate) frees its full disk. One that may still be elected
    /// never drops its log.
    pub fn relief(&self, leader: LeaderLog, may_lead: bool) -> Relief {
        if self.to > leader.log_start {
            Relief::FollowLogStart(leader.log_start)
        } else if may_lead {
            // The end of a batch: a log that begins inside the one that it truncates would be dropped.
            Relief::FollowLogStart(self.to.min(self.high_watermark))
        } else {
            Relief::DropLog
        }
    }

    /// Returns what the follower `me` does.
    pub fn judge(&self, leader: LeaderLog, partition: &PartitionImage, me: BrokerId) -> Verdict {
        if self.to.max(leader.log_start) >= self.high_watermark {
            return Verdict::Truncate;
        }
        let is_candidate = partition.is_candidate(me);
        let reaches_as_far = leader.diverged_end >= self.high_watermark;
        if self.log_start >= self.high_watermark {
            // The committed records were deleted here. A leader that ends before them would use their offsets again.
            return if is_candidate && !reaches_as_far { Verdict::Refuse } else { Verdict::Truncate };
        }
        if is_protected(partition, me, self.committed_epoch) {
            // The leader has copied a log in which compaction had removed all records of the follower's last epochs.
            let is_gap = self.is_compacted && reaches_as_far && !is_candidate;
            return if is_gap { Verdict::Truncate } else { Verdict::Refuse };
        }
        // Before its start, the leader cannot tell where the logs part, and the follower's whole log is about to go.
        let is_compared = leader.diverged_end >= leader.log_start;
        Verdict::SetAside(if is_compared { self.to.max(self.log_start) } else { self.log_start })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Verdict::{Refuse, SetAside, Truncate};

    const IN_SYNC: i32 = 2;
    const ELIGIBLE: i32 = 3;
    const OUT_OF_SYNC: i32 = 4;
    const BEING_ADDED: i32 = 5;

    /// A follower with the committed records 50..180, of epoch 4, would be cut at 100.
    const PLAN: PlannedTruncation = PlannedTruncation {
        to: Offset(100),
        log_start: Offset(50),
        high_watermark: Offset(180),
        committed_epoch: LeaderEpoch(4),
        is_compacted: false,
    };

    fn judge(plan: PlannedTruncation, leader: (i64, i64), me: i32, unclean_epoch: i32) -> Verdict {
        let partition = PartitionImage {
            replicas: (1..=BEING_ADDED).map(BrokerId).collect(),
            isr: [BrokerId(1), BrokerId(IN_SYNC)].into(),
            eligible: [BrokerId(ELIGIBLE)].into(),
            adding: [BrokerId(BEING_ADDED)].into(),
            unclean_epoch: LeaderEpoch(unclean_epoch),
            ..PartitionImage::default()
        };
        let leader = LeaderLog { log_start: Offset(leader.0), diverged_end: Offset(leader.1) };
        plan.judge(leader, &partition, BrokerId(me))
    }

    #[test]
    fn committed_records_go_only_if_an_unclean_election_may_have_given_them_up() {
        let aside = SetAside(Offset(100));
        for (unclean_epoch, expected) in [
            (0, [Refuse, Refuse, Refuse, aside]),
            (4, [Refuse, Refuse, Refuse, aside]),
            (5, [Refuse, Refuse, aside, aside]),
        ] {
            let found =
                [IN_SYNC, ELIGIBLE, OUT_OF_SYNC, BEING_ADDED].map(|me| judge(PLAN, (0, 100), me, unclean_epoch));
            assert_eq!(found, expected, "{unclean_epoch:?}");
        }
    }

    #[test]
    fn records_that_are_uncommitted_deleted_or_compacted_are_no_loss() {
        let to = |to| PlannedTruncation { to: Offset(to), ..PLAN };
        let empty = PlannedTruncation { log_start: Offset(180), ..PLAN };
        let compacted = PlannedTruncation { is_compacted: true, ..PLAN };
        for (what, plan, leader, expected) in [
            ("at the high watermark", to(180), (0, 180), [Truncate, Truncate]),
            ("just below it", to(179), (0, 179), [Refuse, Refuse]),
            ("the leader ends before the log start", to(20), (0, 20), [Refuse, Refuse]),
            ("the leader has deleted them", PLAN, (180, 180), [Truncate, Truncate]),
            ("the leader has deleted all but one", PLAN, (179, 179), [Refuse, Refuse]),
            ("the follower has deleted them", empty, (0, 100), [Refuse, Truncate]),
            ("and the leader reaches as far", empty, (0, 180), [Truncate, Truncate]),
            ("the leader has older records there", PLAN, (0, 200), [Refuse, Refuse]),
            ("or a gap of compaction", compacted, (0, 200), [Refuse, Truncate]),
            ("a compacted leader is short", compacted, (0, 100), [Refuse, Refuse]),
        ] {
            assert_eq!([ELIGIBLE, OUT_OF_SYNC].map(|me| judge(plan, leader, me, 0)), expected, "{what}");
        }
        assert_eq!(judge(to(20), (0, 20), OUT_OF_SYNC, 5), SetAside(Offset(50)), "the whole log");
    }

    #[test]
    fn a_full_disk_loses_only_what_the_leader_has_deleted() {
        for (what, log_start, expected) in [
            ("a record stays", 99, [Relief::FollowLogStart(Offset(99)); 2]),
            ("the leader has not told its start", -1, [Relief::FollowLogStart(Offset(-1)); 2]),
            ("none would stay", 100, [Relief::FollowLogStart(Offset(100)), Relief::DropLog]),
        ] {
            let leader = LeaderLog { log_start: Offset(log_start), diverged_end: Offset(100) };
            assert_eq!([true, false].map(|may_lead| PLAN.relief(leader, may_lead)), expected, "{what}");
        }
    }

    #[test]
    fn an_unclean_election_is_not_taken_for_a_gap_of_compaction() {
        let compacted = PlannedTruncation { is_compacted: true, ..PLAN };
        assert_eq!(judge(compacted, (0, 200), OUT_OF_SYNC, 5), SetAside(Offset(100)));
    }

    #[test]
    fn records_that_the_leader_cannot_compare_are_set_aside_too() {
        assert_eq!(judge(PLAN, (100, 100), OUT_OF_SYNC, 5), SetAside(Offset(100)));
        assert_eq!(judge(PLAN, (101, 100), OUT_OF_SYNC, 5), SetAside(Offset(50)));
    }
}
