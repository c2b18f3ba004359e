//! Share groups (KIP-932): the delivery state of records. Who is a member of a group is decided in `groups/share`.
//!
//! | file | job |
//! | --- | --- |
//! | `partition` | the state machine of a share-partition: locks, acknowledgements and redelivery |
//! | `delivery` | acquires the records of batches that were read |
//! | `snapshot` | the durable form of a share-partition |
//! | `lineage` | the leader epochs of a share-partition, which reveal reused offsets |
//! | `progress` | what the group coordinator stores, and how it fences earlier leaders |
//! | `kafka_state` | reads Kafka's stored state, for an import |
//! | `session` | share sessions |
//! | `dead_letter` | the records of dead-letter topics |

pub mod dead_letter;
pub mod delivery;
pub mod kafka_state;
pub mod lineage;
pub mod partition;
pub mod progress;
pub mod session;
pub mod snapshot;
#[cfg(test)]
mod tests;
