//! Opens the metadata of this node, and starts it: alone, or as a member of a cluster.

use super::brokers::Brokers;
use super::command_queue::CommandQueue;
use super::commit::Committer;
use super::contacts::Contacts;
use super::error::ControllerError;
use super::first_users::FirstUsers;
use super::helper_threads::ControllerHelpers;
use super::lag::Lag;
use super::log::{self, MetadataLog, Opened};
use super::log_comparison::LogComparison;
use super::new_cluster::become_new_voter;
use super::node::Node;
use super::observer_fetch::MetadataFetcher;
use super::published_images::Publisher;
use super::quorum::Quorum;
use super::registration::OwnBroker;
use super::replica::Replica;
use super::snapshot_schedule::Snapshots;
use super::stall_watch::StallWatch;
use super::submit::Submitter;
use super::{
    Controller, LOG_BYTES_MAX, credential_keys, dynamic_key_stores, level_upgrade, meta_properties, rack_defaults,
};
use bytes::Bytes;
use coreline_cluster::controller::features::FeatureLevels;
use coreline_cluster::controller::format::ListedVoters;
use coreline_cluster::controller::meta_properties::{MetaProperties, new_id};
use coreline_cluster::controller::raft_node::{Input, RaftNode, RaftOptions};
use coreline_cluster::controller::records::encode_records;
use coreline_cluster::controller::{ClusterImage, MetadataRecord};
use coreline_config::{BrokerConfig, keys};
use coreline_io::{Runtime, TaskGroup};
use coreline_jobs::Jobs;
use coreline_node::controller_handle::ControllerHandle;
use coreline_node::exit_codes::FatalHandler;
use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

impl Controller {
    /// Reads the metadata of this node. [`start`](Self::start) begins to use it.
    ///
    /// # Errors
    /// An error of the disk, damaged files, files of another node, or a directory that must be formatted first.
    pub async fn open(
        runtime: Runtime,
        config: Arc<BrokerConfig>,
        fatal: FatalHandler,
        helpers: ControllerHelpers,
    ) -> Result<Rc<Self>, ControllerError> {
        Self::open_with(runtime, config, fatal, helpers, LOG_BYTES_MAX).await
    }

    pub(super) async fn open_with(
        runtime: Runtime,
        config: Arc<BrokerConfig>,
        fatal: FatalHandler,
        helpers: ControllerHelpers,
        log_bytes_max: u64,
    ) -> Result<Rc<Self>, ControllerError> {
        let mut properties = meta_properties::check_directory(&runtime, &config).await?;
        if properties.is_none() {
            check_formats_itself(&config)?;
        }
        // A directory that began as a single node has no number, and may vote beside others by now.
        let is_member = properties.as_ref().is_some_and(|found| found.voter_id.is_some() || config.quorum.names_others);
        let (mut log, mut durable) = MetadataLog::load(&runtime, &config, is_member).await?;
        if let Some(found) = &mut properties
            && let Some(listed) = ListedVoters::of_unused(&durable, found)
        {
            (log, durable) = become_new_voter(&runtime, &config, found, &listed).await?;
        }
        let joined = properties.as_ref().and_then(|properties| properties.voter_id);
        let is_empty = joined.is_some() && durable.snapshot.is_none() && durable.log.entries.is_empty();
        let mut image = None;
        if let Some(found) = properties.as_ref().filter(|_| !is_empty) {
            let known = log::image_of(&durable, log.directory())?;
            meta_properties::check_cluster(&config, found, &log::cluster_id(&known, &durable))?;
            dynamic_key_stores::recall(&config, &known, &durable);
            image = Some(known);
            // A broker writes the file at each registration.
            if !config.quorum.is_broker {
                meta_properties::add_checksum(&runtime, &config.data_dir, found).await?;
            }
        }
        // A node that has voted belongs to a cluster, even if it has not got any metadata yet.
        let is_new = is_empty && durable.log.hard_state.as_ref().is_none_or(|state| state.term == 0);
        let first_users = FirstUsers::read(&runtime, log.directory(), image.as_ref()).await?;
        let session = Duration::from_millis(config.get(keys::BROKER_SESSION_TIMEOUT_MS).unsigned_abs());

        // A part gets handles only to parts that exist already, so calls between them cannot form a cycle.
        let (workers, long_workers) = (helpers.workers.clone(), helpers.long_workers.clone());
        let node = Node::new(runtime, config, fatal, properties);
        let (commands, publisher) = (Rc::<CommandQueue>::default(), Rc::<Publisher>::default());
        let contacts = Contacts::new(&node, helpers);
        let lag = Lag::new(&node, &publisher);
        let snapshots = Snapshots::new(&node, workers.clone(), log_bytes_max);
        let fetcher = MetadataFetcher::new(&node, &contacts, &lag);
        let quorum = Quorum::new(&node, &contacts, &commands, &lag, workers);
        let brokers = Brokers::new(&node, &contacts, &commands, &quorum, session);
        let comparison = LogComparison::new(&node, &commands, &brokers, session);
        let committer = Committer::new(
            &node,
            &commands,
            &publisher,
            &snapshots,
            &quorum,
            &brokers,
            &comparison,
            long_workers,
            first_users,
        );
        let submitter = Submitter::new(&node, &contacts, &commands, &publisher, &quorum, &brokers);
        let broker = OwnBroker::new(&node, &publisher, &snapshots, &submitter);
        let stalls = StallWatch::new(&node, &contacts, &publisher, &brokers, &fetcher, &broker);
        let opened = RefCell::new(Some(Opened { log, durable, image, is_new }));
        Ok(Rc::new(Self {
            jobs: Jobs::new(node.runtime.clone()),
            opened,
            node,
            commands,
            publisher,
            contacts,
            lag,
            snapshots,
            fetcher,
            quorum,
            brokers,
            comparison,
            committer,
            submitter,
            broker,
            stalls,
        }))
    }

    /// Begins to take part in the metadata. A node that decides alone leads at once; any other may still have old
    /// metadata, or none, when this returns.
    ///
    /// # Errors
    /// An error of the disk, or files that contradict each other or the settings.
    ///
    /// # Panics
    /// If it is called twice.
    pub async fn start(self: &Rc<Self>) -> Result<ControllerHandle, ControllerError> {
        let mut opened = self.opened.take().expect("a controller starts once");
        self.check_is_newest(&opened.durable).await?;
        let begins = self.form(&mut opened).await?;
        let Opened { mut log, durable, image, .. } = opened;
        let directory = log.directory().to_owned();
        let image = match image {
            Some(image) => image,
            None => log::image_of(&durable, &directory)?,
        };
        let first_voters = if self.node.directory.has_joined() { Vec::new() } else { vec![self.node.id] };
        let options = RaftOptions { id: self.node.id, first_voters, seed: self.node.runtime.next_u64() };
        let node = RaftNode::new(options, durable)
            .map_err(|e| ControllerError::Damaged(format!("{}: {e}", directory.display())))?;
        // An election needs room in the log, also on a full disk.
        log.reserve(0, true).await?;
        let replica = Replica::new(node, image, self.node.fatal.clone(), self.node.config.data_dir.clone());
        self.node.start(Rc::clone(&replica));
        self.spawn_tasks(log);
        // Lets Raft return what it knows to be committed: only that tells who votes.
        replica.step(Input::Persisted(0));
        self.node.directory.recall_broker_epoch(&replica.image(), self.node.node_id()).await?;
        let decides_alone = replica.raft(RaftNode::is_sole_voter);
        if decides_alone || begins {
            replica.step(Input::Campaign);
        }
        if decides_alone {
            replica.until(RaftNode::may_decide).await;
        }
        self.check_others_are_named(&directory)?;
        if !self.node.directory.is_formatted() {
            self.format().await?;
        }
        self.snapshots.begin();
        Ok(self.new_handle())
    }

    /// Starts a task that ends with the node.
    fn spawn(self: &Rc<Self>, group: TaskGroup, name: &'static str, task: impl AsyncFnOnce(&Self) + 'static) {
        let this = Rc::clone(self);
        self.node.spawn(group, name, async move { task(&this).await });
    }

    fn spawn_tasks(self: &Rc<Self>, log: MetadataLog) {
        // The writer ends by itself: a stop waits for what it still has to write.
        let this = Rc::clone(self);
        drop(self.node.runtime.spawn(TaskGroup::Cluster, "metadata log", async move {
            let persisted = |number| this.node.step(Input::Persisted(number));
            this.node.replica().writer.run(&this.node.runtime, log, &this.node.fatal, persisted).await;
        }));
        let this = Rc::clone(self);
        let commit = async move { this.committer.commit_commands().await };
        drop(self.node.runtime.spawn(TaskGroup::Cluster, "controller", commit));
        self.spawn(TaskGroup::Replication, "metadata images", async |c| c.publish_images().await);
        self.spawn(TaskGroup::Replication, "settings of the file", async |c| c.follow_settings().await);
        self.spawn(TaskGroup::Replication, "metadata snapshots", async |c| c.snapshots.write_snapshots().await);
        self.spawn(TaskGroup::Cluster, "level upgrade", async |c| level_upgrade::keep(&c.node, &c.submitter).await);
        self.spawn(TaskGroup::Background, "credential keys", async |c| {
            level_upgrade::reached(&c.node).await;
            credential_keys::keep(&c.node, &c.submitter, &c.snapshots).await
        });
        if self.node.config.tokens().is_some() {
            self.spawn(TaskGroup::Background, "delegation tokens", async |c| c.committer.remove_ended_tokens().await);
        }
        if !self.node.config.quorum.is_alone() {
            self.spawn(TaskGroup::Cluster, "raft ticks", async |c| c.quorum.tick().await);
            self.spawn(TaskGroup::Cluster, "raft outbox", async |c| c.contacts.deliver_messages().await);
            self.spawn(TaskGroup::Cluster, "leader watch", async |c| c.contacts.watch_leader().await);
            self.spawn(TaskGroup::Cluster, "newer quorum", async |c| c.contacts.watch_for_newer_quorum().await);
            self.spawn(TaskGroup::Cluster, "metadata observer", async |c| c.fetcher.observe().await);
            self.spawn(TaskGroup::Cluster, "voter address", async |c| c.submitter.keep_address().await);
            self.spawn(TaskGroup::Cluster, "cluster upkeep", async |c| c.brokers.keep_cluster().await);
            self.spawn(TaskGroup::Cluster, "log comparison", async |c| {
                c.comparison.elect_without_absent_candidates().await
            });
            self.spawn(TaskGroup::Cluster, "brokers watch", async |c| c.brokers.watch_brokers().await);
            self.spawn(TaskGroup::Cluster, "preferred leaders", async |c| c.brokers.return_leaders().await);
            self.spawn(TaskGroup::Cluster, "rack defaults", async |c| {
                level_upgrade::reached(&c.node).await;
                rack_defaults::keep(&c.node, &c.submitter, &c.publisher).await
            });
            self.spawn(TaskGroup::Cluster, "leaders with room", async |c| c.brokers.leave_full_disks().await);
            self.spawn(TaskGroup::Cluster, "room for metadata", async |c| c.quorum.look_for_room().await);
            self.spawn(TaskGroup::Cluster, "stall watch", async |c| c.stalls.watch_stalls().await);
            self.spawn(TaskGroup::Cluster, "stall reports", async |c| c.stalls.report_stalls().await);
            self.spawn(TaskGroup::Cluster, "metadata without the disk", async |c| c.stalls.follow_without_disk().await);
            self.spawn(TaskGroup::Cluster, "demotions", async |c| c.brokers.demote_brokers().await);
            if self.node.config.quorum.is_broker {
                self.spawn(TaskGroup::Cluster, "hand-overs", async |c| c.follow_hand_overs().await);
            }
        }
    }

    /// Refuses to start as a single node if the metadata has other controllers: they could not reach this one. Only
    /// warns if there is a listener for them.
    fn check_others_are_named(&self, directory: &Path) -> Result<(), ControllerError> {
        if self.node.config.quorum.needs_others() || self.node.replica().raft(RaftNode::is_sole_voter) {
            return Ok(());
        }
        if !self.node.config.quorum.is_alone() {
            tracing::warn!(
                "this node is one of several controllers, but its settings list no other controller: with an empty \
                 disk, it would bootstrap a separate cluster; set controller.quorum.voters or \
                 controller.quorum.bootstrap.servers"
            );
            return Ok(());
        }
        Err(ControllerError::NotOurs(format!(
            "{}: this node is one of several controllers, but its settings list no other controller: set \
             controller.quorum.voters or controller.quorum.bootstrap.servers, and a listener in \
             controller.listener.names",
            directory.display()
        )))
    }

    /// Gives a new data directory its ids.
    async fn format(&self) -> Result<(), ControllerError> {
        let replica = self.node.replica();
        // An earlier start may have been interrupted after the first record.
        if replica.image().cluster_id.is_empty() {
            let mut records = vec![MetadataRecord::ClusterFormatted { cluster_id: self.random_id() }];
            records.extend(FeatureLevels::newest().to_records());
            let mut image = ClusterImage::clone(&replica.image());
            records.iter().for_each(|record| image.apply(record));
            replica.writer.reserve(0, false).await?;
            let fate = replica.propose(encode_records(&records), &Bytes::new(), image);
            fate.expect("a quorum of one leads").await;
        }
        let properties = MetaProperties {
            node_id: self.node.config.node_id,
            cluster_id: replica.image().cluster_id.clone(),
            directory_id: Some(self.random_id()),
            broker_epoch: None,
            voter_id: None,
            is_one_of_several: false,
        };
        Ok(self.node.directory.format(properties).await?)
    }

    fn random_id(&self) -> String {
        new_id(|| Uuid::from_u64_pair(self.node.runtime.next_u64(), self.node.runtime.next_u64()).into_bytes())
    }
}

/// Checks that a node may format its directory itself. One that names other controllers must not: with an empty disk it
/// would begin another cluster at the address that clients know.
fn check_formats_itself(config: &BrokerConfig) -> Result<(), ControllerError> {
    let quorum = &config.quorum;
    if quorum.is_broker && quorum.is_controller && !quorum.names_others {
        return Ok(());
    }
    Err(ControllerError::NotOurs(format!(
        "data directory {} is not formatted, and the node belongs to a multi-node cluster: run `coreline storage \
         format --config FILE --cluster-id ID` first, with the ID of that cluster (`coreline storage random-uuid` \
         generates a new one)",
        config.data_dir.display()
    )))
}
