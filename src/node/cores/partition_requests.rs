//! Requests to the shards that own partitions. The code that asks is the same for this shard and for others; only requests
//! to other shards go through the mesh.

use super::messages::{
    AppendReply, AppendRequest, BrokerMesh, EpochEndLookup, OffsetLookup, PartitionBatch, PartitionReply,
    PartitionRequest, Reply, Request,
};
use super::partition_reads::read_here;
use super::pauses::Pauses;
use crate::Shard;
use crate::disks::Stores;
use crate::leader_lease::IN_DOUBT;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{Offset, PartitionId};
use coreline_io::{Monotonic, Runtime, TaskGroup};
use coreline_monitoring::latency::Stage;
use coreline_security::time_quota::TimeQuota;
use coreline_shards::{ReplyTo, ShardId};
use coreline_store::{
    Append, AppendError, AppendOrigin, OffsetFound, OffsetQuery, ReadError, TxnAppend, TxnMarker, TxnProducer,
    TxnState, UntilCommitted,
};
use futures_util::future::{Either, join_all, ready, select};
use futures_util::{FutureExt, StreamExt, stream};
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// The maximum number of partitions that one request handles at the same time.
const CONCURRENT_MAX: usize = 512;
/// The same for a request that gives way to others. A page may ask for all partitions of the cluster, and those that
/// are not loaded yet load in front of the requests of producers.
const GIVING_WAY_MAX: usize = 4;
/// The same for searches by time. Each may read the indexes of full segments, which take megabytes.
const SEARCHES_MAX: usize = 16;

/// Queues the batches in order before it returns. The future waits until they are acknowledged. `until_committed` is
/// for batches that other replicas must have, too: it is dropped once all of them are committed here, or refused.
pub(crate) fn append(
    shard: &Shard,
    request: AppendRequest,
    arrived: Monotonic,
    until_committed: Option<UntilCommitted>,
) -> impl Future<Output = AppendReply> + 'static {
    let AppendRequest { acks, now_ms, batches, within, is_light } = request;
    let store = &shard.store;
    let runtime = &shard.runtime;
    let lease = &shard.lease;
    let shard_id = shard.id;
    let origin = AppendOrigin { acks, now_ms };
    let tiered_starts = store.tiered_starts(batches.iter().map(|batch| batch.id));
    let mut batches = batches.into_iter();
    let appends = (0..batches.len()).map(move |done| {
        store.prefetch(done, batches.as_slice().iter().map(|batch| batch.id));
        let PartitionBatch { id, records, guard } = batches.next().expect("they were counted");
        if is_light {
            store.log(id).favour(arrived);
        }
        (id, records, TxnAppend { guard, by_coordinator: false })
    });
    let outcomes = match within {
        None if lease.holds(arrived) => Either::Left(store.append_each(appends, origin)),
        within => {
            let begin = |(id, records, txn)| match lease.is_in_doubt(id, arrived) {
                true => Either::Left(ready(Err(AppendError::new(ErrorCode::NotLeaderOrFollower, IN_DOUBT)))),
                false => Either::Right(
                    store.log(id).append(Append::batch(records, origin, txn).holding(until_committed.clone())),
                ),
            };
            let appends: Vec<_> = appends.map(begin).collect();
            // In a box: otherwise each append without replicas would copy 3 KiB for it.
            Either::Right(Box::pin(all_within(runtime.clone(), within.unwrap_or(Duration::MAX), appends)))
        }
    };
    async move {
        let mut results = outcomes.await;
        for (at, start) in tiered_starts {
            if let Some(Ok((appended, _))) = results.get_mut(at) {
                appended.log_start_offset = start;
            }
        }
        AppendReply { results, shard: shard_id, arrived }
    }
}

/// Waits for writes that other replicas must have, too, but not longer than `time` from this call on. Those that are
/// not done by then get `REQUEST_TIMED_OUT`, as in Kafka. They stay in the log, and may still be committed.
fn all_within<T>(
    runtime: Runtime,
    time: Duration,
    writes: Vec<impl Future<Output = Result<T, AppendError>>>,
) -> impl Future<Output = Vec<Result<T, AppendError>>> {
    // The answers of a connection are polled one after another: each may have waited for those before it.
    let until = runtime.now().plus(time);
    async move {
        let mut timer = pin!(runtime.sleep(until.since(runtime.now())));
        let mut results = Vec::with_capacity(writes.len());
        let mut is_over = false;
        for write in writes {
            let mut write = pin!(write);
            let done = if is_over {
                write.now_or_never()
            } else {
                match select(write.as_mut(), timer.as_mut()).await {
                    Either::Left((result, _)) => Some(result),
                    Either::Right(_) => {
                        is_over = true;
                        None
                    }
                }
            };
            results.push(done.unwrap_or_else(|| {
                let waited = time.as_millis();
                let message = format!(
                    "not replicated to all in-sync replicas within {waited} ms; replication may still complete"
                );
                Err(AppendError::new(ErrorCode::RequestTimedOut, message))
            }));
        }
        results
    }
}

/// Writes markers in the order in which they are given. Returns once they are committed, or the time is over.
async fn write_markers(
    shard: &Shard,
    markers: Vec<TxnMarker>,
    within: Option<Duration>,
) -> Vec<Result<Offset, AppendError>> {
    let store = &shard.store;
    let now_ms = shard.runtime.wall_ms();
    let Some(time) = within else { return store.write_txn_markers(markers, now_ms).await };
    let write = |marker| {
        let written = store.write_txn_markers(vec![marker], now_ms);
        async move { written.await.pop().expect("an answer for the marker") }
    };
    all_within(shard.runtime.clone(), time, markers.into_iter().map(write).collect()).await
}

/// Waits until the records before `start` are gone on all replicas that may lead next: these would bring them back.
/// Returns `start`.
async fn deleted_by_all(shard: &Shard, id: PartitionId, start: Offset, until: Monotonic) -> Result<Offset, ReadError> {
    let too_long = shard.runtime.sleep(until.since(shard.runtime.now()));
    match select(pin!(shard.store.log(id).deleted_by_all(start)), pin!(too_long)).await {
        Either::Left((deleted, _)) => deleted.map(|()| start),
        Either::Right(_) => {
            let message =
                "deleted on the leader, but not yet on all replicas that can become leader; the deletion continues";
            Err(ReadError::new(ErrorCode::RequestTimedOut, message))
        }
    }
}

/// Answers for many partitions at a time, so that partitions that are not loaded yet load together. The number is limited,
/// because a request may name a hundred thousand partitions.
async fn concurrently<Q, A, F: Future<Output = A>>(
    runtime: &Runtime,
    at_once: usize,
    items: Vec<Q>,
    answer: impl FnMut(Q) -> F,
) -> Vec<A> {
    let pauses = Pauses::new(runtime);
    let mut answers = Vec::with_capacity(items.len());
    let mut found = stream::iter(items).map(answer).buffered(at_once);
    while let Some(answer) = found.next().await {
        answers.push(answer);
        // Nothing waits for partitions that are loaded.
        pauses.step().await;
    }
    answers
}

/// Answers a request for partitions of this shard.
async fn answer(shard: &Shard, request: PartitionRequest) -> PartitionReply {
    let store = &shard.store;
    let now_ms = shard.runtime.wall_ms();
    let runtime = &shard.runtime;
    match request {
        PartitionRequest::Append(request) => {
            PartitionReply::Appended(append(shard, request, shard.runtime.now(), None).await)
        }
        PartitionRequest::Read { reads, max_bytes } => PartitionReply::Read(read_here(shard, reads, max_bytes).await),
        PartitionRequest::FindOffsets { lookups, gives_way } => {
            let max = found_at_once(&lookups, gives_way);
            let find = |lookup| find_offset(store, lookup);
            PartitionReply::Offsets(concurrently(runtime, max, lookups, find).await)
        }
        PartitionRequest::FindEpochEnds(lookups) => {
            let find = |lookup: EpochEndLookup| {
                store.log(lookup.id).offset_for_leader_epoch(lookup.epoch, lookup.current_leader_epoch)
            };
            PartitionReply::EpochEnds(concurrently(runtime, CONCURRENT_MAX, lookups, find).await)
        }
        PartitionRequest::ListProducers(ids) => {
            PartitionReply::Producers(concurrently(runtime, CONCURRENT_MAX, ids, |id| store.log(id).producers()).await)
        }
        PartitionRequest::Compact(items) => {
            let mut states = Vec::with_capacity(items.len());
            for (id, begin) in items {
                states.push(if begin {
                    store.log(id).compact_now().await
                } else {
                    store.log(id).compaction_state().await
                });
            }
            PartitionReply::CompactionStates(states)
        }
        PartitionRequest::EraseJournals { begin } => PartitionReply::JournalErasure(store.erase_journals(begin)),
        // Concurrently, so that the deletions share group commits.
        PartitionRequest::DeleteRecords(items) => PartitionReply::RecordsDeleted(
            concurrently(runtime, CONCURRENT_MAX, items, |(id, to)| store.log(id).delete_records(to)).await,
        ),
        PartitionRequest::AwaitDeletions { items, within } => {
            let until = shard.runtime.now().plus(within);
            let wait = |(id, start)| deleted_by_all(shard, id, start, until);
            PartitionReply::RecordsDeleted(concurrently(runtime, CONCURRENT_MAX, items, wait).await)
        }
        PartitionRequest::WriteMarkers { markers, within } => {
            PartitionReply::MarkersWritten(write_markers(shard, markers, within).await)
        }
        PartitionRequest::FindTxnStates(items) => {
            let mut states = Vec::with_capacity(items.len());
            for (id, producer) in items {
                states.push(store.log(id).txn_state(producer, now_ms).await);
            }
            PartitionReply::TxnStates(states)
        }
    }
}

const fn is_search(query: OffsetQuery) -> bool {
    matches!(query, OffsetQuery::MaxTimestamp | OffsetQuery::Timestamp(_))
}

/// Returns how many offsets of a request are looked up at the same time.
fn found_at_once(lookups: &[OffsetLookup], gives_way: bool) -> usize {
    let is_search = |lookup: &OffsetLookup| is_search(lookup.query);
    match gives_way {
        true => GIVING_WAY_MAX,
        false if lookups.iter().any(is_search) => SEARCHES_MAX,
        false => CONCURRENT_MAX,
    }
}

async fn find_offset(store: &Stores, lookup: OffsetLookup) -> Result<Option<OffsetFound>, ReadError> {
    let found = store.log(lookup.id).list_offset(lookup.query, lookup.current_leader_epoch).await?;
    if !is_search(lookup.query) {
        return Ok(found);
    }
    let end = store.log(lookup.id).load_end_offsets().await?.readable(lookup.isolation);
    if found.is_some_and(|found| found.offset >= end) {
        // A new leader may not know yet that the transaction has ended. Then this fails, and the client asks again.
        store.log(lookup.id).list_offset(OffsetQuery::Latest(lookup.isolation), lookup.current_leader_epoch).await?;
        return Ok(None);
    }
    Ok(found)
}

/// Returns the error for a partition whose shard does not answer, because the node stops.
pub fn stopping() -> ReadError {
    ReadError::new(ErrorCode::NotLeaderOrFollower, "the node is shutting down")
}

/// Returns the error for a partition that is refused before its shard is asked.
pub fn refused(code: ErrorCode) -> ReadError {
    ReadError::new(code, code.text())
}

/// Sends each item to its shard, to all shards at the same time. Returns the answers in the order of the items.
pub async fn scatter<Q, A>(
    shard: &Shard,
    items: Vec<(ShardId, Q)>,
    wrap: impl Fn(Vec<Q>) -> PartitionRequest,
    unwrap: impl Fn(PartitionReply) -> Vec<A>,
    stopping: impl Fn() -> A,
) -> Vec<A> {
    let count = items.len();
    let pauses = Pauses::new(&shard.runtime);
    let checked = |reply: Option<PartitionReply>, count: usize| {
        let answers = reply.map_or_else(|| std::iter::repeat_with(&stopping).take(count).collect(), &unwrap);
        assert_eq!(answers.len(), count, "an answer for each item");
        answers
    };
    if count > 0 && items.iter().all(|(to, _)| *to == shard.id) {
        // The usual case, once connections have moved to the core of their partitions.
        let request = wrap(items.into_iter().map(|(_, item)| item).collect());
        pauses.after(count).await;
        return checked(Some(answer(shard, request).await), count);
    }
    let mut order = Vec::with_capacity(count);
    let mut by_shard: BTreeMap<ShardId, Vec<Q>> = BTreeMap::new();
    for (to, item) in items {
        order.push(to);
        by_shard.entry(to).or_default().push(item);
        pauses.step().await;
    }
    let calls = by_shard.into_iter().map(|(to, items)| {
        let count = items.len();
        let request = wrap(items);
        async move { (to, checked(send(shard, to, request).await, count).into_iter()) }
    });
    let mut answers: BTreeMap<ShardId, _> = join_all(calls).await.into_iter().gather();
    let next = |to| answers.get_mut(&to).and_then(Iterator::next).expect("an answer for each item");
    pauses.collect(order.into_iter().map(next)).await
}

/// As [`scatter`], but some items have failed before they could be sent. Their errors are returned in place of answers.
pub async fn scatter_resolved<Q, T, E>(
    shard: &Shard,
    items: impl IntoIterator<Item = Result<(ShardId, Q), E>>,
    wrap: impl Fn(Vec<Q>) -> PartitionRequest,
    unwrap: impl Fn(PartitionReply) -> Vec<Result<T, E>>,
    stopping: impl Fn() -> E,
) -> Vec<Result<T, E>> {
    let mut resolved = Vec::new();
    let pauses = Pauses::new(&shard.runtime);
    let errors = items.into_iter().map(|item| item.map(|item| resolved.push(item)).err());
    let errors: Vec<Option<E>> = pauses.collect(errors).await;
    let mut answers = scatter(shard, resolved, wrap, unwrap, || Err(stopping())).await.into_iter();
    let answer = |error| match error {
        Some(error) => Err(error),
        None => answers.next().expect("an answer for each item that was sent"),
    };
    pauses.collect(errors.into_iter().map(answer)).await
}

/// Returns the states of producers' transactions in partitions, which these shards own.
pub async fn txn_states(
    shard: &Shard,
    items: Vec<(ShardId, (PartitionId, TxnProducer))>,
) -> Vec<Result<TxnState, ReadError>> {
    let unwrap = |reply| match reply {
        PartitionReply::TxnStates(states) => states,
        other => unreachable!("expected states of transactions, got {other:?}"),
    };
    scatter(shard, items, PartitionRequest::FindTxnStates, unwrap, || Err(stopping())).await
}

/// Sends a request to one shard. Returns `None` if the node stops.
async fn send(shard: &Shard, to: ShardId, request: PartitionRequest) -> Option<PartitionReply> {
    if to == shard.id {
        return Some(answer(shard, request).await);
    }
    let timeline = shard.current_request.timeline();
    let sent = shard.runtime.now();
    let quota = TimeQuota::of_request();
    // A deletion waits for a silent replica as long as its client likes. New metadata, which may end that, come as a
    // call, too: there must be a credit for it.
    let answered = match request {
        PartitionRequest::AwaitDeletions { .. } => shard.mesh.call_long(to, Request::Partitions(request, quota)).await,
        request => shard.mesh.call(to, Request::Partitions(request, quota)).await,
    };
    match answered {
        Ok(Reply::Partitions { reply, took }) => {
            if let (Some(timeline), Some(took)) = (timeline, took) {
                let received = shard.runtime.now();
                timeline.update(|timeline, work| {
                    // Of several shards that are asked at the same time, the slowest counts.
                    let took = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
                    timeline.mark(work, sent.nanos);
                    timeline.mark(Stage::Hop, received.nanos.saturating_sub(took));
                    timeline.mark(work, received.nanos);
                });
            }
            Some(reply)
        }
        Ok(other) => unreachable!("expected a reply about partitions, got {other:?}"),
        Err(_) => None,
    }
}

/// Answers a request of another shard. Batches to append are queued in order when this returns.
pub fn serve(shard: &Rc<Shard>, request: PartitionRequest, quota: TimeQuota, reply_to: ReplyTo<BrokerMesh>) {
    let runtime = &shard.runtime;
    // The permit keeps the partitions on this shard until the request is answered, also if the client is gone. Those of
    // a deletion that waits for other replicas do not move, and must not keep others from moving.
    let waits_for_replicas = matches!(request, PartitionRequest::AwaitDeletions { .. });
    let permit = (!waits_for_replicas).then(|| shard.gate.enter_remote());
    let _detached = match request {
        PartitionRequest::Append(request) => {
            let arrived = runtime.now();
            let appending = append(shard, request, arrived, None);
            quota.count_since(arrived.nanos, || runtime.now().nanos);
            runtime.spawn(TaskGroup::Requests, "remote-append", async move {
                reply_to.send(Reply::Partitions { reply: PartitionReply::Appended(appending.await), took: None });
                drop(permit);
            })
        }
        PartitionRequest::Read { reads, max_bytes } => {
            let shard = Rc::clone(shard);
            runtime.spawn(TaskGroup::Requests, "remote-read", async move {
                let read = quota.measure(|| shard.runtime.now().nanos, pin!(read_here(&shard, reads, max_bytes))).await;
                reply_to.send(Reply::Partitions { reply: PartitionReply::Read(read), took: None });
                drop(permit);
            })
        }
        request => {
            let gives_way = matches!(request, PartitionRequest::FindOffsets { gives_way: true, .. });
            let group = if gives_way { TaskGroup::Background } else { TaskGroup::Requests };
            let shard = Rc::clone(shard);
            runtime.spawn(group, "remote-ask", async move {
                let began = shard.runtime.now();
                let reply = quota.measure(|| shard.runtime.now().nanos, pin!(answer(&shard, request))).await;
                let took: Duration = shard.runtime.now().since(began);
                reply_to.send(Reply::Partitions { reply, took: Some(took) });
                drop(permit);
            })
        }
    };
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_io::sim::{SimOptions, SimWorld};
    use coreline_store::Isolation;
    use futures_util::future::{LocalBoxFuture, pending, ready};

    /// Hundreds of searches at the same time would read gigabytes of indexes.
    #[test]
    fn a_few_searches_by_time_run_at_the_same_time() {
        let at_once = |queries: &[OffsetQuery], gives_way| {
            let (id, current_leader_epoch, isolation) = (PartitionId::default(), None, Isolation::ReadUncommitted);
            let lookup = |query: &OffsetQuery| OffsetLookup { id, query: *query, current_leader_epoch, isolation };
            found_at_once(&queries.iter().map(lookup).collect::<Vec<_>>(), gives_way)
        };
        let latest = OffsetQuery::Latest(Isolation::ReadUncommitted);
        assert_eq!(at_once(&[OffsetQuery::Earliest, latest], false), CONCURRENT_MAX);
        for search in [OffsetQuery::Timestamp(5), OffsetQuery::MaxTimestamp] {
            assert_eq!(at_once(&[latest, search], false), SEARCHES_MAX);
            assert_eq!(at_once(&[latest, search], true), GIVING_WAY_MAX);
        }
    }

    #[test]
    fn only_the_writes_that_take_too_long_time_out() {
        let world = SimWorld::new(1, SimOptions::default());
        let runtime = world.node("a").runtime();
        world.block_on(async {
            let refused = AppendError::new(ErrorCode::NotLeaderOrFollower, "another broker leads");
            let writes: Vec<LocalBoxFuture<'_, Result<i32, AppendError>>> = vec![
                Box::pin(ready(Ok(1))),
                Box::pin(pending()),
                Box::pin(ready(Ok(3))),
                Box::pin(ready(Err(refused))),
            ];
            let begun = runtime.now();
            let results = all_within(runtime.clone(), Duration::from_millis(50), writes).await;
            let waited = runtime.now().since(begun);
            assert!(waited >= Duration::from_millis(50) && waited < Duration::from_secs(1), "{waited:?}");
            let results: Vec<_> = results.into_iter().map(|result| result.map_err(|error| error.code)).collect();
            let (late, wrong) = (ErrorCode::RequestTimedOut, ErrorCode::NotLeaderOrFollower);
            assert_eq!(results, [Ok(1), Err(late), Ok(3), Err(wrong)]);
        });
    }

    #[test]
    fn the_time_of_a_write_counts_from_its_request_on() {
        let world = SimWorld::new(1, SimOptions::default());
        let runtime = world.node("a").runtime();
        world.block_on(async {
            let writes: Vec<LocalBoxFuture<'_, Result<i32, AppendError>>> = vec![Box::pin(pending())];
            let written = all_within(runtime.clone(), Duration::from_secs(30), writes);
            // The answer to an earlier request of the connection takes so long.
            runtime.sleep(Duration::from_secs(30)).await;
            let begun = runtime.now();
            assert!(written.await[0].is_err());
            assert!(runtime.now().since(begun) < Duration::from_secs(1));
        });
    }
}
