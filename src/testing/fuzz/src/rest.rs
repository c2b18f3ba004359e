//! Targets and seeds for the REST proxy: what clients send, and the batches that it renders for them.

use bytes::Bytes;
use coreline_formats::log::batch::{check_crc, parse_header};
use coreline_rest_messages::page::{FetchedBatches, Layout, Page, Size, Undecoded};
use coreline_rest_messages::produce_batching_and_retries::Delivery;
use coreline_rest_messages::splitter::Splitter;
use coreline_rest_messages::{Entry, Format, compact, event_id, v2, v3};

/// Reads the input as every kind of produce request, and as the id of an event.
///
/// # Panics
/// If a stream in chunks has other records than the same body in one piece, or if accepted records make no valid batch.
pub(crate) fn requests(data: &[u8]) {
    let body = Bytes::copy_from_slice(data);
    for format in [Format::Json, Format::Binary, Format::Avro] {
        encode(v2::parse(&body, format, None, 0).unwrap_or_default());
    }
    encode(v3::parse_batch(&body, 0).unwrap_or_default().1);
    if let Ok(v3::Records { entries, is_broken: false }) = v3::parse(&body, 0) {
        let (mut splitter, mut streamed) = (Splitter::default(), Vec::new());
        for chunk in data.chunks(7) {
            splitter.push(chunk);
            streamed.extend(v3::parse(&splitter.take(), 0).expect("whole records").entries);
        }
        let records = |entries: &[Entry]| entries.iter().map(|entry| entry.clone().ok()).collect::<Vec<_>>();
        assert_eq!(records(&streamed), records(&entries));
        encode(entries);
    }
    if let Ok(text) = compact(data) {
        assert_eq!(compact(&text).as_ref(), Ok(&text));
    }
    if let Some(positions) = event_id::parse(&String::from_utf8_lossy(data)) {
        assert_eq!(event_id::parse(&event_id::format(positions.iter().copied())), Some(positions));
    }
}

fn encode(entries: Vec<Entry>) {
    for (_, batch) in Delivery::new(entries, 3, 0).next_round(&|_| Ok(1)).into_values().flatten() {
        check_crc(&parse_header(&batch).expect("a batch"), &batch).expect("a valid batch");
    }
}

pub(crate) fn request_seeds() -> Vec<Vec<u8>> {
    let record = r#""partition_id": 1, "headers": [{"name": "a", "value": "Yg=="}], "timestamp": "2026-01-31T12:30:00Z",
        "key": {"type": "STRING", "data": "\"}é\ud83d\ude00"}, "value": {"schema_id": 1, "data": {"a": [1.5e3, null]}}"#;
    let seeds = [
        r#"{"records": [{"key": "YQ==", "value": "Yg\/=", "partition": 2}, {"value": null}]}"#.to_owned(),
        r#"{"value_schema": "\"int\"", "records": [{"value": {"a": [true, -0.1, "\u00e9"]}}]}"#.to_owned(),
        format!("{{{record}}}\n{{{record}}} {{}}"),
        format!(r#"{{"entries": [{{"id": "a", {record}}}, {{"id": "b"}}]}}"#),
        "0:12,1:7".to_owned(),
    ];
    seeds.map(String::into_bytes).into()
}

/// Renders a batch, whose checksum is corrected first.
///
/// # Panics
/// If the result is not JSON, or a record is not exactly one event.
pub(crate) fn page(data: &[u8]) {
    let mut batch = data.to_vec();
    if batch.len() > 21 {
        let crc = crc32c::crc32c(&batch[21..]);
        batch[17..21].copy_from_slice(&crc.to_be_bytes());
    }
    let (topic, batches) = ("t".to_owned(), batch.into());
    let fetched =
        FetchedBatches { topic, partition: 0, error_code: 0, high_watermark: 0, batches, aborted: vec![(0, 7)] };
    // A value at the nesting limit exceeds it within a record.
    let is_json = |text: &[u8]| compact(text).err().is_none_or(|error| error.status() == 413);
    for format in [Format::Binary, Format::Json, Format::String, Format::Avro] {
        let render = |layout| {
            let mut page = Page::new(layout, format, Size { bytes: 1 << 20, records: 100 });
            page.add(&fetched, 0, &|_, _, _| Err(Undecoded::Invalid("no schema".to_owned())));
            (page.records(), String::from_utf8(page.finish()).expect("UTF-8"))
        };
        assert!(is_json(render(Layout::Array).1.as_bytes()));
        let (records, text) = render(Layout::Events);
        let events = text.split_terminator("\n\n").map(|event| event.strip_prefix("data: ").expect("an event"));
        assert_eq!(events.filter(|event| is_json(event.as_bytes())).count(), records);
    }
}
