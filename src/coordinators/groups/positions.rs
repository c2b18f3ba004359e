//! Lists which topics groups read and how far they have come, for the survey of their lag.

use super::coordinator::{Coordinator, Group, Slot};
use super::share::SharePositions;
use coreline_formats::ids::TopicId;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

/// A step ends after this many offsets and groups. A group is not divided.
const STEP: usize = 256;

/// How far a group has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupPositions {
    /// The group.
    pub group: Arc<str>,
    /// The topics that it has offsets of or is subscribed to. Each committed offset comes with its partition, and with the id of
    /// the topic that had the name then, which is nil if it is unknown.
    pub topics: BTreeMap<Arc<str>, Vec<(i32, i64, TopicId)>>,
    /// True if a transaction is about to change offsets.
    pub has_pending: bool,
    /// True if the group has members.
    pub is_running: bool,
    /// Present for a share group, whose `topics` are empty.
    pub share: Option<SharePositions>,
}

impl GroupPositions {
    fn of(group: &Arc<str>, slot: &Slot) -> Self {
        let mut found = Self {
            group: Arc::clone(group),
            has_pending: !slot.offsets.pending.is_empty(),
            is_running: !slot.group.is_empty(),
            ..Self::default()
        };
        let subscribed: Vec<&Arc<str>> = match &slot.group {
            Group::Classic(group) => group.subscribed_names().collect(),
            Group::Consumer(group) => group.subscribed_names().into_iter().collect(),
            Group::Streams(group) => group.subscribed_names().collect(),
            Group::Share(group) => return Self { share: Some(group.positions()), ..found },
        };
        found.topics.extend(subscribed.into_iter().map(|topic| (Arc::clone(topic), Vec::new())));
        for (topic, partitions) in slot.offsets.iter() {
            let offsets = partitions.iter().map(|(index, value)| (*index, value.offset, value.topic_id));
            found.topics.insert(Arc::clone(topic), offsets.collect());
        }
        found
    }
}

impl Coordinator {
    /// Returns the positions of one group; `None` if it does not exist.
    pub fn positions_of(&self, group: &str) -> Option<GroupPositions> {
        self.groups.get_key_value(group).map(|(group, slot)| GroupPositions::of(group, slot))
    }

    /// Returns the positions of the groups after `after`, as many as fit in a short step, and none after the last group.
    pub fn positions_after(&self, after: Option<&str>) -> Vec<GroupPositions> {
        let (mut found, mut work) = (Vec::new(), 0);
        for (group, slot) in self.groups.range::<str, _>((after.map_or(Unbounded, Excluded), Unbounded)) {
            let positions = GroupPositions::of(group, slot);
            work += 1 + slot.group.members_len() + positions.share.as_ref().map_or(0, |share| share.snapshots.len());
            work += positions.topics.values().map(|offsets| 1 + offsets.len()).sum::<usize>();
            found.push(positions);
            if work >= STEP {
                break;
            }
        }
        found
    }
}
