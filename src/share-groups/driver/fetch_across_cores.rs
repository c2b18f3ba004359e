//! Fetches and acknowledgements, on the core of their connection.
//!
//! A fetch asks the cores of its partitions one after the other, each for what is still missing, so that its limits hold for
//! all of them together. If none has records, it waits in line at each partition, and asks again the cores that wake it.

use super::messages::{Acquire, ShareMessage, ShareReply, ShareTask};
use super::{Shares, refusal};
use crate::batch_acquisition::Delivery;
use crate::record_delivery_state::Allowance;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::PartitionId;
use coreline_formats::protocol::share::Acknowledgement;
use coreline_io::sync::Notify;
use coreline_io::within;
use coreline_node::net::share_session::SessionKey;
use coreline_shards::ShardId;
use futures_util::FutureExt;
use futures_util::future::{Either, select};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// How often a fetch with `fetch.min.bytes` looks again. It does not wait in line: it would be woken for each record.
const MIN_BYTES_INTERVAL: Duration = Duration::from_millis(20);

/// What a fetch wants.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted {
    pub(crate) allowance: Allowance,
    pub(crate) min_bytes: usize,
    pub(crate) max_bytes: usize,
    pub(crate) max_wait: Duration,
    /// True if the session has new partitions. All shards are asked then, so that those which begin at the log end do so now.
    pub(crate) has_new: bool,
}

/// The results of partitions.
type Results<T> = BTreeMap<PartitionId, Result<T, CommandError>>;

/// A fetch that may wait for records.
#[derive(Debug, Default)]
pub(super) struct Waiter {
    /// The shards that have woken it.
    woken_by: RefCell<BTreeSet<ShardId>>,
    /// True if the fetch must be answered now.
    is_over: Cell<bool>,
    notify: Notify,
}

impl Waiter {
    pub(super) fn wake(&self, by: ShardId) {
        self.woken_by.borrow_mut().insert(by);
        self.notify.notify_all();
    }
}

/// Takes a fetch out of the lines when it ends, also if its connection is closed.
struct InLine<'a> {
    shares: &'a Shares,
    id: u64,
    group: &'a Arc<str>,
    at: BTreeMap<ShardId, Vec<PartitionId>>,
}

impl InLine<'_> {
    fn leave(&mut self) {
        for (shard, partitions) in std::mem::take(&mut self.at) {
            self.shares.post(shard, ShareMessage::EndWait(self.id, Arc::clone(self.group), partitions));
        }
    }
}

impl Drop for InLine<'_> {
    fn drop(&mut self) {
        self.shares.waiting.borrow_mut().remove(&self.id);
        self.leave();
    }
}

impl Shares {
    /// Returns the shard of a partition that this broker leads.
    pub(crate) fn shard_of(&self, id: PartitionId) -> Result<ShardId, CommandError> {
        self.shard.controller.look(|image| self.locate(image, id)).map(|(shard, _)| shard).map_err(refusal)
    }

    /// Has all waiting requests of this shard answered now, because the node stops. Its coordinators have stopped already, so
    /// acknowledgements would wait in vain.
    pub(crate) fn end_waits(&self) {
        self.all_queues().iter().for_each(|queue| self.end(queue, refusal(ErrorCode::NotLeaderOrFollower)));
        for waiter in self.waiting.borrow().values() {
            waiter.is_over.set(true);
            waiter.notify.notify_all();
        }
    }

    /// Sends acknowledgements to their shards, where they are applied before a later fetch. The result waits until they are
    /// durable.
    pub(crate) async fn acknowledge(
        self: &Rc<Self>,
        session: &SessionKey,
        all: Vec<(PartitionId, Vec<Acknowledgement>)>,
    ) -> impl Future<Output = Results<()>> + use<> {
        let (mut results, mut by_shard, mut replies) = (Results::new(), BTreeMap::<_, Vec<_>>::new(), Vec::new());
        for (id, each) in all {
            // This error stays if the node stops before the shard has replied.
            let unconfirmed = self.shard_of(id).map(|shard| by_shard.entry(shard).or_default().push((id, each)));
            results.insert(id, unconfirmed.and_then(|()| Err(refusal(ErrorCode::NotLeaderOrFollower))));
        }
        for (shard, all) in by_shard {
            replies.push(self.begin(shard, ShareTask::Acknowledge(session.clone(), all)).await);
        }
        async move {
            for reply in replies {
                if let Some(ShareReply::Acknowledge(confirmed)) = reply.await {
                    results.extend(confirmed);
                }
            }
            results
        }
    }

    /// Acquires records of `partitions`, preferring the first ones, and waits for some if there are none. Returns the
    /// partitions that have records or an error. Once `client_gone` is ready, it acquires nothing more and returns.
    pub(crate) async fn fetch(
        self: &Rc<Self>,
        session: &SessionKey,
        partitions: &[PartitionId],
        wanted: Wanted,
        client_gone: impl Future<Output = ()>,
    ) -> Results<Delivery> {
        let Wanted { mut allowance, min_bytes, mut max_bytes, max_wait, has_new } = wanted;
        let (runtime, waiter) = (&self.shard.runtime, Rc::new(Waiter::default()));
        let mut line = InLine { shares: self, id: self.new_id(), group: &session.group, at: BTreeMap::new() };
        self.waiting.borrow_mut().insert(line.id, Rc::clone(&waiter));
        let (deadline, mut results) = (runtime.now().plus(max_wait), Results::new());
        let (mut places, mut image_index) = (Vec::new(), None);
        let mut client_gone = pin!(client_gone);
        loop {
            if client_gone.as_mut().now_or_never().is_some() {
                return results;
            }
            let mut due = waiter.woken_by.take();
            let index = Some(self.shard.controller.look(|image| image.index));
            if std::mem::replace(&mut image_index, index) != index {
                // Partitions may have moved to other cores or brokers.
                line.leave();
                places = self.places(partitions, &mut results);
                due.extend(places.iter().map(|(shard, _)| *shard));
            }
            let is_last = waiter.is_over.get() || runtime.now() >= deadline;
            let polls = min_bytes > 1;
            for (shard, partitions) in places.iter().filter(|(shard, _)| polls || due.contains(shard)) {
                if !has_new && (allowance.records <= 0 || max_bytes == 0 && !allowance.is_empty) {
                    break;
                }
                let waiter = (!polls && !is_last && allowance.is_empty).then_some(line.id);
                let was_in_line = waiter.is_none() || line.at.insert(*shard, partitions.clone()).is_some();
                let min_bytes = if is_last || !allowance.is_empty { 0 } else { min_bytes };
                let acquire = Acquire {
                    session: session.clone(),
                    partitions: partitions.clone(),
                    allowance,
                    min_bytes,
                    max_bytes,
                    waiter,
                };
                let Some(ShareReply::Acquire(found, left)) =
                    self.begin(*shard, ShareTask::Acquire(acquire)).await.await
                else {
                    return results;
                };
                if !was_in_line && !left.is_empty {
                    line.at.remove(shard);
                }
                let bytes = found.iter().filter_map(|(_, result)| result.as_ref().ok()).map(|delivery| delivery.bytes);
                (allowance, max_bytes) = (left, max_bytes.saturating_sub(bytes.sum()));
                results.extend(found);
            }
            // With other errors the fetch waits, so that the consumer does not ask again and again.
            let has_moved = |result: &Result<_, CommandError>| {
                result.as_ref().is_err_and(|e| e.code == ErrorCode::NotLeaderOrFollower)
            };
            if is_last || !allowance.is_empty || results.values().any(has_moved) {
                return results;
            }
            if waiter.woken_by.borrow().is_empty() && !waiter.is_over.get() {
                let left = deadline.since(runtime.now());
                let news = select(client_gone.as_mut(), waiter.notify.notified());
                let news =
                    within(&self.shard.runtime, if polls { left.min(MIN_BYTES_INTERVAL) } else { left }, news).await;
                if matches!(news, Some(Either::Left(_))) {
                    return results;
                }
            }
        }
    }

    /// Groups partitions by their shards, in the order of their first appearance. Those that this broker does not lead get
    /// their errors in `results`.
    fn places(&self, partitions: &[PartitionId], results: &mut Results<Delivery>) -> Vec<(ShardId, Vec<PartitionId>)> {
        let mut places: Vec<(ShardId, Vec<PartitionId>)> = Vec::new();
        results.clear();
        for id in partitions {
            match self.shard_of(*id).map(|shard| (shard, places.iter().position(|(other, _)| *other == shard))) {
                Ok((_, Some(place))) => places[place].1.push(*id),
                Ok((shard, None)) => places.push((shard, vec![*id])),
                Err(error) => drop(results.insert(*id, Err(error))),
            }
        }
        places
    }
}
