//! ListGroups: all groups of all coordinators on this node that the client may describe. There may be thousands, so other
//! requests are served in between.

use super::support::group_client::client;
use crate::coordinator::groups::Groups;
use crate::net::RequestContext;
use coreline_io::Runtime;
use coreline_pure::coordinator::ListPart;
use coreline_pure::groups::{Request, Response};
use coreline_pure::protocol::ResponseFrame;
use coreline_pure::protocol::codec::{self, LastArray};
use coreline_pure::security::Resource;
use coreline_pure::security::acl::Operation;
use kafka_protocol::messages::{ListGroupsRequest, ListGroupsResponse};
use std::rc::Rc;

pub(super) async fn handle<R: Runtime>(
    groups: &Rc<Groups<R>>,
    context: &RequestContext,
    request: ListGroupsRequest,
) -> ResponseFrame {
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
    let response = ListGroupsResponse::default();
    match listed {
        Ok(()) => found.end(&context.request, &response),
        Err(code) => codec::encode(&context.request, &response.with_error_code(code.code())),
    }
}
