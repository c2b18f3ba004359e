//! Chooses the voter that leads the metadata quorum next, when its leader stops, stalls or has a full disk.

use super::Quorum;
use coreline_cluster::controller::raft_node::{Input, RaftNode};
use coreline_formats::cold::Order;
use std::time::Duration;

/// How long a leader that stops waits for its successor.
const SUCCESSOR_WITHIN: Duration = Duration::from_millis(300);

impl Quorum {
    /// Returns the numbers in Raft of the other voters that answer. The one with most entries comes last.
    fn successors(&self) -> Vec<u64> {
        let (mut others, now) = (self.node.replica().raft(RaftNode::progress), self.node.now());
        let followers = self.followers.borrow();
        others.retain(|voter| voter.id != self.node.id && followers.is_active(voter.id, now));
        others.order_by_key(|voter| voter.durable);
        others.iter().map(|voter| voter.id).collect()
    }

    /// Lets the voter lead that has most entries, if one answers. Returns false if there is none.
    pub(crate) fn offer_leadership(&self) -> bool {
        let Some(successor) = self.successors().pop() else { return false };
        self.node.step(Input::HandOver(successor));
        true
    }

    /// Lets a voter lead whose disk has room, if one says so. If the disks of all are full, another leader could not do
    /// more, and its election would take up room on each of them.
    pub(crate) async fn offer_leadership_with_room(&self) {
        for successor in self.successors().into_iter().rev() {
            let Some(address) = self.contacts.address_of(successor) else { continue };
            if self.contacts.find(&address).await.is_some_and(|view| view.has_room) {
                return self.node.step(Input::HandOver(successor));
            }
        }
    }

    /// Lets another voter lead before this node stops, so that the others need not wait for an election. Its vote may
    /// be needed for that.
    pub(crate) async fn hand_over_leadership(&self) {
        if self.offer_leadership() {
            let has_successor = self.node.replica().until(|node| !node.leads() && node.leader().is_some());
            self.node.within(SUCCESSOR_WITHIN, has_successor).await;
        }
    }
}
