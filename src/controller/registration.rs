//! This node as a broker: it registers with the active controller at startup.
//!
//! Applying the registration raises the leader epoch of each partition that the node leads, to the registration's epoch
//! or by 1, whichever is higher. On a single node, a snapshot follows. The
//! epoch is then stored in `meta.properties`, so that epochs keep increasing after the log is restored or salvaged.
//! Only then do the cores open their logs.

mod controlled_shutdown;
mod disk_full_detection;
mod heartbeats;
mod leadership_after_data_loss;

use super::error::with_advice;
use super::node::Node;
use super::published_images::Publisher;
use super::snapshot_schedule::Snapshots;
use super::submit::Submitter;
use coreline_cluster::controller::broker_sessions::{DiskState, Sessions};
use coreline_cluster::controller::features::SupportedLevels;
use coreline_cluster::controller::meta_properties::MetaProperties;
use coreline_cluster::controller::{Command, CommandError, Member, NamedAddress, Outcome};
use coreline_config::Endpoint;
use coreline_formats::error_code::ErrorCode;
use coreline_io::sync::Notify;
use coreline_io::{IoErrorKind, IoResult, Monotonic};
use coreline_jobs::Rounds;
use coreline_node::exit_codes::ExitReason;
use coreline_store::remove_outdated_notes;
use leadership_after_data_loss::Risk;
use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;
use uuid::Uuid;

/// The pause before a registration is repeated because an earlier process of the same node seems to be alive.
const RETRY: Duration = Duration::from_millis(500);

/// If another process registers with the same node id at the same time, it gets this time to prove that it runs. Then
/// the active controller refuses this one.
const PROVED_WITHIN: Duration = Duration::from_secs(5);

/// Returns true for the errors of a cluster that may accept this broker in a moment: an earlier process seems to be
/// alive; or the active controller is missing, stops, has a full disk and hands over to another one, or expects that other
/// brokers serve soon; or this broker was decommissioned, and an operator may let it join again.
const fn is_passing(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::DuplicateBrokerRegistration
            | ErrorCode::PolicyViolation
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::RequestTimedOut
            | ErrorCode::NotController
            | ErrorCode::KafkaStorageError
    )
}

/// This node as a broker, towards the active controller.
pub struct OwnBroker {
    node: Rc<Node>,
    publisher: Rc<Publisher>,
    snapshots: Rc<Snapshots>,
    submitter: Rc<Submitter>,
    /// The directories that have journals, as far as they are online.
    log_dirs: RefCell<Vec<PathBuf>>,
    /// What the heartbeats tell about the disk.
    disk: Cell<DiskState>,
    /// See [`Self::lease_start`].
    lease_start: Cell<Option<Monotonic>>,
    /// True once clients are sent elsewhere, because this broker stops.
    leaves: Cell<bool>,
    leaving: Notify,
}

impl OwnBroker {
    pub(super) fn new(
        node: &Rc<Node>,
        publisher: &Rc<Publisher>,
        snapshots: &Rc<Snapshots>,
        submitter: &Rc<Submitter>,
    ) -> Rc<Self> {
        Rc::new(Self {
            node: Rc::clone(node),
            publisher: Rc::clone(publisher),
            snapshots: Rc::clone(snapshots),
            submitter: Rc::clone(submitter),
            log_dirs: RefCell::new(vec![node.config.data_dir.clone()]),
            disk: Cell::default(),
            lease_start: Cell::new(None),
            leaves: Cell::new(false),
            leaving: Notify::default(),
        })
    }

    /// Names the log directories that are online. The registration looks in them for signs of lost records.
    pub fn use_log_dirs(&self, dirs: Vec<PathBuf>) {
        self.log_dirs.replace(dirs);
    }

    /// Returns the epoch of this process's registration. `None` before it, and on a node that is a cluster of its own.
    pub fn epoch(&self) -> Option<i64> {
        self.node.epoch()
    }

    /// Returns when the last heartbeat was sent that the active controller has accepted, or else the first one.
    /// `None` before the first heartbeat, and so always on a node that is a cluster of its own.
    pub(super) fn lease_start(&self) -> Option<Monotonic> {
        self.lease_start.get()
    }

    /// Registers this node as a broker, with the address for other brokers and those for clients. Returns once this
    /// node has metadata that contains the registration, and has written what follows from it.
    ///
    /// # Errors
    /// Another machine has the same node id, or the metadata cannot change.
    pub async fn register(&self, address: Endpoint, listeners: Vec<NamedAddress>) -> Result<(), CommandError> {
        self.forget_outdated().await;
        let served = self.node.directory.look(|properties| properties.broker_epoch).flatten();
        let incarnation = Uuid::from_u64_pair(self.node.runtime.next_u64(), self.node.runtime.next_u64());
        let levels = SupportedLevels::of_broker();
        let member = Member { directory: self.node.directory.id(), incarnation, listeners, levels };
        let command = Command::RegisterBroker {
            id: self.node.node_id(),
            host: address.host,
            port: address.port,
            rack: self.node.config.rack.clone(),
            served,
            member: (!self.node.config.quorum.is_alone()).then(|| member.clone()),
        };
        let mut rounds = Rounds::every(&self.node.runtime, RETRY);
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
            let warning = format!("failed to register this broker; will retry: {}", error.message);
            rounds.warn(vec![warning], |text| tracing::warn!("{text}"));
            rounds.pause().await;
        }
        if !self.node.config.quorum.is_alone() {
            // Read here, and not later: another process may register with the same node id.
            self.node.adopt_registration();
            self.publisher.published(self.node.image().index).await;
            let left = async {
                if is_older_copy(served, self.node.epoch()) {
                    let why = "this data directory predates the last startup of the broker, and may lack records";
                    self.let_others_lead(Risk::OlderCopy, why).await?;
                }
                let dirs = self.log_dirs.borrow().clone();
                for dir in &dirs {
                    self.leave_salvaged(dir).await?;
                }
                self.leave_unsynced().await
            };
            if left.await.is_err() {
                // The registration is not noted, so the next startup reports its losses again.
                return Ok(());
            }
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

    /// Waits until all shards send clients to this broker. A member of a cluster is fenced until its first heartbeat.
    /// One that is decommissioned before that never becomes active, and only tells clients where the others are.
    pub async fn served(&self) {
        let id = self.node.node_id();
        while !self.node.image().is_active(id) && !self.node.image().balancing.has_left(id) {
            self.node.replica().changed().await;
        }
        self.publisher.published(self.node.image().index).await;
    }
}

/// Returns true if a data directory does not know the last registration of its broker: it comes from a backup, or from
/// a snapshot of the machine. `served` is the last one that it knows, and `epoch` follows the last one of all. A process
/// that has ended during its start leaves the same behind, and so does a full disk: others lead for a while then. So
/// does an empty disk with the old directory id, which a controller of an older version does not notice.
fn is_older_copy(served: Option<i64>, epoch: Option<i64>) -> bool {
    epoch.is_some_and(|epoch| served.map_or(0, |served| served + 1) < epoch)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_does_not_know_the_last_registration() {
        for (served, epoch, expected) in
            [(None, Some(7), true), (Some(6), Some(7), false), (Some(5), Some(7), true), (Some(0), Some(7), true)]
        {
            assert_eq!(is_older_copy(served, epoch), expected, "{served:?}");
        }
    }
}
