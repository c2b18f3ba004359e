//! The active controller looks after the brokers: their sessions, their stalls, and which of them should lead.

mod broker_watch;
mod demotions;
mod full_disk_hands_over_leaders;
mod preferred_leaders;

use super::command_queue::CommandQueue;
use super::contacts::Contacts;
use super::node::Node;
use super::quorum::Quorum;
use coreline_cluster::controller::broker_sessions::{DiskState, Sessions};
use coreline_cluster::controller::commands::more_internal_replicas;
use coreline_cluster::controller::raft_node::RaftNode;
use coreline_cluster::controller::{Command, Outcome};
use coreline_cluster::stalls::Standing;
use coreline_cluster::stalls::slow_broker_verdicts::Verdicts;
use coreline_formats::ids::BrokerId;
use coreline_io::sync::Notify;
use std::cell::{Cell, Ref, RefCell};
use std::rc::Rc;
use std::time::Duration;

/// The pause between two looks at brokers and voters.
const ROUND: Duration = Duration::from_millis(500);
/// If a pause takes this long, the process did not run: its machine was suspended, for example.
const SUSPENDED: Duration = Duration::from_secs(3);

/// What this node knows of the brokers besides the metadata, as the active controller.
pub(super) struct Brokers {
    node: Rc<Node>,
    contacts: Rc<Contacts>,
    commands: Rc<CommandQueue>,
    quorum: Rc<Quorum>,
    /// The term in which this node last began to look after brokers and voters.
    begun_term: Cell<u64>,
    sessions: RefCell<Sessions>,
    /// Which nodes are stalled.
    verdicts: RefCell<Verdicts>,
    /// Notified after each judgement that finds a node stalled.
    demotions_due: Notify,
}

impl Brokers {
    pub(super) fn new(
        node: &Rc<Node>,
        contacts: &Rc<Contacts>,
        commands: &Rc<CommandQueue>,
        quorum: &Rc<Quorum>,
        session: Duration,
    ) -> Rc<Self> {
        Rc::new(Self {
            node: Rc::clone(node),
            contacts: Rc::clone(contacts),
            commands: Rc::clone(commands),
            quorum: Rc::clone(quorum),
            begun_term: Cell::new(0),
            sessions: RefCell::new(Sessions::new(session)),
            verdicts: RefCell::new(Verdicts::new(node.thresholds(), Duration::ZERO)),
            demotions_due: Notify::default(),
        })
    }

    /// Gives all brokers and voters time to speak up when this node has become the active controller: it knows nothing
    /// of them yet.
    pub(super) fn begin_term(&self) {
        let (replica, now) = (self.node.replica(), self.node.now());
        let term = replica.raft(RaftNode::term);
        if self.begun_term.replace(term) != term {
            self.sessions.borrow_mut().begin(&replica.image(), now);
            self.quorum.begin_term(now);
            self.verdicts.replace(Verdicts::new(self.node.thresholds(), now));
        }
    }

    pub(super) fn sessions(&self) -> Ref<'_, Sessions> {
        self.sessions.borrow()
    }

    /// Notes what a command says of its sender when it arrives: it may have to wait until others are committed.
    pub(super) fn hear(&self, command: &Command) {
        let is_registered = |id: &BrokerId, epoch: &i64| self.node.broker_epoch(*id) == Some(*epoch);
        match command {
            Command::Heartbeat { id, epoch, serves: true, .. }
                if is_registered(id, epoch) && !self.sessions().is_shutting_down((*id, *epoch)) =>
            {
                self.sessions.borrow_mut().heartbeat(*id, self.node.now());
            }
            Command::LoseRecords { broker, epoch, partitions, log_ends } if is_registered(broker, epoch) => {
                self.sessions.borrow_mut().lacks((*broker, *epoch), partitions, log_ends, self.node.now());
            }
            _ => {}
        }
    }

    /// Notes another sign of life than a heartbeat. It begins no session.
    pub(super) fn prolong_session(&self, id: BrokerId) {
        let (mut sessions, now) = (self.sessions.borrow_mut(), self.node.now());
        if sessions.is_alive(id, now) {
            sessions.heard(id, now);
        }
    }

    /// Notes what a command says of the broker that has sent it.
    pub(super) fn note_session(&self, command: &Command, outcome: &Outcome) {
        if !matches!(outcome, Outcome::Broker(Ok(()))) {
            return;
        }
        match command {
            Command::RegisterBroker { id, .. } => {
                self.sessions.borrow_mut().heard(*id, self.node.now());
                self.verdicts.borrow_mut().restarted(*id);
            }
            Command::Heartbeat { id, serves: true, disk, .. } => {
                let mut sessions = self.sessions.borrow_mut();
                sessions.heard(*id, self.node.now());
                sessions.heard_of_disk(*id, *disk);
            }
            Command::Heartbeat { id, epoch, serves: false, .. } => self.sessions.borrow_mut().shuts_down((*id, *epoch)),
            _ => {}
        }
    }

    /// Returns true if the process that has registered a broker last has certainly not ended. It may be this one.
    pub(super) fn is_running(&self, id: BrokerId) -> bool {
        let is_this = || {
            id == self.node.node_id() && self.node.epoch().is_some() && self.node.epoch() == self.node.broker_epoch(id)
        };
        self.sessions.borrow().is_running(id) || is_this()
    }

    /// Returns true if a broker may have ended before this controller has started, although the metadata say that it
    /// serves. That of this process has not, once it has registered.
    pub(super) fn may_have_ended(&self, id: BrokerId) -> bool {
        self.sessions.borrow().may_have_ended(id) && !self.is_running(id)
    }

    /// Returns the number of such brokers. Each is seen soon, or fenced after its session.
    fn brokers_in_doubt(&self) -> usize {
        let image = self.node.image();
        image.brokers.keys().filter(|id| image.is_active(**id) && self.may_have_ended(**id)).count()
    }

    /// Returns what this node knows, as the active controller, of the disk of a broker. After a stall, free space is no
    /// reason to give it partitions to lead.
    pub(super) fn disk_of(&self, id: BrokerId) -> DiskState {
        match self.sessions.borrow().disk_of(id) {
            DiskState::HasRoom if self.standing_of(id) != Standing::Healthy => DiskState::InDoubt,
            reported => reported,
        }
    }

    /// Looks after brokers and voters while this node leads: silent brokers are fenced, and nodes that ask for a vote
    /// get it.
    pub(super) async fn keep_cluster(&self) {
        let replica = Rc::clone(self.node.replica());
        // The term, how often this node's settings had changed, and the number of brokers that might have ended, when
        // leaders were elected last.
        let mut elected_with = (0, 0, 0);
        loop {
            replica.until(RaftNode::may_decide).await;
            self.begin_term();
            self.quorum.note_progress();
            let current = (replica.raft(RaftNode::term), self.node.config.changes(), self.brokers_in_doubt());
            if elected_with != current && self.commands.commit(Command::ElectMissingLeaders, None).await.is_ok() {
                elected_with = current;
            }
            let brokers = self.sessions.borrow().expired(&replica.image(), self.node.now());
            if !brokers.is_empty() {
                tracing::warn!(?brokers, "fencing brokers: no heartbeat within broker.session.timeout.ms");
                drop(self.commands.commit(Command::FenceBrokers { brokers }, None).await);
            }
            if replica.writer.has_room()
                && let Some(command) = more_internal_replicas(&replica.image(), &self.node.config)
            {
                drop(self.commands.commit(command, None).await);
            }
            self.quorum.admit_voters().await;
            let begun = self.node.now();
            self.node.runtime.sleep(ROUND).await;
            if self.node.now().saturating_sub(begun) > SUSPENDED {
                // Heartbeats may have arrived meanwhile, and nobody has read them.
                self.sessions.borrow_mut().begin(&replica.image(), self.node.now());
            }
        }
    }
}
