//! The producers of a log: their sequence numbers and transactions, and how to take back what removed batches changed.

use crate::types::{TxnMarker, TxnState};
use coreline_formats::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use coreline_formats::log::batch::{RecordBatchHeader, TRANSACTIONAL};
use coreline_formats::log::producer_state::{Check, ExpiryStep, Noted, ProducerError, ProducerStates, Undo};
use coreline_formats::log::transaction_verification::{TxnProducer, VerificationGuard, Verifications};
use coreline_formats::log::txn_index::AbortedTxn;
use coreline_formats::log::txn_marker::EndTxnMarker;
use coreline_io::prefetch;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// A replicated log remembers for at most this many batches how to take the producer state back. The high watermark may
/// stand still for long, while a leader goes on to append.
const UNDO_MAX: usize = 32;

/// The producers of a log, and their transactions.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Producers {
    /// The state at the log end.
    states: ProducerStates,
    /// How to revert what batches above the high watermark have changed in `states`, with their offsets.
    #[serde(with = "super::only_if_empty")]
    undo: VecDeque<(i64, Undo)>,
    /// Producers whose transactions are being verified with the coordinator.
    verifications: Verifications,
    /// Transaction markers that are not committed yet, with their offsets.
    #[serde(with = "super::only_if_empty")]
    markers: VecDeque<(i64, TxnMarker)>,
}

impl Producers {
    /// Takes over the state that a load has found.
    pub(crate) fn found(&mut self, states: ProducerStates) {
        self.states = states;
    }

    /// Returns what another shard needs besides the files.
    pub(super) fn into_carried(self) -> (ProducerStates, Verifications) {
        (self.states, self.verifications)
    }

    pub(super) fn take_over(&mut self, states: ProducerStates, verifications: Verifications) {
        self.states = states;
        self.verifications = verifications;
    }

    pub(crate) fn states(&self) -> &ProducerStates {
        &self.states
    }

    /// [Prefetches](super::prefetch) the first producer, which is often the only one, and how to take back a batch.
    pub(super) fn prefetch(&self) {
        if let Some((_, producer)) = self.states.iter().next() {
            prefetch(producer);
            prefetch(self.undo.as_slices().0.as_ptr());
        }
    }

    /// Returns the state of a producer's transaction. Begins its verification if no transaction is open.
    pub(crate) fn txn_state(&mut self, producer: TxnProducer, now_ms: i64) -> TxnState {
        if self.states.is_ongoing(producer.producer_id, producer.producer_epoch) {
            return TxnState::Ongoing;
        }
        TxnState::Unverified(self.verifications.begin(producer, now_ms))
    }

    /// Checks the sequence number and the transaction of a batch.
    pub(super) fn check(
        &self,
        header: &RecordBatchHeader,
        guard: Option<VerificationGuard>,
        resumes: bool,
    ) -> Result<Check, ProducerError> {
        let check = if resumes { Check::Append } else { self.states.check(header)? };
        if matches!(check, Check::Append) {
            self.verifications.check(header, guard, &self.states)?;
        }
        Ok(check)
    }

    /// Checks the transaction of a batch without sequence numbers, as coordinators write them.
    pub(crate) fn check_without_sequence(
        &self,
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        guard: Option<VerificationGuard>,
    ) -> Result<(), ProducerError> {
        let header = RecordBatchHeader {
            base_offset: Offset(0),
            batch_length: 0,
            partition_leader_epoch: LeaderEpoch(0),
            crc: 0,
            attributes: TRANSACTIONAL,
            last_offset_delta: 0,
            base_timestamp: 0,
            max_timestamp: 0,
            producer_id,
            producer_epoch,
            base_sequence: -1,
            record_count: 1,
        };
        self.check(&header, guard, false).map(drop)
    }

    /// Checks a marker.
    pub(super) fn check_marker(&self, marker: &TxnMarker, end: EndTxnMarker) -> Result<(), ProducerError> {
        self.states.check_marker(marker.producer_id, marker.producer_epoch, end, marker.v2)
    }

    /// Notes that a marker ends a transaction: the coordinator's answers about it are void.
    pub(super) fn transaction_ends(&mut self, marker: &TxnMarker) {
        self.verifications.ended(marker.producer_id, marker.producer_epoch, marker.v2);
    }

    /// Notes that a marker is appended at `offset`: its coordinator hears of it once it is committed.
    pub(super) fn add_marker(&mut self, offset: i64, marker: &TxnMarker) {
        self.markers.push_back((offset, *marker));
    }

    /// Returns the offset after the producer's last marker that is not committed yet; `None` if there is none.
    pub(super) fn end_of_marker(&self, id: ProducerId) -> Option<i64> {
        let last = self.markers.iter().rev().find(|(_, marker)| marker.producer_id == id);
        last.map(|(offset, _)| offset + 1)
    }

    /// Updates the producer of a batch that was appended at `now_ms`. `marker`: the batch's content, if it is a
    /// transaction marker. Returns the transaction that it aborts.
    pub(super) fn add_batch(
        &mut self,
        header: &RecordBatchHeader,
        marker: Option<EndTxnMarker>,
        now_ms: i64,
    ) -> Option<AbortedTxn> {
        let Noted { undo, aborted } = self.note(header, marker);
        self.states.touch(header.producer_id, now_ms);
        if let Some(undo) = undo {
            self.undo.push_back((header.base_offset.0, undo));
        }
        aborted
    }

    /// As [`Self::add_batch`], for a batch from the journal. `may_go`: it may be removed again right after the load.
    pub(super) fn replay_batch(
        &mut self,
        header: &RecordBatchHeader,
        marker: Option<EndTxnMarker>,
        may_go: bool,
    ) -> Option<AbortedTxn> {
        let Noted { undo, aborted } = self.note(header, marker);
        self.undo.extend(undo.filter(|_| may_go).map(|undo| (header.base_offset.0, undo)));
        aborted
    }

    fn note(&mut self, header: &RecordBatchHeader, marker: Option<EndTxnMarker>) -> Noted {
        match marker {
            Some(marker) => self.states.end(header, marker),
            None => Noted { undo: self.states.update(header), aborted: None },
        }
    }

    /// Records that everything below `end` is committed on all in-sync replicas, markers included.
    pub(super) fn committed(&mut self, end: Offset) {
        self.states.committed(end);
    }

    /// As [`Self::committed`], and forgets how to take back what is below `end`.
    pub(super) fn settled(&mut self, end: i64) {
        self.committed(Offset(end));
        while self.undo.pop_front_if(|(offset, _)| *offset < end).is_some() {}
    }

    /// Removes the markers below `end` and returns them.
    pub(super) fn take_markers(&mut self, end: i64) -> Vec<TxnMarker> {
        let mut markers = Vec::new();
        while let Some((_, marker)) = self.markers.pop_front_if(|(offset, _)| *offset < end) {
            markers.push(marker);
        }
        markers
    }

    /// Returns the offset after the last marker that is not committed; 0 if there is none.
    pub(super) fn end_of_markers(&self) -> i64 {
        self.markers.back().map_or(0, |(offset, _)| offset + 1)
    }

    /// Forgets the markers and verifications: coordinators ask the new leader.
    pub(super) fn leadership_ended(&mut self) {
        self.markers.clear();
        self.verifications.clear();
    }

    /// Forgets how to take back the oldest batches below `end`, if there are too many. Returns the offset after the
    /// last of these; 0 if nothing was forgotten.
    pub(super) fn limit_undo(&mut self, end: i64) -> i64 {
        let mut forgotten = 0;
        while self.undo.len() > UNDO_MAX
            && let Some((offset, _)) = self.undo.pop_front_if(|(offset, _)| *offset < end)
        {
            forgotten = offset + 1;
        }
        forgotten
    }

    /// Takes the state back to `end`. The producers do not send the removed batches again.
    pub(super) fn undo(&mut self, end: i64) {
        while let Some((_, undo)) = self.undo.pop_back_if(|(offset, _)| *offset >= end) {
            self.states.undo(undo);
        }
    }

    /// Takes the state back to `end`, because the batches from there on could not be written. Forgets their markers.
    pub(super) fn undo_failed(&mut self, end: i64) {
        while let Some((_, undo)) = self.undo.pop_back_if(|(offset, _)| *offset >= end) {
            self.states.undo_failed(undo);
        }
        self.markers.retain(|(offset, _)| *offset < end);
    }

    /// Returns a snapshot of the state at `end`, a batch's base offset or the log end.
    pub(super) fn snapshot_at(&self, end: i64) -> Vec<u8> {
        let has_changed = self.undo.back().is_some_and(|(offset, _)| *offset >= end);
        if has_changed { self.states_at(end).encode_snapshot() } else { self.states.encode_snapshot() }
    }

    /// Returns the state at `end`, or as near to it as batches can be taken back.
    pub(crate) fn states_at(&self, end: i64) -> ProducerStates {
        let mut states = self.states.clone();
        let later = self.undo.iter().rev().take_while(|(offset, _)| *offset >= end);
        later.for_each(|(_, undo)| states.undo(undo.clone()));
        states
    }

    /// See [`ProducerStates::refuse`].
    pub(crate) fn refuse(&mut self, header: &RecordBatchHeader) {
        self.states.refuse(header);
    }

    /// See [`ProducerStates::active_at_least`].
    pub(crate) fn active_at_least(&mut self, time_ms: i64) {
        self.states.active_at_least(time_ms);
    }

    /// Removes producers that are due. Returns the producer to continue with; `None` at the end.
    pub(crate) fn expire_some(&mut self, step: ExpiryStep) -> Option<ProducerId> {
        self.states.expire_some(step)
    }

    /// As [`Self::expire_some`], for verifications.
    pub(crate) fn expire_verifications(&mut self, step: ExpiryStep) -> Option<ProducerId> {
        self.verifications.expire_some(step)
    }
}
