//! Reports the logs of this shard to the active controller, where it [compares logs](coreline_cluster::controller::longest_log_and_unclean_elections):
//! in partitions that have no leader, and of which this broker is a replica outside the ISR. No other log is loaded for this.

use super::common::{CHANGES_MAX, own_partitions};
use crate::Shard;
use coreline_cluster::controller::elections::NO_LEADER;
use coreline_cluster::controller::longest_log_and_unclean_elections::{LogReport, NEVER_IN_SYNC, ReportedLog};
use coreline_cluster::controller::{ClusterImage, Command, PartitionImage};
use coreline_formats::ids::{BrokerId, LeaderEpoch, PartitionId};
use futures_util::future::select;
use std::collections::BTreeSet;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The pause before a log is reported again that could not be loaded, or whose report has not reached the controller.
const AGAIN: Duration = Duration::from_secs(1);

/// The partitions of this shard of which this broker is an eligible replica, or that wait for its report.
#[derive(Default)]
struct Candidacies {
    /// All of them.
    all: BTreeSet<PartitionId>,
    /// This process was in their ISR, and is eligible. A broker leaves the ISR when it registers, so it has not restarted since.
    uninterrupted: BTreeSet<PartitionId>,
    /// The active controller lacks a report.
    due: BTreeSet<PartitionId>,
}

/// Returns the leader epoch in which the controller waits for the report of `me`, if it does.
fn awaited_in(partition: &PartitionImage, me: BrokerId) -> Option<LeaderEpoch> {
    (partition.leader == NO_LEADER && partition.is_on(me) && !partition.isr.contains(&me))
        .then_some(partition.leader_epoch)
}

/// Reports the logs of a shard.
pub(super) struct LogReporter {
    shard: Rc<Shard>,
}

impl LogReporter {
    pub(super) fn new(shard: &Rc<Shard>) -> Self {
        Self { shard: Rc::clone(shard) }
    }

    /// Reports logs until the node stops.
    pub(super) async fn report_logs(self) {
        if self.shard.config.quorum.is_alone() {
            return;
        }
        self.shard.first_copies.load(&self.shard.runtime, &self.shard.image()).await;
        let mut candidacies = Candidacies::default();
        let mut seen = Arc::<ClusterImage>::default();
        loop {
            let image = self.shard.image();
            self.find_candidacies(&mut candidacies, &seen, &image).await;
            seen = image;
            // A broker is fenced until all its cores have opened their logs, and no load may write before that.
            let may_report = seen.is_active(self.shard.node_id());
            if may_report {
                let due: Vec<PartitionId> = std::mem::take(&mut candidacies.due).into_iter().collect();
                for partitions in due.chunks(CHANGES_MAX) {
                    self.send_log_reports(partitions, &mut candidacies).await;
                }
            }
            if self.shard.image().index != seen.index {
                continue;
            }
            let changed = self.shard.controller.changed();
            if may_report && !candidacies.due.is_empty() {
                select(pin!(changed), pin!(self.shard.runtime.sleep(AGAIN))).await;
            } else {
                changed.await;
            }
        }
    }

    async fn find_candidacies(&self, candidacies: &mut Candidacies, seen: &ClusterImage, image: &ClusterImage) {
        let me = self.shard.node_id();
        let concerns_me = |p: &PartitionImage| p.eligible.contains(&me) || awaited_in(p, me).is_some();
        for topic in image.changed_topics(seen).into_iter().filter_map(|(_, after)| after) {
            let earlier = seen.topic_by_id(topic.id);
            for (id, partition) in own_partitions(&self.shard, topic).filter(|(_, p)| concerns_me(p)) {
                let before = earlier.and_then(|before| before.partition(id.index.0));
                candidacies.all.insert(id);
                if before.is_some_and(|before| before.isr.contains(&me)) {
                    candidacies.uninterrupted.insert(id);
                }
                let awaited = awaited_in(partition, me);
                if awaited.is_some() && awaited != before.and_then(|before| awaited_in(before, me)) {
                    candidacies.due.insert(id);
                }
            }
            self.shard.runtime.yield_if_due().await;
        }
        let Candidacies { all, uninterrupted, due } = candidacies;
        all.retain(|id| image.partition(*id).is_some_and(|p| concerns_me(p) && self.shard.owns(p)));
        uninterrupted.retain(|id| all.contains(id) && image.partition(*id).is_some_and(|p| p.eligible.contains(&me)));
        // A new active controller has no reports.
        if image.term != seen.term {
            due.extend(all.iter().filter(|id| image.partition(**id).and_then(|p| awaited_in(p, me)).is_some()));
        }
    }

    /// Reports the logs of those partitions that still wait for it. Those that must be reported again are due afterwards.
    async fn send_log_reports(&self, partitions: &[PartitionId], candidacies: &mut Candidacies) {
        let store = &self.shard.store;
        let image = self.shard.image();
        let broker = self.shard.node_id();
        let awaited = |id: &PartitionId| Some((*id, awaited_in(image.partition(*id)?, broker)?));
        let awaited: Vec<(PartitionId, LeaderEpoch)> = partitions.iter().filter_map(awaited).collect();
        let Some(epoch) = image.last_epoch_of(broker).filter(|_| !awaited.is_empty()) else { return };
        // The logs load together.
        awaited.iter().for_each(|(id, _)| store.log(*id).start_load());
        let mut reports = Vec::with_capacity(awaited.len());
        for &(partition, leader_epoch) in &awaited {
            let is_uninterrupted = candidacies.uninterrupted.contains(&partition);
            // The store logs why a partition cannot be loaded.
            let found = store.log(partition).extent().await.ok();
            let log = found.map(|(end, high_watermark)| {
                let high_watermark =
                    if self.shard.first_copies.has(partition) { NEVER_IN_SYNC } else { high_watermark };
                ReportedLog { end, high_watermark, is_uninterrupted }
            });
            if log.is_none() {
                candidacies.due.insert(partition);
            }
            reports.push(LogReport { partition, leader_epoch, log });
            self.shard.runtime.yield_if_due().await;
        }
        if let Err(error) = self.shard.controller.submit(Command::ReportLogs { broker, epoch, reports }).await {
            tracing::debug!("failed to report logs to the active controller; will retry: {error}");
            candidacies.due.extend(awaited.iter().map(|(id, _)| *id));
        }
    }
}
