//! DeleteGroups: decides whether a group may be deleted, and deletes it with its offsets.

use super::coordinator::{Context, Groups};
use coreline_formats::error_code::ErrorCode;
use kafka_protocol::messages as codec;

pub(super) fn delete_group(
    cx: &mut Context<'_>,
    groups: &mut Groups,
    id: codec::GroupId,
) -> codec::delete_groups_response::DeletableGroupResult {
    let code = match groups.get_mut(id.as_str()) {
        None => ErrorCode::GroupIdNotFound,
        Some(slot) if !slot.group.is_empty() => ErrorCode::NonEmptyGroup,
        Some(slot) => {
            slot.offsets.delete_all(id.as_str(), cx);
            slot.group.tombstones(cx);
            groups.remove(id.as_str());
            ErrorCode::None
        }
    };
    codec::delete_groups_response::DeletableGroupResult::default().with_group_id(id).with_error_code(code as i16)
}
