//! Answers the followers of partitions that this shard owns and leads.

use super::common::{FetchSettings, is_in_sync};
use super::follower_missed_tombstones::tell_removed_end;
use super::leading::Leader;
use super::sessions::{FollowerSession, Sessions};
use super::throttles::{ASKED_EVERY, Throttles};
use crate::Shard;
use bytes::Bytes;
use coreline_cluster::replication::response_size;
use coreline_cluster::replication::session::{Position, SentOffsets};
use coreline_cluster::settings::dynamic_values;
use coreline_config::keys;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, LeaderEpoch, Offset, PartitionId, PartitionIndex, TopicId};
use coreline_formats::protocol::replica_fetch::{
    LACKS_PRODUCERS, LIGHT, ONLY_LIGHT, Position as ToldPosition, ReplicaFetchPartition, ReplicaFetchRequest,
    SHUTDOWN_NOTICE,
};
use coreline_io::Monotonic;
use coreline_pacing::fair_share::load_meter::LIGHT_REQUEST_BYTES;
use coreline_store::{Isolation, ReadRequest, ReadResult};
use futures_util::future::{Either, select};
use std::cell::RefCell;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// How long the partitions of a request wait for those whose logs are not loaded.
const LOADED_WITHIN: Duration = Duration::from_millis(20);
/// The most bytes of light clients in an answer. Very many of them together are a heavy client, too.
const LIGHT_BYTES_MAX: usize = 2 * LIGHT_REQUEST_BYTES;

/// The response for one partition, and its records.
pub(super) type PartitionResponse = (ReplicaFetchPartition, Vec<Bytes>);

/// The answer to a follower: a response for each partition that has changed, or an error for the whole request.
pub(crate) type Served = Result<Vec<PartitionResponse>, ErrorCode>;

/// How much an answer may have.
#[derive(Clone, Copy)]
struct Limits {
    /// The largest size of all records. The first batch is sent whatever its size.
    max_bytes: usize,
    /// The same for one partition.
    partition_max: usize,
    /// A partition in which the follower lacks more gets no records. `None` if each partition is answered: the session
    /// is for those that are far behind.
    lag_bytes_max: Option<u64>,
}

/// Answers the requests of followers.
pub(super) struct Server {
    shard: Rc<Shard>,
    settings: FetchSettings,
    sessions: Rc<Sessions>,
    leader: Rc<Leader>,
    throttles: Rc<RefCell<Throttles>>,
}

impl Server {
    pub(super) fn new(
        shard: &Rc<Shard>,
        sessions: &Rc<Sessions>,
        leader: &Rc<Leader>,
        throttles: &Rc<RefCell<Throttles>>,
    ) -> Rc<Self> {
        Rc::new(Self {
            shard: Rc::clone(shard),
            settings: FetchSettings::of(shard),
            sessions: Rc::clone(sessions),
            leader: Rc::clone(leader),
            throttles: Rc::clone(throttles),
        })
    }

    fn now(&self) -> Duration {
        self.shard.runtime.now().since_start()
    }

    /// See [`Replication::serve`](super::Replication::serve).
    pub(super) fn serve(
        self: &Rc<Self>,
        request: ReplicaFetchRequest,
        streams: bool,
        peer: SocketAddr,
    ) -> impl Future<Output = Served> + 'static {
        let serving = self.sessions.arrived(&self.shard, &request, streams, peer);
        let this = Rc::clone(self);
        async move {
            let serving = serving.ok_or(ErrorCode::FetchSessionIdNotFound)?;
            if !serving.session.borrow_mut().continues(request.number) {
                return Err(ErrorCode::InvalidFetchSessionEpoch);
            }
            this.answer(&serving, request).await
        }
    }

    async fn answer(&self, serving: &Rc<FollowerSession>, mut request: ReplicaFetchRequest) -> Served {
        if request.dropped.pop_if(|last| *last == SHUTDOWN_NOTICE).is_some() {
            self.leader.follower_leaves(serving.follower);
        }
        let runtime = &self.shard.runtime;
        // A follower with other settings or an older version may ask for longer than its fetch proves this leadership.
        let wait_ms = request.max_wait_ms.min(self.settings.wait_ms);
        let until = runtime.now().plus(Duration::from_millis(u64::try_from(wait_ms).unwrap_or(0)));
        let wants_all = request.max_bytes != ONLY_LIGHT;
        let wanted = if wants_all { usize::try_from(request.max_bytes).unwrap_or(0) } else { LIGHT_BYTES_MAX };
        let limits = Limits {
            max_bytes: response_size::of_leader(
                self.shard.config.replica_fetch_bytes,
                self.sessions.live(self.now()),
                wanted,
            ),
            partition_max: self.settings.partition_bytes.unsigned_abs() as usize,
            lag_bytes_max: u64::try_from(request.lag_bytes_max).ok(),
        };
        // A follower whose disk hangs may still ask for more records.
        let has_progress = !request.positions.is_empty() || !request.dropped.is_empty();
        if has_progress || !serving.session.borrow().awaits_acknowledgement() {
            serving.acknowledgements.borrow_mut().arrived(self.now());
        }
        let id = |(topic, index)| PartitionId { topic: TopicId(topic), index: PartitionIndex(index) };
        request.dropped.into_iter().for_each(|partition| serving.session.borrow_mut().drop(id(partition)));
        // Logs that are not loaded yet load together.
        request.positions.iter().for_each(|told| self.shard.store.log(id((told.topic, told.index))).start_load());
        let loaded_until = runtime.now().plus(LOADED_WITHIN);
        let mut responses = Vec::new();
        let mut snapshot_bytes = 0;
        for position in request.positions {
            let has_room = snapshot_bytes <= limits.max_bytes;
            if let Some(found) = self.take_position(serving, position, loaded_until, has_room).await {
                snapshot_bytes += found.1.iter().map(Bytes::len).sum::<usize>();
                responses.push(found);
            }
            runtime.yield_if_due().await;
        }
        loop {
            let woken = serving.woken.notified();
            let light_bytes = self.read_light(serving, limits, &mut responses).await;
            if wants_all {
                let max_bytes = limits.max_bytes.saturating_sub(light_bytes);
                self.read_due(serving, Limits { max_bytes, ..limits }, &mut responses).await;
            }
            if serving.session.borrow().awaits_acknowledgement() {
                self.leader.expect_acknowledgement(serving, self.now());
            }
            if self.leader.tells_offsets_at_once() && wants_all {
                self.add_offsets(serving, &mut responses);
            }
            let left = until.since(runtime.now());
            if !responses.is_empty() || left.is_zero() || serving.newest.get() != request.number || serving.is_over() {
                break;
            }
            let is_throttled = !serving.throttled.borrow().is_empty();
            let wait = if is_throttled {
                self.throttles.borrow().sent.wait(self.now()).min(ASKED_EVERY).min(left)
            } else {
                left
            };
            select(pin!(woken), pin!(runtime.sleep(wait))).await;
        }
        // Not earlier: a response has at most `replica.fetch.max.bytes` of a partition that has more.
        for (response, _) in responses.iter().filter(|(response, _)| response.lag_bytes > 0) {
            serving.session.borrow_mut().has_records(id((response.topic, response.index)));
        }
        if wants_all {
            self.add_offsets(serving, &mut responses);
        }
        Ok(responses)
    }

    /// Notes the position of a follower in one partition. Returns a response if it cannot go on from there.
    /// `has_room`: the answer may have another snapshot of producers.
    async fn take_position(
        &self,
        serving: &Rc<FollowerSession>,
        told: ToldPosition,
        loaded_until: Monotonic,
        has_room: bool,
    ) -> Option<PartitionResponse> {
        let id = PartitionId { topic: TopicId(told.topic), index: PartitionIndex(told.index) };
        let position = Position { leader_epoch: LeaderEpoch(told.leader_epoch), end: told.end };
        let store = &self.shard.store;
        let mut response = empty_response(id, position);
        // Whether the follower may lead next, if this broker leads in that epoch.
        let may_lead = self.leader.look_at(id, |leading| {
            (leading.epoch() == position.leader_epoch).then(|| leading.may_lead(serving.follower.0))
        });
        let found = if let Some(Some(may_lead)) = may_lead {
            serving.session.borrow_mut().put(id, position);
            let epoch = position.leader_epoch;
            let end = (Offset(told.end), LeaderEpoch(told.last_epoch.max(-1)));
            match self.loaded(id, loaded_until).await {
                Ok(()) => {
                    // An empty follower lacks nothing that the object store has.
                    let is_tiered = told.last_epoch < 0 && self.start_of_empty_follower(id) >= Some(told.end);
                    store.log(id).find_divergence(epoch, end, may_lead || is_tiered).await.map_err(|error| error.code)
                }
                Err(code) => Err(code),
            }
        } else {
            // This broker may not know yet that it leads, or the follower that another one does.
            Err(ErrorCode::NotLeaderOrFollower)
        };
        let asks_for_producers = told.last_epoch == LACKS_PRODUCERS && found == Ok(None);
        // Until the follower has them, its position does not count: it must not get in sync.
        if asks_for_producers
            && has_room
            && let Some(snapshot) = store.log(id).producers_before(Offset(told.end))
        {
            response.error_code = ErrorCode::UnknownProducerId.code();
            response.log_start = told.end;
            serving.session.borrow_mut().answered(id, SentOffsets::default());
            return Some((response, vec![snapshot]));
        }
        if told.end == 0
            && matches!(found, Ok(None) | Err(ErrorCode::OffsetOutOfRange))
            && let Some(start) = self.start_of_empty_follower(id)
        {
            response.error_code = ErrorCode::OffsetOutOfRange.code();
            response.log_start = start;
            serving.session.borrow_mut().answered(id, SentOffsets::default());
            return Some((response, Vec::new()));
        }
        match found {
            // The follower asks again.
            Ok(None) if asks_for_producers && !has_room => response.error_code = ErrorCode::LeaderNotAvailable.code(),
            Ok(None) => {
                let own = store.log(id).local_end_offsets();
                if own.is_some_and(|own| told.log_start < own.log_start.0) {
                    // The follower may know where this log begins, but its disk was full.
                    serving.session.borrow_mut().lacks_log_start(id);
                }
                if own.is_some_and(|own| self.leader.followed(id, serving, position, told.log_start, own.committed)) {
                    return None;
                }
                // The follower may have heard of its new replica earlier than this broker, or the log has begun to move. It must
                // tell its position again: in a quiet partition it would not, and never get in sync.
                response.error_code = ErrorCode::NotLeaderOrFollower.code();
            }
            Ok(Some(diverged)) => {
                response.diverged_epoch = diverged.epoch.0;
                response.diverged_end = diverged.end.0;
            }
            Err(code) => response.error_code = code.code(),
        }
        if let Some(ends) = store.log(id).local_end_offsets() {
            response.high_watermark = ends.high_watermark.0;
            response.log_start = ends.log_start.0;
        }
        serving.session.borrow_mut().answered(id, SentOffsets::default());
        Some((response, Vec::new()))
    }

    /// Returns the end of the uploaded records of a tiered log, if an empty follower is to begin there (KIP-1023).
    fn start_of_empty_follower(&self, id: PartitionId) -> Option<i64> {
        let shard = &self.shard;
        let uploaded = shard.store.log(id).known_manifest()?.end;
        let own = shard.store.log(id).local_end_offsets()?;
        let skips = shard
            .config
            .effective(dynamic_values(&shard.image(), shard.node_id()), keys::FOLLOWER_FETCH_LAST_TIERED_OFFSET_ENABLE);
        (skips && own.log_start.0 < uploaded && uploaded <= own.high_watermark.0).then_some(uploaded)
    }

    /// Waits until a log is loaded, but not longer than `until`: the other partitions of the request wait, too. The
    /// follower asks again.
    async fn loaded(&self, id: PartitionId, until: Monotonic) -> Result<(), ErrorCode> {
        let store = &self.shard.store;
        let runtime = &self.shard.runtime;
        if store.log(id).local_end_offsets().is_some() {
            return Ok(());
        }
        let too_long = runtime.sleep(until.since(runtime.now()));
        // In a box: otherwise the future of each request would have space for it.
        match select(Box::pin(store.log(id).load_end_offsets()), pin!(too_long)).await {
            Either::Left((loaded, _)) => loaded.map(drop).map_err(|error| error.code),
            Either::Right(_) => Err(ErrorCode::LeaderNotAvailable),
        }
    }

    /// Reads the partitions with records of light clients. Returns the number of bytes. A partition that does not fit whole, or
    /// cannot be read, is left to [`Self::read_due`].
    async fn read_light(
        &self,
        serving: &FollowerSession,
        limits: Limits,
        responses: &mut Vec<PartitionResponse>,
    ) -> usize {
        let store = &self.shard.store;
        let mut bytes = 0;
        loop {
            let Some((id, position)) = serving.session.borrow_mut().next_light() else { return bytes };
            let left = limits.max_bytes.min(LIGHT_BYTES_MAX).saturating_sub(bytes);
            let offset = Offset(position.end);
            let max_bytes = left.min(limits.partition_max);
            let lag_bytes = store.log(id).bytes_from(offset);
            let request = ReadRequest {
                offset,
                max_bytes,
                at_least_one: false,
                isolation: Isolation::Replica,
                current_leader_epoch: Some(position.leader_epoch),
            };
            let read = if lag_bytes <= max_bytes as u64 { store.log(id).read(request).await.ok() } else { None };
            let whole = read.filter(|read| !read.records.is_empty() && lag_after(lag_bytes, &read.records) == 0);
            let Some(read) = whole.filter(|read| !self.may_miss_tombstones(serving, id, position, read)) else {
                serving.session.borrow_mut().has_records(id);
                continue;
            };
            bytes += read.records.iter().map(Bytes::len).sum::<usize>();
            let offsets = SentOffsets { high_watermark: read.high_watermark.0, log_start: read.log_start_offset.0 };
            serving.session.borrow_mut().sent(id, read.end.0, offsets);
            let SentOffsets { high_watermark, log_start } = offsets;
            responses.push((
                ReplicaFetchPartition { high_watermark, log_start, lag_bytes: LIGHT, ..empty_response(id, position) },
                read.records,
            ));
        }
    }

    /// Reads the partitions that may have records, until there is no room for more.
    async fn read_due(&self, serving: &FollowerSession, limits: Limits, responses: &mut Vec<PartitionResponse>) {
        let Limits { max_bytes, partition_max, lag_bytes_max } = limits;
        let mut left = max_bytes;
        let mut is_first = true;
        for id in serving.throttled.take() {
            serving.session.borrow_mut().has_records(id);
        }
        loop {
            let Some((id, position)) = serving.session.borrow_mut().next_due() else { return };
            if left == 0 && !is_first {
                return serving.session.borrow_mut().put_back(id);
            }
            if lag_bytes_max.is_some() && self.is_log_end(id, position) {
                // Most positions acknowledge all that the log has, so a read would find nothing.
                serving.session.borrow_mut().has_offsets(id);
                continue;
            }
            let lag_bytes = self.shard.store.log(id).bytes_from(Offset(position.end));
            if lag_bytes_max.is_some_and(|most| lag_bytes > most) && self.leader.leads(id, position.leader_epoch) {
                // Others would wait for its old records.
                responses.push(self.far_behind(serving, id, position, lag_bytes));
                continue;
            }
            // Followers fetch throttled partitions only where they are far behind.
            let is_throttled = lag_bytes_max.is_none() && self.is_throttled(id, serving.follower.0);
            if is_throttled && !self.throttles.borrow().sent.wait(self.now()).is_zero() {
                serving.throttled.borrow_mut().push(id);
                continue;
            }
            let request = ReadRequest {
                offset: Offset(position.end),
                max_bytes: left.min(partition_max),
                at_least_one: is_first,
                isolation: Isolation::Replica,
                current_leader_epoch: Some(position.leader_epoch),
            };
            let mut found = empty_response(id, position);
            let mut read = self.shard.store.log(id).read(request).await;
            if read.as_ref().is_ok_and(|read| self.may_miss_tombstones(serving, id, position, read)) {
                read = Box::pin(tell_removed_end(&self.shard, id, Offset(position.end), &mut found)).await.and(read);
            }
            let (records, end) = match read {
                Ok(read) if read.records.is_empty() && (read.available > 0 || read.behind) => {
                    // There is no room for its first batch.
                    return serving.session.borrow_mut().put_back(id);
                }
                Ok(read) if read.records.is_empty() && lag_bytes_max.is_some() => {
                    serving.session.borrow_mut().has_offsets(id);
                    continue;
                }
                Ok(read) => {
                    found.high_watermark = read.high_watermark.0;
                    found.log_start = read.log_start_offset.0;
                    found.lag_bytes = lag_after(lag_bytes, &read.records);
                    (read.records, read.end.0)
                }
                Err(error) => {
                    found.error_code = error.code.code();
                    if let Some(ends) = error.offsets {
                        found.high_watermark = ends.high_watermark.0;
                        found.log_start = ends.log_start.0;
                    }
                    (Vec::new(), position.end)
                }
            };
            let sent: usize = records.iter().map(Bytes::len).sum();
            left = left.saturating_sub(sent);
            is_first &= sent == 0;
            if is_throttled {
                self.throttles.borrow().sent.book(self.now(), sent as u64);
            }
            let offsets = SentOffsets { high_watermark: found.high_watermark, log_start: found.log_start };
            match sent {
                0 => serving.session.borrow_mut().answered(id, offsets),
                _ => serving.session.borrow_mut().sent(id, end, offsets),
            }
            responses.push((found, records));
        }
    }

    /// Returns true if this broker leads a partition in the epoch of a position, and its log ends there.
    fn is_log_end(&self, id: PartitionId, position: Position) -> bool {
        self.shard.store.log(id).local_end_offsets().is_some_and(|ends| ends.log_end.0 == position.end)
            && self.leader.leads(id, position.leader_epoch)
    }

    /// Returns false for a follower that has all committed records: it has received the tombstones and markers that have expired.
    fn may_miss_tombstones(
        &self,
        serving: &FollowerSession,
        id: PartitionId,
        position: Position,
        read: &ReadResult,
    ) -> bool {
        // After a restart, the high watermark alone may be too low to tell.
        let may_lead = || self.leader.look_at(id, |leading| leading.may_lead(serving.follower.0)) == Some(true);
        !read.records.is_empty() && (position.end < read.high_watermark.0 || !may_lead())
    }

    /// Returns true if this leader limits what it sends to a follower for a partition.
    fn is_throttled(&self, id: PartitionId, follower: BrokerId) -> bool {
        self.throttles.borrow().hold_for_leader(id, self.shard.node_id()) && !is_in_sync(&self.shard, id, follower)
    }

    /// Returns the response for a partition that the follower must fetch in another session.
    fn far_behind(
        &self,
        serving: &FollowerSession,
        id: PartitionId,
        position: Position,
        lag_bytes: u64,
    ) -> PartitionResponse {
        let mut response = empty_response(id, position);
        response.lag_bytes = i64::try_from(lag_bytes).unwrap_or(i64::MAX);
        // The follower may close this connection, which must not look like a stall.
        self.leader.detach(id, serving);
        if let Some(ends) = self.shard.store.log(id).local_end_offsets() {
            response.high_watermark = ends.high_watermark.0;
            response.log_start = ends.log_start.0;
        }
        let offsets = SentOffsets { high_watermark: response.high_watermark, log_start: response.log_start };
        serving.session.borrow_mut().answered(id, offsets);
        (response, Vec::new())
    }

    /// Adds the partitions with a new high watermark or log start, and without records.
    fn add_offsets(&self, serving: &FollowerSession, responses: &mut Vec<PartitionResponse>) {
        let quiet = serving.session.borrow_mut().take_quiet();
        for (id, position) in quiet.into_iter().filter(|(id, position)| self.leader.leads(*id, position.leader_epoch)) {
            let Some(ends) = self.shard.store.log(id).local_end_offsets() else {
                // The log is hidden for a move. The next response tells its offsets.
                serving.session.borrow_mut().has_offsets(id);
                continue;
            };
            let offsets = SentOffsets { high_watermark: ends.high_watermark.0, log_start: ends.log_start.0 };
            if serving.session.borrow_mut().tell(id, offsets) {
                let SentOffsets { high_watermark, log_start } = offsets;
                responses.push((
                    ReplicaFetchPartition { high_watermark, log_start, ..empty_response(id, position) },
                    Vec::new(),
                ));
            }
        }
    }
}

/// Returns how many bytes a follower lacks that is sent these records. Without any, it has all that is committed here.
fn lag_after(lag_bytes: u64, records: &[Bytes]) -> i64 {
    let sent: usize = records.iter().map(Bytes::len).sum();
    let left = if sent == 0 { 0 } else { lag_bytes.saturating_sub(sent as u64) };
    i64::try_from(left).unwrap_or(i64::MAX)
}

fn empty_response(id: PartitionId, position: Position) -> ReplicaFetchPartition {
    ReplicaFetchPartition {
        topic: id.topic.0,
        index: id.index.0,
        leader_epoch: position.leader_epoch.0,
        ..ReplicaFetchPartition::default()
    }
}
