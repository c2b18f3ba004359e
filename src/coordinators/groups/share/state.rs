//! The state of a share group, and the records that change it.

use super::super::assignor::Assignment;
use super::super::consumer::{from_record, to_record};
use super::super::coordinator::Context;
use super::super::records::ReplayError;
use super::super::records_consumer::{
    ConsumerGroupTargetAssignmentMemberValue as TargetValue,
    ConsumerGroupTargetAssignmentMetadataValue as TargetMetadataValue,
};
use super::super::timers::Deadline;
use super::super::{Topic, Topics};
use super::records::{
    ShareGroupCurrentMemberAssignmentValue, ShareGroupMemberMetadataValue, ShareGroupMetadataValue,
    ShareGroupStatePartitionMetadataValue, ShareKey,
};
use super::{ShareGroupStatus, SharePositions, TopicPartitionsInfo};
use crate::groups::long_steps::are_many;
use crate::share_state::progress::GroupProgress;
use bytes::Bytes;
use coreline_formats::cold::Gather;
use coreline_formats::ids::{PartitionId, PartitionIndex, TopicId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A member of a share group.
#[derive(Clone, Debug, Default)]
pub(super) struct Member {
    /// Its topic names ascend and have no duplicates.
    pub(super) info: ShareGroupMemberMetadataValue,
    pub(super) epoch: i32,
    pub(super) previous_epoch: i32,
    pub(super) assigned: Assignment,
    pub(super) target: Assignment,
    /// The member is removed when this is due.
    pub(super) session: Deadline,
}

/// A share group. Invariant: no member's epoch is above `assignment_epoch`, which is not above the group's epoch.
#[derive(Clone, Debug)]
pub struct ShareGroup {
    pub(super) id: Arc<str>,
    pub(super) metadata: ShareGroupMetadataValue,
    pub(super) assignment_epoch: i32,
    pub(super) members: BTreeMap<Arc<str>, Member>,
    /// The topics in which the group may have state.
    topics: BTreeMap<TopicId, TopicPartitionsInfo>,
    /// The state of the share-partitions.
    pub(super) progress: GroupProgress,
    /// The epoch of the topics when the metadata hash was last compared.
    pub(super) topics_compared: Option<u64>,
}

impl ShareGroup {
    /// An empty group. As in Kafka, its epoch is 1.
    pub fn new(id: Arc<str>) -> Self {
        let metadata = ShareGroupMetadataValue { epoch: 1, metadata_hash: 0 };
        let (members, topics) = (BTreeMap::new(), BTreeMap::new());
        Self {
            id,
            metadata,
            assignment_epoch: 1,
            members,
            topics,
            progress: GroupProgress::default(),
            topics_compared: None,
        }
    }

    /// Number of members.
    pub(crate) fn members_len(&self) -> usize {
        self.members.len()
    }

    /// Number of share-partitions that have state.
    pub(in crate::groups) fn progress_len(&self) -> usize {
        self.progress.partitions().len()
    }

    /// True if it takes long to visit all members, with their subscriptions and partitions.
    pub(in crate::groups) fn is_large(&self) -> bool {
        let size = |member: &Member| 1 + member.info.subscribed_topic_names.len() + member.target.len();
        are_many([self.progress_len(), self.topics.len()].into_iter().chain(self.members.values().map(size)))
    }

    /// Kafka's name of the group's state.
    pub(crate) fn state_name(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }

    pub(super) fn status(&self, topics: &dyn Topics) -> ShareGroupStatus {
        let visible = |topic: &TopicPartitionsInfo| {
            let name = topics.renamed(topic.id).unwrap_or_else(|| topic.name.clone());
            (topics.id_of(&name) == Some(topic.id)).then(|| TopicPartitionsInfo { name, ..topic.clone() })
        };
        ShareGroupStatus {
            members: self.members.len(),
            epoch: self.metadata.epoch,
            topics: self.topics.values().filter_map(visible).collect(),
        }
    }

    pub(in crate::groups) fn positions(&self) -> SharePositions {
        let (topics, snapshots) = (self.topics.values().cloned().collect(), self.progress.snapshots().gather());
        SharePositions { group: Arc::clone(&self.id), topics, snapshots }
    }

    /// Applies a record while the partition is being loaded. The caller handles the tombstone of the group itself.
    pub fn replay(&mut self, key: &ShareKey, value: Option<&[u8]>) -> Result<(), ReplayError> {
        match (key, value) {
            (ShareKey::Metadata, Some(value)) => self.metadata = ShareGroupMetadataValue::decode(value)?,
            (ShareKey::MemberMetadata(id), Some(value)) => {
                let mut info = ShareGroupMemberMetadataValue::decode(value)?;
                info.subscribed_topic_names.sort_unstable();
                self.member_or_new(id).info = info;
            }
            (ShareKey::MemberMetadata(id), None) => {
                self.members.remove(id);
            }
            (ShareKey::TargetAssignmentMetadata, Some(value)) => {
                self.assignment_epoch = TargetMetadataValue::decode(value)?.assignment_epoch;
            }
            (ShareKey::TargetAssignmentMember(id), Some(value)) => {
                self.member_or_new(id).target = from_record(&TargetValue::decode(value)?.topic_partitions);
            }
            (ShareKey::CurrentMemberAssignment(id), Some(value)) => {
                let value = ShareGroupCurrentMemberAssignmentValue::decode(value)?;
                let member = self.member_or_new(id);
                (member.epoch, member.previous_epoch) = (value.member_epoch, value.previous_member_epoch);
                member.assigned = from_record(&value.assigned_partitions);
            }
            (ShareKey::StatePartitionMetadata, Some(value)) => {
                let topics = ShareGroupStatePartitionMetadataValue::decode(value)?.initialized_topics;
                self.topics = topics.into_iter().map(|topic| (topic.id, topic)).gather();
            }
            (ShareKey::Progress(partition), _) => {
                let failed = |source| ReplayError::Decode { record: key.parts().1, source };
                self.progress.replay(*partition, value).map_err(failed)?;
            }
            // These tombstones come in one batch with that of their member or their group.
            (_, None) => {}
        }
        Ok(())
    }

    pub(super) fn member_or_new(&mut self, id: &Arc<str>) -> &mut Member {
        self.members.entry(id.clone()).or_default()
    }

    /// Writes a record of the group; `None` is a tombstone.
    pub(super) fn write(&self, cx: &mut Context<'_>, key: ShareKey, value: Option<Bytes>) {
        let key = key.encode(&self.id);
        cx.effects.records.push(super::super::Record { key, value });
    }

    /// Returns the value of the group's own record, for an epoch after all that its other records know.
    pub(in crate::groups) fn metadata_of_next_epoch(&self) -> Bytes {
        let epoch = self.metadata.epoch.max(self.assignment_epoch).saturating_add(1);
        ShareGroupMetadataValue { epoch, metadata_hash: 0 }.encode()
    }

    /// Begins a new epoch.
    pub(super) fn put_next_epoch(&mut self, cx: &mut Context<'_>, metadata_hash: i64) {
        self.metadata = ShareGroupMetadataValue { epoch: self.metadata.epoch.saturating_add(1), metadata_hash };
        self.write(cx, ShareKey::Metadata, Some(self.metadata.encode()));
    }

    pub(super) fn put_target(&mut self, cx: &mut Context<'_>, id: &Arc<str>, target: Assignment) {
        let value = TargetValue { topic_partitions: to_record(&target) };
        self.write(cx, ShareKey::TargetAssignmentMember(id.clone()), Some(value.encode()));
        self.member_or_new(id).target = target;
    }

    /// Records that the target assignment of the group's epoch is complete.
    pub(super) fn put_assignment_epoch(&mut self, cx: &mut Context<'_>) {
        self.assignment_epoch = self.metadata.epoch;
        let value = TargetMetadataValue { assignment_epoch: self.assignment_epoch };
        self.write(cx, ShareKey::TargetAssignmentMetadata, Some(value.encode()));
    }

    /// Gives a member its target assignment. `known_epoch` is the one in its request.
    pub(super) fn put_current(&mut self, cx: &mut Context<'_>, id: &Arc<str>, known_epoch: i32) {
        let epoch = self.assignment_epoch;
        let member = self.member_or_new(id);
        (member.epoch, member.previous_epoch, member.assigned) = (epoch, known_epoch, member.target.clone());
        let value = ShareGroupCurrentMemberAssignmentValue {
            member_epoch: epoch,
            previous_member_epoch: known_epoch,
            assigned_partitions: to_record(&member.assigned),
        };
        self.write(cx, ShareKey::CurrentMemberAssignment(id.clone()), Some(value.encode()));
    }

    /// Changes the topics in which the group may have state, and forgets deleted ones. Returns false, and keeps
    /// the earlier ones, if the log does not take so many.
    pub(super) fn put_topics<'a>(
        &mut self,
        cx: &mut Context<'_>,
        add: impl IntoIterator<Item = &'a Topic>,
        remove: &[TopicId],
    ) -> bool {
        let mut topics = self.topics.clone();
        let exists = |id: TopicId, name: &str| cx.topics.id_of(name) == Some(id) || cx.topics.renamed(id).is_some();
        topics.retain(|id, topic| exists(*id, &topic.name) && !remove.contains(id));
        for Topic { id, name, partitions, .. } in add {
            // This comes first: after a crash, the earlier number of partitions must still tell which ones were added.
            self.begin_added_partitions(cx, *id, *partitions);
            topics.insert(*id, TopicPartitionsInfo { id: *id, name: name.clone(), partitions: *partitions });
        }
        if topics != self.topics {
            let value =
                ShareGroupStatePartitionMetadataValue { initialized_topics: topics.values().cloned().collect() };
            cx.effects.divide();
            let written = cx.effects.records.len();
            self.write(cx, ShareKey::StatePartitionMetadata, Some(value.encode()));
            if cx.remove_if_too_large(&self.id, written) {
                return false;
            }
            self.topics = topics;
        }
        true
    }

    /// Lets the partitions that a topic has got since the group last listed it begin at offset 0 (KAFKA-20742). All their
    /// records are newer than the group's start in the topic, so `share.auto.offset.reset` does not apply.
    pub(super) fn begin_added_partitions(&mut self, cx: &mut Context<'_>, topic: TopicId, partitions: i32) {
        for index in self.topics.get(&topic).map_or(partitions, |known| known.partitions)..partitions {
            let partition = PartitionId { topic, index: PartitionIndex(index) };
            if let Some(value) = self.progress.begin_at_zero(partition, cx.now.wall_ms) {
                cx.effects.divide();
                self.write(cx, ShareKey::Progress(partition), Some(value));
            }
        }
    }

    /// Deletes the state of the share-partitions of the topics that `select` chooses. Returns their number.
    pub(in crate::groups) fn remove_progress(
        &mut self,
        cx: &mut Context<'_>,
        select: impl Fn(TopicId) -> bool,
    ) -> usize {
        let removed = self.progress.remove_topics(select);
        self.progress_tombstones(cx, removed.iter().copied());
        removed.len()
    }

    fn progress_tombstones(&self, cx: &mut Context<'_>, partitions: impl Iterator<Item = PartitionId>) {
        for partition in partitions {
            cx.effects.divide();
            self.write(cx, ShareKey::Progress(partition), None);
        }
        cx.effects.divide();
    }

    pub(super) fn remove_member(&mut self, cx: &mut Context<'_>, id: &Arc<str>) {
        for key in [ShareKey::CurrentMemberAssignment, ShareKey::TargetAssignmentMember, ShareKey::MemberMetadata] {
            self.write(cx, key(id.clone()), None);
        }
        self.members.remove(id);
    }

    /// Writes the tombstones that delete the group, which has no members.
    pub fn tombstones(&self, cx: &mut Context<'_>) {
        assert!(self.members.is_empty(), "share group {} is deleted with members", self.id);
        self.progress_tombstones(cx, self.progress.partitions());
        for key in [ShareKey::TargetAssignmentMetadata, ShareKey::StatePartitionMetadata, ShareKey::Metadata] {
            self.write(cx, key, None);
        }
    }
}
