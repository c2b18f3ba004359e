//! Answers the requests of other nodes.

use super::Controller;
use super::command_queue::{Done, NotDone};
use bytes::Bytes;
use coreline_cluster::controller::node_messages::{self, NodeRequest, NodeResponse, QuorumView, Ticket};
use coreline_cluster::controller::raft_node::{Input, RaftNode};
use coreline_cluster::controller::raft_wire::decode_message;
use coreline_cluster::controller::{Command, CommandError};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use coreline_io::Runtime;
use raft::eraftpb::Message;
use std::rc::Rc;
use std::time::Duration;

impl<R: Runtime> Controller<R> {
    /// Answers a message of another node.
    ///
    /// # Errors
    /// The message cannot be read. The connection should be closed.
    pub async fn answer(self: &Rc<Self>, message: Bytes) -> Result<Bytes, String> {
        Ok(self.answer_in_parts(message).await?.concat().into())
    }

    /// Answers as [`Self::answer`] does, without a copy of a snapshot: see [`node_messages::encode_in_parts`].
    pub(crate) async fn answer_in_parts(self: &Rc<Self>, message: Bytes) -> Result<[Bytes; 2], String> {
        let (request, attachments) = match node_messages::decode::<NodeRequest>(message) {
            Ok(decoded) => decoded,
            Err(error) if error.newer => return Ok(node_messages::encode_in_parts(&self.refuse_unknown(), None)),
            Err(error) => return Err(error.to_string()),
        };
        let (ours, theirs) = (self.cluster_id(), request.cluster_id());
        if ours != theirs && !matches!(request, NodeRequest::Join { .. }) {
            let message = format!(
                "node {} belongs to cluster {ours}, but the request is for cluster {theirs}: if one of the two nodes \
                 is new, empty its data directory and format it with the cluster ID of the other",
                self.config.node_id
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
            self.config.node_id,
            env!("CARGO_PKG_VERSION")
        );
        NodeResponse::Refused(CommandError::new(ErrorCode::UnsupportedVersion, message))
    }

    async fn answer_request(
        self: &Rc<Self>,
        request: NodeRequest,
        attachments: Vec<Bytes>,
    ) -> (NodeResponse, Option<Message>) {
        if let NodeRequest::Find { .. } = request {
            return (NodeResponse::Found(self.view()), None);
        }
        if self.replica.get().is_none() {
            return (NodeResponse::NotLeader(self.view()), None);
        }
        let response = match request {
            NodeRequest::Raft { sender, committed, .. } => {
                sender.iter().for_each(|sender| self.learn_address(sender));
                self.take_messages(attachments);
                committed.iter().for_each(|committed| self.told_committed(*committed));
                NodeResponse::Done
            }
            NodeRequest::Fetch { observer, next, stored, wait_ms, .. } => {
                if let Some(refusal) = self.refuse_observer(&observer, next).await {
                    return (NodeResponse::Refused(refusal), None);
                }
                let wait = Duration::from_millis(wait_ms);
                return match self.serve_observer(observer, (next, stored), wait).await {
                    Some(message) => (NodeResponse::Fetched, message),
                    None => (NodeResponse::NotLeader(self.view()), None),
                };
            }
            NodeRequest::Submit { command, ticket, .. } => self.answer_submit(command, ticket).await,
            NodeRequest::ChangeVoters { add, remove, .. } => match self.change_voters(add, remove).await {
                Ok(_) => NodeResponse::Described(self.quorum_state()),
                Err(why) => self.not_done(why),
            },
            NodeRequest::Describe { .. } if self.replica().raft(RaftNode::leads) => {
                NodeResponse::Described(self.quorum_state())
            }
            NodeRequest::Describe { .. } => NodeResponse::NotLeader(self.view()),
            NodeRequest::Stalls { node, report, .. } => {
                self.take_report(node, report);
                NodeResponse::Done
            }
            NodeRequest::Join { node } => answer_join(self, node).await,
            NodeRequest::Find { .. } => unreachable!("answered above"),
        };
        (response, None)
    }

    /// Gives messages to Raft. It can do without one that only newer versions know: what matters is sent again.
    fn take_messages(&self, messages: Vec<Bytes>) {
        let replica = self.replica();
        for message in messages {
            let Ok(message) = decode_message(message) else {
                self.warn_first("another controller sent messages that this version does not support".to_owned());
                continue;
            };
            // Drop messages for a directory that this node no longer has. Drop also what would have to wait for a full
            // disk: it is sent again once there is room.
            let comes_too_early = replica.writer.is_behind() && (message.has_snapshot() || !message.entries.is_empty());
            if message.to != self.id || comes_too_early {
                continue;
            }
            if replica.raft(|node| node.leads() && node.voters().contains(&message.from)) {
                self.followers.borrow_mut().heard(message.from, self.moment());
            }
            replica.step(Input::Receive(message));
        }
    }

    async fn answer_submit(&self, command: Command, ticket: Ticket) -> NodeResponse {
        self.hear(&command);
        let done: Done = self.commands.commit(command, Some(ticket)).await;
        match done {
            Ok((outcome, index)) => NodeResponse::Submitted { outcome, index },
            Err(why) => self.not_done(why),
        }
    }

    fn not_done(&self, why: NotDone) -> NodeResponse {
        match why {
            // Another node will lead.
            NotDone::NotLeader => NodeResponse::NotLeader(self.view()),
            NotDone::Stopping if self.commands.is_closed() => NodeResponse::NotLeader(self.view()),
            NotDone::Stopping => NodeResponse::Refused(CommandError::stopping()),
            NotDone::Refused(error) => NodeResponse::Refused(error),
        }
    }

    /// Returns what this node knows of the quorum.
    pub(super) fn view(&self) -> QuorumView {
        // A node with metadata must not look like a new one: another node might begin a new cluster with it.
        let Some(replica) = self.replica.get() else { return QuorumView::default() };
        let (me, image) = (self.as_voter(), self.image());
        let mut voters: Vec<_> = image.voters.values().cloned().collect();
        // The only voter of a cluster that began as a single node may not have told its address yet.
        if voters.is_empty() && replica.raft(RaftNode::is_voter) {
            voters.extend(me.clone());
        }
        let (leader, committed) = replica.raft(|node| (node.leader(), Some(node.committed())));
        QuorumView { me, voters, leader, has_room: replica.writer.has_room(), committed }
    }
}

/// Only the active controller responds, because the metadata of any other node may lack a registration.
async fn answer_join<R: Runtime>(controller: &Controller<R>, node: BrokerId) -> NodeResponse {
    let (replica, cluster_id) = (controller.replica(), controller.cluster_id());
    if cluster_id.is_empty() || !replica.raft(RaftNode::may_decide) || !replica.still_leads().await {
        return NodeResponse::NotLeader(controller.view());
    }
    let is_voter = controller.view().voters.iter().any(|voter| voter.node == node);
    NodeResponse::Cluster { cluster_id, knows_node: is_voter || replica.image().last_epoch_of(node).is_some() }
}
