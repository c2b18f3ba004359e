//! What the trouble of one of several disks means for the replicas on it. The other disks of the node are not affected.
//!
//! | disk | reaction |
//! | --- | --- |
//! | full, or much slower than those of other nodes | other in-sync replicas take over the leaderships; the leaders remove followers that hold them up |
//! | hung | the same, but its replicas leave the ISR themselves: a new leader cannot time a follower that never fetches |
//! | offline | its replicas also leave the ISR and the ELR, unless no other replica has all records |
//! | removed, replaced | the same; then they begin empty on other disks |

use super::common::CHANGES_MAX;
use super::following::Follower;
use super::leading::Leader;
use crate::Shard;
use crate::disks::{Absence, ShardDisks, Trouble};
use coreline_cluster::controller::commands::Election;
use coreline_cluster::controller::{Command, Outcome};
use coreline_formats::ids::PartitionId;
use coreline_pacing::backoff::Backoff;
use futures_util::future::select;
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// The pause before something is tried again.
const AGAIN: Duration = Duration::from_secs(1);
/// The longest pause between two hand-overs from a disk that is full or slow. The pause doubles up to this: if the disks of the
/// other replicas are no better, leadership must not go round among them.
const PAUSE_MAX: Duration = Duration::from_secs(64);

/// When the leaderships of a disk were last given away, the pause after that, and the pauses that follow.
type HandOvers = BTreeMap<u16, (Duration, Duration, Backoff)>;

/// Moves the replication of a shard away from troubled disks.
pub(super) struct TroubledDisks {
    shard: Rc<Shard>,
    leader: Rc<Leader>,
    follower: Rc<Follower>,
}

impl TroubledDisks {
    pub(super) fn new(shard: &Rc<Shard>, leader: &Rc<Leader>, follower: &Rc<Follower>) -> Self {
        Self { shard: Rc::clone(shard), leader: Rc::clone(leader), follower: Rc::clone(follower) }
    }

    /// Follows a partition into another store, until the node stops.
    pub(super) async fn follow_routes(self, disks: Rc<ShardDisks>) {
        loop {
            let changed = disks.changed.notified();
            for id in disks.take_rerouted() {
                assert!(
                    !self.leader.has(id) || self.follower.leader_of(id).is_none(),
                    "{id}: a leader does not follow"
                );
                self.follower.follow_again(id);
                self.leader.tell_store_again(id).await;
                self.shard.runtime.yield_if_due().await;
            }
            changed.await;
        }
    }

    /// Reacts to troubled disks until the node stops.
    pub(super) async fn leave_troubled_disks(self, disks: Rc<ShardDisks>) {
        let mut hand_overs = HandOvers::new();
        let mut settled_at = None;
        loop {
            let changed = disks.changed.notified();
            self.hand_over_leaderships(&disks, &mut hand_overs).await;
            self.demote_hung(&disks).await;
            // There may be 100,000 replicas, and nothing changes for them without new metadata or another failure.
            let state = Some((self.shard.image().index, disks.disks.online().count()));
            if settled_at != state && self.leave_offline(&disks).await {
                settled_at = state;
            }
            if disks.disks.dirs.iter().all(|dir| dir.trouble(self.shard.runtime.now()).is_none()) {
                changed.await;
            } else {
                select(changed, pin!(self.shard.runtime.sleep(AGAIN))).await;
            }
        }
    }

    async fn hand_over_leaderships(&self, disks: &ShardDisks, hand_overs: &mut HandOvers) {
        let now = self.shard.runtime.now().since_start();
        let is_alive = |trouble: &Trouble| *trouble > Trouble::Hung;
        let troubled: Vec<_> =
            disks.troubles().filter_map(|(disk, trouble)| Some((disk, trouble.filter(is_alive)?))).collect();
        for (disk, trouble) in troubled {
            if trouble == Trouble::Slow && !disks.disks.dir(disk).is_slower_than_peers(self.shard.runtime.now()) {
                continue;
            }
            let last = hand_overs.get(&disk).copied().filter(|(at, pause, _)| now < *at + *pause + PAUSE_MAX);
            if last.is_some_and(|(at, pause, _)| now < at + pause) {
                continue;
            }
            let image = self.shard.image();
            let can_leave = |id: &PartitionId| {
                disks.route(*id) == Some(disk) && image.partition(*id).is_some_and(|partition| partition.isr.len() > 1)
            };
            let led: Vec<PartitionId> = self.leader.partitions().into_iter().filter(can_leave).collect();
            if !led.is_empty() {
                let mut backoff = last.map_or(Backoff::new(AGAIN, PAUSE_MAX), |(_, _, backoff)| backoff);
                let pause = backoff.next_pause();
                hand_overs.insert(disk, (now, pause, backoff));
                let why = disks.disks.dir(disk).describe(trouble);
                tracing::warn!(partitions = led.len(), "moving leadership to other brokers: {why}");
            }
            for partitions in led.chunks(CHANGES_MAX) {
                let election = Election::InPlaceOf(self.shard.node_id());
                self.submit_for(Command::ElectLeaders { election, partitions: partitions.to_vec() }).await;
            }
        }
    }

    async fn demote_hung(&self, disks: &ShardDisks) {
        let image = self.shard.image();
        let broker = self.shard.node_id();
        let mut in_sync = Vec::new();
        for id in disks.hung() {
            let isr = image.partition(id).map(|partition| &partition.isr);
            in_sync.extend(isr.is_some_and(|isr| isr.len() > 1 && isr.contains(&broker)).then_some(id));
            self.shard.runtime.yield_if_due().await;
        }
        let epoch = image.last_epoch_of(broker).unwrap_or(-1);
        for partitions in in_sync.chunks(CHANGES_MAX).map(<[_]>::to_vec) {
            self.submit_for(Command::DemoteReplicas { broker, epoch, partitions }).await;
        }
    }

    /// Returns false if something must be tried again although the metadata does not change.
    async fn leave_offline(&self, disks: &Rc<ShardDisks>) -> bool {
        let image = self.shard.image();
        let broker = self.shard.node_id();
        let mut leaving = Vec::new();
        let mut lost = Vec::new();
        for (id, absence) in disks.offline() {
            let Some(partition) = image.partition(id) else { continue };
            match (absence, partition.is_candidate(broker)) {
                (Absence::Waiting, false) => {}
                (Absence::Removed | Absence::Lost, false) => disks.make_again(id),
                (Absence::Lost, true) if self.shard.config.quorum.is_alone() => {
                    let name = image.partition_name(id);
                    tracing::warn!("the records of {name} are lost with the replaced disk; it begins again, empty");
                    disks.make_again(id);
                }
                (Absence::Lost, true) => lost.push(id),
                (_, true) if partition.isr.len() + partition.eligible.len() > 1 => leaving.push(id),
                (_, true) => {}
            }
            self.shard.runtime.yield_if_due().await;
        }
        let epoch = image.last_epoch_of(broker).unwrap_or(-1);
        let mut is_settled = true;
        for partitions in leaving.chunks(CHANGES_MAX).map(<[_]>::to_vec) {
            let command = Command::LoseRecords { broker, epoch, partitions, log_ends: Vec::new() };
            is_settled &= self.submit_for(command).await.is_some_and(|done| done.iter().all(|done| *done));
        }
        for partitions in lost.chunks(CHANGES_MAX) {
            let done = self.submit_for(Command::LoseReplicas { broker, epoch, partitions: partitions.to_vec() }).await;
            is_settled &= done.is_some();
            // At once: after an unclean election, this broker would be a candidate again.
            for (id, _) in partitions.iter().zip(done.unwrap_or_default()).filter(|(_, done)| *done) {
                disks.make_again(*id);
                if image.partition(*id).is_some_and(|before| before.isr.len() + before.eligible.len() == 1) {
                    tracing::warn!(
                        "{} has no leader, because its only complete replica was on the replaced disk; to continue \
                         without the lost records, run kafka-leader-election --election-type unclean",
                        image.partition_name(*id)
                    );
                }
            }
        }
        disks.place().await;
        is_settled
    }

    /// Returns whether a command was carried out for each of its partitions; `None` if the controller has not looked at it.
    async fn submit_for(&self, command: Command) -> Option<Vec<bool>> {
        match self.shard.controller.submit(command).await {
            Ok(Outcome::Partitions(results)) => Some(results.iter().map(Result::is_ok).collect()),
            Ok(other) => unreachable!("expected the outcome of partitions, got {other:?}"),
            Err(error) => {
                tracing::debug!("the replicas of a troubled disk stay as they are: {error}");
                None
            }
        }
    }
}
