//! Who may commit and fetch the offsets of a Streams group.

use super::state::StreamsGroup;
use coreline_formats::error_code::ErrorCode;

/// From this version on, OffsetCommit has member epochs.
const COMMIT_WITH_EPOCH: i16 = 9;

impl StreamsGroup {
    /// Checks whether a member may commit offsets of these partitions. A negative epoch comes from an admin client, which
    /// may commit only while the group has no members.
    ///
    /// A commit may be on its way while a heartbeat raises the member's epoch, and a refusal would abort a transaction. So
    /// an earlier epoch is accepted if the member has had the tasks of all partitions since then.
    pub(crate) fn validate_offset_commit<'a>(
        &self,
        member: &str,
        epoch: i32,
        api_version: i16,
        mut partitions: impl Iterator<Item = (&'a str, i32)>,
    ) -> Result<(), ErrorCode> {
        if epoch < 0 && self.members.is_empty() {
            return Ok(());
        }
        let current = &self.members.get(member).ok_or(ErrorCode::UnknownMemberId)?.current;
        if api_version < COMMIT_WITH_EPOCH {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let assigned_in = |topic: &str, partition: i32| {
            let subtopology = self.topology.as_ref()?.readers.get(topic)?;
            [&current.assigned, &current.revoking].iter().find_map(|roles| roles.active.get(subtopology, partition))
        };
        let is_own = |(topic, partition)| assigned_in(topic, partition).is_some_and(|since| since <= epoch);
        let is_valid = epoch == current.epoch || (epoch < current.epoch && partitions.all(is_own));
        if is_valid { Ok(()) } else { Err(ErrorCode::StaleMemberEpoch) }
    }

    /// Checks whether a member may fetch offsets. A request without member id and with epoch -1 comes from an admin
    /// client.
    pub(crate) fn validate_offset_fetch(&self, member: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        if member.is_none() && epoch < 0 {
            return Ok(());
        }
        let member = self.members.get(member.unwrap_or_default()).ok_or(ErrorCode::UnknownMemberId)?;
        if epoch == member.current.epoch { Ok(()) } else { Err(ErrorCode::StaleMemberEpoch) }
    }
}
