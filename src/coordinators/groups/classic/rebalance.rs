//! Rebalances of classic groups: the join phase and the sync phase, which lead to the next generation.

use super::{ClassicGroup, InitialDelay, State};
use crate::groups::Response;
use crate::groups::coordinator::Context;
use crate::groups::timers::{Timer, TimerKind};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use kafka_protocol::messages as codec;
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::protocol::StrBytes;
use std::collections::BTreeMap;
use std::sync::Arc;

/// An error response to JoinGroup.
pub(crate) fn join_error(code: ErrorCode, member: StrBytes) -> codec::JoinGroupResponse {
    codec::JoinGroupResponse::default()
        .with_error_code(code as i16)
        .with_generation_id(-1)
        .with_protocol_name(None)
        .with_member_id(member)
}

/// An error response to SyncGroup.
pub(super) fn sync_error(code: ErrorCode) -> codec::SyncGroupResponse {
    codec::SyncGroupResponse::default().with_error_code(code as i16)
}

impl ClassicGroup {
    /// Handles an expired timer of the group.
    pub(crate) fn on_timer(&mut self, cx: &mut Context<'_>, timer: &Timer, number: u64) {
        let now = cx.now.monotonic_ms;
        match &timer.kind {
            TimerKind::Session(id) => self.on_session_timer(cx, timer, number, &id.clone()),
            TimerKind::Join if self.join_deadline.take_due(cx.timers, now, timer, number) => self.on_join_deadline(cx),
            TimerKind::Sync if self.sync_deadline.take_due(cx.timers, now, timer, number) => self.on_sync_deadline(cx),
            _ => {}
        }
    }

    /// Starts a group that was downgraded from a consumer group: starts all sessions, and asks the members to rejoin.
    /// `epoch_of` returns the epoch that a member had there. With it, the member can still commit what it has read.
    pub(in crate::groups) fn start_after_downgrade(&mut self, cx: &mut Context<'_>, epoch_of: impl Fn(&str) -> i32) {
        for id in self.members.keys().cloned().collect::<Vec<_>>() {
            self.restart_session(cx, &id);
        }
        self.members.values_mut().for_each(|member| member.had_epoch = Some(epoch_of(&member.id)));
        self.prepare_rebalance(cx);
    }

    /// Ends a group that is upgraded to a consumer group: members that await a response are asked to rejoin.
    pub(in crate::groups) fn end_for_upgrade(&mut self, cx: &mut Context<'_>) {
        self.answer_syncs(cx, ErrorCode::RebalanceInProgress);
        for member in self.members.values_mut() {
            if let Some(token) = member.awaiting_join.take() {
                let response = join_error(ErrorCode::RebalanceInProgress, text(&member.id));
                cx.answer(token, Response::JoinGroup(response));
            }
        }
    }

    pub(super) fn maybe_complete_join_after_removal(&mut self, cx: &mut Context<'_>) {
        if self.state == State::PreparingRebalance && self.all_joined() {
            self.complete_join(cx);
        }
    }

    /// Removes a member, and sends error responses to its waiting requests.
    pub(super) fn remove_member(&mut self, cx: &mut Context<'_>, id: &str) {
        let Some(member) = self.members.get_mut(id) else { return };
        if let Some(token) = member.awaiting_join.take() {
            self.awaiting_join -= 1;
            let response = join_error(ErrorCode::UnknownMemberId, StrBytes::default());
            cx.answer(token, Response::JoinGroup(response));
        }
        if let Some(token) = member.awaiting_sync.take() {
            cx.answer(token, Response::SyncGroup(sync_error(ErrorCode::UnknownMemberId)));
        }
        self.remove(id);
    }

    pub(super) fn all_joined(&self) -> bool {
        self.members.len() == self.awaiting_join && self.pending_members.is_empty()
    }

    /// Starts a rebalance, or completes the join phase if all members have joined.
    pub(super) fn rebalance_or_complete_join(&mut self, cx: &mut Context<'_>) {
        if self.state == State::PreparingRebalance {
            self.maybe_complete_join(cx);
        } else {
            self.prepare_rebalance(cx);
        }
    }

    /// Ends the join phase if all members have joined. The first join phase of a group always lasts for its initial
    /// delay.
    pub(super) fn maybe_complete_join(&mut self, cx: &mut Context<'_>) {
        if self.state == State::PreparingRebalance && self.previous != State::Empty && self.all_joined() {
            self.complete_join(cx);
        }
    }

    /// Starts a join phase.
    pub(super) fn prepare_rebalance(&mut self, cx: &mut Context<'_>) {
        if self.state == State::CompletingRebalance {
            // The members keep their last assignments: with cooperative rebalancing, they still own these partitions.
            self.answer_syncs(cx, ErrorCode::RebalanceInProgress);
        }
        self.pending_sync.clear();
        self.sync_deadline.clear();
        let is_initial = self.state == State::Empty;
        self.change_state(cx, State::PreparingRebalance);
        if is_initial {
            let delay_ms = cx.config.initial_rebalance_delay_ms;
            let remaining_ms = self.rebalance_timeout_ms().saturating_sub(delay_ms).max(0);
            self.new_member_added = false;
            self.wait_for_joins(cx, delay_ms);
            self.initial_delay = Some(InitialDelay { delay_ms, remaining_ms });
        } else if self.all_joined() {
            self.complete_join(cx);
        } else {
            let timeout_ms = self.rebalance_timeout_ms();
            self.wait_for_joins(cx, timeout_ms);
        }
    }

    fn wait_for_joins(&mut self, cx: &mut Context<'_>, timeout_ms: i32) {
        let group = &self.id;
        self.initial_delay = None;
        self.join_deadline.set(cx.timers, cx.now.monotonic_ms + i64::from(timeout_ms), || Timer {
            group: group.clone(),
            kind: TimerKind::Join,
        });
    }

    /// Ends the join phase when its time is over. In the initial delay, new members extend it.
    fn on_join_deadline(&mut self, cx: &mut Context<'_>) {
        if self.state != State::PreparingRebalance {
            return;
        }
        match self.initial_delay {
            Some(InitialDelay { delay_ms, remaining_ms }) if self.new_member_added && remaining_ms != 0 => {
                self.new_member_added = false;
                let next_ms = cx.config.initial_rebalance_delay_ms.min(remaining_ms);
                self.wait_for_joins(cx, next_ms);
                self.initial_delay =
                    Some(InitialDelay { delay_ms: next_ms, remaining_ms: (remaining_ms - delay_ms).max(0) });
            }
            _ => self.complete_join(cx),
        }
    }

    /// Ends the join phase: removes members that have not joined, except static members, and starts the next
    /// generation.
    fn complete_join(&mut self, cx: &mut Context<'_>) {
        self.join_deadline.clear();
        self.initial_delay = None;
        let absent: Vec<Arc<str>> = self
            .members
            .values()
            .filter(|member| member.awaiting_join.is_none() && member.instance_id.is_none())
            .map(|member| member.id.clone())
            .collect();
        for id in absent {
            self.remove_member(cx, &id);
        }
        if self.members.is_empty() {
            return self.become_empty(cx);
        }
        if !self.elect_leader() {
            // Only static members are left, and none has rejoined. The group waits until they join or their sessions
            // expire. At least a second: after 0 ms, the deadline would be due again in this step, and so forever.
            let timeout_ms = self.rebalance_timeout_ms().max(1_000);
            return self.wait_for_joins(cx, timeout_ms);
        }
        self.generation = self.generation.wrapping_add(1).max(0);
        self.restored.clear();
        self.protocol = self.select_protocol();
        self.subscribed = self.compute_subscribed();
        self.change_state(cx, State::CompletingRebalance);
        let newcomer = self.members.values().find(|member| member.is_new);
        let newcomer = newcomer.map(|member| (member.client_id.clone(), member.client_host.clone()));
        cx.rebalanced(&self.id, self.generation, self.members.len(), newcomer);
        self.answer_joins(cx);
        let (group, deadline) = (&self.id, cx.now.monotonic_ms + i64::from(self.rebalance_timeout_ms()));
        self.sync_deadline.set(cx.timers, deadline, || Timer { group: group.clone(), kind: TimerKind::Sync });
    }

    /// Selects the protocol with the most votes; that of consumers names their assignor. Each member votes for the first of
    /// its protocols that all members support. Ties go to the first name in alphabetical order.
    pub(super) fn select_protocol(&self) -> Option<Arc<str>> {
        let all = self.members.len();
        let mut votes: BTreeMap<&Arc<str>, usize> = BTreeMap::new();
        for member in self.members.values() {
            let best =
                member.protocols.iter().map(|(name, _)| name).find(|name| self.supporters.get(*name) == Some(&all))?;
            *votes.entry(best).or_default() += 1;
        }
        let most = *votes.values().max()?;
        votes.into_iter().find(|(_, count)| *count == most).map(|(name, _)| name.clone())
    }

    fn become_empty(&mut self, cx: &mut Context<'_>) {
        self.generation = self.generation.wrapping_add(1).max(0);
        self.restored.clear();
        self.protocol = None;
        self.subscribed = self.compute_subscribed();
        self.pending_sync.clear();
        self.change_state(cx, State::Empty);
        self.write(cx);
    }

    /// Keeps the leader if it has joined, else elects a member that has. Returns false if no member has joined.
    fn elect_leader(&mut self) -> bool {
        let has_joined = |group: &Self, id: &Arc<str>| group.members.get(id).is_some_and(|m| m.awaiting_join.is_some());
        if self.leader.as_ref().is_some_and(|leader| has_joined(self, leader)) {
            return true;
        }
        match self.members.values().find(|member| member.awaiting_join.is_some()) {
            Some(member) => {
                self.leader = Some(member.id.clone());
                true
            }
            None => false,
        }
    }

    fn answer_joins(&mut self, cx: &mut Context<'_>) {
        self.pending_sync = self.members.keys().cloned().gather();
        for id in self.pending_sync.clone() {
            self.answer_join(cx, &id);
            self.restart_session(cx, &id);
            if let Some(member) = self.members.get_mut(&id) {
                (member.is_new, member.had_epoch) = (false, None);
            }
        }
    }

    /// Sends the response to a member's join.
    fn answer_join(&mut self, cx: &mut Context<'_>, id: &str) {
        let Some(token) = self.members.get_mut(id).and_then(|member| member.awaiting_join.take()) else { return };
        self.awaiting_join -= 1;
        let members = if self.is_leader(id) { self.join_members() } else { Vec::new() };
        let response = self.join_response(id).with_members(members);
        cx.answer(token, Response::JoinGroup(response));
    }

    /// The response to a join, without the list of members.
    pub(super) fn join_response(&self, id: &str) -> codec::JoinGroupResponse {
        codec::JoinGroupResponse::default()
            .with_generation_id(self.generation)
            .with_protocol_type(self.protocol_type().map(text))
            .with_protocol_name(self.protocol.as_deref().map(text))
            .with_leader(self.leader.as_deref().map(text).unwrap_or_default())
            .with_member_id(text(id))
    }

    /// The list of members for the leader.
    pub(super) fn join_members(&self) -> Vec<JoinGroupResponseMember> {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let members = self.members.values().map(|member| {
            JoinGroupResponseMember::default()
                .with_member_id(text(&member.id))
                .with_group_instance_id(member.instance_id.as_deref().map(text))
                .with_metadata(member.metadata(protocol))
        });
        members.collect()
    }

    /// Responds to all waiting syncs, with the member's assignment or an error.
    pub(super) fn answer_syncs(&mut self, cx: &mut Context<'_>, code: ErrorCode) {
        for id in self.members.keys().cloned().collect::<Vec<_>>() {
            let Some(member) = self.members.get_mut(&id) else { continue };
            let Some(token) = member.awaiting_sync.take() else { continue };
            let response = match code {
                ErrorCode::None => self.sync_response(&id),
                code => sync_error(code),
            };
            cx.answer(token, Response::SyncGroup(response));
            self.restart_session(cx, &id);
        }
    }

    pub(super) fn sync_response(&self, id: &str) -> codec::SyncGroupResponse {
        codec::SyncGroupResponse::default()
            .with_protocol_type(self.protocol_type().map(text))
            .with_protocol_name(self.protocol.as_deref().map(text))
            .with_assignment(self.members.get(id).map(|member| member.assignment.clone()).unwrap_or_default())
    }

    /// Removes members that have joined but not synced in time, and starts a rebalance.
    fn on_sync_deadline(&mut self, cx: &mut Context<'_>) {
        if !matches!(self.state, State::CompletingRebalance | State::Stable) || self.pending_sync.is_empty() {
            return;
        }
        for id in std::mem::take(&mut self.pending_sync) {
            self.remove_member(cx, &id);
        }
        self.prepare_rebalance(cx);
    }
}
