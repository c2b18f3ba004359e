//! Backups of a whole cluster in the object store, and what a restore makes of them.
//!
//! A backup consists of the cluster metadata and a *cut*: an end offset for each partition. The records below the cut are in
//! *chunks*, or in the objects of tiered storage. One broker, the *driver*, takes the backups, and each leader uploads its own
//! partitions. A failed backup is repeated, whatever the reason.
//!
//! | module | purpose |
//! | --- | --- |
//! | `format`, `archive` | the formats in the object store, and their reads and writes |
//! | `messages` | what the driver asks of the shards of all brokers |
//! | `consistent_cut` | finds a cut that splits no transaction |
//! | `driver`, `attempt` | takes backups at an interval, and reports what keeps them from completing; the steps of one |
//! | `overdue_backup_warning` | lets the other brokers notice that backups have stopped |
//! | `sign_of_life` | keeps a long backup from looking like a dead cluster |
//! | `thinning_and_expiry`, `tiered_holds` | which earlier backups are kept; what they need of tiered storage |
//! | `unused_objects` | deletes what no backup needs |
//! | `backed_up_broker_settings` | the settings of the brokers that a restore keeps |
//! | `shard_steps`, `incremental_upload` | the part of each shard: reports offsets, uploads chunks |
//! | `packs`, `merge_rules`, `merges` | objects that the small chunks of a shard share; when chunks are merged, and how |
//! | `parallel_reads` | downloads many chunks with few requests |
//! | `inquiries` | what operators ask of the driver |
//! | `transaction_hold` | holds the commits of transactions back during a cut |
//! | `host` | what a backup needs of a shard |
//! | `restore_plan` | the nodes and the metadata of a restored cluster |
//! | `restore_refusals` | when a restore must not begin, and which nodes may join one |
//! | `partition_rebuild`, `committed_offset_clamping` | turns chunks into the files of a partition; keeps committed offsets within the restored records |

mod archive;
mod attempt;
pub mod backed_up_broker_settings;
mod committed_offset_clamping;
mod consistent_cut;
mod driver;
mod error;
mod format;
mod fuzz;
mod host;
mod incremental_upload;
mod inquiries;
mod merge_rules;
mod merges;
mod messages;
mod overdue_backup_warning;
mod packs;
mod parallel_reads;
mod partition_rebuild;
mod restore_plan;
mod restore_refusals;
mod shard_steps;
mod sign_of_life;
mod thinning_and_expiry;
mod tiered_holds;
mod transaction_hold;
pub mod trash;
mod unused_objects;

#[cfg(test)]
mod tests;

pub use archive::Archive;
pub use committed_offset_clamping::Limits;
pub use driver::{Cluster, Driver, Schedule};
pub use error::BackupError;
pub use format::{Additions, Backup, Chain, Chunk, Details, Gaps, Head, Latest, Name, Tiered};
pub use fuzz::{fuzz, fuzz_seeds};
pub use host::{Local, LogFacts};
pub use inquiries::{BackupState, Inquiry};
pub use messages::{Call, Ends, Quiet, Report, decode, encode};
pub use overdue_backup_warning::Watcher;
pub use partition_rebuild::{Files, Rebuild};
pub use restore_plan::{Nodes, Plan, incarnation_index};
pub use shard_steps::Worker;
pub use thinning_and_expiry::{Kept, Point};
