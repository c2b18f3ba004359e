//! Code that the handlers of APIs share or delegate to. No file here implements an API.

pub(super) mod acl_filters;
pub(super) mod broker_loggers;
pub(super) mod config_resources;
pub(crate) mod controller_apis;
pub(super) mod controller_mutation_quota;
pub(super) mod coordinator_call_batching;
pub(super) mod delegation_tokens;
pub(super) mod group_client;
pub(super) mod internal_topics;
pub(crate) mod metadata_access;
mod mirrored_names;
pub(super) mod missing_topics;
pub(super) mod quorum_voters;
pub(super) mod repeated_names;
pub(super) mod report;
pub(super) mod response_of;
pub(super) mod store_changes;
pub(super) mod transaction_client;
