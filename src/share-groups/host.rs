//! What share groups need of the broker that runs them, beyond what every feature gets.

use crate::backlog::Backlog;
use crate::session::ShareSession;
use bytes::Bytes;
use coreline_cluster::controller::TopicImage;
use coreline_cluster::controller::{ClusterImage, CommandError};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, TopicId};
use coreline_formats::protocol::Request;
use coreline_formats::protocol::current_leader::NodeEndpoint;
use coreline_formats::protocol::share::PartitionResponse;
use coreline_host::LogHost;
use coreline_io::Monotonic;
use coreline_security::Rights;
use coreline_shards::ShardId;
use coreline_store::{EpochEnd, HighWatermarkHook, OffsetQuery, ReadError, ReadRequest, ReadResult};
use std::cell::RefMut;
use std::time::Duration;

/// A shard that serves share-partitions.
pub trait ShareHost: LogHost {
    /// Returns the shard that owns a partition which this broker leads, and the leader epoch.
    ///
    /// # Errors
    /// The partition does not exist, or has another leader.
    fn locate(&self, image: &ClusterImage, id: PartitionId) -> Result<(ShardId, i32), ErrorCode>;

    /// Checks that no other broker may lead a partition by now.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER`.
    fn check_lease(&self, id: PartitionId) -> Result<(), CommandError>;

    /// Returns true unless the controllers have long not accepted a heartbeat, so that settings may have changed unseen.
    fn hears_controllers(&self) -> bool;

    /// Returns the broker that coordinates a group, or -1; `None` if no group exists yet.
    fn coordinator_of(&self, group: &str) -> Option<BrokerId>;

    /// Has `hook` called whenever the high watermark of a log of this shard advances.
    fn on_high_watermark(&self, hook: HighWatermarkHook);

    /// Returns the size of a log from an offset on.
    fn bytes_from(&self, id: PartitionId, offset: Offset) -> u64;

    /// Returns true if a log may have records in the object store.
    fn is_tiered(&self, id: PartitionId) -> bool;

    /// Returns until when a fetch that begins now may wait for the object store.
    fn fetch_deadline(&self) -> Monotonic;

    /// Reads batches, and waits for the object store only until a deadline. A download continues after it.
    fn read_until(
        &self,
        id: PartitionId,
        request: ReadRequest,
        until: Monotonic,
    ) -> impl Future<Output = Result<ReadResult, ReadError>>;

    /// Looks up an offset in a log of this shard.
    fn find_offset(
        &self,
        id: PartitionId,
        query: OffsetQuery,
        current: LeaderEpoch,
    ) -> impl Future<Output = Result<Option<Offset>, ReadError>>;

    /// Returns where a leader epoch ends in a log of this shard.
    fn epoch_end(
        &self,
        id: PartitionId,
        epoch: LeaderEpoch,
        current: LeaderEpoch,
    ) -> impl Future<Output = Result<EpochEnd, ReadError>>;

    /// Completes a backlog of `lag` offsets in a log of this shard, of which `first` is the first one in a leader epoch. `reader`
    /// is the group, and whether it reads only committed records. This must not read the object store.
    fn date_backlog(
        &self,
        _id: PartitionId,
        _first: (LeaderEpoch, i64),
        lag: i64,
        _reader: (&str, bool),
    ) -> impl Future<Output = Backlog> {
        std::future::ready(Backlog { lag, oldest_ms: None })
    }

    /// Is told that a group has given up `count` records before the log start offset.
    fn note_dropped(&self, _id: PartitionId, _group: &str, _log_start: i64, _count: u64) {}

    /// Returns the high watermarks of partitions on any shard; -1 for those that this broker does not lead.
    fn high_watermarks(&self, ids: &[PartitionId]) -> impl Future<Output = Vec<i64>>;

    /// Appends a batch to a partition on any shard, and waits until it is committed. `check` sees the metadata that holds for
    /// the append, and may refuse it.
    fn append(
        &self,
        id: PartitionId,
        batch: Bytes,
        within: Duration,
        check: impl FnOnce(&ClusterImage) -> Result<(), CommandError>,
    ) -> impl Future<Output = Result<(), CommandError>>;
}

/// The connection of a share consumer, during one request.
pub trait Consumer {
    /// Returns the API and the header of the request.
    fn request(&self) -> &Request;

    /// Returns what the client may do.
    fn rights(&self) -> &Rights;

    /// Notes that the client reads a topic.
    fn note_read(&self, topic: &TopicImage);

    /// Returns the sessions of the connection. Do not hold them across an await.
    fn sessions(&self) -> RefMut<'_, Vec<ShareSession>>;

    /// Returns the core to whose own port the client has connected, if it has.
    fn core(&self) -> Option<ShardId>;

    /// Notes that the request uses a partition of a shard, so that the connection may move there.
    fn touch(&self, shard: ShardId);

    /// Returns the largest response that the client's quota allows.
    fn fetch_bytes_max(&self) -> usize;

    /// Returns false if the client's quota holds back a response of this size.
    fn may_deliver(&self, bytes: usize) -> bool;

    /// Begins to watch the connection. The result is ready when the client is gone.
    fn gone(&self) -> impl Future<Output = ()>;

    /// Adds the current leaders to the partitions that this broker does not lead. Returns their addresses.
    fn name_leaders(&self, partitions: &mut [(PartitionId, PartitionResponse)]) -> Vec<NodeEndpoint>;

    /// Counts an error of the response for the metrics.
    fn count_error(&self, code: ErrorCode);

    /// Counts delivered bytes for the metrics.
    fn count_fetch(&self, topic: TopicId, bytes: usize);
}
