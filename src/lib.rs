//! Coreline: a broker for the Kafka protocol. Each core runs one shard, shards share no state, and a write is durable
//! before it is acknowledged.

pub mod admin;
pub mod broker;
pub mod cli;
mod client;
#[cfg(doc)]
pub mod docs;
mod line_limit;

// The modules without I/O, see `pure.rs`.
pub use coreline_pure::{
    config, controller, coordinator, error_code, groups, id_map, ids, latency, log, metrics, protocol, registry,
    replication, security, stalls, transactions,
};
