//! Checks the structure of a batch's records and finds their range of timestamps, without reading keys and values:
//! every acknowledged record must be readable by every consumer. The checks are those of Kafka's
//! `DefaultRecord.readFrom`.

use super::batch::BatchError;

/// The result of scanning a batch's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scan {
    /// The smallest timestamp.
    pub(super) earliest: i64,
    /// The largest timestamp.
    pub(super) latest: i64,
    /// True if a record has no key.
    pub(super) keyless: bool,
    /// The size of the largest record, without its length field.
    pub(super) largest: usize,
}

impl Scan {
    pub(super) const EMPTY: Self = Self { earliest: i64::MAX, latest: i64::MIN, keyless: false, largest: 0 };

    /// Adds the first record of `rest`, and skips it. `n` is the record's index, which its offset delta must equal.
    #[inline]
    pub(super) fn add(&mut self, rest: &mut &[u8], n: i32, base_timestamp: i64) -> Result<(), &'static str> {
        let len = int(rest)?;
        let (record, after) = split(rest, len).ok_or("it is longer than the rest of the batch")?;
        *rest = after;
        let (delta, keyless) = check_record(record, n)?;
        let timestamp = base_timestamp.wrapping_add(delta);
        self.earliest = self.earliest.min(timestamp);
        self.latest = self.latest.max(timestamp);
        self.keyless |= keyless;
        self.largest = self.largest.max(record.len());
        Ok(())
    }
}

/// Scans the uncompressed records of a batch, which has `count` (at least one). Allocates nothing.
///
/// # Errors
/// Fewer or more records than `count`, a length that does not fit, offsets that are not consecutive.
pub(super) fn scan(mut body: &[u8], count: i32, base_timestamp: i64) -> Result<Scan, BatchError> {
    let mut found = Scan::EMPTY;
    for n in 0..count {
        found.add(&mut body, n, base_timestamp).map_err(|what| unreadable(n, count, what))?;
    }
    if !body.is_empty() {
        return Err(BatchError::Invalid(format!("batch has {} more bytes after its {count} records", body.len())));
    }
    Ok(found)
}

/// Returns false if more bytes are needed to decide about the first record.
#[inline]
pub(super) fn begins_with_whole_record(mut bytes: &[u8]) -> bool {
    let has_longest_varint = bytes.len() >= 5;
    int(&mut bytes).map_or(has_longest_varint, |len| i64::from(len) <= bytes.len() as i64)
}

#[cold]
fn unreadable(n: i32, count: i32, what: &str) -> BatchError {
    BatchError::Invalid(format!("record {} of {count} cannot be read: {what}", n + 1))
}

/// Returns the record's timestamp delta and whether it has no key.
#[inline]
fn check_record(record: &[u8], n: i32) -> Result<(i64, bool), &'static str> {
    // The first byte holds the record's attributes, which are not used yet.
    let (_, mut record) = record.split_first().ok_or("it is empty")?;
    let delta = long(&mut record)?;
    if int(&mut record)? != n {
        return Err("its offset delta is not consecutive");
    }
    let keyless = skip_field(&mut record)?;
    skip_field(&mut record)?;
    let headers = int(&mut record)?;
    if headers != 0 {
        skip_headers(&mut record, headers)?;
    }
    if !record.is_empty() {
        return Err("it has more bytes after its last field");
    }
    Ok((delta, keyless))
}

fn skip_headers(record: &mut &[u8], count: i32) -> Result<(), &'static str> {
    if count < 0 {
        return Err("its number of headers is negative");
    }
    for _ in 0..count {
        if skip_field(record)? {
            return Err("a header has no key");
        }
        skip_field(record)?;
    }
    Ok(())
}

/// Skips a field. True if the field is null.
#[inline]
fn skip_field(record: &mut &[u8]) -> Result<bool, &'static str> {
    let len = int(record)?;
    if len < 0 {
        return Ok(true);
    }
    let (_, after) = split(record, len).ok_or("a field is longer than the record")?;
    *record = after;
    Ok(false)
}

#[inline]
fn split(bytes: &[u8], len: i32) -> Option<(&[u8], &[u8])> {
    bytes.split_at_checked(usize::try_from(len).ok()?)
}

/// Reads a varint of up to 32 bits. Further bits are an error: some readers drop them, and others do not.
#[inline]
fn int(bytes: &mut &[u8]) -> Result<i32, &'static str> {
    let value = u32::try_from(zigzag::<5>(bytes)?).map_err(|_| "a varint is too long")?;
    Ok((value >> 1) as i32 ^ -((value & 1) as i32))
}

#[inline]
fn long(bytes: &mut &[u8]) -> Result<i64, &'static str> {
    let value = zigzag::<10>(bytes)?;
    Ok((value >> 1) as i64 ^ -((value & 1) as i64))
}

#[inline]
fn zigzag<const BYTES_MAX: usize>(bytes: &mut &[u8]) -> Result<u64, &'static str> {
    let mut value = 0;
    for n in 0..BYTES_MAX {
        let (&byte, rest) = bytes.split_first().ok_or("a varint is truncated")?;
        *bytes = rest;
        value |= u64::from(byte & 0x7f) << (7 * n);
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err("a varint is too long")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{LeaderEpoch, Offset};
    use crate::log::batch::{self, BatchBuilder, put_varint};
    use proptest::prelude::*;

    /// A number, or raw bytes.
    type Field<'a> = Result<i64, &'a [u8]>;

    /// Encodes a record of these fields, with its length in front.
    fn record(fields: &[Field<'_>]) -> Vec<u8> {
        let mut body = vec![0];
        for field in fields {
            match field {
                Ok(number) => put_varint(&mut body, *number),
                Err(bytes) => body.extend_from_slice(bytes),
            }
        }
        let mut whole = Vec::new();
        put_varint(&mut whole, body.len() as i64);
        whole.extend_from_slice(&body);
        whole
    }

    #[test]
    fn each_length_is_checked() {
        // Fields: timestamp delta, offset delta, key, value, number of headers, headers.
        let scanned = |fields: &[Field<'_>]| {
            scan(&record(fields), 1, 100).map(|found| Scan { largest: 0, ..found }).map_err(|e| e.to_string())
        };
        let one = |earliest, keyless| Ok(Scan { earliest, latest: earliest, keyless, largest: 0 });
        assert_eq!(scanned(&[Ok(5), Ok(0), Ok(1), Err(b"k"), Ok(-1), Ok(0)]), one(105, false));
        assert_eq!(scanned(&[Ok(-7), Ok(0), Ok(-1), Ok(2), Err(b"vv"), Ok(0)]), one(93, true));
        let header: [Field<'_>; 11] =
            [Ok(0), Ok(0), Ok(-1), Ok(-1), Ok(2), Ok(1), Err(b"a"), Ok(-1), Ok(0), Ok(1), Err(b"b")];
        assert_eq!(scanned(&header), one(100, true));
        let table: [(&[Field<'_>], &str); 10] = [
            (&[], "a varint is truncated"),
            (&[Ok(0), Ok(1), Ok(-1), Ok(-1), Ok(0)], "its offset delta is not consecutive"),
            (&[Ok(0), Ok(0), Ok(9), Err(b"k"), Ok(-1), Ok(0)], "a field is longer than the record"),
            (&[Ok(0), Ok(0), Ok(-1), Ok(i64::from(i32::MAX)), Ok(0)], "a field is longer than the record"),
            (&[Ok(0), Ok(0), Ok(-1), Ok(-1), Ok(-1)], "its number of headers is negative"),
            (&[Ok(0), Ok(0), Ok(-1), Ok(-1), Ok(i64::from(i32::MAX))], "a varint is truncated"),
            (&[Ok(0), Ok(0), Ok(-1), Ok(-1), Ok(1), Ok(-1), Ok(-1)], "a header has no key"),
            (&[Ok(0), Ok(0), Ok(-1), Ok(-1), Ok(0), Err(b"more")], "it has more bytes after its last field"),
            (&[Ok(0), Ok(0), Ok(-1), Ok(1 << 40), Ok(0)], "a varint is too long"),
            (&[Ok(0), Ok(1 << 31), Ok(-1), Ok(-1), Ok(0)], "a varint is too long"),
        ];
        for (fields, expected) in table {
            let error = scanned(fields).expect_err(expected);
            assert_eq!(error, format!("record 1 of 1 cannot be read: {expected}"));
        }
        assert!(scan(&[2], 1, 0).is_err_and(|e| e.to_string().ends_with("it is longer than the rest of the batch")));
        assert!(scan(&[0], 1, 0).is_err_and(|e| e.to_string().ends_with("it is empty")));
        assert!(scan(&[0, 0], 0, 0).is_err_and(|e| e.to_string() == "batch has 2 more bytes after its 0 records"));
    }

    proptest! {
        #[test]
        fn scanned_timestamps_match_those_of_readers(
            records in prop::collection::vec((any::<i32>(), prop::option::of("[a-z]{0,9}"), prop::option::of("[a-z]{0,99}")), 1..40),
        ) {
            let mut builder = BatchBuilder::default();
            for (time, key, value) in &records {
                builder.push(i64::from(*time), key.as_ref().map(String::as_bytes), value.as_ref().map(String::as_bytes));
            }
            let built = builder.build(Offset(0), LeaderEpoch(0));
            let header = batch::parse_header(&built).expect("a header");
            let times = records.iter().map(|r| i64::from(r.0));
            let expected = Scan {
                earliest: times.clone().min().expect("a record"),
                latest: times.max().expect("a record"),
                keyless: records.iter().any(|r| r.1.is_none()),
                largest: 0,
            };
            let found = scan(&built[batch::HEADER_LEN..], header.record_count, header.base_timestamp);
            prop_assert_eq!(found.map(|found| Scan { largest: 0, ..found }), Ok(expected));
        }

        #[test]
        fn accepted_records_are_readable(mut body in prop::collection::vec(0..12_u8, 0..60), count in 1..5_i32) {
            body.splice(0..0, record(&[Ok(0), Ok(0), Ok(-1), Ok(-1), Ok(0)]));
            if scan(&body, count, 0).is_ok() {
                let built = BatchBuilder::default().push(0, None, None).build(Offset(0), LeaderEpoch(0));
                let mut header = batch::parse_header(&built).expect("a header");
                header.record_count = count;
                let mut read = 0;
                let rest = batch::for_each_plain(&header, &body, |record| {
                    assert!(record.header_keys().is_ok());
                    read += 1;
                });
                prop_assert_eq!((read, rest), (count, Ok(&[][..])));
            }
        }
    }
}
