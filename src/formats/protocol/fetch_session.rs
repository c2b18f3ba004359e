//! Incremental fetch sessions (KIP-227). The broker remembers which partitions a consumer fetches, so requests name only
//! changes, and responses only partitions with news.
//!
//! ```text
//! (session, epoch)               the request                              the response
//! (any, -1)                      closes the session, full fetch           all partitions, session 0
//! (any, 0)                       replaces the session, full fetch         all partitions, new session; 0 if no slot is free
//! (s, n), s known, n expected    incremental fetch                        partitions with news, session s
//! (s, n), s known, n unexpected                                           INVALID_FETCH_SESSION_EPOCH
//! (s, n), s unknown                                                       FETCH_SESSION_ID_NOT_FOUND
//! ```
//!
//! A call handles at most [`STEP`] partitions, and the caller continues with [`FetchSessions::plan_more`] and
//! [`FetchSessions::select_more`].

use crate::error_code::ErrorCode;
use crate::ids::TopicId;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::vec::IntoIter;

/// The most partitions of each list that one call handles.
pub const STEP: usize = 1024;

/// The epoch of a request that asks for a new session.
const INITIAL_EPOCH: i32 = 0;
/// The epoch of a request that wants no session.
const FINAL_EPOCH: i32 = -1;

/// Requests with at least this many partitions are searched for duplicates. In a shorter list, they cost less than the search.
const DEDUPLICATED_FROM: usize = 100;

/// The most partitions in all sessions of a shard. Without a limit, each request could add as many as it can name.
const CACHED_MAX: usize = 1 << 21;

/// How a request names a topic.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum TopicRef {
    /// By name, up to version 12.
    Name(Arc<str>),
    /// By id, from version 13 on.
    Id(TopicId),
}

/// A partition as a request names it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PartitionRef {
    /// The topic.
    pub topic: TopicRef,
    /// The partition's index.
    pub index: i32,
}

impl PartitionRef {
    /// Returns as how many partitions this counts towards [`CACHED_MAX`]: 1, unless no topic can have so long a name.
    fn weight(&self) -> usize {
        match &self.topic {
            TopicRef::Name(name) => 1 + name.len() / 256,
            TopicRef::Id(_) => 1,
        }
    }
}

/// What a request wants from a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wanted {
    /// The offset to read from.
    pub fetch_offset: i64,
    /// Largest number of bytes to return.
    pub max_bytes: i32,
    /// The leader epoch that the consumer knows, or -1.
    pub current_leader_epoch: i32,
}

/// The parts of a request that concern sessions.
#[derive(Clone, Debug, Default)]
pub struct SessionRequest {
    /// The session; 0 for none.
    pub session_id: i32,
    /// The session epoch, see the table above.
    pub epoch: i32,
    /// True if topics are named by id (from version 13 on).
    pub uses_topic_ids: bool,
    /// All partitions of a full fetch, or the new and changed ones of an incremental fetch.
    pub partitions: Vec<(PartitionRef, Wanted)>,
    /// Partitions to remove from the session.
    pub forgotten: Vec<PartitionRef>,
}

/// The partitions to read for a request.
#[derive(Clone, Debug)]
pub struct FetchPlan {
    kind: Kind,
    /// The partitions, in the order in which to read them.
    pub partitions: Vec<(PartitionRef, Wanted)>,
    /// For an incremental fetch: what the client knows of each of them.
    told: Vec<Told>,
    /// What is left of the request; `None` once the plan is complete.
    rest: Option<Rest>,
}

#[derive(Clone, Debug)]
struct Rest {
    partitions: IntoIter<(PartitionRef, Wanted)>,
    forgotten: IntoIter<PartitionRef>,
    /// For a full fetch: where each partition is in the plan.
    places: HashMap<PartitionRef, usize>,
    /// For an incremental fetch: the first place of the session that is not in the plan.
    next_place: u64,
}

impl FetchPlan {
    /// Returns false while [`FetchSessions::plan_more`] has work to do.
    pub fn is_complete(&self) -> bool {
        self.rest.is_none()
    }

    /// Adds partitions of a full fetch. As in Kafka, a duplicate keeps its first place and its last parameters. Otherwise a request
    /// could make the broker read one partition many times.
    fn add_unique(&mut self) {
        let Some(rest) = &mut self.rest else { return };
        for (partition, wanted) in rest.partitions.by_ref().take(STEP) {
            let place = *rest.places.entry(partition.clone()).or_insert(self.partitions.len());
            match self.partitions.get_mut(place) {
                Some((_, before)) => *before = wanted,
                None => self.partitions.push((partition, wanted)),
            }
        }
        self.rest.take_if(|rest| rest.partitions.len() == 0);
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Sessionless,
    NewSession {
        uses_topic_ids: bool,
    },
    /// The session's epoch must still be `next_epoch` when the response is made.
    Incremental {
        session_id: i32,
        next_epoch: i32,
    },
}

/// What was read from a partition, without the records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Read {
    /// The error, or `None`.
    pub error: ErrorCode,
    /// The high watermark; -1 if unknown.
    pub high_watermark: i64,
    /// The log start offset; -1 if unknown.
    pub log_start_offset: i64,
    /// Number of bytes of records.
    pub records_len: usize,
    /// The consumer is sent to a follower.
    pub is_redirected: bool,
}

impl Read {
    /// Returns true if the partition must be in the response even if its offsets are unchanged.
    fn has_news(&self) -> bool {
        self.records_len > 0 || self.error.is_error() || self.is_redirected
    }
}

/// The content of a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    /// The session; 0 for none.
    pub session_id: i32,
    /// Whether to include each partition of the plan, in the plan's order.
    pub include: Vec<bool>,
}

/// The fetch sessions of one shard.
#[derive(Debug)]
pub struct FetchSessions {
    own_slots: SessionSlots,
    shared_slots: SessionSlots,
    /// A session can be evicted once it was unused for this time, or is this old and smaller than the new one.
    eviction_ms: i64,
    sessions: HashMap<i32, Session>,
    /// Time of the last use, and id, of each session.
    by_use: BTreeSet<(i64, i32)>,
    evictions: u64,
    weight_max: usize,
}

/// A limited number of slots for sessions. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct SessionSlots {
    free: Arc<AtomicUsize>,
}

impl SessionSlots {
    /// Returns those of a broker's `slots` that all its shards share.
    ///
    /// The consumers of a topic may all be on a few shards, so most slots are shared. A shard can evict only its own sessions, so
    /// without a reserve, sessions on other shards could leave it with none.
    pub fn shared(slots: usize) -> Self {
        Self::new(slots - Self::reserved(slots, 1))
    }

    /// Returns how many of the others each shard has.
    pub fn reserved(slots: usize, shards: usize) -> usize {
        slots / 4 / shards.max(1)
    }

    fn new(count: usize) -> Self {
        Self { free: Arc::new(AtomicUsize::new(count)) }
    }

    fn take(&self) -> Option<Slot> {
        self.free.try_update(Relaxed, Relaxed, |free| free.checked_sub(1)).ok().map(|_| Slot(self.clone()))
    }
}

#[derive(Debug)]
struct Slot(SessionSlots);

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.free.fetch_add(1, Relaxed);
    }
}

/// A session that moves from one shard to another.
#[derive(Debug)]
pub struct MovedSession {
    id: i32,
    session: Session,
}

#[derive(Debug)]
struct Session {
    /// A session keeps its slot when it moves.
    slot: Slot,
    /// The epoch that the next request must have.
    epoch: i32,
    uses_topic_ids: bool,
    created_ms: i64,
    used_ms: i64,
    /// The order in which partitions are read. A partition that returned records moves to the end, so that none starves.
    order: BTreeMap<u64, Cached>,
    /// The place of each partition in `order`. A fetch looks up only the partitions that have changed.
    partitions: HashMap<PartitionRef, u64>,
    /// The sum of their weights.
    weight: usize,
    next_place: u64,
}

#[derive(Debug)]
struct Cached {
    partition: PartitionRef,
    wanted: Wanted,
    told: Told,
}

/// The high watermark and the log start offset of a partition in the last response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Told(i64, i64);

impl Told {
    /// Before the first response.
    const NOTHING: Self = Self(-1, -1);
    /// No offset equals -2, so the first read after an error is always in the response.
    const ERROR: Self = Self(-2, -2);

    fn of(read: &Read) -> Self {
        if read.error.is_error() { Self::ERROR } else { Self(read.high_watermark, read.log_start_offset) }
    }
}

fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}

impl Session {
    /// Adds a partition at a free place, or changes what is wanted from it.
    fn put(&mut self, partition: PartitionRef, wanted: Wanted, place: u64) {
        if let Some(cached) = self.partitions.get(&partition).and_then(|place| self.order.get_mut(place)) {
            cached.wanted = wanted;
            return;
        }
        self.next_place = self.next_place.max(place + 1);
        self.weight += partition.weight();
        self.partitions.insert(partition.clone(), place);
        self.order.insert(place, Cached { partition, wanted, told: Told::NOTHING });
    }

    fn forget(&mut self, partition: &PartitionRef) {
        if let Some(place) = self.partitions.remove(partition) {
            self.order.remove(&place);
            self.weight -= partition.weight();
        }
    }

    /// Records what was read from a partition. Returns true if the partition must be in the response.
    fn note(&mut self, partition: &PartitionRef, read: &Read) -> bool {
        // A later request of the session removed the partition, but this one still asked for it.
        let Some(place) = self.partitions.get_mut(partition) else { return true };
        let cached = self.order.get_mut(place).expect("a place for each partition of a fetch session");
        let has_changed = std::mem::replace(&mut cached.told, Told::of(read)) != Told::of(read);
        if read.records_len > 0 {
            let cached = self.order.remove(place).expect("just found");
            *place = self.next_place;
            self.next_place += 1;
            self.order.insert(*place, cached);
        }
        has_changed || read.has_news()
    }

    /// Applies a part of an incremental request, or adds a part of the session to its plan. Returns true if that is complete.
    fn plan(&mut self, rest: &mut Rest, planned: &mut Vec<(PartitionRef, Wanted)>, told: &mut Vec<Told>) -> bool {
        for (partition, wanted) in rest.partitions.by_ref().take(STEP) {
            self.put(partition, wanted, self.next_place);
        }
        if rest.partitions.len() > 0 {
            return false;
        }
        rest.forgotten.by_ref().take(STEP).for_each(|partition| self.forget(&partition));
        if rest.forgotten.len() > 0 {
            return false;
        }
        assert_eq!(self.order.len(), self.partitions.len(), "a place for each partition of a fetch session");
        planned.reserve_exact(self.order.len() - planned.len());
        told.reserve_exact(self.order.len() - told.len());
        for (place, cached) in self.order.range(rest.next_place..).take(STEP) {
            planned.push((cached.partition.clone(), cached.wanted));
            told.push(cached.told);
            rest.next_place = place + 1;
        }
        planned.len() == self.order.len()
    }
}

impl FetchSessions {
    /// Keeps up to `slots` sessions: this shard's part of `max.incremental.fetch.session.cache.slots`.
    pub fn new(slots: usize, eviction_ms: i64) -> Self {
        let (own_slots, shared_slots) = (SessionSlots::new(slots), SessionSlots::default());
        let (sessions, by_use) = (HashMap::new(), BTreeSet::new());
        Self { own_slots, shared_slots, eviction_ms, sessions, by_use, evictions: 0, weight_max: CACHED_MAX }
    }

    /// Also uses these slots, once its own are taken.
    #[must_use]
    pub fn sharing(self, shared_slots: SessionSlots) -> Self {
        Self { shared_slots, ..self }
    }

    /// Returns the number of sessions.
    pub fn len(&self) -> usize {
        self.sessions.len()
    }

    /// Returns true if there are no sessions.
    pub fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Returns the number of partitions of a session; 0 if the session is unknown.
    pub fn partitions(&self, id: i32) -> usize {
        if id == 0 { 0 } else { self.sessions.get(&id).map_or(0, |session| session.partitions.len()) }
    }

    /// Returns the number of sessions evicted so far.
    pub fn evictions(&self) -> u64 {
        self.evictions
    }

    /// Applies a request to its session and returns the partitions to read.
    ///
    /// # Errors
    /// The error for the whole response.
    pub fn begin(&mut self, now_ms: i64, request: SessionRequest) -> Result<FetchPlan, ErrorCode> {
        let SessionRequest { session_id, epoch, uses_topic_ids, partitions, forgotten } = request;
        let (kind, unique) = if epoch == INITIAL_EPOCH || epoch == FINAL_EPOCH {
            self.remove(session_id);
            let kind = if epoch == FINAL_EPOCH { Kind::Sessionless } else { Kind::NewSession { uses_topic_ids } };
            if partitions.len() < DEDUPLICATED_FROM {
                return Ok(FetchPlan { kind, partitions, told: Vec::new(), rest: None });
            }
            (kind, partitions.len())
        } else {
            let session = self.session_at(session_id, epoch)?;
            if session.uses_topic_ids != uses_topic_ids {
                return Err(ErrorCode::FetchSessionTopicIdError);
            }
            session.epoch = next_epoch(epoch);
            self.touch(session_id, now_ms);
            (Kind::Incremental { session_id, next_epoch: next_epoch(epoch) }, 0)
        };
        let (partitions, forgotten) = (partitions.into_iter(), forgotten.into_iter());
        let rest = Rest { partitions, forgotten, places: HashMap::with_capacity(unique), next_place: 0 };
        let mut plan = FetchPlan { kind, partitions: Vec::with_capacity(unique), told: Vec::new(), rest: Some(rest) };
        self.plan_more(&mut plan)?;
        Ok(plan)
    }

    /// Continues a plan that is not complete.
    ///
    /// # Errors
    /// As [`finish`](Self::finish).
    pub fn plan_more(&mut self, plan: &mut FetchPlan) -> Result<(), ErrorCode> {
        let (Kind::Incremental { session_id, next_epoch }, Some(rest)) = (plan.kind, &mut plan.rest) else {
            plan.add_unique();
            return Ok(());
        };
        let session = self.session_at(session_id, next_epoch)?;
        let before = session.weight;
        let is_complete = session.plan(rest, &mut plan.partitions, &mut plan.told);
        if session.weight > before && self.weight() > self.weight_max {
            // The client goes on with full fetches.
            self.remove(session_id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        if is_complete {
            plan.rest = None;
            if plan.partitions.is_empty() {
                self.remove(session_id);
                plan.kind = Kind::Sessionless;
            }
        }
        Ok(())
    }

    /// Returns a session, if its next request must have this epoch.
    fn session_at(&mut self, id: i32, epoch: i32) -> Result<&mut Session, ErrorCode> {
        let session = self.sessions.get_mut(&id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        if session.epoch == epoch { Ok(session) } else { Err(ErrorCode::InvalidFetchSessionEpoch) }
    }

    /// Selects the partitions for the response after they were read. `random` provides the id of a new session.
    ///
    /// # Errors
    /// The error for the whole response: another request used the session in the meantime, or it was evicted.
    pub fn finish(
        &mut self,
        now_ms: i64,
        random: impl FnMut() -> u64,
        plan: &FetchPlan,
        reads: &[Read],
    ) -> Result<Selection, ErrorCode> {
        assert_eq!(plan.partitions.len(), reads.len(), "one read for each partition of the plan");
        assert!(plan.is_complete(), "partitions are read once the plan is complete");
        let session_id = match plan.kind {
            Kind::Sessionless => 0,
            Kind::NewSession { .. } if !self.make_room(now_ms, plan) => 0,
            Kind::NewSession { uses_topic_ids } => self.create(now_ms, random, uses_topic_ids, reads.len()),
            Kind::Incremental { session_id, .. } => session_id,
        };
        let mut selection = Selection { session_id, include: Vec::with_capacity(reads.len()) };
        self.select_more(plan, reads, &mut selection)?;
        Ok(selection)
    }

    /// Continues a selection that is shorter than the plan.
    ///
    /// # Errors
    /// As [`finish`](Self::finish).
    pub fn select_more(
        &mut self,
        plan: &FetchPlan,
        reads: &[Read],
        selection: &mut Selection,
    ) -> Result<(), ErrorCode> {
        let Selection { session_id, include } = selection;
        let (is_new, epoch) = match plan.kind {
            _ if *session_id == 0 => {
                include.resize(reads.len(), true);
                return Ok(());
            }
            Kind::Incremental { next_epoch, .. } => (false, next_epoch),
            Kind::Sessionless | Kind::NewSession { .. } => (true, next_epoch(INITIAL_EPOCH)),
        };
        let session = self.session_at(*session_id, epoch)?;
        for (at, ((partition, wanted), read)) in
            plan.partitions.iter().zip(reads).enumerate().skip(include.len()).take(STEP)
        {
            if is_new {
                session.put(partition.clone(), *wanted, at as u64);
            }
            // The session is as it was planned, because its epoch is the same.
            let is_known = !read.has_news() && plan.told.get(at) == Some(&Told::of(read));
            include.push(!is_known && session.note(partition, read) || is_new);
        }
        Ok(())
    }

    /// Returns the session for a response without partitions: the client asks again for all of them. Nothing changes,
    /// so that what was read is news then, too. A new session is created only with the first partitions.
    ///
    /// # Errors
    /// As [`finish`](Self::finish).
    pub fn postpone(&mut self, plan: &FetchPlan) -> Result<i32, ErrorCode> {
        let Kind::Incremental { session_id, next_epoch } = plan.kind else { return Ok(0) };
        self.session_at(session_id, next_epoch).map(|_| session_id)
    }

    /// Removes a session whose connection moves to another shard.
    pub fn take(&mut self, id: i32) -> Option<MovedSession> {
        let session = self.sessions.remove(&id)?;
        self.by_use.remove(&(session.used_ms, id));
        Some(MovedSession { id, session })
    }

    /// Adds a session whose connection came from another shard.
    pub fn put(&mut self, now_ms: i64, moved: MovedSession) {
        let MovedSession { id, session } = moved;
        if self.sessions.contains_key(&id) {
            // Both shards chose the same random id. Requests could not tell the two sessions apart, so both end.
            self.remove(id);
            return;
        }
        self.by_use.insert((now_ms, id));
        self.sessions.insert(id, Session { used_ms: now_ms, ..session });
    }

    /// Returns true if no shared slot is free.
    pub fn lacks_shared_slots(&self) -> bool {
        self.shared_slots.free.load(Relaxed) == 0
    }

    /// Evicts a session that was unused for `eviction_ms`, so that any shard can have its slot. Returns false if there is none.
    pub fn evict_unused(&mut self, now_ms: i64) -> bool {
        self.evict_for(now_ms, 0).is_some()
    }

    fn weight(&self) -> usize {
        self.sessions.values().map(|session| session.weight).sum()
    }

    /// Evicts unused sessions until the partitions of a plan fit. Returns false if they do not.
    fn make_room(&mut self, now_ms: i64, plan: &FetchPlan) -> bool {
        let needed: usize = plan.partitions.iter().map(|(partition, _)| partition.weight()).sum();
        while self.weight() + needed > self.weight_max {
            if !self.evict_unused(now_ms) {
                return false;
            }
        }
        true
    }

    /// Creates an empty session with places for so many partitions. Returns 0 if no slot is free.
    fn create(&mut self, now_ms: i64, mut random: impl FnMut() -> u64, uses_topic_ids: bool, partitions: usize) -> i32 {
        let free = self.own_slots.take().or_else(|| self.shared_slots.take());
        let Some(slot) = free.or_else(|| self.evict_for(now_ms, partitions)) else { return 0 };
        let id = loop {
            let id = (random() & 0x7fff_ffff) as i32;
            if id != 0 && !self.sessions.contains_key(&id) {
                break id;
            }
        };
        let session = Session {
            slot,
            epoch: next_epoch(INITIAL_EPOCH),
            uses_topic_ids,
            created_ms: now_ms,
            used_ms: now_ms,
            order: BTreeMap::new(),
            partitions: HashMap::with_capacity(partitions),
            weight: 0,
            next_place: partitions as u64,
        };
        self.by_use.insert((now_ms, id));
        self.sessions.insert(id, session);
        id
    }

    /// Evicts a session to make room for one with this many partitions: the least recently used one if it was unused for
    /// `eviction_ms`, else the smallest of those that are older than that, if it is smaller than the new one.
    fn evict_for(&mut self, now_ms: i64, partitions: usize) -> Option<Slot> {
        let &(used_ms, oldest) = self.by_use.first()?;
        let victim = if now_ms - used_ms > self.eviction_ms {
            Some(oldest)
        } else {
            let old = self.sessions.iter().filter(|(_, s)| now_ms - s.created_ms > self.eviction_ms);
            let smallest = old.min_by_key(|(id, s)| (s.partitions.len(), **id));
            smallest.filter(|(_, s)| s.partitions.len() < partitions).map(|(id, _)| *id)
        };
        let evicted = self.take(victim?)?;
        self.evictions += 1;
        Some(evicted.session.slot)
    }

    fn touch(&mut self, id: i32, now_ms: i64) {
        let session = self.sessions.get_mut(&id).expect("the caller found the session");
        self.by_use.remove(&(session.used_ms, id));
        session.used_ms = now_ms;
        self.by_use.insert((now_ms, id));
    }

    fn remove(&mut self, id: i32) {
        if let Some(session) = self.sessions.remove(&id) {
            self.by_use.remove(&(session.used_ms, id));
        }
        assert_eq!(self.by_use.len(), self.sessions.len(), "one use for each fetch session");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(index: i32) -> PartitionRef {
        PartitionRef { topic: TopicRef::Name("t".into()), index }
    }

    fn wanted(fetch_offset: i64) -> Wanted {
        Wanted { fetch_offset, max_bytes: 1 << 20, current_leader_epoch: -1 }
    }

    fn read(high_watermark: i64, records_len: usize) -> Read {
        Read { error: ErrorCode::None, high_watermark, log_start_offset: 0, records_len, is_redirected: false }
    }

    fn full(partitions: std::ops::Range<i32>) -> SessionRequest {
        SessionRequest { partitions: partitions.map(|i| (part(i), wanted(0))).collect(), ..SessionRequest::default() }
    }

    fn incremental(session_id: i32, epoch: i32) -> SessionRequest {
        SessionRequest { session_id, epoch, ..SessionRequest::default() }
    }

    fn open(sessions: &mut FetchSessions, now: i64, id: u64, partitions: i32) -> i32 {
        let plan = sessions.begin(now, full(0..partitions)).unwrap();
        let reads = vec![read(10, 0); partitions as usize];
        let selection = sessions.finish(now, || id, &plan, &reads).unwrap();
        assert!(selection.include.iter().all(|i| *i));
        selection.session_id
    }

    fn indexes(plan: &FetchPlan) -> Vec<i32> {
        plan.partitions.iter().map(|(p, _)| p.index).collect()
    }

    /// Returns the whole plan of a request, and the number of calls.
    fn plan_in_steps(sessions: &mut FetchSessions, request: SessionRequest) -> (FetchPlan, usize) {
        let (mut plan, mut calls) = (sessions.begin(0, request).unwrap(), 1);
        while !plan.is_complete() {
            sessions.plan_more(&mut plan).unwrap();
            calls += 1;
        }
        (plan, calls)
    }

    #[test]
    fn a_large_session_is_handled_in_steps() {
        const COUNT: i32 = 3 * STEP as i32;
        let (mut sessions, mut request) = (FetchSessions::new(10, 1000), full(0..COUNT));
        request.partitions.push((part(0), wanted(7)));
        let (plan, calls) = plan_in_steps(&mut sessions, request);
        assert_eq!((indexes(&plan), plan.partitions[0].1, calls), ((0..COUNT).collect(), wanted(7), 4));
        // Partition 0 has records, so it goes behind all others, also those of later steps.
        let reads: Vec<Read> = (0..COUNT).map(|index| read(10, usize::from(index == 0))).collect();
        let mut selection = sessions.finish(0, || 5, &plan, &reads).unwrap();
        for steps in 1..3 {
            assert_eq!(selection.include.len(), steps * STEP);
            sessions.select_more(&plan, &reads, &mut selection).unwrap();
        }
        assert_eq!(selection, Selection { session_id: 5, include: vec![true; COUNT as usize] });

        let (partitions, forgotten) = (full(COUNT..2 * COUNT).partitions, (1..COUNT).map(part).collect());
        let (plan, calls) = plan_in_steps(&mut sessions, SessionRequest { partitions, forgotten, ..incremental(5, 1) });
        assert_eq!((indexes(&plan), calls), ([0].into_iter().chain(COUNT..2 * COUNT).collect(), 8));
    }

    #[test]
    fn all_sessions_together_have_a_limited_size() {
        const FIT: i32 = 8;
        let topic = TopicRef::Name("t".repeat(256).into());
        let heavy = |indexes: std::ops::Range<i32>| {
            Vec::from_iter(indexes.map(|index| (PartitionRef { topic: topic.clone(), index }, wanted(0))))
        };
        let mut sessions = FetchSessions { weight_max: 2 * FIT as usize, ..FetchSessions::new(10, 1000) };
        assert_eq!(open(&mut sessions, 0, 5, 1), 5);
        let (partitions, forgotten) = (heavy(0..1), vec![part(0)]);
        sessions.begin(0, SessionRequest { partitions, forgotten, ..incremental(5, 1) }).unwrap();
        sessions.begin(0, SessionRequest { partitions: heavy(1..FIT), ..incremental(5, 2) }).unwrap();
        assert_eq!(open(&mut sessions, 1000, 6, 1), 0);
        assert_eq!((open(&mut sessions, 1001, 6, 1), sessions.len()), (6, 1), "the first one is unused");
        let grown = sessions.begin(1001, SessionRequest { partitions: heavy(0..FIT), ..incremental(6, 1) });
        assert_eq!((grown.err(), sessions.len()), (Some(ErrorCode::FetchSessionIdNotFound), 0));
    }

    #[test]
    fn a_later_request_ends_the_steps_of_an_earlier_one() {
        let mut sessions = FetchSessions::new(10, 1000);
        open(&mut sessions, 0, 5, 1);
        let partitions = full(0..2 * STEP as i32).partitions;
        let mut plan = sessions.begin(0, SessionRequest { partitions, ..incremental(5, 1) }).unwrap();
        sessions.begin(0, incremental(5, 2)).unwrap();
        assert_eq!(sessions.plan_more(&mut plan), Err(ErrorCode::InvalidFetchSessionEpoch));
    }

    #[test]
    fn responses_hold_only_partitions_with_news() {
        let mut sessions = FetchSessions::new(10, 1000);
        let id = open(&mut sessions, 0, 5, 4);
        assert_eq!(id, 5);
        let plan = sessions.begin(1, incremental(5, 1)).unwrap();
        let failed = Read { error: ErrorCode::KafkaStorageError, ..read(-1, 0) };
        let moved = Read { log_start_offset: 3, ..read(10, 0) };
        let selection = sessions.finish(1, || 0, &plan, &[read(10, 0), read(11, 0), failed, moved]).unwrap();
        assert_eq!(selection, Selection { session_id: 5, include: vec![false, true, true, true] });
        // The end of the error is news. The other partitions are unchanged.
        let plan = sessions.begin(2, incremental(5, 2)).unwrap();
        let selection = sessions.finish(2, || 0, &plan, &[read(10, 0), read(11, 0), read(10, 0), moved]).unwrap();
        assert_eq!(selection.include, [false, false, true, false]);
        let plan = sessions.begin(3, incremental(5, 3)).unwrap();
        let redirected = Read { is_redirected: true, ..read(11, 0) };
        let selection = sessions.finish(3, || 0, &plan, &[read(10, 0), redirected, read(10, 0), moved]).unwrap();
        assert_eq!(selection.include, [false, true, false, false]);
    }

    #[test]
    fn a_postponed_response_leaves_the_news_for_the_next_one() {
        let mut sessions = FetchSessions::new(10, 1000);
        let plan = sessions.begin(0, full(0..2)).unwrap();
        assert_eq!((sessions.postpone(&plan), sessions.len()), (Ok(0), 0), "the client asks for a new session again");
        open(&mut sessions, 0, 5, 2);
        let plan = sessions.begin(1, incremental(5, 1)).unwrap();
        assert_eq!(sessions.postpone(&plan), Ok(5));
        // The client goes on with the next epoch, and names only partitions that it wants to read from elsewhere.
        let next = sessions.begin(2, incremental(5, 2)).unwrap();
        assert_eq!(next.partitions, plan.partitions);
        assert_eq!(sessions.postpone(&plan), Err(ErrorCode::InvalidFetchSessionEpoch), "another request came");
        let selection = sessions.finish(2, || 0, &next, &[read(10, 7), read(11, 0)]).unwrap();
        assert_eq!(selection.include, [true, true]);
        sessions.begin(3, SessionRequest { epoch: -1, ..incremental(5, 3) }).unwrap();
        assert_eq!(sessions.postpone(&next), Err(ErrorCode::FetchSessionIdNotFound));
    }

    #[test]
    fn a_partition_that_is_named_many_times_is_read_once() {
        let mut sessions = FetchSessions::new(10, 1000);
        let named = [3, 1].into_iter().chain(std::iter::repeat_n(3, 50_000));
        let partitions = (0..).zip(named).map(|(offset, index)| (part(index), wanted(offset))).collect();
        let (plan, _) =
            plan_in_steps(&mut sessions, SessionRequest { partitions, epoch: -1, ..SessionRequest::default() });
        assert_eq!(plan.partitions, [(part(3), wanted(50_001)), (part(1), wanted(1))]);
    }

    #[test]
    fn partitions_that_returned_records_move_to_the_end() {
        let mut sessions = FetchSessions::new(10, 1000);
        open(&mut sessions, 0, 5, 4);
        let plan = sessions.begin(1, incremental(5, 1)).unwrap();
        assert_eq!(indexes(&plan), [0, 1, 2, 3]);
        sessions.finish(1, || 0, &plan, &[read(10, 7), read(10, 0), read(10, 7), read(10, 0)]).unwrap();
        let plan = sessions.begin(2, incremental(5, 2)).unwrap();
        assert_eq!(indexes(&plan), [1, 3, 0, 2]);
    }

    #[test]
    fn partitions_are_added_changed_and_removed() {
        let mut sessions = FetchSessions::new(10, 1000);
        open(&mut sessions, 0, 5, 2);
        let request = SessionRequest {
            partitions: vec![(part(1), wanted(42)), (part(9), wanted(1))],
            forgotten: vec![part(0), part(77)],
            ..incremental(5, 1)
        };
        let plan = sessions.begin(1, request).unwrap();
        assert_eq!(plan.partitions, [(part(1), wanted(42)), (part(9), wanted(1))]);
        let selection = sessions.finish(1, || 0, &plan, &[read(10, 0), read(10, 0)]).unwrap();
        assert_eq!(selection.include, [false, true], "a new partition is in the response");
        // Without partitions the session ends.
        let request = SessionRequest { forgotten: vec![part(1), part(9)], ..incremental(5, 2) };
        let plan = sessions.begin(2, request).unwrap();
        assert_eq!(sessions.finish(2, || 0, &plan, &[]).unwrap().session_id, 0);
        assert!(sessions.is_empty());
    }

    #[test]
    fn wrong_epochs_and_ids_are_refused() {
        let mut sessions = FetchSessions::new(10, 1000);
        open(&mut sessions, 0, 5, 1);
        let error = |sessions: &mut FetchSessions, request| sessions.begin(1, request).unwrap_err();
        assert_eq!(error(&mut sessions, incremental(5, 2)), ErrorCode::InvalidFetchSessionEpoch);
        assert_eq!(error(&mut sessions, incremental(6, 1)), ErrorCode::FetchSessionIdNotFound);
        assert_eq!(error(&mut sessions, incremental(0, 1)), ErrorCode::FetchSessionIdNotFound);
        let by_id = SessionRequest { uses_topic_ids: true, ..incremental(5, 1) };
        assert_eq!(error(&mut sessions, by_id), ErrorCode::FetchSessionTopicIdError);
        // Of two concurrent requests of a session, the first one fails.
        let first = sessions.begin(1, incremental(5, 1)).unwrap();
        let second = sessions.begin(1, incremental(5, 2)).unwrap();
        let reads = [read(10, 0)];
        assert_eq!(sessions.finish(1, || 0, &first, &reads), Err(ErrorCode::InvalidFetchSessionEpoch));
        assert!(sessions.finish(1, || 0, &second, &reads).is_ok());
    }

    #[test]
    fn epoch_zero_replaces_and_minus_one_closes() {
        let mut sessions = FetchSessions::new(10, 1000);
        open(&mut sessions, 0, 5, 1);
        let plan = sessions.begin(1, SessionRequest { session_id: 5, ..full(0..2) }).unwrap();
        assert!(sessions.is_empty());
        // Id 0 and ids in use are skipped.
        open(&mut sessions, 1, 8, 1);
        let mut ids = [0u64, 8, 9].into_iter();
        let selection = sessions.finish(1, || ids.next().unwrap(), &plan, &[read(0, 0); 2]).unwrap();
        assert_eq!(selection.session_id, 9);
        let closing = SessionRequest { session_id: 9, epoch: -1, ..full(0..1) };
        let plan = sessions.begin(2, closing).unwrap();
        assert_eq!(sessions.finish(2, || 0, &plan, &[read(0, 0)]).unwrap().session_id, 0);
        assert_eq!(sessions.len(), 1);
    }

    #[test]
    fn a_session_moves_to_another_shard_unchanged() {
        let (mut here, mut there) = (FetchSessions::new(10, 1000), FetchSessions::new(1, 1000));
        let id = open(&mut here, 0, 5, 4);
        let plan = here.begin(1, incremental(id, 1)).unwrap();
        here.finish(1, || 0, &plan, &[read(10, 7), read(10, 0), read(10, 0), read(10, 0)]).unwrap();
        there.put(2, here.take(id).expect("a session"));
        assert!(here.is_empty() && here.take(id).is_none());
        // The epoch, the order and the last offsets moved with it.
        let plan = there.begin(3, incremental(id, 2)).unwrap();
        assert_eq!(indexes(&plan), [1, 2, 3, 0]);
        let selection = there.finish(3, || 0, &plan, &[read(10, 0), read(11, 0), read(10, 0), read(10, 0)]).unwrap();
        assert_eq!(selection, Selection { session_id: id, include: vec![false, true, false, false] });
        // It needs no free slot there.
        let other = open(&mut here, 4, 6, 4);
        there.put(4, here.take(other).expect("a session"));
        assert!(there.begin(4, incremental(other, 1)).is_ok() && there.take(id).is_some());
        // If both shards have a session with the same id, both end.
        let twin = open(&mut here, 2000, 6, 2);
        there.put(2000, here.take(twin).expect("a session"));
        assert!(here.is_empty() && there.is_empty());
        assert!(there.by_use.is_empty() && here.by_use.is_empty());
    }

    #[test]
    fn one_shard_can_have_all_slots_but_the_reserves_of_the_others() {
        let (reserved, shared) = (SessionSlots::reserved(16, 2), SessionSlots::shared(16));
        let [mut busy, mut quiet] = [(); 2].map(|()| FetchSessions::new(reserved, 1000).sharing(shared.clone()));
        let fill = |sessions: &mut FetchSessions, first| {
            (first..first + 20).filter(|id| open(sessions, 0, *id, 1) != 0).count()
        };
        assert_eq!((fill(&mut busy, 1), fill(&mut quiet, 1)), (14, 2));
        assert!(busy.lacks_shared_slots() && !busy.evict_unused(1000));
        while busy.evict_unused(1001) {}
        assert_eq!(fill(&mut quiet, 100), 12, "abandoned sessions return their slots");
    }

    #[test]
    fn epochs_wrap_past_zero() {
        assert_eq!((next_epoch(0), next_epoch(i32::MAX)), (1, 1));
    }

    #[test]
    fn a_full_cache_evicts_unused_sessions_then_old_and_smaller_ones() {
        let mut sessions = FetchSessions::new(2, 1000);
        open(&mut sessions, 0, 1, 5);
        open(&mut sessions, 0, 2, 3);
        assert_eq!(open(&mut sessions, 900, 3, 9), 0, "both are young");
        sessions.begin(1500, incremental(1, 1)).unwrap();
        sessions.begin(1500, incremental(2, 1)).unwrap();
        assert_eq!(open(&mut sessions, 1600, 3, 3), 0, "in use, and not smaller");
        assert_eq!(open(&mut sessions, 1600, 3, 4), 3, "smaller and old: 2 goes");
        assert_eq!(sessions.begin(1600, incremental(2, 2)).unwrap_err(), ErrorCode::FetchSessionIdNotFound);
        assert_eq!(open(&mut sessions, 2550, 4, 1), 4, "1 was unused for too long");
        assert_eq!((sessions.len(), sessions.evictions()), (2, 2));
        assert_eq!(open(&mut FetchSessions::new(0, 1000), 0, 1, 1), 0);
    }
}
