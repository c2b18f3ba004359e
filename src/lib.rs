//! Coreline: a broker for the Kafka protocol. Each core runs one shard, which owns its partitions, and a write is durable
//! before it is acknowledged.
//!
//! The code is in the crates below `src/`, which `src/docs/architecture.md` lists. This crate exports them under stable
//! paths.

#[cfg(doc)]
pub mod docs;

pub use coreline_admin as admin;
pub use coreline_backup as backup;
pub use coreline_broker as broker;
pub use coreline_cli as cli;
pub use coreline_pure::{
    balance, config, controller, coordinator, disks, error_code, fair_share, groups, id_map, ids, latency, log,
    metrics, mirror, pattern, protocol, replication, security, share, stalls, telemetry, traffic, transactions,
};
pub use coreline_registry as registry;
pub use coreline_tiering as tiering;
