//! ConsumerGroupDescribe: consumer groups with their members. All coordinators are asked at the same time. A group
//! whose members have a topic that the client may not describe is not shown.

use super::metadata::NO_OPERATIONS;
use super::support::coordinator_call_batching::in_rounds;
use super::support::group_client::{check, check_consumer_protocol, client};
use super::support::repeated_names::remove_repeated;
use super::support::response_of::response_of;
use coreline_coordinators::groups::Request;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_io::Runtime;
use coreline_node::coordinator::groups::Groups;
use coreline_node::cores::pauses::Pauses;
use coreline_node::net::RequestContext;
use coreline_security::acl_binding::Operation;
use coreline_security::{Resource, Rights};
use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup;
use kafka_protocol::messages::{ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId};
use std::rc::Rc;

pub(super) async fn handle(
    groups: &Rc<Groups>,
    context: &RequestContext,
    mut request: ConsumerGroupDescribeRequest,
) -> ConsumerGroupDescribeResponse {
    remove_repeated(&mut request.group_ids, Clone::clone);
    let client = client(context);
    let with_operations = request.include_authorized_operations;
    let all = request.group_ids.into_iter().map(async |id| {
        let allowed = check_consumer_protocol(groups).and_then(|()| check(context, Operation::Describe, &id));
        let result = match allowed {
            Ok(()) => groups.call(&id, &client, Request::ConsumerGroupDescribe(id.clone())).await,
            Err(code) => Err(code),
        };
        let mut group = response_of!(result, groups::ConsumerGroupDescribe)
            .unwrap_or_else(|code| DescribedGroup::default().with_group_id(id.clone()).with_error_code(code.code()));
        let has_operations = with_operations && group.error_code == ErrorCode::None.code();
        group.authorized_operations =
            if has_operations { context.rights.operations(Resource::Group(&id)) } else { NO_OPERATIONS };
        if may_see_topics(&groups.shard().runtime, &context.rights, &group).await { group } else { hidden(id) }
    });
    ConsumerGroupDescribeResponse::default().with_groups(in_rounds(&groups.shard().runtime, all).await)
}

async fn may_see_topics(tasks: &Runtime, rights: &Rights, group: &DescribedGroup) -> bool {
    let assignments = group.members.iter().flat_map(|member| [&member.assignment, &member.target_assignment]);
    let topics = assignments.flat_map(|assignment| &assignment.topic_partitions).map(|topic| &topic.topic_name);
    if rights.are_limited() {
        let pauses = Pauses::new(tasks);
        for name in topics {
            if !rights.may(Operation::Describe, Resource::Topic(name)) {
                return false;
            }
            pauses.step().await;
        }
    }
    true
}

fn hidden(id: GroupId) -> DescribedGroup {
    let message = "The group has described topic(s) that the client is not authorized to describe.";
    let group = DescribedGroup::default().with_group_id(id).with_error_message(Some(text(message)));
    group.with_error_code(ErrorCode::TopicAuthorizationFailed.code()).with_authorized_operations(NO_OPERATIONS)
}
