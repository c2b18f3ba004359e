//! Notices at once that the process of the leader has ended: its machine then closes connections, and refuses new ones.
//! Without this, voters wait for the election timeout, as they do when a machine has lost its power.

use super::{Contacts, FIND_WITHIN, Leader};
use coreline_cluster::controller::node_messages::{NodeRequest, NodeResponse};
use coreline_cluster::controller::raft_node::{Input, RaftNode};
use coreline_io::within;
use coreline_node::peers::PeerError;
use futures_util::future::select;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// The pause after a question without a useful answer.
const RETRY: Duration = Duration::from_millis(50);
/// The time for which one voter at a time asks the others for their votes.
const TURN: Duration = Duration::from_millis(100);
/// After this many turns, the election timeout decides who asks next.
const TURNS_MAX: u32 = 10;

/// Returns true if the process of a leader has ended, as its answer tells to the question who leads.
fn has_ended(answer: &Result<NodeResponse, PeerError>, leader: u64) -> bool {
    match answer {
        // Another process may have begun in its place.
        Ok(NodeResponse::Found(view)) => view.leader != Some(leader),
        Err(PeerError::Unreachable(_)) => true,
        // Name servers may be slow for all voters at once, and these would elect one leader after the other.
        Err(PeerError::NoConnection(_)) => false,
        // A node that does not trust this one runs.
        Ok(_) | Err(PeerError::Lost(_) | PeerError::Distrust(_)) => false,
    }
}

impl Contacts {
    /// Watches the connection to the leader while this node votes and another one leads.
    pub(crate) async fn watch_leader(&self) {
        let replica = Rc::clone(self.node.replica());
        loop {
            replica.until(|node| node.is_voter() && !node.leads() && node.leader().is_some()).await;
            if let (Leader::At(address), Some(leader)) = (self.leader(), replica.raft(RaftNode::leader)) {
                let request = NodeRequest::Find { cluster_id: self.node.directory.cluster_id() };
                let answer = self.ask(&address, &request, &[], FIND_WITHIN).await.map(|(response, _)| response);
                let is_elsewhere = matches!(answer, Err(PeerError::Unreachable(_))) && self.look_for(leader).await;
                if has_ended(&answer, leader) && !is_elsewhere {
                    replica.step(Input::LeaderGone(leader));
                    self.ask_for_votes(leader).await;
                } else if let Ok(NodeResponse::Found(_)) = answer {
                    let is_closed = self.lines.questions.closed(&address);
                    select(pin!(is_closed), pin!(replica.until(|node| node.leader() != Some(leader)))).await;
                    continue;
                }
            }
            self.node.runtime.sleep(RETRY).await;
        }
    }

    /// Asks for votes until there is another leader. Those who have not noticed yet that the old one is gone refuse
    /// theirs, and without this the next attempt would come after a whole election timeout.
    async fn ask_for_votes(&self, gone: u64) {
        let replica = self.node.replica();
        let (earlier, others) = replica.raft(|node| {
            let others = || node.voters().iter().filter(|id| **id != gone);
            (others().filter(|id| **id < node.id()).count() as u32, others().count() as u32)
        });
        for turn in 0..TURNS_MAX {
            if within(&self.node.runtime, TURN, replica.until(|node| node.leader().is_some())).await.is_some() {
                return;
            }
            if turn % others.max(1) == earlier {
                replica.step(Input::Campaign);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::node_messages::QuorumView;

    #[test]
    fn a_leader_to_which_no_connection_opens_in_time_may_lead() {
        let view = |leader| Ok(NodeResponse::Found(QuorumView { leader, ..QuorumView::default() }));
        let why = || "why".to_owned();
        for (answer, expected) in [
            (view(Some(7)), false),
            (view(Some(8)), true),
            (view(None), true),
            (Err(PeerError::Unreachable(why())), true),
            (Err(PeerError::NoConnection(why())), false),
            (Err(PeerError::Distrust(why())), false),
            (Err(PeerError::Lost(why())), false),
        ] {
            assert_eq!(has_ended(&answer, 7), expected, "{answer:?}");
        }
    }
}
