//! `kafka-groups`: prints the groups of all types.

use super::connection::ConnectionArgs;
use super::{ToolResult, print};
use crate::table::{Layout, fit, fixed};
use clap::Parser;
use coreline_client::groups::Groups;

/// List groups of all types.
#[derive(Debug, Parser)]
#[command(name = "kafka-groups", version)]
pub(super) struct Args {
    #[command(flatten)]
    connection: ConnectionArgs,
    /// List the groups.
    #[arg(long, required = true)]
    list: bool,
    /// Only consumer groups: those of type consumer, and classic groups with the protocol consumer.
    #[arg(long, conflicts_with_all = ["group_type", "protocol"])]
    consumer: bool,
    /// Only share groups.
    #[arg(long, conflicts_with_all = ["consumer", "group_type", "protocol", "streams"])]
    share: bool,
    /// Only Streams groups.
    #[arg(long, conflicts_with_all = ["consumer", "group_type", "protocol"])]
    streams: bool,
    /// Only groups of this type: classic, consumer, …
    #[arg(long)]
    group_type: Option<String>,
    /// Only groups of this protocol.
    #[arg(long)]
    protocol: Option<String>,
}

pub(super) fn run(args: &Args) -> ToolResult {
    let mut groups = Groups::connect(&args.connection.bootstrap_server, args.connection.options()?)?;
    let mut found = groups.list(&[], &[])?;
    found.retain(|g| !args.consumer || g.is_of_consumers());
    found.retain(|g| !args.share || g.kind == "Share");
    found.retain(|g| !args.streams || g.kind == "Streams");
    found.retain(|g| args.group_type.as_ref().is_none_or(|t| t.eq_ignore_ascii_case(&g.kind)));
    found.retain(|g| args.protocol.as_ref().is_none_or(|p| *p == g.protocol));
    let columns = [fit("GROUP", 20), fixed("TYPE", 20), fixed("PROTOCOL", 20)];
    print(&Layout::Padded.table(&columns, found.into_iter().map(|g| [g.group, g.kind, g.protocol])));
    Ok(())
}
