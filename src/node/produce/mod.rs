//! Produce: sends records to the shards that own their partitions, in order, and responds when the acknowledgement is due.
//!
//! All records of a request are queued before the next request of the connection is read. So the batches of one connection
//! are in the log in the order in which they were sent, while their responses wait for group commits together. Only the
//! first batch of a transaction waits before that, for its coordinator.

mod batch_memory;
mod light_or_heavy_producer;
mod out_of_order_sequence;
mod schema_writes;
mod small_map;
mod transactions;

use crate::Shard;
use crate::coordinator::transactions::Transactions;
use crate::cores::messages::{
    AppendReply, AppendRequest, BrokerMesh, PartitionBatch, PartitionReply, PartitionRequest, Reply, Request,
};
use crate::cores::partition_gate::GatePermit;
use crate::cores::partition_requests::append;
use crate::cores::remote_appends::RemoteAppends;
use crate::cores::resolve::{Resolved, led_partition};
use crate::net::request_memory::Reservation;
use crate::net::{Close, Handled, PendingResponse, RequestContext, TimedResponse};
use crate::requests::current_leaders::tell_producer;
use crate::write_refusals::{Writer, refusal_of_topic};
use batch_memory::separate_batches;
use bytes::BytesMut;
use coreline_audit::Actor;
use coreline_cluster::controller::{ClusterImage, TopicImage};
use coreline_config::ListenerId;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::PartitionId;
use coreline_formats::log::schema_ids::is_registry_topic;
use coreline_formats::protocol::produce::{self, PartitionOutcome, ProduceRequest, ProduceTopic, TopicOutcome};
use coreline_formats::protocol::{self, ApiKey, ResponseFrame};
use coreline_io::Monotonic;
use coreline_monitoring::latency::{Flush, Stage, Timeline};
use coreline_security::acl_binding::Operation;
use coreline_security::time_quota::TimeQuota;
use coreline_security::{Resource, Rights};
use coreline_shards::{CallPermit, PostPermit, ShardId};
use coreline_store::{Acks, CommitTimes, Committed, UntilCommitted};
use futures_util::future::LocalBoxFuture;
use light_or_heavy_producer::Weight;
use out_of_order_sequence::GapCheck;
use schema_writes::{SchemaBatches, record_after};
use small_map::SmallMap;
use smallvec::SmallVec;
use std::rc::Rc;
use std::time::Duration;

/// The only client id that may write to internal topics, as in Kafka.
const ADMIN_CLIENT_ID: &str = "__admin_client";
/// `acks=all`.
const ACKS_ALL: i16 = -1;
/// The position of a batch's length field. The length counts the bytes after the first [`BATCH_OVERHEAD`].
const BATCH_LENGTH_AT: usize = 8;
const BATCH_OVERHEAD: usize = 12;
/// The smallest length of a batch of any magic.
const BATCH_LENGTH_MIN: usize = 14;
const MAGIC_AT: usize = 16;
// Records that have a magic have a length.
const _: () = assert!(BATCH_OVERHEAD <= MAGIC_AT);
const ATTRIBUTES_AT: usize = 21;
/// The low byte of the attributes.
const CODEC_AT: usize = 22;
/// The attribute of a batch that is part of a transaction.
const TRANSACTIONAL: u16 = 0x10;
/// The first version whose clients may send zstd (KIP-110).
const ZSTD_SINCE: i16 = 7;

/// Why the records of a partition are refused before they reach the log.
pub(crate) type Refusal = (ErrorCode, Option<String>);

/// When a producer gets its answer, by its request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AckRule {
    /// `acks`: 0, 1 or -1 (all).
    pub(crate) acks: i16,
    /// How long the other replicas may take.
    pub(crate) timeout: Duration,
    /// The producer is a light client.
    pub(crate) is_light: bool,
}

impl AckRule {
    /// Returns the request that appends batches to a target.
    pub(crate) fn request(self, target: Target, now_ms: i64, batches: Vec<PartitionBatch>) -> AppendRequest {
        assert!(!target.waits || self.acks == ACKS_ALL, "only acks=all waits for other replicas");
        // With acks=0 there is no response, but the memory of the records must count until the disk has them.
        let acks = if self.acks == ACKS_ALL { Acks::All } else { Acks::Local };
        AppendRequest { acks, now_ms, batches, within: target.waits.then_some(self.timeout), is_light: self.is_light }
    }
}

/// Where batches go together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Target {
    /// The shard that owns the partitions.
    pub(crate) shard: ShardId,
    /// The answer waits for other replicas of the partitions. Batches without replicas are not kept waiting with them.
    pub(crate) waits: bool,
}

/// The position of a partition's outcome in the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    topic: usize,
    partition: usize,
}

impl Place {
    fn outcome(self, outcomes: &mut [TopicOutcome]) -> &mut PartitionOutcome {
        &mut outcomes[self.topic].partitions[self.partition]
    }
}

/// The places of the batches for one target. Small requests are the most frequent, and most have one batch.
type Places = SmallVec<Place, 1>;

/// The appends of a request, one for each target.
type PendingAppends = SmallVec<PendingAppend, 1>;

/// The records of a request by their target.
#[derive(Default)]
pub(crate) struct RoutedBatches {
    pub(crate) by_target: SmallMap<Target, TargetBatches>,
    /// The memory of the batches that wait for other replicas. It is free again once they are committed on this broker.
    memory: Option<Rc<Reservation>>,
    /// What a client writes to the topics of the schema registry.
    schemas: Option<SchemaBatches>,
}

/// The records for one target. Both lists have the same order and length.
#[derive(Default)]
pub(crate) struct TargetBatches {
    pub(crate) places: Places,
    pub(crate) batches: Vec<PartitionBatch>,
}

impl TargetBatches {
    fn push(&mut self, place: Place, batch: PartitionBatch) {
        self.places.push(place);
        self.batches.push(batch);
    }
}

impl RoutedBatches {
    /// Takes the memory of the batches that wait for other replicas out of that of the request, which stays reserved
    /// until the answer is ready: a silent replica must not keep other clients waiting.
    fn take_memory(&mut self, of_request: &mut Reservation) {
        let waiting =
            self.by_target.iter().filter(|(target, _)| target.waits).flat_map(|(_, of_target)| &of_target.batches);
        let bytes: usize = waiting.map(|batch| batch.records.len()).sum();
        self.memory = (bytes > 0).then(|| Rc::new(of_request.split_off(bytes)));
    }

    /// Returns what the log drops once it has committed the batches for a target.
    pub(crate) fn until_committed(&self, target: Target) -> Option<UntilCommitted> {
        let memory = self.memory.clone().filter(|_| target.waits)?;
        Some(memory)
    }

    /// Looks up the shards in a newer image. A partition that is not in the image stays with its old shard, which refuses it.
    fn reroute(self, here: &Shard, image: &ClusterImage) -> Self {
        let mut routed = Self::default();
        for (before, TargetBatches { places, batches }) in self.by_target {
            for (place, batch) in places.into_iter().zip(batches) {
                let topic = image.topic_by_id(batch.id.topic);
                let partition = topic.and_then(|topic| topic.partition(batch.id.index.0));
                let shard = partition.map_or(before.shard, |partition| here.core_of(partition));
                routed.by_target.get_or_default(Target { shard, ..before }).push(place, batch);
            }
        }
        routed
    }
}

/// The outcome of the appends to one target.
pub(crate) struct TargetOutcome {
    reply: AppendReply,
    /// When the reply arrived, if it came from another shard.
    received: Option<Monotonic>,
}

impl TargetOutcome {
    /// Returns when the last stage of the appends ended.
    fn ended(&self) -> Monotonic {
        self.received.unwrap_or_else(|| {
            let CommitTimes { entered, done, replicated, .. } = self.reply.times();
            self.reply.arrived.max(entered).max(done).max(replicated)
        })
    }

    /// Adds the stages of the appends to the timeline of their request.
    fn add_stages(&self, timeline: &mut Timeline) {
        let Self { reply, received } = self;
        let CommitTimes { entered, began, done, replicated, group, partitions, bytes } = reply.times();
        // On this shard, the time until the append is work of the handler: it may have waited for the coordinator of a transaction.
        timeline.mark(if received.is_some() { Stage::Hop } else { Stage::Handle }, reply.arrived.nanos);
        timeline.mark(Stage::Intake, entered.nanos);
        timeline.mark(Stage::Journal, began.nanos);
        timeline.mark(Stage::Device, done.nanos);
        if done > began {
            let nanos = done.nanos - began.nanos;
            timeline.waited_on(Flush { shard: reply.shard.0, group, partitions, bytes, nanos });
        }
        timeline.mark(Stage::Replicas, replicated.nanos);
        timeline.mark(Stage::Hop, received.unwrap_or_default().nanos);
    }
}

/// The batches for one target, which are queued or on their way to its shard.
pub(crate) struct PendingAppend {
    /// The place of each batch in the response.
    places: Places,
    /// Gives `None` if the node stops.
    outcome: LocalBoxFuture<'static, Option<TargetOutcome>>,
}

impl PendingAppend {
    /// Wraps an append on this shard.
    fn local(places: Places, appending: impl Future<Output = AppendReply> + 'static) -> Self {
        Self {
            places,
            outcome: Box::pin(async move { Some(TargetOutcome { reply: appending.await, received: None }) }),
        }
    }
}

/// Room for a message to another shard.
enum Permit {
    Call(CallPermit<BrokerMesh>),
    Event(PostPermit<BrokerMesh>),
}

/// Handles the Produce requests of one shard.
#[derive(Debug)]
pub struct ProduceHandler {
    pub(crate) shard: Rc<Shard>,
    pub(crate) transactions: Rc<Transactions>,
    /// The appends on other shards that wait for other replicas.
    pub(crate) remote_appends: RemoteAppends,
}

impl ProduceHandler {
    pub(crate) fn new(shard: Rc<Shard>, transactions: Rc<Transactions>) -> Self {
        Self { shard, transactions, remote_appends: RemoteAppends::default() }
    }

    pub(crate) async fn handle(
        &self,
        context: RequestContext,
        body: BytesMut,
        memory: &mut Reservation,
    ) -> Result<Handled, Close> {
        let listener = context.listener();
        let RequestContext { request, session, mut timeline, rights, .. } = context;
        let request_bytes = body.len();
        let copied = &self.shard.meters.batch_copied_bytes;
        let mut produce = produce::parse(&request, body).map_err(Close::because)?;
        copied.set(copied.get() + separate_batches(&mut produce, request_bytes) as u64);
        let transactional_id = produce.transactional_id.take();
        let acks = produce.acks;
        let timeout_ms = u64::try_from(produce.timeout_ms).unwrap_or(0);
        // The connection has ended the stage of the queue just before this call.
        let begun = Monotonic { nanos: timeline.ended_or(|| self.shard.runtime.now().nanos) };
        let weight = Weight::of(&self.shard, &mut session.borrow_mut(), &request, request_bytes, begun);
        let rule = AckRule { acks, timeout: Duration::from_millis(timeout_ms), is_light: weight.is_light() };
        let checks = Checks {
            version: request.header.api_version,
            acks,
            transaction: check_transaction(&rights, transactional_id.as_deref(), &produce),
            writer: Writer {
                is_node: session.borrow().is_of_node,
                is_admin_client: request.header.client_id.as_deref() == Some(ADMIN_CLIENT_ID),
            },
        };
        let note_write =
            |topic: &TopicImage| session.borrow_mut().note_access(self.shard.audit.as_ref(), &request, topic, true);
        // Without a clone of the image: all shards would write to its counter with each request.
        let route = |image: &ClusterImage| (self.route(image, produce, &rights, checks, note_write), image.index);
        let ((mut outcomes, mut routed), image_index) = self.shard.controller.look(route);
        let schemas =
            routed.schemas.take().map(|batches| Box::new((Actor::from(session.borrow().client(&request)), batches)));
        // Held until all shards have their batches.
        let _permit = self.enter_gate(&mut routed).await;
        routed.take_memory(memory);
        for (target, batches) in routed.by_target.iter() {
            session.borrow_mut().touched.add(target.shard, batches.places.len());
        }
        let gaps = GapCheck { led_by: routed.by_target.keys().any(|target| target.waits).then_some(image_index) };
        let appends = match transactional_id {
            Some(id) => {
                timeline.mark_now(Stage::Parse, || self.shard.runtime.now().nanos);
                let version = request.header.api_version;
                // In a box: otherwise the future of each request would have space for it.
                Box::pin(self.append_in_transaction(&id, version, rule, routed, &mut outcomes, &mut timeline)).await
            }
            None => self.append(rule, &mut routed, &mut timeline).await,
        };
        let appends = match schemas.map(|found| *found) {
            Some((actor, batches)) => record_after(&self.shard, &actor, batches, appends),
            None => appends,
        };
        let responder = Responder { shard: Rc::clone(&self.shard), listener, request, acks, gaps, weight };
        Ok(Handled::Pending(responder.respond(outcomes, appends, timeline)))
    }

    /// Waits while one of the partitions moves to another shard, and looks up the shards again afterwards. The connection
    /// reads no other request meanwhile, so its requests keep their order.
    async fn enter_gate(&self, routed: &mut RoutedBatches) -> GatePermit {
        let gate = &self.shard.gate;
        loop {
            let ids = routed.by_target.values().flat_map(|target| target.batches.iter().map(|batch| batch.id));
            let moving = { ids }.find(|id| gate.is_closed(*id));
            let Some(moving) = moving else { return gate.enter() };
            gate.wait_until_open(moving).await;
            *routed = std::mem::take(routed).reroute(&self.shard, &self.shard.image());
        }
    }

    /// Checks each partition and looks up its shard. The outcomes of refused partitions are already set.
    fn route(
        &self,
        image: &ClusterImage,
        produce: ProduceRequest,
        rights: &Rights,
        checks: Checks,
        note_write: impl Fn(&TopicImage),
    ) -> (Vec<TopicOutcome>, RoutedBatches) {
        let mut routed = RoutedBatches::default();
        let mut outcomes = Vec::with_capacity(produce.topics.len());
        for (topic_at, topic) in produce.topics.into_iter().enumerate() {
            let ProduceTopic { name, id, partitions } = topic;
            // Version 13 has only topic ids, earlier versions only names.
            let (found, missing) = if name.is_empty() && !id.0.is_nil() {
                (image.visible_topic_by_id(id), ErrorCode::UnknownTopicId)
            } else if name.is_empty() {
                (None, ErrorCode::UnknownTopicId)
            } else {
                (image.topic(&name), ErrorCode::UnknownTopicOrPartition)
            };
            let found = match found.map_or(&*name, |topic| &*topic.name) {
                "" => Err(missing),
                name => rights.check(Operation::Write, Resource::Topic(name)).and_then(|()| found.ok_or(missing)),
            };
            let has_schemas = !checks.writer.is_node && found.is_ok_and(|topic| is_registry_topic(&topic.name));
            let mut is_written = false;
            let mut outcome = TopicOutcome { name, id, partitions: Vec::with_capacity(partitions.len()) };
            for (partition_at, partition) in partitions.into_iter().enumerate() {
                let known = found.and_then(|topic| match topic.partition(partition.index) {
                    Some(_) => Ok(topic),
                    None => Err(ErrorCode::UnknownTopicOrPartition),
                });
                let checked = checks.transaction.clone().and_then(|()| {
                    let topic = known.map_err(|code| (code, None))?;
                    let records = checks.check_records(partition.records)?;
                    Ok((self.resolve(image, &checks, topic, partition.index)?, records))
                });
                let (error, message) = match checked {
                    Ok(((id, target), records)) => {
                        is_written = true;
                        let place = Place { topic: topic_at, partition: partition_at };
                        if has_schemas {
                            routed.schemas.get_or_insert_default().insert(place, records.to_vec());
                        }
                        routed
                            .by_target
                            .get_or_default(target)
                            .push(place, PartitionBatch { id, records, guard: None });
                        (ErrorCode::None, None)
                    }
                    Err(refusal) => refusal,
                };
                outcome.partitions.push(PartitionOutcome::error(partition.index, error, message));
            }
            if is_written && let Ok(topic) = found {
                note_write(topic);
            }
            outcomes.push(outcome);
        }
        (outcomes, routed)
    }

    /// Returns the partition and where its batches go, if the client may write to it.
    fn resolve(
        &self,
        image: &ClusterImage,
        checks: &Checks,
        topic: &TopicImage,
        index: i32,
    ) -> Result<(PartitionId, Target), Refusal> {
        let (Resolved { id, shard }, partition) =
            led_partition(&self.shard, topic, index).map_err(|code| (code, None))?;
        if let Some((code, message)) = refusal_of_topic(image, topic, checks.writer) {
            return Err((code, Some(message)));
        }
        if checks.acks == ACKS_ALL
            && let Some(shortfall) = self.shard.write_refusals.of(&self.shard.config, image, topic, index, partition)
        {
            return Err((ErrorCode::NotEnoughReplicas, Some(shortfall.to_string())));
        }
        Ok((id, Target { shard, waits: checks.acks == ACKS_ALL && partition.replicas.len() > 1 }))
    }

    /// Sends every shard its batches. Waits first until the mesh has room for all messages; then sends them without awaiting
    /// in between.
    pub(crate) async fn append(
        &self,
        rule: AckRule,
        routed: &mut RoutedBatches,
        timeline: &mut Timeline,
    ) -> PendingAppends {
        let runtime = &self.shard.runtime;
        let mut now = runtime.now();
        timeline.mark(Stage::Parse, now.nanos);
        let mut permits = Vec::new();
        for target in routed.by_target.keys().filter(|target| target.shard != self.shard.id) {
            // In a box: otherwise the future of each request would have space for it.
            permits.push(Box::pin(self.reserve(*target)).await);
        }
        if !permits.is_empty() {
            now = runtime.now();
            timeline.mark(Stage::Hop, now.nanos);
        }
        let now_ms = runtime.wall_ms();
        let mut permits = permits.into_iter();
        let mut appends = PendingAppends::new();
        for (target, TargetBatches { places, batches }) in std::mem::take(&mut routed.by_target) {
            let request = rule.request(target, now_ms, batches);
            let until_committed = routed.until_committed(target);
            appends.push(if target.shard == self.shard.id {
                PendingAppend::local(places, append(&self.shard, request, now, until_committed))
            } else {
                let permit = permits.next().expect("one for each other shard");
                PendingAppend { places, outcome: self.send(permit, request, until_committed) }
            });
        }
        assert!(permits.next().is_none(), "each permit was for one of the targets");
        appends
    }

    /// Waits for room for a message. Returns `None` if the node stops.
    async fn reserve(&self, target: Target) -> Option<Permit> {
        let mesh = &self.shard.mesh;
        if target.waits {
            mesh.reserve_post(target.shard).await.ok().map(Permit::Event)
        } else {
            mesh.reserve(target.shard).await.ok().map(Permit::Call)
        }
    }

    /// Sends a request to another shard now. The returned future is the outcome.
    fn send(
        &self,
        permit: Option<Permit>,
        request: AppendRequest,
        until_committed: Option<UntilCommitted>,
    ) -> LocalBoxFuture<'static, Option<TargetOutcome>> {
        let clock = self.shard.runtime.clone();
        match permit {
            None => Box::pin(std::future::ready(None)),
            Some(Permit::Event(permit)) => {
                let reply = self.remote_appends.send(permit, request, until_committed);
                Box::pin(async move { Some(TargetOutcome { reply: reply.await?, received: Some(clock.now()) }) })
            }
            Some(Permit::Call(permit)) => {
                let request = PartitionRequest::Append(request);
                let call = permit.call(Request::Partitions(request, TimeQuota::of_request()));
                Box::pin(async move {
                    match call.await {
                        Ok(Reply::Partitions { reply: PartitionReply::Appended(reply), .. }) => {
                            Some(TargetOutcome { reply, received: Some(clock.now()) })
                        }
                        Ok(other) => unreachable!("expected the outcome of an append, got {other:?}"),
                        Err(_) => None,
                    }
                })
            }
        }
    }
}

/// Returns true if the batch is part of a transaction.
pub(crate) fn is_transactional(batch: &[u8]) -> bool {
    let attributes = batch.get(ATTRIBUTES_AT..ATTRIBUTES_AT + 2);
    attributes.is_some_and(|bytes| u16::from_be_bytes([bytes[0], bytes[1]]) & TRANSACTIONAL != 0)
}

/// Checks that the client may write with its transactional id, if a batch is part of a transaction.
fn check_transaction(rights: &Rights, id: Option<&str>, produce: &ProduceRequest) -> Result<(), Refusal> {
    let mut records = produce.topics.iter().flat_map(|topic| &topic.partitions).filter_map(|p| p.records.as_ref());
    if id.is_some() && !rights.are_limited()
        || !records.any(|batch| batch.get(MAGIC_AT) == Some(&2) && is_transactional(batch))
    {
        return Ok(());
    }
    let Some(id) = id else {
        let message = "A batch is part of a transaction, but the request has no transactional id.".to_owned();
        return Err((ErrorCode::TransactionalIdAuthorizationFailed, Some(message)));
    };
    rights.check(Operation::Write, Resource::TransactionalId(id)).map_err(|code| (code, None))
}

/// Checks of headers, in the same order as in Kafka: a request with two faults gets the same error.
struct Checks {
    version: i16,
    acks: i16,
    /// Whether the client may write in the transaction. An error refuses all records.
    transaction: Result<(), Refusal>,
    writer: Writer,
}

impl Checks {
    fn check_records(&self, records: Option<BytesMut>) -> Result<BytesMut, Refusal> {
        let invalid = |message: &str| (ErrorCode::InvalidRecord, Some(message.to_owned()));
        let records = records.ok_or_else(|| invalid("expected one record batch, found null"))?;
        self.check_batch(&records).map_err(|(code, message)| (code, Some(message)))?;
        if !matches!(self.acks, ACKS_ALL..=1) {
            let message = format!("acks={}: expected 0, 1 or -1 (all)", self.acks);
            return Err((ErrorCode::InvalidRequiredAcks, Some(message)));
        }
        Ok(records)
    }

    /// Checks that the records are exactly one batch of magic 2.
    fn check_batch(&self, records: &[u8]) -> Result<(), (ErrorCode, String)> {
        let found = records.len();
        let Some(&magic) = records.get(MAGIC_AT) else {
            return Err((ErrorCode::InvalidRecord, format!("expected one record batch, found {found} bytes")));
        };
        let length = i32::from_be_bytes(records[BATCH_LENGTH_AT..BATCH_OVERHEAD].try_into().expect("four bytes"));
        let end = usize::try_from(length).ok().filter(|n| *n >= BATCH_LENGTH_MIN).map(|n| n + BATCH_OVERHEAD);
        let Some(end) = end else {
            return Err((
                ErrorCode::CorruptMessage,
                format!("batch length {length}: expected {BATCH_LENGTH_MIN} or more"),
            ));
        };
        if magic > 2 {
            let message = format!("batch has magic {}, expected 2", magic as i8);
            return Err((ErrorCode::CorruptMessage, message));
        }
        if magic == 2 && end <= found && self.version < ZSTD_SINCE && is_zstd(records) {
            let message = format!("zstd needs Produce version {ZSTD_SINCE} or newer, this is version {}", self.version);
            return Err((ErrorCode::UnsupportedCompressionType, message));
        }
        if end != found {
            let message = format!("expected exactly one record batch of {end} bytes, found {found} bytes");
            return Err((ErrorCode::InvalidRecord, message));
        }
        if magic < 2 {
            return Err((ErrorCode::InvalidRecord, format!("batch has magic {magic}, expected 2")));
        }
        Ok(())
    }
}

fn is_zstd(batch: &[u8]) -> bool {
    batch.get(CODEC_AT).is_some_and(|attributes| attributes & 0x07 == 4)
}

/// What the response to a Produce request needs besides the outcomes of its appends.
struct Responder {
    shard: Rc<Shard>,
    listener: ListenerId,
    request: protocol::Request,
    acks: i16,
    gaps: GapCheck,
    weight: Weight,
}

impl Responder {
    /// Returns the response, which waits for all appends. This is no `async fn`, whose future would hold each argument twice.
    fn respond(
        self,
        mut outcomes: Vec<TopicOutcome>,
        appends: PendingAppends,
        mut timeline: Box<Timeline>,
    ) -> PendingResponse {
        Box::pin(async move {
            // Shards work in parallel: the stages of the slowest count.
            let mut slowest: Option<TargetOutcome> = None;
            for PendingAppend { places, outcome } in appends {
                let Some(of_target) = outcome.await else {
                    for place in places {
                        place.outcome(&mut outcomes).error = ErrorCode::NotLeaderOrFollower;
                    }
                    continue;
                };
                assert_eq!(of_target.reply.results.len(), places.len(), "a result for each batch");
                for (place, result) in places.iter().zip(&of_target.reply.results) {
                    set_outcome(place.outcome(&mut outcomes), result);
                }
                if slowest.as_ref().is_none_or(|slowest| of_target.ended() > slowest.ended()) {
                    slowest = Some(of_target);
                }
            }
            if let Some(slowest) = slowest {
                slowest.add_stages(&mut timeline);
            }
            if errors_of(&outcomes).next().is_some() {
                // In a box: otherwise the future of each request would have room for it.
                Box::pin(self.gaps.make_retriable_unless_leader(&self.shard, &mut outcomes)).await;
                errors_of(&outcomes).for_each(|code| self.shard.meters.count_error(ApiKey::Produce, code));
            }
            self.encode(&mut outcomes).map(|frame| TimedResponse { frame, timeline })
        })
    }

    fn encode(&self, outcomes: &mut [TopicOutcome]) -> Result<ResponseFrame, Close> {
        if self.acks == 0 {
            close_if_failed(outcomes)?;
            return Ok(ResponseFrame::default());
        }
        let leaders = tell_producer(&self.shard, self.listener, self.request.header.api_version, outcomes);
        let mut frame = produce::encode(&self.request, outcomes, &leaders);
        self.weight.record_response(&self.shard, &self.request, &mut frame);
        Ok(frame)
    }
}

/// With `acks=0` there is no response: closing the connection is the only way to report an error.
fn close_if_failed(outcomes: &[TopicOutcome]) -> Result<(), Close> {
    for topic in outcomes {
        if let Some(failed) = topic.partitions.iter().find(|partition| partition.error.is_error()) {
            let name = if topic.name.is_empty() { topic.id.to_string() } else { topic.name.clone() };
            return Err(Close(format!("acks=0 and {} for {name}-{}", failed.error, failed.index)));
        }
    }
    Ok(())
}

fn errors_of(topics: &[TopicOutcome]) -> impl Iterator<Item = ErrorCode> {
    topics.iter().flat_map(|topic| &topic.partitions).map(|outcome| outcome.error).filter(|code| code.is_error())
}

fn set_outcome(outcome: &mut PartitionOutcome, result: &Committed) {
    match result {
        Ok((appended, _)) => {
            outcome.base_offset = appended.base_offset.0;
            outcome.log_append_time_ms = appended.log_append_time_ms;
            outcome.log_start_offset = appended.log_start_offset.0;
        }
        Err(error) => {
            outcome.error = error.code;
            outcome.error_message = Some(error.message.clone());
            outcome.record_errors = error.record_errors.iter().map(|e| (e.batch_index, e.message.clone())).collect();
        }
    }
}
