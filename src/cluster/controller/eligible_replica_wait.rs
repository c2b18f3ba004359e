//! Keeps an eligible replica from replacing a leader whose end the active controller has not seen.
//!
//! An eligible replica lacks what was written with `acks=1` after it left the ISR. A crash of the leader may lose these
//! records, but a shutdown must not, and only a controller that has watched knows which of the two it was:
//!
//! ```text
//! event                                 ISR   eligible   leader
//! 1 and 2 shut down                     3     2          3, which acknowledges records alone
//! the controller shuts down, then 3     3     2
//! the controller and 2 start            3     2          none, however long 3 is away
//! 3 starts and reports its log          3     2          3
//! ```
//!
//! This needs a quorum that works without the other replicas. In a cluster of 3 nodes that all vote, the last one is left without a
//! quorum, treats `acks=1` as `acks=all`, and is therefore not awaited. To wait for it in case the others had lagged before they
//! stopped would keep a partition offline whenever that node is lost.
//!
//! The replica stays eligible, so it leads if the leader returns without its disk, or in an unclean election. Nothing is stored:
//! each active controller begins with the metadata that it finds.

use super::broker_list::BrokerList;
use super::image::{ClusterImage, PartitionImage};
use super::voters::is_quorum_without;
use coreline_formats::cold::Gather;
use coreline_formats::ids::{BrokerId, PartitionId};
use std::collections::BTreeMap;

/// Returns true if the voters are a quorum without the replicas that are out of sync.
fn has_quorum_without_others(image: &ClusterImage, partition: &PartitionImage) -> bool {
    is_quorum_without(&image.voters, |node| partition.is_on(node) && !partition.isr.contains(&node))
}

/// What the active controller found at the beginning of its term, and has not seen change since.
#[derive(Clone, Debug, Default)]
pub struct UnwatchedLeaders {
    term: u64,
    /// The epochs of the registrations whose processes have sent no heartbeat in this term.
    silent: BTreeMap<BrokerId, i64>,
    /// The ISR of each partition whose eligible replicas may lack acknowledged records.
    in_sync: BTreeMap<PartitionId, BrokerList>,
}

impl UnwatchedLeaders {
    /// Begins the term of `image`, unless it has begun. Call this before any command of the term is evaluated.
    pub fn begin_term(&mut self, image: &ClusterImage) {
        if std::mem::replace(&mut self.term, image.term) == image.term {
            return;
        }
        self.silent = image.brokers.iter().map(|(id, broker)| (*id, broker.epoch)).gather();
        self.in_sync.clear();
        for topic in image.topics() {
            let is_at_risk = |it: &PartitionImage| !it.eligible.is_empty() && has_quorum_without_others(image, it);
            let at_risk = topic.partitions.iter().enumerate().filter(|(_, it)| is_at_risk(it));
            self.in_sync.extend(at_risk.map(|(at, it)| (topic.partition_id(at), it.isr.clone())));
        }
    }

    /// Notes a heartbeat. That of a later process says nothing about the end of the one that has led.
    pub fn heard(&mut self, id: BrokerId, epoch: i64) {
        if self.silent.get(&id) == Some(&epoch) {
            self.silent.remove(&id);
        }
    }

    /// Notes that a partition has got a leader in this term.
    pub(super) fn forget(&mut self, id: PartitionId) {
        self.in_sync.remove(&id);
    }

    /// Returns true if a partition waits for a replica that was in sync: none of them was watched, or `has_reported` its log.
    pub(super) fn is_awaited(
        &self,
        image: &ClusterImage,
        id: PartitionId,
        has_reported: impl Fn(BrokerId) -> bool,
    ) -> bool {
        let Some((in_sync, partition)) = self.in_sync.get(&id).zip(image.partition(id)) else { return false };
        // One that has lost its records, or was removed from the cluster, brings nothing back.
        let is_complete = |broker: &BrokerId| partition.is_candidate(*broker) && image.brokers.contains_key(broker);
        let mut complete = in_sync.iter().copied().filter(is_complete).peekable();
        complete.peek().is_some() && complete.all(|broker| self.silent.contains_key(&broker) && !has_reported(broker))
    }
}
