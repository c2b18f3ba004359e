//! `kafka-reassign-partitions`: moves partitions to other brokers, and changes their number of replicas.

use super::connection::connect_options;
use super::{ToolResult, already_printed, print};
use crate::table::joined;
use crate::terminal::note;
use crate::text_input::read_file;
use crate::units::size;
use clap::{ArgGroup, Parser};
use coreline_client::groups::TopicPartition;
use coreline_client::quorum::connect_to_any;
use coreline_client::reassignments::Reassignment;
use coreline_client::reassignments::brokers::Brokers;
use coreline_client::reassignments::directories::{self, Place};
use coreline_client::reassignments::plan::{Plan, Replica, in_words, parse_topics, propose, to_json};
use coreline_client::reassignments::throttles::{self, Clearing};
use coreline_client::{Admin, repeated};
use coreline_cluster::controller::replica_placement::Candidate;
use coreline_connection::Client;
use coreline_formats::cold::{Gather, Order};
use coreline_formats::ids::BrokerId;
use coreline_formats::{Error, ErrorKind, failure};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

const EXISTING: &str = "Cannot execute because there is an existing partition assignment.  Use --additional to \
    override this and create a new partition assignment in addition to the existing one. The --additional flag can \
    also be used to change the throttle by resubmitting the current reassignment.";
const RUN_VERIFY: &str = "Warning: You must run --verify periodically, until the reassignment completes, to ensure the \
    throttle is removed.";
const UNKNOWN: &str = "org.apache.kafka.common.errors.UnknownTopicOrPartitionException";

/// Reassign partitions to other brokers, and change their replication factor.
#[derive(Debug, Parser)]
#[command(name = "kafka-reassign-partitions", version)]
#[command(group(ArgGroup::new("action").required(true).args(["generate", "execute", "verify", "cancel", "list"])))]
pub(super) struct Args {
    /// The brokers to connect to, separated by commas.
    #[arg(long, env = "CORELINE_BOOTSTRAP_SERVER", value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
    /// The controllers to connect to, separated by commas, instead of brokers. For --cancel and --list.
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["generate", "execute", "verify"])]
    bootstrap_controller: Option<String>,
    /// A properties file with settings of the client: client.id, request.timeout.ms, …
    #[arg(long, env = "CORELINE_COMMAND_CONFIG", value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Print the replicas of topics, and a proposal that spreads them over the brokers of --broker-list. Changes
    /// nothing.
    #[arg(long, requires_all = ["topics_to_move_json_file", "broker_list"])]
    generate: bool,
    /// Start the reassignment in --reassignment-json-file.
    #[arg(long, requires = "reassignment_json_file")]
    execute: bool,
    /// Print the status of the reassignment, and remove the throttles once it has completed.
    #[arg(long, requires = "reassignment_json_file")]
    verify: bool,
    /// Cancel an active reassignment, which restores the previous replicas.
    #[arg(long, requires = "reassignment_json_file")]
    cancel: bool,
    /// List all active reassignments.
    #[arg(long)]
    list: bool,
    /// The partitions with their new replicas: {"partitions": [{"topic": "foo", "partition": 1, "replicas": [1,2,3]}],
    /// "version": 1}, each optionally with "log_dirs": ["any", "/data", "any"].
    #[arg(long, value_name = "FILE", conflicts_with_all = ["generate", "list"])]
    reassignment_json_file: Option<PathBuf>,
    /// The topics to move: {"topics": [{"topic": "foo"}], "version": 1}.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["execute", "verify", "cancel", "list"])]
    topics_to_move_json_file: Option<PathBuf>,
    /// The target brokers, separated by commas. Brokers that are not listed get no replicas.
    #[arg(long, value_name = "IDS", conflicts_with_all = ["execute", "verify", "cancel", "list"])]
    broker_list: Option<String>,
    /// Disable rack-aware replica assignment.
    #[arg(long, conflicts_with_all = ["execute", "verify", "cancel", "list"])]
    disable_rack_aware: bool,
    /// The replication throttle: the maximum bytes per second that a broker sends and receives for new replicas.
    #[arg(long, value_name = "SIZE", value_parser = size::<i64>, conflicts_with_all = ["generate", "verify", "cancel", "list"], allow_negative_numbers = true)]
    throttle: Option<i64>,
    /// The throttle for moves between the data directories of a broker.
    #[arg(long, value_name = "SIZE", value_parser = size::<i64>, conflicts_with_all = ["generate", "verify", "cancel", "list"], allow_negative_numbers = true)]
    replica_alter_log_dirs_throttle: Option<i64>,
    /// How long to wait until moves between data directories have started, in milliseconds.
    #[arg(long, value_name = "MS", default_value_t = 10_000, conflicts_with_all = ["generate", "verify", "list"])]
    timeout: u64,
    /// Start even if other reassignments are active. Also changes the throttle of active reassignments.
    #[arg(long, conflicts_with_all = ["generate", "verify", "cancel", "list"])]
    additional: bool,
    /// Do not modify the throttles.
    #[arg(long, conflicts_with_all = ["generate", "execute", "list"])]
    preserve_throttles: bool,
    /// Reject a reassignment that changes the replication factor.
    #[arg(long, conflicts_with_all = ["generate", "verify", "cancel", "list"])]
    disallow_replication_factor_change: bool,
}

pub(super) fn run(args: &Args) -> ToolResult {
    carry_out(args).map_err(|why| {
        // Kafka's tool prints errors to standard output, and its own objections to a command without a prefix.
        let prefix = if why.kind() == ErrorKind::Usage { "" } else { "Error: " };
        print(&format!("{prefix}{why}\n"));
        already_printed()
    })
}

fn carry_out(args: &Args) -> ToolResult {
    let options = connect_options(args.command_config.as_deref())?;
    let mut client = connect_to_any(args.bootstrap_server.as_deref(), args.bootstrap_controller.as_deref(), &options)?;
    if args.list {
        print(&listed(&Admin::new(&mut client).reassignments()?));
        return Ok(());
    }
    let brokers = match args.bootstrap_controller {
        Some(_) => Brokers::of_controller(options, note),
        None => Brokers::ask(&mut client, options, note)?,
    };
    if args.generate {
        return generate(args, &mut client, &brokers);
    }
    let plan = Plan::parse(&read(args.reassignment_json_file.as_deref())?)?;
    if args.execute {
        execute(args, &mut client, &brokers, &plan)
    } else if args.verify {
        verify(args, &mut client, &brokers, &plan)
    } else {
        cancel(args, &mut client, &brokers, &plan)
    }
}

/// Reads the file of a flag that the action requires.
fn read(path: Option<&Path>) -> Result<String, Error> {
    read_file(path.ok_or("the file is missing")?)
}

/// Returns what `--list` prints.
fn listed(all: &BTreeMap<TopicPartition, Reassignment>) -> String {
    if all.is_empty() {
        return "No partition reassignments found.\n".to_owned();
    }
    let some = |what: &str, ids: &[i32]| match joined(ids, ",") {
        none if none.is_empty() => none,
        ids => format!(" {what}: {ids}."),
    };
    let line = |(partition, moving): (&TopicPartition, &Reassignment)| {
        let changes = some("adding", &moving.adding) + &some("removing", &moving.removing);
        format!("{}: replicas: {}.{changes}\n", in_words(partition), joined(&moving.replicas, ","))
    };
    "Current partition reassignments:\n".to_owned() + &all.iter().map(line).collect::<String>()
}

fn generate(args: &Args, client: &mut Client, brokers: &Brokers) -> ToolResult {
    let topics = parse_topics(&read(args.topics_to_move_json_file.as_deref())?)?;
    let ids = broker_ids(args.broker_list.as_deref().unwrap_or_default())?;
    let current = Admin::new(client).replicas_of_topics(&topics.iter().map(String::as_str).gather())?;
    if let Some(missing) = topics.iter().find(|topic| !current.contains_key(&((*topic).clone(), 0))) {
        return Err(failure!("{UNKNOWN}: Topic {missing} not found."));
    }
    let usable: Vec<(i32, Option<&str>)> = brokers.racks().filter(|(id, _)| ids.contains(id)).collect();
    let with_rack = usable.iter().filter(|(_, rack)| rack.is_some()).count();
    if !args.disable_rack_aware && with_rack > 0 && with_rack < usable.len() {
        let why = "Not all brokers have rack information. Add --disable-rack-aware in command line to make replica \
                   assignment without rack information.";
        return Err(why.into());
    }
    let candidate = |(id, rack): (i32, _)| Candidate {
        id: BrokerId(id),
        rack: if args.disable_rack_aware { None } else { rack },
        fenced: false,
    };
    let usable: Vec<Candidate<'_>> = usable.into_iter().map(candidate).collect();
    let proposed = propose(&current, &usable)?;
    let directories = directories::current(directories::places(brokers, &current)?);
    print(&format!("Current partition replica assignment\n{}\n\n", to_json(&current, &directories)));
    let proposed = to_json(&proposed, &BTreeMap::new());
    print(&format!("Proposed partition reassignment configuration\n{proposed}\n"));
    Ok(())
}

/// Parses `--broker-list`.
fn broker_ids(list: &str) -> Result<BTreeSet<i32>, Error> {
    let parse = |id: &str| id.trim().parse().map_err(|_| failure!("--broker-list: {id:?} is not a broker id"));
    let ids = list.split(',').map(parse).collect::<Result<Vec<i32>, Error>>()?;
    let twice = repeated(ids.iter().map(i32::to_string));
    if twice.is_empty() {
        return Ok(ids.into_iter().gather());
    }
    Err(failure!("Broker list contains duplicate entries: [{}]", twice.join(", ")))
}

fn execute(args: &Args, client: &mut Client, brokers: &Brokers, plan: &Plan) -> ToolResult {
    plan.check()?;
    let (wanted, going_on) = (plan.replicas(), Admin::new(client).reassignments()?);
    if !going_on.is_empty() && !args.additional {
        return Err(Error::usage(EXISTING));
    }
    let serving: BTreeSet<i32> = brokers.ids().gather();
    if let Some(unknown) = wanted.values().flatten().find(|id| !serving.contains(id)) {
        return Err(failure!("Unknown broker id {unknown}"));
    }
    let mut now = Admin::new(client).replicas_of_topics(&wanted.keys().map(|(topic, _)| topic.as_str()).gather())?;
    now.retain(|partition, _| wanted.contains_key(partition));
    let missing: Vec<String> = wanted.keys().filter(|partition| !now.contains_key(*partition)).map(in_words).collect();
    if !missing.is_empty() {
        return Err(failure!("{UNKNOWN}: Unable to find partition: {}", missing.join(", ")));
    }
    let places = directories::current(directories::places(brokers, &now)?);
    let current = to_json(&now, &places);
    print(&format!(
        "Current partition replica assignment\n\n{current}\n\nSave this to use as the --reassignment-json-file option \
         during rollback\n"
    ));
    let throttle = args.throttle.filter(|rate| *rate >= 0);
    let directory_throttle = args.replica_alter_log_dirs_throttle.filter(|rate| *rate >= 0);
    if throttle.is_some() || directory_throttle.is_some() {
        print(&format!("{RUN_VERIFY}\n"));
    }
    if let Some(rate) = throttle {
        throttles::throttle_copies(client, brokers, (&going_on, &wanted, &now), rate)?;
        print(&format!("The inter-broker throttle limit was set to {rate} B/s\n"));
    }
    if let Some(rate) = directory_throttle {
        let ids = plan.directories.keys().map(|(_, id)| *id).gather();
        throttles::throttle_directories(client, brokers, &ids, rate)?;
        print(&format!("The replica-alter-dir throttle limit was set to {rate} B/s\n"));
    }
    let asked = wanted.into_iter().map(|(partition, replicas)| (partition, Some(replicas))).gather();
    let refused = Admin::new(client).reassign(&asked, !args.disallow_replication_factor_change)?;
    if !refused.is_empty() {
        return Err(Error::usage(format!("Error reassigning partition(s):\n{}", reasons(&refused))));
    }
    let (end, names) = (plural(asked.len()), joined(asked.keys().map(in_words), ","));
    print(&format!("Successfully started partition reassignment{end} for {names}\n"));
    begin_moves(args, brokers, plan.directories.clone())
}

/// Formats why partitions stay as they are: one line each.
fn reasons(refused: &BTreeMap<TopicPartition, String>) -> String {
    refused.iter().map(|(partition, why)| format!("{}: {why}", in_words(partition))).collect::<Vec<_>>().join("\n")
}

fn begin_moves(args: &Args, brokers: &Brokers, wanted: BTreeMap<Replica, String>) -> ToolResult {
    if wanted.is_empty() {
        return Ok(());
    }
    let left = directories::begin_moves(brokers, wanted, Duration::from_millis(args.timeout), print_move)?;
    if left.is_empty() {
        return Ok(());
    }
    let names: Vec<String> = left.iter().map(|(partition, id)| format!("{}-{id}", in_words(partition))).collect();
    let (end, names) = (plural(names.len()), names.join(","));
    Err(Error::usage(format!("Timed out before log directory move{end} could be started for: {names}")))
}

fn verify(args: &Args, client: &mut Client, brokers: &Brokers, plan: &Plan) -> ToolResult {
    let (wanted, going_on) = (plan.replicas(), Admin::new(client).reassignments()?);
    let now = Admin::new(client).replicas_of_topics(&wanted.keys().map(|(topic, _)| topic.as_str()).gather())?;
    print("Status of partition reassignment:\n");
    for (partition, replicas) in &wanted {
        let state = (going_on.contains_key(partition), now.get(partition).map_or(&[][..], Vec::as_slice));
        print(&format!("{}\n", status(partition, replicas, state)));
    }
    let has_moved = verify_moves(brokers, &plan.directories)?;
    if going_on.is_empty() && has_moved && !args.preserve_throttles {
        throttles::clear(client, brokers, &wanted, &throttles::ALL_RATES, print_clearing)?;
    }
    Ok(())
}

/// Returns how far a partition is. `now` are its replicas.
fn status(partition: &TopicPartition, wanted: &[i32], (is_going_on, now): (bool, &[i32])) -> String {
    let partition = in_words(partition);
    if is_going_on {
        format!("Reassignment of partition {partition} is still in progress.")
    } else if now == wanted {
        format!("Reassignment of partition {partition} is completed.")
    } else {
        let (now, wanted) = (joined(now, ","), joined(wanted, ","));
        format!(
            "There is no active reassignment of partition {partition}, but replica set is {now} rather than {wanted}."
        )
    }
}

fn cancel(args: &Args, client: &mut Client, brokers: &Brokers, plan: &Plan) -> ToolResult {
    let (wanted, mut going_on) = (plan.replicas(), Admin::new(client).reassignments()?);
    going_on.retain(|partition, _| wanted.contains_key(partition));
    if going_on.is_empty() {
        print("None of the specified partition reassignments are active.\n");
    } else {
        let asked: BTreeMap<TopicPartition, Option<Vec<i32>>> = going_on.into_keys().map(|at| (at, None)).gather();
        let refused = Admin::new(client).reassign(&asked, true)?;
        if !refused.is_empty() {
            let (end, reasons) = (plural(refused.len()), reasons(&refused));
            return Err(Error::usage(format!("Error cancelling partition reassignment{end} for:\n{reasons}")));
        }
        let (end, names) = (plural(asked.len()), joined(asked.keys().map(in_words), ","));
        print(&format!("Successfully cancelled partition reassignment{end} for: {names}\n"));
    }
    let places = directories::places(brokers, &directories::replicas_of(&plan.directories))?;
    let moving = places.into_iter().filter(|(_, place)| place.next.is_some());
    let back: BTreeMap<Replica, String> = moving.filter_map(|(at, place)| Some((at, place.now?))).gather();
    if back.is_empty() {
        print("None of the specified partition moves are active.\n");
    } else {
        begin_moves(args, brokers, back)?;
    }
    if !args.preserve_throttles {
        throttles::clear(client, brokers, &wanted, &throttles::ALL_RATES, print_clearing)?;
    }
    Ok(())
}

/// Returns a line about the move of a replica to the directory `wanted`, and true if the move has ended. The lines are
/// those of Kafka's tool.
fn progress(replica: &Replica, place: &Place, wanted: &str) -> (String, bool) {
    let (partition, broker) = (in_words(&replica.0), replica.1);
    match (&place.now, &place.next) {
        (None, _) => {
            let line = format!(
                "Partition {partition} is not found in any live log dir on broker {broker}. There is likely an offline \
                 log directory on the broker."
            );
            (line, false)
        }
        (Some(_), Some(next)) if next == wanted => {
            (format!("Reassignment of replica {partition}-{broker} is still in progress."), false)
        }
        (Some(_), Some(next)) => {
            let line = format!(
                "Partition {partition} on broker {broker} is being moved to log dir {next} instead of {wanted}."
            );
            (line, false)
        }
        (Some(now), None) if now == wanted => {
            (format!("Reassignment of replica {partition}-{broker} completed successfully."), true)
        }
        (Some(now), None) => {
            let line =
                format!("Partition {partition} on broker {broker} is not being moved from log dir {now} to {wanted}.");
            (line, true)
        }
    }
}

/// Prints how far the moves to these directories are. Returns true if all have ended.
fn verify_moves(brokers: &Brokers, wanted: &BTreeMap<Replica, String>) -> Result<bool, Error> {
    let places = directories::places(brokers, &directories::replicas_of(wanted))?;
    let moves = wanted.iter().map(|(replica, directory)| (replica.1, replica, directory));
    let mut moves: Vec<(i32, &Replica, &String)> = moves.collect();
    moves.order();
    let moves = moves.into_iter();
    let (lines, ended): (Vec<String>, Vec<bool>) =
        moves.map(|(_, replica, directory)| progress(replica, &places[replica], directory)).unzip();
    print(&format!("{}\n", lines.join("\n")));
    Ok(ended.into_iter().all(|ended| ended))
}

fn print_move((partition, broker): &Replica, directory: &str) {
    let partition = in_words(partition);
    // With a blank at the end, as Kafka's tool.
    print(&format!(
        "Successfully started moving log directory to {directory} for replica {partition} with broker {broker} \n"
    ));
}

fn print_clearing(step: Clearing<'_>) {
    print(&match step {
        Clearing::Brokers(ids) => {
            format!("Clearing broker-level throttles on broker{} {}\n", plural(ids.len()), joined(ids, ","))
        }
        Clearing::Topics(topics) => {
            format!("Clearing topic-level throttles on topic{} {}\n", plural(topics.len()), joined(topics, ","))
        }
    });
}

/// Returns the ending of a noun after a number: `s`, or nothing for 1.
const fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::reassignments::plan::Replicas;

    fn at(topic: &str, index: i32) -> TopicPartition {
        (topic.to_owned(), index)
    }

    #[test]
    fn each_action_takes_its_flags() {
        let parse = |line: &str| Args::try_parse_from(format!("r --bootstrap-server b:1 {line}").split(' '));
        let file = "--reassignment-json-file f";
        for right in [
            "--list".to_owned(),
            "--generate --topics-to-move-json-file f --broker-list 1,2 --disable-rack-aware".to_owned(),
            format!("--execute {file} --throttle 1000 --additional --disallow-replication-factor-change --timeout 5"),
            format!("--execute {file} --throttle -1"),
            format!("--verify {file} --preserve-throttles"),
            format!("--cancel {file} --timeout 5 --bootstrap-controller c:1"),
        ] {
            assert!(parse(&right).is_ok(), "{right}: {:?}", parse(&right).err());
        }
        for wrong in [
            file.to_owned(),
            "--execute".to_owned(),
            "--generate --broker-list 1".to_owned(),
            format!("--execute --verify {file}"),
            format!("--verify {file} --throttle 1"),
            format!("--execute {file} --preserve-throttles"),
            format!("--execute {file} --bootstrap-controller c:1"),
            "--list --timeout 5".to_owned(),
        ] {
            assert!(parse(&wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_broker_that_is_left_out_of_the_proposal_is_emptied() {
        let current: Replicas =
            (0..12).map(|index| (at("a", index), vec![3, 1])).chain([(at("b", 0), vec![3])]).collect();
        let candidate = |id| Candidate { id: BrokerId(id), rack: None, fenced: false };
        let proposed = propose(&current, &[1, 2, 4].map(candidate)).expect("enough brokers");
        assert_eq!(proposed.len(), current.len());
        assert!(proposed.iter().all(|(partition, replicas)| replicas.len() == current[partition].len()));
        let on = |id: i32| proposed.values().flatten().filter(|replica| **replica == id).count();
        assert_eq!(on(3), 0, "{proposed:?}");
        assert!([1, 2, 4].iter().all(|id| (8..=9).contains(&on(*id))), "{proposed:?}");
        let refused = propose(&current, &[candidate(1)]).expect_err("too few brokers");
        assert!(refused.message().contains("replication factor of 2 cannot be reached"), "{refused}");
        assert_eq!(broker_ids("1, 2"), Ok(BTreeSet::from([1, 2])));
        assert_eq!(broker_ids("1,2,1"), Err("Broker list contains duplicate entries: [1]".into()));
        assert!(broker_ids("").is_err() && broker_ids("1,x").is_err());
    }

    #[test]
    fn texts_are_those_of_kafkas_tool() {
        let moving = Reassignment { replicas: vec![4, 2, 1], adding: vec![4], removing: vec![1] };
        let smaller = Reassignment { replicas: vec![1, 2], adding: vec![], removing: vec![2] };
        let all = BTreeMap::from([(at("a", 0), moving), (at("a", 10), smaller)]);
        let expected = "Current partition reassignments:\na-0: replicas: 4,2,1. adding: 4. removing: 1.\n\
                        a-10: replicas: 1,2. removing: 2.\n";
        assert_eq!(listed(&all), expected);
        assert_eq!(listed(&BTreeMap::new()), "No partition reassignments found.\n");
        for (state, expected) in [
            ((true, &[1, 2][..]), "Reassignment of partition a-0 is still in progress."),
            ((false, &[2, 1]), "Reassignment of partition a-0 is completed."),
            (
                (false, &[1, 2]),
                "There is no active reassignment of partition a-0, but replica set is 1,2 rather than 2,1.",
            ),
        ] {
            assert_eq!(status(&at("a", 0), &[2, 1], state), expected);
        }
    }

    #[test]
    fn the_progress_of_a_move_is_told_as_kafkas_tool_does() {
        let replica = (("t".to_owned(), 3), 1);
        let place = |now: Option<&str>, next: Option<&str>| Place {
            now: now.map(str::to_owned),
            next: next.map(str::to_owned),
        };
        let lost = "Partition t-3 is not found in any live log dir on broker 1. There is likely an offline log \
                    directory on the broker.";
        let elsewhere = "Partition t-3 on broker 1 is being moved to log dir /c instead of /b.";
        let table = [
            (place(None, None), lost, false),
            (place(Some("/a"), Some("/b")), "Reassignment of replica t-3-1 is still in progress.", false),
            (place(Some("/a"), Some("/c")), elsewhere, false),
            (place(Some("/b"), None), "Reassignment of replica t-3-1 completed successfully.", true),
            (place(Some("/a"), None), "Partition t-3 on broker 1 is not being moved from log dir /a to /b.", true),
        ];
        for (place, line, has_ended) in table {
            assert_eq!(progress(&replica, &place, "/b"), (line.to_owned(), has_ended));
        }
    }
}
