//! Replication of the partitions of one shard. It drives the state machines of [`coreline_cluster::replication`].
//!
//! A core of a follower has one connection to each core of a leader that owns some of its partitions, and one more
//! while it is far behind in some of them. Usually that is one core of each other broker: a partition is on the same
//! core everywhere, unless the numbers of cores differ, or a broker has moved its replica.
//!
//! | file | job |
//! | --- | --- |
//! | `leading` | partitions that this broker leads: high watermarks, changes of the in-sync replicas |
//! | `serving` | answers followers |
//! | `stalled_followers`, `follower_watch` | finds followers that stall producers |
//! | `core_check` | measurements for the node's check for stalls; the followers' proof of leadership |
//! | `following` | fetches from one core of a leader |
//! | `keeping_up` | fetches new records, also while earlier ones are being committed |
//! | `catching_up` | fetches partitions that are far behind, a few at a time |
//! | `throttles` | limits what is sent and taken in for replicas that are not in sync |
//! | `damaged` | partitions whose files are damaged here |
//! | `full_disk_leaves_isr` | leaves the in-sync replicas while the disk has no room |
//! | `sick_disks` | gives up the replicas of one of several disks that has failed, hangs, or is full |
//! | `guarded_truncation`, `log_reports` | keep a leader that has lost records from deleting those of other replicas |
//! | `removed_tombstones` | followers that have missed tombstones or markers begin again |
//! | `epoch_renewals` | new leader epochs, after a full disk has rejected batches that followers may have |
//! | `reassignments` | reports whether reassignments advance |
//! | `setbacks` | reports followers that do not advance, as jobs |
//! | `lag_report` | how far followers are behind, for metrics |

mod catching_up;
mod core_check;
mod damaged;
mod epoch_renewals;
mod follower_watch;
mod following;
mod full_disk_leaves_isr;
mod guarded_truncation;
mod keeping_up;
mod lag_report;
mod leading;
mod log_reports;
mod reassignments;
mod removed_tombstones;
mod serving;
mod setbacks;
mod sick_disks;
mod stalled_followers;
mod throttles;

use crate::Shard;
use coreline_cluster::controller::features::REPLICATION_VERSION;
use coreline_cluster::controller::{ClusterImage, PartitionImage, TopicImage};
use coreline_cluster::stalls::{THRESHOLD_KEY, Thresholds};
use coreline_formats::ids::{BrokerId, LeaderEpoch, PartitionId};
use coreline_io::sync::Notify;
use coreline_io::{Runtime, TaskGroup};
use coreline_store::Offer;
use follower_watch::FollowerWatch;
use following::{Fetcher, Purpose};
use futures_util::future::{LocalBoxFuture, select};
use leading::Led;
use serving::Serving;
pub use serving::{News, Served};
use setbacks::Setbacks;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use throttles::Throttles;

/// A core of a leader, as one disk of this broker follows it. Each disk has connections of its own, because responses are
/// committed in their order: a slow disk would hold up the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LeaderCore {
    broker: BrokerId,
    core: u16,
    disk: u16,
}

impl LeaderCore {
    /// In the number of a session, the follower's disk stands above its core and the purpose.
    const DISK_SHIFT: u32 = 17;

    fn session(self, of_core: i32) -> i32 {
        i32::from(self.disk) << Self::DISK_SHIFT | of_core
    }
}

/// The replication of one shard. Lives as long as the shard.
pub struct Replication<R: Runtime> {
    shard: Rc<Shard<R>>,
    led: RefCell<BTreeMap<PartitionId, Led>>,
    /// The connections of followers, by the follower and its own number.
    sessions: RefCell<BTreeMap<(BrokerId, i32), Rc<Serving>>>,
    /// How many of them were in use when they were last counted, and when that was.
    live_sessions: Cell<Option<(usize, Duration)>>,
    /// The number of open connections to leaders.
    fetch_connections: Cell<usize>,
    fetchers: RefCell<BTreeMap<(LeaderCore, Purpose), Rc<Fetcher>>>,
    /// Partitions with another leader: where it is, and in which epoch.
    followed: RefCell<BTreeMap<PartitionId, (LeaderCore, LeaderEpoch)>>,
    /// The other replicated partitions of this shard: they have no leader, or that one is fenced.
    leaderless: RefCell<BTreeSet<PartitionId>>,
    /// Partitions whose log start is being moved to that of their leader.
    moving_starts: RefCell<BTreeSet<PartitionId>>,
    truncations: Rc<guarded_truncation::TruncationGuard>,
    checked_logs: removed_tombstones::CheckedLogs,
    setbacks: Setbacks,
    renewals: Rc<epoch_renewals::EpochRenewals>,
    throttles: RefCell<Throttles>,
    /// Partitions led here in which a follower may be late, or get in sync. The others are at rest.
    watched: RefCell<BTreeSet<PartitionId>>,
    /// Partitions with a follower that may be in sync again, or is stalled.
    candidates: RefCell<BTreeSet<PartitionId>>,
    /// Partitions of other leaders for whose records there was no room here.
    without_room: RefCell<BTreeSet<PartitionId>>,
    /// Notified when there is a new one in one of these two sets.
    has_candidates: Notify,
    /// The metadata that was applied last.
    seen: RefCell<Arc<ClusterImage>>,
    /// How often settings in the file of this node had changed then.
    seen_changes: Cell<usize>,
    /// Consumers read from followers: these must know a new high watermark at once. Otherwise they get it with the next
    /// records, or once they have waited for long enough, which costs nothing.
    tells_offsets_at_once: bool,
    /// True from level 1 of `coreline.replication.version` on: leaders send while they write, followers receive while they do.
    overlaps_fsyncs: Cell<bool>,
    thresholds: Thresholds,
    /// The longest time between a fetch and its response, if both brokers are healthy.
    silence_max: Duration,
    /// For so long, a fetch proves that its follower has not replaced this leader.
    followed_within: Duration,
    follower_watch: FollowerWatch,
}

impl<R: Runtime> std::fmt::Debug for Replication<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (led, followed) = (self.led.borrow().len(), self.followed.borrow().len());
        f.debug_struct("Replication").field("led", &led).field("followed", &followed).finish_non_exhaustive()
    }
}

impl<R: Runtime> Replication<R> {
    /// Starts the replication of a shard. Call this once per shard: it subscribes to events of the store.
    #[must_use]
    pub fn start(shard: &Rc<Shard<R>>) -> Rc<Self> {
        let thresholds = Thresholds::from_millis(shard.config.integer(THRESHOLD_KEY));
        let fetch_wait = Duration::from_millis(shard.config.integer("replica.fetch.wait.max.ms").unsigned_abs());
        let session = Duration::from_millis(shard.config.integer("broker.session.timeout.ms").unsigned_abs());
        let this = Rc::new(Self {
            thresholds,
            silence_max: fetch_wait + thresholds.silent(),
            // After a response, a follower may commit its records before it sends the next request. But a high stall threshold
            // must not let a replaced leader go on for much longer than its lease.
            followed_within: fetch_wait + (thresholds.silent() + thresholds.slow()).min(session / 2),
            follower_watch: FollowerWatch::new(thresholds),
            shard: Rc::clone(shard),
            led: RefCell::default(),
            sessions: RefCell::default(),
            live_sessions: Cell::default(),
            fetch_connections: Cell::default(),
            fetchers: RefCell::default(),
            followed: RefCell::default(),
            leaderless: RefCell::default(),
            moving_starts: RefCell::default(),
            truncations: Rc::default(),
            checked_logs: removed_tombstones::CheckedLogs::default(),
            setbacks: Setbacks::new(shard.jobs.clone()),
            renewals: Rc::default(),
            throttles: RefCell::default(),
            watched: RefCell::default(),
            candidates: RefCell::default(),
            without_room: RefCell::default(),
            has_candidates: Notify::default(),
            seen: RefCell::default(),
            seen_changes: Cell::default(),
            overlaps_fsyncs: Cell::new(false),
            tells_offsets_at_once: shard.config.selects_nearest_replica(),
        });
        let (committed, moved) = (Rc::downgrade(&this), Rc::downgrade(&this));
        shard.store.on_commit(Rc::new(move |id, end| {
            if let Some(this) = committed.upgrade() {
                this.committed(id, end.0);
            }
        }));
        shard.store.on_high_watermark(Rc::new(move |id, _| {
            if let Some(this) = moved.upgrade() {
                this.offsets_moved(id);
            }
        }));
        let consulted = Rc::downgrade(&this);
        shard.lease.consult_followers(Box::new(move |id| consulted.upgrade().is_none_or(|this| this.is_followed(id))));
        this.spawn("stalled followers", Rc::clone(&this).watch_followers());
        this.spawn("replicas", Rc::clone(&this).follow_images());
        this.spawn("in-sync replicas", Rc::clone(&this).keep_isr());
        this.spawn("damaged replicas", Rc::clone(&this).replace_damaged());
        if let Some(disks) = shard.store.several() {
            this.spawn("routes to disks", Rc::clone(&this).follow_routes(Rc::clone(disks)));
            this.spawn("sick disks", Rc::clone(&this).leave_sick_disks(Rc::clone(disks)));
        }
        this.spawn("reassignments", Rc::clone(&this).watch_reassignments());
        this.spawn("setbacks of followers", Rc::clone(&this).expire_setbacks());
        this.spawn("log reports", Rc::clone(&this).report_logs());
        this.spawn("refused truncations", Rc::clone(&this.truncations).report_refusals(Rc::clone(shard)));
        this.spawn("new leader epochs", Rc::clone(&this.renewals).run(Rc::clone(shard)));
        this
    }

    /// Lets leaders send batches while they write them. Older controllers could not renew a leader epoch, so this waits for
    /// a feature level, which is never lowered.
    fn offer_uncommitted(self: &Rc<Self>) {
        let this = Rc::downgrade(self);
        self.shard.store.offer_uncommitted(Rc::new(move |id, offer| match (this.upgrade(), offer) {
            (Some(this), Offer::Extended { is_light }) => this.wake_followers(id, is_light),
            (Some(this), Offer::Retracted(epoch)) => this.renewals.request(id, epoch),
            (None, _) => {}
        }));
    }

    /// Returns the shard.
    #[must_use]
    pub fn shard(&self) -> &Rc<Shard<R>> {
        &self.shard
    }

    /// Runs a task until the node stops.
    fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + 'static) {
        let shard = Rc::clone(&self.shard);
        let until_stopped: LocalBoxFuture<'static, ()> = Box::pin(async move {
            select(pin!(task), pin!(shard.has_left())).await;
        });
        drop(self.shard.runtime.spawn(TaskGroup::Replication, name, until_stopped));
    }

    fn now(&self) -> Duration {
        self.shard.runtime.now().since_start()
    }

    /// Notes that an attempt to fetch a partition has failed, unless it is not followed any more.
    fn failed(&self, id: PartitionId, cause: impl std::fmt::Display, next_step: &str) {
        if self.followed.borrow().contains_key(&id) {
            self.setbacks.failed((id, || self.shard.image().partition_name(id)), cause, next_step, self.now());
        }
    }

    async fn expire_setbacks(self: Rc<Self>) {
        loop {
            let added = self.setbacks.added.notified();
            if !self.setbacks.expire(self.now()) {
                added.await;
            }
            self.shard.runtime.sleep(setbacks::COMPARED_EVERY).await;
        }
    }

    async fn follow_images(self: Rc<Self>) {
        // A broker is fenced until all its cores have opened their logs. Before that, a follower must not write: the
        // journal of another core may still have old records of the partition that count (`LogStore::disown`).
        while !self.shard.image().is_active(self.shard.node_id()) {
            self.shard.controller.changed().await;
        }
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
        let (image, seen) = (self.shard.image(), self.seen.borrow().clone());
        let changes = self.shard.config.changes();
        let has_same_settings = self.seen_changes.replace(changes) == changes;
        if image.index == seen.index && seen.index > 0 && has_same_settings {
            return;
        }
        if image.features.level(REPLICATION_VERSION) >= 1 && !self.overlaps_fsyncs.replace(true) {
            self.offer_uncommitted();
        }
        self.throttles.borrow_mut().update(&seen, &image, self.shard.node_id());
        // The address of a leader or `min.insync.replicas` may have changed.
        let is_same = has_same_settings
            && image.brokers == seen.brokers
            && image.broker_shards == seen.broker_shards
            && image.broker_configs == seen.broker_configs;
        for (before, after) in image.changed_topics(&seen) {
            if let Some(after) = after {
                self.follow_partitions(&image, after, self.own_partitions(after)).await;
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

    /// Returns the partitions of a topic that this shard owns.
    fn own_partitions<'a>(
        &self,
        topic: &'a TopicImage,
    ) -> impl Iterator<Item = (PartitionId, &'a PartitionImage)> + use<'a, R> {
        let cores = u16::try_from(self.shard.shards).expect("shards are counted in 16 bits");
        topic.partitions_on(self.shard.node_id(), self.shard.id.0, cores)
    }

    /// Returns the partitions of this shard that have other replicas, in order.
    fn replicated(&self) -> Vec<PartitionId> {
        let (led, followed, leaderless) = (self.led.borrow(), self.followed.borrow(), self.leaderless.borrow());
        let mut ids: Vec<PartitionId> = led.keys().chain(followed.keys()).chain(&*leaderless).copied().collect();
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
        let min_in_sync = || *found.get_or_init(|| self.min_in_sync(image, topic));
        for (id, partition) in partitions {
            self.follow_partition(image, id, partition, &min_in_sync);
            self.shard.runtime.yield_if_due().await;
        }
        self.shard.runtime.yield_if_due().await;
    }

    fn follow_partition(
        self: &Rc<Self>,
        image: &ClusterImage,
        id: PartitionId,
        partition: &PartitionImage,
        min_in_sync: &dyn Fn() -> usize,
    ) {
        let is_replicated = partition.replicas.len() > 1;
        self.leaderless.borrow_mut().remove(&id);
        let leader = image.leader_of(partition).filter(|_| is_replicated);
        let me = self.shard.node_id();
        if is_replicated && partition.leader == me {
            self.stop_following(id);
            self.lead(id, partition, min_in_sync());
            return;
        }
        self.stop_leading(id);
        match leader.filter(|_| image.shards_of(partition.leader) > 0) {
            Some(broker) => {
                let core = partition.core_on(broker, image.shards_of(broker));
                self.follow(
                    id,
                    LeaderCore { broker, core, disk: self.shard.store.disk_of(id) },
                    partition.leader_epoch,
                );
            }
            None => {
                self.stop_following(id);
                self.leaderless.borrow_mut().extend(is_replicated.then_some(id));
            }
        }
    }

    /// Returns true if a broker's replica is in sync.
    fn is_in_sync(&self, id: PartitionId, broker: BrokerId) -> bool {
        self.shard.image().partition(id).is_some_and(|partition| partition.isr.contains(&broker))
    }

    /// Forgets the partitions of a topic that have left this shard. `after` is `None` if the topic was deleted.
    fn forget_partitions(&self, before: &TopicImage, after: Option<&TopicImage>) {
        let stays = |id: PartitionId| after.and_then(|t| t.partition(id.index.0)).is_some_and(|p| self.shard.owns(p));
        for (id, _) in self.own_partitions(before).filter(|(id, _)| !stays(*id)) {
            self.stop_leading(id);
            self.stop_following(id);
            self.leaderless.borrow_mut().remove(&id);
        }
        if after.is_none() {
            self.shard.meters.forget_topic(before.id);
        }
    }
}
