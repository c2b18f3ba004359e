//! The membership of share groups (KIP-932): who is in a group, and which partitions each member fetches from.
//!
//! Several members may have the same partition, so nothing is revoked: a member gets its target assignment with its next
//! heartbeat, and a new member in the response to its first one. Which member gets which record is not decided here, but
//! by the leader of each partition.
//!
//! | file | job |
//! | --- | --- |
//! | `state` | the state of a group, and the records that change it |
//! | `heartbeat` | members join, leave, expire and change their subscriptions |
//! | `assignor` | which partitions each member gets |
//! | `requests` | passes requests to their groups, and creates groups |
//! | `records` | records of types 10 to 15, and the key of the state of a share-partition |

mod assignor;
mod heartbeat;
pub mod records;
pub(super) mod requests;
mod state;

pub use records::TopicPartitionsInfo;
pub use state::ShareGroup;

use bytes::Bytes;
use coreline_formats::ids::PartitionId;
use std::collections::BTreeMap;
use std::sync::Arc;

/// How far a share group has come in all its partitions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SharePositions {
    /// The group.
    pub group: Arc<str>,
    /// The topics in which it may have state, with the numbers of partitions that it has last seen.
    pub topics: Vec<TopicPartitionsInfo>,
    /// The encoded snapshots of the share-partitions that were claimed or reset.
    pub snapshots: BTreeMap<PartitionId, Bytes>,
}

/// What the APIs for offsets of share groups need to know about a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareGroupStatus {
    /// Number of members.
    pub members: usize,
    /// Epoch of the group.
    pub epoch: i32,
    /// The existing topics in which the group may have state: all that were assigned or added, and not removed since.
    pub topics: Vec<TopicPartitionsInfo>,
}
