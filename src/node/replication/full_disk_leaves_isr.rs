//! A follower whose disk has no room for new records leaves the in-sync replicas. Otherwise producers with `acks=all`
//! would wait for it until it counts as late, each time that its disk is full.
//!
//! It asks for that in the name of the leader, which does not know why the follower is late. The leader may end before the
//! controller gets the request. So another follower must stay in sync, and can lead then.

use super::common::CHANGES_MAX;
use crate::Shard;
use coreline_cluster::controller::commands::IsrChange;
use coreline_cluster::controller::{ClusterImage, Command};
use coreline_cluster::settings::in_sync_settings;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_io::sync::Notify;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// The partitions of other leaders for whose records there was no room here.
pub(super) struct FullDiskReplicas {
    shard: Rc<Shard>,
    /// Notified when a change of the in-sync replicas may be due.
    isr_due: Rc<Notify>,
    partitions: RefCell<BTreeSet<PartitionId>>,
}

impl FullDiskReplicas {
    pub(super) fn new(shard: &Rc<Shard>, isr_due: &Rc<Notify>) -> Rc<Self> {
        Rc::new(Self { shard: Rc::clone(shard), isr_due: Rc::clone(isr_due), partitions: RefCell::default() })
    }

    /// Notes that there was no room for new records of a partition that another broker leads.
    pub(super) fn note_full_disk(&self, id: PartitionId) {
        if self.partitions.borrow_mut().insert(id) {
            self.isr_due.notify_all();
        }
    }

    /// Leaves the in-sync replicas of such partitions, where producers can go on without this broker. Their leaders take it
    /// back once it has all records.
    pub(super) async fn leave_isr(&self) {
        let image = self.shard.image();
        let mut by_leader = BTreeMap::<BrokerId, Vec<IsrChange>>::new();
        // Any others are noted again in a second, when their records are refused again.
        for id in self.partitions.take().into_iter().take(CHANGES_MAX) {
            if let Some((leader, change)) = self.without_this_broker(&image, id) {
                by_leader.entry(leader).or_default().push(change);
            }
            self.shard.runtime.yield_if_due().await;
        }
        for (leader, changes) in by_leader {
            let Some(epoch) = image.brokers.get(&leader).map(|broker| broker.epoch) else { continue };
            // It is refused if the partition has changed since.
            let command = Command::AlterIsr { leader, epoch, changes };
            if let Err(error) = self.shard.controller.submit(command).await {
                tracing::debug!(%leader, "producers wait for this broker, although its disk is full: {error}");
            }
        }
    }

    /// Returns the leader of a partition, and the change that takes this broker out of the in-sync replicas. `None` if it is
    /// not among them, or if the partition needs it.
    fn without_this_broker(&self, image: &ClusterImage, id: PartitionId) -> Option<(BrokerId, IsrChange)> {
        let topic = image.topic_by_id(id.topic)?;
        let me = self.shard.node_id();
        let partition = topic.partition(id.index.0).filter(|partition| partition.isr.contains(&me))?;
        let others: Vec<BrokerId> = partition.isr.iter().copied().filter(|other| *other != me).collect();
        let rule = in_sync_settings(&self.shard.config, image, topic).rule(image, partition);
        if !rule.may_evict(&partition.isr, &others) {
            return None;
        }
        // -1 stands for any process of a broker that stays.
        let isr = others.into_iter().map(|other| (other, -1)).collect();
        let leader_epoch = partition.leader_epoch;
        let partition_epoch = partition.partition_epoch;
        Some((partition.leader, IsrChange { partition: id, leader_epoch, partition_epoch, isr }))
    }
}
