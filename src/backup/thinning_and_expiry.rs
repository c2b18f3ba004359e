//! The earlier backups that are kept, each a *point* in time, and which of them are thinned out or expire.
//!
//! The gap between two points may grow to 1/16 of their age, so their number grows with the logarithm of the time that they
//! cover: about 125 for a day of backups at an interval of a minute. A backup that is thinned out is no longer
//! offered, but its objects stay as long as the point before it, because a restore may be reading them.

use crate::format::{Backup, Latest, Name};
use coreline_cluster::controller::object_store::restore_of;
use coreline_formats::ids::TopicId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const AGE_PER_GAP: i64 = 16;
/// A shorter time between two backups is no outage.
const OUTAGE_MIN_MS: i64 = 5 * 60_000;
/// So many of the points that precede the deletion of a topic are not thinned out, the newest first.
const BEFORE_DELETIONS_MAX: usize = 16;
/// In the place of a purged topic, this stands for whatever else was purged. No topic has this id.
const ANY_RECORDS: TopicId = TopicId(uuid::Uuid::nil());

/// A complete backup that is kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Point {
    /// The name of its index.
    pub index: Name,
    /// The time of its cut.
    pub time_ms: i64,
    /// How long it stays after the next point. It is stored, so that no other cluster's or broker's setting shortens it.
    pub keep_ms: i64,
    pub(crate) metadata_index: u64,
    pub(crate) has_tiered: bool,
    /// True if it is the last one before some topic was deleted, for good or into the trash.
    pub(crate) precedes_deletion: bool,
}

impl Point {
    /// Returns true if the incarnation of the cluster that has this metadata index has taken the backup.
    pub(crate) const fn is_of(&self, metadata_index: u64) -> bool {
        restore_of(self.metadata_index) == restore_of(metadata_index)
    }
}

/// The kept backups. Invariant: the points are in the order of their attempts, and a chunk that one of them names is named by
/// all points since the chunk was written, because each complete backup builds on the one before it, or on nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// The oldest first.
    pub points: Vec<Point>,
    /// The deleted topics that were removed from the backups, each with the last attempt to which that applies; and
    /// [`ANY_RECORDS`].
    pub(crate) purged: BTreeMap<TopicId, u64>,
}

impl Kept {
    /// Returns the name and the time of each point.
    pub fn backups(&self) -> Vec<Latest> {
        self.points.iter().map(|point| Latest { index: point.index, time_ms: point.time_ms }).collect()
    }

    /// Returns true if a backup is one of the points.
    pub fn contains(&self, index: Name) -> bool {
        self.points.iter().any(|point| point.index == index)
    }

    /// Returns true if the store holds all records of a backup, also those that were deleted since: it is a point, or was thinned
    /// out, and no purge has given it up.
    pub fn holds(&self, index: Name, backup: &Backup) -> bool {
        let ends = self.points.first().zip(self.points.last());
        let is_between = ends.is_some_and(|(first, last)| (first.index..last.index).contains(&index));
        self.contains(index) || is_between && !backup.is_partial() && index.attempt > self.purged_through()
    }

    /// Returns the points after which a topic was deleted.
    pub fn before_deletions(&self) -> impl Iterator<Item = Name> {
        self.points.iter().filter(|point| point.precedes_deletion).map(|point| point.index)
    }

    /// Returns the number of points that have a tiered partition.
    pub fn count_tiered(&self) -> usize {
        self.points.iter().filter(|point| point.has_tiered).count()
    }

    /// Returns true if a topic was removed from a backup.
    pub fn is_purged(&self, topic: TopicId, index: Name) -> bool {
        self.purged.get(&topic).is_some_and(|through| index.attempt <= *through)
    }

    /// Returns the topics that were removed from a backup.
    pub fn purged_of(&self, index: Name) -> impl Iterator<Item = TopicId> {
        self.purged.keys().copied().filter(move |topic| *topic != ANY_RECORDS && self.is_purged(*topic, index))
    }

    /// Removes a deleted topic from all points.
    pub fn purge(&mut self, topic: TopicId) {
        self.purged.extend(self.points.last().map(|last| (topic, last.index.attempt)));
    }

    /// Records that of the objects up to an attempt, only what the points name may stay.
    pub(crate) fn erase_through(&mut self, attempt: u64) {
        let through = self.purged.entry(ANY_RECORDS).or_default();
        // The driver notices a purge by the change of this number.
        *through = attempt.max(through.saturating_add(1));
    }

    /// Returns the last attempt whose objects a purge concerns; 0 if there is none.
    pub(crate) fn purged_through(&self) -> u64 {
        self.purged.values().copied().max().unwrap_or(0)
    }

    /// Returns the only point that must be asked whether any point needs an object of this attempt.
    pub(crate) fn first_since(&self, attempt: u64) -> Option<Name> {
        let at = self.points.partition_point(|point| point.index.attempt < attempt);
        self.points.get(at).map(|point| point.index)
    }

    /// Keeps the points for longer if there has been no backup for long before `new`. The cluster may have been stopped to be
    /// restored, and its first backup must not delete the points from which the operator still chooses.
    pub(crate) fn discount_outage(&mut self, new: Point, interval_ms: i64) {
        let Some((last, earlier)) = self.points.split_last_mut() else { return };
        let counted_ms = interval_ms.saturating_mul(2).max(last.keep_ms / AGE_PER_GAP).max(OUTAGE_MIN_MS);
        let gap_ms = new.time_ms.saturating_sub(last.time_ms);
        if gap_ms > counted_ms {
            earlier.iter_mut().for_each(|point| point.keep_ms = point.keep_ms.saturating_add(gap_ms - counted_ms));
            // It stands for the whole gap.
            last.keep_ms = last.keep_ms.saturating_add(gap_ms);
        }
    }

    /// Notes a complete backup at `now_ms`, which may be a point, and drops the points that are no longer needed.
    pub(crate) fn advance(&mut self, new: Option<Point>, has_deleted_topics: bool, now_ms: i64) {
        if let Some(last) = self.points.last_mut() {
            assert!(new.is_none_or(|new| last.index.attempt < new.index.attempt), "{new:?} is older than {last:?}");
            last.precedes_deletion |= has_deleted_topics;
        }
        let all: Vec<Point> = std::mem::take(&mut self.points).into_iter().chain(new).collect();
        let pinned = all.iter().rev().filter(|point| point.precedes_deletion).take(BEFORE_DELETIONS_MAX).last();
        for (at, point) in all.iter().enumerate() {
            let next = all.get(at + 1);
            // A point stands for the time up to the next one, unless that expires sooner: the time would then never end.
            let until = next.filter(|next| next.keep_ms >= point.keep_ms).unwrap_or(point);
            let age_ms = now_ms.saturating_sub(until.time_ms.max(point.time_ms));
            let is_pinned = point.precedes_deletion && pinned.is_some_and(|oldest| oldest.index <= point.index);
            let is_surplus = self.points.last().zip(next).is_some_and(|(before, next)| {
                // The point before must outlast it.
                let is_covered = before.keep_ms == point.keep_ms && next.keep_ms >= point.keep_ms;
                let is_alike = is_covered && before.is_of(point.metadata_index);
                let gap_ms = next.time_ms.saturating_sub(before.time_ms);
                let age_ms = age_ms.saturating_sub(outages_ms(&all[at + 1..], now_ms));
                is_alike && next.is_of(point.metadata_index) && (0..=age_ms / AGE_PER_GAP).contains(&gap_ms)
            });
            if Some(*point) == new || age_ms <= point.keep_ms && (is_pinned || !is_surplus) {
                self.points.push(*point);
            }
        }
        let oldest = self.points.first().map_or(u64::MAX, |point| point.index.attempt);
        self.purged.retain(|topic, through| *through >= oldest || *topic == ANY_RECORDS);
    }
}

/// Returns the sum of the gaps between these points that thinning cannot have made.
fn outages_ms(points: &[Point], now_ms: i64) -> i64 {
    let outages = points.windows(2).filter_map(|pair| {
        let usual_ms = (now_ms.saturating_sub(pair[1].time_ms) / AGE_PER_GAP).max(OUTAGE_MIN_MS);
        Some(pair[1].time_ms.saturating_sub(pair[0].time_ms)).filter(|gap_ms| *gap_ms > usual_ms)
    });
    outages.fold(0, i64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: i64 = 60_000;
    const DAY_MS: i64 = 1440 * MINUTE_MS;

    fn back_up(kept: &mut Kept, minute: i64, keep_ms: i64, has_deleted_topics: bool) {
        let (index, time_ms) = (Name::of_index(minute.unsigned_abs(), 0), minute * MINUTE_MS);
        kept.advance(Some(Point { index, time_ms, keep_ms, ..Point::default() }), has_deleted_topics, time_ms);
    }

    #[test]
    fn a_day_is_covered_by_few_points_whose_gaps_grow_with_their_age() {
        let mut kept = Kept::default();
        for minute in 1..3 * 1440 {
            back_up(&mut kept, minute, DAY_MS, minute == 3001);
            let now_ms = minute * MINUTE_MS;
            assert!(kept.points.len() <= 135, "{} points after {minute} minutes", kept.points.len());
            let oldest_ms = now_ms - kept.points[0].time_ms;
            assert!((DAY_MS.min(now_ms - MINUTE_MS)..=DAY_MS * 17 / 16 + MINUTE_MS).contains(&oldest_ms), "{minute}");
            for pair in kept.points.windows(2) {
                assert!(pair[1].time_ms - pair[0].time_ms <= MINUTE_MS.max((now_ms - pair[1].time_ms) / 16));
            }
        }
        assert!(kept.contains(Name::of_index(3000, 0)), "the last backup of a deleted topic was thinned out");
    }

    #[test]
    fn a_backup_that_is_thinned_out_is_held_until_it_expires_or_is_purged() {
        let mut kept = Kept::default();
        (1..=2000).for_each(|minute| back_up(&mut kept, minute, DAY_MS, false));
        let held = |kept: &Kept| (1..=2001).filter(|n| kept.holds(Name::of_index(*n, 0), &Backup::default())).count();
        assert!((1440..1540).contains(&held(&kept)), "{}", held(&kept));
        kept.erase_through(2000);
        assert_eq!(held(&kept), kept.points.len());
    }

    #[test]
    fn outages_neither_expire_points_nor_thin_them_out() {
        let mut kept = Kept::default();
        (1..=10).for_each(|minute| back_up(&mut kept, minute, 30 * MINUTE_MS, false));
        for minute in [4000, 8000] {
            kept.discount_outage(Point { time_ms: minute * MINUTE_MS, ..Point::default() }, MINUTE_MS);
            back_up(&mut kept, minute, 30 * MINUTE_MS, false);
        }
        assert_eq!(kept.points.len(), 12, "{kept:?}");
        (8001..8040).for_each(|minute| back_up(&mut kept, minute, 30 * MINUTE_MS, false));
        assert!(kept.points[0].index.attempt > 8000, "{kept:?}");
    }

    #[test]
    fn a_long_keep_time_does_not_make_an_outage_thin_points_out() {
        for keep_after_ms in [DAY_MS, 7 * DAY_MS] {
            let mut kept = Kept::default();
            (1..=10).for_each(|minute| back_up(&mut kept, minute, DAY_MS, false));
            kept.discount_outage(Point { time_ms: 4000 * MINUTE_MS, ..Point::default() }, MINUTE_MS);
            back_up(&mut kept, 4000, keep_after_ms, false);
            assert_eq!(kept.points.len(), 11, "{kept:?}");
        }
    }

    #[test]
    fn a_shorter_setting_does_not_shorten_the_time_of_earlier_points() {
        let mut kept = Kept::default();
        (1..=2).for_each(|minute| back_up(&mut kept, minute, DAY_MS, false));
        kept.purge(TopicId(uuid::Uuid::from_u128(9)));
        (3..1440).for_each(|minute| back_up(&mut kept, minute, MINUTE_MS, false));
        assert_eq!(Vec::from_iter(kept.points.iter().map(|point| point.index.attempt)), [1, 2, 1437, 1438, 1439]);
        assert_eq!([2, 1439].map(|attempt| kept.purged_of(Name::of_index(attempt, 0)).count()), [1, 0]);
        (1440..2900).for_each(|minute| back_up(&mut kept, minute, MINUTE_MS, false));
        assert!(kept.points.len() == 3 && kept.purged.is_empty(), "{kept:?}");
    }
}
