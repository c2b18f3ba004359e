//! Share groups (KIP-932): the delivery state of records. Who is a member of a group is decided in `coreline_coordinators::groups::share`.
//!
//! [`driver`] serves share-partitions on a shard, and [`plug()`] makes it a feature of the broker. `handlers` has the APIs,
//! [`metrics`] the metrics, and [`oldest`] finds the first unread record of a group. The other files are decisions
//! without I/O:
//!
//! | file | job |
//! | --- | --- |
//! | `record_delivery_state` | the state machine of a share-partition: locks, acknowledgements and redelivery |
//! | `batch_acquisition` | acquires the records of batches that were read |
//! | `backlog` | what a group has yet to finish, in a partition and in a topic |
//! | `kafka_state` | reads Kafka's stored state, for an import |
//! | `dead_letter_records` | the records of dead-letter topics |
//! | `letter_lookup` | whether the log still has the records of dead letters |

pub mod backlog;
mod batch_acquisition;
mod dead_letter_records;
pub mod driver;
mod handlers;
pub mod kafka_state;
mod letter_lookup;
pub mod metrics;
pub mod oldest;
mod plug;
mod record_delivery_state;
#[cfg(test)]
mod tests;

pub use plug::plug;

use coreline_coordinators::share_state::{offset_reuse_detection, progress, redriven, snapshot};
