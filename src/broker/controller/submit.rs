//! Brings commands to the node that leads the metadata quorum: this one or another.

use super::Controller;
use super::command_queue::{Done, NotDone, is_in_doubt};
use super::unanswered_commands::Verdict;
use crate::peers::PeerError;
use coreline_cluster::controller::node_messages::{NodeRequest, NodeResponse, QuorumView, Ticket};
use coreline_cluster::controller::voters::Voter;
use coreline_cluster::controller::{Command, CommandError, Outcome};
use coreline_config::Endpoint;
use coreline_formats::error_code::ErrorCode;
use coreline_io::Runtime;
use coreline_io::sync::OneshotReceiver;
use futures_util::future::{Either, select};
use std::pin::pin;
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

impl<R: Runtime> Controller<R> {
    /// Asks the leader for a change of the metadata. Returns once every shard of this node has applied it.
    ///
    /// A change waits until there is a leader. It is sent again only if it was certainly not made.
    pub(super) async fn submit(&self, command: Command) -> Result<Outcome, CommandError> {
        let until = self.now() + LEADER_WITHIN;
        loop {
            let done = match self.leader() {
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
                        self.within(PUBLISHED_WITHIN, published).await;
                    }
                    return Ok(outcome);
                }
                Err(NotDone::Refused(error)) => return Err(error),
                Err(NotDone::Stopping) => return Err(CommandError::stopping()),
                Err(NotDone::NotLeader) if self.commands.is_closed() => return Err(CommandError::stopping()),
                Err(NotDone::NotLeader) if self.now() >= until => return Err(no_leader(LEADER_WITHIN)),
                Err(NotDone::NotLeader) => self.wait_for_leader().await,
            }
        }
    }

    async fn commit_here(&self, command: Command) -> Done {
        self.hear(&command);
        let done = self.within(ANSWER_WITHIN, self.commands.commit(command, None)).await;
        done.unwrap_or_else(|| Err(NotDone::in_doubt("This node has lost its connections to the other controllers")))
    }

    /// Sends a command to the leader at an address.
    async fn forward(&self, address: &Endpoint, command: &Command) -> Done {
        let ticket = Ticket { id: self.runtime.next_u64(), term: self.image().term };
        let verdict = self.replica().unanswered.expect(ticket);
        let request = NodeRequest::Submit { cluster_id: self.cluster_id(), command: command.clone(), ticket };
        let is_heartbeat = matches!(command, Command::Heartbeat { .. });
        let patience = if is_heartbeat { HEARTBEAT_ANSWER_WITHIN } else { ANSWER_WITHIN };
        let answer = self.ask(address, &request, &[], patience);
        match select(pin!(answer), verdict).await {
            Either::Left((Ok((NodeResponse::Submitted { outcome, index }, _)), _)) => Ok((outcome, index)),
            // The leader was replaced, or stops, before it knew the outcome.
            Either::Left((Ok((NodeResponse::Refused(error), _)), verdict)) if is_in_doubt(&error) => {
                self.judge(verdict, &error.message).await
            }
            Either::Left((Ok((NodeResponse::Refused(error), _)), _)) => Err(NotDone::Refused(error)),
            Either::Left((Ok((NodeResponse::NotLeader(view), _)), _)) => {
                self.learn(&view);
                Err(NotDone::NotLeader)
            }
            Either::Left((Ok((other, _)), _)) => {
                let message = format!("The active controller at {address} sent an unexpected response: {other:?}");
                Err(NotDone::Refused(CommandError::new(ErrorCode::UnknownServerError, message)))
            }
            Either::Left((Err(PeerError::Unreachable(_) | PeerError::NoConnection(_) | PeerError::Distrust(_)), _)) => {
                if let Some(leader) = self.replica().raft(|node| node.leader()) {
                    self.look_for(leader).await;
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
        let verdict = self.within(VERDICT_WITHIN, verdict).await.flatten();
        conclude(verdict.unwrap_or(Verdict::Unknown), why)
    }

    /// Returns where the leader is, as far as this node knows.
    pub(super) fn leader(&self) -> Leader {
        let Some(replica) = self.replica.get() else { return Leader::Unknown };
        match replica.raft(|node| node.leader()) {
            Some(id) if id == self.id => Leader::Here,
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
        let stored = self.image().voters.get(&id).map(|voter| voter.node);
        let node = stored.or_else(|| self.learned.borrow().get(&id).map(|voter| voter.node))?;
        let named = self.config.quorum.voters.iter().find(|named| named.node == node.0)?;
        Some(named.address.clone())
    }

    /// Returns the address that a voter has told last.
    fn told_address(&self, id: u64) -> Option<Endpoint> {
        let learned = self.learned.borrow().get(&id).map(advertised);
        learned.or_else(|| self.image().voters.get(&id).map(advertised))
    }

    /// Looks for a voter that could not be reached. While addresses change, and nodes restart one after the other, the
    /// settings of some name an address that the voter has left. Then the one that it has told counts, if it answers
    /// there. Returns true if it does.
    pub(super) async fn look_for(&self, id: u64) -> bool {
        let (Some(named), Some(told)) = (self.named_address(id), self.told_address(id)) else { return false };
        let answers = named != told && {
            // Boxed: it would be a part of the future of each command.
            let asked = Box::pin(self.find(&told));
            let view = self.within(ELSEWHERE_WITHIN, asked).await.flatten();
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
        let quorum = &self.config.quorum;
        let image = self.image();
        let named = quorum.voters.iter().filter(|named| named.node != self.config.node_id).map(|named| &named.address);
        let stored = image.voters.values().filter(|voter| voter.id != self.id).map(advertised);
        let mut all: Vec<Endpoint> = named.chain(&quorum.servers).cloned().chain(stored).collect();
        all.extend(self.learned.borrow().values().map(advertised));
        if let Some(own) = &*self.address.borrow() {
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
        if voter.id != self.id && (learned.len() < LEARNED_MAX || learned.contains_key(&voter.id)) {
            learned.insert(voter.id, voter.clone());
        }
    }

    /// Asks a node who the voters are. Returns `None` if it does not answer, or belongs to another cluster.
    pub(super) async fn find(&self, address: &Endpoint) -> Option<QuorumView> {
        let request = NodeRequest::Find { cluster_id: self.cluster_id() };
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

    async fn wait_for_leader(&self) {
        let Some(replica) = self.replica.get() else { return self.runtime.sleep(RETRY).await };
        if let Either::Left(_) = select(pin!(replica.changed()), pin!(self.runtime.sleep(RETRY))).await {
            // A leader that was just elected may not have told anybody yet.
            self.runtime.yield_now().await;
        }
    }
}

/// Returns the address that a voter advertises.
fn advertised(voter: &Voter) -> Endpoint {
    Endpoint { host: voter.host.clone(), port: voter.port }
}

fn conclude(verdict: Verdict, why: &str) -> Done {
    match verdict {
        Verdict::Committed(outcome, index) => Ok((outcome, index)),
        Verdict::Lost => Err(NotDone::NotLeader),
        Verdict::Unknown => Err(NotDone::in_doubt(&format!("The active controller did not respond ({why})"))),
    }
}

/// Returns the error for a command that has waited so long for a leader.
pub(super) fn no_leader(waited: Duration) -> CommandError {
    let message = format!("There has been no active controller for {} s: nothing was changed.", waited.as_secs());
    CommandError::new(ErrorCode::RequestTimedOut, message)
}
