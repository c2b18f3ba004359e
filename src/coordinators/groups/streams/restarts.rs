//! A process that restarts without leaving has its old and its new members in the group until the sessions of the old ones end.
//! With a double share, it would take tasks from the state of other processes. So a new member with local state *waits*, and is
//! left out of assignments, while a member of its process has tasks and has been silent since the new one joined.
//!
//! ```text
//! old       has tasks --x . . . . . . . . . . removed
//! second                   waits --x . . . . . . | . . . removed
//! third                               waits ---- has the tasks of `old`
//! ```
//!
//! The target of a removed member passes to the waiting member of its process that was heard last. Otherwise only its own
//! heartbeat ends a member's wait, so one that has died while it waited never counts. A new coordinator finds the waiting
//! members by their empty targets, and needs no report of their state.

use super::super::coordinator::Context;
use super::state::{Member, StreamsGroup};
use coreline_formats::cold::Gather;
use std::collections::BTreeSet;
use std::sync::Arc;

impl StreamsGroup {
    /// Returns the members of the same process that have tasks in their targets.
    fn owners_beside<'a>(&'a self, member: &'a Member) -> impl Iterator<Item = &'a Member> {
        self.members
            .values()
            .filter(|other| other.info.process_id == member.info.process_id && !other.target.is_empty())
    }

    /// Notes a heartbeat. A member that has just joined begins to wait if it may be the replacement of another one.
    pub(super) fn note_heartbeat(&mut self, id: &Arc<str>, is_new: bool) {
        self.heartbeats += 1;
        let (number, member) = (self.heartbeats, &self.members[id]);
        // The threads of a starting process do not wait for the first of them, which has a target but no task yet.
        let may_be_dead = |old: &Member| old.is_heir || !old.current.assigned.is_empty();
        let waits = is_new && !member.stored.is_empty() && self.owners_beside(member).any(may_be_dead);
        let member = self.member_or_new(id);
        member.last_heartbeat = number;
        if waits {
            member.waits_since = Some(number);
        }
    }

    /// True if a member waits, although all that it could replace have proved to be alive.
    pub(super) fn waits_in_vain(&self, member: &Member) -> bool {
        member.waits_since.is_some_and(|since| self.owners_beside(member).all(|old| old.last_heartbeat > since))
    }

    /// Passes the target of a member that was removed to its replacement, if one waits.
    pub(super) fn pass_on_target(&mut self, cx: &mut Context<'_>, removed: &Member) {
        let may_inherit = |new: &Member| {
            new.waits_since.is_some() && new.info.process_id == removed.info.process_id && !removed.target.is_empty()
        };
        let waiting = self.members.iter_mut().filter(|(_, new)| may_inherit(new));
        let Some((id, heir)) = waiting.max_by_key(|(_, new)| new.last_heartbeat) else { return };
        (heir.waits_since, heir.is_heir) = (None, true);
        let id = id.clone();
        self.put_target(cx, &id, (*removed.target).clone());
    }

    /// Lets the members wait that may have done so under the previous coordinator.
    pub(super) fn resume_waiting(&mut self) {
        let owners = self.members.values().filter(|member| !member.target.is_empty());
        let processes: BTreeSet<Arc<str>> = owners.map(|member| member.info.process_id.clone()).gather();
        for member in self.members.values_mut() {
            let waits = member.target.is_empty() && processes.contains(&member.info.process_id);
            member.waits_since = waits.then_some(self.heartbeats);
        }
    }
}
