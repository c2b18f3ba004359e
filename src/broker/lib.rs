//! The broker on its cores. It connects the modules without I/O to disk and network, on any runtime of `coreline_io`.
//!
//! | folder or file | job |
//! | --- | --- |
//! | `shard` | [`Shard`]: what one core has |
//! | `advertised_brokers` | which brokers clients are told, and at which addresses |
//! | `controller_service` | requests of other nodes, and of tools, to the controller listener |
//! | `server` | a node's start, run and stop over its cores |
//! | `open_controller` | the listener for other nodes |
//! | `open_listeners` | the sockets on which a node listens |
//! | `disks` | the stores of a shard; several log directories |
//! | `fatal` | exit codes |
//! | `lease` | whether this broker can be sure that it still leads a partition |
//! | `objective` | throttles heavy producers, so that light ones meet the latency objective |
//! | `producer_id_throttle` | delays new producer IDs while the node remembers too many |
//! | `first_copies` | the replicas that have not been in sync since they were empty |
//! | `http_link` | requests of the HTTP side of the node, which has threads of its own |
//! | `net` | listener, connections, frames, request memory, the timeline of a request |
//! | `cores` | messages between cores, requests to a partition's core, moves of connections and partitions |
//! | `handlers` | one API per file |
//! | `coordinator` | the driver of coordinators, of groups and of transactions |
//! | `controller` | the driver of the metadata |
//! | `peers` | requests to other nodes |
//! | `replication` | the driver of replication: answers followers, and fetches from leaders |
//! | `security` | TLS, SASL, rights and quotas of connections |
//! | `metrics` | counters and the metrics endpoint |
//! | `diagnostics` | log levels, and the files of a debug bundle |
//! | `self_test` | measures disks, and the network to other brokers |
//! | `features` | plugs in mirrors, share groups, the balancer, tiered storage, backups and client metrics |
//! | `telemetry` | collects and forwards client metrics |
//! | `long_work` | runs long computations on helper threads |
//! | `logging_rate_limit` | rate limit for log messages |
//!
//! `src/testing/tidy.rs` holds the table of imports that are allowed between them.
//!
//! # State that shards share
//!
//! Limits and devices of the whole node need state that all shards reach. None of it may be a lock that every request
//! takes. A mutex that is "tried" is skipped if it is taken, so a stopped core delays no other.
//!
//! | state | protected by | in `src` |
//! | --- | --- | --- |
//! | the model of a disk | atomics, a tried mutex | `store/shared/shared_disk.rs` |
//! | the latency objective | a tried mutex | `broker/objective.rs` |
//! | the use of quotas | a mutex for each part of the clients | `broker/security/quota_ledger.rs` |
//! | the permit to exceed request memory | an atomic flag | `broker/net/request_memory.rs` |
//! | rates of copies and compaction | atomics | `pacing/rate_limiter.rs` |
//! | schema ids | an atomic version; a mutex after a change | `formats/log/schema_ids.rs` |
//! | the load of each core | atomics | `broker/cores/connection_spreading.rs` |
//! | the number of connections | a mutex | `broker/net/max_connections.rs` |
//! | certificates, keys, tokens, wrong passwords, limits on log lines | mutexes | `broker/security` |
//! | addresses of other nodes | a mutex | `broker/peers/name_lookups.rs` |
//! | audit events | a lock-free queue, tried mutexes | `audit/queue.rs` |
//! | the replicas that are copied from nothing | mutexes | `broker/first_copies.rs` |
//! | the disk of each replica | mutexes | `broker/disks` |
//! | compaction memory, waiting deletions, startup checkpoints | mutexes | `store/shared` |
//!
//! Each shard also records its current request under a mutex that others only try, to tell a busy core from a stopped
//! one.

mod advertised_brokers;
mod controller;
mod controller_service;
pub mod coordinator;
pub mod cores;
pub mod diagnostics;
pub mod disks;
pub mod fatal;
mod features;
mod first_copies;
mod handlers;
pub mod http_link;
mod lease;
mod logging_rate_limit;
mod long_work;
pub mod metrics;
pub mod net;
mod objective;
mod open_controller;
mod open_listeners;
pub mod peers;
mod producer_id_throttle;
mod replication;
pub mod security;
pub mod self_test;
pub mod server;
mod shard;
mod telemetry;
mod write_refusals;

pub use open_listeners::open_http_listener;
pub use shard::Shard;
