//! OffsetFetch: returns committed offsets, or says that a transaction keeps them unstable.

use super::coordinator::{Group, Groups};
use super::offsets::{GroupOffsets, belongs_to};
use super::records::OffsetCommitValue;
use super::{Client, Topics};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::OFFSETS_BY_TOPIC_ID;
use coreline_formats::protocol::topic_name::id_of_hidden;
use kafka_protocol::messages as codec;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use kafka_protocol::protocol::StrBytes;

/// The first version whose clients ask again after `UNSTABLE_OFFSET_COMMIT` (KIP-447).
const UNSTABLE_OFFSETS: i16 = 7;

/// Handles OffsetFetch for one group. With `require_stable`, partitions with pending offsets get an error.
pub(super) fn fetch(
    topics: &dyn Topics,
    groups: &Groups,
    client: &Client,
    request: &OffsetFetchRequestGroup,
    require_stable: bool,
) -> OffsetFetchResponseGroup {
    let response = OffsetFetchResponseGroup::default().with_group_id(request.group_id.clone());
    let slot = groups.get(request.group_id.as_str());
    let (member, epoch) = (request.member_id.as_deref(), request.member_epoch);
    let allowed = match slot.map(|slot| &slot.group) {
        Some(Group::Consumer(group)) => group.validate_offset_fetch(member, epoch),
        Some(Group::Streams(group)) => group.validate_offset_fetch(member, epoch),
        _ => Ok(()),
    };
    if let Err(code) = allowed {
        return response.with_error_code(code as i16);
    }
    let none = GroupOffsets::default();
    let offsets = slot.map_or(&none, |slot| &slot.offsets);
    let fetched = |topic: &str, index: i32, value: Option<&OffsetCommitValue>| {
        let unstable = require_stable && offsets.pending.has(topic, index);
        if unstable { fetched_unstable(index) } else { fetched(index, value) }
    };
    let current_id = |name: &str| topics.id_of(name).unwrap_or_default();
    let by_id = client.api_version >= OFFSETS_BY_TOPIC_ID;
    let topics = match &request.topics {
        Some(asked) => asked
            .iter()
            .map(|topic| {
                let id = if topic.topic_id.is_nil() { current_id(&topic.name) } else { TopicId(topic.topic_id) };
                let waits = client.api_version >= UNSTABLE_OFFSETS && topics.awaits_positions(id);
                let one = |&index: &i32| match waits {
                    true => fetched_unstable(index),
                    false => fetched(&topic.name, index, offsets.get_for(&topic.name, id, index)),
                };
                OffsetFetchResponseTopics::default()
                    .with_name(topic.name.clone())
                    .with_topic_id(topic.topic_id)
                    .with_partitions(topic.partition_indexes.iter().map(one).collect())
            })
            .collect(),
        None => offsets
            .iter()
            .filter(|(name, _)| id_of_hidden(name).is_none())
            .map(|(name, partitions)| {
                let id = current_id(name);
                let listed_id = if by_id { id } else { TopicId::default() };
                let partitions = partitions.iter().filter(|(_, value)| belongs_to(value, id));
                OffsetFetchResponseTopics::default()
                    .with_name(codec::TopicName(StrBytes::from_string(name.to_string())))
                    .with_topic_id(listed_id.0)
                    .with_partitions(partitions.map(|(i, value)| fetched(name, *i, Some(value))).collect())
            })
            // Offsets may be left of a topic that was deleted. Without an id, the client would not know whose they are.
            .filter(|topic| !topic.partitions.is_empty() && (!by_id || !topic.topic_id.is_nil()))
            .collect(),
    };
    response.with_topics(topics)
}

fn fetched(index: i32, value: Option<&OffsetCommitValue>) -> OffsetFetchResponsePartitions {
    let response = OffsetFetchResponsePartitions::default().with_partition_index(index);
    match value {
        Some(value) => response
            .with_committed_offset(value.offset)
            .with_committed_leader_epoch(value.leader_epoch)
            .with_metadata(Some(StrBytes::from_string(value.metadata.to_string()))),
        None => {
            response.with_committed_offset(-1).with_committed_leader_epoch(-1).with_metadata(Some(StrBytes::default()))
        }
    }
}

fn fetched_unstable(index: i32) -> OffsetFetchResponsePartitions {
    fetched(index, None).with_error_code(ErrorCode::UnstableOffsetCommit.code())
}
