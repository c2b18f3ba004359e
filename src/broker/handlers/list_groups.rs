//! ListGroups: all groups of all coordinators on this node that the client may describe. There may be thousands, so other
//! requests are served in between.

use super::support::group_client::client;
use coreline_coordinators::coordinator::ListPart;
use coreline_coordinators::groups::{Request, Response};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::ResponseFrame;
use coreline_formats::protocol::codec::{self, LastArray};
use coreline_node::coordinator::groups::Groups;
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::{ListGroupsRequest, ListGroupsResponse};
use std::rc::Rc;

/// The most states and types in the filters of a request; there are about a dozen. Each is compared with every group.
const FILTERS_MAX: usize = 100;

pub(super) async fn handle(
    groups: &Rc<Groups>,
    context: &RequestContext,
    mut request: ListGroupsRequest,
) -> ResponseFrame {
    let refused =
        |code: ErrorCode| codec::encode(&context.request, &ListGroupsResponse::default().with_error_code(code.code()));
    if request.states_filter.len() + request.types_filter.len() > FILTERS_MAX {
        return refused(ErrorCode::InvalidRequest);
    }
    // Blanks are removed once here, rather than for each group.
    request.states_filter.iter_mut().chain(&mut request.types_filter).for_each(|name| *name = codec::text(name.trim()));
    // As in Kafka, who may describe the cluster sees all groups.
    let sees_all = context.rights.sees(Operation::Describe, Resource::Cluster);
    let is_seen = |group: &str| sees_all || context.rights.sees(Operation::Describe, Resource::Group(group));
    let (client, mut found) = (client(context), LastArray::default());
    let step = |after| Request::ListGroups { request: request.clone(), after };
    let take = |response: Response| {
        let Response::ListGroups(ListPart { entries: mut listed, rest_after }) = response else {
            unreachable!("a coordinator lists its groups");
        };
        listed.retain(|group| is_seen(&group.group_id));
        found.extend(&context.request, &listed);
        rest_after
    };
    let listed = groups.list(|shard| context.covers(shard), &client, step, take).await;
    match listed {
        Ok(()) => found.end(&context.request, &ListGroupsResponse::default()),
        Err(code) => refused(code),
    }
}
