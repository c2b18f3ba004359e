//! Plugs in the [scrubber](coreline_scrub). The first shard drives it, and each shard verifies its own logs.

use super::feature_trait::{Call, Feature, Waits};
use super::host::ShardHost;
use crate::cores::messages::FeatureMessage;
use crate::handlers::support::request_codec::Response;
use crate::metrics::{FeatureReport, ShardReport, Steps};
use crate::net::Close;
use crate::net::request_memory::RequestMemory;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::PartitionId;
use coreline_formats::protocol::ApiKey;
use coreline_formats::protocol::scrub::{ScrubRequest, ScrubResponse};
use coreline_host::ShardCall;
use coreline_io::TaskGroup;
use coreline_scrub::{ScrubHost, Scrubber};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_shards::ShardId;
use coreline_store::{ReadError, Verified, VerifyFrom};
use futures_util::future::LocalBoxFuture;
use std::rc::Rc;

const DRIVER: ShardId = ShardId(0);

/// A request for the driver.
struct Ask(ScrubRequest);

impl ShardCall for Ask {
    type Reply = ScrubResponse;

    fn is_long(&self) -> bool {
        true
    }
}

/// A request for the owner of a log.
enum Step {
    Verify(PartitionId, VerifyFrom),
    Report(PartitionId, i64),
}

impl ShardCall for Step {
    type Reply = Result<Verified, ReadError>;

    fn is_long(&self) -> bool {
        true
    }
}

struct Scrub {
    host: Rc<ShardHost>,
    scrubber: Scrubber<ShardHost>,
}

pub(super) fn plug(host: &Rc<ShardHost>) -> Rc<dyn Feature> {
    Rc::new(Scrub { host: Rc::clone(host), scrubber: Scrubber::new(Rc::clone(host)) })
}

fn owner(host: &ShardHost, id: PartitionId) -> ShardId {
    host.shard.image().partition(id).map_or(DRIVER, |partition| host.shard.core_of(partition))
}

impl ScrubHost for ShardHost {
    async fn verify(&self, id: PartitionId, from: VerifyFrom) -> Result<Verified, ReadError> {
        let reply = self.shard.call_feature(owner(self, id), Step::Verify(id, from)).await;
        reply.unwrap_or_else(|| Err(ReadError::new(ErrorCode::NotLeaderOrFollower, "the node is stopping")))
    }

    async fn report_corruption(&self, id: PartitionId, offset: i64) {
        self.shard.call_feature(owner(self, id), Step::Report(id, offset)).await;
    }

    fn is_offline(&self, id: PartitionId) -> bool {
        let disks = self.shard.store.several().map(|own| &own.disks);
        disks.is_some_and(|disks| disks.disk_of(id).is_some_and(|disk| !disks.dir(disk).is_online()))
    }

    async fn local_bytes(&self, id: PartitionId) -> u64 {
        self.shard.log_sizes_on(owner(self, id), vec![id]).await.first().map_or(0, |(_, local, _)| *local)
    }
}

impl Feature for Scrub {
    fn begin_serving(self: Rc<Self>, _: &RequestMemory) {
        if self.host.shard.id == DRIVER {
            Rc::clone(&self.host.shard).spawn_until_shutdown("scrub", async move { self.scrubber.run().await });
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
                response = self.host.shard.call_feature(DRIVER, Ask(request)).await.unwrap_or(response);
            }
            codec.respond(response)
        })
    }

    fn takes(&self, message: &FeatureMessage) -> bool {
        message.is::<Ask>() || message.is::<Step>()
    }

    fn on_call(self: Rc<Self>, call: FeatureMessage) -> LocalBoxFuture<'static, FeatureMessage> {
        if call.is::<Ask>() {
            return call.answer(async move |Ask(request)| self.scrubber.respond(&request).await);
        }
        let shard = Rc::clone(&self.host.shard);
        call.answer(async move |step: Step| match step {
            Step::Verify(id, from) => {
                let runtime = shard.runtime.clone();
                runtime
                    .spawn(TaskGroup::Background, "verify", async move { shard.store.log(id).verify(from).await })
                    .await
            }
            Step::Report(id, offset) => {
                shard.store.log(id).report_corruption(offset);
                Ok(Verified::default())
            }
        })
    }

    fn report<'a>(&'a self, report: &'a mut ShardReport, _: &'a Steps<'a>) -> LocalBoxFuture<'a, ()> {
        report.features.push(FeatureReport::new(self.scrubber.metrics()));
        Box::pin(std::future::ready(()))
    }
}
