//! AlterShareGroupOffsets: sets the start offsets of an empty share group, and creates the group if it does not exist. What
//! was delivered or acknowledged in these partitions before is forgotten.

use super::check_group;
use crate::driver::Shares;
use coreline_coordinators::share_state::progress::ProgressRequest;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::{PartitionId, TopicId};
use coreline_formats::protocol::codec::text;
use coreline_security::Resource;
use coreline_security::Rights;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as PartitionResult, AlterShareGroupOffsetsResponseTopic as TopicResult,
};
use kafka_protocol::messages::{AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse};
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// Handles the request.
pub(crate) async fn handle(
    shares: &Rc<Shares>,
    rights: &Rights,
    request: AlterShareGroupOffsetsRequest,
) -> AlterShareGroupOffsetsResponse {
    let response = AlterShareGroupOffsetsResponse::default();
    match alter(shares, rights, request).await {
        Ok(topics) => response.with_responses(topics),
        Err(error) => response.with_error_code(error.code.code()).with_error_message(Some(text(&error.message))),
    }
}

async fn alter(
    shares: &Rc<Shares>,
    rights: &Rights,
    request: AlterShareGroupOffsetsRequest,
) -> Result<Vec<TopicResult>, CommandError> {
    shares.check_enabled()?;
    check_group(rights, Operation::Read, &request.group_id)?;
    let (image, mut offsets, mut results) = (shares.shard.image(), BTreeMap::<PartitionId, i64>::new(), Vec::new());
    for wanted in request.topics {
        let allowed = rights.check(Operation::Read, Resource::Topic(&wanted.topic_name));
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
    let group: Arc<str> = request.group_id.as_str().into();
    shares.find_group(&group, true).await??;
    let mut add: Vec<TopicId> = offsets.keys().map(|id| id.topic).collect();
    add.dedup();
    shares.change_topics(&group, add, Vec::new()).await?;
    shares.progress(group, ProgressRequest::Reset { starts: offsets.into_iter().collect(), are_copies: false }).await?;
    Ok(results)
}
