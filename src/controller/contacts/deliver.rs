//! Sends Raft's messages to other nodes. Each queue of the outbox has a task.

use super::Contacts;
use crate::outbox::Queue;
use bytes::Bytes;
use coreline_cluster::controller::node_messages::{NodeRequest, NodeResponse};
use coreline_cluster::controller::raft_node::Input;
use coreline_cluster::controller::raft_wire::encode_message;
use coreline_io::TaskGroup;
use coreline_node::peers::PeerError;
use raft::eraftpb::Message;
use std::rc::Rc;
use std::time::Duration;

/// How long a node may take to accept messages. Its answer does not wait for the disk.
const ACCEPT_WITHIN: Duration = Duration::from_secs(2);
/// The least speed at which a snapshot must arrive, in bytes a second.
const SNAPSHOT_SPEED: u64 = 1 << 20;
/// The pause after a node could not be reached.
const RETRY: Duration = Duration::from_millis(50);

impl Contacts {
    /// Starts a task for each queue.
    pub(crate) async fn deliver_messages(self: &Rc<Self>) {
        let replica = Rc::clone(self.node.replica());
        loop {
            for queue in replica.outbox.new_queues().await {
                self.node.spawn(TaskGroup::Cluster, "raft messages", Rc::clone(self).deliver(queue));
            }
        }
    }

    async fn deliver(self: Rc<Self>, queue: Rc<Queue>) {
        loop {
            let batch = queue.next_batch().await;
            let accepted = self.send_messages(queue.to, &batch).await;
            if queue.take_lost_snapshot() || batch.iter().any(Message::has_snapshot) {
                self.node.step(Input::SnapshotSent { to: queue.to, arrived: accepted });
            }
            if !accepted {
                self.node.step(Input::Unreachable(queue.to));
                self.node.runtime.sleep(RETRY).await;
            }
        }
    }

    async fn send_messages(&self, to: u64, batch: &[Message]) -> bool {
        let Some(address) = self.address_of(to) else { return false };
        let messages: Vec<Bytes> = batch.iter().map(encode_message).collect();
        let size: usize = messages.iter().map(Bytes::len).sum();
        let committed = self.node.replica().raft(|node| node.leads().then(|| node.committed()));
        let request =
            NodeRequest::Raft { cluster_id: self.node.directory.cluster_id(), sender: self.node.as_voter(), committed };
        let within = ACCEPT_WITHIN + Duration::from_secs(size as u64 / SNAPSHOT_SPEED);
        match self.ask(&address, &request, &messages, within).await {
            Ok((NodeResponse::Done, _)) => true,
            Ok((NodeResponse::Refused(error), _)) => {
                self.warn_once(&address, &error.message);
                false
            }
            Ok((other, _)) => {
                tracing::debug!(%address, "Raft's messages were not accepted: {other:?}");
                false
            }
            Err(error) => {
                tracing::debug!(%address, "Raft's messages were not sent: {error}");
                // A node that has taken the request is there, and only slow. Its certificate may lack the other
                // address, and after such a failure, this node does not connect to it at all for a moment.
                if !matches!(error, PeerError::Lost(_)) {
                    self.look_for(to).await;
                }
                false
            }
        }
    }
}
