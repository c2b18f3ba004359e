//! ReplicaLoads, an API of Coreline's own between brokers: the balancer asks a broker for its disks, and for the size and
//! traffic of its replicas. The same request moves replicas between the disks of that broker.
//!
//! ```text
//! request  v0:  window in milliseconds int32, disk moves [topic uuid, index int32, disk int16]
//! response v0:  error code int16, disks [free bytes int64, size in bytes int64, accepts replicas bool],
//!               replicas [topic uuid, index int32, disk int16, future disk int16 (-1: none),
//!                         bytes, growth, bytes in, bytes out: int64]
//! ```

use super::own_api_codec::{encoded_as_fields, own_api};
use crate::ids::{PartitionId, PartitionIndex, TopicId};
use uuid::Uuid;

/// The longest measurement.
pub const WINDOW_MAX_MS: i32 = 10_000;

/// Asks for the loads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaLoadsRequest {
    /// How long to measure rates, up to [`WINDOW_MAX_MS`]. With 0, all rates are 0.
    pub window_ms: i32,
    /// Replicas to move to other disks. If there are any, the response has no loads.
    pub disk_moves: Vec<DiskMoveRow>,
}

/// A replica, and the disk that it should be on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskMoveRow {
    /// The id of the topic.
    pub topic: Uuid,
    /// The index of the partition.
    pub index: i32,
    /// The position of the directory in `log.dirs`.
    pub disk: i16,
}

/// The loads of one broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaLoadsResponse {
    /// Kafka's error code.
    pub error_code: i16,
    /// In the order of `log.dirs`.
    pub disks: Vec<DiskRow>,
    /// The replicas that can be read.
    pub replicas: Vec<ReplicaRow>,
}

/// One log directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskRow {
    /// The free space of its file system.
    pub free_bytes: i64,
    /// The size of its file system; 0 while it is offline.
    pub size_bytes: i64,
    /// False while it is offline, cordoned, hung or full.
    pub accepts_replicas: bool,
}

/// One replica. Rates are in bytes per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaRow {
    /// The id of the topic.
    pub topic: Uuid,
    /// The index of the partition.
    pub index: i32,
    /// The position of its directory in `log.dirs`.
    pub disk: i16,
    /// The directory to which it is being copied; -1 if there is none.
    pub future_disk: i16,
    /// The size of the log.
    pub bytes: i64,
    /// How fast the log has grown.
    pub growth: i64,
    /// What producers have written to it.
    pub bytes_in: i64,
    /// What consumers have read from it.
    pub bytes_out: i64,
}

impl ReplicaRow {
    /// Returns the partition.
    pub const fn partition(&self) -> PartitionId {
        PartitionId { topic: TopicId(self.topic), index: PartitionIndex(self.index) }
    }
}

encoded_as_fields!(ReplicaLoadsRequest { window_ms, disk_moves });
encoded_as_fields!(DiskMoveRow { topic, index, disk });
encoded_as_fields!(ReplicaLoadsResponse { error_code, disks, replicas });
encoded_as_fields!(DiskRow { free_bytes, size_bytes, accepts_replicas });
encoded_as_fields!(ReplicaRow { topic, index, disk, future_disk, bytes, growth, bytes_in, bytes_out });
own_api!(ReplicaLoads: ReplicaLoadsRequest => ReplicaLoadsResponse);
