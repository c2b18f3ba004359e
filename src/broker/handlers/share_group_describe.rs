//! ShareGroupDescribe: share groups with their members. All coordinators are asked at the same time. A group whose
//! members have a topic that the client may not describe is not shown.

use super::support::coordinator_call_batching::in_rounds;
use super::support::group_client::{check, client};
use super::support::repeated_names::remove_repeated;
use super::support::response_of::response_of;
use coreline_cluster::controller::features::SHARE_VERSION;
use coreline_coordinators::groups::Request;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_node::coordinator::groups::{Groups, HIDDEN_TOPICS, require_feature};
use coreline_node::net::RequestContext;
use coreline_security::acl_binding::Operation;
use coreline_security::{Resource, Rights};
use kafka_protocol::messages::share_group_describe_response::DescribedGroup;
use kafka_protocol::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use std::rc::Rc;

pub(super) async fn handle(
    groups: &Rc<Groups>,
    context: &RequestContext,
    mut request: ShareGroupDescribeRequest,
) -> ShareGroupDescribeResponse {
    remove_repeated(&mut request.group_ids, Clone::clone);
    let (client, with_operations) = (client(context), request.include_authorized_operations);
    let all = request.group_ids.into_iter().map(async |id| {
        let failed = |code: ErrorCode| DescribedGroup::default().with_group_id(id.clone()).with_error_code(code.code());
        if let Err(error) = require_feature(groups, SHARE_VERSION) {
            return failed(error.code).with_error_message(Some(text(&error.message)));
        }
        let result = match check(context, Operation::Describe, &id) {
            Ok(()) => groups.call(&id, &client, Request::ShareGroupDescribe(id.clone())).await,
            Err(code) => Err(code),
        };
        let mut group = response_of!(result, groups::ShareGroupDescribe).unwrap_or_else(failed);
        if !may_see_topics(&context.rights, &group) {
            return failed(ErrorCode::TopicAuthorizationFailed).with_error_message(Some(text(HIDDEN_TOPICS)));
        }
        if with_operations && group.error_code == ErrorCode::None.code() {
            group.authorized_operations = context.rights.operations(Resource::Group(&id));
        }
        group
    });
    ShareGroupDescribeResponse::default().with_groups(in_rounds(&groups.shard().runtime, all).await)
}

fn may_see_topics(rights: &Rights, group: &DescribedGroup) -> bool {
    let mut topics = group.members.iter().flat_map(|member| &member.assignment.topic_partitions);
    !rights.are_limited() || topics.all(|topic| rights.may(Operation::Describe, Resource::Topic(&topic.topic_name)))
}
