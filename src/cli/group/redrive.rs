//! `coreline group redrive`: has a share group deliver the records of its dead letters again, and prints the letters.

use crate::dry_run::DryRun;
use crate::table::table;
use crate::{terminal, units};
use coreline_client::groups::dead_letters::{DeadLetter, Source};
use coreline_client::groups::redrive::{Limits, Redrive, Selection, Status, parse_offsets};
use coreline_client::groups::topic_arg;
use coreline_client::in_words::{counted, parse_date_time};
use coreline_client::{ClusterAccess, now_ms};
use coreline_formats::Error;
use serde_json::{Value, json};
use std::ops::RangeInclusive;

/// The letters to redrive.
#[derive(Debug, clap::Args)]
pub(super) struct RedriveArgs {
    /// The id of the share group.
    group: String,
    /// Only records of this topic, or of some of its partitions as TOPIC:0,1; may be repeated.
    #[arg(long)]
    topic: Vec<String>,
    /// Only records at these offsets, such as 7,10-19.
    #[arg(long, value_delimiter = ',', value_parser = parse_offsets)]
    offset: Vec<RangeInclusive<i64>>,
    /// Only letters from this time on: a time in UTC such as "2026-01-31 12:00", or a duration before now such as 2h.
    #[arg(long, value_name = "TIME", value_parser = parse_moment)]
    since: Option<i64>,
    /// Only letters before this time.
    #[arg(long, value_name = "TIME", value_parser = parse_moment)]
    until: Option<i64>,
    /// Only this number of records, those with the oldest letters.
    #[arg(long, short = 'n', value_name = "N")]
    max_messages: Option<usize>,
    /// Read the letters from this topic instead of the group's errors.deadletterqueue.topic.name.
    #[arg(long, value_name = "TOPIC")]
    dead_letter_topic: Option<String>,
    #[command(flatten)]
    dry_run: DryRun,
}

fn parse_moment(text: &str) -> Result<i64, Error> {
    let ago = || units::parse_age(text).ok().map(|ms| now_ms().saturating_sub(ms));
    parse_date_time(text)
        .or_else(ago)
        .ok_or_else(|| "expected a time such as 2026-01-31 12:00, or a duration such as 2h".into())
}

pub(super) fn run(access: &ClusterAccess, args: &RedriveArgs, as_json: bool) -> Result<String, Error> {
    let topic = |text: &String| topic_arg(text).map(|(name, partitions)| (name.to_owned(), partitions));
    let selection = Selection {
        topics: args.topic.iter().map(topic).collect::<Result<_, _>>()?,
        offsets: args.offset.clone(),
        since_ms: args.since,
        until_ms: args.until,
        records_max: args.max_messages,
        dead_letter_topic: args.dead_letter_topic.clone(),
        last_letters: None,
    };
    let limits = Limits { patience: super::TIMEOUT, letters_max: usize::MAX, may_go_on: &|| true };
    let mut redrive = Redrive::plan(access, &args.group, &selection, limits)?;
    args.dry_run.or_else(|| redrive.apply(access, limits))?;
    let rows = redrive.letters().filter_map(row);
    let out = if as_json {
        let (earlier, letters) = (redrive.count(|status| *status == Status::Earlier), Value::from_iter(rows));
        let all = json!({ "group": args.group, "deadLetterTopic": redrive.topic, "letters": letters,
            "redrivenBefore": earlier, "invalid": redrive.invalid });
        format!("{all}\n")
    } else {
        text(rows, args.dry_run) + &summary(&redrive, args.dry_run)
    };
    match redrive.check_complete() {
        Ok(()) => Ok(out),
        Err(why) => terminal::print(&out).and(Err(why)),
    }
}

/// Leaves out what was redriven before.
fn row((source, letter, status): (&Source, &DeadLetter, &Status)) -> Option<Value> {
    let (result, reason) = match status {
        Status::NotSelected | Status::Earlier => return None,
        Status::Ready | Status::Redriven => ("redriven", None),
        Status::Gone(why) => ("gone", Some(*why)),
        Status::Left(why) => ("left", Some(&**why)),
    };
    Some(
        json!({ "topic": source.topic, "partition": source.partition, "offset": letter.record.offset, "key": letter.key,
        "timestamp": letter.time_ms, "deliveries": letter.deliveries,
        "cause": if letter.is_rejected { "rejected" } else { "delivery limit" },
        "letterPartition": source.letters_partition, "letterOffset": letter.position.offset, "result": result, "reason": reason }),
    )
}

fn text(rows: impl Iterator<Item = Value>, dry_run: DryRun) -> String {
    let cells = |row: Value| {
        let cell = |key: &str| super::share::cell(&row[key]);
        let time = row["timestamp"].as_i64().and_then(|ms| jiff::Timestamp::from_second(ms / 1000).ok());
        let result = match row["reason"].as_str() {
            Some(why) => format!("{}: {why}", cell("result")),
            None => dry_run.words("redriven", "would redrive").to_owned(),
        };
        let time = time.map_or_else(|| "-".to_owned(), |time| time.to_string());
        vec![
            cell("topic"),
            cell("partition"),
            cell("offset"),
            cell("deliveries"),
            cell("cause"),
            time,
            cell("key"),
            result,
        ]
    };
    let rows: Vec<Vec<String>> = rows.map(cells).collect();
    let headings = ["topic", "partition", "offset", "deliveries", "cause", "dead-since", "key", "result"];
    if rows.is_empty() { String::new() } else { table(&headings, 1..4, &rows) + "\n" }
}

fn summary(redrive: &Redrive, dry_run: DryRun) -> String {
    let done = counted(redrive.count(|status| matches!(status, Status::Ready | Status::Redriven)), "letter");
    let others = [
        ("record is gone", redrive.count(|status| matches!(status, Status::Gone(_)))),
        ("redriven before", redrive.count(|status| *status == Status::Earlier)),
        ("invalid", redrive.invalid),
    ];
    let others: String =
        others.iter().filter(|(_, count)| *count > 0).map(|(what, count)| format!("; {what}: {count}")).collect();
    format!("{} {done} from {}{others}\n", dry_run.words("redrove", "would redrive"), redrive.topic)
}
