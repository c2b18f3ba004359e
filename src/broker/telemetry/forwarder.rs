//! Forwards client metrics with OTLP over HTTP, from a thread of its own. A collector that is slow or down costs metrics, never
//! a client's time: the queue is bounded, and what does not fit is dropped and counted.

use coreline_config::{BrokerConfig, keys};
use coreline_formats::{Error, failure};
use coreline_http_client::{BlockingClient, Via};
use coreline_io::TaskGroup;
use coreline_monitoring::telemetry::{PUSH_BYTES_MAX, Sender, decompressed, otlp};
use coreline_node::Shard;
use coreline_node::logging_rate_limit::LineLimit;
use coreline_node::security::provider_request::{client_for, in_words, request_to};
use coreline_security::settings::TlsSettings;
use kafka_protocol::messages::PushTelemetryRequest;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::{Duration, Instant};

/// The most pushes, and bytes of them, that wait for the thread.
const QUEUED_MAX: usize = 1024;
const QUEUED_BYTES_MAX: usize = PUSH_BYTES_MAX;
/// An export takes no further push once it has this size.
const EXPORT_BYTES: usize = 1 << 20;
/// How long the collector may take to accept a connection, and to respond.
const TIMEOUT: Duration = Duration::from_secs(5);

type Push = (PushTelemetryRequest, Sender);

#[derive(Debug, Default)]
struct Counters {
    queued_bytes: AtomicUsize,
    sent: AtomicU64,
    dropped: AtomicU64,
}

/// The shard's end of the queue. The thread ends when this is dropped.
#[derive(Debug)]
pub(super) struct Forwarder {
    queue: flume::Sender<Push>,
    counters: Arc<Counters>,
}

impl Forwarder {
    /// Starts the thread, if the settings name an endpoint.
    pub(super) fn start(shard: &Rc<Shard>) -> Option<Self> {
        let url =
            shard.config.explicit(keys::TELEMETRY_OTLP_ENDPOINT.name).map(str::trim).filter(|url| !url.is_empty())?;
        let (queue, pushes) = flume::bounded(QUEUED_MAX);
        let counters = Arc::<Counters>::default();
        let exporter =
            Exporter { url: url.to_owned(), config: shard.config.clone(), counters: counters.clone(), client: None };
        // A thread inherits the cores of the one that starts it. Helpers are not bound to one core, as shards are.
        let start =
            move || std::thread::Builder::new().name("coreline-otlp".to_owned()).spawn(move || exporter.run(&pushes));
        let helpers = shard.helpers.clone();
        shard.runtime.spawn(TaskGroup::Background, "start OTLP", async move {
            if let Ok(Err(error)) = helpers.run(start).await {
                tracing::error!("cannot start the thread that forwards client metrics: {error}");
            }
        });
        Some(Self { queue, counters })
    }

    /// Queues an accepted push, or drops it.
    pub(super) fn send(&self, request: PushTelemetryRequest, sender: Sender) {
        let bytes = request.metrics.len();
        let queued = self.counters.queued_bytes.fetch_add(bytes, Relaxed) + bytes;
        if queued > QUEUED_BYTES_MAX || self.queue.try_send((request, sender)).is_err() {
            self.counters.queued_bytes.fetch_sub(bytes, Relaxed);
            self.counters.dropped.fetch_add(1, Relaxed);
        }
    }

    /// Returns the numbers of sent and dropped pushes.
    pub(super) fn counts(&self) -> (u64, u64) {
        (self.counters.sent.load(Relaxed), self.counters.dropped.load(Relaxed))
    }
}

/// The state of the thread.
struct Exporter {
    url: String,
    config: Arc<BrokerConfig>,
    counters: Arc<Counters>,
    /// Created anew after a failure, so that a renewed CA file is read.
    client: Option<BlockingClient>,
}

impl Exporter {
    fn run(mut self, pushes: &flume::Receiver<Push>) {
        let (began, mut lines) = (Instant::now(), LineLimit::new(1, Duration::from_secs(60)));
        while let Ok(first) = pushes.recv() {
            let (body, count) = self.gather(std::iter::once(first).chain(pushes.try_iter()));
            let result = if body.is_empty() { Ok(()) } else { self.export(body) };
            if result.is_ok() { &self.counters.sent } else { &self.counters.dropped }.fetch_add(count, Relaxed);
            if let Err(why) = result
                && lines.count(began.elapsed(), 1).0
            {
                tracing::warn!(
                    "failed to forward client metrics to coreline.telemetry.otlp.endpoint; they are dropped: {why}"
                );
            }
        }
    }

    /// Returns the body of an export, and the number of pushes in it.
    fn gather(&self, pushes: impl Iterator<Item = Push>) -> (Vec<u8>, u64) {
        let (mut body, mut count) = (Vec::new(), 0);
        for (request, sender) in pushes {
            self.counters.queued_bytes.fetch_sub(request.metrics.len(), Relaxed);
            let (before, labels) = (body.len(), sender.labels(request.client_instance_id, self.config.node_id));
            let data = decompressed(request.compression_type, &request.metrics, PUSH_BYTES_MAX);
            if data
                .is_some_and(|data| otlp::append_labelled(&data, &labels, &mut body, before + PUSH_BYTES_MAX).is_ok())
            {
                count += 1;
            } else {
                body.truncate(before);
                self.counters.dropped.fetch_add(1, Relaxed);
            }
            if body.len() >= EXPORT_BYTES {
                break;
            }
        }
        (body, count)
    }

    fn export(&mut self, body: Vec<u8>) -> Result<(), Error> {
        let client = self.client.take().map_or_else(|| self.new_client(), Ok)?;
        let mut request = request_to(&self.url).method("POST").header("content-type", "application/x-protobuf");
        if let Some(secret) = self.config.explicit(keys::TELEMETRY_OTLP_AUTHORIZATION.name) {
            request = request.header("authorization", secret);
        }
        let response = client.send(request, body.into(), Via::Direct).map_err(|error| in_words(&error))?;
        if !response.status().is_success() {
            return Err(failure!("the response has status {}", response.status()));
        }
        self.client = Some(client);
        Ok(())
    }

    fn new_client(&self) -> Result<BlockingClient, Error> {
        let ca_file = self.config.explicit(keys::TELEMETRY_OTLP_CA_FILE.name);
        let setting = |key: &str| match key {
            "ssl.truststore.location" => ca_file.map(str::to_owned),
            "ssl.truststore.type" => ca_file.map(|_| "PEM".to_owned()),
            _ => None,
        };
        let tls = &TlsSettings::read(&setting).map_err(|error| error.to_string())?;
        client_for(&self.url, tls, TIMEOUT, TIMEOUT)
    }
}
