//! Records of share groups in `__consumer_offsets`, in Kafka's formats. All values have version 0, which is flexible.
//!
//! Target assignments and their epoch have the same values as those of consumer groups.

use super::super::records::{ReplayError, decode};
use super::super::records_consumer::{TopicPartitions, read_strings, write_strings};
use crate::share_state::progress;
use bytes::{BufMut, Bytes, BytesMut};
use coreline_formats::ids::{PartitionId, PartitionIndex, TopicId};
use coreline_formats::protocol::wire::{DecodeError, Reader, put_length, put_no_tags, put_nullable_string, put_string};
use std::sync::Arc;

/// The part of a key that follows the id of the group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ShareKey {
    /// Type 10, with the member's id.
    MemberMetadata(Arc<str>),
    /// Type 11.
    Metadata,
    /// Type 12.
    TargetAssignmentMetadata,
    /// Type 13, with the member's id.
    TargetAssignmentMember(Arc<str>),
    /// Type 14, with the member's id.
    CurrentMemberAssignment(Arc<str>),
    /// Type 15.
    StatePartitionMetadata,
    /// Coreline's own type, with the state of a share-partition; see [`progress`].
    Progress(PartitionId),
}

impl ShareKey {
    /// Reads the rest of a key whose type is between 10 and 15, or that of [`progress`].
    pub(in crate::groups) fn read(kind: i16, r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut member = || r.string(false, "member").map(Arc::from);
        Ok(match kind {
            10 => Self::MemberMetadata(member()?),
            11 => Self::Metadata,
            12 => Self::TargetAssignmentMetadata,
            13 => Self::TargetAssignmentMember(member()?),
            14 => Self::CurrentMemberAssignment(member()?),
            15 => Self::StatePartitionMetadata,
            _ => Self::Progress(PartitionId {
                topic: TopicId(r.uuid("topic id")?),
                index: PartitionIndex(r.i32("partition")?),
            }),
        })
    }

    /// Returns the type, Kafka's name of the record, and the member's id.
    pub(in crate::groups) fn parts(&self) -> (i16, &'static str, Option<&str>) {
        match self {
            Self::MemberMetadata(member) => (10, "ShareGroupMemberMetadata", Some(member)),
            Self::Metadata => (11, "ShareGroupMetadata", None),
            Self::TargetAssignmentMetadata => (12, "ShareGroupTargetAssignmentMetadata", None),
            Self::TargetAssignmentMember(member) => (13, "ShareGroupTargetAssignmentMember", Some(member)),
            Self::CurrentMemberAssignment(member) => (14, "ShareGroupCurrentMemberAssignment", Some(member)),
            Self::StatePartitionMetadata => (15, "ShareGroupStatePartitionMetadata", None),
            Self::Progress(_) => (progress::RECORD_TYPE, "ShareGroupPartitionProgress", None),
        }
    }

    /// Encodes the whole key.
    pub(in crate::groups) fn encode(&self, group: &str) -> Bytes {
        let (kind, _, member) = self.parts();
        let mut buf = BytesMut::with_capacity(24 + group.len() + member.map_or(0, str::len));
        buf.put_i16(kind);
        [group].into_iter().chain(member).for_each(|text| put_string(&mut buf, false, text));
        if let Self::Progress(partition) = self {
            buf.put_slice(partition.topic.0.as_bytes());
            buf.put_i32(partition.index.0);
        }
        buf.freeze()
    }
}

fn begin() -> BytesMut {
    let mut buf = BytesMut::with_capacity(64);
    buf.put_i16(0);
    buf
}

fn end(mut buf: BytesMut) -> Bytes {
    put_no_tags(&mut buf, true);
    buf.freeze()
}

/// The group's metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ShareGroupMetadataValue {
    /// Epoch of the group.
    pub epoch: i32,
    /// Hash of the subscribed topics' metadata.
    pub metadata_hash: i64,
}

impl ShareGroupMetadataValue {
    /// Decodes version 0.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, ReplayError> {
        decode(bytes, "ShareGroupMetadataValue", 0, |r, _| {
            let value = Self { epoch: r.i32("epoch")?, metadata_hash: r.i64("metadata hash")? };
            r.skip_tags(true)?;
            Ok(value)
        })
    }

    /// Encodes version 0.
    pub(crate) fn encode(&self) -> Bytes {
        let mut buf = begin();
        buf.put_i32(self.epoch);
        buf.put_i64(self.metadata_hash);
        end(buf)
    }
}

/// A member's metadata and subscription.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "Kafka's own names")]
pub(crate) struct ShareGroupMemberMetadataValue {
    pub rack_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    pub subscribed_topic_names: Vec<Arc<str>>,
}

impl ShareGroupMemberMetadataValue {
    /// Decodes version 0.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, ReplayError> {
        decode(bytes, "ShareGroupMemberMetadataValue", 0, |r, _| {
            let value = Self {
                rack_id: r.nullable_string(true, "rack id")?.map(Arc::from),
                client_id: Arc::from(r.string(true, "client id")?),
                client_host: Arc::from(r.string(true, "client host")?),
                subscribed_topic_names: read_strings(r, "subscribed topic names")?,
            };
            r.skip_tags(true)?;
            Ok(value)
        })
    }

    /// Encodes version 0.
    pub(crate) fn encode(&self) -> Bytes {
        let mut buf = begin();
        put_nullable_string(&mut buf, true, self.rack_id.as_deref());
        put_string(&mut buf, true, &self.client_id);
        put_string(&mut buf, true, &self.client_host);
        write_strings(&mut buf, &self.subscribed_topic_names);
        end(buf)
    }
}

/// Current assignment of a member. Its state is always 0, stable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "Kafka's own names")]
pub(crate) struct ShareGroupCurrentMemberAssignmentValue {
    pub member_epoch: i32,
    pub previous_member_epoch: i32,
    pub assigned_partitions: Vec<TopicPartitions>,
}

impl ShareGroupCurrentMemberAssignmentValue {
    /// Decodes version 0.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, ReplayError> {
        decode(bytes, "ShareGroupCurrentMemberAssignmentValue", 0, |r, _| {
            let (member_epoch, previous_member_epoch) = (r.i32("member epoch")?, r.i32("previous member epoch")?);
            r.i8("state")?;
            let assigned_partitions = TopicPartitions::read_all(r, "assigned partitions")?;
            r.skip_tags(true)?;
            Ok(Self { member_epoch, previous_member_epoch, assigned_partitions })
        })
    }

    /// Encodes version 0.
    pub(crate) fn encode(&self) -> Bytes {
        let mut buf = begin();
        buf.put_i32(self.member_epoch);
        buf.put_i32(self.previous_member_epoch);
        buf.put_i8(0);
        TopicPartitions::write_all(&mut buf, &self.assigned_partitions);
        end(buf)
    }
}

/// A topic in which a share group may have state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicPartitionsInfo {
    /// Id of the topic.
    pub id: TopicId,
    /// Name of the topic.
    pub name: Arc<str>,
    /// Number of partitions.
    pub partitions: i32,
}

/// The topics in which the group may have state. Kafka also lists those whose state it is creating or deleting; the
/// first are read as initialized, the second are skipped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "Kafka's own names")]
pub(crate) struct ShareGroupStatePartitionMetadataValue {
    pub initialized_topics: Vec<TopicPartitionsInfo>,
}

impl ShareGroupStatePartitionMetadataValue {
    /// Decodes version 0.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, ReplayError> {
        decode(bytes, "ShareGroupStatePartitionMetadataValue", 0, |r, _| {
            let topic = |r: &mut Reader<'_>| {
                let (id, name) = (TopicId(r.uuid("topic id")?), Arc::from(r.string(true, "topic name")?));
                let last = r.i32s(true, "partitions")?.into_iter().fold(-1, i32::max);
                Ok(TopicPartitionsInfo { id, name, partitions: last.saturating_add(1) })
            };
            let mut initialized_topics = r.structs("initializing topics", topic)?;
            initialized_topics.append(&mut r.structs("initialized topics", topic)?);
            r.structs("deleting topics", |r| r.uuid("topic id").and_then(|_| r.string(true, "topic name")))?;
            r.skip_tags(true)?;
            Ok(Self { initialized_topics })
        })
    }

    /// Encodes version 0.
    pub(crate) fn encode(&self) -> Bytes {
        let mut buf = begin();
        put_length(&mut buf, true, 0);
        put_length(&mut buf, true, self.initialized_topics.len());
        for topic in &self.initialized_topics {
            buf.put_slice(topic.id.0.as_bytes());
            put_string(&mut buf, true, &topic.name);
            put_length(&mut buf, true, (0..topic.partitions).len());
            (0..topic.partitions).for_each(|partition| buf.put_i32(partition));
            put_no_tags(&mut buf, true);
        }
        put_length(&mut buf, true, 0);
        end(buf)
    }
}
