//! Appends, transactions and commit hooks.

use super::disk_failure_alarm::Patience;
use super::log::PartitionLog;
use crate::LogStore;
use crate::partition::pending_appends::{AnswerSender, Payload};
use crate::partition::prefetch;
use crate::types::{
    AppendError, AppendOrigin, Appended, CommitHook, CommitTimes, HandOverHook, HighWatermarkHook, MarkerHook,
    MirroredBatches, OfferHook, ReadError, TxnAppend, TxnMarker, TxnState, UntilCommitted,
};
use bytes::BytesMut;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{Offset, PartitionId, ProducerEpoch, ProducerId};
use coreline_formats::log::transaction_verification::{TxnProducer, VerificationGuard};
use coreline_io::Monotonic;
use coreline_io::sync::{Gathering, oneshot};
use std::cell::Cell;
use std::pin::pin;
use std::rc::{Rc, Weak};

/// The answer to an append, and when its commit took place.
pub type Committed = Result<(Appended, CommitTimes), AppendError>;

/// A request for [`PartitionLog::append`].
#[derive(Debug)]
#[must_use]
pub struct Append {
    payload: Payload<BytesMut>,
    origin: AppendOrigin,
    until_committed: Option<UntilCommitted>,
    patience: Patience,
}

impl Append {
    /// Appends one record batch (format v2). The first batch of a transaction needs the guard from
    /// [`PartitionLog::txn_state`] in `txn`, which becomes invalid when a marker ends the transaction.
    ///
    /// `records` is changed in place (base offset, leader epoch, timestamp) and may stay in memory, so it should not be
    /// part of a larger buffer.
    #[inline]
    pub const fn batch(records: BytesMut, origin: AppendOrigin, txn: TxnAppend) -> Self {
        Self { payload: Payload::Batch(records, txn), origin, until_committed: None, patience: Patience::UntilHung }
    }

    /// Appends batches of another cluster to a mirrored log that leads, with their offsets. This also fails with
    /// `FENCED_LEADER_EPOCH`, and with `OFFSET_OUT_OF_RANGE` if they do not continue the log.
    pub fn mirrored(batches: MirroredBatches, origin: AppendOrigin) -> Self {
        Self {
            payload: Payload::Mirrored(Box::new(batches)),
            origin,
            until_committed: None,
            patience: Patience::UntilHung,
        }
    }

    /// Drops `until_committed` once the records are committed here, or refused, which may be long before or after the
    /// answer.
    #[inline]
    pub fn holding(self, until_committed: Option<UntilCommitted>) -> Self {
        Self { until_committed, ..self }
    }

    /// Waits for the answer even if the disk begins to hang. For coordinators, which must know what is in their logs.
    #[inline]
    pub fn until_offline(self) -> Self {
        Self { patience: Patience::UntilOffline, ..self }
    }
}

impl PartitionLog<'_> {
    /// Appends records. They enter the log in the order of calls, usually in the call itself, before the future is polled. They
    /// enter it later, in the same order, while the partition loads, or while a helper thread works on this batch or an earlier
    /// one. The future resolves when the `acks` of the append are met.
    ///
    /// After `KAFKA_STORAGE_ERROR` from one of several disks that hangs, the records may be in the log.
    pub fn append(self, append: Append) -> impl Future<Output = Committed> + use<> {
        let Append { payload, origin, mut until_committed, patience } = append;
        let mut in_store = Weak::new();
        let begun = self.accepting().map(|(store, alarm)| {
            if alarm.is_some() && until_committed.is_some() {
                // The request memory is that of the shard. A disk that never commits must not keep it from the others.
                let held = Rc::new(Cell::new(until_committed.take()));
                in_store = Rc::downgrade(&held);
                until_committed = Some(held);
            }
            let (sender, receiver) = oneshot();
            store.appender.submit_with(AnswerSender::new(sender, until_committed), self.id, payload, origin);
            (receiver, alarm.cloned())
        });
        async move {
            let answer = match begun? {
                (receiver, None) => Ok(receiver.await),
                (receiver, Some(alarm)) => alarm.watch(patience, pin!(receiver)).await,
            };
            drop(in_store.upgrade().map(|held| held.take()));
            answer?.unwrap_or_else(|| Err(AppendError::stopped()))
        }
    }

    /// Checks whether the log would now take a batch of a coordinator that belongs to a transaction.
    ///
    /// # Errors
    /// `INVALID_PRODUCER_EPOCH`: the producer is fenced. `INVALID_TXN_STATE`: the transaction has ended.
    pub fn check_txn_batch(
        self,
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        guard: Option<VerificationGuard>,
    ) -> Result<(), ErrorCode> {
        let Some((store, _)) = self.store_for_appends() else { return Ok(()) };
        store.appender.check_txn_batch(self.id, producer_id, producer_epoch, guard)
    }

    /// Announces that the next append to a partition is that of a light client. It is committed before those of others, and
    /// heavy clients of the whole node leave room at the disk for a while.
    #[inline]
    pub fn favour(self, now: Monotonic) {
        self.with_tail(|store, id| store.commits.favour(id, now));
    }

    /// Returns the state of a producer's transaction in a partition: whether the coordinator must be asked before the
    /// producer's next batch is appended.
    ///
    /// # Errors
    /// As [`Self::read_local`].
    pub async fn txn_state(self, producer: TxnProducer, now_ms: i64) -> Result<TxnState, ReadError> {
        self.wait(Patience::UntilHung, |store, id| store.appender.txn_state(id, producer, now_ms)).await
    }

    /// Returns how many appends wait until their records, or those of an earlier append, are validated.
    #[doc(hidden)] // For the tests of other crates.
    pub fn pending_appends(self) -> usize {
        self.with_tail(|store, id| {
            store.common.partitions.get_active(id).map_or(0, |partition| partition.pending_appends.len())
        })
    }

    /// Returns the end of a partition's log, including batches that are not committed. `None` if the partition is not
    /// loaded.
    pub fn appended_end(self) -> Option<i64> {
        self.with_tail(|store, id| store.common.partitions.get_active(id)?.with(|log| log.end()))
    }

    /// Returns true if an append of these records would enter the log, or be refused, in the call itself.
    pub fn takes_at_once(self, records: &[u8]) -> bool {
        self.with_tail(|store, id| store.appender.takes_at_once(id, records))
    }
}

impl LogStore {
    /// Returns the way to the schema registry of the node.
    pub fn schemas(&self) -> coreline_formats::log::schema_ids::KnownSchemas {
        self.common.options.schemas.clone()
    }

    /// Makes appends to many partitions cheaper. Call this before each: `done` of them were made, and `next` are the
    /// partitions of the others.
    #[inline]
    pub fn prefetch(&self, done: usize, next: impl ExactSizeIterator<Item = PartitionId>) {
        if prefetch::is_due(done, next.len()) {
            self.common.partitions.prefetch(next);
        }
    }

    /// Appends to many partitions, in this order. Each is an [`Append::batch`], and all share one future.
    pub fn append_each(
        self: &Rc<Self>,
        appends: impl ExactSizeIterator<Item = (PartitionId, BytesMut, TxnAppend)>,
        origin: AppendOrigin,
    ) -> impl Future<Output = Vec<Committed>> + 'static {
        let mut outcomes = Gathering::with_capacity(appends.len());
        for (id, records, txn) in appends {
            self.appender.submit_with(
                AnswerSender::new(outcomes.sender(), None),
                id,
                Payload::Batch(records, txn),
                origin,
            );
        }
        async move {
            let outcomes = outcomes.await.into_iter();
            outcomes.map(|outcome| outcome.unwrap_or_else(|| Err(AppendError::stopped()))).collect()
        }
    }

    /// Writes transaction markers and returns the offset of each. Like batches of [`PartitionLog::append`], they enter the log
    /// in the order of `markers`, usually in the call itself. They are durable on all in-sync replicas when the future
    /// resolves. A marker that would change nothing may be left out: if the partition has other replicas, or an equal
    /// marker is not committed yet. Its offset is then that of another record.
    ///
    /// Errors: `INVALID_PRODUCER_EPOCH`, `TRANSACTION_COORDINATOR_FENCED`, `NOT_LEADER_OR_FOLLOWER`,
    /// `UNKNOWN_TOPIC_OR_PARTITION`, `KAFKA_STORAGE_ERROR`.
    pub fn write_txn_markers(
        self: &Rc<Self>,
        markers: Vec<TxnMarker>,
        now_ms: i64,
    ) -> impl Future<Output = Vec<Result<Offset, AppendError>>> + use<> {
        self.appender.write_txn_markers(markers, now_ms)
    }

    /// Adds a hook that is called for each committed marker, in log order, before the future of the marker's writer
    /// resolves. The hook is not called for markers that are read at startup.
    pub fn on_marker(&self, hook: MarkerHook) {
        self.commits.hooks().add_for_markers(hook);
    }

    /// Adds a hook that is called whenever a leader has committed more records on its own disk, and when a log is
    /// loaded that leads or begins to lead. The hook must not call the store's `append`.
    pub fn on_commit(&self, hook: CommitHook) {
        self.commits.hooks().add_for_commits(hook);
    }

    /// Has every append to a leader's log wait for the in-sync replicas while the hook returns true. Only the first call has an
    /// effect.
    pub fn replicate_during_hand_overs(&self, hook: HandOverHook) {
        self.commits.hooks().set_for_hand_overs(hook);
    }

    /// Lets followers fetch a leader's batches while it is still committing them. The hook must wake the followers, and get
    /// a new leader epoch for a log that has [retracted](crate::Offer::Retracted) batches. Only the first call has an effect.
    pub fn offer_uncommitted(&self, hook: OfferHook) {
        self.commits.offer_uncommitted(hook);
    }

    /// Adds a hook that is called whenever a high watermark moves, so that fetches can wait without polling. The hook
    /// must not call the store's `append`.
    pub fn on_high_watermark(&self, hook: HighWatermarkHook) {
        self.commits.hooks().add_for_high_watermark(hook);
    }

    /// Returns true if the batches that the caller appends to these partitions in the same call may be
    /// [joined](Self::join). `bytes` is their total size. Never true with other replicas: a transaction must not count
    /// here before each of its records counts there.
    pub fn can_join(&self, ids: &[PartitionId], bytes: usize) -> bool {
        self.commits.can_join(ids, bytes)
    }

    /// Puts the waiting batches of these partitions into one group; they are committed or refused together. `bytes` is
    /// what was appended to them in this call, as given to [`Self::can_join`] before.
    pub fn join(&self, ids: &[PartitionId], bytes: usize) {
        self.commits.join(ids, bytes);
    }

    /// Appends markers that will be joined. Returns false if one was refused or answered at once.
    pub fn append_markers(self: &Rc<Self>, markers: Vec<TxnMarker>, now_ms: i64) -> bool {
        self.appender.append_markers(markers, now_ms)
    }
}
