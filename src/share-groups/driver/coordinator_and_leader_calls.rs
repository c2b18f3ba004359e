//! Requests to the group coordinator and to the leaders of partitions. The code is the same for this broker and for others;
//! only requests to others go through the network, as [ShareCall](coreline_formats::protocol::share::call).

use super::{Shares, refusal};
use crate::progress::{ProgressRequest, ProgressResponse};
use bytes::Bytes;
use coreline_cluster::controller::{ClusterImage, TopicImage};
use coreline_config::share_keys::DEAD_LETTER_ENABLE;
use coreline_coordinators::groups::share::ShareGroupStatus;
use coreline_coordinators::groups::{Client, Request, Response};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::{BrokerId, PartitionId, TopicId};
use coreline_formats::protocol::share::call::{
    APPEND, BACKLOG, CLAIM, END_OFFSETS, ShareCallRequest, ShareCallResponse, WRITE,
};
use coreline_node::cores::messages::{OffsetLookup, PartitionReply, PartitionRequest};
use coreline_node::cores::own_appends::append_as_leader;
use coreline_node::cores::partition_requests::{refused, scatter_resolved, stopping};
use coreline_node::peers::NoResponse;
use coreline_store::{Isolation, OffsetQuery};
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

impl Shares {
    /// Returns the broker that coordinates a group, or -1; `None` if no group exists yet.
    fn coordinator_of(&self, group: &str) -> Option<BrokerId> {
        let (topic, index) = self.groups.partition_of(group)?;
        Some(topic.partition(index).map_or(BrokerId(-1), |partition| partition.leader))
    }

    /// Sends a request to the coordinator of its group.
    pub(super) async fn ask_coordinator(
        self: &Rc<Self>,
        request: ShareCallRequest,
    ) -> Result<ShareCallResponse, CommandError> {
        let Some(leader) = self.coordinator_of(&request.group) else {
            return Err(CommandError::new(ErrorCode::GroupIdNotFound, format!("Group {} not found.", request.group)));
        };
        self.ask(leader, request).await
    }

    /// Sends a request to a broker. The error is `REQUEST_TIMED_OUT` if that has not answered in time, or before
    /// another broker has taken over.
    pub(super) async fn ask(
        self: &Rc<Self>,
        broker: BrokerId,
        request: ShareCallRequest,
    ) -> Result<ShareCallResponse, CommandError> {
        if broker == self.shard.node_id() {
            return self.answer(request).await;
        }
        let is_replaced = |image: &ClusterImage| match request.operation {
            CLAIM | WRITE => self.coordinator_of(&request.group) != Some(broker),
            _ => {
                let leader = |id: PartitionId| Some(image.topic_by_id(id.topic)?.partition(id.index.0)?.leader);
                request.ids().all(|id| leader(id) != Some(broker))
            }
        };
        let response = self
            .shard
            .controller
            .unless(is_replaced, self.shard.call_broker(broker, 0, &request, ANSWERED_WITHIN))
            .await;
        let response = response.unwrap_or_else(|| Err(NoResponse(format!("broker {broker} is no longer the leader"))));
        let response = response.map_err(|error| CommandError::new(ErrorCode::RequestTimedOut, error.0))?;
        match ErrorCode::from(response.error_code) {
            ErrorCode::None => Ok(response),
            code => Err(CommandError::new(code, response.error_message)),
        }
    }

    /// Answers a request of this broker or of another.
    pub(crate) async fn answer(self: &Rc<Self>, request: ShareCallRequest) -> Result<ShareCallResponse, CommandError> {
        if request.operation == BACKLOG {
            return self.answer_backlog(&request).await;
        }
        let ids: Vec<PartitionId> = request.ids().collect();
        let ShareCallRequest { operation, group, epoch, sequence, payload, .. } = request;
        let request = match (operation, &ids[..]) {
            (END_OFFSETS, _) => {
                return Ok(ShareCallResponse { numbers: self.high_watermarks_here(&ids).await, ..Default::default() });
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
        match self.call_group(&group, Request::ShareProgress { group: Arc::clone(&group), request }).await? {
            Response::ShareProgress(result) => result,
            other => unreachable!("expected the progress of a share group, got {other:?}"),
        }
    }

    /// Returns the state of a group whose coordinator is on this broker. The inner error is the coordinator's refusal.
    pub(crate) async fn find_group(
        &self,
        group: &Arc<str>,
        create: bool,
    ) -> Result<Result<ShareGroupStatus, CommandError>, CommandError> {
        match self.call_group(group, Request::FindShareGroup { group: Arc::clone(group), create }).await? {
            Response::FindShareGroup(result) => Ok(result),
            other => unreachable!("expected a share group, got {other:?}"),
        }
    }

    /// Adds topics to an empty group whose coordinator is on this broker, and removes others with their state.
    pub(crate) async fn change_topics(
        &self,
        group: &Arc<str>,
        add: Vec<TopicId>,
        remove: Vec<TopicId>,
    ) -> Result<(), CommandError> {
        match self.call_group(group, Request::ChangeShareTopics { group: Arc::clone(group), add, remove }).await? {
            Response::ChangeShareTopics(result) => result.map(drop),
            other => unreachable!("expected a change of topics, got {other:?}"),
        }
    }

    async fn call_group(&self, group: &str, request: Request) -> Result<Response, CommandError> {
        self.groups.call(group, &Client::default(), request).await.map_err(refusal)
    }

    /// Returns the high watermarks of partitions, as far as their leaders answer.
    #[doc(hidden)] // For `coreline_usage`.
    pub async fn high_watermarks(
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
        join_all(by_leader.into_iter().map(ask)).await.into_iter().flatten().filter(|(_, end)| *end >= 0).gather()
    }

    /// Returns the high watermarks of partitions on any shard; -1 for those that this broker does not lead.
    async fn high_watermarks_here(&self, ids: &[PartitionId]) -> Vec<i64> {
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

    /// Appends a batch of dead letters, and waits until it is committed.
    async fn append_here(&self, id: PartitionId, batch: Bytes) -> Result<(), CommandError> {
        let check = |image: &ClusterImage| {
            self.locate(image, id).map_err(refusal)?;
            match image.visible_topic_by_id(id.topic) {
                Some(topic) if takes_dead_letters(topic) => Ok(()),
                _ => {
                    let message = format!("{DEAD_LETTER_ENABLE} is not true");
                    Err(CommandError::new(ErrorCode::InvalidTopicException, message))
                }
            }
        };
        append_as_leader(&self.shard, id, batch, REPLICATED_WITHIN, check).await
    }
}
