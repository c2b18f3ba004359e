//! `coreline log compact`: makes a broker compact a topic, shows the progress, and prints up to which offset it is compacted.

use super::CompactArgs;
use crate::kafka::configs::cleanup_policy;
use crate::terminal::{self, Progress};
use coreline_client::in_words::not_hosted;
use coreline_client::{call_coreline, error_name, error_reason};
use coreline_connection::Client;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::compact_topic::{CompactTopicRequest, CompactTopicResponse, CompactedPartition};
use serde_json::json;
use std::fmt::Write as _;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);
/// The time between two requests for the progress.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) fn run(args: &CompactArgs) -> Result<bool, String> {
    let mut client = args.common.connect(TIMEOUT)?;
    let mut found = request_compaction(&mut client, args, !args.dry_run.is_on)?;
    // The broker checks the policy only when it begins.
    if args.dry_run.is_on && !cleanup_policy(&mut client, &args.topic)?.contains("compact") {
        for partition in found.iter_mut().filter(|partition| partition.error_code == 0) {
            partition.error_code = ErrorCode::PolicyViolation.code();
            partition.error_message = Some("cleanup.policy does not include compact".to_owned());
        }
    }
    // The compaction ends at these offsets: the command does not wait for records that are written later.
    let ends: Vec<i64> = found.iter().map(|p| p.end).collect();
    let mut progress = Progress::start();
    while !args.no_wait && !args.dry_run.is_on && found.iter().any(|p| p.pending) {
        progress.show(|| {
            let done = found.iter().filter(|p| !p.pending).count();
            let (offsets, all) = (found.iter().map(|p| p.compacted_end - p.start).sum::<i64>(), total(&found, &ends));
            format!("{done} of {} partitions, {offsets} of {all} offsets compacted", found.len())
        });
        std::thread::sleep(POLL_INTERVAL);
        found = request_compaction(&mut client, args, false)?;
    }
    drop(progress);
    let text = if args.common.json { to_json(&found) } else { to_text(args, &found, &ends) };
    terminal::print(&text)?;
    Ok(found.iter().all(|p| p.error_code == 0))
}

fn total(found: &[CompactedPartition], ends: &[i64]) -> i64 {
    found.iter().zip(ends).map(|(p, end)| (end - p.start).max(0)).sum()
}

fn request_compaction(client: &mut Client, args: &CompactArgs, begin: bool) -> Result<Vec<CompactedPartition>, String> {
    let request = CompactTopicRequest { topic: args.topic.clone(), partitions: args.partitions.clone(), begin };
    let CompactTopicResponse { error_code, error_message, partitions } = call_coreline(client, &request)?;
    if error_code == ErrorCode::UnknownTopicOrPartition.code() && args.partitions.is_empty() {
        return Err(not_hosted("topic", &args.topic));
    }
    if error_code != 0 {
        return Err(error_reason(error_code, error_message.as_deref()));
    }
    Ok(partitions)
}

fn to_text(CompactArgs { topic, dry_run, .. }: &CompactArgs, found: &[CompactedPartition], ends: &[i64]) -> String {
    let mut out = String::new();
    for (partition, end) in found.iter().zip(ends) {
        let CompactedPartition { index, error_code, error_message, pending, compacted_end, .. } = partition;
        let _ = match (error_code, error_message) {
            (0, _) if dry_run.is_on => writeln!(out, "{topic}-{index} would be compacted up to offset {end} at most"),
            (0, _) if *pending => writeln!(out, "{topic}-{index} is being compacted up to offset {end}"),
            (0, _) if compacted_end >= end => {
                writeln!(out, "{topic}-{index} is compacted up to offset {compacted_end}")
            }
            (0, _) => writeln!(
                out,
                "{topic}-{index} is compacted up to offset {compacted_end} of {end}: the remaining records are newer \
                 than min.compaction.lag.ms or belong to an open transaction"
            ),
            (code, message) => writeln!(out, "{topic}-{index}: {}", error_reason(*code, message.as_deref())),
        };
    }
    out
}

fn to_json(found: &[CompactedPartition]) -> String {
    let row = |p: &CompactedPartition| {
        let error = (p.error_code != 0).then(|| error_name(p.error_code));
        json!({ "partition": p.index, "pending": p.pending, "start": p.start, "compacted_end": p.compacted_end,
            "end": p.end, "error": error, "message": p.error_message })
    };
    format!("{}\n", json!(found.iter().map(row).collect::<Vec<_>>()))
}
