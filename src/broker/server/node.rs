//! What all shards of a node share, and what the node reports.

use crate::http_link::HttpLinkToCores;
use crate::metrics::ProcessUsage;
use coreline_audit::{AuditLog, Recorder};
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::core_balancing::BalanceRules;
use coreline_config::{BrokerConfig, Listener};
use coreline_formats::protocol::fetch_session::SessionSlots;
use coreline_io::Runtime;
use coreline_io::objects::SharedObjectStore;
use coreline_node::cores::connection_spreading::LoadBoard;
use coreline_node::cores::connection_steering::SteeringRules;
use coreline_node::disks::Disks;
use coreline_node::exit_codes::{ExitReason, FatalHandler};
use coreline_node::incomplete_new_replicas::FirstCopies;
use coreline_node::latency_objective::NodeObjective;
use coreline_node::move_pace::MovePace;
use coreline_node::net::ConnectionSlots;
use coreline_node::net::request_memory::OverLimit;
use coreline_node::peers::NameLookups;
use coreline_node::security::ServerSecurity;
use coreline_shards::Blocking;
use coreline_store::{CheckpointNumbers, LateDeletions, SharedCleaner, SharedDisk, StartupReads, StoreOptions};
use std::any::Any;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

/// What a node reports once it accepts connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ready {
    /// Name and address of each listener for clients.
    pub listeners: Vec<(String, SocketAddr)>,
    /// The number of shards.
    pub shards: usize,
    /// The cluster's id.
    pub cluster_id: String,
    /// The address of the metrics endpoint.
    pub metrics: Option<SocketAddr>,
}

/// What all shards of a node share.
#[derive(Clone)]
pub struct Node {
    /// The node's configuration.
    pub config: Arc<BrokerConfig>,
    /// Ends the node when it cannot go on.
    pub fatal: FatalHandler,
    /// Called once, on shard 0, when all shards accept connections.
    pub on_ready: Arc<dyn Fn(&Ready) + Send + Sync>,
    /// Changes store settings that have no configuration key. Simulations use smaller stores than any broker.
    pub tune_store: Option<StoreTuning>,
    /// Called on each shard with each image of the metadata that it gets. Simulations time their checks by it.
    pub on_metadata: Option<MetadataHook>,
    /// Threads for work that would hold a core. By default the work runs on the core itself, as simulations need it.
    pub helpers: Blocking,
    /// Threads for the [long work](coreline_node::long_work) of clients, which can take seconds: no handshake or append waits for them.
    pub long_helpers: Blocking,
    /// Threads for the long steps of coordinators.
    pub coordinator_helpers: Blocking,
    /// Looks up the names of other nodes, on threads that do nothing else: each may wait for a name server for seconds.
    pub lookups: NameLookups,
    /// The rules by which connections move between shards. With `None`, only those of followers do.
    pub steering: Option<SteeringRules>,
    /// The rules by which partitions move between shards automatically. With `None`, they never do.
    pub balance: Option<BalanceRules>,
    /// Reads the resource usage of the process for metrics; `None` in a simulation.
    pub process: Option<fn() -> ProcessUsage>,
    /// The requests of the node's HTTP side; `None` if it has none.
    pub http: Option<HttpLinkToCores>,
    /// The address of the metrics listener, or why it cannot be opened. Shard 0 reports that error only after it has locked
    /// the data directory, so that a second process with the same settings exits with the code for the lock.
    pub metrics_address: Result<Option<SocketAddr>, (ExitReason, String)>,
    /// The object store of tiered storage; `None` if the node has none.
    pub object_store: Option<SharedObjectStore>,
    /// The NUMA node of each shard's core, where it is known. Empty in a simulation.
    pub numa_nodes: Vec<Option<u32>>,
    /// The same for the disk of each log directory.
    pub numa_nodes_of_disks: Vec<Option<u32>>,
    audit: AuditLog,
    pub(super) slots: ConnectionSlots,
    /// The loads by which connections are placed, once the number of shards is known.
    pub(super) loads: Arc<OnceLock<LoadBoard>>,
    pub(super) over_limit: OverLimit,
    pub(super) late_deletions: LateDeletions,
    pub(super) checkpoint_numbers: CheckpointNumbers,
    pub(super) cleaner: SharedCleaner,
    pub(super) startup_reads: StartupReads,
    pub(super) disk: SharedDisk,
    pub(super) objective: Option<NodeObjective>,
    pub(super) move_pace: MovePace,
    pub(super) session_slots: SessionSlots,
    pub(super) first_copies: FirstCopies,
    /// The lock on the data directory, which shard 0 takes. It is held as long as any shard has a clone of the node: after
    /// shard 0 has returned, others may still write.
    pub lock: Arc<OnceLock<Box<dyn Any + Send + Sync>>>,
    /// The disks of a node that has several, once shard 0 has found the replicas on them. They are locked in the same way.
    pub disks: Arc<OnceLock<Arc<Disks>>>,
    /// Guards the listeners for clients.
    pub(super) security: Arc<ServerSecurity>,
    /// Guards the listener for other nodes.
    pub(super) controller_security: Arc<ServerSecurity>,
}

/// See [`Node::tune_store`].
pub type StoreTuning = Arc<dyn Fn(&mut StoreOptions) + Send + Sync>;

/// See [`Node::on_metadata`].
pub type MetadataHook = Arc<dyn Fn(Arc<ClusterImage>) + Send + Sync>;

impl Node {
    /// Creates a node that has not started yet.
    pub fn new(config: Arc<BrokerConfig>, fatal: FatalHandler, on_ready: Arc<dyn Fn(&Ready) + Send + Sync>) -> Self {
        let slots = ConnectionSlots::limited(config.connection_rules());
        let steering = config.steering.then(SteeringRules::default);
        let balance = config.balance.map(if config.balances_eagerly { BalanceRules::new } else { BalanceRules::auto });
        let (tune_store, helpers, process) = (None, Blocking::inline(), None);
        let security = guard(&config, config.listeners.iter());
        Self {
            controller_security: guard(&config, config.quorum.listener.iter()).counting_with(&security),
            security,
            audit: AuditLog::default(),
            loads: Arc::default(),
            over_limit: OverLimit::default(),
            late_deletions: LateDeletions::default(),
            checkpoint_numbers: CheckpointNumbers::default(),
            cleaner: SharedCleaner::default(),
            startup_reads: StartupReads::default(),
            disk: SharedDisk::new(config.latency_objective),
            objective: config.latency_objective.map(NodeObjective::new),
            move_pace: MovePace::default(),
            first_copies: FirstCopies::new(Arc::clone(&config)),
            session_slots: SessionSlots::shared(config.fetch_session_slots),
            lock: Arc::default(),
            disks: Arc::default(),
            config,
            fatal,
            on_ready,
            tune_store,
            on_metadata: None,
            helpers,
            long_helpers: Blocking::inline(),
            coordinator_helpers: Blocking::inline(),
            lookups: NameLookups::new(Blocking::inline()),
            steering,
            balance,
            process,
            http: None,
            object_store: None,
            metrics_address: Ok(None),
            numa_nodes: Vec::new(),
            numa_nodes_of_disks: Vec::new(),
            slots,
        }
    }

    /// Returns the audit log, if that is on. A new broker may take the setting over from its cluster during its startup.
    pub(super) fn audit_log(&self) -> Option<AuditLog> {
        self.config.has_audit_log().then(|| self.audit.clone())
    }

    /// Returns the same with the clock of a shard.
    pub(super) fn recorder(&self, runtime: &Runtime) -> Option<Recorder> {
        let clock = runtime.clone();
        self.audit_log().map(|log| Recorder::new(log, move || clock.wall_ms()))
    }
}

/// Returns the guard of some listeners of a node.
fn guard<'a>(config: &BrokerConfig, listeners: impl Iterator<Item = &'a Listener>) -> Arc<ServerSecurity> {
    let listeners = listeners.map(|listener| listener.security.clone()).collect();
    ServerSecurity::new(listeners, config.authorizer()).with_quota_windows(config.quota_windows())
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").field("config", &self.config).finish_non_exhaustive()
    }
}
