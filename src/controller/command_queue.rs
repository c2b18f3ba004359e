//! The commands that wait until this node, as the leader, commits them.

use super::hand_over_claims::Claim;
use coreline_cluster::controller::commands::{Command, CommandError, Outcome};
use coreline_cluster::controller::node_messages::Ticket;
use coreline_cluster::controller::voters::Voter;
use coreline_config::topic_policies::Settings;
use coreline_formats::error_code::ErrorCode;
use coreline_io::sync::{Notify, OneshotSender, oneshot};
use std::cell::{Cell, RefCell};

/// The largest number of commands that are committed together.
const BATCH_MAX: usize = 1024;

/// Why a command was not carried out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum NotDone {
    /// This node does not lead, or does not any more. Nothing was changed.
    NotLeader,
    /// The node stops. Nothing was changed.
    Stopping,
    /// The command is refused, or its outcome is unknown.
    Refused(CommandError),
}

impl NotDone {
    /// Returns the refusal of a command that may have been carried out or not.
    pub(super) fn in_doubt(why: &str) -> Self {
        let message = format!("{why}: the change may or may not have been applied.");
        Self::Refused(CommandError::new(ErrorCode::RequestTimedOut, message))
    }
}

/// Returns true for the refusal of a command that may have been carried out or not.
pub(super) fn is_in_doubt(error: &CommandError) -> bool {
    error.code == ErrorCode::RequestTimedOut
}

/// The outcome of a command, and the index of the metadata that has the change.
pub(super) type Done = Result<(Outcome, u64), NotDone>;

/// Something that waits to be committed.
pub(super) struct Waiting {
    pub(super) work: Work,
    /// Present for a command of another node.
    pub(super) ticket: Option<Ticket>,
    /// That node's defaults of topic settings, for policies.
    pub(super) defaults: Settings,
    /// Present if the command replaces working leaders.
    pub(super) claim: Option<Claim>,
    pub(super) answer: OneshotSender<Done>,
}

/// What is to be committed.
pub(super) enum Work {
    Command(Command),
    /// New voters, and the numbers in Raft of voters to remove.
    Voters(Vec<Voter>, Vec<u64>),
}

/// See the [module](self).
#[derive(Default)]
pub(super) struct CommandQueue {
    waiting: RefCell<Vec<Waiting>>,
    arrived: Notify,
    closed: Cell<bool>,
    /// The committer has ended: every answered change is durable.
    ended: Cell<bool>,
    committer_ended: Notify,
}

impl CommandQueue {
    /// Queues a command for this node. One of another node has a ticket.
    pub(super) async fn commit(&self, command: Command, ticket: Option<Ticket>) -> Done {
        self.enqueue(Work::Command(command), ticket, Settings::new()).await
    }

    /// Queues a command of another node, with that node's defaults of topic settings.
    pub(super) async fn commit_forwarded(&self, command: Command, ticket: Ticket, defaults: Settings) -> Done {
        self.enqueue(Work::Command(command), Some(ticket), defaults).await
    }

    /// Queues a change of the voters: new ones, and the numbers in Raft of those to remove.
    pub(super) async fn change_voters(&self, add: Vec<Voter>, remove: Vec<u64>) -> Done {
        self.enqueue(Work::Voters(add, remove), None, Settings::new()).await
    }

    async fn enqueue(&self, work: Work, ticket: Option<Ticket>, defaults: Settings) -> Done {
        if self.closed.get() || self.ended.get() {
            return Err(NotDone::Stopping);
        }
        let (answer, answered) = oneshot();
        self.waiting.borrow_mut().push(Waiting { work, ticket, defaults, claim: None, answer });
        self.arrived.notify_all();
        // The committer answers whatever it has taken out of the queue.
        answered.await.unwrap_or(Err(NotDone::Stopping))
    }

    /// Returns true if no more commands are accepted.
    pub(super) fn is_closed(&self) -> bool {
        self.closed.get()
    }

    /// Accepts no more commands and waits until the last one is answered.
    pub(super) async fn close(&self) {
        self.closed.set(true);
        self.arrived.notify_all();
        while !self.ended.get() {
            self.committer_ended.notified().await;
        }
    }

    /// Returns what to commit next, or `None` when the node stops and nothing waits.
    pub(super) async fn next_batch(&self) -> Option<Vec<Waiting>> {
        loop {
            {
                let mut waiting = self.waiting.borrow_mut();
                if !waiting.is_empty() {
                    let count = batch_len(waiting.iter().map(|w| &w.work));
                    return Some(waiting.drain(..count).collect());
                }
            }
            if self.closed.get() {
                return None;
            }
            self.arrived.notified().await;
        }
    }

    /// Returns commands to the head of the queue, in their order.
    pub(super) fn put_back(&self, commands: Vec<Waiting>) {
        drop(self.waiting.borrow_mut().splice(..0, commands));
    }

    /// Queues a command again that was held back.
    pub(super) fn resume(&self, command: Waiting) {
        // Otherwise `enqueue` answers it.
        if !self.ended.get() {
            self.waiting.borrow_mut().push(command);
            self.arrived.notify_all();
        }
    }

    /// Ends the queue: the committer has ended.
    pub(super) fn end(&self) {
        self.ended.set(true);
        // `enqueue` answers commands that are dropped here.
        drop(self.waiting.take());
        self.committer_ended.notify_all();
    }
}

/// Returns how many of the waiting commands are committed together. Shards see the changes of one batch at the same
/// time, so one of them could remove a directory that another has just created:
///
/// - No topic is created in a batch that deletes one: both may have the same name.
/// - Replicas are added only by the first command: a later one could bring a replica back to a node that has just lost
///   it, on another core.
///
/// Voters change alone.
fn batch_len<'a>(all: impl Iterator<Item = &'a Work>) -> usize {
    let mut deletes = false;
    let together = |(at, work): &(usize, &Work)| {
        let Work::Command(command) = work else { return false };
        deletes |=
            matches!(command, Command::DeleteTopics { .. } | Command::TrashTopics { .. } | Command::PurgeTopics { .. });
        match command {
            Command::CreateTopics { .. } | Command::Mirror(..) | Command::PrepareAuditLog(_) => !deletes,
            Command::AlterReassignments { .. } | Command::AddInternalReplicas { .. } | Command::Balance { .. } => {
                *at == 0
            }
            _ => true,
        }
    };
    // None at all: the first is a change of the voters.
    all.take(BATCH_MAX).enumerate().take_while(together).count().max(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::NewTopic;
    use coreline_cluster::controller::commands::TopicRef;
    use futures_util::FutureExt;

    #[test]
    fn what_must_not_be_committed_together_waits() {
        let create = |name: &str| {
            let topics = vec![NewTopic { name: name.into(), ..NewTopic::default() }];
            Work::Command(Command::CreateTopics { topics, validate_only: false })
        };
        let delete = || Work::Command(Command::DeleteTopics { topics: vec![TopicRef::Name("a".into())] });
        let ids = || Work::Command(Command::AllocateProducerIds);
        let reassign = || {
            let reassignments = Vec::new();
            Work::Command(Command::AlterReassignments { reassignments, factor_may_change: true, unclean: false })
        };
        let voters = || Work::Voters(Vec::new(), vec![1]);
        let count = |works: Vec<Work>| batch_len(works.iter());
        assert_eq!(count(vec![create("a"), delete(), ids(), delete(), create("a"), ids()]), 4);
        assert_eq!(count(vec![create("a"), create("b")]), 2);
        assert_eq!(count(vec![reassign(), ids(), reassign()]), 2);
        assert_eq!(count(vec![ids(), voters(), ids()]), 1);
        assert_eq!(count(vec![voters(), voters(), ids()]), 1);
        assert_eq!(count((0..2 * BATCH_MAX).map(|_| ids()).collect()), BATCH_MAX);
    }

    #[test]
    fn commands_that_are_put_back_keep_their_order() {
        let queue = CommandQueue::default();
        let ask = |id: u64| queue.commit(Command::AllocateProducerIds, Some(Ticket { id, term: 1 }));
        let mut asked: Vec<_> = (1..=4).map(|id| Box::pin(ask(id))).collect();
        let mut poll = |at: usize| asked[at].as_mut().now_or_never();
        (0..3).for_each(|at| assert!(poll(at).is_none()));
        let ids = |batch: &[Waiting]| batch.iter().map(|w| w.ticket.map(|ticket| ticket.id)).collect::<Vec<_>>();
        let mut batch = queue.next_batch().now_or_never().flatten().expect("three wait");
        assert!(poll(3).is_none());
        queue.put_back(batch.split_off(1));
        let next = queue.next_batch().now_or_never().flatten().expect("the others");
        assert_eq!((ids(&batch), ids(&next)), (vec![Some(1)], vec![Some(2), Some(3), Some(4)]));
        batch.into_iter().chain(next).for_each(|w| w.answer.send(Err(NotDone::NotLeader)));
        assert_eq!(poll(0), Some(Err(NotDone::NotLeader)));
    }
}
