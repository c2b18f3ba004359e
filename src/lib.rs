//! Coreline: a broker for the Kafka protocol. Each core runs one shard, which owns its partitions, and a write is durable
//! before it is acknowledged.
//!
//! The code is in the crates below `src/`, which `src/docs/architecture.md` lists. This crate exports them under stable
//! paths.

#[cfg(doc)]
pub mod docs;

pub use coreline_admin as admin;
pub use coreline_backup as backup;
pub use coreline_balancer as balance;
pub use coreline_broker as broker;
pub use coreline_cli as cli;
pub use coreline_cluster::{controller, disks, replication, stalls};
pub use coreline_config as config;
pub use coreline_coordinators::{coordinator, groups, transactions};
pub use coreline_formats::{error_code, id_map, ids, log, pattern, protocol};
pub use coreline_mirror as mirror;
pub use coreline_monitoring::{latency, metrics, telemetry, traffic};
pub use coreline_pacing::fair_share;
pub use coreline_registry as registry;
pub use coreline_security as security;
pub use coreline_share_groups as share;
pub use coreline_tiering as tiering;
