//! What this node asks of the leader about the quorum itself: its state, other voters, and this voter's address.

use super::{Submitter, no_leader};
use crate::command_queue::NotDone;
use crate::contacts::Leader;
use crate::node::FULL_DISK_RETRY;
use coreline_cluster::controller::features::SupportedLevels;
use coreline_cluster::controller::node_messages::{NodeRequest, NodeResponse, QuorumAnswer, QuorumCall, QuorumState};
use coreline_cluster::controller::raft_node::RaftNode;
use coreline_cluster::controller::voters::Voter;
use coreline_cluster::controller::{Command, CommandError};
use coreline_config::Endpoint;
use coreline_formats::error_code::ErrorCode;
use coreline_node::peers::PeerError;
use std::rc::Rc;
use std::time::Duration;

/// How long a call may wait for a leader, and for its answer.
const WITHIN: Duration = Duration::from_secs(30);
/// The pause before the next attempt to find the leader.
const RETRY: Duration = Duration::from_millis(100);
/// The pause before this voter's address is sent again.
const ADDRESS_RETRY: Duration = Duration::from_millis(500);

impl Submitter {
    /// Has the leader answer a question or change the voters.
    pub(crate) async fn call_quorum(&self, call: QuorumCall) -> QuorumAnswer {
        let until = self.node.now() + WITHIN;
        loop {
            let answer = match self.contacts.leader() {
                Leader::Here => self.call_here(&call).await,
                Leader::At(address) => self.call_leader(&address, &call).await,
                Leader::Unknown => Err(NotDone::NotLeader),
            };
            match answer {
                Ok(state) => return Ok(state),
                Err(NotDone::Refused(error)) => return Err(error),
                Err(NotDone::Stopping) => return Err(CommandError::stopping()),
                Err(NotDone::NotLeader) if self.node.now() >= until => return Err(no_leader(WITHIN)),
                Err(NotDone::NotLeader) => self.node.runtime.sleep(RETRY).await,
            }
        }
    }

    async fn call_here(&self, call: &QuorumCall) -> Result<QuorumState, NotDone> {
        if let QuorumCall::ChangeVoters { add, remove } = call {
            self.quorum.change_voters(add.clone(), remove.clone()).await?;
        }
        Ok(self.quorum.quorum_state())
    }

    async fn call_leader(&self, address: &Endpoint, call: &QuorumCall) -> Result<QuorumState, NotDone> {
        let cluster_id = self.node.directory.cluster_id();
        let request = match call.clone() {
            QuorumCall::Describe => NodeRequest::Describe { cluster_id },
            QuorumCall::ChangeVoters { add, remove } => NodeRequest::ChangeVoters { cluster_id, add, remove },
        };
        match self.contacts.ask(address, &request, &[], WITHIN).await {
            Ok((NodeResponse::Described(state), _)) => Ok(state),
            Ok((NodeResponse::Refused(error), _)) => Err(NotDone::Refused(error)),
            Ok((NodeResponse::NotLeader(view), _)) => {
                self.contacts.learn(&view);
                Err(NotDone::NotLeader)
            }
            Err(PeerError::Lost(why)) if *call != QuorumCall::Describe => {
                Err(NotDone::in_doubt(&format!("The active controller at {address} did not respond ({why})")))
            }
            Ok(_) | Err(_) => Err(NotDone::NotLeader),
        }
    }

    /// Stores where others reach this voter, and which feature levels it supports, whenever that is not known or has
    /// changed.
    pub(crate) async fn keep_address(&self) {
        let (replica, levels) = (Rc::clone(self.node.replica()), SupportedLevels::default());
        let is_stored = |me: &Voter| {
            let image = replica.image();
            image.voters.get(&me.id) == Some(me) && image.controllers.get(&me.id) == Some(&levels)
        };
        loop {
            // A directory that is being formatted has no id yet.
            let me = self.node.as_voter().filter(|me| !me.directory.is_nil() && replica.raft(RaftNode::is_voter));
            match me.filter(|me| !is_stored(me)) {
                Some(voter) => {
                    let stored = self.submit(Command::UpdateVoter { voter, levels: levels.clone() }).await;
                    let is_full = stored.is_err_and(|error| error.code == ErrorCode::KafkaStorageError);
                    self.node.runtime.sleep(if is_full { FULL_DISK_RETRY } else { ADDRESS_RETRY }).await;
                }
                None => replica.changed().await,
            }
        }
    }
}
