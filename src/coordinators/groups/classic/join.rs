//! JoinGroup for classic groups.

use super::member::copy_protocols;
use super::rebalance::join_error;
use super::{ClassicGroup, Member, State};
use crate::groups::coordinator::Context;
use crate::groups::timers::{Deadline, Timer, TimerKind};
use crate::groups::{Client, Response, Token};
use bytes::Bytes;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use kafka_protocol::messages::JoinGroupRequest;
use kafka_protocol::protocol::StrBytes;
use std::sync::Arc;

/// Maximum time that a new member waits for its first generation, regardless of its session timeout. The same limit as
/// Kafka's.
const NEW_MEMBER_JOIN_TIMEOUT_MS: i32 = 5 * 60 * 1000;

/// Maximum number of unused member ids of a group, so that a client that keeps asking for new ids cannot exhaust the
/// memory. When the limit is reached, clients get an error after which they retry.
const PENDING_MEMBERS_MAX: usize = 10_000;

impl ClassicGroup {
    /// Handles JoinGroup of new and existing members. The response may have to wait until the join phase ends.
    pub fn join(&mut self, cx: &mut Context<'_>, token: Token, client: &Client, request: &JoinGroupRequest) {
        if !self.has_room(cx, request) {
            self.remove_member(cx, &request.member_id);
            self.pending_members.remove(request.member_id.as_str());
            return refuse(cx, token, ErrorCode::GroupMaxSizeReached, StrBytes::default());
        }
        if !self.supports(&request.protocol_type, request.protocols.iter().map(|protocol| protocol.name.as_str())) {
            return refuse(cx, token, ErrorCode::InconsistentGroupProtocol, request.member_id.clone());
        }
        if request.member_id.is_empty() {
            self.join_without_id(cx, token, client, request);
        } else {
            self.join_with_id(cx, token, client, request);
        }
    }

    /// Checks `group.max.size`. A static member that was restarted joins without its id, and takes its own place.
    fn has_room(&self, cx: &Context<'_>, request: &JoinGroupRequest) -> bool {
        let own = request.group_instance_id.as_deref().and_then(|instance| self.static_members.get(instance));
        let id = own.map_or(request.member_id.as_str(), |id| &**id);
        let max = cx.max_size();
        match self.state {
            State::Empty => true,
            State::PreparingRebalance => {
                self.awaiting_join < max || self.members.get(id).is_some_and(|member| member.awaiting_join.is_some())
            }
            State::CompletingRebalance | State::Stable => self.members.len() < max || self.members.contains_key(id),
        }
    }

    /// Handles a join without member id. The member gets an id, and must join again with it if the version of its
    /// request requires that (KIP-394).
    fn join_without_id(&mut self, cx: &mut Context<'_>, token: Token, client: &Client, request: &JoinGroupRequest) {
        if let Some(instance) = request.group_instance_id.as_deref() {
            let id = cx.ids.member_id(instance);
            return match self.static_members.get(instance).cloned() {
                Some(old) => self.replace_static(cx, token, client, request, &old, id),
                None => self.add_and_rebalance(cx, token, client, request, id),
            };
        }
        let id = cx.ids.member_id(&client.id);
        if client.api_version < 4 {
            return self.add_and_rebalance(cx, token, client, request, id);
        }
        if self.pending_members.len() >= PENDING_MEMBERS_MAX {
            return refuse(cx, token, ErrorCode::CoordinatorLoadInProgress, StrBytes::default());
        }
        let mut unused_until = Deadline::default();
        let deadline_ms = cx.now.monotonic_ms + i64::from(request.session_timeout_ms);
        unused_until
            .set(cx.timers, deadline_ms, || Timer { group: self.id.clone(), kind: TimerKind::Session(id.clone()) });
        refuse(cx, token, ErrorCode::MemberIdRequired, text(&id));
        self.pending_members.insert(id, unused_until);
    }

    fn join_with_id(&mut self, cx: &mut Context<'_>, token: Token, client: &Client, request: &JoinGroupRequest) {
        let id = request.member_id.as_str();
        if request.group_instance_id.is_none()
            && let Some((id, _)) = self.pending_members.get_key_value(id)
        {
            let id = id.clone();
            return self.add_and_rebalance(cx, token, client, request, id);
        }
        if let Err(code) = self.validate(id, request.group_instance_id.as_deref()) {
            return refuse(cx, token, code, request.member_id.clone());
        }
        let matches = self.members.get(id).is_some_and(|member| member.matches(&request.protocols));
        match self.state {
            State::PreparingRebalance => {
                self.update(cx, id, request, Some(token));
                self.maybe_complete_join(cx);
            }
            // The response to the member's last join was lost: repeat it.
            State::CompletingRebalance if matches => {
                let members = if self.is_leader(id) { self.join_members() } else { Vec::new() };
                let response = self.join_response(id).with_members(members);
                cx.answer(token, Response::JoinGroup(response));
            }
            // A follower without changes needs no new generation. A leader joins again because it wants to change the
            // assignment.
            State::Stable if matches && !self.is_leader(id) => {
                let response = self.join_response(id);
                cx.answer(token, Response::JoinGroup(response));
            }
            State::CompletingRebalance | State::Stable => {
                self.update(cx, id, request, Some(token));
                self.prepare_rebalance(cx);
            }
            State::Empty => refuse(cx, token, ErrorCode::UnknownMemberId, request.member_id.clone()),
        }
    }

    fn add_and_rebalance(
        &mut self,
        cx: &mut Context<'_>,
        token: Token,
        client: &Client,
        request: &JoinGroupRequest,
        id: Arc<str>,
    ) {
        if self.members.is_empty() {
            self.protocol_type = Some(Arc::from(request.protocol_type.as_str()));
        }
        if self.state == State::PreparingRebalance && self.previous == State::Empty {
            self.new_member_added = true;
        }
        self.add(Member {
            id: id.clone(),
            instance_id: request.group_instance_id.as_deref().map(Arc::from),
            client_id: client.id.clone(),
            client_host: client.host.clone(),
            rebalance_timeout_ms: rebalance_timeout_ms(request),
            session_timeout_ms: request.session_timeout_ms,
            protocols: copy_protocols(&request.protocols),
            assignment: Bytes::new(),
            awaiting_join: Some(token),
            awaiting_sync: None,
            is_new: true,
            had_epoch: None,
            session: Deadline::default(),
        });
        self.restart_session_for(cx, &id, NEW_MEMBER_JOIN_TIMEOUT_MS);
        self.rebalance_or_complete_join(cx);
    }

    /// Updates a member from its join request.
    fn update(&mut self, cx: &mut Context<'_>, id: &str, request: &JoinGroupRequest, token: Option<Token>) {
        let Some(mut member) = self.members.remove(id) else { return };
        self.count_supporters(&member, false);
        member.protocols = copy_protocols(&request.protocols);
        member.rebalance_timeout_ms = rebalance_timeout_ms(request);
        member.session_timeout_ms = request.session_timeout_ms;
        self.count_supporters(&member, true);
        if let Some(old) = member.awaiting_join.take() {
            // The member has sent a newer join, so the older one gets an error.
            self.awaiting_join -= 1;
            refuse(cx, old, ErrorCode::RebalanceInProgress, request.member_id.clone());
        }
        member.awaiting_join = token;
        self.awaiting_join += usize::from(token.is_some());
        self.members.insert(member.id.clone(), member);
    }

    /// Handles the join of a static member without its member id, as after a restart. The member gets a new id and
    /// keeps its assignment; the old id is fenced. There is no rebalance if the group is stable and its protocol does
    /// not change.
    fn replace_static(
        &mut self,
        cx: &mut Context<'_>,
        token: Token,
        client: &Client,
        request: &JoinGroupRequest,
        old: &Arc<str>,
        new: Arc<str>,
    ) {
        let leader_before = self.leader.clone();
        self.change_member_id(cx, old, &new);
        self.restart_session(cx, &new);
        self.update(cx, &new, request, Some(token));
        match self.state {
            State::Stable if self.select_protocol() == self.protocol => {
                self.rejoin_generation(cx, client, &new, leader_before);
            }
            State::Stable | State::CompletingRebalance => self.prepare_rebalance(cx),
            State::PreparingRebalance | State::Empty => self.maybe_complete_join(cx),
        }
    }

    /// Changes the id of a member. Requests that wait under the old id are fenced.
    fn change_member_id(&mut self, cx: &mut Context<'_>, old: &Arc<str>, new: &Arc<str>) {
        let Some(mut member) = self.members.remove(old) else { return };
        if let Some(token) = member.awaiting_join.take() {
            self.awaiting_join -= 1;
            refuse(cx, token, ErrorCode::FencedInstanceId, text(old));
        }
        if let Some(token) = member.awaiting_sync.take() {
            cx.answer(token, Response::SyncGroup(super::rebalance::sync_error(ErrorCode::FencedInstanceId)));
        }
        self.pending_sync.remove(old);
        member.id = new.clone();
        // The new id has the session timeout of a known member, which is too short to wait for a rebalance.
        member.is_new = false;
        member.session = Deadline::default();
        if let Some(instance) = &member.instance_id {
            self.static_members.insert(instance.clone(), new.clone());
        }
        if self.is_leader(old) {
            self.leader = Some(new.clone());
        }
        self.members.insert(new.clone(), member);
    }

    /// Responds to a static member that has rejoined the current generation, and writes its new id. If the log does not
    /// take that, there is a new generation.
    fn rejoin_generation(
        &mut self,
        cx: &mut Context<'_>,
        client: &Client,
        id: &Arc<str>,
        leader_before: Option<Arc<str>>,
    ) {
        let written = cx.effects.records.len();
        self.write(cx);
        if cx.remove_if_too_large(&self.id, written) {
            return self.prepare_rebalance(cx);
        }
        let Some(token) = self.members.get_mut(id).and_then(|member| member.awaiting_join.take()) else { return };
        self.awaiting_join -= 1;
        let mut response = self.join_response(id);
        if client.api_version >= 9 {
            // KIP-814: a leader gets the list of members, and is told not to assign.
            response.skip_assignment = self.is_leader(id);
            response.members = if response.skip_assignment { self.join_members() } else { Vec::new() };
        } else {
            // An older client would assign if it were the leader, so it gets the leader's former id.
            response.leader = leader_before.as_deref().map(text).unwrap_or_default();
        }
        cx.answer(token, Response::JoinGroup(response));
    }
}

/// Requests of version 0 have no rebalance timeout; their session timeout is used.
fn rebalance_timeout_ms(request: &JoinGroupRequest) -> i32 {
    if request.rebalance_timeout_ms < 0 { request.session_timeout_ms } else { request.rebalance_timeout_ms }
}

fn refuse(cx: &mut Context<'_>, token: Token, code: ErrorCode, member: StrBytes) {
    cx.answer(token, Response::JoinGroup(join_error(code, member)));
}
