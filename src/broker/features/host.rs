//! What the broker offers to all features.

use crate::Shard;
use crate::coordinator::groups::Groups;
use crate::cores::messages::{AppendRequest, Event, FeatureMessage, PartitionReply, PartitionRequest};
use crate::cores::partition_requests::scatter;
use crate::cores::resolve::led_partition;
use bytes::{Bytes, BytesMut};
use coreline_cluster::controller::{ClusterImage, Command, CommandError, Outcome};
use coreline_config::BrokerConfig;
use coreline_coordinators::groups::{Client, Request, Response};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_host::{Host, LogHost, NoResponse, ShardCall};
use coreline_io::Runtime;
use coreline_jobs::Jobs;
use coreline_shards::{Blocking, ShardId, Shutdown};
use coreline_store::{Acks, AppendError, EndOffsets, ReadError, ReadRequest, ReadResult};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// A shard, as its features see it.
pub(super) struct ShardHost {
    pub(super) shard: Rc<Shard>,
    pub(super) groups: Rc<Groups>,
    pub(super) oldest: coreline_usage::OldestRecords,
}

impl Host for ShardHost {
    fn runtime(&self) -> &Runtime {
        &self.shard.runtime
    }

    fn id(&self) -> ShardId {
        self.shard.id
    }

    fn shards(&self) -> usize {
        self.shard.shards
    }

    fn config(&self) -> &BrokerConfig {
        &self.shard.config
    }

    fn jobs(&self) -> &Jobs {
        &self.shard.jobs
    }

    fn helpers(&self) -> &Blocking {
        &self.shard.helpers
    }

    fn shutdown(&self) -> &Shutdown {
        &self.shard.shutdown
    }

    fn image(&self) -> Arc<ClusterImage> {
        self.shard.image()
    }

    fn look<T>(&self, read: impl FnOnce(&ClusterImage) -> T) -> T {
        self.shard.controller.look(read)
    }

    fn image_changed(&self) -> impl Future<Output = ()> {
        self.shard.controller.changed()
    }

    fn unless<T>(
        &self,
        is_obsolete: impl Fn(&ClusterImage) -> bool,
        future: impl Future<Output = T>,
    ) -> impl Future<Output = Option<T>> {
        self.shard.controller.unless(is_obsolete, future)
    }

    async fn catch_up(&self, timeout_ms: i32) -> Result<(), CommandError> {
        if self.config().quorum.is_alone() {
            Ok(())
        } else {
            self.shard.controller.catch_up(self.runtime(), timeout_ms).await
        }
    }

    async fn submit(&self, command: Command, timeout_ms: Option<i32>) -> Result<Outcome, CommandError> {
        match timeout_ms {
            Some(timeout_ms) => self.shard.controller.submit_within(self.runtime(), command, timeout_ms).await,
            None => self.shard.controller.submit(command).await,
        }
    }

    fn call_shard<C: ShardCall>(&self, to: ShardId, call: C) -> impl Future<Output = Option<C::Reply>> {
        self.shard.call_feature(to, call)
    }

    async fn post<E: Send + 'static>(&self, to: ShardId, event: E) -> bool {
        self.shard.mesh.post(to, Event::Feature(FeatureMessage::new(event))).await.is_ok()
    }

    async fn call_broker<Q: kafka_protocol::protocol::Request>(
        &self,
        broker: BrokerId,
        version: i16,
        request: &Q,
        timeout: Duration,
    ) -> Result<Q::Response, NoResponse> {
        let to =
            self.shard.address_of(broker).ok_or_else(|| NoResponse(format!("broker {broker} is not registered")))?;
        Ok(self.shard.peers.call_alone(&to, version, request, timeout).await?)
    }
}

/// Appends a batch to a partition that this broker leads, on any shard, and waits for the in-sync replicas. `check` gets the
/// metadata by which the batch is routed.
pub(super) async fn append_as_leader(
    shard: &Shard,
    id: PartitionId,
    batch: Bytes,
    within: Duration,
    check: impl FnOnce(&ClusterImage) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let permit = shard.gate.enter_unless_closed(|moving| moving == id).await;
    let image = shard.image();
    check(&image)?;
    let topic = image.visible_topic_by_id(id.topic).ok_or(ErrorCode::UnknownTopicId);
    let found = topic.and_then(|topic| led_partition(shard, topic, id.index.0));
    let owner = found.map_err(|code| CommandError::new(code, code.text()))?.0.shard;
    if let Some(shortfall) = shard.write_refusals.of_id(&shard.config, &image, id) {
        return Err(CommandError::new(ErrorCode::NotEnoughReplicas, shortfall.to_string()));
    }
    let (now_ms, within) = (shard.runtime.wall_ms(), Some(within));
    let wrap =
        |batches| PartitionRequest::Append(AppendRequest { acks: Acks::All, now_ms, batches, within, is_light: false });
    let unwrap = |reply| match reply {
        PartitionReply::Appended(reply) => reply.results,
        other => unreachable!("expected the result of an append, got {other:?}"),
    };
    let stopping = || Err(AppendError::new(ErrorCode::NotLeaderOrFollower, "the node is shutting down"));
    let mut results = scatter(shard, vec![(owner, (id, BytesMut::from(batch), None))], wrap, unwrap, stopping).await;
    drop(permit);
    results.remove(0).map(drop).map_err(|error| CommandError::new(error.code, error.message))
}

impl From<crate::peers::PeerError> for NoResponse {
    fn from(error: crate::peers::PeerError) -> Self {
        Self(error.to_string())
    }
}

impl LogHost for ShardHost {
    fn end_offsets(&self, id: PartitionId) -> Option<EndOffsets> {
        self.shard.store.log(id).end_offsets()
    }

    fn load_end_offsets(&self, id: PartitionId) -> impl Future<Output = Result<EndOffsets, ReadError>> {
        self.shard.store.log(id).load_end_offsets()
    }

    fn read(&self, id: PartitionId, request: ReadRequest) -> impl Future<Output = Result<ReadResult, ReadError>> {
        self.shard.store.log(id).read(request)
    }

    async fn call_group(&self, group: &str, client: &Client, request: Request) -> Result<Response, ErrorCode> {
        self.groups.call(group, client, request).await
    }
}
