//! One consumer connection of a step. It has assigned partitions and an incremental fetch session, as Kafka's consumer does.

use super::step::Run;
use crate::load::connection::Connection;
use crate::load::latency_histograms::LatencyHistograms;
use crate::load::{LoadError, batch};
use coreline_connection::{FETCH_VERSION, FetchLimits, Positions, fetch_request};
use kafka_protocol::messages::FetchResponse;
use std::time::Duration;

const LIMITS: FetchLimits = FetchLimits { wait: Duration::from_millis(100), partition_bytes: 1 << 20 };

/// What a connection reads.
#[derive(Debug)]
pub(super) struct Consumer<'a> {
    pub(super) address: &'a str,
    pub(super) partitions: Vec<(usize, i32)>,
}

impl Consumer<'_> {
    /// Consumes from offset 0 until the run says so. Returns the end-to-end latencies.
    pub(super) fn run(&self, run: &Run<'_>) -> Result<LatencyHistograms, LoadError> {
        let (connection, mut latencies) = (Connection::open(self.address, &run.options)?, LatencyHistograms::new());
        let mut all = Positions::new();
        for (topic, index) in &self.partitions {
            all.entry(run.topics[*topic].clone()).or_default().insert(*index, 0);
        }
        // Without a session, each request names all partitions.
        let (mut session, mut epoch, mut changed, mut correlation_id) = (0, 0, Positions::new(), 0_i32);
        while run.may_consume() {
            let named = if session == 0 { &all } else { &changed };
            let request = fetch_request(named.iter().map(|(topic, positions)| (&**topic, positions)), LIMITS);
            correlation_id = correlation_id.wrapping_add(1);
            connection.send(
                &request.with_session_id(session).with_session_epoch(epoch),
                FETCH_VERSION,
                correlation_id,
            )?;
            let response: FetchResponse = connection.receive(FETCH_VERSION, correlation_id)?;
            let now = run.now();
            (session, epoch) = match (response.error_code, response.session_id) {
                (0, 0) => (0, 0),
                (0, id) => (id, epoch.wrapping_add(1).max(1)),
                // The broker has evicted the session.
                _ if session != 0 => (0, 0),
                (code, _) => return Err(LoadError::Refused { what: format!("fetch from {}", self.address), code }),
            };
            changed.clear();
            for (topic, partition) in
                response.responses.iter().flat_map(|t| t.partitions.iter().map(|p| (&*t.topic, p)))
            {
                if partition.error_code != 0 {
                    let what = format!("fetch of {topic}-{}", partition.partition_index);
                    return Err(LoadError::Refused { what, code: partition.error_code });
                }
                let records = partition.records.as_deref().unwrap_or_default();
                let read = batch::walk(records, now >= run.measure_from, |due| {
                    latencies.record(due.min(now), now.saturating_sub(due))
                });
                run.consumed(read.records);
                if let Some(next) = read.next_offset {
                    for positions in [&mut all, &mut changed] {
                        positions.entry(topic.to_string()).or_default().insert(partition.partition_index, next);
                    }
                }
            }
        }
        Ok(latencies)
    }
}
