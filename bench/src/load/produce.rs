//! Mode `produce`: producers, each with one connection, one thread that sends and one that receives.

use super::batch::BatchBuilder;
use super::connection::Connection;
use super::latency_histograms::LatencyHistograms;
use super::partition_shares::Share;
use super::pending_requests::PendingRequests;
use super::results::{Measured, RunResult};
use super::{LoadError, Workload, broker_process};
use bytes::Bytes;
use coreline_connection::topic_name;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The version of Produce requests. It identifies topics by name, and every broker since Kafka 2.4 supports it.
pub(super) const PRODUCE_VERSION: i16 = 9;
const RECORDS_PER_REQUEST_MAX: usize = 20_000;
/// Larger batches would be refused with the default of `max.message.bytes`.
const BATCH_BYTES_MAX: usize = 1_000_000;

/// The phases of a run, in nanoseconds since its start.
#[derive(Clone, Copy, Debug)]
pub(super) struct Phases {
    pub(super) start: Instant,
    pub(super) measure_from: u64,
    pub(super) end: u64,
}

impl Phases {
    pub(super) fn new(workload: &Workload) -> Self {
        let nanos = |seconds: f64| (seconds * 1e9) as u64;
        // A run that ends after a number of bytes has no warm-up and no time limit.
        let (from, end) = match workload.bytes {
            0 => (nanos(workload.warmup), nanos(workload.warmup + workload.seconds)),
            _ => (0, u64::MAX),
        };
        Self { start: Instant::now(), measure_from: from, end }
    }

    pub(super) fn now(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }

    pub(super) fn sleep_until(&self, nanos: u64) {
        let now = self.now();
        if nanos > now {
            std::thread::sleep(Duration::from_nanos(nanos - now));
        }
    }
}

/// Creates a request with a batch for each of some partitions of a topic.
pub(super) fn produce_request(
    topic: &str,
    acks: i16,
    batches: impl IntoIterator<Item = (i32, Bytes)>,
) -> ProduceRequest {
    let data = |(index, batch)| PartitionProduceData::default().with_index(index).with_records(Some(batch));
    let data = batches.into_iter().map(data).collect();
    let topic = TopicProduceData::default().with_name(topic_name(topic)).with_partition_data(data);
    ProduceRequest::default().with_acks(acks).with_timeout_ms(30_000).with_topic_data(vec![topic])
}

/// A request whose response is pending.
#[derive(Clone, Copy, Debug)]
struct Sent {
    correlation_id: i32,
    /// The number of the request's first record, counted per connection.
    first: u64,
    count: u64,
    /// The send time, in nanoseconds since the start.
    at: u64,
}

/// The send time and partition of each record of one connection.
struct Schedule<'a> {
    workload: &'a Workload,
    share: &'a Share,
    index: u64,
    connections: u64,
    phases: Phases,
}

impl Schedule<'_> {
    /// Returns the intended send time of record `number` of this connection, at a fixed rate.
    fn intended(&self, number: u64) -> u64 {
        let global = number * self.connections + self.index;
        (u128::from(global) * 1_000_000_000 / u128::from(self.workload.rate)) as u64
    }
}

#[derive(Debug)]
struct Outcome {
    latencies: LatencyHistograms,
    records: u64,
    last_ack: u64,
}

/// Runs the producers. `consumers` holds the stop flag and the phases of consumers that run at the same time: the flag is set
/// when the producers have ended.
pub(super) fn run(
    workload: &Workload,
    shares: &[Share],
    consumers: Option<(&AtomicBool, Phases)>,
) -> Result<RunResult, LoadError> {
    let phases = consumers.map_or_else(|| Phases::new(workload), |(_, phases)| phases);
    let (outcomes, broker) = std::thread::scope(|scope| {
        let threads: Vec<_> = shares
            .iter()
            .enumerate()
            .map(|(index, share)| {
                let connections = shares.len() as u64;
                let schedule = Schedule { workload, share, index: index as u64, connections, phases };
                scope.spawn(move || connection(&schedule))
            })
            .collect();
        let sample = || workload.broker_pid.and_then(broker_process::sample);
        phases.sleep_until(phases.measure_from);
        let before = sample();
        if workload.bytes == 0 {
            phases.sleep_until(phases.end);
        }
        let at_end = if workload.bytes == 0 { sample() } else { None };
        let outcomes: Result<Vec<_>, _> = threads.into_iter().map(|t| t.join().expect("a producer thread")).collect();
        let after = at_end.or_else(sample);
        (outcomes, before.zip(after))
    });
    if let Some((stop, _)) = consumers {
        stop.store(true, Ordering::SeqCst);
    }
    let outcomes = outcomes?;
    let mut latencies = LatencyHistograms::new();
    let mut records = 0;
    let mut last_ack = 0;
    for outcome in outcomes {
        latencies.add(outcome.latencies);
        records += outcome.records;
        last_ack = last_ack.max(outcome.last_ack);
    }
    let of = if workload.rate > 0 { "from intended send to ack" } else { "from send to ack, closed loop" };
    let end = if workload.bytes > 0 { last_ack } else { phases.end };
    let measured = Measured {
        seconds: end.saturating_sub(phases.measure_from) as f64 / 1e9,
        records,
        latency: Some(latencies.report(of)),
        broker,
    };
    Ok(RunResult::new(workload, measured))
}

fn connection(schedule: &Schedule<'_>) -> Result<Outcome, LoadError> {
    let connection = Connection::open(&schedule.share.address, &schedule.workload.connection())?;
    let pending = PendingRequests::default();
    if schedule.workload.rate > 0 {
        // The receiver inherits it.
        coreline_io::be_punctual();
    }
    std::thread::scope(|scope| {
        let receiver = scope.spawn(|| receive_all(schedule, &connection, &pending));
        let sent = if schedule.workload.rate > 0 {
            send_at_rate(schedule, &connection, &pending)
        } else {
            send_at_full_speed(schedule, &connection, &pending)
        };
        pending.close();
        if sent.is_err() {
            connection.shutdown();
        }
        let received = receiver.join().expect("a receiver thread");
        sent.and(received)
    })
}

/// Returns how many records one request may have that a sender which is late sends at once.
fn records_per_request(builder: &BatchBuilder, partitions: usize) -> u64 {
    (builder.count_for(BATCH_BYTES_MAX) * partitions).min(RECORDS_PER_REQUEST_MAX) as u64
}

fn send_at_rate(
    schedule: &Schedule<'_>,
    connection: &Connection,
    pending: &PendingRequests<Sent>,
) -> Result<(), LoadError> {
    let workload = schedule.workload;
    let builder = BatchBuilder::new(workload.record_size);
    let partitions = &schedule.share.partitions;
    let records_max = records_per_request(&builder, partitions.len());
    let (mut next, mut correlation_id) = (0_u64, 0_i32);
    loop {
        let due = schedule.intended(next);
        if due >= schedule.phases.end {
            return Ok(());
        }
        schedule.phases.sleep_until(due);
        if !pending.wait_for_room(workload.in_flight) {
            return Ok(());
        }
        let now = schedule.phases.now();
        let first = next;
        let mut stamps: Vec<Vec<u64>> = vec![Vec::new(); partitions.len()];
        while schedule.intended(next) <= now.min(schedule.phases.end - 1) && next - first < records_max {
            stamps[(next % partitions.len() as u64) as usize].push(schedule.intended(next));
            next += 1;
        }
        let parts = partitions.iter().zip(stamps).filter(|(_, s)| !s.is_empty());
        let parts: Vec<_> = parts.map(|(p, s)| (*p, builder.build(s.into_iter()))).collect();
        correlation_id += 1;
        let sent = Sent { correlation_id, first, count: next - first, at: now };
        if !pending.push(workload.in_flight, sent) {
            return Ok(());
        }
        connection.send(&produce_request(&workload.topic, workload.acks, parts), PRODUCE_VERSION, correlation_id)?;
    }
}

fn send_at_full_speed(
    schedule: &Schedule<'_>,
    connection: &Connection,
    pending: &PendingRequests<Sent>,
) -> Result<(), LoadError> {
    let workload = schedule.workload;
    let builder = BatchBuilder::new(workload.record_size);
    let per_batch = builder.count_for(workload.batch_bytes);
    // All requests send the same batch: the broker assigns the offsets, and the rest may repeat.
    let batch = builder.build(vec![0; per_batch].into_iter());
    let partitions = &schedule.share.partitions;
    let per_request = (workload.request_bytes / batch.len()).clamp(1, partitions.len());
    let records_max = match workload.bytes {
        0 => u64::MAX,
        bytes => bytes / workload.record_size as u64 / schedule.connections,
    };
    let (mut next, mut correlation_id, mut turn) = (0_u64, 0_i32, 0_usize);
    while next < records_max && schedule.phases.now() < schedule.phases.end {
        let chosen = (0..per_request).map(|i| partitions[(turn + i) % partitions.len()]);
        let parts: Vec<_> = chosen.map(|p| (p, batch.clone())).collect();
        turn = (turn + per_request) % partitions.len();
        let count = (per_batch * parts.len()) as u64;
        correlation_id += 1;
        if !pending.wait_for_room(workload.in_flight) {
            return Ok(());
        }
        let sent = Sent { correlation_id, first: next, count, at: schedule.phases.now() };
        if !pending.push(workload.in_flight, sent) {
            return Ok(());
        }
        connection.send(&produce_request(&workload.topic, workload.acks, parts), PRODUCE_VERSION, correlation_id)?;
        next += count;
    }
    Ok(())
}

fn receive_all(
    schedule: &Schedule<'_>,
    connection: &Connection,
    pending: &PendingRequests<Sent>,
) -> Result<Outcome, LoadError> {
    let received = receive_until_done(schedule, connection, pending);
    // The sender must not wait for a receiver that has ended.
    pending.close();
    received
}

fn receive_until_done(
    schedule: &Schedule<'_>,
    connection: &Connection,
    pending: &PendingRequests<Sent>,
) -> Result<Outcome, LoadError> {
    let mut outcome = Outcome { latencies: LatencyHistograms::new(), records: 0, last_ack: 0 };
    while let Some(sent) = pending.first() {
        let response: ProduceResponse = connection.receive(PRODUCE_VERSION, sent.correlation_id)?;
        let now = schedule.phases.now();
        check_produced(&schedule.workload.topic, &response)?;
        outcome.last_ack = now;
        let measured = now >= schedule.phases.measure_from && now < schedule.phases.end;
        if schedule.workload.rate > 0 {
            for number in sent.first..sent.first + sent.count {
                let intended = schedule.intended(number);
                if intended >= schedule.phases.measure_from {
                    outcome.latencies.record(intended, now.saturating_sub(intended));
                }
            }
        } else if measured {
            outcome.latencies.record(sent.at, now.saturating_sub(sent.at));
        }
        if measured {
            outcome.records += sent.count;
        }
        pending.remove_first();
    }
    Ok(outcome)
}

/// Fails if a partition has not taken its batch.
pub(super) fn check_produced(topic: &str, response: &ProduceResponse) -> Result<(), LoadError> {
    for partition in response.responses.iter().flat_map(|t| &t.partition_responses) {
        if partition.error_code != 0 {
            let what = format!("produce to {topic}-{}", partition.index);
            return Err(LoadError::Refused { what, code: partition.error_code });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_sender_keeps_to_the_largest_batch() {
        for record_size in [8, 100, 1_024, 100_000] {
            let builder = BatchBuilder::new(record_size);
            for partitions in [1, 4, 100] {
                let records = records_per_request(&builder, partitions) as usize;
                let batch = builder.build(vec![0; records.div_ceil(partitions)].into_iter());
                assert!(batch.len() <= 1_048_588, "{} bytes: {records} of {record_size} bytes", batch.len());
            }
        }
    }
}
