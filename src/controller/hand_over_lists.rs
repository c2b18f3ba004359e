//! Brings the lists of [hand-overs](coreline_cluster::controller::hand_overs) from the active controller to the shards of each
//! broker. Brokers ask for them, because a controller cannot connect to a node that is only a broker.

use super::Controller;
use super::contacts::Leader;
use super::node::FETCH_WAIT;
use coreline_cluster::controller::hand_overs::{Late, List, Version};
use coreline_cluster::controller::node_messages::{NodeRequest, NodeResponse};
use coreline_cluster::controller::raft_node::RaftNode;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_node::cores::messages::{Reply, Request};
use coreline_shards::ShardId;
use futures_util::future::{Either, join_all, select};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// How long the active controller may take for a list.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// The pause after it has given none.
const RETRY: Duration = Duration::from_millis(100);

impl Controller {
    /// Notes for which list a broker is ready, and returns the current one as soon as it is another, or after a while. Returns
    /// `None` unless this node is the active controller.
    pub(super) async fn next_hand_overs(&self, broker: BrokerId, ready: Version, late: Late) -> Option<List> {
        let (replica, claims) = (self.node.replica(), self.committer.claims());
        let term = replica.raft(RaftNode::term);
        let decides = |node: &RaftNode| node.may_decide() && node.term() == term;
        if ready.term == term {
            claims.confirm(broker, ready);
        }
        if !late.replicas.is_empty() {
            // A broker that shuts down sends no more heartbeats.
            self.brokers.prolong_session(broker);
        }
        claims.note_late(broker, late);
        let is_other = pin!(claims.until(|claims| claims.version(broker, term) != ready));
        let is_replaced = pin!(replica.until(|node| !decides(node)));
        coreline_io::within(&self.node.runtime, FETCH_WAIT, select(is_other, is_replaced)).await;
        replica.raft(decides).then(|| claims.get().list(broker, term, replica.image().index))
    }

    /// Prepares the hand-overs of this broker until the node stops.
    pub(super) async fn follow_hand_overs(&self) {
        let replica = self.node.replica();
        let (mut applied, mut ready) = (Version::default(), Version::default());
        let mut late = Late::default();
        loop {
            let leader = replica.raft(|node| node.leader());
            let is_replaced = pin!(replica.until(|node| node.leader() != leader));
            let list = match select(pin!(self.ask_for_hand_overs(ready, late.clone(), applied.term)), is_replaced).await
            {
                Either::Left((list, _)) => list,
                Either::Right(_) => continue,
            };
            // A controller that was replaced may not know it yet.
            let Some(list) = list.filter(|list| list.version.term >= applied.term) else {
                self.node.runtime.sleep(RETRY).await;
                continue;
            };
            if list.version != ready {
                let is_late = std::mem::replace(&mut applied, list.version) == list.version;
                late = Late { version: applied, replicas: self.prepare_hand_overs(list, is_late).await };
                if late.replicas.is_empty() {
                    ready = applied;
                }
            }
        }
    }

    /// `term` is that of the last list that the shards have got.
    async fn ask_for_hand_overs(&self, ready: Version, late: Late, term: u64) -> Option<List> {
        let node = self.node.node_id();
        let address = match self.contacts.leader() {
            Leader::Here => return self.next_hand_overs(node, ready, late).await,
            Leader::At(address) => address,
            Leader::Unknown => return None,
        };
        let request = NodeRequest::HandOvers { cluster_id: self.node.directory.cluster_id(), node, ready, late };
        match self.contacts.ask(&address, &request, &[], ANSWER_WITHIN).await.ok()?.0 {
            NodeResponse::HandOvers(list) => Some(list),
            NodeResponse::Refused(error) if error.code == ErrorCode::UnsupportedVersion => {
                // A controller of an older version has no hand-overs, but those of its predecessor must end.
                self.node.runtime.sleep(ANSWER_WITHIN).await;
                let image = self.node.image();
                let version = Version { term: image.term, number: 0 };
                (image.term > term).then(|| List { version, index: image.index, partitions: Vec::new() })
            }
            _ => None,
        }
    }

    /// Gives a list to all shards. Returns the [late replicas](Late::replicas).
    async fn prepare_hand_overs(&self, list: List, is_late: bool) -> Vec<(PartitionId, BrokerId)> {
        self.publisher.published(list.index).await;
        // Without shards, this broker acknowledges nothing.
        let Some(mesh) = self.publisher.mesh() else { return Vec::new() };
        let partitions = Arc::new(list.partitions);
        let call = |shard| mesh.call(shard, Request::HandOver { partitions: Arc::clone(&partitions), is_late });
        let replies = join_all(ShardId::all(mesh.count()).map(call)).await;
        let late = |reply| if let Ok(Reply::HandOver { late }) = reply { late } else { Vec::new() };
        replies.into_iter().flat_map(late).collect()
    }
}
