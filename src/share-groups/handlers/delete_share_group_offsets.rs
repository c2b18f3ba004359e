//! DeleteShareGroupOffsets: deletes the state of an empty share group in some topics.

use super::check_group;
use crate::driver::{Shares, refusal};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::protocol::codec::text;
use coreline_security::Resource;
use coreline_security::Rights;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as TopicResult;
use kafka_protocol::messages::{DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

/// Handles the request.
pub(crate) async fn handle(
    shares: &Rc<Shares>,
    rights: &Rights,
    request: DeleteShareGroupOffsetsRequest,
) -> DeleteShareGroupOffsetsResponse {
    let response = DeleteShareGroupOffsetsResponse::default();
    match delete(shares, rights, request).await {
        Ok(topics) => response.with_responses(topics),
        Err(error) => response.with_error_code(error.code.code()).with_error_message(Some(text(&error.message))),
    }
}

async fn delete(
    shares: &Rc<Shares>,
    rights: &Rights,
    request: DeleteShareGroupOffsetsRequest,
) -> Result<Vec<TopicResult>, CommandError> {
    shares.check_enabled()?;
    check_group(rights, Operation::Delete, &request.group_id)?;
    let group: Arc<str> = request.group_id.as_str().into();
    let status = shares.find_group(&group, false).await??;
    let known: BTreeSet<_> = status.topics.iter().map(|topic| topic.id).gather();
    let (image, mut remove, mut results) = (shares.shard.image(), BTreeSet::new(), Vec::new());
    for wanted in request.topics {
        let allowed = rights.check(Operation::Read, Resource::Topic(&wanted.topic_name)).map_err(refusal);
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
    shares.change_topics(&group, Vec::new(), remove.into_iter().collect()).await?;
    Ok(results)
}
