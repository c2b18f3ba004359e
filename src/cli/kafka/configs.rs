//! `kafka-configs`: prints and changes settings of topics, brokers, groups and client metrics, the quotas of users,
//! clients and addresses, and the credentials of SCRAM.
//!
//! | module | job |
//! | --- | --- |
//! | `entities` | whom or what a command is about |
//! | `clients` | quotas and credentials |

mod clients;
mod entities;

use super::connection::{NodesArgs, connect_options};
use super::{ToolResult, print};
use crate::client_config::read_properties;
use crate::secret_text::SecretText;
use clap::{ArgGroup, Parser};
use coreline_client::in_words::printable;
use coreline_client::settings::{Kind, is_set_on_entity};
use coreline_client::topic_changes::Mode;
use coreline_client::{Admin, error_message};
use coreline_connection::{Client, ConnectOptions, host_port};
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use entities::{EntityArgs, EntityType};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::PathBuf;

/// Kafka's names for the source of a value, in the order of their numbers, which begin at 1.
const SOURCES: [&str; 8] = [
    "DYNAMIC_TOPIC_CONFIG",
    "DYNAMIC_BROKER_CONFIG",
    "DYNAMIC_DEFAULT_BROKER_CONFIG",
    "STATIC_BROKER_CONFIG",
    "DEFAULT_CONFIG",
    "DYNAMIC_BROKER_LOGGER_CONFIG",
    "DYNAMIC_CLIENT_METRICS_CONFIG",
    "DYNAMIC_GROUP_CONFIG",
];

/// Describe and alter the settings of topics, brokers, groups and client metrics, as well as quotas and SCRAM
/// credentials.
#[derive(Debug, Parser)]
#[command(name = "kafka-configs", version)]
#[command(group(ArgGroup::new("action").required(true).args(["describe", "alter"])))]
pub(super) struct Args {
    #[command(flatten)]
    nodes: NodesArgs,
    /// A properties file with settings of the client: client.id, request.timeout.ms, security.protocol, …
    #[arg(long, env = "CORELINE_COMMAND_CONFIG", value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Print settings.
    #[arg(long)]
    describe: bool,
    /// Change settings.
    #[arg(long)]
    alter: bool,
    #[command(flatten)]
    entities: EntityArgs,
    /// Also print settings that have their default values.
    #[arg(long, requires = "describe")]
    all: bool,
    /// Settings to change: k1=v1,k2=[v1,v2]. For users, clients and IP addresses, these are quotas: producer_byte_rate,
    /// consumer_byte_rate, request_percentage, controller_mutation_rate, connection_creation_rate. For a user, also
    /// SCRAM-SHA-256=[iterations=8192,password=secret] or SCRAM-SHA-512=[…].
    #[arg(long, conflicts_with = "describe", value_name = "LIST")]
    add_config: Option<SecretText>,
    /// A properties file with settings to change. --add-config takes precedence.
    #[arg(long, conflicts_with = "describe", value_name = "FILE")]
    add_config_file: Option<PathBuf>,
    /// Settings to reset to their defaults: k1,k2.
    #[arg(long, conflicts_with = "describe", value_name = "LIST", value_delimiter = ',')]
    delete_config: Vec<String>,
}

/// What a command changes.
struct Changes {
    set: BTreeMap<String, String>,
    delete: Vec<String>,
}

/// Returns Kafka's name of a type, in the plural.
const fn plural(kind: Kind) -> &'static str {
    match kind {
        Kind::Topic => "topics",
        Kind::Broker => "brokers",
        Kind::BrokerLogger => "broker-loggers",
        Kind::ClientMetrics => "client-metrics",
        Kind::Group => "groups",
    }
}

/// Returns the name as Kafka's tool prints it for one entity: without the last letter.
fn singular(kind: Kind) -> &'static str {
    let name = plural(kind);
    &name[..name.len() - 1]
}

pub(super) fn run(args: &Args) -> ToolResult {
    let entities = args.entities.read(args.alter)?;
    let changes = args.alter.then(|| changes(args)).transpose()?;
    let options = connect_options(args.command_config.as_deref())?;
    let mut client = args.nodes.connect(&options)?;
    let EntityType::Resource(kind) = entities.types[0] else {
        return match &changes {
            Some(changes) => clients::alter(&mut client, &entities, changes),
            None => clients::describe(&mut client, &entities),
        };
    };
    let name = entities.names.into_iter().next();
    if let Some(changes) = &changes {
        let name = name.expect("checked with the flags");
        let mut own = own_node(&args.nodes, &mut client, &options, kind, &name)?;
        return alter(own.as_mut().unwrap_or(&mut client), changes, kind, &name);
    }
    let names = match name {
        Some(name) if !args.all && !all_names(&args.nodes, &mut client, &options, kind)?.contains(&name) => {
            print(&format!("The {} '{name}' doesn't exist and doesn't have dynamic config.\n", singular(kind)));
            return Ok(());
        }
        Some(name) => vec![name],
        None => all_names(&args.nodes, &mut client, &options, kind)?,
    };
    for name in names {
        let mut own = own_node(&args.nodes, &mut client, &options, kind, &name)?;
        describe(own.as_mut().unwrap_or(&mut client), kind, &name, args.all)?;
    }
    Ok(())
}

/// Connects to the node that an entity is: only that node knows its settings, and other brokers refuse to change them.
/// Returns `None` for everything else, which any node knows, and for nodes that are not there.
fn own_node(
    nodes: &NodesArgs,
    client: &mut Client,
    options: &ConnectOptions,
    kind: Kind,
    name: &str,
) -> Result<Option<Client>, Error> {
    if !matches!(kind, Kind::Broker | Kind::BrokerLogger) || name.is_empty() {
        return Ok(None);
    }
    let response = nodes.describe_cluster(client)?;
    let Some(broker) = response.brokers.iter().find(|b| b.broker_id.0.to_string() == name) else { return Ok(None) };
    let address = host_port(&broker.host, broker.port);
    Ok(Some(Client::connect(&address, options)?))
}

fn all_names(
    nodes: &NodesArgs,
    client: &mut Client,
    options: &ConnectOptions,
    kind: Kind,
) -> Result<Vec<String>, Error> {
    Ok(match kind {
        Kind::Topic => client.metadata(None)?.topics.into_keys().collect(),
        Kind::Broker | Kind::BrokerLogger => {
            let response = nodes.describe_cluster(client)?;
            let ids: BTreeSet<i32> = response.brokers.iter().map(|b| b.broker_id.0).gather();
            ids.into_iter().map(|id| id.to_string()).chain([String::new()]).collect()
        }
        Kind::ClientMetrics => Admin::new(client).configured(kind)?.into_iter().collect(),
        // Groups that exist, and groups that only have settings.
        Kind::Group => {
            let mut names = Admin::new(client).configured(kind)?;
            for broker in nodes.describe_cluster(client)?.brokers {
                let address = host_port(&broker.host, broker.port);
                let there = Admin::new(&mut Client::connect(&address, options)?).list_groups()?;
                names.extend(there.groups.iter().map(|g| g.group_id.0.to_string()));
            }
            names.into_iter().collect()
        }
    })
}

fn source_name(source: i8) -> &'static str {
    usize::try_from(source - 1).ok().and_then(|i| SOURCES.get(i)).copied().unwrap_or("UNKNOWN")
}

fn describe(client: &mut Client, kind: Kind, name: &str, all: bool) -> ToolResult {
    let mut out = match name {
        "" => format!("Default configs for {} in the cluster are:\n", plural(kind)),
        _ => {
            format!("{} configs for {} {} are:\n", if all { "All" } else { "Dynamic" }, singular(kind), printable(name))
        }
    };
    for c in Admin::new(client).settings(kind, name)? {
        if !all && !is_set_on_entity(kind, name, c.config_source) {
            continue;
        }
        let value = |v: &Option<kafka_protocol::protocol::StrBytes>| {
            v.as_ref().map_or_else(|| "null".to_owned(), |value| printable(value))
        };
        let synonym = |s: &kafka_protocol::messages::describe_configs_response::DescribeConfigsSynonym| {
            format!("{}:{}={}", source_name(s.source), s.name.as_str(), value(&s.value))
        };
        let synonyms: Vec<String> = c.synonyms.iter().map(synonym).collect();
        let _ = writeln!(
            out,
            "  {}={} sensitive={} synonyms={{{}}}",
            c.name.as_str(),
            value(&c.value),
            c.is_sensitive,
            synonyms.join(", ")
        );
    }
    print(&out);
    Ok(())
}

/// Parses `k1=v1,k2=[v1,v2]`. Values with commas stand in brackets. The message has nothing of the list, which may have
/// passwords.
fn parse_list(list: &str) -> Result<BTreeMap<String, String>, Error> {
    let wrong = "requirement failed: Invalid entity config: all configs to be added must be in the format \"key=val\" \
                 or  \"key=[val1,val2]\" to group values which contain commas.";
    let mut found = BTreeMap::new();
    let mut rest = list.trim();
    while !rest.is_empty() {
        let (key, after) = rest.split_once('=').ok_or(wrong)?;
        let (value, next) = match after.strip_prefix('[') {
            Some(bracketed) => bracketed.split_once(']').ok_or(wrong)?,
            None => after.find(',').map_or((after, ""), |at| after.split_at(at)),
        };
        if key.trim().is_empty() || key.contains(',') {
            return Err(wrong.into());
        }
        found.insert(key.trim().to_owned(), value.trim().to_owned());
        rest = next.strip_prefix(',').unwrap_or(next).trim();
    }
    Ok(found)
}

/// Reads what to change.
fn changes(args: &Args) -> Result<Changes, Error> {
    let mut set = args.add_config_file.as_deref().map(read_properties).transpose()?.unwrap_or_default();
    set.extend(args.add_config.as_ref().map(|list| parse_list(&list.0)).transpose()?.unwrap_or_default());
    let is_key = |key: &str| key.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    if let Some(wrong) = set.keys().find(|key| !is_key(key)) {
        // A password without brackets may look like another key.
        let has_password = set.keys().any(|key| clients::scram_hash(key).is_some());
        let shown = if has_password { "values with commas stand in brackets" } else { wrong };
        return Err(failure!("Invalid character found for config key: {shown}"));
    }
    if set.is_empty() && args.delete_config.is_empty() {
        return Err(
            "At least one of --add-config, --add-config-file, or --delete-config must be specified with --alter".into(),
        );
    }
    Ok(Changes { set, delete: args.delete_config.iter().map(|key| key.trim().to_owned()).collect() })
}

fn alter(client: &mut Client, Changes { set, delete }: &Changes, kind: Kind, name: &str) -> ToolResult {
    let changes = set.iter().map(|(key, value)| (key.as_str(), Some(value.as_str())));
    let changes = changes.chain(delete.iter().map(|key| (key.as_str(), None)));
    if let Some(refused) = Admin::new(client).change_settings(kind, name, changes, Mode::Apply)? {
        return Err(Error::refused(
            refused.error_code,
            error_message(refused.error_code, refused.error_message.as_ref()),
        ));
    }
    print_completed(plural(kind), name);
    Ok(())
}

/// Says that an entity was changed. `kind` is Kafka's name of its type, in the plural.
fn print_completed(kind: &str, name: &str) {
    print(&match name {
        "" => format!("Completed updating default config for {kind} in the cluster.\n"),
        _ => format!("Completed updating config for {} {name}.\n", &kind[..kind.len() - 1]),
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_with_commas_stand_in_brackets() {
        let read = parse_list("a=1,b=[x,y], c= 2 ").expect("valid");
        let pairs: Vec<(&str, &str)> = read.iter().map(|(k, v)| (k.as_str(), v.as_str())).collect();
        assert_eq!(pairs, [("a", "1"), ("b", "x,y"), ("c", "2")]);
        assert_eq!(parse_list("a=").expect("empty value")["a"], "");
        for wrong in ["a", "a=1,b", "a=[1", "=1"] {
            assert!(parse_list(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_description_takes_no_changes() {
        let parse = |action: &str, flag: &str| {
            let words = ["kafka-configs", "--bootstrap-server", "b:1", "--topic", "t", action, flag, "a=b"];
            Args::try_parse_from(words)
        };
        for flag in ["--add-config", "--add-config-file", "--delete-config"] {
            assert!(parse("--alter", flag).is_ok() && parse("--describe", flag).is_err(), "{flag}");
        }
    }

    #[test]
    fn errors_have_no_password() {
        let read = |list: &str| {
            let words = ["kafka-configs", "--bootstrap-server", "b:1", "--alter", "--user", "a", "--add-config", list];
            let args = Args::try_parse_from(words).expect("valid flags");
            assert!(!format!("{args:?}").contains("hunter"));
            changes(&args).map(|changes| changes.set.into_iter().collect::<Vec<_>>())
        };
        let pair = ("SCRAM-SHA-256".to_owned(), "iterations=8192,password=hunter2".to_owned());
        assert_eq!(read("SCRAM-SHA-256=[iterations=8192,password=hunter2]"), Ok(vec![pair]));
        for wrong in
            ["SCRAM-SHA-256=password=a,hunter2", "SCRAM-SHA-256=[password=hunter2", "SCRAM-SHA-256=a,hunter!=2"]
        {
            assert!(read(wrong).is_err_and(|error| !error.message().contains("hunter")), "{wrong}");
        }
        assert!(read("a!=b").is_err_and(|error| error.message().ends_with("config key: a!")));
    }
}
