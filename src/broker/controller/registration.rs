//! This node as a broker: it registers at its start, and tells the active controller that it is alive.

mod controlled_shutdown;
mod disk_full_detection;

use super::error::with_advice;
use super::node::Node;
use super::published_images::Publisher;
use super::settings::topic_config;
use super::snapshots::Snapshots;
use super::submit::Submitter;
use crate::fatal::ExitReason;
use coreline_cluster::controller::balancing::Mode;
use coreline_cluster::controller::broker_sessions::{DiskState, Sessions};
use coreline_cluster::controller::features::SupportedLevels;
use coreline_cluster::controller::meta_properties::MetaProperties;
use coreline_cluster::controller::{
    ClusterImage, Command, CommandError, Member, NamedAddress, Outcome, PartitionImage, TopicImage,
};
use coreline_config::{BrokerConfig, Endpoint};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_formats::log::journal::salvage::{LEFT_FILE, LogEnd, LogEnds};
use coreline_formats::log::log_config::Durability;
use coreline_io::sync::Notify;
use coreline_io::{IoErrorKind, IoResult, Monotonic, Runtime};
use coreline_store::{may_lack_unsynced, note_start_of_machine, remove_outdated_notes};
use futures_util::future::{Either, select};
use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;
use uuid::Uuid;

/// The pause before a registration is repeated because an earlier process of the same node seems to be alive.
const RETRY: Duration = Duration::from_millis(500);
/// How long a heartbeat may take, including the search for the leader. After that the next one is due.
const HEARTBEAT_WITHIN: Duration = Duration::from_secs(3);

/// If another process registers with the same node id at the same time, it gets this time to prove that it runs. Then
/// the active controller refuses this one.
const PROVED_WITHIN: Duration = Duration::from_secs(5);

/// How long a broker that may lack records waits for others that may serve soon. Each does, or its session ends. But one
/// that ends at every start begins another session each time.
const OTHERS_WITHIN: Duration = Duration::from_secs(60);

/// Why a broker may lack records that it has acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Risk {
    /// The machine has lost its power. Only topics with `durability=written` lack records.
    PowerLoss,
    /// The data directory comes from a backup.
    OlderCopy,
    /// `coreline log salvage` has left out damaged parts of the journal. Only others may have what was in them.
    SalvagedJournal,
}

/// Returns true for the errors of a cluster that may accept this broker in a moment: an earlier process seems to be
/// alive; or the active controller is missing, stops, has a full disk and hands over to another one, or expects that other
/// brokers serve soon.
const fn is_passing(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::DuplicateBrokerRegistration
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::RequestTimedOut
            | ErrorCode::NotController
            | ErrorCode::KafkaStorageError
    )
}

/// This node as a broker, towards the active controller.
pub(crate) struct OwnBroker<R: Runtime> {
    node: Rc<Node<R>>,
    publisher: Rc<Publisher>,
    snapshots: Rc<Snapshots<R>>,
    submitter: Rc<Submitter<R>>,
    /// The directories that have journals, as far as they are online.
    log_dirs: RefCell<Vec<PathBuf>>,
    /// What the heartbeats tell about the disk.
    disk: Cell<DiskState>,
    /// When the last heartbeat was sent that the active controller has accepted.
    heartbeat_accepted: Cell<Option<Monotonic>>,
    /// True once clients are sent elsewhere, because this broker stops.
    leaves: Cell<bool>,
    leaving: Notify,
}

impl<R: Runtime> OwnBroker<R> {
    pub(super) fn new(
        node: &Rc<Node<R>>,
        publisher: &Rc<Publisher>,
        snapshots: &Rc<Snapshots<R>>,
        submitter: &Rc<Submitter<R>>,
    ) -> Rc<Self> {
        Rc::new(Self {
            node: Rc::clone(node),
            publisher: Rc::clone(publisher),
            snapshots: Rc::clone(snapshots),
            submitter: Rc::clone(submitter),
            log_dirs: RefCell::new(vec![node.config.data_dir.clone()]),
            disk: Cell::default(),
            heartbeat_accepted: Cell::new(None),
            leaves: Cell::new(false),
            leaving: Notify::default(),
        })
    }

    /// Names the log directories that are online. The registration looks in them for signs of lost records.
    pub(crate) fn use_log_dirs(&self, dirs: Vec<PathBuf>) {
        self.log_dirs.replace(dirs);
    }

    /// Returns the epoch of this process's registration. `None` before it, and on a node that is a cluster of its own.
    pub(crate) fn epoch(&self) -> Option<i64> {
        self.node.epoch()
    }

    /// Returns when the last heartbeat was sent that the active controller has accepted.
    pub(super) fn heartbeat_accepted(&self) -> Option<Monotonic> {
        self.heartbeat_accepted.get()
    }

    /// Registers this node as a broker, with the address for other brokers and those for clients. Returns once this
    /// node has metadata that contains the registration, and has written what follows from it.
    ///
    /// # Errors
    /// Another machine has the same node id, or the metadata cannot change.
    pub(crate) async fn register(&self, address: Endpoint, listeners: Vec<NamedAddress>) -> Result<(), CommandError> {
        self.forget_outdated().await;
        let served = self.node.directory.look(|properties| properties.broker_epoch).flatten();
        let incarnation = Uuid::from_u64_pair(self.node.runtime.next_u64(), self.node.runtime.next_u64());
        let levels = SupportedLevels::default();
        let member = Member { directory: self.node.directory.id(), incarnation, listeners, levels };
        let command = Command::RegisterBroker {
            id: self.node.node_id(),
            host: address.host,
            port: address.port,
            rack: self.node.config.rack.clone().filter(|_| !self.node.config.quorum.is_alone()),
            served,
            member: (!self.node.config.quorum.is_alone()).then(|| member.clone()),
        };
        let mut told = String::new();
        loop {
            let registered = match self.submitter.submit(command.clone()).await {
                Ok(Outcome::Broker(registered)) => registered,
                Ok(other) => unreachable!("expected the outcome of a registration, got {other:?}"),
                Err(error) => Err(error),
            };
            let error = match registered {
                Ok(()) if self.node.config.quorum.is_alone() => break,
                // Older metadata may lack new partitions, whose records would be dropped.
                Ok(()) if Sessions::has_registered(&self.node.image(), self.node.node_id(), &member) => break,
                Ok(()) => {
                    self.node.runtime.sleep(PROVED_WITHIN).await;
                    let message = "another process has since registered with the same node.id, or this node cannot \
                         reach the controllers";
                    CommandError::new(ErrorCode::DuplicateBrokerRegistration, message)
                }
                // A process that registers again keeps its epoch.
                Err(error) if is_passing(error.code) && !self.node.config.quorum.is_alone() => error,
                Err(CommandError { code: ErrorCode::UnsupportedVersion, message }) => {
                    return Err(CommandError::new(ErrorCode::UnsupportedVersion, with_advice(&message)));
                }
                Err(error) => return Err(error),
            };
            if told != error.message {
                tracing::warn!("failed to register this broker; will retry: {}", error.message);
                told = error.message;
            }
            self.node.runtime.sleep(RETRY).await;
        }
        if !self.node.config.quorum.is_alone() {
            // Read here, and not later: another process may register with the same node id.
            self.node.adopt_registration();
            self.publisher.published(self.node.image().index).await;
            if is_older_copy(served, self.node.epoch()) {
                let why = "this data directory predates the last startup of the broker, and may lack records";
                self.let_others_lead(Risk::OlderCopy, why).await;
            }
            let dirs = self.log_dirs.borrow().clone();
            for dir in &dirs {
                self.leave_salvaged(dir).await;
            }
            self.leave_unsynced().await;
        }
        if let Err(error) = self.note_registration().await {
            let message = format!("failed to write the broker epoch: {error}");
            (self.node.fatal)(ExitReason::MetadataFailed, &message);
        }
        self.snapshots.settled().await;
        Ok(())
    }

    /// Removes what an older version has outdated, if one may have served from the data directory last. A process of this
    /// version that was killed during its start looks the same.
    async fn forget_outdated(&self) {
        let image = self.node.image();
        let is_outdated = |properties: &MetaProperties| properties.may_follow_older_version(&image);
        if self.node.directory.look(is_outdated) != Some(true) {
            return;
        }
        // Older versions know only this directory.
        if let Err(error) = remove_outdated_notes(&self.node.runtime, &self.node.config.data_dir).await {
            tracing::warn!(
                "failed to remove outdated segment lists and journal markers; files that an older version deleted may \
                 be reported as missing: {error}"
            );
        }
    }

    /// Notes the epoch of this node's registration outside of the metadata log. The log may come from a backup, or be
    /// salvaged, and then lack registrations. But the logs of partitions, and clients, have leader epochs that follow
    /// from them, and the next registration must be higher. A full disk must not prevent a start.
    ///
    /// It is the last step: a node that ends earlier counts again as one with an older copy of its disk, if it is one.
    async fn note_registration(&self) -> IoResult<()> {
        let epoch = self.node.epoch().or_else(|| self.node.broker_epoch(self.node.node_id()));
        match self.node.directory.save_broker_epoch(epoch).await {
            Err(error) if error.kind == IoErrorKind::StorageFull => {
                tracing::warn!("failed to save the broker epoch: {error}");
                Ok(())
            }
            written => written,
        }
    }

    /// Leaves the replicas that may lead partitions of topics with `durability=written`, if this machine has lost its
    /// power: the broker may lack records that it has acknowledged. It is fenced until its first heartbeat, so nobody
    /// has elected it since. Where no other replica can lead, it stays.
    async fn leave_unsynced(&self) {
        let (dirs, mut may_lack) = (self.log_dirs.borrow().clone(), false);
        for dir in &dirs {
            may_lack |= may_lack_unsynced(&self.node.runtime, dir).await.unwrap_or_else(|error| {
                tracing::warn!("failed to determine whether the machine lost power; assuming that it did: {error}");
                true
            });
        }
        let why =
            "this machine lost power, and its replicas of topics with coreline.durability=written may lack records";
        if may_lack && !self.let_others_lead(Risk::PowerLoss, why).await {
            return;
        }
        for dir in &dirs {
            if let Err(error) = note_start_of_machine(&self.node.runtime, dir).await {
                tracing::warn!("failed to record the boot ID; the next startup will assume a power loss: {error}");
            }
        }
    }

    /// The same after a journal was salvaged, for all partitions that other brokers have, too. Waits until one of them can
    /// lead each partition: if this broker did, the others would remove what it lacks. If the others wait, too, the one
    /// whose log reaches furthest has no more to wait for, because they leave the partition to it.
    async fn leave_salvaged(&self, log_dir: &Path) {
        let mark = log_dir.join("journal").join(LEFT_FILE);
        let mut warned = false;
        while let Ok(file) = self.node.runtime.read_file(&mark).await {
            // Without the ends of its logs, as an earlier version has left it, this broker waits for all others.
            let log_ends: LogEnds = serde_json::from_slice(&file).unwrap_or_default();
            match self.lose_records(Risk::SalvagedJournal, &log_ends).await {
                Ok((left, 0)) => {
                    if left == 0 && warned {
                        tracing::warn!(
                            "failed to recover the records missing from the salvaged journal: no other broker has \
                             them, so they are lost"
                        );
                    }
                    if let Err(error) = self.node.runtime.remove_file(&mark).await {
                        return tracing::warn!(
                            "failed to remove the salvage marker; the next startup will wait for other brokers again: \
                             {error}"
                        );
                    }
                }
                Ok((_, kept)) => {
                    if !std::mem::replace(&mut warned, true) {
                        tracing::warn!(
                            partitions = kept,
                            "the journal was salvaged; waiting for other brokers that may have the missing records. \
                             If they will not return, remove {}",
                            mark.display()
                        );
                    }
                    self.node.runtime.sleep(RETRY).await;
                }
                Err(error) => {
                    return tracing::warn!(
                        "failed to report lost records to the controller; this broker may lead partitions although it \
                         lacks records: {error}"
                    );
                }
            }
        }
    }

    /// Leaves the replicas that may lead partitions although they may lack records, except where no other replica can
    /// lead. Returns false if the active controller does not understand that.
    async fn let_others_lead(&self, risk: Risk, why: &str) -> bool {
        match self.lose_records(risk, &[]).await {
            Ok((0, 0)) => true,
            Ok((left, kept)) => {
                tracing::warn!(
                    left,
                    kept,
                    "{why}: other replicas take over leadership of these partitions where possible"
                );
                true
            }
            Err(error) => {
                // The active controller may have an older version.
                tracing::warn!(
                    "failed to report lost records to the controller; this broker may lead partitions although it \
                     lacks records: {error}"
                );
                false
            }
        }
    }

    /// Tells the active controller which partitions may lack records here, and how far the logs reach if the journal was
    /// salvaged. Returns how many of them this broker leaves to others, and how many it keeps, because no other replica
    /// can lead.
    async fn lose_records(
        &self,
        risk: Risk,
        log_ends: &[(PartitionId, LogEnd)],
    ) -> Result<(usize, usize), CommandError> {
        let (mut left, until) = (0, self.node.now() + OTHERS_WITHIN);
        loop {
            let partitions = partitions_at_risk(&self.node.config, &self.node.image(), risk);
            let Some(epoch) = self.node.epoch().filter(|_| !partitions.is_empty()) else { return Ok((left, 0)) };
            let (broker, log_ends) = (self.node.node_id(), log_ends.to_vec());
            match self.submitter.submit(Command::LoseRecords { broker, epoch, partitions, log_ends }).await {
                Ok(Outcome::Partitions(results)) => {
                    if let Some(Err(error)) = results.first()
                        && error.code == ErrorCode::StaleBrokerEpoch
                    {
                        // Another process has this node id, or somebody has removed the broker: the next heartbeat is
                        // refused, too, and ends this process.
                        return Err(error.clone());
                    }
                    let refused: Vec<ErrorCode> = results.iter().filter_map(|r| Some(r.as_ref().err()?.code)).collect();
                    left += results.len() - refused.len();
                    if !refused.iter().any(|code| is_passing(*code)) || self.node.now() >= until {
                        return Ok((left, refused.len()));
                    }
                    self.node.runtime.sleep(RETRY).await;
                }
                Ok(other) => unreachable!("expected the outcome of partitions, got {other:?}"),
                Err(error) if is_passing(error.code) => self.node.runtime.sleep(RETRY).await,
                Err(error) => return Err(error),
            }
        }
    }

    /// Waits until all shards send clients to this broker. A member of a cluster is fenced until its first heartbeat.
    /// One that is decommissioned before that never becomes active, and only tells clients where the others are.
    pub(crate) async fn served(&self) {
        let id = self.node.node_id();
        while !self.node.image().is_active(id) && self.node.image().balancing.mode(id) != Some(Mode::Decommissioned) {
            self.node.replica().changed().await;
        }
        self.publisher.published(self.node.image().index).await;
    }

    /// Tells the active controller that this broker serves clients, again and again until the node stops. The next active
    /// controller is told at once: until it has heard of the in-sync replicas, the high watermark may stand still. A node
    /// that is a cluster of its own has nobody to tell.
    pub(crate) async fn send_heartbeats(self: Rc<Self>) {
        if self.node.config.quorum.is_alone() {
            return;
        }
        let interval = Duration::from_millis(self.node.config.integer("broker.heartbeat.interval.ms").unsigned_abs());
        let Some(epoch) = self.node.epoch() else { return };
        let leaves = async {
            while !self.leaves.get() {
                self.leaving.notified().await;
            }
        };
        let sending = async {
            loop {
                let (term, sent) = (self.node.image().term, self.node.runtime.now());
                let command =
                    Command::Heartbeat { id: self.node.node_id(), epoch, serves: true, disk: self.disk.get() };
                match self.node.within(HEARTBEAT_WITHIN, self.submitter.submit(command)).await {
                    Some(Ok(Outcome::Broker(Err(error)))) => return error,
                    Some(outcome) => {
                        if outcome.is_ok() {
                            self.heartbeat_accepted.set(Some(sent));
                        }
                        let is_replaced = async {
                            while self.node.image().term == term {
                                self.node.replica().changed().await;
                            }
                        };
                        select(pin!(self.node.runtime.sleep(interval)), pin!(is_replaced)).await;
                    }
                    None => {}
                }
            }
        };
        if let Either::Right((error, _)) = select(pin!(leaves), pin!(sending)).await {
            // Another process has registered with this node id, or somebody has removed the broker: the partitions may
            // be served elsewhere.
            let message = format!("the cluster no longer accepts this broker: {}", error.message);
            (self.node.fatal)(ExitReason::Fenced, &message);
        }
    }
}

/// Returns true if a data directory does not know the last registration of its broker: it comes from a backup, or from
/// a snapshot of the machine. `served` is the last one that it knows, and `epoch` follows the last one of all. A process
/// that has ended during its start leaves the same behind, and so does a full disk: others lead for a while then. So
/// does an empty disk with the old directory id, which a controller of an older version does not notice.
fn is_older_copy(served: Option<i64>, epoch: Option<i64>) -> bool {
    epoch.is_some_and(|epoch| served.map_or(0, |served| served + 1) < epoch)
}

/// Returns the partitions that this broker may lead, and that may lack records here.
fn partitions_at_risk(config: &BrokerConfig, image: &ClusterImage, risk: Risk) -> Vec<PartitionId> {
    let me = BrokerId(config.node_id);
    let may_lead = |partition: &PartitionImage| {
        let leaders = || partition.isr.iter().chain(&partition.eligible);
        // Where nobody else can lead, nobody has what a salvaged journal lacks: there is nothing to wait for.
        let is_shared = || risk != Risk::SalvagedJournal || leaders().any(|id| *id != me);
        partition.replicas.len() > 1 && leaders().any(|id| *id == me) && is_shared()
    };
    let of_topic = |topic: &TopicImage| {
        let numbered = topic.partitions.iter().enumerate().filter(|(_, partition)| may_lead(partition));
        let found: Vec<PartitionId> = numbered.map(|(index, _)| topic.partition_id(index)).collect();
        // To find out the settings of a topic takes some microseconds.
        let is_written = || !found.is_empty() && topic_config(config, image, topic).0.durability == Durability::Written;
        if risk != Risk::PowerLoss || is_written() { found } else { Vec::new() }
    };
    image.topics().flat_map(|topic| of_topic(topic)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::MetadataRecord;
    use coreline_formats::ids::{PartitionIndex, TopicId};
    use uuid::Uuid;

    #[test]
    fn only_what_this_broker_may_lead_and_has_not_synced_is_given_up() {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>();
        let partition = |replicas: &[i32], isr: &[i32], eligible: &[i32]| PartitionImage {
            leader: BrokerId(isr[0]),
            replicas: ids(replicas).into(),
            isr: ids(isr).into(),
            eligible: ids(eligible).into(),
            ..PartitionImage::default()
        };
        let mut image = ClusterImage::default();
        let topic = TopicId(Uuid::from_u128(1));
        image.apply(&MetadataRecord::TopicCreated { id: topic, name: "t".into() });
        let partitions = vec![
            partition(&[1, 2, 3], &[2, 3], &[]),
            partition(&[1, 2, 3], &[2], &[1, 3]),
            partition(&[1, 2], &[1], &[]),
            partition(&[1], &[1], &[]),
        ];
        image.apply(&MetadataRecord::PartitionsCreated { topic, first: PartitionIndex(0), partitions });
        for (durability, risk, expected) in [
            ("durable", Risk::PowerLoss, vec![]),
            ("written", Risk::PowerLoss, vec![1, 2]),
            ("durable", Risk::OlderCopy, vec![1, 2]),
            ("durable", Risk::SalvagedJournal, vec![1]),
        ] {
            let config = BrokerConfig::of(&[("node.id", "1"), ("coreline.durability", durability)]);
            let found: Vec<i32> = partitions_at_risk(&config, &image, risk).iter().map(|id| id.index.0).collect();
            assert_eq!(found, expected, "{durability}, {risk:?}");
        }
    }

    #[test]
    fn a_copy_does_not_know_the_last_registration() {
        for (served, epoch, expected) in
            [(None, Some(7), true), (Some(6), Some(7), false), (Some(5), Some(7), true), (Some(0), Some(7), true)]
        {
            assert_eq!(is_older_copy(served, epoch), expected, "{served:?}");
        }
    }
}
