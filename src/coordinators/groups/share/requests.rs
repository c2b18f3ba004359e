//! Passes requests to share groups, creates these groups, and refuses requests that are invalid for any group.

use super::super::coordinator::{Client, Context, Group, Groups, slot_or_new};
use super::super::requests::{check_texts, not_found, too_large};
use super::records::ShareKey;
use super::state::Member;
use super::{ShareGroup, ShareGroupStatus, assignor};
use crate::share_state::progress::{ProgressRequest, ProgressResponse, Surroundings};
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::codec::text;
use kafka_protocol::messages::share_group_describe_response as described;
use kafka_protocol::messages::{GroupId, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, TopicName};
use std::sync::Arc;

fn existing<'a>(groups: &'a mut Groups, id: &str) -> Result<&'a mut ShareGroup, CommandError> {
    match groups.get_mut(id).map(|slot| &mut slot.group) {
        Some(Group::Share(group)) => Ok(group),
        Some(_) => Err(not_found(format!("Group {id} is not a share group."))),
        None => Err(not_found(format!("Group {id} not found."))),
    }
}

/// Handles ShareGroupHeartbeat. A joining member creates the group.
pub(in crate::groups) fn heartbeat(
    cx: &mut Context<'_>,
    groups: &mut Groups,
    client: &Client,
    request: &ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    let id = request.group_id.as_str();
    let response = validate(request).and_then(|()| {
        if groups.contains_key(id) {
            return existing(groups, id)?.heartbeat(cx, client, request);
        }
        if request.member_epoch != 0 {
            return Err(not_found(format!("Share group {id} not found.")));
        }
        let id = Arc::from(id);
        let mut group = ShareGroup::new(Arc::clone(&id));
        let response = group.heartbeat(cx, client, request)?;
        slot_or_new(groups, &id, 0).group = Group::Share(group);
        Ok(response)
    });
    response.unwrap_or_else(|refused| {
        let response = ShareGroupHeartbeatResponse::default().with_error_code(refused.code.code());
        response.with_error_message(Some(text(&refused.message)))
    })
}

fn validate(request: &ShareGroupHeartbeatRequest) -> Result<(), CommandError> {
    check_texts(&[
        ("MemberId", Some(&request.member_id)),
        ("GroupId", Some(&request.group_id)),
        ("RackId", request.rack_id.as_deref()),
    ])?;
    let message = match request.member_epoch {
        0 if request.subscribed_topic_names.as_ref().is_none_or(Vec::is_empty) => {
            "SubscribedTopicNames must be set in first request."
        }
        ..=-2 => "MemberEpoch is invalid.",
        _ => return Ok(()),
    };
    Err(CommandError::new(ErrorCode::InvalidRequest, message))
}

/// Returns the status of a group. With `create`, an id that no group has becomes that of an empty share group.
pub(in crate::groups) fn find(
    cx: &mut Context<'_>,
    groups: &mut Groups,
    id: &Arc<str>,
    create: bool,
) -> Result<ShareGroupStatus, CommandError> {
    if create && !groups.contains_key(id) {
        check_texts(&[("GroupId", Some(id))])?;
        let group = ShareGroup::new(id.clone());
        group.write(cx, ShareKey::Metadata, Some(group.metadata.encode()));
        if cx.remove_if_too_large(id, 0) {
            return Err(too_large());
        }
        slot_or_new(groups, id, 0).group = Group::Share(group);
    }
    Ok(existing(groups, id)?.status(cx.topics))
}

/// Changes the topics in which an empty group may have state.
pub(in crate::groups) fn change_topics(
    cx: &mut Context<'_>,
    groups: &mut Groups,
    id: &str,
    add: &[TopicId],
    remove: &[TopicId],
) -> Result<ShareGroupStatus, CommandError> {
    let group = existing(groups, id)?;
    let is_restore = remove.is_empty() && await_positions(cx, add.iter().copied());
    if !group.members.is_empty() && !is_restore {
        return Err(CommandError::new(ErrorCode::NonEmptyGroup, "The group is not empty."));
    }
    let add: Vec<_> = add.iter().filter_map(|id| cx.topics.by_id(*id)).collect();
    // The state goes first: after a crash, the group must still list every topic in which it has any.
    group.remove_progress(cx, |topic| remove.contains(&topic));
    if group.put_topics(cx, &add, remove) { Ok(group.status(cx.topics)) } else { Err(too_large()) }
}

/// Returns true if there are topics, and all [await positions](crate::groups::Topics::awaits_positions).
fn await_positions(cx: &Context<'_>, mut ids: impl ExactSizeIterator<Item = TopicId>) -> bool {
    ids.len() > 0 && ids.all(|id| cx.topics.awaits_positions(id))
}

/// Handles a request about the state of a group's share-partitions.
pub(in crate::groups) fn progress(
    cx: &mut Context<'_>,
    groups: &mut Groups,
    id: &str,
    request: ProgressRequest,
) -> Result<ProgressResponse, CommandError> {
    /// An upper bound of the bytes in a batch of one record, besides the value and the group's id.
    const OVERHEAD: usize = 160;
    let (group, topics, mut records) = (existing(groups, id)?, cx.topics, Vec::new());
    // A consumer may fetch from a partition before any heartbeat has shown it to the group.
    if let ProgressRequest::Claim { partition, .. } = &request
        && let Some(topic) = topics.by_id(partition.topic)
    {
        group.begin_added_partitions(cx, topic.id, topic.partitions);
    }
    let is_restore = matches!(&request, ProgressRequest::Reset { starts, .. } if await_positions(cx, starts.iter().map(|(id, _)| id.topic)));
    let around = Surroundings {
        wall_ms: cx.now.wall_ms,
        is_empty: group.members.is_empty() || is_restore,
        value_bytes_max: cx.effects.batch_bytes_max().saturating_sub(id.len() + OVERHEAD),
        exists: &|id| topics.by_id(id.topic).is_some_and(|topic| (0..topic.partitions).contains(&id.index.0)),
    };
    let response = group.progress.handle(around, request, &mut records);
    for (partition, value) in records {
        cx.effects.divide();
        group.write(cx, ShareKey::Progress(partition), Some(value));
    }
    response
}

/// Handles ShareGroupDescribe for one group.
pub(in crate::groups) fn describe(cx: &Context<'_>, groups: &mut Groups, id: GroupId) -> described::DescribedGroup {
    let found = existing(groups, &id);
    let response = described::DescribedGroup::default().with_group_id(id);
    match found {
        Ok(group) => response
            .with_group_state(text(group.state_name()))
            .with_group_epoch(group.metadata.epoch)
            .with_assignment_epoch(group.assignment_epoch)
            .with_assignor_name(text(assignor::NAME))
            .with_members(group.members.iter().map(|(id, member)| describe_member(cx, id, member)).collect()),
        Err(refused) => response.with_error_code(refused.code.code()).with_error_message(Some(text(&refused.message))),
    }
}

fn describe_member(cx: &Context<'_>, id: &str, member: &Member) -> described::Member {
    // Deleted topics have no name and are left out.
    let topics = member.assigned.topics().filter_map(|(id, partitions)| {
        let name = TopicName(text(&cx.topics.by_id(id)?.name));
        let topic = described::TopicPartitions::default().with_topic_id(id.0).with_topic_name(name);
        Some(topic.with_partitions(partitions.to_vec()))
    });
    let info = &member.info;
    described::Member::default()
        .with_member_id(text(id))
        .with_rack_id(info.rack_id.as_deref().map(text))
        .with_member_epoch(member.epoch)
        .with_client_id(text(&info.client_id))
        .with_client_host(text(&info.client_host))
        .with_subscribed_topic_names(info.subscribed_topic_names.iter().map(|name| TopicName(text(name))).collect())
        .with_assignment(described::Assignment::default().with_topic_partitions(topics.collect()))
}
