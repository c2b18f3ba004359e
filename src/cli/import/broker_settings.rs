//! The settings of the cluster that Kafka had in its configuration file, and therefore not in its directories.
//!
//! Without that file, the retention of most topics is not known. If the default of 7 days would delete a segment that Kafka has
//! kept, the node inherits an unlimited retention, which counts only until its own file sets one.

use super::ImportArgs;
use super::imported_topics::{Plan, PlannedTopic};
use super::kafka_metadata::{KafkaMetadata, OF_BROKER, Settings};
use super::new_metadata::settings_of_topic;
use crate::config::load::read_small_file;
use crate::log::data_dir::names;
use crate::units::DAY_MS;
use coreline_client::in_words::printable;
use coreline_cluster::controller::format::NewFile;
use coreline_cluster::controller::{ConfigResource, MetadataRecord};
use coreline_config::shared_defaults::{self, BrokerDefaults};
use coreline_config::{AUTHORIZER_KEY, AlterOperation, Scope, alter, backup, keys, racks, read_properties};
use coreline_formats::cold::Gather;
use coreline_formats::log::index::{TIME_ENTRY_LEN, TimeEntry, valid_time_index};
use coreline_formats::log::segment::{FileKind, parse_file_name};
use coreline_formats::{Error, failure};
use std::path::Path;

const RETENTION: &str = keys::LOG_RETENTION_MS.name;
const OFFSETS_RETENTION: &str = keys::OFFSETS_RETENTION_MINUTES.name;
const DEFAULT_RETENTION_MS: i64 = 7 * DAY_MS;
/// The new node has neither an object store nor racks yet.
const NOT_STORED: [&str; 2] = [backup::INTERVAL, racks::MIN_RACKS];

#[derive(Debug, Default)]
pub(super) struct BrokerSettings {
    /// What becomes a dynamic default of the cluster.
    pub(super) stored: Settings,
    /// What counts until the file of the node sets it.
    pub(super) inherited: Settings,
    pub(super) left_out: Vec<String>,
}

impl BrokerSettings {
    pub(super) fn read(
        args: &ImportArgs,
        plan: &Plan,
        kafka: Option<&KafkaMetadata>,
        now_ms: i64,
    ) -> Result<Self, Error> {
        let dynamic = kafka.map(|kafka| kafka.settings_of(OF_BROKER, "")).unwrap_or_default();
        if let Some(path) = &args.config {
            return Self::of_file(path, &dynamic);
        }
        let mut found = Self::default();
        let mut note = "the settings in Kafka's server.properties, such as the retention: add --config FILE".to_owned();
        if kafka.is_some_and(|kafka| kafka.security.acls.iter().next().is_some()) {
            note += &format!(
                ". Unless the node's file has {AUTHORIZER_KEY}, it does not start, because the ACLs would not be enforced"
            );
        }
        found.left_out.push(note);
        let would_shrink = |topic: &PlannedTopic| {
            let own = settings_of_topic(&topic.name, kafka, &args.topic_settings);
            let deletes = own.get(keys::topic::CLEANUP_POLICY.name).is_none_or(|policy| policy.contains("delete"));
            let mut partitions = topic.partitions.iter().filter_map(|partition| partition.files.as_ref());
            deletes
                && !own.contains_key(keys::topic::RETENTION_MS.name)
                && partitions
                    .any(|files| oldest_segment_ms(&files.path).is_some_and(|ms| ms < now_ms - DEFAULT_RETENTION_MS))
        };
        if !dynamic.contains_key(RETENTION) && plan.topics.iter().any(would_shrink) {
            found.inherited.insert(RETENTION.to_owned(), "-1".to_owned());
        }
        Ok(found)
    }

    /// `dynamic` are Kafka's dynamic defaults, which took precedence over its file.
    fn of_file(path: &Path, dynamic: &Settings) -> Result<Self, Error> {
        let failed = |why: Error| why.about(format!("--config {}", path.display()));
        let lines = read_properties(&read_small_file(path)?).map_err(|error| failed(failure!("{error}")))?;
        let file: Settings = lines.into_iter().map(|line| (line.key, line.value)).gather();
        let mut found = Self::default();
        for (key, value) in BrokerDefaults::of_file(&file).map_err(failed)?.chosen() {
            let set = [(key.clone(), AlterOperation::Set, Some(value.clone()))];
            if key == OFFSETS_RETENTION {
                found.inherited.insert(key, value);
            } else if NOT_STORED.contains(&key.as_str()) || alter(Scope::Broker, &Settings::new(), &set).is_err() {
                found.left_out.push(format!("{key}={}: set it in the file of the node", printable(&value)));
            } else if !dynamic.contains_key(&key) {
                found.stored.insert(key, value);
            }
        }
        Ok(found)
    }

    pub(super) fn records(&self) -> impl Iterator<Item = MetadataRecord> {
        let resource = || ConfigResource::Broker(None);
        let stored = self.stored.clone().into_iter();
        stored.map(move |(name, value)| MetadataRecord::ConfigChanged {
            resource: resource(),
            name,
            value: Some(value),
        })
    }

    pub(super) fn inherited_file(&self) -> Option<NewFile> {
        (!self.inherited.is_empty())
            .then(|| (shared_defaults::FILE.to_owned(), shared_defaults::encode(&self.inherited).into()))
    }

    /// Returns the lines for the report.
    pub(super) fn text(&self) -> String {
        let stored = self.stored.iter().map(|(key, value)| {
            format!("stored for the cluster, which overrides the node's file: {key}={}\n", printable(value))
        });
        let inherited = self.inherited.iter().map(|(key, value)| {
            let why = if key == RETENTION { ", because Kafka has kept records for more than 7 days" } else { "" };
            format!("applies until the node's file sets it: {key}={value}{why}\n")
        });
        stored.chain(inherited).collect()
    }
}

/// Returns the newest timestamp in the oldest segment of a partition, by which retention deletes it.
fn oldest_segment_ms(partition: &Path) -> Option<i64> {
    let names = names(partition).ok()?;
    let indexes =
        names.iter().filter_map(|name| Some((parse_file_name(name).filter(|it| it.1 == FileKind::TimeIndex)?.0, name)));
    let (base, name) = indexes.min()?;
    let index = std::fs::read(partition.join(name)).ok()?;
    // The index of an active segment may be padded with zeros.
    let entries = valid_time_index(&index, base) / TIME_ENTRY_LEN;
    Some(TimeEntry::get(&index, base, entries.checked_sub(1)?)?.timestamp)
}
