//! OffsetDelete: deletes committed offsets, unless a member is subscribed to their topic.

use super::Record;
use super::coordinator::{Context, Group, Groups};
use super::records::offset_commit_key;
use coreline_formats::error_code::ErrorCode;
use kafka_protocol::messages as codec;
use kafka_protocol::messages::offset_delete_response;
use std::collections::BTreeMap;

/// Handles OffsetDelete. Offsets of topics with a subscribed member are kept.
pub(super) fn delete(
    cx: &mut Context<'_>,
    groups: &mut Groups,
    request: &codec::OffsetDeleteRequest,
) -> codec::OffsetDeleteResponse {
    let refused = |code: ErrorCode| codec::OffsetDeleteResponse::default().with_error_code(code as i16);
    if request.group_id.is_empty() {
        return refused(ErrorCode::InvalidGroupId);
    }
    let Some(slot) = groups.get_mut(request.group_id.as_str()) else { return refused(ErrorCode::GroupIdNotFound) };
    let allowed = match &slot.group {
        Group::Classic(group) => group.validate_offset_delete(),
        Group::Share(_) => Err(ErrorCode::GroupIdNotFound),
        _ => Ok(()),
    };
    if let Err(code) = allowed {
        return refused(code);
    }
    let mut topics = Vec::with_capacity(request.topics.len());
    // The question goes through all members, and a request may repeat a topic very often.
    let mut known = BTreeMap::new();
    for topic in &request.topics {
        let subscribed = !topic.partitions.is_empty()
            && *known.entry(&topic.name).or_insert_with(|| slot.group.is_subscribed(&topic.name));
        let partitions = topic.partitions.iter().map(|partition| {
            let index = partition.partition_index;
            if !subscribed && slot.offsets.remove(&topic.name, index) {
                let key = offset_commit_key(&request.group_id, &topic.name, index);
                cx.effects.divide();
                cx.effects.records.push(Record { key, value: None });
            }
            let code = if subscribed { ErrorCode::GroupSubscribedToTopic } else { ErrorCode::None };
            offset_delete_response::OffsetDeleteResponsePartition::default()
                .with_partition_index(index)
                .with_error_code(code as i16)
        });
        topics.push(
            offset_delete_response::OffsetDeleteResponseTopic::default()
                .with_name(topic.name.clone())
                .with_partitions(partitions.collect()),
        );
    }
    codec::OffsetDeleteResponse::default().with_topics(topics)
}
