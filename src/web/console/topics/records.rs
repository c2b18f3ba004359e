//! The records of a topic: the newest ones, or those from an offset or a time on, filtered by key and text while they are read.

use super::super::actions::{Offer, produce::PRODUCE};
use super::super::page_elements::{Tone, address, listed, moment, notice, number};
use super::super::{Page, Tab};
use super::logs::{ByPartition, Logs, Visitor};
use super::record_display::{Content, Decode, IN_LIST};
use super::record_filter::{Start, Wanted, start_of, write_rest};
use super::search::{Found, Order, Search, Window};
use crate::answer::Refusal;
use crate::app::{App, Work};
use crate::request::{Asked, Params};
use coreline_client::in_words::counted;
use coreline_cluster::controller::TopicImage;
use coreline_connection::OffsetSpec;
use coreline_formats::Error;
use coreline_formats::log::batch::{Record, RecordBatchHeader};
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use maud::{Html, html};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

/// Records on one page.
const RECORDS_MAX: usize = 50;
/// Partitions that one page reads. Its address has the place where the next page goes on in each of them.
const PARTITIONS_MAX: usize = 500;
/// With more partitions, the newest records are not read again by themselves.
const FOLLOWED_MAX: usize = 50;
const REFRESH: Duration = Duration::from_secs(3);
/// Reasons why records cannot be read, on one page.
const TROUBLES_MAX: usize = 5;

/// What a list shows of a record.
#[derive(Debug)]
struct Row {
    key: Content,
    value: Content,
    headers: usize,
    mark: Option<&'static str>,
}

/// The result of a search.
#[derive(Debug)]
struct Listed {
    records: Vec<Found<Row>>,
    /// Where the next page goes on.
    rest: BTreeMap<i32, i64>,
    seen: i64,
    /// There was no time to read more.
    is_late: bool,
    /// Why some records cannot be read.
    troubles: Vec<String>,
}

/// Reads one window.
struct Reading<'a> {
    work: &'a Work,
    wanted: &'a Wanted,
    decode: Decode<'a>,
    window: Window<Row>,
    troubles: &'a mut Vec<String>,
}

impl Visitor for Reading<'_> {
    fn may_go_on(&self) -> bool {
        self.work.may_go_on()
    }

    fn see(&mut self, _batch: &RecordBatchHeader, record: &Record<'_>, mark: Option<&'static str>) {
        self.window.see(record.timestamp);
        if (mark.is_none() || self.wanted.shows_uncommitted) && self.wanted.fits(record, self.decode) {
            let content = |is_key| Content::of_record(record, is_key, self.decode, IN_LIST);
            let headers = record.header_fields().map_or(0, |headers| headers.len());
            let row = Row { key: content(true), value: content(false), headers, mark };
            self.window.find(record.offset.0, record.timestamp, row);
        }
    }

    fn miss(&mut self, why: String) {
        note(self.troubles, format!("partition {}: {why}", self.window.partition));
    }
}

/// Adds a trouble, unless there are enough.
fn note(troubles: &mut Vec<String>, trouble: String) {
    if troubles.len() < TROUBLES_MAX && !troubles.contains(&trouble) {
        troubles.push(trouble);
    }
}

/// Returns the offsets to search, by partition, and notes why others cannot be searched.
fn places(logs: &mut Logs, partitions: &[i32], wanted: &Wanted, troubles: &mut Vec<String>) -> Vec<(i32, Range<i64>)> {
    let mut at_time = match wanted.start {
        Start::Time(ms) if wanted.rest.is_none() => logs.look_up(partitions, OffsetSpec::At(ms)),
        _ => ByPartition::new(),
    };
    let mut places = Vec::new();
    for (partition, all) in logs.offsets(partitions) {
        let place = all.and_then(|all| {
            let at_time = at_time.remove(&partition).transpose()?;
            Ok(wanted.place(partition, all, at_time))
        });
        match place {
            Ok(place) => places.push((partition, place)),
            Err(why) => note(troubles, format!("partition {partition}: {why}")),
        }
    }
    places
}

fn search(work: &Work, decode: Decode<'_>, topic: &str, partitions: &[i32], wanted: &Wanted) -> Result<Listed, Error> {
    let (mut logs, mut troubles, mut is_late) = (Logs::open(&work.access, topic)?, Vec::new(), false);
    let places = places(&mut logs, partitions, wanted, &mut troubles);
    let mut search = Search::new(wanted.start.order(), RECORDS_MAX, places);
    while let Some(window) = search.next_window() {
        let (partition, offsets) = (window.partition, window.offsets.clone());
        let mut reading = Reading { work, wanted, decode, window, troubles: &mut troubles };
        match logs.read(partition, &offsets, &mut reading) {
            Ok(true) => search.note(reading.window),
            Ok(false) => {
                is_late = true;
                break;
            }
            Err(why) => {
                reading.miss(why.into_message());
                search.give_up(partition);
            }
        }
    }
    let seen = search.seen;
    let (records, rest) = search.end();
    Ok(Listed { records, rest, seen, is_late, troubles })
}

pub(super) async fn page(app: &App, asked: &Asked, topic: &TopicImage) -> Result<Page, Refusal> {
    let (query, name) = (asked.query(), topic.name.to_string());
    asked.user.check(Operation::Read, Resource::Topic(&name))?;
    let wanted = Wanted::read(query)?;
    let partitions = chosen(topic, query)?;
    let may_follow = wanted.start == Start::Latest && !wanted.is_filter() && wanted.rest.is_none();
    let refresh = (may_follow && partitions.len() <= FOLLOWED_MAX).then_some(REFRESH);
    let (registry, user, count) = (app.registry.for_topic(&topic.name), asked.user.clone(), partitions.len());
    let searched = app.on_thread(asked.user.asker(), move |work| {
        let listed = search(work, &|bytes: &[u8]| registry.decode_for(&user, bytes), &name, &partitions, &wanted)?;
        Ok((listed, wanted))
    });
    let (found, wanted) = searched.await?;
    let above = vec![(topic.name.to_string(), address(&["console", "topics", &topic.name], &[]))];
    let (offer, this) = (Offer::to(&asked.user, app), ("topic", &*topic.name));
    let [partition, key, text] = ["partition", "key", "q"].map(|name| (name, query.get(name).unwrap_or_default()));
    let content = html! {
        p.links { (offer.link(&PRODUCE, &[this, partition])) (offer.link(&super::EXPORT, &[this, partition, key, text])) }
        (form(query))
        @if count < topic.partitions.len() && query.get("partition").is_none() {
            @let all = topic.partitions.len();
            (notice(Tone::Plain, format!("These are the first {count} of {all} partitions: choose one to see others.")))
        }
        @for trouble in &found.troubles { (notice(Tone::Doubtful, trouble)) }
        (table(&topic.name, &found.records))
        (end(query, &found, &wanted))
    };
    let title = format!("{}: records", topic.name);
    Ok(Page { title, tab: Tab::Topics, above: Some(above), content, refresh })
}

/// Returns the partitions to read.
fn chosen(topic: &TopicImage, query: &Params) -> Result<Vec<i32>, Refusal> {
    let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    match query.optional::<i32>("partition")? {
        None => Ok((0..count).take(PARTITIONS_MAX).collect()),
        Some(partition) => {
            let none = || Refusal::not_found(format!("partition {partition} of {}", topic.name));
            (0..count).contains(&partition).then(|| vec![partition]).ok_or_else(none)
        }
    }
}

fn form(query: &Params) -> Html {
    let (kind, value) = start_of(query);
    let starts = [("latest", "newest"), ("earliest", "oldest"), ("offset", "offset"), ("time", "time (UTC)")];
    let field = |name: &str| query.get(name).unwrap_or_default().to_owned();
    html! {
        form method="get" {
            fieldset {
                label { "Partition" input type="number" name="partition" min="0" placeholder="all" value=(field("partition")); }
                label {
                    "From"
                    select name="from" {
                        @for (name, text) in starts { option value=(name) selected[name == kind] { (text) } }
                    }
                }
                label { "Offset or time" input name="value" placeholder="7, or 2026-01-31 12:00" value=(value); }
                label { "Key" input name="key" value=(field("key")); }
                label { "Text" input type="search" name="q" placeholder="in keys, values and headers" value=(field("q")); }
                label {
                    "Transactions"
                    select name="transactions" {
                        option value="committed" { "committed" }
                        option value="all" selected[field("transactions") == "all"] { "also aborted and open" }
                    }
                }
                button { "Show" }
            }
        }
    }
}

fn table(topic: &str, records: &[Found<Row>]) -> Html {
    let page = |found: &Found<Row>| {
        let (partition, offset) = (found.partition.to_string(), found.offset.to_string());
        address(&["console", "topics", topic, "records", &partition, &offset], &[])
    };
    html! {
        @if !records.is_empty() {
            div.scroll {
                table.records {
                    tr { th.number { "Partition" } th.number { "Offset" } th { "Time" } th { "Key" } th { "Value" } }
                    @for found in records {
                        tr {
                            td.number { (found.partition) }
                            td.number { a href=(page(found)) { (found.offset) } }
                            td { (timestamp(found.time)) @if let Some(mark) = found.record.mark { br; span.doubtful { (mark) } } }
                            td { (found.record.key.to_markup(true)) }
                            td {
                                (found.record.value.to_markup(true))
                                @if found.record.headers > 0 { span.muted { (counted(found.record.headers, "header")) } }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// Shows the timestamp of a record. Very old clients send none.
pub(super) fn timestamp(ms: i64) -> Html {
    if ms < 0 {
        html! { span.muted { "none" } }
    } else {
        moment(ms)
    }
}

/// Says how far the search has come, and leads to the next page.
fn end(query: &Params, found: &Listed, wanted: &Wanted) -> Html {
    let more = match wanted.start.order() {
        Order::NewestFirst => "older records",
        Order::OldestFirst => "newer records",
    };
    html! {
        p.pager {
            @if found.records.is_empty() { "No record found. " }
            @if wanted.is_filter() { (counted(number(found.seen), "record")) " scanned. " }
            @if found.is_late { "The search reached its time limit. " }
            @if !found.rest.is_empty() {
                a href=(listed(&query.with("rest", write_rest(&found.rest)))) { @if found.is_late { "continue" } @else { (more) } }
            }
        }
    }
}
