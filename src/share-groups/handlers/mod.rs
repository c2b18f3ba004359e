//! The APIs with which share groups get records and manage their offsets, one in each file. The group coordinator serves those
//! about members.

pub(crate) mod alter_share_group_offsets;
pub(crate) mod delete_share_group_offsets;
pub(crate) mod describe_share_group_offsets;
pub(crate) mod redrive_records;
pub(crate) mod share_call;
pub(crate) mod share_fetch;

use crate::driver::refusal;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_security::acl_binding::Operation;
use coreline_security::{Resource, Rights};

/// Checks that the client may do something with a group, and that the group's id is not empty.
fn check_group(rights: &Rights, operation: Operation, group: &str) -> Result<(), CommandError> {
    rights.check(operation, Resource::Group(group)).map_err(refusal)?;
    if group.is_empty() { Err(refusal(ErrorCode::InvalidGroupId)) } else { Ok(()) }
}
