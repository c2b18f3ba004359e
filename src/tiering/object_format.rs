//! The format of an object with records: blocks, followed by an index of them.
//!
//! ```text
//! block   aborted transactions that overlap it | Kafka's batches, unchanged
//! index   for each block: end offset, largest timestamp, size, CRC-32C
//! ```
//! One ranged request returns a block, and with it all that a `read_committed` consumer needs.

use crate::encoding::{Fields, Malformed, put_list, seal, unseal};
use crate::manifest::{Entry, Name};
use crate::turns::checksum_in_pieces;
use bytes::{BufMut, Bytes};
use coreline_formats::Error;
use coreline_formats::ids::{LeaderEpoch, Offset, ProducerId};
use coreline_formats::log::batch;
use coreline_formats::log::leader_epochs::LeaderEpochs;

const INDEX: &[u8; 4] = b"CTI1";
/// Limits the size of an index, if a log has very small segments.
pub(crate) const BLOCKS_MAX: usize = 256;
const BAD_BATCH: Malformed = "it has an invalid batch";

/// Whole, consecutive batches.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batches {
    /// Their bytes.
    pub records: Bytes,
    /// The offset after the last one. Meaningless if there is none.
    pub end: i64,
    /// The producer and first offset of each aborted transaction that overlaps them.
    pub aborted: Vec<(ProducerId, Offset)>,
}

/// One block of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Block {
    pub(crate) end: i64,
    pub(crate) max_timestamp: i64,
    pub(crate) position: u64,
    pub(crate) len: u32,
    pub(crate) checksum: u32,
}

/// An object that is being assembled.
#[derive(Debug, Default)]
pub(crate) struct ObjectBuilder {
    parts: Vec<Bytes>,
    pub(crate) blocks: Vec<Block>,
    pub(crate) len: u64,
    record_bytes: u64,
    pub(crate) epochs: LeaderEpochs,
}

impl ObjectBuilder {
    /// Adds those of the batches that begin before `limit` as a block. Returns their end offset; `None` if there are none.
    /// Calls `pause` between the steps of that.
    pub(crate) async fn add(
        &mut self,
        read: &Batches,
        limit: i64,
        pause: &impl AsyncFn(),
    ) -> Result<Option<i64>, Error> {
        let (mut end, mut len, mut max_timestamp) = (None, 0, -1);
        for found in batch::batches(&read.records) {
            let (header, range) = found.map_err(|error| error.to_string())?;
            if header.base_offset.0 >= limit {
                break;
            }
            // A corrupt batch must not replace the intact copies of the other replicas.
            batch::check_crc(&header, &read.records[range.clone()])
                .map_err(|error| format!("the batch at offset {}: {error}", header.base_offset))?;
            self.epochs.note(header.partition_leader_epoch, header.base_offset);
            (end, len, max_timestamp) =
                (Some(header.next_offset().0), range.end, header.max_timestamp.max(max_timestamp));
            pause().await;
        }
        let Some(end) = end else { return Ok(None) };
        let mut head = Vec::new();
        put_list(&mut head, &read.aborted, |(producer, first), out| {
            out.put_i64(producer.0);
            out.put_i64(first.0);
        });
        let records = read.records.slice(..len);
        let checksum = checksum_in_pieces(crc32c::crc32c(&head), &records, pause).await;
        let block = Block { end, max_timestamp, position: self.len, len: (head.len() + len) as u32, checksum };
        self.len += u64::from(block.len);
        self.record_bytes += len as u64;
        self.blocks.push(block);
        self.parts.extend([head.into(), records]);
        Ok(Some(end))
    }

    /// Returns the entry and the bytes of the object; `None` if it is empty.
    pub(crate) fn finish(mut self, name: Name, now_ms: i64) -> Option<(Entry, Vec<Bytes>)> {
        let end = self.blocks.last()?.end;
        let max_timestamp = self.blocks.iter().map(|block| block.max_timestamp).max()?;
        let index = seal(INDEX, |out| {
            out.put_u64(name.random);
            put_list(out, &self.blocks, |block, out| {
                out.put_i64(block.end);
                out.put_i64(block.max_timestamp);
                out.put_u32(block.len);
                out.put_u32(block.checksum);
            });
        });
        let newest_ms = if max_timestamp < 0 { now_ms } else { max_timestamp };
        let (bytes, index_at, index_len) = (self.record_bytes, self.len, index.len() as u32);
        self.parts.push(index);
        Some((Entry { name, level: 0, end, bytes, max_timestamp, newest_ms, index_at, index_len }, self.parts))
    }
}

/// Decodes the index of an object, and returns the blocks within the offsets of its entry.
pub(crate) fn decode_index(object: &Entry, index: &[u8]) -> Result<Vec<Block>, Malformed> {
    let mut fields = unseal(INDEX, index)?;
    if fields.u64()? != object.name.random {
        return Err("its index belongs to another object");
    }
    let mut blocks = fields.list(|fields| {
        let (end, max_timestamp) = (fields.i64()?, fields.i64()?);
        Ok(Block { end, max_timestamp, position: 0, len: fields.u32()?, checksum: fields.u32()? })
    })?;
    blocks.truncate(blocks.partition_point(|block| block.end < object.end) + 1);
    let mut position = 0;
    for block in &mut blocks {
        (block.position, block.end) = (position, block.end.min(object.end));
        position += u64::from(block.len);
    }
    Ok(blocks)
}

/// Returns the blocks of a whole object, each with its checksum, and the position of its index.
pub(crate) fn split_object(name: Name, object: &Bytes) -> Result<(Vec<(Bytes, u32)>, usize), Malformed> {
    // An index has 20 bytes, and 24 for each block.
    let head = [&INDEX[..], &name.random.to_be_bytes()].concat();
    let mut positions = (1..=BLOCKS_MAX).filter_map(|blocks| object.len().checked_sub(20 + 24 * blocks));
    let index_at = positions.find(|at| object[*at..].starts_with(&head)).ok_or("it has no index")?;
    let blocks = decode_index(&Entry { name, end: i64::MAX, ..Entry::default() }, &object[index_at..])?;
    if blocks.iter().map(|block| u64::from(block.len)).sum::<u64>() != index_at as u64 {
        return Err("its blocks do not end at its index");
    }
    let part = |block: &Block| {
        let position = block.position as usize;
        (object.slice(position..position + block.len as usize), block.checksum)
    };
    Ok((blocks.iter().map(part).collect(), index_at))
}

/// Returns the batches of a block from the one with `offset` on that end at or before `limit`, up to `max_bytes`. With
/// `at_least_one`, the first is returned whatever its size.
pub(crate) fn select(
    block: &Bytes,
    (offset, limit): (i64, i64),
    max_bytes: usize,
    at_least_one: bool,
) -> Result<Batches, Malformed> {
    let mut fields = Fields(block);
    let mut aborted = fields.list(|fields| Ok((ProducerId(fields.i64()?), Offset(fields.i64()?))))?;
    let records = block.slice(block.len() - fields.0.len()..);
    let (mut from, mut to, mut end) = (0, 0, offset);
    for found in batch::batches(&records) {
        let (header, range) = found.map_err(|_| BAD_BATCH)?;
        if header.next_offset().0 <= offset {
            if header.is_control() {
                // The consumer will not see this marker, and would drop the producer's next transaction, too.
                aborted.retain(|(producer, first)| *producer != header.producer_id || *first > header.base_offset);
            }
            (from, to) = (range.end, range.end);
            continue;
        }
        let fits = range.end.saturating_sub(from) <= max_bytes || at_least_one && from == to;
        if header.next_offset().0 > limit || !fits {
            break;
        }
        (to, end) = (range.end, header.next_offset().0);
    }
    aborted.retain(|(_, first)| from < to && first.0 < end);
    Ok(Batches { records: records.slice(from.min(to)..to), end, aborted })
}

/// Returns the offset, timestamp and leader epoch of the first record within `from..limit` whose timestamp `pick` accepts. A
/// batch that is wholly within the range is skipped if `pick` refuses its largest timestamp.
pub(crate) fn records_by_time(
    block: &Bytes,
    (from, limit): (i64, i64),
    mut pick: impl FnMut(i64) -> bool,
) -> Result<Option<(Offset, i64, LeaderEpoch)>, Malformed> {
    let records = select(block, (from, limit), usize::MAX, true)?.records;
    for found in batch::batches(&records) {
        let (header, range) = found.map_err(|_| BAD_BATCH)?;
        if header.record_count == 0 || header.base_offset.0 >= from && !pick(header.max_timestamp) {
            continue;
        }
        // As in the local log, a batch whose records cannot be read counts as one record.
        let whole = || vec![(Offset(header.base_offset.0.max(from)), header.max_timestamp)];
        let times = batch::record_times(&header, &records[range]).unwrap_or_else(|_| whole());
        if let Some((offset, time)) = times.into_iter().find(|(offset, time)| offset.0 >= from && pick(*time)) {
            return Ok(Some((offset, time, header.partition_leader_epoch)));
        }
    }
    Ok(None)
}
