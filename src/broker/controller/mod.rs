//! The driver of the metadata, on shard 0 of each node. Commands become records, Raft commits the records, and every
//! shard applies the new image before the command is answered.
//!
//! ```text
//! any shard ── Command ──▶ submit ─┬─ this node leads ──▶ commit ──▶ replica ──▶ log writer, outbox
//!                                  └─ another node leads ──▶ its submit
//! other nodes ── messages ──▶ answer ──▶ replica ──▶ publish ──▶ all shards of this node
//! ```
//!
//! | file | job |
//! | --- | --- |
//! | `open`, `new_cluster` | reads the files of the metadata; begins a new cluster of several nodes |
//! | `first_users` | who may log in before a new cluster has metadata |
//! | `replica` | this node's copy of the metadata |
//! | `log`, `log_writer` | the files, and the task that writes them |
//! | `command_queue`, `commit` | makes and commits records, while this node leads |
//! | `submit`, `unanswered_commands` | brings commands to the node that leads, and finds out what became of them |
//! | `publisher`, `publish` | brings new images to all shards |
//! | `outbox`, `deliver` | Raft's messages to other nodes |
//! | `observe` | metadata for nodes that are no voters |
//! | `node_connections`, `answer` | connections to other nodes, and answers to their requests |
//! | `quorum` | the state of the quorum, and changes of its voters |
//! | `new_voters` | changes of the voters that somebody has asked for |
//! | `registration` | this node as a broker: registration, heartbeats |
//! | `controlled_shutdown` | when a broker that is asked to stop may go |
//! | `snapshots` | when a snapshot takes the place of the log |
//! | `periodic_tasks` | ticks, silent brokers, voters |
//! | `leader_watch`, `broker_watch` | a leader, and brokers, whose processes have ended |
//! | `preferred_leaders` | gives partitions back to their first replicas |
//! | `full_disk_hands_over_leaders` | lets others lead the partitions of a broker whose disk is full |
//! | `stall_watch`, `own_stalls`, `demotions` | checks this node for stalls; demotes nodes that are stalled |
//! | `log_comparison` | elects after a comparison of logs |
//! | `lost_records` | names partitions that have lost records |
//! | `helper_threads` | the threads for blocking work |
//! | `handle` | what a shard has of all this |
//! | `status` | how far this node is behind, and what else the metrics show of it |
//! | `log_dirs` | what the metadata directory knows of the other directories |
//! | `apply_image`, `settings` | what an image means for the log of a shard |

mod answer;
mod apply_image;
mod broker_watch;
mod change_log;
mod command_queue;
mod commit;
mod controlled_shutdown;
mod deliver;
mod demotions;
mod error;
mod first_users;
mod full_disk_hands_over_leaders;
mod handle;
mod helper_threads;
mod leader_watch;
mod log;
mod log_comparison;
mod log_dirs;
mod log_writer;
mod lost_records;
pub(crate) mod meta_properties;
mod new_cluster;
mod new_voters;
mod node_connections;
mod observe;
mod open;
mod outbox;
mod own_stalls;
mod periodic_tasks;
mod preferred_leaders;
mod publish;
mod publisher;
mod quorum;
mod registration;
mod replica;
mod security_changes;
pub mod settings;
mod snapshots;
mod stall_watch;
mod status;
mod submit;
#[cfg(test)]
mod tests;
mod unanswered_commands;

pub use apply_image::{apply_image, apply_settings, is_for_same_process, partition_spec, role_of};
pub use change_log::Requester;
pub use error::ControllerError;
pub use handle::{CONTROLLER_SHARD, ControllerHandle};
pub use helper_threads::ControllerHelpers;
pub use status::QuorumStatus;

use crate::fatal::FatalHandler;
use crate::peers::PeerError;
use bytes::Bytes;
use command_queue::CommandQueue;
use coreline_cluster::controller::broker_sessions::{DiskState, Sessions};
use coreline_cluster::controller::log_comparison::LogReports;
use coreline_cluster::controller::meta_properties::MetaProperties;
use coreline_cluster::controller::metadata_lag::MetadataLag;
use coreline_cluster::controller::node_messages::{self, NodeRequest, NodeResponse};
use coreline_cluster::controller::quorum_followers::Followers;
use coreline_cluster::controller::raft_node::Input;
use coreline_cluster::controller::voters::Voter;
use coreline_cluster::controller::{ClusterImage, NamedAddress};
use coreline_cluster::stalls::verdicts::Verdicts;
use coreline_config::{BrokerConfig, Endpoint};
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::node_call::{NodeCallRequest, NodeCallResponse};
use coreline_io::sync::Notify;
use coreline_io::{Blocking, Runtime, TaskGroup};
use first_users::FirstUsers;
use futures_util::future::{Either, select};
use log::Opened;
use node_connections::Lines;
use own_stalls::OwnStalls;
use publisher::Publisher;
use replica::Replica;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

/// A log of this size is replaced by a snapshot.
const LOG_BYTES_MAX: u64 = 8 << 20;
/// How long a stop waits for the last changes of the metadata, and then for the end of their log. A disk may never answer.
const CLOSES_WITHIN: Duration = Duration::from_millis(1200);

/// The metadata of this node, on shard 0.
pub struct Controller<R: Runtime> {
    runtime: R,
    config: Arc<BrokerConfig>,
    fatal: FatalHandler,
    helpers: Blocking,
    /// Threads for commands that can take seconds.
    long_helpers: Blocking,
    lines: Lines<R>,
    log_bytes_max: u64,
    /// This node's number in Raft.
    id: u64,
    /// The id of the data directory; nil if it has none, as only the directories of single nodes may.
    directory: Cell<Uuid>,
    properties: RefCell<Option<MetaProperties>>,
    /// The files, until the start.
    opened: RefCell<Option<Opened<R>>>,
    first_users: FirstUsers,
    /// Present from the start on.
    replica: OnceCell<Rc<Replica>>,
    /// Where other nodes reach this one, if it has a controller listener.
    address: RefCell<Option<NamedAddress>>,
    /// Addresses of voters that they or others have told, see [`Self::learn`].
    learned: RefCell<BTreeMap<u64, Voter>>,
    /// Voters that answer where they say, and not at the address in the settings, see [`Self::look_for`].
    moved: RefCell<BTreeSet<u64>>,
    /// What is logged only once: the addresses of controllers that have refused this node, and other warnings.
    refusals: RefCell<BTreeSet<String>>,
    /// The term in which this node last began to look after brokers and voters.
    begun_term: Cell<u64>,
    followers: RefCell<Followers>,
    sessions: RefCell<Sessions>,
    own_stalls: OwnStalls,
    /// Which nodes are stalled, as the active controller sees it.
    verdicts: RefCell<Verdicts>,
    /// Notified after each judgement that finds a node stalled.
    demotions_due: Notify,
    log_reports: RefCell<LogReports>,
    /// How many leaders this node has made, as the active controller, that may lack records.
    unclean_elections: Cell<u64>,
    lag: RefCell<MetadataLag>,
    commands: CommandQueue,
    publisher: Publisher,
    /// Index up to which everything that follows from the metadata is on the disk.
    settled: Cell<u64>,
    settled_changed: Notify,
    /// The epoch of this process's registration as a broker; `None` before it.
    epoch: Cell<Option<i64>>,
    /// The directories that have journals, as far as they are online.
    log_dirs: RefCell<Vec<std::path::PathBuf>>,
    /// What the heartbeats of this broker tell about its disk.
    disk: Cell<DiskState>,
    /// True once clients are sent elsewhere, because this broker stops.
    leaves: Cell<bool>,
    leaving: Notify,
    stopping: Notify,
    stopped: Cell<bool>,
}

/// Adds to a problem what to do about it, if this version does not fit those of the other nodes.
fn with_advice(problem: &str) -> String {
    let problem = problem.trim_end_matches('.');
    format!("{problem}. Run the same version of Coreline as the other nodes")
}

impl<R: Runtime> std::fmt::Debug for Controller<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Controller").field("id", &self.id).field("stopped", &self.stopped).finish_non_exhaustive()
    }
}

impl<R: Runtime> Controller<R> {
    /// Checks whether this version may use the data directory, without changing anything in it. [`Self::open`] checks
    /// it, too: call this before something else is written there.
    ///
    /// # Errors
    /// The directory belongs to another node or program, or to a newer version; or its `meta.properties` is damaged.
    pub async fn check_directory(runtime: &R, config: &BrokerConfig) -> Result<(), ControllerError> {
        meta_properties::check_directory(runtime, config).await.map(drop)
    }

    /// Tells other nodes where this one listens for them.
    pub fn listens_at(&self, address: NamedAddress) {
        *self.address.borrow_mut() = Some(address);
    }

    /// Waits until everything that follows from the answered commands is on the disk. A node must do so between its
    /// registration and the first write to any log: records with the new leader epochs must not be there before what
    /// tells older versions of these epochs.
    pub async fn settled(&self) {
        let index = self.replica().image().index;
        while self.settled.get() < index && !self.stopped.get() {
            self.settled_changed.notified().await;
        }
    }

    /// Accepts no more commands and waits until the last one is answered. Another voter becomes the leader, if there is
    /// one. Then the metadata log ends. Neither takes longer than `CLOSES_WITHIN`.
    pub async fn shutdown(&self) {
        if let Some(replica) = self.replica.get() {
            let last_changes = async {
                // On a full disk, the last command may wait for room.
                select(pin!(self.commands.close()), pin!(replica.writer.blocked())).await;
                let index = replica.image().index;
                let settled = async {
                    self.publisher.published(index).await;
                    self.settled().await;
                };
                // What waits for room on a full disk is made up for at the next start.
                select(pin!(settled), pin!(replica.writer.blocked())).await;
                self.hand_over_leadership().await;
            };
            self.close_in_time(last_changes, "failed to complete the last metadata changes").await;
            // Also if a change waits for other controllers, which have stopped before.
            self.close_in_time(replica.writer.end(), "failed to mark the metadata log as cleanly shut down").await;
        }
        self.publisher.end();
        self.stopped.set(true);
        self.stopping.notify_all();
        self.settled_changed.notify_all();
    }

    /// Waits for a part of a stop, [`CLOSES_WITHIN`] at most. `undone` says what is not done then.
    async fn close_in_time(&self, part: impl Future<Output = ()>, undone: &str) {
        if let Either::Right(_) = select(pin!(part), pin!(self.runtime.sleep(CLOSES_WITHIN))).await {
            tracing::warn!(
                "{undone}, because the disk or other controllers are not responding; the next startup will perform \
                 crash recovery"
            );
        }
    }

    /// Waits until the node has stopped.
    pub async fn has_stopped(self: Rc<Self>) {
        while !self.stopped.get() {
            self.stopping.notified().await;
        }
    }

    /// Returns this node's copy of the metadata.
    ///
    /// # Panics
    /// Before the start.
    fn replica(&self) -> &Rc<Replica> {
        self.replica.get().expect("the controller has started")
    }

    fn step(&self, input: Input) {
        self.replica().step(input);
    }

    fn image(&self) -> Arc<ClusterImage> {
        self.replica.get().map(|replica| replica.image()).unwrap_or_default()
    }

    fn node_id(&self) -> BrokerId {
        BrokerId(self.config.node_id)
    }

    /// Returns the configuration that the node was started with.
    pub fn config(&self) -> &BrokerConfig {
        &self.config
    }

    /// Returns the id of the cluster that this node belongs to; empty for one that is not formatted yet.
    pub fn cluster_id(&self) -> String {
        let properties = self.properties.borrow();
        properties.as_ref().map_or_else(String::new, |properties| properties.cluster_id.clone())
    }

    /// Reads who may log in to this node, and what they may do there. Before a new cluster has metadata, these are its
    /// first users; super users, and those in the settings, may do everything then.
    pub fn look_at_users<T>(&self, read: impl FnOnce(&ClusterImage) -> T) -> T {
        // The shards get no new metadata while they open their logs, which may take minutes.
        read(self.first_users.or(&self.image()))
    }

    /// Returns this node as a voter; `None` if nobody could reach it.
    fn as_voter(&self) -> Option<Voter> {
        let NamedAddress { host, port, .. } = self.address.borrow().clone()?;
        Some(Voter { id: self.id, node: self.node_id(), directory: self.directory.get(), host, port })
    }

    /// Returns the time of the monotonic clock.
    fn now(&self) -> Duration {
        self.runtime.now().since_start()
    }

    /// Starts a task that ends with the node.
    fn spawn(self: &Rc<Self>, group: TaskGroup, name: &'static str, task: impl Future<Output = ()> + 'static) {
        let this = Rc::clone(self);
        drop(self.runtime.spawn(group, name, async move {
            select(pin!(task), pin!(this.has_stopped())).await;
        }));
    }

    /// Waits for a future, `limit` at most. A node that is a cluster of its own depends on nobody, and waits as long as
    /// it takes.
    async fn within<T>(&self, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
        if self.config.quorum.is_alone() {
            return Some(future.await);
        }
        match select(pin!(future), pin!(self.runtime.sleep(limit))).await {
            Either::Left((done, _)) => Some(done),
            Either::Right(_) => None,
        }
    }

    /// Sends a message to the controller listener at an address.
    async fn ask(
        &self,
        address: &Endpoint,
        request: &NodeRequest,
        attachments: &[Bytes],
        timeout: Duration,
    ) -> Result<(NodeResponse, Vec<Bytes>), PeerError> {
        let line = self.lines.of(request, attachments.iter().map(Bytes::len).sum());
        let request = NodeCallRequest { message: node_messages::encode(request, attachments) };
        let NodeCallResponse { message } = line.call(address, 0, &request, timeout).await?;
        node_messages::decode(message).map_err(|error| PeerError::Lost(format!("{address}: {error}")))
    }
}
