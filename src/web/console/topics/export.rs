//! Exports records as a file: lines of JSON as `coreline consume --json` prints them, or CSV for spreadsheets.

use super::logs::{Logs, Visitor};
use super::record_display::Decode;
use super::record_filter::Wanted;
use crate::answer::{Answer, Refusal};
use crate::app::Work;
use crate::console::Tab;
use crate::console::actions::Control::{Choice, Line};
use crate::console::actions::topics::GIVEN_TOPIC;
use crate::console::actions::{Action, Command, Field, Input, Needs, Outcome, Plan};
use crate::console::page_elements::number;
use crate::request::Params;
use bytes::Bytes;
use coreline_client::fetched_records;
use coreline_client::in_words::{counted, parse_time};
use coreline_client::record_json::{text_or_hex, write_line};
use coreline_connection::OffsetSpec;
use coreline_formats::Error;
use coreline_formats::log::batch::{Record, RecordBatchHeader};
use coreline_registry::wire::{id_headers, with_prefix};
use coreline_security::acl_binding::Operation;
use hyper::StatusCode;
use hyper::header::{CONTENT_DISPOSITION, HeaderValue};
use jiff::Timestamp;
use maud::html;
use serde_json::{Value, json};
use std::ops::Range;

/// The largest file. It is built in memory, so that a failure is a message and never a file that looks complete.
const BYTES_MAX: usize = 16 << 20;
const RECORDS_DEFAULT: u32 = 10_000;
/// Without the byte order mark, Excel reads the file in the code page of its machine.
const CSV_HEADING: &str = "\u{feff}partition,offset,timestamp,key,value,headers\r\n";

pub(in crate::console) static EXPORT: Action = Action {
    name: "export",
    title: "Export records",
    done: "The records were exported.",
    tab: Tab::Topics,
    needs: Needs::Topic(Operation::Read),
    fields: &[
        GIVEN_TOPIC,
        Field("partition", "Partition", Line("all")),
        Field("offset", "Start: an offset, -N for the last N of each partition, or @TIME in UTC", Line("beginning")),
        Field("limit", "Maximum number of records", Line("10000")),
        Field("key", "Only records with this key", Line("")),
        Field("q", "Only records that contain this text", Line("")),
        Field("format", "Format", Choice(&["json", "csv"])),
        Field("schemas", "Keys and values that have a schema", Choice(&["decoded", "raw"])),
    ],
    plan: |input| Box::pin(plan(input)),
};

/// Where an export begins in each partition.
#[derive(Clone, Copy, Debug)]
enum Start {
    /// At this offset; if it is negative, that many before the end.
    Offset(i64),
    Time(i64),
}

/// Returns the offsets to read in each partition.
fn ranges(logs: &mut Logs, partitions: &[i32], start: Start) -> Result<Vec<(i32, Range<i64>)>, Error> {
    let mut at_time =
        if let Start::Time(ms) = start { logs.look_up(partitions, OffsetSpec::At(ms)) } else { Default::default() };
    let range = |(partition, all): (i32, Result<Range<i64>, Error>)| {
        let about = |why: Error| why.about(format_args!("partition {partition}"));
        let all = all.map_err(about)?;
        let first = match start {
            Start::Offset(offset) if offset < 0 => all.end.saturating_add(offset),
            Start::Offset(offset) => offset,
            Start::Time(_) => {
                at_time.remove(&partition).transpose().map_err(about)?.filter(|offset| *offset >= 0).unwrap_or(all.end)
            }
        };
        Ok((partition, first.max(all.start).min(all.end)..all.end))
    };
    logs.offsets(partitions).into_iter().map(range).collect()
}

async fn plan(input: Input) -> Result<Plan, Refusal> {
    let (topic, form) = (input.topic()?, &input.form);
    let (name, partition, offset) =
        (topic.name.to_string(), input.partition(topic)?, form.get("offset").map(str::trim));
    let start = match offset {
        None | Some("beginning") => Some(Start::Offset(0)),
        Some(text) => match text.strip_prefix('@') {
            Some(time) => parse_time(time).filter(|ms| *ms >= 0).map(Start::Time),
            None => text.parse().ok().map(Start::Offset),
        },
    };
    let start =
        start.ok_or_else(|| Refusal::wrong("start: expected an offset, -N, or a time such as @2026-01-31 12:00"))?;
    let filters =
        ["key", "q"].iter().fold(Params::default(), |all, name| all.with(name, form.get(name).unwrap_or_default()));
    let (wanted, limit) = (Wanted::read(&filters)?, form.parsed("limit", RECORDS_DEFAULT)?);
    let (is_csv, decodes) = (form.get("format") == Some("csv"), form.get("schemas") != Some("raw"));
    let partitions: Vec<i32> = partition.map_or_else(|| (0..topic.partitions.len() as i32).collect(), |one| vec![one]);
    let topic = name.clone();
    let ranges = input.work(move |work| ranges(&mut Logs::open(&work.access, &topic)?, &partitions, start)).await?;
    let available = ranges.iter().map(|(_, range)| range.end - range.start).fold(0, i64::saturating_add);
    let effect = html! {
        p {
            "The selected range of " strong { (name) } " holds about " (counted(number(available), "record")) ". At most "
            (number(limit.into())) @if wanted.is_filter() { " that match the filter" } " will be downloaded, one partition after the other, as "
            (if is_csv { "CSV. Text that a spreadsheet would run as a formula gets a leading apostrophe." } else { "lines of JSON." })
            " Records of aborted and open transactions are left out."
        }
        @if is_csv || wanted.is_filter() { p.muted { "The command prints JSON, and does not filter." } }
    };
    let command =
        Command::new("coreline consume").argument(&name).flags("partition", partition).flags("offset", offset);
    let command = command.flag("max-messages", limit).switch("exit").switch("json");
    let (registry, user, topic) = (input.app.registry.for_topic(&name), input.user.clone(), name.clone());
    let read = input.work(move |work| {
        let decode = &|bytes: &[u8]| registry.decode_for(&user, bytes);
        let out = if is_csv { CSV_HEADING.into() } else { Vec::new() };
        Writer { work, wanted, decode, decodes, is_csv, partition: 0, left: limit, out, failure: None }
            .write(&topic, &ranges)
    });
    let download = async move {
        let (content_type, extension) =
            if is_csv { ("text/csv; charset=utf-8", "csv") } else { ("application/x-ndjson", "jsonl") };
        // The name of a topic has no character that a header would have to escape.
        let disposition = HeaderValue::try_from(format!("attachment; filename=\"{name}.{extension}\""));
        let disposition = disposition.unwrap_or(HeaderValue::from_static("attachment"));
        Ok(Outcome::Download(
            Answer::new(StatusCode::OK, content_type, read.await?).with(CONTENT_DISPOSITION, disposition),
        ))
    };
    Ok(Plan::new(effect, if decodes { command.switch("decode") } else { command }, download))
}

struct Writer<'a> {
    work: &'a Work,
    wanted: Wanted,
    decode: Decode<'a>,
    decodes: bool,
    is_csv: bool,
    partition: i32,
    /// How many more records are wanted.
    left: u32,
    out: Vec<u8>,
    failure: Option<String>,
}

impl Writer<'_> {
    fn write(mut self, topic: &str, ranges: &[(i32, Range<i64>)]) -> Result<Vec<u8>, Error> {
        let mut logs = Logs::open(&self.work.access, topic)?;
        for (partition, offsets) in ranges {
            self.partition = *partition;
            let is_complete = logs.read(*partition, offsets, &mut self)?;
            match self.failure {
                Some(why) => return Err(why.into()),
                None if self.left == 0 => break,
                None if !is_complete => {
                    return Err("the export timed out: select fewer records, or use the command".into());
                }
                None => {}
            }
        }
        Ok(self.out)
    }

    fn field(&self, record: &Record<'_>, is_key: bool) -> Value {
        let bytes = if is_key { record.key } else { record.value };
        let decode = |bytes: &[u8]| (self.decode)(&with_prefix(id_headers(record, is_key).last(), bytes))?.value.ok();
        let decoded = bytes.filter(|_| self.decodes).and_then(decode);
        decoded.unwrap_or_else(|| text_or_hex(bytes))
    }
}

impl Visitor for Writer<'_> {
    fn may_go_on(&self) -> bool {
        self.left > 0 && self.failure.is_none() && self.work.may_go_on()
    }

    fn see(&mut self, _batch: &RecordBatchHeader, record: &Record<'_>, mark: Option<&'static str>) {
        if mark.is_some() || self.left == 0 || self.failure.is_some() || !self.wanted.fits(record, self.decode) {
            return;
        }
        let too_large =
            || format!("the export exceeds {} MiB: select fewer records, or use the command", BYTES_MAX >> 20);
        // A compressed record may be far larger than the file may be.
        if [record.key, record.value, Some(record.headers)].iter().flatten().map(|bytes| bytes.len()).sum::<usize>()
            > BYTES_MAX
        {
            return self.miss(too_large());
        }
        let headers = record.header_fields().unwrap_or_default().into_iter();
        let headers = headers
            .map(|(name, value)| (String::from_utf8_lossy(name).into_owned(), value.map(Bytes::copy_from_slice)));
        let (offset, timestamp, headers) = (record.offset.0, record.timestamp, headers.collect());
        let fields = (self.field(record, true), self.field(record, false));
        let record = fetched_records::Record {
            offset,
            timestamp,
            append_time: None,
            leader_epoch: -1,
            key: None,
            value: None,
            headers,
            transaction: None,
        };
        if self.is_csv {
            self.out.extend(csv_row(self.partition, &record, fields).bytes());
        } else if let Err(why) = write_line(&mut self.out, self.partition, &record, fields) {
            self.miss(why.to_string());
        }
        self.left -= 1;
        if self.out.len() > BYTES_MAX {
            self.miss(too_large());
        }
    }

    fn miss(&mut self, why: String) {
        self.failure.get_or_insert(format!("partition {}: {why}", self.partition));
    }

    fn miss_deleted(&mut self) {
        if self.left > 0 {
            self.miss("records were deleted during the export: repeat it, or start at a later offset".to_owned());
        }
    }
}

fn csv_row(partition: i32, record: &fetched_records::Record, (key, value): (Value, Value)) -> String {
    let time = Timestamp::from_millisecond(record.timestamp).ok().filter(|_| record.timestamp >= 0);
    let headers: Vec<_> =
        record.headers.iter().map(|(name, value)| json!([name, text_or_hex(value.as_deref())])).collect();
    let [key, value, headers] =
        [key, value, if headers.is_empty() { Value::Null } else { headers.into() }].map(csv_cell);
    format!(
        "{partition},{},{},{key},{value},{headers}\r\n",
        record.offset,
        time.map(|time| time.to_string()).unwrap_or_default()
    )
}

/// Returns a cell that is always text. Null is an empty cell without quotes.
fn csv_cell(value: Value) -> String {
    let text = match value {
        Value::Null => return String::new(),
        // A spreadsheet drops these bytes, and would show the 64-bit key 49 as 1.
        Value::String(text) if text.bytes().any(|byte| byte < b' ' && !byte.is_ascii_whitespace()) => {
            json!({ "hex": hex::encode(text.as_bytes()) }).to_string()
        }
        Value::String(text) => text,
        other => other.to_string(),
    };
    // Spreadsheets skip leading blanks, and some accept the full-width signs. An apostrophe is doubled, so that removing one
    // restores every text.
    let start = text.trim_start_matches(|character: char| character.is_whitespace() || character.is_control());
    let is_formula =
        start.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']) || text.starts_with(['\'', '\t', '\r', '\n']);
    format!("\"{}{}\"", if is_formula { "'" } else { "" }, text.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_not_lost() {
        assert_eq!(csv_cell("\0=1".into()), r#""{""hex"":""003d31""}""#);
    }

    #[test]
    fn formulas_stay_text() {
        for formula in ["=1+1", "+1", "-1", "@SUM(A1)", " \u{85}=1", "\t1", "\r1", "＝1", "'a"] {
            assert_eq!(csv_cell(formula.into()), format!("\"'{formula}\""));
        }
        let others = [json!("a\",=1\n"), json!(""), json!(null), json!({ "a": "=1" })].map(csv_cell);
        assert_eq!(others, ["\"a\"\",=1\n\"", "\"\"", "", r#""{""a"":""=1""}""#]);
    }
}
