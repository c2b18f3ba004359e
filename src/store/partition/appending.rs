//! Adds batches and transaction markers at the end of a log: checks their producers, assigns offsets, begins segments.
//! They are in memory then, and wait for a commit.

use super::Log;
use crate::types::{AppendError, AppendOrigin, Appended, PartitionSpec, TxnAppend, TxnMarker};
use bytes::{Bytes, BytesMut};
use coreline_formats::ids::Offset;
use coreline_formats::log::append_validation::Accepted;
use coreline_formats::log::batch::{self, RecordBatchHeader};
use coreline_formats::log::log_config::{LogConfig, TimestampType};
use coreline_formats::log::producer_state::{Check, ProducerError};
use coreline_formats::log::txn_marker::{EndTxnMarker, build_marker, read_marker};

/// The result of an append.
pub(crate) struct LogAppendInfo {
    pub(crate) appended: Appended,
    /// The offset after the last record; for a duplicate, after that of the original batch.
    pub(crate) end: i64,
    /// Size of the added batch in bytes; `None` for a duplicate, which is not added.
    pub(crate) added: Option<usize>,
}

fn refused(error: ProducerError) -> AppendError {
    AppendError::new(error.code, error.message)
}

/// Returns the broker's time if the topic uses log append time.
fn stamp_of(config: &LogConfig, origin: &AppendOrigin) -> Option<i64> {
    match config.message_timestamp_type {
        TimestampType::CreateTime => None,
        TimestampType::LogAppendTime => Some(origin.now_ms),
    }
}

impl Log {
    /// Adds a batch with the next offset. Recognises a duplicate by the producer's sequence numbers, and adds nothing
    /// then. A batch that [`resumes`](super::Partition::resumes) its producer is not checked for a gap.
    pub(crate) fn append(
        &mut self,
        spec: &PartitionSpec,
        accepted: Accepted,
        origin: &AppendOrigin,
        txn: TxnAppend,
        resumes: bool,
    ) -> Result<LogAppendInfo, AppendError> {
        let Accepted { mut header, mut batch } = accepted;
        let stamp = stamp_of(&spec.config, origin);
        let log_start_offset = Offset(self.log_start);
        if let Check::Duplicate(original) = self.producers.check(&header, txn.guard, resumes).map_err(refused)? {
            let appended = Appended {
                base_offset: original.first_offset(),
                log_append_time_ms: original.timestamp,
                log_start_offset,
            };
            return Ok(LogAppendInfo { appended, end: original.last_offset.0 + 1, added: None });
        }
        header.base_offset = Offset(self.log_end);
        header.partition_leader_epoch = spec.leader_epoch;
        header.max_timestamp = stamp.unwrap_or(header.max_timestamp);
        let bytes = batch.len();
        batch::assign(&mut batch, header.base_offset, header.partition_leader_epoch, stamp);
        self.add_batch(&spec.config, &header, batch.freeze(), origin.now_ms);
        let appended =
            Appended { base_offset: header.base_offset, log_append_time_ms: stamp.unwrap_or(-1), log_start_offset };
        Ok(LogAppendInfo { appended, end: self.log_end, added: Some(bytes) })
    }

    /// Appends a transaction marker. As in Kafka, it is appended even if the producer has no open transaction. But a marker that
    /// would change nothing is left out if the log has other replicas, or an equal one is not committed yet.
    pub(crate) fn append_marker(
        &mut self,
        spec: &PartitionSpec,
        marker: &TxnMarker,
        origin: &AppendOrigin,
    ) -> Result<LogAppendInfo, AppendError> {
        let end = EndTxnMarker { commit: marker.commit, coordinator_epoch: marker.coordinator_epoch };
        self.producers.check_marker(marker, end).map_err(refused)?;
        self.producers.transaction_ends(marker);
        if let Some(end) = self.end_of_earlier_marker(marker, end) {
            let base_offset = Offset(end - 1);
            let log_start_offset = Offset(self.log_start);
            let appended = Appended { base_offset, log_append_time_ms: -1, log_start_offset };
            return Ok(LogAppendInfo { appended, end, added: None });
        }
        let first = self.log_end;
        let producer = (marker.producer_id, marker.producer_epoch);
        let bytes = build_marker(producer, end, Offset(first), spec.leader_epoch, origin.now_ms);
        let header = batch::parse_header(&bytes).expect("a batch that was made here has a header");
        let stamp = stamp_of(&spec.config, origin);
        let len = bytes.len();
        self.producers.add_marker(first, marker);
        let mut batch = BytesMut::from(&bytes[..]);
        batch::assign(&mut batch, header.base_offset, header.partition_leader_epoch, stamp);
        self.add_batch(&spec.config, &header, batch.freeze(), origin.now_ms);
        let appended = Appended {
            base_offset: Offset(first),
            log_append_time_ms: stamp.unwrap_or(-1),
            log_start_offset: Offset(self.log_start),
        };
        Ok(LogAppendInfo { appended, end: self.log_end, added: Some(len) })
    }

    /// Returns an offset after the marker that makes this one needless: once all in-sync replicas have committed the log up to
    /// there, they have that marker. Returns `None` if this one must be appended.
    ///
    /// While the disk or other replicas are slow, a coordinator gets its answer too late, and sends its markers again. If they
    /// were appended, each would be as late as the first, and the transaction would never be complete.
    fn end_of_earlier_marker(&self, marker: &TxnMarker, end: EndTxnMarker) -> Option<i64> {
        if !self.producers.states().knows_marker(marker.producer_id, marker.producer_epoch, end) {
            return None;
        }
        // A marker without an end is below the high watermark, or was here when the leader epoch began.
        let end_of_others = || Some(self.high_watermark.max(self.replica.as_ref()?.epoch_start));
        self.producers.end_of_marker(marker.producer_id).or_else(end_of_others)
    }

    /// Adds a complete batch to the log, and updates the leader epochs and the producer state.
    pub(crate) fn add_batch(&mut self, config: &LogConfig, header: &RecordBatchHeader, batch: Bytes, now_ms: i64) {
        let marker = read_marker(header, &batch);
        self.waiting_bytes += batch.len();
        self.add_to_tail(config, header, batch);
        if let Some(aborted) = self.producers.add_batch(header, marker, now_ms) {
            self.segments.active_mut().aborted.push(aborted);
        }
        self.assert_invariants();
    }

    /// Adds a batch from the journal to a log that is being loaded. Producer state below `producers_to` is already
    /// known. Batches below `committed` are committed on the other replicas, too.
    pub(crate) fn replay_batch(
        &mut self,
        config: &LogConfig,
        header: &RecordBatchHeader,
        batch: Bytes,
        producers_to: i64,
        committed: Offset,
    ) {
        let marker = read_marker(header, &batch);
        self.journaled_bytes += batch.len();
        self.add_to_tail(config, header, batch);
        if header.last_offset().0 >= producers_to {
            if let Some(aborted) = self.producers.replay_batch(header, marker, self.replica.is_some()) {
                self.segments.active_mut().aborted.push(aborted);
            }
            self.limit_undo(i64::MAX);
        }
        self.producers.committed(header.next_offset().min(committed));
        self.committed_end = self.log_end;
        self.submitted_end = self.log_end;
        self.high_watermark = self.log_end;
    }

    /// Adds a batch with an assigned offset to the tail and the active segment. Begins a new segment first if one is
    /// due.
    ///
    /// Compaction on the leader may have removed the batches before this one. It takes their offsets then, too:
    ///
    /// ```text
    /// leader    0..=9  10..=19  (20..=34 removed)  35..=39
    /// follower  0..=9  10..=19  20..=39, whose records begin at 35
    /// ```
    fn add_to_tail(&mut self, config: &LogConfig, header: &RecordBatchHeader, bytes: Bytes) {
        let base = self.log_end;
        let last = header.last_offset().0;
        let len = bytes.len() as u64;
        assert!(base <= header.base_offset.0, "offsets grow");
        if self.epochs.note(header.partition_leader_epoch, header.base_offset) {
            self.files.epochs_outdated();
        }
        // Each roll costs a snapshot and several syncs, so the disk sets their pace.
        let postpones = self.snapshots.are_too_many();
        let roll = self.segments.must_roll(config, header, len, postpones);
        if roll || self.snapshots.is_due() && !postpones {
            self.snapshots.take(base, self.producers.states());
        }
        if roll {
            self.segments.roll(base);
        }
        let position = self.segments.add_batch(header.max_timestamp, len);
        self.tail.push(base, last, header.max_timestamp, position, bytes);
        self.log_end = last + 1;
        self.snapshots.log_grew(len);
        self.touched = true;
    }
}
