//! Share groups (KIP-932): serves the records of share-partitions.
//!
//! ```text
//! core of the connection          core of the partition, on its leader          group coordinator, on any broker
//! session, fetch ── Acquire ────▶ queue: locks, waiting fetches ── claim ─────▶ snapshot and owner epoch
//!                ◀─ Wake ───────         │
//!                ── Settle ─────▶        │
//!                ── Acknowledge ▶        ├── write: one at a time, for all ───▶ __consumer_offsets, committed
//!                ◀─ confirmed ──         │   acknowledgements since the last
//!                                        └── dead letters ────────────────────▶ leader of the dead-letter partition
//! ```
//!
//! A `Queue` is one share-partition while it is in use. It is created by the first fetch, and ends when the partition gets
//! another leader or core, when the coordinator fences it, or when it is idle or must make room. Locks are not durable: after that, records that
//! were held are delivered again, and their earlier holders can no longer acknowledge them.
//!
//! | file | job |
//! | --- | --- |
//! | `fetch_across_cores` | a fetch on the core of its connection: asks the cores of its partitions, and waits |
//! | `acquire` | fetches on the core of their partitions |
//! | `acknowledge` | acknowledgements on the core of their partitions |
//! | `messages` | what those cores send each other |
//! | `release_undelivered_records` | begins the locks of records that were sent, and takes back those that were not |
//! | `active_share_partition` | the state of a share-partition in use, and its waiting fetches |
//! | `memory_limit` | the memory of the queues, and its limits |
//! | `turns` | which queues end when others lack memory |
//! | `refused_partitions` | where a new group begins in partitions that wait for their turn |
//! | `backlog_survey`, `backlog_at_leader` | the lag and the oldest record of groups, with or without queues |
//! | `state_persistence` | the task of a queue: loads and writes its state |
//! | `lock_and_idle_timer` | ends locks, backoffs and idle queues |
//! | `offset_reset` | where a new group begins |
//! | `dead_letters` | writes dead letters |
//! | `redrive` | makes the records of dead letters available again |
//! | `coordinator_and_leader_calls` | requests to the coordinator and to leaders, on this broker or another |
//! | `session_limit_and_end` | the limit on sessions; the end of a session |

mod acknowledge;
mod acquire;
mod active_share_partition;
mod backlog_at_leader;
mod backlog_survey;
mod coordinator_and_leader_calls;
mod dead_letters;
mod fetch_across_cores;
mod lock_and_idle_timer;
mod memory_limit;
mod messages;
mod offset_reset;
mod redrive;
mod refused_partitions;
mod release_undelivered_records;
mod session_limit_and_end;
mod state_persistence;
mod turns;

#[doc(hidden)] // For `coreline_usage`.
pub use backlog_survey::share_partitions;
pub(crate) use fetch_across_cores::Wanted;
pub(crate) use messages::ShareMessage;

use crate::metrics::{SharePartitionReport, ShareReport};
use crate::oldest::OldestRecords;
use crate::record_delivery_state::Outcomes;
use active_share_partition::Queue;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::features::SHARE_VERSION;
use coreline_config::share_keys::ShareSettings;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_io::TaskGroup;
use coreline_io::sync::{OneshotSender, oneshot};
use coreline_node::Shard;
use coreline_node::coordinator::groups::Groups;
use coreline_node::cores::resolve::led_partition;
use coreline_security::time_quota::TimeQuota;
use coreline_shards::ShardId;
use coreline_store::{OffsetQuery, ReadError};
use futures_util::FutureExt;
use futures_util::future::Either;
use memory_limit::Memory;
use messages::{ShareReply, ShareTask};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

/// The shard that counts the sessions of the broker.
const COUNTING_SHARD: ShardId = ShardId(0);
/// The level of `share.version` from which there are dead-letter topics.
const DEAD_LETTERS_LEVEL: i16 = 2;

/// The ids of a member's sessions, by the core whose own port each uses.
type SessionIds = BTreeMap<Option<ShardId>, u64>;
/// The queues of one partition.
type ByGroup = BTreeMap<Arc<str>, Rc<Queue>>;
/// A group and one of its members.
type Member = (Arc<str>, Arc<str>);

/// The share-partitions of one shard, and the fetches of its connections. Lives as long as the shard.
pub struct Shares {
    pub(crate) shard: Rc<Shard>,
    groups: Rc<Groups>,
    /// The first unread records that this shard has found, for groups of all types.
    pub oldest: OldestRecords,
    /// By partition and group.
    queues: RefCell<BTreeMap<PartitionId, ByGroup>>,
    memory: Memory,
    turns: turns::Turns,
    refused: RefCell<refused_partitions::Refused>,
    surveys: backlog_survey::Surveys,
    /// The settings of groups in the current image; the empty name stands for those without settings of their own.
    settings: RefCell<BTreeMap<Arc<str>, Arc<ShareSettings>>>,
    /// The index of the image that `settings` and `queues` follow.
    image_index: Cell<u64>,
    /// This shard's requests to other shards.
    calls: RefCell<BTreeMap<u64, OneshotSender<ShareReply>>>,
    /// This shard's fetches that wait for records.
    waiting: RefCell<BTreeMap<u64, Rc<fetch_across_cores::Waiter>>>,
    next_id: Cell<u64>,
    /// The sessions of the whole broker and their number, on [`COUNTING_SHARD`].
    sessions: RefCell<BTreeMap<Member, SessionIds>>,
    session_count: Cell<usize>,
    outcomes: Cell<Outcomes>,
    dead_letters: Cell<u64>,
}

impl std::fmt::Debug for Shares {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shares").field("partitions", &self.queues.borrow().len()).finish_non_exhaustive()
    }
}

/// Returns an error with the standard text of its code.
pub(crate) fn refusal(code: ErrorCode) -> CommandError {
    CommandError::new(code, code.text())
}

impl Shares {
    /// Starts the share-partitions of a shard. Call this once per shard: it subscribes to the store's high watermarks.
    pub fn start(shard: &Rc<Shard>, groups: &Rc<Groups>) -> Rc<Self> {
        let shares = Rc::new(Self {
            shard: Rc::clone(shard),
            groups: Rc::clone(groups),
            oldest: OldestRecords::default(),
            queues: RefCell::default(),
            memory: Memory::new(shard.config.share_bytes_of_shard(shard.shards)),
            turns: turns::Turns::default(),
            refused: RefCell::default(),
            surveys: backlog_survey::Surveys::default(),
            settings: RefCell::default(),
            image_index: Cell::default(),
            calls: RefCell::default(),
            waiting: RefCell::default(),
            next_id: Cell::default(),
            sessions: RefCell::default(),
            session_count: Cell::default(),
            outcomes: Cell::default(),
            dead_letters: Cell::default(),
        });
        let told = Rc::downgrade(&shares);
        shard.store.on_high_watermark(Rc::new(move |id, ends| {
            let Some(shares) = told.upgrade() else { return };
            for queue in shares.queues.borrow().get(&id).into_iter().flat_map(BTreeMap::values) {
                queue.ends.set(ends);
                shares.wake_next(queue);
            }
        }));
        let following = Rc::clone(&shares);
        shares.spawn("share images", async move {
            loop {
                following.shard.controller.changed().await;
                following.follow_image();
            }
        });
        shares
    }

    /// Checks that the cluster allows share groups.
    pub(crate) fn check_enabled(&self) -> Result<(), CommandError> {
        if self.shard.controller.look(|image| image.features.level(SHARE_VERSION)) > 0 {
            return Ok(());
        }
        let message = "Share groups are disabled. Enable them with `kafka-features upgrade --feature share.version=2`.";
        Err(CommandError::new(ErrorCode::UnsupportedVersion, message))
    }

    /// Returns the settings of a group.
    pub(crate) fn settings(&self, group: &str) -> Arc<ShareSettings> {
        self.follow_image();
        let (image, none) = (self.shard.image(), BTreeMap::new());
        let (name, own) = image.group_configs.get(group).map_or(("", &none), |own| (group, own));
        if let Some(known) = self.settings.borrow().get(name) {
            return Arc::clone(known);
        }
        let mut settings = ShareSettings::resolve(&self.shard.config, own);
        settings.dead_letter_topic.take_if(|_| image.features.level(SHARE_VERSION) < DEAD_LETTERS_LEVEL);
        Arc::clone(self.settings.borrow_mut().entry(name.into()).or_insert(Arc::new(settings)))
    }

    /// Applies the newest metadata: ends the queues whose partitions have left, and changes the settings of the others.
    fn follow_image(&self) {
        let index = self.shard.controller.look(|image| image.index);
        if self.image_index.replace(index) == index {
            return;
        }
        self.settings.borrow_mut().clear();
        let image = self.shard.image();
        for queue in self.all_queues() {
            // If an epoch was skipped, another broker may have led the partition meanwhile. Only a mirror truncates the log of
            // a leader, between two new epochs: the next queue then compares its state with the log.
            let step_max = i32::from(image.mirrors.read_only(queue.id.topic).is_none());
            match self.leader_epoch(&image, queue.id) {
                Ok(epoch) if (0..=step_max).contains(&(epoch - queue.leader_epoch.get())) => {
                    queue.leader_epoch.set(epoch);
                    let settings = self.settings(&queue.group);
                    if queue.state.borrow().as_ref().is_some_and(|state| state.settings != settings) {
                        self.update(&queue, |state| state.settings = settings);
                        self.wake_next(&queue);
                    }
                }
                other => self.end(&queue, other.err().unwrap_or_else(|| refusal(ErrorCode::NotLeaderOrFollower))),
            }
        }
    }

    fn all_queues(&self) -> Vec<Rc<Queue>> {
        self.queues.borrow().values().flat_map(BTreeMap::values).cloned().collect()
    }

    /// Returns the shard that owns a partition which this broker leads, and the leader epoch.
    ///
    /// # Errors
    /// The partition does not exist, or has another leader.
    pub fn locate(&self, image: &ClusterImage, id: PartitionId) -> Result<(ShardId, i32), ErrorCode> {
        let topic = image.visible_topic_by_id(id.topic).ok_or(ErrorCode::UnknownTopicId)?;
        if coreline_cluster::settings::is_restoring(topic) {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let (resolved, partition) = led_partition(&self.shard, topic, id.index.0)?;
        Ok((resolved.shard, partition.leader_epoch.0))
    }

    /// Returns the leader epoch of a partition that this shard leads.
    fn leader_epoch(&self, image: &ClusterImage, id: PartitionId) -> Result<i32, CommandError> {
        let (shard, epoch) = self.locate(image, id).map_err(refusal)?;
        if shard == self.shard.id { Ok(epoch) } else { Err(refusal(ErrorCode::NotLeaderOrFollower)) }
    }

    /// Returns true unless the controllers have long not accepted a heartbeat, so that settings may have changed unseen.
    fn hears_controllers(&self) -> bool {
        self.shard.lease.holds(self.shard.runtime.now())
    }

    /// Looks up an offset in a log of this shard.
    async fn find_offset(
        &self,
        id: PartitionId,
        query: OffsetQuery,
        current: LeaderEpoch,
    ) -> Result<Option<Offset>, ReadError> {
        Ok(self.shard.store.log(id).list_offset(query, Some(current)).await?.map(|found| found.offset))
    }

    /// Returns the name of a partition for operators, such as `jobs-0`.
    fn name_of(&self, id: PartitionId) -> String {
        let image = self.shard.image();
        image.topic_by_id(id.topic).map_or_else(|| id.to_string(), |topic| format!("{}-{}", topic.name, id.index.0))
    }

    fn now_ms(&self) -> i64 {
        (self.shard.runtime.now().nanos / 1_000_000) as i64
    }

    fn new_id(&self) -> u64 {
        self.next_id.replace(self.next_id.get() + 1)
    }

    fn spawn(&self, name: &'static str, task: impl Future<Output = ()> + 'static) {
        drop(self.shard.runtime.spawn(TaskGroup::Requests, name, task));
    }

    /// Sends a message to a shard, which may be this one, without waiting.
    fn post(&self, to: ShardId, message: ShareMessage) {
        if to == self.shard.id {
            return self.on_notice(to, message);
        }
        let shard = Rc::clone(&self.shard);
        self.spawn("share event", async move {
            shard.post_feature(to, message).await;
        });
    }

    /// Has a shard begin a task, in the order of these calls. The result is the reply, or `None` if the node stops.
    async fn begin(self: &Rc<Self>, to: ShardId, task: ShareTask) -> impl Future<Output = Option<ShareReply>> + use<> {
        if to == self.shard.id {
            let reply = self.serve(to, task);
            return Either::Left(async move { Some(reply.await) });
        }
        let (id, (sender, receiver)) = (self.new_id(), oneshot());
        self.calls.borrow_mut().insert(id, sender);
        let request = ShareMessage::Request(id, task, TimeQuota::of_request());
        if !self.shard.post_feature(to, request).await {
            self.calls.borrow_mut().remove(&id);
        }
        Either::Right(receiver)
    }

    /// Begins a task of shard `from`. Acknowledgements are applied before this returns.
    fn serve(self: &Rc<Self>, from: ShardId, task: ShareTask) -> impl Future<Output = ShareReply> + use<> {
        self.follow_image();
        match task {
            ShareTask::Admit(key, core) => {
                Either::Left(Either::Left(std::future::ready(ShareReply::Admit(self.admit_here(key, core)))))
            }
            // These two are boxed, because fetches share their future with them.
            ShareTask::Redrive(id, request) => {
                Either::Left(Either::Right(Rc::clone(self).redrive_here(id, request).boxed_local()))
            }
            ShareTask::Measure(all) => Either::Left(Either::Right(Rc::clone(self).measure_here(all).boxed_local())),
            ShareTask::Acknowledge(key, all) => Either::Right(Either::Left(self.acknowledge_here(&key, all))),
            ShareTask::Acquire(acquire) => Either::Right(Either::Right(Rc::clone(self).acquire_here(from, acquire))),
        }
    }

    /// Handles a message of another shard.
    pub(crate) fn on_message(self: &Rc<Self>, from: ShardId, message: ShareMessage) {
        let ShareMessage::Request(id, task, quota) = message else { return self.on_notice(from, message) };
        let (shares, reply) = (Rc::clone(self), self.serve(from, task));
        self.spawn("share task", async move {
            let reply = quota.measure(|| shares.shard.runtime.now().nanos, pin!(reply)).await;
            shares.shard.post_feature(from, ShareMessage::Reply(id, reply)).await;
        });
    }

    fn on_notice(&self, from: ShardId, message: ShareMessage) {
        match message {
            ShareMessage::Request(..) => unreachable!("requests are served, not posted"),
            ShareMessage::Reply(id, reply) => {
                self.calls.borrow_mut().remove(&id).into_iter().zip([reply]).for_each(|(to, reply)| to.send(reply))
            }
            ShareMessage::Wake(id) => self.waiting.borrow().get(&id).into_iter().for_each(|waiter| waiter.wake(from)),
            ShareMessage::EndWait(id, group, partitions) => self.end_wait((from, id), &group, &partitions),
            ShareMessage::Settle(settlement) => self.settle_here(&settlement),
            ShareMessage::EndSession(key) => self.end_session_here(&key),
        }
    }

    /// Returns what this shard contributes to the metrics.
    pub(crate) async fn report(&self, pause: &impl AsyncFn()) -> ShareReport {
        let (image, mut partitions) = (self.shard.image(), Vec::new());
        for queue in self.all_queues() {
            if let (Some(state), Some(topic)) = (&*queue.state.borrow(), image.topic_by_id(queue.id.topic)) {
                partitions.push(SharePartitionReport {
                    group: Arc::clone(&queue.group),
                    topic: Arc::clone(&topic.name),
                    lag: state.lag(queue.ends.get().high_watermark.0),
                    unfinished: state.unfinished(),
                    dead: state.dead(),
                });
            }
            pause().await;
        }
        let (sessions, bytes) = (self.session_count.get(), self.memory.used());
        ShareReport {
            sessions,
            bytes,
            outcomes: self.outcomes.get(),
            dead_letters: self.dead_letters.get(),
            partitions,
            backlogs: self.report_backlogs(pause).await,
        }
    }
}
