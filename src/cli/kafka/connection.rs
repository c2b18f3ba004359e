//! The flags with which the administrative tools connect to a cluster.

use crate::client_config::{options_of_file, servers_of_file};
use coreline_client::Admin;
use coreline_client::nodes::Listing;
use coreline_client::quorum::connect_to_any;
use coreline_connection::{Client, ConnectOptions};
use coreline_formats::Error;
use kafka_protocol::messages::DescribeClusterResponse;
use std::path::{Path, PathBuf};

/// Flags of all tools that administer a cluster.
#[derive(Debug, clap::Args)]
pub(super) struct ConnectionArgs {
    /// The brokers to connect to, separated by commas.
    #[arg(long, env = "CORELINE_BOOTSTRAP_SERVER", value_name = "HOST:PORT")]
    pub(super) bootstrap_server: String,
    /// A properties file with settings of the client: client.id, request.timeout.ms, security.protocol, …
    #[arg(long, env = "CORELINE_COMMAND_CONFIG", value_name = "FILE")]
    pub(super) command_config: Option<PathBuf>,
}

impl ConnectionArgs {
    /// Returns the settings of all connections of the tool.
    pub(super) fn options(&self) -> Result<ConnectOptions, Error> {
        connect_options(self.command_config.as_deref())
    }

    /// Connects to the first broker that answers.
    pub(super) fn connect(&self) -> Result<Client, Error> {
        Ok(Client::connect(&self.bootstrap_server, self.options()?)?)
    }
}

/// Whom to connect to, for tools that ask brokers or controllers.
#[derive(Debug, clap::Args)]
pub(super) struct NodesArgs {
    /// The brokers to connect to, separated by commas. Without this flag and --bootstrap-controller, those in the
    /// environment variable CORELINE_BOOTSTRAP_SERVER.
    #[arg(long, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
    /// The controllers to connect to, separated by commas, instead of brokers.
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "bootstrap_server")]
    bootstrap_controller: Option<String>,
}

impl NodesArgs {
    /// Returns true if the tool asks controllers.
    pub(super) const fn are_controllers(&self) -> bool {
        self.bootstrap_controller.is_some()
    }

    /// Connects to the first broker that answers, or to the active controller.
    pub(super) fn connect(&self, options: &ConnectOptions) -> Result<Client, Error> {
        // Not by clap: for it, the variable would be a flag, beside which there may be no controllers.
        let usual = std::env::var("CORELINE_BOOTSTRAP_SERVER").ok().or_else(servers_of_file);
        let brokers = self.bootstrap_server.as_deref().or(usual.as_deref());
        connect_to_any(brokers, self.bootstrap_controller.as_deref(), options)
    }

    /// Asks for the nodes of the cluster: the brokers, or the controllers.
    pub(super) fn describe_cluster(&self, client: &mut Client) -> Result<DescribeClusterResponse, Error> {
        if self.are_controllers() {
            return Admin::new(client).describe_nodes(Listing::Controllers);
        }
        Ok(Admin::new(client).describe_cluster(Listing::ServingBrokers)?)
    }
}

/// Returns the settings of all connections of a tool with this `--command-config`.
pub(super) fn connect_options(command_config: Option<&Path>) -> Result<ConnectOptions, Error> {
    options_of_file(command_config, super::TIMEOUT.into())
}
