//! Code that the handlers of APIs share or delegate to. No file here implements an API.

pub(super) mod acl_filters;
pub(super) mod batch_memory;
pub(super) mod change_quota;
pub(super) mod client_view;
pub(super) mod cluster_rights;
pub(super) mod config_resources;
pub(crate) mod controller_apis;
pub(super) mod current_leaders;
pub(super) mod delegation_tokens;
pub(super) mod fetch_wakeup;
pub(super) mod forward;
pub(super) mod group_client;
pub(super) mod internal_topics;
pub(crate) mod metadata_access;
pub(super) mod missing_topics;
pub(super) mod nearest_replica;
pub(super) mod produce_txn;
pub(super) mod producer_weight;
pub(super) mod quorum_voters;
pub(super) mod repeated_names;
pub(super) mod report;
pub(super) mod response_of;
pub(super) mod sequence_gaps;
pub(super) mod slow_decoding;
pub(super) mod transaction_client;
pub(super) mod waiting_fetch_memory;
