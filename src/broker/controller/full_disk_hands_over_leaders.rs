//! A leader whose disk is full refuses all writes, although other replicas may have room. So each broker tells the active
//! controller about its disk, and that one lets others lead.

use super::Controller;
use coreline_cluster::controller::Command;
use coreline_cluster::controller::broker_sessions::DiskState;
use coreline_cluster::controller::commands::Election;
use coreline_cluster::controller::elections::without_room;
use coreline_cluster::controller::raft_node::RaftNode;
use coreline_cluster::stalls::Standing;
use coreline_formats::ids::BrokerId;
use coreline_io::Runtime;
use std::rc::Rc;
use std::time::Duration;

/// The pause between two looks at the disk of this broker.
const LOOK: Duration = Duration::from_secs(1);
/// For how long a disk that was full must have had room before its broker gets partitions to lead. Otherwise they would go
/// round among disks that are nearly full.
const ROOM_FOR: Duration = Duration::from_secs(60);
/// How many partitions get another leader at the same time. Brokers with full disks have little room for the metadata.
const STEP: usize = 1000;
/// The pause between two steps.
const PAUSE: Duration = Duration::from_millis(500);
/// The pause after a refused step: the disk of the active controller may be full, too, and the log names each refusal.
const RETRY: Duration = Duration::from_secs(10);

impl<R: Runtime> Controller<R> {
    /// Looks again and again whether the disk of this broker is full, until the broker stops. Its heartbeats tell it. A node
    /// that is a cluster of its own has nobody to tell.
    pub async fn watch_disk(self: Rc<Self>, is_full: impl AsyncFn() -> bool) {
        let mut last_full: Option<Duration> = None;
        while !self.config.quorum.is_alone() && !self.leaves.get() {
            let disk = if is_full().await {
                last_full = Some(self.now());
                DiskState::Full
            } else if last_full.is_some_and(|full| self.now().saturating_sub(full) < ROOM_FOR) {
                DiskState::InDoubt
            } else {
                DiskState::HasRoom
            };
            self.disk.set(disk);
            self.runtime.sleep(LOOK).await;
        }
    }

    /// Returns what this node knows, as the active controller, of the disk of a broker. After a stall, free space is no
    /// reason to give it partitions to lead.
    pub(super) fn disk_of(&self, id: BrokerId) -> DiskState {
        match self.sessions.borrow().disk_of(id) {
            DiskState::HasRoom if self.standing_of(id) != Standing::Healthy => DiskState::InDoubt,
            reported => reported,
        }
    }
}

/// While this node is the active controller, gives partitions whose leaders have full disks to replicas with room.
pub(super) async fn leave_full_disks<R: Runtime>(controller: Rc<Controller<R>>) {
    let replica = Rc::clone(controller.replica());
    loop {
        replica.until(RaftNode::may_decide).await;
        controller.runtime.sleep(PAUSE).await;
        let partitions = without_room(&replica.image(), &|id| controller.disk_of(id), STEP);
        let count = partitions.len();
        if count == 0 {
            continue;
        }
        let command = Command::ElectLeaders { election: Election::WithRoom, partitions };
        match controller.commands.commit(command, None).await {
            Ok(_) => {
                tracing::warn!("moving leadership of {count} partitions, because the disks of their leaders are full")
            }
            Err(_) => controller.runtime.sleep(RETRY).await,
        }
    }
}
