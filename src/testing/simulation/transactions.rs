//! Transactional producers. Each transaction appends to several logs, reads from all of them, commits an offset, and is
//! committed or aborted, while the broker may crash at any time. `transaction_oracle` checks the answers.
//!
//! A producer uses version 1 or 2 of the transaction protocol and may change it when it initialises again. It also does what
//! real clients may do:
//!
//! * After a lost connection it repeats the request or initialises again, with or without its last producer id and epoch.
//! * It disappears during a transaction, or lets it time out.
//! * It deletes the committed offsets of its group during a transaction that commits offsets.
//! * With version 2, it aborts a new transaction to which it has added nothing.
//! * Copies of its requests arrive late: after it initialised again or, with version 2, in its next transaction. (With
//!   version 1 the broker could not distinguish such a copy from a request of the next transaction.)

use crate::client::{Connection, Lost};
use crate::committed::{self, Positions, TRANSACTIONAL};
use crate::cycles::Name;
use crate::groups::text;
use crate::links::{Coordinates, Links, find_coordinator};
use crate::producer::REQUEST_TIMEOUT;
use crate::records::{self, Codec, RecordId, Sequence};
use crate::scenario::TransactionPlan;
use crate::topics::ServerNumber;
use crate::transaction_oracle::{RECORDS_MAX, TransactionOracle};
use crate::world::{World, fail};
use bytes::{Bytes, BytesMut};
use coreline_formats::error_code::ErrorCode;
use coreline_io::TaskGroup;
use coreline_io::sim::SimRng;
use futures_util::future::LocalBoxFuture;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, CreateTopicsRequest, DeleteGroupsRequest, EndTxnRequest,
    GroupId, InitProducerIdRequest, OffsetDeleteRequest, OffsetFetchRequest, ProduceRequest, ProducerId, TopicName,
    TransactionalId, TxnOffsetCommitRequest, WriteTxnMarkersRequest,
};
use kafka_protocol::protocol::Request;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::rc::Rc;
use std::time::Duration;

/// The topic whose partitions are the logs.
pub(crate) const TOPIC: &str = "appended-to";
pub(crate) const LOGS: i32 = 4;
/// A transaction timeout that no run reaches, even with clock jumps.
pub(crate) const LONG_MS: i32 = 600_000;
/// After the last fault, each producer makes this many transactions and stops.
const LAST_TRANSACTIONS: u32 = 3;

/// Why a producer cannot continue, and what it does next.
enum Setback {
    /// The connection was lost, or the broker cannot answer now: initialise again.
    Lost,
    /// The broker aborted the transaction: initialise again.
    Anew,
    /// Send the same request again after a pause.
    Again,
}

impl From<Lost> for Setback {
    fn from(Lost: Lost) -> Self {
        Self::Lost
    }
}

/// The producer id and epoch from the broker. They change when the producer initialises and, with version 2 of the protocol,
/// after each transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Identity {
    id: i64,
    epoch: i16,
    /// The producer uses version 2 of the protocol.
    second: bool,
    /// The coordinator that has told it.
    told_by: ServerNumber,
}

impl Identity {
    /// Returns true if the broker must refuse requests with the identity `then`. With version 2 it still accepts the
    /// epoch of the last transaction, for an EndTxn that is repeated because its answer was lost.
    fn is_past(self, then: Self) -> bool {
        self.id == then.id && self.epoch > then.epoch + i16::from(then.second)
    }

    /// Returns true if all partitions of a transaction that ended with the identity `then` have its markers or later
    /// ones.
    fn knows_markers_of(self, then: Self) -> bool {
        self.id == then.id && self.epoch > then.epoch + 2 * i16::from(then.second)
    }
}

/// The server that answers a request.
#[derive(Clone, Copy, Debug)]
enum To {
    Any,
    /// The leader of a log.
    Leader(i32),
    /// The coordinator of the producer's transactions.
    Transactions,
    /// The coordinator of the producer's group.
    Group,
}

/// Returns a connection to the server that answers a request of a producer.
async fn connect(links: &mut Links, producer: u32, to: To) -> Result<Rc<Connection>, Lost> {
    let server = match to {
        To::Any => return links.any().await,
        To::Leader(log) => links.leader(TOPIC, log).await?,
        To::Transactions => links.coordinator(Coordinates::Transaction, &name_of(producer)).await?,
        To::Group => links.coordinator(Coordinates::Group, &group(producer).0).await?,
    };
    links.to(server).await
}

struct Producer {
    world: Rc<World>,
    oracle: Rc<RefCell<TransactionOracle>>,
    name: String,
    number: u32,
    rng: SimRng,
    links: Links,
    identity: Rc<Cell<Identity>>,
    /// The server that got the last request.
    last_asked: ServerNumber,
    sequences: BTreeMap<i32, i32>,
    /// With version 1: the partitions that were added to the transaction.
    added: BTreeSet<i32>,
    positions: Positions,
    next: u32,
    left: u32,
    /// Late copies of requests that were not sent yet.
    copies: Rc<Cell<u32>>,
    /// The identity is the broker's latest one. False if an InitProducerId without an answer may have changed it.
    is_last: bool,
    /// A request of this transaction was repeated, so its first copy may still arrive.
    has_repeated: bool,
    /// An InitProducerId to a cluster has no answer. The coordinator may have been paused, or may wait for an active
    /// controller: so the request may still take effect, after later ones. Or a server may have answered that does not
    /// know yet that another one coordinates.
    may_be_fenced: bool,
}

/// Starts the producers and a reader; `spawn` runs their tasks.
pub(crate) fn start(
    world: &Rc<World>,
    oracle: &Rc<RefCell<TransactionOracle>>,
    mut spawn: impl FnMut(LocalBoxFuture<'static, ()>),
) {
    let count = world.scenario.transactions.producers;
    for number in 0..count {
        let name = name_of(number);
        world.doing(&name, "starting");
        let producer = Producer {
            world: world.clone(),
            oracle: oracle.clone(),
            name,
            number,
            rng: world.rng(),
            links: Links::new(world, &name_of(number)),
            identity: Rc::new(Cell::new(Identity { id: -1, epoch: -1, second: false, told_by: 0 })),
            last_asked: 0,
            sequences: BTreeMap::new(),
            added: BTreeSet::new(),
            positions: [0; LOGS as usize],
            next: 0,
            left: LAST_TRANSACTIONS,
            copies: Rc::default(),
            is_last: false,
            has_repeated: false,
            may_be_fenced: false,
        };
        spawn(Box::pin(producer.run()));
    }
    if count > 0 {
        spawn(Box::pin(committed::keep_reading(world.clone(), oracle.clone())));
    }
}

/// Decides by an error code whether and how a producer continues.
fn judge(world: &World, who: &str, what: &str, code: i16) -> Result<(), Setback> {
    use ErrorCode as E;
    let code = E::from_code(code);
    world.trace(|| format!("{who}: {what}: {code:?}"));
    match code {
        Some(E::None) => Ok(()),
        Some(
            E::ConcurrentTransactions
            | E::CoordinatorLoadInProgress
            | E::CoordinatorNotAvailable
            | E::NotCoordinator
            | E::UnstableOffsetCommit,
        ) => Err(Setback::Again),
        Some(
            E::KafkaStorageError
            | E::NotController
            | E::NotLeaderOrFollower
            | E::NotEnoughReplicas
            | E::NotEnoughReplicasAfterAppend
            | E::RequestTimedOut
            | E::UnknownTopicOrPartition,
        ) => Err(Setback::Lost),
        // All brokers of a cluster may be unavailable for a moment.
        Some(E::InvalidReplicationFactor) if world.is_cluster() => Err(Setback::Lost),
        // The broker aborts a transaction after its timeout. There is no other reason for these errors.
        Some(E::InvalidProducerEpoch | E::ProducerFenced | E::TransactionAbortable | E::InvalidTxnState)
            if world.scenario.transactions.timeout_ms < LONG_MS =>
        {
            Err(Setback::Anew)
        }
        _ => fail(format!("{who}: {what}: {code:?}")),
    }
}

impl Producer {
    async fn run(mut self) {
        while let Err(Setback::Lost | Setback::Anew | Setback::Again) = self.live().await {
            self.pause(20).await;
        }
        self.links.close();
        while self.copies.get() > 0 {
            self.pause(5).await;
        }
        self.world.done(&self.name);
    }

    async fn pause(&self, ms_max: u64) {
        let micros = self.rng.below(ms_max * 1000);
        self.world.client.sleep(Duration::from_micros(micros)).await;
    }

    fn transactional_id(&self) -> TransactionalId {
        TransactionalId(text(&self.name))
    }

    async fn connected(&mut self, to: To) -> Result<Rc<Connection>, Lost> {
        self.links.drop_lost();
        connect(&mut self.links, self.number, to).await
    }

    /// Decides as the function [`judge`], and by what the producer has done.
    fn judge(&mut self, what: &str, code: i16) -> Result<(), Setback> {
        use ErrorCode as E;
        self.links.heed(code);
        self.may_be_fenced |= self.world.may_be_stale(REQUEST_TIMEOUT);
        let fenced = [E::InvalidProducerEpoch, E::ProducerFenced, E::TransactionAbortable, E::InvalidTxnState];
        if self.may_be_fenced && fenced.iter().any(|error| error.code() == code) {
            self.world.trace(|| format!("{}: {what}: fenced by its own request", self.name));
            return Err(Setback::Anew);
        }
        judge(&self.world, &self.name, what, code)
    }

    /// Sends a request once.
    async fn once<Q: Request + Debug>(&mut self, to: To, version: i16, request: &Q) -> Result<Q::Response, Lost>
    where
        Q::Response: Debug,
    {
        let connection = self.connected(to).await?;
        self.last_asked = connection.server;
        connection.call(version, request, REQUEST_TIMEOUT).await
    }

    /// Sends a request. If the answer is lost, often repeats the request, although the broker may have handled it.
    async fn with_retries<Q: Request + Debug>(&mut self, to: To, version: i16, request: &Q) -> Result<Q::Response, Lost>
    where
        Q::Response: Debug,
    {
        loop {
            match self.once(to, version, request).await {
                Err(Lost) if !self.rng.one_in(3) => {
                    self.has_repeated = true;
                    self.pause(10).await;
                }
                answer => return answer,
            }
        }
    }

    /// Sometimes sends a copy of a request later. If its identity is past by then, the broker must refuse it: `taken` tells
    /// by the answer whether it was accepted.
    fn send_late_copy<Q: Request + Debug + Clone + 'static>(
        &self,
        to: To,
        version: i16,
        request: &Q,
        taken: fn(&Q::Response) -> bool,
    ) where
        Q::Response: Debug,
    {
        if !self.rng.one_in(6) || self.copies.get() > 3 {
            return;
        }
        let (world, request, name) = (self.world.clone(), request.clone(), format!("{}-late", self.name));
        let wait = Duration::from_micros(self.rng.below([3000, 30_000, 200_000][self.rng.index(3)]));
        let (then, identity, copies) = (self.identity.get(), self.identity.clone(), self.copies.clone());
        let (mut links, number) = (Links::new(&world, &name), self.number);
        copies.set(copies.get() + 1);
        drop(self.world.client.clone().spawn(TaskGroup::Requests, "workload", async move {
            world.client.sleep(wait).await;
            if let Ok(connection) = connect(&mut links, number, to).await
                && (then.second || identity.get() != then)
            {
                // As in Kafka, a coordinator that does not know of its successor confirms what it has done already.
                let is_other = matches!(to, To::Transactions) && connection.server != identity.get().told_by;
                let past = identity.get().is_past(then) && !(is_other && world.may_be_stale(Duration::ZERO));
                let answer = connection.call(version, &request, REQUEST_TIMEOUT).await;
                world.trace(|| format!("{name}: API {} as {then:?}: {answer:?}", Q::KEY));
                if past && answer.as_ref().is_ok_and(taken) {
                    fail(format!("{name}: a late request of API {} was accepted: {then:?}: {answer:?}", Q::KEY));
                }
            }
            copies.set(copies.get() - 1);
        }));
    }

    /// Sometimes sends the markers of a completed transaction again, during a later transaction with a greater epoch, as a
    /// coordinator with old data would.
    fn send_late_markers(&self, commit: bool) {
        if !self.rng.one_in(4) || self.copies.get() > 1 {
            return;
        }
        let (world, name) = (self.world.clone(), format!("{}-markers", self.name));
        let (then, identity, copies) = (self.identity.get(), self.identity.clone(), self.copies.clone());
        let topic = WritableTxnMarkerTopic::default().with_name(TopicName(text(TOPIC)));
        let marker = WritableTxnMarker::default()
            .with_producer_id(ProducerId(then.id))
            .with_producer_epoch(then.epoch + i16::from(then.second))
            .with_transaction_result(commit)
            .with_topics(vec![topic.with_partition_indexes((0..LOGS).collect())]);
        let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
        let pause = Duration::from_micros(100 + self.rng.below(5000));
        copies.set(copies.get() + 1);
        drop(self.world.client.clone().spawn(TaskGroup::Requests, "workload", async move {
            while !world.finishing.get() && !identity.get().knows_markers_of(then) {
                world.client.sleep(pause).await;
            }
            world.client.sleep(pause).await;
            if identity.get().knows_markers_of(then)
                && let Ok(connection) = Connection::open(&world, &name).await
            {
                let answer = connection.call(1, &request, REQUEST_TIMEOUT).await;
                world.trace(|| format!("{name}: markers of {then:?}: {answer:?}"));
            }
            copies.set(copies.get() - 1);
        }));
    }

    async fn live(&mut self) -> Result<(), Setback> {
        self.world.doing(&self.name, "creating the topic, looking for the coordinator");
        self.links.forget();
        let plan = self.world.scenario.transactions.clone();
        let config = |(name, value): &(&str, String)| {
            CreatableTopicConfig::default().with_name(text(name)).with_value(Some(text(value)))
        };
        let topic = CreatableTopic::default().with_name(TopicName(text(TOPIC))).with_num_partitions(LOGS);
        let topic = topic.with_replication_factor(self.world.replicas());
        let topic = topic.with_configs(plan.configs.iter().map(config).collect());
        let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(1000);
        let created = self.once(To::Any, 5, &request).await?;
        if ErrorCode::from_code(created.topics[0].error_code) != Some(ErrorCode::TopicAlreadyExists) {
            self.judge("create", created.topics[0].error_code)?;
        }
        let connection = self.connected(To::Any).await?;
        let found = find_coordinator(&self.world, &connection, Coordinates::Transaction, &self.name).await?;
        self.judge("find coordinator", found.err().unwrap_or(0))?;
        self.begin(&plan).await?;
        loop {
            self.transaction().await?;
            if self.world.finishing.get() {
                self.left = self.left.saturating_sub(1);
                if self.left == 0 {
                    return Ok(());
                }
            }
            self.pause(plan.pause_ms_max).await;
        }
    }

    async fn begin(&mut self, plan: &TransactionPlan) -> Result<(), Setback> {
        // Sometimes send the last producer id and epoch, as clients do to recover from an error.
        let mut recovers = std::mem::take(&mut self.is_last) && self.rng.one_in(2);
        loop {
            self.world.doing(&self.name, "initialising");
            // Transactions must not time out any more after the last fault.
            let timeout = if self.world.finishing.get() { LONG_MS } else { plan.timeout_ms };
            let before = self.identity.get();
            let (id, epoch) = if recovers { (before.id, before.epoch) } else { (-1, -1) };
            let request = InitProducerIdRequest::default()
                .with_transactional_id(Some(self.transactional_id()))
                .with_transaction_timeout_ms(timeout)
                .with_producer_id(ProducerId(id))
                .with_producer_epoch(epoch);
            let answer = self.once(To::Transactions, 4, &request).await;
            self.may_be_fenced |= answer.is_err() && self.world.is_cluster();
            let answer = answer?;
            match self.judge("begin", answer.error_code) {
                Err(Setback::Anew) if self.may_be_fenced => recovers = false,
                Err(Setback::Again) => {
                    // With other errors, the broker may have written a new epoch all the same.
                    let code = ErrorCode::from_code(answer.error_code);
                    recovers &=
                        matches!(code, Some(ErrorCode::ConcurrentTransactions | ErrorCode::CoordinatorLoadInProgress));
                    self.pause(5).await;
                }
                Err(Setback::Anew) => {
                    fail(format!("{}: refused as {before:?}, which is the latest identity", self.name))
                }
                Err(setback) => return Err(setback),
                Ok(()) => {
                    let second = self.rng.one_in(2);
                    self.is_now(answer.producer_id.0, answer.producer_epoch, second);
                    self.is_last = true;
                    self.oracle.borrow_mut().begins_anew(self.number);
                    break;
                }
            }
        }
        self.connected(To::Any).await?;
        Ok(fetch_offset(&self.world, &self.oracle, &mut self.links, self.number).await?)
    }

    fn is_now(&mut self, id: i64, epoch: i16, second: bool) {
        let before = self.identity.replace(Identity { id, epoch, second, told_by: self.last_asked });
        self.sequences.clear();
        self.added.clear();
        self.world.trace(|| format!("{} is {:?}", self.name, self.identity.get()));
        if before.id == id && before.epoch >= epoch {
            fail(format!("{}: was {before:?}, is {:?}", self.name, self.identity.get()));
        }
        if before.id != id {
            self.world.producer_id(id);
        }
    }

    /// Makes one transaction: appends records, reads, commits an offset, and ends it.
    async fn transaction(&mut self) -> Result<(), Setback> {
        let name: Name = (self.number, self.next);
        self.next += 1;
        self.oracle.borrow_mut().begins(name);
        self.world.doing(&self.name, format!("in transaction {}", name.1));
        self.added.clear();
        self.has_repeated = false;
        let first = self.rng.below(LOGS as u64) as i32;
        let logs = 2 + self.rng.below(LOGS as u64 - 1) as i32;
        let mut record = 0;
        for _ in 0..1 + self.rng.below(2) {
            for log in (first..first + logs).map(|log| log % LOGS) {
                let number = name.1 * RECORDS_MAX + record;
                self.write(log, RecordId { producer: self.number, number }).await?;
                record += 1;
            }
            if self.rng.one_in(3) {
                self.read(name).await?;
            }
        }
        if self.rng.one_in(2) {
            self.offset(name).await?;
            // Do not delete the offsets if a copy of the commit may arrive after the deletion: the offsets would come
            // back.
            if !self.has_repeated && self.copies.get() == 0 && self.rng.one_in(3) {
                self.delete_offsets().await?;
            }
        }
        if !self.world.finishing.get() && self.rng.one_in(20) {
            // Pause, perhaps until the transaction times out, or disappear: the next initialisation then aborts it.
            self.pause(100).await;
            if self.rng.one_in(2) {
                return Err(Setback::Anew);
            }
        }
        self.end(name, !self.rng.one_in(3)).await?;
        if self.identity.get().second && self.rng.one_in(3) {
            self.abort_empty().await?;
        }
        Ok(())
    }

    async fn read(&mut self, name: Name) -> Result<(), Setback> {
        let rng = self.rng.fork();
        self.connected(To::Any).await?;
        let (links, positions, mut seen) = (&mut self.links, &mut self.positions, |_, _, _| {});
        committed::read_on(&self.world, &self.oracle, links, &rng, Some(name), positions, &mut seen).await?;
        Ok(())
    }

    /// Adds a partition to the transaction. Only version 1 of the protocol needs this.
    async fn add(&mut self, log: i32) -> Result<(), Setback> {
        let identity = self.identity.get();
        let topic = AddPartitionsToTxnTopic::default().with_name(TopicName(text(TOPIC))).with_partitions(vec![log]);
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.transactional_id())
            .with_v3_and_below_producer_id(ProducerId(identity.id))
            .with_v3_and_below_producer_epoch(identity.epoch)
            .with_v3_and_below_topics(vec![topic]);
        loop {
            self.send_late_copy(To::Transactions, 3, &request, |answer| {
                let codes = answer.results_by_topic_v3_and_below.iter().flat_map(|t| &t.results_by_partition);
                codes.map(|p| p.partition_error_code).any(|code| code == 0)
            });
            // Do not repeat the request after a lost answer: as in Kafka, a late copy could count for the next
            // transaction.
            let answer = self.once(To::Transactions, 3, &request).await?;
            let found = answer.results_by_topic_v3_and_below.first().and_then(|t| t.results_by_partition.first());
            let Some(found) = found else { fail(format!("added one partition, got {answer:?}")) };
            match self.judge("add", found.partition_error_code) {
                Err(Setback::Again) => self.pause(5).await,
                other => return other,
            }
        }
    }

    async fn write(&mut self, log: i32, id: RecordId) -> Result<(), Setback> {
        let identity = self.identity.get();
        if !identity.second && self.added.insert(log) {
            self.add(log).await?;
        }
        let next = self.sequences.entry(log).or_default();
        let sequence = Sequence { producer_id: identity.id, epoch: identity.epoch, base: *next };
        *next += 1;
        self.oracle.borrow_mut().sends(log, id);
        let size = self.rng.below(300) as usize;
        let now = self.world.client.wall_ms();
        let batch = records::encode(log as u32, id, &[size], false, now, Codec::None, Some(sequence));
        let data = PartitionProduceData::default().with_index(log).with_records(Some(with_flag(&batch)));
        let topic = TopicProduceData::default().with_name(TopicName(text(TOPIC))).with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_transactional_id(Some(self.transactional_id()))
            .with_acks(-1)
            .with_timeout_ms(10_000)
            .with_topic_data(vec![topic]);
        let version = if identity.second { 12 } else { 9 + self.rng.below(3) as i16 };
        // The broker may confirm a copy, because it recognises it as a duplicate.
        self.send_late_copy(To::Leader(log), version, &request, |_| false);
        loop {
            let answer = self.with_retries(To::Leader(log), version, &request).await?;
            let found = answer.responses.first().and_then(|t| t.partition_responses.first());
            let Some(found) = found else { fail(format!("produced to one partition, got {answer:?}")) };
            self.world.trace(|| format!("{}: {id:?} to log {log}: {found:?}", self.name));
            match self.judge("write", found.error_code) {
                Err(Setback::Again) => self.pause(5).await,
                Err(setback) => return Err(setback),
                Ok(()) => {
                    let acked = self.oracle.borrow_mut().acked(log, id, found.base_offset);
                    self.world.check(acked);
                    return Ok(());
                }
            }
        }
    }

    /// Commits the transaction's number as the offset of the producer's group.
    async fn offset(&mut self, name: Name) -> Result<(), Setback> {
        let identity = self.identity.get();
        self.oracle.borrow_mut().sends_offset(name);
        let group = group(self.number);
        if !identity.second {
            let request = AddOffsetsToTxnRequest::default()
                .with_transactional_id(self.transactional_id())
                .with_producer_id(ProducerId(identity.id))
                .with_producer_epoch(identity.epoch)
                .with_group_id(group.clone());
            self.send_late_copy(To::Transactions, 3, &request, |answer| answer.error_code == 0);
            loop {
                let answer = self.once(To::Transactions, 3, &request).await?;
                match self.judge("add offsets", answer.error_code) {
                    Err(Setback::Again) => self.pause(5).await,
                    Err(setback) => return Err(setback),
                    Ok(()) => break,
                }
            }
        }
        let partition = TxnOffsetCommitRequestPartition::default().with_partition_index(0);
        let partition = partition.with_committed_offset(i64::from(name.1)).with_committed_metadata(Some(text("")));
        let topic = TxnOffsetCommitRequestTopic::default().with_name(TopicName(text(TOPIC)));
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_group_id(group)
            .with_producer_id(ProducerId(identity.id))
            .with_producer_epoch(identity.epoch)
            .with_topics(vec![topic.with_partitions(vec![partition])]);
        let version = if identity.second { 5 } else { 3 };
        self.send_late_copy(To::Group, version, &request, |answer| {
            answer.topics.iter().flat_map(|t| &t.partitions).any(|partition| partition.error_code == 0)
        });
        loop {
            let answer = if identity.second {
                self.with_retries(To::Group, version, &request).await
            } else {
                self.once(To::Group, version, &request).await
            };
            let answer = answer?;
            let found = answer.topics.first().and_then(|t| t.partitions.first());
            let Some(found) = found else { fail(format!("committed one offset, got {answer:?}")) };
            match self.judge("commit an offset", found.error_code) {
                Err(Setback::Again) => self.pause(5).await,
                other => return other,
            }
        }
    }

    /// Deletes the committed offsets of the producer's group. This includes offsets of the open transaction, which must not
    /// come back when the transaction ends.
    async fn delete_offsets(&mut self) -> Result<(), Setback> {
        self.oracle.borrow_mut().deletes_offsets(self.number);
        let (group, whole) = (group(self.number), self.rng.one_in(2));
        loop {
            let code = if whole {
                let request = DeleteGroupsRequest::default().with_groups_names(vec![group.clone()]);
                self.once(To::Group, 2, &request).await?.results.first().map(|result| result.error_code)
            } else {
                let partition = OffsetDeleteRequestPartition::default().with_partition_index(0);
                let topic = OffsetDeleteRequestTopic::default().with_name(TopicName(text(TOPIC)));
                let topics = vec![topic.with_partitions(vec![partition])];
                let request = OffsetDeleteRequest::default().with_group_id(group.clone()).with_topics(topics);
                let answer = self.once(To::Group, 0, &request).await?;
                let partition = answer.topics.first().and_then(|t| t.partitions.first()).map(|p| p.error_code);
                if answer.error_code == 0 { partition } else { Some(answer.error_code) }
            };
            let Some(code) = code else { fail("an answer to a deletion of offsets without an error code") };
            // An earlier request may have deleted them although its answer was an error.
            let is_gone = code == ErrorCode::GroupIdNotFound.code();
            match self.judge("delete offsets", if is_gone { 0 } else { code }) {
                Err(Setback::Again) => self.pause(5).await,
                Err(setback) => return Err(setback),
                Ok(()) => {
                    self.oracle.borrow_mut().offsets_deleted(self.number);
                    return Ok(());
                }
            }
        }
    }

    /// Aborts a transaction to which nothing was added. The markers of the last transaction may still be written meanwhile.
    async fn abort_empty(&mut self) -> Result<(), Setback> {
        let identity = self.identity.get();
        let request = EndTxnRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_producer_id(ProducerId(identity.id))
            .with_producer_epoch(identity.epoch);
        loop {
            let answer = self.with_retries(To::Transactions, 5, &request).await?;
            match self.judge("abort an empty transaction", answer.error_code) {
                Err(Setback::Again) => self.pause(5).await,
                Err(Setback::Anew) if !self.may_be_fenced => {
                    fail(format!("{}: refused to abort as {identity:?}, which is the latest identity", self.name))
                }
                Err(setback) => return Err(setback),
                Ok(()) => {
                    self.is_now(answer.producer_id.0, answer.producer_epoch, true);
                    return Ok(());
                }
            }
        }
    }

    async fn end(&mut self, name: Name, commit: bool) -> Result<(), Setback> {
        let identity = self.identity.get();
        let request = EndTxnRequest::default()
            .with_transactional_id(self.transactional_id())
            .with_producer_id(ProducerId(identity.id))
            .with_producer_epoch(identity.epoch)
            .with_committed(commit);
        let version = if identity.second { 5 } else { 3 };
        self.oracle.borrow_mut().ends(name, commit);
        self.send_late_copy(To::Transactions, version, &request, |answer| answer.error_code == 0);
        loop {
            self.world.doing(&self.name, format!("ending transaction {}: {commit}", name.1));
            let answer = if identity.second {
                self.with_retries(To::Transactions, version, &request).await
            } else {
                self.once(To::Transactions, version, &request).await
            };
            let answer = answer?;
            match self.judge("end", answer.error_code) {
                Err(Setback::Again) => self.pause(5).await,
                Err(Setback::Anew) => {
                    // The transaction was aborted: if it had been committed, a repeated request would have succeeded.
                    // That does not hold if the producer may have been fenced after the commit: then it is in doubt.
                    if !self.may_be_fenced {
                        self.oracle.borrow_mut().refused(name);
                    }
                    return Err(Setback::Anew);
                }
                Err(setback) => return Err(setback),
                Ok(()) => {
                    self.world.trace(|| format!("{}: {name:?} has ended, committed: {commit}", self.name));
                    // An abort also succeeds if the broker has aborted the transaction before, after its timeout.
                    let was_open = self.world.scenario.transactions.timeout_ms >= LONG_MS && !self.may_be_fenced;
                    let ended = self.oracle.borrow_mut().ended(name, commit, was_open);
                    self.world.check(ended);
                    self.send_late_markers(commit);
                    if identity.second {
                        self.is_now(answer.producer_id.0, answer.producer_epoch, true);
                    }
                    return Ok(());
                }
            }
        }
    }
}

/// Returns the name and transactional id of a producer.
fn name_of(producer: u32) -> String {
    format!("transactional-{producer}")
}

fn group(producer: u32) -> GroupId {
    GroupId(text(&format!("offsets-of-{producer}")))
}

/// Fetches and checks the committed offset of a producer's group. The producer must have no open transaction.
pub(crate) async fn fetch_offset(
    world: &World,
    oracle: &RefCell<TransactionOracle>,
    links: &mut Links,
    producer: u32,
) -> Result<(), Lost> {
    let topic = OffsetFetchRequestTopics::default().with_name(TopicName(text(TOPIC))).with_partition_indexes(vec![0]);
    let group = OffsetFetchRequestGroup::default().with_group_id(group(producer)).with_topics(Some(vec![topic]));
    let request = OffsetFetchRequest::default().with_groups(vec![group]).with_topics(Some(Vec::new()));
    loop {
        // FindCoordinator creates the offsets topic if it does not exist yet.
        let any = links.any().await?;
        let found = find_coordinator(world, &any, Coordinates::Group, &self::group(producer).0).await?;
        let connection = links.to(found.unwrap_or(any.server)).await?;
        let sent_at = world.handle.now();
        let answer = connection.call(8, &request.clone().with_require_stable(true), REQUEST_TIMEOUT).await?;
        let group = answer.groups.first().unwrap_or_else(|| fail("an answer to OffsetFetch without its group"));
        let partition = group.topics.first().and_then(|t| t.partitions.first());
        let code = if group.error_code == 0 { partition.map_or(0, |p| p.error_code) } else { group.error_code };
        match judge(world, &format!("offsets of {producer}"), "fetch", code) {
            Err(Setback::Again) => world.client.sleep(Duration::from_millis(3)).await,
            Err(Setback::Lost | Setback::Anew) => return Err(Lost),
            Ok(()) => {
                let offset = partition.map_or(-1, |p| p.committed_offset);
                world.trace(|| format!("the offset of {producer} is {offset}"));
                if world.may_be_stale(world.handle.now().since(sent_at)) {
                    // The coordinator may not know that there is another one.
                    return Ok(());
                }
                let verdict = oracle.borrow_mut().offset_fetched(producer, offset);
                world.check(verdict);
                return Ok(());
            }
        }
    }
}

/// Marks a batch as transactional.
fn with_flag(batch: &[u8]) -> Bytes {
    let mut batch = BytesMut::from(batch);
    batch[22] |= TRANSACTIONAL;
    committed::set_crc(&mut batch);
    batch.freeze()
}
