//! What every part of the controller knows of this node: who it is, its copy of the metadata, and whether it still runs.

use super::data_directory::DataDirectory;
use super::replica::Replica;
use coreline_cluster::controller::commands::PolicyCheck;
use coreline_cluster::controller::meta_properties::MetaProperties;
use coreline_cluster::controller::node_messages::QuorumView;
use coreline_cluster::controller::quorum_followers::Moment;
use coreline_cluster::controller::raft_node::{Input, RaftNode};
use coreline_cluster::controller::voters::{Voter, first_voter_id};
use coreline_cluster::controller::{ClusterImage, Command, NamedAddress};
use coreline_cluster::settings::dynamic_values;
use coreline_cluster::stalls::Thresholds;
use coreline_config::topic_policies::{self, Settings};
use coreline_config::{BrokerConfig, keys};
use coreline_formats::ids::BrokerId;
use coreline_io::sync::Notify;
use coreline_io::{Runtime, TaskGroup, within};
use coreline_node::exit_codes::FatalHandler;
use futures_util::future::select;
use std::cell::{Cell, OnceCell, RefCell};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The pause before a full disk is asked again for room. It refuses at once, and the log names each refusal.
pub(super) const FULL_DISK_RETRY: Duration = Duration::from_secs(10);
/// How long the leader may wait for something new before it answers an observer.
pub(super) const FETCH_WAIT: Duration = Duration::from_millis(500);

/// This node, on shard 0.
pub(super) struct Node {
    pub(super) runtime: Runtime,
    pub(super) config: Arc<BrokerConfig>,
    pub(super) fatal: FatalHandler,
    /// This node's number in Raft.
    pub(super) id: u64,
    pub(super) directory: DataDirectory,
    /// Present from the start on.
    replica: OnceCell<Rc<Replica>>,
    /// Where other nodes reach this one, if it has a controller listener.
    address: RefCell<Option<NamedAddress>>,
    /// The epoch of this process's registration as a broker; `None` before it.
    epoch: Cell<Option<i64>>,
    stopping: Notify,
    stopped: Cell<bool>,
}

impl Node {
    pub(super) fn new(
        runtime: Runtime,
        config: Arc<BrokerConfig>,
        fatal: FatalHandler,
        properties: Option<MetaProperties>,
    ) -> Rc<Self> {
        let joined = properties.as_ref().and_then(|properties| properties.voter_id);
        Rc::new(Self {
            id: joined.unwrap_or_else(|| first_voter_id(BrokerId(config.node_id))),
            directory: DataDirectory::new(runtime.clone(), config.data_dir.clone(), properties),
            replica: OnceCell::new(),
            address: RefCell::default(),
            epoch: Cell::new(None),
            stopping: Notify::default(),
            stopped: Cell::new(false),
            runtime,
            config,
            fatal,
        })
    }

    pub(super) fn start(&self, replica: Rc<Replica>) {
        assert!(self.replica.set(replica).is_ok(), "a controller starts once");
    }

    /// Ends the tasks of all parts.
    pub(super) fn stop(&self) {
        self.stopped.set(true);
        self.stopping.notify_all();
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stopped.get()
    }

    /// Waits until the node has stopped.
    pub(super) async fn has_stopped(&self) {
        while !self.stopped.get() {
            self.stopping.notified().await;
        }
    }

    /// Returns this node's copy of the metadata.
    ///
    /// # Panics
    /// Before the start.
    pub(super) fn replica(&self) -> &Rc<Replica> {
        self.replica.get().expect("the controller has started")
    }

    /// Returns this node's copy of the metadata; `None` before the start.
    pub(super) fn started_replica(&self) -> Option<&Rc<Replica>> {
        self.replica.get()
    }

    pub(super) fn step(&self, input: Input) {
        self.replica().step(input);
    }

    pub(super) fn image(&self) -> Arc<ClusterImage> {
        self.replica.get().map(|replica| replica.image()).unwrap_or_default()
    }

    pub(super) fn node_id(&self) -> BrokerId {
        BrokerId(self.config.node_id)
    }

    /// Tells other nodes where this one listens for them.
    pub(super) fn listens_at(&self, address: NamedAddress) {
        *self.address.borrow_mut() = Some(address);
    }

    pub(super) fn address(&self) -> Option<NamedAddress> {
        self.address.borrow().clone()
    }

    /// Returns this node as a voter; `None` if nobody could reach it.
    pub(super) fn as_voter(&self) -> Option<Voter> {
        let NamedAddress { host, port, .. } = self.address.borrow().clone()?;
        Some(Voter { id: self.id, node: self.node_id(), directory: self.directory.id(), host, port })
    }

    /// Returns what this node knows of the quorum.
    pub(super) fn view(&self) -> QuorumView {
        // A node with metadata must not look like a new one: another node might begin a new cluster with it.
        let Some(replica) = self.replica.get() else { return QuorumView::default() };
        let (me, image) = (self.as_voter(), self.image());
        let mut voters: Vec<_> = image.voters.values().cloned().collect();
        // The only voter of a cluster that began as a single node may not have told its address yet.
        if voters.is_empty() && replica.raft(RaftNode::is_voter) {
            voters.extend(me.clone());
        }
        let (leader, committed) = replica.raft(|node| (node.leader(), Some(node.committed())));
        QuorumView { me, voters, leader, has_room: replica.writer.has_room(), committed }
    }

    /// Returns the epoch of a broker's registration.
    pub(super) fn broker_epoch(&self, id: BrokerId) -> Option<i64> {
        self.image().brokers.get(&id).map(|broker| broker.epoch)
    }

    /// Returns the epoch of this process's registration. `None` before it, and on a node that is a cluster of its own.
    pub(super) fn epoch(&self) -> Option<i64> {
        self.epoch.get()
    }

    /// Takes the newest registration of this node's broker for that of this process.
    pub(super) fn adopt_registration(&self) {
        self.epoch.set(self.broker_epoch(self.node_id()));
    }

    /// Returns this node's defaults of the topic settings that policies limit, and its file's defaults of those that
    /// deletion protection guards, if they matter for a command.
    pub(super) fn policy_defaults(&self, image: &ClusterImage, command: &Command) -> Settings {
        if !PolicyCheck::needs_defaults(command) {
            return Settings::new();
        }
        let mut defaults = topic_policies::defaults(&self.config, dynamic_values(image, self.node_id()));
        defaults.extend(coreline_config::changes_that_delete_records::defaults_of_file(&self.config));
        defaults
    }

    pub(super) fn thresholds(&self) -> Thresholds {
        Thresholds::from_millis(self.config.get(keys::STALL_THRESHOLD_MS))
    }

    /// Returns the time of the monotonic clock.
    pub(super) fn now(&self) -> Duration {
        self.runtime.now().since_start()
    }

    /// Returns the time by both clocks.
    pub(super) fn moment(&self) -> Moment {
        Moment { monotonic: self.now(), wall_ms: self.runtime.wall_ms() }
    }

    /// Starts a task that ends with the node.
    pub(super) fn spawn(
        self: &Rc<Self>,
        group: TaskGroup,
        name: &'static str,
        task: impl Future<Output = ()> + 'static,
    ) {
        let this = Rc::clone(self);
        drop(self.runtime.spawn(group, name, async move {
            select(pin!(task), pin!(this.has_stopped())).await;
        }));
    }

    /// Waits for a future, `limit` at most. A node that is a cluster of its own depends on nobody, and waits as long as
    /// it takes.
    pub(super) async fn within<T>(&self, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
        if self.config.quorum.is_alone() {
            return Some(future.await);
        }
        within(&self.runtime, limit, future).await
    }
}
