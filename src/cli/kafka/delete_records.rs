//! `kafka-delete-records`: deletes the records of partitions before the offsets that a file names.

use super::connection::ConnectionArgs;
use super::java_exceptions::class_name;
use super::{ToolResult, print};
use crate::terminal::note;
use crate::text_input::read_file;
use clap::Parser;
use coreline_client::topic_changes::FirstOffsets;
use coreline_client::{Admin, repeated};
use coreline_connection::{Client, ConnectOptions};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::{Error, failure};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// Delete the records of partitions before the given offsets.
#[derive(Debug, Parser)]
#[command(name = "kafka-delete-records", version)]
pub(super) struct Args {
    #[command(flatten)]
    connection: ConnectionArgs,
    /// The first offset to keep in each partition: {"partitions": [{"topic": "foo", "partition": 1, "offset": 1}], "version": 1};
    /// -1 deletes all records.
    #[arg(long, value_name = "FILE")]
    offset_json_file: PathBuf,
}

/// Topic, partition, and the first offset to keep.
type Wanted = (String, i32, i64);

/// The new log start offset of each partition, or Kafka's error code.
type Outcomes = BTreeMap<(String, i32), Result<i64, i16>>;

pub(super) fn run(args: &Args) -> ToolResult {
    let path = &args.offset_json_file;
    let json = read_file(path).map_err(|error| error.reworded(|why| format!("Unable to read file {why}")))?;
    let wanted = parse(&json)?;
    let options = args.connection.options()?;
    let mut client = Client::connect(&args.connection.bootstrap_server, &options)?;
    print("Executing records delete operation\n");
    let found = delete(&mut client, &options, &wanted)?;
    print("Records delete operation completed:\n");
    for (topic, partition, _) in &wanted {
        let outcome = match found.get(&(topic.clone(), *partition)) {
            Some(Ok(start)) => format!("low_watermark: {start}"),
            Some(Err(code)) => format!("error: {}", exception(*code)),
            None => format!("error: {}", exception(ErrorCode::UnknownTopicOrPartition.code())),
        };
        print(&format!("partition: {topic}-{partition}\t{outcome}\n"));
    }
    Ok(())
}

/// Returns the Java exception that Kafka's tool prints for an error code.
fn exception(code: i16) -> String {
    let Some(known) = ErrorCode::from_code(code) else { return format!("error code {code}") };
    let message = match known {
        ErrorCode::OffsetOutOfRange => {
            "The requested offset is not within the range of offsets maintained by the server."
        }
        ErrorCode::UnknownTopicOrPartition => "This server does not host this topic-partition.",
        ErrorCode::InvalidTopicException => "The request attempted to perform an operation on an invalid topic.",
        _ => known.text(),
    };
    format!("{}: {message}", class_name(known))
}

fn parse(json: &str) -> Result<Vec<Wanted>, Error> {
    let root: Value = serde_json::from_str(json).map_err(|_| failure!("The input string is not a valid JSON"))?;
    match root.get("version").map(|v| (v, v.as_i64())) {
        None | Some((_, Some(1))) => {}
        Some((version, _)) => return Err(failure!("Not supported version field value {version}")),
    }
    let partitions = root.get("partitions").and_then(Value::as_array).ok_or("Missing partitions field")?;
    let one = |entry: &Value| {
        let number = |key: &str| entry.get(key).and_then(Value::as_i64);
        let index = number("partition").and_then(|n| i32::try_from(n).ok());
        let topic = entry.get("topic").and_then(Value::as_str).map(str::to_owned);
        let wanted = topic.zip(index).zip(number("offset"));
        let ((topic, index), offset) =
            wanted.ok_or_else(|| failure!("{entry}: expected \"topic\", \"partition\" and \"offset\""))?;
        Ok((topic, index, offset))
    };
    let wanted = partitions.iter().map(one).collect::<Result<Vec<Wanted>, Error>>()?;
    let twice = repeated(wanted.iter().map(|(topic, index, _)| format!("{topic}-{index}")));
    if twice.is_empty() {
        return Ok(wanted);
    }
    Err(failure!("Offset json file contains duplicate topic partitions: {}", twice.join(",")))
}

/// Sends DeleteRecords to the leaders. The result leaves out partitions without a leader.
fn delete(client: &mut Client, options: &ConnectOptions, wanted: &[Wanted]) -> Result<Outcomes, Error> {
    let cluster = client.metadata(None)?;
    let mut by_leader: BTreeMap<String, FirstOffsets<'_>> = BTreeMap::new();
    for (topic, index, offset) in wanted {
        let leader = cluster.leader_of(topic, *index);
        if let Some(address) = leader.and_then(|leader| cluster.address_of(leader)) {
            by_leader.entry(address.to_owned()).or_default().entry(topic.as_str()).or_default().push((*index, *offset));
        }
    }
    let mut found = Outcomes::new();
    for (address, topics) in by_leader {
        for (name, partitions) in &topics {
            // The outcome unless the broker answers. The outcomes of other brokers are printed in any case.
            let silent: Result<i64, i16> = Err(ErrorCode::NetworkException.code());
            found.extend(partitions.iter().map(|(index, _)| (((*name).to_owned(), *index), silent)));
        }
        let connected = Client::connect(&address, options);
        let results = match connected.and_then(|mut client| Admin::new(&mut client).delete_records(&topics)) {
            Ok(results) => results,
            Err(error) => {
                note(error);
                continue;
            }
        };
        for topic in &results {
            for p in &topic.partitions {
                let outcome = if p.error_code == 0 { Ok(p.low_watermark) } else { Err(p.error_code) };
                found.insert((topic.name.0.to_string(), p.partition_index), outcome);
            }
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_parsed_like_kafkas_tool() {
        let two = r#"{"version": 1, "partitions": [{"topic": "a", "partition": 0, "offset": 5},
                      {"topic": "a", "partition": 1, "offset": -1}]}"#;
        assert_eq!(parse(two).expect("valid"), [("a".to_owned(), 0, 5), ("a".to_owned(), 1, -1)]);
        let table = [
            ("nonsense", "The input string is not a valid JSON"),
            (r#"{"version": 2, "partitions": []}"#, "Not supported version field value 2"),
            (r#"{"version": 1}"#, "Missing partitions field"),
            (
                r#"{"partitions": [{"topic": "a", "partition": 0, "offset": 5}, {"topic": "a", "partition": 0, "offset": 6}]}"#,
                "Offset json file contains duplicate topic partitions: a-0",
            ),
        ];
        for (json, problem) in table {
            assert_eq!(parse(json).expect_err("refused").message(), problem);
        }
        assert!(
            parse(r#"{"partitions": [{"topic": "a", "partition": 0}]}"#).is_err_and(|e| e.message().contains("offset"))
        );
    }

    #[test]
    fn errors_are_named_as_in_java() {
        let range = "org.apache.kafka.common.errors.OffsetOutOfRangeException: The requested offset is not within the \
                     range of offsets maintained by the server.";
        assert_eq!(exception(ErrorCode::OffsetOutOfRange.code()), range);
        assert!(exception(ErrorCode::InvalidTopicException.code()).contains("errors.InvalidTopicException: "));
    }
}
