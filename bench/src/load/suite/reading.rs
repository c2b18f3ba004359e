//! One consumer connection of a step. It has assigned partitions and an incremental fetch session, as Kafka's consumer does.

use super::step::Run;
use crate::load::LoadError;
use crate::load::consumer::Consumer;
use crate::load::latency_histograms::LatencyHistograms;
use coreline_connection::Positions;
use std::time::Duration;

const WAIT: Duration = Duration::from_millis(100);

/// What a connection reads.
#[derive(Debug)]
pub(super) struct Reading<'a> {
    pub(super) address: &'a str,
    pub(super) partitions: Vec<(usize, i32)>,
}

impl Reading<'_> {
    /// Consumes from offset 0 until the run says so. Returns the end-to-end latencies.
    pub(super) fn run(&self, run: &Run<'_>) -> Result<LatencyHistograms, LoadError> {
        let (mut all, mut latencies) = (Positions::new(), LatencyHistograms::new());
        for (topic, index) in &self.partitions {
            all.entry(run.topics[*topic].clone()).or_default().insert(*index, 0);
        }
        let mut consumer = Consumer::open(self.address, &run.options, all, WAIT)?.with_session();
        while run.may_consume() {
            consumer.send()?;
            let received = |due: u64, now: u64| latencies.record(due.min(now), now.saturating_sub(due));
            run.consumed(consumer.receive(Some(&run.phases), received)?);
        }
        Ok(latencies)
    }
}
