//! Creates the topic of the audit log, and keeps clients from changing it.
//!
//! A user's topic from an earlier release may have its name. So the cluster's own has an id that no other topic can have: a UUID
//! of version 8.

use super::create_topics::{check_name_is_free, place_topic};
use super::{CommandError, ConfigChange, Context, Evaluated, NewTopic, Outcome};
use crate::controller::image::{ClusterImage, TopicImage};
use crate::controller::records::{ConfigResource, MetadataRecord};
use crate::controller::replica_placement::candidates;
use coreline_config::{BrokerConfig, Key, keys};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::topic_name::AUDIT_TOPIC;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// The topic's own settings, so that no default of the brokers deletes or refuses events.
const SETTINGS: [(&str, &str); 6] = [
    ("cleanup.policy", "delete"),
    ("max.message.bytes", "1048588"),
    ("message.timestamp.type", "LogAppendTime"),
    ("retention.bytes", keys::AUDIT_RETENTION_BYTES.definition.default.expect("it has a default")),
    ("retention.ms", keys::AUDIT_RETENTION_MS.definition.default.expect("it has a default")),
    ("unclean.leader.election.enable", "false"),
];

/// What the file of a node says about the topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditLogSettings {
    replication_factor: i16,
    /// `None` if the node does not set it: a setting that is forgotten on one node must not delete events.
    retention_ms: Option<i64>,
    retention_bytes: Option<i64>,
}

impl AuditLogSettings {
    /// Reads the settings of a node.
    pub fn of_node(config: &BrokerConfig) -> Self {
        let explicit = |key: Key<i64>| config.explicit(key.name).map(|_| config.get(key));
        Self {
            replication_factor: i16::try_from(config.get(keys::AUDIT_REPLICATION_FACTOR)).unwrap_or(i16::MAX),
            retention_ms: explicit(keys::AUDIT_RETENTION_MS),
            retention_bytes: explicit(keys::AUDIT_RETENTION_BYTES),
        }
    }

    fn of_topic(self) -> impl Iterator<Item = (String, String)> {
        let all = [("retention.ms", self.retention_ms), ("retention.bytes", self.retention_bytes)];
        all.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?.to_string())))
    }

    /// Returns the settings in which the topic differs.
    pub fn changes(self, topic: &TopicImage) -> impl Iterator<Item = (String, String)> {
        self.of_topic().filter(|(key, value)| topic.configs.get(key) != Some(value))
    }
}

/// Creates the topic, or changes its retention.
pub(super) fn prepare(image: &ClusterImage, settings: AuditLogSettings, context: &mut Context<'_>) -> Evaluated {
    let Some(topic) = image.audit_log() else {
        return match create(image, settings, context) {
            Ok(records) => (records, Outcome::Decisions(Ok(vec![format!("created topic {AUDIT_TOPIC}")]))),
            Err(error) => (Vec::new(), Outcome::Decisions(Err(error))),
        };
    };
    let change = |(name, value): (String, String)| {
        let words = format!("{name}={value}");
        (MetadataRecord::ConfigChanged { resource: ConfigResource::Topic(topic.id), name, value: Some(value) }, words)
    };
    let (records, words): (Vec<_>, Vec<_>) = settings.changes(topic).map(change).unzip();
    (records, Outcome::Decisions(Ok(words)))
}

fn create(
    image: &ClusterImage,
    settings: AuditLogSettings,
    context: &mut Context<'_>,
) -> Result<Vec<MetadataRecord>, CommandError> {
    check_name_is_free(image, AUDIT_TOPIC)?;
    let own = SETTINGS.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned()));
    let configs = own.chain(settings.of_topic()).gather();
    // As for the topics of coordinators: the controller adds replicas when there are more brokers.
    let brokers = i16::try_from(candidates(image).len().max(1)).unwrap_or(i16::MAX);
    let racks = i16::try_from(context.elections.racks.of_topic(image, &configs).min).unwrap_or(i16::MAX);
    let replication_factor = settings.replication_factor.min(brokers).max(racks);
    let topic =
        NewTopic { name: AUDIT_TOPIC.to_owned(), partitions: 1, replication_factor, assignments: Vec::new(), configs };
    place_topic(image, &topic, new_id, context).map(|(_, _, records)| records)
}

fn new_id(_: &ClusterImage, context: &mut Context<'_>) -> TopicId {
    // Without the first bit, its text cannot begin with `-`.
    let random = Uuid::from_u64_pair((context.random)() >> 1, (context.random)());
    TopicId(uuid::Builder::from_custom_bytes(random.into_bytes()).into_uuid())
}

/// Checks that a client may give a topic this name. One that differs only in `.` and `_` would keep the audit log from being
/// created.
pub(super) fn check_name(name: &str) -> Result<(), CommandError> {
    if name.len() == AUDIT_TOPIC.len() && name.replace('.', "_") == AUDIT_TOPIC {
        let message = format!("The name {name} is reserved for the audit log, which {} enables.", keys::AUDIT_ENABLE);
        return Err(CommandError::new(ErrorCode::InvalidRequest, message));
    }
    Ok(())
}

/// Checks a change of a topic's settings. Tools that reassign partitions set throttles.
pub(super) fn check_settings(topic: &TopicImage, change: &ConfigChange) -> Result<(), CommandError> {
    let is_throttle = change.operations.iter().all(|(key, ..)| key.ends_with(".replication.throttled.replicas"));
    if topic.is_audit_log() && (change.replace || !is_throttle) { Err(refusal()) } else { Ok(()) }
}

/// Returns the error for a client that tries to change the topic.
pub(super) fn refusal() -> CommandError {
    let message = format!(
        "Only the cluster can change the audit log {AUDIT_TOPIC}. Set its retention with {} in the files of the nodes.",
        keys::AUDIT_RETENTION_MS
    );
    CommandError::new(ErrorCode::PolicyViolation, message)
}
