//! Appends, transactions and commit hooks.

use crate::LogStore;
use crate::partition::pending_appends::{AnswerSender, Payload};
use crate::partition::prefetch;
use crate::types::{
    AppendError, AppendOrigin, Appended, CommitHook, CommitTimes, HighWatermarkHook, MarkerHook, MirroredBatches,
    OfferHook, ReadError, TxnAppend, TxnMarker, TxnState, UntilCommitted,
};
use bytes::BytesMut;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{Offset, PartitionId, ProducerEpoch, ProducerId};
use coreline_formats::log::transaction_verification::{TxnProducer, VerificationGuard};
use coreline_io::sync::{Gathering, oneshot};
use coreline_io::{Monotonic, Runtime};
use std::rc::Rc;

impl<R: Runtime> LogStore<R> {
    /// Appends one record batch (format v2). Batches enter the log in the order of calls, usually in the call itself,
    /// before the future is polled. They enter it later, in the same order, while the partition loads, or while a
    /// helper thread works on this batch or an earlier one. The future resolves when `origin.acks` is met.
    ///
    /// `records` is changed in place (base offset, leader epoch, timestamp) and may stay in memory, so it should not be
    /// part of a larger buffer.
    pub fn append(
        self: &Rc<Self>,
        id: PartitionId,
        records: BytesMut,
        origin: AppendOrigin,
    ) -> impl Future<Output = Result<Appended, AppendError>> + use<R> {
        self.append_transactional(id, records, origin, TxnAppend::default())
    }

    /// As [`Self::append`], for a transactional batch. The first batch of a transaction needs the guard from
    /// [`Self::txn_state`], which becomes invalid when a marker ends the transaction.
    pub fn append_transactional(
        self: &Rc<Self>,
        id: PartitionId,
        records: BytesMut,
        origin: AppendOrigin,
        txn: TxnAppend,
    ) -> impl Future<Output = Result<Appended, AppendError>> + use<R> {
        let appending = self.append_timed(id, records, origin, txn);
        async move { appending.await.map(|(appended, _)| appended) }
    }

    /// As [`Self::append_transactional`]; also returns the commit times of the append.
    pub fn append_timed(
        self: &Rc<Self>,
        id: PartitionId,
        records: BytesMut,
        origin: AppendOrigin,
        txn: TxnAppend,
    ) -> impl Future<Output = Result<(Appended, CommitTimes), AppendError>> + use<R> {
        self.append_counted(id, records, origin, txn, None)
    }

    /// As [`Self::append_timed`]. Drops `until_committed` once the batch is committed here, or refused, which may be
    /// long before or after the future resolves.
    pub fn append_counted(
        self: &Rc<Self>,
        id: PartitionId,
        records: BytesMut,
        origin: AppendOrigin,
        txn: TxnAppend,
        until_committed: Option<UntilCommitted>,
    ) -> impl Future<Output = Result<(Appended, CommitTimes), AppendError>> + use<R> {
        let (sender, receiver) = oneshot();
        let sender = AnswerSender::new(sender, until_committed);
        self.appender.submit_with(sender, id, Payload::Batch(records, txn), origin);
        async move { receiver.await.unwrap_or_else(|| Err(AppendError::stopped())) }
    }

    /// Appends batches of another cluster to a mirrored log that leads, with their offsets. Otherwise as [`Self::append`].
    ///
    /// Errors: `FENCED_LEADER_EPOCH`, `OFFSET_OUT_OF_RANGE` if they do not continue the log, and those of any append.
    pub fn append_mirrored(
        self: &Rc<Self>,
        id: PartitionId,
        batches: MirroredBatches,
        origin: AppendOrigin,
    ) -> impl Future<Output = Result<Appended, AppendError>> + use<R> {
        let (sender, receiver) = oneshot();
        self.appender.submit_with(AnswerSender::new(sender, None), id, Payload::Mirrored(Box::new(batches)), origin);
        async move { receiver.await.unwrap_or_else(|| Err(AppendError::stopped())).map(|(appended, _)| appended) }
    }

    /// Announces that the next append to a partition is that of a light client. It is committed before those of others, and
    /// heavy clients of the whole node leave room at the disk for a while.
    pub fn favour(&self, id: PartitionId, now: Monotonic) {
        self.commits.favour(id, now);
    }

    /// Makes appends to many partitions cheaper. Call this before each: `done` of them were made, and `next` are the
    /// partitions of the others.
    #[inline]
    pub fn prefetch(&self, done: usize, next: impl ExactSizeIterator<Item = PartitionId>) {
        if prefetch::is_due(done, next.len()) {
            self.partitions.prefetch(next);
        }
    }

    /// Appends to many partitions, in this order. Each append is as [`Self::append_timed`].
    pub fn append_each(
        self: &Rc<Self>,
        appends: impl ExactSizeIterator<Item = (PartitionId, BytesMut, TxnAppend)>,
        origin: AppendOrigin,
    ) -> impl Future<Output = Vec<Result<(Appended, CommitTimes), AppendError>>> + 'static {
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

    /// Writes transaction markers and returns the offset of each. Like batches of [`Self::append`], they enter the log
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
    ) -> impl Future<Output = Vec<Result<Offset, AppendError>>> + use<R> {
        self.appender.write_txn_markers(markers, now_ms)
    }

    /// Returns the state of a producer's transaction in a partition: whether the coordinator must be asked before the
    /// producer's next batch is appended.
    ///
    /// # Errors
    /// As [`LogStore::read`].
    pub async fn txn_state(
        self: &Rc<Self>,
        id: PartitionId,
        producer: TxnProducer,
        now_ms: i64,
    ) -> Result<TxnState, ReadError> {
        self.appender.txn_state(id, producer, now_ms).await
    }

    /// Adds a hook that is called for each committed marker, in log order, before the future of the marker's writer
    /// resolves. The hook is not called for markers that are read at startup.
    pub fn on_marker(&self, hook: MarkerHook) {
        self.commits.hooks().add_for_markers(hook);
    }

    /// Returns how many appends wait until their records, or those of an earlier append, are validated.
    #[cfg(any(test, feature = "testing"))]
    pub fn pending_appends(&self, id: PartitionId) -> usize {
        self.partitions.get_active(id).map_or(0, |partition| partition.pending_appends.len())
    }

    /// Adds a hook that is called whenever a leader has committed more records on its own disk, and when a log is
    /// loaded that leads or begins to lead. The hook must not call the store's `append`.
    pub fn on_commit(&self, hook: CommitHook) {
        self.commits.hooks().add_for_commits(hook);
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

    /// Returns the end of a partition's log, including batches that are not committed. `None` if the partition is not
    /// loaded.
    pub fn appended_end(&self, id: PartitionId) -> Option<i64> {
        self.partitions.get_active(id)?.with(|log| log.end())
    }

    /// Returns true if an append of these records would enter the log, or be refused, in the call itself.
    pub fn takes_at_once(&self, id: PartitionId, records: &[u8]) -> bool {
        self.appender.takes_at_once(id, records)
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

    /// Checks whether the log would now take a batch of a coordinator that belongs to a transaction.
    ///
    /// # Errors
    /// `INVALID_PRODUCER_EPOCH`: the producer is fenced. `INVALID_TXN_STATE`: the transaction has ended.
    pub fn check_txn_batch(
        &self,
        id: PartitionId,
        producer: (ProducerId, ProducerEpoch),
        guard: Option<VerificationGuard>,
    ) -> Result<(), ErrorCode> {
        self.appender.check_txn_batch(id, producer, guard)
    }
}
