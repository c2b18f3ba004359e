//! A small blocking Kafka client: one connection, one request at a time, versions negotiated.
//!
//! It serves command line tools and tests, and depends on no other part of Coreline. The load generator uses
//! this client for set-up; for the load itself it has pipelined connections, which share the code in `frames`.
//!
//! | module | job |
//! | --- | --- |
//! | `connection` | connect, negotiate versions, send a request and wait for its response |
//! | `security` | what makes connections secure |
//! | `socket`, `login` | an encrypted or plain connection; a login by SASL |
//! | `route` | another way to brokers than the network |
//! | `metadata` | brokers, topics and leaders |
//! | `records` | produce, fetch and list offsets |
//! | `batch` | encode records |
//! | `frames` | encode requests and decode responses |
//! | `error` | why a call failed |

mod batch;
mod connection;
mod error;
mod frames;
mod login;
mod metadata;
mod records;
mod route;
mod security;
mod socket;

pub use batch::encode_batch;
pub use batch::put_varint;
pub use connection::{Client, ConnectOptions};
pub use error::{ClientError, ClientResult};
pub use frames::{decode_response, encode_request, read_frame};
pub use kafka_protocol::records::Compression;
pub use metadata::{Cluster, Node, Topic, host_port};
pub use records::{
    AbortedTransactions, FetchLimits, FetchedBatches, NewRecord, OffsetSpec, Positions, ProduceOptions, ProduceRefusal,
    ProducerSequence, partition_of_key,
};
pub use records::{FETCH_VERSION, fetch_request, topic_name};
pub use route::{Route, RoutedSocket};
pub use security::{Login, NextToken, Security, Tls};
pub use socket::{Socket, TlsSocket};
