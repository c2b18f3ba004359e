//! How a member of a consumer group reaches its target assignment: it first revokes the partitions that it must give
//! up, then gets new ones as soon as no other member owns them.

use super::super::assignor::Assignment;
use super::super::coordinator::Context;
use super::member::{CurrentAssignment, MemberState};
use super::state::ConsumerGroup;
use coreline_formats::ids::TopicId;
use std::sync::Arc;

impl ConsumerGroup {
    /// Moves a member one step towards its target assignment. `known_epoch` is the one in its request. Returns true if
    /// its assigned partitions changed.
    pub(super) fn reconcile(
        &mut self,
        cx: &mut Context<'_>,
        id: &Arc<str>,
        known_epoch: i32,
        owned: Option<&Assignment>,
        subscription_changed: bool,
    ) -> bool {
        let member = &self.members[id];
        if !subscription_changed && member.is_reconciled_to(self.assignment_epoch) {
            return false;
        }
        let next = Reconciliation {
            target_epoch: self.assignment_epoch,
            target: &member.target,
            subscribed: &self.subscribed_ids(id, cx.topics),
            known_epoch,
            owned,
            subscription_changed,
            is_free: &|topic, partition| self.is_free_for(id, topic, partition),
        }
        .next(&member.current);
        let assignment_changed = next.assigned != member.current.assigned;
        if next != member.current {
            self.put_current(cx, id, next);
            self.update_revocation_timeout(cx, id);
        }
        assignment_changed
    }
}

/// The input of a reconciliation.
pub(super) struct Reconciliation<'a> {
    pub(super) target_epoch: i32,
    pub(super) target: &'a Assignment,
    /// Ids of the member's subscribed topics, ascending.
    pub(super) subscribed: &'a [TopicId],
    /// The epoch that the member knows. If responses were lost, it is an earlier one than the current.
    pub(super) known_epoch: i32,
    /// The partitions that the member reports to own; `None` if the heartbeat does not have them.
    pub(super) owned: Option<&'a Assignment>,
    /// True if the member's subscription has changed with this heartbeat.
    pub(super) subscription_changed: bool,
    /// True if no other member owns the partition.
    pub(super) is_free: &'a dyn Fn(TopicId, i32) -> bool,
}

impl Reconciliation<'_> {
    /// Returns the member's next assignment, or the current one if the member cannot proceed.
    ///
    /// Example: epoch 3, assigned {0, 1, 2}. The target of epoch 5 is {0, 7}, and another member owns 7.
    /// 1. `UnrevokedPartitions`, epoch 3, assigned {0}, revoking {1, 2}, until a heartbeat reports that 1 and 2 are
    ///    revoked;
    /// 2. `UnreleasedPartitions`, epoch 5, assigned {0}, until the other member has revoked 7;
    /// 3. `Stable`, epoch 5, assigned {0, 7}.
    pub(super) fn next(&self, now: &CurrentAssignment) -> CurrentAssignment {
        let can_proceed = match now.state {
            MemberState::Stable => now.epoch != self.target_epoch,
            MemberState::UnrevokedPartitions => self.has_revoked(&now.revoking),
            MemberState::UnreleasedPartitions | MemberState::Unknown => true,
        };
        if can_proceed {
            self.advance(now)
        } else if self.subscription_changed {
            self.drop_unsubscribed(now)
        } else {
            now.clone()
        }
    }

    /// True if the member has reported that it owns none of these partitions any more.
    fn has_revoked(&self, revoking: &Assignment) -> bool {
        self.owned.is_some_and(|owned| !owned.intersects(revoking))
    }

    /// Revokes partitions of topics that the member is no longer subscribed to, before there is a new target.
    fn drop_unsubscribed(&self, now: &CurrentAssignment) -> CurrentAssignment {
        let is_subscribed = |topic: TopicId| self.subscribed.binary_search(&topic).is_ok();
        let assigned = now.assigned.filter(|topic, _| is_subscribed(topic));
        if assigned == now.assigned {
            return now.clone();
        }
        let revoking = now.revoking.union(&now.assigned.filter(|topic, _| !is_subscribed(topic)));
        if self.has_revoked(&revoking) {
            return CurrentAssignment { assigned, ..now.clone() };
        }
        CurrentAssignment { state: MemberState::UnrevokedPartitions, assigned, revoking, ..now.clone() }
    }

    /// Moves one step towards the target. The member keeps its epoch while it has to revoke partitions: if a response is
    /// lost, it still owns some that are no longer assigned to it, and must not be fenced for that.
    fn advance(&self, now: &CurrentAssignment) -> CurrentAssignment {
        let target = self.target.filter(|topic, _| self.subscribed.binary_search(&topic).is_ok());
        let assigned = now.assigned.filter(|topic, partition| target.contains(topic, partition));
        let revoking = now.assigned.filter(|topic, partition| !target.contains(topic, partition));
        if !revoking.is_empty() && !self.has_revoked(&revoking) {
            return CurrentAssignment { state: MemberState::UnrevokedPartitions, assigned, revoking, ..now.clone() };
        }
        let free = target.filter(|topic, partition| (self.is_free)(topic, partition));
        let state = if free == target { MemberState::Stable } else { MemberState::UnreleasedPartitions };
        // While the epoch stays the same, the previous one does, too: more than one response may be lost.
        let previous_epoch = if now.epoch == self.target_epoch { now.previous_epoch } else { self.known_epoch };
        CurrentAssignment {
            epoch: self.target_epoch,
            previous_epoch,
            state,
            assigned: free,
            revoking: Assignment::EMPTY,
        }
    }
}
