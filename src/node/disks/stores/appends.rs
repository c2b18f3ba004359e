//! Appends to several partitions at once. One store takes them in one call, and several stores one by one.

use super::{Layout, Stores};
use bytes::BytesMut;
use coreline_formats::ids::{Offset, PartitionId};
use coreline_store::{Append, AppendError, AppendOrigin, Committed, LogStore, Patience, TxnAppend, TxnMarker};
use futures_util::future::Either;
use std::pin::pin;
use std::rc::Rc;

async fn in_turn<T>(writes: Vec<impl Future<Output = T>>) -> Vec<T> {
    let mut results = Vec::with_capacity(writes.len());
    for write in writes {
        results.push(write.await);
    }
    results
}

impl Stores {
    /// See [`LogStore::append_each`].
    pub(crate) fn append_each<I: ExactSizeIterator<Item = (PartitionId, BytesMut, TxnAppend)>>(
        &self,
        appends: I,
        origin: AppendOrigin,
    ) -> impl Future<Output = Vec<Committed>> + 'static {
        if let Layout::One(store) = &self.0 {
            return Either::Left(store.append_each(appends, origin));
        }
        let begun = appends.map(|(id, records, txn)| self.log(id).append(Append::batch(records, origin, txn)));
        Either::Right(Box::pin(in_turn(begun.collect())))
    }

    /// See [`LogStore::prefetch`].
    #[inline]
    pub(crate) fn prefetch(&self, done: usize, next: impl ExactSizeIterator<Item = PartitionId>) {
        if let Layout::One(store) = &self.0 {
            store.prefetch(done, next);
        }
    }

    /// See [`LogStore::write_txn_markers`].
    pub(crate) fn write_txn_markers(
        &self,
        markers: Vec<TxnMarker>,
        now_ms: i64,
    ) -> impl Future<Output = Vec<Result<Offset, AppendError>>> + 'static {
        if let Layout::One(store) = &self.0 {
            return Either::Left(store.write_txn_markers(markers, now_ms));
        }
        let begin = |marker: TxnMarker| {
            let begun = self
                .log(marker.partition)
                .accepting()
                .map(|(store, alarm)| (store.write_txn_markers(vec![marker], now_ms), alarm.cloned()));
            async move {
                let mut offsets = match begun? {
                    (written, None) => written.await,
                    (written, Some(alarm)) => alarm.watch(Patience::UntilHung, pin!(written)).await?,
                };
                offsets.pop().expect("an answer for the marker")
            }
        };
        Either::Right(Box::pin(in_turn(markers.into_iter().map(begin).collect())))
    }

    /// Returns the store that has all these partitions. One group commit is on one disk.
    fn common(&self, mut ids: impl Iterator<Item = PartitionId>) -> Option<&Rc<LogStore>> {
        if let Layout::One(store) = &self.0 {
            return Some(store);
        }
        let store_of = |id| Some(self.log(id).accepting().ok()?.0);
        let first = store_of(ids.next()?)?;
        ids.all(|id| store_of(id).is_some_and(|store| Rc::ptr_eq(store, first))).then_some(first)
    }

    /// See [`LogStore::can_join`].
    pub(crate) fn can_join(&self, ids: &[PartitionId], bytes: usize) -> bool {
        self.common(ids.iter().copied()).is_some_and(|store| store.can_join(ids, bytes))
    }

    /// See [`LogStore::join`].
    pub fn join(&self, ids: &[PartitionId], bytes: usize) {
        self.common(ids.iter().copied()).into_iter().for_each(|store| store.join(ids, bytes));
    }

    /// See [`LogStore::append_markers`].
    pub(crate) fn append_markers(&self, markers: Vec<TxnMarker>, now_ms: i64) -> bool {
        let store = self.common(markers.iter().map(|marker| marker.partition));
        store.is_some_and(|store| store.append_markers(markers, now_ms))
    }

    /// Returns true if new batches would wait for a group commit on this disk.
    pub(crate) fn is_committing(&self, disk: u16) -> bool {
        match &self.0 {
            Layout::One(store) => store.is_committing(),
            Layout::Several(shard) => shard.live(disk).is_some_and(|store| store.is_committing()),
        }
    }
}
