//! Prepares the planned [hand-overs](coreline_cluster::controller::hand_overs) of the partitions that this shard leads.

use super::Leader;
use crate::replication::common::is_in_sync;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::voters::is_quorum_without;
use coreline_formats::ids::{BrokerId, LeaderEpoch, PartitionId};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long one call waits for successors. The list may have changed by then.
const WAIT: Duration = Duration::from_millis(100);
const LOOK_AGAIN: Duration = Duration::from_millis(1);

/// The partitions that are being handed over, each with the leader epoch and the end of the acknowledged records when that began. No later record
/// is acknowledged before all in-sync replicas have it.
pub(super) type HandOvers = BTreeMap<PartitionId, (LeaderEpoch, i64)>;

impl Leader {
    /// Returns true if `acks=1` counts as `acks=all` in a partition.
    ///
    /// When a whole cluster shuts down, no controller is left to arrange a hand-over, and any of the replicas may return first.
    pub(crate) fn is_handing_over(&self, id: PartitionId) -> bool {
        self.is_quorum_leaving.get()
            || self.shard.shutdown.is_requested()
            || self.hand_overs.borrow().contains_key(&id)
            || self.leaving.borrow().iter().any(|(follower, _)| is_in_sync(&self.shard, id, *follower))
    }

    /// Notes that a follower shuts down, and that no controller has taken it out of the ISR.
    pub(crate) fn follower_leaves(&self, follower: (BrokerId, i64)) {
        self.leaving.borrow_mut().insert(follower);
    }

    /// Forgets the shutdowns of followers that are fenced, or have registered again.
    pub(crate) fn forget_departed(&self, image: &ClusterImage) {
        self.leaving
            .borrow_mut()
            .retain(|(id, epoch)| image.brokers.get(id).is_some_and(|broker| !broker.fenced && broker.epoch == *epoch));
    }

    /// Notes whether so many voters are fenced brokers that the others are no quorum.
    pub(crate) fn watch_quorum(&self, image: &ClusterImage) {
        let is_fenced = |node: BrokerId| image.brokers.get(&node).is_some_and(|broker| broker.fenced);
        self.is_quorum_leaving.set(!image.voters.is_empty() && !is_quorum_without(&image.voters, is_fenced));
    }

    /// Begins the hand-overs of these partitions to their successors, and ends all others. Returns nothing once the
    /// successors have all that was acknowledged. Otherwise returns, after a short time, all replicas that lack records
    /// in the partitions whose successors do.
    pub(crate) async fn hand_over(&self, partitions: &[(PartitionId, BrokerId)]) -> Vec<(PartitionId, BrokerId)> {
        let shard = &self.shard;
        let image = self.shard.image();
        let mut listed = HandOvers::new();
        let mut awaited = Vec::new();
        for &(id, successor) in partitions {
            let led =
                image.partition(id).filter(|partition| partition.leader == shard.node_id() && shard.owns(partition));
            if let Some(epoch) = led.map(|partition| partition.leader_epoch) {
                let known = self.hand_overs.borrow().get(&id).copied().filter(|(known, _)| *known == epoch);
                let begun = known.unwrap_or_else(|| (epoch, self.acknowledged_end(id)));
                // Without a pause after the look at the log.
                self.hand_overs.borrow_mut().insert(id, begun);
                listed.insert(id, begun);
                awaited.push((id, successor, begun.1));
            }
            shard.runtime.yield_if_due().await;
        }
        self.hand_overs.replace(listed);
        let until = self.now() + WAIT;
        while let Some(&(id, successor, end)) = awaited.last() {
            if self.has_reached(id, successor, end) {
                awaited.pop();
                shard.runtime.yield_if_due().await;
            } else if self.now() < until {
                shard.runtime.sleep(LOOK_AGAIN).await;
            } else {
                break;
            }
        }
        let mut late = Vec::new();
        for (id, successor, end) in awaited {
            if let Some(partition) = image.partition(id).filter(|_| !self.has_reached(id, successor, end)) {
                let others = partition.replicas.iter().copied().filter(|other| *other != shard.node_id());
                let lacking = others.filter(|other| *other == successor || !self.has_reached(id, *other, end));
                late.extend(lacking.map(|other| (id, other)));
            }
            shard.runtime.yield_if_due().await;
        }
        late
    }

    /// Returns an offset above all records that this process has acknowledged, or is about to.
    fn acknowledged_end(&self, id: PartitionId) -> i64 {
        // A log is hidden while it moves.
        let committed = || self.led.borrow().get(&id).map_or(0, |led| led.end);
        self.shard.store.log(id).acknowledged_end().unwrap_or_else(committed)
    }

    fn has_reached(&self, id: PartitionId, successor: BrokerId, end: i64) -> bool {
        // A full disk may have taken back records, which were not acknowledged then.
        let end = end.min(self.acknowledged_end(id));
        let high_watermark = self.shard.store.log(id).local_end_offsets().map_or(0, |ends| ends.high_watermark.0);
        end <= high_watermark || self.look_at(id, |leading| leading.has_reached(successor, end)) == Some(true)
    }
}
