//! Writes the markers of transactions whose outcome is decided. Each broker has a queue, this one included. While
//! markers for a broker are being written, further orders gather. The next round writes all of them: here with one
//! message and one group commit per shard, on another broker with one request. So a broker that is down holds up only
//! the transactions that have partitions there.
//!
//! If all partitions are on the coordinator's shard, and neither they nor the coordinator's partition have other replicas, the
//! markers are written in the same group commit as the decision. So is the record that the transaction is complete.

use super::kind::Transactions;
use super::other_brokers;
use super::trashed_topics::further_partitions;
use crate::Shard;
use crate::cores::resolve::owned_without_replicas;
use crate::cores::txn_markers::write_markers;
use coreline_cluster::controller::ClusterImage;
use coreline_coordinators::transactions::{Event, Order, TopicPartition};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_formats::protocol::codec::text;
use coreline_io::{Monotonic, TaskGroup};
use coreline_store::TxnMarker;
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

/// How long to wait before failed markers are written again: an eighth of the time since the first attempt, within
/// these limits. While other replicas are too slow, each attempt keeps the markers of other transactions waiting.
const RETRY: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(2);
/// How long to wait before a broker that has not answered is tried again.
const RETRY_BROKER: Duration = Duration::from_millis(500);
/// How long markers wait while the disk of the coordinator's shard is full. The log may then refuse the record that the
/// transaction is complete. The coordinator is loaded again, and gives the same order: without a pause, it would do
/// nothing else, and leave another marker in each partition every time. Requests for the next transaction wait a second for
/// this one, so a shorter pause refuses none of them.
const DISK_FULL_PAUSE: Duration = Duration::from_millis(500);
/// How long a partition must be missing in the metadata until it counts as deleted, if there are other brokers. When a
/// topic is deleted and created again, this broker may have neither of them for a moment, while another has the
/// transaction's records.
const DELETED_AFTER: Duration = Duration::from_secs(3);

/// The largest size of a marker in a log.
const MARKER_BYTES: usize = 128;

/// The order of a coordinator to write the markers of one transaction.
struct PendingOrder {
    /// The coordinator's partition.
    coordinator: PartitionId,
    /// Larger than the number of every earlier order.
    number: u64,
    /// The order without its partitions: they are in its [parts](Part).
    order: Order,
    /// When the coordinator gave the order.
    given: Monotonic,
    /// The number of partitions without a marker.
    left: Cell<usize>,
    /// The partitions of [deleted topics](super::trashed_topics) that were added to the order.
    added: RefCell<BTreeSet<TopicPartition>>,
}

impl PendingOrder {
    fn key(&self) -> (PartitionId, Arc<str>) {
        (self.coordinator, Arc::clone(&self.order.id))
    }

    /// Adds the partitions of deleted topics that still need a marker, and returns them. This comes last, so that it sees each
    /// deletion that has happened while the other markers were written.
    fn add_deleted(&self, transactions: &Transactions, image: &ClusterImage) -> Vec<TopicPartition> {
        let extent = || transactions.look_at(self.coordinator, |machine| machine.extent_of(&self.order.id)).flatten();
        let Some((start_ms, partitions)) = image.has_former_names().then(extent).flatten() else { return Vec::new() };
        let mut further = further_partitions(image, start_ms, &partitions);
        further.retain(|partition| self.added.borrow_mut().insert(partition.clone()));
        self.left.set(self.left.get() + further.len());
        further
    }
}

/// The partitions of an order that one broker leads.
struct Part {
    order: Rc<PendingOrder>,
    partitions: Vec<TopicPartition>,
}

/// The markers for one broker.
#[derive(Default)]
struct Queue {
    /// The parts of the next round.
    gathered: RefCell<Vec<Part>>,
    /// True while a task writes rounds.
    writing: Cell<bool>,
}

/// Carries out the orders of a shard's transaction coordinators.
pub(super) struct MarkerWriter {
    transactions: Weak<Transactions>,
    queues: RefCell<BTreeMap<BrokerId, Rc<Queue>>>,
    /// The number of the newest order of each transactional id, until it is carried out. An older order, from before the
    /// coordinator was loaded again, must not be carried out: its markers might end the next transaction.
    newest: RefCell<HashMap<(PartitionId, Arc<str>), u64>>,
    last_number: Cell<u64>,
}

impl MarkerWriter {
    pub(super) fn new(transactions: Weak<Transactions>) -> Self {
        Self { transactions, queues: RefCell::default(), newest: RefCell::default(), last_number: Cell::new(0) }
    }

    /// Writes the markers of an order, and tries again until that succeeds or the node stops.
    pub(super) fn write_markers(self: &Rc<Self>, coordinator: PartitionId, mut order: Order) {
        let Some(transactions) = self.transactions.upgrade() else { return };
        let number = self.last_number.get() + 1;
        self.last_number.set(number);
        let partitions = std::mem::take(&mut order.partitions);
        let given = transactions.shard().runtime.now();
        let left = Cell::new(partitions.len());
        let order = Rc::new(PendingOrder { coordinator, number, order, given, left, added: RefCell::default() });
        self.newest.borrow_mut().insert(order.key(), number);
        self.gather(&transactions, vec![Part { order, partitions }]);
    }

    /// Appends the markers right behind the decision, which was appended in the same call, and joins them to its group commit.
    /// Returns the event that the markers are written, or `None` if they cannot be joined. The markers are then written
    /// after the decision is committed.
    pub(super) fn append_joined(&self, coordinator: PartitionId, order: &Order) -> Option<Event> {
        let transactions = self.transactions.upgrade()?;
        let shard = transactions.shard();
        let image = shard.image();
        let mut partitions = vec![coordinator];
        owned_without_replicas(shard, image.topic_by_id(coordinator.topic)?, coordinator.index.0)?;
        for (topic, index) in &order.partitions {
            let found = image.topic(topic)?;
            if image.formerly_named(topic).any(|(other, _)| other.id != found.id) {
                return None;
            }
            partitions.push(owned_without_replicas(shard, found, *index)?);
        }
        let bytes = (partitions.len() - 1) * MARKER_BYTES;
        if !shard.store.can_join(&partitions, bytes) {
            return None;
        }
        let markers = partitions[1..].iter().map(|partition| marker(order, *partition)).collect();
        let accepted = shard.store.append_markers(markers, shard.runtime.wall_ms());
        shard.store.join(&partitions, bytes);
        if !accepted {
            return None;
        }
        self.newest.borrow_mut().remove(&(coordinator, Arc::clone(&order.id)));
        Some(Event::MarkersWritten { id: Arc::clone(&order.id), producer: order.producer })
    }

    /// Adds parts to the queues of the brokers that lead their partitions now.
    fn gather(self: &Rc<Self>, transactions: &Rc<Transactions>, parts: Vec<Part>) {
        let image = transactions.shard().image();
        let here = transactions.shard().node_id();
        for Part { order, partitions } in parts {
            let mut by_broker: BTreeMap<BrokerId, Vec<TopicPartition>> = BTreeMap::new();
            for (topic, index) in partitions {
                // The round of this broker finds out which partitions are deleted.
                let found = image.topic_or_trashed(&topic).and_then(|topic| topic.partition(index));
                by_broker.entry(found.map_or(here, |found| found.leader)).or_default().push((topic, index));
            }
            if by_broker.is_empty() {
                by_broker.insert(here, Vec::new());
            }
            for (broker, partitions) in by_broker {
                self.enqueue(transactions, broker, Part { order: Rc::clone(&order), partitions });
            }
        }
    }

    fn enqueue(self: &Rc<Self>, transactions: &Rc<Transactions>, broker: BrokerId, part: Part) {
        let queue = Rc::clone(self.queues.borrow_mut().entry(broker).or_default());
        queue.gathered.borrow_mut().push(part);
        if !queue.writing.replace(true) {
            let write = Rc::clone(self).write_rounds(Rc::clone(transactions), broker, queue);
            drop(transactions.shard().runtime.spawn(TaskGroup::Requests, "transaction markers", write));
        }
    }

    fn is_newest(&self, order: &PendingOrder) -> bool {
        self.newest.borrow().get(&order.key()) == Some(&order.number)
    }

    /// Returns true if an order must still be carried out. The coordinator of the next leader epoch orders the markers
    /// itself. Another broker may have led in between, and have completed the transaction: the late result of this order
    /// would then complete the producer's next transaction, whose markers are not written yet.
    fn is_due(&self, transactions: &Transactions, order: &PendingOrder) -> bool {
        if !self.is_newest(order) {
            return false;
        }
        let is_hosted = transactions.hosts(order.coordinator, order.order.coordinator_epoch);
        if !is_hosted {
            self.newest.borrow_mut().remove(&order.key());
        }
        is_hosted
    }

    async fn write_rounds(self: Rc<Self>, transactions: Rc<Transactions>, broker: BrokerId, queue: Rc<Queue>) {
        let runtime = &transactions.shard().runtime;
        // Let other tasks add their orders to the first round.
        runtime.yield_now().await;
        loop {
            if transactions.shard().store.has_run_out_of_space() {
                // All orders wait for the same moment. Each refused request has the coordinator loaded again, too: if every
                // order had a pause of its own, the next one could always come first.
                runtime.sleep(DISK_FULL_PAUSE).await;
            }
            let mut round = std::mem::take(&mut *queue.gathered.borrow_mut());
            if round.is_empty() || transactions.is_stopped() {
                break;
            }
            round.retain(|part| self.is_due(&transactions, &part.order));
            let written = write_round(transactions.shard(), broker, &round).await;
            if let Some(codes) = written {
                self.take_codes(&transactions, round, codes);
            } else {
                // The next round has these parts, too, unless other brokers lead their partitions by then. That also
                // holds for those that have gathered while the broker did not answer.
                let is_replaced = |image: &ClusterImage| leads_none(image, broker, &round);
                transactions.shard().controller.unless(is_replaced, runtime.sleep(RETRY_BROKER)).await;
                round.append(&mut queue.gathered.borrow_mut());
                self.gather(&transactions, round);
            }
        }
        queue.writing.set(false);
    }

    /// Completes the orders whose last markers were written in this round. Adds what has failed to a later round.
    fn take_codes(self: &Rc<Self>, transactions: &Rc<Transactions>, round: Vec<Part>, codes: Vec<Vec<ErrorCode>>) {
        let shard = transactions.shard();
        let image = shard.image();
        let now = shard.runtime.now();
        let has_others = image.brokers.len() > 1;
        let mut failed = Vec::new();
        for (Part { order, partitions }, codes) in round.into_iter().zip(codes) {
            let may_come_back = has_others && now.since(order.given) < DELETED_AFTER;
            let count = partitions.len();
            let left = partitions.into_iter().zip(codes);
            let left = left.filter(|(partition, code)| {
                let is_missing = *code == ErrorCode::UnknownTopicOrPartition;
                is_missing && may_come_back || must_retry(&image, &order.order, partition, *code)
            });
            let partitions: Vec<TopicPartition> = left.map(|(partition, _)| partition).collect();
            order.left.set(order.left.get() - (count - partitions.len()));
            if !partitions.is_empty() {
                failed.push(Part { order, partitions });
            } else if order.left.get() == 0 && self.is_due(transactions, &order) {
                let partitions = order.add_deleted(transactions, &image);
                if !partitions.is_empty() {
                    self.gather(transactions, vec![Part { order, partitions }]);
                    continue;
                }
                self.newest.borrow_mut().remove(&order.key());
                // A coordinator that is being loaded orders the markers again. If it went on before these are written,
                // they might end the next transaction.
                if transactions.look_at(order.coordinator, |_| ()).is_some() {
                    let id = Arc::clone(&order.order.id);
                    let producer = order.order.producer;
                    transactions.notify(order.coordinator, Event::MarkersWritten { id, producer });
                }
            }
        }
        if !failed.is_empty() {
            self.retry_later(transactions, failed);
        }
    }

    /// Adds failed parts to a later round. Others need not wait for them.
    fn retry_later(self: &Rc<Self>, transactions: &Rc<Transactions>, failed: Vec<Part>) {
        let this = Rc::clone(self);
        let transactions = Rc::clone(transactions);
        let runtime = transactions.shard().runtime.clone();
        let newest = failed.iter().map(|part| part.order.given).max().unwrap_or_default();
        let pause = (runtime.now().since(newest) / 8).clamp(RETRY, RETRY_MAX);
        drop(runtime.clone().spawn(TaskGroup::Requests, "markers again", async move {
            runtime.sleep(pause).await;
            this.gather(&transactions, failed);
        }));
    }
}

/// Returns true if a broker leads no partition of a round any more. While it leads one, its response is awaited: it may be
/// writing that marker, which must not come after a second one and the producer's next records.
fn leads_none(image: &ClusterImage, broker: BrokerId, round: &[Part]) -> bool {
    let leader = |(topic, index): &TopicPartition| Some(image.topic_or_trashed(topic)?.partition(*index)?.leader);
    round.iter().flat_map(|part| &part.partitions).all(|partition| leader(partition) != Some(broker))
}

/// Writes the markers of a round on the broker that leads the partitions. Returns a code for each partition of each
/// part, or `None` if the broker has not answered.
async fn write_round(shard: &Shard, broker: BrokerId, round: &[Part]) -> Option<Vec<Vec<ErrorCode>>> {
    if broker == shard.node_id() {
        return Some(write_here(shard, round).await);
    }
    let due = round.iter().filter(|part| !part.partitions.is_empty());
    let markers: Vec<WritableTxnMarker> =
        due.map(|part| marker_elsewhere(&part.order.order, &part.partitions)).collect();
    if markers.is_empty() {
        return Some(round.iter().map(|_| Vec::new()).collect());
    }
    let written =
        other_brokers::write_markers(shard, broker, markers, |image| leads_none(image, broker, round)).await?;
    let code = |order: &Order, (topic, index): &TopicPartition| {
        let place = (order.producer.id.0, topic.to_string(), *index);
        written.get(&place).copied().unwrap_or(ErrorCode::NotLeaderOrFollower)
    };
    let codes = |part: &Part| -> Vec<ErrorCode> {
        part.partitions.iter().map(|partition| code(&part.order.order, partition)).collect()
    };
    Some(round.iter().map(codes).collect())
}

async fn write_here(shard: &Shard, round: &[Part]) -> Vec<Vec<ErrorCode>> {
    let image = shard.image();
    let mut markers = Vec::new();
    // Returns the position of the partition's marker; `None` if the partition does not exist.
    let mut place = |order: &Order, (topic, index): &TopicPartition| {
        let topic = image.topic_or_trashed(topic)?;
        topic.partition(*index)?;
        markers.push(marker(order, topic.partition_id(usize::try_from(*index).ok()?)));
        Some(markers.len() - 1)
    };
    let places: Vec<Vec<Option<usize>>> = round
        .iter()
        .map(|part| part.partitions.iter().map(|partition| place(&part.order.order, partition)).collect())
        .collect();
    let written = write_markers(shard, markers).await;
    let code = |place: Option<usize>| match place.map(|at| &written[at]) {
        None => ErrorCode::UnknownTopicOrPartition,
        Some(Ok(_)) => ErrorCode::None,
        Some(Err(error)) => error.code,
    };
    places.into_iter().map(|places| places.into_iter().map(code).collect()).collect()
}

fn marker(order: &Order, partition: PartitionId) -> TxnMarker {
    TxnMarker {
        partition,
        producer_id: order.producer.id,
        producer_epoch: order.producer.epoch,
        coordinator_epoch: order.coordinator_epoch,
        commit: order.commit,
        v2: order.v2,
    }
}

/// Returns the marker of an order for partitions of another broker.
fn marker_elsewhere(order: &Order, partitions: &[TopicPartition]) -> WritableTxnMarker {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (topic, index) in partitions {
        topics.entry(topic).or_default().push(*index);
    }
    let topic = |(name, indexes)| {
        WritableTxnMarkerTopic::default().with_name(text(name).into()).with_partition_indexes(indexes)
    };
    WritableTxnMarker::default()
        .with_producer_id(order.producer.id.0.into())
        .with_producer_epoch(order.producer.epoch.0)
        .with_transaction_result(order.commit)
        .with_topics(topics.into_iter().map(topic).collect())
        .with_coordinator_epoch(order.coordinator_epoch)
        .with_transaction_version(if order.v2 { 2 } else { 0 })
}

fn must_retry(image: &ClusterImage, order: &Order, partition: &TopicPartition, code: ErrorCode) -> bool {
    let (topic, index) = partition;
    match code {
        ErrorCode::None => false,
        // The partition has seen a later epoch of the producer or the coordinator, which has ended the transaction.
        ErrorCode::InvalidProducerEpoch | ErrorCode::TransactionCoordinatorFenced => {
            tracing::warn!(id = &*order.id, "failed to write a transaction marker to {topic}-{index}: {code}");
            false
        }
        // A deleted topic needs no marker. If the metadata has the partition, it has just moved to another shard, or
        // its broker does not know it yet.
        ErrorCode::UnknownTopicOrPartition => {
            image.topic_or_trashed(topic).is_some_and(|topic| topic.partition(*index).is_some())
        }
        _ => true,
    }
}
