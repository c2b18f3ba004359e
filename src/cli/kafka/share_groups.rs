//! `kafka-share-groups`: lists, describes, resets and deletes share groups and their offsets.
//!
//! After an error the exit code is 1; that of Kafka's tool is often 0.

use super::group_tools::{connect, delete_each, delete_group, list, named, print_deleted, report};
use super::{ToolResult, already_printed, print};
use crate::group::new_offsets::{self, Scope};
use crate::table::{Layout, fit};
use crate::terminal::note;
use clap::{ArgGroup, Parser};
use coreline_client::groups::{Description, Groups, Member};
use coreline_client::in_words::printable;
use coreline_client::offset_reset::state_with_members;
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use std::collections::{BTreeMap, BTreeSet};
use std::iter::once;

use crate::group::describe::{GROUP, assigned, or_dash};
use std::path::PathBuf;

/// List, describe, reset and delete share groups.
#[derive(Debug, Parser)]
#[command(name = "kafka-share-groups", version)]
#[command(group(ArgGroup::new("action").required(true).args(["list", "describe", "reset_offsets", "delete", "delete_offsets"])))]
#[command(group(ArgGroup::new("section").args(["offsets", "members", "state"]).conflicts_with_all(["reset_offsets", "delete", "delete_offsets"])))]
#[command(group(ArgGroup::new("groups").required(true).args(["list", "group", "all_groups"])))]
pub(super) struct Args {
    /// The brokers to connect to, separated by commas.
    #[arg(long, env = "CORELINE_BOOTSTRAP_SERVER", value_name = "HOST:PORT")]
    bootstrap_server: String,
    /// A properties file with settings of the client: client.id, request.timeout.ms, …
    #[arg(long, env = "CORELINE_COMMAND_CONFIG", value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// List share groups.
    #[arg(long, conflicts_with_all = ["offsets", "members", "verbose"])]
    list: bool,
    /// Print the start offsets and the lag of groups; with --members or --state, their members or states.
    #[arg(long)]
    describe: bool,
    /// Change the start offsets of one inactive group.
    #[arg(long, requires_all = ["target", "mode"], conflicts_with = "all_groups")]
    reset_offsets: bool,
    /// Delete inactive groups and their offsets.
    #[arg(long, conflicts_with = "target")]
    delete: bool,
    /// Delete the state of one inactive group in some topics.
    #[arg(long, requires = "topic", conflicts_with_all = ["target", "all_groups", "all_topics"])]
    delete_offsets: bool,
    /// A group; may be repeated.
    #[arg(long)]
    group: Vec<String>,
    /// All share groups.
    #[arg(long)]
    all_groups: bool,
    /// A topic, or with --reset-offsets some of its partitions as TOPIC:0,1; may be repeated.
    #[arg(long, group = "scope", conflicts_with_all = ["list", "describe", "delete"])]
    topic: Vec<String>,
    /// All partitions in which the group has a start offset.
    #[arg(long, group = "scope", conflicts_with_all = ["list", "describe", "delete"])]
    all_topics: bool,
    /// With --describe, print the start offsets and the lag; this is the default.
    #[arg(long)]
    offsets: bool,
    /// With --describe, print the members and their partitions.
    #[arg(long)]
    members: bool,
    /// With --describe, print the states; with --list, print them and list only groups in the given states.
    #[arg(long, num_args = 0..=1, default_missing_value = "", value_name = "STATES")]
    state: Option<String>,
    /// Print more columns.
    #[arg(long)]
    verbose: bool,
    #[command(flatten)]
    target: new_offsets::Target,
    /// Store the new offsets.
    #[arg(long, group = "mode", requires = "reset_offsets")]
    execute: bool,
    /// Only print the new offsets.
    #[arg(long, group = "mode", requires = "reset_offsets")]
    dry_run: bool,
    /// Print the new offsets as CSV.
    #[arg(long, requires = "reset_offsets")]
    export: bool,
    /// Timeout in milliseconds for connections, responses, and coordinators that are loading.
    #[arg(long, default_value_t = 30_000, value_name = "MS")]
    timeout: u64,
}

pub(super) fn run(args: &Args) -> ToolResult {
    report("Executing share group command failed due to ", execute(args).map_err(|why| why.reworded(printable)))
}

fn execute(args: &Args) -> ToolResult {
    let groups = &mut connect(&args.bootstrap_server, args.command_config.as_deref(), args.timeout)?;
    if args.list {
        return list(groups, "share", args.state.as_deref());
    }
    let names = named(groups, "share", &args.group, args.all_groups)?;
    match &args.group[..] {
        _ if args.describe => names.iter().try_for_each(|name| describe(groups, args, name)),
        _ if args.delete => delete(groups, &names),
        [name] if args.delete_offsets => delete_offsets(groups, name, &args.topic),
        [name] => reset_offsets(groups, args, name),
        _ => Err("--reset-offsets and --delete-offsets take one --group".into()),
    }
}

fn describe(groups: &mut Groups, args: &Args, name: &str) -> ToolResult {
    let group = groups.describe_as("Share", name)?;
    if !args.members && args.state.is_none() {
        return offsets(groups, name, args.verbose).map(|out| print(&out));
    }
    if group.members.is_empty() {
        note(format_args!("\nShare group '{}' has no active members.", printable(name)));
    }
    if !args.members {
        print(&format!("\n{}", state(&group, args.verbose)));
    } else if !group.members.is_empty() {
        print(&format!("\n{}", members(&group, args.verbose)));
    }
    Ok(())
}

fn offsets(groups: &mut Groups, name: &str, verbose: bool) -> Result<String, Error> {
    let rows = groups.share_offsets(name)?.into_iter().map(|((topic, partition), each)| {
        [
            name.to_owned(),
            topic,
            partition.to_string(),
            or_dash(each.leader_epoch),
            or_dash(each.start),
            or_dash(each.lag),
        ]
    });
    let columns = [
        GROUP,
        fit("TOPIC", 15),
        fit("PARTITION", 10),
        fit("LEADER-EPOCH", 13).shown_if(verbose),
        fit("START-OFFSET", 13),
        fit("LAG", 0),
    ];
    Ok(match &rows.collect::<Vec<_>>()[..] {
        [] => format!("\nShare group '{}' has no offset information.\n", printable(name)),
        rows => format!("\n{}", Layout::Trimmed.table(&columns, rows)),
    })
}

fn members(group: &Description, verbose: bool) -> String {
    let row = |member: &Member| {
        [
            group.group.clone(),
            member.id.clone(),
            member.host.clone(),
            member.client_id.clone(),
            member.assignment.values().map(Vec::len).sum::<usize>().to_string(),
            or_dash(member.epoch),
            assigned(&member.assignment),
        ]
    };
    let columns = [
        GROUP,
        fit("CONSUMER-ID", 15),
        fit("HOST", 15),
        fit("CLIENT-ID", 15),
        fit("#PARTITIONS", 12),
        fit("MEMBER-EPOCH", 13).shown_if(verbose),
        fit("ASSIGNMENT", 0),
    ];
    Layout::Trimmed.table(&columns, group.members.iter().map(row))
}

fn state(group: &Description, verbose: bool) -> String {
    let Description { group: name, state, epochs, members, coordinator: (address, id), .. } = group;
    let columns = [
        GROUP,
        fit("COORDINATOR (ID)", 25),
        fit("STATE", 15),
        fit("GROUP-EPOCH", 12).shown_if(verbose),
        fit("ASSIGNMENT-EPOCH", 17).shown_if(verbose),
        fit("#MEMBERS", 0),
    ];
    let (epoch, assignment_epoch) = (or_dash(epochs.map(|both| both.0)), or_dash(epochs.map(|both| both.1)));
    let row =
        [name.clone(), format!("{address}  ({id})"), state.clone(), epoch, assignment_epoch, members.len().to_string()];
    Layout::Trimmed.table(&columns, [row])
}

fn delete(groups: &mut Groups, names: &BTreeSet<String>) -> ToolResult {
    // DeleteGroups would also delete a group of another type.
    let mut delete = |name: &str| groups.describe_as("Share", name).and_then(|_| delete_group(groups, name)?);
    print_deleted("share", delete_each(names, |name| Ok(delete(name)))?)
}

fn delete_offsets(groups: &mut Groups, name: &str, topics: &[String]) -> ToolResult {
    let results = match groups.delete_share_offsets(name, topics) {
        Ok(results) => results,
        Err(why) => return report("", Err(why)),
    };
    let status = |result: &Result<(), Error>| {
        result.as_ref().map_or_else(|why| format!("Error: {why}"), |()| "Successful".to_owned())
    };
    let rows: Vec<_> = results.iter().map(|(topic, result)| [topic.clone(), status(result)]).collect();
    print(&format!("\n{}", Layout::Trimmed.table(&[fit("TOPIC", 15), fit("STATUS", 0)], rows)));
    if results.values().all(Result::is_ok) { Ok(()) } else { Err(already_printed()) }
}

fn reset_offsets(groups: &mut Groups, args: &Args, name: &str) -> ToolResult {
    if state_with_members(groups, name)?.is_some() {
        note(format_args!("Share group '{}' is not empty.", printable(name)));
        return Err(already_printed());
    }
    let plan = new_offsets::plan(
        groups,
        &args.target,
        Scope { topics: &args.topic, all_topics: args.all_topics, is_new: false, is_native: false },
        name,
        true,
    )?;
    if args.execute {
        groups.alter_share_offsets(name, &plan)?;
    }
    let planned: BTreeMap<String, _> = once((name.to_owned(), plan)).gather();
    print(&if args.export { new_offsets::export(&planned) } else { new_offsets::table(&planned) });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_action_and_its_arguments_are_required() {
        let parses =
            |line: &str| Args::try_parse_from(format!("tool --bootstrap-server b:1 {line}").split(' ')).is_ok();
        for right in [
            "--list --state",
            "--describe --all-groups --members",
            "--reset-offsets --group g --topic t --to-latest --dry-run",
        ] {
            assert!(parses(right), "{right}");
        }
        for wrong in [
            "--describe",
            "--list --group g",
            "--delete-offsets --group g",
            "--reset-offsets --group g --topic t --to-latest",
        ] {
            assert!(!parses(wrong), "{wrong}");
        }
    }
}
