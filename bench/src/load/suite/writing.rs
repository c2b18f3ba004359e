//! One producer connection of a step: which records it sends when, and what it measures.

use super::step::Run;
use crate::load::LoadError;
use crate::load::batch::StampedBatches;
use crate::load::latency_histograms::LatencyHistograms;
use crate::load::producer::{Producer, Sent};
use bytes::Bytes;
use coreline_connection::produce_request;
use std::collections::BTreeMap;

/// As the defaults of Kafka's producer: requests in flight, and the size of a request.
const IN_FLIGHT: usize = 5;
const REQUEST_BYTES: usize = 1_000_000;
/// As `batch.size` in the Kafka driver of the OpenMessaging Benchmark.
const BATCH_BYTES: usize = 128 << 10;
/// As `linger.ms` there: a request waits for further records until this time has passed since the one before.
const LINGER_NANOS: u64 = 1_000_000;

/// What a connection sends.
#[derive(Debug)]
pub(super) struct Writing<'a> {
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

impl Writing<'_> {
    /// Produces until the run is over.
    pub(super) fn run(&self, run: &Run<'_>) -> Result<Produced, LoadError> {
        let producer = Producer::open(self.address, &run.options, IN_FLIGHT)?;
        if self.interval.is_some() {
            // The receiver inherits it.
            coreline_io::be_punctual();
        }
        let mut produced = Produced { latencies: LatencyHistograms::new(), records: 0 };
        Producer::run([(&producer, |sent| self.acknowledge(run, sent, &mut produced))], || self.send(run, &producer))?;
        Ok(produced)
    }

    /// Returns the time from which the latency of a record counts: when it was due, or else when it was sent.
    fn due(&self, number: u64, sent: u64) -> u64 {
        self.interval.map_or(sent, |interval| ((number as f64 + self.shift) * interval) as u64)
    }

    fn send(&self, run: &Run<'_>, producer: &Producer) -> Result<(), LoadError> {
        let mut builder = StampedBatches::new(run.record_bytes);
        let per_batch = builder.count_for(BATCH_BYTES);
        let per_request = builder.count_for(REQUEST_BYTES).min(per_batch * self.partitions.len()) as u64;
        let (mut next, mut last_sent) = (0, 0);
        let mut turn = (self.shift * self.partitions.len() as f64) as usize;
        loop {
            // Without waiting, a full request would limit the rate.
            let full = self.due(next + per_request - 1, 0);
            if !run.sleep_until(self.due(next, 0).max(full.min(last_sent + LINGER_NANOS))) || !producer.wait_for_room()
            {
                return Ok(());
            }
            let now = run.phases.now();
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
            (next, last_sent) = (numbers.end, now);
            let topics = by_topic.into_iter().map(|(number, batches)| (&*run.topics[number], batches));
            if !producer.send(&produce_request(-1, topics), Sent { numbers, at: now })? {
                return Ok(());
            }
        }
    }

    fn acknowledge(&self, run: &Run<'_>, Sent { numbers, at }: Sent, produced: &mut Produced) {
        let (now, count) = (run.phases.now(), numbers.end - numbers.start);
        run.acknowledged(count);
        // By the time of the acknowledgement: a cluster that is behind may not get to the records of the measurement.
        if now >= run.phases.measure_from {
            for due in numbers.map(|number| self.due(number, at)) {
                produced.latencies.record(due, now.saturating_sub(due));
            }
            produced.records += if run.is_over() { 0 } else { count };
        }
    }
}
