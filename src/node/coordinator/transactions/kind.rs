//! Transactions as a kind of coordinator.

use super::state_topic;
use crate::coordinator::Coordinators;
use crate::coordinator::kind::{EffectsOf, Kind, Replayed};
use crate::cores::messages::{Event as MeshEvent, TransactionMessage};
use coreline_cluster::controller::ClusterImage;
use coreline_config::{BrokerConfig, keys};
use coreline_coordinators::coordinator::{Client, InTransaction, Now, Token};
use coreline_coordinators::transactions::{
    Coordinator, Event, Order, Request, Response, TopicPartition, TransactionsConfig,
};
use coreline_coordinators::unreadable::Unreadable;
use coreline_formats::error_code::ErrorCode;
use std::cell::{Cell, RefCell};
use std::sync::Arc;

/// The transaction coordinators of a shard.
pub type Transactions = Coordinators<TransactionKind>;

/// What transaction coordinators know about the cluster.
pub struct TransactionKind {
    config: TransactionsConfig,
    /// The newest metadata image that [`Kind::follow`] has seen.
    image: RefCell<Arc<ClusterImage>>,
    /// How often the coordinators of this shard have ordered commit markers.
    commits: Cell<u64>,
}

impl TransactionKind {
    pub(super) fn new(config: &BrokerConfig) -> Self {
        let config = TransactionsConfig {
            max_timeout_ms: config.get(keys::TRANSACTION_MAX_TIMEOUT_MS) as i32,
            id_expiration_ms: config.get(keys::TRANSACTIONAL_ID_EXPIRATION_MS),
            sweep_interval_ms: config.get(keys::TRANSACTION_REMOVE_EXPIRED_TRANSACTION_CLEANUP_INTERVAL_MS),
            ..TransactionsConfig::default()
        };
        Self { config, image: RefCell::default(), commits: Cell::new(0) }
    }

    fn count_commits(&self, orders: &[Order]) {
        self.commits.set(self.commits.get() + orders.iter().filter(|order| order.commit).count() as u64);
    }

    /// Returns true if all partitions are in this shard's metadata. Other shards and brokers may have newer ones.
    fn has_all(&self, partitions: &[TopicPartition]) -> bool {
        let image = self.image.borrow();
        partitions.iter().all(|(topic, index)| {
            let topic = image.topic(topic);
            topic.is_some_and(|topic| topic.partition(*index).is_some())
        })
    }
}

impl Transactions {
    /// Returns a number that changes whenever a coordinator of this shard decides to commit.
    pub fn commits(&self) -> u64 {
        self.kind.commits.get()
    }
}

impl Kind for TransactionKind {
    type Machine = Coordinator;
    type Request = Request;
    type Response = Response;
    type Order = Order;
    type Event = Event;

    const TOPIC: &'static str = state_topic::STATE_TOPIC;
    const NAME: &'static str = "transaction";

    fn load_bytes(config: &BrokerConfig) -> usize {
        usize::try_from(config.get(keys::TRANSACTION_STATE_LOG_LOAD_BUFFER_SIZE)).unwrap_or(usize::MAX)
    }

    fn machine(&self, _seed: u64, leader_epoch: i32) -> Coordinator {
        Coordinator::new(self.config, leader_epoch)
    }

    fn seen(&self) -> u64 {
        self.image.borrow().index
    }

    fn follow(&self, image: &Arc<ClusterImage>) -> Option<Vec<Event>> {
        self.image.replace(Arc::clone(image));
        Some(Vec::new())
    }

    fn is_in_log(_: &Event) -> bool {
        false
    }

    fn copy(event: &Event) -> Event {
        event.clone()
    }

    fn replay(machine: &mut Coordinator, record: Replayed<'_>) {
        match record {
            // The state machine keeps the error: a later record may replace this one.
            Replayed::Record { key, value, .. } => _ = machine.replay(key, value),
            Replayed::UnreadableBatch { offset, why } => machine.note_unreadable_batch(offset, why),
            Replayed::Marker { .. } => {}
        }
    }

    fn unreadable(machine: &Coordinator) -> &Unreadable {
        machine.unreadable()
    }

    fn loaded(&self, machine: &mut Coordinator, now: Now, effects: &mut EffectsOf<Self>) {
        machine.loaded(now, effects);
        self.count_commits(&effects.orders);
    }

    fn step(&self, machine: &mut Coordinator, now: Now, event: Event, effects: &mut EffectsOf<Self>) {
        // When a transaction ends, a partition that is not in the metadata counts as deleted and gets no marker.
        if let Event::Request { token, request: Request::AddPartitions { partitions, verify_only: false, .. } } = &event
            && !self.has_all(partitions)
        {
            let behind = Response::AddPartitions(Err(ErrorCode::CoordinatorLoadInProgress));
            effects.answers.push((*token, behind));
            return;
        }
        machine.step(now, event, effects);
        self.count_commits(&effects.orders);
    }

    fn next_deadline(machine: &Coordinator) -> Option<i64> {
        machine.next_deadline()
    }

    fn id_of(request: &Request) -> Option<&str> {
        request.id().map(|id| &**id)
    }

    fn transaction(_: &Request) -> Option<InTransaction> {
        None
    }

    fn is_heartbeat(_: &Request) -> bool {
        false
    }

    fn request(token: Token, _: Client, request: Request) -> Event {
        Event::Request { token, request }
    }

    fn cancelled(token: Token) -> Event {
        Event::Gone(token)
    }

    fn tick() -> Event {
        Event::Tick
    }

    fn event(message: TransactionMessage) -> MeshEvent {
        MeshEvent::Transaction(message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::{MetadataRecord, PartitionImage};
    use coreline_formats::ids::{PartitionIndex, ProducerId, TopicId};
    use uuid::Uuid;

    #[test]
    fn a_partition_is_added_once_the_metadata_have_it() {
        let kind = TransactionKind::new(&BrokerConfig::default());
        let mut machine = kind.machine(0, 0);
        let mut ask = |request: Request| {
            let mut effects = EffectsOf::<TransactionKind>::default();
            kind.step(&mut machine, Now::default(), Event::Request { token: Token(0), request }, &mut effects);
            effects.answers.remove(0).1
        };
        let id: Arc<str> = "x".into();
        let (expected, fresh) = (None, Some(ProducerId(7)));
        let init = Request::InitProducerId { id: Arc::clone(&id), timeout_ms: 1000, expected, fresh };
        let Response::InitProducerId(Ok(producer)) = ask(init) else { panic!("the id is new") };
        let partitions: Vec<TopicPartition> = vec![("t".into(), 0)];
        let add = Request::AddPartitions { id, producer, partitions, verify_only: false, v2: true };
        assert_eq!(ask(add.clone()), Response::AddPartitions(Err(ErrorCode::CoordinatorLoadInProgress)));
        let topic = TopicId(Uuid::from_u128(1));
        let (first, partitions) = (PartitionIndex(0), vec![PartitionImage::default()]);
        let created = [
            MetadataRecord::TopicCreated { id: topic, name: "t".into() },
            MetadataRecord::PartitionsCreated { topic, first, partitions },
        ];
        assert!(kind.follow(&Arc::new(ClusterImage::from_records(1, &created))).is_some());
        assert_eq!(ask(add), Response::AddPartitions(Ok(vec![ErrorCode::None])));
    }
}
