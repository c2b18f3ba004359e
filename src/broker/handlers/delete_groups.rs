//! DeleteGroups: deletes empty groups with their offsets. All coordinators are asked at the same time.

use super::support::coordinator_call_batching::in_rounds;
use super::support::group_client::client;
use super::support::response_of::response_of;
use coreline_coordinators::groups::Request;
use coreline_node::coordinator::groups::Groups;
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};
use std::rc::Rc;

pub(super) async fn handle(
    groups: &Rc<Groups>,
    context: &RequestContext,
    request: DeleteGroupsRequest,
) -> DeleteGroupsResponse {
    let client = client(context);
    // A group that the request names twice gets one result.
    let mut ids = request.groups_names;
    let mut seen = std::collections::BTreeSet::new();
    ids.retain(|id| seen.insert(id.clone()));
    let all = ids.into_iter().map(async |id| {
        let result = match context.rights.check(Operation::Delete, Resource::Group(&id)) {
            Ok(()) => groups.call(&id, &client, Request::DeleteGroup(id.clone())).await,
            Err(code) => Err(code),
        };
        response_of!(result, groups::DeleteGroup).unwrap_or_else(|code| {
            DeletableGroupResult::default().with_group_id(id.clone()).with_error_code(code.code())
        })
    });
    DeleteGroupsResponse::default().with_results(in_rounds(&groups.shard().runtime, all).await)
}
