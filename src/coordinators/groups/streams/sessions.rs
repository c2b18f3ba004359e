//! Sessions of the members of a Streams group, and their time to revoke tasks: a member that exceeds either is removed.

use super::reconciliation::MemberState;
use super::state::StreamsGroup;
use crate::groups::coordinator::Context;
use crate::groups::timers::{Timer, TimerKind};
use std::sync::Arc;

impl StreamsGroup {
    /// Called after the log was replayed, and for a new group: starts the sessions of all members.
    pub fn loaded(&mut self, cx: &mut Context<'_>) {
        self.endpoints_epoch = (cx.ids.uuid().as_fields().0 >> 2) as i32 + 1;
        self.resume_waiting();
        for id in self.members.keys().cloned().collect::<Vec<_>>() {
            self.start_session(cx, &id);
            self.update_revocation_timeout(cx, &id);
        }
    }

    pub(super) fn start_session(&mut self, cx: &mut Context<'_>, id: &Arc<str>) {
        let Some(member) = self.members.get_mut(id) else { return };
        let deadline = cx.now.monotonic_ms + i64::from(cx.streams_settings(&self.id).sessions.session_timeout_ms);
        let timer = || Timer { group: self.id.clone(), kind: TimerKind::Session(id.clone()) };
        member.session.set(cx.timers, deadline, timer);
    }

    /// Starts or stops the time that a member has to revoke tasks: its rebalance timeout.
    pub(super) fn update_revocation_timeout(&mut self, cx: &mut Context<'_>, id: &Arc<str>) {
        let Some(member) = self.members.get_mut(id) else { return };
        if member.current.state == MemberState::UnrevokedTasks {
            let deadline = cx.now.monotonic_ms + i64::from(member.info.rebalance_timeout_ms);
            let timer = || Timer { group: self.id.clone(), kind: TimerKind::Rebalance(id.clone()) };
            member.rebalance.set(cx.timers, deadline, timer);
        } else {
            member.rebalance.clear();
        }
    }

    /// Handles an expired timer of the group.
    pub(crate) fn on_timer(&mut self, cx: &mut Context<'_>, timer: &Timer, number: u64) {
        let (deadline, id) = match &timer.kind {
            TimerKind::Session(id) => (self.members.get_mut(id).map(|member| &mut member.session), Some(id)),
            TimerKind::Rebalance(id) => (self.members.get_mut(id).map(|member| &mut member.rebalance), Some(id)),
            _ => (Some(&mut self.wake), None),
        };
        if deadline.is_some_and(|deadline| deadline.take_due(cx.timers, cx.now.monotonic_ms, timer, number)) {
            match id {
                Some(id) => self.fence(cx, id),
                None => self.on_wake(cx),
            }
        }
    }
}
