//! `kafka-leader-election`: makes the first replicas of partitions their leaders, or the most complete ones where nobody leads.

use super::connection::connect_options;
use super::java_exceptions::class_name;
use super::{ToolResult, print};
use crate::text_input::read_file;
use clap::Parser;
use coreline_client::elections::{ElectionType, Partitions};
use coreline_client::{Admin, check_with_reason};
use coreline_connection::Client;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::{Error, failure};
use kafka_protocol::messages::elect_leaders_response::ElectLeadersResponse;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::iter::once;
use std::path::PathBuf;

/// Trigger leader elections for partitions.
#[derive(Debug, Parser)]
#[command(name = "kafka-leader-election", version)]
pub(super) struct Args {
    /// The brokers to connect to, separated by commas.
    #[arg(long, env = "CORELINE_BOOTSTRAP_SERVER", value_name = "HOST:PORT")]
    bootstrap_server: String,
    /// A properties file with settings of the client: client.id, request.timeout.ms, …
    #[arg(long, alias = "admin.config", env = "CORELINE_COMMAND_CONFIG", value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// The partitions: {"partitions": [{"topic": "foo", "partition": 1}, {"topic": "foobar", "partition": 2}]}.
    #[arg(long, value_name = "FILE")]
    path_to_json_file: Option<PathBuf>,
    /// The topic of a single partition.
    #[arg(long)]
    topic: Option<String>,
    /// The partition of --topic.
    #[arg(long, allow_negative_numbers = true)]
    partition: Option<i32>,
    /// All partitions that need an election.
    #[arg(long)]
    all_topic_partitions: bool,
    /// preferred: elect the preferred leader, if it is in sync. unclean: elect the most complete running replica for a
    /// partition without a leader, even an out-of-sync one, which may lose records.
    #[arg(long, ignore_case = true)]
    election_type: ElectionType,
}

pub(super) fn run(args: &Args) -> ToolResult {
    let partitions = wanted(args)?;
    let options = connect_options(args.command_config.as_deref())?;
    let response = Admin::new(&mut Client::connect(&args.bootstrap_server, options)?)
        .elect_leaders(args.election_type, partitions)?;
    if response.error_code == ErrorCode::RequestTimedOut.code() {
        return Err("Timeout waiting for election results".into());
    }
    check_with_reason(response.error_code, None)?;
    let (out, failed) = report(args.election_type, &response);
    print(&out);
    if failed > 0 { Err(failure!("{failed} replica(s) could not be elected")) } else { Ok(()) }
}

/// Returns the partitions that the flags name; `None` stands for all.
fn wanted(args: &Args) -> Result<Option<Partitions>, Error> {
    let ways = [args.topic.is_some(), args.all_topic_partitions, args.path_to_json_file.is_some()];
    if ways.iter().filter(|is_used| **is_used).count() != 1 {
        let ways = "topic, all-topic-partitions, path-to-json-file";
        return Err(failure!("One and only one of the following options is required: {ways}"));
    }
    match (&args.topic, args.partition) {
        (Some(topic), Some(partition)) => {
            let indexes: BTreeSet<i32> = once(partition).gather();
            Ok(Some(once((topic.clone(), indexes)).gather::<BTreeMap<String, _>>()))
        }
        (Some(_), None) => Err("Missing required option(s): partition".into()),
        (None, Some(_)) => Err("Option partition is only allowed if topic is used".into()),
        (None, None) => match &args.path_to_json_file {
            Some(path) => parse(&read_file(path)?).map(Some),
            None => Ok(None),
        },
    }
}

/// Parses the file with the partitions.
fn parse(json: &str) -> Result<Partitions, Error> {
    let root: Value = serde_json::from_str(json).map_err(|_| failure!("Replica election data is empty"))?;
    let partitions = root.get("partitions").and_then(Value::as_array);
    let partitions = partitions.ok_or("Replica election data is missing \"partitions\" field")?;
    let (mut wanted, mut twice) = (Partitions::new(), BTreeSet::new());
    for entry in partitions {
        let topic = entry.get("topic").and_then(Value::as_str);
        let index = entry.get("partition").and_then(Value::as_i64).and_then(|index| i32::try_from(index).ok());
        let Some((topic, index)) = topic.zip(index) else {
            return Err(failure!("{entry}: expected \"topic\" and \"partition\""));
        };
        if !wanted.entry(topic.to_owned()).or_default().insert(index) {
            twice.insert(format!("{topic}-{index}"));
        }
    }
    if twice.is_empty() {
        return Ok(wanted);
    }
    let twice: Vec<String> = twice.into_iter().collect();
    Err(failure!("Replica election data contains duplicate partitions: [{}]", twice.join(", ")))
}

/// Returns what the tool prints, and the number of partitions without the wanted leader.
fn report(election: ElectionType, response: &ElectLeadersResponse) -> (String, usize) {
    let (mut elected, mut unneeded, mut failed) = (Vec::new(), Vec::new(), Vec::new());
    for topic in &response.replica_election_results {
        for found in &topic.partition_result {
            let name = format!("{}-{}", topic.topic.as_str(), found.partition_id);
            match ErrorCode::from_code(found.error_code) {
                Some(ErrorCode::None) => elected.push(name),
                Some(ErrorCode::ElectionNotNeeded) => unneeded.push(name),
                known => {
                    let class = class_name(known.unwrap_or(ErrorCode::UnknownServerError));
                    let text = known.map_or("", ErrorCode::text);
                    let message = found.error_message.as_ref().map_or(text, |message| message.as_str());
                    failed.push(format!("{name}: {class}: {message}"));
                }
            }
        }
    }
    let (mut out, election) = (String::new(), election.name());
    if !elected.is_empty() {
        let partitions = elected.join(", ");
        let _ = writeln!(out, "Successfully completed leader election ({election}) for partitions {partitions}");
    }
    if !unneeded.is_empty() {
        let _ = writeln!(out, "Valid replica already elected for partitions {}", unneeded.join(", "));
    }
    for problem in &failed {
        let _ = writeln!(out, "Error completing leader election ({election}) for partition: {problem}");
    }
    (out, failed.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::{str_bytes, topic_name};
    use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};

    fn wanted_by(flags: &[&str]) -> Result<Option<Partitions>, Error> {
        let always = ["kafka-leader-election", "--bootstrap-server", "h:1", "--election-type", "PREFERRED"];
        wanted(&Args::try_parse_from(always.iter().chain(flags)).expect("known flags"))
    }

    #[test]
    fn partitions_are_named_in_one_way() {
        let one = BTreeMap::from([("t".to_owned(), BTreeSet::from([3]))]);
        assert_eq!(wanted_by(&["--topic", "t", "--partition", "3"]), Ok(Some(one)));
        assert_eq!(wanted_by(&["--all-topic-partitions"]), Ok(None));
        for (flags, problem) in [
            (&[][..], "One and only one of the following options is required"),
            (&["--topic", "t", "--all-topic-partitions"], "One and only one of the following options is required"),
            (&["--topic", "t"], "Missing required option(s): partition"),
            (&["--all-topic-partitions", "--partition", "3"], "Option partition is only allowed if topic is used"),
        ] {
            assert!(wanted_by(flags).is_err_and(|error| error.message().starts_with(problem)), "{flags:?}");
        }
    }

    #[test]
    fn the_file_is_parsed_like_kafkas_tool() {
        let two = r#"{"partitions": [{"topic": "a", "partition": 1}, {"topic": "a", "partition": 0}]}"#;
        assert_eq!(parse(two), Ok(BTreeMap::from([("a".to_owned(), BTreeSet::from([0, 1]))])));
        let twice = r#"{"partitions": [{"topic": "a", "partition": 1}, {"topic": "a", "partition": 1}]}"#;
        for (json, problem) in [
            ("", "Replica election data is empty"),
            ("{}", "Replica election data is missing \"partitions\" field"),
            (r#"{"partitions": [{"topic": "a"}]}"#, r#"{"topic":"a"}: expected "topic" and "partition""#),
            (twice, "Replica election data contains duplicate partitions: [a-1]"),
        ] {
            assert_eq!(parse(json).expect_err("refused").message(), problem);
        }
    }

    #[test]
    fn results_are_printed_like_kafkas_tool() {
        let result = |index, code: ErrorCode, message: Option<&str>| {
            let result = PartitionResult::default().with_partition_id(index).with_error_code(code.code());
            result.with_error_message(message.map(str_bytes))
        };
        let results = vec![
            result(0, ErrorCode::None, None),
            result(1, ErrorCode::ElectionNotNeeded, Some("…")),
            result(2, ErrorCode::PreferredLeaderNotAvailable, Some("The preferred leader was not available.")),
            result(3, ErrorCode::None, None),
        ];
        let topic = ReplicaElectionResult::default().with_topic(topic_name("t")).with_partition_result(results);
        let response = ElectLeadersResponse::default().with_replica_election_results(vec![topic]);
        let expected = "\
            Successfully completed leader election (PREFERRED) for partitions t-0, t-3\n\
            Valid replica already elected for partitions t-1\n\
            Error completing leader election (PREFERRED) for partition: t-2: \
            org.apache.kafka.common.errors.PreferredLeaderNotAvailableException: The preferred leader was not \
            available.\n";
        assert_eq!(report(ElectionType::Preferred, &response), (expected.to_owned(), 1));
    }
}
