//! StreamsGroupDescribe: Streams groups with their topologies and members. All coordinators are asked at the same time. A
//! group whose topology has a topic that the client may not describe is not shown.

use super::support::coordinator_call_batching::in_rounds;
use super::support::group_client::{check, client};
use super::support::repeated_names::remove_repeated;
use super::support::response_of::response_of;
use coreline_cluster::controller::features::STREAMS_VERSION;
use coreline_coordinators::groups::Request;
use coreline_coordinators::groups::streams::Description;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::ResponseFrame;
use coreline_formats::protocol::streams_group::{self, DescribeResponse, DescribedGroup};
use coreline_node::coordinator::groups::{Groups, require_feature};
use coreline_node::net::RequestContext;
use coreline_security::acl_binding::Operation;
use coreline_security::{Resource, Rights};
use kafka_protocol::messages::StreamsGroupDescribeRequest;
use std::rc::Rc;
use std::sync::Arc;

/// The status of a topology's description (KIP-1331) that only a plugin could store.
const NOT_STORED: i8 = 1;

pub(super) async fn handle(
    groups: &Rc<Groups>,
    context: &RequestContext,
    mut request: StreamsGroupDescribeRequest,
) -> ResponseFrame {
    remove_repeated(&mut request.group_ids, Clone::clone);
    let client = client(context);
    let all = request.group_ids.iter().map(async |id| {
        let id = &Arc::<str>::from(id.as_str());
        if let Err(error) = require_feature(groups, STREAMS_VERSION) {
            return DescribedGroup::failed(id, error.code, Some(&error.message)).into();
        }
        let result = match check(context, Operation::Describe, id) {
            Ok(()) => groups.call(id, &client, Request::StreamsGroupDescribe(id.clone())).await,
            Err(code) => Err(code),
        };
        let mut found = response_of!(result, groups::StreamsGroupDescribe)
            .unwrap_or_else(|code| DescribedGroup::failed(id, code, None).into());
        let group = &mut found.group;
        if !may_see_topics(&context.rights, group) {
            let message = "The described group uses topics that the client is not authorized to describe.";
            return DescribedGroup::failed(id, ErrorCode::TopicAuthorizationFailed, Some(message)).into();
        }
        if group.error_code == ErrorCode::None.code() {
            let operations = || context.rights.operations(Resource::Group(id));
            group.authorized_operations = request.include_authorized_operations.then(operations);
            group.topology_description_status = if request.include_topology_description { NOT_STORED } else { 0 };
        }
        found
    });
    let (mut response, mut members) = (DescribeResponse { groups: Vec::new() }, Vec::new());
    let descriptions: Vec<Description> = in_rounds(&groups.shard().runtime, all).await;
    for each in descriptions {
        members.push(
            streams_group::encode_list(each.members(), async || groups.shard().runtime.yield_if_due().await).await,
        );
        response.groups.push(each.group);
    }
    streams_group::respond(&context.request, |buf, version| response.put_with(buf, version, &members))
}

fn may_see_topics(rights: &Rights, group: &DescribedGroup) -> bool {
    let mut topics = group.topology.iter().flat_map(|topology| topology.topics());
    !rights.are_limited() || topics.all(|name| rights.may(Operation::Describe, Resource::Topic(name)))
}
