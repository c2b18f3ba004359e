//! The driver of the metadata, on shard 0 of each node. Commands become records, Raft commits the records, and every
//! shard applies the new image before the command is answered.
//!
//! ```text
//! any shard ── Command ──▶ submit ─┬─ this node leads ──▶ commit ──▶ replica ──▶ log writer, outbox
//!                                  └─ another node leads ──▶ its submit
//! other nodes ── messages ──▶ answer ──▶ replica ──▶ publish ──▶ all shards of this node
//! ```
//!
//! [`Controller`] starts and stops parts that own their data, and passes the requests of other nodes to them. A part holds
//! handles only to parts that come earlier in this table, so calls go one way. `open` builds the parts.
//!
//! | module | main type | purpose |
//! | --- | --- | --- |
//! | `error`, `helper_threads` | [`ControllerError`], [`ControllerHelpers`] | why opening fails; threads for blocking work |
//! | `log`, `log_writer`, `outbox`, `unanswered_commands`, `replica` | `Replica` | this node's copy of the metadata, its files and Raft's messages |
//! | `meta_properties`, `data_directory` | `DataDirectory` | the ids of the metadata directory |
//! | `node` | `Node` | what all parts know of this node |
//! | `hand_over_claims` | `SharedClaims` | the leaders that commands wait for, before they replace them |
//! | `command_queue` | `CommandQueue` | commands that wait to be committed here |
//! | `published_images` | `Publisher` | brings new images to all shards |
//! | `node_connections`, `contacts` | `Contacts` | where the other controllers are; sends to them; notices that the leader has ended |
//! | `lag` | `Lag` | how far this node is behind |
//! | `snapshot_schedule` | `Snapshots` | when a snapshot takes the place of the log |
//! | `observer_fetch` | `MetadataFetcher` | metadata for nodes that are no voters |
//! | `quorum` | `Quorum` | ticks; the progress of voters and observers; changes of the voters |
//! | `brokers` | `Brokers` | sessions and stalls of brokers; fences and demotes them, and moves leaderships |
//! | `log_comparison` | `LogComparison` | elects after a comparison of logs |
//! | `first_users`, `data_loss_warnings`, `commit` | `Committer` | makes and commits records, while this node leads |
//! | `submit` | `Submitter` | brings commands to the node that leads, and finds out what became of them |
//! | `level_upgrade` | | raises the feature levels to those that this version requires |
//! | `rack_defaults` | | stores the settings about racks in this node's file as the cluster's |
//! | `credential_keys` | | tells the cluster this node's encryption keys, and has credentials converted |
//! | `dynamic_key_stores` | | applies this node's dynamic key stores and trust stores |
//! | `registration` | `OwnBroker` | this node as a broker: registration, heartbeats, controlled shutdown |
//! | `listener` | | serves other nodes |
//! | `stall_watch` | `StallWatch` | checks this node for stalls |
//! | `open`, `new_cluster`, `peer_requests`, `image_publishing_task`, `hand_over_lists`, `status`, `stuck_jobs` | [`Controller`] | startup, requests of other nodes, metrics, the jobs of dedicated controllers |

mod brokers;
mod command_queue;
mod commit;
mod contacts;
mod credential_keys;
mod data_directory;
mod data_loss_warnings;
mod dynamic_key_stores;
mod error;
mod first_users;
mod hand_over_claims;
mod hand_over_lists;
mod helper_threads;
mod image_publishing_task;
mod lag;
mod level_upgrade;
mod listener;
mod log;
mod log_comparison;
mod log_writer;
pub mod meta_properties;
mod new_cluster;
mod node;
mod node_connections;
mod observer_fetch;
mod open;
mod outbox;
mod peer_requests;
mod published_images;
mod quorum;
mod rack_defaults;
mod registration;
mod replica;
mod snapshot_schedule;
mod stall_watch;
mod status;
mod stuck_jobs;
mod submit;
#[cfg(test)]
mod tests;
mod unanswered_commands;

pub use error::ControllerError;
pub use helper_threads::ControllerHelpers;
pub use status::QuorumStatus;

use brokers::Brokers;
use command_queue::CommandQueue;
use commit::Committer;
use contacts::Contacts;
use coreline_cluster::controller::{ClusterImage, NamedAddress};
use coreline_config::BrokerConfig;
use coreline_io::{Runtime, within};
use coreline_jobs::Jobs;
use data_directory::DataDirectory;
use futures_util::future::select;
use lag::Lag;
use log::Opened;
use log_comparison::LogComparison;
use node::Node;
use observer_fetch::MetadataFetcher;
use published_images::Publisher;
use quorum::Quorum;
use registration::OwnBroker;
use snapshot_schedule::Snapshots;
use stall_watch::StallWatch;
use std::cell::RefCell;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;
use submit::Submitter;

/// A log of this size is replaced by a snapshot.
const LOG_BYTES_MAX: u64 = 8 << 20;
/// How long a stop waits for the last changes of the metadata, and then for the end of their log. A disk may never answer.
const CLOSES_WITHIN: Duration = Duration::from_millis(1200);

/// The metadata of this node, on shard 0.
pub struct Controller {
    /// The files, until the start.
    opened: RefCell<Option<Opened>>,
    node: Rc<Node>,
    commands: Rc<CommandQueue>,
    publisher: Rc<Publisher>,
    contacts: Rc<Contacts>,
    lag: Rc<Lag>,
    snapshots: Rc<Snapshots>,
    fetcher: Rc<MetadataFetcher>,
    quorum: Rc<Quorum>,
    brokers: Rc<Brokers>,
    comparison: Rc<LogComparison>,
    committer: Rc<Committer>,
    submitter: Rc<Submitter>,
    broker: Rc<OwnBroker>,
    stalls: Rc<StallWatch>,
    /// The background work of a node that is no broker, and so has no shards.
    pub jobs: Jobs,
}

impl std::fmt::Debug for Controller {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Controller")
            .field("id", &self.node.id)
            .field("stopped", &self.node.is_stopped())
            .finish_non_exhaustive()
    }
}

impl Controller {
    /// Checks whether this version may use the data directory, without changing anything in it. [`Self::open`] checks
    /// it, too: call this before something else is written there.
    ///
    /// # Errors
    /// The directory belongs to another node or program, or to a newer version; or its `meta.properties` is damaged.
    pub async fn check_directory(runtime: &Runtime, config: &BrokerConfig) -> Result<(), ControllerError> {
        meta_properties::check_directory(runtime, config).await.map(drop)
    }

    /// Returns this node as a broker.
    pub const fn broker(&self) -> &Rc<OwnBroker> {
        &self.broker
    }

    /// Returns the metadata directory.
    pub fn directory(&self) -> &DataDirectory {
        &self.node.directory
    }

    /// Tells other nodes where this one listens for them.
    pub(crate) fn listens_at(&self, address: NamedAddress) {
        self.node.listens_at(address);
    }

    /// Waits until everything that follows from the answered commands is on the disk.
    pub async fn settled(&self) {
        self.snapshots.settled().await;
    }

    /// Waits until the cluster has the feature levels that this version requires, and the shards of this node know it.
    pub async fn has_required_levels(&self) {
        level_upgrade::reached(&self.node).await;
        self.publisher.published(self.node.image().index).await;
    }

    /// Accepts no more commands and waits until the last one is answered. Another voter becomes the leader, if there is
    /// one. Then the metadata log ends. Neither takes longer than `CLOSES_WITHIN`.
    pub async fn shutdown(&self) {
        if let Some(replica) = self.node.started_replica() {
            let last_changes = async {
                // On a full disk, the last command may wait for room.
                select(pin!(self.commands.close()), pin!(replica.writer.blocked())).await;
                let index = replica.image().index;
                let settled = async {
                    self.publisher.published(index).await;
                    self.snapshots.settled().await;
                };
                // What waits for room on a full disk is made up for at the next start.
                select(pin!(settled), pin!(replica.writer.blocked())).await;
                self.quorum.hand_over_leadership().await;
            };
            self.close_in_time(last_changes, "failed to complete the last metadata changes").await;
            // Also if a change waits for other controllers, which have stopped before.
            self.close_in_time(replica.writer.end(), "failed to mark the metadata log as cleanly shut down").await;
        }
        self.publisher.end();
        self.node.stop();
        self.snapshots.end();
    }

    /// Waits for a part of a stop, [`CLOSES_WITHIN`] at most. `undone` says what is not done then.
    async fn close_in_time(&self, part: impl Future<Output = ()>, undone: &str) {
        if within(&self.node.runtime, CLOSES_WITHIN, pin!(part)).await.is_none() {
            tracing::warn!(
                "{undone}, because the disk or other controllers are not responding; the next startup will perform \
                 crash recovery"
            );
        }
    }

    /// Waits until the node has stopped.
    pub async fn has_stopped(self: Rc<Self>) {
        self.node.has_stopped().await;
    }

    /// Returns the configuration that the node was started with.
    pub fn config(&self) -> &BrokerConfig {
        &self.node.config
    }

    /// Reads who may log in to this node, and what they may do there. Before a new cluster has metadata, these are its
    /// first users; super users, and those in the settings, may do everything then.
    pub fn look_at_users<T>(&self, read: impl FnOnce(&ClusterImage) -> T) -> T {
        // The shards get no new metadata while they open their logs, which may take minutes.
        read(self.committer.first_users().or(&self.node.image()))
    }
}
