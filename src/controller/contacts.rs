//! Finds the other controllers, and sends requests to them.

mod deliver;
mod leader_watch;
mod superseded_quorum_check;

use super::helper_threads::ControllerHelpers;
use super::node::Node;
use super::node_connections::Lines;
use bytes::Bytes;
use coreline_cluster::controller::node_messages::{self, NodeRequest, NodeResponse, QuorumView};
use coreline_cluster::controller::voters::Voter;
use coreline_config::Endpoint;
use coreline_formats::protocol::node_call::{NodeCallRequest, NodeCallResponse};
use coreline_node::peers::PeerError;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

/// How long a node may take to say who leads.
pub(super) const FIND_WITHIN: Duration = Duration::from_secs(1);
/// How long a voter may take to answer at another address than the one in the settings. Somebody waits for it.
const ELSEWHERE_WITHIN: Duration = Duration::from_millis(250);
/// Addresses that are remembered. More than that are not those of voters.
const LEARNED_MAX: usize = 100;

/// Where the leader of the quorum is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Leader {
    /// This node leads.
    Here,
    /// Another node leads.
    At(Endpoint),
    /// Nobody leads, or this node does not know who.
    Unknown,
}

/// What this node knows of where the other controllers are, and its connections to them.
pub(super) struct Contacts {
    node: Rc<Node>,
    lines: Lines,
    /// Addresses of voters that they or others have told, see [`Self::learn`].
    learned: RefCell<BTreeMap<u64, Voter>>,
    /// Voters that answer where they say, and not at the address in the settings, see [`Self::look_for`].
    moved: RefCell<BTreeSet<u64>>,
    /// What is logged only once: the addresses of controllers that have refused this node, and other warnings.
    refusals: RefCell<BTreeSet<String>>,
}

impl Contacts {
    pub(super) fn new(node: &Rc<Node>, helpers: ControllerHelpers) -> Rc<Self> {
        Rc::new(Self {
            node: Rc::clone(node),
            lines: Lines::new(&node.runtime, helpers, &node.config),
            learned: RefCell::default(),
            moved: RefCell::default(),
            refusals: RefCell::default(),
        })
    }

    /// Sends a message to the controller listener at an address.
    pub(super) async fn ask(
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

    /// Resolves the name of another node.
    pub(super) async fn resolve(&self, address: &Endpoint) -> Option<Vec<SocketAddr>> {
        self.lines.questions.resolve(address).await.ok()
    }

    /// Returns where the leader is, as far as this node knows.
    pub(super) fn leader(&self) -> Leader {
        let Some(replica) = self.node.started_replica() else { return Leader::Unknown };
        match replica.raft(|node| node.leader()) {
            Some(id) if id == self.node.id => Leader::Here,
            Some(id) => self.address_of(id).map_or(Leader::Unknown, Leader::At),
            None => Leader::Unknown,
        }
    }

    /// Returns the address of a voter. Where the settings name its node, they count: addresses may have changed while
    /// most nodes were down. But a voter that was [found](Self::look_for) where it says is there.
    pub(super) fn address_of(&self, id: u64) -> Option<Endpoint> {
        let (named, told) = (|| self.named_address(id), || self.told_address(id));
        let has_moved = self.moved.borrow().contains(&id);
        if has_moved { told().or_else(named) } else { named().or_else(told) }
    }

    /// Returns the address that the settings have for a voter.
    fn named_address(&self, id: u64) -> Option<Endpoint> {
        // A new node has no metadata yet, and must still respond to the election that brings them.
        let stored = self.node.image().voters.get(&id).map(|voter| voter.node);
        let node = stored.or_else(|| self.learned.borrow().get(&id).map(|voter| voter.node))?;
        let named = self.node.config.quorum.voters.iter().find(|named| named.node == node.0)?;
        Some(named.address.clone())
    }

    /// Returns the address that a voter has told last.
    fn told_address(&self, id: u64) -> Option<Endpoint> {
        let learned = self.learned.borrow().get(&id).map(advertised);
        learned.or_else(|| self.node.image().voters.get(&id).map(advertised))
    }

    /// Looks for a voter that could not be reached. While addresses change, and nodes restart one after the other, the
    /// settings of some name an address that the voter has left. Then the one that it has told counts, if it answers
    /// there. Returns true if it does.
    pub(super) async fn look_for(&self, id: u64) -> bool {
        let (Some(named), Some(told)) = (self.named_address(id), self.told_address(id)) else { return false };
        let answers = named != told && {
            // Boxed: it would be a part of the future of each command.
            let asked = Box::pin(self.find(&told));
            let view = self.node.within(ELSEWHERE_WITHIN, asked).await.flatten();
            view.and_then(|view| view.me).is_some_and(|me| me.id == id)
        };
        self.moved.borrow_mut().remove(&id);
        if answers {
            self.moved.borrow_mut().insert(id);
        }
        answers
    }

    /// Returns the addresses at which a controller may be found, without this node's own.
    pub(super) fn controllers(&self) -> Vec<Endpoint> {
        let quorum = &self.node.config.quorum;
        let image = self.node.image();
        let named =
            quorum.voters.iter().filter(|named| named.node != self.node.config.node_id).map(|named| &named.address);
        let stored = image.voters.values().filter(|voter| voter.id != self.node.id).map(advertised);
        let mut all: Vec<Endpoint> = named.chain(&quorum.servers).cloned().chain(stored).collect();
        all.extend(self.learned.borrow().values().map(advertised));
        if let Some(own) = self.node.address() {
            all.retain(|address| (&address.host, address.port) != (&own.host, own.port));
        }
        let mut seen = Vec::new();
        all.retain(|address| {
            let is_new = !seen.contains(address);
            seen.push(address.clone());
            is_new
        });
        all
    }

    /// Remembers the addresses that another node has sent. While that node knows no leader, its addresses of other
    /// voters may be old: they count only for voters of which this node knows no address.
    pub(super) fn learn(&self, view: &QuorumView) {
        let counts = |voter: &&Voter| view.leader.is_some() || self.address_of(voter.id).is_none();
        view.voters.iter().filter(counts).chain(&view.me).for_each(|voter| self.learn_address(voter));
    }

    /// Remembers the address of a voter, in the place of an earlier one.
    pub(super) fn learn_address(&self, voter: &Voter) {
        let mut learned = self.learned.borrow_mut();
        if voter.id != self.node.id && (learned.len() < LEARNED_MAX || learned.contains_key(&voter.id)) {
            learned.insert(voter.id, voter.clone());
        }
    }

    /// Asks a node who the voters are. Returns `None` if it does not answer, or belongs to another cluster.
    pub(super) async fn find(&self, address: &Endpoint) -> Option<QuorumView> {
        let request = NodeRequest::Find { cluster_id: self.node.directory.cluster_id() };
        match self.ask(address, &request, &[], FIND_WITHIN).await {
            Ok((NodeResponse::Found(view), _)) => {
                self.learn(&view);
                Some(view)
            }
            Ok((NodeResponse::Refused(error), _)) => {
                self.warn_once(address, &error.message);
                None
            }
            Ok(_) | Err(_) => None,
        }
    }

    /// Logs that a controller refuses this node. The node goes on asking, several times a second.
    pub(super) fn warn_once(&self, address: &Endpoint, why: &str) {
        if self.refusals.borrow_mut().insert(address.to_string()) {
            tracing::warn!(%address, "another controller rejected this node: {why}");
        }
    }

    /// Logs a warning, unless it was logged before.
    pub(super) fn warn_first(&self, message: String) {
        if !self.refusals.borrow().contains(&message) {
            tracing::warn!("{message}");
            self.refusals.borrow_mut().insert(message);
        }
    }
}

/// Returns the address that a voter advertises.
fn advertised(voter: &Voter) -> Endpoint {
    Endpoint { host: voter.host.clone(), port: voter.port }
}
