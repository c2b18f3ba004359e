//! Passes requests to Streams groups, creates these groups, and refuses requests that are invalid for any group.

use super::super::coordinator::{Client, Context, Group, Groups, slot_or_new};
use super::super::requests::{check_texts, not_found};
use super::{Description, HeartbeatResult, StreamsGroup};
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::protocol::streams_group::{DescribedGroup, HeartbeatRequest, TaskIds, Topology};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The epoch of a static member that has left and will return.
pub(super) const LEFT_STATIC: i32 = -2;

pub(super) fn invalid(message: impl Into<String>) -> CommandError {
    CommandError::new(ErrorCode::InvalidRequest, message)
}

/// Handles StreamsGroupHeartbeat.
pub(in crate::groups) fn heartbeat(
    cx: &mut Context<'_>,
    groups: &mut Groups,
    client: &Client,
    request: &HeartbeatRequest,
) -> HeartbeatResult {
    let result = validate(request).and_then(|()| pass_on(cx, groups, client, request));
    result.unwrap_or_else(|refused| HeartbeatResult { response: refused.into(), ..HeartbeatResult::default() })
}

/// A joining member creates the group. It replaces a classic group without members, and keeps its offsets.
fn pass_on(
    cx: &mut Context<'_>,
    groups: &mut Groups,
    client: &Client,
    request: &HeartbeatRequest,
) -> Result<HeartbeatResult, CommandError> {
    let (id, joins) = (&request.group_id, request.member_epoch == 0);
    match groups.get_mut(id).map(|slot| &mut slot.group) {
        Some(Group::Streams(group)) => return group.heartbeat(cx, client, request),
        Some(Group::Classic(classic)) if joins && classic.is_empty() => classic.tombstone(cx),
        Some(_) => return Err(not_found(format!("Group {id} is not a streams group."))),
        None if joins => {}
        None => return Err(not_found(format!("Streams group {id} not found."))),
    }
    let mut group = StreamsGroup::new(id.clone());
    group.loaded(cx);
    let result = group.heartbeat(cx, client, request).inspect_err(|_| cx.effects.truncate(0))?;
    let slot = slot_or_new(groups, id, 0);
    if let Group::Classic(classic) = &mut slot.group {
        classic.end_for_upgrade(cx);
    }
    slot.group = Group::Streams(group);
    Ok(result)
}

/// Checks everything that does not depend on the group.
fn validate(request: &HeartbeatRequest) -> Result<(), CommandError> {
    check_texts(&[
        ("MemberId", Some(&request.member_id)),
        ("GroupId", Some(&request.group_id)),
        ("InstanceId", request.instance_id.as_deref()),
        ("RackId", request.rack_id.as_deref()),
    ])?;
    let roles = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    let is_empty = |tasks: &Option<Vec<TaskIds>>| tasks.as_ref().is_some_and(Vec::is_empty);
    let message = match request.member_epoch {
        0 if request.rebalance_timeout_ms == -1 => "RebalanceTimeoutMs must be provided in first request.",
        0 if !is_empty(roles[0]) => "ActiveTasks must be empty when (re-)joining.",
        0 if !is_empty(roles[1]) => "StandbyTasks must be empty when (re-)joining.",
        0 if !is_empty(roles[2]) => "WarmupTasks must be empty when (re-)joining.",
        0 => match &request.topology {
            Some(topology) => return validate_topology(topology),
            None => "Topology must be non-null when (re-)joining.",
        },
        LEFT_STATIC if request.instance_id.is_none() => "InstanceId can't be null.",
        epoch if epoch < LEFT_STATIC => {
            return Err(invalid(format!("MemberEpoch is {epoch}, but must be greater than or equal to -2.")));
        }
        _ if roles.iter().any(|tasks| tasks.is_some() != roles[0].is_some()) => {
            "If one task-type is non-null, all must be non-null."
        }
        _ if request.topology.is_some() => "Topology can only be provided when (re-)joining.",
        _ => return Ok(()),
    };
    Err(invalid(message))
}

fn validate_topology(topology: &Topology) -> Result<(), CommandError> {
    let refuse = |message: String| Err(CommandError::new(ErrorCode::StreamsInvalidTopology, message));
    if topology.epoch < 0 {
        return refuse(format!("The topology epoch is {}, but must not be negative.", topology.epoch));
    }
    let mut ids = BTreeSet::new();
    for each in &topology.subtopologies {
        if !each.source_topic_regex.is_empty() {
            return Err(invalid("Regular expressions for source topics are not supported yet."));
        }
        if !ids.insert(&each.subtopology_id) {
            return refuse(format!("Two subtopologies have the id {}.", each.subtopology_id));
        }
        if let Some(topic) = each.state_changelog_topics.iter().find(|topic| topic.partitions != 0) {
            let (name, count) = (&topic.name, topic.partitions);
            return refuse(format!(
                "Changelog topic {name} must have an undefined partition count, but it is set to {count}."
            ));
        }
    }
    Ok(())
}

/// Handles StreamsGroupDescribe for one group.
pub(in crate::groups) fn describe(cx: &Context<'_>, groups: &Groups, id: &Arc<str>) -> Description {
    let message = match groups.get(id).map(|slot| &slot.group) {
        Some(Group::Streams(group)) => return group.describe(cx),
        Some(_) => format!("Group {id} is not a streams group."),
        None => format!("Group {id} not found."),
    };
    DescribedGroup::failed(id, ErrorCode::GroupIdNotFound, Some(&message)).into()
}
