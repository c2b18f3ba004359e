//! One record, with everything that is known of it.

use super::super::page_elements::{Tone, address, bytes, facts, notice};
use super::super::{Page, Tab};
use super::logs::{Logs, Visitor};
use super::record_display::{ALONE, Content, Decode, IN_LIST};
use super::records::timestamp;
use crate::answer::Refusal;
use crate::app::App;
use crate::request::Asked;
use coreline_cluster::controller::TopicImage;
use coreline_formats::log::batch::{Record, RecordBatchHeader};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::{Html, html};

/// Headers on one page.
const HEADERS_MAX: usize = 1000;

/// What the page shows.
#[derive(Debug)]
struct Whole {
    time: i64,
    key: Content,
    value: Content,
    /// The first [`HEADERS_MAX`] of `header_count`.
    headers: Vec<(Content, Content)>,
    header_count: usize,
    batch: RecordBatchHeader,
    mark: Option<&'static str>,
}

/// Reads one record.
struct Reading<'a> {
    decode: Decode<'a>,
    found: Option<Whole>,
    trouble: Option<String>,
}

impl Visitor for Reading<'_> {
    fn may_go_on(&self) -> bool {
        true
    }

    fn see(&mut self, batch: &RecordBatchHeader, record: &Record<'_>, mark: Option<&'static str>) {
        let content = |is_key| Content::of_record(record, is_key, self.decode, ALONE);
        // Headers have no schema, and seldom much to say.
        let plain = |bytes| Content::read(bytes, &|_| None, IN_LIST);
        let headers = record.header_fields().unwrap_or_default();
        self.found = Some(Whole {
            time: record.timestamp,
            key: content(true),
            value: content(false),
            header_count: headers.len(),
            headers: headers
                .into_iter()
                .take(HEADERS_MAX)
                .map(|(key, value)| (plain(Some(key)), plain(value)))
                .collect(),
            batch: *batch,
            mark,
        });
    }

    fn miss(&mut self, why: String) {
        self.trouble = Some(why);
    }
}

pub(super) async fn page(
    app: &App,
    asked: &Asked,
    topic: &TopicImage,
    (partition, offset): (&str, &str),
) -> Result<Page, Refusal> {
    asked.user.check(Operation::Read, Resource::Topic(&topic.name))?;
    let there_is_none = || Refusal::not_found(format!("{}-{partition} at offset {offset}", topic.name));
    let (partition, offset): (i32, i64) = match (partition.parse(), offset.parse()) {
        (Ok(partition), Ok(offset)) if topic.partition(partition).is_some() && (0..i64::MAX).contains(&offset) => {
            (partition, offset)
        }
        _ => return Err(there_is_none()),
    };
    let (registry, user, name) = (app.registry.for_topic(&topic.name), asked.user.clone(), topic.name.to_string());
    let read = app.on_thread(asked.user.asker(), move |work| {
        let decode = |bytes: &[u8]| registry.decode_for(&user, bytes);
        let mut reading = Reading { decode: &decode, found: None, trouble: None };
        Logs::open(&work.access, &name)?.read(partition, &(offset..offset + 1), &mut reading)?;
        match (reading.found, reading.trouble) {
            (None, Some(why)) => Err(why.into()),
            (found, _) => Ok(found),
        }
    });
    let Some(whole) = read.await? else {
        let why = format!(
            "{}-{partition} has no record at offset {offset}: it was deleted, or the offset holds a transaction marker",
            topic.name
        );
        return Err(Refusal::new(hyper::StatusCode::NOT_FOUND, why));
    };
    let title = format!("{}-{partition} at offset {offset}", topic.name);
    let above = vec![
        (topic.name.to_string(), address(&["console", "topics", &topic.name], &[])),
        ("Records".to_owned(), address(&["console", "topics", &topic.name, "records"], &[])),
    ];
    let content = content(&topic.name, (partition, offset), &whole);
    Ok(Page { title, tab: Tab::Topics, above: Some(above), content, refresh: None })
}

fn content(topic: &str, (partition, offset): (i32, i64), whole: &Whole) -> Html {
    let (partition, from) = (partition.to_string(), format!("offset:{offset}"));
    let after = address(&["console", "topics", topic, "records"], &[("partition", &partition), ("from", &from)]);
    let size = |content: &Content| bytes(content.size as u64);
    let batch = &whole.batch;
    html! {
        @if let Some(mark) = whole.mark {
            (notice(Tone::Doubtful, format!("The transaction of this record is {mark}, so consumers with read_committed do not get it.")))
        }
        h2 { "Key" }
        (whole.key.to_markup(false))
        h2 { "Value" }
        (whole.value.to_markup(false))
        @if !whole.headers.is_empty() {
            h2 { "Headers" }
            @if whole.header_count > HEADERS_MAX { p.muted { "These are the first " (HEADERS_MAX) " of " (whole.header_count) " headers." } }
            div.scroll {
                table {
                    @for (key, value) in &whole.headers { tr { th { (key.to_markup(false)) } td { (value.to_markup(false)) } } }
                }
            }
        }
        h2 { "Details" }
        (facts([
            ("Timestamp", timestamp(whole.time)),
            ("Size", html! { "key " (size(&whole.key)) ", value " (size(&whole.value)) }),
            ("Batch", html! {
                "offsets " (batch.base_offset.0) " to " (batch.last_offset().0) ", " (bytes(batch.size_in_bytes() as u64))
                @if let Ok(codec) = batch.compression() { ", compression " (format!("{codec:?}").to_lowercase()) }
            }),
            ("Producer", html! {
                @if batch.is_idempotent() { "id " (batch.producer_id.0) ", epoch " (batch.producer_epoch.0) } @else { "not idempotent" }
                @if batch.is_transactional() { ", in a transaction" }
            }),
        ]))
        p.links { a href=(after) { "Show records from this offset" } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::{LeaderEpoch, Offset};
    use coreline_formats::log::batch::{BatchBuilder, for_each_record, parse_header};

    #[test]
    fn odd_bytes_are_shown_as_they_are() {
        let mut builder = BatchBuilder::default();
        builder.push(1_700_000_000_000, None, Some(b"<script>alert(1)</script>"));
        let batch = builder.build(Offset(5), LeaderEpoch(0));
        let header = parse_header(&batch).expect("ours");
        let mut reading = Reading { decode: &|_| None, found: None, trouble: None };
        for_each_record(&header, &batch, 1 << 20, |record| reading.see(&header, record, None)).expect("ours");
        let whole = reading.found.expect("one record");
        let page = content("t", (0, 5), &whole).into_string();
        assert!(page.contains("&lt;script&gt;alert(1)&lt;/script&gt;") && !page.contains("<script"), "{page}");
        for expected in
            [">null<", "2023-11-14", "offsets 5 to 5", "compression none", "not idempotent", "from=offset%3A5"]
        {
            assert!(page.contains(expected), "{expected}: {page}");
        }
    }
}
