//! Plugs in [mirrors](coreline_mirror).

use super::feature_trait::{Call, Feature, Waits};
use super::host::ShardHost;
use crate::coordinator::groups::offsets_topic::OFFSETS;
use crate::cores::messages::FeatureMessage;
use crate::handlers::support::request_codec::Response;
use crate::lease::IN_DOUBT;
use crate::metrics::{FeatureReport, ShardReport, Steps};
use crate::net::Close;
use crate::net::request_memory::RequestMemory;
use crate::peers::{self, Peers};
use coreline_config::Endpoint;
use coreline_coordinators::groups::{self, Client};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::schema_ids::KnownSchemas;
use coreline_formats::protocol::ApiKey;
use coreline_formats::protocol::source_versions::SourceVersions;
use coreline_host::NoResponse;
use coreline_mirror::driver::{Caller, MirrorCall, Mirrors, StatesCall};
use coreline_mirror::handlers::{alter_mirror, describe_mirror};
use coreline_mirror::host::{Connection, Connections, FetchFailure, MirrorHost};
use coreline_security::settings::ClientSecurity;
use coreline_store::{Acks, Append, AppendError, AppendOrigin, Appended, MirroredBatches, ProducerInfo, ReadError};
use coreline_tiering::rehearsal::production_of;
use futures_util::future::{LocalBoxFuture, TryFutureExt};
use kafka_protocol::protocol::Request;
use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

pub(super) fn plug(host: &Rc<ShardHost>) -> Rc<dyn Feature> {
    Mirrors::new(Rc::clone(host))
}

impl Feature for Mirrors<ShardHost> {
    fn begin_serving(self: Rc<Self>, requests: &RequestMemory) {
        let requests = requests.clone();
        Self::begin_serving(&self, Box::new(move |bytes| Box::new(requests.reserve_small(bytes))));
    }

    fn apis(&self) -> &'static [(ApiKey, Waits)] {
        &[(ApiKey::DescribeMirror, Waits::Seconds), (ApiKey::AlterMirror, Waits::Seconds)]
    }

    fn handle<'a>(
        self: Rc<Self>,
        Call { codec, context, .. }: Call<'a>,
    ) -> LocalBoxFuture<'a, Result<Response, Close>> {
        Box::pin(async move {
            let rights = &context.rights;
            if context.request.api.key == ApiKey::DescribeMirror {
                return codec.respond(describe_mirror::handle(&self, rights, codec.decode().await?).await);
            }
            let (request, client) = (codec.decode().await?, context.watch_client());
            codec.respond(alter_mirror::handle(&self, Caller { rights, is_gone: &|| client.is_gone() }, request).await)
        })
    }

    fn takes(&self, message: &FeatureMessage) -> bool {
        message.is::<MirrorCall>() || message.is::<StatesCall>()
    }

    fn on_call(self: Rc<Self>, call: FeatureMessage) -> LocalBoxFuture<'static, FeatureMessage> {
        if call.is::<StatesCall>() {
            return call.answer(async move |call: StatesCall| self.serve_states(&call));
        }
        call.answer(async move |call: MirrorCall| self.serve(call).await)
    }

    fn report<'a>(&'a self, report: &'a mut ShardReport, steps: &'a Steps<'a>) -> LocalBoxFuture<'a, ()> {
        Box::pin(async { report.features.push(FeatureReport::new(self.report(&async || steps.pause().await).await)) })
    }
}

impl MirrorHost for ShardHost {
    type Connections = Source;

    fn connections(&self, security: ClientSecurity, client_id: String) -> Source {
        let is_rehearsal = production_of(&self.shard.image().cluster_id).is_some();
        let connect = || Peers::foreign(self.shard.runtime.clone(), self.shard.helpers.clone(), security, client_id);
        Source((!is_rehearsal).then(connect))
    }

    fn schemas(&self) -> KnownSchemas {
        self.shard.store.schemas()
    }

    fn is_moving(&self, id: PartitionId) -> bool {
        self.shard.gate.is_closed(id)
    }

    fn is_end_known(&self, id: PartitionId) -> bool {
        let log = self.shard.store.log(id);
        log.end_offsets().and_then(|ends| log.local_outlook(ends.log_end)).is_some_and(|outlook| outlook.is_end_known)
    }

    fn start_load(&self, id: PartitionId) {
        self.shard.store.log(id).start_load();
    }

    async fn producers(&self, id: PartitionId) -> Result<Vec<ProducerInfo>, ReadError> {
        self.shard.store.log(id).producers().await
    }

    fn append(
        &self,
        id: PartitionId,
        batches: MirroredBatches,
        now_ms: i64,
    ) -> impl Future<Output = Result<Appended, AppendError>> + use<> {
        let append = Append::mirrored(batches, AppendOrigin { acks: Acks::Local, now_ms });
        self.shard.store.log(id).append(append).map_ok(|(appended, _)| appended)
    }

    async fn delete_records(&self, id: PartitionId, to: Offset) -> Result<Offset, ReadError> {
        // The mirror may have been paused or promoted since, to keep these records.
        if self.shard.is_in_doubt(id) {
            return Err(ReadError::new(ErrorCode::NotLeaderOrFollower, IN_DOUBT));
        }
        self.shard.store.log(id).delete_records(to).await
    }

    async fn set_aside(
        &self,
        id: PartitionId,
        epoch: LeaderEpoch,
        from: Offset,
    ) -> Result<(PathBuf, Range<Offset>), ReadError> {
        self.shard.store.log(id).set_aside(epoch, from).await
    }

    async fn rewind(&self, id: PartitionId, epoch: LeaderEpoch, to: Offset) -> Result<(), ReadError> {
        self.shard.store.log(id).rewind(epoch, to).await
    }

    async fn create_offsets_topic(&self) -> Result<(), ErrorCode> {
        OFFSETS.ensure(&self.shard).await
    }

    fn coordinates(&self, group: &str) -> bool {
        self.groups.find(group).is_ok()
    }

    async fn list_groups(
        &self,
        client: &Client,
        step: impl Fn(Option<Arc<str>>) -> groups::Request,
        take: impl FnMut(groups::Response) -> Option<Arc<str>>,
    ) -> Result<(), ErrorCode> {
        self.groups.list(|_| true, client, step, take).await
    }
}

/// The connections to the source of a mirror. A rehearsal has none: it has the credentials of production, and must not use them.
pub(super) struct Source(Option<Rc<Peers>>);

impl Source {
    fn peers(&self) -> Result<&Rc<Peers>, NoResponse> {
        self.0
            .as_ref()
            .ok_or_else(|| NoResponse("this cluster is a rehearsal, which contacts no other cluster".to_owned()))
    }
}

impl Connections for Source {
    type Own = peers::Connection;

    async fn versions(&self, to: &Endpoint, timeout: Duration) -> Result<Rc<SourceVersions>, NoResponse> {
        Ok(self.peers()?.source_versions(to, timeout).await?)
    }

    async fn call<Q: Request>(
        &self,
        to: &Endpoint,
        version: i16,
        request: &Q,
        timeout: Duration,
    ) -> Result<Q::Response, NoResponse> {
        Ok(self.peers()?.call(to, version, request, timeout).await?)
    }

    async fn open(&self, to: &Endpoint, timeout: Duration) -> Result<Self::Own, NoResponse> {
        Ok(self.peers()?.open(to, timeout).await?)
    }
}

impl Connection for peers::Connection {
    fn versions(&self) -> Rc<SourceVersions> {
        self.source_versions()
    }

    async fn fetch<Q: Request>(
        &self,
        version: i16,
        request: &Q,
        timeout: Duration,
        bytes_max: usize,
    ) -> Result<Q::Response, FetchFailure> {
        self.limit_responses(bytes_max);
        self.call(version, request, timeout).await.map_err(|error| FetchFailure {
            error: error.into(),
            last_heard: self.heard().get(),
            is_oversize: self.had_oversize_response(),
        })
    }

    fn needs_new_login(&self) -> bool {
        self.is_used_up() && !self.is_closed()
    }
}
