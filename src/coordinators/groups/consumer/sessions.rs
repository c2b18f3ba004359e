//! Sessions of the members of a consumer group, and their time to revoke partitions: a member that exceeds either is
//! removed.

use super::super::coordinator::Context;
use super::super::timers::{Timer, TimerKind};
use super::member::MemberState;
use super::state::ConsumerGroup;
use std::sync::Arc;

impl ConsumerGroup {
    /// Called after the log was replayed: starts the sessions of all members.
    pub fn loaded(&mut self, cx: &mut Context<'_>) {
        let ids: Vec<Arc<str>> = self.members.keys().cloned().collect();
        for id in ids {
            self.start_session(cx, &id);
            self.update_revocation_timeout(cx, &id);
        }
    }

    /// Restarts the session of a member.
    pub(super) fn start_session(&mut self, cx: &mut Context<'_>, id: &Arc<str>) {
        let Some(member) = self.members.get_mut(id) else { return };
        let timeout = match &member.info.classic {
            Some(classic) => classic.session_timeout_ms,
            None => {
                let own = cx.group_config(&self.id).consumer_session_timeout_ms;
                own.unwrap_or(cx.config.consumer_session_timeout_ms)
            }
        };
        let deadline = cx.now.monotonic_ms + i64::from(timeout);
        member
            .session
            .set(cx.timers, deadline, || Timer { group: self.id.clone(), kind: TimerKind::Session(id.clone()) });
    }

    /// Starts or stops the revocation timeout of a member: it has its rebalance timeout to revoke partitions. Members
    /// of the classic protocol have timeouts for their joins and syncs instead.
    pub(super) fn update_revocation_timeout(&mut self, cx: &mut Context<'_>, id: &Arc<str>) {
        let Some(member) = self.members.get_mut(id) else { return };
        if member.is_classic() {
            return;
        }
        if member.current.state == MemberState::UnrevokedPartitions {
            let deadline = cx.now.monotonic_ms + i64::from(member.info.rebalance_timeout_ms);
            let timer = || Timer { group: self.id.clone(), kind: TimerKind::Rebalance(id.clone()) };
            member.rebalance.set(cx.timers, deadline, timer);
        } else {
            member.rebalance.clear();
        }
    }

    /// Handles an expired timer of the group.
    pub(crate) fn on_timer(&mut self, cx: &mut Context<'_>, timer: &Timer, number: u64) {
        if timer.kind == TimerKind::Resolution {
            return self.on_resolution_timer(cx, timer, number);
        }
        let (TimerKind::Session(id) | TimerKind::Rebalance(id)) = &timer.kind else { return };
        let Some(member) = self.members.get_mut(id) else { return };
        let deadline = match &timer.kind {
            TimerKind::Session(_) => &mut member.session,
            _ => &mut member.rebalance,
        };
        if deadline.take_due(cx.timers, cx.now.monotonic_ms, timer, number) {
            self.expire(cx, id);
        }
    }
}
