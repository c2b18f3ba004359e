//! Changes of the voters: those that somebody has asked for, and the votes that nodes ask for themselves.

use super::Quorum;
use crate::command_queue::{Done, NotDone};
use coreline_cluster::controller::CommandError;
use coreline_cluster::controller::automatic_voters::{KnownVoter, plan};
use coreline_cluster::controller::raft_node::RaftNode;
use coreline_cluster::controller::voters::{Voter, Voters};
use coreline_config::Endpoint;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, TopicId};
use coreline_formats::log::partition_metadata;
use std::time::Duration;

/// How long a new voter may take to catch up.
const READY_WITHIN: Duration = Duration::from_secs(10);
/// How long a leader that has removed itself waits until another one leads.
const REPLACED_WITHIN: Duration = Duration::from_secs(10);
/// The pause before the next look at new voters.
const LOOK_AGAIN: Duration = Duration::from_millis(100);
/// Why a node that formats its directory itself gives no votes, after its node id in a message.
const NAMES_NO_OTHER: &str = "list no other controller, so with an empty disk it would bootstrap a \
     separate cluster. List several controllers in controller.quorum.bootstrap.servers or controller.quorum.voters on \
     that node, and restart it";

impl Quorum {
    /// Adds voters and removes others, by their numbers in Raft, in one step. Each new voter must answer at its
    /// address, and have caught up with the metadata: the second voter of a quorum, for example, is needed for every
    /// later change, so a wrong address would stop the metadata for good.
    ///
    /// A node that formats its directory itself adds none: with an empty disk, it would begin another cluster.
    pub(crate) async fn change_voters(&self, mut add: Vec<Voter>, remove: Vec<u64>) -> Done {
        if !add.is_empty() && !self.node.config.quorum.needs_others() {
            let message = format!(
                "The voters were not changed: the settings of node {}, the active controller, {NAMES_NO_OTHER}",
                self.node.config.node_id
            );
            return Err(NotDone::Refused(CommandError::new(ErrorCode::InvalidRequest, message)));
        }
        let until = self.node.now() + READY_WITHIN;
        for voter in &mut add {
            loop {
                // Whoever asks knows only the id of the directory, and the number of some does not follow from that.
                voter.id = self.followers.borrow().number_of(voter).unwrap_or(voter.id);
                let Some(problem) = self.obstacle(voter).await else { break };
                if !self.node.replica().raft(RaftNode::leads) {
                    return Err(NotDone::NotLeader);
                }
                if self.node.now() >= until {
                    let directory = partition_metadata::encode_id(TopicId(voter.directory));
                    let message = format!(
                        "The voters were not changed: node {} with directory {directory} {problem}",
                        voter.node
                    );
                    return Err(NotDone::Refused(CommandError::new(ErrorCode::RequestTimedOut, message)));
                }
                self.node.runtime.sleep(LOOK_AGAIN).await;
            }
        }
        let done = self.commands.change_voters(add, remove).await;
        if let Ok((_, index)) = &done
            && !self.node.replica().raft(RaftNode::is_voter)
        {
            // A single voter that is left decides alone only once it knows of the change. Until then it needs this node,
            // which may be stopped after the answer, to be elected and to commit its first entry.
            self.node.within(REPLACED_WITHIN, self.node.replica().until(|node| node.committed() > *index)).await;
        }
        done
    }

    /// Returns why a node cannot vote yet.
    async fn obstacle(&self, voter: &Voter) -> Option<String> {
        if self.node.replica().raft(|node| node.voters().contains(&voter.id)) {
            return None;
        }
        if !self.followers.borrow().has_caught_up(voter.id, self.node.now()) {
            return Some("is not replicating the metadata of this cluster, or has not caught up yet".to_owned());
        }
        // It may have asked last before the levels of the cluster were raised.
        let supports =
            self.followers.borrow().levels_of(voter.id).map(|levels| levels.check_all(&self.node.image().features));
        if let Some(Err(unsupported)) = supports {
            return Some(unsupported.to_string());
        }
        // As in `address_of`, which does not know the node yet.
        let named = self.node.config.quorum.voters.iter().find(|named| named.node == voter.node.0);
        let told = || Endpoint { host: voter.host.clone(), port: voter.port };
        let address = named.map_or_else(told, |named| named.address.clone());
        let found = self.contacts.find(&address).await.and_then(|view| view.me);
        let answers = found.is_some_and(|found| found.id == voter.id);
        (!answers).then(|| format!("does not respond to the active controller at {address}"))
    }

    /// Refuses a change of the voters after which too few would answer: the metadata could never change again. These
    /// voters stay, and the `added` ones answer.
    pub(crate) fn check_majority(&self, stay: &Voters, added: usize) -> Result<(), NotDone> {
        let followers = self.followers.borrow();
        // With a long election timeout, a voter is seldom heard.
        let then = self.node.now().saturating_sub(self.node.config.quorum.election_timeout);
        let is_silent = |voter: &&Voter| voter.id != self.node.id && !followers.is_active(voter.id, then);
        let silent: Vec<String> = stay.values().filter(is_silent).map(|voter| voter.node.to_string()).collect();
        if silent.is_empty() || 2 * silent.len() < stay.len() + added {
            return Ok(());
        }
        let message = format!(
            "The voters were not changed: the quorum would lose its majority, because these controllers are not \
             responding: {}. Start them, or remove them first",
            silent.join(", ")
        );
        Err(NotDone::Refused(CommandError::new(ErrorCode::InvalidRequest, message)))
    }

    /// Adds the nodes that ask for a vote and may have one, see [`plan`].
    pub(crate) async fn admit_voters(&self) {
        let (replica, image, now) = (self.node.replica(), self.node.image(), self.node.now());
        // The record of the first voter follows in a moment.
        if replica.raft(RaftNode::is_changing_voters) || image.voters.is_empty() {
            return;
        }
        let named: Vec<BrokerId> = self.node.config.quorum.voters.iter().map(|named| BrokerId(named.node)).collect();
        let (voters, mut candidates) = {
            let followers = self.followers.borrow();
            let is_active = |id: u64| id == self.node.id || followers.is_active(id, now);
            let known = |voter: &Voter| KnownVoter { voter: voter.clone(), is_active: is_active(voter.id) };
            let voters: Vec<KnownVoter> = image.voters.values().map(known).collect();
            (voters, followers.candidates(now))
        };
        // Its settings may still ask for the vote that it has just given up.
        candidates.retain(|candidate| !image.balancing.is_leaving(candidate.node));
        let change = loop {
            let Some(change) = plan(&voters, &named, &candidates) else { return };
            let unfit = self.first_unfit(&change.add).await;
            let Some(id) = unfit else { break change };
            candidates.retain(|candidate| candidate.id != id);
        };
        let nodes = change.add.iter().map(|voter| voter.node.to_string()).collect::<Vec<_>>().join(", ");
        if replica.raft(RaftNode::is_sole_voter) && !self.node.config.quorum.needs_others() {
            // For the same reason, `change_voters` refuses those that somebody adds.
            return self.contacts.warn_first(format!(
                "cannot add nodes {nodes} as voters: the settings of node {}, the active controller, {NAMES_NO_OTHER}",
                self.node.config.node_id
            ));
        }
        let replaced = change.remove.len();
        match self.commands.change_voters(change.add, change.remove).await {
            Ok(_) => {
                tracing::info!(replaced, "added nodes {nodes} as voters of the metadata quorum")
            }
            Err(why) => tracing::warn!("failed to add nodes {nodes} as voters; will retry: {why:?}"),
        }
    }

    /// Returns the number in Raft of the first of these nodes that cannot vote yet. They follow this leader, but it may
    /// not reach them: behind a firewall, for example, or at a wrong address. If such nodes were two of three voters,
    /// the metadata could not change any more.
    async fn first_unfit(&self, nodes: &[Voter]) -> Option<u64> {
        for voter in nodes {
            if let Some(problem) = self.obstacle(voter).await {
                // The next look finds the same.
                self.contacts.warn_first(format!("cannot add node {} as a voter yet: it {problem}", voter.node));
                return Some(voter.id);
            }
        }
        None
    }
}
