//! CreateTopics: the controller checks and creates each topic independently.

use super::support::controller_mutation_quota;
use super::support::metadata_access::MetadataAccess;
use coreline_cluster::controller::default_replicas::describe_for_topic;
use coreline_cluster::controller::{ClusterImage, Command, NewTopic, Outcome, TopicOutcome};
use coreline_cluster::settings::dynamic_values;
use coreline_config::{describe_topic, validate_effective};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::codec::text;
use coreline_formats::protocol::topic_name;
use coreline_formats::{Error, failure};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::{CreatableTopicConfigs, CreatableTopicResult};
use kafka_protocol::messages::{CreateTopicsRequest, CreateTopicsResponse, TopicName};
use std::collections::BTreeSet;

pub(super) async fn handle(node: &MetadataAccess<'_>, request: CreateTopicsRequest) -> CreateTopicsResponse {
    let (mut results, mut topics) = (Vec::new(), Vec::new());
    let image = node.image();
    let may_create_all = node.rights.sees(Operation::Create, Resource::Cluster);
    let mut seen = BTreeSet::new();
    let names = request.topics.iter().map(|topic| topic.name.0.as_str());
    let twice: BTreeSet<&str> = names.filter(|name| !seen.insert(*name)).gather();
    for topic in &request.topics {
        // The controller refuses what is named twice. It must see each entry: a single one is created.
        let is_twice = twice.contains(topic.name.0.as_str());
        let checked = if is_twice { Ok(new_topic(node, topic)) } else { check(node, &image, topic, may_create_all) };
        match checked {
            Ok(topic) => topics.push(topic),
            Err(error) => results.push(refused(&topic.name.0, &error)),
        }
    }
    let added = |topic: &NewTopic| if is_refused_by_name(&image, &topic.name) { 0 } else { partitions_of(node, topic) };
    let (topics, excess) = controller_mutation_quota::divide(node, topics, |topic| &topic.name, added);
    results.extend(excess.iter().map(|topic| refused(&topic.name, &controller_mutation_quota::refusal())));
    if topics.is_empty() {
        return CreateTopicsResponse::default().with_topics(results);
    }
    let command = Command::CreateTopics { topics: topics.clone(), validate_only: request.validate_only };
    let outcomes = node.controller.submit_within(node.runtime, command, request.timeout_ms).await;
    // A topic that the request names twice gets one result.
    let mut seen = BTreeSet::new();
    for (i, topic) in topics.iter().enumerate() {
        if !seen.insert(&topic.name) {
            continue;
        }
        results.push(match &outcomes {
            Ok(Outcome::Topics(outcomes)) => result(node, &outcomes[i], topic),
            Ok(other) => unreachable!("expected an outcome for each topic, got {other:?}"),
            Err(error) => refused(&topic.name, error),
        });
        // There may be thousands, each with dozens of settings.
        node.runtime.yield_if_due().await;
    }
    CreateTopicsResponse::default().with_topics(results)
}

/// Returns the topic to create, if the client may create it and its settings are valid.
fn check(
    node: &MetadataAccess<'_>,
    image: &ClusterImage,
    asked: &CreatableTopic,
    may_create_all: bool,
) -> Result<NewTopic, CommandError> {
    if !may_create_all {
        let refused = |code| CommandError::new(code, "Authorization failed.");
        node.rights.check(Operation::Create, Resource::Topic(&asked.name.0)).map_err(refused)?;
    }
    let topic = new_topic(node, asked);
    if is_refused_by_name(image, &topic.name) {
        return Ok(topic);
    }
    check_settings(node, image, asked, &topic)
        .map_err(|why| CommandError::new(ErrorCode::InvalidConfig, why.into_message()))?;
    Ok(topic)
}

/// Returns true for a topic that the controller refuses because of its name, whatever else is asked for.
fn is_refused_by_name(image: &ClusterImage, name: &str) -> bool {
    image.topic(name).is_some() || topic_name::check(name).is_err()
}

/// Returns how many partitions a new topic has.
fn partitions_of(node: &MetadataAccess<'_>, topic: &NewTopic) -> usize {
    let partitions = if topic.partitions == -1 { node.config.num_partitions } else { topic.partitions };
    if topic.assignments.is_empty() { usize::try_from(partitions).unwrap_or(0) } else { topic.assignments.len() }
}

fn new_topic(node: &MetadataAccess<'_>, asked: &CreatableTopic) -> NewTopic {
    let replica = |id: &kafka_protocol::messages::BrokerId| node.node_of(BrokerId(id.0)).0;
    let set = asked.configs.iter().filter_map(|c| Some((c.name.to_string(), c.value.as_ref()?.to_string())));
    NewTopic {
        name: asked.name.0.to_string(),
        partitions: asked.num_partitions,
        replication_factor: asked.replication_factor,
        assignments: asked
            .assignments
            .iter()
            .map(|a| (a.partition_index, a.broker_ids.iter().map(replica).collect()))
            .collect(),
        configs: set.gather(),
    }
}

/// Refuses settings that the controller does not check: null values, and values that contradict this broker's settings.
fn check_settings(
    node: &MetadataAccess<'_>,
    image: &ClusterImage,
    asked: &CreatableTopic,
    topic: &NewTopic,
) -> Result<(), Error> {
    let null: Vec<&str> = asked.configs.iter().filter(|c| c.value.is_none()).map(|c| c.name.as_str()).collect();
    if !null.is_empty() {
        return Err(failure!("Null value not supported for topic configs: {}", null.join(",")));
    }
    if !topic.configs.is_empty() {
        let dynamic = dynamic_values(image, node.node_id());
        validate_effective(node.config, dynamic, &topic.configs).map_err(|error| error.to_string())?;
    }
    Ok(())
}

fn refused(name: &str, error: &CommandError) -> CreatableTopicResult {
    CreatableTopicResult::default()
        .with_name(TopicName(text(name)))
        .with_error_code(error.code.code())
        .with_error_message(Some(text(&error.message)))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_configs(Some(Vec::new()))
}

fn result(node: &MetadataAccess<'_>, outcome: &TopicOutcome, topic: &NewTopic) -> CreatableTopicResult {
    let (partitions, replicas) = match &outcome.result {
        Ok(shape) => *shape,
        Err(error) => return refused(&topic.name, error),
    };
    let created = CreatableTopicResult::default().with_name(TopicName(text(&topic.name))).with_topic_id(outcome.id.0);
    let created = created.with_error_message(None);
    if !node.rights.sees(Operation::DescribeConfigs, Resource::Topic(&topic.name)) {
        let code = ErrorCode::TopicAuthorizationFailed.code();
        return created.with_topic_config_error_code(code).with_configs(Some(Vec::new()));
    }
    let image = node.image();
    let mut entries = describe_topic(node.config, dynamic_values(&image, node.node_id()), &topic.configs);
    describe_for_topic(&mut entries, outcome.id, usize::try_from(replicas).unwrap_or(0));
    let entry = |d: &coreline_config::Described| {
        CreatableTopicConfigs::default()
            .with_name(text(&d.name))
            .with_value(d.value.as_deref().map(text))
            .with_read_only(d.read_only)
            .with_config_source(d.source.wire())
    };
    let created = created.with_num_partitions(partitions).with_replication_factor(replicas);
    created.with_configs(Some(entries.iter().map(entry).collect()))
}
