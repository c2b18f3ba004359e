//! One measurement: one workload at one rate on one cluster, with topics of its own.

use super::Suite;
use super::reading::Reading;
use super::report::StepResult;
use super::spec::Spec;
use super::target::{Target, Topics};
use super::writing::Writing;
use crate::load::LoadError;
use crate::load::latency_histograms::LatencyHistograms;
use crate::load::phases::Phases;
use crate::load::topics::Leaders;
use coreline_connection::ConnectOptions;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

/// How often threads that wait look at the state of the run.
const POLL: Duration = Duration::from_millis(10);
/// How long consumers may take for the rest after the producers have ended.
const LAST_RECORDS_WITHIN: Duration = Duration::from_secs(10);
/// A backlog that has not become shorter for this long will never be read.
const BACKLOG_STUCK_AFTER: Duration = Duration::from_secs(60);

/// What the threads of a step share. Times are nanoseconds since its start.
#[derive(Debug)]
pub(super) struct Run<'a> {
    pub(super) options: ConnectOptions,
    pub(super) topics: &'a [String],
    pub(super) record_bytes: usize,
    pub(super) phases: Phases,
    acknowledged: AtomicU64,
    consumed: AtomicU64,
    consumers_wait: AtomicBool,
    producers_end: AtomicBool,
    consumers_end: AtomicBool,
}

impl Run<'_> {
    /// Returns true if producers must end.
    pub(super) fn is_over(&self) -> bool {
        self.producers_end.load(Relaxed)
    }

    /// Waits until a time. Returns false if producers must end.
    pub(super) fn sleep_until(&self, nanos: u64) -> bool {
        while let Some(left) = nanos.checked_sub(self.phases.now()).filter(|left| *left > 0 && !self.is_over()) {
            std::thread::sleep(Duration::from_nanos(left).min(POLL));
        }
        !self.is_over()
    }

    /// Waits while a backlog is being built. Returns false if consumers must end.
    pub(super) fn may_consume(&self) -> bool {
        while self.consumers_wait.load(Relaxed) && !self.is_over() {
            std::thread::sleep(POLL);
        }
        !self.consumers_end.load(Relaxed)
    }

    pub(super) fn acknowledged(&self, records: u64) {
        self.acknowledged.fetch_add(records, Relaxed);
    }

    pub(super) fn consumed(&self, records: u64) {
        self.consumed.fetch_add(records, Relaxed);
    }

    /// Returns the records that the subscriptions lack together.
    fn backlog(&self, spec: &Spec) -> u64 {
        (self.acknowledged.load(Relaxed) * spec.subscriptions as u64).saturating_sub(self.consumed.load(Relaxed))
    }

    /// Passes on the result of a thread. An error ends the run.
    fn unless_failed<T>(&self, result: Result<T, LoadError>) -> Result<T, LoadError> {
        if result.is_err() {
            self.producers_end.store(true, Relaxed);
            self.consumers_end.store(true, Relaxed);
        }
        result
    }

    /// Lets the backlog grow to its size, and waits until consumers have read it. Returns the seconds of the reading.
    fn build_and_drain(&self, spec: &Spec, rate: u64) -> Result<f64, LoadError> {
        let pause = || self.sleep_until(self.phases.now() + POLL.as_nanos() as u64);
        self.consumers_wait.store(true, Relaxed);
        while self.backlog(spec) < spec.backlog_bytes / spec.record_bytes as u64 && pause() {}
        self.consumers_wait.store(false, Relaxed);
        let (began, mut shortest) = (Instant::now(), (u64::MAX, Instant::now()));
        // Consumers that keep up are still some milliseconds behind.
        while self.backlog(spec) > (rate / 10).max(1) * spec.subscriptions as u64 && pause() {
            if self.backlog(spec) < shortest.0 {
                shortest = (self.backlog(spec), Instant::now());
            } else if shortest.1.elapsed() > BACKLOG_STUCK_AFTER {
                return Err(LoadError::Workload(
                    "consumers do not catch up: the backlog has grown for a minute".to_owned(),
                ));
            }
        }
        Ok(began.elapsed().as_secs_f64())
    }

    /// Leads the run through its phases. Returns the seconds of the measurement, and those in which the backlog was read.
    fn conduct(&self, spec: &Spec, rate: Option<u64>) -> Result<(f64, Option<f64>), LoadError> {
        self.sleep_until(self.phases.measure_from);
        let drained =
            rate.filter(|_| spec.backlog_bytes > 0).map(|rate| self.build_and_drain(spec, rate)).transpose()?;
        self.sleep_until(self.phases.measure_from + (spec.seconds * 1e9) as u64);
        self.producers_end.store(true, Relaxed);
        Ok((self.phases.now().saturating_sub(self.phases.measure_from) as f64 / 1e9, drained))
    }

    fn end_consumers(&self, spec: &Spec) {
        let began = Instant::now();
        while self.backlog(spec) > 0 && began.elapsed() < LAST_RECORDS_WITHIN && !self.consumers_end.load(Relaxed) {
            std::thread::sleep(POLL);
        }
        self.consumers_end.store(true, Relaxed);
    }
}

/// A measurement.
#[derive(Debug)]
pub(super) struct Step<'a> {
    pub(super) suite: &'a Suite,
    pub(super) replication_factor: i16,
    pub(super) target: &'a Target,
    pub(super) spec: &'a Spec,
    /// Records per second; `None` for as many as possible.
    pub(super) rate: Option<u64>,
}

impl Step<'_> {
    pub(super) fn run(&self) -> Result<StepResult, LoadError> {
        let shape = (self.spec.topics, self.spec.partitions_per_topic);
        let mut topics = Topics::create(self.target, shape, self.replication_factor, &self.suite.topic_configs)?;
        let result = self.measure(&topics.names, &topics.leaders()?)?;
        topics.delete()?;
        Ok(result)
    }

    fn measure(&self, topics: &[String], leaders: &Leaders) -> Result<StepResult, LoadError> {
        let (spec, threads) = (self.spec, self.suite.threads);
        let (producers, consumers) = (producers(spec, leaders, threads, self.rate), consumers(spec, leaders, threads));
        let run = &Run {
            options: self.target.options(),
            topics,
            record_bytes: spec.record_bytes,
            phases: Phases::open_ended(spec.warmup_seconds),
            acknowledged: AtomicU64::new(0),
            consumed: AtomicU64::new(0),
            consumers_wait: AtomicBool::new(false),
            producers_end: AtomicBool::new(false),
            consumers_end: AtomicBool::new(false),
        };
        let (conducted, produced, consumed) = std::thread::scope(|scope| {
            let consuming: Vec<_> =
                consumers.iter().map(|one| scope.spawn(|| run.unless_failed(one.run(run)))).collect();
            let producing: Vec<_> =
                producers.iter().map(|one| scope.spawn(|| run.unless_failed(one.run(run)))).collect();
            let conducted = run.unless_failed(run.conduct(spec, self.rate));
            let produced: Vec<_> =
                producing.into_iter().map(|thread| thread.join().expect("a producer thread")).collect();
            run.end_consumers(spec);
            let consumed: Vec<_> =
                consuming.into_iter().map(|thread| thread.join().expect("a consumer thread")).collect();
            (conducted, produced, consumed)
        });
        let (mut acknowledgements, mut receipts, mut records) = (LatencyHistograms::new(), LatencyHistograms::new(), 0);
        for produced in produced {
            let produced = produced?;
            acknowledgements.add(produced.latencies);
            records += produced.records;
        }
        for latencies in consumed {
            receipts.add(latencies?);
        }
        let (seconds, backlog_seconds) = conducted?;
        let records_per_second = records as f64 / seconds.max(1e-9);
        Ok(StepResult {
            cluster: self.target.name.clone(),
            rate: self.rate,
            records_per_second,
            megabytes_per_second: records_per_second * spec.record_bytes as f64 / 1e6,
            produce: Some(acknowledgements.report("from intended send to ack")),
            end_to_end: (spec.subscriptions > 0).then(|| receipts.report("from intended send to receipt")),
            unread_records: run.backlog(spec),
            backlog_seconds,
            error: None,
        })
    }
}

/// Plans the producer connections. Each of at most `threads` has one to every broker, and stands in for several producers if the
/// workload has more. Every partition gets the same rate.
fn producers<'a>(spec: &Spec, leaders: &'a Leaders, threads: usize, rate: Option<u64>) -> Vec<Writing<'a>> {
    let count = (spec.topics * spec.producers_per_topic).min(threads);
    // With fewer threads than topics, a topic has one thread. Otherwise a thread has one topic.
    let groups = count.min(spec.topics);
    let per_partition = rate.map(|rate| rate as f64 / (spec.topics * spec.partitions_per_topic) as f64);
    let mut planned = Vec::new();
    for (thread, (address, led)) in (0..count).flat_map(|thread| leaders.iter().map(move |leader| (thread, leader))) {
        let partitions: Vec<_> = led.iter().copied().filter(|(topic, _)| topic % groups == thread % groups).collect();
        let sharing = (count - thread % groups).div_ceil(groups) as f64;
        let interval = per_partition.map(|rate| 1e9 * sharing / (rate * partitions.len() as f64));
        if !partitions.is_empty() {
            planned.push(Writing { address, partitions, interval, shift: thread as f64 / count as f64 });
        }
    }
    planned
}

/// Plans the consumer connections: each subscription reads each partition once.
fn consumers<'a>(spec: &Spec, leaders: &'a Leaders, threads: usize) -> Vec<Reading<'a>> {
    let count = (spec.topics * spec.consumers_per_subscription).min(threads);
    let mut planned = Vec::new();
    for (address, led) in (0..spec.subscriptions).flat_map(|_| leaders) {
        let shares = led.chunks(led.len().div_ceil(count));
        planned.extend(shares.map(|partitions| Reading { address, partitions: partitions.to_vec() }));
    }
    planned
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::suite::standard_workloads;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    proptest! {
        #[test]
        fn each_partition_gets_an_equal_rate_and_is_read_by_each_subscription(
            (topics, partitions_per_topic, brokers) in (1..7_usize, 1..9_usize, 1..4_usize),
            (producers_per_topic, subscriptions, threads) in (1..5_usize, 0..3_usize, 1..12_usize),
        ) {
            let spec = Spec { topics, partitions_per_topic, producers_per_topic, subscriptions, ..standard_workloads(1.0).remove(0) };
            let (all, mut leaders) = (topics * partitions_per_topic, Leaders::new());
            for n in 0..all {
                leaders.entry((n % brokers).to_string()).or_default().push((n / partitions_per_topic, (n % partitions_per_topic) as i32));
            }
            let mut rates = BTreeMap::<_, f64>::new();
            for Writing { partitions, interval, .. } in producers(&spec, &leaders, threads, Some(1000 * all as u64)) {
                let rate = 1e9 / interval.expect("a rate") / partitions.len() as f64;
                partitions.into_iter().for_each(|partition| *rates.entry(partition).or_default() += rate);
            }
            prop_assert!(rates.len() == all && rates.values().all(|rate| (rate - 1000.0).abs() < 1e-6), "{rates:?}");
            let mut read: Vec<_> = consumers(&spec, &leaders, threads).into_iter().flat_map(|one| one.partitions).collect();
            read.sort_unstable();
            prop_assert_eq!(read, rates.keys().flat_map(|partition| vec![*partition; subscriptions]).collect::<Vec<_>>());
        }
    }
}
