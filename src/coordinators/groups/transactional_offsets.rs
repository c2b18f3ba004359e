//! Offsets that are committed in transactions (TxnOffsetCommit, KIP-98, KIP-447). They are pending until the
//! transaction's marker is in the partition; then they become visible or are dropped.
//!
//! Of several commits for one partition, the last one in the log wins, if its transaction is committed. A pending
//! offset that a later commit has superseded no longer matters when its transaction ends. It stays pending
//! nevertheless: until then, the partition's offset is not stable. Tombstones count, too: an offset that is deleted
//! while it is pending (by DeleteGroups, by OffsetDelete, with its topic) does not come back when the transaction is
//! committed.

use super::coordinator::{Context, Coordinator, Group, Groups, slot_or_new};
use super::offsets::{GroupOffsets, belongs_to, check_keys_fit, commit_value, slot_for_commit};
use super::records::{Key, OffsetCommitValue, ReplayError, offset_commit_key};
use super::renamed_topics::check_name;
use super::{Record, Token};
use crate::coordinator::InTransaction;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{ProducerEpoch, ProducerId, TopicId};
use coreline_formats::log::transaction_verification::VerificationGuard;
use kafka_protocol::messages as codec;
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Pending offsets of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Pending {
    /// By producer, topic and partition. Invariant: every producer has at least one offset.
    producers: BTreeMap<ProducerId, BTreeMap<(Arc<str>, i32), PendingOffset>>,
    /// Number of the newest pending offset.
    last: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct PendingOffset {
    number: u64,
    /// Epoch of the producer; -1 for offsets from the log, which are older than any marker that follows.
    epoch: ProducerEpoch,
    /// `None` if a later commit has superseded it.
    value: Option<OffsetCommitValue>,
    /// True if a later commit was for another topic with the same name. Neither replaces the other.
    is_displaced: bool,
}

impl Pending {
    pub(super) fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    /// True if the partition has a pending offset.
    pub(super) fn has(&self, topic: &str, partition: i32) -> bool {
        self.producers.values().any(|all| all.keys().any(|(name, index)| **name == *topic && *index == partition))
    }

    /// All partitions with pending offsets.
    pub(super) fn partitions(&self) -> BTreeSet<(Arc<str>, i32)> {
        self.producers.values().flat_map(|all| all.keys().cloned()).gather()
    }

    /// The pending offsets of a partition that a commit would make visible.
    pub(super) fn values(&self, topic: &str, partition: i32) -> impl Iterator<Item = &OffsetCommitValue> {
        let all = self.producers.values().flatten();
        all.filter(move |((name, index), _)| **name == *topic && *index == partition)
            .filter_map(|(_, pending)| pending.value.as_ref())
    }

    /// Removes all pending offsets of a partition. Returns true if there were any.
    pub(super) fn remove(&mut self, topic: &str, partition: i32) -> bool {
        let mut found = false;
        self.producers.retain(|_, all| {
            let before = all.len();
            all.retain(|(name, index), _| **name != *topic || *index != partition);
            found |= all.len() < before;
            !all.is_empty()
        });
        found
    }

    /// Marks the pending offsets of a partition as superseded, if their number is below `before`. Those of another topic than
    /// the one with this `id` are only displaced.
    pub(super) fn supersede(&mut self, (topic, id): (&str, TopicId), partition: i32, before: u64) {
        for all in self.producers.values_mut() {
            let of_partition = all.iter_mut().filter(|((name, index), _)| **name == *topic && *index == partition);
            for (_, pending) in of_partition.filter(|(_, pending)| pending.number < before) {
                pending.value.take_if(|value| belongs_to(value, id));
                pending.is_displaced = pending.value.is_some();
            }
        }
    }
}

impl GroupOffsets {
    fn add_pending(
        &mut self,
        (producer, epoch): (ProducerId, ProducerEpoch),
        topic: Arc<str>,
        partition: i32,
        value: OffsetCommitValue,
    ) {
        self.pending.last += 1;
        let pending = PendingOffset { number: self.pending.last, epoch, value: Some(value), is_displaced: false };
        self.pending.producers.entry(producer).or_default().insert((topic, partition), pending);
    }

    /// Ends a transaction of a producer. Returns true if a later transaction of the producer has pending offsets in
    /// this group.
    fn end_transaction(&mut self, producer: ProducerId, ended: Ended) -> bool {
        let Some(all) = self.pending.producers.get_mut(&producer) else { return false };
        let all: Vec<_> = all.extract_if(.., |_, pending| i32::from(pending.epoch.0) < ended.before).collect();
        for ((topic, partition), pending) in all {
            if let Some(value) = pending.value.filter(|_| ended.commit) {
                if pending.is_displaced {
                    self.displaced.insert((value.topic_id, partition), value);
                } else {
                    self.pending.supersede((&topic, value.topic_id), partition, pending.number);
                    self.set_committed(&topic, partition, value);
                }
            }
        }
        let has_later = self.pending.producers.get(&producer).is_some_and(|all| !all.is_empty());
        if !has_later {
            self.pending.producers.remove(&producer);
        }
        has_later
    }
}

/// The end of a producer's transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ended {
    /// Ends transactions with epochs below this. A marker may be reported twice. The second report must not end the
    /// producer's next transaction, whose offsets may already be pending.
    before: i32,
    /// True for a commit, false for an abort.
    commit: bool,
}

impl Ended {
    /// Describes the end by a marker that is reported when it is committed. `v2`: the marker has the epoch of the
    /// producer's next transaction.
    pub fn by_marker(epoch: ProducerEpoch, v2: bool, commit: bool) -> Self {
        Self { before: i32::from(epoch.0) + i32::from(!v2), commit }
    }

    /// Describes the end by a marker that is read in log order: it ends all transactions before it.
    pub const fn in_order(commit: bool) -> Self {
        Self { before: i32::MAX, commit }
    }
}

/// The groups in which each producer has pending offsets.
pub(super) type OpenTransactions = BTreeMap<ProducerId, BTreeSet<Arc<str>>>;

impl Coordinator {
    /// Like [`Coordinator::replay`], for a record of a transaction whose marker was not read yet.
    ///
    /// # Errors
    /// The record cannot be decoded.
    pub fn replay_in_transaction(
        &mut self,
        producer: ProducerId,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), ReplayError> {
        let replayed = self.add_replayed(producer, key, value);
        self.unreadable.note_pending(producer, key, super::failed_groups::fault_of(key, &replayed));
        replayed
    }

    fn add_replayed(&mut self, producer: ProducerId, key: &[u8], value: Option<&[u8]>) -> Result<(), ReplayError> {
        // Transactions write only committed offsets.
        let Some(Key::OffsetCommit { group, topic, partition }) = Key::decode(key)? else { return Ok(()) };
        let Some(value) = value.map(OffsetCommitValue::decode).transpose()? else { return Ok(()) };
        slot_or_new(&mut self.groups, &group, 0).offsets.add_pending(
            (producer, ProducerEpoch(-1)),
            topic,
            partition,
            value,
        );
        self.open.entry(producer).or_default().insert(group);
        Ok(())
    }

    /// Ends a transaction whose marker is in the log.
    pub fn end_transaction(&mut self, producer: ProducerId, ended: Ended) {
        self.unreadable.end_transaction(producer, ended.commit);
        let mut groups = self.open.remove(&producer).unwrap_or_default();
        groups.retain(|group| {
            let slot = self.groups.get_mut(group).or_else(|| self.failed.get_mut(group));
            slot.is_some_and(|slot| slot.offsets.end_transaction(producer, ended))
        });
        if !groups.is_empty() {
            self.open.insert(producer, groups);
        }
    }
}

/// Handles TxnOffsetCommit. Either the whole request fails with one code, or each partition has its own result, which
/// depends on the length of its metadata. The request's handler has checked that the topics exist and that the
/// transaction is ongoing.
pub(super) fn commit(
    cx: &mut Context<'_>,
    (groups, open): (&mut Groups, &mut OpenTransactions),
    token: Token,
    request: &codec::TxnOffsetCommitRequest,
    topic_ids: &[TopicId],
    guard: Option<VerificationGuard>,
) {
    assert_eq!(request.topics.len(), topic_ids.len(), "each topic has an id");
    assert!(cx.effects.records.is_empty(), "a step writes either transactional or other records");
    let topics = request.topics.iter().map(|topic| (&**topic.name, topic.partitions.len()));
    let refused = validate(groups, request).and_then(|()| check_keys_fit(cx, &request.group_id, topics)).err();
    let (mut response, mut values) = (codec::TxnOffsetCommitResponse::default(), Vec::new());
    for (topic, &topic_id) in request.topics.iter().zip(topic_ids) {
        let name: Arc<str> = Arc::from(&**topic.name);
        let refused = refused.or(check_name(cx.topics, &name, topic_id).err());
        let partitions = topic.partitions.iter().map(|partition| {
            let index = partition.partition_index;
            let committed = (partition.committed_offset, partition.committed_leader_epoch);
            let value = match refused {
                Some(code) => Err(code),
                None => commit_value(cx, topic_id, committed, partition.committed_metadata.as_deref(), -1),
            };
            let code = match value {
                Err(code) => code,
                Ok(value) => {
                    let key = offset_commit_key(&request.group_id, &name, index);
                    cx.effects.records.push(Record { key, value: Some(value.encode()) });
                    values.push((Arc::clone(&name), index, value));
                    ErrorCode::None
                }
            };
            TxnOffsetCommitResponsePartition::default().with_partition_index(index).with_error_code(code.code())
        });
        let partitions = partitions.collect();
        response
            .topics
            .push(TxnOffsetCommitResponseTopic::default().with_name(topic.name.clone()).with_partitions(partitions));
    }
    if cx.remove_if_too_large(&request.group_id, 0) {
        values.clear();
        let all = response.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        all.for_each(|partition| partition.error_code = ErrorCode::UnknownServerError.code());
    }
    if !values.is_empty() {
        let (producer_id, producer_epoch) = (ProducerId(request.producer_id.0), ProducerEpoch(request.producer_epoch));
        cx.effects.transaction = Some(InTransaction { producer_id, producer_epoch, guard });
        let slot = slot_for_commit(cx, groups, &request.group_id);
        for (topic, partition, value) in values {
            slot.offsets.add_pending((producer_id, producer_epoch), topic, partition, value);
        }
        open.entry(producer_id).or_default().insert(Arc::from(&**request.group_id));
    }
    cx.answer(token, super::Response::TxnOffsetCommit(response));
}

fn validate(groups: &Groups, request: &codec::TxnOffsetCommitRequest) -> Result<(), ErrorCode> {
    let (member, instance) = (&request.member_id, request.group_instance_id.as_deref());
    let generation = request.generation_id_or_member_epoch;
    match groups.get(request.group_id.as_str()).map(|slot| &slot.group) {
        Some(Group::Classic(group)) => group.validate_offset_commit(member, instance, generation, true),
        Some(Group::Share(_)) => Err(ErrorCode::GroupIdNotFound),
        // Clients before KIP-447 do not send their membership.
        Some(Group::Consumer(_) | Group::Streams(_)) if generation < 0 && member.is_empty() && instance.is_none() => {
            Ok(())
        }
        Some(Group::Consumer(group)) => group.validate_offset_commit(member, generation, i16::MAX),
        Some(Group::Streams(group)) => {
            let topics = request.topics.iter();
            let partitions =
                topics.flat_map(|topic| topic.partitions.iter().map(|p| (&**topic.name, p.partition_index)));
            group.validate_offset_commit(member, generation, i16::MAX, partitions)
        }
        None if generation < 0 => Ok(()),
        None => Err(ErrorCode::GroupIdNotFound),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_marker_does_not_end_the_next_transaction() {
        let (producer, epoch) = (ProducerId(7), ProducerEpoch);
        let mut offsets = GroupOffsets::default();
        let value = OffsetCommitValue { offset: 10, ..OffsetCommitValue::default() };
        offsets.add_pending((producer, epoch(4)), Arc::from("t"), 0, value.clone());
        assert!(
            offsets.end_transaction(producer, Ended::by_marker(epoch(4), true, false)),
            "marker of the previous transaction"
        );
        assert!(
            offsets.end_transaction(producer, Ended::by_marker(epoch(3), false, false)),
            "marker of an older epoch"
        );
        assert!(offsets.get("t", 0).is_none() && offsets.pending.has("t", 0));
        assert!(!offsets.end_transaction(producer, Ended::by_marker(epoch(5), true, true)));
        assert_eq!((offsets.get("t", 0), offsets.pending.is_empty()), (Some(&value), true));
        offsets.add_pending((producer, epoch(4)), Arc::from("t"), 0, value);
        assert!(
            !offsets.end_transaction(producer, Ended::by_marker(epoch(4), false, false)),
            "version 1 markers have the transaction's epoch"
        );
        offsets.add_pending((producer, epoch(-1)), Arc::from("t"), 0, OffsetCommitValue::default());
        assert!(!offsets.end_transaction(producer, Ended::in_order(false)) && offsets.pending.is_empty());
    }
}
