//! DescribeTransactions: the state of transactional ids (KIP-664). All coordinators are asked at the same time. Topics
//! that the client may not describe are left out.

use super::support::coordinator_call_batching::in_rounds;
use super::support::repeated_names::remove_repeated;
use super::support::response_of::response_of;
use super::support::transaction_client::{by_topic, check};
use coreline_coordinators::coordinator::Client;
use coreline_coordinators::transactions::Request;
use coreline_coordinators::transactions::queries::Described;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_node::coordinator::transactions::Transactions;
use coreline_node::net::RequestContext;
use coreline_security::acl_binding::Operation;
use coreline_security::{Resource, Rights};
use kafka_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use kafka_protocol::messages::{DescribeTransactionsRequest, DescribeTransactionsResponse, TopicName};
use std::rc::Rc;
use std::sync::Arc;

pub(super) async fn handle(
    transactions: &Rc<Transactions>,
    context: &RequestContext,
    mut request: DescribeTransactionsRequest,
) -> DescribeTransactionsResponse {
    remove_repeated(&mut request.transactional_ids, Clone::clone);
    let all = request.transactional_ids.into_iter().map(async |id| {
        let found = match check(context, Operation::Describe, &id) {
            Ok(()) => describe(transactions, &id).await,
            Err(code) => Err(code),
        };
        let state = match found {
            Ok(described) => to_state(described, &context.rights),
            Err(code) => TransactionState::default().with_error_code(code.code()),
        };
        state.with_transactional_id(id)
    });
    DescribeTransactionsResponse::default().with_transaction_states(in_rounds(&transactions.shard().runtime, all).await)
}

async fn describe(transactions: &Rc<Transactions>, id: &str) -> Result<Described, ErrorCode> {
    response_of!(
        transactions.call(id, &Client::default(), Request::Describe(Arc::from(id))).await,
        transactions::Describe
    )?
}

fn to_state(txn: Described, rights: &Rights) -> TransactionState {
    let is_seen = |(topic, _): &(TopicName, Vec<i32>)| rights.sees(Operation::Describe, Resource::Topic(topic));
    let topics = by_topic(&txn.partitions).into_iter().filter(is_seen);
    let topics = topics.map(|(topic, partitions)| TopicData::default().with_topic(topic).with_partitions(partitions));
    TransactionState::default()
        .with_transaction_state(text(txn.state.name()))
        .with_transaction_timeout_ms(txn.timeout_ms)
        .with_transaction_start_time_ms(txn.start_ms)
        .with_producer_id(txn.producer.id.0.into())
        .with_producer_epoch(txn.producer.epoch.0)
        .with_topics(topics.collect())
}
