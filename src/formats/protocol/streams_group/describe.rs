//! The broker's side of a StreamsGroupDescribe response, versions 0 and 1. It shares its strings with the group, and its members are
//! encoded in steps. Clients use the codec crate.

use super::super::wire::{DecodeError, Reader, put_length, put_no_tags};
use super::fields::{Field, structures};
use super::heartbeat::{Endpoint, KeyValue, TaskIds, TaskOffset, TopicInfo};
use crate::error_code::ErrorCode;
use bytes::BytesMut;
use std::sync::Arc;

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
}
