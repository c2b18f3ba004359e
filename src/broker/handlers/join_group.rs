//! JoinGroup: adds a member to a classic group, or lets it join the next generation. Responds when all members have joined.

use super::support::group_client::{check, client, unless_gone};
use super::support::response_of::response_of;
use coreline_coordinators::groups::Request;
use coreline_formats::error_code::ErrorCode;
use coreline_node::coordinator::groups::Groups;
use coreline_node::net::RequestContext;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use kafka_protocol::protocol::StrBytes;
use std::rc::Rc;

/// The first version whose response can tell the leader to skip the assignment.
const SKIP_ASSIGNMENT: i16 = 9;
/// The first version whose response may have no protocol.
const NULL_PROTOCOL: i16 = 7;

pub(super) async fn handle(
    groups: &Rc<Groups>,
    context: &RequestContext,
    request: JoinGroupRequest,
) -> JoinGroupResponse {
    // Copies, because a slice would keep the whole request in memory until all members have joined.
    let group = request.group_id.to_string();
    let member = StrBytes::from_string(request.member_id.to_string());
    let result = match check(context, Operation::Read, &group) {
        Ok(()) => {
            let called = unless_gone(context, groups.call(&group, &client(context), Request::JoinGroup(request))).await;
            response_of!(called, groups::JoinGroup)
        }
        Err(code) => Err(code),
    };
    let mut response = result.unwrap_or_else(|code| {
        let response = JoinGroupResponse::default().with_error_code(code.code()).with_generation_id(-1);
        let response = response.with_protocol_name(None);
        // As in Kafka, who may not use the group gets no member id.
        if code == ErrorCode::GroupAuthorizationFailed { response } else { response.with_member_id(member) }
    });
    let version = context.request.header.api_version;
    response.skip_assignment &= version >= SKIP_ASSIGNMENT;
    if version < NULL_PROTOCOL && response.protocol_name.is_none() {
        response.protocol_name = Some(StrBytes::default());
    }
    response
}
