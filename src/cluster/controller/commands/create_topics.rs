//! Creates topics: checks their names and settings, and gives them ids.

use super::create_partitions::{check_partition_limit, count_names, place_partitions};
use super::new_replica_assignment::{lacks_brokers, replicas_of_new_topic};
use super::{CommandError, Context, Evaluated, NewTopic, Outcome, ResourceRef, TopicOutcome, rack_checks};
use crate::controller::core_placement::Placer;
use crate::controller::default_replicas;
use crate::controller::image::{ClusterImage, PartitionImage};
use crate::controller::mirrors::read_only_message;
use crate::controller::mirrors::schemas::{local_logs, mirror_of_schemas, own_log};
use crate::controller::records::{ConfigResource, MetadataRecord};
use crate::controller::trash::Naming;
use coreline_config as config;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{PartitionIndex, TopicId};
use coreline_formats::log::local_schema_logs::{self, LocalLog};
use coreline_formats::log::schema_ids::{self, TOPIC};
use coreline_formats::protocol::topic_name;
use uuid::Uuid;

/// A new topic's id, its partitions, and the records that make it.
type NewPartitions = (TopicId, Vec<PartitionImage>, Vec<MetadataRecord>);

/// Creates topics, one by one: an invalid one does not fail the others.
pub(super) fn create_topics(
    image: &ClusterImage,
    topics: &[NewTopic],
    validate_only: bool,
    context: &mut Context<'_>,
) -> Evaluated {
    let mut working = image.clone();
    let (mut all, mut outcomes) = (Vec::new(), Vec::new());
    let wanted = |topic: &NewTopic| match topic.partitions {
        _ if !topic.assignments.is_empty() => topic.assignments.len() as i64,
        -1 => i64::from(context.num_partitions),
        n => i64::from(n.max(0)),
    };
    let limit = check_partition_limit(topics.iter().map(wanted));
    let times = count_names(topics.iter().map(|t| t.name.as_str()));
    let counts: Vec<i64> = topics.iter().map(wanted).collect();
    for (topic, partitions) in topics.iter().zip(counts) {
        let checked = if let Err(e) = &limit {
            Err(e.clone())
        } else if times[topic.name.as_str()] > 1 {
            Err(CommandError::new(ErrorCode::InvalidRequest, "Duplicate topic name."))
        } else {
            check_registry_topic(&working, topic, partitions).and_then(|()| create_topic(&working, topic, context))
        };
        let mut outcome = TopicOutcome { name: Some(topic.name.clone()), id: TopicId::default(), result: Ok((-1, -1)) };
        match checked {
            Err(e) => outcome.result = Err(e),
            Ok((id, partitions, records)) => {
                let replicas = partitions.first().map_or(1, |p| p.replicas.len());
                let replicas = i16::try_from(replicas).unwrap_or(i16::MAX);
                outcome.result = Ok((i32::try_from(partitions.len()).unwrap_or(i32::MAX), replicas));
                // As in Kafka, a topic that is only validated gets an id, too.
                outcome.id = id;
                if !validate_only {
                    records.iter().for_each(|r| working.apply(r));
                    all.extend(records);
                }
            }
        }
        outcomes.push(outcome);
    }
    (all, Outcome::Topics(outcomes))
}

/// Checks that a client may create a topic that the schema registry would read. Even a lookup of its name can create one.
fn check_registry_topic(image: &ClusterImage, topic: &NewTopic, partitions: i64) -> Result<(), CommandError> {
    let (name, refuse) = (topic.name.as_str(), |why| Err(CommandError::new(ErrorCode::PolicyViolation, why)));
    if !schema_ids::is_registry_topic(name) || image.topic(name).is_some() {
        return Ok(());
    }
    let (mirror, has_logs) = (mirror_of_schemas(image), local_logs(image).next().is_some());
    let Some(log) = LocalLog::parse(name) else {
        return match mirror {
            Some(link) => refuse(read_only_message(name, link)),
            None if has_logs && partitions != 1 => {
                refuse(format!("Topic {TOPIC} must have 1 partition, not {partitions}."))
            }
            None => Ok(()),
        };
    };
    let has_settings =
        local_schema_logs::SETTINGS.iter().all(|(key, value)| topic.configs.get(*key).is_some_and(|set| set == value));
    let is_due = (mirror.is_some() || has_logs) && own_log(image).is_none();
    if is_due && log.is_of(&image.cluster_id) && has_settings && partitions == 1 {
        return Ok(());
    }
    refuse(format!("Only the schema registry creates topic {name}, while a mirror copies {TOPIC}."))
}

pub(super) fn create_topic(
    image: &ClusterImage,
    topic: &NewTopic,
    context: &mut Context<'_>,
) -> Result<NewPartitions, CommandError> {
    check_name(image, &topic.name)?;
    config::validate_topic(&topic.configs).map_err(|e| CommandError::new(ErrorCode::InvalidConfig, e.to_string()))?;
    super::alter_configs::check_tiering(image, &topic.name, &Default::default(), &topic.configs)?;
    super::alter_configs::check_max_cores(image, &topic.name, &Default::default(), &topic.configs)?;
    rack_checks::check_settings(&ResourceRef::Topic(topic.name.clone()), &Default::default(), &topic.configs)?;
    let grows = lacks_brokers(image, topic, context);
    place_topic(image, topic, |image, context| new_topic_id(image, context, grows), context)
}

/// Places a topic whose name and settings are checked.
pub(super) fn place_topic(
    image: &ClusterImage,
    topic: &NewTopic,
    new_id: impl FnOnce(&ClusterImage, &mut Context<'_>) -> TopicId,
    context: &mut Context<'_>,
) -> Result<NewPartitions, CommandError> {
    let replicas = replicas_of_new_topic(image, topic, context)?;
    let id = new_id(image, context);
    let partitions = place_partitions(image, &mut Placer::new(image), (id, &topic.configs), &[], replicas);
    let racks = context.elections.racks.of_topic(image, &topic.configs);
    rack_checks::check_new_partitions(image, racks, &partitions, !topic.assignments.is_empty())?;
    let mut records = vec![
        MetadataRecord::TopicCreated { id, name: topic.name.clone() },
        MetadataRecord::PartitionsCreated { topic: id, first: PartitionIndex(0), partitions: partitions.clone() },
    ];
    if image.topic_in_directory(&topic.name).is_some() {
        let (name, directory) = (topic.name.as_str().into(), topic_name::other_directory(&topic.name, id).into());
        let naming = Naming { id, name, directory, trashed: None, former_names: Vec::new() };
        records.push(MetadataRecord::TopicRenamed(Box::new(naming)));
    }
    records.extend(topic.configs.iter().map(|(name, value)| MetadataRecord::ConfigChanged {
        resource: ConfigResource::Topic(id),
        name: name.clone(),
        value: Some(value.clone()),
    }));
    Ok((id, partitions, records))
}

/// Checks that a topic may get this name.
pub(super) fn check_name(image: &ClusterImage, name: &str) -> Result<(), CommandError> {
    check_name_is_free(image, name).and_then(|()| super::audit_log::check_name(name))
}

/// Checks that a name is valid, and that no other topic has it.
pub(super) fn check_name_is_free(image: &ClusterImage, name: &str) -> Result<(), CommandError> {
    let refuse = |code, message: String| Err(CommandError::new(code, message));
    topic_name::check(name)
        .map_err(|e| CommandError::new(ErrorCode::InvalidTopicException, format!("Topic name is invalid: {e}")))?;
    if topic_name::is_reserved(name) {
        return refuse(ErrorCode::InvalidRequest, format!("Creation of internal topic {name} is prohibited."));
    }
    if image.topic(name).is_some() {
        return refuse(ErrorCode::TopicAlreadyExists, format!("Topic '{name}' already exists."));
    }
    if let Some(other) = image.colliding_topic(name) {
        return refuse(
            ErrorCode::InvalidTopicException,
            format!("Topic '{name}' collides with existing topic: {other}"),
        );
    }
    Ok(())
}

fn new_topic_id(image: &ClusterImage, context: &mut Context<'_>, grows: bool) -> TopicId {
    loop {
        let (high, low) = ((context.random)(), (context.random)());
        let id = default_replicas::topic_id(Uuid::from_u64_pair(high, low), grows);
        // As in Kafka: no id that starts with `-`, which command lines would take for an option, and no id twice.
        let looks_like_option = id.0.as_bytes()[0] >> 2 == 62;
        if !looks_like_option && image.topic_by_id(id).is_none() {
            return id;
        }
    }
}
