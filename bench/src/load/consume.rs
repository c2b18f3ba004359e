//! Modes `consume` and `both`: consumers without a group, each with one connection and its assigned partitions.

use super::batch;
use super::connection::Connection;
use super::latency_histograms::LatencyHistograms;
use super::partition_shares::Share;
use super::produce::{self, Phases};
use super::results::{Measured, RunResult};
use super::{LoadError, Workload, broker_process};
use coreline_connection::{Client, FETCH_VERSION, FetchLimits, OffsetSpec};
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Returns the first offset or the end offset of each partition of a share.
pub(super) fn offsets(workload: &Workload, share: &Share, which: OffsetSpec) -> Result<BTreeMap<i32, i64>, LoadError> {
    let mut client = Client::connect(&share.address, workload.connection())?;
    let found = client.list_offsets(&workload.topic, &share.partitions, which)?;
    let accepted = |(partition, offset): (i32, Result<i64, i16>)| match offset {
        Ok(offset) => Ok((partition, offset)),
        Err(code) => Err(LoadError::Refused { what: format!("list offsets of {}-{partition}", workload.topic), code }),
    };
    found.into_iter().map(accepted).collect()
}

/// Creates a Fetch request that begins at the offset of each partition in `positions`.
pub(super) fn fetch_request(workload: &Workload, positions: &BTreeMap<i32, i64>, wait: Duration) -> FetchRequest {
    coreline_connection::fetch_request(
        [(workload.topic.as_str(), positions)],
        FetchLimits { wait, partition_bytes: 1 << 20 },
    )
}

struct Consumer<'a> {
    workload: &'a Workload,
    connection: Connection,
    positions: BTreeMap<i32, i64>,
    correlation_id: i32,
    records: u64,
    latencies: LatencyHistograms,
}

impl<'a> Consumer<'a> {
    fn open(workload: &'a Workload, share: &Share, which: OffsetSpec) -> Result<Self, LoadError> {
        let positions = offsets(workload, share, which)?;
        let connection = Connection::open(&share.address, &workload.connection())?;
        Ok(Self { workload, connection, positions, correlation_id: 0, records: 0, latencies: LatencyHistograms::new() })
    }

    /// Fetches once and advances the positions. With `phases`, measures end-to-end latencies by the stamps of the records.
    fn poll(&mut self, phases: Option<&Phases>) -> Result<(), LoadError> {
        self.correlation_id += 1;
        let request = fetch_request(self.workload, &self.positions, Duration::from_millis(500));
        self.connection.send(&request, FETCH_VERSION, self.correlation_id)?;
        let response: FetchResponse = self.connection.receive(FETCH_VERSION, self.correlation_id)?;
        let now = phases.map_or(0, Phases::now);
        for partition in response.responses.iter().flat_map(|t| &t.partitions) {
            if partition.error_code != 0 {
                let what = format!("fetch of {}-{}", self.workload.topic, partition.partition_index);
                return Err(LoadError::Refused { what, code: partition.error_code });
            }
            let Some(bytes) = &partition.records else { continue };
            let latencies = &mut self.latencies;
            let contents = batch::walk(bytes, phases.is_some(), |stamp| {
                if phases.is_some_and(|p| stamp >= p.measure_from && stamp < p.end) {
                    latencies.record(stamp, now.saturating_sub(stamp));
                }
            });
            self.records += contents.records;
            if let Some(next) = contents.next_offset {
                self.positions.insert(partition.partition_index, next);
            }
        }
        Ok(())
    }
}

/// Runs mode `consume`: reads the topic from its first offsets to the end offsets that it had at the start of the run.
pub(super) fn run(workload: &Workload, shares: &[Share]) -> Result<RunResult, LoadError> {
    let mut consumers = Vec::new();
    for share in shares {
        let end = offsets(workload, share, OffsetSpec::Latest)?;
        let mut consumer = Consumer::open(workload, share, OffsetSpec::Earliest)?;
        consumer.positions.retain(|p, offset| end.get(p).is_some_and(|e| e > offset));
        consumers.push((consumer, end));
    }
    let sample = || workload.broker_pid.and_then(broker_process::sample);
    let before = sample();
    let phases = Phases::new(workload);
    let records: Result<Vec<u64>, LoadError> = std::thread::scope(|scope| {
        let drain = |mut consumer: Consumer<'_>, end: BTreeMap<i32, i64>| {
            while !consumer.positions.is_empty() {
                consumer.poll(None)?;
                consumer.positions.retain(|p, offset| end.get(p).is_some_and(|e| e > offset));
            }
            Ok(consumer.records)
        };
        let threads: Vec<_> = consumers.into_iter().map(|(c, end)| scope.spawn(move || drain(c, end))).collect();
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
        consumers.push(Consumer::open(workload, share, OffsetSpec::Latest)?);
    }
    let stop = AtomicBool::new(false);
    let phases = Phases::new(workload);
    let (produced, consumed) = std::thread::scope(|scope| {
        let follow = |mut consumer: Consumer<'_>| {
            while !stop.load(Ordering::SeqCst) {
                consumer.poll(Some(&phases))?;
            }
            // The last acknowledged records may not have been fetched yet.
            consumer.poll(Some(&phases))?;
            Ok::<_, LoadError>(consumer.latencies)
        };
        let threads: Vec<_> = consumers.into_iter().map(|c| scope.spawn(move || follow(c))).collect();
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
