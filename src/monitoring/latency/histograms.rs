//! Latency histograms by API and part of the request: for the current window of time, the previous one, and all earlier
//! ones together.
//!
//! A histogram has three thousand cells, so nothing here works on all of them at once: each begins a new window when it
//! is next used, and reports read one after another ([`LatencyHistograms::parts`], [`LatencyHistograms::row`]).

use super::slowest::{Slow, SlowRequest, SlowestRing, Stall, slowest_of};
use super::{Distribution, Part, Timeline};
use hdrhistogram::{Counter, Histogram};
use std::collections::BTreeMap;

/// Number of slowest requests kept for each window.
const SLOWEST_MAX: usize = 64;
/// Length of a window.
const WINDOW_NANOS: u64 = 10_000_000_000;
/// Resolution of the histograms for short times.
const LOW_NANOS: u64 = 512;
/// Longest time in the histograms. Longer ones count as this.
const HIGH_NANOS: u64 = 300_000_000_000;
/// Significant digits of the histograms: values are off by less than 1 %.
const DIGITS: u8 = 2;
/// Requests are added to the histograms in groups of this size. The histograms are usually not in the processor's caches,
/// so only the first request of a group is slow to add.
const PENDING_MAX: usize = 32;

/// The period that a report covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Span {
    /// The last 10 to 20 seconds.
    Recent,
    /// Since the start.
    All,
}

fn histogram<C: Counter>() -> Histogram<C> {
    Histogram::new_with_bounds(LOW_NANOS, HIGH_NANOS, DIGITS).expect("the bounds are in order")
}

/// Moves all times of a window into the histogram of all earlier windows.
fn settle(earlier: &mut Histogram<u64>, window: &mut Histogram<u32>) {
    if window.is_empty() {
        return;
    }
    for step in window.iter_recorded() {
        earlier.saturating_record_n(step.value_iterated_to(), u64::from(step.count_at_value()));
    }
    window.reset();
}

/// The histograms of one part of one API's requests.
#[derive(Debug)]
struct Times {
    /// The window whose requests are in `current`.
    window: u64,
    current: Histogram<u32>,
    previous: Histogram<u32>,
    earlier: Histogram<u64>,
}

impl Times {
    fn new(window: u64) -> Self {
        Self { window, current: histogram(), previous: histogram(), earlier: histogram() }
    }

    /// Begins a later window.
    fn roll(&mut self, window: u64) {
        if window <= self.window {
            return;
        }
        std::mem::swap(&mut self.current, &mut self.previous);
        // After the swap, `current` still holds the window that is now neither current nor previous.
        settle(&mut self.earlier, &mut self.current);
        if window > self.window + 1 {
            settle(&mut self.earlier, &mut self.previous);
        }
        self.window = window;
    }

    fn of(&self, span: Span) -> Distribution {
        let mut sum = Distribution::default();
        if span == Span::All {
            sum.add_histogram(&self.earlier);
        }
        sum.add_histogram(&self.previous);
        sum.add_histogram(&self.current);
        sum
    }
}

/// The requests of one API since the start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Totals {
    /// Number of requests.
    pub count: u64,
    /// Nanoseconds spent in each part, in the order of [`Part::ALL`].
    pub nanos: [u128; Part::ALL.len()],
    /// Numbers of requests by their whole time: one for each bound, then one for all longer requests.
    pub buckets: Vec<u64>,
}

impl Totals {
    fn new(bounds: usize) -> Self {
        Self { count: 0, nanos: [0; Part::ALL.len()], buckets: vec![0; bounds + 1] }
    }

    /// Adds the requests of another shard. Both must come from histograms with the same bounds.
    pub fn add(&mut self, other: &Self) {
        assert_eq!(self.buckets.len(), other.buckets.len(), "the histograms have the same bounds");
        self.count += other.count;
        self.nanos.iter_mut().zip(&other.nanos).for_each(|(sum, nanos)| *sum += nanos);
        self.buckets.iter_mut().zip(&other.buckets).for_each(|(sum, count)| *sum += count);
    }

    /// Returns the nanoseconds that all requests spent in a part.
    pub fn spent_in(&self, part: Part) -> u128 {
        self.nanos[part.index()]
    }
}

/// The histograms and totals of one API.
#[derive(Debug)]
struct ApiTimes {
    /// In the order of [`Part::ALL`]. Each is created when it is first needed.
    times: [Option<Box<Times>>; Part::ALL.len()],
    totals: Totals,
}

impl ApiTimes {
    fn new(bounds: usize) -> Self {
        Self { times: Default::default(), totals: Totals::new(bounds) }
    }

    fn record(&mut self, timeline: &Timeline, window: u64, bounds: &[u64]) {
        let total = timeline.total();
        self.totals.count += 1;
        self.totals.buckets[bounds.partition_point(|bound| *bound < total)] += 1;
        for (at, spent) in timeline.spent_in_parts().into_iter().enumerate() {
            if spent > 0 || Part::ALL[at] == Part::Whole {
                let times = self.times[at].get_or_insert_with(|| Box::new(Times::new(window)));
                times.roll(window);
                times.current.saturating_record(spent);
                self.totals.nanos[at] += u128::from(spent);
            }
        }
    }
}

/// The latencies of all requests on the connections of one shard.
#[derive(Debug)]
pub struct LatencyHistograms {
    shard: u16,
    /// The latest window that a request ended in, or for which a report was made.
    window: u64,
    /// The bounds of [`Totals::buckets`], in nanoseconds.
    bounds: &'static [u64],
    /// Requests of the current window, with their API keys, that are not in the histograms yet: fewer than [`PENDING_MAX`].
    pending: Vec<(i16, Timeline)>,
    apis: BTreeMap<i16, ApiTimes>,
    slowest: SlowestRing,
}

impl LatencyHistograms {
    /// Starts without requests, for the shard with this number. `bounds` are the upper bounds of [`Totals::buckets`] in
    /// nanoseconds, in ascending order.
    pub fn new(shard: u16, bounds: &'static [u64]) -> Self {
        let (pending, apis) = (Vec::with_capacity(PENDING_MAX), BTreeMap::new());
        Self { shard, window: 0, bounds, pending, apis, slowest: SlowestRing::new(SLOWEST_MAX) }
    }

    /// Records an answered request. `details` is called only if the request is one of the slowest; it returns the request's
    /// details and the longest stall during it.
    pub fn record(&mut self, api: i16, timeline: &Timeline, details: impl FnOnce() -> (SlowRequest, Option<Stall>)) {
        self.roll(timeline.ended());
        if self.slowest.wants(timeline) {
            let (request, stall) = details();
            self.slowest.push(Slow { shard: self.shard, request, timeline: *timeline, stall });
        }
        self.pending.push((api, *timeline));
        if self.pending.len() == PENDING_MAX {
            self.add_pending();
        }
    }

    /// Adds pending requests to the histograms.
    fn add_pending(&mut self) {
        let (window, bounds) = (self.window, self.bounds);
        for (api, timeline) in &self.pending {
            let times = self.apis.entry(*api).or_insert_with(|| ApiTimes::new(bounds.len()));
            times.record(timeline, window, bounds);
        }
        self.pending.clear();
    }

    /// Begins the window of the time `now`, unless it has begun. The histograms follow when they are next used.
    fn roll(&mut self, now: u64) {
        let window = now / WINDOW_NANOS;
        if window <= self.window {
            return;
        }
        self.add_pending();
        self.slowest.roll(window);
        self.window = window;
    }

    /// Returns the API key and part of each histogram, in this order.
    pub fn parts(&mut self) -> Vec<(i16, Part)> {
        self.add_pending();
        let mut parts = Vec::new();
        for (api, of_api) in &self.apis {
            let used = Part::ALL.into_iter().zip(&of_api.times).filter(|(_, times)| times.is_some());
            parts.extend(used.map(|(part, _)| (*api, part)));
        }
        parts
    }

    /// Returns one histogram at `now`; `None` if it has no request in this period.
    pub fn row(&mut self, api: i16, part: Part, span: Span, now: u64) -> Option<Row> {
        self.roll(now);
        self.add_pending();
        let times = self.apis.get_mut(&api)?.times[part.index()].as_mut()?;
        times.roll(self.window);
        let times = times.of(span);
        (times.count() > 0).then_some(Row { api, part, times })
    }

    /// Returns the totals of each API since the start.
    pub fn totals(&mut self) -> Vec<(i16, Totals)> {
        self.add_pending();
        self.apis.iter().map(|(api, times)| (*api, times.totals.clone())).collect()
    }

    /// Returns the `count` slowest of the recent requests at `now`.
    pub fn slowest(&mut self, count: usize, now: u64) -> Vec<Slow> {
        self.roll(now);
        self.slowest.slowest(count)
    }
}

/// The times of one part of one API's requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The API key.
    pub api: i16,
    /// The part of the requests.
    pub part: Part,
    /// The times. Requests that spent none in this part are left out.
    pub times: Distribution,
}

/// Statistics of a histogram. Times are in nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Number of requests that spent time in the part.
    pub count: u64,
    /// The mean.
    pub mean: u64,
    /// The median.
    pub p50: u64,
    /// The 90th percentile.
    pub p90: u64,
    /// The 99th percentile.
    pub p99: u64,
    /// The 99.9th percentile.
    pub p999: u64,
    /// The longest time.
    pub max: u64,
}

impl Row {
    /// Returns statistics of the times.
    pub fn summary(&self) -> Summary {
        let times = &self.times;
        let at = |quantile| times.quantile(quantile, 0);
        Summary {
            count: times.count(),
            mean: times.mean(),
            p50: at(0.5),
            p90: at(0.9),
            p99: at(0.99),
            p999: at(0.999),
            max: times.max(),
        }
    }
}

/// A copy of the latencies in a [`LatencyHistograms`], or of those of several shards.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// Sorted by API and part.
    pub rows: Vec<Row>,
    /// Slowest first.
    pub slowest: Vec<Slow>,
}

impl Snapshot {
    /// Adds a histogram of another shard.
    pub fn add_row(&mut self, row: Row) {
        match self.rows.binary_search_by_key(&(row.api, row.part), |known| (known.api, known.part)) {
            Ok(at) => self.rows[at].times.add(&row.times),
            Err(at) => self.rows.insert(at, row),
        }
    }

    /// Adds slow requests of another shard, and keeps the `most` slowest of both.
    pub fn add_slowest(&mut self, others: Vec<Slow>, most: usize) {
        let all = std::mem::take(&mut self.slowest).into_iter().chain(others).collect();
        self.slowest = slowest_of(all, most);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::latency::Stage;
    use proptest::prelude::*;

    const MS: u64 = 1_000_000;

    fn new_histograms(shard: u16) -> LatencyHistograms {
        LatencyHistograms::new(shard, &[2 * MS, 10 * MS])
    }

    fn answered(histograms: &mut LatencyHistograms, at: u64, device: u64) {
        let mut timeline = Timeline::begin(at);
        timeline.mark(Stage::Device, at + device);
        timeline.mark(Stage::Send, at + device + MS);
        histograms.record(0, &timeline, || (SlowRequest::default(), None));
    }

    /// Reads all histograms, as reports do.
    fn report(histograms: &mut LatencyHistograms, span: Span, slowest: usize, now: u64) -> Snapshot {
        let parts = histograms.parts().into_iter();
        let rows = parts.filter_map(|(api, part)| histograms.row(api, part, span, now)).collect();
        Snapshot { rows, slowest: histograms.slowest(slowest, now) }
    }

    fn of(snapshot: &Snapshot, part: Part) -> Summary {
        snapshot.rows.iter().find(|row| row.part == part).map(Row::summary).unwrap_or_default()
    }

    fn near(value: u64, expected: u64) -> bool {
        value.abs_diff(expected) <= expected / 100
    }

    #[test]
    fn each_part_of_a_request_has_its_own_histogram() {
        let mut histograms = new_histograms(3);
        (1..=100).for_each(|i| answered(&mut histograms, 0, i * MS));
        let found = report(&mut histograms, Span::Recent, 2, 5 * MS);
        let (device, all) = (of(&found, Part::Stage(Stage::Device)), of(&found, Part::Whole));
        assert_eq!((device.count, all.count), (100, 100));
        assert!(near(device.p50, 50 * MS) && near(device.p99, 99 * MS) && near(device.max, 100 * MS), "{device:?}");
        assert!(near(device.mean, 50_500_000), "{device:?}");
        assert!(near(all.p50, 51 * MS), "{all:?}");
        assert_eq!(of(&found, Part::Local), device, "the time to send is not local");
        assert_eq!(of(&found, Part::Stage(Stage::Hop)).count, 0);
        let slowest: Vec<u64> = found.slowest.iter().map(|s| s.timeline.total()).collect();
        assert_eq!(slowest, [101 * MS, 100 * MS]);
        assert!(found.slowest.iter().all(|s| s.shard == 3));
    }

    #[test]
    fn the_current_and_the_previous_window_are_recent() {
        let mut histograms = new_histograms(0);
        answered(&mut histograms, 0, MS);
        answered(&mut histograms, WINDOW_NANOS, 5 * MS);
        let mut count = |span, now| of(&report(&mut histograms, span, 9, now), Part::Whole).count;
        assert_eq!(count(Span::Recent, WINDOW_NANOS), 2);
        assert_eq!(count(Span::Recent, 2 * WINDOW_NANOS), 1);
        assert_eq!(count(Span::All, 2 * WINDOW_NANOS), 2);
        assert_eq!(histograms.slowest(9, 2 * WINDOW_NANOS).len(), 1);
        let much_later = report(&mut histograms, Span::Recent, 9, 9 * WINDOW_NANOS);
        assert!(much_later.rows.is_empty() && much_later.slowest.is_empty());
        let all = of(&report(&mut histograms, Span::All, 9, 9 * WINDOW_NANOS), Part::Whole);
        assert!(all.count == 2 && near(all.max, 6 * MS), "{all:?}");
    }

    #[test]
    fn a_histogram_that_was_not_used_for_windows_holds_no_recent_requests() {
        let mut histograms = new_histograms(0);
        answered(&mut histograms, 0, MS);
        let mut timeline = Timeline::begin(5 * WINDOW_NANOS);
        timeline.mark(Stage::Read, 5 * WINDOW_NANOS + MS);
        histograms.record(1, &timeline, || (SlowRequest::default(), None));
        let found = report(&mut histograms, Span::Recent, 9, 5 * WINDOW_NANOS);
        assert!(found.rows.iter().all(|row| row.api == 1) && !found.rows.is_empty(), "{found:?}");
    }

    #[test]
    fn an_earlier_time_does_not_begin_a_window() {
        let mut histograms = new_histograms(0);
        answered(&mut histograms, 3 * WINDOW_NANOS, MS);
        // A request that ended in an earlier window.
        answered(&mut histograms, 0, MS);
        assert_eq!(of(&report(&mut histograms, Span::Recent, 9, 3 * WINDOW_NANOS), Part::Whole).count, 2);
    }

    #[test]
    fn latencies_of_shards_are_added() {
        let (mut one, mut two) = (new_histograms(0), new_histograms(1));
        answered(&mut one, 0, MS);
        (0..3).for_each(|_| answered(&mut two, 0, 9 * MS));
        let mut sum = report(&mut one, Span::All, 2, MS);
        let other = report(&mut two, Span::All, 2, MS);
        sum.add_slowest(other.slowest, 2);
        other.rows.into_iter().for_each(|row| sum.add_row(row));
        assert_eq!(of(&sum, Part::Stage(Stage::Device)).count, 4);
        assert!(near(of(&sum, Part::Whole).max, 10 * MS));
        assert_eq!(sum.slowest.iter().map(|s| s.shard).collect::<Vec<_>>(), [1, 1]);
        let parts: Vec<_> = sum.rows.iter().map(|row| row.part).collect();
        assert_eq!(parts, [Part::Stage(Stage::Device), Part::Stage(Stage::Send), Part::Local, Part::Whole]);

        let (mut totals, other) = (one.totals().remove(0).1, two.totals().remove(0).1);
        totals.add(&other);
        assert_eq!((totals.count, &totals.buckets[..]), (4, &[1, 3, 0][..]), "an upper bound is within its bucket");
        assert_eq!(totals.spent_in(Part::Stage(Stage::Device)), 28 * u128::from(MS));
        assert_eq!(totals.spent_in(Part::Whole), 32 * u128::from(MS));
    }

    proptest! {
        #[test]
        fn pending_requests_are_in_all_reports(
            // Time since the previous request, duration, API key.
            requests in prop::collection::vec((0..WINDOW_NANOS / 40, 1..100 * MS, 0..3_i16), 0..200),
        ) {
            let (mut histograms, mut settled) = (new_histograms(0), new_histograms(0));
            let mut now = 0;
            for (later, device, api) in &requests {
                now += later;
                let mut timeline = Timeline::begin(now);
                timeline.mark(Stage::Device, now + device);
                for histograms in [&mut histograms, &mut settled] {
                    histograms.record(*api, &timeline, || (SlowRequest::default(), None));
                }
                settled.add_pending();
                prop_assert!(histograms.pending.len() < PENDING_MAX && histograms.pending.capacity() == PENDING_MAX);
            }
            let now = now + 100 * MS;
            let all = report(&mut settled, Span::All, 0, now).rows;
            let count: u64 = all.iter().filter(|row| row.part == Part::Whole).map(|row| row.times.count()).sum();
            prop_assert_eq!(count, requests.len() as u64);
            prop_assert_eq!(report(&mut histograms, Span::All, 0, now).rows, all);
            let recent = report(&mut settled, Span::Recent, 0, now).rows;
            prop_assert_eq!(report(&mut histograms, Span::Recent, 0, now).rows, recent);
            prop_assert_eq!(histograms.totals(), settled.totals());
        }
    }

    #[test]
    fn every_report_adds_pending_requests_first() {
        let answers: [fn(&mut LatencyHistograms) -> usize; 3] = [
            |histograms| histograms.parts().iter().filter(|(_, part)| *part == Part::Whole).count(),
            |histograms| histograms.row(0, Part::Whole, Span::Recent, 5 * MS).iter().count(),
            |histograms| histograms.totals().len(),
        ];
        for answer in answers {
            let mut histograms = new_histograms(0);
            answered(&mut histograms, 0, MS);
            assert_eq!((histograms.pending.len(), answer(&mut histograms), histograms.pending.len()), (1, 1, 0));
        }
    }

    #[test]
    fn times_above_the_limit_count_as_the_limit() {
        let mut histograms = new_histograms(0);
        answered(&mut histograms, 0, 10 * HIGH_NANOS);
        let all = of(&report(&mut histograms, Span::All, 1, 0), Part::Whole);
        assert!(all.count == 1 && near(all.max, HIGH_NANOS), "{all:?}");
    }
}
