//! `kafka-streams-groups`: lists, describes, resets and deletes Streams groups, their offsets and their internal topics.
//!
//! After an error the exit code is 1; that of Kafka's tool is often 0.

mod describe;

use super::consumer_groups;
use super::group_tools::{connect, delete_each, delete_group, list, named, refuse_active, report};
use super::{ToolResult, already_printed, print};
use crate::group::new_offsets::{self, Scope};
use crate::table::{Layout, fixed};
use crate::terminal::note;
use clap::{ArgGroup, Parser};
use coreline_client::groups::{Groups, named_partitions};
use coreline_client::in_words::printable;
use coreline_formats::cold::Gather;
use coreline_formats::failure;
use kafka_protocol::messages::streams_group_describe_response::{DescribedGroup, Subtopology};
use std::collections::{BTreeMap, BTreeSet};

use std::path::PathBuf;

/// List, describe, reset and delete Streams groups.
#[derive(Debug, Parser)]
#[command(name = "kafka-streams-groups", version)]
#[command(group(ArgGroup::new("action").required(true).args(["list", "describe", "reset_offsets", "delete", "delete_offsets"])))]
#[command(group(ArgGroup::new("section").args(["offsets", "members", "state", "topology"]).conflicts_with_all(["reset_offsets", "delete", "delete_offsets"])))]
#[command(group(ArgGroup::new("groups").required(true).args(["list", "group", "all_groups"])))]
pub(super) struct Args {
    /// The brokers to connect to, separated by commas.
    #[arg(long, env = "CORELINE_BOOTSTRAP_SERVER", value_name = "HOST:PORT")]
    bootstrap_server: String,
    /// A properties file with settings of the client: client.id, request.timeout.ms, …
    #[arg(long, env = "CORELINE_COMMAND_CONFIG", value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// List Streams groups.
    #[arg(long, conflicts_with_all = ["offsets", "members", "topology", "verbose"])]
    list: bool,
    /// Print the lag of groups; with --members or --state, their members or states.
    #[arg(long)]
    describe: bool,
    /// Change the committed offsets of inactive groups.
    #[arg(long, requires = "target")]
    reset_offsets: bool,
    /// Delete inactive groups and their offsets.
    #[arg(long, conflicts_with = "target")]
    delete: bool,
    /// Delete committed offsets of one group.
    #[arg(long, requires_all = ["group", "scope"], conflicts_with_all = ["target", "internal"])]
    delete_offsets: bool,
    /// A group; may be repeated.
    #[arg(long)]
    group: Vec<String>,
    /// All Streams groups.
    #[arg(long)]
    all_groups: bool,
    /// An input topic, or some of its partitions as TOPIC:0,1; may be repeated.
    #[arg(long, group = "scope", conflicts_with_all = ["list", "describe", "delete"])]
    input_topic: Vec<String>,
    /// All partitions of source topics for which the group has committed offsets.
    #[arg(long, group = "scope", conflicts_with_all = ["list", "describe", "delete"])]
    all_input_topics: bool,
    /// With --reset-offsets --execute, also delete this internal topic; may be repeated.
    #[arg(long, group = "internal", conflicts_with_all = ["list", "describe", "delete"], value_name = "TOPIC")]
    delete_internal_topic: Vec<String>,
    /// With --delete or --reset-offsets --execute, also delete the changelog and repartition topics of the groups.
    #[arg(long, group = "internal", conflicts_with_all = ["list", "describe"])]
    delete_all_internal_topics: bool,
    /// With --describe, print the lag; this is the default.
    #[arg(long)]
    offsets: bool,
    /// With --describe, print the members and their tasks.
    #[arg(long)]
    members: bool,
    /// With --describe, print the states; with --list, print them and list only groups in the given states.
    #[arg(long, num_args = 0..=1, default_missing_value = "", value_name = "STATES")]
    state: Option<String>,
    #[arg(long, hide = true)]
    topology: bool,
    /// Print more columns.
    #[arg(long)]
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
    /// Timeout in milliseconds for connections, responses, and coordinators that are loading.
    #[arg(long, default_value_t = 30_000, value_name = "MS")]
    timeout: u64,
}

pub(super) fn run(args: &Args) -> ToolResult {
    report("Executing streams group command failed due to ", execute(args).map_err(|why| why.reworded(printable)))
}

fn execute(args: &Args) -> ToolResult {
    if args.topology {
        return Err("--topology is not supported: it needs a plugin of Kafka's brokers".into());
    }
    let groups = &mut connect(&args.bootstrap_server, args.command_config.as_deref(), args.timeout)?;
    if args.list {
        return list(groups, "streams", args.state.as_deref());
    }
    let names = named(groups, "streams", &args.group, args.all_groups)?;
    if args.describe {
        names.iter().try_for_each(|name| describe::run(groups, args, name))
    } else if args.delete {
        delete(groups, args, &names)
    } else if args.delete_offsets {
        delete_offsets(groups, args)
    } else {
        reset_offsets(groups, args, &names)
    }
}

fn subtopologies(group: &DescribedGroup) -> impl Iterator<Item = &Subtopology> {
    group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten())
}

fn is_source(group: &DescribedGroup, topic: &str) -> bool {
    subtopologies(group).any(|each| each.source_topics.iter().any(|name| name.as_str() == topic))
}

/// Returns the topics that belong to the application. The changelog of a table may be a source topic, which others write.
fn internal_topics(group: &DescribedGroup) -> BTreeSet<String> {
    let all =
        subtopologies(group).flat_map(|each| each.state_changelog_topics.iter().chain(&each.repartition_source_topics));
    let prefix = format!("{}-", group.group_id.0);
    all.map(|topic| topic.name.to_string()).filter(|name| name.starts_with(&prefix) && !is_source(group, name)).gather()
}

fn delete(groups: &mut Groups, args: &Args, names: &BTreeSet<String>) -> ToolResult {
    let (list, kept) = delete_each(names, |name| {
        let deleted = groups.describe_tasks(name).and_then(|group| delete_group(groups, name)?.map(|()| group));
        if let Some(group) = deleted.as_ref().ok().filter(|_| args.delete_all_internal_topics) {
            groups.delete_internal_topics(name, &internal_topics(group))?;
        }
        Ok(deleted.map(drop))
    })?;
    if kept.is_empty() {
        print(&format!("Deletion of requested streams groups ({list}) was successful.\n"));
    } else {
        print(&format!("\nError: Deletion of some streams groups failed:{kept}\n"));
        if !list.is_empty() {
            print(&format!("\nThese streams groups were deleted successfully: {list}.\n"));
        }
    }
    if args.delete_all_internal_topics && !list.is_empty() {
        print(&format!("Deletion of associated internal topics of the streams groups ({list}) was successful.\n"));
    }
    if kept.is_empty() { Ok(()) } else { Err(already_printed()) }
}

fn delete_offsets(groups: &mut Groups, args: &Args) -> ToolResult {
    let [name] = &args.group[..] else { return Err("--delete-offsets takes one --group".into()) };
    let group = groups.describe_tasks(name)?;
    let (mut partitions, unknown) = named_partitions(groups, &args.input_topic)?;
    if args.all_input_topics {
        partitions.extend(groups.offsets(name)?.into_keys().filter(|(topic, _)| is_source(&group, topic)));
    }
    consumer_groups::delete_offsets(groups, name, (partitions, unknown))
}

fn reset_offsets(groups: &mut Groups, args: &Args, names: &BTreeSet<String>) -> ToolResult {
    if args.input_topic.is_empty() && !args.all_input_topics && !args.target.is_file() {
        return Err("One of the reset scopes should be defined: --all-input-topics, --input-topic.".into());
    }
    if !args.execute && !args.dry_run {
        note("WARN: No action will be performed as the --execute option is missing.");
    }
    let scope = Scope { topics: &args.input_topic, all_topics: args.all_input_topics, is_new: false, is_native: false };
    let (mut planned, mut result) = (BTreeMap::new(), Ok(()));
    for name in names {
        let group = groups.describe_tasks(name)?;
        if !group.members.is_empty() {
            result = refuse_active(name, &group.group_state);
            continue;
        }
        let mut internal = internal_topics(&group);
        if let Some(other) = args.delete_internal_topic.iter().find(|topic| !internal.contains(*topic)) {
            return Err(failure!("{other} is not an internal topic of the group '{}'", printable(name)));
        }
        internal.retain(|topic| args.delete_all_internal_topics || args.delete_internal_topic.contains(topic));
        let mut plan = new_offsets::plan(groups, &args.target, scope, name, names.len() == 1)?;
        plan.retain(|(topic, _), _| !args.all_input_topics || is_source(&group, topic));
        if args.execute {
            groups.commit(name, &plan)?;
            groups.delete_internal_topics(name, &internal)?;
        }
        planned.insert(name.clone(), plan);
    }
    let columns = [fixed("GROUP", 30), fixed("TOPIC", 30), fixed("PARTITION", 10), fixed("NEW-OFFSET", 0)];
    let table = format!("\n{}", Layout::Padded.table(&columns, new_offsets::rows(&planned)));
    print(&if args.export { new_offsets::export(&planned) } else { table });
    result
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::messages::streams_group_describe_response::{TopicInfo, Topology};
    use kafka_protocol::messages::{GroupId, TopicName};

    #[test]
    fn one_action_and_its_arguments_are_required() {
        let parses =
            |line: &str| Args::try_parse_from(format!("tool --bootstrap-server b:1 {line}").split(' ')).is_ok();
        for right in
            ["--list --state", "--describe --all-groups --members", "--delete --group g --delete-all-internal-topics"]
        {
            assert!(parses(right), "{right}");
        }
        for wrong in [
            "--describe",
            "--list --group g",
            "--delete-offsets --group g",
            "--reset-offsets --group g --all-input-topics",
        ] {
            assert!(!parses(wrong), "{wrong}");
        }
    }

    #[test]
    fn source_topics_and_those_of_others_are_not_internal() {
        let name = |name: &str| TopicName(name.to_owned().into());
        let topics = |names: &[&str]| names.iter().map(|each| TopicInfo::default().with_name(name(each))).collect();
        let subtopology = Subtopology::default()
            .with_source_topics(vec![name("app-table")])
            .with_state_changelog_topics(topics(&["app-table", "app-a-changelog", "other-a-changelog"]))
            .with_repartition_source_topics(topics(&["app-b-repartition"]));
        let topology = Some(Topology::default().with_subtopologies(Some(vec![subtopology])));
        let found =
            internal_topics(&DescribedGroup::default().with_group_id(GroupId("app".into())).with_topology(topology));
        assert_eq!(Vec::from_iter(found), ["app-a-changelog", "app-b-repartition"]);
    }
}
