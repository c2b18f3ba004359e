//! Decides which settings of a topic a mirror copies from its source, and which stay as they are here.

use coreline_config::validate_topic;
use coreline_formats::cold::Gather;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use std::collections::BTreeMap;

/// The `config_source` of a setting that nobody has set.
const DEFAULT_CONFIG: i8 = 5;
/// Settings that decide which records exist. They are copied even if they have Kafka's default, because the brokers of this
/// cluster may have another one.
const ALWAYS_COPIED: [&str; 4] = ["cleanup.policy", "delete.retention.ms", "retention.bytes", "retention.ms"];
/// The beginnings of settings about the brokers and disks of one cluster. They stay as they are here.
const LOCAL: [&str; 9] = [
    "coreline.",
    "flush.",
    "follower.replication.throttled.replicas",
    "leader.replication.throttled.replicas",
    "local.retention.",
    "min.insync.racks",
    "min.insync.replicas",
    "remote.",
    "unclean.leader.election.enable",
];

/// Returns true if a mirror gives this setting of a copy the value that its source has.
pub fn follows_source(key: &str) -> bool {
    !LOCAL.iter().any(|local| key.starts_with(local))
}

/// The settings of a topic at the source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// Those that follow the source; `None` for a default.
    pub followed: BTreeMap<String, Option<String>>,
    /// `key=value` of those that are set there, and that Coreline does not support.
    pub unsupported: Vec<String>,
}

impl Settings {
    /// Reads the settings of one topic, including those that it inherits from the source's brokers.
    pub fn of(configs: &[DescribeConfigsResourceResult]) -> Self {
        let mut settings = Self::default();
        for config in configs.iter().filter(|config| follows_source(&config.name)) {
            let key = config.name.to_string();
            let is_set = config.config_source != DEFAULT_CONFIG || ALWAYS_COPIED.contains(&key.as_str());
            match config.value.as_deref().filter(|_| is_set).map(str::to_owned) {
                None => drop(settings.followed.insert(key, None)),
                Some(value) if validate_topic(&[(key.clone(), value.clone())].into_iter().gather()).is_ok() => {
                    settings.followed.insert(key, Some(value));
                }
                Some(value) => settings.unsupported.push(format!("{key}={value}")),
            }
        }
        settings
    }
}
