//! Verification of transactions (KIP-890): the first batch of a transaction is appended only after the coordinator has
//! confirmed that the partition belongs to the transaction, and only if no marker ended it in the meantime.
//!
//! ```text
//! batch of an open transaction                  → append
//! otherwise  begin() → guard → ask coordinator → append with the guard, if the guard is still valid
//!            a marker in the meantime invalidates the guard: the answer may be about the previous transaction
//! ```
//! With transaction version 2 each transaction has its own epoch. The previous transaction's marker may then arrive
//! while the coordinator is asked. The coordinator confirms the partition only after that marker, so the marker leaves
//! the guard valid. A guard is valid only for its own epoch, so a zombie producer can neither use nor change the guard
//! of the new producer. A guard stays valid while its transaction is open, because the first batch may be reverted by a
//! full disk and sent again.

use crate::error_code::ErrorCode;
use crate::ids::{ProducerEpoch, ProducerId};
use crate::log::batch::RecordBatchHeader;
use crate::log::producer_state::{ExpiryStep, ProducerError, ProducerStates};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Identifies a verification by the coordinator; invalid once the transaction has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerificationGuard(u64);

/// A transactional producer and the batch that it wants to append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TxnProducer {
    /// The producer's id.
    pub producer_id: ProducerId,
    /// The producer's epoch.
    pub producer_epoch: ProducerEpoch,
    /// First sequence number of the batch, or -1.
    pub base_sequence: i32,
    /// Transaction version 2: the producer's epoch grows with each transaction.
    pub v2: bool,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Waiting {
    guard: VerificationGuard,
    epoch: ProducerEpoch,
    /// The lowest sequence that awaits verification. If the producer is unknown, batches with higher ones must wait for
    /// that batch to be sent again.
    lowest_sequence: i32,
    v2: bool,
    since_ms: i64,
}

/// Producers whose transactions are being verified.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Verifications {
    last: u64,
    waiting: BTreeMap<ProducerId, Waiting>,
}

impl Verifications {
    /// Starts a verification, or joins the one in progress.
    pub fn begin(&mut self, producer: TxnProducer, now_ms: i64) -> VerificationGuard {
        let known = self.waiting.get_mut(&producer.producer_id);
        if let Some(waiting) = known.filter(|waiting| producer.producer_epoch <= waiting.epoch) {
            if producer.producer_epoch == waiting.epoch {
                waiting.lowest_sequence = waiting.lowest_sequence.min(producer.base_sequence);
                waiting.v2 = producer.v2;
            }
            return waiting.guard;
        }
        self.last += 1;
        let guard = VerificationGuard(self.last);
        let waiting = Waiting {
            guard,
            epoch: producer.producer_epoch,
            lowest_sequence: producer.base_sequence,
            v2: producer.v2,
            since_ms: now_ms,
        };
        self.waiting.insert(producer.producer_id, waiting);
        guard
    }

    /// Checks a transactional batch.
    ///
    /// # Errors
    /// `INVALID_TXN_STATE`: no transaction is open, and none was verified. `OUT_OF_ORDER_SEQUENCE_NUMBER`: verification
    /// of an earlier batch failed; the producer will send that batch again.
    pub fn check(
        &self,
        batch: &RecordBatchHeader,
        guard: Option<VerificationGuard>,
        producers: &ProducerStates,
    ) -> Result<(), ProducerError> {
        if !batch.is_transactional() || batch.is_control() {
            return Ok(());
        }
        let id = batch.producer_id;
        // A verification for another epoch says nothing about this one.
        let waiting = self.waiting.get(&id).filter(|waiting| waiting.epoch == batch.producer_epoch);
        let verified = guard.is_some() && guard == waiting.map(|w| w.guard);
        if producers.is_ongoing(id, batch.producer_epoch) {
            return Ok(());
        }
        if !verified {
            let message = format!(
                "producer {id} epoch {}: expected a batch of an open transaction of this partition",
                batch.producer_epoch
            );
            return Err(ProducerError { code: ErrorCode::InvalidTxnState, message });
        }
        // The sequence numbers of a known producer show whether a batch is missing. Here, a late copy of a request from an
        // earlier transaction may have left a lower one.
        let is_known = producers.get(id).is_some_and(|known| known.epoch.0 >= 0);
        let Some(waiting) = waiting.filter(|_| batch.base_sequence >= 0 && !is_known) else { return Ok(()) };
        let lowest = if waiting.v2 { 0 } else { waiting.lowest_sequence };
        if batch.base_sequence > lowest {
            let message = format!("producer {id}: expected sequence {lowest} first, received {}", batch.base_sequence);
            return Err(ProducerError { code: ErrorCode::OutOfOrderSequenceNumber, message });
        }
        Ok(())
    }

    /// Invalidates the guards for the transaction that an appended marker ends. `v2`: the marker has the next
    /// transaction's epoch.
    pub fn ended(&mut self, id: ProducerId, epoch: ProducerEpoch, v2: bool) {
        let is_of = |waiting: &Waiting| waiting.epoch < epoch || waiting.epoch == epoch && !v2;
        if self.waiting.get(&id).is_some_and(is_of) {
            self.waiting.remove(&id);
        }
    }

    /// Invalidates all guards.
    pub fn clear(&mut self) {
        self.waiting.clear();
    }

    /// Removes verifications that are due. Returns the producer to continue with; `None` at the end.
    pub fn expire_some(&mut self, step: ExpiryStep) -> Option<ProducerId> {
        step.remove_due(&mut self.waiting, |waiting| Some(waiting.since_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{LeaderEpoch, Offset};
    use crate::log::batch::{BatchBuilder, parse_header};
    use crate::log::txn_marker::EndTxnMarker;

    fn batch(epoch: i16, sequence: i32) -> RecordBatchHeader {
        let builder = BatchBuilder::default().attributes(0x10);
        let mut builder = builder.producer(ProducerId(7), ProducerEpoch(epoch), sequence);
        builder.push(1000, None, Some(b"v"));
        parse_header(&builder.build(Offset(0), LeaderEpoch(0))).expect("well formed")
    }

    fn producer(epoch: i16, sequence: i32, v2: bool) -> TxnProducer {
        TxnProducer { producer_id: ProducerId(7), producer_epoch: ProducerEpoch(epoch), base_sequence: sequence, v2 }
    }

    #[test]
    fn a_guard_is_valid_until_the_transaction_ends() {
        let (mut verifications, mut states) = (Verifications::default(), ProducerStates::default());
        let code =
            |v: &Verifications, s: &ProducerStates, b: &RecordBatchHeader, g| v.check(b, g, s).map_err(|e| e.code);
        let refused = Err(ErrorCode::InvalidTxnState);
        assert_eq!(code(&verifications, &states, &batch(0, 0), None), refused);
        let guard = verifications.begin(producer(0, 0, false), 1);
        assert_eq!(verifications.begin(producer(0, 1, false), 1), guard, "one question at a time");
        assert_eq!(code(&verifications, &states, &batch(0, 0), None), refused);
        assert_eq!(code(&verifications, &states, &batch(0, 0), Some(guard)), Ok(()));
        verifications.ended(ProducerId(7), ProducerEpoch(0), false);
        assert_eq!(code(&verifications, &states, &batch(0, 0), Some(guard)), refused, "the transaction before");
        let second = verifications.begin(producer(0, 0, false), 1);
        assert_ne!(second, guard);
        assert_eq!(code(&verifications, &states, &batch(0, 0), Some(guard)), refused);
        states.update(&batch(0, 0));
        assert_eq!(code(&verifications, &states, &batch(0, 1), None), Ok(()), "it goes on");
        assert_eq!(code(&verifications, &states, &batch(1, 0), None), refused, "of another epoch");
        let taken_back = ProducerStates::default();
        assert_eq!(code(&verifications, &taken_back, &batch(0, 0), Some(second)), Ok(()), "it comes again");
    }

    #[test]
    fn a_batch_does_not_overtake_one_that_could_not_be_verified() {
        let (mut verifications, states) = (Verifications::default(), ProducerStates::default());
        verifications.begin(producer(0, 4, false), 1);
        let guard = verifications.begin(producer(0, 5, false), 1);
        let code = |v: &Verifications, b: &RecordBatchHeader, g| v.check(b, Some(g), &states).map_err(|e| e.code);
        assert_eq!(code(&verifications, &batch(0, 5), guard), Err(ErrorCode::OutOfOrderSequenceNumber));
        assert_eq!(code(&verifications, &batch(0, 4), guard), Ok(()));
        let guard = verifications.begin(producer(1, 9, false), 1);
        assert_eq!(code(&verifications, &batch(1, 9), guard), Ok(()), "a new epoch counts anew");
        let guard = verifications.begin(producer(2, 9, true), 1);
        assert_eq!(
            code(&verifications, &batch(2, 9), guard),
            Err(ErrorCode::OutOfOrderSequenceNumber),
            "version 2 begins at 0"
        );
        verifications.expire_some(ExpiryStep::all(1001, 1000));
        assert_eq!(code(&verifications, &batch(2, 0), guard), Err(ErrorCode::InvalidTxnState));
    }

    /// A connection was cut, the client has sent batch 4 again on another one, and its transaction has ended. Now the first
    /// copy arrives.
    #[test]
    fn a_late_copy_of_an_old_batch_does_not_block_the_next_transaction() {
        let (mut verifications, mut states) = (Verifications::default(), ProducerStates::default());
        states.update(&batch(0, 4));
        states.end(&batch(0, 4), EndTxnMarker { commit: true, coordinator_epoch: 0 });
        verifications.ended(ProducerId(7), ProducerEpoch(0), false);
        verifications.begin(producer(0, 4, false), 1);
        let guard = verifications.begin(producer(0, 5, false), 1);
        assert!(verifications.check(&batch(0, 5), Some(guard), &states).is_ok());
        assert!(states.check(&batch(0, 6)).is_err(), "a missing batch is noticed all the same");
    }

    #[test]
    fn the_previous_transactions_marker_keeps_the_guard_valid() {
        let (id, states) = (ProducerId(7), ProducerStates::default());
        let code = |v: &Verifications, b: &RecordBatchHeader, g| v.check(b, Some(g), &states).map_err(|e| e.code);
        let mut verifications = Verifications::default();
        let guard = verifications.begin(producer(5, 0, true), 1);
        verifications.ended(id, ProducerEpoch(5), true);
        assert_eq!(code(&verifications, &batch(5, 0), guard), Ok(()), "that of epoch 4 has ended");
        verifications.ended(id, ProducerEpoch(6), true);
        assert_eq!(code(&verifications, &batch(5, 0), guard), Err(ErrorCode::InvalidTxnState), "now its own has");
        let guard = verifications.begin(producer(6, 0, false), 1);
        verifications.ended(id, ProducerEpoch(6), false);
        assert_eq!(code(&verifications, &batch(6, 0), guard), Err(ErrorCode::InvalidTxnState), "epochs stay the same");
    }

    #[test]
    fn a_zombie_does_not_block_the_new_producer() {
        let (mut verifications, mut states) = (Verifications::default(), ProducerStates::default());
        let old = verifications.begin(producer(1, 0, true), 1);
        let new = verifications.begin(producer(2, 0, true), 1);
        assert_ne!(old, new);
        assert_eq!(verifications.begin(producer(1, 0, true), 1), new, "which is void for it");
        let refused = verifications.check(&batch(1, 0), Some(new), &states).map_err(|e| e.code);
        assert_eq!(refused, Err(ErrorCode::InvalidTxnState));
        assert!(verifications.check(&batch(2, 0), Some(new), &states).is_ok());
        states.update(&batch(2, 0));
        // The zombie asks after the transaction began; the transaction continues.
        verifications.begin(producer(1, 0, true), 1);
        assert!(verifications.check(&batch(2, 1), None, &states).is_ok());
    }
}
