//! Commands that this node has sent to the leader, and whose answers may get lost with the connection or with the
//! leader. The log tells what became of them, see [`Ticket`].

use bytes::Bytes;
use coreline_cluster::controller::Outcome;
use coreline_cluster::controller::node_messages::{Ticket, decode_outcomes};
use coreline_io::sync::{OneshotReceiver, OneshotSender, oneshot};
use std::cell::RefCell;

/// What the log says of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It was carried out, with this outcome, by the entry with this index.
    Committed(Outcome, u64),
    /// It was not carried out, and never will be.
    Lost,
    /// This node cannot tell: it has missed too much, or a newer version has written the outcome.
    Unknown,
}

/// The commands without an answer.
#[derive(Default)]
pub(super) struct UnansweredCommands(RefCell<Vec<(Ticket, OneshotSender<Verdict>)>>);

impl UnansweredCommands {
    /// Returns what will give the verdict on a command. Call this before the command is sent.
    pub(super) fn expect(&self, ticket: Ticket) -> OneshotReceiver<Verdict> {
        let (sender, verdict) = oneshot();
        let mut asked = self.0.borrow_mut();
        asked.retain(|(_, verdict)| !verdict.is_closed());
        asked.push((ticket, sender));
        verdict
    }

    /// Looks for the commands in an entry that was applied.
    pub(super) fn applied(&self, (index, term): (u64, u64), context: &Bytes) {
        let asked = self.0.take();
        if asked.is_empty() {
            return;
        }
        let outcomes = decode_outcomes(context);
        let mut left = Vec::new();
        for (ticket, verdict) in asked {
            if let Some((_, outcome)) = outcomes.iter().find(|(id, _)| *id == ticket.id) {
                let committed = outcome.clone().map(|outcome| Verdict::Committed(outcome, index));
                verdict.send(committed.unwrap_or(Verdict::Unknown));
            } else if term > ticket.term {
                verdict.send(Verdict::Lost);
            } else if !verdict.is_closed() {
                left.push((ticket, verdict));
            }
        }
        self.0.borrow_mut().extend(left);
    }

    /// Gives up on all commands: this node has got a snapshot in the place of entries.
    pub(super) fn entries_missed(&self) {
        self.0.take().into_iter().for_each(|(_, verdict)| verdict.send(Verdict::Unknown));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::node_messages::encode_outcomes;
    use futures_util::FutureExt;

    #[test]
    fn the_log_tells_what_became_of_a_command() {
        let asked = UnansweredCommands::default();
        let ask = |id: u64, term: u64| asked.expect(Ticket { id, term });
        let (mut done, mut lost, mut later) = (ask(1, 3), ask(2, 3), ask(3, 4));
        (4..9).for_each(|id| drop(ask(id, 3)));
        assert_eq!(asked.0.borrow().len(), 4, "commands that were answered are forgotten");
        let outcomes = encode_outcomes(&[(9, Outcome::Done), (1, Outcome::ProducerIds(5))]);
        asked.applied((10, 3), &outcomes);
        assert_eq!((&mut done).now_or_never(), Some(Some(Verdict::Committed(Outcome::ProducerIds(5), 10))));
        assert_eq!((&mut lost).now_or_never(), None, "it may still come in this term");
        assert_eq!(asked.0.borrow().len(), 2);
        asked.applied((11, 4), &Bytes::new());
        assert_eq!((&mut lost).now_or_never(), Some(Some(Verdict::Lost)));
        asked.entries_missed();
        assert_eq!((&mut later).now_or_never(), Some(Some(Verdict::Unknown)));
        let mut newer = ask(12, 4);
        asked.applied((12, 4), &Bytes::from_static(br#"[[12,{"Later":{}}]]"#));
        assert_eq!((&mut newer).now_or_never(), Some(Some(Verdict::Unknown)), "it must not be sent again");
    }
}
