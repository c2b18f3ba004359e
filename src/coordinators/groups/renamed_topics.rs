//! Committed offsets follow their topic into the trash and out of it.
//!
//! Offsets are stored by topic name, and a new topic may take the name of one in the trash. So the offsets of that one move to its
//! hidden name, and later to the name under which it comes back. The topic id in each offset says where it belongs, so a
//! coordinator that has missed any of these changes, or has crashed in between, repairs everything when it is loaded.

use super::coordinator::Coordinator;
use super::offsets::GroupOffsets;
use super::records::{OffsetCommitValue, offset_commit_key};
use super::{DeletedTopics, Effects, Record, Topics};
use coreline_formats::cold::{Gather, Order};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::topic_name::id_of_hidden;
use std::collections::BTreeSet;
use std::sync::Arc;

/// An offset that is stored under another name than its topic has.
struct Move {
    from: Arc<str>,
    to: Arc<str>,
    partition: i32,
    value: OffsetCommitValue,
}

/// Refuses a commit that was checked before its topic was renamed. It could replace the offset of another topic.
pub(super) fn check_name(topics: &dyn Topics, name: &str, id: TopicId) -> Result<(), ErrorCode> {
    if topics.renamed(id).is_some_and(|now| *now != *name) { Err(ErrorCode::UnknownTopicOrPartition) } else { Ok(()) }
}

impl Coordinator {
    /// Moves the offsets of all groups. It is one step, so that no request finds them half moved. `former` has the names that
    /// topics have just lost, for offsets that were stored without a topic id.
    pub(super) fn follow_renamed_topics(
        &mut self,
        now_ms: i64,
        topics: &dyn Topics,
        effects: &mut Effects,
        former: Option<&DeletedTopics>,
    ) {
        if !topics.has_renamed() {
            return;
        }
        for (id, slot) in &mut self.groups {
            if !move_offsets(id, &mut slot.offsets, (topics, now_ms), effects, former) {
                self.unmoved.insert(Arc::clone(id));
            }
        }
    }

    /// Moves the offsets that had to wait for the end of a transaction.
    pub(super) fn move_remaining_offsets(&mut self, now_ms: i64, topics: &dyn Topics, effects: &mut Effects) {
        self.unmoved.retain(|id| {
            self.groups
                .get_mut(id)
                .is_some_and(|slot| !move_offsets(id, &mut slot.offsets, (topics, now_ms), effects, None))
        });
    }
}

fn find_moves(offsets: &GroupOffsets, topics: &dyn Topics, former: Option<&DeletedTopics>) -> Vec<Move> {
    let mut moves = Vec::new();
    for (from, partitions) in offsets.iter() {
        for (partition, value) in partitions {
            // An offset with a retention time of its own is stored without its topic's id, but a hidden name has that.
            let by_name = || id_of_hidden(from).or_else(|| former?.id_of(from));
            let id = if value.topic_id.0.is_nil() { by_name() } else { Some(value.topic_id) };
            let Some(topic_id) = id else { continue };
            if let Some(to) = topics.renamed(topic_id).filter(|to| to != from) {
                let value = OffsetCommitValue { topic_id, ..value.clone() };
                moves.push(Move { from: Arc::clone(from), to, partition: *partition, value });
            }
        }
    }
    moves
}

/// Moves the offsets of one group. Returns false if a transaction has pending offsets under an old name. The committed ones are
/// only copied then, because a tombstone would delete the pending ones, too.
fn move_offsets(
    group: &str,
    offsets: &mut GroupOffsets,
    (topics, now_ms): (&dyn Topics, i64),
    effects: &mut Effects,
    former: Option<&DeletedTopics>,
) -> bool {
    for ((id, partition), value) in std::mem::take(&mut offsets.displaced) {
        let Some(name) = topics.renamed(id) else { continue };
        effects.divide();
        effects.records.push(Record { key: offset_commit_key(group, &name, partition), value: Some(value.encode()) });
        offsets.insert(&name, partition, value);
    }
    let (mut moves, pending) = (find_moves(offsets, topics, former), offsets.pending.partitions());
    let sources: BTreeSet<(Arc<str>, i32)> = moves.iter().map(|each| (Arc::clone(&each.from), each.partition)).gather();
    // Offsets that replace others which move, too, come last and in one batch: a crash in between must lose none.
    let replaces = |each: &Move| sources.contains(&(Arc::clone(&each.to), each.partition));
    moves.order_by_key(replaces);
    let (mut left, mut is_joined) = (sources.clone(), false);
    for each in moves {
        if !is_joined {
            effects.divide();
        }
        is_joined = replaces(&each);
        let Move { from, to, partition, mut value } = each;
        let is_newer = |known: &OffsetCommitValue| {
            *known == value || known.topic_id == value.topic_id && known.commit_timestamp_ms > value.commit_timestamp_ms
        };
        if !offsets.get(&to, partition).is_some_and(is_newer) {
            // Back from the trash, its retention begins anew: its consumers may not have subscribed again yet. But it must not seem
            // newer than an offset in an open transaction.
            let is_pending = offsets.pending.values(&from, partition).next().is_some();
            if id_of_hidden(&to).is_none() && !is_pending {
                let from_ms = value.commit_timestamp_ms.max(now_ms);
                value = value.renewed(from_ms);
            }
            effects.records.push(Record { key: offset_commit_key(group, &to, partition), value: Some(value.encode()) });
            offsets.insert(&to, partition, value);
        }
        left.remove(&(to, partition));
    }
    for (name, partition) in left.difference(&pending) {
        offsets.remove(name, *partition);
        effects.divide();
        effects.records.push(Record { key: offset_commit_key(group, name, *partition), value: None });
    }
    let is_misplaced = |(name, partition): &(Arc<str>, i32)| {
        offsets.pending.values(name, *partition).any(|value| check_name(topics, name, value.topic_id).is_err())
    };
    left.is_disjoint(&pending) && !pending.iter().any(is_misplaced)
}
