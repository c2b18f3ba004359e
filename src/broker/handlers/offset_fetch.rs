//! OffsetFetch: the committed offsets of groups. Before version 8 a request names one group, since then several. All
//! coordinators are asked at the same time. This handler refuses topics that the client may not describe; from the list
//! of all topics it leaves them out.

use super::offset_commit::name_of;
use super::support::group_client::client;
use super::support::repeated_names::{NamedPartitions, remove_repeated};
use super::support::response_of::response_of;
use coreline_cluster::controller::ClusterImage;
use coreline_coordinators::groups::Request;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::OFFSETS_BY_TOPIC_ID;
use coreline_io::Runtime;
use coreline_node::coordinator::groups::Groups;
use coreline_node::cores::pauses::Pauses;
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions, OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{OffsetFetchRequest, OffsetFetchResponse};
use kafka_protocol::protocol::StrBytes;
use std::rc::Rc;

/// The first version with several groups in a request.
const MULTIPLE: i16 = 8;
/// The first version with an error code for the whole group.
const GROUP_ERROR: i16 = 2;

pub(super) async fn handle(
    groups: &Rc<Groups>,
    context: &RequestContext,
    image: &ClusterImage,
    mut request: OffsetFetchRequest,
) -> OffsetFetchResponse {
    let version = context.request.header.api_version;
    let stable = request.require_stable;
    if version >= MULTIPLE {
        remove_repeated(&mut request.groups, |group| group.group_id.clone());
        let mut calls = Vec::with_capacity(request.groups.len());
        for group in request.groups {
            calls.push(ask(groups, context, image, group, stable).await);
            groups.shard().runtime.yield_if_due().await;
        }
        let mut found = Vec::with_capacity(calls.len());
        for call in calls {
            found.push(call.await);
            groups.shard().runtime.yield_if_due().await;
        }
        return OffsetFetchResponse::default().with_groups(found);
    }
    let topics = request.topics.map(|topics| {
        let topic = |t: kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic| {
            OffsetFetchRequestTopics::default().with_name(t.name).with_partition_indexes(t.partition_indexes)
        };
        topics.into_iter().map(topic).collect::<Vec<_>>()
    });
    let group = OffsetFetchRequestGroup::default().with_group_id(request.group_id).with_member_epoch(-1);
    let asked = topics.clone();
    let found = ask(groups, context, image, group.with_topics(topics), stable).await.await;
    let count = found.topics.iter().map(|topic| topic.partitions.len()).sum();
    groups.shard().off_core_if_many(count, move || as_single(version, found, asked)).await
}

/// Asks the coordinator of a group. The future that this returns waits for the answer.
async fn ask(
    groups: &Rc<Groups>,
    context: &RequestContext,
    image: &ClusterImage,
    mut group: OffsetFetchRequestGroup,
    require_stable: bool,
) -> impl Future<Output = OffsetFetchResponseGroup> {
    let (id, of_all_topics) = (group.group_id.clone(), group.topics.is_none());
    let mut refused = Vec::new();
    let call = match context.rights.check(Operation::Describe, Resource::Group(&id)) {
        Ok(()) => {
            refused = take_refused(&groups.shard().runtime, context, image, &mut group).await;
            groups.start_call(&id, &client(context), Request::OffsetFetch { group, require_stable }).await
        }
        Err(code) => Err(code),
    };
    async move {
        let result = async { call?.response().await }.await;
        let mut found = response_of!(result, groups::OffsetFetch).unwrap_or_else(|code| {
            // As in Kafka: consumers before 3.9 give up after this code, and look for the coordinator after the other.
            let code = if code == ErrorCode::CoordinatorNotAvailable { ErrorCode::NotCoordinator } else { code };
            OffsetFetchResponseGroup::default().with_group_id(id).with_error_code(code.code())
        });
        if of_all_topics {
            found.topics.retain(|topic| context.rights.sees(Operation::Describe, Resource::Topic(&topic.name)));
        }
        if found.error_code == ErrorCode::None.code() {
            found.topics.extend(refused);
        }
        found
    }
}

/// Sets the names of topics that a request names by id. Removes partitions that it names again. Also removes topics that
/// do not exist, and those that the client may not describe, and returns their part of the response.
async fn take_refused(
    tasks: &Runtime,
    context: &RequestContext,
    image: &ClusterImage,
    group: &mut OffsetFetchRequestGroup,
) -> Vec<OffsetFetchResponseTopics> {
    let by_id = context.request.header.api_version >= OFFSETS_BY_TOPIC_ID;
    let check = |topic: &mut OffsetFetchRequestTopics| {
        if by_id {
            topic.name = name_of(image, topic.topic_id).ok_or(ErrorCode::UnknownTopicId)?;
        }
        context.rights.check(Operation::Describe, Resource::Topic(&topic.name))
    };
    let (mut refused, mut named) = (Vec::new(), NamedPartitions::default());
    if let Some(topics) = &mut group.topics {
        let pauses = Pauses::new(tasks);
        for mut topic in std::mem::take(topics) {
            pauses.step().await;
            let Err(code) = check(&mut topic) else {
                if named.keep_new(&topic.name, &mut topic.partition_indexes) {
                    topics.push(topic);
                }
                continue;
            };
            let failed = |&index: &i32| {
                let partition = OffsetFetchResponsePartitions::default().with_partition_index(index);
                let partition = partition.with_committed_offset(-1).with_committed_leader_epoch(-1);
                partition.with_metadata(Some(StrBytes::default())).with_error_code(code.code())
            };
            let partitions = topic.partition_indexes.iter().map(failed).collect();
            let answer = OffsetFetchResponseTopics::default().with_name(topic.name.clone());
            refused.push(answer.with_topic_id(topic.topic_id).with_partitions(partitions));
        }
    }
    refused
}

/// Converts the response to the format before version 8.
fn as_single(
    version: i16,
    group: OffsetFetchResponseGroup,
    asked: Option<Vec<OffsetFetchRequestTopics>>,
) -> OffsetFetchResponse {
    let error = group.error_code;
    if error != ErrorCode::None.code() {
        if version >= GROUP_ERROR {
            return OffsetFetchResponse::default().with_error_code(error);
        }
        // Version 1 has error codes only for partitions.
        let failed = |index: i32| {
            let partition = OffsetFetchResponsePartition::default().with_partition_index(index);
            partition.with_committed_offset(-1).with_metadata(Some(Default::default())).with_error_code(error)
        };
        let topics = asked.unwrap_or_default().into_iter().map(|topic| {
            let partitions = topic.partition_indexes.into_iter().map(failed).collect();
            OffsetFetchResponseTopic::default().with_name(topic.name).with_partitions(partitions)
        });
        return OffsetFetchResponse::default().with_topics(topics.collect());
    }
    let topics = group.topics.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|p| {
            OffsetFetchResponsePartition::default()
                .with_partition_index(p.partition_index)
                .with_committed_offset(p.committed_offset)
                .with_committed_leader_epoch(p.committed_leader_epoch)
                .with_metadata(p.metadata)
                .with_error_code(p.error_code)
        });
        OffsetFetchResponseTopic::default().with_name(topic.name).with_partitions(partitions.collect())
    });
    OffsetFetchResponse::default().with_topics(topics.collect())
}
