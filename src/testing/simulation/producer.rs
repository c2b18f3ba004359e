//! A producer that behaves like real clients: it sends batches for several partitions in a request and several requests at a
//! time. After a failure it sends all batches again that were not acknowledged, in order. In a cluster it writes to one server
//! after another.

use crate::client::{Connection, Lost};
use crate::links::Links;
use crate::oracle::PartitionNumber;
use crate::records::{self, Codec, RecordId, Sequence};
use crate::scenario::ProducerPlan;
use crate::topics::ServerNumber;
use crate::world::{World, fail, server_name};
use coreline_formats::error_code::ErrorCode;
use coreline_io::sim::SimRng;
use futures_util::future::LocalBoxFuture;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::produce_response::PartitionProduceResponse;
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest, ProduceResponse, ProducerId, TopicName};
use kafka_protocol::protocol::StrBytes;
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;
use uuid::Uuid;

/// The first version of Produce that allows zstd.
const ZSTD_FROM: i16 = 7;

/// The age of the oldest records with times of their own. `retention.ms` is a week by default.
const AGE_MS_MAX: u64 = 5 * 24 * 3_600_000;

/// Longer than all faults except network partitions.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug)]
struct Batch {
    first: RecordId,
    sizes: Vec<usize>,
    timestamp_ms: i64,
    codec: Codec,
}

/// The batches for one partition.
#[derive(Debug)]
struct PartitionQueue {
    topic: String,
    id: Uuid,
    index: i32,
    partition: PartitionNumber,
    /// The topic was deleted.
    dead: bool,
    /// The server to which the producer is connected leads the partition.
    here: bool,
    /// The first record of the newest acknowledged batch. With one, the partition knows this producer's sequence numbers.
    newest_acked: Option<u32>,
    next_number: u32,
    /// Batches that were not acknowledged, in order.
    queue: VecDeque<Batch>,
    /// How many batches at the front of the queue were sent on this connection.
    sent: usize,
    /// A batch has failed, so later batches on this connection may fail too.
    failed: bool,
    /// The first batch failed, but a later one was acknowledged, because the broker had it from an earlier attempt. The
    /// broker remembers only a few batches of each producer: if more were sent now, it might not recognise the first one
    /// any more as a duplicate. So the first one must succeed before others are sent.
    overtaken: bool,
}

impl PartitionQueue {
    /// Drops all batches, because the topic was deleted.
    fn close(&mut self) {
        self.queue.clear();
        (self.dead, self.failed, self.sent) = (true, false, 0);
    }
}

/// A batch of a request: the index of its queue, its first record, and the number of records.
type Part = (usize, RecordId, usize);

struct InFlight {
    parts: Vec<Part>,
    /// The number of checks of the oracle when it was sent.
    asked_at: u64,
    answer: LocalBoxFuture<'static, Result<ProduceResponse, Lost>>,
}

pub(crate) struct Producer {
    world: Rc<World>,
    name: String,
    number: u32,
    plan: ProducerPlan,
    rng: SimRng,
    lanes: Vec<PartitionQueue>,
    /// The producer has decided for all partitions below this number whether to write to them.
    considered: PartitionNumber,
    id: Option<(i64, i16)>,
    links: Links,
    server: ServerNumber,
    /// The number of requests after which it is another server's turn.
    requests_left: u64,
    /// How old its records are, if they have times of their own.
    age_ms: i64,
}

/// Why a producer stops to send on a connection, without having lost it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pause {
    /// Everything is done.
    Done,
    /// A batch has failed, and all requests in flight are answered.
    Failed,
    /// It is another server's turn.
    Elsewhere,
}

impl Producer {
    /// Creates a producer for some of the partitions that the oracle knows.
    pub(crate) fn new(world: &Rc<World>, number: u32, plan: ProducerPlan) -> Self {
        let (rng, name) = (world.rng(), format!("producer-{number}"));
        world.doing(&name, "starting");
        let (links, world) = (Links::new(world, &name), world.clone());
        let (lanes, considered, id, server, requests_left) = (Vec::new(), 0, None, 0, u64::MAX);
        Self { world, name, number, plan, rng, lanes, considered, id, links, server, requests_left, age_ms: 0 }
    }

    /// Adds new partitions and closes those of deleted topics.
    fn update_partitions(&mut self) {
        let oracle = self.world.oracle.borrow();
        for partition in self.considered..oracle.partitions() {
            if self.lanes.is_empty() || self.rng.one_in(2) {
                let (life, index) = (oracle.life_of(partition), oracle.index_of(partition));
                self.lanes.push(PartitionQueue {
                    topic: life.name.clone(),
                    id: life.id,
                    index,
                    partition,
                    dead: false,
                    here: !self.world.is_cluster(),
                    newest_acked: None,
                    next_number: 0,
                    queue: VecDeque::new(),
                    sent: 0,
                    failed: false,
                    overtaken: false,
                });
            }
        }
        self.considered = oracle.partitions();
        let gone = |lane: &&mut PartitionQueue| oracle.life_of(lane.partition).is_gone();
        self.lanes.iter_mut().filter(gone).for_each(PartitionQueue::close);
    }

    pub(crate) async fn run(mut self) {
        let mut connection = None;
        loop {
            let outcome = match connection.take().filter(|c: &Connection| !c.is_closed()) {
                Some(open) => Ok(open),
                None => self.connect().await,
            };
            if let Ok(open) = outcome {
                self.server = open.server;
                match self.session(&open).await {
                    Ok(Pause::Done) => break,
                    Ok(Pause::Failed) => connection = Some(open),
                    Ok(Pause::Elsewhere) | Err(Lost) => self.links.lost(),
                }
            }
            self.start_over();
            self.world.doing(&self.name, format!("trying again; {} batches wait", self.waiting()));
            self.pause(20).await;
        }
        self.world.done(&self.name);
    }

    /// Connects: in a cluster, to the leader of a partition for which batches wait, if there is one.
    async fn connect(&mut self) -> Result<Connection, Lost> {
        if !self.world.is_cluster() {
            return Connection::open(&self.world, &self.name).await;
        }
        self.update_partitions();
        let mut wanted: Vec<usize> = (0..self.lanes.len()).filter(|at| !self.lanes[*at].dead).collect();
        if self.waiting() > 0 {
            wanted.retain(|at| !self.lanes[*at].queue.is_empty());
        }
        self.requests_left = 1 + self.rng.below(20);
        if wanted.is_empty() {
            return Connection::open(&self.world, &self.name).await;
        }
        let next = &self.lanes[wanted[self.rng.index(wanted.len())]];
        let server = self.links.leader(&next.topic, next.index).await?;
        for lane in self.lanes.iter_mut().filter(|lane| !lane.dead) {
            lane.here = self.links.known_leader(&lane.topic, lane.index) == Some(server);
        }
        let opened = Connection::open_to(&self.world, &self.name, server).await;
        if opened.is_err() {
            self.links.lost();
        }
        opened
    }

    fn waiting(&self) -> usize {
        self.lanes.iter().map(|l| l.queue.len()).sum()
    }

    async fn pause(&self, ms_max: u64) {
        let micros = self.rng.below(ms_max * 1000);
        self.world.client.sleep(Duration::from_micros(micros)).await;
    }

    /// Prepares to send unacknowledged batches again after a failure, or drops them if the producer does not retry.
    fn start_over(&mut self) {
        for lane in &mut self.lanes {
            lane.failed = false;
            if !self.plan.retries {
                lane.queue.drain(..lane.sent);
            }
            lane.sent = 0;
        }
    }

    /// Sends on one connection.
    async fn session(&mut self, connection: &Connection) -> Result<Pause, Lost> {
        if self.plan.idempotent && self.id.is_none() {
            self.init(connection).await?;
        }
        let mut in_flight: VecDeque<InFlight> = VecDeque::new();
        loop {
            let failing = self.lanes.iter().any(|l| l.failed);
            while !failing && in_flight.len() < self.plan.in_flight_max && self.requests_left > 0 {
                let Some(request) = self.request() else { break };
                self.requests_left -= 1;
                if self.rng.one_in(self.plan.breaks_one_in) {
                    // Close the connection during the request, which may or may not reach the broker.
                    let _lost = self.send(connection, request);
                    self.pause(3).await;
                    return Err(Lost);
                }
                if let Some(sent) = self.send(connection, request) {
                    in_flight.push_back(sent);
                }
                if self.rng.one_in(2) {
                    self.pause(self.plan.pause_ms_max).await;
                }
            }
            let (sent, to) = (in_flight.len(), server_name(self.server));
            self.world.doing(&self.name, format!("{sent} in flight to {to}, {} batches wait", self.waiting()));
            match in_flight.pop_front() {
                Some(InFlight { parts, asked_at, answer }) => self.answered(&parts, asked_at, &answer.await?),
                None if failing => return Ok(Pause::Failed),
                None if self.world.finishing.get() && self.waiting() == 0 => return Ok(Pause::Done),
                None if self.should_move_on() => return Ok(Pause::Elsewhere),
                None => self.pause(self.plan.pause_ms_max).await,
            }
        }
    }

    /// Returns true if the producer should write to another server of the cluster.
    fn should_move_on(&self) -> bool {
        let waits = |here: bool| self.lanes.iter().any(|lane| lane.here == here && !lane.queue.is_empty());
        let has_partitions = || self.lanes.iter().any(|lane| lane.here && !lane.dead);
        self.world.is_cluster() && (self.requests_left == 0 || !has_partitions() || (waits(false) && !waits(true)))
    }

    async fn init(&mut self, connection: &Connection) -> Result<(), Lost> {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(None)
            .with_transaction_timeout_ms(60_000)
            .with_producer_id(ProducerId(-1))
            .with_producer_epoch(-1);
        let answer = connection.call(4, &request, REQUEST_TIMEOUT).await?;
        let code = ErrorCode::from_code(answer.error_code);
        match code {
            Some(ErrorCode::None) => {
                self.id = Some((answer.producer_id.0, answer.producer_epoch));
                self.world.producer_id(answer.producer_id.0);
                Ok(())
            }
            Some(
                ErrorCode::KafkaStorageError
                | ErrorCode::NotController
                | ErrorCode::RequestTimedOut
                | ErrorCode::CoordinatorLoadInProgress,
            ) => Err(Lost),
            _ => fail(format!("{connection:?}: InitProducerId: {code:?}")),
        }
    }

    /// Returns the next batches for some partitions; `None` if there is nothing to send.
    fn request(&mut self) -> Option<Vec<Part>> {
        let mut parts = Vec::new();
        self.update_partitions();
        for at in 0..self.lanes.len() {
            // As in Kafka, a partition that does not know the producer accepts any first sequence number. So wait for the
            // first acknowledgement: if the first batch failed, a second one would be accepted before it.
            let unknown = self.plan.idempotent && self.lanes[at].newest_acked.is_none() && self.lanes[at].sent > 0;
            let waits = self.lanes[at].overtaken && self.lanes[at].sent > 0;
            if self.lanes[at].dead || !self.lanes[at].here || unknown || waits {
                continue;
            }
            let again = self.lanes[at].sent < self.lanes[at].queue.len();
            let new = !again && !self.world.finishing.get() && self.rng.one_in(1 + self.lanes.len() as u64 / 2);
            if new {
                let batch = self.batch(at);
                self.lanes[at].queue.push_back(batch);
            }
            if again || new {
                let lane = &mut self.lanes[at];
                let batch = &lane.queue[lane.sent];
                parts.push((at, batch.first, batch.sizes.len()));
                lane.sent += 1;
            }
        }
        (!parts.is_empty()).then_some(parts)
    }

    /// Returns the timestamp of the next batch for a partition.
    fn next_time(&mut self, at: usize) -> i64 {
        let (now_ms, partition) = (self.world.client.wall_ms(), self.lanes[at].partition);
        if !self.world.scenario.has_event_times {
            return now_ms;
        }
        let cleanup = self.world.oracle.borrow().life_of(partition).cleanup;
        if cleanup.compacted && !cleanup.moves_start() && partition.is_multiple_of(2) {
            // Anywhere else, retention would delete such records at once.
            return 0;
        }
        if self.rng.one_in(10) {
            self.age_ms = self.rng.below(AGE_MS_MAX) as i64;
        }
        now_ms - self.age_ms
    }

    fn batch(&mut self, at: usize) -> Batch {
        let timestamp_ms = self.next_time(at);
        let (rng, plan) = (&self.rng, &self.plan);
        let count = 1 + rng.below(plan.records_max) as usize;
        let large = rng.one_in(100);
        let bytes_max = if large { plan.record_bytes_max * 10 } else { plan.record_bytes_max };
        // Twenty of the largest records would exceed `max.message.bytes`.
        let count = if large { count.min(10) } else { count };
        let lane = &mut self.lanes[at];
        let first = RecordId { producer: self.number, number: lane.next_number };
        let (count, sizes, codec) = match plan.batch_bytes {
            Some(bytes) => (1, vec![records::size_in(bytes, first)], Codec::None),
            None => (count, (0..count).map(|_| rng.below(bytes_max) as usize).collect(), plan.codec),
        };
        lane.next_number += count as u32;
        Batch { first, sizes, timestamp_ms, codec }
    }

    fn send(&mut self, connection: &Connection, parts: Vec<Part>) -> Option<InFlight> {
        let needs_id = |at: usize| self.world.needs_id(self.world.oracle.borrow().life_of(self.lanes[at].partition));
        let by_id = self.rng.one_in(3) || parts.iter().any(|(at, ..)| needs_id(*at));
        let mut topics: Vec<TopicProduceData> = Vec::new();
        let mut least = 3;
        for &(at, first, count) in &parts {
            let lane = &self.lanes[at];
            let batch = lane.queue.iter().find(|b| b.first == first).expect("a batch stays queued until its answer");
            let times = records::times(first, count, batch.timestamp_ms);
            self.world.oracle.borrow_mut().sending(lane.partition, first, &times, self.plan.idempotent);
            let sequence =
                self.id.map(|(producer_id, epoch)| Sequence { producer_id, epoch, base: first.number as i32 });
            let keyed = self.world.oracle.borrow().life_of(lane.partition).cleanup.compacted;
            let Batch { sizes, timestamp_ms, codec, .. } = batch;
            if *codec == Codec::Zstd {
                least = ZSTD_FROM;
            }
            let bytes = records::encode(lane.partition, first, sizes, keyed, *timestamp_ms, *codec, sequence);
            let data = PartitionProduceData::default().with_index(lane.index).with_records(Some(bytes));
            let topic = if by_id {
                TopicProduceData::default().with_topic_id(lane.id)
            } else {
                TopicProduceData::default().with_name(TopicName(StrBytes::from_string(lane.topic.clone())))
            };
            match topics.iter_mut().find(|t| (t.topic_id, &t.name) == (topic.topic_id, &topic.name)) {
                Some(topic) => topic.partition_data.push(data),
                None => topics.push(topic.with_partition_data(vec![data])),
            }
        }
        let version = if by_id { 13 } else { least.max(3 + self.rng.below(10) as i16) };
        let request =
            ProduceRequest::default().with_acks(self.plan.acks).with_timeout_ms(10_000).with_topic_data(topics);
        self.world.trace(|| format!("{} sends {:?}", self.name, self.named(&parts)));
        if self.plan.acks == 0 {
            connection.send_only(version, &request);
            for (at, first, _) in parts {
                self.remove(at, first);
            }
            return None;
        }
        let asked_at = self.world.oracle.borrow().checks();
        Some(InFlight { parts, asked_at, answer: Box::pin(connection.call(version, &request, REQUEST_TIMEOUT)) })
    }

    fn named(&self, parts: &[Part]) -> Vec<(String, u32, usize)> {
        let name = |at: usize| format!("{}-{}", self.lanes[at].topic, self.lanes[at].index);
        parts.iter().map(|(at, first, count)| (name(*at), first.number, *count)).collect()
    }

    /// Removes a batch that was acknowledged.
    fn remove(&mut self, at: usize, first: RecordId) {
        let lane = &mut self.lanes[at];
        lane.newest_acked = lane.newest_acked.max(Some(first.number));
        if let Some(place) = lane.queue.iter().position(|b| b.first == first) {
            lane.queue.remove(place);
            lane.overtaken = lane.queue.front().is_some_and(|oldest| Some(oldest.first.number) < lane.newest_acked);
            lane.sent -= usize::from(place < lane.sent);
        }
    }

    fn answered(&mut self, parts: &[Part], asked_at: u64, answer: &ProduceResponse) {
        let mut left = parts.to_vec();
        for topic in &answer.responses {
            for found in &topic.partition_responses {
                let place = left.iter().position(|(at, ..)| {
                    let lane = &self.lanes[*at];
                    let same = lane.id == topic.topic_id || lane.topic == topic.name.0.as_str();
                    same && lane.index == found.index
                });
                let Some(place) = place else {
                    fail(format!("{}: an unexpected answer for {:?} {}", self.name, topic.name, found.index))
                };
                let part = left.remove(place);
                self.partition_answered(part, asked_at, found);
            }
        }
        if !left.is_empty() {
            fail(format!("{}: no answer for {:?}", self.name, self.named(&left)));
        }
    }

    fn may_be_gone(&self, at: usize) -> bool {
        !self.world.oracle.borrow().life_of(self.lanes[at].partition).is_there()
    }

    fn partition_answered(&mut self, (at, first, count): Part, asked_at: u64, found: &PartitionProduceResponse) {
        let code = ErrorCode::from_code(found.error_code);
        self.links.heed(found.error_code);
        let lane = &self.lanes[at];
        self.world.trace(|| {
            let name = format!("{}-{}", lane.topic, lane.index);
            format!(
                "{}: {name} from {}: {code:?} {} {:?}",
                self.name, first.number, found.base_offset, found.error_message
            )
        });
        let acked = |base| self.world.oracle.borrow_mut().acked(lane.partition, first, count, base);
        match code {
            Some(ErrorCode::None) => {
                if self.world.oracle.borrow().stays(self.plan.acks) {
                    self.world.check(acked(Some(found.base_offset)));
                }
                self.remove(at, first);
            }
            Some(ErrorCode::DuplicateSequenceNumber) if self.plan.idempotent => {
                self.world.check(acked(None));
                self.remove(at, first);
            }
            Some(ErrorCode::KafkaStorageError | ErrorCode::RequestTimedOut | ErrorCode::NotLeaderOrFollower) => {
                if code == Some(ErrorCode::KafkaStorageError) {
                    self.world.storage_error(lane.partition, asked_at);
                }
                self.lanes[at].failed = true;
                if code == Some(ErrorCode::NotLeaderOrFollower) && self.world.is_replicated() {
                    self.lanes[at].here = false;
                }
            }
            Some(ErrorCode::NotEnoughReplicas | ErrorCode::NotEnoughReplicasAfterAppend)
                if self.world.is_replicated() =>
            {
                self.lanes[at].failed = true;
            }
            Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId) if self.may_be_gone(at) => {
                self.lanes[at].close();
            }
            // Some cores may not know the topic yet.
            Some(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId)
                if !self.world.oracle.borrow().life_of(lane.partition).has(self.server, lane.index, asked_at) =>
            {
                self.lanes[at].failed = true;
            }
            _ if lane.dead => {}
            Some(ErrorCode::OutOfOrderSequenceNumber) if lane.failed && self.plan.idempotent => {}
            _ => {
                let (name, to, why) = (&self.name, server_name(self.server), &found.error_message);
                fail(format!("{name} at {to}: {}-{} from {first:?}: {code:?} {why:?}", lane.topic, lane.index))
            }
        }
    }
}
