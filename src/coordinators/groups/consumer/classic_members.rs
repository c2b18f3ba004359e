//! Members of the classic protocol in a consumer group. While clients are being upgraded one by one, a group has
//! members of both protocols, and the coordinator assigns partitions to all of them. A classic member sees its epoch as
//! a generation. Each of its joins moves it one step towards its target, and its syncs return its partitions. No member
//! is the leader.

use super::super::classic::CONSUMER_PROTOCOL_TYPE;
use super::super::coordinator::{Client, Context};
use super::super::records_consumer::ClassicMemberMetadata;
use super::super::timers::{Timer, TimerKind};
use super::embedded_protocol::{Subscription, encode_assignment, to_assignment};
use super::heartbeat::Update;
use super::member::{CurrentAssignment, Member, MemberInfo, MemberState, sorted_names};
use super::state::ConsumerGroup;
use bytes::Bytes;
use coreline_formats::error_code::{CommandError, ErrorCode};
use kafka_protocol::messages as codec;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeSet;
use std::sync::Arc;

/// From this version on, a member without an id gets one, and must join again with it (KIP-394).
const MEMBER_ID_REQUIRED: i16 = 4;

impl ConsumerGroup {
    /// Handles JoinGroup.
    pub(crate) fn classic_join(
        &mut self,
        cx: &mut Context<'_>,
        client: &Client,
        request: &codec::JoinGroupRequest,
    ) -> codec::JoinGroupResponse {
        match self.try_classic_join(cx, client, request) {
            Ok(response) => response,
            Err((code, member)) => codec::JoinGroupResponse::default()
                .with_error_code(code as i16)
                .with_generation_id(-1)
                .with_member_id(StrBytes::from_string(member.to_string())),
        }
    }

    fn try_classic_join(
        &mut self,
        cx: &mut Context<'_>,
        client: &Client,
        request: &codec::JoinGroupRequest,
    ) -> Result<codec::JoinGroupResponse, (ErrorCode, Arc<str>)> {
        let is_unknown = request.member_id.is_empty();
        let id: Arc<str> = match request.member_id.as_str() {
            "" => Arc::from(cx.ids.uuid().to_string()),
            id => Arc::from(id),
        };
        let refuse = |code: ErrorCode| (code, Arc::from(request.member_id.as_str()));
        let refused = |refused: CommandError| refuse(refused.code);
        self.check_size(cx.config, &id, request.group_instance_id.as_deref()).map_err(refused)?;
        let subscription = self.classic_subscription(request).ok_or(refuse(ErrorCode::InconsistentGroupProtocol))?;
        let instance = request.group_instance_id.as_deref();
        if is_unknown && instance.is_none() && client.api_version >= MEMBER_ID_REQUIRED {
            return Err((ErrorCode::MemberIdRequired, id));
        }
        let (before, replaces) = match instance {
            Some(instance) if is_unknown => {
                let holder = self.static_members.get(instance).cloned();
                (holder.clone(), holder)
            }
            Some(instance) => (Some(self.check_instance(&id, instance).map_err(refused)?.clone()), None),
            None => (Some(id.clone()), None),
        };
        let info = before.and_then(|id| self.members.get(&id)).map(|m| m.info.clone()).unwrap_or_default();
        let owned = to_assignment(&subscription.owned, cx.topics);
        let info = updated_info(info, client, request, subscription);
        let protocol = request.protocols[0].name.clone();

        let changed = self.apply_update(cx, &id, Update { info, replaces, new_regex: None });
        // A JoinGroup does not name the epoch that the member knows.
        let known_epoch = self.members[&id].current.epoch;
        self.reconcile(cx, &id, known_epoch, Some(&owned), changed);
        self.start_session(cx, &id);
        // The member must sync within its rebalance timeout.
        self.set_classic_deadline(cx, &id, true);
        Ok(codec::JoinGroupResponse::default()
            .with_member_id(StrBytes::from_string(id.to_string()))
            .with_generation_id(self.members[&id].current.epoch)
            .with_protocol_type(Some(StrBytes::from_static_str(CONSUMER_PROTOCOL_TYPE)))
            .with_protocol_name(Some(protocol)))
    }

    /// The subscription of a joining member; `None` if it cannot be in this group.
    fn classic_subscription(&self, request: &codec::JoinGroupRequest) -> Option<Subscription> {
        if request.protocol_type.as_str() != CONSUMER_PROTOCOL_TYPE {
            return None;
        }
        let classic: Vec<_> = self.members.values().filter_map(|m| m.info.classic.as_ref()).collect();
        let is_common =
            |name: &str| classic.iter().all(|c| c.supported_protocols.iter().any(|(other, _)| **other == *name));
        let first = request.protocols.first()?;
        if !request.protocols.iter().any(|p| is_common(&p.name)) {
            return None;
        }
        Subscription::decode(&first.metadata).ok()
    }

    /// Handles Heartbeat. This also checks the topics, because the group may have no other members.
    pub(crate) fn classic_heartbeat(&mut self, cx: &mut Context<'_>, request: &codec::HeartbeatRequest) -> ErrorCode {
        let id: Arc<str> = Arc::from(request.member_id.as_str());
        let checked = self.classic_member(&id, request.group_instance_id.as_deref(), request.generation_id);
        if let Err(code) = checked {
            return code;
        }
        self.refresh(cx, false);
        self.start_session(cx, &id);
        let CurrentAssignment { epoch, state, .. } = &self.members[&id].current;
        let must_join = *epoch < self.epoch
            || *state == MemberState::UnrevokedPartitions
            || (*state == MemberState::UnreleasedPartitions && !self.waits_for_others(&id));
        if must_join {
            self.set_classic_deadline(cx, &id, false);
            return ErrorCode::RebalanceInProgress;
        }
        ErrorCode::None
    }

    /// Handles SyncGroup.
    pub(crate) fn classic_sync(
        &mut self,
        cx: &mut Context<'_>,
        request: &codec::SyncGroupRequest,
    ) -> codec::SyncGroupResponse {
        match self.try_classic_sync(cx, request) {
            Ok(assignment) => codec::SyncGroupResponse::default()
                .with_protocol_type(request.protocol_type.clone())
                .with_protocol_name(request.protocol_name.clone())
                .with_assignment(assignment),
            Err(code) => codec::SyncGroupResponse::default().with_error_code(code as i16),
        }
    }

    fn try_classic_sync(
        &mut self,
        cx: &mut Context<'_>,
        request: &codec::SyncGroupRequest,
    ) -> Result<Bytes, ErrorCode> {
        let id: Arc<str> = Arc::from(request.member_id.as_str());
        let member = self.classic_member(&id, request.group_instance_id.as_deref(), request.generation_id)?;
        // This comes first, because a member that joined before the upgrade of its group names the protocol that was
        // selected there. A member that must revoke partitions gets its reduced assignment first.
        if self.epoch > member.current.epoch && member.current.state != MemberState::UnrevokedPartitions {
            self.set_classic_deadline(cx, &id, false);
            return Err(ErrorCode::RebalanceInProgress);
        }
        let protocols = member.info.classic.as_ref().map_or(&[][..], |classic| &classic.supported_protocols);
        let first = protocols.first().map(|(name, metadata)| (name.clone(), metadata.clone())).unwrap_or_default();
        let other_type = request.protocol_type.as_ref().is_some_and(|t| t.as_str() != CONSUMER_PROTOCOL_TYPE);
        let other_name = request.protocol_name.as_ref().is_some_and(|name| *name.as_str() != *first.0);
        if other_type || other_name {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let version = Subscription::decode(&first.1).map_or(0, |subscription| subscription.version);
        let assignment = encode_assignment(&member.current.assigned, version, cx.topics);
        if let Some(member) = self.members.get_mut(&id) {
            member.rebalance.clear();
        }
        self.start_session(cx, &id);
        Ok(assignment)
    }

    /// Handles LeaveGroup. The request may name members of both protocols, for example from an admin client.
    pub(crate) fn classic_leave(
        &mut self,
        cx: &mut Context<'_>,
        request: &codec::LeaveGroupRequest,
    ) -> codec::LeaveGroupResponse {
        let mut leaving = BTreeSet::new();
        let mut responses = Vec::with_capacity(request.members.len());
        for member in &request.members {
            let code = match self.leaving_member(member) {
                Ok(id) => {
                    leaving.insert(id);
                    ErrorCode::None
                }
                Err(code) => code,
            };
            responses.push(
                MemberResponse::default()
                    .with_member_id(member.member_id.clone())
                    .with_group_instance_id(member.group_instance_id.clone())
                    .with_error_code(code as i16),
            );
        }
        self.fence(cx, &Vec::from_iter(leaving));
        codec::LeaveGroupResponse::default().with_members(responses)
    }

    fn leaving_member(&self, member: &MemberIdentity) -> Result<Arc<str>, ErrorCode> {
        let id = member.member_id.as_str();
        match member.group_instance_id.as_deref() {
            None => self.members.get_key_value(id).map(|(id, _)| id.clone()).ok_or(ErrorCode::UnknownMemberId),
            // Sent by an admin client.
            Some(instance) if id.is_empty() => {
                self.static_members.get(instance).cloned().ok_or(ErrorCode::UnknownMemberId)
            }
            Some(instance) => self.check_instance(id, instance).cloned().map_err(|refused| refused.code),
        }
    }

    /// The classic member that sent a request, if its generation is current.
    fn classic_member(&self, id: &str, instance: Option<&str>, generation: i32) -> Result<&Member, ErrorCode> {
        if let Some(instance) = instance {
            self.check_instance(id, instance).map_err(|refused| refused.code)?;
        }
        let member = self.member(id).map_err(|refused| refused.code)?;
        match (member.is_classic(), member.current.epoch == generation) {
            (false, _) => Err(ErrorCode::UnknownMemberId),
            (true, false) => Err(ErrorCode::IllegalGeneration),
            (true, true) => Ok(member),
        }
    }

    /// True if another member still owns a partition of this member's target.
    fn waits_for_others(&self, id: &Arc<str>) -> bool {
        self.members[id].target.pairs().any(|(topic, partition)| !self.is_free_for(id, topic, partition))
    }

    /// Starts the rebalance timeout of a classic member: for its sync (`restart`), or for its next join, if it is not
    /// running yet.
    fn set_classic_deadline(&mut self, cx: &mut Context<'_>, id: &Arc<str>, restart: bool) {
        let Some(member) = self.members.get_mut(id) else { return };
        if restart || !member.rebalance.is_set() {
            let deadline = cx.now.monotonic_ms + i64::from(member.info.rebalance_timeout_ms);
            let timer = || Timer { group: self.id.clone(), kind: TimerKind::Rebalance(id.clone()) };
            member.rebalance.set(cx.timers, deadline, timer);
        }
    }
}

/// The member's metadata after a join.
fn updated_info(
    before: MemberInfo,
    client: &Client,
    request: &codec::JoinGroupRequest,
    subscription: Subscription,
) -> MemberInfo {
    let protocols = request.protocols.iter();
    let supported_protocols =
        protocols.map(|p| (Arc::from(p.name.as_str()), Bytes::copy_from_slice(&p.metadata))).collect();
    MemberInfo {
        instance: request.group_instance_id.as_deref().map(Arc::from).or(before.instance),
        rack: subscription.rack.or(before.rack),
        client_id: client.id.clone(),
        client_host: client.host.clone(),
        topics: sorted_names(subscription.topics),
        regex: Some(Arc::from("")),
        // Version 0 has no rebalance timeout.
        rebalance_timeout_ms: match request.rebalance_timeout_ms {
            -1 => request.session_timeout_ms,
            timeout => timeout,
        },
        assignor: before.assignor,
        classic: Some(Arc::new(ClassicMemberMetadata {
            session_timeout_ms: request.session_timeout_ms,
            supported_protocols,
        })),
    }
}
