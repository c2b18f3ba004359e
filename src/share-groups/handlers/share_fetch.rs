//! ShareFetch and ShareAcknowledge: checks the request and its session, applies its acknowledgements, and acquires the next
//! records while these are being written. The response waits for both. Its records count as delivered only
//! when the connection has [sent it](responded).

use crate::driver::{Shares, Wanted, refusal};
use crate::record_delivery_state::Allowance;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::PartitionId;
use coreline_formats::protocol::ResponseFrame;
use coreline_formats::protocol::share::{FetchLimits, PartitionResponse, ShareRequest, ShareResponse};
use coreline_node::metrics::TopicFetches;
use coreline_node::net::RequestContext;
use coreline_node::net::share_session::{CLOSE, OPEN, SessionKey, ShareSession};
use coreline_node::requests::current_leaders::tell_share_consumer;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use futures_util::future::join;
use std::cell::RefMut;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// The length of a UUID as text. Kafka takes no longer member id.
const MEMBER_ID_MAX: usize = 36;
/// The size limit of a response while many bytes are being sent to slow clients. The first batch is always sent whole.
const SMALL_RESPONSE: usize = 256 << 10;

/// Handles the request.
pub(crate) async fn handle(
    shares: &Rc<Shares>,
    context: &RequestContext,
    request: ShareRequest,
    must_be_small: bool,
) -> ResponseFrame {
    let response = match begin(shares, context, &request).await {
        Ok(begun) => serve(shares, context, begun, request, must_be_small).await,
        Err(error) => ShareResponse { error: Some(error), ..ShareResponse::default() },
    };
    let of_partitions = response.partitions.iter().flat_map(|(_, each)| [&each.fetch_error, &each.acknowledge_error]);
    for error in of_partitions.chain([&response.error]).flatten() {
        shares.shard.meters.count_error(context.request.api.key, error.code);
    }
    response.encode(&context.request)
}

/// Tells the partitions whether the records of the last response were sent, and for how long their holder cannot acknowledge.
pub(crate) fn responded<'a>(
    shares: &'a Shares,
    sessions: &mut [ShareSession],
    is_sent: bool,
    muted_for: Duration,
) -> impl Future<Output = ()> + use<'a> {
    let take = |session: &mut ShareSession| {
        let is_affected = !session.unsent.is_empty() || !muted_for.is_zero();
        is_affected.then(|| (session.key.clone(), std::mem::take(&mut session.unsent)))
    };
    let affected: Vec<_> = sessions.iter_mut().filter_map(take).collect();
    async move {
        for (key, records) in affected {
            shares.settle(&key, records, is_sent, muted_for).await;
        }
    }
}

/// Checks a request and counts it in its session. Returns the session, its partitions in the order for this fetch, and whether
/// some of them are new.
async fn begin(
    shares: &Rc<Shares>,
    context: &RequestContext,
    request: &ShareRequest,
) -> Result<(SessionKey, Vec<PartitionId>, bool), CommandError> {
    let invalid = |message: &str| CommandError::new(ErrorCode::InvalidRequest, message);
    shares.check_enabled()?;
    let group = request.group.as_deref().ok_or_else(|| invalid("The group id must not be null."))?;
    context.rights.check(Operation::Read, Resource::Group(group)).map_err(refusal)?;
    let member = request.member.as_deref().filter(|id| (1..=MEMBER_ID_MAX).contains(&id.len()));
    let member = member.ok_or_else(|| invalid("The member id must have 1 to 36 characters."))?;
    if let Some(limits) = request.fetch {
        if request.renews && [limits.max_wait_ms, limits.min_bytes, limits.max_bytes, limits.max_records] != [0; 4] {
            return Err(invalid("MaxWaitMs, MinBytes, MaxBytes and MaxRecords must be 0 if IsRenewAck is true."));
        }
        if !(0..=1).contains(&limits.acquire_mode) {
            return Err(invalid("ShareAcquireMode must be 0 (batch_optimized) or 1 (record_limit)."));
        }
    }
    let is_own = |session: &ShareSession| *session.key.group == *group && *session.key.member == *member;
    if request.epoch == OPEN {
        let limits = request.fetch.ok_or_else(|| refusal(ErrorCode::InvalidShareSessionEpoch))?;
        if request.partitions.values().any(|all| all.as_ref().is_none_or(|all| !all.is_empty())) {
            return Err(invalid("A request that opens a share session must not have acknowledgements."));
        }
        // The connection has the session before it is counted, so that it is not counted for ever if the client disconnects.
        let key = {
            let mut sessions = sessions_of(context);
            // As in Kafka, a member that opens its session again keeps its records.
            let earlier = sessions.extract_if(.., |session| is_own(session)).next();
            let new = || SessionKey { group: group.into(), member: member.into(), id: shares.shard.runtime.next_u64() };
            let key = earlier.map_or_else(new, |session| session.key);
            sessions.push(ShareSession::new(key.clone()));
            key
        };
        let core = context.session.borrow().core;
        if !shares.admit(&key, core).await {
            sessions_of(context).pop();
            // As in Kafka: the client asks again at once.
            shares.shard.runtime.sleep(max_wait(shares, limits).min(Duration::from_secs(1))).await;
            return Err(refusal(ErrorCode::ShareSessionLimitReached));
        }
    }
    let mut sessions = sessions_of(context);
    let session = sessions.iter_mut().find(|session| is_own(session));
    let session = session.ok_or_else(|| refusal(ErrorCode::ShareSessionNotFound))?;
    if request.epoch == CLOSE {
        return Ok((session.key.clone(), Vec::new(), false));
    }
    let added = request.partitions.keys().copied().filter(|_| request.fetch.is_some());
    let has_new = added.clone().any(|id| !session.partitions.contains(&id));
    session.advance(request.epoch, added, &request.forgotten)?;
    let mut partitions: Vec<PartitionId> = Vec::new();
    if request.fetch.is_some() && !request.renews {
        partitions.extend(&session.partitions);
        // At random, because fetches alternate with acknowledgements: a rotation by the epoch would skip partitions.
        let first = shares.shard.runtime.next_u64() as usize % partitions.len().max(1);
        partitions.rotate_left(first);
    }
    Ok((session.key.clone(), partitions, has_new))
}

/// Returns the sessions of the connection. Do not hold them across an await.
fn sessions_of(context: &RequestContext) -> RefMut<'_, Vec<ShareSession>> {
    RefMut::map(context.session.borrow_mut(), |session| &mut session.share_sessions)
}

fn max_wait(shares: &Shares, limits: FetchLimits) -> Duration {
    // A client whose machine has failed does not close its connection.
    let idle_max = shares.shard.config.connection_idle_ms.map_or(Duration::MAX, Duration::from_millis);
    Duration::from_millis(u64::try_from(limits.max_wait_ms).unwrap_or(0)).min(idle_max)
}

async fn serve(
    shares: &Rc<Shares>,
    context: &RequestContext,
    (key, mut partitions, has_new): (SessionKey, Vec<PartitionId>, bool),
    request: ShareRequest,
    must_be_small: bool,
) -> ShareResponse {
    let shard = &shares.shard;
    let mut responses = BTreeMap::<PartitionId, PartitionResponse>::new();
    let may_read = |id: &PartitionId| {
        shard.controller.look(|image| {
            let topic = image.visible_topic_by_id(id.topic).ok_or(ErrorCode::UnknownTopicId)?;
            context.rights.check(Operation::Read, Resource::Topic(&topic.name)).map(|()| {
                context.session.borrow_mut().note_access(shard.audit.as_ref(), &context.request, topic, false);
            })
        })
    };
    let mut acknowledgements = Vec::new();
    for (id, all) in request.partitions {
        if all.as_ref().is_some_and(Vec::is_empty) && request.fetch.is_some() {
            // The first response of a session lists all partitions, later ones only those with news.
            responses.extend((request.epoch == OPEN).then(|| (id, PartitionResponse::default())));
            continue;
        }
        let response = responses.entry(id).or_default();
        match may_read(&id).and(all.ok_or(ErrorCode::InvalidRequest)) {
            Ok(all) => acknowledgements.extend((!all.is_empty()).then_some((id, all))),
            Err(code) => response.acknowledge_error = Some(refusal(code)),
        }
    }
    partitions.retain(|id| {
        may_read(id).map_err(|code| responses.entry(*id).or_default().fetch_error = Some(refusal(code))).is_ok()
    });
    for id in acknowledgements.iter().map(|(id, _)| id).chain(&partitions) {
        // So that the connection may move to the core of its partitions.
        shares.shard_of(*id).into_iter().for_each(|owner| context.session.borrow_mut().touched.add(owner, 1));
    }
    let confirmations = shares.acknowledge(&key, acknowledgements).await;
    let fetch = async {
        let limits = request.fetch.filter(|limits| limits.max_records > 0 && !partitions.is_empty())?;
        let size = |bytes: i32| usize::try_from(bytes).unwrap_or(0);
        let max_bytes = size(limits.max_bytes).min(shard.config.fetch_bytes_max).min(context.usage.fetch_bytes_max());
        let max_bytes = if must_be_small { max_bytes.min(SMALL_RESPONSE) } else { max_bytes };
        let allowance =
            Allowance { records: i64::from(limits.max_records), is_exact: limits.acquire_mode == 1, is_empty: true };
        let (min_bytes, max_wait) = (size(limits.min_bytes).min(max_bytes), max_wait(shares, limits));
        let wanted = Wanted { allowance, min_bytes, max_bytes, max_wait, has_new };
        let client = context.watch_client();
        Some(shares.fetch(&key, &partitions, wanted, async move { client.gone().await }).await)
    };
    let (confirmations, fetched) = join(confirmations, fetch).await;
    for (id, result) in confirmations {
        responses.entry(id).or_default().acknowledge_error = result.err();
    }
    let mut fetched = fetched.unwrap_or_default();
    // As for Fetch requests, a poll counts even if it finds nothing.
    for id in &partitions {
        if !fetched.contains_key(id) && shard.controller.look(|image| image.topic_by_id(id.topic).is_some()) {
            shard.meters.count_fetches(id.topic, TopicFetches { reads: 1, bytes: 0, failed: 0 });
        }
    }
    let deliveries = || fetched.iter().filter_map(|(id, result)| Some((*id, result.as_ref().ok()?)));
    let records: Vec<_> = deliveries().map(|(id, delivery)| (id, delivery.acquired.clone())).collect();
    if !context.usage.may_deliver(deliveries().map(|(_, delivery)| delivery.bytes).sum(), shard.runtime.now()) {
        fetched.retain(|_, result| result.is_err());
        shares.settle(&key, records, false, Duration::ZERO).await;
    } else if let Some(session) = sessions_of(context).iter_mut().find(|each| each.key == key) {
        session.unsent = records;
    }
    for (id, result) in fetched {
        let response = responses.entry(id).or_default();
        match result {
            Ok(delivery) => {
                if shard.image().topic_by_id(id.topic).is_some() {
                    let fetches = TopicFetches { reads: 1, bytes: delivery.bytes as u64, failed: 0 };
                    shard.meters.count_fetches(id.topic, fetches);
                }
                (response.records, response.acquired) = (delivery.records, delivery.acquired);
            }
            Err(error) => response.fetch_error = Some(error),
        }
    }
    if request.epoch == CLOSE {
        sessions_of(context).retain(|session| session.key != key);
        shares.end_session(&key);
    }
    let mut partitions: Vec<_> = responses.into_iter().collect();
    let leaders = tell_share_consumer(shard, context.listener(), &mut partitions);
    let lock_duration_ms = shares.settings(&key.group).lock_duration_ms as i32;
    ShareResponse { error: None, lock_duration_ms, partitions, leaders }
}
