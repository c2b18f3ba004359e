//! The client side of Kafka's protocol, for the command line, the REST proxy, the schema registry and the load generator.
//!
//! What a producer, a consumer or a group member sends, and what a response means, is written here once, without I/O.
//! [`Client`] is the blocking driver: one connection, one request at a time, versions negotiated. The REST proxy drives the same
//! code asynchronously, and the load generator over pipelined connections.
//!
//! | module | job |
//! | --- | --- |
//! | `connection` | connect, negotiate versions, send a request and wait for its response |
//! | `security` | what makes connections secure |
//! | `socket`, `login` | an encrypted or plain connection; a login by SASL |
//! | `route` | another way to brokers than the network |
//! | `metadata` | brokers, topics and leaders |
//! | `produce` | Produce requests |
//! | `fetch` | Fetch and ListOffsets requests |
//! | `uncommitted` | which fetched records are not committed |
//! | `coordinator` | find a coordinator, and commit offsets |
//! | `member` | a member of a group |
//! | `retry` | repeat a call during an outage |
//! | `frames` | read and decode responses |
//! | `error` | why a call failed |
//!
//! Three users decide by themselves when to send and to retry. The REST proxy is asynchronous, and keeps no producer
//! between HTTP requests. The load generator sends at fixed times and never retries, which would falsify its figures.
//! The schema registry's writer uses its producer epoch as a lock, so it must not get a new one.

mod connection;
mod coordinator;
mod error;
mod fetch;
mod frames;
mod login;
mod member;
mod metadata;
mod produce;
mod retry;
mod route;
mod security;
mod socket;
mod uncommitted;

pub use connection::{Client, ConnectOptions};
pub use coordinator::{
    Commit, CoordinatorKind, commit_errors, commit_request, coordinator_of, coordinator_request, group_id,
};
pub use coreline_formats::log::batch::Compression;
pub use coreline_formats::log::fetched_batches::{FetchedBatch, FetchedBatches};
pub use coreline_formats::log::new_records::{NewRecord, ProducerSequence, encode_batch, partition_of_key};
pub use coreline_formats::protocol::consumer_protocol::subscription;
pub use coreline_formats::protocol::retriable_errors::Cause;
pub use error::{ClientError, ClientResult};
pub use fetch::{
    FETCH_VERSION, FetchLimits, LIST_OFFSETS_VERSION, OffsetSpec, Positions, fetch_request, fetched,
    list_offsets_request, listed_offsets,
};
pub use frames::{decode_response, read_frame};
pub use member::{Assignment, Member, Membership, classic_assignment};
pub use metadata::{Cluster, Node, Topic, host_port, metadata_request, topic_name};
pub use produce::{PRODUCE_VERSION, ProduceOptions, ProduceRefusal, StoredBatch, produce_request, produced};
pub use retry::retry;
pub use route::{Route, RoutedSocket};
pub use security::{Login, NextToken, Security, Tls};
pub use socket::{Socket, TlsSocket};
pub use uncommitted::{Marks, Unmarked};
