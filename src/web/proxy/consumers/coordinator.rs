//! Drives a [`Member`] asynchronously. It uses the consumer protocol (KIP-848), in which no request blocks during a rebalance, and
//! the broker computes the assignment.

use super::positions::Assignment;
use crate::proxy::caller::{Caller, RETRY_BACKOFF};
use coreline_client::groups::{TopicPartition, group_id};
use coreline_client::{grouped, str_bytes, topic_name};
use coreline_connection::{
    Commit, CoordinatorKind, Member, Membership, commit_errors, commit_request, coordinator_of, coordinator_request,
};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use coreline_rest_messages::{ApiError, code};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatResponse, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse,
};
use kafka_protocol::protocol::Request;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The last versions that name one group, and topics by name.
const FIND_VERSION: i16 = 3;
const COMMIT_VERSION: i16 = 9;
const FETCH_VERSION: i16 = 7;
const HEARTBEAT_VERSION: i16 = 1;
/// How long a request is repeated while the group has no coordinator.
const RETRY_MAX: Duration = Duration::from_secs(15);

/// The next offset to read and its metadata, by partition.
pub(super) type Commits = BTreeMap<TopicPartition, (i64, String)>;

/// What a member subscribes to.
#[derive(Clone, Debug)]
pub(super) enum Topics {
    Named(Vec<String>),
    /// A regular expression in RE2 syntax.
    Matching(String),
}

/// The result of a heartbeat.
#[derive(Debug)]
pub(super) enum Beat {
    /// The partitions that the member should have, and the time until the next heartbeat.
    Member(Assignment, Duration),
    /// The member has lost its partitions, and the next heartbeat joins again.
    Fenced,
}

/// One consumer's view of its group.
#[derive(Debug)]
pub(super) struct Coordinator {
    member: Member,
    /// True if the consumer has tried to join, and has not left since.
    is_member: bool,
    /// How long the coordinator waits for the member to release a partition.
    rebalance_timeout_ms: i32,
    node_id: Option<i32>,
}

impl Coordinator {
    pub(super) fn new(group: &str, member_id: String, rebalance_timeout: Duration) -> Self {
        let rebalance_timeout_ms = rebalance_timeout.as_millis().try_into().unwrap_or(i32::MAX);
        Self { member: Member::new(group, member_id), is_member: false, rebalance_timeout_ms, node_id: None }
    }

    /// Sends a request until `check` accepts the response, or finds an error that is not retriable.
    async fn call<Q: Request + Clone>(
        &mut self,
        caller: &Caller,
        version: i16,
        request: Q,
        check: fn(&Q::Response) -> Result<(), ApiError>,
    ) -> Result<Q::Response, ApiError> {
        let deadline = Instant::now() + RETRY_MAX;
        loop {
            let attempt = async {
                let response = caller.call(self.find(caller).await?, version, request.clone()).await?;
                check(&response).map(|()| response)
            };
            match attempt.await {
                Err(error) if error.is_retriable() && Instant::now() < deadline => self.node_id = None,
                result => return result,
            }
            sleep(RETRY_BACKOFF).await;
        }
    }

    async fn find(&mut self, caller: &Caller) -> Result<i32, ApiError> {
        if let Some(node_id) = self.node_id {
            return Ok(node_id);
        }
        let request = coordinator_request(CoordinatorKind::Group, self.member.group(), FIND_VERSION);
        let found = coordinator_of(caller.call_here(FIND_VERSION, request).await?, FIND_VERSION);
        ApiError::check(found.error_code, found.error_message.as_deref())?;
        Ok(*self.node_id.insert(found.node_id.0))
    }

    /// Joins the group or stays in it. Every heartbeat has all fields, so it does not matter whether the previous one arrived.
    pub(super) async fn heartbeat(
        &mut self,
        caller: &Caller,
        topics: &Topics,
        owned: impl Iterator<Item = (&TopicPartition, TopicId)>,
    ) -> Result<Beat, ApiError> {
        let (names, pattern) = match topics {
            Topics::Named(names) => (&names[..], ""),
            Topics::Matching(pattern) => (&[][..], pattern.as_str()),
        };
        let owned = grouped(owned.map(|(at, topic_id)| (topic_id.0, at.1)));
        let request = self.member.full_consumer_heartbeat(names, owned, self.rebalance_timeout_ms);
        let request = request.with_subscribed_topic_regex(Some(str_bytes(pattern)));
        self.is_member = true;
        let response = self.call(caller, HEARTBEAT_VERSION, request, check_coordinator).await?;
        match self.member.advanced(response.error_code, response.member_epoch) {
            Ok(Membership::Member) => {}
            Ok(Membership::Rejoin) => return Ok(Beat::Fenced),
            Err(refusal) if refusal == ErrorCode::UnsupportedVersion.code() => {
                return Err(ApiError::new(code::ILLEGAL_STATE, "a subscription requires the feature group.version=1"));
            }
            Err(refusal) => return Err(ApiError::of_kafka(refusal.into(), response.error_message.as_deref())),
        }
        let (image, mut assignment) = (caller.newest_image().await?, Assignment::new());
        for assigned in response.assignment.into_iter().flat_map(|assignment| assignment.topic_partitions) {
            // A topic that this node does not know yet is in the next response again.
            let Some(topic) = image.visible_topic_by_id(TopicId(assigned.topic_id)) else { continue };
            assignment.extend(assigned.partitions.iter().map(|index| ((topic.name.to_string(), *index), topic.id)));
        }
        Ok(Beat::Member(assignment, Duration::from_millis(response.heartbeat_interval_ms.max(1) as u64)))
    }

    /// Leaves the group. If that fails, the coordinator removes the member after its session timeout.
    pub(super) async fn leave(&mut self, caller: &Caller) {
        if std::mem::take(&mut self.is_member) {
            let request = self.member.leaving().consumer_heartbeat();
            let _ = self.call(caller, HEARTBEAT_VERSION, request, check_coordinator).await;
        }
    }

    pub(super) async fn commit(&mut self, caller: &Caller, commits: &Commits) -> Result<(), ApiError> {
        if commits.is_empty() {
            return Ok(());
        }
        let commits = commits
            .iter()
            .map(|((topic, index), (next, metadata))| (&**topic, *index, Commit { metadata, ..Commit::at(*next) }));
        let request =
            if self.is_member { self.member.commit(commits) } else { commit_request(self.member.group(), commits) };
        let check = |response: &OffsetCommitResponse| {
            commit_errors(response).try_for_each(|(topic, index, code)| check_partition(topic, index, code))
        };
        self.call(caller, COMMIT_VERSION, request, check).await.map(drop)
    }

    /// Returns the offsets of those partitions that have one.
    pub(super) async fn committed(
        &mut self,
        caller: &Caller,
        partitions: &[TopicPartition],
    ) -> Result<Commits, ApiError> {
        let topics = grouped(partitions.iter().map(|(topic, index)| (topic, *index))).into_iter().map(|(name, all)| {
            OffsetFetchRequestTopic::default().with_name(topic_name(name)).with_partition_indexes(all)
        });
        let request =
            OffsetFetchRequest::default().with_group_id(group_id(self.member.group())).with_require_stable(true);
        let check = |response: &OffsetFetchResponse| {
            ApiError::check(response.error_code, None)?;
            response.topics.iter().try_for_each(|topic| {
                let check = |index, error_code| check_partition(&topic.name, index, error_code);
                topic.partitions.iter().try_for_each(|partition| check(partition.partition_index, partition.error_code))
            })
        };
        let response = self.call(caller, FETCH_VERSION, request.with_topics(Some(topics.collect())), check).await?;
        let mut commits = Commits::new();
        for topic in &response.topics {
            for partition in topic.partitions.iter().filter(|partition| partition.committed_offset >= 0) {
                let commit = (partition.committed_offset, partition.metadata.as_deref().unwrap_or_default().to_owned());
                commits.insert((topic.name.to_string(), partition.partition_index), commit);
            }
        }
        Ok(commits)
    }
}

fn check_partition(topic: &str, index: i32, error_code: i16) -> Result<(), ApiError> {
    ApiError::check(error_code, None).map_err(|error| error.at(format_args!("{topic}-{index}")))
}

/// Fails if a heartbeat must be repeated. What any other error means is up to the member.
fn check_coordinator(response: &ConsumerGroupHeartbeatResponse) -> Result<(), ApiError> {
    let error = ApiError::check(response.error_code, response.error_message.as_deref()).err();
    error.filter(ApiError::is_retriable).map_or(Ok(()), Err)
}
