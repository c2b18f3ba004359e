//! Passes each request to its group, and refuses requests that are invalid for any group.

use super::consumer::{ConsumerGroup, validate_heartbeat};
use super::coordinator::{Context, Coordinator, Group, Groups, Slot, remove_group, slot_or_new};
use super::delete_groups::delete_group;
use super::share::requests as share;
use super::streams::requests as streams;
use super::{Client, Effects, Now, Request, Response, Token, Topics};
use crate::coordinator::ListPart;
use coreline_formats::error_code::{CommandError, ErrorCode};
use kafka_protocol::messages as codec;
use kafka_protocol::protocol::StrBytes;
use std::sync::Arc;

impl Coordinator {
    pub(super) fn request(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        effects: &mut Effects,
        token: Token,
        client: &Client,
        request: Request,
    ) {
        if let Request::TxnOffsetCommit { request, topic_ids, guard } = request {
            let mut open = std::mem::take(&mut self.open);
            let (mut cx, groups) = self.split(now, topics, effects);
            super::transactional_offsets::commit(&mut cx, (groups, &mut open), token, &request, &topic_ids, guard);
            self.open = open;
            return;
        }
        if let Request::Discard(request) = &request {
            let discarded = self.discard(now, topics, effects, request);
            return effects.answers.push((token, Response::Discard(discarded)));
        }
        let (mut cx, groups) = self.split(now, topics, effects);
        let cx = &mut cx;
        let response = match request {
            // JoinGroup and SyncGroup may respond later.
            Request::JoinGroup(request) => return join_group(cx, groups, token, client, &request),
            Request::SyncGroup(request) => return sync_group(cx, groups, token, &request),
            Request::Heartbeat(request) => Response::Heartbeat(heartbeat(cx, groups, &request)),
            Request::LeaveGroup(request) => Response::LeaveGroup(leave_group(cx, groups, client, &request)),
            Request::OffsetCommit(request) => {
                Response::OffsetCommit(super::offsets::commit(cx, groups, client, &request))
            }
            Request::TxnOffsetCommit { .. } | Request::Discard(_) => unreachable!("handled above"),
            Request::OffsetFetch { group, require_stable } => {
                Response::OffsetFetch(super::offset_fetch::fetch(topics, groups, client, &group, require_stable))
            }
            Request::OffsetDelete(request) => {
                Response::OffsetDelete(super::offset_delete::delete(cx, groups, &request))
            }
            Request::CopyOffsets(request) => Response::CopyOffsets(super::copied_offsets::copy(cx, groups, &request)),
            Request::DescribeGroup(id) => Response::DescribeGroup(describe_group(groups, client, id)),
            Request::DeleteGroup(id) => Response::DeleteGroup(delete_group(cx, groups, id)),
            Request::ListGroups { request, after } => {
                Response::ListGroups(list_groups(groups, &request, after.as_deref()))
            }
            Request::ConsumerGroupHeartbeat(request) => {
                Response::ConsumerGroupHeartbeat(consumer_group_heartbeat(cx, groups, client, &request))
            }
            Request::ConsumerGroupDescribe(id) => {
                Response::ConsumerGroupDescribe(consumer_group_describe(cx, groups, id))
            }
            Request::StreamsGroupHeartbeat(request) => {
                Response::StreamsGroupHeartbeat(streams::heartbeat(cx, groups, client, &request))
            }
            Request::StreamsGroupDescribe(id) => Response::StreamsGroupDescribe(streams::describe(cx, groups, &id)),
            Request::ShareGroupHeartbeat(request) => {
                Response::ShareGroupHeartbeat(share::heartbeat(cx, groups, client, &request))
            }
            Request::ShareGroupDescribe(id) => Response::ShareGroupDescribe(share::describe(cx, groups, id)),
            Request::FindShareGroup { group, create } => {
                Response::FindShareGroup(share::find(cx, groups, &group, create))
            }
            Request::ShareProgress { group, request } => {
                Response::ShareProgress(share::progress(cx, groups, &group, request))
            }
            Request::ChangeShareTopics { group, add, remove } => {
                Response::ChangeShareTopics(share::change_topics(cx, groups, &group, &add, &remove))
            }
        };
        cx.answer(token, response);
    }
}

/// The error for a group that does not exist, or has another type than the request expects.
pub(super) fn not_found(message: String) -> CommandError {
    CommandError::new(ErrorCode::GroupIdNotFound, message)
}

/// The error for a request whose records the log would refuse.
pub(super) fn too_large() -> CommandError {
    let message = "The group's records would exceed max.message.bytes of __consumer_offsets.";
    CommandError::new(ErrorCode::UnknownServerError, message)
}

/// Checks that the named fields of a heartbeat, where present, are neither empty nor too long for the key of a record.
pub(super) fn check_texts(texts: &[(&str, Option<&str>)]) -> Result<(), CommandError> {
    const TEXT_MAX: usize = i16::MAX as usize;
    for (name, text) in texts {
        let message = match text.map(str::len) {
            Some(0) => format!("{name} can't be empty."),
            Some(length) if length > TEXT_MAX => format!("{name} can't be longer than {TEXT_MAX} bytes."),
            _ => continue,
        };
        return Err(CommandError::new(ErrorCode::InvalidRequest, message));
    }
    Ok(())
}

fn join_group(
    cx: &mut Context<'_>,
    groups: &mut Groups,
    token: Token,
    client: &Client,
    request: &codec::JoinGroupRequest,
) {
    let refused =
        |code: ErrorCode, member: &StrBytes| Response::JoinGroup(super::classic::join_error(code, member.clone()));
    if request.group_id.is_empty() {
        return cx.answer(token, refused(ErrorCode::InvalidGroupId, &request.member_id));
    }
    let timeouts = cx.config.min_session_timeout_ms..=cx.config.max_session_timeout_ms;
    if !timeouts.contains(&request.session_timeout_ms) {
        return cx.answer(token, refused(ErrorCode::InvalidSessionTimeout, &request.member_id));
    }
    if let Some(Slot { group: Group::Consumer(group), .. }) = groups.get_mut(request.group_id.as_str())
        && !group.is_empty()
    {
        let bytes = request.protocols.iter().map(|protocol| protocol.metadata.len()).sum();
        let response = subscribe(cx, group, bytes, |group, cx| group.classic_join(cx, client, request));
        let response = response.map(Response::JoinGroup);
        let response = response.unwrap_or_else(|| refused(ErrorCode::UnknownServerError, &request.member_id));
        return cx.answer(token, response);
    }
    let id: Arc<str> = Arc::from(request.group_id.as_str());
    match groups.get(&id).map(|slot| &slot.group) {
        None | Some(Group::Classic(_)) => {}
        Some(group @ (Group::Consumer(_) | Group::Streams(_))) if group.is_empty() => {
            group.tombstones(cx);
            remove_group(groups, &id);
        }
        Some(_) => return cx.answer(token, refused(ErrorCode::InconsistentGroupProtocol, &request.member_id)),
    }
    let is_new = !groups.contains_key(&id);
    if is_new && !request.member_id.is_empty() {
        return cx.answer(token, refused(ErrorCode::UnknownMemberId, &request.member_id));
    }
    let Slot { group: Group::Classic(group), .. } = slot_or_new(groups, &id, cx.now.wall_ms) else { return };
    if is_new {
        // The member is told that the group exists, so it must exist after a restart, too.
        group.write(cx);
    }
    group.join(cx, token, client, request);
}

fn sync_group(cx: &mut Context<'_>, groups: &mut Groups, token: Token, request: &codec::SyncGroupRequest) {
    let code = if request.group_id.is_empty() { ErrorCode::InvalidGroupId } else { ErrorCode::UnknownMemberId };
    match groups.get_mut(request.group_id.as_str()) {
        Some(Slot { group: Group::Classic(group), .. }) if !group.is_empty() => group.sync(cx, token, request),
        Some(Slot { group: Group::Consumer(group), .. }) if !group.is_empty() => {
            let response = group.classic_sync(cx, request);
            cx.answer(token, Response::SyncGroup(response));
        }
        _ => cx.answer(token, Response::SyncGroup(codec::SyncGroupResponse::default().with_error_code(code as i16))),
    }
}

fn heartbeat(cx: &mut Context<'_>, groups: &mut Groups, request: &codec::HeartbeatRequest) -> codec::HeartbeatResponse {
    let code = if request.group_id.is_empty() {
        ErrorCode::InvalidGroupId
    } else {
        match groups.get_mut(request.group_id.as_str()).map(|slot| &mut slot.group) {
            Some(Group::Classic(group)) => {
                group.heartbeat(cx, &request.member_id, request.group_instance_id.as_deref(), request.generation_id)
            }
            Some(Group::Consumer(group)) => group.classic_heartbeat(cx, request),
            _ => ErrorCode::UnknownMemberId,
        }
    };
    codec::HeartbeatResponse::default().with_error_code(code as i16)
}

fn leave_group(
    cx: &mut Context<'_>,
    groups: &mut Groups,
    client: &Client,
    request: &codec::LeaveGroupRequest,
) -> codec::LeaveGroupResponse {
    if request.group_id.is_empty() {
        return codec::LeaveGroupResponse::default().with_error_code(ErrorCode::InvalidGroupId as i16);
    }
    if client.api_version < 3 {
        // These versions name one member outside the list, and the response has a single code.
        let member = codec::leave_group_request::MemberIdentity::default().with_member_id(request.member_id.clone());
        let request = request.clone().with_members(vec![member]);
        let response = leave_members(cx, groups, &request);
        let code = response.members.first().map_or(response.error_code, |member| member.error_code);
        return codec::LeaveGroupResponse::default().with_error_code(code);
    }
    leave_members(cx, groups, request)
}

fn leave_members(
    cx: &mut Context<'_>,
    groups: &mut Groups,
    request: &codec::LeaveGroupRequest,
) -> codec::LeaveGroupResponse {
    match groups.get_mut(request.group_id.as_str()).map(|slot| &mut slot.group) {
        Some(Group::Classic(group)) => group.leave(cx, &request.members),
        Some(Group::Consumer(group)) => {
            let response = group.classic_leave(cx, request);
            maybe_downgrade(cx, groups, request.group_id.as_str());
            response
        }
        _ => codec::LeaveGroupResponse::default().with_members(
            request
                .members
                .iter()
                .map(|member| {
                    codec::leave_group_response::MemberResponse::default()
                        .with_member_id(member.member_id.clone())
                        .with_group_instance_id(member.group_instance_id.clone())
                        .with_error_code(ErrorCode::UnknownMemberId as i16)
                })
                .collect(),
        ),
    }
}

fn describe_group(
    groups: &Groups,
    client: &Client,
    id: codec::GroupId,
) -> codec::describe_groups_response::DescribedGroup {
    if let Some(Slot { group: Group::Classic(group), .. }) = groups.get(id.as_str()) {
        return group.describe().with_group_id(id);
    }
    let described =
        codec::describe_groups_response::DescribedGroup::default().with_group_state(StrBytes::from_static_str("Dead"));
    if client.api_version < 6 {
        return described.with_group_id(id);
    }
    // KIP-1043: from version 6 on, an unknown group is an error.
    let message = match groups.get(id.as_str()) {
        Some(_) => format!("Group {} is not a classic group.", id.as_str()),
        None => format!("Group {} not found.", id.as_str()),
    };
    described
        .with_group_id(id)
        .with_error_code(ErrorCode::GroupIdNotFound as i16)
        .with_error_message(Some(StrBytes::from_string(message)))
}

fn list_groups(
    groups: &Groups,
    request: &codec::ListGroupsRequest,
    after: Option<&str>,
) -> ListPart<codec::list_groups_response::ListedGroup> {
    let matches_filter = |filter: &[StrBytes], name: &str| {
        filter.is_empty() || filter.iter().any(|wanted| wanted.trim().eq_ignore_ascii_case(name))
    };
    ListPart::of(groups, after, |id, Slot { group, .. }| {
        let (state, kind) = (group.state_name(), group.type_name());
        let matches = matches_filter(&request.states_filter, state) && matches_filter(&request.types_filter, kind);
        matches.then(|| {
            codec::list_groups_response::ListedGroup::default()
                .with_group_id(codec::GroupId(StrBytes::from_string(id.to_string())))
                .with_protocol_type(StrBytes::from_string(group.protocol_type().to_owned()))
                .with_group_state(StrBytes::from_static_str(state))
                .with_group_type(StrBytes::from_static_str(kind))
        })
    })
}

fn consumer_group_heartbeat(
    cx: &mut Context<'_>,
    groups: &mut Groups,
    client: &Client,
    request: &codec::ConsumerGroupHeartbeatRequest,
) -> codec::ConsumerGroupHeartbeatResponse {
    if let Err(refused) = validate_heartbeat(cx.config, client.api_version, request) {
        return refused_heartbeat(&refused);
    }
    let id: Arc<str> = Arc::from(request.group_id.as_str());
    let is_new = !matches!(groups.get(&id), Some(Slot { group: Group::Consumer(_), .. }));
    if is_new {
        // A joining member creates the group, and replaces a classic group without members.
        let refused = match groups.get(&id) {
            None if request.member_epoch != 0 => Some(not_found(format!("Consumer group {id} not found."))),
            Some(slot) if !matches!(slot.group, Group::Classic(_)) => {
                Some(not_found(format!("Group {id} is not a consumer group.")))
            }
            // The group was downgraded when the member's session ended. The member may join again, also if the others
            // are gone by now; after the other error, Java's consumers would end.
            Some(slot) if request.member_epoch > 0 && !slot.group.protocol_type().is_empty() => {
                let message = format!("Member {} is not a member of group {id}.", request.member_id.as_str());
                Some(CommandError::new(ErrorCode::UnknownMemberId, message))
            }
            Some(_) if request.member_epoch != 0 => Some(not_found(format!("Group {id} is not a consumer group."))),
            _ => None,
        };
        if let Some(refused) = refused {
            return refused_heartbeat(&refused);
        }
    }
    if let Some(Slot { group: Group::Consumer(group), .. }) = groups.get_mut(&id) {
        let bytes = request.subscribed_topic_names.iter().flatten().map(|name| name.len()).sum();
        let response = subscribe(cx, group, bytes, |group, cx| group.heartbeat(cx, client, request));
        let response = response.unwrap_or_else(|| Err(too_large()));
        let response = response.unwrap_or_else(|refused| refused_heartbeat(&refused));
        if request.member_epoch < 0 && response.error_code == 0 {
            maybe_downgrade(cx, groups, &id);
        }
        return response;
    }
    let records = cx.effects.records.len();
    let joined = create_consumer_group(cx, groups.get(&id).map(|slot| &slot.group), &id).and_then(|mut group| {
        let response = group.heartbeat(cx, client, request)?;
        if cx.remove_if_too_large(&id, records) { Err(too_large()) } else { Ok((group, response)) }
    });
    match joined {
        Ok((group, response)) => {
            let slot = slot_or_new(groups, &id, cx.now.wall_ms);
            if let Group::Classic(classic) = &mut slot.group {
                classic.end_for_upgrade(cx);
            }
            slot.group = Group::Consumer(group);
            response
        }
        Err(refused) => {
            cx.effects.truncate(records);
            cx.effects.orders.clear();
            refused_heartbeat(&refused)
        }
    }
}

/// Lets a group handle a request with a subscription of this many bytes. Returns `None`, and leaves the group as it was,
/// if the log would refuse the records.
fn subscribe<T>(
    cx: &mut Context<'_>,
    group: &mut ConsumerGroup,
    bytes: usize,
    handle: impl FnOnce(&mut ConsumerGroup, &mut Context<'_>) -> T,
) -> Option<T> {
    // It takes long to copy a large group, and usually the records need much less than a batch.
    let before = (bytes > cx.effects.batch_bytes_max() / 4).then(|| group.clone());
    let response = handle(group, cx);
    if let Some(before) = before
        && cx.remove_if_too_large(before.id(), 0)
    {
        *group = before;
        cx.effects.orders.clear();
        return None;
    }
    Some(response)
}

/// Creates the group for its first member of the consumer protocol: a new one, or an upgraded classic group.
fn create_consumer_group(
    cx: &mut Context<'_>,
    before: Option<&Group>,
    id: &Arc<str>,
) -> Result<ConsumerGroup, CommandError> {
    match before {
        Some(Group::Classic(classic)) if !classic.is_empty() => ConsumerGroup::from_classic(cx, id, classic),
        Some(group) => {
            group.tombstones(cx);
            Ok(ConsumerGroup::new(id.clone()))
        }
        None => Ok(ConsumerGroup::new(id.clone())),
    }
}

/// Downgrades a consumer group to a classic group after its last member of the consumer protocol has left.
pub(super) fn maybe_downgrade(cx: &mut Context<'_>, groups: &mut Groups, id: &str) {
    let Some(slot) = groups.get_mut(id) else { return };
    if let Group::Consumer(group) = &mut slot.group
        && group.should_downgrade(cx.config)
        && let Some(classic) = group.downgrade(cx)
    {
        slot.group = Group::Classic(classic);
    }
}

fn refused_heartbeat(refused: &CommandError) -> codec::ConsumerGroupHeartbeatResponse {
    codec::ConsumerGroupHeartbeatResponse::default()
        .with_error_code(refused.code as i16)
        .with_error_message(Some(StrBytes::from_string(refused.message.clone())))
}

fn consumer_group_describe(
    cx: &Context<'_>,
    groups: &Groups,
    id: codec::GroupId,
) -> codec::consumer_group_describe_response::DescribedGroup {
    let message = match groups.get(id.as_str()).map(|slot| &slot.group) {
        Some(Group::Consumer(group)) => return group.describe(cx.config, cx.topics),
        Some(_) => format!("Group {} is not a consumer group.", id.as_str()),
        None => format!("Group {} not found.", id.as_str()),
    };
    codec::consumer_group_describe_response::DescribedGroup::default()
        .with_group_id(id)
        .with_error_code(ErrorCode::GroupIdNotFound as i16)
        .with_error_message(Some(StrBytes::from_string(message)))
}
