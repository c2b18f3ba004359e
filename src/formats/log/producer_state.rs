//! State of a partition's producers: recent batches, epochs, open transactions.

mod epoch_and_sequence_checks;
mod snapshot_file;

use crate::ids::{Offset, ProducerEpoch, ProducerId};
use crate::log::batch::RecordBatchHeader;
use crate::log::txn_index::AbortedTxn;
use crate::log::txn_marker::{EndTxnMarker, read_marker};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

pub use epoch_and_sequence_checks::{Check, ProducerError};
pub use snapshot_file::{SnapshotEntry, snapshot_entries};

/// Batches remembered for each producer: an idempotent client has at most this many requests in flight.
pub(crate) const BATCHES_REMEMBERED: usize = 5;

/// The fields of a batch that the duplicate check compares.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchMetadata {
    /// The last record's sequence number.
    pub last_sequence: i32,
    /// The last record's offset.
    pub last_offset: Offset,
    /// Number of records minus one.
    pub offset_delta: i32,
    /// The max timestamp of the batch.
    pub timestamp: i64,
}

impl BatchMetadata {
    /// The first record's sequence number.
    pub const fn first_sequence(&self) -> i32 {
        let first = self.last_sequence as i64 - self.offset_delta as i64;
        if first < 0 { (first + i32::MAX as i64 + 1) as i32 } else { first as i32 }
    }

    /// The first record's offset.
    pub const fn first_offset(&self) -> Offset {
        Offset(self.last_offset.0 - self.offset_delta as i64)
    }
}

/// State of one producer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerEntry {
    /// The newest epoch; -1 if there is none.
    pub epoch: ProducerEpoch,
    /// The most recent batches of that epoch, oldest first, at most [`BATCHES_REMEMBERED`].
    pub batches: VecDeque<BatchMetadata>,
    /// Time of the producer's last batch, in milliseconds.
    pub last_timestamp: i64,
    /// Coordinator epoch of the producer's last transaction marker, or -1.
    pub coordinator_epoch: i32,
    /// First offset of the producer's open transaction.
    pub current_txn_first_offset: Option<Offset>,
}

/// The producers of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerStates {
    /// A tree, so that expiry can visit a few producers at a time and frees memory with each. Boxed entries, because a
    /// tree node has room for eleven and most partitions have only one producer.
    producers: BTreeMap<ProducerId, Box<ProducerEntry>>,
    /// Epoch and first sequence of producers whose first batch could not be written. Later batches of such a producer
    /// must not pass as its first batch.
    failed: BTreeMap<ProducerId, (ProducerEpoch, i32)>,
    /// First offset and producer of each open transaction; always equal to those in `producers`.
    open: BTreeMap<Offset, ProducerId>,
    /// First offset and marker offset of each ended transaction whose marker may not be committed yet.
    ended: BTreeMap<Offset, Offset>,
}

/// Limit on `failed`. An entry matters only while later requests of the same connection are in flight.
const FAILED_MAX: usize = 1000;

/// Reverts one [`ProducerStates::update`] or [`ProducerStates::end`].
#[derive(Clone, Debug)]
pub struct Undo {
    id: ProducerId,
    before: Option<Box<ProducerEntry>>,
    /// First offset of the transaction that the batch ended.
    ended: Option<Offset>,
}

/// The effect of a batch on the producer state.
#[derive(Clone, Debug, Default)]
pub struct Noted {
    /// Reverts the change; `None` if nothing changed.
    pub undo: Option<Undo>,
    /// The transaction that the batch aborted.
    pub aborted: Option<AbortedTxn>,
}

impl ProducerStates {
    /// Number of known producers.
    pub fn len(&self) -> usize {
        self.producers.len()
    }

    /// True if no producer is known.
    pub fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    /// The state of one producer.
    pub fn get(&self, id: ProducerId) -> Option<&ProducerEntry> {
        self.producers.get(&id).map(|entry| &**entry)
    }

    /// All producers, ascending by id.
    pub fn iter(&self) -> impl Iterator<Item = (ProducerId, &ProducerEntry)> {
        self.producers.iter().map(|(id, entry)| (*id, &**entry))
    }

    /// True if the producer has an open transaction in this epoch.
    pub fn is_ongoing(&self, id: ProducerId, epoch: ProducerEpoch) -> bool {
        self.producers.get(&id).is_some_and(|p| p.epoch == epoch && p.current_txn_first_offset.is_some())
    }

    /// The first unstable offset: the start of the oldest transaction that is open or whose marker may not be
    /// committed.
    #[inline]
    pub fn first_unstable(&self) -> Option<Offset> {
        let open = self.open.first_key_value().map(|(first, _)| *first);
        let ended = self.ended.first_key_value().map(|(first, _)| *first);
        open.into_iter().chain(ended).min()
    }

    /// Records that everything below `end` is committed, markers included.
    pub fn committed(&mut self, end: Offset) {
        // A marker comes after its transaction began. So this need not look at those that began later, of which a log may have
        // many while other replicas are slow.
        self.ended.extract_if(..end, |_, marker| *marker < end).for_each(drop);
    }

    /// First offset and producer of each open transaction, ascending by offset.
    pub fn open_transactions(&self) -> impl Iterator<Item = (Offset, ProducerId)> + '_ {
        self.open.iter().map(|(first, id)| (*first, *id))
    }

    /// Returns what a log that begins at `start` cannot learn from its own batches. With these applied, the result
    /// is this state again.
    #[must_use]
    pub fn before(mut self, start: Offset) -> Self {
        self.producers.retain(|_, producer| {
            // It is known only by a marker, and nothing says where that was.
            let has_no_batches = producer.batches.is_empty();
            producer.batches.retain(|batch| batch.last_offset < start);
            producer.current_txn_first_offset.take_if(|first| *first >= start);
            has_no_batches || !producer.batches.is_empty() || producer.current_txn_first_offset.is_some()
        });
        self.open.retain(|first, _| *first < start);
        Self { producers: self.producers, open: self.open, ..Self::default() }
    }

    /// Applies an appended or replayed batch, whose offsets are assigned. Returns how to revert it.
    pub fn update(&mut self, batch: &RecordBatchHeader) -> Option<Undo> {
        if !batch.is_idempotent() || batch.is_control() {
            return None;
        }
        let before = self.producers.get(&batch.producer_id).cloned();
        let entry = self.entry(batch);
        // Batches of coordinators have no sequence numbers.
        if batch.base_sequence >= 0 {
            if entry.batches.len() == BATCHES_REMEMBERED {
                entry.batches.pop_front();
            }
            entry.batches.push_back(BatchMetadata {
                last_sequence: batch.last_sequence(),
                last_offset: batch.last_offset(),
                offset_delta: batch.last_offset_delta,
                timestamp: batch.max_timestamp,
            });
        }
        entry.last_timestamp = batch.max_timestamp;
        if batch.is_transactional() && entry.current_txn_first_offset.is_none() {
            entry.current_txn_first_offset = Some(batch.base_offset);
            self.open.insert(batch.base_offset, batch.producer_id);
        }
        Some(Undo { id: batch.producer_id, before, ended: None })
    }

    /// Applies an appended or replayed marker. Returns how to revert it, and the entry for the transaction index.
    pub fn end(&mut self, batch: &RecordBatchHeader, marker: EndTxnMarker) -> Noted {
        let before = self.producers.get(&batch.producer_id).cloned();
        let entry = self.entry(batch);
        entry.coordinator_epoch = marker.coordinator_epoch;
        entry.last_timestamp = batch.max_timestamp;
        let first = entry.current_txn_first_offset.take();
        let mut aborted = None;
        if let Some(first) = first {
            self.open.remove(&first);
            self.ended.insert(first, batch.base_offset);
            let next_open = self.open.keys().next().copied();
            aborted = (!marker.commit).then_some(AbortedTxn {
                producer_id: batch.producer_id,
                first_offset: first,
                last_offset: batch.base_offset,
                last_stable_offset: next_open.unwrap_or(batch.next_offset()),
            });
        }
        Noted { undo: Some(Undo { id: batch.producer_id, before, ended: first }), aborted }
    }

    /// Applies a data batch or a marker.
    pub fn note(&mut self, header: &RecordBatchHeader, bytes: &[u8]) -> Noted {
        match read_marker(header, bytes).filter(|_| header.is_idempotent()) {
            Some(marker) => self.end(header, marker),
            None => Noted { undo: self.update(header), aborted: None },
        }
    }

    /// The state of the batch's producer, moved to the batch's epoch.
    fn entry(&mut self, batch: &RecordBatchHeader) -> &mut ProducerEntry {
        let fresh = || ProducerEntry {
            epoch: batch.producer_epoch,
            batches: VecDeque::with_capacity(1),
            last_timestamp: batch.max_timestamp,
            coordinator_epoch: -1,
            current_txn_first_offset: None,
        };
        let entry = self.producers.entry(batch.producer_id).or_insert_with(|| Box::new(fresh()));
        if entry.epoch != batch.producer_epoch {
            entry.epoch = batch.producer_epoch;
            entry.batches.clear();
        }
        entry
    }

    /// Records that the producer was active at `now_ms`. Timestamps of records may be far in the past or future.
    pub fn touch(&mut self, id: ProducerId, now_ms: i64) {
        self.failed.remove(&id);
        if let Some(entry) = self.producers.get_mut(&id) {
            entry.last_timestamp = now_ms;
        }
    }

    /// Reverts a change. Changes must be reverted in reverse order.
    pub fn undo(&mut self, undo: Undo) {
        let open = |entry: Option<&ProducerEntry>| entry.and_then(|e| e.current_txn_first_offset);
        if let Some(first) = open(self.get(undo.id)) {
            self.open.remove(&first);
        }
        if let Some(first) = open(undo.before.as_deref()) {
            self.open.insert(first, undo.id);
        }
        if let Some(first) = undo.ended {
            self.ended.remove(&first);
        }
        match undo.before {
            Some(before) => self.producers.insert(undo.id, before),
            None => self.producers.remove(&undo.id),
        };
    }

    /// As [`Self::undo`], for a batch that could not be written. Later batches of the producer may be in flight: if the
    /// producer is now unknown, it must send the failed batch first.
    pub fn undo_failed(&mut self, undo: Undo) {
        let Undo { id, before, .. } = &undo;
        let first = self.producers.get(id).and_then(|p| Some((p.epoch, p.batches.front()?.first_sequence())));
        if let (None, Some(first)) = (before, first) {
            self.expect_first(*id, first);
        }
        self.undo(undo);
    }

    /// As [`Self::undo_failed`], for a batch that is refused before it is appended.
    pub fn refuse(&mut self, batch: &RecordBatchHeader) {
        if batch.is_idempotent() && self.get(batch.producer_id).is_none() && self.check(batch).is_ok() {
            self.expect_first(batch.producer_id, (batch.producer_epoch, batch.base_sequence));
        }
    }

    fn expect_first(&mut self, id: ProducerId, first: (ProducerEpoch, i32)) {
        if self.failed.len() >= FAILED_MAX {
            self.failed.pop_first();
        }
        self.failed.insert(id, first);
    }

    /// Lets each producer without an open transaction count as active at `time_ms`, or later.
    pub fn active_at_least(&mut self, time_ms: i64) {
        let idle = self.producers.values_mut().filter(|entry| entry.current_txn_first_offset.is_none());
        idle.for_each(|entry| entry.last_timestamp = entry.last_timestamp.max(time_ms));
    }

    /// Removes producers without an open transaction that are due. Returns the producer to continue with; `None` at the
    /// end.
    pub fn expire_some(&mut self, step: ExpiryStep) -> Option<ProducerId> {
        step.remove_due(&mut self.producers, |p| p.current_txn_first_offset.is_none().then_some(p.last_timestamp))
    }
}

/// One step of the expiry of producers, or of what is remembered for them: it looks at a few of them.
#[derive(Clone, Copy, Debug)]
pub struct ExpiryStep {
    /// The producer to begin with.
    pub from: ProducerId,
    /// The largest number of producers to look at.
    pub most: usize,
    /// The current time, in milliseconds.
    pub now_ms: i64,
    /// How old an entry is when it is due, in milliseconds.
    pub expiration_ms: i64,
}

impl ExpiryStep {
    /// Returns a step that looks at all producers.
    pub const fn all(now_ms: i64, expiration_ms: i64) -> Self {
        Self { from: ProducerId(i64::MIN), most: usize::MAX, now_ms, expiration_ms }
    }

    /// Removes the entries that are due. `since_ms` returns from when on an entry ages; `None` if it stays. Returns the
    /// producer to continue with; `None` at the end.
    pub(super) fn remove_due<V>(
        self,
        map: &mut BTreeMap<ProducerId, V>,
        since_ms: impl Fn(&V) -> Option<i64>,
    ) -> Option<ProducerId> {
        let is_due = |since_ms: i64| self.now_ms.saturating_sub(since_ms) >= self.expiration_ms;
        let (mut gone, mut next) = (Vec::new(), None);
        for (at, (id, entry)) in map.range(self.from..).enumerate() {
            if at == self.most {
                next = Some(*id);
                break;
            }
            if since_ms(entry).is_some_and(is_due) {
                gone.push(*id);
            }
        }
        for id in gone {
            map.remove(&id);
        }
        next
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error_code::ErrorCode;
    use crate::ids::LeaderEpoch;
    use crate::log::batch::{BatchBuilder, parse_header};
    use crate::log::txn_marker::build_marker;
    use proptest::prelude::*;

    fn batch(epoch: i16, sequence: i32, records: usize, offset: i64) -> RecordBatchHeader {
        let mut builder = BatchBuilder::default().producer(ProducerId(7), ProducerEpoch(epoch), sequence);
        for _ in 0..records {
            builder.push(1000, None, Some(b"v"));
        }
        parse_header(&builder.build(Offset(offset), LeaderEpoch(0))).expect("well formed")
    }

    #[test]
    fn a_later_batch_does_not_replace_a_failed_first_batch() {
        let mut states = ProducerStates::default();
        let undo: Vec<_> = [batch(0, 0, 9, 0), batch(0, 9, 13, 9)].iter().filter_map(|b| states.update(b)).collect();
        undo.into_iter().rev().for_each(|u| states.undo_failed(u));
        let code = |states: &ProducerStates, b: &RecordBatchHeader| states.check(b).map_err(|e| e.code);
        assert_eq!(code(&states, &batch(0, 9, 13, 0)), Err(ErrorCode::OutOfOrderSequenceNumber));
        assert_eq!(code(&states, &batch(0, 0, 9, 0)), Ok(Check::Append));
        assert_eq!(code(&states, &batch(1, 5, 1, 0)), Ok(Check::Append), "a new epoch starts anew");
        states.update(&batch(0, 0, 9, 0));
        states.touch(ProducerId(7), 1);
        assert_eq!(code(&states, &batch(0, 9, 13, 0)), Ok(Check::Append));
    }

    #[test]
    fn sequences_table() {
        let mut states = ProducerStates::default();
        assert_eq!(states.check(&batch(3, 17, 1, 0)), Ok(Check::Append), "unknown producer: any sequence");
        states.update(&batch(3, 0, 5, 100));
        states.update(&batch(3, 5, 5, 105));
        let code = |b: &RecordBatchHeader| states.check(b).map_err(|e| e.code);
        assert_eq!(code(&batch(3, 10, 2, 0)), Ok(Check::Append));
        assert!(matches!(code(&batch(3, 0, 5, 0)), Ok(Check::Duplicate(b)) if b.first_offset() == Offset(100)));
        assert_eq!(
            code(&batch(3, 0, 4, 0)),
            Err(ErrorCode::OutOfOrderSequenceNumber),
            "another length is no duplicate"
        );
        assert_eq!(code(&batch(3, 11, 1, 0)), Err(ErrorCode::OutOfOrderSequenceNumber));
        assert_eq!(code(&batch(2, 10, 1, 0)), Err(ErrorCode::InvalidProducerEpoch));
        assert_eq!(code(&batch(4, 10, 1, 0)), Err(ErrorCode::OutOfOrderSequenceNumber));
        assert_eq!(code(&batch(4, 0, 1, 0)), Ok(Check::Append));
    }

    #[test]
    fn sequences_wrap() {
        let mut states = ProducerStates::default();
        states.update(&batch(0, i32::MAX - 1, 4, 0));
        assert_eq!(states.get(ProducerId(7)).and_then(|p| p.batches.back()).map(|b| b.last_sequence), Some(1));
        assert_eq!(states.check(&batch(0, 2, 1, 4)), Ok(Check::Append));
        assert!(matches!(states.check(&batch(0, i32::MAX - 1, 4, 4)), Ok(Check::Duplicate(_))));
    }

    #[test]
    fn five_batches_are_remembered_and_undone() {
        let mut states = ProducerStates::default();
        for i in 0..6 {
            states.update(&batch(0, i, 1, i64::from(i)));
        }
        assert!(states.check(&batch(0, 0, 1, 9)).is_err());
        assert!(matches!(states.check(&batch(0, 1, 1, 9)), Ok(Check::Duplicate(_))));
        let before = states.clone();
        let undo = states.update(&batch(1, 0, 1, 9)).expect("idempotent");
        states.undo(undo);
        assert_eq!(states, before);
    }

    #[test]
    fn snapshots_come_back() {
        let mut states = ProducerStates::default();
        states.update(&batch(2, 4, 3, 40));
        states.update(&batch(2, 7, 1, 43));
        let read = ProducerStates::decode_snapshot(&states.encode_snapshot()).expect("whole");
        assert_eq!(read, states);
        states.expire_some(ExpiryStep::all(1000 + 50, 50));
        assert!(states.is_empty());
    }

    #[test]
    fn expiry_in_steps_equals_expiry_at_once() {
        let mut states = ProducerStates::default();
        for id in 0..100 {
            let mut builder = BatchBuilder::default().attributes(i16::from(id % 10 == 0) << 4);
            builder = builder.producer(ProducerId(id), ProducerEpoch(0), 0);
            builder.push(1000, None, Some(b"v"));
            let bytes = builder.build(Offset(id), LeaderEpoch(0));
            states.update(&parse_header(&bytes).expect("well formed"));
        }
        // Only the time of arrival counts, not the timestamps of records.
        (0..100).for_each(|id| states.touch(ProducerId(id), if id % 3 == 0 { 500 } else { 100 }));
        let mut whole = states.clone();
        whole.expire_some(ExpiryStep::all(599, 500));
        assert_eq!(whole, states, "nothing is old enough");
        whole.expire_some(ExpiryStep::all(600, 500));
        assert!(whole.iter().all(|(id, _)| id.0 % 3 == 0 || id.0 % 10 == 0), "open transactions stay, too");
        assert_eq!(whole.len(), 40);
        let (mut from, mut steps) = (Some(ProducerId(i64::MIN)), 0);
        while let Some(next) = from {
            let before = states.len();
            from = states.expire_some(ExpiryStep { from: next, most: 7, ..ExpiryStep::all(600, 500) });
            assert!(before - states.len() <= 7);
            steps += 1;
        }
        assert_eq!((states, steps), (whole, 15));
    }

    /// A random step: producer, kind (0 plain, 1 transactional, 2 abort, 3 commit), and a number: 3 reverts up to three
    /// earlier steps first.
    type Step = (i64, u8, usize);
    /// Producer, first offset, and the marker's offset with whether it committed.
    type Txns = Vec<(i64, i64, Option<(i64, bool)>)>;

    fn one_batch(step: &Step, offset: i64) -> (RecordBatchHeader, Vec<u8>) {
        let (id, epoch) = (ProducerId(step.0), ProducerEpoch(0));
        let bytes = if step.1 >= 2 {
            let marker = EndTxnMarker { commit: step.1 == 3, coordinator_epoch: 1 };
            build_marker((id, epoch), marker, Offset(offset), LeaderEpoch(0), 1000)
        } else {
            let mut builder = BatchBuilder::default().attributes(i16::from(step.1) << 4).producer(id, epoch, 0);
            builder.push(1000, None, Some(b"v"));
            builder.build(Offset(offset), LeaderEpoch(0))
        };
        (parse_header(&bytes).expect("well formed"), bytes)
    }

    proptest! {
        #[test]
        fn transactions_match_a_model(
            steps in proptest::collection::vec((0i64..4, 0u8..4, 0usize..4), 1..60),
            committed in 0usize..60,
        ) {
            let mut states = ProducerStates::default();
            let mut model = Txns::new();
            let mut history: Vec<(ProducerStates, Txns, Undo)> = Vec::new();
            let mut offset = 0;
            for step in &steps {
                if step.2 == 3 {
                    // A group commit that failed.
                    for _ in 0..step.2.min(history.len()) {
                        let (before, model_before, undo) = history.pop().expect("counted");
                        states.undo(undo);
                        prop_assert_eq!(&states, &before);
                        (model, offset) = (model_before, offset - 1);
                    }
                }
                let (header, bytes) = one_batch(step, offset);
                let (before, model_before) = (states.clone(), model.clone());
                let noted = states.note(&header, &bytes);
                history.push((before, model_before, noted.undo.expect("of a producer")));
                let open = model.iter_mut().find(|t| t.0 == step.0 && t.2.is_none());
                match (step.1, open) {
                    (1, None) => model.push((step.0, offset, None)),
                    (2 | 3, Some(open)) => {
                        open.2 = Some((offset, step.1 == 3));
                        let first = open.1;
                        let next = model.iter().filter(|t| t.2.is_none()).map(|t| t.1).min().unwrap_or(offset + 1);
                        let aborted = noted.aborted.map(|a| (a.first_offset.0, a.last_offset.0, a.last_stable_offset.0));
                        prop_assert_eq!(aborted, (step.1 == 2).then_some((first, offset, next)));
                    }
                    _ => prop_assert_eq!(noted.aborted, None),
                }
                // Nothing is committed yet.
                prop_assert_eq!(states.first_unstable().map(|o| o.0), model.iter().map(|t| t.1).min());
                offset += 1;
            }
            let end = (committed as i64).min(offset);
            states.committed(Offset(end));
            let unstable = model.iter().filter(|t| t.2.is_none_or(|(marker, _)| marker >= end)).map(|t| t.1).min();
            prop_assert_eq!(states.first_unstable().map(|o| o.0), unstable);
            states.committed(Offset(i64::MAX));
            let read = ProducerStates::decode_snapshot(&states.encode_snapshot()).expect("whole");
            prop_assert_eq!(read.open_transactions().collect::<Vec<_>>(), states.open_transactions().collect::<Vec<_>>());
            prop_assert_eq!(read.first_unstable(), states.first_unstable());
        }

        #[test]
        fn a_log_that_begins_later_gets_the_same_state(
            steps in proptest::collection::vec((0i64..4, 0u8..4, Just(0)), 1..60),
            start: prop::sample::Index,
        ) {
            let batches: Vec<_> = steps.iter().zip(0..).map(|(step, offset)| one_batch(step, offset)).collect();
            let start = start.index(batches.len() + 1);
            let mut whole = ProducerStates::default();
            batches.iter().for_each(|(header, bytes)| drop(whole.note(header, bytes)));
            let mut later = whole.clone().before(Offset(start as i64));
            batches[start..].iter().for_each(|(header, bytes)| drop(later.note(header, bytes)));
            let checked = |states: &ProducerStates| -> Vec<_> {
                states.iter().map(|(id, p)| (id, p.epoch, p.batches.clone(), p.current_txn_first_offset)).collect()
            };
            prop_assert_eq!(checked(&later), checked(&whole));
            prop_assert_eq!(&later.open, &whole.open);
        }

        #[test]
        fn damaged_snapshots_are_refused(at in 0usize..60, flip in 1u8..) {
            let mut states = ProducerStates::default();
            states.update(&batch(2, 4, 3, 40));
            let mut bytes = states.encode_snapshot();
            let at = at % bytes.len();
            bytes[at] ^= flip;
            prop_assert!(ProducerStates::decode_snapshot(&bytes).is_none());
        }
    }
}
