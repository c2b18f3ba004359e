//! Checks of a producer's epoch and sequence numbers before a batch or a marker is appended.

use super::{BatchMetadata, ProducerEntry, ProducerStates};
use crate::error_code::ErrorCode;
use crate::ids::{ProducerEpoch, ProducerId};
use crate::log::batch::RecordBatchHeader;
use crate::log::txn_marker::EndTxnMarker;

/// The action for a batch that passed the checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    /// Append it.
    Append,
    /// The batch is already in the log.
    Duplicate(BatchMetadata),
}

/// Why a producer's batch is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {message}")]
pub struct ProducerError {
    /// Kafka's code.
    pub code: ErrorCode,
    /// What was expected and what was received.
    pub message: String,
}

impl ProducerStates {
    /// Checks a client's batch (KIP-98): it is new, a duplicate, or refused.
    ///
    /// ```text
    /// last batch 5..=9: next 10 → append; 5..=9 → duplicate; 11 → OUT_OF_ORDER_SEQUENCE_NUMBER
    /// newer epoch: must begin at 0;  older epoch → INVALID_PRODUCER_EPOCH;  unknown producer: any sequence
    /// ```
    ///
    /// A batch of an ended transaction confirms no other one. A client waits for all responses before it ends a transaction,
    /// so what comes with such a sequence is a late copy, or holds new records: librdkafka uses the numbers of records again
    /// that it gave up in an aborted transaction, although they may have arrived.
    ///
    /// # Errors
    /// `INVALID_PRODUCER_EPOCH`, `OUT_OF_ORDER_SEQUENCE_NUMBER`, `INVALID_TXN_STATE`.
    pub fn check(&self, batch: &RecordBatchHeader) -> Result<Check, ProducerError> {
        if !batch.is_idempotent() {
            return Ok(Check::Append);
        }
        let Some(known) = self.producers.get(&batch.producer_id) else { return self.check_unknown(batch) };
        known.check_epoch(batch.producer_id, batch.producer_epoch)?;
        let check = known.check_sequence(batch)?;
        if check == Check::Append && known.current_txn_first_offset.is_some() && !batch.is_transactional() {
            let message =
                format!("producer {} has an open transaction, expected a transactional batch", batch.producer_id);
            return Err(ProducerError { code: ErrorCode::InvalidTxnState, message });
        }
        if let Check::Duplicate(original) = check
            && batch.is_transactional()
            && known.current_txn_first_offset.is_none_or(|first| original.last_offset < first)
        {
            let message = format!(
                "producer {}: sequence {} was used in a transaction that has ended",
                batch.producer_id, batch.base_sequence
            );
            return Err(ProducerError { code: ErrorCode::InvalidTxnState, message });
        }
        Ok(check)
    }

    /// Checks a transaction marker. As in Kafka, a marker without an open transaction is allowed: a coordinator may
    /// have to write a marker again because it cannot know whether the first attempt succeeded.
    ///
    /// `v2`: the marker carries the epoch of the next transaction (transaction version 2). If that transaction is
    /// already open, the marker is a late copy for the previous one and must not end it.
    ///
    /// # Errors
    /// `INVALID_PRODUCER_EPOCH`, `TRANSACTION_COORDINATOR_FENCED`.
    pub fn check_marker(
        &self,
        id: ProducerId,
        epoch: ProducerEpoch,
        marker: EndTxnMarker,
        v2: bool,
    ) -> Result<(), ProducerError> {
        let Some(known) = self.producers.get(&id) else { return Ok(()) };
        known.check_epoch(id, epoch)?;
        if v2 && known.epoch == epoch && known.current_txn_first_offset.is_some() {
            let message = format!("producer {id}: a marker of epoch {epoch} arrived after the next transaction began");
            return Err(ProducerError { code: ErrorCode::InvalidProducerEpoch, message });
        }
        if known.coordinator_epoch > marker.coordinator_epoch {
            let message = format!(
                "producer {id}: the last marker is of coordinator epoch {}, received {}",
                known.coordinator_epoch, marker.coordinator_epoch
            );
            return Err(ProducerError { code: ErrorCode::TransactionCoordinatorFenced, message });
        }
        Ok(())
    }

    /// Returns true if a marker would change nothing: the producer has no open transaction, and both epochs are known.
    pub fn knows_marker(&self, id: ProducerId, epoch: ProducerEpoch, marker: EndTxnMarker) -> bool {
        self.producers.get(&id).is_some_and(|known| {
            known.current_txn_first_offset.is_none()
                && known.epoch == epoch
                && known.coordinator_epoch == marker.coordinator_epoch
        })
    }

    fn check_unknown(&self, batch: &RecordBatchHeader) -> Result<Check, ProducerError> {
        match self.failed.get(&batch.producer_id) {
            Some(&(epoch, expected)) if epoch == batch.producer_epoch && expected != batch.base_sequence => {
                Err(ProducerError {
                    code: ErrorCode::OutOfOrderSequenceNumber,
                    message: format!(
                        "producer {} epoch {epoch}: expected sequence {expected}, which failed before, received {}",
                        batch.producer_id, batch.base_sequence
                    ),
                })
            }
            _ => Ok(Check::Append),
        }
    }
}

impl ProducerEntry {
    fn check_epoch(&self, id: ProducerId, epoch: ProducerEpoch) -> Result<(), ProducerError> {
        if epoch >= self.epoch {
            return Ok(());
        }
        let message = format!("producer {id} has epoch {}, but the batch has epoch {epoch}", self.epoch);
        Err(ProducerError { code: ErrorCode::InvalidProducerEpoch, message })
    }

    fn check_sequence(&self, batch: &RecordBatchHeader) -> Result<Check, ProducerError> {
        if batch.base_sequence < 0 {
            return Ok(Check::Append);
        }
        let out_of_order = |expected: i64| ProducerError {
            code: ErrorCode::OutOfOrderSequenceNumber,
            message: format!(
                "producer {} epoch {}: expected sequence {expected}, received {}",
                batch.producer_id, batch.producer_epoch, batch.base_sequence
            ),
        };
        if batch.producer_epoch > self.epoch {
            let first = self.epoch.0 < 0 || batch.base_sequence == 0;
            return if first { Ok(Check::Append) } else { Err(out_of_order(0)) };
        }
        let same =
            |b: &&BatchMetadata| b.first_sequence() == batch.base_sequence && b.last_sequence == batch.last_sequence();
        if let Some(original) = self.batches.iter().find(same) {
            return Ok(Check::Duplicate(*original));
        }
        // Without batches the producer is known only by a marker: its epoch is new, and sequences begin at 0.
        let expected = self.batches.back().map_or(0, |last| match last.last_sequence {
            i32::MAX => 0,
            sequence => sequence + 1,
        });
        if batch.base_sequence == expected { Ok(Check::Append) } else { Err(out_of_order(i64::from(expected))) }
    }
}
