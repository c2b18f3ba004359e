//! Runs the [collector of client metrics](coreline_monitoring::telemetry). It lives on the last shard, so that its limits hold for the
//! whole node and a client keeps its state when its connection moves to another core.

pub(crate) mod describe_client_metrics;
mod forwarder;
pub(crate) mod get_telemetry_subscriptions;
pub(crate) mod push_telemetry;

use coreline_config::keys;
use coreline_formats::error_code::ErrorCode;
use coreline_monitoring::metrics::{Family, Samples, Value};
use coreline_monitoring::telemetry::{Collector, Sender};
use coreline_node::Shard;
use coreline_node::cores::messages::{TelemetryCall, TelemetryReply};
use coreline_node::net::RequestContext;
use coreline_shards::ShardId;
use forwarder::Forwarder;
use std::cell::RefCell;
use std::rc::Rc;

/// Describes the client of a request.
pub(crate) fn sender(context: &RequestContext) -> Sender {
    let (client, session) = (context.client(), context.session.borrow());
    let software = session.software.as_ref().map_or(("unknown", "unknown"), |known| (&known.name, &known.version));
    Sender::new(client.id.as_deref().unwrap_or_default(), &client.principal.to_string(), software, client.address)
}

/// The access of one shard to the collector.
#[derive(Debug)]
pub(crate) struct Telemetry {
    shard: Rc<Shard>,
    owner: ShardId,
    collector: RefCell<Collector>,
    /// Present on the owner if `coreline.telemetry.otlp.endpoint` is set.
    forwarder: Option<Forwarder>,
}

impl Telemetry {
    pub(crate) fn new(shard: &Rc<Shard>) -> Self {
        let owner = ShardId::last(shard.shards);
        let collector = RefCell::new(Collector::new(shard.config.get(keys::TELEMETRY_MAX_BYTES) as usize));
        let forwarder = if shard.id == owner { Forwarder::start(shard) } else { None };
        Self { shard: Rc::clone(shard), owner, collector, forwarder }
    }

    /// Passes a request to the collector.
    pub(crate) async fn call(&self, call: TelemetryCall) -> TelemetryReply {
        if self.shard.id == self.owner {
            return self.serve(call);
        }
        // The node is stopping. After this error, clients try again; after most others, they disable their metrics.
        self.shard
            .call_feature(self.owner, call)
            .await
            .unwrap_or(TelemetryReply::Code(ErrorCode::ThrottlingQuotaExceeded))
    }

    fn serve(&self, call: TelemetryCall) -> TelemetryReply {
        let (runtime, mut collector) = (&self.shard.runtime, self.collector.borrow_mut());
        let now_ms = self.now_ms();
        collector.refresh(now_ms, &self.shard.image().client_metrics_configs);
        match call {
            TelemetryCall::Subscribe(mut id, sender) => {
                if id.is_nil() {
                    // Without the highest bit, the text of the id cannot begin with a dash, which Kafka avoids too.
                    id = uuid::Uuid::from_u64_pair(runtime.next_u64() >> 1, runtime.next_u64());
                }
                collector.subscribe(now_ms, id, sender).map_or_else(TelemetryReply::Code, TelemetryReply::Subscribed)
            }
            TelemetryCall::Push(request, sender) => {
                let result = collector.push(now_ms, &request, sender.clone());
                if let (Ok(()), Some(forwarder)) = (result, &self.forwarder) {
                    forwarder.send(request, sender);
                }
                TelemetryReply::Code(result.err().unwrap_or(ErrorCode::None))
            }
            TelemetryCall::Describe(request) => TelemetryReply::Described(collector.describe(now_ms, &request)),
        }
    }

    fn now_ms(&self) -> i64 {
        self.shard.runtime.now().since_start().as_millis() as i64
    }

    /// Adds the metrics of the collector.
    pub(crate) fn report(&self, samples: &mut Samples) {
        if self.shard.id != self.owner {
            return;
        }
        let mut collector = self.collector.borrow_mut();
        collector.refresh(self.now_ms(), &self.shard.image().client_metrics_configs);
        let (counts, (sent, dropped)) =
            (collector.counts(), self.forwarder.as_ref().map(Forwarder::counts).unwrap_or_default());
        samples.whole(Family::TelemetryInstances, counts.instances);
        for (family, result, count) in [
            (Family::TelemetryPushes, "accepted", counts.accepted),
            (Family::TelemetryPushes, "throttled", counts.throttled),
            (Family::TelemetryPushes, "rejected", counts.rejected),
            (Family::TelemetryExports, "sent", sent),
            (Family::TelemetryExports, "dropped", dropped),
        ] {
            samples.put(family, &[("result", result)], Value::Whole(count));
        }
    }
}
