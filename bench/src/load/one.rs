//! Mode `one`: the latency of one record at a time, from send to receipt. The next record is sent when the previous one
//! has been received and acknowledged.

use super::batch::{self, BatchBuilder};
use super::connection::Connection;
use super::consume::{fetch_request, offsets};
use super::latency_histograms::LatencyHistograms;
use super::partition_shares::Share;
use super::produce::{PRODUCE_VERSION, Phases, check_produced, produce_request};
use super::results::{Measured, RunResult};
use super::{LoadError, Workload, broker_process};
use coreline_connection::{FETCH_VERSION, OffsetSpec};
use kafka_protocol::messages::{FetchResponse, ProduceResponse};
use std::collections::BTreeMap;
use std::time::Duration;

/// Longer than a record takes.
const WAIT: Duration = Duration::from_secs(30);

/// Runs the mode on the topic's first partition, with one connection to produce and one to fetch. The fetch is pending at the
/// broker before the record is sent.
pub(super) fn run(workload: &Workload, shares: &[Share]) -> Result<RunResult, LoadError> {
    let share = Share { address: shares[0].address.clone(), partitions: vec![shares[0].partitions[0]] };
    let mut positions: BTreeMap<i32, i64> = offsets(workload, &share, OffsetSpec::Latest)?;
    let partition = share.partitions[0];
    let open = || Connection::open(&share.address, &workload.connection());
    let (producer, consumer) = (open()?, open()?);
    let builder = BatchBuilder::new(workload.record_size);
    let phases = Phases::new(workload);
    let mut latencies = LatencyHistograms::new();
    let (mut correlation_id, mut records, mut before) = (0_i32, 0_u64, None);
    let sample = || workload.broker_pid.and_then(broker_process::sample);
    while phases.now() < phases.end {
        correlation_id += 1;
        consumer.send(&fetch_request(workload, &positions, WAIT), FETCH_VERSION, correlation_id)?;
        let sent = phases.now();
        if sent >= phases.measure_from && before.is_none() {
            before = Some(sample());
        }
        let request = produce_request(&workload.topic, workload.acks, [(partition, builder.build([sent].into_iter()))]);
        producer.send(&request, PRODUCE_VERSION, correlation_id)?;
        let response: FetchResponse = consumer.receive(FETCH_VERSION, correlation_id)?;
        let received = phases.now();
        let acked: ProduceResponse = producer.receive(PRODUCE_VERSION, correlation_id)?;
        check_produced(&workload.topic, &acked)?;
        let found = response.responses.iter().flat_map(|t| &t.partitions).filter_map(|p| p.records.as_ref());
        let next = found.filter_map(|bytes| batch::walk(bytes, false, |_| {}).next_offset).max();
        let Some(next) = next else { continue };
        positions.insert(partition, next);
        if sent >= phases.measure_from {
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
