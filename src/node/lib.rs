//! The path of a record, from the socket to the log, to the followers and back to the consumers. Begin with [`dispatch`].
//!
//! | folder or file | job |
//! | --- | --- |
//! | `net` | listener, connections, frames, request memory, the timeline of a request |
//! | `security` | TLS, SASL, ACLs and quotas of connections |
//! | `dispatch` | passes each request to its handler, and each event of another shard to its receiver |
//! | `produce`, `fetch`, `replica_fetch` | the APIs that carry records |
//! | `forward` | requests that another broker passes on |
//! | `requests` | what all handlers share: decoding, encoding, and what a client may know of the cluster |
//! | `cores` | messages between cores, requests to a partition's core, moves of connections and partitions |
//! | `replication` | answers followers, fetches from leaders, and keeps the ISR |
//! | `coordinator` | runs the coordinators of groups and transactions on their partitions |
//! | `shard` | [`Shard`]: what one core has |
//! | `disks` | the stores of a shard; several log directories |
//! | `peers` | requests to other nodes |
//! | `controller_handle` | the newest metadata, and the commands that change it |
//! | `apply_image` | what new metadata means for the logs of a shard |
//! | `feature` | what a feature, such as mirrors or share groups, implements |
//! | `metrics` | what one core counts |
//! | `advertised_brokers` | which brokers clients are told, and at which addresses |
//! | `leader_lease` | whether this broker can be sure that it still leads a partition |
//! | `write_refusals` | why a topic refuses a writer, and which partitions refuse writes with `acks=all` |
//! | `latency_objective` | throttles heavy producers, so that light ones meet the latency objective |
//! | `producer_id_throttle` | delays new producer IDs while the node remembers too many |
//! | `move_pace` | keeps the copies of the balancer's moves to their rate |
//! | `incomplete_new_replicas` | the replicas that have not been in sync since they were empty |
//! | `long_work` | runs long computations on helper threads |
//! | `logging_rate_limit` | rate limit for log messages |
//! | `exit_codes` | exit codes |
//!
//! `src/testing/tidy.rs` holds the table of imports that are allowed between them.
//!
//! The compiler emits the body of an `async fn` in the crate that polls it. So whatever runs for each record is spawned or boxed
//! by a plain function of this crate, and so gets the optimisation level of this crate.
//!
//! # State that shards share
//!
//! Limits and devices of the whole node need state that all shards reach. None of it may be a lock that every request
//! takes. A mutex that is "tried" is skipped if it is taken, so a stopped core delays no other.
//!
//! | state | protected by | in `src` |
//! | --- | --- | --- |
//! | the model of a disk | atomics, a tried mutex | `store/shared/shared_disk.rs` |
//! | the latency objective | a tried mutex | `node/latency_objective.rs` |
//! | the use of quotas | a mutex for each part of the clients | `node/security/quota_ledger.rs` |
//! | the permit to exceed request memory | an atomic flag | `node/net/request_memory.rs` |
//! | rates of copies and compaction | atomics | `pacing/rate_limiter.rs` |
//! | schema ids | an atomic version; a mutex after a change | `formats/log/schema_ids.rs` |
//! | the load of each core | atomics | `node/cores/connection_spreading.rs` |
//! | the number of connections | a mutex | `node/net/max_connections.rs` |
//! | certificates, keys, tokens, wrong passwords, limits on log lines | mutexes | `node/security` |
//! | addresses of other nodes | a mutex | `node/peers/name_lookups.rs` |
//! | audit events | a lock-free queue, tried mutexes | `audit/queue.rs` |
//! | the replicas that are copied from nothing | mutexes | `node/incomplete_new_replicas.rs` |
//! | the disk of each replica | mutexes | `node/disks` |
//! | compaction memory, waiting deletions, startup checkpoints | mutexes | `store/shared` |
//!
//! Each shard also records its current request under a mutex that others only try, to tell a busy core from a stopped
//! one.

pub mod advertised_brokers;
pub mod apply_image;
pub mod controller_handle;
pub mod coordinator;
pub mod cores;
pub mod disks;
pub mod dispatch;
pub mod exit_codes;
pub mod feature;
pub mod fetch;
mod forward;
pub mod incomplete_new_replicas;
pub mod latency_objective;
pub mod leader_lease;
pub mod logging_rate_limit;
pub mod long_work;
pub mod metrics;
pub mod move_pace;
pub mod net;
pub mod peers;
pub mod produce;
pub mod producer_id_throttle;
mod replica_fetch;
pub mod replication;
pub mod requests;
pub mod security;
mod shard;
pub mod write_refusals;

pub use shard::Shard;
