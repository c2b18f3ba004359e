//! `coreline log compact`: makes the brokers compact a topic, shows the progress, and prints up to which offset it is compacted.
//! It is how values are erased, so it succeeds only if no copy of them is left.

mod replicas;

use super::CompactArgs;
use crate::backup;
use crate::terminal::{self, Progress};
use coreline_client::leaders::Leaders;
use coreline_client::{Admin, error_name, error_reason};
use coreline_formats::Error;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::compact_topic::{COPY_IN_BACKUPS, COPY_IN_DISABLED_BACKUPS, CompactedPartition};
use replicas::{Compaction, Replica};
use serde_json::{Value, json};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);
/// The time between two requests for the progress.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) fn run(args: &CompactArgs) -> Result<bool, Error> {
    let cluster = Leaders::connect(&args.common.bootstrap_server, args.common.options(TIMEOUT)?)?;
    let mut compaction = Compaction::new(cluster, &args.topic, &args.partitions, !args.dry_run.is_on)?;
    // The broker checks the policy only when it begins.
    if args.dry_run.is_on
        && !Admin::new(&mut args.common.connect(TIMEOUT)?).cleanup_policy(&args.topic)?.contains("compact")
    {
        for Replica { state, .. } in
            compaction.partitions.values_mut().flatten().filter(|replica| replica.state.error_code == 0)
        {
            state.error_code = ErrorCode::PolicyViolation.code();
            state.error_message = Some("cleanup.policy does not include compact".to_owned());
        }
    }
    let mut progress = Progress::start();
    while !args.dry_run.is_on && compaction.advance(!args.no_wait)? {
        progress.show(|| {
            let all = || compaction.partitions.values().flatten();
            let done = all().filter(|replica| !replica.state.pending).count();
            let offsets: i64 = all().map(|replica| replica.state.compacted_end - replica.state.start).sum();
            let total: i64 = all().map(|replica| (replica.end - replica.state.start).max(0)).sum();
            format!("{done} of {} replicas, {offsets} of {total} offsets compacted", all().count())
        });
        std::thread::sleep(POLL_INTERVAL);
    }
    drop(progress);
    let partitions = compaction.partitions.values().filter(|replicas| !replicas.is_empty());
    terminal::print(&match args.common.json {
        true => format!("{}\n", Value::from_iter(partitions.clone().map(|replicas| to_json(replicas)))),
        false => partitions.clone().map(|replicas| to_text(args, replicas)).collect(),
    })?;
    compaction.copies.retain(|copy| !(args.except_backups && copy.starts_with(COPY_IN_DISABLED_BACKUPS)));
    let (backups, files): (Vec<_>, Vec<_>) =
        compaction.copies.iter().partition(|copy| copy.starts_with(COPY_IN_BACKUPS));
    files.iter().for_each(|copy| terminal::note(format_args!("Older values may remain in {copy}.")));
    let is_done = |replicas: &Vec<Replica>| {
        let has_ended = |state: &CompactedPartition| state.pending || state.compacted_end >= replicas[0].end;
        replicas.iter().all(|Replica { state, .. }| state.error_code == 0 && (args.dry_run.is_on || has_ended(state)))
    };
    let is_compacted = partitions.clone().all(is_done);
    if is_compacted && !backups.is_empty() && !erase_from_backups(args, compaction.topic_id) {
        return Ok(false);
    }
    Ok(is_compacted && files.is_empty())
}

/// Takes a backup without the older values, because later ones would reuse the chunks that have them. Returns true if the
/// operator has accepted what stays.
fn erase_from_backups(args: &CompactArgs, topic: TopicId) -> bool {
    let renewed = match args.no_wait {
        true => Err("that needs the command without --no-wait".into()),
        false => backup::create::take(&args.common, Some(topic), args.timeout),
    };
    match &renewed {
        Ok(latest) => terminal::note(format_args!(
            "Backup {} has the compacted topic. Older values remain in earlier backups; to give those up, run `coreline \
             backup purge --config server.properties --before {}`.",
            latest.index, latest.time_ms
        )),
        Err(why) => terminal::note(format_args!(
            "Older values remain in the backups, also in later ones, until the topic is uploaded anew: {why}."
        )),
    }
    let is_as_asked = renewed.is_ok() || args.no_wait;
    if is_as_asked && !args.except_backups {
        terminal::note(format_args!("To succeed although backups have older values, add --except-backups."));
    }
    is_as_asked && args.except_backups
}

/// Returns the replica that stands for its partition: one that has failed, or else the one that is least far.
fn worst(replicas: &[Replica]) -> &Replica {
    let rank = |Replica { state, .. }: &&Replica| (state.error_code == 0, !state.pending, state.compacted_end);
    replicas.iter().min_by_key(rank).expect("a partition has a replica")
}

fn to_text(CompactArgs { topic, dry_run, .. }: &CompactArgs, replicas: &[Replica]) -> String {
    let (CompactedPartition { index, error_code, pending, compacted_end, .. }, end) =
        (&worst(replicas).state, replicas[0].end);
    let failure = |Replica { broker, state, .. }: &Replica| {
        let on = if replicas.len() > 1 { format!(" on broker {broker}") } else { String::new() };
        format!("{topic}-{index}{on}: {}\n", error_reason(state.error_code, state.error_message.as_deref()))
    };
    match error_code {
        0 if dry_run.is_on => format!("{topic}-{index} would be compacted up to offset {end} at most\n"),
        0 if *pending => format!("{topic}-{index} is being compacted up to offset {end}\n"),
        0 if *compacted_end >= end => format!("{topic}-{index} is compacted up to offset {compacted_end}\n"),
        0 => format!(
            "{topic}-{index} is compacted up to offset {compacted_end} of {end}: the remaining records are newer than \
             min.compaction.lag.ms or belong to an open transaction\n"
        ),
        _ => replicas.iter().filter(|replica| replica.state.error_code != 0).map(failure).collect(),
    }
}

fn to_json(replicas: &[Replica]) -> Value {
    let row = |Replica { broker, state, .. }: &Replica| {
        let error = (state.error_code != 0).then(|| error_name(state.error_code));
        json!({ "partition": state.index, "broker": broker, "pending": state.pending, "start": state.start,
            "compacted_end": state.compacted_end, "end": state.end, "error": error, "message": state.error_message })
    };
    let mut partition = row(worst(replicas));
    partition["replicas"] = replicas.iter().map(row).collect();
    partition
}
