//! SyncGroup: the leader of a classic group sends the assignment, and each member gets its part.

use super::support::group_client::{check, client, unless_gone};
use super::support::response_of::response_of;
use coreline_coordinators::groups::Request;
use coreline_formats::error_code::ErrorCode;
use coreline_node::coordinator::groups::Groups;
use coreline_node::net::RequestContext;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::{SyncGroupRequest, SyncGroupResponse};
use std::rc::Rc;

pub(super) async fn handle(
    groups: &Rc<Groups>,
    context: &RequestContext,
    request: SyncGroupRequest,
) -> SyncGroupResponse {
    // A copy, because a slice would keep the whole request in memory until the leader sends the assignment.
    let group = request.group_id.to_string();
    let result = match check(context, Operation::Read, &group) {
        Ok(()) => {
            let called = unless_gone(context, groups.call(&group, &client(context), Request::SyncGroup(request))).await;
            response_of!(called, groups::SyncGroup)
        }
        Err(code) => Err(code),
    };
    result.unwrap_or_else(|code| {
        // The rebalance is lost, and the member must join again. Java's consumers do not expect the other code here:
        // they would throw an exception at the application.
        let is_loading = code == ErrorCode::CoordinatorLoadInProgress;
        let code = if is_loading { ErrorCode::RebalanceInProgress } else { code };
        SyncGroupResponse::default().with_error_code(code.code())
    })
}
