//! What one core has: everything that a handler may need, shared as `Rc<Shard>`.

use super::cores::core_brokers::CoreBrokers;
use super::cores::messages::{BrokerMesh, Event, FeatureMessage, Reply, Request, ShardCall};
use super::cores::partition_gate::PartitionGate;
use super::disks::Stores;
use super::incomplete_new_replicas::FirstCopies;
use super::latency_objective::ShardObjective;
use super::leader_lease::Lease;
use super::long_work::LongWork;
use super::metrics::{Latencies, Meters};
use super::net::timeline::CurrentRequest;
use super::peers::{NoResponse, Peers};
use super::producer_id_throttle::ProducerIdThrottle;
use super::security::ServerSecurity;
use super::write_refusals::WriteRefusals;
use crate::controller_handle::ControllerHandle;
use crate::move_pace::MovePace;
use coreline_audit::{Recorder, ResetFilter};
use coreline_cluster::controller::{ClusterImage, Command, CommandError, Outcome, PartitionImage};
use coreline_cluster::stalls::self_check::Symptom;
use coreline_config::{BrokerConfig, Endpoint};
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_formats::protocol::describe_objective::DescribeObjectiveResponse;
use coreline_formats::protocol::fetch_session::SessionSlots;
use coreline_io::Runtime;
use coreline_io::sync::Semaphore;
use coreline_jobs::{Job, Jobs};
use coreline_security::time_quota::TimeQuota;
use coreline_shards::{Blocking, Mesh, ShardId, Shutdown};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// A hash or an allocation for each of this many elements takes about a millisecond.
const MANY: usize = 4096;

/// One core's part of the broker. It lives until the core stops.
#[derive(Debug)]
pub struct Shard {
    /// Disk, network, clock and tasks of this core.
    pub runtime: Runtime,
    /// The index of this shard.
    pub id: ShardId,
    /// The number of shards of the node.
    pub shards: usize,
    /// The configuration that the node was started with.
    pub config: Arc<BrokerConfig>,
    /// The logs of the partitions that this shard owns.
    pub store: Rc<Stores>,
    /// The queues to and from the other shards.
    pub mesh: Mesh<BrokerMesh>,
    /// Threads for work that would hold the core.
    pub helpers: Blocking,
    /// The queue of this shard's long computations, which run on those threads.
    pub long_work: LongWork,
    /// The same for the long steps of coordinators, so that no rebalance waits for another client's listings.
    pub coordinator_work: LongWork,
    /// The progress of this shard's background work.
    pub jobs: Jobs,
    /// The jobs of the internal topics that this shard has failed to create, by name.
    pub missing_internal_topics: RefCell<BTreeMap<&'static str, Job>>,
    /// Connections to other brokers.
    pub peers: Rc<Peers>,
    /// The newest metadata, and the function that sends commands to the controller.
    pub controller: ControllerHandle,
    /// The addresses of this node that clients are told, one for each listener of the configuration.
    pub addresses: Vec<Endpoint>,
    /// Present if clients see each core as a broker of its own (`coreline.core.port`).
    pub cores: Option<CoreBrokers>,
    /// Tells when the node is asked to stop.
    pub shutdown: Shutdown,
    /// How long requests took.
    pub latencies: Rc<Latencies>,
    /// Counters of connections and handlers.
    pub meters: Rc<Meters>,
    /// Present if `coreline.latency.objective.ms` is set.
    pub objective: Option<ShardObjective>,
    /// How fast the node may copy the replicas that the balancer moves.
    pub move_pace: MovePace,
    /// The slots for fetch sessions that all shards share.
    pub session_slots: SessionSlots,
    /// The replicas of the node that are being copied from nothing.
    pub first_copies: FirstCopies,
    /// The timeline of the request whose handler is being polled.
    pub current_request: CurrentRequest,
    /// Holds back requests for a partition that moves to another shard.
    pub gate: PartitionGate,
    /// Which partitions refuse writes with `acks=all`.
    pub write_refusals: WriteRefusals,
    /// Held while a partition moves. Only the controller's shard uses it.
    pub move_lock: Rc<Semaphore>,
    /// Present if `coreline.audit.enable` is set.
    pub audit: Option<Recorder>,
    /// Tells resets of offsets from the commits of consumers.
    pub offset_resets: RefCell<ResetFilter>,
    /// Delays new producer IDs while the node remembers too many.
    pub producer_ids: ProducerIdThrottle,
    /// Tells whether this broker may have been replaced as the leader of a partition.
    pub lease: Lease,
    /// What the node has found in its last check for stalls. A single node makes no such checks.
    pub symptom: Cell<Option<Symptom>>,
    /// The security of the node's listeners, for health checks.
    pub security: Vec<Arc<ServerSecurity>>,
}

impl Shard {
    /// Returns this node's id.
    pub fn node_id(&self) -> BrokerId {
        BrokerId(self.config.node_id)
    }

    /// Returns the newest metadata on this shard.
    pub fn image(&self) -> Arc<ClusterImage> {
        self.controller.image()
    }

    /// Returns true if another broker may have replaced this one as the leader of a partition. See [`Lease`].
    pub fn is_in_doubt(&self, id: PartitionId) -> bool {
        self.lease.is_in_doubt(id, self.runtime.now())
    }

    /// Runs a long computation for the request that is being handled on a helper thread.
    pub(crate) async fn off_core<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        self.long_work.run(&self.runtime, TimeQuota::of_request(), work).await
    }

    /// Runs a computation that does a little for each of `count` elements: on a helper thread if these are many.
    pub async fn off_core_if_many<T: Send + 'static>(
        &self,
        count: usize,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        if count < MANY { work() } else { self.off_core(work).await }
    }

    /// Runs background work until the node is asked to stop.
    pub fn spawn_until_shutdown(&self, name: &'static str, work: impl Future<Output = ()> + 'static) {
        coreline_jobs::spawn_until(&self.runtime, name, Box::pin(self.shutdown.requested()), Box::pin(work));
    }

    /// Sends the request of a feature to another shard. Returns `None` if the node stops.
    pub async fn call_feature<C: ShardCall>(&self, to: ShardId, call: C) -> Option<C::Reply> {
        let is_long = call.is_long();
        let request = Request::Feature(FeatureMessage::new(call));
        match if is_long { self.mesh.call_long(to, request).await } else { self.mesh.call(to, request).await }.ok()? {
            Reply::Feature(reply) => Some(reply.open()),
            other => unreachable!("expected the reply of a feature, got {other:?}"),
        }
    }

    /// Queues a message for the same feature on another shard. Returns false if the node stops.
    pub async fn post_feature<E: Send + 'static>(&self, to: ShardId, event: E) -> bool {
        self.mesh.post(to, Event::Feature(FeatureMessage::new(event))).await.is_ok()
    }

    /// Sends a request to another broker, on a connection where it waits behind no other.
    pub async fn call_broker<Q: kafka_protocol::protocol::Request>(
        &self,
        broker: BrokerId,
        version: i16,
        request: &Q,
        timeout: Duration,
    ) -> Result<Q::Response, NoResponse> {
        let to = self.address_of(broker).ok_or_else(|| NoResponse(format!("broker {broker} is not registered")))?;
        Ok(self.peers.call_alone(&to, version, request, timeout).await?)
    }

    /// Waits until this shard has all changes that were confirmed before, also by other nodes.
    pub async fn catch_up(&self, timeout_ms: i32) -> Result<(), CommandError> {
        if self.config.quorum.is_alone() { Ok(()) } else { self.controller.catch_up(&self.runtime, timeout_ms).await }
    }

    /// Changes the metadata, and waits until all shards have the change. After `REQUEST_TIMED_OUT`, it may still be made.
    pub async fn submit(&self, command: Command, timeout_ms: Option<i32>) -> Result<Outcome, CommandError> {
        match timeout_ms {
            Some(timeout_ms) => self.controller.submit_within(&self.runtime, command, timeout_ms).await,
            None => self.controller.submit(command).await,
        }
    }

    /// Returns the shard for work that is done once for the node. It is not the first one, which runs the controller.
    pub fn last_shard(&self) -> ShardId {
        ShardId::last(self.shards)
    }

    /// Returns the brokers that serve clients.
    pub fn active_brokers(&self) -> Vec<BrokerId> {
        self.controller.look(|image| image.brokers.keys().copied().filter(|id| image.is_active(*id)).collect())
    }

    /// Waits until the node is asked to stop, and then until clients are sent to other brokers.
    pub async fn has_left(&self) {
        self.controller.has_left(&self.runtime, &self.config, &self.shutdown).await;
    }

    /// Returns the address at which this broker reaches another one; `None` if that is not registered.
    pub fn address_of(&self, broker: BrokerId) -> Option<Endpoint> {
        let image = self.image();
        let own = &self.config.listeners[self.config.registered_listener.0];
        let (host, port) = image.brokers.get(&broker)?.address_for_broker(&own.name);
        Some(Endpoint { host: host.to_owned(), port })
    }

    /// Returns the state of the node's latency objective, and the model of its disk.
    pub fn describe_objective(&self) -> DescribeObjectiveResponse {
        let model = self.store.disk_model();
        let now = self.runtime.now();
        DescribeObjectiveResponse {
            disk_fixed_nanos: i64::try_from(model.fixed_time.as_nanos()).unwrap_or(i64::MAX),
            disk_bytes_per_second: i64::try_from(model.bytes_per_second).unwrap_or(i64::MAX),
            ..self.objective.as_ref().map(|objective| objective.describe(now)).unwrap_or_default()
        }
    }

    /// Returns the local and remote sizes of logs of this shard, in bytes. Partitions that cannot be read are left out.
    pub async fn log_sizes(&self, ids: Vec<PartitionId>) -> Vec<(PartitionId, u64, Option<u64>)> {
        let mut sizes = Vec::with_capacity(ids.len());
        for id in ids {
            if let Ok(size) = self.store.log(id).size().await {
                sizes.push((id, size, self.store.log(id).known_manifest().map(|manifest| manifest.bytes())));
            }
            // Most partitions are loaded, so that nothing waits.
            self.runtime.yield_if_due().await;
        }
        sizes
    }

    /// As [`Self::log_sizes`], for the logs of any shard.
    pub async fn log_sizes_on(&self, owner: ShardId, ids: Vec<PartitionId>) -> Vec<(PartitionId, u64, Option<u64>)> {
        if owner == self.id {
            return self.log_sizes(ids).await;
        }
        match self.mesh.call(owner, Request::LogSizes(ids)).await {
            Ok(Reply::LogSizes(sizes)) => sizes,
            _ => Vec::new(),
        }
    }

    /// Returns the shard that owns the partition, on each node that has a replica.
    pub fn core_of(&self, partition: &PartitionImage) -> ShardId {
        ShardId(partition.core_on(self.node_id(), u16::try_from(self.shards).expect("shards are counted in 16 bits")))
    }

    /// Returns true if this shard owns the partition. A partition of another broker has a core number, too, which means
    /// nothing here.
    pub fn owns(&self, partition: &PartitionImage) -> bool {
        self.core_of(partition) == self.id && partition.is_on(self.node_id())
    }
}
