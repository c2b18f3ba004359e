//! The metadata quorum: how far its members are.
//!
//! A change of the voters is answered when a majority of the new voters has stored that it is committed, because a
//! restarted node counts votes according to what is on its disk.

mod leadership_hand_over;
mod new_voters;
mod observers;
mod ticks_and_disk_health;

use super::command_queue::CommandQueue;
use super::contacts::Contacts;
use super::lag::Lag;
use super::node::Node;
use bytes::Bytes;
use coreline_cluster::controller::node_messages::{Follower, QuorumState};
use coreline_cluster::controller::quorum_followers::Followers;
use coreline_cluster::controller::raft_node::{Input, RaftNode, VoterProgress};
use coreline_cluster::controller::raft_wire::decode_message;
use coreline_cluster::controller::voters::Voter;
use coreline_formats::ids::BrokerId;
use coreline_io::Blocking;
use std::cell::{Ref, RefCell};
use std::rc::Rc;
use std::time::Duration;

/// What this node knows of the voters and observers while it leads them.
pub(super) struct Quorum {
    node: Rc<Node>,
    contacts: Rc<Contacts>,
    commands: Rc<CommandQueue>,
    lag: Rc<Lag>,
    /// They encode the first snapshot for an observer.
    helpers: Blocking,
    followers: RefCell<Followers>,
}

impl Quorum {
    pub(super) fn new(
        node: &Rc<Node>,
        contacts: &Rc<Contacts>,
        commands: &Rc<CommandQueue>,
        lag: &Rc<Lag>,
        helpers: Blocking,
    ) -> Rc<Self> {
        Rc::new(Self {
            node: Rc::clone(node),
            contacts: Rc::clone(contacts),
            commands: Rc::clone(commands),
            lag: Rc::clone(lag),
            helpers,
            followers: RefCell::default(),
        })
    }

    /// Gives all voters time to speak up, because this node has become the active controller.
    pub(super) fn begin_term(&self, now: Duration) {
        self.followers.borrow_mut().begin(now);
    }

    pub(super) fn followers(&self) -> Ref<'_, Followers> {
        self.followers.borrow()
    }

    /// Gives messages to Raft. It can do without one that only newer versions know: what matters is sent again.
    pub(super) fn take_messages(&self, messages: Vec<Bytes>) {
        let replica = self.node.replica();
        for message in messages {
            let Ok(message) = decode_message(message) else {
                self.contacts
                    .warn_first("another controller sent messages that this version does not support".to_owned());
                continue;
            };
            // Drop messages for a directory that this node no longer has. Drop also what would have to wait for a full
            // disk: it is sent again once there is room.
            let comes_too_early = replica.writer.is_behind() && (message.has_snapshot() || !message.entries.is_empty());
            if message.to != self.node.id || comes_too_early {
                continue;
            }
            if replica.raft(|node| node.leads() && node.voters().contains(&message.from)) {
                self.followers.borrow_mut().heard(message.from, self.node.moment());
            }
            replica.step(Input::Receive(message));
        }
    }

    /// Notes which voters have everything, and forgets nodes that do not ask any more.
    pub(super) fn note_progress(&self) {
        let committed = self.node.replica().raft(RaftNode::committed);
        let mut followers = self.followers.borrow_mut();
        let voters = self.node.replica().raft(RaftNode::progress).into_iter();
        voters.filter(|voter| voter.durable >= committed).for_each(|voter| followers.has_everything(voter.id));
        followers.forget_silent(self.node.now());
    }

    /// Returns the state of the quorum. Only its leader knows how far the others are.
    pub(super) fn quorum_state(&self) -> QuorumState {
        let (replica, image) = (self.node.replica(), self.node.image());
        let (committed, now) = (replica.raft(RaftNode::committed), self.node.runtime.wall_ms());
        let followers = self.followers.borrow();
        let voter = |progress: VoterProgress| {
            let known = image.voters.get(&progress.id);
            let is_here = progress.id == self.node.id;
            let (node, directory) = match known {
                Some(voter) => (voter.node, voter.directory),
                None if is_here => (self.node.node_id(), self.node.directory.id()),
                None => (BrokerId(-1), uuid::Uuid::nil()),
            };
            let (heard_ms, caught_up_ms) = if is_here { (now, now) } else { followers.times_of(progress.id) };
            let caught_up_ms = if progress.durable >= committed { heard_ms } else { caught_up_ms };
            Follower { node, directory, last: progress.durable, heard_ms, caught_up_ms }
        };
        let mut voters: Vec<Follower> = replica.raft(RaftNode::progress).into_iter().map(voter).collect();
        if voters.is_empty() {
            // This leader has just removed itself, and does not know how far the others are.
            let left = |voter: &Voter| Follower {
                node: voter.node,
                directory: voter.directory,
                last: 0,
                heard_ms: -1,
                caught_up_ms: -1,
            };
            voters = image.voters.values().map(left).collect();
        }
        QuorumState {
            leader: self.node.node_id(),
            term: replica.raft(RaftNode::term),
            committed,
            voters,
            observers: replica.raft(|node| followers.observers(node.voters())),
            controllers: self.node.view().voters,
        }
    }
}
