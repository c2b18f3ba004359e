//! The active controller demotes stalled brokers, and resigns if it is stalled itself. [`coreline_cluster::stalls::slow_broker_verdicts`] decides.

use super::Brokers;
use crate::node::FETCH_WAIT;
use coreline_cluster::controller::raft_node::RaftNode;
use coreline_cluster::controller::{ClusterImage, Command};
use coreline_cluster::stalls::Standing;
use coreline_cluster::stalls::self_check::{LeaderCore, Report};
use coreline_cluster::stalls::slow_broker_verdicts::Cluster;
use coreline_formats::ids::BrokerId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The cluster as the active controller sees it.
struct View<'a> {
    brokers: &'a Brokers,
    image: &'a ClusterImage,
}

impl Cluster for View<'_> {
    fn peers_of(&self, node: BrokerId) -> Vec<BrokerId> {
        // A controller without the broker role has other work, and often other hardware.
        let mut peers: Vec<BrokerId> = if self.image.brokers.contains_key(&node) {
            self.image.brokers.keys().copied().filter(|id| self.image.is_active(*id)).collect()
        } else {
            self.image.voters.values().map(|voter| voter.node).collect()
        };
        peers.retain(|peer| *peer != node);
        peers
    }

    fn followers_of(&self, (leader, core): LeaderCore) -> BTreeSet<BrokerId> {
        let (cores, mut followers) = (self.image.shards_of(leader), BTreeSet::new());
        if cores > 0 && self.image.is_active(leader) {
            let all = self.image.topics().flat_map(|topic| &topic.partitions);
            let led = all.filter(|partition| partition.leader == leader && partition.core_on(leader, cores) == core);
            followers.extend(led.flat_map(|partition| partition.isr.iter()).filter(|id| **id != leader));
        }
        followers
    }

    fn last_heartbeat(&self, broker: BrokerId) -> Option<Duration> {
        self.brokers.sessions().last_heard(broker).filter(|_| self.image.is_active(broker))
    }

    fn last_contacts(&self) -> BTreeMap<BrokerId, Duration> {
        let (image, me) = (self.image, self.brokers.node.node_id());
        let nodes = image.brokers.keys().copied().chain(image.voters.values().map(|voter| voter.node));
        let counts = |id: &BrokerId| *id != me && (image.is_active(*id) || !image.brokers.contains_key(id));
        self.brokers.quorum.followers().last_contacts(nodes.filter(counts), image.voters.values())
    }

    fn contact_interval(&self) -> Duration {
        // An observer asks again after each response, and a voter responds to the heartbeats of Raft.
        FETCH_WAIT.max(self.brokers.node.config.quorum.election_timeout / 2)
    }
}

impl Brokers {
    /// Takes the report of a node, if this one is the active controller. Returns how long a slow write takes on its peers.
    pub(crate) fn take_report(&self, node: BrokerId, report: Report) -> Option<Duration> {
        let image = self.node.image();
        let is_known = image.brokers.contains_key(&node) || image.voters.values().any(|voter| voter.node == node);
        if !is_known || !self.node.replica().raft(RaftNode::may_decide) {
            return None;
        }
        self.begin_term();
        let is_urgent = report.symptom.is_some() && self.standing_of(node) < Standing::Stalled;
        self.verdicts.borrow_mut().reported(node, report, self.node.now());
        if is_urgent {
            self.judge_stalls();
        }
        self.verdicts.borrow().usual_write(node, &View { brokers: self, image: &image }, self.node.now())
    }

    /// Judges all nodes, if this one is the active controller.
    pub(crate) fn judge_stalls(&self) {
        if !self.node.replica().raft(RaftNode::may_decide) {
            return;
        }
        self.begin_term();
        let new = self.verdicts.borrow_mut().judge(&View { brokers: self, image: &self.node.image() }, self.node.now());
        for (node, cause) in new {
            tracing::warn!("demoting node {node}: {cause}");
        }
        if !self.verdicts.borrow().demoted().is_empty() {
            self.demotions_due.notify_all();
        }
        // Every ISR change in the cluster would wait for this node.
        if self.standing_of(self.node.node_id()) >= Standing::Slow {
            self.quorum.offer_leadership();
        }
    }

    /// Returns what this node, as the active controller, holds against another one.
    pub(crate) fn standing_of(&self, node: BrokerId) -> Standing {
        self.verdicts.borrow().standing_of(node, self.node.now())
    }

    /// Commits the elections and ISR changes that follow from the verdicts, until the node stops. New topics and other
    /// elections may give partitions to a broker while it is demoted.
    pub(crate) async fn demote_brokers(&self) {
        let mut done = None;
        loop {
            self.demotions_due.notified().await;
            // The command visits all partitions, so it is repeated only if something has changed.
            let due =
                Some((self.node.image().index, self.brokers_in_doubt(), self.verdicts.borrow().demoted().clone()));
            if done != due && self.commands.commit(Command::DemoteBrokers, None).await.is_ok() {
                done = due;
            }
        }
    }
}
