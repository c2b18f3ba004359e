//! `coreline audit`: searches the audit log.

use super::CommonArgs;
use super::table::table;
use super::units::parse_age;
use crate::terminal;
use clap::builder::PossibleValuesParser;
use coreline_client::audit::{Event, Filter, KINDS, search};
use coreline_client::in_words::parse_time;
use coreline_client::now_ms;
use coreline_formats::{Error, failure};
use jiff::Timestamp;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
const HEADINGS: [&str; 10] =
    ["time (UTC)", "node", "user", "address", "operation", "event", "resource", "outcome", "count", "details"];

/// Search the audit log for changes, logins, denials and accesses.
///
/// With --json, each line is one event in the OCSF format.
#[derive(Debug, clap::Args)]
pub(crate) struct AuditArgs {
    #[command(flatten)]
    common: CommonArgs,
    /// The earliest events: a duration before now such as 2h, or a time such as "2026-01-31 12:00" in UTC.
    #[arg(long, default_value = "1d", value_name = "TIME", value_parser = moment)]
    since: i64,
    /// The latest events, in the same form.
    #[arg(long, value_name = "TIME", value_parser = moment)]
    until: Option<i64>,
    /// Only the events of this user.
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Only events whose resource contains this text, such as the name of a topic, a group or a subject.
    #[arg(long, value_name = "TEXT")]
    resource: Option<String>,
    /// Only events whose operation, description, details or address contains this text.
    #[arg(long, value_name = "TEXT")]
    contains: Option<String>,
    /// Only events of this kind; may be repeated.
    #[arg(long, value_parser = PossibleValuesParser::new(KINDS))]
    kind: Vec<String>,
    /// Only denials, failed logins and failed changes.
    #[arg(long)]
    failed: bool,
    /// Print the last so many matching events.
    #[arg(long, default_value_t = 1000, value_name = "COUNT")]
    limit: usize,
}

fn moment(text: &str) -> Result<i64, Error> {
    let expected = || failure!("expected a duration such as 2h or 7d, or a time such as \"2026-01-31 12:00\"");
    parse_age(text).ok().map(|ms| now_ms().saturating_sub(ms)).or_else(|| parse_time(text)).ok_or_else(expected)
}

pub(crate) fn run(args: &AuditArgs) -> Result<String, Error> {
    let filter = Filter {
        since_ms: args.since,
        until_ms: args.until,
        user: args.user.clone(),
        resource: args.resource.clone(),
        text: args.contains.clone(),
        kinds: args.kind.clone(),
        only_failures: args.failed,
    };
    let found = search(&args.common.access(TIMEOUT)?, &filter, args.limit, || true)?;
    if found.matches > found.events.len() as u64 {
        terminal::note(format_args!("These are the last {} of {} events: raise --limit.", args.limit, found.matches));
    }
    if args.common.json {
        return Ok(found.events.into_iter().map(|event| event.json + "\n").collect());
    }
    Ok(table(&HEADINGS, 8..9, &found.events.into_iter().map(row).collect::<Vec<_>>()))
}

fn row(event: Event) -> Vec<String> {
    let Event { time_ms, node, user, address, operation, message, resource, outcome, count, details, .. } = event;
    let time = Timestamp::from_millisecond(time_ms).map(|time| time.strftime("%F %T").to_string()).unwrap_or_default();
    let cells = [time, node, user, address, operation, message, resource, outcome, count.to_string(), details];
    cells.map(|cell| if cell.is_empty() { "-".to_owned() } else { cell }).into()
}

/// The fuzz target for the events of the audit log: reads one, and formats it.
///
/// # Panics
/// If its texts add a row to the table, or can control the terminal.
pub fn fuzz_audit_event(bytes: &[u8]) {
    if let Some(event) = Event::parse(&String::from_utf8_lossy(bytes)) {
        let text = table(&HEADINGS, 8..9, &[row(event)]);
        assert_eq!(String::from_iter(text.chars().filter(|c| c.is_control())), "\n\n", "{text:?}");
    }
}
