//! Brings commands to the node that leads the metadata quorum: this one or another.

mod quorum_calls;

use super::brokers::Brokers;
use super::command_queue::{CommandQueue, Done, NotDone, is_in_doubt};
use super::contacts::{Contacts, Leader};
use super::node::Node;
use super::published_images::Publisher;
use super::quorum::Quorum;
use super::unanswered_commands::Verdict;
use coreline_cluster::controller::node_messages::{NodeRequest, NodeResponse, Ticket};
use coreline_cluster::controller::{Command, CommandError, Outcome};
use coreline_config::Endpoint;
use coreline_formats::error_code::ErrorCode;
use coreline_io::sync::OneshotReceiver;
use coreline_node::peers::PeerError;
use futures_util::future::{Either, select};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// How long a command may wait for a leader.
const LEADER_WITHIN: Duration = Duration::from_secs(60);
/// How long the leader may take for a command.
const ANSWER_WITHIN: Duration = Duration::from_secs(60);
/// How long it may take for a heartbeat. The next one tries another connection.
const HEARTBEAT_ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// How long to wait until the log tells what became of a command whose answer was lost. A new leader is elected by
/// then.
const VERDICT_WITHIN: Duration = Duration::from_secs(10);
/// How long a change may take to come back to the node that has asked for it. A move of a partition between its cores
/// may take any time.
const PUBLISHED_WITHIN: Duration = Duration::from_secs(30);
/// The pause before the next attempt to find the leader.
const RETRY: Duration = Duration::from_millis(50);

/// Has this node's commands, and its questions about the quorum, answered by whoever leads.
pub(super) struct Submitter {
    node: Rc<Node>,
    contacts: Rc<Contacts>,
    commands: Rc<CommandQueue>,
    publisher: Rc<Publisher>,
    quorum: Rc<Quorum>,
    brokers: Rc<Brokers>,
}

impl Submitter {
    pub(super) fn new(
        node: &Rc<Node>,
        contacts: &Rc<Contacts>,
        commands: &Rc<CommandQueue>,
        publisher: &Rc<Publisher>,
        quorum: &Rc<Quorum>,
        brokers: &Rc<Brokers>,
    ) -> Rc<Self> {
        Rc::new(Self {
            node: Rc::clone(node),
            contacts: Rc::clone(contacts),
            commands: Rc::clone(commands),
            publisher: Rc::clone(publisher),
            quorum: Rc::clone(quorum),
            brokers: Rc::clone(brokers),
        })
    }

    /// Asks the leader for a change of the metadata. Returns once every shard of this node has applied it.
    ///
    /// A change waits until there is a leader. It is sent again only if it was certainly not made.
    pub(super) async fn submit(&self, command: Command) -> Result<Outcome, CommandError> {
        let until = self.node.now() + LEADER_WITHIN;
        loop {
            let done = match self.contacts.leader() {
                Leader::Here => self.commit_here(command.clone()).await,
                Leader::At(address) => self.forward(&address, &command).await,
                Leader::Unknown => Err(NotDone::NotLeader),
            };
            match done {
                Ok((outcome, index)) => {
                    let published = self.publisher.published(index);
                    if matches!(command, Command::MovePartition { .. } | Command::MoveReplica { .. }) {
                        // No core may use the partition before all of them know which one owns it.
                        published.await;
                    } else {
                        // If this node was cut off meanwhile, the change is made all the same.
                        self.node.within(PUBLISHED_WITHIN, published).await;
                    }
                    return Ok(outcome);
                }
                Err(NotDone::Refused(error)) => return Err(error),
                Err(NotDone::Stopping) => return Err(CommandError::stopping()),
                Err(NotDone::NotLeader) if self.commands.is_closed() => return Err(CommandError::stopping()),
                Err(NotDone::NotLeader) if self.node.now() >= until => return Err(no_leader(LEADER_WITHIN)),
                Err(NotDone::NotLeader) => self.wait_for_leader().await,
            }
        }
    }

    async fn commit_here(&self, command: Command) -> Done {
        self.brokers.hear(&command);
        let done = self.node.within(ANSWER_WITHIN, self.commands.commit(command, None)).await;
        done.unwrap_or_else(|| Err(NotDone::in_doubt("This node has lost its connections to the other controllers")))
    }

    /// Sends a command to the leader at an address.
    async fn forward(&self, address: &Endpoint, command: &Command) -> Done {
        let ticket = Ticket { id: self.node.runtime.next_u64(), term: self.node.image().term };
        let verdict = self.node.replica().unanswered.expect(ticket);
        let (cluster_id, defaults) =
            (self.node.directory.cluster_id(), self.node.policy_defaults(&self.node.image(), command));
        let request = NodeRequest::Submit { cluster_id, command: command.clone(), ticket, defaults };
        let is_heartbeat = matches!(command, Command::Heartbeat { .. });
        let patience = if is_heartbeat { HEARTBEAT_ANSWER_WITHIN } else { ANSWER_WITHIN };
        let answer = self.contacts.ask(address, &request, &[], patience);
        match select(pin!(answer), verdict).await {
            Either::Left((Ok((NodeResponse::Submitted { outcome, index }, _)), _)) => Ok((outcome, index)),
            // The leader was replaced, or stops, before it knew the outcome.
            Either::Left((Ok((NodeResponse::Refused(error), _)), verdict)) if is_in_doubt(&error) => {
                self.judge(verdict, &error.message).await
            }
            Either::Left((Ok((NodeResponse::Refused(error), _)), _)) => Err(NotDone::Refused(error)),
            Either::Left((Ok((NodeResponse::NotLeader(view), _)), _)) => {
                self.contacts.learn(&view);
                Err(NotDone::NotLeader)
            }
            Either::Left((Ok((other, _)), _)) => {
                let message = format!("The active controller at {address} sent an unexpected response: {other:?}");
                Err(NotDone::Refused(CommandError::new(ErrorCode::UnknownServerError, message)))
            }
            Either::Left((Err(PeerError::Unreachable(_) | PeerError::NoConnection(_) | PeerError::Distrust(_)), _)) => {
                if let Some(leader) = self.node.replica().raft(|node| node.leader()) {
                    self.contacts.look_for(leader).await;
                }
                Err(NotDone::NotLeader)
            }
            Either::Left((Err(PeerError::Lost(why)), verdict)) => self.judge(verdict, &why).await,
            // The log was faster than the answer, or there will be none: another node leads.
            Either::Right((verdict, _)) => conclude(verdict.unwrap_or(Verdict::Unknown), "it was replaced"),
        }
    }

    /// Waits until the log tells what became of a command without an answer.
    async fn judge(&self, verdict: OneshotReceiver<Verdict>, why: &str) -> Done {
        let verdict = self.node.within(VERDICT_WITHIN, verdict).await.flatten();
        conclude(verdict.unwrap_or(Verdict::Unknown), why)
    }

    async fn wait_for_leader(&self) {
        let Some(replica) = self.node.started_replica() else { return self.node.runtime.sleep(RETRY).await };
        if let Either::Left(_) = select(pin!(replica.changed()), pin!(self.node.runtime.sleep(RETRY))).await {
            // A leader that was just elected may not have told anybody yet.
            self.node.runtime.yield_now().await;
        }
    }
}

fn conclude(verdict: Verdict, why: &str) -> Done {
    match verdict {
        Verdict::Committed(outcome, index) => Ok((outcome, index)),
        Verdict::Lost => Err(NotDone::NotLeader),
        Verdict::Unknown => Err(NotDone::in_doubt(&format!("The active controller did not respond ({why})"))),
    }
}

/// Returns the error for a command that has waited so long for a leader.
fn no_leader(waited: Duration) -> CommandError {
    let message = format!("There has been no active controller for {} s: nothing was changed.", waited.as_secs());
    CommandError::new(ErrorCode::RequestTimedOut, message)
}
