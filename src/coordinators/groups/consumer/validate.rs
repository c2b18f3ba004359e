//! Validation of requests to a consumer group: missing or invalid fields, member ids, instance ids and epochs.

use super::super::assignor::Assignment;
use super::super::config::GroupsConfig;
use super::super::requests::check_texts;
use super::member::{LEFT_STATIC, Member};
use super::state::ConsumerGroup;
use coreline_formats::error_code::{CommandError, ErrorCode};
use kafka_protocol::messages as codec;
use std::sync::Arc;

/// From this version on, members generate their own ids (KIP-1082).
const MEMBER_ID_REQUIRED: i16 = 1;

/// Maximum length of a string in a key of `__consumer_offsets`.
const TEXT_MAX: usize = i16::MAX as usize;

/// From this version on, OffsetCommit has member epochs.
const COMMIT_WITH_EPOCH: i16 = 9;

/// Checks everything that does not depend on the group.
pub(crate) fn validate_heartbeat(
    config: &GroupsConfig,
    api_version: i16,
    request: &codec::ConsumerGroupHeartbeatRequest,
) -> Result<(), CommandError> {
    let invalid = |message: String| Err(CommandError::new(ErrorCode::InvalidRequest, message));
    let needs_id = api_version >= MEMBER_ID_REQUIRED || request.member_epoch > 0 || request.member_epoch == -1;
    check_texts(&[
        ("MemberId", Some(request.member_id.as_str()).filter(|id| needs_id || !id.is_empty())),
        ("GroupId", Some(&request.group_id)),
        ("InstanceId", request.instance_id.as_deref()),
        ("RackId", request.rack_id.as_deref()),
    ])?;
    if request.subscribed_topic_regex.as_ref().is_some_and(|regex| regex.len() > TEXT_MAX) {
        let message = format!("SubscribedTopicRegex can't be longer than {TEXT_MAX} bytes.");
        return Err(CommandError::new(ErrorCode::InvalidRegularExpression, message));
    }
    match request.member_epoch {
        0 if request.rebalance_timeout_ms == -1 => {
            return invalid("RebalanceTimeoutMs must be provided in first request.".to_owned());
        }
        0 if request.topic_partitions.as_ref().is_none_or(|owned| !owned.is_empty()) => {
            return invalid("TopicPartitions must be empty when (re-)joining.".to_owned());
        }
        0 if request.subscribed_topic_names.is_none() && request.subscribed_topic_regex.is_none() => {
            let message = "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining.";
            return invalid(message.to_owned());
        }
        LEFT_STATIC if request.instance_id.is_none() => return invalid("InstanceId can't be null.".to_owned()),
        epoch if epoch < LEFT_STATIC => return invalid("MemberEpoch is invalid.".to_owned()),
        _ => {}
    }
    match &request.server_assignor {
        Some(name) if !config.consumer_assignors.iter().any(|known| **known == **name) => {
            let supported = config.consumer_assignors.join(", ");
            let message =
                format!("ServerAssignor {} is not supported. Supported assignors: {supported}.", name.as_str());
            Err(CommandError::new(ErrorCode::UnsupportedAssignor, message))
        }
        _ => Ok(()),
    }
}

impl ConsumerGroup {
    pub(super) fn unknown_member(&self, id: &str) -> CommandError {
        let message = format!("Member {id} is not a member of group {}.", self.id);
        CommandError::new(ErrorCode::UnknownMemberId, message)
    }

    /// The member with this id, static or not.
    pub(super) fn member(&self, id: &str) -> Result<&Member, CommandError> {
        self.members.get(id).ok_or_else(|| self.unknown_member(id))
    }

    /// Checks `group.consumer.max.size`. A static member that was restarted has another member id, and takes its own place.
    pub(super) fn check_size(
        &self,
        config: &GroupsConfig,
        member: &str,
        instance: Option<&str>,
    ) -> Result<(), CommandError> {
        let max = usize::try_from(config.consumer_max_size).unwrap_or(0);
        let has_place =
            self.members.contains_key(member) || instance.is_some_and(|i| self.static_members.contains_key(i));
        if self.members.len() >= max && !has_place {
            let message = format!("The consumer group has reached its maximum capacity of {max} members.");
            return Err(CommandError::new(ErrorCode::GroupMaxSizeReached, message));
        }
        Ok(())
    }

    /// Checks the epoch of a heartbeat. It must be the member's current one. The previous epoch is accepted, too, if
    /// the member reports no partitions but its own, including those that it must revoke: then the responses with later
    /// epochs were lost. Epoch 0 is always accepted: the member rejoins without partitions.
    pub(super) fn check_epoch(member: &Member, epoch: i32, owned: Option<&Assignment>) -> Result<(), CommandError> {
        let current = &member.current;
        let relation = match epoch.cmp(&current.epoch) {
            _ if epoch == 0 => return Ok(()),
            std::cmp::Ordering::Equal => return Ok(()),
            std::cmp::Ordering::Greater => "greater",
            std::cmp::Ordering::Less => {
                let is_own = |owned: &Assignment| owned.is_subset(&current.assigned.union(&current.revoking));
                if epoch == current.previous_epoch && owned.is_some_and(is_own) {
                    return Ok(());
                }
                "smaller"
            }
        };
        let message = format!(
            "The consumer group member has a {relation} member epoch ({epoch}) than the one known by the group \
             coordinator ({}). The member must abandon all its partitions and rejoin.",
            current.epoch
        );
        Err(CommandError::new(ErrorCode::FencedMemberEpoch, message))
    }

    /// The member with this instance id. Fails if a request comes from another member.
    pub(super) fn check_instance(&self, id: &str, instance: &str) -> Result<&Arc<str>, CommandError> {
        let Some(owner) = self.static_members.get(instance) else {
            let message = format!("Instance id {instance} is unknown.");
            return Err(CommandError::new(ErrorCode::UnknownMemberId, message));
        };
        if **owner != *id {
            let message = format!("Static member {id} with instance id {instance} was fenced by member {owner}.");
            return Err(CommandError::new(ErrorCode::FencedInstanceId, message));
        }
        Ok(owner)
    }

    /// Checks that a joining member may take over an instance id: the old member must have left temporarily.
    pub(super) fn check_released(&self, old_member: &Arc<str>, id: &str, instance: &str) -> Result<(), CommandError> {
        let member = &self.members[old_member];
        if member.is_classic() || member.current.epoch == LEFT_STATIC {
            return Ok(());
        }
        let message = format!(
            "Static member {id} with instance id {instance} cannot join the group because the instance id is owned by \
             {old_member} member."
        );
        Err(CommandError::new(ErrorCode::UnreleasedInstanceId, message))
    }

    /// Checks whether a member may commit offsets. A negative epoch comes from an admin client, which may commit only
    /// while the group has no members.
    pub(crate) fn validate_offset_commit(&self, member: &str, epoch: i32, api_version: i16) -> Result<(), ErrorCode> {
        if epoch < 0 && self.members.is_empty() {
            return Ok(());
        }
        let member = self.member(member).map_err(|refused| refused.code)?;
        if !member.is_classic() && api_version < COMMIT_WITH_EPOCH {
            return Err(ErrorCode::UnsupportedVersion);
        }
        check_offset_epoch(member, epoch)
    }

    /// Checks whether a member may fetch offsets. A request without member id and with epoch -1 comes from an admin
    /// client.
    pub(crate) fn validate_offset_fetch(&self, member: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        if member.is_none() && epoch < 0 {
            return Ok(());
        }
        let member = self.member(member.unwrap_or_default()).map_err(|refused| refused.code)?;
        check_offset_epoch(member, epoch)
    }
}

fn check_offset_epoch(member: &Member, epoch: i32) -> Result<(), ErrorCode> {
    match (epoch == member.current.epoch, member.is_classic()) {
        (true, _) => Ok(()),
        (false, true) => Err(ErrorCode::IllegalGeneration),
        (false, false) => Err(ErrorCode::StaleMemberEpoch),
    }
}
