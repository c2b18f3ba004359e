//! A leader whose disk is full refuses all writes, although other replicas may have room. So each broker tells the active
//! controller about its disk, and that one lets others lead.

use super::Brokers;
use coreline_cluster::controller::Command;
use coreline_cluster::controller::commands::Election;
use coreline_cluster::controller::elections::without_room;
use coreline_cluster::controller::raft_node::RaftNode;
use std::rc::Rc;
use std::time::Duration;

/// How many partitions get another leader at the same time. Brokers with full disks have little room for the metadata.
const STEP: usize = 1000;
/// The pause between two steps.
const PAUSE: Duration = Duration::from_millis(500);
/// The pause after a refused step: the disk of the active controller may be full, too, and the log names each refusal.
const RETRY: Duration = Duration::from_secs(10);

impl Brokers {
    /// While this node is the active controller, gives partitions whose leaders have full disks to replicas with room.
    pub(crate) async fn leave_full_disks(&self) {
        let replica = Rc::clone(self.node.replica());
        loop {
            replica.until(RaftNode::may_decide).await;
            self.node.runtime.sleep(PAUSE).await;
            let partitions = without_room(&replica.image(), &|id| self.disk_of(id), STEP);
            let count = partitions.len();
            if count == 0 {
                continue;
            }
            let command = Command::ElectLeaders { election: Election::WithRoom, partitions };
            match self.commands.commit(command, None).await {
                Ok(_) => {
                    tracing::warn!(
                        "moving leadership of {count} partitions, because the disks of their leaders are full"
                    )
                }
                Err(_) => self.node.runtime.sleep(RETRY).await,
            }
        }
    }
}
