//! `coreline partition`: prints the core of each partition, and moves partitions to other cores of the same broker.

use super::CommonArgs;
use crate::dry_run::{DryRun, check_not_internal};
use coreline_client::in_words::{not_found, not_hosted};
use coreline_client::{Admin, check_with_reason};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::move_partition::MovePartitionResponse;
use coreline_formats::{Error, failure};
use serde_json::json;
use std::fmt::Write as _;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

/// Print the core of each partition, and move partitions to other cores.
#[derive(Debug, clap::Args)]
pub(crate) struct PartitionArgs {
    #[command(flatten)]
    common: CommonArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Print the core of each partition. Cores are numbered from 0 among those that the broker runs on.
    Describe {
        /// Only partitions of this topic.
        #[arg(long)]
        topic: Option<String>,
        /// Only this partition.
        #[arg(long, requires = "topic", value_parser = clap::value_parser!(i32).range(0..))]
        partition: Option<i32>,
    },
    /// Move a partition to another core of the same broker. Its requests are delayed by a few milliseconds, but do not
    /// fail.
    Move {
        /// The topic.
        #[arg(long)]
        topic: String,
        /// The partition.
        #[arg(long, value_parser = clap::value_parser!(i32).range(0..))]
        partition: i32,
        /// The target core, numbered from 0 among the cores that the broker runs on.
        #[arg(long, value_name = "CORE")]
        to_core: u16,
        #[command(flatten)]
        dry_run: DryRun,
    },
}

/// Runs the command. Returns its output.
///
/// # Errors
/// Returns a message for the user if the broker cannot be reached or returns an error.
pub(crate) fn run(args: &PartitionArgs) -> Result<String, Error> {
    let (topic, partition, to_core) = match &args.action {
        Action::Describe { topic, partition } => (topic.as_deref(), *partition, None),
        Action::Move { topic, partition, to_core, dry_run } => {
            (Some(topic.as_str()), Some(*partition), (!dry_run.is_on).then_some(*to_core))
        }
    };
    let mut found = Admin::new(&mut args.common.connect(TIMEOUT)?).move_partition(topic, partition, to_core)?;
    if found.error_code == ErrorCode::UnknownTopicOrPartition.code() {
        let topic = topic.unwrap_or_default();
        return Err(match partition {
            None => not_hosted("topic", topic).into(),
            Some(partition) => not_hosted("partition", format!("{topic}-{partition}")).into(),
        });
    }
    // Also a refusal has the number of cores, unless a permission is missing.
    if let Action::Move { to_core, .. } = args.action
        && (1..=i32::from(to_core)).contains(&found.cores)
    {
        return Err(failure!("{}: the broker has cores 0 to {}", not_found("core", to_core), found.cores - 1));
    }
    check_with_reason(found.error_code, found.error_message.as_deref())?;
    let mut verb = "is";
    if let Action::Move { ref topic, partition, to_core, dry_run: DryRun { is_on: true } } = args.action {
        check_not_internal(topic)?;
        let placed = found
            .partitions
            .first_mut()
            .ok_or_else(|| failure!("{topic}-{partition} has no replica on this broker"))?;
        if placed.core == i32::from(to_core) {
            return Err(failure!("{topic}-{partition} is already on core {to_core}"));
        }
        placed.core = to_core.into();
        verb = "would be";
    }
    Ok(if args.common.json { to_json(&found) } else { to_text(&found, verb) })
}

fn to_text(found: &MovePartitionResponse, verb: &str) -> String {
    let mut out = String::new();
    for placed in &found.partitions {
        let _ = writeln!(out, "{}-{} {verb} on core {} of {}", placed.topic, placed.index, placed.core, found.cores);
    }
    out
}

fn to_json(found: &MovePartitionResponse) -> String {
    let row = |p: &coreline_formats::protocol::move_partition::PlacedPartition| json!({ "topic": p.topic, "partition": p.index, "core": p.core });
    format!("{}\n", json!({ "cores": found.cores, "partitions": found.partitions.iter().map(row).collect::<Vec<_>>() }))
}
