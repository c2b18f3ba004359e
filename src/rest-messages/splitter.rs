//! Finds the complete records in a stream of concatenated JSON objects. It scans each byte once, however the stream is cut
//! into chunks, and leaves validation to the parser. That cannot resume within a record, and neither can the `StreamDeserializer`
//! of `serde_json`, so they would read a large record again after each chunk.

use crate::json::{is_whitespace, plain_len};
use crate::record::RECORDS_MAX;
use bytes::Bytes;

/// The part of a stream that has arrived and was not taken yet.
///
/// `complete ≤ scanned ≤ buffer.len()`
#[derive(Debug, Default)]
pub struct Splitter {
    buffer: Vec<u8>,
    scanned: usize,
    /// The end of the last complete record, or of the whitespace after it.
    complete: usize,
    /// The number of records before `complete`.
    records: usize,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Splitter {
    /// Adds a chunk.
    pub fn push(&mut self, chunk: &[u8]) {
        self.buffer.extend_from_slice(chunk);
        self.scan();
    }

    /// Returns the number of bytes that were not taken yet.
    pub fn buffered(&self) -> usize {
        self.buffer.len()
    }

    /// Returns true if [`Splitter::take`] would return a record.
    pub const fn has_records(&self) -> bool {
        self.records > 0
    }

    /// Returns true if more records are buffered than [`Splitter::take`] returns at a time.
    pub const fn is_full(&self) -> bool {
        self.records == RECORDS_MAX
    }

    /// Removes the complete records, at most [`RECORDS_MAX`].
    pub fn take(&mut self) -> Bytes {
        let rest = self.buffer.split_off(self.complete);
        let taken = std::mem::replace(&mut self.buffer, rest);
        (self.scanned, self.complete, self.records) = (self.scanned - self.complete, 0, 0);
        self.scan();
        taken.into()
    }

    /// Removes everything, at the end of the stream.
    pub fn take_all(&mut self) -> Bytes {
        std::mem::take(self).buffer.into()
    }

    fn scan(&mut self) {
        while !self.is_full() {
            if self.is_in_string && !self.is_escaped {
                self.scanned += plain_len(&self.buffer[self.scanned..]);
            }
            let Some(&byte) = self.buffer.get(self.scanned) else { break };
            self.scanned += 1;
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' if self.is_in_string => self.is_escaped = true,
                b'"' => self.is_in_string = !self.is_in_string,
                _ if self.is_in_string => {}
                b'{' => self.depth += 1,
                b'}' if self.depth > 1 => self.depth -= 1,
                b'}' => (self.depth, self.complete, self.records) = (0, self.scanned, self.records + 1),
                _ if self.depth == 0 && is_whitespace(byte) => self.complete = self.scanned,
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json::tests::any_value;
    use proptest::prelude::*;
    use serde_json::json;

    #[test]
    fn a_portion_has_a_limited_number_of_records() {
        let mut splitter = Splitter::default();
        splitter.push("{}".repeat(RECORDS_MAX + 1).as_bytes());
        assert_eq!([splitter.take().len(), splitter.take().len()], [2 * RECORDS_MAX, 2]);
    }

    proptest! {
        #[test]
        fn each_record_is_complete_with_its_last_byte(values in prop::collection::vec(any_value(), 1..5), size in 1..30_usize) {
            let records: Vec<String> = values.iter().map(|value| format!("\n{:#}", json!({ "a": value }))).collect();
            let ends = records.iter().scan(0, |end, record| { *end += record.len(); Some(*end) }).collect::<Vec<_>>();
            let (stream, mut splitter, mut taken, mut pushed) = (records.concat(), Splitter::default(), Vec::new(), 0);
            for chunk in stream.as_bytes().chunks(size) {
                splitter.push(chunk);
                pushed += chunk.len();
                taken.extend(splitter.take());
                let end = ends.iter().copied().rfind(|end| *end <= pushed).unwrap_or(0);
                prop_assert_eq!(taken.trim_ascii_end(), &stream.as_bytes()[..end]);
            }
        }
    }
}
