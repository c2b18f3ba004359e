//! The record batches of the load: records of one size, each of which carries its intended send time
//! (its stamp).

use bytes::Bytes;
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::batch::{BatchBuilder, HEADER_LEN, batches, records};
use std::time::SystemTime;

/// The length of the stamp at the beginning of each value: nanoseconds since the start of the run.
pub(super) const STAMP_BYTES: usize = 8;

/// Builds batches of records that differ only in their stamps.
#[derive(Debug)]
pub(super) struct StampedBatches {
    /// The value of the last record.
    value: Vec<u8>,
    timestamp_ms: i64,
}

impl StampedBatches {
    /// Creates a builder. Each value has `record_size` bytes, at least 8. All records have the time of this call:
    /// with an old one, the broker's retention would delete them during a measurement.
    pub(super) fn new(record_size: usize) -> Self {
        assert!(record_size >= STAMP_BYTES, "a value has room for its stamp");
        // The bytes are neither constant nor random, so that they compress about as well as log lines do.
        let value = (0..record_size).map(|i| (i as u8).wrapping_mul(31) ^ (i >> 8) as u8).collect();
        Self { value, timestamp_ms: now_ms() }
    }

    /// Returns the number of records that fit into a batch of `bytes`; at least one.
    pub(super) fn count_for(&self, bytes: usize) -> usize {
        (bytes.saturating_sub(HEADER_LEN) / (self.value.len() + 12)).max(1)
    }

    /// Builds a batch with one record for each stamp.
    pub(super) fn build(&mut self, stamps: impl ExactSizeIterator<Item = u64>) -> Bytes {
        let mut batch = BatchBuilder::with_capacity(stamps.len() * (self.value.len() + 24));
        for stamp in stamps {
            self.value[..STAMP_BYTES].copy_from_slice(&stamp.to_be_bytes());
            batch.push(self.timestamp_ms, None, Some(&self.value));
        }
        batch.finish(Offset(0), LeaderEpoch(-1)).into()
    }
}

/// Returns the time in milliseconds since the epoch.
pub(super) fn now_ms() -> i64 {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
}

/// The content of fetched batches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Contents {
    /// The number of records in complete batches.
    pub(super) records: u64,
    /// The offset after the last complete batch; `None` if there was no complete batch.
    pub(super) next_offset: Option<i64>,
}

/// Reads the complete batches; brokers may cut off the last one. If `stamps` is true, calls `stamp` with the stamp of each
/// record.
pub(super) fn walk(bytes: &[u8], stamps: bool, mut stamp: impl FnMut(u64)) -> Contents {
    let mut found = Contents::default();
    for (header, range) in batches(bytes).map_while(Result::ok) {
        found.records += u64::try_from(header.record_count).unwrap_or(0);
        found.next_offset = Some(header.next_offset().0);
        if stamps {
            let values = records(&header, &bytes[range]).map_while(|record| record.ok()?.value?.first_chunk());
            values.for_each(|first| stamp(u64::from_be_bytes(*first)));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::records::RecordBatchDecoder;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn batches_decode_and_keep_their_stamps(size in 8_usize..3000, stamps in prop::collection::vec(any::<u64>(), 1..50)) {
            let before = now_ms();
            let batch = StampedBatches::new(size).build(stamps.iter().copied());
            let decoded = RecordBatchDecoder::decode(&mut batch.clone()).expect("a valid batch");
            prop_assert_eq!(decoded.records.len(), stamps.len());
            for (record, stamp) in decoded.records.iter().zip(&stamps) {
                let value = record.value.as_ref().expect("a value");
                prop_assert_eq!(value.len(), size);
                prop_assert!(record.timestamp >= before);
                prop_assert_eq!(&value[..8], &stamp.to_be_bytes()[..]);
            }
            let mut seen = Vec::new();
            let contents = walk(&batch, true, |s| seen.push(s));
            prop_assert_eq!(contents, Contents { records: stamps.len() as u64, next_offset: Some(stamps.len() as i64) });
            prop_assert_eq!(seen, stamps);
        }

        #[test]
        fn arbitrary_bytes_are_walked_without_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..400)) {
            walk(&bytes, true, |_| {});
        }
    }
}
