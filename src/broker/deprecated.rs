//! What earlier releases exported, on top of what has replaced it. Nothing in the product calls it.

#![allow(missing_docs, reason = "each deprecation names the item that has the documentation")]
#![allow(deprecated, reason = "these items refer to each other")]

use crate::controller::Controller;
use crate::cores::connection_hand_over::ConnectionMover;
use crate::disks::Stores;
use crate::security::quota_usage::Usage;
use bytes::{Bytes, BytesMut};
use coreline_cluster::controller::NamedAddress;
use coreline_cluster::replication::truncation::PlannedTruncation;
use coreline_config::Endpoint;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId, ProducerEpoch, ProducerId};
use coreline_formats::log::journal::salvage::LogEnd;
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_formats::log::transaction_verification::{TxnProducer, VerificationGuard};
use coreline_io::{Monotonic, Runtime};
use coreline_security::quota::QuotaKey;
use coreline_shards::ShardId;
use coreline_store::{
    Append, AppendError, AppendOrigin, Appended, CommitHook, Committed, CompactionState, Diverged, EndOffsets,
    EpochEnd, LeadingGap, MarkerHook, MirroredBatches, OfferHook, OffsetFound, OffsetQuery, Patience, ProducerInfo,
    ReadError, ReadRequest, ReadResult, Rewinder, TxnAppend, TxnState, UntilCommitted,
};
use std::pin::pin;
use std::rc::Rc;

impl<R: Runtime> Controller<R> {
    #[deprecated(note = "use the cluster id in the `ClusterImage`")]
    pub fn cluster_id(&self) -> String {
        self.directory().cluster_id()
    }

    #[deprecated(note = "use the broker's epoch in the `ClusterImage`")]
    pub fn epoch(&self) -> Option<i64> {
        self.broker().epoch()
    }

    #[deprecated(note = "`server` does this for the node that it runs")]
    pub async fn register(&self, address: Endpoint, listeners: Vec<NamedAddress>) -> Result<(), CommandError> {
        self.broker().register(address, listeners).await
    }

    #[deprecated(note = "`server` does this for the node that it runs")]
    pub async fn send_heartbeats(self: Rc<Self>) {
        Rc::clone(self.broker()).send_heartbeats().await;
    }

    #[deprecated(note = "`server` does this for the node that it runs")]
    pub async fn served(&self) {
        self.broker().served().await;
    }

    #[deprecated(note = "`server` does this for the node that it runs")]
    pub async fn stop_serving(&self) {
        self.broker().stop_serving().await;
    }

    #[deprecated(note = "`server` does this for the node that it runs")]
    pub async fn watch_disk(self: Rc<Self>, is_full: impl AsyncFn() -> bool) {
        Rc::clone(self.broker()).watch_disk(is_full).await;
    }
}

impl ConnectionMover {
    #[deprecated(note = "compare with the shard that `new` was given")]
    pub fn is_here(&self, shard: ShardId) -> bool {
        shard == self.here
    }
}

impl Usage {
    #[deprecated(note = "use `may_deliver`")]
    pub fn count_fetched(&self, bytes: usize, now: Monotonic) {
        self.spend(QuotaKey::ConsumerByteRate, now, bytes as f64);
    }
}

impl<R: Runtime> Stores<R> {
    #[deprecated(note = "use `log(id).append`")]
    pub fn append_counted(
        &self,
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
        &self,
        id: PartitionId,
        batches: MirroredBatches,
        origin: AppendOrigin,
    ) -> impl Future<Output = Result<Appended, AppendError>> + use<R> {
        let appending = self.log(id).append(Append::mirrored(batches, origin));
        async move { appending.await.map(|(appended, _)| appended) }
    }

    #[deprecated(note = "use `log(id).append`")]
    pub fn append_timed(
        &self,
        id: PartitionId,
        records: BytesMut,
        origin: AppendOrigin,
        txn: TxnAppend,
    ) -> impl Future<Output = Committed> + use<R> {
        self.log(id).append(Append::batch(records, origin, txn).until_offline())
    }

    #[deprecated(note = "use `log(id).appended_end`")]
    pub fn appended_end(&self, id: PartitionId) -> Option<i64> {
        self.log(id).appended_end()
    }

    #[deprecated(note = "use `log(id).bytes_from`")]
    pub fn bytes_from(&self, id: PartitionId, offset: Offset) -> u64 {
        self.log(id).bytes_from(offset)
    }

    #[deprecated(note = "use `log(id).check_txn_batch`")]
    pub fn check_txn_batch(
        &self,
        id: PartitionId,
        producer: (ProducerId, ProducerEpoch),
        guard: Option<VerificationGuard>,
    ) -> Result<(), ErrorCode> {
        self.log(id).check_txn_batch(producer, guard)
    }

    #[deprecated(note = "use `log(id).committed_end`")]
    pub async fn committed_end(&self, id: PartitionId) -> Result<(Offset, LeaderEpoch), ReadError> {
        self.log(id).committed_end().await
    }

    #[deprecated(note = "use `log(id).compact_now`")]
    pub async fn compact_now(&self, id: PartitionId) -> Result<CompactionState, ReadError> {
        self.log(id).compact_now().await
    }

    #[deprecated(note = "use `log(id).compaction_state`")]
    pub async fn compaction_state(&self, id: PartitionId) -> Result<CompactionState, ReadError> {
        self.log(id).compaction_state().await
    }

    #[deprecated(note = "use `log(id).delete_records`")]
    pub async fn delete_records(&self, id: PartitionId, to: Offset) -> Result<Offset, ReadError> {
        self.log(id).delete_records(to).await
    }

    #[deprecated(note = "use `log(id).deleted_by_all`")]
    pub async fn deleted_by_all(&self, id: PartitionId, start: Offset) -> Result<(), ReadError> {
        self.log(id).deleted_by_all(start).await
    }

    #[deprecated(note = "use `log(id).disk_is_full`")]
    pub fn disk_is_full_for(&self, id: PartitionId) -> bool {
        self.log(id).disk_is_full()
    }

    #[deprecated(note = "use `log(id).end_offsets`")]
    pub fn end_offsets(&self, id: PartitionId) -> Option<EndOffsets> {
        self.log(id).end_offsets()
    }

    #[deprecated(note = "use `log(id).extent`")]
    pub async fn extent(&self, id: PartitionId) -> Result<(LogEnd, Offset), ReadError> {
        self.log(id).extent().await
    }

    #[deprecated(note = "use `log(id).favour`")]
    pub fn favour(&self, id: PartitionId, now: Monotonic) {
        self.log(id).favour(now);
    }

    #[deprecated(note = "use `log(id).find_divergence`")]
    pub async fn find_divergence(
        &self,
        id: PartitionId,
        epoch: LeaderEpoch,
        end: (Offset, LeaderEpoch),
        may_lead: bool,
    ) -> Result<Option<Diverged>, ReadError> {
        self.log(id).find_divergence(epoch, end, may_lead).await
    }

    #[deprecated(note = "use `log(id).follow_log_start`")]
    pub async fn follow_log_start(
        &self,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        start: Offset,
    ) -> Result<(), ReadError> {
        self.log(id).follow_log_start(leader_epoch, start).await
    }

    #[deprecated(note = "use `log(id).give_up_damaged`")]
    pub fn give_up_damaged(&self, id: PartitionId, is_given_up: bool) {
        self.log(id).give_up_damaged(is_given_up);
    }

    #[deprecated(note = "use `log(id).is_here`")]
    pub fn has(&self, id: PartitionId) -> bool {
        self.log(id).is_here()
    }

    #[deprecated(note = "use `log(id).defer_compaction` and `log(id).leader_epochs`")]
    pub fn hold_for_backup(&self, id: PartitionId) -> (Option<Rc<()>>, Option<LeaderEpochs>) {
        (self.log(id).defer_compaction(), self.log(id).leader_epochs())
    }

    #[deprecated(note = "use `log(id).is_given_up`")]
    pub fn is_given_up(&self, id: PartitionId) -> bool {
        self.log(id).is_given_up()
    }

    #[deprecated(note = "use `log(id).lacks_producers`")]
    pub fn lacks_producers(&self, id: PartitionId) -> bool {
        self.log(id).lacks_producers()
    }

    #[deprecated(note = "use `log(id).list_offset`")]
    pub async fn list_offset(
        &self,
        id: PartitionId,
        query: OffsetQuery,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<Option<OffsetFound>, ReadError> {
        self.log(id).list_offset(query, current_leader_epoch).await
    }

    #[deprecated(note = "use `log(id).load_end_offsets`")]
    pub async fn load_end_offsets(&self, id: PartitionId) -> Result<EndOffsets, ReadError> {
        self.log(id).load_end_offsets().await
    }

    #[deprecated(note = "use `log(id).local_end_offsets`")]
    pub fn local_end_offsets(&self, id: PartitionId) -> Option<EndOffsets> {
        self.log(id).local_end_offsets()
    }

    #[deprecated(note = "use `log(id).size`")]
    pub async fn log_size(&self, id: PartitionId) -> Result<u64, ReadError> {
        self.log(id).size().await
    }

    #[deprecated(note = "use `log(id).moves_away`")]
    pub fn moves_away(&self, id: PartitionId) {
        self.log(id).moves_away();
    }

    #[deprecated(note = "use `log(id).offset_for_leader_epoch`")]
    pub async fn offset_for_leader_epoch(
        &self,
        id: PartitionId,
        epoch: LeaderEpoch,
        current_leader_epoch: Option<LeaderEpoch>,
    ) -> Result<EpochEnd, ReadError> {
        self.log(id).offset_for_leader_epoch(epoch, current_leader_epoch).await
    }

    #[deprecated(note = "use `log(id).plan_truncation`")]
    pub async fn plan_truncation(&self, id: PartitionId, diverged: Diverged) -> Result<PlannedTruncation, ReadError> {
        self.log(id).plan_truncation(diverged).await
    }

    #[deprecated(note = "use `log(id).producers`")]
    pub async fn producers(&self, id: PartitionId) -> Result<Vec<ProducerInfo>, ReadError> {
        self.log(id).producers().await
    }

    #[deprecated(note = "use `log(id).producers_before`")]
    pub fn producers_before(&self, id: PartitionId, start: Offset) -> Option<Bytes> {
        self.log(id).producers_before(start)
    }

    #[deprecated(note = "use `log(id).read`")]
    pub fn read(&self, id: PartitionId, request: ReadRequest) -> impl Future<Output = Result<ReadResult, ReadError>> {
        self.log(id).read(request)
    }

    #[deprecated(note = "use `log(id).receive_fetched`")]
    pub async fn receive_fetched(
        &self,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        records: Bytes,
        gap: LeadingGap,
    ) -> Result<impl Future<Output = Result<(Offset, LeaderEpoch), AppendError>> + use<R>, AppendError> {
        self.log(id).receive_fetched(leader_epoch, records, gap).await
    }

    #[deprecated(note = "use `log(id).refuse_waiting`")]
    pub fn refuse_waiting(&self, id: PartitionId, message: &str) {
        self.log(id).refuse_waiting(message);
    }

    #[deprecated(note = "use `log(id).set_aside_and_truncate`")]
    pub async fn set_aside_and_truncate(
        &self,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        diverged: Diverged,
        from: Offset,
    ) -> Result<(), ReadError> {
        self.log(id).set_aside_and_truncate(leader_epoch, diverged, from).await
    }

    #[deprecated(note = "use `log(id).set_followers_begin`")]
    pub fn set_followers_begin(&self, id: PartitionId, leader_epoch: LeaderEpoch, begin: Offset) {
        self.log(id).set_followers_begin(leader_epoch, begin);
    }

    #[deprecated(note = "use `log(id).set_high_watermark`")]
    pub fn set_high_watermark(&self, id: PartitionId, leader_epoch: LeaderEpoch, to: Offset) {
        self.log(id).set_high_watermark(leader_epoch, to);
    }

    #[deprecated(note = "use `log(id).set_low_watermark`")]
    pub fn set_low_watermark(&self, id: PartitionId, leader_epoch: LeaderEpoch, to: Offset) {
        self.log(id).set_low_watermark(leader_epoch, to);
    }

    #[deprecated(note = "use `log(id).start_load`")]
    pub fn start_load(&self, id: PartitionId) {
        self.log(id).start_load();
    }

    #[deprecated(note = "use `log(id).take_back`")]
    pub fn take_back(&self, id: PartitionId) -> bool {
        self.log(id).take_back()
    }

    #[deprecated(note = "use `log(id).take_over_producers`")]
    pub async fn take_over_producers(
        &self,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        start: Offset,
        snapshot: Bytes,
    ) -> Result<(), ReadError> {
        self.log(id).take_over_producers(leader_epoch, start, snapshot).await
    }

    #[deprecated(note = "use `log(id).takes_at_once`")]
    pub fn takes_at_once(&self, id: PartitionId, records: &[u8]) -> bool {
        self.log(id).takes_at_once(records)
    }

    #[deprecated(note = "use `log(id).truncate_to`")]
    pub async fn truncate_to(
        &self,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        diverged: Diverged,
    ) -> Result<(Offset, LeaderEpoch), ReadError> {
        self.log(id).truncate_to(leader_epoch, diverged).await
    }

    #[deprecated(note = "use `log(id).txn_state`")]
    pub async fn txn_state(&self, id: PartitionId, producer: TxnProducer, now_ms: i64) -> Result<TxnState, ReadError> {
        self.log(id).txn_state(producer, now_ms).await
    }

    #[deprecated(note = "use `log(id).set_aside` and `log(id).rewind`")]
    pub async fn with_rewinder<T>(
        &self,
        id: PartitionId,
        work: impl AsyncFnOnce(Rewinder<R>) -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        let (store, alarm) = self.log(id).store().ok_or_else(|| self.log(id).refusal())?;
        let work = pin!(work(Rewinder::from(&**store)));
        match alarm {
            None => work.await,
            Some(alarm) => alarm.watch(Patience::UntilOffline, work).await?,
        }
    }

    #[deprecated(note = "call `LogStore::on_marker` in `set_up`")]
    pub fn on_marker(&self, hook: MarkerHook) {
        self.set_up(move |store| store.on_marker(Rc::clone(&hook)));
    }

    #[deprecated(note = "call `LogStore::on_commit` in `set_up`")]
    pub fn on_commit(&self, hook: CommitHook) {
        self.set_up(move |store| store.on_commit(Rc::clone(&hook)));
    }

    #[deprecated(note = "call `LogStore::offer_uncommitted` in `set_up`")]
    pub fn offer_uncommitted(&self, hook: OfferHook) {
        self.set_up(move |store| store.offer_uncommitted(Rc::clone(&hook)));
    }

    #[deprecated(note = "call `LogStore::count_activity` in `set_up`")]
    pub fn count_activity(&self, counted: bool) {
        self.set_up(move |store| store.count_activity(counted));
    }

    #[deprecated(note = "call `LogStore::keep_reserve` in `set_up`")]
    pub fn keep_reserve(&self) {
        self.set_up(move |store| store.keep_reserve());
    }

    #[deprecated(note = "call `LogStore::preallocate_journal` in `set_up`")]
    pub fn preallocate_journal(&self) {
        self.set_up(move |store| store.preallocate_journal());
    }
}
