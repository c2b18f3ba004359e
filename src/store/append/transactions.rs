//! Transaction markers, and the verification of transactional producers.

use crate::append::Appender;
use crate::partition::pending_appends::Payload;
use crate::types::{Acks, AppendError, AppendOrigin, ReadError, Role, TxnMarker, TxnState, not_leader};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{Offset, PartitionId, ProducerEpoch, ProducerId};
use coreline_formats::log::transaction_verification::{TxnProducer, VerificationGuard};
use coreline_io::TaskGroup;
use futures_util::FutureExt;
use std::rc::Rc;

impl Appender {
    /// See [`crate::LogStore::append_markers`].
    pub(crate) fn append_markers(self: &Rc<Self>, markers: Vec<TxnMarker>, now_ms: i64) -> bool {
        let origin = AppendOrigin { acks: Acks::All, now_ms };
        let mut all = true;
        for marker in markers {
            let mut wait = self.submit(marker.partition, Payload::Marker(marker), origin);
            let taken = (&mut wait).now_or_never().is_none();
            all &= taken;
            if taken && self.common.options.markers_again.is_some() {
                let this = Rc::downgrade(self);
                drop(self.common.rt.spawn(TaskGroup::Requests, "joined markers again", async move {
                    // Repeat a marker only if its group was committed. Otherwise the decision behind it was refused,
                    // too.
                    if let (Some(Ok(_)), Some(this)) = (wait.await, this.upgrade()) {
                        this.repeat_markers(&[marker], origin);
                    }
                }));
            }
        }
        all
    }

    /// See [`crate::LogStore::write_txn_markers`].
    pub(crate) fn write_txn_markers(
        self: &Rc<Self>,
        markers: Vec<TxnMarker>,
        now_ms: i64,
    ) -> impl Future<Output = Vec<Result<Offset, AppendError>>> + use<> {
        let origin = AppendOrigin { acks: Acks::All, now_ms };
        self.repeat_markers(&markers, origin);
        let waits: Vec<_> = markers.into_iter().map(|m| self.submit(m.partition, Payload::Marker(m), origin)).collect();
        async move {
            let mut results = Vec::with_capacity(waits.len());
            for wait in waits {
                let result = wait.await.unwrap_or_else(|| Err(AppendError::stopped()));
                results.push(result.map(|(appended, _)| appended.base_offset));
            }
            results
        }
    }

    /// See [`StoreOptions::markers_again`](crate::types::StoreOptions::markers_again).
    fn repeat_markers(self: &Rc<Self>, markers: &[TxnMarker], origin: AppendOrigin) {
        let Some(after) = self.common.options.markers_again else { return };
        let again: Vec<TxnMarker> = markers.iter().copied().filter(|marker| marker.v2).collect();
        let this = Rc::downgrade(self);
        let rt = self.common.rt.clone();
        drop(self.common.rt.spawn(TaskGroup::Requests, "markers again", async move {
            rt.sleep(after).await;
            if let Some(this) = this.upgrade() {
                // Drop the receivers: nobody waits for these results.
                again
                    .into_iter()
                    .for_each(|marker| drop(this.submit(marker.partition, Payload::Marker(marker), origin)));
            }
        }));
    }

    /// See [`crate::PartitionLog::txn_state`].
    pub(crate) async fn txn_state(
        self: &Rc<Self>,
        id: PartitionId,
        producer: TxnProducer,
        now_ms: i64,
    ) -> Result<TxnState, ReadError> {
        if !self.common.lifecycle.is_open() {
            return Err(AppendError::stopped().into());
        }
        let partition = self.loader.loaded(id).await?;
        if partition.spec.borrow().role == Role::Follower {
            return Err(not_leader().into());
        }
        let state = partition.with(|log| log.producers.txn_state(producer, now_ms));
        state.ok_or_else(|| self.common.partitions.unknown_partition(id).into())
    }

    /// See [`crate::PartitionLog::check_txn_batch`].
    pub(crate) fn check_txn_batch(
        &self,
        id: PartitionId,
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        guard: Option<VerificationGuard>,
    ) -> Result<(), ErrorCode> {
        let Some(partition) = self.common.partitions.get_active(id) else { return Ok(()) };
        let checked = partition.with(|log| log.producers.check_without_sequence(producer_id, producer_epoch, guard));
        checked.unwrap_or(Ok(())).map_err(|refused| refused.code)
    }
}
