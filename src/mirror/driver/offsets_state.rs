//! What a broker remembers about the group offsets that it copies.

use crate::states::{Finding, Inventory};
use coreline_cluster::controller::ClusterImage;
use coreline_formats::cold::Gather;
use coreline_formats::ids::{PartitionId, TopicId};
use coreline_io::sync::Semaphore;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

/// How many idle groups one pass reads, unless it then takes more than `IDLE_PASSES_MAX` passes to read them all.
const IDLE_PER_PASS: usize = 100;
const IDLE_PASSES_MAX: usize = 10;

/// A group of either cluster.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Group {
    pub(super) id: Arc<str>,
    /// A share group has start offsets in place of committed offsets.
    pub(super) is_share: bool,
}

impl Group {
    pub(super) fn of(listed: &ListedGroup) -> Self {
        Self { id: listed.group_id.as_str().into(), is_share: listed.protocol_type.as_str() == "share" }
    }
}

/// An offset for each partition.
pub(super) type Offsets = BTreeMap<PartitionId, i64>;

/// What a group of the source reads, as seen from one link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reads {
    /// A topic of the link, which may be promoted, or nothing yet.
    Related,
    /// The same, but a group with its id has been used here.
    UsedHere,
    /// Only other topics.
    Unrelated,
    /// A topic whose mirror leaves the group out, in words.
    Uncopied(String),
}

/// What the last shard keeps between passes.
#[derive(Default)]
pub(super) struct OffsetsState {
    /// One is held while a group is copied, so that an older pass cannot overwrite what a promotion has copied. A promotion
    /// does not wait for the other groups of that pass.
    turns: RefCell<BTreeMap<Arc<str>, Rc<Semaphore>>>,
    /// The offsets of each group at the source, as last seen.
    pub(super) seen: RefCell<BTreeMap<Group, Offsets>>,
    /// What each group of the source reads.
    pub(super) reads: RefCell<BTreeMap<Group, Reads>>,
    /// When each topic in `seen` began to be mirrored.
    since_ms: RefCell<BTreeMap<TopicId, i64>>,
    /// Names the groups that do not follow the source, as of the last pass.
    pub(super) notes: RefCell<Vec<String>>,
    /// The groups that the source has listed in that pass.
    pub(super) groups: RefCell<Inventory>,
    /// The groups that had no members and no new offsets at the source when they were last read.
    pub(super) idle: RefCell<BTreeSet<Group>>,
    /// The consumer groups whose settings the source does not tell. Only a promotion tries again, because the source logs each refusal.
    pub(super) without_settings: RefCell<BTreeSet<Group>>,
    /// Why the settings of groups do not all apply here.
    pub(super) flaws: RefCell<BTreeMap<Group, String>>,
    /// The number of periodic passes that have begun.
    pub(super) passes: Cell<usize>,
}

impl OffsetsState {
    /// Returns the idle groups that this pass does not read. Each takes a request to the source.
    pub(super) fn resting(&self) -> BTreeSet<Group> {
        let idle = self.idle.borrow();
        let period = idle.len().div_ceil(IDLE_PER_PASS).clamp(1, IDLE_PASSES_MAX);
        let is_due =
            |group: &Group| crc32c::crc32c(group.id.as_bytes()) as usize % period == self.passes.get() % period;
        idle.iter().filter(|group| !is_due(group)).cloned().gather()
    }

    /// Returns what the offsets and the settings of a group have shown so far.
    pub(super) fn finding(&self, group: &Group) -> Finding {
        let has_no_copy = self.seen.borrow().get(group).is_some_and(Offsets::is_empty);
        match self.reads.borrow().get(group) {
            _ if self.flaws.borrow().contains_key(group) => Finding::Unfit,
            Some(Reads::Uncopied(_)) => Finding::Unfit,
            Some(Reads::Unrelated) if has_no_copy => Finding::Unrelated,
            Some(Reads::UsedHere) if has_no_copy => Finding::Ours,
            _ => Finding::Nothing,
        }
    }

    /// Runs `copy` while no other pass copies this group.
    pub(super) async fn in_turn<T>(&self, group: &Group, copy: impl Future<Output = T>) -> T {
        let turn = {
            let mut turns = self.turns.borrow_mut();
            turns.retain(|_, turn| Rc::strong_count(turn) > 1);
            Rc::clone(turns.entry(Arc::clone(&group.id)).or_insert_with(|| Semaphore::new(1)))
        };
        let _permit = turn.acquire(1).await;
        copy.await
    }

    /// Forgets the offsets in topics that were promoted and reversed since the last pass. They were this cluster's own meanwhile.
    pub(super) fn forget_reversed(&self, image: &ClusterImage) {
        let since = |id| Some((id, image.mirrors.topic(id)?.since_ms));
        let before = self.since_ms.replace(image.topics().filter_map(|topic| since(topic.id)).gather());
        let now = self.since_ms.borrow();
        for offsets in self.seen.borrow_mut().values_mut() {
            offsets.retain(|id, _| before.get(&id.topic).is_none_or(|before| now.get(&id.topic) == Some(before)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_idle_groups_are_read_in_turns() {
        for (count, period) in [(100, 1), (300, 3), (2000, 10)] {
            let state = OffsetsState::default();
            state.idle.replace((0..count).map(|n| Group { id: format!("g{n}").into(), is_share: false }).collect());
            let mut read = Vec::new();
            for pass in 0..period {
                state.passes.set(pass);
                read.extend(state.idle.borrow().difference(&state.resting()).cloned());
            }
            assert_eq!(
                (read.len(), BTreeSet::from_iter(read).len()),
                (count, count),
                "each is read once in {period} passes"
            );
        }
    }
}
