//! ShareFetch and ShareAcknowledge: checks the request and its session, applies its acknowledgements, and acquires the next
//! records while these are being written. The response waits for both. Its records count as delivered only
//! when the connection has [sent it](responded).

use crate::driver::{Shares, Wanted, refusal};
use crate::host::{Consumer, ShareHost};
use crate::record_delivery_state::Allowance;
use crate::session::{CLOSE, OPEN, SessionKey, ShareSession};
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::PartitionId;
use coreline_formats::protocol::ResponseFrame;
use coreline_formats::protocol::share::{FetchLimits, PartitionResponse, ShareRequest, ShareResponse};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use futures_util::future::join;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

/// The length of a UUID as text. Kafka takes no longer member id.
const MEMBER_ID_MAX: usize = 36;
/// The size limit of a response while many bytes are being sent to slow clients. The first batch is always sent whole.
const SMALL_RESPONSE: usize = 256 << 10;

/// Handles the request.
pub async fn handle<H: ShareHost>(
    shares: &Rc<Shares<H>>,
    consumer: &impl Consumer,
    request: ShareRequest,
    must_be_small: bool,
) -> ResponseFrame {
    let response = match begin(shares, consumer, &request).await {
        Ok(begun) => serve(shares, consumer, begun, request, must_be_small).await,
        Err(error) => ShareResponse { error: Some(error), ..ShareResponse::default() },
    };
    let of_partitions = response.partitions.iter().flat_map(|(_, each)| [&each.fetch_error, &each.acknowledge_error]);
    for error in of_partitions.chain([&response.error]).flatten() {
        consumer.count_error(error.code);
    }
    response.encode(consumer.request())
}

/// Tells the partitions whether the records of the last response were sent, and for how long their holder cannot acknowledge.
pub fn responded<'a, H: ShareHost>(
    shares: &'a Shares<H>,
    sessions: &mut [ShareSession],
    is_sent: bool,
    muted_for: Duration,
) -> impl Future<Output = ()> + use<'a, H> {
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
async fn begin<H: ShareHost>(
    shares: &Rc<Shares<H>>,
    consumer: &impl Consumer,
    request: &ShareRequest,
) -> Result<(SessionKey, Vec<PartitionId>, bool), CommandError> {
    let invalid = |message: &str| CommandError::new(ErrorCode::InvalidRequest, message);
    shares.check_enabled()?;
    let group = request.group.as_deref().ok_or_else(|| invalid("The group id must not be null."))?;
    consumer.rights().check(Operation::Read, Resource::Group(group)).map_err(refusal)?;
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
            let mut sessions = consumer.sessions();
            // As in Kafka, a member that opens its session again keeps its records.
            let earlier = sessions.extract_if(.., |session| is_own(session)).next();
            let new =
                || SessionKey { group: group.into(), member: member.into(), id: shares.host.runtime().next_u64() };
            let key = earlier.map_or_else(new, |session| session.key);
            sessions.push(ShareSession::new(key.clone()));
            key
        };
        if !shares.admit(&key, consumer.core()).await {
            consumer.sessions().pop();
            // As in Kafka: the client asks again at once.
            shares.host.runtime().sleep(max_wait(shares, limits).min(Duration::from_secs(1))).await;
            return Err(refusal(ErrorCode::ShareSessionLimitReached));
        }
    }
    let mut sessions = consumer.sessions();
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
        let first = shares.host.runtime().next_u64() as usize % partitions.len().max(1);
        partitions.rotate_left(first);
    }
    Ok((session.key.clone(), partitions, has_new))
}

fn max_wait<H: ShareHost>(shares: &Shares<H>, limits: FetchLimits) -> Duration {
    // A client whose machine has failed does not close its connection.
    let idle_max = shares.host.config().connection_idle_ms.map_or(Duration::MAX, Duration::from_millis);
    Duration::from_millis(u64::try_from(limits.max_wait_ms).unwrap_or(0)).min(idle_max)
}

async fn serve<H: ShareHost>(
    shares: &Rc<Shares<H>>,
    consumer: &impl Consumer,
    (key, mut partitions, has_new): (SessionKey, Vec<PartitionId>, bool),
    request: ShareRequest,
    must_be_small: bool,
) -> ShareResponse {
    let (host, mut responses) = (&shares.host, BTreeMap::<PartitionId, PartitionResponse>::new());
    let may_read = |id: &PartitionId| {
        host.look(|image| {
            let topic = image.visible_topic_by_id(id.topic).ok_or(ErrorCode::UnknownTopicId)?;
            consumer.rights().check(Operation::Read, Resource::Topic(&topic.name)).map(|()| consumer.note_read(topic))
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
        shares.shard_of(*id).into_iter().for_each(|shard| consumer.touch(shard));
    }
    let confirmations = shares.acknowledge(&key, acknowledgements).await;
    let fetch = async {
        let limits = request.fetch.filter(|limits| limits.max_records > 0 && !partitions.is_empty())?;
        let size = |bytes: i32| usize::try_from(bytes).unwrap_or(0);
        let max_bytes = size(limits.max_bytes).min(host.config().fetch_bytes_max).min(consumer.fetch_bytes_max());
        let max_bytes = if must_be_small { max_bytes.min(SMALL_RESPONSE) } else { max_bytes };
        let allowance =
            Allowance { records: i64::from(limits.max_records), is_exact: limits.acquire_mode == 1, is_empty: true };
        let (min_bytes, max_wait) = (size(limits.min_bytes).min(max_bytes), max_wait(shares, limits));
        let wanted = Wanted { allowance, min_bytes, max_bytes, max_wait, has_new };
        Some(shares.fetch(&key, &partitions, wanted, consumer.gone()).await)
    };
    let (confirmations, fetched) = join(confirmations, fetch).await;
    for (id, result) in confirmations {
        responses.entry(id).or_default().acknowledge_error = result.err();
    }
    let mut fetched = fetched.unwrap_or_default();
    // As for Fetch requests, a poll counts even if it finds nothing.
    for id in &partitions {
        if !fetched.contains_key(id) && host.look(|image| image.topic_by_id(id.topic).is_some()) {
            consumer.count_fetch(id.topic, 0);
        }
    }
    let deliveries = || fetched.iter().filter_map(|(id, result)| Some((*id, result.as_ref().ok()?)));
    let records: Vec<_> = deliveries().map(|(id, delivery)| (id, delivery.acquired.clone())).collect();
    if !consumer.may_deliver(deliveries().map(|(_, delivery)| delivery.bytes).sum()) {
        fetched.retain(|_, result| result.is_err());
        shares.settle(&key, records, false, Duration::ZERO).await;
    } else if let Some(session) = consumer.sessions().iter_mut().find(|each| each.key == key) {
        session.unsent = records;
    }
    for (id, result) in fetched {
        let response = responses.entry(id).or_default();
        match result {
            Ok(delivery) => {
                if host.image().topic_by_id(id.topic).is_some() {
                    consumer.count_fetch(id.topic, delivery.bytes);
                }
                (response.records, response.acquired) = (delivery.records, delivery.acquired);
            }
            Err(error) => response.fetch_error = Some(error),
        }
    }
    if request.epoch == CLOSE {
        consumer.sessions().retain(|session| session.key != key);
        shares.end_session(&key);
    }
    let mut partitions: Vec<_> = responses.into_iter().collect();
    let leaders = consumer.name_leaders(&mut partitions);
    let lock_duration_ms = shares.settings(&key.group).lock_duration_ms as i32;
    ShareResponse { error: None, lock_duration_ms, partitions, leaders }
}
