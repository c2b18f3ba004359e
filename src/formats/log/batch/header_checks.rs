//! Checks of a batch's header before it is appended.

use super::{BatchError, RecordBatchHeader, check_crc, parse_header, read_header};

/// Checks the header of one producer's batch: length, magic, base offset, size, CRC, attributes, counts, sequences.
/// Fields under the CRC are checked after the CRC: a batch damaged in transit must get an error that makes the producer
/// retry.
///
/// `bytes` may hold more batches after the first.
///
/// # Errors
/// The first check that fails.
pub fn validate(bytes: &[u8], max_bytes: usize) -> Result<RecordBatchHeader, BatchError> {
    let header = read_header(bytes)?;
    let size = header.size_in_bytes();
    if size > bytes.len() {
        return Err(BatchError::Truncated { expected: size, received: bytes.len() });
    }
    if header.base_offset.0 != 0 {
        return Err(BatchError::Invalid(format!(
            "batch has base offset {}, expected 0: the broker assigns offsets",
            header.base_offset
        )));
    }
    if size > max_bytes {
        return Err(BatchError::TooLarge { size, max: max_bytes });
    }
    check_crc(&header, bytes)?;
    header.compression()?;
    if header.is_control() {
        return Err(BatchError::Invalid("a client must not write control batches".into()));
    }
    if header.record_count <= 0 || header.last_offset_delta != header.record_count - 1 {
        return Err(BatchError::Invalid(format!(
            "batch has {} records and last offset delta {}, expected one less than the records",
            header.record_count, header.last_offset_delta
        )));
    }
    if header.is_idempotent() {
        if header.producer_epoch.0 < 0 || header.base_sequence < 0 {
            return Err(BatchError::Invalid(format!(
                "batch of producer {} has epoch {} and base sequence {}, expected both ≥ 0",
                header.producer_id, header.producer_epoch, header.base_sequence
            )));
        }
    } else if header.is_transactional() {
        return Err(BatchError::Invalid("a transactional batch needs a producer id".into()));
    }
    Ok(header)
}

/// As [`validate`], for a batch that this node made. Batches of coordinators have no sequence numbers.
///
/// # Errors
/// The first check that fails.
pub(crate) fn validate_own(bytes: &[u8], max_bytes: usize) -> Result<RecordBatchHeader, BatchError> {
    let header = parse_header(bytes)?;
    check_crc(&header, bytes)?;
    if header.size_in_bytes() > max_bytes {
        return Err(BatchError::TooLarge { size: header.size_in_bytes(), max: max_bytes });
    }
    Ok(header)
}
