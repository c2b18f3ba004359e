//! AlterShareGroupOffsets: sets the start offsets of an empty share group, and creates the group if it does not exist. What
//! was delivered or acknowledged in these partitions before is forgotten.

use super::support::group_client::check;
use super::support::response_of::response_of;
use crate::net::RequestContext;
use crate::share::{Shares, refusal};
use coreline_coordinators::groups::{Client, Request};
use coreline_coordinators::share_state::progress::ProgressRequest;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::{PartitionId, TopicId};
use coreline_formats::protocol::codec::text;
use coreline_io::Runtime;
use coreline_security::Resource;
use coreline_security::acl::Operation;
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as PartitionResult, AlterShareGroupOffsetsResponseTopic as TopicResult,
};
use kafka_protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

pub(super) async fn handle<R: Runtime>(
    shares: &Rc<Shares<R>>,
    context: &RequestContext,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let response = AlterShareGroupOffsetsResponse::default();
    match alter(shares, context, request).await {
        Ok(topics) => response.with_responses(topics),
        Err(error) => response.with_error_code(error.code.code()).with_error_message(Some(text(&error.message))),
    }
}

async fn alter<R: Runtime>(
    shares: &Rc<Shares<R>>,
    context: &RequestContext,
    request: AlterShareGroupOffsetsRequest,
) -> Result<Vec<TopicResult>, CommandError> {
    shares.check_enabled()?;
    check(context, Operation::Read, &request.group_id).map_err(refusal)?;
    let (image, mut offsets, mut results) = (shares.shard().image(), BTreeMap::<PartitionId, i64>::new(), Vec::new());
    for wanted in request.topics {
        let allowed = context.rights.check(Operation::Read, Resource::Topic(&wanted.topic_name));
        let topic = allowed.and_then(|()| image.topic(&wanted.topic_name).ok_or(ErrorCode::UnknownTopicOrPartition));
        let mut partitions = Vec::with_capacity(wanted.partitions.len());
        for partition in wanted.partitions {
            let (index, result) =
                (partition.partition_index, PartitionResult::default().with_partition_index(partition.partition_index));
            let found = topic.and_then(|topic| {
                topic
                    .partition(index)
                    .map(|_| topic.partition_id(index as usize))
                    .ok_or(ErrorCode::UnknownTopicOrPartition)
            });
            partitions.push(match found {
                Ok(id) => {
                    offsets.insert(id, partition.start_offset);
                    result.with_error_message(None)
                }
                Err(code) => {
                    result.with_error_code(code.code()).with_error_message(Some(StrBytes::from_static_str(code.text())))
                }
            });
        }
        let id = topic.map(|topic| topic.id).unwrap_or_default();
        results.push(
            TopicResult::default().with_topic_name(wanted.topic_name).with_topic_id(id.0).with_partitions(partitions),
        );
    }
    let (group, client): (Arc<str>, _) = (request.group_id.as_str().into(), Client::default());
    let create = Request::FindShareGroup { group: Arc::clone(&group), create: true };
    response_of!(shares.groups().call(&group, &client, create).await, groups::FindShareGroup).map_err(refusal)??;
    let mut add: Vec<TopicId> = offsets.keys().map(|id| id.topic).collect();
    add.dedup();
    let change = Request::ChangeShareTopics { group: Arc::clone(&group), add, remove: Vec::new() };
    response_of!(shares.groups().call(&group, &client, change).await, groups::ChangeShareTopics).map_err(refusal)??;
    shares.progress(group, ProgressRequest::Reset(offsets.into_iter().collect())).await?;
    Ok(results)
}
