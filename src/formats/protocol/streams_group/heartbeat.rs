//! StreamsGroupHeartbeat. The requests of versions 0 and 1 are alike.

use super::super::wire::{DecodeError, Reader, put_no_tags};
use super::fields::{Field, structures};
use crate::error_code::CommandError;
use bytes::BytesMut;
use std::sync::Arc;

structures! {
    /// A request. Most fields are null, or -1, if they have not changed since the last heartbeat.
    struct HeartbeatRequest {
        group_id: Arc<str>,
        member_id: Arc<str>,
        member_epoch: i32,
        endpoint_information_epoch: i32,
        instance_id: Option<Arc<str>>,
        rack_id: Option<Arc<str>>,
        rebalance_timeout_ms: i32,
        topology: Option<Topology>,
        active_tasks: Option<Vec<TaskIds>>,
        standby_tasks: Option<Vec<TaskIds>>,
        warmup_tasks: Option<Vec<TaskIds>>,
        process_id: Option<Arc<str>>,
        user_endpoint: Option<Endpoint>,
        client_tags: Option<Vec<KeyValue>>,
        task_offsets: Option<Vec<TaskOffset>>,
        task_end_offsets: Option<Vec<TaskOffset>>,
        shutdown_application: bool,
    }

    /// The topics of an application. It is also the value of a record.
    struct Topology {
        epoch: i32,
        subtopologies: Vec<Subtopology>,
    }

    /// A part of a topology that has one task for each partition of its input topics.
    struct Subtopology {
        subtopology_id: Arc<str>,
        source_topics: Vec<Arc<str>>,
        source_topic_regex: Vec<Arc<str>>,
        state_changelog_topics: Vec<TopicInfo>,
        repartition_sink_topics: Vec<Arc<str>>,
        repartition_source_topics: Vec<TopicInfo>,
        copartition_groups: Vec<CopartitionGroup>,
    }

    /// Topics that must have the same number of partitions, as positions in the lists of their subtopology.
    struct CopartitionGroup {
        source_topics: Vec<i16>,
        source_topic_regex: Vec<i16>,
        repartition_source_topics: Vec<i16>,
    }

    /// An internal topic. With 0 for a number, the broker chooses it.
    struct TopicInfo {
        name: Arc<str>,
        partitions: i32,
        replication_factor: i16,
        topic_configs: Vec<KeyValue>,
    }

    /// A setting or a client tag.
    struct KeyValue {
        key: Arc<str>,
        value: Arc<str>,
    }

    /// Tasks of one subtopology.
    struct TaskIds {
        subtopology_id: Arc<str>,
        partitions: Vec<i32>,
    }

    /// The sum of the offsets in the changelogs of a task.
    struct TaskOffset {
        subtopology_id: Arc<str>,
        partition: i32,
        offset: i64,
    }

    /// Where an application serves interactive queries (`application.server`).
    struct Endpoint {
        host: Arc<str>,
        port: u16,
    }

    /// A condition of the group; the code is a [`StatusCode`].
    struct Status {
        status_code: i8,
        status_detail: Arc<str>,
    }

    /// The input partitions of the tasks that run behind an endpoint.
    struct EndpointToPartitions {
        user_endpoint: Endpoint,
        active_partitions: Vec<TopicPartition>,
        standby_partitions: Vec<TopicPartition>,
    }

    /// Partitions of one topic.
    struct TopicPartition {
        topic: Arc<str>,
        partitions: Vec<i32>,
    }
}

impl HeartbeatRequest {
    /// Writes the body of the request.
    pub fn encode(&self, buf: &mut BytesMut) {
        self.put(buf);
    }
}

impl Subtopology {
    /// Returns the topics that the tasks read from: source topics, then repartition topics.
    pub fn inputs(&self) -> impl Iterator<Item = &Arc<str>> {
        self.source_topics.iter().chain(self.repartition_source_topics.iter().map(|topic| &topic.name))
    }
}

impl Topology {
    /// Returns the names of all topics, some of them several times.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<str>> {
        self.subtopologies.iter().flat_map(|each| {
            let changelogs = each.state_changelog_topics.iter().map(|topic| &topic.name);
            each.inputs().chain(&each.repartition_sink_topics).chain(changelogs)
        })
    }
}

/// The conditions that a response reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "Kafka's own names")]
pub enum StatusCode {
    StaleTopology = 0,
    MissingSourceTopics = 1,
    IncorrectlyPartitionedTopics = 2,
    MissingInternalTopics = 3,
    ShutdownApplication = 4,
    AssignmentDelayed = 5,
    /// Since version 1.
    MissingClientTags = 6,
}

impl StatusCode {
    /// Returns a status with this code.
    pub fn with(self, detail: impl Into<Arc<str>>) -> Status {
        Status { status_code: self as i8, status_detail: detail.into() }
    }
}

/// A response. Tasks and endpoints are null if they have not changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs, reason = "Kafka's own names")]
pub struct HeartbeatResponse {
    pub error_code: i16,
    pub error_message: Option<Arc<str>>,
    pub member_id: Arc<str>,
    pub member_epoch: i32,
    pub heartbeat_interval_ms: i32,
    pub task_offset_interval_ms: i32,
    pub acceptable_recovery_lag: Option<i32>,
    pub status: Vec<Status>,
    pub active_tasks: Option<Vec<TaskIds>>,
    pub standby_tasks: Option<Vec<TaskIds>>,
    pub warmup_tasks: Option<Vec<TaskIds>>,
    pub endpoint_information_epoch: i32,
    pub partitions_by_user_endpoint: Option<Vec<EndpointToPartitions>>,
}

impl From<CommandError> for HeartbeatResponse {
    fn from(error: CommandError) -> Self {
        Self { error_code: error.code.code(), error_message: Some(error.message.into()), ..Self::default() }
    }
}

impl HeartbeatResponse {
    /// Writes the body of the response.
    pub fn put(&self, buf: &mut BytesMut, version: i16) {
        self.put_with(buf, version, None);
    }

    /// Writes the body of the response. If `endpoints` is given, this [encoded list](super::encode_list) replaces its own.
    pub fn put_with(&self, buf: &mut BytesMut, version: i16, endpoints: Option<&[u8]>) {
        0_i32.put(buf); // throttle time
        self.error_code.put(buf);
        self.error_message.put(buf);
        self.member_id.put(buf);
        self.member_epoch.put(buf);
        self.heartbeat_interval_ms.put(buf);
        if version == 0 {
            // Kafka no longer sets the recovery lag of this version.
            0_i32.put(buf);
        }
        self.task_offset_interval_ms.put(buf);
        if version >= 1 {
            self.acceptable_recovery_lag.map_or(-1, i64::from).put(buf);
        }
        self.status.put(buf);
        [&self.active_tasks, &self.standby_tasks, &self.warmup_tasks].into_iter().for_each(|tasks| tasks.put(buf));
        if version >= 1 {
            // Descriptions of topologies (KIP-1331) are never required: only a plugin could store them.
            false.put(buf);
        }
        self.endpoint_information_epoch.put(buf);
        match endpoints {
            Some(list) => buf.extend_from_slice(list),
            None => self.partitions_by_user_endpoint.put(buf),
        }
        put_no_tags(buf, true);
    }
}
