//! Makes the metadata of the new node from those of Kafka: topics, settings, users, ACLs and quotas.

use super::imported_topics::Plan;
use super::kafka_metadata::{KafkaMetadata, OF_BROKER, OF_CLIENT_METRICS, OF_GROUP, OF_TOPIC, Settings};
use coreline_client::in_words::{counted, not_found};
use coreline_cluster::controller::features::FeatureLevels;
use coreline_cluster::controller::{ClusterImage, ConfigResource, MetadataRecord, PartitionImage};
use coreline_config::{AlterOperation, Scope, alter, broker_key, tiering};
use coreline_formats::cold::Gather;
use coreline_formats::ids::{BrokerId, PartitionIndex};
use coreline_formats::protocol::topic_name::{OFFSETS_TOPIC, STATE_TOPIC};
use coreline_formats::{Error, failure};
use std::collections::BTreeMap;

/// The first free producer id if Kafka's metadata are missing. No cluster has ever used this many.
const PRODUCER_IDS_SKIPPED: i64 = 1 << 40;
/// Kafka's own topics, which it compacts. Others whose names begin with `__` are those of users.
const OF_KAFKA: [&str; 2] = [OFFSETS_TOPIC, STATE_TOPIC];

/// A setting from the command line, for one topic or for all but internal ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TopicSetting {
    topic: Option<String>,
    key: String,
    value: String,
}

impl TopicSetting {
    /// Parses `[topic:]key=value`.
    pub(super) fn parse(text: &str) -> Result<Self, Error> {
        let (name, value) = text.split_once('=').ok_or("expected TOPIC:KEY=VALUE, or KEY=VALUE for all topics")?;
        let (topic, key) = match name.split_once(':') {
            Some((topic, key)) => (Some(topic.trim().to_owned()), key),
            None => (None, name),
        };
        let (key, value) = (key.trim().to_owned(), value.trim().to_owned());
        check(Scope::Topic, &key, &value)?;
        Ok(Self { topic, key, value })
    }
}

/// Refuses settings for topics that the import does not have.
pub(super) fn check_topics(given: &[TopicSetting], plan: &Plan) -> Result<(), Error> {
    let is_there = |name: &String| plan.topics.iter().any(|topic| topic.name == *name);
    match given.iter().find(|setting| setting.topic.as_ref().is_some_and(|name| !is_there(name))) {
        Some(TopicSetting { topic, key, .. }) => {
            let topic = topic.as_deref().unwrap_or_default();
            Err(failure!("--topic-config {topic}:{key}: {}", not_found("topic", topic)))
        }
        None => Ok(()),
    }
}

/// Checks a setting as a node does when somebody changes it.
fn check(scope: Scope, key: &str, value: &str) -> Result<(), Error> {
    if scope == Scope::Broker {
        // A node accepts keys without effect, but the report of an import must name them.
        broker_key(key).map_err(|error| error.to_string())?;
    }
    if scope == Scope::Topic && tiering::is_enabled(&std::iter::once((key.to_owned(), value.to_owned())).gather()) {
        return Err("enable tiered storage after the import, once the node has an object store".into());
    }
    let operation = (key.to_owned(), AlterOperation::Set, Some(value.to_owned()));
    alter(scope, &BTreeMap::new(), &[operation]).map(drop).map_err(|refusal| refusal.message.into())
}

/// Whose metadata they are.
#[derive(Clone, Copy, Debug)]
pub(super) struct Owner<'a> {
    pub(super) cluster_id: &'a str,
    pub(super) node: BrokerId,
}

/// Makes the records. Adds to `notes` what is left out, and why.
pub(super) fn new_metadata(
    owner: Owner<'_>,
    plan: &Plan,
    kafka: Option<&KafkaMetadata>,
    given: &[TopicSetting],
    notes: &mut Vec<String>,
) -> Vec<MetadataRecord> {
    let next = kafka.map_or(PRODUCER_IDS_SKIPPED, |kafka| kafka.next_producer_id);
    let mut records = vec![
        MetadataRecord::ClusterFormatted { cluster_id: owner.cluster_id.to_owned() },
        MetadataRecord::ProducerIdsAllocated { next },
    ];
    records.extend(FeatureLevels::newest().to_records());
    if let Some(kafka) = kafka {
        records.extend(settings_of_brokers_and_groups(kafka, owner.node, notes));
        records.extend(kafka.security.to_changes().into_iter().map(MetadataRecord::Security));
        if !kafka.tokens.is_empty() {
            notes.push(format!("{}: the owners must create new ones", counted(kafka.tokens.len(), "delegation token")));
        }
    } else {
        let what =
            "users, ACLs, quotas and broker settings, which are stored only in ZooKeeper or in Kafka's metadata log";
        notes.push(what.to_owned());
    }
    for topic in &plan.topics {
        let partitions = topic.partitions.iter().map(|partition| PartitionImage {
            leader: owner.node,
            leader_epoch: partition.leader_epoch,
            replicas: [owner.node].into(),
            isr: [owner.node].into(),
            ..PartitionImage::default()
        });
        let partitions = partitions.collect();
        records.push(MetadataRecord::TopicCreated { id: topic.id, name: topic.name.clone() });
        records.push(MetadataRecord::PartitionsCreated { topic: topic.id, first: PartitionIndex(0), partitions });
        let mut settings = settings_of_topic(&topic.name, kafka, given);
        // The new node has no object store yet. The plan reports the records that stay in Kafka's.
        settings.remove(coreline_config::tiering::ENABLE);
        let resource = ConfigResource::Topic(topic.id);
        records.extend(known_settings(Scope::Topic, &resource, &settings, &format!("topic {}", topic.name), notes));
    }
    // Each thing once, in the order of a snapshot.
    ClusterImage::from_records(0, &records).to_records()
}

/// Returns the settings of a topic. Those from the command line count more than those of Kafka, and those for this
/// topic more than those for all.
pub(super) fn settings_of_topic(topic: &str, kafka: Option<&KafkaMetadata>, given: &[TopicSetting]) -> Settings {
    let is_internal = OF_KAFKA.contains(&topic);
    let mut settings = match kafka {
        Some(kafka) => kafka.settings_of(OF_TOPIC, topic),
        // As Kafka creates them.
        None if is_internal => {
            let settings = [("cleanup.policy", "compact"), ("segment.bytes", "104857600")];
            settings.map(|(key, value)| (key.to_owned(), value.to_owned())).into()
        }
        None => Settings::new(),
    };
    let for_all = given.iter().filter(|setting| setting.topic.is_none() && !is_internal);
    let for_this = given.iter().filter(|setting| setting.topic.as_deref() == Some(topic));
    settings.extend(for_all.chain(for_this).map(|setting| (setting.key.clone(), setting.value.clone())));
    settings
}

/// Returns the records of those settings that this version knows, and notes the others. `whose` names the resource.
fn known_settings(
    scope: Scope,
    resource: &ConfigResource,
    settings: &Settings,
    whose: &str,
    notes: &mut Vec<String>,
) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for (name, value) in settings {
        match check(scope, name, value) {
            Ok(()) => records.push(MetadataRecord::ConfigChanged {
                resource: resource.clone(),
                name: name.clone(),
                value: Some(value.clone()),
            }),
            Err(why) => notes.push(format!("{name} of {whose}: {why}")),
        }
    }
    records
}

/// Returns the settings that were made for all brokers, for the one that the new node replaces, and for groups.
fn settings_of_brokers_and_groups(
    kafka: &KafkaMetadata,
    node: BrokerId,
    notes: &mut Vec<String>,
) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for ((kind, name), settings) in kafka.settings.iter().filter(|((kind, _), _)| *kind != OF_TOPIC) {
        let (scope, resource, whose) = match *kind {
            OF_BROKER if name.is_empty() => (Scope::Broker, ConfigResource::Broker(None), "all brokers".to_owned()),
            OF_BROKER if *name == node.to_string() => {
                (Scope::Broker, ConfigResource::Broker(Some(node)), format!("broker {name}"))
            }
            OF_GROUP => (Scope::Group, ConfigResource::Group(name.clone()), format!("group {name}")),
            OF_CLIENT_METRICS => {
                (Scope::ClientMetrics, ConfigResource::ClientMetrics(name.clone()), format!("client metrics {name}"))
            }
            _ if settings.is_empty() => continue,
            OF_BROKER => {
                notes.push(format!("the settings of broker {name}"));
                continue;
            }
            _ => {
                notes.push(format!("{name}: settings of a resource type that Coreline does not support"));
                continue;
            }
        };
        records.extend(known_settings(scope, &resource, settings, &whose, notes));
    }
    records
}
