//! Decides which offsets to read next, so that the newest or the oldest records of several partitions are found without reading
//! all of them. No I/O.
//!
//! Each partition is read in windows. The one whose last window ended at the newest time goes on, because it may have the next
//! newest record; what no partition can beat any more is found:
//!
//! ```text
//! newest first, two wanted      p0  … 10:01 | 10:04 10:07    both windows end before 10:06, so 10:07 and 10:06
//!                               p1  … 10:02 | 10:05 10:06    are the newest of all
//! ```
//! Timestamps of producers may be in disorder. Then the pages are not in the order of time, but each record is on
//! exactly one of them.

use coreline_formats::cold::{Gather, Order as _};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

/// Offsets in the first window of a partition, at least.
const WINDOW_MIN: i64 = 8;
/// Records in a window, at most: then its end is near enough to tell what was found.
const WINDOW_MAX: i64 = 20_000;

/// Which records come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    NewestFirst,
    OldestFirst,
}

impl Order {
    /// Returns a number that is smaller for what comes first.
    const fn rank(self, number: i64) -> i64 {
        match self {
            Self::NewestFirst => !number,
            Self::OldestFirst => number,
        }
    }
}

/// A record that is wanted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Found<T> {
    pub partition: i32,
    pub offset: i64,
    /// Its timestamp in milliseconds.
    pub time: i64,
    pub record: T,
}

/// What is left of a partition.
#[derive(Debug)]
struct Part {
    /// The offsets that were not read yet.
    left: Range<i64>,
    /// The offsets of the next window.
    window: i64,
    /// The time at which the last window ended.
    reached: Option<i64>,
    /// The first found record, in the wanted order, for which there was no room.
    passed: Option<i64>,
}

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Search<T> {
    order: Order,
    wanted: usize,
    parts: BTreeMap<i32, Part>,
    /// At most `wanted`, in the wanted order. Those of a partition are its first matches in reading order, without a gap, because
    /// the next page continues from a single offset.
    found: Vec<Found<T>>,
    /// The number of records that were read.
    pub seen: i64,
}

/// A range of offsets of one partition while it is read.
#[derive(Debug)]
pub(super) struct Window<T> {
    pub partition: i32,
    pub offsets: Range<i64>,
    order: Order,
    wanted: usize,
    seen: i64,
    reached: Option<i64>,
    found: VecDeque<Found<T>>,
    passed: Option<i64>,
}

impl<T> Window<T> {
    /// Notes a record, wanted or not. They come in the order of their offsets.
    pub(super) fn see(&mut self, time: i64) {
        self.seen += 1;
        if self.order == Order::OldestFirst || self.reached.is_none() {
            self.reached = Some(time);
        }
    }

    /// Keeps a wanted record, if there is room.
    pub(super) fn find(&mut self, offset: i64, time: i64, record: T) {
        let found = Found { partition: self.partition, offset, time, record };
        if self.found.len() < self.wanted {
            return self.found.push_back(found);
        }
        match self.order {
            Order::OldestFirst => self.passed = self.passed.or(Some(offset)),
            Order::NewestFirst => {
                self.passed = self.found.pop_front().map(|oldest| oldest.offset);
                self.found.push_back(found);
            }
        }
    }
}

impl<T> Search<T> {
    /// Searches these offsets of partitions for `wanted` records.
    pub(super) fn new(order: Order, wanted: usize, partitions: impl IntoIterator<Item = (i32, Range<i64>)>) -> Self {
        let part = |(partition, left)| (partition, Part { left, window: 0, reached: None, passed: None });
        let mut parts: BTreeMap<i32, Part> = partitions.into_iter().map(part).gather();
        let share = 2 * wanted / parts.len().max(1);
        let window = i64::try_from(share).unwrap_or(WINDOW_MAX).clamp(WINDOW_MIN, WINDOW_MAX);
        parts.values_mut().for_each(|part| part.window = window);
        Self { order, wanted, parts, found: Vec::new(), seen: 0 }
    }

    /// Returns the offsets to read next; `None` if that could not find anything that comes before what was found.
    pub(super) fn next_window(&self) -> Option<Window<T>> {
        let rank = |time: Option<i64>| time.map(|time| self.order.rank(time));
        let last = self.found.last().filter(|_| self.found.len() >= self.wanted);
        let last = rank(last.map(|found| found.time));
        let open = self.parts.iter().filter(|(_, part)| !part.left.is_empty() && part.passed.is_none());
        // A partition of which nothing is known has the rank `None`, which is the smallest.
        let (partition, part) = open.min_by_key(|(_, part)| rank(part.reached))?;
        if last.is_some() && rank(part.reached) >= last {
            return None;
        }
        let Range { start, end } = part.left;
        let offsets = match self.order {
            Order::NewestFirst => start.max(end.saturating_sub(part.window))..end,
            Order::OldestFirst => start..end.min(start.saturating_add(part.window)),
        };
        let (order, wanted, partition) = (self.order, self.wanted, *partition);
        Some(Window { partition, offsets, order, wanted, seen: 0, reached: None, found: VecDeque::new(), passed: None })
    }

    /// Takes what was found in a window that was read to its end.
    pub(super) fn note(&mut self, window: Window<T>) {
        let Window { partition, offsets, seen, reached, found, passed, .. } = window;
        self.seen += seen;
        if let Some(part) = self.parts.get_mut(&partition) {
            match self.order {
                Order::NewestFirst => part.left.end = offsets.start,
                Order::OldestFirst => part.left.start = offsets.end,
            }
            part.reached = reached.or(part.reached);
            // Compaction leaves gaps, which cost nothing to read.
            let (length, is_sparse) = (offsets.end - offsets.start, seen < (offsets.end - offsets.start) / 4);
            part.window = if is_sparse { length.saturating_mul(8) } else { length.saturating_mul(4).min(WINDOW_MAX) };
        }
        self.pass(partition, passed);
        self.found.extend(found);
        let order = self.order;
        self.found.order_by_key(|found| (order.rank(found.time), found.partition, order.rank(found.offset)));
        while self.found.len() > self.wanted {
            let Some(index) = self.found.iter().rposition(|found| self.is_last_of_partition(found)) else { return };
            let Found { partition, offset, .. } = self.found.remove(index);
            self.pass(partition, Some(offset));
        }
    }

    /// Returns true if no found record of the same partition follows in reading order, so that evicting this one leaves no gap.
    fn is_last_of_partition(&self, found: &Found<T>) -> bool {
        let mut same = self.found.iter().filter(|other| other.partition == found.partition);
        same.all(|other| self.order.rank(other.offset) <= self.order.rank(found.offset))
    }

    /// Gives up a partition that cannot be read.
    pub(super) fn give_up(&mut self, partition: i32) {
        self.parts.remove(&partition);
    }

    /// Notes a found record for which there is no room.
    fn pass(&mut self, partition: i32, offset: Option<i64>) {
        let order = self.order;
        if let (Some(part), Some(offset)) = (self.parts.get_mut(&partition), offset) {
            part.passed = part.passed.into_iter().chain([offset]).min_by_key(|offset| order.rank(*offset));
        }
    }

    /// Returns what was found, and the offset of each partition from which the next search goes on: the end of what is left for
    /// the newest, the beginning for the oldest. Partitions without a rest are left out.
    pub(super) fn end(self) -> (Vec<Found<T>>, BTreeMap<i32, i64>) {
        let order = self.order;
        let go_on = |(partition, Part { left, passed, .. }): (i32, Part)| match order {
            Order::NewestFirst => {
                let end = passed.map_or(left.end, |offset| left.end.max(offset.saturating_add(1)));
                (left.start < end).then_some((partition, end))
            }
            Order::OldestFirst => {
                let start = passed.map_or(left.start, |offset| left.start.min(offset));
                (start < left.end).then_some((partition, start))
            }
        };
        (self.found, self.parts.into_iter().filter_map(go_on).gather())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The times of each partition's records; `None` where an offset has no record.
    type Log = Vec<Vec<Option<i64>>>;

    /// Searches for records whose time the filter wants. `from` are the offsets from which a search goes on.
    fn search(
        log: &Log,
        order: Order,
        wanted: usize,
        from: Option<&BTreeMap<i32, i64>>,
        filter: impl Fn(i64) -> bool,
    ) -> (Vec<Found<()>>, BTreeMap<i32, i64>, i64) {
        let parts = log.iter().zip(0..).filter_map(|(records, partition)| {
            let all = 0..records.len() as i64;
            let left = match (from, order) {
                (None, _) => all,
                (Some(from), Order::NewestFirst) => 0..*from.get(&partition)?,
                (Some(from), Order::OldestFirst) => *from.get(&partition)?..all.end,
            };
            Some((partition, left))
        });
        let mut search = Search::new(order, wanted, parts);
        while let Some(mut window) = search.next_window() {
            assert!(!window.offsets.is_empty());
            for offset in window.offsets.clone() {
                let Some(time) = log[window.partition as usize][offset as usize] else { continue };
                window.see(time);
                if filter(time) {
                    window.find(offset, time, ());
                }
            }
            search.note(window);
        }
        let seen = search.seen;
        let (found, rest) = search.end();
        (found, rest, seen)
    }

    fn places(found: &[Found<()>]) -> Vec<(i64, i32, i64)> {
        found.iter().map(|found| (found.time, found.partition, found.offset)).collect()
    }

    #[test]
    fn few_records_are_read_for_the_newest() {
        let log: Log = (0..4).map(|partition| (0..100_000).map(|n| Some(4 * n + partition)).collect()).collect();
        let (found, rest, seen) = search(&log, Order::NewestFirst, 50, None, |_| true);
        assert_eq!(places(&found)[..2], [(399_999, 3, 99_999), (399_998, 2, 99_999)]);
        assert!(found.len() == 50 && rest.len() == 4 && seen < 1000, "{seen}");
        let (found, _, seen) = search(&log, Order::OldestFirst, 50, None, |_| true);
        assert!(found[49].time == 49 && seen < 1000, "{seen}");
    }

    #[test]
    fn a_timestamp_out_of_order_does_not_stall_paging() {
        let log: Log = vec![(1..200).chain([0]).map(Some).collect()];
        assert_eq!(search(&log, Order::NewestFirst, 50, None, |_| true).1, BTreeMap::from([(0, 150)]));
        let log: Log = vec![[200].into_iter().chain(1..200).map(Some).collect()];
        assert_eq!(search(&log, Order::OldestFirst, 50, None, |_| true).1, BTreeMap::from([(0, 50)]));
    }

    #[test]
    fn a_gap_is_crossed_quickly() {
        let mut records = vec![None; 1_000_000];
        records[3] = Some(7);
        let mut search = Search::<()>::new(Order::NewestFirst, 50, [(0, 0..1_000_000)]);
        let mut windows = 0;
        while let Some(mut window) = search.next_window() {
            windows += 1;
            records[window.offsets.start as usize..window.offsets.end as usize]
                .iter()
                .flatten()
                .for_each(|t| window.see(*t));
            search.note(window);
        }
        assert!(windows < 10 && search.seen == 1, "{windows}");
    }

    #[test]
    fn partitions_that_cannot_be_read_are_left_out() {
        let mut search = Search::<()>::new(Order::OldestFirst, 5, [(0, 0..9), (1, 0..0)]);
        assert_eq!(search.next_window().map(|window| (window.partition, window.offsets)), Some((0, 0..8)));
        search.give_up(0);
        assert!(search.next_window().is_none() && search.end().1.is_empty());
    }

    fn logs() -> impl Strategy<Value = Log> {
        let record = prop_oneof![3 => (0..9_i64).prop_map(Some), 1 => Just(None)];
        let partition = prop::collection::vec(record, 0..200).prop_map(|steps| {
            let mut time = 0;
            let mut at = |step: i64| {
                time += step;
                time
            };
            steps.into_iter().map(|step| step.map(&mut at)).collect::<Vec<_>>()
        });
        let disordered = prop::collection::vec(prop::option::of(0..900_i64), 0..200);
        prop_oneof![prop::collection::vec(partition, 0..6), prop::collection::vec(disordered, 0..6)]
    }

    proptest! {
        #[test]
        fn pages_have_each_record_once_and_in_order(log in logs(), wanted in 1..30_usize, is_newest in any::<bool>(), every in 1..20_i64) {
            let order = if is_newest { Order::NewestFirst } else { Order::OldestFirst };
            let is_wanted = |time: i64| time % every == 0;
            let all = log.iter().zip(0..).flat_map(|(records, partition)| {
                records.iter().zip(0..).filter_map(move |(time, offset)| Some((time.filter(|time| is_wanted(*time))?, partition, offset)))
            });
            let mut expected: Vec<(i64, i32, i64)> = all.collect();
            expected.sort_unstable();
            let (mut found, mut from) = (Vec::new(), None);
            loop {
                let (page, rest, _) = search(&log, order, wanted, from.as_ref(), is_wanted);
                prop_assert!(page.len() == wanted || rest.is_empty(), "{} found, but {rest:?} left", page.len());
                let times: Vec<i64> = page.iter().map(|found| order.rank(found.time)).collect();
                prop_assert!(times.is_sorted());
                found.extend(places(&page));
                prop_assert!(found.len() <= expected.len(), "the pages repeat records");
                if rest.is_empty() {
                    break;
                }
                from = Some(rest);
            }
            let times: Vec<i64> = found.iter().map(|(time, ..)| order.rank(*time)).collect();
            let is_ordered = log.iter().all(|records| records.iter().flatten().is_sorted());
            prop_assert!(times.is_sorted() || !is_ordered);
            found.sort_unstable();
            prop_assert_eq!(found, expected);
        }
    }
}
