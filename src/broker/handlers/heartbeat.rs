//! Heartbeat: keeps a member of a classic group alive, and tells the member when it must join again.

use super::support::group_client::{check, client, record_shard};
use super::support::response_of::response_of;
use coreline_coordinators::groups::Request;
use coreline_formats::error_code::ErrorCode;
use coreline_node::coordinator::groups::Groups;
use coreline_node::net::RequestContext;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::{HeartbeatRequest, HeartbeatResponse};
use std::rc::Rc;

pub(super) async fn handle(
    groups: &Rc<Groups>,
    context: &RequestContext,
    request: HeartbeatRequest,
) -> HeartbeatResponse {
    let group = request.group_id.clone();
    record_shard(groups, context, &group);
    let result = match check(context, Operation::Read, &group) {
        Ok(()) => {
            response_of!(groups.call(&group, &client(context), Request::Heartbeat(request)).await, groups::Heartbeat)
        }
        Err(code) => Err(code),
    };
    match result {
        Ok(response) => response,
        // As in Kafka: the coordinator is about to know its members again. After the error, some clients would leave.
        Err(ErrorCode::CoordinatorLoadInProgress) => HeartbeatResponse::default(),
        Err(code) => HeartbeatResponse::default().with_error_code(code.code()),
    }
}
