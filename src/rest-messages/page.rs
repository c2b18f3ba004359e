//! Renders fetched batches for an HTTP client. A page stops at its size limit, also within a batch, and tells where the next
//! one must begin.

use crate::json::{compact, write_integer, write_string};
use crate::record::{Format, write_base64};
use coreline_formats::log::batch::{BatchError, Record, RecordBatchHeader, check_crc, for_each_record, varint};
use coreline_formats::log::fetched_batches::FetchedBatch;
use coreline_formats::log::schema_ids::id_headers;
use coreline_formats::{Error, failure};
use std::borrow::Cow;
use std::collections::BTreeMap;

pub use coreline_formats::log::fetched_batches::FetchedBatches;

/// The largest batch that is read, after decompression.
const BATCH_BYTES_MAX: usize = 16 << 20;
/// A page takes no further record once its text has this size, unless it is given a lower limit.
pub const TEXT_BYTES: usize = 2 << 20;
/// The most headers that an event shows.
const HEADERS_MAX: i64 = 10_000;

/// Appends the JSON form of data that begin with a schema id. The first argument is `key` or `value`.
pub type Decode<'a> = &'a dyn Fn(&str, &[u8], &mut Vec<u8>) -> Result<(), Undecoded>;

/// Why a record is not on a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Undecoded {
    /// It is corrupt, or not in the requested format.
    Invalid(String),
    /// The caller has to look up its schema, and can then add the rest of the batches.
    SchemaNeeded,
}

/// The kind of response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// The elements of a JSON array. It ends before a record that is not in the requested format.
    Array,
    /// Server-sent events, with timestamps and headers. A record that is not in the requested format is sent in base64, with
    /// the reason.
    Events,
}

/// The limits of a page. Its first record may exceed them, so that readers make progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size {
    /// Bytes of keys and values.
    pub bytes: usize,
    /// Records.
    pub records: usize,
}

/// How far a partition was rendered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The offset of the first record that is not on the page.
    pub next: i64,
    /// Why that record cannot be rendered.
    pub error: Option<Undecoded>,
}

/// The records of one response.
#[derive(Debug)]
pub struct Page {
    layout: Layout,
    format: Format,
    text: Vec<u8>,
    size: Size,
    limit: Size,
    text_bytes: usize,
    is_full: bool,
    marks: BTreeMap<i64, &'static str>,
}

impl Page {
    /// Creates an empty page.
    pub const fn new(layout: Layout, format: Format, limit: Size) -> Self {
        let size = Size { bytes: 0, records: 0 };
        Self {
            layout,
            format,
            text: Vec::new(),
            size,
            limit,
            text_bytes: TEXT_BYTES,
            is_full: false,
            marks: BTreeMap::new(),
        }
    }

    /// Replaces the limit [`TEXT_BYTES`].
    #[must_use]
    pub fn with_text_bytes(self, text_bytes: usize) -> Self {
        Self { text_bytes, ..self }
    }

    /// Returns the number of records.
    pub const fn records(&self) -> usize {
        self.size.records
    }

    /// Returns true if the page has no record.
    pub const fn is_empty(&self) -> bool {
        self.text.is_empty()
    }

    /// Returns true if the page has left out a record because of its size, or has at least `data_bytes` of keys and values.
    pub const fn has_at_least(&self, data_bytes: usize) -> bool {
        self.is_full || self.size.bytes >= data_bytes
    }

    /// Returns the text. The last event lacks the blank line that ends it, so that the caller can add an id.
    pub fn finish(mut self) -> Vec<u8> {
        if self.layout == Layout::Array {
            self.text.extend_from_slice(if self.text.is_empty() { b"[]" } else { b"]" });
        }
        self.text.shrink_to_fit();
        self.text
    }

    /// Sets the words that the events of the next partition get in the field `transaction`, by the base offset of their batch.
    pub fn mark(&mut self, marks: BTreeMap<i64, &'static str>) {
        self.marks = marks;
    }

    /// Adds the records from offset `from` on, except control records and those of aborted transactions.
    pub fn add(&mut self, fetched: &FetchedBatches, from: i64, decode: Decode<'_>) -> Progress {
        let FetchedBatches { topic, partition, batches: all, .. } = fetched;
        let mut place = b"{\"topic\":".to_vec();
        write_string(&mut place, topic);
        place.extend_from_slice(b",\"partition\":");
        write_integer(&mut place, *partition);
        self.text.reserve((all.len() + all.len() / 2).min(self.text_bytes.saturating_sub(self.text.len())));
        let mut progress = Progress { next: from, error: None };
        for batch in fetched.complete() {
            let added = batch.and_then(|FetchedBatch { header, range, is_hidden }| {
                if !is_hidden && !self.is_full {
                    let marked = self
                        .marks
                        .get(&header.base_offset.0)
                        .map(|mark| [&place, &b",\"transaction\":\""[..], mark.as_bytes(), b"\""].concat());
                    self.add_batch(&header, &all[range], marked.as_ref().unwrap_or(&place), decode, &mut progress)?;
                }
                Ok(header.next_offset().0)
            });
            match added {
                Ok(_) if self.is_full || progress.error.is_some() => break,
                Ok(next) => progress.next = progress.next.max(next),
                Err(error) => {
                    progress.error.get_or_insert_with(|| Undecoded::Invalid(error.to_string()));
                    break;
                }
            }
        }
        progress
    }

    fn add_batch(
        &mut self,
        header: &RecordBatchHeader,
        batch: &[u8],
        place: &[u8],
        decode: Decode<'_>,
        progress: &mut Progress,
    ) -> Result<(), BatchError> {
        if batch.len() > BATCH_BYTES_MAX {
            return Err(BatchError::TooLargeUncompressed(BATCH_BYTES_MAX));
        }
        check_crc(header, batch)?;
        for_each_record(header, batch, BATCH_BYTES_MAX, |record| {
            if record.offset.0 < progress.next || self.is_full || progress.error.is_some() {
                return;
            }
            let bytes = self.size.bytes + record.key.map_or(0, <[u8]>::len) + record.value.map_or(0, <[u8]>::len);
            let size = Size { bytes, records: self.size.records + 1 };
            let exceeds = size.bytes > self.limit.bytes || size.records > self.limit.records;
            self.is_full = !self.is_empty() && (exceeds || self.text.len() >= self.text_bytes);
            if self.is_full {
                return;
            }
            let start = self.text.len();
            if let Err(error) = self.add_record(record, place, decode) {
                self.text.truncate(start);
                *progress = Progress { next: record.offset.0, error: Some(error) };
            } else {
                self.size = size;
                progress.next = record.offset.0.saturating_add(1);
            }
        })
    }

    fn add_record(&mut self, record: &Record<'_>, place: &[u8], decode: Decode<'_>) -> Result<(), Undecoded> {
        let out = &mut self.text;
        out.extend_from_slice(match (self.layout, out.is_empty()) {
            (Layout::Array, true) => b"[",
            (Layout::Array, false) => b",",
            (Layout::Events, true) => b"data: ",
            (Layout::Events, false) => b"\ndata: ",
        });
        out.extend_from_slice(place);
        out.extend_from_slice(b",\"offset\":");
        write_integer(out, record.offset.0);
        if self.layout == Layout::Array {
            return write_data(out, record, self.format, decode).map(|()| out.push(b'}'));
        }
        out.extend_from_slice(b",\"timestamp\":");
        write_integer(out, record.timestamp);
        let start = out.len();
        let written = write_data(out, record, self.format, decode)
            .and_then(|()| write_headers(out, record).map_err(|why| Undecoded::Invalid(why.into_message())));
        if let Err(error) = written {
            let Undecoded::Invalid(error) = error else { return Err(error) };
            out.truncate(start);
            write_data(out, record, Format::Binary, decode)?;
            // If the headers are the cause, the event has none.
            let _ = write_headers(out, record);
            out.extend_from_slice(b",\"error\":");
            write_string(out, &error);
        }
        out.extend_from_slice(b"}\n");
        Ok(())
    }
}

fn write_data(out: &mut Vec<u8>, record: &Record<'_>, format: Format, decode: Decode<'_>) -> Result<(), Undecoded> {
    for (name, field, bytes) in [("key", &b",\"key\":"[..], record.key), ("value", b",\"value\":", record.value)] {
        out.extend_from_slice(field);
        let Some(bytes) = bytes else {
            out.extend_from_slice(b"null");
            continue;
        };
        let is_string = name == "key" && format.has_schema() && is_text(record, bytes);
        let format = if is_string { Format::String } else { format };
        let written = match format {
            Format::Binary => {
                write_base64(out, bytes);
                Ok(())
            }
            Format::Json => compact(bytes).map(|text| out.extend_from_slice(&text)).map_err(|error| error.message),
            Format::String => str::from_utf8(bytes).map(|text| write_string(out, text)).map_err(|e| e.to_string()),
            Format::Avro | Format::JsonSchema | Format::Protobuf => {
                match decode(name, &with_schema_id(record, name, bytes), out) {
                    Ok(()) => Ok(()),
                    Err(Undecoded::Invalid(why)) => Err(why),
                    needed => return needed,
                }
            }
        };
        let invalid = |why| format!("the {name} is not in the format {}: {why}", format.name().to_lowercase());
        written.map_err(|why| Undecoded::Invalid(invalid(why)))?;
    }
    Ok(())
}

/// Returns true for a key that is text, and names no schema. Schema ids begin with the byte 0 or 1.
fn is_text(record: &Record<'_>, key: &[u8]) -> bool {
    !matches!(key, [0 | 1, ..]) && id_headers(record, true).last().is_none() && str::from_utf8(key).is_ok()
}

/// Returns a key or value with its schema id at the beginning, even if the serializer has put that into a header.
fn with_schema_id<'a>(record: &Record<'_>, name: &str, bytes: &'a [u8]) -> Cow<'a, [u8]> {
    id_headers(record, name == "key").last().map_or(Cow::Borrowed(bytes), |header| [header, bytes].concat().into())
}

/// Appends the headers, or nothing if it fails.
fn write_headers(out: &mut Vec<u8>, record: &Record<'_>) -> Result<(), Error> {
    if varint(&mut { record.headers }).is_ok_and(|count| count > HEADERS_MAX) {
        return Err(failure!("the record has more than {HEADERS_MAX} headers"));
    }
    let headers = record.header_fields().map_err(|error| error.to_string())?;
    out.extend_from_slice(b",\"headers\":[");
    for (index, (name, value)) in headers.into_iter().enumerate() {
        out.extend_from_slice(if index == 0 { b"{\"name\":" } else { b",{\"name\":" });
        write_string(out, &String::from_utf8_lossy(name));
        out.extend_from_slice(b",\"value\":");
        match value {
            Some(value) => write_base64(out, value),
            None => out.extend_from_slice(b"null"),
        }
        out.push(b'}');
    }
    out.push(b']');
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
    use coreline_formats::log::batch::{BatchBuilder, Compression};
    use proptest::prelude::*;
    use serde_json::{Value, json};

    fn batch(offset: i64, builder: BatchBuilder, values: &[impl AsRef<[u8]>]) -> Vec<u8> {
        let mut builder = builder.producer(ProducerId(7), ProducerEpoch(0), 0);
        for value in values {
            builder.push(5, None, Some(value.as_ref()));
        }
        builder.build(Offset(offset), LeaderEpoch(0))
    }

    fn plain(offset: i64, values: &[&str]) -> Vec<u8> {
        batch(offset, BatchBuilder::default(), values)
    }

    fn render(mut page: Page, batches: &[Vec<u8>], from: i64) -> (String, Progress) {
        let (topic, batches, aborted) = ("t".to_owned(), batches.concat().into(), vec![(20, 7)]);
        let fetched = FetchedBatches { topic, partition: 3, error_code: 0, high_watermark: 0, batches, aborted };
        let progress = page.add(&fetched, from, &|_, _, _| Err(Undecoded::SchemaNeeded));
        (String::from_utf8(page.finish()).expect("UTF-8"), progress)
    }

    fn array(format: Format, batches: &[Vec<u8>], from: i64, bytes_max: usize) -> (Vec<Value>, Progress) {
        let (text, progress) =
            render(Page::new(Layout::Array, format, Size { bytes: bytes_max, records: 99 }), batches, from);
        (serde_json::from_str(&text).expect("an array"), progress)
    }

    #[test]
    fn aborted_and_control_records_are_skipped() {
        let of = |offset, attributes| batch(offset, BatchBuilder::default().attributes(attributes), &["1", "2"]);
        let cut_off = of(26, 0)[..70].to_vec();
        let batches = [of(10, 0), of(12, 0x10), of(20, 0x10), of(22, 0x30), cut_off];
        let (records, progress) = array(Format::Json, &batches, 11, usize::MAX);
        assert_eq!(records[0], json!({ "topic": "t", "partition": 3, "offset": 11, "key": null, "value": 2 }));
        assert_eq!((records.len(), progress), (3, Progress { next: 24, error: None }));
    }

    #[test]
    fn an_array_ends_before_a_record_in_another_format() {
        let batches = [plain(0, &["1", "1},{\"forged\":2", "3"]), plain(3, &["4"])];
        let (records, Progress { next, error }) = array(Format::Json, &batches, 0, usize::MAX);
        assert_eq!((records.len(), next), (1, 1));
        assert!(
            matches!(error, Some(Undecoded::Invalid(why)) if why.starts_with("the value is not in the format json: "))
        );
    }

    #[test]
    fn an_event_waits_for_its_schema() {
        let page = Page::new(Layout::Events, Format::Avro, Size { bytes: 99, records: 2 });
        let progress = Progress { next: 4, error: Some(Undecoded::SchemaNeeded) };
        assert_eq!(render(page, &[plain(4, &["1"])], 0), (String::new(), progress));
    }

    #[test]
    fn a_key_without_a_schema_is_a_string() {
        let read = |key: &[u8]| {
            let mut builder = BatchBuilder::default();
            builder.push(5, Some(key), None);
            let (records, progress) = array(Format::Avro, &[builder.build(Offset(0), LeaderEpoch(0))], 0, usize::MAX);
            (records.first().map(|record| record["key"].clone()), progress.error)
        };
        assert_eq!(read(b"k"), (Some(json!("k")), None));
        assert_eq!(read(b"\0\0\0\0\x01"), (None, Some(Undecoded::SchemaNeeded)));
    }

    #[test]
    fn the_text_of_small_records_is_limited() {
        let page = Page::new(Layout::Events, Format::Json, Size { bytes: 99, records: 99 }).with_text_bytes(100);
        assert_eq!(render(page, &[plain(0, &["1"; 9])], 0).1.next, 2);
    }

    #[test]
    fn a_record_is_always_one_event() {
        let page = Page::new(Layout::Events, Format::Json, Size { bytes: 99, records: 2 });
        let (text, progress) = render(page, &[plain(0, &["[\n\n1]", "\n\ndata: x", "3"])], 0);
        let event = |event: &str| serde_json::from_str(event.strip_prefix("data: ").expect("data")).expect("JSON");
        let events: Vec<Value> = text.split("\n\n").map(event).collect();
        assert_eq!((events.len(), progress.next, &events[0]["value"]), (2, 2, &json!([1])));
        assert_eq!((&events[1]["value"], events[1]["error"].is_string()), (&json!("CgpkYXRhOiB4"), true));
    }

    #[test]
    fn corrupt_and_oversized_batches_are_errors() {
        let mut corrupt = plain(1, &["2"]);
        *corrupt.last_mut().expect("not empty") ^= 1;
        let oversized = batch(1, BatchBuilder::default().compression(Compression::Zstd), &[vec![0; BATCH_BYTES_MAX]]);
        for (second, message) in [(corrupt, "CRC"), (oversized, "more than 16777216 bytes")] {
            let (records, Progress { next, error }) = array(Format::Binary, &[plain(0, &["1"]), second], 0, usize::MAX);
            assert_eq!((records.len(), next), (1, 1));
            assert!(matches!(&error, Some(Undecoded::Invalid(why)) if why.contains(message)), "{error:?}");
        }
    }

    proptest! {
        #[test]
        fn pages_of_any_size_return_each_record_once(
            groups in prop::collection::vec(prop::collection::vec("[a\"\n]{0,9}", 1..5), 1..5),
            bytes_max in 0..30_usize,
        ) {
            let builder = || BatchBuilder::default().compression(Compression::Lz4);
            let starts = groups.iter().scan(0, |next, group| Some(std::mem::replace(next, *next + group.len() as i64)));
            let batches: Vec<_> = starts.zip(&groups).map(|(offset, group)| batch(offset, builder(), group)).collect();
            let (expected, mut found) = (groups.concat(), Vec::new());
            while found.len() < expected.len() {
                let (records, progress) = array(Format::String, &batches, found.len() as i64, bytes_max);
                let values: Vec<_> = records.iter().map(|record| record["value"].as_str().expect("text").to_owned()).collect();
                prop_assert!(values.len() == 1 || values.len() > 1 && values.concat().len() <= bytes_max);
                found.extend(values);
                prop_assert_eq!(progress, Progress { next: found.len() as i64, error: None });
            }
            prop_assert_eq!(found, expected);
        }
    }
}
