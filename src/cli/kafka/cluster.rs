//! `kafka-cluster`: prints the id of a cluster and the addresses of its nodes, and unregisters brokers.

use super::connection::connect_options;
use super::{ToolResult, print};
use crate::table::{Layout, fixed};
use clap::{Parser, Subcommand};
use coreline_client::nodes::Listing;
use coreline_client::quorum::connect_to_any;
use coreline_client::{Admin, check_code};
use coreline_connection::{Client, ClientError};
use coreline_formats::Error;
use coreline_formats::cold::Order;
use kafka_protocol::messages::DescribeClusterResponse;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use std::path::PathBuf;

/// Print the cluster id and the endpoints of the nodes, and unregister brokers.
#[derive(Debug, Parser)]
#[command(name = "kafka-cluster", version, propagate_version = true)]
pub(super) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Print the id of the cluster.
    ClusterId {
        #[command(flatten)]
        nodes: Nodes,
    },
    /// Unregister a stopped broker from the cluster.
    Unregister {
        #[command(flatten)]
        nodes: Nodes,
        /// The node id of the broker.
        #[arg(long, short, value_name = "ID")]
        id: i32,
    },
    /// Print the address of each broker or, with --bootstrap-controller, of each controller.
    ListEndpoints {
        #[command(flatten)]
        nodes: Nodes,
        /// Also print fenced brokers, which are registered but not active.
        #[arg(long)]
        include_fenced_brokers: bool,
    },
}

/// Flags of all subcommands.
#[derive(Debug, clap::Args)]
struct Nodes {
    /// The brokers to connect to, separated by commas.
    #[arg(long, short, env = "CORELINE_BOOTSTRAP_SERVER", value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
    /// The controllers to connect to, separated by commas, instead of brokers.
    #[arg(long, short = 'C', value_name = "HOST:PORT")]
    bootstrap_controller: Option<String>,
    /// A properties file with settings of the client: client.id, request.timeout.ms, …
    #[arg(long, short, visible_alias = "config", env = "CORELINE_COMMAND_CONFIG", value_name = "FILE")]
    command_config: Option<PathBuf>,
}

impl Nodes {
    fn connect(&self) -> Result<Client, Error> {
        let options = connect_options(self.command_config.as_deref())?;
        connect_to_any(self.bootstrap_server.as_deref(), self.bootstrap_controller.as_deref(), &options)
    }

    fn describe(&self, with_fenced: bool) -> Result<DescribeClusterResponse, Error> {
        let listing = match self.bootstrap_controller {
            Some(_) => Listing::Controllers,
            None if with_fenced => Listing::RegisteredBrokers,
            None => Listing::ServingBrokers,
        };
        Admin::new(&mut self.connect()?).describe_nodes(listing)
    }
}

pub(super) fn run(args: &Args) -> ToolResult {
    match &args.command {
        Command::ClusterId { nodes } => {
            print(&format!("Cluster ID: {}\n", nodes.describe(false)?.cluster_id.as_str()));
        }
        Command::Unregister { nodes, id } => unregister(nodes, *id)?,
        Command::ListEndpoints { nodes, include_fenced_brokers } => {
            let are_controllers = nodes.bootstrap_controller.is_some();
            if are_controllers && *include_fenced_brokers {
                return Err(
                    "The option --include-fenced-brokers is only supported with --bootstrap-server option".into()
                );
            }
            let mut brokers = nodes.describe(*include_fenced_brokers)?.brokers;
            brokers.order_by_key(|broker| broker.broker_id.0);
            print(&table(&brokers, are_controllers));
        }
    }
    Ok(())
}

fn unregister(nodes: &Nodes, id: i32) -> ToolResult {
    let response = match Admin::new(&mut nodes.connect()?).unregister_broker(id) {
        Err(ClientError::Version { theirs: None, .. }) => {
            return Err("The target cluster does not support the broker unregistration API.".into());
        }
        response => response?,
    };
    check_code(response.error_code, response.error_message.as_ref())?;
    print(&format!("Broker {id} is no longer registered.\n"));
    if let Some(warning) = response.error_message.filter(|message| !message.is_empty()) {
        crate::terminal::note(format_args!("WARNING: {}", warning.as_str()));
    }
    Ok(())
}

fn table(nodes: &[DescribeClusterBroker], are_controllers: bool) -> String {
    let hosts = nodes.iter().map(|node| node.host.len()).max().unwrap_or(100);
    let racks = nodes.iter().filter_map(|node| Some(node.rack.as_ref()?.len())).max().unwrap_or(10);
    let columns = [
        fixed("ID", 10),
        fixed("HOST", hosts),
        fixed("PORT", 10),
        fixed("RACK", racks),
        fixed("STATE", 10).shown_if(!are_controllers),
        fixed("ENDPOINT_TYPE", 15),
    ];
    let row = |node: &DescribeClusterBroker| {
        let (id, port) = (node.broker_id.0.to_string(), node.port.to_string());
        let rack = node.rack.as_ref().map_or("null", |rack| rack.as_str());
        let state = if node.is_fenced { "fenced" } else { "unfenced" };
        let kind = if are_controllers { "controller" } else { "broker" };
        [&id, node.host.as_str(), &port, rack, state, kind].map(str::to_owned)
    };
    Layout::Padded.table(&columns, nodes.iter().map(row))
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::str_bytes;

    #[test]
    fn the_table_is_like_kafkas() {
        let node = |id: i32, host: &str, rack: Option<&str>| {
            DescribeClusterBroker::default()
                .with_broker_id(id.into())
                .with_host(str_bytes(host))
                .with_port(9092)
                .with_rack(rack.map(str_bytes))
        };
        let nodes = [node(1, "one", None), node(2, "second", Some("r2"))];
        let table = |nodes: &[DescribeClusterBroker], are_controllers| {
            let text = super::table(nodes, are_controllers);
            text.lines().map(|line| line.trim_end().to_owned()).collect::<Vec<_>>()
        };
        let brokers = [
            "ID         HOST   PORT       RACK STATE      ENDPOINT_TYPE",
            "1          one    9092       null unfenced   broker",
            "2          second 9092       r2 unfenced   broker",
        ];
        assert_eq!(table(&nodes, false), brokers);
        assert_eq!(table(&nodes[..1], true)[1], "1          one 9092       null       controller");
        // The last column is padded, too.
        assert!(super::table(&nodes, false).starts_with(&format!("{}  \n", brokers[0])));
    }

    #[test]
    fn short_flags_are_those_of_kafka() {
        let parse = |line: &str| Args::try_parse_from(line.split(' '));
        assert!(parse("c cluster-id -b b:1 -c f").is_ok() && parse("c unregister -C b:1 -i 3 --config f").is_ok());
        assert!(parse("c unregister -b b:1").is_err() && parse("c").is_err());
    }
}
