//! Counts groups and lists their committed offsets, for metrics. A coordinator may have a hundred thousand groups, so
//! it does this in short steps.

use super::coordinator::{Coordinator, Group};
use super::share::SharePositions;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

/// A step ends after this many offsets and groups. A group is not divided.
const STEP: usize = 256;

/// The committed offsets of a group in one topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffsets {
    /// The group.
    pub group: Arc<str>,
    /// The topic.
    pub topic: Arc<str>,
    /// Partitions and their committed offsets.
    pub offsets: Vec<(i32, i64)>,
}

/// Numbers of groups, and all committed offsets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupSurvey {
    /// Groups, including those that have only committed offsets.
    pub groups: u64,
    /// Members of all groups.
    pub members: u64,
    /// Committed offsets of all groups.
    pub offsets: u64,
    /// Groups by Kafka's name of their state.
    pub states: BTreeMap<&'static str, u64>,
    /// The same for Streams groups alone.
    pub streams_states: BTreeMap<&'static str, u64>,
    /// The committed offsets, by group and topic.
    pub committed: Vec<CommittedOffsets>,
    /// The positions of the share groups.
    pub shares: Vec<SharePositions>,
}

impl Coordinator {
    /// Adds the groups after `after` to a survey, as many as fit in a short step. Returns the last of them, with which
    /// the next step begins, or `None` if there are no more.
    pub fn survey(&self, after: Option<&str>, survey: &mut GroupSurvey) -> Option<Arc<str>> {
        let begin = after.map_or(Unbounded, Excluded);
        let mut work = 0;
        for (id, slot) in self.groups.range::<str, _>((begin, Unbounded)) {
            survey.groups += 1;
            survey.members += slot.group.members_len() as u64;
            let state = slot.group.state_name();
            *survey.states.entry(state).or_default() += 1;
            if matches!(slot.group, Group::Streams(_)) {
                *survey.streams_states.entry(state).or_default() += 1;
            }
            if let Group::Share(group) = &slot.group {
                work += group.progress_len();
                survey.shares.push(group.positions());
            }
            for (topic, partitions) in slot.offsets.iter() {
                let offsets: Vec<_> = partitions.iter().map(|(index, value)| (*index, value.offset)).collect();
                survey.offsets += offsets.len() as u64;
                work += offsets.len();
                survey.committed.push(CommittedOffsets { group: id.clone(), topic: topic.clone(), offsets });
            }
            work += 1;
            if work >= STEP {
                return Some(id.clone());
            }
        }
        None
    }
}
