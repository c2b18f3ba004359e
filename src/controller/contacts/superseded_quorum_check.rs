//! Stops a voter whose quorum was replaced by `coreline quorum recover`. The lost voters may return, and a majority of them would
//! be a second cluster with the same ID. The new quorum does not know them, so they must ask.

use super::{Contacts, FIND_WITHIN};
use coreline_cluster::controller::node_messages::{NodeRequest, NodeResponse};
use coreline_cluster::controller::quorum_recovery::is_superseded;
use coreline_cluster::controller::raft_node::RaftNode;
use coreline_config::Endpoint;
use coreline_node::exit_codes::ExitReason;
use futures_util::future::join_all;
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(2);

impl Contacts {
    /// Asks the other controllers while this node votes, at first before any election can have ended.
    pub(crate) async fn watch_for_newer_quorum(&self) {
        loop {
            self.node.replica().until(RaftNode::is_voter).await;
            join_all(self.controllers().iter().map(|address| self.stop_if_superseded(address))).await;
            self.node.runtime.sleep(INTERVAL).await;
        }
    }

    async fn stop_if_superseded(&self, address: &Endpoint) {
        let request = NodeRequest::Find { cluster_id: self.node.directory.cluster_id() };
        if let Ok((NodeResponse::Found(other), _)) = self.ask(address, &request, &[], FIND_WITHIN).await
            && is_superseded(&self.node.view(), &other)
        {
            let message = format!(
                "the controller at {address} belongs to a quorum that was recovered without this node, which would form a second \
                 cluster. To join it, move meta.properties and __cluster_metadata-0 out of {}, and run `coreline storage format` \
                 with the cluster ID (and --no-initial-controllers, unless the configuration sets controller.quorum.voters; \
                 `storage add-disk` with several disks). The records of its partitions are kept. If the recovery was a mistake, \
                 stop that controller instead, and start this node again",
                self.node.config.data_dir.display()
            );
            (self.node.fatal)(ExitReason::Fenced, &message);
        }
    }
}
