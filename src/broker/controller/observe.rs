//! Metadata for nodes that are no voters: they ask the leader for what they lack. So the leader does not have to know
//! them, and any number can follow. Voters that the leader cannot reach do the same: behind a firewall, for example, or
//! without a listener, because somebody has only taken the role of a controller from them, and not the vote.

use super::{Controller, with_advice};
use crate::fatal::ExitReason;
use crate::peers::PeerError;
use coreline_cluster::controller::CommandError;
use coreline_cluster::controller::features::SupportedLevels;
use coreline_cluster::controller::node_messages::{NodeRequest, NodeResponse, Observer};
use coreline_cluster::controller::quorum_followers::Progress;
use coreline_cluster::controller::quorum_recovery::advice_for_two_histories;
use coreline_cluster::controller::raft_node::{Input, RaftNode};
use coreline_cluster::controller::raft_wire::decode_message;
use coreline_cluster::controller::voters::Voter;
use coreline_config::Endpoint;
use coreline_formats::error_code::ErrorCode;
use coreline_io::Runtime;
use futures_util::future::select;
use futures_util::stream::{self, StreamExt};
use raft::eraftpb::Message;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// How long the leader may wait for something new.
const WAIT: Duration = Duration::from_millis(500);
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

impl<R: Runtime> Controller<R> {
    /// Returns true if no leader sends anything to this node: it is no voter, has no leader, or that cannot reach it.
    fn is_unled(&self) -> bool {
        self.replica().raft(|node| !node.is_voter() || !node.is_led())
    }

    /// Sends one request for metadata to the leader at an address. Returns true if another one may follow at once.
    pub(super) async fn follow_once(&self, address: &Endpoint) -> bool {
        matches!(self.fetch(address, PATIENCE).await, Fetched::Followed)
    }

    /// Fetches what this node lacks from the leader at an address.
    async fn fetch(&self, address: &Endpoint, patience: Duration) -> Fetched {
        let replica = self.replica();
        replica.writer.catches_up().await;
        let before = replica.raft(RaftNode::committed);
        let request = NodeRequest::Fetch {
            cluster_id: self.cluster_id(),
            observer: self.as_observer(),
            next: before + 1,
            stored: replica.raft(RaftNode::applied),
            wait_ms: WAIT.as_millis() as u64,
        };
        let attached = match self.ask(address, &request, &[], patience).await {
            Ok((NodeResponse::Fetched, attached)) => attached,
            Ok((NodeResponse::NotLeader(view), _)) => {
                self.learn(&view);
                return Fetched::Useless;
            }
            Ok((NodeResponse::Refused(error), _)) if error.code == ErrorCode::UnsupportedVersion => {
                let problem = format!("the cluster rejected this node: {}", error.message);
                (self.fatal)(ExitReason::Damaged, &with_advice(&problem));
                return Fetched::Useless;
            }
            Ok((NodeResponse::Refused(error), _)) => {
                self.warn_once(address, &error.message);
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
                    self.step(Input::Follow(message));
                }
                Err(_) => {
                    let problem = format!("{address} sent metadata in a format that this version does not support");
                    self.warn_first(with_advice(&problem));
                    return Fetched::Useless;
                }
            }
        }
        self.told_committed(committed);
        // A leader that sends only what this node cannot use would send it again at once, for ever: pause.
        let has_moved = replica.raft(RaftNode::committed) > before;
        if is_idle || has_moved { Fetched::Followed } else { Fetched::Useless }
    }

    fn as_observer(&self) -> Observer {
        let quorum = &self.config.quorum;
        let is_named = quorum.voters.iter().any(|named| named.node == self.config.node_id);
        Observer {
            id: self.id,
            node: self.node_id(),
            directory: self.directory.get(),
            controller: self.address.borrow().clone().filter(|_| quorum.is_controller),
            joins: quorum.is_controller && (is_named || quorum.joins || self.replaces_lost_disk()),
            levels: SupportedLevels::default(),
        }
    }

    /// Returns true if a voter has the id of this directory, but another number in Raft: `--initial-controllers` has given
    /// the id to an earlier disk of this node. The flag also says that the node is meant to vote.
    fn replaces_lost_disk(&self) -> bool {
        let is_same = |voter: &Voter| (voter.node, voter.directory) == (self.node_id(), self.directory.get());
        self.image().voters.values().any(|voter| is_same(voter) && voter.id != self.id)
    }

    /// Returns why an observer that lacks the entry `next` cannot follow: it does not support the levels of this
    /// cluster, or has entries that this cluster has never committed. Without an answer it would wait for ever, and its
    /// registration with it.
    pub(super) async fn refuse_observer(&self, observer: &Observer, next: u64) -> Option<CommandError> {
        let replica = self.replica();
        let committed = replica.raft(RaftNode::committed);
        let supports = observer.levels.check_all(&self.image().features);
        // A leader that was replaced does not know the newest entries.
        let may_follow = supports.is_ok() && next <= committed + 1;
        if may_follow || !replica.raft(RaftNode::may_decide) || !replica.still_leads().await {
            return None;
        }
        if let Err(unsupported) = supports {
            let message = format!("node {} {unsupported}", observer.node);
            return Some(CommandError::new(ErrorCode::UnsupportedVersion, message));
        }
        let message = format!(
            "this node has metadata up to entry {}, but the cluster only up to {committed}: the controllers have \
             bootstrapped a new cluster, or have lost changes. {}",
            next - 1,
            advice_for_two_histories("DIR")
        );
        Some(CommandError::new(ErrorCode::InconsistentClusterId, message))
    }

    /// Answers a [`NodeRequest::Fetch`] of an observer that lacks the entry `next`, and has `stored` on its disk: with
    /// the next message for it, or with nothing if there is nothing new within `wait`. Returns `None` if this node does
    /// not lead.
    pub(super) async fn serve_observer(
        &self,
        observer: Observer,
        (next, stored): (u64, u64),
        wait: Duration,
    ) -> Option<Option<Message>> {
        let replica = self.replica();
        let until = self.now() + wait.min(WAIT);
        if let Some(address) = &observer.controller {
            self.learn_address(&observer.as_voter(address));
        }
        let committed = replica.raft(RaftNode::committed);
        self.followers.borrow_mut().asked(&observer, Progress { stored, committed }, self.moment());
        loop {
            if !replica.raft(RaftNode::leads) {
                return None;
            }
            // Without a snapshot nobody could tell a new node who the first voters were.
            replica.ensure_snapshot(&self.helpers).await;
            if let Some(message) = replica.raft(|node| node.message_for_observer(observer.id, next)) {
                return Some(Some(message));
            }
            let left = until.saturating_sub(self.now());
            if left.is_zero() {
                return Some(None);
            }
            select(pin!(replica.changed()), pin!(self.runtime.sleep(left))).await;
        }
    }
}

/// Follows the leader while that one sends nothing to this node.
pub(super) async fn observe<R: Runtime>(controller: Rc<Controller<R>>) {
    let (mut patience, mut remind_at) = (PATIENCE, controller.now() + FOUND_WITHIN);
    loop {
        until_unled(&controller).await;
        if let Some((leader, address)) = seek_leader(&controller).await {
            while controller.is_unled() {
                if controller.replaces_lost_disk() {
                    controller.warn_first(FORMATTED_LATER.to_owned());
                }
                match controller.fetch(&address, patience).await {
                    Fetched::Followed => {
                        controller.step(Input::LeaderFound(leader));
                        patience = PATIENCE;
                    }
                    Fetched::Useless => break,
                    Fetched::Unreached => {
                        controller.look_for(leader).await;
                        break;
                    }
                    Fetched::Silence => {
                        patience = (patience * 2).min(PATIENCE_MAX);
                        break;
                    }
                }
            }
            remind_at = controller.now() + FOUND_WITHIN;
        } else if controller.is_unled() && controller.now() >= remind_at {
            remind_at = controller.now() + REMINDER;
            warn_of_no_leader(&controller);
        }
        controller.runtime.sleep(RETRY).await;
    }
}

/// Logs where the leader was looked for: an address in the settings may be wrong.
fn warn_of_no_leader<R: Runtime>(controller: &Controller<R>) {
    let asked: Vec<String> = controller.controllers().iter().map(ToString::to_string).collect();
    tracing::warn!(
        "no active controller was found at these addresses: {}; waiting until a majority of the controllers is \
         reachable there with the same security protocol (listener.security.protocol.map). A new cluster requires \
         all of its initial controllers",
        asked.join(", ")
    );
}

/// Waits until this node is no voter, or has had no leader for a while.
async fn until_unled<R: Runtime>(controller: &Controller<R>) {
    let replica = controller.replica();
    while replica.raft(RaftNode::is_voter) {
        replica.until(|node| !node.is_voter() || node.leader().is_none()).await;
        let is_led = replica.until(|node| !node.is_voter() || node.leader().is_some());
        if controller.within(LEADERLESS, is_led).await.is_none() {
            return;
        }
    }
}

/// Asks all known controllers who leads. Returns the leader's number in Raft, and its address.
async fn seek_leader<R: Runtime>(controller: &Controller<R>) -> Option<(u64, Endpoint)> {
    let ask = async |address: Endpoint| (controller.find(&address).await, address);
    let mut answers = pin!(stream::iter(controller.controllers()).map(ask).buffer_unordered(ASKED_AT_ONCE));
    while let Some((view, address)) = answers.next().await {
        let Some(view) = view else { continue };
        let Some(leader) = view.leader.filter(|leader| *leader != controller.id) else { continue };
        if view.me.as_ref().is_some_and(|me| me.id == leader) {
            return Some((leader, address));
        }
        if view.leading().is_some() {
            return controller.address_of(leader).map(|address| (leader, address));
        }
    }
    None
}
