//! Compacts one batch: reads its records and writes the batch with those that stay. Works in steps, so that a large
//! batch does not block the shard.

use super::{OffsetMap, Retention};
use crate::log::batch::{self, BatchError, Compression, DELETE_HORIZON, HEADER_LEN, LENGTH_END, RecordBatchHeader};
use crate::log::compression::{Compressor, DECOMPRESSED_BYTES_MAX, Decompressor};
use crate::log::txn_marker::TRANSACTIONAL_CONTROL;
use std::io::{self, Read, Write};

/// Uncompressed bytes processed in one step.
const PIECE: usize = 64 << 10;

/// The result for a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cleaned {
    /// The batch stays unchanged.
    Same,
    /// The batch stays with fewer records, or with a delete horizon.
    Rewritten(Vec<u8>),
    /// The batch is removed.
    Gone,
}

/// Counts of a batch's records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Records read.
    pub read: u64,
    /// Records kept.
    pub kept: u64,
}

/// The result of a step.
#[derive(Debug)]
pub enum Step {
    /// Call again.
    More,
    /// Done.
    Done(Cleaned, Counts),
}

/// Compacts one batch step by step. Must not be used after [`Step::Done`] or an error.
#[derive(Debug)]
pub struct BatchCleaner<'a> {
    header: RecordBatchHeader,
    bytes: &'a [u8],
    retention: &'a Retention<'a>,
    /// True if all records are removed: data of an aborted transaction, or a marker whose delete horizon has passed.
    discard: bool,
    /// True for a marker whose transaction has no data left in the log.
    idle_marker: bool,
    state: State<'a>,
}

#[derive(Debug)]
enum State<'a> {
    Reading(RecordReader<'a>, Kept),
    Writing { out: Compressor, kept: Kept, at: usize, horizon: Option<i64> },
    Finished,
}

/// The records that stay, in their encoded form.
#[derive(Debug)]
struct Kept {
    records: Vec<u8>,
    count: i32,
    max_timestamp: i64,
    tombstones: bool,
    counts: Counts,
}

impl<'a> BatchCleaner<'a> {
    /// Begins with a whole batch whose CRC was checked. `may_go` is the result of [`super::Transactions::on_batch`].
    ///
    /// # Errors
    /// An unknown compression type, or data that is not in its format.
    pub fn new(
        header: &RecordBatchHeader,
        bytes: &'a [u8],
        retention: &'a Retention<'a>,
        may_go: bool,
    ) -> Result<Self, BatchError> {
        let due = retention.is_past_horizon(header);
        let kept =
            Kept { records: Vec::new(), count: 0, max_timestamp: -1, tombstones: false, counts: Counts::default() };
        Ok(Self {
            header: *header,
            bytes,
            retention,
            discard: may_go && (due || !header.is_control()),
            idle_marker: may_go && header.is_control(),
            state: State::Reading(RecordReader::new(header, bytes)?, kept),
        })
    }

    /// Processes about 64 KiB of records.
    ///
    /// # Errors
    /// Records that contradict the header.
    pub fn step(&mut self) -> Result<Step, BatchError> {
        match std::mem::replace(&mut self.state, State::Finished) {
            State::Reading(mut reader, mut kept) => {
                reader.fill()?;
                while let Some(record) = reader.next()? {
                    kept.counts.read += 1;
                    if !self.discard && self.retention.retains(&self.header, &record) {
                        kept.add(&self.header, &record);
                    }
                }
                if reader.is_done() {
                    return self.decide(kept);
                }
                self.state = State::Reading(reader, kept);
                Ok(Step::More)
            }
            State::Writing { mut out, kept, at, horizon } => {
                let end = self.write_piece(&mut out, &kept.records, at, horizon).map_err(|e| failed(&e))?;
                if end == kept.records.len() {
                    let bytes = out.finish().map_err(|e| failed(&e))?;
                    return Ok(Step::Done(Cleaned::Rewritten(self.complete(bytes, &kept, horizon)), kept.counts));
                }
                self.state = State::Writing { out, kept, at: end, horizon };
                Ok(Step::More)
            }
            State::Finished => panic!("a batch is cleaned once"),
        }
    }

    fn decide(&mut self, kept: Kept) -> Result<Step, BatchError> {
        let counts = kept.counts;
        if kept.count == 0 {
            if !self.retention.retains_empty(&self.header) {
                return Ok(Step::Done(Cleaned::Gone, counts));
            }
            let empty = self.empty();
            let cleaned = if empty == self.bytes { Cleaned::Same } else { Cleaned::Rewritten(empty) };
            return Ok(Step::Done(cleaned, counts));
        }
        let horizon = self.retention.new_horizon_ms(&self.header, kept.tombstones, self.idle_marker);
        if kept.count == self.header.record_count && horizon.is_none() {
            return Ok(Step::Done(Cleaned::Same, counts));
        }
        let mut out = Vec::with_capacity(HEADER_LEN + kept.records.len() / 2);
        out.extend_from_slice(&self.bytes[..HEADER_LEN]);
        let out = Compressor::new(self.header.compression()?, out).map_err(|e| failed(&e))?;
        self.state = State::Writing { out, kept, at: 0, horizon };
        Ok(Step::More)
    }

    /// Writes some records and returns where to continue. A new base timestamp changes the timestamp delta of each
    /// record.
    fn write_piece(&self, out: &mut Compressor, records: &[u8], at: usize, horizon: Option<i64>) -> io::Result<usize> {
        let Some(horizon) = horizon else {
            let end = records.len().min(at + PIECE);
            out.write_all(&records[at..end])?;
            return Ok(end);
        };
        let moved = self.header.base_timestamp.wrapping_sub(horizon);
        let (mut at, stop) = (at, at + PIECE);
        let (mut record, mut prefix) = (Vec::new(), Vec::new());
        while at < records.len() && at < stop {
            let mut rest = &records[at..];
            let len = batch::varint(&mut rest).map_err(io::Error::other)? as usize;
            let mut body = &rest[1..len];
            let delta = batch::varint(&mut body).map_err(io::Error::other)?;
            record.clear();
            record.push(rest[0]);
            batch::put_varint(&mut record, delta.wrapping_add(moved));
            record.extend_from_slice(body);
            prefix.clear();
            batch::put_varint(&mut prefix, record.len() as i64);
            out.write_all(&prefix)?;
            out.write_all(&record)?;
            at = records.len() - rest.len() + len;
        }
        Ok(at)
    }

    fn complete(&self, mut out: Vec<u8>, kept: &Kept, horizon: Option<i64>) -> Vec<u8> {
        if let Some(horizon) = horizon {
            let attributes = self.header.attributes | DELETE_HORIZON;
            out[21..23].copy_from_slice(&attributes.to_be_bytes());
            out[27..35].copy_from_slice(&horizon.to_be_bytes());
        }
        if !self.header.is_log_append_time() {
            // The append may have checked only the header's timestamp. A later one could keep the segment from expiring.
            out[35..43].copy_from_slice(&kept.max_timestamp.min(self.header.max_timestamp).to_be_bytes());
        }
        seal(out, kept.count)
    }

    /// The batch without records, as Kafka writes it: no compression, no delete horizon.
    ///
    /// Only the last batch of a producer still names it. Others stay for their offsets, perhaps for ever. They would keep the
    /// marker of their transaction, too, and a load would take their old sequence number for the last one of a producer that
    /// has expired. And some clients (sarama) cannot read past a marker without records.
    fn empty(&self) -> Vec<u8> {
        let mut out = self.bytes[..HEADER_LEN].to_vec();
        let mut attributes = self.header.attributes & !(DELETE_HORIZON | 0x07);
        if !self.retention.is_last_of_producer(&self.header) {
            attributes &= !TRANSACTIONAL_CONTROL;
            // Producer id, producer epoch and base sequence are -1.
            out[43..57].fill(0xff);
        }
        out[21..23].copy_from_slice(&attributes.to_be_bytes());
        out[27..35].copy_from_slice(&(-1_i64).to_be_bytes());
        seal(out, 0)
    }
}

/// Completes a batch: writes length, record count and CRC.
pub(super) fn seal(mut out: Vec<u8>, count: i32) -> Vec<u8> {
    let length = (out.len() - LENGTH_END) as i32;
    out[8..12].copy_from_slice(&length.to_be_bytes());
    out[57..61].copy_from_slice(&count.to_be_bytes());
    batch::write_crc(&mut out);
    out
}

fn failed(error: &io::Error) -> BatchError {
    BatchError::Invalid(format!("failed to recompress records: {error}"))
}

impl Kept {
    fn add(&mut self, header: &RecordBatchHeader, record: &RawRecord<'_>) {
        self.records.extend_from_slice(record.raw);
        self.count += 1;
        self.counts.kept += 1;
        self.max_timestamp = self.max_timestamp.max(header.base_timestamp.wrapping_add(record.timestamp_delta));
        self.tombstones |= !record.has_value && !header.is_control();
    }
}

/// An encoded record with the fields that compaction needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct RawRecord<'a> {
    pub(super) raw: &'a [u8],
    pub(super) offset: i64,
    pub(super) timestamp_delta: i64,
    pub(super) key: Option<&'a [u8]>,
    pub(super) has_value: bool,
}

/// Reads the records of a batch, decompressed in pieces.
#[derive(Debug)]
struct RecordReader<'a> {
    header: RecordBatchHeader,
    source: Decompressor<'a>,
    /// Limit on the decompressed bytes.
    max: usize,
    /// Decompressed bytes; those before `at` have been read.
    plain: Vec<u8>,
    at: usize,
    ended: bool,
    left: i32,
    last_delta: i64,
}

impl<'a> RecordReader<'a> {
    fn new(header: &RecordBatchHeader, bytes: &'a [u8]) -> Result<Self, BatchError> {
        let body = bytes.get(HEADER_LEN..header.size_in_bytes()).unwrap_or_default();
        // A batch without records has no compressed data, whatever its attributes say.
        let codec = if header.record_count == 0 { Compression::None } else { header.compression()? };
        // Uncompressed records are as large as the topic allows its batches to be.
        let max = if codec == Compression::None { body.len() } else { DECOMPRESSED_BYTES_MAX };
        let source = Decompressor::new(codec, body, max).map_err(|e| undecodable(&e))?;
        let left = header.record_count;
        if left < 0 {
            return Err(BatchError::Invalid(format!("batch {} says it has {left} records", header.base_offset)));
        }
        Ok(Self { header: *header, source, max, plain: Vec::new(), at: 0, ended: false, left, last_delta: -1 })
    }

    fn is_done(&self) -> bool {
        self.left == 0
    }

    /// Decompresses the next piece.
    fn fill(&mut self) -> Result<(), BatchError> {
        self.plain.drain(..self.at);
        self.at = 0;
        let read = (&mut self.source).take(PIECE as u64).read_to_end(&mut self.plain).map_err(|e| undecodable(&e))?;
        self.ended = read < PIECE;
        Ok(())
    }

    /// The next record; `None` if it is not yet decompressed, or after the last one.
    fn next(&mut self) -> Result<Option<RawRecord<'_>>, BatchError> {
        if self.left == 0 {
            return Ok(None);
        }
        let Some(total) = record_len(&self.plain[self.at..], self.max)? else {
            if self.ended {
                let message = format!("batch {} ends {} records early", self.header.base_offset, self.left);
                return Err(BatchError::Invalid(message));
            }
            return Ok(None);
        };
        let raw = &self.plain[self.at..self.at + total];
        self.at += total;
        self.left -= 1;
        let mut body = raw;
        batch::varint(&mut body)?;
        body = &body[1..];
        let timestamp_delta = batch::varint(&mut body)?;
        let delta = batch::varint(&mut body)?;
        let key = batch::field(&mut body)?;
        let value = batch::field(&mut body)?;
        if delta <= self.last_delta || delta > i64::from(self.header.last_offset_delta) {
            return Err(BatchError::Invalid(format!(
                "batch {}: a record has offset delta {delta}, expected more than {} and at most {}",
                self.header.base_offset, self.last_delta, self.header.last_offset_delta
            )));
        }
        self.last_delta = delta;
        let offset = self.header.base_offset.0 + delta;
        Ok(Some(RawRecord { raw, offset, timestamp_delta, key, has_value: value.is_some() }))
    }
}

fn undecodable(error: &io::Error) -> BatchError {
    BatchError::Invalid(format!("failed to decompress records: {error}"))
}

/// Length of the record at the start of `bytes`, its length field included; `None` if its length field is incomplete or
/// it does not fit `bytes`. More than `max` is an error.
fn record_len(bytes: &[u8], max: usize) -> Result<Option<usize>, BatchError> {
    let whole = bytes.iter().take(10).any(|b| b & 0x80 == 0);
    if !whole && bytes.len() < 10 {
        return Ok(None);
    }
    let mut rest = bytes;
    let len = batch::varint(&mut rest)?;
    let len = usize::try_from(len).ok().filter(|n| (1..=max).contains(n));
    let len = len.ok_or_else(|| BatchError::Invalid("a record has an invalid length".into()))?;
    Ok((len <= rest.len()).then_some(bytes.len() - rest.len() + len))
}

/// Reads the keys of a batch into the map, step by step.
#[derive(Debug)]
pub struct KeyReader<'a> {
    reader: RecordReader<'a>,
    from: i64,
}

/// The result of a step of [`KeyReader`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyStep {
    /// Call again.
    More,
    /// All keys of the batch are in the map.
    Done,
    /// The map is full. It covers offsets below this one.
    Full(i64),
}

impl<'a> KeyReader<'a> {
    /// Begins with a whole batch whose CRC was checked; skips records below `from`.
    ///
    /// # Errors
    /// As [`BatchCleaner::new`].
    pub fn new(header: &RecordBatchHeader, bytes: &'a [u8], from: i64) -> Result<Self, BatchError> {
        Ok(Self { reader: RecordReader::new(header, bytes)?, from })
    }

    /// Processes about 64 KiB of records.
    ///
    /// # Errors
    /// As [`BatchCleaner::step`].
    pub fn step(&mut self, map: &mut OffsetMap) -> Result<KeyStep, BatchError> {
        self.reader.fill()?;
        while let Some(record) = self.reader.next()? {
            if let Some(key) = record.key.filter(|_| record.offset >= self.from)
                && !map.put(key, record.offset)
            {
                return Ok(KeyStep::Full(record.offset));
            }
        }
        Ok(if self.reader.is_done() { KeyStep::Done } else { KeyStep::More })
    }
}
