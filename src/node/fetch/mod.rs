//! Fetch: reads partitions on all shards, waits for more records if there are too few, and responds with what is new. A
//! client that has used up its quota gets an empty response, and reads the same records later.
//!
//! The high watermark of a new leader may be below its predecessor's until the followers have fetched. A consumer that gets that
//! far would take it for the end of the partition. So the leader serves the records that it can, and reports the start of its
//! epoch, which no predecessor has passed. With a high watermark of 5, and an epoch that starts at 8:
//!
//! | fetch offset | records | reported high watermark |
//! | --- | --- | --- |
//! | 0 | 0 to 4, at once | 8 |
//! | 5 | the next ones, as soon as the followers have fetched | 8; a retriable error if the whole response has no records |
//! | 8 | none | 8 |

mod nearest_replica;
mod waiting_memory;
mod wakeup;

use crate::Shard;
use crate::cores::messages::{PartitionRead, PartitionReply, PartitionRequest, WatchedPartition};
use crate::cores::partition_gate::GatePermit;
use crate::cores::partition_reads::read_here;
use crate::cores::partition_requests::{scatter, stopping};
use crate::cores::pauses::Pauses;
use crate::cores::resolve::{Resolved, known_epoch, replica_of};
use crate::metrics::TopicFetches;
use crate::net::request_memory::Reservation;
use crate::net::timeline::RequestTimeline;
use crate::net::{Close, RequestContext};
use crate::requests::current_leaders::tell_consumer;
use bytes::Bytes;
use coreline_cluster::controller::{ClusterImage, PartitionImage};
use coreline_cluster::settings::is_restoring;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, Offset, PartitionId, TopicId};
use coreline_formats::protocol::fetch::{self, Encoder, FetchedPartition, FetchedTopic};
use coreline_formats::protocol::fetch_session::{
    FetchPlan, FetchSessions, MovedSession, PartitionRef, Read, Selection, SessionRequest, SessionSlots, TopicRef,
    Wanted,
};
use coreline_formats::protocol::{ApiKey, ResponseFrame};
use coreline_io::sync::{Permit, Semaphore};
use coreline_io::{Runtime, TaskGroup};
use coreline_monitoring::latency::{Stage, Timeline};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_shards::ShardId;
use coreline_shards::mesh::{CALL_CREDITS, LONG_CALLS_MAX};
use coreline_store::{Isolation, ReadError, ReadRequest, ReadResult};
use kafka_protocol::messages::FetchRequest;
use nearest_replica::ConsumerPlace;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;
use waiting_memory::LongPolls;
use wakeup::Watches;

/// `min.incremental.fetch.session.eviction.ms`.
const SESSION_EVICTION_MS: i64 = 120_000;

/// The size limit of a response while many bytes are being sent to slow clients. The first batch is always sent whole.
const SMALL_RESPONSE: i32 = 256 << 10;

/// A larger limit of a partition does not raise what each core may read for a response.
const PARTITION_BYTES_MAX: usize = 4 << 20;

/// How many fetches of a shard may read on other shards at the same time. Old records may take long, and producers and new
/// metadata need the rest of the credits for calls.
const REMOTE_READS_MAX: usize = CALL_CREDITS / 2;
const _: () = assert!(REMOTE_READS_MAX + LONG_CALLS_MAX < CALL_CREDITS);

/// Up to this version clients do not know `KAFKA_STORAGE_ERROR`. As in Kafka, they get `NOT_LEADER_OR_FOLLOWER`, look for the
/// leader, and try again.
const STORAGE_ERROR_UNKNOWN: i16 = 5;

/// The first version whose clients may read from followers, and know `OFFSET_NOT_AVAILABLE` (KIP-392).
const FROM_FOLLOWERS: i16 = 11;

/// The limits of one request.
#[derive(Clone, Copy, Debug)]
struct Limits {
    max_wait: Duration,
    /// At most `max_bytes`.
    min_bytes: usize,
    max_bytes: usize,
    isolation: Isolation,
    /// The client is another broker, not a consumer.
    is_broker: bool,
    /// Followers answer the client, too.
    from_followers: bool,
}

impl Limits {
    /// Returns true if this node answers the client for a partition. A follower that is out of sync may have stopped advancing.
    fn may_read(&self, partition: &PartitionImage, here: BrokerId) -> bool {
        partition.leader == here || self.from_followers && partition.isr.contains(&here)
    }

    /// Returns how much each core may read if so many are asked at the same time. If all partitions are behind, the
    /// cores would otherwise read a whole response each, and all but one of them in vain.
    ///
    /// Each has room for 2 partitions with a limit of `partition_bytes`, so that a small batch does not keep a large one out.
    fn max_bytes_per_core(&self, cores: usize, partition_bytes: usize) -> usize {
        let least = self.min_bytes.max(2 * partition_bytes.min(PARTITION_BYTES_MAX));
        (self.max_bytes / cores.max(1)).max(least).min(self.max_bytes)
    }
}

/// One partition of a request.
struct PartitionFetch {
    /// The shard that owns the partition, and the read. `None` if the partition could not be resolved.
    target: Option<(ShardId, PartitionRead)>,
    /// The follower that the client should read from.
    preferred: Option<BrokerId>,
    result: Result<ReadResult, ErrorCode>,
    /// True for errors that are sent at once. With an unknown topic the fetch waits, because the topic may still be
    /// created.
    is_error_urgent: bool,
    /// Set if records were found and dropped before a wait: the end offset at that time. Until the fetch ends, and reads all
    /// of them again, only what follows is read, and added to `result.available`.
    more_from: Option<Offset>,
}

impl PartitionFetch {
    fn len(&self) -> usize {
        self.result.as_ref().map_or(0, |r| r.records.iter().map(Bytes::len).sum())
    }

    /// Returns the number of bytes that count towards `fetch.min.bytes`. This includes records beyond the request's
    /// size limit, up to the partition's own limit.
    fn ready_bytes(&self) -> usize {
        let Ok(result) = &self.result else { return 0 };
        let Some((_, read)) = &self.target else { return 0 };
        self.len().max(result.available.min(read.request.max_bytes))
    }

    /// Returns true if the response must not wait for more records.
    fn is_urgent(&self) -> bool {
        self.is_error_urgent || self.result.as_ref().is_ok_and(|result| result.behind || self.preferred.is_some())
    }

    /// Returns true if an earlier leader may have served records from the requested offset on.
    fn is_before_unknown_end(&self) -> bool {
        let Ok(result) = &self.result else { return false };
        let Some((_, read)) = &self.target else { return false };
        result.end_bounds.is_some_and(|bounds| read.request.offset < bounds.high_watermark)
    }

    /// Ends the reads of a partition that this node no longer serves.
    fn fail(&mut self, code: ErrorCode) {
        self.target = None;
        self.result = Err(code);
        self.is_error_urgent = true;
    }

    fn set(&mut self, result: Result<ReadResult, ReadError>) {
        let before = self.more_from.and(self.result.as_ref().ok()).map_or(0, |result| result.available);
        self.is_error_urgent = result.is_err();
        self.result = result.map_err(|error| {
            tracing::debug!("fetch: {error}");
            error.code
        });
        let Some((_, read)) = &self.target else { return };
        let Ok(result) = &mut self.result else { return };
        result.available += before;
        if read.request.offset < result.followers_begin || result.end_bounds.is_some() {
            // The follower may have deleted the record, and would send the client back, again and again. Nor does it know the end
            // before its leader.
            self.preferred = None;
        }
        if self.preferred.is_some() {
            // The client gets the records from the follower.
            result.records.clear();
            result.aborted.clear();
        }
    }
}

/// What the client may read. The partitions of a topic often follow each other, so the last answer is remembered.
struct AllowedTopics<'a> {
    context: &'a RequestContext,
    last: Option<(Arc<str>, Result<(), ErrorCode>)>,
    /// The last topic whose access was noted for the audit log.
    noted: Option<TopicId>,
}

impl AllowedTopics<'_> {
    fn check(&mut self, topic: &Arc<str>) -> Result<(), ErrorCode> {
        if !self.context.rights.are_limited() {
            return Ok(());
        }
        match &self.last {
            Some((last, answer)) if last == topic => *answer,
            _ => {
                let answer = self.context.rights.check(Operation::Read, Resource::Topic(topic));
                self.last = Some((Arc::clone(topic), answer));
                answer
            }
        }
    }
}

/// Returns the current time for the expiration of sessions, by the monotonic clock, which never jumps.
fn monotonic_ms(runtime: &Runtime) -> i64 {
    (runtime.now().nanos / 1_000_000) as i64
}

/// Frees slots for other shards, which cannot evict the sessions of this one.
async fn evict_abandoned_sessions(runtime: Runtime, sessions: Weak<RefCell<FetchSessions>>) {
    loop {
        runtime.sleep(Duration::from_secs(10)).await;
        let Some(sessions) = sessions.upgrade() else { return };
        let is_needed = sessions.borrow().lacks_shared_slots();
        while is_needed && sessions.borrow_mut().evict_unused(monotonic_ms(&runtime)) {
            runtime.yield_if_due().await;
        }
    }
}

/// Handles the Fetch requests of one shard.
#[derive(Debug)]
pub struct FetchHandler {
    shard: Rc<Shard>,
    /// This shard's part of the broker's fetch sessions.
    sessions: Rc<RefCell<FetchSessions>>,
    /// Limits the memory of waiting fetches with many partitions.
    long_polls: LongPolls,
    /// The turns of reads on other shards.
    remote_reads: Rc<Semaphore>,
    watches: Rc<Watches>,
}

impl FetchHandler {
    /// Creates the handler of a shard. Call this once per shard: the handler subscribes to the store's high watermarks.
    pub(crate) fn new(shard: Rc<Shard>) -> Self {
        let reserved = SessionSlots::reserved(shard.config.fetch_session_slots, shard.shards);
        let watches = Watches::new(&shard);
        let long_polls = LongPolls::new(shard.config.request_bytes_of_shard(shard.shards));
        let sessions = FetchSessions::new(reserved, SESSION_EVICTION_MS).sharing(shard.session_slots.clone());
        let sessions = Rc::new(RefCell::new(sessions));
        if shard.shards > 1 {
            let evicting = evict_abandoned_sessions(shard.runtime.clone(), Rc::downgrade(&sessions));
            drop(shard.runtime.spawn(TaskGroup::Background, "abandoned fetch sessions", evicting));
        }
        Self { sessions, long_polls, remote_reads: Semaphore::new(REMOTE_READS_MAX), watches, shard }
    }

    /// Returns the fetches that wait for records, and the partitions that they watch.
    pub fn watches(&self) -> &Watches {
        &self.watches
    }

    /// Wakes the fetches that wait for records of a partition which has moved to another shard.
    pub(crate) fn partition_left(&self, id: PartitionId) {
        self.watches.partition_left(id);
    }

    /// Returns the number of sessions, and how many were evicted.
    pub fn session_counts(&self) -> (usize, u64) {
        let sessions = self.sessions.borrow();
        (sessions.len(), sessions.evictions())
    }

    /// Removes sessions whose connection moves to another shard.
    pub(crate) fn remove_sessions(&self, ids: &[i32]) -> Vec<MovedSession> {
        let mut sessions = self.sessions.borrow_mut();
        ids.iter().filter_map(|id| sessions.take(*id)).collect()
    }

    /// Inserts the sessions of a connection that has come from another shard.
    pub(crate) fn insert_sessions(&self, moved: Vec<MovedSession>) {
        let now_ms = monotonic_ms(&self.shard.runtime);
        moved.into_iter().for_each(|session| self.sessions.borrow_mut().put(now_ms, session));
    }

    /// Answers the Fetch request of a consumer. The response is kept small if `memory` demands that.
    pub async fn handle(
        &self,
        context: &RequestContext,
        mut fetch: FetchRequest,
        memory: &Reservation,
        request_timeline: &RequestTimeline,
    ) -> Result<ResponseFrame, Close> {
        let mut timeline = request_timeline.get();
        if memory.must_respond_small() {
            fetch.max_bytes = fetch.max_bytes.min(SMALL_RESPONSE);
        }
        let in_session = self.sessions.borrow().partitions(fetch.session_id);
        let long_poll = self.long_polls.begin(&mut fetch, in_session);
        let response = self.fetch(context, fetch, &mut timeline, request_timeline).await;
        // Records are separate parts of the frame.
        let is_empty = response.as_ref().is_ok_and(|frame| frame.parts.len() == 1);
        long_poll.end(&self.shard.runtime, is_empty).await;
        timeline.mark_now(Stage::Ready, || self.shard.runtime.now().nanos);
        request_timeline.set(timeline);
        response
    }

    async fn fetch(
        &self,
        context: &RequestContext,
        mut fetch: FetchRequest,
        timeline: &mut Timeline,
        request_timeline: &RequestTimeline,
    ) -> Result<ResponseFrame, Close> {
        let request = &context.request;
        let limits = self.limits(context, &fetch);
        let rack = std::mem::take(&mut fetch.rack_id);
        let pauses = &Pauses::new(&self.shard.runtime);
        let session = session_request(request.header.api_version, fetch, pauses).await;
        context.session.borrow_mut().forget_ended_fetch_session(session.epoch, session.session_id);
        let plan = match self.plan(session).await {
            Ok(plan) => plan,
            Err(error) => return Ok(fetch::encode(request, error, 0, Vec::new(), &[])),
        };
        let place = ConsumerPlace::elsewhere(&self.shard.config, &rack, context.listener());
        let (mut items, image_index) = self.resolve_all(&plan, limits, place, context).await;
        for (shard, _) in items.iter().filter_map(|item| item.target) {
            context.session.borrow_mut().touched.add(shard, 1);
        }
        pauses.after(items.len()).await;
        self.read_until_enough(&mut items, image_index, limits, timeline, request_timeline).await;
        pauses.after(items.len()).await;
        if rack.is_empty() || !self.shard.config.selects_nearest_replica() {
            let out_of_range = items.iter_mut().filter(|item| matches!(item.result, Err(ErrorCode::OffsetOutOfRange)));
            out_of_range.for_each(|item| self.refer_to_leader(item));
        }
        if request.header.api_version <= STORAGE_ERROR_UNKNOWN {
            let unknown = items.iter_mut().filter(|item| matches!(item.result, Err(ErrorCode::KafkaStorageError)));
            unknown.for_each(|item| item.result = Err(ErrorCode::NotLeaderOrFollower));
        }
        let bytes: usize = items.iter().map(PartitionFetch::len).sum();
        if bytes == 0 {
            // Some readers take an empty response below the high watermark for a gap, and skip it. Beside the records of other
            // partitions, size limits cause the same, and an error would make the client back off.
            let code =
                if limits.from_followers { ErrorCode::OffsetNotAvailable } else { ErrorCode::NotLeaderOrFollower };
            items.iter_mut().filter(|item| item.is_before_unknown_end()).for_each(|item| item.result = Err(code));
        }
        if context.usage.holds_back(bytes, self.shard.runtime.now()) {
            let postponed = self.sessions.borrow_mut().postpone(&plan);
            let (error, session) = postponed.map_or_else(|error| (error, 0), |session| (ErrorCode::None, session));
            return Ok(fetch::encode(request, error, session, Vec::new(), &[]));
        }
        let reads = pauses.collect(items.iter().map(summary)).await;
        let selection = match self.select(&plan, &reads).await {
            Ok(selection) => selection,
            Err(error) => return Ok(fetch::encode(request, error, 0, Vec::new(), &[])),
        };
        context.session.borrow_mut().remember_fetch_session(selection.session_id);
        self.count(&items, &selection.include, pauses).await;
        let mut topics = response_topics(&plan, items, &selection.include, limits.isolation, pauses).await;
        pauses.after(reads.len()).await;
        let leaders = tell_consumer(&self.shard, context.listener(), request.header.api_version, &mut topics);
        let mut encoder = Encoder::new(request, ErrorCode::None, selection.session_id, &topics);
        for topic in topics {
            encoder.begin_topic(&topic);
            for partition in topic.partitions {
                encoder.partition(partition);
                pauses.step().await;
            }
            encoder.end_topic();
        }
        Ok(encoder.finish(&leaders))
    }

    /// Keeps a consumer from resetting its position because of a follower's log, which may just have been emptied. It was not sent
    /// here for its rack, so without a leader epoch it takes this broker for the leader.
    fn refer_to_leader(&self, item: &mut PartitionFetch) {
        let Some((_, read)) = item.target.filter(|(_, read)| read.request.current_leader_epoch.is_none()) else {
            return;
        };
        let leader = self.shard.controller.look(|image| image.partition(read.id).map(|partition| partition.leader));
        if leader != Some(self.shard.node_id()) {
            item.result = Err(ErrorCode::NotLeaderOrFollower);
        }
    }

    /// Applies a request to its session, and returns the partitions to read.
    async fn plan(&self, request: SessionRequest) -> Result<FetchPlan, ErrorCode> {
        let mut plan = self.sessions.borrow_mut().begin(monotonic_ms(&self.shard.runtime), request)?;
        while !plan.is_complete() {
            self.shard.runtime.yield_if_due().await;
            self.sessions.borrow_mut().plan_more(&mut plan)?;
        }
        Ok(plan)
    }

    /// Notes in the session what was read, and returns the partitions of the response.
    async fn select(&self, plan: &FetchPlan, reads: &[Read]) -> Result<Selection, ErrorCode> {
        let random = || self.shard.runtime.next_u64();
        let mut selection =
            self.sessions.borrow_mut().finish(monotonic_ms(&self.shard.runtime), random, plan, reads)?;
        while selection.include.len() < reads.len() {
            self.shard.runtime.yield_if_due().await;
            self.sessions.borrow_mut().select_more(plan, reads, &mut selection)?;
        }
        Ok(selection)
    }

    /// Counts reads by topic, and the errors in the response. Partitions of one topic follow each other in a request.
    async fn count(&self, items: &[PartitionFetch], include: &[bool], pauses: &Pauses<'_>) {
        let meters = &self.shard.meters;
        let topic = |item: &PartitionFetch| item.target.as_ref().map(|(_, read)| read.id.topic);
        let mut include = include.iter();
        for of_topic in items.chunk_by(|a, b| topic(a) == topic(b)) {
            let mut fetches = TopicFetches { reads: of_topic.len() as u64, ..TopicFetches::default() };
            for (item, _) in of_topic.iter().zip(&mut include).filter(|(_, included)| **included) {
                fetches.bytes += item.len() as u64;
                if let Err(error) = &item.result {
                    fetches.failed += 1;
                    meters.count_error(ApiKey::Fetch, *error);
                }
            }
            // The topic may have been deleted during a wait or a pause. Its counts must not come back.
            let is_recent = fetches.failed == 0 && !pauses.may_have_paused();
            let is_there = |topic| is_recent || self.shard.image().topic_by_id(topic).is_some();
            if let Some(topic) = topic(&of_topic[0]).filter(|topic| is_there(*topic)) {
                meters.count_fetches(topic, fetches);
            }
            pauses.step().await;
        }
    }

    fn limits(&self, context: &RequestContext, fetch: &FetchRequest) -> Limits {
        let size = |n: i32| usize::try_from(n).unwrap_or(0);
        let replica = if fetch.replica_id.0 >= 0 { fetch.replica_id.0 } else { fetch.replica_state.replica_id.0 };
        let max_bytes =
            size(fetch.max_bytes).min(self.shard.config.fetch_bytes_max).min(context.usage.fetch_bytes_max());
        // While a fetch waits, nobody notices that its client has gone.
        let idle_max = self.shard.config.connection_idle_ms.map_or(Duration::MAX, Duration::from_millis);
        Limits {
            max_wait: Duration::from_millis(u64::try_from(fetch.max_wait_ms).unwrap_or(0)).min(idle_max),
            min_bytes: size(fetch.min_bytes).min(max_bytes),
            max_bytes,
            isolation: if fetch.isolation_level == 1 { Isolation::ReadCommitted } else { Isolation::ReadUncommitted },
            is_broker: replica >= 0,
            from_followers: context.request.header.api_version >= FROM_FOLLOWERS,
        }
    }

    /// Resolves the partitions of a request. A consumer that is at another `place` may be sent to followers. Also
    /// returns the index of the image that was used.
    async fn resolve_all(
        &self,
        plan: &FetchPlan,
        limits: Limits,
        place: Option<ConsumerPlace<'_>>,
        context: &RequestContext,
    ) -> (Vec<PartitionFetch>, u64) {
        let image = self.shard.image();
        let mut allowed = AllowedTopics { context, last: None, noted: None };
        let item = |(partition, wanted): &(PartitionRef, Wanted)| {
            let (resolved, partition) = match self.resolve(&image, partition, limits, &mut allowed) {
                Ok(found) => found,
                // An unknown topic may still be created, so the fetch waits. A client that must look for another leader
                // does not wait.
                Err(code) => {
                    let is_error_urgent = code == ErrorCode::NotLeaderOrFollower;
                    return PartitionFetch {
                        target: None,
                        preferred: None,
                        result: Err(code),
                        is_error_urgent,
                        more_from: None,
                    };
                }
            };
            let place = place.filter(|_| partition.leader == self.shard.node_id());
            let preferred = place.and_then(|place| place.nearest(&image, partition));
            let request = ReadRequest {
                offset: Offset(wanted.fetch_offset),
                max_bytes: usize::try_from(wanted.max_bytes).unwrap_or(0),
                at_least_one: false,
                isolation: limits.isolation,
                current_leader_epoch: known_epoch(wanted.current_leader_epoch),
            };
            let target = Some((resolved.shard, PartitionRead { id: resolved.id, request }));
            PartitionFetch {
                target,
                preferred,
                result: Ok(ReadResult::default()),
                is_error_urgent: false,
                more_from: None,
            }
        };
        (Pauses::new(&self.shard.runtime).collect(plan.partitions.iter().map(item)).await, image.index)
    }

    fn resolve<'a>(
        &self,
        image: &'a ClusterImage,
        partition: &PartitionRef,
        limits: Limits,
        allowed: &mut AllowedTopics<'_>,
    ) -> Result<(Resolved, &'a PartitionImage), ErrorCode> {
        let topic = match &partition.topic {
            TopicRef::Name(name) => {
                // Check this first: a client that may not read a topic must not learn whether it exists.
                allowed.check(name)?;
                image.topic(name).ok_or(ErrorCode::UnknownTopicOrPartition)?
            }
            TopicRef::Id(id) => {
                let topic = image.visible_topic_by_id(*id).ok_or(ErrorCode::UnknownTopicId)?;
                allowed.check(&topic.name)?;
                topic
            }
        };
        if allowed.noted.replace(topic.id) != Some(topic.id) {
            allowed.context.session.borrow_mut().note_access(
                self.shard.audit.as_ref(),
                &allowed.context.request,
                topic,
                false,
            );
        }
        if is_restoring(topic) {
            // Consumers try again after this error, and do not take a part of the topic for all of it.
            return Err(ErrorCode::ReplicaNotAvailable);
        }
        let (resolved, replica) = replica_of(&self.shard, topic, partition.index)?;
        // Other brokers use an API of their own, `replica_fetch`.
        let answers = !limits.is_broker && limits.may_read(replica, self.shard.node_id());
        if answers { Ok((resolved, replica)) } else { Err(ErrorCode::NotLeaderOrFollower) }
    }

    /// Reads until there are enough records, an error must be sent at once, or the time is over. These are the conditions of
    /// Kafka's `ReplicaManager.fetchMessages` and `DelayedFetch`, with two exceptions: a `read_committed` consumer at the last
    /// stable offset waits here, while Kafka sends it empty responses again and again; and a fetch that waits may go on when a
    /// new segment begins.
    async fn read_until_enough(
        &self,
        items: &mut [PartitionFetch],
        mut image_index: u64,
        limits: Limits,
        timeline: &mut Timeline,
        request_timeline: &RequestTimeline,
    ) {
        let runtime = &self.shard.runtime;
        let pauses = &Pauses::new(&self.shard.runtime);
        let mut now = runtime.now();
        timeline.mark(Stage::Parse, now.nanos);
        let mut deadline = now.plus(limits.max_wait);
        let mut due: BTreeSet<ShardId> = items.iter().filter_map(|i| i.target.map(|(shard, _)| shard)).gather();
        let first_index = image_index;
        let mut was_woken = false;
        loop {
            pauses.after(items.len()).await;
            let entered = self.enter_gate(items, limits, &mut image_index, &mut due).await;
            // With newer metadata, a partition may have another leader epoch, although its offsets are the same.
            let only_changed = std::mem::take(&mut was_woken) && image_index == first_index;
            let took = self.read(items, &due, only_changed, limits, pauses).await;
            drop(entered);
            pauses.after(items.len()).await;
            let [budget, device] = request_timeline.take_disk_waits();
            if !device.is_zero() {
                timeline.mark(Stage::Journal, now.plus(budget).nanos);
                timeline.mark(Stage::Device, now.plus(budget + device).nanos);
            }
            timeline.mark(Stage::Read, now.plus(took).nanos);
            now = runtime.now();
            timeline.mark(if due.iter().all(|id| *id == self.shard.id) { Stage::Read } else { Stage::Hop }, now.nanos);
            let ready = items.iter().fold(0_usize, |sum, item| sum.saturating_add(item.ready_bytes()));
            let is_enough = ready >= limits.min_bytes || due.is_empty() || items.iter().any(PartitionFetch::is_urgent);
            let left = deadline.since(now);
            if !is_enough && !left.is_zero() {
                let seen = drop_records_before_wait(items, limits.isolation);
                pauses.after(items.len()).await;
                due = self.watches.wait(runtime, &seen, left).await;
                now = runtime.now();
                timeline.mark(Stage::Wait, now.nanos);
                if !due.is_empty() {
                    was_woken = true;
                    continue;
                }
                // The time is over, or the node stops.
                deadline = now;
            }
            due = reread_dropped_records(items);
            if due.is_empty() {
                return;
            }
        }
    }

    /// Waits while one of the partitions moves to another shard, and for the turn to read on other shards. Returns the
    /// turn, too.
    ///
    /// The turn comes first: a partition that moves waits for all who have entered the gate, and its producers wait
    /// with it. While the gate is closed, others get the turn.
    async fn enter_gate(
        &self,
        items: &mut [PartitionFetch],
        limits: Limits,
        image_index: &mut u64,
        due: &mut BTreeSet<ShardId>,
    ) -> (GatePermit, Option<Permit>) {
        let gate = &self.shard.gate;
        loop {
            let turn = if self.is_remote(due) { Some(self.remote_reads.acquire(1).await) } else { None };
            let mut ids = items.iter().filter_map(|item| item.target.map(|(_, read)| read.id));
            if let Some(moving) = ids.find(|id| gate.is_closed(*id)) {
                drop(turn);
                gate.wait_until_open(moving).await;
                continue;
            }
            self.follow_moves(items, limits, image_index, due);
            if turn.is_some() || !self.is_remote(due) {
                return (gate.enter(), turn);
            }
        }
    }

    /// Returns true if other shards are among those that are read.
    fn is_remote(&self, due: &BTreeSet<ShardId>) -> bool {
        due.iter().any(|id| *id != self.shard.id)
    }

    /// Has partitions that have moved since the image `image_index` read on their new shard. Partitions that this node
    /// no longer serves get an error.
    fn follow_moves(
        &self,
        items: &mut [PartitionFetch],
        limits: Limits,
        image_index: &mut u64,
        due: &mut BTreeSet<ShardId>,
    ) {
        let image = self.shard.image();
        if image.index == *image_index {
            return;
        }
        *image_index = image.index;
        for item in items {
            let Some((shard, read)) = &mut item.target else { continue };
            let topic = image.topic_by_id(read.id.topic);
            if topic.is_some_and(|topic| topic.is_trashed()) {
                item.fail(ErrorCode::UnknownTopicOrPartition);
                continue;
            }
            // If the partition was deleted, its shard says so.
            let Some(partition) = topic.and_then(|topic| topic.partition(read.id.index.0)) else { continue };
            if !limits.may_read(partition, self.shard.node_id()) {
                item.fail(ErrorCode::NotLeaderOrFollower);
                continue;
            }
            let owner = self.shard.core_of(partition);
            if owner != *shard {
                *shard = owner;
                due.insert(owner);
            }
        }
    }

    /// Returns true for a partition of this shard whose offsets are still those of its last read.
    fn is_unchanged(&self, item: &PartitionFetch) -> bool {
        let Some((shard, read)) = &item.target else { return false };
        let Ok(last) = &item.result else { return false };
        let seen = (last.log_start_offset, last.last_stable_offset, last.high_watermark);
        let ends = || self.shard.store.log(read.id).end_offsets();
        *shard == self.shard.id
            && ends().is_some_and(|ends| (ends.log_start, ends.last_stable, ends.high_watermark) == seen)
    }

    /// Reads the partitions of the shards in `due`, and drops records beyond the request's size limit. Returns how long the
    /// read took on the slowest shard. With `only_changed`, [unchanged](Self::is_unchanged) partitions keep their results.
    async fn read(
        &self,
        items: &mut [PartitionFetch],
        due: &BTreeSet<ShardId>,
        only_changed: bool,
        limits: Limits,
        pauses: &Pauses<'_>,
    ) -> Duration {
        let expected = if only_changed { 0 } else { items.len() };
        let mut places = Vec::with_capacity(expected);
        let mut reads = Vec::with_capacity(expected);
        for (place, item) in items.iter().enumerate() {
            if let Some((shard, mut read)) = item.target
                && due.contains(&shard)
                && !(only_changed && self.is_unchanged(item))
            {
                read.request.offset = item.more_from.unwrap_or(read.request.offset);
                places.push(place);
                reads.push((shard, read));
            }
            pauses.step().await;
        }
        let partition_bytes = reads.iter().map(|(_, read)| read.request.max_bytes).max();
        let max_bytes = limits.max_bytes_per_core(due.len(), partition_bytes.unwrap_or(0));
        let (results, took) = if self.is_remote(due) {
            Box::pin(self.read_on_shards(reads, max_bytes)).await
        } else {
            // The usual case, once a connection has moved to the core of its partitions. Its future is small.
            let read = read_here(&self.shard, reads.into_iter().map(|(_, read)| read).collect(), max_bytes).await;
            self.shard.current_request.waited_for_disk(read.waits);
            (read.results, read.took)
        };
        assert_eq!(results.len(), places.len(), "a result for each read");
        for (place, result) in places.into_iter().zip(results) {
            items[place].set(result);
            pauses.step().await;
        }
        apply_size_limit(items, limits.max_bytes);
        took
    }

    /// Has the shards of partitions read them. Also returns how long the slowest one took.
    async fn read_on_shards(
        &self,
        reads: Vec<(ShardId, PartitionRead)>,
        max_bytes: usize,
    ) -> (Vec<Result<ReadResult, ReadError>>, Duration) {
        let wrap = |reads| PartitionRequest::Read { reads, max_bytes };
        let slowest = Cell::new(Duration::ZERO);
        let unwrap = |reply| match reply {
            PartitionReply::Read(read) => {
                self.shard.current_request.waited_for_disk(read.waits);
                slowest.set(slowest.get().max(read.took));
                read.results
            }
            other => unreachable!("expected records, got {other:?}"),
        };
        (scatter(&self.shard, reads, wrap, unwrap, || Err(stopping())).await, slowest.get())
    }
}

/// Drops the records of a fetch that is about to wait for more: their memory, which nothing counts, would be held for as
/// long as the client likes. Returns the end offsets that the fetch has seen on each shard.
fn drop_records_before_wait(
    items: &mut [PartitionFetch],
    isolation: Isolation,
) -> BTreeMap<ShardId, Vec<WatchedPartition>> {
    let mut seen: BTreeMap<ShardId, Vec<WatchedPartition>> = BTreeMap::new();
    for item in items {
        let Some((shard, read)) = &item.target else { continue };
        let Ok(result) = &mut item.result else { continue };
        let end = match isolation {
            Isolation::ReadUncommitted => result.high_watermark,
            Isolation::ReadCommitted => result.last_stable_offset,
            Isolation::Replica => unreachable!("followers do not use this API"),
        };
        seen.entry(*shard).or_default().push(WatchedPartition { id: read.id, seen_end: end, isolation });
        if result.available > 0 {
            result.records = Vec::new();
            result.aborted = Vec::new();
            item.more_from = Some(end);
        }
    }
    seen
}

/// Has all records read again that [`drop_records_before_wait`] has dropped. Returns their shards.
fn reread_dropped_records(items: &mut [PartitionFetch]) -> BTreeSet<ShardId> {
    let shard = |item: &mut PartitionFetch| item.more_from.take().and(item.target).map(|(shard, _)| shard);
    items.iter_mut().filter_map(shard).gather()
}

/// Drops records beyond the size limit. Each shard has applied the limit to its own partitions only, so the partitions
/// of all shards may exceed it. The first records stay, whatever their size.
fn apply_size_limit(items: &mut [PartitionFetch], max_bytes: usize) {
    let mut left = max_bytes;
    let mut is_first = true;
    for item in items {
        let len = item.len();
        if len == 0 {
            continue;
        }
        let own = item.target.map_or(0, |(_, read)| read.request.max_bytes);
        if is_first || len <= left.min(own) {
            is_first = false;
            left = left.saturating_sub(len);
        } else if let Ok(result) = &mut item.result {
            result.records.clear();
            result.aborted.clear();
        }
    }
}

async fn session_request(version: i16, fetch: FetchRequest, pauses: &Pauses<'_>) -> SessionRequest {
    let uses_topic_ids = version >= 13;
    let topic_ref = |name: &str, id| {
        if uses_topic_ids { TopicRef::Id(TopicId(id)) } else { TopicRef::Name(Arc::from(name)) }
    };
    let mut partitions = Vec::with_capacity(fetch.topics.iter().map(|t| t.partitions.len()).sum());
    for topic in fetch.topics {
        let topic_ref = topic_ref(&topic.topic, topic.topic_id);
        for p in topic.partitions {
            let wanted = Wanted {
                fetch_offset: p.fetch_offset,
                max_bytes: p.partition_max_bytes,
                current_leader_epoch: p.current_leader_epoch,
            };
            partitions.push((PartitionRef { topic: topic_ref.clone(), index: p.partition }, wanted));
            pauses.step().await;
        }
        pauses.step().await;
    }
    let mut forgotten = Vec::new();
    for topic in &fetch.forgotten_topics_data {
        let topic_ref = topic_ref(&topic.topic, topic.topic_id);
        forgotten.extend(topic.partitions.iter().map(|p| PartitionRef { topic: topic_ref.clone(), index: *p }));
        pauses.step().await;
    }
    // Before version 7 there are no sessions.
    let epoch = if version >= 7 { fetch.session_epoch } else { -1 };
    SessionRequest { session_id: fetch.session_id, epoch, uses_topic_ids, partitions, forgotten }
}

fn summary(item: &PartitionFetch) -> Read {
    match &item.result {
        Ok(result) => Read {
            error: ErrorCode::None,
            high_watermark: result.high_watermark.0,
            log_start_offset: result.log_start_offset.0,
            records_len: item.len(),
            is_redirected: item.preferred.is_some(),
        },
        Err(error) => {
            Read { error: *error, high_watermark: -1, log_start_offset: -1, records_len: 0, is_redirected: false }
        }
    }
}

/// Returns the partitions of the response. Neighbouring partitions of one topic share an entry.
async fn response_topics(
    plan: &FetchPlan,
    items: Vec<PartitionFetch>,
    include: &[bool],
    isolation: Isolation,
    pauses: &Pauses<'_>,
) -> Vec<FetchedTopic> {
    let mut topics: Vec<FetchedTopic> = Vec::new();
    let mut last: Option<&TopicRef> = None;
    for (((partition, _), item), included) in plan.partitions.iter().zip(items).zip(include) {
        pauses.step().await;
        if !included {
            continue;
        }
        if last != Some(&partition.topic) {
            last = Some(&partition.topic);
            topics.push(match &partition.topic {
                TopicRef::Name(name) => FetchedTopic { name: name.to_string(), ..FetchedTopic::default() },
                TopicRef::Id(id) => FetchedTopic { id: *id, ..FetchedTopic::default() },
            });
        }
        let topic = topics.last_mut().expect("just pushed");
        topic.partitions.push(fetched(partition.index, item, isolation));
    }
    topics
}

fn fetched(index: i32, item: PartitionFetch, isolation: Isolation) -> FetchedPartition {
    match item.result {
        Ok(result) => FetchedPartition {
            index,
            error: ErrorCode::None,
            high_watermark: result.end_bounds.map_or(result.high_watermark, |bounds| bounds.high_watermark).0,
            last_stable_offset: result.end_bounds.map_or(result.last_stable_offset, |bounds| bounds.last_stable).0,
            log_start_offset: result.log_start_offset.0,
            aborted: (isolation == Isolation::ReadCommitted)
                .then(|| result.aborted.iter().map(|a| (a.producer_id.0, a.first_offset.0)).collect()),
            preferred_replica: item.preferred.map(|id| id.0),
            current_leader: None,
            records: result.records,
        },
        Err(error) => {
            let partition = FetchedPartition::error(index, error);
            if item.is_error_urgent { FetchedPartition { aborted: None, ..partition } } else { partition }
        }
    }
}
