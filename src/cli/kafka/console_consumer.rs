//! `kafka-console-consumer`: prints the records of topics, either as a member of a group or without one.

use super::client_config::{ClientConfig, read_settings};
use super::consumer_config::{ConsumerConfig, topics};
use super::message_formatter::Formatter;
use super::{ToolResult, print};
use crate::record_printer::{Limits, Source, Stop, print_records};
use crate::terminal::note;
use clap::Parser;
use coreline_client::Trouble;
use coreline_client::fetched_records::{Fetched, Record};
use coreline_client::leaders::Leaders;
use coreline_client::record_reader::{IsolationLevel, Reader, Start};
use coreline_connection::OffsetSpec;
use std::io::{ErrorKind, Write};
use std::path::PathBuf;
use std::time::Duration;

/// Print the records of a topic.
#[derive(Debug, Parser)]
#[command(name = "kafka-console-consumer", version)]
pub(super) struct Args {
    /// The brokers to connect to, separated by commas.
    #[arg(long, env = "CORELINE_BOOTSTRAP_SERVER", value_name = "HOST:PORT")]
    bootstrap_server: String,
    /// The topic. The broker creates a missing topic if auto.create.topics.enable is set.
    #[arg(long, required_unless_present = "include")]
    topic: Option<String>,
    /// Read all topics whose names match this regular expression, also those that are created later.
    #[arg(long, alias = "whitelist", value_name = "REGEX", conflicts_with_all = ["topic", "partition", "offset"])]
    include: Option<String>,
    /// Read only this partition.
    #[arg(long)]
    partition: Option<i32>,
    /// Where to start: earliest, latest, or an offset.
    #[arg(long, requires = "partition", conflicts_with = "from_beginning")]
    offset: Option<String>,
    /// Consume as a member of this consumer group: share the partitions with its other members, and start at the
    /// committed offsets.
    #[arg(long, conflicts_with_all = ["partition", "offset"])]
    group: Option<String>,
    /// Start with the earliest record instead of the latest. With --group, this applies to partitions without a
    /// committed offset.
    #[arg(long)]
    from_beginning: bool,
    /// Stop after this number of records; -1 means no limit.
    #[arg(long, allow_hyphen_values = true)]
    max_messages: Option<i64>,
    /// Stop if no record arrives for this time; -1 means no timeout.
    #[arg(long, allow_hyphen_values = true)]
    timeout_ms: Option<i64>,
    /// The isolation level; by default read_uncommitted.
    #[arg(long, value_enum)]
    isolation_level: Option<IsolationLevel>,
    /// Kafka's class name of the formatter: DefaultMessageFormatter, LoggingMessageFormatter, NoOpMessageFormatter to
    /// print nothing; for the internal topics, OffsetsMessageFormatter, GroupMetadataMessageFormatter or
    /// TransactionLogMessageFormatter.
    #[arg(long, value_name = "CLASS", default_value = "org.apache.kafka.tools.consumer.DefaultMessageFormatter")]
    formatter: String,
    /// Settings of the output, as name=value: print.timestamp, print.partition, print.offset, print.delivery,
    /// print.epoch, print.headers, print.key, print.value, key.separator, line.separator, headers.separator,
    /// null.literal, key.deserializer, value.deserializer, headers.deserializer. May be repeated.
    #[arg(long, visible_alias = "property", value_name = "NAME=VALUE")]
    formatter_property: Vec<String>,
    /// A properties file with settings of the output. --formatter-property takes precedence.
    #[arg(long, value_name = "FILE")]
    formatter_config: Option<PathBuf>,
    /// Kafka's class name of the deserializer for keys.
    #[arg(long, value_name = "CLASS")]
    key_deserializer: Option<String>,
    /// Kafka's class name of the deserializer for values.
    #[arg(long, value_name = "CLASS")]
    value_deserializer: Option<String>,
    /// Skip records that the formatter or a deserializer cannot process, instead of stopping.
    #[arg(long)]
    skip_message_on_error: bool,
    /// Settings of the consumer, as name=value: auto.commit.interval.ms, auto.offset.reset, client.id,
    /// enable.auto.commit, group.id, isolation.level, max.partition.fetch.bytes, request.timeout.ms,
    /// session.timeout.ms. May be repeated.
    #[arg(long, visible_alias = "consumer-property", value_name = "NAME=VALUE")]
    command_property: Vec<String>,
    /// A properties file with settings of the consumer. --command-property takes precedence.
    #[arg(long, visible_alias = "consumer.config", env = "CORELINE_COMMAND_CONFIG", value_name = "FILE")]
    command_config: Option<PathBuf>,
    /// Print shutdown_complete at the end, for Kafka's system tests.
    #[arg(long)]
    enable_systest_events: bool,
}

pub(super) fn run(args: &Args) -> ToolResult {
    let formatter = formatter(args)?;
    let group = group(args)?;
    let config = consumer_config(args)?;
    let start = start(args, config.otherwise)?;
    let stop = Stop::on_signals_and_closed_output()?;
    let mut count = 0;
    let source = match &group {
        Some(group) => join(args, &config, group),
        None => read_partitions(args, &config, start),
    };
    let done = source.and_then(|source| consume(args, source, &formatter, &stop, &mut count));
    note(format_args!("Processed a total of {count} messages"));
    if args.enable_systest_events {
        print("shutdown_complete\n");
    }
    done
}

fn formatter(args: &Args) -> Result<Formatter, String> {
    let file = args.formatter_config.as_deref();
    let mut properties = read_settings(file, "--formatter-property", &args.formatter_property)?;
    let flags = [("key.deserializer", &args.key_deserializer), ("value.deserializer", &args.value_deserializer)];
    properties.extend(flags.into_iter().filter_map(|(name, class)| Some((name.to_owned(), class.clone()?))));
    Formatter::new(&args.formatter, &properties)
}

/// Returns the group. The flag, a property and the file may all name it, but must agree.
fn group(args: &Args) -> Result<Option<String>, String> {
    let of_file = ClientConfig::read(args.command_config.as_deref(), &[])?.take("group.id");
    let of_property = ClientConfig::read(None, &args.command_property)?.take("group.id");
    let mut given: Vec<String> = [args.group.clone(), of_file, of_property].into_iter().flatten().collect();
    given.sort();
    given.dedup();
    if given.len() > 1 {
        return Err(format!(
            "The group ids provided in different places (directly using '--group', via '--command-property', or via \
             '--command-config') do not match. Detected group ids: '{}'",
            given.join("', '")
        ));
    }
    if !given.is_empty() && args.partition.is_some() {
        return Err("Options group and partition cannot be specified together.".to_owned());
    }
    Ok(given.pop())
}

/// Returns the settings of the consumer. A flag takes precedence over a property, and a property over the flag's
/// default.
fn consumer_config(args: &Args) -> Result<ConsumerConfig, String> {
    let config = ClientConfig::read(args.command_config.as_deref(), &args.command_property)?;
    let reset = config.get("auto.offset.reset").unwrap_or("earliest");
    if args.from_beginning && reset != "earliest" {
        return Err(format!(
            "Can't simultaneously specify --from-beginning and 'auto.offset.reset={reset}', please remove one option"
        ));
    }
    let otherwise = if args.from_beginning { OffsetSpec::Earliest } else { OffsetSpec::Latest };
    let mut config = ConsumerConfig::new(config, "console-consumer", otherwise)?;
    config.isolation_level = args.isolation_level.unwrap_or(config.isolation_level);
    Ok(config)
}

fn start(args: &Args, otherwise: OffsetSpec) -> Result<Start, String> {
    let Some(text) = &args.offset else { return Ok(Start::Spec(otherwise)) };
    match text.to_lowercase().as_str() {
        "earliest" => Ok(Start::Spec(OffsetSpec::Earliest)),
        "latest" => Ok(Start::Spec(OffsetSpec::Latest)),
        _ => text.parse().ok().filter(|offset| *offset >= 0).map(Start::Offset).ok_or_else(|| {
            format!(
                "The provided offset value '{text}' is incorrect. Valid values are 'earliest', 'latest', or a \
                 non-negative long."
            )
        }),
    }
}

fn join(args: &Args, config: &ConsumerConfig, group: &str) -> Result<Source, String> {
    let mut leaders = Leaders::connect(&args.bootstrap_server, &config.connection)?;
    let topics = topics(&mut leaders, args.topic.as_deref(), args.include.as_deref())?;
    config.join(&args.bootstrap_server, leaders, topics, group).map(|reader| Source::Group(Box::new(reader)))
}

/// Reads all partitions of the topics, or one partition, without a group.
fn read_partitions(args: &Args, config: &ConsumerConfig, start: Start) -> Result<Source, String> {
    let mut leaders = Leaders::connect(&args.bootstrap_server, &config.connection)?;
    if let (Some(topic), Some(partition)) = (&args.topic, args.partition) {
        let count = leaders.wait_for(topic)?;
        if !(0..count).contains(&partition) {
            return Err(format!("partition {partition}: {topic} has partitions 0 to {}", count - 1));
        }
        let mut reader = Reader::new(leaders, config.read_options());
        reader.assign(vec![(topic.clone(), partition)], start);
        return Ok(Source::Partitions(Box::new(reader)));
    }
    let topics = topics(&mut leaders, args.topic.as_deref(), args.include.as_deref())?;
    let partitions = match leaders.partitions(&topics) {
        Err(Trouble::Passing(why)) => {
            tracing::warn!("{why}; waiting for the topic");
            Vec::new()
        }
        found => found?,
    };
    let mut reader = Reader::new(leaders, config.read_options());
    reader.assign(partitions, start);
    reader.follow(topics);
    Ok(Source::Partitions(Box::new(reader)))
}

/// Prints records until a limit is reached or `stop` asks for the end.
fn consume(args: &Args, mut source: Source, formatter: &Formatter, stop: &Stop, count: &mut u64) -> ToolResult {
    let limits = Limits {
        records: args.max_messages.and_then(|max| u64::try_from(max).ok()),
        idle: args.timeout_ms.and_then(|ms| u64::try_from(ms).ok()).map(Duration::from_millis),
        ..Limits::default()
    };
    let mut write = |out: &mut dyn Write, part: &Fetched, record: &Record| match formatter.write(out, part, record) {
        Err(error) if error.kind() == ErrorKind::InvalidData && args.skip_message_on_error => {
            tracing::error!("Error processing message, skipping this message: {error}");
            Ok(())
        }
        done => done,
    };
    print_records(&mut source, limits, stop, &mut write, count)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn try_args(line: &str) -> Result<Args, clap::Error> {
        let line = format!("c --bootstrap-server b:1 {line}");
        Args::try_parse_from(line.split_whitespace())
    }

    fn args(line: &str) -> Args {
        try_args(&format!("--topic t {line}")).expect("valid")
    }

    #[test]
    fn flags_choose_the_start_offset() {
        let start = |line: &str| {
            let args = args(line);
            start(&args, consumer_config(&args)?.otherwise)
        };
        assert_eq!(start(""), Ok(Start::Spec(OffsetSpec::Latest)));
        assert_eq!(start("--from-beginning"), Ok(Start::Spec(OffsetSpec::Earliest)));
        assert_eq!(start("--consumer-property auto.offset.reset=earliest"), Ok(Start::Spec(OffsetSpec::Earliest)));
        assert_eq!(start("--partition 0 --offset Earliest"), Ok(Start::Spec(OffsetSpec::Earliest)));
        assert_eq!(start("--partition 0 --offset 12"), Ok(Start::Offset(12)));
        assert!(start("--partition 0 --offset soon").is_err());
        let error = start("--from-beginning --command-property auto.offset.reset=latest").expect_err("both");
        assert!(error.contains("'auto.offset.reset=latest'"), "{error}");
    }

    #[test]
    fn flags_take_precedence_over_properties() {
        let level = |line: &str| consumer_config(&args(line)).expect("valid").isolation_level;
        let property = "--command-property isolation.level=read_committed";
        assert_eq!(level(""), IsolationLevel::ReadUncommitted);
        assert_eq!(level(property), IsolationLevel::ReadCommitted);
        assert_eq!(level(&format!("{property} --isolation-level read_uncommitted")), IsolationLevel::ReadUncommitted);
        assert!(try_args("--topic t --isolation-level committed").is_err());
    }

    #[test]
    fn the_places_that_name_the_group_must_agree() {
        assert_eq!(group(&args("")), Ok(None));
        assert_eq!(group(&args("--group g --command-property group.id=g")), Ok(Some("g".to_owned())));
        let error = group(&args("--group g --command-property group.id=h")).expect_err("two groups");
        assert!(error.ends_with("Detected group ids: 'g', 'h'"), "{error}");
        assert!(group(&args("--partition 0 --command-property group.id=h")).is_err());
    }

    #[test]
    fn a_topic_or_a_pattern_is_needed() {
        assert!(try_args("").is_err() && try_args("--topic t --include t.*").is_err());
        assert!(try_args("--include t.*").is_ok() && try_args("--include t.* --partition 0").is_err());
        assert!(try_args("--include t.* --offset 5").is_err(), "an offset belongs to a partition");
        // Kafka's scripts write -1 for no limit.
        assert_eq!(args("--max-messages -1 --timeout-ms -1").max_messages, Some(-1));
    }

    #[test]
    fn flags_and_files_set_the_formatter() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(file.path(), "print.key=true\nkey.separator=:\n").expect("written");
        let file = file.path().display();
        let set = formatter(&args(&format!("--formatter-config {file} --property key.separator=,"))).expect("valid");
        let shown = format!("{set:?}");
        assert!(shown.contains("key: true") && shown.contains("key_separator: \",\""), "{shown}");
        let error = formatter(&args("--value-deserializer Avro --property value.deserializer=StringDeserializer"));
        assert!(error.expect_err("the flag counts").contains("Avro"));
    }
}
