//! AlterMirror, an API of Coreline: creates, changes, promotes, reverses or deletes a mirror.

use crate::driver::{Caller, Mirrors};
use crate::host::MirrorHost;
use coreline_formats::error_code::CommandError;
use coreline_formats::protocol::mirror::{Action, AlterMirrorRequest, AlterMirrorResponse};
use coreline_security::acl_binding::Operation;
use std::rc::Rc;

/// Handles the request.
pub async fn handle<H: MirrorHost>(
    mirrors: &Rc<Mirrors<H>>,
    caller: Caller<'_>,
    request: AlterMirrorRequest,
) -> AlterMirrorResponse {
    // Alter on the cluster also allows to create ACLs, so a mirror cannot be used to gain permissions.
    let is_of_broker = matches!(
        Action::from_wire(request.action),
        Some(Action::CopyOffsets | Action::RewindOffsets | Action::ReportDemand)
    );
    let needed = if is_of_broker { Operation::ClusterAction } else { Operation::Alter };
    let altered = async {
        caller.rights.check_cluster(needed)?;
        Box::pin(mirrors.alter(request, caller)).await
    };
    match altered.await {
        Ok(messages) => AlterMirrorResponse { messages, ..AlterMirrorResponse::default() },
        Err(CommandError { code, message }) => {
            AlterMirrorResponse { error_code: code.code(), error_message: Some(message), messages: Vec::new() }
        }
    }
}
