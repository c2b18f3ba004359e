//! The public methods of [`LogStore`](crate::LogStore) and [`PartitionLog`](crate::PartitionLog), by subject. Each passes the
//! call to the parts that it concerns.
//!
//! The body of an `async fn` is compiled in each crate that polls it, and so is that of a generic function. So large methods
//! that are seldom called return a boxed future from a plain function, and erase the types of their callbacks. Appends and
//! reads do neither.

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
