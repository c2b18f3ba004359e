//! `kafka-metadata-quorum`: prints the state of the metadata quorum, and gives votes to controllers or takes them away.

use super::connection::{NodesArgs, connect_options};
use super::{TIMEOUT, ToolResult, print};
use crate::client_config::ClientConfig;
use crate::quorum::new_controller;
use crate::table::{joined, tabbed};
use crate::tls_and_sasl_options::connect_as;
use clap::{Parser, Subcommand};
use coreline_client::quorum::{Quorum, Replica, listener_in_words};
use coreline_client::{Admin, now_ms};
use coreline_cluster::controller::voters::parse_directory_id;
use coreline_config::BrokerConfig;
use coreline_connection::ConnectOptions;
use coreline_formats::ids::TopicId;
use coreline_formats::log::partition_metadata;
use coreline_formats::{Error, failure};
use std::path::{Path, PathBuf};
use uuid::Uuid;

const HEADERS: [&str; 7] =
    ["NodeId", "DirectoryId", "LogEndOffset", "Lag", "LastFetchTimestamp", "LastCaughtUpTimestamp", "Status"];

/// Describe the KRaft metadata quorum, and add or remove voters.
#[derive(Debug, Parser)]
#[command(name = "kafka-metadata-quorum", version)]
pub(super) struct Args {
    #[command(flatten)]
    nodes: NodesArgs,
    /// A properties file with settings of the client: client.id, request.timeout.ms, … Without this flag, the file in
    /// CORELINE_COMMAND_CONFIG. For add-controller, the configuration file of the controller.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Print the state of the quorum.
    Describe {
        /// Print a summary: the leader, the voters and the maximum follower lag.
        #[arg(long)]
        status: bool,
        /// Print the replication status of each node.
        #[arg(long)]
        replication: bool,
        /// With --replication: print relative times instead of timestamps.
        #[arg(long)]
        human_readable: bool,
    },
    /// Add the controller that is running on this machine as a voter. --command-config names its configuration file.
    AddController {
        /// Only print what would be done.
        #[arg(long)]
        dry_run: bool,
    },
    /// Remove a voter from the quorum.
    RemoveController {
        /// The node id of the controller.
        #[arg(long, short = 'i', value_name = "ID", allow_negative_numbers = true)]
        controller_id: i32,
        /// The id of its data directory.
        #[arg(long, short = 'd', value_name = "ID", allow_hyphen_values = true)]
        controller_directory_id: String,
        /// Only print what would be done.
        #[arg(long)]
        dry_run: bool,
    },
}

pub(super) fn run(args: &Args) -> ToolResult {
    let out = match &args.command {
        Command::Describe { status: true, replication: true, .. } => {
            let both = "Only one of --status or --replication should be specified with describe sub-command";
            return Err(both.into());
        }
        Command::Describe { replication: true, human_readable, .. } => {
            let quorum = Quorum::describe(&mut args.nodes.connect(&options(args)?)?)?;
            replication(&quorum, human_readable.then(now_ms))?
        }
        Command::Describe { human_readable: true, status: true, .. } => {
            return Err("The option --human-readable is only supported along with --replication".into());
        }
        Command::Describe { status: true, .. } => {
            let mut client = args.nodes.connect(&options(args)?)?;
            let cluster = args.nodes.describe_cluster(&mut client)?;
            status(cluster.cluster_id.as_str(), &Quorum::describe(&mut client)?)?
        }
        Command::Describe { .. } => {
            return Err("One of --status or --replication must be specified with describe sub-command".into());
        }
        Command::AddController { dry_run } => add(args, *dry_run)?,
        Command::RemoveController { controller_id, controller_directory_id, dry_run } => {
            let (id, directory) = (*controller_id, parse_voter(*controller_id, controller_directory_id)?);
            if !dry_run {
                warn(Admin::new(&mut args.nodes.connect(&options(args)?)?).remove_voter(id, directory)?);
            }
            // Kafka prints both blanks.
            let done = if *dry_run { "DRY RUN of removing " } else { "Removed " };
            format!("{done} KRaft controller {id} with directory id {}\n", id_in_words(directory))
        }
    };
    print(&out);
    Ok(())
}

/// Prints what the controllers say about a change to standard error, so that the output stays that of Kafka's tool.
fn warn(note: Option<String>) {
    if let Some(note) = note {
        crate::terminal::note(format_args!("WARNING: {note}"));
    }
}

fn options(args: &Args) -> Result<ConnectOptions, Error> {
    // Not by clap: for add-controller, the flag names a file of another kind.
    let usual = std::env::var_os("CORELINE_COMMAND_CONFIG").map(PathBuf::from);
    connect_options(args.command_config.as_deref().or(usual.as_deref()))
}

fn add(args: &Args, dry_run: bool) -> Result<String, Error> {
    let missing = "You must supply the configuration file of the controller you are adding when using add-controller.";
    let file = args.command_config.as_deref().ok_or(missing)?;
    let voter = new_controller::read(file)?;
    if !dry_run {
        let options = options_of_controller(args, file)?;
        warn(Admin::new(&mut args.nodes.connect(&options)?).add_voter(&voter)?);
    }
    let listeners: Vec<String> = voter.listeners.iter().map(listener_in_words).collect();
    Ok(format!(
        "{} controller {} with directory id {} and endpoints: {}\n",
        if dry_run { "DRY RUN of adding" } else { "Added" },
        voter.id,
        id_in_words(voter.directory),
        listeners.join(", ")
    ))
}

/// Returns the settings of connections with the configuration file of a controller. Without `security.protocol`, the
/// tool connects as the controller does.
fn options_of_controller(args: &Args, file: &Path) -> Result<ConnectOptions, Error> {
    let mut settings = ClientConfig::read(Some(file), &[])?;
    if settings.get("security.protocol").is_some() {
        return settings.connection(TIMEOUT.into());
    }
    settings.forget_security();
    let options = settings.connection(TIMEOUT.into())?;
    let BrokerConfig { to_brokers, to_controllers, .. } = new_controller::read_config(file)?;
    let security = if args.nodes.are_controllers() { to_controllers } else { to_brokers };
    Ok(ConnectOptions { security: connect_as(security)?, ..options })
}

/// Checks the flags of remove-controller. Returns the id of the directory.
fn parse_voter(id: i32, directory: &str) -> Result<Uuid, Error> {
    if id < 0 {
        return Err(failure!("Invalid negative --controller-id: {id}"));
    }
    parse_directory_id(directory)
        .ok_or_else(|| failure!("Failed to parse --controller-directory-id: {}", why_no_id(directory)))
}

/// Says why a text is no id of a directory: as Kafka does, if the text has another length.
fn why_no_id(text: &str) -> String {
    const LENGTH_MAX: usize = 24;
    if let Some((end, _)) = text.char_indices().nth(LENGTH_MAX) {
        return format!("Input string with prefix `{}` is too long to be decoded as a base64 UUID", &text[..end]);
    }
    // Four characters stand for three bytes, and a last one alone for none.
    let is_base64 = text.len() % 4 != 1 && text.bytes().all(|c| c.is_ascii_alphanumeric() || b"-_".contains(&c));
    let bytes = text.len() * 3 / 4;
    if is_base64 && bytes != 16 {
        return format!(
            "Input string `{text}` decoded as {bytes} bytes, which is not equal to the expected 16 bytes of a \
             base64-encoded UUID"
        );
    }
    format!("expected 22 characters of base64, got {text}")
}

fn id_in_words(directory: Uuid) -> String {
    partition_metadata::encode_id(TopicId(directory))
}

/// Returns the leader of the quorum.
fn leader(quorum: &Quorum) -> Result<&Replica, Error> {
    quorum.leading().ok_or_else(|| failure!("There is no active controller: an election is in progress. Try again"))
}

/// Returns the output of `describe --status`.
fn status(cluster_id: &str, quorum: &Quorum) -> Result<String, Error> {
    let leader = leader(quorum)?;
    // The first of those with the least.
    let last = quorum.voters.iter().min_by_key(|voter| voter.end).unwrap_or(leader);
    let lag_ms = match (leader.caught_up_ms, last.caught_up_ms) {
        _ if last.id == leader.id => 0,
        (Some(leader), Some(last)) => leader - last,
        _ => -1,
    };
    let nodes = |replicas: &[Replica]| format!("[{}]", joined(replicas.iter().map(|one| node(quorum, one)), ", "));
    let lines = [
        ("ClusterId:", cluster_id.to_owned()),
        ("LeaderId:", quorum.leader.to_string()),
        ("LeaderEpoch:", quorum.epoch.to_string()),
        ("HighWatermark:", quorum.high_watermark.to_string()),
        ("MaxFollowerLag:", quorum.lag(last).to_string()),
        ("MaxFollowerLagTimeMs:", lag_ms.to_string()),
        ("CurrentVoters:", nodes(&quorum.voters)),
        ("CurrentObservers:", nodes(&quorum.observers)),
    ];
    Ok(lines.into_iter().map(|(name, value)| format!("{name:24}{value}\n")).collect())
}

/// Formats a node of the quorum as Kafka's tool does: like JSON, with a blank after each colon.
fn node(quorum: &Quorum, replica: &Replica) -> String {
    let quoted = |text: String| format!("\"{text}\"");
    let directory = if replica.directory.is_nil() { "null".to_owned() } else { quoted(id_in_words(replica.directory)) };
    let listeners = quorum.listeners.get(&replica.id).into_iter().flatten();
    let listeners: Vec<String> = listeners.map(|listener| quoted(listener_in_words(listener))).collect();
    let endpoints =
        if listeners.is_empty() { String::new() } else { format!(", \"endpoints\": [{}]", listeners.join(", ")) };
    format!("{{\"id\": {}, \"directoryId\": {directory}{endpoints}}}", replica.id)
}

/// Returns the output of `describe --replication`. With `now_ms`, times are relative to it.
fn replication(quorum: &Quorum, now_ms: Option<i64>) -> Result<String, Error> {
    let leader = leader(quorum)?;
    let time = |at: Option<i64>| match (at, now_ms) {
        (None, _) => "-1".to_owned(),
        (Some(at), None) => at.to_string(),
        // The clock of the controller may be a little ahead.
        (Some(at), Some(now)) => format!("{} ms ago", (now - at).max(0)),
    };
    let row = |replica: &Replica, status: &str| {
        [
            replica.id.to_string(),
            id_in_words(replica.directory),
            replica.end.to_string(),
            quorum.lag(replica).to_string(),
            time(replica.heard_ms),
            time(replica.caught_up_ms),
            status.to_owned(),
        ]
    };
    let followers = quorum.voters.iter().filter(|voter| voter.id != leader.id);
    let mut rows = vec![row(leader, "Leader")];
    rows.extend(followers.map(|voter| row(voter, "Follower")));
    rows.extend(quorum.observers.iter().map(|observer| row(observer, "Observer")));
    Ok(tabbed(&HEADERS, &rows))
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::quorum::samples::three;

    #[test]
    fn the_status_is_like_kafkas() {
        let expected = [
            "ClusterId:              abc",
            "LeaderId:               1",
            "LeaderEpoch:            7",
            "HighWatermark:          97",
            "MaxFollowerLag:         10",
            "MaxFollowerLagTimeMs:   -1",
            "CurrentVoters:          [{\"id\": 1, \"directoryId\": \"AAAAAAAAAAAAAAAAAAAAAQ\", \
             \"endpoints\": [\"C://[::1]:9093\"]}, {\"id\": 2, \"directoryId\": \"AAAAAAAAAAAAAAAAAAAAAg\"}, \
             {\"id\": 3, \"directoryId\": \"AAAAAAAAAAAAAAAAAAAAAw\"}]",
            "CurrentObservers:       [{\"id\": 4, \"directoryId\": null}]",
        ];
        let mut quorum = three();
        quorum.observers[0].directory = Uuid::nil();
        let text = status("abc", &quorum).expect("there is a leader");
        assert_eq!(text.lines().collect::<Vec<_>>(), expected);
        quorum.voters.truncate(2);
        assert!(status("abc", &quorum).expect("a leader").contains("MaxFollowerLagTimeMs:   500\n"));
        quorum.voters.truncate(1);
        assert!(status("abc", &quorum).expect("a leader").contains("MaxFollowerLagTimeMs:   0\n"));
        quorum.leader = -1;
        assert!(status("abc", &quorum).is_err_and(|why| why.message().contains("no active controller")));
    }

    #[test]
    fn replication_has_a_line_for_each_node() {
        let columns = |now| {
            let text = replication(&three(), now).expect("there is a leader");
            let cells = |line: &str| line.split('\t').map(|cell| cell.trim().to_owned()).collect::<Vec<_>>();
            text.lines().map(cells).collect::<Vec<_>>()
        };
        let lines = columns(None);
        assert_eq!(lines[0][..7], HEADERS);
        let id = "AAAAAAAAAAAAAAAAAAAAAw";
        assert_eq!(lines[3][..7], ["3", id, "90", "10", "30000", "-1", "Follower"]);
        let last: Vec<&str> = lines[1..].iter().map(|line| line[6].as_str()).collect();
        assert_eq!(last, ["Leader", "Follower", "Follower", "Observer"]);
        let relative = columns(Some(49_950));
        assert_eq!((relative[1][4].as_str(), relative[2][4].as_str()), ("0 ms ago", "50 ms ago"));
    }

    #[test]
    fn wrong_flags_get_kafkas_messages() {
        let parse = |line: &str| Args::try_parse_from(["q"].into_iter().chain(line.split(' ')));
        assert!(parse("--bootstrap-server a:1 --bootstrap-controller b:1 describe --status").is_err());
        let refused = |line: &str| run(&parse(&format!("--bootstrap-server a:1 {line}")).expect("known flags"));
        for (line, expected) in [
            ("describe", "One of --status or --replication must be"),
            ("describe --status --replication", "Only one of --status or --replication"),
            ("describe --status --human-readable", "The option --human-readable is only"),
            ("add-controller", "You must supply the configuration file of the controller"),
            ("remove-controller -i -1 -d AAAAAAAAAAAAAAAAAAAAAw", "Invalid negative --controller-id: -1"),
            ("remove-controller -i 1 -d x", "Failed to parse --controller-directory-id: "),
        ] {
            let why = refused(line).expect_err(expected);
            assert!(why.message().starts_with(expected), "{line}: {why}");
        }
    }

    #[test]
    fn wrong_ids_of_directories_get_kafkas_messages() {
        for (text, expected) in [
            ("JEXY6aqzQY-32P5TStza", "Input string `JEXY6aqzQY-32P5TStza` decoded as 15 bytes, which is not equal"),
            ("", "Input string `` decoded as 0 bytes, which is not equal"),
            ("2445d8e9-aab3-418f-b7d8-fe534adcda16", "Input string with prefix `2445d8e9-aab3-418f-b7d8-` is too long"),
            ("ééééééééééééééééééééééééé", "Input string with prefix `éééééééééééééééééééééééé` is too long"),
            ("JEXY6aqzQY-32P5TStza+g", "expected 22 characters of base64, got JEXY6aqzQY-32P5TStza+g"),
            ("x", "expected 22 characters of base64, got x"),
        ] {
            let why = parse_voter(1, text).expect_err(expected);
            assert!(
                why.message().starts_with(&format!("Failed to parse --controller-directory-id: {expected}")),
                "{why}"
            );
        }
        assert!(parse_voter(1, "JEXY6aqzQY-32P5TStzaFg").is_ok());
    }
}
