//! DeleteShareGroupOffsets: deletes the state of an empty share group in some topics.

use super::support::group_client::check;
use super::support::response_of::response_of;
use crate::net::RequestContext;
use crate::share::{Shares, refusal};
use coreline_coordinators::groups::{Client, Request};
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::protocol::codec::text;
use coreline_io::Runtime;
use coreline_security::Resource;
use coreline_security::acl::Operation;
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as TopicResult;
use kafka_protocol::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

pub(super) async fn handle<R: Runtime>(
    shares: &Rc<Shares<R>>,
    context: &RequestContext,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let response = DeleteShareGroupOffsetsResponse::default();
    match delete(shares, context, request).await {
        Ok(topics) => response.with_responses(topics),
        Err(error) => response.with_error_code(error.code.code()).with_error_message(Some(text(&error.message))),
    }
}

async fn delete<R: Runtime>(
    shares: &Rc<Shares<R>>,
    context: &RequestContext,
    request: DeleteShareGroupOffsetsRequest,
) -> Result<Vec<TopicResult>, CommandError> {
    shares.check_enabled()?;
    check(context, Operation::Delete, &request.group_id).map_err(refusal)?;
    let (group, client): (Arc<str>, _) = (request.group_id.as_str().into(), Client::default());
    let find = Request::FindShareGroup { group: Arc::clone(&group), create: false };
    let status =
        response_of!(shares.groups().call(&group, &client, find).await, groups::FindShareGroup).map_err(refusal)??;
    let known: BTreeSet<_> = status.topics.iter().map(|topic| topic.id).collect();
    let (image, mut remove, mut results) = (shares.shard().image(), BTreeSet::new(), Vec::new());
    for wanted in request.topics {
        let allowed = context.rights.check(Operation::Read, Resource::Topic(&wanted.topic_name)).map_err(refusal);
        let found = allowed.and_then(|()| match image.topic(&wanted.topic_name) {
            Some(topic) if known.contains(&topic.id) => Ok(topic.id),
            Some(_) => {
                Err(CommandError::new(ErrorCode::UnknownTopicOrPartition, "The group has no offsets in this topic."))
            }
            None => Err(refusal(ErrorCode::UnknownTopicOrPartition)),
        });
        remove.extend(found.as_ref().ok());
        let result = TopicResult::default().with_topic_name(wanted.topic_name);
        results.push(match found {
            Ok(id) => result.with_topic_id(id.0).with_error_message(None),
            Err(error) => result.with_error_code(error.code.code()).with_error_message(Some(text(&error.message))),
        });
    }
    let change =
        Request::ChangeShareTopics { group: Arc::clone(&group), add: Vec::new(), remove: remove.into_iter().collect() };
    response_of!(shares.groups().call(&group, &client, change).await, groups::ChangeShareTopics).map_err(refusal)??;
    Ok(results)
}
