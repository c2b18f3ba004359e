//! Partitions whose files are damaged here, while other brokers have them, too: this broker leaves the replicas that
//! may lead, another one leads, and this one fetches everything again.
//!
//! ```text
//! damage found ─▶ the log is given up ─▶ LoseRecords ─┬─▶ another broker leads ─▶ files set aside ─▶ it follows, empty
//!                                                     └─▶ no other one can: it stays as it is, clients are refused
//! ```
//! A log of which only old records cannot be read stays in use until another broker leads. It is given up only if the other
//! replicas can do without it. Until then, another broker leads if a follower or a client is stuck at the damage.

use super::common::is_in_sync_again;
use crate::Shard;
use coreline_cluster::controller::commands::Election;
use coreline_cluster::controller::{ClusterImage, Command, CommandError, Outcome};
use coreline_cluster::settings::in_sync_settings;
use coreline_formats::cold::Gather;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_jobs::{Job, Kind};
use futures_util::future::select;
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// The pause before partitions are looked at again that could not be replaced: others may be back, or there is room.
const AGAIN: Duration = Duration::from_secs(5);

/// What an operator can do about a replica that cannot be replaced.
const NEXT_STEP: &str = "start the brokers of the other replicas, free disk space, or see the log of this broker";

/// Why partitions stay as they are.
type Refusals = BTreeMap<PartitionId, String>;

/// Replaces the damaged partitions of a shard.
pub(super) struct Repairs {
    shard: Rc<Shard>,
}

impl Repairs {
    pub(super) fn new(shard: &Rc<Shard>) -> Self {
        Self { shard: Rc::clone(shard) }
    }

    /// Replaces damaged partitions until the node stops.
    pub(super) async fn replace_damaged(self) {
        let store = &self.shard.store;
        let mut told = Refusals::new();
        let mut jobs: BTreeMap<PartitionId, Job> = BTreeMap::new();
        loop {
            // First, because a read may fail on one disk while another one is examined.
            let found = store.damage_found();
            self.let_another_lead().await;
            let has_failed_reads =
                store.look_into_failed_read(|id| self.can_be_spared(id), is_in_sync_again(&self.shard)).await;
            let damaged = store.damaged();
            let mut earlier = std::mem::take(&mut jobs);
            for id in &damaged {
                let track = || self.shard.jobs.track(Kind::Repair, self.shard.image().partition_name(*id));
                jobs.entry(*id).or_insert_with(|| earlier.remove(id).unwrap_or_else(track)).working();
            }
            drop(earlier);
            if damaged.is_empty() && !has_failed_reads {
                told.clear();
                found.await;
                continue;
            }
            let refusals = self.replace(damaged).await;
            for (id, why) in refusals.iter().filter(|(id, why)| told.get(*id) != Some(*why)) {
                let name = self.shard.image().partition_name(*id);
                tracing::warn!(
                    partition = %name,
                    "failed to replace a corrupt replica from another broker; will retry: {why}"
                );
            }
            for (job, why) in refusals.iter().filter_map(|(id, why)| Some((jobs.get(id)?, why))) {
                job.waits_for(format_args!("the corrupt replica cannot be replaced: {why}"), NEXT_STEP);
            }
            told = refusals;
            select(found, pin!(self.shard.runtime.sleep(AGAIN))).await;
        }
    }

    /// Has another in-sync replica lead a partition in which a reader is stuck at records that are damaged here. This one
    /// stays in sync: it has all others.
    async fn let_another_lead(&self) {
        let Some(id) = self.shard.store.find_stuck_reader(|id| self.could_another_lead(id)).await else { return };
        let election = Election::InPlaceOf(self.shard.node_id());
        let command = Command::ElectLeaders { election, partitions: vec![id] };
        let elected: Result<(), CommandError> = match self.shard.controller.submit(command).await {
            Ok(Outcome::Partitions(results)) => results.into_iter().collect(),
            Ok(other) => unreachable!("expected the outcome of an election, got {other:?}"),
            Err(error) => Err(error),
        };
        let name = self.shard.image().partition_name(id);
        match elected {
            Ok(()) => {
                tracing::warn!(
                    partition = %name,
                    "failed to serve corrupt records; leadership moved to another broker"
                )
            }
            Err(error) => {
                tracing::warn!(
                    partition = %name,
                    "failed to serve corrupt records, and failed to move leadership: {error}"
                );
            }
        }
    }

    /// Returns true if this broker leads a partition, and another replica is in sync while not all are.
    fn could_another_lead(&self, id: PartitionId) -> bool {
        self.shard.image().partition(id).is_some_and(|partition| {
            let in_sync = partition.isr.len();
            partition.leader == self.shard.node_id() && in_sync > 1 && in_sync < partition.replicas.len()
        })
    }

    /// Replaces what can be replaced now, and returns why the others cannot.
    pub(super) async fn replace(&self, damaged: Vec<PartitionId>) -> Refusals {
        let store = &self.shard.store;
        let lost: Vec<PartitionId> = damaged.iter().copied().filter(|id| !self.may_replace(*id)).collect();
        let mut refusals = self.leave(lost).await;
        for id in damaged.into_iter().filter(|id| self.may_replace(*id)) {
            if let Err(error) = store.set_damaged_aside(id, is_in_sync_again(&self.shard)).await {
                refusals.insert(id, error.message);
            }
        }
        refusals
    }

    /// Returns true if another broker leads a partition that is given up here, and this one cannot: it left the
    /// replicas that may, and nothing but a load brings it back.
    fn may_replace(&self, id: PartitionId) -> bool {
        self.shard.store.log(id).is_given_up() && is_led_without(&self.shard.image(), id, self.shard.node_id())
    }

    /// Returns true if the other replicas of a partition can do without this one while it is copied: all are in sync, and
    /// enough are left, also for producers with `acks=all`. So no two replicas are replaced at the same time.
    fn can_be_spared(&self, id: PartitionId) -> bool {
        let image = self.shard.image();
        let Some(topic) = image.topic_by_id(id.topic) else { return false };
        let Some(partition) = topic.partition(id.index.0) else { return false };
        let others: Vec<BrokerId> = partition.isr.iter().copied().filter(|id| *id != self.shard.node_id()).collect();
        let rule = in_sync_settings(&self.shard.config, &image, topic).rule_for_writes(&image, partition);
        partition.all_in_sync() && rule.is_enough_after_eviction(&others)
    }

    /// Leaves the replicas that may lead partitions. Those that this broker has to keep are loaded again when somebody
    /// asks for them: their files may be put back. Returns why it has to.
    async fn leave(&self, partitions: Vec<PartitionId>) -> Refusals {
        let store = &self.shard.store;
        let broker = self.shard.node_id();
        let epoch = self.shard.image().brokers.get(&broker).map(|known| known.epoch);
        let Some(epoch) = epoch.filter(|_| !partitions.is_empty()) else { return Refusals::new() };
        partitions.iter().for_each(|id| store.log(*id).give_up_damaged(true));
        let command = Command::LoseRecords { broker, epoch, partitions: partitions.clone(), log_ends: Vec::new() };
        let results = match self.shard.controller.submit(command).await {
            Ok(Outcome::Partitions(results)) => results,
            Ok(other) => unreachable!("expected the outcome of partitions, got {other:?}"),
            Err(error) => vec![Err(error); partitions.len()],
        };
        let refused = partitions.into_iter().zip(results).filter_map(|(id, result)| Some((id, result.err()?.message)));
        let refused: Refusals = refused.gather();
        refused.keys().for_each(|id| store.log(*id).give_up_damaged(false));
        refused
    }
}

/// Returns true if another broker than `me` leads a partition, and `me` is not among the replicas that may.
fn is_led_without(image: &ClusterImage, id: PartitionId, me: BrokerId) -> bool {
    image.partition(id).is_some_and(|partition| {
        let may_lead = partition.isr.contains(&me) || partition.eligible.contains(&me);
        !may_lead && image.leader_of(partition).is_some_and(|leader| leader != me)
    })
}
