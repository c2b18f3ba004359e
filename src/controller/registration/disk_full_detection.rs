//! Finds out what the heartbeats tell about the disk of this broker. Others lead its partitions while it is full.

use super::OwnBroker;
use coreline_cluster::controller::broker_sessions::DiskState;
use std::rc::Rc;
use std::time::Duration;

/// The pause between two looks at the disk of this broker.
const LOOK: Duration = Duration::from_secs(1);
/// For how long a disk that was full must have had room before its broker gets partitions to lead. Otherwise they would go
/// round among disks that are nearly full.
const ROOM_FOR: Duration = Duration::from_secs(60);

impl OwnBroker {
    /// Looks again and again whether the disk of this broker is full, until the broker stops. Its heartbeats tell it. A node
    /// that is a cluster of its own has nobody to tell.
    pub async fn watch_disk(self: Rc<Self>, is_full: impl AsyncFn() -> bool) {
        let mut last_full: Option<Duration> = None;
        while !self.node.config.quorum.is_alone() && !self.leaves.get() {
            let disk = if is_full().await {
                last_full = Some(self.node.now());
                DiskState::Full
            } else if last_full.is_some_and(|full| self.node.now().saturating_sub(full) < ROOM_FOR) {
                DiskState::InDoubt
            } else {
                DiskState::HasRoom
            };
            self.disk.set(disk);
            self.node.runtime.sleep(LOOK).await;
        }
    }
}
