//! Configuration under Kafka's property names: tables of all keys with their defaults, and typed settings.
//!
//! The broker obeys the [`keys`], which [`BROKER_KEYS`] and [`TOPIC_KEYS`] list.
//! `unsupported_kafka_keys` has Kafka's other keys: each is accepted without effect and named in a warning, or refused with the
//! reason. Any other key is an error.

mod acls;
mod alter;
pub mod backup;
mod balance;
mod broker;
pub mod changes_that_delete_records;
mod cleaner;
pub mod client_metrics;
mod config_providers;
mod connection_settings;
mod describe;
pub mod dynamic_key_stores;
mod environment;
mod explain;
mod find_key;
pub mod founding;
mod group;
mod http_listener;
mod key_definition;
pub mod keys;
mod listeners;
mod log_dirs;
mod membership;
mod memory_plan;
mod metrics_access;
mod mirrors;
mod oidc;
mod properties;
mod quorum;
pub mod racks;
mod reference_document;
mod reload;
mod replication_throttles;
pub mod resource_type;
mod secret_mistakes;
mod security_keys;
pub mod share_keys;
pub mod shared_defaults;
mod shell_syntax_mistakes;
mod startup_warnings;
#[cfg(test)]
mod tests;
pub mod tiering;
mod topic;
pub mod topic_policies;
pub mod topic_protection_and_trash;
mod typed_key;
mod unknown_key_checks;
mod unsupported_kafka_keys;
mod value;

pub use acls::AUTHORIZER_KEY;
pub use alter::{AlterOperation, Scope, alter};
pub use balance::BalanceSettings;
pub use broker::{BrokerConfig, CoreChoice, IoChoice, Override, PollChoice, ThisHost, ZeroCopyChoice, parse_override};
pub use cleaner::{CleanerConfig, resolve_cleaner};
pub use config_providers::{VariableSource, replace_variables, replace_variables_of_client};
pub use connection_settings::{ConnectionRules, ListenerRules};
pub use describe::{Described, DynamicValues, Source, Synonym, describe_broker, describe_topic};
pub use environment::{add_variables, key_of_variable};
pub use explain::{Explained, Origin, Setting, explain};
pub use find_key::{broker_key, is_only_for_all_brokers, topic_key};
pub use group::{GroupConfig, describe_group, resolve_group, validate_group};
pub use http_listener::HttpListener;
pub use key_definition::{Definition, KeyScope, Kind, Rule, TopicDefinition};
pub use keys::BROKER_KEYS;
pub use keys::topic::TOPIC_KEYS;
pub use listeners::{Endpoint, Listener, ListenerId};
pub use log_dirs::{CORDONED_KEY, is_same_path};
pub use membership::{SessionSettings, StreamsSettings};
pub use memory_plan::{
    HTTP_BODIES_BYTES, MemoryPlan, PAGE_BATCH_BYTES, PAGE_RECORD_BYTES, PAGES_MAX, SMALL_SCHEMAS_BYTES,
};
pub use metrics_access::METRICS_TOKEN;
pub use oidc::OidcSettings;
pub use properties::{PropertiesError, Property, parse_properties, read_properties};
pub use quorum::{NamedController, QuorumConfig, VOTERS_MAX};
pub use reference_document::reference_markdown;
pub use reload::Reloaded;
pub use replication_throttles::{ReplicationRates, ThrottledReplicas, resolve_replication_rates};
pub use shell_syntax_mistakes::Mistyped;
pub use topic::{InEffect, in_effect, resolve_topic, validate_effective, validate_topic};
pub use typed_key::{FromText, Key};
pub use unknown_key_checks::{Unused, is_password, is_value_used, unused_settings};
pub use value::{ConfigError, Value, parse_value};
