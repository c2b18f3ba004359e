//! The latencies of one shard's requests. Connections record them; DescribeLatency and the metrics read them.

use coreline_formats::protocol::{ApiKey, Request};
use coreline_io::{Monotonic, Runtime};
use coreline_monitoring::latency::{
    LatencyHistograms, Part, Row, SlowRequest, Snapshot, Span, Stall, Timeline, Totals,
};
use coreline_monitoring::metrics::BOUNDS_NANOS;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

/// The most timelines that a shard keeps for later requests. They take less than 1 MiB.
const SPARE_TIMELINES_MAX: usize = 4096;

/// What a connection remembers of a request while the request is handled: to record its latency, and to name the request
/// in the log if the connection must be closed.
#[derive(Clone, Debug)]
pub struct RequestInfo {
    /// The API.
    pub key: ApiKey,
    /// The version of the API.
    pub version: i16,
    /// The client's id for the request.
    pub correlation_id: i32,
    /// The client's name for itself.
    pub client_id: Option<Arc<str>>,
    /// The size of the request on the wire.
    pub bytes: usize,
}

impl RequestInfo {
    /// Copies the header fields of `request`, which took `bytes` on the wire.
    pub fn of(request: &Request, bytes: usize) -> Self {
        let header = &request.header;
        Self {
            key: request.api.key.on_wire(),
            version: header.api_version,
            correlation_id: header.correlation_id,
            client_id: header.client_id.clone(),
            bytes,
        }
    }
}

/// The latencies of one shard's requests.
#[derive(Debug)]
pub struct Latencies {
    histograms: RefCell<LatencyHistograms>,
    /// Answered requests by API.
    answered: RefCell<BTreeMap<ApiKey, u64>>,
    /// `coreline.latency`: whether stages are recorded.
    stages: Cell<bool>,
    /// The timelines of answered requests, so that a request need not allocate one.
    #[allow(clippy::vec_box, reason = "the boxes are what is reused")]
    spare: RefCell<Vec<Box<Timeline>>>,
}

impl Latencies {
    /// Creates the latencies of the shard with this index, without any request.
    pub fn new(shard: u16) -> Self {
        let histograms = RefCell::new(LatencyHistograms::new(shard, &BOUNDS_NANOS));
        Self { histograms, answered: RefCell::default(), stages: Cell::new(true), spare: RefCell::default() }
    }

    /// Switches the recording of stages on or off. Without stages only the number of requests is known.
    pub fn record_stages(&self, enabled: bool) {
        self.stages.set(enabled);
    }

    /// Begins the timeline of a request that was complete in memory at `now`.
    pub(crate) fn begin(&self, now: Monotonic) -> Box<Timeline> {
        let mut timeline = self.spare.borrow_mut().pop().unwrap_or_default();
        *timeline = if self.stages.get() { Timeline::begin(now.nanos) } else { Timeline::unstamped() };
        timeline
    }

    /// Keeps the timeline of an answered request for [`Self::begin`].
    pub(crate) fn reuse(&self, timeline: Box<Timeline>) {
        let mut spare = self.spare.borrow_mut();
        if spare.len() < SPARE_TIMELINES_MAX {
            spare.push(timeline);
        }
    }

    /// Returns the number of answered requests by API.
    pub fn answered(&self) -> Vec<(ApiKey, u64)> {
        self.answered.borrow().iter().map(|(api, count)| (*api, *count)).collect()
    }

    /// Records a request of `peer` that was answered. `stall` gives the longest time that one task held the core meanwhile.
    pub fn record(
        &self,
        info: &RequestInfo,
        peer: SocketAddr,
        timeline: &Timeline,
        stall: impl FnOnce() -> Option<Stall>,
    ) {
        let RequestInfo { key, version, correlation_id, ref client_id, .. } = *info;
        *self.answered.borrow_mut().entry(key).or_default() += 1;
        if !self.stages.get() {
            return;
        }
        let api = key as i16;
        let request = || {
            let client_id = client_id.as_deref().unwrap_or_default().to_owned();
            let peer = peer.to_string();
            (SlowRequest { api, version, correlation_id, client_id, peer }, stall())
        };
        self.histograms.borrow_mut().record(api, timeline, request);
    }

    /// Returns the latencies of a period, and at most `slowest` single requests. Other tasks may run between two
    /// histograms.
    pub async fn snapshot(&self, runtime: &Runtime, span: Span, slowest: usize) -> Snapshot {
        let mut rows = Vec::new();
        for (api, part) in self.parts() {
            if !matches!(part, Part::Local | Part::Remote) {
                rows.extend(self.row(api, part, span, runtime.now()));
            }
            runtime.yield_if_due().await;
        }
        let slowest = self.histograms.borrow_mut().slowest(slowest, runtime.now().nanos);
        Snapshot { rows, slowest }
    }

    /// Returns the API key and the part of each histogram.
    pub fn parts(&self) -> Vec<(i16, Part)> {
        self.histograms.borrow_mut().parts()
    }

    /// Returns one histogram at `now`; `None` if it has no request in this period.
    pub fn row(&self, api: i16, part: Part, span: Span, now: Monotonic) -> Option<Row> {
        self.histograms.borrow_mut().row(api, part, span, now.nanos)
    }

    /// Returns the totals of each API since the start. Their buckets are those of [`BOUNDS_NANOS`].
    pub fn totals(&self) -> Vec<(i16, Totals)> {
        self.histograms.borrow_mut().totals()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_monitoring::latency::Stage;

    #[test]
    fn a_request_gets_the_box_of_an_answered_one_without_its_stages() {
        let latencies = Latencies::new(0);
        let mut first = latencies.begin(Monotonic { nanos: 1 });
        first.mark(Stage::Queue, 5);
        latencies.reuse(first);
        assert_eq!(latencies.spare.borrow().len(), 1);
        assert_eq!(*latencies.begin(Monotonic { nanos: 7 }), Timeline::begin(7));
        assert!(latencies.spare.borrow().is_empty());
        (0..=SPARE_TIMELINES_MAX).for_each(|_| latencies.reuse(Box::default()));
        assert_eq!(latencies.spare.borrow().len(), SPARE_TIMELINES_MAX);
    }
}
