//! AddOffsetsToTxn: adds a group's partition of `__consumer_offsets` to a transaction. Any broker may lead that
//! partition.

use super::support::group_client;
use super::support::internal_topics::ensure;
use super::support::response_of::response_of;
use super::support::transaction_client::{self, fenced_since};
use coreline_coordinators::coordinator::Client;
use coreline_coordinators::transactions::{Producer, Request};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{ProducerEpoch, ProducerId};
use coreline_node::coordinator::groups::{Groups, offsets_topic};
use coreline_node::coordinator::transactions::Transactions;
use coreline_node::net::RequestContext;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};
use std::rc::Rc;
use std::sync::Arc;

/// The first version whose clients know `PRODUCER_FENCED`.
const PRODUCER_FENCED: i16 = 2;

pub(super) async fn handle(
    groups: &Rc<Groups>,
    transactions: &Rc<Transactions>,
    context: &RequestContext,
    request: AddOffsetsToTxnRequest,
) -> AddOffsetsToTxnResponse {
    let code = add(groups, transactions, context, &request).await.err().unwrap_or(ErrorCode::None);
    let code = fenced_since(PRODUCER_FENCED, context.request.header.api_version, code);
    AddOffsetsToTxnResponse::default().with_error_code(code.code())
}

async fn add(
    groups: &Rc<Groups>,
    transactions: &Rc<Transactions>,
    context: &RequestContext,
    request: &AddOffsetsToTxnRequest,
) -> Result<(), ErrorCode> {
    transaction_client::check(context, Operation::Write, &request.transactional_id)?;
    group_client::check(context, Operation::Read, &request.group_id)?;
    ensure(transactions.shard(), &offsets_topic::OFFSETS).await?;
    let (_, index) = groups.partition_of(&request.group_id).ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let id: Arc<str> = Arc::from(&**request.transactional_id);
    let request = Request::AddPartitions {
        id: Arc::clone(&id),
        producer: Producer { id: ProducerId(request.producer_id.0), epoch: ProducerEpoch(request.producer_epoch) },
        partitions: vec![(Arc::from(offsets_topic::OFFSETS_TOPIC), index)],
        verify_only: false,
        v2: false,
    };
    response_of!(transactions.call(&id, &Client::default(), request).await, transactions::AddPartitions)?.map(drop)
}
