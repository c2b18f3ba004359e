//! Mode `one`: the latency of one record at a time, from send to receipt. The next record is sent when the previous one
//! has been received and acknowledged.

use super::batch::StampedBatches;
use super::connection::Connection;
use super::consumer::Consumer;
use super::latency_histograms::LatencyHistograms;
use super::partition_shares::Share;
use super::phases::Phases;
use super::producer::{PRODUCE_VERSION, receive_acknowledgement};
use super::results::{Measured, RunResult};
use super::{LoadError, Workload, broker_process};
use coreline_connection::{OffsetSpec, produce_request};
use std::time::Duration;

/// Longer than a record takes.
const WAIT: Duration = Duration::from_secs(30);

/// Runs the mode on the topic's first partition, with one connection to produce and one to fetch. The fetch is pending at the
/// broker before the record is sent.
pub(super) fn run(workload: &Workload, shares: &[Share]) -> Result<RunResult, LoadError> {
    let (partition, options) = (shares[0].partitions[0], workload.connection());
    let share = Share { address: shares[0].address.clone(), partitions: vec![partition] };
    let producer = Connection::open(&share.address, &options)?;
    let mut consumer = Consumer::open(&share.address, &options, share.offsets(workload, OffsetSpec::Latest)?, WAIT)?;
    let mut builder = StampedBatches::new(workload.record_size);
    let phases = Phases::new(workload);
    let mut latencies = LatencyHistograms::new();
    let (mut records, mut before) = (0_u64, None);
    let sample = || workload.broker_pid.and_then(broker_process::sample);
    while phases.now() < phases.end {
        consumer.send()?;
        let sent = phases.now();
        if sent >= phases.measure_from && before.is_none() {
            before = Some(sample());
        }
        let batch = builder.build([sent].into_iter());
        producer.send(&produce_request(workload.acks, [(&*workload.topic, [(partition, batch)])]), PRODUCE_VERSION)?;
        let mut received = None;
        consumer.receive(Some(&phases), |_, now| received = Some(now))?;
        receive_acknowledgement(&producer)?;
        if let Some(received) = received.filter(|_| sent >= phases.measure_from) {
            latencies.record(sent, received - sent);
            records += 1;
        }
    }
    let measured = Measured {
        seconds: (phases.now() - phases.measure_from) as f64 / 1e9,
        records,
        latency: Some(latencies.report("from send to receipt, one at a time")),
        broker: before.flatten().zip(sample()),
    };
    Ok(RunResult::new(workload, measured))
}
