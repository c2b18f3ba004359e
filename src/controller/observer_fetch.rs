//! Metadata for nodes that are no voters: they ask the leader for what they lack. So the leader does not have to know
//! them, and any number can follow. Voters that the leader cannot reach do the same: behind a firewall, for example, or
//! without a listener, because somebody has only taken the role of a controller from them, and not the vote.

use super::contacts::Contacts;
use super::error::with_advice;
use super::lag::Lag;
use super::node::{FETCH_WAIT, Node};
use coreline_cluster::controller::features::SupportedLevels;
use coreline_cluster::controller::node_messages::{NodeRequest, NodeResponse, Observer};
use coreline_cluster::controller::raft_node::{Input, RaftNode};
use coreline_cluster::controller::raft_wire::decode_message;
use coreline_cluster::controller::voters::Voter;
use coreline_config::Endpoint;
use coreline_formats::error_code::ErrorCode;
use coreline_node::exit_codes::ExitReason;
use coreline_node::peers::PeerError;
use coreline_pacing::backoff::Backoff;
use futures_util::stream::{self, StreamExt};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// How long an answer may take at first. A node that has lost its power does not say so. After an answer that came too
/// late, perhaps with a large snapshot, the next one may take twice as long.
const PATIENCE: Duration = Duration::from_millis(1500);
const PATIENCE_MAX: Duration = Duration::from_secs(120);
/// The pause after the leader was not found, or has given nothing that this node can use.
const RETRY: Duration = Duration::from_millis(100);
/// After this time without a leader, a voter asks others, too: it may have been removed while it was away.
const LEADERLESS: Duration = Duration::from_secs(3);
/// The number of controllers that are asked at the same time who leads.
const ASKED_AT_ONCE: usize = 10;
/// How long to look for the leader before the log says that there is none, and how often it says so.
const FOUND_WITHIN: Duration = Duration::from_secs(5);
const REMINDER: Duration = Duration::from_secs(60);
const FORMATTED_LATER: &str = "this data directory is new, but the cluster already has a voter with this node ID: the \
     node becomes a voter once it has caught up with the metadata, and fetches its partitions from the other replicas";

/// What came of a request for metadata.
enum Fetched {
    /// The node leads. It had something new, or nothing happened.
    Followed,
    /// The node does not lead, or has not sent what this one needs.
    Useless,
    /// The node cannot be reached at this address.
    Unreached,
    /// There was no answer in time, or the connection was lost.
    Silence,
}

/// Fetches metadata from the leader.
pub(super) struct MetadataFetcher {
    node: Rc<Node>,
    contacts: Rc<Contacts>,
    lag: Rc<Lag>,
}

impl MetadataFetcher {
    pub(super) fn new(node: &Rc<Node>, contacts: &Rc<Contacts>, lag: &Rc<Lag>) -> Rc<Self> {
        Rc::new(Self { node: Rc::clone(node), contacts: Rc::clone(contacts), lag: Rc::clone(lag) })
    }

    /// Follows the leader while that one sends nothing to this node.
    pub(super) async fn observe(&self) {
        let (mut patience, mut remind_at) = (Backoff::new(PATIENCE, PATIENCE_MAX), self.node.now() + FOUND_WITHIN);
        let mut within = patience.next_pause();
        loop {
            self.until_unled().await;
            if let Some((leader, address)) = self.seek_leader().await {
                while self.is_unled() {
                    if self.replaces_lost_disk() {
                        self.contacts.warn_first(FORMATTED_LATER.to_owned());
                    }
                    match self.fetch(&address, within).await {
                        Fetched::Followed => {
                            self.node.step(Input::LeaderFound(leader));
                            patience.reset();
                            within = patience.next_pause();
                        }
                        Fetched::Useless => break,
                        Fetched::Unreached => {
                            self.contacts.look_for(leader).await;
                            break;
                        }
                        Fetched::Silence => {
                            within = patience.next_pause();
                            break;
                        }
                    }
                }
                remind_at = self.node.now() + FOUND_WITHIN;
            } else if self.is_unled() && self.node.now() >= remind_at {
                remind_at = self.node.now() + REMINDER;
                self.warn_of_no_leader();
            }
            self.node.runtime.sleep(RETRY).await;
        }
    }

    /// Logs where the leader was looked for: an address in the settings may be wrong.
    fn warn_of_no_leader(&self) {
        let asked: Vec<String> = self.contacts.controllers().iter().map(ToString::to_string).collect();
        tracing::warn!(
            "no active controller was found at these addresses: {}; waiting until a majority of the controllers is \
             reachable there with the same security protocol (listener.security.protocol.map). A new cluster requires \
             all of its initial controllers",
            asked.join(", ")
        );
    }

    /// Waits until this node is no voter, or has had no leader for a while.
    async fn until_unled(&self) {
        let replica = self.node.replica();
        while replica.raft(RaftNode::is_voter) {
            replica.until(|node| !node.is_voter() || node.leader().is_none()).await;
            let is_led = replica.until(|node| !node.is_voter() || node.leader().is_some());
            if self.node.within(LEADERLESS, is_led).await.is_none() {
                return;
            }
        }
    }

    /// Asks all known controllers who leads. Returns the leader's number in Raft, and its address.
    async fn seek_leader(&self) -> Option<(u64, Endpoint)> {
        let ask = async |address: Endpoint| (self.contacts.find(&address).await, address);
        let mut answers = pin!(stream::iter(self.contacts.controllers()).map(ask).buffer_unordered(ASKED_AT_ONCE));
        while let Some((view, address)) = answers.next().await {
            let Some(view) = view else { continue };
            let Some(leader) = view.leader.filter(|leader| *leader != self.node.id) else { continue };
            if view.me.as_ref().is_some_and(|me| me.id == leader) {
                return Some((leader, address));
            }
            if view.leading().is_some() {
                return self.contacts.address_of(leader).map(|address| (leader, address));
            }
        }
        None
    }

    /// Returns true if no leader sends anything to this node: it is no voter, has no leader, or that cannot reach it.
    fn is_unled(&self) -> bool {
        self.node.replica().raft(|node| !node.is_voter() || !node.is_led())
    }

    /// Sends one request for metadata to the leader at an address. Returns true if another one may follow at once.
    pub(super) async fn follow_once(&self, address: &Endpoint) -> bool {
        matches!(self.fetch(address, PATIENCE).await, Fetched::Followed)
    }

    /// Fetches what this node lacks from the leader at an address.
    async fn fetch(&self, address: &Endpoint, patience: Duration) -> Fetched {
        let replica = self.node.replica();
        replica.writer.catches_up().await;
        let before = replica.raft(RaftNode::committed);
        let request = NodeRequest::Fetch {
            cluster_id: self.node.directory.cluster_id(),
            observer: self.as_observer(),
            next: before + 1,
            stored: replica.raft(RaftNode::applied),
            wait_ms: FETCH_WAIT.as_millis() as u64,
        };
        let attached = match self.contacts.ask(address, &request, &[], patience).await {
            Ok((NodeResponse::Fetched, attached)) => attached,
            Ok((NodeResponse::NotLeader(view), _)) => {
                self.contacts.learn(&view);
                return Fetched::Useless;
            }
            Ok((NodeResponse::Refused(error), _)) if error.code == ErrorCode::UnsupportedVersion => {
                let problem = format!("the cluster rejected this node: {}", error.message);
                (self.node.fatal)(ExitReason::Damaged, &with_advice(&problem));
                return Fetched::Useless;
            }
            Ok((NodeResponse::Refused(error), _)) => {
                self.contacts.warn_once(address, &error.message);
                return Fetched::Useless;
            }
            Ok(_) => return Fetched::Useless,
            Err(PeerError::Unreachable(_) | PeerError::NoConnection(_) | PeerError::Distrust(_)) => {
                return Fetched::Unreached;
            }
            Err(PeerError::Lost(_)) => return Fetched::Silence,
        };
        let (is_idle, mut committed) = (attached.is_empty(), before);
        for message in attached {
            match decode_message(message) {
                Ok(message) => {
                    committed = committed.max(message.commit);
                    self.node.step(Input::Follow(message));
                }
                Err(_) => {
                    let problem = format!("{address} sent metadata in a format that this version does not support");
                    self.contacts.warn_first(with_advice(&problem));
                    return Fetched::Useless;
                }
            }
        }
        self.lag.told_committed(committed);
        // A leader that sends only what this node cannot use would send it again at once, for ever: pause.
        let has_moved = replica.raft(RaftNode::committed) > before;
        if is_idle || has_moved { Fetched::Followed } else { Fetched::Useless }
    }

    fn as_observer(&self) -> Observer {
        let quorum = &self.node.config.quorum;
        let is_named = quorum.voters.iter().any(|named| named.node == self.node.config.node_id);
        Observer {
            id: self.node.id,
            node: self.node.node_id(),
            directory: self.node.directory.id(),
            controller: self.node.address().filter(|_| quorum.is_controller),
            joins: quorum.is_controller && (is_named || quorum.joins || self.replaces_lost_disk()),
            levels: SupportedLevels::default(),
        }
    }

    /// Returns true if a voter has the id of this directory, but another number in Raft: `--initial-controllers` has given
    /// the id to an earlier disk of this node. The flag also says that the node is meant to vote.
    fn replaces_lost_disk(&self) -> bool {
        let is_same = |voter: &Voter| (voter.node, voter.directory) == (self.node.node_id(), self.node.directory.id());
        self.node.image().voters.values().any(|voter| is_same(voter) && voter.id != self.node.id)
    }
}
