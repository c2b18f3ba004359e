//! Reads the records of a batch.

use super::{BatchError, Compression, HEADER_LEN, RecordBatchHeader};
use crate::ids::Offset;
use crate::log::compression;
use std::borrow::Cow;
use std::io;

/// The most headers of a record that are listed. One of 2 bytes takes 32 in the list.
const HEADERS_MAX: i64 = 1 << 20;

/// One record of an uncompressed batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// Its offset.
    pub offset: Offset,
    /// Its timestamp in milliseconds.
    pub timestamp: i64,
    /// Its key, if it has one.
    pub key: Option<&'a [u8]>,
    /// Its value; `None` for a tombstone.
    pub value: Option<&'a [u8]>,
    /// Its headers, encoded: their number, then key and value of each.
    pub headers: &'a [u8],
}

/// Key and value of a header.
pub type RecordHeader<'a> = (&'a [u8], Option<&'a [u8]>);

impl<'a> Record<'a> {
    /// Key and value of each of its headers.
    ///
    /// # Errors
    /// Bytes that do not hold the stated number of keys and values, or more than 1,048,576 headers.
    pub fn header_fields(&self) -> Result<Vec<RecordHeader<'a>>, BatchError> {
        let mut rest = self.headers;
        let count = varint(&mut rest)?;
        if count > HEADERS_MAX {
            return Err(BatchError::Invalid(format!("a record has {count} headers, expected at most {HEADERS_MAX}")));
        }
        let mut headers = Vec::new();
        for _ in 0..count {
            headers.push((field(&mut rest)?.unwrap_or_default(), field(&mut rest)?));
        }
        Ok(headers)
    }

    /// The keys of its headers.
    ///
    /// # Errors
    /// See [`header_fields`](Self::header_fields).
    pub fn header_keys(&self) -> Result<Vec<&'a [u8]>, BatchError> {
        Ok(self.header_fields()?.into_iter().map(|(key, _)| key).collect())
    }
}

/// Takes a number from the front, as Kafka encodes it: seven bits a byte, the lowest first, and zigzag for the sign.
pub fn varint(bytes: &mut &[u8]) -> Result<i64, BatchError> {
    let (mut value, mut shift) = (0u64, 0);
    loop {
        let (&byte, rest) = bytes.split_first().ok_or_else(|| BatchError::Invalid("a varint is truncated".into()))?;
        *bytes = rest;
        value |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Ok((value >> 1) as i64 ^ -((value & 1) as i64));
        }
        shift += 7;
        if shift > 63 {
            return Err(BatchError::Invalid("a varint is longer than 10 bytes".into()));
        }
    }
}

pub(in crate::log) fn field<'a>(bytes: &mut &'a [u8]) -> Result<Option<&'a [u8]>, BatchError> {
    let len = varint(bytes)?;
    if len < 0 {
        return Ok(None);
    }
    let len = usize::try_from(len).ok().filter(|n| *n <= bytes.len());
    let len = len.ok_or_else(|| BatchError::Invalid("a record's field is longer than the record".into()))?;
    let (field, rest) = bytes.split_at(len);
    *bytes = rest;
    Ok(Some(field))
}

/// The records of one uncompressed batch. Ends after the first error.
pub fn records<'a>(
    header: &RecordBatchHeader,
    batch: &'a [u8],
) -> impl Iterator<Item = Result<Record<'a>, BatchError>> + 'a {
    records_in(header, batch.get(HEADER_LEN..header.size_in_bytes()).unwrap_or_default())
}

/// Calls `f` with each record of a batch and decompresses them if needed. Their offsets increase, and are within the batch.
///
/// Appends do not check the offsets in compressed batches, and a reader that believed wrong ones would skip records. So if the batch
/// has a record for each of its offsets, they are numbered by their position.
///
/// # Errors
/// Records that contradict the header, or more than `max` bytes of them. `f` may have seen some records by then.
pub fn for_each_record(
    header: &RecordBatchHeader,
    batch: &[u8],
    max: usize,
    mut f: impl FnMut(&Record<'_>),
) -> Result<(), BatchError> {
    let has_all = i64::from(header.record_count) == i64::from(header.last_offset_delta) + 1;
    let mut next = header.base_offset;
    for record in records_in(header, &plain_body(header, batch, max)?) {
        let mut record = record?;
        if has_all {
            record.offset = next;
        } else if !(next..=header.last_offset()).contains(&record.offset) {
            let (base, offset) = (header.base_offset, record.offset);
            return Err(BatchError::Invalid(format!("batch {base} has a record with the unexpected offset {offset}")));
        }
        next = Offset(record.offset.0.wrapping_add(1));
        f(&record);
    }
    Ok(())
}

/// As [`for_each_record`], with the offsets that the records state.
///
/// # Errors
/// Records that cannot be read, or more than `max` bytes of them.
pub fn for_each_as_stored(
    header: &RecordBatchHeader,
    batch: &[u8],
    max: usize,
    mut f: impl FnMut(&Record<'_>),
) -> Result<(), BatchError> {
    for record in records_in(header, &plain_body(header, batch, max)?) {
        f(&record?);
    }
    Ok(())
}

/// The uncompressed records of a batch.
///
/// # Errors
/// Damaged bytes, or more than `max` bytes after decompression.
pub(in crate::log) fn plain_body<'a>(
    header: &RecordBatchHeader,
    batch: &'a [u8],
    max: usize,
) -> Result<Cow<'a, [u8]>, BatchError> {
    let body = batch.get(HEADER_LEN..header.size_in_bytes()).unwrap_or_default();
    let codec = header.compression()?;
    if codec == Compression::None {
        return Ok(Cow::Borrowed(body));
    }
    compression::decompress(codec, body, max).map(Cow::Owned).map_err(|error| match error.kind() {
        io::ErrorKind::FileTooLarge => BatchError::TooLargeUncompressed(max),
        _ => BatchError::Invalid(format!("failed to decompress records: {error}")),
    })
}

/// Calls `f` with each record of an uncompressed body. Returns the bytes after the last record.
///
/// # Errors
/// A record that cannot be read.
pub(in crate::log) fn for_each_plain<'a>(
    header: &RecordBatchHeader,
    body: &'a [u8],
    mut f: impl FnMut(&Record<'a>),
) -> Result<&'a [u8], BatchError> {
    let mut rest = body;
    for _ in 0..header.record_count {
        f(&one_record(header, &mut rest)?);
    }
    Ok(rest)
}

/// Offset and timestamp of each record of a batch, compressed or not.
///
/// # Errors
/// Records that contradict the header, or more than [`compression::DECOMPRESSED_BYTES_MAX`] bytes of them.
pub fn record_times(header: &RecordBatchHeader, batch: &[u8]) -> Result<Vec<(Offset, i64)>, BatchError> {
    let mut times = Vec::new();
    let max = compression::DECOMPRESSED_BYTES_MAX;
    for_each_record(header, batch, max, |record| times.push((record.offset, record.timestamp)))?;
    Ok(times)
}

/// The records of an uncompressed body.
fn records_in<'a>(
    header: &RecordBatchHeader,
    mut rest: &'a [u8],
) -> impl Iterator<Item = Result<Record<'a>, BatchError>> + 'a {
    let header = *header;
    let mut left = header.record_count;
    std::iter::from_fn(move || {
        if left <= 0 {
            return None;
        }
        let record = one_record(&header, &mut rest);
        left = if record.is_ok() { left - 1 } else { 0 };
        Some(record)
    })
}

fn one_record<'a>(header: &RecordBatchHeader, rest: &mut &'a [u8]) -> Result<Record<'a>, BatchError> {
    let len = varint(rest)?;
    let len = usize::try_from(len).ok().filter(|n| *n <= rest.len() && *n >= 1);
    let len = len.ok_or_else(|| BatchError::Invalid("a record is longer than its batch".into()))?;
    let (mut body, after) = rest.split_at(len);
    *rest = after;
    body = &body[1..];
    let timestamp_delta = varint(&mut body)?;
    let offset_delta = varint(&mut body)?;
    let key = field(&mut body)?;
    let value = field(&mut body)?;
    let timestamp = if header.is_log_append_time() {
        header.max_timestamp
    } else {
        header.base_timestamp.wrapping_add(timestamp_delta)
    };
    Ok(Record { offset: Offset(header.base_offset.0.wrapping_add(offset_delta)), timestamp, key, value, headers: body })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::batch::put_varint;

    #[test]
    fn very_many_headers_are_not_listed() {
        for count in [HEADERS_MAX, HEADERS_MAX + 1] {
            let mut headers = Vec::new();
            put_varint(&mut headers, count);
            headers.resize(headers.len() + 2 * count as usize, 0);
            let record = Record { offset: Offset(0), timestamp: 0, key: None, value: None, headers: &headers };
            assert_eq!(record.header_fields().is_ok(), count == HEADERS_MAX);
        }
    }
}
