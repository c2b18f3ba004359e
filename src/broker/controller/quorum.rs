//! The state of the metadata quorum, and changes of its voters.

use super::Controller;
use super::command_queue::NotDone;
use super::new_voters::NAMES_NO_OTHER;
use super::submit::{Leader, no_leader};
use crate::peers::PeerError;
use coreline_cluster::controller::automatic_voters::{KnownVoter, plan};
use coreline_cluster::controller::node_messages::{
    Follower, NodeRequest, NodeResponse, QuorumAnswer, QuorumCall, QuorumState,
};
use coreline_cluster::controller::raft_node::{Input, RaftNode, VoterProgress};
use coreline_cluster::controller::voters::Voter;
use coreline_config::Endpoint;
use coreline_formats::error_code::CommandError;
use coreline_formats::ids::BrokerId;
use coreline_io::Runtime;
use std::time::Duration;

/// How long a call may wait for a leader, and for its answer.
const WITHIN: Duration = Duration::from_secs(30);
/// The pause before the next attempt to find the leader.
const RETRY: Duration = Duration::from_millis(100);
/// How long a leader that stops waits for its successor.
const SUCCESSOR_WITHIN: Duration = Duration::from_millis(300);

impl<R: Runtime> Controller<R> {
    /// Has the leader answer a question or change the voters.
    pub(super) async fn call_quorum(&self, call: QuorumCall) -> QuorumAnswer {
        let until = self.now() + WITHIN;
        loop {
            let answer = match self.leader() {
                Leader::Here => self.call_here(&call).await,
                Leader::At(address) => self.call_leader(&address, &call).await,
                Leader::Unknown => Err(NotDone::NotLeader),
            };
            match answer {
                Ok(state) => return Ok(state),
                Err(NotDone::Refused(error)) => return Err(error),
                Err(NotDone::Stopping) => return Err(CommandError::stopping()),
                Err(NotDone::NotLeader) if self.now() >= until => return Err(no_leader(WITHIN)),
                Err(NotDone::NotLeader) => self.runtime.sleep(RETRY).await,
            }
        }
    }

    async fn call_here(&self, call: &QuorumCall) -> Result<QuorumState, NotDone> {
        if let QuorumCall::ChangeVoters { add, remove } = call {
            self.change_voters(add.clone(), remove.clone()).await?;
        }
        Ok(self.quorum_state())
    }

    async fn call_leader(&self, address: &Endpoint, call: &QuorumCall) -> Result<QuorumState, NotDone> {
        let cluster_id = self.cluster_id();
        let request = match call.clone() {
            QuorumCall::Describe => NodeRequest::Describe { cluster_id },
            QuorumCall::ChangeVoters { add, remove } => NodeRequest::ChangeVoters { cluster_id, add, remove },
        };
        match self.ask(address, &request, &[], WITHIN).await {
            Ok((NodeResponse::Described(state), _)) => Ok(state),
            Ok((NodeResponse::Refused(error), _)) => Err(NotDone::Refused(error)),
            Ok((NodeResponse::NotLeader(view), _)) => {
                self.learn(&view);
                Err(NotDone::NotLeader)
            }
            Err(PeerError::Lost(why)) if *call != QuorumCall::Describe => {
                Err(NotDone::in_doubt(&format!("The active controller at {address} did not respond ({why})")))
            }
            Ok(_) | Err(_) => Err(NotDone::NotLeader),
        }
    }

    /// Returns the state of the quorum. Only its leader knows how far the others are.
    pub(super) fn quorum_state(&self) -> QuorumState {
        let (replica, image) = (self.replica(), self.image());
        let (committed, now) = (replica.raft(RaftNode::committed), self.runtime.wall_ms());
        let followers = self.followers.borrow();
        let voter = |progress: VoterProgress| {
            let known = image.voters.get(&progress.id);
            let is_here = progress.id == self.id;
            let (node, directory) = match known {
                Some(voter) => (voter.node, voter.directory),
                None if is_here => (self.node_id(), self.directory.get()),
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
            leader: self.node_id(),
            term: replica.raft(RaftNode::term),
            committed,
            voters,
            observers: replica.raft(|node| followers.observers(node.voters())),
            controllers: self.view().voters,
        }
    }

    /// Returns the numbers in Raft of the other voters that answer. The one with most entries comes last.
    fn successors(&self) -> Vec<u64> {
        let (mut others, now) = (self.replica().raft(RaftNode::progress), self.now());
        let followers = self.followers.borrow();
        others.retain(|voter| voter.id != self.id && followers.is_active(voter.id, now));
        others.sort_by_key(|voter| voter.durable);
        others.iter().map(|voter| voter.id).collect()
    }

    /// Lets the voter lead that has most entries, if one answers. Returns false if there is none.
    pub(super) fn offer_leadership(&self) -> bool {
        let Some(successor) = self.successors().pop() else { return false };
        self.step(Input::HandOver(successor));
        true
    }

    /// Lets a voter lead whose disk has room, if one says so. If the disks of all are full, another leader could not do
    /// more, and its election would take up room on each of them.
    pub(super) async fn offer_leadership_with_room(&self) {
        for successor in self.successors().into_iter().rev() {
            let Some(address) = self.address_of(successor) else { continue };
            if self.find(&address).await.is_some_and(|view| view.has_room) {
                return self.step(Input::HandOver(successor));
            }
        }
    }

    /// Lets another voter lead before this node stops, so that the others need not wait for an election. Its vote may
    /// be needed for that.
    pub(super) async fn hand_over_leadership(&self) {
        if self.offer_leadership() {
            let has_successor = self.replica().until(|node| !node.leads() && node.leader().is_some());
            self.within(SUCCESSOR_WITHIN, has_successor).await;
        }
    }
}

/// Adds the nodes that ask for a vote and may have one, see [`plan`].
pub(super) async fn admit_voters<R: Runtime>(controller: &Controller<R>) {
    let (replica, image, now) = (controller.replica(), controller.image(), controller.now());
    // The record of the first voter follows in a moment.
    if replica.raft(RaftNode::is_changing_voters) || image.voters.is_empty() {
        return;
    }
    let named: Vec<BrokerId> = controller.config.quorum.voters.iter().map(|named| BrokerId(named.node)).collect();
    let (voters, mut candidates) = {
        let followers = controller.followers.borrow();
        let is_active = |id: u64| id == controller.id || followers.is_active(id, now);
        let known = |voter: &Voter| KnownVoter { voter: voter.clone(), is_active: is_active(voter.id) };
        let voters: Vec<KnownVoter> = image.voters.values().map(known).collect();
        (voters, followers.candidates(now))
    };
    // Its settings may still ask for the vote that it has just given up.
    candidates.retain(|candidate| !image.balancing.is_leaving(candidate.node));
    let change = loop {
        let Some(change) = plan(&voters, &named, &candidates) else { return };
        let unfit = first_unfit(controller, &change.add).await;
        let Some(id) = unfit else { break change };
        candidates.retain(|candidate| candidate.id != id);
    };
    let nodes = change.add.iter().map(|voter| voter.node.to_string()).collect::<Vec<_>>().join(", ");
    if replica.raft(RaftNode::is_sole_voter) && !controller.config.quorum.needs_others() {
        // For the same reason, `change_voters` refuses those that somebody adds.
        return controller.warn_first(format!(
            "cannot add nodes {nodes} as voters: the settings of node {}, the active controller, {NAMES_NO_OTHER}",
            controller.config.node_id
        ));
    }
    let replaced = change.remove.len();
    match controller.commands.change_voters(change.add, change.remove).await {
        Ok(_) => tracing::info!(replaced, "added nodes {nodes} as voters of the metadata quorum"),
        Err(why) => tracing::warn!("failed to add nodes {nodes} as voters; will retry: {why:?}"),
    }
}

/// Returns the number in Raft of the first of these nodes that cannot vote yet. They follow this leader, but it may
/// not reach them: behind a firewall, for example, or at a wrong address. If such nodes were two of three voters,
/// the metadata could not change any more.
async fn first_unfit<R: Runtime>(controller: &Controller<R>, nodes: &[Voter]) -> Option<u64> {
    for voter in nodes {
        if let Some(problem) = controller.obstacle(voter).await {
            // The next look finds the same.
            controller.warn_first(format!("cannot add node {} as a voter yet: it {problem}", voter.node));
            return Some(voter.id);
        }
    }
    None
}
