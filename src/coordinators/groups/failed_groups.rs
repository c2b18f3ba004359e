//! Groups with [unreadable records](crate::unreadable). What is left of such a group is set aside: no request, timer or sweep may
//! act on it, or write over its records.

use super::coordinator::{Coordinator, Group};
use super::records::{Key, ReplayError};
use super::share::records::ShareKey;
use super::{Effects, Now, Record, Request, Topics};
use crate::unreadable::{Discard, Fault, Unreadable};
use coreline_formats::ids::Offset;
use coreline_formats::protocol::wire::Reader;
use std::sync::Arc;

/// Describes the record with this key, if it could not be replayed.
pub(super) fn fault_of(key: &[u8], replayed: &Result<(), ReplayError>) -> Option<Fault> {
    let error = replayed.as_ref().err()?;
    let why = match Key::decode(key) {
        Ok(Some(Key::OffsetCommit { topic, partition, .. })) => format!("the offset in {topic}-{partition}: {error}"),
        Ok(Some(Key::Share { key: ShareKey::Progress(partition), .. })) => {
            format!("the position in {partition}: {error}")
        }
        _ => error.to_string(),
    };
    // The keys of all types begin with their group, even those whose rest cannot be read.
    let mut reader = Reader::new(key);
    let owner = reader.i16("type").and_then(|_| reader.string(false, "group")).ok().map(Arc::from);
    Some(Fault { owner, why })
}

impl Request {
    /// Returns the group whose state the request needs.
    pub fn group(&self) -> Option<&str> {
        Some(match self {
            Self::JoinGroup(request) => request.group_id.as_str(),
            Self::SyncGroup(request) => request.group_id.as_str(),
            Self::Heartbeat(request) => request.group_id.as_str(),
            Self::LeaveGroup(request) => request.group_id.as_str(),
            Self::OffsetCommit(request) => request.group_id.as_str(),
            Self::TxnOffsetCommit { request, .. } => request.group_id.as_str(),
            Self::OffsetFetch { group, .. } => group.group_id.as_str(),
            Self::OffsetDelete(request) => request.group_id.as_str(),
            Self::CopyOffsets(request) => &*request.group,
            Self::ConsumerGroupHeartbeat(request) => request.group_id.as_str(),
            Self::StreamsGroupHeartbeat(request) => &*request.group_id,
            Self::ShareGroupHeartbeat(request) => request.group_id.as_str(),
            Self::DescribeGroup(id)
            | Self::DeleteGroup(id)
            | Self::ConsumerGroupDescribe(id)
            | Self::ShareGroupDescribe(id) => id.as_str(),
            Self::StreamsGroupDescribe(group)
            | Self::FindShareGroup { group, .. }
            | Self::ChangeShareTopics { group, .. }
            | Self::ShareProgress { group, .. } => &**group,
            Self::ListGroups { .. } | Self::Discard(_) => return None,
        })
    }
}

impl Coordinator {
    /// Returns the records that could not be replayed. The driver must refuse all requests about their groups.
    pub const fn unreadable(&self) -> &Unreadable {
        &self.unreadable
    }

    /// Notes a batch whose records cannot be read as [unreadable](Self::unreadable); call it in log order.
    pub fn note_unreadable_batch(&mut self, offset: Offset, why: &str) {
        self.unreadable.note_batch(offset, why);
    }

    pub(super) fn set_failed_groups_aside(&mut self) {
        self.unreadable.loaded();
        for id in self.unreadable.by_owner().into_keys().flatten() {
            self.failed.extend(self.groups.remove_entry(id));
        }
    }

    /// Deletes the unreadable records of a group, which then goes on with its other ones. Describes those records.
    pub(super) fn discard(
        &mut self,
        now: Now,
        topics: &dyn Topics,
        effects: &mut Effects,
        request: &Discard,
    ) -> Vec<String> {
        let (described, keys) = self.unreadable.discard(request);
        let id = request.owner.as_ref().filter(|_| !keys.is_empty());
        self.groups.extend(id.and_then(|id| self.failed.remove_entry(id)));
        for key in keys {
            let value = match (Key::decode(&key), id.and_then(|id| self.groups.get(id)).map(|slot| &slot.group)) {
                // Its tombstone would delete the positions of the group, too.
                (Ok(Some(Key::Share { key: ShareKey::Metadata, .. })), Some(Group::Share(group))) => {
                    Some(group.metadata_of_next_epoch())
                }
                _ => None,
            };
            self.replay(&key, value.as_deref(), now.wall_ms).expect("a tombstone, or a value of our own");
            effects.divide();
            effects.records.push(Record { key, value });
        }
        if let Some(id) = id {
            let (mut cx, groups) = self.split(now, topics, effects);
            if let Some(slot) = groups.get_mut(id) {
                slot.group.loaded(&mut cx);
            }
            self.follow_renamed_topics(now.wall_ms, topics, effects, None);
        }
        described
    }
}
