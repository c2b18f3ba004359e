//! Decides which offsets of the source's groups to commit or to delete here.
//!
//! A copied offset is stored with a mark, which any commit of a client removes. While all offsets of a group in a mirror's
//! topics have the mark, the source owns the group, and they follow it in both directions. One offset without it makes this
//! cluster the owner, until the group is deleted here.

use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::mirrors::{LinkState, MirroredTopic, TopicState};
use coreline_formats::protocol::mirror::{PartitionRow, PartitionStatus};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use uuid::Uuid;

/// What a cluster tells its former source about groups. Its other offsets may be stale copies of those that the former source has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Handover {
    /// The groups that have moved to it.
    pub moved: BTreeSet<String>,
    /// The topics that it has promoted one by one. Only the promotion of a whole mirror moves all groups.
    pub single_topics: BTreeSet<String>,
    /// The topics that it still mirrors, by their ids at the former source. Their offsets are the same in both clusters.
    pub mirrored: BTreeSet<Uuid>,
}

impl Handover {
    /// Returns what this cluster has got from the one with this id.
    pub(crate) fn of(image: &ClusterImage, cluster_id: &str) -> Self {
        let mut handover = Self::default();
        for (_, application) in image.mirrors.applications_from(cluster_id) {
            handover.moved.extend(application.groups.iter().cloned());
            handover.single_topics.extend(application.topics.iter().cloned());
        }
        for (name, link) in image.mirrors.links.iter().filter(|(_, link)| link.source_cluster_id == cluster_id) {
            for (id, topic) in image.mirrors.topics_of(name) {
                let Some(local) = image.topic_by_id(id) else { continue };
                match topic.state {
                    TopicState::Mirroring => _ = handover.mirrored.insert(topic.source_id),
                    TopicState::Promoted if link.state == LinkState::Promoted => {
                        _ = handover.single_topics.remove(&*local.name)
                    }
                    TopicState::Promoted => _ = handover.single_topics.insert(local.name.to_string()),
                    _ => {}
                }
            }
        }
        handover
    }

    /// Returns true if a group has stayed at the former source when a topic left.
    pub(crate) fn has_left_behind(&self, group: &str, topic: &str) -> bool {
        self.single_topics.contains(topic) && !self.moved.contains(group)
    }
}

/// The cluster that decides about an offset here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    /// It is marked as a copy.
    Source,
    /// It follows the source, but may never have been there: a reversal has handed it over, or it is the start offset of a
    /// share group that has no mark.
    SourceIfKnown,
    /// A client of this cluster has committed it.
    Here,
    /// The topic is from before copies were marked, or is this cluster's own.
    Unknown,
}

impl Owner {
    /// Returns the owner of a committed offset in a partition of a mirrored topic.
    pub(crate) fn of_committed(topic: &MirroredTopic, index: i32, offset: i64, is_copy: bool) -> Self {
        if is_copy {
            Self::Source
        } else if topic.rewind(index).is_some_and(|rewind| offset <= rewind.common_end) {
            Self::SourceIfKnown
        } else if topic.marks_copies {
            Self::Here
        } else {
            Self::Unknown
        }
    }

    /// Returns the owner of a start offset of a share group. Before a reversal, its members were rightly here.
    pub(crate) fn of_start(topic: &MirroredTopic, has_had_members: bool, is_copy: bool) -> Self {
        if has_had_members && topic.rewinds.is_empty() {
            Self::Here
        } else if is_copy {
            Self::Source
        } else {
            Self::SourceIfKnown
        }
    }
}

/// What is known about one group in one partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Offsets {
    /// The offset at the source; `None` if its coordinator there has said that there is none.
    pub source: Option<i64>,
    /// The offset at the source when this broker last saw one.
    pub before: Option<i64>,
    /// The offset in this cluster.
    pub here: Option<(i64, Owner)>,
    /// The high watermark of the mirrored partition.
    pub end: i64,
}

/// A change of one offset here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Commit this offset.
    Commit(i64),
    /// Delete the offset.
    Delete,
}

impl Offsets {
    /// Returns the change that is due. A commit marks the offset as a copy.
    pub(crate) fn step(self) -> Option<Step> {
        let Self { source, before, here, end } = self;
        assert!(end >= 0 && source.is_none_or(|source| source >= 0), "{self:?}");
        let Some((here, owner)) = here else { return Some(Step::Commit(source?.min(end))) };
        let Some(source) = source else {
            let is_copy = match owner {
                Owner::Source => true,
                Owner::SourceIfKnown => before.is_some(),
                Owner::Here => false,
                Owner::Unknown => before.is_some_and(|before| here <= before),
            };
            return is_copy.then_some(Step::Delete);
        };
        // The end may be out of date, which is no reason to move back.
        let wanted = source.min(end.max(here));
        let is_due = match owner {
            Owner::Source => wanted != here,
            Owner::SourceIfKnown => true,
            Owner::Here => false,
            // Otherwise a group that has moved to this cluster would be rewound whenever it has no members for a moment.
            Owner::Unknown if wanted < here => before.is_some_and(|before| before != source),
            // Without the mark, an offset that equals the source's would expire.
            Owner::Unknown => wanted > here || source == here,
        };
        is_due.then_some(Step::Commit(wanted))
    }
}

/// Returns true if a partition that ended at `end_before` has been found to continue the log of its source since. Its state alone
/// does not tell, because a throttled mirror may not have fetched for a long time.
pub(crate) fn is_compared_since(row: &PartitionRow, end_before: i64) -> bool {
    row.state == PartitionStatus::Fetching && (row.lag_ms == 0 || row.end > end_before)
}

#[cfg(test)]
mod tests {
    use super::Owner::{Here, Source, SourceIfKnown, Unknown};
    use super::Step::{Commit, Delete};
    use super::*;

    #[test]
    fn only_a_recent_fetch_shows_that_a_partition_is_still_that_of_its_source() {
        let table = [
            (PartitionStatus::Fetching, 0, 9, true),
            (PartitionStatus::Fetching, 5000, 10, true),
            (PartitionStatus::Fetching, 5000, 9, false),
            (PartitionStatus::Connecting, 5000, 10, false),
        ];
        for (state, lag_ms, end, expected) in table {
            let row = PartitionRow { state, lag_ms, end, ..PartitionRow::default() };
            assert_eq!(is_compared_since(&row, 9), expected, "{row:?}");
        }
    }

    #[test]
    fn offsets_follow_their_owner_and_stay_within_the_log() {
        // At the source, there before, here, and what is done if the log ends at 100.
        let table = [
            (Some(140), None, None, Some(Commit(100))),
            (None, Some(40), None, None),
            (Some(140), None, Some((40, Source)), Some(Commit(100))),
            (Some(140), None, Some((110, Source)), None),
            (Some(10), None, Some((40, Source)), Some(Commit(10))),
            (None, None, Some((40, Source)), Some(Delete)),
            (Some(80), Some(70), Some((0, Here)), None),
            (None, Some(70), Some((70, Here)), None),
            (Some(40), None, Some((70, SourceIfKnown)), Some(Commit(40))),
            (Some(70), None, Some((70, SourceIfKnown)), Some(Commit(70))),
            (None, None, Some((70, SourceIfKnown)), None),
            (None, Some(70), Some((70, SourceIfKnown)), Some(Delete)),
            (Some(140), Some(130), Some((40, Unknown)), Some(Commit(100))),
            (Some(40), Some(40), Some((70, Unknown)), None),
            (Some(40), None, Some((70, Unknown)), None),
            (Some(70), Some(70), Some((70, Unknown)), Some(Commit(70))),
            (Some(10), Some(40), Some((40, Unknown)), Some(Commit(10))),
            (None, Some(40), Some((40, Unknown)), Some(Delete)),
            (None, Some(40), Some((70, Unknown)), None),
        ];
        for (source, before, here, expected) in table {
            let offsets = Offsets { source, before, here, end: 100 };
            assert_eq!(offsets.step(), expected, "{offsets:?}");
        }
    }

    #[test]
    fn an_unmarked_offset_belongs_to_this_cluster_unless_the_topic_is_older_than_marks_or_was_reversed() {
        let released = r#"{"link":"m","source_id":"00000000-0000-0000-0000-000000000001","since_ms":5,"has_caught_up":true,
            "state":"Mirroring","warning":null,"ends":[],"promoted_ms":0,"is_reversed":false,
            "rewinds":[{"common_end":70,"copies":[],"is_done":true}]}"#;
        let old: MirroredTopic = serde_json::from_str(released).expect("the format of the last release");
        assert!(!serde_json::to_string(&old).expect("encodes").contains("marks_copies"));
        let new = MirroredTopic { marks_copies: true, ..old.clone() };
        let cases = [(&old, 71, false), (&new, 71, false), (&new, 70, false), (&old, 71, true)];
        let owners = cases.map(|(topic, offset, is_copy)| Owner::of_committed(topic, 0, offset, is_copy));
        assert_eq!(owners, [Unknown, Here, SourceIfKnown, Source]);
        let created = MirroredTopic::default();
        let cases = [(&created, false, false), (&created, false, true), (&created, true, true), (&new, true, false)];
        let owners = cases.map(|(topic, was_used, is_copy)| Owner::of_start(topic, was_used, is_copy));
        assert_eq!(owners, [SourceIfKnown, Source, Here, SourceIfKnown]);
    }
}
