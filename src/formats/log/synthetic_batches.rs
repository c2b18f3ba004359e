//! The batches that a mirror or a restore writes itself. Consumers deliver none of them. They are ordinary batches, so that
//! followers and recovery need no special case.

use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use crate::log::batch::{self, CRC_START, HEADER_LEN, LENGTH_END, RecordBatchHeader};
use crate::log::txn_marker::{EndTxnMarker, build_marker};
use bytes::{BufMut, Bytes};

/// A whole batch, and its header.
pub type Batch = (RecordBatchHeader, Bytes);

/// The most offsets that one batch may span, together with the gap before it: segments store offsets in 31 bits.
pub const SPAN_MAX: i64 = i32::MAX as i64;
/// The epoch in a marker that ends a producer. A producer with this epoch accepts any later epoch and sequence.
pub const ENDED: ProducerEpoch = ProducerEpoch(-1);

fn parsed(bytes: Vec<u8>) -> Batch {
    (batch::parse_header(&bytes).expect("a batch that was made here has a header"), bytes.into())
}

/// Returns batches without records that take up these offsets, as compaction leaves them.
pub fn fillers(offsets: std::ops::Range<i64>, epoch: LeaderEpoch) -> impl Iterator<Item = Batch> {
    offsets.clone().step_by(SPAN_MAX as usize).map(move |base| {
        let mut bytes = Vec::with_capacity(HEADER_LEN);
        bytes.put_i64(base);
        bytes.put_i32((HEADER_LEN - LENGTH_END) as i32);
        bytes.put_i32(epoch.0);
        // The magic byte, the checksum and the attributes.
        bytes.put_slice(&[2, 0, 0, 0, 0, 0, 0]);
        bytes.put_i32(((offsets.end - base).min(SPAN_MAX) - 1) as i32);
        // Both timestamps, and the producer's id, epoch and sequence, are -1.
        bytes.put_bytes(0xff, 8 + 8 + 8 + 2 + 4);
        bytes.put_i32(0);
        let crc = crc32c::crc32c(&bytes[CRC_START..]);
        bytes[CRC_START - 4..CRC_START].copy_from_slice(&crc.to_be_bytes());
        parsed(bytes)
    })
}

/// Returns a marker for each producer, from offset `first` on. It aborts the producer's open transaction and resets its
/// state, so that a producer of this cluster with the same id is neither fenced nor taken for a duplicate.
pub fn end_markers(
    producers: &[ProducerId],
    first: i64,
    epoch: LeaderEpoch,
    now_ms: i64,
) -> impl Iterator<Item = Batch> {
    let abort = EndTxnMarker { commit: false, coordinator_epoch: -1 };
    (first..).zip(producers).map(move |(at, id)| parsed(build_marker((*id, ENDED), abort, Offset(at), epoch, now_ms)))
}
