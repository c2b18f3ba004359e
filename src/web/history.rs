//! What was measured in the last hour, for the charts of the console. It is kept in memory only, and bounded. No I/O:
//! `sampler` measures.

pub(crate) mod latencies;

use coreline_client::groups::Lags;
use coreline_formats::cold::Gather;
use coreline_formats::protocol::describe_load::{CoreRow, DescribeLoadResponse, TopicRow};
use coreline_formats::protocol::describe_objective::DescribeObjectiveResponse;
use latencies::Latencies;
use std::borrow::Borrow;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The time between two points.
pub(crate) const EVERY: Duration = Duration::from_secs(15);
/// The points of a line: those of one hour.
pub(crate) const POINTS_MAX: usize = 240;
/// Cores of the cluster that have a line.
const CORES_MAX: usize = 4096;
/// Topics that have a line.
const TOPICS_MAX: usize = 2000;
/// Groups that have a line, and topics of groups.
const GROUPS_MAX: usize = 2000;

/// Values over time, with a line for each key: the load of each core, for example.
#[derive(Debug)]
pub(crate) struct Timeline<K> {
    lines_max: usize,
    /// When each point was measured, in milliseconds since the epoch; the oldest first.
    times: VecDeque<i64>,
    /// Each line has as many values as there are times. Where nothing was measured, it is not a number.
    lines: BTreeMap<K, VecDeque<f32>>,
}

fn latest(line: &VecDeque<f32>) -> Option<f32> {
    line.back().copied().filter(|value| !value.is_nan())
}

impl<K: Ord> Timeline<K> {
    /// Creates a timeline with at most `lines_max` lines. If there are more, those with the smallest latest values are
    /// dropped.
    pub(crate) const fn new(lines_max: usize) -> Self {
        Self { lines_max, times: VecDeque::new(), lines: BTreeMap::new() }
    }

    /// Adds a point to each line. Lines without a value have a gap there.
    pub(crate) fn push(&mut self, at_ms: i64, values: impl IntoIterator<Item = (K, f64)>) {
        self.times.push_back(at_ms);
        self.lines.values_mut().for_each(|line| line.push_back(f32::NAN));
        let mut new = Vec::new();
        for (key, value) in values {
            match self.lines.get_mut(&key).and_then(VecDeque::back_mut) {
                Some(last) => *last = value as f32,
                None if value.is_nan() => {}
                None => new.push((key, value as f32)),
            }
        }
        if self.times.len() > POINTS_MAX {
            self.times.pop_front();
            for line in self.lines.values_mut() {
                line.pop_front();
            }
        }
        self.lines.retain(|_, line| line.iter().any(|value| !value.is_nan()));
        self.forget_smallest(&mut new);
        // Only now, because most of thousands of topics or groups get no line.
        let gaps = self.times.len() - 1;
        let line = |value| std::iter::repeat_n(f32::NAN, gaps).chain([value]).collect::<VecDeque<f32>>();
        self.lines.extend(new.into_iter().map(|(key, value)| (key, line(value))));
    }

    /// Makes room for the largest values of `new`, and drops the others. Of equal ones, those that have a line stay.
    fn forget_smallest(&mut self, new: &mut Vec<(K, f32)>) {
        if self.lines.len() + new.len() <= self.lines_max {
            return;
        }
        let Some(last) = self.lines_max.checked_sub(1) else { return new.clear() };
        let size = |line: &VecDeque<f32>| latest(line).unwrap_or(f32::MIN);
        let mut sizes: Vec<f32> = self.lines.values().map(size).chain(new.iter().map(|(_, size)| *size)).collect();
        let least = *sizes.select_nth_unstable_by(last, |a, b| b.total_cmp(a)).1;
        let mut equal = self.lines_max - sizes.iter().filter(|size| **size > least).count();
        let mut is_kept = |size: f32| {
            let is_kept = size > least || size == least && equal > 0;
            equal -= usize::from(is_kept && size == least);
            is_kept
        };
        self.lines.retain(|_, line| is_kept(size(line)));
        new.retain(|(_, size)| is_kept(*size));
    }

    /// Returns when the points were measured, in milliseconds since the epoch; the oldest first.
    pub(crate) fn times(&self) -> impl ExactSizeIterator<Item = i64> {
        self.times.iter().copied()
    }

    /// Returns the points of a line, one for each time; empty if there is none. `None` stands for a gap.
    pub(crate) fn line<Q: Ord + ?Sized>(&self, key: &Q) -> Vec<Option<f64>>
    where
        K: Borrow<Q>,
    {
        let line = self.lines.get(key).into_iter().flatten();
        line.map(|value| Some(f64::from(*value)).filter(|value| !value.is_nan())).collect()
    }

    /// Returns the keys of all lines, in their order.
    pub(crate) fn keys(&self) -> impl ExactSizeIterator<Item = &K> {
        self.lines.keys()
    }

    /// Returns the lines that have a latest value, in the order of their keys.
    pub(crate) fn latest(&self) -> impl Iterator<Item = (&K, f64)> {
        self.lines.iter().filter_map(|(key, line)| Some((key, f64::from(latest(line)?))))
    }
}

/// What a core does in a second, by the last two measurements.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct CoreRates {
    /// The part of the time during which it works, from 0 to 1; `None` if it polls all the time.
    pub busy: Option<f64>,
    /// Answered requests.
    pub requests: f64,
    /// Bytes from clients and other brokers.
    pub received: f64,
    /// Bytes to them.
    pub sent: f64,
    /// Bytes written to files.
    pub written: f64,
    /// Bytes read from files.
    pub read: f64,
    /// The latest totals.
    pub totals: CoreRow,
}

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct History {
    /// By broker and core: the part of the time during which the core works, from 0 to 1.
    pub busy: Timeline<(i32, i32)>,
    /// By topic: the bytes that clients have written to it in a second.
    pub intake: Timeline<String>,
    /// By topic: the records that clients now write to it in a second. Idle topics are missing.
    pub record_rates: BTreeMap<String, f64>,
    /// By broker: what its cores do now. Brokers that do not answer are missing.
    pub cores: BTreeMap<i32, Vec<CoreRates>>,
    /// By group: the records that it has not read yet.
    pub lags: Timeline<String>,
    /// By group and topic: the same.
    pub topic_lags: Timeline<(String, String)>,
    /// How long requests took.
    pub latencies: Latencies,
    /// By broker: the state of its latency objective. Empty if this node has none.
    pub objectives: BTreeMap<i32, DescribeObjectiveResponse>,
    loads: BTreeMap<i32, DescribeLoadResponse>,
}

impl Default for History {
    fn default() -> Self {
        Self {
            busy: Timeline::new(CORES_MAX),
            intake: Timeline::new(TOPICS_MAX),
            record_rates: BTreeMap::new(),
            cores: BTreeMap::new(),
            lags: Timeline::new(GROUPS_MAX),
            topic_lags: Timeline::new(GROUPS_MAX),
            latencies: Latencies::default(),
            objectives: BTreeMap::new(),
            loads: BTreeMap::new(),
        }
    }
}

impl History {
    /// Returns how long ago a broker has started, by its last answer.
    pub(crate) fn uptime(&self, broker: i32) -> Option<Duration> {
        let nanos = u64::try_from(self.loads.get(&broker)?.nanos).ok()?;
        Some(Duration::from_nanos(nanos))
    }

    /// Notes the totals of all brokers that have answered. `at_ms` is the time since the epoch.
    pub(crate) fn note_loads(&mut self, at_ms: i64, loads: BTreeMap<i32, DescribeLoadResponse>) {
        self.cores.clear();
        self.record_rates.clear();
        let mut intake = BTreeMap::<String, f64>::new();
        for (broker, load) in &loads {
            let Some(before) = self.loads.get(broker) else { continue };
            // Less time than before means that the broker has started again.
            let nanos = load.nanos.saturating_sub(before.nanos);
            if nanos <= 0 {
                continue;
            }
            let rate = |now: i64, before: i64| now.saturating_sub(before).max(0) as f64 * 1e9 / nanos as f64;
            let cores = load.cores.iter().filter_map(|core| {
                let before = before.cores.iter().find(|before| before.core == core.core)?;
                Some(core_rates(core, before, rate))
            });
            self.cores.insert(*broker, cores.collect());
            let known: BTreeMap<&str, (i64, i64)> =
                before.topics.iter().map(|topic| (topic.name.as_str(), (topic.bytes, topic.records))).gather();
            for TopicRow { name, bytes, records } in &load.topics {
                let (bytes_before, records_before) = known.get(name.as_str()).copied().unwrap_or_default();
                *intake.entry(name.clone()).or_default() += rate(*bytes, bytes_before);
                if *records > records_before {
                    *self.record_rates.entry(name.clone()).or_default() += rate(*records, records_before);
                }
            }
        }
        let busy = self.cores.iter().flat_map(|(broker, cores)| {
            cores.iter().filter_map(move |core| Some(((*broker, core.totals.core), core.busy?)))
        });
        self.busy.push(at_ms, busy);
        self.intake.push(at_ms, intake);
        self.loads = loads;
    }

    /// Notes how far groups are behind. Groups without committed offsets have no line. `at_ms` is the time since the epoch.
    pub(crate) fn note_lags(&mut self, at_ms: i64, lags: &Lags) {
        let of_groups = lags.iter().filter(|(_, topics)| !topics.is_empty());
        self.lags.push(
            at_ms,
            of_groups.map(|(group, topics)| (group.clone(), topics.values().map(|lag| *lag as f64).sum::<f64>())),
        );
        let of_topics = lags.iter().flat_map(|(group, topics)| {
            topics.iter().map(move |(topic, lag)| ((group.clone(), topic.clone()), *lag as f64))
        });
        self.topic_lags.push(at_ms, of_topics);
    }
}

fn core_rates(now: &CoreRow, before: &CoreRow, rate: impl Fn(i64, i64) -> f64) -> CoreRates {
    CoreRates {
        busy: (now.busy_nanos >= 0).then(|| (rate(now.busy_nanos, before.busy_nanos) / 1e9).min(1.0)),
        requests: rate(now.requests, before.requests),
        received: rate(now.received_bytes, before.received_bytes),
        sent: rate(now.sent_bytes, before.sent_bytes),
        written: rate(now.written_bytes, before.written_bytes),
        read: rate(now.read_bytes, before.read_bytes),
        totals: now.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn lines_have_gaps_and_end() {
        let mut timeline = Timeline::new(9);
        timeline.push(1, [("a", 1.0)]);
        timeline.push(2, [("b", 2.0)]);
        assert_eq!((timeline.line("a"), timeline.line("b")), (vec![Some(1.0), None], vec![None, Some(2.0)]));
        assert_eq!(timeline.latest().collect::<Vec<_>>(), [(&"b", 2.0)]);
        (0..POINTS_MAX as i64).for_each(|at| timeline.push(3 + at, [("b", 3.0)]));
        assert_eq!((timeline.line("a"), timeline.line("b").len()), (vec![], POINTS_MAX));
        assert_eq!((timeline.times().next(), timeline.times().len()), (Some(3), POINTS_MAX));
    }

    #[test]
    fn a_line_makes_no_room_for_an_equal_one() {
        let mut timeline = Timeline::new(1);
        timeline.push(1, [("b", 1.0)]);
        timeline.push(2, [("a", 1.0), ("b", 1.0), ("c", 1.0)]);
        assert_eq!((timeline.line("b"), timeline.keys().count()), (vec![Some(1.0); 2], 1));
        timeline.push(3, [("a", 2.0), ("b", 1.0)]);
        assert_eq!((timeline.line("a"), timeline.keys().count()), (vec![None, None, Some(2.0)], 1));
    }

    fn load(seconds: i64, busy_nanos: i64, bytes: &[(&str, i64)]) -> BTreeMap<i32, DescribeLoadResponse> {
        let core = CoreRow { core: 0, busy_nanos, requests: 10 * seconds, ..CoreRow::default() };
        let topics = bytes.iter().map(|(name, bytes)| TopicRow { name: (*name).into(), bytes: *bytes, records: 0 });
        let load = DescribeLoadResponse { nanos: seconds * 1_000_000_000, cores: vec![core], topics: topics.collect() };
        BTreeMap::from([(1, load.clone()), (2, load)])
    }

    #[test]
    fn rates_are_differences() {
        let mut history = History::default();
        history.note_loads(0, load(10, 1_000_000_000, &[("a", 100)]));
        assert!(history.cores.is_empty() && history.busy.latest().next().is_none());
        history.note_loads(1, load(12, 2_000_000_000, &[("a", 300), ("b", 8)]));
        let core = &history.cores[&1][0];
        assert_eq!((core.busy, core.requests, core.totals.requests), (Some(0.5), 10.0, 120));
        assert_eq!((history.uptime(1), history.uptime(3)), (Some(Duration::from_secs(12)), None));
        let intake: Vec<_> = history.intake.latest().map(|(topic, bytes)| (topic.as_str(), bytes)).collect();
        assert_eq!(intake, [("a", 200.0), ("b", 8.0)], "of both brokers");
        history.note_loads(2, load(1, 0, &[]));
        assert!(history.cores.is_empty(), "they have started again");
        history.note_loads(3, load(2, -1, &[]));
        assert_eq!(history.cores[&2][0].busy, None, "it polls all the time");
    }

    #[test]
    fn groups_have_a_lag_in_all_and_by_topic() {
        let mut history = History::default();
        let lags = |all: &[(&str, &[(&str, i64)])]| -> Lags {
            let topics = |topics: &[(&str, i64)]| topics.iter().map(|(topic, lag)| ((*topic).into(), *lag)).collect();
            all.iter().map(|(group, of_group)| ((*group).into(), topics(of_group))).collect()
        };
        history.note_lags(1, &lags(&[("a", &[("t", 5), ("u", 2)]), ("new", &[])]));
        history.note_lags(2, &lags(&[("a", &[("t", 1)])]));
        assert_eq!(history.lags.line("a"), [Some(7.0), Some(1.0)]);
        assert_eq!(history.topic_lags.line(&("a".to_owned(), "u".to_owned())), [Some(2.0), None]);
        assert_eq!(history.lags.keys().collect::<Vec<_>>(), ["a"]);
    }

    proptest! {
        #[test]
        fn the_largest_lines_stay(values in prop::collection::vec(0..9_u8, 0..20), lines_max in 0..9_usize) {
            let mut timeline = Timeline::new(lines_max);
            timeline.push(0, values.iter().enumerate().map(|(key, value)| (key, f64::from(*value))));
            let mut expected = values.clone();
            expected.sort_unstable_by(|a, b| b.cmp(a));
            expected.truncate(lines_max);
            let mut found: Vec<u8> = timeline.latest().map(|(_, value)| value as u8).collect();
            found.sort_unstable_by(|a, b| b.cmp(a));
            prop_assert_eq!(found, expected);
        }
    }
}
