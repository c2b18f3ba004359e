//! ConsumerGroupHeartbeat: with this API a member joins a consumer group, stays in it, and leaves it (KIP-848).

use super::support::group_client::{check_consumer_protocol, client, record_shard};
use super::support::response_of::response_of;
use coreline_coordinators::groups::Request;
use coreline_formats::error_code::ErrorCode;
use coreline_node::coordinator::groups::Groups;
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};
use kafka_protocol::protocol::StrBytes;
use std::rc::Rc;

pub(super) async fn handle(
    groups: &Rc<Groups>,
    context: &RequestContext,
    request: ConsumerGroupHeartbeatRequest,
) -> ConsumerGroupHeartbeatResponse {
    let group = request.group_id.clone();
    record_shard(groups, context, &group);
    let result = match check_consumer_protocol(groups).and_then(|()| check_rights(context, &request)) {
        Ok(()) if group.is_empty() => {
            // Another node may coordinate the group of this name, but none can use it.
            return ConsumerGroupHeartbeatResponse::default()
                .with_error_code(ErrorCode::InvalidRequest.code())
                .with_error_message(Some(StrBytes::from_static_str("GroupId can't be empty.")));
        }
        Ok(()) => groups.call(&group, &client(context), Request::ConsumerGroupHeartbeat(request)).await,
        Err(code) => Err(code),
    };
    response_of!(result, groups::ConsumerGroupHeartbeat)
        .unwrap_or_else(|code| ConsumerGroupHeartbeatResponse::default().with_error_code(code.code()))
}

/// Checks that the client may use the group, and may know of every topic that it names. Those that a regular expression
/// finds are left to the coordinator.
fn check_rights(context: &RequestContext, request: &ConsumerGroupHeartbeatRequest) -> Result<(), ErrorCode> {
    context.rights.check(Operation::Read, Resource::Group(&request.group_id))?;
    let mut topics = request.subscribed_topic_names.iter().flatten();
    topics.try_for_each(|name| context.rights.check(Operation::Describe, Resource::Topic(name)))
}
