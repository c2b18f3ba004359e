//! Decisions of a node with several log directories (JBOD). `broker/disks` drives them.
//!
//! A replica's disk is local to its node: the cluster metadata does not know it, and it does not depend on the replica's core.
//! Kafka keeps it in the cluster metadata. Here the broker itself gives up its leaderships and leaves the ISR when a
//! disk fails, so other nodes need not know about its disks.
//!
//! | file | job |
//! | --- | --- |
//! | `placement_file` | the durable record of which disk holds each replica |
//! | `directory_id_matching` | matches the configured directories with the disks that the node knows |
//! | `disk_placement` | which disks a core uses, and where a new replica goes |

pub mod directory_id_matching;
pub mod disk_placement;
pub mod placement_file;

/// The file in a log directory that has the path of its node's metadata directory. Only offline tools read it.
pub const METADATA_LINK: &str = ".metadata-dir";
/// The directory, in a log directory, for replicas that are being copied to it.
pub const FUTURE_DIRECTORY: &str = "future-replicas";

/// An empty tagged field of DescribeLogDirs 2 to 4, with which a client asks for all replicas of the node: also those of other
/// cores than that of the port, and those that cannot be read, with the size -1. The response then has the field, too.
pub const ALL_REPLICAS_TAG: i32 = 10_001;
