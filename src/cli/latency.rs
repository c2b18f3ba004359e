//! `coreline latency`: prints the latency of requests by stage, and the slowest requests with the flush or stall that
//! they waited for.

use super::CommonArgs;
use super::table::{Layout, fixed};
use super::terminal;
use crate::units::duration;
use coreline_client::in_words::{counted, time};
use coreline_client::slow_requests::{Bar, api_name, reasons, stage_name, title, total, waterfall};
use coreline_client::{Admin, failed_or_not_coreline};
use coreline_connection::Client;
use coreline_formats::protocol::describe_latency::{DescribeLatencyResponse, FlushRow, LatencyRow, SlowRow};
use coreline_formats::{Error, failure};
use serde_json::{Value, json};
use std::fmt::Write as _;
use std::io::IsTerminal;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
/// The width of a waterfall chart, in characters.
const WIDTH: usize = 60;

/// Print the latency of requests by stage.
#[derive(Debug, clap::Args)]
pub(crate) struct LatencyArgs {
    #[command(flatten)]
    common: CommonArgs,
    /// Also print the N slowest recent requests: the time spent in each stage, and the disk write or stall that they
    /// waited for.
    #[arg(long, default_value_t = 0, value_name = "N")]
    slowest: u16,
    /// Report all requests since broker startup instead of those of the last 10 to 20 seconds.
    #[arg(long)]
    since_start: bool,
    /// Also print the latency of each shard, and with --slowest its slowest request.
    #[arg(long)]
    by_shard: bool,
    /// Print once, as --json does. By default, the output on a terminal is updated until you interrupt it.
    #[arg(long)]
    once: bool,
    /// The refresh interval; seconds if it has no unit.
    #[arg(long, default_value = "1s", value_name = "DURATION", value_parser = duration(1..=u64::MAX))]
    every: Duration,
}

/// Runs the command and returns its output. On a terminal, without `--json` and `--once`, prints the output again and
/// again until the terminal is closed.
///
/// # Errors
/// Returns a message for the user if the broker cannot be reached or returns an error.
pub(crate) fn run(args: &LatencyArgs) -> Result<String, Error> {
    let mut client = args.common.connect(TIMEOUT)?;
    if args.common.json {
        return Ok(format!("{}\n", to_json(&fetch_latencies(&mut client, args)?)));
    }
    if args.once || !std::io::stdout().is_terminal() {
        return Ok(to_text(&fetch_latencies(&mut client, args)?, args.since_start));
    }
    while terminal::redraw(&to_text(&fetch_latencies(&mut client, args)?, args.since_start)) {
        std::thread::sleep(args.every);
    }
    Ok(String::new())
}

fn fetch_latencies(client: &mut Client, args: &LatencyArgs) -> Result<DescribeLatencyResponse, Error> {
    let response = Admin::new(client).describe_latency(args.since_start, args.by_shard, i32::from(args.slowest));
    match response.map_err(failed_or_not_coreline)? {
        DescribeLatencyResponse { shards: 0, .. } => Err(failure!(
            "{}: cluster authorization failed: the Describe permission on the cluster is required",
            client.address()
        )),
        found => Ok(found),
    }
}

fn micros(nanos: i64) -> Value {
    json!(nanos as f64 / 1e3)
}

pub(super) fn to_json(found: &DescribeLatencyResponse) -> Value {
    let row = |row: &LatencyRow| {
        let [mean, p50, p90, p99, p999, max] = row.nanos.map(micros);
        let shard = (row.shard >= 0).then_some(row.shard);
        json!({ "api": api_name(row.api), "shard": shard, "stage": stage_name(row.stage), "count": row.count,
            "mean_us": mean, "p50_us": p50, "p90_us": p90, "p99_us": p99, "p999_us": p999, "max_us": max })
    };
    let flush = |f: &FlushRow| {
        json!({ "shard": f.shard, "group": (f.group >= 0).then_some(f.group), "partitions": f.partitions,
            "bytes": f.bytes, "us": micros(f.nanos) })
    };
    let slow = |slow: &SlowRow| {
        let stage = |(stage, nanos): &(i8, i64)| json!({ "stage": stage_name(*stage), "us": micros(*nanos) });
        json!({ "api": api_name(slow.api), "version": slow.version, "correlation_id": slow.correlation_id,
            "client_id": slow.client_id, "peer": slow.peer, "shard": slow.shard,
            "ended_ms_ago": slow.ended_ago as f64 / 1e6, "total_us": micros(total(slow)),
            "stages": slow.stages.iter().map(stage).collect::<Vec<_>>(), "flush": slow.flush.as_ref().map(flush),
            "stall": slow.stall.as_ref().map(|(task, nanos)| json!({ "task": task, "us": micros(*nanos) })) })
    };
    json!({ "shards": found.shards, "latencies": found.rows.iter().map(row).collect::<Vec<_>>(),
        "slowest": found.slowest.iter().map(slow).collect::<Vec<_>>() })
}

fn to_text(found: &DescribeLatencyResponse, since_start: bool) -> String {
    let span = if since_start { "since startup" } else { "in the last 10 to 20 seconds" };
    let mut out = format!("Requests {span}, on {}\n\n", counted(found.shards, "shard"));
    let mut columns = vec![fixed("API", 24), fixed("stage", 8), fixed("requests", 10).right_aligned()];
    columns.extend(["mean", "p50", "p90", "p99", "p99.9", "max"].map(|title| fixed(title, 9).right_aligned()));
    let mut before = None;
    let rows = found.rows.iter().map(|row| {
        let of = if row.shard < 0 { String::new() } else { format!(", shard {}", row.shard) };
        let is_repeated = before.replace((row.shard, row.api)) == Some((row.shard, row.api));
        let name = if is_repeated { String::new() } else { format!("{}{of}", api_name(row.api)) };
        [name, stage_name(row.stage), row.count.to_string()].into_iter().chain(row.nanos.map(time)).collect::<Vec<_>>()
    });
    out += &Layout::Trimmed.table(&columns, rows);
    for slow in &found.slowest {
        out.push('\n');
        print_waterfall(&mut out, slow);
    }
    out
}

/// Prints one line for each stage of a request.
fn print_waterfall(out: &mut String, slow: &SlowRow) {
    let _ = writeln!(out, "{}, {} ago: {}", title(slow), time(slow.ended_ago), time(total(slow)));
    let column = |part: f64| (part * WIDTH as f64).round() as usize;
    for Bar { stage, nanos, span: (begin, end) } in waterfall(slow) {
        // Even the shortest stage gets one character.
        let begin = column(begin).min(WIDTH - 1);
        let bar = "#".repeat(column(end).min(WIDTH).saturating_sub(begin).max(1));
        let _ = writeln!(out, "  {:<8} {:>9} |{:begin$}{bar}", stage_name(stage), time(nanos), "");
    }
    reasons(slow).iter().for_each(|reason| _ = writeln!(out, "  {reason}"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_waterfall_names_the_flush_and_the_stall() {
        let flush = FlushRow { shard: 1, group: 7, partitions: 3, bytes: 4096, nanos: 6_000_000 };
        let slow = SlowRow {
            api: 0,
            version: 11,
            client_id: "app".into(),
            peer: "127.0.0.1:5".into(),
            stages: vec![(1, 0), (4, 4_000_000), (5, 6_000_000), (11, 1_000)],
            flush: Some(flush),
            stall: Some(("hog".into(), 12_000_000)),
            ..SlowRow::default()
        };
        let mut out = String::new();
        print_waterfall(&mut out, &slow);
        let lines: Vec<&str> = out.lines().collect();
        assert_eq!(lines[0], "Produce 11 of \"app\" at 127.0.0.1:5, correlation id 0, shard 0, 0.00 µs ago: 10.0 ms");
        assert_eq!(lines[2], format!("  journal    4.00 ms |{}", "#".repeat(24)));
        assert_eq!(lines[3], format!("  device     6.00 ms |{}{}", " ".repeat(24), "#".repeat(36)));
        assert_eq!(lines[4], format!("  send       1.00 µs |{}#", " ".repeat(59)));
        let waited = "  waited on group commit 7, shard 1: 4096 bytes of 3 partitions, written and synced in 6.00 ms";
        assert_eq!(lines[5..], [waited, "  meanwhile the task \"hog\" blocked the core for 12.0 ms"]);
    }
}
