//! Share groups (KIP-932): the delivery state of records. Who is a member of a group is decided in `coreline_coordinators::groups::share`.
//!
//! [`driver`] serves share-partitions on a shard, which it reaches through [`host`]. [`handlers`] has the APIs, and [`metrics`]
//! the metrics. The other files are decisions without I/O:
//!
//! | file | job |
//! | --- | --- |
//! | `record_delivery_state` | the state machine of a share-partition: locks, acknowledgements and redelivery |
//! | `batch_acquisition` | acquires the records of batches that were read |
//! | `backlog` | what a group has yet to finish, in a partition and in a topic |
//! | `kafka_state` | reads Kafka's stored state, for an import |
//! | `session` | share sessions |
//! | `dead_letter_records` | the records of dead-letter topics |
//! | `letter_lookup` | whether the log still has the records of dead letters |

pub mod backlog;
pub mod batch_acquisition;
mod dead_letter_records;
pub mod driver;
pub mod handlers;
pub mod host;
pub mod kafka_state;
mod letter_lookup;
pub mod metrics;
mod record_delivery_state;
pub mod session;
#[cfg(test)]
mod tests;

pub use coreline_coordinators::share_state::{lineage, progress, redriven, snapshot};
