//! Records of `__consumer_offsets`. They are written byte for byte like Kafka 4.2's, and read in every version that
//! Kafka has written.
//!
//! A key begins with its type, a value with its version, both an `i16`. Keys have the classic encoding. Values are
//! *flexible* (varints, tagged fields) from the version that the comments name. Unknown tagged fields are skipped, as
//! KIP-915 requires.

use super::Record;
use super::share::records::ShareKey;
use super::streams::records::StreamsKey;
use crate::share_state::progress::RECORD_TYPE as SHARE_PROGRESS;
use bytes::{BufMut, Bytes, BytesMut};
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::wire::{DecodeError, Reader, put_length, put_nullable_string, put_string, varint_len};
use std::sync::Arc;

/// Error of a record that cannot be replayed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplayError {
    /// The bytes do not match the format of their version.
    #[error("{record}: {source}")]
    Decode {
        /// The part of the record.
        record: &'static str,
        /// Position and cause of the error.
        source: DecodeError,
    },
    /// The version is unknown.
    #[error("{record}: unknown version {version}, expected at most {max}; it was written by a newer broker")]
    Version {
        /// The part of the record.
        record: &'static str,
        /// The version that was found.
        version: i16,
        /// The highest known version.
        max: i16,
    },
    /// A record of a consumer group whose id belongs to a classic group, or the reverse.
    #[error("{record} of group {group:?}, which is a {kind} group")]
    WrongGroup {
        /// Kafka's name of the record.
        record: &'static str,
        /// Id of the group.
        group: String,
        /// The actual type of the group.
        kind: &'static str,
    },
}

/// The key of a record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "Kafka's own names")]
pub enum Key {
    /// Types 0 and 1; type 1 is written.
    OffsetCommit { group: Arc<str>, topic: Arc<str>, partition: i32 },
    /// Type 2: a classic group.
    GroupMetadata { group: Arc<str> },
    /// Type 3.
    ConsumerGroupMetadata { group: Arc<str> },
    /// Type 4: written by brokers before 4.1; only its tombstone is written now.
    ConsumerGroupPartitionMetadata { group: Arc<str> },
    /// Type 5.
    ConsumerGroupMemberMetadata { group: Arc<str>, member: Arc<str> },
    /// Type 6.
    ConsumerGroupTargetAssignmentMetadata { group: Arc<str> },
    /// Type 7.
    ConsumerGroupTargetAssignmentMember { group: Arc<str>, member: Arc<str> },
    /// Type 8.
    ConsumerGroupCurrentMemberAssignment { group: Arc<str>, member: Arc<str> },
    /// Type 16.
    ConsumerGroupRegularExpression { group: Arc<str>, regex: Arc<str> },
    /// Types 10 to 15, and one of Coreline's own: a share group.
    Share { group: Arc<str>, key: ShareKey },
    /// Types 17 and 19 to 23: a Streams group.
    Streams { group: Arc<str>, key: StreamsKey },
}

fn key_error(source: DecodeError) -> ReplayError {
    ReplayError::Decode { record: "key of __consumer_offsets", source }
}

fn read_text(reader: &mut Reader<'_>, what: &'static str) -> Result<Arc<str>, DecodeError> {
    reader.string(false, what).map(Arc::from)
}

impl Key {
    /// Decodes a key. Returns `None` for unknown types, which Kafka skips, too.
    pub fn decode(bytes: &[u8]) -> Result<Option<Self>, ReplayError> {
        let mut reader = Reader::new(bytes);
        Self::read(&mut reader).map_err(key_error)
    }

    fn read(r: &mut Reader<'_>) -> Result<Option<Self>, DecodeError> {
        let kind = r.i16("type")?;
        if !matches!(kind, 0..=8 | 10..=17 | 19..=23 | SHARE_PROGRESS) {
            return Ok(None);
        }
        let group = read_text(r, "group")?;
        Ok(Some(match kind {
            0 | 1 => Self::OffsetCommit { group, topic: read_text(r, "topic")?, partition: r.i32("partition")? },
            2 => Self::GroupMetadata { group },
            3 => Self::ConsumerGroupMetadata { group },
            4 => Self::ConsumerGroupPartitionMetadata { group },
            5 => Self::ConsumerGroupMemberMetadata { group, member: read_text(r, "member")? },
            6 => Self::ConsumerGroupTargetAssignmentMetadata { group },
            7 => Self::ConsumerGroupTargetAssignmentMember { group, member: read_text(r, "member")? },
            8 => Self::ConsumerGroupCurrentMemberAssignment { group, member: read_text(r, "member")? },
            10..=15 | SHARE_PROGRESS => Self::Share { group, key: ShareKey::read(kind, r)? },
            17 | 19..=23 => Self::Streams { group, key: StreamsKey::read(kind, r)? },
            _ => Self::ConsumerGroupRegularExpression { group, regex: read_text(r, "regular expression")? },
        }))
    }

    /// The group that the record belongs to.
    pub fn group(&self) -> &Arc<str> {
        match self {
            Self::OffsetCommit { group, .. }
            | Self::GroupMetadata { group }
            | Self::ConsumerGroupMetadata { group }
            | Self::ConsumerGroupPartitionMetadata { group }
            | Self::ConsumerGroupMemberMetadata { group, .. }
            | Self::ConsumerGroupTargetAssignmentMetadata { group }
            | Self::ConsumerGroupTargetAssignmentMember { group, .. }
            | Self::ConsumerGroupCurrentMemberAssignment { group, .. }
            | Self::ConsumerGroupRegularExpression { group, .. }
            | Self::Share { group, .. }
            | Self::Streams { group, .. } => group,
        }
    }

    /// Kafka's name of the record.
    pub fn name(&self) -> &'static str {
        match self {
            Self::OffsetCommit { .. } => "OffsetCommit",
            Self::GroupMetadata { .. } => "GroupMetadata",
            Self::ConsumerGroupMetadata { .. } => "ConsumerGroupMetadata",
            Self::ConsumerGroupPartitionMetadata { .. } => "ConsumerGroupPartitionMetadata",
            Self::ConsumerGroupMemberMetadata { .. } => "ConsumerGroupMemberMetadata",
            Self::ConsumerGroupTargetAssignmentMetadata { .. } => "ConsumerGroupTargetAssignmentMetadata",
            Self::ConsumerGroupTargetAssignmentMember { .. } => "ConsumerGroupTargetAssignmentMember",
            Self::ConsumerGroupCurrentMemberAssignment { .. } => "ConsumerGroupCurrentMemberAssignment",
            Self::ConsumerGroupRegularExpression { .. } => "ConsumerGroupRegularExpression",
            Self::Share { key, .. } => key.parts().1,
            Self::Streams { key, .. } => key.parts().1,
        }
    }

    /// Encodes the key.
    pub fn encode(&self) -> Bytes {
        match self {
            Self::OffsetCommit { group, topic, partition } => offset_commit_key(group, topic, *partition),
            Self::GroupMetadata { group } => key_bytes(2, group, None),
            Self::ConsumerGroupMetadata { group } => key_bytes(3, group, None),
            Self::ConsumerGroupPartitionMetadata { group } => key_bytes(4, group, None),
            Self::ConsumerGroupMemberMetadata { group, member } => key_bytes(5, group, Some(member)),
            Self::ConsumerGroupTargetAssignmentMetadata { group } => key_bytes(6, group, None),
            Self::ConsumerGroupTargetAssignmentMember { group, member } => key_bytes(7, group, Some(member)),
            Self::ConsumerGroupCurrentMemberAssignment { group, member } => key_bytes(8, group, Some(member)),
            Self::ConsumerGroupRegularExpression { group, regex } => key_bytes(16, group, Some(regex)),
            Self::Share { group, key } => key.encode(group),
            Self::Streams { group, key } => key_bytes(key.parts().0, group, key.parts().2),
        }
    }

    /// A record with this key and value.
    pub fn with(&self, value: Bytes) -> Record {
        Record { key: self.encode(), value: Some(value) }
    }

    /// The tombstone for this key.
    pub fn tombstone(&self) -> Record {
        Record { key: self.encode(), value: None }
    }
}

fn key_bytes(kind: i16, group: &str, second: Option<&str>) -> Bytes {
    let mut buf = BytesMut::with_capacity(6 + group.len() + second.map_or(0, str::len));
    buf.put_i16(kind);
    put_string(&mut buf, false, group);
    if let Some(second) = second {
        put_string(&mut buf, false, second);
    }
    buf.freeze()
}

/// Encodes the key of a committed offset. Commits are frequent, so this avoids the allocations of a [`Key`].
pub(crate) fn offset_commit_key(group: &str, topic: &str, partition: i32) -> Bytes {
    let mut buf = BytesMut::with_capacity(10 + group.len() + topic.len());
    buf.put_i16(1);
    put_string(&mut buf, false, group);
    put_string(&mut buf, false, topic);
    buf.put_i32(partition);
    buf.freeze()
}

/// Decodes a value whose version is between 0 and `max`.
pub(super) fn decode<T>(
    bytes: &[u8],
    record: &'static str,
    max: i16,
    read: impl FnOnce(&mut Reader<'_>, i16) -> Result<T, DecodeError>,
) -> Result<T, ReplayError> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16("version").map_err(|source| ReplayError::Decode { record, source })?;
    if !(0..=max).contains(&version) {
        return Err(ReplayError::Version { record, version, max });
    }
    read(&mut reader, version).map_err(|source| ReplayError::Decode { record, source })
}

pub(super) fn read_bytes(
    r: &mut Reader<'_>,
    bytes: &[u8],
    flexible: bool,
    what: &'static str,
) -> Result<Bytes, DecodeError> {
    let range = r.nullable_bytes(flexible, what)?.unwrap_or(0..0);
    Ok(Bytes::copy_from_slice(&bytes[range]))
}

/// The value of a committed offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OffsetCommitValue {
    /// The committed offset.
    pub offset: i64,
    /// Leader epoch of the last consumed record; -1 if the client did not send it.
    pub leader_epoch: i32,
    /// Metadata from the client.
    pub metadata: Arc<str>,
    /// Time of the commit, in wall-clock milliseconds.
    pub commit_timestamp_ms: i64,
    /// Time of expiration, in wall-clock milliseconds; -1 unless the client set a retention time (OffsetCommit versions
    /// 2 to 4).
    pub expire_timestamp_ms: i64,
    /// Id of the topic; nil if unknown.
    pub topic_id: TopicId,
    /// True if a mirror has copied it from another cluster, and no client has committed since.
    pub is_copy: bool,
}

/// The empty tagged field that stands for [`OffsetCommitValue::is_copy`], and its encoding. Kafka counts its tags from 0, and
/// skips those that it does not know, as older versions of Coreline do.
const COPY_TAG: u32 = 10_000;
const COPY_FIELD: [u8; 3] = [0x80 | (COPY_TAG & 0x7f) as u8, (COPY_TAG >> 7) as u8, 0];

impl OffsetCommitValue {
    /// Decodes versions 0 to 4.
    pub fn decode(bytes: &[u8]) -> Result<Self, ReplayError> {
        decode(bytes, "OffsetCommitValue", 4, |r, version| {
            let flexible = version >= 4;
            let offset = r.i64("offset")?;
            let leader_epoch = if version >= 3 { r.i32("leader epoch")? } else { -1 };
            let metadata = Arc::from(r.string(flexible, "metadata")?);
            let commit_timestamp_ms = r.i64("commit timestamp")?;
            let expire_timestamp_ms = if version == 1 { r.i64("expire timestamp")? } else { -1 };
            let (mut topic_id, mut is_copy) = (TopicId::default(), false);
            if flexible {
                r.tags(|tag, field| {
                    is_copy |= tag == COPY_TAG;
                    if tag == 0 {
                        topic_id = TopicId(Reader::new(field).uuid("topic id")?);
                    }
                    Ok(())
                })?;
            }
            Ok(Self { offset, leader_epoch, metadata, commit_timestamp_ms, expire_timestamp_ms, topic_id, is_copy })
        })
    }

    /// Returns the offset as if it was committed at this time. A retention time that the client has set begins anew, too.
    #[must_use]
    pub fn renewed(self, now_ms: i64) -> Self {
        let expire_timestamp_ms = match self.expire_timestamp_ms {
            -1 => -1,
            end_ms => now_ms.saturating_add(end_ms.saturating_sub(self.commit_timestamp_ms).max(0)),
        };
        Self { commit_timestamp_ms: now_ms, expire_timestamp_ms, ..self }
    }

    /// Encodes version 1 if the client set a retention time, else version 4, like Kafka 4.2.
    pub fn encode(&self) -> Bytes {
        // The exact size: then freezing the buffer does not copy it.
        let (len, has_id) = (self.metadata.len(), !self.topic_id.0.is_nil());
        let flexible = 22 + varint_len(u32::try_from(len + 1).unwrap_or(u32::MAX)) + if has_id { 19 } else { 1 };
        let mut buf = BytesMut::with_capacity(len + if self.expire_timestamp_ms == -1 { flexible } else { 28 });
        if self.expire_timestamp_ms != -1 {
            buf.put_i16(1);
            buf.put_i64(self.offset);
            put_string(&mut buf, false, &self.metadata);
            buf.put_i64(self.commit_timestamp_ms);
            buf.put_i64(self.expire_timestamp_ms);
            return buf.freeze();
        }
        buf.put_i16(4);
        buf.put_i64(self.offset);
        buf.put_i32(self.leader_epoch);
        put_string(&mut buf, true, &self.metadata);
        buf.put_i64(self.commit_timestamp_ms);
        buf.put_u8(u8::from(has_id) + u8::from(self.is_copy));
        if has_id {
            buf.put_slice(&[0, 16]);
            buf.put_slice(self.topic_id.0.as_bytes());
        }
        if self.is_copy {
            buf.put_slice(&COPY_FIELD);
        }
        buf.freeze()
    }
}

/// A member in a [`GroupMetadataValue`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "Kafka's own names")]
pub struct MemberMetadata {
    pub member_id: Arc<str>,
    pub group_instance_id: Option<Arc<str>>,
    pub client_id: Arc<str>,
    pub client_host: Arc<str>,
    /// -1 in version 0.
    pub rebalance_timeout_ms: i32,
    pub session_timeout_ms: i32,
    pub subscription: Bytes,
    pub assignment: Bytes,
}

/// A classic group at the start of a generation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "Kafka's own names")]
pub struct GroupMetadataValue {
    pub protocol_type: Arc<str>,
    pub generation: i32,
    pub protocol: Option<Arc<str>>,
    pub leader: Option<Arc<str>>,
    /// Wall-clock milliseconds; -1 before version 2.
    pub current_state_timestamp_ms: i64,
    pub members: Vec<MemberMetadata>,
}

impl GroupMetadataValue {
    /// Decodes versions 0 to 4.
    pub fn decode(bytes: &[u8]) -> Result<Self, ReplayError> {
        decode(bytes, "GroupMetadataValue", 4, |r, version| {
            let flexible = version >= 4;
            let protocol_type = Arc::from(r.string(flexible, "protocol type")?);
            let generation = r.i32("generation")?;
            let protocol = r.nullable_string(flexible, "protocol")?.map(Arc::from);
            let leader = r.nullable_string(flexible, "leader")?.map(Arc::from);
            let current_state_timestamp_ms = if version >= 2 { r.i64("current state timestamp")? } else { -1 };
            let count = r.array(flexible, "members")?;
            let mut members = Vec::new();
            for _ in 0..count {
                members.push(MemberMetadata::read(r, bytes, version)?);
            }
            r.skip_tags(flexible)?;
            Ok(Self { protocol_type, generation, protocol, leader, current_state_timestamp_ms, members })
        })
    }

    /// Encodes version 3, like Kafka 4.2: the highest version that is not flexible.
    pub fn encode(&self) -> Bytes {
        let mut buf = BytesMut::with_capacity(64 + 256 * self.members.len());
        buf.put_i16(3);
        put_string(&mut buf, false, &self.protocol_type);
        buf.put_i32(self.generation);
        put_nullable_string(&mut buf, false, self.protocol.as_deref());
        put_nullable_string(&mut buf, false, self.leader.as_deref());
        buf.put_i64(self.current_state_timestamp_ms);
        put_length(&mut buf, false, self.members.len());
        for member in &self.members {
            member.write(&mut buf);
        }
        buf.freeze()
    }
}

impl MemberMetadata {
    fn read(r: &mut Reader<'_>, bytes: &[u8], version: i16) -> Result<Self, DecodeError> {
        let flexible = version >= 4;
        let member_id = Arc::from(r.string(flexible, "member id")?);
        let group_instance_id =
            if version >= 3 { r.nullable_string(flexible, "group instance id")?.map(Arc::from) } else { None };
        let client_id = Arc::from(r.string(flexible, "client id")?);
        let client_host = Arc::from(r.string(flexible, "client host")?);
        let rebalance_timeout_ms = if version >= 1 { r.i32("rebalance timeout")? } else { -1 };
        let session_timeout_ms = r.i32("session timeout")?;
        let subscription = read_bytes(r, bytes, flexible, "subscription")?;
        let assignment = read_bytes(r, bytes, flexible, "assignment")?;
        r.skip_tags(flexible)?;
        Ok(Self {
            member_id,
            group_instance_id,
            client_id,
            client_host,
            rebalance_timeout_ms,
            session_timeout_ms,
            subscription,
            assignment,
        })
    }

    fn write(&self, buf: &mut BytesMut) {
        put_string(buf, false, &self.member_id);
        put_nullable_string(buf, false, self.group_instance_id.as_deref());
        put_string(buf, false, &self.client_id);
        put_string(buf, false, &self.client_host);
        buf.put_i32(self.rebalance_timeout_ms);
        buf.put_i32(self.session_timeout_ms);
        put_length(buf, false, self.subscription.len());
        buf.put_slice(&self.subscription);
        put_length(buf, false, self.assignment.len());
        buf.put_slice(&self.assignment);
    }
}
