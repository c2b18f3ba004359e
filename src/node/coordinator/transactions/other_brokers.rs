//! Requests about transactions to other brokers: markers for partitions that they lead, and partitions to add or verify
//! where they run the coordinator. Both are Kafka's own APIs between brokers. A call ends when the metadata name another
//! broker for its work, so that a silent broker delays transactions no longer than the election does.

use crate::Shard;
use coreline_cluster::controller::ClusterImage;
use coreline_coordinators::transactions::{Producer, TopicPartition};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::MARKERS_WITH_TRANSACTION_VERSION;
use coreline_formats::protocol::codec::text;
use kafka_protocol::messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use kafka_protocol::messages::write_txn_markers_request::WritableTxnMarker;
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, TopicName, TransactionalId, WriteTxnMarkersRequest,
};
use std::collections::{BTreeMap, HashMap};
use std::pin::pin;
use std::time::Duration;

/// The version of AddPartitionsToTxn that knows `TRANSACTION_ABORTABLE`.
const ADD_PARTITIONS: i16 = 5;
/// How long a broker may take to write markers. It gets them again after that, which does no harm.
const WRITTEN_WITHIN: Duration = Duration::from_secs(10);
/// How long a coordinator may take. The producer waits, and tries again after an error.
const ADDED_WITHIN: Duration = Duration::from_secs(5);

/// What became of each marker, by producer id, topic and partition.
pub(super) type MarkerCodes = HashMap<(i64, String, i32), ErrorCode>;

/// Has another broker write markers. Returns `None` if it has not answered before it `is_replaced`, or in time: the markers
/// may be written or not.
pub(super) async fn write_markers(
    shard: &Shard,
    broker: BrokerId,
    markers: Vec<WritableTxnMarker>,
    is_replaced: impl Fn(&ClusterImage) -> bool,
) -> Option<MarkerCodes> {
    let Some(address) = shard.address_of(broker) else {
        tracing::debug!(%broker, "transaction markers wait: the broker is not registered");
        return None;
    };
    if shard.controller.look(&is_replaced) {
        return None;
    }
    let request = WriteTxnMarkersRequest::default().with_markers(markers);
    let mut call = pin!(shard.peers.call(&address, MARKERS_WITH_TRANSACTION_VERSION, &request, WRITTEN_WITHIN));
    let response = match shard.controller.unless(is_replaced, call.as_mut()).await {
        Some(Ok(response)) => response,
        Some(Err(error)) => {
            tracing::debug!(%broker, "transaction markers wait: {error}");
            return None;
        }
        None => {
            // If the request arrived after the broker has become the leader again, it could end the next transaction.
            shard.peers.give_up(&address);
            return None;
        }
    };
    let mut codes = MarkerCodes::new();
    for marker in response.markers {
        for topic in marker.topics {
            for partition in topic.partitions {
                let place = (marker.producer_id.0, topic.name.0.to_string(), partition.partition_index);
                codes.insert(place, ErrorCode::from(partition.error_code));
            }
        }
    }
    Some(codes)
}

/// Has the coordinator on another broker add partitions to a transaction or, with `verify_only`, verify that they are
/// in it. Returns a code for each partition, in order.
///
/// # Errors
/// `COORDINATOR_NOT_AVAILABLE` or `COORDINATOR_LOAD_IN_PROGRESS`: the client tries again.
pub(super) async fn add_partitions(
    shard: &Shard,
    coordinator: BrokerId,
    id: &str,
    producer: Producer,
    partitions: &[TopicPartition],
    verify_only: bool,
    is_replaced: impl Fn(&ClusterImage) -> bool,
) -> Result<Vec<ErrorCode>, ErrorCode> {
    let address = shard.address_of(coordinator).ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let transaction = AddPartitionsToTxnTransaction::default()
        .with_transactional_id(TransactionalId(text(id)))
        .with_producer_id(producer.id.0.into())
        .with_producer_epoch(producer.epoch.0)
        .with_verify_only(verify_only)
        .with_topics(by_topic(partitions));
    let request = AddPartitionsToTxnRequest::default().with_transactions(vec![transaction]);
    // The coordinator may wait until the previous transaction is complete. Others must not wait with it: the markers
    // that it waits for may be theirs.
    let call = shard.peers.call_alone(&address, ADD_PARTITIONS, &request, ADDED_WITHIN);
    match shard.controller.unless(is_replaced, call).await.ok_or(ErrorCode::CoordinatorLoadInProgress)? {
        Ok(response) => codes(response, partitions),
        Err(error) => {
            tracing::debug!(id, %coordinator, "the coordinator of a transaction has not answered: {error}");
            // Kafka's brokers turn a lost connection into errors that have the same effect on clients.
            Err(ErrorCode::CoordinatorLoadInProgress)
        }
    }
}

fn by_topic(partitions: &[TopicPartition]) -> Vec<AddPartitionsToTxnTopic> {
    let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    for (topic, index) in partitions {
        topics.entry(topic).or_default().push(*index);
    }
    let topic = |(name, indexes): (&str, Vec<i32>)| {
        AddPartitionsToTxnTopic::default().with_name(TopicName(text(name))).with_partitions(indexes)
    };
    topics.into_iter().map(topic).collect()
}

/// Returns the code of each partition in a response about one transaction.
fn codes(response: AddPartitionsToTxnResponse, partitions: &[TopicPartition]) -> Result<Vec<ErrorCode>, ErrorCode> {
    if response.error_code != ErrorCode::None.code() {
        return Err(ErrorCode::from(response.error_code));
    }
    let topics = response.results_by_transaction.iter().flat_map(|transaction| &transaction.topic_results);
    let found: HashMap<(&str, i32), ErrorCode> = topics
        .flat_map(|topic| topic.results_by_partition.iter().map(move |p| (topic.name.0.as_str(), p)))
        .map(|(name, p)| ((name, p.partition_index), ErrorCode::from(p.partition_error_code)))
        .collect();
    let code = |(topic, index): &TopicPartition| {
        found.get(&(&**topic, *index)).copied().unwrap_or(ErrorCode::UnknownServerError)
    };
    let codes: Vec<ErrorCode> = partitions.iter().map(code).collect();
    // This broker leads the partitions, so they exist: the coordinator's metadata are a moment behind. With the code
    // itself, a producer would give its transaction up.
    let is_behind =
        |code: &ErrorCode| matches!(code, ErrorCode::UnknownTopicOrPartition | ErrorCode::OperationNotAttempted);
    if codes.iter().any(is_behind) { Err(ErrorCode::CoordinatorNotAvailable) } else { Ok(codes) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ErrorCode as E;
    use kafka_protocol::messages::add_partitions_to_txn_response::{
        AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
    };
    use std::sync::Arc;

    #[test]
    fn codes_have_the_order_of_the_question() {
        let partitions: Vec<TopicPartition> =
            [("b", 1), ("a", 0), ("b", 0)].map(|(topic, index)| (Arc::from(topic), index)).to_vec();
        let topics = by_topic(&partitions);
        let asked: Vec<_> = topics.iter().map(|topic| (topic.name.as_str(), topic.partitions.clone())).collect();
        assert_eq!(asked, [("a", vec![0]), ("b", vec![1, 0])]);
        let answer = |error: E, of: &dyn Fn(&str, i32) -> E| {
            let topic = |topic: &AddPartitionsToTxnTopic| {
                let result = |index: &i32| {
                    let result = AddPartitionsToTxnPartitionResult::default().with_partition_index(*index);
                    result.with_partition_error_code(of(&topic.name, *index).code())
                };
                let results = topic.partitions.iter().map(result).collect();
                AddPartitionsToTxnTopicResult::default()
                    .with_name(topic.name.clone())
                    .with_results_by_partition(results)
            };
            let transaction =
                AddPartitionsToTxnResult::default().with_topic_results(topics.iter().map(topic).collect());
            let response = AddPartitionsToTxnResponse::default().with_error_code(error.code());
            codes(response.with_results_by_transaction(vec![transaction]), &partitions)
        };
        let one_refused = |name: &str, index: i32| if (name, index) == ("b", 1) { E::ProducerFenced } else { E::None };
        assert_eq!(answer(E::None, &one_refused), Ok(vec![E::ProducerFenced, E::None, E::None]));
        let one_unknown =
            |name: &str, _: i32| if name == "a" { E::UnknownTopicOrPartition } else { E::OperationNotAttempted };
        assert_eq!(answer(E::None, &one_unknown), Err(E::CoordinatorNotAvailable));
        assert_eq!(answer(E::NotCoordinator, &one_refused), Err(E::NotCoordinator));
        assert_eq!(codes(AddPartitionsToTxnResponse::default(), &partitions), Ok(vec![E::UnknownServerError; 3]));
    }
}
