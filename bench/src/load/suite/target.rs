//! A cluster under test: its settings, and the topics of one step.

use super::report::ClusterFacts;
use crate::load::topics::{Leaders, serving_leaders, wait_until_ready};
use crate::load::{LoadError, TIMEOUT};
use coreline_client::Admin;
use coreline_client::settings::{Extra, Kind};
use coreline_client::topic_changes::{Mode, NewTopic};
use coreline_connection::{Client, ConnectOptions, Security, topic_name};
use kafka_protocol::messages::DeleteTopicsRequest;
use std::collections::BTreeMap;

/// The `config_source` of a setting that nobody has set.
const DEFAULT_CONFIG: i8 = 5;
/// These decide what an acknowledgement means, so they are shown even at their defaults.
const ALWAYS_SHOWN: [&str; 3] = ["coreline.durability", "log.flush.interval.messages", "min.insync.replicas"];
/// Kafka's controller refuses requests that write more than 10,000 records.
const PARTITIONS_PER_REQUEST: usize = 4_000;
/// Version 5 is the last one that names topics without a list of ids.
const DELETE_TOPICS_VERSION: i16 = 5;

/// A cluster.
#[derive(Clone, Debug)]
pub struct Target {
    /// Its name in reports.
    pub name: String,
    /// Its bootstrap servers.
    pub servers: String,
    /// How to connect.
    pub security: Security,
}

impl Target {
    pub(super) fn options(&self) -> ConnectOptions {
        ConnectOptions { security: self.security.clone(), ..TIMEOUT.into() }
    }

    fn connect(&self) -> Result<Client, LoadError> {
        Ok(Client::connect(&self.servers, self.options())?)
    }

    /// Returns the brokers, and the settings of one of them that differ from their defaults. Secrets are never sent.
    pub(super) fn describe(&self) -> Result<ClusterFacts, LoadError> {
        let nodes = self.connect()?.metadata(Some(&[]))?.nodes;
        let mut settings = BTreeMap::new();
        if let Some(node) = nodes.first() {
            let mut client = Client::connect(&node.address, self.options())?;
            // Without the permission, the response has no settings, and the page says so.
            let results =
                Admin::new(&mut client).describe_configs(Kind::Broker, &[node.id.to_string()], None, Extra::Nothing)?;
            let all = results.into_iter().flat_map(|result| result.configs);
            let shown = all
                .filter(|c| !c.is_sensitive && (c.config_source != DEFAULT_CONFIG || ALWAYS_SHOWN.contains(&&*c.name)));
            settings.extend(shown.filter_map(|config| Some((config.name.to_string(), config.value?.to_string()))));
        }
        Ok(ClusterFacts {
            name: self.name.clone(),
            brokers: nodes.into_iter().map(|node| node.address).collect(),
            settings,
        })
    }
}

/// The topics of one step. Dropping this deletes them.
#[derive(Debug)]
pub(super) struct Topics<'a> {
    target: &'a Target,
    /// Those that have been created. A topic that existed before is never among them.
    pub(super) names: Vec<String>,
}

impl<'a> Topics<'a> {
    /// Creates `count` topics with new names.
    pub(super) fn create(
        target: &'a Target,
        (count, partitions): (usize, usize),
        replication_factor: i16,
        configs: &[(String, String)],
    ) -> Result<Self, LoadError> {
        let run = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_micros();
        let names: Vec<String> = (0..count).map(|number| format!("bench-suite-{run:x}-{number}")).collect();
        let wanted = names.iter().map(|name| NewTopic {
            name,
            partitions: partitions as i32,
            replicas: replication_factor,
            assignments: Vec::new(),
            settings: configs.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect(),
        });
        let (mut client, mut topics) = (target.connect()?, Self { target, names: Vec::new() });
        let per_request = (PARTITIONS_PER_REQUEST / (partitions + 1 + configs.len())).max(1);
        for some in wanted.collect::<Vec<_>>().chunks(per_request) {
            let results = Admin::new(&mut client).create_topics(some, Mode::Apply)?;
            topics.names.extend(results.iter().filter(|t| t.error_code == 0).map(|t| t.name.to_string()));
            if let Some(refused) = results.iter().find(|topic| topic.error_code != 0) {
                let what = format!(
                    "create topic {} ({})",
                    *refused.name,
                    refused.error_message.as_deref().unwrap_or("no reason")
                );
                return Err(LoadError::Refused { what, code: refused.error_code });
            }
        }
        Ok(topics)
    }

    /// Waits until each partition has a leader that serves it.
    pub(super) fn leaders(&self) -> Result<Leaders, LoadError> {
        let (mut client, names) = (self.target.connect()?, self.names.iter().map(String::as_str).collect::<Vec<_>>());
        wait_until_ready(|| {
            serving_leaders(&client.metadata(Some(&names))?, &self.target.options(), &names, usize::MAX)
        })
    }

    /// Deletes the topics.
    pub(super) fn delete(&mut self) -> Result<(), LoadError> {
        let names = std::mem::take(&mut self.names);
        for some in names.chunks(PARTITIONS_PER_REQUEST) {
            let request =
                DeleteTopicsRequest::default().with_topic_names(some.iter().map(|name| topic_name(name)).collect());
            let response =
                self.target.connect()?.call_version(&request.with_timeout_ms(60_000), DELETE_TOPICS_VERSION)?;
            if let Some(refused) = response.responses.iter().find(|topic| topic.error_code != 0) {
                return Err(LoadError::Refused { what: format!("delete topic {}", some[0]), code: refused.error_code });
            }
        }
        Ok(())
    }
}

impl Drop for Topics<'_> {
    fn drop(&mut self) {
        // Only after a step has failed, and that error is the one to report.
        let _ = self.delete();
    }
}
