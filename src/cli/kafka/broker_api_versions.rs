//! `kafka-broker-api-versions`: prints the APIs and versions that each broker supports, and the highest one that
//! Coreline knows.

use super::connection::ConnectionArgs;
use super::{ToolResult, print};
use clap::Parser;
use coreline_client::Admin;
use coreline_client::nodes::Listing;
use coreline_connection::Client;
use coreline_formats::cold::Order;
use coreline_formats::protocol::Api;
use std::fmt::Write as _;

/// Print the APIs and versions that the brokers support.
#[derive(Debug, Parser)]
#[command(name = "kafka-broker-api-versions", version)]
pub(super) struct Args {
    #[command(flatten)]
    connection: ConnectionArgs,
}

pub(super) fn run(args: &Args) -> ToolResult {
    let options = args.connection.options()?;
    let mut client = Client::connect(&args.connection.bootstrap_server, &options)?;
    let mut brokers = Admin::new(&mut client).describe_cluster(Listing::ServingBrokers)?.brokers;
    brokers.order_by_key(|b| b.broker_id.0);
    for broker in brokers {
        let address = format!("{}:{}", broker.host.as_str(), broker.port);
        let supported_versions = Client::connect(&address, &options)?.supported_versions();
        let rack = broker.rack.as_ref().map_or_else(|| "null".to_owned(), ToString::to_string);
        let (id, fenced) = (broker.broker_id.0, broker.is_fenced);
        let mut out = format!("{address} (id: {id} rack: {rack} isFenced: {fenced}) -> (\n");
        let lines: Vec<String> = supported_versions.into_iter().map(|(key, min, max)| line(key, min, max)).collect();
        let _ = writeln!(out, "{}\n)", lines.join(",\n"));
        print(&out);
    }
    Ok(())
}

fn line(key: i16, min: i16, max: i16) -> String {
    let range = if min == max { min.to_string() } else { format!("{min} to {max}") };
    let Some(api) = Api::find(key) else {
        return format!("\tUNKNOWN({key}): {range} [unusable: node too new]");
    };
    let usable = max.min(api.max);
    let verdict = if usable < min {
        "[unusable: node too new]".to_owned()
    } else if usable < api.min {
        "[unusable: node too old]".to_owned()
    } else {
        format!("[usable: {usable}]")
    };
    format!("\t{}({key}): {range} {verdict}", api.key.name())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_formatted_like_kafkas() {
        assert_eq!(line(3, 0, 13), "\tMetadata(3): 0 to 13 [usable: 13]");
        assert_eq!(line(61, 0, 0), "\tDescribeProducers(61): 0 [usable: 0]");
        assert_eq!(line(88, 0, 0), "\tStreamsGroupHeartbeat(88): 0 [usable: 0]");
        assert_eq!(line(3, 100, 101), "\tMetadata(3): 100 to 101 [unusable: node too new]");
        assert_eq!(line(9999, 0, 1), "\tUNKNOWN(9999): 0 to 1 [unusable: node too new]");
    }
}
