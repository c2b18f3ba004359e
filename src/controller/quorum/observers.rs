//! Answers the nodes that [ask for metadata](crate::observer_fetch).

use super::Quorum;
use crate::node::FETCH_WAIT;
use coreline_cluster::controller::CommandError;
use coreline_cluster::controller::node_messages::Observer;
use coreline_cluster::controller::quorum_followers::Progress;
use coreline_cluster::controller::quorum_recovery::advice_for_two_histories;
use coreline_cluster::controller::raft_node::RaftNode;
use coreline_formats::error_code::ErrorCode;
use coreline_io::within;
use raft::eraftpb::Message;
use std::time::Duration;

impl Quorum {
    /// Returns why an observer that lacks the entry `next` cannot follow: it does not support the levels of this
    /// cluster, or has entries that this cluster has never committed. Without an answer it would wait for ever, and its
    /// registration with it.
    pub(crate) async fn refuse_observer(&self, observer: &Observer, next: u64) -> Option<CommandError> {
        let replica = self.node.replica();
        let committed = replica.raft(RaftNode::committed);
        let supports = observer.levels.check_all(&self.node.image().features);
        // A leader that was replaced does not know the newest entries.
        let may_follow = supports.is_ok() && next <= committed + 1;
        if may_follow || !replica.raft(RaftNode::may_decide) || !replica.still_leads().await {
            return None;
        }
        if let Err(unsupported) = supports {
            let message = format!("node {} {unsupported}", observer.node);
            return Some(CommandError::new(ErrorCode::UnsupportedVersion, message));
        }
        let message = format!(
            "this node has metadata up to entry {}, but the cluster only up to {committed}: the controllers have \
             bootstrapped a new cluster, or have lost changes. {}",
            next - 1,
            advice_for_two_histories("DIR")
        );
        Some(CommandError::new(ErrorCode::InconsistentClusterId, message))
    }

    /// Answers a [`NodeRequest::Fetch`] of an observer that lacks the entry `next`, and has `stored` on its disk: with
    /// the next message for it, or with nothing if there is nothing new within `wait`. Returns `None` if this node does
    /// not lead.
    pub(crate) async fn serve_observer(
        &self,
        observer: Observer,
        (next, stored): (u64, u64),
        wait: Duration,
    ) -> Option<Option<Message>> {
        let replica = self.node.replica();
        let until = self.node.now() + wait.min(FETCH_WAIT);
        if let Some(address) = &observer.controller {
            self.contacts.learn_address(&observer.as_voter(address));
        }
        let committed = replica.raft(RaftNode::committed);
        self.followers.borrow_mut().asked(&observer, Progress { stored, committed }, self.node.moment());
        loop {
            if !replica.raft(RaftNode::leads) {
                return None;
            }
            // Without a snapshot nobody could tell a new node who the first voters were.
            replica.ensure_snapshot(&self.helpers).await;
            if let Some(message) = replica.raft(|node| node.message_for_observer(observer.id, next)) {
                return Some(Some(message));
            }
            let left = until.saturating_sub(self.node.now());
            if left.is_zero() {
                return Some(None);
            }
            within(&self.node.runtime, left, replica.changed()).await;
        }
    }
}
