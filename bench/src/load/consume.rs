//! Modes `consume` and `both`: consumers without a group, each with one connection and its assigned partitions.

use super::consumer::Consumer;
use super::latency_histograms::LatencyHistograms;
use super::partition_shares::Share;
use super::phases::Phases;
use super::results::{Measured, RunResult};
use super::{LoadError, Workload, broker_process, produce};
use coreline_connection::{OffsetSpec, Positions};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

fn open(workload: &Workload, share: &Share, which: OffsetSpec) -> Result<Consumer, LoadError> {
    Consumer::open(&share.address, &workload.connection(), share.offsets(workload, which)?, Duration::from_millis(500))
}

/// Reads each partition up to its end offset. Returns the number of records.
fn drain(mut consumer: Consumer, ends: &Positions) -> Result<u64, LoadError> {
    let mut records = 0;
    loop {
        consumer.positions.retain(|topic, positions| {
            positions.retain(|partition, offset| ends[topic].get(partition).is_some_and(|end| end > offset));
            !positions.is_empty()
        });
        if consumer.positions.is_empty() {
            return Ok(records);
        }
        consumer.send()?;
        records += consumer.receive(None, |_, _| {})?;
    }
}

/// Reads until `stop` is set. Returns the end-to-end latencies.
fn follow(mut consumer: Consumer, phases: &Phases, stop: &AtomicBool) -> Result<LatencyHistograms, LoadError> {
    let mut latencies = LatencyHistograms::new();
    loop {
        // One more fetch follows, because the last acknowledged records may not have been fetched yet.
        let is_last = stop.load(Ordering::SeqCst);
        consumer.send()?;
        consumer.receive(Some(phases), |stamp, now| {
            if (phases.measure_from..phases.end).contains(&stamp) {
                latencies.record(stamp, now.saturating_sub(stamp));
            }
        })?;
        if is_last {
            return Ok(latencies);
        }
    }
}

/// Runs mode `consume`: reads the topic from its first offsets to the end offsets that it had at the start of the run.
pub(super) fn run(workload: &Workload, shares: &[Share]) -> Result<RunResult, LoadError> {
    let mut consumers = Vec::new();
    for share in shares {
        let ends = share.offsets(workload, OffsetSpec::Latest)?;
        consumers.push((open(workload, share, OffsetSpec::Earliest)?, ends));
    }
    let sample = || workload.broker_pid.and_then(broker_process::sample);
    let before = sample();
    let phases = Phases::new(workload);
    let records: Result<Vec<u64>, LoadError> = std::thread::scope(|scope| {
        let threads: Vec<_> = consumers.into_iter().map(|(c, ends)| scope.spawn(move || drain(c, &ends))).collect();
        threads.into_iter().map(|t| t.join().expect("a consumer thread")).collect()
    });
    let seconds = phases.now() as f64 / 1e9;
    let broker = before.zip(sample());
    let records = records?.iter().sum();
    Ok(RunResult::new(workload, Measured { seconds, records, latency: None, broker }))
}

/// Runs mode `both`: producers at a fixed rate and consumers at the same time, to measure end-to-end latency.
pub(super) fn run_with_producers(workload: &Workload, shares: &[Share]) -> Result<RunResult, LoadError> {
    let mut consumers = Vec::new();
    for share in shares {
        consumers.push(open(workload, share, OffsetSpec::Latest)?);
    }
    let stop = AtomicBool::new(false);
    let phases = Phases::new(workload);
    let (produced, consumed) = std::thread::scope(|scope| {
        let threads: Vec<_> = consumers.into_iter().map(|c| scope.spawn(|| follow(c, &phases, &stop))).collect();
        let produced = produce::run(workload, shares, Some((&stop, phases)));
        let consumed: Result<Vec<_>, _> = threads.into_iter().map(|t| t.join().expect("a consumer thread")).collect();
        (produced, consumed)
    });
    let mut result = produced?;
    let mut latencies = LatencyHistograms::new();
    for part in consumed? {
        latencies.add(part);
    }
    result.latency = Some(latencies.report("from intended send to receipt"));
    Ok(result)
}
