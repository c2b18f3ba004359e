//! Removes delegation tokens that have expired.

use super::Committer;
use coreline_cluster::controller::Command;
use coreline_cluster::controller::commands::SecurityCommand;
use coreline_cluster::controller::raft_node::RaftNode;
use coreline_config::keys;
use std::time::Duration;

impl Committer {
    /// Removes delegation tokens that have ended, while this node leads. Nobody can use them any more.
    pub(crate) async fn remove_ended_tokens(&self) {
        let interval = self.node.config.get(keys::DELEGATION_TOKEN_EXPIRY_CHECK_INTERVAL_MS).unsigned_abs();
        loop {
            self.node.runtime.sleep(Duration::from_millis(interval)).await;
            let now_ms = self.node.runtime.wall_ms();
            let ended = self.node.image().security.tokens.iter().filter(|(_, token)| token.has_ended(now_ms)).count();
            if ended > 0 && self.node.replica().raft(RaftNode::may_decide) {
                tracing::info!("removed {ended} expired delegation tokens");
                let command = Command::Security(SecurityCommand::RemoveEndedTokens { now_ms });
                drop(self.commands.commit(command, None).await);
            }
        }
    }
}
