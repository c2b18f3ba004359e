//! What earlier releases exported, on top of what has replaced it. Nothing in the product calls it.

#![allow(missing_docs, reason = "each deprecation names the item that has the documentation")]
#![allow(deprecated, reason = "these items refer to each other")]

use super::append::{Append, Committed};
use crate::LogStore;
use crate::replicas::{Diverged, Replicas};
use crate::types::{
    AppendError, AppendOrigin, Appended, CompactionState, EndOffsets, EpochEnd, LeadingGap, MirroredBatches,
    OffsetFound, OffsetQuery, ProducerInfo, ReadError, ReadRequest, ReadResult, TxnAppend, TxnState, UntilCommitted,
};
use bytes::{Bytes, BytesMut};
use coreline_cluster::replication::truncation::PlannedTruncation;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId, ProducerEpoch, ProducerId};
use coreline_formats::log::journal::salvage::LogEnd;
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_formats::log::retention::{LocalFacts, Policy};
use coreline_formats::log::transaction_verification::{TxnProducer, VerificationGuard};
use coreline_io::{Monotonic, Runtime};
use std::ops::Range;
use std::path::PathBuf;
use std::rc::Rc;

impl<R: Runtime> LogStore<R> {
    #[deprecated(note = "use `log(id).advance_local_start`")]
    pub async fn advance_local_start(
        self: &Rc<Self>,
        id: PartitionId,
        epoch: LeaderEpoch,
        start: Offset,
    ) -> Result<(), ReadError> {
        self.log(id).advance_local_start(epoch, start).await
    }

    #[deprecated(note = "use `log(id).append`")]
    pub fn append_counted(
        self: &Rc<Self>,
        id: PartitionId,
        records: BytesMut,
        origin: AppendOrigin,
        txn: TxnAppend,
        until_committed: Option<UntilCommitted>,
    ) -> impl Future<Output = Committed> + use<R> {
        self.log(id).append(Append::batch(records, origin, txn).holding(until_committed))
    }

    #[deprecated(note = "use `log(id).append`")]
    pub fn append_mirrored(
        self: &Rc<Self>,
        id: PartitionId,
        batches: MirroredBatches,
        origin: AppendOrigin,
    ) -> impl Future<Output = Result<Appended, AppendError>> + use<R> {
        let appending = self.log(id).append(Append::mirrored(batches, origin));
        async move { appending.await.map(|(appended, _)| appended) }
    }

    #[deprecated(note = "use `log(id).append`")]
    pub fn append_timed(
        self: &Rc<Self>,
        id: PartitionId,
        records: BytesMut,
        origin: AppendOrigin,
        txn: TxnAppend,
    ) -> impl Future<Output = Committed> + use<R> {
        self.log(id).append(Append::batch(records, origin, txn))
    }

    #[deprecated(note = "use `log(id).committed_end`")]
    pub async fn committed_end(self: &Rc<Self>, id: PartitionId) -> Result<(Offset, LeaderEpoch), ReadError> {
        self.log(id).committed_end().await
    }

    #[deprecated(note = "use `log(id).compact_now`")]
    pub async fn compact_now(self: &Rc<Self>, id: PartitionId) -> Result<CompactionState, ReadError> {
        self.log(id).compact_now().await
    }

    #[deprecated(note = "use `log(id).compaction_state`")]
    pub async fn compaction_state(self: &Rc<Self>, id: PartitionId) -> Result<CompactionState, ReadError> {
        self.log(id).compaction_state().await
    }

    #[deprecated(note = "use `log(id).delete_local_records`")]
    pub async fn delete_records(self: &Rc<Self>, id: PartitionId, to: Offset) -> Result<Offset, ReadError> {
        self.log(id).delete_local_records(to).await
    }

    #[deprecated(note = "use `log(id).extent`")]
    pub async fn extent(self: &Rc<Self>, id: PartitionId) -> Result<(LogEnd, Offset), ReadError> {
        self.log(id).extent().await
    }

    #[deprecated(note = "use `log(id).find_divergence`")]
    pub async fn find_divergence(
        self: &Rc<Self>,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        end: (Offset, LeaderEpoch),
        may_lead: bool,
    ) -> Result<Option<Diverged>, ReadError> {
        self.log(id).find_divergence(leader_epoch, end, may_lead).await
    }

    #[deprecated(note = "use `log(id).follow_log_start`")]
    pub async fn follow_log_start(
        self: &Rc<Self>,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        start: Offset,
    ) -> Result<(), ReadError> {
        self.log(id).follow_log_start(leader_epoch, start).await
    }

    #[deprecated(note = "use `log(id).list_local_offset`")]
    pub async fn list_offset(
        self: &Rc<Self>,
        id: PartitionId,
        query: OffsetQuery,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<Option<OffsetFound>, ReadError> {
        self.log(id).list_local_offset(query, current_leader_epoch).await
    }

    #[deprecated(note = "use `log(id).load_local_offsets`")]
    pub async fn load_end_offsets(self: &Rc<Self>, id: PartitionId) -> Result<EndOffsets, ReadError> {
        self.log(id).load_local_offsets().await
    }

    #[deprecated(note = "use `log(id).local_facts`")]
    pub async fn local_facts(
        self: &Rc<Self>,
        id: PartitionId,
        epoch: LeaderEpoch,
        policy: Policy,
    ) -> Result<LocalFacts, ReadError> {
        self.log(id).local_facts(epoch, policy).await
    }

    #[deprecated(note = "use `log(id).size`")]
    pub async fn log_size(self: &Rc<Self>, id: PartitionId) -> Result<u64, ReadError> {
        self.log(id).size().await
    }

    #[deprecated(note = "use `log(id).local_epoch_end`")]
    pub async fn offset_for_leader_epoch(
        self: &Rc<Self>,
        id: PartitionId,
        epoch: LeaderEpoch,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<EpochEnd, ReadError> {
        self.log(id).local_epoch_end(epoch, current_leader_epoch).await
    }

    #[deprecated(note = "use `log(id).plan_truncation`")]
    pub async fn plan_truncation(
        self: &Rc<Self>,
        id: PartitionId,
        diverged: Diverged,
    ) -> Result<PlannedTruncation, ReadError> {
        self.log(id).plan_truncation(diverged).await
    }

    #[deprecated(note = "use `log(id).producers`")]
    pub async fn producers(self: &Rc<Self>, id: PartitionId) -> Result<Vec<ProducerInfo>, ReadError> {
        self.log(id).producers().await
    }

    #[deprecated(note = "use `log(id).read_local`")]
    pub async fn read(self: &Rc<Self>, id: PartitionId, request: ReadRequest) -> Result<ReadResult, ReadError> {
        self.log(id).read_local(request).await
    }

    #[deprecated(note = "use `log(id).set_aside_and_truncate`")]
    pub async fn set_aside_and_truncate(
        self: &Rc<Self>,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        diverged: Diverged,
        from: Offset,
    ) -> Result<(), ReadError> {
        self.log(id).set_aside_and_truncate(leader_epoch, diverged, from).await
    }

    #[deprecated(note = "use `log(id).start_load`")]
    pub fn start_load(self: &Rc<Self>, id: PartitionId) {
        self.log(id).start_load();
    }

    #[deprecated(note = "use `log(id).take_over_producers`")]
    pub async fn take_over_producers(
        self: &Rc<Self>,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        start: Offset,
        snapshot: Bytes,
    ) -> Result<(), ReadError> {
        self.log(id).take_over_producers(leader_epoch, start, snapshot).await
    }

    #[deprecated(note = "use `log(id).truncate`")]
    pub async fn truncate(self: &Rc<Self>, id: PartitionId, to: Offset) -> Result<EndOffsets, ReadError> {
        self.log(id).truncate(to).await
    }

    #[deprecated(note = "use `log(id).truncate_to`")]
    pub async fn truncate_to(
        self: &Rc<Self>,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        diverged: Diverged,
    ) -> Result<(Offset, LeaderEpoch), ReadError> {
        self.log(id).truncate_to(leader_epoch, diverged).await
    }

    #[deprecated(note = "use `log(id).txn_state`")]
    pub async fn txn_state(
        self: &Rc<Self>,
        id: PartitionId,
        producer: TxnProducer,
        now_ms: i64,
    ) -> Result<TxnState, ReadError> {
        self.log(id).txn_state(producer, now_ms).await
    }
}

// The tests of this crate use these as shorthands.
impl<R: Runtime> LogStore<R> {
    #[cfg_attr(not(test), deprecated(note = "use `log(id).append`"))]
    pub fn append(
        self: &Rc<Self>,
        id: PartitionId,
        records: BytesMut,
        origin: AppendOrigin,
    ) -> impl Future<Output = Result<Appended, AppendError>> + use<R> {
        self.append_transactional(id, records, origin, TxnAppend::default())
    }

    #[cfg_attr(not(test), deprecated(note = "use `log(id).receive_fetched`"))]
    pub fn append_fetched(
        self: &Rc<Self>,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        records: Bytes,
    ) -> impl Future<Output = Result<(Offset, LeaderEpoch), AppendError>> + 'static {
        let received = self.receive_fetched(id, leader_epoch, records, LeadingGap::Accept);
        async move { received.await?.await }
    }

    #[cfg_attr(not(test), deprecated(note = "use `log(id).append`"))]
    pub fn append_transactional(
        self: &Rc<Self>,
        id: PartitionId,
        records: BytesMut,
        origin: AppendOrigin,
        txn: TxnAppend,
    ) -> impl Future<Output = Result<Appended, AppendError>> + use<R> {
        let appending = self.log(id).append(Append::batch(records, origin, txn));
        async move { appending.await.map(|(appended, _)| appended) }
    }
}

// A `PartitionLog` needs the `Rc` of its store. These do not get that, so they call the parts as it does.
impl<R: Runtime> LogStore<R> {
    #[deprecated(note = "use `log(id).appended_end`")]
    pub fn appended_end(&self, id: PartitionId) -> Option<i64> {
        self.partitions.get_active(id)?.with(|log| log.end())
    }

    #[deprecated(note = "use `log(id).bytes_from`")]
    pub fn bytes_from(&self, id: PartitionId, offset: Offset) -> u64 {
        self.reader.bytes_from(id, offset)
    }

    #[deprecated(note = "use `log(id).check_txn_batch`")]
    pub fn check_txn_batch(
        &self,
        id: PartitionId,
        producer: (ProducerId, ProducerEpoch),
        guard: Option<VerificationGuard>,
    ) -> Result<(), ErrorCode> {
        self.appender.check_txn_batch(id, producer, guard)
    }

    #[deprecated(note = "use `log(id).compacted_end`")]
    pub fn compacted_end(&self, id: PartitionId) -> Option<Offset> {
        self.partitions.get_active(id)?.with(|log| log.compacted_end()).flatten().map(Offset)
    }

    #[deprecated(note = "use `log(id).deleted_by_all`")]
    pub async fn deleted_by_all(&self, id: PartitionId, start: Offset) -> Result<(), ReadError> {
        self.replicas.deleted_by_all(id, start).await
    }

    #[deprecated(note = "use `log(id).local_end_offsets`")]
    pub fn end_offsets(&self, id: PartitionId) -> Option<EndOffsets> {
        self.partitions.get_active(id)?.with(|log| log.ends())
    }

    #[deprecated(note = "use `log(id).favour`")]
    pub fn favour(&self, id: PartitionId, now: Monotonic) {
        self.commits.favour(id, now);
    }

    #[deprecated(note = "use `log(id).give_up_damaged`")]
    pub fn give_up_damaged(&self, id: PartitionId, is_given_up: bool) {
        self.replicas.give_up_damaged(id, is_given_up);
    }

    #[deprecated(note = "use `log(id).is_here`")]
    pub fn has(&self, id: PartitionId) -> bool {
        self.partitions.get_active(id).is_some()
    }

    #[deprecated(note = "use `log(id).defer_compaction` and `log(id).leader_epochs`")]
    pub fn hold_for_backup(&self, id: PartitionId) -> (Option<Rc<()>>, Option<LeaderEpochs>) {
        let Some(partition) = self.partitions.get(id) else { return (None, None) };
        let is_compacted = partition.spec.borrow().config.compacted;
        (is_compacted.then(|| self.cleaner_queue.defer(id)), partition.with(|log| log.epochs().clone()))
    }

    #[deprecated(note = "use `log(id).is_given_up`")]
    pub fn is_given_up(&self, id: PartitionId) -> bool {
        self.damage.is_given_up(id)
    }

    #[deprecated(note = "use `log(id).lacks_producers`")]
    pub fn lacks_producers(&self, id: PartitionId) -> bool {
        self.replicas.lacks_producers(id)
    }

    #[deprecated(note = "use `log(id).moves_away`")]
    pub fn moves_away(&self, id: PartitionId) {
        self.partitions.moves_away(id, self.rt.now());
    }

    #[deprecated(note = "use `log(id).producers_before`")]
    pub fn producers_before(&self, id: PartitionId, start: Offset) -> Option<Bytes> {
        self.replicas.producers_before(id, start)
    }

    #[deprecated(note = "use `log(id).receive_fetched`")]
    pub fn receive_fetched(
        &self,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        records: Bytes,
        gap: LeadingGap,
    ) -> impl Future<
        Output = Result<impl Future<Output = Result<(Offset, LeaderEpoch), AppendError>> + use<R>, AppendError>,
    > + use<R> {
        Rc::clone(&self.replicas).receive_fetched(id, leader_epoch, records, false, (gap, Offset(0)))
    }

    #[deprecated(note = "use `log(id).refuse_waiting`")]
    pub fn refuse_waiting(&self, id: PartitionId, message: &str) {
        self.replicas.refuse_waiting(id, message);
    }

    #[deprecated(note = "use `log(id).set_followers_begin`")]
    pub fn set_followers_begin(&self, id: PartitionId, leader_epoch: LeaderEpoch, begin: Offset) {
        self.replicas.set_followers_begin(id, leader_epoch, begin);
    }

    #[deprecated(note = "use `log(id).set_high_watermark`")]
    pub fn set_high_watermark(&self, id: PartitionId, leader_epoch: LeaderEpoch, to: Offset) {
        self.replicas.set_high_watermark(id, leader_epoch, to);
    }

    #[deprecated(note = "use `log(id).set_low_watermark`")]
    pub fn set_low_watermark(&self, id: PartitionId, leader_epoch: LeaderEpoch, to: Offset) {
        self.replicas.set_low_watermark(id, leader_epoch, to);
    }

    #[deprecated(note = "use `log(id).take_back`")]
    pub fn take_back(&self, id: PartitionId) -> bool {
        self.take_back_departed(id)
    }

    #[deprecated(note = "use `log(id).takes_at_once`")]
    pub fn takes_at_once(&self, id: PartitionId, records: &[u8]) -> bool {
        self.appender.takes_at_once(id, records)
    }
}

#[deprecated(note = "use `LogStore::log`")]
#[non_exhaustive]
pub struct Rewinder<R: Runtime>(Rc<Replicas<R>>);

impl<R: Runtime> std::fmt::Debug for Rewinder<R> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Rewinder").finish_non_exhaustive()
    }
}

impl<R: Runtime> From<&LogStore<R>> for Rewinder<R> {
    fn from(store: &LogStore<R>) -> Self {
        Self(Rc::clone(&store.replicas))
    }
}

impl<R: Runtime> Rewinder<R> {
    #[deprecated(note = "use `log(id).set_aside`")]
    pub async fn set_aside(
        &self,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        from: Offset,
    ) -> Result<(PathBuf, Range<Offset>), ReadError> {
        self.0.set_aside(id, leader_epoch, from).await
    }

    #[deprecated(note = "use `log(id).rewind`")]
    pub async fn rewind(&self, id: PartitionId, leader_epoch: LeaderEpoch, to: Offset) -> Result<(), ReadError> {
        self.0.rewind(id, leader_epoch, to).await
    }
}
