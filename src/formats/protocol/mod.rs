//! Kafka's wire protocol: frames, the served APIs and their versions, and the encoding of requests and responses.
//!
//! The crate `kafka_protocol` decodes and encodes most messages, see [`codec`]. Produce requests ([`produce`]) and
//! Fetch responses ([`fetch`]) are handled here, so that their records are never copied, and so are Coreline's own APIs.

pub(crate) mod api_versions;
pub mod backup;
pub mod balance;
pub mod client_frame;
pub mod close_connections;
pub mod codec;
pub mod compact_topic;
pub mod consumer_protocol;
pub mod current_leader;
pub mod describe_client_metrics;
pub mod describe_connections;
pub mod describe_diagnostics;
pub mod describe_health;
pub mod describe_latency;
pub mod describe_load;
pub mod describe_node;
pub mod describe_objective;
pub mod describe_racks;
pub mod describe_traffic;
pub mod discard_unreadable;
pub mod fetch;
pub mod fetch_session;
pub mod forward;
pub mod frame;
mod fuzz;
pub mod manage_trash;
pub mod mirror;
pub mod move_partition;
pub mod node_call;
mod own_api_codec;
pub mod pace_moves;
pub mod produce;
pub mod refusal;
pub mod replica_fetch;
pub mod replica_loads;
pub mod retriable_errors;
pub mod roles;
pub mod schema;
pub mod scrub;
pub mod self_test;
pub mod share;
pub mod source_versions;
pub mod streams_group;
pub mod throttle_time;
pub mod topic_name;
pub mod unsupported_groups;
#[doc(hidden)] // Only Coreline's own crates exchange these messages.
pub mod usage;
pub mod wire;

pub use api_versions::{Api, ApiKey, MARKERS_WITH_TRANSACTION_VERSION, OFFSETS_BY_TOPIC_ID};
pub use frame::{Request, RequestHeader, ResponseFrame};
pub use fuzz::fuzz_request_frame;
