//! Opens the metadata of this node, and starts it: alone, or as a member of a cluster.

use super::command_queue::CommandQueue;
use super::error::ControllerError;
use super::first_users::FirstUsers;
use super::helper_threads::ControllerHelpers;
use super::log::{self, MetadataLog, Opened};
use super::new_cluster::become_new_voter;
use super::node_connections::Lines;
use super::own_stalls::OwnStalls;
use super::publisher::Publisher;
use super::replica::Replica;
use super::{Controller, ControllerHandle, LOG_BYTES_MAX, meta_properties};
use super::{
    broker_watch, deliver, demotions, full_disk_hands_over_leaders, leader_watch, log_comparison, observe,
    periodic_tasks, preferred_leaders, publish, snapshots, stall_watch,
};
use crate::fatal::FatalHandler;
use bytes::Bytes;
use coreline_cluster::controller::broker_sessions::Sessions;
use coreline_cluster::controller::features::FeatureLevels;
use coreline_cluster::controller::format::ListedVoters;
use coreline_cluster::controller::log_comparison::LogReports;
use coreline_cluster::controller::meta_properties::{MetaProperties, new_id};
use coreline_cluster::controller::metadata_lag::MetadataLag;
use coreline_cluster::controller::raft_node::{Input, RaftNode, RaftOptions};
use coreline_cluster::controller::records::encode_records;
use coreline_cluster::controller::voters::{first_voter_id, parse_directory_id};
use coreline_cluster::controller::{ClusterImage, Member, MetadataRecord};
use coreline_cluster::stalls::verdicts::Verdicts;
use coreline_cluster::stalls::{THRESHOLD_KEY, Thresholds};
use coreline_config::BrokerConfig;
use coreline_formats::ids::BrokerId;
use coreline_io::sync::Notify;
use coreline_io::{Runtime, TaskGroup};
use std::cell::{Cell, OnceCell, RefCell};
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

impl<R: Runtime> Controller<R> {
    /// Reads the metadata of this node. [`start`](Self::start) begins to use it.
    ///
    /// # Errors
    /// An error of the disk, damaged files, files of another node, or a directory that must be formatted first.
    pub async fn open(
        runtime: R,
        config: Arc<BrokerConfig>,
        fatal: FatalHandler,
        helpers: ControllerHelpers,
    ) -> Result<Rc<Self>, ControllerError> {
        Self::open_with(runtime, config, fatal, helpers, LOG_BYTES_MAX).await
    }

    pub(super) async fn open_with(
        runtime: R,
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
            image = Some(known);
        }
        // A node that has voted belongs to a cluster, even if it has not got any metadata yet.
        let is_new = is_empty && durable.log.hard_state.as_ref().is_none_or(|state| state.term == 0);
        let directory = properties.as_ref().and_then(|found| parse_directory_id(found.directory_id.as_deref()?));
        let first_users = FirstUsers::read(&runtime, log.directory(), image.as_ref()).await?;
        let session = Duration::from_millis(config.integer("broker.session.timeout.ms").unsigned_abs());
        Ok(Rc::new(Self {
            helpers: helpers.workers.clone(),
            long_helpers: helpers.long_workers.clone(),
            lines: Lines::new(&runtime, helpers, &config),
            id: joined.unwrap_or_else(|| first_voter_id(BrokerId(config.node_id))),
            directory: Cell::new(directory.unwrap_or_default()),
            properties: RefCell::new(properties),
            opened: RefCell::new(Some(Opened { log, durable, image, is_new })),
            first_users,
            replica: OnceCell::new(),
            address: RefCell::default(),
            learned: RefCell::default(),
            moved: RefCell::default(),
            refusals: RefCell::default(),
            begun_term: Cell::new(0),
            followers: RefCell::default(),
            sessions: RefCell::new(Sessions::new(session)),
            own_stalls: OwnStalls::default(),
            verdicts: RefCell::new(Verdicts::new(
                Thresholds::from_millis(config.integer(THRESHOLD_KEY)),
                Duration::ZERO,
            )),
            demotions_due: Notify::default(),
            log_reports: RefCell::new(LogReports::new(session)),
            unclean_elections: Cell::new(0),
            lag: RefCell::new(MetadataLag::new(runtime.now().since_start())),
            commands: CommandQueue::default(),
            publisher: Publisher::default(),
            settled: Cell::new(0),
            settled_changed: Notify::default(),
            epoch: Cell::new(None),
            log_dirs: RefCell::new(vec![config.data_dir.clone()]),
            disk: Cell::default(),
            leaves: Cell::new(false),
            leaving: Notify::default(),
            stopping: Notify::default(),
            stopped: Cell::new(false),
            runtime,
            config,
            fatal,
            log_bytes_max,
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
        let joined = self.properties.borrow().as_ref().is_some_and(|properties| properties.voter_id.is_some());
        let first_voters = if joined { Vec::new() } else { vec![self.id] };
        let options = RaftOptions { id: self.id, first_voters, seed: self.runtime.next_u64() };
        let node = RaftNode::new(options, durable)
            .map_err(|e| ControllerError::Damaged(format!("{}: {e}", directory.display())))?;
        // An election needs room in the log, also on a full disk.
        log.reserve(0, true).await?;
        let replica = Replica::new(node, image, self.fatal.clone(), self.config.data_dir.clone());
        assert!(self.replica.set(Rc::clone(&replica)).is_ok(), "a controller starts once");
        self.spawn_tasks(log);
        // Lets Raft return what it knows to be committed: only that tells who votes.
        replica.step(Input::Persisted(0));
        self.recall_broker_epoch().await?;
        let decides_alone = replica.raft(RaftNode::is_sole_voter);
        if decides_alone || begins {
            replica.step(Input::Campaign);
        }
        if decides_alone {
            replica.until(RaftNode::may_decide).await;
        }
        self.check_others_are_named(&directory)?;
        if self.properties.borrow().is_none() {
            self.format().await?;
        }
        self.settled.set(replica.image().index);
        Ok(self.new_handle())
    }

    /// Takes the epoch of the last registration from this node's metadata if `meta.properties` lacks it, although a broker
    /// has served from the directory: the disk was full, or somebody has removed the line. A broker that registers without
    /// an epoch counts as one with an empty disk.
    async fn recall_broker_epoch(&self) -> Result<(), ControllerError> {
        let image = self.image();
        let is_here = |member: &Member| member.directory == self.directory.get();
        let last = image.brokers.get(&self.node_id()).filter(|last| last.member.as_ref().is_some_and(is_here));
        let lacks_epoch = self.properties.borrow().as_ref().is_some_and(|found| found.broker_epoch.is_none());
        let Some(last) = last.filter(|_| lacks_epoch) else { return Ok(()) };
        // The metadata prove nothing by themselves: a node with an empty disk has got them from the others.
        let is_one_of_several = self.properties.borrow().as_ref().is_some_and(|found| found.is_one_of_several);
        let has_served =
            is_one_of_several || meta_properties::has_journals(&self.runtime, &self.config.data_dir).await?;
        if let Some(properties) = self.properties.borrow_mut().as_mut().filter(|_| has_served) {
            properties.broker_epoch = Some(last.epoch);
        }
        Ok(())
    }

    fn spawn_tasks(self: &Rc<Self>, log: MetadataLog<R>) {
        // The writer ends by itself: a stop waits for what it still has to write.
        let this = Rc::clone(self);
        drop(self.runtime.spawn(TaskGroup::Cluster, "metadata log", async move {
            let persisted = |number| this.step(Input::Persisted(number));
            this.replica().writer.run(&this.runtime, log, &this.fatal, persisted).await;
        }));
        drop(self.runtime.spawn(TaskGroup::Cluster, "controller", Rc::clone(self).commit_commands()));
        self.spawn(TaskGroup::Replication, "metadata images", publish::publish_images(Rc::clone(self)));
        self.spawn(TaskGroup::Replication, "settings of the file", publish::follow_settings(Rc::clone(self)));
        self.spawn(TaskGroup::Replication, "metadata snapshots", snapshots::write_snapshots(Rc::clone(self)));
        if self.config.tokens().is_some() {
            self.spawn(
                TaskGroup::Background,
                "delegation tokens",
                periodic_tasks::remove_ended_tokens(Rc::clone(self)),
            );
        }
        if !self.config.quorum.is_alone() {
            self.spawn(TaskGroup::Cluster, "raft ticks", periodic_tasks::tick(Rc::clone(self)));
            self.spawn(TaskGroup::Cluster, "raft outbox", deliver::deliver_messages(Rc::clone(self)));
            self.spawn(TaskGroup::Cluster, "leader watch", leader_watch::watch_leader(Rc::clone(self)));
            self.spawn(TaskGroup::Cluster, "metadata observer", observe::observe(Rc::clone(self)));
            self.spawn(TaskGroup::Cluster, "voter address", periodic_tasks::keep_address(Rc::clone(self)));
            self.spawn(TaskGroup::Cluster, "cluster upkeep", periodic_tasks::keep_cluster(Rc::clone(self)));
            self.spawn(
                TaskGroup::Cluster,
                "log comparison",
                log_comparison::elect_without_absent_candidates(Rc::clone(self)),
            );
            self.spawn(TaskGroup::Cluster, "brokers watch", broker_watch::watch_brokers(Rc::clone(self)));
            self.spawn(TaskGroup::Cluster, "preferred leaders", preferred_leaders::return_leaders(Rc::clone(self)));
            self.spawn(
                TaskGroup::Cluster,
                "leaders with room",
                full_disk_hands_over_leaders::leave_full_disks(Rc::clone(self)),
            );
            self.spawn(TaskGroup::Cluster, "room for metadata", periodic_tasks::look_for_room(Rc::clone(self)));
            self.spawn(TaskGroup::Cluster, "stall watch", stall_watch::watch_stalls(Rc::clone(self)));
            self.spawn(TaskGroup::Cluster, "stall reports", stall_watch::report_stalls(Rc::clone(self)));
            self.spawn(
                TaskGroup::Cluster,
                "metadata without the disk",
                stall_watch::follow_without_disk(Rc::clone(self)),
            );
            self.spawn(TaskGroup::Cluster, "demotions", demotions::demote_brokers(Rc::clone(self)));
        }
    }

    /// Refuses to start as a single node if the metadata has other controllers: they could not reach this one. Only
    /// warns if there is a listener for them.
    fn check_others_are_named(&self, directory: &Path) -> Result<(), ControllerError> {
        if self.config.quorum.needs_others() || self.replica().raft(RaftNode::is_sole_voter) {
            return Ok(());
        }
        if !self.config.quorum.is_alone() {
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
        let replica = self.replica();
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
            node_id: self.config.node_id,
            cluster_id: replica.image().cluster_id.clone(),
            directory_id: Some(self.random_id()),
            broker_epoch: None,
            voter_id: None,
            is_one_of_several: false,
        };
        meta_properties::write(&self.runtime, &self.config.data_dir, &properties).await?;
        self.directory.set(properties.directory_id.as_deref().and_then(parse_directory_id).unwrap_or_default());
        *self.properties.borrow_mut() = Some(properties);
        Ok(())
    }

    fn random_id(&self) -> String {
        new_id(|| Uuid::from_u64_pair(self.runtime.next_u64(), self.runtime.next_u64()).into_bytes())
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
