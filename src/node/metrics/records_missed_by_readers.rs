//! The records that readers have missed, because they were deleted first. A consumer resets its position at once, and commits
//! long before the next survey, so its offsets alone do not show the loss.
//!
//! A Fetch request names no group. Its loss counts for a group that had committed no later offset at the last survey, and has
//! passed the loss since:
//!
//! ```text
//! offsets    100        120 ──────── 300       340
//!            previous   fetched      log start committed      180 records were skipped
//! ```

use coreline_formats::ids::PartitionId;
use coreline_formats::protocol::usage::Position;
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// The number of losses that a core remembers, of all partitions.
const SKIPS_MAX: usize = 4096;

/// The partition, and the share group if the reader was one.
type Reader = (PartitionId, Option<u64>);

/// Returns a number that stands for a group in a cache. A collision costs a read, or counts a loss for 2 groups.
pub fn number_of(group: &str) -> u64 {
    use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
    BuildHasherDefault::<DefaultHasher>::default().hash_one(group)
}

/// The latest losses on one shard.
#[derive(Debug, Default)]
pub struct Skips(RefCell<Latest>);

#[derive(Debug, Default)]
struct Latest {
    /// The number of missed offsets, by the log start offset and the first of them.
    counts: BTreeMap<(Reader, i64, i64), i64>,
    /// The same keys, the oldest first.
    order: VecDeque<(Reader, i64, i64)>,
}

impl Skips {
    /// Notes that a consumer has asked for the first of these offsets, and that the log begins after them.
    #[cold]
    pub(crate) fn note_fetch(&self, id: PartitionId, missed: Range<i64>) {
        if missed.start >= 0 && !missed.is_empty() {
            self.note((id, None), missed.end, missed.start, missed.end - missed.start);
        }
    }

    /// Notes that a share group has given up records before the log start offset.
    pub fn note_dropped(&self, id: PartitionId, group: &str, log_start: i64, count: i64) {
        self.note((id, Some(number_of(group))), log_start, 0, count);
    }

    fn note(&self, reader: Reader, log_start: i64, first: i64, count: i64) {
        let key = (reader, log_start, first);
        let Latest { counts, order } = &mut *self.0.borrow_mut();
        if counts.insert(key, count).is_none() {
            order.push_back(key);
        }
        if order.len() > SKIPS_MAX {
            order.pop_front().and_then(|oldest| counts.remove(&oldest));
        }
    }

    /// Returns the number of offsets that a group has skipped and that are not counted yet, and their end.
    pub fn of(&self, id: PartitionId, position: &Position) -> (i64, i64) {
        let reader = (id, position.is_shared.then(|| number_of(&position.group)));
        let mut skipped = 0_i64;
        let mut until = position.counted_until;
        let latest = self.0.borrow();
        for ((_, end, first), count) in latest.counts.range((reader, until, i64::MAX)..=(reader, i64::MAX, i64::MAX)) {
            if position.is_shared {
                skipped = skipped.saturating_add((end - until).min(*count));
                until = *end;
            } else if (0..=*first).contains(&position.previous_offset) && *end <= position.offset {
                skipped = skipped.saturating_add(end - until.max(*first));
                until = *end;
            }
        }
        (skipped, until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_loss_counts_once_for_the_group_that_has_passed_it() {
        let (skips, id) = (Skips::default(), PartitionId::default());
        [120..300, 120..300, 310..400, -1..5].into_iter().for_each(|missed| skips.note_fetch(id, missed));
        skips.note_dropped(id, "jobs", 300, 7);
        // The offset at the last survey, what is counted, the offset now, and the result.
        let table = [
            (100, 100, 340, (180, 300)),
            (100, 100, 400, (270, 400)),
            (100, 200, 340, (100, 300)),
            (100, 300, 340, (0, 300)),
            (100, 100, 299, (0, 100)),
            (121, 121, 340, (0, 121)),
            (-1, -1, 340, (0, -1)),
        ];
        for (previous_offset, counted_until, offset, expected) in table {
            let position = Position { previous_offset, counted_until, offset, ..Position::default() };
            assert_eq!(skips.of(id, &position), expected, "{position:?}");
        }
        let shared = |group: &str, counted_until| {
            skips.of(id, &Position { is_shared: true, group: group.to_owned(), counted_until, ..Position::default() })
        };
        assert_eq!([shared("jobs", -1), shared("jobs", 300), shared("other", -1)], [(7, 300), (0, 300), (0, -1)]);
        assert_eq!(shared("jobs", 298), (2, 300));
        (0..2 * SKIPS_MAX as i64).for_each(|first| skips.note_fetch(id, first..i64::MAX));
        assert_eq!(skips.0.borrow().counts.len(), SKIPS_MAX);
    }
}
