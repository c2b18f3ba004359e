//! Before the first batch of a transaction is appended to a partition, Produce and TxnOffsetCommit ask the coordinator to
//! verify that the partition is in the transaction, or to add it (KIP-890). The coordinator may be on another broker.

use super::kind::Transactions;
use super::other_brokers;
use crate::cores::resolve::owned_without_replicas;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::settings::dynamic_values;
use coreline_config::keys;
use coreline_coordinators::coordinator::Client;
use coreline_coordinators::transactions::{Producer, Request, Response, TopicPartition};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, PartitionId, ProducerEpoch, ProducerId};
use std::rc::Rc;
use std::sync::Arc;

/// Partitions to add to a transaction or to verify.
#[derive(Clone, Debug)]
pub struct VerifyPartitions {
    /// The transactional id.
    pub transactional_id: String,
    /// The producer.
    pub producer_id: ProducerId,
    /// The producer's epoch.
    pub producer_epoch: ProducerEpoch,
    /// The partitions.
    pub partitions: Vec<PartitionId>,
    /// True: the partitions must be in the transaction already. False: they are added, for clients whose epoch grows with each
    /// transaction.
    pub verify_only: bool,
}

/// Has the coordinator add or verify partitions. Returns a code for each partition, in order. `NONE` means that the
/// coordinator has committed that the partition is in the transaction, or that verification is switched off.
pub async fn add_or_verify(transactions: &Rc<Transactions>, asked: VerifyPartitions) -> Vec<ErrorCode> {
    let shard = transactions.shard();
    let image = shard.image();
    let dynamic = dynamic_values(&image, shard.node_id());
    if asked.verify_only && !shard.config.effective(dynamic, keys::TRANSACTION_PARTITION_VERIFICATION_ENABLE) {
        return vec![ErrorCode::None; asked.partitions.len()];
    }
    let name = |id: &PartitionId| Some((Arc::clone(&image.visible_topic_by_id(id.topic)?.name), id.index.0));
    let named: Vec<Option<TopicPartition>> = asked.partitions.iter().map(name).collect();
    let partitions: Vec<TopicPartition> = named.iter().flatten().cloned().collect();
    let producer = Producer { id: asked.producer_id, epoch: asked.producer_epoch };
    let added = match coordinator_elsewhere(transactions, &asked.transactional_id) {
        Some(Ok(broker)) => {
            let id = asked.transactional_id.as_str();
            let is_replaced = |image: &ClusterImage| {
                let partition = Transactions::holder(image, id).and_then(|(topic, index)| topic.partition(index));
                partition.and_then(|partition| image.leader_of(partition)) != Some(broker)
            };
            other_brokers::add_partitions(shard, broker, id, producer, &partitions, asked.verify_only, is_replaced)
                .await
        }
        Some(Err(code)) => Err(code),
        None => {
            add_here(transactions, Arc::from(asked.transactional_id), producer, partitions, asked.verify_only).await
        }
    };
    let mut codes = added.as_ref().map(|codes| codes.iter().copied()).into_iter().flatten();
    let code = |named: Option<TopicPartition>| match (named, &added) {
        (None, _) => ErrorCode::UnknownTopicOrPartition,
        (Some(_), Err(code)) => *code,
        (Some(_), Ok(_)) => codes.next().unwrap_or(ErrorCode::UnknownServerError),
    };
    named.into_iter().map(code).collect()
}

/// Returns the other broker that runs the coordinator of a transactional id, or the error that nobody runs it now.
/// Returns `None` if this broker does.
fn coordinator_elsewhere(transactions: &Transactions, id: &str) -> Option<Result<BrokerId, ErrorCode>> {
    let shard = transactions.shard();
    let image = shard.image();
    let (topic, index) = Transactions::holder(&image, id)?;
    let partition = topic.partition(index)?;
    if partition.leader == shard.node_id() {
        return None;
    }
    Some(image.leader_of(partition).ok_or(ErrorCode::CoordinatorNotAvailable))
}

async fn add_here(
    transactions: &Rc<Transactions>,
    id: Arc<str>,
    producer: Producer,
    partitions: Vec<TopicPartition>,
    verify_only: bool,
) -> Result<Vec<ErrorCode>, ErrorCode> {
    let request = Request::AddPartitions { id: Arc::clone(&id), producer, partitions, verify_only, v2: !verify_only };
    match transactions.call(&id, &Client::default(), request).await {
        Ok(Response::AddPartitions(outcome)) => outcome,
        Ok(other) => unreachable!("expected AddPartitions, got {other:?}"),
        Err(code) => Err(code),
    }
}

/// Partitions to add to a transaction in the same group commit as their first batches.
pub(crate) struct AddPartitionsOnAppend {
    coordinator: PartitionId,
    partitions: Vec<PartitionId>,
    request: Request,
}

impl AddPartitionsOnAppend {
    /// Creates the request. Returns `None` if the partitions must only be verified, or unless all of them and the
    /// coordinator's partition are on this shard and have no other replicas.
    pub(crate) fn new(transactions: &Transactions, asked: &VerifyPartitions) -> Option<Self> {
        let shard = transactions.shard();
        let image = shard.image();
        if asked.verify_only {
            return None;
        }
        let here = |id: &PartitionId| owned_without_replicas(shard, image.topic_by_id(id.topic)?, id.index.0);
        let coordinator = here(&transactions.find(&asked.transactional_id).ok()?.0)?;
        let name = |id: &PartitionId| Some((Arc::clone(&image.visible_topic_by_id(here(id)?.topic)?.name), id.index.0));
        let request = Request::AddPartitions {
            id: Arc::from(asked.transactional_id.as_str()),
            producer: Producer { id: asked.producer_id, epoch: asked.producer_epoch },
            partitions: asked.partitions.iter().map(name).collect::<Option<_>>()?,
            verify_only: false,
            v2: true,
        };
        Some(Self { coordinator, partitions: asked.partitions.clone(), request })
    }

    /// Adds the partitions and calls `append` with the outcome. On success, `append` appends at most `bytes` to the partitions
    /// before it returns; these records are committed together with the addition, or refused with it. Returns the result of
    /// `append`, or `None` when the node stops.
    pub(crate) async fn add_and_append<T: 'static>(
        self,
        transactions: &Rc<Transactions>,
        bytes: usize,
        append: impl FnOnce(Result<(), ErrorCode>) -> T + 'static,
    ) -> Option<T> {
        let append = |result| {
            append(match result {
                Ok(Response::AddPartitions(outcome)) => outcome.map(drop),
                Ok(other) => unreachable!("expected AddPartitions, got {other:?}"),
                Err(code) => Err(code),
            })
        };
        transactions.call_and_append(self.coordinator, self.request, self.partitions, bytes, append).await
    }
}
