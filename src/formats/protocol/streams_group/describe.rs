//! StreamsGroupDescribe, versions 0 and 1.

use super::super::wire::{DecodeError, Reader, put_length, put_no_tags};
use super::fields::{Field, structures};
use super::heartbeat::{Endpoint, KeyValue, TaskIds, TaskOffset, TopicInfo};
use crate::error_code::ErrorCode;
use bytes::BytesMut;
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{self as codec, VersionRange};
use std::sync::Arc;

/// A request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "Kafka's own names")]
pub struct DescribeRequest {
    pub group_ids: Vec<Arc<str>>,
    pub include_authorized_operations: bool,
    /// Since version 1.
    pub include_topology_description: bool,
}

impl DescribeRequest {
    /// Reads the body of a request.
    pub fn get(r: &mut Reader<'_>, version: i16) -> Result<Self, DecodeError> {
        let request = Self {
            group_ids: Field::get(r, "group_ids")?,
            include_authorized_operations: Field::get(r, "include_authorized_operations")?,
            include_topology_description: version >= 1 && Field::get(r, "include_topology_description")?,
        };
        r.skip_tags(true).map(|()| request)
    }

    /// Writes the body of the request.
    pub fn put(&self, buf: &mut BytesMut, version: i16) {
        self.group_ids.put(buf);
        self.include_authorized_operations.put(buf);
        if version >= 1 {
            self.include_topology_description.put(buf);
        }
        put_no_tags(buf, true);
    }
}

structures! {
    /// The topology of a group.
    struct DescribedTopology {
        epoch: i32,
        subtopologies: Option<Vec<DescribedSubtopology>>,
    }

    /// A subtopology. Its internal topics have their numbers of partitions if all topics exist.
    struct DescribedSubtopology {
        subtopology_id: Arc<str>,
        source_topics: Vec<Arc<str>>,
        repartition_sink_topics: Vec<Arc<str>>,
        state_changelog_topics: Vec<TopicInfo>,
        repartition_source_topics: Vec<TopicInfo>,
    }

    /// A member of a group.
    struct DescribedMember {
        member_id: Arc<str>,
        member_epoch: i32,
        instance_id: Option<Arc<str>>,
        rack_id: Option<Arc<str>>,
        client_id: Arc<str>,
        client_host: Arc<str>,
        topology_epoch: i32,
        process_id: Arc<str>,
        user_endpoint: Option<Endpoint>,
        client_tags: Vec<KeyValue>,
        task_offsets: Vec<TaskOffset>,
        task_end_offsets: Vec<TaskOffset>,
        assignment: Assignment,
        target_assignment: Assignment,
        is_classic: bool,
    }

    /// The tasks of a member. It is also the value of the record with a member's target assignment.
    struct Assignment {
        active_tasks: Vec<TaskIds>,
        standby_tasks: Vec<TaskIds>,
        warmup_tasks: Vec<TaskIds>,
    }
}

impl DescribedTopology {
    /// Returns the names of all topics, some of them several times.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<str>> {
        self.subtopologies.iter().flatten().flat_map(|each| {
            let internal = each.state_changelog_topics.iter().chain(&each.repartition_source_topics);
            each.source_topics.iter().chain(&each.repartition_sink_topics).chain(internal.map(|topic| &topic.name))
        })
    }
}

/// A group in a response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "Kafka's own names")]
pub struct DescribedGroup {
    pub error_code: i16,
    pub error_message: Option<Arc<str>>,
    pub group_id: Arc<str>,
    pub group_state: Arc<str>,
    pub group_epoch: i32,
    pub assignment_epoch: i32,
    pub topology: Option<DescribedTopology>,
    pub members: Vec<DescribedMember>,
    pub authorized_operations: Option<i32>,
    /// Since version 1. It is 0 if the client has not asked for the description, and 1 if none is stored.
    pub topology_description_status: i8,
    /// Since version 1.
    pub assignor_name: Option<Arc<str>>,
}

impl DescribedGroup {
    /// Returns the result for a group that is not described.
    pub fn failed(group_id: &Arc<str>, code: ErrorCode, message: Option<&str>) -> Self {
        let error_message = message.map(Arc::from);
        Self { error_code: code.code(), error_message, group_id: group_id.clone(), ..Self::default() }
    }
}

/// A response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "Kafka's own names")]
pub struct DescribeResponse {
    pub groups: Vec<DescribedGroup>,
}

impl DescribeResponse {
    /// Writes the body of the response.
    pub fn put(&self, buf: &mut BytesMut, version: i16) {
        self.put_with(buf, version, &[]);
    }

    /// Writes the body of the response. The [encoded lists](super::encode_list) replace the members of the first groups.
    pub fn put_with(&self, buf: &mut BytesMut, version: i16, members: &[bytes::Bytes]) {
        0_i32.put(buf); // throttle time
        put_length(buf, true, self.groups.len());
        for (at, group) in self.groups.iter().enumerate() {
            group.error_code.put(buf);
            group.error_message.put(buf);
            group.group_id.put(buf);
            group.group_state.put(buf);
            group.group_epoch.put(buf);
            group.assignment_epoch.put(buf);
            group.topology.put(buf);
            match members.get(at) {
                Some(list) => buf.extend_from_slice(list),
                None => group.members.put(buf),
            }
            group.authorized_operations.unwrap_or(i32::MIN).put(buf);
            if version >= 1 {
                (-1_i8).put(buf); // no description of the topology
                group.topology_description_status.put(buf);
                group.assignor_name.put(buf);
            }
            put_no_tags(buf, true);
        }
        put_no_tags(buf, true);
    }

    /// Reads the body of a response to a request that has not asked for descriptions of topologies.
    fn get(r: &mut Reader<'_>, version: i16) -> Result<Self, DecodeError> {
        r.i32("throttle_time_ms")?;
        let groups = r.structs("groups", |r| {
            let mut group = DescribedGroup {
                error_code: Field::get(r, "error_code")?,
                error_message: Field::get(r, "error_message")?,
                group_id: Field::get(r, "group_id")?,
                group_state: Field::get(r, "group_state")?,
                group_epoch: Field::get(r, "group_epoch")?,
                assignment_epoch: Field::get(r, "assignment_epoch")?,
                topology: Field::get(r, "topology")?,
                members: Field::get(r, "members")?,
                authorized_operations: Some(r.i32("authorized_operations")?).filter(|all| *all != i32::MIN),
                ..DescribedGroup::default()
            };
            if version >= 1 {
                if r.i8("topology_description")? >= 0 {
                    return Err(DecodeError::Codec(
                        "the response describes a topology, which was not requested".into(),
                    ));
                }
                group.topology_description_status = Field::get(r, "topology_description_status")?;
                group.assignor_name = Field::get(r, "assignor_name")?;
            }
            Ok(group)
        })?;
        r.skip_tags(true).map(|()| Self { groups })
    }
}

/// Makes a message known to the codec crate, through which Coreline's own client sends requests.
macro_rules! message {
    ($name:ident, header version $header:literal) => {
        impl codec::Message for $name {
            const VERSIONS: VersionRange = VersionRange { min: 0, max: 1 };
            const DEPRECATED_VERSIONS: Option<VersionRange> = None;
        }

        impl codec::HeaderVersion for $name {
            fn header_version(_version: i16) -> i16 {
                $header
            }
        }

        impl codec::Encodable for $name {
            fn encode<B: ByteBufMut>(&self, buf: &mut B, version: i16) -> anyhow::Result<()> {
                let mut body = BytesMut::new();
                self.put(&mut body, version);
                buf.put_slice(&body);
                Ok(())
            }

            fn compute_size(&self, version: i16) -> anyhow::Result<usize> {
                let mut body = BytesMut::new();
                self.put(&mut body, version);
                Ok(body.len())
            }
        }

        impl codec::Decodable for $name {
            fn decode<B: ByteBuf>(buf: &mut B, version: i16) -> anyhow::Result<Self> {
                Ok(Self::get(&mut Reader::new(&buf.get_bytes(buf.remaining())), version)?)
            }
        }
    };
}

message!(DescribeRequest, header version 2);
message!(DescribeResponse, header version 1);

impl codec::Request for DescribeRequest {
    const KEY: i16 = super::ApiKey::StreamsGroupDescribe as i16;
    type Response = DescribeResponse;
}
