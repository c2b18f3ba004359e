//! Creates the topics that a mirror follows, and keeps their partitions, settings and leader epochs in step with the
//! source.

use super::create_partitions::add_partitions;
use super::create_topics::create_topic;
use super::mirror_lifecycle::{Changes, refuse};
use super::policy_checks::shape_of;
use super::protected_topic_retention::Protection;
use super::{CommandError, Context, MorePartitions, NewTopic, PARTITIONS_PER_COMMAND_MAX};
use crate::controller::core_placement::Placer;
use crate::controller::image::{ClusterImage, PartitionImage, TopicImage};
use crate::controller::mirrors::schemas::may_continue;
use crate::controller::mirrors::{Link, MirrorChange, MirroredTopic, TopicState};
use crate::controller::records::{ConfigResource, MetadataRecord};
use crate::controller::replica_placement::candidates;
use coreline_config::tiering;
use coreline_formats::cold::Gather;
use coreline_formats::ids::{LeaderEpoch, PartitionIndex};
use coreline_security::acl_binding::ResourceKind;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use uuid::Uuid;

/// A source's leader epoch is outdone only up to here, so that a false one cannot use up the epochs.
const SOURCE_EPOCH_MAX: i32 = 1 << 30;

/// The settings that follow the source whatever the policies say. Otherwise the copy would delete after its promotion what
/// the source keeps. Until then, only the source decides what expires, so a refusal would not save any space either.
const EXPIRY: [&str; 5] =
    ["cleanup.policy", "retention.ms", "retention.bytes", "delete.retention.ms", "min.compaction.lag.ms"];

/// A topic as the source describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceTopic {
    /// Its name.
    pub name: String,
    /// Its id at the source.
    pub id: Uuid,
    /// Its number of partitions.
    pub partitions: i32,
    /// Its replication factor.
    pub replicas: i16,
    /// The settings that follow the source; `None` for those that have the default there.
    pub configs: BTreeMap<String, Option<String>>,
}

impl SourceTopic {
    /// Returns the topic that a link creates for it, in a cluster with this default replication factor.
    pub fn as_new(&self, image: &ClusterImage, link: &Link, default_factor: i16) -> NewTopic {
        let brokers = i16::try_from(candidates(image).len()).unwrap_or(i16::MAX);
        let mut topic = NewTopic {
            name: self.name.clone(),
            partitions: self.partitions.max(0),
            replication_factor: if link.replication_factor > 0 {
                link.replication_factor
            } else {
                self.replicas.max(default_factor).min(brokers).max(1)
            },
            assignments: Vec::new(),
            configs: self.configs.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).gather(),
        };
        if link.tiers && !is_compacted(self) {
            topic.configs.insert(tiering::ENABLE.to_owned(), "true".to_owned());
        }
        topic
    }
}

/// Begins leader epochs above those of the source, because clients ignore metadata with a lower epoch than they have seen.
/// The new epoch also makes each replica reload its settings, which sets or lifts the write protection.
pub(super) fn new_leader_epochs(topic: &TopicImage, source: LeaderEpoch) -> MetadataRecord {
    let renewed = (0..).zip(&topic.partitions).map(|(index, partition)| {
        let leader_epoch = LeaderEpoch(partition.leader_epoch.0.max(source.0.min(SOURCE_EPOCH_MAX)).saturating_add(1));
        let partition_epoch = partition.partition_epoch.wrapping_add(1);
        (PartitionIndex(index), PartitionImage { leader_epoch, partition_epoch, ..partition.clone() })
    });
    MetadataRecord::PartitionsChanged { topic: topic.id, partitions: renewed.collect() }
}

/// Follows as many topics as one command may. Fails only if none can be followed, so that one cannot hold up the others.
pub(super) fn follow_topics(
    image: &ClusterImage,
    (name, link): (&str, &Link),
    topics: &[SourceTopic],
    now_ms: i64,
    context: &mut Context<'_>,
    changes: &mut Changes,
) -> Result<(), CommandError> {
    let (mut working, mut budget, mut failure) = (image.clone(), PARTITIONS_PER_COMMAND_MAX, None);
    let moved = image.mirrors.moved(&link.source_cluster_id);
    for source in topics {
        let local = working.topic(&source.name);
        let added = (i64::from(source.partitions) - local.map_or(0, |local| local.partitions.len() as i64)).max(0);
        let records = match local {
            _ if added > budget => {
                refuse(format!("at most {PARTITIONS_PER_COMMAND_MAX} partitions can be created at once"))
            }
            Some(local)
                if may_continue(&working, local, (&link.source_cluster_id, source.id))
                    && !moved.has(ResourceKind::Topic, &source.name) =>
            {
                Ok(continue_topic(&working, name, local, source, now_ms))
            }
            Some(local) => update_topic(&working, name, local, source, context),
            None if moved.has(ResourceKind::Topic, &source.name) => continue,
            None => new_topic(&working, (name, link), source, now_ms, context),
        };
        match records {
            Ok(records) if records.is_empty() => {}
            Ok(records) => {
                let verb = if local.is_some() { "updated" } else { "created" };
                changes.texts.push(format!("{name} {verb} topic {}", source.name));
                budget -= added;
                records.iter().for_each(|record| working.apply(record));
                changes.records.extend(records);
            }
            Err(error) => {
                failure = Some(CommandError::new(error.code, format!("topic {}: {}", source.name, error.message)))
            }
        }
    }
    failure.filter(|_| changes.records.is_empty()).map_or(Ok(()), Err)
}

/// The topic gets an id of its own: a topic can be deleted and mirrored again, and a replica that was offline meanwhile would
/// take its old log for the new one if the id were the same.
fn new_topic(
    image: &ClusterImage,
    (name, link): (&str, &Link),
    source: &SourceTopic,
    now_ms: i64,
    context: &mut Context<'_>,
) -> Result<Vec<MetadataRecord>, CommandError> {
    let topic = source.as_new(image, link, super::new_replica_assignment::default_factor(image, context));
    let (id, _, mut records) = create_topic(image, &topic, context)?;
    let mirrored = MirroredTopic {
        link: name.to_owned(),
        source_id: source.id,
        since_ms: now_ms,
        marks_copies: true,
        ..MirroredTopic::default()
    };
    records.push(MetadataRecord::Mirror(MirrorChange::Topic(id, Box::new(mirrored))));
    Ok(records)
}

/// Makes a copy read-only again. Its leaders compare its last batch with the source, as after any pause.
fn continue_topic(
    image: &ClusterImage,
    name: &str,
    local: &TopicImage,
    source: &SourceTopic,
    now_ms: i64,
) -> Vec<MetadataRecord> {
    let since_ms = image.mirrors.topic(local.id).map_or(now_ms, |before| before.promoted_ms);
    let mirrored = MirroredTopic {
        link: name.to_owned(),
        source_id: source.id,
        since_ms,
        has_caught_up: true,
        ..MirroredTopic::default()
    };
    vec![
        MetadataRecord::Mirror(MirrorChange::Topic(local.id, Box::new(mirrored))),
        new_leader_epochs(local, LeaderEpoch(0)),
    ]
}

fn is_compacted(source: &SourceTopic) -> bool {
    source.configs.get("cleanup.policy").and_then(Option::as_deref).is_some_and(|policy| policy.contains("compact"))
}

fn update_topic(
    image: &ClusterImage,
    name: &str,
    local: &TopicImage,
    source: &SourceTopic,
    context: &Context<'_>,
) -> Result<Vec<MetadataRecord>, CommandError> {
    let mirrored = image.mirrors.topic(local.id);
    let Some(mirrored) =
        mirrored.filter(|t| t.link == name && t.state == TopicState::Mirroring && t.source_id == source.id)
    else {
        return Ok(Vec::new());
    };
    if tiering::is_enabled(&local.configs) && is_compacted(source) {
        // With the old policy, retention would delete after the promotion what the source keeps for ever.
        let why =
            "it is compacted at the source and tiered here, which exclude each other; delete it here to copy it again";
        let stopped = MirroredTopic { state: TopicState::Stopped(why.to_owned()), ..(**mirrored).clone() };
        return Ok(vec![MetadataRecord::Mirror(MirrorChange::Topic(local.id, Box::new(stopped)))]);
    }
    let changed = source.configs.iter().filter(|(key, value)| local.configs.get(*key) != value.as_ref());
    let resource = ConfigResource::Topic(local.id);
    let mut protection = Protection::new(image, context.policies.defaults());
    let settings = changed.map(|(key, value)| {
        let record =
            MetadataRecord::ConfigChanged { resource: resource.clone(), name: key.clone(), value: value.clone() };
        if !EXPIRY.contains(&key.as_str()) {
            context.policies.check_settings(image, shape_of(local), &local.name, std::slice::from_ref(&record))?;
        }
        protection.admit(std::slice::from_ref(&record))?;
        Ok(record)
    });
    let partitions = usize::try_from(source.partitions).is_ok_and(|count| count > local.partitions.len()).then(|| {
        let more = MorePartitions { name: source.name.clone(), count: source.partitions, assignments: None };
        add_partitions(image, &more, &mut Placer::new(image), context)
    });
    // One refused change must not hold up the others. The next round reports it.
    let changes: Vec<Result<MetadataRecord, CommandError>> = settings.chain(partitions).collect();
    let has_progress = changes.iter().any(Result::is_ok);
    changes.into_iter().filter(|change| change.is_ok() || !has_progress).collect()
}
