//! Mode `produce`: producers, each with one connection, one thread that sends and one that receives.

use super::batch::StampedBatches;
use super::latency_histograms::LatencyHistograms;
use super::partition_shares::Share;
use super::phases::Phases;
use super::producer::{Producer, Sent};
use super::results::{Measured, RunResult};
use super::{LoadError, Workload, broker_process};
use coreline_connection::produce_request;
use std::sync::atomic::{AtomicBool, Ordering};

const RECORDS_PER_REQUEST_MAX: usize = 20_000;
/// Larger batches would be refused with the default of `max.message.bytes`.
const BATCH_BYTES_MAX: usize = 1_000_000;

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

impl Outcome {
    fn acknowledge(&mut self, schedule: &Schedule<'_>, Sent { numbers, at }: Sent) {
        let Phases { measure_from, end, .. } = schedule.phases;
        let now = schedule.phases.now();
        let measured = (measure_from..end).contains(&now);
        self.last_ack = now;
        self.records += if measured { numbers.end - numbers.start } else { 0 };
        if schedule.workload.rate > 0 {
            for intended in numbers.map(|number| schedule.intended(number)).filter(|time| *time >= measure_from) {
                self.latencies.record(intended, now.saturating_sub(intended));
            }
        } else if measured {
            self.latencies.record(at, now.saturating_sub(at));
        }
    }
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
    let workload = schedule.workload;
    let producer = Producer::open(&schedule.share.address, &workload.connection(), workload.in_flight)?;
    if workload.rate > 0 {
        // The receiver inherits it.
        coreline_io::be_punctual();
    }
    let send = if workload.rate > 0 { send_at_rate } else { send_at_full_speed };
    let mut outcome = Outcome { latencies: LatencyHistograms::new(), records: 0, last_ack: 0 };
    Producer::run([(&producer, |sent| outcome.acknowledge(schedule, sent))], || send(schedule, &producer))?;
    Ok(outcome)
}

/// Returns how many records one request may have that a sender which is late sends at once.
fn records_per_request(builder: &StampedBatches, partitions: usize) -> u64 {
    (builder.count_for(BATCH_BYTES_MAX) * partitions).min(RECORDS_PER_REQUEST_MAX) as u64
}

fn send_at_rate(schedule: &Schedule<'_>, producer: &Producer) -> Result<(), LoadError> {
    let workload = schedule.workload;
    let mut builder = StampedBatches::new(workload.record_size);
    let partitions = &schedule.share.partitions;
    let records_max = records_per_request(&builder, partitions.len());
    let mut next = 0;
    loop {
        let due = schedule.intended(next);
        if due >= schedule.phases.end {
            return Ok(());
        }
        schedule.phases.sleep_until(due);
        if !producer.wait_for_room() {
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
        let parts = parts.map(|(p, s)| (*p, builder.build(s.into_iter())));
        let request = produce_request(workload.acks, [(&*workload.topic, parts)]);
        if !producer.send(&request, Sent { numbers: first..next, at: now })? {
            return Ok(());
        }
    }
}

fn send_at_full_speed(schedule: &Schedule<'_>, producer: &Producer) -> Result<(), LoadError> {
    let workload = schedule.workload;
    let mut builder = StampedBatches::new(workload.record_size);
    let per_batch = builder.count_for(workload.batch_bytes);
    // All requests send the same batch: the broker assigns the offsets, and the rest may repeat.
    let batch = builder.build(vec![0; per_batch].into_iter());
    let partitions = &schedule.share.partitions;
    let per_request = (workload.request_bytes / batch.len()).clamp(1, partitions.len());
    let records_max = match workload.bytes {
        0 => u64::MAX,
        bytes => bytes / workload.record_size as u64 / schedule.connections,
    };
    let (mut next, mut turn) = (0, 0);
    while next < records_max && schedule.phases.now() < schedule.phases.end {
        let parts = (0..per_request).map(|i| (partitions[(turn + i) % partitions.len()], batch.clone()));
        let request = produce_request(workload.acks, [(&*workload.topic, parts)]);
        let numbers = next..next + (per_batch * per_request) as u64;
        (next, turn) = (numbers.end, (turn + per_request) % partitions.len());
        if !producer.wait_for_room() || !producer.send(&request, Sent { numbers, at: schedule.phases.now() })? {
            break;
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
            let mut builder = StampedBatches::new(record_size);
            for partitions in [1, 4, 100] {
                let records = records_per_request(&builder, partitions) as usize;
                let batch = builder.build(vec![0; records.div_ceil(partitions)].into_iter());
                assert!(batch.len() <= 1_048_588, "{} bytes: {records} of {record_size} bytes", batch.len());
            }
        }
    }
}
