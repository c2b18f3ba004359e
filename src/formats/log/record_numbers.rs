//! Numbers the records of a batch whose producer has not done so.
//!
//! Each record says how far its offset is from that of the batch: 0, 1, 2 and so on. KafkaEx up to 0.13 writes 0 into
//! all of them. If such a batch is not compressed, Kafka stores it as it is, and its own consumer then skips all records
//! but the first.

use super::batch::{field, put_varint, varint};

/// Returns the uncompressed records of a batch with consecutive offsets, and otherwise unchanged; `None` if not all of
/// them have the offset 0.
pub(super) fn number_records(mut records: &[u8]) -> Option<Vec<u8>> {
    let (mut numbered, mut start, mut number) = (Vec::new(), Vec::new(), 0);
    while !records.is_empty() {
        // Attributes (one byte), timestamp, offset, and everything else.
        let (attributes, mut rest) = field(&mut records).ok()??.split_at_checked(1)?;
        let timestamp_delta = varint(&mut rest).ok()?;
        if varint(&mut rest).ok()? != 0 {
            return None;
        }
        start.clear();
        start.extend_from_slice(attributes);
        put_varint(&mut start, timestamp_delta);
        put_varint(&mut start, number);
        put_varint(&mut numbered, (start.len() + rest.len()) as i64);
        numbered.extend_from_slice(&start);
        numbered.extend_from_slice(rest);
        number += 1;
    }
    Some(numbered)
}
