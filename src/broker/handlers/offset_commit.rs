//! OffsetCommit: commits the offsets that a group has read. This handler refuses topics that the client may not read,
//! and partitions that do not exist; the coordinator checks the rest. Commits of one connection reach the coordinator
//! in order and share group commits: the next request need not wait for the response.

use super::support::group_client::{client, record_shard};
use super::support::response_of::response_of;
use bytes::BytesMut;
use coreline_audit::OffsetReset;
use coreline_cluster::controller::ClusterImage;
use coreline_coordinators::groups::Request;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::{OFFSETS_BY_TOPIC_ID, codec};
use coreline_monitoring::latency::{Stage, Timeline};
use coreline_node::coordinator::PendingCall;
use coreline_node::coordinator::groups::{GroupKind, Groups};
use coreline_node::net::{Close, Handled, RequestContext, TimedResponse};
use coreline_node::security::audit;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use kafka_protocol::messages::offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse, TopicName};
use std::rc::Rc;
use uuid::Uuid;

pub(super) async fn handle(groups: &Rc<Groups>, mut context: RequestContext, body: BytesMut) -> Result<Handled, Close> {
    let shard = groups.shard();
    let request: OffsetCommitRequest = codec::decode(&context.request, body.freeze()).map_err(Close::because)?;
    context.timeline.mark_now(Stage::Parse, || shard.runtime.now().nanos);
    let image = shard.image();
    let mut commit = Box::pin(begin(groups, &context, &image, request)).await;
    let reset = commit.reset.take().map(|reset| Box::new((reset, context.actor(), Rc::clone(shard))));
    let RequestContext { request, mut timeline, .. } = context;
    let clock = shard.runtime.clone();
    Ok(Handled::Pending(Box::pin(async move {
        let response = commit.response(&mut timeline).await;
        if let Some((reset, actor, shard)) = reset.as_deref() {
            let codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|found| found.error_code);
            let changes = shard.offset_resets.borrow_mut().end(reset, codes);
            audit::changed(shard.audit.as_ref(), actor, changes);
        }
        timeline.mark_now(Stage::Handle, || clock.now().nanos);
        Ok(TimedResponse { frame: codec::encode(&request, &response), timeline })
    })))
}

/// A commit whose partitions were sent to the coordinator, except for those that are refused.
struct PendingCommit {
    /// The topics of the request, in order.
    topics: Vec<Topic>,
    /// The call to the coordinator; `None` without partitions for it.
    call: Option<Result<PendingCall<GroupKind>, ErrorCode>>,
    /// Present if the commit counts as a reset by a tool.
    reset: Option<OffsetReset>,
}

struct Topic {
    name: TopicName,
    id: Uuid,
    /// The error of partitions that do not go to the coordinator.
    refusal: ErrorCode,
    /// The index of each partition, and whether it goes there.
    partitions: Vec<(i32, bool)>,
}

async fn begin(
    groups: &Rc<Groups>,
    context: &RequestContext,
    image: &ClusterImage,
    mut request: OffsetCommitRequest,
) -> PendingCommit {
    let by_id = context.request.header.api_version >= OFFSETS_BY_TOPIC_ID;
    let group_allowed = context.rights.check(Operation::Read, Resource::Group(&request.group_id));
    let find = |topic: &mut OffsetCommitRequestTopic| {
        group_allowed?;
        if by_id {
            topic.name = name_of(image, topic.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        }
        context.rights.check(Operation::Read, Resource::Topic(&topic.name))?;
        image.topic(&topic.name).ok_or(ErrorCode::UnknownTopicOrPartition)
    };
    let mut topics = Vec::with_capacity(request.topics.len());
    request.topics.retain_mut(|topic| {
        let known = find(topic);
        let exists = |index: i32| known.is_ok_and(|known| known.partition(index).is_some());
        let refusal = known.err().unwrap_or(ErrorCode::UnknownTopicOrPartition);
        let partitions = topic.partitions.iter().map(|p| (p.partition_index, exists(p.partition_index))).collect();
        topic.partitions.retain(|p| exists(p.partition_index));
        topics.push(Topic { name: topic.name.clone(), id: topic.topic_id, refusal, partitions });
        // The topic may be deleted before the coordinator gets the commit, and created again afterwards. The offset must
        // not count for the new one.
        topic.topic_id = known.map_or(topic.topic_id, |known| known.id.0);
        !topic.partitions.is_empty()
    });
    let mut reset = None;
    let call = if request.topics.is_empty() {
        None
    } else {
        reset = {
            let (shard, session) = (groups.shard(), context.session.borrow());
            let (now, sender) = (|| shard.runtime.now().since_start(), (session.peer, &*session.identity.principal));
            shard.offset_resets.borrow_mut().reset_of(now, sender, &request)
        };
        let group = request.group_id.clone();
        record_shard(groups, context, &group);
        Some(groups.start_call(&group, &client(context), Request::OffsetCommit(request)).await)
    };
    PendingCommit { topics, call, reset }
}

impl PendingCommit {
    async fn response(self, timeline: &mut Timeline) -> OffsetCommitResponse {
        let result = match self.call {
            Some(Ok(call)) => {
                let (result, stages) = call.timed_response().await;
                stages.iter().for_each(|stages| stages.mark(timeline, Stage::Handle));
                response_of!(result, groups::OffsetCommit)
            }
            Some(Err(code)) => Err(code),
            None => Ok(OffsetCommitResponse::default()),
        };
        merge(self.topics, result)
    }
}

/// Combines the coordinator's response with the errors of the partitions that did not go there.
fn merge(requested: Vec<Topic>, result: Result<OffsetCommitResponse, ErrorCode>) -> OffsetCommitResponse {
    let refused = result.as_ref().err().copied();
    let committed = result.map(|response| response.topics).unwrap_or_default();
    let mut codes = committed.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code);
    // As in Kafka, topics without partitions are not in the response.
    let topics = requested.into_iter().filter(|topic| !topic.partitions.is_empty()).map(|topic| {
        let partitions = topic.partitions.into_iter().map(|(index, exists)| {
            let code = match (exists, refused) {
                (false, _) => topic.refusal.code(),
                (true, Some(code)) => code.code(),
                (true, None) => codes.next().expect("the coordinator answers every partition, in order"),
            };
            OffsetCommitResponsePartition::default().with_partition_index(index).with_error_code(code)
        });
        let partitions = partitions.collect();
        OffsetCommitResponseTopic::default().with_name(topic.name).with_topic_id(topic.id).with_partitions(partitions)
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}

/// Returns the name of the topic with this id, if it exists.
pub(super) fn name_of(image: &ClusterImage, id: Uuid) -> Option<TopicName> {
    image.visible_topic_by_id(TopicId(id)).map(|topic| TopicName(codec::text(&topic.name)))
}
