//! Reads and acquires the records of a fetch, on the core that owns their partitions.
//!
//! A short backlog and the free locks are divided equally among waiting fetches, but a fetch may always take as much of
//! a long backlog as a consumer finishes in 100 ms. So slow consumers all get work, and fast ones get full responses.

use super::Shares;
use super::active_share_partition::Queue;
use super::messages::{Acquire, ShareReply};
use crate::batch_acquisition::{Batches, Delivery, Read};
use crate::record_delivery_state::{Allowance, SharePartition};
use bytes::Bytes;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_io::Monotonic;
use coreline_node::leader_lease::IN_DOUBT;
use coreline_node::net::share_session::SessionKey;
use coreline_shards::ShardId;
use coreline_store::{Isolation, OffsetQuery, ReadRequest};
use futures_util::FutureExt;
use std::rc::Rc;
use std::sync::Arc;

/// A queue in use asks the coordinator at least this often whether it is still the owner.
const VERIFIED_EVERY_MS: i64 = 5000;
/// The largest number of reads for one fetch of one partition, and the limits of their sizes.
const READS_MAX: usize = 16;
const READ_BYTES_MIN: usize = 4 << 10;
const READ_BYTES_MAX: usize = 1 << 20;

fn out_of_memory() -> CommandError {
    let message = "The share group has reached its memory limit on this core. Finish records, or increase queued.max.request.bytes.";
    CommandError::new(ErrorCode::UnknownServerError, message)
}

impl Shares {
    /// Returns the first offset from `from` on that a fetch could acquire now.
    pub(super) fn next_offset(&self, queue: &Queue, state: &SharePartition, from: i64) -> Option<i64> {
        if queue.is_paused(|| self.now_ms()) {
            return None;
        }
        let is_held_back = state.unfinished() >= self.memory.unfinished_max(&queue.account);
        state.next_offset(from, queue.readable_end(state).min(if is_held_back { state.end() } else { i64::MAX }))
    }

    /// Returns the queue of a partition, and starts it if there is none. With `has_room`, another queue has ended for it.
    pub(super) fn open(
        self: &Rc<Self>,
        session: &SessionKey,
        id: PartitionId,
        has_room: bool,
    ) -> Result<Rc<Queue>, CommandError> {
        let group = &session.group;
        // A successor may have confirmed acknowledgements that this queue does not know.
        if self.shard.is_in_doubt(id) {
            return Err(CommandError::new(ErrorCode::NotLeaderOrFollower, IN_DOUBT));
        }
        if let Some(queue) = self.find(group, id) {
            queue.check()?;
            if queue.paused_until_ms.get().is_some() && self.memory.admits(group) {
                queue.paused_until_ms.set(None);
            }
            return if has_room || queue.has_session(session) || self.memory.admits(group) {
                Ok(queue)
            } else {
                Err(out_of_memory())
            };
        }
        let leader_epoch = self.leader_epoch(&self.shard.image(), id)?;
        if !has_room && !self.memory.admits(group) {
            return Err(out_of_memory());
        }
        let queue = Rc::new(Queue::new(Arc::clone(group), id, leader_epoch, self.memory.open(group), self.now_ms()));
        self.queues.borrow_mut().entry(id).or_default().insert(Arc::clone(group), Rc::clone(&queue));
        self.spawn("share-partition", Box::pin(Rc::clone(self).keep_up(Rc::clone(&queue))));
        Ok(queue)
    }

    /// Acquires what is available now. If that is nothing, puts the fetch in line at each partition.
    pub(super) async fn acquire_here(self: Rc<Self>, from: ShardId, acquire: Acquire) -> ShareReply {
        let Acquire { session, mut partitions, mut allowance, min_bytes, mut max_bytes, waiter } = acquire;
        let (mut results, mut queues, now_ms) = (Vec::new(), Vec::with_capacity(partitions.len()), self.now_ms());
        let with_room = self.make_room(&session, &mut partitions, now_ms);
        for (place, id) in partitions.into_iter().enumerate() {
            match self.open(&session, id, place < with_room) {
                Ok(queue) => {
                    queue.used_ms.set(now_ms);
                    if now_ms - queue.verified_ms.get() >= VERIFIED_EVERY_MS {
                        queue.verified_ms.set(now_ms);
                        queue.request_write();
                    }
                    queues.push((queue.add_session(&session), queue));
                }
                Err(error) => results.push((id, Err(error))),
            }
        }
        // A partition that this core does not lead has another code.
        let is_refused = |result: &Result<_, CommandError>| {
            result.as_ref().is_err_and(|error| error.code == ErrorCode::UnknownServerError)
        };
        self.begin_refused(
            &session.group,
            results.iter().filter(|(_, result)| is_refused(result)).map(|(id, _)| *id).collect(),
        );
        let has_enough =
            min_bytes <= 1 || queues.iter().map(|(_, queue)| self.bytes_ready(queue)).sum::<u64>() >= min_bytes as u64;
        let (mut idle, downloads_until) = (Vec::new(), self.shard.store.fetch_deadline());
        for (version, queue) in queues {
            if !has_enough || allowance.records <= 0 || max_bytes == 0 && !allowance.is_empty {
                break;
            }
            let (mut delivery, mut is_stuck) = (Delivery::default(), false);
            let is_ready = version <= queue.durable.get();
            queue.offered_ms.set(queue.offered_ms.get().or(is_ready.then_some(now_ms)));
            if is_ready && self.first_offset(&queue, 0).is_some() {
                waiter.into_iter().for_each(|id| queue.remove_waiter((from, id)));
                let limits = (&mut allowance, &mut max_bytes, downloads_until);
                let result = self.deliver(&queue, &session, limits, &mut delivery).await;
                is_stuck = result != Ok(true);
                match result {
                    _ if !delivery.acquired.is_empty() => results.push((queue.id, Ok(delivery))),
                    Err(error) => results.push((queue.id, Err(error))),
                    Ok(_) => {}
                }
                if !is_stuck {
                    self.wake_next(&queue);
                }
                self.shard.runtime.yield_if_due().await;
            }
            idle.push((version, queue, is_stuck));
        }
        if let Some(id) = waiter.filter(|_| allowance.is_empty) {
            for (version, queue, is_stuck) in idle {
                queue.add_waiter((from, id), version);
                // Records may have come, or the queue may have ended, while other partitions were read.
                match queue.check() {
                    Err(error) => self.fail(&queue, error),
                    Ok(()) if !is_stuck => self.wake_next(&queue),
                    Ok(()) => {}
                }
            }
        }
        ShareReply::Acquire(results, allowance)
    }

    fn first_offset(&self, queue: &Queue, from: i64) -> Option<i64> {
        self.next_offset(queue, queue.state.borrow().as_ref()?, from)
    }

    /// Returns the size of the log from the first record that could be acquired.
    fn bytes_ready(&self, queue: &Queue) -> u64 {
        self.first_offset(queue, 0).map_or(0, |offset| self.shard.store.log(queue.id).bytes_from(Offset(offset)))
    }

    /// Reads and acquires records of one partition. Returns false if the log had no batch at an offset that is available: to
    /// try again at once would not help.
    ///
    /// A fetch waits for the object store only while it has no records, and only until `downloads_until` for all its partitions.
    /// The downloads continue, and a later attempt finds their records. Meanwhile, and if they fail, local records are delivered.
    async fn deliver(
        &self,
        queue: &Queue,
        session: &SessionKey,
        (allowance, max_bytes, downloads_until): (&mut Allowance, &mut usize, Monotonic),
        delivery: &mut Delivery,
    ) -> Result<bool, CommandError> {
        let (mut next, mut failure) = (0, None);
        let is_tiered = self.shard.store.log(queue.id).tiered_spec().is_some();
        // The fetch whose turn it is may be waiting for a download.
        let _turn = if is_tiered && (!allowance.is_empty || self.shard.runtime.now() >= downloads_until) {
            let Some(turn) = queue.turn.acquire(1).now_or_never() else { return Ok(true) };
            turn
        } else {
            queue.turn.acquire(1).await
        };
        let fair_share =
            self.update(queue, |state| state.fair_share(queue.readable_end(state), queue.rivals())).unwrap_or(1);
        for _ in 0..READS_MAX {
            self.follow_log_start(queue);
            let wanted = allowance.records.min(fair_share - delivery.count());
            let Some(from) = self.first_offset(queue, next).filter(|_| wanted > 0) else { break };
            let reads_committed = self.update(queue, |state| state.settings.reads_committed) == Some(true);
            let bytes =
                (wanted as usize).saturating_mul(queue.record_bytes.get()).clamp(READ_BYTES_MIN, READ_BYTES_MAX);
            let request = ReadRequest {
                offset: Offset(from),
                max_bytes: bytes.min(*max_bytes),
                at_least_one: true,
                isolation: if reads_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted },
                current_leader_epoch: Some(LeaderEpoch(queue.leader_epoch.get())),
            };
            let until = if allowance.is_empty { downloads_until } else { Monotonic::default() };
            let found = match self.shard.store.log(queue.id).read_until(request, Some(until)).await {
                Ok(found) => found,
                Err(error) => match error.code {
                    // Retention has removed the records during the read.
                    ErrorCode::OffsetOutOfRange => return Ok(self.follow_log_start(queue)),
                    ErrorCode::KafkaStorageError | ErrorCode::CorruptMessage => {
                        let error = CommandError::new(error.code, error.message);
                        let Some(local) = self.local_start_behind(queue, from).await else { return Err(error) };
                        (next, failure) = (local, Some(error));
                        continue;
                    }
                    _ => return Err(CommandError::new(ErrorCode::NotLeaderOrFollower, error.message)),
                },
            };
            let len: usize = found.records.iter().map(Bytes::len).sum();
            if len == 0 {
                // The time has passed, so the fetch does not spin when it is woken at once.
                let is_downloading = found.behind && is_tiered && self.shard.runtime.now() >= until;
                if is_downloading && let Some(local) = self.local_start_behind(queue, from).await {
                    next = local;
                    continue;
                }
                return Ok(is_downloading || !delivery.acquired.is_empty());
            }
            // The session may have ended during the read: nothing would release these records.
            if len > *max_bytes && !allowance.is_empty || !queue.has_session(session) {
                break;
            }
            queue.record_bytes.set(len.div_ceil(usize::try_from(found.end.0 - from).unwrap_or(1).max(1)));
            let aborted = found.aborted.iter().map(|each| (each.producer_id, each.first_offset.0)).collect();
            let (read, now_ms, before) =
                (Read { from, batches: Batches::new(found.records), aborted }, self.now_ms(), delivery.bytes);
            let added = self.update(queue, |state| {
                queue.arm(now_ms + state.settings.lock_duration_ms);
                state.unfinished_max = self.memory.unfinished_max(&queue.account);
                delivery.add(state, (now_ms, &session.member), read, allowance, fair_share)
            });
            let Some(added) = added else { break };
            *max_bytes = max_bytes.saturating_sub(delivery.bytes - before);
            let added = added.map_err(|error| CommandError::new(ErrorCode::CorruptMessage, error.to_string()))?;
            if added.has_skipped {
                queue.request_write();
            }
            next = added.next;
        }
        failure.filter(|_| delivery.acquired.is_empty()).map_or(Ok(true), Err)
    }

    /// Returns the start of the local part of the log, if an offset is only in the object store.
    async fn local_start_behind(&self, queue: &Queue, offset: i64) -> Option<i64> {
        let epoch = LeaderEpoch(queue.leader_epoch.get());
        // Boxed, because the future of every fetch would have space for it.
        let start = Box::pin(self.find_offset(queue.id, OffsetQuery::EarliestLocal, epoch)).await.ok()??;
        Some(start.0).filter(|start| *start > offset)
    }

    /// Finishes the records that retention or DeleteRecords has removed, and reports them as dropped. Returns true if there were any.
    pub(super) fn follow_log_start(&self, queue: &Queue) -> bool {
        self.shard.store.log(queue.id).end_offsets().into_iter().for_each(|ends| queue.ends.set(ends));
        let log_start = queue.ends.get().log_start.0;
        let Some(records @ 1..) = self.update(queue, |state| state.drop_before(log_start)) else { return false };
        tracing::warn!(group = %queue.group,
            partition = %self.name_of(queue.id),
            records,
            log_start,
            "a share group drops records: retention or DeleteRecords has removed them before they were finished"
        );
        self.shard.meters.skips.note_dropped(queue.id, &queue.group, log_start, records.cast_signed());
        queue.request_write();
        true
    }
}
