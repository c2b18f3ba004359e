//! Records of Streams groups in `__consumer_offsets`, in Kafka's formats. All values have version 0, which is flexible.
//!
//! The values of the topology and of target assignments are structures of the [messages](coreline_formats::protocol::streams_group);
//! that of the assignment epoch is the same as for consumer groups.

use super::super::records::{ReplayError, decode};
use super::super::records_consumer::ConsumerGroupTargetAssignmentMetadataValue;
use bytes::{BufMut, Bytes, BytesMut};
use coreline_formats::protocol::streams_group::fields::{Field, structures};
use coreline_formats::protocol::streams_group::{Assignment, Endpoint, KeyValue, Topology};
use coreline_formats::protocol::wire::{DecodeError, Reader, put_varint};
use std::sync::Arc;

/// The part of a key that follows the id of the group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StreamsKey {
    /// Type 17.
    Metadata,
    /// Type 19, with the member's id.
    MemberMetadata(Arc<str>),
    /// Type 20.
    TargetAssignmentMetadata,
    /// Type 21, with the member's id.
    TargetAssignmentMember(Arc<str>),
    /// Type 22, with the member's id.
    CurrentMemberAssignment(Arc<str>),
    /// Type 23.
    Topology,
}

impl StreamsKey {
    /// Reads the rest of a key whose type is 17, or between 19 and 23.
    pub(in crate::groups) fn read(kind: i16, r: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let mut member = || r.string(false, "member").map(Arc::from);
        Ok(match kind {
            17 => Self::Metadata,
            19 => Self::MemberMetadata(member()?),
            20 => Self::TargetAssignmentMetadata,
            21 => Self::TargetAssignmentMember(member()?),
            22 => Self::CurrentMemberAssignment(member()?),
            _ => Self::Topology,
        })
    }

    /// Returns the type, Kafka's name of the record, and the member's id.
    pub(in crate::groups) fn parts(&self) -> (i16, &'static str, Option<&str>) {
        match self {
            Self::Metadata => (17, "StreamsGroupMetadata", None),
            Self::MemberMetadata(member) => (19, "StreamsGroupMemberMetadata", Some(member)),
            Self::TargetAssignmentMetadata => (20, "StreamsGroupTargetAssignmentMetadata", None),
            Self::TargetAssignmentMember(member) => (21, "StreamsGroupTargetAssignmentMember", Some(member)),
            Self::CurrentMemberAssignment(member) => (22, "StreamsGroupCurrentMemberAssignment", Some(member)),
            Self::Topology => (23, "StreamsGroupTopology", None),
        }
    }

    /// Decodes the value of a record with this key, and encodes it again, without the fields that Coreline skips.
    pub fn reencode(&self, value: &[u8]) -> Result<Bytes, ReplayError> {
        Ok(match self {
            Self::Metadata => encode(&self.decode::<MetadataValue>(value)?),
            Self::MemberMetadata(_) => encode(&self.decode::<MemberMetadataValue>(value)?),
            Self::TargetAssignmentMetadata => ConsumerGroupTargetAssignmentMetadataValue::decode(value)?.encode(),
            Self::TargetAssignmentMember(_) => encode(&self.decode::<Assignment>(value)?),
            Self::CurrentMemberAssignment(_) => encode(&self.decode::<CurrentMemberAssignmentValue>(value)?),
            Self::Topology => encode(&self.decode::<Topology>(value)?),
        })
    }

    pub(super) fn decode<T: Field>(&self, value: &[u8]) -> Result<T, ReplayError> {
        decode(value, self.parts().1, 0, |r, _| T::get(r, "value"))
    }
}

pub(super) fn encode(value: &impl Field) -> Bytes {
    let mut buf = BytesMut::with_capacity(128);
    buf.put_i16(0);
    value.put(&mut buf);
    buf.freeze()
}

/// Writes the tagged fields of a structure. The position of a field is its tag; `None` has its default value.
fn put_tags(buf: &mut BytesMut, fields: &[Option<BytesMut>]) {
    put_varint(buf, fields.iter().flatten().count() as u32);
    for (tag, field) in (0..).zip(fields) {
        let Some(field) = field else { continue };
        put_varint(buf, tag);
        put_varint(buf, field.len() as u32);
        buf.put_slice(field);
    }
}

fn tagged(value: &impl Field) -> BytesMut {
    let mut buf = BytesMut::new();
    value.put(&mut buf);
    buf
}

/// The group's metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct MetadataValue {
    pub(super) epoch: i32,
    /// Hash of the ids and numbers of partitions of the topology's topics.
    pub(super) metadata_hash: i64,
    /// The epoch of the topology if all its topics exist with the right numbers of partitions, otherwise -1.
    pub(super) validated_topology_epoch: i32,
    /// The settings that the assignment of this epoch depends on.
    pub(super) last_assignment_configs: Option<Vec<KeyValue>>,
}

impl Field for MetadataValue {
    fn get(r: &mut Reader<'_>, _: &'static str) -> Result<Self, DecodeError> {
        let (epoch, metadata_hash) = (r.i32("epoch")?, r.i64("metadata hash")?);
        let mut value = Self { epoch, metadata_hash, validated_topology_epoch: -1, last_assignment_configs: None };
        r.tags(|tag, field| {
            match tag {
                0 => value.validated_topology_epoch = Reader::new(field).i32("validated topology epoch")?,
                1 => value.last_assignment_configs = Field::get(&mut Reader::new(field), "last assignment configs")?,
                _ => {}
            }
            Ok(())
        })?;
        Ok(value)
    }

    fn put(&self, buf: &mut BytesMut) {
        self.epoch.put(buf);
        self.metadata_hash.put(buf);
        let validated = (self.validated_topology_epoch != -1).then(|| tagged(&self.validated_topology_epoch));
        put_tags(buf, &[validated, self.last_assignment_configs.as_ref().map(tagged)]);
    }
}

/// Tasks of one subtopology. Active tasks have the member epochs in which they were assigned.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "Kafka's own names")]
pub(crate) struct AssignedTasks {
    pub subtopology_id: Arc<str>,
    pub partitions: Vec<i32>,
    pub assignment_epochs: Option<Vec<i32>>,
}

impl Field for AssignedTasks {
    fn get(r: &mut Reader<'_>, what: &'static str) -> Result<Self, DecodeError> {
        let (subtopology_id, partitions, mut assignment_epochs) = (Field::get(r, what)?, Field::get(r, what)?, None);
        r.tags(|tag, field| {
            if tag == 0 {
                assignment_epochs = Field::get(&mut Reader::new(field), "assignment epochs")?;
            }
            Ok(())
        })?;
        Ok(Self { subtopology_id, partitions, assignment_epochs })
    }

    fn put(&self, buf: &mut BytesMut) {
        self.subtopology_id.put(buf);
        self.partitions.put(buf);
        put_tags(buf, &[self.assignment_epochs.as_ref().map(tagged)]);
    }
}

structures! {
    /// A member's metadata.
    struct MemberMetadataValue {
        instance_id: Option<Arc<str>>,
        rack_id: Option<Arc<str>>,
        client_id: Arc<str>,
        client_host: Arc<str>,
        rebalance_timeout_ms: i32,
        topology_epoch: i32,
        process_id: Arc<str>,
        user_endpoint: Option<Endpoint>,
        client_tags: Vec<KeyValue>,
    }

    /// The current assignment of a member. Its state is 1 if stable, 2 with unrevoked tasks, and 3 with unreleased ones.
    struct CurrentMemberAssignmentValue {
        member_epoch: i32,
        previous_member_epoch: i32,
        state: i8,
        active_tasks: Vec<AssignedTasks>,
        standby_tasks: Vec<AssignedTasks>,
        warmup_tasks: Vec<AssignedTasks>,
        active_tasks_pending_revocation: Vec<AssignedTasks>,
        standby_tasks_pending_revocation: Vec<AssignedTasks>,
        warmup_tasks_pending_revocation: Vec<AssignedTasks>,
    }
}
