//! How a member reaches its target assignment: it first revokes the tasks that it must give up, then gets new ones as soon
//! as they are free.
//!
//! An active task is free if it is active nowhere, and no other member of the same process has it in any role: the members
//! of a process share its state directory. For a standby task, only the second condition applies. A standby task that is to
//! become active stays on its member until it is free, so its state is neither closed nor stale by then.

use super::super::coordinator::Context;
use super::records::{AssignedTasks, CurrentMemberAssignmentValue};
use super::state::StreamsGroup;
use super::tasks::{Roles, Tasks};
use std::sync::Arc;

/// How far a member is from its target assignment, with the numbers in Kafka's records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum MemberState {
    #[default]
    Stable = 1,
    UnrevokedTasks = 2,
    UnreleasedTasks = 3,
}

/// The tasks that a member owns. Active tasks have the member epoch in which they were assigned.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Current {
    pub(super) epoch: i32,
    pub(super) previous_epoch: i32,
    pub(super) state: MemberState,
    pub(super) assigned: Roles<i32>,
    pub(super) revoking: Roles<i32>,
}

impl Current {
    pub(super) fn from_record(value: &CurrentMemberAssignmentValue) -> Self {
        let tasks = |lists: &[&[AssignedTasks]]| {
            Tasks::from_parts(lists.iter().copied().flatten().map(|each| {
                // Kafka 4.1 has not stored these epochs.
                let epochs = each.assignment_epochs.iter().flatten().chain(std::iter::repeat(&value.member_epoch));
                (each.subtopology_id.clone(), each.partitions.iter().copied().zip(epochs.copied()).collect())
            }))
        };
        let roles =
            |active, standby, warmup| Roles { active: tasks(&[active]), standby: tasks(&[standby, warmup]).with(()) };
        Self {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            state: match value.state {
                1 => MemberState::Stable,
                2 => MemberState::UnrevokedTasks,
                _ => MemberState::UnreleasedTasks,
            },
            assigned: roles(&value.active_tasks, &value.standby_tasks, &value.warmup_tasks),
            revoking: roles(
                &value.active_tasks_pending_revocation,
                &value.standby_tasks_pending_revocation,
                &value.warmup_tasks_pending_revocation,
            ),
        }
    }

    pub(super) fn to_record(&self) -> CurrentMemberAssignmentValue {
        fn list<T: Copy>(tasks: &Tasks<T>, epoch: impl Fn(T) -> Option<i32>) -> Vec<AssignedTasks> {
            let each = tasks.parts().map(|(subtopology, tasks)| AssignedTasks {
                subtopology_id: subtopology.clone(),
                partitions: tasks.iter().map(|(partition, _)| *partition).collect(),
                assignment_epochs: tasks.iter().map(|(_, value)| epoch(*value)).collect(),
            });
            each.collect()
        }
        CurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state as i8,
            active_tasks: list(&self.assigned.active, Some),
            standby_tasks: list(&self.assigned.standby, |()| None),
            active_tasks_pending_revocation: list(&self.revoking.active, Some),
            standby_tasks_pending_revocation: list(&self.revoking.standby, |()| None),
            ..CurrentMemberAssignmentValue::default()
        }
    }

    /// True if the member has all tasks of the target assignment with this epoch.
    pub(super) fn is_reconciled_to(&self, epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == epoch
    }

    /// Returns the tasks of `owned` that the member does not have. It may not know yet that a standby task is active.
    pub(super) fn foreign(&self, owned: &Roles) -> Roles {
        let inactive = |tasks: &Tasks| tasks.minus(&self.assigned.active).minus(&self.revoking.active);
        let standby = inactive(&owned.standby).minus(&self.assigned.standby).minus(&self.revoking.standby);
        Roles { active: inactive(&owned.active), standby }
    }
}

/// True if the member has reported its tasks, and has none of `revoking` in any role.
fn has_revoked(owned: Option<&Roles>, revoking: &Roles<i32>) -> bool {
    let lacks = |owned: &Tasks| owned.and(&revoking.active).is_empty() && owned.and(&revoking.standby).is_empty();
    owned.is_some_and(|owned| lacks(&owned.active) && lacks(&owned.standby))
}

impl StreamsGroup {
    /// Moves a member one step towards its target assignment. `known_epoch` and `owned` are from its request; with epoch 0
    /// it owns nothing, whatever it had before. Returns true if its assigned tasks have changed.
    pub(super) fn reconcile(
        &mut self,
        cx: &mut Context<'_>,
        id: &Arc<str>,
        known_epoch: i32,
        owned: Option<&Roles>,
    ) -> bool {
        let current = &*self.members[id].current;
        let next = match current.state {
            _ if known_epoch == 0 => self.advance(id, &Current::default(), 0, owned),
            MemberState::Stable if current.epoch == self.assignment_epoch => return false,
            MemberState::UnrevokedTasks if !has_revoked(owned, &current.revoking) => return false,
            _ => self.advance(id, current, known_epoch, owned),
        };
        let changed = next.assigned != current.assigned;
        if next != *current {
            self.put_current(cx, id, next);
            self.update_revocation_timeout(cx, id);
        }
        changed
    }

    /// Returns the next assignment of a member. It keeps its epoch while it has to revoke tasks.
    fn advance(&self, id: &Arc<str>, now: &Current, known_epoch: i32, owned: Option<&Roles>) -> Current {
        let (target, epoch) = (&*self.members[id].target, self.assignment_epoch);
        let revoking = Roles {
            active: now.assigned.active.minus(&target.active),
            standby: now.assigned.standby.minus(&target.standby).minus(&target.active),
        };
        let kept = Roles {
            active: now.assigned.active.minus(&revoking.active),
            standby: now.assigned.standby.minus(&revoking.standby),
        };
        if !revoking.is_empty() && !has_revoked(owned, &revoking) {
            return Current { state: MemberState::UnrevokedTasks, assigned: kept, revoking, ..*now };
        }
        let wanted = Roles { active: target.active.minus(&kept.active), standby: target.standby.minus(&kept.standby) };
        let taken = self.taken(id, &wanted);
        let promoted = wanted.active.minus(&taken.active);
        let assigned = Roles {
            standby: Tasks::union([kept.standby.minus(&promoted), wanted.standby.minus(&taken.standby)]),
            active: Tasks::union([kept.active, promoted.with(epoch)]),
        };
        let state = if taken.is_empty() { MemberState::Stable } else { MemberState::UnreleasedTasks };
        // While the epoch stays the same, the previous one does, too: more than one response may be lost.
        let previous_epoch = if now.epoch == epoch { now.previous_epoch } else { known_epoch };
        Current { epoch, previous_epoch, state, assigned, revoking: Roles::default() }
    }

    /// Returns the tasks of `wanted` that are not free for a member.
    fn taken(&self, id: &Arc<str>, wanted: &Roles) -> Roles {
        let process = &self.members[id].info.process_id;
        let (mut active, mut standby) = (Vec::new(), Vec::new());
        for (_, other) in self.members.iter().filter(|(other, _)| *other != id).take_while(|_| !wanted.is_empty()) {
            for roles in [&other.current.assigned, &other.current.revoking] {
                active.extend(Some(roles.active.and(&wanted.active)).filter(|t| !t.is_empty()).map(|t| t.with(())));
                if other.info.process_id == *process {
                    active.push(roles.standby.and(&wanted.active));
                    standby.extend([roles.active.and(&wanted.standby).with(()), roles.standby.and(&wanted.standby)]);
                }
            }
        }
        Roles { active: Tasks::union(active), standby: Tasks::union(standby) }
    }
}
