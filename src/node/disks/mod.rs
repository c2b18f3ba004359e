//! Several log directories (JBOD), one on each disk. A node with one directory runs nothing of this but [`Stores`].
//!
//! A shard has a store, with a journal of its own, for each disk that it uses. A failed disk takes only its stores offline.
//! Which disk holds a replica is recorded in the metadata directory before anything of the replica is written.
//!
//! | file | job |
//! | --- | --- |
//! | `log_dir` | the state of one disk, which all shards share |
//! | `placement_records` | the durable record of each replica's disk |
//! | `node_disks` | all disks of the node, and the moves that are requested |
//! | `create`, `startup_directory_checks`, `startup_replica_locations` | startup: creates and recognizes the directories, and finds the replicas in them |
//! | `stores` | the stores of one shard: hands out the log of each partition, and calls all stores |
//! | `shard_disks` | the routes of a shard with several disks, and the alarms that end waits for a disk that has failed or hangs |
//! | `replica_disk_assignment` | gives new replicas a disk |
//! | `failure_detection`, `space` | notices failed, hung, slow and full disks |
//! | `growth` | estimates how fast a disk fills up |
//! | `moves`, `copy`, `move_progress` | moves replicas between disks, and reports whether that advances |

mod copy;
mod create;
mod failure_detection;
pub mod growth;
mod log_dir;
mod move_progress;
mod moves;
mod node_disks;
mod placement_records;
mod replica_disk_assignment;
mod shard_disks;
pub mod space;
mod startup_directory_checks;
mod startup_replica_locations;
mod stores;

pub use create::create_durably;
pub use failure_detection::start;
pub use log_dir::{LogDir, Trouble, absolute};
pub use node_disks::{Disks, Move};
pub use shard_disks::{Absence, ShardDisks};
pub use startup_directory_checks::{check_metadata_dir, probe};
pub use startup_replica_locations::locate;
pub use stores::Leftovers;
pub use stores::{Stores, WholeLog};
