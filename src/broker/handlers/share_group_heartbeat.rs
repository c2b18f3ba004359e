//! ShareGroupHeartbeat: with this API a member joins a share group, stays in it, and leaves it (KIP-932).

use super::support::group_client::{client, record_shard};
use super::support::response_of::response_of;
use coreline_cluster::controller::features::SHARE_VERSION;
use coreline_coordinators::groups::Request;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::protocol::codec::text;
use coreline_node::coordinator::groups::{Groups, require_feature};
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};
use std::rc::Rc;

pub(super) async fn handle(
    groups: &Rc<Groups>,
    context: &RequestContext,
    request: ShareGroupHeartbeatRequest,
) -> ShareGroupHeartbeatResponse {
    let failed = |code: ErrorCode| ShareGroupHeartbeatResponse::default().with_error_code(code.code());
    let refused = |error: CommandError| failed(error.code).with_error_message(Some(text(&error.message)));
    let group = request.group_id.clone();
    record_shard(groups, context, &group);
    if let Err(error) = require_feature(groups, SHARE_VERSION) {
        return refused(error);
    }
    if let Err(code) = check_rights(context, &request) {
        return failed(code);
    }
    if group.is_empty() {
        // Another node may coordinate the group of this name, but none can use it.
        return refused(CommandError::new(ErrorCode::InvalidRequest, "GroupId can't be empty."));
    }
    let result = groups.call(&group, &client(context), Request::ShareGroupHeartbeat(request)).await;
    response_of!(result, groups::ShareGroupHeartbeat).unwrap_or_else(failed)
}

/// Checks that the client may use the group, and may know of every topic that it names.
fn check_rights(context: &RequestContext, request: &ShareGroupHeartbeatRequest) -> Result<(), ErrorCode> {
    context.rights.check(Operation::Read, Resource::Group(&request.group_id))?;
    let mut topics = request.subscribed_topic_names.iter().flatten();
    topics.try_for_each(|name| context.rights.check(Operation::Describe, Resource::Topic(name)))
}
