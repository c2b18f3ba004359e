//! AddPartitionsToTxn: adds partitions to one transaction of a client, or to several for another broker, which may also only
//! verify them (KIP-890).

use super::support::coordinator_call_batching::in_rounds;
use super::support::response_of::response_of;
use super::support::transaction_client::{check, fenced_since, not_empty, partitions_of};
use coreline_cluster::controller::ClusterImage;
use coreline_coordinators::coordinator::Client;
use coreline_coordinators::transactions::{Producer, Request, TopicPartition};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{ProducerEpoch, ProducerId};
use coreline_node::Shard;
use coreline_node::coordinator::groups::offsets_topic::OFFSETS_TOPIC;
use coreline_node::coordinator::transactions::Transactions;
use coreline_node::coordinator::transactions::state_topic::STATE_TOPIC;
use coreline_node::cores::pauses::Pauses;
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::add_partitions_to_txn_request::{AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction};
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};
use std::rc::Rc;
use std::sync::Arc;

/// The first version whose clients know `PRODUCER_FENCED`.
const PRODUCER_FENCED: i16 = 2;
/// The first version with several transactions in a request. Only brokers send it.
const MULTIPLE: i16 = 4;
/// The first version whose clients know `TRANSACTION_ABORTABLE`.
const ABORTABLE: i16 = 5;

pub(super) async fn handle(
    transactions: &Rc<Transactions>,
    context: &RequestContext,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    let response = AddPartitionsToTxnResponse::default();
    if context.request.header.api_version < MULTIPLE {
        let one = AddPartitionsToTxnTransaction::default()
            .with_transactional_id(request.v3_and_below_transactional_id)
            .with_producer_id(request.v3_and_below_producer_id)
            .with_producer_epoch(request.v3_and_below_producer_epoch)
            .with_topics(request.v3_and_below_topics);
        let codes = add(transactions, context, &one).await;
        return response.with_results_by_topic_v3_and_below(results(&one.topics, &codes));
    }
    if let Err(code) = context.rights.check(Operation::ClusterAction, Resource::Cluster) {
        return response.with_error_code(code.code());
    }
    let all = request.transactions.into_iter().map(async |one| {
        let codes = add(transactions, context, &one).await;
        let topics = results(&one.topics, &codes);
        AddPartitionsToTxnResult::default().with_transactional_id(one.transactional_id).with_topic_results(topics)
    });
    response.with_results_by_transaction(in_rounds(&transactions.shard().runtime, all).await)
}

/// Returns a code for each partition of a transaction.
async fn add(
    transactions: &Rc<Transactions>,
    context: &RequestContext,
    one: &AddPartitionsToTxnTransaction,
) -> Vec<ErrorCode> {
    let version = context.request.header.api_version;
    let partitions = partitions_of(&one.topics);
    let (count, by_client) = (partitions.len(), version < MULTIPLE);
    let id = &one.transactional_id;
    let allowed = if by_client { check(context, Operation::Write, id) } else { not_empty(id) };
    if let Err(code) = allowed {
        return vec![code; count];
    }
    // Either all partitions are added or none: if one is refused, all are.
    let checked = partitions.iter().map(|partition| {
        if by_client {
            may_write(transactions.shard(), context, &partition.0)?;
        }
        exists(transactions.shard(), partition)
    });
    let checked: Vec<Result<(), ErrorCode>> = Pauses::new(&transactions.shard().runtime).collect(checked).await;
    if checked.iter().any(Result::is_err) {
        return checked.into_iter().map(|result| result.err().unwrap_or(ErrorCode::OperationNotAttempted)).collect();
    }
    let id: Arc<str> = Arc::from(&**one.transactional_id);
    let producer = Producer { id: ProducerId(one.producer_id.0), epoch: ProducerEpoch(one.producer_epoch) };
    let (verify_only, v2) = (one.verify_only, version >= MULTIPLE);
    let request = Request::AddPartitions { id: Arc::clone(&id), producer, partitions, verify_only, v2 };
    let added =
        response_of!(transactions.call(&id, &Client::default(), request).await, transactions::AddPartitions).flatten();
    let codes = added.unwrap_or_else(|code| vec![code; count]);
    let by_version = |code| match fenced_since(PRODUCER_FENCED, version, code) {
        ErrorCode::TransactionAbortable if version < ABORTABLE => ErrorCode::InvalidTxnState,
        code => code,
    };
    codes.into_iter().map(by_version).collect()
}

/// Checks that the client may write to a topic. As in Kafka, no client may add partitions of coordinators, nor of the audit log.
fn may_write(shard: &Shard, context: &RequestContext, topic: &str) -> Result<(), ErrorCode> {
    let is_audit_log = |image: &ClusterImage| image.topic(topic).is_some_and(|found| found.is_audit_log());
    if [OFFSETS_TOPIC, STATE_TOPIC].contains(&topic) || shard.controller.look(is_audit_log) {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    context.rights.check(Operation::Write, Resource::Topic(topic))
}

fn exists(shard: &Shard, (topic, index): &TopicPartition) -> Result<(), ErrorCode> {
    let image = shard.image();
    let exists = image.topic(topic).is_some_and(|topic| topic.partition(*index).is_some());
    if exists { Ok(()) } else { Err(ErrorCode::UnknownTopicOrPartition) }
}

fn results(topics: &[AddPartitionsToTxnTopic], codes: &[ErrorCode]) -> Vec<AddPartitionsToTxnTopicResult> {
    let mut codes = codes.iter();
    let topic = |topic: &AddPartitionsToTxnTopic| {
        let partitions = topic.partitions.iter().map(|index| {
            let code = codes.next().expect("a code for each partition");
            let result = AddPartitionsToTxnPartitionResult::default().with_partition_index(*index);
            result.with_partition_error_code(code.code())
        });
        let partitions = partitions.collect();
        AddPartitionsToTxnTopicResult::default().with_name(topic.name.clone()).with_results_by_partition(partitions)
    };
    topics.iter().map(topic).collect()
}
