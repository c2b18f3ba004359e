//! Group coordination as pure state machines: classic groups, consumer groups (KIP-848), the membership of share groups
//! (KIP-932), Streams groups (KIP-1071), and committed offsets.
//!
//! A `Coordinator` manages all groups of one partition of `__consumer_offsets`. It takes the time, a view of the topics
//! and an [`Event`], and returns [`Effects`]: records for the partition and responses for clients, like every
//! [coordinator](crate::coordinator).
//!
//! | file | job |
//! | --- | --- |
//! | `coordinator` | finds the group that an event is about |
//! | `requests` | passes requests to their groups; creates and lists groups |
//! | `delete_groups` | which groups may be deleted |
//! | `replay` | rebuilds groups and offsets from the records |
//! | `failed_groups` | groups with records that cannot be decoded |
//! | `long_steps` | which steps may take long |
//! | `seen_topics` | the topics that the client of a request may describe |
//! | `classic` | groups whose members elect a leader that assigns the partitions |
//! | `consumer` | groups whose partitions are assigned by the coordinator |
//! | `share` | groups whose members share partitions |
//! | `streams` | groups of Kafka Streams applications, whose tasks are assigned by the coordinator |
//! | `assignor` | how the coordinator divides partitions among members |
//! | `offsets`, `offset_fetch`, `offset_delete` | committed offsets |
//! | `copied_offsets` | offsets that a mirror copies from another cluster |
//! | `transactional_offsets` | offsets that are pending until their transaction ends |
//! | `offset_expiration` | when offsets and empty groups are deleted |
//! | `renamed_topics` | offsets follow their topic into the trash and out of it |
//! | `timers` | the queue of all deadlines |
//! | `records`, `records_consumer` | records of the topic |
//! | `config` | settings |
//! | `group_metrics`, `positions` | numbers of groups and their offsets, for metrics; what groups read, for their lag |

pub(crate) mod assignor;
pub(crate) mod classic;
pub mod config;
pub(crate) mod consumer;
pub mod coordinator;
pub mod copied_offsets;
mod delete_groups;
mod failed_groups;
mod group_metrics;
mod long_steps;
mod offset_delete;
mod offset_expiration;
mod offset_fetch;
pub(crate) mod offsets;
mod positions;
pub mod records;
pub mod records_consumer;
mod renamed_topics;
mod replay;
mod requests;
mod seen_topics;
pub mod share;
pub mod streams;
#[cfg(test)]
mod tests;
pub(crate) mod timers;
mod transactional_offsets;

pub use crate::coordinator::{Client, Now, Record, Token};
pub use coordinator::Coordinator;
pub use group_metrics::{CommittedOffsets, GroupSurvey};
pub use long_steps::LONG_STEP_ELEMENTS;
pub use offset_expiration::DeletedTopics;
pub use positions::GroupPositions;
pub use transactional_offsets::Ended;

use crate::coordinator::ListPart;
use crate::share_state::progress::{ProgressRequest, ProgressResponse};
use coreline_formats::error_code::CommandError;
use coreline_formats::ids::{ProducerId, TopicId};
use coreline_formats::log::transaction_verification::VerificationGuard;
use coreline_formats::protocol::streams_group;
use coreline_security::authorizer::ClientRights;
use kafka_protocol::messages as codec;
use std::sync::Arc;

/// A request to the coordinator, always about groups of its partition. The driver splits requests that name several
/// groups, and merges the responses.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "Kafka's own names")]
pub enum Request {
    JoinGroup(codec::JoinGroupRequest),
    SyncGroup(codec::SyncGroupRequest),
    Heartbeat(codec::HeartbeatRequest),
    LeaveGroup(codec::LeaveGroupRequest),
    OffsetCommit(codec::OffsetCommitRequest),
    /// The driver has verified the transaction. `guard` is the log's guard from that verification, if one was needed.
    /// `topic_ids` are the ids that the request's topics had before, in order: by now, other topics may have their
    /// names.
    TxnOffsetCommit {
        request: codec::TxnOffsetCommitRequest,
        topic_ids: Vec<TopicId>,
        guard: Option<VerificationGuard>,
    },
    /// One group of an OffsetFetch request; `None` for its topics asks for all topics of the group.
    OffsetFetch {
        group: codec::offset_fetch_request::OffsetFetchRequestGroup,
        require_stable: bool,
    },
    OffsetDelete(codec::OffsetDeleteRequest),
    CopyOffsets(copied_offsets::CopyOffsets),
    DescribeGroup(codec::GroupId),
    DeleteGroup(codec::GroupId),
    /// Lists some groups of this partition: those that follow the id `after`. Empty filters match every group.
    ListGroups {
        request: codec::ListGroupsRequest,
        after: Option<Arc<str>>,
    },
    ConsumerGroupHeartbeat(codec::ConsumerGroupHeartbeatRequest),
    ConsumerGroupDescribe(codec::GroupId),
    StreamsGroupHeartbeat(Box<streams_group::HeartbeatRequest>),
    StreamsGroupDescribe(Arc<str>),
    ShareGroupHeartbeat(codec::ShareGroupHeartbeatRequest),
    ShareGroupDescribe(codec::GroupId),
    /// Asks for the status of a share group. With `create`, an id that no group has becomes that of an empty share group.
    FindShareGroup {
        group: Arc<str>,
        create: bool,
    },
    /// Changes the topics in which a share group may have state. The group must be empty.
    ChangeShareTopics {
        group: Arc<str>,
        add: Vec<TopicId>,
        remove: Vec<TopicId>,
    },
    /// Reads or changes the state of a share group's share-partitions.
    ShareProgress {
        group: Arc<str>,
        request: ProgressRequest,
    },
    /// Discards the unreadable records of a group.
    Discard(crate::unreadable::Discard),
}

/// The response to the [`Request`] of the same name.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs, reason = "Kafka's own names")]
pub enum Response {
    JoinGroup(codec::JoinGroupResponse),
    SyncGroup(codec::SyncGroupResponse),
    Heartbeat(codec::HeartbeatResponse),
    LeaveGroup(codec::LeaveGroupResponse),
    OffsetCommit(codec::OffsetCommitResponse),
    TxnOffsetCommit(codec::TxnOffsetCommitResponse),
    OffsetFetch(codec::offset_fetch_response::OffsetFetchResponseGroup),
    OffsetDelete(codec::OffsetDeleteResponse),
    CopyOffsets(Result<copied_offsets::HeldOffsets, coreline_formats::error_code::ErrorCode>),
    DescribeGroup(codec::describe_groups_response::DescribedGroup),
    DeleteGroup(codec::delete_groups_response::DeletableGroupResult),
    ListGroups(ListPart<codec::list_groups_response::ListedGroup>),
    ConsumerGroupHeartbeat(codec::ConsumerGroupHeartbeatResponse),
    ConsumerGroupDescribe(codec::consumer_group_describe_response::DescribedGroup),
    StreamsGroupHeartbeat(streams::HeartbeatResult),
    StreamsGroupDescribe(streams::Description),
    ShareGroupHeartbeat(codec::ShareGroupHeartbeatResponse),
    ShareGroupDescribe(codec::share_group_describe_response::DescribedGroup),
    FindShareGroup(Result<share::ShareGroupStatus, CommandError>),
    ShareProgress(Result<ProgressResponse, CommandError>),
    ChangeShareTopics(Result<share::ShareGroupStatus, CommandError>),
    Discard(Vec<String>),
}

/// An input of the coordinator.
#[derive(Clone, Debug)]
#[allow(
    clippy::large_enum_variant,
    reason = "events are handled one at a time and at once: a box would cost an allocation per request"
)]
pub enum Event {
    /// A client sent a request.
    Request {
        /// Identifies the request.
        token: Token,
        /// The client.
        client: Client,
        /// The request.
        request: Request,
    },
    /// The client of a request has disconnected and does not need the response. Its membership lasts until its session
    /// expires.
    Gone(Token),
    /// Time has passed; due at the coordinator's next deadline.
    Tick,
    /// Topics were created, deleted or changed.
    TopicsChanged,
    /// Topics were deleted, given by name and id: their offsets are deleted, too. A separate [`Event::TopicsChanged`]
    /// is sent as well.
    TopicsDeleted(DeletedTopics),
    /// Topics went into the trash or came back, given by their earlier name and their id: their offsets follow them.
    TopicsRenamed(DeletedTopics),
    /// The settings of single groups changed. The event has the settings of all groups that have any. Members learn the
    /// new settings from their next heartbeat response.
    Configured(Arc<config::GroupConfigs>),
    /// The marker of a producer's transaction was written to the partition.
    TransactionEnded {
        /// Id of the producer.
        producer: ProducerId,
        /// Which of its transactions ended, and how.
        ended: Ended,
    },
}

/// A rebalance that has begun a new generation of a group. The driver logs and counts it.
#[derive(Clone, Debug)]
pub struct Rebalance {
    /// The group.
    pub group: Arc<str>,
    /// The new generation, or the new epoch of a consumer group.
    pub generation: i32,
    /// Number of members.
    pub members: usize,
    /// `client.id` and address of the client whose request completed the rebalance. If its time was over, those of a
    /// member that joined in it, and `None` if no member is new.
    pub client: Option<(Arc<str>, Arc<str>)>,
}

/// The effects of one step.
pub type Effects = crate::coordinator::Effects<Response, Rebalance>;

/// The metadata of a topic that group coordination needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// Id of the topic.
    pub id: TopicId,
    /// Name of the topic.
    pub name: Arc<str>,
    /// Number of partitions.
    pub partitions: i32,
    /// For each partition, the racks that hold replicas; empty if no broker has a rack.
    pub racks: Vec<Vec<Arc<str>>>,
}

/// The cluster's topics at the time of a step.
pub trait Topics {
    /// The topic with this name.
    fn by_name(&self, name: &str) -> Option<Topic>;
    /// The id of the topic with this name. Called for every topic of every request for offsets, so it should be fast.
    fn id_of(&self, name: &str) -> Option<TopicId> {
        self.by_name(name).map(|topic| topic.id)
    }
    /// The id and the number of partitions of the topic with this name. It should not take longer for a large topic.
    fn shape_of(&self, name: &str) -> Option<(TopicId, i32)> {
        self.by_name(name).map(|topic| (topic.id, topic.partitions))
    }
    /// The topic with this id.
    fn by_id(&self, id: TopicId) -> Option<Topic>;
    /// The present name of a topic that is in the trash or has been there. In the trash, it is a hidden name, and the other
    /// methods do not find the topic.
    fn renamed(&self, _id: TopicId) -> Option<Arc<str>> {
        None
    }
    /// True if there is such a topic.
    fn has_renamed(&self) -> bool {
        false
    }
    /// True if a topic belongs to a mirror. A promoted one does, until its mirror is deleted.
    fn has_mirror(&self, _id: TopicId) -> bool {
        false
    }
    /// True while a restore sets the positions of groups in a topic. No member can have read it yet, so a tool may set them even
    /// in groups with members. These wait for that, or they would apply `auto.offset.reset`.
    fn awaits_positions(&self, _id: TopicId) -> bool {
        false
    }
    /// All topic names, for regular expressions.
    fn names(&self) -> Vec<Arc<str>>;
    /// The number of partitions of all topics. It only tells which steps may take long, and is asked before most of them.
    fn partition_count(&self) -> usize {
        0
    }
    /// Changes whenever any topic changes.
    fn epoch(&self) -> u64;
    /// The rights that limit which topics regular expressions find; `None` if they find all.
    fn rights(&self) -> Option<&ClientRights> {
        None
    }
    /// Changes whenever regular expressions may find others than before.
    fn names_version(&self) -> u64 {
        self.epoch()
    }
}
