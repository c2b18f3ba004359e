//! Where a mirrored partition continues, and which fetched batches it appends.
//!
//! Nothing about the source is stored. After each leader change on either side, and after each error, the leader compares
//! the ranges of both logs, and fetches its own last batch again to compare that, too:
//!
//! ```text
//! here    [100 ‥ 500)
//! source  [200 ‥ 900)   fetch from 499; continue if that batch is the same
//! source  [200 ‥ 400)   stop if it lasts: the source was truncated or created again
//! source  [700 ‥ 900)   stop: 500 to 699 have expired; during the first copy, skip them
//! ```
//! A source without topic ids or leader epochs can be created again or truncated between two fetches, and then serve the next one
//! without an error. After a pause, the last batch before it is therefore [compared](check_witness) once more.
//!
//! Batches get the leader epoch of this cluster, which the checksum does not cover. Everything else stays as it is.

use bytes::BytesMut;
use coreline_formats::ids::{LeaderEpoch, ProducerId};
use coreline_formats::log::batch::{self, BatchError, RecordBatchHeader};
use coreline_formats::log::synthetic_batches::{Batch, SPAN_MAX, end_markers, fillers};
use std::ops::Range;

/// The largest gap in the offsets of a source. Each 2^31 offsets of a gap take one segment.
pub(crate) const GAP_MAX: i64 = 1 << 42;

/// The end of the log here.
#[derive(Clone, Debug, Default)]
pub(crate) struct LocalEnd {
    /// The log end offset.
    pub end: i64,
    /// The last batch, unless the log is empty.
    pub last: Option<RecordBatchHeader>,
    /// The producers with an open transaction.
    pub open: Vec<ProducerId>,
}

/// Why nothing is appended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The response is unusable. Another attempt may succeed.
    Retry(String),
    /// The topic cannot follow its source.
    Stop(String),
    /// The source ends before this log does. The topic must stop if that lasts: for a moment, a broker that does not know
    /// that it was replaced as the leader may say so.
    Short(String),
}

/// Batches to append.
#[derive(Debug, Default)]
pub(crate) struct Accepted {
    /// The log end that they continue.
    pub after: i64,
    /// The batches, in order.
    pub batches: Vec<Batch>,
    /// True if compaction at the source has removed records among them.
    pub has_holes: bool,
}

/// The position of a partition in its source. Invariant: at most one of `unconfirmed` and `skip` is set.
#[derive(Clone, Debug)]
pub(crate) struct Cursor {
    epoch: LeaderEpoch,
    is_compacted: bool,
    end: i64,
    /// The last batch here, until the source has returned it.
    unconfirmed: Option<RecordBatchHeader>,
    /// The last batch that the source has returned.
    last_fetched: Option<RecordBatchHeader>,
    /// The source's log start, if it is beyond `end`, and the transactions whose markers may have expired.
    skip: Option<(i64, Vec<ProducerId>)>,
    /// The log end when the cursor began. A gap there is filled, so that the leader epoch begins at that offset: a follower
    /// that has other records in the gap would keep them otherwise.
    began_at: i64,
}

fn diverged(offset: i64) -> Fault {
    Fault::Stop(format!(
        "the source has other records at offset {offset} than were mirrored: it was truncated, or the topic was created again"
    ))
}

/// Compares a batch that was mirrored with the records that the source returns for its last offset now. If the source has deleted
/// or compacted it, nothing can be told.
///
/// # Errors
/// The source has another batch at that offset.
pub(crate) fn check_witness(witness: &RecordBatchHeader, records: &[u8]) -> Result<(), Fault> {
    let Some(Ok((found, range))) = batch::batches(records).next() else { return Ok(()) };
    let is_there = (found.base_offset..=found.last_offset()).contains(&witness.last_offset());
    // The cleaner may leave one empty batch in place of several.
    let is_evidence = is_there && found.record_count > 0 && batch::check_crc(&found, &records[range]).is_ok();
    if is_evidence && !is_same_batch(witness, &found) { Err(diverged(witness.base_offset.0)) } else { Ok(()) }
}

impl Cursor {
    /// Begins in a leader epoch of this cluster. `source` reaches from the source's log start to its high watermark.
    ///
    /// # Errors
    /// The source ends too early, or it starts too late and `may_skip` is false.
    pub(crate) fn new(
        local: LocalEnd,
        source: Range<i64>,
        epoch: LeaderEpoch,
        is_compacted: bool,
        may_skip: bool,
    ) -> Result<Self, Fault> {
        let LocalEnd { end, last, open } = local;
        if source.start < 0 || source.end < source.start {
            return Err(Fault::Retry(format!("the source reports the offsets {} to {}", source.start, source.end)));
        }
        if source.end < end {
            return Err(Fault::Short(format!(
                "the source ends at offset {}, but {end} was mirrored: it was truncated, or the topic was created again",
                source.end
            )));
        }
        if source.start > end && !may_skip {
            return Err(Fault::Stop(format!(
                "the source deleted offsets {end} to {} before they were mirrored; to continue without them, run `coreline \
                 mirror resume --accept-gaps`",
                source.start - 1
            )));
        }
        let unconfirmed =
            last.filter(|last| last.next_offset().0 == end && source.start < end && last.record_count > 0);
        let skip = (source.start > end).then_some((source.start, open));
        Ok(Self { epoch, is_compacted, end, unconfirmed, last_fetched: None, skip, began_at: end })
    }

    /// Returns the offset to fetch from.
    pub(crate) fn fetch_offset(&self) -> i64 {
        self.skip.as_ref().map_or(self.end - i64::from(self.unconfirmed.is_some()), |(start, _)| *start)
    }

    /// Returns the log end after the accepted batches.
    pub(crate) const fn end(&self) -> i64 {
        self.end
    }

    /// Returns the last batch that the source has returned, and that is in the log here.
    pub(crate) const fn last_fetched(&self) -> Option<RecordBatchHeader> {
        self.last_fetched
    }

    /// Returns true if the log here is known to be a prefix of the source's.
    pub(crate) const fn is_confirmed(&self) -> bool {
        self.unconfirmed.is_none()
    }

    /// Takes the records of a response to a fetch from [`Self::fetch_offset`], and the source's high watermark. The caller
    /// must append the result, or drop the cursor.
    ///
    /// # Errors
    /// The cursor must be dropped.
    pub(crate) fn accept(&mut self, records: &[u8], source_end: i64, now_ms: i64) -> Result<Accepted, Fault> {
        let mut accepted = Accepted { after: self.end, ..Accepted::default() };
        for found in batch::batches(records) {
            let (mut header, range) = match found {
                Ok(found) => found,
                // Kafka cuts a response at its size limit.
                Err(BatchError::Truncated { .. }) => break,
                Err(BatchError::Magic(magic @ (0 | 1))) => {
                    return Err(Fault::Stop(format!(
                        "the source has records of format v{magic} (before Kafka 0.11) at offset {}; only v2 can be mirrored",
                        self.fetch_offset()
                    )));
                }
                Err(error) => return Err(corrupt(&error)),
            };
            let bytes = &records[range];
            batch::check_crc(&header, bytes).and_then(|()| header.compression()).map_err(|error| corrupt(&error))?;
            let (base, next) = (header.base_offset.0, header.next_offset().0);
            // The checksum does not cover the base offset.
            if next > source_end || next <= self.fetch_offset() || next - base > SPAN_MAX {
                return Err(Fault::Retry(format!("the source sent offsets {base} to {} out of place", next - 1)));
            }
            self.last_fetched = Some(header);
            if let Some(last) = self.unconfirmed.take() {
                if is_same_batch(&last, &header) {
                    continue;
                }
                if !self.is_compacted {
                    return Err(diverged(last.base_offset.0));
                }
            }
            if base < self.end {
                return Err(diverged(base));
            }
            accepted.has_holes |= base > self.fetch_offset() || !is_complete(&header);
            if self.skip.is_some() || next - self.end > SPAN_MAX || self.end == self.began_at {
                self.bridge(base, now_ms, &mut accepted)?;
            }
            // A copy: the response must not stay in memory with one of its batches.
            let mut own = BytesMut::from(bytes);
            header.partition_leader_epoch = self.epoch;
            batch::assign(&mut own, header.base_offset, self.epoch, None);
            accepted.batches.push((header, own.freeze()));
            self.end = next;
        }
        if self.skip.as_ref().is_some_and(|(start, _)| *start == source_end) {
            // The source is empty, and the next record must get the same offset in both clusters.
            self.bridge(source_end, now_ms, &mut accepted)?;
        }
        Ok(accepted)
    }

    /// Fills the offsets up to `to`.
    fn bridge(&mut self, to: i64, now_ms: i64, accepted: &mut Accepted) -> Result<(), Fault> {
        if to - self.end > GAP_MAX {
            return Err(Fault::Stop(format!("the source continues at offset {to}, more than 2^42 after {}", self.end)));
        }
        let mut open = self.skip.take().map(|(_, open)| open).unwrap_or_default();
        open.truncate(usize::try_from(to - self.end).unwrap_or(usize::MAX));
        accepted.batches.extend(end_markers(&open, self.end, self.epoch, now_ms));
        accepted.batches.extend(fillers(self.end + open.len() as i64..to, self.epoch));
        self.end = to;
        Ok(())
    }
}

fn corrupt(error: &BatchError) -> Fault {
    Fault::Retry(format!("the source sent a corrupt batch: {error}"))
}

/// Returns true if compaction has removed no record of a batch.
pub(super) fn is_complete(header: &RecordBatchHeader) -> bool {
    i64::from(header.record_count) == i64::from(header.last_offset_delta) + 1
}

/// Returns true if two batches are the same, as far as that can be told after compaction in either cluster.
pub(super) fn is_same_batch(a: &RecordBatchHeader, b: &RecordBatchHeader) -> bool {
    let offsets = |h: &RecordBatchHeader| (h.base_offset, h.last_offset_delta);
    let producer = |h: &RecordBatchHeader| (h.producer_id, h.base_sequence);
    // Coreline's cleaner removes the producer from most batches that it empties.
    let is_anonymous = |h: &RecordBatchHeader| h.record_count == 0 && h.producer_id.0 < 0;
    let is_rewritten = |h: &RecordBatchHeader| !is_complete(h) || h.delete_horizon_ms().is_some();
    let has_same_producer = producer(a) == producer(b) || is_anonymous(a) || is_anonymous(b);
    offsets(a) == offsets(b) && has_same_producer && (a.crc == b.crc || is_rewritten(a) || is_rewritten(b))
}
