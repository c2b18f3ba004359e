//! Plugs the scrubber into the broker.

use crate::checkpoint::Checkpoint;
use crate::findings::Findings;
use crate::replicas::{self, Step};
use crate::requests::Requests;
use crate::{DRIVER, pass, repair};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::ApiKey;
use coreline_formats::protocol::scrub::{ScrubRequest, ScrubResponse};
use coreline_monitoring::metrics::{Family, Page};
use coreline_node::Shard;
use coreline_node::cores::messages::{FeatureMessage, ShardCall};
use coreline_node::feature::{Call, Feature, Waits};
use coreline_node::metrics::{FeatureReport, Metrics, ShardReport, Steps};
use coreline_node::net::Close;
use coreline_node::net::request_memory::RequestMemory;
use coreline_node::requests::codec::Response;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use futures_util::future::{LocalBoxFuture, join3};
use std::rc::Rc;

/// A request for the driver.
struct Ask(ScrubRequest);

impl ShardCall for Ask {
    type Reply = ScrubResponse;

    fn is_long(&self) -> bool {
        true
    }
}

/// The scrubber of one shard. Only that of the driver has findings and requests.
struct Scrubber {
    findings: Findings,
    requests: Requests,
}

/// Creates the scrubber of a shard.
pub fn plug(shard: &Rc<Shard>) -> Rc<dyn Feature> {
    Rc::new(Scrubber { findings: Findings::new(Rc::clone(shard), Checkpoint::new()), requests: Requests::default() })
}

impl Scrubber {
    /// Never returns.
    async fn run(&self) {
        let findings = &self.findings;
        self.requests.add(findings.checkpoint.load(&findings.shard).await.suspects);
        join3(pass::run(findings), self.requests.serve(findings), repair::run(findings)).await;
    }
}

impl Feature for Scrubber {
    fn begin_serving(self: Rc<Self>, _: &RequestMemory) {
        if self.findings.shard.id == DRIVER {
            Rc::clone(&self.findings.shard).spawn_until_shutdown("scrub", async move { self.run().await });
        }
    }

    fn apis(&self) -> &'static [(ApiKey, Waits)] {
        &[(ApiKey::Scrub, Waits::No)]
    }

    fn handle<'a>(
        self: Rc<Self>,
        Call { codec, context, .. }: Call<'a>,
    ) -> LocalBoxFuture<'a, Result<Response, Close>> {
        Box::pin(async move {
            let (request, mut response) = (codec.decode().await?, ScrubResponse::default());
            let is_broker = context.rights.sees(Operation::ClusterAction, Resource::Cluster);
            let allowed = if is_broker { Ok(()) } else { context.rights.check(Operation::Alter, Resource::Cluster) };
            response.error_code = allowed.err().unwrap_or(ErrorCode::BrokerNotAvailable).code();
            if allowed.is_ok() {
                response = self.findings.shard.call_feature(DRIVER, Ask(request)).await.unwrap_or(response);
            }
            codec.respond(response)
        })
    }

    fn takes(&self, message: &FeatureMessage) -> bool {
        message.is::<Ask>() || message.is::<Step>()
    }

    fn on_call(self: Rc<Self>, call: FeatureMessage) -> LocalBoxFuture<'static, FeatureMessage> {
        if call.is::<Ask>() {
            return call.answer(async move |Ask(request)| self.requests.respond(&self.findings, &request).await);
        }
        let shard = Rc::clone(&self.findings.shard);
        call.answer(async move |step: Step| replicas::serve(shard, step).await)
    }

    fn report<'a>(&'a self, report: &'a mut ShardReport, _: &'a Steps<'a>) -> LocalBoxFuture<'a, ()> {
        let counts = Counts { bytes: self.findings.bytes.get(), corrupt: self.findings.ids().len() as u64 };
        report.features.push(FeatureReport::new(counts));
        Box::pin(std::future::ready(()))
    }
}

#[derive(Debug)]
struct Counts {
    bytes: u64,
    corrupt: u64,
}

impl Metrics for Counts {
    fn write(page: &mut Page, shards: &[&Self]) {
        page.whole(Family::ScrubbedBytes, &[], shards.iter().map(|counts| counts.bytes).sum());
        page.whole(Family::CorruptReplicas, &[], shards.iter().map(|counts| counts.corrupt).sum());
    }
}
