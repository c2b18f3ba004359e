//! What the handlers of transaction APIs have in common.

use coreline_coordinators::transactions::TopicPartition;
use coreline_formats::error_code::ErrorCode;
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::TopicName;
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use std::sync::Arc;

/// Checks that the client may do something with a transactional id, and that the id is not empty.
pub(in crate::handlers) fn check(context: &RequestContext, operation: Operation, id: &str) -> Result<(), ErrorCode> {
    context.rights.check(operation, Resource::TransactionalId(id))?;
    not_empty(id)
}

/// Checks that a transactional id is not empty.
pub(in crate::handlers) fn not_empty(id: &str) -> Result<(), ErrorCode> {
    if id.is_empty() { Err(ErrorCode::InvalidRequest) } else { Ok(()) }
}

/// Converts an error code for a client's version: before version `first`, clients get `INVALID_PRODUCER_EPOCH` instead
/// of `PRODUCER_FENCED`.
pub(in crate::handlers) fn fenced_since(first: i16, version: i16, code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::ProducerFenced if version < first => ErrorCode::InvalidProducerEpoch,
        code => code,
    }
}

/// Returns all partitions of the topics in a request.
pub(in crate::handlers) fn partitions_of(topics: &[AddPartitionsToTxnTopic]) -> Vec<TopicPartition> {
    let all = topics.iter().flat_map(|topic| {
        let name: Arc<str> = Arc::from(&**topic.name);
        topic.partitions.iter().map(move |index| (Arc::clone(&name), *index))
    });
    all.collect()
}

/// Groups partitions by topic and keeps their order.
pub(in crate::handlers) fn by_topic(partitions: &[TopicPartition]) -> Vec<(TopicName, Vec<i32>)> {
    let mut topics: Vec<(TopicName, Vec<i32>)> = Vec::new();
    for (name, index) in partitions {
        match topics.last_mut() {
            Some((last, indexes)) if ***last == **name => indexes.push(*index),
            _ => topics.push((TopicName(coreline_formats::protocol::codec::text(name)), vec![*index])),
        }
    }
    topics
}
