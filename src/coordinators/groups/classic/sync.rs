//! SyncGroup for classic groups.

use super::rebalance::sync_error;
use super::{ClassicGroup, State};
use crate::groups::coordinator::Context;
use crate::groups::{Response, Token};
use bytes::Bytes;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use kafka_protocol::messages::SyncGroupRequest;
use std::collections::BTreeMap;

impl ClassicGroup {
    /// Handles SyncGroup: members ask for their assignments, and the leader sends them. The response may have to wait
    /// for the leader.
    pub fn sync(&mut self, cx: &mut Context<'_>, token: Token, request: &SyncGroupRequest) {
        let refuse = |cx: &mut Context<'_>, code| cx.answer(token, Response::SyncGroup(sync_error(code)));
        if let Err(code) = self.validate_sync(request) {
            return refuse(cx, code);
        }
        let id = request.member_id.as_str();
        match self.state {
            State::Empty => refuse(cx, ErrorCode::UnknownMemberId),
            State::PreparingRebalance => refuse(cx, ErrorCode::RebalanceInProgress),
            State::CompletingRebalance => {
                self.pending_sync.remove(id);
                if let Some(old) = self.members.get_mut(id).and_then(|member| member.awaiting_sync.replace(token)) {
                    // The member has sent a newer sync, so the older one gets an error.
                    cx.answer(old, Response::SyncGroup(sync_error(ErrorCode::RebalanceInProgress)));
                }
                if self.is_leader(id) {
                    self.assign(cx, request);
                }
            }
            State::Stable => {
                self.pending_sync.remove(id);
                let response = self.sync_response(id);
                cx.answer(token, Response::SyncGroup(response));
            }
        }
        if self.pending_sync.is_empty() {
            self.sync_deadline.clear();
        }
    }

    fn validate_sync(&self, request: &SyncGroupRequest) -> Result<(), ErrorCode> {
        self.validate(&request.member_id, request.group_instance_id.as_deref())?;
        if !self.is_current(&request.member_id, request.generation_id) {
            return Err(ErrorCode::IllegalGeneration);
        }
        if request.generation_id != self.generation {
            // The member joined before the downgrade of its group, so it may name another protocol than the selected.
            return Err(ErrorCode::RebalanceInProgress);
        }
        let differs =
            |theirs: Option<&str>, ours: Option<&str>| theirs.zip(ours).is_some_and(|(theirs, ours)| theirs != ours);
        if differs(request.protocol_type.as_deref(), self.protocol_type())
            || differs(request.protocol_name.as_deref(), self.protocol.as_deref())
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        Ok(())
    }

    /// Stores the leader's assignment, writes it to the log, and responds to all waiting members.
    fn assign(&mut self, cx: &mut Context<'_>, request: &SyncGroupRequest) {
        let assignments: BTreeMap<&str, &Bytes> =
            request.assignments.iter().map(|one| (one.member_id.as_str(), &one.assignment)).gather();
        let before: Vec<Bytes> = self.members.values().map(|member| member.assignment.clone()).collect();
        for (id, member) in &mut self.members {
            member.assignment = assignments.get(&**id).map(|bytes| Bytes::copy_from_slice(bytes)).unwrap_or_default();
        }
        let written = cx.effects.records.len();
        self.write(cx);
        if cx.remove_if_too_large(&self.id, written) {
            // As in Kafka, the members get an error and may join again. They keep their last assignments.
            for (member, assignment) in self.members.values_mut().zip(before) {
                member.assignment = assignment;
            }
            self.answer_syncs(cx, ErrorCode::UnknownServerError);
            return self.prepare_rebalance(cx);
        }
        self.answer_syncs(cx, ErrorCode::None);
        self.change_state(cx, State::Stable);
    }
}
