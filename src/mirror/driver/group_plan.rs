//! Applies the [rules of ownership](crate::group_offset_ownership) to all offsets of one group. It sends no request.

use super::group_remarks::Note;
use super::local_groups::Local;
use super::mirror_on_shard::Running;
use super::offsets_state::{Group, Offsets};
use super::source_groups::SourceGroups;
use crate::group_offset_ownership::{self as rules, Handover, Owner, Step};
use crate::options::LastCopy;
use crate::states::States;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::mirrors::{MirroredTopic, TopicState};
use coreline_coordinators::groups::copied_offsets::Changes;
use coreline_formats::cold::Gather;
use coreline_formats::ids::{PartitionId, TopicId};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The offsets of a group in this cluster, with their owners.
pub(super) type Here = BTreeMap<PartitionId, (i64, Owner)>;
/// Its offsets at the source, with their metadata.
pub(super) type There = BTreeMap<PartitionId, (i64, String)>;

/// What all groups of one pass have in common.
pub(super) struct Pass<'a> {
    pub(super) running: &'a Running,
    pub(super) source: SourceGroups,
    pub(super) states: &'a States<'a>,
    /// The high watermarks here.
    pub(super) ends: Offsets,
    /// The topics with a partition that no fetcher has just confirmed. The source may have another topic under the name.
    pub(super) unconfirmed: BTreeSet<TopicId>,
    pub(super) is_final: bool,
    /// Limits a final pass to an application.
    pub(super) only: Option<&'a LastCopy>,
    pub(super) handover: Handover,
    /// The notes that are about a single group.
    pub(super) notes: RefCell<Vec<Note>>,
}

impl Pass<'_> {
    /// Returns true if this is the last pass for a group, as that of a whole mirror is for all.
    pub(super) fn moves(&self, group: &Group) -> bool {
        self.is_final && self.only.is_none_or(|only| only.groups.contains(&*group.id))
    }

    /// Returns true if the group moves with an application.
    pub(super) fn is_listed(&self, group: &Group) -> bool {
        self.only.is_some() && self.moves(group)
    }

    /// Returns true if the promotion refuses a group that was used here, because it would skip or repeat records. That of a whole
    /// mirror expects it of the groups that stayed here while single topics were at the source.
    pub(super) fn requires(&self, group: &Group) -> bool {
        let Handover { moved, single_topics, .. } = &self.handover;
        match self.only {
            Some(only) => only.required.contains(&*group.id),
            None => self.is_final && (single_topics.is_empty() || moved.contains(&*group.id)),
        }
    }

    /// Returns true for a topic of this cluster that a group has read in the source's mirror of it, before it moves back.
    fn is_own_input(&self, group: &Group, id: TopicId) -> bool {
        self.moves(group) && self.handover.moved.contains(&*group.id) && self.handover.mirrored.contains(&id.0)
    }

    /// Returns a topic in which the offsets of a group follow the source. A stopped topic may be another one there. A group that
    /// moves may have gone on reading at the source after a topic was promoted.
    fn following<'a>(&self, image: &'a ClusterImage, group: &Group, id: TopicId) -> Option<&'a Arc<MirroredTopic>> {
        image.mirrors.topic(id).filter(|topic| topic.link == self.running.name).filter(|topic| match topic.state {
            TopicState::Mirroring => true,
            TopicState::Promoting | TopicState::Promoted => self.moves(group) && !topic.is_reversed,
            TopicState::Rewinding | TopicState::Stopped(_) => false,
        })
    }

    /// Returns true if this pass copies the offsets of a group in a topic.
    pub(super) fn copies(&self, image: &ClusterImage, group: &Group, id: TopicId) -> bool {
        let is_named = |only: &LastCopy| image.topic_by_id(id).is_some_and(|topic| only.topics.contains(&*topic.name));
        self.is_own_input(group, id)
            || self.following(image, group, id).is_some() && (self.moves(group) || self.only.is_none_or(is_named))
    }

    /// Returns the offset up to which a partition is mirrored, and whether that is final.
    pub(super) fn end(&self, image: &ClusterImage, id: PartitionId) -> Option<(i64, bool)> {
        if self.handover.mirrored.contains(&id.topic.0) {
            return Some((i64::MAX, true));
        }
        match image.mirrors.topic(id.topic).filter(|topic| topic.state != TopicState::Mirroring) {
            Some(topic) => {
                Some((usize::try_from(id.index.0).ok().and_then(|at| topic.ends.get(at)).map_or(0, |end| *end), true))
            }
            None => Some((*self.ends.get(&id)?, false)),
        }
    }
}

/// Returns the offsets that a group has here in the topics of a link, with their owners. `copied` are the partitions whose offsets
/// this broker has copied before.
pub(super) fn with_owners(
    image: &ClusterImage,
    pass: &Pass<'_>,
    group: &Group,
    local: &Local,
    copied: &Offsets,
) -> Here {
    let owned = local.offsets.iter().filter_map(|(id, (offset, is_copy))| {
        if pass.is_own_input(group, id.topic) {
            return Some((*id, (*offset, Owner::Unknown)));
        }
        let topic = pass.following(image, group, id.topic)?;
        let owner = match group.is_share {
            true => Owner::of_start(topic, local.has_had_members, *is_copy),
            // The copy has marked it, also in a reversed topic, so a client has committed it since.
            false if topic.marks_copies && !is_copy && copied.contains_key(id) => Owner::Here,
            false => Owner::of_committed(topic, id.index.0, *offset, *is_copy),
        };
        Some((*id, (*offset, owner)))
    });
    owned.gather()
}

/// Returns true if a group has stayed here while a reversed topic was away, so that the source has only a stale copy of it. An
/// offset there beyond the common end proves that the group has run there, even if it was never moved.
pub(super) fn has_stayed(
    image: &ClusterImage,
    (handover, group): (&Handover, &Group),
    mut never_copied: impl Iterator<Item = PartitionId>,
    there: &There,
) -> bool {
    let rewind = |id: &PartitionId| image.mirrors.topic(id.topic)?.rewind(id.index.0);
    let is_left = |id: PartitionId| {
        rewind(&id).is_some()
            && image.topic_by_id(id.topic).is_some_and(|topic| handover.has_left_behind(&group.id, &topic.name))
    };
    never_copied.any(is_left)
        && !there.iter().any(|(id, (offset, _))| rewind(id).is_some_and(|rewind| *offset > rewind.common_end))
}

/// The offsets of one group that follow the source.
pub(super) struct Sides<'a> {
    pub(super) here: &'a Here,
    pub(super) there: &'a There,
    /// Those at the source when this broker last saw them.
    pub(super) before: &'a Offsets,
    /// True if an earlier promotion has moved the group.
    pub(super) has_moved: bool,
}

/// The changes that are due for one group, and what the source must confirm first.
#[derive(Default)]
pub(super) struct Plan {
    pub(super) changes: Changes,
    /// The offsets at the source, for the next pass.
    pub(super) seen: Offsets,
    /// The topics in which an offset moves back, or that no fetcher watches any more. They must still be the same at the source.
    pub(super) lowered: BTreeSet<TopicId>,
    /// The topics with other changes that no fetcher has confirmed.
    pub(super) doubtful: BTreeSet<TopicId>,
    /// The ends here beyond which a group that moves has read.
    pub(super) passed_ends: Offsets,
    /// A partition whose end is not known.
    pub(super) leaderless: Option<PartitionId>,
    /// True if the group keeps an offset in a promoted topic that the source no longer has.
    pub(super) is_stale: bool,
}

impl Plan {
    pub(super) fn new(image: &ClusterImage, pass: &Pass<'_>, group: &Group, sides: &Sides<'_>) -> Self {
        let mut plan = Self::default();
        let ids: BTreeSet<&PartitionId> = sides.there.keys().chain(sides.here.keys()).gather();
        for &id in ids.into_iter().filter(|id| pass.copies(image, group, id.topic)) {
            let (source, metadata) = sides.there.get(&id).cloned().unzip();
            let (before, here) = (sides.before.get(&id).copied(), sides.here.get(&id).copied());
            let Some((end, is_last)) = pass.end(image, id) else {
                plan.seen.extend(before.map(|before| (id, before)));
                plan.leaderless = Some(id);
                continue;
            };
            plan.passed_ends.extend((pass.is_listed(group) && !is_last && source > Some(end)).then_some((id, end)));
            // The source may tidy up after what has moved, which deletes nothing here.
            if source.is_none() && (is_last || sides.has_moved) {
                plan.is_stale |= !sides.has_moved && matches!(here, Some((_, Owner::Source)));
                continue;
            }
            let is_own = pass.is_own_input(group, id.topic);
            plan.seen.extend(source.filter(|_| !is_own).map(|source| (id, source)));
            // An offset in a topic of this cluster needs no mark.
            if is_own && source == here.map(|(here, _)| here) {
                continue;
            }
            let offset = match (rules::Offsets { source, before, here, end }).step() {
                Some(Step::Commit(offset)) => Some(offset),
                Some(Step::Delete) => None,
                None => continue,
            };
            plan.changes.push((id, offset.map(|offset| (offset, metadata))));
            if !is_own && (is_last || offset < here.map(|(here, _)| here)) {
                plan.lowered.insert(id.topic);
            } else if !is_own && pass.unconfirmed.contains(&id.topic) {
                plan.doubtful.insert(id.topic);
            }
        }
        plan
    }
}
