//! What this node knows of the metadata quorum, for its metrics. Sends no requests.

use super::Controller;
use coreline_cluster::controller::voters::Voter;
use coreline_cluster::stalls::self_check::Symptom;
use coreline_formats::ids::BrokerId;

/// The metadata quorum, as one node sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuorumStatus {
    /// True if this node is the active controller.
    pub is_active: bool,
    /// Node id of the active controller, if one is known.
    pub leader: Option<BrokerId>,
    /// The term in Raft.
    pub term: u64,
    /// Index of the last committed entry that the node knows.
    pub committed: u64,
    /// For how long the node has not had all metadata of the active controller, in milliseconds.
    pub lag_ms: u64,
    /// True if the node has had them since its start.
    pub has_caught_up: bool,
    /// When it last had them, in milliseconds since the Unix epoch.
    pub caught_up_ms: i64,
    /// True if the vote of this node belongs to a data directory that it had before, and that may be gone.
    pub has_old_vote: bool,
    /// True if the disk had no room for changes of the metadata when the node last needed some.
    pub disk_is_full: bool,
    /// True if the node votes, and the active controller cannot reach it.
    pub is_unreached: bool,
    /// How many leaders the node has made, as the active controller, that may lack records.
    pub unclean_elections: u64,
    /// How many changes it has refused for a policy, and how many it has allowed with a warning.
    pub policy_violations: [u64; 2],
    /// What the node has found in its last check for stalls.
    pub symptom: Option<Symptom>,
}

impl Controller {
    /// Returns what this node knows of the metadata quorum; nothing before the start.
    pub fn status(&self) -> QuorumStatus {
        let Some(replica) = self.node.started_replica() else { return QuorumStatus::default() };
        let (image, (lag, has_caught_up)) = (self.node.image(), self.lag.measure());
        let is_old = |voter: &Voter| voter.node == self.node.node_id() && voter.id != self.node.id;
        let has_old_vote = image.voters.values().any(is_old);
        replica.raft(|node| {
            let is_active = node.may_decide();
            let known = |id| image.voters.get(&id).map(|voter| voter.node);
            let leader = if node.leads() { Some(self.node.node_id()) } else { node.leader().and_then(known) };
            let lag_ms = if is_active { 0 } else { lag.as_millis() as u64 };
            let caught_up_ms = self.node.runtime.wall_ms().saturating_sub_unsigned(lag_ms);
            QuorumStatus {
                is_active,
                leader,
                term: node.term(),
                committed: node.committed(),
                lag_ms,
                has_caught_up: is_active || has_caught_up,
                caught_up_ms,
                has_old_vote,
                disk_is_full: !replica.writer.has_room(),
                is_unreached: node.is_voter() && node.leader().is_some() && !node.is_led(),
                unclean_elections: self.committer.unclean_elections(),
                policy_violations: self.committer.policy_violations(),
                symptom: self.stalls.symptom(),
            }
        })
    }
}
