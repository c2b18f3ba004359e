//! Holds a command back until the leaders that it replaces have [handed over](coreline_cluster::controller::hand_overs). Other
//! commands pass it meanwhile.

use super::Committer;
use crate::command_queue::{NotDone, Waiting, Work};
use crate::hand_over_claims::{Claim, SharedClaims};
use coreline_cluster::controller::commands::Election;
use coreline_cluster::controller::hand_overs::{self, HandOver};
use coreline_cluster::controller::raft_node::RaftNode;
use coreline_cluster::controller::{ClusterImage, Command, CommandError, MetadataRecord};
use coreline_cluster::stalls::Standing;
use coreline_formats::error_code::ErrorCode;
use coreline_io::TaskGroup;
use std::rc::Rc;
use std::time::Duration;

/// How long a command waits for its hand-overs.
const READY_WITHIN: Duration = Duration::from_secs(5);
/// So long before the end of that time, a shutdown stops waiting for late successors, if it knows which they are.
const DISQUALIFY_EARLY: Duration = Duration::from_secs(1);
/// How often it is evaluated again meanwhile: the leader or its successor may have failed.
const LOOK_AGAIN: Duration = Duration::from_millis(250);

impl Committer {
    pub(crate) fn claims(&self) -> &SharedClaims {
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
        let term = self.node.replica().raft(RaftNode::term);
        // A leader without a free byte may be unable to follow the metadata, and so to respond.
        let is_mute = |hand_over: &HandOver| self.claims.get().late(hand_over.leader, term).is_none();
        if now >= until
            && matches!(command, Command::ElectLeaders { election: Election::WithRoom, .. })
            && needed.iter().all(is_mute)
        {
            return None;
        }
        if !claim.as_ref().is_some_and(|claim| self.claims.get().covers(claim.number, &needed)) {
            *claim = Some(self.claims.claim(needed, until));
        }
        self.claims.get().awaited(claim.as_ref()?.number, term)
    }

    /// Returns the records that must precede a shutdown which waits no longer; `None` while it does, and for other commands.
    pub(super) fn before_late_shutdown(
        &self,
        image: &ClusterImage,
        command: &Command,
        claim: Option<&Claim>,
    ) -> Option<Vec<MetadataRecord>> {
        let (Command::Heartbeat { id, serves: false, .. }, Some(claim)) = (command, claim) else { return None };
        let (claims, now) = (self.claims.get(), self.node.now());
        let late = claims.late(*id, self.node.replica().raft(RaftNode::term));
        let is_known = late.is_some_and(|late| late.version.number >= claim.number);
        if now < claim.until && !(is_known && now + DISQUALIFY_EARLY >= claim.until) {
            return None;
        }
        // A broker that has said nothing has failed.
        let Some(late) = late else { return Some(Vec::new()) };
        let records = hand_overs::disqualify(image, *id, late);
        if !records.is_empty() {
            tracing::warn!(
                "broker {id} is shutting down, and some of its followers lack acknowledged records: they will not lead. \
                 Partitions without a complete replica are offline until broker {id} returns"
            );
        }
        Some(records)
    }

    /// Returns a command to the queue when its hand-overs may be ready, or refuses it if its time is over.
    pub(super) fn hold_back(&self, waiting: Waiting, HandOver { leader, successor, .. }: HandOver) {
        let shuts_down = matches!(waiting.work, Work::Command(Command::Heartbeat { serves: false, .. }));
        let claim = waiting.claim.as_ref().filter(|claim| shuts_down || self.node.now() < claim.until);
        let claim = claim.map(|claim| claim.number);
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
