//! Offsets that a mirror copies from another cluster. Unlike OffsetCommit, this marks them as copies, can delete them, and
//! changes nothing if a client has committed since the mirror looked.
//!
//! A copy never expires, because members and commits at the source may keep its original alive. Once its mirror is deleted, it
//! becomes an ordinary offset whose retention begins then. So no outage of either cluster counts against it.

use super::Record;
use super::coordinator::{Context, Group, Groups};
use super::offsets::{GroupOffsets, commit_value, slot_for_commit};
use super::records::{OffsetCommitValue, offset_commit_key};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{PartitionId, PartitionIndex, TopicId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The committed offsets of a group, each with whether it is marked as a copy.
pub type HeldOffsets = BTreeMap<PartitionId, (i64, bool)>;

/// For some partitions: a new offset with its metadata, which stays as it is if there is none; or `None` to delete the offset.
pub type Changes = Vec<(PartitionId, Option<(i64, Option<String>)>)>;

/// Reads the offsets of a group, or changes some.
#[derive(Clone, Debug, Default)]
pub struct CopyOffsets {
    /// The group.
    pub group: Arc<str>,
    /// Its offsets, as last read.
    pub expected: HeldOffsets,
    /// Empty to only read.
    pub changes: Changes,
    /// Whether the new offsets are marked as copies.
    pub marks: bool,
}

fn held(cx: &Context<'_>, groups: &Groups, group: &str) -> HeldOffsets {
    let mut held = HeldOffsets::new();
    for (name, partitions) in groups.get(group).into_iter().flat_map(|slot| slot.offsets.iter()) {
        let Some(topic) = cx.topics.id_of(name) else { continue };
        let current = partitions.iter().filter(|(_, value)| super::offsets::belongs_to(value, topic));
        for (index, value) in current.filter(|(_, value)| value.offset >= 0) {
            let id = PartitionId { topic, index: PartitionIndex(*index) };
            held.insert(id, (value.offset, value.is_copy));
        }
    }
    held
}

/// Returns the offsets that the group had before. Fails with `NON_EMPTY_GROUP` if the group is in use here.
pub(super) fn copy(cx: &mut Context<'_>, groups: &mut Groups, request: &CopyOffsets) -> Result<HeldOffsets, ErrorCode> {
    let CopyOffsets { group, expected, changes, marks } = request;
    let held = held(cx, groups, group);
    if changes.is_empty() {
        return Ok(held);
    }
    let is_in_use = groups.get(group).is_some_and(|slot| {
        matches!(slot.group, Group::Share(_)) || !slot.group.is_empty() || !slot.offsets.pending.is_empty()
    });
    if is_in_use || held != *expected {
        return Err(ErrorCode::NonEmptyGroup);
    }
    // To look up a topic takes time in proportion to its partitions.
    let (mut values, mut last) = (Vec::with_capacity(changes.len()), None::<(TopicId, Arc<str>)>);
    for (id, change) in changes {
        let topic = match &last {
            Some((known, name)) if *known == id.topic => Arc::clone(name),
            _ => cx.topics.by_id(id.topic).ok_or(ErrorCode::UnknownTopicOrPartition)?.name,
        };
        last = Some((id.topic, Arc::clone(&topic)));
        let kept =
            groups.get(group).and_then(|slot| slot.offsets.get(&topic, id.index.0)).map(|value| &*value.metadata);
        // Without the leader epoch, which is that of another log.
        let value = change
            .as_ref()
            .map(|(offset, text)| commit_value(cx, id.topic, (*offset, -1), text.as_deref().or(kept), -1));
        values.push((
            topic,
            id.index.0,
            value.transpose()?.map(|value| OffsetCommitValue { is_copy: *marks, ..value }),
        ));
    }
    for (topic, index, value) in &values {
        let (key, value) = (offset_commit_key(group, topic, *index), value.as_ref().map(OffsetCommitValue::encode));
        cx.effects.records.push(Record { key, value });
    }
    if cx.remove_if_too_large(group, 0) {
        return Err(ErrorCode::UnknownServerError);
    }
    let offsets = &mut slot_for_commit(cx, groups, group).offsets;
    for (topic, index, value) in values {
        match value {
            Some(value) => offsets.insert(&topic, index, value),
            None => drop(offsets.remove(&topic, index)),
        }
    }
    Ok(held)
}

/// Commits the copies again whose topics belong to no mirror any more, without the mark. Writes at most `budget` records. Returns
/// true if none are left.
pub(super) fn release(cx: &mut Context<'_>, group: &str, offsets: &mut GroupOffsets, budget: &mut usize) -> bool {
    for (topic, partitions) in &mut offsets.topics {
        for (index, value) in partitions.iter_mut().filter(|(_, value)| value.is_copy) {
            // The record would supersede a pending offset.
            if cx.topics.has_mirror(value.topic_id) || offsets.pending.has(topic, *index) {
                continue;
            }
            if *budget == 0 {
                return false;
            }
            *budget -= 1;
            value.is_copy = false;
            value.commit_timestamp_ms = cx.now.wall_ms;
            let key = offset_commit_key(group, topic, *index);
            cx.effects.divide();
            cx.effects.records.push(Record { key, value: Some(value.encode()) });
        }
    }
    true
}
