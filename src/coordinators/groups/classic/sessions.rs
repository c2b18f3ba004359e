//! Sessions of the members of a classic group: heartbeats and commits restart them, and a member whose session has
//! expired is removed.

use super::{ClassicGroup, State};
use crate::groups::coordinator::Context;
use crate::groups::timers::{Timer, TimerKind};
use coreline_formats::error_code::ErrorCode;

impl ClassicGroup {
    /// Handles Heartbeat.
    pub fn heartbeat(
        &mut self,
        cx: &mut Context<'_>,
        member: &str,
        instance: Option<&str>,
        generation: i32,
    ) -> ErrorCode {
        if let Err(code) = self.validate(member, instance) {
            return code;
        }
        if !self.is_current(member, generation) {
            return ErrorCode::IllegalGeneration;
        }
        match self.state {
            State::Empty => return ErrorCode::UnknownMemberId,
            State::PreparingRebalance | State::CompletingRebalance | State::Stable => self.restart_session(cx, member),
        }
        if self.state == State::PreparingRebalance { ErrorCode::RebalanceInProgress } else { ErrorCode::None }
    }

    /// Restarts the session of a member that commits offsets.
    pub(crate) fn restart_session_on_commit(&mut self, cx: &mut Context<'_>, member: &str) {
        if matches!(self.state, State::Stable | State::PreparingRebalance) {
            self.restart_session(cx, member);
        }
    }

    /// Restarts the member's session.
    pub(super) fn restart_session(&mut self, cx: &mut Context<'_>, id: &str) {
        if let Some(member) = self.members.get(id) {
            let timeout = member.session_timeout_ms;
            self.restart_session_for(cx, id, timeout);
        }
    }

    pub(super) fn restart_session_for(&mut self, cx: &mut Context<'_>, id: &str, timeout_ms: i32) {
        let deadline = cx.now.monotonic_ms + i64::from(timeout_ms);
        let group = &self.id;
        if let Some(member) = self.members.get_mut(id) {
            let id = &member.id;
            member
                .session
                .set(cx.timers, deadline, || Timer { group: group.clone(), kind: TimerKind::Session(id.clone()) });
        }
    }

    pub(super) fn on_session_timer(&mut self, cx: &mut Context<'_>, timer: &Timer, number: u64, id: &str) {
        let now = cx.now.monotonic_ms;
        if let Some(deadline) = self.pending_members.get_mut(id) {
            if deadline.take_due(cx.timers, now, timer, number) {
                self.remove(id);
                self.maybe_complete_join_after_removal(cx);
            }
            return;
        }
        let Some(member) = self.members.get_mut(id) else { return };
        // A member awaiting our response need not heartbeat; its session restarts with the response.
        if member.session.take_due(cx.timers, now, timer, number) && !member.awaits_response() {
            self.remove_member(cx, id);
            match self.state {
                State::Stable | State::CompletingRebalance => self.rebalance_or_complete_join(cx),
                State::PreparingRebalance => self.maybe_complete_join_after_removal(cx),
                State::Empty => {}
            }
        }
    }
}
