//! DescribeGroups: classic groups with their members. All coordinators are asked at the same time.

use super::metadata::NO_OPERATIONS;
use super::support::coordinator_call_batching::in_rounds;
use super::support::group_client::client;
use super::support::repeated_names::remove_repeated;
use super::support::response_of::response_of;
use coreline_coordinators::groups::Request;
use coreline_formats::error_code::ErrorCode;
use coreline_node::coordinator::groups::Groups;
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse};
use std::rc::Rc;

/// The first version with an error message in the response.
const ERROR_MESSAGE: i16 = 6;

pub(super) async fn handle(
    groups: &Rc<Groups>,
    context: &RequestContext,
    mut request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    remove_repeated(&mut request.groups, Clone::clone);
    let client = client(context);
    let with_operations = request.include_authorized_operations;
    let all = request.groups.into_iter().map(async |id| {
        let result = match context.rights.check(Operation::Describe, Resource::Group(&id)) {
            Ok(()) => groups.call(&id, &client, Request::DescribeGroup(id.clone())).await,
            Err(code) => Err(code),
        };
        let mut group = response_of!(result, groups::DescribeGroup)
            .unwrap_or_else(|code| DescribedGroup::default().with_group_id(id.clone()).with_error_code(code.code()));
        let has_operations = with_operations && group.error_code == ErrorCode::None.code();
        group.authorized_operations =
            if has_operations { context.rights.operations(Resource::Group(&id)) } else { NO_OPERATIONS };
        if client.api_version < ERROR_MESSAGE {
            group.error_message = None;
        }
        group
    });
    DescribeGroupsResponse::default().with_groups(in_rounds(&groups.shard().runtime, all).await)
}
