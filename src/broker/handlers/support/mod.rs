//! Code that the handlers of APIs share or delegate to. No file here implements an API.

pub(super) mod acl_filters;
pub(super) mod auto_topic_creation;
pub(super) mod broker_loggers;
pub(super) mod config_resources;
pub(crate) mod controller_apis;
pub(super) mod controller_mutation_quota;
pub(super) mod coordinator_call_batching;
pub(super) mod delegation_tokens;
pub(super) mod group_client;
pub(super) mod internal_topics;
pub(super) mod key_store_changes;
pub(crate) mod metadata_access;
mod names_reserved_for_mirrors;
pub(super) mod repeated_names;
pub(super) mod report;
pub(super) mod response_of;
pub(super) mod transaction_client;
pub(super) mod voter_change_checks;
