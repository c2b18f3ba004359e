//! Plugs in [share groups](coreline_share_groups).

use super::feature_trait::{Call, Feature, Waits};
use super::host::{ShardHost, append_as_leader};
use crate::Shard;
use crate::cores::messages::{FeatureMessage, OffsetLookup, PartitionReply, PartitionRequest};
use crate::cores::partition_requests::{refused, scatter_resolved, stopping};
use crate::cores::resolve::led_partition;
use crate::handlers::support::current_leaders::tell_share_consumer;
use crate::handlers::support::request_codec::Response;
use crate::lease::IN_DOUBT;
use crate::metrics::{FeatureReport, ShardReport, Steps, TopicFetches};
use crate::net::{Close, RequestContext, Responded, Session};
use bytes::Bytes;
use coreline_cluster::controller::{ClusterImage, CommandError, TopicImage};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, TopicId};
use coreline_formats::protocol::current_leader::NodeEndpoint;
use coreline_formats::protocol::{ApiKey, Request, share};
use coreline_io::Monotonic;
use coreline_security::Rights;
use coreline_shards::ShardId;
use coreline_share_groups::backlog::Backlog;
use coreline_share_groups::driver::{ShareMessage, Shares};
use coreline_share_groups::handlers::{
    alter_share_group_offsets, delete_share_group_offsets, describe_share_group_offsets, redrive_records, share_call,
    share_fetch,
};
use coreline_share_groups::host::{Consumer, ShareHost};
use coreline_share_groups::session::ShareSession;
use coreline_store::{EpochEnd, HighWatermarkHook, Isolation, OffsetQuery, ReadError, ReadRequest, ReadResult};
use coreline_usage::Search;
use futures_util::future::LocalBoxFuture;
use std::cell::RefMut;
use std::rc::Rc;
use std::time::Duration;

pub(super) fn plug(host: &Rc<ShardHost>, shares: Rc<Shares<ShardHost>>) -> Rc<dyn Feature> {
    Rc::new(Plugged { shares, shard: Rc::clone(&host.shard) })
}

struct Plugged {
    shares: Rc<Shares<ShardHost>>,
    shard: Rc<Shard>,
}

impl Feature for Plugged {
    fn apis(&self) -> &'static [(ApiKey, Waits)] {
        &[
            (ApiKey::ShareFetch, Waits::Minutes),
            (ApiKey::ShareAcknowledge, Waits::No),
            (ApiKey::DescribeShareGroupOffsets, Waits::No),
            (ApiKey::AlterShareGroupOffsets, Waits::No),
            (ApiKey::DeleteShareGroupOffsets, Waits::No),
            (ApiKey::RedriveRecords, Waits::Seconds),
            (ApiKey::ShareCall, Waits::No),
        ]
    }

    fn handle<'a>(
        self: Rc<Self>,
        Call { codec, context, memory }: Call<'a>,
    ) -> LocalBoxFuture<'a, Result<Response, Close>> {
        let (request, rights) = (&context.request, &context.rights);
        // A future of its own, because those of the rare APIs are larger.
        if matches!(request.api.key, ApiKey::ShareFetch | ApiKey::ShareAcknowledge) {
            return Box::pin(async move {
                let (parsed, consumer) = (codec.parse(share::parse)?, Client { shard: &self.shard, context });
                Ok(codec
                    .handled(share_fetch::handle(&self.shares, &consumer, parsed, memory.must_respond_small()).await))
            });
        }
        Box::pin(async move {
            let (shares, audit) = (&self.shares, self.shard.audit.as_ref());
            match request.api.key {
                ApiKey::DescribeShareGroupOffsets => {
                    let asked = codec.decode().await?;
                    codec.respond(describe_share_group_offsets::handle(shares, rights, request, asked).await)
                }
                ApiKey::AlterShareGroupOffsets => {
                    let handle = |asked| alter_share_group_offsets::handle(shares, rights, asked);
                    codec.respond(context.audited(audit, codec.decode().await?, handle).await)
                }
                ApiKey::DeleteShareGroupOffsets => {
                    let handle = |asked| delete_share_group_offsets::handle(shares, rights, asked);
                    codec.respond(context.audited(audit, codec.decode().await?, handle).await)
                }
                ApiKey::RedriveRecords => {
                    let handle = |asked| redrive_records::handle(shares, rights, asked);
                    codec.respond(context.audited(audit, codec.decode().await?, handle).await)
                }
                _ => codec.respond(share_call::handle(shares, rights, codec.decode().await?).await),
            }
        })
    }

    fn takes(&self, message: &FeatureMessage) -> bool {
        message.is::<ShareMessage>()
    }

    fn on_event(self: Rc<Self>, from: ShardId, event: FeatureMessage) {
        self.shares.on_message(from, event.open());
    }

    fn report<'a>(&'a self, report: &'a mut ShardReport, steps: &'a Steps<'a>) -> LocalBoxFuture<'a, ()> {
        Box::pin(async {
            steps.wait_for(self.shares.survey(std::mem::take(&mut report.groups.shares))).await;
            report.features.push(FeatureReport::new(self.shares.report(&async || steps.pause().await).await))
        })
    }

    fn responded(
        &self,
        session: &mut Session,
        Responded { is_sent, muted_for }: Responded,
    ) -> Option<LocalBoxFuture<'_, ()>> {
        if session.share_sessions.is_empty() {
            return None;
        }
        Some(Box::pin(share_fetch::responded(&self.shares, &mut session.share_sessions, is_sent, muted_for)))
    }

    fn end_session(&self, session: &Session) {
        session.share_sessions.iter().for_each(|share| self.shares.end_session(&share.key));
    }

    fn end_waits(&self) {
        self.shares.end_waits();
    }
}

impl ShareHost for ShardHost {
    fn locate(&self, image: &ClusterImage, id: PartitionId) -> Result<(ShardId, i32), ErrorCode> {
        let topic = image.visible_topic_by_id(id.topic).ok_or(ErrorCode::UnknownTopicId)?;
        if coreline_cluster::settings::is_restoring(topic) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let (resolved, partition) = led_partition(&self.shard, topic, id.index.0)?;
        Ok((resolved.shard, partition.leader_epoch.0))
    }

    fn check_lease(&self, id: PartitionId) -> Result<(), CommandError> {
        if self.shard.is_in_doubt(id) {
            return Err(CommandError::new(ErrorCode::NotLeaderOrFollower, IN_DOUBT));
        }
        Ok(())
    }

    fn hears_controllers(&self) -> bool {
        self.shard.lease.holds(self.shard.runtime.now())
    }

    fn coordinator_of(&self, group: &str) -> Option<BrokerId> {
        let (topic, index) = self.groups.partition_of(group)?;
        Some(topic.partition(index).map_or(BrokerId(-1), |partition| partition.leader))
    }

    fn on_high_watermark(&self, hook: HighWatermarkHook) {
        self.shard.store.on_high_watermark(hook);
    }

    fn bytes_from(&self, id: PartitionId, offset: Offset) -> u64 {
        self.shard.store.log(id).bytes_from(offset)
    }

    fn is_tiered(&self, id: PartitionId) -> bool {
        self.shard.store.log(id).tiered_spec().is_some()
    }

    fn fetch_deadline(&self) -> Monotonic {
        self.shard.store.fetch_deadline()
    }

    fn read_until(
        &self,
        id: PartitionId,
        request: ReadRequest,
        until: Monotonic,
    ) -> impl Future<Output = Result<ReadResult, ReadError>> {
        self.shard.store.log(id).read_until(request, Some(until))
    }

    async fn find_offset(
        &self,
        id: PartitionId,
        query: OffsetQuery,
        current: LeaderEpoch,
    ) -> Result<Option<Offset>, ReadError> {
        Ok(self.shard.store.log(id).list_offset(query, Some(current)).await?.map(|found| found.offset))
    }

    async fn epoch_end(
        &self,
        id: PartitionId,
        epoch: LeaderEpoch,
        current: LeaderEpoch,
    ) -> Result<EpochEnd, ReadError> {
        self.shard.store.log(id).offset_for_leader_epoch(epoch, Some(current)).await
    }

    async fn date_backlog(
        &self,
        id: PartitionId,
        (epoch, from): (LeaderEpoch, i64),
        lag: i64,
        (group, skips_aborted): (&str, bool),
    ) -> Backlog {
        let search = Search { id, epoch, group, from, skips_aborted, downloads_until: None };
        self.oldest.find(self, search, lag).await.0
    }

    fn note_dropped(&self, id: PartitionId, group: &str, log_start: i64, count: u64) {
        self.shard.meters.skips.note_dropped(id, group, log_start, count.cast_signed());
    }

    async fn high_watermarks(&self, ids: &[PartitionId]) -> Vec<i64> {
        let _permit = self.shard.gate.enter_unless_closed(|moving| ids.contains(&moving)).await;
        let (image, isolation) = (self.shard.image(), Isolation::ReadUncommitted);
        let lookup = |id: &PartitionId| {
            let (shard, _) = self.locate(&image, *id).map_err(refused)?;
            let query = OffsetQuery::Latest(isolation);
            Ok((shard, OffsetLookup { id: *id, query, current_leader_epoch: None, isolation }))
        };
        let wrap = |lookups| PartitionRequest::FindOffsets { lookups, gives_way: false };
        let unwrap = |reply| match reply {
            PartitionReply::Offsets(offsets) => offsets,
            other => unreachable!("expected offsets, got {other:?}"),
        };
        let found = scatter_resolved(&self.shard, ids.iter().map(lookup), wrap, unwrap, stopping).await;
        found.into_iter().map(|found| found.ok().flatten().map_or(-1, |found| found.offset.0)).collect()
    }

    async fn append(
        &self,
        id: PartitionId,
        batch: Bytes,
        within: Duration,
        check: impl FnOnce(&ClusterImage) -> Result<(), CommandError>,
    ) -> Result<(), CommandError> {
        let check = |image: &ClusterImage| {
            self.locate(image, id).map_err(|code| CommandError::new(code, code.text()))?;
            check(image)
        };
        append_as_leader(&self.shard, id, batch, within, check).await
    }
}

/// The client of a request.
struct Client<'a> {
    shard: &'a Shard,
    context: &'a RequestContext,
}

impl Consumer for Client<'_> {
    fn request(&self) -> &Request {
        &self.context.request
    }

    fn rights(&self) -> &Rights {
        &self.context.rights
    }

    fn note_read(&self, topic: &TopicImage) {
        self.context.session.borrow_mut().note_access(self.shard.audit.as_ref(), &self.context.request, topic, false);
    }

    fn sessions(&self) -> RefMut<'_, Vec<ShareSession>> {
        RefMut::map(self.context.session.borrow_mut(), |session| &mut session.share_sessions)
    }

    fn core(&self) -> Option<ShardId> {
        self.context.session.borrow().core
    }

    fn touch(&self, shard: ShardId) {
        self.context.session.borrow_mut().touched.add(shard, 1);
    }

    fn fetch_bytes_max(&self) -> usize {
        self.context.usage.fetch_bytes_max()
    }

    fn may_deliver(&self, bytes: usize) -> bool {
        self.context.usage.may_deliver(bytes, self.shard.runtime.now())
    }

    fn gone(&self) -> impl Future<Output = ()> {
        let client = self.context.watch_client();
        async move { client.gone().await }
    }

    fn name_leaders(&self, partitions: &mut [(PartitionId, share::PartitionResponse)]) -> Vec<NodeEndpoint> {
        tell_share_consumer(self.shard, self.context.listener(), partitions)
    }

    fn count_error(&self, code: ErrorCode) {
        self.shard.meters.count_error(self.context.request.api.key, code);
    }

    fn count_fetch(&self, topic: TopicId, bytes: usize) {
        self.shard.meters.count_fetches(topic, TopicFetches { reads: 1, bytes: bytes as u64, failed: 0 });
    }
}
