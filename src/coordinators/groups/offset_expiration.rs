//! Expiration of committed offsets, and of groups that have neither offsets nor members left. Also deletes the offsets
//! of deleted topics.
//!
//! Both are done by sweeps. A sweep visits all groups in order and pauses when it has written many tombstones; the next
//! step continues there.

use super::coordinator::{Context, Coordinator, Group, Groups, Slot};
use super::records::OffsetCommitValue;
use super::timers::{Deadline, Timer, TimerKind};
use super::{Effects, Now, Topics, copied_offsets};
use coreline_formats::cold::Gather;
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::topic_name::id_of_hidden;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

/// Maximum number of tombstones and released copies in one step. Other requests run in between.
const TOMBSTONES_MAX: usize = 4000;

/// The names and ids of deleted topics. All coordinators of a shard share one index of them: building one for each would hold
/// the core for milliseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedTopics {
    by_name: Arc<BTreeMap<Arc<str>, Vec<TopicId>>>,
    ids: Arc<BTreeSet<TopicId>>,
}

impl From<Vec<(Arc<str>, TopicId)>> for DeletedTopics {
    fn from(deleted: Vec<(Arc<str>, TopicId)>) -> Self {
        let ids = Arc::new(deleted.iter().map(|(_, id)| *id).gather());
        let mut by_name = BTreeMap::<_, Vec<_>>::new();
        deleted.into_iter().for_each(|(name, id)| by_name.entry(name).or_default().push(id));
        Self { by_name: Arc::new(by_name), ids }
    }
}

impl DeletedTopics {
    /// Returns the id of the topic that had this name.
    pub(super) fn id_of(&self, name: &str) -> Option<TopicId> {
        self.by_name.get(name)?.first().copied()
    }
}

/// The items that a sweep removes.
#[derive(Debug)]
enum Sweep {
    /// Expired offsets, and groups that are empty without them.
    Expired,
    /// Offsets of these topics, by name and id.
    Topics(DeletedTopics),
}

/// The sweeps in progress, and the next ones.
#[derive(Debug, Default)]
pub(super) struct Expiration {
    /// Time of the next search for expired offsets.
    next_search: Deadline,
    /// Set while a sweep has to continue.
    resume: Deadline,
    sweeps: VecDeque<Sweep>,
    /// The last group that the first sweep has finished; `None` if it is at the start.
    after: Option<Arc<str>>,
}

fn timer(kind: TimerKind) -> Timer {
    // These timers belong to no group. Groups with an empty id have no timers.
    Timer { group: Arc::from(""), kind }
}

impl Coordinator {
    pub(super) fn schedule_expiration(&mut self, now: Now) {
        let at = now.monotonic_ms.saturating_add(self.config.offsets_retention_check_interval_ms.max(1));
        self.expiration.next_search.set(&mut self.timers, at, || timer(TimerKind::OffsetExpiration));
    }

    /// Handles an expired timer of this module.
    pub(super) fn on_expiration_timer(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        effects: &mut Effects,
        timer: &Timer,
        number: u64,
    ) {
        let (expiration, timers) = (&mut self.expiration, &mut self.timers);
        if expiration.next_search.take_due(timers, now.monotonic_ms, timer, number) {
            expiration.sweeps.push_back(Sweep::Expired);
            self.schedule_expiration(now);
            self.sweep(now, topics, effects);
        } else if expiration.resume.take_due(timers, now.monotonic_ms, timer, number) {
            self.sweep(now, topics, effects);
        }
    }

    /// Deletes the offsets of deleted topics. Offsets that were committed to a newer topic of the same name stay.
    pub(super) fn topics_deleted(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        effects: &mut Effects,
        deleted: DeletedTopics,
    ) {
        self.expiration.sweeps.push_back(Sweep::Topics(deleted));
        if !self.expiration.resume.is_set() {
            self.sweep(now, topics, effects);
        }
    }

    /// Continues the sweeps, up to the limit of one step.
    fn sweep(&mut self, now: Now, topics: &dyn Topics, effects: &mut Effects) {
        let mut budget = TOMBSTONES_MAX;
        while let Some(sweep) = self.expiration.sweeps.pop_front() {
            let mut after = self.expiration.after.take();
            let (mut cx, groups) = self.split(now, topics, effects);
            if !sweep_groups(&mut cx, groups, &sweep, &mut after, &mut budget) {
                self.expiration.sweeps.push_front(sweep);
                self.expiration.after = after;
                let at = now.monotonic_ms + 1;
                self.expiration.resume.set(&mut self.timers, at, || timer(TimerKind::Sweep));
                return;
            }
        }
    }
}

/// Continues a sweep after the group `after`, and sets `after` to the last finished group. Returns true at the end.
fn sweep_groups(
    cx: &mut Context<'_>,
    groups: &mut Groups,
    sweep: &Sweep,
    after: &mut Option<Arc<str>>,
    budget: &mut usize,
) -> bool {
    let mut removed = Vec::new();
    let mut complete = true;
    let from = after.clone().map_or(Bound::Unbounded, Bound::Excluded);
    for (id, slot) in groups.range_mut::<Arc<str>, _>((from, Bound::Unbounded)) {
        complete = *budget > 0 && sweep_group(cx, id, slot, sweep, budget);
        if !complete {
            break;
        }
        if matches!(sweep, Sweep::Expired) && slot.offsets.is_empty() && slot.group.expires() {
            cx.effects.divide();
            slot.group.tombstones(cx);
            *budget = budget.saturating_sub(1);
            removed.push(id.clone());
        }
        *after = Some(id.clone());
    }
    for id in removed {
        groups.remove(&id);
    }
    complete
}

fn sweep_group(cx: &mut Context<'_>, id: &str, slot: &mut Slot, sweep: &Sweep, budget: &mut usize) -> bool {
    let Slot { group, offsets } = slot;
    let (now_ms, retention_ms) = (cx.now.wall_ms, cx.config.offsets_retention_ms);
    if let (Group::Share(group), Sweep::Topics(deleted)) = (&mut *group, sweep) {
        *budget = budget.saturating_sub(group.remove_progress(cx, |topic| deleted.ids.contains(&topic)));
    }
    match sweep {
        Sweep::Topics(deleted) => offsets.remove_if(id, cx.effects, budget, |topic, value| {
            deleted.ids.contains(&value.topic_id) || value.topic_id.0.is_nil() && deleted.by_name.contains_key(topic)
        }),
        Sweep::Expired => {
            if !copied_offsets::release(cx, id, offsets, budget) {
                return false;
            }
            let from_ms = match &*group {
                Group::Classic(group) => group.retention_start(),
                Group::Consumer(group) => Some(group.retention_start()),
                Group::Streams(group) => Some(group.retention_start()),
                Group::Share(_) => None,
            };
            let Some(from_ms) = from_ms else { return true };
            let topics = cx.topics;
            let is_in_trash = |topic: &str| id_of_hidden(topic).is_some_and(|id| topics.renamed(id).is_some());
            offsets.expire(id, cx.effects, budget, |topic, value| {
                !value.is_copy
                    && is_expired(value, from_ms, now_ms, retention_ms)
                    && !group.is_subscribed(topic)
                    && !is_in_trash(topic)
            })
        }
    }
}

/// Retention starts at `from_ms`, or with the commit if that is later.
fn is_expired(value: &OffsetCommitValue, from_ms: i64, now_ms: i64, retention_ms: i64) -> bool {
    if value.expire_timestamp_ms != -1 {
        return now_ms >= value.expire_timestamp_ms;
    }
    now_ms.saturating_sub(from_ms.max(value.commit_timestamp_ms)) >= retention_ms
}
