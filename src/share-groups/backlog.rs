//! What a share group has yet to finish: in one partition, as its leader measures it, and summed for a topic.

use crate::snapshot::Snapshot;
use std::ops::Range;

/// The backlog of one share-partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    /// The number of offsets that are not finished.
    pub lag: i64,
    /// The timestamp of the batch with the first of them; `None` if there is none, or if it could not be read.
    pub oldest_ms: Option<i64>,
}

impl Backlog {
    /// Returns how long the oldest record has waited: 0 without one, and `None` if that is unknown.
    pub fn age_ms(self, wall_ms: i64) -> Option<i64> {
        if self.lag == 0 { Some(0) } else { self.oldest_ms.map(|oldest_ms| wall_ms.saturating_sub(oldest_ms).max(0)) }
    }

    /// Returns the two numbers of a response between brokers.
    pub(crate) fn to_numbers(backlog: Option<Self>) -> [i64; 2] {
        backlog.map_or([-1; 2], |backlog| [backlog.lag, backlog.oldest_ms.unwrap_or(-1)])
    }

    pub(crate) fn from_numbers([lag, oldest_ms]: [i64; 2]) -> Option<Self> {
        (lag >= 0).then_some(Self { lag, oldest_ms: (oldest_ms >= 0).then_some(oldest_ms) })
    }
}

/// Returns the first unfinished offset of a log that has the offsets `log`, and the number of them. From `common_end` on, the log has
/// other records than those that the snapshot is about.
///
/// ```text
/// snapshot   2 to 5 are unfinished, end 10
/// log        4..12, common end 8              4, 5 and 8 to 11 wait: (4, 6)
/// ```
pub(crate) fn unfinished_in(snapshot: &Snapshot, common_end: i64, log: Range<i64>) -> (i64, i64) {
    let end = snapshot.end.min(common_end);
    let delivered = snapshot.unfinished.iter().map(|range| range.first..end.min(range.last + 1));
    let in_log =
        delivered.chain(std::iter::once(end..log.end)).map(|range| range.start.max(log.start)..range.end.min(log.end));
    let add = |(first, lag): (i64, i64), range: Range<i64>| (first.min(range.start), lag + range.end - range.start);
    in_log.filter(|range| !range.is_empty()).fold((log.end, 0), add)
}

/// The backlog of a group in all partitions of a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct TopicBacklog {
    /// The sum of the known lags, and the oldest of the known timestamps.
    pub sum: Backlog,
    /// The number of partitions whose lag is unknown.
    pub unknown: u64,
    /// The number of those whose oldest record could not be read.
    undated: u64,
}

impl TopicBacklog {
    /// Adds a partition; `None` if its leader has not measured it.
    pub(crate) fn add(&mut self, backlog: Option<Backlog>) {
        let Some(Backlog { lag, oldest_ms }) = backlog else { return self.unknown += 1 };
        self.sum.lag = self.sum.lag.saturating_add(lag);
        self.undated += u64::from(lag > 0 && oldest_ms.is_none());
        self.note_time(oldest_ms);
    }

    /// Keeps the figures from falling while partitions are missing in them. An outage must not resolve an alert, or stop workers.
    pub(crate) fn keep_up_with(&mut self, before: &Self) {
        if self.unknown > 0 {
            self.sum.lag = self.sum.lag.max(before.sum.lag);
        }
        if self.unknown + self.undated > 0 {
            self.note_time(before.sum.oldest_ms);
        }
    }

    fn note_time(&mut self, oldest_ms: Option<i64>) {
        self.sum.oldest_ms = self.sum.oldest_ms.into_iter().chain(oldest_ms).min();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::snapshot::Unfinished;

    #[test]
    fn only_offsets_that_the_log_has_are_counted() {
        let unfinished = vec![Unfinished { first: 2, last: 5, deliveries: 1, dead: None }];
        let snapshot = Snapshot { unfinished, ..Snapshot::at(10) };
        let table = [
            (10, 0..12, (2, 6)),
            (10, 0..10, (2, 4)),
            (8, 4..12, (4, 6)),
            (3, 0..10, (2, 8)),
            (10, 11..12, (11, 1)),
            (10, 12..12, (12, 0)),
        ];
        for (common_end, log, expected) in table {
            assert_eq!(unfinished_in(&snapshot, common_end, log.clone()), expected, "{common_end} {log:?}");
        }
    }

    #[test]
    fn a_sum_does_not_fall_while_a_partition_is_unknown() {
        let known = |lag, oldest_ms| Backlog::from_numbers([lag, oldest_ms]);
        let mut before = TopicBacklog::default();
        let table = [
            ([known(5, 700), known(2, 400)], (7, Some(600))),
            ([known(1, 900), None], (7, Some(600))),
            ([known(1, 900), known(2, -1)], (3, Some(600))),
            ([known(1, 2000), known(0, -1)], (1, Some(0))),
            ([known(0, -1), known(0, -1)], (0, Some(0))),
            ([known(0, -1), known(2, -1)], (2, None)),
        ];
        for (partitions, expected) in table {
            let mut now = TopicBacklog::default();
            partitions.into_iter().for_each(|backlog| now.add(backlog));
            now.keep_up_with(&before);
            assert_eq!((now.sum.lag, now.sum.age_ms(1000)), expected, "{partitions:?}");
            before = now;
        }
    }
}
