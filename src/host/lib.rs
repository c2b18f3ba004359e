//! What a shard of the broker offers to the crates of features, such as mirrors and share groups.
//!
//! A feature is generic over its [`Host`], and adds a trait for what only it needs. It does not depend on the broker, which
//! implements these traits in its folder `features`.

use coreline_cluster::controller::{ClusterImage, Command, CommandError, Outcome};
use coreline_config::BrokerConfig;
use coreline_coordinators::groups::{Client, Request, Response};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_io::Runtime;
use coreline_jobs::Jobs;
use coreline_monitoring::metrics::Page;
use coreline_shards::{Blocking, ShardId, Shutdown};
use coreline_store::{EndOffsets, ReadError, ReadRequest, ReadResult};
use std::sync::Arc;
use std::time::Duration;

/// Why another node has not responded. It may have carried out the request all the same.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct NoResponse(pub String);

/// A request of a feature to itself on another shard.
pub trait ShardCall: Send + 'static {
    /// Its response.
    type Reply: Send + 'static;

    /// Returns true if the response may take long, so that the request must not hold up short ones.
    fn is_long(&self) -> bool;
}

/// One shard's part of the metrics of a feature.
pub trait Metrics: std::fmt::Debug + Send + 'static {
    /// The number of steps in which they are written. Other tasks may run between 2 of them.
    const PARTS: usize = 1;

    /// Writes the metrics of the node, from the parts of its shards.
    fn write(page: &mut Page, shards: &[&Self]);

    /// Does one step of [`Self::write`].
    fn write_part(page: &mut Page, shards: &[&Self], _part: usize) {
        Self::write(page, shards);
    }
}

/// The shard that runs a feature: its node, the metadata, and the ways to other shards and brokers.
pub trait Host: 'static {
    /// Returns the clock, the tasks and the randomness of the shard.
    fn runtime(&self) -> &Runtime;

    /// Returns the index of this shard.
    fn id(&self) -> ShardId;

    /// Returns the number of shards of the node.
    fn shards(&self) -> usize;

    /// Returns the configuration that the node was started with.
    fn config(&self) -> &BrokerConfig;

    /// Returns where background work reports its progress.
    fn jobs(&self) -> &Jobs;

    /// Returns the threads for work that would hold the core.
    fn helpers(&self) -> &Blocking;

    /// Returns what tells that the node is asked to stop.
    fn shutdown(&self) -> &Shutdown;

    /// Returns the newest metadata on this shard.
    fn image(&self) -> Arc<ClusterImage>;

    /// Reads the newest metadata without sharing it, which is cheaper: all cores write to the counter of an image.
    fn look<T>(&self, read: impl FnOnce(&ClusterImage) -> T) -> T;

    /// Waits for the next image.
    fn image_changed(&self) -> impl Future<Output = ()>;

    /// Returns the output of a future, or `None` as soon as the metadata make it obsolete.
    fn unless<T>(
        &self,
        is_obsolete: impl Fn(&ClusterImage) -> bool,
        future: impl Future<Output = T>,
    ) -> impl Future<Output = Option<T>>;

    /// Waits until this shard has all changes that were confirmed before, also by other nodes.
    fn catch_up(&self, timeout_ms: i32) -> impl Future<Output = Result<(), CommandError>>;

    /// Changes the metadata, and waits until all shards have the change. After `REQUEST_TIMED_OUT`, it may still be made.
    fn submit(&self, command: Command, timeout_ms: Option<i32>) -> impl Future<Output = Result<Outcome, CommandError>>;

    /// Sends a request to the same feature on another shard. Returns `None` if the node stops.
    fn call_shard<C: ShardCall>(&self, to: ShardId, call: C) -> impl Future<Output = Option<C::Reply>>;

    /// Queues a message for the same feature on another shard. Returns false if the node stops.
    fn post<E: Send + 'static>(&self, to: ShardId, event: E) -> impl Future<Output = bool>;

    /// Sends a request to another broker, on a connection where it waits behind no other.
    fn call_broker<Q: kafka_protocol::protocol::Request>(
        &self,
        broker: BrokerId,
        version: i16,
        request: &Q,
        timeout: Duration,
    ) -> impl Future<Output = Result<Q::Response, NoResponse>>;

    /// Returns this node's id.
    fn node_id(&self) -> BrokerId {
        BrokerId(self.config().node_id)
    }

    /// Returns the shard for work that is done once for the node. It is not the first one, which runs the controller.
    fn last_shard(&self) -> ShardId {
        ShardId::last(self.shards())
    }

    /// Returns the brokers that serve clients.
    fn active_brokers(&self) -> Vec<BrokerId> {
        self.look(|image| image.brokers.keys().copied().filter(|id| image.is_active(*id)).collect())
    }
}

/// A host whose feature reads the logs of the shard, and uses the group coordinators of the node.
pub trait LogHost: Host {
    /// Returns the offsets of a log of this shard; `None` if it is not loaded.
    fn end_offsets(&self, id: PartitionId) -> Option<EndOffsets>;

    /// Loads a log of this shard, and returns its offsets.
    fn load_end_offsets(&self, id: PartitionId) -> impl Future<Output = Result<EndOffsets, ReadError>>;

    /// Reads batches of a log of this shard, from the disk or the object store.
    fn read(&self, id: PartitionId, request: ReadRequest) -> impl Future<Output = Result<ReadResult, ReadError>>;

    /// Sends a request to the coordinator of a group, which must be on this broker.
    fn call_group(
        &self,
        group: &str,
        client: &Client,
        request: Request,
    ) -> impl Future<Output = Result<Response, ErrorCode>>;
}
