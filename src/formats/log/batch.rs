//! Record batches of magic 2: header, validation, assignment of offsets. Bytes on disk and on the wire are Kafka's.
//!
//! ```text
//!  0 baseOffset i64       12 partitionLeaderEpoch i32   17 crc u32 (CRC-32C of 21..)   27 baseTimestamp i64   51 producerEpoch i16
//!  8 batchLength i32      16 magic i8 = 2               21 attributes i16              35 maxTimestamp i64    53 baseSequence i32
//!    (bytes after it)                                   23 lastOffsetDelta i32         43 producerId i64      57 recordCount i32
//!                                                                                                             61 records
//! ```

mod builder;
mod header_checks;
mod header_timestamps;
mod records;

use crate::error_code::ErrorCode;
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use std::ops::Range;

pub use builder::BatchBuilder;
pub(super) use builder::put_varint;
pub use header_checks::validate;
pub(crate) use header_checks::validate_own;
pub use header_timestamps::set_max_timestamp;
pub(super) use header_timestamps::{clear_delete_horizon, clear_log_append_time};
pub use records::varint;
pub use records::{Record, RecordHeader, for_each_as_stored, for_each_record, record_times, records};
pub(super) use records::{field, for_each_plain, plain_body};

/// Bytes of the header, up to the first record.
pub const HEADER_LEN: usize = 61;
/// Bytes up to the end of the length field.
pub const LENGTH_END: usize = 12;
/// Where the bytes begin that the checksum covers.
pub const CRC_START: usize = 21;
/// Attribute bit: the batch belongs to a transaction.
pub const TRANSACTIONAL: i16 = 0x10;
/// Attribute bit: the base timestamp holds a delete horizon (KIP-534).
pub(super) const DELETE_HORIZON: i16 = 0x40;

/// Compression of the records, the low three bits of the attributes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compression {
    /// No compression.
    None,
    /// gzip.
    Gzip,
    /// Snappy.
    Snappy,
    /// LZ4 frames.
    Lz4,
    /// Zstandard.
    Zstd,
}

impl Compression {
    /// The codec's bits in the attributes.
    const fn bits(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Gzip => 1,
            Self::Snappy => 2,
            Self::Lz4 => 3,
            Self::Zstd => 4,
        }
    }
}

/// The fixed fields of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordBatchHeader {
    /// The offset of the first record.
    pub base_offset: Offset,
    /// Bytes after the length field.
    pub batch_length: i32,
    /// The epoch of the leader that appended the batch.
    pub partition_leader_epoch: LeaderEpoch,
    /// CRC-32C of everything from the attributes on.
    pub crc: u32,
    /// Bits: compression, timestamp type, transactional, control, delete horizon.
    pub attributes: i16,
    /// Offset of the last record minus offset of the first.
    pub last_offset_delta: i32,
    /// The first record's timestamp in milliseconds.
    pub base_timestamp: i64,
    /// The largest timestamp in milliseconds, or the log-append time.
    pub max_timestamp: i64,
    /// The producer's id; -1 if the batch has no producer id.
    pub producer_id: ProducerId,
    /// The producer's epoch; -1 if the batch has no producer id.
    pub producer_epoch: ProducerEpoch,
    /// The first record's sequence number; -1 if the batch has no sequence numbers.
    pub base_sequence: i32,
    /// Records in the batch.
    pub record_count: i32,
}

/// Why a batch is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The buffer ends before the batch does.
    #[error("batch is truncated: {expected} bytes expected, {received} received")]
    Truncated {
        /// Bytes that the batch needs.
        expected: usize,
        /// Bytes in the buffer.
        received: usize,
    },
    /// A length field that no batch can have.
    #[error("invalid batch length {0}: expected at least {min} bytes after the length field", min = HEADER_LEN - LENGTH_END)]
    Length(i32),
    /// Magic 0 or 1, or an unknown later one.
    #[error("batch has magic {0}, expected 2")]
    Magic(i8),
    /// The checksum in the header is not that of the bytes.
    #[error("batch has CRC {received:#010x}, but the computed CRC is {computed:#010x}")]
    Crc {
        /// The checksum in the header.
        received: u32,
        /// The checksum computed from the bytes.
        computed: u32,
    },
    /// The batch is larger than `max.message.bytes`.
    #[error("batch has {size} bytes, the topic accepts at most {max} (max.message.bytes)")]
    TooLarge {
        /// Bytes of the batch.
        size: usize,
        /// `max.message.bytes`.
        max: usize,
    },
    /// The records are too large to be decompressed in memory.
    #[error("records take more than {0} bytes uncompressed")]
    TooLargeUncompressed(usize),
    /// Attributes, counts or sequences that contradict each other.
    #[error("{0}")]
    Invalid(String),
    /// An unknown compression type.
    #[error("compression type {0} is unknown")]
    Compression(i16),
}

impl BatchError {
    /// Kafka's error code for this error.
    pub const fn error_code(&self) -> ErrorCode {
        match self {
            Self::Truncated { .. } | Self::Length(_) | Self::Crc { .. } => ErrorCode::CorruptMessage,
            // Kafka's producer then sends the records in smaller batches.
            Self::TooLarge { .. } | Self::TooLargeUncompressed(_) => ErrorCode::MessageTooLarge,
            Self::Magic(0 | 1) | Self::Invalid(_) => ErrorCode::InvalidRecord,
            Self::Magic(_) => ErrorCode::CorruptMessage,
            Self::Compression(_) => ErrorCode::UnsupportedCompressionType,
        }
    }
}

fn array<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    bytes[at..at + N].try_into().expect("the slice has this length")
}

impl RecordBatchHeader {
    /// Bytes of the whole batch.
    pub const fn size_in_bytes(&self) -> usize {
        LENGTH_END + self.batch_length as usize
    }

    /// The offset of the last record.
    pub const fn last_offset(&self) -> Offset {
        Offset(self.base_offset.0 + self.last_offset_delta as i64)
    }

    /// The offset after the last record.
    pub const fn next_offset(&self) -> Offset {
        Offset(self.last_offset().0 + 1)
    }

    /// The sequence number of the last record; wraps from `i32::MAX` to 0.
    pub const fn last_sequence(&self) -> i32 {
        if self.base_sequence < 0 {
            return self.base_sequence;
        }
        let last = self.base_sequence as i64 + self.last_offset_delta as i64;
        if last > i32::MAX as i64 { (last - i32::MAX as i64 - 1) as i32 } else { last as i32 }
    }

    /// True if the batch has a producer id.
    pub const fn is_idempotent(&self) -> bool {
        self.producer_id.0 >= 0
    }

    /// True for a batch that belongs to a transaction.
    pub const fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL != 0
    }

    /// True for a control batch.
    pub const fn is_control(&self) -> bool {
        self.attributes & 0x20 != 0
    }

    /// True if the broker's append time holds for all records.
    pub const fn is_log_append_time(&self) -> bool {
        self.attributes & header_timestamps::LOG_APPEND_TIME != 0
    }

    /// The same header without the broker's append time: records that are read with it have the producer's timestamps.
    #[must_use]
    pub const fn with_create_time(mut self) -> Self {
        self.attributes &= !header_timestamps::LOG_APPEND_TIME;
        self
    }

    /// Time in milliseconds from which compaction may remove the batch's tombstones or marker (KIP-534). Compaction
    /// stores it in place of the base timestamp.
    pub const fn delete_horizon_ms(&self) -> Option<i64> {
        if self.attributes & DELETE_HORIZON != 0 { Some(self.base_timestamp) } else { None }
    }

    /// The compression of the records.
    ///
    /// # Errors
    /// An unknown compression type.
    pub const fn compression(&self) -> Result<Compression, BatchError> {
        Ok(match self.attributes & 0x07 {
            0 => Compression::None,
            1 => Compression::Gzip,
            2 => Compression::Snappy,
            3 => Compression::Lz4,
            4 => Compression::Zstd,
            other => return Err(BatchError::Compression(other)),
        })
    }
}

/// Reads the header. `bytes` may end before the batch does, or hold more than the batch.
///
/// # Errors
/// Fewer bytes than a header, an impossible length, another magic than 2, negative offsets.
pub fn parse_header(bytes: &[u8]) -> Result<RecordBatchHeader, BatchError> {
    let header = read_header(bytes)?;
    if header.base_offset.0 < 0 || header.last_offset_delta < 0 || header.base_offset.0 > i64::MAX - (1 << 32) {
        return Err(BatchError::Invalid(format!(
            "batch has base offset {} and last offset delta {}, expected both ≥ 0",
            header.base_offset, header.last_offset_delta
        )));
    }
    Ok(header)
}

/// As [`parse_header`], without checks of the offsets: they are not trusted before the checksum is verified.
fn read_header(bytes: &[u8]) -> Result<RecordBatchHeader, BatchError> {
    if bytes.len() > 16 && bytes[16] != 2 {
        return Err(BatchError::Magic(bytes[16] as i8));
    }
    if bytes.len() < HEADER_LEN {
        return Err(BatchError::Truncated { expected: HEADER_LEN, received: bytes.len() });
    }
    let batch_length = i32::from_be_bytes(array(bytes, 8));
    if batch_length < (HEADER_LEN - LENGTH_END) as i32 || batch_length > i32::MAX - LENGTH_END as i32 {
        return Err(BatchError::Length(batch_length));
    }
    Ok(RecordBatchHeader {
        base_offset: Offset(i64::from_be_bytes(array(bytes, 0))),
        batch_length,
        partition_leader_epoch: LeaderEpoch(i32::from_be_bytes(array(bytes, 12))),
        crc: u32::from_be_bytes(array(bytes, 17)),
        attributes: i16::from_be_bytes(array(bytes, 21)),
        last_offset_delta: i32::from_be_bytes(array(bytes, 23)),
        base_timestamp: i64::from_be_bytes(array(bytes, 27)),
        max_timestamp: i64::from_be_bytes(array(bytes, 35)),
        producer_id: ProducerId(i64::from_be_bytes(array(bytes, 43))),
        producer_epoch: ProducerEpoch(i16::from_be_bytes(array(bytes, 51))),
        base_sequence: i32::from_be_bytes(array(bytes, 53)),
        record_count: i32::from_be_bytes(array(bytes, 57)),
    })
}

/// Continues the CRC-32C of a batch with more of its bytes. For large inputs, carry-less multiplication beats the CRC instruction.
pub fn append_crc(crc: u32, bytes: &[u8]) -> u32 {
    if bytes.len() < 2048 {
        return crc32c::crc32c_append(crc, bytes);
    }
    let mut digest = crc_fast::Digest::new_with_init_state(crc_fast::CrcAlgorithm::Crc32Iscsi, u64::from(!crc));
    digest.update(bytes);
    digest.finalize() as u32
}

/// Checks the CRC of one whole batch.
///
/// # Errors
/// Fewer bytes than the batch has, or a wrong checksum.
pub fn check_crc(header: &RecordBatchHeader, bytes: &[u8]) -> Result<(), BatchError> {
    let size = header.size_in_bytes();
    if bytes.len() < size {
        return Err(BatchError::Truncated { expected: size, received: bytes.len() });
    }
    let computed = append_crc(0, &bytes[CRC_START..size]);
    if computed != header.crc {
        return Err(BatchError::Crc { received: header.crc, computed });
    }
    Ok(())
}

/// If `batches` is exactly one batch: the checksum in its header, and the range of bytes that the checksum covers.
pub(super) fn crc_of_one(batches: &[u8]) -> Option<(u32, Range<usize>)> {
    let whole = batches.len() >= HEADER_LEN
        && usize::try_from(i32::from_be_bytes(array(batches, 8))) == Ok(batches.len() - LENGTH_END);
    whole.then(|| (u32::from_be_bytes(array(batches, 17)), CRC_START..batches.len()))
}

/// Writes base offset and leader epoch into a batch; the CRC covers neither. With `log_append_time` also writes that
/// time, see `batch/header_timestamps.rs`.
#[inline]
pub fn assign(batch: &mut [u8], base_offset: Offset, leader_epoch: LeaderEpoch, log_append_time: Option<i64>) {
    batch[..8].copy_from_slice(&base_offset.0.to_be_bytes());
    batch[12..16].copy_from_slice(&leader_epoch.0.to_be_bytes());
    if let Some(time) = log_append_time {
        header_timestamps::set_log_append_time(batch, time);
    }
}

/// Iterates over the batches of `bytes`: header and range of each. Ends after the first error.
pub fn batches(bytes: &[u8]) -> impl Iterator<Item = Result<(RecordBatchHeader, Range<usize>), BatchError>> + '_ {
    let mut at = 0;
    std::iter::from_fn(move || {
        if at >= bytes.len() {
            return None;
        }
        let found = parse_header(&bytes[at..]).and_then(|header| {
            let size = header.size_in_bytes();
            if size > bytes.len() - at {
                return Err(BatchError::Truncated { expected: size, received: bytes.len() - at });
            }
            Ok((header, at..at + size))
        });
        at = found.as_ref().map_or(bytes.len(), |(_, range)| range.end);
        Some(found)
    })
}

/// Completes a batch that consists of a copied header and new records: writes codec, length and CRC.
///
/// # Errors
/// The batch is longer than its length field can say.
pub(super) fn finish(batch: &mut [u8], codec: Compression, copied: &RecordBatchHeader) -> Result<(), BatchError> {
    let max = i32::MAX as usize;
    let too_large = |_| BatchError::TooLarge { size: batch.len(), max };
    let length = i32::try_from(batch.len() - LENGTH_END).map_err(too_large)?;
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    let attributes = (copied.attributes & !0x07) | codec.bits();
    batch[21..23].copy_from_slice(&attributes.to_be_bytes());
    write_crc(batch);
    Ok(())
}

pub(super) fn write_crc(batch: &mut [u8]) {
    let size = LENGTH_END + i32::from_be_bytes(array(batch, 8)) as usize;
    let crc = crc32c::crc32c(&batch[CRC_START..size]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const MAX_BYTES: usize = 10_000;

    fn builder(records: &[(i64, &str)]) -> BatchBuilder {
        let mut builder = BatchBuilder::default();
        for (timestamp, value) in records {
            builder.push(*timestamp, Some(b"key"), Some(value.as_bytes()));
        }
        builder
    }

    fn sample() -> Vec<u8> {
        builder(&[(5000, "one"), (4990, "two"), (5010, "three")]).build(Offset(0), LeaderEpoch(2))
    }

    /// The sample batch with `bytes` written at `at` and a correct CRC.
    fn with(at: usize, bytes: &[u8]) -> Vec<u8> {
        let mut batch = sample();
        batch[at..at + bytes.len()].copy_from_slice(bytes);
        let crc = crc32c::crc32c(&batch[CRC_START..]);
        batch[17..21].copy_from_slice(&crc.to_be_bytes());
        batch
    }

    #[test]
    fn built_batches_are_valid_and_readable() {
        let batch = sample();
        let header = validate(&batch, MAX_BYTES).expect("valid");
        assert_eq!((header.base_offset, header.last_offset(), header.next_offset()), (Offset(0), Offset(2), Offset(3)));
        assert_eq!((header.base_timestamp, header.max_timestamp, header.record_count), (5000, 5010, 3));
        assert_eq!(header.size_in_bytes(), batch.len());
        let found: Vec<_> = records(&header, &batch).map(|r| r.expect("whole")).collect();
        let seen: Vec<_> = found.iter().map(|r| (r.offset.0, r.timestamp, r.key, r.value)).collect();
        let key = Some(&b"key"[..]);
        assert_eq!(
            seen,
            [(0, 5000, key, Some(&b"one"[..])), (1, 4990, key, Some(b"two")), (2, 5010, key, Some(b"three"))]
        );
    }

    #[test]
    fn refusals_table() {
        let code = |batch: &[u8]| validate(batch, MAX_BYTES).expect_err("refused").error_code();
        assert_eq!(code(&with(16, &[1])), ErrorCode::InvalidRecord, "as Kafka");
        assert_eq!(code(&with(16, &[3])), ErrorCode::CorruptMessage, "as Kafka");
        assert_eq!(code(&with(0, &7_i64.to_be_bytes())), ErrorCode::InvalidRecord, "the broker assigns offsets");
        let mut damaged = sample();
        damaged[23] ^= 0x80;
        assert_eq!(code(&damaged), ErrorCode::CorruptMessage, "damaged in transit: the producer retries");
        assert_eq!(code(&with(8, &48_i32.to_be_bytes())), ErrorCode::CorruptMessage, "shorter than a header");
        assert_eq!(code(&with(8, &i32::MAX.to_be_bytes())), ErrorCode::CorruptMessage);
        assert_eq!(code(&sample()[..80]), ErrorCode::CorruptMessage, "cut short");
        assert_eq!(code(&with(57, &2_i32.to_be_bytes())), ErrorCode::InvalidRecord, "count and deltas differ");
        assert_eq!(code(&with(57, &0_i32.to_be_bytes())), ErrorCode::InvalidRecord);
        assert_eq!(code(&with(21, &0x20_i16.to_be_bytes())), ErrorCode::InvalidRecord, "a marker");
        assert_eq!(
            code(&with(21, &0x10_i16.to_be_bytes())),
            ErrorCode::InvalidRecord,
            "a transaction without a producer id"
        );
        assert_eq!(code(&with(21, &5_i16.to_be_bytes())), ErrorCode::UnsupportedCompressionType);
        assert_eq!(code(&with(43, &9_i64.to_be_bytes())), ErrorCode::InvalidRecord, "a producer without an epoch");
        let large = builder(&[(5000, &"x".repeat(10_000))]).build(Offset(0), LeaderEpoch(0));
        assert_eq!(code(&large), ErrorCode::MessageTooLarge);
    }

    #[test]
    fn stamping_keeps_the_batch_valid() {
        let mut batch = sample();
        assign(&mut batch, Offset(1000), LeaderEpoch(9), None);
        let header = parse_header(&batch).expect("whole");
        check_crc(&header, &batch).expect("offset and epoch are outside the CRC");
        assert_eq!((header.base_offset, header.partition_leader_epoch), (Offset(1000), LeaderEpoch(9)));
        assign(&mut batch, Offset(2000), LeaderEpoch(9), Some(77));
        let header = parse_header(&batch).expect("whole");
        check_crc(&header, &batch).expect("computed anew");
        assert!(header.is_log_append_time());
        assert!(records(&header, &batch).flatten().all(|r| r.timestamp == 77));
    }

    #[test]
    fn sequences_wrap_to_zero() {
        let header = |sequence| {
            let batch = builder(&[(1, "a"), (2, "b"), (3, "c")]).producer(ProducerId(1), ProducerEpoch(0), sequence);
            parse_header(&batch.build(Offset(0), LeaderEpoch(0))).expect("whole")
        };
        assert_eq!(header(5).last_sequence(), 7);
        assert_eq!(header(i32::MAX - 1).last_sequence(), 0);
        assert_eq!(header(-1).last_sequence(), -1);
    }

    proptest! {
        #[test]
        fn a_flipped_bit_is_seen(bit in 0usize..8 * 160) {
            let mut batch = sample();
            let at = bit / 8 % batch.len();
            batch[at] ^= 1 << (bit % 8);
            let parsed = validate(&batch, MAX_BYTES);
            // The leader epoch is not covered: the broker writes it.
            prop_assert!(parsed.is_err() || (12..16).contains(&at), "byte {at}");
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200), magic in any::<bool>()) {
            let mut bytes = bytes;
            if magic && bytes.len() > 16 {
                bytes[16] = 2;
            }
            prop_assert!(validate(&bytes, MAX_BYTES).is_err());
            prop_assert!(batches(&bytes).count() <= bytes.len());
            if let Ok(header) = parse_header(&bytes) {
                prop_assert!(records(&header, &bytes).count() <= bytes.len() + 1);
            }
        }

        #[test]
        fn records_of_garbage_end(body in proptest::collection::vec(any::<u8>(), 0..100), count in any::<i32>()) {
            let mut batch = sample();
            batch.truncate(HEADER_LEN);
            batch.extend_from_slice(&body);
            let length = (batch.len() - LENGTH_END) as i32;
            batch[8..12].copy_from_slice(&length.to_be_bytes());
            batch[57..61].copy_from_slice(&count.to_be_bytes());
            let header = parse_header(&batch).expect("a header");
            prop_assert!(records(&header, &batch).count() <= body.len() + 1);
        }

        #[test]
        fn what_is_built_reads_back(values in proptest::collection::vec((any::<i32>(), proptest::option::of("[a-z]{0,20}")), 1..20)) {
            let mut builder = BatchBuilder::default();
            for (timestamp, value) in &values {
                builder.push(i64::from(*timestamp), None, value.as_ref().map(String::as_bytes));
            }
            let batch = builder.build(Offset(5), LeaderEpoch(1));
            let header = parse_header(&batch).expect("a header");
            let read: Vec<_> = records(&header, &batch).map(|r| r.expect("whole")).collect();
            let expected = values.iter().enumerate();
            for ((i, (timestamp, value)), record) in expected.zip(&read) {
                prop_assert_eq!(record.offset, Offset(5 + i as i64));
                prop_assert_eq!(record.timestamp, i64::from(*timestamp));
                prop_assert_eq!(record.value, value.as_ref().map(String::as_bytes));
            }
            prop_assert_eq!(read.len(), values.len());
        }
    }
}
