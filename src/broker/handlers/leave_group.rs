//! LeaveGroup: removes members from a classic group. Before version 3 a request names one member, since then several (KIP-345).

use super::support::group_client::{check, client};
use super::support::response_of::response_of;
use coreline_coordinators::groups::Request;
use coreline_node::coordinator::groups::Groups;
use coreline_node::net::RequestContext;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};
use std::rc::Rc;

/// The first version with several members in a request.
const MULTIPLE: i16 = 3;

pub(super) async fn handle(
    groups: &Rc<Groups>,
    context: &RequestContext,
    mut request: LeaveGroupRequest,
) -> LeaveGroupResponse {
    let version = context.request.header.api_version;
    if version < MULTIPLE {
        request.members = vec![MemberIdentity::default().with_member_id(request.member_id.clone())];
    }
    let group = request.group_id.clone();
    let result = match check(context, Operation::Read, &group) {
        Ok(()) => {
            response_of!(groups.call(&group, &client(context), Request::LeaveGroup(request)).await, groups::LeaveGroup)
        }
        Err(code) => Err(code),
    };
    let mut response = result.unwrap_or_else(|code| LeaveGroupResponse::default().with_error_code(code.code()));
    if version < MULTIPLE {
        // The member's error is the error of the whole response.
        let member_error = std::mem::take(&mut response.members).first().map(|m| m.error_code);
        if response.error_code == 0 {
            response.error_code = member_error.unwrap_or(0);
        }
    }
    response
}
