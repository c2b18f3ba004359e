//! The state of a consumer group, and the records that change it.

use super::super::assignor::Assignment;
use super::super::coordinator::Context;
use super::super::long_steps::are_many;
use super::super::records::{Key, ReplayError};
use super::super::records_consumer::{
    ConsumerGroupCurrentMemberAssignmentValue, ConsumerGroupMemberMetadataValue, ConsumerGroupMetadataValue,
    ConsumerGroupRegularExpressionValue, ConsumerGroupTargetAssignmentMemberValue,
    ConsumerGroupTargetAssignmentMetadataValue,
};
use super::member::{CurrentAssignment, Member, MemberInfo, from_record, to_record};
use super::regex_subscriptions::Resolution;
use coreline_formats::ids::TopicId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Number of different lists of topics that are checked for one that a member can share.
const SHARED_TOPICS_SEARCH_MAX: usize = 8;

/// A consumer group.
///
/// Invariants: `assignment_epoch ≤ epoch`; no member's epoch is above `assignment_epoch`; `owners` has exactly the
/// partitions that members are assigned or have to revoke, each with one member; `static_members` has exactly the
/// members' instance ids.
#[derive(Clone, Debug)]
pub struct ConsumerGroup {
    pub(super) id: Arc<str>,
    pub(super) epoch: i32,
    /// Wall-clock time at which the current epoch began. That of a group without members began when the last one left.
    epoch_since_ms: i64,
    /// Hash of the subscribed topics' metadata at the current epoch.
    pub(super) metadata_hash: i64,
    /// True if the log has a record of type 4, from a broker before 4.1. Its tombstone is written at the next
    /// opportunity.
    pub(super) has_partition_metadata: bool,
    pub(super) assignment_epoch: i32,
    pub(super) members: BTreeMap<Arc<str>, Member>,
    /// Member ids by instance id.
    pub(super) static_members: BTreeMap<Arc<str>, Arc<str>>,
    /// The topics that match each regular expression, as of the last refresh.
    pub(super) regexes: BTreeMap<Arc<str>, Arc<[Arc<str>]>>,
    /// The owner of each partition. A member owns a partition until it has revoked it.
    owners: BTreeMap<(TopicId, i32), Arc<str>>,
    is_deleted: bool,
    /// The epoch in which the group was too large for a classic group. The next attempt is in another one: every timer of
    /// a member would cause one.
    pub(super) too_large_at: Option<i32>,
    /// The epoch of the topics when the metadata hash was last compared.
    pub(super) topics_compared: Option<u64>,
    /// The searches for the topics of regular expressions.
    pub(super) resolution: Resolution,
}

impl ConsumerGroup {
    /// An empty group with epoch 0.
    pub fn new(id: Arc<str>) -> Self {
        Self {
            id,
            epoch: 0,
            epoch_since_ms: 0,
            metadata_hash: 0,
            has_partition_metadata: false,
            assignment_epoch: 0,
            members: BTreeMap::new(),
            static_members: BTreeMap::new(),
            regexes: BTreeMap::new(),
            owners: BTreeMap::new(),
            is_deleted: false,
            too_large_at: None,
            topics_compared: None,
            resolution: Resolution::default(),
        }
    }

    /// Id of the group.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Number of members.
    pub(crate) fn members_len(&self) -> usize {
        self.members.len()
    }

    /// True if the group has no members.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// True if it takes long to visit all members, with their subscriptions and partitions.
    pub(in crate::groups) fn is_large(&self) -> bool {
        let members = self.members.values().map(|member| 1 + member.info.topics.len());
        are_many(std::iter::once(self.owners.len()).chain(members))
    }

    /// The time before which the retention of no offset starts, in wall-clock milliseconds.
    pub(crate) fn retention_start(&self) -> i64 {
        if self.is_empty() { self.epoch_since_ms } else { 0 }
    }

    /// True if a tombstone has deleted the group.
    pub fn is_deleted(&self) -> bool {
        self.is_deleted
    }

    /// Applies a record of types 3 to 8 or 16, which was written at this time, while the partition is being loaded.
    pub fn replay(&mut self, key: &Key, value: Option<&[u8]>, written_ms: i64) -> Result<(), ReplayError> {
        match key {
            Key::ConsumerGroupMetadata { .. } => match value.map(ConsumerGroupMetadataValue::decode).transpose()? {
                Some(value) => self.apply_group(value, written_ms),
                None => self.is_deleted = true,
            },
            Key::ConsumerGroupPartitionMetadata { .. } => self.has_partition_metadata = value.is_some(),
            Key::ConsumerGroupMemberMetadata { member, .. } => {
                match value.map(ConsumerGroupMemberMetadataValue::decode).transpose()? {
                    Some(value) => self.apply_member(member, MemberInfo::from_record(value)),
                    None => self.apply_removal(member),
                }
            }
            Key::ConsumerGroupTargetAssignmentMetadata { .. } => {
                let value = value.map(ConsumerGroupTargetAssignmentMetadataValue::decode).transpose()?;
                self.assignment_epoch = value.map_or(0, |v| v.assignment_epoch);
            }
            Key::ConsumerGroupTargetAssignmentMember { member, .. } => {
                match value.map(ConsumerGroupTargetAssignmentMemberValue::decode).transpose()? {
                    Some(value) => self.apply_target(member, from_record(&value.topic_partitions)),
                    None if self.members.contains_key(member) => self.apply_target(member, Assignment::EMPTY),
                    None => {}
                }
            }
            Key::ConsumerGroupCurrentMemberAssignment { member, .. } => {
                match value.map(ConsumerGroupCurrentMemberAssignmentValue::decode).transpose()? {
                    Some(value) => self.apply_current(member, CurrentAssignment::from_record(&value)),
                    None if self.members.contains_key(member) => {
                        self.apply_current(member, CurrentAssignment::default())
                    }
                    None => {}
                }
            }
            Key::ConsumerGroupRegularExpression { regex, .. } => {
                match value.map(ConsumerGroupRegularExpressionValue::decode).transpose()? {
                    Some(value) => self.apply_regex(regex, value.topics),
                    None => {
                        self.regexes.remove(regex);
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn apply_group(&mut self, value: ConsumerGroupMetadataValue, now_ms: i64) {
        (self.epoch, self.epoch_since_ms) = (value.epoch, now_ms);
        self.metadata_hash = value.metadata_hash;
    }

    fn apply_member(&mut self, id: &Arc<str>, mut info: MemberInfo) {
        let mut seen = BTreeSet::new();
        let lists = self.members.values().map(|m| &m.info.topics).filter(|topics| seen.insert(topics.as_ptr()));
        if let Some(shared) = lists.take(SHARED_TOPICS_SEARCH_MAX).find(|topics| **topics == info.topics) {
            info.topics = shared.clone();
        }
        let member = self.members.entry(id.clone()).or_default();
        let before = std::mem::replace(&mut member.info, info);
        if before.classic.is_some() != member.info.classic.is_some() {
            // The two protocols use the rebalance timeout for different things.
            member.rebalance.clear();
        }
        self.remove_instance(id, before.instance.as_ref());
        if let Some(instance) = &self.members[id].info.instance {
            self.static_members.insert(instance.clone(), id.clone());
        }
    }

    fn remove_instance(&mut self, id: &Arc<str>, instance: Option<&Arc<str>>) {
        if let Some(instance) = instance
            && self.static_members.get(instance) == Some(id)
        {
            self.static_members.remove(instance);
        }
    }

    fn apply_removal(&mut self, id: &Arc<str>) {
        if self.members.contains_key(id) {
            self.apply_current(id, CurrentAssignment::default());
        }
        if let Some(member) = self.members.remove(id) {
            self.remove_instance(id, member.info.instance.as_ref());
        }
    }

    fn apply_target(&mut self, id: &Arc<str>, target: Assignment) {
        self.members.entry(id.clone()).or_default().target = target;
    }

    fn apply_current(&mut self, id: &Arc<str>, current: CurrentAssignment) {
        let member = self.members.entry(id.clone()).or_default();
        for partition in member.current.assigned.pairs().chain(member.current.revoking.pairs()) {
            // Compaction may have kept only the record of a later owner.
            if self.owners.get(&partition) == Some(id) {
                self.owners.remove(&partition);
            }
        }
        for partition in current.assigned.pairs().chain(current.revoking.pairs()) {
            self.owners.insert(partition, id.clone());
        }
        member.current = current;
    }

    fn apply_regex(&mut self, regex: &Arc<str>, mut topics: Vec<Arc<str>>) {
        topics.sort_unstable();
        topics.dedup();
        self.regexes.insert(regex.clone(), Arc::from(topics));
    }
}

/// Changes of the group: each writes a record and applies it.
impl ConsumerGroup {
    pub(super) fn put_group(&mut self, cx: &mut Context<'_>, epoch: i32, metadata_hash: i64) {
        assert!(epoch > self.epoch, "group {}: epoch {epoch} after {}", self.id, self.epoch);
        let value = ConsumerGroupMetadataValue { epoch, metadata_hash };
        cx.effects.records.push(Key::ConsumerGroupMetadata { group: self.id.clone() }.with(value.encode()));
        self.apply_group(value, cx.now.wall_ms);
    }

    pub(super) fn put_member(&mut self, cx: &mut Context<'_>, id: &Arc<str>, info: MemberInfo) {
        let key = Key::ConsumerGroupMemberMetadata { group: self.id.clone(), member: id.clone() };
        cx.effects.records.push(key.with(info.to_record().encode()));
        self.apply_member(id, info);
    }

    pub(super) fn put_target(&mut self, cx: &mut Context<'_>, id: &Arc<str>, target: Assignment) {
        let key = Key::ConsumerGroupTargetAssignmentMember { group: self.id.clone(), member: id.clone() };
        let value = ConsumerGroupTargetAssignmentMemberValue { topic_partitions: to_record(&target) };
        cx.effects.records.push(key.with(value.encode()));
        self.apply_target(id, target);
    }

    pub(super) fn put_assignment_epoch(&mut self, cx: &mut Context<'_>, assignment_epoch: i32) {
        assert!(assignment_epoch <= self.epoch, "group {}: a target for epoch {assignment_epoch}", self.id);
        let value = ConsumerGroupTargetAssignmentMetadataValue { assignment_epoch };
        let key = Key::ConsumerGroupTargetAssignmentMetadata { group: self.id.clone() };
        cx.effects.records.push(key.with(value.encode()));
        self.assignment_epoch = assignment_epoch;
    }

    pub(super) fn put_current(&mut self, cx: &mut Context<'_>, id: &Arc<str>, current: CurrentAssignment) {
        for (topic, partition) in current.assigned.pairs().chain(current.revoking.pairs()) {
            assert!(self.is_free_for(id, topic, partition), "group {}: {topic}-{partition} twice", self.id);
        }
        let key = Key::ConsumerGroupCurrentMemberAssignment { group: self.id.clone(), member: id.clone() };
        cx.effects.records.push(key.with(current.to_record().encode()));
        self.apply_current(id, current);
    }

    /// Returns false, and changes nothing, if the log does not take so many topics.
    pub(super) fn put_regex(&mut self, cx: &mut Context<'_>, regex: &Arc<str>, topics: Vec<Arc<str>>) -> bool {
        let written = cx.effects.records.len();
        let key = Key::ConsumerGroupRegularExpression { group: self.id.clone(), regex: regex.clone() };
        let version = i64::try_from(cx.topics.epoch()).unwrap_or(i64::MAX);
        let value = ConsumerGroupRegularExpressionValue { topics, version, timestamp_ms: cx.now.wall_ms };
        cx.effects.records.push(key.with(value.encode()));
        let fits = !cx.remove_if_too_large(&self.id, written);
        if fits {
            self.apply_regex(regex, value.topics);
        }
        fits
    }

    pub(super) fn remove_regex(&mut self, cx: &mut Context<'_>, regex: &Arc<str>) {
        let key = Key::ConsumerGroupRegularExpression { group: self.id.clone(), regex: regex.clone() };
        cx.effects.records.push(key.tombstone());
        self.regexes.remove(regex);
        self.resolution.cancel(regex);
    }

    pub(super) fn remove_partition_metadata(&mut self, cx: &mut Context<'_>) {
        if std::mem::take(&mut self.has_partition_metadata) {
            cx.effects.records.push(Key::ConsumerGroupPartitionMetadata { group: self.id.clone() }.tombstone());
        }
    }

    /// Removes a member and its partitions.
    pub(super) fn remove_member(&mut self, cx: &mut Context<'_>, id: &Arc<str>) {
        let (group, member) = (self.id.clone(), id.clone());
        for key in [
            Key::ConsumerGroupCurrentMemberAssignment { group: group.clone(), member: member.clone() },
            Key::ConsumerGroupTargetAssignmentMember { group: group.clone(), member: member.clone() },
            Key::ConsumerGroupMemberMetadata { group, member },
        ] {
            cx.effects.records.push(key.tombstone());
        }
        self.apply_removal(id);
    }

    /// Writes the tombstones that delete the group and its members.
    pub fn tombstones(&self, cx: &mut Context<'_>) {
        let group = || self.id.clone();
        let members = || self.members.keys().cloned();
        let records = &mut cx.effects.records;
        records.extend(
            members().map(|member| Key::ConsumerGroupCurrentMemberAssignment { group: group(), member }.tombstone()),
        );
        records.extend(
            members().map(|member| Key::ConsumerGroupTargetAssignmentMember { group: group(), member }.tombstone()),
        );
        records.push(Key::ConsumerGroupTargetAssignmentMetadata { group: group() }.tombstone());
        records.extend(members().map(|member| Key::ConsumerGroupMemberMetadata { group: group(), member }.tombstone()));
        let regexes = self.regexes.keys().cloned();
        records.extend(regexes.map(|regex| Key::ConsumerGroupRegularExpression { group: group(), regex }.tombstone()));
        if self.has_partition_metadata {
            records.push(Key::ConsumerGroupPartitionMetadata { group: group() }.tombstone());
        }
        records.push(Key::ConsumerGroupMetadata { group: group() }.tombstone());
    }

    /// True if no other member owns the partition.
    pub(super) fn is_free_for(&self, member: &Arc<str>, topic: TopicId, partition: i32) -> bool {
        self.owners.get(&(topic, partition)).is_none_or(|owner| owner == member)
    }
}

#[cfg(test)]
impl ConsumerGroup {
    /// Everything that is stored in records, for comparisons.
    pub(super) fn recorded_state(&self) -> String {
        let members: Vec<_> = self.members.iter().map(|(id, m)| (id, &m.info, &m.current, &m.target)).collect();
        format!(
            "{:?}",
            (
                self.epoch,
                self.metadata_hash,
                self.assignment_epoch,
                members,
                &self.static_members,
                &self.regexes,
                &self.owners
            )
        )
    }

    pub(super) fn assert_invariants(&self) {
        assert!(self.assignment_epoch <= self.epoch);
        let mut owned = BTreeMap::new();
        for (id, member) in &self.members {
            let current = &member.current;
            assert!(current.epoch <= self.assignment_epoch, "{id} is ahead of the target");
            assert!(!current.assigned.intersects(&current.revoking));
            for partition in current.assigned.pairs().chain(current.revoking.pairs()) {
                assert!(owned.insert(partition, id.clone()).is_none(), "{partition:?} twice");
            }
            if let Some(instance) = &member.info.instance {
                assert_eq!(self.static_members.get(instance), Some(id));
            }
        }
        assert_eq!(owned, self.owners);
        assert_eq!(self.static_members.len(), self.members.values().filter(|m| m.info.instance.is_some()).count());
        for regex in self.members.values().filter_map(|m| m.info.regex()) {
            assert!(self.regexes.contains_key(regex), "{regex} is not resolved");
        }
        for regex in self.regexes.keys() {
            assert!(self.members.values().any(|m| m.info.regex() == Some(regex)), "{regex} has no subscriber");
        }
    }
}
