//! Replication of the partitions of one shard. It drives the state machines of [`coreline_cluster::replication`].
//!
//! A core of a follower has one connection to each core of a leader that owns some of its partitions, and one more
//! while it is far behind in some of them. Usually that is one core of each other broker: a partition is on the same
//! core everywhere, unless the numbers of cores differ, or a broker has moved its replica.
//!
//! [`Replication`] applies the metadata to parts that own their data. A part holds handles only to parts that come earlier in
//! this table, so calls go one way.
//!
//! | module | main type | purpose |
//! | --- | --- | --- |
//! | `common` | | what several parts ask of the shard and the metadata |
//! | `throttles` | `Throttles` | limits what is sent and taken in for replicas that are not in sync |
//! | `sessions` | `Sessions` | the connections of followers |
//! | `full_disk_leaves_isr` | `FullDiskReplicas` | leaves the in-sync replicas while the disk has no room |
//! | `epoch_renewals` | `EpochRenewals` | new leader epochs, after a full disk has rejected batches that followers may have |
//! | `guarded_truncation`, `log_reports` | `TruncationGuard`, `LogReporter` | keep a leader that has lost records from deleting those of other replicas |
//! | `follower_missed_tombstones` | `CheckedLogs` | followers that have missed tombstones or markers begin again |
//! | `stuck_followers` | `StuckFollowers` | reports followers that do not advance, as jobs |
//! | `corrupt_replica_repair` | `Repairs` | partitions whose files are damaged here |
//! | `leading` | `Leader` | partitions that this broker leads: high watermarks, in-sync replicas, stalled followers |
//! | `serve_follower_fetches` | `Server` | answers followers |
//! | `following` | `Follower` | fetches from leaders: new records, and partitions that are far behind |
//! | `stuck_reassignments` | `Reassignments` | reports whether reassignments advance |
//! | `replicas_on_failed_disks` | `TroubledDisks` | gives up the replicas of one of several disks that has failed, hangs, or is full |

mod common;
mod corrupt_replica_repair;
mod epoch_renewals;
mod follower_missed_tombstones;
mod following;
mod full_disk_leaves_isr;
mod guarded_truncation;
mod leading;
mod log_reports;
mod replicas_on_failed_disks;
mod serve_follower_fetches;
mod sessions;
mod stuck_followers;
mod stuck_reassignments;
mod throttles;

pub(crate) use serve_follower_fetches::Served;

use crate::Shard;
use common::{FetchSettings, LeaderCore, own_partitions, spawn};
use coreline_cluster::controller::elections::ElectionSettings;
use coreline_cluster::controller::{ClusterImage, PartitionImage, TopicImage};
use coreline_cluster::replication::leading::lag_metrics::Lags;
use coreline_cluster::settings::in_sync_settings;
use coreline_cluster::stalls::Thresholds;
use coreline_cluster::stalls::missed_checks::MissedChecks;
use coreline_cluster::stalls::self_check::CoreSample;
use coreline_config::keys;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_formats::protocol::replica_fetch::ReplicaFetchRequest;
use coreline_io::Monotonic;
use coreline_store::{CommitHook, DoubtHook, HandOverHook, Offer, OfferHook};
use corrupt_replica_repair::Repairs;
use epoch_renewals::EpochRenewals;
use following::Follower;
use full_disk_leaves_isr::FullDiskReplicas;
use guarded_truncation::TruncationGuard;
use leading::Leader;
use log_reports::LogReporter;
use replicas_on_failed_disks::TroubledDisks;
use serve_follower_fetches::Server;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use stuck_reassignments::Reassignments;
use throttles::Throttles;

/// The replication of one shard. Lives as long as the shard.
pub struct Replication {
    shard: Rc<Shard>,
    throttles: Rc<RefCell<Throttles>>,
    renewals: Rc<EpochRenewals>,
    leader: Rc<Leader>,
    server: Rc<Server>,
    follower: Rc<Follower>,
    /// The replicated partitions that this shard neither leads nor follows: they have no leader, or that one is fenced.
    leaderless: RefCell<BTreeSet<PartitionId>>,
    /// The metadata that was applied last.
    seen: RefCell<Arc<ClusterImage>>,
    /// How often settings in the file of this node had changed then.
    seen_changes: Cell<usize>,
    missed_checks: RefCell<MissedChecks>,
}

impl std::fmt::Debug for Replication {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let led = self.leader.partitions().len();
        let followed = self.follower.partitions().len();
        f.debug_struct("Replication").field("led", &led).field("followed", &followed).finish_non_exhaustive()
    }
}

impl Replication {
    /// Starts the replication of a shard. Call this once per shard: it subscribes to events of the store.
    pub(crate) fn start(shard: &Rc<Shard>) -> Rc<Self> {
        let thresholds = Thresholds::from_millis(shard.config.get(keys::STALL_THRESHOLD_MS));
        let fetch_wait = Duration::from_millis(FetchSettings::of(shard).wait_ms.unsigned_abs().into());
        // A part gets handles only to parts that exist already, so calls between them cannot form a cycle.
        let throttles = Rc::default();
        let sessions = Rc::default();
        let isr_due = Rc::default();
        let truncations = Rc::<TruncationGuard>::default();
        let full_disk_replicas = FullDiskReplicas::new(shard, &isr_due);
        let leader = Leader::new(shard, &sessions, &full_disk_replicas, &isr_due, thresholds, fetch_wait);
        let silence_max = fetch_wait + thresholds.silent();
        let follower = Follower::new(shard, &throttles, &full_disk_replicas, Rc::clone(&truncations), silence_max);
        let this = Rc::new(Self {
            shard: Rc::clone(shard),
            server: Server::new(shard, &sessions, &leader, &throttles),
            leader: Rc::clone(&leader),
            follower: Rc::clone(&follower),
            throttles,
            renewals: Rc::default(),
            leaderless: RefCell::default(),
            seen: RefCell::default(),
            seen_changes: Cell::default(),
            missed_checks: RefCell::new(MissedChecks::new(thresholds)),
        });
        let committed = Rc::downgrade(&leader);
        let moved = Rc::downgrade(&leader);
        let hook: CommitHook = Rc::new(move |id, end| {
            if let Some(leader) = committed.upgrade() {
                leader.committed(id, end.0);
            }
        });
        shard.store.set_up(move |store| store.on_commit(Rc::clone(&hook)));
        shard.store.on_high_watermark(Rc::new(move |id, _| {
            if let Some(leader) = moved.upgrade() {
                leader.offsets_moved(id);
            }
        }));
        let asked = Rc::downgrade(&leader);
        let hook: HandOverHook = Rc::new(move |id| asked.upgrade().is_some_and(|leader| leader.is_handing_over(id)));
        shard.store.set_up(move |store| store.replicate_during_hand_overs(Rc::clone(&hook)));
        let consulted = Rc::downgrade(&leader);
        shard
            .lease
            .consult_followers(Box::new(move |id| consulted.upgrade().is_none_or(|leader| leader.is_followed(id))));
        let weak = Rc::downgrade(shard);
        let is_in_doubt: DoubtHook = Rc::new(move |id| weak.upgrade().is_some_and(|shard| shard.is_in_doubt(id)));
        shard.store.set_up(move |store| store.pause_retention_in_doubt(Rc::clone(&is_in_doubt)));
        spawn(shard, "stalled followers", Rc::clone(&leader).watch_followers());
        spawn(shard, "replicas", Rc::clone(&this).follow_images());
        spawn(shard, "in-sync replicas", Rc::clone(&leader).keep_isr());
        spawn(shard, "damaged replicas", Repairs::new(shard).replace_damaged());
        if let Some(disks) = shard.store.several() {
            let troubled_disks = || TroubledDisks::new(shard, &leader, &follower);
            spawn(shard, "routes to disks", troubled_disks().follow_routes(Rc::clone(disks)));
            spawn(shard, "sick disks", troubled_disks().leave_troubled_disks(Rc::clone(disks)));
        }
        spawn(shard, "reassignments", Reassignments::new(shard, &leader).watch_reassignments());
        spawn(shard, "shutdown notice", Rc::clone(&follower).announce_shutdown());
        spawn(shard, "setbacks of followers", follower.expire_jobs());
        spawn(shard, "log reports", LogReporter::new(shard).report_logs());
        spawn(shard, "refused truncations", truncations.report_refusals(Rc::clone(shard)));
        spawn(shard, "new leader epochs", Rc::clone(&this.renewals).run(Rc::clone(shard)));
        this
    }

    /// Notes that a request of `peer` has arrived, and ends the wait of the one before. The returned future answers it;
    /// the caller completes the futures of a connection in order. `streams` applies to a new session.
    pub(crate) fn serve(
        &self,
        request: ReplicaFetchRequest,
        streams: bool,
        peer: SocketAddr,
    ) -> impl Future<Output = Served> + 'static {
        self.server.serve(request, streams, peer)
    }

    /// Takes over the node's lease, if it has one yet, and returns what this shard has measured since the last check for stalls.
    /// `usual_write` is how long a slow write takes on the other nodes.
    pub fn check(&self, lease: Option<Monotonic>, usual_write: Duration) -> CoreSample {
        let shard = &self.shard;
        let now = self.shard.runtime.now();
        if self.missed_checks.borrow_mut().checked(now.since_start()) {
            // Whatever has stopped core 0 here may have stopped it on the leaders, too, and may be over there.
            self.follower.forget_stall_notices();
        }
        lease.into_iter().for_each(|until| shard.lease.renew(until));
        if !shard.lease.holds(now) {
            self.leader.refuse_in_doubt();
        }
        let writes = shard.store.write_times().map(|times| times.sample(now.since_start())).unwrap_or_default();
        self.leader.writes_took(writes.finished, now.since_start());
        let writes_to_several =
            shard.store.several().map(|disks| disks.compare_writes(usual_write)).unwrap_or_default();
        CoreSample { writes, writes_to_several, silent_leaders: self.follower.silent_leaders(now) }
    }

    /// Ends the lease and returns true if the core that checks this one has stopped: no new metadata can arrive.
    pub(crate) fn notice_missed_checks(&self) -> bool {
        // In a cluster, the checks are due before the first request is served. A single node has none.
        if self.shard.config.quorum.is_alone() {
            return false;
        }
        let mut checks = self.missed_checks.borrow_mut();
        let was_known = checks.has_stopped();
        let has_stopped = checks.look(self.shard.runtime.now().since_start());
        if has_stopped && !was_known {
            tracing::warn!("core 0 is not responding; check what it is busy with, and what else runs on its CPU");
            self.shard.lease.renew(Monotonic::default());
        }
        has_stopped
    }

    /// Prepares the planned changes of leaders. Returns the replicas that lack records which this shard has acknowledged.
    pub async fn hand_over(&self, partitions: &[(PartitionId, BrokerId)]) -> Vec<(PartitionId, BrokerId)> {
        self.leader.hand_over(partitions).await
    }

    /// Resumes the replication of a partition whose move to another core has failed.
    pub fn partition_stays(&self, id: PartitionId) {
        self.follower.follow_again(id);
        let leader = Rc::clone(&self.leader);
        spawn(&self.shard, "lead again", async move { leader.tell_store_again(id).await });
    }

    /// Returns true if the leadership of some partition of this shard is [in doubt](crate::leader_lease).
    pub fn may_be_replaced(&self) -> bool {
        self.leader.may_be_replaced()
    }

    /// Returns how far the followers of this shard's partitions are behind. Calls `pause` after each short step.
    pub async fn report(&self, pause: &impl AsyncFn()) -> Lags {
        self.leader.report(pause).await
    }

    /// Lets leaders send batches while they write them.
    fn offer_uncommitted(self: &Rc<Self>) {
        let this = Rc::downgrade(self);
        let hook: OfferHook = Rc::new(move |id, offer| match (this.upgrade(), offer) {
            (Some(this), Offer::Extended { is_light }) => this.leader.wake_followers(id, is_light),
            (Some(this), Offer::Retracted(epoch)) => this.renewals.request(id, epoch),
            (None, _) => {}
        });
        self.shard.store.set_up(move |store| store.offer_uncommitted(Rc::clone(&hook)));
    }

    /// Returns the shard.
    pub(crate) fn shard(&self) -> &Rc<Shard> {
        &self.shard
    }

    async fn follow_images(self: Rc<Self>) {
        // A broker is fenced until all its cores have opened their logs. Before that, a follower must not write: the
        // journal of another core may still have old records of the partition that count (`LogStore::disown`).
        while !self.shard.image().is_active(self.shard.node_id()) {
            self.shard.controller.changed().await;
        }
        self.offer_uncommitted();
        loop {
            self.follow_image().await;
            // Newer metadata may have come meanwhile.
            let has_same_settings = self.seen_changes.get() == self.shard.config.changes();
            if self.seen.borrow().index == self.shard.image().index && has_same_settings {
                self.shard.controller.changed().await;
            }
        }
    }

    /// Applies the newest metadata: who leads the partitions of this shard.
    async fn follow_image(self: &Rc<Self>) {
        let image = self.shard.image();
        let seen = self.seen.borrow().clone();
        let changes = self.shard.config.changes();
        let has_same_settings = self.seen_changes.replace(changes) == changes;
        if image.index == seen.index && seen.index > 0 && has_same_settings {
            return;
        }
        self.leader.watch_quorum(&image);
        self.leader.forget_departed(&image);
        self.throttles.borrow_mut().update(&seen, &image, self.shard.node_id(), self.shard.runtime.now().since_start());
        // The address of a leader, a rack or a setting about in-sync replicas may have changed.
        let is_same = has_same_settings
            && image.brokers == seen.brokers
            && image.broker_shards == seen.broker_shards
            && image.broker_configs == seen.broker_configs;
        for (before, after) in image.changed_topics(&seen) {
            if let Some(after) = after {
                self.follow_partitions(&image, after, own_partitions(&self.shard, after)).await;
            }
            if let Some(before) = before {
                self.forget_partitions(before, after.filter(|after| after.id == before.id));
            }
        }
        if !is_same {
            // Only the partitions of this shard: during a failover, every core of the cluster comes here.
            for ids in self.replicated().chunk_by(|a, b| a.topic == b.topic) {
                let Some(topic) = image.topic_by_id(ids[0].topic) else { continue };
                let partitions = ids.iter().filter_map(|id| Some((*id, topic.partition(id.index.0)?)));
                self.follow_partitions(&image, topic, partitions).await;
            }
        }
        *self.seen.borrow_mut() = image;
    }

    /// Returns the partitions of this shard that have other replicas, in order.
    fn replicated(&self) -> Vec<PartitionId> {
        let mut ids = [self.leader.partitions(), self.follower.partitions()].concat();
        ids.extend(&*self.leaderless.borrow());
        // This sort merges the three sorted parts.
        ids.sort();
        ids
    }

    async fn follow_partitions(
        self: &Rc<Self>,
        image: &ClusterImage,
        topic: &TopicImage,
        partitions: impl Iterator<Item = (PartitionId, &PartitionImage)>,
    ) {
        // To find out the settings of a topic takes some microseconds, and it may have ten thousand partitions.
        let found = OnceCell::new();
        let settings = || *found.get_or_init(|| in_sync_settings(&self.shard.config, image, topic));
        for (id, partition) in partitions {
            self.follow_partition(image, id, partition, &settings);
            self.shard.runtime.yield_if_due().await;
        }
        self.shard.runtime.yield_if_due().await;
    }

    fn follow_partition(
        self: &Rc<Self>,
        image: &ClusterImage,
        id: PartitionId,
        partition: &PartitionImage,
        settings: &dyn Fn() -> ElectionSettings,
    ) {
        let is_replicated = partition.replicas.len() > 1;
        self.leaderless.borrow_mut().remove(&id);
        let leader = image.leader_of(partition).filter(|_| is_replicated);
        let me = self.shard.node_id();
        if partition.is_candidate(me) {
            self.shard.first_copies.forget(&self.shard.runtime, id);
        }
        if is_replicated && partition.leader == me {
            self.follower.stop_following(id);
            assert!(self.follower.leader_of(id).is_none(), "{id}: a follower does not lead");
            self.leader.lead(id, partition, settings().rule(image, partition));
            return;
        }
        self.leader.stop_leading(id);
        match leader.filter(|_| image.shards_of(partition.leader) > 0) {
            Some(broker) => {
                assert!(!self.leader.has(id), "{id}: a leader does not follow another one");
                let core = partition.core_on(broker, image.shards_of(broker));
                self.follower.follow(
                    id,
                    LeaderCore { broker, core, disk: self.shard.store.disk_of(id) },
                    partition.leader_epoch,
                );
            }
            None => {
                self.follower.stop_following(id);
                self.leaderless.borrow_mut().extend(is_replicated.then_some(id));
            }
        }
    }

    /// Forgets the partitions of a topic that have left this shard. `after` is `None` if the topic was deleted.
    fn forget_partitions(&self, before: &TopicImage, after: Option<&TopicImage>) {
        let stays = |id: PartitionId| after.and_then(|t| t.partition(id.index.0)).is_some_and(|p| self.shard.owns(p));
        for (id, _) in own_partitions(&self.shard, before).filter(|(id, _)| !stays(*id)) {
            self.leader.stop_leading(id);
            self.follower.stop_following(id);
            self.leaderless.borrow_mut().remove(&id);
            if !after.and_then(|topic| topic.partition(id.index.0)).is_some_and(|it| it.is_on(self.shard.node_id())) {
                self.shard.first_copies.forget(&self.shard.runtime, id);
            }
        }
        if after.is_none() {
            self.shard.meters.forget_topic(before.id);
        }
    }
}
