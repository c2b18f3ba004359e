//! AlterMirror, an API of Coreline: creates, changes, promotes, reverses or deletes a mirror.

use super::support::cluster_rights::check_cluster;
use crate::Shard;
use crate::mirror::{Caller, Mirrors};
use crate::net::RequestContext;
use coreline_formats::error_code::CommandError;
use coreline_formats::protocol::mirror::{Action, AlterMirrorRequest, AlterMirrorResponse};
use coreline_io::Runtime;
use coreline_security::acl::Operation;
use std::rc::Rc;

pub(super) async fn handle<R: Runtime>(
    _shard: &Rc<Shard<R>>,
    mirrors: &Rc<Mirrors<R>>,
    context: &RequestContext,
    request: AlterMirrorRequest,
) -> AlterMirrorResponse {
    // Alter on the cluster also allows to create ACLs, so a mirror cannot be used to gain permissions.
    let is_of_broker = matches!(
        Action::from_wire(request.action),
        Some(Action::CopyOffsets | Action::RewindOffsets | Action::ReportDemand)
    );
    let needed = if is_of_broker { Operation::ClusterAction } else { Operation::Alter };
    let altered = async {
        check_cluster(&context.rights, needed)?;
        let client = context.watch_client();
        Box::pin(mirrors.alter(request, Caller { rights: &context.rights, is_gone: &|| client.is_gone() })).await
    };
    match altered.await {
        Ok(messages) => AlterMirrorResponse { messages, ..AlterMirrorResponse::default() },
        Err(CommandError { code, message }) => {
            AlterMirrorResponse { error_code: code.code(), error_message: Some(message), messages: Vec::new() }
        }
    }
}
