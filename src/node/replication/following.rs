//! Fetches the partitions that one core of a leader owns: sends requests, and handles what the leader responds.
//!
//! `states` has the state of each partition, and `joining` prepares a log before it is fetched. `keeping_up` drives the connection
//! for new records, and `catching_up` that for partitions that are far behind. Those that are far behind and in sync have a third
//! one, see `backlog`.

mod backlog;
mod batch_memory;
mod catching_up;
mod joining;
mod keeping_up;
mod states;

use super::common::{FetchSettings, LeaderCore, spawn};
use super::follower_missed_tombstones::CheckedLogs;
use super::full_disk_leaves_isr::FullDiskReplicas;
use super::guarded_truncation::{TruncationGuard, follow_log_start};
use super::stuck_followers::{self, StuckFollowers, next_step_here};
use super::throttles::Throttles;
use crate::Shard;
use crate::peers::{Connection, PeerError};
use coreline_cluster::replication::backlog::Backlog;
use coreline_cluster::replication::catching_up::{CatchingUp, lag_bytes_max};
use coreline_cluster::replication::following::{Changes, Following, LogEnd};
use coreline_cluster::replication::response_size;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId};
use coreline_formats::protocol::replica_fetch::{
    Position, ReplicaFetchPartition, ReplicaFetchRequest, ReplicaFetchResponse, SHUTDOWN_NOTICE,
};
use coreline_io::Monotonic;
use coreline_io::sync::Notify;
use coreline_jobs::{Job, Kind};
use coreline_store::{AppendError, FetchedBatches, LeadingGap};
use futures_util::future::{OptionFuture, join_all};
use joining::Alignment;
use states::{FollowState, Followed, FollowedPartitions};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// How long a connection may take to open.
const OPEN_WITHIN: Duration = Duration::from_secs(2);
/// For how long nothing may arrive of an answer, beyond the time that the leader may wait.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);
/// The pause before a leader is tried again that does not answer.
const RECONNECT: Duration = Duration::from_millis(200);
/// The pause before a partition is tried again that a disk refuses, of the leader or of this broker.
const DISK_AGAIN: Duration = Duration::from_secs(1);
/// So much of a response is added without a yield. During one, a group commit could begin without the rest, and the producer
/// would wait for 2 fsyncs.
const UNINTERRUPTED_BYTES: usize = 256 << 10;
/// A partition takes about as long as this many bytes of records.
const PARTITION_BYTES: usize = 4 << 10;
/// A broker that is asked to stop is usually fenced within this time. If not, it fetches for at least 1 s more.
const FENCED_WITHIN: Duration = Duration::from_millis(500);

/// What a connection to a core of a leader is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Purpose {
    /// Partitions near the end of the leader's log: producers wait for this broker.
    KeepUp,
    /// Partitions that are far behind, although producers wait for this broker.
    Backlog,
    /// Other partitions that are far behind.
    CatchUp,
}

/// The partitions that one core of a leader owns, as far as they are fetched for this purpose. Only [`states`] adds
/// and removes them.
struct Fetcher {
    leader: LeaderCore,
    purpose: Purpose,
    /// The partitions that the leader is asked for.
    following: RefCell<Following>,
    /// All partitions that are far behind. Empty except for [`Purpose::CatchUp`].
    behind: RefCell<CatchingUp>,
    /// The same partitions as in `following` for [`Purpose::Backlog`], and otherwise empty.
    backlog: RefCell<Backlog>,
    /// Notified when a partition joins, or the leader is to get the [`SHUTDOWN_NOTICE`].
    joined: Notify,
    /// Since when the leader is expected to respond; `None` while no response is awaited.
    waits_since: Cell<Option<Monotonic>>,
    /// When bytes last arrived on the current connection: a large response may take long on a slow link.
    heard: RefCell<Rc<Cell<Monotonic>>>,
    /// When the leader's last response came, if that said that it is stalled.
    told_of_stall: Cell<Option<Monotonic>>,
    /// Has work from a failed connection until the next response.
    connecting: Job,
}

impl Fetcher {
    /// Returns for how long the leader has sent nothing although it was expected to.
    fn silence(&self, now: Monotonic) -> Duration {
        self.waits_since.get().map_or(Duration::ZERO, |since| now.since(since.max(self.heard.borrow().get())))
    }

    fn is_empty(&self) -> bool {
        self.following.borrow().is_empty() && self.behind.borrow().is_empty()
    }

    /// Returns the position in a partition, if the leader is asked for it in this epoch.
    fn position(&self, id: PartitionId, epoch: LeaderEpoch) -> Option<LogEnd> {
        self.following.borrow().get(id).filter(|end| end.leader_epoch == epoch)
    }
}

/// One partition of a response.
struct Received {
    id: PartitionId,
    fetched: ReplicaFetchPartition,
    /// The bytes of its records.
    taken: u64,
    /// The end of its records and the leader epoch of the last one, or why they are not committed. `None` without records.
    commit: Option<Result<(Offset, LeaderEpoch), AppendError>>,
}

/// What a request asks for besides the partitions. The fields are those of [`ReplicaFetchRequest`].
#[derive(Clone, Copy)]
struct RequestOptions {
    session: i32,
    max_wait_ms: i32,
    max_bytes: i32,
    lag_bytes_max: i64,
}

/// Why a connection ends.
enum Disconnect {
    /// It has moved to the right core of the leader: the session begins there.
    Moved,
    /// The leader does not let this broker take part in the cluster.
    Refused,
    /// Anything else.
    Failed(String),
}

impl From<PeerError> for Disconnect {
    fn from(error: PeerError) -> Self {
        Self::Failed(error.to_string())
    }
}

/// The partitions of this shard that other brokers lead, and the connections to these.
pub(super) struct Follower {
    shard: Rc<Shard>,
    settings: FetchSettings,
    throttles: Rc<RefCell<Throttles>>,
    full_disk_replicas: Rc<FullDiskReplicas>,
    followed: RefCell<FollowedPartitions>,
    fetchers: RefCell<BTreeMap<(LeaderCore, Purpose), Rc<Fetcher>>>,
    /// The number of open connections to leaders.
    fetch_connections: Cell<usize>,
    /// Partitions for which a task moves the log start to that of their leader. It runs in any state, and may outlast them all.
    moving_starts: RefCell<BTreeSet<PartitionId>>,
    truncations: Rc<TruncationGuard>,
    checked_logs: CheckedLogs,
    stuck_followers: StuckFollowers,
    /// The longest time between a fetch and its response, if both brokers are healthy.
    silence_max: Duration,
    /// Each request has the [`SHUTDOWN_NOTICE`].
    is_leaving: Cell<bool>,
}

impl Follower {
    pub(super) fn new(
        shard: &Rc<Shard>,
        throttles: &Rc<RefCell<Throttles>>,
        full_disk_replicas: &Rc<FullDiskReplicas>,
        truncations: Rc<TruncationGuard>,
        silence_max: Duration,
    ) -> Rc<Self> {
        Rc::new(Self {
            shard: Rc::clone(shard),
            settings: FetchSettings::of(shard),
            throttles: Rc::clone(throttles),
            full_disk_replicas: Rc::clone(full_disk_replicas),
            followed: RefCell::default(),
            fetchers: RefCell::default(),
            fetch_connections: Cell::default(),
            moving_starts: RefCell::default(),
            truncations,
            checked_logs: CheckedLogs::default(),
            stuck_followers: StuckFollowers::new(shard.jobs.clone()),
            silence_max,
            is_leaving: Cell::new(false),
        })
    }

    fn now(&self) -> Duration {
        self.shard.runtime.now().since_start()
    }

    /// Returns the partitions, in order.
    pub(super) fn partitions(&self) -> Vec<PartitionId> {
        self.followed.borrow().ids()
    }

    /// Returns the leader that a partition follows, and in which epoch.
    pub(super) fn leader_of(&self, id: PartitionId) -> Option<(LeaderCore, LeaderEpoch)> {
        self.followed.borrow().get(id).map(|followed| (followed.leader, followed.epoch))
    }

    /// Returns the cores of leaders that have not responded for too long.
    pub(super) fn silent_leaders(&self, now: Monotonic) -> Vec<(BrokerId, u16)> {
        let fetchers = self.fetchers.borrow();
        let keeping_up = fetchers.values().filter(|fetcher| fetcher.purpose != Purpose::CatchUp && !fetcher.is_empty());
        let is_stalled =
            |fetcher: &Fetcher| fetcher.told_of_stall.get().is_some_and(|at| now.since(at) <= self.silence_max);
        let silent = keeping_up.filter(|fetcher| fetcher.silence(now) > self.silence_max || is_stalled(fetcher));
        silent.map(|fetcher| (fetcher.leader.broker, fetcher.leader.core)).collect()
    }

    /// Forgets which leaders have said that they are stalled. Those that still are say so again.
    pub(super) fn forget_stall_notices(&self) {
        self.fetchers.borrow().values().for_each(|fetcher| fetcher.told_of_stall.set(None));
    }

    /// Notes that an attempt to fetch a partition has failed, unless it is not followed any more.
    fn failed(&self, id: PartitionId, cause: impl std::fmt::Display, next_step: &str) {
        if self.leader_of(id).is_some() {
            self.stuck_followers.failed(id, || self.shard.image().partition_name(id), cause, next_step, self.now());
        }
    }

    pub(super) async fn expire_jobs(self: Rc<Self>) {
        loop {
            let added = self.stuck_followers.added.notified();
            if !self.stuck_followers.expire(self.now()) {
                added.await;
            }
            self.shard.runtime.sleep(stuck_followers::COMPARED_EVERY).await;
        }
    }

    /// Tells the leaders if this broker shuts down and no controller fences it. It then stays in sync, and may be elected when
    /// it returns, so they must not acknowledge records that it lacks.
    pub(super) async fn announce_shutdown(self: Rc<Self>) {
        self.shard.shutdown.requested().await;
        self.shard.runtime.sleep(FENCED_WITHIN).await;
        self.is_leaving.set(true);
        self.fetchers.borrow().values().for_each(|fetcher| fetcher.joined.notify_all());
    }

    /// Follows the leader of a partition, from now on in this epoch.
    pub(super) fn follow(self: &Rc<Self>, id: PartitionId, leader: LeaderCore, epoch: LeaderEpoch) {
        if self.leader_of(id) == Some((leader, epoch)) {
            return;
        }
        assert_ne!(leader.broker, self.shard.node_id(), "{id}: a broker does not follow itself");

        self.stop_following(id);
        let needs_task = self.followed.borrow_mut().add(id, leader, epoch);
        if needs_task {
            spawn(&self.shard, "join a leader", Rc::clone(self).join(id, epoch, Purpose::KeepUp));
        }
    }

    /// Tells the leader everything about a partition again, because its log was hidden for a move.
    pub(super) fn follow_again(self: &Rc<Self>, id: PartitionId) {
        if let Some((leader, epoch)) = self.leader_of(id) {
            self.stop_following(id);
            self.follow(id, LeaderCore { disk: self.shard.store.disk_of(id), ..leader }, epoch);
        }
    }

    /// Stops fetching a partition.
    pub(super) fn stop_following(&self, id: PartitionId) {
        if self.remove(id) {
            self.checked_logs.forget(id);
            self.stuck_followers.forget(id);
        }
    }

    fn fetcher(self: &Rc<Self>, leader: LeaderCore, purpose: Purpose) -> Rc<Fetcher> {
        if let Some(known) = self.fetchers.borrow().get(&(leader, purpose)) {
            return Rc::clone(known);
        }
        let connecting =
            self.shard.jobs.track(Kind::Replication, format!("the partitions of broker {}", leader.broker));
        let new = Rc::new(Fetcher {
            leader,
            purpose,
            following: RefCell::default(),
            behind: RefCell::default(),
            backlog: RefCell::default(),
            joined: Notify::default(),
            waits_since: Cell::default(),
            heard: RefCell::default(),
            told_of_stall: Cell::default(),
            connecting,
        });
        self.fetchers.borrow_mut().insert((leader, purpose), Rc::clone(&new));
        spawn(&self.shard, "fetch from a leader", Rc::clone(self).fetch(Rc::clone(&new)));
        new
    }

    /// Fetches from a leader until the node stops.
    async fn fetch(self: Rc<Self>, fetcher: Rc<Fetcher>) {
        let runtime = &self.shard.runtime;
        let mut is_refused = false;
        loop {
            let joined = fetcher.joined.notified();
            if fetcher.is_empty() {
                fetcher.waits_since.set(None);
                fetcher.connecting.idle();
                joined.await;
                continue;
            }
            fetcher.waits_since.set(fetcher.waits_since.get().or(Some(runtime.now())));
            let Some(address) = self.shard.address_of(fetcher.leader.broker) else {
                runtime.sleep(RECONNECT).await;
                continue;
            };
            let ended = match self.shard.peers.open(&address, OPEN_WITHIN).await {
                Ok(connection) => {
                    self.fetch_connections.set(self.fetch_connections.get() + 1);
                    let ended = match fetcher.purpose {
                        Purpose::KeepUp | Purpose::Backlog => self.keep_up_on(&fetcher, &connection).await,
                        Purpose::CatchUp => self.catch_up_on(&fetcher, &connection).await,
                    };
                    self.fetch_connections.set(self.fetch_connections.get() - 1);
                    ended
                }
                Err(error) => Err(Disconnect::from(error)),
            };
            match ended {
                Err(Disconnect::Failed(why)) => {
                    tracing::debug!(leader = %fetcher.leader.broker, "the connection to a leader has ended: {why}");
                    let next_step =
                        "check that the leader runs, and that this broker reaches its inter-broker listener";
                    fetcher.connecting.waits_for(format_args!("the connection to the leader fails: {why}"), next_step);
                    runtime.sleep(self.reconnect_pause()).await;
                }
                Err(Disconnect::Refused) => {
                    let next_step = "grant the principal of this broker ClusterAction on the cluster";
                    fetcher.connecting.waits_for("the leader rejects this broker as unauthorized", next_step);
                    if !std::mem::replace(&mut is_refused, true) {
                        tracing::warn!(
                            leader = %fetcher.leader.broker,
                            "a leader rejected this broker as unauthorized: grant its principal ClusterAction on the \
                             cluster"
                        );
                    }
                    runtime.sleep(self.reconnect_pause()).await;
                }
                Ok(()) | Err(Disconnect::Moved) => is_refused = false,
            }
        }
    }

    /// Returns a random pause around [`RECONNECT`]: all cores of all followers lose a leader at the same moment.
    fn reconnect_pause(&self) -> Duration {
        RECONNECT / 2 + RECONNECT * (self.shard.runtime.next_u64() % 1000) as u32 / 1000
    }

    /// Returns the most bytes of records that a response may have now.
    fn response_bytes_max(&self) -> i32 {
        let wanted = self.settings.response_bytes.unsigned_abs() as usize;
        let memory = self.shard.config.replica_fetch_bytes;
        let connections = self.fetch_connections.get();
        i32::try_from(response_size::of_follower(memory, connections, wanted)).unwrap_or(i32::MAX)
    }

    /// Returns the most bytes that a response has of one partition.
    fn part_bytes(&self) -> u32 {
        self.settings.partition_bytes.unsigned_abs()
    }

    fn keep_up_options(&self, max_bytes: i32) -> RequestOptions {
        RequestOptions {
            session: self.shard.id.0.into(),
            max_wait_ms: self.settings.wait_ms,
            max_bytes,
            lag_bytes_max: i64::try_from(lag_bytes_max(self.part_bytes().into())).unwrap_or(i64::MAX),
        }
    }

    /// Sends the next request now. The returned future is its answer.
    fn request<'a>(
        &self,
        fetcher: &Fetcher,
        connection: &'a Connection,
        version: i16,
        options: RequestOptions,
    ) -> impl Future<Output = Result<ReplicaFetchResponse, Disconnect>> + use<'a> {
        let RequestOptions { session, max_wait_ms, max_bytes, lag_bytes_max } = options;
        let Changes { number, positions, dropped } = fetcher.following.borrow_mut().next_request();
        let position = |(id, end): (PartitionId, LogEnd)| Position {
            topic: id.topic.0,
            index: id.index.0,
            leader_epoch: end.leader_epoch.0,
            end: end.end,
            last_epoch: end.last_epoch.0,
            log_start: self.shard.store.log(id).local_end_offsets().map_or(-1, |ends| ends.log_start.0),
        };
        let notice = self.is_leaving.get().then_some(SHUTDOWN_NOTICE);
        let request = ReplicaFetchRequest {
            replica: self.shard.config.node_id,
            replica_epoch: self.shard.image().brokers.get(&self.shard.node_id()).map_or(-1, |broker| broker.epoch),
            core: fetcher.leader.core.into(),
            session: fetcher.leader.session(session),
            number,
            max_wait_ms,
            max_bytes,
            lag_bytes_max,
            positions: positions.into_iter().map(position).collect(),
            dropped: dropped.into_iter().map(|id| (id.topic.0, id.index.0)).chain(notice).collect(),
        };
        let within = Duration::from_millis(request.max_wait_ms.unsigned_abs().into()) + ANSWER_WITHIN;
        let answer = connection.call(version, &request, within);
        async move { answer.await.map_err(Disconnect::from) }
    }

    /// Adds what a leader has sent to the logs. Returns the future of its commit, whose result [`Self::finish`] takes.
    async fn receive(
        self: &Rc<Self>,
        fetcher: &Fetcher,
        response: ReplicaFetchResponse,
        gap: LeadingGap,
    ) -> Result<impl Future<Output = Vec<Received>> + use<>, Disconnect> {
        if response.error_code == ErrorCode::NotCoordinator.code() {
            return Err(Disconnect::Moved);
        }
        if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
            return Err(Disconnect::Refused);
        }
        if response.error_code != 0 {
            return Err(Disconnect::Failed(format!("the leader returned error {}", response.error_code)));
        }
        fetcher.connecting.idle();
        let mut commits = Vec::with_capacity(response.partitions.len());
        let mut work = 0;
        let is_kept = batch_memory::is_worth_keeping(response.partitions.iter().map(|fetched| &fetched.records[..]));
        for fetched in response.partitions {
            if work >= UNINTERRUPTED_BYTES {
                work = 0;
                self.shard.runtime.yield_if_due().await;
            }
            work += fetched.records.len() + PARTITION_BYTES;
            let id = PartitionId { topic: TopicId(fetched.topic), index: PartitionIndex(fetched.index) };
            let epoch = LeaderEpoch(fetched.leader_epoch);
            if fetcher.position(id, epoch).is_none() {
                self.resend_position(id, fetcher.leader);
                continue;
            }
            if fetched.error_code != 0 || fetched.diverged_end >= 0 {
                if let Some(code) = ErrorCode::from_code(fetched.error_code).filter(|code| *code != ErrorCode::None) {
                    let cause = format_args!("the leader, broker {}, responds with {code}", fetcher.leader.broker);
                    self.failed(id, cause, "check the log and the disk of that broker");
                }
                self.start_aligning(fetcher, id, epoch, Alignment::required_by(fetched));
                continue;
            }
            if self.checked_logs.must_check(id, &fetched) {
                self.start_aligning(fetcher, id, epoch, Alignment::required_by(fetched));
                continue;
            }
            let added = match fetched.records.is_empty() {
                true => Ok(None),
                false => {
                    let batches = FetchedBatches {
                        leader_epoch: epoch,
                        records: fetched.records.clone(),
                        is_kept: is_kept && batch_memory::bulk_bytes(&fetched.records) > 0,
                        gap,
                        high_watermark: Offset(fetched.high_watermark),
                    };
                    self.shard.store.log(id).receive_fetched(batches).await.map(Some)
                }
            };
            match added {
                Ok(commit) => {
                    let taken = fetched.records.len() as u64;
                    commits
                        .push(async move { Received { id, fetched, taken, commit: OptionFuture::from(commit).await } });
                }
                Err(error) if fetcher.position(id, epoch).is_some() => {
                    self.retry_failed_append(fetcher, id, &fetched, &error)
                }
                Err(_) => {}
            }
        }
        Ok(join_all(commits))
    }

    /// Takes over the offsets and positions of a response whose records are committed. A later one may have come first.
    fn finish(self: &Rc<Self>, fetcher: &Fetcher, received: Vec<Received>) {
        for Received { id, fetched, taken, commit } in received {
            let leader_epoch = LeaderEpoch(fetched.leader_epoch);
            // It may have left meanwhile, and joined again at another position.
            let Some(told) = fetcher.position(id, leader_epoch) else { continue };
            // A log that is hidden for a move follows again afterwards.
            let committed = self.shard.store.log(id).local_end_offsets().map_or(told.end, |ends| ends.committed.0);
            let end = match commit {
                Some(Ok((end, last_epoch))) if (told.end..=committed).contains(&end.0) => {
                    LogEnd { leader_epoch, end: end.0, last_epoch }
                }
                Some(Ok(_)) | None => told,
                Some(Err(error)) => {
                    self.retry_failed_append(fetcher, id, &fetched, &error);
                    continue;
                }
            };
            self.take_offsets(id, &fetched);
            let lag_bytes = u64::try_from(fetched.lag_bytes).unwrap_or(0);
            if fetcher.purpose == Purpose::Backlog {
                let waiting = taken.saturating_add(lag_bytes);
                fetcher.backlog.borrow_mut().answered(id, waiting, self.part_bytes().into(), self.now());
            }
            // A follower that cannot move its log start is stuck, although it gets records.
            if taken > 0 && !self.moving_starts.borrow().contains(&id) {
                self.stuck_followers.advanced(id);
            }
            if taken > 0 && fetcher.purpose != Purpose::CatchUp {
                fetcher.following.borrow_mut().put(id, end);
            } else if taken > 0 || fetched.lag_bytes >= 0 {
                self.choose_connection(fetcher, id, end, taken, lag_bytes);
            }
        }
    }

    /// Fetches a partition again after a while, because the records of an answer could not be appended.
    fn retry_failed_append(
        self: &Rc<Self>,
        fetcher: &Fetcher,
        id: PartitionId,
        fetched: &ReplicaFetchPartition,
        error: &AppendError,
    ) {
        if error.code == ErrorCode::CorruptMessage {
            tracing::warn!(partition = %id, "failed to append records from the leader: {error}");
        } else {
            // The store has logged that the disk is full. Other errors come with a new leader epoch.
            tracing::debug!(partition = %id, "records of the leader are not appended: {error}");
        }
        self.failed(id, format_args!("the leader's records cannot be appended: {error}"), next_step_here(error.code));
        if error.code == ErrorCode::KafkaStorageError && self.shard.store.log(id).disk_is_full() {
            self.full_disk_replicas.note_full_disk(id);
            // The leader's deletions are what frees this disk.
            self.take_offsets(id, fetched);
        }
        let epoch = LeaderEpoch(fetched.leader_epoch);
        if error.code == ErrorCode::OffsetNotAvailable {
            // Streamed records begin after the log end. Only the other connection can tell whether compaction is the cause.
            self.followed.borrow_mut().set_gap(id, true);
            self.suspend_fetching(fetcher, id, epoch);
            return spawn(&self.shard, "join a leader", Rc::clone(self).join(id, epoch, Purpose::CatchUp));
        }
        self.start_aligning(fetcher, id, epoch, self.alignment_after_failed_append(id, fetched, error.code));
    }

    /// Tells the position of a partition again if it is fetched by a connection for new records. For example, the
    /// leader has just answered an older position, which was on its way on another connection, and may take it for
    /// the current one.
    fn resend_position(&self, id: PartitionId, leader: LeaderCore) {
        let followed = self.followed.borrow().get(id).filter(|followed| followed.leader == leader);
        let Some(Followed { state: FollowState::Fetched(purpose @ (Purpose::KeepUp | Purpose::Backlog)), .. }) =
            followed
        else {
            return;
        };
        let fetcher = Rc::clone(&self.fetchers.borrow()[&(leader, purpose)]);
        let end = fetcher.following.borrow().get(id).expect("the fetcher of a partition has its position");
        fetcher.following.borrow_mut().put(id, end);
        fetcher.joined.notify_all();
    }

    /// Takes over the high watermark and the log start of the leader.
    fn take_offsets(self: &Rc<Self>, id: PartitionId, fetched: &ReplicaFetchPartition) {
        let store = &self.shard.store;
        let epoch = LeaderEpoch(fetched.leader_epoch);
        store.log(id).set_high_watermark(epoch, Offset(fetched.high_watermark));
        let is_behind = store.log(id).local_end_offsets().is_some_and(|ends| ends.log_start.0 < fetched.log_start);
        // One task for each partition: while the disk is full, each answer may tell of the log start.
        if is_behind && self.moving_starts.borrow_mut().insert(id) {
            let this = Rc::clone(self);
            let start = Offset(fetched.log_start);
            spawn(&self.shard, "log start of a leader", async move {
                if let Err(error) = follow_log_start(&this.shard, id, epoch, start).await {
                    tracing::debug!(partition = %id, "the log start stays: {error}");
                    if error.code == ErrorCode::PolicyViolation {
                        this.failed(id, &error.message, next_step_here(error.code));
                    }
                    this.shard.runtime.sleep(DISK_AGAIN).await;
                }
                this.moving_starts.borrow_mut().remove(&id);
                // A client may wait until the records are gone here, too. If more are to go, the leader tells it again.
                this.leader_of(id).into_iter().for_each(|(leader, _)| this.resend_position(id, leader));
            });
        }
    }
}
