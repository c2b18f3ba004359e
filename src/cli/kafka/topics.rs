//! `kafka-topics`: creates, lists, describes, alters and deletes topics.

use super::connection::ConnectionArgs;
use super::min_isr::{Minimums, Standing};
use super::{IncludeList, ToolResult, already_printed, print};
use crate::table::joined;
use crate::terminal::note;
use clap::{ArgGroup, Parser};
use coreline_client::in_words::printable;
use coreline_client::reassignments::Reassignment;
use coreline_client::removed_brokers::RemovedBrokers;
use coreline_client::settings::{Extra, Kind, key_and_value};
use coreline_client::topic_changes::{Mode, NewPartitions, NewTopic};
use coreline_client::topic_partitions::{PARTITIONS_MAX, describe_topics};
use coreline_client::{Admin, check_code, error_message, repeated};
use coreline_connection::Client;
use coreline_formats::cold::Order;
use coreline_formats::ids::TopicId;
use coreline_formats::log::partition_metadata::encode_id;
use coreline_formats::{Error, failure};
use kafka_protocol::messages::BrokerId;
use kafka_protocol::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponsePartition as Partition;
use std::collections::BTreeMap;
use std::fmt::Write as _;

const DEFAULT_CONFIG: i8 = 5;
const TOPIC_ALREADY_EXISTS: i16 = 36;
/// Standard error names this number of partitions whose brokers were removed.
const NAMED_MAX: usize = 10;
const COLLISION: &str = "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore ('_') could \
    collide. To avoid issues it is best to use either, but not both.";

/// Create, list, describe, alter and delete topics.
#[derive(Debug, Parser)]
#[command(name = "kafka-topics", version)]
#[command(group(ArgGroup::new("action").required(true).args(["create", "list", "describe", "alter", "delete"])))]
pub(super) struct Args {
    #[command(flatten)]
    connection: ConnectionArgs,
    /// Create a topic.
    #[arg(long, requires = "topic")]
    create: bool,
    /// List topics.
    #[arg(long)]
    list: bool,
    /// Describe topics.
    #[arg(long)]
    describe: bool,
    /// Add partitions to topics.
    #[arg(long, requires_all = ["topic", "partitions"])]
    alter: bool,
    /// Delete topics.
    #[arg(long, requires = "topic")]
    delete: bool,
    /// The topic. A regular expression, except with --create.
    #[arg(long)]
    topic: Option<String>,
    /// The id of the topic to describe.
    #[arg(long, conflicts_with_all = ["topic", "create", "list", "alter", "delete"])]
    topic_id: Option<String>,
    /// Number of partitions.
    #[arg(long, conflicts_with_all = ["list", "describe", "delete"])]
    partitions: Option<i32>,
    /// Number of replicas of each partition.
    #[arg(long, conflicts_with_all = ["replica_assignment", "list", "describe", "alter", "delete"])]
    replication_factor: Option<i16>,
    /// The brokers of each partition: 1:2,2:3 stands for two partitions with two replicas each.
    #[arg(long, conflicts_with_all = ["list", "describe", "delete"], value_name = "LIST")]
    replica_assignment: Option<String>,
    /// A setting of the new topic; may be repeated. kafka-configs changes those of other topics.
    #[arg(long, conflicts_with_all = ["list", "describe", "alter", "delete"], value_name = "NAME=VALUE")]
    config: Vec<String>,
    /// No effect: kafka-configs changes the settings of topics.
    #[arg(long, value_name = "NAME", hide = true)]
    delete_config: Vec<String>,
    /// Succeed if the topic does not exist.
    #[arg(long, conflicts_with_all = ["create", "list"])]
    if_exists: bool,
    /// Succeed if the topic already exists.
    #[arg(long, conflicts_with_all = ["list", "describe", "alter", "delete"])]
    if_not_exists: bool,
    /// Skip internal topics.
    #[arg(long, conflicts_with_all = ["create", "alter", "delete"])]
    exclude_internal: bool,
    /// Only topics with settings that differ from the defaults.
    #[arg(long, conflicts_with_all = ["create", "list", "alter", "delete"])]
    topics_with_overrides: bool,
    /// Only under-replicated partitions.
    #[arg(long, conflicts_with_all = ["create", "list", "alter", "delete"])]
    under_replicated_partitions: bool,
    /// Only partitions without a leader.
    #[arg(long, conflicts_with_all = ["create", "list", "alter", "delete"])]
    unavailable_partitions: bool,
    /// Only partitions whose in-sync replicas do not meet min.insync.replicas or min.insync.racks.
    #[arg(long, conflicts_with_all = ["create", "list", "alter", "delete"])]
    under_min_isr_partitions: bool,
    /// Only partitions that one in-sync replica less can put below min.insync.replicas or min.insync.racks.
    #[arg(long, conflicts_with_all = ["create", "list", "alter", "delete"])]
    at_min_isr_partitions: bool,
    /// The maximum number of partitions in one response.
    #[arg(long, requires = "describe", value_parser = clap::value_parser!(i32).range(1..), default_value_t = PARTITIONS_MAX)]
    partition_size_limit_per_response: i32,
}

pub(super) fn run(args: &Args) -> ToolResult {
    execute(args).map_err(|problem| {
        // Kafka's tool prints errors to standard output.
        print(&format!("Error while executing topic command : {problem}\n"));
        already_printed()
    })
}

fn execute(args: &Args) -> ToolResult {
    let mut client = args.connection.connect()?;
    if !args.delete_config.is_empty() {
        print(
            "delete-config option is no longer supported and deprecated since version 4.0. The config will be fully removed in future releases.\n",
        );
    }
    if args.create {
        return create(&mut client, args);
    }
    if args.describe {
        return describe(&mut client, args);
    }
    let names: Vec<String> = matching(&mut client, args)?.into_keys().collect();
    if args.list {
        print(&names.iter().fold(String::new(), |out, name| out + name + "\n"));
        return Ok(());
    }
    if names.is_empty() {
        return if args.if_exists { Ok(()) } else { Err(missing(args)) };
    }
    if args.delete { delete(&mut client, &names) } else { alter(&mut client, args, &names) }
}

fn missing(args: &Args) -> Error {
    match (&args.topic, &args.topic_id) {
        (Some(topic), _) => failure!("Topic '{topic}' does not exist as expected"),
        (None, Some(id)) => failure!("TopicId '{id}' does not exist as expected"),
        (None, None) => "There are no topics".into(),
    }
}

/// Returns the ids of the selected topics, by name.
fn matching(client: &mut Client, args: &Args) -> Result<BTreeMap<String, TopicId>, Error> {
    let list = args.topic.as_deref().map(IncludeList::new).transpose()?;
    let mut found = BTreeMap::new();
    for (name, topic) in client.metadata(None)?.topics {
        let id = TopicId(topic.id);
        let wanted = list.as_ref().is_none_or(|list| list.has(&name))
            && args.topic_id.as_ref().is_none_or(|wanted| *wanted == encode_id(id))
            && !(args.exclude_internal && topic.internal);
        if wanted {
            found.insert(name, id);
        }
    }
    Ok(found)
}

/// Parses `1:2,2:3` to the brokers of each partition.
fn assignments(list: &str) -> Result<Vec<Vec<BrokerId>>, Error> {
    let broker = |b: &str| {
        b.trim().parse().map(BrokerId).map_err(|_| failure!("--replica-assignment: {b:?} is not a broker id"))
    };
    let partitions: Vec<Vec<BrokerId>> =
        list.split(',').map(|p| p.split(':').map(broker).collect()).collect::<Result<_, _>>()?;
    for (index, brokers) in partitions.iter().enumerate() {
        if !repeated(brokers.iter().map(|b| b.0.to_string())).is_empty() {
            return Err(failure!("Partition replica lists may not contain duplicate entries: partition {index}"));
        }
        if brokers.len() != partitions[0].len() {
            return Err(failure!("Partition {index} has different replication factor: {}", brokers.len()));
        }
    }
    Ok(partitions)
}

fn create(client: &mut Client, args: &Args) -> ToolResult {
    let name = args.topic.as_deref().unwrap_or_default();
    if name.contains(['.', '_']) {
        print(&format!("{COLLISION}\n"));
    }
    let mut topic = NewTopic {
        name,
        partitions: args.partitions.unwrap_or(-1),
        replicas: args.replication_factor.unwrap_or(-1),
        assignments: Vec::new(),
        settings: Vec::new(),
    };
    if let Some(list) = &args.replica_assignment {
        if args.partitions.is_some() {
            return Err("--replica-assignment determines the number of partitions: remove --partitions".into());
        }
        topic.assignments = assignments(list)?;
        (topic.partitions, topic.replicas) = (-1, -1);
    }
    for setting in &args.config {
        let (key, value) = setting.split_once('=').ok_or(
            "requirement failed: Invalid topic config: all configs to be added must be in the format \"key=val\".",
        )?;
        topic.settings.push((key.trim(), value.trim()));
    }
    for topic in Admin::new(client).create_topics(&[topic], Mode::Apply)? {
        match topic.error_code {
            0 => print(&format!("Created topic {name}.\n")),
            TOPIC_ALREADY_EXISTS if args.if_not_exists => {}
            code => return Err(Error::refused(code, error_message(code, topic.error_message.as_ref()))),
        }
    }
    Ok(())
}

fn alter(client: &mut Client, args: &Args, names: &[String]) -> ToolResult {
    let count = args.partitions.unwrap_or_default();
    for name in names {
        let assigned = match &args.replica_assignment {
            None => None,
            Some(list) => {
                // The list has all partitions, the request only the new ones.
                let all = assignments(list)?;
                let known = partitions_of(client, name)?.len();
                Some(all.into_iter().skip(known).collect())
            }
        };
        let new = NewPartitions { topic: name, count, assignments: assigned };
        let results = Admin::new(client).create_partitions(&[new], Mode::Apply)?;
        results.iter().try_for_each(|r| check_code(r.error_code, r.error_message.as_ref()))?;
    }
    Ok(())
}

fn delete(client: &mut Client, names: &[String]) -> ToolResult {
    let results = Admin::new(client).delete_topics(names)?;
    results.iter().try_for_each(|r| check_code(r.error_code, r.error_message.as_ref()))
}

fn partitions_of(client: &mut Client, name: &str) -> Result<Vec<Partition>, Error> {
    let found = describe_topics(client, &[name.to_owned()], PARTITIONS_MAX)?;
    Ok(found.into_iter().flat_map(|t| t.partitions).collect())
}

/// Returns the settings of each topic, in the broker's order. Unless `with_defaults`, only those that are set.
fn settings(
    client: &mut Client,
    names: &[String],
    with_defaults: bool,
) -> Result<BTreeMap<String, Vec<(String, String)>>, Error> {
    let mut found = BTreeMap::new();
    for result in Admin::new(client).describe_configs(Kind::Topic, names, Some(&[]), Extra::Nothing)? {
        check_code(result.error_code, result.error_message.as_ref())?;
        let own = result.configs.iter().filter(|c| with_defaults || c.config_source != DEFAULT_CONFIG);

        found.insert(result.resource_name.to_string(), own.map(key_and_value).collect());
    }
    Ok(found)
}

fn list_of(brokers: &[BrokerId]) -> String {
    joined(brokers.iter().map(|b| b.0), ",")
}

/// Returns how many replicas a partition should have. New ones do not count before they have taken the place of others.
fn replication_factor(p: &Partition, moving: Option<&Reassignment>) -> usize {
    let added = moving.map_or(0, |moving| moving.adding.len());
    p.replica_nodes.len().saturating_sub(added)
}

fn describe(client: &mut Client, args: &Args) -> ToolResult {
    let ids = matching(client, args)?;
    if ids.is_empty() {
        let silent = args.if_exists || (args.topic.is_none() && args.topic_id.is_none());
        return if silent { Ok(()) } else { Err(missing(args)) };
    }
    let names: Vec<String> = ids.keys().cloned().collect();
    let filtered = args.under_replicated_partitions
        || args.unavailable_partitions
        || args.under_min_isr_partitions
        || args.at_min_isr_partitions;
    let counts_in_sync = args.under_min_isr_partitions || args.at_min_isr_partitions;
    // The default of `min.insync.replicas` differs between topics. The filters print no settings.
    let (settings, going_on) = (settings(client, &names, counts_in_sync)?, Admin::new(client).visible_reassignments()?);
    let minimums = if counts_in_sync { Minimums::ask(client, settings.values())? } else { Minimums::default() };
    let (mut out, mut without_leader) = (String::new(), Vec::new());
    for topic in describe_topics(client, &names, args.partition_size_limit_per_response)? {
        let name = topic.name.as_ref().map(|n| n.0.to_string()).unwrap_or_default();
        if topic.error_code != 0 {
            return Err(Error::refused(topic.error_code, error_message(topic.error_code, None)).about(name));
        }
        let own = settings.get(&name).map_or(&[][..], Vec::as_slice);
        if args.topics_with_overrides && own.is_empty() {
            continue;
        }
        let moving = |p: &Partition| going_on.get(&(name.clone(), p.partition_index));
        if !filtered {
            let replicas = topic.partitions.first().map_or(0, |p| replication_factor(p, moving(p)));
            let configs: Vec<String> = own.iter().map(|(k, v)| format!("{k}={v}")).collect();
            let _ = writeln!(
                out,
                "Topic: {name}\tTopicId: {}\tPartitionCount: {}\tReplicationFactor: {replicas}\tConfigs: {}",
                encode_id(TopicId(topic.topic_id)),
                topic.partitions.len(),
                printable(&configs.join(",")),
            );
        }
        let of_topic = minimums.of_topic(own);
        let mut partitions = topic.partitions;
        partitions.order_by_key(|p| p.partition_index);
        let is_shown = |p: &&Partition| {
            shows(args, p, replication_factor(p, moving(p)), minimums.standing(of_topic, p, moving(p)))
        };
        for p in partitions.iter().filter(|p| !args.topics_with_overrides && is_shown(p)) {
            describe_partition(&mut out, &name, p, moving(p));
            if p.leader_id.0 < 0 {
                without_leader.push((format!("{name}-{}", p.partition_index), p.replica_nodes.clone()));
            }
        }
    }
    print(&out);
    warn_of_removed_brokers(client, &without_leader);
    Ok(())
}

/// Names partitions that have no leader because their brokers were removed from the cluster. Kafka's tool does not, so
/// that goes to standard error.
fn warn_of_removed_brokers(client: &mut Client, without_leader: &[(String, Vec<BrokerId>)]) {
    if without_leader.is_empty() {
        return;
    }
    let removed = RemovedBrokers::ask(client);
    let explain = |(partition, replicas): &(String, Vec<BrokerId>)| {
        let replicas: Vec<i32> = replicas.iter().map(|id| id.0).collect();
        Some(format!("{partition}: {}", removed.explain(&replicas)?))
    };
    let lost: Vec<String> = without_leader.iter().filter_map(explain).collect();
    lost.iter().take(NAMED_MAX).for_each(|line| note(format_args!("WARNING: {line}")));
    if lost.len() > NAMED_MAX {
        note(format_args!("WARNING: the same is true of {} more partitions", lost.len() - NAMED_MAX));
    }
}

fn shows(args: &Args, p: &Partition, replicas: usize, standing: Standing) -> bool {
    let in_sync = p.isr_nodes.len();
    let wanted = [
        (args.under_replicated_partitions, in_sync < replicas),
        (args.unavailable_partitions, p.leader_id.0 < 0),
        (args.under_min_isr_partitions, p.leader_id.0 < 0 || standing == Standing::Under),
        (args.at_min_isr_partitions, standing == Standing::At),
    ];
    wanted.iter().all(|(asked, _)| !asked) || wanted.iter().any(|(asked, holds)| *asked && *holds)
}

fn describe_partition(out: &mut String, name: &str, p: &Partition, moving: Option<&Reassignment>) {
    let leader = if p.leader_id.0 < 0 { "none".to_owned() } else { p.leader_id.0.to_string() };
    let optional = |brokers: &Option<Vec<BrokerId>>| brokers.as_ref().map_or_else(|| "N/A".to_owned(), |b| list_of(b));

    let changes = moving.map_or_else(String::new, |moving| {
        format!(
            "\tAdding Replicas: {}\tRemoving Replicas: {}",
            joined(&moving.adding, ","),
            joined(&moving.removing, ",")
        )
    });
    let _ = writeln!(
        out,
        "\tTopic: {name}\tPartition: {}\tLeader: {leader}\tReplicas: {}\tIsr: {}{changes}\tElr: {}\tLastKnownElr: {}",
        p.partition_index,
        list_of(&p.replica_nodes),
        list_of(&p.isr_nodes),
        optional(&p.eligible_leader_replicas),
        optional(&p.last_known_elr),
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_assignments_are_parsed() {
        let read = assignments("1:2,2:3").expect("valid");
        assert_eq!(read, [vec![BrokerId(1), BrokerId(2)], vec![BrokerId(2), BrokerId(3)]]);
        for wrong in ["1:1", "1:2,3", "x", ""] {
            assert!(assignments(wrong).is_err(), "{wrong}");
        }
    }

    fn partition(leader: i32, replicas: &[i32], isr: &[i32]) -> Partition {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
        Partition::default().with_leader_id(leader.into()).with_replica_nodes(ids(replicas)).with_isr_nodes(ids(isr))
    }

    #[test]
    fn a_partition_is_described_as_kafkas_tool_does() {
        let moving = Reassignment { replicas: vec![4, 2, 1], adding: vec![4], removing: vec![1] };
        let table = [
            (
                partition(1, &[1, 2], &[1]).with_eligible_leader_replicas(Some(vec![BrokerId(2)])),
                None,
                "\tTopic: t\tPartition: 0\tLeader: 1\tReplicas: 1,2\tIsr: 1\tElr: 2\tLastKnownElr: ",
            ),
            (
                partition(-1, &[4, 2, 1], &[]).with_eligible_leader_replicas(None),
                Some(&moving),
                "\tTopic: t\tPartition: 0\tLeader: none\tReplicas: 4,2,1\tIsr: \tAdding Replicas: 4\
                 \tRemoving Replicas: 1\tElr: N/A\tLastKnownElr: ",
            ),
        ];
        for (partition, moving, expected) in table {
            let mut out = String::new();
            describe_partition(&mut out, "t", &partition.with_last_known_elr(Some(Vec::new())), moving);
            assert_eq!(out, format!("{expected}\n"));
        }
    }

    /// A partition is shown if one of the filters wants it.
    #[test]
    fn filters_look_at_replicas_that_are_in_sync() {
        let flags = ["under-replicated", "unavailable", "under-min-isr", "at-min-isr"];
        let moving = Reassignment { replicas: vec![1, 2, 3], adding: vec![3], removing: vec![] };
        let table = [
            (partition(1, &[1, 2, 3], &[1, 2, 3]), None, [false, false, false, false]),
            (partition(1, &[1, 2, 3], &[1, 2]), None, [true, false, false, true]),
            (partition(1, &[1, 2, 3], &[1]), None, [true, false, true, false]),
            (partition(-1, &[1, 2, 3], &[1, 2, 3]), None, [false, true, true, false]),
            (partition(1, &[1, 2, 3], &[1, 2]), Some(&moving), [false, false, false, true]),
        ];
        for (partition, moving, expected) in table {
            let shown = flags.map(|flag| {
                let line = format!("kafka-topics --bootstrap-server b:1 --describe --{flag}-partitions");
                let args = Args::try_parse_from(line.split(' ')).expect("valid");
                let minimums = Minimums::default();
                let settings = minimums.of_topic(&[("min.insync.replicas".to_owned(), "2".to_owned())]);
                shows(
                    &args,
                    &partition,
                    replication_factor(&partition, moving),
                    minimums.standing(settings, &partition, moving),
                )
            });
            assert_eq!(shown, expected, "{partition:?}");
        }
    }

    #[test]
    fn one_action_and_its_arguments_are_required() {
        let parse = |line: &str| Args::try_parse_from(format!("kafka-topics --bootstrap-server b:1 {line}").split(' '));
        for right in [
            "--create --topic a --replication-factor 1 --config b=c --if-not-exists",
            "--alter --topic a --partitions 2 --replica-assignment 1,2 --if-exists",
            "--describe --topic a --exclude-internal --under-replicated-partitions",
            "--delete --topic a --if-exists",
        ] {
            assert!(parse(right).is_ok(), "{right}");
        }
        // A flag that another action does not obey is never ignored.
        for wrong in [
            "--topic a",
            "--create",
            "--create --list --topic a",
            "--alter --topic a",
            "--alter --topic a --partitions 2 --config b=c",
            "--list --config a=b",
            "--delete --topic a --config b=c",
            "--delete --topic a --partitions 2",
            "--delete --topic a --under-replicated-partitions",
            "--create --topic a --if-exists",
        ] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
