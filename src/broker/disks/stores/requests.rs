//! Appends, reads and replication: calls about partitions that the shard has.

use super::{Layout, Routed, Stores};
use crate::disks::alarm::{Alarm, Patience};
use bytes::{Bytes, BytesMut};
use coreline_cluster::replication::truncation::PlannedTruncation;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId, ProducerEpoch, ProducerId};
use coreline_formats::log::journal::salvage::LogEnd;
use coreline_io::{Monotonic, Runtime};
use coreline_store::{
    AppendError, AppendOrigin, Appended, CommitTimes, CompactionState, Diverged, LeadingGap, LogStore, MirroredBatches,
    ProducerInfo, ReadError, Rewinder, TxnAppend, TxnMarker, TxnProducer, TxnState, UntilCommitted, VerificationGuard,
};
use futures_util::future::Either;
use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;

/// Defines methods that call the store of a partition. Without one, they do nothing.
macro_rules! routed {
    ($find:ident: $(fn $name:ident(id $(, $argument:ident: $type:ty)*) $(-> $result:ty)?;)*) => {$(
        #[doc = concat!("See [`LogStore::", stringify!($name), "`].")]
        #[inline]
        pub fn $name(&self, id: PartitionId $(, $argument: $type)*) $(-> $result)? {
            match self.$find(id) {
                Some((store, _)) => store.$name(id $(, $argument)*),
                None => Default::default(),
            }
        }
    )*};
}

/// Defines methods that wait for the store of a partition, with this patience.
macro_rules! awaited {
    ($patience:ident: $(fn $name:ident(id $(, $argument:ident: $type:ty)*) -> $result:ty;)*) => {$(
        #[doc = concat!("See [`LogStore::", stringify!($name), "`].")]
        ///
        /// # Errors
        /// As there; `KAFKA_STORAGE_ERROR` if the partition's disk is offline.
        pub async fn $name(&self, id: PartitionId $(, $argument: $type)*) -> Result<$result, ReadError> {
            let (store, alarm) = self.of(id).ok_or_else(|| self.refusal(id))?;
            let work = pin!(store.$name(id $(, $argument)*));
            match alarm {
                None => work.await,
                Some(alarm) => alarm.watch(Patience::$patience, work).await?,
            }
        }
    )*};
}

pub(super) use routed;

type Committed = Result<(Appended, CommitTimes), AppendError>;

/// Waits for a write that has begun, unless it was refused.
async fn watched<T>(
    begun: Result<(impl Future<Output = Result<T, AppendError>>, Option<Rc<Alarm>>), ReadError>,
    patience: Patience,
) -> Result<T, AppendError> {
    match begun? {
        (write, None) => write.await,
        (write, Some(alarm)) => alarm.watch(patience, pin!(write)).await?,
    }
}

async fn in_turn<T>(writes: Vec<impl Future<Output = T>>) -> Vec<T> {
    let mut results = Vec::with_capacity(writes.len());
    for write in writes {
        results.push(write.await);
    }
    results
}

impl<R: Runtime> Stores<R> {
    routed! { of:
        fn has(id) -> bool;
        fn start_load(id);
        fn bytes_from(id, offset: Offset) -> u64;
        fn lacks_producers(id) -> bool;
        fn producers_before(id, start: Offset) -> Option<Bytes>;
        fn set_high_watermark(id, leader_epoch: LeaderEpoch, to: Offset);
        fn set_low_watermark(id, leader_epoch: LeaderEpoch, to: Offset);
        fn set_followers_begin(id, leader_epoch: LeaderEpoch, begin: Offset);
        fn refuse_waiting(id, message: &str);
    }

    routed! { appending:
        fn favour(id, now: Monotonic);
        fn appended_end(id) -> Option<i64>;
        fn takes_at_once(id, records: &[u8]) -> bool;
    }

    #[cfg(test)]
    routed! { appending:
        fn pending_appends(id) -> usize;
    }

    awaited! { UntilHung:
        fn producers(id) -> Vec<ProducerInfo>;
        fn log_size(id) -> u64;
        fn txn_state(id, producer: TxnProducer, now_ms: i64) -> TxnState;
        fn extent(id) -> (LogEnd, Offset);
        fn find_divergence(id, epoch: LeaderEpoch, end: (Offset, LeaderEpoch), may_lead: bool) -> Option<Diverged>;
    }

    awaited! { UntilOffline:
        fn deleted_by_all(id, start: Offset) -> ();
        fn compact_now(id) -> CompactionState;
        fn compaction_state(id) -> CompactionState;
        fn committed_end(id) -> (Offset, LeaderEpoch);
        fn plan_truncation(id, diverged: Diverged) -> PlannedTruncation;
        fn truncate_to(id, leader_epoch: LeaderEpoch, diverged: Diverged) -> (Offset, LeaderEpoch);
        fn set_aside_and_truncate(id, leader_epoch: LeaderEpoch, diverged: Diverged, from: Offset) -> ();
        fn follow_log_start(id, leader_epoch: LeaderEpoch, start: Offset) -> ();
        fn take_over_producers(id, leader_epoch: LeaderEpoch, start: Offset, snapshot: Bytes) -> ();
    }

    /// Works with the [`Rewinder`] of the store of a partition.
    ///
    /// # Errors
    /// Those of `work`; `KAFKA_STORAGE_ERROR` if the partition's disk is offline.
    pub async fn with_rewinder<T>(
        &self,
        id: PartitionId,
        work: impl AsyncFnOnce(Rewinder<R>) -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        self.with_part(id, work).await
    }

    /// As [`Self::with_rewinder`], for any part of the store that has a type of its own.
    ///
    /// # Errors
    /// As there.
    pub async fn with_part<P: for<'a> From<&'a LogStore<R>>, T>(
        &self,
        id: PartitionId,
        work: impl AsyncFnOnce(P) -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        let (store, alarm) = self.of(id).ok_or_else(|| self.refusal(id))?;
        let work = pin!(work(P::from(&**store)));
        match alarm {
            None => work.await,
            Some(alarm) => alarm.watch(Patience::UntilOffline, work).await?,
        }
    }

    /// Returns the store for an append whose caller has this patience. Appends do not pile up behind a write that hangs.
    #[inline]
    fn accepting(&self, id: PartitionId, patience: Patience) -> Result<Routed<'_, R>, ReadError> {
        let (store, alarm) = self.appending(id).ok_or_else(|| self.refusal(id))?;
        alarm.map_or(Ok(()), |alarm| alarm.check(patience))?;
        Ok((store, alarm))
    }

    /// See [`LogStore::append_counted`]. After `KAFKA_STORAGE_ERROR` from a disk that hangs, the records may be in the log.
    pub fn append_counted<'a>(
        &'a self,
        id: PartitionId,
        records: BytesMut,
        origin: AppendOrigin,
        txn: TxnAppend,
        until_committed: Option<UntilCommitted>,
    ) -> impl Future<Output = Committed> + use<R> {
        let begin = |(store, alarm): Routed<'a, R>| {
            let Some(alarm) = alarm else {
                return Either::Left(store.append_counted(id, records, origin, txn, until_committed));
            };
            // The request memory is that of the shard. A disk that never commits must not keep it from the others.
            let held = Rc::new(Cell::new(until_committed));
            let (alarm, in_store) = (Rc::clone(alarm), Rc::downgrade(&held));
            let appending = store.append_counted(id, records, origin, txn, Some(held));
            Either::Right(Box::pin(async move {
                let committed = watched(Ok((appending, Some(alarm))), Patience::UntilHung).await;
                drop(in_store.upgrade().map(|held| held.take()));
                committed
            }))
        };
        watched(self.accepting(id, Patience::UntilHung).map(|routed| (begin(routed), None)), Patience::UntilHung)
    }

    /// See [`LogStore::append_timed`]. For coordinators, which must know what is in their logs.
    pub fn append_timed<'a>(
        &'a self,
        id: PartitionId,
        records: BytesMut,
        origin: AppendOrigin,
        txn: TxnAppend,
    ) -> impl Future<Output = Committed> + use<R> {
        let begin = |(store, alarm): Routed<'a, R>| (store.append_timed(id, records, origin, txn), alarm.cloned());
        watched(self.accepting(id, Patience::UntilHung).map(begin), Patience::UntilOffline)
    }

    /// See [`LogStore::append_mirrored`].
    pub fn append_mirrored<'a>(
        &'a self,
        id: PartitionId,
        batches: MirroredBatches,
        origin: AppendOrigin,
    ) -> impl Future<Output = Result<Appended, AppendError>> + use<R> {
        let begin = |(store, alarm): Routed<'a, R>| (store.append_mirrored(id, batches, origin), alarm.cloned());
        watched(self.accepting(id, Patience::UntilHung).map(begin), Patience::UntilHung)
    }

    /// See [`LogStore::append_each`].
    pub fn append_each<I: ExactSizeIterator<Item = (PartitionId, BytesMut, TxnAppend)>>(
        &self,
        appends: I,
        origin: AppendOrigin,
    ) -> impl Future<Output = Vec<Committed>> + 'static {
        if let Layout::One(store) = &self.0 {
            return Either::Left(store.append_each(appends, origin));
        }
        let begun = appends.map(|(id, records, txn)| self.append_counted(id, records, origin, txn, None));
        Either::Right(Box::pin(in_turn(begun.collect())))
    }

    /// See [`LogStore::prefetch`].
    #[inline]
    pub fn prefetch(&self, done: usize, next: impl ExactSizeIterator<Item = PartitionId>) {
        if let Layout::One(store) = &self.0 {
            store.prefetch(done, next);
        }
    }

    /// See [`LogStore::write_txn_markers`].
    pub fn write_txn_markers(
        &self,
        markers: Vec<TxnMarker>,
        now_ms: i64,
    ) -> impl Future<Output = Vec<Result<Offset, AppendError>>> + 'static {
        if let Layout::One(store) = &self.0 {
            return Either::Left(store.write_txn_markers(markers, now_ms));
        }
        let begin = |marker: TxnMarker| {
            let begun = self.accepting(marker.partition, Patience::UntilHung).map(|(store, alarm)| {
                let written = store.write_txn_markers(vec![marker], now_ms);
                (async move { written.await.pop().expect("an answer for the marker") }, alarm.cloned())
            });
            watched(begun, Patience::UntilHung)
        };
        Either::Right(Box::pin(in_turn(markers.into_iter().map(begin).collect())))
    }

    /// Returns the store that has all these partitions. One group commit is on one disk.
    fn common(&self, mut ids: impl Iterator<Item = PartitionId>) -> Option<&Rc<LogStore<R>>> {
        if let Layout::One(store) = &self.0 {
            return Some(store);
        }
        let store_of = |id| Some(self.accepting(id, Patience::UntilHung).ok()?.0);
        let first = store_of(ids.next()?)?;
        ids.all(|id| store_of(id).is_some_and(|store| Rc::ptr_eq(store, first))).then_some(first)
    }

    /// See [`LogStore::can_join`].
    pub fn can_join(&self, ids: &[PartitionId], bytes: usize) -> bool {
        self.common(ids.iter().copied()).is_some_and(|store| store.can_join(ids, bytes))
    }

    /// See [`LogStore::join`].
    pub fn join(&self, ids: &[PartitionId], bytes: usize) {
        self.common(ids.iter().copied()).into_iter().for_each(|store| store.join(ids, bytes));
    }

    /// See [`LogStore::append_markers`].
    pub fn append_markers(&self, markers: Vec<TxnMarker>, now_ms: i64) -> bool {
        let store = self.common(markers.iter().map(|marker| marker.partition));
        store.is_some_and(|store| store.append_markers(markers, now_ms))
    }

    /// See [`LogStore::check_txn_batch`].
    ///
    /// # Errors
    /// As there.
    pub fn check_txn_batch(
        &self,
        id: PartitionId,
        producer: (ProducerId, ProducerEpoch),
        guard: Option<VerificationGuard>,
    ) -> Result<(), ErrorCode> {
        self.appending(id).map_or(Ok(()), |(store, _)| store.check_txn_batch(id, producer, guard))
    }

    /// See [`LogStore::receive_fetched`].
    ///
    /// # Errors
    /// As there; `KAFKA_STORAGE_ERROR` if the partition's disk is offline.
    pub async fn receive_fetched(
        &self,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        records: Bytes,
        gap: LeadingGap,
    ) -> Result<impl Future<Output = Result<(Offset, LeaderEpoch), AppendError>> + use<R>, AppendError> {
        let (store, alarm) = self.of(id).ok_or_else(|| self.refusal(id))?;
        let receiving = pin!(store.receive_fetched(id, leader_epoch, records, gap));
        let commit = match alarm {
            None => receiving.await?,
            Some(alarm) => alarm.watch(Patience::UntilOffline, receiving).await??,
        };
        Ok(watched(Ok((commit, alarm.cloned())), Patience::UntilOffline))
    }

    /// Returns true if new batches would wait for a group commit on this disk.
    #[must_use]
    pub fn is_committing(&self, disk: u16) -> bool {
        match &self.0 {
            Layout::One(store) => store.is_committing(),
            Layout::Several(shard) => shard.live(disk).is_some_and(|store| store.is_committing()),
        }
    }

    /// Returns true if the disk of a partition [is full](LogStore::disk_is_full).
    #[must_use]
    pub fn disk_is_full_for(&self, id: PartitionId) -> bool {
        self.of(id).is_some_and(|(store, _)| store.disk_is_full())
    }
}
