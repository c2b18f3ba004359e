//! FindCoordinator: the coordinator of groups and transactional ids. That is the broker that leads the partition of
//! `__consumer_offsets` or `__transaction_state` that holds the group or id, and any broker knows it. There are no
//! share coordinators (key type 2): the coordinator of a share group also stores the state of its partitions.

use super::support::internal_topics::ensure;
use coreline_cluster::controller::TopicImage;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec::text;
use coreline_node::Shard;
use coreline_node::coordinator::groups::{Groups, offsets_topic};
use coreline_node::coordinator::transactions::{Transactions, state_topic};
use coreline_node::cores::pauses::Pauses;
use coreline_node::net::RequestContext;
use coreline_node::requests::client_view::ClientView;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;
use std::rc::Rc;
use std::sync::Arc;

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;
/// The first version with several keys in a request.
const MULTIPLE: i16 = 4;
/// The first version that may ask for coordinators of share groups.
const SHARE_SINCE: i16 = 6;

/// Why a client gets no coordinator.
type Refusal = (ErrorCode, &'static str);
type Found = Result<Node, Refusal>;

#[derive(Clone)]
struct Node {
    id: i32,
    host: StrBytes,
    port: i32,
}

pub(super) async fn handle(
    shard: &Rc<Shard>,
    (groups, transactions): (&Groups, &Transactions),
    context: &RequestContext,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let version = context.request.header.api_version;
    let keys = if version < MULTIPLE { vec![request.key] } else { request.coordinator_keys };
    let check = |key: &StrBytes| {
        let (operation, resource) = match request.key_type {
            // As in Kafka, whoever asks: older clients cannot mean it.
            SHARE if version < SHARE_SINCE => {
                return Err((ErrorCode::InvalidRequest, "Share groups require version 6 of this request."));
            }
            GROUP => (Operation::Describe, Resource::Group(key)),
            TRANSACTION => (Operation::Describe, Resource::TransactionalId(key)),
            SHARE => (Operation::ClusterAction, Resource::Cluster),
            _ => return Ok(()),
        };
        context.rights.check(operation, resource).map_err(|code| (code, resource.message()))
    };
    let pauses = Pauses::new(&shard.runtime);
    let allowed: Vec<Result<(), Refusal>> = pauses.collect(keys.iter().map(check)).await;
    let ready = match request.key_type {
        // Nothing is created for a client that may not use it.
        _ if allowed.iter().all(Result::is_err) => Ok(()),
        GROUP => ensure(shard, &offsets_topic::OFFSETS)
            .await
            .map_err(|code| (code, "The offsets topic could not be created yet.")),
        TRANSACTION => ensure(shard, &state_topic::STATE)
            .await
            .map_err(|code| (code, "The transaction state topic could not be created yet.")),
        SHARE => Err((
            ErrorCode::CoordinatorNotAvailable,
            "Coreline has no share coordinators: the group coordinator stores the state of share groups.",
        )),
        _ => Err((ErrorCode::InvalidRequest, "The key type must be 0 (group), 1 (transaction) or 2 (share group).")),
    };
    let image = shard.image();
    let view = ClientView::new(shard, &image, context.listener());
    let found = |key: &str, allowed: Result<(), Refusal>| {
        allowed.and(ready)?;
        let of_transaction = request.key_type == TRANSACTION;
        find(&view, if of_transaction { transactions.partition_of(key) } else { groups.partition_of(key) })
    };
    if version < MULTIPLE {
        return single(version, found(&keys[0], allowed[0]));
    }
    let all = keys.into_iter().zip(allowed).map(|(key, allowed)| {
        let found = found(&key, allowed);
        one(Coordinator::default().with_key(key), found)
    });
    FindCoordinatorResponse::default().with_coordinators(pauses.collect(all).await)
}

fn find(view: &ClientView<'_>, holder: Option<(Arc<TopicImage>, i32)>) -> Found {
    let missing = (ErrorCode::CoordinatorNotAvailable, "The coordinator's partition currently has no leader.");
    let (topic, index) = holder.ok_or(missing)?;
    let leader = topic.partition(index).and_then(|partition| view.leader(partition).ok()).ok_or(missing)?;
    Ok(Node { id: leader.id.0, host: text(&leader.host), port: i32::from(leader.port) })
}

fn single(version: i16, found: Found) -> FindCoordinatorResponse {
    let response = FindCoordinatorResponse::default();
    let (response, message) = match found {
        Ok(node) => (response.with_node_id(node.id.into()).with_host(node.host).with_port(node.port), "NONE"),
        Err((code, message)) => {
            (response.with_node_id((-1).into()).with_port(-1).with_error_code(code.code()), message)
        }
    };
    if version >= 1 { response.with_error_message(Some(text(message))) } else { response }
}

fn one(coordinator: Coordinator, found: Found) -> Coordinator {
    match found {
        Ok(node) => coordinator.with_node_id(node.id.into()).with_host(node.host).with_port(node.port),
        Err((code, message)) => {
            let coordinator = coordinator.with_node_id((-1).into()).with_port(-1).with_error_code(code.code());
            coordinator.with_error_message(Some(text(message)))
        }
    }
}
