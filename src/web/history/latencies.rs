//! How long requests took on each core in the last hour, and the slowest of them. Intended waiting, such as that of
//! consumers for records, does not count.

use super::{CORES_MAX, POINTS_MAX, Timeline};
use coreline_client::slow_requests::{busy, stage_of};
use coreline_formats::cold::Order;
use coreline_formats::protocol::ApiKey;
use coreline_formats::protocol::describe_latency::{DescribeLatencyResponse, LatencyRow, SlowRow};
use coreline_monitoring::latency::Stage;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Cores that have a line for each stage.
const STAGE_CORES_MAX: usize = 512;
/// Cores whose slowest request is kept of each measurement.
const SLOW_CORES_MAX: usize = 64;
/// Other slow requests that are kept of each measurement.
const SLOW_MAX: usize = 20;
/// Characters that are kept of a client id and other texts.
const TEXT_MAX: usize = 100;

/// A slow request.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SlowRequest {
    /// The broker that has answered it.
    pub broker: i32,
    /// When it ended, in milliseconds since the epoch.
    pub ended_ms: i64,
    /// What it was, and how long each stage took. Its `ended_ago` is 0.
    pub request: SlowRow,
}

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct Latencies {
    /// By broker and core: the time of the slowest request, in nanoseconds.
    pub longest: Timeline<(i32, i32)>,
    /// By broker and core: the time within which 99 of 100 requests were answered, in nanoseconds.
    pub p99: Timeline<(i32, i32)>,
    /// By stage, then by broker and core: the longest time that a request has spent in it, in nanoseconds.
    pub stages: BTreeMap<Stage, Timeline<(i32, i32)>>,
    /// By broker: the last measurement of all its cores together. Brokers that did not answer are missing.
    pub newest: BTreeMap<i32, Vec<LatencyRow>>,
    /// Slow requests of each measurement, slowest first. No request is there twice.
    slow: VecDeque<Vec<SlowRequest>>,
}

impl Default for Latencies {
    fn default() -> Self {
        let [longest, p99] = [CORES_MAX; 2].map(Timeline::new);
        let stages = Stage::ALL.map(|stage| (stage, Timeline::new(STAGE_CORES_MAX))).into();
        Self { longest, p99, stages, newest: BTreeMap::new(), slow: VecDeque::new() }
    }
}

impl Latencies {
    /// Notes what each broker has said about its last seconds. `at_ms` is the time since the epoch.
    pub(crate) fn note(&mut self, at_ms: i64, found: BTreeMap<i32, DescribeLatencyResponse>) {
        let (mut longest, mut p99) = (BTreeMap::new(), BTreeMap::new());
        let mut stages: BTreeMap<Stage, BTreeMap<(i32, i32), i64>> = BTreeMap::new();
        let mut slow = Vec::new();
        self.newest.clear();
        for (broker, found) in found {
            self.newest.insert(broker, found.rows.iter().filter(|row| row.shard < 0).cloned().collect());
            let mut cores: BTreeMap<i32, Vec<&LatencyRow>> = BTreeMap::new();
            for row in found.rows.iter().filter(|row| row.shard >= 0) {
                cores.entry(row.shard).or_default().push(row);
            }
            for (core, rows) in cores {
                let kinds = without_waiting(&rows);
                longest.insert((broker, core), kinds.iter().map(|(_, nanos)| nanos[5]).max().unwrap_or(0));
                p99.insert((broker, core), p99_of(&kinds));
                for (stage, row) in rows.iter().filter_map(|row| Some((stage_of(row.stage)?, row))) {
                    let longest = stages.entry(stage).or_default().entry((broker, core)).or_default();
                    *longest = row.nanos[5].max(*longest);
                }
            }
            for request in found.slowest {
                let longest = longest.entry((broker, request.shard)).or_default();
                *longest = busy(&request).max(*longest);
                slow.push(slow_request(at_ms, broker, request));
            }
        }
        let nanos = |(core, nanos): ((i32, i32), i64)| (core, nanos as f64);
        self.longest.push(at_ms, longest.into_iter().map(nanos));
        self.p99.push(at_ms, p99.into_iter().map(nanos));
        for (stage, timeline) in &mut self.stages {
            timeline.push(at_ms, stages.remove(stage).into_iter().flatten().map(nanos));
        }
        self.note_slow(slow);
    }

    /// Keeps the slowest request of each core, so that every minute has one, and some others. Brokers return those of
    /// the last 10 to 20 seconds, so the same one comes twice.
    fn note_slow(&mut self, mut slow: Vec<SlowRequest>) {
        let is_same = |a: &SlowRequest, b: &SlowRequest| (a.broker, &a.request) == (b.broker, &b.request);
        slow.retain(|new| !self.slow().any(|known| is_same(known, new)));
        slow.order_by_key(|slow| Reverse(busy(&slow.request)));
        let (mut cores, mut others) = (BTreeSet::new(), 0);
        slow.retain(|slow| {
            if cores.len() < SLOW_CORES_MAX && cores.insert((slow.broker, slow.request.shard)) {
                return true;
            }
            others += 1;
            others <= SLOW_MAX
        });
        self.slow.push_back(slow);
        if self.slow.len() > POINTS_MAX {
            self.slow.pop_front();
        }
    }

    /// Returns the p99 of Produce requests over all brokers in the last measurement, in nanoseconds; `None` if there were none.
    pub(crate) fn produce_p99(&self) -> Option<i64> {
        let rows = self
            .newest
            .values()
            .flatten()
            .filter(|row| row.api == ApiKey::Produce as i16 && row.stage < 0 && row.count > 0);
        let kinds: Vec<Kind> = rows.map(|row| (row.count, row.nanos)).collect();
        (!kinds.is_empty()).then(|| p99_of(&kinds))
    }

    /// Returns the slow requests of the last hour.
    pub(crate) fn slow(&self) -> impl Iterator<Item = &SlowRequest> {
        self.slow.iter().flatten()
    }
}

fn slow_request(at_ms: i64, broker: i32, mut request: SlowRow) -> SlowRequest {
    let ended_ms = at_ms.saturating_sub(std::mem::take(&mut request.ended_ago) / 1_000_000);
    let task = request.stall.as_mut().map(|(task, _)| task);
    for text in [Some(&mut request.client_id), Some(&mut request.peer), task].into_iter().flatten() {
        if let Some((end, _)) = text.char_indices().nth(TEXT_MAX) {
            text.truncate(end);
        }
    }
    SlowRequest { broker, ended_ms, request }
}

/// The number of requests of one kind, and their mean, p50, p90, p99, p99.9 and maximum in nanoseconds.
type Kind = (i64, [i64; 6]);

/// Returns the times of each API on one core without intended waiting. An API that waits has its longest other stage
/// instead of the whole request: what it really took lies between the two.
fn without_waiting(rows: &[&LatencyRow]) -> Vec<Kind> {
    let mut apis: BTreeMap<i16, Vec<&LatencyRow>> = BTreeMap::new();
    rows.iter().for_each(|row| apis.entry(row.api).or_default().push(row));
    let one = |rows: Vec<&LatencyRow>| {
        let is_wait = |row: &LatencyRow| stage_of(row.stage) == Some(Stage::Wait);
        let whole = rows.iter().find(|row| row.stage < 0)?;
        if !rows.iter().any(|row| is_wait(row)) {
            return Some((whole.count, whole.nanos));
        }
        let mut longest = [0; 6];
        for row in rows.iter().filter(|row| row.stage >= 0 && !is_wait(row)) {
            longest.iter_mut().zip(row.nanos).for_each(|(longest, nanos)| *longest = nanos.max(*longest));
        }
        Some((whole.count, longest))
    };
    apis.into_values().filter_map(one).collect()
}

/// Returns the 99th percentile of several kinds of requests together. For one kind it is exact; otherwise it is at most one
/// step of the kinds' own percentiles too long.
fn p99_of(kinds: &[Kind]) -> i64 {
    /// So many of 1000 requests took at most as long as this percentile, and longer than the one before it.
    const STEPS: [(usize, i128); 5] = [(1, 500), (2, 400), (3, 90), (4, 9), (5, 1)];
    let steps = |(count, nanos): &Kind| STEPS.map(|(at, share)| (nanos[at], share * i128::from(*count)));
    let mut steps: Vec<(i64, i128)> = kinds.iter().flat_map(steps).collect();
    steps.order_by(|a, b| b.cmp(a));
    let all: i128 = steps.iter().map(|(_, requests)| requests).sum();
    let mut slowest = 0;
    for (nanos, requests) in steps {
        slowest += requests;
        if slowest * 100 > all {
            return nanos;
        }
    }
    0
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn row(shard: i32, api: i16, stage: i8, nanos: [i64; 6]) -> LatencyRow {
        LatencyRow { shard, api, stage, count: 1000, nanos }
    }

    fn slow(shard: i32, nanos: i64, ended_ago: i64) -> SlowRow {
        SlowRow { shard, stages: vec![(7, nanos)], ended_ago, client_id: "ä".repeat(200), ..SlowRow::default() }
    }

    fn answer(rows: Vec<LatencyRow>, slowest: Vec<SlowRow>) -> BTreeMap<i32, DescribeLatencyResponse> {
        BTreeMap::from([(1, DescribeLatencyResponse { shards: 2, rows, slowest })])
    }

    #[test]
    fn intended_waiting_does_not_count() {
        let mut latencies = Latencies::default();
        let rows = vec![
            row(-1, 0, -1, [9999; 6]),
            row(0, 0, -1, [1, 1, 2, 3, 4, 5]),
            // A fetch waits for records (stage 9), and is read from the disk (stage 8).
            row(1, 1, -1, [500; 6]),
            row(1, 1, 8, [1, 2, 3, 4, 5, 6]),
            row(1, 1, 9, [490; 6]),
        ];
        let of_all_cores = rows[..1].to_vec();
        latencies.note(1, answer(rows, vec![slow(0, 50, 0)]));
        assert_eq!(latencies.newest, BTreeMap::from([(1, of_all_cores)]));
        assert_eq!((latencies.produce_p99(), Latencies::default().produce_p99()), (Some(9999), None));
        let latest =
            |line: &Timeline<(i32, i32)>| line.latest().map(|(core, nanos)| (*core, nanos)).collect::<Vec<_>>();
        assert_eq!(latest(&latencies.longest), [((1, 0), 50.0), ((1, 1), 6.0)], "the slow request was one of them");
        assert_eq!(latest(&latencies.p99), [((1, 0), 3.0), ((1, 1), 4.0)]);
        let of_stage = |stage| latest(&latencies.stages[&stage]);
        assert_eq!((of_stage(Stage::Read), of_stage(Stage::Send)), (vec![((1, 1), 6.0)], vec![]));
    }

    #[test]
    fn each_slow_request_is_kept_once_and_for_an_hour() {
        let mut latencies = Latencies::default();
        latencies.note(20_000, answer(Vec::new(), vec![slow(0, 7, 5_000_000_000)]));
        latencies.note(35_000, answer(Vec::new(), vec![slow(0, 8, 0), slow(0, 7, 20_000_000_000)]));
        let found: Vec<_> = latencies.slow().map(|slow| (slow.ended_ms, busy(&slow.request))).collect();
        assert_eq!(found, [(15_000, 7), (35_000, 8)]);
        assert!(latencies.slow().all(|slow| slow.request.client_id.chars().count() == TEXT_MAX));
        let many = (100..150).map(|nanos| slow(0, nanos, 0)).chain([slow(1, 9, 0)]).collect();
        latencies.note(50_000, answer(Vec::new(), many));
        let slowest = latencies.slow().map(|slow| busy(&slow.request)).skip(2).collect::<Vec<_>>();
        assert_eq!(slowest, (129..150).rev().chain([9]).collect::<Vec<_>>(), "the slowest of each core, and 20 others");
        (0..POINTS_MAX as i64).for_each(|at| latencies.note(60_000 + at, BTreeMap::new()));
        assert_eq!(latencies.slow().count(), 0);
    }

    proptest! {
        #[test]
        fn the_percentile_of_one_kind_is_its_own(count in 1..i64::MAX, nanos: [i64; 6]) {
            let mut nanos = nanos;
            nanos.sort_unstable();
            prop_assert_eq!(p99_of(&[(count, nanos)]), nanos[3]);
        }

        #[test]
        fn the_percentile_of_several_kinds_lies_between_theirs(
            kinds in prop::collection::vec((1..i64::MAX, any::<[i64; 6]>()), 1..5),
        ) {
            let sorted = |(count, mut nanos): Kind| {
                nanos.sort_unstable();
                (count, nanos)
            };
            let kinds: Vec<Kind> = kinds.into_iter().map(sorted).collect();
            let found = p99_of(&kinds);
            prop_assert!(kinds.iter().any(|(_, nanos)| nanos[3] <= found));
            prop_assert!(kinds.iter().any(|(_, nanos)| found <= nanos[5]));
        }
    }
}
