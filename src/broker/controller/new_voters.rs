//! Changes of the voters that somebody has asked for.

use super::Controller;
use super::command_queue::{Done, NotDone};
use coreline_cluster::controller::CommandError;
use coreline_cluster::controller::raft_node::RaftNode;
use coreline_cluster::controller::voters::Voter;
use coreline_config::Endpoint;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use coreline_formats::log::partition_metadata;
use coreline_io::Runtime;
use std::time::Duration;

/// How long a new voter may take to catch up.
const READY_WITHIN: Duration = Duration::from_secs(10);
/// How long a leader that has removed itself waits until another one leads.
const REPLACED_WITHIN: Duration = Duration::from_secs(10);
/// The pause before the next look at new voters.
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// Why a node that formats its directory itself gives no votes, after its node id in a message.
pub(super) const NAMES_NO_OTHER: &str = "list no other controller, so with an empty disk it would bootstrap a \
     separate cluster. List several controllers in controller.quorum.bootstrap.servers or controller.quorum.voters on \
     that node, and restart it";

impl<R: Runtime> Controller<R> {
    /// Adds voters and removes others, by their numbers in Raft, in one step. Each new voter must answer at its
    /// address, and have caught up with the metadata: the second voter of a quorum, for example, is needed for every
    /// later change, so a wrong address would stop the metadata for good.
    ///
    /// A node that formats its directory itself adds none: with an empty disk, it would begin another cluster.
    pub(super) async fn change_voters(&self, mut add: Vec<Voter>, remove: Vec<u64>) -> Done {
        if !add.is_empty() && !self.config.quorum.needs_others() {
            let message = format!(
                "The voters were not changed: the settings of node {}, the active controller, {NAMES_NO_OTHER}",
                self.config.node_id
            );
            return Err(NotDone::Refused(CommandError::new(ErrorCode::InvalidRequest, message)));
        }
        let until = self.now() + READY_WITHIN;
        for voter in &mut add {
            loop {
                // Whoever asks knows only the id of the directory, and the number of some does not follow from that.
                voter.id = self.followers.borrow().number_of(voter).unwrap_or(voter.id);
                let Some(problem) = self.obstacle(voter).await else { break };
                if !self.replica().raft(RaftNode::leads) {
                    return Err(NotDone::NotLeader);
                }
                if self.now() >= until {
                    let directory = partition_metadata::encode_id(TopicId(voter.directory));
                    let message = format!(
                        "The voters were not changed: node {} with directory {directory} {problem}",
                        voter.node
                    );
                    return Err(NotDone::Refused(CommandError::new(ErrorCode::RequestTimedOut, message)));
                }
                self.runtime.sleep(LOOK_AGAIN).await;
            }
        }
        let done = self.commands.change_voters(add, remove).await;
        if let Ok((_, index)) = &done
            && !self.replica().raft(RaftNode::is_voter)
        {
            // A single voter that is left decides alone only once it knows of the change. Until then it needs this node,
            // which may be stopped after the answer, to be elected and to commit its first entry.
            self.within(REPLACED_WITHIN, self.replica().until(|node| node.committed() > *index)).await;
        }
        done
    }

    /// Returns why a node cannot vote yet.
    pub(super) async fn obstacle(&self, voter: &Voter) -> Option<String> {
        if self.replica().raft(|node| node.voters().contains(&voter.id)) {
            return None;
        }
        if !self.followers.borrow().has_caught_up(voter.id, self.now()) {
            return Some("is not replicating the metadata of this cluster, or has not caught up yet".to_owned());
        }
        // It may have asked last before the levels of the cluster were raised.
        let supports =
            self.followers.borrow().levels_of(voter.id).map(|levels| levels.check_all(&self.image().features));
        if let Some(Err(unsupported)) = supports {
            return Some(unsupported.to_string());
        }
        // As in `address_of`, which does not know the node yet.
        let named = self.config.quorum.voters.iter().find(|named| named.node == voter.node.0);
        let told = || Endpoint { host: voter.host.clone(), port: voter.port };
        let address = named.map_or_else(told, |named| named.address.clone());
        let found = self.find(&address).await.and_then(|view| view.me);
        let answers = found.is_some_and(|found| found.id == voter.id);
        (!answers).then(|| format!("does not respond to the active controller at {address}"))
    }
}
