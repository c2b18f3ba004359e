//! ListTransactions: the transactional ids of all coordinators on this node that match the filters and that the client
//! may describe (KIP-664). There may be thousands, so other requests are served in between.

use coreline_coordinators::coordinator::{Client, ListPart};
use coreline_coordinators::transactions::queries::{Filters, Listed};
use coreline_coordinators::transactions::transaction::State;
use coreline_coordinators::transactions::{Request, Response};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::ProducerId;
use coreline_formats::pattern::Pattern;
use coreline_formats::protocol::ResponseFrame;
use coreline_formats::protocol::codec::{self, LastArray, text};
use coreline_node::coordinator::transactions::Transactions;
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::list_transactions_response::TransactionState;
use kafka_protocol::messages::{ListTransactionsRequest, ListTransactionsResponse, TransactionalId};
use kafka_protocol::protocol::StrBytes;
use std::rc::Rc;
use std::sync::Arc;

/// The first version with a filter by duration.
const DURATION: i16 = 1;
/// A state of Kafka that no client ever sees.
const EPOCH_FENCE: &str = "PrepareEpochFence";

pub(super) async fn handle(
    transactions: &Rc<Transactions>,
    context: &RequestContext,
    request: ListTransactionsRequest,
) -> ResponseFrame {
    let version = context.request.header.api_version;
    let (states, unknown) = states(&request.state_filters);
    let refused = |code: ErrorCode| {
        codec::encode(&context.request, &ListTransactionsResponse::default().with_error_code(code.code()))
    };
    let pattern = request.transactional_id_pattern.as_deref().filter(|pattern| !pattern.is_empty());
    let Ok(pattern) = pattern.map(Pattern::new).transpose() else {
        return refused(ErrorCode::InvalidRegularExpression);
    };
    let filters = Arc::new(Filters {
        states,
        producer_ids: request.producer_id_filters.iter().map(|id| ProducerId(id.0)).collect(),
        longer_than_ms: if version >= DURATION { request.duration_filter } else { -1 },
    });
    let is_seen = |listed: &Listed| context.rights.sees(Operation::Describe, Resource::TransactionalId(&listed.id));
    let (mut found, mut unmatched) = (LastArray::default(), Vec::new());
    let step = |after| Request::List { filters: Arc::clone(&filters), after };
    let take = |response: Response| {
        let Response::List(ListPart { entries, rest_after }) = response else {
            unreachable!("a coordinator lists its transactional ids");
        };
        let seen = entries.into_iter().filter(is_seen);
        if pattern.is_some() {
            unmatched.extend(seen);
        } else {
            found.extend(&context.request, &seen.map(|listed| to_state(&listed)).collect::<Vec<_>>());
        }
        rest_after
    };
    if let Err(code) = transactions.list(|shard| context.covers(shard), &Client::default(), step, take).await {
        return refused(code);
    }
    // A single match may take milliseconds, so the coordinators leave them to this task, which can yield.
    if let Some(mut matcher) = pattern.as_ref().map(Pattern::matcher) {
        for listed in &unmatched {
            match matcher.matches(&listed.id) {
                Ok(true) => found.extend(&context.request, &[to_state(listed)]),
                Ok(false) => {}
                Err(_) => return refused(ErrorCode::InvalidRegularExpression),
            }
            transactions.shard().runtime.yield_if_due().await;
        }
    }
    found.end(&context.request, &ListTransactionsResponse::default().with_unknown_state_filters(unknown))
}

/// Parses names of states, and returns each state once. Also returns the unknown names.
fn states(names: &[StrBytes]) -> (Vec<State>, Vec<StrBytes>) {
    let mut states = Vec::new();
    let mut unknown = Vec::new();
    for name in names {
        match State::ALL.into_iter().find(|state| state.name() == &**name) {
            Some(state) => states.push(state),
            // No id is ever in this state. The filter uses `Dead` in its place, which has no ids either.
            None if &**name == EPOCH_FENCE => states.push(State::Dead),
            None => unknown.push(name.clone()),
        }
    }
    (State::ALL.into_iter().filter(|state| states.contains(state)).collect(), unknown)
}

fn to_state(listed: &Listed) -> TransactionState {
    TransactionState::default()
        .with_transactional_id(TransactionalId(text(&listed.id)))
        .with_producer_id(listed.producer_id.0.into())
        .with_transaction_state(text(listed.state.name()))
}
