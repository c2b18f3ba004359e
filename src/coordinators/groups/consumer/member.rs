//! A member of a consumer group: its metadata and its current assignment.

use super::super::assignor::Assignment;
use super::super::records_consumer::{
    ClassicMemberMetadata, ConsumerGroupCurrentMemberAssignmentValue, ConsumerGroupMemberMetadataValue, TopicPartitions,
};
use super::super::timers::Deadline;
use std::sync::Arc;

/// Epoch of a static member that has left temporarily.
pub(super) const LEFT_STATIC: i32 = -2;

/// How far a member has moved towards the target assignment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum MemberState {
    /// The member has all partitions of its epoch.
    #[default]
    Stable,
    /// The member must revoke partitions before it can move to the next epoch.
    UnrevokedPartitions,
    /// The member is in the epoch of the target, and waits for partitions that other members have not revoked yet.
    UnreleasedPartitions,
    /// A newer broker wrote an unknown state: the member must rejoin.
    Unknown,
}

impl MemberState {
    pub(super) fn code(self) -> i8 {
        match self {
            Self::Stable => 0,
            Self::UnrevokedPartitions => 1,
            Self::UnreleasedPartitions => 2,
            Self::Unknown => 127,
        }
    }

    fn from_code(code: i8) -> Self {
        match code {
            0 => Self::Stable,
            1 => Self::UnrevokedPartitions,
            2 => Self::UnreleasedPartitions,
            _ => Self::Unknown,
        }
    }
}

/// The current assignment of a member. Reconciliation changes it; it is stored in one record.
///
/// Invariants: `assigned` and `revoking` have no partition in common; `revoking` is empty except in state
/// `UnrevokedPartitions`; the member owns the partitions of both.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CurrentAssignment {
    pub(super) epoch: i32,
    /// The epoch that the member knew when it was moved to the current one. It is still accepted, because the responses
    /// with later epochs may have been lost.
    pub(super) previous_epoch: i32,
    pub(super) state: MemberState,
    pub(super) assigned: Assignment,
    /// Partitions that the member must revoke, and has not reported as revoked yet.
    pub(super) revoking: Assignment,
}

impl CurrentAssignment {
    pub(super) fn from_record(value: &ConsumerGroupCurrentMemberAssignmentValue) -> Self {
        Self {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            state: MemberState::from_code(value.state),
            assigned: from_record(&value.assigned_partitions),
            revoking: from_record(&value.partitions_pending_revocation),
        }
    }

    pub(super) fn to_record(&self) -> ConsumerGroupCurrentMemberAssignmentValue {
        ConsumerGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state.code(),
            assigned_partitions: to_record(&self.assigned),
            partitions_pending_revocation: to_record(&self.revoking),
        }
    }
}

/// Converts the partitions of a record.
pub(in crate::groups) fn from_record(partitions: &[TopicPartitions]) -> Assignment {
    Assignment::from_parts(partitions.iter().map(|t| (t.topic_id, t.partitions.clone())))
}

/// Converts partitions for a record.
pub(in crate::groups) fn to_record(partitions: &Assignment) -> Vec<TopicPartitions> {
    let topics = partitions.topics();
    topics.map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions: partitions.to_vec() }).collect()
}

/// What a member reports about itself. Its requests change it; it is stored in one record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct MemberInfo {
    pub(super) instance: Option<Arc<str>>,
    pub(super) rack: Option<Arc<str>>,
    pub(super) client_id: Arc<str>,
    pub(super) client_host: Arc<str>,
    /// Names of the subscribed topics, ascending, without duplicates. Members with equal lists share one.
    pub(super) topics: Arc<[Arc<str>]>,
    /// The regular expression as received; an empty string stands for none.
    pub(super) regex: Option<Arc<str>>,
    pub(super) rebalance_timeout_ms: i32,
    pub(super) assignor: Option<Arc<str>>,
    /// Set if the member uses the classic protocol.
    pub(super) classic: Option<Arc<ClassicMemberMetadata>>,
}

impl MemberInfo {
    pub(super) fn from_record(value: ConsumerGroupMemberMetadataValue) -> Self {
        Self {
            instance: value.instance_id,
            rack: value.rack_id,
            client_id: value.client_id,
            client_host: value.client_host,
            topics: sorted_names(value.subscribed_topic_names),
            regex: value.subscribed_topic_regex,
            rebalance_timeout_ms: value.rebalance_timeout_ms,
            assignor: value.server_assignor,
            classic: value.classic_member_metadata.map(Arc::new),
        }
    }

    pub(super) fn to_record(&self) -> ConsumerGroupMemberMetadataValue {
        ConsumerGroupMemberMetadataValue {
            instance_id: self.instance.clone(),
            rack_id: self.rack.clone(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            subscribed_topic_names: self.topics.to_vec(),
            subscribed_topic_regex: self.regex.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            server_assignor: self.assignor.clone(),
            classic_member_metadata: self.classic.as_deref().cloned(),
        }
    }

    /// The regular expression that the member is subscribed to, if any.
    pub(super) fn regex(&self) -> Option<&Arc<str>> {
        self.regex.as_ref().filter(|regex| !regex.is_empty())
    }
}

/// Sorts a list of names and removes duplicates.
pub(super) fn sorted_names(mut names: Vec<Arc<str>>) -> Arc<[Arc<str>]> {
    names.sort_unstable();
    names.dedup();
    Arc::from(names)
}

/// A member of a consumer group.
#[derive(Clone, Debug, Default)]
pub(super) struct Member {
    pub(super) info: MemberInfo,
    pub(super) current: CurrentAssignment,
    pub(super) target: Assignment,
    /// The member is removed when this is due.
    pub(super) session: Deadline,
    /// Time to revoke partitions; for a member of the classic protocol, time to rejoin or to sync. The member is
    /// removed when this is due.
    pub(super) rebalance: Deadline,
}

impl Member {
    /// True if the member has all partitions of the target assignment with this epoch.
    pub(super) fn is_reconciled_to(&self, epoch: i32) -> bool {
        self.current.state == MemberState::Stable && self.current.epoch == epoch
    }

    pub(super) fn is_classic(&self) -> bool {
        self.info.classic.is_some()
    }
}
