//! Rebuilds groups and their offsets from the records of `__consumer_offsets`.

use super::classic::ClassicGroup;
use super::consumer::ConsumerGroup;
use super::coordinator::{Coordinator, Group, Slot, remove_group, slot_or_new};
use super::failed_groups::fault_of;
use super::records::{GroupMetadataValue, Key, OffsetCommitValue, ReplayError};
use super::share::ShareGroup;
use super::share::records::ShareKey;
use super::streams::StreamsGroup;
use super::streams::records::StreamsKey;
use super::{Effects, Now, Topics};
use std::sync::Arc;

impl Coordinator {
    /// Applies a record of the partition, which was written at this time in wall-clock milliseconds; call it in log order.
    /// Records of unknown types are skipped. One that cannot be decoded is noted as [unreadable](Self::unreadable).
    pub fn replay(&mut self, key: &[u8], value: Option<&[u8]>, written_ms: i64) -> Result<(), ReplayError> {
        // A tombstone has nothing to lose, whatever its key is.
        let replayed = self.apply_record(key, value, written_ms).or_else(|error| value.map_or(Ok(()), |_| Err(error)));
        self.unreadable.note(key, fault_of(key, &replayed));
        replayed
    }

    fn apply_record(&mut self, key: &[u8], value: Option<&[u8]>, written_ms: i64) -> Result<(), ReplayError> {
        let Some(key) = Key::decode(key)? else { return Ok(()) };
        match &key {
            Key::OffsetCommit { group, topic, partition } => {
                let value = value.map(OffsetCommitValue::decode).transpose()?;
                self.replay_offset(group, topic, *partition, value);
            }
            Key::GroupMetadata { group } => {
                let value = value.map(GroupMetadataValue::decode).transpose()?;
                self.replay_classic(group, value);
            }
            Key::Share { group, key } => self.replay_share(group, key, value)?,
            Key::Streams { group, key } => self.replay_streams(group, key, value, written_ms)?,
            _ => self.replay_consumer(&key, value, written_ms)?,
        }
        Ok(())
    }

    fn replay_offset(&mut self, id: &Arc<str>, topic: &Arc<str>, partition: i32, value: Option<OffsetCommitValue>) {
        let Some(value) = value else {
            if let Some(slot) = self.groups.get_mut(id) {
                slot.offsets.remove(topic, partition);
            }
            return;
        };
        slot_or_new(&mut self.groups, id, 0).offsets.insert(topic, partition, value);
    }

    fn replay_classic(&mut self, id: &Arc<str>, value: Option<GroupMetadataValue>) {
        if let Some(value) = value {
            slot_or_new(&mut self.groups, id, 0).group = Group::Classic(ClassicGroup::from_record(id.clone(), value));
        } else if self.groups.get(id).is_some_and(|slot| matches!(slot.group, Group::Classic(_))) {
            remove_group(&mut self.groups, id);
        }
    }

    fn replay_share(&mut self, id: &Arc<str>, key: &ShareKey, value: Option<&[u8]>) -> Result<(), ReplayError> {
        if value.is_some() {
            let slot = slot_or_new(&mut self.groups, id, 0);
            if !matches!(slot.group, Group::Share(_)) {
                slot.group = Group::Share(ShareGroup::new(id.clone()));
            }
        }
        if let Some(Slot { group: Group::Share(group), .. }) = self.groups.get_mut(id) {
            group.replay(key, value)?;
            if *key == ShareKey::Metadata && value.is_none() {
                remove_group(&mut self.groups, id);
            }
        }
        Ok(())
    }

    fn replay_streams(
        &mut self,
        id: &Arc<str>,
        key: &StreamsKey,
        value: Option<&[u8]>,
        written_ms: i64,
    ) -> Result<(), ReplayError> {
        if value.is_some() {
            let slot = slot_or_new(&mut self.groups, id, 0);
            if !matches!(slot.group, Group::Streams(_)) {
                slot.group = Group::Streams(StreamsGroup::new(id.clone()));
            }
        }
        if let Some(Slot { group: Group::Streams(group), .. }) = self.groups.get_mut(id) {
            group.replay(key, value, written_ms)?;
            if *key == StreamsKey::Metadata && value.is_none() {
                remove_group(&mut self.groups, id);
            }
        }
        Ok(())
    }

    fn replay_consumer(&mut self, key: &Key, value: Option<&[u8]>, written_ms: i64) -> Result<(), ReplayError> {
        let id = key.group();
        if value.is_some() {
            let slot = slot_or_new(&mut self.groups, id, 0);
            match &slot.group {
                Group::Consumer(_) => {}
                // An upgrade deletes the classic group before it writes the consumer group.
                Group::Classic(classic) if !classic.is_empty() => {
                    let group = id.to_string();
                    return Err(ReplayError::WrongGroup { record: key.name(), group, kind: "classic" });
                }
                // A release that skips the records of other types may have given their id to a consumer group.
                _ => slot.group = Group::Consumer(ConsumerGroup::new(id.clone())),
            }
        }
        if let Some(Slot { group: Group::Consumer(group), .. }) = self.groups.get_mut(id) {
            group.replay(key, value, written_ms)?;
            if group.is_deleted() {
                remove_group(&mut self.groups, id);
            }
        }
        Ok(())
    }

    /// Called after the last record of the partition was replayed: starts the sessions of all members.
    pub fn loaded(&mut self, now: Now, topics: &dyn Topics, effects: &mut Effects) {
        self.set_failed_groups_aside();
        let (mut cx, groups) = self.split(now, topics, effects);
        groups.values_mut().for_each(|slot| slot.group.loaded(&mut cx));
        self.follow_renamed_topics(now.wall_ms, topics, effects, None);
        self.schedule_expiration(now);
    }
}
