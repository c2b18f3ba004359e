//! Answers the requests of other nodes.

use super::Controller;
use super::command_queue::{Done, NotDone};
use bytes::Bytes;
use coreline_cluster::controller::node_messages::{self, NodeRequest, NodeResponse, Ticket};
use coreline_cluster::controller::raft_node::RaftNode;
use coreline_cluster::controller::{Command, CommandError};
use coreline_config::topic_policies::Settings;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use coreline_formats::{Error, failure};
use raft::eraftpb::Message;
use std::time::Duration;

impl Controller {
    /// Returns the answer in one piece.
    #[cfg(test)]
    pub(crate) async fn answer(&self, message: Bytes) -> Result<Bytes, Error> {
        Ok(self.answer_in_parts(message).await?.concat().into())
    }

    /// Answers a message of another node.
    /// A snapshot is not copied: see [`node_messages::encode_in_parts`].
    ///
    /// # Errors
    /// The message cannot be read. The connection should be closed.
    pub(crate) async fn answer_in_parts(&self, message: Bytes) -> Result<[Bytes; 2], Error> {
        let (request, attachments) = match node_messages::decode::<NodeRequest>(message) {
            Ok(decoded) => decoded,
            Err(error) if error.newer => return Ok(node_messages::encode_in_parts(&self.refuse_unknown(), None)),
            Err(error) => return Err(failure!("{error}")),
        };
        let (ours, theirs) = (self.node.directory.cluster_id(), request.cluster_id());
        if ours != theirs && !matches!(request, NodeRequest::Join { .. }) {
            let message = format!(
                "node {} belongs to cluster {ours}, but the request is for cluster {theirs}: if one of the two nodes \
                 is new, empty its data directory and format it with the cluster ID of the other",
                self.node.config.node_id
            );
            let refused = NodeResponse::Refused(CommandError::new(ErrorCode::InconsistentClusterId, message));
            return Ok(node_messages::encode_in_parts(&refused, None));
        }
        let (response, attached) = self.answer_request(request, attachments).await;
        Ok(node_messages::encode_in_parts(&response, attached.as_ref()))
    }

    /// Returns the answer to a message, or a command, that only newer versions know.
    fn refuse_unknown(&self) -> NodeResponse {
        let message = format!(
            "node {} runs Coreline {}, which does not support this request: upgrade that node first",
            self.node.config.node_id,
            env!("CARGO_PKG_VERSION")
        );
        NodeResponse::Refused(CommandError::new(ErrorCode::UnsupportedVersion, message))
    }

    async fn answer_request(&self, request: NodeRequest, attachments: Vec<Bytes>) -> (NodeResponse, Option<Message>) {
        if let NodeRequest::Find { .. } = request {
            return (NodeResponse::Found(self.node.view()), None);
        }
        if self.node.started_replica().is_none() {
            return (NodeResponse::NotLeader(self.node.view()), None);
        }
        let response = match request {
            NodeRequest::Raft { sender, committed, .. } => {
                sender.iter().for_each(|sender| self.contacts.learn_address(sender));
                self.quorum.take_messages(attachments);
                committed.iter().for_each(|committed| self.lag.told_committed(*committed));
                NodeResponse::Done
            }
            NodeRequest::Fetch { observer, next, stored, wait_ms, .. } => {
                if let Some(refusal) = self.quorum.refuse_observer(&observer, next).await {
                    return (NodeResponse::Refused(refusal), None);
                }
                let wait = Duration::from_millis(wait_ms);
                return match self.quorum.serve_observer(observer, (next, stored), wait).await {
                    Some(message) => (NodeResponse::Fetched, message),
                    None => (NodeResponse::NotLeader(self.node.view()), None),
                };
            }
            NodeRequest::Submit { command, ticket, defaults, .. } => {
                self.answer_submit(command, ticket, defaults).await
            }
            NodeRequest::ChangeVoters { add, remove, .. } => match self.quorum.change_voters(add, remove).await {
                Ok(_) => NodeResponse::Described(self.quorum.quorum_state()),
                Err(why) => self.not_done(why),
            },
            NodeRequest::Describe { .. } if self.node.replica().raft(RaftNode::leads) => {
                NodeResponse::Described(self.quorum.quorum_state())
            }
            NodeRequest::Describe { .. } => NodeResponse::NotLeader(self.node.view()),
            NodeRequest::Stalls { node, report, .. } => match self.brokers.take_report(node, report) {
                Some(usual_write) => NodeResponse::Compared { usual_write },
                None => NodeResponse::Done,
            },
            NodeRequest::HandOvers { node, ready, late, .. } => match self.next_hand_overs(node, ready, late).await {
                Some(list) => NodeResponse::HandOvers(list),
                None => NodeResponse::NotLeader(self.node.view()),
            },
            NodeRequest::StuckJobs { .. } => NodeResponse::Stuck(self.stuck_jobs()),
            NodeRequest::Join { node } => self.answer_join(node).await,
            NodeRequest::Find { .. } => unreachable!("answered above"),
        };
        (response, None)
    }

    async fn answer_submit(&self, command: Command, ticket: Ticket, defaults: Settings) -> NodeResponse {
        self.brokers.hear(&command);
        let done: Done = self.commands.commit_forwarded(command, ticket, defaults).await;
        match done {
            Ok((outcome, index)) => NodeResponse::Submitted { outcome, index },
            Err(why) => self.not_done(why),
        }
    }

    fn not_done(&self, why: NotDone) -> NodeResponse {
        match why {
            // Another node will lead.
            NotDone::NotLeader => NodeResponse::NotLeader(self.node.view()),
            NotDone::Stopping if self.commands.is_closed() => NodeResponse::NotLeader(self.node.view()),
            NotDone::Stopping => NodeResponse::Refused(CommandError::stopping()),
            NotDone::Refused(error) => NodeResponse::Refused(error),
        }
    }

    /// Only the active controller responds, because the metadata of any other node may lack a registration.
    async fn answer_join(&self, node: BrokerId) -> NodeResponse {
        let (replica, cluster_id) = (self.node.replica(), self.node.directory.cluster_id());
        if cluster_id.is_empty() || !replica.raft(RaftNode::may_decide) || !replica.still_leads().await {
            return NodeResponse::NotLeader(self.node.view());
        }
        let is_voter = self.node.view().voters.iter().any(|voter| voter.node == node);
        NodeResponse::Cluster { cluster_id, knows_node: is_voter || replica.image().last_epoch_of(node).is_some() }
    }
}
