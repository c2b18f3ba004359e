//! Requests to the group coordinator and to the leaders of partitions. The code is the same for this broker and for others;
//! only requests to others go through the network, as [ShareCall](coreline_formats::protocol::share::call).

use super::{Shares, refusal};
use crate::cores::messages::{AppendRequest, OffsetLookup, PartitionReply, PartitionRequest};
use crate::cores::partition_requests::{refused, scatter, scatter_resolved, stopping};
use bytes::{Bytes, BytesMut};
use coreline_cluster::controller::TopicImage;
use coreline_config::share_keys::DEAD_LETTER_ENABLE;
use coreline_coordinators::groups::{Client, Request, Response};
use coreline_coordinators::share_state::progress::{ProgressRequest, ProgressResponse};
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_formats::protocol::share::call::{APPEND, CLAIM, END_OFFSETS, ShareCallRequest, ShareCallResponse, WRITE};
use coreline_io::Runtime;
use coreline_store::{Acks, AppendError, Isolation, OffsetQuery};
use futures_util::future::join_all;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How long dead letters wait for other replicas.
const REPLICATED_WITHIN: Duration = Duration::from_secs(5);
/// How long another broker may take: longer than it waits for its replicas.
const ANSWERED_WITHIN: Duration = Duration::from_secs(7);

/// Returns true if share groups may write dead letters to a topic.
pub(super) fn takes_dead_letters(topic: &TopicImage) -> bool {
    !topic.internal
        && topic.configs.get(DEAD_LETTER_ENABLE).is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

impl<R: Runtime> Shares<R> {
    /// Sends a request to the coordinator of its group.
    pub(super) async fn ask_coordinator(
        self: &Rc<Self>,
        request: ShareCallRequest,
    ) -> Result<ShareCallResponse, CommandError> {
        let Some((topic, index)) = self.groups.partition_of(&request.group) else {
            return Err(CommandError::new(ErrorCode::GroupIdNotFound, format!("Group {} not found.", request.group)));
        };
        let leader = topic.partition(index).map_or(BrokerId(-1), |partition| partition.leader);
        drop(topic);
        self.ask(leader, request).await
    }

    /// Sends a request to a broker. The error is `REQUEST_TIMED_OUT` if that has not answered.
    pub(super) async fn ask(
        self: &Rc<Self>,
        broker: BrokerId,
        request: ShareCallRequest,
    ) -> Result<ShareCallResponse, CommandError> {
        if broker == self.shard.node_id() {
            return self.answer(request).await;
        }
        let silent = |why: String| CommandError::new(ErrorCode::RequestTimedOut, why);
        let address = self.shard.address_of(broker).ok_or_else(|| silent("the partition has no leader".into()))?;
        let response = self.shard.peers.call_alone(&address, 0, &request, ANSWERED_WITHIN).await;
        let response = response.map_err(|error| silent(error.to_string()))?;
        match ErrorCode::from(response.error_code) {
            ErrorCode::None => Ok(response),
            code => Err(CommandError::new(code, response.error_message)),
        }
    }

    /// Answers a request of this broker or of another.
    pub(crate) async fn answer(self: &Rc<Self>, request: ShareCallRequest) -> Result<ShareCallResponse, CommandError> {
        let ids: Vec<PartitionId> = request.ids().collect();
        let ShareCallRequest { operation, group, epoch, sequence, payload, .. } = request;
        let request = match (operation, &ids[..]) {
            (END_OFFSETS, _) => {
                return Ok(ShareCallResponse { numbers: self.ends_here(&ids).await, ..Default::default() });
            }
            (APPEND, [id]) => return self.append_here(*id, payload).await.map(|()| ShareCallResponse::default()),
            (CLAIM, [id]) => ProgressRequest::Claim { partition: *id, leader_epoch: epoch as i32 },
            (WRITE, [id]) => ProgressRequest::Write { partition: *id, owner_epoch: epoch, sequence, snapshot: payload },
            _ => {
                let message = format!("Operation {operation} on {} partitions is not known.", ids.len());
                return Err(CommandError::new(ErrorCode::InvalidRequest, message));
            }
        };
        Ok(self.progress(group.into(), request).await?.pop().map_or_else(ShareCallResponse::default, |(_, stored)| {
            ShareCallResponse { numbers: vec![stored.owner_epoch], payload: stored.snapshot, ..Default::default() }
        }))
    }

    /// Sends a request to the coordinator of a group, which must be on this broker.
    pub(crate) async fn progress(
        &self,
        group: Arc<str>,
        request: ProgressRequest,
    ) -> Result<ProgressResponse, CommandError> {
        let request = Request::ShareProgress { group: Arc::clone(&group), request };
        match self.groups.call(&group, &Client::default(), request).await.map_err(refusal)? {
            Response::ShareProgress(result) => result,
            other => unreachable!("expected the progress of a share group, got {other:?}"),
        }
    }

    /// Returns the high watermarks of partitions, as far as their leaders answer.
    pub(crate) async fn high_watermarks(
        self: &Rc<Self>,
        ids: impl Iterator<Item = PartitionId>,
    ) -> BTreeMap<PartitionId, i64> {
        let (image, mut by_leader) = (self.shard.image(), BTreeMap::<BrokerId, Vec<PartitionId>>::new());
        for id in ids {
            let partition = image.topic_by_id(id.topic).and_then(|topic| topic.partition(id.index.0));
            partition.into_iter().for_each(|partition| by_leader.entry(partition.leader).or_default().push(id));
        }
        let ask = async |(leader, ids): (BrokerId, Vec<PartitionId>)| {
            let response = self.ask(leader, ShareCallRequest::about(END_OFFSETS, &ids)).await;
            ids.into_iter().zip(response.unwrap_or_default().numbers)
        };
        join_all(by_leader.into_iter().map(ask)).await.into_iter().flatten().filter(|(_, end)| *end >= 0).collect()
    }

    async fn ends_here(&self, ids: &[PartitionId]) -> Vec<i64> {
        let _permit = self.shard.gate.enter_unless_closed(|moving| ids.contains(&moving)).await;
        let (image, isolation) = (self.shard.image(), Isolation::ReadUncommitted);
        let lookup = |id: &PartitionId| {
            let (shard, _) = self.locate(&image, *id).map_err(|error| refused(error.code))?;
            Ok((
                shard,
                OffsetLookup { id: *id, query: OffsetQuery::Latest(isolation), current_leader_epoch: None, isolation },
            ))
        };
        let wrap = |lookups| PartitionRequest::FindOffsets { lookups, gives_way: false };
        let unwrap = |reply| match reply {
            PartitionReply::Offsets(offsets) => offsets,
            other => unreachable!("expected offsets, got {other:?}"),
        };
        let found = scatter_resolved(&self.shard, ids.iter().map(lookup), wrap, unwrap, stopping).await;
        found.into_iter().map(|found| found.ok().flatten().map_or(-1, |found| found.offset.0)).collect()
    }

    /// Appends a batch of dead letters, and waits until it is committed.
    async fn append_here(&self, id: PartitionId, batch: Bytes) -> Result<(), CommandError> {
        let permit = self.shard.gate.enter_unless_closed(|moving| moving == id).await;
        let image = self.shard.image();
        let (shard, _) = self.locate(&image, id)?;
        if !image.topic_by_id(id.topic).is_some_and(|topic| takes_dead_letters(topic)) {
            return Err(CommandError::new(
                ErrorCode::InvalidTopicException,
                format!("{DEAD_LETTER_ENABLE} is not true"),
            ));
        }
        let (now_ms, within) = (self.shard.runtime.wall_ms(), Some(REPLICATED_WITHIN));
        let wrap = |batches| {
            PartitionRequest::Append(AppendRequest { acks: Acks::All, now_ms, batches, within, is_light: false })
        };
        let unwrap = |reply| match reply {
            PartitionReply::Appended(reply) => reply.results,
            other => unreachable!("expected the result of an append, got {other:?}"),
        };
        let stopping = || Err(AppendError::new(ErrorCode::NotLeaderOrFollower, "the node is shutting down"));
        let mut results =
            scatter(&self.shard, vec![(shard, (id, BytesMut::from(batch), None))], wrap, unwrap, stopping).await;
        drop(permit);
        results.remove(0).map(drop).map_err(|error| CommandError::new(error.code, error.message))
    }
}
