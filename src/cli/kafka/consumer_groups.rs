//! `kafka-consumer-groups`: lists, describes, resets and deletes consumer groups and their offsets.
//!
//! After an error the exit code is 1; that of Kafka's tool is always 0.

use super::group_tools::{connect, delete_each, delete_group, print_deleted, refuse_active, report};
use super::{ToolResult, already_printed, print};
use crate::group::describe::{self, NAME, Section};
use crate::group::new_offsets::{self, Scope};
use crate::table::{Layout, fixed, lines};
use crate::terminal::note;
use clap::{ArgGroup, Parser};
use coreline_client::error_name;
use coreline_client::groups::{Groups, Listed, TopicPartition, capitalised, named_partitions};
use coreline_client::in_words::printable;
use coreline_client::offset_reset::state_with_members;
use coreline_formats::Error;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// List, describe, reset and delete consumer groups.
#[derive(Debug, Parser)]
#[command(name = "kafka-consumer-groups", version)]
#[command(group(ArgGroup::new("action").required(true).args(["list", "describe", "reset_offsets", "delete", "delete_offsets", "validate_regex"])))]
pub(super) struct Args {
    /// The brokers to connect to, separated by commas.
    #[arg(
        long,
        env = "CORELINE_BOOTSTRAP_SERVER",
        value_name = "HOST:PORT",
        required_unless_present = "validate_regex"
    )]
    bootstrap_server: Option<String>,
    /// A properties file with settings of the client: client.id, request.timeout.ms, …
    #[arg(long, env = "CORELINE_COMMAND_CONFIG", value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// List consumer groups. With --state or --type, also print their states or types, and list only groups with the
    /// given ones.
    #[arg(long)]
    list: bool,
    /// Print offsets and lag of groups; with --members or --state, their members or states.
    #[arg(long)]
    describe: bool,
    /// Change the committed offsets of inactive groups.
    #[arg(long, requires = "target")]
    reset_offsets: bool,
    /// Delete groups and their offsets of all topics.
    #[arg(long, conflicts_with = "target")]
    delete: bool,
    /// Delete committed offsets of topics.
    #[arg(long, requires_all = ["group", "topic"], conflicts_with = "target")]
    delete_offsets: bool,
    /// A group; may be repeated.
    #[arg(long, conflicts_with = "list")]
    group: Vec<String>,
    /// All consumer groups.
    #[arg(long, conflicts_with_all = ["group", "delete_offsets"])]
    all_groups: bool,
    /// A topic, or some of its partitions as TOPIC:0,1; may be repeated.
    #[arg(long, conflicts_with_all = ["list", "describe", "delete"])]
    topic: Vec<String>,
    /// All partitions for which the group has committed offsets.
    #[arg(long, requires = "reset_offsets", conflicts_with = "topic")]
    all_topics: bool,
    /// With --describe, print the offsets; this is the default.
    #[arg(long, conflicts_with_all = ["members", "state", "list", "reset_offsets", "delete", "delete_offsets"])]
    offsets: bool,
    /// With --describe, print the members.
    #[arg(long, conflicts_with_all = ["state", "list", "reset_offsets", "delete", "delete_offsets"])]
    members: bool,
    /// With --describe, print the states; with --list, print them and list only groups in the given states.
    #[arg(
        long,
        conflicts_with_all = ["reset_offsets", "delete", "delete_offsets"],
        num_args = 0..=1,
        default_missing_value = "",
        value_name = "STATES"
    )]
    state: Option<String>,
    /// With --list, print the types and list only groups of the given types.
    #[arg(
        long = "type",
        conflicts_with_all = ["describe", "reset_offsets", "delete", "delete_offsets"],
        num_args = 0..=1,
        default_missing_value = "",
        value_name = "TYPES"
    )]
    kind: Option<String>,
    /// Print more columns.
    #[arg(long, conflicts_with_all = ["list", "reset_offsets", "delete", "delete_offsets"])]
    verbose: bool,
    #[command(flatten)]
    target: new_offsets::Target,
    /// Commit the new offsets.
    #[arg(long, requires = "reset_offsets", conflicts_with = "dry_run")]
    execute: bool,
    /// Only print the new offsets; this is the default.
    #[arg(long, requires = "reset_offsets")]
    dry_run: bool,
    /// Print the new offsets as CSV.
    #[arg(long, requires = "reset_offsets")]
    export: bool,
    /// Check whether groups can subscribe with this regular expression.
    #[arg(long, value_name = "REGEX")]
    validate_regex: Option<String>,
    /// Timeout in milliseconds for connections, responses, and coordinators that are loading.
    #[arg(long, default_value_t = 30_000, value_name = "MS")]
    timeout: u64,
}

pub(super) fn run(args: &Args) -> ToolResult {
    report("", execute(args))
}

fn execute(args: &Args) -> ToolResult {
    if let Some(regex) = &args.validate_regex {
        print(&validate_regex_text(regex));
        return Ok(());
    }
    let servers = args.bootstrap_server.as_deref().unwrap_or_default();
    let mut groups = connect(servers, args.command_config.as_deref(), args.timeout).map_err(failed)?;
    if args.list {
        return list(&mut groups, args).map_err(failed);
    }
    let names = named(&mut groups, args).map_err(failed)?;
    if args.describe {
        print_descriptions(&mut groups, args, &names).map_err(failed)
    } else if args.delete {
        print_deleted("consumer", delete_each(&names, |name| delete_group(&mut groups, name))?)
    } else if args.delete_offsets {
        let [group] = &names[..] else { return Err("--delete-offsets takes one --group".into()) };
        let named = named_partitions(&mut groups, &args.topic)?;
        delete_offsets(&mut groups, group, named)
    } else {
        reset(&mut groups, args, &names)
    }
}

fn failed(error: Error) -> Error {
    error.reworded(|why| format!("Executing consumer group command failed due to {}", printable(why)))
}

fn validate_regex_text(regex: &str) -> String {
    match regex::Regex::new(regex) {
        Ok(_) => format!("The regular expression `{regex}` is valid.\n"),
        Err(error) => {
            // The last line is the reason; the lines before it show the position.
            let text = error.to_string();
            let why = text.lines().last().unwrap_or_default().trim_start_matches("error: ");
            format!("The regular expression `{regex}` is invalid: {why}.\n")
        }
    }
}

/// Returns the groups that `--group` or `--all-groups` selects.
fn named(groups: &mut Groups, args: &Args) -> Result<Vec<String>, Error> {
    if args.all_groups {
        let all = groups.list(&[], &[])?.into_iter();
        return Ok(all.filter(Listed::is_of_consumers).map(|g| g.group).collect());
    }
    if args.group.is_empty() {
        return Err("this command takes one of these options: --all-groups, --group".into());
    }
    let mut names = args.group.clone();
    names.sort();
    names.dedup();
    Ok(names)
}

/// Parses a list such as `stable,Empty` to names as brokers write them: `Stable` and `Empty`.
fn filter(list: Option<&String>) -> Vec<String> {
    list.map_or_else(Vec::new, |l| l.split(',').map(str::trim).filter(|s| !s.is_empty()).map(capitalised).collect())
}

fn list(groups: &mut Groups, args: &Args) -> ToolResult {
    let mut found = groups.list(&filter(args.state.as_ref()), &filter(args.kind.as_ref()))?;
    found.retain(Listed::is_of_consumers);
    let width = found.iter().map(|g| g.group.len()).max().unwrap_or(0).max(NAME) + 10;
    let (has_kind, has_state) = (args.kind.is_some(), args.state.is_some());
    let columns = [fixed("GROUP", width), fixed("TYPE", 20).shown_if(has_kind), fixed("STATE", 20).shown_if(has_state)];
    print(&if has_kind || has_state {
        Layout::Padded.table(&columns, found.into_iter().map(|g| [g.group, g.kind, g.state]))
    } else {
        lines(found.iter().map(|g| &g.group))
    });
    Ok(())
}

/// Deletes the offsets of what [`named_partitions`] returns, and prints the result.
pub(super) fn delete_offsets(
    groups: &mut Groups,
    group: &str,
    (partitions, unknown): (Vec<TopicPartition>, Vec<String>),
) -> ToolResult {
    let (code, mut codes) = groups.delete_offsets(group, &partitions)?;
    if code != 0 {
        // An error of the group applies to each partition.
        codes.extend(partitions.into_iter().map(|partition| (partition, code)));
    }
    let (out, is_done) = deleted_offsets(group, &codes, &unknown);
    print(&out);
    if is_done { Ok(()) } else { Err(already_printed()) }
}

/// Returns what became of the offsets, by Kafka's error code for each partition and the topics that do not exist, and
/// whether all were deleted.
fn deleted_offsets(group: &str, codes: &BTreeMap<TopicPartition, i16>, unknown: &[String]) -> (String, bool) {
    let is_done = unknown.is_empty() && codes.values().all(|code| *code == 0);
    let summary = if is_done {
        format!("Request succeeded for deleting offsets from group {}.\n", printable(group))
    } else {
        "\nError: Encountered some partition-level error, see the follow-up details.\n".to_owned()
    };
    let known = codes.iter().map(|((topic, partition), code)| {
        let status = if *code == 0 { "Successful".to_owned() } else { format!("Error: {}", error_name(*code)) };
        [topic.clone(), partition.to_string(), status]
    });
    let unknown = unknown.iter().map(|topic| [topic, "-", "Error: UNKNOWN_TOPIC_OR_PARTITION"].map(str::to_owned));
    let columns = [fixed("TOPIC", NAME), fixed("PARTITION", 10), fixed("STATUS", NAME)];
    (format!("{summary}\n{}", Layout::Padded.table(&columns, known.chain(unknown))), is_done)
}

fn print_descriptions(groups: &mut Groups, args: &Args, names: &[String]) -> ToolResult {
    let what = match (args.members, &args.state) {
        (true, _) => Section::Members,
        (false, Some(_)) => Section::State,
        (false, None) => Section::Offsets,
    };
    for name in names {
        let (notice, table) = describe::text(groups, name, what, args.verbose, &[])?;
        // Not to standard output, where scripts skip the two lines before the first row.
        if let Some(notice) = notice {
            note(notice);
        }
        print(&table);
    }
    Ok(())
}

fn reset(groups: &mut Groups, args: &Args, names: &[String]) -> ToolResult {
    if !args.execute && !args.dry_run {
        note("WARN: No action will be performed as the --execute option is missing.");
    }
    let scope = Scope { topics: &args.topic, all_topics: args.all_topics, is_new: false, is_native: false };
    let (mut planned, mut result) = (BTreeMap::new(), Ok(()));
    for name in names {
        if let Some(state) = state_with_members(groups, name).map_err(failed)? {
            result = refuse_active(name, &state);
            continue;
        }
        let plan = new_offsets::plan(groups, &args.target, scope, name, names.len() == 1).map_err(failed)?;
        if args.execute {
            groups.commit(name, &plan).map_err(failed)?;
        }
        planned.insert(name.clone(), plan);
    }
    print(&if args.export { new_offsets::export(&planned) } else { new_offsets::table(&planned) });
    result
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::groups::topic_arg;

    #[test]
    fn one_action_and_its_arguments_are_required() {
        let parse = |line: &str| {
            Args::try_parse_from(format!("kafka-consumer-groups --bootstrap-server b:1 {line}").split_whitespace())
        };
        for right in [
            "--list",
            "--list --state",
            "--list --state stable,empty --type",
            "--describe --group a --group b --members --verbose",
            "--reset-offsets --group a --topic t:0,1 --to-earliest --execute",
            "--reset-offsets --group a --all-topics --shift-by -5 --dry-run",
            "--delete-offsets --group a --topic t",
            "--validate-regex a.*",
        ] {
            assert!(parse(right).is_ok(), "{right}");
        }
        for wrong in [
            "",
            "--list --describe",
            "--reset-offsets --group a --topic t",
            "--reset-offsets --group a --topic t --to-earliest --to-latest",
            "--describe --group a --members --state",
            "--describe --group a --execute",
            "--describe --group a --topic t",
            "--list --members",
            // What would delete more than somebody who writes this wants.
            "--delete --group a --topic t",
            "--delete --group a --to-earliest --dry-run",
            "--delete --all-groups --state empty",
            "--delete --all-groups --type consumer",
            "--delete-offsets --all-groups --topic t",
        ] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn deleting_offsets_fails_for_topics_that_do_not_exist() {
        let codes = |code| BTreeMap::from([(("a".to_owned(), 0), 0), (("a".to_owned(), 1), code)]);
        let (out, is_done) = deleted_offsets("g", &codes(0), &[]);
        assert!(is_done && out.starts_with("Request succeeded for deleting offsets from group g.\n"), "{out}");
        for (codes, unknown) in
            [(codes(86), &[][..]), (codes(0), &["b".to_owned()][..]), (BTreeMap::new(), &["b".to_owned()])]
        {
            let (out, is_done) = deleted_offsets("g", &codes, unknown);
            assert!(!is_done && out.starts_with("\nError: Encountered some partition-level error"), "{out}");
        }
    }

    #[test]
    fn topics_and_filters_are_parsed() {
        assert_eq!(validate_regex_text("a.*|b"), "The regular expression `a.*|b` is valid.\n");
        assert!(validate_regex_text("a(").starts_with("The regular expression `a(` is invalid: unclosed group"));
        assert_eq!(topic_arg("a:0,2"), Ok(("a", Some(vec![0, 2]))));
        assert_eq!(topic_arg("a"), Ok(("a", None)));
        assert!(topic_arg("a:x").is_err());
        assert_eq!(filter(Some(&"stable, Empty".to_owned())), ["Stable", "Empty"]);
        assert!(filter(Some(&String::new())).is_empty() && filter(None).is_empty());
    }
}
