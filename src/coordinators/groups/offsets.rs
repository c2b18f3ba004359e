//! The committed offsets of a group, and OffsetCommit.

use super::classic::ClassicGroup;
use super::coordinator::warn_too_large;
use super::coordinator::{Context, Group, Groups, Slot};
use super::records::{OffsetCommitValue, offset_commit_key};
use super::renamed_topics::check_name;
use super::transactional_offsets::Pending;
use super::{Client, Effects, Record, Topics};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use kafka_protocol::messages as codec;
use kafka_protocol::messages::offset_commit_response;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Offsets of a group, by topic and partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupOffsets {
    pub(super) topics: BTreeMap<Arc<str>, BTreeMap<i32, OffsetCommitValue>>,
    /// Offsets of ongoing transactions.
    pub(super) pending: Pending,
    /// Offsets that a transaction has committed after another topic took the name, until they are stored under their topic's
    /// [present name](super::renamed_topics).
    pub(super) displaced: BTreeMap<(TopicId, i32), OffsetCommitValue>,
}

impl GroupOffsets {
    /// True if the group has neither committed nor pending offsets.
    pub(crate) fn is_empty(&self) -> bool {
        self.topics.is_empty() && self.pending.is_empty()
    }

    /// The committed offset of a partition.
    pub(crate) fn get(&self, topic: &str, partition: i32) -> Option<&OffsetCommitValue> {
        self.topics.get(topic)?.get(&partition)
    }

    /// Returns the committed offset of a partition; `None` if it belongs to another topic than the one with this id.
    pub(super) fn get_for(&self, topic: &str, id: TopicId, partition: i32) -> Option<&OffsetCommitValue> {
        self.get(topic, partition).filter(|value| belongs_to(value, id))
    }

    /// All committed offsets, ordered by topic and partition.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &BTreeMap<i32, OffsetCommitValue>)> {
        self.topics.iter()
    }

    /// Sets the committed offset of a partition. It supersedes all pending offsets of the partition.
    pub(crate) fn insert(&mut self, topic: &str, partition: i32, value: OffsetCommitValue) {
        self.pending.supersede((topic, value.topic_id), partition, u64::MAX);
        self.set_committed(topic, partition, value);
    }

    pub(super) fn set_committed(&mut self, topic: &str, partition: i32, value: OffsetCommitValue) {
        self.displaced.remove(&(value.topic_id, partition));
        match self.topics.get_mut(topic) {
            Some(partitions) => {
                partitions.insert(partition, value);
            }
            None => {
                self.topics.insert(Arc::from(topic), std::iter::once((partition, value)).gather());
            }
        }
    }

    /// Removes the committed and pending offsets of a partition. Its tombstone deletes both, because the tombstone is
    /// the last record in the log. Returns true if there were any.
    pub(crate) fn remove(&mut self, topic: &str, partition: i32) -> bool {
        let had_pending = self.pending.remove(topic, partition);
        let Some(partitions) = self.topics.get_mut(topic) else { return had_pending };
        let removed = partitions.remove(&partition).is_some();
        if partitions.is_empty() {
            self.topics.remove(topic);
        }
        removed || had_pending
    }

    fn committed(&self) -> impl Iterator<Item = (&Arc<str>, i32, &OffsetCommitValue)> {
        let topics = self.topics.iter();
        topics.flat_map(|(topic, all)| all.iter().map(move |(partition, value)| (topic, *partition, value)))
    }

    /// Removes expired offsets, like [`Self::remove_if`].
    ///
    /// A partition with a pending offset keeps its committed one: the tombstone would come after the pending offset in
    /// the log, and would delete it when the transaction is committed.
    pub(super) fn expire(
        &mut self,
        group: &str,
        effects: &mut Effects,
        budget: &mut usize,
        expired: impl Fn(&str, &OffsetCommitValue) -> bool,
    ) -> bool {
        let removed_partitions = self
            .committed()
            .filter(|(topic, partition, value)| expired(topic, value) && !self.pending.has(topic, *partition))
            .map(|(topic, partition, _)| (Arc::clone(topic), partition));
        let removed_partitions = removed_partitions.take(budget.saturating_add(1)).collect();
        self.write_tombstones(group, effects, budget, removed_partitions)
    }

    /// Removes the offsets of partitions for which `should_remove` is true for all committed and pending offsets.
    /// Writes one tombstone for each partition, at most `budget`. Returns true if none are left.
    pub(super) fn remove_if(
        &mut self,
        group: &str,
        effects: &mut Effects,
        budget: &mut usize,
        should_remove: impl Fn(&str, &OffsetCommitValue) -> bool,
    ) -> bool {
        // The tombstone deletes all offsets of the partition, so all must match.
        let all_match =
            |topic: &str, partition| self.pending.values(topic, partition).all(|value| should_remove(topic, value));
        let committed = self
            .committed()
            .filter(|(topic, partition, value)| should_remove(topic, value) && all_match(topic, *partition))
            .map(|(topic, partition, _)| (Arc::clone(topic), partition));
        let pending = self.pending.partitions().into_iter();
        let pending = pending.filter(|(topic, index)| self.get(topic, *index).is_none() && all_match(topic, *index));
        let removed_partitions = committed.chain(pending).take(budget.saturating_add(1)).collect();
        self.write_tombstones(group, effects, budget, removed_partitions)
    }

    fn write_tombstones(
        &mut self,
        group: &str,
        effects: &mut Effects,
        budget: &mut usize,
        mut removed_partitions: Vec<(Arc<str>, i32)>,
    ) -> bool {
        let complete = removed_partitions.len() <= *budget;
        removed_partitions.truncate(*budget);
        *budget -= removed_partitions.len();
        for (topic, partition) in removed_partitions {
            self.remove(&topic, partition);
            // Names may be long, and there may be many partitions. After a crash, the others are still there.
            effects.divide();
            effects.records.push(Record { key: offset_commit_key(group, &topic, partition), value: None });
        }
        complete
    }

    /// Removes all offsets of the group.
    pub(super) fn delete_all(&mut self, group: &str, cx: &mut Context<'_>) {
        let mut budget = usize::MAX;
        self.remove_if(group, cx.effects, &mut budget, |_, _| true);
    }
}

/// Returns true unless an offset belongs to another topic than the one with this id. Nil stands for an unknown id.
///
/// A topic may be deleted while the broker with the group's coordinator is down. Its offsets are still there then, and
/// must not be taken for those of a newer topic with its name.
pub(super) fn belongs_to(value: &OffsetCommitValue, id: TopicId) -> bool {
    value.topic_id.0.is_nil() || id.0.is_nil() || value.topic_id == id
}

/// Handles OffsetCommit. Either the whole request fails with one code, or each partition has its own result, which
/// depends on the length of its metadata. As in Kafka, all records go into one batch, or none is written. The request's
/// handler has checked that the topics exist.
pub(super) fn commit(
    cx: &mut Context<'_>,
    groups: &mut Groups,
    client: &Client,
    request: &codec::OffsetCommitRequest,
) -> codec::OffsetCommitResponse {
    let refused = |code: ErrorCode| {
        let topics = request.topics.iter().map(|topic| {
            commit_response(topic, topic.partitions.iter().map(|partition| (partition.partition_index, code)))
        });
        codec::OffsetCommitResponse::default().with_topics(topics.collect())
    };
    if let Err(code) = validate_commit(cx.topics, groups, client, request) {
        return refused(code);
    }
    let topics = request.topics.iter().map(|topic| (&**topic.name, topic.partitions.len()));
    if let Err(code) = check_keys_fit(cx, &request.group_id, topics) {
        return refused(code);
    }
    let (mut response, mut values) = (codec::OffsetCommitResponse::default(), Vec::new());
    response.topics.reserve(request.topics.len());
    let (is_restore, group) = (is_restore(cx.topics, request), groups.get(request.group_id.as_str()));
    for topic in &request.topics {
        let each = match group.map(|slot| &slot.group) {
            Some(Group::Classic(group)) if !is_restore && group.has_outdated_positions(&topic.name) => {
                let indexes = topic.partitions.iter().map(|partition| partition.partition_index);
                commit_response(topic, indexes.map(|index| (index, ErrorCode::RebalanceInProgress)))
            }
            _ => commit_topic(cx, request, topic, &mut values),
        };
        response.topics.push(each);
    }
    if cx.remove_if_too_large(&request.group_id, 0) {
        return refused(ErrorCode::UnknownServerError);
    }
    let slot = slot_for_commit(cx, groups, &request.group_id);
    if let Group::Classic(group) = &mut slot.group {
        group.restart_session_on_commit(cx, &request.member_id);
        request.topics.iter().filter(|_| is_restore).for_each(|topic| group.note_restored(cx, &topic.name));
    }
    for (topic, partition, value) in values {
        slot.offsets.insert(topic, partition, value);
    }
    response
}

/// Returns true for a commit with which a restore sets positions.
fn is_restore(topics: &dyn Topics, request: &codec::OffsetCommitRequest) -> bool {
    request.generation_id_or_member_epoch < 0
        && request.member_id.is_empty()
        && !request.topics.is_empty()
        && request.topics.iter().all(|topic| topics.awaits_positions(TopicId(topic.topic_id)))
}

fn validate_commit(
    topics: &dyn Topics,
    groups: &Groups,
    client: &Client,
    request: &codec::OffsetCommitRequest,
) -> Result<(), ErrorCode> {
    let (member, instance) = (&request.member_id, request.group_instance_id.as_deref());
    let epoch = request.generation_id_or_member_epoch;
    match groups.get(request.group_id.as_str()).map(|slot| &slot.group) {
        Some(Group::Classic(_) | Group::Consumer(_) | Group::Streams(_)) if is_restore(topics, request) => Ok(()),
        Some(Group::Classic(group)) => group.validate_offset_commit(member, instance, epoch, false),
        Some(Group::Consumer(group)) => group.validate_offset_commit(member, epoch, client.api_version),
        Some(Group::Streams(group)) => {
            let topics = request.topics.iter();
            let partitions =
                topics.flat_map(|topic| topic.partitions.iter().map(|p| (&**topic.name, p.partition_index)));
            group.validate_offset_commit(member, epoch, client.api_version, partitions)
        }
        Some(Group::Share(_)) => Err(ErrorCode::GroupIdNotFound),
        // A consumer without group management: its first commit creates the group.
        None if epoch < 0 => Ok(()),
        None if client.api_version >= 9 => Err(ErrorCode::GroupIdNotFound),
        None => Err(ErrorCode::IllegalGeneration),
    }
}

/// Refuses a commit whose keys alone exceed a batch, before they are made: each repeats the group id, so a request of some megabytes
/// could take gigabytes. `topics` are the names, each with its number of partitions.
pub(super) fn check_keys_fit<'a>(
    cx: &Context<'_>,
    group: &str,
    topics: impl Iterator<Item = (&'a str, usize)>,
) -> Result<(), ErrorCode> {
    let bytes: usize = topics.map(|(name, partitions)| (group.len() + name.len()) * partitions).sum();
    if bytes > cx.effects.batch_bytes_max() {
        warn_too_large(group);
        return Err(ErrorCode::UnknownServerError);
    }
    Ok(())
}

pub(super) fn slot_for_commit<'a>(cx: &Context<'_>, groups: &'a mut Groups, id: &str) -> &'a mut Slot {
    // Two lookups, because the borrow of a first `get_mut` would last until the end of the function.
    if !groups.contains_key(id) {
        let id: Arc<str> = Arc::from(id);
        let group = Group::Classic(ClassicGroup::new(id.clone(), cx.now.wall_ms));
        groups.insert(id, Slot { group, offsets: GroupOffsets::default() });
    }
    groups.get_mut(id).expect("the group exists or was just created")
}

fn commit_response(
    topic: &codec::offset_commit_request::OffsetCommitRequestTopic,
    codes: impl Iterator<Item = (i32, ErrorCode)>,
) -> offset_commit_response::OffsetCommitResponseTopic {
    let partitions = codes.map(|(partition, code)| {
        offset_commit_response::OffsetCommitResponsePartition::default()
            .with_partition_index(partition)
            .with_error_code(code as i16)
    });
    offset_commit_response::OffsetCommitResponseTopic::default()
        .with_name(topic.name.clone())
        .with_topic_id(topic.topic_id)
        .with_partitions(partitions.collect())
}

/// Writes the records of a topic's partitions, and adds their values to `values`.
fn commit_topic<'a>(
    cx: &mut Context<'_>,
    request: &codec::OffsetCommitRequest,
    topic: &'a codec::offset_commit_request::OffsetCommitRequestTopic,
    values: &mut Vec<(&'a str, i32, OffsetCommitValue)>,
) -> offset_commit_response::OffsetCommitResponseTopic {
    let topic_id = match topic.topic_id {
        id if id.is_nil() => cx.topics.id_of(&topic.name).unwrap_or_default(),
        id => TopicId(id),
    };
    // Versions 2 to 4 allow clients to set a retention time.
    let expire_timestamp_ms =
        if request.retention_time_ms < 0 { -1 } else { cx.now.wall_ms.saturating_add(request.retention_time_ms) };
    let named = check_name(cx.topics, &topic.name, topic_id);
    let codes = topic.partitions.iter().map(|partition| {
        let committed = (partition.committed_offset, partition.committed_leader_epoch);
        let metadata = partition.committed_metadata.as_deref();
        let value = match named.and_then(|()| commit_value(cx, topic_id, committed, metadata, expire_timestamp_ms)) {
            Ok(value) => value,
            Err(code) => return (partition.partition_index, code),
        };
        let key = offset_commit_key(&request.group_id, &topic.name, partition.partition_index);
        cx.effects.records.push(Record { key, value: Some(value.encode()) });
        values.push((&**topic.name, partition.partition_index, value));
        (partition.partition_index, ErrorCode::None)
    });
    commit_response(topic, codes)
}

/// The value of the record for a commit.
pub(super) fn commit_value(
    cx: &Context<'_>,
    topic_id: TopicId,
    (offset, leader_epoch): (i64, i32),
    metadata: Option<&str>,
    expire_timestamp_ms: i64,
) -> Result<OffsetCommitValue, ErrorCode> {
    let metadata = metadata.unwrap_or_default();
    let max = usize::try_from(cx.config.offset_metadata_max_bytes).unwrap_or(0);
    // Kafka counts UTF-16 code units. There are never more of them than bytes.
    if metadata.len() > max && metadata.encode_utf16().count() > max {
        return Err(ErrorCode::OffsetMetadataTooLarge);
    }
    Ok(OffsetCommitValue {
        offset,
        leader_epoch: leader_epoch.max(-1),
        // Most clients send no metadata; they share one empty string.
        metadata: if metadata.is_empty() { Arc::default() } else { Arc::from(metadata) },
        commit_timestamp_ms: cx.now.wall_ms,
        expire_timestamp_ms,
        topic_id,
        is_copy: false,
    })
}
