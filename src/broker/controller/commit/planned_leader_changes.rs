//! Holds a command back until the leaders that it replaces have [handed over](coreline_cluster::controller::hand_overs). Other
//! commands pass it meanwhile.

use super::Committer;
use crate::controller::command_queue::{NotDone, Waiting};
use crate::controller::hand_over_claims::{Claim, SharedClaims};
use coreline_cluster::controller::hand_overs::{self, HandOver};
use coreline_cluster::controller::raft_node::RaftNode;
use coreline_cluster::controller::{ClusterImage, Command, CommandError, MetadataRecord};
use coreline_cluster::stalls::Standing;
use coreline_formats::error_code::ErrorCode;
use coreline_io::{Runtime, TaskGroup};
use std::rc::Rc;
use std::time::Duration;

/// How long a command waits for its hand-overs.
const READY_WITHIN: Duration = Duration::from_secs(5);
/// How often it is evaluated again meanwhile: the leader or its successor may have failed.
const LOOK_AGAIN: Duration = Duration::from_millis(250);

impl<R: Runtime> Committer<R> {
    pub(in crate::controller) fn claims(&self) -> &SharedClaims {
        &self.claims
    }

    /// Claims the hand-overs that the records of a command need. Returns one that the command must wait for, if there is one.
    pub(super) fn awaited_hand_over(
        &self,
        image: &ClusterImage,
        command: &Command,
        claim: &mut Option<Claim>,
        records: &[MetadataRecord],
    ) -> Option<HandOver> {
        let now = self.node.now();
        let works = |id| self.brokers.sessions().is_alive(id, now) && self.brokers.standing_of(id) != Standing::Stalled;
        let needed = hand_overs::needed(image, command, records, works);
        if needed.is_empty() {
            return None;
        }
        let until = claim.as_ref().map_or(now + READY_WITHIN, |claim| claim.until);
        // That broker stops in any case, and its partitions would only be without a leader for longer.
        if now >= until && matches!(command, Command::Heartbeat { serves: false, .. }) {
            return None;
        }
        if !claim.as_ref().is_some_and(|claim| self.claims.get().covers(claim.number, &needed)) {
            *claim = Some(self.claims.claim(needed, until));
        }
        self.claims.get().awaited(claim.as_ref()?.number, self.node.replica().raft(RaftNode::term))
    }

    /// Returns a command to the queue when its hand-overs may be ready, or refuses it if its time is over.
    pub(super) fn hold_back(&self, waiting: Waiting, HandOver { leader, successor, .. }: HandOver) {
        let claim = waiting.claim.as_ref().filter(|claim| self.node.now() < claim.until).map(|claim| claim.number);
        let Some(claim) = claim else {
            let message = format!(
                "Nothing was changed, because acknowledged records could be lost: broker {leader} has not confirmed within \
                 {} s that the new leaders, such as broker {successor}, have all its records. Check `coreline status`, and \
                 try again.",
                READY_WITHIN.as_secs()
            );
            let refusal = CommandError::new(ErrorCode::LeaderNotAvailable, message);
            return waiting.answer.send(Err(NotDone::Refused(refusal)));
        };
        let (node, claims, commands) = (Rc::clone(&self.node), Rc::clone(&self.claims), Rc::clone(&self.commands));
        let term = self.node.replica().raft(RaftNode::term);
        self.node.spawn(TaskGroup::Cluster, "planned leader change", async move {
            let is_ready = claims.until(|claims| claims.awaited(claim, term).is_none());
            coreline_io::within(&node.runtime, LOOK_AGAIN, is_ready).await;
            commands.resume(waiting);
        });
    }
}
