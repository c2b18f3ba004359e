//! One producer connection of a step: a thread that sends, and one that receives the acknowledgements.

use super::step::Run;
use crate::load::LoadError;
use crate::load::batch::BatchBuilder;
use crate::load::connection::Connection;
use crate::load::latency_histograms::LatencyHistograms;
use crate::load::pending_requests::PendingRequests;
use crate::load::produce::PRODUCE_VERSION;
use bytes::Bytes;
use coreline_connection::topic_name;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ProduceRequest, ProduceResponse};
use std::collections::BTreeMap;
use std::ops::Range;

/// As the defaults of Kafka's producer: requests in flight, and the size of a request.
const IN_FLIGHT: usize = 5;
const REQUEST_BYTES: usize = 1_000_000;
/// As `batch.size` in the Kafka driver of the OpenMessaging Benchmark.
const BATCH_BYTES: usize = 128 << 10;
/// As `linger.ms` there: a request waits for further records until this time has passed since the one before.
const LINGER_NANOS: u64 = 1_000_000;

/// What a connection sends.
#[derive(Debug)]
pub(super) struct Producer<'a> {
    pub(super) address: &'a str,
    /// It writes to them in turn.
    pub(super) partitions: Vec<(usize, i32)>,
    /// The time between 2 records in nanoseconds; `None` sends as fast as possible.
    pub(super) interval: Option<f64>,
    /// From 0 to 1. It shifts the times and the first partition, so that producers are not in step.
    pub(super) shift: f64,
}

/// What a connection has measured.
#[derive(Debug)]
pub(super) struct Produced {
    pub(super) latencies: LatencyHistograms,
    /// Records that were acknowledged during the measurement.
    pub(super) records: u64,
}

#[derive(Clone, Debug)]
struct Sent {
    correlation_id: i32,
    numbers: Range<u64>,
    at: u64,
}

impl Producer<'_> {
    /// Produces until the run is over.
    pub(super) fn run(&self, run: &Run<'_>) -> Result<Produced, LoadError> {
        let (connection, pending) = (Connection::open(self.address, &run.options)?, PendingRequests::default());
        if self.interval.is_some() {
            // The receiver inherits it.
            coreline_io::be_punctual();
        }
        std::thread::scope(|scope| {
            let receiver = scope.spawn(|| {
                let received = self.receive(run, &connection, &pending);
                pending.close();
                received
            });
            let sent = self.send(run, &connection, &pending);
            pending.close();
            if sent.is_err() {
                connection.shutdown();
            }
            sent.and(receiver.join().expect("a receiver thread"))
        })
    }

    /// Returns the time from which the latency of a record counts: when it was due, or else when it was sent.
    fn due(&self, number: u64, sent: u64) -> u64 {
        self.interval.map_or(sent, |interval| ((number as f64 + self.shift) * interval) as u64)
    }

    fn send(&self, run: &Run<'_>, connection: &Connection, pending: &PendingRequests<Sent>) -> Result<(), LoadError> {
        let builder = BatchBuilder::new(run.record_bytes);
        let per_batch = builder.count_for(BATCH_BYTES);
        let per_request = builder.count_for(REQUEST_BYTES).min(per_batch * self.partitions.len()) as u64;
        let (mut next, mut last_sent, mut correlation_id) = (0, 0, 0_i32);
        let mut turn = (self.shift * self.partitions.len() as f64) as usize;
        loop {
            // Without waiting, a full request would limit the rate.
            let full = self.due(next + per_request - 1, 0);
            if !run.sleep_until(self.due(next, 0).max(full.min(last_sent + LINGER_NANOS)))
                || !pending.wait_for_room(IN_FLIGHT)
            {
                return Ok(());
            }
            let now = run.now();
            let count = (next..next + per_request).take_while(|number| self.due(*number, now) <= now).count();
            let numbers = next..next + count as u64;
            // As Kafka's sticky partitioner does, it fills a batch before it begins that of the next partition.
            let mut by_topic = BTreeMap::<usize, Vec<(i32, Bytes)>>::new();
            for first in numbers.clone().step_by(per_batch) {
                let len = per_batch.min((numbers.end - first) as usize);
                let (topic, index) = self.partitions[turn % self.partitions.len()];
                let batch = builder.build((0..len).map(|n| self.due(first + n as u64, now)));
                by_topic.entry(topic).or_default().push((index, batch));
                turn += 1;
            }
            (next, last_sent, correlation_id) = (numbers.end, now, correlation_id.wrapping_add(1));
            if !pending.push(IN_FLIGHT, Sent { correlation_id, numbers, at: now }) {
                return Ok(());
            }
            connection.send(&request(run.topics, by_topic), PRODUCE_VERSION, correlation_id)?;
        }
    }

    fn receive(
        &self,
        run: &Run<'_>,
        connection: &Connection,
        pending: &PendingRequests<Sent>,
    ) -> Result<Produced, LoadError> {
        let mut produced = Produced { latencies: LatencyHistograms::new(), records: 0 };
        while let Some(Sent { correlation_id, numbers, at }) = pending.first() {
            let response: ProduceResponse = connection.receive(PRODUCE_VERSION, correlation_id)?;
            let (now, count) = (run.now(), numbers.end - numbers.start);
            for topic in &response.responses {
                if let Some(refused) = topic.partition_responses.iter().find(|partition| partition.error_code != 0) {
                    let what = format!("produce to {}-{}", *topic.name, refused.index);
                    return Err(LoadError::Refused { what, code: refused.error_code });
                }
            }
            run.acknowledged(count);
            // By the time of the acknowledgement: a cluster that is behind may not get to the records of the measurement.
            if now >= run.measure_from {
                for due in numbers.map(|number| self.due(number, at)) {
                    produced.latencies.record(due, now.saturating_sub(due));
                }
                produced.records += if run.is_over() { 0 } else { count };
            }
            pending.remove_first();
        }
        Ok(produced)
    }
}

fn request(names: &[String], by_topic: BTreeMap<usize, Vec<(i32, Bytes)>>) -> ProduceRequest {
    let partition = |(index, batch)| PartitionProduceData::default().with_index(index).with_records(Some(batch));
    let topic = |(number, batches): (usize, Vec<_>)| {
        let batches = batches.into_iter().map(partition).collect();
        TopicProduceData::default().with_name(topic_name(&names[number])).with_partition_data(batches)
    };
    ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(30_000)
        .with_topic_data(by_topic.into_iter().map(topic).collect())
}
