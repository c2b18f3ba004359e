//! Fetches the partitions that one core of a leader owns: joins them, sends requests, and handles what the leader responds.
//! `keeping_up` drives the connection for new records, and `catching_up` that for partitions that are far behind. Those that
//! are far behind and in sync have a third one, see `backlog`.

mod backlog;
mod batch_memory;
mod catching_up;
mod keeping_up;

use super::common::{FetchSettings, LeaderCore, is_in_sync_again, spawn};
use super::full_disk_leaves_isr::WithoutRoom;
use super::guarded_truncation::{TruncationGuard, follow_log_start};
use super::removed_tombstones::CheckedLogs;
use super::stuck_followers::{self, Setbacks, next_step_here};
use super::throttles::Throttles;
use crate::Shard;
use crate::peers::{Connection, PeerError};
use bytes::Bytes;
use coreline_cluster::replication::backlog::Backlog;
use coreline_cluster::replication::catching_up::{CatchingUp, lag_bytes_max};
use coreline_cluster::replication::following::{Changes, Following, LogEnd};
use coreline_cluster::replication::response_size;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId};
use coreline_formats::log::batch;
use coreline_formats::protocol::replica_fetch::{
    LACKS_PRODUCERS, Position, ReplicaFetchRequest, ReplicaFetchResponse, ReplicaNews, SHUTDOWN_NOTICE,
};
use coreline_io::Monotonic;
use coreline_io::sync::Notify;
use coreline_jobs::{Job, Kind};
use coreline_store::{AppendError, LeadingGap};
use futures_util::future::{OptionFuture, join_all};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

/// How long a connection may take to open.
const OPEN_WITHIN: Duration = Duration::from_secs(2);
/// For how long nothing may arrive of an answer, beyond the time that the leader may wait.
const ANSWER_WITHIN: Duration = Duration::from_secs(10);
/// The pause before a partition is tried again that the leader, or this broker, has refused.
const AGAIN: Duration = Duration::from_millis(50);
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

/// The partitions that one core of a leader owns, as far as they are fetched for this purpose.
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

    fn remove(&self, id: PartitionId) {
        self.following.borrow_mut().remove(id);
        self.behind.borrow_mut().remove(id);
        self.backlog.borrow_mut().remove(id);
    }
}

/// One partition of a response.
struct Received {
    id: PartitionId,
    news: ReplicaNews,
    /// The bytes of its records.
    taken: u64,
    /// The end of its records and the leader epoch of the last one, or why they are not committed. `None` without records.
    commit: Option<Result<(Offset, LeaderEpoch), AppendError>>,
}

/// What a request asks for besides the partitions. The fields are those of [`ReplicaFetchRequest`].
#[derive(Clone, Copy)]
struct Terms {
    session: i32,
    max_wait_ms: i32,
    max_bytes: i32,
    lag_bytes_max: i64,
}

/// Why a connection ends.
enum End {
    /// It has moved to the right core of the leader: the session begins there.
    Moved,
    /// The leader does not let this broker take part in the cluster.
    Refused,
    /// Anything else.
    Failed(String),
}

impl From<PeerError> for End {
    fn from(error: PeerError) -> Self {
        Self::Failed(error.to_string())
    }
}

/// Returns the pause before a partition is tried again after this error.
fn pause_after(code: i16) -> Duration {
    let is = |error: ErrorCode| error.code() == code;
    if is(ErrorCode::KafkaStorageError) || is(ErrorCode::CorruptMessage) {
        DISK_AGAIN
    } else if is(ErrorCode::LeaderNotAvailable) {
        // The leader loads the log.
        RECONNECT
    } else {
        AGAIN
    }
}

/// The partitions of this shard that other brokers lead, and the connections to these.
pub(super) struct Follower {
    shard: Rc<Shard>,
    settings: FetchSettings,
    throttles: Rc<RefCell<Throttles>>,
    without_room: Rc<WithoutRoom>,
    /// Where the leader of each partition is, and in which epoch.
    followed: RefCell<BTreeMap<PartitionId, (LeaderCore, LeaderEpoch)>>,
    /// The partitions that no connection fetches, because a task aligns their log or finds its end. There is at most one task in a
    /// leader epoch, also if the partition was not followed for a while: a second one could truncate what was fetched after the first.
    joining: RefCell<BTreeSet<(PartitionId, LeaderEpoch)>>,
    fetchers: RefCell<BTreeMap<(LeaderCore, Purpose), Rc<Fetcher>>>,
    /// The number of open connections to leaders.
    fetch_connections: Cell<usize>,
    /// Partitions whose log start is being moved to that of their leader.
    moving_starts: RefCell<BTreeSet<PartitionId>>,
    /// Partitions whose streamed records did not continue the log. They stay on the connection that catches up until they have.
    with_gaps: RefCell<BTreeSet<PartitionId>>,
    truncations: Rc<TruncationGuard>,
    checked_logs: CheckedLogs,
    setbacks: Setbacks,
    /// The longest time between a fetch and its response, if both brokers are healthy.
    silence_max: Duration,
    /// Each request has the [`SHUTDOWN_NOTICE`].
    is_leaving: Cell<bool>,
}

impl Follower {
    pub(super) fn new(
        shard: &Rc<Shard>,
        throttles: &Rc<RefCell<Throttles>>,
        without_room: &Rc<WithoutRoom>,
        truncations: Rc<TruncationGuard>,
        silence_max: Duration,
    ) -> Rc<Self> {
        Rc::new(Self {
            shard: Rc::clone(shard),
            settings: FetchSettings::of(shard),
            throttles: Rc::clone(throttles),
            without_room: Rc::clone(without_room),
            followed: RefCell::default(),
            joining: RefCell::default(),
            fetchers: RefCell::default(),
            fetch_connections: Cell::default(),
            moving_starts: RefCell::default(),
            with_gaps: RefCell::default(),
            truncations,
            checked_logs: CheckedLogs::default(),
            setbacks: Setbacks::new(shard.jobs.clone()),
            silence_max,
            is_leaving: Cell::new(false),
        })
    }

    fn now(&self) -> Duration {
        self.shard.runtime.now().since_start()
    }

    /// Returns the partitions, in order.
    pub(super) fn partitions(&self) -> Vec<PartitionId> {
        self.followed.borrow().keys().copied().collect()
    }

    /// Returns the leader that a partition follows, and in which epoch.
    pub(super) fn leader_of(&self, id: PartitionId) -> Option<(LeaderCore, LeaderEpoch)> {
        self.followed.borrow().get(&id).copied()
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
        if self.followed.borrow().contains_key(&id) {
            self.setbacks.failed((id, || self.shard.image().partition_name(id)), cause, next_step, self.now());
        }
    }

    pub(super) async fn expire_setbacks(self: Rc<Self>) {
        loop {
            let added = self.setbacks.added.notified();
            if !self.setbacks.expire(self.now()) {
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
        self.followed.borrow_mut().insert(id, (leader, epoch));
        if self.joining.borrow_mut().insert((id, epoch)) {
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
        let Some((leader, _)) = self.followed.borrow_mut().remove(&id) else { return };
        self.checked_logs.forget(id);
        self.setbacks.forget(id);
        self.with_gaps.borrow_mut().remove(&id);
        let fetchers = self.fetchers.borrow();
        let all = [Purpose::KeepUp, Purpose::Backlog, Purpose::CatchUp].map(|purpose| fetchers.get(&(leader, purpose)));
        all.into_iter().flatten().for_each(|fetcher| fetcher.remove(id));
    }

    /// Returns the leader of a partition, if it is followed in this epoch.
    fn leader_in(&self, id: PartitionId, epoch: LeaderEpoch) -> Option<LeaderCore> {
        self.leader_of(id).filter(|(_, followed)| *followed == epoch).map(|(leader, _)| leader)
    }

    /// Fetches a partition from the end of its log on, once that is known. It begins on the connection for `purpose`. Each task
    /// in [`Self::joining`] ends with this.
    async fn join(self: Rc<Self>, id: PartitionId, leader_epoch: LeaderEpoch, purpose: Purpose) {
        let store = &self.shard.store;
        while self.leader_in(id, leader_epoch).is_some() {
            // It would rejoin the ISR of an idle partition at once, and hold up the next write.
            if store.several().is_some_and(|disks| disks.hangs(id)) {
                self.shard.runtime.sleep(pause_after(ErrorCode::KafkaStorageError.code())).await;
                continue;
            }
            match store.log(id).committed_end().await {
                // A move has hidden the log meanwhile, so it cannot tell whether it lacks producers.
                Ok(_) if store.log(id).local_end_offsets().is_none() => self.shard.runtime.sleep(AGAIN).await,
                Ok((end, last_epoch)) => {
                    let noted =
                        self.shard.first_copies.follows_from(&self.shard.runtime, &self.shard.image(), id, end).await;
                    if let Err(why) = noted {
                        self.failed(id, why, next_step_here(ErrorCode::KafkaStorageError));
                        self.shard.runtime.sleep(DISK_AGAIN).await;
                        continue;
                    }
                    let Some(leader) = self.leader_in(id, leader_epoch) else { break };
                    let lacks_producers = last_epoch.0 < 0 && store.log(id).lacks_producers();
                    let last_epoch = if lacks_producers { LeaderEpoch(LACKS_PRODUCERS) } else { last_epoch };
                    self.begin(id, leader, LogEnd { leader_epoch, end: end.0, last_epoch }, purpose);
                    break;
                }
                Err(error) => {
                    tracing::debug!(partition = %id, "cannot be followed yet: {error}");
                    self.failed(id, format_args!("the log cannot be loaded: {error}"), next_step_here(error.code));
                    self.shard.runtime.sleep(pause_after(error.code.code())).await;
                }
            }
        }
        self.joining.borrow_mut().remove(&(id, leader_epoch));
    }

    /// Drops a partition from its connection until a task has joined it again.
    fn take_off(&self, fetcher: &Fetcher, id: PartitionId, epoch: LeaderEpoch) {
        fetcher.remove(id);
        let is_first = self.joining.borrow_mut().insert((id, epoch));
        assert!(is_first, "{id}: a partition is not fetched while it joins");
    }

    fn start_aligning(self: &Rc<Self>, fetcher: &Fetcher, id: PartitionId, news: ReplicaNews) {
        self.take_off(fetcher, id, LeaderEpoch(news.leader_epoch));
        spawn(&self.shard, "align with a leader", Rc::clone(self).align(id, news));
    }

    /// Fetches a partition from this position on, as one that is near the end of the leader's log. If it is not, the
    /// leader says so.
    fn keep_up(self: &Rc<Self>, id: PartitionId, leader: LeaderCore, end: LogEnd) {
        let fetcher = self.fetcher(leader, Purpose::KeepUp);
        fetcher.following.borrow_mut().put(id, end);
        fetcher.joined.notify_all();
    }

    fn fetcher(self: &Rc<Self>, leader: LeaderCore, purpose: Purpose) -> Rc<Fetcher> {
        if let Some(known) = self.fetchers.borrow().get(&(leader, purpose)) {
            return Rc::clone(known);
        }
        let (following, behind, joined) = (RefCell::default(), RefCell::default(), Notify::default());
        let (backlog, waits_since, heard) = (RefCell::default(), Cell::default(), RefCell::default());
        let connecting =
            self.shard.jobs.track(Kind::Replication, format!("the partitions of broker {}", leader.broker));
        let told_of_stall = Cell::default();
        let new = Rc::new(Fetcher {
            leader,
            purpose,
            following,
            behind,
            backlog,
            joined,
            waits_since,
            heard,
            told_of_stall,
            connecting,
        });
        self.fetchers.borrow_mut().insert((leader, purpose), Rc::clone(&new));
        spawn(&self.shard, "fetch from a leader", Rc::clone(self).fetch(Rc::clone(&new)));
        new
    }

    /// Fetches from a leader until the node stops.
    async fn fetch(self: Rc<Self>, fetcher: Rc<Fetcher>) {
        let (runtime, mut is_refused) = (&self.shard.runtime, false);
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
                Err(error) => Err(End::from(error)),
            };
            match ended {
                Err(End::Failed(why)) => {
                    tracing::debug!(leader = %fetcher.leader.broker, "the connection to a leader has ended: {why}");
                    let next_step =
                        "check that the leader runs, and that this broker reaches its inter-broker listener";
                    fetcher.connecting.waits_for(format_args!("the connection to the leader fails: {why}"), next_step);
                    runtime.sleep(self.reconnect_pause()).await;
                }
                Err(End::Refused) => {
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
                Ok(()) | Err(End::Moved) => is_refused = false,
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
        let (memory, connections) = (self.shard.config.replica_fetch_bytes, self.fetch_connections.get());
        i32::try_from(response_size::of_follower(memory, connections, wanted)).unwrap_or(i32::MAX)
    }

    /// Returns the most bytes that a response has of one partition.
    fn part_bytes(&self) -> u32 {
        self.settings.partition_bytes.unsigned_abs()
    }

    fn keep_up_terms(&self, max_bytes: i32) -> Terms {
        Terms {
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
        terms: Terms,
    ) -> impl Future<Output = Result<ReplicaFetchResponse, End>> + use<'a> {
        let Terms { session, max_wait_ms, max_bytes, lag_bytes_max } = terms;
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
        async move { answer.await.map_err(End::from) }
    }

    /// Adds what a leader has sent to the logs. Returns the future of its commit, whose result [`Self::finish`] takes.
    async fn receive(
        self: &Rc<Self>,
        fetcher: &Fetcher,
        response: ReplicaFetchResponse,
        gap: LeadingGap,
    ) -> Result<impl Future<Output = Vec<Received>> + use<>, End> {
        if response.error_code == ErrorCode::NotCoordinator.code() {
            return Err(End::Moved);
        }
        if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
            return Err(End::Refused);
        }
        if response.error_code != 0 {
            return Err(End::Failed(format!("the leader returned error {}", response.error_code)));
        }
        fetcher.connecting.idle();
        let (mut commits, mut work) = (Vec::with_capacity(response.partitions.len()), 0);
        let is_kept = batch_memory::is_worth_keeping(response.partitions.iter().map(|news| &news.records[..]));
        for news in response.partitions {
            if work >= UNINTERRUPTED_BYTES {
                work = 0;
                self.shard.runtime.yield_if_due().await;
            }
            work += news.records.len() + PARTITION_BYTES;
            let id = PartitionId { topic: TopicId(news.topic), index: PartitionIndex(news.index) };
            let epoch = LeaderEpoch(news.leader_epoch);
            if fetcher.position(id, epoch).is_none() {
                self.tell_again(id, fetcher.leader);
                continue;
            }
            if news.error_code != 0 || news.diverged_end >= 0 {
                if let Some(code) = ErrorCode::from_code(news.error_code).filter(|code| *code != ErrorCode::None) {
                    let cause = format_args!("the leader, broker {}, responds with {code}", fetcher.leader.broker);
                    self.failed(id, cause, "check the log and the disk of that broker");
                }
                self.start_aligning(fetcher, id, news);
                continue;
            }
            if self.checked_logs.must_check(id, &news) {
                // The records would stay in memory during the check.
                let news = ReplicaNews { records: Bytes::new(), ..news };
                self.start_aligning(fetcher, id, news);
                continue;
            }
            let added = match news.records.is_empty() {
                true => Ok(None),
                false => {
                    let is_kept = is_kept && batch_memory::bulk_bytes(&news.records) > 0;
                    let of_leader = (gap, Offset(news.high_watermark));
                    self.shard
                        .store
                        .log(id)
                        .receive_fetched(epoch, news.records.clone(), is_kept, of_leader)
                        .await
                        .map(Some)
                }
            };
            match added {
                Ok(commit) => {
                    let taken = news.records.len() as u64;
                    commits.push(async move { Received { id, news, taken, commit: OptionFuture::from(commit).await } });
                }
                Err(error) if fetcher.position(id, epoch).is_some() => self.try_again(fetcher, id, &news, &error),
                Err(_) => {}
            }
        }
        Ok(join_all(commits))
    }

    /// Takes over the offsets and positions of a response whose records are committed. A later one may have come first.
    fn finish(self: &Rc<Self>, fetcher: &Fetcher, received: Vec<Received>) {
        for Received { id, news, taken, commit } in received {
            let leader_epoch = LeaderEpoch(news.leader_epoch);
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
                    self.try_again(fetcher, id, &news, &error);
                    continue;
                }
            };
            self.take_offsets(id, &news);
            let lag_bytes = u64::try_from(news.lag_bytes).unwrap_or(0);
            if fetcher.purpose == Purpose::Backlog {
                let waiting = taken.saturating_add(lag_bytes);
                fetcher.backlog.borrow_mut().answered(id, waiting, self.part_bytes().into(), self.now());
            }
            // A follower that cannot move its log start is stuck, although it gets records.
            if taken > 0 && !self.moving_starts.borrow().contains(&id) {
                self.setbacks.advanced(id);
            }
            if taken > 0 && fetcher.purpose != Purpose::CatchUp {
                fetcher.following.borrow_mut().put(id, end);
            } else if taken > 0 || news.lag_bytes >= 0 {
                self.go_on(fetcher, id, end, (taken, lag_bytes));
            }
        }
    }

    /// Fetches a partition again after a while, because the records of an answer could not be appended.
    fn try_again(self: &Rc<Self>, fetcher: &Fetcher, id: PartitionId, news: &ReplicaNews, error: &AppendError) {
        if error.code == ErrorCode::CorruptMessage {
            tracing::warn!(partition = %id, "failed to append records from the leader: {error}");
        } else {
            // The store has logged that the disk is full. Other errors come with a new leader epoch.
            tracing::debug!(partition = %id, "records of the leader are not appended: {error}");
        }
        self.failed(id, format_args!("the leader's records cannot be appended: {error}"), next_step_here(error.code));
        if error.code == ErrorCode::KafkaStorageError && self.shard.store.log(id).disk_is_full() {
            self.without_room.lacks_room(id);
            // The leader's deletions are what frees this disk.
            self.take_offsets(id, news);
        }
        if error.code == ErrorCode::OffsetNotAvailable {
            // Streamed records begin after the log end. Only the other connection can tell whether compaction is the cause.
            self.with_gaps.borrow_mut().insert(id);
            let epoch = LeaderEpoch(news.leader_epoch);
            self.take_off(fetcher, id, epoch);
            return spawn(&self.shard, "join a leader", Rc::clone(self).join(id, epoch, Purpose::CatchUp));
        }
        self.start_aligning(fetcher, id, self.refused(id, news, error.code));
    }

    /// Returns what to do about records that could not be appended, as a leader tells it. The records are left out: they
    /// would stay in memory during the pause.
    ///
    /// DeleteRecords may move the start of a log into a batch. A log that has just begun there takes the whole batch. But
    /// a follower that ends there may have other records before it, of an earlier leader:
    /// ```text
    /// leader      [ 70 ‥ 89 ][ 90 ‥      begins at 80
    /// follower    ‥ 78 ][ 79 ]           without its last batch, it ends before 80, and begins anew there
    /// ```
    fn refused(&self, id: PartitionId, news: &ReplicaNews, error: ErrorCode) -> ReplicaNews {
        let (error_code, leader_epoch, begin) = (error.code(), news.leader_epoch, news.log_start);
        let refused = ReplicaNews { error_code, leader_epoch, ..ReplicaNews::default() };
        let begins_within = batch::parse_header(&news.records).is_ok_and(|first| first.base_offset.0 < begin);
        let ends_there = self.shard.store.log(id).local_end_offsets().is_some_and(|ends| ends.log_end.0 == begin);
        if error == ErrorCode::OffsetOutOfRange && begins_within && ends_there {
            return ReplicaNews { diverged_epoch: leader_epoch, diverged_end: begin - 1, log_start: begin, ..refused };
        }
        refused
    }

    /// Tells the position of a partition again if it is fetched by a connection for new records. For example, the
    /// leader has just answered an older position, which was on its way on another connection, and may take it for
    /// the current one.
    fn tell_again(&self, id: PartitionId, leader: LeaderCore) {
        for purpose in [Purpose::KeepUp, Purpose::Backlog] {
            let Some(fetcher) = self.fetchers.borrow().get(&(leader, purpose)).cloned() else { continue };
            let known = fetcher.following.borrow().get(id);
            if let Some(end) = known {
                fetcher.following.borrow_mut().put(id, end);
                fetcher.joined.notify_all();
            }
        }
    }

    /// Takes over the high watermark and the log start of the leader.
    fn take_offsets(self: &Rc<Self>, id: PartitionId, news: &ReplicaNews) {
        let (store, epoch) = (&self.shard.store, LeaderEpoch(news.leader_epoch));
        store.log(id).set_high_watermark(epoch, Offset(news.high_watermark));
        let is_behind = store.log(id).local_end_offsets().is_some_and(|ends| ends.log_start.0 < news.log_start);
        // One task for each partition: while the disk is full, each answer may tell of the log start.
        if is_behind && self.moving_starts.borrow_mut().insert(id) {
            let (this, start) = (Rc::clone(self), Offset(news.log_start));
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
                this.leader_of(id).into_iter().for_each(|(leader, _)| this.tell_again(id, leader));
            });
        }
    }

    /// Makes the end of a log fit that of its leader, and fetches from there on.
    async fn align(self: Rc<Self>, id: PartitionId, news: ReplicaNews) {
        let (store, epoch) = (&self.shard.store, LeaderEpoch(news.leader_epoch));
        let Some(leader) = self.leader_in(id, epoch) else { return self.join(id, epoch, Purpose::KeepUp).await };
        let aligned = if news.diverged_end >= 0 {
            let refused = || {
                let cause = format_args!(
                    "the leader, broker {}, lacks committed records, which this replica refuses to truncate",
                    leader.broker
                );
                self.failed(
                    id,
                    cause,
                    "check that a controller is active, or stop that broker so that another replica leads",
                );
            };
            self.truncations.truncate_if_allowed(&self.shard, id, &news, refused).await
        } else if let Some(removed_end) = news.removed_end() {
            self.checked_logs.check(&self.shard, (id, epoch), removed_end, is_in_sync_again(&self.shard)).await
        } else if news.error_code == ErrorCode::OffsetOutOfRange.code() && news.log_start >= 0 {
            follow_log_start(&self.shard, id, epoch, Offset(news.log_start)).await
        } else if news.error_code == ErrorCode::UnknownProducerId.code() {
            store.log(id).take_over_producers(epoch, Offset(news.log_start), news.records).await
        } else {
            self.shard.runtime.sleep(pause_after(news.error_code)).await;
            Ok(())
        };
        if let Err(error) = aligned {
            let cause = format_args!("the log cannot be reconciled with the leader's log: {error}");
            self.failed(id, cause, next_step_here(error.code));
            if error.code != ErrorCode::NotLeaderOrFollower && self.setbacks.must_log(id) {
                tracing::warn!(
                    partition = %self.shard.image().partition_name(id),
                    "failed to reconcile the log with the leader's log; will retry: {error}"
                );
            }
            self.shard.runtime.sleep(RECONNECT).await;
        }
        self.join(id, epoch, Purpose::KeepUp).await;
    }
}
