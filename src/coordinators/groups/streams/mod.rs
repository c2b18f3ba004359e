//! Streams groups (KIP-1071): the coordinator knows the topology of a Kafka Streams application, and assigns its tasks.
//!
//! A *task* is one partition of a subtopology. It is *active* on one member, and may have *standby* replicas on members of
//! other processes. The three epochs are those of [consumer groups](super::consumer), and as there, a member gets an active
//! task only after its previous owner has revoked it.
//!
//! | file | job |
//! | --- | --- |
//! | `state` | the state of a group, and the records that change it |
//! | `requests` | passes requests to their groups, creates groups, and refuses invalid requests |
//! | `heartbeat` | members join, leave and expire |
//! | `sessions` | session and revocation timeouts |
//! | `restarts` | the new members of a process that has restarted wait for the tasks of its old ones |
//! | `topology` | the numbers of partitions and tasks, co-partitioning, and missing topics |
//! | `target_assignment` | when a new target assignment is computed, and its steps |
//! | `assignor` | which tasks each member is to get |
//! | `reconciliation` | how a member gets from its current to its target assignment |
//! | `offsets` | who may commit and fetch offsets |
//! | `describe` | StreamsGroupDescribe, and the endpoints for interactive queries |
//! | `tasks` | sets of tasks |
//! | `records` | records of types 17 and 19 to 23 |

mod assignor;
#[cfg(test)]
mod assignor_tests;
mod describe;
mod heartbeat;
mod offsets;
mod reconciliation;
pub mod records;
pub(super) mod requests;
mod restarts;
mod sessions;
mod state;
mod target_assignment;
mod tasks;
mod topology;

pub use describe::{Description, Endpoints};
pub use state::StreamsGroup;

use coreline_formats::protocol::streams_group::{HeartbeatResponse, TopicInfo};

/// The result of a heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeartbeatResult {
    /// The response to the member, without the endpoints.
    pub response: HeartbeatResponse,
    /// The endpoints, unless the member knows them.
    pub endpoints: Option<Endpoints>,
    /// The internal topics that are missing, with their numbers of partitions. The handler creates them.
    pub topics_to_create: Vec<TopicInfo>,
}
