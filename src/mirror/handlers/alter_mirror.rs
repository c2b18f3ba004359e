//! AlterMirror, an API of Coreline: creates, changes, promotes, reverses or deletes a mirror.

use crate::driver::{Caller, Mirrors};
use coreline_formats::error_code::CommandError;
use coreline_formats::protocol::mirror::{Action, AlterMirrorRequest, AlterMirrorResponse, Appended};
use coreline_security::acl_binding::Operation;
use std::rc::Rc;

/// Handles the request.
pub(crate) async fn handle(
    mirrors: &Rc<Mirrors>,
    caller: Caller<'_>,
    request: AlterMirrorRequest,
) -> AlterMirrorResponse {
    // Alter on the cluster also allows to create ACLs, so a mirror cannot be used to gain permissions.
    let action = Action::from_wire(request.action);
    let is_of_broker =
        matches!(action, Some(Action::CopyOffsets | Action::RewindOffsets | Action::ReportDemand | Action::ListGroups));
    let needed = if is_of_broker { Operation::ClusterAction } else { Operation::Alter };
    let altered = async {
        caller.rights.check_cluster(needed)?;
        if action == Some(Action::CheckPromote) {
            let preview = serde_json::to_vec(&Box::pin(mirrors.preview(&request)).await?).expect("it has no maps");
            return Ok(AlterMirrorResponse { preview: Appended(preview.into()), ..AlterMirrorResponse::default() });
        }
        let messages = Box::pin(mirrors.alter(request, caller)).await?;
        Ok(AlterMirrorResponse { messages, ..AlterMirrorResponse::default() })
    };
    altered.await.unwrap_or_else(|CommandError { code, message }| AlterMirrorResponse {
        error_code: code.code(),
        error_message: Some(message),
        ..AlterMirrorResponse::default()
    })
}
