//! EndTxn: commits or aborts a transaction. From version 5 on the response holds the producer epoch of the next transaction
//! (KIP-890).

use super::init_producer_id::{ProducerIds, call_with_new_id};
use super::support::response_of::response_of;
use super::support::transaction_client::{check, fenced_since};
use coreline_coordinators::transactions::{Producer, Request};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{ProducerEpoch, ProducerId};
use coreline_node::coordinator::transactions::Transactions;
use coreline_node::net::RequestContext;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::{EndTxnRequest, EndTxnResponse};
use std::rc::Rc;
use std::sync::Arc;

/// The first version whose clients know `PRODUCER_FENCED`.
const PRODUCER_FENCED: i16 = 2;
/// The first version whose clients get a new epoch for each transaction.
const V2: i16 = 5;

pub(super) async fn handle(
    ids: &Rc<ProducerIds>,
    transactions: &Rc<Transactions>,
    context: &RequestContext,
    request: EndTxnRequest,
) -> EndTxnResponse {
    let version = context.request.header.api_version;
    match end(ids, transactions, context, &request).await {
        Ok(next) if version >= V2 => {
            EndTxnResponse::default().with_producer_id(next.id.0.into()).with_producer_epoch(next.epoch.0)
        }
        Ok(_) => EndTxnResponse::default(),
        Err(code) => EndTxnResponse::default().with_error_code(fenced_since(PRODUCER_FENCED, version, code).code()),
    }
}

async fn end(
    ids: &Rc<ProducerIds>,
    transactions: &Rc<Transactions>,
    context: &RequestContext,
    request: &EndTxnRequest,
) -> Result<Producer, ErrorCode> {
    check(context, Operation::Write, &request.transactional_id)?;
    let id: Arc<str> = Arc::from(&**request.transactional_id);
    let end = |fresh| Request::EndTxn {
        id: Arc::clone(&id),
        producer: Producer { id: ProducerId(request.producer_id.0), epoch: ProducerEpoch(request.producer_epoch) },
        commit: request.committed,
        v2: context.request.header.api_version >= V2,
        fresh,
    };
    response_of!(call_with_new_id(ids, transactions, &id, end).await, transactions::EndTxn)?
}
