//! Requests to coordinators that need no member: finding the coordinator, and committing offsets.

use super::{Client, ClientResult, topic_name};
use coreline_formats::error_code::ErrorCode;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use kafka_protocol::messages::{
    FindCoordinatorRequest, FindCoordinatorResponse, GroupId, OffsetCommitRequest, OffsetCommitResponse,
};
use kafka_protocol::protocol::StrBytes;

/// The first version of FindCoordinator (Kafka 3.0) that has a list of keys instead of one.
const KEYS_VERSION: i16 = 4;

/// The type of a coordinator. The numbers are the key types of FindCoordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CoordinatorKind {
    /// Its keys are group ids.
    Group = 0,
    /// Its keys are transactional ids.
    Transaction = 1,
}

/// Creates the request for the coordinator of `key`, in the form of `version`.
pub fn coordinator_request(kind: CoordinatorKind, key: &str, version: i16) -> FindCoordinatorRequest {
    let (request, key) = (FindCoordinatorRequest::default().with_key_type(kind as i8), key.to_owned().into());
    if version >= KEYS_VERSION { request.with_coordinator_keys(vec![key]) } else { request.with_key(key) }
}

/// Returns the coordinator that a response names, or its error code.
pub fn coordinator_of(response: FindCoordinatorResponse, version: i16) -> Coordinator {
    let FindCoordinatorResponse { error_code, error_message, node_id, host, port, coordinators, .. } = response;
    let found = Coordinator::default().with_node_id(node_id).with_host(host).with_port(port);
    if version < KEYS_VERSION {
        return found.with_error_code(error_code).with_error_message(error_message);
    }
    coordinators.into_iter().next().unwrap_or_else(|| {
        let why = StrBytes::from_static_str("the FindCoordinator response has no coordinator");
        found.with_error_code(ErrorCode::UnknownServerError.code()).with_error_message(Some(why))
    })
}

impl Client {
    /// Asks this broker for the coordinator of a group id or transactional id. The caller reads its error code.
    ///
    /// # Errors
    /// See [`super::ClientError`].
    pub fn find_coordinator(&mut self, kind: CoordinatorKind, key: &str) -> ClientResult<Coordinator> {
        let version = self.version_of::<FindCoordinatorRequest>()?;
        Ok(coordinator_of(self.call_version(&coordinator_request(kind, key, version), version)?, version))
    }
}

/// Returns the id of a group as messages have it.
pub fn group_id(group: &str) -> GroupId {
    GroupId(group.to_owned().into())
}

/// Where a group continues in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Commit<'a> {
    /// The offset after the last processed record.
    pub next: i64,
    /// The leader epoch of that record; -1 if it is unknown.
    pub leader_epoch: i32,
    /// Any text, which the coordinator stores with the offset.
    pub metadata: &'a str,
}

impl Commit<'_> {
    /// Creates a commit that has only an offset.
    pub const fn at(next: i64) -> Self {
        Self { next, leader_epoch: -1, metadata: "" }
    }
}

/// Creates the request that commits offsets for a group without members. The partitions of a topic must be adjacent.
pub fn commit_request<'a>(
    group: &str,
    commits: impl IntoIterator<Item = (&'a str, i32, Commit<'a>)>,
) -> OffsetCommitRequest {
    let mut topics = Vec::<OffsetCommitRequestTopic>::new();
    for (topic, index, Commit { next, leader_epoch, metadata }) in commits {
        let one = OffsetCommitRequestPartition::default().with_partition_index(index).with_committed_offset(next);
        let one =
            one.with_committed_leader_epoch(leader_epoch).with_committed_metadata(Some(metadata.to_owned().into()));
        match topics.last_mut().filter(|last| last.name.as_str() == topic) {
            Some(last) => last.partitions.push(one),
            None => {
                topics.push(OffsetCommitRequestTopic::default().with_name(topic_name(topic)).with_partitions(vec![one]))
            }
        }
    }
    OffsetCommitRequest::default()
        .with_group_id(group_id(group))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(topics)
}

/// Returns the topic, the partition and the error code of each offset that was not committed.
pub fn commit_errors(response: &OffsetCommitResponse) -> impl Iterator<Item = (&str, i32, i16)> {
    response.topics.iter().flat_map(|topic| {
        let failed = topic.partitions.iter().filter(|partition| partition.error_code != 0);
        failed.map(|partition| (topic.name.as_str(), partition.partition_index, partition.error_code))
    })
}
