//! `kafka-log-dirs`: prints the partitions in the brokers' data directories, with their sizes.

use super::connection::ConnectionArgs;
use super::java_exceptions::in_words;
use super::{ToolResult, print};
use crate::table::joined;
use clap::Parser;
use coreline_client::nodes::Listing;
use coreline_client::{Admin, error_name};
use coreline_connection::{Client, host_port};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::{Error, failure};
use kafka_protocol::messages::DescribeLogDirsResponse;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Print the partitions in the brokers' data directories, and their sizes.
#[derive(Debug, Parser)]
#[command(name = "kafka-log-dirs", version)]
pub(super) struct Args {
    #[command(flatten)]
    connection: ConnectionArgs,
    /// Print the directories.
    #[arg(long, required = true)]
    describe: bool,
    /// Only these topics, separated by commas.
    #[arg(long, value_delimiter = ',')]
    topic_list: Vec<String>,
    /// Only these brokers, separated by commas.
    #[arg(long, value_delimiter = ',')]
    broker_list: Vec<i32>,
}

pub(super) fn run(args: &Args) -> ToolResult {
    let options = args.connection.options()?;
    let mut client = Client::connect(&args.connection.bootstrap_server, &options)?;
    let response = Admin::new(&mut client).describe_cluster(Listing::ServingBrokers)?;
    let mut brokers: BTreeMap<i32, String> =
        response.brokers.iter().map(|b| (b.broker_id.0, host_port(&b.host, b.port))).gather();
    let unknown = joined(args.broker_list.iter().filter(|id| !brokers.contains_key(id)), ",");
    if !unknown.is_empty() {
        let known = joined(brokers.keys(), ",");
        return Err(failure!(
            "ERROR: The given brokers do not exist from --broker-list: {unknown}. Current existent brokers: {known}"
        ));
    }
    brokers.retain(|id, _| args.broker_list.is_empty() || args.broker_list.contains(id));
    print("Querying brokers for log directories information\n");
    let mut described = Vec::new();
    for (id, address) in &brokers {
        described.push(json!({ "broker": id, "logDirs": directories(&mut Client::connect(address, &options)?, &args.topic_list)? }));
    }
    print(&format!("Received log directory information from brokers {}\n", joined(brokers.keys(), ",")));
    print(&format!("{}\n", json!({ "brokers": described, "version": 1 })));
    Ok(())
}

fn directories(client: &mut Client, topics: &[String]) -> Result<Vec<Value>, Error> {
    let mut wanted = None;
    if !topics.is_empty() {
        let cluster = client.metadata(None)?;
        let known = topics.iter().filter_map(|name| {
            let partitions: Vec<i32> = (0..).zip(&cluster.topics.get(name)?.leaders).map(|(index, _)| index).collect();
            Some((name.as_str(), partitions))
        });
        wanted = Some(known.collect());
    }
    let response = Admin::new(client).describe_log_dirs(wanted)?;
    check(&response)?;
    let directory = |d: &kafka_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult| {
        let partition =
            |topic: &str, p: &kafka_protocol::messages::describe_log_dirs_response::DescribeLogDirsPartition| {
                json!({ "partition": format!("{topic}-{}", p.partition_index), "size": p.partition_size,
                    "offsetLag": p.offset_lag, "isFuture": p.is_future_key })
            };
        let partitions: Vec<Value> =
            d.topics.iter().flat_map(|t| t.partitions.iter().map(|p| partition(t.name.0.as_str(), p))).collect();
        let error = if d.error_code == 0 { Value::Null } else { error_name(d.error_code).into() };
        json!({ "partitions": partitions, "error": error, "logDir": d.log_dir.as_str() })
    };
    Ok(response.results.iter().map(directory).collect())
}

/// Refuses an answer without a directory: each broker has one, so the user may not describe the cluster. Brokers of Kafka
/// before 3.2 do not say why.
fn check(response: &DescribeLogDirsResponse) -> ToolResult {
    let code = match response.error_code {
        _ if !response.results.is_empty() => return Ok(()),
        0 => ErrorCode::ClusterAuthorizationFailed.code(),
        code => code,
    };
    Err(Error::refused(code, in_words(code, None)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;

    #[test]
    fn a_broker_without_directories_refuses_to_tell_them() {
        let checked = |code: i16| check(&DescribeLogDirsResponse::default().with_error_code(code));
        let refused = "org.apache.kafka.common.errors.ClusterAuthorizationException: Cluster authorization failed.";
        for code in [0, ErrorCode::ClusterAuthorizationFailed.code()] {
            assert_eq!(checked(code), Err(Error::refused(ErrorCode::ClusterAuthorizationFailed.code(), refused)));
        }
        let one = DescribeLogDirsResponse::default().with_results(vec![DescribeLogDirsResult::default()]);
        assert_eq!(check(&one), Ok(()));
    }
}
