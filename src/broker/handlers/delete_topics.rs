//! DeleteTopics: deletes topics by name or, from version 6 on, by id.

use super::support::controller_mutation_quota;
use super::support::metadata_access::MetadataAccess;
use coreline_cluster::controller::commands::{TopicRef, find_topic};
use coreline_cluster::controller::{ClusterImage, CommandError, Outcome, TopicImage, TopicOutcome};
use coreline_cluster::settings::deletion_command;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::codec::text;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse, TopicName};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) async fn handle(
    node: &MetadataAccess<'_>,
    version: i16,
    request: DeleteTopicsRequest,
) -> DeleteTopicsResponse {
    let (mut outcomes, mut asked) = (Vec::new(), Vec::new());
    for state in &request.topics {
        match reference(state) {
            Ok(topic) => asked.push(topic),
            Err(refused) => outcomes.push(refused),
        }
    }
    asked.extend(request.topic_names.iter().map(|name| TopicRef::Name(name.0.to_string())));
    let topics = match allowed(node, &asked, request.timeout_ms).await {
        Ok((topics, refused)) => {
            outcomes.extend(refused);
            topics
        }
        Err(e) => {
            outcomes.extend(asked.iter().map(|topic| failed(topic, e.clone())));
            Vec::new()
        }
    };
    let deleted = delete(node, &topics, request.timeout_ms).await;
    // A topic that the request names twice gets one result.
    let mut seen = BTreeSet::new();
    let once = topics.iter().zip(deleted).filter(|(topic, _)| seen.insert(*topic));
    outcomes.extend(once.map(|(_, outcome)| outcome));
    DeleteTopicsResponse::default().with_responses(outcomes.iter().map(|o| result(version, o)).collect())
}

/// Deletes topics. Returns a result for each.
async fn delete(node: &MetadataAccess<'_>, topics: &[TopicRef], timeout_ms: i32) -> Vec<TopicOutcome> {
    if topics.is_empty() {
        return Vec::new();
    }
    let command = deletion_command((node.config, &node.image()), topics.to_vec(), node.runtime.wall_ms());
    match node.controller.submit_within(node.runtime, command, timeout_ms).await {
        Ok(Outcome::Topics(outcomes)) => outcomes,
        Ok(other) => unreachable!("expected an outcome for each topic, got {other:?}"),
        Err(e) => topics.iter().map(|topic| failed(topic, e.clone())).collect(),
    }
}

/// Returns the topics that the client may delete, and the results of the others.
async fn allowed(
    node: &MetadataAccess<'_>,
    asked: &[TopicRef],
    timeout_ms: i32,
) -> Result<(Vec<TopicRef>, Vec<TopicOutcome>), CommandError> {
    let may_delete_all = node.rights.sees(Operation::Delete, Resource::Cluster);
    let image = newest_for(node, asked, may_delete_all, timeout_ms).await?;
    let (mut seen, mut topics, mut refused) = (BTreeSet::new(), Vec::new(), Vec::new());
    let twice: BTreeSet<&TopicRef> = asked.iter().filter(|topic| !seen.insert(*topic)).gather();
    for topic in asked {
        // The controller refuses what is named twice, without a look at it.
        let checked = if twice.contains(topic) { Ok(()) } else { check(node, &image, topic, may_delete_all) };
        match checked {
            Ok(()) => topics.push(topic.clone()),
            Err(outcome) => refused.push(outcome),
        }
    }
    Ok((topics, refused))
}

/// Returns metadata that has every topic whose id the client can know: rights are for names.
async fn newest_for(
    node: &MetadataAccess<'_>,
    asked: &[TopicRef],
    may_delete_all: bool,
    timeout_ms: i32,
) -> Result<Arc<ClusterImage>, CommandError> {
    let image = node.image();
    let is_known = |topic: &TopicRef| matches!(topic, TopicRef::Name(_)) || find_topic(&image, topic).is_ok();
    if may_delete_all || asked.iter().all(is_known) { Ok(image) } else { node.newest_image(timeout_ms).await }
}

/// Checks that the client may delete a topic, and that its quota allows it.
fn check(
    node: &MetadataAccess<'_>,
    image: &ClusterImage,
    topic: &TopicRef,
    may_delete_all: bool,
) -> Result<(), TopicOutcome> {
    let found = find_topic(image, topic);
    if !may_delete_all {
        check_rights(node, topic, &found)?;
    }
    let partitions = found.map_or(0, |found| found.partitions.len());
    if !node.usage.may_change(partitions, node.runtime.now()) {
        return Err(failed(topic, controller_mutation_quota::refusal()));
    }
    Ok(())
}

/// Checks the rights for one topic. Who may not describe it learns neither whether there is a topic of this name, nor
/// the name that belongs to an id.
fn check_rights(
    node: &MetadataAccess<'_>,
    topic: &TopicRef,
    found: &Result<&TopicImage, CommandError>,
) -> Result<(), TopicOutcome> {
    let name = match (topic, found) {
        (TopicRef::Name(name), _) => name.as_str(),
        (TopicRef::Id(_), Ok(found)) => &*found.name,
        (TopicRef::Id(_), Err(error)) => return Err(failed(topic, error.clone())),
    };
    let may_delete = node.rights.may(Operation::Delete, Resource::Topic(name));
    let is_visible = node.rights.sees(Operation::Describe, Resource::Topic(name));
    let refused = CommandError::new(ErrorCode::TopicAuthorizationFailed, "Topic authorization failed.");
    match (topic, found) {
        (TopicRef::Name(_), _) if !is_visible => Err(failed(topic, refused)),
        _ if may_delete => Ok(()),
        (TopicRef::Name(_), Err(error)) => Err(failed(topic, error.clone())),
        (TopicRef::Id(id), _) if is_visible => {
            Err(TopicOutcome { name: Some(name.to_owned()), id: *id, result: Err(refused) })
        }
        _ => Err(failed(topic, refused)),
    }
}

/// Returns the topic that an entry names, by name or by id. Refuses an entry with both or neither.
fn reference(state: &DeleteTopicState) -> Result<TopicRef, TopicOutcome> {
    let id = TopicId(state.topic_id);
    let refuse = |name: Option<String>, message| {
        let error = CommandError::new(ErrorCode::InvalidRequest, message);
        Err(TopicOutcome { name, id, result: Err(error) })
    };
    match &state.name {
        Some(name) if !state.topic_id.is_nil() => {
            refuse(Some(name.0.to_string()), "You may not specify both topic name and topic id.")
        }
        Some(name) => Ok(TopicRef::Name(name.0.to_string())),
        None if state.topic_id.is_nil() => refuse(None, "Neither topic name nor id were specified."),
        None => Ok(TopicRef::Id(id)),
    }
}

fn failed(topic: &TopicRef, error: CommandError) -> TopicOutcome {
    let (name, id) = match topic {
        TopicRef::Name(name) => (Some(name.clone()), TopicId::default()),
        TopicRef::Id(id) => (None, *id),
    };
    TopicOutcome { name, id, result: Err(error) }
}

fn result(version: i16, outcome: &TopicOutcome) -> DeletableTopicResult {
    let result = DeletableTopicResult::default()
        .with_name(outcome.name.as_deref().map(|n| TopicName(text(n))))
        .with_topic_id(outcome.id.0);
    match &outcome.result {
        Ok(_) => result,
        // Clients before version 3 do not know this code (KIP-322).
        Err(e) if e.code == ErrorCode::TopicDeletionDisabled && version < 3 => {
            result.with_error_code(ErrorCode::InvalidRequest.code())
        }
        Err(e) => {
            let message = (version >= 5).then(|| text(&e.message));
            result.with_error_code(e.code.code()).with_error_message(message)
        }
    }
}
