//! AlterRoles, an API of Coreline: adds users to a role, or removes them.

use super::support::metadata_access::MetadataAccess;
use coreline_cluster::controller::commands::{RoleAlteration, SecurityCommand};
use coreline_cluster::controller::{Command, CommandError, Outcome};
use coreline_formats::protocol::roles::{AlterRolesRequest, AlterRolesResponse};
use coreline_security::acl_binding::Operation;

pub(super) async fn handle(node: &MetadataAccess<'_>, request: AlterRolesRequest) -> AlterRolesResponse {
    match alter(node, request).await {
        Ok(()) => AlterRolesResponse::default(),
        Err(CommandError { code, message }) => {
            AlterRolesResponse { error_code: code.code(), error_message: Some(message) }
        }
    }
}

async fn alter(node: &MetadataAccess<'_>, request: AlterRolesRequest) -> Result<(), CommandError> {
    node.rights.check_cluster(Operation::Alter)?;
    let AlterRolesRequest { role, users, are_members, validate_only } = request;
    let alteration = RoleAlteration { role, users, are_members };
    alteration.check(&node.image())?;
    if validate_only {
        return Ok(());
    }
    match node.controller.submit(Command::Security(SecurityCommand::AlterRole(alteration))).await? {
        Outcome::Items(results) => results.into_iter().collect(),
        other => unreachable!("expected a result for each user, got {other:?}"),
    }
}
