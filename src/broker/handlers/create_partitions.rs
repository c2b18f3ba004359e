//! CreatePartitions: adds partitions to topics.

use super::support::controller_mutation_quota;
use super::support::metadata_access::MetadataAccess;
use coreline_cluster::controller::commands::MorePartitions;
use coreline_cluster::controller::{Command, CommandError, Outcome};
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::codec::text;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};
use std::collections::BTreeMap;

/// The results by topic. One that the request names twice gets one result.
type Results = BTreeMap<String, Result<(), CommandError>>;

pub(super) async fn handle(node: &MetadataAccess<'_>, request: CreatePartitionsRequest) -> CreatePartitionsResponse {
    let (mut results, mut topics) = (Results::new(), Vec::new());
    for asked in &request.topics {
        match node.rights.check(Operation::Alter, Resource::Topic(&asked.name.0)) {
            Ok(()) => topics.push(more_partitions(node, asked)),
            Err(code) => {
                let error = CommandError::new(code, "Topic authorization failed.");
                results.insert(asked.name.0.to_string(), Err(error));
            }
        }
    }
    let image = node.image();
    let added = |topic: &MorePartitions| {
        let there = image.topic(&topic.name).map(|there| there.partitions.len());
        there.map_or(0, |there| usize::try_from(topic.count).unwrap_or(0).saturating_sub(there))
    };
    let (topics, excess) = controller_mutation_quota::divide(node, topics, |topic| &topic.name, added);
    results.extend(excess.into_iter().map(|topic| (topic.name, Err(controller_mutation_quota::refusal()))));
    create(node, topics, &request, &mut results).await;

    let mut responses = Vec::new();
    for topic in &request.topics {
        let Some(result) = results.remove(topic.name.0.as_str()) else { continue };
        let response = CreatePartitionsTopicResult::default().with_name(topic.name.clone());
        responses.push(match result {
            Ok(()) => response.with_error_message(None),
            Err(e) => response.with_error_code(e.code.code()).with_error_message(Some(text(&e.message))),
        });
    }
    CreatePartitionsResponse::default().with_results(responses)
}

fn more_partitions(node: &MetadataAccess<'_>, asked: &CreatePartitionsTopic) -> MorePartitions {
    let replica = |id: &kafka_protocol::messages::BrokerId| node.node_of(BrokerId(id.0)).0;
    let assignments = asked.assignments.as_ref();
    MorePartitions {
        name: asked.name.0.to_string(),
        count: asked.count,
        assignments: assignments.map(|all| all.iter().map(|a| a.broker_ids.iter().map(replica).collect()).collect()),
    }
}

/// Lets the controller add partitions to topics, and adds the results.
async fn create(
    node: &MetadataAccess<'_>,
    topics: Vec<MorePartitions>,
    request: &CreatePartitionsRequest,
    results: &mut Results,
) {
    if topics.is_empty() {
        return;
    }
    let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
    let command = Command::CreatePartitions { topics, validate_only: request.validate_only };
    match node.controller.submit_within(node.runtime, command, request.timeout_ms).await {
        Ok(Outcome::Topics(outcomes)) => {
            results.extend(names.into_iter().zip(outcomes).map(|(name, outcome)| (name, outcome.result.map(drop))));
        }
        Ok(other) => unreachable!("expected an outcome for each topic, got {other:?}"),
        Err(e) => results.extend(names.into_iter().map(|name| (name, Err(e.clone())))),
    }
}
