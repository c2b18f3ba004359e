//! TxnOffsetCommit: commits offsets of a group as part of a transaction. The coordinator first verifies that the
//! group's partition is in the transaction or, from version 5 on, adds it (KIP-890). This handler refuses topics that
//! the client may not read, and partitions that do not exist.

use super::support::group_client::{self, client};
use super::support::response_of::response_of;
use super::support::transaction_client;
use coreline_cluster::controller::ClusterImage;
use coreline_coordinators::groups::Request;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{ProducerEpoch, ProducerId, TopicId};
use coreline_formats::protocol::codec::text;
use coreline_node::coordinator::groups::Groups;
use coreline_node::coordinator::transactions::{Transactions, VerifyPartitions, add_or_verify};
use coreline_node::cores::partition_requests::txn_states;
use coreline_node::net::RequestContext;
use coreline_node::security::audit;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use coreline_store::{TxnProducer, TxnState, VerificationGuard};
use kafka_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use kafka_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use kafka_protocol::messages::{TopicName, TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use std::collections::BTreeMap;
use std::rc::Rc;
use uuid::Uuid;

/// The first version whose clients try again while a coordinator is loading.
const LOADING: i16 = 2;
/// The first version whose clients know `TRANSACTION_ABORTABLE`.
const ABORTABLE: i16 = 4;
/// The first version whose clients do not add partitions to transactions themselves.
const V2: i16 = 5;
/// The first version that names topics by id (KIP-1319).
const BY_TOPIC_ID: i16 = 6;

pub(super) async fn handle(
    groups: &Rc<Groups>,
    transactions: &Rc<Transactions>,
    context: &RequestContext,
    mut request: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let image = groups.shard().image();
    // From version 6 on, topics have ids instead of names. Those with an unknown id remain without a name.
    let by_id = context.request.header.api_version >= BY_TOPIC_ID;
    if by_id {
        for topic in &mut request.topics {
            let known = image.visible_topic_by_id(TopicId(topic.topic_id));
            topic.name = known.map(|known| TopicName(text(&known.name))).unwrap_or_default();
        }
    }
    let check_topic = |name: &str| match name {
        "" if by_id => Err(ErrorCode::UnknownTopicId),
        name => context.rights.check(Operation::Read, Resource::Topic(name)),
    };
    let allowed = transaction_client::check(context, Operation::Write, &request.transactional_id)
        .and_then(|()| group_client::check(context, Operation::Read, &request.group_id));
    let order: Vec<Asked> = request
        .topics
        .iter()
        .map(|topic| Asked {
            name: topic.name.clone(),
            id: topic.topic_id,
            partitions: topic.partitions.iter().map(|p| p.partition_index).collect(),
            allowed: allowed.and_then(|()| check_topic(&topic.name)),
        })
        .collect();
    let (mut topics, mut topic_ids) = (order.iter(), Vec::new());
    request.topics.retain_mut(|topic| {
        let is_allowed = topics.next().is_some_and(|topic| topic.allowed.is_ok());
        let id = if is_allowed { keep_known(&image, topic) } else { None };
        topic_ids.extend(id);
        id.is_some()
    });
    let asked: Vec<(TopicName, i32)> = request
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|p| (topic.name.clone(), p.partition_index)))
        .collect();
    let mut codes: BTreeMap<(TopicName, i32), i16> = BTreeMap::new();
    if !asked.is_empty() {
        match commit(groups, transactions, context, request, topic_ids).await {
            Ok(response) => codes.extend(response.topics.iter().flat_map(|topic| {
                let version = context.request.header.api_version;
                topic
                    .partitions
                    .iter()
                    .map(move |p| ((topic.name.clone(), p.partition_index), membership_error(p.error_code, version)))
            })),
            Err(code) => {
                let code = error_for_client(code, context.request.header.api_version).code();
                codes.extend(asked.into_iter().map(|partition| (partition, code)));
            }
        }
    }
    let topics = order.into_iter().map(|Asked { name, id, partitions, allowed }| {
        let refusal = allowed.err().unwrap_or(ErrorCode::UnknownTopicOrPartition);
        let partitions = partitions.into_iter().map(|index| {
            let code = codes.get(&(name.clone(), index)).copied().unwrap_or(refusal.code());
            TxnOffsetCommitResponsePartition::default().with_partition_index(index).with_error_code(code)
        });
        let partitions = partitions.collect();
        TxnOffsetCommitResponseTopic::default().with_name(name).with_topic_id(id).with_partitions(partitions)
    });
    TxnOffsetCommitResponse::default().with_topics(topics.collect())
}

/// A topic of a request.
struct Asked {
    name: TopicName,
    id: Uuid,
    partitions: Vec<i32>,
    /// Whether the client may commit offsets of the topic.
    allowed: Result<(), ErrorCode>,
}

/// Removes partitions that do not exist. Returns the topic's id, or `None` if no partition is left.
fn keep_known(image: &ClusterImage, topic: &mut TxnOffsetCommitRequestTopic) -> Option<TopicId> {
    let known = image.topic(&topic.name)?;
    topic.partitions.retain(|p| known.partition(p.partition_index).is_some());
    (!topic.partitions.is_empty()).then_some(known.id)
}

async fn commit(
    groups: &Rc<Groups>,
    transactions: &Rc<Transactions>,
    context: &RequestContext,
    request: TxnOffsetCommitRequest,
    topic_ids: Vec<TopicId>,
) -> Result<TxnOffsetCommitResponse, ErrorCode> {
    let (group, client) = (request.group_id.clone(), client(context));
    let guard = verify(groups, transactions, client.api_version, &request).await?;
    // Not earlier: CONCURRENT_TRANSACTIONS is routine, and a failure would renew the allowance each time.
    let shard = groups.shard();
    let reset = {
        let session = context.session.borrow();
        let (now, sender) = (|| shard.runtime.now().since_start(), (session.peer, &*session.identity.principal));
        shard.offset_resets.borrow_mut().reset_in_transaction(now, sender, &request)
    };
    let result: Result<TxnOffsetCommitResponse, ErrorCode> = response_of!(
        groups.call(&group, &client, Request::TxnOffsetCommit { request, topic_ids, guard }).await,
        groups::TxnOffsetCommit
    );
    if let Some(reset) = reset {
        let partitions = result.iter().flat_map(|response| &response.topics).flat_map(|topic| &topic.partitions);
        let codes = partitions.map(|found| found.error_code).chain(result.as_ref().err().map(|code| code.code()));
        let changes = shard.offset_resets.borrow_mut().end(&reset, codes);
        audit::changed(shard.audit.as_ref(), &context.actor(), changes);
    }
    result
}

/// Makes sure that the group's partition is in the transaction.
async fn verify(
    groups: &Rc<Groups>,
    transactions: &Rc<Transactions>,
    version: i16,
    request: &TxnOffsetCommitRequest,
) -> Result<Option<VerificationGuard>, ErrorCode> {
    let (partition, shard) = groups.find(&request.group_id)?;
    let producer = TxnProducer {
        producer_id: ProducerId(request.producer_id.0),
        producer_epoch: ProducerEpoch(request.producer_epoch),
        base_sequence: -1,
        v2: version >= V2,
    };
    let states = txn_states(groups.shard(), vec![(shard, (partition, producer))]).await;
    let guard = match states.into_iter().next() {
        Some(Ok(TxnState::Ongoing)) => return Ok(None),
        Some(Ok(TxnState::Unverified(guard))) => guard,
        Some(Err(error)) => {
            tracing::debug!("the state of a transaction in {partition:?}: {}", error.message);
            return Err(ErrorCode::NotCoordinator);
        }
        None => unreachable!("one answer for one partition"),
    };
    let partitions = VerifyPartitions {
        transactional_id: request.transactional_id.to_string(),
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        partitions: vec![partition],
        verify_only: version < V2,
    };
    match add_or_verify(transactions, partitions).await.first().copied().unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(Some(guard)),
        code => Err(code),
    }
}

/// Before version 6, a missing group and a stale epoch are both `ILLEGAL_GENERATION` (KIP-1319).
fn membership_error(code: i16, version: i16) -> i16 {
    match ErrorCode::from_code(code) {
        Some(ErrorCode::GroupIdNotFound | ErrorCode::StaleMemberEpoch) if version < BY_TOPIC_ID => {
            ErrorCode::IllegalGeneration.code()
        }
        _ => code,
    }
}

/// Converts the coordinator's code to the error for a client, as in Kafka. `CONCURRENT_TRANSACTIONS` is sent in every
/// version.
const fn error_for_client(code: ErrorCode, version: i16) -> ErrorCode {
    match code {
        ErrorCode::TransactionAbortable if version < ABORTABLE => ErrorCode::InvalidTxnState,
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        ErrorCode::CoordinatorLoadInProgress if version < LOADING => ErrorCode::CoordinatorNotAvailable,
        code => code,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ErrorCode as E;

    #[test]
    fn coordinator_errors_become_errors_for_clients() {
        let (loading, abortable) = (E::CoordinatorLoadInProgress, E::TransactionAbortable);
        for (code, versions) in [
            // Expected errors in versions 1, 3, 4 and 5.
            (E::ConcurrentTransactions, [E::ConcurrentTransactions; 4]),
            (loading, [E::CoordinatorNotAvailable, loading, loading, loading]),
            (abortable, [E::InvalidTxnState, E::InvalidTxnState, abortable, abortable]),
            (E::ProducerFenced, [E::InvalidProducerEpoch; 4]),
        ] {
            assert_eq!([1, 3, 4, 5].map(|version| error_for_client(code, version)), versions, "{code}");
        }
    }
}
