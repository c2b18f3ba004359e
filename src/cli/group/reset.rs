//! `coreline group reset`: changes the committed offsets of a group without members, and prints them.

use super::new_offsets::{Scope, Target, export, plan, table};
use crate::dry_run::{DryRun, has_groups};
use clap::ArgGroup;
use coreline_client::groups::{Groups, TopicPartition};
use coreline_client::offset_reset::{apply, state_with_members};
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::iter::once;

/// The partitions to reset, and their new offsets.
#[derive(Debug, clap::Args)]
#[command(group(ArgGroup::new("to").required(true).args([
    "to_offset", "to_earliest", "to_latest", "to_current", "to_datetime", "by_duration", "shift_by", "from_file",
])))]
pub(super) struct ResetArgs {
    /// The id of the group.
    group: String,
    /// A topic, or some of its partitions as TOPIC:0,1; may be repeated.
    #[arg(long, conflicts_with = "all_topics")]
    topic: Vec<String>,
    /// All topics for which the group has committed offsets.
    #[arg(long)]
    all_topics: bool,
    #[command(flatten)]
    target: Target,
    /// Commit the new offsets.
    #[arg(long)]
    execute: bool,
    /// Print lines of TOPIC,PARTITION,OFFSET, which --from-file can read.
    #[arg(long, conflicts_with = "json")]
    export: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) fn run(groups: &mut Groups, args: &ResetArgs, as_json: bool) -> Result<String, Error> {
    let (group, is_done) = (&args.group, args.execute && !args.dry_run.is_on);
    let is_new = !is_done && !has_groups(groups)?;
    if !is_new && let Some(state) = state_with_members(groups, group)? {
        let group = coreline_client::in_words::printable(group);
        return Err(failure!(
            "{group}: offsets can only be reset while the group has no members; its state is {state}"
        ));
    }
    let scope = Scope { topics: &args.topic, all_topics: args.all_topics, is_new, is_native: true };
    let offsets = plan(groups, &args.target, scope, group, true)?;
    if is_done {
        apply(groups, group, &offsets)?;
    }
    if as_json {
        let one = |((topic, partition), offset): (&TopicPartition, &i64)| json!({ "group": group, "topic": topic, "partition": partition, "offset": offset, "done": is_done });
        return Ok(format!("{}\n", Value::Array(offsets.iter().map(one).collect())));
    }
    let planned: BTreeMap<String, _> = once((group.clone(), offsets)).gather();
    if args.export {
        return Ok(export(&planned));
    }
    let nothing = if args.execute { "" } else { "Nothing was changed: add --execute.\n" };
    Ok(table(&planned) + nothing)
}
