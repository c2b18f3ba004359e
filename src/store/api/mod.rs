//! The public methods of [`LogStore`](crate::LogStore) and [`PartitionLog`](crate::PartitionLog), by subject. Each passes the
//! call to the parts that it concerns.

pub(crate) mod append;
mod backup;
mod cleanup;
pub(crate) mod disk_failure_alarm;
mod leftovers;
pub(crate) mod log;
pub(crate) mod metrics;
mod moves;
mod open;
pub(crate) mod outlook;
mod partitions;
mod read;
pub(crate) mod relocation;
mod replicas;
mod shutdown;
mod tiering;
mod verify;
